#include "test/sim/sim_run.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "test/sim/checks/sim_contents.h"
#include "test/sim/checks/sim_forks.h"
#include "test/sim/checks/sim_jumps.h"
#include "test/sim/checks/sim_liveness.h"
#include "test/sim/checks/sim_removal.h"
#include "test/sim/checks/sim_slow_check.h"
#include "test/sim/clients/sim_holders.h"
#include "test/sim/clients/sim_intruder.h"
#include "test/sim/clients/sim_join_tokens.h"
#include "test/sim/clients/sim_members.h"
#include "test/sim/clients/sim_operator.h"
#include "test/sim/clients/sim_tenant.h"
#include "test/sim/clients/sim_users.h"
#include "test/sim/clients/sim_watchers.h"
#include "test/sim/faults/sim_attacker.h"
#include "test/sim/faults/sim_crowd.h"
#include "test/sim/faults/sim_first_member.h"
#include "test/sim/faults/sim_insider.h"
#include "test/sim/faults/sim_panic.h"
#include "test/sim/faults/sim_setting_changes.h"
#include "test/sim/mutant.h"
#include "test/sim/ports/sim_overflow.h"
#include "test/sim/sim_describe.h"

/* Liveness deadlines for a healed cluster, in simulated time: to elect a leader, to serve every read, and to converge.
   They are far longer than necessary. A cluster that misses one is reported as stuck. */
#define LEADER_WITHIN (60 * TIME_NS_PER_S)
#define QUIET_WITHIN (30 * TIME_NS_PER_S)
#define READ_WITHIN (300 * TIME_NS_PER_S)
#define WRITE_WITHIN (60 * TIME_NS_PER_S)
#define AGREE_WITHIN (60 * TIME_NS_PER_S)
#define WATCHED_WITHIN (60 * TIME_NS_PER_S)
#define DROPPED_WITHIN (60 * TIME_NS_PER_S)
/* A lease may outlive its TTL by the duration of a few leader changes. */
#define EXPIRED_WITHIN ((SIM_HOLDERS_TTL_MAX_S + 60) * TIME_NS_PER_S)
/* A blocked member logs the reason every 30 s. Clients send requests only during the first part of the wait. */
#define ALL_CORRUPT_RUN_S 75
#define ALL_CORRUPT_LOAD_S 15
/* How often run_until evaluates its condition. */
#define POLL_INTERVAL (20 * TIME_NS_PER_MS)

struct run {
    struct sim_world world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_workload workload;
    struct sim_nemesis nemesis;
    struct sim_setting_changes settings;
    struct sim_liveness liveness;
    struct sim_operator op;
    unsigned removed_leader; /* the node that check_succession removes */
    unsigned repaired_node;  /* the node that check_idle_repair harms */
    bool is_slow_only;       /* sim_slow_check.h replaces the phase of random faults */
    /* Additional clients, which only some seeds have. */
    struct sim_changes changes;
    struct sim_holders holders;
    struct sim_watchers watchers;
    struct sim_members members;
    struct sim_users users;
    struct sim_join_tokens tokens;
    struct sim_attacker attacker;
    struct sim_insider insider;
    struct sim_intruder intruder;
    struct sim_tenant tenant;
};

/* Share of the seeds without the etcd interface that have a tenant with a quota (sim_tenant.h). */
#define TENANT_PER_MILLE 100u

/* Share of seeds whose nodes run as `coracle etcd`. */
#define ETCD_FLAGS_PER_MILLE 300u

/* Share of seeds with an attacker. */
#define ATTACKED_PER_MILLE 600u
/* Share of the seeds with membership changes that have an insider. */
#define INSIDER_PER_MILLE 400u

static void on_change(void *user, const struct sim_change *change)
{
    sim_holders_check_change(&((struct run *)user)->holders, change);
}

/* If clients use the etcd interface, adds some that hold leases and some that watch, as long as there are free process
   numbers. */
static void begin_holders_and_watchers(struct run *run, const struct client_endpoint *endpoints,
                                       uint32_t endpoint_count)
{
    struct random random;
    sim_world_random(&run->world, "holders and watchers", 0, &random);
    unsigned process = SIM_NODES_MAX + run->workload.options.client_count, free = SIM_CLIENTS_END - process;
    bool any = run->workload.options.etcd_per_mille > 0 && !run->is_slow_only;
    unsigned holders = any ? (unsigned)SIM_PICK(&random, 0, 2, 4, SIM_HOLDERS_MAX) : 0;
    unsigned watchers = any ? (unsigned)SIM_PICK(&random, 0, 2, 4, SIM_WATCHERS_MAX) : 0;
    bool compact = random_chance(&random, 300);
    if (run->cluster.config.serves_as_learner) { /* prefer watchers, and reserve a process for the operator */
        watchers = SIM_WATCHERS_MAX;
        if (free > 0) free--;
    }
    if (holders > free) holders = free;
    if (watchers > free - holders) watchers = free - holders;
    sim_holders_init(&run->holders, &run->world, &run->network, &run->cluster.checker, process, holders, endpoints,
                     endpoint_count);
    sim_watchers_init(&run->watchers, &run->world, &run->network, &run->cluster.checker, &run->changes,
                      process + holders, watchers, compact, endpoints, endpoint_count);
    if (holders + watchers == 0) return;
    run->changes.made = on_change;
    run->changes.user = run;
    run->cluster.changes = &run->changes;
}

/* Runs until the condition holds. Returns false if the time limit is reached first. */
static bool run_until(struct run *run, time_ns limit, bool (*condition)(struct run *run))
{
    struct sim_world *world = &run->world;
    time_ns end = world->now + limit;
    while (world->now < end) {
        if (run->cluster.checker.violated || run->workload.violated || condition(run)) return true;
        time_ns until = world->now + POLL_INTERVAL;
        while (sim_world_step(world, until) && !run->cluster.checker.violated && !run->workload.violated) {}
    }
    return condition(run);
}

static uint64_t writes_of(const struct run *run)
{
    return run->workload.puts_done + run->workload.deletes_done;
}

