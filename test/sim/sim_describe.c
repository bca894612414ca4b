#include "test/sim/sim_describe.h"

#include <inttypes.h>

void sim_describe_drawn(const struct sim_run_options *options, const struct sim_cluster *cluster, const char *admission,
                        char *out, size_t size)
{
    const struct server_config *config = &cluster->config;
    snprintf(out, size,
             "%u node%s%s, %s, %s, a %s draw, %u operations/s for %lld s, election timeout %lld ms, heartbeat %lld ms, "
             "segments of "
             "%llu KiB, "
             "snapshots from %llu KiB of log, cache of %llu KiB, tail of %llu KiB",
             options->node_count, options->node_count == 1 ? "" : "s",
             options->witness == SIM_WITNESS_YES ? " with a witness" : "",
             cluster->has_etcd_flags ? "coracle etcd" : "coracle serve", admission,
             options->draw == SIM_DRAW_NARROW ? "narrow" : "wide", options->load,
             (long long)(options->duration / TIME_NS_PER_S),
             (long long)(config->member.election_timeout / TIME_NS_PER_MS),
             (long long)(config->member.heartbeat_interval / TIME_NS_PER_MS),
             (unsigned long long)config->member.segment_bytes / 1024,
             (unsigned long long)config->member.snapshot_log_bytes_min / 1024,
             (unsigned long long)config->member.cache_bytes_max / 1024,
             (unsigned long long)config->member.log_tail_bytes / 1024);
}

/* Appends, for example, " members 1 2 (3) 4". Learners are in parentheses. 0 is a member that hasn't started yet, or
   not since its disk was wiped. */
static void describe_members(const struct sim_cluster *cluster, const struct configuration *members, struct buffer *out)
{
    buffer_append_string(out, " members");
    for (uint32_t i = 0; i < members->count; i++) {
        unsigned node = sim_cluster_node_of(cluster, members->items[i].id);
        unsigned number = node < cluster->node_count ? node + 1 : 0;
        buffer_append_format(out, members->items[i].role == MEMBER_VOTER ? " %u" : " (%u)", number);
    }
}

/* Appends the hosts that the configuration lists, unless each member is where it is listed. */
static void describe_addresses(const struct sim_cluster *cluster, const char *label,
                               const struct configuration *members, struct buffer *out)
{
    bool is_current = true;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct configured_member *entry = configuration_find(members, cluster->checker.nodes[i].self);
        is_current &= entry == NULL || sim_settings_match_address(&cluster->nodes[i].settings, entry);
    }
    if (is_current) return;

    buffer_append_format(out, "\n    %s addresses, of index %" PRIu64 ":", label, members->index);
    for (uint32_t i = 0; i < members->count; i++)
        buffer_append_format(out, " %s", members->items[i].peer_urls.items[0].host);
}

static void describe_followers(struct sim_cluster *cluster, unsigned leader, struct buffer *out)
{
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t peer_count = sim_cluster_peers(cluster, leader, peers);
    for (uint32_t i = 0; i < peer_count; i++) {
        const struct raft_peer_status *peer = &peers[i];
        buffer_append_format(out, "\n    sees node-%u: match %" PRIu64 " next %" PRIu64 " %s",
                             sim_cluster_node_of(cluster, peer->id) + 1, peer->match, peer->next,
                             peer->recently_active ? "active" : "silent");
        if (peer->needs_snapshot) buffer_append_string(out, ", needs the snapshot");
        if (peer->recovering) buffer_append_string(out, ", recovering");
    }
}

static void describe_status(const struct replog_status *status, struct buffer *out)
{
    const struct raft_status *raft = &status->raft;
    buffer_append_format(out, "%s term %" PRIu64 " first %" PRIu64 " applied %" PRIu64 " commit %" PRIu64,
                         raft_role_name(raft->role), raft->term, raft->first_index, raft->applied, raft->commit);
    buffer_append_format(out, " durable %" PRIu64 " last %" PRIu64 "/%" PRIu64 " hash %016" PRIx64, raft->durable_index,
                         raft->last_index, raft->last_term, status->apply_hash);
    if (raft->recovering) buffer_append_string(out, " recovering");
    if (raft->may_serve) buffer_append_string(out, " serves");
    if (status->disk_full) buffer_append_string(out, " full");
}

void sim_describe_nodes(struct sim_cluster *cluster, struct buffer *out)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        buffer_append_format(out, "\n  node-%u: ", i + 1);
        struct replog_status status;
        if (!sim_cluster_status(cluster, i, &status)) {
            buffer_append_string(out,
                                 node->state == SIM_NODE_DOWN ? "down" : obstacle_code(sim_node_obstacle(node).reason));
            continue;
        }

        if (node->witness) buffer_append_string(out, "witness, ");
        describe_status(&status, out);
        enum obstacle_reason reason = sim_node_obstacle(node).reason;
        if (reason != OBSTACLE_NONE) buffer_append_format(out, " %s", obstacle_code(reason));

        const struct configuration *latest = replog_members(sim_node_replog(node));
        describe_members(cluster, status.members, out);
        describe_addresses(cluster, "committed", status.members, out);
        if (latest->index != status.members->index) describe_addresses(cluster, "latest", latest, out);
        if (status.raft.role == RAFT_LEADER) describe_followers(cluster, i, out);
    }
}
