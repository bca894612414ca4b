#include "plan/key_plan.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "client/blocking/key_pages.h"
#include "plan/kubernetes_object.h"

/* Of the 128 comparisons that Coracle and etcd allow by default, one is kept for the guard key. */
#define TXN_STEPS_MAX 127u
/* The maximum number of attempts for a transaction whose outcome is unknown. */
#define TXN_TRIES 5

/* ---- the plan ---- */

struct bytes key_plan_copy(struct key_plan *plan, struct bytes bytes)
{
    if (bytes.size == 0) return bytes_of(NULL, 0);
    return bytes_of(arena_copy(&plan->arena, bytes.data, bytes.size), bytes.size);
}

static int64_t version_bytes(const Mvccpb__KeyValue *version)
{
    return version != NULL ? (int64_t)(version->key.len + version->value.len) : 0;
}

void key_plan_compare_histories(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    /* A key that hasn't been written since the target revision must have been the same at that revision. */
    bool is_older = now != NULL && now->mod_revision <= plan->then;
    plan->has_other_history |= is_older && (then == NULL || then->mod_revision != now->mod_revision ||
                                            !bytes_equal(proto_bytes(then->value), proto_bytes(now->value)));
}

struct key_step *key_plan_list(struct key_plan *plan, struct bytes key, enum undo_action action)
{
    struct key_step step = {.action = action, .key = key_plan_copy(plan, key)};
    MEM_APPEND(plan->steps, plan->count, plan->capacity, step);
    return &plan->steps[plan->count - 1];
}

struct key_step *key_plan_key(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    bool is_same = then != NULL && now != NULL && then->lease == now->lease &&
                   bytes_equal(proto_bytes(then->value), proto_bytes(now->value));
    if (is_same) {
        plan->unchanged_count++;
        return NULL;
    }

    bool is_held = now != NULL && now->lease != 0 && !plan->includes_leased;
    const Mvccpb__KeyValue *version = then != NULL && !is_held ? then : now;
    enum undo_action action = is_held        ? UNDO_LEASE_HELD
                              : now == NULL  ? UNDO_RECREATE
                              : then == NULL ? UNDO_DELETE
                                             : UNDO_OVERWRITE;
    struct key_step *step = key_plan_list(plan, proto_bytes(version->key), action);
    if (then != NULL) step->value = key_plan_copy(plan, proto_bytes(then->value));
    if (now != NULL && plan->keeps_present_values) step->present_value = key_plan_copy(plan, proto_bytes(now->value));
    step->lease = version->lease;
    step->revision = now != NULL ? now->mod_revision : 0;
    step->growth_bytes = version_bytes(then) - version_bytes(now);
    return step;
}

static bool may_be_namespace(const Mvccpb__KeyValue *version)
{
    return version != NULL && kubernetes_may_be_namespace(proto_bytes(version->value));
}

/* If the key is that of Kubernetes' namespace kube-system, records the API server's prefix. Of nested prefixes the
   shortest counts, since configmaps/namespaces/kube-system is only a ConfigMap in a namespace called "namespaces". */
void key_plan_notice_kubernetes(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    struct bytes key = proto_bytes(then != NULL ? then->key : now->key);
    struct bytes ending = bytes_of_string("/" KUBERNETES_SYSTEM_NAMESPACE);
    if (key.size < ending.size || key.data[0] != '/') return;
    if (!bytes_equal(bytes_of(key.data + key.size - ending.size, ending.size), ending)) return;
    /* An application may keep a setting for each namespace, under keys of the same form. */
    if (!may_be_namespace(then) && !may_be_namespace(now)) return;

    struct bytes prefix = key_plan_copy(plan, bytes_of(key.data, key.size - ending.size + 1));
    if (plan->api_prefix.size == 0 || bytes_has_prefix(plan->api_prefix, prefix)) {
        plan->api_prefix = prefix;
        plan->second_api_prefix = bytes_of(NULL, 0); /* keys come in order, so it was nested too */
    } else if (!bytes_has_prefix(prefix, plan->api_prefix)) {
        plan->second_api_prefix = prefix;
    }
}

