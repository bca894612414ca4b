#include "test/sim/faults/sim_nemesis.h"

#include <sys/param.h>

#include "base/check.h"

#define DOWN_NS_MAX (3 * TIME_NS_PER_S)
#define ABSENCE_NS_MAX (15 * TIME_NS_PER_S)
#define HEAL_NS_MAX (4 * TIME_NS_PER_S)
#define PAUSE_NS_MAX (3 * TIME_NS_PER_S)
#define JUMP_NS_MAX (3600 * TIME_NS_PER_S)
#define JUMP_NS_FAR ((time_ns)20 * 365 * 86400 * TIME_NS_PER_S)
#define STALL_NS_MAX (1500 * TIME_NS_PER_MS)
#define SLOW_NS_MAX (20 * TIME_NS_PER_S)
#define BURST_NS_MAX (6 * TIME_NS_PER_S)
/* The most disk operations until the injected fault. */
#define OPERATIONS_AHEAD_MAX 40
/* Share of seeds whose last fault corrupts all replicas. */
#define CORRUPT_ALL_PER_MILLE 30
/* Share of the other seeds whose last fault destroys the disks of a majority. */
#define LOST_MAJORITY_PER_MILLE 80
/* Both shares for narrow seeds, if the mix of faults is a short list that has the ending. */
#define NAMED_ENDING_PER_MILLE 400
/* The range of the number of kinds in a narrow seed, and the fewest faults that it injects on average. */
#define NARROW_KINDS_MIN 2u
#define NARROW_KINDS_MAX 16u
#define NARROW_FAULTS_MIN 10
/* Share of seeds that focus on one kind of scenario. */
#define FOCUS_PER_MILLE 250
/* Share of seeds in which all members may be corrupted at the same time. */
#define UNLIMITED_BUDGET_PER_MILLE 60

static time_ns up_to(struct sim_nemesis *nemesis, time_ns limit)
{
    return sim_up_to(&nemesis->random, limit);
}

static unsigned any_node(struct sim_nemesis *nemesis)
{
    return (unsigned)random_below(&nemesis->random, nemesis->cluster->node_count);
}

/* Returns the leader in half of the cases, otherwise any node. */
static unsigned pick_victim(struct sim_nemesis *nemesis)
{
    unsigned leader = sim_cluster_leader(nemesis->cluster);
    return leader < nemesis->cluster->node_count && random_chance(&nemesis->random, 500) ? leader : any_node(nemesis);
}

static void heal_later(struct sim_nemesis *nemesis)
{
    struct sim_world *world = nemesis->cluster->world;
    if (!sim_event_scheduled(&nemesis->heal)) {
        sim_world_schedule(world, &nemesis->heal, world->now + up_to(nemesis, HEAL_NS_MAX));
    }
}

/* Returns the other end of a link for a fault: a node or a client. */
static unsigned any_host(struct sim_nemesis *nemesis)
{
    unsigned clients = nemesis->workload->options.client_count;
    unsigned choice = (unsigned)random_below(&nemesis->random, nemesis->cluster->node_count + clients);
    unsigned count = nemesis->cluster->node_count;
    return choice < count ? choice : SIM_NODES_MAX + (choice - count);
}

static void block_both(struct sim_nemesis *nemesis, unsigned a, unsigned b)
{
    sim_net_block(nemesis->network, a, b, true);
    sim_net_block(nemesis->network, b, a, true);
}

/* ---- the network ---- */

/* Splits the nodes into two groups. The link between them fails in both directions, or in one. */
static void inject_partition(struct sim_nemesis *nemesis)
{
    struct random *random = &nemesis->random;
    unsigned count = nemesis->cluster->node_count;
    unsigned group = (unsigned)random_between(random, 1, (1u << count) - 2);
    bool one_way = random_chance(random, 200);
    for (unsigned from = 0; from < count; from++) {
        for (unsigned to = 0; to < count; to++) {
            if ((group >> from & 1) == (group >> to & 1)) continue;
            if (!one_way || (group >> from & 1)) sim_net_block(nemesis->network, from, to, true);
        }
    }
    heal_later(nemesis);
}

static void clog_all(struct sim_nemesis *nemesis)
{
    unsigned count = nemesis->cluster->node_count;
    time_ns now = nemesis->cluster->world->now;
    for (unsigned from = 0; from < count; from++) {
        for (unsigned to = 0; to < count; to++) {
            sim_net_clog(nemesis->network, from, to, up_to(nemesis, TIME_NS_PER_S), now + up_to(nemesis, HEAL_NS_MAX));
        }
    }
}

static void inject_half_open(struct sim_nemesis *nemesis, unsigned node)
{
    struct random *random = &nemesis->random;
    unsigned hosts = (unsigned)random_between(random, 1, 4);
    unsigned per_mille = random_chance(random, 300) ? 1000 : 400;
    for (unsigned i = 0; i < hosts; i++) sim_net_half_open(nemesis->network, node, any_host(nemesis), per_mille);
}

