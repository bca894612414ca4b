/*
 * member.h - a running member of a cluster. It drives the replicated log (replog.h), and executes the log's
 * effects on the disk and the network. The server and the simulator run the same code. It builds on:
 *
 *      configuration/member_config.h   settings and ports
 *      recovery/startup_recovery.h     recovers the Raft state, the snapshot and the WAL at startup
 *      recovery/fork.h                 continues as a cluster of one, if an operator asks for that
 *      join/membership.h               bootstraps or joins a cluster
 *      core/membership_change.h        membership changes, which clients propose like commands
 *      peers/peers.h                   connections to the other members
 *      log/wal.h                       the write-ahead log (WAL)
 *      snapshot/snapshot_store.h       creates, sends, receives and installs snapshots
 *      recovery/corruption_repair.h    repairs corrupt files while serving
 *
 * Everything runs on the core thread, except the `run` functions of disk jobs. During a loop iteration, disk and
 * network callbacks pass events to the replicated log, and so does the caller, with member_step. At the end of the
 * iteration, the caller calls member_prepare once, member_flush until it returns false, and then member_end_iteration.
 * The caller also controls the loop's timer, and calls member_tick at member_deadline.
 */
#ifndef CORACLE_REPLOG_HOST_MEMBER_H
#define CORACLE_REPLOG_HOST_MEMBER_H

#include "base/duration_histogram.h"
#include "replog/configuration/member_config.h"
#include "replog/core/membership_change.h"
#include "replog/core/replog.h"
#include "replog/host/obstacle.h"
#include "replog/peers/peers.h"
#include "replog/recovery/corruption_repair.h"
#include "replog/snapshot/snapshot_store.h"

struct member;

struct member_handler {
    /* Returns true while client authentication is enabled, according to the entries applied so far. A result of true
       makes the cluster's admission policy ADMISSION_CREDENTIALS. Not called on a witness, or while member_replog
       returns NULL. May be NULL. */
    bool (*has_users)(void *user);
    /* Appends this member's status report, at most PEER_REPORT_BYTES_MAX bytes, which its peers expose in peer_stats.
       Called for each Status message, about twice a second. May be NULL. */
    void (*report)(void *user, struct buffer *out);
    /* Called once the member has bootstrapped or joined its cluster; from then on, member_replog doesn't return NULL.
       Not called if the member is already in a cluster when member_start returns. */
    void (*joined)(void *user);
    /* Called after replog_step, with the amount of work that it did (base/work.h). */
    void (*worked)(void *user, uint64_t work);
    /* The two ends of member_ask_peers; both may be NULL, and borrow their arguments. `respond` appends this member's
       response, which is dropped if it exceeds PEER_QUESTION_REPLY_BYTES_MAX. `responded` gets that of a peer. */
    void (*respond)(void *user, struct bytes question, struct buffer *out);
    void (*responded)(void *user, uint64_t number, member_id from, struct bytes response);
};

/* `ports` is copied. All other arguments are borrowed for the member's lifetime. */
struct member *member_new(const struct member_config *config, const struct member_ports *ports,
                          const struct replog_machine *functions, void *machine, const struct member_handler *handler,
                          void *user);
/* Frees the member without syncing anything, as in a crash. None of its disk jobs may be running. The state machine
   must outlive the member. */
void member_free(struct member *member);

/* Recovers the member from its files. Errors: ERR_LOCKED, ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO, ERR_NO_PERMISSION.
   After an error, `text` says what happened, where, and what to do. */
enum error member_start(struct member *member, char text[static ERROR_TEXT_BYTES]);
/* Listens for the other members, and connects to them. Call it after member_start. Errors: ERR_ADDRESS_IN_USE, …; the
   text is in ports->net->error_text. */
enum error member_listen(struct member *member);
/* Call it instead of running the loop, if member_start or anything after it has failed (startup_abandon). */
void member_abandon_start(struct member *member);

/* Returns the replicated log, or NULL while a new or wiped member is waiting to bootstrap or join. */
struct replog *member_replog(const struct member *member);
void member_step(struct member *member, struct replog_event *event);

/* Repairs corrupt files, and frees space on a full disk. Call it at the end of each loop iteration. */
void member_prepare(struct member *member);
/* Sends REPLOG_FLUSH to the replicated log, and executes the accumulated effects. Returns false, and does nothing, if
   there was no member_step since the previous flush, or if the member has failed. */
