#include "kv/retention.h"

#include "base/probe.h"
#include "kv/kv_internal.h"

/* Early compactions are logged at most once in this time. */
#define EARLY_LOG_INTERVAL (60 * TIME_NS_PER_S)
/* The share (1/N) of the quota that is reserved for the history. Without it, a store full of live keys would have to
   compact with every change. */
#define QUOTA_SHARE_OF_HISTORY 16u
/* The share (1/N) of its room that the history gives up if it exceeds that room. So such compactions are rare. */
#define BUDGET_SHARE_FREED 8u
/* The history slots that are freed in one turn. One more is freed for each change since the last turn, up to
   COMPACT_FOR_CHANGES_MAX, because a busy cluster would otherwise never finish. */
#define COMPACT_SLICE 512u
#define COMPACT_FOR_CHANGES_MAX 16384u

/* ---- ages ---- */

static time_ns age_kept(const struct kv *kv)
{
    return kv->config.history_age > 0 ? kv->config.history_age : RETENTION_AGE_DEFAULT;
}

static struct retention_mark *mark_at(struct retention *retention, uint32_t place)
{
    return &retention->marks[(retention->first + place) % RETENTION_MARKS];
}

/* Notes the current time and revision. */
static void note_time(struct kv *kv)
{
    struct retention *retention = &kv->retention;
    time_ns age = age_kept(kv), now = kv->moment->now;
    while (retention->count >= 2 && mark_at(retention, 1)->at + age <= now) {
        retention->first = (retention->first + 1) % RETENTION_MARKS;
        retention->count--;
    }
    /* The marks are so far apart that the first mark of a full ring is dropped before the next mark is added. */
    time_ns step = age / (RETENTION_MARKS - 2) + 1;
    if (retention->count > 0 && now < mark_at(retention, retention->count - 1)->at + step) return;
    CHECK(retention->count < RETENTION_MARKS);
    *mark_at(retention, retention->count++) =
        (struct retention_mark){.at = now, .revision = store_current_revision(kv->store)};
}

/* Returns the newest revision up to which nothing has to be kept, or 0 if none is known. */
static store_revision compactable_revision(const struct kv *kv)
{
    const struct retention *retention = &kv->retention;
    if (kv->config.history_revisions > 0) {
        store_revision current = store_current_revision(kv->store);
        return current > kv->config.history_revisions ? current - kv->config.history_revisions : 0;
    }
    const struct retention_mark *first = &retention->marks[retention->first];
    return retention->count > 0 && first->at + age_kept(kv) <= kv->moment->now ? first->revision : 0;
}

/* ---- compaction ---- */

/* Returns true if revisions that needn't be kept are to be compacted now. */
static bool is_due(const struct kv *kv)
{
    if (kv->config.history_revisions > 0) return kv->moment->now >= kv->retention.revisions_due;
    return kv->config.history_age > 0 || store_history_bytes(kv->store) > RETENTION_BYTES_FREE;
}

static uint64_t share_of_history(const struct kv *kv)
{
    return kv->config.quota_bytes / QUOTA_SHARE_OF_HISTORY;
}

/* Returns the bytes that the history may take. */
static uint64_t room_for_history(const struct kv *kv)
{
    uint64_t budget = replog_machine_number(kv->log), quota = kv->config.quota_bytes;
    if (quota == 0) return budget;
    uint64_t share = share_of_history(kv);
    uint64_t live_bytes = store_used_bytes(kv->store) - store_history_bytes(kv->store);
    uint64_t room = quota - share > live_bytes + share ? quota - share - live_bytes : share;
    return room < budget ? room : budget;
}

uint64_t retention_quota_used(const struct kv *kv)
{
    uint64_t history_bytes = store_history_bytes(kv->store), share = share_of_history(kv);
    uint64_t live_bytes = store_used_bytes(kv->store) - history_bytes;
    return live_bytes + (history_bytes < share ? history_bytes : share);
}

static void note_early(struct kv *kv, store_revision revision, uint64_t room)
{
    struct retention *retention = &kv->retention;
    retention->early_count++;
    if (kv->moment->now < retention->quiet_until) return;
    retention->quiet_until = kv->moment->now + EARLY_LOG_INTERVAL;
    logger_warn(
        kv->logger, "history is compacted early, because it takes too much memory",
        "revision=%lld history_bytes=%llu room_bytes=%llu budget_bytes=%llu remedy=\"give the nodes more memory, "
        "or compact more often\"",
        (long long)revision, (unsigned long long)store_history_bytes(kv->store), (unsigned long long)room,
        (unsigned long long)replog_machine_number(kv->log));
}

