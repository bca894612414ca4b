#include "undo/import_plan.h"

#include <stdlib.h>

#include "backup/key_pages.h"
#include "base/mem.h"
#include "store/store_request.h"
#include "store/txn_cost.h"
#include "undo/kubernetes_undo.h"

/* By default, the longest lists of all levels of a transaction may have 128 items together. 96 at the root leave enough
   for four levels below it, and so for 393,216 steps. */
#define ROOT_ITEMS_MAX 96u
#define NESTED_ITEMS_MAX 8u
/* Each run costs two conditions, and the keys after the last run need one. */
#define GUARDED_RUNS_MAX ((ROOT_ITEMS_MAX - 1) / 2)
/* How often the transaction is sent, after lost responses and new plans. */
#define WRITE_TRIES 8

/* ---- the plan ---- */

static void note_leased_key(struct import_plan *plan, const Mvccpb__KeyValue *present, bool follows_leased_key)
{
    struct bytes key = undo_plan_copy(&plan->changes, proto_bytes(present->key));
    if (!follows_leased_key)
        MEM_APPEND(plan->runs, plan->run_count, plan->run_capacity, (struct leased_run){.first = key});

    struct leased_run *run = &plan->runs[plan->run_count - 1];
    run->last = key;
    if (present->mod_revision > run->revision) run->revision = present->mod_revision;
    plan->leased_count++;
}

/* `entry` and `present` are the key's versions in the source and in the cluster. One of them may be NULL. */
static void plan_key(struct import_plan *plan, const struct dump_entry *entry, const Mvccpb__KeyValue *present)
{
    Mvccpb__KeyValue wanted = MVCCPB__KEY_VALUE__INIT;
    if (entry != NULL) {
        wanted.key = proto_binary(entry->key);
        wanted.value = proto_binary(entry->value);
    }
    undo_plan_notice_kubernetes(&plan->changes, entry != NULL ? &wanted : NULL, present);

    if (present != NULL && present->mod_revision > plan->newest_revision) {
        plan->newest_revision = present->mod_revision;
        buffer_set(&plan->newest_key, proto_bytes(present->key));
    }
    if (entry != NULL || plan->deletes) {
        undo_plan_key(&plan->changes, entry != NULL ? &wanted : NULL, present);
    } else {
        plan->kept_count++;
    }
}

/* A dump of only some of Kubernetes' keys, for a store that has no API server yet, is known by its values. */
static void find_kubernetes_key(struct import_plan *plan)
{
    const struct undo_plan *changes = &plan->changes;
    for (size_t i = 0; i < changes->count && plan->kubernetes_key.size == 0; i++) {
        const struct undo_step *step = &changes->steps[i];
        bool is_below_api = changes->api_prefix.size > 0 && bytes_has_prefix(step->key, changes->api_prefix);
        if (is_below_api || changes->second_api_prefix.size > 0 || kubernetes_value_has_magic(step->value))
            plan->kubernetes_key = step->key;
    }
}

bool import_plan_build(struct import_plan *plan, struct session *session)
{
    struct undo_plan *changes = &plan->changes;
    changes->is_import = true;
    if (!undo_kubernetes_find(changes, session, 0)) return false;

    struct key_pages pages = key_pages_of(session, changes->prefix, 0);
    const struct dump *source = plan->source;
    bool follows_leased_key = false;
    for (size_t next = 0;;) {
        const Mvccpb__KeyValue *present = key_pages_peek(&pages);
        const struct dump_entry *entry = next < source->count ? &source->entries[next] : NULL;
        if (pages.failed || (present == NULL && entry == NULL)) break;

        int order = entry == NULL ? 1 : present == NULL ? -1 : bytes_compare(entry->key, proto_bytes(present->key));
        bool is_leased = order > 0 && present->lease != 0;
        if (is_leased) {
            note_leased_key(plan, present, follows_leased_key);
        } else {
            plan_key(plan, order <= 0 ? entry : NULL, order >= 0 ? present : NULL);
        }
        follows_leased_key = is_leased;

        if (order <= 0) next++;
        if (order >= 0) key_pages_advance(&pages);
        observer_progress(changes->observer, "planning", PROGRESS_KEYS, pages.consumed_count, pages.count);
    }
    observer_progress_end(changes->observer);

    changes->cluster_id = pages.cluster_id;
    changes->now = pages.revision;
    plan->present_count = pages.consumed_count;
    find_kubernetes_key(plan);
    changes->api_prefix = bytes_of(NULL, 0); /* none of its keys may be written, so its rules don't apply */

    bool good = !pages.failed;
    key_pages_free(&pages);
    return good;
}

void import_plan_free(struct import_plan *plan)
{
    undo_plan_free(&plan->changes);
    buffer_free(&plan->newest_key);
    mem_free(plan->runs);
}

size_t import_plan_bytes(const struct import_plan *plan)
{
    size_t bytes = 0;
    for (size_t i = 0; i < plan->changes.count; i++)
        bytes += plan->changes.steps[i].key.size + plan->changes.steps[i].value.size;
    return bytes;
}