static void inject_hang(struct sim_nemesis *nemesis, unsigned node)
{
    time_ns until = nemesis->cluster->world->now + up_to(nemesis, HEAL_NS_MAX);
    for (unsigned i = 0; i < SIM_HOSTS_MAX; i++) {
        if (random_chance(&nemesis->random, 700)) sim_net_hang(nemesis->network, i, node, until);
    }
    /* Reset some connections to force reconnects. */
    for (unsigned i = 0; i < SIM_HOSTS_MAX; i++) {
        if (random_chance(&nemesis->random, 300)) sim_net_reset(nemesis->network, node, i);
    }
}

static void inject_dns_outage(struct sim_nemesis *nemesis, unsigned node)
{
    enum sim_resolver resolver = (enum sim_resolver)random_between(&nemesis->random, SIM_DNS_FAILS, SIM_DNS_SLOW);
    bool hits_all = random_chance(&nemesis->random, 500);
    for (unsigned i = 0; i < SIM_HOSTS_MAX; i++) {
        if (i == node || hits_all) nemesis->network->hosts[i].resolver = resolver;
        if (random_chance(&nemesis->random, 500)) sim_net_reset(nemesis->network, node, i);
    }
    heal_later(nemesis);
}

static void inject_slow_reader(struct sim_nemesis *nemesis)
{
    static const unsigned sizes[] = {100, 1000, 10000, 100000};
    size_t bytes = sizes[random_below(&nemesis->random, ARRAY_COUNT(sizes))];
    time_ns gap = (time_ns)random_between(&nemesis->random, 1, 20) * TIME_NS_PER_MS;
    sim_net_slow(nemesis->network, any_host(nemesis), bytes, gap,
                 nemesis->cluster->world->now + up_to(nemesis, HEAL_NS_MAX));
}

static void inject_tampering(struct sim_nemesis *nemesis, unsigned node)
{
    struct random *random = &nemesis->random;
    /* Each draw has its own statement, because the order within one statement depends on the compiler. */
    struct sim_box_rules rules = {.hold_max = up_to(nemesis, TIME_NS_PER_S)};
    rules.authenticate_too = random_chance(random, 300);
    unsigned *const chances[] = {&rules.drop, &rules.duplicate, &rules.hold, &rules.swap};
    for (unsigned i = 0; i < ARRAY_COUNT(chances); i++) {
        if (!random_chance(random, 600)) continue;
        *chances[i] = (unsigned)random_between(random, 1, 300);
        *chances[i] >>= random_below(random, 5);
    }
    bool everywhere = random_chance(random, 400);
    time_ns until = nemesis->cluster->world->now + up_to(nemesis, HEAL_NS_MAX);
    for (unsigned from = 0; from < nemesis->cluster->node_count; from++) {
        for (unsigned to = 0; to < nemesis->cluster->node_count; to++) {
            if (everywhere || from == node || to == node) sim_net_tamper(nemesis->network, from, to, &rules, until);
        }
    }
}

/* ---- processes ---- */

/* Restarts the node with an older or newer protocol version, which is compatible with ours or not. */
static void inject_other_version(struct sim_nemesis *nemesis, unsigned node)
{
    static const struct {
        uint32_t version_min, version_max;
    } versions[] = {{PEER_PROTOCOL_VERSION, PEER_PROTOCOL_VERSION + 1},
                    {PEER_PROTOCOL_VERSION - 1, PEER_PROTOCOL_VERSION},
                    {PEER_PROTOCOL_VERSION + 1, PEER_PROTOCOL_VERSION + 2},
                    {PEER_PROTOCOL_VERSION + 1, PEER_PROTOCOL_VERSION + 1}};
    struct sim_host *host = &nemesis->network->hosts[node];
    size_t choice = (size_t)random_below(&nemesis->random, ARRAY_COUNT(versions));
    host->version_min = versions[choice].version_min;
    host->version_max = versions[choice].version_max;
    sim_cluster_crash(nemesis->cluster, node, false, up_to(nemesis, DOWN_NS_MAX));
    if (!sim_event_scheduled(&nemesis->versions_heal)) {
        sim_world_schedule(nemesis->cluster->world, &nemesis->versions_heal,
                           nemesis->cluster->world->now + up_to(nemesis, HEAL_NS_MAX));
    }
}

static void heal_versions(struct sim_nemesis *nemesis)
{
    for (unsigned i = 0; i < nemesis->cluster->node_count; i++) {
        nemesis->network->hosts[i].version_min = nemesis->network->hosts[i].version_max = 0;
    }
}

static void versions_heal_event(struct sim_event *event)
{
    struct sim_nemesis *nemesis = CONTAINER_OF(event, struct sim_nemesis, versions_heal);
    for (unsigned i = 0; i < nemesis->cluster->node_count; i++) {
        if (nemesis->network->hosts[i].version_max == 0) continue;
        sim_world_note(nemesis->cluster->world, i, "returns to the current protocol version");
        sim_cluster_crash(nemesis->cluster, i, false, up_to(nemesis, DOWN_NS_MAX));
    }
    heal_versions(nemesis);
}

/* Takes down as many data members as the cluster can tolerate. The other data members lose power just before the first
   ones return. The witness then has entries that no running data member has. */
