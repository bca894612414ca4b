/*
 * running_member_internal.h - the state of a running member. Each file calls only those below it:
 *
 *     member_turns.c          start and stop, turns, time, the disk's events, snapshots, repair
 *     member_peers.c          the handshake, and messages of the other members; bootstrap, joining, member changes
 *     member_forced_start.c   force_start and force_new_cluster
 *     member_step.c           steps the log; failing
 */
#ifndef CORACLE_REPLOG_RUNNING_MEMBER_INTERNAL_H
#define CORACLE_REPLOG_RUNNING_MEMBER_INTERNAL_H

#include "replog/cluster/membership.h"
#include "replog/cluster/startup_verification.h"
#include "replog/recovery/damage_repair.h"
#include "replog/recovery/file_scrub.h"
#include "replog/recovery/recovery.h"
#include "replog/running_member.h"
#include "replog/witness_files.h"

struct member {
    struct member_config *config;
    struct member_ports ports;
    const struct member_handler *handler;
    void *user;

    struct disk_lock *lock;
    struct startup startup;
    struct raft_state state; /* as last saved, or as being saved */
    struct membership membership;
    struct startup_verification verification;
    struct {
        bool is_pending; /* a peer has said that this member was removed, which counts once the vetting is done */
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
    struct member_stats stats; /* only the figures that these files count */

    struct replog_effects effects;   /* of the steps in this turn */
    struct replog_effects executing; /* the effects being carried out; both structs are swapped each time */
    bool started;
    bool closing;
    bool stepped;
    bool failed;
    char failed_text[ERROR_TEXT_BYTES];

    uint64_t write_number; /* number of the log write under way; 0 if there is none */
    time_ns write_began;
    time_ns save_began;
    time_ns slow_warned;
    bool install_waits; /* a received snapshot waits until the log write under way is done */
    bool needs_space;   /* the log's disk is full, and entries that only lagging members need are still there */

    time_ns forced_probe_until;      /* when a pending force_new_cluster takes effect */
    raft_index forced_members_index; /* of the configuration that it overrides */

    uint64_t members_version; /* the log's number when `peers` was last told the members */
    time_ns added_at;         /* when this member last asked to add a newcomer */
    member_id joining_member; /* the last node that asked to be added */
    time_ns correct_after;    /* when this member may ask again to correct its own entry */
    time_ns policy_after;     /* when this member may ask again to change the admission policy, or to pin a key */
    bool corrected;           /* this member's entry agrees with its settings, or did so once in this life */
    bool removed;
};

static inline time_ns member_now(const struct member *member)
{
    return loop_now(member->ports.loop);
}

/* ---- member_step.c ---- */
void member_fail(struct member *member, const char *text);
void member_warn_if_slow(struct member *member, const char *event, const char *what, time_ns duration);
/* Works like member_step, but doesn't ask for another flush. */
void member_step_replog(struct member *member, struct replog_event *event);

/* ---- member_forced_start.c ---- */
/* Call it once the log is recovered, before the log's first step. Fails the member if the state can't be saved. */
void member_forced_start_begin(struct member *member);
/* Call it with the newest incarnation of this member that an authenticated peer knows (0 if none), before anything else
   is concluded from that peer. Fails the member if the state can't be saved. */
void member_forced_start_check_peer(struct member *member, uint64_t known_incarnation);
/* Ends the probe of force_new_cluster if its result is known. Call it before the log's effects are carried out. */
void member_forced_start_step(struct member *member);

/* ---- member_peers.c ---- */
extern const struct peers_handler member_peers_handler;
void member_sync_membership(struct member *member);
void member_correct_own_entry(struct member *member);
/* On a leader, proposes the change that admission_next_policy asks for, or pins the key of an admitted member. */
void member_update_admission(struct member *member);
void member_start_replog(struct member *member);
void member_try_bootstrap(struct member *member);

#endif
