#include "backup/etcd_import/etcd_rules.h"

#include <sys/param.h>

#include "kv/permissions.h"
#include "kv/quota.h"
#include "store/store_leases.h"

/* Returns the verdict of a check that only some releases make. */
static enum etcd_verdict in_some_releases(enum etcd_verdict verdict)
{
    return MIN(verdict, ETCD_UNCERTAIN);
}

static enum etcd_verdict stricter_of(enum etcd_verdict a, enum etcd_verdict b)
{
    return MAX(a, b);
}

/* ---- permissions ---- */

static bool sender_is_admin(const struct etcd_rules_input *input)
{
    return input->sender != NULL && user_has_role(input->sender, bytes_of_string(USERS_ROOT));
}

static enum etcd_verdict judge_range_access(const struct etcd_rules_input *input, enum permission_type needed,
                                            struct bytes key, struct bytes range_end)
{
    if (input->sender == NULL || input->has_old_auth_revision) return ETCD_REJECTS;
    if (sender_is_admin(input)) return ETCD_ACCEPTS;

    struct range_span span = range_span_of(key, range_end);
    if (range_span_is_empty(&span)) return ETCD_UNCERTAIN;

    struct users *users = kv_users(input->kv);
    struct caller caller = {.user = input->sender->id, .quiet = true};
    enum error error = needed == PERMISSION_READ ? permissions_check_read(users, &caller, key, range_end)
                                                 : permissions_check_write(users, &caller, key, range_end);
    if (error != ERR_OK) return ETCD_REJECTS;

    /* When etcd looks up a range, an inverted permission can hide other permissions. */
    return !span.one && input->has_inverted_permission ? ETCD_UNCERTAIN : ETCD_ACCEPTS;
}

static enum etcd_verdict judge_key_access(const struct etcd_rules_input *input, enum permission_type needed,
                                          struct bytes key)
{
    return judge_range_access(input, needed, key, bytes_of(NULL, 0));
}

/* Whoever revokes a lease, or adds a key to it, needs write permission for the keys that the lease has. */
static enum etcd_verdict judge_lease_access(const struct etcd_rules_input *input, uint64_t id)
{
    const struct lease *lease = id == 0 ? NULL : store_lease_find(kv_store(input->kv), id);
    if (lease == NULL || lease->key_count == 0) return ETCD_ACCEPTS;
    if (input->sender == NULL) return ETCD_REJECTS;
    if (input->has_old_auth_revision) return sender_is_admin(input) ? ETCD_UNCERTAIN : ETCD_REJECTS;

    struct caller caller = {.user = input->sender->id, .quiet = true};
    return permissions_check_lease_write(kv_users(input->kv), &caller, lease) == ERR_OK ? ETCD_ACCEPTS : ETCD_REJECTS;
}

/* Judges what a put needs besides write permission for its key. */
static enum etcd_verdict judge_put_options(const struct etcd_rules_input *input, const struct put_request *put)
{
    enum etcd_verdict verdict = judge_lease_access(input, put->lease);
    return put->want_previous ? stricter_of(verdict, judge_key_access(input, PERMISSION_READ, put->key)) : verdict;
}

static enum etcd_verdict judge_delete_access(const struct etcd_rules_input *input, const struct delete_request *delete)
{
    enum etcd_verdict verdict = judge_range_access(input, PERMISSION_WRITE, delete->key, delete->range_end);
    if (!delete->want_previous) return verdict;
    return stricter_of(verdict, judge_range_access(input, PERMISSION_READ, delete->key, delete->range_end));
}

static enum etcd_verdict judge_txn_access(const struct etcd_rules_input *input, const struct txn *txn);

static enum etcd_verdict judge_op_access(const struct etcd_rules_input *input, const struct txn_op *op)
{
    switch (op->kind) {
    case TXN_RANGE:
        return in_some_releases(judge_range_access(input, PERMISSION_READ, op->range.key, op->range.range_end));
    case TXN_PUT:
        return stricter_of(judge_key_access(input, PERMISSION_WRITE, op->put.key),
                           in_some_releases(judge_put_options(input, &op->put)));
    case TXN_DELETE:
        return judge_delete_access(input, &op->delete);
    case TXN_NESTED:
        break;
    }
    return in_some_releases(judge_txn_access(input, &op->nested));
}

static enum etcd_verdict judge_txn_access(const struct etcd_rules_input *input, const struct txn *txn)
{
    enum etcd_verdict verdict = ETCD_ACCEPTS;
    for (uint32_t i = 0; i < txn->compare_count; i++) {
        const struct txn_compare *compare = &txn->compares[i];
        verdict = stricter_of(verdict, judge_range_access(input, PERMISSION_READ, compare->key, compare->range_end));
    }
    for (uint32_t i = 0; i < txn->success_count; i++)
        verdict = stricter_of(verdict, judge_op_access(input, &txn->success[i]));
    for (uint32_t i = 0; i < txn->failure_count; i++)
        verdict = stricter_of(verdict, judge_op_access(input, &txn->failure[i]));
    return verdict;
}

static enum etcd_verdict judge_command_access(const struct etcd_rules_input *input, const struct command *command)
{
    if (!kv_users(input->kv)->enabled) return ETCD_ACCEPTS;

    switch (command->kind) {
    case COMMAND_PUT:
        return stricter_of(judge_key_access(input, PERMISSION_WRITE, command->put.key),
                           judge_put_options(input, &command->put));
    case COMMAND_DELETE:
        return judge_delete_access(input, &command->delete);
    case COMMAND_TXN:
        return judge_txn_access(input, &command->txn);
    case COMMAND_LEASE_REVOKE:
        return judge_lease_access(input, command->revoke);
    case COMMAND_USERS:
        return sender_is_admin(input) ? ETCD_ACCEPTS : ETCD_REJECTS;
    default: /* etcd authorizes grants, compactions and alarms before it logs them, if at all */
        return ETCD_ACCEPTS;
    }
}

/* ---- alarms ---- */

static bool ops_have_own_put(const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_PUT) return true;
    }
    return false;
}

static enum etcd_verdict judge_alarms(const struct etcd_rules_input *input, const struct command *command)
{
    const struct alarms *alarms = kv_alarms(input->kv);
    if (alarms_check(alarms, command) == ERR_OK) return ETCD_ACCEPTS;
    if (input->had_both_alarms) return ETCD_UNCERTAIN;
    if (command->kind != COMMAND_TXN || alarms_any(alarms, ALARM_CORRUPT)) return ETCD_REJECTS;

    const struct txn *txn = &command->txn;
    bool has_own_put =
        ops_have_own_put(txn->success, txn->success_count) || ops_have_own_put(txn->failure, txn->failure_count);
    return has_own_put ? ETCD_REJECTS : ETCD_UNCERTAIN;
}

enum etcd_verdict etcd_rules_judge(const struct etcd_rules_input *input, const struct command *command)
{
    enum etcd_verdict access = judge_command_access(input, command);
    /* Older releases check no permission while an alarm is raised. */
    if (kv_alarms(input->kv)->count > 0) access = in_some_releases(access);
    return stricter_of(access, judge_alarms(input, command));
}
