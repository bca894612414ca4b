/*
 * log_metadata.h - names the segments of the log. Saved when the first or the last one changes. (MetadataPersistence)
 *
 * One file in two slots (slots.h), magic "CLMD", version 5, which came with version 3 of the log. The payload:
 *
 *          0     8  log id
 *          8     8  first segment: the oldest that is still needed
 *         16     8  last segment: the newest, also if it is a spare that is ready; recovery notices if it is missing
 *         24     …  a copy of the raft state's payload (raft_state.h) at that time, which says who this member is. So
 *                   if the raft state's file is lost, only the term and the vote are lost. The copy is never used as
 *                   the raft state itself, since its term and vote are old.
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
    struct raft_state identity; /* its member is 0 if there is no copy */
};

void wal_metadata_encode(const struct wal_metadata *metadata, uint64_t generation, uint8_t *slot);
enum error wal_metadata_decode(struct bytes file, struct wal_metadata *out, uint64_t *generation, char *corruption);

#endif
