/*
 * raft_internal.h - the state of the consensus algorithm, shared by the files of this folder only. Each file calls only
 * those below it:
 *
 *     raft_digest.c               copies and digests, for exploring; each field below must be considered there
 *     raft_step.c                 start, events, status
 *     election.c                  PreVote, votes, timeouts
 *     leader_replication.c        a leader sends entries, commits them, and hands leadership over
 *     follower_replication.c      a follower takes entries, repairs its log, and acknowledges
 *     recovering.c                a member that lost something catches up before it counts again
 *     term_and_role.c             terms, and who leads in them
 *     read_index.c                heartbeats, and the read barriers that they confirm
 *     effective_configuration.c   the configuration that is in effect
 *     follower_progress.c         what each of the others has
 *     raft_effects.c              messages, writes and saves that the host carries out
 */
#ifndef CORACLE_REPLOG_RAFT_RAFT_INTERNAL_H
#define CORACLE_REPLOG_RAFT_RAFT_INTERNAL_H

#include "base/check.h"
#include "base/mem.h"
#include "replog/cluster/configuration.h"
#include "replog/raft/raft.h"
#include "replog/raft/raft_log.h"

enum progress_state {
    PROGRESS_PROBE,     /* one append at a time, to find where the logs match */
    PROGRESS_REPLICATE, /* pipelined */
    PROGRESS_SNAPSHOT,  /* the log doesn't reach back far enough */
};

#define PROGRESS_INFLIGHT_MAX 256

struct inflight {
    raft_index last_index;
    uint64_t bytes;
};

/* The other members, and guests (effective_configuration.c). */
#define RAFT_PEERS_MAX (2u * MEMBERS_MAX)

/* A leader's view of one follower. */
struct progress {
    member_id id;
    uint32_t number; /* position in the configuration, or MEMBERS_MAX for a guest */
    enum progress_state state;
    raft_index match; /* entries up to here are durable there and equal to this log */
    raft_index next;
    raft_index sent_commit; /* the commit index that the peer knows once it has everything that was sent */
    /* Index of the configuration that removed the peer, or 0. The peer is still told that this entry is committed. */
    raft_index removal_index;
    bool connected;
    time_ns connected_since; /* TIME_NS_NEVER if it isn't connected */
    bool caught_up;          /* it had caught up at the last heartbeat, or since */
    bool probe_sent;         /* PROBE: an append was sent; SNAPSHOT: the host was asked for one */
    /* PROBE: that append has entries, so a reply that acknowledges none of them doesn't answer it. */
    bool probe_has_entries;
    bool log_read_pending;  /* the host is reading entries for the peer */
    bool recovering;        /* its acknowledgements count for no quorum */
    bool granted, rejected; /* the peer's answer in the current campaign */
    bool heard;             /* the peer's term was heard since this member started; heard_term is the first one */
    raft_term heard_term;
    struct incarnation_record incarnation_record; /* what the peer has said in its present life */
    time_ns last_heard;
    time_ns last_advanced; /* when an acknowledgement last freed entries in flight, or when there last were none */
    uint64_t read_round;   /* the last read barrier round that the peer confirmed */
    struct inflight inflight[PROGRESS_INFLIGHT_MAX];
    uint32_t inflight_head, inflight_count;
    uint64_t inflight_bytes;
};

/* A message that waits until a save of term and vote is durable. */
struct waiting_message {
    struct peer_message message;
    uint64_t save_number;
};

/* The decision on a vote or pre-vote request. It is logged, but not sent: the reply carries only `rejected`. */
enum vote_decision {
    VOTE_GRANTED,
    VOTE_DENIED_STALE_TERM,
    VOTE_DENIED_LEADER_ACTIVE, /* leader stickiness (dissertation §4.2.3), or the term already has a leader */
    VOTE_DENIED_ALREADY_VOTED,
    VOTE_DENIED_JUST_STARTED,   /* see raft_config.listen_time */
    VOTE_DENIED_RECOVERING,     /* this member lost entries, and doesn't know how many */
    VOTE_DENIED_MAY_HAVE_VOTED, /* this member lost its votes, and may have cast one in this term */
    VOTE_DENIED_LOG_BEHIND,     /* the election restriction (dissertation §3.6.1) */
};

