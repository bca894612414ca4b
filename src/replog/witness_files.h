/*
 * Log compaction on a witness (witness.c). A witness removes entire segments, up to the later of two entries:
 *
 *    base       A committed entry that is durable on all data members. It is saved in the Raft state file before any
 *               segment is removed, and replay at startup begins after it.
 *    snapshot   A snapshot from the leader that is durable and verified (contract rule 5). Once the log no longer
 *               reaches back to it, it is useless, and is kept only until it is replaced.
 *
 * A witness requests a snapshot once its log exceeds both log_bytes_max and the size of its last snapshot, and the
 * leader sends the next one that it creates. If a file is corrupt or the disk is full, the request is urgent, and the
 * leader creates one immediately.
 */
#ifndef CORACLE_REPLOG_WITNESS_FILES_H
#define CORACLE_REPLOG_WITNESS_FILES_H

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/snapshot/snapshot_store.h"

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct witness_files {
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct state_file *state_file;
    struct raft_state *state; /* compaction updates state->base */
    uint64_t log_bytes_max;

    struct log_position next; /* becomes the base once all data members have it */
};

enum witness_action { WITNESS_NOTHING, WITNESS_SAVE_STATE, WITNESS_REMOVE_LOG };

enum witness_action witness_files_next(struct witness_files *files, struct replog *replog);
/* Returns the last index that may be removed from the log. On a data member, that is the snapshot's index. */
raft_index witness_files_covered(const struct witness_files *files);
/* Returns true if there is no gap between the snapshot and the log. Only then may the snapshot be sent. */
bool witness_files_are_complete(const struct witness_files *files, const struct replog *replog);

#endif
