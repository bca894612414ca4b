/*
 * drill.h - the restore drill: restores an archive's newest state, and compares it with the live cluster.
 *
 *   1. The memory and the temporary space that the restore needs are estimated, and must be free (drill_budget.h).
 *   2. The state is rebuilt and restored by the code of `coracle restore`, into a private directory in $TMPDIR or
 *      /var/tmp. The restored keys are in a file without a name, so no crash leaves decrypted data behind.
 *   3. The files are loaded as a node loads them, and compared with the cluster (drill_compare.h).
 *
 * The drill may share its machine with a node, and gives way to it. The work is done in a child process with a low
 * priority and a hard memory limit, which is the OOM killer's first choice. The caller's process kills it if memory or
 * disk space runs low, cleans up, and has a result however the child ends. Nothing listens on a port, and nothing is
 * written to the cluster's keys.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_H
#define CORACLE_BACKUP_RESTORE_DRILL_H

#include "backup/observer.h"
#include "backup/restore/drill_compare.h"
#include "session/session.h"

/* An archive fails the drill if it lacks changes of the cluster, and its newest state is older than --interval plus this. */
#define DRILL_LAG_MS_MAX (15u * 60 * 1000)

/* All pointers are borrowed for the call. */
struct drill_options {
    const char *location; /* the archive's target */
    const char *key_file; /* NULL if the archive isn't encrypted */
    const struct session_options *cluster;
    const struct observer *observer; /* may be NULL */
};

enum drill_outcome {
    DRILL_INCOMPLETE, /* the drill couldn't run to its end, so it says nothing about the archive */
    DRILL_FAILED,     /* the archive doesn't restore this cluster's data */
    DRILL_PASSED,
};

struct drill_result {
    enum drill_outcome outcome;
    enum error error;                        /* ERR_OK if and only if the drill passed */
    char problem[SESSION_EXPLANATION_BYTES]; /* then ""; never names a key */

    /* These are 0 if the drill didn't get that far. */
    store_revision revision;         /* of the restored state */
    store_revision cluster_revision; /* just before the archive was read */
    uint64_t time_ms;                /* since 1970; the state has all changes before it */
    uint64_t memory_estimate_bytes, memory_peak_bytes;
    struct drill_stats tally;
};

/* Forks, so the process must have no other thread and no session yet. SIGINT, SIGTERM and SIGHUP take effect after the
   child is gone and the temporary directory is removed. */
void drill_run(const struct drill_options *options, struct drill_result *out);

/* Tells the cluster the result, for `coracle doctor` and the metrics; an etcd ignores it. An incomplete drill counts as a
   failed one. Returns ERR_CONFIG or the session's error with `text`; ERR_UNSUPPORTED comes from an etcd before 3.5. */
enum error drill_report(const struct drill_options *options, const struct drill_result *result,
                        char text[static SESSION_EXPLANATION_BYTES]);

#endif
