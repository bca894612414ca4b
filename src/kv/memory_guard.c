#include "kv/memory_guard.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"
#include "store/txn_evaluation.h"

#define MIB (1024ull * 1024)

/* Pressures, in thousandths of the limit. memory_guard.h explains them. */
#define PRESSURE_COMPACTED 675u
#define PRESSURE_TIGHT 700u
#define PRESSURE_RESUME 720u
#define PRESSURE_FULL 750u
#define PRESSURE_REUSE 780u
#define PRESSURE_CRITICAL 790u
#define PRESSURE_WAIT 800u
#define PRESSURE_STOP 850u
#define MARGIN_TOMBSTONES 100u
#define MARGIN_PROCESS 110u
#define MARGIN_REUSE 10u

/* An allocation must leave 1/HEADROOM_SHARE of the limit free. The kernel's memory and the network buffers don't shrink
   with the limit, so a low limit leaves HEADROOM_BYTES, but at most twice that share. */
#define HEADROOM_SHARE 50u
#define HEADROOM_BYTES (2 * MIB)

/* The process may grow by MARGIN_REUSE again each time 1/REUSE_SHARE of the limit is deleted and freed. Compacted
   history alone doesn't count, or updates would let the process creep upward. */
#define REUSE_SHARE 20u

/* The process is measured at this interval, and whenever the store has changed by 1/MEASURE_SHARE of the limit. */
#define MEASURE_INTERVAL (200 * TIME_NS_PER_MS)
#define MEASURE_SHARE 256u

/* An early compaction leaves 1/HISTORY_SHARE_KEPT of the store as history. Otherwise a store that is full of live keys
   would be compacted after every change. */
#define HISTORY_SHARE_KEPT 128u

/* Memory is returned to the system each time 1/RELEASE_SHARE of the store is freed, within these bounds. The upper
   bound keeps each call short. */
#define RELEASE_SHARE 8u
#define RELEASE_BYTES_MIN (8 * MIB)
#define RELEASE_BYTES_MAX (256 * MIB)
/* While the process is short of memory, it is also returned at an interval, because clients' buffers may have been
   freed. A call is slow on a large heap, so the interval is one second for each RELEASE_BYTES_MAX of the process. It
   doubles whenever a call returns next to nothing. */
#define RELEASE_DOUBLINGS_MAX 6u

/* ---- measuring ---- */

static uint64_t excess_over(uint64_t value, uint64_t base)
{
    return value > base ? value - base : 0;
}

static uint64_t per_mille(uint64_t part, uint64_t total)
{
    return part * 1000 / total;
}

static uint64_t guard_store_bytes(const struct kv *kv)
{
    return store_memory_bytes(kv->store) + (kv->load_store != NULL ? store_memory_bytes(kv->load_store) : 0);
}

/* Returns the pressure of the process, if `discount_bytes` of its memory were free. */
static uint64_t process_pressure(const struct memory_guard *guard, uint64_t store_bytes, uint64_t discount_bytes)
{
    uint64_t bytes = excess_over(MAX(guard->measured.resident_bytes, store_bytes), discount_bytes);
    return excess_over(per_mille(bytes, guard->measured.limit_bytes), MARGIN_PROCESS);
}

/* Like process_pressure, but takes the memory that other processes leave as the limit. */
static uint64_t machine_pressure(const struct memory_measurement *measured, uint64_t discount_bytes)
{
    if (measured->resident_bytes == 0 || measured->available_bytes == 0) return 0;
    uint64_t bytes = excess_over(measured->resident_bytes, discount_bytes);
    return excess_over(per_mille(bytes, measured->resident_bytes + measured->available_bytes), MARGIN_PROCESS);
}

static bool process_is_short(const struct memory_guard *guard, uint64_t store_bytes)
{
    return MAX(process_pressure(guard, store_bytes, 0), machine_pressure(&guard->measured, 0)) >= PRESSURE_TIGHT;
}

static void guard_measure(struct kv *kv, uint64_t store_bytes)
{
    struct memory_guard *guard = &kv->memory_guard;
    guard->measured = kv->config.memory.measure(kv->config.memory.user);
    guard->measured_store_bytes = store_bytes;
    guard->measure_at = kv->time->now + MEASURE_INTERVAL;

    uint64_t process_bytes = MAX(guard->measured.resident_bytes, store_bytes);
    if (store_bytes >= guard->high_store_bytes || !process_is_short(guard, store_bytes)) {
        guard->high_store_bytes = store_bytes;
        guard->high_process_bytes = process_bytes;
    }
    /* If the process has shrunk, it has returned freed memory. If it has grown, that memory was of no use. */
    uint64_t change_bytes =
        MAX(process_bytes, guard->high_process_bytes) - MIN(process_bytes, guard->high_process_bytes);
    guard->reusable_bytes = excess_over(guard->high_store_bytes - store_bytes, change_bytes);
}

