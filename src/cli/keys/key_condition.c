#include "cli/keys/key_condition.h"

#include <inttypes.h>

struct key_condition key_condition_parse(struct call_run *run, const char *text)
{
    uint64_t revision;
    if (options_parse_number(text, &revision) && revision <= INT64_MAX)
        return (struct key_condition){.expected = (store_revision)revision};
    call_reject(run, CTL_BAD_ARGUMENTS,
                "--if-revision: invalid revision \"%s\"; use the one that `coracle get --json` shows, or 0 for a key "
                "that doesn't exist",
                text);
    return (struct key_condition){0};
}

static const Etcdserverpb__TxnResponse *send_conditional_write(struct call_run *run, store_revision expected,
                                                               enum client_method method, ProtobufCMessage *request)
{
    Etcdserverpb__RequestOp write = ETCDSERVERPB__REQUEST_OP__INIT, read = write;
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    if (method == ETCD_PUT) {
        write.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        write.request_put = (Etcdserverpb__PutRequest *)request;
        compare.key = write.request_put->key;
    } else {
        write.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        write.request_delete_range = (Etcdserverpb__DeleteRangeRequest *)request;
        compare.key = write.request_delete_range->key;
    }
    compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = expected;

    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = compare.key;
    range.keys_only = true;
    read.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    read.request_range = &range;

    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = txn.n_success = txn.n_failure = 1;
    txn.compare = (Etcdserverpb__Compare *[]){&compare};
    txn.success = (Etcdserverpb__RequestOp *[]){&write};
    txn.failure = (Etcdserverpb__RequestOp *[]){&read};
    return call_try_request(run, ETCD_TXN, &txn.base);
}

static int report_conflict(const struct call_run *run, const struct key_condition *condition)
{
    struct buffer text = {0};
    if (condition->found == 0) {
        buffer_append_format(&text, "the key doesn't exist, but was expected at revision %" PRId64,
                             condition->expected);
    } else if (condition->expected == 0) {
        buffer_append_format(&text, "the key already exists, at revision %" PRId64, condition->found);
    } else {
        buffer_append_format(&text, "the key is at revision %" PRId64 ", not %" PRId64, condition->found,
                             condition->expected);
    }
    buffer_append_string(&text, "; nothing was changed");
    remote_fail_with(run->session, ERR_PRECONDITION, buffer_string(&text));
    buffer_free(&text);
    return CLI_CONFLICT;
}

void *key_condition_request(struct call_run *run, struct key_condition *condition, enum client_method method,
                            ProtobufCMessage *request)
{
    if (!call_connect(run, false)) return NULL;
    const Etcdserverpb__TxnResponse *txn = send_conditional_write(run, condition->expected, method, request);
    if (txn == NULL) {
        bool is_denied = session_error(run->session) == ERR_DENIED;
        run->exit_code =
            remote_fail(run->session, is_denied ? "the user must be able to read and write the key" : NULL);
        return NULL;
    }

    /* Only the transaction's own header is complete. */
    const Etcdserverpb__ResponseOp *result = txn->n_responses == 1 ? txn->responses[0] : NULL;
    int kind = result != NULL ? (int)result->response_case : 0;
    if (txn->succeeded && method == ETCD_PUT && kind == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT) {
        result->response_put->header = txn->header;
        return result->response_put;
    }
    if (txn->succeeded && method == ETCD_DELETE && kind == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE) {
        result->response_delete_range->header = txn->header;
        return result->response_delete_range;
    }
    if (!txn->succeeded && kind == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
        condition->found = result->response_range->n_kvs > 0 ? result->response_range->kvs[0]->mod_revision : 0;
        run->exit_code = report_conflict(run, condition);
        return NULL;
    }
    run->exit_code = remote_fail_with(run->session, ERR_INTERNAL, "invalid response; the outcome is unknown");
    return NULL;
}

void *key_condition_request_text(struct call_run *run, struct key_condition *condition, enum client_method method,
                                 ProtobufCMessage *request)
{
    if (condition == NULL) return call_request_text(run, method, request);
    void *response = key_condition_request(run, condition, method, request);
    return response == NULL || call_print_response(run, method, response) ? NULL : response;
}
