#include "kv/check_command.h"

#include "store/store_leases.h"

/* ---- alarms ---- */

enum error alarms_check(const struct alarms *alarms, const struct command *command)
{
    if (alarms->count == 0) return ERR_OK;
    bool changes = command->kind != COMMAND_ALARM && command->kind != COMMAND_LEASE_CHECKPOINT &&
                   command->kind != COMMAND_HISTORY_BUDGET && command->kind != COMMAND_CLOCK &&
                   command->kind != COMMAND_USERS && command->kind != COMMAND_BACKUP_EVENT;
    if (changes && alarms_any(alarms, ALARM_CORRUPT)) return ERR_DIVERGED;
    return command_may_grow(command) && alarms_any(alarms, ALARM_NO_SPACE) ? ERR_QUOTA : ERR_OK;
}

/* ---- rights ---- */

struct authorization {
    struct users *users;
    const struct store *store;
    const struct caller *caller;
    uint64_t lease; /* the lease that was checked last, because many puts may name the same lease with many keys */
};

/* A put that names a lease also needs the permission for the lease's other keys. Otherwise a user could attach a key to
   a lease that the user may not revoke. */
static enum error authorize_put(struct authorization *check, const struct put_request *put)
{
    struct bytes none = bytes_of(NULL, 0);
    enum error error = users_check_write(check->users, check->caller, put->key, none);
    if (error == ERR_OK && put->lease != 0 && put->lease != check->lease) {
        error = users_check_lease_write(check->users, check->caller, store_lease_find(check->store, put->lease));
        check->lease = put->lease;
    }
    if (error == ERR_OK && put->want_previous) error = users_check_read(check->users, check->caller, put->key, none);
    return error;
}

static enum error authorize_delete(struct authorization *check, const struct delete_request *delete)
{
    enum error error = users_check_write(check->users, check->caller, delete->key, delete->range_end);
    if (error != ERR_OK || !delete->want_previous) return error;
    return users_check_read(check->users, check->caller, delete->key, delete->range_end);
}

static enum error authorize_txn(struct authorization *check, const struct txn *txn);

static enum error authorize_ops(struct authorization *check, const struct txn_op *ops, uint32_t count)
{
    enum error error = ERR_OK;
    for (uint32_t i = 0; error == ERR_OK && i < count; i++) {
        const struct txn_op *op = &ops[i];
        switch (op->kind) {
        case TXN_RANGE:
            error = users_check_read(check->users, check->caller, op->range.key, op->range.range_end);
            break;
        case TXN_PUT:
            error = authorize_put(check, &op->put);
            break;
        case TXN_DELETE:
            error = authorize_delete(check, &op->delete);
            break;
        case TXN_NESTED:
            error = authorize_txn(check, &op->nested);
            break;
        }
    }
    return error;
}

static enum error authorize_txn(struct authorization *check, const struct txn *txn)
{
    enum error error = ERR_OK;
    for (uint32_t i = 0; error == ERR_OK && i < txn->compare_count; i++) {
        error = users_check_read(check->users, check->caller, txn->compares[i].key, txn->compares[i].range_end);
    }
    if (error == ERR_OK) error = authorize_ops(check, txn->success, txn->success_count);
    if (error == ERR_OK) error = authorize_ops(check, txn->failure, txn->failure_count);
    return error;
}

enum error users_check(struct users *users, const struct store *store, const struct caller *caller,
                       const struct command *command)
{
    if (!users->enabled) return ERR_OK;
    struct authorization check = {.users = users, .store = store, .caller = caller};
    switch (command->kind) {
    case COMMAND_PUT:
        return authorize_put(&check, &command->put);
    case COMMAND_DELETE:
        return authorize_delete(&check, &command->delete);
    case COMMAND_TXN: /* an empty transaction needs no user, but bad credentials are refused */
        if (users_has_stale_token(users, caller)) return ERR_OLD_TOKEN;
        return caller->problem != ERR_OK ? caller->problem : authorize_txn(&check, &command->txn);
    case COMMAND_LEASE_GRANT:
        return users_identify(users, caller);
    case COMMAND_LEASE_REVOKE:
        return users_check_lease_write(users, caller, store_lease_find(store, command->revoke));
    case COMMAND_COMPACT:
    case COMMAND_ALARM:
        return users_check_admin(users, caller);
    case COMMAND_BACKUP_EVENT: /* whoever could make a backup may report one */
        return backup_event_forgets(&command->backup_event) ? users_check_admin(users, caller)
                                                            : users_check_read_all(users, caller);
    case COMMAND_USERS: /* any login may bring the secret */
        return command->users.kind == USERS_SECRET ? ERR_OK : users_check_admin(users, caller);
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_LEASE_CHECKPOINT:
        break;
    }
    return ERR_OK;
}
