/*
 * node_data.h - salvages the data of a stopped node, even from corrupt files, as snapshot chunks.
 *
 * The newest snapshot is loaded, or the intact parts of a corrupt one. Then the WAL is scanned as at the node's start
 * (wal_inspect). If entries may be missing, every readable one is applied instead, including entries after a corrupt
 * region. The report lists the known losses, and is empty only if the node itself would find its log complete. The
 * node's files aren't modified. After a loss, the result is consistent, but differs from the state that the node had.
 * So it must be restored as a new cluster, and never be used as a member's data.
 *
 * Later commands may depend on a lost one: a transaction that compares against a lost change takes the other branch.
 * Each lost entry that may have changed a key is counted as one revision. This keeps later revision numbers correct
 * where possible, so that other comparisons give their original result.
 */
#ifndef CORACLE_BACKUP_SALVAGE_NODE_DATA_H
#define CORACLE_BACKUP_SALVAGE_NODE_DATA_H

#include "backup/observer.h"
#include "backup/offline_log.h"
#include "node/config.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"

struct node_data_report {
    raft_index snapshot_index; /* the index of the snapshot that was loaded; 0 if there was none */
    raft_index first_index;    /* first WAL entry after the snapshot; above last_index if there is none */
    raft_index last_index;
    raft_term last_term;        /* the term of the last log entry, or of the snapshot if the log is empty */
    raft_index commit_index;    /* entries after this one might never have been acknowledged */
    int64_t revision;           /* the store's revision after the last entry */
    struct raft_state identity; /* as stored in the files; all zero if it can't be read */
    bool lacks_state;           /* these are the files of a witness that has dropped entries since its snapshot */
    uint64_t entries_lost;
    struct buffer missing; /* one newline-terminated line for each known loss */
};

/*
 * Reads the files that `config` names, and passes the resulting snapshot to `consume`, which may be NULL. Fills in
 * `report`; the caller frees report->missing, also after an error. `observer` may be NULL.
 *
 * Returns ERR_NO_FILE if nothing can be read, ERR_WITNESS if report->lacks_state is set, or another error such as
 * ERR_NO_PERMISSION, with a message in `text`. If `consume` returns false, returns ERR_IO with an empty message.
 */
enum error node_data_read(const struct config *config, snapshot_chunk_consumer *consume, void *user,
                          const struct observer *observer, struct node_data_report *report,
                          char text[static ERROR_TEXT_BYTES]);

/* Finds the end of a stopped node's log without loading its data. Returns ERR_LOCKED if the node is running,
   ERR_NO_FILE if it has no data, and ERR_CORRUPT_FILE if its newest entries may be lost, with a message in `text`. */
enum error node_data_log_end(const struct config *config, struct log_end *out, char text[static ERROR_TEXT_BYTES]);

/* Returns true if these are the files of a witness. The node may be running. */
bool node_data_is_witness(const struct config *config);

#endif
