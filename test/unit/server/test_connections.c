/* Client connections: responses that are streamed or never sent, startup, shutdown, and logins.
   test_connection_limits.c tests their limits. */
#include "api/etcd/etcd.h"
#include "connection_steps.h"
#include "server/awaited_requests.h"

/* ---- responses in parts ---- */

/* As in etcd, the client receives nothing, not even for its next request, until it sends a request that has a
   response. */
TEST_WITH(test_a_stream_without_a_response, NULL, close_fixture)
{
    static const char *const silent[] = {"", "{\"progress_request\":{}}", "{\"cancel_request\":{\"watch_id\":\"7\"}}"};
    clients_open(&fixture, 64 * MIB);
    for (size_t i = 0; i < 3; i++) {
        struct client_socket *socket = clients_connect(&fixture);
        post(socket, "/v3/watch", silent[i]);
        clients_settle(&fixture);
        post(socket, "/v3/watch", silent[i]);
        clients_settle(&fixture);
        assert_string_equal(socket_take(socket), "");
        assert_true(socket->open);
        assert_int_equal(fixture.node.host.watch_streams, i + 1);
    }
    /* The clients disconnect. */
    for (size_t i = 0; i < 3; i++) fixture.sockets[i].handler->ended(fixture.sockets[i].user);
    clients_settle(&fixture);
    assert_int_equal(fixture.node.host.watch_streams, 0);
}

/* HTTP/2 announces the length of a body that it omits, like HTTP/1.1. */
TEST_WITH(test_lengths_without_a_body, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    fixture_put(&fixture.node, bytes_of_string("a"), bytes_of_string("1"));
    struct client_socket *socket = clients_connect(&fixture);
    struct buffer frames = {0}, text = {0};
    frame_append_preface(&frames);
    frame_append_request(&frames, 1, "HEAD", "/v1/data/a", NULL, true);
    frame_append_request(&frames, 3, "GET", "/v1/data/a", "if-none-match: \"2\"", true);
    socket_send(socket, buffer_bytes(&frames));
    clients_settle(&fixture);
    describe(socket, &text);
    const char *head = "HEADERS 1 END_STREAM :status=200 date=Thu, 01 Jan 1970 00:16:40 GMT "
                       "content-type=application/json content-length=18 etag=\"2\" cache-control=no-store\n";
    const char *same = "HEADERS 3 END_STREAM :status=304 date=Thu, 01 Jan 1970 00:16:40 GMT "
                       "content-type=application/json content-length=18 etag=\"2\" cache-control=no-store\n";
    assert_non_null(strstr((const char *)text.data, head));
    assert_non_null(strstr((const char *)text.data, same));
    buffer_free(&frames);
    buffer_free(&text);
}

static bool has_key(const char *key)
{
    const struct store_record *record;
    return store_get(fixture_store(&fixture.node), bytes_of_string(key), 0, &record) == ERR_OK;
}

static void wait_for_a_lock(const char *timeout_header)
{
    clients_open(&fixture, 64 * MIB);
    fixture_put(&fixture.node, bytes_of_string("door/1"), bytes_of_string("")); /* another client holds the lock */
    assert_int_equal(store_lease_grant(fixture_store(&fixture.node), 2, 100), ERR_OK);
    fixture.now += 3600 * TIME_NS_PER_S;
    struct client_socket *socket = clients_connect(&fixture);
    struct buffer frames = {0}, message = {0};
    frame_append_preface(&frames);
    frame_append_call(&frames, 1, "/v3lockpb.Lock/Lock", timeout_header);
    protobuf_append_bytes(&message, 1, bytes_of_string("door"));
    protobuf_append_number(&message, 2, 2);
    frame_append_message(&frames, 1, buffer_bytes(&message), true);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    buffer_free(&message);
}

