/*
 * member_internal.h - the state of a running member. Each file calls only those below it:
 *
 *      member.c                lifecycle, end of a loop iteration, timers, disk events, snapshots, compaction, repair
 *      member_obstacle.c       why the node doesn't take part
 *      quorum_recovery.c       acts on `coracle recover --run`
 *      member_peers.c          handshakes and peer messages; bootstrap, joining, membership changes
 *      removal_notice.c        whether a member yields to the news of its removal, or the cluster has split
 *      member_forced_start.c   force_start and force_new_cluster
 *      presence.c              which other members run, and with which data
 *      deleted_files.c         notices files that were deleted
 *      member_step.c           steps the replicated log, and records fatal errors
 */
#ifndef CORACLE_REPLOG_HOST_MEMBER_INTERNAL_H
#define CORACLE_REPLOG_HOST_MEMBER_INTERNAL_H

#include "replog/files/raft_state_file.h"
#include "replog/host/disk_reserve.h"
#include "replog/host/member.h"
#include "replog/join/address_rule.h"
#include "replog/join/membership.h"
#include "replog/join/startup_verification.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption_repair.h"
#include "replog/recovery/last_seen.h"
#include "replog/recovery/recover_mailbox.h"
#include "replog/recovery/startup_recovery.h"
#include "replog/recovery/survivors.h"
#include "replog/snapshot/snapshot_store.h"

/* What a member knows about another one (presence.c). */
enum presence {
    PRESENCE_SILENT,
    PRESENCE_EMPTY,      /* its node has no data, or an empty node with a credential has its address */
    PRESENCE_KEPT_OUT,   /* a process with its key responds, but one of the two rejects the other */
    PRESENCE_CONNECTING, /* it is connected, but hasn't reported its log */
    PRESENCE_REPLACED,   /* a node with a credential, an unknown key and data has its address */
    PRESENCE_CONNECTED,  /* it has data, and has reported its log; or it is this member */
    PRESENCE_COUNT,
};

/* The last handshake that told something about a member, whether or not it led to a connection. */
struct sighting {
    member_id id;
    enum presence presence;
    time_ns at;
};

/* Sets and `logs` are indexed like replog_members. */
struct presences {
    member_set sets[PRESENCE_COUNT];
    struct peer_log logs[MEMBERS_MAX]; /* for PRESENCE_CONNECTED */
    member_set intact;                 /* connected, and not recovering */
    member_set removed;                /* connected, and believes that it was removed */
};

/* The connected members, as survivors. Sets are indexed like `members`. */
struct presence_assessment {
    struct configuration members; /* replog_members, with this member appended if it was removed */
    member_set self;
    struct assessment result;
};

/* quorum_recovery.c has the diagram. While there is a job, it owns the fields that follow it. */
struct quorum_recovery {
    enum recovery_phase { RECOVERY_IDLE, RECOVERY_CHECKING, RECOVERY_CONFIRMING, RECOVERY_COMMITTING } phase;
    struct timer poll;
    time_ns checks_since;
    time_ns forced_at;      /* when this process first forced a configuration; 0 if never */
    raft_index entry_index; /* of the new configuration, in RECOVERY_COMMITTING */
    bool has_job;

    struct disk_job job;
    struct disk_outcome outcome;
    struct recover_message request, response;
    bool must_respond;
    uint32_t silent_polls; /* since the command has last repeated a challenge */
    char copy_directory[ERROR_TEXT_BYTES];
    uint64_t copy_bytes;
    bool has_copy;
};

#define MEMBER_REMOVED_ADVICE                                                                                          \
    "If a recovery has removed it, its files may have writes that the cluster lacks; `coracle backup --data-dir` "     \
    "saves them."

