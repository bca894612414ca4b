#include "test/sim/faults/sim_scenario.h"

#include <limits.h>
#include <stdlib.h>

#include "base/check.h"

#define LEADERSHIP_NS_MAX (200 * TIME_NS_PER_MS)
#define STALL_NS_MAX (800 * TIME_NS_PER_MS)
#define DOWN_NS_MAX (500 * TIME_NS_PER_MS)
#define HOLD_NS_MAX (500 * TIME_NS_PER_MS)
/* The maximum number of disk operations between a log truncation and the crash. */
#define OPERATIONS_AHEAD_MAX 6
/* After this many election timeouts without a leader, all links work for a while. */
#define LEADERLESS_MAX 4
/* The time limit of a snapshot race. */
#define RACE_NS_MAX (12 * TIME_NS_PER_S)
/* The longest time from the arrival of the snapshot's first bytes until the leader is killed. */
#define KILL_NS_MAX (2 * TIME_NS_PER_MS)
/* How long the member is kept from installing the snapshot, unless the log overtakes it earlier. */
#define SNAPSHOT_HELD_NS (2 * TIME_NS_PER_S)

static time_ns now_of(const struct sim_scenario *scenario)
{
    return scenario->cluster->world->now;
}

static time_ns election_timeout_of(const struct sim_scenario *scenario)
{
    return scenario->cluster->config.member.election_timeout;
}

static void schedule_step(struct sim_scenario *scenario, time_ns delay)
{
    sim_world_schedule(scenario->cluster->world, &scenario->step, now_of(scenario) + delay);
}

static void block_both(struct sim_scenario *scenario, unsigned a, unsigned b, bool blocked)
{
    sim_net_block(scenario->network, a, b, blocked);
    sim_net_block(scenario->network, b, a, blocked);
}

/* Blocks the node's links to all nodes but `except`. Pass the node itself for no exception. */
static void isolate_node(struct sim_scenario *scenario, unsigned node, unsigned except)
{
    for (unsigned i = 0; i < scenario->cluster->node_count; i++) {
        if (i != node && i != except) block_both(scenario, i, node, true);
    }
}

static unsigned any_other(struct sim_scenario *scenario, unsigned node)
{
    unsigned count = scenario->cluster->node_count;
    return (node + 1 + (unsigned)random_below(&scenario->random, count - 1)) % count;
}

/* ---- leader churn ---- */

static void stall_disks(struct sim_scenario *scenario)
{
    for (unsigned i = 0; i < scenario->cluster->node_count; i++) {
        if (!random_chance(&scenario->random, 500)) continue;
        scenario->cluster->nodes[i].queue.stalled_until = now_of(scenario) + sim_up_to(&scenario->random, STALL_NS_MAX);
    }
}

static void depose_leader(struct sim_scenario *scenario)
{
    struct random *random = &scenario->random;
    struct sim_cluster *cluster = scenario->cluster;
    unsigned leader = scenario->leader, choice = (unsigned)random_below(random, 100);
    scenario->leader = cluster->node_count;
    sim_net_heal(scenario->network);
    schedule_step(scenario, LEADERLESS_MAX * election_timeout_of(scenario));
    if (leader >= cluster->node_count) return;
    sim_world_note(cluster->world, SIM_NO_PROCESS, "fault: leader node-%u is deposed", leader + 1);
    if (choice < 25) {
        sim_cluster_crash(cluster, leader, random_chance(random, 700), sim_up_to(random, DOWN_NS_MAX));
        return;
    }
    if (choice < 45) {
        /* The old leader continues for a while, with one follower. */
        isolate_node(scenario, leader, any_other(scenario, leader));
        scenario->leader = leader;
        schedule_step(scenario, sim_up_to(random, LEADERSHIP_NS_MAX));
        return;
    }
    for (unsigned i = 0; i < cluster->node_count && choice < 80; i++) {
        if (i != leader) sim_net_reset(scenario->network, leader, i);
    }
    isolate_node(scenario, leader, leader);
}

static int by_index(const void *a, const void *b)
{
    raft_index first = *(const raft_index *)a, second = *(const raft_index *)b;
    return first < second ? 1 : first > second ? -1 : 0;
}

/* Returns true if a leader that hasn't committed anything in its own term has entries of earlier terms on a quorum.
   This is the situation of figure 8. */
