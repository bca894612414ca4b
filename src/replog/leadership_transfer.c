/*
 * leadership_transfer.c - hands leadership to a chosen member and reports when that is done, away from a disk that is
 * full or slow, or to a member with a higher priority.
 *
 * A leader with a full disk has to refuse writes, although a majority may have room. So members report with their
 * acknowledgements whether they have room. Once a quorum has room, such a leader hands over to a member of that quorum.
 * If there is no such quorum, no leader could take writes, so leadership stays where it is and doesn't move between
 * full disks.
 *
 * A leader whose disk is slower than those of the others, or hangs, commits all the same, since their disks are a
 * quorum. But the entries that aren't on its own disk stay in its memory. So it hands over before they take too much.
 *
 * Members report their priorities with their acknowledgements, too. Three rules keep these from causing unrest:
 *   - A leader follows the priorities only after it has led for priority_pause, and only once in each such time. Each
 *     move makes a new leader, so the limit holds for the whole cluster. Only the cluster's first leader needn't wait.
 *   - A member that gave leadership away, for an operator or because of its disk, reports no priority for a while.
 *   - A member that was handed leadership and didn't keep it waits twice as long for each further try.
 */
#include "base/probe.h"
#include "replog/replog_internal.h"

/* The time between two handovers of one member. This limit matters if room on the disks comes and goes. */
#define HANDOVER_PAUSE(log) (5 * (log)->config.raft.election_timeout)

/* For how many priority pauses a member that gave leadership away doesn't ask for it. */
#define STAND_BACK_PAUSES 10
/* How often a waiting time is doubled at most, if the same trouble comes again. */
#define DOUBLINGS_MAX 6u

/* Returns the end of a wait that begins now, and is twice as long for each earlier one. Counts the wait. */
static time_ns back_off(const struct replog *log, time_ns pauses, uint32_t *earlier_count)
{
    time_ns wait = pauses * log->config.priority_pause << *earlier_count;
    if (*earlier_count < DOUBLINGS_MAX) ++*earlier_count;
    return log->moment.now + wait;
}

static bool is_able(const struct raft_peer_status *peer)
{
    return peer->recently_active && !peer->recovering && !peer->needs_snapshot;
}

/* Returns true if leadership may be handed to the member. Proposals wait until the new leader leads, so a handover to a
   member that can't lead must not begin. */
static bool can_lead(const struct replog *log, member_id member)
{
    struct raft_peer_status peer = raft_peer_status(log->raft, member);
    return member == log->config.raft.self ||
           (is_able(&peer) && configuration_may_lead(raft_members(log->raft), member));
}

void leadership_move(struct replog *log, const struct replog_request *request, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    enum error rejected = ERR_OK;
    if (!can_lead(log, request->target)) rejected = ERR_NOT_READY;
    if (status.role != RAFT_LEADER) rejected = ERR_NO_LEADER;
    if (log->move_request != 0) rejected = ERR_OVERLOADED;
    if (rejected != ERR_OK) {
        replog_answer(log, request->id, rejected);
        return;
    }
    log->move_request = request->id;
    log->move_target = request->target;
    log->move_deadline = log->moment.now + log->config.request_timeout;
    if (request->target == status.leader) return;
    log->stands_back_until = log->moment.now + STAND_BACK_PAUSES * log->config.priority_pause;
    replog_step_raft(log, &(struct raft_event){RAFT_TRANSFER, .target = request->target}, effects);
}

void leadership_settle(struct replog *log)
{
    if (log->move_request == 0) return;
    bool moved = log->moment.leader == log->move_target;
    if (!moved && log->moment.now < log->move_deadline) return;
    replog_answer(log, log->move_request, moved ? ERR_OK : ERR_TIMEOUT);
    log->move_request = 0;
}

/* ---- reports of the members ---- */

/* Returns this member's priority, or 0 if it knows a reason why it shouldn't lead now. */
static uint32_t claimed_priority(const struct replog *log)
{
    if (log->config.priority == 0 || log->moment.now < log->stands_back_until) return 0;
    if (log->stopped || log->moment.diverged || replog_disk_hangs(log)) return 0;
    bool applies_late = raft_status(log->raft).unapplied_bytes > log->config.raft.unapplied_bytes_max / 2;
    return applies_late ? 0 : log->config.priority;
}

void leadership_tell(const struct replog *log, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < effects->raft.message_count; i++) {
        struct peer_message *message = &effects->raft.messages[i];
        if (message->type != PEER_APPEND_REPLY) continue;
        message->disk_full = log->moment.disk_full;
        message->budget = log->config.offer;
        message->priority = claimed_priority(log);
    }
}

void leadership_hear(struct replog *log, const struct peer_message *message)
{
    struct peer_view *peer_view = replog_peer_view(log, message->from);
    if (peer_view == NULL) return;
    peer_view->has_room = !message->disk_full;
    peer_view->offer = message->budget;
    peer_view->priority = message->priority;
}

void leadership_forget(struct replog *log)
{
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        log->peer_views[i].has_room = false;
        log->peer_views[i].offer = 0;
        log->peer_views[i].wish = (struct snapshot_wish){.index = 0};
        log->peer_views[i].priority = 0;
        log->peer_views[i].fit_since = 0;
    }
    log->leader_since = log->moment.now;
    struct raft_status status = raft_status(log->raft);
    bool is_first_leader = status.role == RAFT_LEADER && status.last_index == 1;
    log->priority_move_after = is_first_leader ? 0 : log->moment.now + log->config.priority_pause;
}

