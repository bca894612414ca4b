/*
 * snapshot_store_internal.h - the snapshot store's state, private to this directory. Each file calls only the files
 * below it:
 *
 *      snapshot_recovery.c    construction, loading at startup, and corruption found later
 *      snapshot_transfer.c    sending to peers, and receiving from the leader
 *      snapshot_create.c      creating a snapshot of the local state
 *      snapshot_store.c       the current snapshot, deletion, and file I/O
 */
#ifndef CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_INTERNAL_H
#define CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_INTERNAL_H

#include "replog/files/slot_file.h"
#include "replog/snapshot/snapshot_store.h"

/* The buffer size for writing a snapshot and for reading it back. */
#define SNAPSHOT_IO_BYTES (256u * 1024)

enum snapshot_action {
    SNAPSHOT_WRITE, /* write more data */
    SNAPSHOT_SEAL,  /* write the rest, sync the file and the directory */
    SNAPSHOT_READ,  /* read one buffer at `offset`, bypassing the page cache */
    SNAPSHOT_SAVE_METADATA,
    SNAPSHOT_DISCARD, /* delete or quarantine the file */
    SNAPSHOT_YIELD,   /* do nothing, so that the event loop runs between two steps */
};

/* The file I/O for one new snapshot, whether created locally or received. At most one action is in flight. */
struct snapshot_task {
    struct disk_job job;
    struct snapshot_store *store;
    void (*done)(struct snapshot_store *store);
    bool active;
    time_ns submitted_at;
    /* Used by the writer thread while the job runs: */
    enum snapshot_action action;
    char *path;
    const char *directory;
    bool corrupt;           /* SNAPSHOT_DISCARD quarantines the file instead of deleting it */
    struct disk_file *file; /* open while the file is written */
    struct buffer data;
    uint64_t offset;       /* file offset of the next read */
    uint64_t space_needed; /* free bytes required to create the file; 0 if unknown */
    uint8_t *slice;        /* aligned I/O buffer of SNAPSHOT_IO_BYTES */
    size_t slice_bytes;
    uint64_t slice_offset; /* file offset of the next write */
    uint64_t unsynced_bytes;
    struct slot_save save;
    char *quarantined; /* the new path of a quarantined file */
    struct disk_outcome outcome;
};

enum snapshot_create_state {
    CREATE_IDLE,
    CREATE_WRITING,
    CREATE_AWAITING_LOG, /* no job is in flight; the snapshot's last entry isn't durable in the WAL yet */
    CREATE_SEALING,
    CREATE_VERIFYING,
    CREATE_SAVING,
    CREATE_DISCARDING
};

struct snapshot_create {
    enum snapshot_create_state state;
    struct replog *replog;
    bool pinned;   /* the replog retains its state as of the snapshot's index, until replog_snapshot_end */
    bool produced; /* all chunks have been serialized */
    bool aborted;
    struct snapshot_header header;
    struct snapshot_writer writer;
    struct snapshot_metadata metadata;
    struct snapshot_reader *reader;
    struct snapshot_task task;
    char text[ERROR_TEXT_BYTES]; /* why the snapshot was aborted */
    bool is_full;                /* it was for lack of space */
    time_ns began_at;
};

enum snapshot_receive_state {
    RECEIVE_IDLE,
    RECEIVE_RECEIVING,
    RECEIVE_SEALING,
    RECEIVE_WAITING, /* waiting for the creation of a local snapshot to finish or abort */
    RECEIVE_VERIFYING,
    RECEIVE_RELEASING,
    RECEIVE_LOADING,
    RECEIVE_SAVING,
    RECEIVE_NEEDS_SPACE, /* the state is released, and the disk is too full to create the metadata file */
    RECEIVE_RECEIVED,    /* waiting for snapshot_store_installed */
    RECEIVE_DISCARDING,
};

struct snapshot_receive {
    enum snapshot_receive_state state;
    struct replog *replog;
    bool loading; /* replog_load_begin was called, so the load must be finished or aborted */
    bool aborted;
    bool redundant;    /* the log has caught up, so the file is discarded, but the transfer is acknowledged */
    bool warned;       /* a full disk was logged */
    enum error reason; /* why the transfer was aborted; ERR_OK if another transfer or snapshot superseded it */
    member_id leader;
    raft_term leader_term;
    raft_index index;
    raft_term log_term;
    uint64_t total;
    uint64_t accepted; /* bytes verified so far, whether buffered or written */
    uint64_t written;  /* bytes written to the file so far; this is the offset acknowledged to the leader */
    struct buffer incoming;
    struct snapshot_reader *reader;
    struct snapshot_metadata metadata;
    uint32_t chain;
    struct snapshot_task task;
    /* If a message of a different snapshot transfer arrived during this transfer, the latest such message, without its
       data. It gets a reply when this transfer ends. waiting.from is 0 if there is no such message. */
    struct peer_message waiting;
    struct snapshot_transfers *counted; /* the stats that have this transfer in flight, or NULL */
};

