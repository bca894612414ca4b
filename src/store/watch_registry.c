#include "store/watch_registry.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "store/watch_gather.h"

/* ---- states ---- */

static bool is_behind(enum watcher_state state)
{
    return state == WATCHER_BEHIND || state == WATCHER_PARKED;
}

/* Changes the state and the counts. The caller updates the lists. */
static void set_state(struct watch_hub *hub, struct watcher *watcher, enum watcher_state state)
{
    enum watcher_state before = watcher->state;
    if (before == state) return;
    hub->live_count += (uint32_t)(state == WATCHER_LIVE) - (uint32_t)(before == WATCHER_LIVE);
    uint32_t difference = (uint32_t)is_behind(state) - (uint32_t)is_behind(before);
    hub->behind_count += difference;
    watcher->owner->behind_count += difference;
    watcher->state = (uint8_t)state;
}

/* ---- the store's pin ---- */

static void pin_drop(struct watch_hub *hub)
{
    if (hub->pin != PIN_NONE) store_unpin(hub->store, hub->pin);
    hub->pin = PIN_NONE;
}

/* Pins the next changes for the live watchers. These changes must stay readable even if they are compacted before they
   were handed out. */
static void pin_update(struct watch_hub *hub)
{
    if (hub->live_count == 0) {
        pin_drop(hub);
        return;
    }
    if (hub->pin != PIN_NONE && hub->pin_revision == hub->live_revision) return;
    /* If the live revision is compacted already, keep the older pin. */
    if (hub->live_revision < store_compacted_revision(hub->store)) return;
    pin_drop(hub);
    hub->pin = store_pin(hub->store, hub->live_revision);
    hub->pin_revision = hub->live_revision;
}

/* ---- walks ---- */

static void walk_add(struct watch_walk *walk, struct watcher *watcher)
{
    watcher->walk = walk;
    TAILQ_INSERT_TAIL(&walk->watchers, watcher, in_list);
}

/* Moves all watchers of the list to the end of the walk. */
static void walk_add_all(struct watch_walk *walk, struct watcher_list *watchers)
{
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, watchers, in_list) watcher->walk = walk;
    TAILQ_CONCAT(&walk->watchers, watchers, in_list);
}

static void walk_set_state(struct watch_hub *hub, struct watch_walk *walk, enum watcher_state state)
{
    if (walk->state == state) return;
    walk->state = state;
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, &walk->watchers, in_list) set_state(hub, watcher, state);
}

/* Returns the revision up to which the live watchers count as served when other watchers get a position. A batch that
   is being handed out already has its watchers, so its revisions are included. */
static store_revision live_edge(const struct watch_hub *hub)
{
    return hub->phase == PHASE_LIVE ? hub->batch_revision : hub->live_revision;
}

/* Returns true if watchers that need `revision` next can become live now. */
static bool is_live_place(const struct watch_hub *hub, store_revision revision)
{
    if (hub->phase == PHASE_LIVE) return false;
    return revision == hub->live_revision + 1;
}

static void become_live(struct watch_hub *hub, struct watcher *watcher)
{
    TAILQ_INSERT_TAIL(&watcher->target->live, watcher, in_list);
    set_state(hub, watcher, WATCHER_LIVE);
    if (hub->pin == PIN_NONE) pin_update(hub);
}

static void skip_to_current(struct watch_hub *hub);

/* Gives a walk that isn't in the tree its position: it joins the live watchers or another walk, or stays a walk of its
   own. */
