/*
 * The comparison checks a restored snapshot against a live Coracle or etcd, key by key: values, create and mod
 * revisions, versions, leases, and the TTLs of leases that still exist.
 *
 * The cluster is read at the snapshot's original revision, one page at a time. To limit the load, each page is followed
 * by a pause as long as the request took. If that revision is compacted, the remaining keys are read at the current
 * revision. That still verifies every unchanged key, and finds every missing key that still exists. The other keys are
 * counted as skipped.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_COMPARE_H
#define CORACLE_BACKUP_RESTORE_DRILL_COMPARE_H

#include "replog/snapshot/snapshot.h"
#include "session/session.h"

#define DRILL_EXAMPLES_MAX 10u
#define DRILL_EXAMPLE_BYTES 256u
/* The maximum number of leases whose TTL is compared, since each one costs a request. */
#define DRILL_LEASES_MAX 1000u

struct drill_stats {
    uint64_t key_count;     /* restored keys */
    uint64_t skipped_count; /* restored keys that can't be verified: changed or deleted since, and compacted */
    uint64_t lease_count;   /* leases whose TTL was compared */
    uint64_t difference_count;
    char examples[DRILL_EXAMPLES_MAX][DRILL_EXAMPLE_BYTES]; /* the first differences: a quoted key, and what differs */
};

struct drill_comparison;

/* Resets `tally`. Borrows it and `session` until drill_comparison_free. */
struct drill_comparison *drill_comparison_new(struct session *session, store_revision revision,
                                              struct drill_stats *tally);
void drill_comparison_free(struct drill_comparison *comparison);

/* Compares the next chunk of a valid snapshot. The stats are complete after the end chunk. Returns false if the cluster
   can't be read; session_error has the reason. */
bool drill_comparison_feed(struct drill_comparison *comparison, const struct snapshot_chunk *chunk);

#endif
