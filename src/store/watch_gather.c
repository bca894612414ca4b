#include "store/watch_gather.h"

#include "base/check.h"
#include "base/work.h"

/* The work for each pair of an event and a target (base/work.h). */
#define MATCH_WORK 16u

/* Adds the record to the batch for the matched targets that have a watcher to get it. */
static void add_matches(struct watch_hub *hub, struct store_record *record)
{
    struct watch_matches *matches = &hub->matches;
    size_t count = 0;
    for (size_t i = 0; i < matches->count; i++) {
        struct watch_target *target = matches->targets[i];
        if (hub->phase == PHASE_LIVE ? !TAILQ_EMPTY(&target->live) : target->slice != NULL) {
            matches->targets[count++] = target;
        }
    }
    if (count > 0) watch_batch_add(&hub->batch, record, hub->has_previous, matches->targets, count);
    work_add(matches->count * MATCH_WORK);
    matches->count = 0;
}

static void match(struct watch_hub *hub, const struct store_record *record)
{
    const struct few_targets *few = &hub->targets;
    struct bytes key = store_record_key(record);
    unsigned unwanted = store_record_is_tombstone(record) ? WATCH_NO_DELETE : WATCH_NO_PUT;
    if (few->count > FEW_TARGETS) {
        watch_index_match(&hub->index, key, unwanted, &hub->matches);
        return;
    }
    for (size_t i = 0; i < few->count; i++) {
        if (watch_target_matches(few->targets[i], key, unwanted)) {
            watch_matches_append(&hub->matches, few->targets[i]);
        }
    }
}

/* Adds the record's event to the batch, if there is a watcher to get it. */
static void collect_record(struct watch_hub *hub, struct store_record *record)
{
    match(hub, record);
    if (hub->matches.count > 0) add_matches(hub, record);
}

void watch_hub_begin(struct watch_hub *hub, enum phase phase, struct watch_walk *walk)
{
    CHECK(hub->phase == PHASE_IDLE && hub->batch.event_count == 0);
    hub->phase = phase;
    hub->batch_number++;
    hub->walk = walk;
    hub->group = 0;
    hub->group_begun = false;
    hub->delivery_group = UINT32_MAX;
}

/* Adds the records of the batch's last revision from batch_sequence on. Returns false if there are too many for one
   turn. */
static bool gather_revision(struct watch_hub *hub)
{
    const struct history *history = &hub->store->history;
    uint64_t begun = work_done();
    for (; hub->batch_sequence < history->end; hub->batch_sequence++) {
        struct store_record *record = history_record(history, hub->batch_sequence);
        if (record->mod_revision != hub->batch_revision) return true;
        if (work_done() - begun >= WORK_STEP_MAX) return false;
        work_add_key_visits(1);
        collect_record(hub, record);
    }
    return true;
}

/* Returns the revision of the record after the gathered ones, or 0 if there is none. */
static store_revision next_revision(const struct watch_hub *hub)
{
    const struct history *history = &hub->store->history;
    return hub->batch_sequence < history->end ? history_record(history, hub->batch_sequence)->mod_revision : 0;
}

/* Completes the batch. */
void watch_gather_end(struct watch_hub *hub)
{
    hub->gathering = false;
    watch_batch_seal(&hub->batch);
    if (hub->phase == PHASE_LIVE) return;
    struct watch_walk *walk = hub->walk;
    if (hub->gathering_pin != PIN_NONE) store_unpin(hub->store, hub->gathering_pin);
    hub->gathering_pin = PIN_NONE;

    uint64_t records = hub->batch_sequence - walk->sequence + hub->gathering_watchers / WATCH_WATCHERS_PER_RECORD;
    hub->turn_records_left -= records < hub->turn_records_left ? records : hub->turn_records_left;
    uint64_t bytes = hub->batch.bytes;
    hub->turn_bytes_left -= bytes < hub->turn_bytes_left ? bytes : hub->turn_bytes_left;
}

