/*
 * sim_loop.h - implements port/loop.h for one simulated process: clocks, timer, loop iterations and entropy.
 *
 * A loop iteration batches the events that reach the process within a short time. It ends immediately or up to
 * SIM_ITERATION_NS_MAX later, so that batches of all sizes occur. Each process's clock has its own drift and a random
 * origin. The wall clock may jump; the monotonic clock never does.
 */
#ifndef CORACLE_SIM_PORTS_SIM_LOOP_H
#define CORACLE_SIM_PORTS_SIM_LOOP_H

#include "port/loop.h"
#include "test/sim/sim_world.h"

#define SIM_ITERATION_NS_MAX ((time_ns)100 * 1000)
/* The maximum clock drift in either direction, in parts per million. */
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
/* Detaches the process: it receives no events until the next attach. Also advances its monotonic clock by a random
   amount. */
void sim_loop_detach(struct sim_loop *loop);

/* Moves the wall clock forward or back. */
void sim_loop_jump(struct sim_loop *loop, time_ns by);

#endif