static void propose_compaction(struct kv *kv, struct replog_effects *effects)
{
    struct retention *retention = &kv->retention;
    time_ns next_due = kv->moment->now + RETENTION_REVISIONS_INTERVAL;
    if (retention->revisions_due == 0) retention->revisions_due = next_due;
    if (retention->compaction_index > kv->moment->applied) return;
    if (alarms_any(&kv->alarms, ALARM_CORRUPT)) return; /* the command would be refused */
    store_revision kept = compactable_revision(kv);
    bool due = is_due(kv);
    store_revision revision = due ? kept : 0;
    uint64_t room = room_for_history(kv);
    bool is_early = false;
    if (store_history_bytes(kv->store) > room) {
        PROBE(HISTORY_COMPACTED);
        store_revision cut = store_revision_within_budget(kv->store, room - room / BUDGET_SHARE_FREED);
        if (cut > revision) revision = cut;
        is_early = cut > kept;
    }
    if (revision > store_compacted_revision(kv->store)) {
        enum error error = kv_propose(kv, &(struct command){COMMAND_COMPACT, .compact = revision}, effects);
        if (error != ERR_OK) return; /* the next turn tries again */
        retention->compaction_index = effects->raft.proposed_index;
        if (is_early) note_early(kv, revision, room);
    }
    if (due) retention->revisions_due = next_due;
}

/* ---- the budget ---- */

static void propose_budget(struct kv *kv, struct replog_effects *effects)
{
    uint64_t smallest = replog_smallest_offer(kv->log); /* 0 if not all members have sent an offer */
    if (smallest == 0 || smallest == replog_machine_number(kv->log)) return;
    if (kv->retention.budget_index > kv->moment->applied) return;
    enum error error = kv_propose(kv, &(struct command){COMMAND_HISTORY_BUDGET, .history_budget = smallest}, effects);
    if (error == ERR_OK) kv->retention.budget_index = effects->raft.proposed_index;
}

/* ---- the quota ---- */

/*
 * Proposes the alarm NO_SPACE if the store is over its quota. The store stays over its quota until somebody deletes
 * keys and compacts. So nothing may be added until somebody disarms the alarm. One alarm is enough, whichever member it
 * is about. If there is no room for another alarm, none is proposed.
 */
static void propose_quota_alarm(struct kv *kv, struct replog_effects *effects)
{
    struct alarm alarm = {.member = kv->log_settings->raft.self, .type = ALARM_NO_SPACE};
    uint64_t used_bytes = retention_quota_used(kv);
    if (kv->config.quota_bytes == 0 || used_bytes <= kv->config.quota_bytes) return;
    /* Somebody disarmed the alarm, and nothing was changed since. */
    if (kv->disarmed_at == store_change_count(kv->store)) return;
    bool rejects = alarms_any(&kv->alarms, ALARM_NO_SPACE) || kv->alarms.count == ALARMS_MAX;
    if (kv->alarm_index > kv->moment->applied || rejects) return;
    logger_warn(kv->logger, "the store is over its quota", "bytes=%llu quota_bytes=%llu",
                (unsigned long long)used_bytes, (unsigned long long)kv->config.quota_bytes);
    struct command command = {COMMAND_ALARM, .alarm_change = {alarm, .raised = true}};
    enum error error = kv_propose(kv, &command, effects);
    if (error == ERR_OK) kv->alarm_index = effects->raft.proposed_index;
}

/* ---- the end of a turn ---- */

void retention_turn(struct kv *kv, struct replog_effects *effects)
{
    bool held = watch_holds_compacted(kv->watch_registry);
    if (kv->compaction_held && !held) kv->compaction_pending = true;
    kv->compaction_held = held;
    uint64_t changes = store_change_count(kv->store) - kv->changes_seen;
    if (kv->compaction_pending) {
        uint64_t more = changes < COMPACT_FOR_CHANGES_MAX ? changes : COMPACT_FOR_CHANGES_MAX;
        kv->compaction_pending = store_compact_step(kv->store, COMPACT_SLICE + more);
    }
    kv->changes_seen += changes;
    struct raft_status status;
    replog_consensus(kv->log, &status);
    note_time(kv);
    if (status.may_serve) {
        propose_budget(kv, effects);
        propose_compaction(kv, effects);
        propose_quota_alarm(kv, effects);
    }
}
