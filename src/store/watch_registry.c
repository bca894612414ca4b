#include "store/watch_registry.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "base/work.h"
#include "store/watch_cursor.h"

/* ---- states ---- */

static bool watcher_state_is_behind(enum watcher_state state)
{
    return state == WATCHER_BEHIND || state == WATCHER_PARKED;
}

/* Sets the state and updates the counters. The caller updates the lists. */
static void watcher_set_state(struct watch_registry *registry, struct watcher *watcher, enum watcher_state state)
{
    enum watcher_state before = watcher->state;
    if (before == state) return;
    registry->live_count += (uint32_t)(state == WATCHER_LIVE) - (uint32_t)(before == WATCHER_LIVE);
    uint32_t difference = (uint32_t)watcher_state_is_behind(state) - (uint32_t)watcher_state_is_behind(before);
    registry->behind_count += difference;
    watcher->owner->behind_count += difference;
    watcher->state = (uint8_t)state;
}

/* ---- the store's pin ---- */

static void watch_unpin(struct watch_registry *registry)
{
    if (registry->pin != PIN_NONE) store_unpin(registry->store, registry->pin);
    registry->pin = PIN_NONE;
}

/* Pins the live revision, the last one delivered to all live watchers. The pin keeps a compaction from freeing changes
   that those watchers haven't received yet. Releases the pin if there are no live watchers. */
static void watch_update_pin(struct watch_registry *registry)
{
    if (registry->live_count == 0) {
        watch_unpin(registry);
        return;
    }
    if (registry->pin != PIN_NONE && registry->pin_revision == registry->live_revision) return;
    /* A compacted revision can't be pinned. Keep the existing pin in that case, which also protects all later
       revisions. */
    if (registry->live_revision < store_compacted_revision(registry->store)) return;
    watch_unpin(registry);
    registry->pin = store_pin(registry->store, registry->live_revision);
    registry->pin_revision = registry->live_revision;
}

/* ---- cursors ---- */

static void cursor_add_watcher(struct watch_cursor *cursor, struct watcher *watcher)
{
    watcher->cursor = cursor;
    TAILQ_INSERT_TAIL(&cursor->watchers, watcher, in_list);
}

/* Moves all watchers of the list to the end of the cursor's list. */
static void cursor_add_watchers(struct watch_cursor *cursor, struct watcher_list *watchers)
{
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, watchers, in_list) watcher->cursor = cursor;
    TAILQ_CONCAT(&cursor->watchers, watchers, in_list);
}

static void cursor_set_state(struct watch_registry *registry, struct watch_cursor *cursor, enum watcher_state state)
{
    if (cursor->state == state) return;
    cursor->state = state;
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, &cursor->watchers, in_list) watcher_set_state(registry, watcher, state);
}

/* Returns true if a watcher that needs `revision` next can join the live watchers now. It must be exactly caught up,
   and no live batch may be in progress. */
static bool watch_can_go_live(const struct watch_registry *registry, store_revision revision)
{
    if (registry->phase == WATCH_PHASE_LIVE) return false;
    return revision == registry->live_revision + 1;
}

static void watcher_go_live(struct watch_registry *registry, struct watcher *watcher)
{
    TAILQ_INSERT_TAIL(&watcher->target->live, watcher, in_list);
    watcher_set_state(registry, watcher, WATCHER_LIVE);
    if (registry->pin == PIN_NONE) watch_update_pin(registry);
}

static void watch_skip_to_current(struct watch_registry *registry);

/* Puts an unlinked cursor back into the registry, with two exceptions that free the cursor instead. If its watchers
   have caught up, they become live. If another cursor is at the same revision, they move to that cursor. */
