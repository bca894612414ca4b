/* Limits on the memory, number and CPU time of client connections: slow readers, eviction, and crowds. */
#include <stdio.h>
#include <stdlib.h>

#include "codec/base64.h"
#include "connection_steps.h"

/* ---- memory ---- */

#define MANY 100u

/* One connection has many streams with an event for each, and its client reads nothing at first. The memory stays
   within the limit for one connection, and all events arrive in the end. */
TEST_WITH(test_silent_watchers, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    struct client_socket *socket = connect_silent();
    for (uint32_t i = 0; i < MANY; i++) watch_by_grpc(socket, 2 * i + 1, "k");
    clients_settle(&fixture);
    put_large("k");
    size_t before = clients_memory();
    clients_memory_peak();
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 6 * MIB);
    assert_true(socket->open);

    open_windows(socket);
    clients_settle(&fixture);
    assert_true(socket->received_bytes > (size_t)MANY * 1000000);
    assert_true(clients_memory_peak() < before + 6 * MIB);
    assert_true(clients_memory() < before + MIB);
}

TEST_WITH(test_silent_ranges, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    put_large("k");
    struct client_socket *socket = connect_silent();
    size_t before = clients_memory();
    clients_memory_peak();
    for (uint32_t i = 0; i < MANY; i++) get_by_grpc(socket, 2 * i + 1, "k");
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 6 * MIB);
    /* Small requests are still served, including writes. */
    fixture_put(&fixture.node, bytes_of_string("small"), bytes_of_string("1"));
    get_by_grpc(socket, 2 * MANY + 1, "small");
    clients_settle(&fixture);

    open_windows(socket);
    clients_settle(&fixture);
    assert_true(socket->received_bytes > (size_t)MANY * 1000000);
    assert_true(clients_memory_peak() < before + 6 * MIB);
    assert_true(clients_memory() < before + MIB);

    /* A connection whose buffer is full pauses all of its streams again. */
    struct buffer closed = {0};
    frame_append_setting(&closed, 4, 0);
    socket_send(socket, buffer_bytes(&closed));
    buffer_free(&closed);
    for (uint32_t i = 0; i < MANY; i++) watch_by_grpc(socket, 2 * (MANY + i) + 3, "k");
    clients_settle(&fixture);
    put_large("k");
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 8 * MIB);
}

/* A learner has no watches, and rejects one at once, even if the client reads nothing. */
TEST_WITH(test_a_watch_on_a_silent_learner, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    put_large("k");
    struct client_socket *socket = connect_silent();
    for (uint32_t i = 0; i < 4; i++) get_by_grpc(socket, 2 * i + 1, "k");
    clients_settle(&fixture);
    struct configuration *members = (struct configuration *)(uintptr_t)replog_members(fixture.node.replog);
    members->items[0].role = MEMBER_LEARNER;
    socket->discards = false;
    struct buffer frames = {0}, lines = {0};
    frame_append_request(&frames, 9, "GET", "/v1/watch?key=k", NULL, true);
    socket_send(socket, buffer_bytes(&frames));
    clients_settle(&fixture);
    describe(socket, &lines);
    assert_non_null(strstr((const char *)lines.data, "HEADERS 9 :status=400 "));
    buffer_free(&frames);
    buffer_free(&lines);
}

/* The client doesn't even read that its streams were reset. */
TEST_WITH(test_a_client_that_never_reads, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    put_large("k");
    size_t before = clients_memory();
    struct client_socket *socket = connect_silent();
    for (uint32_t i = 0; i < MANY; i++) get_by_grpc(socket, 2 * i + 1, "k");
    open_windows(socket);
    socket_read(socket, 0);
    clients_settle(&fixture);
    clients_wait(&fixture, 50);
    assert_true(socket->open && clients_memory() > before + MIB);
    socket_read(socket, 1000); /* reads a little, and then nothing more */
    clients_wait(&fixture, 50);
    assert_true(socket->open);
    clients_wait(&fixture, 15);
    assert_true(socket->reset);
    assert_true(clients_memory() < before + MIB / 4);
}