static bool is_quiet(struct run *run)
{
    return sim_workload_is_quiet(&run->workload) && sim_members_are_settled(&run->members) &&
           sim_users_are_settled(&run->users) && run->tenant.rest.done == NULL;
}

static bool has_leader(struct run *run)
{
    unsigned leader = sim_cluster_leader(&run->cluster);
    return leader < run->cluster.node_count && !run->cluster.nodes[leader].witness;
}

static bool never(struct run *run)
{
    (void)run;
    return false;
}

/* Returns a bit mask of the nodes that must accept writes. */
static uint32_t serving_nodes(const struct run *run)
{
    uint32_t nodes = 0;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        member_id self = run->cluster.checker.nodes[i].self;
        /* A removed node may not have exited yet. */
        bool removed = self != 0 && configuration_find(&run->cluster.checker.newest_members, self) == NULL;
        bool stays_learner = run->members.distrusts_learners && !run->cluster.config.serves_as_learner &&
                             configuration_is_learner(&run->cluster.checker.newest_members, self);
        if (!run->cluster.nodes[i].stay_down && !removed && !stays_learner && !run->cluster.nodes[i].witness)
            nodes |= 1u << i;
    }
    return nodes;
}

static bool has_written_through(struct run *run)
{
    run->workload.write_through &= serving_nodes(run); /* a removal that timed out may still commit */
    return sim_workload_has_written_through(&run->workload);
}

static bool has_read_all(struct run *run)
{
    return sim_workload_has_read_all(&run->workload);
}

static bool leases_are_gone(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.node_count && run->holders.count > 0; i++) {
        const struct sim_node *node = &run->cluster.nodes[i];
        if (node->stay_down || node->witness) continue;
        const struct store *store = sim_node_store(node);
        if (store == NULL || sim_contents_leases(store) > 0) return false;
    }
    return true;
}

static bool watchers_are_current(struct run *run)
{
    return sim_watchers_are_current(&run->watchers);
}

/* Returns true if all nodes that should be up are running and have applied the same entries. */
static bool has_converged(struct run *run)
{
    bool first = true;
    struct replog_status reference;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        struct replog_status status;
        if (run->cluster.nodes[i].stay_down) continue;
        if (!sim_cluster_status(&run->cluster, i, &status) || status.recovering) return false;
        if (status.raft.applied != status.raft.last_index) return false;
        if (first) reference = status;
        first = false;
        if (status.raft.applied != reference.raft.applied) return false;
    }
    return true;
}

__attribute__((format(printf, 3, 4))) static void
report_stuck(struct sim_run_report *report, enum sim_failure_class failure_class, const char *format, ...)
{
    report->outcome = SIM_RUN_STUCK;
    report->failure_class = failure_class;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(report->text, sizeof report->text, format, arguments);
    va_end(arguments);
}

/* Returns true if the witness has compacted its log to one segment, or if a data member is down and may still need the
   log. */
static bool witness_has_dropped(struct run *run)
{
    const struct sim_cluster *cluster = &run->cluster;
    const struct configuration *members = sim_cluster_members(cluster);
    bool is_short = true;
    for (uint32_t i = 0; i < members->count; i++) {
        unsigned node = sim_cluster_node_of(cluster, members->items[i].id);
        bool is_away = node == cluster->node_count || cluster->nodes[node].stay_down;
        if (is_away && !members->items[i].witness) return true;
        if (!is_away && members->items[i].witness)
            is_short &= sim_budget_segment_count(&run->nemesis.budget, node) <= 1; /* a fault may have deleted it */
    }
    return is_short;
}

/* Entries can be committed while the witness compacts its log, and the stores can only be compared at the same index. */
static bool has_settled(struct run *run)
{
    return witness_has_dropped(run) && has_converged(run);
}

/* Adds the state of each node to the report of a failure, as far as it fits. */
static void describe_nodes(struct run *run, struct sim_run_report *report)
{
    struct buffer nodes = {0};
    sim_describe_nodes(&run->cluster, &nodes);
    size_t at = strlen(report->text);
    snprintf(report->text + at, sizeof report->text - at, "%.*s", (int)nodes.size, (const char *)nodes.data);
    buffer_free(&nodes);
}

static void report_violation(struct run *run, struct sim_run_report *report, enum sim_failure_class failure_class,
                             const char *text)
{
    report->outcome = SIM_RUN_VIOLATED;
    report->failure_class = failure_class;
    snprintf(report->text, sizeof report->text, "%s", text);
    describe_nodes(run, report);
}

static bool violated(struct run *run, struct sim_run_report *report)
{
    const struct sim_checker *checker = &run->cluster.checker;
    if (checker->violated) {
        report_violation(run, report, checker->failure_class, checker->text);
    } else if (run->workload.violated) {
        report_violation(run, report, SIM_FAILURE_DATA, run->workload.text);
    }
    return checker->violated || run->workload.violated;
}

/* Runs until the condition holds. Returns false, with a report, if a check is violated or the time limit is reached.
   `failure_class` is that of a missed limit. */