static void cursor_reinsert(struct watch_registry *registry, struct watch_cursor *cursor)
{
    watch_skip_to_current(registry);
    if (watch_can_go_live(registry, cursor->revision)) {
        if (cursor->state == WATCHER_BEHIND) PROBE(WATCHER_CAUGHT_UP);
        while (!TAILQ_EMPTY(&cursor->watchers)) {
            struct watcher *watcher = TAILQ_FIRST(&cursor->watchers);
            TAILQ_REMOVE(&cursor->watchers, watcher, in_list);
            watcher_go_live(registry, watcher);
        }
    }
    if (TAILQ_EMPTY(&cursor->watchers)) {
        watch_cursor_free(registry, cursor);
        return;
    }
    cursor_set_state(registry, cursor,
                     cursor->revision <= watch_live_boundary(registry) ? WATCHER_BEHIND : WATCHER_FUTURE);
    struct watch_cursor *existing = watch_cursor_from(registry, cursor->revision);
    if (existing && existing->revision == cursor->revision) {
        CHECK(existing->state == cursor->state);
        cursor_add_watchers(existing, &cursor->watchers);
        if (existing->sequence == SEQUENCE_UNKNOWN) existing->sequence = cursor->sequence;
        watch_cursor_free(registry, cursor);
        return;
    }
    watch_cursor_link(registry, cursor);
}

/* Schedules an unlinked watcher that needs `revision` next: makes it live, or adds it to the cursor for that
   revision. */
static void watcher_schedule(struct watch_registry *registry, struct watcher *watcher, store_revision revision)
{
    watch_skip_to_current(registry);
    if (watch_can_go_live(registry, revision)) {
        watcher_go_live(registry, watcher);
        return;
    }
    struct watch_cursor *cursor = watch_cursor_from(registry, revision);
    if (cursor && cursor->revision == revision) {
        watcher_set_state(registry, watcher, cursor->state);
        cursor_add_watcher(cursor, watcher);
        return;
    }
    cursor = watch_cursor_new(registry, revision);
    watcher_set_state(registry, watcher, cursor->state);
    cursor_add_watcher(cursor, watcher);
    cursor_reinsert(registry, cursor);
}

/* Updates the watchers with a future start revision, after a live batch has begun or ended. Those that start right
   after it become live once it has ended. Those whose start revision has already passed must catch up from the history. */
static void watch_activate_future_cursors(struct watch_registry *registry, store_revision live_revision_before)
{
    store_revision from = live_revision_before + 1;
    for (;;) {
        struct watch_cursor *cursor = watch_cursor_from(registry, from);
        if (!cursor || cursor->revision > watch_live_boundary(registry) + 1) return;
        from = cursor->revision + 1;
        /* Skip a cursor that is already catching up. It was created during the live batch that has just finished. */
        if (cursor->state == WATCHER_BEHIND) continue;
        watch_cursor_unlink(registry, cursor);
        cursor_reinsert(registry, cursor);
    }
}

/* If there are no live watchers, advances the live revision directly to the store's current revision, because nothing
   has to be delivered. */
static void watch_skip_to_current(struct watch_registry *registry)
{
    if (registry->live_count > 0 || registry->phase == WATCH_PHASE_LIVE) return;
    store_revision before = registry->live_revision;
    registry->live_revision = store_current_revision(registry->store);
    if (registry->live_revision == before) return;
    registry->live_sequence = history_after(&registry->store->history, registry->live_revision);
    watch_activate_future_cursors(registry, before);
}

/* ---- creation and removal ---- */

struct watch_registry *watch_registry_new(struct store *store, uint64_t seed)
{
    struct watch_registry *registry = mem_alloc_zero(sizeof *registry);
    registry->store = store;
    registry->pin = registry->gathering_pin = PIN_NONE;
    watch_index_init(&registry->index, seed);
    TAILQ_INIT(&registry->catch_up_queue);
    watch_skip_to_current(registry);
    return registry;
}

static bool watch_finish_batch(struct watch_registry *registry);

void watch_registry_free(struct watch_registry *registry)
{
    if (!registry) return;
    CHECK(registry->watcher_count == 0);
    if (registry->gathering) watch_gather_end(registry);
    watch_batch_clear(&registry->batch);
    if (registry->phase != WATCH_PHASE_IDLE) watch_finish_batch(registry);
    CHECK(!registry->cursors && registry->cursor_count == 0 && registry->live_count == 0);
    watch_unpin(registry);
    watch_index_free(&registry->index);
    watch_batch_free(&registry->batch);
    mem_free(registry->matches.targets);
    mem_free(registry);
}

