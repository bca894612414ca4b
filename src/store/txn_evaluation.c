#include "store/txn_evaluation.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "store/store_internal.h"

struct evaluation {
    const struct store *store;
    struct store *changing;  /* NULL if this only reads */
    struct arena *arena;     /* NULL if nothing is collected */
    uint64_t response_bytes; /* bytes collected so far, counted as in txn_exceeds_limits */
    uint64_t work_end;       /* limit for work_done(); ranges that need more aren't answered either */
};

/* The branch that each transaction of the tree takes, in the order in which the transactions are visited. */
struct paths {
    bool *succeeded;
    uint32_t count, next;
    uint64_t looks; /* number of looks at keys by the compares */
};

/* ---- compares ---- */

static bool holds(enum compare_result wanted, int order)
{
    switch (wanted) {
    case COMPARE_EQUAL:
        return order == 0;
    case COMPARE_GREATER:
        return order > 0;
    case COMPARE_LESS:
        return order < 0;
    case COMPARE_NOT_EQUAL:
        return order != 0;
    }
    CHECK(false);
}

/* A key that doesn't exist compares as zeros. In that case `record` is NULL. */
static bool compare_record(const struct txn_compare *compare, const struct store_record *record)
{
    int64_t number = 0;
    switch (compare->target) {
    case COMPARE_VALUE:
        /* A key that doesn't exist has no value, not even an empty one. */
        if (record == NULL) return false;
        return holds(compare->result, bytes_compare(store_record_value(record), compare->value));
    case COMPARE_VERSION:
        number = record != NULL ? store_record_version(record) : 0;
        break;
    case COMPARE_CREATE:
        number = record != NULL ? store_record_create_revision(record) : 0;
        break;
    case COMPARE_MOD:
        number = record != NULL ? record->mod_revision : 0;
        break;
    case COMPARE_LEASE:
        number = record != NULL ? (int64_t)store_record_lease(record) : 0;
        break;
    }
    return holds(compare->result, number < compare->number ? -1 : number > compare->number);
}

static bool compare_holds(const struct store *store, const struct txn_compare *compare)
{
    struct range_span span = range_span_of(compare->key, compare->range_end);
    if (span.one) {
        const struct store_record *record;
        bool found = store_get(store, span.first, 0, &record) == ERR_OK;
        return compare_record(compare, found ? record : NULL);
    }
    if (range_span_is_empty(&span)) return compare_record(compare, NULL);
    struct store_cursor cursor;
    store_cursor_open(&cursor, span.first, span.end, 0);
    bool all = true, any = false;
    while (all && !cursor.done) {
        const struct store_record *slice[64];
        size_t count = store_cursor_next(store, &cursor, slice, ARRAY_COUNT(slice));
        any = any || count > 0;
        for (size_t i = 0; i < count && all; i++) all = compare_record(compare, slice[i]);
    }
    store_cursor_close(&cursor);
    return any ? all : compare_record(compare, NULL);
}

static uint32_t count_transactions(const struct txn *txn);

static uint32_t count_in_branch(const struct txn_op *ops, uint32_t count)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_NESTED) found += count_transactions(&ops[i].nested);
    }
    return found;
}

static uint32_t count_transactions(const struct txn *txn)
{
    return 1 + count_in_branch(txn->success, txn->success_count) + count_in_branch(txn->failure, txn->failure_count);
}

static const struct txn_op *branch_of(const struct txn *txn, bool succeeded, uint32_t *count)
{
    *count = succeeded ? txn->success_count : txn->failure_count;
    return succeeded ? txn->success : txn->failure;
}

/* Evaluates the compares, and continues only in the selected branches. Ends early after too many looks. */
static void choose_paths(const struct store *store, const struct txn *txn, struct paths *paths)
{
    bool succeeded = true;
    for (uint32_t i = 0; i < txn->compare_count && succeeded; i++) {
        paths->looks += txn_compare_looks(store, &txn->compares[i]);
        if (paths->looks > TXN_LOOKS_MAX) return;
        succeeded = compare_holds(store, &txn->compares[i]);
    }
    paths->succeeded[paths->count++] = succeeded;
    uint32_t count;
    const struct txn_op *ops = branch_of(txn, succeeded, &count);
    for (uint32_t i = 0; i < count && paths->looks <= TXN_LOOKS_MAX; i++) {
        if (ops[i].kind == TXN_NESTED) choose_paths(store, &ops[i].nested, paths);
    }
}