uint64_t replog_smallest_offer(const struct replog *log)
{
    uint64_t smallest = log->config.offer;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        if (configuration_is_witness(raft_members(log->raft), log->peer_views[i].id)) continue;
        if (log->peer_views[i].offer < smallest) smallest = log->peer_views[i].offer;
    }
    return smallest;
}

/* ---- a full or slow disk ---- */

/* Returns the most up-to-date voter among the members that have room, or 0 if these members aren't a quorum. */
static member_id best_with_room(struct replog *log)
{
    const struct configuration *members = raft_members(log->raft);
    struct raft_peer_status peers[MEMBERS_MAX];
    const struct raft_peer_status *best = NULL;
    uint32_t count = raft_peers(log->raft, peers);
    member_set with_room = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct peer_view *peer_view = replog_peer_view(log, peers[i].id); /* NULL if just added */
        if (!is_able(&peers[i]) || peer_view == NULL || !peer_view->has_room) continue;
        with_room |= configuration_set_of(members, peers[i].id);
        if (!configuration_may_lead(members, peers[i].id)) continue;
        if (best == NULL || peers[i].match > best->match) best = &peers[i];
    }
    return best != NULL && configuration_is_quorum(members, with_room) ? best->id : 0;
}

/* Returns true if only this member's disk is slow: much is committed and applied, but not written here. */
static bool has_slow_disk(const struct replog *log, const struct raft_status *status)
{
    return status->undurable_bytes > status->unapplied_bytes + log->config.raft.unapplied_bytes_max / 2;
}

void leadership_leave_disk(struct replog *log, struct replog_effects *effects)
{
    if (log->moment.now < log->handover_after || log->move_request != 0) return;
    struct raft_status status = raft_status(log->raft);
    if (!status.may_serve || (!log->moment.disk_full && !has_slow_disk(log, &status))) return;
    member_id target = best_with_room(log);
    if (target == 0) return;
    if (log->moment.disk_full) {
        PROBE(FULL_DISK_LEFT);
        logger_info(log->logger, "the disk is full: handing leadership to a member that has room", "member=%016llx",
                    (unsigned long long)target);
    } else {
        PROBE(SLOW_DISK_LEFT);
        logger_warn(log->logger,
                    "the disk is much slower than those of the others: handing leadership to another member",
                    "member=%016llx", (unsigned long long)target);
    }
    log->handover_after = log->moment.now + HANDOVER_PAUSE(log);
    log->stands_back_until = back_off(log, STAND_BACK_PAUSES, &log->disk_handover_count);
    replog_step_raft(log, &(struct raft_event){RAFT_TRANSFER, .target = target}, effects);
}

/* ---- priorities ---- */

/* Returns true if the member has been healthy and up to date for steady_time. Must be called at each tick. */
static bool stays_fit(struct replog *log, struct peer_view *peer_view)
{
    struct raft_peer_status peer = raft_peer_status(log->raft, peer_view->id);
    bool is_fit = peer_view->priority > log->config.priority && can_lead(log, peer_view->id) && peer.caught_up &&
                  peer_view->has_room && peer_view->state.differs_since == 0;
    if (!is_fit || peer.connected_since > peer_view->fit_since) peer_view->fit_since = 0;
    if (!is_fit || peer.connected_since == TIME_NS_NEVER) return false;
    if (peer_view->fit_since == 0) peer_view->fit_since = log->moment.now;
    return log->moment.now >= peer_view->fit_since + log->config.steady_time;
}

/* Forgets the tries to hand over to the present leader, once it has shown that it can keep leadership. */
static void trust_steady_leader(struct replog *log)
{
    struct peer_view *leader = replog_peer_view(log, log->moment.leader);
    if (leader == NULL || log->moment.now < log->leader_since + log->config.priority_pause) return;
    leader->handover_count = 0;
    leader->handover_after = 0;
}

void leadership_follow_priority(struct replog *log, struct replog_effects *effects)
{
    if (log->moment.leader != log->config.raft.self) {
        trust_steady_leader(log);
        return;
    }
    time_ns now = log->moment.now;
    struct peer_view *best = NULL;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        struct peer_view *peer_view = &log->peer_views[i];
        if (!stays_fit(log, peer_view) || now < peer_view->handover_after) continue;
        if (best == NULL || peer_view->priority > best->priority) best = peer_view;
    }
    if (best == NULL || now < log->priority_move_after) return;
    /* All other reasons to hand over come first, and so does a change of the members. */
    if (log->stopped || log->moment.disk_full || log->move_request != 0 || !raft_may_change_members(log->raft)) return;
    PROBE(PRIORITY_FOLLOWED);
    logger_info(log->logger, "handing leadership to a member with a higher priority",
                "member=%016llx priority=%u own_priority=%u earlier_tries=%u", (unsigned long long)best->id,
                best->priority, log->config.priority, best->handover_count);
    log->priority_move_after = now + log->config.priority_pause;
    best->handover_after = back_off(log, 2, &best->handover_count);
    replog_step_raft(log, &(struct raft_event){RAFT_TRANSFER, .target = best->id}, effects);
}