/* Why a follower rejects an append. It is logged, but not sent. */
enum append_rejection {
    APPEND_REJECTED_STALE_TERM,
    APPEND_REJECTED_MISSING_ENTRY, /* the log ends before the entry that precedes the new ones */
    APPEND_REJECTED_TERM_MISMATCH, /* the preceding entry has a different term here */
};

/* A read barrier that was asked for. `from` is the follower that asked, or 0 for this member. */
struct pending_read {
    member_id from;
    uint64_t context;
    raft_index index; /* set once its round has begun */
};

struct raft {
    struct raft_config config;
    struct logger *logger;
    struct random random;
    struct raft_log log;
    time_ns now;

    enum raft_role role;
    raft_term term;
    member_id vote;
    member_id leader;
    raft_index commit;
    raft_index applied;
    uint64_t unapplied_bytes;

    /* Durability of term and vote. */
    bool begun; /* an event has come after recovery, so saves are issued */
    bool state_dirty;
    bool save_pending;
    uint64_t save_number; /* of the last save issued */
    struct waiting_message *waiting;
    uint32_t waiting_count, waiting_capacity;

    /* Recovering (raft.h). */
    bool recovering;
    bool extent_known;
    raft_index known_last_index;
    raft_term known_last_term;
    raft_term no_vote_before_term;
    time_ns listen_until;
    raft_index contradicted_index;
    bool recovery_read_requested;       /* a read index was asked for, to end the recovery */
    time_ns recovery_read_requested_at; /* the request is repeated later, since it or its answer may get lost */
    raft_index recovery_read_index;     /* 0 if none is confirmed yet */

    /* Elections. */
    time_ns election_deadline;
    time_ns leader_heard;     /* when this member last heard from a leader; 0 if never */
    bool leader_heard_lately; /* a leader was heard since this member last stood still */
    bool leader_crashed;      /* the leader's connection was reset, or there is no leader yet: campaign soon */
    uint32_t quick_tries;
    uint32_t idle_timeouts; /* election timeouts in a row without a leader, of a member that doesn't campaign */
    bool transfer_campaign;
    bool is_ahead;      /* this member has refused a data member whose log is behind, and has heard no leader since */
    bool must_not_lead; /* this member must not lead, after RAFT_STEP_DOWN */

    /* Follower. */
    raft_index verified; /* the log equals the current leader's log up to this index */
    bool ack_due;
    uint64_t ack_context;
    bool installing;       /* a snapshot is replacing the log */
    raft_index last_acked; /* the index in the last acknowledgement */
    uint64_t last_acked_context;
    time_ns last_ack_at;

    /* Leader. */
    struct progress peers[RAFT_PEERS_MAX];
    uint32_t peer_count;
    /* This member's position in the configuration, or MEMBERS_MAX if it isn't in it. */
    uint32_t number;
    /* The newest one that is known to be committed, and those that the log has from its index on. */
    struct configuration **configurations;
    uint32_t configuration_count, configuration_capacity;
    uint64_t members_version;
    /* The ends of the log when this round of catching up began, and the one before (dissertation §4.2.1). */
    raft_index round_index, previous_round_index;
    time_ns round_ends;
    time_ns heartbeat_deadline;
    time_ns quorum_deadline;     /* CheckQuorum */
    time_ns quorum_postponed_at; /* when CheckQuorum was last postponed, because this member had stood still */
    raft_index term_first_index; /* index of this leader's first entry */
    member_id transfer_target;
    member_id transfer_failed; /* the last target that was told to campaign, and didn't */
    time_ns transfer_deadline;
    bool transfer_sent;

    /* Read barriers. */
    struct pending_read *reads; /* the first `round_reads` are in the running round, the others wait for the next one */
    uint32_t read_count, read_capacity;
    uint32_t round_reads;
    uint64_t read_round;
    time_ns round_deadline;         /* when all members are asked, if only some were; else TIME_NS_NEVER */
    struct pending_read *forwarded; /* sent to the leader; only `context` is used */
    uint32_t forwarded_count, forwarded_capacity;
};

/* After this many election timeouts without a leader, a learner campaigns. */
#define LEARNER_CAMPAIGN_TIMEOUTS 10u

/* A value for last_ack_at: the next heartbeat is answered in any case. */
#define ACK_AT_ONCE (-TIME_NS_NEVER / 2)

/* The context of the read that raft itself asks for, to end the recovery of this member. */
#define READ_CONTEXT_RECOVERY UINT64_MAX

