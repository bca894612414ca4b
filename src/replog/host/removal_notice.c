/*
 * removal_notice.c - what a member does when a voter tells it that it was removed.
 *
 * After `member remove`, the cluster stops talking to the member, so it no longer serves, and it yields. But the notice
 * may also come from a member that was only cut off, and was recovered by mistake. If the others have served meanwhile,
 * there are two histories, and only a person may choose. That is a *split*. The first row that applies decides:
 *
 *      if                                                              this member
 *      the sender was connected until now, so it wasn't recovered      yields
 *      this member, or a connected voter, has recorded a split         records it, and stays
 *      nobody on this side has served lately                           yields
 *      it leads, and the sender has all writes of clients              yields; the row above then applies to the others
 *      it keeps serving, and has a write that the sender lacks         records a split
 *      otherwise                                                       waits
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

/* These two are multiples of the election timeout, or of rpc_timeout if that is longer. The first is longer than an
   election, and the second longer than a removed member can believe that it has a leader. */
#define SERVED_LATELY_TIMEOUTS 5
#define KEEPS_SERVING_TIMEOUTS 3

static time_ns notice_timeout(const struct member *member)
{
    return MAX(member->config->election_timeout, member->config->rpc_timeout);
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

void removal_notice_tick(struct member *member)
{
    if (!member_serves(member)) return;
    timer_set(&member->timers.served, member_now(member) + SERVED_LATELY_TIMEOUTS * notice_timeout(member));

    if (!member->state.is_split || timer_is_running(member->removal_notice.lifetime, member_now(member))) return;
    const struct configuration *members = replog_members(member->replog);
    member_set missing =
        ~peers_connected(member->peers, members) & ~configuration_set_of(members, member->state.member);
    if (configuration_count_voters(members, missing) == 0) member_set_split(member, false);
}

void removal_notice_receive(struct member *member, const struct peer_identity *peer,
                            const struct peer_reject *rejection)
{
    struct removal_notice *notice = &member->removal_notice;
    time_ns now = member_now(member);
    if (!timer_is_running(notice->lifetime, now)) *notice = (struct removal_notice){.since = now};
    timer_set(&notice->lifetime, now + MEMBERSHIP_REJECTION_LIFETIME(member->config->rpc_timeout));

    notice->has_lasted = now >= notice->since + KEEPS_SERVING_TIMEOUTS * notice_timeout(member);
    notice->sender = *peer->evidence;
    notice->was_connected = peer->log.is_known;
    notice->members_index = rejection->members_index;
    /* Only the member that was recovered knows exactly how much of this log it had. The others know less. */
    const struct log_position *kept = &rejection->kept;
    if (incarnation_log_is_newer(kept->term, kept->index, notice->kept.term, notice->kept.index)) notice->kept = *kept;
}

bool removal_notice_decide(struct member *member)
{
    const struct removal_notice *notice = &member->removal_notice;
    const struct configuration *members = replog_members(member->replog);
    bool may_yield = notice->members_index >= member->state.members.index;
    if (notice->was_connected) return may_yield;

    struct presences presences;
    presence_survey(member, member_now(member), &presences);
    bool side_serves = timer_is_running(member->timers.served, member_now(member));
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].role != MEMBER_VOTER || members->items[i].id == member->state.member) continue;
        if (presences.logs[i].is_split) member_set_split(member, true);
        side_serves |= presences.logs[i].has_leader;
    }
    if (member->state.is_split) return false;

    /* A member that has just started hears from its own side a moment later. */
    bool awaits_reports = presences.sets[PRESENCE_CONNECTING] != 0 && !notice->has_lasted;
    if (!member_serves(member)) return may_yield && !side_serves && !awaits_reports;

    struct raft_status status = replog_consensus(member->replog);
    struct log_position written = replog_current(member->replog)->last_write;
    bool sender_has_all = written.term <= notice->kept.term && written.index <= notice->kept.index;
    if (sender_has_all && may_yield) return status.role == RAFT_LEADER && status.applied == status.last_index;
    member_set_split(member, notice->has_lasted);
    return false;
}
