/*
 * recover_plan.h - builds the shell commands that recover a cluster, for each host, and checks that they can succeed.
 * Nothing is executed here.
 *
 * If a surviving member can continue with its files, the plan is one command (recover_node.h). Otherwise all nodes are
 * restored from one file.
 *
 * No command deletes data. Old directories are renamed, and only after the new data is complete in a staging directory
 * next to them.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_PLAN_H
#define CORACLE_CLI_BACKUP_RECOVER_PLAN_H

#include "cli/backup/recover_survey.h"
#include "cli/run/local_cluster.h"

/* The data to restore. */
struct recovery_source {
    char *path;     /* owned; an absolute path or an S3 URL; NULL if the source is a member */
    char *key_file; /* absolute, or NULL; owned */
    bool is_archive;
    store_revision revision;
    uint64_t cluster_id; /* the source's cluster; 0 if unknown */
};

/* Reads everything that a restore of this backup or archive would read. `key_file` may be NULL. A `revision` of 0 means
   the newest state. `out` must be zeroed, and must be freed even after a failure. Returns false after
   printing the problem. */
bool preflight_read_backup(const char *path, const char *key_file, store_revision revision,
                           struct recovery_source *out);
void recovery_source_free(struct recovery_source *source);

/* Two steps per member (stop, restore), and three more: save, start, and resume the archiver. */
#define STEPS_MAX (2 * MEMBERS_MAX + 3)

struct recovery_step {
    const char *machine; /* borrowed; the name of the member on whose host the step runs, or NULL for this host */
    struct buffer what;
    struct buffer commands; /* newline-terminated shell commands; may be empty */
};

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct recovery_plan {
    struct survey *survey;
    struct assessment assessment;         /* names the member whose data is used, if `backup` is NULL */
    const struct local_cluster *local;    /* NULL unless the nodes belong to `coracle cluster` */
    const struct recovery_source *backup; /* the backup file or archive to restore, or NULL */
    const char *data_dir;                 /* the data directory to assume for nodes whose files weren't read */
    const char *config_file;              /* the settings file to assume on each host */
    const struct configuration *listed;   /* the members in the nodes' settings, which a restore creates */

    struct recovery_step items[STEPS_MAX];
    uint32_t count;
    bool uses_systemd;
    char stamp[32]; /* a timestamp that makes the names of new files and renamed directories unique */
};

void recovery_plan_build(struct recovery_plan *steps);
void recovery_plan_free(struct recovery_plan *steps);

#endif
