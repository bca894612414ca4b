#include "base/mem.h"

#include <malloc.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

static _Noreturn void out_of_memory(size_t size_bytes)
{
    fprintf(stderr, "coracle: out of memory: an allocation of %zu bytes failed\n", size_bytes);
    fflush(stderr);
    abort();
}

/* ---- counting ---- */

/* The bytes in use are shared_bytes, plus thread_bytes of the one thread that calls mem_used_bytes. */
static _Atomic int64_t shared_bytes;
static _Thread_local int64_t thread_bytes;
static _Thread_local bool thread_measures;

static inline void count_bytes(int64_t change_bytes)
{
    thread_bytes += change_bytes;
    if (!thread_measures) atomic_fetch_add_explicit(&shared_bytes, change_bytes, memory_order_relaxed);
}

/* Counts and returns a block that the C library was asked for. */
static inline void *count_heap_block(void *memory, size_t size_bytes)
{
    if (__builtin_expect(memory == NULL && size_bytes > 0, 0)) out_of_memory(size_bytes);
    count_bytes((int64_t)malloc_usable_size(memory));
    return memory;
}

uint64_t mem_used_bytes(void)
{
    if (!thread_measures) atomic_fetch_sub_explicit(&shared_bytes, thread_bytes, memory_order_relaxed);
    thread_measures = true;
    return (uint64_t)(thread_bytes + atomic_load_explicit(&shared_bytes, memory_order_relaxed));
}

int64_t mem_thread_bytes(void)
{
    return thread_bytes;
}

/* ---- the overflow ---- */

static const struct mem_overflow *overflow;
static _Thread_local size_t unchecked_bytes;
static _Thread_local uint64_t expected_bytes;
static _Thread_local enum mem_shortage shortage;

void mem_set_overflow(const struct mem_overflow *new_overflow)
{
    overflow = new_overflow;
    unchecked_bytes = 0;
    shortage = MEM_PLENTY;
}

void mem_expect_bulk(uint64_t size_bytes)
{
    expected_bytes = size_bytes;
}

/* Returns a block from the overflow if memory is at least this short, or else NULL. */
static inline void *alloc_if_short(size_t size_bytes, enum mem_shortage threshold)
{
    if (overflow == NULL) return NULL;
    unchecked_bytes += size_bytes;
    if (unchecked_bytes >= MEM_CHECK_BYTES) {
        shortage = overflow->check(unchecked_bytes, expected_bytes);
        unchecked_bytes = 0;
    }
    if (__builtin_expect(shortage < threshold || size_bytes == 0, 1)) return NULL;

    void *memory = overflow->alloc(size_bytes);
    if (memory != NULL) count_bytes((int64_t)overflow->block_bytes(memory));
    return memory;
}

static inline bool is_in_overflow(const void *memory)
{
    return overflow != NULL && (uintptr_t)memory < atomic_load_explicit(&overflow->end, memory_order_relaxed) &&
           (uintptr_t)memory >= atomic_load_explicit(&overflow->begin, memory_order_relaxed);
}

size_t mem_read_ahead(const void *memory)
{
    if (!is_in_overflow(memory)) return 0;
    size_t size_bytes = overflow->block_bytes(memory);
    if (overflow->read_ahead != NULL) overflow->read_ahead(memory, size_bytes);
    return size_bytes;
}

/* ---- allocating ---- */

static inline void *alloc_anywhere(size_t size_bytes, enum mem_shortage threshold)
{
    void *memory = alloc_if_short(size_bytes, threshold);
    return memory != NULL ? memory : count_heap_block(malloc(size_bytes), size_bytes);
}

void *mem_alloc(size_t size_bytes)
{
    return alloc_anywhere(size_bytes, MEM_EXHAUSTED);
}

void *mem_alloc_bulk(size_t size_bytes)
{
    return alloc_anywhere(size_bytes, MEM_SHORT);
}

void *mem_alloc_zero(size_t size_bytes)
{
    void *memory = alloc_if_short(size_bytes, MEM_EXHAUSTED);
    if (memory != NULL) return memset(memory, 0, size_bytes);

    /* Use calloc rather than malloc and memset: it skips zeroing pages that come fresh from the kernel. */
    return count_heap_block(calloc(1, size_bytes), size_bytes);
}

static void *move_block(void *from, size_t from_bytes, void *to, size_t to_bytes)
{
    UNPOISON(from, from_bytes); /* its spare capacity is copied, too */
    if (from != NULL) memcpy(to, from, from_bytes < to_bytes ? from_bytes : to_bytes);
    mem_free(from);
    return to;
}

void *mem_realloc(void *memory, size_t size_bytes)
{
    if (size_bytes == 0) {
        /* Free the memory explicitly, because the effect of realloc(p, 0) depends on the C library. */
        mem_free(memory);
        return NULL;
    }
    if (is_in_overflow(memory))
        return move_block(memory, overflow->block_bytes(memory), mem_alloc(size_bytes), size_bytes);

    void *moved = alloc_if_short(size_bytes, MEM_EXHAUSTED);
    if (moved != NULL) return move_block(memory, malloc_usable_size(memory), moved, size_bytes);
    count_bytes(-(int64_t)malloc_usable_size(memory));
    return count_heap_block(realloc(memory, size_bytes), size_bytes);
}

void *mem_alloc_aligned(size_t alignment, size_t size_bytes)
{
    CHECK(alignment > 0 && (alignment & (alignment - 1)) == 0);
    if (alignment < sizeof(void *)) alignment = sizeof(void *);
    void *memory = NULL;
    if (posix_memalign(&memory, alignment, size_bytes) != 0) out_of_memory(size_bytes);
    return count_heap_block(memory, size_bytes);
}

char *mem_copy_string(const char *text)
{
    size_t size = strlen(text) + 1;
    char *copy = mem_alloc(size);
    memcpy(copy, text, size);
    return copy;
}

char *mem_format(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    CHECK(format != NULL); /* avoids a false gcc warning about a null format in UBSan builds */
    int size = vsnprintf(NULL, 0, format, arguments);
    va_end(arguments);
    CHECK(size >= 0);

    char *text = mem_alloc((size_t)size + 1);
    va_start(arguments, format);
    vsnprintf(text, (size_t)size + 1, format, arguments);
    va_end(arguments);
    return text;
}

void mem_free(void *memory)
{
    if (memory == NULL) return;
    if (__builtin_expect(is_in_overflow(memory), 0)) {
        count_bytes(-(int64_t)overflow->block_bytes(memory));
        overflow->free(memory);
    } else {
        count_bytes(-(int64_t)malloc_usable_size(memory));
        free(memory);
    }
}
