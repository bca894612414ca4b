/* Requests of the etcd interface. Every member must be able to decode each proposed command, now and later. */
#include <stdio.h>

#include "../commands.h"
#include "../unit.h"
#include "api/etcd/etcd.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "fixture.h"
#include "kv/command.h"

#define KEY_BYTES_MORE (STORE_KEY_BYTES_MAX + 1)

enum { COMPARE = 1, SUCCESS = 2, FAILURE = 3 };
enum { OP_RANGE = 1, OP_PUT = 2, OP_DELETE = 3, OP_TXN = 4 };

static struct fixture fixture;
static struct etcd_call call;
static struct buffer response;

static void begin(void)
{
    fixture_open(&fixture);
    call = (struct etcd_call){.method = NULL};
    response = (struct buffer){.data = NULL};
}

static void end(void)
{
    etcd_call_free(&call);
    buffer_free(&response);
    fixture_close(&fixture);
}

/* Checks that members can decode the command. A member exits if it can't decode a command in its log. */
static void assert_decodable(const struct entry *entry)
{
    struct arena arena = {.chunks = NULL};
    struct command command;
    assert_true(entry_payload_bytes(entry).size <= ENTRY_PAYLOAD_BYTES_MAX);
    assert_int_equal(command_decode(entry, &arena, &command), ERR_OK);
    arena_free(&arena);
}

static enum api_wait send(const char *path, struct buffer *message)
{
    const struct etcd_method *method = etcd_method_of(bytes_of_string(path));
    assert_non_null(method);
    buffer_clear(&response);
    enum api_wait wait = etcd_begin(&fixture.api, &call, method, buffer_bytes(message), &response);
    if (wait == API_PROPOSE) assert_decodable(call.awaited_request.propose.command);
    api_drop_awaited_request(&call.awaited_request);
    buffer_free(message);
    return wait;
}

static void assert_rejected(const char *path, struct buffer *message, enum etcd_error error)
{
    assert_int_equal(send(path, message), API_DONE);
    assert_string_equal(call.text, etcd_error_text(error));
    assert_int_equal(call.status, etcd_error_status(error));
}

/* Appends a field that holds `size` bytes 'k'. */
static void append_filled(struct buffer *out, uint32_t number, size_t size)
{
    struct buffer filled = {.data = NULL};
    buffer_reserve(&filled, size);
    memset(filled.data, 'k', size);
    protobuf_append_bytes_present(out, number, bytes_of(filled.data, size));
    buffer_free(&filled);
}

/* Appends a message as a field of another one, and empties it. */
static void append_message(struct buffer *out, uint32_t number, struct buffer *message)
{
    protobuf_append_bytes_present(out, number, buffer_bytes(message));
    buffer_clear(message);
}

static void append_op(struct buffer *out, uint32_t list, uint32_t kind, struct buffer *request)
{
    struct buffer op = {.data = NULL};
    append_message(&op, kind, request);
    append_message(out, list, &op);
    buffer_free(&op);
}

static void append_put(struct buffer *out, uint32_t list, const char *key)
{
    struct buffer put = {.data = NULL};
    protobuf_append_bytes(&put, 1, bytes_of_string(key));
    append_op(out, list, OP_PUT, &put);
    buffer_free(&put);
}

