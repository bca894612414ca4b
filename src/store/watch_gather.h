/*
 * watch_gather.h - gathers the contents of a batch: records of the history for the watchers of their keys.
 */
#ifndef CORACLE_STORE_WATCH_GATHER_H
#define CORACLE_STORE_WATCH_GATHER_H

#include "store/watch_hub.h"

/* The number of records in a slice of history for a walk that is behind. The slice continues to the end of its last
   revision. A walk with many watchers gets a longer slice, with one record for every WATCH_WATCHERS_PER_RECORD
   watchers, since starting a slice costs time for each watcher. */
#define WATCH_CATCH_UP_RECORDS_MIN 256u
#define WATCH_CATCH_UP_RECORDS_MAX 16384u
#define WATCH_WATCHERS_PER_RECORD 4u

/* Begins a batch. `walk` must have been taken out before, and is NULL in WATCH_PHASE_LIVE. */
void watch_batch_begin(struct watch_registry *registry, enum watch_phase phase, struct watch_cursor *cursor);
/* These begin a batch and gather its events: for the live watchers, or for a walk and the walks that it reaches. If a
   revision has too many changes for one turn, hub->gathering stays set. */
void watch_gather_live(struct watch_registry *registry);
void watch_gather_catch_up(struct watch_registry *registry, struct watch_cursor *cursor);
/* Continues to gather. Returns true once the batch is complete. */
bool watch_gather_resume(struct watch_registry *registry);
/* Completes the batch. Call this also to give up. */
void watch_gather_end(struct watch_registry *registry);

#endif
