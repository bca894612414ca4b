/*
 * replog_internal.h - the state of the log, shared by the files of this folder only. Each file calls only those below
 * it:
 *
 *     replog_step.c                   start, events
 *     witness.c                       what differs for a witness, and for its leader
 *     leadership_transfer.c           hands leadership to a chosen or preferred member, or away from a full disk
 *     cluster/finish_upgrade.c        raises the cluster's release
 *     cluster/learner_promotion.c     gives learners their vote
 *     replog_snapshot.c               makes and loads snapshots
 *     apply_committed.c               passes committed entries to the machine; the apply hash
 *     divergence.c                    compares the apply hashes of the members
 *     linearizable_reads.c            linearizable reads under way, and confirmed leadership for the machine
 *     snapshot_requests.c             when a snapshot is due, and who waits for one
 *     proposals.c                     commands under way, from this member and forwarded ones
 *     cluster/membership_change.c     the changes of the members that the leader accepts
 *     command_sessions.c              remembers which commands were applied already
 *     replog_state.c                  status, and functions on the state
 */
#ifndef CORACLE_REPLOG_REPLOG_INTERNAL_H
#define CORACLE_REPLOG_REPLOG_INTERNAL_H

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/shares.h"
#include "replog/command_sessions.h"
#include "replog/replog.h"

/* Slots for commands under way, found by sequence. There are twice as many as commands, so that a free slot is near. */
#define REQUEST_SLOTS (2u * REPLOG_REQUESTS_LIMIT)
_Static_assert(REQUEST_SLOTS <= SESSION_WINDOW, "a command under way is inside the window of repeats");

/* A client's command. */
struct proposal {
    uint64_t request;
    struct entry *entry; /* kept until it is applied, since it may have to be proposed again */
    uint64_t requester;
    time_ns deadline;
    uint64_t owner;
    uint64_t weight; /* what the command counts for in write_shares */
};

/* A command under way. */
struct pending_proposal {
    struct proposal proposal;
    uint64_t sequence; /* 0 if the slot is free */
    time_ns expires;   /* the deadline, or earlier: the end of the time that the leader has for a forwarded command */
    raft_term term;    /* the term in which it was proposed or forwarded */
    bool forwarded;
    uint64_t waits_for; /* if not 0, the command was applied and its answer has to wait (struct replog_entry) */
};

/* Commands that certainly are in no log. */
struct waiting_proposals {
    struct proposal *items;
    uint32_t count, capacity;
    uint64_t bytes;
    time_ns retry_at;
};

enum reader_kind {
    READER_READ,
    READER_SNAPSHOT, /* wants a snapshot that covers the barrier's index */
    READER_LEADER,   /* the machine asks whether this member leads; `request` is its number */
};

struct pending_reader {
    uint64_t request;
    uint64_t owner;
    time_ns deadline;
    raft_index index; /* the read can be answered once this index is applied; 0 until a barrier is confirmed */
    enum reader_kind kind;
};

/* A request that waits for a snapshot at or after an index. */
struct snapshot_waiter {
    uint64_t request;
    raft_index index;
};

struct reader_list {
    struct pending_reader *items;
    uint32_t count, capacity;
};

/* The number of the last apply hashes that are kept for comparison, in a ring by index. */
#define HASH_RING 1024u

struct hash_point {
    raft_index index;
    uint64_t hash;
};

/* The number of a differing member's reports that are kept, by index, for comparison with other differing members. */
#define PEER_REPORTS_KEPT 32u

/* A leader's knowledge of another member's state. */
struct peer_hash {
    raft_index agreed;        /* the newest index at which the states agreed; 0 if there is none */
    raft_index differs_since; /* the oldest index at which the states are known to differ; 0 if there is none */
    struct hash_point reports[PEER_REPORTS_KEPT];
    bool notified; /* the member was told that it differs from the majority */
};

/* Another member. */
struct peer_view {
    member_id id;
    struct peer_hash state;
    /* The sequence of the member's newest forwarded command that was applied since the last flush. 0 if there is
       none. */
    uint64_t replied;
    /* has_space and offer are what the member said since the leader changed. */
    bool has_space;                /* on the member's disk */
    uint64_t offer;                /* 0 if not heard yet */
    struct snapshot_demand demand; /* of a witness */
    uint32_t release;              /* of the member's program, as of its last connection; 0 if unknown */
    /* For priorities. The first two are forgotten when the leader changes. */
    uint32_t priority;
    time_ns eligible_since;  /* since when the member could have taken over; 0 if it can't */
    uint32_t transfer_count; /* tries to hand over to the member, since it last kept leadership */
    time_ns transfer_after;  /* no further try before this time */
};

