/* kv_machine.c - creates the state machine, and implements the callbacks of struct replog_machine. */
#include <sys/param.h>

#include "kv/kv_internal.h"
#include "kv/memory_policy.h"

/* ---- creation ---- */

struct kv *kv_new(const struct kv_config *config, struct logger *logger)
{
    struct kv *kv = mem_alloc_zero(sizeof *kv);
    kv->config = *config;
    kv->logger = logger;
    content_scrub_init(&kv->scrub, &config->content_scrub);
    kv->lease_requests.first_sequence = 1;
    kv->users = users_new();
    kv->disarmed_at = UINT64_MAX;
    return kv;
}

static void kv_attach(void *machine, struct replog *replog)
{
    struct kv *kv = machine;
    kv->replog = replog;
    kv->time = replog_current(replog);
    kv->replog_config = replog_settings(replog);
    kv->store = store_new_seeded(kv_hash_seed(kv));
    store_set_compression(kv->store, kv->config.compresses);
    kv->watch_registry = watch_registry_new(kv->store, kv_hash_seed(kv));
    replog_set_machine_number(replog, KV_HISTORY_BYTES_BUDGET);
}

void kv_free(struct kv *kv)
{
    if (kv == NULL) return;
    lessor_free(kv);
    lease_requests_free(kv);
    shares_free(&kv->lease_shares);
    arena_free(&kv->command_arena);
    if (kv->store != NULL) {
        watch_registry_free(kv->watch_registry);
        store_free(kv->store);
        store_free(kv->released_store);
    }
    content_scrub_free(&kv->scrub);
    users_free(kv->users);
    buffer_free(&kv->times.markers);
    prefix_quotas_free(&kv->prefix_quotas);
    kv_results_free(&kv->results);
    mem_free(kv->views.slots);
    mem_free(kv);
}

/* ---- callbacks ---- */

static void kv_on_response(void *machine, const struct replog_response *response)
{
    struct kv *kv = machine;
    struct kv_result result = {.request = response->request,
                               .error = response->error,
                               .revision = response->position,
                               .index = response->index};
    if (response->error != ERR_OK && kv->observer.failed != NULL) kv->observer.failed(kv->observer.user, response);
    bool is_now = response->error == ERR_OK && response->index == 0;
    if (is_now) result.revision = store_current_revision(kv->store);
    kv_add_result(kv, &result);
}

static bool kv_decode(void *machine, const struct entry *entry, void *command)
{
    struct kv *kv = machine;
    return command_decode(entry, &kv->command_arena, command) == ERR_OK;
}

static enum error kv_authorize_change(const void *machine, uint64_t requester)
{
    const struct kv *kv = machine;
    struct caller caller = kv_caller_of(requester);
    return permissions_check_admin(kv->users, &caller);
}

static void kv_on_message(void *machine, const struct peer_message *message, struct replog_effects *effects)
{
    if (message->type == PEER_MACHINE_REPLY) {
        lease_requests_on_reply(machine, message, effects);
    } else {
        lease_requests_on_message(machine, message, effects);
    }
}

static void kv_before_flush(void *machine, struct replog_effects *effects)
{
    log_clock_flush(machine, effects);
    kv_expire_backups(machine, false);
    retention_flush(machine, effects);
    lease_requests_propose_resets(machine, effects);
    lessor_flush(machine, effects);
}

static void kv_after_step(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct raft_status status = replog_consensus(kv->replog);
    lease_requests_track_leadership(kv, &status, effects);
    if (kv->leases_applied_index == kv->time->applied) return;
    kv->leases_applied_index = kv->time->applied;
    lessor_after_apply(kv);
    lease_requests_after_apply(kv, effects);
}

/* While the log is replayed at startup, this many slots of compacted history are freed after each batch of entries.
   If memory is short, all are. */
#define RECOVERY_COMPACT_SLOTS 4096u

static void kv_after_replay(void *machine)
{
    struct kv *kv = machine;
    while (kv->compaction_pending) {
        kv->compaction_pending = store_compact_step(kv->store, RECOVERY_COMPACT_SLOTS);
        if (kv->time->memory.level == MEMORY_OK && kv->time->memory.retained_percent == 0) break;
    }
}

static time_ns kv_deadline(const void *machine)
{
    const struct kv *kv = machine;
    /* Request an immediate wakeup while compacted history remains to be freed, because no other event would trigger
       that work. */
    if (kv->compaction_pending) return kv->time->now;
    time_ns lessor = lessor_deadline(kv), requests = lease_requests_deadline(kv);
    return MIN(lessor, requests);
}

uint64_t kv_snapshot_estimate_bytes(const struct kv *kv)
{
    uint64_t units = (store_memory_bytes(kv->store) + KV_COMPRESSED_UNIT_BYTES - 1) / KV_COMPRESSED_UNIT_BYTES;
    return min_u64(store_logical_bytes(kv->store), units * KV_COMPRESSED_UNIT_BYTES);
}

