/* Which streams a slow member ends, and which connections it parks if clients share an address. */
#include "connection_steps.h"
#include "server/connection.h"
#include "test/sim/sweeps/sim_script.h"

static void set_shedding(bool sheds)
{
    ((struct replog_current *)replog_current(fixture.node.replog))->sheds = sheds;
}

static int begin(void **state)
{
    (void)state;
    clients_open(&fixture, 64u * 1024 * 1024);
    set_shedding(true);
    return 0;
}

static struct client_socket *connect_by_http2(void)
{
    struct buffer preface = {0};
    frame_append_preface(&preface);
    struct client_socket *socket = clients_connect(&fixture);
    socket_send(socket, buffer_bytes(&preface));
    buffer_free(&preface);
    clients_settle(&fixture);
    return socket;
}

/* ---- parking ---- */

static bool is_parked(const struct client_socket *socket)
{
    return socket->received_bytes == 0;
}

/* Skips to the end of a failover check. The user 0 is unauthenticated. */
static void show_other_endpoints(struct client_socket *socket, uint64_t user)
{
    struct client_connection *client = socket->user;
    client->flow.owner = user;
    client->http2->failover.verdict = FAILOVER_OTHERS;
    connection_review_shedding(client);
}

TEST_WITH(clients_that_come_back_are_parked_and_later_ones_are_not, begin, close_fixture)
{
    struct client_socket *sockets[] = {connect_by_http2(), connect_by_http2()};
    for (size_t i = 0; i < 2; i++) show_other_endpoints(sockets[i], 1);
    for (size_t i = 0; i < 2; i++) sockets[i] = connect_by_http2();
    clients_wait(&fixture, 5);
    assert_false(is_parked(connect_by_http2()));
    clients_wait(&fixture, 1);
    assert_true(is_parked(sockets[0]) && is_parked(sockets[1]));
}

TEST_WITH(a_neighbor_that_connects_first_is_released, begin, close_fixture)
{
    show_other_endpoints(connect_by_http2(), 1);
    struct client_socket *neighbor = connect_by_http2();
    connect_by_http2();
    clients_wait(&fixture, 1);
    assert_false(is_parked(neighbor));
}

TEST_WITH(clients_that_stay_away_end_the_parking_of_their_address, begin, close_fixture)
{
    struct client_socket *posers[] = {connect_by_http2(), connect_by_http2(), connect_by_http2()};
    for (size_t i = 0; i < 2; i++) show_other_endpoints(posers[i], 1);
    struct client_socket *neighbor = connect_by_http2();
    clients_wait(&fixture, 5);
    assert_false(is_parked(neighbor));

    show_other_endpoints(posers[2], 1);
    assert_false(is_parked(connect_by_http2()));
}

TEST_WITH(an_unauthenticated_client_gets_nobody_parked, begin, close_fixture)
{
    show_other_endpoints(connect_by_http2(), 0);
    assert_false(is_parked(connect_by_http2()));
}

/* ---- streams ---- */

enum { WATCH_STREAM = 1, KEEP_ALIVE_STREAM = 3 };
#define OWN_CLIENT GRPC_FAILOVER_HEADER ": 1\n"
#define GO_CLIENT "client-api-version: 3.6\n"

static unsigned renewal_count;

static void count_renewals(const struct awaited_request *request)
{
    renewal_count += request->wait == API_LEASE_RENEW;
}

static void open_streams(struct client_socket *socket, const char *headers)
{
    struct buffer frames = {0};
    frame_append_call(&frames, WATCH_STREAM, "/etcdserverpb.Watch/Watch", headers);
    frame_append_call(&frames, KEEP_ALIVE_STREAM, "/etcdserverpb.Lease/LeaseKeepAlive", headers);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    clients_settle(&fixture);
}

/* Sends a renewal, and returns true if the member passes it on to the leader. */
static bool renews(struct client_socket *socket)
{
    struct buffer message = {0}, frames = {0};
    protobuf_append_number(&message, 1, 42);
    frame_append_message(&frames, KEEP_ALIVE_STREAM, buffer_bytes(&message), false);
    renewal_count = 0;
    fixture.observe = count_renewals;
    socket_send(socket, buffer_bytes(&frames));
    clients_settle(&fixture);
    buffer_free(&message);
    buffer_free(&frames);
    return renewal_count == 1;
}