__attribute__((format(printf, 6, 7))) static bool await(struct run *run, struct sim_run_report *report,
                                                        enum sim_failure_class failure_class, time_ns limit,
                                                        bool (*condition)(struct run *run), const char *format, ...)
{
    bool holds = run_until(run, limit, condition);
    if (violated(run, report)) return false;
    if (holds) return true;

    char problem[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(problem, sizeof problem, format, arguments);
    va_end(arguments);
    report_stuck(report, failure_class, "%s (waited %lld s)", problem, (long long)(limit / TIME_NS_PER_S));
    describe_nodes(run, report);
    return false;
}

static bool begins_with(struct bytes key, const char *text)
{
    struct bytes prefix = bytes_of_string(text);
    return key.size >= prefix.size && bytes_equal(bytes_of(key.data, prefix.size), prefix);
}

/* Returns true if the key isn't one of the workload's. */
static bool is_foreign_key(struct bytes key)
{
    return begins_with(key, SIM_HOLDERS_PREFIX) || begins_with(key, SIM_USERS_PREFIX) ||
           begins_with(key, SIM_TENANT_PREFIX) || begins_with(key, SIM_WRITER_PREFIX);
}

static const struct sim_contents_reader reader = {
    .key = sim_workload_read_key, .value = sim_workload_read_value, .foreign = is_foreign_key};

/* Compares all stores with one another and with the history. This completes the history. */
static bool check_contents(struct run *run, struct sim_run_report *report)
{
    struct sim_contents_verdict verdict = {0};
    const struct store *first = NULL;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        const struct sim_node *node = &run->cluster.nodes[i];
        if (node->state != SIM_NODE_UP || node->stay_down || node->witness) continue;
        const struct store *store = kv_store(server_kv(node->server));
        if (first == NULL) {
            first = store;
            sim_contents_explain(store, &reader, &run->workload.history, &verdict);
        } else {
            sim_contents_compare(first, store, &verdict);
        }
    }
    report->contents_compared += verdict.keys + verdict.changes;
    if (verdict.violated) report_violation(run, report, SIM_FAILURE_DATA, verdict.text);
    return !verdict.violated;
}

/* Runs a fault that needs a new cluster, if the seed has been clean so far. */
static void run_epilogue(enum sim_fault fault, const struct sim_run_options *options, struct sim_log_counts *logged,
                         struct sim_run_report *report)
{
    if (report->outcome != SIM_RUN_CLEAN) return;

    struct sim_world *world = mem_alloc_zero(sizeof *world);
    sim_world_init(world, options->seed);
    world->trace = options->trace;
    sim_world_note(world, SIM_NO_PROCESS, "fault, on a new cluster: %s", sim_fault_text(fault));
    if (fault == SIM_FAULT_FIRST_MEMBER) {
        sim_first_member_run(world, options->node_count, logged, report);
    } else if (!sim_crowd_run(world, options->node_count, logged, &report->failure_class, report->text,
                              sizeof report->text)) {
        report->outcome = SIM_RUN_VIOLATED;
    }

    report->trace_hash ^= world->trace_hash;
    report->events += world->event_count;
    report->faults[fault]++;
    sim_world_free(world);
    mem_free(world);
}

static void check_history(struct run *run, struct sim_run_report *report)
{
    struct sim_verdict verdict;
    sim_history_check(&run->workload.history, &verdict);
    report->keys_undecided += verdict.keys_undecided;
    if (verdict.violated) report_violation(run, report, SIM_FAILURE_DATA, verdict.text);
}

/* Runs a cluster in which most replicas are corrupt or lost. Any responses must be correct, and a member that doesn't
   participate must log the reason. */
static void run_all_corrupt(struct run *run, struct sim_run_report *report)
{
    run_until(run, ALL_CORRUPT_LOAD_S * TIME_NS_PER_S, never);
    sim_workload_quiet(&run->workload);
    run_until(run, (ALL_CORRUPT_RUN_S - ALL_CORRUPT_LOAD_S) * TIME_NS_PER_S, never);
    run_until(run, QUIET_WITHIN, is_quiet);
    if (violated(run, report)) return;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        struct replog_status status;
        if (run->cluster.nodes[i].stay_down || run->cluster.nodes[i].awaits_token) continue;
        bool takes_part = sim_cluster_status(&run->cluster, i, &status) && !status.raft.recovering;
        if (takes_part || sim_budget_halt_reason(&run->nemesis.budget, i)[0] != 0) continue;
        report_stuck(report, SIM_FAILURE_LESSER,
                     "all replicas are corrupt, and node-%u halted without naming a file or an entry", i + 1);
        describe_nodes(run, report);
        return;
    }
}

static bool has_written(struct run *run)
{
    return run->liveness.writer.is_acknowledged;
}

/* Stops the checks and the clients while an operator forks the cluster. resume_clients continues with the fork. */
static void end_history(struct run *run)
{
    sim_watchers_end(&run->watchers);
    sim_members_free(&run->members); /* it would switch off the nodes that a fork removes */
    run->members.cluster = NULL;
    run->members.in_flight = false;
    run->cluster.checker.only_observes = run->cluster.operators_wait = true;
    run->cluster.changes = NULL;
}

/* Returns true if a node hasn't forked because its restart found injected corruption. From then on the node knows of
   that, and must not be named again. `excused` has a bit for each such node. */
static bool excuse_corrupt_fork(struct sim_cluster *cluster, uint32_t *excused)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!node->may_fork || !node->was_corrupted || !node->is_too_corrupt_to_fork || (*excused >> i & 1)) continue;
        node->may_fork = false;
        *excused |= 1u << i;
        sim_cluster_exempt(cluster, SIM_EXEMPT_CORRUPT_FORK);
        return true;
    }
    return false;
}

/* A restore loses every write since the last backup, so it must not be the only way out if a member has them all. */
static void check_restore_is_needed(struct run *run, struct sim_run_report *report)
{
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        if (!sim_budget_has_all_data(&run->nemesis.budget, i)) continue;
        report_stuck(report, SIM_FAILURE_DATA, "the guide leads to a restore, although node-%u has all data", i + 1);
        describe_nodes(run, report);
        return;
    }
}

/* Checks that a cluster without an intact majority serves by itself, or once the operator has followed the guide. */
static void check_way_out(struct run *run, struct sim_run_report *report)
{
    sim_attacker_free(&run->attacker); /* under the policy ADDRESSES, a lost member's address is a credential */
    sim_insider_free(&run->insider);
    sim_writer_start(&run->liveness.writer, "way-out", run->cluster.nodes, UINT32_MAX);
    run_until(run, WRITE_WITHIN + TIME_NS_PER_S, has_written);
    if (violated(run, report) || has_written(run)) return;

    end_history(run);
    enum sim_way_out way_out;
    uint32_t excused = 0;
    do {
        way_out = sim_operator_recover(&run->op);
    } while (way_out == SIM_WAY_OUT_RECOVERY && !run_until(run, WRITE_WITHIN, has_written) &&
             excuse_corrupt_fork(&run->cluster, &excused));
    if (violated(run, report)) return;

    report->recoveries = has_written(run);
    if (has_written(run)) return;
    if (way_out == SIM_WAY_OUT_RESTORE) {
        check_restore_is_needed(run, report);
        return;
    }

    report_stuck(report, SIM_FAILURE_OUTAGE,
                 way_out == SIM_WAY_OUT_NONE ? "the cluster accepts no write, and the guide leads to no recovery"
                                             : "no write succeeds after `coracle recover`");
    describe_nodes(run, report);
}

