#include "cli/keys/txn_json.h"

#include <inttypes.h>

#include "api/rest/lease_id.h"
#include "base/types.h"
#include "client/client.h"
#include "codec/base64.h"
#include "codec/transcode.h"
#include "store/store_request.h"

/* ---- REST's format; it is rewritten in the gateway's ---- */

static const struct {
    const char *name, *gateway_name;
} rest_lists[] = {{"if", "compare"}, {"then", "success"}, {"else", "failure"}};

static bool has_field(const json_t *item, const char *name)
{
    return json_object_get(item, name) != NULL;
}

/* Appends the key or the value of an item, which has it either as text or in base64. */
static bool append_rest_bytes(const json_t *item, const char *name, const char *base64_name, struct buffer *out,
                              struct buffer *problem)
{
    struct bytes text = json_bytes(json_object_get(item, name)),
                 base64 = json_bytes(json_object_get(item, base64_name));
    if ((text.data != NULL) == (base64.data != NULL))
        return buffer_fail(problem, "it needs either \"%s\" or \"%s\", as a string", name, base64_name);

    if (text.data != NULL) {
        json_append_base64(out, text);
    } else {
        json_append_value(out, json_object_get(item, base64_name), "");
    }
    return true;
}

static bool append_rest_value(const json_t *item, struct buffer *out, struct buffer *problem)
{
    buffer_append_string(out, ",\"value\":");
    return append_rest_bytes(item, "v", "v_base64", out, problem);
}

static bool append_rest_lease(const json_t *lease, struct buffer *out, struct buffer *problem)
{
    uint64_t id;
    if (json_text(lease) == NULL) return buffer_fail(problem, "\"lease\" must be a string");
    if (!rest_parse_lease_id(json_bytes(lease), &id, problem)) return false;
    buffer_append_format(out, ",\"lease\":\"%" PRId64 "\"", (int64_t)id);
    return true;
}

/* Appends the item's prefix, and the end of the range that has it. */
static bool append_rest_prefix(const json_t *item, struct buffer *out, struct buffer *problem)
{
    if (!append_rest_bytes(item, "prefix", "prefix_base64", out, problem)) return false;

    struct arena arena = {0};
    struct bytes prefix = json_bytes(json_object_get(item, "prefix"));
    if (prefix.data == NULL) {
        struct bytes base64 = json_bytes(json_object_get(item, "prefix_base64"));
        uint8_t *decoded = arena_alloc(&arena, base64.size);
        size_t size = base64_decoded_bytes(base64);
        if (size != SIZE_MAX && base64_decode(base64, decoded)) prefix = bytes_of(decoded, size);
    }

    struct buffer end = {0};
    range_append_prefix_end(prefix, &end);
    buffer_append_string(out, ",\"range_end\":");
    json_append_base64(out, buffer_bytes(&end));
    buffer_free(&end);
    arena_free(&arena);
    return prefix.size > 0 ||
           buffer_fail(problem, "the prefix is empty or invalid base64; `coracle del --all` deletes all keys");
}

/* These two leave the object open. */
static bool append_rest_condition(const json_t *item, struct buffer *out, struct buffer *problem)
{
    bool is_creation = has_field(item, "create_revision");
    const json_t *revision = json_object_get(item, is_creation ? "create_revision" : "revision");
    buffer_append_string(out, "{\"key\":");
    if (!append_rest_bytes(item, "k", "k_base64", out, problem)) return false;
    if (json_object_size(item) != 2 || (revision == NULL && !has_field(item, "v") && !has_field(item, "v_base64")))
        return buffer_fail(problem, "a condition has a key, one of a \"revision\", a \"create_revision\" and a value, "
                                    "and no other field");
    if (revision == NULL) {
        buffer_append_string(out, ",\"target\":\"VALUE\"");
        return append_rest_value(item, out, problem);
    }

    if (!json_is_integer(revision) || json_integer_value(revision) < 0)
        return buffer_fail(problem, "\"%s\" must be a whole number, 0 or more",
                           is_creation ? "create_revision" : "revision");
    buffer_append_format(out, ",\"target\":\"%s\",\"%s_revision\":%" PRId64, is_creation ? "CREATE" : "MOD",
                         is_creation ? "create" : "mod", (int64_t)json_integer_value(revision));
    return true;
}

