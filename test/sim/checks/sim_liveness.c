#include "test/sim/checks/sim_liveness.h"

/* The longest time between two checks, between two attempts to find a majority, and until the other nodes return. */
#define INTERVAL_NS_MAX (30 * TIME_NS_PER_S)
#define RETRY_NS_MAX (2 * TIME_NS_PER_S)
#define RETURN_NS_MAX (2 * TIME_NS_PER_S)
/* The bound is far longer than necessary: this time, plus that of so many syncs. */
#define BOUND_NS (60 * TIME_NS_PER_S)
#define BOUND_SYNCS 100
#define SLOW_DISKS_PER_MILLE 400u
#define SLOW_BATCH_BYTES_MIN (64u * 1024)

static void liveness_schedule(struct sim_liveness *liveness, time_ns within)
{
    liveness->next_at = liveness->cluster->world->now + (time_ns)random_below(&liveness->random, (uint64_t)within);
}

static bool is_any_member_down(const struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (cluster->nodes[i].state == SIM_NODE_DOWN && sim_cluster_entry(cluster, i) != NULL) return true;
    }
    return false;
}

bool sim_liveness_is_due(struct sim_liveness *liveness)
{
    const struct sim_cluster *cluster = liveness->cluster;
    if (liveness->next_at == TIME_NS_NEVER) return false;

    /* After a removal, a quorum may need a member that missed earlier changes. Few checks at random times meet that. */
    if (liveness->last_removed != cluster->checker.newest_members.removed[0]) {
        liveness->last_removed = cluster->checker.newest_members.removed[0];
        if (is_any_member_down(cluster)) liveness_schedule(liveness, RETRY_NS_MAX);
    }
    return cluster->world->now >= liveness->next_at;
}

/* ---- what counts as a majority ---- */

static bool is_quorum_of(const struct sim_cluster *cluster, const struct configuration *members, uint32_t nodes)
{
    member_set set = 0;
    bool has_data_member = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!(nodes >> i & 1)) continue;
        set |= configuration_set_of(members, cluster->checker.nodes[i].self);
        has_data_member |= configuration_may_lead(members, cluster->checker.nodes[i].self);
    }
    return has_data_member && configuration_is_quorum(members, set);
}

/* Returns true if the nodes are a quorum of the committed configuration, and of any newer one in their logs. */
static bool is_majority(const struct sim_cluster *cluster, uint32_t nodes)
{
    const struct configuration *committed = sim_cluster_members(cluster);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct replog *replog = sim_node_replog(&cluster->nodes[i]);
        if (!(nodes >> i & 1) || replog == NULL || replog_members(replog)->index <= committed->index) continue;
        if (!is_quorum_of(cluster, replog_members(replog), nodes)) return false;
    }
    return is_quorum_of(cluster, committed, nodes);
}

static bool has_missed_replacement(const struct sim_cluster *cluster, uint32_t nodes)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if ((nodes >> i & 1) && sim_cluster_missed_replacement(cluster, i)) return true;
    }
    return false;
}

/* ---- choosing one ---- */

/* Returns the voters that the product promises to count, one bit each. */
static uint32_t intact_voters(struct sim_liveness *liveness)
{
    struct sim_cluster *cluster = liveness->cluster;
    uint32_t voters = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!configuration_is_voter(sim_cluster_members(cluster), cluster->checker.nodes[i].self)) continue;
        switch (sim_budget_condition(&liveness->nemesis->budget, i)) {
        case SIM_MEMBER_INTACT:
            voters |= 1u << i;
            break;
        case SIM_MEMBER_UNSURE:
            sim_cluster_exempt(cluster, SIM_EXEMPT_UNKNOWN_VOTES);
            break;
        case SIM_MEMBER_MOVED:
            sim_cluster_exempt(cluster, SIM_EXEMPT_UNLISTED_ADDRESS);
            break;
        case SIM_MEMBER_SUSPECT:
            break;
        }
    }
    return voters;
}

