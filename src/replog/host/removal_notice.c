/*
 * removal_notice.c - what a member does when a voter tells it that it was removed.
 *
 * After `member remove`, the cluster stops talking to the member, so it no longer serves, and it yields. But the notice
 * may also come from a member that was only cut off, and was recovered by mistake. If the others have served meanwhile,
 * there are two histories, and only a person may choose. That is a *split*. The first row that applies decides:
 *
 *      if                                                                  this member
 *      it, or a connected voter, has recorded a split                      records it, and stays
 *      it doesn't serve, and hasn't served since the sender's recovery     yields
 *      it has a client's write that the sender lacks                       records a split
 *      otherwise                                                           yields, after the leader
 *
 * A member that was away may be all that its side needs to serve again. So if anything is at stake, it first waits for
 * news of a split. It abstains meanwhile, so that members which all return elect nobody.
 *
 * A member never yields to a configuration that is older than its own.
 *
 * The record is durable, and ends once all voters are connected again: the operator has removed or replaced the other
 * side. Until then, the member says in each handshake that it is split. The other side only reports that, since anybody
 * with a removed member's key could say so. node_scripts/split.txt shows both sides.
 */
#include <sys/param.h>

#include "base/probe.h"
#include "replog/host/member_internal.h"

/* Longer than a running voter takes to connect, even if it is still dialing this machine from before its restart. */
#define ABSTENTION_TIME (6 * TIME_NS_PER_S)

/* Returns a time that is longer than an election, and longer than a removed member can believe in its leader. */
static time_ns settling_time(const struct member *member)
{
    return 3 * MAX(member->config->election_timeout, member->config->rpc_timeout);
}

static bool member_serves(const struct member *member)
{
    const struct configuration *members = replog_members(member->replog);
    member_set connected =
        peers_connected(member->peers, members) | configuration_set_of(members, member->state.member);
    const struct replog_current *current = replog_current(member->replog);
    return (connected & configuration_set_of(members, current->leader)) != 0 &&
           configuration_is_quorum(members, connected) &&
           current->applied_term == replog_consensus(member->replog).term;
}

static void member_set_split(struct member *member, bool is_split)
{
    if (is_split == member->state.is_split) return;
    if (is_split) PROBE(SPLIT_RECORDED);
    member->state.is_split = is_split;
    peers_set_split(member->peers, is_split);
    member_request_save(member);
}

/* Adopts a split that a connected voter has recorded. Returns true if one of them has served since it started. */
static bool consult_voters(struct member *member)
{
    struct peer_survey survey = peers_survey(member->peers);
    bool has_served = false;
    for (const struct surveyed_peer *peer = survey.items; peer < survey.items + survey.count; peer++) {
        if (peer->identity == NULL || !configuration_is_voter(replog_members(member->replog), peer->id)) continue;
        if (peer->identity->log.is_split) member_set_split(member, true);
        has_served |= peer->identity->log.has_served;
    }
    return has_served;
}

void removal_notice_tick(struct member *member)
{
    if (!member_serves(member)) return;
    member->served_at = member_now(member);

    const struct configuration *members = replog_members(member->replog);
    member_set missing =
        ~peers_connected(member->peers, members) & ~configuration_set_of(members, member->state.member);
    if (configuration_count_voters(members, missing) > 0) {
        consult_voters(member);
    } else if (!timer_is_running(member->removal_notice.lifetime, member_now(member))) {
        member_set_split(member, false);
    }
}

bool removal_notice_is_other_side(const struct member *member, const struct peer_identity *peer)
{
    /* If the recovery came after the Hello, this member hasn't missed it. */
    const struct configuration *members = replog_members(member->replog);
    if (peer->members == NULL || peer->hello.cluster.members_index <= members->index) return false;

    /* Only a recovery turns a voter into a joining member. */
    const struct configured_member *own = configuration_find(peer->members, member->state.member);
    if (own == NULL || own->role != MEMBER_JOINING) return false;

    /* A write at or after the index of that configuration, which this log lacks, belongs to another history. */
    bool has_other_write = replog_current(member->replog)->last_write.index >= peer->members->index;
    return configuration_is_voter(members, own->id) &&
           (has_other_write || member->state.is_split || member_serves(member));
}

