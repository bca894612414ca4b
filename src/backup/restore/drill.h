/*
 * drill.h - the restore drill: restores an archive's newest state, and compares it with the live cluster.
 *
 *   1. The drill estimates the memory and temporary space that it needs, and checks that they are free
 *      (drill_budget.h).
 *   2. It restores the state with the code of `coracle restore`, into a private directory in $TMPDIR or /var/tmp. The
 *      keys are written to an unlinked file, so a crash leaves no decrypted data behind.
 *   3. It loads the files as a node would, and compares the keys with the cluster's.
 *
 * The drill may share its host with a node, and must not starve it. The work runs in a child process with low priority
 * and a hard memory limit, which the OOM killer picks first. The parent kills the child if memory or disk space runs
 * low, cleans up, and produces a result however the child exits. The drill listens on no port, and writes no keys.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_H
#define CORACLE_BACKUP_RESTORE_DRILL_H

#include "client/blocking/observer.h"
#include "client/blocking/session.h"

/* The drill fails if the archive is behind the cluster, and its newest state is older than the archiver's --interval
   plus this margin. */
#define DRILL_LAG_MS_MAX (15u * 60 * 1000)

/* All pointers are borrowed for the call. */
struct drill_options {
    const char *location; /* the archive's directory or s3:// URL */
    const char *key_file; /* NULL if the archive isn't encrypted */
    const struct session_options *cluster;
    const struct observer *observer; /* may be NULL */
};

#define DRILL_EXAMPLES_MAX 10u
#define DRILL_EXAMPLE_BYTES 256u
/* The maximum number of leases whose TTL is compared, since each one costs a request. */
#define DRILL_LEASES_MAX 1000u

struct drill_stats {
    uint64_t key_count; /* restored keys */
    /* Restored keys that can't be verified, because the cluster has since changed them and compacted their earlier
       versions. */
    uint64_t skipped_count;
    uint64_t lease_count; /* leases whose TTL was compared */
    uint64_t difference_count;
    char examples[DRILL_EXAMPLES_MAX][DRILL_EXAMPLE_BYTES]; /* the first differences: a quoted key, and what differs */
};

enum drill_outcome {
    DRILL_INCOMPLETE, /* the drill couldn't finish, so the archive's condition is unknown */
    DRILL_FAILED,     /* the archive doesn't restore this cluster's data */
    DRILL_PASSED,
};

struct drill_result {
    enum drill_outcome outcome;
    enum error error;                        /* ERR_OK if and only if the drill passed */
    char problem[SESSION_EXPLANATION_BYTES]; /* the error message, or ""; never contains the name of a stored key */

    /* The following fields are 0 if the drill stopped before it determined them. */
    store_revision revision;         /* the revision of the restored state */
    store_revision cluster_revision; /* the cluster's revision just before the archive was read */
    uint64_t time_ms;                /* the restored state has every change from before this Unix time */
    uint64_t memory_estimate_bytes, memory_peak_bytes;
    struct drill_stats tally;
};

/* Runs the drill. This forks, so the process must have no other threads and no session yet. SIGINT, SIGTERM and SIGHUP
   are deferred until the child has exited and the temporary directory is removed. */
void drill_run(const struct drill_options *options, struct drill_result *out);

/* Sends the result to the cluster, for `coracle doctor` and the metrics. An incomplete drill is reported as failed. On
   failure, returns ERR_CONFIG or the request's error, with a message in `text`. That error is ERR_UNSUPPORTED for
   etcd, which keeps no such records. */
enum error drill_report(const struct drill_options *options, const struct drill_result *result,
                        char text[static SESSION_EXPLANATION_BYTES]);

#endif
