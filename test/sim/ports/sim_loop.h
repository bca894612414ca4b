/*
 * sim_loop.h - implements port/loop.h for one simulated process: its clock, its timer, the ends of its turns, its
 * random numbers.
 *
 * A turn collects what happens to the process within a short time. The turn ends at once or up to SIM_ITERATION_NS_MAX
 * later, so batches of all sizes occur. The clock of each process has its own rate and a random start. The wall clock
 * may jump, but the monotonic clock doesn't, as on a machine whose time is set.
 */
#ifndef CORACLE_SIM_PORTS_SIM_LOOP_H
#define CORACLE_SIM_PORTS_SIM_LOOP_H

#include "port/loop.h"
#include "test/sim/sim_world.h"

#define SIM_ITERATION_NS_MAX ((time_ns)100 * 1000)
/* The most that a clock may run too fast or too slow, in millionths. */
#define SIM_DRIFT_PPM_MAX 500

struct sim_loop {
    struct loop loop;
    struct sim_world *world;
    unsigned process;
    const struct loop_handler *handler;
    void *user;
    struct sim_event timer;
    struct sim_event iteration_event;
    struct random random;
    struct random entropy_random;
    time_ns offset;
    time_ns wall_offset; /* sum of all jumps of the wall clock */
    int64_t drift_ppm;
    bool stopped;
    void (*iteration_ended)(void *user, unsigned process); /* for checkers; NULL if there are none */
    void *iteration_ended_user;
};

void sim_loop_init(struct sim_loop *loop, struct sim_world *world, unsigned process);
/* Ends the process: nothing happens to it until the next attach. After a restart, its monotonic clock has another
   value, further ahead. */
void sim_loop_detach(struct sim_loop *loop);

/* Moves the wall clock forward or back. */
void sim_loop_jump(struct sim_loop *loop, time_ns by);

#endif
