/*
 * raft_internal.h - the state of the Raft algorithm, private to this directory. Each file calls only those below it:
 *
 *      raft.c                      startup, event dispatch, status
 *      raft_invariants.c           how the fields relate
 *      election.c                  pre-votes, votes, election timeouts
 *      leader_replication.c        the leader replicates entries, and transfers leadership
 *      follower_replication.c      a follower appends and acknowledges entries, and recovers lost ones
 *      term_and_role.c             the only changes of term, vote and role
 *      read_index.c                read barriers
 *      heartbeat.c                 appends without entries
 *      commit.c                    entries are appended, truncated and committed
 *      effective_configuration.c   the effective configuration
 *      progress.c                  the replication progress of a peer
 *      raft_effects.c              messages, writes and saves for the host to execute
 *      raft_log.c                  the log in memory
 *
 * When you add a field, consider it in test/explore/raft_digest.c, which copies and hashes this state.
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_INTERNAL_H
#define CORACLE_REPLOG_RAFT_RAFT_INTERNAL_H

#include "base/check.h"
#include "base/mem.h"
#include "base/timer.h"
#include "replog/configuration/configuration.h"
#include "replog/entry/entry.h"
#include "replog/raft/raft.h"

/*
 * The log as Raft sees it: which entries exist, which are cached in memory, and which are durable.
 *
 *         first_index        cache_first            durable      last_index
 *      …  |  on disk only    |  on disk and in memory  |  in memory  |
 *
 * Invariants: first_index <= cache_first <= last_index + 1; durable_index <= last_index; every entry after min(applied,
 * durable) is in memory. Terms are run-length encoded, and known from first_index - 1 on.
 */

/* A run of consecutive entries with the same term. It extends from first_index up to the start of the next run. */
struct raft_term_run {
    raft_index first_index;
    raft_term term;
};

struct raft_log {
    struct entry **entries; /* the entries in memory, [cache_first, last_index], begin at entries[head] */
    size_t head, count, capacity;
    raft_index first_index;
    raft_index cache_first;
    raft_index last_index;
    uint32_t cache_base_chain; /* chained checksum (entry/entry.h) of the entry before cache_first */
    uint64_t cached_bytes;

    struct raft_term_run *runs; /* the entries' terms, run-length encoded; the first run begins at first_index - 1 */
    size_t run_count, run_capacity;

    /* Durability. One log write is in flight at a time, and its completion is recognized by its number (durability rule
       6 in raft.h). */
    raft_index durable_index;
    uint64_t undurable_bytes;   /* of the entries after durable_index */
    raft_index unwritten_first; /* entries from this index on aren't in any write yet */
    uint64_t write_number;      /* of the last write issued */
    bool write_pending;
    raft_index write_last; /* the last entry that the pending write makes durable; a truncation lowers it */
};

/* Initializes an empty log that continues after the entry with this index, term and chained checksum. All three are 0
   for a new cluster. */
void raft_log_init(struct raft_log *log, raft_index index, raft_term term, uint32_t chain);
void raft_log_free(struct raft_log *log);
/* Removes all entries, and restarts the log after the entry with this index, term and chained checksum. If a log write
   is in flight, its completion will be ignored. */
void raft_log_reset(struct raft_log *log, raft_index index, raft_term term, uint32_t chain);

/* Marks all entries as durable, because they were read from disk. */
void raft_log_recovered(struct raft_log *log);

/* Returns the term of the entry at `index`. The valid range is first_index - 1 to last_index; for any other index, the
   result is 0. */
raft_term raft_log_term(const struct raft_log *log, raft_index index);
static inline raft_term raft_log_last_term(const struct raft_log *log)
{
    return raft_log_term(log, log->last_index);
}
/* Returns the chained checksum (entry/entry.h) of the entry at `index`, which must be in the range cache_first - 1 to
   last_index. */