/* In a transaction that changes something, every part goes into the log, including compares and ranges. */
TEST(test_keys_too_long_for_the_log)
{
    begin();
    struct buffer message = {.data = NULL}, part = {.data = NULL};
    append_filled(&part, 3, KEY_BYTES_MORE);
    append_message(&message, COMPARE, &part);
    append_put(&message, SUCCESS, "a");
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_KEY_TOO_LARGE);
    static const uint32_t kinds[] = {OP_RANGE, OP_PUT, OP_DELETE};
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        append_filled(&part, 1, KEY_BYTES_MORE);
        append_op(&message, FAILURE, kinds[i], &part);
        append_put(&message, SUCCESS, "a");
        assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_KEY_TOO_LARGE);
        append_filled(&part, 1, STORE_KEY_BYTES_MAX);
        append_op(&message, FAILURE, kinds[i], &part);
        append_put(&message, SUCCESS, "a");
        assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_PROPOSE);
    }
    append_filled(&message, 1, KEY_BYTES_MORE);
    assert_rejected("/etcdserverpb.KV/Put", &message, ETCD_ERROR_KEY_TOO_LARGE);
    append_filled(&message, 1, KEY_BYTES_MORE);
    assert_rejected("/etcdserverpb.KV/DeleteRange", &message, ETCD_ERROR_KEY_TOO_LARGE);
    buffer_free(&part);
    end();
}

/* The response of a transaction has a size limit. Counts and changes without returned values don't add to it. A
   transaction that changes something is rejected if either branch would exceed the limit, because the branch isn't
   known in advance. In a transaction that only reads, only the branch that is read counts. */
TEST(test_responses_too_large)
{
    begin();
    static char value[1024 * 1024];
    for (char key = 'a'; key < 'a' + 17; key++) fixture_put(&fixture, bytes_of(&key, 1), bytes_of(value, sizeof value));
    static const struct {
        uint32_t kind;
        uint32_t number; /* number of a further field, which is set to 1 */
        const char *key, *end;
        bool rejected;
    } cases[] = {
        {OP_RANGE, 0, "a", "z", true},   {OP_RANGE, 0, "c", "z", false}, {OP_RANGE, 8, "a", "z", false}, /* keys only */
        {OP_RANGE, 9, "a", "z", false},                                  /* count only */
        {OP_RANGE, 3, "a", "z", false},                                  /* a limit */
        {OP_DELETE, 0, "a", "z", false}, {OP_DELETE, 3, "a", "z", true}, /* returns the previous values */
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (unsigned kind = 0; kind < 3; kind++) { /* in each branch, and beside a put */
            struct buffer message = {.data = NULL}, part = {.data = NULL};
            protobuf_append_bytes(&part, 1, bytes_of_string(cases[i].key));
            protobuf_append_bytes(&part, 2, bytes_of_string(cases[i].end));
            if (cases[i].number != 0) protobuf_append_number(&part, cases[i].number, 1);
            append_op(&message, kind == 1 ? FAILURE : SUCCESS, cases[i].kind, &part);
            if (kind == 2) append_put(&message, FAILURE, "x");
            buffer_free(&part);
            enum api_wait wait = send("/etcdserverpb.KV/Txn", &message);
            if (wait == API_READ) {
                assert_int_equal(etcd_finish(&call, &(struct kv_result){.error = ERR_OK}, &response), API_DONE);
            }
            bool rejected = cases[i].rejected && (kind != 1 || cases[i].kind == OP_DELETE);
            assert_int_equal(call.status, rejected ? GRPC_RESOURCE_EXHAUSTED : GRPC_OK);
            if (rejected) assert_int_not_equal(wait, API_PROPOSE);
        }
    }
    struct buffer message = {.data = NULL};
    protobuf_append_bytes(&message, 1, bytes_of_string("a"));
    protobuf_append_bytes(&message, 2, bytes_of_string("z"));
    protobuf_append_number(&message, 3, 1);
    assert_int_equal(send("/etcdserverpb.KV/DeleteRange", &message), API_DONE);
    assert_int_equal(call.status, GRPC_RESOURCE_EXHAUSTED);
    end();
}

