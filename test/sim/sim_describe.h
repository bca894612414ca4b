/*
 * sim_describe.h - describes a simulated cluster in words, for whoever investigates a failed seed.
 */
#ifndef CORACLE_SIM_DESCRIBE_H
#define CORACLE_SIM_DESCRIBE_H

#include "test/sim/sim_draw.h"

/* Writes one line with the settings that were drawn from the seed. `admission` says how nodes are allowed to join. */
void sim_describe_drawn(const struct sim_run_options *options, const struct sim_cluster *cluster, const char *admission,
                        char *out, size_t size);

/* Appends the current state of each node. Every line begins with a newline, so the text can follow an error message. */
void sim_describe_nodes(struct sim_cluster *cluster, struct buffer *out);

#endif
