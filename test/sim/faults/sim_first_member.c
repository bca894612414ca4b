#include "test/sim/faults/sim_first_member.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/checks/sim_contents.h"
#include "test/sim/checks/sim_forks.h"
#include "test/sim/checks/sim_jumps.h"
#include "test/sim/clients/sim_join_tokens.h"
#include "test/sim/sim_describe.h"
#include "test/sim/sim_draw.h"

/* The deadline for each step in a healed cluster. It is far longer than necessary. */
#define STEP_WITHIN (60 * TIME_NS_PER_S)
#define PAUSE_NS_MAX (2 * TIME_NS_PER_S)
#define PROMOTION_NS_MAX (50 * TIME_NS_PER_MS)
/* Most splits outlast the listening. */
#define SPLIT_NS_MAX (3 * PEERS_CALL_TIME)
#define SAVED_WITHIN TIME_NS_PER_S
#define LOAD_MAX 50u
/* These lose no data, so they need no fault budget. */
#define OTHER_FAULTS "kill,power,kill-all,power-all,crash-at-write,stop,pause,disk-slow,disk-stall,network"

#define FIRST 0u

enum disk_fate { DISK_WIPED, DISK_OLD_FILES, DISK_OLD_BLOCKS, DISK_FATE_COUNT };
enum peers_fate { PEERS_REACHABLE, PEERS_CUT_OFF, PEERS_DOWN, PEERS_FATE_COUNT };

struct first_member {
    struct sim_world *world;
    struct random random;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_node *first; /* sim_node.is_left_behind hides it from the checker while it may be alone */
    struct sim_workload workload;
    struct sim_nemesis nemesis;
    struct sim_writer writer; /* writes through the first member */
    struct sim_disk old_disk;
    raft_index jump_index; /* at the most, if the first member leads on the files of `old_disk`; 0 if it won't jump */
    struct client_endpoint endpoints[SIM_NODES_MAX];
    unsigned joining_node;
    bool must_hear_peers; /* the first member listens, and nothing keeps its peers from calling */
    bool has_served_alone;
};

/* ---- time ---- */

static bool story_has_failed(struct first_member *story)
{
    if (story->workload.violated) sim_checker_violated(&story->cluster.checker, "%s", story->workload.text);
    return story->cluster.checker.violated;
}

static void story_pass(struct first_member *story, time_ns duration)
{
    time_ns end = story->world->now + duration;
    while (!story_has_failed(story) && sim_world_step(story->world, end)) continue;
}

/* Runs until the condition holds. Returns false if any check has failed. */
static bool story_await(struct first_member *story, bool (*condition)(struct first_member *story), const char *problem)
{
    time_ns end = story->world->now + STEP_WITHIN;
    while (!story_has_failed(story) && !condition(story)) {
        if (!sim_world_step(story->world, end))
            sim_checker_failed(&story->cluster.checker, SIM_FAILURE_OUTAGE, "%s", problem);
    }
    return !story_has_failed(story);
}

/* ---- what the first member does ---- */

static bool first_votes_alone(const struct first_member *story)
{
    const struct replog *replog = sim_node_replog(story->first);
    return replog != NULL && configuration_is_sole_voter(replog_members(replog), replog_status(replog).self);
}

static bool first_has_company(struct first_member *story)
{
    const struct replog *replog = sim_node_replog(story->first);
    return replog != NULL && replog_members(replog)->count > 1;
}

static bool first_is_disputed(struct first_member *story)
{
    return sim_node_obstacle(story->first).reason == OBSTACLE_SECOND_CLUSTER;
}

static bool first_has_rejoined(struct first_member *story)
{
    return !story->first->is_left_behind;
}

static bool first_has_acknowledged(struct first_member *story)
{
    return story->writer.is_acknowledged;
}

/* Hands the first member back to the checker as soon as it knows of other voters. */
static void observe_first(struct first_member *story)
{
    struct sim_checker *checker = &story->cluster.checker;
    const struct replog *replog = sim_node_replog(story->first);
    if (replog == NULL) return;

    if (first_votes_alone(story)) {
        story->has_served_alone |= replog_consensus(replog).may_serve;
        if (story->has_served_alone && story->must_hear_peers)
            sim_checker_violated(checker, "node-1 serves alone, although it could have heard its peers");
    } else if (story->has_served_alone) {
        sim_checker_violated(checker, "node-1 has served alone, and silently gives up that history");
    } else {
        story->first->is_left_behind = story->first->may_be_disputed = false;
    }
}

