/* GET /v1/watch: the text that a client reads, piece by piece. */

#include "../unit.h"
#include "api/etcd/watch_service.h"
#include "fixture.h"

static struct fixture fixture;
static struct buffer body;   /* the response so far */
static size_t waiting_bytes; /* reported by the client's connection */
static bool marked, finished;

static struct buffer *on_begin(void *user)
{
    (void)user;
    return &body;
}

static void on_sent(void *user)
{
    (void)user;
}

static void on_finish(void *user, int status, struct bytes text)
{
    (void)user;
    (void)text;
    assert_int_equal(status, 0);
    finished = true;
}

static size_t on_waiting_bytes(const void *user)
{
    (void)user;
    return waiting_bytes;
}

static void on_await_drain(void *user, size_t bytes)
{
    (void)user;
    (void)bytes;
    marked = true;
}

static void on_count_memory(void *user, int64_t bytes)
{
    (void)user;
    (void)bytes;
}

static void on_hold(void *user, bool held)
{
    (void)user;
    (void)held;
}

static const struct api_transport transport = {.begin = on_begin,
                                               .sent = on_sent,
                                               .finish = on_finish,
                                               .waiting_bytes = on_waiting_bytes,
                                               .await_drain = on_await_drain,
                                               .count_memory = on_count_memory,
                                               .hold = on_hold};

/* Does the host's work of one iteration. */
static void pump(void)
{
    watch_iteration_begin(kv_watch_registry(fixture.kv));
    etcd_watch_pump(&fixture.api);
}

static int open_fixture(void **state)
{
    (void)state;
    fixture_open(&fixture);
    fixture.call.transport = &transport;
    marked = finished = false;
    waiting_bytes = 0;
    return 0;
}

static int close_fixture(void **state)
{
    (void)state;
    api_stream_close(&fixture.call);
    buffer_free(&body);
    fixture_close(&fixture);
    return 0;
}

static enum api_wait begin_watch(const char *query, const char *last_event_id)
{
    api_stream_close(&fixture.call);
    struct http1_header header = {bytes_of_string("Last-Event-ID"), bytes_of_string(last_event_id)};
    struct http1_request request = {
        .path = bytes_of_string("/v1/watch"), .query = bytes_of_string(query), .headers = &header, .header_count = 1};
    buffer_clear(&fixture.out);
    return api_begin(&fixture.api, &fixture.call, &request, &fixture.out);
}

/* Checks the text received since the last call. */
static void assert_received(const char *expected)
{
    if (fixture.call.stream != NULL) pump();
    buffer_append_byte(&body, 0);
    assert_string_equal((const char *)body.data, expected);
    buffer_clear(&body);
}

static void assert_rejected(const char *query, const char *last_event_id, int status)
{
    assert_int_equal(begin_watch(query, last_event_id), API_DONE);
    buffer_append_byte(&fixture.out, 0);
    assert_int_equal(fixture_status(&fixture), status);
}

static void put(const char *key, const char *value)
{
    fixture_put(&fixture, bytes_of_string(key), bytes_of_string(value));
}

TEST_WITH(test_changes_as_they_come, open_fixture, close_fixture)
{
    put("a/1", "before");
    assert_int_equal(begin_watch("prefix=a%2F", ""), API_STREAM);
    assert_string_equal(fixture.call.content_type, "text/event-stream");
    assert_received(": watching\n\nid: 2\n\n");
    put("a/1", "one\ntwo");
    put("b", "nobody asked");
    assert_received("event: put\ndata: {\"k\":\"a/1\",\"v\":\"one\\ntwo\",\"revision\":3}\nid: 3\n\n");

    /* Two changes in one revision: the ID comes with the second. */
    store_begin(fixture_store(&fixture));
    store_delete(fixture_store(&fixture), bytes_of_string("a/1"), NULL);
    store_put(fixture_store(&fixture), bytes_of_string("a/\xff"), bytes_of_string("\xfe"), 0, NULL);
    store_end(fixture_store(&fixture));
    assert_received("event: delete\ndata: {\"k\":\"a/1\",\"revision\":5}\n\n"
                    "event: put\ndata: {\"k_base64\":\"YS//\",\"v_base64\":\"/g==\",\"revision\":5}\nid: 5\n\n");
}

