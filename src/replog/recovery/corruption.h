/*
 * corruption.h - the kinds of files that can be damaged, and counts of the damage found, for the metrics.
 */
#ifndef CORACLE_REPLOG_RECOVERY_CORRUPTION_H
#define CORACLE_REPLOG_RECOVERY_CORRUPTION_H

#include <stdint.h>

enum corrupt_file {
    CORRUPT_RAFT_STATE,
    CORRUPT_LOG_METADATA,
    CORRUPT_SNAPSHOT_METADATA,
    CORRUPT_LOG,
    CORRUPT_SNAPSHOT,
    CORRUPT_FILE_COUNT,
};

struct corruption_counts {
    uint64_t found[CORRUPT_FILE_COUNT]; /* slots, segments, snapshots */
    uint64_t open;                      /* found at the start; repaired once this member has recovered */
    uint64_t repaired;
};

#endif
