#include "server/scheduler.h"

#include "base/check.h"
#include "base/mem.h"

/* One in BUSY_SHARE postponed results is for a busy client, if one is waiting. */
#define BUSY_SHARE 4u

struct postponed_result {
    STAILQ_ENTRY(postponed_result) next;
    uint64_t due; /* the number of the turn in which it is due */
    struct kv_result result;
};

void scheduler_init(struct scheduler *scheduler)
{
    *scheduler = (struct scheduler){.work_left = TURN_WORK_MAX, .little_left = TURN_LITTLE_WORK_MAX};
    TAILQ_INIT(&scheduler->little);
    TAILQ_INIT(&scheduler->busy);
    TAILQ_INIT(&scheduler->next);
}

void flow_init(struct flow *flow)
{
    *flow = (struct flow){.place = FLOW_IDLE};
    STAILQ_INIT(&flow->postponed);
}

static struct flow_list *list_of(struct scheduler *scheduler, enum flow_place place)
{
    CHECK(place != FLOW_IDLE);
    return place == FLOW_HAD_LITTLE ? &scheduler->little : place == FLOW_IS_BUSY ? &scheduler->busy : &scheduler->next;
}

static void stand_back(struct scheduler *scheduler, struct flow *flow)
{
    if (flow->place != FLOW_IDLE) TAILQ_REMOVE(list_of(scheduler, flow->place), flow, in_turn);
    flow->place = FLOW_IDLE;
}

/* Puts the flow at the end of its queue, if anything of it is waiting. */
static void stand_in_line(struct scheduler *scheduler, struct flow *flow)
{
    stand_back(scheduler, flow);
    if (STAILQ_EMPTY(&flow->postponed)) return;
    bool is_due = STAILQ_FIRST(&flow->postponed)->due <= scheduler->number;
    flow->place = !is_due ? FLOW_IS_NEXT : flow_is_busy(flow) ? FLOW_IS_BUSY : FLOW_HAD_LITTLE;
    TAILQ_INSERT_TAIL(list_of(scheduler, flow->place), flow, in_turn);
}

static struct kv_result take_first(struct flow *flow)
{
    struct postponed_result *response = STAILQ_FIRST(&flow->postponed);
    struct kv_result result = response->result;
    STAILQ_REMOVE_HEAD(&flow->postponed, next);
    mem_free(response);
    return result;
}

void scheduler_remove(struct scheduler *scheduler, struct flow *flow)
{
    while (!STAILQ_EMPTY(&flow->postponed)) kv_outcome_free(take_first(flow).outcome);
    stand_back(scheduler, flow);
}

static void reduce(uint64_t *left, uint64_t work)
{
    *left -= work < *left ? work : *left;
}

static void spend(struct scheduler *scheduler, uint64_t work)
{
    reduce(scheduler->work_left > 0 ? &scheduler->work_left : &scheduler->little_left, work);
    if (scheduler->is_ending) reduce(&scheduler->postponed_left, work);
}

uint64_t scheduler_work(const struct scheduler *scheduler)
{
    return work_done() - scheduler->common_work;
}

uint64_t scheduler_charge(struct scheduler *scheduler, struct flow *flow, uint64_t begun)
{
    uint64_t work = scheduler_work(scheduler) - begun;
    flow->recent_work += work;
    spend(scheduler, work);
    if (work > FLOW_OVERRUN_WORK) {
        scheduler->overran = true;
        scheduler->work_left = scheduler->little_left = 0;
    }
    return work;
}

void scheduler_charge_common(struct scheduler *scheduler, uint64_t work)
{
    scheduler->common_work += work;
    spend(scheduler, work);
}

uint64_t scheduler_budget(const struct scheduler *scheduler, const struct flow *flow)
{
    if (flow->place != FLOW_IDLE) return 0;
    return scheduler->work_left > 0 || flow_is_busy(flow) ? scheduler->work_left : scheduler->little_left;
}

void scheduler_postpone(struct scheduler *scheduler, struct flow *flow, struct kv_result *result)
{
    struct postponed_result *response = mem_alloc(sizeof *response);
    *response = (struct postponed_result){.due = scheduler->number + scheduler->is_ending, .result = *result};
    result->outcome = NULL;
    STAILQ_INSERT_TAIL(&flow->postponed, response, next);
    if (flow->place == FLOW_IDLE) stand_in_line(scheduler, flow);
}

void scheduler_end_begin(struct scheduler *scheduler)
{
    CHECK(!scheduler->is_ending);
    scheduler->is_ending = true;
    scheduler->answered = 0;
    scheduler->postponed_left =
        scheduler->work_left > TURN_POSTPONED_WORK_MIN ? scheduler->work_left : TURN_POSTPONED_WORK_MIN;
}

bool scheduler_next(struct scheduler *scheduler, struct flow **flow, struct kv_result *result)
{
    if (scheduler->postponed_left == 0) return false;
    struct flow *little = TAILQ_FIRST(&scheduler->little), *busy = TAILQ_FIRST(&scheduler->busy);
    bool takes_busy = busy != NULL && (little == NULL || scheduler->answered % BUSY_SHARE == BUSY_SHARE - 1);
    *flow = takes_busy ? busy : little;
    if (*flow == NULL) return false;
    scheduler->answered++;
    *result = take_first(*flow);
    stand_in_line(scheduler, *flow);
    return true;
}

bool scheduler_end(struct scheduler *scheduler)
{
    scheduler->is_ending = false;
    scheduler->number++;
    scheduler->work_left = scheduler->overran ? 0 : TURN_WORK_MAX;
    scheduler->little_left = scheduler->overran ? 0 : TURN_LITTLE_WORK_MAX;
    scheduler->overran = false;
    while (!TAILQ_EMPTY(&scheduler->next)) stand_in_line(scheduler, TAILQ_FIRST(&scheduler->next));
    return !TAILQ_EMPTY(&scheduler->little) || !TAILQ_EMPTY(&scheduler->busy);
}
