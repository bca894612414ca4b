/* election.c - leader election: when to campaign, how to count votes, and whether to grant a vote or pre-vote. */
#include "replog/raft/raft_internal.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"

/* After the leader's process has crashed, a member waits at most this long before it campaigns. */
#define QUICK_WAIT_MAX (20 * TIME_NS_PER_MS)
/* At startup and after a leader's crash, a failed campaign is retried quickly, but no sooner than this. A member that
   gives way to a candidate also waits at least this long before it campaigns itself. */
#define QUICK_RETRY (30 * TIME_NS_PER_MS)
#define QUICK_TRIES_MAX 10u
/* The waits of an election double with each term from the third that has no leader, this many times at most. */
#define BACKOFF_DOUBLINGS_MAX 4u
/* However long a save has stalled, the next campaign follows it within this many election timeouts, before backoff. */
#define SAVE_WAIT_TIMEOUTS_MAX 10

bool election_in_startup_wait(const struct raft *raft)
{
    if (!timer_is_running(raft->listen_timer, raft->now)) return false;
    if (raft->config.listens_alone && configuration_is_sole_voter(raft_members(raft), raft->config.self)) return true;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (!raft->peers[i].term_known && progress_is_member(&raft->peers[i])) return true;
    }
    return false;
}

void election_start_timer(struct raft *raft)
{
    timer_set(&raft->listen_timer, raft->now + raft->config.listen_time);
    raft_reset_election_timer(raft);
    if (!raft->config.quick_start) return;
    raft->leader_crashed = true;
    timer_set(&raft->election_timer, raft->now + raft_random_time(raft, QUICK_RETRY, 5 * QUICK_RETRY));
}

static time_ns with_backoff(const struct raft *raft, time_ns wait)
{
    uint32_t doublings = raft->leaderless_terms > 2 ? MIN(raft->leaderless_terms - 2, BACKOFF_DOUBLINGS_MAX) : 0;
    return wait << doublings;
}

time_ns election_wait_max(const struct raft *raft)
{
    return with_backoff(raft, SAVE_WAIT_TIMEOUTS_MAX * MAX(raft->config.election_timeout, QUICK_RETRY));
}

/* Sets the election timer to a random time from `low` to `high` from now, or later after failed elections. */
static void set_timer_with_backoff(struct raft *raft, time_ns low, time_ns high)
{
    timer_set(&raft->election_timer, raft->now + with_backoff(raft, raft_random_time(raft, low, high)));
}

static void reset_retry_timer(struct raft *raft)
{
    time_ns timeout = raft->config.election_timeout;
    if (raft->leader_crashed && raft->quick_tries < QUICK_TRIES_MAX) {
        set_timer_with_backoff(raft, QUICK_RETRY, 3 * QUICK_RETRY);
    } else {
        set_timer_with_backoff(raft, timeout / 4, timeout / 2);
    }
}

static void cast_vote(struct raft *raft, raft_term term, member_id candidate)
{
    raft->leaderless_terms += term != raft->term || raft->vote == 0;
    raft_set_vote(raft, term, candidate);
    if (!raft_state_durable(raft)) raft->paused_since = raft->now; /* the callers reset the timer */
}

bool election_is_paused(const struct raft *raft)
{
    return raft->vote != 0 && raft->leader == 0 && !raft_state_durable(raft);
}

/* Returns true if a candidate whose last entry is (index, term) has a log at least as up-to-date as this member's
   (dissertation §3.6.1). Entries that this member knows it has lost count as part of its log. */
static bool log_is_up_to_date(const struct raft *raft, raft_index index, raft_term term)
{
    raft_term last_term = raft_log_last_term(&raft->log);
    raft_index last_index = raft->log.last_index;
    bool had_more = raft->known_last_term > last_term ||
                    (raft->known_last_term == last_term && raft->known_last_index > last_index);
    if (raft->recovering && had_more) {
        if (!(term > raft->known_last_term || (term == raft->known_last_term && index >= raft->known_last_index))) {
            PROBE(RECOVERING_DENIED_VOTE);
        }
        last_term = raft->known_last_term;
        last_index = raft->known_last_index;
    }
    return term > last_term || (term == last_term && index >= last_index);
}

