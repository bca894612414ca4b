/*
 * running_member.h - one running member of a cluster, which carries out the effects of its log on the ports. The server
 * and the simulator run the same code.
 *
 *     member_config.h               settings, and the ports
 *     recovery/recovery.h   recovery: raft state, snapshot, log; first start
 *     cluster/membership.h          who is in the cluster, and how a cluster is founded or joined (MembershipManager)
 *     cluster/membership_change.h   requests to change the members, which clients propose like commands
 *     peers/peer_connections.h      connections to the other members (RaftProtobufServer, RaftProtobufClient)
 *     log/wal.h             log segments and their metadata (WriteAheadLogManager, GarbageCollector)
 *     snapshot/snapshot_store.h   makes, sends, receives and installs snapshots (SnapshotHandler)
 *     recovery/file_scrub.h,        damage_repair.h    finds damage while serving, and repairs it
 *
 * Everything runs on the core thread, except the `run` functions of disk jobs. During a turn of the loop, callbacks and
 * the owner step the log. At the end of the turn the owner calls member_prepare once, member_flush until that
 * returns false, and then member_end_iteration. The owner has the loop's timer, and calls member_tick at member_deadline.
 */
#ifndef CORACLE_REPLOG_RUNNING_MEMBER_H
#define CORACLE_REPLOG_RUNNING_MEMBER_H

#include "base/duration_histogram.h"
#include "replog/cluster/membership_change.h"
#include "replog/member_config.h"
#include "replog/peers/peer_connections.h"
#include "replog/recovery/corruption.h"
#include "replog/replog.h"
#include "replog/snapshot/snapshot_store.h"

struct member;

struct member_handler {
    /* Returns true if the machine, as far as it is applied, has authentication on. Then the cluster's admission policy
       becomes ADMISSION_CREDENTIALS. Only called once the member has its log, and never on a witness. May be NULL. */
    bool (*has_users)(void *user);
    /* Appends what this member tells the others about itself, at most PEER_REPORT_BYTES_MAX bytes. They find it in
       peer_stats. Called for each Status message, about twice a second. May be NULL. */
    void (*report)(void *user, struct buffer *out);
    /* Called when the member takes part in its cluster. From then on member_replog doesn't return NULL. Not called if the
       member already takes part when member_start returns. */
    void (*joined)(void *user);
    /* Called after the log was stepped. `work` is the work that this took (base/work.h). */
    void (*worked)(void *user, uint64_t work);
};

/* Everything is borrowed for the member's lifetime, also the config. The member clears its one-time settings. */
struct member *member_new(struct member_config *config, const struct member_ports *ports,
                          const struct replog_machine *functions, void *machine, const struct member_handler *handler,
                          void *user);
/* Frees the member at any time, without syncing anything, like a crash. No disk job of the member may be running. The
   machine must outlive the member. */
void member_free(struct member *member);

/* Recovers the member from its files. Errors: ERR_LOCKED, ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO, ERR_NO_PERMISSION; then
   `text` says what happened, where, and what to do. */
enum error member_start(struct member *member, char text[static ERROR_TEXT_BYTES]);
/* Listens for the other members, and connects to them. Call it after member_start. Errors: ERR_ADDRESS_IN_USE, …; the
   text is in ports->net->error_text. */
enum error member_listen(struct member *member);

/* Returns NULL while a new or wiped member waits for the others. */
struct replog *member_replog(const struct member *member);
void member_step(struct member *member, struct replog_event *event);

/* Repairs damage, and makes room on a full disk. Called at the end of a turn. */
void member_prepare(struct member *member);
/* Flushes the log, and carries out its effects. Returns false if the log wasn't stepped since the last call, or if the
   member has failed. */
bool member_flush(struct member *member);
/* Returns true if the next turn must come at once. */
bool member_was_stepped(const struct member *member);
/* Follows changes of the members, and sends the messages that still wait for the peers. Call it in each turn, after
   member_flush. */
void member_end_iteration(struct member *member);

void member_tick(struct member *member);
time_ns member_deadline(const struct member *member);

/* Returns the reason why the member can't go on, or NULL. A member that has failed acknowledges nothing any more
   (contract rule 7), and the owner ends it. */
const char *member_failure(const struct member *member);

/* Returns true if the member was removed from the cluster for good. Then the owner ends it. */
bool member_was_removed(const struct member *member);
/* Returns true while force_new_cluster is pending (recovery/forced_start.h). */
bool member_is_forcing(const struct member *member);

/* Hands leadership to the member with the longest log. Does nothing if this member doesn't lead. */
void member_transfer_leadership(struct member *member);
/* Returns true if the connected members can elect another leader, with this member's vote. Call it only if member_replog
   isn't NULL. */
bool member_can_transfer_leadership(const struct member *member);
/* Returns true if this member and those that it is connected to are a quorum. The member must have its replog. */
bool member_reaches_quorum(const struct member *member);
/* Says goodbye to the other members, and begins no more work. */
void member_close(struct member *member);
/* Returns true once the files durably say that the member stopped in order. Call it after member_close. */
bool member_is_closed(struct member *member);

struct snapshot_store *member_snapshots(const struct member *member);

/* For metrics and status. */
struct member_stats {
    struct peer_stats peers[MEMBERS_MAX];
    uint32_t peer_count;
    struct public_key key, secret_key; /* this node's own; the second is none if its settings have no secret */
    uint64_t log_bytes, snapshot_bytes;
    uint64_t snapshots_made, snapshots_installed;
    uint64_t scrub_passes, scrub_bytes;
    time_ns last_scrub; /* when the last pass ended, since 1970; 0 if there is none */
    struct corruption_counts corruption;
    struct duration_histogram log_sync, state_sync;
    struct recent_durations recent_log_syncs;
    time_ns log_sync_recent_mean; /* their mean */
    uint64_t slow_applies;        /* steps that took 100 ms or more, as etcd counts them */
    uint64_t late_heartbeats;     /* steps of a leader that took longer than the heartbeat interval */
};
void member_get_stats(const struct member *member, struct member_stats *out);

#endif
