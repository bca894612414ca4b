/*
 * recover_steps.h - writes the commands that bring a cluster back, for each machine. Nothing is run here.
 *
 * On machines of their own, one member goes on alone (--force-new-cluster), and the others join it with tokens. So the cluster
 * serves again before any lost machine is replaced, and nobody's settings change. If the data come from elsewhere, they are
 * first restored on that member's machine.
 *
 * The nodes of a local cluster are all restored from one file. That needs no user, and no flag for a single start.
 *
 * No command deletes data: old directories get another name. That happens only after the new data are complete, in a staging
 * directory beside them.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_STEPS_H
#define CORACLE_CLI_BACKUP_RECOVER_STEPS_H

#include "cli/backup/recover_preflight.h"
#include "cli/backup/recover_survey.h"

/* Each member is stopped, added and started. Data are saved and restored, the result is checked, and archivers go on. */
#define STEPS_MAX (3 * MEMBERS_MAX + 4)

/* Both texts end with a zero byte, which `size` doesn't count. */
struct recovery_step {
    const char *machine; /* a member's name, borrowed; NULL for the machine on which the command runs */
    struct buffer what;
    struct buffer commands; /* lines for a shell, each ended by '\n'; may be empty */
};

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct recovery_plan {
    struct survey *survey;
    uint32_t source;                      /* position of the member whose data go on, unless there is a `backup` */
    const struct recovery_source *backup; /* a file or an archive, or NULL */
    const char *data_dir;                 /* of the nodes whose directories weren't seen */
    const struct remote_options *remote;  /* how the operator reaches nodes */

    struct recovery_step items[STEPS_MAX];
    uint32_t count;
    /* For a local cluster: the first step that moves data, and the commands that take it back, however far it got. */
    uint32_t first_move;
    struct recovery_step rollback;
    char stamp[32]; /* makes the names of new files and old directories unique */
};

void recovery_plan_for_hosts(struct recovery_plan *steps);
void recovery_plan_for_local_cluster(struct recovery_plan *steps, const struct local_cluster *cluster);
void recovery_plan_free(struct recovery_plan *steps);

#endif
