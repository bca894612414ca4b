/* replog_state.c - the log's status, and functions on its state that all files use. */
#include "replog/replog_internal.h"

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

void replog_step_raft(struct replog *log, const struct raft_event *event, struct replog_effects *effects)
{
    raft_step(log->raft, log->moment.now, event, &effects->raft);
}

void replog_call_hook(struct replog *log, replog_hook *hook, struct replog_effects *effects)
{
    if (hook != NULL) hook(log->machine, effects);
}

void replog_fail_machine_requests(struct replog *log, enum error error, struct replog_effects *effects)
{
    if (log->functions->requests.fail_all != NULL) log->functions->requests.fail_all(log->machine, error, effects);
}

void replog_answer(struct replog *log, uint64_t request, enum error error)
{
    if (request == 0) return;
    log->functions->respond(log->machine, &(struct replog_answer){.request = request, .error = error});
}

struct peer_view *replog_peer_view(struct replog *log, member_id id)
{
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        if (log->peer_views[i].id == id) return &log->peer_views[i];
    }
    return NULL;
}

bool replog_runs(const struct replog *log, member_id id)
{
    if (id == log->config.raft.self) return true;
    struct raft_peer_status peer = raft_peer_status(log->raft, id);
    return peer.recently_active && peer.connected_since != TIME_NS_NEVER;
}

bool replog_disk_hangs(const struct replog *log)
{
    return log->log_write_began != 0 && log->moment.now >= log->log_write_began + log->config.raft.election_timeout;
}

void replog_follow_members(struct replog *log)
{
    const struct configuration *members = raft_members(log->raft);
    log->members_version = raft_status(log->raft).members_version;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        if (configuration_find(members, log->peer_views[i].id) == NULL) continue;
        log->peer_views[kept++] = log->peer_views[i];
    }
    log->peer_view_count = kept;
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        if (id == log->config.raft.self || replog_peer_view(log, id) != NULL) continue;
        log->peer_views[log->peer_view_count++] = (struct peer_view){.id = id};
    }
}

void replog_note_applied(struct replog *log)
{
    log->hashes[log->moment.applied % HASH_RING] =
        (struct hash_point){.index = log->moment.applied, .hash = log->apply_hash};
}

/* ---- status ---- */

const struct replog_time *replog_time(const struct replog *log)
{
    return &log->moment;
}

const struct replog_config *replog_settings(const struct replog *log)
{
    return &log->config;
}

void replog_consensus(const struct replog *log, struct raft_status *out)
{
    *out = raft_status(log->raft);
}

uint64_t replog_machine_number(const struct replog *log)
{
    return log->sessions.machine_number;
}

void replog_set_machine_number(struct replog *log, uint64_t number)
{
    log->sessions.machine_number = number;
}

uint64_t replog_window_digest(const struct replog *log)
{
    return sessions_digest(&log->sessions);
}

void replog_identity(const struct replog *log, uint64_t *cluster_id, member_id *self, raft_term *term)
{
    *cluster_id = log->config.cluster_id;
    *self = log->config.raft.self;
    *term = raft_current_term(log->raft);
}

uint32_t replog_applied_chain(const struct replog *log)
{
    return log->applied_chain;
}

bool replog_entry_at(const struct replog *log, raft_index index, raft_term *term, uint32_t *chain)
{
    return raft_entry_at(log->raft, index, term, chain);
}

void replog_status(const struct replog *log, struct replog_status *out)
{
    *out = (struct replog_status){
        .cluster_id = log->config.cluster_id,
        .self = log->config.raft.self,
        .members = raft_committed_members(log->raft),
        .apply_hash = log->apply_hash,
        .snapshot_index = log->snapshot_index,
        .diverged = log->moment.diverged,
        .disk_full = log->moment.disk_full,
        .proposals_applied = log->proposals_applied,
        .proposals_failed = log->proposals_failed,
        .entries_skipped = log->entries_skipped,
        .proposals_pending = log->write_count + log->waiting_writes.count,
        .leader_changes = log->leader_changes,
        .reads = log->reads,
        .read_rounds = log->read_rounds,
        .raft = raft_status(log->raft),
    };
}

const struct configuration *replog_members(const struct replog *log)
{
    return raft_members(log->raft);
}

uint32_t replog_peers(const struct replog *log, struct raft_peer_status *out)
{
    return raft_peers(log->raft, out);
}

struct incarnation_record replog_own_life(const struct replog *log)
{
    return raft_own_life(log->raft);
}

struct incarnation_record replog_peer_life(const struct replog *log, member_id peer)
{
    return raft_peer_life(log->raft, peer);
}

uint64_t replog_incarnation(const struct replog *log)
{
    uint64_t wanted = log->wanted_incarnation;
    return wanted > log->config.incarnation ? wanted : log->config.incarnation;
}
