#include "kv/retention.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"
#include "kv/quota.h"

/* The minimum interval between two warnings about early compactions. */
#define EARLY_LOG_INTERVAL (60 * TIME_NS_PER_S)
/* When history exceeds its size limit, it is compacted to 1/BUDGET_SHARE_FREED below that limit. The margin keeps such
   compactions rare. */
#define BUDGET_SHARE_FREED 8u
/* Each loop iteration frees COMPACT_STEP_SLOTS slots of compacted history. To keep up with a busy cluster, it also
   frees one slot for each key changed since the last iteration, but at most COMPACT_FOR_CHANGES_MAX more. */
#define COMPACT_STEP_SLOTS 512u
#define COMPACT_FOR_CHANGES_MAX 16384u

/* ---- the age of revisions ---- */

static time_ns retention_age(const struct kv *kv)
{
    return kv->config.history_age > 0 ? kv->config.history_age : RETENTION_AGE_DEFAULT;
}

static struct retention_sample *retention_sample_at(struct kv_retention *retention, uint32_t position)
{
    return &retention->samples[(retention->first + position) % RETENTION_SAMPLES];
}

/* Drops obsolete samples, and records the current time and revision if a new sample is due. */
static void retention_take_sample(struct kv *kv)
{
    struct kv_retention *retention = &kv->retention;
    time_ns age = retention_age(kv), now = kv->time->now;
    while (retention->count >= 2 && retention_sample_at(retention, 1)->at + age <= now) {
        retention->first = (retention->first + 1) % RETENTION_SAMPLES;
        retention->count--;
    }
    /* The ring can't overflow. Samples are at least `step` apart, so a full ring spans more than `age`, and the loop
       above drops the oldest sample before another is due. */
    time_ns step = age / (RETENTION_SAMPLES - 2) + 1;
    if (retention->count > 0 && now < retention_sample_at(retention, retention->count - 1)->at + step) return;
    CHECK(retention->count < RETENTION_SAMPLES);
    *retention_sample_at(retention, retention->count++) =
        (struct retention_sample){.at = now, .revision = store_current_revision(kv->store)};
}

/* Returns the newest revision at which the retention policy allows compacting, or 0 if there is none. */
static store_revision compactable_revision(const struct kv *kv)
{
    const struct kv_retention *retention = &kv->retention;
    if (kv->config.history_revisions > 0) {
        store_revision current = store_current_revision(kv->store);
        return current > kv->config.history_revisions ? current - kv->config.history_revisions : 0;
    }
    const struct retention_sample *first = &retention->samples[retention->first];
    return retention->count > 0 && first->at + retention_age(kv) <= kv->time->now ? first->revision : 0;
}

/* ---- compaction ---- */

/* Returns the time between two compactions by the configured rule, or 0 if there is none. */
static time_ns retention_interval(const struct kv *kv)
{
    if (kv->config.history_revisions > 0) return RETENTION_REVISIONS_INTERVAL;
    return MIN(kv->config.history_age, RETENTION_AGE_INTERVAL_MAX);
}

/* Returns the revision that halves the history, but at most `kept`, if that is due without a configured rule. Otherwise
   returns 0. */
static store_revision halving_revision(const struct kv *kv, store_revision kept)
{
    uint64_t bytes = store_history_bytes(kv->store), share = kv->memory.measured.limit_bytes / RETENTION_MEMORY_SHARE;
    uint64_t large_bytes = MIN(MAX(share, RETENTION_LARGE_BYTES_MIN), RETENTION_LARGE_BYTES_MAX);
    if (bytes < large_bytes || bytes < 2 * kv->retention.left_bytes) return 0;

    /* After a burst, hardly anything is old enough. Dropping that would disturb clients for nothing. */
    if (kept < store_revision_within_budget(kv->store, bytes - bytes / BUDGET_SHARE_FREED)) return 0;
    return MIN(kept, store_revision_within_budget(kv->store, bytes / 2));
}

