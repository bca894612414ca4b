/*
 * sim_backup.h - a simulated client that downloads backups, in either format, and loads their keys.
 *
 * A download may fail. It is a violation if one that succeeds doesn't load, or lacks a revision that some member had
 * applied before it began. The client has no user, so it is denied while authentication is enabled.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_BACKUP_H
#define CORACLE_SIM_CLIENTS_SIM_BACKUP_H

#include "store/store_snapshot.h"
#include "test/sim/clients/sim_caller.h"
#include "test/sim/sim_cluster.h"

struct sim_backup {
    struct sim_cluster *cluster;
    struct sim_caller caller;
    bool is_downloading, own_format;
    store_revision revision_min;
    struct buffer file;
    struct store *store;
    struct store_loader *loader;
};

/* The struct must not move until it is freed. */
void sim_backup_init(struct sim_backup *backup, struct sim_cluster *cluster, const struct client_endpoint *endpoints,
                     uint32_t endpoint_count);
void sim_backup_free(struct sim_backup *backup);
/* Starts a download, unless one is in progress. */
void sim_backup_begin(struct sim_backup *backup);

#endif