static inline time_ns raft_random_time(struct raft *raft, time_ns low, time_ns high)
{
    return (time_ns)random_between(&raft->random, (uint64_t)low, (uint64_t)high);
}

/* Returns the last entry that this member may acknowledge (contract rule 2). */
static inline raft_index raft_acknowledged(const struct raft *raft)
{
    return raft->verified < raft->log.durable_index ? raft->verified : raft->log.durable_index;
}

/* ---- raft_effects.c ---- */
void effects_add_read(struct raft_effects *effects, const struct raft_read_result *read);
void effects_add_log_read(struct raft_effects *effects, const struct raft_read_log *read);
bool raft_state_durable(const struct raft *raft);
void raft_set_vote(struct raft *raft, raft_term term, member_id vote);
struct peer_message raft_message_to(const struct raft *raft, enum peer_message_type type, member_id to);
/* Sends the message (moved) once term and vote are durable (contract rule 1). */
void raft_send(struct raft *raft, struct peer_message *message, struct raft_effects *effects);
/* Drops votes that wait for a save and that the peer asked for in an earlier incarnation. In its new one, the peer may
   have another log and campaign in the same term again: it has forgotten the first campaign if its disk was wiped or is
   an old one. */
void raft_forget_votes(struct raft *raft, member_id peer);
/* Saves term and vote if they have changed. */
void raft_issue_save(struct raft *raft, struct raft_effects *effects);
/* Sends the messages that waited for this save. */
void raft_state_saved(struct raft *raft, uint64_t number, struct raft_effects *effects);
/* Writes the entries that aren't in any write yet. */
void raft_issue_write(struct raft *raft, struct raft_effects *effects);

/* ---- follower_progress.c ---- */
static inline bool progress_is_member(const struct progress *peer)
{
    return peer->number < MEMBERS_MAX;
}
struct progress *raft_peer(struct raft *raft, member_id id);
/* Begins to replicate to the peer, if this member leads. */
void progress_begin(const struct raft *raft, struct progress *peer);
void progress_probe(struct progress *peer);
/* Returns true if the leader sends to this peer: the peer is a member, or hasn't been told yet that its removal is
   committed. */
bool progress_is_served(const struct progress *peer);
/* Returns true if this learner may get a vote. Under load, a member is always some entries behind. If it has to catch
   up with what it lacks, this takes about as long as an election (dissertation §4.2.1). */
bool progress_has_caught_up(const struct raft *raft, const struct progress *peer);
/* Returns true if more entries may be sent before the peer acknowledges the last ones. */
bool progress_window_is_open(const struct raft *raft, const struct progress *peer);
void progress_add_inflight(struct progress *peer, raft_index last_index, uint64_t bytes, time_ns now);
void progress_free_inflight(struct progress *peer, raft_index acked);
void progress_clear_inflight(struct progress *peer);
/* Notes the commit index that the follower knows once it has everything that was sent to it, up to `last_index`. */
void progress_record_sent_commit(const struct raft *raft, struct progress *peer, raft_index last_index);
/* Notes what the follower has acknowledged so far, before a leader forgets its progress. */
void progress_record_acknowledged(const struct raft *raft, struct progress *peer);

/* ---- effective_configuration.c ---- */
/* Adds a record for a guest, which isn't in the configuration. Returns NULL if there is no room. */
struct progress *raft_add_guest(struct raft *raft, member_id id);
void raft_members_init(struct raft *raft, const struct configuration *members);
void raft_members_free(struct raft *raft);
/* Drops the configurations of the entries from `index` on. */
void raft_members_truncate(struct raft *raft, raft_index index);
/* Appends the entry (moved) to the log. */
void raft_append(struct raft *raft, struct entry *entry);
/* Removes the entries from `index` on. */
void raft_truncate(struct raft *raft, raft_index index);
/* Moves the commit index. */
void raft_commit_up_to(struct raft *raft, raft_index index);
/* Takes in the leader's commit index, from an append or a reply to a follower. */
void raft_update_commit(struct raft *raft, raft_index commit);
/* Notes that these members are committed, even if the log doesn't reach that entry. */
void raft_learn_members(struct raft *raft, const struct configuration *members);

/* ---- read_index.c ---- */
/* Sends a heartbeat to the members in `to`. With MEMBERS_ALL, guests that must still hear of their removal get one,
   too. */
