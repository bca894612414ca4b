/* Streaming methods as JSON: valid bodies, and the errors for invalid ones. */

#include "../commands.h"
#include "../unit.h"
#include "codec/json.h"
#include "fake_transport.h"
#include "fixture.h"

static struct fixture fixture;
static struct fake_transport body;

static int open_fixture(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fake_transport_take_body(&body, &fixture.call);
    return 0;
}

static int close_fixture(void **state)
{
    (void)state;
    api_stream_close(&fixture.call);
    fake_transport_close(&body);
    fixture_close(&fixture);
    return 0;
}

static enum api_wait post(const char *path, const char *text)
{
    struct http1_request request = {
        .method = HTTP1_POST, .path = bytes_of_string(path), .body = bytes_of_string(text), .keep_alive = true};
    return api_begin(&fixture.api, &fixture.call, &request, &fixture.out);
}

/* Compares everything that was sent so far. */
static void assert_sent(const char *text)
{
    struct buffer sent = {0};
    for (uint32_t i = 0; i < body.message_count; i++) {
        buffer_append(&sent, body.messages[i].data, body.messages[i].size);
    }
    buffer_append_byte(&sent, 0);
    assert_string_equal((const char *)sent.data, text);
    buffer_free(&sent);
}

TEST_WITH(test_no_json, open_fixture, close_fixture)
{
    /* A unary method and a streaming one. No response has begun, so in both cases the body is only the error. */
    static const char *const paths[] = {"/v3/lock/lock", "/v3/election/observe"};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(post(paths[i], "{\"name\":"), API_STREAM);
        assert_true(body.finished);
        assert_int_equal(body.status, GRPC_INVALID_ARGUMENT);
        assert_int_equal(fixture.call.status, 400);
        assert_int_equal(body.message_count, 1);
        assert_memory_equal(body.messages[0].data, "{\"code\":3,\"message\":", 20);
        assert_int_equal(body.request_count, 0);
        api_stream_close(&fixture.call);
        buffer_free(&body.messages[0]);
        fake_transport_take_body(&body, &fixture.call);
    }
}

TEST_WITH(test_a_response, open_fixture, close_fixture)
{
    struct entry *grant = command_lease_grant(1, 60);
    fixture_apply(&fixture, grant);
    entry_unref(grant);
    assert_int_equal(post("/v3/lock/lock", "{\"name\":\"ZG9vcg==\",\"lease\":\"1\"}"), API_STREAM);
    assert_sent("");
    struct kv_result result = fixture_apply(&fixture, body.requests[0].propose.command);
    api_stream_result(&fixture.call, body.requests[0].tag, &result);
    assert_true(body.finished);
    assert_int_equal(fixture.call.status, 200);
    struct buffer expected = {0};
    buffer_append_format(
        &expected, "{\"header\":{\"member_id\":\"%llu\",\"revision\":\"2\",\"raft_term\":\"3\"},\"key\":\"ZG9vci8x\"}",
        (unsigned long long)fixture.host.log.self);
    buffer_append_byte(&expected, 0);
    assert_sent((const char *)expected.data);
    buffer_free(&expected);
}

TEST_WITH(test_no_body, open_fixture, close_fixture)
{
    assert_int_equal(post("/v3/lock/lock", ""), API_STREAM);
    assert_int_equal(body.request_count, 1); /* an empty body means {}: a lock without a name */
}

TEST_WITH(test_while_recovering, open_fixture, close_fixture)
{
    fixture.api.kv = NULL;
    assert_int_equal(post("/v3/lease/keepalive", "{\"ID\":\"1\"}"), API_DONE);
    buffer_append_byte(&fixture.out, 0);
    assert_int_equal(fixture_status(&fixture), 503);
}

/* The limit on JSON values applies to the sum of all requests in a body, even if each one is below it. */
TEST_WITH(test_limit_on_values_in_a_body, open_fixture, close_fixture)
{
    struct buffer requests = {0};
    for (int i = 0; i < 2; i++) {
        buffer_append_string(&requests, "{\"unknown\":[0");
        for (unsigned j = 0; j < JSON_REQUEST_VALUES_MAX / 2; j++) buffer_append_string(&requests, ",0");
        buffer_append_string(&requests, "]}");
    }
    buffer_append_byte(&requests, 0);
    assert_int_equal(post("/v3/watch", (const char *)requests.data), API_STREAM);
    assert_true(body.finished);
    assert_int_equal(fixture.call.status, 429);
    buffer_free(&requests);
}

/* Only requests count toward the limit. The stream parses more of them whenever the client has caught up. */
TEST_WITH(test_limit_on_requests_in_a_body, open_fixture, close_fixture)
{
    struct buffer requests = {0};
    for (int i = 0; i < 10000; i++) buffer_append_string(&requests, "{}");
    buffer_append_byte(&requests, 0);
    assert_int_equal(post("/v3/watch", (const char *)requests.data), API_STREAM);
    for (int i = 0; i < 3; i++) {
        api_stream_full(&fixture.call);
        api_stream_drained(&fixture.call);
    }
    assert_false(body.finished);
    api_stream_close(&fixture.call);

    fake_transport_take_body(&body, &fixture.call);
    requests.size--;
    buffer_append(&requests, "{}", 3);
    assert_int_equal(post("/v3/watch", (const char *)requests.data), API_STREAM);
    assert_true(body.finished);
    assert_int_equal(body.status, GRPC_RESOURCE_EXHAUSTED);
    buffer_free(&requests);
}
