#include "store/watch_batch.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"

/* Arrays up to twice the limits are kept between batches. Only a single large revision needs more. */
#define KEPT_EVENTS (2 * WATCH_BATCH_EVENTS_MAX)
#define KEPT_MATCHES (2 * WATCH_BATCH_MATCHES_MAX)

/* The number of events that are cleared in a step. */
#define CLEARED_EVENTS 16384u

static void watch_batch_free_arrays(struct watch_batch *batch)
{
    mem_free(batch->events);
    mem_free(batch->matches);
    mem_free(batch->groups);
    mem_free(batch->numbers);
    *batch = (struct watch_batch){.events = NULL};
}

void watch_batch_free(struct watch_batch *batch)
{
    watch_batch_clear(batch);
    watch_batch_free_arrays(batch);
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
    if (batch->event_capacity > KEPT_EVENTS || batch->match_capacity > KEPT_MATCHES) watch_batch_free_arrays(batch);
    return true;
}

void watch_batch_clear(struct watch_batch *batch)
{
    while (!watch_batch_clear_step(batch)) continue;
}

/* Returns the number of the target's group. Adds a group if the batch has none for this target yet. */
static uint32_t watch_batch_group(struct watch_batch *batch, struct watch_target *target)
{
    if (target->group == 0) {
        MEM_GROW(batch->groups, batch->group_count, batch->group_capacity);
        batch->groups[batch->group_count++] = (struct watch_group){.target = target};
        target->group = batch->group_count;
    }
    return target->group - 1;
}

/* Returns the version before the record's revision. Returns NULL if there is none, or if the revision created the key
   anew. */
static struct store_record *watch_previous_version(const struct store_record *record)
{
    if (store_record_create_revision(record) == record->mod_revision) return NULL;
    struct store_record *previous = store_record_previous(record);
    while (previous && previous->mod_revision == record->mod_revision) previous = store_record_previous(previous);
    return previous && !store_record_is_tombstone(previous) ? previous : NULL;
}

void watch_batch_add(struct watch_batch *batch, struct store_record *record, bool has_previous,
                     struct watch_target *const *targets, size_t target_count)
{
    CHECK(target_count > 0);
    unsigned classes = 0;
    for (size_t i = 0; i < target_count; i++) {
        uint32_t group = watch_batch_group(batch, targets[i]);
        batch->groups[group].count++;
        MEM_GROW(batch->matches, batch->match_count, batch->match_capacity);
        batch->matches[batch->match_count++] = (struct watch_match){.group = group, .event = batch->event_count};
        classes |= targets[i]->classes;
    }
    struct watch_event event = {.record = store_record_ref(record)};
    batch->bytes += (uint64_t)record->key_bytes + record->value_bytes;
    struct store_record *previous = (classes & WATCH_PREVIOUS) && has_previous ? watch_previous_version(record) : NULL;
    if (previous) {
        event.previous = store_record_ref(previous);
        batch->bytes += (uint64_t)previous->key_bytes + previous->value_bytes;
    }
    MEM_GROW(batch->events, batch->event_count, batch->event_capacity);
    batch->events[batch->event_count++] = event;
}

bool watch_batch_is_full(const struct watch_batch *batch)
{
    return batch->event_count >= WATCH_BATCH_EVENTS_MAX || batch->match_count >= WATCH_BATCH_MATCHES_MAX ||
           batch->bytes >= WATCH_BATCH_BYTES_MAX;
}

void watch_batch_seal(struct watch_batch *batch)
{
    if (batch->match_count > batch->number_capacity) {
        batch->number_capacity = batch->match_capacity;
        batch->numbers = mem_realloc(batch->numbers, batch->number_capacity * sizeof batch->numbers[0]);
    }
    uint32_t first = 0;
    for (uint32_t i = 0; i < batch->group_count; i++) {
        struct watch_group *group = &batch->groups[i];
        group->first = first;
        first += group->count;
        group->count = 0;
        group->target->group = 0;
        group->catch_up_ring = group->target->catch_up_ring;
    }
    for (uint32_t i = 0; i < batch->match_count; i++) {
        struct watch_group *group = &batch->groups[batch->matches[i].group];
        batch->numbers[group->first + group->count++] = batch->matches[i].event;
    }
}

uint64_t watch_batch_memory_bytes(const struct watch_batch *batch)
{
    return batch->event_capacity * sizeof batch->events[0] + batch->match_capacity * sizeof batch->matches[0] +
           batch->group_capacity * sizeof batch->groups[0] + batch->number_capacity * sizeof batch->numbers[0];
}