static bool has_listed_leader(struct run *run)
{
    unsigned leader = sim_cluster_leader(&run->cluster);
    return leader < run->cluster.node_count && sim_cluster_entry(&run->cluster, leader) != NULL;
}

static bool operator_is_idle(struct run *run)
{
    return run->op.rest.done == NULL;
}

static bool may_remove_leader(struct run *run)
{
    return operator_is_idle(run) && has_leader(run) && has_listed_leader(run);
}

static bool removal_is_decided(struct run *run)
{
    return operator_is_idle(run) || sim_cluster_entry(&run->cluster, run->removed_leader) == NULL;
}

/* A few split votes can take as long as a shorter election timeout. */
#define SUCCESSION_TIMEOUT_MIN (500 * TIME_NS_PER_MS)

/* Removes the leader of a healed cluster. Its successor must not wait for the election timeout. */
static void check_succession(struct run *run, struct sim_run_report *report)
{
    struct sim_cluster *cluster = &run->cluster;
    const struct member_config *config = &cluster->config.member;

    /* A lookup can't be canceled, so one that began during a DNS outage may still keep two followers apart. */
    run_until(run, cluster->network->lookups_end_at - run->world.now, never);
    /* The members may not have reconnected yet, and count as healthy only some time after that. */
    run_until(run, PEERS_RECONNECT_TIME(config->rpc_timeout) + config->steady_time, never);
    if (!await(run, report, SIM_FAILURE_OUTAGE, LEADER_WITHIN, may_remove_leader,
               "a healed cluster has lost its leader"))
        return;

    run->removed_leader = sim_cluster_leader(cluster);
    enum error expected = sim_removal_predict(cluster, run->removed_leader);
    if (expected == ERR_OK && !sim_removal_leaves_intact_quorum(cluster, run->removed_leader)) {
        sim_cluster_exempt(cluster, SIM_EXEMPT_DELETED_FILES);
        return;
    }

    sim_operator_remove(&run->op, run->removed_leader);
    time_ns limit = MAX(config->election_timeout, SUCCESSION_TIMEOUT_MIN) - 2 * POLL_INTERVAL;
    if (!await(run, report, SIM_FAILURE_OUTAGE, QUIET_WITHIN, removal_is_decided,
               "the leader's removal isn't decided") ||
        !await(run, report, SIM_FAILURE_LESSER, limit, has_listed_leader,
               "a removed leader has no successor within an election timeout") ||
        !await(run, report, SIM_FAILURE_OUTAGE, QUIET_WITHIN, operator_is_idle,
               "the leader's removal gets no response"))
        return;

    bool is_removed = sim_cluster_entry(cluster, run->removed_leader) == NULL;
    if (run->op.result == expected && is_removed == (expected == ERR_OK)) return;
    report_stuck(report, SIM_FAILURE_LESSER,
                 "removing the leader node-%u must return %s; it has returned %s, and the member is %s",
                 run->removed_leader + 1, error_code(expected), error_code(run->op.result),
                 is_removed ? "removed" : "still listed");
    describe_nodes(run, report);
}

#define IDLE_REPAIR_PER_MILLE 400u

static bool repaired_node_has_log(struct run *run)
{
    struct replog_status status;
    return sim_cluster_status(&run->cluster, run->repaired_node, &status);
}

static bool repaired_node_is_recovering(struct run *run)
{
    struct replog_status status;
    return !sim_cluster_status(&run->cluster, run->repaired_node, &status) || status.recovering;
}

/* A member loses a file while no client writes, and loses power in the instant in which it reports that it has
   recovered. It must then start intact. The other phases can't show that, because there the next write follows soon. */
static void check_idle_repair(struct run *run, struct sim_run_report *report, struct random *random)
{
    struct sim_cluster *cluster = &run->cluster;
    unsigned number = run->repaired_node = (unsigned)random_below(random, cluster->node_count);
    if (!sim_budget_lose_file(&run->nemesis.budget, number)) return;

    time_ns end = run->world.now + AGREE_WITHIN;
    while (repaired_node_is_recovering(run) && sim_world_step(&run->world, end)) continue;
    if (violated(run, report)) return;
    if (repaired_node_is_recovering(run)) {
        report_stuck(report, SIM_FAILURE_OUTAGE, "node-%u doesn't recover in an idle cluster", number + 1);
        describe_nodes(run, report);
        return;
    }

    sim_cluster_crash(cluster, number, true, 0);
    if (!await(run, report, SIM_FAILURE_OUTAGE, AGREE_WITHIN, repaired_node_has_log, "a repaired member doesn't start"))
        return;
    if (cluster->checker.nodes[number].was_recovering)
        report_stuck(report, SIM_FAILURE_OUTAGE, "node-%u had reported its recovery, but a restart undid it",
                     number + 1);
}

#define PANIC_PER_MILLE 400u

static void check_panic(struct run *run, struct sim_run_report *report)
{
    sim_attacker_free(&run->attacker);
    sim_insider_free(&run->insider);
    end_history(run);
    run->nemesis.counts[SIM_FAULT_PANIC] += sim_panic_run(&run->op, &run->liveness.writer, &run->nemesis.relocation);
    violated(run, report);
}

#define FORK_FAULTS_TIME (10 * TIME_NS_PER_S)

static bool fork_has_grown(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        const struct configured_member *entry = sim_cluster_entry(&run->cluster, i);
        if (run->cluster.nodes[i].absent || run->cluster.nodes[i].is_left_behind) continue;
        if (entry == NULL || (entry->role != MEMBER_VOTER && entry->role != MEMBER_LEARNER)) return false;
    }
    return true;
}