static void begin_alternate_outage(struct sim_nemesis *nemesis, unsigned first)
{
    struct sim_cluster *cluster = nemesis->cluster;
    if (sim_event_scheduled(&nemesis->second_outage)) return;
    time_ns absence = up_to(nemesis, ABSENCE_NS_MAX);
    unsigned left = (cluster->voters - 1) / 2;
    for (unsigned i = 0; i < cluster->node_count && left > 0; i++) {
        unsigned number = (first + i) % cluster->node_count;
        if (cluster->nodes[number].witness || cluster->nodes[number].state != SIM_NODE_UP) continue;
        sim_cluster_crash(cluster, number, true, absence + 1);
        left--;
    }
    sim_world_schedule(cluster->world, &nemesis->second_outage, cluster->world->now + absence);
}

static void on_second_outage(struct sim_event *event)
{
    struct sim_nemesis *nemesis = CONTAINER_OF(event, struct sim_nemesis, second_outage);
    for (unsigned i = 0; i < nemesis->cluster->node_count; i++) {
        if (!nemesis->cluster->nodes[i].witness)
            sim_cluster_crash(nemesis->cluster, i, true, up_to(nemesis, HEAL_NS_MAX));
    }
}

/* ---- disks ---- */

/* Restarts the node in half of the cases, so that it finds the corruption soon. */
static void inject_corruption(struct sim_nemesis *nemesis, unsigned node, enum sim_corruption kind)
{
    if (!sim_budget_corrupt(&nemesis->budget, node, kind) || random_chance(&nemesis->random, 500)) return;
    bool power_loss = random_chance(&nemesis->random, 500);
    if (random_chance(&nemesis->random, 400) && sim_faults_have(nemesis->allowed, SIM_FAULT_CRASH_POINT))
        sim_crash_points_arm_recovery(&nemesis->crash_points);
    sim_cluster_crash(nemesis->cluster, node, power_loss, up_to(nemesis, DOWN_NS_MAX));
}

static void fill_disk(struct sim_nemesis *nemesis, unsigned number, uint64_t free_bytes)
{
    struct sim_world *world = nemesis->cluster->world;
    struct sim_node *node = &nemesis->cluster->nodes[number];
    node->may_fail = true;
    node->disk.capacity_bytes = sim_disk_used_bytes(&node->disk) + free_bytes;
    if (node->disk.copied) nemesis->clones.live_copy.disk_was_full = true;
    if (!sim_event_scheduled(&nemesis->disks_heal)) {
        sim_world_schedule(world, &nemesis->disks_heal, world->now + up_to(nemesis, HEAL_NS_MAX));
    }
}

static void inject_full_at_step(struct sim_nemesis *nemesis, unsigned number)
{
    static const char *const events[] = {
        "WAL recovery finished",
        "a new node requests to join the cluster",
        "joined the cluster",
        "receiving snapshot from the leader",
        "resetting the WAL after a snapshot",
        "promoting a new member to voter: it has caught up",
        "removing the replaced member",
    };
    nemesis->full_at_event = events[random_below(&nemesis->random, ARRAY_COUNT(events))];
    if (random_chance(&nemesis->random, 500)) {
        for (unsigned i = 0; i < nemesis->cluster->node_count; i++) fill_disk(nemesis, i, 1);
        sim_backup_begin(&nemesis->backup);
    } else {
        fill_disk(nemesis, number, 1);
        sim_cluster_stop(nemesis->cluster, number, up_to(nemesis, DOWN_NS_MAX));
    }
}

/* Stops the node in half of the cases, before its periodic check. */
static void inject_deletion(struct sim_nemesis *nemesis, unsigned number)
{
    if (!sim_budget_delete_file(&nemesis->budget, number)) return;
    if (random_chance(&nemesis->random, 500)) sim_cluster_stop(nemesis->cluster, number, up_to(nemesis, DOWN_NS_MAX));
}

/* After a clean stop, a node's files don't depend on a deleted one, unless the node has said so. */
static void check_deletion(struct sim_nemesis *nemesis, unsigned number)
{
    const struct sim_node *node = &nemesis->cluster->nodes[number];
    if (node->state != SIM_NODE_EXITING || node->deleted_path[0] == '\0') return;
    struct raft_state state;
    if (!sim_files_read_state(&node->disk, &state) || !state.stopped || state.removed) return;
    if (sim_files_is_missing(&node->disk, node->deleted_path)) {
        sim_checker_violated(&nemesis->cluster->checker, "node-%u has stopped without noticing that it lacks %s",
                             number + 1, node->deleted_path);
    }
}

/* ---- slowness ---- */

/* Lets a fault that is in effect continue, because the members need seconds to notice it. */
static void inject_slowness(struct sim_nemesis *nemesis, uint32_t nodes)
{
    struct random *random = &nemesis->random;
    if (nemesis->slowness.fault.nodes != 0) return;
    struct sim_slow_fault fault = sim_slow_fault_draw(random, nodes);
    if (random_chance(random, 300)) {
        fault.burst = TIME_NS_PER_MS + up_to(nemesis, BURST_NS_MAX);
        fault.gap = TIME_NS_PER_MS + up_to(nemesis, BURST_NS_MAX);
    }
    sim_slowness_begin(&nemesis->slowness, &fault, (time_ns)random_below(random, SLOW_NS_MAX));
}

/* ---- scheduling and injection ---- */

