/*
 * mem.h - the allocator that all modules use.
 *
 * If memory runs out, the process aborts with a message, so callers never handle allocation failure. Each module's
 * limits on requests keep them from exhausting memory.
 *
 * The allocator counts the bytes that are in use, as Valkey's does. So nobody has to add up the sizes of objects to learn
 * whether memory is short (api/client_memory.h).
 *
 * ---- The overflow ----
 *
 * A process may have a second, slower place to allocate from, such as a mapped file (os/overflow.h). Callers
 * needn't know where a block is. So a wrong estimate of memory, anywhere, makes the process slow, and doesn't get it
 * killed. The price is that allocating, freeing or touching a block may then wait for a disk. Free all blocks with
 * mem_free, never with free.
 */
#ifndef CORACLE_BASE_MEM_H
#define CORACLE_BASE_MEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/poison.h"

/* These functions never return NULL for a nonzero size. Only mem_alloc_zero initializes the memory. */
void *mem_alloc(size_t size_bytes);
void *mem_alloc_zero(size_t size_bytes);
void *mem_realloc(void *memory, size_t size_bytes);
/* Like mem_alloc, for data that is plentiful and stays long. It is the first to overflow. */
void *mem_alloc_bulk(size_t size_bytes);
/* Announces that about this much bulk data is being loaded; 0 ends that. If it won't fit anyway, all of it overflows,
   and the heap stays free for what is used most. */
void mem_expect_bulk(uint64_t size_bytes);
/* Returns memory that is aligned to `alignment`, a power of two. It never overflows, and so suits direct I/O. */
void *mem_alloc_aligned(size_t alignment, size_t size_bytes);
char *mem_copy_string(const char *text);
/* Returns a printf-style formatted string. Free it with mem_free. */
char *mem_format(const char *format, ...) __attribute__((format(printf, 1, 2)));
void mem_free(void *memory);

/* Returns the size of all allocated blocks of all threads, with the allocator's rounding, in the heap and in the overflow.
   Only one thread of a process may call it. That thread then counts without atomic instructions. */
uint64_t mem_used_bytes(void);
/* Returns what the calling thread has allocated so far, minus what it has freed. The difference between two results is
   what the code between them has kept. */
int64_t mem_thread_bytes(void);

/* If the block is in the overflow, starts to read it from the disk, and returns its size. Otherwise returns 0. */
size_t mem_read_ahead(const void *memory);

enum mem_shortage {
    MEM_PLENTY,
    MEM_SHORT,     /* bulk data overflows */
    MEM_EXHAUSTED, /* everything does */
};

/* Any thread may call these functions. */
struct mem_overflow {
    /* Called each time a thread has asked for MEM_CHECK_BYTES or more, before the last of them are allocated. The result
       holds for that thread until its next call. `expected_bytes` is its last mem_expect_bulk. */
    enum mem_shortage (*check)(size_t allocated_bytes, uint64_t expected_bytes);
    void *(*alloc)(size_t size_bytes); /* if it returns NULL, the heap is used after all */
    void (*free)(void *block);
    size_t (*block_bytes)(const void *block);
    void (*read_ahead)(const void *block, size_t size_bytes); /* may be NULL */
    /* The addresses of all blocks. They may start as UINTPTR_MAX and 0, and be set once, before the first block. */
    _Atomic uintptr_t begin, end;
};
#define MEM_CHECK_BYTES ((size_t)256 * 1024)

/* Sets the process's overflow, which is borrowed. No other thread may run, and no block of an earlier one may remain.
   NULL sets none. */
void mem_set_overflow(const struct mem_overflow *new_overflow);

/* Makes sure that `array` has space for one more item, and reallocates it if it is full. `count` is the number of items
   in use, and `capacity` the number allocated; both can have any unsigned type. An empty array is NULL, with a count
   and a capacity of 0. Items that have never been in use are poisoned. */
#define MEM_GROW(array, count, capacity)                                                                               \
    do {                                                                                                               \
        if ((count) >= (capacity)) {                                                                                   \
            (capacity) = (capacity) == 0 ? 16 : 2 * (capacity);                                                        \
            (array) = mem_realloc((array), (size_t)(capacity) * sizeof(array)[0]);                                     \
            POISON((array) + (count), (size_t)((capacity) - (count)) * sizeof(array)[0]);                              \
        }                                                                                                              \
        UNPOISON((array) + (count), sizeof(array)[0]);                                                                 \
    } while (0)

/* Does that, and adds `item` at the end. */
#define MEM_APPEND(array, count, capacity, item)                                                                       \
    do {                                                                                                               \
        MEM_GROW(array, count, capacity);                                                                              \
        (array)[(count)++] = (item);                                                                                   \
    } while (0)

/* Blocks that are kept for reuse. Their first word links them, and the rest is preserved. A zeroed list is empty. */
struct free_list {
    void *first;
};

/* Returns false if the caller must free the block instead: under AddressSanitizer, reuse would hide a use after free. */
static inline bool free_list_push(struct free_list *list, void *block)
{
    if (POISON_IS_ON) return false;
    list->first = memcpy(block, &list->first, sizeof list->first);
    return true;
}

/* Returns the newest block, with its first word zeroed, or NULL if the list is empty. */
static inline void *free_list_pop(struct free_list *list)
{
    void *block = list->first;
    if (block == NULL) return NULL;
    memcpy(&list->first, block, sizeof list->first);
    return memset(block, 0, sizeof list->first);
}

#endif
