/*
 * finish_upgrade.c - raises the cluster's format version (configuration.release) once all members have run the new
 * release for long enough.
 *
 * Each member adds up the time during which it has seen all members run the new release, so the wait survives leader
 * changes. This time is saved in the Raft state file and not in the log, because the log may contain only what the old
 * release can read. The wall clock isn't used. The wait restarts if a member is downgraded, but not if a member is
 * merely down for a while.
 */
#include "replog/core/membership_change.h"
#include "replog/core/replog_internal.h"

/* The most time that a single event may add to the wait before an upgrade is finalized. Events normally arrive much
   more often, so a longer gap means that the process was paused, or that its clock jumped. */
#define EVENT_GAP_MAX (5 * TIME_NS_PER_S)

static bool has_older_member(struct replog *log)
{
    const struct configuration *members = raft_members(log->raft);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_view *view = replog_peer_view(log, members->items[i].id);
        if (view != NULL && view->release != 0 && view->release < log->config.release) return true;
    }
    return false;
}

time_ns replog_upgrade_waited(const struct replog *log)
{
    return log->config.upgrade_waited;
}

void finish_upgrade(struct replog *log, struct replog_effects *effects)
{
    time_ns step = log->upgrade_counted_at != 0 ? log->current.now - log->upgrade_counted_at : 0;
    log->upgrade_counted_at = 0;
    bool is_finished = raft_members(log->raft)->release >= log->config.release;
    if (is_finished || log->config.upgrade_wait == 0 || has_older_member(log)) {
        log->config.upgrade_waited = 0;
        return;
    }
    if (!release_is_read_by_all(log, log->config.release)) return; /* some members haven't connected since startup */

    log->upgrade_counted_at = log->current.now;
    if (log->config.upgrade_waited < log->config.upgrade_wait) {
        log->config.upgrade_waited += step < EVENT_GAP_MAX ? step : EVENT_GAP_MAX;
    }
    bool due = log->config.upgrade_waited >= log->config.upgrade_wait;
    if (!due || !raft_may_change_members(log->raft) || !release_may_rise(log, log->config.release)) return;
    struct member_change raise = {.kind = MEMBERS_RAISE_RELEASE, .release = log->config.release};
    if (replog_propose_own(log, member_change_entry(&raise), effects) != ERR_OK) return;
    logger_info(log->logger, "finalizing the upgrade: all members have run the new release for the upgrade wait time",
                "seconds=%lld", (long long)(log->config.upgrade_wait / TIME_NS_PER_S));
}
