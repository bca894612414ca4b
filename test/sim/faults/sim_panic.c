#include "test/sim/faults/sim_panic.h"

#include "test/sim/faults/sim_faults.h"

#define STEP (100 * TIME_NS_PER_MS)
#define PATIENCE (60 * TIME_NS_PER_S)
#define SETTLING_TIME (15 * TIME_NS_PER_S)

/* Sets of nodes have one bit for each. */
struct panic {
    struct sim_cluster *cluster;
    struct sim_operator *op;
    struct sim_writer *writer;
    struct random random;
    uint32_t members, data_members;
};

#define FOR_EACH_NODE(i, set)                                                                                          \
    for (unsigned i = 0; i < SIM_NODES_MAX; i++)                                                                       \
        if ((set) >> i & 1)

static void panic_wait(struct panic *panic, time_ns duration)
{
    struct sim_world *world = panic->cluster->world;
    time_ns until = world->now + duration;
    while (!panic->cluster->checker.violated && sim_world_step(world, until)) continue;
}

static void panic_require(struct panic *panic, bool holds, const char *otherwise)
{
    if (!holds) sim_checker_violated(&panic->cluster->checker, "%s", otherwise);
}

static unsigned panic_pick(struct panic *panic, uint32_t set)
{
    for (;;) {
        unsigned node = (unsigned)random_below(&panic->random, SIM_NODES_MAX);
        if (set >> node & 1) return node;
    }
}

static bool panic_write(struct panic *panic, const char *key, uint32_t through)
{
    sim_writer_start(panic->writer, key, panic->cluster->nodes, through & panic->data_members);
    for (time_ns waited = 0; waited < PATIENCE && !panic->writer->is_acknowledged; waited += STEP)
        panic_wait(panic, STEP);
    sim_writer_stop(panic->writer);
    return panic->writer->is_acknowledged;
}

static void panic_isolate(struct panic *panic, uint32_t nodes, bool is_cut_off)
{
    FOR_EACH_NODE (i, nodes) {
        FOR_EACH_NODE (j, panic->members & ~nodes) {
            sim_net_block(panic->cluster->network, i, j, is_cut_off);
            sim_net_block(panic->cluster->network, j, i, is_cut_off);
        }
    }
}

static void panic_request(struct panic *panic, unsigned node, uint32_t gone)
{
    struct buffer names = {0};
    FOR_EACH_NODE (i, gone)
        buffer_append_format(&names, "%016llx,", (unsigned long long)panic->cluster->checker.nodes[i].self);
    sim_recover_start(&panic->op->commands[node], buffer_string(&names));
    buffer_free(&names);
}

/* Waits for the commands on these nodes, and returns how many have succeeded. */
static unsigned panic_await_commands(struct panic *panic, uint32_t nodes)
{
    unsigned count = 0;
    FOR_EACH_NODE (i, nodes) {
        struct sim_recover *command = &panic->op->commands[i];
        for (time_ns waited = 0; waited < PATIENCE && sim_recover_is_running(command); waited += STEP)
            panic_wait(panic, STEP);
        sim_recover_kill(command);
        count += sim_recover_has_succeeded(command);
    }
    return count;
}

static void require_split(struct panic *panic, uint32_t recovered)
{
    panic_wait(panic, SETTLING_TIME);
    FOR_EACH_NODE (i, panic->members) {
        const struct sim_node *node = &panic->cluster->nodes[i];
        panic_require(panic, node->state == SIM_NODE_UP, "a recovered member has stopped a serving majority");
        panic_require(panic, sim_node_obstacle(node).reason == OBSTACLE_SPLIT, "a node doesn't report the split");
    }
    panic_require(panic, panic_write(panic, "original", ~recovered), "the original side of a split doesn't serve");
    panic_require(panic, panic_write(panic, "recovered", recovered), "the recovered side of a split doesn't serve");
}

static void recover_wrong_side(struct panic *panic)
{
    unsigned node = panic_pick(panic, panic->data_members);
    uint32_t alone = 1u << node, others = panic->members & ~alone;
    sim_cluster_exempt(panic->cluster, SIM_EXEMPT_SPLIT);
    panic_isolate(panic, alone, true);
    panic_require(panic, panic_write(panic, "majority", others), "a majority doesn't serve");
    panic_wait(panic, SETTLING_TIME);
    panic_request(panic, node, others);
    panic_require(panic, panic_await_commands(panic, alone) == 1, "a member that is cut off can't be recovered");

    /* A member that restarts as the network heals hears of the recovery before it serves, and may take the quorum. */
    panic_wait(panic, 2 * TIME_NS_PER_S);
    if (random_chance(&panic->random, 700))
        sim_cluster_crash(panic->cluster, panic_pick(panic, others), true,
                          sim_up_to(&panic->random, 5 * TIME_NS_PER_S));
    panic_isolate(panic, alone, false);
    require_split(panic, alone);
    FOR_EACH_NODE (i, panic->members) {
        if (random_chance(&panic->random, 700))
            sim_cluster_crash(panic->cluster, i, true, sim_up_to(&panic->random, 5 * TIME_NS_PER_S));
    }
    require_split(panic, alone);
}

