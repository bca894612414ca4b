#include "kv/retention.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"
#include "kv/memory_policy.h"
#include "kv/quota.h"

/* The minimum interval between two warnings about early compactions. */
#define EARLY_LOG_INTERVAL (60 * TIME_NS_PER_S)
/* When history exceeds its size limit, it is compacted to 1/LIMIT_SHARE_FREED below that limit. The margin keeps such
   compactions rare. */
#define LIMIT_SHARE_FREED 8u
/* Memory and disk always allow 1/STORE_SHARE_KEPT of the store as history. Otherwise a store that is full of live keys
   would be compacted after every change. */
#define STORE_SHARE_KEPT 64u
/* History leaves 1/MEMORY_SHARE_OF_CLIENTS of the memory that it could take to clients, whose budget is what the store
   leaves (api/client_memory.h). Otherwise a retry loop on one key would keep most new connections out. */
#define MEMORY_SHARE_OF_CLIENTS 3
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

/* Returns the time between two compactions by the configured rule, or 0 if there is none. */
static time_ns retention_interval(const struct kv *kv)
{
    if (kv->config.history_revisions > 0) return RETENTION_REVISIONS_INTERVAL;
    return MIN(kv->config.history_age, RETENTION_AGE_INTERVAL_MAX);
}

/* ---- the limit ---- */

struct history_limit {
    uint64_t bytes; /* uncompressed, like store_history_bytes */
    enum history_bound bound;
};

static uint64_t retention_history_bytes(const struct kv *kv)
{
    return store_history_bytes(kv->store) + memory_policy_kept_tombstone_bytes(kv);
}

/* Lowers the limit to the present history plus `spare_bytes`. These are compressed bytes, so if they are negative,
   dropping that much history frees at most what is needed. A wrong estimate then only takes another compaction. */
static void limit_lower(struct history_limit *limit, const struct kv *kv, int64_t spare_bytes, enum history_bound bound)
{
    uint64_t bytes = (uint64_t)MAX((int64_t)retention_history_bytes(kv) + spare_bytes, 0);
    bytes = MAX(bytes, store_memory_bytes(kv->store) / STORE_SHARE_KEPT);
    /* The disk is judged by snapshot sizes in these units, so less history is never what fills it. */
    if (bound == HISTORY_BOUND_DISK) bytes = MAX(bytes, KV_COMPRESSED_UNIT_BYTES);
    if (bytes < limit->bytes) *limit = (struct history_limit){bytes, bound};
}

/* With `is_unarchived`, returns the higher limit for history that an archive still lacks. */
static struct history_limit retention_limit(const struct kv *kv, bool is_unarchived)
{
    struct history_limit limit = {quota_history_limit(kv), HISTORY_BOUND_SETTINGS};
    double compression = (double)store_memory_bytes(kv->store) / (double)store_logical_bytes(kv->store);
    int64_t history_bytes = (int64_t)((double)retention_history_bytes(kv) * compression);
    int64_t live_bytes = (int64_t)memory_policy_store_bytes(kv) - history_bytes;

    uint64_t memory_percent = is_unarchived ? MEMORY_EXCEEDED_PERCENT : MEMORY_TIGHT_PERCENT;
    int64_t memory_bytes = (int64_t)(kv->memory.measured.limit_bytes / 100 * memory_percent);
    if (memory_bytes > 0) {
        int64_t left_bytes = memory_bytes - live_bytes;
        if (!is_unarchived) left_bytes -= left_bytes / MEMORY_SHARE_OF_CLIENTS;
        limit_lower(&limit, kv, left_bytes - history_bytes, HISTORY_BOUND_MEMORY);
    }

    int64_t disk_bytes = (int64_t)kv->time->disk_state_bytes_max;
    if (disk_bytes > 0) {
        int64_t left_bytes = disk_bytes - live_bytes;
        limit_lower(&limit, kv, (is_unarchived ? left_bytes : left_bytes / 2) - history_bytes, HISTORY_BOUND_DISK);
    }
    return limit;
}

/* Returns the revision that takes the history below the limit, or 0 if it doesn't exceed it. */
static store_revision revision_for_limit(const struct kv *kv, uint64_t limit_bytes)
{
    if (retention_history_bytes(kv) <= limit_bytes) return 0;
    store_revision revision = store_revision_within_budget(kv->store, limit_bytes - limit_bytes / LIMIT_SHARE_FREED);
    revision = MAX(revision, store_compacted_revision(kv->store) + 1); /* that frees the kept tombstones */
    return MIN(revision, store_current_revision(kv->store));
}

/* Returns the newest revision that all archives have. */
static store_revision archived_revision(const struct kv *kv)
{
    const struct backup_registry *registry = kv_backups(kv);
    uint64_t revision = (uint64_t)store_current_revision(kv->store);
    for (uint32_t i = 0; i < registry->count; i++) {
        /* An archive that has lost its place needs a new base backup anyway. */
        const struct archive_record *archive = &registry->records[i];
        bool can_continue = archive->safe_revision + 1 >= (uint64_t)store_compacted_revision(kv->store);
        if (archive->state == ARCHIVE_SAFE && can_continue) revision = MIN(revision, archive->safe_revision);
    }
    return (store_revision)revision;
}