void watch_gather_live(struct watch_hub *hub)
{
    watch_hub_begin(hub, PHASE_LIVE, NULL);
    /* Watchers that wait for a future revision can only join between two batches. */
    store_revision last = store_current_revision(hub->store);
    const struct watch_walk *future = watch_walk_from(hub, hub->live_revision + 1);
    if (future && future->revision <= last) last = future->revision - 1;

    hub->targets.count = FEW_TARGETS + 1;
    hub->has_previous = true; /* the versions that the changes replaced are pinned, too */
    hub->batch_sequence = hub->live_sequence;
    hub->gathering = true;
    store_revision revision = next_revision(hub);
    CHECK(revision > 0 && revision <= last);
    for (; revision > 0 && revision <= last && !watch_batch_is_full(&hub->batch); revision = next_revision(hub)) {
        hub->batch_revision = revision;
        if (!gather_revision(hub)) return;
    }
    watch_gather_end(hub);
}

/* Attaches the walk's watchers to their targets, for the following events. Returns the number of watchers. */
static uint64_t take_up_walk(struct watch_hub *hub, struct watch_walk *walk)
{
    struct few_targets *few = &hub->targets;
    uint64_t watchers = 0;
    struct watcher *watcher;
    TAILQ_FOREACH (watcher, &walk->watchers, in_list) {
        struct watch_target *target = watcher->target;
        if (!target->slice && few->count <= FEW_TARGETS) {
            if (few->count < FEW_TARGETS) few->targets[few->count] = target;
            few->count++;
        }
        /* target->slice is the last one in the ring. */
        watcher->next_in_slice = target->slice ? target->slice->next_in_slice : watcher;
        if (target->slice) target->slice->next_in_slice = watcher;
        target->slice = watcher;
        watcher->missed = target->group > 0 ? hub->batch.groups[target->group - 1].count : 0;
        watchers++;
    }
    return watchers;
}

static uint64_t slice_records_max(uint64_t watchers)
{
    uint64_t records = watchers / WATCH_WATCHERS_PER_RECORD;
    if (records < WATCH_SLICE_RECORDS_MIN) return WATCH_SLICE_RECORDS_MIN;
    return records < WATCH_SLICE_RECORDS_MAX ? records : WATCH_SLICE_RECORDS_MAX;
}

/* Adds the watchers of a walk that needs this revision next. */
static void join_slice(struct watch_hub *hub, struct watch_walk *next)
{
    watch_walk_take_out(hub, next);
    hub->gathering_watchers += take_up_walk(hub, next);
    TAILQ_CONCAT(&hub->walk->watchers, &next->watchers, in_list);
    watch_walk_free(hub, next);
}

/* Gathers a slice of history for a walk, and for the walks that it reaches. */
void watch_gather_slice(struct watch_hub *hub, struct watch_walk *walk)
{
    watch_walk_take_out(hub, walk);
    watch_hub_begin(hub, PHASE_SLICE, walk);
    hub->targets.count = 0;
    hub->gathering_watchers = take_up_walk(hub, walk);
    hub->gathering = true;
    struct watch_walk *next = watch_walk_from(hub, walk->revision + 1);

    const struct history *history = &hub->store->history;
    if (walk->sequence == SEQUENCE_UNKNOWN) walk->sequence = history_after(history, walk->revision - 1);
    hub->batch_sequence = walk->sequence;
    hub->batch_revision = 1; /* the only revision without a change */
    for (;;) {
        store_revision revision = next_revision(hub);
        bool is_full = watch_batch_is_full(&hub->batch) ||
                       hub->batch_sequence - walk->sequence >= slice_records_max(hub->gathering_watchers);
        if (revision == 0 || revision > hub->live_revision || is_full) break;
        hub->batch_revision = revision;
        hub->has_previous = revision > store_compacted_revision(hub->store);
        if (next && next->revision == revision) {
            join_slice(hub, next);
            next = watch_walk_from(hub, revision + 1);
        }
        if (!gather_revision(hub)) {
            hub->gathering_pin = store_pin(hub->store, revision - hub->has_previous);
            return;
        }
    }
    watch_gather_end(hub);
}

/* Continues a revision that takes several turns. */
bool watch_gather_go_on(struct watch_hub *hub)
{
    if (!gather_revision(hub)) return false;
    watch_gather_end(hub);
    return true;
}
