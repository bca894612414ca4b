/*
 * client_memory.h - decides how much memory clients may use. It only counts; server/connection_limits.c and
 * etcd/watch_service.c act on it.
 *
 * Clients may use what the store doesn't: their *budget* is three quarters of the memory limit, minus the store, and at
 * least a sixteenth of the limit. With a limit of 1 GiB and a store of 200 MiB, that is 568 MiB. They use it in two ways:
 *
 *      reservations   What idle connections, streams and watches take. A reservation is granted if the owner's share has
 *                     capacity (base/shares.h), and is never revoked. If the store grows afterward, it overflows.
 *      buffers        All else: requests and responses in flight, and connections without a reservation. They get the
 *                     rest of the budget, and again at least a sixteenth of the limit. Above a quarter of that, lists
 *                     and events are sent in smaller parts. Above all of it, the greediest connections are closed.
 */
#ifndef CORACLE_API_CLIENT_MEMORY_H
#define CORACLE_API_CLIENT_MEMORY_H

#include <stddef.h>

#include "base/shares.h"

/* The output that may be queued for one client while buffers are plentiful. A single message may exceed it. */
#define CLIENT_WINDOW_BYTES_MAX (256u * 1024)

/* Zero-initialize it, and call client_memory_set_limit. */
struct client_memory {
    uint64_t budget_bytes;
    uint64_t floor_bytes;   /* the least that reservations and buffers each get */
    struct shares reserved; /* by caller_owner */
    uint64_t buffer_bytes;
    uint64_t root; /* the ID of the user root, or 0 */
};

struct client_memory_limit {
    uint64_t process_bytes; /* 0 if unknown */
    uint64_t store_bytes;
    uint64_t configured_bytes; /* an upper bound for the budget */
    uint64_t request_bytes;    /* the largest request, which must always fit */
};
void client_memory_set_limit(struct client_memory *memory, struct client_memory_limit limit);

/* Returns true if the owner may reserve `bytes` more. A little is always left for root. */
bool client_memory_allows(const struct client_memory *memory, uint64_t owner, uint64_t bytes);
/* Changes one of the owner's reservations from `old_bytes` to `new_bytes`, without any check. */
void client_memory_reserve(struct client_memory *memory, uint64_t owner, uint64_t old_bytes, uint64_t new_bytes);

uint64_t client_memory_buffer_bytes_max(const struct client_memory *memory);
/* Returns how much output may be queued for one client now. No client ever waits for another one to read. */
size_t client_memory_window_bytes(const struct client_memory *memory);

static inline bool client_memory_is_short(const struct client_memory *memory)
{
    return client_memory_window_bytes(memory) < CLIENT_WINDOW_BYTES_MAX;
}

#endif
