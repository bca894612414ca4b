/*
 * replog_internal.h - the state of the replicated log, private to src/replog. Each file calls only those below it:
 *
 *      replog.c                   startup, event dispatch, snapshot installation
 *      availability.c                  whether this member can serve
 *      health_monitor.c                measures the members, and moves leadership and clients away from slow ones
 *      witness.c                       special cases for a witness and its leader
 *      leadership_transfer.c           chooses a successor, and transfers leadership
 *      core/finish_upgrade.c        raises the cluster's release
 *      core/learner_promotion.c     promotes learners to voters
 *      apply_committed.c               applies committed entries to the state machine
 *      divergence.c                    compares the members' apply hashes
 *      linearizable_reads.c            pending linearizable reads and leadership checks
 *      replog_snapshot.c               schedules, creates and loads snapshots
 *      proposals.c                     pending commands, both local and forwarded
 *      write_budgets.c                 whether a command goes on, waits, or is rejected
 *      core/membership_change.c     validates membership changes on the leader
 *      dedup.c                         deduplicates commands
 *      replog_state.c                  status, and helpers that all of these files use
 */
#ifndef CORACLE_REPLOG_CORE_REPLOG_INTERNAL_H
#define CORACLE_REPLOG_CORE_REPLOG_INTERNAL_H

#include "base/check.h"
#include "base/fair_queue.h"
#include "base/mem.h"
#include "base/shares.h"
#include "base/timer.h"
#include "replog/core/dedup.h"
#include "replog/core/health_statement.h"
#include "replog/core/replog.h"

/* Slots for commands in flight, indexed by sequence number. At most half are in use, so a free one is quick to find. */
#define REQUEST_SLOTS (2u * REPLOG_REQUESTS_LIMIT)
_Static_assert(REQUEST_SLOTS <= DEDUP_WINDOW, "commands in flight must fit in the deduplication window");

/* A client's command, until it is applied or has failed. */
struct proposal {
    uint64_t request;
    struct entry *entry; /* kept until it is applied, in case it must be retried */
    uint64_t requester;
    time_ns deadline;
    bool waits_for_ready;
    uint64_t owner;
    uint64_t weight;               /* how many requests this counts as in write_shares, by size and estimated work */
    uint64_t waiting_bytes;        /* what it counts as in waiting_shares */
    struct replog_cost worst_case; /* as of the last write_budgets_fit_backlog */

    /* These are set while it is in flight: appended locally, or forwarded to the leader. */
    uint64_t sequence; /* 0 if the slot is free */
    time_ns expires;   /* the deadline, or the expiry of forward_timeout if that is earlier */
    raft_term term;    /* the term in which it was proposed or forwarded */
    member_id leader;  /* to which it was forwarded; 0 if it was appended locally */
    bool is_retransmitted;
    uint64_t waits_for; /* nonzero if the command was applied and its response is deferred (replog_entry) */
};

/* A command that isn't in any log, and waits for the window or the backlog (write_budgets.c). */
struct queued_proposal {
    struct fair_item item;
    struct proposal proposal;
    bool is_from_peer; /* it was forwarded in proposal.term, and has its identity */
};

/* Commands that are known not to be in any log, and wait for a leader. */
struct waiting_proposals {
    struct proposal *items;
    uint32_t count, capacity;
    struct timer retry;
};

enum reader_kind {
    READER_READ,
    READER_SNAPSHOT, /* REPLOG_WANT_SNAPSHOT: needs a snapshot that includes all earlier writes */
    READER_LEADER,   /* a replog_check_leadership call; `request` is the state machine's own ID */
};

struct pending_reader {
    uint64_t request;
    uint64_t owner;
    time_ns deadline;
    uint64_t barrier; /* in `in_round`: the context of the first RAFT_READ since the read was queued */
    raft_index index; /* the read index; 0 until the leader has confirmed it */
    enum reader_kind kind;
    bool waits_for_ready;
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

/* The number of recent apply hashes that are kept for comparison, in a ring buffer by index. */
#define HASH_RING 1024u

struct hash_point {
    raft_index index;
    uint64_t hash;
};

/* How many hashes the leader keeps for each member whose hashes differ from its own. They show whether such members
   agree with each other. */
#define PEER_REPORTS_KEPT 32u

/* What the leader knows about another member's apply hashes. */
struct peer_hash {
    raft_index agreed;        /* the newest index at which the states agreed; 0 if there is none */
    raft_index differs_since; /* the oldest index at which the states are known to differ; 0 if there is none */
    struct hash_point reports[PEER_REPORTS_KEPT];
    bool notified; /* the member was sent PEER_DIVERGED */
};

/* What this member knows about one member, which may be itself. */
struct member_health {
    struct health_statement statement;
    time_ns received_at; /* 0 if there was no statement yet */