static bool joins_by_itself(const struct sim_node *node)
{
    if (node->state != SIM_NODE_UP || !node->joins || node->has_token || node->was_corrupted) return false;
    if (node->has_secret && !node->cluster->forked->has_secret) return false; /* it can't authenticate the fork */

    /* If the old cluster had begun to add the node, the fork has removed its key. Only a secret outweighs that. */
    struct raft_state state;
    return node->has_secret || !sim_files_read_state(&node->disk, &state) ||
           !configuration_has_removed(sim_cluster_members(node->cluster), state.member);
}

/* Returns true if the node runs with intact files, but has no log, and needs an operator to join the fork. */
static bool is_stranded(const struct sim_node *node)
{
    return node->state == SIM_NODE_UP && !node->absent && !node->was_corrupted && node->seen.self == 0 &&
           !joins_by_itself(node);
}

static bool stranded_nodes_ask_for_help(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        const struct sim_node *node = &run->cluster.nodes[i];
        if (!is_stranded(node)) continue;

        /* The fork doesn't list the node, so no other command lets it in. */
        if (!sim_operator_admits_for(sim_node_obstacle(node).reason)) return false;
    }
    return true;
}

/* Lets the other nodes join the fork empty. Old members run until it is their turn. A node that is already waiting to
   join must do so by itself, or say why it can't. */
static bool grow_fork(struct run *run, struct sim_run_report *report)
{
    struct sim_cluster *cluster = &run->cluster;
    if (!await(run, report, SIM_FAILURE_LESSER, AGREE_WITHIN, stranded_nodes_ask_for_help,
               "a node stays out of the fork, and doesn't say why"))
        return false;

    cluster->operators_wait = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (is_stranded(node)) sim_cluster_exempt(cluster, SIM_EXEMPT_JOIN_BEFORE_FORK);
        if (node->seen.self == 0 && !joins_by_itself(node)) node->is_left_behind = true;
    }
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!cluster->nodes[i].is_left_behind || cluster->nodes[i].absent) continue;
        sim_cluster_crash(cluster, i, false, 0);
        sim_budget_new_node(&run->nemesis.budget, i);
        sim_cluster_start(cluster, i);
        if (!await(run, report, SIM_FAILURE_OUTAGE, AGREE_WITHIN, fork_has_grown,
                   "an empty node doesn't join the fork"))
            return false;
    }
    return await(run, report, SIM_FAILURE_OUTAGE, AGREE_WITHIN, fork_has_grown, "a waiting node doesn't join the fork");
}

static bool liveness_is_satisfied(struct run *run)
{
    return sim_liveness_is_satisfied(&run->liveness);
}

/* Runs one check of sim_liveness.h, while the workload waits. Returns false if the cluster is stuck. */
static bool check_liveness(struct run *run, struct sim_run_report *report)
{
    struct sim_liveness *liveness = &run->liveness;
    if (!sim_liveness_begin(liveness)) return true;
    sim_workload_quiet(&run->workload);
    run->attacker.intercepts_running = false;
    if (!await(run, report, SIM_FAILURE_OUTAGE, liveness->bound, liveness_is_satisfied,
               "an intact majority (bit mask 0x%x) accepts no write; a sync takes %lld ms", liveness->majority,
               (long long)(liveness->sync_time / TIME_NS_PER_MS)))
        return false;

    if (liveness->loses_dns) {
        time_ns met_at = run->world.now + SIM_LIVENESS_MEET_NS;
        while (sim_world_step(&run->world, met_at)) continue;
        sim_liveness_lose_dns(liveness);
        if (!await(run, report, SIM_FAILURE_OUTAGE, liveness->bound, liveness_is_satisfied,
                   "an intact majority (bit mask 0x%x) accepts no write without DNS", liveness->majority))
            return false;
    }

    sim_liveness_end(liveness);
    run->attacker.intercepts_running = true;
    sim_workload_run(&run->workload);
    return true;
}

/* Returns false if a check has failed. */
static bool run_faults(struct run *run, const struct sim_run_options *options, struct sim_run_report *report)
{
    struct sim_world *world = &run->world;
    time_ns end = world->now + options->duration;
    while (world->now < end && !run->cluster.checker.violated && !run->workload.violated &&
           (options->writes_max == 0 || writes_of(run) < options->writes_max)) {
        sim_world_step(world, end);
        sim_setting_changes_step(&run->settings, &run->nemesis);
        if (!sim_liveness_is_due(&run->liveness)) continue;

        time_ns began = world->now;
        if (!check_liveness(run, report)) return false;
        end += world->now - began;
    }
    return !violated(run, report);
}

static bool clones_have_served(struct run *run)
{
    return sim_clones_have_served(&run->nemesis.clones);
}

static bool moves_are_recorded(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        bool is_member = !run->cluster.nodes[i].stay_down && sim_cluster_entry(&run->cluster, i) != NULL;
        if (is_member && !sim_cluster_lists_address(&run->cluster, i)) return false;
    }
    return true;
}

/* Checks that the healed cluster serves through every node, and converges. Returns false if it doesn't. */
static bool await_convergence(struct run *run, struct sim_run_report *report)
{
    sim_workload_quiet(&run->workload);
    if (!await(run, report, SIM_FAILURE_OUTAGE, QUIET_WITHIN, is_quiet,
               "clients are still waiting for responses after the faults") ||
        !await(run, report, SIM_FAILURE_OUTAGE, LEADER_WITHIN, has_leader, "no leader after the faults"))
        return false;

    sim_workload_read_all(&run->workload);
    if (!await(run, report, SIM_FAILURE_OUTAGE, READ_WITHIN, has_read_all, "some keys can't be read after the faults"))
        return false;

    sim_workload_quiet(&run->workload);
    sim_workload_write_through(&run->workload, serving_nodes(run));
    return await(run, report, SIM_FAILURE_OUTAGE, WRITE_WITHIN, has_written_through,
                 "some nodes accept no write after the last read") &&
           await(run, report, SIM_FAILURE_OUTAGE, EXPIRED_WITHIN, leases_are_gone,
                 "leases still exist after the last renewal") &&
           await(run, report, SIM_FAILURE_OUTAGE, WATCHED_WITHIN, watchers_are_current,
                 "a watch still lacks the last write") &&
           await(run, report, SIM_FAILURE_OUTAGE, WRITE_WITHIN, clones_have_served,
                 "clones of all members accept no write") &&
           await(run, report, SIM_FAILURE_OUTAGE, AGREE_WITHIN, has_converged,
                 "the applied indexes still differ after the last write") &&
           await(run, report, SIM_FAILURE_LESSER, DROPPED_WITHIN, has_settled,
                 "the witness still retains entries that all data members have");
}

