/* kv_machine.c - creates the state machine, and passes the log's calls on to the other files. */
#include "kv/kv_internal.h"
#include "kv/log_clock.h"

/* ---- creation ---- */

struct kv *kv_new(const struct kv_config *config, struct logger *logger)
{
    struct kv *kv = mem_alloc_zero(sizeof *kv);
    kv->config = *config;
    kv->logger = logger;
    content_scrub_init(&kv->scrub, &config->content_scrub);
    kv->lease_requests.first_sequence = 1;
    kv->lease_requests.retry_at = TIME_NS_NEVER;
    kv->users = users_new();
    kv->disarmed_at = UINT64_MAX;
    return kv;
}

static void attach(void *machine, struct replog *log)
{
    struct kv *kv = machine;
    kv->log = log;
    kv->moment = replog_time(log);
    kv->log_settings = replog_settings(log);
    kv->store = store_new_seeded(kv_hash_seed(kv));
    kv->watch_registry = watch_registry_new(kv->store, kv_hash_seed(kv));
    replog_set_machine_number(log, KV_HISTORY_BYTES_BUDGET);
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
    }
    content_scrub_free(&kv->scrub);
    users_free(kv->users);
    buffer_free(&kv->times.marks);
    kv_results_free(&kv->results);
    mem_free(kv);
}

/* ---- calls from the log ---- */

static void kv_on_proposal(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    enum command_kind kind = kv->command.kind;
    bool may_change =
        kind == COMMAND_PUT || kind == COMMAND_DELETE || kind == COMMAND_TXN || kind == COMMAND_LEASE_REVOKE;
    if (may_change) log_clock_precede_change(kv, effects);
}

static void kv_on_answer(void *machine, const struct replog_answer *response)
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

static bool kv_on_read(void *machine, const struct entry *entry)
{
    struct kv *kv = machine;
    return command_decode(entry, &kv->command_arena, &kv->command) == ERR_OK;
}

static enum error kv_on_admit(const void *machine, uint64_t requester)
{
    const struct kv *kv = machine;
    struct caller caller = kv_caller_of(requester);
    return users_check_admin(kv->users, &caller);
}

static void kv_on_request(void *machine, const struct replog_event *event, struct replog_effects *effects)
{
    lease_requests_add(machine, event, effects);
}

static void kv_on_confirmed(void *machine, uint64_t request, bool leads, struct replog_effects *effects)
{
    if (leads) {
        lease_requests_confirmed(machine, request, effects);
    } else {
        lease_requests_unconfirmed(machine, request, effects);
    }
}

static void kv_on_message(void *machine, const struct peer_message *message, struct replog_effects *effects)
{
    if (message->type == PEER_MACHINE_REPLY) {
        lease_requests_on_reply(machine, message, effects);
    } else {
        lease_requests_on_message(machine, message, effects);
    }
}

static void kv_on_reject(void *machine, enum error error, struct replog_effects *effects)
{
    lease_requests_reject_all(machine, error, effects);
}

static void kv_on_disown(void *machine, struct replog_effects *effects)
{
    lease_requests_deposed(machine, effects);
}

static void kv_on_tick(void *machine, struct replog_effects *effects)
{
    lease_requests_expire(machine, effects);
}

static void kv_on_turn(void *machine, struct replog_effects *effects)
{
    log_clock_turn(machine, effects);
    retention_turn(machine, effects);
    lease_requests_propose_resets(machine, effects);
    lessor_flush(machine, effects);
}

static void kv_on_settle(void *machine, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct raft_status status;
    replog_consensus(kv->log, &status);
    lease_requests_follow(kv, &status, effects);
    if (kv->leases_settled_at == kv->moment->applied) return;
    kv->leases_settled_at = kv->moment->applied;
    lessor_settle(kv);
    lease_requests_settle(kv, effects);
}

static void kv_on_leader_changed(void *machine, struct replog_effects *effects)
{
    lease_requests_send_again(machine, effects);
}

/* History slots that are freed after each part of the log that is applied at recovery. */
#define RECOVERY_COMPACT_SLOTS 4096u

static void kv_on_recovered(void *machine)
{
    struct kv *kv = machine;
    if (kv->compaction_pending) kv->compaction_pending = store_compact_step(kv->store, RECOVERY_COMPACT_SLOTS);
}

static time_ns deadline(const void *machine)
{
    const struct kv *kv = machine;
    /* Some work is left that no event will trigger. */
    if (kv->compaction_pending) return kv->moment->now;
    time_ns lessor = lessor_deadline(kv), requests = lease_requests_deadline(kv);
    return lessor < requests ? lessor : requests;
}

static uint64_t state_bytes(const void *machine)
{
    const struct kv *kv = machine;
    return store_live_bytes(kv->store) + store_history_bytes(kv->store);
}

const struct replog_machine kv_machine = {
    .attach = attach,
    .read = kv_on_read,
    .precede = kv_on_proposal,
    .weigh = apply_weigh,
    .prefetch = apply_prefetch,
    .apply = apply_entry,
    .is_over = apply_lease_is_over,
    .response = kv_on_answer,
    .admit = kv_on_admit,
    .request = kv_on_request,
    .confirmed = kv_on_confirmed,
    .message = kv_on_message,
    .reject = kv_on_reject,
    .disown = kv_on_disown,
    .tick = kv_on_tick,
    .turn = kv_on_turn,
    .settle = kv_on_settle,
    .leader_changed = kv_on_leader_changed,
    .recovered = kv_on_recovered,
    .deadline = deadline,
    .bytes = state_bytes,
    .snapshot_begin = kv_snapshot_begin,
    .snapshot_next = kv_snapshot_next,
    .snapshot_end = kv_snapshot_end,
    .load_begin = kv_load_begin,
    .load_chunk = kv_load_chunk,
    .load_finish = kv_load_finish,
    .load_take = kv_load_take,
    .load_abandon = kv_load_abandon,
};
