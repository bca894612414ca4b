#include "test/sim/sim_run.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "test/sim/checks/sim_contents.h"
#include "test/sim/checks/sim_fork_growth.h"
#include "test/sim/checks/sim_forks.h"
#include "test/sim/checks/sim_idle_repair.h"
#include "test/sim/checks/sim_jumps.h"
#include "test/sim/checks/sim_liveness.h"
#include "test/sim/checks/sim_slow_check.h"
#include "test/sim/checks/sim_succession.h"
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
#include "test/sim/sim_wait.h"

/* A lease may outlive its TTL by the duration of a few leader changes. */
#define EXPIRED_WITHIN ((SIM_HOLDERS_TTL_MAX_S + 60) * TIME_NS_PER_S)
/* A blocked member logs the reason every 30 s. Clients send requests only during the first part of the wait. */
#define ALL_CORRUPT_RUN_S 75
#define ALL_CORRUPT_LOAD_S 15

struct run {
    struct sim_world world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_workload workload;
    struct sim_nemesis nemesis;
    struct sim_setting_changes settings;
    struct sim_liveness liveness;
    struct sim_operator op;
    struct sim_wait wait;
    bool is_slow_only; /* sim_slow_check.h replaces the phase of random faults */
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

static uint64_t writes_of(const struct run *run)
{
    return run->workload.puts_done + run->workload.deletes_done;
}

static bool is_quiet(void *user)
{
    struct run *run = user;
    return sim_workload_is_quiet(&run->workload) && sim_members_are_settled(&run->members) &&
           sim_users_are_settled(&run->users) && run->tenant.rest.done == NULL;
}

static bool has_leader(void *user)
{
    struct run *run = user;
    return sim_cluster_has_data_leader(&run->cluster);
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

static bool has_written_through(void *user)
{
    struct run *run = user;
    run->workload.write_through &= serving_nodes(run); /* a removal that timed out may still commit */
    return sim_workload_has_written_through(&run->workload);
}

static bool has_read_all(void *user)
{
    struct run *run = user;
    return sim_workload_has_read_all(&run->workload);
}

static bool leases_are_gone(void *user)
{
    struct run *run = user;
    for (unsigned i = 0; i < run->cluster.node_count && run->holders.count > 0; i++) {
        const struct sim_node *node = &run->cluster.nodes[i];
        if (node->stay_down || node->witness) continue;
        const struct store *store = sim_node_store(node);
        if (store == NULL || sim_contents_leases(store) > 0) return false;
    }
    return true;
}

static bool watchers_are_current(void *user)
{
    struct run *run = user;
    return sim_watchers_are_current(&run->watchers);
}

/* Returns true if all nodes that should be up are running and have applied the same entries. */
static bool has_converged(void *user)
{
    struct run *run = user;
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
static bool has_settled(void *user)
{
    struct run *run = user;
    return witness_has_dropped(run) && has_converged(run);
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
    if (verdict.violated) sim_wait_report_violation(&run->wait, SIM_FAILURE_DATA, verdict.text);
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
    if (verdict.violated) sim_wait_report_violation(&run->wait, SIM_FAILURE_DATA, verdict.text);
}

/* Runs a cluster in which most replicas are corrupt or lost. Any responses must be correct, and a member that doesn't
   participate must log the reason. */
static void run_all_corrupt(struct run *run)
{
    sim_wait_sleep(&run->wait, ALL_CORRUPT_LOAD_S * TIME_NS_PER_S);
    sim_workload_quiet(&run->workload);
    sim_wait_sleep(&run->wait, (ALL_CORRUPT_RUN_S - ALL_CORRUPT_LOAD_S) * TIME_NS_PER_S);
    sim_wait_until(&run->wait, SIM_QUIET_WITHIN, is_quiet, run);
    if (sim_wait_is_violated(&run->wait)) return;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        struct replog_status status;
        if (run->cluster.nodes[i].stay_down || run->cluster.nodes[i].awaits_token) continue;
        bool takes_part = sim_cluster_status(&run->cluster, i, &status) && !status.raft.recovering;
        if (takes_part || sim_budget_halt_reason(&run->nemesis.budget, i)[0] != 0) continue;
        sim_wait_report_stuck(&run->wait, SIM_FAILURE_LESSER,
                              "all replicas are corrupt, and node-%u halted without naming a file or an entry", i + 1);
        sim_wait_describe_nodes(&run->wait);
        return;
    }
}

static bool has_written(void *user)
{
    struct run *run = user;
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
static void check_restore_is_needed(struct run *run)
{
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        if (!sim_budget_has_all_data(&run->nemesis.budget, i)) continue;
        sim_wait_report_stuck(&run->wait, SIM_FAILURE_DATA,
                              "the guide leads to a restore, although node-%u has all data", i + 1);
        sim_wait_describe_nodes(&run->wait);
        return;
    }
}

/* Checks that a cluster without an intact majority serves by itself, or once the operator has followed the guide. */
static void check_way_out(struct run *run, struct sim_run_report *report)
{
    sim_attacker_free(&run->attacker); /* under the policy ADDRESSES, a lost member's address is a credential */
    sim_insider_free(&run->insider);
    sim_writer_start(&run->liveness.writer, "way-out", run->cluster.nodes, UINT32_MAX);
    sim_wait_until(&run->wait, SIM_WRITE_WITHIN + TIME_NS_PER_S, has_written, run);
    if (sim_wait_is_violated(&run->wait) || has_written(run)) return;

    end_history(run);
    enum sim_way_out way_out;
    uint32_t excused = 0;
    do {
        way_out = sim_operator_recover(&run->op);
    } while (way_out == SIM_WAY_OUT_RECOVERY && !sim_wait_until(&run->wait, SIM_WRITE_WITHIN, has_written, run) &&
             excuse_corrupt_fork(&run->cluster, &excused));
    if (sim_wait_is_violated(&run->wait)) return;

    report->recoveries = has_written(run);
    if (has_written(run)) return;
    if (way_out == SIM_WAY_OUT_RESTORE) {
        check_restore_is_needed(run);
        return;
    }

    sim_wait_report_stuck(&run->wait, SIM_FAILURE_OUTAGE,
                          way_out == SIM_WAY_OUT_NONE
                              ? "the cluster accepts no write, and the guide leads to no recovery"
                              : "no write succeeds after `coracle recover`");
    sim_wait_describe_nodes(&run->wait);
}

#define IDLE_REPAIR_PER_MILLE 400u
#define PANIC_PER_MILLE 400u

static void check_panic(struct run *run)
{
    sim_attacker_free(&run->attacker);
    sim_insider_free(&run->insider);
    end_history(run);
    run->nemesis.counts[SIM_FAULT_PANIC] += sim_panic_run(&run->op, &run->liveness.writer, &run->nemesis.relocation);
    sim_wait_is_violated(&run->wait);
}

#define FORK_FAULTS_TIME (10 * TIME_NS_PER_S)

static bool liveness_is_satisfied(void *user)
{
    struct run *run = user;
    return sim_liveness_is_satisfied(&run->liveness);
}

/* Runs one check of sim_liveness.h, while the workload waits. Returns false if the cluster is stuck. */
static bool check_liveness(struct run *run)
{
    struct sim_liveness *liveness = &run->liveness;
    if (!sim_liveness_begin(liveness)) return true;
    sim_workload_quiet(&run->workload);
    run->attacker.intercepts_running = false;
    if (!sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, liveness->bound, liveness_is_satisfied, run,
                          "an intact majority (bit mask 0x%x) accepts no write; a sync takes %lld ms",
                          liveness->majority, (long long)(liveness->sync_time / TIME_NS_PER_MS)))
        return false;

    if (liveness->loses_dns) {
        time_ns met_at = run->world.now + SIM_LIVENESS_MEET_NS;
        while (sim_world_step(&run->world, met_at)) continue;
        sim_liveness_lose_dns(liveness);
        if (!sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, liveness->bound, liveness_is_satisfied, run,
                              "an intact majority (bit mask 0x%x) accepts no write without DNS", liveness->majority))
            return false;
    }

