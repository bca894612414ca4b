/*
 * archive_drill.h - `coracle archive check --restore`: runs the restore drill (backup/restore/drill.h), prints its
 * result, and tells the cluster.
 */
#ifndef CORACLE_CLI_BACKUP_ARCHIVE_DRILL_H
#define CORACLE_CLI_BACKUP_ARCHIVE_DRILL_H

#include "cli/remote.h"

#define ARCHIVE_DRILL_HELP                                                                                             \
    "With --restore, it runs a restore drill instead: it restores the newest state in $TMPDIR or /var/tmp,\n"          \
    "and compares every key with the live cluster at that revision. It starts only if there is memory and\n"           \
    "disk space to spare for a node on the same machine. `coracle doctor` and the metrics get the result.\n"           \
    "Exit code 1: the drill failed or couldn't run; 4: the cluster didn't respond. The flags of\n"                     \
    "`coracle archive` are accepted, so that both commands can share their settings.\n"

/* `key_file` may be NULL. Returns the exit code: CLI_OK only if the drill passed. */
int archive_drill(const char *place, const char *key_file, const struct remote_options *remote);

#endif
