/*
 * sim_live_copy.h - copies a node's files one after the other, in small parts, while the node runs, as `cp -r` does.
 *
 * The copy ends early, without a result, if the node's process ends: a new process may remove files that the old one
 * kept for the copy. It also does if a file has vanished from a full disk, where a node can't keep it (wal.h); `cp`
 * fails then. If a file vanishes from another disk, that is the node's fault, and the copy continues without the file.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_LIVE_COPY_H
#define CORACLE_SIM_FAULTS_SIM_LIVE_COPY_H

#include "test/sim/sim_cluster.h"

#define SIM_LIVE_COPY_FILES_MAX 256u

struct sim_live_copy {
    struct sim_cluster *cluster;
    struct random random;
    struct sim_event next;
    void (*done)(struct sim_live_copy *live_copy); /* the files are on the disk of the cluster's copy */
    unsigned node;
    uint64_t starts;    /* the number of the node's starts when the copy began */
    bool disk_was_full; /* at some time since the copy began; whoever fills the disk sets it */
    char *paths[SIM_LIVE_COPY_FILES_MAX];
    unsigned path_count;
    uint64_t offset; /* in the last one of `paths` */
};

void sim_live_copy_init(struct sim_live_copy *live_copy, struct sim_cluster *cluster,
                        void (*done)(struct sim_live_copy *live_copy));
void sim_live_copy_free(struct sim_live_copy *live_copy);
/* Returns false if the copier is busy, or if the cluster's copy is running. The node must be up. */
bool sim_live_copy_begin(struct sim_live_copy *live_copy, unsigned node);

#endif
