/*
 * kv_proposal.c - the checks that a command passes before it enters the log: on the member that receives the request,
 * and then on the leader.
 *
 * They may depend on one member's state, such as its memory, since a rejected command reaches no other member. Whatever
 * is checked when a command is applied must be deterministic, and is in apply_command.c.
 */
#include "kv/kv_internal.h"
#include "kv/memory_policy.h"
#include "kv/quota.h"

/* The limit on txn_stored_bytes is 1/STORED_BYTES_SHARE of the memory limit, within these bounds. */
#define STORED_BYTES_SHARE 32u
#define STORED_BYTES_LIMIT_MIN (16u * 1024 * 1024)
#define STORED_BYTES_LIMIT_MAX (64u * 1024 * 1024)

bool kv_txn_is_too_expensive(const struct kv *kv, const struct txn *txn)
{
    uint64_t bytes = txn_stored_bytes(kv->store, txn);
    if (bytes <= STORED_BYTES_LIMIT_MIN) return false;
    uint64_t limit_bytes = kv_status(kv).memory_limit_bytes;
    return bytes > STORED_BYTES_LIMIT_MAX || (limit_bytes > 0 && bytes > limit_bytes / STORED_BYTES_SHARE);
}

/* ---- on the member that receives the request ---- */

enum error kv_prepare_proposal(const struct kv *kv, const struct caller *caller, struct entry **entry, uint64_t *work)
{
    *work = 0;
    if (entry_type_of(*entry) != ENTRY_COMMAND) return permissions_check_admin(kv->users, caller);
    if (!kv->users->enabled && !caller->needs_login && command_is_plain_put(*entry)) return ERR_OK;
    struct arena arena = {.chunks = NULL};
    struct command command;
    enum error error = command_decode(*entry, &arena, &command);
    if (error == ERR_OK) error = permissions_check_command(kv->users, kv->store, caller, &command);
    if (error == ERR_OK) error = quota_check_caller(kv, caller, &command);
    command.user = kv->users->enabled ? caller->user : command.kind == COMMAND_LEASE_GRANT ? caller_owner(caller) : 0;
    if (error == ERR_OK) *work = apply_command_cost(kv, &command);
    if (error == ERR_OK && command.user != 0) {
        if (command_bytes(&command) > ENTRY_PAYLOAD_BYTES_MAX) {
            error = ERR_TOO_LARGE;
        } else {
            struct entry *attributed = command_encode(&command);
            entry_unref(*entry);
            *entry = attributed;
        }
    }
    arena_free(&arena);
    return error;
}

/* ---- on the leader ---- */

/* A new key takes at least this much of an entry, as a put in a transaction (command.h). */
#define ENTRY_BYTES_PER_KEY_MIN 19u

/* Unapplied entries can add no more to the live keys and values than their own size, since a copy stays with its key. A
   transaction puts each key once, so it copies these bytes at most once. A lease revoke needs no bound: each key is
   deleted once, so all revokes together cost less than the puts did. */
struct replog_cost kv_worst_case(void *machine, const struct entry *entry, uint64_t unapplied_bytes)
{
    struct kv *kv = machine;
    struct replog_cost cost = {.work = 0};
    if (command_is_plain_put(entry)) return cost;

    struct command command;
    struct txn_op op;
    struct txn txn;
    struct txn_reach reach = {.copy_count = 0};
    if (command_decode(entry, &kv->command_arena, &command) != ERR_OK) return cost;
    if (command_as_txn(&command, &op, &txn)) txn_add_reach(&txn, &reach);
    if (reach.copy_count + reach.visits_per_key == 0 || !apply_is_permitted(kv, &command)) return cost;

    cost.work = txn_visits(kv->store, &txn) + reach.visits_per_key * (unapplied_bytes / ENTRY_BYTES_PER_KEY_MIN);
    if (reach.copy_count > 0) cost.growth_bytes = txn_stored_bytes(kv->store, &txn) + unapplied_bytes;
    return cost;
}

/* A delete's entry may be this much larger than what it deletes. That covers a few compares beside a small key. */
#define DELETE_OVERHEAD_BYTES_MAX 4096u

struct deletion {
    const struct store *store;
    uint64_t bytes; /* of the keys and values */
};