void watch_owner_init(struct watch_owner *owner)
{
    *owner = (struct watch_owner){.watcher_count = 0};
    TAILQ_INIT(&owner->parked);
}

enum error watch_add(struct watch_registry *registry, const struct watch_options *options, struct watcher **out)
{
    CHECK(options->start_revision >= 0);
    if (watch_range_is_empty(options->key, options->range_end)) return ERR_BAD_REQUEST;
    struct watcher *watcher = mem_alloc(sizeof *watcher);
    *watcher = (struct watcher){
        .target = watch_index_acquire(&registry->index, options->key, options->range_end, options->classes),
        .owner = options->owner,
        .user = options->user,
        .state = WATCHER_CANCELED, /* a temporary state that means "in no list", until watcher_schedule below */
    };
    registry->watcher_count++;
    watcher->owner->watcher_count++;
    store_revision start = options->start_revision;
    watcher_schedule(registry, watcher, start > 0 ? start : store_current_revision(registry->store) + 1);
    *out = watcher;
    return ERR_OK;
}

/* Removes the watcher from the list that it is in. If that leaves the watcher's cursor empty, frees the cursor, unless
   the current batch is using it. */
static void watcher_unlink(struct watch_registry *registry, struct watcher *watcher)
{
    if (watcher->state == WATCHER_LIVE) TAILQ_REMOVE(&watcher->target->live, watcher, in_list);
    if (watcher->state == WATCHER_PARKED) TAILQ_REMOVE(&watcher->owner->parked, watcher, in_list);
    if (watcher->state != WATCHER_FUTURE && watcher->state != WATCHER_BEHIND) return;

    struct watch_cursor *cursor = watcher->cursor;
    TAILQ_REMOVE(&cursor->watchers, watcher, in_list);
    if (!TAILQ_EMPTY(&cursor->watchers) || cursor == registry->cursor) return;
    watch_cursor_unlink(registry, cursor);
    watch_cursor_free(registry, cursor);
}

void watch_remove(struct watch_registry *registry, struct watcher *watcher)
{
    CHECK(watcher->state != WATCHER_REMOVED);
    bool may_be_in_batch = watcher->state == WATCHER_LIVE || watcher->state == WATCHER_BEHIND;
    bool is_deferred = registry->phase != WATCH_PHASE_IDLE && may_be_in_batch;
    if (!is_deferred) watcher_unlink(registry, watcher);
    watcher->state_before = watcher->state;
    watcher_set_state(registry, watcher, WATCHER_REMOVED);
    watcher->owner->watcher_count--;
    registry->watcher_count--;
    if (is_deferred) {
        /* Defer the unlinking and freeing, because the current batch might still refer to this watcher. */
        watcher->next_removed = registry->removed;
        registry->removed = watcher;
        return;
    }
    watch_index_release(&registry->index, watcher->target);
    mem_free(watcher);
    /* Release the pin on the store's history once no live watcher is left. A live batch in progress still needs the
       pin, even if its last watcher is gone. */
    if (registry->live_count == 0 && registry->phase != WATCH_PHASE_LIVE) watch_unpin(registry);
}

static void watch_free_removed(struct watch_registry *registry)
{
    while (registry->removed) {
        struct watcher *watcher = registry->removed;
        registry->removed = watcher->next_removed;
        watcher->state = watcher->state_before;
        watcher_unlink(registry, watcher);
        watch_index_release(&registry->index, watcher->target);
        mem_free(watcher);
    }
}

/* ---- batches ---- */

/*
 * Cleans up the watchers after a batch's last delivery, and frees those that were removed during the batch.
 *
 * A catch-up batch links its watchers into rings through next_in_ring, which shares a union with watcher->cursor. So
 * after such a batch, this function dissolves the rings, and points each watcher->cursor at the batch's cursor again.
 * One loop does both, because iterating over the watchers dominates the cost of catching up.
 */
static void watch_release_batch_watchers(struct watch_registry *registry)
{
    if (registry->phase == WATCH_PHASE_CATCH_UP) {
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &registry->cursor->watchers, in_list) {
            watcher->target->catch_up_ring = NULL;
            watcher->cursor = registry->cursor;
        }
    }
    watch_free_removed(registry);
}

