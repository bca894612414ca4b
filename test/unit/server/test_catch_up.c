/* A member lacks entries that the log no longer has, in a simulated cluster whose clients continue to write. */
#include "test/sim/sweeps/sim_script.h"

#include <stdio.h>
#include <string.h>

#include "../quick.h"
#include "../unit.h"
#include "server/awaited_requests.h"

#define KIB 1024u
#define LATE 2
#define KEYS 40u
#define WRITES_MAX 2000u
#define FAR (10 * TIME_NS_PER_MS)
#define STEP (TIME_NS_PER_MS / 20)
#define COUNT_LOCALLY "{\"key\":\"AA==\",\"range_end\":\"AA==\",\"serializable\":true,\"count_only\":true}"

static bool has_caught_up(const struct sim_script *script)
{
    struct replog_status late, leader;
    unsigned leading = sim_cluster_leader(&script->cluster);
    return leading != UINT_MAX && sim_cluster_status(&script->cluster, leading, &leader) &&
           sim_cluster_status(&script->cluster, LATE, &late) && late.raft.commit + 20 > leader.raft.commit;
}

TEST(it_catches_up_while_clients_write)
{
    struct server_config config;
    sim_script_config(&config);
    config.member.segment_bytes = 256 * KIB;
    config.member.snapshot_log_bytes_min = 512 * KIB;
    config.member.snapshot_state_percent = 25;
    struct sim_script script;
    sim_script_begin(&script, 1, &config, 3);
    sim_script_start_all(&script);
    assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
    sim_cluster_crash(&script.cluster, LATE, false, 3600 * TIME_NS_PER_S);
    for (uint32_t i = 0; i < 3 * KEYS; i++) sim_script_put(&script, i % KEYS, 50 * KIB);
    assert_false(has_caught_up(&script));

    /* The connection is slow: while a snapshot is sent, clients write enough for the next one. */
    for (unsigned i = 0; i < LATE; i++) {
        time_ns end = script.world.now + 3600 * TIME_NS_PER_S;
        sim_net_clog(&script.network, i, LATE, FAR, end);
        sim_net_clog(&script.network, LATE, i, FAR, end);
    }
    sim_cluster_start(&script.cluster, LATE);
    uint32_t writes = 0;
    while (!has_caught_up(&script) && writes < WRITES_MAX) sim_script_put(&script, writes++ % KEYS, 50 * KIB);
    assert_true(writes < WRITES_MAX);
    assert_true(sim_script_settle(&script, true, 10 * TIME_NS_PER_S));
    if (!sim_script_check(&script)) fail_msg("%s", script.text);
    sim_script_end(&script);
}

static bool is_released(const struct sim_script *script)
{
    return replog_current(server_replog(script->cluster.nodes[LATE].server))->released;
}

/* Partitions a serving member until it needs a snapshot. Then runs until it has released its state. */
static void run_until_released(struct sim_script *script, uint64_t seed, struct server_config *config,
                               time_ns election_timeout)
{
    sim_script_config(config);
    config->member.log_tail_bytes = 0;
    config->member.election_timeout = election_timeout;
    sim_script_begin(script, seed, config, 3);
    sim_script_start_all(script);
    assert_true(sim_script_settle(script, true, 10 * TIME_NS_PER_S));
    assert_true(sim_script_put(script, 0, 100));
    for (unsigned i = 0; i < LATE; i++) {
        sim_net_block(&script->network, i, LATE, true);
        sim_net_block(&script->network, LATE, i, true);
        sim_net_reset(&script->network, i, LATE);
    }
    sim_script_run(script, election_timeout + TIME_NS_PER_S);
    sim_script_use_node(script, 0, true);
    for (uint32_t key = 0; key < KEYS; key++) assert_true(sim_script_put(script, key, 20 * KIB));
    for (unsigned i = 0; i < LATE; i++) assert_true(sim_script_snapshot(script, i));

    sim_script_use_node(script, LATE, true);
    sim_script_post(script, "/v3/kv/range", COUNT_LOCALLY);
    assert_int_equal(sim_script_await(script), 200); /* it serves its old state */
    sim_net_heal(&script->network);
    time_ns end = script->world.now + 30 * TIME_NS_PER_S;
    while (!is_released(script) && script->world.now < end) sim_script_run(script, STEP);
    assert_true(is_released(script));
}

TEST(a_read_waits_until_the_snapshot_is_loaded)
{
    struct server_config config;
    struct sim_script script;
    run_until_released(&script, 3, &config, 10 * TIME_NS_PER_S); /* so the member isn't unavailable yet */
    sim_script_post(&script, "/v3/kv/range", COUNT_LOCALLY);
    assert_int_equal(sim_script_await(&script), 200);
    char count[32];
    snprintf(count, sizeof count, "\"count\":\"%u\"", KEYS);
    assert_non_null(strstr((const char *)script.response.data, count));
    sim_script_end(&script);
}

TEST(a_member_that_has_been_away_for_long_rejects_the_read_of_a_client_that_retries)
{
    struct server_config config;
    struct sim_script script;
    run_until_released(&script, 1, &config, 200 * TIME_NS_PER_MS);
    sim_kv_client_set_user_agent(script.kv_client, "lua-resty-http/0.16.1");
    sim_script_post(&script, "/v3/kv/range", COUNT_LOCALLY);
    assert_int_equal(sim_script_await(&script), 503);
    sim_script_end(&script);
}