/* The limit is 1.5 MiB for every request. gRPC lets slightly larger ones through. */
TEST(test_requests_too_large)
{
    begin();
    struct buffer message = {.data = NULL}, part = {.data = NULL};
    protobuf_append_bytes(&message, 1, bytes_of_string("a"));
    append_filled(&message, 2, API_VALUE_BYTES_MAX_DEFAULT + 1);
    assert_rejected("/etcdserverpb.KV/Put", &message, ETCD_ERROR_REQUEST_TOO_LARGE);
    protobuf_append_bytes(&message, 1, bytes_of_string("a"));
    append_filled(&message, 2, API_VALUE_BYTES_MAX_DEFAULT);
    assert_int_equal(send("/etcdserverpb.KV/Put", &message), API_PROPOSE);

    protobuf_append_bytes(&message, 1, bytes_of_string("a"));
    append_filled(&message, 2, API_VALUE_BYTES_MAX_DEFAULT);
    assert_rejected("/etcdserverpb.KV/DeleteRange", &message, ETCD_ERROR_REQUEST_TOO_LARGE);

    protobuf_append_bytes(&part, 1, bytes_of_string("a"));
    append_filled(&part, 2, API_VALUE_BYTES_MAX_DEFAULT);
    append_op(&message, SUCCESS, OP_PUT, &part);
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_REQUEST_TOO_LARGE);
    /* A request that only reads doesn't go into the log, and has no such limit. */
    append_filled(&part, 1, 8);
    append_filled(&part, 2, API_VALUE_BYTES_MAX_DEFAULT);
    append_op(&message, SUCCESS, OP_RANGE, &part);
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_READ);
    buffer_free(&part);
    end();
}

/* Appends a compare of the longest key and a put of it, and then a put of another key. */
static void append_conditional_write(struct buffer *message, size_t value_bytes, size_t other_value_bytes)
{
    struct buffer part = {.data = NULL};
    append_filled(&part, 3, STORE_KEY_BYTES_MAX);
    protobuf_append_bytes(message, COMPARE, buffer_bytes(&part));
    buffer_clear(&part);
    append_filled(&part, 1, STORE_KEY_BYTES_MAX);
    append_filled(&part, 2, value_bytes);
    append_op(message, SUCCESS, OP_PUT, &part);
    protobuf_append_bytes(&part, 1, bytes_of_string("position"));
    append_filled(&part, 2, other_value_bytes);
    append_op(message, SUCCESS, OP_PUT, &part);
    buffer_free(&part);
}

TEST(test_a_conditional_write_takes_the_largest_value)
{
    begin();
    struct buffer message = {.data = NULL};
    append_conditional_write(&message, API_VALUE_BYTES_MAX_DEFAULT + 1, 1);
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_REQUEST_TOO_LARGE);
    append_conditional_write(&message, API_VALUE_BYTES_MAX_DEFAULT, 1024);
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_REQUEST_TOO_LARGE);
    append_conditional_write(&message, API_VALUE_BYTES_MAX_DEFAULT, 640);
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_PROPOSE);
    end();
}

/* The smallest operations take more space in the log than as protobuf. */
TEST(test_many_small_operations)
{
    begin();
    struct buffer message = {.data = NULL}, inner = {.data = NULL}, range = {.data = NULL};
    for (unsigned i = 0; i < 60; i++) {
        protobuf_append_bytes(&range, 1, bytes_of_string("a"));
        append_op(&inner, FAILURE, OP_RANGE, &range);
    }
    /* 20 * 40 * 60 ranges take about 400 KB here, and eight times as much in the log. */
    struct buffer middle = {.data = NULL}, copy = {.data = NULL};
    for (unsigned i = 0; i < 40; i++) {
        buffer_append(&copy, inner.data, inner.size);
        append_op(&middle, FAILURE, OP_TXN, &copy);
    }
    for (unsigned i = 0; i < 20; i++) {
        buffer_append(&copy, middle.data, middle.size);
        append_op(&message, FAILURE, OP_TXN, &copy);
    }
    append_put(&message, SUCCESS, "a");
    assert_true(message.size < API_VALUE_BYTES_MAX_DEFAULT);
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_REQUEST_TOO_LARGE);
    buffer_free(&middle);
    buffer_free(&copy);
    buffer_free(&inner);
    buffer_free(&range);
    end();
}