void key_plan_ordinary_key(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now)
{
    if (now != NULL && plan->only_deleted) {
        plan->unchanged_count++;
    } else {
        key_plan_key(plan, then, now);
    }
}

static int compare_steps_by_lease(const void *a, const void *b)
{
    int64_t left = (*(struct key_step *const *)a)->lease, right = (*(struct key_step *const *)b)->lease;
    return left < right ? -1 : left > right;
}

/* Returns true if the key has the form NAME/LEASE, with its own lease ID in hexadecimal. The locks and elections of
   etcd and Coracle name their keys that way. */
static bool is_lock_key(const struct key_step *step)
{
    char suffix[24];
    uint64_t magnitude = step->lease < 0 ? 0 - (uint64_t)step->lease : (uint64_t)step->lease;
    size_t size = (size_t)snprintf(suffix, sizeof suffix, "/%s%" PRIx64, step->lease < 0 ? "-" : "", magnitude);
    return step->key.size >= size && memcmp(step->key.data + step->key.size - size, suffix, size) == 0;
}

bool key_step_writes(const struct key_step *step)
{
    return step->action == UNDO_RECREATE || step->action == UNDO_OVERWRITE || step->action == UNDO_DELETE;
}

size_t key_plan_change_count(const struct key_plan *plan)
{
    size_t count = 0;
    for (size_t i = 0; i < plan->count; i++) count += key_step_writes(&plan->steps[i]);
    return count;
}

static void undo_handle_expired_lease(const struct key_plan *plan, struct key_step *step)
{
    if (plan->drops_leases && !plan->includes_leased && is_lock_key(step)) {
        step->action = UNDO_LEASE_RELEASED; /* without a lease, the key would hold the lock forever */
    } else if (plan->drops_leases) {
        step->lease = 0;
    } else {
        step->action = UNDO_LEASE_EXPIRED;
    }
}