static void inject_fault(struct sim_nemesis *nemesis, enum sim_fault fault)
{
    struct sim_cluster *cluster = nemesis->cluster;
    struct sim_world *world = cluster->world;
    struct random *random = &nemesis->random;
    unsigned count = cluster->node_count, number = pick_victim(nemesis);
    struct sim_node *node = &cluster->nodes[number];
    sim_world_note(world, SIM_NO_PROCESS, "fault: %s (node-%u)", sim_fault_text(fault), number + 1);
    nemesis->counts[fault]++;
    switch (fault) {
    case SIM_FAULT_KILL_ONE:
        sim_cluster_crash(cluster, number, false, up_to(nemesis, DOWN_NS_MAX));
        break;
    case SIM_FAULT_POWER_ONE:
        sim_cluster_crash(cluster, number, true, up_to(nemesis, DOWN_NS_MAX));
        break;
    case SIM_FAULT_ABSENCE:
        sim_cluster_crash(cluster, any_node(nemesis), true, (time_ns)random_below(random, ABSENCE_NS_MAX));
        break;
    case SIM_FAULT_KILL_ALL:
    case SIM_FAULT_POWER_ALL:
        for (unsigned i = 0; i < count; i++) {
            sim_cluster_crash(cluster, i, fault == SIM_FAULT_POWER_ALL, up_to(nemesis, DOWN_NS_MAX));
        }
        break;
    case SIM_FAULT_CRASH_AT_WRITE:
        node->crash_is_kill = false;
        node->disk.crash_at = node->disk.counters.operations + random_between(random, 1, OPERATIONS_AHEAD_MAX);
        break;
    case SIM_FAULT_CRASH_POINT:
        sim_crash_points_arm(&nemesis->crash_points);
        break;
    case SIM_FAULT_ALTERNATE_OUTAGE:
        begin_alternate_outage(nemesis, number);
        break;
    case SIM_FAULT_LEADER_CHURN:
    case SIM_FAULT_FRAME_DELAY:
    case SIM_FAULT_SNAPSHOT_RACE:
        sim_scenario_begin(&nemesis->scenario, fault);
        break;
    case SIM_FAULT_STOP:
        sim_cluster_stop(cluster, number, up_to(nemesis, DOWN_NS_MAX));
        break;
    case SIM_FAULT_DISK_ERROR:
        node->may_fail = true;
        node->disk.fail_at = node->disk.counters.operations + random_between(random, 1, OPERATIONS_AHEAD_MAX);
        node->disk.fail_with = ERR_IO;
        break;
    case SIM_FAULT_DISK_SLOW:
        node->queue.latency_max = (time_ns)random_between(random, 5, 100) * TIME_NS_PER_MS;
        if (!sim_event_scheduled(&nemesis->disks_heal)) {
            sim_world_schedule(world, &nemesis->disks_heal, world->now + up_to(nemesis, HEAL_NS_MAX));
        }
        break;
    case SIM_FAULT_DISK_STALL:
        node->queue.stalled_until = world->now + up_to(nemesis, STALL_NS_MAX);
        break;
    case SIM_FAULT_DISK_FULL:
        fill_disk(nemesis, number, random_below(random, 512 * 1024));
        break;
    case SIM_FAULT_FULL_AT_STEP:
        inject_full_at_step(nemesis, number);
        break;
    case SIM_FAULT_DELETED:
        inject_deletion(nemesis, number);
        break;
    case SIM_FAULT_ISOLATE:
        for (unsigned i = 0; i < count; i++) {
            if (i != number) block_both(nemesis, i, number);
        }
        heal_later(nemesis);
        break;
    case SIM_FAULT_ONE_WAY:
        sim_net_block(nemesis->network, number, (number + 1 + (unsigned)random_below(random, count - 1)) % count, true);
        heal_later(nemesis);
        break;
    case SIM_FAULT_BRIDGE:
        block_both(nemesis, number, (number + 1) % count);
        heal_later(nemesis);
        break;
    case SIM_FAULT_CLOG:
        sim_net_clog(nemesis->network, number, any_node(nemesis), up_to(nemesis, TIME_NS_PER_S),
                     world->now + up_to(nemesis, HEAL_NS_MAX));
        break;
    case SIM_FAULT_RESET:
        for (unsigned i = 0; i < SIM_HOSTS_MAX; i++) {
            if (i != number && random_chance(random, 500)) sim_net_reset(nemesis->network, number, i);
        }
        break;
    case SIM_FAULT_ISOLATE_CLIENTS: {
        bool to = random_chance(random, 700), from = !to || random_chance(random, 500);
        for (unsigned i = 0; i < nemesis->workload->options.client_count; i++) {
            if (to) sim_net_block(nemesis->network, SIM_NODES_MAX + i, number, true);
            if (from) sim_net_block(nemesis->network, number, SIM_NODES_MAX + i, true);
        }
        heal_later(nemesis);
        break;
    }
    case SIM_FAULT_PARTITION:
        inject_partition(nemesis);
        break;
    case SIM_FAULT_CLOG_ALL:
        clog_all(nemesis);
        break;
    case SIM_FAULT_HALF_OPEN:
        inject_half_open(nemesis, number);
        break;
    case SIM_FAULT_DNS:
        inject_dns_outage(nemesis, number);
        break;
    case SIM_FAULT_HANG:
        inject_hang(nemesis, number);
        break;
    case SIM_FAULT_SLOW_READER:
        inject_slow_reader(nemesis);
        break;
    case SIM_FAULT_TAMPER:
        inject_tampering(nemesis, number);
        break;
    case SIM_FAULT_CANCEL:
        for (unsigned i = 0; i < nemesis->workload->options.client_count; i++) {
            if (random_chance(random, 300)) sim_workload_cancel(nemesis->workload, i);
        }
        break;
    case SIM_FAULT_OTHER_VERSION:
        inject_other_version(nemesis, number);
        break;
    case SIM_FAULT_READ_ERROR:
        sim_cluster_crash(cluster, number, false, up_to(nemesis, DOWN_NS_MAX));
        sim_budget_corrupt(&nemesis->budget, number, SIM_CORRUPTION_READ_ERROR);
        break;
    case SIM_FAULT_BIT_FLIP:
        inject_corruption(nemesis, number, SIM_CORRUPTION_FLIP);
        break;
    case SIM_FAULT_ZEROED:
        inject_corruption(nemesis, number, SIM_CORRUPTION_ZERO);
        break;
    case SIM_FAULT_MISPLACED:
        inject_corruption(nemesis, number, SIM_CORRUPTION_MISPLACED);
        break;
    case SIM_FAULT_UNREADABLE:
        inject_corruption(nemesis, number, SIM_CORRUPTION_UNREADABLE);
        break;
    case SIM_FAULT_LOST_WRITE:
        inject_corruption(nemesis, number, SIM_CORRUPTION_LOST);
        break;
    case SIM_FAULT_MISREAD:
        inject_corruption(nemesis, number, SIM_CORRUPTION_MISREAD);
        break;
    case SIM_FAULT_STATE_LOST:
        inject_corruption(nemesis, number, SIM_CORRUPTION_STATE);
        break;
    case SIM_FAULT_WIPE:
        sim_budget_wipe(&nemesis->budget, number, up_to(nemesis, DOWN_NS_MAX));
        break;
    case SIM_FAULT_STALE_DISK:
        sim_budget_roll_back_disk(&nemesis->budget, number, up_to(nemesis, DOWN_NS_MAX));
        break;
    case SIM_FAULT_COPY:
        sim_clones_begin(&nemesis->clones, number);
        break;
    case SIM_FAULT_COPY_ALL: {
        bool power_loss = random_chance(random, 500);
        sim_budget_copy_all(&nemesis->budget, power_loss, up_to(nemesis, DOWN_NS_MAX));
        break;
    }
    case SIM_FAULT_RENAME:
        sim_relocation_rename(&nemesis->relocation, number);
        break;
    case SIM_FAULT_MOVE:
        sim_relocation_move(&nemesis->relocation, number);
        break;
    case SIM_FAULT_MOVE_ALL:
        sim_relocation_move_all(&nemesis->relocation);
        break;
    case SIM_FAULT_SWAP:
        sim_relocation_swap(&nemesis->relocation, number);
        break;
    case SIM_FAULT_LIST:
        sim_relocation_change_list(&nemesis->relocation, number);
        break;
    case SIM_FAULT_CLOCK_JUMP: {
        time_ns by = up_to(nemesis, random_chance(random, 100) ? JUMP_NS_FAR : JUMP_NS_MAX);
        sim_loop_jump(&node->loop, random_chance(random, 500) ? by : -by);
        break;
    }
    case SIM_FAULT_PAUSE:
        sim_world_pause(world, number, world->now + up_to(nemesis, PAUSE_NS_MAX));
        break;
    case SIM_FAULT_SLOW_ONE:
        inject_slowness(nemesis, 1u << number);
        break;
    case SIM_FAULT_SLOW_ALL:
        inject_slowness(nemesis, (1u << count) - 1);
        break;
    case SIM_FAULT_CORRUPT_ALL: /* not drawn by weight: these two are the last fault of a run, if they happen */
    case SIM_FAULT_LOST_MAJORITY:
    case SIM_FAULT_ATTACKER:      /* sim_attacker.h */
    case SIM_FAULT_INSIDER:       /* sim_insider.h */
    case SIM_FAULT_MAJORITY_ONLY: /* sim_liveness.h */
    case SIM_FAULT_ALL_DISKS_SLOW:
    case SIM_FAULT_FIRST_MEMBER: /* sim_first_member.h */
    case SIM_FAULT_CROWD:        /* sim_crowd.h */
    case SIM_FAULT_PANIC:        /* sim_panic.h */
    case SIM_FAULT_SLOW_ONLY:    /* sim_slow_check.h */
    case SIM_FAULT_MEMBERS:      /* sim_members.h */
    case SIM_FAULT_COUNT:
        CHECK(false);
    }
}

