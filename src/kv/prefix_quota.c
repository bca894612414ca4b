#include "kv/prefix_quota.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/mem.h"
#include "base/sort.h"
#include "store/prefix_usage.h"
#include "store/txn_evaluation.h"

#define WILDCARD "*/"
#define WILDCARD_BYTES 2u

/* ---- prefixes and patterns ---- */

/* Sets `end` to the first key after all keys with this prefix. It is empty if there is no such key. */
static void prefix_end(struct bytes prefix, struct buffer *end)
{
    buffer_clear(end);
    range_append_prefix_end(prefix, end);
    if (range_is_endless(buffer_bytes(end))) buffer_clear(end);
}

static struct key_totals prefix_totals(const struct store *store, struct bytes prefix)
{
    struct buffer end = {0};
    prefix_end(prefix, &end);
    struct key_totals totals = store_totals(store, prefix, buffer_bytes(&end));
    buffer_free(&end);
    return totals;
}

/* Returns a nonempty prefix without its last component: "a/" for "a/b/" and for "a/b". */
static struct bytes prefix_parent(struct bytes prefix)
{
    prefix.size--;
    while (prefix.size > 0 && prefix.data[prefix.size - 1] != '/') prefix.size--;
    return prefix;
}

static struct bytes pattern_stem(struct bytes pattern)
{
    struct bytes parent = prefix_parent(pattern),
                 last = bytes_of(pattern.data + parent.size, pattern.size - parent.size);
    return bytes_equal(last, bytes_of(WILDCARD, WILDCARD_BYTES)) ? parent : pattern;
}

bool prefix_quota_is_valid(const struct prefix_quota *quota)
{
    if (quota->pattern.size == 0 || quota->pattern.size > PREFIX_QUOTA_PATTERN_BYTES_MAX) return false;
    struct bytes stem = pattern_stem(quota->pattern);
    return memchr(stem.data, '*', stem.size) == NULL && quota->limit.keys <= PREFIX_QUOTA_LIMIT_MAX &&
           quota->limit.bytes <= PREFIX_QUOTA_LIMIT_MAX;
}

/* ---- the sorted list ---- */

static bool entry_is_wildcard(const struct prefix_quota_entry *entry)
{
    return entry->stem.size < entry->quota.pattern.size;
}

static int entry_compare(const struct prefix_quota_entry *entry, struct bytes stem, bool is_wildcard)
{
    int order = bytes_compare(entry->stem, stem);
    return order != 0 ? order : (int)entry_is_wildcard(entry) - (int)is_wildcard;
}