/* The waiter's key is deleted, although the call's deadline has passed. */
TEST_WITH(test_a_lock_that_times_out, NULL, close_fixture)
{
    wait_for_a_lock("grpc-timeout: 2S");
    clients_wait(&fixture, 1);
    assert_true(has_key("door/2"));
    clients_wait(&fixture, 1);
    assert_false(has_key("door/2"));
}

/* The time since boot plus this timeout doesn't fit into 64 bits. */
TEST_WITH(test_the_longest_timeout, NULL, close_fixture)
{
    wait_for_a_lock("grpc-timeout: 2562047H");
    clients_wait(&fixture, 3);
    assert_true(has_key("door/2"));
}

/* A client disconnects while its put is in flight. If that put is lost, the key is that of the client's next attempt. */
TEST_WITH(test_a_lock_is_withdrawn_only_if_its_own_put_has_succeeded, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    assert_int_equal(store_lease_grant(fixture_store(&fixture.node), 2, 100), ERR_OK);
    for (int is_lost = 0; is_lost <= 1; is_lost++) {
        struct client_socket *socket = clients_connect(&fixture);
        post(socket, "/v1/locks/door?lease=2", "");
        socket->handler->ended(socket->user);
        connections_flush(fixture.clients);
        connections_iteration_end(fixture.clients);
        assert_false(socket->open);
        assert_int_equal(fixture.request_count, 1);

        store_revision before = store_current_revision(fixture_store(&fixture.node));
        if (is_lost) {
            fixture.requests[0].deadline = fixture.now = TIME_NS_PER_S;
            fixture_put(&fixture.node, bytes_of_string("door/2"), bytes_of_string(""));
        }
        clients_settle(&fixture);
        assert_int_equal(has_key("door/2"), is_lost);
        assert_int_equal(store_current_revision(fixture_store(&fixture.node)), before + (is_lost ? 1 : 2));
    }
}

/* ---- shutdown ---- */

/* Acknowledges the ping that follows the first GOAWAY. */
static void acknowledge_shutdown_ping(struct client_socket *socket)
{
    struct buffer frame = {0};
    frame_append(&frame, FRAME_PING, FLAG_ACK, 0, bytes_of_string("shutdown"));
    socket_send(socket, buffer_bytes(&frame));
    buffer_free(&frame);
}

/* During shutdown, a node waits for clients that are still reading a response, complete or not. Endless streams are
   closed. */
TEST_WITH(test_shutdown_during_large_responses, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    put_large("k1");
    put_large("k2");
    struct client_socket *watcher = clients_connect(&fixture), *plain = clients_connect(&fixture),
                         *json = clients_connect(&fixture);
    struct client_socket *grpc = connect_silent();
    socket_say_text(watcher, "GET /v1/watch?key=k HTTP/1.1\r\nHost: h\r\n\r\n");
    socket_say_text(plain, "GET /v1/data/k1 HTTP/1.1\r\nHost: h\r\n\r\n");
    post(json, "/v3/kv/range", "{\"key\":\"aw==\",\"range_end\":\"bA==\"}");
    struct buffer range = {0};
    protobuf_append_bytes(&range, 1, bytes_of_string("k"));
    protobuf_append_bytes(&range, 2, bytes_of_string("l"));
    open_windows(grpc);
    call(grpc, 1, "/etcdserverpb.KV/Range", &range, true);
    for (uint32_t i = 1; i < 4; i++) {
        socket_read(&fixture.sockets[i], 1000);
        fixture.sockets[i].discards = true;
    }
    clients_settle(&fixture);
    connections_stop(fixture.clients);
    clients_settle(&fixture);
    assert_true(watcher->ended && !watcher->reset);
    assert_non_null(strstr(socket_take(watcher), "server stopped\n\n\r\n0\r\n\r\n"));
    for (unsigned steps = 0; !connections_idle(fixture.clients); steps++) {
        assert_true(steps < 200);
        for (uint32_t i = 1; i < 4; i++) {
            bool reads = i != 1 || steps > 150; /* the first one begins to read after the others */
            if (reads && !fixture.sockets[i].ended) socket_read(&fixture.sockets[i], 50000);
        }
        if (steps == 100) acknowledge_shutdown_ping(grpc);
        fixture.now += CLIENTS_STOP_INTERVAL;
        connections_tick(fixture.clients, fixture.now);
        clients_settle(&fixture);
    }
    for (uint32_t i = 1; i < 4; i++) assert_true(fixture.sockets[i].ended);
    assert_true(plain->received_bytes > 1000000);
    assert_true(json->received_bytes > 2666666); /* because of base64 */
    assert_true(grpc->received_bytes > 2000000);
}

