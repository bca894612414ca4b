/* Ranges that are too large for one response. The server reads them in steps at one revision while the store changes,
   as fast as the client reads. */
#include <stdio.h>

#include "../commands.h"
#include "../unit.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/rpc.pb-c.h"

#define RANGE "/etcdserverpb.KV/Range"
#define RANGE_STREAM "/etcdserverpb.KV/RangeStream"
#define KEYS 20000
#define VALUE_BYTES 100u

static struct fixture fixture;
static struct fake_transport transport;
static unsigned changes;

static void put(int number, char fill, size_t value_bytes)
{
    char key[16];
    static char value[400000];
    assert_true(value_bytes <= sizeof value);
    memset(value, fill, value_bytes);
    snprintf(key, sizeof key, "%06d", number);
    fixture_put(&fixture, bytes_of_string(key), bytes_of(value, value_bytes));
}

static void begin(void)
{
    fixture_open(&fixture);
    for (int i = 0; i < KEYS; i++) put(i, (char)('a' + i % 26), VALUE_BYTES);
    changes = 0;
}

static void end(void)
{
    assert_false(fixture_has_view(&fixture));
    fixture_close(&fixture);
}

/* Puts and deletes keys, and compacts the store. */
static void change_the_store(void)
{
    struct store *store = fixture_store(&fixture);
    for (int i = 0; i < 100; i++) {
        int number = (int)(changes++ * 37 % (KEYS + 300));
        if (i % 2 == 0) {
            put(number, '!', 10);
            continue;
        }
        char key[16];
        snprintf(key, sizeof key, "%06d", number);
        store_begin(store);
        store_delete(store, bytes_of_string(key), NULL);
        store_end(store);
    }
    store_compact(store, store_current_revision(store));
    while (store_compact_step(store, 1000)) continue;
}

/* Returns a request for all keys. `numbers` holds pairs of further fields and their values, and ends with 0. */
static struct buffer request_of(const uint64_t *numbers)
{
    struct buffer request = {0};
    protobuf_append_bytes(&request, 1, bytes_of("\0", 1));
    protobuf_append_bytes(&request, 2, bytes_of("\0", 1));
    for (; numbers != NULL && numbers[0] != 0; numbers += 2) {
        protobuf_append_number(&request, (uint32_t)numbers[0], numbers[1]);
    }
    return request;
}

/* Returns the complete response as etcd_append_response writes it in one call. */
static struct buffer response_of(struct range_request request)
{
    request.key = request.range_end = bytes_of("\0", 1);
    struct range_result found;
    assert_int_equal(range_collect(fixture_store(&fixture), &request, &found), ERR_OK);
    struct txn_response response = txn_response_of_range(&request, &found);
    struct etcd_header header = etcd_header_now(&fixture.api);
    struct buffer out = {0};
    etcd_append_response(&out, &header, &response);
    range_result_free(&found);
    return out;
}

/* Runs the call to completion, while the client reads and the store keeps changing. */
static void run_to_the_end(void)
{
    for (unsigned step = 0; !transport.finished; step++) {
        assert_true(step < 100000);
        assert_true(etcd_stream_waiting_bytes(transport.stream) <= CLIENT_WINDOW_BYTES_MAX + 1000);
        change_the_store();
        if (transport.first_request < transport.request_count) {
            assert_int_equal(transport.requests[transport.first_request].wait, API_YIELD);
            fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
        } else {
            assert_true(transport.marked);
            fake_transport_read(&transport);
        }
    }
    assert_false(fixture_has_view(&fixture));
}

static void assert_same_bytes(const struct buffer *got, struct buffer *expected)
{
    assert_int_equal(got->size, expected->size);
    assert_true(memcmp(got->data, expected->data, expected->size) == 0);
    buffer_free(expected);
}

enum { LIMIT = 3, REVISION = 4, ORDER = 5, TARGET = 6, SERIALIZABLE = 7, KEYS_ONLY = 8, COUNT_ONLY = 9, MOD_MIN = 10 };

