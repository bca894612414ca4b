/*
 * leadership_transfer.c - chooses the next leader, and decides when to transfer leadership.
 *
 * Unless an operator names one, leadership_choose_successor picks the member with the least penalties (enum penalty),
 * then the highest priority, and then the longest log. If a transfer fails, the others that could take over get their
 * turn first. The reason for the move only says who is good enough:
 *
 *      the leader                                     its successor may be
 *      stops, or is a witness, a learner or removed   anybody
 *      has a full or hung disk, or lacks files        anybody with disk space
 *      has full memory                                slow
 *      is slow (health_monitor.c)                     behind, or as full as the leader
 *      has a lower priority                           only a member without a penalty
 *
 * A leader with a full disk must reject writes, even if a majority has free space. Members therefore report in their
 * acknowledgments whether their disk is full, and the leader transfers to one of them once a quorum has space. Without
 * such a quorum no leader could commit, so leadership stays where it is.
 *
 * A leader whose disk is slow or hung still commits, because the followers form a quorum. But entries stay in its
 * memory until they are durable locally, so it transfers leadership before they use too much.
 *
 * A leader whose memory is full must reject new data. It transfers leadership if the other data members form a quorum
 * and aren't even close to full, so that members of equal size don't pass leadership around.
 *
 * Members also report their priorities. Three rules prevent flapping:
 * - A leader transfers by priority only after it has led for priority_pause, and at most once per priority_pause. Each
 *   transfer creates a new leader, so this limits the rate for the entire cluster. Only the cluster's first leader is
 *   exempt from the initial wait.
 * - A member that gave up leadership, on request or because it was slow, temporarily reports priority 0.
 * - Transfers to a member that doesn't keep leadership back off exponentially.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "replog/core/replog_internal.h"

/* The minimum time between two leadership transfers caused by a disk or by memory. It prevents flapping when they are
   repeatedly filled and freed. */
#define TRANSFER_INTERVAL(replog) (5 * (replog)->config.raft.election_timeout)

/* After a member has given up leadership, it reports priority 0 for this many times priority_pause, so that leadership
   doesn't return to it at once. */
#define PRIORITY_SUSPENSION_PAUSES 10
/* The maximum number of times that a transfer backoff or a suspension is doubled. */
#define DOUBLINGS_MAX 6u

static bool peer_is_healthy(const struct raft_peer_status *peer)
{
    return peer->recently_active && !peer->recovering && !peer->needs_snapshot;
}

/* Returns true if the peer is a voter that stores data and currently counts toward a quorum. */
static bool peer_is_data_voter(const struct replog *replog, member_id id)
{
    struct raft_peer_status peer = raft_peer_status(replog->raft, id);
    return peer_is_healthy(&peer) && configuration_may_lead(raft_members(replog->raft), id);
}

void leadership_move(struct replog *replog, const struct replog_request *request, struct replog_effects *effects)
{
    struct raft_status status = raft_status(replog->raft);
    enum error rejected = ERR_OK;
    /* Proposals wait during a transfer, so don't begin one that can't succeed. */
    if (request->target != status.leader && !peer_is_data_voter(replog, request->target)) rejected = ERR_NOT_READY;
    const struct peer_view *target = replog_peer_view(replog, request->target);
    if (target != NULL && target->lacks_files) rejected = ERR_NOT_READY;
    if (status.role != RAFT_LEADER) rejected = ERR_NO_LEADER;
    if (replog->move_request != 0) rejected = ERR_OVERLOADED;
    if (rejected != ERR_OK) {
        replog_respond(replog, request->id, rejected);
        return;
    }
    replog->move_request = request->id;
    replog->move_target = request->target;
    timer_set(&replog->move_timer, replog->current.now + replog->config.request_timeout);
    if (request->target == status.leader) return;
    timer_set(&replog->priority_suspension,
              replog->current.now + PRIORITY_SUSPENSION_PAUSES * replog->config.priority_pause);
    replog_step_raft(replog, &(struct raft_event){RAFT_TRANSFER, .target = request->target}, effects);
}