/* Checks the conditions that a candidate must meet for both a vote and a pre-vote. */
static enum vote_decision check_candidate(const struct raft *raft, const struct peer_message *request)
{
    if (raft->lacks_files) return VOTE_DENIED_LACKS_FILES;
    if (election_in_startup_wait(raft)) return VOTE_DENIED_JUST_STARTED;
    if (raft->recovering && !raft->extent_known && !raft->suspected) return VOTE_DENIED_RECOVERING;
    if (request->term < raft->no_vote_before_term) return VOTE_DENIED_MAY_HAVE_VOTED;
    const struct peer_vote *vote = &request->vote;
    return log_is_up_to_date(raft, vote->last_index, vote->last_term) ? VOTE_GRANTED : VOTE_DENIED_LOG_BEHIND;
}

static enum vote_decision decide_prevote(const struct raft *raft, const struct peer_message *request)
{
    if (request->term <= raft->term) return VOTE_DENIED_STALE_TERM;
    if (raft_has_active_leader(raft)) return VOTE_DENIED_LEADER_ACTIVE;
    return check_candidate(raft, request);
}

/* Decides whether to grant a vote. raft_handle_term has already rejected a request with an older term, or adopted a
   newer term. */
static enum vote_decision decide_vote(const struct raft *raft, const struct peer_message *request)
{
    if (request->term != raft->term) return VOTE_DENIED_STALE_TERM;
    bool free_to_vote = raft->vote == request->from || (raft->vote == 0 && raft->leader == 0);
    if (!free_to_vote) return raft->vote != 0 ? VOTE_DENIED_ALREADY_VOTED : VOTE_DENIED_LEADER_ACTIVE;
    return check_candidate(raft, request);
}

static void begin_round(struct raft *raft)
{
    reset_retry_timer(raft);
    raft->quick_tries += raft->leader_crashed && raft->quick_tries < QUICK_TRIES_MAX;
    for (uint32_t i = 0; i < raft->peer_count; i++) raft->peers[i].prevote = BALLOT_NONE;
}

static void election_request_votes(struct raft *raft, enum peer_message_type type, raft_term term,
                                   struct raft_effects *effects)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (!progress_is_member(&raft->peers[i])) continue;
        struct peer_message message = raft_message_to(raft, type, raft->peers[i].id);
        message.term = term;
        message.vote.last_index = raft->log.last_index;
        message.vote.last_term = raft_log_last_term(&raft->log);
        message.vote.is_transfer = raft->transfer_campaign;
        raft_send(raft, &message, effects);
    }
}

static enum ballot ballot_of(const struct peer_vote_reply *reply)
{
    if (reply->denied) return BALLOT_DENIED;
    return reply->suspected ? BALLOT_SUSPECTED : BALLOT_GRANTED;
}

/* Returns the members, including this one, that have responded to the `request` with this ballot. */
static member_set members_with_ballot(const struct raft *raft, enum peer_message_type request, enum ballot ballot)
{
    member_set set = (member_set)(ballot == (raft->suspected ? BALLOT_SUSPECTED : BALLOT_GRANTED)) << raft->number;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct progress *peer = &raft->peers[i];
        set |= (member_set)((request == PEER_VOTE ? peer->vote : peer->prevote) == ballot) << peer->number;
    }
    return set;
}

static bool is_won_by_quorum(const struct raft *raft, enum peer_message_type request)
{
    member_set granted = members_with_ballot(raft, request, BALLOT_GRANTED);
    return !raft->suspected && configuration_is_quorum(raft_members(raft), granted);
}

/* See 'Suspected' in raft.h. */
static bool is_won_with_all_voters(const struct raft *raft, enum peer_message_type request)
{
    const struct configuration *members = raft_members(raft);
    member_set granted =
        members_with_ballot(raft, request, BALLOT_GRANTED) | members_with_ballot(raft, request, BALLOT_SUSPECTED);
    return configuration_count_voters(members, ~granted) == 0;
}

