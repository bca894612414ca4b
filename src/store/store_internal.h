/*
 * store_internal.h - the definition of struct store. Private to src/store.
 */
#ifndef CORACLE_STORE_STORE_INTERNAL_H
#define CORACLE_STORE_STORE_INTERNAL_H

#include "store/change_history.h"
#include "store/count_cache.h"
#include "store/key_index.h"
#include "store/lease_table.h"
#include "store/skip_index.h"
#include "store/store.h"

#define STORE_PIN_NONE INT64_MIN

struct store {
    struct tombstone_factory factory;
    struct index index;
    struct history history;
    struct skip_index skip_index; /* speeds up finding an old version of a frequently updated key */
    struct lease_table leases;
    /* At least 1, and only rises (store_raise_revisions). A transaction that changes keys adds exactly 1. Only
       store_jump and loading a snapshot add more. */
    store_revision revision;
    /* The oldest readable revision, or 0. It only rises, and never passes `revision`. */
    store_revision compacted_revision;
    /* The progress of store_compact_step, as a history sequence number. For each history slot before max(released,
       history.begin), the version that the slot's record superseded has already been freed. */
    uint64_t released;
    bool in_transaction;   /* between store_begin and store_end */
    uint32_t sub_revision; /* sub revision of the transaction's next change */
    uint64_t live_bytes;   /* keys and values of all live versions */
    uint64_t record_bytes; /* store_record_bytes of all records in the store */
    uint64_t record_count;
    bool compresses;
    struct value_compressor compressor;
    uint64_t compressed_value_bytes;  /* the uncompressed size of all values that are stored compressed */
    uint64_t compressed_memory_bytes; /* the memory that these values occupy, with their bases */
    uint64_t put_count, delete_count; /* since the store was created */
    store_revision *pins;             /* indexed by handle; each is at most `revision`, or STORE_PIN_NONE if unused */
    uint32_t pin_capacity;
    struct count_cache *counts; /* NULL until one is remembered */
    /* The progress of store_free_step. */
    enum { STORE_IN_USE, STORE_CREATING_TOMBSTONES, STORE_DROPPING_RECORDS } free_phase;
    struct index_path free_path;    /* the next key */
    struct store_record *free_next; /* the next version of the previous key, or NULL */
};

/* Sets both revisions, and CHECKs their invariants. No transaction may be open. */
void store_raise_revisions(struct store *store, store_revision revision, store_revision compacted_revision);

/* Adds a new, unlinked record to the store's totals, and returns it. The store takes over the caller's reference. */
struct store_record *store_adopt_record(struct store *store, struct store_record *record);

/* Returns the base of `record` if `key` may share it, and otherwise NULL. `record` may be NULL. A tombstone stands for
   the version that it deleted. */
struct value_base *store_candidate_base(struct bytes key, const struct store_record *record);

/* Allocates an unlinked record, and adopts it. If the value is compressed, the candidates are the bases of the
   `similar` records, in this order, and before them the successor of the first one. All but the first record count as
   neighbors, which may be skipped (value_skips_neighbors). The records are borrowed, and each may be NULL. There must
   be at least one, unless the value is empty. */
struct store_record *store_record_new(struct store *store, struct bytes key, struct bytes value,
                                      const struct store_record_numbers *numbers,
                                      const struct store_record *const *similar, size_t similar_count);

/* Returns a key's newest version at or below `revision`, or NULL if there is none. The search starts at `record`, which
   may be NULL, and follows the links to older versions. The revision must be readable. If it is 0 or less, `record`
   itself is returned. Uses the skip index if the key has many versions. */
struct store_record *store_version_at(const struct store *store, struct store_record *record, store_revision revision);

/* Returns the revision of the key's first change at or after `revision`, which must not be below the compacted one.
   Returns INT64_MAX if there is none. */
store_revision store_first_change_from(const struct store *store, struct bytes key, store_revision revision);

#endif