/* After a delete, raises reuse_pressure above the size of the process. Otherwise a process that has reached it would
   stay full, however many scattered values are deleted. No write may be admitted while entries wait, so
   PRESSURE_WAIT is the maximum. */
static void guard_update_reuse_pressure(struct kv *kv, uint64_t store_bytes)
{
    struct memory_guard *guard = &kv->memory_guard;
    uint64_t pressure = process_pressure(guard, store_bytes, 0) + MARGIN_REUSE;
    uint64_t live_bytes = store_live_bytes(kv->store);
    guard->reuse_store_bytes = MAX(guard->reuse_store_bytes, store_bytes);
    guard->reuse_live_bytes = MAX(guard->reuse_live_bytes, live_bytes);
    uint64_t freed_bytes = MIN(guard->reuse_store_bytes - store_bytes, guard->reuse_live_bytes - live_bytes);
    bool has_freed = !kv->compaction_pending && freed_bytes >= guard->measured.limit_bytes / REUSE_SHARE;
    if (!has_freed && process_is_short(guard, store_bytes) && guard->reuse_pressure > 0) return;
    guard->reuse_store_bytes = store_bytes;
    guard->reuse_live_bytes = live_bytes;
    guard->reuse_pressure = has_freed ? MIN(MAX(pressure, PRESSURE_REUSE), PRESSURE_WAIT) : PRESSURE_REUSE;
}

/* Chooses between a pressure with and without reusable_bytes. Large values may not fit into the freed memory. The
   process then grows, and from reuse_pressure on, all of its memory counts. */
static uint64_t pressure_after_reuse(const struct memory_guard *guard, uint64_t resident, uint64_t discounted)
{
    uint64_t threshold = guard->reuse_pressure - (guard->state.level >= MEMORY_FULL ? MARGIN_REUSE / 2 : 0);
    return resident >= threshold ? resident : discounted;
}

static uint64_t data_pressure(const struct kv *kv, uint64_t data_bytes)
{
    uint64_t limit_bytes = kv->memory_guard.measured.limit_bytes;
    uint64_t tombstone_bytes = store_key_count(kv->store) * STORE_RECORD_COST_BYTES + store_live_key_bytes(kv->store);
    uint64_t deleted = excess_over(per_mille(data_bytes + tombstone_bytes, limit_bytes), MARGIN_TOMBSTONES);
    return MAX(per_mille(data_bytes, limit_bytes), deleted);
}

/* Returns the uncompressed size of the compacted versions that are still in memory. */
static uint64_t guard_unfreed_bytes(const struct kv *kv)
{
    return store_logical_bytes(kv->store) - store_used_bytes(kv->store);
}

/* Returns true if those versions will be freed without another compaction. Otherwise they are the tombstones of the
   compacted revision (store_compact). */
static bool guard_expects_freeing(const struct kv *kv)
{
    return kv->compaction_pending || kv->compaction_held || kv->writes_snapshot || kv->views.hold_compacted;
}

/* ---- returning memory to the system ---- */

static void guard_release(struct kv *kv, uint64_t store_bytes)
{
    struct memory_guard *guard = &kv->memory_guard;
    guard->peak_store_bytes = store_bytes;
    guard->releases_again = kv->compaction_pending; /* the last versions to be freed may be spread over all pages */
    if (kv->config.memory.release == NULL) return;

    uint64_t before_bytes = guard->measured.resident_bytes;
    kv->config.memory.release(kv->config.memory.user);
    guard_measure(kv, store_bytes);
    bool is_futile = excess_over(before_bytes, guard->measured.resident_bytes) <= before_bytes / MEASURE_SHARE;
    guard->futile_release_count = is_futile ? MIN(guard->futile_release_count + 1, RELEASE_DOUBLINGS_MAX) : 0;
    time_ns interval = (time_ns)(1 + before_bytes / RELEASE_BYTES_MAX) * TIME_NS_PER_S;
    guard->release_at = kv->time->now + (interval << guard->futile_release_count);
}