struct snapshot_sender {
    struct disk_job job;
    struct snapshot_store *store;
    member_id peer;
    bool active;
    bool probing;               /* the peer's offset is unknown, so only one chunk is sent until the peer reports it */
    uint32_t silent_heartbeats; /* calls of snapshot_store_send since the peer last responded */
    /* The peer rejected the snapshot: its disk is full, its release is too old, or it reported corruption twice. */
    bool rejected;
    uint64_t corrupt_epoch; /* the snapshot that the peer last reported as corrupt; 0 if none */
    raft_term term;
    struct snapshot_metadata snapshot;
    uint64_t acked, next;
    struct snapshot_transfers *counted; /* the stats that have this transfer in flight, or NULL */
    /* Incremented when a transfer stops or its send offset changes, so that a disk read in flight is ignored. */
    uint64_t serial;
    bool reading;
    uint64_t read_serial;
    /* Used by the writer thread while the job runs: */
    char *path;
    uint64_t read_offset;
    size_t read_bytes, read_got;
    uint8_t *data; /* SNAPSHOT_SEND_BYTES */
    struct disk_outcome outcome;
};

/* A superseded snapshot. */
struct snapshot_old {
    uint64_t epoch;
    uint64_t size_bytes;
    bool corrupt;
};

/* The deletion of a superseded snapshot. */
struct snapshot_removal {
    struct disk_job job;
    bool active;
    /* Used by the writer thread while the job runs: */
    const char *directory;
    char *path;
    uint64_t size_bytes; /* remaining file size; 0 once the file is deleted */
    bool corrupt;        /* quarantine the file instead of deleting it */
    struct disk_outcome outcome;
};

struct snapshot_store {
    struct snapshot_store_config config;
    struct snapshot_store_callbacks callbacks;
    void *user;
    bool failed;
    struct slot_file metadata_file;
    struct snapshot_metadata current;
    struct snapshot_lost lost; /* see snapshot_store_lost */
    bool needs_replacement;    /* a new snapshot must replace the current one */
    bool corrupt;              /* the current snapshot is corrupt */
    uint64_t next_epoch;
    struct snapshot_create create;
    /* Points to snapshot_receive_proceed, so that snapshot_create.c doesn't depend on snapshot_transfer.c. */
    void (*create_finished)(struct snapshot_store *store);
    struct snapshot_receive receive;
    struct snapshot_sender senders[MEMBERS_MAX];
    /* Superseded snapshots. Each is deleted once it is no longer being sent. */
    struct snapshot_old *olds;
    uint32_t old_count, old_capacity;
    struct snapshot_removal removal;
    struct snapshot_stats stats;
};

/* Returns the path of a snapshot, owned by the caller. */
char *snapshot_path(const struct snapshot_store *store, uint64_t epoch);
/* Stops all work and calls callbacks.failed, unless the snapshot store has already failed or was stopped. */
void snapshot_fail(struct snapshot_store *store, const char *text);
/* Makes the snapshot in `metadata` current. The previous one is deleted once it is no longer in use. */
void snapshot_set_current(struct snapshot_store *store, const struct snapshot_metadata *metadata);
void snapshot_remove_old(struct snapshot_store *store);

/* Initializes the task for the file of snapshot `epoch`. `done` is called after each action. */
void snapshot_task_begin(struct snapshot_task *task, struct snapshot_store *store,
                         void (*done)(struct snapshot_store *store), uint64_t epoch);
void snapshot_task_submit(struct snapshot_task *task, enum snapshot_action action);
/* Encodes the metadata and submits SNAPSHOT_SAVE_METADATA. */
void snapshot_task_save_metadata(struct snapshot_task *task, const struct snapshot_metadata *metadata);
void snapshot_task_end(struct snapshot_task *task);

void snapshot_create_free(struct snapshot_store *store);

void snapshot_receive_free(struct snapshot_store *store);
/* Lets an incoming snapshot transfer proceed after the creation of a local snapshot has finished or was aborted. If the
   local snapshot makes the incoming one redundant, aborts the transfer. Otherwise, if the incoming snapshot is complete
   and waiting, starts loading it. */
void snapshot_receive_proceed(struct snapshot_store *store);

/* Aborts all outgoing transfers. Raft will request them again. */
void snapshot_senders_reject(struct snapshot_store *store);
bool snapshot_senders_idle(const struct snapshot_store *store);
void snapshot_senders_free(struct snapshot_store *store);

#endif