void leadership_complete_move(struct replog *replog)
{
    if (replog->move_request == 0) return;
    bool moved = replog->current.leader == replog->move_target;
    if (!moved && timer_is_running(replog->move_timer, replog->current.now)) return;
    replog_respond(replog, replog->move_request, moved ? ERR_OK : ERR_TIMEOUT);
    replog->move_request = 0;
}

/* ---- reports from the members ---- */

void leadership_suspend_priority(struct replog *replog)
{
    /* One slow disk can be noticed in two ways, and a transfer can take several tries. So a wait that is still running
       begins again, and isn't doubled. */
    bool is_suspended = timer_is_running(replog->priority_suspension, replog->current.now);
    if (!is_suspended && replog->suspension_count <= DOUBLINGS_MAX) replog->suspension_count++;

    uint32_t doublings = MAX(replog->suspension_count, 1u) - 1;
    time_ns wait = PRIORITY_SUSPENSION_PAUSES * replog->config.priority_pause << doublings;
    timer_set(&replog->priority_suspension, replog->current.now + wait);
}

static uint8_t space_penalties(bool is_disk_full, enum memory_level memory)
{
    return (uint8_t)(is_disk_full * PENALTY_FULL_DISK | (memory >= MEMORY_TIGHT) * PENALTY_TIGHT_MEMORY |
                     (memory >= MEMORY_FULL) * PENALTY_FULL_MEMORY);
}

uint8_t leadership_own_penalties(const struct replog *replog)
{
    uint8_t penalties = space_penalties(replog->current.disk_full, replog->current.memory.level);
    if (replog_disk_hangs(replog)) penalties |= PENALTY_SLOW;
    if (replog->stopped || replog->current.diverged || replog->current.lacks_files ||
        raft_status(replog->raft).recovering)
        penalties |= PENALTY_UNABLE;
    return penalties;
}

/* Returns the priority that this member reports: its configured one, or 0 if it shouldn't lead now. */
static uint32_t claimed_priority(const struct replog *replog)
{
    if (replog->config.priority == 0 || timer_is_running(replog->priority_suspension, replog->current.now)) return 0;
    if (leadership_own_penalties(replog) != 0) return 0;
    bool applies_late = raft_status(replog->raft).unapplied_bytes > replog->config.raft.unapplied_bytes_max / 2;
    return applies_late ? 0 : replog->config.priority;
}

void leadership_annotate_messages(const struct replog *replog, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < effects->raft.message_count; i++) {
        struct peer_message *message = &effects->raft.messages[i];
        if (message->type != PEER_APPEND_REPLY) continue;
        struct peer_append_reply *reply = &message->append_reply;
        reply->disk_full = replog->current.disk_full;
        reply->lacks_files = replog->current.lacks_files;
        reply->memory_budget = replog->config.memory_budget;
        reply->memory_level = replog->current.memory.level;
        reply->compact_to = replog->current.memory.compact_to;
        reply->priority = claimed_priority(replog);
        reply->is_recovery_unsaved = replog->is_recovery_unsaved;
    }
}

void leadership_receive(struct replog *replog, const struct peer_message *message)
{
    const struct peer_append_reply *reply = &message->append_reply;
    struct peer_view *peer_view = replog_peer_view(replog, message->from);
    if (peer_view == NULL) return;
    peer_view->lacks_files = reply->lacks_files;
    peer_view->has_space = !reply->disk_full && !reply->lacks_files;
    peer_view->is_full = reply->disk_full;
    peer_view->memory_budget = reply->memory_budget;
    peer_view->memory =
        (struct replog_memory){.level = (enum memory_level)MIN(reply->memory_level, (uint32_t)MEMORY_EXCEEDED),
                               .compact_to = reply->compact_to};
    peer_view->priority = reply->priority;
    peer_view->is_recovery_unsaved = reply->is_recovery_unsaved;
}