static bool guard_release_is_due(const struct kv *kv, uint64_t store_bytes)
{
    const struct memory_guard *guard = &kv->memory_guard;
    if (kv->time->released) return false; /* the snapshot that is being loaded reuses the memory */
    uint64_t freed_bytes = guard->peak_store_bytes - store_bytes;
    if (freed_bytes >= MIN(MAX(guard->peak_store_bytes / RELEASE_SHARE, RELEASE_BYTES_MIN), RELEASE_BYTES_MAX))
        return true;
    if (kv->compaction_pending) return false;
    if (guard->releases_again) return true;

    if (!process_is_short(guard, store_bytes)) return false;
    return freed_bytes > guard->measured.limit_bytes / MEASURE_SHARE || kv->time->now >= guard->release_at;
}

/* ---- early compaction ---- */

/* Asks for the compaction that lowers `pressure` to PRESSURE_COMPACTED, if history compresses like the other data. The
   request is a revision, so it does no harm if it reaches the leader late or twice. */
static void guard_request_compaction(struct kv *kv, uint64_t pressure)
{
    const struct store *store = kv->store;
    uint64_t history_bytes = store_history_bytes(store), floor_bytes = store_memory_bytes(store) / HISTORY_SHARE_KEPT;
    uint64_t tombstone_bytes = guard_expects_freeing(kv) ? 0 : guard_unfreed_bytes(kv);
    if (history_bytes + tombstone_bytes <= 2 * floor_bytes) return;

    uint64_t excess_bytes = (store_used_bytes(store) + tombstone_bytes) * (pressure - PRESSURE_COMPACTED) / pressure;
    uint64_t kept_bytes = MAX(excess_over(history_bytes + tombstone_bytes, excess_bytes), floor_bytes);
    store_revision revision = MAX(store_revision_within_budget(store, kept_bytes), store_compacted_revision(store) + 1);
    struct replog_memory *state = &kv->memory_guard.state;
    state->compact_to = MAX(state->compact_to, (uint64_t)MIN(revision, store_current_revision(store)));
}

/* Returns the pressure for which the resident memory justifies a compaction, or 0. Freed memory may stay resident, and
   is then reused. So until writes are rejected, another compaction is needed only if the process has grown again. */
static uint64_t guard_resident_pressure(struct memory_guard *guard, uint64_t store_bytes, uint64_t freeing_bytes)
{
    const struct memory_measurement *measured = &guard->measured;
    uint64_t pressure =
        MAX(process_pressure(guard, store_bytes, freeing_bytes), machine_pressure(measured, freeing_bytes));
    if (pressure >= PRESSURE_RESUME && guard->state.level >= MEMORY_FULL) return pressure;

    guard->compacted_resident_bytes = MIN(guard->compacted_resident_bytes, measured->resident_bytes);
    bool has_grown = measured->resident_bytes > guard->compacted_resident_bytes + store_bytes / HISTORY_SHARE_KEPT;
    if (pressure < PRESSURE_TIGHT || !has_grown) return 0;
    guard->compacted_resident_bytes = measured->resident_bytes;
    return pressure;
}

/* ---- this member's state ---- */

static enum memory_level level_of_pressure(uint64_t pressure, enum memory_level previous)
{
    if (pressure >= PRESSURE_CRITICAL) return MEMORY_CRITICAL;
    if (pressure >= (previous >= MEMORY_FULL ? PRESSURE_RESUME : PRESSURE_FULL)) return MEMORY_FULL;
    return pressure >= PRESSURE_TIGHT ? MEMORY_TIGHT : MEMORY_OK;
}

static void guard_set_pressure(struct kv *kv, uint64_t pressure, uint64_t machine)
{
    struct memory_guard *guard = &kv->memory_guard;
    bool was_full = guard->state.level >= MEMORY_FULL;
    guard->state.level = level_of_pressure(MAX(pressure, MIN(machine, PRESSURE_FULL)), guard->state.level);
    guard->pressure = pressure;
    guard->used_bytes = guard->measured.limit_bytes * pressure / 1000 / MIB * MIB;
    if (was_full == (guard->state.level >= MEMORY_FULL)) return;

    if (was_full) {
        logger_info(kv->logger, "this member has free memory again", "used_bytes=%" PRIu64, guard->used_bytes);
    } else {
        logger_warn(kv->logger, "this member's memory is full",
                    "used_bytes=%" PRIu64 " limit_bytes=%" PRIu64 " remedy=\"%s\"", guard->used_bytes,
                    guard->measured.limit_bytes,
                    pressure >= PRESSURE_FULL ? "delete keys, or give it more memory"
                                              : "other processes use the machine's memory; stop some, or delete keys");
    }
}

