/*
 * watch_registry.h - decides which watcher receives which changes of the store, and when.
 *
 * The registry implements the guarantees of etcd's Watch API: a watcher receives every matching change from its start
 * revision on, in revision order, exactly once, or else is canceled because of a compaction. It doesn't encode, queue
 * or send events; api/etcd/watch_service.c does. It is deterministic: no result depends on a clock, an
 * address or hash order. Watchers are local to a member, and aren't replicated.
 *
 * ---- Terms ----
 *
 *     watcher        a subscription to a key or range, from a start revision on
 *     owner          a set of watchers that is paused and resumed together, usually a client's stream
 *     target         a key or range with a set of filters; equal watchers share one (watched_ranges.h)
 *     live revision  the last revision that has been delivered to all live watchers
 *     cursor         a position in the history, shared by all watchers that need the same revision next
 *     batch          the events of some consecutive revisions, grouped by target (watch_cursor.h)
 *     delivery       one watcher's part of a batch
 *
 * ---- States ----
 *
 *     history:  … 5 ─ 6 ─ 7 ─ 8 ─ 9 ─ 10 ─ 11            live revision: 11
 *                     ^       ^                ^        ^
 *                     two catch-up cursors     live     a future cursor, at 15
 *
 *                       the live revision reaches it
 *         FUTURE ─────────────────────────────────────> LIVE ────────┐
 *                                                        ^           │ has events while
 *         BEHIND ────────────────────────────────────────┘           │ its owner is paused
 *         │ │  ^               catches up                            v
 *         │ │  └─────────────────────────────────────────────────  PARKED
 *         │ │                  its owner is resumed                  ^
 *         │ └────────────────────────────────────────────────────────┘
 *         v        has events while its owner is paused
 *         CANCELED  (the revision that it needs is compacted)
 *
 * A new watcher is BEHIND, LIVE or FUTURE, depending on its start revision. LIVE corresponds to etcd's "synced"
 * watchers, BEHIND to "unsynced", and PARKED to "victims".
 *
 * ---- Algorithm ----
 *
 * The caller drives the registry at the end of each loop iteration:
 *
 *     watch_iteration_begin(registry);
 *     struct watch_delivery delivery;
 *     while (watch_next(registry, &delivery)) {
 *         if (delivery.batch != batch) …discard the encodings of the previous batch…
 *         if (delivery.group != group) …encode delivery.events; otherwise reuse the encoding…
 *         …send it to delivery.watcher…
 *     }
 *     if (watch_has_work(registry)) …schedule another iteration, even without new changes…
 *
 * watch_next has one batch in progress at a time, and chooses the next one by priority:
 *
 * 1. New changes, for the live watchers. Each change is matched against the targets once, however many watchers share
 *    them.
 * 2. Cancellations, for a cursor whose revision is compacted.
 * 3. A catch-up batch, for the cursor at the head of a round-robin queue, as long as the iteration's budget lasts. The
 *    batch absorbs every cursor that it reaches, so watchers that reconnect together share one pass over the history.
 *
 * Under overload, there are always new changes. So for each iteration that ends amid them, 2 and 3 go first in a later one.
 *
 * A delivery may span many revisions, but a revision is never split between deliveries. A huge revision is gathered
 * over several iterations, and its delivery is returned in consecutive *pieces*.
 *
 * Backpressure: nothing is buffered for a slow client. The caller pauses the owner. Each of its watchers is parked when
 * its first event can't be delivered, and keeps only that event's revision. Once resumed, it catches up from the
 * history.
 *
 * ---- Why no event is lost or repeated ----
 *
 * - Each watcher's position is a single revision: the live revision + 1, its cursor's, or its own if it is parked. The
 *   position only advances past revisions whose matching events the watcher has received.
 * - A watcher goes live only between live batches, and only if its position is exactly the live revision + 1.
 * - While there are live watchers, the registry pins the live revision, so a compaction can't remove their events.
 *   Other watchers pin nothing between batches; they are canceled instead, so a slow client can't retain history.
 * - A batch holds references to its records, and a watcher that is removed during a batch is freed only after it. The
 *   store and the set of watchers may therefore change between calls of watch_next.
 * - Positions are revisions rather than pointers, so they stay meaningful when a snapshot replaces the store.
 *
 * ---- Memory ----
 *
 * A watcher with a 64-byte key needs less than 300 bytes, and less if it shares its target. Because of the pin, the
 * caller must drain watch_next after every iteration with changes, or superseded versions accumulate.
 */
#ifndef CORACLE_STORE_WATCH_REGISTRY_H
#define CORACLE_STORE_WATCH_REGISTRY_H

