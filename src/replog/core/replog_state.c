/* replog_state.c - the status of the replicated log, and helpers that its other files share. */
#include "replog/core/replog_internal.h"

void replog_effects_clear(struct replog_effects *effects)
{
    raft_effects_clear(&effects->raft);
    effects->snapshot_due = false;
    effects->snapshot_chunk = false;
}

void replog_effects_free(struct replog_effects *effects)
{
    raft_effects_free(&effects->raft);
    *effects = (struct replog_effects){0};
}

void replog_step_raft(struct replog *replog, const struct raft_event *event, struct replog_effects *effects)
{
    raft_step(replog->raft, replog->current.now, event, &effects->raft);
}

void replog_call_hook(struct replog *replog, replog_hook *hook, struct replog_effects *effects)
{
    if (hook != NULL) hook(replog->machine, effects);
}

void replog_fail_machine_requests(struct replog *replog, enum error error, struct replog_effects *effects)
{
    if (replog->functions->requests.fail_all != NULL)
        replog->functions->requests.fail_all(replog->machine, error, effects);
}

void replog_respond(struct replog *replog, uint64_t request, enum error error)
{
    if (request == 0) return;
    replog->functions->respond(replog->machine, &(struct replog_response){.request = request, .error = error});
}

struct peer_view *replog_peer_view(struct replog *replog, member_id id)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        if (replog->peer_views[i].id == id) return &replog->peer_views[i];
    }
    return NULL;
}

bool replog_member_is_active(const struct replog *replog, member_id id)
{
    if (id == replog->config.raft.self) return true;
    struct raft_peer_status peer = raft_peer_status(replog->raft, id);
    return peer.recently_active && peer.connected_since != TIME_NS_NEVER;
}

bool replog_disk_hangs(const struct replog *replog)
{
    return replog->log_write_began != 0 &&
           replog->current.now >= replog->log_write_began + replog->config.raft.election_timeout;
}

void replog_sync_peer_views(struct replog *replog)
{
    const struct configuration *members = raft_members(replog->raft);
    replog->members_version = raft_status(replog->raft).members_version;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        if (configuration_find(members, replog->peer_views[i].id) == NULL) continue;
        replog->peer_views[kept++] = replog->peer_views[i];
    }
    replog->peer_view_count = kept;
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        if (id == replog->config.raft.self || replog_peer_view(replog, id) != NULL) continue;
        replog->peer_views[replog->peer_view_count++] = (struct peer_view){.id = id};
    }
}

void replog_record_apply_hash(struct replog *replog)
{
    replog->hashes[replog->current.applied % HASH_RING] =
        (struct hash_point){.index = replog->current.applied, .hash = replog->apply_hash};
}

void replog_check_invariants(const struct replog *replog)
{
    raft_check_invariants(replog->raft);
    CHECK(replog->installing || replog->current.applied == raft_status(replog->raft).applied);

    /* Whatever waits has a timer, and each read in a round has a barrier in flight. */
    const struct reader_list *in_round = &replog->in_round;
    CHECK(replog->deferred_count <= replog->write_count);
    CHECK(replog->writes_timer.is_set || replog->write_count + replog->waiting_shares.taken == 0);
    CHECK((replog->waiting_shares.taken == 0) == (replog->waiting_proposals.count + replog->write_queue.count == 0));
    CHECK(replog->readers_timer.is_set || replog->queued.count + in_round->count + replog->waiting.count == 0);
    CHECK(in_round->count == 0 || in_round->items[0].barrier > replog->ended_barrier);

    /* Each reaction to slowness ends by itself. */
    const struct health_monitor *monitor = &replog->health;
    CHECK(!replog->current.sheds || (monitor->shedding_timer.is_set && replog->config.avoids_slow_members));
    CHECK(monitor->series.last_at == 0 || monitor->series.end.is_set);
    CHECK(monitor->own.statement.against != replog->config.raft.self);
}

/* ---- status ---- */

const struct replog_current *replog_current(const struct replog *replog)
{
    return &replog->current;
}

const struct replog_config *replog_settings(const struct replog *replog)
{
    return &replog->config;
}

struct raft_status replog_consensus(const struct replog *replog)
{
    return raft_status(replog->raft);
}

uint64_t replog_machine_number(const struct replog *replog)
{
    return replog->dedup.machine_number;
}

void replog_set_machine_number(struct replog *replog, uint64_t number)
{
    replog->dedup.machine_number = number;
}

uint64_t replog_dedup_digest(const struct replog *replog)
{
    return dedup_digest(&replog->dedup);
}

void replog_identity(const struct replog *replog, uint64_t *cluster_id, member_id *self, raft_term *term)
{
    *cluster_id = replog->config.cluster_id;
    *self = replog->config.raft.self;
    *term = raft_current_term(replog->raft);
}

uint32_t replog_applied_chain(const struct replog *replog)
{
    return replog->applied_chain;
}

bool replog_entry_at(const struct replog *replog, raft_index index, raft_term *term, uint32_t *chain)
{
    return raft_entry_at(replog->raft, index, term, chain);
}

struct replog_status replog_status(const struct replog *replog)
{
    struct raft_status raft = raft_status(replog->raft);
    return (struct replog_status){
        .cluster_id = replog->config.cluster_id,
        .self = replog->config.raft.self,
        .members = raft_committed_members(replog->raft),
        .apply_hash = replog->apply_hash,
        .snapshot_index = replog->snapshot_index,
        .recovering = raft.recovering || replog->is_recovery_unsaved,
        .diverged = replog->current.diverged,
        .disk_full = replog->current.disk_full,
        .lacks_files = replog->current.lacks_files,
        .proposals_applied = replog->proposals_applied,
        .proposals_failed = replog->proposals_failed,
        .entries_skipped = replog->entries_skipped,
        .proposals_pending = replog->write_count + replog->waiting_proposals.count + replog->write_queue.count,
        .leader_changes = replog->leader_changes,
        .reads = replog->reads,
        .read_rounds = replog->read_rounds,
        .failed_read_rounds = replog->failed_read_rounds,
        .slow_read_rounds = replog->slow_read_rounds,
        .raft = raft,
    };
}

uint64_t replog_promotion_count(const struct replog *replog, enum error result)
{
    return replog->promotions[result];
}

const struct configuration *replog_members(const struct replog *replog)
{
    return raft_members_are_obsolete(replog->raft) ? raft_committed_members(replog->raft) : raft_members(replog->raft);
}

uint32_t replog_revocation_count(const struct replog *replog)
{
    return raft_committed_members(replog->raft)->revocation_count;
}

uint32_t replog_peers(const struct replog *replog, struct raft_peer_status *out)
{
    return raft_peers(replog->raft, out);
}

struct incarnation_record replog_own_incarnation_record(const struct replog *replog)
{
    return raft_own_incarnation_record(replog->raft);
}

struct incarnation_record replog_peer_incarnation_record(const struct replog *replog, member_id peer)
{
    return raft_peer_incarnation_record(replog->raft, peer);
}

uint64_t replog_incarnation(const struct replog *replog)
{
    uint64_t wanted = replog->wanted_incarnation;
    return wanted > replog->config.incarnation ? wanted : replog->config.incarnation;
}
