/*
 * snapshot_store.h - a member's snapshot files. The store creates snapshots in the background, loads the newest one at
 * startup, sends it to lagging peers, and receives snapshots from the leader (Raft dissertation §5.1).
 *
 * CREATING. The core thread serializes a few chunks at a time, and a low-priority disk job writes them, so WAL appends
 * go first. The file is synced every 2 MiB. At the end, the file and its directory are synced, the file is read back
 * from disk and verified, and the metadata is saved. Only then does the snapshot become current (durability rule 5 in
 * raft.h). A file whose epoch is above the metadata's was never current.
 *
 * DELETING. A superseded snapshot is deleted once it isn't being sent, and no other process may be copying
 * the directory ('Live copies' in wal.h). Corrupt snapshots are quarantined (disk_quarantine) instead.
 *
 * SENDING. Each PEER_SNAPSHOT message carries up to SNAPSHOT_SEND_BYTES of the file, with at most SNAPSHOT_SEND_WINDOW
 * bytes unacknowledged. PEER_SNAPSHOT_REPLY reports how many bytes the receiver has, so a transfer resumes after a
 * reconnect. If a peer rejects a snapshot because its disk is full or its version is too old, the next attempt waits
 * for SNAPSHOT_SEND_RETRY_HEARTBEATS heartbeats. If a peer reports a snapshot as corrupt twice, that snapshot isn't
 * sent again on the same connection.
 *
 * RECEIVING. Bytes are verified as they arrive, and written in order. After the last one, the file and its directory
 * are synced. The rest is ordered so that a member never holds two states, and so that a crash loses nothing:
 *
 *   1. The file is read back from disk and verified. A corrupt file is deleted, and the old state keeps serving.
 *   2. If the log has caught up meanwhile, the file is deleted. Otherwise the replog stops accepting entries.
 *   3. The old state is released, in steps. From here on, the member serves no data.
 *   4. The file is read again, loaded and validated. A failure is fatal, but the old snapshot and the WAL are
 *      unchanged, so the next start recovers the old state.
 *   5. The metadata is saved, which makes the snapshot current. Then the WAL is reset, and the new state serves.
 *
 * A state machine without restore.release, such as a witness's, starts at step 4, where a failure then only rejects the
 * snapshot. Its snapshot becomes current even if the log has caught up.
 */
#ifndef CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_H
#define CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_H

#include "base/duration_histogram.h"
#include "base/logger.h"
#include "port/disk.h"
#include "replog/core/replog.h"
#include "replog/files/slot_file.h"
#include "replog/raft/peer_message.h"

#define SNAPSHOT_SEND_BYTES (256u * 1024)
#define SNAPSHOT_SEND_WINDOW (1024u * 1024)

struct snapshot_store;

struct snapshot_store_config {
    const char *directory;
    struct disk *disk; /* used at startup, and by snapshot_store_free to close files */
    struct disk_queue *queue;
    struct logger *logger;
    const member_id *self; /* this member's ID; valid once the raft state is loaded */
};

/* All callbacks run on the core thread. */
struct snapshot_store_callbacks {
    /* A locally created snapshot has become current. The callback must pass REPLOG_SNAPSHOT_SAVED to the replog, and
       then compact the WAL. `began_at` is the replog's monotonic time when the snapshot was begun. */
    void (*made)(void *user, raft_index index, uint64_t size_bytes, time_ns began_at);
    /* Creating a snapshot failed or was aborted, for example on a full disk. This isn't fatal. The callback must pass
       REPLOG_SNAPSHOT_FAILED to the replog. */
    void (*not_made)(void *user, bool is_full, const char *text);
    /* Sends a message to a peer. The message and its data are borrowed until the callback returns. */
    void (*send)(void *user, const struct peer_message *message);
    /* The peer has installed the snapshot or, if `rejected` is true, the transfer was aborted. The callback must pass
       RAFT_SNAPSHOT_SENT to the replog. */
    void (*sent)(void *user, member_id peer, raft_index index, bool rejected);
    /* A snapshot from the leader is now durable and current. Its data has been loaded and validated. To complete the
       installation, call replog_install_prepare, wal_reset, replog_install_finish and snapshot_store_installed. */
    void (*received)(void *user, raft_index index, raft_term term, uint32_t chain);
    /* A fatal error: a write or fsync failed (durability rule 7 in raft.h), or the leader's snapshot couldn't be loaded
       after the old state was released. */
    void (*failed)(void *user, const char *text);
    uint64_t (*entropy)(void *user);
    /* Returns the monotonic time. It is used only for struct snapshot_stats. */
    time_ns (*now)(void *user);
    /* The current snapshot might be corrupt, and should be verified by the scrub: reading it for a peer failed, or a
       peer reported the data as corrupt. */
    void (*suspect)(void *user);
    /* snapshot_store_inspect has read this much of a file. `size_bytes` is 0 if it is unknown. May be NULL. */
    void (*loading)(void *user, uint64_t read_bytes, uint64_t size_bytes);
};

