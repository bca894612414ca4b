/*
 * availability.c - decides whether this member can serve reads and writes (replog_current.unavailable). If it can't, it
 * says so, because a client tries another endpoint only once its call has failed.
 *
 * A member serves while it is connected to its leader, or as the leader to a quorum, and isn't stuck behind the leader's
 * commit index. Being slow is no reason to reject calls: the member may be the only one that a client knows. But one
 * that has just started, or has been unavailable, must first get within five election timeouts of the leader.
 *
 * Requests wait for a while before the member gives up, so that an election causes no errors. A request whose client
 * might not try another endpoint waits until its deadline (replog_request.waits_for_ready).
 */
#include "base/probe.h"
#include "replog/core/replog_internal.h"

/* The wait, in election timeouts, of a member that has served and is now cut off or stuck. With the second that it takes
   to lose a connection, a lease of 10 s can still be renewed at another member. */
#define CUT_OFF_TIMEOUTS 2
/* The wait after a start, and during an election. That also gets the time for this many writes of the disk. */
#define ELECTION_TIMEOUTS 5
#define ELECTION_WRITE_COUNT 8

static member_set connected_members(const struct replog *replog)
{
    const struct configuration *members = raft_members(replog->raft);
    member_set connected = configuration_set_of(members, replog->config.raft.self);
    for (uint32_t i = 0; i < members->count; i++)
        connected |= (member_set)raft_is_connected(replog->raft, members->items[i].id) << i;
    return connected;
}

/* Sets a new mark once the last one is reached, and returns how long that took. Otherwise returns TIME_NS_NEVER. A
   follower's mark is the leader's commit index. A leader's is its next commit. */
static time_ns advance_mark(struct replog *replog, const struct raft_status *status)
{
    struct availability *availability = &replog->availability;
    bool leads = status->role == RAFT_LEADER, is_valid = status->leader != 0 && status->term == availability->mark_term;
    if (is_valid && (leads ? status->commit : status->applied) < availability->mark_index) return TIME_NS_NEVER;

    time_ns took =
        is_valid && availability->mark_index != 0 ? replog->current.now - availability->mark_at : TIME_NS_NEVER;
    availability->mark_index = leads ? status->commit + (status->last_index > status->commit) : status->leader_commit;
    availability->mark_term = status->term;
    availability->mark_at = replog->current.now;
    return took;
}

static bool is_serving(struct replog *replog, bool reaches_quorum)
{
    struct availability *availability = &replog->availability;
    struct raft_status status = raft_status(replog->raft);
    time_ns mark_time = advance_mark(replog, &status);
    bool has_advanced = status.applied > availability->applied;
    availability->applied = status.applied;

    if (status.role == RAFT_LEADER) return reaches_quorum;
    if (!raft_is_connected(replog->raft, status.leader) || status.leader_commit == 0 || replog->installing)
        return false;
    if (status.applied >= status.leader_commit || mark_time < ELECTION_TIMEOUTS * replog->config.raft.election_timeout)
        return true;
    return has_advanced && availability->first_served_at != 0 && !replog->current.unavailable;
}

static bool has_waited_enough(struct replog *replog, bool reaches_quorum)
{
    struct availability *availability = &replog->availability;
    time_ns timeout = replog->config.raft.election_timeout, now = replog->current.now;
    time_ns waited = now - availability->served_at;
    if (replog->current.leader == 0 && reaches_quorum && !monitor_peer_has_leader(replog)) {
        availability->electing_at = now;
        return waited >= ELECTION_TIMEOUTS * timeout + ELECTION_WRITE_COUNT * availability->write_time;
    }
    if (availability->first_served_at == 0 && waited < ELECTION_TIMEOUTS * timeout) return false;

    /* After a long election, the member still needs some time to catch up with the winner. */
    return waited >= CUT_OFF_TIMEOUTS * timeout && now >= availability->electing_at + timeout;
}

static void become_unavailable(struct replog *replog, struct replog_effects *effects)
{
    PROBE(MEMBER_UNAVAILABLE);
    replog->current.unavailable = true;
    enum error error = replog_unavailable_error(replog);
    if (replog->availability.first_served_at != 0) {
        logger_warn(replog->logger, "this member can't serve, and rejects requests so that clients try another one",
                    "cause=\"%s\"", error == ERR_NO_LEADER ? "it has no leader" : "it is behind the leader");
    }
    proposals_reject_waiting(replog, error);
    proposals_limit_deadlines(replog, replog->current.now + replog->config.request_timeout);
    replog_fail_machine_requests(replog, error, effects);
    reads_fail_all(replog, error, effects);
}

void availability_check(struct replog *replog, struct replog_effects *effects)
{
    struct availability *availability = &replog->availability;
    time_ns now = replog->current.now;
    if (timer_is_running(availability->check_timer, now) && !replog->current.unavailable) return;

    /* A pause of this process doesn't count: it says nothing about the others. */
    bool was_paused = now > availability->check_timer.at + replog->config.raft.election_timeout;
    if (!availability->check_timer.is_set || was_paused) availability->served_at = now;
    timer_set(&availability->check_timer, now + replog->config.raft.heartbeat_interval / 2);

    bool reaches_quorum = configuration_is_quorum(raft_members(replog->raft), connected_members(replog));
    bool has_own_error = replog->current.diverged || replog->stopped;
    if (is_serving(replog, reaches_quorum) || has_own_error) {
        if (replog->current.unavailable && availability->first_served_at != 0 && !has_own_error)
            logger_info(replog->logger, "this member serves again", "");
        replog->current.unavailable = false;
        availability->served_at = now;
        if (availability->first_served_at == 0) availability->first_served_at = now;
    } else if (!replog->current.unavailable && has_waited_enough(replog, reaches_quorum)) {
        become_unavailable(replog, effects);
    }
}

enum error replog_unavailable_error(const struct replog *replog)
{
    if (!replog->current.unavailable) return ERR_OK;
    return raft_is_connected(replog->raft, replog->current.leader) ? ERR_NOT_READY : ERR_NO_LEADER;
}
