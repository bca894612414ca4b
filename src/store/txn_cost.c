#include "store/txn_cost.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/sort.h"
#include "store/range_evaluation.h"
#include "store/store_leases.h"

#define DELETED_KEYS_PER_VISIT 8u
#define LEASED_KEY_VISITS 4u
/* Comparing is faster than copying into new memory. */
#define COMPARED_BYTES_PER_COPIED_BYTE 4u

/* All puts in both branches of a transaction. They matter for estimating the response size: a range operation of the
   same transaction might return the keys that they write, and those keys aren't in the store yet. */
struct own_puts {
    const struct put_request **puts; /* sorted by key */
    struct own_sum {
        uint64_t without_values, values;
    } * sums; /* prefix sums: sums[i] covers the first i puts */
    uint32_t count, capacity;
    bool indexed;
};

struct txn_cost {
    const struct store *store;
    const struct txn *root;
    struct own_puts own;
    uint64_t visits; /* key visits so far */
};

/* Adds the cost of sorting a range by value to cost->visits. That cost depends on how long the values' common prefixes
   are, so it is measured by running the request. */
static void charge_sort_by_value(struct txn_cost *cost, const struct range_request *request)
{
    if (cost->visits > TXN_VISITS_MAX) return;
    struct range_result found;
    uint64_t begun = work_done(), work_max = (TXN_VISITS_MAX - cost->visits) * WORK_KEY_VISIT;
    enum error error = range_collect_limited(cost->store, request, work_max, &found);
    cost->visits += error == ERR_TOO_LARGE ? TXN_VISITS_MAX + 1 : (work_done() - begun) / WORK_KEY_VISIT;
    range_result_free(&found);
}

static uint64_t span_visits(const struct store *store, struct bytes key, struct bytes range_end)
{
    struct range_span span = range_span_of(key, range_end);
    return span.one ? 1 : 1 + store_count(store, span.first, span.end);
}

uint64_t txn_compare_visits(const struct store *store, const struct txn_compare *compare)
{
    uint64_t visits = span_visits(store, compare->key, compare->range_end);
    return compare->target == COMPARE_VALUE ? visits * (1 + compare->value.size / TXN_BYTES_PER_VISIT) : visits;
}

static uint64_t response_record_bytes(const struct store_record *record, bool with_value)
{
    return STORE_RECORD_COST_BYTES + record->key_bytes +
           (with_value ? txn_response_value_bytes(record->value_bytes) : 0);
}

/* Estimates the size of a range's response, and adds the keys that it visits to cost->visits. Stops early once
   TXN_RESPONSE_BYTES_MAX or TXN_VISITS_MAX is exceeded. */
static uint64_t range_response_bytes(struct txn_cost *cost, const struct range_request *request)
{
    const struct store *store = cost->store;
    struct range_span span = range_span_of(request->key, request->range_end);
    bool limited = request->limit > 0, plain = range_is_plain(request);
    bool with_values = !request->count_only && !request->keys_only && (!limited || plain);
    if (span.one) {
        const struct store_record *record;
        cost->visits++;
        return store_get(store, span.first, request->revision, &record) == ERR_OK
                   ? response_record_bytes(record, with_values)
                   : 0;
    }
    if (range_check_revision(store, request->revision) != ERR_OK) return 0; /* the transaction will fail */
    if (range_span_is_empty(&span)) return 0;
    uint64_t changes = range_count_changes(store, request->revision);
    bool counted = changes != UINT64_MAX;
    if (counted) cost->visits += changes;
    if (counted && request->count_only) return 0;
    uint64_t left = counted && limited && plain ? (uint64_t)request->limit : UINT64_MAX, bytes = 0;
    uint64_t second_pass_left = 0; /* records that are searched for after a pass for the count */
    if (!counted && !request->count_only && range_may_stop_early(request))
        second_pass_left = plain ? (uint64_t)request->limit + 1 : UINT64_MAX;
    struct store_cursor cursor;
    store_cursor_open(&cursor, span.first, span.end, request->revision);
    while (!cursor.done && left > 0 && bytes <= TXN_RESPONSE_BYTES_MAX && cost->visits <= TXN_VISITS_MAX) {
        const struct store_record *batch[64];
        size_t max = left < ARRAY_COUNT(batch) ? (size_t)left : ARRAY_COUNT(batch);
        size_t count = store_cursor_next(store, &cursor, batch, max);
        cost->visits += max; /* count `max` rather than `count`, because the cursor also visits deleted keys */
        if (second_pass_left > 0) cost->visits += max;
        second_pass_left -= min_u64(count, second_pass_left);
        for (size_t i = 0; i < count && !request->count_only; i++)
            bytes += response_record_bytes(batch[i], with_values);
        left -= count;
    }
    store_cursor_close(&cursor);
    if (request->target == RANGE_BY_VALUE && !request->count_only) charge_sort_by_value(cost, request);
    return bytes;
}

/* ---- ranges that read the transaction's own puts ---- */