static bool election_is_lost(const struct raft *raft, enum peer_message_type request)
{
    return configuration_is_quorum(raft_members(raft), members_with_ballot(raft, request, BALLOT_DENIED));
}

/* Becomes the leader if this member has won the vote, and its vote for itself is durable. */
static void election_tally_votes(struct raft *raft, struct raft_effects *effects)
{
    if (!raft->is_vote_open || !raft_state_durable(raft)) return;
    if (is_won_by_quorum(raft, PEER_VOTE)) {
        /* This election clears nobody: a voter that is absent may know better. */
        for (uint32_t i = 0; i < raft->peer_count; i++) raft->peers[i].vote = BALLOT_NONE;
        leader_begin(raft, effects);
    } else if (is_won_with_all_voters(raft, PEER_VOTE)) {
        PROBE(ELECTED_BY_ALL_VOTERS);
        member_set suspected = members_with_ballot(raft, PEER_VOTE, BALLOT_SUSPECTED);
        effects->needs_jump = configuration_is_quorum(raft_members(raft), suspected);
        raft->state_dirty |= raft->suspected;
        if (raft->suspected) raft->no_vote_before_term = 0;
        raft->recovering = raft->suspected = false;
        for (uint32_t i = 0; i < raft->peer_count; i++)
            raft->peers[i].recovering |= raft->peers[i].vote == BALLOT_SUSPECTED;
        leader_begin(raft, effects);
        if (effects->needs_jump) raft->jump_index = raft->log.last_index + 1;
    }
}

void election_on_state_saved(struct raft *raft, struct raft_effects *effects)
{
    time_ns paused = raft->paused_since != 0 ? raft->now - raft->paused_since : 0;
    raft->paused_since = 0;
    if (raft->vote == 0 || raft->leader != 0) return;

    /* A candidate expects the voters' saves to take as long as its own. Otherwise two candidates would grant each other
       pre-votes, and begin the next term before any vote can arrive. */
    raft->election_timer.at += raft->is_vote_open ? 2 * paused : paused;

    /* But a stall of a minute says nothing about the next minute, in which a lost request would leave no leader. */
    time_ns wait_max = election_wait_max(raft);
    if (raft->election_timer.at > raft->now + wait_max)
        timer_set(&raft->election_timer, raft->now + raft_random_time(raft, wait_max * 19 / 20, wait_max));
    election_tally_votes(raft, effects);
}

/* Returns true if this member is a voter. A member that is being removed remains a voter until the removal is
   committed, because it may hold the only copy of the entry that removes it (dissertation §4.2.2). */
static bool election_is_voter(const struct raft *raft)
{
    const struct configuration *newest = raft_members(raft);
    if (configuration_find(newest, raft->config.self) == NULL) newest = raft_committed_members(raft);
    return configuration_is_voter(newest, raft->config.self);
}

/*
 * Returns true if this learner has been without a leader for so long that it should campaign. That resolves the
 * following deadlock.
 *
 * A voter's log has an entry that promotes this learner, but a later leader has overwritten that entry in the learner's
 * log. The voter may need the learner's vote to win, and is denied it if the learner's log is more up-to-date. The
 * learner itself can win, because the other members are a quorum in its configuration.
 */
static bool learner_must_campaign(const struct raft *raft)
{
    return raft->number < MEMBERS_MAX && raft->idle_timeouts >= LEARNER_CAMPAIGN_TIMEOUTS;
}

static bool may_campaign(const struct raft *raft)
{
    if (raft->lacks_files) return false;
    if (!election_is_voter(raft) && !learner_must_campaign(raft)) return false;
    if (raft->config.witness && !raft->is_ahead) return false;
    return (!raft->recovering || raft->suspected) && !raft->must_not_lead &&
           raft->term + 1 >= raft->no_vote_before_term;
}