/* If all connections together exceed the limit, those that use the most memory are closed. */
TEST_WITH(test_greedy_connections, NULL, close_fixture)
{
    clients_open(&fixture, 16 * MIB);
    put_large("k");
    fixture_put(&fixture.node, bytes_of_string("small"), bytes_of_string("1"));
    struct client_socket *modest = clients_connect(&fixture);
    size_t before = clients_memory();
    clients_memory_peak();
    for (uint32_t i = 0; i < MANY; i++) {
        struct client_socket *greedy = clients_connect(&fixture);
        socket_read(greedy, 0);
        socket_say_text(greedy, "GET /v1/data/k HTTP/1.1\r\nHost: h\r\n\r\n");
        socket_say_text(modest, "GET /v1/data/small HTTP/1.1\r\nHost: h\r\n\r\n");
        clients_settle(&fixture);
        assert_non_null(strstr(socket_take(modest), "{\"k\":\"small\",\"v\":\"1\"}"));
    }
    assert_true(clients_memory_peak() < before + 20 * MIB);
    unsigned reset = 0;
    for (uint32_t i = 1; i <= MANY; i++) reset += fixture.sockets[i].reset;
    assert_in_range(reset, MANY - 16, MANY - 10);
}

/* Large responses that are due in the same iteration are sent one after the other, if the clients read them. */
TEST_WITH(test_many_large_responses_in_an_iteration, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    put_large("k");
    size_t before = clients_memory();
    for (uint32_t i = 0; i < MANY; i++) {
        struct client_socket *socket = clients_connect(&fixture);
        socket->discards = true;
        socket_say_text(socket, "GET /v1/data/k HTTP/1.1\r\nHost: h\r\n\r\n");
    }
    clients_memory_peak();
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 16 * MIB);
    for (uint32_t i = 0; i < MANY; i++)
        assert_true(fixture.sockets[i].open && fixture.sockets[i].received_bytes > 1000000);
}

/* So are those to requests that have waited for the node to catch up, in each protocol. */
TEST_WITH(test_many_large_responses_to_deferred_requests, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    put_large("k");
    fixture.node.api.caught_up = false;
    size_t before = clients_memory();
    for (uint32_t i = 0; i < MANY; i++) {
        struct client_socket *socket = i % 3 == 0 ? clients_connect(&fixture) : connect_silent();
        struct buffer request = {0};
        socket->discards = true;
        if (i % 3 == 0) {
            socket_say_text(socket, "GET /v1/data/k?serializable=true HTTP/1.1\r\nHost: h\r\n\r\n");
        } else if (i % 3 == 1) {
            open_windows(socket);
            frame_append_request(&request, 1, "GET", "/v1/data/k?serializable=true", NULL, true);
            socket_send(socket, buffer_bytes(&request));
        } else {
            open_windows(socket);
            protobuf_append_bytes(&request, 1, bytes_of_string("k"));
            buffer_append(&request, "\x38\x01", 2); /* serializable */
            call(socket, 1, "/etcdserverpb.KV/Range", &request, true);
        }
        buffer_free(&request);
        clients_settle(&fixture);
        assert_in_range(socket->received_bytes, 0, 100);
    }

    clients_memory_peak();
    fixture.node.api.caught_up = true;
    connections_serve(fixture.clients);
    connections_serve(fixture.clients); /* a call that awaits its turn asks for no second one */
    assert_true(clients_memory() < before + 16 * MIB);
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 16 * MIB);
    for (uint32_t i = 0; i < MANY; i++)
        assert_true(fixture.sockets[i].open && fixture.sockets[i].received_bytes > 1000000);
}

