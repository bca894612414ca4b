/*
 * change_history.h - the store's records in revision order, as a queue of fixed-size blocks of slots.
 *
 *          begin                                compacted                    end
 *            v                                      v                         v
 *     ┌ ─ ─ ─┬──────────────────────┬───────────────┬─────────────────────────┐
 *      freed │ waits for            │ the compacted │ after the compacted     │     each slot has a sequence number
 *            │ store_compact_step   │ revision      │ revision                │     that never changes
 *     └ ─ ─ ─┴──────────────────────┴───────────────┴─────────────────────────┘
 *
 * The changes of the compacted revision are kept, because a watcher may start there. They don't count toward
 * history_cost.
 *
 * The cost of a slot is the number of bytes that compacting it would release: the version that its record superseded,
 * plus the record itself if it is a tombstone. Each block stores the total cost of all earlier slots, so computing a
 * prefix sum visits the records of at most one block.
 *
 * Keys that were deleted a leaf at a time have no tombstones yet (key_index.h). Their slots are *lazy*: they point to
 * the leaf, and reading one materializes the leaf's tombstones.
 *
 * The history holds no references to records. The version chains in the index own them.
 */
#ifndef CORACLE_STORE_CHANGE_HISTORY_H
#define CORACLE_STORE_CHANGE_HISTORY_H

#include "store/key_index.h"

#define HISTORY_BLOCK_SLOTS 256u

struct history_block;

struct history {
    struct history_block **blocks; /* blocks[first] to blocks[first + count - 1] are in use */
    size_t first;
    size_t count;
    size_t capacity;
    /* Sequence numbers; see the diagram. Each only rises, and begin <= compacted <= end. */
    uint64_t begin;
    uint64_t compacted;
    uint64_t end;
    uint64_t cost_compacted; /* total cost of the slots before `compacted` */
    uint64_t cost_end;       /* total cost of the slots before `end` */
};

void history_free(struct history *history);

/* Appends a record. The record must already be linked to its previous version, because that version's size is part of
   the new slot's cost. */
void history_append(struct history *history, struct store_record *record);
/* Appends `count` lazy slots, which stand for the tombstones of a deleted index leaf that haven't been created yet.
   `cost` is the number of bytes that compacting these slots would release. */
void history_append_lazy(struct history *history, struct index_leaf *leaf, uint32_t count, uint64_t cost);
/* Stores the newly created tombstone `record` in the lazy slot `sequence`. On entry, *cost must be the total cost of
   all earlier slots. This slot's cost is added to it. */
void history_fill_lazy(struct history *history, uint64_t sequence, struct store_record *record, uint64_t *cost);
/* Returns the record in slot `sequence`, which must be in [begin, end). */
struct store_record *history_record(const struct history *history, uint64_t sequence);
/* Prefetches the records that history_pop will soon remove, and the versions that those records superseded. */
void history_prefetch(const struct history *history);
/* Returns the first slot whose record's revision is above `revision`, or history->end if there is none. O(log n). */
uint64_t history_after(const struct history *history, store_revision revision);
/* Moves `compacted` up to the first slot above `revision`. */
void history_compact(struct history *history, store_revision revision);
/* Returns the total cost of all slots before `sequence`, including freed ones. `sequence` must not be below
   `compacted`. Visits the records of at most one block. */
uint64_t history_cost_before(const struct history *history, uint64_t sequence);
/* Returns the oldest slot such that it and all later slots together cost at most `bytes`. The result is at least
   history->compacted. Takes O(log n), and visits the records of one block. */
uint64_t history_first_within_budget(const struct history *history, uint64_t bytes);
/* Removes the slot at `begin`, which must be below `compacted`. */
void history_pop(struct history *history);

/* Returns the bytes that compacting the entire history would release: the cost of the slots from `compacted` to
   `end`. */
static inline uint64_t history_cost(const struct history *history)
{
    return history->cost_end - history->cost_compacted;
}

/* Bulk loading of an empty history: history_fill_begin creates `count` empty slots, history_fill sets them in any
   order, and history_fill_end computes the cost totals. */
void history_fill_begin(struct history *history, uint64_t count);
/* Sets slot sequences[i] to records[i]. Returns false if one of the slots is already set. */
bool history_fill(struct history *history, const uint64_t *sequences, struct store_record *const *records,
                  uint32_t count);
void history_fill_end(struct history *history);

uint64_t history_memory_bytes(const struct history *history);

#endif
