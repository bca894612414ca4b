/*
 * snapshot_store_internal.h - the state of the snapshots' files, shared by the files of this folder only. Each file
 * calls only those below it:
 *
 *     snapshot_lifetime.c, snapshot_recovery.c, snapshot_damage.c
 *     snapshot_transfer.c, snapshot_send.c
 *     snapshot_create.c
 *     snapshot_task.c
 *     snapshot_store.c
 */
#ifndef CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_INTERNAL_H
#define CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_INTERNAL_H

#include "replog/files/slot_file.h"
#include "replog/snapshot/snapshot_store.h"

/* Snapshots are written, read back and parsed in slices of this size. */
#define SNAPSHOT_IO_BYTES (256u * 1024)

enum snapshot_action {
    SNAPSHOT_WRITE,         /* write more data */
    SNAPSHOT_SEAL,          /* write the rest, sync the file and the directory */
    SNAPSHOT_READ,          /* read a slice at offset, past the page cache */
    SNAPSHOT_SAVE_METADATA, /* save the metadata */
    SNAPSHOT_DISCARD,       /* remove the file, or set it aside */
};

/* The disk work for a new snapshot, made here or received. At most one action is running. */
struct snapshot_task {
    struct disk_job job;
    struct snapshot_store *store;
    void (*done)(struct snapshot_store *store);
    bool active;
    /* For the job's run: */
    enum snapshot_action action;
    char *path;
    const char *directory;
    bool corrupt;           /* SNAPSHOT_DISCARD sets the file aside */
    struct disk_file *file; /* open while the file is written */
    struct buffer data;
    uint64_t offset;       /* of the next read */
    uint64_t space_needed; /* checked before the file is created; 0 if unknown */
    uint8_t *slice;        /* SNAPSHOT_IO_BYTES, aligned: the bytes to write next, or that were read */
    size_t slice_bytes;
    uint64_t slice_offset; /* offset in the file of the bytes to write next */
    uint64_t unsynced_bytes;
    struct slot_save save;
    char *quarantined; /* the path to which a damaged file was moved */
    struct disk_outcome outcome;
};

enum snapshot_create_state {
    CREATE_IDLE,
    CREATE_WRITING,
    CREATE_SEALING,
    CREATE_VERIFYING,
    CREATE_SAVING,
    CREATE_DISCARDING
};

struct snapshot_create {
    enum snapshot_create_state state;
    struct replog *replog;
    bool pinned;   /* the replog keeps the state for this snapshot */
    bool produced; /* the last chunk is in the task's data */
    bool aborted;
    struct snapshot_header header;
    struct snapshot_writer writer;
    struct snapshot_metadata metadata;
    struct snapshot_reader *reader;
    struct snapshot_task task;
    char text[ERROR_TEXT_BYTES]; /* why the snapshot was given up */
};

enum snapshot_receive_state {
    RECEIVE_IDLE,
    RECEIVE_RECEIVING,
    RECEIVE_SEALING,
    RECEIVE_WAITING, /* until this member's own snapshot is finished or given up */
    RECEIVE_LOADING,
    RECEIVE_SAVING,
    RECEIVE_RECEIVED, /* the owner resets the log and swaps the state */
    RECEIVE_DISCARDING,
};

struct snapshot_receive {
    enum snapshot_receive_state state;
    struct replog *replog;
    bool loading; /* replog_load_begin was called, neither finished nor abandoned */
    bool aborted;
    enum error reason; /* why it was given up; ERR_OK if another transfer or snapshot takes its place */
    member_id leader;
    raft_term leader_term;
    raft_index index;
    raft_term log_term;
    uint64_t total;
    uint64_t accepted; /* bytes that are checked, and in memory or written */
    uint64_t written;  /* bytes that the task has written, as replies report them */
    struct buffer incoming;
    struct snapshot_reader *reader;
    struct snapshot_metadata metadata;
    uint32_t chain;
    struct snapshot_task task;
    /* The last chunk of another transfer, without its data; `from` is 0 if there is none. */
    struct peer_message waiting;
};