/* What voters have recently said about this member's removal (removal_notice.c). */
struct removal_notice {
    struct timer lifetime; /* the other fields count while it runs */
    time_ns since;
    bool has_lasted;
    struct timer abstention; /* while it runs, the member takes no part in Raft */
    struct admission_evidence sender;
    bool is_from_fork;    /* the sender has been through a recovery that this member has missed */
    time_ns recovered_at; /* a guess, until the recovered member has spoken */
    raft_index members_index;
    struct log_position kept;
};

/* What member_obstacle.c has logged. */
struct obstacle_log {
    struct timer check;
    struct timer delay; /* starts when the node is first found with an obstacle; stopped if it has none */
    bool had_log;       /* it had a log then */
    enum obstacle_reason reason;
    uint64_t command_hash;
    struct timer repeat;
};

/* The job of deleted_files.c. It is in flight while `count` isn't 0. */
struct file_check {
    struct disk_job job;
    struct checked_file {
        enum corrupt_file kind;
        uint64_t number;   /* of a segment, or the epoch of a snapshot */
        uint64_t identity; /* the disk_identity that it must have, or 0 */
        char *path;
        bool is_missing;
    } * files;
    uint32_t count, capacity;
    bool lacks_lock;
    bool is_denied;          /* a missing file can't be created again */
    uint64_t state_identity; /* disk_identity of the Raft state: first the known one, and then the one found */
    uint64_t log_id;         /* in that file, if it may be a new one; otherwise 0 */
};

struct member {
    struct member_config *config;
    struct member_ports ports;
    const struct member_handler *handler;
    void *user;

    struct disk_lock *lock;
    struct startup startup;
    struct raft_state state; /* the Raft state that was last saved, or is being saved */
    struct membership membership;
    struct last_seen_exchange last_seen;
    struct startup_verification verification;
    struct removal_notice removal_notice;
    time_ns served_at;    /* when this process was last part of a serving quorum; 0 if never */
    struct buffer report; /* for the Status message that is being sent */
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct scrub *scrub;
    struct repair repair;
    struct file_check file_check;
    enum { CLOSE_CHECK_FILES, CLOSE_SAVE_DATA, CLOSE_REMOVE_LOG, CLOSE_RECORD_STOP } close_step; /* the next one */
    struct disk_reserve reserve;
    bool is_witness;
    struct log_position next_base; /* on a witness: becomes state.base once all data members have stored it */
    struct replog *replog;
    struct peers *peers;
    struct member_stats stats; /* only the counters that the member itself maintains */

    struct replog_effects effects;   /* accumulated by the steps since the last flush */
    struct replog_effects executing; /* being executed; swapped with `effects` at each flush */
    bool started;
    bool closing;
    bool stepped;
    bool failed;
    char failed_text[ERROR_TEXT_BYTES];

    uint64_t write_number; /* of the WAL write in flight; 0 if there is none */
    time_ns write_began;
    time_ns save_began;
    bool install_waits; /* a received snapshot waits for the WAL write in flight */

    raft_index forced_members_index; /* index of the configuration that force_new_cluster replaces */

    uint64_t members_version; /* raft_status.members_version when `peers` was last updated */
    member_id joining_member; /* the last node that asked to be added */
    bool removed;
    /* The member was already removed when it started. It then connects to its peers, so that `coracle recover` can undo
       a false removal, but takes no part in Raft. */
    bool started_removed;

    struct {
        struct timer check_files; /* until deleted_files_check runs */
        struct timer forced_wait; /* until a pending force_new_cluster takes effect */
        struct timer own_entry;   /* until member_correct_own_entry runs; stopped once the entry is up to date */
        struct timer rival;       /* runs after a removed member has said that it continues */
        /* While one of these runs, the member doesn't repeat that proposal or warning. */
        struct timer add_node, update_admission, record_addresses, warn_slow;
    } timers;

    struct sighting sightings[MEMBERS_MAX];
    struct quorum_recovery recovery;
    struct obstacle_log obstacle_log;
};

static inline time_ns member_now(const struct member *member)
{
    return loop_now(member->ports.loop);
}