static void own_puts_gather(struct own_puts *own, const struct txn *txn);

static void own_puts_gather_branch(struct own_puts *own, const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_NESTED) own_puts_gather(own, &ops[i].nested);
        if (ops[i].kind != TXN_PUT) continue;
        MEM_APPEND(own->puts, own->count, own->capacity, &ops[i].put);
    }
}

static void own_puts_gather(struct own_puts *own, const struct txn *txn)
{
    own_puts_gather_branch(own, txn->success, txn->success_count);
    own_puts_gather_branch(own, txn->failure, txn->failure_count);
}

static int compare_put_keys(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(((const struct put_request *)a)->key, ((const struct put_request *)b)->key);
}

static void own_puts_index(struct txn_cost *cost)
{
    struct own_puts *own = &cost->own;
    own->indexed = true;
    own_puts_gather(own, cost->root);
    if (own->count == 0) return;
    sort_pointers((const void **)own->puts, own->count, compare_put_keys, NULL);
    own->sums = mem_alloc((own->count + 1) * sizeof own->sums[0]);
    own->sums[0] = (struct own_sum){.values = 0};
    for (uint32_t i = 0; i < own->count; i++) {
        const struct put_request *put = own->puts[i];
        own->sums[i + 1].without_values = own->sums[i].without_values + STORE_RECORD_COST_BYTES + put->key.size;
        own->sums[i + 1].values = own->sums[i].values + txn_response_value_bytes(put->value.size);
    }
}

/* Returns the number of puts with keys below `key`, or, if `with_key` is true, up to `key`. */
static uint32_t own_puts_count_below(const struct own_puts *own, struct bytes key, bool with_key)
{
    uint32_t low = 0, high = own->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        int order = bytes_compare(own->puts[middle]->key, key);
        if (order < 0 || (order == 0 && with_key)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns an upper bound on the bytes that puts of the same transaction add to the response of a range operation. It is
   only a bound because it counts every put in the range, even one that runs after the range operation or overwrites an
   existing key. */
static uint64_t own_puts_bytes(struct txn_cost *cost, const struct range_request *request)
{
    if (request->count_only || request->revision != 0) return 0;
    if (!cost->own.indexed) own_puts_index(cost);
    const struct own_puts *own = &cost->own;
    if (own->count == 0) return 0;
    struct range_span span = range_span_of(request->key, request->range_end);
    uint32_t first = own_puts_count_below(own, span.first, false), end = own->count;
    if (span.one || span.end.size > 0) end = own_puts_count_below(own, span.one ? span.first : span.end, span.one);
    if (end <= first) return 0;
    uint64_t bytes = own->sums[end].without_values - own->sums[first].without_values;
    return request->keys_only ? bytes : bytes + own->sums[end].values - own->sums[first].values;
}

/* ---- response size ---- */

static uint64_t txn_response_bytes(struct txn_cost *cost, const struct txn *txn);

static uint64_t op_response_bytes(struct txn_cost *cost, const struct txn_op *op)
{
    switch (op->kind) {
    case TXN_RANGE:
        return range_response_bytes(cost, &op->range) + own_puts_bytes(cost, &op->range);
    case TXN_PUT:
        return op->put.want_previous ? range_response_bytes(cost, &(struct range_request){.key = op->put.key}) : 0;
    case TXN_DELETE:
        if (!op->delete.want_previous) return 0;
        return range_response_bytes(cost,
                                    &(struct range_request){.key = op->delete.key, .range_end = op->delete.range_end});
    case TXN_NESTED:
        return txn_response_bytes(cost, &op->nested);
    }
    CHECK(false);
}

static bool cost_exceeds_limits(const struct txn_cost *cost, uint64_t bytes)
{
    return bytes > TXN_RESPONSE_BYTES_MAX || cost->visits > TXN_VISITS_MAX;
}

static uint64_t branch_response_bytes(struct txn_cost *cost, const struct txn_op *ops, uint32_t count)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count && !cost_exceeds_limits(cost, bytes); i++) bytes += op_response_bytes(cost, &ops[i]);
    return bytes;
}

static uint64_t txn_response_bytes(struct txn_cost *cost, const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->compare_count; i++)
        cost->visits += txn_compare_visits(cost->store, &txn->compares[i]);
    uint64_t success = branch_response_bytes(cost, txn->success, txn->success_count);
    uint64_t failure = branch_response_bytes(cost, txn->failure, txn->failure_count);
    return MAX(success, failure);
}

uint64_t txn_estimate_response(const struct store *store, const struct txn *txn)
{
    struct txn_cost cost = {.store = store, .root = txn};
    uint64_t bytes = txn_response_bytes(&cost, txn);
    mem_free(cost.own.puts);
    mem_free(cost.own.sums);
    return cost_exceeds_limits(&cost, bytes) ? TXN_OVER_LIMITS : bytes;
}

/* ---- stored bytes ---- */

static uint64_t put_copied_bytes(const struct store *store, const struct put_request *put)
{
    const struct store_record *record;
    return put->keep_value && store_get(store, put->key, 0, &record) == ERR_OK ? record->value_bytes : 0;
}

