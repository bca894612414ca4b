#include "store/watch_cursor.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/work.h"

/* ---- cursors ---- */

static struct watch_cursor *cursor_of_link(const struct treap_link *link)
{
    return CONTAINER_OF((struct treap_link *)link, struct watch_cursor, by_revision);
}

static int compare_cursors(const struct treap_link *a, const struct treap_link *b)
{
    store_revision revision_a = cursor_of_link(a)->revision;
    store_revision revision_b = cursor_of_link(b)->revision;
    return (revision_a > revision_b) - (revision_a < revision_b);
}

static const struct treap_order cursor_order = {.compare = compare_cursors};

struct watch_cursor *watch_cursor_from(const struct watch_registry *registry, store_revision revision)
{
    struct watch_cursor *best = NULL;
    for (const struct treap_link *link = registry->cursors; link;) {
        struct watch_cursor *cursor = cursor_of_link(link);
        if (cursor->revision >= revision) {
            best = cursor;
            link = link->left;
        } else {
            link = link->right;
        }
    }
    return best;
}

struct watch_cursor *watch_cursor_new(struct watch_registry *registry, store_revision revision)
{
    struct watch_cursor *cursor = mem_alloc(sizeof *cursor);
    *cursor = (struct watch_cursor){.revision = revision, .sequence = SEQUENCE_UNKNOWN, .state = WATCHER_FUTURE};
    cursor->by_revision.priority = (uint32_t)random_mix(registry->index.seed ^ ++registry->priorities_drawn);
    TAILQ_INIT(&cursor->watchers);
    registry->cursor_count++;
    return cursor;
}

void watch_cursor_free(struct watch_registry *registry, struct watch_cursor *cursor)
{
    CHECK(TAILQ_EMPTY(&cursor->watchers));
    registry->cursor_count--;
    mem_free(cursor);
}

void watch_cursor_link(struct watch_registry *registry, struct watch_cursor *cursor)
{
    treap_insert(&registry->cursors, &cursor->by_revision, &cursor_order);
    if (cursor->state == WATCHER_BEHIND) TAILQ_INSERT_TAIL(&registry->catch_up_queue, cursor, in_queue);
}

void watch_cursor_unlink(struct watch_registry *registry, struct watch_cursor *cursor)
{
    treap_remove(&registry->cursors, &cursor->by_revision, &cursor_order);
    if (cursor->state == WATCHER_BEHIND) TAILQ_REMOVE(&registry->catch_up_queue, cursor, in_queue);
}

/* ---- batches ---- */

/* When a batch of watch events is cleared, its arrays are kept for reuse if they are within these capacities. Larger
   arrays are freed, since only a huge revision needs them. */
#define KEPT_EVENTS (2 * WATCH_BATCH_EVENTS_MAX)
#define KEPT_MATCHES (2 * WATCH_BATCH_MATCHES_MAX)

/* The number of events that watch_batch_clear_step releases at a time. */
#define CLEARED_EVENTS 16384u

void watch_batch_free(struct watch_batch *batch)
{
    mem_free(batch->events);
    mem_free(batch->matches);
    mem_free(batch->groups);
    mem_free(batch->numbers);
    mem_free(batch->piece);
    *batch = (struct watch_batch){.events = NULL};
}

bool watch_batch_clear_step(struct watch_batch *batch)
{
    uint32_t kept = batch->event_count > CLEARED_EVENTS ? batch->event_count - CLEARED_EVENTS : 0;
    work_add_key_visits(batch->event_count - kept);
    while (batch->event_count > kept) {
        const struct watch_event *event = &batch->events[--batch->event_count];
        store_record_unref(event->record);
        if (event->previous) store_record_unref(event->previous);
    }
    if (kept > 0) return false;
    batch->match_count = 0;
    batch->group_count = 0;
    batch->bytes = 0;
    batch->has_stopped_listing = false;
    if (batch->event_capacity > KEPT_EVENTS || batch->match_capacity > KEPT_MATCHES) watch_batch_free(batch);
    return true;
}