void heartbeat_send_all(struct raft *raft, member_set to, struct raft_effects *effects);
void heartbeat_send(struct raft *raft, struct progress *peer, uint64_t read_round, struct raft_effects *effects);
void read_index_request(struct raft *raft, member_id from, uint64_t context, struct raft_effects *effects);
void read_index_flush(struct raft *raft, struct raft_effects *effects);
void read_index_acked(struct raft *raft, struct raft_effects *effects);
void read_index_tick(struct raft *raft, struct raft_effects *effects);
/* Returns false if the sender doesn't lead any more. */
bool read_index_on_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Fails all waiting reads, because leadership or the leader is lost. */
void read_index_fail_all(struct raft *raft, struct raft_effects *effects);
/* Drops the reads that a member asked for over an earlier connection. The member may use the same context again for a
   later read. */
void read_index_forget(struct raft *raft, member_id from);
/* Forgets that the leader was asked for this read. */
void read_index_forget_forwarded(struct raft *raft, uint64_t context);

/* ---- term_and_role.c ---- */
/* These write the reason to the debug log. */
void raft_trace_vote_denial(const struct raft *raft, const struct peer_message *request, enum vote_decision reason);
void raft_trace_append_rejection(const struct raft *raft, const struct peer_message *append,
                                 enum append_rejection reason);
void election_reset_timer(struct raft *raft);
/* Returns true if vote requests are ignored because a leader was heard recently (dissertation §4.2.3). */
bool election_is_sticky(const struct raft *raft);
/* Steps into `term`, which is at least the current one, as a follower of `leader` (0 if unknown). */
void raft_become_follower(struct raft *raft, raft_term term, member_id leader, struct raft_effects *effects);
/* Notes that the peer was durably in `term` after this member had started. */
void raft_record_peer_term(struct raft *raft, member_id id, raft_term term);
/* Returns true if no election can have reached this term yet. */
bool raft_term_is_implausible(const struct raft *raft, member_id from, raft_term term);
/* Handles the message's term. Returns false if the message needs no further handling. */
bool raft_handle_term(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Handles the sender of a message that only the leader of the current term sends. Returns false if this member leads in
   that term itself, which is an error. */
bool raft_accept_leader(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);

/* ---- recovering.c ---- */
/* Continues the recovery of this member: asks for a read index, and ends the recovery once the log is held up to it. */
void recovering_continue(struct raft *raft, struct raft_effects *effects);
/* Returns true if this member was wiped and must hear the peer's term before it can stop recovering. */
bool recovering_awaits(const struct raft *raft, const struct progress *peer);
/* Handles RAFT_STALE_DISK. */
void recovering_on_stale_disk(struct raft *raft, struct raft_effects *effects);

/* ---- follower_replication.c ---- */
void follower_on_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
/* Acknowledges what this member holds. */
void follower_acknowledge(struct raft *raft, struct raft_effects *effects);

/* ---- leader_replication.c ---- */
void leader_begin(struct raft *raft, struct raft_effects *effects);
void leader_propose(struct raft *raft, struct entry *entry, struct raft_effects *effects);
void leader_tick(struct raft *raft, struct raft_effects *effects);
void leader_flush(struct raft *raft, struct raft_effects *effects);
void leader_on_resume(struct raft *raft);
void leader_on_append_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void leader_advance_commit(struct raft *raft);
/* Returns the index up to which every peer has the log to which the leader sends it. */
raft_index leader_held_by_all(const struct raft *raft);
void leader_log_read(struct raft *raft, const struct raft_event *event, struct raft_effects *effects);
void leader_snapshot_sent(struct raft *raft, const struct raft_event *event);
void leader_peer_connected(struct raft *raft, const struct raft_event *event);
void leader_transfer(struct raft *raft, member_id target, struct raft_effects *effects);

/* ---- election.c ---- */
/* Starts the first timer after the member's start. */
void election_start_timer(struct raft *raft);
void election_tick(struct raft *raft, struct raft_effects *effects);
void election_campaign(struct raft *raft, bool transfer, struct raft_effects *effects);
/* Becomes leader if this member is elected. Its own vote counts once it is durable. */
void election_tally_votes(struct raft *raft, struct raft_effects *effects);
void election_on_prevote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_prevote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_vote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_on_vote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects);
void election_peer_lost(struct raft *raft, member_id peer, bool crashed);
void election_on_resume(struct raft *raft);

#endif