/* Compare target 9 is unknown, so it must never reach a member through the log. */
TEST(test_unknown_compares)
{
    begin();
    for (uint32_t field = 1; field <= 2; field++) {
        struct buffer message = {.data = NULL}, part = {.data = NULL};
        protobuf_append_number(&part, field, 9);
        protobuf_append_bytes(&part, 3, bytes_of_string("a"));
        append_message(&message, COMPARE, &part);
        append_put(&message, SUCCESS, "a");
        send("/etcdserverpb.KV/Txn", &message); /* if this proposes a command, members can decode it */
        buffer_free(&part);
    }
    end();
}

/* Limits on operations, duplicate keys and empty keys. */
TEST(test_invalid_transactions)
{
    begin();
    struct buffer message = {.data = NULL}, part = {.data = NULL}, inner = {.data = NULL};
    for (unsigned i = 0; i < 128; i++) {
        protobuf_append_bytes(&part, 3, bytes_of_string("a"));
        append_message(&message, COMPARE, &part);
    }
    append_put(&message, SUCCESS, "a");
    struct buffer more = {.data = NULL};
    buffer_append(&more, message.data, message.size);
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_PROPOSE);
    protobuf_append_bytes(&part, 3, bytes_of_string("a"));
    append_message(&more, COMPARE, &part);
    assert_rejected("/etcdserverpb.KV/Txn", &more, ETCD_ERROR_TOO_MANY_OPS);

    append_put(&message, SUCCESS, "a");
    append_put(&message, SUCCESS, "a");
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_DUPLICATE_KEY);
    append_put(&message, SUCCESS, "a");
    append_put(&message, FAILURE, "a");
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_PROPOSE);
    append_put(&inner, SUCCESS, "b");
    append_op(&message, SUCCESS, OP_TXN, &inner);
    protobuf_append_bytes(&part, 1, bytes_of_string("a"));
    protobuf_append_bytes(&part, 2, bytes_of_string("c"));
    append_op(&message, SUCCESS, OP_DELETE, &part);
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_DUPLICATE_KEY);

    protobuf_append_bytes_present(&message, SUCCESS, bytes_of(NULL, 0));
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_KEY_NOT_FOUND);
    append_put(&message, SUCCESS, "");
    assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_EMPTY_KEY);
    buffer_free(&part);
    buffer_free(&inner);
    end();
}

/* A transaction with only compares needs a quorum. Only ranges can ask for a serializable read. */
TEST(test_transactions_that_need_no_quorum)
{
    begin();
    struct buffer message = {.data = NULL}, part = {.data = NULL};
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_READ);
    protobuf_append_bytes(&part, 3, bytes_of_string("a"));
    append_message(&message, COMPARE, &part);
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_READ);
    for (int linearizable = 0; linearizable <= 1; linearizable++) {
        for (uint64_t serializable = 0; serializable <= 1; serializable++) {
            protobuf_append_bytes(&part, 1, bytes_of_string("a"));
            protobuf_append_number(&part, 7, serializable || !linearizable);
            append_op(&message, SUCCESS, OP_RANGE, &part);
        }
        assert_int_equal(send("/etcdserverpb.KV/Txn", &message), linearizable ? API_READ : API_DONE);
    }
    struct buffer inner = {.data = NULL};
    protobuf_append_bytes(&part, 1, bytes_of_string("a"));
    protobuf_append_number(&part, 7, true);
    append_op(&inner, SUCCESS, OP_RANGE, &part);
    append_op(&message, SUCCESS, OP_TXN, &inner);
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_READ);
    buffer_free(&inner);
    buffer_free(&part);
    end();
}