static uint64_t guard_pressure_after(const struct memory_guard *guard, uint64_t store_bytes, uint64_t added_bytes)
{
    return process_pressure(guard, MAX(guard->measured.resident_bytes, store_bytes) + added_bytes, 0);
}

/* Waits only for what completes without applying an entry. The replicated log aborts a snapshot that is too slow. */
static bool guard_must_wait(const struct kv *kv, uint64_t store_bytes, uint64_t added_bytes)
{
    return guard_pressure_after(&kv->memory_guard, store_bytes, added_bytes) >= PRESSURE_WAIT &&
           (kv->compaction_pending || kv->writes_snapshot) && kv->load_store == NULL && guard_unfreed_bytes(kv) > 0;
}

static void guard_log_exhaustion(const struct kv *kv, uint64_t data_bytes, const struct memory_measurement *measured)
{
    PROBE(MEMORY_EXHAUSTED);
    logger_error(kv->logger, "the data doesn't fit into this member's memory",
                 "data_bytes=%" PRIu64 " resident_bytes=%" PRIu64 " limit_bytes=%" PRIu64,
                 (uint64_t)(data_bytes / MIB * MIB), (uint64_t)(measured->resident_bytes / MIB * MIB),
                 measured->limit_bytes);
}

/* Decides what to do with an entry that will allocate `added_bytes`. */
static enum memory_action guard_choose_action(struct kv *kv, uint64_t store_bytes, uint64_t added_bytes)
{
    const struct memory_guard *guard = &kv->memory_guard;
    if (guard_must_wait(kv, store_bytes, added_bytes)) return MEMORY_WAIT;
    if (guard_pressure_after(guard, store_bytes, added_bytes) < PRESSURE_STOP) return MEMORY_APPLY;

    guard_release(kv, store_bytes);
    if (guard_pressure_after(guard, store_bytes, added_bytes) < PRESSURE_STOP) return MEMORY_APPLY;
    guard_log_exhaustion(kv, store_bytes + added_bytes, &guard->measured);
    return MEMORY_STOP;
}

static void guard_evaluate(struct kv *kv, uint64_t store_bytes)
{
    struct memory_guard *guard = &kv->memory_guard;
    guard->peak_store_bytes = MAX(guard->peak_store_bytes, store_bytes);
    if (guard_release_is_due(kv, store_bytes)) guard_release(kv, store_bytes);
    guard_update_reuse_pressure(kv, store_bytes);

    uint64_t freeing_share = per_mille(guard_unfreed_bytes(kv), store_logical_bytes(kv->store));
    uint64_t freeing_bytes = guard_expects_freeing(kv) ? store_memory_bytes(kv->store) * freeing_share / 1000 : 0;
    uint64_t data = data_pressure(kv, store_bytes - freeing_bytes);
    uint64_t process = pressure_after_reuse(guard, process_pressure(guard, store_bytes, 0),
                                            process_pressure(guard, store_bytes, guard->reusable_bytes));
    uint64_t machine = pressure_after_reuse(guard, machine_pressure(&guard->measured, 0),
                                            machine_pressure(&guard->measured, guard->reusable_bytes));
    guard_set_pressure(kv, MAX(data, process), machine);

    uint64_t resident = guard_resident_pressure(guard, store_bytes, freeing_bytes);
    if (MAX(data, resident) >= PRESSURE_TIGHT) guard_request_compaction(kv, MAX(data, resident));
    guard->state.action = guard_choose_action(kv, store_bytes, 0);
}

static void guard_update(struct kv *kv)
{
    const struct memory_guard *guard = &kv->memory_guard;
    uint64_t store_bytes = guard_store_bytes(kv);
    uint64_t change_bytes =
        MAX(store_bytes, guard->measured_store_bytes) - MIN(store_bytes, guard->measured_store_bytes);
    if (kv->time->now >= guard->measure_at || change_bytes > guard->measured.limit_bytes / MEASURE_SHARE) {
        guard_measure(kv, store_bytes);
    } else if (guard->state.level == MEMORY_OK) {
        return; /* this runs for every entry, so it must be cheap */
    }
    guard_evaluate(kv, store_bytes);
}