void leadership_reset(struct replog *replog)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        replog->peer_views[i].has_space = replog->peer_views[i].is_full = false;
        replog->peer_views[i].lacks_files = false;
        replog->peer_views[i].memory_budget = 0;
        replog->peer_views[i].memory = (struct replog_memory){.level = MEMORY_OK};
        replog->peer_views[i].demand = (struct snapshot_demand){.index = 0};
        replog->peer_views[i].priority = replog->peer_views[i].failed_count = 0;
        replog->peer_views[i].eligible_since = 0;
    }
    replog->leader_since = replog->current.now;
    struct raft_status status = raft_status(replog->raft);
    bool is_first_leader = status.role == RAFT_LEADER && status.last_index == 1;
    timer_set(&replog->priority_backoff, is_first_leader ? 0 : replog->current.now + replog->config.priority_pause);
}

uint64_t replog_min_memory_budget(const struct replog *replog)
{
    uint64_t smallest = replog->config.memory_budget;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        if (configuration_is_witness(raft_members(replog->raft), replog->peer_views[i].id)) continue;
        if (replog->peer_views[i].memory_budget < smallest) smallest = replog->peer_views[i].memory_budget;
    }
    return smallest;
}

static bool peer_is_full(const struct peer_view *view)
{
    return view->is_full || view->memory.level >= MEMORY_FULL;
}

struct replog_memory replog_cluster_memory(const struct replog *replog)
{
    const struct configuration *members = raft_members(replog->raft);
    struct replog_memory highest = replog->current.memory;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_view *view = &replog->peer_views[i];
        if (view->memory.level <= highest.level && view->memory.compact_to <= highest.compact_to) continue;
        if (!peer_is_data_voter(replog, view->id)) continue;

        member_set lower = configuration_set_of(members, replog->config.raft.self), not_full = lower;
        for (uint32_t j = 0; j < replog->peer_view_count; j++) {
            const struct peer_view *other = &replog->peer_views[j];
            if (!peer_is_data_voter(replog, other->id)) continue;
            if (other->memory.level < view->memory.level) lower |= configuration_set_of(members, other->id);
            if (!peer_is_full(other)) not_full |= configuration_set_of(members, other->id);
        }
        if (!configuration_is_quorum(members, lower)) highest.level = MAX(highest.level, view->memory.level);
        if (!peer_is_full(view) || !configuration_is_quorum(members, not_full))
            highest.compact_to = MAX(highest.compact_to, view->memory.compact_to);
    }
    return highest;
}

/* ---- the successor ---- */

uint8_t leadership_penalties(struct replog *replog, member_id id)
{
    const struct peer_view *view = replog_peer_view(replog, id);
    const struct member_health *health = view != NULL ? &view->health : &replog->health.own;
    uint8_t penalties = health->statement.penalties;
    uint8_t judged =
        (health->is_unfit ? PENALTY_BAD_LINK : 0) | (health->verdict.cause != HEALTH_OK ? PENALTY_SLOW : 0);
    if (replog->config.avoids_slow_members) penalties |= judged;
    if (view == NULL || replog->current.leader != replog->config.raft.self) return penalties;

    /* The leader knows more, from the acknowledgments. */
    struct raft_peer_status peer = raft_peer_status(replog->raft, id);
    if (!peer.caught_up) penalties |= PENALTY_BEHIND;
    if (!peer_is_healthy(&peer)) penalties |= PENALTY_SILENT;
    if (view->state.differs_since != 0 || view->lacks_files) penalties |= PENALTY_UNABLE;
    return penalties | space_penalties(view->is_full, view->memory.level);
}

struct candidate {
    member_id id;
    uint32_t failed_count, penalties, priority;
    raft_index match;
};

static bool candidate_is_better(const struct candidate *one, const struct candidate *other)
{
    if ((one->penalties ^ other->penalties) >= PENALTY_SILENT) return one->penalties < other->penalties;
    if (one->failed_count != other->failed_count) return one->failed_count < other->failed_count;
    if (one->penalties != other->penalties) return one->penalties < other->penalties;
    return one->priority != other->priority ? one->priority > other->priority : one->match > other->match;
}

