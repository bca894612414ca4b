/* The fault budget limits how many members are corrupt at a time, keeps corruption detectable, and tracks when a member
   has recovered. */
// suite: nightly
#include "test/sim/faults/sim_fault_budget.h"

#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "replog/files/raft_state.h"
#include "replog/log/wal_format.h"
#include "test/sim/clients/sim_workload.h"
#include "test/sim/ports/sim_corruption.h"

#define STATE "/data/state"

static struct sim_world world;
static struct sim_net network;
static struct sim_cluster cluster;
static struct sim_workload workload;
static struct sim_fault_budget budget;

static void set_up(uint64_t seed, unsigned node_count)
{
    struct server_config config;
    struct client_endpoint endpoints[SIM_NODES_MAX];
    static const struct sim_workload_options load = {.client_count = 3,
                                                     .rate = 200,
                                                     .put_weight = 1,
                                                     .window_keys = 5,
                                                     .operations_per_key = 50,
                                                     .value_bytes_max = 1000,
                                                     .timeout = 2 * TIME_NS_PER_S};
    server_config_defaults(&config);
    config.member.election_timeout = 200 * TIME_NS_PER_MS;
    config.member.heartbeat_interval = 20 * TIME_NS_PER_MS;
    config.member.segment_bytes = 1024 * 1024;
    sim_world_init(&world, seed);
    sim_net_init(&network, &world);
    sim_cluster_init(&cluster, &world, &network, &config, node_count, NULL);
    for (unsigned i = 0; i < node_count; i++) {
        snprintf(endpoints[i].host, sizeof endpoints[i].host, "node-%u", i + 1);
        endpoints[i].port = SIM_API_PORT;
    }
    sim_workload_init(&workload, &world, &network, &load, endpoints, node_count);
    sim_budget_init(&budget, &cluster);
    for (unsigned i = 0; i < node_count; i++) sim_cluster_start(&cluster, i);
    sim_workload_run(&workload);
}

static void tear_down(void)
{
    assert_false(workload.violated);
    sim_world_cancel(&world, &budget.poll);
    sim_budget_free(&budget);
    sim_cluster_free(&cluster);
    sim_workload_free(&workload);
    sim_net_free(&network);
    sim_world_free(&world);
}

static void run_for(time_ns duration)
{
    time_ns until = world.now + duration;
    while (sim_world_step(&world, until)) {
        if (cluster.checker.violated) fail_msg("%s", cluster.checker.text);
    }
}

static bool corrupt_state_is_rejected(unsigned node)
{
    uint64_t rejected = budget.rejected;
    bool done = sim_budget_corrupt(&budget, node, SIM_CORRUPTION_STATE);
    assert_int_equal(budget.rejected, rejected + !done);
    return !done;
}

static void restart(unsigned node, bool power_loss)
{
    sim_cluster_crash(&cluster, node, power_loss, TIME_NS_PER_MS);
    run_for(2 * TIME_NS_PER_MS);
    assert_int_equal(cluster.nodes[node].state, SIM_NODE_UP);
}

TEST(test_there_is_no_corruption_before_bootstrap)
{
    set_up(1, 3);
    for (unsigned kind = 0; kind < SIM_CORRUPTION_COUNT; kind++) {
        assert_false(sim_budget_corrupt(&budget, 0, (enum sim_corruption)kind));
        assert_int_equal(budget.counts[kind], 0);
    }
    assert_false(sim_budget_wipe(&budget, 0, 0));
    assert_int_equal(budget.rejected, SIM_CORRUPTION_COUNT + 1);
    run_for(5 * TIME_NS_PER_S);
    assert_true(workload.puts_done > 50 && budget.repaired == 0);
    tear_down();
}

/* The limit is one suspect of three members, two of five, and none of one or two. */
TEST(test_a_minority_may_be_suspect)
{
    for (unsigned count = 1; count <= 5; count++) {
        set_up(count, count);
        run_for(5 * TIME_NS_PER_S);
        unsigned limit = (count - 1) / 2;
        for (unsigned i = 0; i < count; i++) assert_int_equal(corrupt_state_is_rejected(i), i >= limit);
        if (limit > 0) assert_false(corrupt_state_is_rejected(0)); /* a suspect member may be corrupted further */
        assert_int_equal(sim_budget_remaining(&budget), 0);
        tear_down();
    }
}

/* A corrupt node reports ready before it has read the corrupt data, and before the end of its recovery is durable. */
TEST(test_readiness_is_trusted_only_after_a_wipe)
{
    set_up(3, 3);
    run_for(5 * TIME_NS_PER_S);
    assert_false(corrupt_state_is_rejected(0));
    assert_true(sim_budget_trust_readiness(&budget, 0));
    assert_true(corrupt_state_is_rejected(1));
    restart(0, true);
    while (!sim_budget_trust_readiness(&budget, 0)) run_for(TIME_NS_PER_MS);
    assert_true(corrupt_state_is_rejected(1));

    assert_true(sim_budget_wipe(&budget, 0, TIME_NS_PER_MS));
    while (!sim_budget_trust_readiness(&budget, 0)) run_for(TIME_NS_PER_MS);
    assert_false(corrupt_state_is_rejected(1));
    tear_down();
}

