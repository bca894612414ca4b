/*
 * sim_writer.h - a client that puts one key again and again, to show whether some nodes serve, and where writes end up.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_WRITER_H
#define CORACLE_SIM_CLIENTS_SIM_WRITER_H

#include "test/sim/clients/sim_rest.h"
#include "test/sim/sim_cluster.h"

#define SIM_WRITER_PREFIX "writer/"

struct sim_writer {
    struct sim_cluster *cluster;
    struct sim_loop loop;
    struct net *net;
    struct sim_rest rest;
    struct sim_event next;
    char key[32];
    bool is_acknowledged; /* a put has succeeded since sim_writer_start */
};

/* The struct must not move until it is freed. No other process may have the number `process`. */
void sim_writer_init(struct sim_writer *writer, struct sim_cluster *cluster, unsigned process);
void sim_writer_free(struct sim_writer *writer);

/* Starts to put SIM_WRITER_PREFIX + `key` through some of `nodes`: the cluster's nodes or its clones. `through` has one
   bit for each, and must not be 0. */
void sim_writer_start(struct sim_writer *writer, const char *key, const struct sim_node *nodes, uint32_t through);
/* Abandons the request in flight. */
void sim_writer_stop(struct sim_writer *writer);
/* Returns true if the node runs and has applied a put of the current key. */
bool sim_writer_has_reached(const struct sim_writer *writer, const struct sim_node *node);

#endif
