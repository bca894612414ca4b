/*
 * snapshot_store.h - makes snapshots while the member serves, loads the newest one at the start, sends it to peers
 * that lag, and receives and installs a leader's snapshot. (SnapshotHandler, SnapshotPersistence,
 * SnapshotMetadataPersistence)
 *
 * Making: the core thread produces a slice of chunks at a time, which a disk job then writes. The job isn't urgent, so
 * that log writes go first. A sync follows after every 2 MiB. After the last slice, the file and the directory are
 * synced, the file is read back past the page cache and checked, and the metadata are saved. Only then does the snapshot
 * count (contract rule 5), and `made` is called. A file whose epoch is above the one in the metadata has never counted.
 *
 * Removing: the older snapshot is removed once the new one counts, it isn't in use, and nobody may be copying the files
 * (log_copy.h).
 *
 * Sending: PEER_SNAPSHOT messages carry the file's bytes from an offset on, SNAPSHOT_SEND_BYTES each, with at most
 * SNAPSHOT_SEND_WINDOW unacknowledged. PEER_SNAPSHOT_REPLY says how many bytes the receiver has, so a transfer resumes
 * after a lost connection. A snapshot isn't removed while it is being sent. If a peer refuses a snapshot, because it
 * has no room or is too old, it is sent the next one only after SNAPSHOT_SEND_RETRY_HEARTBEATS calls of snapshot_store_send.
 * If it finds a snapshot damaged twice, it doesn't get the same one again on this connection.
 *
 * Receiving: bytes are written in order and checked as they arrive. Once all are there, the file and the directory are
 * synced, and the file is read back past the page cache, checked, and loaded into the replog beside the state that
 * serves. Then the metadata are saved, the log is reset, and the replog swaps the states.
 *
 * Damaged snapshots are renamed to *.damaged-<n>, never deleted, and the log messages name file and offset.
 */
#ifndef CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_H
#define CORACLE_REPLOG_SNAPSHOT_SNAPSHOT_STORE_H

#include <sys/queue.h>

#include "base/logger.h"
#include "port/disk.h"
#include "replog/files/slot_file.h"
#include "replog/peers/peer_message.h"
#include "replog/replog.h"

#define SNAPSHOT_SEND_BYTES (256u * 1024)
#define SNAPSHOT_SEND_WINDOW (1024u * 1024)

struct snapshot_store;

struct snapshot_store_config {
    const char *directory;
    struct disk *disk; /* used by snapshot_store_recover, and by snapshot_store_free to close files */
    struct disk_queue *queue;
    struct logger *logger;
    const member_id *self; /* known once the raft state is loaded */
};

/* Callbacks, on the core thread. */
struct snapshot_store_callbacks {
    /* This member's own snapshot counts: step REPLOG_SNAPSHOT_SAVED, then remove the log that isn't needed. */
    void (*made)(void *user, raft_index index, uint64_t size_bytes);
    /* No snapshot was made, because there was no room or it was abandoned: step REPLOG_SNAPSHOT_FAILED. Not fatal. */
    void (*not_made)(void *user, const char *text);
    /* Send a message to a peer. The message is borrowed, and its data are valid until the call returns. */
    void (*send)(void *user, const struct peer_message *message);
    /* A peer has the whole snapshot, or, if `rejected`, sending ended early: step RAFT_SNAPSHOT_SENT. */
    void (*sent)(void *user, member_id peer, raft_index index, bool rejected);
    /* A leader's snapshot is durable, counts, and is loaded beside the serving state. The owner resets the log
       (wal_reset), then calls replog_install_finish, then snapshot_store_installed. */
    void (*received)(void *user, raft_index index, raft_term term, uint32_t chain);
    /* A write or sync failed (contract rule 7). */
    void (*failed)(void *user, const char *text);
    uint64_t (*entropy)(void *user);
    /* The current snapshot should be checked: it couldn't be read for a peer, or a peer reports that the received data
       are damaged. */
    void (*suspect)(void *user);
};

struct snapshot_store *snapshot_store_new(const struct snapshot_store_config *config,
                                          const struct snapshot_store_callbacks *callbacks, void *user);
/* Prepares for the end of the process: no later call begins anything new. */
void snapshot_store_stop(struct snapshot_store *store);
void snapshot_store_free(struct snapshot_store *store);

/*
 * Loads the newest good snapshot into the replog at the start (load_begin … load_finish), synchronously and past the
 * page cache. Removes leftover *.tmp files and all other snapshots. *out is all zero if there is no snapshot.
 * Errors, with `text`: ERR_CORRUPT_FILE if the metadata name a snapshot and there is no good one (the text has file and
 * offset; the owner decides what to do), ERR_BAD_VERSION, ERR_IO.
 */
