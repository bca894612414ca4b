#include "kv/kv.h"

#include "kv/kv_internal.h"

/* ---- results ---- */

void kv_outcome_free(struct kv_outcome *outcome)
{
    if (outcome == NULL) return;
    txn_response_unref(&outcome->response);
    arena_free(&outcome->arena);
    mem_free(outcome);
}

void kv_add_result(struct kv *kv, const struct kv_result *result)
{
    struct kv_results *results = &kv->results;
    MEM_APPEND(results->items, results->count, results->capacity, *result);
}

static void kv_results_clear(struct kv_results *results)
{
    for (uint32_t i = 0; i < results->count; i++) kv_outcome_free(results->items[i].outcome);
    results->count = 0;
}

enum error kv_propose(struct kv *kv, const struct command *command, struct replog_effects *effects)
{
    struct command own = *command;
    if (kv->users->enabled) own.user = users_root(kv->users);
    return replog_propose_own(kv->replog, command_encode(&own), effects);
}

void kv_drain_results(struct kv *kv, struct kv_results *results)
{
    kv_results_clear(results);
    struct kv_results drained = kv->results;
    kv->results = *results;
    *results = drained;
}

void kv_results_free(struct kv_results *results)
{
    kv_results_clear(results);
    mem_free(results->items);
    *results = (struct kv_results){0};
}

void kv_observe(struct kv *kv, const struct kv_observer *observer)
{
    kv->observer = *observer;
}

/* ---- reading the state ---- */

const struct store *kv_store(const struct kv *kv)
{
    return kv->store;
}

struct watch_registry *kv_watch_registry(const struct kv *kv)
{
    return kv->watch_registry;
}

uint64_t kv_hash_seed(const struct kv *kv)
{
    return random_mix(kv->replog_config->raft.seed);
}

const struct alarms *kv_alarms(const struct kv *kv)
{
    return &kv->alarms;
}

const struct backup_registry *kv_backups(const struct kv *kv)
{
    return &kv->backups;
}

const struct prefix_quotas *kv_prefix_quotas(const struct kv *kv)
{
    return &kv->prefix_quotas;
}

enum error kv_last_error(const struct kv *kv)
{
    return kv->last_error;
}

bool kv_awaits_jump(const struct kv *kv)
{
    return kv->jump_distance != 0;
}

struct users *kv_users(const struct kv *kv)
{
    return kv->users;
}

/* ---- callers, lease IDs and status ---- */

uint64_t kv_requester(const struct caller *caller)
{
    return caller->user != 0 ? caller->user : REPLOG_ANONYMOUS;
}

struct caller kv_caller_of(uint64_t requester)
{
    return (struct caller){.user = requester == REPLOG_ANONYMOUS ? 0 : requester, .quiet = true};
}

bool kv_is_compacting(const struct kv *kv)
{
    return kv->compaction_pending;
}

uint64_t kv_new_lease_id(const struct kv *kv, uint64_t count)
{
    /* Don't use raft.seed as an input. That seed must stay secret, and clients could recover it from the lease IDs that
       they see. */
    uint64_t incarnation_hash = random_mix(kv->replog_config->raft.self ^ random_mix(kv->replog_config->incarnation));
    return (random_mix(incarnation_hash + count) & INT64_MAX) | KV_NEW_LEASE_ID_MIN;
}

struct kv_status kv_status(const struct kv *kv)
{
    return (struct kv_status){
        .history_bytes_budget = replog_machine_number(kv->replog),
        .early_compactions = kv->retention.early_count,
        .early_bound = kv->retention.early_bound,
        .prefix_quota_rejections = kv->prefix_quota_rejections,
        .leases_expired = kv->lessor.expired,
        .leases_renewed = kv->lessor.renewed,
        .memory_limit_bytes = kv->memory.measured.limit_bytes,
        .memory_used_bytes = kv->memory.used_bytes,
        .memory_overflow_bytes = kv->memory.measured.overflow_bytes,
        .memory_is_full = kv->time->memory.level >= MEMORY_FULL,
    };
}

/* ---- views ---- */

void kv_view_open(struct kv *kv, store_revision revision, struct kv_view *out)
{
    struct kv_views *views = &kv->views;
    uint32_t slot = 0;
    while (slot < views->count && views->slots[slot].state != VIEW_UNUSED) slot++;
    if (slot == views->count) {
        MEM_GROW(views->slots, views->count, views->capacity);
        views->count++;
    }
    views->slots[slot] = (struct view_slot){.state = VIEW_PINNED,
                                            .revision = revision,
                                            .pin = store_pin(kv->store, revision),
                                            .store_number = kv->store_number,
                                            .compacted_bytes = store_compacted_bytes_at(kv->store, revision)};
    *out = (struct kv_view){.revision = revision, .slot = slot};
}

static bool view_is_valid(const struct kv *kv, const struct view_slot *slot)
{
    if (slot->state != VIEW_PINNED || slot->store_number != kv->store_number) return false;
    return store_compacted_bytes(kv->store) <= slot->compacted_bytes + KV_VIEW_BYTES_MAX;
}

uint64_t kv_store_number(const struct kv *kv)
{
    return kv->store_number;
}

const struct store *kv_view_store(const struct kv *kv, const struct kv_view *view)
{
    return view_is_valid(kv, &kv->views.slots[view->slot]) ? kv->store : NULL;
}

static void view_unpin(struct kv *kv, struct view_slot *slot, enum view_state next)
{
    if (slot->state == VIEW_PINNED && slot->store_number == kv->store_number) {
        store_unpin(kv->store, slot->pin);
        kv->compaction_pending = true; /* compaction can now free the versions that this view had pinned */
    }
    slot->state = next;
}

void kv_view_close(struct kv *kv, const struct kv_view *view)
{
    struct kv_views *views = &kv->views;
    view_unpin(kv, &views->slots[view->slot], VIEW_UNUSED);
    while (views->count > 0 && views->slots[views->count - 1].state == VIEW_UNUSED) views->count--;
}

void kv_expire_views(struct kv *kv)
{
    for (uint32_t i = 0; i < kv->views.count; i++) {
        struct view_slot *slot = &kv->views.slots[i];
        if (slot->state != VIEW_PINNED || slot->revision >= store_compacted_revision(kv->store)) continue;
        if (!view_is_valid(kv, slot)) view_unpin(kv, slot, VIEW_EXPIRED);
    }
}
