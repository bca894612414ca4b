/*
 * patience.h - decides whether a member that can't serve rejects a request at once, or lets it wait as etcd would.
 *
 * A quick rejection sends a client to another member. But without a majority there is none, and clients rely on etcd's
 * silence: Patroni would repeat its watch without a pause, and use up its retries early. So a request is rejected once.
 * A client that sends it again has found no better member, and may wait. enum caller_patience has the exceptions.
 */
#ifndef CORACLE_SERVER_PATIENCE_H
#define CORACLE_SERVER_PATIENCE_H

#include "http/http1.h"
#include "kv/permissions.h"

/* A request counts as repeated within this time. That allows for a wait at each of the other members. */
#define PATIENCE_REPEAT_TIME (15 * TIME_NS_PER_S)

/* The recent requests. Zero-initialize it. A request that is displaced by another one is only rejected once more. */
struct patience {
    struct recent_request {
        uint64_t hash;
        time_ns at;
    } recent[1024];
};

/* Classifies a client of the etcd interface by the headers of its request. Never returns CALLER_RETURNED. */
enum caller_patience patience_of_client(const struct http1_header *headers, size_t count);

/* Notes a request that has reached an unavailable member. Returns CALLER_RETURNED if it is repeated, and otherwise
   CALLER_UNTRIED. `origin` identifies the sender. */
enum caller_patience patience_note_request(struct patience *patience, uint64_t origin, struct bytes path,
                                           struct bytes body, time_ns now);

#endif
