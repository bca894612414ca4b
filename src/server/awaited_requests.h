/*
 * awaited_requests.h - what calls wait for (struct awaited_request in api/api.h): checks the caller's permissions, passes
 * the request on to the replog, and the result back to the call, unless the call has ended.
 *
 * This member may have missed a change of the users. So if it would refuse a request, or if it carries the request out
 * alone, it waits for a read barrier, and checks again. All other requests are checked again by others: commands when
 * they are applied, reads when they are answered, and changes of the members and renewals of leases by the leader.
 *
 * Results come fairly (scheduler.h): if the turn's budget is used up, they are postponed.
 */
#ifndef CORACLE_SERVER_LOG_REQUESTS_H
#define CORACLE_SERVER_LOG_REQUESTS_H

#include <sys/queue.h>

#include "api/api.h"
#include "server/scheduler.h"

/* No awaited request ever has this number, so the server can use it for a request of its own. Its result is ignored. */
#define AWAITED_REQUESTS_UNUSED_NUMBER 1u

/* Passes a request on to the replog, or to another part of the server that has the result. `request` may be anything
   but API_YIELD. Its command is moved. If an error is returned, it is the result. */
typedef enum error (*awaited_requests_handler)(void *user, uint64_t number, const struct awaited_request *request);

/* A part of the struct that waits. A request is under way while the number isn't 0. The owner sets `flow`, which is
   borrowed, and `answered`. The other fields begin as zero. */
struct pending {
    uint64_t number;
    struct bytes key; /* from awaited_request */
    struct flow *flow;
    /* Called once, unless the request was forgotten. The function may submit another one. */
    void (*on_result)(struct pending *pending, const struct kv_result *result);
};

struct request_slot;
struct recheck;

struct awaited_requests {
    struct api *api; /* borrowed */
    awaited_requests_handler submit;
    void *user;
    struct request_slot *slots;
    uint32_t capacity, first_free, count;
    TAILQ_HEAD(, recheck) rechecks; /* in the order of their barriers */
    struct shares recheck_shares;   /* their bytes, by owner */
    struct scheduler scheduler;
};

void awaited_requests_init(struct awaited_requests *requests, struct api *api, awaited_requests_handler submit,
                           void *user);
/* Forgets the requests that are still under way. */
void awaited_requests_free(struct awaited_requests *requests);

/* Submits a request. `pending` must not have one under way. `pending` and request->key are borrowed until the result, or
   until the request was forgotten. */
void awaited_requests_submit(struct awaited_requests *requests, struct pending *pending,
                             const struct awaited_request *request);
/* Drops the result that is still to come. Does nothing if no request is under way. */
void awaited_requests_cancel(struct awaited_requests *requests, struct pending *pending);
/* Takes the result for the number that the handler got. Passes it on if somebody still waits for it. The outcome may be
   taken. */
void awaited_requests_complete(struct awaited_requests *requests, struct kv_result *result);
/* Makes the CPU fetch the keys with which these answers begin (store_prefetch). These must be the next answers, at most
   STORE_PREFETCH_MAX. */
void awaited_requests_prefetch(const struct awaited_requests *requests, const struct kv_result *results,
                               uint32_t count);
/* Called at the end of a turn, between scheduler_begin_drain and scheduler_next_iteration. Passes the next postponed result on. The
   results of API_YIELD, and errors of the handler, come only from here. Returns false if nothing waits, or if the budget
   is used up. */
bool awaited_requests_complete_postponed(struct awaited_requests *requests);

/* ---- groups: any number of requests of one call ---- */

struct grouped_request;

/* Set the first four fields. `in_flight` begins as zero. The group must not move while it has requests. */
struct request_group {
    struct awaited_requests *requests;
    struct flow *flow;
    void (*on_result)(void *user, uint64_t tag, const struct kv_result *result);
    void *user;
    LIST_HEAD(, grouped_request) in_flight;
};

void request_group_submit(struct request_group *group, const struct awaited_request *request);
/* Forgets all requests of the group. */
void request_group_cancel(struct request_group *group);

#endif
