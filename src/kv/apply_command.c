/* apply_command.c - applies committed commands to the key-value state, deterministically. */
#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "kv/kv_internal.h"
#include "kv/quota.h"

/* Mixes a log entry's checksum (`chain`) and its result into the apply hash, which members compare to detect
   divergence. */
static uint64_t apply_hash_fold(uint64_t hash, uint32_t chain, const struct kv_result *result)
{
    hash = random_mix(hash ^ ((uint64_t)chain << 32) ^ (uint64_t)result->revision ^ (result->count << 63));
    if (result->count <= 1 && result->error == ERR_OK) return hash;
    /* Hash only whether there was an error, because error codes might differ between releases. */
    return random_mix(hash ^ (result->count << 1) ^ (result->error != ERR_OK));
}

/* ---- commands ---- */

/* Where a command's response is built, if a local client is waiting for it. */
struct response_sink {
    struct kv_outcome *outcome; /* NULL if no client waits */
    struct arena *arena;
    struct txn_response *response;
};

static struct response_sink response_sink(bool wanted)
{
    if (!wanted) return (struct response_sink){.outcome = NULL};
    struct kv_outcome *outcome = mem_alloc_zero(sizeof *outcome);
    return (struct response_sink){.outcome = outcome, .arena = &outcome->arena, .response = &outcome->response};
}

/* Moves the response into the result, or frees the response if the command failed. Takes references to the store
   records in the response, because the store might drop those records before the response is sent. */
static void response_sink_finish(struct response_sink *sink, struct kv_result *result)
{
    if (sink->outcome == NULL) return;
    if (result->error == ERR_OK) {
        txn_response_ref(sink->response);
        result->outcome = sink->outcome;
    } else {
        sink->outcome->response = (struct txn_response){.kind = TXN_NESTED};
        kv_outcome_free(sink->outcome);
    }
}

static void apply_put(struct store *store, const struct put_request *put, bool awaited, struct kv_result *result)
{
    const struct store_record *previous = NULL;
    if (put->lease == 0 && !put->want_previous && !put->keep_value && !put->keep_lease) {
        store_begin(store);
        store_put(store, put->key, put->value, 0, &previous);
        store_end(store);
        result->count = previous != NULL;
        return;
    }
    uint64_t keys_before = store_key_count(store);
    struct response_sink sink = response_sink(awaited && put->want_previous);
    result->error = txn_apply_put(store, put, sink.arena, sink.response);
    /* result->count goes into the apply hash, so every member must compute the same value. Derive it from the store's
       key count and not from the response, which exists only on the member that the client is connected to. */
    result->count = result->error == ERR_OK && store_key_count(store) == keys_before;
    response_sink_finish(&sink, result);
}

static void apply_delete(struct store *store, const struct delete_request *delete, bool awaited,
                         struct kv_result *result)
{
    uint64_t keys_before = store_key_count(store);
    struct response_sink sink = response_sink(awaited && delete->want_previous);
    result->error = txn_apply_delete(store, delete, sink.arena, sink.response);
    result->count = keys_before - store_key_count(store);
    response_sink_finish(&sink, result);
}

static void apply_txn(struct store *store, const struct txn *txn, bool awaited, struct kv_result *result)
{
    struct response_sink sink = response_sink(awaited);
    result->error = txn_apply(store, txn, sink.arena, sink.response);
    response_sink_finish(&sink, result);
}

static void apply_checkpoint(struct kv *kv, struct bytes items)
{
    struct reader reader = reader_of(items);
    while (reader_left(&reader) > 0) {
        uint64_t id = reader_u64(&reader);
        store_lease_checkpoint(kv->store, id, (int64_t)reader_u64(&reader));
        lessor_checkpointed(kv, id);
    }
}

static void apply_alarm(struct kv *kv, struct alarm alarm, bool raised, struct kv_result *result)
{
    if (!alarm_type_is_known(alarm.type)) return;
    bool changed = alarms_set(&kv->alarms, alarm, raised);
    result->count = changed || (raised && alarms_has(&kv->alarms, alarm));
    if (!changed) return;
    if (!raised && alarm.type == ALARM_NO_SPACE) kv->disarmed_at = store_change_count(kv->store);
    logger_warn(kv->logger, raised ? "alarm raised: writes are rejected until it is disarmed" : "alarm disarmed",
                "type=%s member=%016" PRIx64, alarm.type == ALARM_NO_SPACE ? "NOSPACE" : "CORRUPT", alarm.member);
}