/* ---- checks ---- */

static enum error check_put(const struct store *store, const struct put_request *put)
{
    const struct lease *lease = put->lease == 0 ? NULL : lease_table_find(&store->leases, put->lease);
    if (put->lease != 0 && (lease == NULL || lease->is_ending)) return ERR_LEASE_NOT_FOUND;
    if (!put->keep_value && !put->keep_lease) return ERR_OK;
    const struct store_record *record;
    return store_get(store, put->key, 0, &record) == ERR_OK ? ERR_OK : ERR_KEY_MISSING;
}

/* In a transaction, a negative revision doesn't mean the present state, but one that was compacted long ago. */
static enum error check_range(const struct store *store, const struct range_request *range)
{
    store_revision first = store->compacted_revision > 0 ? store->compacted_revision : -1;
    if (range->revision == 0) return ERR_OK;
    if (range->revision > store->revision) return ERR_FUTURE_REVISION;
    return range->revision < first ? ERR_COMPACTED : ERR_OK;
}

static enum error check_txn(const struct store *store, const struct txn *txn, struct paths *paths)
{
    uint32_t count;
    const struct txn_op *ops = branch_of(txn, paths->succeeded[paths->next++], &count);
    enum error error = ERR_OK;
    for (uint32_t i = 0; i < count && error == ERR_OK; i++) {
        if (ops[i].kind == TXN_PUT) error = check_put(store, &ops[i].put);
        if (ops[i].kind == TXN_RANGE) error = check_range(store, &ops[i].range);
        if (ops[i].kind == TXN_NESTED) error = check_txn(store, &ops[i].nested, paths);
    }
    return error;
}

/* ---- operations ---- */

/* Returns the revision that a reader of the present state sees. */
static store_revision revision_now(const struct store *store)
{
    return store->revision + (store->in_transaction && store->sub_revision > 0 ? 1 : 0);
}

/* A member that collects nothing must make the same changes. So the size of the answer must not affect the changes. */
static bool is_collecting(const struct evaluation *evaluation)
{
    return evaluation->arena != NULL && evaluation->response_bytes <= TXN_ANSWER_BYTES_MAX;
}

static void collect(struct evaluation *evaluation, struct txn_response *response,
                    const struct store_record *const *records, size_t count)
{
    CHECK(count <= UINT32_MAX);
    for (size_t i = 0; i < count && is_collecting(evaluation); i++) {
        const struct store_record *record = records[i];
        evaluation->response_bytes += STORE_RECORD_COST_BYTES + record->key_bytes;
        if (!response->keys_only) evaluation->response_bytes += txn_response_value_bytes(record->value_bytes);
    }
    if (count == 0 || !is_collecting(evaluation)) return;
    response->records = arena_alloc(evaluation->arena, count * sizeof response->records[0]);
    memcpy(response->records, records, count * sizeof response->records[0]);
    response->record_count = (uint32_t)count;
}

struct txn_response txn_response_of_range(const struct range_request *request, const struct range_result *found)
{
    CHECK(found->record_count <= UINT32_MAX);
    return (struct txn_response){.kind = TXN_RANGE,
                                 .count = found->count,
                                 .more = found->more,
                                 .keys_only = request->keys_only,
                                 .records = found->records,
                                 .record_count = (uint32_t)found->record_count};
}

static void do_range(struct evaluation *evaluation, const struct range_request *range, struct txn_response *response)
{
    if (!is_collecting(evaluation)) return; /* a range changes nothing */
    struct range_result result;
    uint64_t now = work_done(), work_left = now < evaluation->work_end ? evaluation->work_end - now : 0;
    enum error error = range_collect_limited(evaluation->store, range, work_left, &result);
    CHECK(error == ERR_OK || error == ERR_TOO_LARGE); /* checked before, with no compaction in between */
    if (error == ERR_TOO_LARGE) {
        evaluation->response_bytes = TXN_ANSWER_BYTES_MAX + 1ull;
        return;
    }
    *response = txn_response_of_range(range, &result);
    response->records = NULL;
    response->record_count = 0;
    collect(evaluation, response, result.records, result.record_count);
    range_result_free(&result);
}