/* A transaction's response can't be sent in parts, and these requests arrive in one read. */
TEST_WITH(test_one_read_does_not_outrun_the_backstop, NULL, close_fixture)
{
    clients_open(&fixture, 16 * MIB);
    put_large("k");
    struct client_socket *socket = connect_silent();
    static const uint8_t serializable_get[] = {0x12, 0x07, 0x0a, 0x05, 0x0a, 0x01, 'k', 0x38, 0x01};
    struct buffer frames = {0};
    for (uint32_t i = 0; i < MANY; i++) {
        frame_append_call(&frames, 2 * i + 1, "/etcdserverpb.KV/Txn", NULL);
        frame_append_message(&frames, 2 * i + 1, bytes_of(serializable_get, sizeof serializable_get), true);
    }

    size_t before = clients_memory();
    clients_memory_peak();
    socket_send(socket, buffer_bytes(&frames));
    clients_settle(&fixture);
    assert_true(socket->reset);
    assert_in_range(clients_memory_peak(), 0, before + 28 * MIB);
    buffer_free(&frames);
}

/* So are those to the observers of an election. */
TEST_WITH(test_a_large_value_for_many_observers, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    fixture_put(&fixture.node, bytes_of_string("election/1"), bytes_of_string("small"));
    for (uint32_t i = 0; i < MANY; i++) {
        struct client_socket *socket = connect_silent();
        struct buffer request = {0};
        open_windows(socket);
        protobuf_append_bytes(&request, 1, bytes_of_string("election"));
        call(socket, 1, "/v3electionpb.Election/Observe", &request, true);
        clients_settle(&fixture);
    }

    put_large("election/1");
    size_t before = clients_memory();
    clients_memory_peak();
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 16 * MIB);
    for (uint32_t i = 0; i < MANY; i++)
        assert_true(fixture.sockets[i].open && fixture.sockets[i].received_bytes > 1000000);
}

/* After all watchers have read a large event, its memory is free again. */
TEST_WITH(test_watchers_by_http, NULL, close_fixture)
{
    clients_open(&fixture, 32 * MIB);
    for (uint32_t i = 0; i < MANY; i++) {
        struct client_socket *socket = clients_connect(&fixture);
        socket->discards = true;
        socket_say_text(socket, i % 2 == 0 ? "GET /v1/watch?key=k HTTP/1.1\r\nHost: h\r\n\r\n"
                                           : "GET /v1/watch?key=k HTTP/1.0\r\n\r\n");
    }
    clients_settle(&fixture);
    size_t before = clients_memory();
    put_large("k");
    clients_memory_peak();
    clients_settle(&fixture);
    assert_true(clients_memory_peak() < before + 24 * MIB);
    assert_true(clients_memory() < before + 2 * MIB); /* only the value itself */
    for (uint32_t i = 0; i < MANY; i++)
        assert_true(fixture.sockets[i].open && fixture.sockets[i].received_bytes > 1000000);
}

/* ---- connections that are closed for new ones ---- */

#define GET_K "GET /v1/data/k HTTP/1.1\r\nHost: h\r\n\r\n"

/* Connects one more client, and checks that it gets a response. Returns how many of the first `count` clients are still
   connected. */
static uint32_t left_after_one_more(uint32_t count)
{
    struct client_socket *socket = clients_connect(&fixture);
    socket_say_text(socket, GET_K);
    clients_settle(&fixture);
    assert_true(socket->open);
    assert_non_null(strstr(socket_take(socket), "HTTP/1.1 "));
    uint32_t left = 0;
    for (uint32_t i = 0; i < count; i++) left += fixture.sockets[i].open;
    return left;
}

/* The oldest connection without a complete request is closed first, whatever it has sent. Next is the one whose last
   request is the oldest. */
