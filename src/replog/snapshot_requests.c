/* snapshot_requests.c - when a snapshot is due, and who waits for one. */
#include "replog/replog_internal.h"

void snapshot_note_due(struct replog *log, struct replog_effects *effects)
{
    if (log->config.raft.witness) return;
    uint64_t due = log->functions->snapshot.state_bytes(log->machine) / 100 * log->config.snapshot_state_percent;
    if (due < log->config.snapshot_log_bytes_min) due = log->config.snapshot_log_bytes_min;
    bool wanted = log->log_bytes_since_snapshot >= due || log->want_count > 0 || log->witness_waits;
    bool is_making = log->snapshot_active || log->log_bytes_at_begin > 0; /* being written, or being saved */
    log->snapshot_waits = wanted && !is_making && !log->loading;
    if (!log->snapshot_waits) return;
    struct raft_status status = raft_status(log->raft);
    effects->snapshot_due = log->moment.applied <= status.durable_index;
}

static void answer_want(struct replog *log, uint64_t request)
{
    struct replog_answer response = {
        .request = request, .index = log->snapshot_index, .position = log->snapshot_position};
    log->functions->respond(log->machine, &response);
}

void snapshot_want(struct replog *log, uint64_t request)
{
    if (log->moment.applied <= log->snapshot_index) {
        answer_want(log, request);
        return;
    }
    struct raft_status status = raft_status(log->raft);
    if (status.recovering) { /* a recovering member makes no snapshots */
        replog_answer(log, request, ERR_NOT_READY);
        return;
    }
    MEM_GROW(log->wants, log->want_count, log->want_capacity);
    log->wants[log->want_count++] = (struct snapshot_want){.request = request, .index = log->moment.applied};
}

void snapshot_wants_saved(struct replog *log)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < log->want_count; i++) {
        if (log->wants[i].index <= log->snapshot_index) {
            answer_want(log, log->wants[i].request);
        } else {
            log->wants[kept++] = log->wants[i];
        }
    }
    log->want_count = kept;
}

void snapshot_wants_fail(struct replog *log, enum error error)
{
    for (uint32_t i = 0; i < log->want_count; i++) replog_answer(log, log->wants[i].request, error);
    log->want_count = 0;
}