static void walk_enter(struct watch_hub *hub, struct watch_walk *walk)
{
    skip_to_current(hub);
    if (is_live_place(hub, walk->revision)) {
        if (walk->state == WATCHER_BEHIND) PROBE(WATCHER_CAUGHT_UP);
        while (!TAILQ_EMPTY(&walk->watchers)) {
            struct watcher *watcher = TAILQ_FIRST(&walk->watchers);
            TAILQ_REMOVE(&walk->watchers, watcher, in_list);
            become_live(hub, watcher);
        }
    }
    if (TAILQ_EMPTY(&walk->watchers)) {
        watch_walk_free(hub, walk);
        return;
    }
    walk_set_state(hub, walk, walk->revision <= live_edge(hub) ? WATCHER_BEHIND : WATCHER_FUTURE);
    struct watch_walk *there = watch_walk_from(hub, walk->revision);
    if (there && there->revision == walk->revision) {
        CHECK(there->state == walk->state);
        walk_add_all(there, &walk->watchers);
        if (there->sequence == SEQUENCE_UNKNOWN) there->sequence = walk->sequence;
        watch_walk_free(hub, walk);
        return;
    }
    watch_walk_put_in(hub, walk);
}

/* Puts a watcher that is in no list with the other watchers that need `revision` next. */
static void place(struct watch_hub *hub, struct watcher *watcher, store_revision revision)
{
    skip_to_current(hub);
    if (is_live_place(hub, revision)) {
        become_live(hub, watcher);
        return;
    }
    struct watch_walk *walk = watch_walk_from(hub, revision);
    if (walk && walk->revision == revision) {
        set_state(hub, watcher, walk->state);
        walk_add(walk, watcher);
        return;
    }
    walk = watch_walk_new(hub, revision);
    set_state(hub, watcher, walk->state);
    walk_add(walk, watcher);
    walk_enter(hub, walk);
}

/* Called when the live revision has moved. Future walks that it has reached become live, or are behind now. */
static void reach_future_walks(struct watch_hub *hub, store_revision live_revision_before)
{
    CHECK(hub->phase != PHASE_LIVE);
    store_revision from = live_revision_before + 1;
    for (;;) {
        struct watch_walk *walk = watch_walk_from(hub, from);
        if (!walk || walk->revision > hub->live_revision + 1) return;
        from = walk->revision + 1;
        /* A walk that was added while this part of history was being handed out takes turns already. */
        if (walk->state == WATCHER_BEHIND) continue;
        watch_walk_take_out(hub, walk);
        walk_enter(hub, walk);
    }
}

/* Moves the live revision to the current one if there are no live watchers. In that case nothing has to be handed out
   on the way, and nothing is pinned. New live watchers begin at the current revision. */
static void skip_to_current(struct watch_hub *hub)
{
    if (hub->live_count > 0 || hub->phase == PHASE_LIVE) return;
    store_revision before = hub->live_revision;
    hub->live_revision = store_current_revision(hub->store);
    if (hub->live_revision == before) return;
    hub->live_sequence = history_after(&hub->store->history, hub->live_revision);
    reach_future_walks(hub, before);
}

/* ---- life ---- */

struct watch_hub *watch_hub_new(struct store *store, uint64_t seed)
{
    struct watch_hub *hub = mem_alloc_zero(sizeof *hub);
    hub->store = store;
    hub->pin = hub->gathering_pin = PIN_NONE;
    watch_index_init(&hub->index, seed);
    TAILQ_INIT(&hub->turns);
    skip_to_current(hub);
    return hub;
}

static bool batch_end(struct watch_hub *hub);

void watch_hub_free(struct watch_hub *hub)
{
    if (!hub) return;
    CHECK(hub->watcher_count == 0);
    if (hub->gathering) watch_gather_end(hub);
    watch_batch_clear(&hub->batch);
    if (hub->phase != PHASE_IDLE) batch_end(hub);
    CHECK(!hub->walks && hub->walk_count == 0 && hub->live_count == 0);
    pin_drop(hub);
    watch_index_free(&hub->index);
    watch_batch_free(&hub->batch);
    mem_free(hub->matches.targets);
    mem_free(hub);
}

void watch_owner_init(struct watch_owner *owner)
{
    *owner = (struct watch_owner){.watcher_count = 0};
    TAILQ_INIT(&owner->parked);
}

