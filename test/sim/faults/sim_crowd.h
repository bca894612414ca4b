/*
 * sim_crowd.h - a crowd of clients with one address or user, beside a greedy client whose writes expire in the log.
 *
 * It runs on a new cluster with a small backlog, after the rest of the seed, which it therefore doesn't change. All
 * clients of the crowd connect at once, log in if there are users, and watch one key. Each gets a lease, puts, reads and
 * renews. Then the leader or all nodes are killed, and all clients do that again. Meanwhile, the greedy client puts
 * large values through every node, and at once copies them many times, with short deadlines.
 *
 * Beside the checks of sim_checker.h:
 *
 *   - no client of the crowd is rejected or loses its lease, and each one finishes;
 *   - no call or watch fails at all before the first crash;
 *   - each watcher gets every version of the key, once and in order;
 *   - what a leader has appended and not yet applied adds a bounded size to the store. That is measured in the store,
 *     and not taken from the leader's accounts.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_CROWD_H
#define CORACLE_SIM_FAULTS_SIM_CROWD_H

#include "test/sim/sim_cluster.h"

/* Runs in a new `world`, which is borrowed. If a check fails, returns false with its class and a text. */
bool sim_crowd_run(struct sim_world *world, unsigned node_count, struct sim_log_counts *logged,
                   enum sim_failure_class *failure_class, char *text, size_t text_bytes);

#endif