    sim_liveness_end(liveness);
    run->attacker.intercepts_running = true;
    sim_workload_run(&run->workload);
    return true;
}

/* Returns false if a check has failed. */
static bool run_faults(struct run *run, const struct sim_run_options *options)
{
    struct sim_world *world = &run->world;
    time_ns end = world->now + options->duration;
    while (world->now < end && !run->cluster.checker.violated && !run->workload.violated &&
           (options->writes_max == 0 || writes_of(run) < options->writes_max)) {
        sim_world_step(world, end);
        sim_setting_changes_step(&run->settings, &run->nemesis);
        if (!sim_liveness_is_due(&run->liveness)) continue;

        time_ns began = world->now;
        if (!check_liveness(run)) return false;
        end += world->now - began;
    }
    return !sim_wait_is_violated(&run->wait);
}

static bool clones_have_served(void *user)
{
    struct run *run = user;
    return sim_clones_have_served(&run->nemesis.clones);
}

static bool moves_are_recorded(void *user)
{
    struct run *run = user;
    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        bool is_member = !run->cluster.nodes[i].stay_down && sim_cluster_entry(&run->cluster, i) != NULL;
        if (is_member && !sim_cluster_lists_address(&run->cluster, i)) return false;
    }
    return true;
}

/* Checks that the healed cluster serves through every node, and converges. Returns false if it doesn't. */
static bool await_convergence(struct run *run)
{
    sim_workload_quiet(&run->workload);
    if (!sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_QUIET_WITHIN, is_quiet, run,
                          "clients are still waiting for responses after the faults") ||
        !sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_LEADER_WITHIN, has_leader, run,
                          "no leader after the faults"))
        return false;

    sim_workload_read_all(&run->workload);
    if (!sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_READ_WITHIN, has_read_all, run,
                          "some keys can't be read after the faults"))
        return false;

    sim_workload_quiet(&run->workload);
    sim_workload_write_through(&run->workload, serving_nodes(run));
    return sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_WRITE_WITHIN, has_written_through, run,
                            "some nodes accept no write after the last read") &&
           sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, EXPIRED_WITHIN, leases_are_gone, run,
                            "leases still exist after the last renewal") &&
           sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_WATCHED_WITHIN, watchers_are_current, run,
                            "a watch still lacks the last write") &&
           sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_WRITE_WITHIN, clones_have_served, run,
                            "clones of all members accept no write") &&
           sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_AGREE_WITHIN, has_converged, run,
                            "the applied indexes still differ after the last write") &&
           sim_wait_require(&run->wait, SIM_FAILURE_LESSER, SIM_DROPPED_WITHIN, has_settled, run,
                            "the witness still retains entries that all data members have");
}

