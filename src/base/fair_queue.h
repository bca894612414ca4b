/*
 * fair_queue.h - an intrusive queue in which owners take turns (round robin; RFC 970).
 *
 * Each owner's items stay in order. An owner whose first item can't be served keeps its position, and delays nobody else.
 */
#ifndef CORACLE_BASE_FAIR_QUEUE_H
#define CORACLE_BASE_FAIR_QUEUE_H

#include <stdbool.h>
#include <sys/queue.h>

#include "base/hash_table.h"

struct fair_item {
    struct fair_item *next;
};

/* A zeroed struct is valid and empty. It owns memory only while it has items, and must not be moved then. */
struct fair_queue {
    TAILQ_HEAD(, fair_lane) lanes; /* one for each owner that has items */
    struct hash_table by_owner;
    uint32_t count; /* of items */
};

/* Returns true if it has taken the item, which it may have freed. It must not change the queue. */
typedef bool fair_queue_taker(struct fair_item *item, void *user);

/* Borrows the item until it is taken. An owner without other items gets the last turn, or the next one if `is_urgent`.
   `seed` hashes the owners, and must always be the same. */
void fair_queue_push(struct fair_queue *queue, struct fair_item *item, uint64_t owner, bool is_urgent, uint64_t seed);
/* Offers each owner's first item in turn, until `take` has declined one of each owner. */
void fair_queue_serve(struct fair_queue *queue, fair_queue_taker *take, void *user);
/* Offers every item once. */
void fair_queue_sweep(struct fair_queue *queue, fair_queue_taker *take, void *user);

#endif
