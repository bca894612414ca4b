/*
 * sim_changes.h - the ordered list of all changes to the key space, against which watches are checked.
 *
 * After each loop iteration of a node, the changes that it is the first to apply are appended. Applied changes are
 * committed (sim_checker.h), so the list only grows, and it keeps changes that the stores have compacted. If a node
 * applies and compacts changes within one iteration, they are missed: the list then has a gap, and is complete only
 * from `complete_from`. A jump of the revision leaves a gap, too.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_CHANGES_H
#define CORACLE_SIM_CHECKS_SIM_CHANGES_H

#include "client/methods.h"
#include "store/store.h"

#define SIM_CHANGE_KEY_BYTES_MAX 32u

/* A key's version; all zeros if the key doesn't exist. */
struct sim_version {
    store_revision revision, create_revision;
    int64_t version;
    uint64_t lease;
    uint64_t value_hash;
};

struct sim_change {
    /* A deletion has only a revision. */
    struct sim_version now;
    struct sim_version before; /* if the store still had it; otherwise its revision is 0 */
    uint8_t key_bytes;
    uint8_t key[SIM_CHANGE_KEY_BYTES_MAX];
};

struct sim_changes_gap {
    store_revision first, last;
};

struct sim_changes {
    struct sim_change *list;
    uint32_t count, capacity;
    store_revision revision; /* all changes up to this revision were seen */
    store_revision complete_from;
    struct sim_changes_gap *gaps;
    uint32_t gap_count, gap_capacity;
    store_revision state_from;    /* the list shows which keys existed at this revision and later ones */
    store_revision compacted;     /* the highest compacted revision that a node knows */
    store_revision fork_revision; /* the revision to which a fork has jumped; 0 before a fork */
    /* Called once for each change, when the first node applies it. May be NULL. */
    void (*made)(void *user, const struct sim_change *change);
    void *user;
};

/* An empty list is all zeros. */
void sim_changes_free(struct sim_changes *changes);
void sim_changes_collect(struct sim_changes *changes, const struct store *store);
/* Begins the list again, with the store of a fork that hasn't been compacted since. The keys that it has inherited come
   first, each as one change. A key that was changed after the fork lacks its inherited version, so the list only shows
   the right state from the store's current revision on. */
void sim_changes_follow_fork(struct sim_changes *changes, const struct store *store);

/* Returns true if the list may lack changes of this revision. */
bool sim_changes_is_in_gap(const struct sim_changes *changes, store_revision revision);
/* Returns the first change of this revision or a later one, or `count` if there is none. */
uint32_t sim_changes_from(const struct sim_changes *changes, store_revision revision);
static inline struct bytes sim_change_key(const struct sim_change *change)
{
    return bytes_of(change->key, change->key_bytes);
}
static inline bool sim_change_deletes(const struct sim_change *change)
{
    return change->now.version == 0;
}
uint64_t sim_value_hash(struct bytes value);
bool sim_change_is_within(const struct sim_change *change, struct bytes key,
                          struct bytes range_end); /* as in a request */
/* Returns true if `received` matches this version. If `keys_only` is set, no value was requested. */
bool sim_version_is(const struct sim_version *version, const Mvccpb__KeyValue *received, bool keys_only);

#endif