static void schedule_next(struct sim_nemesis *nemesis)
{
    struct sim_world *world = nemesis->cluster->world;
    if (nemesis->interval == 0) return;
    time_ns wait = (time_ns)random_below(&nemesis->random, 2 * (uint64_t)nemesis->interval);
    /* Sometimes two faults happen almost at once. */
    if (random_chance(&nemesis->random, 100)) wait = up_to(nemesis, 10 * TIME_NS_PER_MS);
    sim_world_schedule(world, &nemesis->next, world->now + wait);
}

static void sim_nemesis_next_event(struct sim_event *event)
{
    struct sim_nemesis *nemesis = CONTAINER_OF(event, struct sim_nemesis, next);
    unsigned total = 0;
    for (unsigned fault = 0; fault < SIM_FAULT_COUNT; fault++) total += nemesis->weights[fault];
    if (total == 0) return;
    unsigned choice = (unsigned)random_below(&nemesis->random, total), fault = 0;
    while (choice >= nemesis->weights[fault]) choice -= nemesis->weights[fault++];
    inject_fault(nemesis, (enum sim_fault)fault);
    schedule_next(nemesis);
}

static void heal_event(struct sim_event *event)
{
    struct sim_nemesis *nemesis = CONTAINER_OF(event, struct sim_nemesis, heal);
    sim_world_note(nemesis->cluster->world, SIM_NO_PROCESS, "links are healed");
    sim_net_heal(nemesis->network);
}