void watch_batch_clear(struct watch_batch *batch)
{
    while (!watch_batch_clear_step(batch)) continue;
}

/* Returns the index of the batch's event group for `target`, a watched key or range. Adds a group if the batch has none
   for this target yet. */
static uint32_t watch_batch_group(struct watch_batch *batch, struct watch_target *target)
{
    if (target->group == WATCH_GROUP_NONE) {
        MEM_GROW(batch->groups, batch->group_count, batch->group_capacity);
        target->group = batch->group_count++;
        batch->groups[target->group] = (struct watch_group){.target = target};
    }
    return target->group;
}

/* Returns the value for an event's prev_kv: the version that the key had before the record's revision. Returns NULL if
   there is none, or if this revision created the key. */
static struct store_record *watch_previous_version(const struct store_record *record)
{
    if (store_record_create_revision(record) == record->mod_revision) return NULL;
    struct store_record *previous = store_record_previous(record);
    while (previous && previous->mod_revision == record->mod_revision) previous = store_record_previous(previous);
    return previous && !store_record_is_tombstone(previous) ? previous : NULL;
}

/* Adds `record` to the batch as one event, shared by all of `targets`, the watched keys and ranges that it matches.
   `has_previous` is true if the record's previous version is readable. */
static void watch_batch_add(struct watch_batch *batch, struct store_record *record, bool has_previous,
                            struct watch_target *const *targets, size_t target_count)
{
    CHECK(target_count > 0);
    unsigned classes = 0;
    batch->has_stopped_listing |=
        batch->match_count > MAX(WATCH_BATCH_LISTED_MATCHES_MAX, 2 * (uint64_t)batch->event_count);
    for (size_t i = 0; i < target_count; i++) {
        uint32_t index = watch_batch_group(batch, targets[i]);
        struct watch_group *group = &batch->groups[index];
        group->count++;
        classes |= targets[i]->classes;
        /* List one more event of each group, so that every watcher's first event is listed, whatever it skips. */
        if (group->is_listed_enough) continue;
        group->is_listed_enough = batch->has_stopped_listing;
        group->listed_count++;
        MEM_GROW(batch->matches, batch->match_count, batch->match_capacity);
        batch->matches[batch->match_count++] = (struct watch_match){.group = index, .event = batch->event_count};
    }
    struct watch_event event = {.record = store_record_ref(record)};
    batch->bytes += store_payload_bytes(record);
    struct store_record *previous = (classes & WATCH_PREVIOUS) && has_previous ? watch_previous_version(record) : NULL;
    if (previous) {
        event.previous = store_record_ref(previous);
        batch->bytes += store_payload_bytes(previous);
    }
    MEM_GROW(batch->events, batch->event_count, batch->event_capacity);
    batch->events[batch->event_count++] = event;
}

/* Returns true if the batch has reached one of its limits (WATCH_BATCH_…). */
static bool watch_batch_is_full(const struct watch_batch *batch)
{
    return batch->event_count >= WATCH_BATCH_EVENTS_MAX || batch->match_count >= WATCH_BATCH_MATCHES_MAX ||
           batch->bytes >= WATCH_BATCH_BYTES_MAX;
}

/* Completes the batch by filling in batch->numbers, which lists the events of each watched key or range. No event may
   be added afterward. */
static void watch_batch_seal(struct watch_batch *batch)
{
    if (batch->match_count > batch->number_capacity) {
        batch->number_capacity = batch->match_capacity;
        batch->numbers = mem_realloc(batch->numbers, batch->number_capacity * sizeof batch->numbers[0]);
    }
    uint32_t first = 0;
    for (uint32_t i = 0; i < batch->group_count; i++) {
        struct watch_group *group = &batch->groups[i];
        group->first = first;
        first += group->listed_count;
        group->listed_count = 0;
        group->target->group = WATCH_GROUP_NONE;
        group->catch_up_ring = group->target->catch_up_ring;
    }
    for (uint32_t i = 0; i < batch->match_count; i++) {
        struct watch_group *group = &batch->groups[batch->matches[i].group];
        batch->numbers[group->first + group->listed_count++] = batch->matches[i].event;
    }
}

