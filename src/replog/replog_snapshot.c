/* replog_snapshot.c - writes the state as a snapshot's chunks, and loads it from them. Format:
   replog/snapshot/snapshot.h. */
#include "replog/replog_internal.h"

#include "base/probe.h"

/* ---- making ---- */

enum error replog_snapshot_begin(struct replog *log, uint64_t snapshot_id, struct snapshot_header *header)
{
    struct raft_status status = raft_status(log->raft);
    const struct replog_time *moment = &log->moment;
    CHECK(!log->config.raft.witness); /* its empty state must never reach anybody */
    /* Contract rule 5: the index of a snapshot is locally durable. */
    bool durable = moment->applied <= status.durable_index;
    if (!durable || log->snapshot_active || log->loading) return ERR_NOT_READY;
    if (moment->applied <= log->snapshot_index || moment->diverged || status.recovering) return ERR_NOT_READY;
    log->snapshot_active = true;
    log->log_bytes_at_begin = log->log_bytes_since_snapshot;
    log->snapshot_sessions_written = false;
    buffer_clear(&log->snapshot_sessions);
    sessions_encode(&log->sessions, &log->snapshot_sessions);
    *header = (struct snapshot_header){
        .snapshot_id = snapshot_id,
        .cluster_id = log->config.cluster_id,
        .index = moment->applied,
        .term = moment->applied_term,
        .chain = log->applied_chain,
        .apply_hash = log->apply_hash,
        .members = log->members,
    };
    log->functions->snapshot.begin(log->machine, header);
    log->making_position = header->position;
    return ERR_OK;
}

void replog_snapshot_lost(struct replog *log)
{
    log->snapshot_index = 0;
}

void replog_snapshot_next(struct replog *log, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    CHECK(log->snapshot_active);
    *done = false;
    if (!log->snapshot_sessions_written) {
        log->snapshot_sessions_written = true;
        snapshot_write_chunk(writer, SNAPSHOT_CHUNK_SESSIONS, buffer_bytes(&log->snapshot_sessions), out);
    }
    log->functions->snapshot.next(log->machine, writer, out, done);
}

void replog_snapshot_end(struct replog *log)
{
    if (!log->snapshot_active) return;
    log->functions->snapshot.end(log->machine);
    log->snapshot_active = false;
    buffer_free(&log->snapshot_sessions);
}

/* ---- requested ---- */

/* ---- loading ---- */

void replog_load_abandon(struct replog *log)
{
    if (!log->loading) return;
    log->functions->restore.abort(log->machine);
    sessions_free(&log->load_sessions);
    log->loading = false;
}

enum error replog_load_begin(struct replog *log, const struct snapshot_header *header)
{
    CHECK(!log->loading);
    if (header->cluster_id != log->config.cluster_id) return ERR_WRONG_CLUSTER;
    if (header->members.count == 0 || header->index == 0) return ERR_CORRUPT_FILE;
    log->loading = true;
    log->load_header = *header;
    log->load_sessions_seen = false;
    sessions_init(&log->load_sessions, 0);
    log->functions->restore.begin(log->machine, header);
    return ERR_OK;
}

enum error replog_load_chunk(struct replog *log, uint8_t type, struct bytes payload)
{
    CHECK(log->loading);
    if (type != SNAPSHOT_CHUNK_SESSIONS) return log->functions->restore.chunk(log->machine, type, payload);
    if (log->load_sessions_seen) return ERR_CORRUPT_FILE;
    log->load_sessions_seen = true;
    return sessions_decode(&log->load_sessions, payload);
}

static enum error finish_load(struct replog *log)
{
    CHECK(log->loading);
    return log->load_sessions_seen ? log->functions->restore.finish(log->machine) : ERR_CORRUPT_FILE;
}

/* Replaces the old state by the loaded one. */
static void take_loaded(struct replog *log)
{
    const struct snapshot_header *header = &log->load_header;
    replog_snapshot_end(log);
    log->functions->restore.commit(log->machine);
    sessions_free(&log->sessions);
    log->sessions = log->load_sessions;
    log->loading = false;
    log->installing = false;
    log->moment.applied = header->index;
    log->moment.applied_term = header->term;
    log->applied_chain = header->chain;
    log->apply_hash = header->apply_hash;
    log->snapshot_index = header->index;
    log->snapshot_position = header->position;
    if (header->members.index > 0) log->members = header->members;
    log->log_bytes_since_snapshot = 0;
    log->log_bytes_at_begin = 0;
    replog_note_applied(log);
}

enum error replog_load_finish(struct replog *log)
{
    enum error error = finish_load(log);
    if (error == ERR_OK) {
        take_loaded(log);
    } else {
        replog_load_abandon(log);
    }
    return error;
}

uint32_t replog_loaded_chain(const struct replog *log)
{
    CHECK(log->loading);
    return log->load_header.chain;
}

bool replog_install_prepare(struct replog *log)
{
    CHECK(log->loading);
    const struct snapshot_header *header = &log->load_header;
    struct raft_status status = raft_status(log->raft);
    /* If the log has caught up in the meantime, its entries after the snapshot may be acknowledged, and must stay. */
    bool in_log = raft_term_at(log->raft, header->index) == header->term;
    if (status.commit >= header->index || in_log) PROBE(SNAPSHOT_NOT_NEEDED);
    if (status.commit >= header->index || in_log) return false;
    if (status.last_index >= header->index) PROBE(SNAPSHOT_OVER_CONFLICT);
    log->installing = true;
    struct replog_effects none = {0};
    replog_step_raft(log, &(struct raft_event){.type = RAFT_INSTALL_BEGIN}, &none);
    replog_effects_free(&none);
    return true;
}

enum error replog_install_finish(struct replog *log, time_ns now, struct replog_effects *effects)
{
    CHECK(log->installing);
    if (now > log->moment.now) log->moment.now = now;
    enum error error = finish_load(log);
    if (error != ERR_OK) {
        replog_load_abandon(log);
        return error;
    }
    take_loaded(log);
    replog_step_raft(log,
                     &(struct raft_event){RAFT_SNAPSHOT_INSTALLED, .installed = {.index = log->moment.applied,
                                                                                 .term = log->moment.applied_term,
                                                                                 .chain = log->applied_chain,
                                                                                 .members = &log->members}},
                     effects);
    requests_after_install(log);
    requests_new_term(log, log->moment.applied_term);
    snapshot_wants_saved(log);
    reads_applied(log, effects);
    replog_call_hook(log, log->functions->hooks.after_step, effects);
    return ERR_OK;
}