struct snapshot_store *snapshot_store_new(const struct snapshot_store_config *config,
                                          const struct snapshot_store_callbacks *callbacks, void *user);
/* Prepares for shutdown. From then on, the snapshot store starts no new work. */
void snapshot_store_stop(struct snapshot_store *store);
void snapshot_store_free(struct snapshot_store *store);

/*
 * Reports that the snapshot that was current before the restart couldn't be loaded. `any` is set in that case, even if
 * an older snapshot was loaded instead.
 *
 * If the WAL ends before the lost snapshot's index, the entries in between are lost too. That can happen after a crash,
 * because a snapshot from the leader becomes current before the WAL is reset to that snapshot's index.
 */
struct snapshot_lost {
    bool any;
    bool extent_known; /* false if `index` and `term` are unknown because the snapshot metadata is corrupt as well */
    raft_index index;
    raft_term term;
};

struct snapshot_verdict {
    struct snapshot_metadata loaded; /* all zero if there is no valid snapshot */
    struct snapshot_metadata named;  /* the content of the metadata file; all zero if that is missing or corrupt */
    struct snapshot_lost lost;
    char corruption[ERROR_TEXT_BYTES]; /* names the first bad file; not empty if lost.any is set */
};

/* Returns true if a snapshot was current once, but no valid one is left. */
static inline bool snapshot_verdict_has_none_left(const struct snapshot_verdict *verdict)
{
    return verdict->lost.any && verdict->loaded.epoch == 0;
}

/* What snapshot_store_inspect has found out about the files. */
struct snapshot_recovery;

/* Loads the newest valid snapshot into the replog. Runs synchronously, bypasses the page cache, and changes no file. The
   caller frees *recovery, also after an error. Corruption isn't an error. Errors, described in `text`:
   ERR_WRONG_CLUSTER, ERR_BAD_VERSION, ERR_NO_PERMISSION, ERR_IO. */
enum error snapshot_store_inspect(struct snapshot_store *store, struct replog *replog, struct snapshot_verdict *out,
                                  struct snapshot_recovery **recovery, char text[static ERROR_TEXT_BYTES]);
/* Makes the loaded snapshot durable and current. Deletes or quarantines the other snapshots, and no other file. The
   errors are those of the disk, described in `text`. */
enum error snapshot_store_recover(const struct snapshot_recovery *found, const struct snapshot_verdict *verdict,
                                  char text[static ERROR_TEXT_BYTES]);
/* Accepts NULL. */
void snapshot_recovery_free(struct snapshot_recovery *recovery);

/* Returns the loss that snapshot_store_recover was given. */
const struct snapshot_lost *snapshot_store_lost(const struct snapshot_store *store);

/* Resumes deferred work: sealing a snapshot that was ahead of the WAL, deleting superseded snapshots, and saving
   metadata on a full disk. Call it periodically. */
void snapshot_store_tick(struct snapshot_store *store);
/* Seals a written snapshot if the WAL has reached its index. Call it at each tick. */
void snapshot_create_await_log(struct snapshot_store *store);

/* Starts creating a snapshot, unless one is already being created or installed. */
void snapshot_store_create(struct snapshot_store *store, struct replog *replog);
/* Aborts the snapshot that is being created. A disk job in flight still completes. */
void snapshot_store_abort_create(struct snapshot_store *store);