static bool old_entries_on_quorum(const struct sim_scenario *scenario, const struct raft_status *status)
{
    if (status->may_serve) return false;
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t peer_count = sim_cluster_peers(scenario->cluster, scenario->leader, peers);
    raft_index match[MEMBERS_MAX] = {status->durable_index};
    for (uint32_t i = 0; i < peer_count; i++) match[i + 1] = peers[i].match;
    qsort(match, peer_count + 1, sizeof match[0], by_index);
    return match[(peer_count + 1) / 2] > scenario->commit_before;
}

static void churn_on_iteration(struct sim_scenario *scenario, unsigned node, const struct raft_status *status)
{
    struct random *random = &scenario->random;
    if (status->role != RAFT_LEADER || status->term < scenario->term) return;
    if (status->term > scenario->term) {
        scenario->term = status->term;
        scenario->leader = node;
        scenario->commit_before = status->commit;
        scenario->leader_count++;
        if (random_chance(random, 400)) stall_disks(scenario);
        schedule_step(scenario, random_chance(random, 300) ? 0 : sim_up_to(random, LEADERSHIP_NS_MAX));
    } else if (node == scenario->leader && old_entries_on_quorum(scenario, status)) {
        schedule_step(scenario, 0);
    }
}

/* Crashes a member shortly after it truncates its log. The truncated entries' write may still be in flight, and the
   crash exposes a member that credits that write's completion to the new entries. */
static void churn_on_log(struct sim_scenario *scenario, unsigned number, const char *event)
{
    struct random *random = &scenario->random;
    struct sim_node *node = &scenario->cluster->nodes[number];
    if (strcmp(event, "truncated conflicting entries at the end of the log") != 0 || !random_chance(random, 300))
        return;
    node->crash_is_kill = random_chance(random, 400);
    node->disk.crash_at = node->disk.counters.operations + random_between(random, 1, OPERATIONS_AHEAD_MAX);
}

/* ---- frame delays ---- */

/* Draws the delayed frames for each direction of a link. So one member may get entries but no heartbeats, and another
   one the opposite. */
static void delay_random_frames(struct sim_scenario *scenario)
{
    static const enum sim_box_frames frames[] = {SIM_BOX_ALL, SIM_BOX_WITH_PAYLOAD, SIM_BOX_WITHOUT_PAYLOAD};
    struct random *random = &scenario->random;
    unsigned count = scenario->cluster->node_count, per_mille = (unsigned)random_between(random, 200, 900);
    time_ns hold_max = sim_up_to(random, HOLD_NS_MAX);
    for (unsigned from = 0; from < count; from++) {
        for (unsigned to = 0; to < count; to++) {
            unsigned choice = (unsigned)random_below(random, ARRAY_COUNT(frames) + 1);
            if (choice == ARRAY_COUNT(frames)) continue;
            struct sim_box_rules rules = {.hold = per_mille, .hold_max = hold_max, .frames = frames[choice]};
            sim_net_tamper(scenario->network, from, to, &rules, scenario->end.at);
        }
    }
}

/*
 * Delays the leader's appends to one member. The other members receive entries on time, but heartbeats late. So entries
 * that the member lacks are committed while an earlier heartbeat round is still in flight.
 */
static void delay_heartbeat_round(struct sim_scenario *scenario)
{
    struct random *random = &scenario->random;
    unsigned count = scenario->cluster->node_count, leader = sim_cluster_leader(scenario->cluster);
    time_ns timeout = election_timeout_of(scenario);
    time_ns lag = timeout / 10 * (time_ns)random_between(random, 2, 8);
    schedule_step(scenario, lag + sim_up_to(random, timeout));
    if (leader >= count) return;
    struct sim_box_rules late = {
        .hold = 1000, .hold_min = lag / 4, .hold_max = lag / 2, .frames = SIM_BOX_WITHOUT_PAYLOAD};
    struct sim_box_rules behind = {.hold = 1000, .hold_min = lag, .hold_max = lag, .frames = SIM_BOX_APPENDS};
    unsigned member = any_other(scenario, leader);
    for (unsigned to = 0; to < count; to++) {
        if (to == leader) continue;
        sim_net_tamper(scenario->network, leader, to, to == member ? &behind : &late, now_of(scenario) + lag);
    }
}

/* ---- snapshot race ---- */