/* Returns the class of the watchers that don't want the record. */
static unsigned watch_unwanted_class(const struct store_record *record)
{
    return store_record_is_tombstone(record) ? WATCH_NO_DELETE : WATCH_NO_PUT;
}

/* Returns the number of the first event after `number` that the target matches. There must be one. */
static uint32_t watch_batch_next_match(const struct watch_batch *batch, const struct watch_target *target,
                                       uint32_t number)
{
    for (;;) {
        number++;
        CHECK(number < batch->event_count);
        const struct store_record *record = batch->events[number].record;
        work_add_key_visits(1);
        if (watch_target_matches(target, store_record_key(record), watch_unwanted_class(record))) return number;
    }
}

const uint32_t *watch_batch_numbers(struct watch_batch *batch, const struct watch_group *group, uint32_t first,
                                    uint32_t count)
{
    const uint32_t *listed = batch->numbers + group->first;
    if (first + count <= group->listed_count) return listed + first;

    if (batch->piece == NULL) batch->piece = mem_alloc(WATCH_PIECE_EVENTS_MAX * sizeof batch->piece[0]);
    uint32_t number =
        first > group->listed_count ? batch->piece[WATCH_PIECE_EVENTS_MAX - 1] : listed[group->listed_count - 1];
    for (uint32_t i = 0; i < count; i++) {
        number =
            first + i < group->listed_count ? listed[first + i] : watch_batch_next_match(batch, group->target, number);
        batch->piece[i] = number;
    }
    return batch->piece;
}

uint64_t watch_batch_memory_bytes(const struct watch_batch *batch)
{
    return batch->event_capacity * sizeof batch->events[0] + batch->match_capacity * sizeof batch->matches[0] +
           batch->group_capacity * sizeof batch->groups[0] + batch->number_capacity * sizeof batch->numbers[0];
}

/* ---- gathering a batch ---- */

/* The cost of each match between an event and a watched key or range, in units of work (base/work.h). */
#define MATCH_WORK 16u

/* Adds the record to the batch as an event for the watched keys and ranges in registry->matches. Skips those that have
   no watcher in this batch. */
static void watch_add_matches(struct watch_registry *registry, struct store_record *record)
{
    struct watch_matches *matches = &registry->matches;
    size_t count = 0;
    for (size_t i = 0; i < matches->count; i++) {
        struct watch_target *target = matches->targets[i];
        if (registry->phase == WATCH_PHASE_LIVE ? !TAILQ_EMPTY(&target->live) : target->catch_up_ring != NULL) {
            matches->targets[count++] = target;
        }
    }
    if (count > 0) watch_batch_add(&registry->batch, record, registry->has_previous, matches->targets, count);
    work_add(matches->count * MATCH_WORK);
    matches->count = 0;
}

static void watch_match_record(struct watch_registry *registry, const struct store_record *record)
{
    const struct few_targets *few = &registry->targets;
    struct bytes key = store_record_key(record);
    unsigned unwanted = watch_unwanted_class(record);
    if (few->count > FEW_TARGETS) {
        watch_index_match(&registry->index, key, unwanted, &registry->matches);
        return;
    }
    for (size_t i = 0; i < few->count; i++) {
        if (watch_target_matches(few->targets[i], key, unwanted)) {
            watch_matches_append(&registry->matches, few->targets[i]);
        }
    }
}

void watch_batch_begin(struct watch_registry *registry, enum watch_phase phase, struct watch_cursor *cursor)
{
    CHECK(registry->phase == WATCH_PHASE_IDLE && registry->batch.event_count == 0);
    registry->phase = phase;
    registry->was_live = phase == WATCH_PHASE_LIVE;
    registry->batch_number++;
    registry->cursor = cursor;
    registry->group = 0;
    registry->group_begun = false;
    registry->delivery_group = UINT32_MAX;
}