    struct health_window link;
    time_ns echoed_at;
    time_ns ping_sent_at; /* of its oldest ping that wasn't echoed yet, by its own clock; 0 if there is none */
    time_ns ping_arrived_at;
    uint32_t load_count; /* reports in a row at which its link needed load */

    struct health_verdict verdict; /* the last one that found it slow; HEALTH_OK again once slow_timer expires */
    time_ns slow_since;
    struct timer slow_timer;
    bool has_led;   /* it was the leader while it was slow */
    bool is_logged; /* the verdict is */
    enum health_hold hold;
    struct timer hold_timer; /* until that is logged */
    uint32_t logged_holds;   /* since slow_since, one bit each */
    bool is_unfit;           /* as in the last struct health_judgment */
};

/* What this member knows about a peer, in addition to Raft's progress record. */
struct peer_view {
    member_id id;
    struct peer_hash state;
    struct member_health health;
    /* The sequence number of the newest command that this peer forwarded and that was applied since the last flush. 0
       if there is none. */
    uint64_t replied;
    /* The next four fields are the peer's latest report, and are reset when the leader changes. */
    bool has_space;                /* the peer has reported that its disk isn't full */
    bool is_full;                  /* it has reported that it is */
    uint64_t memory_budget;        /* the peer's replog_config.memory_budget; 0 if not reported yet */
    struct replog_memory memory;   /* without `overflows` */
    struct snapshot_demand demand; /* the snapshot that a witness requests */
    bool is_recovery_unsaved;      /* as in its last acknowledgment */
    bool lacks_files;              /* likewise */
    uint32_t release;              /* of the peer's binary, from its last handshake; 0 if unknown */
    uint32_t failed_count;         /* this leader's recent transfers to the peer, none of which has succeeded */
    /* The fields below are for leadership transfers by priority. priority and eligible_since are reset when the leader
       changes. */
    uint32_t priority;
    time_ns eligible_since; /* since when leadership could be transferred to the peer; 0 if it can't now */
    /* The number of leadership transfers to the peer, which determines the backoff. It is reset once the peer has kept
       leadership for priority_pause. */
    uint32_t transfer_count;
    struct timer transfer_backoff; /* backoff: no transfer to the peer while it runs */
};

/* The state of health_monitor.c. */
struct health_monitor {
    struct member_health own;
    struct health_window disk, lag, pause, load;
    struct health_window unshared_disk; /* without the writes that may have waited for a snapshot */
    struct timer report_timer;
    struct buffer encoded;       /* own.statement, borrowed by the messages of the last flush */
    uint64_t leader_bytes;       /* entries and snapshot chunks received since the last report */
    struct timer shedding_timer; /* unless the leader renews that */

    uint64_t handover_count;
    /* The changes of leader since the last long time without a slow leader. */
    struct handover_series {
        uint32_t counts[HEALTH_CAUSE_COUNT];
        time_ns last_at;
        struct timer end; /* restarted whenever a leader should give way */
    } series;
    member_id successor;    /* who campaigns first if the leader is deposed */
    raft_term deposed_term; /* the leader of this term is ignored while deposed_timer runs */
    struct timer deposed_timer;
};

/* The state of availability.c. */
struct availability {
    struct timer check_timer;
    time_ns electing_at;                /* when it last waited for an election */
    time_ns served_at, first_served_at; /* first_served_at is 0 until the member has caught up after its start */
    raft_index applied;                 /* at the last check */
    /* Since mark_at, the member has been working toward this index. That time is its lag (health.h). */
    raft_index mark_index;
    raft_term mark_term;
    time_ns mark_at;
    time_ns write_time; /* how long the last WAL write took */
};

struct replog {
    struct replog_config config;
    const struct replog_machine *functions;
    void *machine;
    void *decode_buffer; /* for commands.decode; holds a command only while that command is being applied */
    struct logger *logger;
    struct raft *raft; /* NULL before replog_boot */
    struct replog_current current;
    struct dedup_table dedup;