void election_campaign(struct raft *raft, bool transfer, struct raft_effects *effects)
{
    if (!may_campaign(raft)) return;
    read_index_fail_all(raft, effects);
    raft_set_role(raft, RAFT_CANDIDATE, 0);
    raft->transfer_campaign = transfer;
    raft->verified = 0;
    cast_vote(raft, raft->term + 1, raft->config.self);
    raft->is_vote_open = true;
    for (uint32_t i = 0; i < raft->peer_count; i++) raft->peers[i].vote = BALLOT_NONE;
    begin_round(raft);
    effects->role_changed = true;
    logger_debug(raft->logger, "campaigning", "term=%" PRIu64 " last_index=%" PRIu64, raft->term, raft->log.last_index);
    election_request_votes(raft, PEER_VOTE, raft->term, effects);
}

static void begin_prevote(struct raft *raft, struct raft_effects *effects)
{
    if (configuration_is_quorum(raft_members(raft), 1u << raft->number)) {
        election_campaign(raft, false, effects);
        return;
    }
    if (raft->role != RAFT_PRE_CANDIDATE || raft->leader != 0) effects->role_changed = true;
    read_index_fail_all(raft, effects);
    raft_set_role(raft, RAFT_PRE_CANDIDATE, 0);
    raft->transfer_campaign = false;
    begin_round(raft);
    election_request_votes(raft, PEER_PREVOTE, raft->term + 1, effects);
}

void election_tick(struct raft *raft, struct raft_effects *effects)
{
    if (raft->role == RAFT_LEADER || timer_is_running(raft->election_timer, raft->now) || election_is_paused(raft))
        return;
    if (!may_campaign(raft) || raft->installing) {
        if (raft->leader != 0) {
            raft_become_follower(raft, raft->term, 0, effects);
        }
        raft->idle_timeouts++;
        raft_reset_election_timer(raft);
        return;
    }
    if (election_in_startup_wait(raft)) {
        timer_set(&raft->election_timer, raft->now + raft_random_time(raft, QUICK_RETRY, 3 * QUICK_RETRY));
        return;
    }
    begin_prevote(raft, effects);
}

/* A vote request with a stale term never gets here: raft_handle_term denies it. That function also ignores one that
   would disrupt an active leader. */
static void election_reply(struct raft *raft, const struct peer_message *request, enum peer_message_type type,
                           raft_term term, enum vote_decision decision, struct raft_effects *effects)
{
    struct peer_message message = raft_message_to(raft, type, request->from);
    message.term = term;
    message.vote_reply.denied = decision != VOTE_GRANTED;
    message.vote_reply.suspected = raft->suspected && !message.vote_reply.denied;
    raft_send(raft, &message, effects);
}

/* Makes a witness campaign soon if the candidate's log is behind its own. The witness must deny its vote to such a
   candidate, and if no other data member is left, only the witness can supply the missing entries. */
static void witness_check_candidate(struct raft *raft, const struct peer_message *message)
{
    if (!raft->config.witness || raft->is_ahead || raft_has_active_leader(raft)) return;
    if (configuration_is_witness(raft_members(raft), message->from)) return;
    if (log_is_up_to_date(raft, message->vote.last_index, message->vote.last_term)) return;
    raft->is_ahead = true;
    time_ns soon = raft->now + raft_random_time(raft, QUICK_RETRY, 2 * QUICK_RETRY);
    if (soon < raft->election_timer.at) timer_set(&raft->election_timer, soon);
}

/* Delays this member's own campaign if it is imminent, so that it doesn't compete with one that is likely to win. */
static void give_way_to_candidate(struct raft *raft)
{
    if (raft->election_timer.at >= raft->now + QUICK_RETRY) return;
    timer_set(&raft->election_timer, raft->now + raft_random_time(raft, QUICK_RETRY, 2 * QUICK_RETRY));
}

void election_on_prevote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    if (election_is_paused(raft)) return; /* the response would have to wait for the save, and be outdated by then */
    witness_check_candidate(raft, message);
    enum vote_decision decision = decide_prevote(raft, message);
    bool granted = decision == VOTE_GRANTED;
    if (!granted) raft_trace_vote_denial(raft, message, decision);
    if (!granted && raft_has_active_leader(raft)) PROBE(PREVOTE_DENIED_LEADER_ALIVE);
    if (granted && raft->leader_crashed) give_way_to_candidate(raft);
    election_reply(raft, message, PEER_PREVOTE_REPLY, granted ? message->term : raft->term, decision, effects);
}