/* Finishes the batch, and advances its watchers past batch_revision. Returns false if releasing a large batch needs
   another loop iteration. */
static bool watch_finish_batch(struct watch_registry *registry)
{
    if (!watch_batch_clear_step(&registry->batch)) return false;
    watch_release_batch_watchers(registry);
    enum watch_phase phase = registry->phase;
    struct watch_cursor *cursor = registry->cursor;
    registry->phase = WATCH_PHASE_IDLE;
    registry->cursor = NULL;
    if (phase == WATCH_PHASE_LIVE) {
        store_revision before = registry->live_revision;
        registry->live_revision = registry->batch_revision;
        registry->live_sequence = registry->batch_sequence;
        watch_activate_future_cursors(registry, before);
        return true;
    }
    if (phase == WATCH_PHASE_CATCH_UP) {
        cursor->revision = registry->batch_revision + 1;
        cursor->sequence = registry->batch_sequence;
    }
    cursor_reinsert(registry, cursor);
    return true;
}

/* Takes a watcher out of the current batch, and appends it to the list `parked`. Its undelivered events are dropped.
   Only `next_revision` is recorded, from which the watcher will later catch up. */
static void watcher_park(struct watch_registry *registry, struct watcher *watcher, store_revision next_revision,
                         struct watcher_list *parked)
{
    struct watcher_list *from =
        registry->phase == WATCH_PHASE_LIVE ? &watcher->target->live : &registry->cursor->watchers;
    TAILQ_REMOVE(from, watcher, in_list);
    /* Clear catch_up_ring here, because this watcher is leaving the cursor, and watch_release_batch_watchers clears it
       only for the watchers that remain. */
    watcher->target->catch_up_ring = NULL;
    watcher_set_state(registry, watcher, WATCHER_PARKED);
    watcher->next_revision = next_revision;
    TAILQ_INSERT_TAIL(parked, watcher, in_list);
}

/* Returns the next watcher that receives the events of `group`, or NULL if there are no more. All these watchers watch
   the same key or range. */
static struct watcher *watch_next_in_group(struct watch_registry *registry, const struct watch_group *group)
{
    bool begins = !registry->group_begun;
    registry->group_begun = true;
    if (registry->phase == WATCH_PHASE_LIVE) {
        struct watcher *watcher = begins ? TAILQ_FIRST(&group->target->live) : registry->next_live;
        if (watcher) registry->next_live = TAILQ_NEXT(watcher, in_list);
        return watcher;
    }
    struct watcher *watcher = begins ? group->catch_up_ring->next_in_ring : registry->next_in_ring;
    if (watcher) registry->next_in_ring = watcher == group->catch_up_ring ? NULL : watcher->next_in_ring;
    return watcher;
}

/* Sets *delivery for the batch's next watcher, even if that watcher's owner is paused. Returns false at the end of the
   batch. */
static bool watch_next_in_batch(struct watch_registry *registry, struct watch_delivery *delivery)
{
    while (registry->group < registry->batch.group_count) {
        const struct watch_group *group = &registry->batch.groups[registry->group];
        bool begins = !registry->group_begun;
        struct watcher *watcher = watch_next_in_group(registry, group);
        if (!watcher) {
            registry->group++;
            registry->group_begun = false;
            continue;
        }
        uint32_t skipped = registry->phase == WATCH_PHASE_LIVE ? 0 : watcher->skipped;
        if (begins || skipped != registry->group_skipped) registry->delivery_group++;
        registry->group_skipped = skipped;
        if (watcher->state == WATCHER_REMOVED || skipped == group->count) continue;
        *delivery = (struct watch_delivery){
            .watcher = watcher,
            .batch = registry->batch_number,
            .group = registry->delivery_group,
            .event_count = group->count - skipped,
            .events = registry->batch.numbers + group->first + skipped,
            .is_behind = registry->batch_revision < registry->live_revision,
        };
        return true;
    }
    return false;
}

static store_revision delivery_first_revision(const struct watch_registry *registry,
                                              const struct watch_delivery *delivery)
{
    return registry->batch.events[delivery->events[0]].record->mod_revision;
}