TEST(a_member_that_has_been_away_for_long_lets_an_unknown_client_wait)
{
    struct server_config config;
    struct sim_script script;
    run_until_released(&script, 1, &config, 200 * TIME_NS_PER_MS);
    sim_script_post(&script, "/v3/kv/range", COUNT_LOCALLY);
    assert_int_equal(sim_script_await(&script), 200);
    sim_script_end(&script);
}

static enum error last_error;

static void on_result(struct pending *pending, const struct kv_result *result)
{
    (void)pending;
    last_error = result->error;
}

static enum error accept_request(void *user, uint64_t number, const struct awaited_request *request)
{
    (void)user, (void)number, (void)request;
    return ERR_OK;
}

/* A call would read the store after a successful read barrier. Password checks and lease renewals don't read it. */
TEST(a_read_in_flight_fails)
{
    struct server_config config;
    struct sim_script script;
    run_until_released(&script, 1, &config, 200 * TIME_NS_PER_MS);
    const struct server *server = script.cluster.nodes[LATE].server;
    struct api api = {.replog = server_replog(server), .kv = (struct kv *)(uintptr_t)server_kv(server)};
    struct awaited_requests requests;
    awaited_requests_init(&requests, &api, accept_request, NULL);
    struct flow flow;
    flow_init(&flow);
    struct pending pending = {.flow = &flow, .on_result = on_result};

    awaited_requests_submit(&requests, &pending, &(struct awaited_request){.wait = API_READ});
    awaited_requests_complete(&requests, &(struct kv_result){.request = pending.number});
    assert_int_equal(last_error, ERR_TIMEOUT);
    awaited_requests_submit(&requests, &pending, &(struct awaited_request){.wait = API_CHECK_PASSWORD});
    awaited_requests_complete(&requests, &(struct kv_result){.request = pending.number});
    assert_int_equal(last_error, ERR_OK);
    awaited_requests_submit(&requests, &pending, &(struct awaited_request){.wait = API_LEASE_RENEW});
    awaited_requests_complete(&requests, &(struct kv_result){.request = pending.number});
    assert_int_equal(last_error, ERR_OK);
    awaited_requests_free(&requests);
    sim_script_end(&script);
}

/* The power fails at each disk operation from the release to the end of the installation. */
TEST(a_crash_without_a_state_loses_nothing)
{
    uint64_t operations = 0;
    for (bool crashed = true; crashed; operations += quick_step(3)) {
        struct server_config config;
        struct sim_script script;
        run_until_released(&script, 1 + operations, &config, 200 * TIME_NS_PER_MS);
        struct sim_node *late = &script.cluster.nodes[LATE];
        late->disk.crash_at = late->disk.counters.operations + 1 + operations;
        while (late->state == SIM_NODE_UP && is_released(&script)) sim_script_run(&script, STEP);
        crashed = late->state != SIM_NODE_UP;
        late->disk.crash_at = 0;
        assert_true(sim_script_settle(&script, true, 30 * TIME_NS_PER_S));
        const char *warnings = buffer_string(&script.said[LATE]);
        if (strstr(warnings, "recovering") != NULL || strstr(warnings, "quarantined") != NULL) fail_msg("%s", warnings);
        if (!sim_script_check(&script)) fail_msg("%s", script.text);
        sim_script_end(&script);
    }
    assert_true(operations > 4);
}

/* All nodes lose power at some disk operation of their first start, while an anonymous client tries to write. */
TEST(a_cluster_with_a_root_password_is_never_open)
{
    struct server_config config;
    sim_script_config(&config);
    config.root_password = "secret";
    for (uint64_t seed = 1; seed <= 15; seed++) {
        struct sim_script script;
        sim_script_begin(&script, seed, &config, 3);
        sim_script_crash_at(&script, (unsigned)(seed % 3), 4 * seed, true);
        sim_script_start_all(&script);
        int status = 0;
        for (unsigned attempt = 0; attempt < 20 && status != 401; attempt++) {
            sim_script_post(&script, "/v1/data", "{\"k\":\"intruder\",\"v\":\"here\"}");
            status = sim_script_await(&script);
        }
        assert_int_equal(status, 401);

        sim_script_run(&script, 5 * TIME_NS_PER_S); /* a node whose log is still empty would count as settled */
        assert_true(sim_script_settle(&script, true, 30 * TIME_NS_PER_S));
        for (unsigned i = 0; i < 3; i++) {
            const struct kv *kv = server_kv(script.cluster.nodes[i].server);
            assert_int_equal(store_key_count(kv_store(kv)), 0);
            assert_true(kv_users(kv)->enabled);
            assert_int_equal(kv_users(kv)->revision, 2); /* only one member's proposal took effect */
        }
        sim_script_end(&script);
    }
}

static enum error fail_to_hash(struct passwords *passwords, const struct password_request *request)
{
    (void)passwords, (void)request;
    return ERR_INTERNAL;
}

/* The node serves no data until authentication is on, so it must not give up. */
TEST(enabling_authentication_is_retried)
{
    struct server_config config;
    sim_script_config(&config);
    config.root_password = "secret";
    struct sim_script script;
    sim_script_begin(&script, 1, &config, 1);
    struct sim_node *node = &script.cluster.nodes[0];
    const struct passwords_operations *working = node->passwords.port.operations, failing = {.submit = fail_to_hash};
    node->passwords.port.operations = &failing;
    sim_script_start_all(&script);
    sim_script_run(&script, 3 * TIME_NS_PER_S);
    assert_false(kv_users(server_kv(node->server))->enabled);

    node->passwords.port.operations = working;
    sim_script_run(&script, 3 * TIME_NS_PER_S);
    assert_true(kv_users(server_kv(node->server))->enabled);
    sim_script_end(&script);
}