static void apply_grant(struct kv *kv, const struct command *command, struct kv_result *result)
{
    uint64_t id = command->grant.id;
    result->error = store_lease_grant(kv->store, id, command->grant.ttl_s);
    if (result->error != ERR_OK) return;
    quota_charge_lease(kv, store_lease_find(kv->store, id), command->user);
    if (command->grant.key_bound) store_lease_bind(kv->store, id);
    lessor_granted(kv, id);
}

static enum error apply_revoke(struct kv *kv, uint64_t id, uint64_t *deleted)
{
    lessor_revoking(kv, id);
    const struct lease *lease = store_lease_find(kv->store, id);
    uint32_t owner = lease != NULL ? lease->owner : 0;
    uint64_t count = store_lease_count(kv->store);
    enum error error = store_lease_revoke(kv->store, id, deleted);
    shares_release(&kv->lease_shares, owner, count - store_lease_count(kv->store));
    if (error == ERR_OK) lessor_revoked(kv, id);
    return error;
}

/* Returns the message for the client. How much a prefix holds is shown only to a user who may read all of it. */
static struct kv_outcome *explain_prefix_quota(const struct kv *kv, const struct caller *caller,
                                               const struct prefix_quota_rejection *rejection)
{
    struct buffer end = {0}, text = {0};
    range_append_prefix_end(rejection->use.prefix, &end);
    bool may_read = permissions_check_read(kv->users, caller, rejection->use.prefix, buffer_bytes(&end)) == ERR_OK;
    prefix_quota_explain(rejection, may_read, &text);

    struct kv_outcome *outcome = mem_alloc_zero(sizeof *outcome);
    outcome->response.kind = TXN_NESTED;
    outcome->text = bytes_of(arena_copy(&outcome->arena, text.data, text.size), text.size);
    buffer_free(&end);
    buffer_free(&text);
    return outcome;
}

/* Returns true, and sets the result, if the command would exceed a prefix quota. */
static bool apply_rejects_for_prefix(struct kv *kv, const struct command *command, const struct caller *caller,
                                     bool awaited, struct kv_result *result)
{
    if (kv->prefix_quotas.count == 0 || !command_kind_has(command->kind, COMMAND_ADDS_DATA)) return false;

    struct txn_op op;
    struct txn txn;
    if (!command_as_txn(command, &op, &txn)) return false;
    struct prefix_quota_rejection rejection;
    if (!prefix_quotas_reject(&kv->prefix_quotas, kv->store, &txn, &rejection)) return false;

    PROBE(PREFIX_QUOTA_REJECTED);
    kv->prefix_quota_rejections++;
    result->error = ERR_PREFIX_QUOTA;
    if (awaited) result->outcome = explain_prefix_quota(kv, caller, &rejection);
    return true;
}

/* Clients may have seen revisions that a restore or a recovery has lost. Without a jump, they would take the next
   revisions of the same numbers for ones that they know, and miss those changes. */
static void apply_jump(struct kv *kv, time_ns wall_clock, store_revision distance)
{
    if (!store_jump(kv->store, wall_clock, distance)) {
        logger_warn(kv->logger, "revisions are ahead of the clock, so a later restore may use them again",
                    "revision=%" PRId64 " remedy=\"%s\"", store_current_revision(kv->store),
                    "give that restore a --bump-revision that takes it past this cluster's last revision");
    }
    watch_release_history(kv->watch_registry);
    revision_times_compact(&kv->times, store_compacted_revision(kv->store));
    kv->compaction_pending = true;
}

static struct caller apply_caller_of(const struct command *command)
{
    bool is_anonymous = command->user & CALLER_ORIGIN_BIT;
    return (struct caller){.user = is_anonymous ? 0 : command->user, .quiet = true};
}

/* A command creates at most one revision, and none unless its row in COMMAND_KINDS says so. */
static void check_new_revision(enum command_kind kind, store_revision before, store_revision after)
{
    if (after == before || kind == COMMAND_JUMP) return;
    CHECK(after == before + 1 && command_kind_has(kind, COMMAND_CHANGES_KEYS));
}

