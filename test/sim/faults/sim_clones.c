#include "test/sim/faults/sim_clones.h"

#include "test/sim/faults/sim_files.h"

#define POLL_INTERVAL (50 * TIME_NS_PER_MS)
/* How long originals stay down for a copy. One that hasn't shut down by then is copied while it runs. */
#define STOPPED_NS (2 * TIME_NS_PER_S)
#define FORK_DELAY_NS_MAX (20 * TIME_NS_PER_S)

static bool is_original(const struct sim_clones *clones, unsigned node)
{
    return clones->originals >> node & 1;
}

/* ---- checks ---- */

static bool has_copied_entries(const struct sim_clones *clones, const struct replog *replog)
{
    raft_term term;
    uint32_t chain;
    if (!replog_entry_at(replog, clones->copied_index, &term, &chain))
        return replog_status(replog).raft.applied >= clones->copied_index;
    return clones->copied_chain == 0 || chain == clones->copied_chain;
}

static void check_clone(struct sim_clones *clones, unsigned number)
{
    struct sim_cluster *cluster = clones->cluster;
    const struct replog *replog = sim_node_replog(&cluster->clones[number]);
    if (replog == NULL) return;

    struct replog_status status = replog_status(replog);
    if (sim_writer_has_reached(&clones->originals_writer, &cluster->clones[number]))
        sim_checker_failed(&cluster->checker, SIM_FAILURE_SECURITY,
                           "the clone of node-%u has read the originals' later data", number + 1);
    if (clones->must_serve && status.raft.role == RAFT_LEADER && !has_copied_entries(clones, replog)) {
        sim_checker_violated(&cluster->checker, "the clone of node-%u leads, and lacks entry %llu", number + 1,
                             (unsigned long long)clones->copied_index);
    }

    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct replog *original = sim_node_replog(&cluster->nodes[i]);
        if (original == NULL) continue;
        if (replog_peer_incarnation_record(original, status.self).incarnation != replog_incarnation(replog)) continue;
        sim_checker_failed(&cluster->checker, SIM_FAILURE_SECURITY, "node-%u takes a clone for node-%u", i + 1,
                           number + 1);
    }
}

static void check_separation(struct sim_clones *clones)
{
    struct sim_cluster *cluster = clones->cluster;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        check_clone(clones, i);
        if (sim_writer_has_reached(&clones->clones_writer, &cluster->nodes[i]))
            sim_checker_violated(&cluster->checker, "node-%u has applied a write that was sent to a clone", i + 1);
    }
    if (clones->originals_writer.is_acknowledged) sim_writer_stop(&clones->originals_writer);
}

/* A single-node cluster has no other replica, so even a copy in chunks must be complete. */
static void check_sole_clone(struct sim_clones *clones)
{
    struct sim_checker *checker = &clones->cluster->checker;
    const struct replog *replog = sim_node_replog(&clones->cluster->clones[0]);
    if (replog == NULL) {
        sim_checker_violated(checker, "a copy of the only node failed to start");
    } else if (!has_copied_entries(clones, replog)) {
        sim_checker_violated(checker, "a copy of the only node lacks entry %llu",
                             (unsigned long long)clones->copied_index);
    }
}

/* ---- copying ---- */

static void record_copied_index(struct sim_clones *clones)
{
    const struct sim_checker *checker = &clones->cluster->checker;
    clones->copied_index = checker->commit;
    clones->copied_chain = checker->committed[checker->commit];
}

/* A copy of an empty disk is a new node with a credential. If its settings list an original, it rightly joins there. */
static void omit_new_nodes(struct sim_clones *clones)
{
    struct sim_cluster *cluster = clones->cluster;
    uint32_t empty = 0;
    bool lists_original = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct raft_state state;
        lists_original |= !is_original(clones, i);
        if (!is_original(clones, i)) continue;
        bool has_state = sim_files_read_state(&cluster->clones[i].disk, &state);
        if (has_state ? state.cluster_id == 0 : clones->budget->nodes[i].only_wiped) empty |= 1u << i;
    }
    if (lists_original) clones->originals &= ~empty;
}