struct replog {
    struct replog_config config;
    const struct replog_machine *functions;
    void *machine;
    void *decode_buffer; /* for commands.decode; holds a command only while that command is being applied */
    struct logger *logger;
    struct raft *raft; /* NULL before replog_boot */
    struct replog_current current;
    struct sessions sessions;

    time_ns last_event_at;      /* time of the last event */
    uint64_t apply_left;        /* work that may still be applied until the next tick (apply_committed.c) */
    bool apply_waits;           /* committed entries wait for the next tick */
    bool snapshot_waits;        /* a snapshot is due, and begins once everything that is applied is durable */
    raft_index announced;       /* commit index that was sent to all connected members */
    time_ns upgrade_counted_at; /* when config.upgrade_waited last grew; 0 if it doesn't grow */
    uint32_t applied_chain;
    uint64_t apply_hash;
    struct hash_point hashes[HASH_RING];
    struct peer_view peer_views[MEMBERS_MAX]; /* the other members of the configuration in effect */
    uint32_t peer_view_count;
    uint64_t members_version;     /* raft's members_version when `peer_views` was filled in */
    struct configuration members; /* as of the last entry that was applied */
    time_ns undecided_since;      /* since when a member differs and no majority is known; 0 if there is no such case */
    bool stopped;
    time_ns log_write_began; /* start of the log write under way; 0 if there is none */

    /* Writes. */
    struct pending_proposal *writes; /* REQUEST_SLOTS */
    uint32_t write_count;
    uint64_t write_bytes;       /* total size of the entries in `writes` */
    struct shares write_shares; /* the clients' commands that aren't answered yet, by owner */
    uint32_t deferred_count;    /* number of commands in `writes` whose answer has to wait */
    struct waiting_proposals waiting_proposals;
    time_ns
        writes_deadline; /* no later than the first deadline of `writes` and `waiting_proposals`, or TIME_NS_NEVER */
    uint64_t next_sequence;
    uint64_t oldest_sequence; /* no command under way is older */
    /* Commands that this member proposed for others in this life; not replicated. */
    struct sessions forwards_accepted;
    /* Commands that this member refused to propose for others. */
    struct sessions forwards_rejected;

    /* Reads. */
    struct reader_list queued;   /* reads that wait for the next barrier */
    struct reader_list in_round; /* reads that the barrier under way is for */
    struct reader_list waiting;  /* reads that wait until their index is applied, in order */
    time_ns readers_deadline;    /* no later than the first deadline of all three lists, or TIME_NS_NEVER */
    uint64_t read_context;       /* of the barrier under way */
    bool round_active;
    struct shares read_shares; /* the reads in all three lists, by owner */

    /* A request to hand leadership to a chosen member. */
    uint64_t move_request; /* 0 if there is none */
    member_id move_target;
    time_ns move_deadline;
    time_ns transfer_after; /* no handover away from a full disk before this time */

    /* Priorities. */
    time_ns leader_since;             /* when moment.leader changed */
    time_ns priority_move_after;      /* no handover to a higher priority before this time */
    time_ns priority_suspended_until; /* this member reports no priority before this time */
    uint32_t disk_transfer_count;     /* how often this member has handed over because of its disk */

    /* Snapshots. */
    uint64_t log_bytes_since_snapshot;
    uint64_t log_bytes_at_begin;
    raft_index snapshot_index; /* of the last snapshot that counts */
    int64_t snapshot_position;
    int64_t pending_snapshot_position;
    struct snapshot_waiter *snapshot_waiters;
    uint32_t snapshot_waiter_count, snapshot_waiter_capacity;
    bool snapshot_active;
    struct buffer snapshot_sessions; /* the encoded sessions as of the snapshot's index */
    bool snapshot_sessions_written;

    /* As a witness. */
    struct replog_machine empty_machine;
    raft_index held_by_data_members;
    bool join_is_open;
    struct snapshot_demand own_demand;
    /* As its leader. */
    time_ns witness_snapshot_after;
    bool witness_waits; /* for a snapshot that doesn't exist yet */

    /* A snapshot that is being loaded, beside the state that serves. */
    bool loading;
    bool installing;
    struct snapshot_header load_header;
    struct sessions load_sessions;
    bool load_sessions_seen;

