#include "test/sim/faults/sim_crash_points.h"

#include "base/check.h"

/* The maximum delay between the trigger and the crash, in disk operations or in time. */
#define OPERATIONS_MAX 24
#define CRASH_DELAY_NS_MAX (30 * TIME_NS_PER_MS)
#define DOWN_NS_MAX (500 * TIME_NS_PER_MS)

static const char *const trigger_events[] = {
    /* Must be first: see sim_crash_points_arm_recovery. */
    "the WAL is corrupt; recovering the missing entries from the other members",
    "creating snapshot",
    "snapshot saved",
    "created a snapshot",
    "receiving snapshot from the leader",
    "releasing the state to load the leader's snapshot",
    "resetting the WAL after a snapshot",
    "installed a snapshot from the leader",
    "truncated conflicting entries at the end of the log",
    /* Twice as likely: the truncated entries' write may be in flight. */
    "truncated conflicting entries at the end of the log",
    "became leader",
    "started a new WAL segment",
    "WAL recovery finished",
    "recovery finished: the log has caught up with the leader",
};
_Static_assert(ARRAY_COUNT(trigger_events) <= 32, "`armed` has one bit per event");

static void on_crash_due(struct sim_event *event)
{
    struct sim_pending_crash *crash = CONTAINER_OF(event, struct sim_pending_crash, event);
    struct sim_crash_points *crash_points = crash->crash_points;
    sim_world_note(crash_points->cluster->world, SIM_NO_PROCESS, "fault: crash point reached (node-%u)",
                   crash->node + 1);
    sim_cluster_crash(crash_points->cluster, crash->node, crash->power_loss,
                      sim_up_to(&crash_points->random, DOWN_NS_MAX));
}

void sim_crash_points_init(struct sim_crash_points *crash_points, struct sim_cluster *cluster)
{
    *crash_points = (struct sim_crash_points){.cluster = cluster};
    sim_world_random(cluster->world, "ambush", 0, &crash_points->random);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        crash_points->crashes[i] = (struct sim_pending_crash){
            .event = {.run = on_crash_due, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS},
            .crash_points = crash_points,
            .node = i,
        };
    }
}

void sim_crash_points_arm(struct sim_crash_points *crash_points)
{
    crash_points->armed |= 1u << random_below(&crash_points->random, ARRAY_COUNT(trigger_events));
}

void sim_crash_points_arm_recovery(struct sim_crash_points *crash_points)
{
    crash_points->armed |= 1;
}

void sim_crash_points_on_log(struct sim_crash_points *crash_points, unsigned number, const char *event)
{
    if (crash_points->armed == 0) return;
    struct random *random = &crash_points->random;
    struct sim_node *node = &crash_points->cluster->nodes[number];
    for (unsigned i = 0; i < ARRAY_COUNT(trigger_events); i++) {
        if ((crash_points->armed >> i & 1) == 0 || strcmp(event, trigger_events[i]) != 0) continue;
        crash_points->armed &= ~(1u << i);
        crash_points->crash_count++;
        bool power_loss = random_chance(random, 600);
        if (random_chance(random, 650)) {
            node->crash_is_kill = !power_loss;
            node->disk.crash_at =
                node->disk.counters.operations + random_between(random, 1, OPERATIONS_MAX >> random_below(random, 3));
            return;
        }
        struct sim_world *world = crash_points->cluster->world;
        crash_points->crashes[number].power_loss = power_loss;
        sim_world_schedule(world, &crash_points->crashes[number].event,
                           world->now + sim_up_to(random, CRASH_DELAY_NS_MAX));
        return;
    }
}

void sim_crash_points_disarm(struct sim_crash_points *crash_points)
{
    crash_points->armed = 0;
    for (unsigned i = 0; i < crash_points->cluster->node_count; i++) {
        sim_world_cancel(crash_points->cluster->world, &crash_points->crashes[i].event);
    }
}
