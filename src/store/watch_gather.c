#include "store/watch_gather.h"

#include "base/check.h"
#include "base/work.h"

/* The work for each pair of an event and a target (base/work.h). */
#define MATCH_WORK 16u

/* Adds the record to the batch for the matched targets that have a watcher to get it. */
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
    unsigned unwanted = store_record_is_tombstone(record) ? WATCH_NO_DELETE : WATCH_NO_PUT;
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

/* Adds the record's event to the batch, if there is a watcher to get it. */
static void watch_gather_record(struct watch_registry *registry, struct store_record *record)
{
    watch_match_record(registry, record);
    if (registry->matches.count > 0) watch_add_matches(registry, record);
}

void watch_batch_begin(struct watch_registry *registry, enum watch_phase phase, struct watch_cursor *cursor)
{
    CHECK(registry->phase == WATCH_PHASE_IDLE && registry->batch.event_count == 0);
    registry->phase = phase;
    registry->batch_number++;
    registry->cursor = cursor;
    registry->group = 0;
    registry->group_begun = false;
    registry->delivery_group = UINT32_MAX;
}

/* Adds the records of the batch's last revision from batch_sequence on. Returns false if there are too many for one
   turn. */
static bool watch_gather_revision(struct watch_registry *registry)
{
    const struct history *history = &registry->store->history;
    uint64_t begun = work_done();
    for (; registry->batch_sequence < history->end; registry->batch_sequence++) {
        struct store_record *record = history_record(history, registry->batch_sequence);
        if (record->mod_revision != registry->batch_revision) return true;
        if (work_done() - begun >= WORK_STEP_MAX) return false;
        work_add_key_visits(1);
        watch_gather_record(registry, record);
    }
    return true;
}

/* Returns the revision of the record after the gathered ones, or 0 if there is none. */
static store_revision watch_peek_revision(const struct watch_registry *registry)
{
    const struct history *history = &registry->store->history;
    return registry->batch_sequence < history->end ? history_record(history, registry->batch_sequence)->mod_revision
                                                   : 0;
}

/* Completes the batch. */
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
    registry->records_budget -= records < registry->records_budget ? records : registry->records_budget;
    uint64_t bytes = registry->batch.bytes;
    registry->bytes_budget -= bytes < registry->bytes_budget ? bytes : registry->bytes_budget;
}

void watch_gather_live(struct watch_registry *registry)
{
    watch_batch_begin(registry, WATCH_PHASE_LIVE, NULL);
    /* Watchers that wait for a future revision can only join between two batches. */
    store_revision last = store_current_revision(registry->store);
    const struct watch_cursor *future = watch_cursor_from(registry, registry->live_revision + 1);
    if (future && future->revision <= last) last = future->revision - 1;

    registry->targets.count = FEW_TARGETS + 1;
    registry->has_previous = true; /* the versions that the changes replaced are pinned, too */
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

/* Attaches the walk's watchers to their targets, for the following events. Returns the number of watchers. */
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
        /* target->slice is the last one in the ring. */
        watcher->next_in_ring = target->catch_up_ring ? target->catch_up_ring->next_in_ring : watcher;
        if (target->catch_up_ring) target->catch_up_ring->next_in_ring = watcher;
        target->catch_up_ring = watcher;
        watcher->skipped = target->group > 0 ? registry->batch.groups[target->group - 1].count : 0;
        watchers++;
    }
    return watchers;
}

static uint64_t catch_up_records_max(uint64_t watchers)
{
    uint64_t records = watchers / WATCH_WATCHERS_PER_RECORD;
    if (records < WATCH_CATCH_UP_RECORDS_MIN) return WATCH_CATCH_UP_RECORDS_MIN;
    return records < WATCH_CATCH_UP_RECORDS_MAX ? records : WATCH_CATCH_UP_RECORDS_MAX;
}

/* Adds the watchers of a walk that needs this revision next. */
static void watch_merge_cursor(struct watch_registry *registry, struct watch_cursor *next)
{
    watch_cursor_unlink(registry, next);
    registry->gathering_watchers += watch_attach_cursor(registry, next);
    TAILQ_CONCAT(&registry->cursor->watchers, &next->watchers, in_list);
    watch_cursor_free(registry, next);
}

/* Gathers a slice of history for a walk, and for the walks that it reaches. */
void watch_gather_catch_up(struct watch_registry *registry, struct watch_cursor *cursor)
{
    watch_cursor_unlink(registry, cursor);
    watch_batch_begin(registry, WATCH_PHASE_CATCH_UP, cursor);
    registry->targets.count = 0;
    registry->gathering_watchers = watch_attach_cursor(registry, cursor);
    registry->gathering = true;
    struct watch_cursor *next = watch_cursor_from(registry, cursor->revision + 1);

    const struct history *history = &registry->store->history;
    if (cursor->sequence == SEQUENCE_UNKNOWN) cursor->sequence = history_after(history, cursor->revision - 1);
    registry->batch_sequence = cursor->sequence;
    registry->batch_revision = 1; /* the only revision without a change */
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

/* Continues a revision that takes several turns. */
bool watch_gather_resume(struct watch_registry *registry)
{
    if (!watch_gather_revision(registry)) return false;
    watch_gather_end(registry);
    return true;
}