/* Returns the next piece of the current delivery. */
static void watch_deliver_piece(struct watch_registry *registry, struct watch_delivery *delivery)
{
    *delivery = registry->delivery;
    uint32_t left = registry->delivery.event_count - registry->delivered_count;
    delivery->events_before = registry->delivered_count;
    delivery->event_count = MIN(left, WATCH_PIECE_EVENTS_MAX);
    delivery->events = watch_batch_numbers(&registry->batch, &registry->batch.groups[registry->group],
                                           registry->group_skipped + registry->delivered_count, delivery->event_count);
    delivery->is_last = delivery->event_count == left;
    registry->delivered_count += delivery->event_count;
}

static bool watch_deliver_events(struct watch_registry *registry, struct watch_delivery *delivery)
{
    for (;;) {
        if (registry->delivered_count == registry->delivery.event_count) {
            if (!watch_next_in_batch(registry, &registry->delivery)) return false;
            registry->delivered_count = 0;
        }
        struct watcher *watcher = registry->delivery.watcher;
        if (watcher->state != WATCHER_REMOVED && !watcher->owner->paused) {
            watch_deliver_piece(registry, delivery);
            return true;
        }
        if (watcher->state != WATCHER_REMOVED)
            watcher_park(registry, watcher, delivery_first_revision(registry, &registry->delivery),
                         &watcher->owner->parked);
        registry->delivered_count = registry->delivery.event_count;
    }
}

static bool watch_deliver_cancellation(struct watch_registry *registry, struct watch_delivery *delivery)
{
    struct watch_cursor *cursor = registry->cursor;
    while (!TAILQ_EMPTY(&cursor->watchers)) {
        struct watcher *watcher = TAILQ_FIRST(&cursor->watchers);
        if (watcher->state == WATCHER_REMOVED) {
            TAILQ_REMOVE(&cursor->watchers, watcher, in_list);
            watcher->state_before = WATCHER_CANCELED;
            continue;
        }
        if (watcher->owner->paused) {
            watcher_park(registry, watcher, cursor->revision, &watcher->owner->parked);
            continue;
        }
        TAILQ_REMOVE(&cursor->watchers, watcher, in_list);
        watcher_set_state(registry, watcher, WATCHER_CANCELED);
        PROBE(WATCHER_COMPACTED);
        *delivery = (struct watch_delivery){
            .watcher = watcher,
            .compact_revision = store_compacted_revision(registry->store),
            .batch = registry->batch_number,
        };
        return true;
    }
    return false;
}

/* ---- loop iterations ---- */

void watch_iteration_begin(struct watch_registry *registry)
{
    CHECK(!registry->store->in_transaction);
    if (registry->was_live && (registry->phase != WATCH_PHASE_IDLE || registry->is_held)) {
        registry->catch_up_credit++;
    } else if (registry->catch_up_credit > 0) {
        registry->catch_up_credit--;
    }
    registry->records_budget = WATCH_ITERATION_RECORDS_MAX;
    registry->bytes_budget = WATCH_ITERATION_BYTES_MAX;
}

void watch_hold_batches(struct watch_registry *registry, bool is_held)
{
    registry->is_held = is_held;
    registry->has_waited |= is_held;
}

/* Returns the oldest cursor if the revision that it needs is compacted, and otherwise NULL. */
static struct watch_cursor *watch_compacted_cursor(const struct watch_registry *registry)
{
    struct watch_cursor *cursor = watch_cursor_from(registry, 0);
    bool is_compacted =
        cursor && cursor->state == WATCHER_BEHIND && cursor->revision < store_compacted_revision(registry->store);
    return is_compacted ? cursor : NULL;
}