/* The client got this revision from a member that is ahead of this one, or the revision doesn't exist. */
TEST(test_transactions_at_a_future_revision)
{
    begin();
    for (int comes = 0; comes <= 1; comes++) {
        int64_t revision = store_current_revision(fixture_store(&fixture)) + 1;
        struct buffer message = {.data = NULL}, part = {.data = NULL};
        protobuf_append_bytes(&part, 1, bytes_of_string("a"));
        protobuf_append_number(&part, 4, (uint64_t)revision);
        protobuf_append_number(&part, 7, true);
        append_op(&message, SUCCESS, OP_RANGE, &part);
        buffer_free(&part);
        assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_READ);
        if (comes) fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
        struct kv_result result = {.error = ERR_OK};
        assert_int_equal(etcd_finish(&call, &result, &response), API_DONE);
        assert_string_equal(call.text, comes ? "" : etcd_error_text(ETCD_ERROR_FUTURE_REVISION));
        assert_int_equal(response.size > 0, comes);
    }
    end();
}

static enum api_wait resume_call(void)
{
    return etcd_finish(&call, &(struct kv_result){.error = ERR_OK}, &response);
}

/* A request that visits many keys is deferred to a later loop iteration, because hundreds of others may have arrived or
   become ready in the same one. */
TEST(test_expensive_requests_are_deferred)
{
    begin();
    for (unsigned i = 0; i <= ETCD_INLINE_KEYS_MAX; i++) {
        char key[16];
        snprintf(key, sizeof key, "%05u", i);
        fixture_put(&fixture, bytes_of_string(key), bytes_of_string("1"));
    }
    for (int serializable = 0; serializable <= 1; serializable++) {
        struct buffer message = {.data = NULL}, part = {.data = NULL};
        protobuf_append_bytes(&part, 1, bytes_of_string("0"));
        protobuf_append_bytes(&part, 2, bytes_of("\0", 1));
        protobuf_append_number(&part, 7, (uint64_t)serializable);
        append_op(&message, SUCCESS, OP_RANGE, &part);
        buffer_free(&part);
        assert_int_equal(send("/etcdserverpb.KV/Txn", &message), serializable ? API_YIELD : API_READ);
        if (!serializable) assert_int_equal(resume_call(), API_YIELD);
        assert_int_equal(response.size, 0);
        assert_int_equal(resume_call(), API_DONE);
        assert_int_equal(call.status, GRPC_OK);
        assert_true(response.size > ETCD_INLINE_KEYS_MAX);
    }
    for (int txn = 0; txn <= 1; txn++) {
        struct buffer message = {.data = NULL}, delete = {.data = NULL};
        protobuf_append_bytes(&delete, 1, bytes_of_string("0"));
        protobuf_append_bytes(&delete, 2, bytes_of("\0", 1));
        protobuf_append_number(&delete, 3, true);
        if (txn) {
            append_op(&message, SUCCESS, OP_DELETE, &delete);
            buffer_free(&delete);
            assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_YIELD);
        } else {
            assert_int_equal(send("/etcdserverpb.KV/DeleteRange", &delete), API_YIELD);
        }
        assert_int_equal(resume_call(), API_PROPOSE);
        assert_decodable(call.awaited_request.propose.command);
        api_drop_awaited_request(&call.awaited_request);
    }
    /* The same as JSON, from the request to the response. */
    fixture_request(&fixture, "POST /v3/kv/txn",
                    "{\"success\":[{\"requestRange\":{\"key\":\"AA==\",\"rangeEnd\":\"AA==\"}}]}");
    assert_int_equal(fixture.wait, API_READ);
    assert_non_null(strstr(fixture_body(&fixture), "\"count\":\"4097\""));
    fixture_request(
        &fixture, "POST /v3/kv/txn",
        "{\"success\":[{\"requestDeleteRange\":{\"key\":\"AA==\",\"rangeEnd\":\"AA==\",\"prevKv\":true}}]}");
    assert_int_equal(fixture.wait, API_YIELD);
    assert_non_null(strstr(fixture_body(&fixture), "\"deleted\":\"4097\""));
    end();
}