/* ---- the compaction that this member wants ---- */

/* Rule 1 in retention.h. Returns 0 if it doesn't apply. */
static store_revision needed_revision(const struct kv *kv, uint64_t limit_bytes)
{
    store_revision revision = revision_for_limit(kv, limit_bytes);
    if (revision == 0) return 0;
    return MAX(MIN(revision, archived_revision(kv)), revision_for_limit(kv, retention_limit(kv, true).bytes));
}

/* Rule 2. Returns the revision that halves the history, but at most `kept`, or 0 if the rule doesn't apply. */
static store_revision halving_revision(const struct kv *kv, uint64_t limit_bytes, store_revision kept)
{
    /* If the retention period alone is large, compactions would follow each other. So the history must also double. */
    uint64_t large_bytes = MIN(limit_bytes / RETENTION_LARGE_SHARE, RETENTION_LARGE_BYTES);
    uint64_t bytes = store_history_bytes(kv->store);
    if (retention_interval(kv) > 0 || bytes <= MIN(MAX(large_bytes, 2 * kv->retention.left_bytes), limit_bytes))
        return 0;

    /* After a burst, hardly anything is old enough. Dropping that would disturb clients for nothing. */
    if (kept < store_revision_within_budget(kv->store, bytes - bytes / LIMIT_SHARE_FREED)) return 0;
    return MIN(kept, store_revision_within_budget(kv->store, bytes / 2));
}

static void retention_report_early(struct kv *kv)
{
    static const struct {
        const char *event, *remedy;
    } texts[] = {
        [HISTORY_BOUND_SETTINGS] = {"compacting history early because it exceeds its memory budget",
                                    "raise its budget or the storage quota; `coracle doctor` names the settings"},
        [HISTORY_BOUND_MEMORY] = {"compacting history early because memory is short", "give this member more memory"},
        [HISTORY_BOUND_DISK] = {"compacting history early because disk space is short", "enlarge this member's disk"},
    };
    struct kv_retention *retention = &kv->retention;
    if (retention->early_bound == HISTORY_BOUND_SETTINGS) PROBE(HISTORY_COMPACTED);
    if (retention->early_bound == HISTORY_BOUND_MEMORY) PROBE(MEMORY_COMPACTED);
    retention->early_count++;

    if (timer_is_running(retention->log_pause, kv->time->now)) return;
    timer_set(&retention->log_pause, kv->time->now + EARLY_LOG_INTERVAL);
    logger_warn(kv->logger, texts[retention->early_bound].event,
                "revision=%" PRId64 " history_bytes=%" PRIu64 " remedy=\"to keep more history, %s\"",
                store_compacted_revision(kv->store), store_history_bytes(kv->store),
                texts[retention->early_bound].remedy);
}

/* Sets retention.wanted. It is a revision, so it does no harm if it reaches the leader late or twice. */
static void retention_choose_compaction(struct kv *kv)
{
    struct kv_retention *retention = &kv->retention;
    store_revision compacted = store_compacted_revision(kv->store), kept = compactable_revision(kv);
    if (retention->early_revision != 0 && retention->early_revision <= compacted) {
        retention_report_early(kv);
        retention->early_revision = 0;
    }

    struct history_limit limit = retention_limit(kv, false);
    store_revision needed = needed_revision(kv, limit.bytes);
    retention->wanted = MAX(needed, halving_revision(kv, limit.bytes, kept));
    if (needed <= MAX(kept, compacted)) {
        retention->early_revision = 0;
    } else if (retention->early_revision == 0) {
        retention->early_revision = needed;
        retention->early_bound = limit.bound;
    }
}

/* ---- the leader's proposals ---- */

static void retention_propose_compaction(struct kv *kv, struct replog_effects *effects)
{
    struct kv_retention *retention = &kv->retention;
    time_ns interval = retention_interval(kv), next_due = kv->time->now + interval;
    if (!retention->due.is_set) timer_set(&retention->due, next_due);
    if (retention->compaction_index > kv->time->applied) return;
    if (alarms_any(&kv->alarms, ALARM_CORRUPT)) return; /* the alarm would reject the compaction */

    uint64_t requested = MIN(replog_cluster_memory(kv->replog).compact_to, (uint64_t)store_current_revision(kv->store));
    store_revision revision = MAX(retention->wanted, (store_revision)requested);
    bool due = interval > 0 && !timer_is_running(retention->due, kv->time->now);
    store_revision configured = due ? compactable_revision(kv) : 0;
    bool is_own = revision > configured;
    struct command command = {is_own ? COMMAND_OWN_COMPACT : COMMAND_COMPACT, .compact = MAX(revision, configured)};
    if (command.compact > store_compacted_revision(kv->store)) {
        enum error error = kv_propose(kv, &command, effects);
        if (error != ERR_OK) return; /* retried in the next loop iteration */
        retention->compaction_index = effects->raft.proposed_index;
    }
    if (due) timer_set(&retention->due, next_due);
}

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
    retention_choose_compaction(kv);
    if (status.may_serve) {
        retention_propose_budget(kv, effects);
        retention_propose_compaction(kv, effects);
        quota_propose_alarm(kv, effects);
    }
}
