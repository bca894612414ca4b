#include "base/mem.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"

static _Noreturn void out_of_memory(size_t size_bytes)
{
    fprintf(stderr, "coracle: out of memory: an allocation of %zu bytes failed\n", size_bytes);
    fflush(stderr);
    abort();
}

void *mem_alloc(size_t size_bytes)
{
    void *memory = malloc(size_bytes);
    if (__builtin_expect(memory == NULL && size_bytes > 0, 0)) out_of_memory(size_bytes);
    return memory;
}

void *mem_alloc_zero(size_t size_bytes)
{
    /* Use calloc rather than malloc and memset: it skips zeroing pages that come fresh from the kernel. */
    void *memory = calloc(1, size_bytes);
    if (__builtin_expect(memory == NULL && size_bytes > 0, 0)) out_of_memory(size_bytes);
    return memory;
}

void *mem_realloc(void *memory, size_t size_bytes)
{
    if (size_bytes == 0) {
        /* Free the memory explicitly, because the effect of realloc(p, 0) depends on the C library. */
        free(memory);
        return NULL;
    }
    void *moved = realloc(memory, size_bytes);
    if (__builtin_expect(moved == NULL, 0)) out_of_memory(size_bytes);
    return moved;
}

void *mem_alloc_aligned(size_t alignment, size_t size_bytes)
{
    CHECK(alignment > 0 && (alignment & (alignment - 1)) == 0);
    if (alignment < sizeof(void *)) alignment = sizeof(void *);
    void *memory = NULL;
    if (posix_memalign(&memory, alignment, size_bytes) != 0) out_of_memory(size_bytes);
    return memory;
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
    free(memory);
}
