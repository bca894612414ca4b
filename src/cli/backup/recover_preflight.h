/*
 * recover_preflight.h - checks the inputs of a recovery before its plan is printed or run. Nothing is changed.
 *
 * The functions print each problem, and return false if there is one.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_PREFLIGHT_H
#define CORACLE_CLI_BACKUP_RECOVER_PREFLIGHT_H

#include "cli/run/local_cluster.h"
#include "store/store.h"

/* The data that are to be restored. */
struct recovery_source {
    char *path;     /* absolute, or an S3 URL; NULL if the data are a member's; owned */
    char *key_file; /* absolute, or NULL; owned */
    bool is_archive;
    store_revision revision;
    uint64_t cluster_id;     /* that had these data; 0 if it isn't known */
    uint64_t saved_bytes;    /* the size of a backup that has to be made first; else 0 */
    uint64_t restored_bytes; /* about the size of one member's files after the restore */
};

/* Reads all that a restore of this backup or archive would read. `key_file` may be NULL. `revision` is 0 for the newest
   state. `out` begins as zero, and has to be freed after a failure, too. */
bool preflight_read_backup(const char *path, const char *key_file, store_revision revision,
                           struct recovery_source *out);
/* Does the same for the files of the member with these settings, which may run. */
bool preflight_read_member(const char *config_file, struct recovery_source *out);
void recovery_source_free(struct recovery_source *source);

/* Checks that each node can be restored and started: its settings, name, members, permissions and free space. */
bool preflight_check_local_cluster(const struct local_cluster *cluster, const struct recovery_source *source);

#endif