enum error watch_add(struct watch_hub *hub, const struct watch_options *options, struct watcher **out)
{
    CHECK(options->start_revision >= 0);
    if (watch_range_is_empty(options->key, options->range_end)) return ERR_BAD_REQUEST;
    if (hub->watcher_count >= WATCH_WATCHERS_MAX) return ERR_OVERLOADED;
    struct watcher *watcher = mem_alloc(sizeof *watcher);
    *watcher = (struct watcher){
        .target = watch_index_take(&hub->index, options->key, options->range_end, options->classes),
        .owner = options->owner,
        .user = options->user,
        .state = WATCHER_CANCELLED, /* this means that the watcher is in no list */
    };
    hub->watcher_count++;
    watcher->owner->watcher_count++;
    store_revision start = options->start_revision;
    place(hub, watcher, start > 0 ? start : store_current_revision(hub->store) + 1);
    *out = watcher;
    return ERR_OK;
}

/* Removes the watcher from its list. Frees a walk that has lost its last watcher, unless the walk is being handed
   out. */
static void unlink_watcher(struct watch_hub *hub, struct watcher *watcher)
{
    if (watcher->state == WATCHER_LIVE) TAILQ_REMOVE(&watcher->target->live, watcher, in_list);
    if (watcher->state == WATCHER_PARKED) TAILQ_REMOVE(&watcher->owner->parked, watcher, in_list);
    if (watcher->state != WATCHER_FUTURE && watcher->state != WATCHER_BEHIND) return;

    struct watch_walk *walk = watcher->walk;
    TAILQ_REMOVE(&walk->watchers, watcher, in_list);
    if (!TAILQ_EMPTY(&walk->watchers) || walk == hub->walk) return;
    watch_walk_take_out(hub, walk);
    watch_walk_free(hub, walk);
}

void watch_remove(struct watch_hub *hub, struct watcher *watcher)
{
    CHECK(watcher->state != WATCHER_REMOVED);
    bool is_shown = watcher->state == WATCHER_LIVE || watcher->state == WATCHER_BEHIND;
    bool waits = hub->phase != PHASE_IDLE && is_shown;
    if (!waits) unlink_watcher(hub, watcher);
    watcher->state_before = watcher->state;
    set_state(hub, watcher, WATCHER_REMOVED);
    watcher->owner->watcher_count--;
    hub->watcher_count--;
    if (waits) {
        /* watch_next may be about to visit this watcher. */
        watcher->next_removed = hub->removed;
        hub->removed = watcher;
        return;
    }
    watch_index_drop(&hub->index, watcher->target);
    mem_free(watcher);
    /* While changes are gathered, the pin keeps them, even if no watcher is left to get them. */
    if (hub->live_count == 0 && hub->phase != PHASE_LIVE) pin_drop(hub);
}

static void free_removed(struct watch_hub *hub)
{
    while (hub->removed) {
        struct watcher *watcher = hub->removed;
        hub->removed = watcher->next_removed;
        watcher->state = watcher->state_before;
        unlink_watcher(hub, watcher);
        watch_index_drop(&hub->index, watcher->target);
        mem_free(watcher);
    }
}

/* ---- batches ---- */

/* Called when the batch hands out nothing more. Detaches the watchers of a slice from their targets, and restores
   their `walk`, which unlinking needs. One pass does both, because such passes dominate the time of catching up. */
static void release_watchers(struct watch_hub *hub)
{
    if (hub->phase == PHASE_SLICE) {
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &hub->walk->watchers, in_list) {
            watcher->target->slice = NULL;
            watcher->walk = hub->walk;
        }
    }
    free_removed(hub);
}

/* Ends a batch that was handed out or given up. Its watchers have everything up to batch_revision. Returns false if the
   batch is so large that this needs another turn. */
static bool batch_end(struct watch_hub *hub)
{
    if (!watch_batch_clear_step(&hub->batch)) return false;
    release_watchers(hub);
    enum phase phase = hub->phase;
    struct watch_walk *walk = hub->walk;
    hub->phase = PHASE_IDLE;
    hub->walk = NULL;
    if (phase == PHASE_LIVE) {
        store_revision before = hub->live_revision;
        hub->live_revision = hub->batch_revision;
        hub->live_sequence = hub->batch_sequence;
        reach_future_walks(hub, before);
        return true;
    }
    if (phase == PHASE_SLICE) {
        walk->revision = hub->batch_revision + 1;
        walk->sequence = hub->batch_sequence;
    }
    walk_enter(hub, walk);
    return true;
}