bool member_flush(struct member *member);
/* Returns true if member_step was called since the last member_flush. The event loop must then not sleep. */
bool member_was_stepped(const struct member *member);
/* Applies membership changes to the peer connections, and sends all buffered peer messages. Call it in each loop
   iteration, after member_flush. */
void member_end_iteration(struct member *member);

void member_tick(struct member *member);
time_ns member_deadline(const struct member *member);

/* Returns the description of the member's fatal error, or NULL. A failed member acknowledges nothing (durability rule 7
   in raft/raft.h), and the caller must stop it. */
const char *member_failure(const struct member *member);

/* Returns true if the member was permanently removed from the cluster. The caller must then stop it. With
   member_config.outlives_removal, it may then start the member again, for which this returns false. */
bool member_was_removed(const struct member *member);
/* Returns true if the node only reports its status: it stands by, was removed before it started, or has heard that a
   fork has removed it. The caller must then serve no data. */
bool member_is_out_of_service(const struct member *member);
/* Returns true if that is because it ran alone, and has met its real cluster (join/lone_claim.h). */
bool member_is_disputed(const struct member *member);
/* Says why this node doesn't take part in its cluster. Call it after member_start. */
void member_get_obstacle(const struct member *member, struct obstacle *out);
/* Returns true once the member has accepted a request of `coracle recover --run`. The caller must then stop it, and start
   it again with member_config.fork_requested. */
bool member_wants_fork(const struct member *member);

/* Transfers leadership to the most up-to-date follower. Does nothing if this member isn't the leader. */
void member_transfer_leadership(struct member *member);
/* Returns true if the connected members, with this member's vote, can elect another leader. member_replog must not be
   NULL. */
bool member_can_transfer_leadership(const struct member *member);
/* Returns true if this member and its connected peers form a quorum. member_replog must not be NULL. */
bool member_reaches_quorum(const struct member *member);
/* Sends a question of at most PEER_QUESTION_BYTES_MAX to the other data members (peers_may_exchange_questions), outside
   consensus. Returns their number, and their IDs in `asked`, which has MEMBERS_MAX elements. A response may never come. */
uint32_t member_ask_peers(struct member *member, uint64_t number, struct bytes question, member_id *asked);
/* Begins a clean shutdown: sends PEER_GOODBYE to the peers, and starts no new work. */
void member_close(struct member *member);
/* Returns true once the clean shutdown is durably recorded. Poll it after member_close. If files are corrupt, a
   snapshot is created first. If files were deleted, the member fails instead. */
bool member_is_closed(struct member *member);

/* For metrics and status. */
struct member_stats {
    struct peer_stats peers[MEMBERS_MAX];
    uint32_t peer_count;
    struct copy_sighting copy; /* of this member; peers[N].copy has those of the others */
    struct obstacle obstacle;
    /* `key` is this node's public key. `secret_key` is also a public key: the one derived from the cluster secret, or
       all zero if the node has no cluster secret. */
    struct public_key key, secret_key;
    uint64_t log_bytes, snapshot_bytes;
    uint64_t log_written_bytes; /* see wal_written_bytes */
    struct snapshot_stats snapshots;
    uint64_t snapshots_made, snapshots_installed;
    uint64_t scrub_passes, scrub_bytes;
    time_ns last_scrub; /* wall-clock time at which the last scrub pass finished; 0 if none has */
    struct corruption_counts corruption;
    bool lacks_files; /* somebody has deleted or replaced a file that the next start needs */
    struct duration_histogram log_sync, state_sync, snapshot_save;
    struct recent_durations recent_log_syncs;
    time_ns log_sync_recent_mean; /* the mean of recent_log_syncs */
    uint64_t slow_applies;        /* replog_step calls that took 100 ms or more (etcd's slow applies) */
    /* replog_step calls that took a heartbeat interval or more while this member was the leader */
    uint64_t late_heartbeats;
};
void member_get_stats(const struct member *member, struct member_stats *out);

/* Aborts unless the member and its peers are in a legal state. For tests, which call it after member_end_iteration. */
void member_check_invariants(const struct member *member);

#endif