TEST(test_a_physical_compaction_waits_for_the_memory)
{
    begin();
    for (int physical = 0; physical <= 1; physical++) {
        for (int i = 0; i < 5000; i++) fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
        fixture_end_iteration(&fixture);
        struct buffer message = {.data = NULL};
        protobuf_append_number(&message, 1, 1);
        protobuf_append_number(&message, 2, (uint64_t)physical);
        assert_int_equal(send("/etcdserverpb.KV/Compact", &message), API_PROPOSE);
        struct entry *compact = command_compact(store_current_revision(fixture_store(&fixture)));
        assert_int_equal(fixture_apply(&fixture, compact).error, ERR_OK);
        entry_unref(compact);
        int iterations = 0;
        for (; resume_call() == API_YIELD; iterations++) {
            assert_true(kv_is_compacting(fixture.kv));
            assert_int_equal(response.size, 0);
            fixture_end_iteration(&fixture);
        }
        assert_int_equal(iterations > 1, physical);
        assert_int_equal(call.status, GRPC_OK);
        assert_true(response.size > 0);
    }
    end();
}

/* etcd 3.4 returns the lease, and clients use it to see who holds a lock. */
TEST(test_keys_only_ranges_return_the_lease)
{
    begin();
    struct store *store = fixture_store(&fixture);
    assert_int_equal(store_lease_grant(store, 77, 60), ERR_OK);
    store_begin(store);
    store_put(store, bytes_of_string("a"), bytes_of_string("1"), 77, NULL);
    store_end(store);
    fixture_request(&fixture, "POST /v3/kv/range", "{\"key\":\"YQ==\",\"keys_only\":true}");
    assert_non_null(strstr(fixture_body(&fixture), "\"version\":\"1\",\"lease\":\"77\"}]"));
    fixture_request(&fixture, "POST /v3/kv/txn",
                    "{\"success\":[{\"request_range\":{\"key\":\"YQ==\",\"keys_only\":true}}]}");
    assert_non_null(strstr(fixture_body(&fixture), "\"version\":\"1\",\"lease\":\"77\"}]"));
    end();
}

TEST(test_json)
{
    begin();
    fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
    fixture_request(&fixture, "POST /v3/kv/range", "{\"key\":\"YQ==\"}");
    assert_int_equal(fixture.wait, API_READ);
    assert_non_null(strstr(fixture_body(&fixture),
                           "\"kvs\":[{\"key\":\"YQ==\",\"create_revision\":\"2\",\"mod_revision\":\"2\","
                           "\"version\":\"1\",\"value\":\"MQ==\"}],\"count\":\"1\""));
    fixture_request(&fixture, "POST /v3/kv/put", "{\"key\":\"Yg==\",\"value\":\"Mg==\"}");
    assert_int_equal(fixture.proposed, COMMAND_PUT);
    assert_int_equal(fixture_status(&fixture), 200);
    fixture_request(&fixture, "POST /v3/kv/put", "{\"value\":\"Mg==\"}");
    assert_int_equal(fixture_status(&fixture), 400);
    assert_non_null(strstr(fixture_body(&fixture), "etcdserver: key is not provided"));
    fixture_request(&fixture, "POST /v3/kv/put", "{\"key\":7}");
    assert_int_equal(fixture_status(&fixture), 400);
    fixture_request(&fixture, "POST /v3/kv/nothing", "{}");
    assert_int_equal(fixture_status(&fixture), 404);
    fixture_request(&fixture, "GET /v3/kv/put", NULL);
    assert_int_equal(fixture_status(&fixture), 501);
    end();
}

