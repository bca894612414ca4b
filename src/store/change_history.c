#include "store/change_history.h"

#include "base/check.h"
#include "base/mem.h"

/* This bit is set in a lazy history slot (change_history.h), which points to an index leaf instead of a record. */
#define SLOT_LAZY 1u
/* The prefetch distance of history_prefetch, in slots. It prefetches the previous version of the record that is this
   many slots ahead, and the record itself at twice the distance. */
#define SLOTS_AHEAD 8u

struct history_block {
    uint64_t cost_before; /* total cost of all earlier blocks; read it through cost_before() */
    uintptr_t slots[HISTORY_BLOCK_SLOTS];
};

static uint64_t record_cost(const struct store_record *record)
{
    uint64_t cost = store_record_is_tombstone(record) ? store_record_bytes(record) : 0;
    const struct store_record *previous = store_record_previous(record);
    /* Add the size of the superseded version, unless it is a tombstone. A tombstone's size was already counted in its
       own history slot. */
    if (previous && !store_record_is_tombstone(previous)) cost += store_record_bytes(previous);
    return cost;
}

static struct history_block *history_block_of(const struct history *history, uint64_t sequence)
{
    uint64_t at = sequence / HISTORY_BLOCK_SLOTS - history->begin / HISTORY_BLOCK_SLOTS;
    return history->blocks[history->first + at];
}

static uintptr_t *history_slot(const struct history *history, uint64_t sequence)
{
    return &history_block_of(history, sequence)->slots[sequence % HISTORY_BLOCK_SLOTS];
}

static struct store_record *slot_materialize(const uintptr_t *slot)
{
    if (*slot & SLOT_LAZY) index_materialize_tombstones((struct index_leaf *)(*slot - SLOT_LAZY));
    return (struct store_record *)*slot;
}

/* Returns the total cost (bytes that compaction would release) of all blocks before the one that contains slot
   `sequence`. If the block's first slot is lazy, it is materialized first, because that is what computes the total. */
static uint64_t cost_before(const struct history *history, uint64_t sequence)
{
    const struct history_block *block = history_block_of(history, sequence);
    slot_materialize(&block->slots[0]);
    return block->cost_before;
}

static void history_add_block(struct history *history)
{
    if (history->first + history->count == history->capacity && history->first > history->capacity / 2) {
        memmove(history->blocks, history->blocks + history->first, history->count * sizeof history->blocks[0]);
        history->first = 0;
    }
    MEM_GROW(history->blocks, history->first + history->count, history->capacity);
    struct history_block *block = mem_alloc(sizeof *block);
    block->cost_before = history->cost_end;
    history->blocks[history->first + history->count++] = block;
}

void history_free(struct history *history)
{
    for (size_t i = 0; i < history->count; i++) mem_free(history->blocks[history->first + i]);
    mem_free(history->blocks);
    *history = (struct history){.blocks = NULL};
}

static void history_append_slot(struct history *history, uintptr_t slot)
{
    /* Add a block whenever `end` is at a block boundary, regardless of how many blocks exist: history_pop might already
       have freed the previous one. */
    if (history->end % HISTORY_BLOCK_SLOTS == 0) history_add_block(history);
    *history_slot(history, history->end) = slot;
    history->end++;
}

void history_append(struct history *history, struct store_record *record)
{
    history_append_slot(history, (uintptr_t)record);
    history->cost_end += record_cost(record);
}

void history_append_lazy(struct history *history, struct index_leaf *leaf, uint32_t count, uint64_t cost)
{
    for (uint32_t i = 0; i < count; i++) history_append_slot(history, (uintptr_t)leaf + SLOT_LAZY);
    history->cost_end += cost;
}

void history_fill_lazy(struct history *history, uint64_t sequence, struct store_record *record, uint64_t *cost)
{
    if (sequence % HISTORY_BLOCK_SLOTS == 0) history_block_of(history, sequence)->cost_before = *cost;
    *history_slot(history, sequence) = (uintptr_t)record;
    *cost += record_cost(record);
}

struct store_record *history_record(const struct history *history, uint64_t sequence)
{
    CHECK(sequence >= history->begin && sequence < history->end);
    return slot_materialize(history_slot(history, sequence));
}

/* Returns the slot's record, or NULL if the slot is lazy or past the end. */
static const struct store_record *slot_peek(const struct history *history, uint64_t sequence)
{
    if (sequence >= history->end) return NULL;
    uintptr_t slot = *history_slot(history, sequence);
    return slot & SLOT_LAZY ? NULL : (const struct store_record *)slot;
}

void history_prefetch(const struct history *history)
{
    __builtin_prefetch(slot_peek(history, history->begin + 2 * SLOTS_AHEAD));
    const struct store_record *record = slot_peek(history, history->begin + SLOTS_AHEAD);
    if (record != NULL) __builtin_prefetch(store_record_previous(record), 1);
}