/* Returns the number of entries that sort before this stem and kind, or are equal to it. */
static uint32_t quotas_count_up_to(const struct prefix_quotas *quotas, struct bytes stem, bool is_wildcard)
{
    uint32_t low = 0, high = quotas->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (entry_compare(&quotas->entries[middle], stem, is_wildcard) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct prefix_quota_entry *quotas_lookup(const struct prefix_quotas *quotas, struct bytes stem, bool is_wildcard)
{
    uint32_t count = quotas_count_up_to(quotas, stem, is_wildcard);
    bool found = count > 0 && entry_compare(&quotas->entries[count - 1], stem, is_wildcard) == 0;
    return found ? &quotas->entries[count - 1] : NULL;
}

/* Returns the last entry whose stem is a prefix of `key`, among the first `count`; or NULL. Its parents are the other
   such entries. Any stem that is a prefix of the key is also a prefix of all stems between it and the key, so it is
   enough to follow the parents of the last stem at or before the key. */
static const struct prefix_quota_entry *quotas_match_among(const struct prefix_quotas *quotas, uint32_t count,
                                                           struct bytes key)
{
    const struct prefix_quota_entry *entry = count > 0 ? &quotas->entries[count - 1] : NULL;
    while (entry != NULL && !bytes_has_prefix(key, entry->stem)) entry = entry->parent;
    return entry;
}

static const struct prefix_quota_entry *quotas_match(const struct prefix_quotas *quotas, struct bytes key)
{
    return quotas_match_among(quotas, quotas_count_up_to(quotas, key, true), key);
}

/* Returns the prefix of `key` that a matching entry limits. Returns an empty one for a wildcard if the key has no
   further slash, or if its prefix has a quota of its own. */
static struct bytes entry_limited_prefix(const struct prefix_quotas *quotas, const struct prefix_quota_entry *entry,
                                         struct bytes key)
{
    if (!entry_is_wildcard(entry)) return bytes_of(key.data, entry->stem.size);
    struct bytes child = usage_child_prefix(key, entry->stem.size, bytes_of_string("/"));
    return quotas_lookup(quotas, child, false) == NULL ? child : bytes_of(NULL, 0);
}

const struct prefix_quota *prefix_quotas_find(const struct prefix_quotas *quotas, struct bytes prefix)
{
    const struct prefix_quota_entry *entry = quotas_lookup(quotas, prefix, false);
    if (entry == NULL && prefix.size > 0 && prefix.data[prefix.size - 1] == '/') {
        entry = quotas_lookup(quotas, prefix_parent(prefix), true);
    }
    return entry != NULL ? &entry->quota : NULL;
}

static void quotas_insert(struct prefix_quotas *quotas, uint32_t index, const struct prefix_quota *quota)
{
    MEM_GROW(quotas->entries, quotas->count, quotas->capacity);
    struct prefix_quota_entry *entry = &quotas->entries[index];
    memmove(entry + 1, entry, (quotas->count++ - index) * sizeof *entry);

    size_t size = quota->pattern.size;
    struct bytes pattern = bytes_of(memcpy(mem_alloc(size), quota->pattern.data, size), size);
    *entry = (struct prefix_quota_entry){.quota = {pattern, quota->limit}, .stem = pattern_stem(pattern)};
}

static void quotas_remove(struct prefix_quotas *quotas, struct prefix_quota_entry *entry)
{
    mem_free((void *)entry->quota.pattern.data);
    quotas->count--;
    memmove(entry, entry + 1, (size_t)(quotas->entries + quotas->count - entry) * sizeof *entry);
}

static void quotas_link_parents(struct prefix_quotas *quotas)
{
    for (uint32_t i = 0; i < quotas->count; i++) {
        quotas->entries[i].parent = quotas_match_among(quotas, i, quotas->entries[i].stem);
    }
}

enum error prefix_quotas_change(struct prefix_quotas *quotas, const struct prefix_quota *quota)
{
    struct bytes stem = pattern_stem(quota->pattern);
    bool is_wildcard = stem.size < quota->pattern.size;
    struct prefix_quota_entry *entry = quotas_lookup(quotas, stem, is_wildcard);

    if (!prefix_quota_has_limit(quota)) {
        if (entry == NULL) return ERR_NOT_FOUND;
        quotas_remove(quotas, entry);
    } else if (entry == NULL) {
        if (quotas->count == PREFIX_QUOTAS_MAX) return ERR_TOO_MANY_QUOTAS;
        quotas_insert(quotas, quotas_count_up_to(quotas, stem, is_wildcard), quota);
    } else {
        /* Each new revision makes an archiver take a base backup, which a repeated command shouldn't cause. */
        struct key_totals *limit = &entry->quota.limit;
        if (limit->keys == quota->limit.keys && limit->bytes == quota->limit.bytes) return ERR_OK;
        *limit = quota->limit;
    }
    quotas_link_parents(quotas);
    quotas->revision++;
    return ERR_OK;
}

void prefix_quotas_free(struct prefix_quotas *quotas)
{
    while (quotas->count > 0) quotas_remove(quotas, &quotas->entries[quotas->count - 1]);
    mem_free(quotas->entries);
    *quotas = (struct prefix_quotas){0};
}

/* ---- snapshots ---- */

void prefix_quotas_encode(const struct prefix_quotas *quotas, struct buffer *out)
{
    if (quotas->revision == 0) return;
    buffer_append_u64(out, quotas->revision);
    for (uint32_t i = 0; i < quotas->count; i++) {
        const struct prefix_quota *quota = &quotas->entries[i].quota;
        buffer_append_u64(out, quota->limit.keys);
        buffer_append_u64(out, quota->limit.bytes);
        buffer_append_u16(out, (uint16_t)quota->pattern.size);
        buffer_append(out, quota->pattern.data, quota->pattern.size);
    }
}

enum error prefix_quotas_decode(struct prefix_quotas *quotas, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    if (quotas->revision != 0) return ERR_CORRUPT_FILE;
    quotas->revision = reader_u64(&reader);
    if (reader.failed || quotas->revision == 0) return ERR_CORRUPT_FILE;

    while (reader_left(&reader) > 0) {
        struct prefix_quota quota;
        quota.limit.keys = reader_u64(&reader);
        quota.limit.bytes = reader_u64(&reader);
        quota.pattern = reader_bytes(&reader, reader_u16(&reader));
        if (reader.failed || !prefix_quota_is_valid(&quota) || !prefix_quota_has_limit(&quota)) return ERR_CORRUPT_FILE;

        struct bytes stem = pattern_stem(quota.pattern);
        bool is_in_order = quotas->count == 0 ||
                           entry_compare(&quotas->entries[quotas->count - 1], stem, stem.size < quota.pattern.size) < 0;
        if (!is_in_order || quotas->count == PREFIX_QUOTAS_MAX) return ERR_CORRUPT_FILE;
        quotas_insert(quotas, quotas->count, &quota);
    }
    quotas_link_parents(quotas);
    return ERR_OK;
}

/* ---- the effect of a transaction ---- */

/* A put that the transaction would execute, and whose key matches a quota. */
struct planned_put {
    struct bytes key;
    const struct put_request *request;
    bool creates;
    int64_t growth_bytes;
};

struct write_plan {
    const struct prefix_quotas *quotas;
    const struct store *store;
    struct arena arena;
    const void **puts;    /* struct planned_put, sorted by key */
    const void **deletes; /* struct range_span, sorted; none is empty, and no two overlap */
    uint32_t put_count, put_capacity, delete_count, delete_capacity;
};

static void plan_add_write(void *user, const struct txn_op *op)
{
    struct write_plan *plan = user;
    if (op->kind == TXN_PUT) {
        if (quotas_match(plan->quotas, op->put.key) == NULL) return;
        struct planned_put *put = arena_alloc(&plan->arena, sizeof *put);
        *put = (struct planned_put){.key = op->put.key, .request = &op->put};
        MEM_APPEND(plan->puts, plan->put_count, plan->put_capacity, put);
        return;
    }

    struct range_span *span = arena_alloc(&plan->arena, sizeof *span);
    *span = range_span_of(op->delete.key, op->delete.range_end);
    /* A single key ends at the key followed by a zero byte, which arena_copy appends. */
    if (span->one)
        span->end = bytes_of(arena_copy(&plan->arena, span->first.data, span->first.size), span->first.size + 1);
    if (range_span_is_empty(span)) return;
    MEM_APPEND(plan->deletes, plan->delete_count, plan->delete_capacity, span);
}

/* Returns true if `key` is below the end of a range. An empty `end` means unbounded. */
static bool key_is_below(struct bytes key, struct bytes end)
{
    return end.size == 0 || bytes_compare(key, end) < 0;
}

static int compare_span_starts(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(((const struct range_span *)a)->first, ((const struct range_span *)b)->first);
}

/* Merges overlapping deletes, so that no key is subtracted twice. */
static void plan_merge_deletes(struct write_plan *plan)
{
    if (plan->delete_count < 2) return;
    sort_pointers(plan->deletes, plan->delete_count, compare_span_starts, NULL);
    uint32_t count = 1;
    for (uint32_t i = 1; i < plan->delete_count; i++) {
        struct range_span *last = (struct range_span *)plan->deletes[count - 1];
        const struct range_span *next = plan->deletes[i];
        if (!key_is_below(next->first, last->end)) {
            plan->deletes[count++] = next;
        } else if (last->end.size > 0 && key_is_below(last->end, next->end)) {
            last->end = next->end;
        }
    }
    plan->delete_count = count;
}

/* Returns the index of the first delete that ends above `key`. */
static uint32_t plan_first_delete_above(const struct write_plan *plan, struct bytes key)
{
    uint32_t low = 0, high = plan->delete_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (key_is_below(key, ((const struct range_span *)plan->deletes[middle])->end)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* Returns the totals of the keys with this prefix that the transaction deletes. */
static struct key_totals plan_deleted_totals(const struct write_plan *plan, struct bytes prefix)
{
    struct key_totals deleted = {0};
    uint32_t first = plan_first_delete_above(plan, prefix);
    if (first == plan->delete_count) return deleted;

    struct buffer end = {0};
    prefix_end(prefix, &end);
    for (uint32_t i = first; i < plan->delete_count; i++) {
        struct range_span span = *(const struct range_span *)plan->deletes[i];
        if (!key_is_below(span.first, buffer_bytes(&end))) break;
        if (bytes_compare(span.first, prefix) < 0) span.first = prefix;
        if (end.size > 0 && key_is_below(buffer_bytes(&end), span.end)) span.end = buffer_bytes(&end);
        struct key_totals part = store_totals(plan->store, span.first, span.end);
        deleted.keys += part.keys;
        deleted.bytes += part.bytes;
    }
    buffer_free(&end);
    return deleted;
}

/* A put of a key that the transaction also deletes counts as a new key, in either order. */
static void plan_measure_put(const struct write_plan *plan, struct planned_put *put)
{
    const struct store_record *record;
    bool exists = store_get(plan->store, put->key, 0, &record) == ERR_OK;
    uint32_t index = plan_first_delete_above(plan, put->key);
    bool is_deleted = index < plan->delete_count &&
                      bytes_compare(((const struct range_span *)plan->deletes[index])->first, put->key) <= 0;

    size_t value_bytes = put->request->keep_value && exists ? record->value_bytes : put->request->value.size;
    put->creates = !exists || is_deleted;
    put->growth_bytes = (int64_t)(put->key.size + value_bytes);
    if (!put->creates) put->growth_bytes -= (int64_t)store_payload_bytes(record);
}

/* Orders puts by key, and puts of the same key by their growth, the largest first. */
static int compare_planned_puts(const void *a, const void *b, const void *user)
{
    (void)user;
    const struct planned_put *left = a, *right = b;
    int order = bytes_compare(left->key, right->key);
    return order != 0 ? order : (left->growth_bytes < right->growth_bytes) - (left->growth_bytes > right->growth_bytes);
}

static const struct planned_put *plan_put(const struct write_plan *plan, uint32_t index)
{
    return plan->puts[index];
}

/* The API rejects two puts of one key, but the log's format allows them. Only the largest one is kept. */
static void plan_measure_puts(struct write_plan *plan)
{
    for (uint32_t i = 0; i < plan->put_count; i++) plan_measure_put(plan, (struct planned_put *)plan->puts[i]);
    if (plan->put_count < 2) return;

    sort_pointers(plan->puts, plan->put_count, compare_planned_puts, NULL);
    uint32_t count = 1;
    for (uint32_t i = 1; i < plan->put_count; i++) {
        if (!bytes_equal(plan_put(plan, i)->key, plan_put(plan, count - 1)->key)) plan->puts[count++] = plan->puts[i];
    }
    plan->put_count = count;
}

/* ---- enforcement ---- */

static bool growth_exceeds(uint64_t used, int64_t growth, uint64_t limit)
{
    return limit != 0 && growth > 0 && used + (uint64_t)growth > limit;
}

/* Applies the three rules of prefix_quota.h to one prefix. `first` is the index of the first put that has it. */
static bool plan_exceeds_limit(const struct write_plan *plan, uint32_t first, struct bytes prefix,
                               struct key_totals limit, struct prefix_quota_rejection *out)
{
    int64_t created = 0, growth_bytes = 0;
    bool has_large_growth = false;
    for (uint32_t i = first; i < plan->put_count && bytes_has_prefix(plan_put(plan, i)->key, prefix); i++) {
        const struct planned_put *put = plan_put(plan, i);
        created += put->creates;
        growth_bytes += put->growth_bytes;
        has_large_growth |= put->growth_bytes > (int64_t)PREFIX_QUOTA_FREE_GROWTH_BYTES;
    }
    if (created == 0 && !has_large_growth) return false;

    struct key_totals used = prefix_totals(plan->store, prefix), deleted = plan_deleted_totals(plan, prefix);
    uint64_t bytes_max = created > 0 ? limit.bytes : limit.bytes + limit.bytes / PREFIX_QUOTA_OVERDRAFT_DIVISOR;
    bool exceeds_keys = growth_exceeds(used.keys, created - (int64_t)deleted.keys, limit.keys);
    *out = (struct prefix_quota_rejection){.use = {prefix, limit, used}, .is_about_keys = exceeds_keys};
    return exceeds_keys || growth_exceeds(used.bytes, growth_bytes - (int64_t)deleted.bytes, bytes_max);
}

static bool plan_exceeds_quotas(const struct write_plan *plan, struct prefix_quota_rejection *out)
{
    for (uint32_t i = 0; i < plan->put_count; i++) {
        struct bytes key = plan_put(plan, i)->key;
        const struct prefix_quota_entry *entry = quotas_match(plan->quotas, key);
        for (; entry != NULL; entry = entry->parent) {
            /* The puts of a prefix are adjacent, and are judged together with the first one. */
            struct bytes prefix = entry_limited_prefix(plan->quotas, entry, key);
            if (prefix.size == 0 || (i > 0 && bytes_has_prefix(plan_put(plan, i - 1)->key, prefix))) continue;
            if (plan_exceeds_limit(plan, i, prefix, entry->quota.limit, out)) return true;
        }
    }
    return false;
}

static bool txn_matches_quota(const struct prefix_quotas *quotas, const struct txn *txn);

static bool ops_match_quota(const struct prefix_quotas *quotas, const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_PUT && quotas_match(quotas, ops[i].put.key) != NULL) return true;
        if (ops[i].kind == TXN_NESTED && txn_matches_quota(quotas, &ops[i].nested)) return true;
    }
    return false;
}

static bool txn_matches_quota(const struct prefix_quotas *quotas, const struct txn *txn)
{
    return ops_match_quota(quotas, txn->success, txn->success_count) ||
           ops_match_quota(quotas, txn->failure, txn->failure_count);
}

bool prefix_quotas_reject(const struct prefix_quotas *quotas, const struct store *store, const struct txn *txn,
                          struct prefix_quota_rejection *out)
{
    if (!txn_matches_quota(quotas, txn)) return false;

    struct write_plan plan = {.quotas = quotas, .store = store};
    txn_visit_writes(store, txn, plan_add_write, &plan);
    plan_merge_deletes(&plan);
    plan_measure_puts(&plan);
    bool rejects = plan_exceeds_quotas(&plan, out);

    mem_free(plan.puts);
    mem_free(plan.deletes);
    arena_free(&plan.arena);
    return rejects;
}

void prefix_quota_explain(const struct prefix_quota_rejection *rejection, bool shows_use, struct buffer *out)
{
    const struct prefix_use *use = &rejection->use;
    uint64_t limit = rejection->is_about_keys ? use->limit.keys : use->limit.bytes;
    buffer_append_format(out, "%s: ", error_text(ERR_PREFIX_QUOTA));
    buffer_append_quoted(out, use->prefix);
    buffer_append_format(out, " is limited to %" PRIu64 " %s%s", limit, rejection->is_about_keys ? "key" : "byte",
                         limit == 1 ? "" : "s");
    if (shows_use) {
        buffer_append_format(out, " and has %" PRIu64, rejection->is_about_keys ? use->used.keys : use->used.bytes);
    }
    buffer_append_string(out, "; delete keys there, or raise the limit with `coracle quota set`");
}

/* ---- reporting ---- */

double prefix_use_ratio(const struct prefix_use *use)
{
    double keys = use->limit.keys != 0 ? (double)use->used.keys / (double)use->limit.keys : 0;
    double bytes = use->limit.bytes != 0 ? (double)use->used.bytes / (double)use->limit.bytes : 0;
    return MAX(keys, bytes);
}

/* Inserts the prefix into the top-N list if it qualifies. */
static void survey_rank(struct prefix_survey *survey, const struct store *store, struct bytes prefix,
                        struct key_totals limit)
{
    struct prefix_use use = {prefix, limit, prefix_totals(store, prefix)};
    uint32_t index = survey->count;
    while (index > 0 && prefix_use_ratio(&survey->uses[index - 1]) < prefix_use_ratio(&use)) index--;
    if (index == PREFIX_SURVEY_USES_MAX) return;

    if (survey->count < PREFIX_SURVEY_USES_MAX) survey->count++;
    memmove(&survey->uses[index + 1], &survey->uses[index], (survey->count - 1 - index) * sizeof use);
    survey->uses[index] = use;
}

void prefix_survey_add(struct prefix_survey *survey, const struct prefix_quotas *quotas,
                       const struct prefix_quota_entry *entry, const struct store *store)
{
    if (!entry_is_wildcard(entry)) {
        survey_rank(survey, store, entry->stem, entry->quota.limit);
        return;
    }

    uint32_t wildcard_count = 1;
    for (uint32_t i = 0; i < quotas->count; i++) {
        wildcard_count += &quotas->entries[i] != entry && entry_is_wildcard(&quotas->entries[i]);
    }
    uint32_t share = PREFIX_SURVEY_STEPS_MAX / wildcard_count;
    struct key_totals all = prefix_totals(store, entry->stem), stride = {0};

    struct buffer next = {0};
    buffer_set(&next, entry->stem);
    for (uint32_t step = 0;; step++) {
        const struct store_record *record = store_skip(store, buffer_bytes(&next), stride);
        if (record == NULL || !bytes_has_prefix(store_record_key(record), entry->stem)) break;
        if (step == share) {
            stride = (struct key_totals){all.keys / share, all.bytes / share};
            survey->is_sampled = true;
        }

        struct bytes key = store_record_key(record), limited = entry_limited_prefix(quotas, entry, key);
        if (limited.size > 0) survey_rank(survey, store, limited, entry->quota.limit);

        struct bytes child = usage_child_prefix(key, entry->stem.size, bytes_of_string("/"));
        if (child.size > 0) {
            prefix_end(child, &next);
        } else {
            buffer_set(&next, key);
            buffer_append_byte(&next, 0);
        }
    }
    buffer_free(&next);
}

struct prefix_survey prefix_survey_of(const struct prefix_quotas *quotas, const struct store *store)
{
    struct prefix_survey survey = {.count = 0};
    for (uint32_t i = 0; i < quotas->count; i++) prefix_survey_add(&survey, quotas, &quotas->entries[i], store);
    return survey;
}

struct prefix_use prefix_find_dominant(const struct prefix_quotas *quotas, const struct store *store)
{
    /* A prefix with more than half of the bytes contains the key in the middle of all bytes. */
    uint64_t half = store_live_bytes(store) / 2;
    const struct store_record *median = store_skip(store, bytes_of(NULL, 0), (struct key_totals){UINT64_MAX, half});
    struct prefix_use dominant = {0};
    if (median == NULL) return dominant;

    for (;;) {
        struct bytes prefix = usage_child_prefix(store_record_key(median), dominant.prefix.size, bytes_of_string("/"));
        bool is_plain = prefix.size > 0 && memchr(prefix.data, '*', prefix.size) == NULL;
        if (!is_plain || prefix.size > PREFIX_QUOTA_PATTERN_BYTES_MAX) break;
        struct key_totals used = prefix_totals(store, prefix);
        if (used.bytes <= half) break;
        dominant = (struct prefix_use){.prefix = prefix, .used = used};
    }

    const struct prefix_quota_entry *entry = quotas_match(quotas, dominant.prefix);
    for (; entry != NULL; entry = entry->parent) {
        if (entry_limited_prefix(quotas, entry, dominant.prefix).size > 0) return (struct prefix_use){0};
    }
    return dominant;
}