#include "store/store.h"
#include "store/watch_event.h"

/* These limit how much work one loop iteration spends on watchers that are catching up. No further catch-up batch
   begins once WATCH_ITERATION_RECORDS_MAX history records have been scanned, or WATCH_ITERATION_BYTES_MAX of events
   gathered. */
#define WATCH_ITERATION_RECORDS_MAX 4096u
#define WATCH_ITERATION_BYTES_MAX ((uint64_t)4 << 20)

struct watch_registry;

struct watch_options {
    struct bytes key; /* borrowed; an empty key stands for the key "\0" */
    /* Borrowed. As in etcd, an empty range_end means only `key`, and one zero byte means every key from `key` on. */
    struct bytes range_end;
    store_revision start_revision; /* the first revision to deliver; 0 to start with the next change */
    unsigned classes;              /* a bit mask of enum watch_class */
    struct watch_owner *owner;
    void *user; /* opaque to the registry */
};

/* Creates a registry. The store is borrowed. `seed` keys the hash table against collision attacks, and affects no
   result. */
struct watch_registry *watch_registry_new(struct store *store, uint64_t seed);
/* Frees the registry (may be NULL). All watchers must have been removed, and the store must still exist. */
void watch_registry_free(struct watch_registry *registry);

void watch_owner_init(struct watch_owner *owner);

/*
 * Adds a watcher, which the registry owns until watch_remove. Its start revision may be in the past or the future. A
 * compacted start revision isn't an error here: watch_next cancels the watcher.
 *
 * Errors: ERR_BAD_REQUEST if the range is empty.
 */
enum error watch_add(struct watch_registry *registry, const struct watch_options *options, struct watcher **out);
/* Removes a watcher, which receives no further deliveries. May be called between calls of watch_next. */
void watch_remove(struct watch_registry *registry, struct watcher *watcher);

struct watch_owner *watcher_owner(const struct watcher *watcher);
void *watcher_user(const struct watcher *watcher);
unsigned watcher_classes(const struct watcher *watcher);
/* Returns the watched range, in the form of store_request.h. The views are valid until the watcher is removed. */
void watcher_range(const struct watcher *watcher, struct bytes *key, struct bytes *range_end);

/* Stops deliveries to the owner's watchers immediately, even within a batch. They catch up after watch_owner_resume. */
void watch_owner_pause(struct watch_owner *owner);
void watch_owner_resume(struct watch_registry *registry, struct watch_owner *owner);

/* Resets the catch-up budget for a new loop iteration. No transaction may be open. */
void watch_iteration_begin(struct watch_registry *registry);
/* While held, watch_next begins no new batch. The next one is then larger, which is cheaper for all. */
void watch_hold_batches(struct watch_registry *registry, bool is_held);
/* Sets *delivery to the next delivery. Returns false if there is none in this loop iteration; watch_has_work reports
   whether more remain. The caller may stop early and resume later, even after the store has changed. No transaction may
   be open. */
bool watch_next(struct watch_registry *registry, struct watch_delivery *delivery);
/* Returns an event of the current batch. */
const struct watch_event *watch_event(const struct watch_registry *registry, uint32_t number);
/* Returns true if watch_next has work left. That work might deliver nothing, if it concerns only the watchers of paused
   owners. */
bool watch_has_work(const struct watch_registry *registry);

/* Returns the last revision that has been delivered to all live watchers. */
store_revision watch_live_revision(const struct watch_registry *registry);
/* Returns true if all of the owner's watchers have received their events up to watch_live_revision. Ignores canceled
   watchers. */
bool watch_owner_is_synced(const struct watch_owner *owner);
bool watcher_is_synced(const struct watcher *watcher);

/* Switches to a new store after a snapshot was installed. The old store isn't accessed, and may already be freed. A
   batch in progress is aborted, and each watcher resumes after its last complete delivery. */
void watch_registry_store_replaced(struct watch_registry *registry, struct store *store);
/* Drops the pins, so that live watchers are canceled too if they need a compacted revision. Call it after store_jump. */
void watch_release_history(struct watch_registry *registry);

uint32_t watch_watcher_count(const struct watch_registry *registry);
/* Returns the number of watchers that are behind or parked. etcd calls them slow watchers. */
uint32_t watch_behind_count(const struct watch_registry *registry);
/* Returns true if the registry has pinned a revision that is now compacted. The pin keeps store_compact_step from
   freeing that revision's data. Once this function returns false, call store_compact_step again to free the data. */
bool watch_holds_compacted(const struct watch_registry *registry);
/* Returns an estimate of the memory that the registry has allocated. */
uint64_t watch_memory_bytes(const struct watch_registry *registry);

#endif