static bool parse_log_field(const char *fields, const char *name, uint64_t *out)
{
    const char *at = strstr(fields, name);
    if (at == NULL) return false;
    *out = strtoull(at + strlen(name), NULL, 10);
    return true;
}

/* Lets heartbeats reach the member, so that it stays a connected follower, but no entries and no snapshots. */
static void keep_behind(struct sim_scenario *scenario, bool on)
{
    struct sim_box_rules rules = {.drop = 1000, .frames = SIM_BOX_WITH_PAYLOAD};
    sim_net_tamper(scenario->network, scenario->from, scenario->to, &rules, on ? scenario->end.at : 0);
}

/* Chooses the member that must lag. Chooses again when the leader has changed. */
static void race_begin(struct sim_scenario *scenario)
{
    unsigned leader = sim_cluster_leader(scenario->cluster);
    schedule_step(scenario, 2 * election_timeout_of(scenario));
    if (leader == scenario->from) return;
    if (scenario->from < scenario->cluster->node_count) keep_behind(scenario, false);
    scenario->from = leader;
    if (leader >= scenario->cluster->node_count) return;
    scenario->to = any_other(scenario, leader);
    keep_behind(scenario, true);
}

/* Partitions enough members that, without the leader, every quorum includes the lagging member. So nothing is committed
   that it lacks. */
static void isolate_spare_voters(struct sim_scenario *scenario)
{
    unsigned count = scenario->cluster->node_count, left = count - 1;
    for (unsigned i = 0; i < count && left > count / 2 + 1; i++) {
        if (i == scenario->from || i == scenario->to) continue;
        isolate_node(scenario, i, i);
        left--;
    }
}

static void race_on_log(struct sim_scenario *scenario, unsigned node, const char *event, const char *fields)
{
    switch (scenario->stage) {
    case SIM_RACE_AWAIT_SNAPSHOT:
        if (node != scenario->from || node != sim_cluster_leader(scenario->cluster)) return;
        if (strcmp(event, "creating snapshot") != 0 || !parse_log_field(fields, "index=", &scenario->index)) return;
        scenario->stage = SIM_RACE_AWAIT_DURABLE;
        sim_world_cancel(scenario->cluster->world, &scenario->step);
        isolate_spare_voters(scenario);
        /* Only the member learns the commit index. */
        for (unsigned i = 0; i < scenario->cluster->node_count; i++) {
            if (i != node && i != scenario->to) sim_net_block(scenario->network, node, i, true);
        }
        return;
    case SIM_RACE_AWAIT_DURABLE:
        if (node != scenario->from || strcmp(event, "created a snapshot") != 0) return;
        scenario->stage = SIM_RACE_AWAIT_TRANSFER;
        keep_behind(scenario, false);
        return;
    case SIM_RACE_AWAIT_TRANSFER:
        if (node != scenario->to || strcmp(event, "receiving snapshot from the leader") != 0) return;
        scenario->stage = SIM_RACE_AWAIT_LOG;
        schedule_step(scenario, sim_up_to(&scenario->random, KILL_NS_MAX));
        return;
    case SIM_RACE_AWAIT_LOG:
    case SIM_RACE_INSTALL:
        return;
    }
}

static void race_on_iteration(struct sim_scenario *scenario, unsigned node, const struct raft_status *status)
{
    if (scenario->stage != SIM_RACE_AWAIT_LOG || node != scenario->to) return;
    if (status->last_index < scenario->index || status->commit >= scenario->index) return;
    scenario->stage = SIM_RACE_INSTALL;
    scenario->race_count++;
    schedule_step(scenario, 0);
}

static void race_step(struct sim_scenario *scenario)
{
    struct sim_world *world = scenario->cluster->world;
    if (scenario->stage == SIM_RACE_AWAIT_SNAPSHOT) {
        race_begin(scenario);
        return;
    }
    sim_net_heal(scenario->network);
    if (scenario->stage == SIM_RACE_INSTALL) {
        sim_world_note(world, SIM_NO_PROCESS, "fault: the commit index is withheld from node-%u", scenario->to + 1);
        sim_disk_queue_hold_normal(&scenario->cluster->nodes[scenario->to].queue, 0);
        for (unsigned i = 0; i < scenario->cluster->node_count; i++) {
            if (i != scenario->to) sim_net_block(scenario->network, i, scenario->to, true);
        }
        sim_world_schedule(world, &scenario->end, now_of(scenario) + 2 * TIME_NS_PER_S);
        return;
    }
    isolate_spare_voters(scenario);
    sim_disk_queue_hold_normal(&scenario->cluster->nodes[scenario->to].queue, now_of(scenario) + SNAPSHOT_HELD_NS);
    sim_world_note(world, SIM_NO_PROCESS, "fault: the snapshot's sender crashes (node-%u)", scenario->from + 1);
    sim_cluster_crash(scenario->cluster, scenario->from, random_chance(&scenario->random, 300), 3 * TIME_NS_PER_S);
    sim_world_schedule(world, &scenario->end, now_of(scenario) + 3 * TIME_NS_PER_S);
}

