/*
 * store_internal.h - the structure of the store, for the files of this folder only.
 */
#ifndef CORACLE_STORE_STORE_INTERNAL_H
#define CORACLE_STORE_STORE_INTERNAL_H

#include "store/change_history.h"
#include "store/key_index.h"
#include "store/lease_table.h"
#include "store/skip_index.h"
#include "store/store.h"

#define STORE_PIN_NONE INT64_MIN

struct store {
    struct tombstone_factory factory;
    struct index index;
    struct history history;
    struct skip_index skip_index; /* for the slots of the history */
    struct lease_table leases;
    store_revision revision;
    store_revision compacted_revision;
    /* The slots before this one (or before history.begin) have already released what they superseded. */
    uint64_t released;
    bool in_transaction;   /* a transaction is open */
    uint32_t sub_revision; /* of the transaction's next change */
    uint64_t live_bytes;   /* keys and values of all live versions */
    uint64_t record_bytes; /* store_record_bytes of all records in the store */
    uint64_t record_count;
    uint64_t put_count, delete_count; /* since the store was created */
    store_revision *pins;             /* by handle; STORE_PIN_NONE if unused */
    uint32_t pin_capacity;
};

/* Returns a new record of the store, with one reference and without links. */
struct store_record *store_record_new(struct store *store, struct bytes key, struct bytes value,
                                      const struct store_record_numbers *numbers);

/* Returns the newest version in the chain from `record` (may be NULL) that is at or below `revision`. This revision
   must be readable; 0 means the newest version of all. Takes few steps, however many newer versions there are. */
struct store_record *store_version_at(const struct store *store, struct store_record *record, store_revision revision);

#endif
