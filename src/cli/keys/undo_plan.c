#include "cli/keys/undo_plan.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "backup/key_pages.h"
#include "base/mem.h"
#include "cli/progress.h"

/* Within the default limits of Coracle and etcd. A transaction that is refused as too large is halved. */
#define TXN_STEPS_MAX 128u
#define TXN_BYTES_MAX (512u * 1024)
/* How often a transaction is sent if its outcome stays unknown. */
#define TXN_TRIES 5

/* ---- the plan ---- */

static struct bytes undo_copy_bytes(struct undo_plan *plan, ProtobufCBinaryData bytes)
{
    if (bytes.len == 0) return bytes_of(NULL, 0);
    return bytes_of(memcpy(arena_alloc(&plan->arena, bytes.len), bytes.data, bytes.len), bytes.len);
}

/* One of the two versions may be NULL. */
static void undo_plan_key(struct undo_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    bool is_same = then != NULL && now != NULL && then->lease == now->lease &&
                   bytes_equal(proto_bytes(then->value), proto_bytes(now->value));
    if (is_same || (now != NULL && plan->only_deleted)) {
        plan->unchanged_count++;
        return;
    }
    bool is_held = now != NULL && now->lease != 0 && !plan->includes_leased;
    const Mvccpb__KeyValue *version = then != NULL && !is_held ? then : now;
    MEM_GROW(plan->steps, plan->count, plan->capacity);
    plan->steps[plan->count++] = (struct undo_step){
        .action = is_held        ? UNDO_LEASE_HELD
                  : now == NULL  ? UNDO_PUT_BACK
                  : then == NULL ? UNDO_DELETE
                                 : UNDO_OVERWRITE,
        .key = undo_copy_bytes(plan, version->key),
        .value = then != NULL ? undo_copy_bytes(plan, then->value) : bytes_of(NULL, 0),
        .lease = version->lease,
        .revision = now != NULL ? now->mod_revision : 0,
    };
}

static int compare_steps_by_lease(const void *a, const void *b)
{
    int64_t left = (*(struct undo_step *const *)a)->lease, right = (*(struct undo_step *const *)b)->lease;
    return left < right ? -1 : left > right;
}

/* The locks and elections of etcd and Coracle name their keys NAME/LEASE, with the lease in hexadecimal. */
static bool is_lock_key(const struct undo_step *step)
{
    char suffix[24];
    uint64_t magnitude = step->lease < 0 ? 0 - (uint64_t)step->lease : (uint64_t)step->lease;
    size_t size = (size_t)snprintf(suffix, sizeof suffix, "/%s%" PRIx64, step->lease < 0 ? "-" : "", magnitude);
    return step->key.size >= size && memcmp(step->key.data + step->key.size - size, suffix, size) == 0;
}

static bool undo_step_writes(const struct undo_step *step)
{
    return step->action == UNDO_PUT_BACK || step->action == UNDO_OVERWRITE || step->action == UNDO_DELETE;
}

static void undo_handle_expired_lease(const struct undo_plan *plan, struct undo_step *step)
{
    if (plan->drops_leases && !plan->includes_leased && is_lock_key(step)) {
        step->action = UNDO_LEASE_RELEASED; /* without a lease, it would block the lock for ever */
    } else if (plan->drops_leases) {
        step->lease = 0;
    } else {
        step->action = UNDO_LEASE_EXPIRED;
    }
}

/* Asks once for each lease that a key would get back. */
static bool check_leases(struct undo_plan *plan, struct session *session)
{
    struct undo_step **leased = mem_alloc((plan->count + 1) * sizeof *leased);
    size_t count = 0;
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_step *step = &plan->steps[i];
        if (step->lease != 0 && undo_step_writes(step) && step->action != UNDO_DELETE) leased[count++] = step;
    }
    qsort(leased, count, sizeof *leased, compare_steps_by_lease);
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = NULL;
    size_t i = 0;
    for (; i < count; i++) {
        if (request.id != leased[i]->lease) {
            request.id = leased[i]->lease;
            response = session_call(session, ETCD_LEASE_TIME_TO_LIVE, &request.base, 0);
        }
        if (response == NULL) break;
        if (response->ttl < 0) {
            undo_handle_expired_lease(plan, leased[i]);
        } else if (!plan->includes_leased) {
            leased[i]->action = UNDO_LEASE_RELEASED;
        }
    }
    mem_free(leased);
    return i == count;
}

bool undo_plan_build(struct undo_plan *plan, struct session *session)
{
    struct key_pages then = key_pages_of(session, plan->prefix, plan->then),
                     now = key_pages_of(session, plan->prefix, 0);
    then.archived = plan->archived;
    const Mvccpb__KeyValue *old, *present;
    while (key_pages_next_pair(&then, &now, &old, &present)) {
        key_pages_report(&then, &now, cli_observer(), "planning");
        undo_plan_key(plan, old, present);
    }
    observer_progress_end(cli_observer());
    plan->now = now.revision;
    bool good = !then.failed && !now.failed;
    key_pages_free(&then);
    key_pages_free(&now);
    return good && check_leases(plan, session);
}