/* ---- the transaction ---- */

struct import_txn {
    Etcdserverpb__TxnRequest request;
    Etcdserverpb__Compare *compares[ROOT_ITEMS_MAX];
    struct arena arena;
    const uint8_t *filler; /* for a rehearsal, stands in for each value; otherwise NULL */
};

static Etcdserverpb__Compare *add_condition(struct import_txn *txn, struct bytes first, struct bytes end)
{
    Etcdserverpb__Compare *compare = arena_alloc(&txn->arena, sizeof *compare);
    etcdserverpb__compare__init(compare);
    compare->key = proto_binary(first);
    compare->range_end = proto_binary(end);
    return txn->compares[txn->request.n_compare++] = compare;
}

static void require_older_keys(struct import_txn *txn, struct bytes first, struct bytes end, store_revision revision)
{
    if (bytes_equal(first, end)) return;

    Etcdserverpb__Compare *compare = add_condition(txn, first, end);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare->mod_revision = revision;
}

static void require_leased_keys(struct import_txn *txn, struct bytes first, struct bytes end)
{
    Etcdserverpb__Compare *compare = add_condition(txn, first, end);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
}

static int compare_runs_newest_first(const void *a, const void *b)
{
    store_revision left = ((const struct leased_run *)a)->revision, right = ((const struct leased_run *)b)->revision;
    return (left < right) - (left > right);
}

static int compare_runs_by_key(const void *a, const void *b)
{
    return bytes_compare(((const struct leased_run *)a)->first, ((const struct leased_run *)b)->first);
}

/* Adds conditions that cover the whole prefix. If there are too many runs, those that were written longest ago are
   treated like other keys. */
static void add_conditions(struct import_txn *txn, const struct import_plan *plan)
{
    size_t count = min_u64(plan->run_count, GUARDED_RUNS_MAX);
    if (count > 0) {
        qsort(plan->runs, plan->run_count, sizeof *plan->runs, compare_runs_newest_first);
        qsort(plan->runs, count, sizeof *plan->runs, compare_runs_by_key);
    }

    store_revision too_new = txn->filler != NULL ? 0 : plan->changes.now + 1;
    struct bytes from = plan->changes.prefix;
    for (size_t i = 0; i < count; i++) {
        const struct leased_run *run = &plan->runs[i];
        require_older_keys(txn, from, run->first, too_new);
        from = bytes_of(arena_copy(&txn->arena, run->last.data, run->last.size), run->last.size + 1);
        require_leased_keys(txn, run->first, from);
    }

    struct buffer end = {0};
    range_append_prefix_end(plan->changes.prefix, &end);
    require_older_keys(txn, from, bytes_of(arena_copy(&txn->arena, end.data, end.size), end.size), too_new);
    buffer_free(&end);
}

static Etcdserverpb__RequestOp *operation_of_step(struct import_txn *txn, const struct undo_step *step)
{
    struct undo_operation *operation = arena_alloc(&txn->arena, sizeof *operation);
    undo_step_operation(step, operation);
    if (txn->filler != NULL) operation->put.value = proto_binary(bytes_of(txn->filler, step->value.size));
    return &operation->op;
}

/* Returns an operation that consists of these. */
static Etcdserverpb__RequestOp *nest_operations(struct import_txn *txn, Etcdserverpb__RequestOp **ops, size_t count)
{
    Etcdserverpb__TxnRequest *nested = arena_alloc(&txn->arena, sizeof *nested);
    etcdserverpb__txn_request__init(nested);
    nested->success = ops;
    nested->n_success = count;

    Etcdserverpb__RequestOp *op = arena_alloc(&txn->arena, sizeof *op);
    etcdserverpb__request_op__init(op);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    op->request_txn = nested;
    return op;
}

static void add_operations(struct import_txn *txn, const struct undo_plan *changes)
{
    size_t count = changes->count;
    Etcdserverpb__RequestOp **ops = arena_alloc(&txn->arena, count * sizeof *ops);
    for (size_t i = 0; i < count; i++) ops[i] = operation_of_step(txn, &changes->steps[i]);

    while (count > ROOT_ITEMS_MAX) {
        size_t group_count = (count + NESTED_ITEMS_MAX - 1) / NESTED_ITEMS_MAX;
        Etcdserverpb__RequestOp **groups = arena_alloc(&txn->arena, group_count * sizeof *groups);
        for (size_t i = 0, first = 0; i < group_count; i++, first += NESTED_ITEMS_MAX)
            groups[i] = nest_operations(txn, ops + first, min_u64(count - first, NESTED_ITEMS_MAX));
        ops = groups;
        count = group_count;
    }
    txn->request.success = ops;
    txn->request.n_success = count;
}