struct snapshot_sender {
    struct disk_job job;
    struct snapshot_store *store;
    member_id peer;
    bool active;
    bool probing;               /* one chunk was sent to find out what the peer has */
    uint32_t silent_heartbeats; /* how often a snapshot was asked for since the peer last answered or refused */
    bool rejected;              /* the peer refused: it has no room, is too old, or found the snapshot damaged twice */
    uint64_t corrupt_epoch;     /* of the snapshot that the peer last found damaged; 0 if there is none */
    raft_term term;
    struct snapshot_metadata snapshot;
    uint64_t acked, next;
    uint64_t serial; /* counts the changes of `next` after which a running read is useless */
    bool reading;
    uint64_t read_serial;
    /* For the job's run: */
    char *path;
    uint64_t read_offset;
    size_t read_bytes, read_got;
    uint8_t *data; /* SNAPSHOT_SEND_BYTES */
    struct disk_outcome outcome;
};

/* A snapshot that was replaced by a newer one. */
struct snapshot_old {
    uint64_t epoch;
    uint64_t size_bytes;
    bool corrupt;
};

/* The old snapshot that is being removed. */
struct snapshot_removal {
    struct disk_job job;
    bool active;
    /* For the job's run: */
    const char *directory;
    char *path;
    uint64_t size_bytes; /* bytes that are left of the file; 0 once it is gone */
    bool corrupt;        /* is set aside instead of removed */
    struct disk_outcome outcome;
};

struct snapshot_store {
    struct snapshot_store_config config;
    struct snapshot_store_callbacks callbacks;
    void *user;
    bool failed;
    struct slot_file metadata_file;
    struct snapshot_metadata current;
    struct snapshot_lost lost; /* the snapshot that was lost at the start */
    bool needs_replacement;    /* a new snapshot must replace the current one */
    bool corrupt;              /* the current snapshot is damaged */
    uint64_t next_epoch;
    struct snapshot_create create;
    /* snapshot_receive_proceed, for snapshot_create.c, which is below it */
    void (*create_finished)(struct snapshot_store *store);
    struct snapshot_receive receive;
    struct snapshot_sender senders[MEMBERS_MAX];
    LIST_HEAD(, snapshot_pin) pins;
    /* Snapshots that were replaced. Each is removed once it isn't pinned or being sent. */
    struct snapshot_old *olds;
    uint32_t old_count, old_capacity;
    struct snapshot_removal removal;
};

/* Returns the path of a snapshot, owned by the caller. */
char *snapshot_path(const struct snapshot_store *store, uint64_t epoch);
/* Reports a failure to the owner. Only the first call has an effect. */
void snapshot_fail(struct snapshot_store *store, const char *text);
/* Makes the snapshot in `metadata` the one that counts. Older files are removed once they aren't in use. */
void snapshot_set_current(struct snapshot_store *store, const struct snapshot_metadata *metadata);
void snapshot_remove_old(struct snapshot_store *store);

/* Prepares to write the snapshot `epoch`. */
void snapshot_task_begin(struct snapshot_task *task, struct snapshot_store *store,
                         void (*done)(struct snapshot_store *store), uint64_t epoch);
void snapshot_task_submit(struct snapshot_task *task, enum snapshot_action action);
/* Saves the metadata (SNAPSHOT_SAVE_METADATA). */
void snapshot_task_save_metadata(struct snapshot_task *task, const struct snapshot_metadata *metadata);
void snapshot_task_end(struct snapshot_task *task);

void snapshot_create_free(struct snapshot_store *store);

void snapshot_receive_free(struct snapshot_store *store);
/* Continues a transfer after this member's own snapshot was finished or given up. Loading may begin, or the transfer
   has become useless. */
void snapshot_receive_proceed(struct snapshot_store *store);

/* Ends all transfers. The peers will ask again. */
void snapshot_senders_reject(struct snapshot_store *store);
bool snapshot_senders_idle(const struct snapshot_store *store);
void snapshot_senders_free(struct snapshot_store *store);

#endif