TEST(test_large_responses_are_the_same_in_parts)
{
    static const struct {
        uint64_t numbers[7];
        struct range_request request;
    } cases[] = {
        {{0}, {.limit = 0}},
        {{KEYS_ONLY, 1, 0}, {.keys_only = true}},
        {{LIMIT, KEYS - 1, 0}, {.limit = KEYS - 1}},
        {{ORDER, 2, TARGET, 4, 0}, {.order = RANGE_DESCENDING, .target = RANGE_BY_VALUE}},
        {{ORDER, 2, LIMIT, 9000, KEYS_ONLY, 1, 0}, {.order = RANGE_DESCENDING, .limit = 9000, .keys_only = true}},
        {{MOD_MIN, 5000, 0}, {.mod_min = 5000}},
        {{REVISION, KEYS / 2, 0}, {.revision = KEYS / 2}},
        {{REVISION, KEYS / 2, COUNT_ONLY, 1, 0}, {.revision = KEYS / 2, .count_only = true}},
        {{REVISION, 1, 0}, {.revision = 1}}, /* there were no keys yet */
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        begin();
        struct buffer request = request_of(cases[i].numbers), expected = response_of(cases[i].request);
        end(); /* this store remembers the count, and might respond at once */
        begin();
        /* The unary call notices that the range is too large, before and after a read barrier. */
        struct etcd_call call = {.method = NULL};
        struct buffer out = {0};
        const struct etcd_method *method = etcd_method_of(bytes_of_string(RANGE));
        assert_int_equal(etcd_begin(&fixture.api, &call, method, buffer_bytes(&request), &out), API_READ);
        assert_int_equal(etcd_finish(&call, &(struct kv_result){.error = ERR_OK}, &out), API_STREAM);
        assert_int_equal(out.size, 0);
        fake_transport_open(&transport, &fixture.api, RANGE);
        etcd_stream_message(transport.stream, buffer_bytes(&call.message));
        etcd_call_free(&call);
        protobuf_append_number(&request, SERIALIZABLE, 1);
        assert_int_equal(etcd_begin(&fixture.api, &call, method, buffer_bytes(&request), &out), API_STREAM);
        etcd_call_free(&call);
        buffer_free(&request);

        run_to_the_end();
        assert_int_equal(transport.status, GRPC_OK);
        assert_int_equal(transport.message_count, 1);
        assert_same_bytes(&transport.messages[0], &expected);
        fake_transport_close(&transport);
        end();
    }
}

/* The role is deleted while its user reads a range. */
TEST(test_a_lost_role)
{
    begin();
    struct buffer request = request_of(NULL);
    fake_transport_open(&transport, &fixture.api, RANGE_STREAM);
    transport.stream->caller = fixture_enable_auth(&fixture);
    fake_transport_send(&transport, &request);
    while (!transport.marked) fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    fake_transport_read(&transport);
    assert_false(transport.finished);
    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_DELETE, .name = bytes_of_string("all")});
    size_t sent_bytes = transport.sent_bytes;
    fake_transport_read(&transport);
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_PERMISSION_DENIED);
    assert_int_equal(transport.sent_bytes, sent_bytes);
    fake_transport_close(&transport);
    end();
}

/* A single value may exceed the limit for queued output. */
TEST(test_large_values)
{
    fixture_open(&fixture);
    for (int i = 0; i < 8; i++) put(i, 'v', i == 3 ? 400000 : 200000);
    struct buffer request = request_of((uint64_t[]){SERIALIZABLE, 1, 0}), out = {0};
    struct buffer expected = response_of((struct range_request){.limit = 0});
    struct etcd_call call = {.method = NULL};
    const struct etcd_method *method = etcd_method_of(bytes_of_string(RANGE));
    assert_int_equal(etcd_begin(&fixture.api, &call, method, buffer_bytes(&request), &out), API_STREAM);
    etcd_call_free(&call);
    fake_transport_open(&transport, &fixture.api, RANGE);
    fake_transport_send(&transport, &request);
    while (!transport.finished) {
        assert_true(etcd_stream_waiting_bytes(transport.stream) <= CLIENT_WINDOW_BYTES_MAX / 2 + 400100);
        fake_transport_read(&transport);
    }
    assert_same_bytes(&transport.messages[0], &expected);
    fake_transport_close(&transport);
    end();
}

