#include "test/sim/ports/sim_loop.h"

#include "base/check.h"

#define WALL_CLOCK_START ((time_ns)1700000000 * TIME_NS_PER_S)

static struct sim_loop *sim_loop_of(struct loop *loop)
{
    return CONTAINER_OF(loop, struct sim_loop, loop);
}

/* Returns time * numerator / denominator without an intermediate overflow. Both factors are at most about a million. */
static time_ns scale(time_ns time, int64_t numerator, int64_t denominator)
{
    return time / denominator * numerator + time % denominator * numerator / denominator;
}

static time_ns to_local(const struct sim_loop *loop, time_ns world_time)
{
    return loop->offset + world_time + scale(world_time, loop->drift_ppm, 1000000);
}

/* Returns the earliest simulated time at which the node's clock reads `local`. */
static time_ns to_world(const struct sim_loop *loop, time_ns local)
{
    time_ns world_time = scale(local - loop->offset, 1000000, 1000000 + loop->drift_ppm);
    while (to_local(loop, world_time) < local) world_time++;
    return world_time;
}

static time_ns loop_operation_now(struct loop *loop)
{
    return to_local(sim_loop_of(loop), sim_loop_of(loop)->world->now);
}

static time_ns loop_operation_wall_clock(struct loop *loop)
{
    return WALL_CLOCK_START + sim_loop_of(loop)->wall_offset + sim_loop_of(loop)->world->now;
}

static void loop_operation_set_timer(struct loop *port, time_ns deadline)
{
    struct sim_loop *loop = sim_loop_of(port);
    if (deadline == TIME_NS_NEVER) {
        sim_world_cancel(loop->world, &loop->timer);
        return;
    }
    time_ns at = to_world(loop, deadline);
    if (at < loop->world->now) at = loop->world->now;
    if (sim_event_scheduled(&loop->timer) && loop->timer.at == at) return;
    sim_world_schedule(loop->world, &loop->timer, at);
}

static void touched(void *user)
{
    struct sim_loop *loop = user;
    if (loop->handler == NULL || loop->stopped || sim_event_scheduled(&loop->iteration_event)) return;
    if (loop->process >= SIM_NODES_MAX) { /* clients don't batch events */
        loop->handler->iteration_end(loop->user);
        return;
    }
    time_ns delay = 0;
    if (random_chance(&loop->random, 400)) delay = (time_ns)random_below(&loop->random, (uint64_t)SIM_ITERATION_NS_MAX);
    sim_world_schedule(loop->world, &loop->iteration_event, loop->world->now + delay);
}

static void loop_operation_attach(struct loop *port, const struct loop_handler *handler, void *user)
{
    struct sim_loop *loop = sim_loop_of(port);
    loop->handler = handler;
    loop->user = user;
    loop->stopped = false;
    if (handler == NULL) return;
    loop->world->touched[loop->process] = touched;
    loop->world->touched_user[loop->process] = loop;
    touched(loop);
}

static void loop_operation_stop(struct loop *port)
{
    sim_loop_of(port)->stopped = true;
}

static void loop_operation_entropy(struct loop *port, void *data, size_t size)
{
    struct sim_loop *loop = sim_loop_of(port);
    uint8_t *at = data;
    while (size > 0) {
        uint64_t value = random_u64(&loop->entropy_random);
        size_t part = size < sizeof value ? size : sizeof value;
        memcpy(at, &value, part);
        at += part;
        size -= part;
    }
}

static const struct loop_operations operations = {
    .now = loop_operation_now,
    .precise_now = loop_operation_now,
    .wall_clock = loop_operation_wall_clock,
    .set_timer = loop_operation_set_timer,
    .attach = loop_operation_attach,
    .stop = loop_operation_stop,
    .entropy = loop_operation_entropy,
};

static void timer_event(struct sim_event *event)
{
    struct sim_loop *loop = CONTAINER_OF(event, struct sim_loop, timer);
    CHECK(loop->handler != NULL);
    loop->handler->timer(loop->user);
}

static void on_iteration_end(struct sim_event *event)
{
    struct sim_loop *loop = CONTAINER_OF(event, struct sim_loop, iteration_event);
    CHECK(loop->handler != NULL);
    loop->handler->iteration_end(loop->user);
    if (loop->iteration_ended != NULL) loop->iteration_ended(loop->iteration_ended_user, loop->process);
}

void sim_loop_init(struct sim_loop *loop, struct sim_world *world, unsigned process)
{
    CHECK(process < SIM_PROCESSES_MAX);
    *loop = (struct sim_loop){.loop.operations = &operations, .world = world, .process = process};
    loop->timer = (struct sim_event){.run = timer_event, .kind = SIM_EVENT_TIMER, .process = (uint16_t)process};
    loop->iteration_event =
        (struct sim_event){.run = on_iteration_end, .kind = SIM_EVENT_ITERATION_END, .process = (uint16_t)process};
    sim_world_random(world, "loop", process, &loop->random);
    sim_world_random(world, "entropy", process, &loop->entropy_random);
    loop->offset = (time_ns)random_below(&loop->random, 1000000) * TIME_NS_PER_MS;
    loop->drift_ppm = (int64_t)random_below(&loop->random, 2 * SIM_DRIFT_PPM_MAX + 1) - SIM_DRIFT_PPM_MAX;
}

void sim_loop_detach(struct sim_loop *loop)
{
    sim_world_cancel(loop->world, &loop->timer);
    sim_world_cancel(loop->world, &loop->iteration_event);
    loop->handler = NULL;
    loop->world->touched[loop->process] = NULL; /* its memory may be freed before the last event of the process */
    loop->offset += (time_ns)random_below(&loop->random, 1000) * TIME_NS_PER_MS;
}

void sim_loop_jump(struct sim_loop *loop, time_ns by)
{
    loop->wall_offset += by;
    if (loop->wall_offset < -WALL_CLOCK_START) loop->wall_offset = -WALL_CLOCK_START;
}
