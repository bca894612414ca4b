#include "test/sim/faults/sim_relocation.h"

#define DOWN_NS_MAX (2 * TIME_NS_PER_S)
#define RENUMBERED_NS_MAX (5 * TIME_NS_PER_S)

/* The process must be gone before its address changes hands. A graceful shutdown would still be in progress. */
static void kill_node(struct sim_relocation *relocation, unsigned node)
{
    bool power_loss = random_chance(&relocation->random, 300);
    sim_cluster_crash(relocation->cluster, node, power_loss, sim_up_to(&relocation->random, DOWN_NS_MAX));
}

static bool may_relocate(struct sim_relocation *relocation, unsigned node)
{
    const struct sim_cluster *cluster = relocation->cluster;
    return cluster->config.member.expected_nodes == NULL && sim_cluster_entry(cluster, node) != NULL &&
           sim_budget_condition(relocation->budget, node) == SIM_MEMBER_INTACT;
}

/* Stores the nodes of all members in `out`, and returns their number. Returns 0 unless all are intact. */
static unsigned settled_members(struct sim_relocation *relocation, unsigned out[static SIM_NODES_MAX])
{
    const struct sim_cluster *cluster = relocation->cluster;
    unsigned count = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (cluster->nodes[i].absent) continue;
        if (!may_relocate(relocation, i)) return 0;
        out[count++] = i;
    }
    if (count == 0 || count != sim_cluster_members(cluster)->count) return 0;
    return cluster->removes_member || cluster->updates_address ? 0 : count;
}

static void move_node(struct sim_relocation *relocation, unsigned node, const char *host, enum sim_list list)
{
    kill_node(relocation, node);
    sim_cluster_move(relocation->cluster, node, host, list);
    sim_budget_moved(relocation->budget, node);
}

static void give_new_address(struct sim_relocation *relocation, unsigned node, enum sim_list list)
{
    char host[SIM_NAME_BYTES];
    text_format(host, sizeof host, "host-%u", ++relocation->serial);
    move_node(relocation, node, host, list);
}

/* Gives each of the nodes the address of the next one. */
static void rotate_addresses(struct sim_relocation *relocation, const unsigned *nodes, unsigned count,
                             enum sim_list list)
{
    struct sim_cluster *cluster = relocation->cluster;
    struct sim_settings first = cluster->nodes[nodes[0]].settings;
    for (unsigned i = 0; i < count; i++) {
        const struct sim_settings *next = i + 1 < count ? &cluster->nodes[nodes[i + 1]].settings : &first;
        move_node(relocation, nodes[i], next->peer_host, list);
    }
}

static void move_back(struct sim_event *event)
{
    struct sim_relocation *relocation = CONTAINER_OF(event, struct sim_relocation, move_back);
    struct sim_cluster *cluster = relocation->cluster;
    cluster->is_renumbered = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct configured_member *entry = sim_cluster_entry(cluster, i);
        if (entry != NULL && !sim_cluster_lists_address(cluster, i))
            move_node(relocation, i, entry->peer_urls.items[0].host, SIM_LIST_COMPLETE);
    }
}

static void move_back_later(struct sim_relocation *relocation)
{
    struct sim_world *world = relocation->cluster->world;
    relocation->cluster->is_renumbered = true;
    sim_cluster_exempt(relocation->cluster, SIM_EXEMPT_UNLISTED_ADDRESS);
    sim_world_schedule(world, &relocation->move_back,
                       world->now + (time_ns)random_below(&relocation->random, RENUMBERED_NS_MAX));
}

void sim_relocation_rename(struct sim_relocation *relocation, unsigned node)
{
    struct sim_cluster *cluster = relocation->cluster;
    bool renames_all = random_chance(&relocation->random, 500);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if ((i != node && !renames_all) || !may_relocate(relocation, i)) continue;

        struct sim_settings *settings = &cluster->nodes[i].settings;
        text_format(settings->name, sizeof settings->name, "node-%u.%u", i + 1, ++relocation->serial);
        sim_world_note(cluster->world, i, "is renamed to %s", settings->name);
        sim_cluster_stop(cluster, i, sim_up_to(&relocation->random, DOWN_NS_MAX));
    }
}

void sim_relocation_move(struct sim_relocation *relocation, unsigned node)
{
    unsigned members[SIM_NODES_MAX];
    if (!may_relocate(relocation, node) || settled_members(relocation, members) == 0) return;
    if (!sim_budget_can_lose(relocation->budget, 1)) return;

    give_new_address(relocation, node, SIM_LIST_COMPLETE);
}

unsigned sim_relocation_renumber(struct sim_relocation *relocation)
{
    unsigned members[SIM_NODES_MAX], count = settled_members(relocation, members);
    enum sim_list list = random_chance(&relocation->random, 500) ? SIM_LIST_COMPLETE : SIM_LIST_PARTIAL;
    if (count > 1 && random_chance(&relocation->random, 500)) {
        rotate_addresses(relocation, members, count, list);
    } else {
        for (unsigned i = 0; i < count; i++) give_new_address(relocation, members[i], list);
    }
    return count;
}

void sim_relocation_move_all(struct sim_relocation *relocation)
{
    if (sim_relocation_renumber(relocation) > 1) move_back_later(relocation);
}

void sim_relocation_swap(struct sim_relocation *relocation, unsigned node)
{
    unsigned members[SIM_NODES_MAX], count = settled_members(relocation, members);
    if (count < 3 || !may_relocate(relocation, node)) return;
    const unsigned pair[] = {node, members[random_below(&relocation->random, count)]};
    if (pair[0] == pair[1]) return;

    if (!sim_budget_can_lose(relocation->budget, ARRAY_COUNT(pair))) move_back_later(relocation);
    rotate_addresses(relocation, pair, ARRAY_COUNT(pair), SIM_LIST_COMPLETE);
}

void sim_relocation_change_list(struct sim_relocation *relocation, unsigned node)
{
    struct sim_cluster *cluster = relocation->cluster;
    unsigned members[SIM_NODES_MAX];
    if (!may_relocate(relocation, node) || settled_members(relocation, members) == 0) return;

    bool is_partial = random_chance(&relocation->random, 500);
    cluster->nodes[node].settings.list = is_partial ? SIM_LIST_PARTIAL : SIM_LIST_OUTDATED;
    sim_world_note(cluster->world, node, "gets %s member list", is_partial ? "a partial" : "an outdated");
    sim_cluster_stop(cluster, node, sim_up_to(&relocation->random, DOWN_NS_MAX));
}

void sim_relocation_init(struct sim_relocation *relocation, struct sim_fault_budget *budget)
{
    *relocation = (struct sim_relocation){.cluster = budget->cluster, .budget = budget};
    relocation->move_back = (struct sim_event){.run = move_back, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(budget->cluster->world, "relocation", 0, &relocation->random);
}
