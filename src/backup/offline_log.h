/*
 * offline_log.h - a replicated log and its store without a node, for offline tools. It loads a snapshot, applies
 * commands as a member would, and writes the result as a new snapshot.
 *
 *     offline_log_open(&log, &header);
 *     replog_load_begin, … _chunk, … _finish (log.replog)      unless it starts empty
 *     offline_log_begin(&log, &header);
 *     offline_log_apply…
 *     offline_log_write(&log, …);
 *     offline_log_close(&log);
 */
#ifndef CORACLE_BACKUP_OFFLINE_LOG_H
#define CORACLE_BACKUP_OFFLINE_LOG_H

#include "kv/kv.h"

/* Where a stopped member's log ends. Among a majority of a cluster's members, the one with the highest term, and then
   the highest index, has every committed entry (Raft dissertation §3.6.1). */
struct log_end {
    uint64_t cluster_id;
    uint16_t fork_id; /* 0 if the cluster was never forked; the terms of two forks can't be compared */
    raft_term term;
    raft_index index;
};

struct offline_log {
    struct kv *kv;
    struct replog *replog; /* the log whose state machine is `kv` */
    raft_index next_index;
    raft_term term;
    uint32_t chain;
};

/* Creates an empty log and store. `header` must have the cluster id and at least one member, and is borrowed until
   offline_log_begin. */
void offline_log_open(struct offline_log *log, const struct snapshot_header *header);
/* Finishes loading. The first new entry gets index header->index + 1. */
void offline_log_begin(struct offline_log *log, const struct snapshot_header *header);

/* These take the place of the two functions above if a member's files are loaded in between (inspect_log). `members` must
   not be empty, and is borrowed until then. offline_log_continue applies the uncommitted entries, too. */
void offline_log_open_member(struct offline_log *log, uint64_t cluster_id, const struct configuration *members,
                             bool is_witness);
void offline_log_continue(struct offline_log *log);

/* Appends `entry` to the log, and takes ownership of it. The entry is renumbered to the next index, and its checksum is
   recomputed. Applying it may be deferred; offline_log_revision applies all pending entries. */
void offline_log_apply(struct offline_log *log, struct entry *entry, raft_term term);
void offline_log_apply_command(struct offline_log *log, const struct command *command);
/* Applies all entries, and returns the revision after them. */
store_revision offline_log_revision(struct offline_log *log);
/* Passes the state to `consume` as the chunks of a backup (kv/kv_snapshot.h). Returns ERR_IO if `consume` returns false. */
enum error offline_log_write(struct offline_log *log, uint64_t snapshot_id, snapshot_chunk_consumer *consume,
                             void *user);
/* Frees the log and its store. Accepts a zeroed struct. */
void offline_log_close(struct offline_log *log);

#endif
