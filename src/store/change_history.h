/*
 * change_history.h - the records in revision order, in a ring of blocks.
 *
 *          begin                                compacted                    end
 *            v                                      v                         v
 *     ┌ ─ ─ ─┬──────────────────────┬───────────────┬─────────────────────────┐
 *       gone │ waits for            │ the compacted │ after the compacted     │     slots have sequence numbers
 *            │ store_compact_step   │ revision      │ revision                │     that never change
 *     └ ─ ─ ─┴──────────────────────┴───────────────┴─────────────────────────┘
 *
 * The changes of the compacted revision stay, for watchers that start there, but their cost is 0.
 *
 * The cost of a slot is the memory that compacting it would release: the version that its record superseded, and the
 * record itself if it is a tombstone. Each block knows the cost of all slots before it. So the cost of any section is
 * known after visiting the records of at most one block.
 *
 * Keys that were deleted with a whole leaf of the index have no tombstones yet (key_index.h). Each of their slots
 * points to the leaf. When such a slot is read, the leaf makes its tombstones.
 *
 * The history neither owns the records nor has a reference to them. The chains in the index own them.
 */
#ifndef CORACLE_STORE_CHANGE_HISTORY_H
#define CORACLE_STORE_CHANGE_HISTORY_H

#include "store/key_index.h"

#define HISTORY_BLOCK_SLOTS 256u

struct history_block;

struct history {
    struct history_block **blocks; /* the live ones are blocks[first] to blocks[first + count - 1] */
    size_t first;
    size_t count;
    size_t capacity;
    uint64_t begin; /* sequence numbers, see the drawing */
    uint64_t compacted;
    uint64_t end;
    uint64_t cost_compacted; /* of all slots before `compacted` */
    uint64_t cost_end;       /* of all slots before `end` */
};

void history_free(struct history *history);

/* Appends a record. Its `previous` must be set already, since that is part of the cost. */
void history_append(struct history *history, struct store_record *record);
/* Adds `count` slots for keys that are deleted with the leaf. `cost` is their total cost. */
void history_append_lazy(struct history *history, struct index_leaf *leaf, uint32_t count, uint64_t cost);
/* Fills in the next of these slots. `cost` is the cost of all slots before it; the function adds the cost of this
   slot. */
void history_fill_lazy(struct history *history, uint64_t sequence, struct store_record *record, uint64_t *cost);
/* Returns the record of a slot. begin <= sequence < end. */
struct store_record *history_record(const struct history *history, uint64_t sequence);
/* Prefetches the records of the next slots, and the versions that they superseded. Otherwise a caller that pops many
   slots would wait for each of them. */
void history_prefetch(const struct history *history);
/* Returns the first slot whose record is above `revision`, or `end` if there is none. O(log n). */
uint64_t history_after(const struct history *history, store_revision revision);
/* Moves `compacted` up to the first slot above `revision`. */
void history_compact(struct history *history, store_revision revision);
/* Returns the total cost of all slots that were ever before this one. The slot must not be below `compacted`. Visits
   the records of at most one block. */
uint64_t history_cost_before(const struct history *history, uint64_t sequence);
/* Returns the first slot, not below `compacted`, from which on the remaining slots cost at most `bytes`, or `end` if
   there is none. Takes O(log n) and visits the records of one block. */
uint64_t history_first_within_budget(const struct history *history, uint64_t bytes);
/* Removes the slot at `begin`, which must be below `compacted`. */
void history_pop(struct history *history);

/* Returns the cost of the slots from `compacted` to `end`. */
static inline uint64_t history_cost(const struct history *history)
{
    return history->cost_end - history->cost_compacted;
}

/* These three functions load an empty history. The first one makes `count` empty slots. The second one fills them, in
   any order. The last one adds up the costs. */
void history_fill_begin(struct history *history, uint64_t count);
/* Sets the slot sequences[i] to records[i]. Returns false if one of the slots is taken. */
bool history_fill(struct history *history, const uint64_t *sequences, struct store_record *const *records,
                  uint32_t count);
void history_fill_end(struct history *history);

uint64_t history_memory_bytes(const struct history *history);

/* CHECKs the costs, and that (mod_revision, sub_revision) increases. O(n). */
void history_verify(const struct history *history);

#endif