member_id leadership_choose_successor(struct replog *replog, member_set among, uint8_t tolerated)
{
    const struct configuration *members = raft_members(replog->raft);
    struct candidate best = {.penalties = UINT32_MAX};
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        if (!(among >> i & 1) || id == replog->current.leader || !configuration_may_lead(members, id)) continue;
        struct candidate candidate = {.id = id, .penalties = leadership_penalties(replog, id)};

        /* Followers go by the penalties alone, which they all know, so that they don't split the vote. */
        if (replog->current.leader == replog->config.raft.self) {
            const struct peer_view *view = replog_peer_view(replog, id); /* NULL if the peer was just added */
            struct raft_peer_status peer = raft_peer_status(replog->raft, id);
            if (view == NULL || peer.recovering || !raft_is_connected(replog->raft, id)) continue;
            candidate.failed_count = view->failed_count;
            candidate.priority = view->priority;
            candidate.match = peer.match;
        }
        if ((candidate.penalties & ~tolerated) == 0 && candidate_is_better(&candidate, &best)) best = candidate;
    }
    return best.id;
}

bool leadership_transfer(struct replog *replog, member_id successor, struct replog_effects *effects)
{
    if (successor == 0 || replog->current.leader != replog->config.raft.self) return false;
    if (raft_status(replog->raft).is_transferring) return false;
    replog_peer_view(replog, successor)->failed_count++; /* a success resets it */
    timer_set(&replog->transfer_backoff, replog->current.now + TRANSFER_INTERVAL(replog));
    replog_step_raft(replog, &(struct raft_event){RAFT_TRANSFER, .target = successor}, effects);
    return true;
}

/* ---- a full or hung disk, and full memory ---- */

/* Returns the successor among the peers with disk space and at most these penalties, or 0 unless they are a quorum. */
static member_id successor_with_space(struct replog *replog, uint8_t tolerated, bool counts_witness)
{
    const struct configuration *members = raft_members(replog->raft);
    member_set with_space = 0;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_view *view = &replog->peer_views[i];
        if (!view->has_space || (!counts_witness && configuration_is_witness(members, view->id))) continue;
        /* A diverged member can't lead, but its log counts. */
        if ((leadership_penalties(replog, view->id) & ~(tolerated | PENALTY_UNABLE)) == 0)
            with_space |= configuration_set_of(members, view->id);
    }
    return configuration_is_quorum(members, with_space) ? leadership_choose_successor(replog, with_space, tolerated)
                                                        : 0;
}

static bool leadership_leave_memory(struct replog *replog, struct replog_effects *effects)
{
    /* A member that is behind doesn't know yet whether the data fits. */
    member_id successor = successor_with_space(replog, PENALTY_BAD_LINK | PENALTY_SLOW, false);
    if (successor == 0) return false;
    PROBE(MEMORY_TRANSFER);
    logger_info(replog->logger, "memory is full; transferring leadership to a member with more memory",
                "member=%016" PRIx64, successor);
    return leadership_transfer(replog, successor, effects);
}

/* Returns true if the local disk lags behind the quorum: many entries are already applied, but not yet durable on this
   member. */
static bool has_slow_disk(const struct replog *replog, const struct raft_status *status)
{
    return status->undurable_bytes > status->unapplied_bytes + replog->config.raft.unapplied_bytes_max / 2 &&
           !health_is_saturated(&replog->health.load);
}

static bool leadership_leave_disk(struct replog *replog, struct replog_effects *effects)
{
    member_id target = successor_with_space(replog, PENALTY_FULL_DISK - 1, true);
    if (target == 0) return false;
    if (replog->current.lacks_files) {
        logger_info(replog->logger, "files are missing; transferring leadership to a member that has its files",
                    "member=%016" PRIx64, target);
    } else if (replog->current.disk_full) {
        PROBE(FULL_DISK_TRANSFER);
        logger_info(replog->logger,
                    "the disk is out of space or inodes; transferring leadership to a member with free space",
                    "member=%016" PRIx64, target);
    } else {
        PROBE(SLOW_DISK_TRANSFER);
        logger_warn(replog->logger, "the disk is much slower than the other members' disks; transferring leadership",
                    "member=%016" PRIx64, target);
    }
    leadership_suspend_priority(replog);
    return leadership_transfer(replog, target, effects);
}

/* ---- priorities ---- */