/* Each method is found by gRPC path and by JSON path, and has the functions that its kind needs. */
TEST(test_every_method_begins)
{
    begin();
    static const char *const responded_at_once[] = {
        "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Cluster/MemberList", "/etcdserverpb.Maintenance/Defragment",
        "/grpc.health.v1.Health/Check"};
    for (size_t i = 0; i < ARRAY_COUNT(responded_at_once); i++) {
        struct buffer message = {.data = NULL};
        assert_int_equal(send(responded_at_once[i], &message), API_DONE);
        if (call.status != GRPC_OK) fail_msg("%s: %s", responded_at_once[i], call.text);
    }
    struct buffer message = {.data = NULL};
    assert_int_equal(send("/etcdserverpb.Auth/UserList", &message), API_READ);
    assert_null(etcd_method_of(bytes_of_string("/etcdserverpb.KV/Nothing")));
    assert_ptr_equal(etcd_method_of_json(bytes_of_string("/v3/kv/lease/leases")),
                     etcd_method_of(bytes_of_string("/etcdserverpb.Lease/LeaseLeases")));
    end();
}

static void assert_unknown(const char *path, const char *text)
{
    struct buffer out = {.data = NULL};
    etcd_describe_unknown(bytes_of_string(path), &out);
    buffer_append_byte(&out, 0);
    assert_string_equal((const char *)out.data, text);
    buffer_free(&out);
}

TEST(test_unknown_methods)
{
    assert_unknown("/etcdserverpb.KV/Nothing", "unknown method Nothing for service etcdserverpb.KV");
    assert_unknown("/etcdserverpb.KV/", "unknown method  for service etcdserverpb.KV");
    assert_unknown("/etcdserverpb.K/Put", "unknown service etcdserverpb.K");
    assert_unknown("/etcdserverpb.KV/Put/", "unknown service etcdserverpb.KV/Put");
    assert_unknown("//Put", "unknown service ");
    assert_unknown("/nothing", "malformed method name: \"/nothing\"");
    assert_unknown("/", "malformed method name: \"/\"");
    assert_unknown("", "malformed method name: \"\"");
}

/* Appends a nested transaction with one put in each branch. */
static void append_nested_puts(struct buffer *out, const char *success_key, const char *failure_key)
{
    struct buffer nested = {.data = NULL};
    append_put(&nested, SUCCESS, success_key);
    append_put(&nested, FAILURE, failure_key);
    append_op(out, SUCCESS, OP_TXN, &nested);
    buffer_free(&nested);
}

/* A key changes at most once in a revision. Only the two branches of one transaction exclude each other. */
TEST(test_duplicate_keys_in_nested_transactions)
{
    begin();
    struct buffer message = {.data = NULL};
    append_nested_puts(&message, "a", "a");
    append_nested_puts(&message, "b", "c");
    append_put(&message, SUCCESS, "d");
    assert_int_equal(send("/etcdserverpb.KV/Txn", &message), API_PROPOSE);

    static const char *const keys[] = {"a", "b", "c", "d"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        append_nested_puts(&message, "a", "b");
        append_nested_puts(&message, "c", "d");
        append_put(&message, SUCCESS, keys[i]);
        assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_DUPLICATE_KEY);

        append_nested_puts(&message, "a", "b");
        append_nested_puts(&message, "c", "d");
        append_nested_puts(&message, "e", keys[i]);
        assert_rejected("/etcdserverpb.KV/Txn", &message, ETCD_ERROR_DUPLICATE_KEY);
    }
    end();
}

TEST(test_names_and_passwords_too_long)
{
    begin();
    struct buffer message = {.data = NULL};
    append_filled(&message, 1, STORE_KEY_BYTES_MAX);
    assert_int_equal(send("/etcdserverpb.Auth/RoleAdd", &message), API_PROPOSE);
    append_filled(&message, 1, KEY_BYTES_MORE);
    assert_rejected("/etcdserverpb.Auth/RoleAdd", &message, ETCD_ERROR_NAME_TOO_LARGE);

    /* bcrypt would ignore everything after 72 bytes. */
    protobuf_append_bytes(&message, 1, bytes_of_string("ann"));
    append_filled(&message, 2, 72);
    assert_int_equal(send("/etcdserverpb.Auth/UserAdd", &message), API_HASH_PASSWORD);
    protobuf_append_bytes(&message, 1, bytes_of_string("ann"));
    append_filled(&message, 2, 73);
    assert_int_equal(send("/etcdserverpb.Auth/UserAdd", &message), API_DONE);
    assert_string_equal(call.text, "bcrypt: password length exceeds 72 bytes");
    end();
}