static bool has_received(const struct client_socket *socket, const char *text)
{
    struct buffer lines = {0};
    describe(socket, &lines);
    bool found = strstr((const char *)buffer_bytes(&lines).data, text) != NULL;
    buffer_free(&lines);
    return found;
}

/* The member becomes slow, and for six seconds its link carries nothing to the client. The client can't know that its
   streams have ended, so it keeps renewing on the same one. */
static void renew_while_the_link_is_full(struct client_socket *socket)
{
    set_shedding(true);
    socket_read(socket, 0);
    for (unsigned i = 0; i < 3; i++) {
        clients_wait(&fixture, 2);
        assert_true(renews(socket));
    }

    socket_read(socket, SIZE_MAX);
    clients_settle(&fixture);
    assert_true(has_received(socket, "HEADERS 1 END_STREAM"));
    assert_true(has_received(socket, "HEADERS 3 END_STREAM grpc-status=14"));
    assert_false(has_received(socket, "RST_STREAM 3"));
}

TEST_WITH(a_client_keeps_renewing_until_it_learns_that_it_was_sent_away, begin, close_fixture)
{
    set_shedding(false);
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, OWN_CLIENT);
    renew_while_the_link_is_full(socket);
}

TEST_WITH(a_go_client_that_is_not_checked_yet_keeps_renewing, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);
}

TEST_WITH(a_go_client_keeps_renewing_after_its_goaway, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    show_other_endpoints(socket, 1);
    renew_while_the_link_is_full(socket);
    assert_true(has_received(socket, "GOAWAY"));
}

TEST_WITH(a_client_that_was_sent_away_keeps_renewing_behind_a_backlog_of_events, begin, close_fixture)
{
    set_shedding(false);
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, OWN_CLIENT);
    for (uint32_t stream = 5; stream < 15; stream += 2) watch_by_grpc(socket, stream, "key");
    clients_settle(&fixture);
    put_large("key");
    clients_settle(&fixture);
    assert_true(http2_is_full(((struct client_connection *)socket->user)->http2->grpc));

    set_shedding(true);
    for (unsigned i = 0; i < 3; i++) {
        clients_wait(&fixture, 1);
        assert_true(renews(socket));
    }
}

TEST_WITH(a_client_may_close_the_stream_while_its_late_renewal_is_in_flight, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);

    struct buffer frames = {0};
    frame_append_message(&frames, KEEP_ALIVE_STREAM, (struct bytes){0}, false);
    frame_append_reset(&frames, KEEP_ALIVE_STREAM, NGHTTP2_NO_ERROR);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    clients_settle(&fixture);
    assert_int_equal(http2_stream_count(((struct client_connection *)socket->user)->http2->grpc), 0);
}

TEST_WITH(a_keep_alive_stream_that_its_client_never_closes_is_reset_after_a_minute, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);
    for (unsigned i = 0; i < 5; i++) {
        clients_wait(&fixture, 10);
        assert_true(renews(socket));
    }

    clients_wait(&fixture, 10);
    assert_true(has_received(socket, "RST_STREAM 3 0"));
    assert_false(renews(socket));
}

TEST_WITH(a_bad_message_ends_the_renewals_of_a_client_that_was_sent_away, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);

    struct buffer frames = {0};
    frame_append(&frames, FRAME_DATA, 0, KEEP_ALIVE_STREAM, bytes_of("\x07\0\0\0\0", GRPC_PREFIX_BYTES));
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    assert_false(renews(socket));
    assert_true(has_received(socket, "RST_STREAM 3 0"));
}

/* Here the frame is valid, so it is the method that fails, after its response has already ended. */
TEST_WITH(a_lingering_stream_is_reset_when_its_method_fails, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);

    struct buffer frames = {0};
    frame_append_message(&frames, KEEP_ALIVE_STREAM, bytes_of_string("\xff"), false);
    frame_append_message(&frames, KEEP_ALIVE_STREAM, bytes_of_string("\xff"), false);
    socket_send(socket, buffer_bytes(&frames));
    buffer_free(&frames);
    assert_false(renews(socket));
    assert_true(has_received(socket, "RST_STREAM 3 0"));
}

