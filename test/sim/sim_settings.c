#include "test/sim/sim_settings.h"

#include "base/release.h"
#include "test/sim/sim_cluster.h"

struct sim_settings sim_settings_initial(unsigned node)
{
    struct sim_settings settings = {.list = SIM_LIST_INSTALLED};
    snprintf(settings.name, sizeof settings.name, "node-%u", node + 1);
    memcpy(settings.peer_host, settings.name, sizeof settings.peer_host);
    return settings;
}

static bool lists_node(const struct sim_node *node, unsigned other)
{
    const struct sim_cluster *cluster = node->cluster;
    if (other == node->member) return true;

    switch (node->settings.list) {
    case SIM_LIST_COMPLETE:
        return !cluster->nodes[other].absent;
    case SIM_LIST_PARTIAL:
        return !cluster->nodes[other].absent && other < node->member;
    case SIM_LIST_INSTALLED:
    case SIM_LIST_OUTDATED:
        break;
    }
    return node->joins || other < cluster->config.member.members.count;
}

static struct configured_member list_entry(const struct sim_node *node, unsigned number)
{
    const struct sim_cluster *cluster = node->cluster;
    bool is_clone = sim_node_is_clone(node) && (cluster->cloned >> number & 1);
    const struct sim_node *listed = is_clone ? &cluster->clones[number] : &cluster->nodes[number];
    struct sim_settings settings = listed->settings;
    if (node->settings.list == SIM_LIST_OUTDATED) {
        /* etcd's flags even keep the node's own first address, because they have no effect once it has data. */
        if (listed != node || cluster->has_etcd_flags) settings = sim_settings_initial(number);
        if (listed == node) memcpy(settings.name, node->settings.name, sizeof settings.name);
    }

    struct configured_member entry = {.peer_urls = member_urls_of(settings.peer_host, SIM_RPC_PORT)};
    configured_member_set_name(&entry, settings.name);
    if (listed == node || !cluster->has_etcd_flags)
        entry.client_urls = member_urls_of(cluster->network->hosts[listed->number].name, SIM_API_PORT);

    /* Initial members all get the same, fixed witness flags. Any other list has only the node's own. */
    bool is_initial_list = node->settings.list == SIM_LIST_INSTALLED && !node->joins;
    entry.witness =
        is_initial_list ? cluster->config.member.members.items[number].witness : listed == node && node->witness;
    return entry;
}

void sim_settings_list(const struct sim_node *node, struct configuration *out)
{
    const struct sim_cluster *cluster = node->cluster;
    *out = (struct configuration){.release = release_of(version_string())};
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (lists_node(node, i)) out->items[out->count++] = list_entry(node, i);
    }
    out->joins = node->joins && out->count > 1;
    out->assumed = cluster->has_etcd_flags && sim_disk_find(&node->disk, cluster->checker.state_file) != NULL;
}

bool sim_settings_match_address(const struct sim_settings *settings, const struct configured_member *entry)
{
    return entry != NULL && strcmp(entry->peer_urls.items[0].host, settings->peer_host) == 0;
}