/* `awaited` is true if a local client is waiting for the response. */
static void apply_command(struct kv *kv, const struct command *command, bool awaited, struct kv_result *result)
{
    struct store *store = kv->store;
    result->error = alarms_check(&kv->alarms, command);
    struct caller caller = apply_caller_of(command);
    if (result->error == ERR_OK) result->error = permissions_check_command(kv->users, store, &caller, command);
    if (result->error != ERR_OK) return;
    if (apply_rejects_for_prefix(kv, command, &caller, awaited, result)) return;

    store_revision revision_before = store_current_revision(store);
    switch (command->kind) {
    case COMMAND_PUT:
        apply_put(store, &command->put, awaited, result);
        break;
    case COMMAND_DELETE:
        apply_delete(store, &command->delete, awaited, result);
        break;
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
        result->error = store_compact(store, command->compact);
        if (result->error == ERR_OK) kv->compaction_pending = true;
        if (result->error == ERR_OK) kv->retention.left_bytes = store_history_bytes(store);
        revision_times_compact(&kv->times, store_compacted_revision(store));
        break;
    case COMMAND_CLOCK:
        log_clock_apply(kv, command->clock);
        break;
    case COMMAND_JUMP:
        if (kv_awaits_jump(kv)) apply_jump(kv, command->jump_at, kv->jump_distance);
        kv->jump_distance = 0;
        break;
    case COMMAND_HISTORY_BUDGET:
        replog_set_machine_number(kv->replog, command->history_budget);
        break;
    case COMMAND_TXN:
        apply_txn(store, &command->txn, awaited, result);
        break;
    case COMMAND_LEASE_GRANT:
        apply_grant(kv, command, result);
        break;
    case COMMAND_LEASE_REVOKE:
        result->error = apply_revoke(kv, command->revoke, &result->count);
        break;
    case COMMAND_LEASE_CHECKPOINT:
        apply_checkpoint(kv, command->checkpoint);
        break;
    case COMMAND_ALARM:
        apply_alarm(kv, command->alarm_change.alarm, command->alarm_change.raised, result);
        break;
    case COMMAND_BACKUP_EVENT:
        result->error = backup_registry_apply(&kv->backups, &command->backup_event);
        break;
    case COMMAND_PREFIX_QUOTA:
        result->error = prefix_quotas_change(&kv->prefix_quotas, &command->prefix_quota);
        break;
    case COMMAND_USERS:
        result->error = users_change(kv->users, &command->users);
        break;
    }
    for (uint64_t id; (id = store_lease_next_keyless(store)) != 0;) apply_revoke(kv, id, NULL);
    result->revision = store_current_revision(store);
    check_new_revision(command->kind, revision_before, result->revision);
}

/* ---- entries ---- */

bool apply_is_permitted(const struct kv *kv, const struct command *command)
{
    struct caller caller = apply_caller_of(command);
    return permissions_check_command(kv->users, kv->store, &caller, command) == ERR_OK;
}

static uint64_t cost_as_txn(const struct kv *kv, const struct command *command)
{
    struct txn_op op;
    struct txn txn;
    if (!command_as_txn(command, &op, &txn) || !apply_is_permitted(kv, command)) return TXN_CHANGE_VISITS;
    return txn_visits(kv->store, &txn);
}

uint64_t apply_command_cost(const void *machine, const void *decoded)
{
    const struct kv *kv = machine;
    const struct command *command = decoded;
    switch (command->kind) {
    case COMMAND_PUT:
        return command->put.keep_value ? cost_as_txn(kv, command) : TXN_CHANGE_VISITS;
    case COMMAND_DELETE:
    case COMMAND_TXN:
        return cost_as_txn(kv, command);
    case COMMAND_LEASE_REVOKE: {
        const struct lease *lease = store_lease_find(kv->store, command->revoke);
        uint32_t keys = lease != NULL ? MIN(lease->key_count, LEASE_REVOKED_KEYS_MAX) : 0;
        return (1 + (uint64_t)keys) * TXN_CHANGE_VISITS;
    }
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_JUMP:
    case COMMAND_LEASE_GRANT:
    case COMMAND_LEASE_CHECKPOINT:
    case COMMAND_ALARM:
    case COMMAND_BACKUP_EVENT:
    case COMMAND_PREFIX_QUOTA:
    case COMMAND_USERS:
        break;
    }
    return TXN_CHANGE_VISITS;
}