static void interrupt_command(struct panic *panic, unsigned node, uint32_t gone)
{
    panic_request(panic, node, gone);
    panic_wait(panic, sim_up_to(&panic->random, 4 * panic->cluster->config.member.rpc_timeout));
    sim_recover_kill(&panic->op->commands[node]);
    if (random_chance(&panic->random, 500)) sim_cluster_crash(panic->cluster, node, false, 0);
    panic_wait(panic, SETTLING_TIME);
    panic_require(panic, sim_cluster_leader(panic->cluster) >= SIM_NODES_MAX, "a killed `coracle recover` has acted");
}

static void recover_lost_majority(struct panic *panic)
{
    struct sim_cluster *cluster = panic->cluster;
    unsigned behind = panic_pick(panic, panic->data_members);
    uint32_t survivors = 1u << behind;
    if (__builtin_popcount(panic->members) > 3) {
        uint32_t witness = panic->members & ~panic->data_members;
        survivors |=
            witness != 0 && random_chance(&panic->random, 700) ? witness : 1u << panic_pick(panic, panic->members);
    }
    uint32_t gone = panic->members & ~survivors, ahead = survivors & ~(1u << behind);

    panic_isolate(panic, 1u << behind, ahead != 0);
    panic_require(panic, panic_write(panic, "newest", ~(1u << behind)), "a majority doesn't serve");
    struct sim_writer newest = *panic->writer;
    panic_wait(panic, SETTLING_TIME);
    FOR_EACH_NODE (i, gone) {
        cluster->nodes[i].stay_down = true;
        sim_cluster_crash(cluster, i, true, 0);
    }
    panic_wait(panic, SETTLING_TIME); /* or a surviving leader would still send its entries */
    panic_isolate(panic, 1u << behind, false);
    interrupt_command(panic, panic_pick(panic, survivors), gone);

    uint32_t tried = 1u << panic_pick(panic, survivors);
    tried |= 1u << panic_pick(panic, survivors);
    FOR_EACH_NODE (i, tried) {
        struct sim_disk *disk = &cluster->nodes[i].disk;
        panic_request(panic, i, gone);
        if (ahead == 0 && random_chance(&panic->random, 500)) disk->capacity_bytes = sim_disk_used_bytes(disk);
        panic_wait(panic, sim_up_to(&panic->random, 3 * TIME_NS_PER_S));
    }
    unsigned count = panic_await_commands(panic, tried);
    panic_require(panic, count <= 1, "two survivors were recovered");
    panic_require(panic, count == 1 || ahead != 0, "the only survivor can't be recovered");
    cluster->nodes[behind].disk.capacity_bytes = 0;
    if (count == 0)
        panic_require(panic, sim_operator_recover(panic->op) == SIM_WAY_OUT_RECOVERY, "no survivor can continue");

    panic_require(panic, panic_write(panic, "afterward", 1u << behind), "no write succeeds after `coracle recover`");
    panic_require(panic, sim_writer_has_reached(&newest, &cluster->nodes[behind]),
                  "a recovery has lost a write that a survivor had");
}

bool sim_panic_run(struct sim_operator *op, struct sim_writer *writer)
{
    struct sim_cluster *cluster = op->cluster;
    struct panic panic = {.cluster = cluster, .op = op, .writer = writer};
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct configured_member *entry = sim_cluster_entry(cluster, i);
        struct replog_status status;
        if (entry == NULL || entry->role != MEMBER_VOTER || !sim_cluster_status(cluster, i, &status)) continue;
        /* A restart may reveal corruption, and then it is another story. */
        if (status.raft.recovering || cluster->nodes[i].was_corrupted) continue;
        panic.members |= 1u << i;
        panic.data_members |= (uint32_t)!entry->witness << i;
    }
    uint32_t count = (uint32_t)__builtin_popcount(panic.members);
    if (count < 3 || count != sim_cluster_members(cluster)->count) return false;

    sim_world_random(cluster->world, "panic", 0, &panic.random);
    sim_world_note(cluster->world, SIM_NO_PROCESS, "fault: %s", sim_fault_text(SIM_FAULT_PANIC));
    (random_chance(&panic.random, 400) ? recover_wrong_side : recover_lost_majority)(&panic);
    return true;
}