uint32_t raft_log_chain(const struct raft_log *log, raft_index index);
/* Returns the index of the last entry whose index is at most `index` and whose term is at most `term`. If there is
   none, returns first_index - 1. */
raft_index raft_log_last_at_most(const struct raft_log *log, raft_index index, raft_term term);

/* Returns an entry in memory; borrowed. */
struct entry *raft_log_entry(const struct raft_log *log, raft_index index);

/* Returns how many entries from `first` on fit into `bytes_max`, and sets *bytes to their total size. The first entry
   is always counted, even if it is too large. */
uint32_t raft_log_count_that_fits(const struct raft_log *log, raft_index first, uint64_t bytes_max, uint64_t *bytes);

/* Appends the entry, and takes ownership of it. Its index must be last_index + 1. */
void raft_log_append(struct raft_log *log, struct entry *entry);
/* Removes all entries from `index` on, which must be in memory. */
void raft_log_truncate(struct raft_log *log, raft_index index);
/* Evicts entries from memory, oldest first, until they use at most `bytes_max`. Never evicts an entry after `limit`. */
void raft_log_evict(struct raft_log *log, raft_index limit, uint64_t bytes_max);
/* Removes all entries before `index`. */
void raft_log_remove_before(struct raft_log *log, raft_index index);

/* Completes the pending write if `number` is its number. Returns true if the durable index moved. */
bool raft_log_written(struct raft_log *log, uint64_t number);

enum progress_state {
    PROGRESS_SEARCH,    /* one append at a time, to find where the logs match */
    PROGRESS_REPLICATE, /* pipelined */
    PROGRESS_SNAPSHOT,  /* the entries that the peer needs were compacted away */
};

#define PROGRESS_INFLIGHT_MAX 256

/* A peer's response to a request for its vote or pre-vote (raft.h, 'Suspected'). */
enum ballot {
    BALLOT_NONE,
    BALLOT_GRANTED,
    BALLOT_DENIED,
    BALLOT_SUSPECTED, /* granted and `recovering`: it counts only if every voter grants its vote */
};

struct inflight {
    raft_index last_index;
    uint64_t bytes;
};

/* The maximum number of progress records: the other members, plus connected nodes that aren't in the configuration
   (non-members; see effective_configuration.c). */
#define RAFT_PEERS_MAX (2u * MEMBERS_MAX)

/* What this member knows about a peer. Most fields are a leader's view of a follower. */
struct progress {
    member_id id;
    uint32_t number; /* position in the configuration, or MEMBERS_MAX for a non-member */
    enum progress_state state;
    raft_index match; /* the peer's log is durable and matches the leader's up to this index */
    raft_index next;
    raft_index sent_commit; /* the commit index that the peer will know once it has received all sent messages */
    /* The index of the configuration entry that removed the peer, or 0. The leader keeps replicating to the peer until
       it has told the peer that this entry is committed. */
    raft_index removal_index;
    bool connected;
    time_ns connected_since; /* TIME_NS_NEVER if it isn't connected */
    bool caught_up;          /* progress_has_caught_up was true at the last heartbeat, or at some time since */
    bool is_waiting; /* PROGRESS_SEARCH: an append was sent; PROGRESS_SNAPSHOT: sending the snapshot was requested */
    /* In PROGRESS_SEARCH: true if the append that tests whether the logs match carries entries. The test then succeeds
       only if an acknowledgment covers at least one of those entries. */
    bool search_has_entries;
    bool log_read_pending; /* entries for the peer are being read from disk */
    bool recovering;       /* its acknowledgments count toward no quorum */
    enum ballot prevote;   /* in the current round */
    /* In the current term. On a leader, BALLOT_SUSPECTED means that the election has cleared this peer. */
    enum ballot vote;
    bool term_known; /* the peer has reported its term since this member started; first_term is the first report */
    raft_term first_term;
    /* The term and last entry that the peer has reported since its last restart. */
    struct incarnation_record incarnation_record;
    time_ns last_contact;
    time_ns last_advanced; /* when an append in flight was last acknowledged, or when there last was none */
    uint64_t read_round;   /* the last heartbeat round for reads that the peer confirmed */
    struct inflight inflight[PROGRESS_INFLIGHT_MAX];
    uint32_t inflight_head, inflight_count;
    uint64_t inflight_bytes;
};