/* ---- dispatch ---- */

void sim_scenario_begin(struct sim_scenario *scenario, enum sim_fault kind)
{
    struct sim_world *world = scenario->cluster->world;
    if (scenario->active) return;
    scenario->active = true;
    scenario->kind = kind;
    time_ns length = (time_ns)random_between(&scenario->random, 1, 6) * TIME_NS_PER_S;
    if (kind == SIM_FAULT_LEADER_CHURN) length += 8 * election_timeout_of(scenario);
    if (kind == SIM_FAULT_SNAPSHOT_RACE) length = RACE_NS_MAX;
    sim_world_schedule(world, &scenario->end, world->now + length);
    if (kind == SIM_FAULT_LEADER_CHURN) {
        scenario->leader = sim_cluster_leader(scenario->cluster); /* node_count or more if there is none */
        schedule_step(scenario, 0);
    } else if (kind == SIM_FAULT_FRAME_DELAY && random_chance(&scenario->random, 300)) {
        delay_random_frames(scenario);
    } else if (kind == SIM_FAULT_FRAME_DELAY) {
        delay_heartbeat_round(scenario);
    } else {
        scenario->stage = SIM_RACE_AWAIT_SNAPSHOT;
        scenario->from = UINT_MAX;
        race_begin(scenario);
    }
}

void sim_scenario_on_log(struct sim_scenario *scenario, unsigned node, const char *event, const char *fields)
{
    if (!scenario->active) return;
    if (scenario->kind == SIM_FAULT_LEADER_CHURN) churn_on_log(scenario, node, event);
    if (scenario->kind == SIM_FAULT_SNAPSHOT_RACE) race_on_log(scenario, node, event, fields);
}

void sim_scenario_on_iteration(struct sim_scenario *scenario, unsigned node)
{
    struct replog_status status;
    if (!scenario->active || scenario->kind == SIM_FAULT_FRAME_DELAY) return;
    if (!sim_cluster_status(scenario->cluster, node, &status)) return;
    if (scenario->kind == SIM_FAULT_LEADER_CHURN) {
        churn_on_iteration(scenario, node, &status.raft);
    } else {
        race_on_iteration(scenario, node, &status.raft);
    }
}

void sim_scenario_end(struct sim_scenario *scenario)
{
    struct sim_world *world = scenario->cluster->world;
    sim_world_cancel(world, &scenario->step);
    sim_world_cancel(world, &scenario->end);
    if (scenario->active && scenario->kind == SIM_FAULT_SNAPSHOT_RACE) {
        sim_disk_queue_hold_normal(&scenario->cluster->nodes[scenario->to].queue, 0);
    }
    scenario->active = false;
}

static void step_event(struct sim_event *event)
{
    struct sim_scenario *scenario = CONTAINER_OF(event, struct sim_scenario, step);
    if (scenario->kind == SIM_FAULT_LEADER_CHURN) {
        depose_leader(scenario);
    } else if (scenario->kind == SIM_FAULT_FRAME_DELAY) {
        delay_heartbeat_round(scenario);
    } else {
        race_step(scenario);
    }
}

static void end_event(struct sim_event *event)
{
    struct sim_scenario *scenario = CONTAINER_OF(event, struct sim_scenario, end);
    sim_world_note(scenario->cluster->world, SIM_NO_PROCESS, "the scenario is over");
    sim_scenario_end(scenario);
    sim_net_heal(scenario->network);
}

void sim_scenario_init(struct sim_scenario *scenario, struct sim_cluster *cluster, struct sim_net *network)
{
    *scenario = (struct sim_scenario){.cluster = cluster, .network = network};
    scenario->step = (struct sim_event){.run = step_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    scenario->end = (struct sim_event){.run = end_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "storm", 0, &scenario->random);
}
