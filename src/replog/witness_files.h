/*
 * witness_files.h - decides which part of its log a witness drops, and when it asks for a snapshot (witness.c).
 *
 * A witness drops whole segments, up to the later one of two entries:
 *
 *   its base       An entry that is committed, and that all data members have on their disks. It is saved in the raft state
 *                  before anything is dropped, and a start reads the log from there on.
 *   its snapshot   A leader's, which counts (contract rule 5). It is useless once the log doesn't reach back to it any more,
 *                  and then only waits to be replaced.
 *
 * A witness asks for a snapshot if its log is longer than a limit and than its last snapshot. The leader sends the next one
 * that it makes anyway. If a file is damaged or the disk is full, the leader is asked to make one at once.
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
    struct raft_state *state; /* its base is changed here */
    uint64_t log_bytes_max;

    struct log_position next; /* becomes the base once all data members have it */
};

enum witness_action { WITNESS_NOTHING, WITNESS_SAVE_STATE, WITNESS_REMOVE_LOG };

/* Returns what must be done next. Call it at the end of a turn. */
enum witness_action witness_files_next(struct witness_files *files, struct replog *replog);
/* Returns the last entry that may be dropped. For other members than witnesses, this is the snapshot's last one. */
raft_index witness_files_covered(const struct witness_files *files);
/* Returns true if the snapshot and the log together have everything. Only then may the snapshot be sent. */
bool witness_files_are_complete(const struct witness_files *files, const struct replog *replog);

#endif
