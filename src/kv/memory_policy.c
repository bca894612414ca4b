#include "kv/memory_policy.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"

#define MIB (UINT64_C(1) << 20)

#define MEASURE_INTERVAL TIME_NS_PER_S
#define HOLD_WARNING_INTERVAL (30 * TIME_NS_PER_S)

/* Memory is returned to the system each time 1/RELEASE_SHARE of the store is freed, within these bounds. The upper
   bound keeps each call short. */
#define RELEASE_SHARE 8u
#define RELEASE_BYTES_MIN (8 * MIB)
#define RELEASE_BYTES_MAX (256 * MIB)

/* ---- this member's state ---- */

static void policy_release(struct kv *kv)
{
    struct memory_policy *policy = &kv->memory;
    uint64_t store_bytes = store_memory_bytes(kv->store);
    policy->peak_store_bytes = MAX(policy->peak_store_bytes, store_bytes);
    if (kv->time->released) return; /* the snapshot that is being loaded reuses the memory */

    uint64_t due_bytes = MIN(MAX(policy->peak_store_bytes / RELEASE_SHARE, RELEASE_BYTES_MIN), RELEASE_BYTES_MAX);
    if (policy->peak_store_bytes - store_bytes < due_bytes && (kv->compaction_pending || !policy->releases_again))
        return;
    policy->peak_store_bytes = store_bytes;
    policy->releases_again = kv->compaction_pending; /* the last versions to be freed may be spread over all pages */
    if (kv->config.memory.release != NULL) kv->config.memory.release(kv->config.memory.user);
}

/*
 * Only the uncompressed size of the store's parts is known. These return the memory that would remain without a part:
 * probably, if all of the store compresses alike; and at least, if that part doesn't compress. History is deleted and
 * writes are rejected only by the second one.
 */
static uint64_t probable_bytes_without(const struct store *store, uint64_t part_bytes)
{
    return (uint64_t)((1 - (double)part_bytes / (double)store_logical_bytes(store)) *
                      (double)store_memory_bytes(store));
}

static uint64_t least_bytes_without(const struct store *store, uint64_t part_bytes)
{
    return store_memory_bytes(store) - MIN(store_memory_bytes(store), part_bytes);
}

static uint64_t unfreed_bytes(const struct store *store)
{
    return store_logical_bytes(store) - store_used_bytes(store);
}

uint64_t memory_policy_kept_tombstone_bytes(const struct kv *kv)
{
    if (kv->compaction_pending || kv->compaction_held || store_pins_compacted(kv->store)) return 0;
    return unfreed_bytes(kv->store);
}

uint64_t memory_policy_store_bytes(const struct kv *kv)
{
    return least_bytes_without(kv->store, unfreed_bytes(kv->store) - memory_policy_kept_tombstone_bytes(kv));
}

/* See replog_memory.retained_percent. Views and backups wait for clients, so they don't count, and expire instead. */
static uint64_t policy_retained_bytes(struct kv *kv)
{
    bool will_free = kv->writes_snapshot || kv->compaction_held || kv->compaction_pending;
    if (!will_free) kv->memory.settled_store_bytes = store_memory_bytes(kv->store);
    return min_u64(least_bytes_without(kv->store, kv->memory.settled_store_bytes), unfreed_bytes(kv->store));
}

/* Returns true if the live data puts this member at `level`, which begins at `percent` of the limit. */
static bool policy_live_data_reaches(const struct kv *kv, enum memory_level level, unsigned percent)
{
    const struct store *store = kv->store;
    uint64_t percent_bytes = kv->memory.measured.limit_bytes / 100;
    uint64_t old_bytes = unfreed_bytes(store) + store_history_bytes(store);
    if (kv->time->memory.level < level) return least_bytes_without(store, old_bytes) >= percent * percent_bytes;
    return probable_bytes_without(store, old_bytes) >= (percent - MEMORY_HYSTERESIS_PERCENT) * percent_bytes;
}

static enum memory_level policy_level(const struct kv *kv, uint64_t used_bytes)
{
    if (policy_live_data_reaches(kv, MEMORY_EXCEEDED, MEMORY_EXCEEDED_PERCENT)) return MEMORY_EXCEEDED;
    if (policy_live_data_reaches(kv, MEMORY_FULL, MEMORY_FULL_PERCENT)) return MEMORY_FULL;
    return used_bytes >= MEMORY_TIGHT_PERCENT * (kv->memory.measured.limit_bytes / 100) ? MEMORY_TIGHT : MEMORY_OK;
}