uint64_t kv_capacity_bytes(const struct kv *kv, uint64_t quota_bytes)
{
    uint64_t full_bytes = kv->memory.measured.limit_bytes / 100 * MEMORY_FULL_PERCENT;
    if (full_bytes == 0) return quota_bytes;
    double compression = (double)store_logical_bytes(kv->store) / (double)kv_snapshot_estimate_bytes(kv);
    uint64_t capacity_bytes = (uint64_t)((double)full_bytes * compression);
    return quota_bytes != 0 ? MIN(quota_bytes, capacity_bytes) : capacity_bytes;
}

/* A compressed snapshot is cheap to write and to load, but the log after it must be compressed again when it is
   replayed. Going by the uncompressed size would make restarts slow. Going by the compressed size would write as many
   bytes of snapshots as if nothing were compressed. This factor is the compromise. */
#define STATE_BYTES_PER_SNAPSHOT_BYTE_MAX 2u

uint64_t kv_state_bytes(const struct kv *kv)
{
    uint64_t uncompressed_bytes = store_live_bytes(kv->store) + store_history_bytes(kv->store);
    return min_u64(uncompressed_bytes, STATE_BYTES_PER_SNAPSHOT_BYTE_MAX * kv_snapshot_estimate_bytes(kv));
}

static uint64_t kv_on_state_bytes(const void *machine)
{
    return kv_state_bytes(machine);
}

/* Replaying a version costs more than loading it, by about as much as reading this many bytes. */
#define VERSION_REPLAY_BYTES 1024u
/* This much of the state is never bulk: a small snapshot is cheap, so the settings alone decide when it is due. */
#define SMALL_STATE_BYTES (UINT64_C(64) << 20)

static struct replog_snapshot_size kv_on_snapshot_estimate(const void *machine)
{
    const struct kv *kv = machine;
    uint64_t bytes = kv_snapshot_estimate_bytes(kv);
    uint64_t small_bytes = SMALL_STATE_BYTES + store_version_count(kv->store) * VERSION_REPLAY_BYTES;
    return (struct replog_snapshot_size){.bytes = bytes, .bulk_bytes = bytes - min_u64(bytes, small_bytes)};
}

/* Each step of releasing the store visits this many keys or versions, which takes a few milliseconds. */
#define RELEASE_STEP_VISITS 16384u

/* Frees the store, and keeps the rest of the state, which is small. The users still authorize status requests. */
static bool kv_release(void *machine)
{
    struct kv *kv = machine;
    if (kv->released_store == NULL) {
        CHECK(!kv->lessor.leads); /* a running lessor would still point to the store's leases */
        kv_expire_backups(kv, true);
        kv->released_store = kv->store;
        kv->store = store_new_placeholder(kv->released_store);
        kv->store_number++;
        kv->changes_seen = store_change_count(kv->store);
        watch_registry_store_replaced(kv->watch_registry, kv->store);
    }
    uint64_t slowdown = kv->time->memory.overflows ? MEMORY_OVERFLOW_SLOWDOWN : 1;
    if (!store_free_step(kv->released_store, RELEASE_STEP_VISITS / slowdown)) return false;
    kv->released_store = NULL;
    return true;
}

const struct replog_machine kv_machine = {
    .apply = apply_entry,
    .respond = kv_on_response,
    .snapshot = {.state_bytes = kv_on_state_bytes,
                 .estimate = kv_on_snapshot_estimate,
                 .begin = kv_snapshot_begin,
                 .next = kv_snapshot_next,
                 .end = kv_snapshot_end},
    .restore = {.release = kv_release,
                .begin = kv_load_begin,
                .chunk = kv_load_chunk,
                .finish = kv_load_finish,
                .commit = kv_load_commit,
                .abort = kv_load_abort},
    .commands = {.decode = kv_decode,
                 .decoded_bytes = sizeof(struct command),
                 .before_append = kv_before_append,
                 .check_on_full_disk = kv_check_on_full_disk,
                 .cost = apply_command_cost,
                 .worst_case = kv_worst_case,
                 .prefetch = apply_prefetch,
                 .is_complete = apply_revoke_is_complete},
    .requests = {.submit = lease_requests_add,
                 .leadership_checked = lease_requests_leadership_checked,
                 .receive = kv_on_message,
                 .fail_all = lease_requests_reject_all},
    .hooks = {.attach = kv_attach,
              .proposals_abandoned = lease_requests_deposed,
              .tick = lease_requests_expire,
              .before_flush = kv_before_flush,
              .after_step = kv_after_step,
              .leader_changed = lease_requests_resend,
              .after_replay = kv_after_replay,
              .deadline = kv_deadline},
    .authorize_change = kv_authorize_change,
    .check_memory = memory_policy_check,
};