    uint64_t proposals_applied, proposals_failed, entries_skipped, leader_changes, reads, read_rounds;
    uint64_t wanted_incarnation; /* an incarnation to be saved, and used from then on; 0 if there is none */
};

/* Returns the deadline for a request of this member's clients. */
static inline time_ns replog_request_deadline(const struct replog *replog, const struct replog_request *request)
{
    return request->deadline != 0 ? request->deadline : replog->current.now + replog->config.request_timeout;
}

/* ---- replog_state.c ---- */
/* Returns NULL if the id isn't that of another member. */
struct peer_view *replog_peer_view(struct replog *replog, member_id id);
/* Returns false if the member was silent for an election timeout, or has lost its connection. */
bool replog_member_is_active(const struct replog *replog, member_id id);
/* Returns true if the log write under way takes longer than an election timeout. */
bool replog_disk_hangs(const struct replog *replog);
/* Has the machine answer a request. */
void replog_respond(struct replog *replog, uint64_t request, enum error error);
/* Calls a hook of the state machine, unless it is NULL. */
void replog_call_hook(struct replog *replog, replog_hook *hook, struct replog_effects *effects);
void replog_fail_machine_requests(struct replog *replog, enum error error, struct replog_effects *effects);
/* Steps Raft at the time of the current event. */
void replog_step_raft(struct replog *replog, const struct raft_event *event, struct replog_effects *effects);
/* Called when another configuration is in effect. */
void replog_sync_peer_views(struct replog *replog);
/* Notes the apply hash, for comparison with the other members. */
void replog_record_apply_hash(struct replog *replog);

/* ---- cluster/membership_change.c ---- */
/* Makes the next configuration from a request for a change, as a new entry. Returns ERR_NO_LEADER if the change
   can't be made now. Other errors are those of the machine's `admit` and of member_change_apply, and ERR_NAME_TAKEN,
   ERR_LEARNER_BEHIND, ERR_LAST_VOTER, ERR_OLD_MEMBERS and ERR_UNHEALTHY. */
enum error member_change_prepare(struct replog *replog, const struct entry *request, uint64_t requester,
                                 struct entry **out);
/* Returns true if all members can read what this release writes, according to their last connections. */
bool release_is_read_by_all(struct replog *replog, uint32_t release);
/* Returns true if all members can read it, and run. */
bool release_may_rise(struct replog *replog, uint32_t release);

/* ---- proposals.c ---- */
/* Returns true if the disk is full and this member's log has stopped. In that case the member applies nothing, so it
   can't answer writes or reads. */
bool proposals_blocked_by_disk(const struct replog *replog);
void proposals_submit(struct replog *replog, const struct replog_request *request, struct replog_effects *effects);
/* Validates the identity of an entry, and its configuration if it has one. The state machine validates commands. */
bool proposals_entry_is_valid(const struct entry *entry);
/* Proposes the commands that wait for a leader, if there is one. Called at the end of a turn. */
void proposals_retry_waiting(struct replog *replog, struct replog_effects *effects);
/* Makes proposals_retry_waiting try again at the end of this turn. */
void proposals_leader_changed(struct replog *replog);
void proposals_on_forward(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);
void proposals_on_forward_reply(struct replog *replog, const struct peer_message *message);
/* Finds the request of a client of this member that waits for the command. Returns false if there is none. */
bool proposals_find_request(const struct replog *replog, const struct entry_identity *identity, uint64_t *request);
/* Notes that a command (of any member) was applied, and that its answer was given, or has to wait. */
void proposals_on_applied(struct replog *replog, const struct entry_identity *identity, uint64_t waits_for);
/* Gives the answers that had to wait, as far as they can be given now. */
void proposals_complete_deferred(struct replog *replog);
/* Called when a leader's first entry of `term` was applied. Commands that were proposed in earlier terms, and that
   aren't in the log by now, never will be, so they are proposed again. */
void proposals_new_term(struct replog *replog, raft_term term);
void proposals_flush(struct replog *replog, struct replog_effects *effects);
void proposals_expire(struct replog *replog);
/* Called after a snapshot was installed. Fails the commands that the snapshot covers, since their outcome isn't
   known. */
void proposals_after_install(struct replog *replog);
/* Fails all commands under way. Commands that wait for a leader aren't under way. */
void proposals_abandon_all(struct replog *replog, enum error error);
/* Fails the commands that wait for a leader. */
void proposals_reject_waiting(struct replog *replog, enum error error);
time_ns proposals_deadline(const struct replog *replog);
void proposals_free(struct replog *replog);