/* Moves a watcher that the batch is for to `parked`. The watcher remembers only the revision that it needs next. */
static void park(struct watch_hub *hub, struct watcher *watcher, store_revision next_revision,
                 struct watcher_list *parked)
{
    struct watcher_list *from = hub->phase == PHASE_LIVE ? &watcher->target->live : &hub->walk->watchers;
    TAILQ_REMOVE(from, watcher, in_list);
    watcher->target->slice = NULL; /* release_watchers may not reach this target any more */
    set_state(hub, watcher, WATCHER_PARKED);
    watcher->next_revision = next_revision;
    TAILQ_INSERT_TAIL(parked, watcher, in_list);
}

/* Returns the next watcher of the current group, or NULL at the end of the group. */
static struct watcher *group_next(struct watch_hub *hub, const struct watch_group *group)
{
    bool begins = !hub->group_begun;
    hub->group_begun = true;
    if (hub->phase == PHASE_LIVE) {
        struct watcher *watcher = begins ? TAILQ_FIRST(&group->target->live) : hub->next_live;
        if (watcher) hub->next_live = TAILQ_NEXT(watcher, in_list);
        return watcher;
    }
    struct watcher *watcher = begins ? group->slice->next_in_slice : hub->next_in_slice;
    if (watcher) hub->next_in_slice = watcher == group->slice ? NULL : watcher->next_in_slice;
    return watcher;
}

/* Returns the events of the batch for the next watcher, whether it is paused or not. Returns false at the end of the
   batch. */
static bool batch_next(struct watch_hub *hub, struct watch_delivery *delivery)
{
    while (hub->group < hub->batch.group_count) {
        const struct watch_group *group = &hub->batch.groups[hub->group];
        bool begins = !hub->group_begun;
        struct watcher *watcher = group_next(hub, group);
        if (!watcher) {
            hub->group++;
            hub->group_begun = false;
            continue;
        }
        uint32_t missed = hub->phase == PHASE_LIVE ? 0 : watcher->missed;
        if (begins || missed != hub->group_missed) hub->delivery_group++;
        hub->group_missed = missed;
        if (watcher->state == WATCHER_REMOVED || missed == group->count) continue;
        *delivery = (struct watch_delivery){
            .watcher = watcher,
            .batch = hub->batch_number,
            .group = hub->delivery_group,
            .event_count = group->count - missed,
            .events = hub->batch.numbers + group->first + missed,
        };
        return true;
    }
    return false;
}

static store_revision first_revision(const struct watch_hub *hub, const struct watch_delivery *delivery)
{
    return hub->batch.events[delivery->events[0]].record->mod_revision;
}

/* Returns the next piece of the delivery that is being handed out. */
static void hand_out_piece(struct watch_hub *hub, struct watch_delivery *delivery)
{
    *delivery = hub->whole;
    uint32_t left = hub->whole.event_count - hub->handed_out;
    delivery->events += hub->handed_out;
    delivery->events_before = hub->handed_out;
    delivery->event_count = left < WATCH_PIECE_EVENTS_MAX ? left : WATCH_PIECE_EVENTS_MAX;
    delivery->is_last = delivery->event_count == left;
    hub->handed_out += delivery->event_count;
}

static bool hand_out_events(struct watch_hub *hub, struct watch_delivery *delivery)
{
    for (;;) {
        if (hub->handed_out == hub->whole.event_count) {
            if (!batch_next(hub, &hub->whole)) return false;
            hub->handed_out = 0;
        }
        struct watcher *watcher = hub->whole.watcher;
        if (watcher->state != WATCHER_REMOVED && !watcher->owner->paused) {
            hand_out_piece(hub, delivery);
            return true;
        }
        if (watcher->state != WATCHER_REMOVED)
            park(hub, watcher, first_revision(hub, &hub->whole), &watcher->owner->parked);
        hub->handed_out = hub->whole.event_count;
    }
}

