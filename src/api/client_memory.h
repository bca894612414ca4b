/*
 * client_memory.h - decides whether clients use too much memory. server/connection_memory.c supplies the numbers, and
 * closes connections.
 *
 * The decision rests on one number, the *measured* memory: all that the allocator has handed out, without the store, plus
 * what the kernel keeps for the clients' sockets. So a resource that nobody has thought of counts like any other.
 *
 * The measured memory has a *budget*: three quarters of the memory limit, minus the store. With a limit of 1 GiB and a
 * store of 200 MiB, that is 568 MiB. The *excess* is how far the measured memory is above the budget, and is negative while
 * memory is free.
 *
 * The measured memory also has parts that no client holds, such as the log's buffers, and the store can grow until it
 * leaves nothing. Three rules keep that from locking the clients out:
 *
 * - Clients always get a *minimum*, a sixteenth of the limit. Whether they have it is judged by their *held* memory, a rough
 *   figure from buffers, calls and watches. That figure may miss something. The log's buffers can explain an excess of an
 *   eighth of the limit. If the excess is larger than that, it counts even though the clients seem to hold little.
 * - A growing store takes nothing from the clients. The budget falls only as far as they have freed memory, and the store
 *   overflows to the disk instead (base/mem.h). Only guests must give way to it.
 * - If closing connections doesn't remove the excess, the budget rises to cover it (client_memory_write_off).
 */
#ifndef CORACLE_API_CLIENT_MEMORY_H
#define CORACLE_API_CLIENT_MEMORY_H

#include "base/types.h"

/* The output that may be queued for one client while memory is plentiful. A single message may exceed it. */
#define CLIENT_WINDOW_BYTES_MAX (256u * 1024)

/* Zero-initialize it, and call client_memory_set_limit. */
struct client_memory {
    /* The server keeps these up to date. */
    uint64_t measured_bytes;
    uint64_t held_bytes;
    uint64_t buffered_bytes; /* the part of held_bytes that is requests and responses */
    uint64_t backup_bytes;   /* allocated memory that counts as the store's (server/snapshot_download.h) */

    /* These follow from the limit. */
    uint64_t process_bytes;
    uint64_t budget_bytes;
    uint64_t minimum_bytes;
    uint64_t log_bytes_max; /* a generous bound on the measured memory that no client holds */
    uint64_t held_bytes_max;
};

struct client_memory_limit {
    uint64_t process_bytes; /* 0 if unknown */
    uint64_t store_bytes;
    uint64_t configured_bytes; /* --connection-memory-bytes, which limits the held memory; at most 2^56 */
    uint64_t request_bytes;    /* the largest request, which must always fit */
};
/* Call it about once a second. */
void client_memory_set_limit(struct client_memory *memory, struct client_memory_limit limit);

/* Returns what a store of this size leaves for the measured memory. The budget may be higher, for clients that came first. */
uint64_t client_memory_left_bytes(uint64_t process_bytes, uint64_t store_bytes);

int64_t client_memory_excess_bytes(const struct client_memory *memory);

/* Accepts that closing connections can't free the memory that is measured now. Clients get their minimum on top of it. The
   budget falls again once that memory is freed. */
void client_memory_write_off(struct client_memory *memory);

/* Returns true while new watches must wait. */
static inline bool client_memory_is_exceeded(const struct client_memory *memory)
{
    return client_memory_excess_bytes(memory) > 0;
}

/* Returns true if requests and responses take so much of what is free that lists and events must be sent in small parts.
   Otherwise a crowd that lists at once would exceed the budget, although all of it reads. */
bool client_memory_is_short(const struct client_memory *memory);
/* Returns how much output may be queued for one client now. No client ever waits for another one to read. */
size_t client_memory_window_bytes(const struct client_memory *memory);

#endif