/* A request that arrives during shutdown is served as the connection's last one. An idle connection is closed after a
   delay. */
TEST_WITH(test_a_request_during_shutdown, NULL, close_fixture)
{
    static const char request[] = "GET /v1/data/none HTTP/1.1\r\nHost: h\r\n\r\n";
    clients_open(&fixture, 64 * MIB);
    struct client_socket *used = clients_connect(&fixture), *fresh = clients_connect(&fixture),
                         *idle = clients_connect(&fixture);
    struct client_socket *waits = clients_connect(&fixture);
    socket_say_text(used, request);
    clients_settle(&fixture);
    assert_null(strstr(socket_take(used), "Connection: close"));
    socket_say_text(waits, request);
    fixture.node.host.shutting_down = true;
    connections_stop(fixture.clients);
    clients_settle(&fixture);
    assert_non_null(strstr(socket_take(waits), "Connection: close"));
    assert_true(waits->ended && !used->ended && !fresh->ended && !idle->ended);
    struct client_socket *last[] = {used, fresh};
    for (size_t i = 0; i < ARRAY_COUNT(last); i++) {
        socket_say_text(last[i], request);
        clients_settle(&fixture);
        assert_non_null(strstr(socket_take(last[i]), "Connection: close"));
        assert_true(last[i]->ended);
    }
    assert_false(connections_idle(fixture.clients));
    fixture.now += CLIENTS_STOP_IDLE_TIME;
    connections_tick(fixture.clients, fixture.now);
    clients_settle(&fixture);
    assert_true(idle->ended && connections_idle(fixture.clients));
}

/* A new node waits for the other members. Requests for data wait too, but requests about the node itself are served. */
TEST_WITH(test_before_there_is_a_replog, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    struct kv *kv = fixture.node.api.kv;
    fixture.node.api.kv = NULL;
    struct client_socket *live = clients_connect(&fixture), *get = clients_connect(&fixture),
                         *late = clients_connect(&fixture);
    struct client_socket *grpc = connect_silent();
    socket_read(grpc, SIZE_MAX);
    socket_say_text(live, "GET /livez HTTP/1.1\r\nHost: h\r\n\r\n");
    socket_say_text(late, "GET /v1/data/a HTTP/1.1\r\nHost: h\r\n\r\n");
    clients_settle(&fixture);
    assert_non_null(strstr(socket_take(live), "200 OK"));
    clients_wait(&fixture, (unsigned)(fixture.config.api_timeout / TIME_NS_PER_S) - 1);
    assert_string_equal(socket_take(late), "");
    socket_say_text(get, "GET /v1/data/a HTTP/1.1\r\nHost: h\r\n\r\n");
    socket_say_text(get, "GET /v1/data/b HTTP/1.1\r\nHost: h\r\n\r\n");
    clients_wait(&fixture, 2);
    assert_non_null(strstr(socket_take(late), "not_ready"));
    assert_string_equal(socket_take(get), "");
    assert_int_equal(grpc->received_bytes, 0);
    fixture.node.api.kv = kv;
    connections_serve(fixture.clients);
    clients_settle(&fixture);
    const char *responses = socket_take(get);
    assert_non_null(strstr(strstr(responses, "404") + 3, "404"));
    assert_true(grpc->received_bytes > 0);
}