static bool append_rest_operation(const json_t *item, struct buffer *out, struct buffer *problem)
{
    static const char *const names[] = {"put", "delete", "get"}, *const requests[] = {"put", "delete_range", "range"};
    size_t kind = text_find(json_get_text(item, "op"), names, ARRAY_COUNT(names));
    if (kind == ARRAY_COUNT(names)) return buffer_fail(problem, "\"op\" must be \"put\", \"delete\" or \"get\"");

    bool puts = kind == 0;
    bool has_prefix = kind == 1 && (has_field(item, "prefix") || has_field(item, "prefix_base64"));
    const json_t *lease = puts ? json_object_get(item, "lease") : NULL;
    buffer_append_format(out, "{\"request_%s\":{\"key\":", requests[kind]);
    bool good =
        has_prefix ? append_rest_prefix(item, out, problem) : append_rest_bytes(item, "k", "k_base64", out, problem);
    if (good && puts) good = append_rest_value(item, out, problem);
    if (good && lease != NULL) good = append_rest_lease(lease, out, problem);
    if (!good) return false;

    buffer_append_byte(out, '}');
    return json_object_size(item) == 2u + puts + (lease != NULL) ||
           buffer_fail(problem, "an operation has \"op\", a key (or a prefix, if it is a delete), "
                                "a value and optionally a lease if it is a put, and no other field");
}

static bool append_rest_list(const json_t *list, size_t number, struct buffer *out, struct buffer *problem)
{
    const char *name = rest_lists[number].name;
    if (!json_is_array(list)) return buffer_fail(problem, "\"%s\" must be a list of objects", name);

    buffer_append_format(out, "%s\"%s\":[", out->size > 1 ? "," : "", rest_lists[number].gateway_name);
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (i > 0) buffer_append_byte(out, ',');
        if (!(number == 0 ? append_rest_condition : append_rest_operation)(json_array_get(list, i), out, problem))
            return buffer_fail(problem, " (item %zu of \"%s\")", i + 1, name);
        buffer_append_byte(out, '}');
    }
    buffer_append_byte(out, ']');
    return true;
}

static json_t *rewrite_rest_txn(json_t *root, struct arena *arena, struct buffer *problem)
{
    struct buffer text = {0};
    bool good = true;
    const char *name;
    json_t *list;
    buffer_append_byte(&text, '{');
    json_object_foreach (root, name, list) {
        size_t number = 0;
        while (number < ARRAY_COUNT(rest_lists) && strcmp(name, rest_lists[number].name) != 0) number++;
        good = number < ARRAY_COUNT(rest_lists)
                   ? append_rest_list(list, number, &text, problem)
                   : buffer_fail(problem, "\"%.100s\" can't be used beside \"if\", \"then\" and \"else\"", name);
        if (!good) break;
    }
    buffer_append_byte(&text, '}');

    json_t *rewritten = good ? json_parse(buffer_bytes(&text), arena, problem) : NULL;
    buffer_free(&text);
    return rewritten;
}

/* ---- both formats ---- */

/* A node ignores an operand that isn't the target's, and the default target is the version. */
static bool check_condition(const Etcdserverpb__Compare *compare, struct buffer *problem)
{
    static const Etcdserverpb__Compare__TargetUnionCase operands[] = {
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION] = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE] = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD] = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE] = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE] = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE,
    };
    if ((size_t)compare->target >= ARRAY_COUNT(operands) ||
        (unsigned)compare->result > ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL)
        return buffer_fail(problem, "a condition has an unknown \"target\" or \"result\"");
    return compare->target_union_case == ETCDSERVERPB__COMPARE__TARGET_UNION__NOT_SET ||
           compare->target_union_case == operands[compare->target] ||
           buffer_fail(problem,
                       "a condition's \"target\" must name what it compares: VERSION, CREATE, MOD, VALUE or LEASE");
}

static bool check_txn(const Etcdserverpb__TxnRequest *txn, struct buffer *problem)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        if (!check_condition(txn->compare[i], problem)) return false;
    }
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *operation =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        if (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET)
            return buffer_fail(problem, "an operation is empty");
        if (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN &&
            !check_txn(operation->request_txn, problem))
            return false;
    }
    return true;
}

Etcdserverpb__TxnRequest *txn_json_read(struct bytes text, struct arena *arena, struct buffer *problem)
{
    static const ProtobufCMessageDescriptor *const type = &etcdserverpb__txn_request__descriptor;
    json_t *root = json_parse_request(text, NULL, arena, problem);
    if (has_field(root, "if") || has_field(root, "then") || has_field(root, "else"))
        root = rewrite_rest_txn(root, arena, problem);

    struct buffer packed = {0};
    Etcdserverpb__TxnRequest *request = NULL;
    if (root != NULL && transcode_from_json_strictly(type, root, &packed, problem)) {
        request = (Etcdserverpb__TxnRequest *)client_unpack(type, buffer_bytes(&packed), arena);
        if (request == NULL) buffer_append_string(problem, "the transaction is nested too deeply");
    }
    buffer_free(&packed);
    return request != NULL && check_txn(request, problem) ? request : NULL;
}
