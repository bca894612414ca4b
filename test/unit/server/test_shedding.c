/* Which connections a slow member parks, if clients share an address. */
#include "../http/http2_frames.h"
#include "../unit.h"
#include "clients_fixture.h"
#include "server/connection.h"
#include "test/sim/sweeps/sim_script.h"

static struct clients_fixture fixture;

static int begin(void **state)
{
    (void)state;
    clients_open(&fixture, 64u * 1024 * 1024);
    ((struct replog_current *)replog_current(fixture.node.replog))->sheds = true;
    return 0;
}

static int finish(void **state)
{
    (void)state;
    clients_close(&fixture);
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

TEST_WITH(clients_that_come_back_are_parked_and_later_ones_are_not, begin, finish)
{
    struct client_socket *sockets[] = {connect_by_http2(), connect_by_http2()};
    for (size_t i = 0; i < 2; i++) show_other_endpoints(sockets[i], 1);
    for (size_t i = 0; i < 2; i++) sockets[i] = connect_by_http2();
    clients_wait(&fixture, 5);
    assert_false(is_parked(connect_by_http2()));
    clients_wait(&fixture, 1);
    assert_true(is_parked(sockets[0]) && is_parked(sockets[1]));
}

TEST_WITH(a_neighbor_that_connects_first_is_released, begin, finish)
{
    show_other_endpoints(connect_by_http2(), 1);
    struct client_socket *neighbor = connect_by_http2();
    connect_by_http2();
    clients_wait(&fixture, 1);
    assert_false(is_parked(neighbor));
}

TEST_WITH(clients_that_stay_away_end_the_parking_of_their_address, begin, finish)
{
    struct client_socket *posers[] = {connect_by_http2(), connect_by_http2(), connect_by_http2()};
    for (size_t i = 0; i < 2; i++) show_other_endpoints(posers[i], 1);
    struct client_socket *neighbor = connect_by_http2();
    clients_wait(&fixture, 5);
    assert_false(is_parked(neighbor));

    show_other_endpoints(posers[2], 1);
    assert_false(is_parked(connect_by_http2()));
}

TEST_WITH(an_unauthenticated_client_gets_nobody_parked, begin, finish)
{
    show_other_endpoints(connect_by_http2(), 0);
    assert_false(is_parked(connect_by_http2()));
}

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