TEST_WITH(test_idle_connections_are_evicted, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    fixture.config.connections_max = 6;
    struct client_socket *watcher = clients_connect(&fixture), *early = clients_connect(&fixture),
                         *late = clients_connect(&fixture);
    struct client_socket *mute = clients_connect(&fixture), *half = clients_connect(&fixture),
                         *has_preface = connect_silent();
    socket_say_text(watcher, "GET /v1/watch?key=k HTTP/1.1\r\nHost: h\r\n\r\n");
    socket_say_text(late, GET_K);
    socket_say_text(early, GET_K);
    clients_settle(&fixture);
    socket_say_text(late, GET_K);
    socket_say_text(half, "GET /v1/da");
    clients_settle(&fixture);
    struct client_socket *const order[] = {mute, half, has_preface, early, late};
    for (uint32_t i = 0; i < 5; i++) {
        assert_true(order[i]->open);
        assert_int_equal(left_after_one_more(6), 5 - i);
        assert_false(order[i]->open);
    }
    assert_true(watcher->open);
}

/* A connection with work in progress stays, even among many others. If all are busy, a new connection is rejected. */
TEST_WITH(test_busy_connections_stay, NULL, close_fixture)
{
    clients_open(&fixture, 64 * MIB);
    fixture.config.connections_max = 4;
    for (uint32_t i = 0; i < 4; i++) {
        if (i % 2 == 0) {
            socket_say_text(clients_connect(&fixture), "GET /v1/watch?key=k HTTP/1.1\r\nHost: h\r\n\r\n");
        } else {
            watch_by_grpc(connect_silent(), 1, "k");
        }
    }
    clients_settle(&fixture);
    struct client_socket *rejected = clients_connect(&fixture);
    assert_true(rejected->reset);
    for (uint32_t i = 0; i < 4; i++) assert_true(fixture.sockets[i].open);
}

/* ---- unauthenticated clients are evicted first ---- */

/* Connects a client whose certificate names this user, and checks that it gets a response. */
static struct client_socket *connect_user(const char *name)
{
    struct client_socket *socket = clients_connect(&fixture);
    socket->common_name = name;
    socket_say_text(socket, GET_K);
    clients_settle(&fixture);
    assert_non_null(strstr(socket_take(socket), "HTTP/1.1 404"));
    return socket;
}

static void open_fixture_with_users(uint64_t memory_max, uint32_t connections_max)
{
    clients_open(&fixture, memory_max);
    fixture.config.certificates_name_users = true;
    fixture.config.connections_max = connections_max;
    enable_users();
    change_users(USER_ADD, "ann", "", "hash");
    change_users(USER_GRANT, "ann", "root", "");
}

/* Unauthenticated clients open more connections than the limit allows, each with a stream that never ends. */
TEST_WITH(test_streams_of_unauthenticated_clients, NULL, close_fixture)
{
    open_fixture_with_users(64 * MIB, 32);
    struct client_socket *const roots = connect_user("root");
    for (uint32_t i = 0; i < 100; i++) {
        struct client_socket *anonymous = connect_silent();
        struct buffer nothing = {0}, frames = {0};
        frame_append_call(&frames, 1, "/etcdserverpb.Watch/Watch", NULL);
        socket_send(anonymous, buffer_bytes(&frames));
        buffer_free(&frames);
        call(anonymous, 3, "/grpc.health.v1.Health/Watch", &nothing, true);
        clients_settle(&fixture);
    }
    assert_true(connect_user("ann")->open);
    assert_true(roots->open);
    assert_int_equal(fixture.node.host.rejections.totals[LIMIT_CONNECTIONS], 100 + 2 - 32);
}

/* A user's surplus connections stay guests, and displace each other. */
TEST_WITH(test_a_greedy_user, NULL, close_fixture)
{
    open_fixture_with_users(64 * MIB, 32);
    struct client_socket *const roots = connect_user("root");
    uint32_t open = 0;
    for (uint32_t i = 0; i < 100; i++) {
        struct client_socket *anns = connect_user("ann");
        if (i % 2 == 0 && anns->open) socket_say_text(anns, "GET /v1/watch?key=k HTTP/1.1\r\nHost: h\r\n\r\n");
        clients_settle(&fixture);
    }
    assert_true(connect_user("root")->open);
    assert_true(roots->open);
    for (uint32_t i = 0; i < fixture.socket_count; i++) open += fixture.sockets[i].open;
    assert_int_equal(open, 32);
}