/* Returns a node for the majority. Those that know least about each other are the hardest case, so most checks
   prefer nodes that are down, and then those that joined last. */
static unsigned pick_voter(struct sim_liveness *liveness, uint32_t voters, bool prefers_outdated)
{
    const struct sim_cluster *cluster = liveness->cluster;
    unsigned best = 0;
    uint64_t best_rank = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        uint64_t rank = 1 + random_below(&liveness->random, 1000);
        uint32_t slot = configuration_slot(sim_cluster_members(cluster), cluster->checker.nodes[i].self);
        if (prefers_outdated) rank = 1 + slot + (cluster->nodes[i].state == SIM_NODE_DOWN ? MEMBERS_MAX : 0);
        if (!(voters >> i & 1) || rank <= best_rank) continue;
        best = i;
        best_rank = rank;
    }
    return best;
}

/* Returns 0 if there is no intact majority. */
static uint32_t pick_majority(struct sim_liveness *liveness)
{
    uint32_t voters = intact_voters(liveness), majority = 0;
    bool prefers_outdated = random_chance(&liveness->random, 500) || is_any_member_down(liveness->cluster);
    while (!is_majority(liveness->cluster, majority)) {
        if (majority == voters) return 0;
        majority |= 1u << pick_voter(liveness, voters & ~majority, prefers_outdated);
    }
    return majority;
}

/* ---- a check ---- */

static time_ns draw_sync_time(struct sim_liveness *liveness)
{
    static const time_ns percents[] = {20, 100, 500};
    struct sim_nemesis *nemesis = liveness->nemesis;
    if (!random_chance(&liveness->random, SLOW_DISKS_PER_MILLE)) return 0;
    if (!sim_faults_have(nemesis->allowed, SIM_FAULT_ALL_DISKS_SLOW)) return 0;

    /* Some seeds replicate one entry at a time. A member that lags would need a sync for each, and no bound holds.
       That isn't an exemption: no setting of the product makes the batches so small. */
    const struct member_config *config = &liveness->cluster->config.member;
    if (config->append_bytes_max < SLOW_BATCH_BYTES_MIN || config->inflight_bytes_max < SLOW_BATCH_BYTES_MIN) return 0;

    nemesis->counts[SIM_FAULT_ALL_DISKS_SLOW]++;
    time_ns percent = percents[random_below(&liveness->random, ARRAY_COUNT(percents))];
    return config->election_timeout * percent / 100;
}

bool sim_liveness_begin(struct sim_liveness *liveness)
{
    struct sim_cluster *cluster = liveness->cluster;
    liveness_schedule(liveness, RETRY_NS_MAX);
    liveness->majority = cluster->checker.commit > 0 ? pick_majority(liveness) : 0;
    if (liveness->majority == 0) return false;

    liveness->sync_time = draw_sync_time(liveness);
    liveness->bound = BOUND_NS + BOUND_SYNCS * liveness->sync_time;
    sim_world_note(cluster->world, SIM_NO_PROCESS, "faults pause, and only these nodes run: 0x%x; a sync takes %lld ms",
                   liveness->majority, (long long)(liveness->sync_time / TIME_NS_PER_MS));
    liveness->nemesis->counts[SIM_FAULT_MAJORITY_ONLY]++;
    sim_nemesis_pause(liveness->nemesis);
    cluster->operators_wait = true;
    liveness->loses_dns =
        cluster->network->named_port != 0 && liveness->sync_time == 0 && random_chance(&liveness->random, 500);

    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->queue.sync_time = liveness->sync_time;
        node->stay_down = !(liveness->majority >> i & 1);
        /* Some nodes of the majority restart, so that they have nothing but their files. Before DNS is lost, all
           do, since an earlier fault of a disk may have cost them their saved addresses. */
        if (node->stay_down || liveness->loses_dns || random_chance(&liveness->random, 200))
            sim_cluster_crash(cluster, i, random_chance(&liveness->random, 500), 0);
    }
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (liveness->majority >> i & 1) sim_cluster_start(cluster, i);
    }

    char key[24];
    text_format(key, sizeof key, "check-%llu", (unsigned long long)liveness->nemesis->counts[SIM_FAULT_MAJORITY_ONLY]);
    sim_writer_start(&liveness->writer, key, cluster->nodes, liveness->majority);
    return true;
}

