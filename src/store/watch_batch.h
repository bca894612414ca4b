/*
 * watch_batch.h - a batch of events, and which targets get which of them.
 *
 *     events:   0: put a   1: put b   2: delete a   3: put c
 *     groups:   target "a": 0 2        target [a, c): 0 1 2
 *     numbers:  [ 0 2 | 0 1 2 ]        the events of each group, one group after the other
 *
 * The groups are in the order in which their targets were first matched.
 */
#ifndef CORACLE_STORE_WATCH_BATCH_H
#define CORACLE_STORE_WATCH_BATCH_H

#include "store/watch_event.h"
#include "store/watched_ranges.h"

/* A batch takes whole revisions until it reaches one of these limits, but always at least one revision. */
#define WATCH_BATCH_EVENTS_MAX 1024u
#define WATCH_BATCH_BYTES_MAX ((uint64_t)1 << 20) /* keys and values of events, each counted once */
#define WATCH_BATCH_MATCHES_MAX 65536u            /* pairs of an event and a watched key or range */

struct watch_group {
    struct watch_target *target;
    struct watcher *catch_up_ring; /* target->slice when the batch was sealed */
    uint32_t first;                /* position in `numbers` */
    uint32_t count;
};

struct watch_match {
    uint32_t group;
    uint32_t event;
};

struct watch_batch {
    struct watch_event *events; /* with a reference to each record */
    uint32_t event_count;
    uint32_t event_capacity;
    struct watch_match *matches; /* in the order of events, until the batch is sealed */
    uint32_t match_count;
    uint32_t match_capacity;
    struct watch_group *groups;
    uint32_t group_count;
    uint32_t group_capacity;
    uint32_t *numbers;
    uint32_t number_capacity;
    uint64_t bytes; /* keys and values of the events, and of the previous versions that are wanted */
};

void watch_batch_free(struct watch_batch *batch);
/* Empties the batch. Frees the memory if the batch was unusually large. */
void watch_batch_clear(struct watch_batch *batch);
/* Does the same in steps. Returns true once the batch is empty. Until then its groups and numbers stay. */
bool watch_batch_clear_step(struct watch_batch *batch);

/* Adds an event for these targets, of which there must be at least one. `has_previous` is true if record->previous may
   be read. */
void watch_batch_add(struct watch_batch *batch, struct store_record *record, bool has_previous,
                     struct watch_target *const *targets, size_t target_count);
/* Returns true if the batch has reached one of its limits (WATCH_BATCH_…). */
bool watch_batch_is_full(const struct watch_batch *batch);
/* Fills in `numbers`. Nothing may be added after this. */
void watch_batch_seal(struct watch_batch *batch);

uint64_t watch_batch_memory_bytes(const struct watch_batch *batch);

#endif
