/*
 * lease_queue.h - a binary min-heap of leases, ordered by when their next checkpoint or expiry is due. Each lease
 * stores its own position (lease->heap_slot). The heap needs 16 bytes per lease, and doesn't own the leases.
 */
#ifndef CORACLE_KV_LEASE_QUEUE_H
#define CORACLE_KV_LEASE_QUEUE_H

#include "store/store_leases.h"

struct lease_due {
    time_ns due;
    struct lease *lease;
};

/* A zeroed struct is an empty queue. */
struct lease_queue {
    struct lease_due *items;
    uint32_t count, capacity;
};

/* Removes all leases and frees the memory. Leaves lease->heap_slot unchanged. */
void lease_queue_free(struct lease_queue *queue);

/* These three functions build a heap in O(n): reserve capacity in an empty queue, add all leases, and call
   lease_queue_order once. No other function may be called in between. */
void lease_queue_reserve(struct lease_queue *queue, uint32_t count);
void lease_queue_add_unordered(struct lease_queue *queue, struct lease *lease, time_ns due);
void lease_queue_order(struct lease_queue *queue);

/* Returns the lease that is due first, or NULL if the queue is empty. The pointer is valid until the queue changes. */
const struct lease_due *lease_queue_first(const struct lease_queue *queue);
/* The lease must not be in the queue yet. Adding, moving and removing a lease take O(log n). */
void lease_queue_add(struct lease_queue *queue, struct lease *lease, time_ns due);
/* The lease must be in the queue. */
void lease_queue_move(struct lease_queue *queue, struct lease *lease, time_ns due);
void lease_queue_remove(struct lease_queue *queue, struct lease *lease);
static inline bool lease_queue_has(const struct lease *lease)
{
    return lease->heap_slot != 0;
}
time_ns lease_queue_due(const struct lease_queue *queue, const struct lease *lease);

#endif
