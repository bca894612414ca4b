/*
 * linearizable_reads.c - pending linearizable reads (Raft dissertation §6.4). The reads of one loop iteration share one
 * *read barrier* (RAFT_READ), in which the leader confirms its leadership and returns its commit index. The reads are
 * served once this member has applied that index.
 *
 * Reads that arrive while a barrier is in flight wait for the next one, which begins when that one ends, or after
 * BARRIER_INTERVAL. A barrier holds for all reads that arrived before it began, so it also stands in for earlier
 * ones. If it fails, these reads are queued again. Without a leader, reads wait until one is elected.
 */
#include "replog/core/replog_internal.h"

#include <sys/param.h>

#include "base/probe.h"

static void reader_list_push(struct reader_list *list, struct pending_reader reader)
{
    MEM_GROW(list->items, list->count, list->capacity);
    list->items[list->count++] = reader;
}

static void reader_list_drop_first(struct reader_list *list, uint32_t count)
{
    if (count == 0) return;
    list->count -= count;
    memmove(list->items, list->items + count, list->count * sizeof list->items[0]);
}

static void reader_respond(struct replog *replog, const struct pending_reader *reader, enum error error)
{
    shares_release(&replog->read_shares, reader->owner, 1);
    replog_respond(replog, reader->request, error);
}

static void reader_fail(struct replog *replog, const struct pending_reader *reader, enum error error,
                        struct replog_effects *effects)
{
    if (reader->kind == READER_LEADER) {
        replog->functions->requests.leadership_checked(replog->machine, reader->request, false, effects);
    } else {
        reader_respond(replog, reader, error);
    }
}

static void reader_list_fail(struct replog *replog, struct reader_list *list, enum error error,
                             struct replog_effects *effects)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < list->count; i++) {
        if (replog_request_outlasts(list->items[i].waits_for_ready, error)) {
            list->items[kept++] = list->items[i];
        } else {
            reader_fail(replog, &list->items[i], error, effects);
        }
    }
    list->count = kept;
}

static void reader_enqueue(struct replog *replog, struct pending_reader reader)
{
    timer_set_earliest(&replog->readers_timer, reader.deadline);
    reader_list_push(&replog->queued, reader);
}

void reads_add(struct replog *replog, const struct replog_request *request, enum reader_kind kind)
{
    uint32_t in_flight = replog->queued.count + replog->in_round.count + replog->waiting.count;
    /* A client's request for a snapshot can remain pending long after the client has timed out, and must not block
       reads meanwhile. So pending snapshot requests count toward requests_max for a new snapshot request, but not for a
       new read. */
    if (kind == READER_SNAPSHOT) in_flight += replog->snapshot_waiter_count;
    enum error rejected = ERR_OK;
    if (in_flight >= replog->config.requests_max) rejected = ERR_OVERLOADED;
    if (!shares_allow(&replog->read_shares, request->owner, 1, replog->config.requests_max)) rejected = ERR_OVERLOADED;
    if (replog->current.diverged) rejected = ERR_DIVERGED;
    if (replog->stopped) rejected = ERR_SHUTTING_DOWN;
    if (rejected != ERR_OK) {
        replog_respond(replog, request->id, rejected);
        return;
    }
    replog->reads++;
    shares_charge(&replog->read_shares, request->owner, 1);
    reader_enqueue(replog, (struct pending_reader){.request = request->id,
                                                   .owner = request->owner,
                                                   .deadline = replog_request_deadline(replog, request),
                                                   .kind = kind,
                                                   .waits_for_ready = request->waits_for_ready});
}

void replog_check_leadership(struct replog *replog, uint64_t request, time_ns deadline)
{
    /* The check may belong to a request that waits for ready. If reads_fail_all failed the check, that request would
       start another one. */
    reader_enqueue(replog,
                   (struct pending_reader){
                       .request = request, .deadline = deadline, .kind = READER_LEADER, .waits_for_ready = true});
}

/* Fails the queued requests from replog_check_leadership. Unlike reads, these don't wait for a leader to be elected. */
static void fail_leadership_checks(struct replog *replog, struct replog_effects *effects)
{
    struct reader_list *queued = &replog->queued;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < queued->count; i++) {
        if (queued->items[i].kind == READER_LEADER) {
            reader_fail(replog, &queued->items[i], ERR_NO_LEADER, effects);
        } else {
            queued->items[kept++] = queued->items[i];
        }
    }
    queued->count = kept;
}

/* A follower's barrier takes up to three round trips. On a slow link, waiting for the previous one would double that. */
#define BARRIER_INTERVAL (10 * TIME_NS_PER_MS)
/* Raft keeps each barrier until it ends, and a leader that commits nothing ends none. So the interval doubles after this
   many, which leaves 124 in flight after an hour. A fixed limit would stop all reads if that many were lost. */
#define BARRIERS_PER_DOUBLING 8u

static time_ns next_barrier_at(const struct replog *replog)
{
    uint64_t in_flight = replog->read_rounds - replog->ended_barrier;
    CHECK(in_flight < 37 * BARRIERS_PER_DOUBLING); /* more would take centuries */
    time_ns interval = BARRIER_INTERVAL << in_flight / BARRIERS_PER_DOUBLING;
    return replog->barrier_began_at + (in_flight > 0 ? interval : 0);
}

