/*
 * loop.h - the port for clocks, the timer and the event loop.
 *
 * In each iteration, the loop delivers all ready events (received bytes, completions, the timer), and then calls
 * `iteration_end` once before it sleeps. `iteration_end` does the work that these events share, such as one disk write
 * and one send for all requests of the iteration. Batches therefore grow with the load.
 *
 * Implementations: os/loop.c (libuv); test/sim/sim_world.c (simulated).
 */
#ifndef CORACLE_PORT_LOOP_H
#define CORACLE_PORT_LOOP_H

#include "base/types.h"

struct loop {
    const struct loop_operations *operations;
};

struct loop_handler {
    void (*timer)(void *user); /* called when the timer expires, which also clears it */
    void (*iteration_end)(void *user);
};

struct loop_operations {
    /* Returns the monotonic time, which is constant within a loop iteration. */
    time_ns (*now)(struct loop *loop);
    /* Returns the monotonic time, without caching it. Use it to measure durations within a loop iteration. */
    time_ns (*precise_now)(struct loop *loop);
    /* Returns the wall-clock time since the Unix epoch. It may jump, so never use it to measure durations. */
    time_ns (*wall_clock)(struct loop *loop);
    /* Returns the CPU time that all threads of the process have used. It takes a system call. NULL if it is unknown, as
       in the simulator. */
    time_ns (*cpu_time)(struct loop *loop);
    /* Sets the deadline of the handler's single timer, replacing the previous one. TIME_NS_NEVER clears the timer. */
    void (*set_timer)(struct loop *loop, time_ns deadline);
    void (*attach)(struct loop *loop, const struct loop_handler *handler, void *user);
    /* Stops the loop after the current iteration. A node calls this to exit (node/context.h). */
    void (*stop)(struct loop *loop);
    /* Fills `data` with random bytes from the operating system. */
    void (*entropy)(struct loop *loop, void *data, size_t size);
};

static inline time_ns loop_now(struct loop *loop)
{
    return loop->operations->now(loop);
}
static inline time_ns loop_precise_now(struct loop *loop)
{
    return loop->operations->precise_now(loop);
}
static inline time_ns loop_wall_clock(struct loop *loop)
{
    return loop->operations->wall_clock(loop);
}
static inline time_ns loop_cpu_time(struct loop *loop)
{
    return loop->operations->cpu_time != NULL ? loop->operations->cpu_time(loop) : 0;
}
static inline void loop_set_timer(struct loop *loop, time_ns deadline)
{
    loop->operations->set_timer(loop, deadline);
}
static inline void loop_attach(struct loop *loop, const struct loop_handler *handler, void *user)
{
    loop->operations->attach(loop, handler, user);
}
static inline void loop_stop(struct loop *loop)
{
    loop->operations->stop(loop);
}
static inline void loop_entropy(struct loop *loop, void *data, size_t size)
{
    loop->operations->entropy(loop, data, size);
}

#endif
