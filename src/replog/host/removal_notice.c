/*
 * removal_notice.c - tells a removed member of its removal, and acts on such a notice.
 *
 * A member that was away doesn't know that it was removed. It keeps dialing the others, and their rejection is the
 * *notice*. It counts only if it comes from a voter that this member has found at a listed address. What follows depends
 * on the sender's fork ID:
 *
 * - The same one: the cluster has committed the removal. The member records that, and leaves for good.
 * - Another one: an operator has forked the sender (recovery/fork.h), and so has given this member up. The member stops
 *   serving, even if it is part of a majority. Otherwise repaired machines would boot into a second cluster behind the
 *   same endpoints. But the operator may have forked the wrong member, so this one saves nothing and doesn't exit. It
 *   serves again once the fork is stopped, and it is restarted.
 */
#include "base/probe.h"
#include "replog/host/member_internal.h"

void member_mark_removed(struct member *member)
{
    if (member->removal_state != REMOVAL_NONE) return;
    PROBE(MEMBER_REMOVED);
    member->removal_state = REMOVAL_JUST_LEARNED;
    logger_warn(member->ports.logger, "this member was removed from the cluster; it serves no more requests", "node=%s",
                member->config->node_id);
}

void member_leave_service(struct member *member, enum removal_state why)
{
    member->removal_state = why;
    peers_stop(member->peers);
    member_step(member, &(struct replog_event){.type = REPLOG_STOP});
}

void member_meet_fork(struct member *member, const struct peer_identity *peer, uint32_t fork_id)
{
    const struct configuration *members = replog_members(member->replog);
    const struct configured_member *listed = configuration_find_address(members, &peer->found_at);
    if (listed == NULL || fork_id == members->fork_id) return;
    member->other_fork.address = peer->found_at;
    timer_set(&member->other_fork.lifetime, member_now(member) + PEERS_RECONNECT_TIME(member->config->rpc_timeout));
}

void removal_notice_describe(void *user, struct peer_reject *rejection)
{
    const struct member *member = user;
    const struct configuration *committed = membership_committed(&member->membership);
    const struct configured_member *self = configuration_find(committed, member->state.member);
    rejection->members_index = committed->index;
    rejection->fork_id = committed->fork_id;
    if (self != NULL) rejection->sender_url = self->peer_urls.items[0];
}

/* Returns true if the fork is the very member that this one has dialed. A forked copy, such as a staging cluster, has
   the same key, and a stale DNS record may lead there. But it lists itself at its own address. */
static bool fork_is_listed_member(const struct configuration *members, const struct peer_identity *peer,
                                  const struct peer_reject *rejection)
{
    const struct configured_member *listed = configuration_find(members, peer->admitted.member);
    return listed != NULL && peer->admitted.credential == ADMITTED_BY_KEY &&
           member_urls_contain(&listed->peer_urls, &peer->found_at) &&
           member_urls_contain(&listed->peer_urls, &rejection->sender_url);
}

void removal_notice_receive(struct member *member, const struct peer_identity *peer,
                            const struct peer_reject *rejection)
{
    struct admission_rules rules = membership_rules(&member->membership);
    member_meet_fork(member, peer, rejection->fork_id);
    if (rejection->removed_member != member->state.member || !admission_is_voter(&rules, &peer->admitted)) return;

    /* The indexes of two forks can't be compared. */
    bool is_from_fork = rejection->fork_id != rules.latest->fork_id;
    if (is_from_fork ? !fork_is_listed_member(rules.latest, peer, rejection)
                     : rejection->members_index < rules.committed->index)
        return;

    struct removal_notice *notice = &member->removal_notice;
    *notice = (struct removal_notice){.sender = *peer->evidence, .is_from_fork = is_from_fork};
    timer_set(&notice->lifetime, member_now(member) + PEERS_RECONNECT_TIME(member->config->rpc_timeout));
}

void removal_notice_obey(struct member *member)
{
    const struct removal_notice *notice = &member->removal_notice;
    if (member->removal_state != REMOVAL_NONE || !timer_is_running(notice->lifetime, member_now(member))) return;

    /* A member that has just started first asks the others, which may know that the sender was itself removed. */
    if (member->verification.phase != VERIFICATION_DONE) return;
    struct admission_rules rules = membership_rules(&member->membership);
    struct admission_decision sender = admission_decide(&rules, &notice->sender, NULL);
    if (!admission_is_voter(&rules, &sender)) return;

    if (!notice->is_from_fork) {
        member_mark_removed(member);
        return;
    }
    member_leave_service(member, REMOVAL_BY_FORK);
}
