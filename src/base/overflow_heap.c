#include "base/overflow_heap.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/poison.h"

/* Up to 128 bytes, there is a size class for each multiple of 16. Above, there are eight between two powers of two. */
#define CLASS_COUNT 96u
#define CLASS_BYTES_MAX (OVERFLOW_SLAB_BYTES / 2)
#define NO_SLAB UINT32_MAX

struct slab {
    size_t block_bytes; /* 0 if the slab is free. All slabs of a run have the size of the run. */
    uint64_t *used;     /* one bit for each block; NULL in a run */
    uint32_t used_count;
    uint32_t first_word;     /* the words of `used` before this one are full */
    uint32_t previous, next; /* among the slabs of its size class that have a free block */
};

struct overflow_heap {
    struct overflow_range range;
    struct slab *slabs; /* those beyond slab_count are free */
    uint32_t slab_count;
    uint32_t first_free; /* no slab before this one is free */
    uint32_t with_space[CLASS_COUNT];
    uint64_t used_bytes;
};

struct overflow_heap *overflow_heap_new(const struct overflow_range *range)
{
    CHECK(range->size_bytes / OVERFLOW_SLAB_BYTES < NO_SLAB / 2);
    struct overflow_heap *heap = calloc(1, sizeof *heap);
    if (heap == NULL) return NULL;
    heap->range = *range;
    for (uint32_t i = 0; i < CLASS_COUNT; i++) heap->with_space[i] = NO_SLAB;
    return heap;
}

void overflow_heap_destroy(struct overflow_heap *heap)
{
    for (uint32_t i = 0; i < heap->slab_count; i++) free(heap->slabs[i].used);
    UNPOISON(heap->range.begin, MIN(heap->range.size_bytes, heap->slab_count * OVERFLOW_SLAB_BYTES));
    free(heap->slabs);
    free(heap);
}

/* ---- runs of slabs ---- */

static bool heap_add_slabs(struct overflow_heap *heap, uint32_t count_min)
{
    uint32_t count = MAX(count_min, 2 * heap->slab_count);
    struct slab *slabs = realloc(heap->slabs, count * sizeof slabs[0]);
    if (slabs == NULL) return false;
    memset(slabs + heap->slab_count, 0, (count - heap->slab_count) * sizeof slabs[0]);
    heap->slabs = slabs;
    heap->slab_count = count;
    return true;
}

/* Takes the first `count` free slabs in a row. Returns the first of them, or NO_SLAB. */
static uint32_t heap_take_run(struct overflow_heap *heap, uint32_t count, size_t block_bytes)
{
    while (heap->first_free < heap->slab_count && heap->slabs[heap->first_free].block_bytes != 0) heap->first_free++;
    uint32_t first = heap->first_free;
    for (uint32_t i = first; i < MIN(first + count, heap->slab_count); i++) {
        if (heap->slabs[i].block_bytes != 0) first = i + 1;
    }

    if (first + count > heap->range.size_bytes / OVERFLOW_SLAB_BYTES) return NO_SLAB;
    if (first + count > heap->slab_count && !heap_add_slabs(heap, first + count)) return NO_SLAB;
    if (!heap->range.commit(first * OVERFLOW_SLAB_BYTES, count * OVERFLOW_SLAB_BYTES)) return NO_SLAB;
    for (uint32_t i = first; i < first + count; i++) heap->slabs[i] = (struct slab){.block_bytes = block_bytes};
    POISON(heap->range.begin + first * OVERFLOW_SLAB_BYTES, count * OVERFLOW_SLAB_BYTES);
    return first;
}

static void heap_return_run(struct overflow_heap *heap, uint32_t first, size_t count)
{
    free(heap->slabs[first].used);
    memset(&heap->slabs[first], 0, count * sizeof heap->slabs[0]);
    heap->first_free = MIN(heap->first_free, first);
    heap->range.discard(first * OVERFLOW_SLAB_BYTES, count * OVERFLOW_SLAB_BYTES);
}

/* ---- blocks within a slab ---- */

/* Returns the size class, and rounds the size up to it. */
static uint32_t size_class_of(size_t *size_bytes)
{
    unsigned shift = *size_bytes <= 256 ? 4 : 60 - (unsigned)__builtin_clzll(*size_bytes - 1);
    size_t steps = ((*size_bytes - 1) >> shift) + 1;
    *size_bytes = steps << shift;
    return 8 * (shift - 4) + (uint32_t)steps - 1;
}

static void slab_link(struct overflow_heap *heap, uint32_t *list, uint32_t number)
{
    heap->slabs[number].previous = NO_SLAB;
    heap->slabs[number].next = *list;
    if (*list != NO_SLAB) heap->slabs[*list].previous = number;
    *list = number;
}

