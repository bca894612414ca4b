/* replog_snapshot.c - decides when a snapshot is due, writes the state as snapshot chunks, and loads it from them. The
   format is in files/snapshot_format.h. */
#include "replog/core/replog_internal.h"

#include <sys/param.h>

#include "base/probe.h"

/* ---- scheduling, and requests that wait for a snapshot ---- */

struct replog_snapshot_size replog_snapshot_estimate(const struct replog *replog)
{
    const struct replog_snapshot_callbacks *snapshot = &replog->functions->snapshot;
    return snapshot->estimate != NULL ? snapshot->estimate(replog->machine) : (struct replog_snapshot_size){0};
}

struct replog_snapshot_size replog_last_snapshot_estimate(const struct replog *replog)
{
    return replog->size_at_snapshot;
}

void snapshot_check_due(struct replog *replog, struct replog_effects *effects)
{
    if (replog->config.raft.witness) return;
    uint64_t due =
        replog->functions->snapshot.state_bytes(replog->machine) / 100 * replog->config.snapshot_state_percent;
    if (due < replog->config.snapshot_log_bytes_min) due = replog->config.snapshot_log_bytes_min;
    /* A snapshot would only copy the large values that were added since the last one. That neither frees space nor
       shortens a restart, so the log may be longer by their size. */
    struct replog_snapshot_size size = replog_snapshot_estimate(replog);
    due += size.bulk_bytes - MIN(size.bulk_bytes, replog->size_at_snapshot.bulk_bytes);
    /* A delete takes little log, but until the next snapshot, a restart needs the time and the memory for the old data. */
    bool has_shrunk = !replog->last_snapshot_failed &&
                      replog->size_at_snapshot.bytes / 2 > size.bytes + replog->config.snapshot_log_bytes_min / 4;
    bool wanted = replog->log_bytes_since_snapshot >= due || has_shrunk || replog->snapshot_waiter_count > 0 ||
                  replog->witness_waits;
    /* The previous snapshot is unfinished while it is being written, and until it is durable. */
    bool is_making = replog->snapshot_active || replog->log_bytes_at_begin > 0;
    if (wanted && !is_making && !replog->loading && !replog->installing) effects->snapshot_due = true;
}

static void snapshot_waiter_respond(struct replog *replog, uint64_t request)
{
    struct replog_response response = {
        .request = request, .index = replog->snapshot_index, .position = replog->snapshot_position};
    replog->functions->respond(replog->machine, &response);
}

void snapshot_waiter_add(struct replog *replog, uint64_t request)
{
    if (replog->current.lacks_files) { /* the snapshot may be among them, and this member creates no other */
        replog_respond(replog, request, ERR_FILES_DELETED);
        return;
    }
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

/* ---- creating ---- */

bool replog_can_begin_snapshot(const struct replog *replog)
{
    struct raft_status status = raft_status(replog->raft);
    const struct replog_current *current = &replog->current;
    bool lacks_space = current->disk_full && current->applied > status.durable_index;
    if (lacks_space || replog->snapshot_active || replog->loading || replog->installing) return false;
    if (current->lacks_files) return false;
    return current->applied > replog->snapshot_index && !current->diverged && !status.recovering;
}

void replog_snapshot_describe(const struct replog *replog, uint64_t snapshot_id, struct snapshot_header *header,
                              struct buffer *dedup)
{
    const struct replog_current *current = &replog->current;
    CHECK(!replog->config.raft.witness); /* a witness's empty state must never reach another member */
    dedup_encode(&replog->dedup, dedup);
    *header = (struct snapshot_header){
        .snapshot_id = snapshot_id,
        .cluster_id = replog->config.cluster_id,
        .index = current->applied,
        .term = current->applied_term,
        .chain = replog->applied_chain,
        .apply_hash = replog->apply_hash,
        .members = replog->members,
    };
}

enum error replog_snapshot_begin(struct replog *replog, uint64_t snapshot_id, struct snapshot_header *header)
{
    if (!replog_can_begin_snapshot(replog)) return ERR_NOT_READY;
    replog->snapshot_active = true;
    replog->log_bytes_at_begin = replog->log_bytes_since_snapshot;
    replog->size_at_begin = replog_snapshot_estimate(replog);
    replog->snapshot_dedup_written = false;
    buffer_clear(&replog->snapshot_dedup);
    replog_snapshot_describe(replog, snapshot_id, header, &replog->snapshot_dedup);
    replog->functions->snapshot.begin(replog->machine, header);
    replog->pending_snapshot_position = header->position;
    return ERR_OK;
}

void replog_snapshot_lost(struct replog *replog)
{
    replog->snapshot_index = 0;
}

void replog_snapshot_next(struct replog *replog, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    CHECK(replog->snapshot_active);
    *done = false;
    if (!replog->snapshot_dedup_written) {
        replog->snapshot_dedup_written = true;
        snapshot_write_chunk(writer, SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&replog->snapshot_dedup), out);
    }
    replog->functions->snapshot.next(replog->machine, writer, out, done);
}