/* ---- snapshot_requests.c ---- */
/* Sets effects->snapshot_due if a snapshot is due. Called at the end of a turn. */
void snapshot_check_due(struct replog *replog, struct replog_effects *effects);
/* Answers the request once a snapshot counts that has everything that is applied now. */
void snapshot_waiter_add(struct replog *replog, uint64_t request);
/* Called when a snapshot counts. Answers the requests that waited for it. */
void snapshot_waiters_notify(struct replog *replog);
/* Fails all requests that wait for a snapshot. */
void snapshot_waiters_fail(struct replog *replog, enum error error);

/* ---- linearizable_reads.c ---- */
/* `kind` is READER_READ or READER_SNAPSHOT. */
void reads_add(struct replog *replog, const struct replog_request *request, enum reader_kind kind);
void reads_flush(struct replog *replog, struct replog_effects *effects);
/* Takes raft's answers from effects->raft.reads. */
void reads_collect_results(struct replog *replog, struct replog_effects *effects);
/* Called when the applied index has moved. */
void reads_applied(struct replog *replog, struct replog_effects *effects);
void reads_expire(struct replog *replog);
void reads_stop(struct replog *replog, enum error error, struct replog_effects *effects);
time_ns reads_deadline(const struct replog *replog);
void reads_free(struct replog *replog);

/* ---- divergence.c ---- */
/* Adds this member's newest apply hash to outgoing messages. */
void divergence_annotate_messages(struct replog *replog, struct replog_effects *effects);
/* Compares the apply hash in another member's append reply with this member's. */
void divergence_compare(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);
/* Forgets the hashes of a member, which may have started anew with another state. */
void divergence_forget(struct replog *replog, member_id peer);
/* Forgets the hashes of all members, since leadership changed. */
void divergence_forget_all(struct replog *replog);
/* Called when the leader's log has another entry at `index` than this member's log, and this member can't remove its
   entry. */
void divergence_contradicted(struct replog *replog, raft_index index, struct replog_effects *effects);
void divergence_on_diverged(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);

/* ---- apply_committed.c ---- */
/* Applies the committed entries. If that takes too long, applies only a part of them and sets apply_waits. */
void apply_committed(struct replog *replog, struct replog_effects *effects);
/* Allows more entries to be applied, at the start of a tick. */
void apply_reset_budget(struct replog *replog);

/* ---- cluster/learner_promotion.c ---- */
/* Gives learners that have earned it their vote, and removes members that were replaced. */
void promotion_continue(struct replog *replog, struct replog_effects *effects);

/* ---- cluster/finish_upgrade.c ---- */
void finish_upgrade(struct replog *replog, struct replog_effects *effects);

/* ---- witness.c ---- */
/* Puts the empty machine in the place of the host's. */
void witness_init(struct replog *replog);
/* Takes a message for the machine. */
void witness_reject_request(struct replog *replog, const struct peer_message *request, struct replog_effects *effects);
/* witness_annotate_messages adds to outgoing messages what a witness and its leader say to each other. witness_receive takes that from a
   message that raft has stepped. */
void witness_annotate_messages(const struct replog *replog, struct replog_effects *effects);
void witness_receive(struct replog *replog, const struct peer_message *message);
/* Sends this leader's snapshot to a witness that wants it. Called with each tick. */
void witness_send_snapshots(struct replog *replog, struct replog_effects *effects);

/* ---- leadership_transfer.c ---- */
void leadership_move(struct replog *replog, const struct replog_request *request, struct replog_effects *effects);
/* Answers the request for a move of leadership if leadership has moved, or if that takes too long. Called after each
   step. */
void leadership_complete_move(struct replog *replog);
/* leadership_annotate_messages adds to each outgoing acknowledgement whether this member's disk is full, its offer and its priority.
   leadership_receive takes these from an incoming one. */
void leadership_annotate_messages(const struct replog *replog, struct replog_effects *effects);
void leadership_receive(struct replog *replog, const struct peer_message *message);
/* Forgets what the members said, since leadership changed. */
void leadership_reset(struct replog *replog);
/* Hands leadership over if this member leads and its disk is full or slow, and the disks of a quorum aren't. */
void leadership_check_disk(struct replog *replog, struct replog_effects *effects);
/* Hands leadership over if this member leads, and a healthy voter has a higher priority. Called at each tick. */
void leadership_check_priorities(struct replog *replog, struct replog_effects *effects);

#endif
