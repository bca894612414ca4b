/*
 * inspection.h - judges a member's files: whose they are, what they hold, and what may have been lost. It changes no file.
 *
 * This is the only judge. A node acts on the verdicts when it starts (startup_recovery.h, which also defines the terms).
 * The offline commands report them (backup/salvage/salvage.h). So no command calls files complete that their node
 * would distrust.
 *
 * There are two steps, because a node that has yet to enter a cluster has an identity, but no log:
 *
 *      inspect_identity     the raft state, or else its copy in the WAL metadata
 *      inspect_log          the snapshot and the WAL, which it loads into a replog
 *
 * The files can't show that they are older than what the member has told its peers (stale_disk.h).
 */
#ifndef CORACLE_REPLOG_RECOVERY_INSPECTION_H
#define CORACLE_REPLOG_RECOVERY_INSPECTION_H

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/snapshot/snapshot_store.h"

/* All pointers are borrowed. */
struct member_files {
    struct disk *disk;
    const char *raft_state_file, *log_directory, *log_metadata_file, *snapshot_directory;
};

/* A move and a rollback leave the same files, and a copy over the old files keeps their identity. So whoever puts old
   files back says so, with a file of this name beside the raft state. They then count as a live copy. */
#define ROLLBACK_MARKER_FILE "rolled-back"

/* The readers of the files, which must not have read anything yet. All pointers are borrowed. */
struct inspection {
    struct member_files files;
    struct state_file *state_file;
    struct wal *wal;
    struct snapshot_store *snapshots;
    /* The settings list no other member. That counts only as long as the files list no members. */
    bool is_configured_alone;
    /* Called after each batch of the WAL, with the last index so far. May be NULL. */
    void (*replayed)(void *user, raft_index last_index);
    void *user;
};

/* For a process that isn't the member. Creates readers of the raft state and the WAL, which can't write. inspect_log
   also needs `snapshots`, which the caller creates and frees. */
struct inspection inspection_open(const struct member_files *files);
void inspection_close(struct inspection *inspection);

/* Returns true if this member is the only voter, so that no peer can supply missing entries. */
bool inspection_is_sole_voter(const struct inspection *inspection, const struct raft_state *state);

/* ---- whose files are these? ---- */

enum identity_source {
    IDENTITY_NEVER_SAVED,  /* there are no files */
    IDENTITY_RAFT_STATE,   /* the usual case */
    IDENTITY_LOG_METADATA, /* the raft state is lost, and with it the term, the vote and any record of a recovery */
    IDENTITY_LOST,         /* there are files, but neither of the two can be read */
};

struct identity_verdict {
    enum identity_source source;
    bool is_state_corrupt;        /* the raft state file exists, but can't be read */
    bool is_other_file;           /* it isn't the file that the member has written, but a copy of it */
    bool has_marker;              /* ROLLBACK_MARKER_FILE exists */
    bool is_live_copy;            /* it has that, or is a copy from when the member was running, or had crashed */
    bool lacks_restored_snapshot; /* a restore has written the raft state, but there is neither snapshot nor segment */
    char state_problem[ERROR_TEXT_BYTES];    /* why the raft state can't be read, or "" */
    char metadata_problem[ERROR_TEXT_BYTES]; /* the same for the WAL metadata, if that was needed */
};

/*
 * Sets *state to the raft state with which the member has to continue. Unlike the saved one, it is `recovering` if the
 * votes are lost, and `suspected` on a live copy. It is all zero if the source is IDENTITY_NEVER_SAVED or IDENTITY_LOST.
 *
 * Errors, described in `text`: ERR_BAD_VERSION, ERR_NO_PERMISSION and ERR_IO.
 */
enum error inspect_identity(const struct inspection *inspection, struct raft_state *state, struct identity_verdict *out,
                            char text[static ERROR_TEXT_BYTES]);

/* The same, for a caller that has no readers, and goes no further. It needs no lock. */
enum error inspect_identity_only(const struct member_files *files, struct raft_state *state,
                                 struct identity_verdict *out, char text[static ERROR_TEXT_BYTES]);

/* ---- what do they hold? ---- */

/* The reasons why entries that the member has acknowledged may be missing. */
enum log_loss {
    LOSS_IN_WAL = 1,        /* the WAL is uncertain */
    LOSS_WITH_SNAPSHOT = 2, /* a lost snapshot may have reached further than the WAL */
    LOSS_UNREPAIRED = 4,    /* the member hasn't caught up since an earlier loss, or can't remember whether it has */
};

struct log_verdict {
    unsigned losses; /* enum log_loss */
    /* Nothing shows a loss, but the files are a live copy, or have been one since the member last caught up. */
    bool is_suspected;
    /* If there are losses or a suspicion: the last entry that the member is known to have had. */
    struct raft_uncertainty extent;
    /* The member has saved the first step of a fork, but its log lacks the entry that makes the revision jump (fork.h). */
    bool is_fork_interrupted;
    struct snapshot_verdict snapshot;
    struct wal_scan_result scan;

    /* What a node needs to act on the verdict. */
    struct snapshot_recovery *snapshot_recovery;
    struct wal_recovery *wal_recovery;
};

/*
 * Loads the newest valid snapshot into a new replog, boots that, and replays the WAL as far as it can be verified.
 * `state` comes from inspect_identity. Call log_verdict_free afterward, also after an error.
 *
 * Corruption isn't an error. Errors, described in `text`: ERR_WRONG_CLUSTER if the snapshot belongs to another cluster,
 * ERR_BAD_VERSION, ERR_NO_PERMISSION and ERR_IO. The replog can then only be freed.
 */
enum error inspect_log(const struct inspection *inspection, const struct raft_state *state, struct replog *replog,
                       struct log_verdict *out, char text[static ERROR_TEXT_BYTES]);
void log_verdict_free(struct log_verdict *verdict);

#endif
