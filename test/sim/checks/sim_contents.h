/*
 * sim_contents.h - checks the members' stores at the end of a run: they must be equal, and agree with the history.
 *
 * Stores are compared key by key (value, create revision, mod revision, version, lease), then change by change as far
 * back as both go. These rules apply to a store and the history:
 *
 *   - every acknowledged write is there, at its revision, unless it was compacted. Every change is a write that a
 *     client sent, once, and that wasn't rejected;
 *   - the version and create revision of each change follow from the changes before it;
 *   - a key's newest state isn't older than its last acknowledged write.
 *
 * A write of unknown outcome gets its revision from the change that it made. So if nothing was compacted, the order of
 * all writes is known (sim_history.h).
 */
#ifndef CORACLE_SIM_CHECKS_SIM_CONTENTS_H
#define CORACLE_SIM_CHECKS_SIM_CONTENTS_H

#include "store/store.h"
#include "test/sim/checks/sim_history.h"

struct sim_contents_verdict {
    bool violated;
    uint64_t keys, changes; /* number of keys and changes compared */
    char text[1024];
};

/* Both stores must have applied the same entries. Adds to the verdict's counts. */
void sim_contents_compare(const struct store *a, const struct store *b, struct sim_contents_verdict *verdict);

/* Reads the history's keys and values from a store. The functions return false if the history can't contain the key or
   value. */
struct sim_contents_reader {
    bool (*key)(struct bytes key, uint32_t *number);
    bool (*value)(struct bytes value, uint64_t *number);
    /* Returns true for keys that aren't in the history, because other clients write and check them. NULL if there are
       none. */
    bool (*foreign)(struct bytes key);
};

/* Compares the store with the history, and adds to the history what the store shows. No more changes may happen: a
   write that isn't in the store by now will never be there. */
void sim_contents_explain(const struct store *store, const struct sim_contents_reader *reader,
                          struct sim_history *history, struct sim_contents_verdict *verdict);

/* Begins the history of a fork with the keys in its store. A client must have sent each value in `before`, the history
   up to the fork. Their outcomes there don't matter, since the fork's log may have entries that were never committed. */
void sim_contents_inherit(const struct store *store, const struct sim_contents_reader *reader,
                          struct sim_history *before, struct sim_history *after, struct sim_contents_verdict *verdict);

/* Returns the store's keys in the order of their mod revisions, and sets *count. The caller frees the array. */
const struct store_record **sim_contents_by_revision(const struct store *store, size_t *count);

/* Returns the number of leases in the store. */
uint64_t sim_contents_leases(const struct store *store);

#endif