void replog_snapshot_end(struct replog *replog)
{
    if (!replog->snapshot_active) return;
    replog->functions->snapshot.end(replog->machine);
    replog->snapshot_active = false;
    buffer_free(&replog->snapshot_dedup);
}

/* ---- loading ---- */

void replog_load_abort(struct replog *replog)
{
    mem_expect_bulk(0);
    if (!replog->loading) return;
    replog->functions->restore.abort(replog->machine);
    dedup_free(&replog->load_dedup);
    replog->loading = false;
}

enum error replog_load_begin(struct replog *replog, const struct snapshot_header *header)
{
    CHECK(!replog->loading);
    if (header->cluster_id != replog->config.cluster_id) return ERR_WRONG_CLUSTER;
    if (header->members.count == 0 || header->index == 0) return ERR_CORRUPT_FILE;
    replog->loading = true;
    replog->load_validated = false;
    replog->load_header = *header;
    replog->load_dedup_seen = false;
    dedup_init(&replog->load_dedup, 0);
    replog->functions->restore.begin(replog->machine, header);
    return ERR_OK;
}

enum error replog_load_chunk(struct replog *replog, uint8_t type, struct bytes payload)
{
    CHECK(replog->loading);
    if (type != SNAPSHOT_CHUNK_DEDUP) return replog->functions->restore.chunk(replog->machine, type, payload);
    if (replog->load_dedup_seen) return ERR_CORRUPT_FILE;
    replog->load_dedup_seen = true;
    return dedup_decode(&replog->load_dedup, payload);
}

enum error replog_load_validate(struct replog *replog)
{
    CHECK(replog->loading && !replog->load_validated);
    enum error error = replog->load_dedup_seen ? replog->functions->restore.finish(replog->machine) : ERR_CORRUPT_FILE;
    replog->load_validated = error == ERR_OK;
    return error;
}

/*
 * Returns true if the snapshot has a configuration that isn't part of this member's history. A member that catches up
 * learns configurations before it has their entries, and saves them in its snapshots. If it is then forked, its log
 * never gets those entries. Such a configuration has a higher index than the fork's, and would undo the fork.
 */
static bool fork_has_dropped_members(const struct replog *replog, const struct snapshot_header *header)
{
    const struct configuration *own =
        replog->raft != NULL ? raft_committed_members(replog->raft) : replog->config.raft.members;
    return header->members.index > header->index && header->members.fork_id != own->fork_id;
}

/* Replaces the old state by the loaded one. */
static void replog_commit_load(struct replog *replog)
{
    const struct snapshot_header *header = &replog->load_header;
    replog_snapshot_end(replog);
    replog->functions->restore.commit(replog->machine);
    dedup_free(&replog->dedup);
    replog->dedup = replog->load_dedup;
    replog->loading = false;
    replog->installing = false;
    replog->current.released = false;
    replog->current.applied = header->index;
    replog->current.applied_term = header->term;
    replog->applied_chain = header->chain;
    replog->apply_hash = header->apply_hash;
    replog->snapshot_index = header->index;
    replog->snapshot_position = header->position;
    if (header->members.index > 0 && !fork_has_dropped_members(replog, header)) replog->members = header->members;
    replog->log_bytes_since_snapshot = 0;
    replog->log_bytes_at_begin = 0;
    replog->size_at_snapshot = replog_snapshot_estimate(replog);
    replog_record_apply_hash(replog);
}

enum error replog_load_finish(struct replog *replog)
{
    CHECK(replog->loading);
    mem_expect_bulk(0);
    enum error error = replog->load_validated ? ERR_OK : replog_load_validate(replog);
    if (error == ERR_OK) {
        replog_commit_load(replog);
    } else {
        replog_load_abort(replog);
    }
    return error;
}

uint32_t replog_loaded_chain(const struct replog *replog)
{
    CHECK(replog->loading);
    return replog->load_header.chain;
}

/* ---- installing a snapshot from the leader ---- */

bool replog_install_prepare(struct replog *replog, raft_index index, raft_term term)
{
    if (replog->installing) return true;
    struct raft_status status = raft_status(replog->raft);
    if (status.role == RAFT_LEADER) return false; /* elected since the transfer, so it has all committed entries */
    /* Don't install the snapshot if the log has reached the snapshot's index since the transfer began. Installing it
       would discard later entries that this member may have acknowledged. */
    bool in_log = raft_term_at(replog->raft, index) == term;
    if (status.commit >= index || in_log) PROBE(SNAPSHOT_NOT_NEEDED);
    if (status.commit >= index || in_log) return false;
    if (status.last_index >= index) PROBE(SNAPSHOT_OVER_CONFLICT);
    replog->installing = true;
    struct replog_effects none = {0};
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_INSTALL_BEGIN}, &none);
    replog_effects_free(&none);
    return true;
}

bool replog_can_release(const struct replog *replog)
{
    return replog->functions->restore.release != NULL;
}

bool replog_install_release(struct replog *replog)
{
    CHECK(replog->installing && !replog->loading && !replog->snapshot_active);
    if (!replog->current.released) PROBE(STATE_RELEASED);
    replog->current.released = true;
    return replog->functions->restore.release(replog->machine);
}
