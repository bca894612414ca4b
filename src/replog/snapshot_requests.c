/* ---- scheduling, and requests that wait for a snapshot ---- */
#include "replog/replog_internal.h"

void snapshot_check_due(struct replog *replog, struct replog_effects *effects)
{
    if (replog->config.raft.witness) return;
    uint64_t due =
        replog->functions->snapshot.state_bytes(replog->machine) / 100 * replog->config.snapshot_state_percent;
    if (due < replog->config.snapshot_log_bytes_min) due = replog->config.snapshot_log_bytes_min;
    bool wanted = replog->log_bytes_since_snapshot >= due || replog->snapshot_waiter_count > 0 || replog->witness_waits;
    bool is_making = replog->snapshot_active || replog->log_bytes_at_begin > 0; /* being written, or being saved */
    replog->snapshot_waits = wanted && !is_making && !replog->loading;
    if (!replog->snapshot_waits) return;
    struct raft_status status = raft_status(replog->raft);
    effects->snapshot_due = replog->current.applied <= status.durable_index;
}

static void snapshot_waiter_respond(struct replog *replog, uint64_t request)
{
    struct replog_response response = {
        .request = request, .index = replog->snapshot_index, .position = replog->snapshot_position};
    replog->functions->respond(replog->machine, &response);
}

void snapshot_waiter_add(struct replog *replog, uint64_t request)
{
    if (replog->current.applied <= replog->snapshot_index) {
        snapshot_waiter_respond(replog, request);
        return;
    }
    struct raft_status status = raft_status(replog->raft);
    if (status.recovering) { /* a recovering member creates no snapshots */
        replog_respond(replog, request, ERR_NOT_READY);
        return;
    }
    MEM_GROW(replog->snapshot_waiters, replog->snapshot_waiter_count, replog->snapshot_waiter_capacity);
    replog->snapshot_waiters[replog->snapshot_waiter_count++] =
        (struct snapshot_waiter){.request = request, .index = replog->current.applied};
}

void snapshot_waiters_notify(struct replog *replog)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < replog->snapshot_waiter_count; i++) {
        if (replog->snapshot_waiters[i].index <= replog->snapshot_index) {
            snapshot_waiter_respond(replog, replog->snapshot_waiters[i].request);
        } else {
            replog->snapshot_waiters[kept++] = replog->snapshot_waiters[i];
        }
    }
    replog->snapshot_waiter_count = kept;
}

void snapshot_waiters_fail(struct replog *replog, enum error error)
{
    for (uint32_t i = 0; i < replog->snapshot_waiter_count; i++)
        replog_respond(replog, replog->snapshot_waiters[i].request, error);
    replog->snapshot_waiter_count = 0;
}