TEST_WITH(a_lingering_stream_does_not_delay_a_shutdown, begin, close_fixture)
{
    struct client_socket *socket = connect_by_http2();
    open_streams(socket, GO_CLIENT);
    renew_while_the_link_is_full(socket);

    connections_stop(fixture.clients);
    clients_settle(&fixture);
    assert_true(has_received(socket, "RST_STREAM 3 0"));
}

/* ---- a member that can't serve ---- */

#define NEEDS_LEADER "hasleader: true\n"

static void open_renewing_streams(struct client_socket *socket, const char *headers)
{
    open_streams(socket, headers);
    ((struct client_connection *)socket->user)->flow.owner = 1;
}

static void set_unavailable(void)
{
    ((struct replog_current *)replog_current(fixture.node.replog))->unavailable = true;
    clients_wait(&fixture, 1);
}

TEST_WITH(a_go_client_that_renews_is_parked_once_and_briefly, begin, close_fixture)
{
    set_shedding(false);
    struct client_socket *socket = connect_by_http2(), *own = connect_by_http2(), *idle = connect_by_http2();
    open_renewing_streams(socket, GO_CLIENT NEEDS_LEADER);
    open_renewing_streams(own, OWN_CLIENT NEEDS_LEADER);
    set_unavailable();
    assert_true(has_received(socket, "GOAWAY"));
    assert_false(has_received(own, "GOAWAY") || has_received(idle, "GOAWAY"));

    socket = connect_by_http2();
    clients_wait(&fixture, 1);
    assert_true(is_parked(socket));
    clients_wait(&fixture, 1);
    assert_false(is_parked(socket));

    clients_wait(&fixture, 5);
    open_renewing_streams(socket, GO_CLIENT NEEDS_LEADER);
    clients_wait(&fixture, 1);
    assert_true(has_received(socket, "HEADERS 3 END_STREAM"));
    assert_false(has_received(socket, "GOAWAY"));
}

/* No check has shown that this client has another endpoint. */
static void expect_brief_parking(bool is_slow_at_first)
{
    set_shedding(false);
    struct client_socket *socket = connect_by_http2();
    open_renewing_streams(socket, GO_CLIENT NEEDS_LEADER);
    struct replog_current *current = (struct replog_current *)replog_current(fixture.node.replog);
    current->sheds = is_slow_at_first;
    set_unavailable();
    assert_true(has_received(socket, "GOAWAY"));

    socket = connect_by_http2();
    assert_true(is_parked(socket));
    current->unavailable = false;
    current->sheds = true;
    clients_wait(&fixture, 2);
    assert_false(is_parked(socket));
}

TEST_WITH(a_go_client_that_renews_is_parked_briefly_by_a_slow_member_too, begin, close_fixture)
{
    expect_brief_parking(true);
}

TEST_WITH(a_go_client_that_renews_returns_if_the_member_becomes_slow, begin, close_fixture)
{
    expect_brief_parking(false);
}

/* ---- pauses ---- */

/* Shedding allows for the pauses of a member, and so does the judgment of its disk. */
TEST(pauses_are_noticed_under_a_cpu_limit_with_the_usual_period)
{
    struct server_config config;
    struct sim_script script;
    sim_script_config(&config);
    config.member.election_timeout = TIME_NS_PER_S;
    sim_script_begin(&script, 1, &config, 3);
    sim_script_start_all(&script);
    assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));

    for (unsigned period = 0; period < 200; period++) {
        sim_world_pause(&script.world, 2, script.world.now + 90 * TIME_NS_PER_MS);
        sim_script_run(&script, 100 * TIME_NS_PER_MS);
        time_ns pause = replog_current(server_replog(script.cluster.nodes[2].server))->pause;
        if (period >= 40) assert_in_range(pause, 45 * TIME_NS_PER_MS, 100 * TIME_NS_PER_MS);
    }
    sim_script_end(&script);
}