static const Etcdserverpb__TxnResponse *send_txn(const struct import_plan *plan, struct session *session,
                                                 bool has_steps, const uint8_t *filler)
{
    struct import_txn txn = {.request = ETCDSERVERPB__TXN_REQUEST__INIT, .filler = filler};
    txn.request.compare = txn.compares;
    add_conditions(&txn, plan);
    if (has_steps) add_operations(&txn, &plan->changes);

    const Etcdserverpb__TxnResponse *response = session_call(session, ETCD_TXN, &txn.request.base, 0);
    arena_free(&txn.arena);
    return response;
}

/* The request is well-formed, so only the number of its operations can make it a bad one. */
static bool was_too_large(const struct session *session)
{
    return session_error(session) == ERR_TOO_LARGE || session_error(session) == ERR_BAD_REQUEST;
}

bool import_plan_fits(const struct import_plan *plan, struct session *session)
{
    size_t bytes = import_plan_bytes(plan);
    if (bytes > DUMP_FILE_BYTES_MAX) return false;

    /* Protobuf adds some bytes to each step. */
    if (bytes + 32 * plan->changes.count <= UNDO_TXN_BYTES_MAX && plan->present_count < TXN_VISITS_MAX / 2) return true;

    uint8_t *filler = mem_alloc_zero(bytes);
    bool fits = send_txn(plan, session, true, filler) != NULL || !was_too_large(session);
    mem_free(filler);
    return fits;
}

struct undo_step *import_plan_find_unfit_step(const struct import_plan *plan, struct session *session)
{
    struct undo_step *largest = plan->changes.steps;
    for (struct undo_step *step = largest; step < plan->changes.steps + plan->changes.count; step++) {
        if (step->key.size + step->value.size > largest->key.size + largest->value.size) largest = step;
    }
    struct import_plan alone = {.changes = {.prefix = largest->key, .steps = largest, .count = 1}};
    return import_plan_fits(&alone, session) ? NULL : largest;
}

/* ---- writing ---- */

/* Finds out why the conditions have failed. Returns true, with a new plan, if only keys with a lease have changed.
   `may_be_written` says that the response to an earlier attempt was lost. */
static bool plan_again(struct import_plan *plan, struct session *session, bool may_be_written, enum import_outcome *out)
{
    const struct undo_plan *old = &plan->changes;
    struct import_plan fresh = {
        .changes = {.prefix = old->prefix,
                    .observer = old->observer,
                    .keeps_present_values = old->keeps_present_values},
        .source = plan->source,
        .deletes = plan->deletes,
    };

    bool replaces = false;
    if (!import_plan_build(&fresh, session)) {
        *out = may_be_written ? IMPORT_UNKNOWN : IMPORT_REQUEST_FAILED;
    } else if (fresh.changes.cluster_id != old->cluster_id) {
        *out = IMPORT_OTHER_CLUSTER;
    } else if (fresh.changes.count == 0 && (may_be_written || fresh.newest_revision <= old->now)) {
        *out = IMPORT_WRITTEN;
    } else if (fresh.newest_revision > old->now) {
        *out = may_be_written ? IMPORT_UNKNOWN : IMPORT_CONFLICT;
        buffer_set(&plan->newest_key, buffer_bytes(&fresh.newest_key));
    } else {
        replaces = true;
    }

    import_plan_free(replaces ? plan : &fresh);
    if (replaces) *plan = fresh;
    return replaces;
}

bool import_plan_is_current(struct import_plan *plan, struct session *session, enum import_outcome *out)
{
    const Etcdserverpb__TxnResponse *response = send_txn(plan, session, false, NULL);
    return (response != NULL && response->succeeded) || plan_again(plan, session, false, out);
}

enum import_outcome import_plan_write(struct import_plan *plan, struct session *session)
{
    if (import_plan_bytes(plan) > DUMP_FILE_BYTES_MAX) return IMPORT_TOO_LARGE;

    /* Sending the transaction again is safe: if it has been applied, its own puts break its conditions. */
    bool may_be_written = false;
    for (int tries = 0; tries < WRITE_TRIES; tries++) {
        const Etcdserverpb__TxnResponse *response = send_txn(plan, session, true, NULL);
        if (response == NULL) {
            bool is_lost = session_error(session) == ERR_TIMEOUT || session_error(session) == ERR_LEADER_CHANGED;
            may_be_written |= is_lost;
            if (is_lost) continue;
            return may_be_written ? IMPORT_UNKNOWN : was_too_large(session) ? IMPORT_TOO_LARGE : IMPORT_REQUEST_FAILED;
        }
        if (response->header->cluster_id != plan->changes.cluster_id) return IMPORT_OTHER_CLUSTER;
        if (response->succeeded) {
            plan->written_revision = response->header->revision;
            return IMPORT_WRITTEN;
        }

        enum import_outcome outcome = IMPORT_BUSY;
        if (!plan_again(plan, session, may_be_written, &outcome)) return outcome;
    }
    return may_be_written ? IMPORT_UNKNOWN : IMPORT_BUSY;
}