static void heal_disks(struct sim_nemesis *nemesis)
{
    for (unsigned i = 0; i < nemesis->cluster->node_count; i++) {
        struct sim_node *node = &nemesis->cluster->nodes[i];
        node->queue.latency_max = nemesis->disk_latency_max;
        node->disk.capacity_bytes = 0;
    }
}

static void disks_heal_event(struct sim_event *event)
{
    struct sim_nemesis *nemesis = CONTAINER_OF(event, struct sim_nemesis, disks_heal);
    sim_world_note(nemesis->cluster->world, SIM_NO_PROCESS, "disks are healed");
    heal_disks(nemesis);
}

/* Returns true if this fault is possible in a cluster of this size. */
static bool is_possible(enum sim_fault fault, unsigned node_count)
{
    switch (fault) {
    case SIM_FAULT_ISOLATE:
    case SIM_FAULT_ONE_WAY:
    case SIM_FAULT_PARTITION:
    case SIM_FAULT_CLOG_ALL:
    case SIM_FAULT_TAMPER:
    case SIM_FAULT_OTHER_VERSION:
    case SIM_FAULT_ABSENCE:
    case SIM_FAULT_LIST:
        return node_count >= 2;
    case SIM_FAULT_LEADER_CHURN:
    case SIM_FAULT_FRAME_DELAY:
    case SIM_FAULT_SNAPSHOT_RACE:
    case SIM_FAULT_BRIDGE:
    case SIM_FAULT_READ_ERROR:
    case SIM_FAULT_LOST_WRITE:
    case SIM_FAULT_MISREAD:
    case SIM_FAULT_STATE_LOST:
    case SIM_FAULT_DELETED:
    case SIM_FAULT_WIPE:
    case SIM_FAULT_STALE_DISK:
    case SIM_FAULT_MOVE:
    case SIM_FAULT_SWAP:
        return node_count >= 3;
    case SIM_FAULT_CORRUPT_ALL:
        return false;
    default:
        return true;
    }
}

static void sim_nemesis_logged(void *user, unsigned node, enum logger_level level, const char *event,
                               const char *fields)
{
    struct sim_nemesis *nemesis = user;
    (void)level;
    if (nemesis->full_at_event != NULL && strcmp(event, nemesis->full_at_event) == 0) {
        nemesis->full_at_event = NULL;
        fill_disk(nemesis, node, 1);
    }
    if (strstr(event, "stopping with missing") != NULL) nemesis->cluster->nodes[node].deleted_path[0] = '\0';
    const struct sim_node *host = &nemesis->cluster->nodes[node];
    if (strstr(event, "were deleted or replaced") != NULL && host->deleted_path[0] == '\0')
        sim_checker_failed(&nemesis->cluster->checker, SIM_FAILURE_OUTAGE,
                           "node-%u misses a file that nobody has deleted: %s", node + 1, fields);
    sim_crash_points_on_log(&nemesis->crash_points, node, event);
    sim_scenario_on_log(&nemesis->scenario, node, event, fields);
}

static void iteration_ended(void *user, unsigned node)
{
    struct sim_nemesis *nemesis = user;
    check_deletion(nemesis, node);
    sim_budget_on_iteration(&nemesis->budget, node);
    sim_scenario_on_iteration(&nemesis->scenario, node);
}

static const struct sim_cluster_hooks hooks = {.logged = sim_nemesis_logged, .iteration_ended = iteration_ended};

/* Returns true if the seed draws how often this fault comes. */
static bool has_weight(const struct sim_nemesis *nemesis, unsigned fault)
{
    if (fault == SIM_FAULT_ALTERNATE_OUTAGE) return sim_cluster_had_witness(nemesis->cluster);
    return fault != SIM_FAULT_ATTACKER && fault != SIM_FAULT_INSIDER && fault != SIM_FAULT_MEMBERS &&
           fault != SIM_FAULT_MAJORITY_ONLY && fault != SIM_FAULT_ALL_DISKS_SLOW && fault != SIM_FAULT_LOST_MAJORITY &&
           fault != SIM_FAULT_SLOW_ONLY && fault != SIM_FAULT_PANIC && fault != SIM_FAULT_CROWD &&
           fault != SIM_FAULT_FIRST_MEMBER;
}