/* Begins the next batch. Returns false if there is nothing more to deliver in this loop iteration. */
static bool watch_begin_next_batch(struct watch_registry *registry)
{
    watch_skip_to_current(registry);
    if (registry->is_held) return false;

    if (TAILQ_EMPTY(&registry->catch_up_queue)) registry->catch_up_credit = 0;
    if (registry->catch_up_credit == 0 && registry->live_revision < store_current_revision(registry->store)) {
        watch_gather_live(registry);
        watch_activate_future_cursors(registry, registry->live_revision);
        return true;
    }
    watch_update_pin(registry);
    struct watch_cursor *cursor = watch_compacted_cursor(registry);
    if (cursor) {
        watch_cursor_unlink(registry, cursor);
        watch_batch_begin(registry, WATCH_PHASE_CANCEL, cursor);
        return true;
    }
    if (TAILQ_EMPTY(&registry->catch_up_queue) || registry->records_budget == 0 || registry->bytes_budget == 0)
        return false;
    watch_gather_catch_up(registry, TAILQ_FIRST(&registry->catch_up_queue));
    return true;
}

bool watch_next(struct watch_registry *registry, struct watch_delivery *delivery)
{
    CHECK(!registry->store->in_transaction);
    if (registry->gathering && !watch_gather_resume(registry)) return false;
    while (registry->phase != WATCH_PHASE_IDLE || watch_begin_next_batch(registry)) {
        if (registry->gathering) return false;
        bool cancels = registry->phase == WATCH_PHASE_CANCEL;
        if (cancels ? watch_deliver_cancellation(registry, delivery) : watch_deliver_events(registry, delivery))
            return true;
        if (!watch_finish_batch(registry)) return false;
    }
    return false;
}

const struct watch_event *watch_event(const struct watch_registry *registry, uint32_t number)
{
    CHECK(number < registry->batch.event_count);
    return &registry->batch.events[number];
}

bool watch_has_work(const struct watch_registry *registry)
{
    return registry->phase != WATCH_PHASE_IDLE || !TAILQ_EMPTY(&registry->catch_up_queue) ||
           (registry->live_count > 0 && registry->live_revision < store_current_revision(registry->store));
}

void watch_owner_pause(struct watch_owner *owner)
{
    owner->paused = true;
}

/* Reschedules all watchers of the list at the revisions that they need next. */
static void watch_schedule_parked(struct watch_registry *registry, struct watcher_list *parked)
{
    while (!TAILQ_EMPTY(parked)) {
        struct watcher *watcher = TAILQ_FIRST(parked);
        TAILQ_REMOVE(parked, watcher, in_list);
        PROBE(WATCHER_MISSED_SOME);
        work_add_key_visits(3); /* it is scheduled, attached to a batch, and perhaps parked again */
        watcher_schedule(registry, watcher, watcher->next_revision);
    }
}

void watch_owner_resume(struct watch_registry *registry, struct watch_owner *owner)
{
    owner->paused = false;
    watch_schedule_parked(registry, &owner->parked);
}

/* ---- replacing the store ---- */

/* Aborts the current batch. Watchers that haven't received all their events from it are moved to `missed`. The batch's
   cursor, if any, is appended to `cursors`. */
static void watch_abort_batch(struct watch_registry *registry, struct watcher_list *missed,
                              struct watch_cursor_list *cursors)
{
    /* If the batch was still being gathered, its last revision is incomplete. Treat that revision as not delivered. */
    store_revision last_complete = registry->gathering ? registry->batch_revision - 1 : registry->batch_revision;
    registry->gathering_pin = PIN_NONE;
    if (registry->gathering) watch_gather_end(registry);
    bool is_mid_delivery = registry->delivered_count < registry->delivery.event_count &&
                           registry->delivery.watcher->state != WATCHER_REMOVED;
    if (is_mid_delivery)
        watcher_park(registry, registry->delivery.watcher, delivery_first_revision(registry, &registry->delivery),
                     missed);
    registry->delivered_count = registry->delivery.event_count;
    struct watch_delivery delivery;
    while (registry->phase != WATCH_PHASE_CANCEL && watch_next_in_batch(registry, &delivery)) {
        watcher_park(registry, delivery.watcher, delivery_first_revision(registry, &delivery), missed);
    }
    watch_batch_clear(&registry->batch);
    watch_release_batch_watchers(registry);
    if (registry->phase == WATCH_PHASE_LIVE) registry->live_revision = last_complete;
    if (registry->phase == WATCH_PHASE_CATCH_UP) registry->cursor->revision = last_complete + 1;
    if (registry->cursor) TAILQ_INSERT_TAIL(cursors, registry->cursor, in_queue);
    registry->phase = WATCH_PHASE_IDLE;
    registry->cursor = NULL;
}