/* All chunks together are the response. Only the last one contains the header and the count. */
TEST(test_range_stream)
{
    static const struct {
        uint64_t numbers[5];
        struct range_request request;
    } cases[] = {
        {{0}, {.limit = 0}},
        {{LIMIT, 5000, 0}, {.limit = 5000}},
        {{LIMIT, KEYS, KEYS_ONLY, 1, 0}, {.limit = KEYS, .keys_only = true}},
        {{COUNT_ONLY, 1, 0}, {.count_only = true}},
        {{REVISION, 3, 0}, {.revision = 3}},
        {{REVISION, KEYS / 2, 0}, {.revision = KEYS / 2}},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        begin();
        struct buffer request = request_of(cases[i].numbers), expected = response_of(cases[i].request), joined = {0};
        fake_transport_open(&transport, &fixture.api, RANGE_STREAM);
        fake_transport_send(&transport, &request);
        assert_int_equal(transport.requests[0].wait, API_READ);
        fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
        run_to_the_end();
        assert_int_equal(transport.status, GRPC_OK);
        assert_true(transport.message_count > (cases[i].request.limit == 5000 ? 3 : 0));
        size_t header_bytes = 0;
        for (uint32_t j = 0; j < transport.message_count; j++) {
            struct protobuf_reader reader = protobuf_reader_of(buffer_bytes(&transport.messages[j]));
            struct protobuf_field chunk, field;
            assert_true(protobuf_next(&reader, &chunk));
            reader = protobuf_reader_of(chunk.bytes);
            const uint8_t *at = reader.at;
            while (protobuf_next(&reader, &field)) {
                size_t size = (size_t)(reader.at - at);
                uint32_t number = protobuf_field_number(&field);
                assert_true(number == 2 || j == transport.message_count - 1);
                if (number == 1) {
                    header_bytes = size;
                    assert_memory_equal(at, expected.data, size);
                } else {
                    buffer_append(&joined, at, size);
                }
                at = reader.at;
            }
        }
        assert_true(header_bytes > 0);
        buffer_consume(&expected, header_bytes);
        assert_same_bytes(&joined, &expected);
        buffer_free(&joined);
        fake_transport_close(&transport);
        end();
    }
}

static void begin_call(const char *path, const uint64_t *numbers)
{
    struct buffer request = request_of(numbers);
    fake_transport_open(&transport, &fixture.api, path);
    fake_transport_send(&transport, &request);
}

static void assert_failed(enum grpc_status status, const char *text)
{
    assert_true(transport.finished);
    assert_int_equal(transport.status, status);
    assert_string_equal(transport.text, text);
    fake_transport_close(&transport);
}

/* The client got this revision from a member that is ahead of this one. */
TEST(test_a_future_revision)
{
    fixture_open(&fixture);
    put(1, 'a', 10);
    begin_call(RANGE_STREAM, (uint64_t[]){SERIALIZABLE, 1, REVISION, 3, 0});
    assert_int_equal(transport.requests[0].wait, API_READ);
    put(2, 'b', 10);
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    fake_transport_read(&transport);
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_OK);
    const Etcdserverpb__RangeStreamResponse *chunk =
        (const Etcdserverpb__RangeStreamResponse *)fake_transport_take(&transport);
    assert_int_equal(chunk->range_response->count, 2);
    fake_transport_close(&transport);
    end();
}

TEST(test_what_is_rejected)
{
    begin();
    begin_call(RANGE_STREAM, (uint64_t[]){ORDER, 2, 0});
    assert_failed(GRPC_UNIMPLEMENTED, "RangeStream does not support custom sort orders");
    begin_call(RANGE_STREAM, (uint64_t[]){MOD_MIN, 2, 0});
    assert_failed(GRPC_UNIMPLEMENTED, "RangeStream does not support revision filters");
    begin_call(RANGE_STREAM, (uint64_t[]){ORDER, 5, 0});
    assert_failed(GRPC_INVALID_ARGUMENT, "etcdserver: invalid sort option");
    begin_call(RANGE_STREAM, (uint64_t[]){SERIALIZABLE, 1, REVISION, 2 * KEYS, 0});
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
    assert_failed(GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision");
    store_compact(fixture_store(&fixture), 9);
    begin_call(RANGE_STREAM, (uint64_t[]){SERIALIZABLE, 1, REVISION, 8, 0});
    assert_failed(GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted");
    begin_call(RANGE_STREAM, NULL);
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_NO_LEADER});
    assert_failed(GRPC_UNAVAILABLE, "etcdserver: no leader");
    end();
}

/* A client that is too slow loses its view of the revision, at any point of the call. A client that disconnects leaks
   nothing. */
