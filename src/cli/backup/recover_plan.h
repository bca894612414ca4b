/*
 * recover_plan.h - builds the shell commands that recover a cluster, for each host, and checks that they can succeed.
 * Nothing is executed here.
 *
 * If a surviving member can continue with its files, the plan is one command (recover_node.h). Otherwise all nodes are
 * restored from one file. So are those of a local cluster (`coracle cluster`), which thus gets all its members back.
 *
 * No command deletes data. Old directories are renamed, and only after the new data is complete in a staging directory
 * next to them.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_PLAN_H
#define CORACLE_CLI_BACKUP_RECOVER_PLAN_H

#include "cli/backup/recover_survey.h"
#include "cli/run/local_cluster.h"

/*
 * The preflight functions check a recovery's inputs before its plan is printed or run. They change nothing, print each
 * problem, and return false if there is one.
 */

/* The data to restore. */
struct recovery_source {
    char *path;     /* owned; an absolute path or an S3 URL; NULL if the source is a member */
    char *key_file; /* absolute, or NULL; owned */
    bool is_archive;
    store_revision revision;
    uint64_t cluster_id;  /* the source's cluster; 0 if unknown */
    uint64_t saved_bytes; /* the size of the backup that the plan first takes of a member's files; 0 if it takes none */
    uint64_t restored_bytes; /* the estimated size of one member's files after the restore */
};

/* Reads everything that a restore of this backup or archive would read. `key_file` may be NULL. A `revision` of 0 means
   the newest state. `out` must be zeroed, and must be freed even after a failure. */
bool preflight_read_backup(const char *path, const char *key_file, store_revision revision,
                           struct recovery_source *out);
/* Like preflight_read_backup, for the files of the member with this config file. The member may be running. */
bool preflight_read_member(const char *config_file, struct recovery_source *out);
void recovery_source_free(struct recovery_source *source);

/* Checks that each node can be restored and started. This covers its settings, its name, its member list, file
   permissions and free disk space. */
bool preflight_check_local_cluster(const struct local_cluster *cluster, const struct recovery_source *source);

/* Two steps per member (stop, restore), and two more: save, and resume the archiver. */
#define STEPS_MAX (2 * MEMBERS_MAX + 2)

struct recovery_step {
    const char *machine; /* borrowed; the name of the member on whose host the step runs, or NULL for this host */
    struct buffer what;
    struct buffer commands; /* newline-terminated shell commands; may be empty */
};

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct recovery_plan {
    struct survey *survey;
    uint32_t source;                      /* index of the member whose data is used, if `backup` is NULL */
    const struct recovery_source *backup; /* the backup file or archive to restore, or NULL */
    const char *data_dir;                 /* the data directory to assume for nodes whose files weren't read */
    const char *config_file;              /* the settings file to assume on each host */
    const struct configuration *listed;   /* the members in the nodes' settings, which a restore creates */

    struct recovery_step items[STEPS_MAX];
    uint32_t count;
    bool uses_systemd;
    /* For a local cluster: `first_move` is the index of the first step that moves data. If that step or a later one
       fails, the commands in `rollback` put the old data back. */
    uint32_t first_move;
    struct recovery_step rollback;
    char stamp[32]; /* a timestamp that makes the names of new files and renamed directories unique */
};

void recovery_plan_for_hosts(struct recovery_plan *steps);
void recovery_plan_for_local_cluster(struct recovery_plan *steps, const struct local_cluster *cluster);
void recovery_plan_free(struct recovery_plan *steps);

#endif
