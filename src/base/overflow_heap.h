/*
 * overflow_heap.h - an allocator for a range of addresses whose pages may be on a disk (mem.h, 'The overflow').
 *
 * The range is divided into slabs. A slab holds blocks of one size class, and a large block takes a run of slabs. All
 * bookkeeping is outside of the range, so allocating and freeing never touch a page that the kernel may have evicted. A
 * block wastes at most an eighth of its size, or one slab if it is large. Empty slabs are given back, except the last
 * one of each size class.
 *
 * It is deterministic, and not thread-safe. It uses malloc itself, since mem_alloc may be its caller.
 */
#ifndef CORACLE_BASE_OVERFLOW_HEAP_H
#define CORACLE_BASE_OVERFLOW_HEAP_H

#include "base/types.h"

#define OVERFLOW_SLAB_BYTES ((size_t)512 * 1024)

/* Offsets and sizes are multiples of OVERFLOW_SLAB_BYTES. */
struct overflow_range {
    uint8_t *begin; /* aligned to 16 bytes at least */
    size_t size_bytes;
    /* Makes a part of the range usable. Returns false if there is no space for it. */
    bool (*commit)(size_t offset, size_t size_bytes);
    /* Gives a part back. Its content doesn't matter anymore. */
    void (*discard)(size_t offset, size_t size_bytes);
};

struct overflow_heap;

/* The range is copied. Returns NULL if malloc fails. */
struct overflow_heap *overflow_heap_new(const struct overflow_range *range);
/* Frees the bookkeeping, and discards nothing. */
void overflow_heap_destroy(struct overflow_heap *heap);

/* Returns uninitialized memory that is aligned to 16 bytes, or NULL if there is no space. `size_bytes` must not be 0. */
void *overflow_heap_alloc(struct overflow_heap *heap, size_t size_bytes);
void overflow_heap_free(struct overflow_heap *heap, void *block);
/* Returns the size of an allocated block. What exceeds the requested size is poisoned (poison.h). */
size_t overflow_heap_block_bytes(const struct overflow_heap *heap, const void *block);
/* Returns the total size of the allocated blocks. */
uint64_t overflow_heap_used_bytes(const struct overflow_heap *heap);

#endif