    time_ns last_event_at;      /* time of the last event */
    time_ns wall_clock;         /* as of the last tick */
    uint64_t apply_left;        /* the remaining apply budget until the next tick (apply_committed.c) */
    bool apply_waits;           /* committed entries wait for the next tick */
    raft_index announced;       /* the commit index as of the last flush, which sent it to the connected members */
    time_ns upgrade_counted_at; /* when config.upgrade_waited was last advanced; 0 while the wait is suspended */
    uint32_t applied_chain;
    uint64_t apply_hash;
    struct hash_point hashes[HASH_RING];
    struct peer_view peer_views[MEMBERS_MAX]; /* the other members of the effective configuration */
    uint32_t peer_view_count;
    bool is_recovery_unsaved;     /* see replog_set_recovery_unsaved */
    uint64_t members_version;     /* raft's members_version when `peer_views` was filled in */
    struct configuration members; /* the configuration as of the last applied entry */
    time_ns undecided_since; /* when differing hashes were first seen with no quorum for either; 0 if there are none */
    bool stopped;
    time_ns log_write_began; /* start of the WAL write in flight; 0 if there is none */

    struct availability availability;
    struct health_monitor health;

    /* Proposals. */
    struct proposal *writes; /* a ring of REQUEST_SLOTS slots, indexed by sequence number */
    uint32_t write_count;
    uint64_t write_bytes;       /* total size of the entries in `writes` */
    struct shares write_shares; /* the commands in `writes`, by owner */
    uint32_t deferred_count;    /* commands in `writes` whose response is deferred */
    struct waiting_proposals waiting_proposals;
    struct fair_queue write_queue; /* of struct queued_proposal */
    raft_index queue_served_at;    /* the applied index when write_queue was last served */
    struct timer queue_scan_pause;
    struct shares waiting_shares; /* the commands in waiting_proposals and write_queue, by owner */
    struct replog_cost backlog;   /* the worst case of the entries that this member has appended, up to backlog_end */
    struct log_position backlog_end;
    struct timer writes_timer; /* no later than the first deadline of any command */
    uint64_t next_sequence;
    uint64_t oldest_sequence; /* a lower bound on the sequence numbers in flight */
    /* Forwarded commands that this member has appended or queued since startup; not replicated. */
    struct dedup_table forwards_accepted;
    /* Forwarded commands that this member has rejected since startup; not replicated. */
    struct dedup_table forwards_rejected;

    /* Reads. */
    struct reader_list queued;   /* reads that wait for the next read index request (RAFT_READ) */
    struct reader_list in_round; /* reads that wait for the result of a RAFT_READ, ordered by `barrier` */
    struct reader_list waiting;  /* reads that wait until their index is applied, in order */
    struct timer readers_timer;  /* no later than the first deadline of all three lists */
    time_ns barrier_began_at;    /* of the last one, whose context is read_rounds */
    uint64_t ended_barrier;      /* the highest context of a barrier that has ended */
    struct shares read_shares;   /* the reads in all three lists, by owner */

    /* The pending REPLOG_MOVE_LEADER. */
    uint64_t move_request; /* 0 if there is none */
    member_id move_target;
    struct timer move_timer;
    struct timer transfer_backoff; /* no leadership transfer for the disk or for memory while it runs */

    /* Priorities. */
    time_ns leader_since;             /* when current.leader last changed */
    struct timer priority_backoff;    /* no leadership transfer by priority while it runs */
    struct timer priority_suspension; /* this member reports priority 0 while it runs */
    uint32_t suspension_count;        /* times that this member was too slow to lead; determines the backoff */

    /* Snapshots. */
    uint64_t log_bytes_since_snapshot; /* an entry that causes much work counts for more than its size */
    uint64_t log_bytes_at_begin;
    bool last_snapshot_failed;
    struct replog_snapshot_size size_at_snapshot, size_at_begin; /* estimates for the last snapshot and the next one */
    raft_index snapshot_index;                                   /* of the last snapshot that is durable and verified */
    int64_t snapshot_position;
    int64_t pending_snapshot_position;
    struct snapshot_waiter *snapshot_waiters;
    uint32_t snapshot_waiter_count, snapshot_waiter_capacity;
    bool snapshot_active;
    struct buffer snapshot_dedup; /* `dedup`, encoded as of the snapshot's index */
    bool snapshot_dedup_written;

    /* Used on a witness. */
    struct replog_machine empty_machine;
    raft_index held_by_data_members;
    bool join_is_open;
    struct snapshot_demand own_demand;
    /* Used on a leader whose cluster has a witness. */
    struct timer witness_snapshot_timer;
    bool witness_waits; /* a witness urgently needs a snapshot that doesn't exist yet */