static void retention_report_early(struct kv *kv, store_revision revision, uint64_t limit, bool is_for_memory)
{
    struct kv_retention *retention = &kv->retention;
    retention->early_count++;
    if (timer_is_running(retention->log_pause, kv->time->now)) return;
    timer_set(&retention->log_pause, kv->time->now + EARLY_LOG_INTERVAL);
    if (is_for_memory) {
        logger_warn(kv->logger, "compacting history early because memory is short",
                    "revision=%" PRId64 " history_bytes=%" PRIu64
                    " remedy=\"give the nodes more memory, or compact more often\"",
                    revision, store_history_bytes(kv->store));
        return;
    }
    logger_warn(kv->logger, "compacting history early because it exceeds its memory budget",
                "revision=%" PRId64 " history_bytes=%" PRIu64 " room_bytes=%" PRIu64 " budget_bytes=%" PRIu64
                " remedy=\"raise --history-bytes or --quota-bytes, or compact more often\"",
                revision, store_history_bytes(kv->store), limit, replog_machine_number(kv->replog));
}

static void retention_propose_compaction(struct kv *kv, struct replog_effects *effects)
{
    struct kv_retention *retention = &kv->retention;
    time_ns interval = retention_interval(kv), next_due = kv->time->now + interval;
    if (!retention->due.is_set) timer_set(&retention->due, next_due);
    if (retention->compaction_index > kv->time->applied) return;
    if (alarms_any(&kv->alarms, ALARM_CORRUPT)) return; /* the alarm would reject the compaction */
    store_revision kept = compactable_revision(kv);
    bool due = !timer_is_running(retention->due, kv->time->now);
    store_revision revision = due ? kept : 0;
    if (interval == 0) revision = halving_revision(kv, kept);
    uint64_t limit = quota_history_limit(kv);
    bool is_early = false;
    if (store_history_bytes(kv->store) > limit) {
        PROBE(HISTORY_COMPACTED);
        store_revision needed = store_revision_within_budget(kv->store, limit - limit / BUDGET_SHARE_FREED);
        if (needed > revision) revision = needed;
        is_early = needed > kept;
    }
    uint64_t requested = MIN(replog_cluster_memory(kv->replog).compact_to, (uint64_t)store_current_revision(kv->store));
    bool is_for_memory = (store_revision)requested > MAX(revision, store_compacted_revision(kv->store));
    if (is_for_memory) {
        PROBE(MEMORY_COMPACTED);
        revision = (store_revision)requested;
        is_early = revision > kept;
    }
    if (revision > store_compacted_revision(kv->store)) {
        enum error error = kv_propose(kv, &(struct command){COMMAND_COMPACT, .compact = revision}, effects);
        if (error != ERR_OK) return; /* retried in the next loop iteration */
        retention->compaction_index = effects->raft.proposed_index;
        if (is_early) retention_report_early(kv, revision, limit, is_for_memory);
    }
    if (due) timer_set(&retention->due, next_due);
}

/* ---- the budget ---- */

static void retention_propose_budget(struct kv *kv, struct replog_effects *effects)
{
    uint64_t smallest = replog_min_memory_budget(kv->replog); /* 0 until all members have reported their budgets */
    if (smallest == 0 || smallest == replog_machine_number(kv->replog)) return;
    if (kv->retention.budget_index > kv->time->applied) return;
    enum error error = kv_propose(kv, &(struct command){COMMAND_HISTORY_BUDGET, .history_budget = smallest}, effects);
    if (error == ERR_OK) kv->retention.budget_index = effects->raft.proposed_index;
}

/* ---- the end of a loop iteration ---- */

void retention_flush(struct kv *kv, struct replog_effects *effects)
{
    bool held = watch_holds_compacted(kv->watch_registry);
    /* Watchers that lag this far would soon hold up all writes. They end as compacted instead, as they would in etcd. */
    if (held && !kv->writes_snapshot && kv->time->memory.retained_percent >= RETAINED_PERCENT_HOLDS_ALL / 2)
        watch_release_history(kv->watch_registry);
    if (kv->compaction_held && !held) kv->compaction_pending = true;
    kv->compaction_held = held;
    kv_expire_views(kv);
    uint64_t changes = store_change_count(kv->store) - kv->changes_seen;
    if (kv->compaction_pending) {
        uint64_t slowdown = kv->time->memory.overflows ? MEMORY_OVERFLOW_SLOWDOWN : 1;
        uint64_t more = MIN(changes, COMPACT_FOR_CHANGES_MAX / slowdown);
        kv->compaction_pending = store_compact_step(kv->store, COMPACT_STEP_SLOTS / slowdown + more);
    }
    kv->changes_seen += changes;
    struct raft_status status = replog_consensus(kv->replog);
    retention_take_sample(kv);
    if (status.may_serve) {
        retention_propose_budget(kv, effects);
        retention_propose_compaction(kv, effects);
        quota_propose_alarm(kv, effects);
    }
}