/* Adds the changes of registry->batch_revision to the batch, starting at history slot batch_sequence. Returns false if
   it stops after WORK_STEP_MAX units of work; it must then be called again. */
static bool watch_gather_revision(struct watch_registry *registry)
{
    const struct history *history = &registry->store->history;
    uint64_t begun = work_done();
    for (; registry->batch_sequence < history->end; registry->batch_sequence++) {
        struct store_record *record = history_record(history, registry->batch_sequence);
        if (record->mod_revision != registry->batch_revision) return true;
        if (work_done() - begun >= WORK_STEP_MAX) return false;
        work_add_key_visits(1);
        watch_match_record(registry, record);
        if (registry->matches.count > 0) watch_add_matches(registry, record);
    }
    return true;
}

/* Returns the revision of the first history record that hasn't been gathered yet, or 0 if there is none. */
static store_revision watch_peek_revision(const struct watch_registry *registry)
{
    const struct history *history = &registry->store->history;
    return registry->batch_sequence < history->end ? history_record(history, registry->batch_sequence)->mod_revision
                                                   : 0;
}

void watch_gather_end(struct watch_registry *registry)
{
    registry->gathering = false;
    watch_batch_seal(&registry->batch);
    if (registry->phase == WATCH_PHASE_LIVE) return;
    struct watch_cursor *cursor = registry->cursor;
    if (registry->gathering_pin != PIN_NONE) store_unpin(registry->store, registry->gathering_pin);
    registry->gathering_pin = PIN_NONE;

    uint64_t records =
        registry->batch_sequence - cursor->sequence + registry->gathering_watchers / WATCH_WATCHERS_PER_RECORD;
    registry->records_budget -= MIN(records, registry->records_budget);
    registry->bytes_budget -= MIN(registry->batch.bytes, registry->bytes_budget);
}

void watch_gather_live(struct watch_registry *registry)
{
    watch_batch_begin(registry, WATCH_PHASE_LIVE, NULL);
    /* End the batch before the first revision at which a watcher is waiting to start. That watcher must join the live
       watchers first, and it can do so only between batches. But under overload, each batch costs a send to every
       client. Such a watcher then catches up afterward, unless a compaction would cancel it. */
    store_revision last = store_current_revision(registry->store);
    const struct watch_cursor *future = watch_cursor_from(registry, registry->live_revision + 1);
    store_revision start_max = registry->has_waited ? store_compacted_revision(registry->store) : last;
    if (future && future->revision <= start_max) last = future->revision - 1;
    registry->has_waited = false;

    registry->targets.count = FEW_TARGETS + 1;
    /* Previous versions are readable, because the registry has pinned the live revision. */
    registry->has_previous = true;
    registry->batch_sequence = registry->live_sequence;
    registry->gathering = true;
    store_revision revision = watch_peek_revision(registry);
    CHECK(revision > 0 && revision <= last);
    for (; revision > 0 && revision <= last && !watch_batch_is_full(&registry->batch);
         revision = watch_peek_revision(registry)) {
        registry->batch_revision = revision;
        if (!watch_gather_revision(registry)) return;
    }
    watch_gather_end(registry);
}

/* Makes the cursor's watchers recipients of the current catch-up batch, by adding each to the catch_up_ring of its
   watched key or range. They receive only the events gathered from now on. Returns the number of watchers. */
static uint64_t watch_attach_cursor(struct watch_registry *registry, struct watch_cursor *cursor)
{
    struct few_targets *few = &registry->targets;
    uint64_t watchers = 0;
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, &cursor->watchers, in_list) {
        struct watch_target *target = watcher->target;
        if (!target->catch_up_ring && few->count <= FEW_TARGETS) {
            if (few->count < FEW_TARGETS) few->targets[few->count] = target;
            few->count++;
        }
        /* Append to the circular list, whose tail is target->catch_up_ring. */
        watcher->next_in_ring = target->catch_up_ring ? target->catch_up_ring->next_in_ring : watcher;
        if (target->catch_up_ring) target->catch_up_ring->next_in_ring = watcher;
        target->catch_up_ring = watcher;
        watcher->skipped = target->group != WATCH_GROUP_NONE ? registry->batch.groups[target->group].count : 0;
        watchers++;
    }
    return watchers;
}