/* ---- transactions ---- */

/* The parts of a transaction for one step. */
struct step_messages {
    Etcdserverpb__Compare compare;
    Etcdserverpb__RequestOp op;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__DeleteRangeRequest delete;
};

static void fill_messages(const struct undo_step *step, struct step_messages *out)
{
    *out = (struct step_messages){ETCDSERVERPB__COMPARE__INIT, ETCDSERVERPB__REQUEST_OP__INIT,
                                  ETCDSERVERPB__PUT_REQUEST__INIT, ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
    out->compare.key = out->put.key = out->delete.key = proto_binary(step->key);
    out->compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    out->compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    out->compare.mod_revision = step->revision;
    out->put.value = proto_binary(step->value);
    out->put.lease = step->lease;
    if (step->action == UNDO_DELETE) {
        out->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        out->op.request_delete_range = &out->delete;
    } else {
        out->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        out->op.request_put = &out->put;
    }
}

/* Returns ERR_PRECONDITION if one of the keys has changed. */
static enum error undo_send_txn(struct session *session, struct undo_step *const *steps, size_t count)
{
    struct step_messages messages[TXN_STEPS_MAX];
    Etcdserverpb__Compare *compares[TXN_STEPS_MAX];
    Etcdserverpb__RequestOp *ops[TXN_STEPS_MAX];
    for (size_t i = 0; i < count; i++) {
        fill_messages(steps[i], &messages[i]);
        compares[i] = &messages[i].compare;
        ops[i] = &messages[i].op;
    }
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.n_compare = request.n_success = count;
    request.compare = compares;
    request.success = ops;
    for (int tries = 1;; tries++) {
        const Etcdserverpb__TxnResponse *response = session_call(session, ETCD_TXN, &request.base, 0);
        if (response != NULL) return response->succeeded ? ERR_OK : ERR_PRECONDITION;
        enum error error = session_error(session);
        if ((error != ERR_TIMEOUT && error != ERR_LEADER_CHANGED) || tries == TXN_TRIES) return error;
    }
}

/* Looks at a key whose condition has failed. If it is as the step wants it, an earlier attempt has succeeded, or somebody
   else has done the same. */
static bool check_conflict(struct session *session, struct undo_step *step)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(step->key);
    const Etcdserverpb__RangeResponse *response = session_call(session, ETCD_RANGE, &request.base, 0);
    if (response == NULL) return false;
    const Mvccpb__KeyValue *now = response->n_kvs > 0 ? response->kvs[0] : NULL;
    bool has_version = now != NULL && now->lease == step->lease && bytes_equal(proto_bytes(now->value), step->value);
    if (step->action == UNDO_DELETE ? now != NULL : !has_version) step->action = UNDO_CONFLICT;
    return true;
}

/* If the steps can't be carried out together, they are halved, until the key in the way is found. */
static bool undo_apply_steps(struct undo_plan *plan, struct session *session, struct undo_step *const *steps,
                             size_t count)
{
    enum error error = undo_send_txn(session, steps, count);
    if (error == ERR_OK) {
        plan->done = (size_t)(steps[count - 1] - plan->steps) + 1;
        return true;
    }
    bool may_halve =
        error == ERR_PRECONDITION || error == ERR_LEASE_NOT_FOUND || error == ERR_TOO_LARGE || error == ERR_BAD_REQUEST;
    if (count > 1 && may_halve) {
        return undo_apply_steps(plan, session, steps, count / 2) &&
               undo_apply_steps(plan, session, steps + count / 2, count - count / 2);
    }
    if (error == ERR_TOO_LARGE) { /* without its condition it might fit, but could overwrite a newer value */
        steps[0]->action = UNDO_TOO_LARGE;
        return true;
    }
    if (error != ERR_LEASE_NOT_FOUND) return error == ERR_PRECONDITION && check_conflict(session, steps[0]);
    undo_handle_expired_lease(plan, steps[0]);
    return !undo_step_writes(steps[0]) || undo_apply_steps(plan, session, steps, 1);
}

bool undo_plan_step(struct undo_plan *plan, struct session *session)
{
    struct undo_step *steps[TXN_STEPS_MAX];
    size_t count = 0, bytes = 0, end = plan->done;
    for (; end < plan->count && count < TXN_STEPS_MAX; end++) {
        struct undo_step *step = &plan->steps[end];
        if (!undo_step_writes(step)) continue;
        bytes += 2 * step->key.size + step->value.size;
        if (count > 0 && bytes > TXN_BYTES_MAX) break;
        steps[count++] = step;
    }
    if (count > 0 && !undo_apply_steps(plan, session, steps, count)) return false;
    plan->done = end;
    return true;
}

void undo_plan_free(struct undo_plan *plan)
{
    mem_free(plan->steps);
    arena_free(&plan->arena);
}