TEST_WITH(test_resuming, open_fixture, close_fixture)
{
    put("a", "1");
    put("ab", "2");
    put("a", "3");
    assert_int_equal(begin_watch("key=a&from_revision=1", "2"), API_STREAM);
    assert_received(": watching\n\nevent: put\ndata: {\"k\":\"a\",\"v\":\"3\",\"revision\":4}\nid: 4\n\n");
    assert_int_equal(begin_watch("key=a&from_revision=2", ""), API_STREAM);
    assert_received(": watching\n\n"
                    "event: put\ndata: {\"k\":\"a\",\"v\":\"1\",\"revision\":2}\nid: 2\n\n"
                    "event: put\ndata: {\"k\":\"a\",\"v\":\"3\",\"revision\":4}\nid: 4\n\n");
}

TEST_WITH(test_compacted, open_fixture, close_fixture)
{
    for (int i = 0; i < 5; i++) put("a", "1");
    assert_int_equal(begin_watch("", ""), API_STREAM);
    waiting_bytes = 1000000; /* the client doesn't read */
    put("a", "the last that is sent");
    pump();
    assert_true(marked);
    buffer_clear(&body);
    for (int i = 0; i < 5; i++) put("a", "missed");
    assert_received("");
    assert_int_equal(store_compact(fixture_store(&fixture), 10), ERR_OK);
    waiting_bytes = 0;
    api_stream_drained(&fixture.call);
    assert_received("event: compacted\ndata: {\"revision\":10}\nid: 12\n\n");
    assert_true(finished);
    /* A client that was disconnected meanwhile gets the same event. Both can resume from it. */
    finished = false;
    assert_int_equal(begin_watch("from_revision=1", "7"), API_STREAM);
    assert_received(": watching\n\nevent: compacted\ndata: {\"revision\":10}\nid: 12\n\n");
    assert_true(finished);
    put("a", "new");
    assert_int_equal(begin_watch("", "12"), API_STREAM);
    assert_received(": watching\n\nevent: put\ndata: {\"k\":\"a\",\"v\":\"new\",\"revision\":13}\nid: 13\n\n");
    assert_int_equal(begin_watch("", "9"), API_STREAM);
    /* A client that asks for a specific revision gets an error at once. */
    assert_rejected("from_revision=8", "", 410);
}

TEST_WITH(test_quiet, open_fixture, close_fixture)
{
    assert_int_equal(begin_watch("", ""), API_STREAM);
    assert_received(": watching\n\nid: 1\n\n");
    for (int s = 1; s <= 15; s++) api_stream_tick(&fixture.call, s * TIME_NS_PER_S);
    assert_received("");
    api_stream_tick(&fixture.call, 16 * TIME_NS_PER_S);
    assert_received("id: 1\n\n");
    api_stream_tick(&fixture.call, 17 * TIME_NS_PER_S);
    assert_received("");
}

/* Changes to other keys are compacted while a watch has nothing to report. The watch can still be resumed. */
TEST_WITH(test_quiet_while_others_write, open_fixture, close_fixture)
{
    assert_int_equal(begin_watch("key=mine", ""), API_STREAM);
    assert_received(": watching\n\nid: 1\n\n");
    api_stream_tick(&fixture.call, TIME_NS_PER_S);
    for (int i = 0; i < 5; i++) put("another", "1");
    pump();
    etcd_watch_notify_eager(&fixture.api, TIME_NS_PER_S); /* the client has requested no progress */
    assert_received("");
    api_stream_tick(&fixture.call, 2 * TIME_NS_PER_S);
    api_stream_tick(&fixture.call, 17 * TIME_NS_PER_S);
    assert_received("id: 6\n\n");
    assert_int_equal(store_compact(fixture_store(&fixture), 6), ERR_OK);
    put("mine", "1");
    assert_int_equal(begin_watch("key=mine", "6"), API_STREAM);
    assert_received(": watching\n\nevent: put\ndata: {\"k\":\"mine\",\"v\":\"1\",\"revision\":7}\nid: 7\n\n");
}

