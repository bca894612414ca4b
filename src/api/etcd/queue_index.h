/*
 * queue_index.h - the waiters of a lock in the order of their arrival, so that finding one doesn't scan the queue.
 *
 * The store orders keys by name, and wait_queue.h by create revision. An index is a cache of the second order, which each
 * member derives from its own store when it is asked. Writes don't pay for it.
 *
 * An index lists every waiter that was created up to its revision and still exists. It may list deleted ones, so each entry
 * is checked against the store before it is returned. To learn of newer waiters, it reads the store's changes since its
 * revision, or scans the queue if that is shorter. So a query costs O(log n) plus the changes since the last one, amortized.
 * Only the first query of a queue on each member costs O(n log n).
 */
#ifndef CORACLE_API_ETCD_QUEUE_INDEX_H
#define CORACLE_API_ETCD_QUEUE_INDEX_H

#include "api/api.h"

/* A member keeps the indexes of this many queues, and prefers long ones. */
#define QUEUE_INDEXES_MAX 64u

/* These take the queue's prefix (wait_queue_prefix). They return NULL if there is no such waiter. The record is borrowed
   until the store changes. Among waiters of one revision, the one with the smaller key is first. */
const struct store_record *queue_index_first(struct api *api, struct bytes prefix);
/* Returns the last waiter that was created before revision `created`. */
const struct store_record *queue_index_before(struct api *api, struct bytes prefix, store_revision created);

/* Frees api->queue_indexes. */
void queue_indexes_free(struct api *api);

#endif
