/* The work budget of a loop iteration, and the order in which clients are served once it is exhausted. */
#include "server/scheduler.h"

#include "../unit.h"
#include "base/mem.h"

static struct scheduler scheduler;
static struct flow light, greedy, other;

static int open_scheduler(void **state)
{
    (void)state;
    scheduler_init(&scheduler);
    flow_init(&light);
    flow_init(&greedy);
    flow_init(&other);
    return 0;
}

static int close_scheduler(void **state)
{
    (void)state;
    scheduler_remove(&scheduler, &light);
    scheduler_remove(&scheduler, &greedy);
    scheduler_remove(&scheduler, &other);
    return 0;
}

static void work_for(struct flow *flow, uint64_t work)
{
    uint64_t begun = scheduler_work(&scheduler);
    work_add(work);
    scheduler_charge(&scheduler, flow, begun);
}

static void postpone(struct flow *flow, uint64_t request)
{
    scheduler_postpone(&scheduler, flow, &(struct kv_result){.request = request});
}

/* Serves the next deferred request, which costs `work`, and returns its number. Returns 0 if there is none. */
static uint64_t serve_next(uint64_t work)
{
    struct flow *flow;
    struct kv_result result;
    if (!scheduler_next(&scheduler, &flow, &result)) return 0;
    work_for(flow, work);
    return result.request;
}

TEST_WITH(an_iteration_has_one_budget_for_all, open_scheduler, close_scheduler)
{
    assert_int_equal(scheduler_budget(&scheduler, &greedy), ITERATION_WORK_MAX);
    work_for(&greedy, ITERATION_WORK_MAX / 2);
    work_add(ITERATION_WORK_MAX / 4);
    scheduler_charge_common(&scheduler, ITERATION_WORK_MAX / 4);
    assert_int_equal(scheduler_budget(&scheduler, &greedy), ITERATION_WORK_MAX / 4);
    work_for(&greedy, ITERATION_WORK_MAX);
    assert_int_equal(scheduler_budget(&scheduler, &greedy), 0);
    /* Clients with little recent work share a reserve, until they have exhausted it. */
    assert_int_equal(scheduler_budget(&scheduler, &light), ITERATION_LIGHT_WORK_MAX);
    work_for(&other, ITERATION_LIGHT_WORK_MAX);
    assert_int_equal(scheduler_budget(&scheduler, &light), 0);
    scheduler_begin_drain(&scheduler);
    assert_false(scheduler_next_iteration(&scheduler));
    assert_int_equal(scheduler_budget(&scheduler, &greedy), ITERATION_WORK_MAX);
}

/* A greedy client sent a hundred requests before the light client's first. The light client is still served first. */
TEST_WITH(light_clients_come_first, open_scheduler, close_scheduler)
{
    work_for(&greedy, 2 * ITERATION_WORK_MAX);
    for (uint64_t i = 1; i <= 100; i++) postpone(&greedy, i);
    postpone(&light, 1001);
    postpone(&light, 1002);
    /* A new request is queued behind the client's deferred ones, even if there is budget left. */
    assert_int_equal(scheduler_budget(&scheduler, &light), 0);
    scheduler_begin_drain(&scheduler);
    assert_int_equal(serve_next(1), 1001);
    assert_int_equal(serve_next(1), 1002);
    for (uint64_t i = 1; i <= 3; i++) assert_int_equal(serve_next(ITERATION_POSTPONED_WORK_MIN / 3 + 1), i);
    assert_int_equal(serve_next(1), 0); /* the budget for deferred requests is exhausted */
    assert_true(scheduler_next_iteration(&scheduler));
    scheduler_begin_drain(&scheduler);
    assert_int_equal(serve_next(1), 4);
    assert_true(scheduler_next_iteration(&scheduler));
}

/* Busy clients make progress too, however many light clients there are. */
TEST_WITH(no_client_starves, open_scheduler, close_scheduler)
{
    work_for(&greedy, ITERATION_WORK_MAX);
    for (uint64_t i = 1; i <= 20; i++) {
        postpone(&greedy, i);
        postpone(i % 2 == 0 ? &light : &other, 100 + i);
    }
    scheduler_begin_drain(&scheduler);
    unsigned greedy_count = 0;
    for (unsigned i = 0; i < 12; i++) greedy_count += serve_next(1) <= 20;
    assert_int_equal(greedy_count, 3);
}

/* A client that reschedules itself while it is served runs in the next loop iteration. Otherwise a client that polls
   would never let the iteration end. */
TEST_WITH(a_rescheduled_client_runs_in_the_next_iteration, open_scheduler, close_scheduler)
{
    postpone(&light, 1);
    postpone(&light, 2);
    scheduler_begin_drain(&scheduler);
    assert_int_equal(serve_next(1), 1);
    postpone(&light, 3);
    postpone(&other, 4);
    assert_int_equal(serve_next(1), 2);
    assert_int_equal(serve_next(1), 0);
    assert_true(scheduler_next_iteration(&scheduler));
    scheduler_begin_drain(&scheduler);
    assert_int_equal(serve_next(1), 4);
    assert_int_equal(serve_next(1), 3);
    assert_int_equal(serve_next(1), 0);
    assert_false(scheduler_next_iteration(&scheduler));
}

/* The client's deferred outcomes are freed. */
TEST_WITH(a_removed_client_leaves_the_queue, open_scheduler, close_scheduler)
{
    struct kv_outcome *outcome = mem_alloc_zero(sizeof *outcome);
    struct kv_result result = {.request = 1, .outcome = outcome};
    scheduler_postpone(&scheduler, &greedy, &result);
    assert_null(result.outcome);
    postpone(&light, 2);
    scheduler_remove(&scheduler, &greedy);
    scheduler_begin_drain(&scheduler);
    assert_int_equal(serve_next(1), 2);
    assert_int_equal(serve_next(1), 0);
}

/* Three clients send JSON bodies that each take far longer than all budgets together. */
TEST_WITH(an_overrun_leaves_one_step_for_each_iteration, open_scheduler, close_scheduler)
{
    work_for(&greedy, FLOW_OVERRUN_WORK + 1);
    assert_int_equal(scheduler_budget(&scheduler, &light), 0);
    postpone(&other, 1);
    postpone(&light, 2);

    for (uint64_t request = 1; request <= 2; request++) {
        scheduler_begin_drain(&scheduler);
        assert_int_equal(serve_next(FLOW_OVERRUN_WORK + 1), request);
        assert_int_equal(serve_next(1), 0);
        scheduler_next_iteration(&scheduler);
        assert_int_equal(scheduler_budget(&scheduler, &greedy), 0);
    }

    scheduler_begin_drain(&scheduler);
    scheduler_next_iteration(&scheduler);
    assert_int_equal(scheduler_budget(&scheduler, &light), ITERATION_WORK_MAX);
}