static void story_check_node(struct sim_node *node)
{
    if (node->is_left_behind) observe_first(CONTAINER_OF(node->cluster, struct first_member, cluster));
    sim_forks_check(node);
    if (!node->is_left_behind) sim_jumps_check(node);
}

/* ---- the cluster grows ---- */

static bool first_is_down(struct first_member *story)
{
    return story->first->state == SIM_NODE_DOWN;
}

static void write_through_first(struct first_member *story, const char *key)
{
    sim_writer_start(&story->writer, key, story->cluster.nodes, 1u << FIRST);
}

static void copy_first(struct first_member *story)
{
    sim_world_note(story->world, FIRST, "disk is copied");
    sim_disk_copy(&story->old_disk, &story->first->disk, true);

    /* A leader on a live copy appends an empty entry, and then its jump (raft.h, 'Suspected'). */
    const struct replog *replog = sim_node_replog(story->first);
    story->jump_index = replog != NULL ? replog_consensus(replog).last_index + 2 : 0;
}

/* Creates the cluster, and copies its only member, while it runs or after a clean stop. */
static bool begin_alone(struct first_member *story)
{
    sim_cluster_start(&story->cluster, FIRST);
    write_through_first(story, "before");
    if (!story_await(story, first_has_acknowledged, "a first member creates no cluster")) return false;
    sim_writer_stop(&story->writer);
    story->cluster.config.member.heeds_callers = true;

    sim_workload_run(&story->workload);
    story_pass(story, sim_up_to(&story->random, PAUSE_NS_MAX));
    if (random_chance(&story->random, 500)) {
        sim_cluster_stop(&story->cluster, FIRST, TIME_NS_PER_MS);
        if (!story_await(story, first_is_down, "a first member doesn't shut down")) return false;
    }
    copy_first(story);
    return true;
}

static bool joining_node_votes(struct first_member *story)
{
    const struct configured_member *entry = sim_cluster_entry(&story->cluster, story->joining_node);
    return entry != NULL && entry->role == MEMBER_VOTER;
}

/* Sometimes the copy is made again, when the second member is listed, but doesn't vote yet. */
static bool add_member(struct first_member *story, unsigned node)
{
    story->joining_node = node;
    sim_budget_new_node(&story->nemesis.budget, node);
    sim_cluster_start(&story->cluster, node);
    if (node == FIRST + 1 && random_chance(&story->random, 300)) {
        if (!story_await(story, first_has_company, "a first member adds no other")) return false;
        story_pass(story, sim_up_to(&story->random, PROMOTION_NS_MAX));
        if (first_votes_alone(story)) copy_first(story);
    }
    return story_await(story, joining_node_votes, "a new node doesn't become a voter");
}

static bool grow(struct first_member *story)
{
    struct sim_join_tokens tokens;
    sim_join_tokens_init(&tokens, &story->nemesis.budget, SIM_PROCESS_OPERATOR, story->endpoints, 1);
    for (unsigned node = FIRST + 1; node < story->cluster.node_count && add_member(story, node); node++) continue;
    sim_join_tokens_free(&tokens);

    story_pass(story, sim_up_to(&story->random, PAUSE_NS_MAX));
    return !story_has_failed(story);
}

/* ---- the split ---- */

static void cut_off_first(struct first_member *story)
{
    for (unsigned node = FIRST + 1; node < story->cluster.node_count; node++) {
        sim_net_block(&story->network, FIRST, node, true);
        sim_net_block(&story->network, node, FIRST, true);
    }
}

static void take_peers_down(struct first_member *story)
{
    for (unsigned node = FIRST + 1; node < story->cluster.node_count; node++) {
        story->cluster.nodes[node].stay_down = true;
        sim_cluster_crash(&story->cluster, node, random_chance(&story->random, 500), 0);
    }
}