void reads_flush(struct replog *replog, struct replog_effects *effects)
{
    if (replog->queued.count == 0 || replog->current.now < next_barrier_at(replog)) return;
    if (raft_status(replog->raft).leader == 0) {
        fail_leadership_checks(replog, effects);
        return;
    }

    if (replog->queued.count > 1) PROBE(READ_SHARED);
    uint64_t barrier = ++replog->read_rounds;
    for (uint32_t i = 0; i < replog->queued.count; i++) {
        replog->queued.items[i].barrier = barrier;
        reader_list_push(&replog->in_round, replog->queued.items[i]);
    }
    replog->queued.count = 0;
    replog->barrier_began_at = replog->current.now;
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_READ, .context = barrier}, effects);
}

static void reads_end_barrier(struct replog *replog, struct raft_read_result result, struct replog_effects *effects)
{
    struct reader_list *in_round = &replog->in_round;
    replog->ended_barrier = MAX(replog->ended_barrier, result.context);
    if (result.error != ERR_OK) replog->failed_read_rounds++;
    uint32_t done = 0;
    while (done < in_round->count && in_round->items[done].barrier <= result.context) {
        struct pending_reader reader = in_round->items[done++];
        reader.index = result.index;
        if (result.error != ERR_OK && reader.kind == READER_LEADER) {
            reader_fail(replog, &reader, result.error, effects); /* a leadership check isn't retried */
        } else {
            reader_list_push(result.error == ERR_OK ? &replog->waiting : &replog->queued, reader);
        }
    }
    reader_list_drop_first(in_round, done);
}

void reads_collect_results(struct replog *replog, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < effects->raft.read_count; i++) reads_end_barrier(replog, effects->raft.reads[i], effects);
    effects->raft.read_count = 0;
    reads_applied(replog, effects);
}

void reads_applied(struct replog *replog, struct replog_effects *effects)
{
    uint32_t done = 0;
    struct reader_list *waiting = &replog->waiting;
    while (done < waiting->count && waiting->items[done].index <= replog->current.applied) {
        const struct pending_reader reader = waiting->items[done];
        switch (reader.kind) {
        case READER_READ:
            reader_respond(replog, &reader, ERR_OK);
            break;
        case READER_SNAPSHOT:
            shares_release(&replog->read_shares, reader.owner, 1);
            snapshot_waiter_add(replog, reader.request);
            break;
        case READER_LEADER:
            replog->functions->requests.leadership_checked(replog->machine, reader.request, true, effects);
            break;
        }
        done++;
    }
    reader_list_drop_first(waiting, done);
    if (waiting->count > 0 && proposals_blocked_by_disk(replog))
        reader_list_fail(replog, waiting, ERR_NO_SPACE, effects);
}

/* Completes each read whose deadline has passed, with `error` as its result. */
static void reader_list_expire(struct replog *replog, struct reader_list *list, enum error error)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < list->count; i++) {
        const struct pending_reader *reader = &list->items[i];
        if (reader->deadline > replog->current.now) {
            timer_set_earliest(&replog->readers_timer, reader->deadline);
            list->items[kept++] = *reader;
        } else if (reader->kind != READER_LEADER) { /* the state machine times out its own leadership checks */
            reader_respond(replog, reader, error);
        }
    }
    list->count = kept;
}

/* Counts the barriers in flight of which a read is about to time out, each of them once. */
static void count_slow_barriers(struct replog *replog)
{
    for (uint32_t i = 0; i < replog->in_round.count; i++) {
        const struct pending_reader *reader = &replog->in_round.items[i];
        if (reader->deadline > replog->current.now || reader->barrier <= replog->last_slow_barrier) continue;
        replog->last_slow_barrier = reader->barrier;
        replog->slow_read_rounds++;
    }
}

void reads_expire(struct replog *replog)
{
    if (!timer_has_expired(replog->readers_timer, replog->current.now)) return;
    timer_stop(&replog->readers_timer);
    count_slow_barriers(replog);
    reader_list_expire(replog, &replog->queued, raft_status(replog->raft).leader == 0 ? ERR_NO_LEADER : ERR_TIMEOUT);
    reader_list_expire(replog, &replog->in_round, ERR_TIMEOUT);
    reader_list_expire(replog, &replog->waiting, ERR_TIMEOUT);
}

void reads_fail_all(struct replog *replog, enum error error, struct replog_effects *effects)
{
    /* Callers must call replog_fail_machine_requests first. If they didn't, the state machine would still have pending
       requests. It would then respond to each leadership check that fails below by starting a new one. */
    reader_list_fail(replog, &replog->queued, error, effects);
    reader_list_fail(replog, &replog->in_round, error, effects);
    reader_list_fail(replog, &replog->waiting, error, effects);
}

void reads_stop(struct replog *replog, enum error error, struct replog_effects *effects)
{
    reads_fail_all(replog, error, effects);
    snapshot_waiters_fail(replog, error);
}

time_ns reads_deadline(const struct replog *replog)
{
    if (replog->queued.count > 0 && replog->current.now < next_barrier_at(replog))
        return MIN(next_barrier_at(replog), timer_deadline(replog->readers_timer));
    bool any = replog->queued.count + replog->in_round.count + replog->waiting.count > 0;
    return any ? timer_deadline(replog->readers_timer) : TIME_NS_NEVER;
}

void reads_free(struct replog *replog)
{
    mem_free(replog->queued.items);
    mem_free(replog->in_round.items);
    mem_free(replog->waiting.items);
    shares_free(&replog->read_shares);
}