void watch_registry_store_replaced(struct watch_registry *registry, struct store *store)
{
    /* Unlink all cursors, and turn the live watchers into one more cursor. */
    if (registry->watcher_count > 0) PROBE(WATCHERS_OVER_SNAPSHOT);
    struct watcher_list missed = TAILQ_HEAD_INITIALIZER(missed);
    struct watch_cursor_list all = TAILQ_HEAD_INITIALIZER(all);
    if (registry->phase != WATCH_PHASE_IDLE) watch_abort_batch(registry, &missed, &all);
    struct watch_cursor *cursor;
    while ((cursor = watch_cursor_from(registry, 0)) != NULL) {
        watch_cursor_unlink(registry, cursor);
        TAILQ_INSERT_TAIL(&all, cursor, in_queue);
    }
    cursor = watch_cursor_new(registry, registry->live_revision + 1);
    struct watch_target *target;
    TAILQ_FOREACH (target, &registry->index.targets, in_index) {
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &target->live, in_list) watcher_set_state(registry, watcher, cursor->state);
        cursor_add_watchers(cursor, &target->live);
    }
    TAILQ_INSERT_TAIL(&all, cursor, in_queue);

    /* Reinsert the cursors relative to the new store's revision. Their cached history positions are no longer valid. */
    registry->store = store;
    registry->pin = PIN_NONE;
    registry->live_revision = store_current_revision(store);
    registry->live_sequence = history_after(&store->history, registry->live_revision);
    CHECK(registry->live_count == 0);
    while (!TAILQ_EMPTY(&all)) {
        cursor = TAILQ_FIRST(&all);
        TAILQ_REMOVE(&all, cursor, in_queue);
        cursor->sequence = SEQUENCE_UNKNOWN;
        cursor_reinsert(registry, cursor);
    }
    watch_schedule_parked(registry, &missed);
}

void watch_release_history(struct watch_registry *registry)
{
    watch_unpin(registry);
    if (registry->gathering_pin != PIN_NONE) store_unpin(registry->store, registry->gathering_pin);
    watch_registry_store_replaced(registry, registry->store);
}

/* ---- queries ---- */

struct watch_owner *watcher_owner(const struct watcher *watcher)
{
    return watcher->owner;
}

void *watcher_user(const struct watcher *watcher)
{
    return watcher->user;
}

unsigned watcher_classes(const struct watcher *watcher)
{
    return watcher->target->classes;
}

void watcher_range(const struct watcher *watcher, struct bytes *key, struct bytes *range_end)
{
    watch_target_range(watcher->target, key, range_end);
}

store_revision watch_live_revision(const struct watch_registry *registry)
{
    return registry->live_revision;
}

bool watch_owner_is_synced(const struct watch_owner *owner)
{
    return owner->behind_count == 0;
}

bool watcher_is_synced(const struct watcher *watcher)
{
    return watcher->state == WATCHER_LIVE || watcher->state == WATCHER_FUTURE;
}

uint32_t watch_watcher_count(const struct watch_registry *registry)
{
    return registry->watcher_count;
}

uint32_t watch_behind_count(const struct watch_registry *registry)
{
    return registry->behind_count;
}

bool watch_holds_compacted(const struct watch_registry *registry)
{
    store_revision compacted = store_compacted_revision(registry->store);
    return (registry->pin != PIN_NONE && registry->pin_revision < compacted) ||
           (registry->gathering_pin != PIN_NONE && registry->batch_revision <= compacted);
}

uint64_t watch_memory_bytes(const struct watch_registry *registry)
{
    return sizeof *registry + registry->index.memory_bytes + hash_table_memory_bytes(&registry->index.keys) +
           registry->matches.capacity * sizeof registry->matches.targets[0] +
           registry->cursor_count * (sizeof(struct watch_cursor) + WATCH_ALLOCATION_OVERHEAD_BYTES) +
           registry->watcher_count * (sizeof(struct watcher) + WATCH_ALLOCATION_OVERHEAD_BYTES) +
           watch_batch_memory_bytes(&registry->batch);
}