/* Unauthenticated clients send large requests that never end. A user's request is as large, and arrives slowly. */
TEST_WITH(test_large_requests_of_unauthenticated_clients, NULL, close_fixture)
{
    static const uint8_t part[HTTP1_FEED_BYTES_MAX];
    static const char head[] = "PUT /v1/data/k HTTP/1.1\r\nHost: h\r\nContent-Length: 1310720\r\n\r\n";
    open_fixture_with_users(16 * MIB, 200);
    struct client_socket *roots = clients_connect(&fixture);
    roots->common_name = "root";
    socket_say_text(roots, head);
    for (uint32_t i = 0; i < 20; i++) {
        for (uint32_t j = 0; j < 5; j++) {
            struct client_socket *anonymous = clients_connect(&fixture);
            socket_say_text(anonymous, head);
            for (uint32_t k = 0; k < 19; k++) socket_send(anonymous, bytes_of(part, sizeof part));
        }
        assert_true(roots->open);
        socket_send(roots, bytes_of(part, sizeof part));
        clients_settle(&fixture);
    }
    assert_non_null(strstr(socket_take(roots), "HTTP/1.1 200"));
    assert_int_equal(fixture.node.host.rejections.totals[LIMIT_MEMORY], 0); /* their bodies were discarded */
}

/* ---- crowds ---- */

static void connect_watchers(uint32_t count, const char *user)
{
    for (uint32_t i = 0; i < count; i++) {
        struct client_socket *socket = connect_silent();
        socket->common_name = user;
        open_windows(socket);
        watch_by_grpc(socket, 1, "k");
        clients_settle(&fixture);
    }
}

static void assert_first_are_open(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) assert_true(fixture.sockets[i].open);
}

TEST_WITH(test_silent_sockets_give_way_to_a_client_that_logs_in, NULL, close_fixture)
{
    open_fixture_with_users(4 * MIB, 10000);
    while (fixture.node.host.rejections.totals[LIMIT_MEMORY] == 0) clients_connect(&fixture);
    struct client_socket *honest = connect_silent();
    for (uint32_t i = 0; i < 60; i++) clients_connect(&fixture);
    assert_true(honest->open);

    /* On another host, it outlasts any number of them. */
    fixture.peer_address = "192.0.2.1:1";
    honest = connect_silent();
    fixture.peer_address = "client";
    for (uint32_t i = 0; i < 500; i++) clients_connect(&fixture);
    assert_true(honest->open);
}

/* Anybody can claim to log in, so that gives a guest no advantage. */
TEST_WITH(test_guests_that_await_logins_evict_no_new_client, NULL, close_fixture)
{
    open_fixture_with_users(64 * MIB, 8);
    for (uint32_t i = 0; i < 7; i++) {
        socket_say_text(clients_connect(&fixture),
                        "GET /v1/data/k HTTP/1.1\r\nHost: h\r\nAuthorization: Basic cm9vdDpzZWNyZXQ=\r\n\r\n");
    }
    fixture.peer_address = "192.0.2.1:1";
    struct client_socket *honest = clients_connect(&fixture);
    fixture.peer_address = "client";
    clients_connect(&fixture);
    assert_true(honest->open);
    assert_false(fixture.sockets[0].open);
}

/* All slots can be used. Beyond that, new clients displace each other, but not those of another host. */
TEST_WITH(test_a_fleet_that_takes_all_slots, NULL, close_fixture)
{
    open_fixture_with_users(64 * MIB, 64);
    connect_watchers(64, "ann");
    assert_first_are_open(64);
    connect_watchers(20, "ann");
    fixture.peer_address = "192.0.2.1:1";
    struct client_socket *roots = connect_user("root");
    fixture.peer_address = "client";
    assert_first_are_open(60);
    connect_watchers(20, "ann");
    assert_true(roots->open);
    connections_check_invariants(fixture.clients);
}