/* A message that waits until a save of term and vote is durable. */
struct waiting_message {
    struct peer_message message;
    uint64_t save_number;
};

/* The decision on a vote or pre-vote request. It is logged, but not sent: the reply carries only `denied`. */
enum vote_decision {
    VOTE_GRANTED,
    VOTE_DENIED_STALE_TERM,
    VOTE_DENIED_LEADER_ACTIVE, /* leader stickiness (dissertation §4.2.3), or the term already has a leader */
    VOTE_DENIED_ALREADY_VOTED,
    VOTE_DENIED_JUST_STARTED,   /* see raft_config.listen_time */
    VOTE_DENIED_RECOVERING,     /* this member lost entries, and doesn't know how many */
    VOTE_DENIED_LACKS_FILES,    /* see 'Missing files' in raft.h */
    VOTE_DENIED_MAY_HAVE_VOTED, /* this member lost its votes, and may have cast one in this term */
    VOTE_DENIED_LOG_BEHIND,     /* the election restriction (dissertation §3.6.1) */
};

/* Why a follower rejects an append. It is logged, but not sent. */
enum append_rejection {
    APPEND_REJECTED_STALE_TERM,
    APPEND_REJECTED_MISSING_ENTRY, /* the log ends before the entry that precedes the new ones */
    APPEND_REJECTED_TERM_MISMATCH, /* the entry that precedes the new ones has a different term in this member's log */
};

/* A pending request for a read index (a *read barrier*). `from` is the follower that sent it, or 0 for this member. */
struct pending_read {
    member_id from;
    uint64_t context;
    raft_index index; /* the read index; set once the barrier's heartbeat round has begun */
};

struct raft {
    struct raft_config config;
    struct logger *logger;
    struct random random;
    struct raft_log log;
    time_ns now;

    enum raft_role role; /* only raft_set_role changes it, and `leader` */
    member_id leader;    /* 0 if unknown; this member if and only if it is the leader */
    raft_term term;      /* only rises (raft_set_vote) */
    member_id vote;      /* 0 if there is none; once it is cast, it doesn't change within the term (raft_set_vote) */
    /* Only rises, and never beyond log.last_index (raft_commit_up_to). No entry up to it is truncated (raft_truncate). */
    raft_index commit;
    raft_index applied;       /* only rises, and never beyond `commit` (raft_on_applied) */
    uint64_t unapplied_bytes; /* of the entries after `applied` */

    /* Durability of term and vote. */
    bool begun; /* replay is finished, so saves may be issued */
    bool state_dirty;
    uint64_t save_number;   /* of the last save issued */
    uint64_t saved_number;  /* of the last save that is durable */
    uint64_t needed_number; /* of the save that has the current term and vote; messages wait for it */
    time_ns paused_since;   /* when the vote was cast that isn't durable yet, or 0 */
    struct waiting_message *waiting;
    uint32_t waiting_count, waiting_capacity;

    bool lacks_files; /* see 'Missing files' in raft.h */

    /* Recovering (raft.h). */
    bool recovering;
    bool suspected;
    raft_index clearing_index; /* a suspected member has recovered once it has this entry; 0 if there is none */
    raft_index jump_index;     /* of this member's own jump, until that is durable; no save is issued meanwhile */
    bool extent_known;
    raft_index known_last_index;
    raft_term known_last_term;
    raft_term no_vote_before_term;
    struct timer listen_timer;
    raft_index contradicted_index;
    struct timer recovery_read_retry; /* runs while the read index that ends recovery is awaited */
    raft_index recovery_read_index;   /* 0 if none is confirmed yet */