/* ---- admission ---- */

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

static bool command_passes_when_full(const struct kv *kv, const struct command *command)
{
    struct caller caller = {.user = command->user, .quiet = true};
    if (kv->users->enabled && users_check_admin(kv->users, &caller) == ERR_OK) return true;
    if (command->kind == COMMAND_PUT) return put_is_small_update(kv->store, &command->put);
    return command->kind == COMMAND_TXN && txn_has_only_small_updates(kv->store, &command->txn);
}

/* Adds a put to `puts`. If it keeps a value, an unapplied put may first replace that by one of `unapplied_bytes`. */
static void puts_add(struct appended_puts *puts, const struct store *store, const struct put_request *put,
                     uint64_t unapplied_bytes)
{
    puts->value_bytes_max = MAX(puts->value_bytes_max, put->value.size);
    if (!put->keep_value) return;
    const struct store_record *current;
    uint64_t current_bytes = store_get(store, put->key, 0, &current) == ERR_OK ? current->value_bytes : 0;
    puts->copied_bytes += STORE_RECORD_COST_BYTES + MAX(current_bytes, unapplied_bytes);
}

static void puts_add_txn(struct appended_puts *puts, const struct store *store, const struct txn *txn,
                         uint64_t unapplied_bytes)
{
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == TXN_PUT) puts_add(puts, store, &op->put, unapplied_bytes);
        if (op->kind == TXN_NESTED) puts_add_txn(puts, store, &op->nested, unapplied_bytes);
    }
}

static struct appended_puts puts_of_command(const struct store *store, const struct command *command,
                                            uint64_t unapplied_bytes)
{
    struct appended_puts puts = {0};
    if (command->kind == COMMAND_PUT) puts_add(&puts, store, &command->put, unapplied_bytes);
    if (command->kind == COMMAND_TXN) puts_add_txn(&puts, store, &command->txn, unapplied_bytes);
    return puts;
}

static void guard_forget_applied_puts(struct memory_guard *guard, raft_index applied, raft_index last_index)
{
    if (applied < MIN(guard->older_index, last_index)) return;
    guard->older = applied < last_index ? guard->newer : (struct appended_puts){0};
    guard->newer = (struct appended_puts){0};
    guard->older_index = last_index;
}

/* Returns true if memory isn't full after `copied_bytes` more are allocated. */
static bool guard_copies_fit(const struct kv *kv, uint64_t copied_bytes)
{
    const struct memory_guard *guard = &kv->memory_guard;
    uint64_t added_bytes = copied_bytes + excess_over(guard_store_bytes(kv), guard->measured_store_bytes);
    if (guard->measured.available_bytes > 0 && added_bytes > guard->measured.available_bytes / 2) return false;
    uint64_t added = per_mille(added_bytes, guard->measured.limit_bytes);
    return guard->pressure + added < PRESSURE_FULL &&
           process_pressure(guard, guard->measured_store_bytes, 0) + added < PRESSURE_REUSE;
}

/* The limit on unapplied entries bounds what ordinary puts add before the level rises. It doesn't bound the puts that
   keep a value, because their entries are small. So these reserve their memory here. */
static enum error guard_reserve_copies(struct kv *kv, const struct command *command)
{
    struct memory_guard *guard = &kv->memory_guard;
    struct raft_status status = replog_consensus(kv->replog);
    guard_forget_applied_puts(guard, kv->time->applied, status.last_index);
    struct appended_puts puts =
        puts_of_command(kv->store, command, MAX(guard->older.value_bytes_max, guard->newer.value_bytes_max));

    if (puts.copied_bytes > 0) {
        /* Nothing is reserved for the entries of earlier leaders, so they must be applied first. */
        if (kv->time->applied_term != status.term) return ERR_NO_LEADER;
        if (!guard_copies_fit(kv, guard->older.copied_bytes + guard->newer.copied_bytes + puts.copied_bytes))
            return guard_copies_fit(kv, puts_of_command(kv->store, command, 0).copied_bytes) ? ERR_OVERLOADED
                                                                                             : ERR_NO_MEMORY;
    }
    guard->newer.copied_bytes += puts.copied_bytes;
    guard->newer.value_bytes_max = MAX(guard->newer.value_bytes_max, puts.value_bytes_max);
    return ERR_OK;
}

