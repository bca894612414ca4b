/* gRPC's health service: Check, List and Watch. */

#include "../unit.h"
#include "base/protobuf_wire.h"
#include "fake_transport.h"
#include "fixture.h"
#include "proto/etcd/health.pb-c.h"

enum { SERVING = 1, NOT_SERVING = 2, SERVICE_UNKNOWN = 3 };

static struct fixture fixture;
static struct fake_transport transport;

static int open_watch(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fake_transport_open(&transport, &fixture.api, "/grpc.health.v1.Health/Watch");
    return 0;
}

static int close_watch(void **state)
{
    (void)state;
    fake_transport_close(&transport);
    fixture_close(&fixture);
    return 0;
}

static void watch_service(const char *service)
{
    struct buffer message = {0};
    protobuf_append_bytes(&message, 1, bytes_of_string(service));
    fake_transport_send(&transport, &message);
}

/* Returns the status that was sent, or 0 if there was none. */
static int sent_status(void)
{
    const ProtobufCMessage *response = fake_transport_take(&transport);
    return response == NULL ? 0 : (int)((const Grpc__Health__V1__HealthCheckResponse *)response)->status;
}

TEST_WITH(test_each_change_is_sent_once, open_watch, close_watch)
{
    watch_service("");
    assert_int_equal(sent_status(), SERVING);
    etcd_stream_half_closed(transport.stream);
    etcd_stream_tick(transport.stream, 1);
    assert_int_equal(sent_status(), 0);
    fixture.host.log.diverged = true;
    etcd_stream_tick(transport.stream, 2);
    etcd_stream_tick(transport.stream, 3);
    assert_int_equal(sent_status(), NOT_SERVING);
    assert_int_equal(sent_status(), 0);
    fixture.host.log.diverged = false;
    etcd_stream_tick(transport.stream, 4);
    assert_int_equal(sent_status(), SERVING);
    watch_service(""); /* only a call's first request counts */
    assert_int_equal(sent_status(), 0);
    assert_false(transport.finished);
}

/* Otherwise clients would consider the entire cluster unhealthy during each election. */
TEST_WITH(test_an_election_is_no_reason_not_to_serve, open_watch, close_watch)
{
    fixture.host.log.raft.leader = 0;
    watch_service("");
    assert_int_equal(sent_status(), SERVING);
    fixture.api.host->shutting_down = true;
    etcd_stream_tick(transport.stream, 1);
    assert_int_equal(sent_status(), NOT_SERVING);
}

TEST_WITH(test_an_unknown_service, open_watch, close_watch)
{
    watch_service("etcdserverpb.KV");
    assert_int_equal(sent_status(), SERVICE_UNKNOWN);
    etcd_stream_tick(transport.stream, 1);
    assert_int_equal(sent_status(), 0);
    assert_false(transport.finished);
}

TEST_WITH(test_no_request, open_watch, close_watch)
{
    etcd_stream_half_closed(transport.stream);
    assert_true(transport.finished);
    assert_int_equal(transport.status, GRPC_INTERNAL);
}

TEST_WITH(test_list, open_watch, close_watch)
{
    struct etcd_call call = {.method = NULL};
    struct buffer out = {0};
    const struct etcd_method *method = etcd_method_of(bytes_of_string("/grpc.health.v1.Health/List"));
    assert_int_equal(etcd_begin(&fixture.api, &call, method, bytes_of(NULL, 0), &out), API_DONE);
    Grpc__Health__V1__HealthListResponse *list =
        grpc__health__v1__health_list_response__unpack(NULL, out.size, out.data);
    assert_non_null(list);
    assert_int_equal(list->n_statuses, 1);
    assert_string_equal(list->statuses[0]->key, "");
    assert_int_equal(list->statuses[0]->value->status, SERVING);
    grpc__health__v1__health_list_response__free_unpacked(list, NULL);
    buffer_free(&out);
    etcd_call_free(&call);
}