static bool hand_out_cancellation(struct watch_hub *hub, struct watch_delivery *delivery)
{
    struct watch_walk *walk = hub->walk;
    while (!TAILQ_EMPTY(&walk->watchers)) {
        struct watcher *watcher = TAILQ_FIRST(&walk->watchers);
        if (watcher->state == WATCHER_REMOVED) {
            TAILQ_REMOVE(&walk->watchers, watcher, in_list);
            watcher->state_before = WATCHER_CANCELLED;
            continue;
        }
        if (watcher->owner->paused) {
            park(hub, watcher, walk->revision, &watcher->owner->parked);
            continue;
        }
        TAILQ_REMOVE(&walk->watchers, watcher, in_list);
        set_state(hub, watcher, WATCHER_CANCELLED);
        PROBE(WATCHER_COMPACTED);
        *delivery = (struct watch_delivery){
            .watcher = watcher,
            .compact_revision = store_compacted_revision(hub->store),
            .batch = hub->batch_number,
        };
        return true;
    }
    return false;
}

/* ---- turns ---- */

void watch_turn_begin(struct watch_hub *hub)
{
    CHECK(!hub->store->in_transaction);
    hub->turn_records_left = WATCH_TURN_RECORDS_MAX;
    hub->turn_bytes_left = WATCH_TURN_BYTES_MAX;
}

/* Returns the walk that history can't serve any more, or NULL if there is none. */
static struct watch_walk *lost_walk(const struct watch_hub *hub)
{
    struct watch_walk *walk = watch_walk_from(hub, 0);
    bool is_lost = walk && walk->state == WATCHER_BEHIND && walk->revision < store_compacted_revision(hub->store);
    return is_lost ? walk : NULL;
}

/* Begins the next batch. Returns false if this turn has nothing more to hand out. */
static bool begin_next(struct watch_hub *hub)
{
    skip_to_current(hub);
    if (hub->live_revision < store_current_revision(hub->store)) {
        watch_gather_live(hub);
        return true;
    }
    pin_update(hub);
    struct watch_walk *walk = lost_walk(hub);
    if (walk) {
        watch_walk_take_out(hub, walk);
        watch_hub_begin(hub, PHASE_CANCEL, walk);
        return true;
    }
    if (TAILQ_EMPTY(&hub->turns) || hub->turn_records_left == 0 || hub->turn_bytes_left == 0) return false;
    watch_gather_slice(hub, TAILQ_FIRST(&hub->turns));
    return true;
}

bool watch_next(struct watch_hub *hub, struct watch_delivery *delivery)
{
    CHECK(!hub->store->in_transaction);
    if (hub->gathering && !watch_gather_go_on(hub)) return false;
    while (hub->phase != PHASE_IDLE || begin_next(hub)) {
        if (hub->gathering) return false;
        bool cancels = hub->phase == PHASE_CANCEL;
        if (cancels ? hand_out_cancellation(hub, delivery) : hand_out_events(hub, delivery)) return true;
        if (!batch_end(hub)) return false;
    }
    return false;
}

const struct watch_event *watch_event(const struct watch_hub *hub, uint32_t number)
{
    CHECK(number < hub->batch.event_count);
    return &hub->batch.events[number];
}

uint32_t watch_event_count(const struct watch_hub *hub)
{
    return hub->batch.event_count;
}

bool watch_has_work(const struct watch_hub *hub)
{
    return hub->phase != PHASE_IDLE || !TAILQ_EMPTY(&hub->turns) ||
           (hub->live_count > 0 && hub->live_revision < store_current_revision(hub->store));
}

void watch_owner_pause(struct watch_owner *owner)
{
    owner->paused = true;
}

/* Puts all watchers of the list into their positions. */
static void place_parked(struct watch_hub *hub, struct watcher_list *parked)
{
    while (!TAILQ_EMPTY(parked)) {
        struct watcher *watcher = TAILQ_FIRST(parked);
        TAILQ_REMOVE(parked, watcher, in_list);
        PROBE(WATCHER_MISSED_SOME);
        place(hub, watcher, watcher->next_revision);
    }
}

