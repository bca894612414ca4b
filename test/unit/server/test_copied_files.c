/* Members of a simulated cluster start from files that were copied while they ran. The revision jumps if, and only if,
   those members are a quorum. */
#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "test/sim/sim_cluster.h"

/* No client writes, so only a jump gets the revision beyond this. */
#define FIRST_REVISION 1

static struct scene {
    struct sim_world world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_log_counts logged;
} * scene;

static void run_for(time_ns time)
{
    time_ns until = scene->world.now + time;
    while (sim_world_step(&scene->world, until)) {
        if (scene->cluster.checker.violated) fail_msg("%s", scene->cluster.checker.text);
    }
}

static void begin(unsigned node_count)
{
    scene = mem_alloc_zero(sizeof *scene);
    sim_world_init(&scene->world, 1);
    sim_net_init(&scene->network, &scene->world);
    struct server_config config;
    server_config_defaults(&config);
    config.member.election_timeout = 300 * TIME_NS_PER_MS;
    config.member.heartbeat_interval = 50 * TIME_NS_PER_MS;
    config.member.segment_bytes = 64 * 1024;
    sim_cluster_init(&scene->cluster, &scene->world, &scene->network, &config, node_count, &scene->logged);
    for (unsigned i = 0; i < node_count; i++) sim_cluster_start(&scene->cluster, i);
    run_for(3 * TIME_NS_PER_S);
}

static void end(void)
{
    sim_cluster_free(&scene->cluster);
    sim_net_free(&scene->network);
    sim_world_free(&scene->world);
    mem_free(scene);
}

/* Cuts the power of all nodes, and replaces the files of the first `copied_count` with copies. */
static void restart_with_copies(unsigned copied_count)
{
    struct sim_disk copy;
    sim_disk_init(&copy, &scene->world, SIM_NODES_MAX);
    for (unsigned i = 0; i < scene->cluster.node_count; i++) {
        sim_cluster_crash(&scene->cluster, i, true, 0);
        if (i >= copied_count) continue;
        sim_disk_copy(&copy, &scene->cluster.nodes[i].disk, false);
        sim_disk_copy(&scene->cluster.nodes[i].disk, &copy, false);
        sim_checker_corrupt(&scene->cluster.checker, i, 0, false);
    }
    sim_disk_free(&copy);
}

/* Waits until all members are healthy, and returns their revision. */
static store_revision settled_revision(void)
{
    run_for(5 * TIME_NS_PER_S);
    store_revision revision = store_current_revision(sim_node_store(&scene->cluster.nodes[0]));
    for (unsigned i = 0; i < scene->cluster.node_count; i++) {
        struct replog_status status;
        assert_true(sim_cluster_status(&scene->cluster, i, &status) && !status.recovering && status.raft.leader != 0);
        assert_int_equal(store_current_revision(sim_node_store(&scene->cluster.nodes[i])), revision);
    }
    return revision;
}

TEST(test_the_revision_jumps_if_the_copies_are_a_quorum)
{
    for (unsigned node_count = 1; node_count <= 5; node_count++) {
        for (unsigned copied_count = 0; copied_count <= node_count; copied_count++) {
            begin(node_count);
            restart_with_copies(copied_count);
            store_revision revision = settled_revision();
            assert_int_equal(revision > FIRST_REVISION, copied_count > node_count / 2);

            /* The copies are now these members' own files. */
            restart_with_copies(0);
            assert_int_equal(settled_revision(), revision);
            end();
        }
    }
}

/* Returns false if the member has settled before that operation of its disk. */
static bool survives_power_cut(unsigned node_count, unsigned copied_count, unsigned number, uint64_t operation)
{
    begin(node_count);
    restart_with_copies(copied_count);
    struct sim_node *node = &scene->cluster.nodes[number];
    node->disk.crash_at = node->disk.counters.operations + operation;

    /* All others lose their power at the same moment. */
    time_ns until = scene->world.now + 3 * TIME_NS_PER_S;
    while (node->disk.crash_at != 0 && !node->disk.dead && sim_world_step(&scene->world, until)) {}
    bool has_crashed = node->disk.crash_at == 0 || node->disk.dead;
    node->disk.crash_at = 0;
    restart_with_copies(0);

    assert_true(settled_revision() > FIRST_REVISION);
    end();
    return has_crashed;
}

/* The hardest cases are those in which one member that forgets its suspicion leaves no suspected quorum. */
TEST(test_no_power_cut_loses_the_jump)
{
    static const struct {
        unsigned node_count, copied_count;
    } cases[] = {{1, 1}, {2, 2}, {3, 2}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (unsigned number = 0; number < cases[i].copied_count; number++) {
            uint64_t operation = 1;
            while (survives_power_cut(cases[i].node_count, cases[i].copied_count, number, operation))
                operation += quick_step(i == 0 ? 1 : 3);
            assert_true(operation > 10);
        }
    }
}