static void heal(struct first_member *story)
{
    sim_world_note(story->world, SIM_NO_PROCESS, "all nodes run, and links are healed");
    sim_nemesis_pause(&story->nemesis);
    for (unsigned node = 0; node < story->cluster.node_count; node++) sim_cluster_start(&story->cluster, node);
}

/* The first member starts again by itself. */
static void replace_first_disk(struct first_member *story, enum disk_fate fate)
{
    static const char *const texts[DISK_FATE_COUNT] = {"wiped", "rolled back, copied", "rolled back"};
    struct sim_node *first = story->first;
    sim_cluster_crash(&story->cluster, FIRST, true, sim_up_to(&story->random, PAUSE_NS_MAX));
    sim_world_note(story->world, FIRST, "disk %s", texts[fate]);
    if (fate == DISK_WIPED) {
        sim_disk_wipe(&first->disk);
    } else {
        sim_disk_copy(&first->disk, &story->old_disk, fate == DISK_OLD_BLOCKS);
        sim_checker_stale_disk(&story->cluster.checker, FIRST);
    }

    sim_checker_corrupt(&story->cluster.checker, FIRST, 1, true);
    first->seen = (struct sim_seen_fork){0};
    first->is_left_behind = true;
    story->has_served_alone = false;
}

static bool split_has_ended(struct first_member *story)
{
    return first_has_rejoined(story) || first_is_disputed(story);
}

/* A jump counts as a configuration, and only one with a higher index refutes the first member. */
static bool peers_can_refute_jump(struct first_member *story)
{
    for (unsigned node = FIRST + 1; node < story->cluster.node_count; node++) {
        struct raft_state saved;
        if (!sim_files_read_state(&story->cluster.nodes[node].disk, &saved)) return false;
        if (saved.members.index <= story->jump_index) return false;
    }
    return true;
}

static bool split_and_heal(struct first_member *story)
{
    enum disk_fate disk = (enum disk_fate)random_below(&story->random, DISK_FATE_COUNT);
    enum peers_fate peers = (enum peers_fate)random_below(&story->random, PEERS_FATE_COUNT);
    bool has_other_faults = random_chance(&story->random, 500);
    story->must_hear_peers = disk != DISK_OLD_BLOCKS && peers == PEERS_REACHABLE && !has_other_faults;
    if (disk == DISK_OLD_FILES && !peers_can_refute_jump(story)) {
        sim_cluster_exempt(&story->cluster, SIM_EXEMPT_HIDDEN_LOSS);
        if (!story_await(story, peers_can_refute_jump, "the members don't save their configuration")) return false;
    }

    sim_workload_set_endpoints(&story->workload, story->endpoints + 1, story->cluster.node_count - 1);
    replace_first_disk(story, disk);
    story->first->may_be_disputed = true;
    if (peers == PEERS_CUT_OFF) cut_off_first(story);
    if (peers == PEERS_DOWN) take_peers_down(story);
    if (has_other_faults) sim_nemesis_start(&story->nemesis);
    write_through_first(story, "alone");
    story_pass(story, (time_ns)random_below(&story->random, SPLIT_NS_MAX));

    heal(story);
    return story_await(story, split_has_ended, "node-1 stays a second cluster, although its peers reach it");
}

/* All clients may use the stopped member. The history would show any response from its data. */
static bool check_stop_lasts(struct first_member *story)
{
    story_pass(story, SAVED_WITHIN);
    sim_workload_set_endpoints(&story->workload, story->endpoints, story->cluster.node_count);
    story_pass(story, sim_up_to(&story->random, PAUSE_NS_MAX));

    cut_off_first(story);
    sim_cluster_crash(&story->cluster, FIRST, true, 0);
    story_pass(story, PAUSE_NS_MAX);
    if (!first_is_disputed(story))
        sim_checker_violated(&story->cluster.checker, "node-1 had stopped as a second cluster, but a restart undid it");

    heal(story);
    return !story_has_failed(story);
}

/* ---- the usual checks ---- */

static bool clients_are_quiet(struct first_member *story)
{
    return sim_workload_is_quiet(&story->workload);
}

static bool clients_have_read_all(struct first_member *story)
{
    return sim_workload_has_read_all(&story->workload);
}

static bool clients_have_written(struct first_member *story)
{
    return sim_workload_has_written_through(&story->workload);
}