    /* Elections. */
    struct timer election_timer;      /* the first tick sets it, because the time isn't known before */
    time_ns leader_contact;           /* time of the last message from a leader; 0 if there was none */
    bool leader_contact_since_resume; /* a leader's message has arrived since the last RAFT_RESUMED */
    bool leader_crashed; /* campaign soon: the leader's connection was reset, or this member has just started */
    uint32_t quick_tries;
    uint32_t leaderless_terms; /* the number of terms in which this member has voted since it last knew a leader */
    /* This member has requested votes in the current term, and may still win it. That stays true while it requests
       pre-votes for the next term, since a voter with a slow disk responds late. */
    bool is_vote_open;
    uint32_t idle_timeouts; /* consecutive election timeouts in which this member couldn't campaign */
    bool transfer_campaign;
    bool is_ahead;      /* this witness denied its vote to a candidate with an older log, and has had no leader since */
    bool must_not_lead; /* this member must not lead, after RAFT_STEP_DOWN */

    /* Follower. */
    raft_index verified; /* the log is known to match the current leader's up to this index */
    /* The highest commit index that the current leader has sent. A heartbeat may overtake the entries that it covers. */
    raft_index leader_commit;
    uint32_t unacked_count; /* appends with entries since the last acknowledgment */
    uint64_t unacked_bytes;
    bool ack_due;
    uint64_t ack_read_round;
    bool installing;       /* a snapshot is replacing the log */
    raft_index last_acked; /* the index in the last acknowledgment */
    uint64_t last_acked_read_round;
    time_ns last_ack_at;

    /* The members, in every role. */
    struct progress peers[RAFT_PEERS_MAX];
    uint32_t peer_count;
    /* This member's position in the configuration, or MEMBERS_MAX if it isn't in it. */
    uint32_t number;
    /* The latest committed configuration, followed by all later ones in the log. While `commit` is below its index, the
       log's own configuration at that index may come second. */
    struct configuration **configurations;
    uint32_t configuration_count, configuration_capacity;
    uint64_t members_version;

    /* Leader. */
    /* The last log index at the start of the current catch-up round, and at the start of the previous one. A round
       lasts about one election timeout, and is used to decide whether a learner has caught up (dissertation §4.2.1). */
    raft_index round_index, previous_round_index;
    struct timer round_timer;
    /* How long the last measured entry took from being appended to being committed: about one fdatasync on a quorum.
       The entry `measured_index`, if not 0, is measured next. */
    time_ns commit_latency, measured_since;
    raft_index measured_index;
    struct timer heartbeat_timer;
    struct timer quorum_timer;   /* when the leader next checks that it still has a quorum (CheckQuorum) */
    time_ns quorum_postponed_at; /* when RAFT_RESUMED last postponed CheckQuorum */
    raft_index term_first_index; /* index of this leader's first entry, or of its jump if it has one */
    member_id transfer_target;
    struct timer transfer_timer;
    bool transfer_sent;

    /* Read barriers. */
    /* The first `round_reads` belong to the heartbeat round in flight; the others wait for the next. */
    struct pending_read *reads;
    uint32_t read_count, read_capacity;
    uint32_t round_reads;
    uint64_t read_round;
    /* If the heartbeat round in flight was sent to only a quorum of the members: when to resend it to all of them. */
    struct timer widen_timer;
    /* Read barriers that this follower has sent to the leader; only `context` is used. */
    struct pending_read *forwarded;
    uint32_t forwarded_count, forwarded_capacity;
};

/* After this many election timeouts without a leader, a learner campaigns. */
#define LEARNER_CAMPAIGN_TIMEOUTS 10u

/* A value for last_ack_at that forces an acknowledgment of the next heartbeat. */
#define ACK_AT_ONCE (-TIME_NS_NEVER / 2)

/* The `context` of the read index request that Raft makes for itself while this member is recovering. Recovery ends
   when the log reaches that index. */
#define READ_CONTEXT_RECOVERY UINT64_MAX

