/*
 * corruption.h - detects and repairs disk corruption while the node is serving. file_scrub.c finds it, and
 * corruption_repair.c repairs it. recovery.h covers corruption that is found at startup.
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
    uint64_t found[CORRUPT_FILE_COUNT]; /* corrupt slots, segments and snapshots detected */
    uint64_t open;                      /* found at startup, and unrepaired until the member has recovered */
    uint64_t repaired;
};

#endif