/* The same over HTTP/2. A client that only makes gRPC calls gets no bytes before the node serves, so that it can use
   another member meanwhile. */
TEST_WITH(test_http2_before_there_is_a_replog, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    fixture_put(&fixture.node, bytes_of_string("a"), bytes_of_string("1"));
    struct kv *kv = fixture.node.api.kv;
    fixture.node.api.kv = NULL;
    struct client_socket *probe = clients_connect(&fixture), *grpc = clients_connect(&fixture);
    struct buffer frames = {0}, text = {0};
    frame_append_preface(&frames);
    socket_send(grpc, buffer_bytes(&frames));
    get_by_grpc(grpc, 1, "a");
    frame_append_request(&frames, 1, "GET", "/livez", NULL, true);
    frame_append_request(&frames, 3, "GET", "/readyz", NULL, true);
    frame_append_request(&frames, 5, "GET", "/v1/data/a", NULL, true);
    socket_send(probe, buffer_bytes(&frames));
    clients_wait(&fixture, 2);
    describe(probe, &text);
    assert_non_null(strstr((const char *)text.data, "HEADERS 1 :status=200"));
    assert_non_null(strstr((const char *)text.data, "HEADERS 3 :status=503"));
    assert_null(strstr((const char *)text.data, "HEADERS 5"));
    assert_int_equal(grpc->received_bytes, 0);

    fixture.node.api.kv = kv;
    connections_serve(fixture.clients);
    clients_settle(&fixture);
    buffer_clear(&text);
    describe(probe, &text);
    assert_non_null(strstr((const char *)text.data, "HEADERS 5 :status=200"));
    buffer_clear(&text);
    describe(grpc, &text);
    assert_non_null(strstr((const char *)text.data, "grpc-status=0"));
    buffer_free(&frames);
    buffer_free(&text);
}

/* By then, the client has timed out, and may have retried on other nodes. */
TEST_WITH(test_a_password_that_takes_too_long, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    enable_users();
    const char *get = "GET /v1/data/a HTTP/1.1\r\nHost: h\r\nAuthorization: Basic cm9vdDpzZWNyZXQ=\r\n\r\n";
    struct client_socket *socket = clients_connect(&fixture), *http2 = clients_connect(&fixture);
    struct buffer frames = {0}, lines = {0};
    frame_append_preface(&frames);
    frame_append_request(&frames, 1, "GET", "/v1/data/a", "authorization: Basic cm9vdDpzZWNyZXQ=", true);
    socket_send(http2, buffer_bytes(&frames));
    socket_say_text(socket, get);
    fixture.now += fixture.config.api_timeout;
    clients_settle(&fixture);
    assert_non_null(strstr(socket_take(socket), "too_many_requests"));
    describe(http2, &lines);
    assert_non_null(strstr((const char *)lines.data, "HEADERS 1 :status=429 "));
    buffer_free(&frames);
    buffer_free(&lines);

    fixture.now += 100 * TIME_NS_PER_S; /* a connection may be idle for longer */
    socket_say_text(socket, get);
    clients_settle(&fixture);
    assert_non_null(strstr(socket_take(socket), "not_found"));
}

static enum error accept_request(void *user, uint64_t number, const struct awaited_request *request)
{
    (void)user, (void)number, (void)request;
    return ERR_OK;
}

static void ignore_result(struct pending *pending, const struct kv_result *result)
{
    (void)pending, (void)result;
}