TEST(test_slow_and_disconnecting_clients)
{
    static const uint64_t sorted[] = {ORDER, 2, 0};
    begin();
    for (int kind = 0; kind < 8; kind++) {
        begin_call(RANGE, kind & 1 ? sorted : NULL); /* the call waits for a loop iteration, or for the client */
        assert_true(fixture_has_view(&fixture));
        assert_true(!transport.finished);
        if (kind & 2) {
            fake_transport_close(&transport);
            continue;
        }
        fixture_lose_views(&fixture);
        if (kind & 4) {
            etcd_stream_tick(transport.stream, 1);
        } else if (transport.request_count > 0) {
            fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK});
        } else {
            fake_transport_read(&transport);
        }
        assert_false(fixture_has_view(&fixture)); /* even if the client receives the error late */
        assert_failed(GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted");
    }
    end();
}

#define LEASE 7u
#define LEASE_KEYS 100

/* Opens the fixture with a lease that has the keys "000" to "099", which are too many for its array of keys. */
static void begin_with_lease(void)
{
    fixture_open(&fixture);
    struct store *store = fixture_store(&fixture);
    struct entry *grant = command_lease_grant(LEASE, 60);
    assert_int_equal(fixture_apply(&fixture, grant).error, ERR_OK);
    entry_unref(grant);

    store_begin(store);
    for (int i = 0; i < LEASE_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "%03d", i);
        store_put(store, bytes_of_string(key), bytes_of_string("v"), LEASE, NULL);
    }
    store_end(store);
}

/* Requests the lease's keys. The call then waits for the leader to report the TTL. */
static void request_lease_keys(struct caller caller)
{
    struct buffer request = {0};
    protobuf_append_number(&request, 1, LEASE);
    protobuf_append_number(&request, 2, true);
    fake_transport_open(&transport, &fixture.api, "/etcdserverpb.Lease/LeaseTimeToLive");
    transport.stream->caller = caller;
    fake_transport_send(&transport, &request);
}

static const Etcdserverpb__LeaseTimeToLiveResponse *take_lease_response(void)
{
    while (transport.first_request < transport.request_count) {
        fake_transport_complete(&transport, &(struct kv_result){.error = ERR_OK, .ttl_s = 60});
    }
    fake_transport_read(&transport);
    assert_true(transport.finished);
    return (const Etcdserverpb__LeaseTimeToLiveResponse *)fake_transport_take(&transport);
}

static void permit_reading(struct bytes key, struct bytes range_end)
{
    struct permission permission = {.type = PERMISSION_READ, .key = key, .range_end = range_end};
    fixture_change_users(
        &fixture, &(struct users_change){.kind = ROLE_GRANT, .name = bytes_of_string("all"), .permission = permission});
}

TEST(test_listing_a_lease_needs_permission_for_every_key)
{
    begin_with_lease();
    struct caller ann = fixture_enable_auth(&fixture);
    struct bytes zero = bytes_of("\0", 1);
    fixture_change_users(&fixture, &(struct users_change){.kind = ROLE_REVOKE,
                                                          .name = bytes_of_string("all"),
                                                          .permission = {.key = zero, .range_end = zero}});

    /* Ann may read every key but "050". */
    permit_reading(bytes_of_string("000"), bytes_of_string("050"));
    permit_reading(bytes_of_string("051"), zero);
    request_lease_keys(ann);
    assert_null(take_lease_response());
    assert_failed(GRPC_PERMISSION_DENIED, "etcdserver: permission denied");

    permit_reading(bytes_of_string("050"), bytes_of(NULL, 0));
    request_lease_keys(ann);
    assert_int_equal(take_lease_response()->n_keys, LEASE_KEYS);
    fake_transport_close(&transport);
    end();
}

/* The leader still knew the lease, but this member has applied its revocation since. */
TEST(test_a_lease_is_revoked_before_it_is_listed)
{
    begin_with_lease();
    request_lease_keys((struct caller){0});
    struct entry *revoke = command_lease_revoke(LEASE);
    assert_int_equal(fixture_apply(&fixture, revoke).error, ERR_OK);
    entry_unref(revoke);

    const Etcdserverpb__LeaseTimeToLiveResponse *response = take_lease_response();
    assert_int_equal(transport.status, GRPC_OK);
    assert_int_equal(response->ttl, -1);
    assert_int_equal(response->n_keys, 0);
    fake_transport_close(&transport);
    end();
}