/* Together, the lists are several times the memory, and their clients are slow. */
TEST_WITH(test_a_crowd_lists, NULL, close_fixture)
{
    static const uint8_t value[2000];
    clients_open(&fixture, 16 * MIB);
    for (uint8_t i = 0; i < 200; i++)
        fixture_put(&fixture.node, bytes_of((uint8_t[]){'k', i}, 2), bytes_of(value, sizeof value));
    for (uint32_t i = 0; i < 200; i++) {
        struct buffer message = {0};
        protobuf_append_bytes(&message, 1, bytes_of_string("k"));
        protobuf_append_bytes(&message, 2, bytes_of_string("l"));
        call(connect_silent(), 1, "/etcdserverpb.KV/Range", &message, true);
    }
    clients_settle(&fixture);
    assert_first_are_open(200);
    for (uint32_t i = 0; i < 200; i++) open_windows(&fixture.sockets[i]);
    clients_settle(&fixture);
    for (uint32_t i = 0; i < 200; i++) assert_true(fixture.sockets[i].received_bytes > 200 * sizeof value);
}

/* etcd3gw parses each HTTP chunk as one message, and its watch ends silently if that fails. */
TEST_WITH(test_a_crowd_splits_no_message_for_etcd3gw, NULL, close_fixture)
{
    static const uint8_t value[1000];
    clients_open(&fixture, 16 * MIB);
    struct client_socket *socket = clients_connect(&fixture);
    socket_say_text(socket, "POST /v3/watch HTTP/1.1\r\nHost: h\r\nUser-Agent: python-requests/2.32\r\n"
                            "Content-Length: 33\r\n\r\n{\"create_request\":{\"key\":\"aw==\"}}");
    clients_settle(&fixture);
    socket_take(socket);
    while (!client_memory_is_short(&fixture.node.api.memory)) connect_watchers(1, NULL);

    for (unsigned i = 0; i < 10; i++) fixture_put(&fixture.node, bytes_of_string("k"), bytes_of(value, sizeof value));
    clients_settle(&fixture);
    char *chunk;
    size_t chunk_bytes = strtoul(socket_take(socket), &chunk, 16);
    assert_true(chunk_bytes > 10 * sizeof value);
    assert_int_equal(strlen(chunk), chunk_bytes + 2 * strlen("\r\n"));
}

TEST_WITH(test_events_for_a_crowd_share_sends, NULL, close_fixture)
{
    clients_open(&fixture, 1024 * MIB);
    connect_watchers(1000, NULL);
    for (unsigned i = 0; i < 10; i++) {
        fixture_put(&fixture.node, bytes_of_string("k"), bytes_of_string("v"));
        fixture.send_count = 0;
        clients_run_iteration(&fixture);
        assert_in_range(fixture.send_count, 1, 400);
    }
    clients_settle(&fixture);
    assert_int_equal(fixture.node.host.watch_events, 10000);
    for (unsigned i = 0; i < 1000; i++)
        assert_int_equal(fixture.sockets[i].received_bytes, fixture.sockets[0].received_bytes);
}

/* ---- iterations ---- */

TEST_WITH(test_many_streams_close_at_once, NULL, close_fixture)
{
    clients_open(&fixture, 1024 * MIB);
    for (uint32_t i = 0; i < 20; i++) {
        struct buffer frames = {0};
        for (uint32_t j = 0; j < 1000; j++) frame_append_call(&frames, 2 * j + 1, "/etcdserverpb.Watch/Watch", NULL);
        socket_send(connect_silent(), buffer_bytes(&frames));
        buffer_free(&frames);
        clients_settle(&fixture);
    }
    assert_int_equal(fixture.node.host.watch_streams, 20000);

    for (uint32_t i = 0; i < 20; i++) fixture.sockets[i].handler->ended(fixture.sockets[i].user);
    clients_run_iteration(&fixture);
    assert_in_range(fixture.node.host.watch_streams, 10000, 19000);
    clients_settle(&fixture);
    assert_int_equal(fixture.node.host.watch_streams, 0);
}

