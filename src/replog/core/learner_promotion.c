/*
 * learner_promotion.c - when a learner becomes a voter (Raft dissertation §4.2.1; overview in membership_change.h).
 *
 * A joining member has no vote at first, so that the quorum never depends on a member without data. The leader promotes
 * it automatically once
 *
 * - the member has started, and has registered its name,
 * - it has caught up with the log (progress_has_caught_up in raft/progress.c),
 * - the end of its recovery, if it had one, is on its disk (fragile_members in membership_change.c), and
 * - the cluster has a healthy quorum with the additional voter (check_quorum_after_change in membership_change.c).
 *
 * Other learners are promoted only on request, under the same conditions. If the new voter replaces another member, the
 * promotion begins joint consensus. The old member is removed as soon as the promotion is committed, and before any
 * other joining member is promoted. All of this follows from the configuration alone, so a new leader can resume it.
 */
#include "base/probe.h"

#include "replog/core/membership_change.h"
#include "replog/core/replog_internal.h"
#include <inttypes.h>

static bool promotion_propose_change(struct replog *log, struct member_change change, struct replog_effects *effects)
{
    return replog_propose_own(log, member_change_entry(&change), effects) == ERR_OK;
}

static bool is_any_peer_recovering(const struct replog *log)
{
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t count = raft_peers(log->raft, peers);
    for (uint32_t i = 0; i < count; i++) {
        if (peers[i].recovering) return true;
    }
    return false;
}

static void promote_if_caught_up(struct replog *log, member_id member, struct replog_effects *effects)
{
    if (!raft_peer_status(log->raft, member).caught_up) return;
    if (!promotion_propose_change(log, (struct member_change){.kind = MEMBER_PROMOTE, .member.id = member}, effects))
        return;
    PROBE(MEMBER_PROMOTED);
    if (is_any_peer_recovering(log)) PROBE(PROMOTED_WHILE_RECOVERING);
    logger_info(log->logger, "promoting a new member to voter: it has caught up", "member=%016" PRIx64, member);
}

static void remove_replaced_member(struct replog *log, const struct configured_member *successor,
                                   struct replog_effects *effects)
{
    member_id old = successor->replaces, self = successor->id;
    if (!promotion_propose_change(log, (struct member_change){.kind = MEMBER_REMOVE, .member.id = old}, effects))
        return;
    PROBE(MEMBER_REPLACED);
    logger_info(log->logger, "removing the replaced member", "member=%016" PRIx64 " successor=%016" PRIx64, old, self);
}

void promotion_continue(struct replog *log, struct replog_effects *effects)
{
    const struct configuration *members = raft_members(log->raft);
    bool is_replacing = false; /* while a voter is being replaced, no other member is promoted */
    for (uint32_t i = 0; i < members->count && raft_may_change_members(log->raft); i++) {
        const struct configured_member *member = &members->items[i];
        if (member->role != MEMBER_VOTER || member->replaces == 0) continue;
        is_replacing = true;
        remove_replaced_member(log, member, effects);
    }
    for (uint32_t i = 0; i < members->count && raft_may_change_members(log->raft) && !is_replacing; i++) {
        const struct configured_member *member = &members->items[i];
        if (member->role == MEMBER_JOINING && configured_member_has_started(member))
            promote_if_caught_up(log, member->id, effects);
    }
}
