#include "api/client_memory.h"

#include <sys/param.h>

#define FLOOR_SHARE 16u
/* A value may arrive base64-encoded, in a buffer that grows by doubling. */
#define REQUEST_EXPANSION 4u
/* Root may always reserve this part of the floor. */
#define ROOT_SHARE 4u
#define WINDOW_BYTES_MIN (8u * 1024)

void client_memory_set_limit(struct client_memory *memory, struct client_memory_limit limit)
{
    if (limit.process_bytes == 0) limit.process_bytes = UINT64_MAX;
    uint64_t usable_bytes = limit.process_bytes / 4 * 3;
    uint64_t free_bytes = usable_bytes - MIN(limit.store_bytes, usable_bytes);
    uint64_t floor_bytes = MAX(limit.process_bytes / FLOOR_SHARE, REQUEST_EXPANSION * limit.request_bytes);

    memory->floor_bytes = MIN(floor_bytes, limit.configured_bytes);
    memory->budget_bytes = MIN(MAX(free_bytes, floor_bytes), limit.configured_bytes);
}

bool client_memory_allows(const struct client_memory *memory, uint64_t owner, uint64_t bytes)
{
    const struct shares *reserved = &memory->reserved;
    bool is_root = owner != 0 && owner == memory->root;
    if (is_root && shares_of(reserved, owner) + bytes <= memory->floor_bytes / ROOT_SHARE) return true;
    return reserved->taken + bytes <= memory->budget_bytes &&
           shares_allow(reserved, owner, bytes, memory->budget_bytes);
}

void client_memory_reserve(struct client_memory *memory, uint64_t owner, uint64_t old_bytes, uint64_t new_bytes)
{
    shares_release(&memory->reserved, owner, old_bytes);
    shares_charge(&memory->reserved, owner, new_bytes);
    if (memory->reserved.taken == 0) shares_free(&memory->reserved);
}

uint64_t client_memory_buffer_bytes_max(const struct client_memory *memory)
{
    return MAX(memory->budget_bytes - MIN(memory->reserved.taken, memory->budget_bytes), memory->floor_bytes);
}

size_t client_memory_window_bytes(const struct client_memory *memory)
{
    bool is_short = memory->buffer_bytes > client_memory_buffer_bytes_max(memory) / 4;
    return is_short ? WINDOW_BYTES_MIN : CLIENT_WINDOW_BYTES_MAX;
}
