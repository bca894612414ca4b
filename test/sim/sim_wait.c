#include "test/sim/sim_wait.h"

#include "test/sim/sim_describe.h"

bool sim_wait_until(const struct sim_wait *wait, time_ns limit, bool (*condition)(void *user), void *user)
{
    struct sim_world *world = wait->cluster->world;
    time_ns end = world->now + limit;
    while (world->now < end) {
        if (wait->cluster->checker.violated || wait->workload->violated || condition(user)) return true;
        time_ns until = world->now + SIM_WAIT_POLL_INTERVAL;
        while (sim_world_step(world, until) && !wait->cluster->checker.violated && !wait->workload->violated) {}
    }
    return condition(user);
}

static bool never(void *user)
{
    (void)user;
    return false;
}

void sim_wait_sleep(const struct sim_wait *wait, time_ns duration)
{
    sim_wait_until(wait, duration, never, NULL);
}

void sim_wait_report_stuck(const struct sim_wait *wait, enum sim_failure_class failure_class, const char *format, ...)
{
    wait->report->outcome = SIM_RUN_STUCK;
    wait->report->failure_class = failure_class;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(wait->report->text, sizeof wait->report->text, format, arguments);
    va_end(arguments);
}

void sim_wait_describe_nodes(const struct sim_wait *wait)
{
    struct buffer nodes = {0};
    sim_describe_nodes(wait->cluster, &nodes);
    size_t at = strlen(wait->report->text);
    snprintf(wait->report->text + at, sizeof wait->report->text - at, "%.*s", (int)nodes.size,
             (const char *)nodes.data);
    buffer_free(&nodes);
}

void sim_wait_report_violation(const struct sim_wait *wait, enum sim_failure_class failure_class, const char *text)
{
    wait->report->outcome = SIM_RUN_VIOLATED;
    wait->report->failure_class = failure_class;
    snprintf(wait->report->text, sizeof wait->report->text, "%s", text);
    sim_wait_describe_nodes(wait);
}

bool sim_wait_is_violated(const struct sim_wait *wait)
{
    const struct sim_checker *checker = &wait->cluster->checker;
    if (checker->violated) {
        sim_wait_report_violation(wait, checker->failure_class, checker->text);
    } else if (wait->workload->violated) {
        sim_wait_report_violation(wait, SIM_FAILURE_DATA, wait->workload->text);
    }
    return checker->violated || wait->workload->violated;
}

bool sim_wait_require(const struct sim_wait *wait, enum sim_failure_class failure_class, time_ns limit,
                      bool (*condition)(void *user), void *user, const char *format, ...)
{
    bool holds = sim_wait_until(wait, limit, condition, user);
    if (sim_wait_is_violated(wait)) return false;
    if (holds) return true;

    char problem[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(problem, sizeof problem, format, arguments);
    va_end(arguments);
    sim_wait_report_stuck(wait, failure_class, "%s (waited %lld s)", problem, (long long)(limit / TIME_NS_PER_S));
    sim_wait_describe_nodes(wait);
    return false;
}