/* A member is suspect until it has restarted, recovered, and then written something. After that, another member may be
   corrupted. */
TEST(test_a_member_becomes_healthy)
{
    set_up(3, 3);
    run_for(5 * TIME_NS_PER_S);
    assert_int_equal(sim_budget_remaining(&budget), 1);
    assert_false(corrupt_state_is_rejected(0));
    run_for(2 * TIME_NS_PER_S);
    assert_true(corrupt_state_is_rejected(1)); /* the member still runs, and hasn't noticed the corruption */
    restart(0, false);
    assert_true(corrupt_state_is_rejected(1));
    run_for(5 * TIME_NS_PER_S);
    assert_int_equal(budget.repaired, 1);
    assert_int_equal(sim_budget_remaining(&budget), 1);
    assert_false(corrupt_state_is_rejected(1));
    tear_down();
}

TEST(test_disks_are_wiped_one_at_a_time)
{
    set_up(4, 5);
    run_for(5 * TIME_NS_PER_S);
    assert_true(sim_budget_wipe(&budget, 0, TIME_NS_PER_S));
    assert_int_equal(sim_disk_used_bytes(&cluster.nodes[0].disk), 0);
    assert_false(sim_budget_wipe(&budget, 1, TIME_NS_PER_S));
    run_for(6 * TIME_NS_PER_S);
    assert_int_equal(budget.repaired, 1);
    struct replog_status status;
    assert_true(sim_cluster_status(&cluster, 0, &status) && !status.raft.recovering);
    assert_true(sim_budget_wipe(&budget, 1, TIME_NS_PER_S));
    tear_down();
}

/* Finds out if the last batch of a node's log is still complete on the device. */
struct last_batch {
    const struct sim_disk *disk;
    uint64_t log_id;
    unsigned whole; /* 1 if the last segment in use ends with a complete batch */
};

static void inspect_segment(void *user, const char *path)
{
    struct last_batch *last = user;
    struct wal_file file;
    const char *name = strrchr(path, '/') + 1;
    if (!wal_segment_name_parse(name, &file)) return;
    uint64_t sectors = sim_corruption_sectors(last->disk, path);
    unsigned blocks = 0, of = 0;
    bool used = false;
    for (uint64_t sector = WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES; sector < sectors; sector++) {
        uint8_t block[WAL_BLOCK_BYTES];
        struct wal_block_header header;
        sim_corruption_read(last->disk, path, sector, block);
        if (wal_block_verify(last->log_id, file, (uint32_t)sector, block, &header) != WAL_BLOCK_GOOD) continue;
        if (header.number == 0) blocks = 0;
        used = true;
        of = header.count;
        blocks++;
    }
    if (used) last->whole = blocks == of;
}

/* However many sectors are zeroed, the last batch stays. Otherwise the member would think that the entries were never
   written. */
TEST(test_zeroed_sectors_leave_evidence)
{
    uint64_t zeroed = 0;
    for (uint64_t seed = 1; seed <= 10; seed += quick_step(4)) {
        set_up(seed, 3);
        run_for(3 * TIME_NS_PER_S);
        struct sim_node *node = &cluster.nodes[seed % 3];
        uint8_t slot[2 * SLOT_BYTES];
        struct raft_state saved;
        uint64_t generation;
        char corruption[SLOT_CORRUPTION_BYTES];
        assert_int_equal(sim_disk_read_durable(&node->disk, STATE, 0, slot, sizeof slot), sizeof slot);
        assert_int_equal(raft_state_decode(bytes_of(slot, sizeof slot), &saved, &generation, corruption), ERR_OK);
        sim_cluster_crash(&cluster, node->number, true, TIME_NS_PER_S);
        for (unsigned i = 0; i < 300; i++) sim_budget_corrupt(&budget, node->number, SIM_CORRUPTION_ZERO);
        zeroed += budget.counts[SIM_CORRUPTION_ZERO];
        struct last_batch last = {.disk = &node->disk, .log_id = saved.log_id};
        sim_disk_each_file(&node->disk, "/data/log/", inspect_segment, &last);
        assert_int_equal(last.whole, 1);
        run_for(10 * TIME_NS_PER_S); /* the checker verifies that the node detects its loss */
        assert_int_equal(budget.repaired, 1);
        tear_down();
    }
    assert_true(zeroed > 500 / quick_step(3));
}

/* Only one slot of the raft state may be corrupted. The corruption must not leave an older save than the one that
   others rely on. */