/* Gives most of the weight to one scenario, to crash points or to alternating outages, and disables some other
   faults. */
static void focus_weights(struct sim_nemesis *nemesis)
{
    static const enum sim_fault kinds[] = {SIM_FAULT_LEADER_CHURN, SIM_FAULT_FRAME_DELAY, SIM_FAULT_SNAPSHOT_RACE,
                                           SIM_FAULT_CRASH_POINT};
    struct random *random = &nemesis->random;
    enum sim_fault kind = kinds[random_below(random, ARRAY_COUNT(kinds))];
    if (sim_cluster_had_witness(nemesis->cluster) && sim_faults_have(nemesis->allowed, SIM_FAULT_ALTERNATE_OUTAGE) &&
        random_chance(random, 400))
        kind = SIM_FAULT_ALTERNATE_OUTAGE;
    unsigned others = 0;
    for (unsigned fault = 0; fault < SIM_FAULT_COUNT; fault++) {
        if (!has_weight(nemesis, fault)) continue;
        if (random_chance(random, 600)) nemesis->weights[fault] = 0;
        if (fault != kind) others += nemesis->weights[fault];
    }
    nemesis->weights[kind] = 1 + 2 * others;
}

void sim_nemesis_init(struct sim_nemesis *nemesis, struct sim_cluster *cluster, struct sim_net *network,
                      struct sim_workload *workload, sim_fault_set allowed)
{
    memset(nemesis, 0, sizeof *nemesis);
    nemesis->cluster = cluster;
    nemesis->allowed = allowed;
    nemesis->network = network;
    nemesis->workload = workload;
    sim_budget_init(&nemesis->budget, cluster);
    nemesis->next =
        (struct sim_event){.run = sim_nemesis_next_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    nemesis->heal = (struct sim_event){.run = heal_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    nemesis->second_outage =
        (struct sim_event){.run = on_second_outage, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    nemesis->disks_heal =
        (struct sim_event){.run = disks_heal_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    nemesis->versions_heal =
        (struct sim_event){.run = versions_heal_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_crash_points_init(&nemesis->crash_points, cluster);
    sim_scenario_init(&nemesis->scenario, cluster, network);
    sim_clones_init(&nemesis->clones, &nemesis->budget);
    sim_relocation_init(&nemesis->relocation, &nemesis->budget);
    sim_slowness_init(&nemesis->slowness, cluster);
    cluster->hooks = &hooks;
    cluster->hooks_user = nemesis;
    struct random *random = &nemesis->random;
    sim_world_random(cluster->world, "nemesis", 0, random);
    for (unsigned fault = 0; fault < SIM_FAULT_COUNT; fault++) {
        if (!has_weight(nemesis, fault)) continue;
        unsigned weight = random_chance(random, 650) ? 1u << random_below(random, 5) : 0;
        if (!sim_faults_have(allowed, (enum sim_fault)fault)) continue;
        if (is_possible((enum sim_fault)fault, cluster->node_count)) nemesis->weights[fault] = weight;
    }
    sim_fault_set scenarios = sim_fault_group_set(SIM_FAULTS_SCENARIO) | (sim_fault_set)1 << SIM_FAULT_CRASH_POINT;
    if (random_chance(random, FOCUS_PER_MILLE) && (allowed & scenarios) == scenarios && cluster->node_count >= 3)
        focus_weights(nemesis);
    if (nemesis->weights[SIM_FAULT_DNS] > 0) network->named_port = SIM_RPC_PORT;
    nemesis->will_corrupt_all =
        random_chance(random, CORRUPT_ALL_PER_MILLE) && sim_faults_have(allowed, SIM_FAULT_CORRUPT_ALL);
    nemesis->lost_majority_per_mille = LOST_MAJORITY_PER_MILLE;
    if (random_chance(random, UNLIMITED_BUDGET_PER_MILLE)) nemesis->budget.rule = SIM_BUDGET_UNLIMITED;
    static const time_ns intervals[] = {0, 200, 500, 1000, 2000, 4000};
    nemesis->interval = random_chance(random, 50)
                            ? 0
                            : intervals[random_between(random, 1, ARRAY_COUNT(intervals) - 1)] * TIME_NS_PER_MS;
    static const time_ns latencies[] = {100, 300, 1000, 2000, 5000};
    nemesis->disk_latency_max = latencies[random_below(random, ARRAY_COUNT(latencies))] * 1000;
    heal_disks(nemesis);
}

static void draw_few_kinds(struct sim_nemesis *nemesis)
{
    struct random *random = &nemesis->random;
    enum sim_fault candidates[SIM_FAULT_COUNT];
    unsigned candidate_count = 0;
    for (enum sim_fault fault = 0; fault < SIM_FAULT_COUNT; fault++) {
        nemesis->weights[fault] = 0;
        if (has_weight(nemesis, fault) && sim_faults_have(nemesis->allowed, fault) &&
            is_possible(fault, nemesis->cluster->node_count))
            candidates[candidate_count++] = fault;
    }

    uint64_t kind_count = sim_log_uniform(random, NARROW_KINDS_MIN, NARROW_KINDS_MAX);
    for (; kind_count > 0 && candidate_count > 0; kind_count--) {
        enum sim_fault *chosen = &candidates[random_below(random, candidate_count)];
        nemesis->weights[*chosen] = 1u << random_below(random, 3);
        *chosen = candidates[--candidate_count];
    }
}

void sim_nemesis_narrow(struct sim_nemesis *nemesis, time_ns duration)
{
    draw_few_kinds(nemesis);
    nemesis->network->named_port = nemesis->weights[SIM_FAULT_DNS] > 0 ? SIM_RPC_PORT : 0;
    nemesis->interval = MIN(nemesis->interval, duration / NARROW_FAULTS_MIN);

    unsigned allowed_count = 0;
    for (enum sim_fault fault = 0; fault < SIM_FAULT_COUNT; fault++)
        allowed_count += sim_faults_have(nemesis->allowed, fault);
    bool is_short_list = allowed_count <= SIM_FAULT_COUNT / 2;
    if (!is_short_list) return;
    nemesis->will_corrupt_all = sim_faults_have(nemesis->allowed, SIM_FAULT_CORRUPT_ALL) &&
                                random_chance(&nemesis->random, NAMED_ENDING_PER_MILLE);
    nemesis->lost_majority_per_mille = NAMED_ENDING_PER_MILLE;
}

void sim_nemesis_free(struct sim_nemesis *nemesis)
{
    sim_clones_free(&nemesis->clones);
    sim_budget_free(&nemesis->budget);
}

void sim_nemesis_start(struct sim_nemesis *nemesis)
{
    schedule_next(nemesis);
}

/* Leaves the node running, but reachable only by the rest of the minority, and possibly by clients. */
static void partition_permanently(struct sim_nemesis *nemesis, unsigned number, unsigned first_down, unsigned down)
{
    unsigned count = nemesis->cluster->node_count;
    bool from_clients = random_chance(&nemesis->random, 500);
    for (unsigned i = 0; i < SIM_HOSTS_MAX; i++) {
        bool of_minority = i < count && (i + count - first_down) % count < down;
        if (!of_minority && (i < SIM_NODES_MAX || from_clients)) block_both(nemesis, i, number);
    }
}

void sim_nemesis_pause(struct sim_nemesis *nemesis)
{
    struct sim_cluster *cluster = nemesis->cluster;
    struct sim_world *world = cluster->world;
    sim_world_cancel(world, &nemesis->next);
    sim_world_cancel(world, &nemesis->second_outage);
    sim_world_cancel(world, &nemesis->heal);
    sim_world_cancel(world, &nemesis->disks_heal);
    sim_world_cancel(world, &nemesis->versions_heal);
    nemesis->full_at_event = NULL;
    sim_crash_points_disarm(&nemesis->crash_points);
    sim_scenario_end(&nemesis->scenario);
    sim_slowness_end(&nemesis->slowness);
    heal_versions(nemesis);
    sim_net_heal(nemesis->network);
    heal_disks(nemesis);
    sim_budget_disarm(&nemesis->budget);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->disk.crash_at = 0;
        node->disk.fail_at = 0;
        node->disk.fail_read_at = 0;
        node->queue.stalled_until = 0;
        node->memory = (struct memory_measurement){0};
        if (node->state != SIM_NODE_EXITING) sim_world_pause(world, i, 0);
    }
}

void sim_nemesis_end(struct sim_nemesis *nemesis, bool minority_down)
{
    struct sim_cluster *cluster = nemesis->cluster;
    struct sim_world *world = cluster->world;
    sim_nemesis_pause(nemesis);
    sim_clones_quiet(&nemesis->clones);
    sim_budget_end(&nemesis->budget);
    if (nemesis->will_corrupt_all && !nemesis->budget.all_corrupt) {
        nemesis->counts[SIM_FAULT_CORRUPT_ALL]++;
        sim_world_note(world, SIM_NO_PROCESS, "fault: %s", sim_fault_text(SIM_FAULT_CORRUPT_ALL));
        sim_budget_corrupt_all(&nemesis->budget);
    }
    bool may_lose_majority = sim_faults_have(nemesis->allowed, SIM_FAULT_LOST_MAJORITY) && !nemesis->budget.all_corrupt;
    if (may_lose_majority && random_chance(&nemesis->random, nemesis->lost_majority_per_mille)) {
        sim_budget_lose_majority(&nemesis->budget);
        nemesis->counts[SIM_FAULT_LOST_MAJORITY] += nemesis->budget.all_corrupt;
    }
    unsigned down = minority_down && !nemesis->budget.all_corrupt ? sim_budget_remaining(&nemesis->budget) : 0;
    unsigned first_down = any_node(nemesis);
    bool partitioned = random_chance(&nemesis->random, 400);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (node->absent || node->stay_down) continue;
        if (down > 0 && (i + cluster->node_count - first_down) % cluster->node_count < down) {
            node->stay_down = true;
            if (partitioned && node->state == SIM_NODE_UP) {
                partition_permanently(nemesis, i, first_down, down);
            } else {
                sim_cluster_crash(cluster, i, true, 0);
            }
        } else if (node->state == SIM_NODE_DOWN) {
            sim_cluster_start(cluster, i);
        }
    }
}