static void slab_unlink(struct overflow_heap *heap, uint32_t *list, uint32_t number)
{
    const struct slab *slab = &heap->slabs[number];
    *(slab->previous != NO_SLAB ? &heap->slabs[slab->previous].next : list) = slab->next;
    if (slab->next != NO_SLAB) heap->slabs[slab->next].previous = slab->previous;
}

static bool slab_is_full(const struct slab *slab)
{
    return slab->used_count == OVERFLOW_SLAB_BYTES / slab->block_bytes;
}

static bool heap_open_slab(struct overflow_heap *heap, uint32_t *list, size_t block_bytes)
{
    uint64_t *used = calloc(howmany(OVERFLOW_SLAB_BYTES / block_bytes, 64), sizeof used[0]);
    uint32_t number = used != NULL ? heap_take_run(heap, 1, block_bytes) : NO_SLAB;
    if (number == NO_SLAB) {
        free(used);
        return false;
    }
    heap->slabs[number].used = used;
    slab_link(heap, list, number);
    return true;
}

/* ---- allocating and freeing ---- */

static void *heap_take_block(struct overflow_heap *heap, size_t size_bytes)
{
    if (size_bytes > CLASS_BYTES_MAX) {
        size_bytes = roundup(size_bytes, OVERFLOW_SLAB_BYTES);
        uint32_t first = heap_take_run(heap, (uint32_t)(size_bytes / OVERFLOW_SLAB_BYTES), size_bytes);
        if (first == NO_SLAB) return NULL;
        heap->used_bytes += size_bytes;
        return heap->range.begin + first * OVERFLOW_SLAB_BYTES;
    }

    uint32_t *list = &heap->with_space[size_class_of(&size_bytes)];
    if (*list == NO_SLAB && !heap_open_slab(heap, list, size_bytes)) return NULL;
    uint32_t number = *list;
    struct slab *slab = &heap->slabs[number];
    while (slab->used[slab->first_word] == UINT64_MAX) slab->first_word++;
    unsigned bit = (unsigned)__builtin_ctzll(~slab->used[slab->first_word]);
    slab->used[slab->first_word] |= UINT64_C(1) << bit;
    slab->used_count++;
    if (slab_is_full(slab)) slab_unlink(heap, list, number);
    heap->used_bytes += size_bytes;
    return heap->range.begin + number * OVERFLOW_SLAB_BYTES + (64 * slab->first_word + bit) * size_bytes;
}

void *overflow_heap_alloc(struct overflow_heap *heap, size_t size_bytes)
{
    CHECK(size_bytes > 0);
    void *block = size_bytes <= heap->range.size_bytes ? heap_take_block(heap, size_bytes + POISON_GAP_BYTES) : NULL;
    if (block != NULL) UNPOISON(block, size_bytes);
    return block;
}

void overflow_heap_free(struct overflow_heap *heap, void *block)
{
    size_t size_bytes = overflow_heap_block_bytes(heap, block), offset = (size_t)((uint8_t *)block - heap->range.begin);
    uint32_t number = (uint32_t)(offset / OVERFLOW_SLAB_BYTES);
    heap->used_bytes -= size_bytes;
    POISON(block, size_bytes);
    if (size_bytes > CLASS_BYTES_MAX) {
        heap_return_run(heap, number, size_bytes / OVERFLOW_SLAB_BYTES);
        return;
    }

    struct slab *slab = &heap->slabs[number];
    uint32_t *list = &heap->with_space[size_class_of(&size_bytes)];
    uint32_t index = (uint32_t)(offset % OVERFLOW_SLAB_BYTES / size_bytes);
    CHECK(slab->used[index / 64] >> index % 64 & 1);
    if (slab_is_full(slab)) slab_link(heap, list, number);
    slab->used[index / 64] &= ~(UINT64_C(1) << index % 64);
    slab->first_word = MIN(slab->first_word, index / 64);

    /* The last slab of a class stays, or a buffer that comes and goes would cost two system calls each time. */
    bool is_last = slab->previous == NO_SLAB && slab->next == NO_SLAB;
    if (--slab->used_count > 0 || is_last) return;
    slab_unlink(heap, list, number);
    heap_return_run(heap, number, 1);
}

size_t overflow_heap_block_bytes(const struct overflow_heap *heap, const void *block)
{
    size_t number = (size_t)((const uint8_t *)block - heap->range.begin) / OVERFLOW_SLAB_BYTES;
    CHECK(number < heap->slab_count && heap->slabs[number].block_bytes != 0);
    return heap->slabs[number].block_bytes;
}

uint64_t overflow_heap_used_bytes(const struct overflow_heap *heap)
{
    return heap->used_bytes;
}
