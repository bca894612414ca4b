/* member_step.c - steps the replicated log of a running member, times the steps, and records fatal errors. */
#include <stdio.h>

#include "base/work.h"
#include "replog/host/member_internal.h"

#define SLOW_WARNING_INTERVAL (10 * TIME_NS_PER_S)
#define SLOW_APPLY (100 * TIME_NS_PER_MS)

/* ---- fatal errors ---- */

/* Records a fatal error. From now on this member acknowledges nothing (durability rule 7 in raft/raft.h). During
   startup the error isn't logged, because member_start returns it to the caller. */
void member_fail(struct member *member, const char *text)
{
    if (member->failed) return;
    member->failed = true;
    snprintf(member->failed_text, sizeof member->failed_text, "%s", text);
    snapshot_store_stop(member->snapshots); /* the snapshot store's disk jobs would delay the exit */
    if (!member->started) return;
    logger_error(member->ports.logger, "stopping after a fatal error", "cause=\"%s\"", text);
}

void member_on_failed(void *user, const char *text)
{
    member_fail(user, text);
}

const char *member_failure(const struct member *member)
{
    return member->failed ? member->failed_text : NULL;
}

/* ---- stepping ---- */

/* Warns if the operation `what` took a quarter of the election timeout or more, because such delays can trigger an
   election. At most one warning is logged per SLOW_WARNING_INTERVAL. */
void member_warn_if_slow(struct member *member, const char *event, const char *what, time_ns duration)
{
    time_ns now = member_now(member);
    if (duration < member->config->election_timeout / 4 || timer_is_running(member->timers.warn_slow, now)) return;
    timer_set(&member->timers.warn_slow, now + SLOW_WARNING_INTERVAL);
    logger_warn(member->ports.logger, event, "what=\"%s\" ms=%lld", what, (long long)(duration / TIME_NS_PER_MS));
}

void member_step_replog(struct member *member, struct replog_event *event)
{
    event->now = member_now(member);
    if (event->type == REPLOG_TICK) event->wall_clock = loop_wall_clock(member->ports.loop);
    if (event->type == REPLOG_READ || event->type == REPLOG_PROPOSE) { /* too little work to measure */
        replog_step(member->replog, event, &member->effects);
        return;
    }
    time_ns began = loop_precise_now(member->ports.loop); /* loop_now is constant within a loop iteration */
    uint64_t work = work_done();
    replog_step(member->replog, event, &member->effects);
    member->handler->worked(member->user, work_done() - work);
    time_ns duration = loop_precise_now(member->ports.loop) - began;
    member_warn_if_slow(member, "the CPU is slow or busy", "applying entries", duration);
    if (duration >= SLOW_APPLY) member->stats.slow_applies++;
    bool is_late = duration >= member->config->heartbeat_interval;
    if (is_late && replog_current(member->replog)->leader == member->state.member) member->stats.late_heartbeats++;
}

void member_step(struct member *member, struct replog_event *event)
{
    member_step_replog(member, event);
    member->stepped = true;
}

void member_request_save(struct member *member)
{
    member_step(member, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_SAVE_STATE}});
}

/* ---- log compaction ---- */

raft_index member_covered_index(const struct member *member)
{
    raft_index base = state_file_saved(member->startup.state_file)->base.index;
    raft_index snapshot = snapshot_store_current(member->snapshots)->index;
    return base > snapshot ? base : snapshot;
}

raft_index member_remove_log(struct member *member, uint64_t tail_bytes)
{
    raft_index index = member_covered_index(member);
    struct raft_status status = replog_consensus(member->replog);
    if (index > status.applied) index = status.applied; /* the snapshot was received, but not installed */
    raft_index first = wal_remove_before(member->wal, index, tail_bytes);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_LOG_REMOVED, .index = first}};
    if (first > status.first_index) member_step(member, &event);
    return first;
}
