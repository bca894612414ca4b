/*
 * node_data.h - reads all data of a node that doesn't run, also damaged ones, as the chunks of a snapshot.
 *
 * The newest snapshot is loaded, or the undamaged parts of a damaged one. Then each entry of the log that can be read is
 * applied, also those after damage. The report says what was lost, as far as this is known. Nothing in the node's
 * directories is changed. If something was lost, the result is consistent, but it isn't the state that the node had. So
 * it is a backup, to be restored as a new cluster, and never a member's data.
 *
 * Later commands may depend on a lost one: a transaction that compares with a lost change takes the other branch. Each
 * lost entry that may have been a change counts as one revision. This keeps revisions right as far as possible, so that
 * other comparisons still give the same result.
 */
#ifndef CORACLE_BACKUP_RESTORE_NODE_DATA_H
#define CORACLE_BACKUP_RESTORE_NODE_DATA_H

#include "backup/observer.h"
#include "node/config.h"
#include "replog/files/raft_state.h"
#include "replog/snapshot/snapshot.h"

struct node_data_report {
    raft_index snapshot_index; /* of the snapshot that was loaded; 0 if there was none */
    raft_index first_index;    /* of the log's entries after the snapshot; larger than last_index if there are none */
    raft_index last_index;
    raft_term last_term;        /* of the last entry, in the log or else in the snapshot */
    raft_index commit_index;    /* entries after this one may never have been acknowledged */
    int64_t revision;           /* after the last entry */
    struct raft_state identity; /* as the files have it; all zeros if they don't */
    bool lacks_state;           /* these are a witness's files, which don't have all entries since their snapshot */
    uint64_t entries_lost;
    struct buffer missing; /* a line for each loss, ended by '\n'; empty if nothing is known to be missing */
};

/*
 * Reads the files that `config` names, and passes the result to `take`, unless this is NULL. Fills in `report`, whose `missing` the caller
 * frees, also after an error. Returns ERR_NO_FILE if nothing can be read, ERR_WITNESS if `lacks_state`, or ERR_NO_PERMISSION, …, with `text`. If `take`
 * returned false, returns ERR_IO with an empty text. `observer` may be NULL.
 */
enum error node_data_read(const struct config *config, snapshot_taker *consume, void *user,
                          const struct observer *observer, struct node_data_report *report,
                          char text[static ERROR_TEXT_BYTES]);

/* Returns true if these are the files of a witness, which may run. */
bool node_data_is_witness(const struct config *config);

#endif