/* An ID means that all earlier events were sent, so a client that doesn't read gets none. */
TEST_WITH(test_no_id_while_behind, open_fixture, close_fixture)
{
    assert_int_equal(begin_watch("", ""), API_STREAM);
    waiting_bytes = 1000000;
    put("a", "the last that is sent");
    pump();
    put("a", "not sent yet");
    pump();
    buffer_clear(&body);
    for (int s = 1; s <= 17; s++) api_stream_tick(&fixture.call, s * TIME_NS_PER_S);
    assert_received(":\n\n");
}

TEST_WITH(test_rejected, open_fixture, close_fixture)
{
    assert_rejected("key=a&prefix=b", "", 400);
    assert_rejected("key=%2", "", 400);
    assert_rejected("key=", "", 400);
    assert_rejected("key", "", 400);
    assert_rejected("from_revision=-1", "", 400);
    assert_rejected("from_revision=", "", 400);
    assert_rejected("from_revision=99999999999999999999", "", 400);
    assert_rejected("from_revision=9223372036854775807", "", 400);
    assert_rejected("", "1x", 400);
    fixture.host.shutting_down = true;
    assert_rejected("", "", 503);
}

/* With any other status, a browser wouldn't reconnect. */
TEST_WITH(test_a_browser_reconnects, open_fixture, close_fixture)
{
    struct buffer request = {0};
    buffer_append_string(&request, "GET /v1/watch HTTP/1.1\r\nHost: h\r\nAccept: text/event-stream\r\n\r\n");
    fixture.api.kv = NULL;
    fixture_send(&fixture, buffer_bytes(&request));
    assert_int_equal(fixture_status(&fixture), 200);
    assert_string_equal(fixture_body(&fixture), ": not ready: waiting for the other members\n"
                                                "\n");
    fixture.host.shutting_down = true;
    fixture_send(&fixture, buffer_bytes(&request));
    assert_int_equal(fixture_status(&fixture), 200);
    buffer_free(&request);
    assert_rejected("", "", 503);
    fixture.api.kv = fixture.kv;
}

/* A denial is final only after a read barrier, since this member may not know the newest roles. */
TEST_WITH(test_a_new_role, open_fixture, close_fixture)
{
    const struct kv_result known = {.error = ERR_OK};
    struct bytes ann = bytes_of_string("ann"), all = bytes_of_string("all");
    fixture.call.awaited_request.caller = fixture_enable_auth(&fixture);
    fixture_change_users(&fixture, &(struct users_change){.kind = USER_REVOKE, .name = ann, .role = all});
    assert_int_equal(begin_watch("prefix=", ""), API_READ);
    assert_int_equal(api_finish(&fixture.call, &known, &fixture.out), API_DONE);
    buffer_append_byte(&fixture.out, 0);
    assert_int_equal(fixture_status(&fixture), 403);

    assert_int_equal(begin_watch("prefix=a%2F", ""), API_READ);
    fixture_change_users(&fixture, &(struct users_change){.kind = USER_GRANT, .name = ann, .role = all});
    assert_int_equal(api_finish(&fixture.call, &known, &fixture.out), API_STREAM);
    assert_received(": watching\n\nid: 1\n\n");
    put("b", "nobody asked");
    put("a/1", "one");
    assert_received("event: put\ndata: {\"k\":\"a/1\",\"v\":\"one\",\"revision\":3}\nid: 3\n\n");
}
