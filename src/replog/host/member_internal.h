/*
 * member_internal.h - the state of a running member. Each file calls only those below it:
 *
 *      member.c                lifecycle, end of a loop iteration, timers
 *      member_disk.c           events of the WAL, the Raft state file and the scrub
 *      member_witness.c        log compaction on a witness
 *      member_snapshots.c      events of the snapshot store; installs snapshots, and removes the log that they cover
 *      recover_request.c       responds to `coracle recover`
 *      member_obstacle.c       why the node doesn't take part
 *      log_survey.c            which of the connected members has the newest log
 *      member_peers.c          handshakes and peer messages; bootstrap, joining, membership changes
 *      removal_notice.c        what a member does when it hears of its removal, or of a fork
 *      deleted_files.c         notices files that were deleted, and pauses all writing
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
#include "replog/recovery/fork.h"
#include "replog/recovery/last_seen.h"
#include "replog/recovery/recover_mailbox.h"
#include "replog/recovery/startup_recovery.h"
#include "replog/snapshot/snapshot_store.h"

/* Whether a node with a log was removed from its cluster, and how. Only REMOVAL_NONE can change without a restart. */
enum removal_state {
    REMOVAL_NONE,
    REMOVAL_JUST_LEARNED, /* it has just learned of its removal, and is about to be stopped */
    /* Its files showed its removal, or a dispute, when it started. It takes no part in Raft, and accepts no peers. It only dials them, so
       that `coracle recover` can tell whether they still run. */
    REMOVAL_BEFORE_START,
    REMOVAL_BY_FORK,    /* a fork has removed it (removal_notice.c) */
    REMOVAL_BY_DISPUTE, /* it ran alone, and has just met its real cluster (join/lone_claim.h) */
};

/* The logs of this member and its peers (log_survey.c). The sets and `logs` are indexed like `members`. */
struct log_survey {
    struct configuration members;      /* replog_members, and then this node and its peers, if that lacks them */
    struct peer_log logs[MEMBERS_MAX]; /* all zero for a member that has reported none */
    member_set unconnected;
    member_set silent;       /* connected, but its report of its log hasn't arrived */
    member_set recovering;   /* connected, but may have lost data, and so can't vote */
    member_set waiting;      /* connected, but can't complete the bootstrap until the unconnected members return */
    member_id newest;        /* the member that should fork; 0 if none can */
    member_set may_be_newer; /* may have entries that `newest` lacks, so --gone must name them */
};

/* The node's side of `coracle recover` (recover_request.c). */
struct recover_dialog {
    time_ns polled_at;
    struct timer wait_for_peers; /* starts with each request */
    bool wants_fork;
    bool has_job; /* while it is set, the job owns the fields that follow */

    struct disk_job job;
    struct recover_message request, response;
    bool must_respond;
    uint32_t silent_polls; /* since the command has last repeated a challenge */
};

/* The last notice of this member's removal (removal_notice.c). */
struct removal_notice {
    struct timer lifetime; /* the other fields count while it runs */
    struct admission_evidence sender;
    bool is_from_fork;
};

/* What member_obstacle.c has logged. */
struct obstacle_log {
    struct timer check;
    struct timer delay; /* starts when the node is first found with an obstacle; stopped if it has none */
    bool had_log;       /* it had a log then */
    enum obstacle_reason reason;
    uint64_t details_hash; /* of the missing members and the advice */
    struct timer repeat;
};

/* The files without which the member couldn't start again. */
struct needed_files {
    struct needed_file {
        char *path;
        uint64_t identity;   /* the disk_identity that it must have, or 0 */
        uint64_t size_bytes; /* the least size that it must have */
        bool is_covered;     /* a segment whose entries the snapshot has, too */
        enum file_presence { FILE_PRESENT, FILE_MISSING, FILE_UNKNOWN } presence;
    } * items;
    uint32_t count, capacity;
};

/* The job of deleted_files.c. It is in flight while it has files. */
struct file_check {
    struct disk_job job;
    struct needed_files files;
    bool lacks_lock;
    uint64_t state_identity; /* the known disk_identity of the Raft state file */
    uint64_t log_id;         /* in that file, if it may be a new one; otherwise 0 */
};

struct member {
    const struct member_config *config;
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
    struct buffer report; /* for the Status message that is being sent */
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct scrub *scrub;
    struct repair repair;
    struct file_check file_check;
    bool lacks_state_file;      /* implies stats.lacks_files */
    struct raft_save held_save; /* waits while lacks_state_file is set; its number is 0 if there is none */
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

    uint64_t members_version; /* raft_status.members_version when `peers` was last updated */
    member_id joining_member; /* the last node that asked to be added */
    enum removal_state removal_state;
    bool is_refuted;            /* it is the sole voter, but a peer has refuted that (join/lone_claim.h) */
    struct timer voucher_pause; /* runs after a lone leader has had a caller's vouchers verified */
    struct {
        struct timer lifetime; /* runs while a node of another fork keeps responding at a listed address */
        struct member_url address;
    } other_fork;
    struct timer unmoved_rejection; /* runs while a member that is at its own listed address rejects this one */