/* Begins a new history with the contents of the fork, and lets the clients continue. Returns false if a check fails. */
static bool resume_clients(struct run *run, struct sim_run_report *report)
{
    const struct store *store = sim_node_store(&run->cluster.nodes[sim_cluster_leader(&run->cluster)]);
    struct sim_history history = {0};
    struct sim_contents_verdict verdict = {0};
    sim_contents_inherit(store, &reader, &run->workload.history, &history, &verdict);
    sim_workload_follow_fork(&run->workload, &history);
    if (verdict.violated) {
        report_violation(run, report, SIM_FAILURE_DATA, verdict.text);
        return false;
    }

    sim_holders_restart(&run->holders);
    if (run->holders.count + run->watchers.count > 0) {
        sim_changes_follow_fork(&run->changes, store);
        run->cluster.changes = &run->changes;
    }
    sim_workload_run(&run->workload);
    sim_holders_run(&run->holders);
    sim_watchers_run(&run->watchers);
    return true;
}

static bool fork_serves(struct run *run)
{
    return has_written(run) && has_leader(run) && sim_workload_is_quiet(&run->workload);
}

/* Old members never hear of a fork that has a new address, so `coracle recover` tells the operator to stop them. One
   that still runs at its listed address would attract the empty nodes, which would wait there for a leader. */
static void stop_members_that_miss_fork(struct sim_cluster *cluster)
{
    const struct sim_node *fork = cluster->forked;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        const struct replog *replog = sim_node_replog(node);
        if (replog == NULL || node->has_obeyed || node->seen.fork_id == fork->seen.fork_id) continue;

        const struct configuration *members = replog_members(replog);
        const struct configured_member *listed = configuration_find(members, fork->seen.self);
        if (listed == NULL || sim_settings_match_address(&fork->settings, listed)) continue;
        if (!sim_settings_match_address(&node->settings, configuration_find(members, node->seen.self))) continue;

        sim_cluster_exempt(cluster, SIM_EXEMPT_UNNOTICED_FORK);
        node->stay_down = true;
        sim_cluster_crash(cluster, i, false, 0);
    }
}

/* Checks that a fork is a cluster like any other: it grows, and serves correctly under the faults of this seed. */
static void check_fork(struct run *run, struct sim_run_report *report)
{
    struct sim_cluster *cluster = &run->cluster;
    sim_world_note(&run->world, cluster->forked->number, "the other nodes join this fork");
    stop_members_that_miss_fork(cluster);
    sim_cluster_follow_fork(cluster);
    sim_budget_reset(&run->nemesis.budget);
    cluster->removes_member = false;
    sim_writer_start(&run->liveness.writer, "growing", cluster->nodes, UINT32_MAX);
    if (!grow_fork(run, report) || !await(run, report, SIM_FAILURE_OUTAGE, WRITE_WITHIN, fork_serves,
                                          "the fork accepts no write after it has grown"))
        return;

    PROBE(FORK_GREW);
    sim_writer_stop(&run->liveness.writer);
    if (!resume_clients(run, report)) return;

    cluster->voters = configuration_count_voters(sim_cluster_members(cluster), MEMBERS_ALL);
    sim_nemesis_start(&run->nemesis);
    run_until(run, FORK_FAULTS_TIME, never);

    sim_world_note(&run->world, SIM_NO_PROCESS, "faults end in the fork");
    sim_nemesis_pause(&run->nemesis);
    sim_clones_quiet(&run->nemesis.clones);
    sim_budget_end(&run->nemesis.budget);
    sim_holders_quiet(&run->holders);
    sim_watchers_quiet(&run->watchers);
    if (await_convergence(run, report) && check_contents(run, report)) check_history(run, report);
}

/* Starts the nodes and the clients, and injects faults. Returns false if a check has failed. */
static bool run_first_phase(struct run *run, const struct sim_run_options *options, struct sim_run_report *report,
                            struct random *random)
{
    if (run->is_slow_only) {
        sim_slow_check_run(&run->nemesis);
        return !violated(run, report);
    }

    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        if (!run->cluster.nodes[i].absent) sim_cluster_start(&run->cluster, i);
    }
    /* In half of the seeds, the cluster first elects a leader. */
    if (random_chance(random, 500)) run_until(run, 10 * TIME_NS_PER_S, has_leader);
    sim_nemesis_start(&run->nemesis);
    sim_workload_run(&run->workload);
    sim_holders_run(&run->holders);
    sim_watchers_run(&run->watchers);
    sim_members_run(&run->members);
    sim_users_run(&run->users);
    sim_intruder_run(&run->intruder);
    return run_faults(run, options, report);
}

static void run_phases(struct run *run, const struct sim_run_options *options, struct sim_run_report *report,
                       struct random *random)
{
    struct sim_world *world = &run->world;
    if (!run_first_phase(run, options, report, random)) return;

