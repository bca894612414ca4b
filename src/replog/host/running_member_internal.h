/*
 * running_member_internal.h - the state of a running member. Each file calls only those below it:
 *
 *      member.c         lifecycle, end of a loop iteration, timers, disk events, snapshots, log compaction, repair
 *      member_peers.c   handshakes and peer messages; bootstrap, joining, forced starts, membership changes
 *      member_step.c    steps the replicated log, and records fatal errors
 */
#ifndef CORACLE_REPLOG_HOST_RUNNING_MEMBER_INTERNAL_H
#define CORACLE_REPLOG_HOST_RUNNING_MEMBER_INTERNAL_H

#include "replog/files/raft_state_file.h"
#include "replog/host/running_member.h"
#include "replog/join/address_rule.h"
#include "replog/join/membership.h"
#include "replog/join/startup_verification.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption.h"
#include "replog/recovery/recovery.h"
#include "replog/snapshot/snapshot_store.h"

/*
 * Log compaction on a witness (witness.c). A witness removes entire WAL segments, up to the later of two entries:
 *
 *     base       A committed entry that is durable on all data members. It is saved in the Raft state file before any
 *                segment is removed, and replay at startup begins after it.
 *     snapshot   The last entry of a snapshot from the leader, once that is durable and verified (durability rule 5 in
 *                raft/raft.h). If the log is later compacted beyond this entry, the snapshot is useless, and is kept
 *                only until it is replaced.
 *
 * A witness requests a snapshot once its log exceeds both log_bytes_max and the size of its last snapshot. The leader
 * then sends the next snapshot that it creates. If a file is corrupt or the disk is full, the request is urgent, and
 * the leader creates a snapshot immediately.
 */

/* The caller sets the first group of fields, whose pointers are borrowed, and zeroes the rest. */
struct witness_files {
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct state_file *state_file;
    struct raft_state *state; /* compaction updates state->base */
    uint64_t log_bytes_max;

    /* The witness will next discard its log up to this entry. The entry becomes state->base once all data members have
       stored it. */
    struct log_position next;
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
    struct startup_verification verification;
    struct {
        /* A peer has reported that this member was removed. The report is handled once startup verification is done. */
        bool is_pending;
        struct admission_evidence sender;
    } removal_notice;
    struct buffer report; /* for the Status message that is being sent */
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct scrub *scrub;
    struct repair repair;
    bool is_witness;
    struct witness_files witness;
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
    time_ns slow_warned;
    bool install_waits; /* a received snapshot waits for the WAL write in flight */
    bool needs_space;   /* the disk is full, and the WAL still has entries that only lagging peers need */

    time_ns forced_probe_until;      /* when a pending force_new_cluster takes effect */
    raft_index forced_members_index; /* index of the configuration that force_new_cluster replaces */

    uint64_t members_version; /* raft_status.members_version when `peers` was last updated */
    time_ns added_at;         /* when this member last proposed to add a joining node */
    member_id joining_member; /* the last node that asked to be added */
    time_ns correct_after;    /* don't propose an update of this member's entry in the configuration before this time */
    /* Don't propose to change the admission policy, or to record a member's public key, before this time. */
    time_ns policy_after;
    time_ns addresses_after; /* likewise, for the addresses of members that have moved */
    time_ns hold_log_at;     /* when to warn that an address holds up the upgrade */
    /* This member's name, addresses and key in the configuration are up to date, so member_correct_own_entry has
       nothing to propose. */
    bool corrected;
    bool removed;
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

/* Cancels a pending force_new_cluster if a leader or newer data has appeared, or applies it once the wait for a leader
   is over. Call it before each flush. */
void member_forced_start_step(struct member *member);

extern const struct peers_handler member_peers_handler;
void member_sync_membership(struct member *member);
void member_correct_own_entry(struct member *member);
/* On the leader, proposes the change that admission_next_policy returns. If there is none, proposes to record the
   public key of a connected member whose key isn't in the configuration yet. */
void member_update_admission(struct member *member);
/* On the leader, proposes to record the addresses of members that have moved. */
void member_record_addresses(struct member *member);
/* Passes the log's configurations to the peer connections. */
void member_update_peers(struct member *member);
void member_start_replog(struct member *member);
void member_try_bootstrap(struct member *member);

#endif