void watch_owner_resume(struct watch_hub *hub, struct watch_owner *owner)
{
    owner->paused = false;
    place_parked(hub, &owner->parked);
}

/* ---- another store ---- */

/* Gives up the rest of the batch. Watchers that should have got it go to `missed`, with their own next event. The walk
   of the batch, if there is one, goes to `walks`. */
static void give_batch_up(struct watch_hub *hub, struct watcher_list *missed, struct watch_walk_list *walks)
{
    /* A revision that wasn't gathered completely is missed as a whole. */
    store_revision had = hub->gathering ? hub->batch_revision - 1 : hub->batch_revision;
    hub->gathering_pin = PIN_NONE;
    if (hub->gathering) watch_gather_end(hub);
    bool is_amid = hub->handed_out < hub->whole.event_count && hub->whole.watcher->state != WATCHER_REMOVED;
    if (is_amid) park(hub, hub->whole.watcher, first_revision(hub, &hub->whole), missed);
    hub->handed_out = hub->whole.event_count;
    struct watch_delivery delivery;
    while (hub->phase != PHASE_CANCEL && batch_next(hub, &delivery)) {
        park(hub, delivery.watcher, first_revision(hub, &delivery), missed);
    }
    watch_batch_clear(&hub->batch);
    release_watchers(hub);
    if (hub->phase == PHASE_LIVE) hub->live_revision = had;
    if (hub->phase == PHASE_SLICE) hub->walk->revision = had + 1;
    if (hub->walk) TAILQ_INSERT_TAIL(walks, hub->walk, in_turns);
    hub->phase = PHASE_IDLE;
    hub->walk = NULL;
}

void watch_hub_store_replaced(struct watch_hub *hub, struct store *store)
{
    /* Take all walks out of the order of the old store. The live watchers make one walk… */
    if (hub->watcher_count > 0) PROBE(WATCHERS_OVER_SNAPSHOT);
    struct watcher_list missed = TAILQ_HEAD_INITIALIZER(missed);
    struct watch_walk_list all = TAILQ_HEAD_INITIALIZER(all);
    if (hub->phase != PHASE_IDLE) give_batch_up(hub, &missed, &all);
    struct watch_walk *walk;
    while ((walk = watch_walk_from(hub, 0)) != NULL) {
        watch_walk_take_out(hub, walk);
        TAILQ_INSERT_TAIL(&all, walk, in_turns);
    }
    walk = watch_walk_new(hub, hub->live_revision + 1);
    struct watch_target *target;
    TAILQ_FOREACH (target, &hub->index.targets, in_index) {
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &target->live, in_list) set_state(hub, watcher, walk->state);
        walk_add_all(walk, &target->live);
    }
    TAILQ_INSERT_TAIL(&all, walk, in_turns);

    /* …and put them into the order of the new store. */
    hub->store = store;
    hub->pin = PIN_NONE;
    hub->live_revision = store_current_revision(store);
    hub->live_sequence = history_after(&store->history, hub->live_revision);
    CHECK(hub->live_count == 0);
    while (!TAILQ_EMPTY(&all)) {
        walk = TAILQ_FIRST(&all);
        TAILQ_REMOVE(&all, walk, in_turns);
        walk->sequence = SEQUENCE_UNKNOWN;
        walk_enter(hub, walk);
    }
    place_parked(hub, &missed);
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

store_revision watch_live_revision(const struct watch_hub *hub)
{
    return hub->live_revision;
}

bool watch_owner_is_synced(const struct watch_owner *owner)
{
    return owner->behind_count == 0;
}

bool watcher_is_synced(const struct watcher *watcher)
{
    return watcher->state == WATCHER_LIVE || watcher->state == WATCHER_FUTURE;
}

uint32_t watch_watcher_count(const struct watch_hub *hub)
{
    return hub->watcher_count;
}