enum error snapshot_store_recover(struct snapshot_store *store, struct replog *replog, struct snapshot_metadata *out,
                                  char text[static ERROR_TEXT_BYTES]);

/*
 * The last snapshot that counted, if snapshot_store_recover couldn't read it, even if it found an older one. The
 * content of the lost snapshot is lost, unless the log reaches as far. A leader's snapshot may be ahead of the log,
 * because it counts before the log begins anew.
 */
struct snapshot_lost {
    bool any;
    bool extent_known; /* false if the metadata, which say how far the snapshot reached, are damaged as well */
    raft_index index;
    raft_term term;
};
const struct snapshot_lost *snapshot_store_lost(const struct snapshot_store *store);

/* Removes old snapshots that had to stay until now. Call it from time to time. */
void snapshot_store_tick(struct snapshot_store *store);

/* Begins to make a snapshot, unless one is already being made or installed. */
void snapshot_store_create(struct snapshot_store *store, struct replog *replog);
/* Abandons the snapshot that is being made. Jobs that are running still finish. */
void snapshot_store_abort_create(struct snapshot_store *store);

/* Sends the snapshot to a peer that needs it, as raft reports with each heartbeat. Has no effect while a snapshot is
   being sent to the peer. But if the peer hasn't answered during SNAPSHOT_SEND_RETRY_HEARTBEATS calls, the chunks sent last
   count as lost, and one is sent again. A peer that is loading or installing a snapshot doesn't answer either, and
   ignores this chunk. */
#define SNAPSHOT_SEND_RETRY_HEARTBEATS 20u
void snapshot_store_send(struct snapshot_store *store, member_id peer, raft_term term);
/* Stops the transfer to a peer, because the connection ended. snapshot_store_send resumes it. */
void snapshot_store_peer_lost(struct snapshot_store *store, member_id peer);
/* Stops all transfers, because this member isn't the leader any more. */
void snapshot_store_stop_sending(struct snapshot_store *store);
/* Handles a PEER_SNAPSHOT_REPLY. */
void snapshot_store_handle_reply(struct snapshot_store *store, const struct peer_message *message);

/* Handles a PEER_SNAPSHOT of the leader (borrowed), which was already stepped, with effects.snapshot_chunk true. */
void snapshot_store_receive(struct snapshot_store *store, struct replog *replog, const struct peer_message *message);
/* Ends an installation, after `received` and the swap: tells the leader, and removes older snapshots. `term` is this
   member's term, for the reply. */
void snapshot_store_installed(struct snapshot_store *store, raft_term term);

/*
 * Marks the current snapshot (if `damaged`), or the metadata that name it, as bad. A damaged snapshot isn't sent to
 * peers any more. The next snapshot that is made replaces it, also at the same index (replog_snapshot_lost); the owner
 * makes one at once. Until then the file stays where it is, since after a crash a damaged snapshot is worth as much as
 * a missing one. Then it is set aside. Has no effect if `epoch` isn't the current one's.
 */
void snapshot_store_mark_bad(struct snapshot_store *store, uint64_t epoch, bool corrupt);
/* Returns true if a new snapshot must be made for this reason. */
bool snapshot_store_needs_replacement(const struct snapshot_store *store);
const struct slot_file *snapshot_store_metadata_file(const struct snapshot_store *store);
/* Returns the path of the current snapshot, owned by the caller (mem_free). */
char *snapshot_store_current_path(const struct snapshot_store *store);

/* Keeps the current snapshot's file for a reader until snapshot_store_unpin. Returns ERR_NOT_READY if there is no
   good snapshot. */
struct snapshot_pin {
    LIST_ENTRY(snapshot_pin) in_store;
    struct snapshot_metadata snapshot;
};
enum error snapshot_store_pin(struct snapshot_store *store, struct snapshot_pin *pin);
void snapshot_store_unpin(struct snapshot_store *store, struct snapshot_pin *pin);
/* Reports that the file of this epoch couldn't be read. The snapshot is checked soon if it still counts. */
void snapshot_store_request_scrub(struct snapshot_store *store, uint64_t epoch);

/* Returns the snapshot that counts, for the removal of log segments and for metrics. All zero if there is none. */
const struct snapshot_metadata *snapshot_store_current(const struct snapshot_store *store);
bool snapshot_store_idle(const struct snapshot_store *store);
bool snapshot_store_is_creating(const struct snapshot_store *store);

#endif
