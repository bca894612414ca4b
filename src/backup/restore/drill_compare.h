/*
 * drill_compare.h - compares the chunks of a restored snapshot with a live Coracle or etcd, key by key: values, create
 * and mod revisions, versions and leases, and the TTLs of leases that still exist.
 *
 * The cluster is read at the snapshot's original revision, one page at a time, and rests for as long as each page took.
 * If it has compacted that revision, the remaining keys are read at its current one. That still verifies each key that
 * hasn't changed since, and finds each missing key that still exists. The other keys are counted as skipped.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_COMPARE_H
#define CORACLE_BACKUP_RESTORE_DRILL_COMPARE_H

#include "replog/snapshot/snapshot.h"
#include "session/session.h"

#define DRILL_EXAMPLES_MAX 10u
#define DRILL_EXAMPLE_BYTES 256u
/* Each lease costs a request, so the TTLs of only so many are compared. */
#define DRILL_LEASES_MAX 1000u

struct drill_stats {
    uint64_t key_count;     /* restored keys that were seen */
    uint64_t skipped_count; /* those of them that the cluster has changed or deleted, and compacted */
    uint64_t lease_count;   /* leases whose TTL was compared */
    uint64_t difference_count;
    char examples[DRILL_EXAMPLES_MAX][DRILL_EXAMPLE_BYTES]; /* the first differences: a quoted key, and what differs */
};

struct drill_comparison;

/* `session` and `tally`, which is reset, are borrowed until drill_comparison_free. */
struct drill_comparison *drill_comparison_new(struct session *session, store_revision revision,
                                              struct drill_stats *tally);
void drill_comparison_free(struct drill_comparison *comparison);

/* Takes the next chunk of a valid snapshot. The tally is complete after the end chunk. Returns false if the cluster can't be
   read; session_error says why. */
bool drill_comparison_feed(struct drill_comparison *comparison, const struct snapshot_chunk *chunk);

#endif
