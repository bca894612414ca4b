#include "base/arena.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"

struct arena_chunk {
    struct arena_chunk *next;
    size_t size_bytes;
    uint8_t data[];
};
_Static_assert(sizeof(struct arena_chunk) % ARENA_ALIGNMENT == 0, "a chunk's data are aligned");

struct arena_adopted {
    struct arena_adopted *next;
    void *object;
    void (*release)(void *object);
};

static struct arena_chunk *arena_chunk_new(size_t size_bytes)
{
    struct arena_chunk *chunk = mem_alloc(sizeof *chunk + size_bytes);
    chunk->size_bytes = size_bytes;
    POISON(chunk->data, size_bytes);
    return chunk;
}

static void *arena_take(struct arena *arena, size_t rounded)
{
    if (arena->at != NULL && rounded <= (size_t)(arena->end - arena->at)) {
        void *memory = arena->at;
        arena->at += rounded;
        return memory;
    }
    /* A large allocation gets its own chunk, linked after the current one so that the current chunk's free space stays
       usable. */
    if (rounded > ARENA_CHUNK_BYTES / 4 && arena->chunks != NULL) {
        struct arena_chunk *chunk = arena_chunk_new(rounded);
        chunk->next = arena->chunks->next;
        arena->chunks->next = chunk;
        return chunk->data;
    }
    struct arena_chunk *chunk = arena_chunk_new(rounded > ARENA_CHUNK_BYTES ? rounded : ARENA_CHUNK_BYTES);
    chunk->next = arena->chunks;
    arena->chunks = chunk;
    arena->at = chunk->data + rounded;
    arena->end = chunk->data + chunk->size_bytes;
    return chunk->data;
}

void *arena_alloc(struct arena *arena, size_t size_bytes)
{
    CHECK(size_bytes <= SIZE_MAX / 2);
    size_t rounded = (size_bytes + ARENA_ALIGNMENT - 1) / ARENA_ALIGNMENT * ARENA_ALIGNMENT;
    arena->used_bytes += rounded;
    void *memory = arena_take(arena, rounded + POISON_GAP_BYTES);
    UNPOISON(memory, size_bytes);
    return memory;
}

char *arena_copy(struct arena *arena, const void *data, size_t size)
{
    char *copy = arena_alloc(arena, size + 1);
    if (size > 0) memcpy(copy, data, size);
    copy[size] = '\0';
    return copy;
}

void arena_adopt(struct arena *arena, void *object, void (*release)(void *object))
{
    struct arena_adopted *adopted = arena_alloc(arena, sizeof *adopted);
    *adopted = (struct arena_adopted){.next = arena->adopted, .object = object, .release = release};
    arena->adopted = adopted;
}

/* Frees everything but the chunk `kept`, which may be NULL. */
static void arena_free_except(struct arena *arena, const struct arena_chunk *kept)
{
    for (const struct arena_adopted *item = arena->adopted; item != NULL; item = item->next)
        item->release(item->object);
    for (struct arena_chunk *chunk = arena->chunks, *next; chunk != NULL; chunk = next) {
        next = chunk->next;
        if (chunk != kept) mem_free(chunk);
    }
    *arena = (struct arena){0};
}

void arena_reset(struct arena *arena)
{
    if (arena->chunks == NULL) return;
    struct arena_chunk *kept = arena->chunks;
    while (kept != NULL && kept->size_bytes != ARENA_CHUNK_BYTES) kept = kept->next;
    /* In the same chunk, the next allocation would make a stale pointer look valid again. */
    if (POISON_IS_ON && kept != NULL) kept = arena_chunk_new(ARENA_CHUNK_BYTES);
    arena_free_except(arena, kept);
    if (kept == NULL) return;

    kept->next = NULL;
    *arena = (struct arena){.chunks = kept, .at = kept->data, .end = kept->data + kept->size_bytes};
}

void arena_free(struct arena *arena)
{
    if (arena->chunks != NULL) arena_free_except(arena, NULL);
}