    /* The snapshot that is being loaded. */
    bool loading;
    bool load_validated;
    bool installing; /* from replog_install_prepare until replog_install_finish */
    struct snapshot_header load_header;
    struct dedup_table load_dedup;
    bool load_dedup_seen;

    uint64_t proposals_applied, proposals_failed, entries_skipped, leader_changes, reads, read_rounds;
    uint64_t failed_read_rounds, slow_read_rounds;
    uint64_t last_slow_barrier;       /* the last one that slow_read_rounds has counted */
    uint64_t promotions[ERROR_COUNT]; /* see replog_promotion_count */
    uint64_t wanted_incarnation;      /* a new incarnation number, which takes effect once it is saved; 0 if none */
};

/* Returns the request's deadline, or the default one if it has none. */
static inline time_ns replog_request_deadline(const struct replog *replog, const struct replog_request *request)
{
    return request->deadline != 0 ? request->deadline : replog->current.now + replog->config.request_timeout;
}

/* ---- replog_state.c ---- */
/* Returns what this member knows about the peer `id`, or NULL if `id` isn't another member of the cluster. */
struct peer_view *replog_peer_view(struct replog *replog, member_id id);
/* Returns false if the member has been silent for an election timeout, or is disconnected. */
bool replog_member_is_active(const struct replog *replog, member_id id);
/* Returns true if the WAL write in flight has taken an election timeout or longer. */
bool replog_disk_hangs(const struct replog *replog);
/* Responds to a request through the state machine. Does nothing if `request` is 0. */
void replog_respond(struct replog *replog, uint64_t request, enum error error);
/* Calls a hook of the state machine, unless it is NULL. */
void replog_call_hook(struct replog *replog, replog_hook *hook, struct replog_effects *effects);
void replog_fail_machine_requests(struct replog *replog, enum error error, struct replog_effects *effects);
/* Steps Raft at the time of the current event. */
void replog_step_raft(struct replog *replog, const struct raft_event *event, struct replog_effects *effects);
/* Updates peer_views after the effective configuration has changed. */
void replog_sync_peer_views(struct replog *replog);
/* Records the current apply hash, for comparison with the other members. */
void replog_record_apply_hash(struct replog *replog);

/* ---- core/membership_change.c ---- */
/* Validates a membership change, and builds the entry with the new configuration. Returns ERR_NO_LEADER if the change
   must be retried later. Other errors: those of authorize_change and member_change_apply, ERR_NAME_IN_USE,
   ERR_LEARNER_BEHIND, ERR_LAST_VOTER, ERR_OLD_MEMBERS and ERR_UNHEALTHY. */
enum error member_change_prepare(struct replog *replog, const struct entry *request, uint64_t requester,
                                 struct entry **out);
/* Returns true if every member ran at least this release at its last handshake. */
bool release_is_read_by_all(struct replog *replog, uint32_t release);
/* Returns true if every member is active and runs at least this release. */
bool release_may_rise(struct replog *replog, uint32_t release);

/* ---- write_budgets.c ---- */
/* Sets the proposal's weight and waiting_bytes. `work` is as in struct replog_request. */
void write_budgets_weigh(const struct replog_config *config, struct proposal *proposal, uint64_t work);
bool write_budgets_is_admin(const struct replog *replog, uint64_t requester);
bool write_budgets_may_wait(const struct replog *replog, const struct proposal *proposal);
bool write_budgets_fit_window(const struct replog *replog, const struct proposal *proposal);
/* Returns true unless this member leads, and must not append the command yet. Updates proposal->worst_case. */
bool write_budgets_fit_backlog(struct replog *replog, const struct raft_status *status, struct proposal *proposal);
void write_budgets_charge_backlog(struct replog *replog, const struct proposal *proposal, raft_index index);
/* Called when the applied index has moved. */
void write_budgets_release_backlog(struct replog *replog);

/* ---- proposals.c ---- */
/* Returns true if the disk is full and the WAL write is stalled. The member then applies nothing, so it can serve
   neither writes nor reads. */
bool proposals_blocked_by_disk(const struct replog *replog);
void proposals_submit(struct replog *replog, const struct replog_request *request, struct replog_effects *effects);
/* Validates an entry's identity field and, for a membership change, its configuration. A command's content is validated
   by the state machine instead. */
bool proposals_entry_is_valid(const struct entry *entry);
/* Retries the commands that wait for a leader. Called at the end of a loop iteration. */
void proposals_retry_waiting(struct replog *replog, struct replog_effects *effects);
/* Lets the queued commands continue that now fit. Called at the end of a loop iteration. */
void proposals_serve_queue(struct replog *replog, struct replog_effects *effects);
/* Lets the commands in flight time out no later than `deadline`. */
void proposals_limit_deadlines(struct replog *replog, time_ns deadline);
/* Schedules a retry of the waiting commands for the end of this loop iteration. */
void proposals_leader_changed(struct replog *replog);
/* Sends the commands that were forwarded to `peer` again, over the connection that has just replaced theirs. */
void proposals_retransmit(struct replog *replog, member_id peer, struct replog_effects *effects);
void proposals_on_forward(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);
void proposals_on_forward_reply(struct replog *replog, const struct peer_message *message);
/* Finds the local request that waits for this command. Returns false if there is none. */
bool proposals_find_request(const struct replog *replog, const struct entry_identity *identity, uint64_t *request);
/* Records that a command was applied, whichever member proposed it. If `waits_for` is nonzero, the response is deferred
   (see replog_entry.waits_for). */
void proposals_on_applied(struct replog *replog, const struct entry_identity *identity, uint64_t waits_for);
/* Sends the deferred responses that are ready. */
void proposals_complete_deferred(struct replog *replog);
/* Called when the first entry of `term` is applied. Commands from earlier terms that aren't applied by now can never be
   committed, so they are retried. */
void proposals_new_term(struct replog *replog, raft_term term);
void proposals_flush(struct replog *replog, struct replog_effects *effects);
void proposals_fork(struct replog *replog, const struct configuration *members, time_ns wall_clock,
                    struct replog_effects *effects);
/* Appends the jump if the last step of Raft has asked for one. Call it after each step that can win an election. */
void proposals_jump_if_needed(struct replog *replog, struct replog_effects *effects);
void proposals_expire(struct replog *replog);
/* Called after a snapshot is installed. Fails the commands that it covers, because their results are unknown. */
void proposals_after_install(struct replog *replog);
/* Fails all commands in flight, but not those that wait for a leader. */
void proposals_abandon_all(struct replog *replog, enum error error);
/* Fails the commands that wait for their turn, or for a leader (but see replog_request_outlasts). */
void proposals_reject_waiting(struct replog *replog, enum error error);
time_ns proposals_deadline(const struct replog *replog);
void proposals_free(struct replog *replog);

/* ---- replog_snapshot.c ---- */
/* Sets effects->snapshot_due if a snapshot is due. Called at the end of a loop iteration. */
void snapshot_check_due(struct replog *replog, struct replog_effects *effects);
/* Responds to the request once a durable snapshot covers the current applied index. */
void snapshot_waiter_add(struct replog *replog, uint64_t request);
/* Responds to the requests that the new snapshot satisfies. */
void snapshot_waiters_notify(struct replog *replog);
/* Fails all requests that wait for a snapshot. */
void snapshot_waiters_fail(struct replog *replog, enum error error);

/* ---- linearizable_reads.c ---- */
/* Queues a linearizable read (READER_READ) or a request for a snapshot (READER_SNAPSHOT). */
void reads_add(struct replog *replog, const struct replog_request *request, enum reader_kind kind);
void reads_flush(struct replog *replog, struct replog_effects *effects);
/* Consumes the read indexes in effects->raft.reads. */
void reads_collect_results(struct replog *replog, struct replog_effects *effects);
/* Called when the applied index has moved. */
void reads_applied(struct replog *replog, struct replog_effects *effects);
void reads_expire(struct replog *replog);
/* Fails the reads that wait for a leader or for entries (but see replog_request_outlasts). */
void reads_fail_all(struct replog *replog, enum error error, struct replog_effects *effects);
/* Also fails the requests that wait for a snapshot. */
void reads_stop(struct replog *replog, enum error error, struct replog_effects *effects);
time_ns reads_deadline(const struct replog *replog);
void reads_free(struct replog *replog);

/* ---- divergence.c ---- */
/* Adds this member's newest apply hash to outgoing messages. */
void divergence_annotate_messages(struct replog *replog, struct replog_effects *effects);
/* Compares the apply hash in another member's append reply with this member's. */
void divergence_compare(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);
/* Discards a member's hashes, because it may have restarted with a different state. */
void divergence_forget(struct replog *replog, member_id peer);
/* Forgets the hashes of all members, since leadership changed. */
void divergence_forget_all(struct replog *replog);
/* Marks this member as diverged at `index`: fails all requests, and steps down. */
void divergence_stop_serving(struct replog *replog, raft_index index, struct replog_effects *effects);
void divergence_on_diverged(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);

/* ---- apply_committed.c ---- */
/* Applies committed entries until this tick's work budget (apply_work_max) is exhausted. Sets replog->apply_waits if
   committed entries are left over. */
void apply_committed(struct replog *replog, struct replog_effects *effects);
/* Refills the apply budget. Called at the start of a tick. */
void apply_reset_budget(struct replog *replog);

/* ---- core/learner_promotion.c ---- */
/* Promotes joining members that have caught up, and removes the members that they replace. */
void promotion_continue(struct replog *replog, struct replog_effects *effects);

/* ---- core/finish_upgrade.c ---- */
void finish_upgrade(struct replog *replog, struct replog_effects *effects);

/* ---- witness.c ---- */
/* Replaces the state machine that was passed to replog_new with an empty one, because a witness stores no data. */
void witness_init(struct replog *replog);
/* Rejects a PEER_MACHINE_REQUEST, and ignores a PEER_MACHINE_REPLY. */
void witness_reject_request(struct replog *replog, const struct peer_message *request, struct replog_effects *effects);
/* A witness and its leader exchange extra fields in appends and acknowledgments, such as how far the witness may
   compact its log. witness_annotate_messages adds those fields to outgoing messages. witness_receive reads them from a
   message that Raft has processed. */
void witness_annotate_messages(const struct replog *replog, struct replog_effects *effects);
void witness_receive(struct replog *replog, const struct peer_message *message);
/* On the leader, sends the snapshot to each witness that requests it. Called on each tick. */
void witness_send_snapshots(struct replog *replog, struct replog_effects *effects);

/* ---- leadership_transfer.c ---- */
void leadership_move(struct replog *replog, const struct replog_request *request, struct replog_effects *effects);
/* Responds to the pending REPLOG_MOVE_LEADER if the target leads or the request has timed out. Called after each
   step. */
void leadership_complete_move(struct replog *replog);
/* Each acknowledgment reports whether the sender's disk is full, its memory, its budget and its priority.
   leadership_annotate_messages adds these fields, and leadership_receive records them. */
void leadership_annotate_messages(const struct replog *replog, struct replog_effects *effects);
void leadership_receive(struct replog *replog, const struct peer_message *message);
/* Discards what each peer has reported. Called when the leader changes. */
void leadership_reset(struct replog *replog);
/* Makes this member report priority 0 for a while. Each wait is twice as long as the last one that has ended. */
void leadership_suspend_priority(struct replog *replog);
/* These return enum penalty bits: what this member reports of itself, and all that it knows of any member. */
uint8_t leadership_own_penalties(const struct replog *replog);
uint8_t leadership_penalties(struct replog *replog, member_id id);
/* Returns the best next leader from `among` that has no penalties but the `tolerated` ones, or 0 if there is none. */
member_id leadership_choose_successor(struct replog *replog, member_set among, uint8_t tolerated);
/* Begins a transfer, and returns true, unless `successor` is 0, this member doesn't lead, or one is in progress. */
bool leadership_transfer(struct replog *replog, member_id successor, struct replog_effects *effects);
/* Transfers leadership if there is a reason. Called on each tick. */
void leadership_check(struct replog *replog, struct replog_effects *effects);

/* ---- health_monitor.c ---- */
/* Call it at the end of each loop iteration, and at monitor_deadline. */
void monitor_flush(struct replog *replog, struct replog_effects *effects);
time_ns monitor_deadline(const struct replog *replog);
/* Call it with each message. Returns true if nobody else must see the message. */
bool monitor_receive(struct replog *replog, const struct peer_message *message, struct replog_effects *effects);
/* Call it when a WAL write has completed, before log_write_began is reset. */
void monitor_measure_disk(struct replog *replog);
/* Call it when this member has stepped down. */
void monitor_lose_leadership(struct replog *replog);
/* Returns true if another voter has just said that it has a leader. */
bool monitor_peer_has_leader(const struct replog *replog);

/* ---- availability.c ---- */
/* Updates current.unavailable. Call it at the end of each loop iteration. */
void availability_check(struct replog *replog, struct replog_effects *effects);

#endif
