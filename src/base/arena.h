/*
 * arena.h - an arena allocator for many small objects that are freed together, such as a decoded request.
 *
 * Allocations can't be freed individually: arena_reset and arena_free release all of them. A zeroed struct is a valid,
 * empty arena.
 */
#ifndef CORACLE_BASE_ARENA_H
#define CORACLE_BASE_ARENA_H

#include <stddef.h>
#include <stdint.h>

/* The size of the chunks that an arena requests from the allocator. A larger allocation gets its own chunk. */
#define ARENA_CHUNK_BYTES 8192u
/* Sufficient for pointers and 64-bit integers. Don't allocate types with stricter alignment from an arena. */
#define ARENA_ALIGNMENT 8u

struct arena_chunk;
struct arena_adopted;

struct arena {
    struct arena_chunk *chunks; /* a list whose head is the current chunk, which `at` points into */
    struct arena_adopted *adopted;
    uint8_t *at;
    uint8_t *end;
    size_t used_bytes; /* allocated since the last reset, including alignment padding */
};

/* Returns uninitialized memory that is valid until arena_reset or arena_free. Never returns NULL, even for 0 bytes. */
void *arena_alloc(struct arena *arena, size_t size_bytes);
/* Returns a copy of the bytes, followed by a NUL. `data` may be NULL if `size` is 0. */
char *arena_copy(struct arena *arena, const void *data, size_t size);

/* Transfers ownership of `object` to the arena: arena_reset or arena_free calls `release` on it. */
void arena_adopt(struct arena *arena, void *object, void (*release)(void *object));

/* Frees all allocations, but keeps one chunk for reuse. */
void arena_reset(struct arena *arena);
/* Frees all allocations and chunks. Leaves a valid, empty arena. */
void arena_free(struct arena *arena);

#endif
