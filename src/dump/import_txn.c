#include "dump/import_txn.h"

#include "base/mem.h"
#include "store/store_request.h"

/* By default, the longest lists of all levels of a transaction may have 128 items together. 96 at the root leave enough
   for four levels below it, and so for 393,216 steps. */
#define ROOT_ITEMS_MAX 96u
#define NESTED_ITEMS_MAX 8u
/* No key has this revision or a lower one, and no number takes more bytes in a request. */
#define IMPOSSIBLE_REVISION (-1)

struct import_txn {
    Etcdserverpb__TxnRequest request;
    Etcdserverpb__Compare *compares[ROOT_ITEMS_MAX];
    struct arena arena;
    uint8_t *filler; /* for a rehearsal, stands in for each value; otherwise NULL */
};

/* ---- the conditions ---- */

static struct bytes key_after(struct import_txn *txn, struct bytes key)
{
    return bytes_of(arena_copy(&txn->arena, key.data, key.size), key.size + 1);
}

static Etcdserverpb__Compare *add_condition(struct import_txn *txn, struct bytes first, struct bytes end,
                                            Etcdserverpb__Compare__CompareResult result)
{
    Etcdserverpb__Compare *compare = arena_alloc(&txn->arena, sizeof *compare);
    etcdserverpb__compare__init(compare);
    compare->key = proto_binary(first);
    compare->range_end = proto_binary(end);
    compare->result = result;
    return txn->compares[txn->request.n_compare++] = compare;
}

static void compare_revisions(const struct import_txn *txn, Etcdserverpb__Compare *compare, store_revision revision)
{
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare->mod_revision = txn->filler != NULL ? IMPOSSIBLE_REVISION : revision;
}

static void require_no_put(struct import_txn *txn, struct bytes first, struct bytes end, store_revision since)
{
    compare_revisions(txn, add_condition(txn, first, end, ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS), since + 1);
}

static void require_leases(struct import_txn *txn, struct bytes first, struct bytes end)
{
    Etcdserverpb__Compare *compare = add_condition(txn, first, end, ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL);
    compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
}

static void guard_prefix(struct import_txn *txn, const struct import_plan *plan)
{
    struct bytes from = import_plan_first_key(plan);
    for (size_t i = 0; i < plan->run_count; i++) {
        const struct leased_run *run = &plan->runs[i];
        if (!bytes_equal(from, run->first)) require_no_put(txn, from, run->first, plan->changes.now);
        from = key_after(txn, run->last);
        require_leases(txn, run->first, from);
    }

    struct buffer end = {0};
    range_append_prefix_end(plan->changes.prefix, &end);
    require_no_put(txn, from, bytes_of(arena_copy(&txn->arena, end.data, end.size), end.size), plan->changes.now);
    buffer_free(&end);
}

static void guard_existence(struct import_txn *txn, const struct import_plan *plan)
{
    for (size_t i = 0; i < plan->key_count; i++) {
        Etcdserverpb__Compare *compare =
            add_condition(txn, plan->keys[i], bytes_of(NULL, 0), ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER);
        compare_revisions(txn, compare, 0);
    }
}

static void guard_steps(struct import_txn *txn, const struct import_plan *plan, bool joins_neighbors)
{
    const struct key_plan *changes = &plan->changes;
    for (size_t first = 0, run = 0; first < changes->count && txn->request.n_compare < ROOT_ITEMS_MAX;) {
        const struct key_step *step = &changes->steps[first];
        while (run < plan->run_count && plan->runs[run].next_step <= first) run++;
        size_t end = !joins_neighbors ? first + 1 : run < plan->run_count ? plan->runs[run].next_step : changes->count;

        if (end > first + 1) {
            require_no_put(txn, step->key, key_after(txn, changes->steps[end - 1].key), changes->now);
        } else {
            Etcdserverpb__Compare *compare =
                add_condition(txn, step->key, bytes_of(NULL, 0), ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL);
            compare_revisions(txn, compare, step->revision);
        }
        first = end;
    }
}

enum import_guard import_txn_widest_guard(const struct import_plan *plan)
{
    /* Each run costs two conditions, and the keys after the last run need one. */
    size_t range_count = 2 * plan->run_count + 1;
    if (range_count + plan->key_count <= ROOT_ITEMS_MAX) return IMPORT_GUARD_ALL;
    return range_count <= ROOT_ITEMS_MAX ? IMPORT_GUARD_PUTS : IMPORT_GUARD_RANGES;
}

/* ---- the operations ---- */

static Etcdserverpb__RequestOp *operation_of_step(struct import_txn *txn, const struct key_step *step)
{
    struct undo_operation *operation = arena_alloc(&txn->arena, sizeof *operation);
    key_step_operation(step, operation);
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

static void add_operations(struct import_txn *txn, const struct key_plan *changes)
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

const Etcdserverpb__TxnResponse *import_txn_send(const struct import_plan *plan, struct session *session,
                                                 enum import_guard guard, enum import_txn_kind kind)
{
    struct import_txn txn = {.request = ETCDSERVERPB__TXN_REQUEST__INIT};
    txn.request.compare = txn.compares;
    if (kind == IMPORT_TXN_REHEARSAL) txn.filler = mem_alloc_zero(import_plan_bytes(plan));

    if (guard <= IMPORT_GUARD_PUTS) {
        guard_prefix(&txn, plan);
    } else {
        guard_steps(&txn, plan, guard == IMPORT_GUARD_RANGES && plan->changes.count > ROOT_ITEMS_MAX);
    }
    if (guard == IMPORT_GUARD_ALL) guard_existence(&txn, plan);
    if (kind != IMPORT_TXN_CONDITIONS) add_operations(&txn, &plan->changes);

    const Etcdserverpb__TxnResponse *response = session_call(session, ETCD_TXN, &txn.request.base, 0);
    arena_free(&txn.arena);
    mem_free(txn.filler);
    return response;
}