static void do_put(struct evaluation *evaluation, const struct put_request *put, struct txn_response *response)
{
    struct store *store = evaluation->changing;
    struct bytes value = put->value;
    uint64_t lease = put->lease;
    const struct store_record *previous = NULL;
    if (put->keep_value || put->keep_lease) {
        /* The key was checked, but an earlier operation of the same transaction may have deleted it. */
        bool found = store_get(store, put->key, 0, &previous) == ERR_OK;
        if (put->keep_value && found) value = store_record_value(previous);
        if (put->keep_lease && found) lease = store_record_lease(previous);
    }
    store_put(store, put->key, value, lease, &previous);
    if (evaluation->arena == NULL) return;
    response->count = previous != NULL;
    if (put->want_previous && previous != NULL) collect(evaluation, response, &previous, 1);
}

static void do_delete(struct evaluation *evaluation, const struct delete_request *delete, struct txn_response *response)
{
    struct store *store = evaluation->changing;
    struct range_span span = range_span_of(delete->key, delete->range_end);
    bool collecting = is_collecting(evaluation) && delete->want_previous;
    if (span.one) {
        const struct store_record *previous;
        bool deleted = store_delete(store, span.first, &previous);
        if (evaluation->arena == NULL) return;
        response->count = deleted;
        if (collecting && deleted) collect(evaluation, response, &previous, 1);
        return;
    }
    if (collecting) {
        do_range(evaluation, &(struct range_request){.key = delete->key, .range_end = delete->range_end}, response);
        response->kind = TXN_DELETE;
    }
    uint64_t deleted = range_span_is_empty(&span) ? 0 : store_delete_range(store, span.first, span.end);
    if (evaluation->arena != NULL) response->count = deleted;
}

static void do_txn(struct evaluation *evaluation, const struct txn *txn, struct paths *paths,
                   struct txn_response *response);

static void do_op(struct evaluation *evaluation, const struct txn_op *op, struct paths *paths,
                  struct txn_response *response)
{
    switch (op->kind) {
    case TXN_RANGE:
        do_range(evaluation, &op->range, response);
        break;
    case TXN_PUT:
        do_put(evaluation, &op->put, response);
        break;
    case TXN_DELETE:
        do_delete(evaluation, &op->delete, response);
        break;
    case TXN_NESTED:
        do_txn(evaluation, &op->nested, paths, response);
        break;
    }
    if (response != NULL) response->revision = revision_now(evaluation->store);
}

static void do_txn(struct evaluation *evaluation, const struct txn *txn, struct paths *paths,
                   struct txn_response *response)
{
    uint32_t count;
    bool succeeded = paths->succeeded[paths->next++];
    const struct txn_op *ops = branch_of(txn, succeeded, &count);
    struct txn_response *responses = NULL;
    if (response != NULL) {
        if (count > 0) responses = arena_alloc(evaluation->arena, count * sizeof responses[0]);
        for (uint32_t i = 0; i < count; i++) responses[i] = (struct txn_response){.kind = ops[i].kind};
        response->responses = responses;
        response->response_count = count;
        response->succeeded = succeeded;
    }
    for (uint32_t i = 0; i < count; i++) {
        do_op(evaluation, &ops[i], paths, responses != NULL ? &responses[i] : NULL);
    }
}

/* ---- the whole ---- */

/* `changing` is the store, or NULL for a transaction that only reads. */
static struct evaluation evaluation_of(const struct store *store, struct store *changing, struct arena *arena)
{
    return (struct evaluation){
        .store = store, .changing = changing, .arena = arena, .work_end = work_done() + TXN_WORK_MAX};
}