/* ---- member_step.c ---- */
void member_fail(struct member *member, const char *text);
void member_warn_if_slow(struct member *member, const char *event, const char *what, time_ns duration);
/* Like member_step, but doesn't schedule a flush. */
void member_step_replog(struct member *member, struct replog_event *event);
/* Has the next flush save the Raft state. */
void member_request_save(struct member *member);

/* ---- presence.c; all but the first two need a log ---- */

/* Call it with each peer that has proved its key, even if the peer isn't admitted. A peer without a credential is
   ignored, so that it can neither block a recovery nor change the advice. */
void presence_record(struct member *member, const struct admission_evidence *evidence);
/* Call it when a connection ends. The member may have received data on it, so it is no longer known to be empty. */
void presence_lose(struct member *member, member_id id);
struct peer_log member_own_log(const struct member *member);
/* A member that has no connection counts as responding only if it was seen at or after `since`. */
void presence_survey(const struct member *member, time_ns since, struct presences *out);
void presence_assess(const struct member *member, const struct presences *presences, struct presence_assessment *out);
/* Returns true if there is a leader, unless it is known that it can't commit. */
bool member_has_working_leader(const struct member *member);
/* Writes the names of a set as in obstacle.names. */
void member_set_names(const struct configuration *members, member_set set, char out[static OBSTACLE_NAMES_BYTES]);

/* ---- removal_notice.c; all need a log ---- */

/* peers_handler.removal; `user` is the member. */
void removal_notice_describe(void *user, struct peer_reject *rejection);
void removal_notice_tick(struct member *member);
void removal_notice_receive(struct member *member, const struct peer_identity *peer,
                            const struct peer_reject *rejection);
/* Returns true if a peer's configuration is from a recovery that counted on this member, which has served elsewhere. */
bool removal_notice_is_other_side(const struct member *member, const struct peer_identity *peer);
/* Returns true if the member must yield. Call it in each loop iteration while a verified voter's notice counts. */
bool removal_notice_decide(struct member *member);

/* ---- member_obstacle.c and quorum_recovery.c; call both on each tick, the second only with a log ---- */
void member_log_obstacle(struct member *member);
void quorum_recovery_tick(struct member *member);

/* ---- deleted_files.c ---- */

#define DELETED_FILES_INTERVAL (5 * TIME_NS_PER_S)

/* Starts a check, unless one is in flight. The member must have a log. */
void deleted_files_check(struct member *member);
void deleted_files_free(struct file_check *check);

/* ---- member_forced_start.c ---- */

/* Applies the force_start and force_new_cluster settings. Call it after the WAL is replayed, and before the first
   replog_step. Calls member_fail if the Raft state can't be saved. */
void member_forced_start_begin(struct member *member);
/* Cancels force_start and force_new_cluster if a peer's report shows that an earlier run of this member already used
   them. `known_incarnation` is the newest incarnation of this member that the authenticated peer has
   seen, or 0. Call this before last_seen_compare for that peer. Calls member_fail if the Raft state can't be
   saved. */
void member_forced_start_check_peer(struct member *member, uint64_t known_incarnation);
/* Cancels a pending force_new_cluster if a leader or newer data has appeared, or applies it once the wait for a leader
   is over. Call it before each flush. */
void member_forced_start_step(struct member *member);

/* ---- member_peers.c ---- */

/* Lets a removed member take part again. */
void member_undo_removal(struct member *member);

extern const struct peers_handler member_peers_handler;
void member_sync_membership(struct member *member);
void member_correct_own_entry(struct member *member);
/* On the leader, proposes the change that admission_next_policy returns. If there is none, proposes to record the
   public key of a connected member whose key isn't in the configuration yet. */
void member_update_admission(struct member *member);
/* On the leader, proposes to record the addresses of members that have moved, and defers other changes. */
void member_record_addresses(struct member *member);
/* Passes the log's configurations to the peer connections. */
void member_update_peers(struct member *member);
void member_start_replog(struct member *member);
void member_try_bootstrap(struct member *member);

#endif