void apply_prefetch(const void *machine, const struct entry *const *entries, unsigned count)
{
    const struct kv *kv = machine;
    struct bytes keys[STORE_PREFETCH_MAX];
    unsigned key_count = 0;
    for (unsigned i = 0; i < count && key_count < STORE_PREFETCH_MAX; i++) {
        keys[key_count] = command_first_key(entries[i]);
        if (keys[key_count].size > 0) key_count++;
    }
    if (key_count > 1) store_prefetch(kv->store, keys, key_count);
}

/* Returns the result of a COMMAND_COMPACT for its client, given the store's result. History that the cluster has
   dropped by itself would still exist in etcd, so a request to compact it succeeds, once (retention.h). */
static enum error apply_compaction_request(struct kv *kv, store_revision revision, enum error store_result)
{
    if (store_result != ERR_OK && store_result != ERR_COMPACTED) return store_result;
    if (revision <= kv->requested_compaction) return ERR_COMPACTED;
    kv->requested_compaction = revision;
    return ERR_OK;
}

/* One revoke command deletes only a limited number of the lease's keys (store/store_leases.h). While keys remain, this
   function returns false, and the leader proposes another revoke. */
bool apply_revoke_is_complete(const void *machine, uint64_t lease_id)
{
    const struct kv *kv = machine;
    const struct lease *lease = store_lease_find(kv->store, lease_id);
    return lease == NULL || !lease->is_revoking;
}

/* Fills *out with what the observer (kv_observe) needs to know from before the entry is applied. Returns false if the
   entry isn't reported to the observer. */
static bool apply_begin_observation(const struct kv *kv, const struct replog_entry *entry, struct kv_applied *out)
{
    if (kv->observer.applied == NULL || entry->identity.origin != kv->replog_config->raft.self) return false;
    const struct command *command = entry->command;
    bool revokes = command != NULL && command->kind == COMMAND_LEASE_REVOKE;
    *out = (struct kv_applied){.entry = entry,
                               .command = command,
                               .change_count = store_change_count(kv->store),
                               .is_current_incarnation = entry->identity.incarnation == kv->replog_config->incarnation,
                               .lease_was_revoking = revokes && !apply_revoke_is_complete(kv, command->revoke)};
    return command != NULL || entry->members != NULL;
}

static void apply_end_observation(const struct kv *kv, struct kv_applied *applied, enum error error)
{
    applied->error = error;
    applied->change_count = store_change_count(kv->store) - applied->change_count;
    kv->observer.applied(kv->observer.user, applied);
}

uint64_t apply_entry(void *machine, struct replog_entry *entry)
{
    struct kv *kv = machine;
    if (entry->is_recovery) apply_jump(kv, entry->recovered_at, STORE_RECOVERY_DISTANCE);
    struct kv_result result = {.revision = store_current_revision(kv->store)};
    struct kv_applied observed;
    bool is_observed = apply_begin_observation(kv, entry, &observed);
    if (entry->unreadable) result.error = ERR_CORRUPT_FILE;
    const struct command *command = entry->command;
    if (command != NULL) apply_command(kv, command, entry->awaited, &result);

    /* The hash covers the store's result of a compaction, and not the client's, which is derived from it below. */
    uint64_t hash = apply_hash_fold(entry->hash, entry->chain, &result);
    if (command != NULL) {
        if (command->kind == COMMAND_COMPACT)
            result.error = apply_compaction_request(kv, command->compact, result.error);
        bool revoked = command->kind == COMMAND_LEASE_REVOKE && result.error == ERR_OK;
        if (revoked && !apply_revoke_is_complete(kv, command->revoke)) {
            entry->waits_for = command->revoke;
        } else if (entry->awaited) {
            result.request = entry->request;
            kv_add_result(kv, &result);
        }
    }
    kv->last_error = result.error;
    if (is_observed) apply_end_observation(kv, &observed, result.error);
    if (!content_scrub_is_due(&kv->scrub, entry->index)) return hash;
    return random_mix(hash ^ content_scrub_step(&kv->scrub, kv->store, replog_dedup_digest(kv->replog)));
}