/* Begins a new history with the contents of the fork, and lets the clients continue. Returns false if a check fails. */
static bool resume_clients(struct run *run)
{
    const struct store *store = sim_node_store(&run->cluster.nodes[sim_cluster_leader(&run->cluster)]);
    struct sim_history history = {0};
    struct sim_contents_verdict verdict = {0};
    sim_contents_inherit(store, &reader, &run->workload.history, &history, &verdict);
    sim_workload_follow_fork(&run->workload, &history);
    if (verdict.violated) {
        sim_wait_report_violation(&run->wait, SIM_FAILURE_DATA, verdict.text);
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

static bool fork_serves(void *user)
{
    struct run *run = user;
    return has_written(run) && has_leader(run) && sim_workload_is_quiet(&run->workload);
}

/* Checks that a fork is a cluster like any other: it grows, and serves correctly under the faults of this seed. */
static void check_fork(struct run *run, struct sim_run_report *report)
{
    struct sim_cluster *cluster = &run->cluster;
    sim_world_note(&run->world, cluster->forked->number, "the other nodes join this fork");
    sim_fork_growth_stop_unaware_members(cluster);
    sim_cluster_follow_fork(cluster);
    sim_budget_reset(&run->nemesis.budget);
    cluster->removes_member = false;
    sim_writer_start(&run->liveness.writer, "growing", cluster->nodes, UINT32_MAX);
    if (!sim_fork_growth_check(&run->wait, &run->nemesis.budget) ||
        !sim_wait_require(&run->wait, SIM_FAILURE_OUTAGE, SIM_WRITE_WITHIN, fork_serves, run,
                          "the fork accepts no write after it has grown"))
        return;

    PROBE(FORK_GREW);
    sim_writer_stop(&run->liveness.writer);
    if (!resume_clients(run)) return;

    cluster->voters = configuration_count_voters(sim_cluster_members(cluster), MEMBERS_ALL);
    sim_nemesis_start(&run->nemesis);
    sim_wait_sleep(&run->wait, FORK_FAULTS_TIME);

    sim_world_note(&run->world, SIM_NO_PROCESS, "faults end in the fork");
    sim_nemesis_pause(&run->nemesis);
    sim_clones_quiet(&run->nemesis.clones);
    sim_budget_end(&run->nemesis.budget);
    sim_holders_quiet(&run->holders);
    sim_watchers_quiet(&run->watchers);
    if (await_convergence(run) && check_contents(run, report)) check_history(run, report);
}

/* Starts the nodes and the clients, and injects faults. Returns false if a check has failed. */
static bool run_first_phase(struct run *run, const struct sim_run_options *options, struct random *random)
{
    if (run->is_slow_only) {
        sim_slow_check_run(&run->nemesis);
        return !sim_wait_is_violated(&run->wait);
    }

    for (unsigned i = 0; i < run->cluster.node_count; i++) {
        if (!run->cluster.nodes[i].absent) sim_cluster_start(&run->cluster, i);
    }
    /* In half of the seeds, the cluster first elects a leader. */
    if (random_chance(random, 500)) sim_wait_until(&run->wait, 10 * TIME_NS_PER_S, has_leader, run);
    sim_nemesis_start(&run->nemesis);
    sim_workload_run(&run->workload);
    sim_holders_run(&run->holders);
    sim_watchers_run(&run->watchers);
    sim_members_run(&run->members);
    sim_users_run(&run->users);
    sim_intruder_run(&run->intruder);
    return run_faults(run, options);
}

static void run_phases(struct run *run, const struct sim_run_options *options, struct sim_run_report *report,
                       struct random *random)
{
    struct sim_world *world = &run->world;
    if (!run_first_phase(run, options, random)) return;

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
        run_all_corrupt(run);
        if (report->outcome == SIM_RUN_CLEAN) check_history(run, report);
        if (report->outcome == SIM_RUN_CLEAN) check_way_out(run, report);
        return;
    }
    if (!await_convergence(run)) return;
    sim_workload_quiet(&run->workload);
    if (!check_contents(run, report)) return;
    if (!heals_only_majority && !sim_wait_require(&run->wait, SIM_FAILURE_LESSER, SIM_LEADER_WITHIN, moves_are_recorded,
                                                  run, "a move isn't recorded"))
        return;
    check_history(run, report);
    if (heals_only_majority || report->outcome != SIM_RUN_CLEAN) return;

    if (sim_faults_have(options->faults, SIM_FAULT_PANIC) && random_chance(random, PANIC_PER_MILLE)) {
        check_panic(run);
    } else if (sim_faults_have(options->faults, SIM_FAULT_DELETED) && random_chance(random, IDLE_REPAIR_PER_MILLE)) {
        sim_idle_repair_check(&run->wait, &run->nemesis.budget, random);
    } else if (sim_faults_have(options->faults, SIM_FAULT_MEMBERS)) {
        sim_succession_check(&run->wait, &run->op);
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
    run->wait = (struct sim_wait){.cluster = &run->cluster, .workload = &run->workload, .report = report};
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
