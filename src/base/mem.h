/*
 * mem.h - the allocator that all modules use.
 *
 * If memory runs out, the process aborts with a message, so callers never handle allocation failure. Each module's
 * admission limits keep requests from exhausting memory.
 */
#ifndef CORACLE_BASE_MEM_H
#define CORACLE_BASE_MEM_H

#include <stddef.h>

/* These functions never return NULL for a nonzero size. Only mem_alloc_zero initializes the memory. */
void *mem_alloc(size_t size_bytes);
void *mem_alloc_zero(size_t size_bytes);
void *mem_realloc(void *memory, size_t size_bytes);
/* Returns memory that is aligned to `alignment`, a power of two. Free it with mem_free. */
void *mem_alloc_aligned(size_t alignment, size_t size_bytes);
char *mem_copy_string(const char *text);
/* Returns a printf-style formatted string. Free it with mem_free. */
char *mem_format(const char *format, ...) __attribute__((format(printf, 1, 2)));
void mem_free(void *memory);

/* Makes sure that `array` has space for one more item, and reallocates it if it is full. `count` is the number of items
   in use, and `capacity` the number allocated; both can have any unsigned type. An empty array is NULL, with a count
   and a capacity of 0. */
#define MEM_GROW(array, count, capacity)                                                                               \
    do {                                                                                                               \
        if ((count) < (capacity)) break;                                                                               \
        (capacity) = (capacity) == 0 ? 16 : 2 * (capacity);                                                            \
        (array) = mem_realloc((array), (size_t)(capacity) * sizeof(array)[0]);                                         \
    } while (0)

#endif