/* The client has timed out and left while its password was being hashed. */
TEST_WITH(test_an_abandoned_password_counts_for_its_client, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    struct load *load = fixture.node.api.load;
    struct awaited_requests requests;
    awaited_requests_init(&requests, &fixture.node.api, accept_request, NULL);
    for (int period = 0; period < 2; period++) {
        struct load_call record = {0};
        struct pending pending = {.on_result = ignore_result};
        load_call_begin(&record, load, load_client_new(bytes_of_string("impatient"), bytes_of(NULL, 0)), fixture.now);
        awaited_requests_submit(&requests, &pending,
                                &(struct awaited_request){.wait = API_CHECK_PASSWORD, .caller.load = &record});
        uint64_t number = pending.number;
        load_call_end(&record, fixture.now, TIME_NS_NEVER);
        awaited_requests_cancel(&requests, &pending);

        struct password_result result = {.request = number, .cpu_time = TIME_NS_PER_S};
        awaited_requests_complete_password(&requests, &result);
        clients_wait(&fixture, 2);
    }
    assert_non_null(load_find_dominant(load));
    assert_string_equal(load_find_dominant(load)->client.host, "impatient");
    awaited_requests_free(&requests);
}

/* The buffer belongs to the call, so it may be gone once the request is canceled. */
TEST_WITH(test_a_hash_is_stored_only_while_its_call_waits, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    struct awaited_requests requests;
    awaited_requests_init(&requests, &fixture.node.api, accept_request, NULL);
    struct flow flow;
    flow_init(&flow);
    struct pending pending = {.flow = &flow, .on_result = ignore_result};
    struct buffer hash = {0};
    const struct awaited_request request = {.wait = API_HASH_PASSWORD, .hash_password.hash_out = &hash};

    awaited_requests_submit(&requests, &pending, &request);
    struct password_result too_late = {.request = pending.number, .hash = "too late"};
    awaited_requests_cancel(&requests, &pending);
    awaited_requests_complete_password(&requests, &too_late);
    assert_int_equal(hash.size, 0);

    awaited_requests_submit(&requests, &pending, &request);
    struct password_result in_time = {.request = pending.number, .hash = "in time"};
    awaited_requests_complete_password(&requests, &in_time);
    assert_int_equal(pending.number, 0);
    assert_string_equal(buffer_string(&hash), "in time");

    buffer_free(&hash);
    awaited_requests_free(&requests);
}

/* The certificate's name is freed with the connection, although a request may still be waiting for its user to be
   identified. */
TEST_WITH(test_a_certificate_of_a_closed_connection, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    fixture.config.certificates_name_users = true;
    enable_users();
    char name[] = "nobody";
    struct client_socket *socket = clients_connect(&fixture);
    socket->common_name = name;
    struct buffer frames = {0};
    frame_append_preface(&frames);
    frame_append_request(&frames, 1, "PUT", "/v1/data/k", NULL, true);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    assert_int_equal(fixture.request_count, 1);
    socket->handler->closed(socket->user, NET_CLOSED_BY_PEER);
    socket->open = false;
    strcpy(name, "root"); /* something else uses the memory */
    struct kv_result checked = {.request = fixture.requests[0].request};
    connections_deliver_results(fixture.clients, &(struct kv_results){.items = &checked, .count = 1});
    clients_settle(&fixture);
    assert_false(has_key("k"));
}

TEST(test_a_go_client_can_repeat_a_login_that_is_turned_away)
{
    static const enum error errors[] = {ERR_OVERLOADED, ERR_TIMEOUT};
    for (size_t i = 0; i < ARRAY_COUNT(errors); i++) {
        struct buffer frames = {0};
        clients_open(&fixture, 64u * 1024 * 1024);
        fixture.node.error = errors[i];
        frame_append_preface(&frames);
        frame_append_call(&frames, 1, "/etcdserverpb.Auth/Authenticate", "client-api-version: 3.7");
        frame_append_message(&frames, 1, bytes_of_string("\n\3ann\22\1y"), true);
        struct client_socket *socket = clients_connect(&fixture);
        socket_send(socket, buffer_bytes(&frames));
        clients_settle(&fixture);
        size_t method = etcd_method_number(etcd_method_of(bytes_of_string("/etcdserverpb.Auth/Authenticate")));
        assert_int_equal(fixture.node.api.host->calls[method].handled[GRPC_UNAVAILABLE], 1);
        buffer_free(&frames);
        clients_close(&fixture);
    }
}
