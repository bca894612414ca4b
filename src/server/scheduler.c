#include "server/scheduler.h"

#include "base/check.h"
#include "base/mem.h"

/* While busy flows (connections that have caused much work recently) are waiting, they get at least one in BUSY_SHARE
   of the postponed results that are delivered. */
#define BUSY_SHARE 4u

struct postponed_result {
    STAILQ_ENTRY(postponed_result) next;
    uint64_t due; /* the first loop iteration in which the result may be delivered */
    struct kv_result result;
};

void scheduler_init(struct scheduler *scheduler)
{
    *scheduler = (struct scheduler){.work_left = ITERATION_WORK_MAX, .light_left = ITERATION_LIGHT_WORK_MAX};
    TAILQ_INIT(&scheduler->light);
    TAILQ_INIT(&scheduler->busy);
    TAILQ_INIT(&scheduler->next);
}

void flow_init(struct flow *flow)
{
    *flow = (struct flow){.queue = FLOW_IDLE};
    STAILQ_INIT(&flow->postponed);
}

static struct flow_list *scheduler_list_of(struct scheduler *scheduler, enum flow_queue queue)
{
    CHECK(queue != FLOW_IDLE);
    return queue == FLOW_IS_LIGHT ? &scheduler->light : queue == FLOW_IS_BUSY ? &scheduler->busy : &scheduler->next;
}

static void dequeue_flow(struct scheduler *scheduler, struct flow *flow)
{
    if (flow->queue != FLOW_IDLE) TAILQ_REMOVE(scheduler_list_of(scheduler, flow->queue), flow, in_queue);
    flow->queue = FLOW_IDLE;
}

/* Moves the flow to the tail of its queue, or removes it if it has no postponed results. */
static void requeue_flow(struct scheduler *scheduler, struct flow *flow)
{
    dequeue_flow(scheduler, flow);
    if (STAILQ_EMPTY(&flow->postponed)) return;
    bool is_due = STAILQ_FIRST(&flow->postponed)->due <= scheduler->number;
    flow->queue = !is_due ? FLOW_IS_NEXT : flow_is_busy(flow) ? FLOW_IS_BUSY : FLOW_IS_LIGHT;
    TAILQ_INSERT_TAIL(scheduler_list_of(scheduler, flow->queue), flow, in_queue);
}

static struct kv_result pop_postponed_result(struct flow *flow)
{
    struct postponed_result *postponed = STAILQ_FIRST(&flow->postponed);
    struct kv_result result = postponed->result;
    STAILQ_REMOVE_HEAD(&flow->postponed, next);
    mem_free(postponed);
    return result;
}

void scheduler_remove(struct scheduler *scheduler, struct flow *flow)
{
    while (!STAILQ_EMPTY(&flow->postponed)) kv_outcome_free(pop_postponed_result(flow).outcome);
    dequeue_flow(scheduler, flow);
}

static void reduce_budget(uint64_t *left, uint64_t work)
{
    *left -= work < *left ? work : *left;
}

static void spend_work_budget(struct scheduler *scheduler, uint64_t work)
{
    reduce_budget(scheduler->work_left > 0 ? &scheduler->work_left : &scheduler->light_left, work);
    if (scheduler->is_draining) reduce_budget(&scheduler->postponed_left, work);
}

uint64_t scheduler_work(const struct scheduler *scheduler)
{
    return work_done() - scheduler->common_work;
}

uint64_t scheduler_charge(struct scheduler *scheduler, struct flow *flow, uint64_t begun)
{
    uint64_t work = scheduler_work(scheduler) - begun;
    flow->recent_work += work;
    scheduler->client_work += work;
    spend_work_budget(scheduler, work);
    if (work > FLOW_OVERRUN_WORK) {
        scheduler->overran = true;
        scheduler->work_left = scheduler->light_left = 0;
    }
    return work;
}

void scheduler_charge_common(struct scheduler *scheduler, uint64_t work)
{
    scheduler->common_work += work;
    spend_work_budget(scheduler, work);
}

uint64_t scheduler_budget(const struct scheduler *scheduler, const struct flow *flow)
{
    if (flow->queue != FLOW_IDLE) return 0;
    return scheduler->work_left > 0 || flow_is_busy(flow) ? scheduler->work_left : scheduler->light_left;
}

void scheduler_postpone(struct scheduler *scheduler, struct flow *flow, struct kv_result *result)
{
    struct postponed_result *postponed = mem_alloc(sizeof *postponed);
    *postponed = (struct postponed_result){.due = scheduler->number + scheduler->is_draining, .result = *result};
    result->outcome = NULL;
    STAILQ_INSERT_TAIL(&flow->postponed, postponed, next);
    if (flow->queue == FLOW_IDLE) requeue_flow(scheduler, flow);
}

void scheduler_begin_drain(struct scheduler *scheduler)
{
    CHECK(!scheduler->is_draining);
    scheduler->is_draining = true;
    scheduler->delivered_count = 0;
    scheduler->postponed_left =
        scheduler->work_left > ITERATION_POSTPONED_WORK_MIN ? scheduler->work_left : ITERATION_POSTPONED_WORK_MIN;
}

bool scheduler_next(struct scheduler *scheduler, struct flow **flow, struct kv_result *result)
{
    if (scheduler->postponed_left == 0) return false;
    struct flow *light = TAILQ_FIRST(&scheduler->light), *busy = TAILQ_FIRST(&scheduler->busy);
    bool takes_busy = busy != NULL && (light == NULL || scheduler->delivered_count % BUSY_SHARE == BUSY_SHARE - 1);
    *flow = takes_busy ? busy : light;
    if (*flow == NULL) return false;
    scheduler->delivered_count++;
    *result = pop_postponed_result(*flow);
    requeue_flow(scheduler, *flow);
    return true;
}

bool scheduler_next_iteration(struct scheduler *scheduler)
{
    scheduler->is_draining = false;
    scheduler->number++;
    scheduler->client_work = 0;
    scheduler->work_left = scheduler->overran ? 0 : ITERATION_WORK_MAX;
    scheduler->light_left = scheduler->overran ? 0 : ITERATION_LIGHT_WORK_MAX;
    scheduler->overran = false;
    while (!TAILQ_EMPTY(&scheduler->next)) requeue_flow(scheduler, TAILQ_FIRST(&scheduler->next));
    return !TAILQ_EMPTY(&scheduler->light) || !TAILQ_EMPTY(&scheduler->busy);
}
