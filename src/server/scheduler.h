/*
 * scheduler.h - fair scheduling: divides the work for clients among the turns of the loop, and among the clients.
 *
 * Each turn has one budget, in units of base/work.h, for requests, answers, streams, and the entries that the replog
 * applies. Work beyond the budget is postponed to the end of this turn, or to a later one. Each
 * connection is a flow:
 *
 *     flows that had little work lately ──▶ A  B  C     one result for each, then the next for each;
 *     busy flows                        ──▶ D  E        while both kinds wait, one result in four is for one of these
 *
 * So nobody has to wait until all requests of others are answered. The wait is a turn or two, and the time for work that
 * can't be divided. Such work is limited where it is done, to about WORK_STEP_MAX, or to TXN_WORK_MAX in a transaction.
 *
 * Postponed results of one flow keep their order. A read that was postponed is answered from the current store, which is
 * never older than what was requested.
 */
#ifndef CORACLE_SERVER_SCHEDULER_H
#define CORACLE_SERVER_SCHEDULER_H

#include <sys/queue.h>

#include "base/work.h"
#include "kv/kv.h"

/* The budget of a turn, about 8 ms. */
#define ITERATION_WORK_MAX (8u * WORK_STEP_MAX)
/* An additional budget for flows that had little work lately. */
#define ITERATION_LIGHT_WORK_MAX (2u * WORK_STEP_MAX)
/* The least work that is done for postponed results at the end of a turn, even if the budget was used up before. */
#define ITERATION_POSTPONED_WORK_MIN (2u * WORK_STEP_MAX)
/* A flow that had more work than this within a second counts as busy. */
#define FLOW_LIGHT_WORK_MAX WORK_STEP_MAX
/* Parsing a large JSON body can't be divided, and may exceed all budgets. After a step of this size, only postponed
   results get work until the next loop iteration has ended, so that heartbeats wait for one such step, not for three. */
#define FLOW_OVERRUN_WORK (4u * ITERATION_WORK_MAX)

struct postponed_result;

struct flow {
    TAILQ_ENTRY(flow) in_queue;
    STAILQ_HEAD(, postponed_result) postponed;
    uint64_t recent_work; /* in this second; the owner resets it */
    uint64_t origin;      /* set by the owner; see struct caller */
    /* Whose share of the node's connections and memory the connection takes up (caller_owner). 0 for a guest
       (clients.h). */
    uint64_t owner;
    enum flow_queue { FLOW_IDLE, FLOW_IS_LIGHT, FLOW_IS_BUSY, FLOW_IS_NEXT } queue;
};

struct scheduler {
    uint64_t common_work; /* work so far that was done for no particular flow */
    uint64_t work_left, light_left;
    uint64_t postponed_left;  /* the budget for postponed results at the end of the turn */
    uint64_t number;          /* counts ends of turns */
    uint32_t delivered_count; /* postponed results that were passed on in this turn */
    bool is_draining;
    bool overran;                                  /* see FLOW_OVERRUN_WORK */
    TAILQ_HEAD(flow_list, flow) light, busy, next; /* next: flows whose results are due in the next turn */
};

void scheduler_init(struct scheduler *scheduler);
void flow_init(struct flow *flow);
/* Removes a flow that ends, and drops its postponed results. */
void scheduler_remove(struct scheduler *scheduler, struct flow *flow);

/* Returns true if the flow had more than a little work lately. */
static inline bool flow_is_busy(const struct flow *flow)
{
    return flow->recent_work > FLOW_LIGHT_WORK_MAX;
}

/* Counts the work for a flow since `begun`, which is an earlier result of scheduler_work. Returns the amount. */
uint64_t scheduler_charge(struct scheduler *scheduler, struct flow *flow, uint64_t begun);
uint64_t scheduler_work(const struct scheduler *scheduler);
/* Counts work for no particular flow, such as the replog's work when it applies the requests of many. */
void scheduler_charge_common(struct scheduler *scheduler, uint64_t work);
/* Returns how much work may be done for the flow at once. 0 means that it has to wait, because the turn's budget is used
   up, or because the flow has postponed results. */
uint64_t scheduler_budget(const struct scheduler *scheduler, const struct flow *flow);
/* Puts off a result to a later time. Its outcome is moved. */
void scheduler_postpone(struct scheduler *scheduler, struct flow *flow, struct kv_result *result);

/* For the end of a turn: call scheduler_begin_drain, then scheduler_next until it returns false. The caller owns the outcome of
   *result. Flows may be removed between two calls. Results that are postponed meanwhile wait for the next turn. */
void scheduler_begin_drain(struct scheduler *scheduler);
bool scheduler_next(struct scheduler *scheduler, struct flow **flow, struct kv_result *result);
/* Begins the next turn. Returns true if results are waiting for it. */
bool scheduler_next_iteration(struct scheduler *scheduler);

#endif
