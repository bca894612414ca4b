/*
 * sim_watchers.h - simulated clients that watch ranges of keys. Their events are compared with the changes that
 * happened (sim_changes.h).
 *
 * A watcher starts now, in the past, in the future, or after it has listed the range (sim_listing.h). Some ask for
 * filters, previous values or fragments. A watcher reads slowly at times. If its stream breaks, it resumes through
 * another node. Every message is checked when it arrives:
 *
 *   - over all streams of one watcher, the events are the changes of the range, in order, each exactly once. They
 *     contain the values, and the previous values if these were requested and aren't compacted;
 *   - a revision is split over messages only as fragments, and only if the watcher asked for them;
 *   - a progress notification comes after all events up to its revision;
 *   - a watcher is canceled only if the next revision that it needs is compacted;
 *   - a watcher that resumes from before a fork gets past the fork only by being canceled.
 *
 * Some watchers also request compactions at times.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_WATCHERS_H
#define CORACLE_SIM_CLIENTS_SIM_WATCHERS_H

#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"
#include "test/sim/clients/sim_listing.h"

#define SIM_WATCHERS_MAX 8u

struct sim_watchers;

struct sim_watcher {
    struct sim_caller caller;
    struct sim_watchers *all;
    struct bytes key, range_end; /* static; the range as in a request */
    bool wants_previous, no_put, no_delete, fragments, notifies;
    bool lists;   /* lists the range before it watches */
    bool listing; /* is listing now */
    struct sim_listing list;
    struct client_call *stream;
    struct arena arena;
    bool switch_endpoint; /* the next stream goes through another node */
    bool requested;       /* the watch was requested on this stream */
    bool created;         /* the server confirmed the watch */
    bool paused;          /* has stopped reading from its connection */
    bool in_flight;       /* a compaction request is in flight */
    /* All changes before this revision were received, or weren't requested. 0 if the watch starts with the next change,
       whatever its revision is. */
    store_revision next;
    uint32_t at;         /* index in the list of changes: all earlier ones were received or aren't in the range */
    store_revision seen; /* the highest revision in any response */
};

struct sim_watchers {
    struct sim_world *world;
    struct sim_checker *checker; /* receives violations */
    const struct sim_changes *changes;
    struct sim_watcher watchers[SIM_WATCHERS_MAX];
    unsigned count;
    bool active, compact;
    uint64_t events, resumed, cancelled, notified, listed;
};

/* The watchers' processes are numbered from `process` on. If `compact` is set, they also request compactions. */
void sim_watchers_init(struct sim_watchers *watchers, struct sim_world *world, struct sim_net *network,
                       struct sim_checker *checker, const struct sim_changes *changes, unsigned process, unsigned count,
                       bool compact, const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_watchers_free(struct sim_watchers *watchers);
void sim_watchers_run(struct sim_watchers *watchers);
/* Stops the random actions. Watchers keep their watches, and reopen them only if they break. */
void sim_watchers_quiet(struct sim_watchers *watchers);
/* Ends all watches. After another sim_watchers_run, each resumes with its next revision. */
void sim_watchers_end(struct sim_watchers *watchers);
/* Returns true if each watcher has received everything. */
bool sim_watchers_are_current(const struct sim_watchers *watchers);

#endif