void removal_notice_describe(void *user, struct peer_reject *rejection)
{
    const struct member *member = user;
    const struct configuration *committed = membership_committed(&member->membership);
    rejection->members_index = committed->index;
    rejection->fork_id = committed->fork_id;
    for (uint32_t i = 0; i < member->state.other_count; i++) {
        const struct peer_incarnation *other = &member->state.others[i];
        if (other->member != rejection->removed_member || other->record.incarnation != 0) continue;
        rejection->kept = (struct log_position){.index = other->record.last_index, .term = other->record.last_term};
        if (member->recovery.forced_at != 0)
            rejection->recovered_ms_ago =
                (uint64_t)((member_now(member) - member->recovery.forced_at) / TIME_NS_PER_MS);
    }
}

void removal_notice_receive(struct member *member, const struct peer_identity *peer,
                            const struct peer_reject *rejection)
{
    struct removal_notice *notice = &member->removal_notice;
    time_ns now = member_now(member);
    if (!timer_is_running(notice->lifetime, now))
        *notice = (struct removal_notice){.since = now, .recovered_at = MAX(now - ABSTENTION_TIME, 0)};
    timer_set(&notice->lifetime, now + PEERS_RECONNECT_TIME(member->config->rpc_timeout));

    notice->has_lasted = now >= notice->since + settling_time(member);
    notice->sender = *peer->evidence;
    notice->members_index = rejection->members_index;
    notice->is_from_fork |= rejection->kept.index != 0 || rejection->fork_id != replog_members(member->replog)->fork_id;

    /* Only the member that was recovered knows these. Without them, recent service and any write may have come later. */
    if (rejection->kept.index != 0) notice->kept = rejection->kept;
    if (rejection->recovered_ms_ago != 0 && rejection->recovered_ms_ago < (uint64_t)(now / TIME_NS_PER_MS))
        notice->recovered_at = now - (time_ns)rejection->recovered_ms_ago * TIME_NS_PER_MS;
}

static bool sender_lacks(const struct removal_notice *notice, raft_term term, raft_index index)
{
    return term > notice->kept.term || index > notice->kept.index;
}

bool removal_notice_decide(struct member *member)
{
    struct removal_notice *notice = &member->removal_notice;
    struct raft_status status = replog_consensus(member->replog);
    bool side_has_served = notice->is_from_fork && consult_voters(member);
    timer_stop(&notice->abstention);
    if (member->state.is_split) return false;

    bool may_yield = notice->members_index >= member->state.members.index;
    bool has_served_since = notice->is_from_fork && member->served_at > notice->recovered_at;
    if (!has_served_since && !member_serves(member)) {
        if (side_has_served && member->served_at == 0) return false; /* that voter decides */
        bool has_more = notice->is_from_fork && sender_lacks(notice, status.last_term, status.last_index);
        if (side_has_served || has_more) timer_set(&notice->abstention, notice->since + ABSTENTION_TIME);
        return may_yield && !timer_is_running(notice->abstention, member_now(member));
    }

    struct log_position written = replog_current(member->replog)->last_write;
    if (sender_lacks(notice, written.term, written.index) || !may_yield) {
        /* Unless the recovered member has spoken, this may be an ordinary removal, or it may have the write. */
        member_set_split(member, notice->kept.index != 0 || notice->has_lasted);
        return false;
    }

    /* A follower may lack the last write, so it gives the others time to record a split. */
    if (status.role == RAFT_LEADER) return status.applied == status.last_index;
    return member_now(member) > MAX(member->served_at, notice->since) + 2 * settling_time(member);
}