/* Checks whether the leases of the old versions still exist, with one request per lease, and adjusts the steps. */
bool key_plan_check_leases(struct key_plan *plan, struct session *session)
{
    struct key_step **leased = mem_alloc((plan->count + 1) * sizeof *leased);
    size_t count = 0;
    for (size_t i = 0; i < plan->count; i++) {
        struct key_step *step = &plan->steps[i];
        if (step->lease != 0 && key_step_writes(step) && step->action != UNDO_DELETE) leased[count++] = step;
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

bool key_plan_build(struct key_plan *plan, struct session *session)
{
    struct key_pages then = (plan->is_exact ? key_pages_of_key : key_pages_of)(session, plan->prefix, plan->then),
                     now = (plan->is_exact ? key_pages_of_key : key_pages_of)(session, plan->prefix, 0);
    then.archived = plan->archived;
    const Mvccpb__KeyValue *old, *present;
    while (key_pages_next_pair(&then, &now, &old, &present)) {
        key_pages_report(&then, &now, plan->observer, "planning");
        key_plan_compare_histories(plan, old, present);
        key_plan_notice_kubernetes(plan, old, present);
        if (plan->api_prefix.size == 0) key_plan_ordinary_key(plan, old, present);
    }
    observer_progress_end(plan->observer);
    plan->cluster_id = now.cluster_id;
    plan->now = now.revision;
    bool good = !then.failed && !now.failed;
    key_pages_free(&then);
    key_pages_free(&now);

    if (plan->api_prefix.size > 0) plan->count = plan->unchanged_count = 0;
    return good && key_plan_check_leases(plan, session);
}

void key_plan_free(struct key_plan *plan)
{
    mem_free(plan->steps);
    arena_free(&plan->arena);
}

/* ---- transactions ---- */

void key_step_operation(const struct key_step *step, struct undo_operation *out)
{
    *out = (struct undo_operation){ETCDSERVERPB__REQUEST_OP__INIT, ETCDSERVERPB__PUT_REQUEST__INIT,
                                   ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
    out->put.key = out->delete.key = proto_binary(step->key);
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

/* Returns `out`. */
static Etcdserverpb__Compare *require_revision(struct bytes key, store_revision revision, Etcdserverpb__Compare *out)
{
    etcdserverpb__compare__init(out);
    out->key = proto_binary(key);
    out->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    out->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    out->mod_revision = revision;
    return out;
}

/* Applies the steps in one transaction, and retries if the outcome is unknown. Returns ERR_PRECONDITION if one of the
   keys has changed since planning, and ERR_WRONG_CLUSTER if the session has failed over to another cluster.

   A rehearsal has no conditions, and has the steps, without their values, in the branch that is then never taken.
   Coracle and etcd check permissions and alarms for both branches. */
static enum error undo_send_txn(const struct key_plan *plan, struct session *session, struct key_step *const *steps,
                                size_t count)
{
    bool rehearses = plan->rehearses;
    struct undo_operation operations[TXN_STEPS_MAX];
    Etcdserverpb__Compare conditions[TXN_STEPS_MAX + 1], *compares[TXN_STEPS_MAX + 1];
    Etcdserverpb__RequestOp *ops[TXN_STEPS_MAX];
    for (size_t i = 0; i < count; i++) {
        key_step_operation(steps[i], &operations[i]);
        if (rehearses) operations[i].put.value.len = 0;
        compares[i] = require_revision(steps[i]->key, steps[i]->revision, &conditions[i]);
        ops[i] = &operations[i].op;
    }
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.n_compare = request.n_success = rehearses ? 0 : count;
    request.n_failure = rehearses ? count : 0;
    if (!rehearses && plan->guard_key.size > 0)
        compares[request.n_compare++] = require_revision(plan->guard_key, plan->guard_revision, &conditions[count]);
    request.compare = compares;
    request.success = request.failure = ops;
    for (int tries = 1;; tries++) {
        const Etcdserverpb__TxnResponse *response = session_call(session, ETCD_TXN, &request.base, 0);
        if (response != NULL && response->header->cluster_id != plan->cluster_id) return ERR_WRONG_CLUSTER;
        if (response != NULL) return response->succeeded ? ERR_OK : ERR_PRECONDITION;
        enum error error = session_error(session);
        if ((error != ERR_TIMEOUT && error != ERR_LEADER_CHANGED) || tries == TXN_TRIES) return error;
    }
}

/* Sets *out to the key's current version, or to NULL if it has none. Returns false if the read fails. */
static bool undo_read_key(struct session *session, struct bytes key, const Mvccpb__KeyValue **out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(key);
    const Etcdserverpb__RangeResponse *response = session_call(session, ETCD_RANGE, &request.base, 0);
    *out = response != NULL && response->n_kvs > 0 ? response->kvs[0] : NULL;
    return response != NULL;
}

/* Called when a step's key has changed since planning. Marks the step as UNDO_CONFLICT unless the key already has the
   state that the step would give it. That happens if an earlier attempt of the transaction succeeded, or if another
   client made the same change. Returns false if the read fails. */
static bool check_conflict(struct key_plan *plan, struct session *session, struct key_step *step)
{
    const Mvccpb__KeyValue *now;
    if (!undo_read_key(session, step->key, &now)) return false;

    bool has_version = now != NULL && now->lease == step->lease && bytes_equal(proto_bytes(now->value), step->value);
    if (step->action == UNDO_DELETE ? now == NULL : has_version) return true;
    step->action = UNDO_CONFLICT;
    step->revision = now != NULL ? now->mod_revision : 0;
    plan->has_conflict = true;
    return true;
}

/* Called when a transaction's condition has failed. Returns false if the guard key has changed, or the read fails. */
static bool check_guard_key(struct key_plan *plan, struct session *session)
{
    const Mvccpb__KeyValue *now;
    if (plan->guard_key.size == 0) return true;
    if (!undo_read_key(session, plan->guard_key, &now)) return false;
    if ((now != NULL ? now->mod_revision : 0) == plan->guard_revision) return true;

    plan->stop = UNDO_STOP_GUARD_CHANGED;
    return false;
}

/* Applies the steps in one transaction. If the transaction is rejected, applies each half separately, and so on until
   the step that causes the rejection is isolated. */
static bool undo_apply_steps(struct key_plan *plan, struct session *session, struct key_step *const *steps,
                             size_t count)
{
    enum error error = undo_send_txn(plan, session, steps, count);
    if (error == ERR_OK) {
        plan->txn_count++;
        plan->done = (size_t)(steps[count - 1] - plan->steps) + 1;
        return true;
    }
    if (error == ERR_WRONG_CLUSTER) plan->stop = UNDO_STOP_OTHER_CLUSTER;
    if (error == ERR_PRECONDITION && !check_guard_key(plan, session)) return false;

    bool may_halve =
        error == ERR_PRECONDITION || error == ERR_LEASE_NOT_FOUND || error == ERR_TOO_LARGE || error == ERR_BAD_REQUEST;
    if (count > 1 && may_halve) {
        return undo_apply_steps(plan, session, steps, count / 2) &&
               undo_apply_steps(plan, session, steps + count / 2, count - count / 2);
    }
    /* Skip a key whose old value is too large. An unconditional put might fit, but could overwrite a newer value. */
    if (error == ERR_TOO_LARGE) {
        if (!plan->rehearses) steps[0]->action = UNDO_TOO_LARGE;
        return true;
    }
    if (error != ERR_LEASE_NOT_FOUND) return error == ERR_PRECONDITION && check_conflict(plan, session, steps[0]);
    undo_handle_expired_lease(plan, steps[0]);
    return !key_step_writes(steps[0]) || undo_apply_steps(plan, session, steps, 1);
}

/* Applies the next batch of steps, normally in one transaction, and advances plan->done. Returns false if the run must
   stop. */
static bool undo_apply_batch(struct key_plan *plan, struct session *session)
{
    struct key_step *steps[TXN_STEPS_MAX];
    size_t count = 0, bytes = 0, end = plan->done;
    size_t count_max = plan->api_prefix.size > 0 && !plan->rehearses ? 1 : TXN_STEPS_MAX;
    for (; end < plan->count && count < count_max; end++) {
        struct key_step *step = &plan->steps[end];
        if (!key_step_writes(step)) continue;

        bytes += 2 * step->key.size + step->value.size;
        if (count > 0 && bytes > UNDO_TXN_BYTES_MAX) break;
        steps[count++] = step;
    }
    if (count > 0 && !undo_apply_steps(plan, session, steps, count)) return false;
    plan->done = end;
    return true;
}

bool key_plan_run(struct key_plan *plan, struct session *session, bool rehearses)
{
    bool good = true;
    const char *phase = rehearses ? "checking" : plan->is_import ? "importing" : "undoing";
    plan->rehearses = rehearses;
    while (good && plan->done < plan->count) {
        observer_progress(plan->observer, phase, PROGRESS_KEYS, plan->done, plan->count);
        good = undo_apply_batch(plan, session);
    }
    observer_progress_end(plan->observer);
    if (rehearses) plan->done = 0;
    return good;
}

/* ---- the order of the steps ---- */

static int compare_steps_by_key(const void *a, const void *b)
{
    return bytes_compare(((const struct key_step *)a)->key, ((const struct key_step *)b)->key);
}

static int compare_steps_for_writing(const void *a, const void *b)
{
    const struct key_step *left = a, *right = b;
    if (left->phase != right->phase) return left->phase < right->phase ? -1 : 1;
    int order = (left->growth_bytes > 0) - (right->growth_bytes > 0);
    return order != 0 ? order : compare_steps_by_key(a, b);
}

void key_plan_sort_by_key(struct key_plan *plan)
{
    if (plan->count > 0) qsort(plan->steps, plan->count, sizeof *plan->steps, compare_steps_by_key);
}

void key_plan_sort_for_writing(struct key_plan *plan)
{
    if (plan->count > 0) qsort(plan->steps, plan->count, sizeof *plan->steps, compare_steps_for_writing);
}