static inline time_ns raft_random_time(struct raft *raft, time_ns low, time_ns high)
{
    return (time_ns)random_between(&raft->random, (uint64_t)low, (uint64_t)high);
}

/* Returns the last index for which this member's copy may count toward a quorum (durability rules 2 and 3 in raft.h).
   A write to a deleted file succeeds, so without its files, the member confirms only what is committed anyway. */
static inline raft_index raft_kept_index(const struct raft *raft)
{
    return raft->lacks_files ? min_u64(raft->log.durable_index, raft->commit) : raft->log.durable_index;
}

/* Returns the last index that this member may acknowledge: the entries up to it match the leader's, and are kept. */
static inline raft_index raft_acknowledged(const struct raft *raft)
{
    return min_u64(raft->verified, raft_kept_index(raft));
}

/* Returns the clearing_index of the leader's appends to this peer. */
static inline raft_index raft_clearing_index(const struct raft *raft, const struct progress *peer)
{
    return peer->vote == BALLOT_SUSPECTED && peer->recovering ? raft->term_first_index : 0;
}

/* ---- raft_effects.c ---- */
void effects_add_read(struct raft_effects *effects, const struct raft_read_result *read);
void effects_add_log_read(struct raft_effects *effects, const struct raft_read_log *read);
/* Returns true if term, vote and the state of recovery are durable. */
bool raft_state_durable(const struct raft *raft);
/* Call it after one of these has changed. The end of a suspicion needn't be waited for: a crash only renews it. */
void raft_require_save(struct raft *raft);
struct peer_message raft_message_to(const struct raft *raft, enum peer_message_type type, member_id to);
/* Sends the message once the current term and vote are durable (durability rule 1 in raft.h). Takes ownership of its
   entries. */
