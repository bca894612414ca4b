/* A member lacks entries that the log no longer has, in a simulated cluster whose clients continue to write. */
#include "test/sim/sweeps/sim_script.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define KIB 1024u
#define LATE 2
#define KEYS 40u
#define WRITES_MAX 2000u
#define FAR (10 * TIME_NS_PER_MS)

static bool has_caught_up(const struct sim_script *script)
{
    struct replog_status late, leader;
    unsigned leading = sim_cluster_leader(&script->cluster);
    return leading != UINT_MAX && sim_cluster_status(&script->cluster, leading, &leader) &&
           sim_cluster_status(&script->cluster, LATE, &late) && late.raft.commit + 20 > leader.raft.commit;
}

static void it_catches_up_while_clients_write(void **state)
{
    (void)state;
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

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(it_catches_up_while_clients_write)};
    return cmocka_run_group_tests_name("catch_up", tests, NULL, NULL);
}