/* Returns the revision of a history slot, without creating the tombstones of a lazy slot. Creating them copies all keys
   of an index leaf, up to 8 MiB, which is too slow for each step of a binary search. */
static store_revision slot_revision(const struct history *history, uint64_t sequence)
{
    uintptr_t slot = *history_slot(history, sequence);
    return slot & SLOT_LAZY ? index_pending_revision((const struct index_leaf *)(slot - SLOT_LAZY))
                            : ((const struct store_record *)slot)->mod_revision;
}

uint64_t history_after(const struct history *history, store_revision revision)
{
    uint64_t low = history->begin;
    uint64_t high = history->end;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (slot_revision(history, middle) <= revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the history slot from which to add up costs in order to reach slot `sequence`, and sets *cost to the total
   cost of all slots before the returned one. The result is normally the first slot of the block that contains
   `sequence`. If history->compacted is in that block, the result is history->compacted, because earlier records might
   have been freed. */
static uint64_t cost_scan_start(const struct history *history, uint64_t sequence, uint64_t *cost)
{
    uint64_t start = sequence - sequence % HISTORY_BLOCK_SLOTS;
    bool is_intact = start > history->compacted;
    *cost = is_intact ? cost_before(history, sequence) : history->cost_compacted;
    return is_intact ? start : history->compacted;
}

uint64_t history_cost_before(const struct history *history, uint64_t sequence)
{
    CHECK(sequence >= history->compacted && sequence <= history->end);
    if (sequence == history->end) return history->cost_end;
    uint64_t cost;
    uint64_t at = cost_scan_start(history, sequence, &cost);
    for (; at < sequence; at++) cost += record_cost(history_record(history, at));
    return cost;
}

uint64_t history_first_within_budget(const struct history *history, uint64_t bytes)
{
    if (history_cost(history) <= bytes) return history->compacted;
    uint64_t wanted = history->cost_end - bytes; /* the slots before the result must cost at least this much in total */
    /* Binary search for the last block whose cost_before is below `wanted`. */
    uint64_t low = history->compacted / HISTORY_BLOCK_SLOTS, high = (history->end - 1) / HISTORY_BLOCK_SLOTS;
    while (low < high) {
        uint64_t middle = low + (high - low + 1) / 2;
        if (cost_before(history, middle * HISTORY_BLOCK_SLOTS) < wanted) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    uint64_t cost;
    uint64_t at = cost_scan_start(history, low * HISTORY_BLOCK_SLOTS, &cost);
    for (; cost < wanted; at++) cost += record_cost(history_record(history, at));
    return at;
}

void history_compact(struct history *history, store_revision revision)
{
    uint64_t to = history_after(history, revision);
    CHECK(to >= history->compacted && to <= history->end);
    history->cost_compacted = history_cost_before(history, to);
    history->compacted = to;
}

void history_pop(struct history *history)
{
    CHECK(history->begin < history->compacted);
    struct history_block *block = history_block_of(history, history->begin);
    history->begin++;
    if (history->begin % HISTORY_BLOCK_SLOTS == 0) {
        mem_free(block);
        history->first++;
        history->count--;
    }
}

void history_fill_begin(struct history *history, uint64_t count)
{
    CHECK(history->end == 0);
    for (; history->end < count; history->end++) {
        if (history->end % HISTORY_BLOCK_SLOTS == 0) history_add_block(history);
        *history_slot(history, history->end) = 0;
    }
}

bool history_fill(struct history *history, const uint64_t *sequences, struct store_record *const *records,
                  uint32_t count)
{
    /* Prefetch first, because the slots are scattered in memory. */
    for (uint32_t i = 0; i < count; i++) __builtin_prefetch(history_slot(history, sequences[i]), 1);
    for (uint32_t i = 0; i < count; i++) {
        uintptr_t *slot = history_slot(history, sequences[i]);
        if (*slot != 0) return false;
        *slot = (uintptr_t)records[i];
        /* While loading, cost_before temporarily accumulates the cost of the block's own slots. history_fill_end turns
           these sums into running totals. That avoids a second pass over the records, which would miss the cache. */
        history_block_of(history, sequences[i])->cost_before += record_cost(records[i]);
    }
    return true;
}

void history_fill_end(struct history *history)
{
    for (size_t i = 0; i < history->count; i++) {
        struct history_block *block = history->blocks[history->first + i];
        uint64_t own = block->cost_before;
        block->cost_before = history->cost_end;
        history->cost_end += own;
    }
}

uint64_t history_memory_bytes(const struct history *history)
{
    return history->count * sizeof(struct history_block) + history->capacity * sizeof history->blocks[0];
}