#define LEASE_KEYS 10000
#define LEASE_QUESTIONS 80u

/* Many requests for the keys of a large lease, and a client with small requests. The small ones don't wait long, and
   all responses are complete. */
TEST_WITH(test_a_big_lease, NULL, close_fixture)
{
    clients_open(&fixture, 1024 * MIB);
    struct store *store = fixture_store(&fixture.node);
    assert_int_equal(store_lease_grant(store, 7, 100), ERR_OK);
    for (int i = 0; i < LEASE_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%05d", i * 7919 % LEASE_KEYS);
        store_begin(store);
        store_put(store, bytes_of_string(key), bytes_of_string("v"), 7, NULL);
        store_end(store);
    }
    struct client_socket *greedy = connect_silent(), *light = clients_connect(&fixture);
    open_windows(greedy);
    for (uint32_t i = 0; i < LEASE_QUESTIONS; i++) {
        struct buffer message = {0};
        protobuf_append_number(&message, 1, 7);
        protobuf_append_number(&message, 2, 1);
        call(greedy, 2 * i + 1, "/etcdserverpb.Lease/LeaseTimeToLive", &message, true);
    }
    unsigned iterations = 0, responses = 0;
    for (bool more = true; more; iterations++) {
        if (iterations % 3 == 0) socket_say_text(light, "GET /v1/data/k00007 HTTP/1.1\r\nHost: h\r\n\r\n");
        uint64_t begun = work_done();
        more = clients_run_iteration(&fixture);
        assert_true(work_done() - begun < 2 * ITERATION_WORK_MAX);
        if (iterations % 3 == 2) responses += strstr(socket_take(light), "\"v\":\"v\"") != NULL;
    }
    assert_true(iterations > 5);
    assert_int_equal(responses, iterations / 3);
    assert_true(greedy->received_bytes > LEASE_QUESTIONS * LEASE_KEYS * 8);
}

/* All requests arrive at once. Together, their responses would use too much memory, and make the loop iteration very
   long. */
TEST_WITH(test_many_requests_for_a_long_value, NULL, close_fixture)
{
    clients_open(&fixture, 1024 * MIB);
    struct store *store = fixture_store(&fixture.node);
    struct buffer value = {0};
    for (unsigned i = 0; i < MIB; i++) buffer_append_byte(&value, 'v');
    store_begin(store);
    store_put(store, bytes_of_string("k"), buffer_bytes(&value), 0, NULL);
    store_end(store);
    buffer_free(&value);
    struct client_socket *greedy = clients_connect(&fixture);
    greedy->discards = true;
    struct buffer requests = {0};
    for (unsigned i = 0; i < 100; i++) buffer_append_string(&requests, "GET /v1/data/k HTTP/1.1\r\nHost: h\r\n\r\n");
    clients_memory_peak();
    size_t before = clients_memory();
    socket_send(greedy, buffer_bytes(&requests));
    for (bool more = true; more;) {
        uint64_t begun = work_done();
        more = clients_run_iteration(&fixture);
        assert_true(work_done() - begun < 2 * ITERATION_WORK_MAX);
    }
    assert_true(greedy->received_bytes > 100 * MIB);
    assert_true(clients_memory_peak() < before + 8 * MIB);
    buffer_free(&requests);
}