uint32_t watch_behind_count(const struct watch_hub *hub)
{
    return hub->behind_count;
}

bool watch_holds_compacted(const struct watch_hub *hub)
{
    store_revision compacted = store_compacted_revision(hub->store);
    return (hub->pin != PIN_NONE && hub->pin_revision < compacted) ||
           (hub->gathering_pin != PIN_NONE && hub->batch_revision <= compacted);
}

uint64_t watch_memory_bytes(const struct watch_hub *hub)
{
    return sizeof *hub + hub->index.memory_bytes + hash_table_memory_bytes(&hub->index.keys) +
           hub->matches.capacity * sizeof hub->matches.targets[0] +
           hub->walk_count * (sizeof(struct watch_walk) + WATCH_ALLOCATION_OVERHEAD_BYTES) +
           hub->watcher_count * (sizeof(struct watcher) + WATCH_ALLOCATION_OVERHEAD_BYTES) +
           watch_batch_memory_bytes(&hub->batch);
}

/* ---- verifying ---- */

struct verify_totals {
    uint32_t behind;
    uint32_t walks;
    uint32_t turns;
};

static void verify_walk(const struct watch_hub *hub, struct watch_walk *walk, struct verify_totals *totals)
{
    CHECK(!TAILQ_EMPTY(&walk->watchers));
    CHECK(walk->state == WATCHER_BEHIND || walk->state == WATCHER_FUTURE);
    CHECK((walk->revision <= live_edge(hub)) == (walk->state == WATCHER_BEHIND));
    CHECK(hub->phase == PHASE_LIVE || walk->revision != hub->live_revision + 1);
    if (walk->sequence != SEQUENCE_UNKNOWN && walk->revision >= store_compacted_revision(hub->store)) {
        CHECK(walk->sequence == history_after(&hub->store->history, walk->revision - 1));
    }
    const struct watcher *watcher;
    TAILQ_FOREACH (watcher, &walk->watchers, in_list) {
        CHECK(watcher->walk == walk);
        if (watcher->state == WATCHER_REMOVED) continue;
        CHECK(watcher->state == walk->state);
        totals->behind += walk->state == WATCHER_BEHIND;
    }
    totals->walks++;
    totals->turns += walk->state == WATCHER_BEHIND;
}

void watch_verify(const struct watch_hub *hub)
{
    watch_index_verify(&hub->index);
    struct verify_totals totals = {.walks = 0};
    store_revision before = INT64_MIN;
    for (struct watch_walk *walk; (walk = watch_walk_from(hub, before + 1)) != NULL; before = walk->revision) {
        CHECK(walk->revision > before);
        verify_walk(hub, walk, &totals);
    }
    const struct watch_walk *behind;
    TAILQ_FOREACH (behind, &hub->turns, in_turns) {
        CHECK(behind->state == WATCHER_BEHIND && watch_walk_from(hub, behind->revision) == behind);
        CHECK(totals.turns-- > 0);
    }
    CHECK(totals.turns == 0);
    CHECK(hub->walk_count == totals.walks + (hub->walk ? 1 : 0));
    CHECK(hub->behind_count >= totals.behind);

    uint32_t live = 0;
    uint32_t watchers = 0;
    struct watch_target *target;
    TAILQ_FOREACH (target, &hub->index.targets, in_index) {
        if (!hub->gathering) CHECK(target->group == 0);
        if (hub->phase != PHASE_SLICE) CHECK(!target->slice);
        watchers += target->watcher_count;
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &target->live, in_list) {
            CHECK(watcher->target == target);
            live += watcher->state == WATCHER_LIVE;
        }
    }
    CHECK(live == hub->live_count);
    for (const struct watcher *removed = hub->removed; removed; removed = removed->next_removed) watchers--;
    CHECK(watchers == hub->watcher_count);
    CHECK(hub->live_count == 0 || hub->pin != PIN_NONE);
    CHECK(hub->live_revision <= store_current_revision(hub->store));
    if (hub->phase == PHASE_IDLE) CHECK(!hub->removed && hub->batch.event_count == 0);
}