void raft_send(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Like raft_send, for a follower's reply or read request. It waits for a save only while this member recovers. */
void raft_send_to_leader(struct raft *raft, struct peer_message *message, struct raft_effects *effects);
/* Drops the replies of this type to `peer` that wait for a save, or are still in `effects`. The host would send them over
   the connection that exists at that later time, which may lead to another process than the one that asked. */
void raft_drop_unsent(struct raft *raft, enum peer_message_type type, member_id peer, struct raft_effects *effects);
/* Saves term and vote if they have changed. */
void raft_issue_save(struct raft *raft, struct raft_effects *effects);
/* Sends the messages that waited for this save. */
void raft_state_saved(struct raft *raft, uint64_t number, struct raft_effects *effects);
/* Requests a WAL write of the entries that weren't passed to the WAL yet. Does nothing while a write is in flight. */
void raft_issue_write(struct raft *raft, struct raft_effects *effects);

/* ---- progress.c ---- */
static inline bool progress_is_member(const struct progress *peer)
{
    return peer->number < MEMBERS_MAX;
}
struct progress *raft_peer(struct raft *raft, member_id id);
/* Resets the peer's replication progress. The leader then searches for the last matching entry, starting at the end of
   its log. */
void progress_begin(const struct raft *raft, struct progress *peer);
void progress_search(struct progress *peer);
/* Returns true if the leader replicates to this peer: the peer is a member, or was removed but hasn't yet been told
   that its removal is committed. */
bool progress_is_served(const struct progress *peer);
/* Returns true if the peer's log is close enough to the leader's for a promotion. Under load every member lags a
   little, so the peer needs only the entries that the leader had one to two election timeouts ago
   (previous_round_index). Replicating the rest takes about as long as an election (dissertation §4.2.1). */
bool progress_has_caught_up(const struct raft *raft, const struct progress *peer);
void progress_add_inflight(struct progress *peer, raft_index last_index, uint64_t bytes, time_ns now);
void progress_free_inflight(struct progress *peer, raft_index received, time_ns now);
void progress_clear_inflight(struct progress *peer);
/* Records the commit index that the follower will know once it has received the entries up to `last_index`. */
void progress_record_sent_commit(const struct raft *raft, struct progress *peer, raft_index last_index);
/* Copies the follower's last acknowledged entry into peer->incarnation_record. Unlike peer->match, that record stays
   valid after this member steps down. */
void progress_record_acknowledged(const struct raft *raft, struct progress *peer);

/* ---- effective_configuration.c ---- */
/* Adds a record for a peer that isn't in the configuration. It may displace another such record. */
struct progress *raft_add_non_member(struct raft *raft, member_id id);
void raft_members_init(struct raft *raft, const struct configuration *members);
void raft_members_free(struct raft *raft);
/* Puts the entry's configuration into effect, if it has one. */
void raft_members_append(struct raft *raft, const struct entry *entry);
/* Drops the configurations of the entries from `index` on. */
void raft_members_truncate(struct raft *raft, raft_index index);
/* Makes the latest configuration at or before `index` the committed one. */
void raft_members_commit(struct raft *raft, raft_index index);
/* Adopts a configuration as committed, even if its entry isn't in this log yet. */
void raft_learn_members(struct raft *raft, const struct configuration *members);

/* ---- commit.c ---- */
/* Appends the entry to the log, and takes ownership of it. */
void raft_append(struct raft *raft, struct entry *entry);
/* Removes the entries from `index` on. */
void raft_truncate(struct raft *raft, raft_index index);
/* Advances the commit index, and the committed configuration with it. */
void raft_commit_up_to(struct raft *raft, raft_index index);
void leader_advance_commit(struct raft *raft);
/* On a follower, advances the commit index to `commit`, the leader's commit index, but not beyond the last entry that
   is known to match the leader's log. */
void raft_update_commit(struct raft *raft, raft_index commit);

/* ---- heartbeat.c ---- */
/* Sends a heartbeat to the members in `to`. If `to` is MEMBERS_ALL, also sends one to each removed member that hasn't
   been told yet that its removal is committed. */
void heartbeat_send_all(struct raft *raft, member_set to, struct raft_effects *effects);
void heartbeat_send(struct raft *raft, struct progress *peer, uint64_t read_round, struct raft_effects *effects);

/* ---- read_index.c ---- */
void read_index_request(struct raft *raft, member_id from, uint64_t context, struct raft_effects *effects);
void read_index_flush(struct raft *raft, struct raft_effects *effects);
void read_index_acked(struct raft *raft, struct raft_effects *effects);
void read_index_tick(struct raft *raft, struct raft_effects *effects);
/* Returns false if the reply shows that its sender is no longer the leader. */
bool read_index_on_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Fails all pending requests for a read index. Called when this member has lost its leadership, or its contact with the
   leader. */
void read_index_fail_all(struct raft *raft, struct raft_effects *effects);
/* Drops the read index requests that the peer `from` sent over an earlier connection, and the replies to them that
   aren't sent yet. The peer may reuse their `context` values, and would then mistake an old reply for a new one. */
void read_index_forget(struct raft *raft, member_id from, struct raft_effects *effects);
/* Drops the record of a read that was forwarded to the leader. */
void read_index_forget_forwarded(struct raft *raft, uint64_t context);

/* ---- term_and_role.c ---- */
/* `leader` is 0 if it isn't known. */
void raft_set_role(struct raft *raft, enum raft_role role, member_id leader);
/* `vote` is 0 for none. Both are saved before a message reveals them (durability rule 1 in raft.h). */
void raft_set_vote(struct raft *raft, raft_term term, member_id vote);
/* Raises the current term to `term`, the term of an entry found on disk at startup. The saved term can be lower if the
   member crashed before saving it, or lost its Raft state file. */
void raft_recover_term(struct raft *raft, raft_term term);
/* These write to the debug log why a vote was denied, or why an append was rejected. */
void raft_trace_vote_denial(const struct raft *raft, const struct peer_message *request, enum vote_decision reason);
void raft_trace_append_rejection(const struct raft *raft, const struct peer_message *message,
                                 enum append_rejection reason);
void raft_reset_election_timer(struct raft *raft);
/* Returns true if vote requests are ignored because the leader was active recently (dissertation §4.2.3). */
bool raft_has_active_leader(const struct raft *raft);
/* Becomes a follower of `leader` (0 if unknown) in `term`, which must not be lower than the current term. */
void raft_become_follower(struct raft *raft, raft_term term, member_id leader, struct raft_effects *effects);
/* Records a term that the peer has reported. A peer reports only terms that it has saved to disk. The first term that
   it reports after this member has started is also kept as progress.first_term. */
void raft_record_peer_term(struct raft *raft, member_id id, raft_term term);
/* Returns true, and logs an error, if the term is higher than elections can have reached (TERM_LEAP_MAX). */
bool raft_term_is_implausible(const struct raft *raft, member_id from, raft_term term);
/* Adopts a newer term from the message, or rejects a stale one. Returns false if the message must not be processed
   further. */
bool raft_handle_term(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Accepts the sender of an append or snapshot as the leader, and resets the election timer. Returns false, and logs an
   error, if this member is itself the leader of that term. */
bool raft_accept_leader(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);

/* ---- follower_replication.c ---- */
/* Advances this member's recovery from lost entries: requests a read index from the leader, and ends the recovery once
   the local log is durable up to that index. */
void recovering_continue(struct raft *raft, struct raft_effects *effects);
/* Returns true if this member was wiped and needs the peer's term before it can finish recovering. */
bool recovering_awaits(const struct raft *raft, const struct progress *peer);
/* Handles RAFT_STALE_DISK. */
void recovering_on_stale_disk(struct raft *raft, struct raft_effects *effects);

void follower_on_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Sends a cumulative acknowledgment to the leader. */
void follower_acknowledge(struct raft *raft, struct raft_effects *effects);

/* ---- leader_replication.c ---- */
void leader_begin(struct raft *raft, struct raft_effects *effects);
/* Handles RAFT_JUMP, and takes ownership of the entry. */
void leader_jump(struct raft *raft, struct entry *entry, struct raft_effects *effects);
void leader_propose(struct raft *raft, struct entry *entry, struct raft_effects *effects);
void leader_tick(struct raft *raft, struct raft_effects *effects);
void leader_flush(struct raft *raft, struct raft_effects *effects);
void leader_on_resume(struct raft *raft);
void leader_on_append_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Returns the lowest match index among the peers that the leader replicates to. */
raft_index leader_held_by_all(const struct raft *raft);
void leader_log_read(struct raft *raft, const struct raft_event *event, struct raft_effects *effects);
void leader_snapshot_sent(struct raft *raft, const struct raft_event *event);
void leader_peer_connected(struct raft *raft, const struct raft_event *event);
void leader_transfer(struct raft *raft, member_id target, struct raft_effects *effects);

/* ---- election.c ---- */
/* Starts the first election timer after startup. */
void election_start_timer(struct raft *raft);
/* Returns true during the wait after startup in which this member neither votes nor campaigns
   (raft_config.listen_time). */
bool election_in_startup_wait(const struct raft *raft);
/* Returns the longest time for which the election timer may be set now. */
time_ns election_wait_max(const struct raft *raft);
void election_tick(struct raft *raft, struct raft_effects *effects);
void election_campaign(struct raft *raft, bool transfer, struct raft_effects *effects);
/* Returns true while this member saves its vote in an election that has no winner yet. Its timer doesn't run then. */
bool election_is_paused(const struct raft *raft);
/* Call it when term and vote have become durable. */
void election_on_state_saved(struct raft *raft, struct raft_effects *effects);
void election_on_prevote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_prevote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_vote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_vote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_peer_lost(struct raft *raft, member_id peer, bool crashed);
void election_depose(struct raft *raft, member_id successor);
void election_on_resume(struct raft *raft);

#endif