    CHECK(!MUTANT(ABORT));
    static uint64_t runs; /* must not influence a run */
    if (MUTANT(RUNS_DIFFER)) sim_world_fold(world, runs++);
    sim_world_note(world, SIM_NO_PROCESS, "faults end");
    bool heals_only_majority = random_chance(random, 250);
    sim_nemesis_end(&run->nemesis, heals_only_majority);
    run->attacker.intercepts_running = false;
    sim_holders_quiet(&run->holders);
    sim_watchers_quiet(&run->watchers);
    sim_members_quiet(&run->members);
    sim_users_quiet(&run->users);
    run->tenant.is_quiet = true;
    if (run->nemesis.budget.all_corrupt) {
        sim_watchers_end(&run->watchers);
        run_all_corrupt(run, report);
        if (report->outcome == SIM_RUN_CLEAN) check_history(run, report);
        if (report->outcome == SIM_RUN_CLEAN) check_way_out(run, report);
        return;
    }
    if (!await_convergence(run, report)) return;
    sim_workload_quiet(&run->workload);
    if (!check_contents(run, report)) return;
    if (!heals_only_majority &&
        !await(run, report, SIM_FAILURE_LESSER, LEADER_WITHIN, moves_are_recorded, "a move isn't recorded"))
        return;
    check_history(run, report);
    if (heals_only_majority || report->outcome != SIM_RUN_CLEAN) return;

    if (sim_faults_have(options->faults, SIM_FAULT_PANIC) && random_chance(random, PANIC_PER_MILLE)) {
        check_panic(run, report);
    } else if (sim_faults_have(options->faults, SIM_FAULT_DELETED) && random_chance(random, IDLE_REPAIR_PER_MILLE)) {
        check_idle_repair(run, report, random);
    } else if (sim_faults_have(options->faults, SIM_FAULT_MEMBERS)) {
        check_succession(run, report);
    }
}

/* The workload already logs in as root. */
static void log_in_as_root(struct run *run)
{
    const char *password = SIM_USERS_ROOT_PASSWORD;
    run->users.has_holder = run->holders.password_is_reset =
        run->users.checker != NULL && run->holders.use_rest && run->holders.count > 0;
    if (run->users.has_holder) {
        sim_holders_set_user(&run->holders, SIM_USERS_HOLDER, SIM_USERS_HOLDER_PASSWORD);
    } else {
        sim_holders_set_user(&run->holders, "root", password);
    }
    for (unsigned i = 0; i < run->watchers.count; i++)
        client_set_user(run->watchers.watchers[i].caller.client, "root", password);
    if (run->members.cluster != NULL) client_set_user(run->members.caller.client, "root", password);
    if (run->tokens.cluster != NULL) sim_rest_set_user(&run->tokens.rest, "root", password);
}

static void check_history_of_node(struct sim_node *node)
{
    sim_forks_check(node);
    sim_jumps_check(node);
}