/* Returns the cost of beginning to decompress values, as the number of bytes that could be copied in that time. */
static uint64_t value_prefix_bytes(uint64_t value_count, uint64_t value_bytes)
{
    return value_prefix_work(MIN(value_bytes, value_count * VALUE_COMPRESSED_MAX)) * WORK_BYTES_PER_UNIT;
}

/* Returns the costs of a compare that txn_compare_visits leaves out, and can't include because its formula is fixed.
   Each key of a range is compared with the range's end, which takes long if both are long. And comparing a large value
   may take long even if the other value is short. */
static uint64_t compare_stored_bytes(const struct store *store, const struct txn_compare *compare)
{
    struct range_span span = range_span_of(compare->key, compare->range_end);
    bool reads_values = compare->target == COMPARE_VALUE;
    if (span.one) {
        const struct store_record *record;
        bool reads_value = reads_values && store_get(store, span.first, 0, &record) == ERR_OK;
        return reads_value ? value_prefix_bytes(1, record->value_bytes) : 0;
    }

    struct key_totals totals = store_totals(store, span.first, span.end);
    uint64_t key_bytes = MIN(totals.keys * span.end.size, totals.bytes) / COMPARED_BYTES_PER_COPIED_BYTE;
    return key_bytes + (reads_values ? value_prefix_bytes(totals.keys, totals.bytes) : 0);
}

static uint64_t branch_stored_bytes(const struct store *store, const struct txn_op *ops, uint32_t count)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_PUT) bytes += txn_response_value_bytes(put_copied_bytes(store, &ops[i].put));
        if (ops[i].kind == TXN_NESTED) bytes += txn_stored_bytes(store, &ops[i].nested);
    }
    return bytes;
}

uint64_t txn_stored_bytes(const struct store *store, const struct txn *txn)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < txn->compare_count; i++) bytes += compare_stored_bytes(store, &txn->compares[i]);
    uint64_t success = branch_stored_bytes(store, txn->success, txn->success_count);
    uint64_t failure = branch_stored_bytes(store, txn->failure, txn->failure_count);
    return bytes + MAX(success, failure);
}

/* ---- execution cost ---- */

/* Estimates the cost of a delete, in key visits (base/work.h). Deleting a range is cheap per key, because whole index
   leaves are deleted at once (key_index.h). Keys with a lease cost more, because each is detached from its lease
   individually. */
static uint64_t deletion_visits(const struct store *store, const struct delete_request *request)
{
    uint64_t keys = span_visits(store, request->key, request->range_end), leased = store_leased_key_count(store);
    if (leased > keys) leased = keys;
    return TXN_CHANGE_VISITS + keys / DELETED_KEYS_PER_VISIT + leased * LEASED_KEY_VISITS +
           request->want_previous * keys;
}

static uint64_t op_visits(const struct store *store, const struct txn_op *op)
{
    switch (op->kind) {
    case TXN_RANGE:
        return span_visits(store, op->range.key, op->range.range_end);
    case TXN_PUT:
        return TXN_CHANGE_VISITS + put_copied_bytes(store, &op->put) / TXN_BYTES_PER_VISIT;
    case TXN_DELETE:
        return deletion_visits(store, &op->delete);
    case TXN_NESTED:
        return txn_visits(store, &op->nested);
    }
    CHECK(false);
}

static uint64_t branch_visits(const struct store *store, const struct txn_op *ops, uint32_t count)
{
    uint64_t visits = 0;
    for (uint32_t i = 0; i < count; i++) visits += op_visits(store, &ops[i]);
    return visits;
}

uint64_t txn_visits(const struct store *store, const struct txn *txn)
{
    uint64_t visits = 1;
    for (uint32_t i = 0; i < txn->compare_count; i++) {
        const struct txn_compare *compare = &txn->compares[i];
        visits += txn_compare_visits(store, compare) + compare_stored_bytes(store, compare) / TXN_BYTES_PER_VISIT;
    }
    uint64_t success = branch_visits(store, txn->success, txn->success_count);
    uint64_t failure = branch_visits(store, txn->failure, txn->failure_count);
    return visits + MAX(success, failure);
}

void txn_add_reach(const struct txn *txn, struct txn_reach *reach)
{
    for (uint32_t i = 0; i < txn->compare_count; i++) {
        const struct txn_compare *compare = &txn->compares[i];
        if (compare->range_end.size > 0) reach->visits_per_key += 1 + compare->value.size / TXN_BYTES_PER_VISIT;
    }
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == TXN_PUT) reach->copy_count += op->put.keep_value;
        if (op->kind == TXN_RANGE) reach->visits_per_key += op->range.range_end.size > 0;
        if (op->kind == TXN_DELETE && op->delete.range_end.size > 0) reach->visits_per_key += 2 + LEASED_KEY_VISITS;
        if (op->kind == TXN_NESTED) txn_add_reach(&op->nested, reach);
    }
}
