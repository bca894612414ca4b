/* A member measures the duration of its steps with the monotonic clock. */

#include "../harness/requests.h"
#include "../unit.h"
#include "replog/host/member_internal.h"

/* Both clocks advance by their `leap` each time that they are read. */
static struct {
    time_ns now, wall, wall_leap, precise, precise_leap;
} clocks;

static time_ns read_now(struct loop *loop)
{
    (void)loop;
    return clocks.now;
}

static time_ns read_wall_clock(struct loop *loop)
{
    (void)loop;
    return clocks.wall += clocks.wall_leap;
}

static time_ns read_precise_now(struct loop *loop)
{
    (void)loop;
    return clocks.precise += clocks.precise_leap;
}

static void ignore_work(void *user, uint64_t work)
{
    (void)user, (void)work;
}

static uint64_t count_slow_steps(time_ns wall_leap, time_ns precise_leap)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 1});
    member_id id = harness_elect(harness);
    clocks.now = harness->now;
    clocks.wall_leap = wall_leap;
    clocks.precise_leap = precise_leap;

    struct loop_operations operations = {
        .now = read_now, .wall_clock = read_wall_clock, .precise_now = read_precise_now};
    struct loop loop = {.operations = &operations};
    struct member_config config;
    member_config_defaults(&config);
    struct member member = {.config = &config,
                            .ports = {.loop = &loop, .logger = &logger_none},
                            .handler = &(struct member_handler){.worked = ignore_work},
                            .replog = harness->members[id].replog};
    member_step(&member, &(struct replog_event){.type = REPLOG_TICK});

    replog_effects_free(&member.effects);
    harness_free(harness);
    return member.stats.slow_applies;
}

TEST(test_a_jump_of_the_wall_clock_is_not_a_slow_step)
{
    assert_int_equal(count_slow_steps(3600 * TIME_NS_PER_S, 0), 0);
}

TEST(test_a_slow_step_is_counted)
{
    assert_int_equal(count_slow_steps(0, TIME_NS_PER_S), 1);
}