/* A response that is sent in parts equals one that is sent at once: all keys in order, and the lease's other fields. */
TEST_WITH(test_a_big_lease_as_json, NULL, close_fixture)
{
    clients_open(&fixture, 1024 * MIB);
    struct store *store = fixture_store(&fixture.node);
    assert_int_equal(store_lease_grant(store, 7, 100), ERR_OK);
    struct buffer expected = {0};
    buffer_append_string(&expected, "\"ID\":\"7\",\"keys\":[");
    for (int i = 0; i < LEASE_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%05d", i);
        store_begin(store);
        store_put(store, bytes_of_string(key), bytes_of_string("v"), 7, NULL);
        store_end(store);
        buffer_append_string(&expected, i == 0 ? "\"" : ",\"");
        base64_encode(bytes_of_string(key), &expected);
        buffer_append_string(&expected, "\"");
    }
    buffer_append_string(&expected, "]}");
    buffer_append_byte(&expected, 0);
    struct client_socket *socket = clients_connect(&fixture);
    post(socket, "/v3/lease/timetolive", "{\"ID\":7,\"keys\":true}");
    clients_settle(&fixture);
    /* The chunked encoding splits the text at any position. */
    const char *text = strstr(socket_take(socket), "\r\n\r\n");
    assert_non_null(text);
    struct buffer body = {0};
    for (text += 4; strtoul(text, NULL, 16) > 0;) {
        char *data;
        size_t size = strtoul(text, &data, 16);
        buffer_append(&body, data + 2, size);
        text = data + 2 + size + 2;
    }
    buffer_append_byte(&body, 0);
    assert_non_null(strstr((const char *)body.data, (const char *)expected.data));
    buffer_free(&body);
    buffer_free(&expected);
}

static void use_up_the_iteration(void)
{
    work_add(ITERATION_WORK_MAX + ITERATION_LIGHT_WORK_MAX);
    connections_charge_work(fixture.clients, ITERATION_WORK_MAX);
    connections_charge_work(fixture.clients,
                            ITERATION_LIGHT_WORK_MAX); /* the reserve for clients with little recent work */
}

/* HTTP/1.1 and HTTP/2 requests arrive faster than they can be served. None is lost, and the responses are in order. */
TEST_WITH(test_more_requests_than_the_budget_allows, NULL, close_fixture)
{
    enum { REQUESTS = 600 };
    clients_open(&fixture, 1024 * MIB);
    fixture_put(&fixture.node, bytes_of_string("k"), bytes_of_string("v"));
    struct client_socket *first = clients_connect(&fixture), *second = connect_silent();
    open_windows(second);
    struct buffer requests = {0};
    for (int i = 0; i < REQUESTS; i++) {
        buffer_append_format(&requests, "GET /v1/data/%s HTTP/1.1\r\nHost: h\r\n\r\n", i % 2 == 0 ? "k" : "none");
    }
    for (size_t at = 0; at < requests.size;) {
        size_t size = requests.size - at < 4000 ? requests.size - at : 4000;
        if (!first->paused) {
            socket_send(first, bytes_of(requests.data + at, size));
            at += size;
        }
        use_up_the_iteration();
        clients_run_iteration(&fixture);
    }
    clients_settle(&fixture);
    buffer_free(&requests);
    const char *text = socket_take(first);
    for (int i = 0; i < REQUESTS; i++) {
        text = strstr(text, "HTTP/1.1 ");
        assert_non_null(text);
        assert_int_equal(atoi(text + 9), i % 2 == 0 ? 200 : 404);
        text++;
    }
    assert_null(strstr(text, "HTTP/1.1 "));

    struct buffer frames = {0}, message = {0};
    protobuf_append_bytes(&message, 1, bytes_of_string("k"));
    for (uint32_t i = 0; i < 500; i++) {
        frame_append_call(&frames, 2 * i + 1, "/etcdserverpb.KV/Range", NULL);
        frame_append_message(&frames, 2 * i + 1, buffer_bytes(&message), true);
    }
    use_up_the_iteration();
    second->discards = false;
    socket_send(second, buffer_bytes(&frames));
    assert_true(second->paused);
    clients_settle(&fixture);
    assert_false(second->paused);
    buffer_free(&frames);
    buffer_free(&message);
    struct buffer lines = {0};
    describe(second, &lines);
    unsigned good = 0;
    for (const char *at = (const char *)lines.data; (at = strstr(at, "grpc-status=0")) != NULL; at++) good++;
    assert_int_equal(good, 500);
    buffer_free(&lines);
}
