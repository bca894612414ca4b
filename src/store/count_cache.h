/*
 * count_cache.h - remembers how many keys some ranges had at past revisions. Such a count never changes, and the cache
 * affects only the cost of a request. range_count.h says why it is needed.
 */
#ifndef CORACLE_STORE_COUNT_CACHE_H
#define CORACLE_STORE_COUNT_CACHE_H

#include "store/store_request.h"

struct count_cache;

/* Replaces the oldest entry, and copies the span. Allocates *cache if it is NULL. */
void count_cache_add(struct count_cache **cache, const struct range_span *span, store_revision revision,
                     uint64_t count);

/* Finds the range with the fewest keys that is `span`, or extends it at one end. Sets *count to its count, and *surplus
   to the part outside `span`, which is borrowed until the next addition. Returns false if there is none, or if `cache`
   is NULL. */
bool count_cache_find(const struct count_cache *cache, const struct range_span *span, store_revision revision,
                      uint64_t *count, struct range_span *surplus);

void count_cache_free(struct count_cache *cache); /* may be NULL */

#endif