static unsigned lowest_member(const struct first_member *story)
{
    return story->first->is_left_behind ? FIRST + 1 : FIRST;
}

static bool members_have_converged(struct first_member *story)
{
    for (unsigned node = lowest_member(story); node < story->cluster.node_count; node++) {
        struct replog_status status;
        if (!sim_cluster_status(&story->cluster, node, &status) || status.recovering) return false;
        if (status.raft.applied != status.raft.last_index || status.raft.applied != story->cluster.checker.commit)
            return false;
    }
    return true;
}

static bool await_members_agree(struct first_member *story)
{
    sim_workload_quiet(&story->workload);
    if (!story_await(story, clients_are_quiet, "clients are still waiting for responses")) return false;
    sim_workload_read_all(&story->workload);
    if (!story_await(story, clients_have_read_all, "some keys can't be read after a split")) return false;

    sim_workload_quiet(&story->workload);
    sim_workload_write_through(&story->workload, (1u << story->cluster.node_count) - (1u << lowest_member(story)));
    return story_await(story, clients_have_written, "some members accept no write after a split") &&
           story_await(story, members_have_converged, "the applied indexes still differ after a split");
}

static bool is_writers_key(struct bytes key)
{
    struct bytes prefix = bytes_of_string(SIM_WRITER_PREFIX);
    return key.size >= prefix.size && bytes_equal(bytes_of(key.data, prefix.size), prefix);
}

/* Checks the real cluster, with the first member if that has rejoined it. */
static bool check_members(struct first_member *story)
{
    static const struct sim_contents_reader reader = {
        .key = sim_workload_read_key, .value = sim_workload_read_value, .foreign = is_writers_key};
    struct sim_cluster *cluster = &story->cluster;
    if (!await_members_agree(story)) return false;

    struct sim_contents_verdict contents = {0};
    const struct store *store = sim_node_store(&cluster->nodes[lowest_member(story)]);
    sim_contents_explain(store, &reader, &story->workload.history, &contents);
    for (unsigned node = lowest_member(story) + 1; node < cluster->node_count; node++)
        sim_contents_compare(store, sim_node_store(&cluster->nodes[node]), &contents);
    if (contents.violated) sim_checker_violated(&cluster->checker, "%s", contents.text);

    struct sim_verdict history;
    sim_history_check(&story->workload.history, &history);
    if (history.violated) sim_checker_violated(&cluster->checker, "%s", history.text);
    if (history.keys_undecided > 0)
        sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER, "the linearizability search hit its limit");
    return !story_has_failed(story);
}

/* ---- the ways on ('A node became a second cluster' in docs/guides/troubleshooting.md) ---- */

static void keep_data_of_peers(struct first_member *story)
{
    replace_first_disk(story, DISK_WIPED);
    story->first->may_be_disputed = false;
    story->must_hear_peers = true;
    if (story_await(story, first_has_rejoined, "node-1 doesn't rejoin with an empty disk")) check_members(story);
}

static bool first_serves(struct first_member *story)
{
    const struct replog *replog = sim_node_replog(story->first);
    if (replog == NULL) return false;
    struct raft_status status = replog_consensus(replog);
    return status.may_serve && status.applied == status.last_index;
}

static void keep_data_of_first(struct first_member *story)
{
    struct sim_cluster *cluster = &story->cluster;
    if (!check_members(story)) return;

    take_peers_down(story);
    sim_cluster_crash(cluster, FIRST, true, 0);
    cluster->checker.only_observes = true;
    story->first->has_force_flag = story->first->may_fork = true;
    story->first->may_be_disputed = false;
    if (!story_await(story, first_serves, "node-1 doesn't serve after --force-new-cluster")) return;
    if (story->writer.is_acknowledged && !sim_writer_has_reached(&story->writer, story->first))
        sim_checker_violated(&cluster->checker, "node-1's fork lacks a write that it had acknowledged alone");

    heal(story);
    story_pass(story, 2 * PEERS_CALL_TIME);
    write_through_first(story, "fork");
    story_await(story, first_has_acknowledged, "node-1's fork accepts no write after the old members have returned");
}

