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

static bool kv_before_append(void *machine, const struct entry *entry, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct command command;
    if (command_decode(entry, &kv->command_arena, &command) != ERR_OK) return false;

    enum command_kind kind = command.kind;
    bool may_change =
        kind == COMMAND_PUT || kind == COMMAND_DELETE || kind == COMMAND_TXN || kind == COMMAND_LEASE_REVOKE;
    if (may_change) log_clock_precede_change(kv, effects);
    return true;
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

static bool kv_decode(void *machine, const struct entry *entry, void *command)
{
    struct kv *kv = machine;
    return command_decode(entry, &kv->command_arena, command) == ERR_OK;
}

static enum error kv_on_admit(const void *machine, uint64_t requester)
{
    const struct kv *kv = machine;
    struct caller caller = kv_caller_of(requester);
    return users_check_admin(kv->users, &caller);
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
    .apply = apply_entry,
    .respond = kv_on_answer,
    .snapshot = {.state_bytes = state_bytes,
                 .begin = kv_snapshot_begin,
                 .next = kv_snapshot_next,
                 .end = kv_snapshot_end},
    .restore = {.begin = kv_load_begin,
                .chunk = kv_load_chunk,
                .finish = kv_load_finish,
                .commit = kv_load_take,
                .abort = kv_load_abandon},
    .commands = {.decode = kv_decode,
                 .decoded_bytes = sizeof(struct command),
                 .before_append = kv_before_append,
                 .cost = apply_weigh,
                 .prefetch = apply_prefetch,
                 .is_complete = apply_lease_is_over},
    .requests = {.submit = lease_requests_add,
                 .leadership_checked = kv_on_confirmed,
                 .receive = kv_on_message,
                 .fail_all = lease_requests_reject_all},
    .hooks = {.attach = attach,
              .proposals_abandoned = lease_requests_deposed,
              .tick = lease_requests_expire,
              .before_flush = kv_on_turn,
              .after_step = kv_on_settle,
              .leader_changed = lease_requests_send_again,
              .after_replay = kv_on_recovered,
              .deadline = deadline},
    .authorize_change = kv_on_admit,
};
