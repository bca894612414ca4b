/*
 * awaited_requests.h - tracks the asynchronous requests of client calls (struct awaited_request, api/api.h). Authorizes
 * each request, submits it to the replog, and delivers the result to the call if the call still exists.
 *
 * This node's copy of the users and roles may be stale. So in two cases the node waits for a read barrier and
 * authorizes the request again (a "recheck"): before it denies a request, and before it executes one that no other
 * member checks (a snapshot or a leadership transfer). All other requests are authorized a second time anyway: commands
 * when they are applied, reads when the response is built, and membership changes and lease renewals by the leader.
 *
 * Results that exceed the loop iteration's work budget are postponed (scheduler.h).
 */
#ifndef CORACLE_SERVER_AWAITED_REQUESTS_H
#define CORACLE_SERVER_AWAITED_REQUESTS_H

#include <sys/queue.h>

#include "api/api.h"
#include "base/shares.h"
#include "base/timer.h"
#include "port/crypto.h"
#include "port/loop.h"
#include "server/scheduler.h"

/* A request number that this module never allocates, so the server can use it for a request of its own. This module
   ignores results with this number. */
#define AWAITED_REQUESTS_UNUSED_NUMBER 1u

/* Submits a request to the replog or to the password hasher. Never called for API_YIELD or API_SLEEP. Takes
   ownership of a proposal's command. A returned error becomes the request's result. */
typedef enum error (*awaited_requests_handler)(void *user, uint64_t number, const struct awaited_request *request);

/* What is known about a call's newest proposal, even if the result hasn't been delivered. */
struct last_proposal {
    uint64_t number; /* while it is in flight; otherwise 0 */
    bool has_succeeded;
    store_revision revision; /* if it has succeeded */
};

/* The handle of one awaited request, embedded in the struct that waits for the result. The request is in flight while
   `number` isn't 0. To initialize it, set `flow` (borrowed) and `on_result`, and zero the other fields. */
struct pending {
    uint64_t number;
    struct bytes key; /* the prefetch_key of a read; otherwise empty */
    struct flow *flow;
    struct load_call *load; /* of the call; may be NULL */
    bool needs_store;       /* the call may read the store once it has the result */
    bool is_password;
    struct load_client *hashed_for;      /* a reference, from submitting a password until its CPU time is counted */
    struct buffer *hash_out;             /* that of an API_HASH_PASSWORD in flight; otherwise NULL */
    struct last_proposal *last_proposal; /* of its group, or NULL; borrowed */
    struct timer wakeup;                 /* set while an API_SLEEP is in `sleepers` */
    TAILQ_ENTRY(pending) in_sleepers;
    /* Called once, unless the request was canceled. May submit another request. */
    void (*on_result)(struct pending *pending, const struct kv_result *result);
};

/* What the password hasher (port/crypto.h) reports for API_HASH_PASSWORD or API_CHECK_PASSWORD. */
struct password_result {
    uint64_t request; /* the request's number */
    enum error error;
    const char *hash; /* borrowed; used only if API_HASH_PASSWORD has succeeded */
    time_ns cpu_time; /* what the request took on the hasher's thread */
};

struct request_slot;

struct awaited_requests {
    struct api *api;             /* borrowed */
    struct passwords *passwords; /* borrowed; if the owner sets it, canceled requests leave its queue */
    struct loop *loop;           /* borrowed; the owner must set it if callers have a load_call, or sleep */
    awaited_requests_handler submit;
    void *user;
    struct request_slot *slots;
    uint32_t capacity, first_free, count;
    TAILQ_HEAD(, recheck) rechecks; /* requests that wait to be authorized again, in the order of their read barriers */
    TAILQ_HEAD(, follower) followers;       /* proposals that wait for the result of another one */
    TAILQ_HEAD(, delayed_proposal) delayed; /* the earliest is first */
    size_t delayed_bytes;
    struct shares recheck_shares; /* the memory of `rechecks`, accounted per client */
    struct scheduler scheduler;
    TAILQ_HEAD(sleepers, pending) sleepers;       /* the earliest wakeup is first */
    LIST_HEAD(, abandoned_hash) abandoned_hashes; /* canceled too late to leave the queue of `passwords` */
};

void awaited_requests_init(struct awaited_requests *requests, struct api *api, awaited_requests_handler submit,
                           void *user);
/* Drops the requests that are still in flight, without calling their callbacks. */
void awaited_requests_free(struct awaited_requests *requests);

/* Submits a request, and takes ownership of a proposal's command. `pending` must have no request in flight. `pending`,
   and the request's prefetch_key or hash_out, are borrowed until the result arrives or the request is canceled. */
void awaited_requests_submit(struct awaited_requests *requests, struct pending *pending,
                             const struct awaited_request *request);
/* Discards the future result of the request in flight, if any. The request itself might still take effect. */
void awaited_requests_cancel(struct awaited_requests *requests, struct pending *pending);
/* Delivers the result of a submitted request, unless it was canceled. May take ownership of result->outcome. */
void awaited_requests_complete(struct awaited_requests *requests, struct kv_result *result);
/* The same for a password. The hash goes to the request's hash_out, so the call's kv_result has only the error. The CPU
   time counts for the client, even if that has left. */
void awaited_requests_complete_password(struct awaited_requests *requests, const struct password_result *result);
/* Prefetches into the CPU cache the first key that each of these reads will return (store_prefetch). Pass the results
   that will be delivered next, at most STORE_PREFETCH_MAX. */
void awaited_requests_prefetch(const struct awaited_requests *requests, const struct kv_result *results,
                               uint32_t count);
/* Delivers the next result that the scheduler has postponed. Call it between scheduler_begin_drain and
   scheduler_next_iteration. The results of API_YIELD are always postponed, as are the errors of requests that were
   rejected on submission. Returns false if no result is due, or if the work budget is exhausted. */
bool awaited_requests_complete_postponed(struct awaited_requests *requests);

/* Postpones the results of the API_SLEEP requests whose time has passed, and submits the delayed proposals that are due.
   Call it by awaited_requests_deadline. */
void awaited_requests_wake(struct awaited_requests *requests, time_ns now);
time_ns awaited_requests_deadline(const struct awaited_requests *requests);
/* Submits all delayed proposals now. Call it when the shutdown begins. */
void awaited_requests_end_delays(struct awaited_requests *requests);

/* ---- request groups: any number of concurrent requests of one call ---- */

/* To initialize a group, set the first four fields and zero the others. The group must not move in memory while it has
   requests. */
struct request_group {
    struct awaited_requests *requests;
    struct flow *flow;
    void (*on_result)(void *user, uint64_t tag, const struct kv_result *result);
    void *user;
    LIST_HEAD(, grouped_request) in_flight;
    struct last_proposal last_proposal;
};

void request_group_submit(struct request_group *group, const struct awaited_request *request);
/* Cancels all requests of the group. */
void request_group_cancel(struct request_group *group);

#endif
