#include "test/sim/faults/sim_panic.h"

#include "test/sim/faults/sim_faults.h"

#define STEP (100 * TIME_NS_PER_MS)
#define PATIENCE (60 * TIME_NS_PER_S)
#define SETTLING_TIME (15 * TIME_NS_PER_S)
#define RESTART_TIME (3 * TIME_NS_PER_S)
/* More disk operations than a fork takes, so that some forks don't crash. */
#define FORK_OPERATIONS_MAX 60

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

static void panic_require(struct panic *panic, enum sim_failure_class failure_class, bool holds, const char *otherwise)
{
    if (!holds) sim_checker_failed(&panic->cluster->checker, failure_class, "%s", otherwise);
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

/* Forks the node with `coracle recover --run`, or with --force-new-cluster, which is then never removed. */
static void panic_fork(struct panic *panic, unsigned number)
{
    struct sim_cluster *cluster = panic->cluster;
    struct sim_node *node = &cluster->nodes[number];
    if (cluster->config.member.force_new_cluster || random_chance(&panic->random, 400)) {
        panic_request(panic, number, panic->members & ~(1u << number));
        panic_require(panic, SIM_FAILURE_OUTAGE, panic_await_commands(panic, 1u << number) == 1,
                      "a member that is cut off can't fork");
    } else {
        node->has_force_flag = node->may_fork = true;
        sim_cluster_crash(cluster, number, true, 0);
        node->disk.crash_at = node->disk.counters.operations + random_between(&panic->random, 1, FORK_OPERATIONS_MAX);
    }
    panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "fork", 1u << number), "a fork doesn't serve");
    node->disk.crash_at = 0;
    panic_wait(panic, RESTART_TIME);
}

static void panic_restart(struct panic *panic, uint32_t nodes)
{
    FOR_EACH_NODE (i, nodes) sim_cluster_crash(panic->cluster, i, true, sim_up_to(&panic->random, RESTART_TIME));
}

static void require_obedience(struct panic *panic, uint32_t nodes)
{
    panic_wait(panic, SETTLING_TIME);
    sim_writer_start(panic->writer, "too-late", panic->cluster->nodes, nodes);
    panic_wait(panic, RESTART_TIME);
    panic_require(panic, SIM_FAILURE_DATA, !panic->writer->is_acknowledged,
                  "the members that a fork has removed still serve");
    sim_writer_stop(panic->writer);
    FOR_EACH_NODE (i, nodes) {
        const struct sim_node *node = &panic->cluster->nodes[i];
        panic_require(panic, SIM_FAILURE_LESSER, node->has_obeyed && sim_node_obstacle(node).reason == OBSTACLE_FORKED,
                      "a member doesn't report that a fork has removed it");
    }
}

static void fork_wrong_member(struct panic *panic)
{
    struct sim_cluster *cluster = panic->cluster;
    unsigned node = panic_pick(panic, panic->data_members);
    uint32_t alone = 1u << node, others = panic->members & ~alone;
    sim_cluster_exempt(cluster, SIM_EXEMPT_WRONG_FORK);
    panic_isolate(panic, alone, true);
    panic_wait(panic, SETTLING_TIME);
    panic_fork(panic, node);
    struct sim_writer forks_write = *panic->writer;
    panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "majority", others), "a majority doesn't serve");
    struct sim_writer majoritys_write = *panic->writer;

    sim_writer_start(panic->writer, "in-flight", cluster->nodes, others);
    panic_isolate(panic, alone, false);
    for (unsigned round = 0; round < 2; round++) {
        panic_restart(panic, panic->members & (uint32_t)random_below(&panic->random, 1u << SIM_NODES_MAX));
        require_obedience(panic, others);
    }
    panic_require(panic, SIM_FAILURE_DATA, !sim_writer_has_reached(&majoritys_write, &cluster->nodes[node]),
                  "a fork has a later write of the members that it has removed");
    if (random_chance(&panic->random, 500)) return;

    sim_world_note(cluster->world, node, "the operator undoes the fork");
    cluster->forked = NULL;
    cluster->nodes[node].stay_down = true;
    panic_restart(panic, panic->members);
    FOR_EACH_NODE (i, others & panic->data_members) {
        panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "undone", 1u << i),
                      "a member doesn't serve after a fork was undone");
        panic_require(panic, SIM_FAILURE_DATA,
                      sim_writer_has_reached(&majoritys_write, &cluster->nodes[i]) &&
                          !sim_writer_has_reached(&forks_write, &cluster->nodes[i]),
                      "a fork that was undone has changed the data of the others");
    }
}

