/*
 * linearizable_reads.c - linearizable reads under way (dissertation §6.4). Reads are gathered until the end of a turn,
 * share one barrier, and are answered once the barrier's index is applied on this member.
 *
 * Only one barrier is under way at a time; reads that arrive in the meantime wait for the next one. A barrier that
 * failed is never reused: its reads are gathered again. While there is no leader, reads wait until there is one.
 */
#include "replog/replog_internal.h"

#include "base/probe.h"

static void push(struct reader_list *list, struct pending_reader reader)
{
    MEM_GROW(list->items, list->count, list->capacity);
    list->items[list->count++] = reader;
}

/* Answers a client's request. */
static void response(struct replog *log, const struct pending_reader *reader, enum error error)
{
    shares_give_back(&log->read_shares, reader->owner, 1);
    replog_answer(log, reader->request, error);
}

static void fail(struct replog *log, const struct pending_reader *reader, enum error error,
                 struct replog_effects *effects)
{
    if (reader->kind == READER_LEADER) {
        log->functions->requests.leadership_checked(log->machine, reader->request, false, effects);
    } else {
        response(log, reader, error);
    }
}

static void fail_all(struct replog *log, struct reader_list *list, enum error error, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < list->count; i++) fail(log, &list->items[i], error, effects);
    list->count = 0;
}

static void gather(struct replog *log, struct pending_reader reader)
{
    if (reader.deadline < log->readers_deadline) log->readers_deadline = reader.deadline;
    push(&log->gathered, reader);
}

void reads_add(struct replog *log, const struct replog_request *request, enum reader_kind kind)
{
    uint32_t under_way = log->gathered.count + log->in_round.count + log->waiting.count;
    /* Requests for a snapshot may wait for a long time, even after their clients gave up. So they count against the
       limit for other such requests, but not against the limit for reads. */
    if (kind == READER_SNAPSHOT) under_way += log->want_count;
    enum error rejected = ERR_OK;
    if (under_way >= log->config.requests_max) rejected = ERR_OVERLOADED;
    if (!shares_allow(&log->read_shares, request->owner, 1, log->config.requests_max)) rejected = ERR_OVERLOADED;
    if (log->moment.diverged) rejected = ERR_DIVERGED;
    if (log->stopped) rejected = ERR_SHUTTING_DOWN;
    if (rejected != ERR_OK) {
        replog_answer(log, request->id, rejected);
        return;
    }
    log->reads++;
    shares_take(&log->read_shares, request->owner, 1);
    gather(log, (struct pending_reader){.request = request->id,
                                        .owner = request->owner,
                                        .deadline = replog_request_deadline(log, request),
                                        .kind = kind});
}

void replog_confirm(struct replog *log, uint64_t request, time_ns deadline)
{
    gather(log, (struct pending_reader){.request = request, .deadline = deadline, .kind = READER_LEADER});
}

/* Without a leader, tells the machine that its requests to the leader can't be confirmed. */
static void release_machine_requests(struct replog *log, struct replog_effects *effects)
{
    struct reader_list *gathered = &log->gathered;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < gathered->count; i++) {
        if (gathered->items[i].kind == READER_LEADER) {
            fail(log, &gathered->items[i], ERR_NO_LEADER, effects);
        } else {
            gathered->items[kept++] = gathered->items[i];
        }
    }
    gathered->count = kept;
}

void reads_flush(struct replog *log, struct replog_effects *effects)
{
    if (log->round_active || log->gathered.count == 0) return;
    struct raft_status status = raft_status(log->raft);
    if (status.leader == 0) {
        release_machine_requests(log, effects);
        return;
    }
    struct reader_list empty = log->in_round;
    log->in_round = log->gathered;
    log->gathered = empty;
    if (log->in_round.count > 1) PROBE(READ_SHARED);
    log->round_active = true;
    log->read_rounds++;
    replog_step_raft(log, &(struct raft_event){.type = RAFT_READ, .context = ++log->read_context}, effects);
}

void reads_take_answers(struct replog *log, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < effects->raft.read_count; i++) {
        const struct raft_read_result *response = &effects->raft.reads[i];
        if (!log->round_active || response->context != log->read_context) continue;
        log->round_active = false;
        for (uint32_t j = 0; j < log->in_round.count; j++) {
            struct pending_reader reader = log->in_round.items[j];
            reader.index = response->index;
            if (response->error != ERR_OK && reader.kind == READER_LEADER) {
                fail(log, &reader, response->error, effects); /* the present leader has to confirm it */
            } else {
                push(response->error == ERR_OK ? &log->waiting : &log->gathered, reader);
            }
        }
        log->in_round.count = 0;
    }
    effects->raft.read_count = 0;
    reads_applied(log, effects);
}

void reads_applied(struct replog *log, struct replog_effects *effects)
{
    uint32_t done = 0;
    struct reader_list *waiting = &log->waiting;
    while (done < waiting->count && waiting->items[done].index <= log->moment.applied) {
        const struct pending_reader reader = waiting->items[done];
        switch (reader.kind) {
        case READER_READ:
            response(log, &reader, ERR_OK);
            break;
        case READER_SNAPSHOT:
            shares_give_back(&log->read_shares, reader.owner, 1);
            snapshot_want(log, reader.request);
            break;
        case READER_LEADER:
            log->functions->requests.leadership_checked(log->machine, reader.request, true, effects);
            break;
        }
        done++;
    }
    if (done > 0) {
        waiting->count -= done;
        memmove(waiting->items, waiting->items + done, waiting->count * sizeof waiting->items[0]);
    }
    if (waiting->count > 0 && requests_blocked_by_disk(log)) fail_all(log, waiting, ERR_NO_SPACE, effects);
}

/* Answers the reads that are past their deadline with `error`. */
static void expire(struct replog *log, struct reader_list *list, enum error error)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < list->count; i++) {
        const struct pending_reader *reader = &list->items[i];
        if (reader->deadline > log->moment.now) {
            if (reader->deadline < log->readers_deadline) log->readers_deadline = reader->deadline;
            list->items[kept++] = *reader;
        } else if (reader->kind != READER_LEADER) { /* the machine knows the deadline itself */
            response(log, reader, error);
        }
    }
    list->count = kept;
}

void reads_expire(struct replog *log)
{
    if (log->readers_deadline > log->moment.now) return;
    log->readers_deadline = TIME_NS_NEVER;
    struct raft_status status = raft_status(log->raft);
    expire(log, &log->gathered, status.leader == 0 ? ERR_NO_LEADER : ERR_TIMEOUT);
    expire(log, &log->in_round, ERR_TIMEOUT);
    /* No read waits for the barrier's answer any more. If that answer is lost, it must not delay the next barrier. */
    if (log->in_round.count == 0) log->round_active = false;
    expire(log, &log->waiting, ERR_TIMEOUT);
}

void reads_stop(struct replog *log, enum error error, struct replog_effects *effects)
{
    /* Both callers have called functions->refuse before. Otherwise a machine that still has requests would ask them
       again here. */
    fail_all(log, &log->gathered, error, effects);
    fail_all(log, &log->in_round, error, effects);
    fail_all(log, &log->waiting, error, effects);
    snapshot_wants_fail(log, error);
    log->round_active = false;
}

time_ns reads_deadline(const struct replog *log)
{
    bool any = log->gathered.count + log->in_round.count + log->waiting.count > 0;
    return any ? log->readers_deadline : TIME_NS_NEVER;
}

void reads_free(struct replog *log)
{
    mem_free(log->gathered.items);
    mem_free(log->in_round.items);
    mem_free(log->waiting.items);
    shares_free(&log->read_shares);
}
