/*
 * watch_registry.h - the registry of watchers over one store, which decides who gets which changes.
 *
 * Pure and deterministic: the registry uses no clock and no socket, and its results don't depend on pointers or hash
 * order. The registry neither encodes events nor queues them, but hands records of the store's history to watchers, one
 * turn at a time.
 *
 * Positions of watchers: all watchers that need the same revision next are in the same *walk*. The live watchers are
 * the walk that has reached the store's current revision. If a walk reaches another one, the two are joined.
 *
 *     history:  … 5 ─ 6 ─ 7 ─ 8 ─ 9 ─ 10 ─ 11          (live_revision: 11)
 *                     ^       ^               ^       ^
 *                  a walk   a walk          live    future: starts at 15, and is ignored until then
 *                  (both behind: they take turns)
 *
 * This is a turn:
 *
 *     watch_iteration_begin(hub);
 *     struct watch_delivery delivery;
 *     while (watch_next(hub, &delivery)) {
 *         if (delivery.batch != batch) …forget the encodings of the previous batch…
 *         if (delivery.group != group) …encode delivery.events; otherwise use the same bytes again…
 *         …send to delivery.watcher…
 *     }
 *     if (watch_has_work(hub)) …take another turn soon, even without new changes…
 *
 * First the live watchers get all new changes. Then walks that are behind get slices of history in turn, within the
 * budget of the turn. The events of one revision are never split between deliveries, and a delivery may have many
 * revisions. If a revision has very many changes, its delivery is gathered over several turns, and handed out in
 * pieces.
 *
 * Back-pressure: watchers of a paused owner are handed nothing. Each of them remembers only the first revision that it
 * missed. Once the owner is resumed, the watcher is behind, and catches up from history. If that history was compacted,
 * the watcher is cancelled.
 *
 * Memory: a watcher with a key or range of its own needs less than 300 bytes if the key has 64 bytes, and less if
 * several watchers have the same key or range. While there are live watchers, the hub pins the store at the live
 * revision. So after each turn with changes, call watch_next until it returns false, or superseded versions pile up. A
 * compaction between two turns loses no event of a live watcher.
 */
#ifndef CORACLE_STORE_WATCH_REGISTRY_H
#define CORACLE_STORE_WATCH_REGISTRY_H

#include "store/store.h"
#include "store/watch_event.h"

#define WATCH_WATCHERS_MAX (1u << 24)

/* A delivery with more events than this comes in pieces. */
#define WATCH_PIECE_EVENTS_MAX 8192u

/* A turn begins new slices until the slices have looked at this number of records, or handed out this number of bytes,
   in total. */
#define WATCH_ITERATION_RECORDS_MAX 4096u
#define WATCH_ITERATION_BYTES_MAX ((uint64_t)4 << 20)

struct watch_registry;

struct watch_options {
    struct bytes key; /* borrowed; empty means one zero byte */
    /* Borrowed. As in etcd, an empty range_end means only `key`, and one zero byte means every key from `key` on. */
    struct bytes range_end;
    store_revision start_revision; /* 0: from the next change on; otherwise at least 1 */
    unsigned classes;              /* values of enum watch_class */
    struct watch_owner *owner;
    void *user; /* belongs to the caller */
};

/* `seed` prevents clients from choosing keys that collide. The seed doesn't affect any result. The store is
   borrowed. */
struct watch_registry *watch_registry_new(struct store *store, uint64_t seed);
/* All watchers must have been removed before. Don't call this after the store is gone. */
void watch_registry_free(struct watch_registry *registry);

void watch_owner_init(struct watch_owner *owner);

/*
 * Adds a watcher, which lives until watch_remove. The watcher begins at options->start_revision, which may be in the
 * past or in the future. If this revision is below the compacted one, that isn't an error here, but the watcher is
 * cancelled at the next turn. Errors: ERR_BAD_REQUEST if no key can be in the range; ERR_OVERLOADED if there are
 * WATCH_WATCHERS_MAX watchers.
 */
enum error watch_add(struct watch_registry *registry, const struct watch_options *options, struct watcher **out);
/* Removes a watcher, also during a turn. No later delivery is for this watcher. */
void watch_remove(struct watch_registry *registry, struct watcher *watcher);

struct watch_owner *watcher_owner(const struct watcher *watcher);
void *watcher_user(const struct watcher *watcher);
unsigned watcher_classes(const struct watcher *watcher);
/* Returns the keys that the watcher watches, as in store/store_request.h. Both are valid as long as the watcher. */
void watcher_range(const struct watcher *watcher, struct bytes *key, struct bytes *range_end);

/* Pauses the owner: from now on its watchers are handed nothing, also during a turn. Events that weren't delivered yet
   count as missed. */
void watch_owner_pause(struct watch_owner *owner);
void watch_owner_resume(struct watch_registry *registry, struct watch_owner *owner);

/* Gives the turn its budget for walks that are behind. No transaction may be open. */
void watch_iteration_begin(struct watch_registry *registry);
/* Returns the next delivery of this turn. Returns false if there are no more, or if a revision with very many changes
   needs another turn. A turn may be interrupted and continued later, even if the store has changed: events stay valid,
   since the hub holds references to their records until the batch ends. No transaction may be open. */
bool watch_next(struct watch_registry *registry, struct watch_delivery *delivery);
/* Returns an event of the current batch. */
const struct watch_event *watch_event(const struct watch_registry *registry, uint32_t number);
/* Returns true if another turn would have something to do now, even if only for paused owners. */
bool watch_has_work(const struct watch_registry *registry);

/* Returns the revision up to which all live watchers were handed everything. */
store_revision watch_live_revision(const struct watch_registry *registry);
/* Returns true if all of the owner's watchers were handed everything that they ask for, up to watch_live_revision.
   Cancelled watchers don't count. */
bool watch_owner_is_synced(const struct watch_owner *owner);
bool watcher_is_synced(const struct watcher *watcher);

/* Continues with another store, after a snapshot was installed. The hub doesn't touch the old store, which may be gone
   already. Each watcher continues after the last events that it was handed. If a turn was interrupted, its rest counts
   as missed. */
void watch_registry_store_replaced(struct watch_registry *registry, struct store *store);

uint32_t watch_watcher_count(const struct watch_registry *registry);
/* Returns the number of watchers that are behind, or that missed events while paused. etcd calls these 'slow'. */
uint32_t watch_behind_count(const struct watch_registry *registry);
/* Returns true if a live watcher keeps compacted data in the store. store_compact_step has more to do once this watcher
   was handed the new events. */
bool watch_holds_compacted(const struct watch_registry *registry);
/* Returns an estimate of the memory that the hub has allocated. */
uint64_t watch_memory_bytes(const struct watch_registry *registry);

/* Walks through everything and CHECKs the invariants. For tests. O(n). */
void watch_verify(const struct watch_registry *registry);

#endif