enum error memory_guard_admit(struct kv *kv, const struct command *command)
{
    if (!command_may_grow(command)) return ERR_OK;
    enum memory_level level = replog_cluster_memory(kv->replog).level;
    if (level > MEMORY_FULL || (level == MEMORY_FULL && !command_passes_when_full(kv, command))) {
        PROBE(MEMORY_REJECTED);
        return ERR_NO_MEMORY;
    }
    bool is_guarded = kv->memory_guard.measured.limit_bytes > 0;
    return is_guarded ? guard_reserve_copies(kv, command) : ERR_OK;
}

uint64_t kv_spare_memory_bytes(const struct kv *kv)
{
    const struct memory_measurement *measured = &kv->memory_guard.measured;
    if (measured->limit_bytes == 0) return UINT64_MAX;
    return excess_over(measured->limit_bytes * (PRESSURE_WAIT + MARGIN_PROCESS) / 1000,
                       MAX(measured->resident_bytes, guard_store_bytes(kv)));
}

/* ---- large allocations ---- */

static bool allocation_fits(const struct memory_measurement *measured, uint64_t bytes)
{
    uint64_t share_bytes = measured->limit_bytes / HEADROOM_SHARE;
    uint64_t headroom_bytes = MIN(MAX(share_bytes, HEADROOM_BYTES), 2 * share_bytes);
    return measured->resident_bytes == 0 || measured->resident_bytes + bytes + headroom_bytes <= measured->limit_bytes;
}

/* This doesn't update guard->measured, which would postpone the next evaluation of the level. */
bool memory_guard_can_allocate(void *machine, uint64_t bytes)
{
    struct kv *kv = machine;
    struct memory_guard *guard = &kv->memory_guard;
    const struct kv_memory_host *host = &kv->config.memory;
    if (host->measure == NULL) return true;
    guard->unmeasured_log_bytes += bytes;
    if (guard->unmeasured_log_bytes <= guard->measured.limit_bytes / MEASURE_SHARE) return true;

    guard->unmeasured_log_bytes = 0;
    struct memory_measurement measured = host->measure(host->user);
    if (!allocation_fits(&measured, bytes) && host->release != NULL) {
        host->release(host->user);
        measured = host->measure(host->user);
    }
    if (allocation_fits(&measured, bytes)) return true;
    guard_log_exhaustion(kv, guard_store_bytes(kv) + bytes, &measured);
    return false;
}

/* ---- applying an entry ---- */

struct kept_values {
    const struct kv *kv;
    uint64_t bytes;
};

static void kept_values_add(void *user, const struct txn_op *op)
{
    struct kept_values *kept = user;
    const struct store_record *current;
    if (op->kind != TXN_PUT || !op->put.keep_value) return;
    if (store_get(kept->kv->store, op->put.key, 0, &current) != ERR_OK) return;
    kept->bytes += kept->kv->config.compresses ? store_record_stored_value_bytes(current) : current->value_bytes;
}

/* Returns the memory for the values that a transaction would copy on this member, or 0 if that is negligible. The
   leader has only checked that they fit into its own memory. */
static uint64_t guard_kept_bytes(const struct kv *kv, const struct command *command)
{
    if (command->kind != COMMAND_TXN) return 0;
    uint64_t bytes_max = puts_of_command(kv->store, command, 0).copied_bytes;
    if (bytes_max <= kv->memory_guard.measured.limit_bytes / MEASURE_SHARE) return 0;
    if (apply_would_reject(kv, command)) return 0;
    struct kept_values kept = {.kv = kv};
    txn_visit_writes(kv->store, &command->txn, kept_values_add, &kept);
    return kept.bytes;
}

struct replog_memory memory_guard_check(void *machine, const void *next_command)
{
    struct kv *kv = machine;
    if (kv->config.memory.measure == NULL) return kv->memory_guard.state;
    guard_update(kv);

    struct memory_guard *guard = &kv->memory_guard;
    struct replog_memory state = guard->state;
    if (state.action != MEMORY_APPLY) return state;

    if (next_command != NULL) {
        uint64_t kept_bytes = guard_kept_bytes(kv, next_command);
        if (kept_bytes > 0) state.action = guard_choose_action(kv, guard_store_bytes(kv), kept_bytes);
        guard->awaited_bytes = state.action == MEMORY_WAIT ? kept_bytes : 0;
    } else if (guard->awaited_bytes > 0 && guard_must_wait(kv, guard_store_bytes(kv), guard->awaited_bytes)) {
        state.action = MEMORY_WAIT;
    }
    return state;
}