/* Completes the call's wait successfully, and returns its next one. */
static enum api_wait complete_wait(void)
{
    return etcd_finish(&call, &(struct kv_result){.error = ERR_OK}, &response);
}

TEST(test_a_new_user_is_proposed_with_the_hash_of_its_password)
{
    begin();
    struct buffer message = {.data = NULL};
    protobuf_append_bytes(&message, 1, bytes_of_string("ann"));
    protobuf_append_bytes(&message, 2, bytes_of_string("password"));
    const struct etcd_method *method = etcd_method_of(bytes_of_string("/etcdserverpb.Auth/UserAdd"));
    assert_int_equal(etcd_begin(&fixture.api, &call, method, buffer_bytes(&message), &response), API_HASH_PASSWORD);
    buffer_free(&message);

    buffer_set(call.awaited_request.hash_password.hash_out, bytes_of_string("hash"));
    assert_int_equal(complete_wait(), API_PROPOSE);
    assert_int_equal(fixture_apply(&fixture, call.awaited_request.propose.command).error, ERR_OK);
    const struct user *ann = users_find(kv_users(fixture.kv), bytes_of_string("ann"));
    assert_true(bytes_equal(user_password_hash(ann), bytes_of_string("hash")));
    end();
}

/* Begins a login, and completes its read barrier. */
static enum api_wait log_in(const char *name, const char *password)
{
    struct buffer message = {.data = NULL};
    protobuf_append_bytes(&message, 1, bytes_of_string(name));
    protobuf_append_bytes(&message, 2, bytes_of_string(password));
    assert_int_equal(send("/etcdserverpb.Auth/Authenticate", &message), API_READ);
    return complete_wait();
}

/* The old password was correct when its check began, but must not yield an auth token after the change. */
TEST(test_a_password_changes_during_a_login)
{
    begin();
    fixture_enable_auth(&fixture);
    assert_int_equal(log_in("ann", "old password"), API_CHECK_PASSWORD);

    struct bytes hash = bytes_of_string("new hash");
    fixture_change_users(&fixture,
                         &(struct users_change){.kind = USER_PASSWORD, .name = bytes_of_string("ann"), .secret = hash});
    assert_int_equal(complete_wait(), API_READ);
    assert_int_equal(complete_wait(), API_CHECK_PASSWORD);
    assert_true(bytes_equal(call.awaited_request.check_password.hash, hash));
    assert_int_equal(response.size, 0);
    end();
}

/* All waits of a call share one union, so the read barrier must not take the password for a key to prefetch. */
TEST(test_a_wait_inherits_nothing_from_the_previous_one)
{
    begin();
    fixture_enable_auth(&fixture);
    assert_int_equal(log_in("nobody", "password"), API_CHECK_PASSWORD);
    assert_int_equal(complete_wait(), API_READ);
    assert_int_equal(call.awaited_request.read.prefetch_key.size, 0);
    end();
}

TEST(test_a_login_of_a_user_without_a_password_looks_like_a_wrong_password)
{
    begin();
    fixture_enable_auth(&fixture);
    fixture_change_users(&fixture,
                         &(struct users_change){.kind = USER_ADD, .name = bytes_of_string("bob"), .no_password = true});
    assert_int_equal(log_in("bob", ""), API_CHECK_PASSWORD);
    assert_true(bytes_equal(call.awaited_request.check_password.hash, user_password_hash(NULL)));
    assert_int_equal(response.size, 0);
    end();
}
