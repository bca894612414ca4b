#include "api/client_memory.h"

#include <sys/param.h>

/* Clients and the store together may use this much of the limit. The rest is for the allocator's overhead, and for the
   parts of the process that it doesn't see, such as code and stacks. */
#define USABLE_PERCENT 75u
/* The minimum is 1/MINIMUM_SHARE of the limit. */
#define MINIMUM_SHARE 16u
/* The log's buffers stay below 1/LOG_SHARE of the limit (node/memory_budget.h). */
#define LOG_SHARE 8u
/* A value may arrive base64-encoded, in a buffer that grows by doubling. */
#define REQUEST_EXPANSION 4u
/* Memory is short once less than this many times the buffers is free. The clients that come later then still fit. */
#define FREE_PER_BUFFERED_BYTE 3
#define WINDOW_BYTES_MIN (8u * 1024)

uint64_t client_memory_left_bytes(uint64_t process_bytes, uint64_t store_bytes)
{
    uint64_t usable_bytes = process_bytes / 100 * USABLE_PERCENT;
    return usable_bytes - MIN(store_bytes, usable_bytes);
}

void client_memory_set_limit(struct client_memory *memory, struct client_memory_limit limit)
{
    /* A witness has only a configured limit. It gets the budget of a node for which that is the minimum. */
    uint64_t process_bytes = limit.process_bytes > 0 ? limit.process_bytes : MINIMUM_SHARE * limit.configured_bytes;
    uint64_t minimum_bytes = MAX(process_bytes / MINIMUM_SHARE, REQUEST_EXPANSION * limit.request_bytes);
    memory->minimum_bytes = MIN(minimum_bytes, limit.configured_bytes);
    memory->log_bytes_max = process_bytes / LOG_SHARE;
    memory->held_bytes_max = limit.configured_bytes;

    /* A growing store takes no memory away that clients already use. Otherwise one writer would get all others
       disconnected. */
    uint64_t kept_bytes = MIN(memory->budget_bytes, memory->measured_bytes + memory->minimum_bytes);
    if (process_bytes < memory->process_bytes) kept_bytes = 0; /* or a lowered limit would get the process killed */
    memory->process_bytes = process_bytes;
    memory->budget_bytes = MAX(client_memory_left_bytes(process_bytes, limit.store_bytes), kept_bytes);
}

int64_t client_memory_excess_bytes(const struct client_memory *memory)
{
    int64_t above_budget = (int64_t)(memory->measured_bytes - memory->budget_bytes);
    int64_t above_minimum = (int64_t)(memory->held_bytes - memory->minimum_bytes);
    int64_t above_configured = (int64_t)(memory->held_bytes - memory->held_bytes_max);

    /* Clients that hold less than their minimum aren't to blame, unless the log can't explain the rest. */
    int64_t blamed_bytes = MAX(above_minimum, above_budget - (int64_t)memory->log_bytes_max);
    return MAX(MIN(above_budget, blamed_bytes), above_configured);
}

void client_memory_write_off(struct client_memory *memory)
{
    memory->budget_bytes = MAX(memory->budget_bytes, memory->measured_bytes + memory->minimum_bytes);
}

bool client_memory_is_short(const struct client_memory *memory)
{
    return -client_memory_excess_bytes(memory) < FREE_PER_BUFFERED_BYTE * (int64_t)memory->buffered_bytes;
}

size_t client_memory_window_bytes(const struct client_memory *memory)
{
    return client_memory_is_short(memory) ? WINDOW_BYTES_MIN : CLIENT_WINDOW_BYTES_MAX;
}
