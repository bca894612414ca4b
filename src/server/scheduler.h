/*
 * scheduler.h - fair scheduling: divides client work among loop iterations and among connections.
 *
 * Each iteration has one budget, in the units of base/work.h, for requests, responses, streams and applying log
 * entries. Work beyond the budget is postponed to the end of the iteration, or to a later one. Each connection is a
 * flow, which is light or busy depending on its recent work:
 *
 *      light flows ──▶ A  B  C     round robin within each queue, one result at a time;
 *      busy flows  ──▶ D  E        if both queues are nonempty, busy flows get one result in four
 *
 * So a client never waits for another client's entire backlog, only for an iteration or two plus one indivisible step.
 * Such steps are bounded where they run, to about WORK_STEP_MAX, or to TXN_WORK_MAX for a transaction.
 *
 * The postponed results of a flow stay in order. A postponed read is served from the current store, which is never
 * older than its read index.
 */
#ifndef CORACLE_SERVER_SCHEDULER_H
#define CORACLE_SERVER_SCHEDULER_H

#include <sys/queue.h>

#include "base/work.h"
#include "kv/kv.h"

/* The work budget of one loop iteration, about 8 ms. */
#define ITERATION_WORK_MAX (8u * WORK_STEP_MAX)
/* An additional budget per iteration, only for light flows: connections that have caused little work recently. */
#define ITERATION_LIGHT_WORK_MAX (2u * WORK_STEP_MAX)
/* The minimum budget for postponed results at the end of an iteration, even if the main budget is exhausted. */
#define ITERATION_POSTPONED_WORK_MIN (2u * WORK_STEP_MAX)
/* A flow (connection) that has caused more work than this in the current second counts as busy; otherwise it is
   light. */
#define FLOW_LIGHT_WORK_MAX WORK_STEP_MAX
/* An indivisible step, such as parsing a large JSON body, might exceed all budgets. If a step costs more than this, the
   budgets are set to 0 for this iteration and the next, except for ITERATION_POSTPONED_WORK_MIN. This pause keeps a
   series of such steps from delaying Raft heartbeats. */
#define FLOW_OVERRUN_WORK (4u * ITERATION_WORK_MAX)

struct flow {
    TAILQ_ENTRY(flow) in_queue;
    STAILQ_HEAD(, postponed_result) postponed;
    uint64_t recent_work; /* work caused in the current second; reset by the periodic sweep of connections */
    uint64_t origin;      /* the host at the other end, which may be a proxy; see struct caller */
    /* The user or client host that this connection's work is charged to (caller_owner). 0 until the connection
       is authenticated (see "guest" in connections.h). */
    uint64_t owner;
    uint64_t password; /* for authenticator.c: a digest of the password that was last accepted here */
    enum flow_queue { FLOW_IDLE, FLOW_IS_LIGHT, FLOW_IS_BUSY, FLOW_IS_NEXT } queue;
};

struct scheduler {
    uint64_t common_work; /* total work that wasn't charged to a flow */
    uint64_t client_work; /* charged to flows in this iteration */
    uint64_t work_left, light_left;
    uint64_t postponed_left;  /* the budget for postponed results at the end of the iteration */
    uint64_t number;          /* the number of completed iterations */
    uint32_t delivered_count; /* postponed results delivered in this iteration */
    bool is_draining;
    bool overran; /* see FLOW_OVERRUN_WORK */
    /* `next` has the flows whose results are due only in the next iteration */
    TAILQ_HEAD(flow_list, flow) light, busy, next;
};

void scheduler_init(struct scheduler *scheduler);
void flow_init(struct flow *flow);
/* Removes the flow of a closed connection, and drops its postponed results. */
void scheduler_remove(struct scheduler *scheduler, struct flow *flow);

/* Returns true if the flow's recent work exceeds FLOW_LIGHT_WORK_MAX. */
static inline bool flow_is_busy(const struct flow *flow)
{
    return flow->recent_work > FLOW_LIGHT_WORK_MAX;
}

/* Charges to the flow the work done since `begun`, an earlier value of scheduler_work. Returns that amount. */
uint64_t scheduler_charge(struct scheduler *scheduler, struct flow *flow, uint64_t begun);
uint64_t scheduler_work(const struct scheduler *scheduler);
/* Charges work that belongs to no single flow, such as applying log entries. */
void scheduler_charge_common(struct scheduler *scheduler, uint64_t work);
/* Returns how much work may be done for the flow now. Returns 0 if the iteration's budget is exhausted, or if the flow
   has postponed results. */
uint64_t scheduler_budget(const struct scheduler *scheduler, const struct flow *flow);
/* Queues a result for later delivery. Takes ownership of result->outcome. */
void scheduler_postpone(struct scheduler *scheduler, struct flow *flow, struct kv_result *result);

/* These two functions deliver the postponed results. At the end of an iteration, call scheduler_begin_drain, and then
   scheduler_next until it returns false. The caller owns result->outcome. Flows may be removed between the calls. A
   result that is postponed during this loop is due in the next iteration. */
void scheduler_begin_drain(struct scheduler *scheduler);
bool scheduler_next(struct scheduler *scheduler, struct flow **flow, struct kv_result *result);
/* Resets the budgets for the next iteration. Returns true if postponed results are due in it. */
bool scheduler_next_iteration(struct scheduler *scheduler);

#endif