static void renumber_members(struct panic *panic, struct sim_relocation *relocation)
{
    struct sim_cluster *cluster = panic->cluster;
    uint32_t behind = 1u << panic_pick(panic, panic->members);
    panic_isolate(panic, behind, true);
    panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "newest", ~behind), "a majority doesn't serve");
    struct sim_writer newest = *panic->writer;
    sim_relocation_renumber(relocation);
    panic_isolate(panic, behind, false);
    panic_wait(panic, SETTLING_TIME);
    if (sim_cluster_leader(cluster) < SIM_NODES_MAX) return; /* the old names' cached IP addresses still work */

    FOR_EACH_NODE (i, panic->members) {
        panic_require(panic, SIM_FAILURE_LESSER,
                      sim_node_obstacle(&cluster->nodes[i]).reason == OBSTACLE_ADDRESSES_CHANGED,
                      "a member doesn't report that the addresses have changed");
    }
    sim_cluster_exempt(cluster, SIM_EXEMPT_UNNOTICED_FORK);
    const struct sim_node *node = sim_nodes_newest(cluster->nodes, cluster->node_count);
    panic_fork(panic, node->number);
    panic_require(panic, SIM_FAILURE_DATA, sim_writer_has_reached(&newest, node),
                  "a fork of the newest member has lost a write");
}

static void interrupt_command(struct panic *panic, unsigned node, uint32_t gone)
{
    panic_request(panic, node, gone);
    panic_wait(panic, sim_up_to(&panic->random, 4 * panic->cluster->config.member.rpc_timeout));
    sim_recover_kill(&panic->op->commands[node]);
    if (random_chance(&panic->random, 500)) sim_cluster_crash(panic->cluster, node, false, 0);
    panic_wait(panic, SETTLING_TIME);
    panic_require(panic, SIM_FAILURE_DATA, sim_cluster_leader(panic->cluster) >= SIM_NODES_MAX,
                  "a killed `coracle recover` has acted");
}

static void recover_lost_majority(struct panic *panic)
{
    struct sim_cluster *cluster = panic->cluster;
    unsigned behind = panic_pick(panic, panic->data_members);
    uint32_t survivors = 1u << behind;
    if (__builtin_popcount(panic->members) > 3) {
        uint32_t witness = panic->members & ~panic->data_members;
        survivors |=
            witness != 0 && random_chance(&panic->random, 500) ? witness : 1u << panic_pick(panic, panic->members);
    }
    uint32_t gone = panic->members & ~survivors, ahead = survivors & ~(1u << behind);

    panic_isolate(panic, 1u << behind, ahead != 0);
    panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "newest", ~(1u << behind)), "a majority doesn't serve");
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
    panic_require(panic, SIM_FAILURE_DATA, count <= 1, "two survivors were recovered");
    panic_require(panic, SIM_FAILURE_OUTAGE, count == 1 || ahead != 0, "the only survivor can't be recovered");
    if (count == 0) {
        panic_require(panic, SIM_FAILURE_OUTAGE, sim_operator_recover(panic->op) == SIM_WAY_OUT_RECOVERY,
                      "no survivor can continue");
    }
    panic_wait(panic, SETTLING_TIME);
    cluster->nodes[behind].disk.capacity_bytes = 0;
    panic_require(panic, SIM_FAILURE_OUTAGE, cluster->forked != NULL, "`coracle recover` has made no fork");
    if (cluster->forked == NULL) return;

    panic_require(panic, SIM_FAILURE_OUTAGE, panic_write(panic, "afterward", 1u << cluster->forked->number),
                  "no write succeeds after `coracle recover`");
    /* A witness can't fork. Its newer entries are lost, but only after a rejection, and if --gone names it. */
    bool was_told = count == 0 && (ahead & panic->data_members) == 0;
    panic_require(panic, SIM_FAILURE_DATA, was_told || sim_writer_has_reached(&newest, cluster->forked),
                  "a recovery has lost a write that a survivor had");
}

bool sim_panic_run(struct sim_operator *op, struct sim_writer *writer, struct sim_relocation *relocation)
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
    uint64_t percent = random_below(&panic.random, 100);
    if (percent < 30) {
        fork_wrong_member(&panic);
    } else if (percent < 55) {
        renumber_members(&panic, relocation);
    } else {
        recover_lost_majority(&panic);
    }
    return true;
}