/* Returns true if, throughout the last config.steady_time, the peer has been healthy, caught up, and of higher priority
   than this leader. Must be called on each tick, because it also tracks since when these conditions have held. */
static bool leadership_track_eligibility(struct replog *replog, struct peer_view *peer_view)
{
    struct raft_peer_status peer = raft_peer_status(replog->raft, peer_view->id);
    bool is_eligible =
        peer_view->priority > replog->config.priority && leadership_penalties(replog, peer_view->id) == 0;
    if (!is_eligible || peer.connected_since > peer_view->eligible_since) peer_view->eligible_since = 0;
    if (!is_eligible || peer.connected_since == TIME_NS_NEVER) return false;
    if (peer_view->eligible_since == 0) peer_view->eligible_since = replog->current.now;
    return replog->current.now >= peer_view->eligible_since + replog->config.steady_time;
}

/* This member keeps a backoff for each peer, which delays transferring leadership to that peer. Clears the backoff for
   the current leader, once that leader has kept leadership for priority_pause. */
static void leadership_reset_backoff(struct replog *replog)
{
    struct peer_view *leader = replog_peer_view(replog, replog->current.leader);
    if (leader == NULL || replog->current.now < replog->leader_since + replog->config.priority_pause) return;
    leader->transfer_count = 0;
    timer_stop(&leader->transfer_backoff);
}

static void leadership_follow_priorities(struct replog *replog, struct replog_effects *effects)
{
    time_ns now = replog->current.now;
    member_set eligible = 0;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        struct peer_view *peer_view = &replog->peer_views[i];
        if (!leadership_track_eligibility(replog, peer_view) || timer_is_running(peer_view->transfer_backoff, now))
            continue;
        eligible |= configuration_set_of(raft_members(replog->raft), peer_view->id);
    }
    struct peer_view *best = replog_peer_view(replog, leadership_choose_successor(replog, eligible, 0));
    if (best == NULL || timer_is_running(replog->priority_backoff, now)) return;
    /* Don't transfer by priority during a shutdown, a transfer for another reason, or a membership change. */
    if (replog->stopped || replog->current.disk_full || replog->move_request != 0 ||
        !raft_may_change_members(replog->raft))
        return;
    PROBE(PRIORITY_FOLLOWED);
    logger_info(replog->logger, "transferring leadership to a member with a higher priority",
                "member=%016" PRIx64 " priority=%u own_priority=%u earlier_tries=%u", best->id, best->priority,
                replog->config.priority, best->transfer_count);
    timer_set(&replog->priority_backoff, now + replog->config.priority_pause);
    timer_set(&best->transfer_backoff, now + (2 * replog->config.priority_pause << best->transfer_count));
    if (best->transfer_count < DOUBLINGS_MAX) best->transfer_count++;
    leadership_transfer(replog, best->id, effects);
}

void leadership_check(struct replog *replog, struct replog_effects *effects)
{
    if (replog->current.leader != replog->config.raft.self) {
        leadership_reset_backoff(replog);
        return;
    }
    if (raft_must_transfer(replog->raft)) {
        if (configuration_find(raft_members(replog->raft), replog->config.raft.self) == NULL)
            PROBE(LEADER_REMOVED_ITSELF);
        leadership_transfer(replog, leadership_choose_successor(replog, MEMBERS_ALL, PENALTIES_ALL), effects);
        return;
    }
    leadership_follow_priorities(replog, effects);

    struct raft_status status = raft_status(replog->raft);
    if (!status.may_serve || status.is_transferring || replog->move_request != 0) return;
    if (timer_is_running(replog->transfer_backoff, replog->current.now)) return;
    bool has_bad_disk = replog->current.disk_full || replog->current.lacks_files || has_slow_disk(replog, &status);
    if (has_bad_disk && leadership_leave_disk(replog, effects)) return;
    if (replog->current.memory.level >= MEMORY_FULL && leadership_leave_memory(replog, effects)) return;

    /* Once the reason to leave is gone, an old failure must not let a worse member go first. */
    if (replog->health.own.verdict.cause != HEALTH_OK) return;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) replog->peer_views[i].failed_count = 0;
}
