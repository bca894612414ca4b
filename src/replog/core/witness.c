/*
 * witness.c - a voter whose state machine is empty (configuration/configuration.h).
 *
 * A witness stores, syncs and acknowledges entries like any member, so the rules of Raft and of recovery apply
 * unchanged. This file has the differences above Raft: the empty state machine, how far the witness may compact its
 * log, and how it obtains a snapshot. raft/election.c decides when it campaigns, and raft/leader_replication.c when it
 * transfers leadership.
 *
 * The leader reports the index up to which the committed log is durable on all data members. The witness may discard
 * the entries up to there. It has no state to snapshot, so it records only the last discarded entry, called its base
 * (member_witness.c).
 *
 * While a data member is down, that index doesn't advance. The witness then requests the leader's next snapshot, and
 * stores it as a file. So the witness always has everything that a data member lacks, unless that member has lost
 * entries that it acknowledged.
 */
#include "base/probe.h"
#include "replog/core/replog_internal.h"

/* ---- the empty state machine ---- */

static uint64_t empty_apply(void *machine, struct replog_entry *entry)
{
    (void)machine, (void)entry;
    return 0;
}

static void empty_no_op(void *machine)
{
    (void)machine;
}

static void empty_load_begin(void *machine, const struct snapshot_header *header)
{
    (void)machine, (void)header;
}

static enum error empty_load_chunk(void *machine, uint8_t type, struct bytes payload)
{
    (void)machine, (void)type, (void)payload;
    return ERR_OK;
}

static enum error empty_load_finish(void *machine)
{
    (void)machine;
    return ERR_OK;
}

static uint64_t empty_state_bytes(const void *machine)
{
    (void)machine;
    return 0;
}

const struct replog_machine replog_empty_machine = {
    .apply = empty_apply,
    .snapshot.state_bytes = empty_state_bytes,
    .restore = {.begin = empty_load_begin,
                .chunk = empty_load_chunk,
                .finish = empty_load_finish,
                .commit = empty_no_op,
                .abort = empty_no_op},
};

/* The original `respond` callback is kept, because health checks need it. */
void witness_init(struct replog *replog)
{
    replog->empty_machine = replog_empty_machine;
    replog->empty_machine.respond = replog->functions->respond;
    replog->functions = &replog->empty_machine;
}

void witness_reject_request(struct replog *replog, const struct peer_message *request, struct replog_effects *effects)
{
    if (request->type != PEER_MACHINE_REQUEST) return;
    struct peer_message reply = {.type = PEER_MACHINE_REPLY,
                                 .from = replog->config.raft.self,
                                 .to = request->from,
                                 .machine_reply = {.incarnation = request->machine_request.incarnation,
                                                   .sequence = request->machine_request.sequence,
                                                   .rejected = true,
                                                   .error = ERR_NO_LEADER}};
    raft_effects_add_message(&effects->raft, &reply);
}

/* ---- for the code that runs a witness (member_witness.c) ---- */

void replog_skip_to(struct replog *replog, struct log_position base)
{
    CHECK(replog->config.raft.witness && replog->raft == NULL);
    if (base.index <= replog->current.applied) return;
    replog->current.applied = base.index;
    replog->current.applied_term = base.term;
    replog->applied_chain = base.chain;
}

raft_index replog_held_by_data_members(const struct replog *replog)
{
    return replog->held_by_data_members;
}

bool replog_join_is_open(const struct replog *replog)
{
    return replog->join_is_open;
}

void replog_fetch_snapshot(struct replog *replog, struct snapshot_demand demand)
{
    replog->own_demand = demand;
}

/* ---- between the leader and the witness ---- */

/* Returns the lowest of `held` and the indexes that the data members in `members` have acknowledged. This leader itself
   is skipped. */
static raft_index held_among(const struct replog *replog, const struct configuration *members, raft_index held)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].witness || members->items[i].id == replog->config.raft.self) continue;
        raft_index match = raft_peer_status(replog->raft, members->items[i].id).match;
        if (match < held) held = match;
    }
    return held;
}

/* Returns the index up to which the committed log is durable on all data members, including this leader. Learners and
   joining members count, because they might become voters. A member that is being removed counts until its removal is
   committed: if this leader fails and the removal is lost, that member might be the only data member left. */
static raft_index held_by_data_members(const struct replog *replog)
{
    struct raft_status status = raft_status(replog->raft);
    raft_index held = status.commit < status.durable_index ? status.commit : status.durable_index;
    return held_among(replog, raft_members(replog->raft),
                      held_among(replog, raft_committed_members(replog->raft), held));
}

void witness_annotate_messages(const struct replog *replog, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < effects->raft.message_count; i++) {
        struct peer_message *message = &effects->raft.messages[i];
        if (message->type == PEER_APPEND_REPLY) {
            message->append_reply.wanted_index = replog->own_demand.index;
            message->append_reply.snapshot_is_urgent = replog->own_demand.urgent;
        } else if (message->type == PEER_APPEND && !replog->config.raft.witness &&
                   configuration_is_witness(raft_members(replog->raft), message->to)) {
            message->append.held_index = held_by_data_members(replog);
            message->append.join_is_open =
                replog->functions->authorize_change == NULL ||
                replog->functions->authorize_change(replog->machine, REPLOG_ANONYMOUS) == ERR_OK;
        }
    }
}

void witness_receive(struct replog *replog, const struct peer_message *message)
{
    if (message->term != raft_current_term(replog->raft)) return;
    if (message->type == PEER_APPEND) {
        replog->held_by_data_members = message->append.held_index;
        replog->join_is_open = message->append.join_is_open;
    }
    if (message->type != PEER_APPEND_REPLY) return;

    const struct peer_append_reply *reply = &message->append_reply;
    struct peer_view *peer_view = replog_peer_view(replog, message->from);
    if (peer_view != NULL) peer_view->demand = (struct snapshot_demand){reply->wanted_index, reply->snapshot_is_urgent};
}

void witness_send_snapshots(struct replog *replog, struct replog_effects *effects)
{
    if (timer_is_running(replog->witness_snapshot_timer, replog->current.now)) return;
    /* Check the witnesses' snapshot requests once per heartbeat interval, as Raft does for lagging followers. */
    timer_set(&replog->witness_snapshot_timer, replog->current.now + replog->config.raft.heartbeat_interval);
    replog->witness_waits = false;
    if (replog->current.leader != replog->config.raft.self || replog->config.raft.witness) return;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_view *peer_view = &replog->peer_views[i];
        if (peer_view->demand.index == 0 || !replog_member_is_active(replog, peer_view->id)) continue;
        if (replog->snapshot_index >= peer_view->demand.index) {
            raft_effects_add_snapshot_peer(&effects->raft, peer_view->id);
        } else if (peer_view->demand.urgent && replog->current.applied >= peer_view->demand.index) {
            PROBE(SNAPSHOT_FOR_WITNESS);
            replog->witness_waits = true;
        }
    }
}