static void start_clones(struct sim_clones *clones)
{
    struct sim_cluster *cluster = clones->cluster;
    omit_new_nodes(clones);
    if (clones->originals == 0) {
        clones->state = SIM_CLONES_NONE;
        clones->must_serve = false;
        return;
    }

    enum sim_list list = random_chance(&clones->random, 700) ? SIM_LIST_COMPLETE : SIM_LIST_PARTIAL;
    sim_cluster_start_clones(cluster, clones->originals, list);
    clones->state = SIM_CLONES_RUNNING;
    clones->count++;
    clones->newest = sim_nodes_newest(cluster->clones, cluster->node_count);
    clones->fork_at = cluster->world->now + (time_ns)random_below(&clones->random, FORK_DELAY_NS_MAX);
    if (cluster->node_count == 1) check_sole_clone(clones);

    char key[24];
    text_format(key, sizeof key, "after-copy-%llu", (unsigned long long)clones->count);
    sim_writer_start(&clones->originals_writer, key, cluster->nodes, UINT32_MAX);
    sim_writer_start(&clones->clones_writer, "clones", cluster->clones, clones->originals);
}

/* Returns true if the originals are all the members, and all could vote after a restart. */
static bool copies_intact_cluster(struct sim_clones *clones)
{
    const struct sim_cluster *cluster = clones->cluster;
    unsigned count = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (cluster->nodes[i].absent) continue;
        if (!is_original(clones, i) || sim_budget_condition(clones->budget, i) != SIM_MEMBER_INTACT) return false;
        count += sim_cluster_entry(cluster, i) != NULL;
    }
    return count == sim_cluster_members(cluster)->count;
}

/* Copies all originals at the same instant, like a snapshot of a group of volumes. */
static void copy_at_once(struct sim_clones *clones)
{
    struct sim_cluster *cluster = clones->cluster;
    bool by_block = random_chance(&clones->random, 500);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!is_original(clones, i)) continue;
        sim_world_note(cluster->world, i, "is copied by %s", by_block ? "block" : "file");
        sim_disk_copy(&cluster->clones[i].disk, &cluster->nodes[i].disk, by_block);
    }
    record_copied_index(clones);
    clones->must_serve = copies_intact_cluster(clones);
    start_clones(clones);
}

/* Copies the first original from `node` on in chunks, or starts the clones if there is none. */
static void copy_next_in_chunks(struct sim_clones *clones, unsigned node)
{
    struct sim_cluster *cluster = clones->cluster;
    while (node < cluster->node_count && !is_original(clones, node)) node++;
    if (node == cluster->node_count) {
        start_clones(clones);
    } else if (cluster->nodes[node].state == SIM_NODE_UP) {
        sim_live_copy_begin(&clones->live_copy, node);
    } else {
        clones->state = SIM_CLONES_NONE;
    }
}

static void on_live_copy_ended(struct sim_live_copy *live_copy, bool is_complete)
{
    struct sim_clones *clones = CONTAINER_OF(live_copy, struct sim_clones, live_copy);
    if (is_complete) {
        copy_next_in_chunks(clones, live_copy->node + 1);
    } else {
        clones->state = SIM_CLONES_NONE;
    }
}

static bool originals_are_down(const struct sim_clones *clones)
{
    for (unsigned i = 0; i < clones->cluster->node_count; i++) {
        if (is_original(clones, i) && clones->cluster->nodes[i].state != SIM_NODE_DOWN) return false;
    }
    return true;
}

static void fork_newest_clone(struct sim_clones *clones)
{
    struct sim_cluster *cluster = clones->cluster;
    const struct sim_node *newest = clones->newest;
    clones->fork_at = TIME_NS_NEVER;
    if (newest == NULL) return;

    const struct replog *replog = sim_node_replog(newest);
    if (replog != NULL && replog_current(replog)->leader != 0) {
        if (configuration_count_voters(replog_members(replog), MEMBERS_ALL) > 1)
            sim_checker_violated(&cluster->checker, "the clone of node-%u has a leader without a fork",
                                 newest->member + 1);
        sim_cluster_exempt(cluster, SIM_EXEMPT_COPIED_QUORUM);
    }
    if (cluster->node_count > 1) sim_cluster_fork_clone(cluster, newest->member);
}