    struct {
        struct timer check_files; /* until deleted_files_check runs */
        struct timer own_entry;   /* until member_correct_own_entry runs; stopped once the entry is up to date */
        /* While one of these runs, the member doesn't repeat that proposal or warning. */
        struct timer add_node, update_admission, warn_slow;
    } timers;

    struct recover_dialog recover;
    struct obstacle_log obstacle_log;
};

static inline time_ns member_now(const struct member *member)
{
    return loop_now(member->ports.loop);
}

/* ---- member_step.c ---- */
void member_fail(struct member *member, const char *text);
void member_on_failed(void *user, const char *text);
void member_warn_if_slow(struct member *member, const char *event, const char *what, time_ns duration);
/* Like member_step, but doesn't schedule a flush. */
void member_step_replog(struct member *member, struct replog_event *event);
/* Has the next flush save the Raft state. */
void member_request_save(struct member *member);
/* Returns the last index that may be removed from the log. On a data member, that is the snapshot's index. A witness
   may also remove entries up to state.base, which it has saved after all data members received them. */
raft_index member_covered_index(const struct member *member);
/* Removes the WAL segments that end by that index, but keeps `tail_bytes` of them. Returns the first remaining index. */
raft_index member_remove_log(struct member *member, uint64_t tail_bytes);

/* ---- log_survey.c; these need a log ---- */

void log_survey_take(const struct member *member, struct log_survey *out);
/* Returns true if there is a leader, unless it is known that it can't commit. */
bool member_has_working_leader(const struct member *member);
/* Writes the names of a set as in obstacle.missing. */
void member_set_names(const struct configuration *members, member_set set, char out[static OBSTACLE_NAMES_BYTES]);

/* ---- removal_notice.c; all need a log ---- */

/* peers_handler.removal; `user` is the member. */
void removal_notice_describe(void *user, struct peer_reject *rejection);
/* Call it with a rejection that has ERR_REMOVED, if its sender was found at a listed address. */
void removal_notice_receive(struct member *member, const struct peer_identity *peer,
                            const struct peer_reject *rejection);
/* Acts on the last notice, if there is one. It may close all connections, so don't call it from a peers_handler. */
void removal_notice_obey(struct member *member);
void member_mark_removed(struct member *member);
/* Leaves Raft and the peers for good, but keeps the process running. */
void member_leave_service(struct member *member, enum removal_state why);
/* Sets member->other_fork if the peer was found at a listed address, and its `fork_id` differs from this member's. */
void member_meet_fork(struct member *member, const struct peer_identity *peer, uint32_t fork_id);

/* ---- member_obstacle.c ---- */

void member_log_obstacle(struct member *member);

/* ---- recover_request.c ---- */

void recover_request_tick(struct member *member);
time_ns recover_request_deadline(const struct member *member);

/* ---- deleted_files.c ---- */

#define DELETED_FILES_ADVICE                                                                                           \
    "Files of this node were deleted, so its memory may hold the only copy of its data. Keep it running, and first "   \
    "follow 'Files were deleted' in docs/guides/troubleshooting.md."

/* Starts a check, unless one is in flight. The member must have a log. */
void deleted_files_check(struct member *member);
void needed_files_free(struct needed_files *files);

/* ---- member_peers.c ---- */

/* Returns true for a sole voter that has started on copied files, and has yet to campaign. */
bool member_is_listening_alone(const struct member *member);
extern const struct peers_handler member_peers_handler;
void member_sync_membership(struct member *member);
void member_correct_own_entry(struct member *member);
/* On the leader, proposes the change that admission_next_policy returns. If there is none, proposes to record the
   public key of a connected member whose key isn't in the configuration yet. */
void member_update_admission(struct member *member);
void member_start_replog(struct member *member);
void member_try_bootstrap(struct member *member);
struct peer_log member_own_log(const struct member *member);

/* ---- member_snapshots.c ---- */

extern const struct snapshot_store_callbacks member_snapshot_store_callbacks;
/* Removes the WAL segments that the snapshot covers, except for the newest ones, which lagging peers may need. Returns
   the first remaining log index. */
raft_index member_compact_log(struct member *member);
/* Continues installing a snapshot by resetting the WAL, unless a WAL write is in flight. Raft issues no new WAL writes
   during the installation. */
void member_continue_install(struct member *member);

/* ---- member_witness.c ---- */

/* Returns true if the witness has a snapshot, and its log continues that snapshot without a gap. Only then may the
   witness send the snapshot to a peer. */
bool witness_files_are_complete(const struct member *member, const struct replog *replog);
/* A witness repairs corrupt files by removing them, or by fetching the leader's snapshot. */
void member_compact_witness(struct member *member);

/* ---- member_disk.c ---- */

/* The sequence number for the final write of the Raft state file, which records a clean shutdown. */
#define SAVE_OF_STOP UINT64_MAX

extern const struct wal_callbacks member_log_handler;
extern const struct state_file_handler member_state_handler;
extern const struct scrub_handler member_scrub_handler;
void member_on_log_read(void *user, uint64_t peer, struct entry *const *entries, uint32_t count);
/* Tells the replicated log if the disk has become full, has free space again, or can hold another amount. */
void member_report_space(struct member *member);

#endif