static uint64_t catch_up_records_max(uint64_t watchers)
{
    uint64_t records = watchers / WATCH_WATCHERS_PER_RECORD;
    if (records < WATCH_CATCH_UP_RECORDS_MIN) return WATCH_CATCH_UP_RECORDS_MIN;
    return MIN(records, WATCH_CATCH_UP_RECORDS_MAX);
}

/* Called when a catch-up batch reaches the revision at which the cursor `next` is waiting. Moves that cursor's watchers
   to the batch's own cursor, and frees `next`. */
static void watch_merge_cursor(struct watch_registry *registry, struct watch_cursor *next)
{
    watch_cursor_unlink(registry, next);
    registry->gathering_watchers += watch_attach_cursor(registry, next);
    TAILQ_CONCAT(&registry->cursor->watchers, &next->watchers, in_list);
    watch_cursor_free(registry, next);
}

/* Skipping ahead costs as much of an iteration's budget as reading this many records. */
#define SKIP_RECORDS 32u

/* Returns the first revision from the cursor's on in which one of the batch's targets may have changed. For a few single
   keys, their own versions tell that, so that the changes of all other keys needn't be read. */
static store_revision watch_first_relevant_revision(const struct watch_registry *registry,
                                                    const struct watch_cursor *cursor)
{
    const struct few_targets *few = &registry->targets;
    if (few->count > FEW_TARGETS) return cursor->revision;

    store_revision first = registry->live_revision + 1;
    for (size_t i = 0; i < few->count; i++) {
        if (few->targets[i]->is_range) return cursor->revision;
        struct bytes key, range_end;
        watch_target_range(few->targets[i], &key, &range_end);
        store_revision next = store_first_change_from(registry->store, key, cursor->revision);
        first = MIN(first, next);
    }
    return first;
}

void watch_gather_catch_up(struct watch_registry *registry, struct watch_cursor *cursor)
{
    watch_cursor_unlink(registry, cursor);
    watch_batch_begin(registry, WATCH_PHASE_CATCH_UP, cursor);
    registry->targets.count = 0;
    registry->gathering_watchers = watch_attach_cursor(registry, cursor);
    registry->gathering = true;
    struct watch_cursor *next = watch_cursor_from(registry, cursor->revision + 1);

    const struct history *history = &registry->store->history;
    store_revision first = watch_first_relevant_revision(registry, cursor);
    if (next && next->revision < first) first = next->revision; /* its watchers join there */
    if (first > cursor->revision) registry->records_budget -= MIN(SKIP_RECORDS, registry->records_budget);
    if (cursor->sequence == SEQUENCE_UNKNOWN || first > cursor->revision)
        cursor->sequence = history_after(history, first - 1);
    registry->batch_sequence = cursor->sequence;
    /* The loop below overwrites this value unless there is nothing to read. If the history is empty, the batch ends at
       revision 1, the only revision that has no change. */
    registry->batch_revision = MAX(first - 1, 1);
    for (;;) {
        store_revision revision = watch_peek_revision(registry);
        bool is_full = watch_batch_is_full(&registry->batch) || registry->batch_sequence - cursor->sequence >=
                                                                    catch_up_records_max(registry->gathering_watchers);
        if (revision == 0 || revision > registry->live_revision || is_full) break;
        registry->batch_revision = revision;
        registry->has_previous = revision > store_compacted_revision(registry->store);
        if (next && next->revision == revision) {
            watch_merge_cursor(registry, next);
            next = watch_cursor_from(registry, revision + 1);
        }
        if (!watch_gather_revision(registry)) {
            registry->gathering_pin = store_pin(registry->store, revision - registry->has_previous);
            return;
        }
    }
    watch_gather_end(registry);
}

bool watch_gather_resume(struct watch_registry *registry)
{
    if (!watch_gather_revision(registry)) return false;
    watch_gather_end(registry);
    return true;
}