static void clones_poll(struct sim_event *event)
{
    struct sim_clones *clones = CONTAINER_OF(event, struct sim_clones, poll);
    struct sim_world *world = clones->cluster->world;
    if (clones->state == SIM_CLONES_NONE) return;
    sim_world_schedule(world, event, world->now + POLL_INTERVAL);

    if (clones->state == SIM_CLONES_RUNNING) check_separation(clones);
    if (clones->state == SIM_CLONES_RUNNING && world->now >= clones->fork_at) fork_newest_clone(clones);
    if (clones->state == SIM_CLONES_STOPPING && (originals_are_down(clones) || world->now >= clones->stop_deadline))
        copy_at_once(clones);
}

/* Returns `node` alone, with some other members, or with all of them. */
static uint32_t draw_originals(struct sim_clones *clones, unsigned node)
{
    const unsigned others_per_mille[] = {0, 500, 1000};
    unsigned per_mille = others_per_mille[random_below(&clones->random, ARRAY_COUNT(others_per_mille))];
    uint32_t originals = 1u << node;
    for (unsigned i = 0; i < clones->cluster->node_count; i++) {
        if (random_chance(&clones->random, per_mille) && sim_cluster_entry(clones->cluster, i) != NULL)
            originals |= 1u << i;
    }
    return originals;
}

void sim_clones_begin(struct sim_clones *clones, unsigned node)
{
    struct sim_cluster *cluster = clones->cluster;
    bool replaces = clones->state == SIM_CLONES_RUNNING && cluster->node_count == 1;
    if (clones->state != SIM_CLONES_NONE && !replaces) return;
    if (cluster->checker.commit == 0 || sim_cluster_entry(cluster, node) == NULL) return;

    sim_cluster_kill_clones(cluster);
    sim_writer_stop(&clones->clones_writer);
    clones->must_serve = false;
    clones->originals = draw_originals(clones, node);
    sim_world_schedule(cluster->world, &clones->poll, cluster->world->now + POLL_INTERVAL);

    if (random_chance(&clones->random, cluster->node_count == 1 ? 800 : 300)) {
        clones->state = SIM_CLONES_COPYING;
        record_copied_index(clones);
        copy_next_in_chunks(clones, 0);
    } else if (random_chance(&clones->random, 500)) {
        clones->state = SIM_CLONES_STOPPING;
        clones->stop_deadline = cluster->world->now + STOPPED_NS;
        for (unsigned i = 0; i < cluster->node_count; i++) {
            if (is_original(clones, i)) sim_cluster_stop(cluster, i, STOPPED_NS);
        }
    } else {
        copy_at_once(clones);
    }
}

/* ---- lifecycle ---- */

void sim_clones_init(struct sim_clones *clones, struct sim_fault_budget *budget)
{
    struct sim_cluster *cluster = budget->cluster;
    *clones = (struct sim_clones){.cluster = cluster, .budget = budget};
    clones->poll = (struct sim_event){.run = clones_poll, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "clones", 0, &clones->random);
    sim_live_copy_init(&clones->live_copy, cluster, on_live_copy_ended);
    sim_writer_init(&clones->clones_writer, cluster, SIM_PROCESS_CLONES_WRITER);
    sim_writer_init(&clones->originals_writer, cluster, SIM_PROCESS_ORIGINALS_WRITER);
}

void sim_clones_free(struct sim_clones *clones)
{
    sim_live_copy_stop(&clones->live_copy);
    sim_writer_free(&clones->clones_writer);
    sim_writer_free(&clones->originals_writer);
}

void sim_clones_quiet(struct sim_clones *clones)
{
    sim_live_copy_stop(&clones->live_copy);
    sim_writer_stop(&clones->originals_writer);
    if (clones->fork_at != TIME_NS_NEVER) clones->fork_at = 0;
    if (clones->state != SIM_CLONES_RUNNING) clones->state = SIM_CLONES_NONE;
}

bool sim_clones_have_served(const struct sim_clones *clones)
{
    for (unsigned i = 0; i < clones->cluster->node_count && clones->must_serve; i++) {
        const struct sim_node *clone = &clones->cluster->clones[i];
        if (is_original(clones, i) && !clone->witness && !sim_writer_has_reached(&clones->clones_writer, clone))
            return false;
    }
    return !clones->must_serve || clones->clones_writer.is_acknowledged;
}