TEST(test_one_slot_of_the_raft_state_is_always_good)
{
    set_up(6, 3);
    run_for(3 * TIME_NS_PER_S);
    struct sim_disk *disk = &cluster.nodes[0].disk;
    uint8_t before[2 * SLOT_BYTES], after[2 * SLOT_BYTES];
    sim_disk_read_durable(disk, STATE, 0, before, sizeof before);
    for (unsigned i = 0; i < 600; i++) {
        static const enum sim_corruption kinds[] = {SIM_CORRUPTION_FLIP, SIM_CORRUPTION_ZERO, SIM_CORRUPTION_MISPLACED};
        sim_budget_corrupt(&budget, 0, kinds[i % 3]);
    }
    sim_disk_read_durable(disk, STATE, 0, after, sizeof after);
    bool first = memcmp(before, after, SLOT_BYTES) == 0;
    bool second = memcmp(before + SLOT_BYTES, after + SLOT_BYTES, SLOT_BYTES) == 0;
    assert_true(first != second);
    tear_down();
}

/* Each kind of corruption has an effect, and the cluster recovers from it. */
TEST(test_every_kind_is_survived)
{
    for (unsigned kind = 0; kind < SIM_CORRUPTION_COUNT; kind++) {
        set_up(100 + kind, 3);
        run_for(3 * TIME_NS_PER_S);
        unsigned node = kind % 3;
        for (unsigned i = 0; i < 5; i++) assert_true(sim_budget_corrupt(&budget, node, (enum sim_corruption)kind));
        assert_int_equal(budget.counts[kind], 5);
        do run_for(TIME_NS_PER_S);
        while (budget.nodes[node].lose_armed); /* a sync that can lose data is still to come */
        /* The budget trusts a node only after a start that follows the fault. But a read may go wrong in the start. */
        do {
            sim_cluster_crash(&cluster, node, true, TIME_NS_PER_MS);
            run_for(10 * TIME_NS_PER_S);
        } while (kind == SIM_CORRUPTION_MISREAD && budget.nodes[node].starts == cluster.nodes[node].starts);
        struct replog_status status;
        assert_true(sim_cluster_status(&cluster, node, &status) && !status.raft.recovering);
        assert_int_equal(sim_budget_remaining(&budget), 1);
        tear_down();
    }
}

/* All copies are corrupt. No node serves wrong data, and each node that doesn't take part logs the reason. */
TEST(test_an_all_corrupt_cluster_names_the_corrupt_files)
{
    unsigned halted = 0;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        set_up(seed, seed % 2 == 0 ? 3 : 1);
        run_for(3 * TIME_NS_PER_S);
        sim_budget_corrupt_all(&budget);
        run_for(10 * TIME_NS_PER_S);
        for (unsigned i = 0; i < cluster.node_count; i++) {
            struct replog_status status;
            if (sim_cluster_status(&cluster, i, &status) && !status.raft.recovering) continue;
            halted++;
            assert_true(strlen(sim_budget_halt_reason(&budget, i)) > 0);
        }
        tear_down();
    }
    assert_true(halted > 3);
}

/* A node with an empty disk has no corrupt file to report. The node logs the members that it waits for, because they
   have lost their knowledge of the cluster. A member that still has it admits no new key without a leader, and
   reports the loss itself. */
TEST(test_an_empty_member_of_an_all_corrupt_cluster_names_missing_members)
{
    unsigned waiting = 0;
    for (uint64_t seed = 1; seed <= 20; seed += quick_step(3)) {
        set_up(seed, 3);
        run_for(3 * TIME_NS_PER_S);
        assert_true(sim_budget_wipe(&budget, 2, TIME_NS_PER_MS));
        sim_budget_corrupt_all(&budget);
        run_for(20 * TIME_NS_PER_S);
        if (cluster.nodes[2].state == SIM_NODE_UP && server_replog(cluster.nodes[2].server) == NULL) {
            struct obstacle obstacle = sim_node_obstacle(&cluster.nodes[2]);
            if (obstacle.reason == OBSTACLE_NO_CREDENTIAL) {
                assert_true(sim_node_obstacle(&cluster.nodes[0]).reason == OBSTACLE_DATA_LOST ||
                            sim_node_obstacle(&cluster.nodes[1]).reason == OBSTACLE_DATA_LOST);
            } else {
                waiting++;
                assert_true(strstr(obstacle.missing, "node-1") != NULL || strstr(obstacle.missing, "node-2") != NULL);
            }
        }
        tear_down();
    }
    assert_true(waiting > 0);
}

static uint64_t trace_of(uint64_t seed)
{
    set_up(seed, 3);
    run_for(2 * TIME_NS_PER_S);
    for (unsigned kind = 0; kind < SIM_CORRUPTION_COUNT; kind++)
        sim_budget_corrupt(&budget, 1, (enum sim_corruption)kind);
    sim_cluster_crash(&cluster, 1, true, TIME_NS_PER_MS);
    run_for(5 * TIME_NS_PER_S);
    uint64_t hash = world.trace_hash;
    tear_down();
    return hash;
}

TEST(test_corruption_follows_from_the_seed)
{
    assert_true(trace_of(7) == trace_of(7));
    assert_true(trace_of(7) != trace_of(8));
}
