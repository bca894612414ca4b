/*
 * rejections.h - counts the requests that were rejected at a limit, and the connections that were closed at one
 * (docs/reference/limits.md). For each limit, it remembers which client is rejected most, for the log and for `doctor`.
 *
 * That client is found by Boyer and Moore's majority vote. If no client has a majority, it is just one of the rejected.
 */
#ifndef CORACLE_API_STATUS_REJECTIONS_H
#define CORACLE_API_STATUS_REJECTIONS_H

#include "api/status/load.h"
#include "base/logger.h"
#include "base/timer.h"

#define REJECTIONS_LOG_PAUSE (10 * TIME_NS_PER_S)
/* A series of rejections ends after this long without one. It is worth reporting once it has this many. */
#define REJECTIONS_SERIES_GAP (60 * TIME_NS_PER_S)
#define REJECTIONS_SERIES_MIN 10u

/* Member reports carry these numbers, so add new ones at the end. */
enum limit {
    LIMIT_CONNECTIONS,
    LIMIT_MEMORY, /* the memory that connections use */
    LIMIT_REQUESTS,
    LIMIT_WATCHES, /* a new watch had to wait for that memory */
    LIMIT_LEASES,
    LIMIT_LOGINS,
    LIMIT_QUOTA,
    LIMIT_PREFIX_QUOTA,
    LIMIT_MEMORY_FULL,
    LIMIT_DISK_FULL,
    LIMIT_REQUEST_SIZE,
    LIMIT_TXN_OPS,
    LIMIT_COST,    /* the keys that a request visits, and the size of its response */
    LIMIT_STREAMS, /* the calls of one connection */
    LIMIT_SNAPSHOTS,
    LIMIT_HANDSHAKES,
    LIMIT_COUNT
};

/* Returns the label of coracle_over_budget_total, a static string. */
const char *limit_name(enum limit limit);
/* Appends what an operator can do if honest clients exceed the limit. `as_etcd` selects the flags of `coracle etcd`. */
void limit_append_remedy(enum limit limit, bool as_etcd, struct buffer *out);

struct rejection_tally {
    uint64_t count;
    struct load_client client; /* all zero if unknown */
    uint32_t votes;
};

/* Zero-initialize it. */
struct rejections {
    uint64_t totals[LIMIT_COUNT];
    time_ns now; /* of the last tick */
    bool has_unlogged;
    struct timer log_pause, series_ends[LIMIT_COUNT];
    struct rejection_tally unlogged[LIMIT_COUNT], series[LIMIT_COUNT];
};

/* `client` is copied, and may be NULL if it is unknown. */
void rejections_add(struct rejections *rejections, enum limit limit, const struct load_client *client, uint64_t count);
/* Call it in each loop iteration. Logs at most one line for each limit per REJECTIONS_LOG_PAUSE. */
void rejections_tick(struct rejections *rejections, time_ns now, struct logger *logger, bool as_etcd);
/* Returns the longest current series that has a client and is worth reporting, or NULL. The result is borrowed. */
const struct rejection_tally *rejections_find_series(const struct rejections *rejections, enum limit *out);

#endif