static void policy_log_level(struct kv *kv, enum memory_level old, enum memory_level new)
{
    uint64_t limit_bytes = kv->memory.measured.limit_bytes;
    if (old < MEMORY_FULL && new >= MEMORY_FULL) {
        logger_warn(kv->logger, "this member's memory is full",
                    "limit_bytes=%" PRIu64 " full_percent=%u remedy=\"delete keys, or give it more memory\"",
                    limit_bytes, MEMORY_FULL_PERCENT);
    }
    if (old < MEMORY_EXCEEDED && new == MEMORY_EXCEEDED) {
        logger_error(kv->logger, "the data exceeds this member's memory limit, so it rejects updates too",
                     "limit_bytes=%" PRIu64 " remedy=\"delete keys, or give it more memory\"", limit_bytes);
    }
    if (old >= MEMORY_FULL && new < MEMORY_FULL)
        logger_info(kv->logger, "this member has free memory again", "limit_bytes=%" PRIu64, limit_bytes);
}

static void policy_warn_of_hold(struct kv *kv)
{
    if (timer_is_running(kv->memory.hold_warning_pause, kv->time->now)) return;
    timer_set(&kv->memory.hold_warning_pause, kv->time->now + HOLD_WARNING_INTERVAL);
    logger_warn(kv->logger, "applying no writes until compacted history is freed",
                "waits_for=%s remedy=\"give this member more memory, or a faster disk\"",
                kv->writes_snapshot ? "snapshot" : "compaction");
}

struct replog_memory memory_policy_check(void *machine)
{
    struct kv *kv = machine;
    struct memory_policy *policy = &kv->memory;
    struct replog_memory state = {.level = MEMORY_OK, .compact_to = (uint64_t)kv->retention.wanted};
    if (kv->config.memory.measure == NULL) return state;
    if (!timer_is_running(policy->measure_pause, kv->time->now)) {
        policy->measured = kv->config.memory.measure(kv->config.memory.user);
        timer_set(&policy->measure_pause, kv->time->now + MEASURE_INTERVAL);
    }
    policy_release(kv);

    const struct store *store = kv->store;
    uint64_t percent_bytes = policy->measured.limit_bytes / 100;
    uint64_t used_bytes = probable_bytes_without(store, unfreed_bytes(store) - memory_policy_kept_tombstone_bytes(kv));
    policy->used_bytes = used_bytes / MIB * MIB;

    state.level = policy_level(kv, used_bytes);
    state.overflows = policy->measured.overflow_bytes > 0;
    policy_log_level(kv, kv->time->memory.level, state.level);
    if (percent_bytes > 0) state.retained_percent = policy_retained_bytes(kv) / percent_bytes;
    if (state.retained_percent >= RETAINED_PERCENT_HOLDS_ALL) policy_warn_of_hold(kv);
    return state;
}

/* ---- rejecting growth ---- */

static bool put_is_small_update(const struct store *store, const struct put_request *put)
{
    const struct store_record *current;
    if (store_get(store, put->key, 0, &current) != ERR_OK) return false;
    return put->value.size <= (uint64_t)current->value_bytes + MEMORY_UPDATE_BYTES_MAX;
}

/* Returns true if every put, in either branch, is a small update. */
static bool txn_has_only_small_updates(const struct store *store, const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == TXN_PUT && !put_is_small_update(store, &op->put)) return false;
        if (op->kind == TXN_NESTED && !txn_has_only_small_updates(store, &op->nested)) return false;
    }
    return true;
}

static bool command_passes_at(const struct kv *kv, const struct command *command, enum memory_level level)
{
    if (level < MEMORY_FULL) return true;
    struct caller caller = {.user = command->user, .quiet = true};
    if (kv->users->enabled && permissions_check_admin(kv->users, &caller) == ERR_OK) return true;

    struct txn_op op;
    struct txn txn;
    return level == MEMORY_FULL && command_as_txn(command, &op, &txn) && txn_has_only_small_updates(kv->store, &txn);
}

enum error memory_policy_check_command(const struct kv *kv, const struct command *command)
{
    if (!command_may_grow(command) || command_passes_at(kv, command, replog_cluster_memory(kv->replog).level))
        return ERR_OK;
    PROBE(MEMORY_REJECTED);
    return ERR_NO_MEMORY;
}
