/*
 * sim_live_copy.h - copies the files of a running node one by one, in small chunks, like `cp -r`.
 *
 * The copy is aborted if the node's process exits, because a new process may remove files that the old one retained for
 * the copy. It is also aborted, as `cp` would be, if a file vanishes from a full disk, where the node can't retain it
 * (wal.h). A file that vanishes from a disk with free space is a bug in the node, so the copy continues without it.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_LIVE_COPY_H
#define CORACLE_SIM_FAULTS_SIM_LIVE_COPY_H

#include "test/sim/sim_cluster.h"

#define SIM_LIVE_COPY_FILES_MAX 256u

struct sim_live_copy;
/* Called when all files are on the disk of the node's clone, or the copy is aborted. May begin the next copy. */
typedef void sim_live_copy_ended(struct sim_live_copy *live_copy, bool is_complete);

struct sim_live_copy {
    struct sim_cluster *cluster;
    struct random random;
    struct sim_event next;
    sim_live_copy_ended *ended;
    unsigned node;
    uint64_t starts;    /* the number of the node's starts when the copy began */
    bool disk_was_full; /* at any time during the copy; set by the code that fills the disk */
    char *paths[SIM_LIVE_COPY_FILES_MAX];
    unsigned path_count;
    uint64_t offset; /* in the last one of `paths` */
};

void sim_live_copy_init(struct sim_live_copy *live_copy, struct sim_cluster *cluster, sim_live_copy_ended *ended);
/* The node must be up, its clone must be down, and no copy may be in progress. */
void sim_live_copy_begin(struct sim_live_copy *live_copy, unsigned node);
/* Abandons the copy in progress, if any, without a callback. */
void sim_live_copy_stop(struct sim_live_copy *live_copy);

#endif