static void story_run(struct first_member *story)
{
    if (!begin_alone(story) || !grow(story) || !split_and_heal(story)) return;
    sim_writer_stop(&story->writer);
    if (first_has_rejoined(story)) {
        sim_workload_set_endpoints(&story->workload, story->endpoints, story->cluster.node_count);
        check_members(story);
        return;
    }

    if (!check_stop_lasts(story)) return;
    if (random_chance(&story->random, 500)) {
        keep_data_of_peers(story);
    } else {
        keep_data_of_first(story);
    }
}

/* ---- setup ---- */

static void story_init_cluster(struct first_member *story, unsigned node_count, uint32_t load,
                               struct sim_log_counts *logged)
{
    static const struct private_key secret = {"the first member's secret"};
    struct server_config config;
    sim_draw_config(&story->random, load, &config);
    config.member.steady_time = (time_ns)SIM_PICK(&story->random, 0, 100, 1000) * TIME_NS_PER_MS;
    config.member.secret = random_chance(&story->random, 500) ? &secret : NULL;
    config.member.listens_first = true;
    /* Otherwise an older release creates the cluster. Then only proof, and no caller's word, ends a rollback. */
    config.member.heeds_callers = random_chance(&story->random, 400);

    sim_net_init(&story->network, story->world);
    story->network.peer_port = SIM_RPC_PORT;
    sim_cluster_init(&story->cluster, story->world, &story->network, &config, node_count, logged);
    sim_cluster_set_initial_members(&story->cluster, 1);
    story->cluster.has_etcd_flags = random_chance(&story->random, 500);
    story->cluster.check_node = story_check_node;
    story->first = &story->cluster.nodes[FIRST];
    for (unsigned i = 0; i < node_count; i++) story->endpoints[i] = sim_node_endpoint(&story->cluster.nodes[i]);
}

static struct first_member *story_new(struct sim_world *world, unsigned node_count, struct sim_log_counts *logged)
{
    struct first_member *story = mem_alloc_zero(sizeof *story);
    story->world = world;
    sim_world_random(world, "first member", 0, &story->random);
    uint32_t load = (uint32_t)sim_log_uniform(&story->random, 1, LOAD_MAX);
    story_init_cluster(story, node_count, load, logged);

    struct sim_workload_options clients;
    sim_draw_workload(&story->random, load, &clients);
    sim_workload_init(&story->workload, world, &story->network, &clients, story->endpoints, node_count);
    sim_writer_init(&story->writer, &story->cluster, SIM_PROCESS_LIVENESS);

    sim_fault_set other_faults;
    char unknown[32];
    CHECK(sim_faults_parse(OTHER_FAULTS, &other_faults, unknown, sizeof unknown));
    sim_nemesis_init(&story->nemesis, &story->cluster, &story->network, &story->workload, other_faults);
    sim_disk_init(&story->old_disk, world, SIM_NODES_MAX);
    return story;
}

static void story_free(struct first_member *story)
{
    story->world->trace = NULL; /* what nodes log while they are freed would hide the end of the run */
    sim_disk_free(&story->old_disk);
    sim_writer_free(&story->writer);
    sim_nemesis_free(&story->nemesis);
    sim_cluster_free(&story->cluster);
    sim_workload_free(&story->workload);
    sim_net_free(&story->network);
    mem_free(story);
}

void sim_first_member_run(struct sim_world *world, unsigned node_count, struct sim_log_counts *logged,
                          struct sim_run_report *report)
{
    struct first_member *story = story_new(world, MAX(node_count, 3), logged);
    story_run(story);

    for (unsigned i = 0; i < SIM_EXEMPTION_COUNT; i++) {
        report->exemptions[i] += story->cluster.exemptions[i];
        report->seeds_without_exemption &= story->cluster.exemptions[i] == 0;
    }
    if (story_has_failed(story)) {
        struct buffer nodes = {0};
        sim_describe_nodes(&story->cluster, &nodes);
        report->outcome = SIM_RUN_VIOLATED;
        report->failure_class = story->cluster.checker.failure_class;
        text_format(report->text, sizeof report->text, "%s%s", story->cluster.checker.text, buffer_string(&nodes));
        buffer_free(&nodes);
    }
    story_free(story);
}
