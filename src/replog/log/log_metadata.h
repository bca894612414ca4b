/*
 * ---- WAL metadata ----
 *
 * The metadata records the range of segments that must exist, and is saved whenever that range changes. It is a
 * two-slot file (slots.h) with magic "CLMD" and version 5, which was introduced with WAL version 3. The payload:
 *
 *           0     8  log ID
 *           8     8  first segment: the oldest one that is still needed
 *          16     8  last segment: the newest one, which may be a ready spare
 *          24     …  a copy of the raft state's payload (raft_state.h). If the raft state file is lost, this preserves
 *                    the member's identity. Its term and vote are stale, so it never simply replaces the raft state.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_METADATA_H
#define CORACLE_REPLOG_LOG_LOG_METADATA_H

#include "replog/files/raft_state.h"

#define WAL_METADATA_MAGIC 0x444d4c43u /* "CLMD" */
#define WAL_METADATA_VERSION 5u

struct wal_metadata {
    uint64_t log_id;
    uint64_t first_segment;
    uint64_t last_segment;
    struct raft_state identity; /* identity.member is 0 if there is no copy */
};

void wal_metadata_encode(const struct wal_metadata *metadata, uint64_t generation, uint8_t *slot);
enum error wal_metadata_decode(struct bytes file, struct wal_metadata *out, uint64_t *generation, char *corruption);

#endif
