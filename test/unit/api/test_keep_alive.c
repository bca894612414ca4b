/* LeaseKeepAlive: renewals run in parallel, and responses come in order. */

#include "../unit.h"
#include "base/protobuf_wire.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/rpc.pb-c.h"

static struct fixture fixture;
static struct fake_transport transport;

static int open_call(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fake_transport_open(&transport, &fixture.api, "/etcdserverpb.Lease/LeaseKeepAlive");
    return 0;
}

static int close_call(void **state)
{
    (void)state;
    fake_transport_close(&transport);
    fixture_close(&fixture);
    return 0;
}

static void renew(uint64_t lease)
{
    struct buffer message = {0};
    protobuf_append_number(&message, 1, lease);
    fake_transport_send(&transport, &message);
}

static void assert_next(uint64_t lease, int64_t ttl, store_revision revision)
{
    const Etcdserverpb__LeaseKeepAliveResponse *response =
        (const Etcdserverpb__LeaseKeepAliveResponse *)fake_transport_take(&transport);
    assert_non_null(response);
    assert_int_equal(response->id, lease);
    assert_int_equal(response->ttl, ttl);
    assert_int_equal(response->header->revision, revision);
}

TEST_WITH(test_responses_in_order, open_call, close_call)
{
    renew(7);
    fixture_put(&fixture, bytes_of_string("a"), bytes_of_string("1"));
    renew(8);
    assert_int_equal(transport.request_count, 2);
    assert_int_equal(transport.requests[0].wait, API_LEASE_RENEW);
    assert_int_equal(transport.requests[0].lease_renew.id, 7);

    /* The second renewal completes first, for example because the first lease has expired and waits for its
       revocation. */
    struct awaited_request first = transport.requests[0];
    transport.first_request = 1;
    fake_transport_complete(&transport, &(struct kv_result){.ttl_s = 60});
    assert_null(fake_transport_take(&transport));
    etcd_stream_result(transport.stream, first.tag, &(struct kv_result){.error = ERR_LEASE_NOT_FOUND});
    assert_next(7, 0, 1); /* the store's revision when the renewal was requested */
    assert_next(8, 60, 2);
    assert_false(transport.finished);
}

TEST_WITH(test_too_many_wait, open_call, close_call)
{
    uint32_t sent = 0;
    while (!transport.held) renew(++sent);
    assert_true(sent > 2000); /* they share one round trip among the members */
    assert_int_equal(transport.request_count, sent);
    fake_transport_complete(&transport, &(struct kv_result){.ttl_s = 1});
    assert_false(transport.held);
    assert_next(1, 1, 1);
    renew(++sent);
    assert_true(transport.held);
}

static void renew_and_complete(void)
{
    renew(1);
    fake_transport_complete(&transport, &(struct kv_result){.ttl_s = 1});
}

/* The client keeps renewing, but reads no response. */
TEST_WITH(test_responses_wait, open_call, close_call)
{
    transport.sent_bytes = CLIENT_WINDOW_BYTES_MAX - 100; /* from earlier responses */
    for (uint32_t sent = 0; !transport.held; sent++) {
        assert_true(sent < 100);
        renew_and_complete();
    }
    fake_transport_read(&transport);
    assert_false(transport.held);
    renew_and_complete();
    assert_false(transport.held);
    /* The stream is also paused if the client doesn't read the responses to other calls on the connection. */
    etcd_stream_full(transport.stream);
    assert_true(transport.held);
    fake_transport_read(&transport);
    assert_false(transport.held);
}

TEST_WITH(test_ends_after_the_last_response, open_call, close_call)
{
    renew(7);
    etcd_stream_half_closed(transport.stream);
    assert_false(transport.finished);
    fake_transport_complete(&transport, &(struct kv_result){.ttl_s = 5});
    assert_next(7, 5, 1);
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_OK);
}

TEST_WITH(test_without_a_leader, open_call, close_call)
{
    renew(7);
    fake_transport_complete(&transport, &(struct kv_result){.error = ERR_TIMEOUT});
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_UNAVAILABLE);
    assert_string_equal(transport.text, "etcdserver: request timed out");
}