static void deletion_add(void *user, const struct txn_op *op)
{
    struct deletion *deletion = user;
    struct range_span span = range_span_of(op->delete.key, op->delete.range_end);
    const struct store_record *record;
    if (span.one) {
        if (store_get(deletion->store, span.first, 0, &record) == ERR_OK)
            deletion->bytes += store_payload_bytes(record);
    } else if (!range_span_is_empty(&span)) {
        deletion->bytes += store_totals(deletion->store, span.first, span.end).bytes;
    }
}

/* Returns true if the transaction, which has no puts, would now delete about as much as its entry takes, or more. */
static bool txn_frees_space(const struct store *store, const struct txn *txn, const struct entry *entry)
{
    struct deletion deletion = {.store = store};
    txn_visit_writes(store, txn, deletion_add, &deletion);
    return deletion.bytes > 0 && deletion.bytes + DELETE_OVERHEAD_BYTES_MAX >= entry->record_bytes;
}

/*
 * The log's last space is the only way out of a full disk. Once it is gone, not even the delete that would help can be
 * stored. So a command that can be repeated forever must not use it: a loop of deletes that find no key, or an
 * archiver that reports every 30 seconds for a weekend.
 *
 * What passes either uses something up (keys, leases, history), or comes from the leader or an operator.
 */
enum error kv_check_on_full_disk(void *machine, const struct entry *entry)
{
    struct kv *kv = machine;
    struct command command;
    if (command_decode(entry, &kv->command_arena, &command) != ERR_OK) return ERR_OK; /* kv_before_append rejects it */
    if (command_may_grow(&command)) return ERR_NO_SPACE;

    struct txn_op op;
    struct txn txn;
    bool passes = true;
    if (command_as_txn(&command, &op, &txn)) {
        /* The result tells whether keys exist, and finding it takes as long as the transaction's compares. */
        passes = apply_is_permitted(kv, &command) && !kv_txn_is_too_expensive(kv, &txn) &&
                 txn_frees_space(kv->store, &txn, entry);
    } else if (command.kind == COMMAND_LEASE_REVOKE) {
        passes = store_lease_find(kv->store, command.revoke) != NULL;
    } else if (command.kind == COMMAND_BACKUP_EVENT) {
        passes = command.backup_event.kind == BACKUP_EVENT_BACKUP_MADE || backup_event_forgets(&command.backup_event);
    } else if (command.kind == COMMAND_COMPACT) {
        /* Applying it would have the same result, even if this member is behind: a compaction is never undone. */
        if (command.compact <= kv->requested_compaction) return ERR_COMPACTED;
        passes = command.compact <= store_current_revision(kv->store);
    }
    return passes ? ERR_OK : ERR_NO_SPACE;
}

enum error kv_before_append(void *machine, const struct entry *entry, struct replog_effects *effects)
{
    struct kv *kv = machine;
    struct command command;
    if (command_decode(entry, &kv->command_arena, &command) != ERR_OK) return ERR_BAD_REQUEST;
    /* "Memory is full" instead of "permission denied" would tell a user that a key doesn't exist. The leader can't deny
       the command itself, because a grant may be committed that it hasn't applied yet. So applying the command does. */
    bool is_permitted = apply_is_permitted(kv, &command);
    enum error error = is_permitted ? memory_policy_check_command(kv, &command) : ERR_OK;
    /* The command may have waited behind many others since its member checked this. */
    if (error == ERR_OK && command.user != 0)
        error = quota_check_caller(kv, &(struct caller){.user = command.user}, &command);
    if (error != ERR_OK) return error;

    /* The member that received the transaction has checked this too, but its store may be far behind. */
    if (is_permitted && command.kind == COMMAND_TXN && kv_txn_is_too_expensive(kv, &command.txn)) return ERR_TOO_LARGE;

    /* A leader that has removed itself leaves a new secret to its successor, so that it isn't in its own files. */
    bool is_secret = command.kind == COMMAND_USERS && command.users.kind == USERS_SECRET;
    const struct configuration *members = replog_members(kv->replog);
    if (is_secret && configuration_find(members, kv->replog_config->raft.self) == NULL) return ERR_NO_LEADER;
    if (is_secret && !users_is_valid_secret(command.users.secret, members->revocation_count)) return ERR_BAD_REQUEST;

    bool revokes_tokens = command.kind == COMMAND_USERS && command.users.kind == USERS_REVOKE_TOKENS;
    if (revokes_tokens && members->release < USERS_REVOKE_TOKENS_RELEASE) return ERR_OLD_MEMBERS;

    if (command_kind_has(command.kind, COMMAND_CHANGES_KEYS)) log_clock_precede_change(kv, effects);
    return ERR_OK;
}