void sim_liveness_lose_dns(struct sim_liveness *liveness)
{
    struct sim_cluster *cluster = liveness->cluster;
    sim_world_note(cluster->world, SIM_NO_PROCESS, "DNS fails, and all connections break");
    sim_writer_stop(&liveness->writer);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!(liveness->majority >> i & 1)) continue;
        cluster->network->hosts[i].resolver =
            (enum sim_resolver)random_between(&liveness->random, SIM_DNS_FAILS, SIM_DNS_HANGS);
        for (unsigned j = 0; j < i; j++) sim_net_reset(cluster->network, i, j);
        if (random_chance(&liveness->random, 500)) sim_cluster_crash(cluster, i, true, 0);
    }

    char key[24];
    text_format(key, sizeof key, "check-dns-%llu", (unsigned long long)liveness->nemesis->counts[SIM_FAULT_DNS]++);
    sim_writer_start(&liveness->writer, key, cluster->nodes, liveness->majority);
}

static bool has_written(const struct sim_liveness *liveness)
{
    for (unsigned i = 0; i < liveness->cluster->node_count && liveness->sync_time > 0; i++) {
        if (sim_writer_has_reached(&liveness->writer, &liveness->cluster->nodes[i])) return true;
    }
    return liveness->writer.is_acknowledged;
}

bool sim_liveness_is_satisfied(const struct sim_liveness *liveness)
{
    return has_written(liveness) || !is_majority(liveness->cluster, liveness->majority) ||
           has_missed_replacement(liveness->cluster, liveness->majority);
}

void sim_liveness_end(struct sim_liveness *liveness)
{
    struct sim_cluster *cluster = liveness->cluster;
    sim_world_note(cluster->world, SIM_NO_PROCESS, "faults continue");
    if (has_written(liveness)) {
        liveness->passed++;
        if (!liveness->writer.is_acknowledged) sim_cluster_exempt(cluster, SIM_EXEMPT_SLOW_DISKS);
    } else if (has_missed_replacement(cluster, liveness->majority)) {
        sim_cluster_exempt(cluster, SIM_EXEMPT_MISSED_REPLACEMENT);
    }
    sim_writer_stop(&liveness->writer);

    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->queue.sync_time = 0;
        node->stay_down = node->absent;
        if (node->state != SIM_NODE_DOWN) continue;
        sim_world_schedule(cluster->world, &node->start,
                           cluster->world->now + sim_up_to(&liveness->random, RETURN_NS_MAX));
    }
    if (liveness->loses_dns) sim_net_heal(cluster->network);
    cluster->operators_wait = false;
    sim_nemesis_start(liveness->nemesis);
    liveness_schedule(liveness, INTERVAL_NS_MAX);
}

void sim_liveness_init(struct sim_liveness *liveness, struct sim_nemesis *nemesis)
{
    *liveness = (struct sim_liveness){.cluster = nemesis->cluster, .nemesis = nemesis, .next_at = TIME_NS_NEVER};
    sim_world_random(nemesis->cluster->world, "liveness", 0, &liveness->random);
    sim_writer_init(&liveness->writer, nemesis->cluster, SIM_PROCESS_LIVENESS);
    if (sim_faults_have(nemesis->allowed, SIM_FAULT_MAJORITY_ONLY)) liveness_schedule(liveness, INTERVAL_NS_MAX);
}

void sim_liveness_free(struct sim_liveness *liveness)
{
    sim_writer_free(&liveness->writer);
}