void election_on_prevote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    struct progress *peer = raft_peer(raft, message->from);
    if (raft->role != RAFT_PRE_CANDIDATE || peer == NULL) return;
    if (!message->vote_reply.denied && message->term != raft->term + 1) return;
    peer->prevote = ballot_of(&message->vote_reply);
    if (is_won_by_quorum(raft, PEER_PREVOTE) || is_won_with_all_voters(raft, PEER_PREVOTE)) {
        election_campaign(raft, false, effects);
    } else if (election_is_lost(raft, PEER_PREVOTE)) {
        raft_become_follower(raft, raft->term, 0, effects);
    }
}

void election_on_vote(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    witness_check_candidate(raft, message);
    enum vote_decision decision = decide_vote(raft, message);
    bool granted = decision == VOTE_GRANTED;
    if (!granted) raft_trace_vote_denial(raft, message, decision);
    if (decision == VOTE_DENIED_LOG_BEHIND) {
        PROBE(VOTE_DENIED_OLDER_LOG);
        /* The candidate can win without this member. Until its voters know that, they would grant a pre-vote for the
           next term. That term would depose the new leader, and leave none for an election timeout. */
        give_way_to_candidate(raft);
    }
    if (granted) {
        cast_vote(raft, raft->term, message->from);
        raft_reset_election_timer(raft);
        if (raft->leader_crashed) set_timer_with_backoff(raft, 3 * QUICK_RETRY, 5 * QUICK_RETRY);
    }
    election_reply(raft, message, PEER_VOTE_REPLY, raft->term, decision, effects);
}

void election_on_vote_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    struct progress *peer = raft_peer(raft, message->from);
    if (!raft->is_vote_open || peer == NULL || message->term != raft->term) return;
    if (raft->role != RAFT_CANDIDATE && !message->vote_reply.denied) PROBE(LATE_VOTE_COUNTED);
    peer->vote = ballot_of(&message->vote_reply);
    election_tally_votes(raft, effects);
    if (raft->role == RAFT_CANDIDATE && election_is_lost(raft, PEER_VOTE)) {
        member_id vote = raft->vote;
        PROBE(VOTE_SPLIT);
        raft_become_follower(raft, raft->term, 0, effects);
        CHECK(raft->vote == vote);
    }
}

void election_peer_lost(struct raft *raft, member_id peer, bool crashed)
{
    if (raft->role == RAFT_LEADER || peer != raft->leader) return;

    /* Members close their connections to a leader once its removal is committed, so its TimeoutNow rarely arrives.
       Don't wait an election timeout for a leader that can't return. */
    bool is_removed = configuration_has_removed(raft_members(raft), peer);
    if (!crashed && !is_removed) return;
    raft->leader_crashed = true;
    raft->quick_tries = 0;
    time_ns soon = raft->now + raft_random_time(raft, 0, QUICK_WAIT_MAX);
    if (soon < raft->election_timer.at) timer_set(&raft->election_timer, soon);
}

void election_depose(struct raft *raft, member_id successor)
{
    if (raft->role != RAFT_FOLLOWER || raft->leader == 0) return;
    election_peer_lost(raft, raft->leader, true);
    /* All followers get here at the same time, and would split the vote. */
    if (successor != raft->config.self) raft->election_timer.at += 3 * QUICK_RETRY;
}

void election_on_resume(struct raft *raft)
{
    /* This process was paused, so restart the election timer: the leader's silence meant nothing. Do so only if a
       message from the leader has arrived since the previous pause, or repeated pauses could postpone an election
       forever. */
    if (raft->role != RAFT_FOLLOWER || raft->leader == 0 || raft->leader_crashed || !raft->leader_contact_since_resume)
        return;
    raft->leader_contact_since_resume = false;
    raft->leader_contact = raft->now;
    raft_reset_election_timer(raft);
}