void sim_run(const struct sim_run_options *given, struct sim_log_counts *logged, struct sim_run_report *report)
{
    *report = (struct sim_run_report){.outcome = SIM_RUN_CLEAN};
    struct run *run = mem_alloc_zero(sizeof *run);
    struct random random;
    struct server_config config;
    struct sim_workload_options load;
    struct client_endpoint endpoints[SIM_NODES_MAX];
    struct sim_run_options options = *given;
    sim_world_init(&run->world, options.seed);
    run->world.trace = options.trace;
    sim_draw_options(&run->world, &options);
    bool has_crowd = sim_draw_epilogue(&run->world, &options, SIM_FAULT_CROWD);
    bool has_first_member = sim_draw_epilogue(&run->world, &options, SIM_FAULT_FIRST_MEMBER);
    run->is_slow_only = sim_draw_slow_only(&run->world, given, &options);
    if (!run->is_slow_only) sim_draw_length(&run->world, &options);
    sim_world_random(&run->world, "run", 0, &random);
    sim_draw_config(&random, options.load, &config);
    sim_draw_apply_budget(&run->world, &config);
    struct random own; /* a separate generator, so that other draws stay the same */
    sim_world_random(&run->world, "content scrub", 0, &own);
    sim_draw_content_scrub(&own, &config.content_scrub);
    if (options.defaults) server_config_defaults(&config);
    sim_draw_workload(&random, options.load, &load);
    sim_draw_etcd(&run->world, &load);
    bool has_users = !run->is_slow_only && sim_draw_users(&run->world, &load);
    sim_draw_go_clients(&run->world, &load);
    unsigned data_count = options.node_count - (options.witness == SIM_WITNESS_YES);
    if (run->is_slow_only) sim_slow_check_draw_workload(&run->world, data_count, &load);
    sim_world_random(&run->world, "progress", 0, &own);
    config.watch_progress_interval = (time_ns)SIM_PICK(&own, 1, 3, 10) * TIME_NS_PER_S;
    report->node_count = options.node_count;
    sim_net_init(&run->network, &run->world);
    run->network.peer_port = SIM_RPC_PORT;
    config.serves_as_learner = sim_draw_second_site(&run->world, &options, &load);
    unsigned extra_nodes = config.serves_as_learner ? 1 : sim_draw_members(&run->world, &options);
    unsigned node_count = options.node_count + extra_nodes;
    if (extra_nodes > 0) config.member.steady_time = (time_ns)SIM_PICK(&own, 0, 100, 1000) * TIME_NS_PER_MS;
    sim_cluster_init(&run->cluster, &run->world, &run->network, &config, node_count, logged);
    run->cluster.check_node = check_history_of_node;
    if (extra_nodes > 0) sim_cluster_set_initial_members(&run->cluster, options.node_count);
    /* In half of the runs, the operator left this one-time setting on all nodes. It must never take effect. */
    run->cluster.config.member.force_new_cluster = run->world.seed % 2 == 1;
    sim_draw_priorities(&run->cluster, run->is_slow_only);
    sim_setting_changes_draw_memory(&run->settings, &run->cluster, &options, has_users);
    if (options.witness == SIM_WITNESS_YES) sim_draw_witness(&run->cluster, &options, run->is_slow_only);
    sim_world_random(&run->world, "etcd's flags", 0, &own);
    run->cluster.has_etcd_flags = random_chance(&own, ETCD_FLAGS_PER_MILLE);
    run->cluster.root_password = load.root_password;
    for (unsigned i = 0; i < node_count; i++) endpoints[i] = sim_node_endpoint(&run->cluster.nodes[i]);
    sim_workload_init(&run->workload, &run->world, &run->network, &load, endpoints,
                      run->is_slow_only ? data_count : node_count);
    begin_holders_and_watchers(run, endpoints, node_count);
    sim_nemesis_init(&run->nemesis, &run->cluster, &run->network, &run->workload, options.faults);
    if (options.draw == SIM_DRAW_NARROW) sim_nemesis_narrow(&run->nemesis, options.duration);
    sim_liveness_init(&run->liveness, &run->nemesis);
    sim_operator_init(&run->op, &run->cluster, endpoints, node_count);
    unsigned last = SIM_CLIENTS_END - 1;
    bool has_process = SIM_NODES_MAX + load.client_count + run->holders.count + run->watchers.count <= last;
    if (extra_nodes > 0 && has_process) {
        sim_members_init(&run->members, &run->cluster, &run->network, &run->nemesis.budget, last, endpoints,
                         node_count);
        run->members.has_absences = sim_faults_have(options.faults, SIM_FAULT_ABSENCE);
    }
    last -= 2;
    has_process = SIM_NODES_MAX + load.client_count + run->holders.count + run->watchers.count <= last;
    if (has_users && has_process)
        sim_users_init(&run->users, &run->world, &run->network, &run->cluster.checker, last, endpoints, node_count);
    last--;
    has_process = SIM_NODES_MAX + load.client_count + run->holders.count + run->watchers.count <= last;
    if (has_users && has_process)
        sim_intruder_init(&run->intruder, &run->cluster, &run->users, last, endpoints, node_count);
    last -= 2;
    has_process = SIM_NODES_MAX + load.client_count + run->holders.count + run->watchers.count <= last;
    const char *admission = sim_setting_changes_draw_admission(&run->settings, &run->cluster, options.duration,
                                                               has_process && !run->is_slow_only);
    if (has_process) sim_join_tokens_init(&run->tokens, &run->nemesis.budget, last + 1, endpoints, node_count);
    sim_world_random(&run->world, "attacked", 0, &own);
    if (has_process && sim_faults_have(options.faults, SIM_FAULT_ATTACKER) && random_chance(&own, ATTACKED_PER_MILLE))
        sim_attacker_init(&run->attacker, &run->cluster, last);
    /* A listening node believes any caller that claims to have a log (membership.h), and the attacker claims that. */
    sim_draw_listening(&run->cluster, !run->is_slow_only && run->attacker.cluster == NULL);
    if (extra_nodes > 0 && sim_faults_have(options.faults, SIM_FAULT_INSIDER) &&
        random_chance(&own, INSIDER_PER_MILLE)) {
        sim_insider_init(&run->insider, &run->nemesis.budget);
        run->members.distrusts_learners = true;
    }
    sim_backup_init(&run->nemesis.backup, &run->cluster, endpoints, node_count);
    sim_world_random(&run->world, "tenant", 0, &own);
    if (has_process && load.etcd_per_mille == 0 && random_chance(&own, TENANT_PER_MILLE))
        sim_tenant_init(&run->tenant, &run->cluster, last + 2, endpoints,
                        node_count); /* the intruder's unused process */
    if (has_users) log_in_as_root(run);
    options.load = load.rate;
    sim_describe_drawn(&options, &run->cluster, admission, report->drawn, sizeof report->drawn);
    /* A run that must reach a number of writes can't afford to lose its quorum to corruption. */
    if (options.writes_max != 0) run->nemesis.budget.rule = SIM_BUDGET_MINORITY;

    run_phases(run, &options, report, &random);
    if (report->outcome == SIM_RUN_CLEAN && run->cluster.forked != NULL) check_fork(run, report);
    run->world.trace = NULL; /* what nodes log while they are freed would hide the end of the run */

    report->trace_hash = run->world.trace_hash;
    report->events = run->world.event_count;
    report->simulated = run->world.now;
    report->writes = writes_of(run);
    report->reads = run->workload.gets_done;
    report->unknown = run->workload.unknown;
    report->rejected = run->workload.rejected;
    report->keys = run->workload.key_count;
    report->elections = run->cluster.checker.elections;
    report->checks = run->cluster.checker.checks;
    report->crashes = run->cluster.crashes;
    report->power_losses = run->cluster.power_losses;
    report->stops = run->cluster.stops;
    report->failed_starts = run->cluster.failed_starts;
    memcpy(report->faults, run->nemesis.counts, sizeof report->faults);
    memcpy(report->exemptions, run->cluster.exemptions, sizeof report->exemptions);
    report->seeds_without_exemption = 1;
    for (unsigned i = 0; i < SIM_EXEMPTION_COUNT; i++) report->seeds_without_exemption &= report->exemptions[i] == 0;
    report->majorities_served = run->liveness.passed;
    report->faults[SIM_FAULT_MEMBERS] = run->members.joined + run->members.removed;
    report->faults[SIM_FAULT_INSIDER] = run->insider.forgeries;
    report->faults[SIM_FAULT_ATTACKER] = run->attacker.connections;
    for (unsigned i = 0; i < node_count; i++)
        sim_disk_counters_add(&report->disks, &run->cluster.nodes[i].disk.counters);

    sim_members_free(&run->members);
    sim_intruder_free(&run->intruder);
    sim_backup_free(&run->nemesis.backup);
    sim_tenant_free(&run->tenant);
    sim_users_free(&run->users);
    sim_join_tokens_free(&run->tokens);
    sim_attacker_free(&run->attacker);
    sim_insider_free(&run->insider);
    sim_operator_free(&run->op);
    sim_liveness_free(&run->liveness);
    sim_nemesis_free(&run->nemesis);
    sim_cluster_free(&run->cluster);
    sim_holders_free(&run->holders);
    sim_watchers_free(&run->watchers);
    sim_changes_free(&run->changes);
    sim_workload_free(&run->workload);
    sim_net_free(&run->network);
    sim_world_free(&run->world);
    mem_free(run);
    sim_overflow_end();
    if (has_crowd) run_epilogue(SIM_FAULT_CROWD, &options, logged, report);
    if (has_first_member) run_epilogue(SIM_FAULT_FIRST_MEMBER, &options, logged, report);
}