/*
 * Sends the current snapshot to a peer. Call it on every heartbeat for which Raft reports that the peer needs a
 * snapshot.
 *
 * If a transfer is in progress and the peer hasn't responded for SNAPSHOT_SEND_RETRY_HEARTBEATS heartbeats, the first
 * unacknowledged chunk is retransmitted. That is harmless if the peer is merely busy loading or installing the
 * snapshot, since it then ignores the chunk.
 */
#define SNAPSHOT_SEND_RETRY_HEARTBEATS 20u
void snapshot_store_send(struct snapshot_store *store, member_id peer, raft_term term);
/* Stops the transfer to a peer whose connection has closed. The next snapshot_store_send resumes it. */
void snapshot_store_peer_lost(struct snapshot_store *store, member_id peer);
/* Stops all outgoing transfers. Call it when this member loses leadership. */
void snapshot_store_stop_sending(struct snapshot_store *store);
/* Handles a PEER_SNAPSHOT_REPLY. */
void snapshot_store_handle_reply(struct snapshot_store *store, const struct peer_message *message);

/* Handles a PEER_SNAPSHOT message (borrowed) from the leader. Pass the message to the replog first, and call this
   function only if the replog sets effects.snapshot_chunk. */
void snapshot_store_receive(struct snapshot_store *store, struct replog *replog, const struct peer_message *message);
/* Completes the installation of a received snapshot, after the replog has switched to its data. Acknowledges the
   snapshot to the leader, and deletes older snapshots. `term` is this member's current term. */
void snapshot_store_installed(struct snapshot_store *store, raft_term term);

/*
 * Marks the current snapshot as needing replacement. If `corrupt` is true, the snapshot file is bad; otherwise only the
 * metadata file is, which can also happen before the first snapshot. Does nothing if `epoch` isn't the current one.
 *
 * A corrupt snapshot is no longer sent to peers. The caller should create a replacement at once, at the same index if
 * necessary (replog_snapshot_lost). The corrupt file is quarantined only once the replacement exists. Quarantining it
 * earlier would gain nothing, since recovery treats corrupt and missing snapshots alike.
 */
void snapshot_store_mark_bad(struct snapshot_store *store, uint64_t epoch, bool corrupt);
/* Returns true if snapshot_store_mark_bad has marked the current snapshot, and no new snapshot has replaced it yet. */
bool snapshot_store_needs_replacement(const struct snapshot_store *store);
const struct slot_file *snapshot_store_metadata_file(const struct snapshot_store *store);
/* Returns the path of the current snapshot, owned by the caller (mem_free). */
char *snapshot_store_current_path(const struct snapshot_store *store);

/* Returns the metadata of the current snapshot, which is all zero if there is none. */
const struct snapshot_metadata *snapshot_store_current(const struct snapshot_store *store);
bool snapshot_store_idle(const struct snapshot_store *store);
bool snapshot_store_is_creating(const struct snapshot_store *store);
/* Returns true while a snapshot is being created, or a superseded one is being deleted. */
bool snapshot_store_is_replacing(const struct snapshot_store *store);
/* Returns true if a superseded snapshot is kept for now, because it is being sent or copied. */
bool snapshot_store_has_superseded(const struct snapshot_store *store);

/* The transfers to one peer, or those from it. A transfer that is resumed on a new connection counts as another one. */
struct snapshot_transfers {
    member_id peer; /* 0 if the slot is unused */
    bool is_in_flight;
    time_ns began_at; /* of the latest transfer */
    uint64_t failure_count;
    struct duration_histogram successes;
};

/* For metrics. Sending succeeds once the peer has installed the snapshot, and receiving once the file is durable. */
struct snapshot_stats {
    /* If there is no unused slot, a new peer gets the one that has been idle for the longest time. */
    struct snapshot_transfers sent[MEMBERS_MAX], received[MEMBERS_MAX];
    struct duration_histogram all_sent, all_received;        /* the successes of all peers, including former ones */
    struct duration_histogram created_syncs, received_syncs; /* the last write of a file, with its fsync */
    bool is_installing; /* a received snapshot is being verified, loaded or installed */
};
void snapshot_store_get_stats(const struct snapshot_store *store, struct snapshot_stats *out);

#endif