static enum error prepare(const struct store *store, const struct txn *txn, struct paths *paths)
{
    *paths = (struct paths){.succeeded = mem_alloc(count_transactions(txn) * sizeof paths->succeeded[0])};
    choose_paths(store, txn, paths);
    enum error error = paths->looks > TXN_LOOKS_MAX ? ERR_TOO_LARGE : check_txn(store, txn, paths);
    paths->next = 0;
    return error;
}

static void answer_txn(struct evaluation *evaluation, const struct txn *txn, struct paths *paths,
                       struct txn_response *out)
{
    if (evaluation->arena != NULL) *out = (struct txn_response){.kind = TXN_NESTED};
    do_txn(evaluation, txn, paths, evaluation->arena != NULL ? out : NULL);
    if (evaluation->arena != NULL) out->too_large = !is_collecting(evaluation);
}

enum error txn_apply(struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out)
{
    struct paths paths;
    enum error error = prepare(store, txn, &paths);
    if (error == ERR_OK) {
        struct evaluation evaluation = evaluation_of(store, store, arena);
        store_begin(store);
        answer_txn(&evaluation, txn, &paths, out);
        store_end(store);
        if (arena != NULL) out->revision = store->revision;
    }
    mem_free(paths.succeeded);
    return error;
}

enum error txn_read(const struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out)
{
    struct paths paths;
    enum error error = prepare(store, txn, &paths);
    if (error == ERR_OK) {
        struct evaluation evaluation = evaluation_of(store, NULL, arena);
        answer_txn(&evaluation, txn, &paths, out);
        out->revision = store->revision;
    }
    mem_free(paths.succeeded);
    return error;
}

/* Executes a single operation as a transaction of its own. */
static void apply_op(struct store *store, const struct txn_op *op, struct arena *arena, struct txn_response *out)
{
    struct evaluation evaluation = evaluation_of(store, store, arena);
    if (arena != NULL) *out = (struct txn_response){.kind = op->kind};
    store_begin(store);
    do_op(&evaluation, op, NULL, arena != NULL ? out : NULL);
    store_end(store);
    if (arena != NULL) out->too_large = !is_collecting(&evaluation);
}

enum error txn_apply_put(struct store *store, const struct put_request *request, struct arena *arena,
                         struct txn_response *out)
{
    enum error error = check_put(store, request);
    if (error != ERR_OK) return error;
    struct txn_op op = {.kind = TXN_PUT, .put = *request};
    apply_op(store, &op, arena, out);
    return ERR_OK;
}

enum error txn_apply_delete(struct store *store, const struct delete_request *request, struct arena *arena,
                            struct txn_response *out)
{
    struct txn_op op = {.kind = TXN_DELETE, .delete = *request};
    apply_op(store, &op, arena, out);
    return ERR_OK;
}

static bool ops_read_only(const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_NESTED ? !txn_is_read_only(&ops[i].nested) : ops[i].kind != TXN_RANGE) return false;
    }
    return true;
}

bool txn_is_read_only(const struct txn *txn)
{
    return ops_read_only(txn->success, txn->success_count) && ops_read_only(txn->failure, txn->failure_count);
}

static bool ops_may_put(const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_NESTED ? txn_may_put(&ops[i].nested) : ops[i].kind == TXN_PUT) return true;
    }
    return false;
}

bool txn_may_put(const struct txn *txn)
{
    return ops_may_put(txn->success, txn->success_count) || ops_may_put(txn->failure, txn->failure_count);
}

/* ---- keeping answers ---- */

void txn_response_keep(struct txn_response *response)
{
    /* Only the store may change its records. References are the exception. */
    for (uint32_t i = 0; i < response->record_count; i++) store_record_ref((struct store_record *)response->records[i]);
    for (uint32_t i = 0; i < response->response_count; i++) txn_response_keep(&response->responses[i]);
}

void txn_response_release(struct txn_response *response)
{
    for (uint32_t i = 0; i < response->record_count; i++)
        store_record_unref((struct store_record *)response->records[i]);
    for (uint32_t i = 0; i < response->response_count; i++) txn_response_release(&response->responses[i]);
    response->record_count = 0;
    response->response_count = 0;
}
