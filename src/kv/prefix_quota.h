/*
 * prefix_quota.h - quotas by prefix: limits on the number and the size of the live keys below a prefix.
 *
 * The quotas are replicated state, and every member checks them when it applies a put or a transaction. Unlike the
 * storage quota (quota.h), they raise no alarm: only the command that would exceed a quota fails. They count the
 * uncompressed bytes of live keys and values, and no history. Nothing is counted for each quota, because the store's
 * index has the totals of any prefix (store_totals). So setting a quota visits no key, and a member that has loaded a
 * snapshot decides like any other.
 *
 * A quota's *pattern* is a prefix, or a *wildcard*: a prefix whose last component is a star, followed by a slash. A
 * wildcard limits each prefix at the star's level separately, unless that prefix has a quota of its own. Quotas at
 * different levels all apply.
 *
 * A transaction is judged by its net effect on each prefix, over all operations that it would execute. It is rejected
 * if it would
 *
 *   1. raise the number of keys, to more than the limit; or
 *   2. create a key, and raise the number of bytes to more than the limit; or
 *   3. enlarge a value by more than PREFIX_QUOTA_FREE_GROWTH_BYTES, and raise the number of bytes to more than the
 *      limit plus a tenth.
 *
 * So deletes and small updates pass however full the prefix is, which Kubernetes needs in order to delete an object.
 * Repeated small updates can therefore grow each existing value up to the size limit of a value.
 *
 * The payload of KV_CHUNK_PREFIX_QUOTAS, which is omitted if there never was a quota: u64 revision; then for each
 * quota, in the order of struct prefix_quotas: u64 keys, u64 bytes, u16 length of the pattern, the pattern.
 */
#ifndef CORACLE_KV_PREFIX_QUOTA_H
#define CORACLE_KV_PREFIX_QUOTA_H

#include "store/store.h"
#include "store/store_request.h"

/* These limits decide what apply does, so they can't change without breaking compatibility between releases. */
#define PREFIX_QUOTAS_MAX 256u
#define PREFIX_QUOTA_PATTERN_BYTES_MAX 256u
#define PREFIX_QUOTA_LIMIT_MAX (1ull << 53) /* of keys and of bytes; JSON numbers are exact up to here */
#define PREFIX_QUOTA_FREE_GROWTH_BYTES 1024u
#define PREFIX_QUOTA_OVERDRAFT_DIVISOR 10u

struct prefix_quota {
    struct bytes pattern;
    struct key_totals limit; /* a field of 0 means no limit */
};

/* Returns true if the pattern has 1 to PREFIX_QUOTA_PATTERN_BYTES_MAX bytes, no star except as a wildcard, and both
   limits are at most PREFIX_QUOTA_LIMIT_MAX. */
bool prefix_quota_is_valid(const struct prefix_quota *quota);

static inline bool prefix_quota_has_limit(const struct prefix_quota *quota)
{
    return quota->limit.keys != 0 || quota->limit.bytes != 0;
}

struct prefix_quota_entry {
    struct prefix_quota quota; /* owns the pattern */
    struct bytes stem;         /* the pattern up to its star, or all of it */
    /* The nearest earlier entry whose stem is a prefix of this one's; NULL if there is none. */
    const struct prefix_quota_entry *parent;
};

/* A zeroed struct has no quotas. Pointers to its entries are valid until it changes. */
struct prefix_quotas {
    uint64_t revision;                  /* the number of changes so far */
    struct prefix_quota_entry *entries; /* sorted by stem; a wildcard follows the prefix with the same stem */
    uint32_t count, capacity;
};

void prefix_quotas_free(struct prefix_quotas *quotas);

/* Sets or replaces a valid quota, which is copied. A quota without any limit removes the one with its pattern. Errors:
   ERR_TOO_MANY_QUOTAS; ERR_NOT_FOUND if there is none to remove. */
enum error prefix_quotas_change(struct prefix_quotas *quotas, const struct prefix_quota *quota);
/* Returns the quota that limits exactly this prefix, by name or as a wildcard. Returns NULL if there is none. */
const struct prefix_quota *prefix_quotas_find(const struct prefix_quotas *quotas, struct bytes prefix);

void prefix_quotas_encode(const struct prefix_quotas *quotas, struct buffer *out);
/* Fills zeroed `quotas`, which the caller frees also after an error. Returns ERR_CORRUPT_FILE if the payload is
   malformed, or if `quotas` has been filled already. */
enum error prefix_quotas_decode(struct prefix_quotas *quotas, struct bytes payload);

/* ---- enforcement ---- */

/* A limited prefix with its current totals. */
struct prefix_use {
    struct bytes prefix; /* borrowed from a request, a quota or the store */
    struct key_totals limit, used;
};

struct prefix_quota_rejection {
    struct prefix_use use; /* before the transaction; the prefix is borrowed from it */
    bool is_about_keys;    /* the limit on keys would be exceeded; otherwise that on bytes */
};

/* Returns true, and fills *out, if the transaction must be rejected. Returns false also if it will fail with another
   error (txn_apply). Reads the store only if a put's key is below a quota. */
bool prefix_quotas_reject(const struct prefix_quotas *quotas, const struct store *store, const struct txn *txn,
                          struct prefix_quota_rejection *out);
/* Appends the message for the client. It names the prefix and the limit, and the use if `shows_use` is set. */
void prefix_quota_explain(const struct prefix_quota_rejection *rejection, bool shows_use, struct buffer *out);

/* ---- reporting; no decision of apply depends on these functions ---- */

/* Returns the used fraction of the tighter limit: 1 at the limit. */
double prefix_use_ratio(const struct prefix_use *use);

#define PREFIX_SURVEY_USES_MAX 20u
/* All wildcards together visit this many prefixes and keys one by one. A wildcard that has more below it than its share
   samples the rest, with at most twice as many steps. The sample includes each prefix that has more than the keys or
   bytes below the wildcard divided by that share. */
#define PREFIX_SURVEY_STEPS_MAX 512u

/* The fullest prefixes, the fullest first. The prefixes are borrowed until the store or the quotas change. */
struct prefix_survey {
    struct prefix_use uses[PREFIX_SURVEY_USES_MAX];
    uint32_t count;
    bool is_sampled; /* some prefixes weren't visited */
};

/* Adds the prefixes that one entry of `quotas` limits to `survey`, which starts zeroed. */
void prefix_survey_add(struct prefix_survey *survey, const struct prefix_quotas *quotas,
                       const struct prefix_quota_entry *entry, const struct store *store);
/* Returns the fullest prefixes of all quotas. */
struct prefix_survey prefix_survey_of(const struct prefix_quotas *quotas, const struct store *store);

/* Returns the longest prefix that ends with a slash, has more than half of the store's live bytes, and is a valid
   pattern. It is borrowed until the store changes. Returns an empty prefix if there is none, or if a quota limits this
   prefix or a shorter one. */
struct prefix_use prefix_find_dominant(const struct prefix_quotas *quotas, const struct store *store);

#endif
