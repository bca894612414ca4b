#include "test/sim/checks/sim_slow_check.h"

#include <sys/param.h>

#include "base/check.h"
#include "test/sim/clients/sim_session.h"

#define QUIET_TIME (8 * TIME_NS_PER_S)
#define FAULT_TIME (40 * TIME_NS_PER_S)
#define RECOVERY_TIME (10 * TIME_NS_PER_S)
#define THROTTLED_RECOVERY_TIME (25 * TIME_NS_PER_S)
#define FUTILE_TIME (140 * TIME_NS_PER_S)
#define AFTER_FUTILE_TIME (55 * TIME_NS_PER_S)
#define STALL_TIME (30 * TIME_NS_PER_S)
#define ELECTION_TIME_MAX (15 * TIME_NS_PER_S)
#define WANDER_INTERVAL (5 * TIME_NS_PER_S)
#define POLL_INTERVAL (20 * TIME_NS_PER_MS)

#define LATENCY_MAX (100 * TIME_NS_PER_MS)
/* A connection is parked for longer than this. */
#define LOCKOUT_TIME (12 * TIME_NS_PER_S)
#define WATCH_DELAY_MAX (2 * TIME_NS_PER_S)
/* One change of leader, which may take a split vote, and one more to a member with a higher priority. */
#define NEW_TERMS_MAX 3u
#define FIRST_HANDOVER_PAUSE (4 * TIME_NS_PER_S) /* HANDOVER_PAUSE in health_monitor.c */
/* The leader's decision that one member sheds instead of another one reaches the two at different times. */
#define MAJORITY_SHEDS_TIME_MAX (2 * TIME_NS_PER_S)
/* From this degree on, a disk, a CPU or a delay is several times beyond the floors of health.h. */
#define VERY_SLOW_DEGREE 16u

/* Below this degree, less than a tenth of the packets are lost. */
#define HEAVY_LOSS_DEGREE 25u
/* From this degree on, a fifth is lost. TCP then stalls for seconds, and the member falls behind again and again. */
#define STALLING_LOSS_DEGREE 50u
/* A member lags if it hasn't applied what was committed this long ago. */
#define LAG_TIME TIME_NS_PER_S
/* After heavy loss, TCP may wait long for its next retransmission. */
#define HEALING_TIME_MAX (30 * TIME_NS_PER_S)

#define SESSION_COUNT 6u
#define ENTRY_OVERHEAD_BYTES 300u
#define ROAMING_CLIENT_COUNT 8u /* these know all endpoints */

enum slow_pattern { SLOW_STEADY, SLOW_BURSTS, SLOW_THROTTLED, SLOW_WANDERING, SLOW_ALIKE };

/* A Go client that reads one key, 20 times a second. */
struct poller {
    struct sim_caller caller;
    bool is_impatient; /* it gives up after 10 ms instead, and reads again at once */
    time_ns sent_at;   /* of the last call */
};

struct slow_check {
    struct sim_nemesis *nemesis;
    struct sim_cluster *cluster;
    struct sim_workload *workload;
    struct random random;
    enum slow_pattern pattern;
    struct sim_slow_fault fault;
    unsigned victim;
    time_ns began_at;
    raft_term first_term;
    bool has_lost_leadership;
    uint32_t past_leaders;    /* the nodes that have led during the fault, one bit for each */
    bool is_exempt;           /* the run has used its exemption */
    time_ns minority_shed_at; /* when at most a minority was last seen to shed clients */
    bool has_fallen_behind;   /* the victim has lagged, or has had no leader, after the recovery time */
    raft_index sampled_commit;
    time_ns sampled_at;
    struct sim_session sessions[SESSION_COUNT];
    unsigned session_count;
    struct poller pinned_poller;
};

/* The first clients know one member each: a Go client for each member, and then one of Coracle's. */
void sim_slow_check_draw_workload(const struct sim_world *world, unsigned data_count,
                                  struct sim_workload_options *options)
{
    struct random random;
    sim_world_random(world, "slow workload", 0, &random);
    options->client_count = 2 * data_count + ROAMING_CLIENT_COUNT;
    options->rate = (uint32_t)random_between(&random, 100, 300);
    options->timeout = 5 * TIME_NS_PER_S;
    options->value_bytes_max = random_chance(&random, 500) ? 200 : 8000;
    options->large_per_mille = 0;
    options->etcd_per_mille = 1000;
    options->pinned_clients = (1u << 2 * data_count) - 1;
    options->go_clients = ((1u << data_count) - 1) | ((1u << ROAMING_CLIENT_COUNT / 2) - 1) << 2 * data_count;
    options->staying_clients = UINT32_MAX;
    options->neighbor_clients = random_chance(&random, 500) ? UINT32_MAX : 0;
}

/* ---- pollers ---- */

static void poller_on_response(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    (void)response, (void)outcome;
    struct poller *poller = user;
    sim_caller_schedule(&poller->caller, (poller->is_impatient ? 1 : 50) * TIME_NS_PER_MS);
}

static void poller_send(struct sim_caller *caller)
{
    struct poller *poller = CONTAINER_OF(caller, struct poller, caller);
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string("config"));
    poller->sent_at = caller->world->now;
    /* To the server, a timeout of an hour is as good as none. */
    time_ns timeout = poller->is_impatient ? 10 * TIME_NS_PER_MS : 3600 * TIME_NS_PER_S;
    sim_call_send(&caller->call, caller->client, ETCD_RANGE, &request.base, timeout, poller_on_response, poller);
}

static void poller_init(struct poller *poller, struct sim_net *network, unsigned process,
                        const struct client_endpoint *endpoints, uint32_t count)
{
    struct sim_caller *caller = &poller->caller;
    CHECK(process < SIM_PROCESS_OPERATOR);
    sim_caller_init(caller, network->world, network, process, endpoints, count, poller_send);
    caller->call.go = sim_go_client_new(caller->net, &caller->loop.loop, endpoints, count, 0);
    sim_caller_schedule(caller, 0);
}

static void poller_free(struct poller *poller)
{
    sim_go_client_free(poller->caller.call.go);
    sim_caller_free(&poller->caller);
}

/* ---- while the fault lasts ---- */

static bool is_very_slow(const struct slow_check *check)
{
    bool is_noticed =
        check->pattern == SLOW_THROTTLED ? check->fault.part == SIM_SLOW_DELAY : check->fault.part <= SIM_SLOW_DELAY;
    return is_noticed && check->fault.degree >= VERY_SLOW_DEGREE;
}

static uint64_t log_bytes_per_s(const struct slow_check *check)
{
    const struct sim_workload_options *options = &check->workload->options;
    return options->rate * (options->value_bytes_max + ENTRY_OVERHEAD_BYTES);
}

static bool slow_links_carry_log(const struct slow_check *check)
{
    uint64_t bandwidth = sim_slow_fault_bandwidth(&check->fault);
    if (bandwidth != 0) return bandwidth > log_bytes_per_s(check);
    return check->fault.part != SIM_SLOW_LARGE_PACKETS;
}

/* Returns true, and counts the exemption, if the fault makes links slow only now and then. If all members have the same
   bandwidth, only a leader's links fill up, since it sends each entry several times. */
static bool slow_check_exempt(struct slow_check *check, bool concerns_leader)
{
    bool is_narrow =
        check->fault.part == SIM_SLOW_BANDWIDTH && sim_slow_fault_bandwidth(&check->fault) < 2 * log_bytes_per_s(check);
    bool is_uneven = (check->fault.part == SIM_SLOW_LOSS && check->fault.degree < HEAVY_LOSS_DEGREE) ||
                     (is_narrow && (check->pattern == SLOW_ALIKE ? concerns_leader : slow_links_carry_log(check)));
    if (is_uneven && !check->is_exempt) sim_cluster_exempt(check->cluster, SIM_EXEMPT_UNEVEN_LINKS);
    check->is_exempt = is_uneven;
    return is_uneven;
}

static void slow_check_shedding(struct slow_check *check)
{
    struct sim_cluster *cluster = check->cluster;
    unsigned count = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!replog_current(sim_node_replog(&cluster->nodes[i]))->sheds) continue;
        count++;
        if (check->pattern == SLOW_ALIKE && !slow_check_exempt(check, check->past_leaders >> i & 1))
            sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER,
                               "node-%u sheds clients, although all are slow alike", i + 1);
    }
    if (2 * count < cluster->node_count) check->minority_shed_at = cluster->world->now;
    if (cluster->world->now > check->minority_shed_at + MAJORITY_SHEDS_TIME_MAX)
        sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER, "%u of %u members shed clients", count,
                           cluster->node_count);
}

static bool all_links_lose_packets(const struct slow_check *check)
{
    return check->pattern == SLOW_ALIKE && check->fault.part == SIM_SLOW_LOSS;
}

/* If all links lose packets, each leader in turn may look slow. Only the doubling pause then limits the changes. */
static raft_term slow_check_new_terms_max(const struct slow_check *check)
{
    if (!all_links_lose_packets(check)) return NEW_TERMS_MAX;
    raft_term repeats = 0;
    time_ns left = check->cluster->world->now - check->began_at;
    for (time_ns pause = FIRST_HANDOVER_PAUSE; left >= pause; left -= pause, pause *= 2) repeats++;

    /* A change takes two terms if the witness wins first. */
    return sim_cluster_had_witness(check->cluster) ? MAX(NEW_TERMS_MAX, 2 * (1 + repeats)) : NEW_TERMS_MAX + repeats;
}

static void slow_check_leadership(struct slow_check *check)
{
    struct sim_cluster *cluster = check->cluster;
    unsigned leader = sim_cluster_leader(cluster);
    struct replog_status status;
    if (check->pattern == SLOW_WANDERING || leader >= cluster->node_count) return;

    sim_cluster_status(cluster, leader, &status);
    check->past_leaders |= 1u << leader;
    raft_term new_terms = status.raft.term - check->first_term;
    if (new_terms > slow_check_new_terms_max(check) ||
        (new_terms > 0 && check->pattern == SLOW_ALIKE && !slow_check_exempt(check, true))) {
        sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER,
                           "leadership isn't stable: node-%u leads after %llu new terms", leader + 1,
                           (unsigned long long)new_terms);
    }
    if (leader == check->victim && check->has_lost_leadership && is_very_slow(check))
        sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER, "leadership has returned to the slow node-%u",
                           leader + 1);
    check->has_lost_leadership |= leader != check->victim;
}

static void slow_check_sample_lag(struct slow_check *check)
{
    const struct sim_cluster *cluster = check->cluster;
    if (cluster->world->now < MAX(check->began_at + RECOVERY_TIME, check->sampled_at + LAG_TIME)) return;

    struct raft_status victim = replog_consensus(sim_node_replog(&cluster->nodes[check->victim]));
    check->has_fallen_behind |= victim.leader == 0 || victim.applied < check->sampled_commit;
    check->sampled_commit = cluster->checker.commit;
    check->sampled_at = cluster->world->now;
}

static bool slow_check_has_failed(const struct slow_check *check)
{
    return check->cluster->checker.violated || check->workload->violated;
}

static void slow_check_run_until(struct slow_check *check, time_ns end)
{
    struct sim_world *world = check->cluster->world;
    while (world->now < end && !slow_check_has_failed(check)) {
        time_ns until = MIN(world->now + POLL_INTERVAL, end);
        while (sim_world_step(world, until) && !slow_check_has_failed(check)) {}
        if (check->began_at == 0 || slow_check_has_failed(check)) continue;
        slow_check_shedding(check);
        slow_check_leadership(check);
        slow_check_sample_lag(check);
    }
}

/* ---- when it ends ---- */

struct slow_tally {
    uint64_t begun, due, done, prompt;
    time_ns last_done_at;
};

/* Counts the operations that these clients have begun since the recovery time. A client sends one at a time, so a long
   one also counts for those that it has held up. */
static struct slow_tally slow_check_tally(const struct slow_check *check, uint32_t clients)
{
    const struct sim_workload *workload = check->workload;
    time_ns gap = workload->options.client_count * TIME_NS_PER_S / workload->options.rate;
    time_ns from = check->began_at + (check->pattern == SLOW_THROTTLED ? THROTTLED_RECOVERY_TIME : RECOVERY_TIME);
    time_ns now = workload->world->now;
    struct slow_tally tally = {0};
    for (uint32_t i = 0; i < workload->history.count; i++) {
        const struct sim_operation *operation = &workload->history.operations[i];
        if (!(clients >> operation->client & 1) || operation->sent_time < from) continue;
        time_ns took = operation->responded != 0 ? operation->responded_time - operation->sent_time
                                                 : MIN(now - operation->sent_time, workload->options.timeout);
        bool is_in_flight =
            workload->clients[operation->client].busy && workload->clients[operation->client].operation == i;
        if (is_in_flight && took <= LATENCY_MAX) continue;
        tally.due += took <= LATENCY_MAX ? 1 : (uint64_t)MAX(took / gap, 1);
        tally.done += operation->outcome == SIM_DONE;
        if (operation->outcome == SIM_DONE) tally.last_done_at = operation->responded_time;
        tally.prompt += operation->outcome == SIM_DONE && took <= LATENCY_MAX;
        tally.begun++;
    }
    return tally;
}

static void slow_check_latency(struct slow_check *check, uint32_t clients, const char *kind)
{
    struct slow_tally tally = slow_check_tally(check, clients);
    if (tally.due > 0 && 100 * tally.prompt >= 99 * tally.due) return;
    if (tally.due > 0 && 100 * tally.prompt >= 80 * tally.due && slow_check_exempt(check, false)) return;
    sim_checker_failed(&check->cluster->checker, SIM_FAILURE_LESSER,
                       "node-%u is slow, and only %llu of %llu operations of %s client succeeded within 100 ms",
                       check->victim + 1, (unsigned long long)tally.prompt, (unsigned long long)tally.due, kind);
}

/* Returns true, and counts the exemption, if the victim loses a fifth of its packets, and has fallen behind. Clients
   that know only this member may then get nothing but timeouts and no_leader. */
static bool slow_check_exempt_pinned(struct slow_check *check)
{
    bool stalls = check->fault.part == SIM_SLOW_LOSS && check->fault.degree >= STALLING_LOSS_DEGREE;
    if (!stalls || !check->has_fallen_behind) return false;
    sim_cluster_exempt(check->cluster, SIM_EXEMPT_UNEVEN_LINKS);
    return true;
}

static void slow_check_served_after_healing(struct slow_check *check, unsigned client)
{
    struct sim_world *world = check->cluster->world;
    time_ns healed_at = check->began_at + FAULT_TIME;
    while (slow_check_tally(check, 1u << client).last_done_at <= healed_at && !slow_check_has_failed(check)) {
        if (world->now > healed_at + HEALING_TIME_MAX)
            sim_checker_failed(&check->cluster->checker, SIM_FAILURE_OUTAGE,
                               "node-%u has healed, and still doesn't serve client-%u", check->victim + 1, client + 1);
        time_ns until = world->now + TIME_NS_PER_S;
        while (sim_world_step(world, until)) continue;
    }
}

static void slow_check_pinned_clients(struct slow_check *check)
{
    const struct sim_workload *workload = check->workload;
    if (!slow_links_carry_log(check) || check->victim >= workload->endpoint_count) return;

    for (unsigned client = check->victim; client < 2 * workload->endpoint_count; client += workload->endpoint_count) {
        struct slow_tally tally = slow_check_tally(check, 1u << client);
        if (2 * tally.done > tally.begun) continue;

        if (slow_check_exempt_pinned(check)) {
            slow_check_served_after_healing(check, client);
            continue;
        }
        sim_checker_failed(&check->cluster->checker, SIM_FAILURE_LESSER,
                           "client-%u knows only the slow node-%u, and only %llu of its %llu operations succeeded",
                           client + 1, check->victim + 1, (unsigned long long)tally.done,
                           (unsigned long long)tally.begun);
    }
}

static void slow_check_watches(struct slow_check *check)
{
    const struct sim_history *history = &check->workload->history;
    store_revision due = 0;
    for (uint32_t i = 0; i < history->count; i++) {
        const struct sim_operation *operation = &history->operations[i];
        if (operation->outcome == SIM_DONE && operation->responded_time < check->cluster->world->now - WATCH_DELAY_MAX)
            due = MAX(due, operation->revision);
    }
    for (unsigned i = 0; i < check->session_count; i++) {
        const struct sim_session *session = &check->sessions[i];
        if (session->revision >= due) continue;
        sim_checker_failed(&check->cluster->checker, SIM_FAILURE_LESSER,
                           "node-%u is slow, and client-%u still waits for revision %lld", check->victim + 1,
                           session->caller.process - SIM_NODES_MAX + 1, (long long)due);
    }
}

static void slow_check_poller(struct slow_check *check)
{
    struct sim_checker *checker = &check->cluster->checker;
    struct sim_world *world = check->cluster->world;
    const struct poller *poller = &check->pinned_poller;
    time_ns recently = world->now - LOCKOUT_TIME;
    if (!slow_links_carry_log(check) || poller->sent_at >= recently) return;

    /* A read without a deadline lasts until the member has caught up. That is no excuse for sending the client away. */
    if (sim_go_client_is_connected(poller->caller.call.go, 0) && slow_check_exempt_pinned(check)) {
        time_ns deadline = world->now + HEALING_TIME_MAX;
        while (poller->sent_at < recently && sim_world_step(world, deadline)) continue;
    }
    if (poller->sent_at < recently)
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "a client that polls only the slow node-%u is locked out",
                           check->victim + 1);
}

/* Without writes, all logs become equally long, and only health speaks against the slow member. */
static void slow_check_last_handover(struct slow_check *check)
{
    struct sim_cluster *cluster = check->cluster;
    sim_workload_quiet(check->workload);
    slow_check_run_until(check, cluster->world->now + 2 * TIME_NS_PER_S);
    unsigned leader = sim_cluster_leader(cluster);
    if (leader >= cluster->node_count) return;
    check->began_at = 0;
    sim_cluster_stop(cluster, leader, TIME_NS_PER_S);
    slow_check_run_until(check, cluster->world->now + TIME_NS_PER_S / 2);
    if (sim_cluster_leader(cluster) == check->victim && leader != check->victim)
        sim_checker_failed(&cluster->checker, SIM_FAILURE_LESSER, "node-%u has handed over to the slow node-%u",
                           leader + 1, check->victim + 1);
}

static bool is_anybody_elected(const struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct replog *replog = sim_node_replog(&cluster->nodes[i]);
        if (replog != NULL && replog_consensus(replog).role == RAFT_LEADER) return true;
    }
    return false;
}

/* The first stall holds up the votes, and the second the new leader's first commit. */
static void slow_check_stalled_election(struct slow_check *check)
{
    struct sim_cluster *cluster = check->cluster;
    struct sim_world *world = cluster->world;
    struct sim_slow_fault stall = {
        .nodes = (1u << cluster->node_count) - 1, .part = SIM_SLOW_DISK, .degree = SIM_SLOW_DEGREE_MAX};
    unsigned leader = sim_cluster_leader(cluster);
    if (leader >= cluster->node_count) return;
    check->began_at = 0;
    check->pinned_poller.is_impatient = true;
    sim_workload_quiet(check->workload);
    sim_slowness_begin(&check->nemesis->slowness, &stall, STALL_TIME);
    sim_cluster_crash(cluster, leader, false, STALL_TIME + ELECTION_TIME_MAX);

    time_ns deadline = world->now + STALL_TIME + ELECTION_TIME_MAX;
    while (!is_anybody_elected(cluster) && sim_world_step(world, deadline) && !slow_check_has_failed(check)) {}
    if (!is_anybody_elected(cluster))
        sim_checker_failed(&cluster->checker, SIM_FAILURE_OUTAGE, "no leader was elected after a long stall");
    sim_slowness_begin(&check->nemesis->slowness, &stall, STALL_TIME / 3);
    slow_check_run_until(check, world->now + STALL_TIME / 3);
}

/* ---- the run ---- */

static void slow_down_each_leader(struct slow_check *check)
{
    struct sim_world *world = check->cluster->world;
    struct sim_slow_fault fault = {.part = SIM_SLOW_DELAY, .degree = VERY_SLOW_DEGREE};
    for (time_ns end = world->now + FUTILE_TIME; world->now < end && !slow_check_has_failed(check);) {
        unsigned leader = sim_cluster_leader(check->cluster);
        if (leader < check->cluster->node_count && fault.nodes != 1u << leader) {
            fault.nodes = 1u << leader;
            sim_slowness_begin(&check->nemesis->slowness, &fault, end - world->now);
        }
        slow_check_run_until(check, world->now + TIME_NS_PER_S);
    }
    slow_check_run_until(check, world->now + AFTER_FUTILE_TIME);
}

static void slow_check_start_nodes(struct slow_check *check)
{
    struct member_config *config = &check->cluster->config.member;
    sim_cluster_start(check->cluster, check->victim);
    if (check->pattern == SLOW_ALIKE && check->fault.part == SIM_SLOW_DISK && random_chance(&check->random, 500)) {
        config->snapshot_log_bytes_min = log_bytes_per_s(check) / 10;
        config->snapshot_state_percent = 1;
    }
    for (unsigned i = 0; i < check->cluster->node_count; i++) {
        if (i != check->victim) sim_cluster_start(check->cluster, i);
    }
}

static void slow_check_draw(struct slow_check *check)
{
    static const enum slow_pattern patterns[] = {SLOW_STEADY,    SLOW_STEADY,    SLOW_STEADY, SLOW_BURSTS,
                                                 SLOW_THROTTLED, SLOW_WANDERING, SLOW_ALIKE};
    struct sim_cluster *cluster = check->cluster;
    struct random *random = &check->random;
    check->pattern = patterns[random_below(random, ARRAY_COUNT(patterns))];
    check->victim = (unsigned)random_below(random, cluster->node_count);
    do {
        check->fault = sim_slow_fault_draw(random, 1u << check->victim);
    } while (check->pattern == SLOW_ALIKE && check->fault.part == SIM_SLOW_LARGE_PACKETS);

    if (check->pattern == SLOW_ALIKE) {
        check->fault.nodes = (1u << cluster->node_count) - 1;
        check->fault.degree = (check->fault.degree + 3) / 4; /* with more, Raft's own timeouts expire */
    } else if (check->pattern == SLOW_BURSTS) {
        check->fault.burst = (time_ns)random_between(random, 3000, 6000) * TIME_NS_PER_MS;
        check->fault.gap = (time_ns)random_between(random, 1000, 6000) * TIME_NS_PER_MS;
    }
    if (check->pattern == SLOW_THROTTLED || (check->pattern == SLOW_ALIKE && random_chance(random, 300))) {
        check->fault.burst = TIME_NS_PER_S;
        check->fault.gap = (time_ns)random_between(random, 2000, 4000) * TIME_NS_PER_MS;
    }
    if (check->pattern == SLOW_THROTTLED && random_chance(random, 500)) {
        check->fault.part =
            SIM_SLOW_DELAY; /* a longer one would stretch a burst to the two seconds of a steady fault */
        check->fault.degree = (unsigned)random_between(random, VERY_SLOW_DEGREE, 2 * VERY_SLOW_DEGREE);
    }

    for (unsigned i = 0; i < cluster->node_count; i++) cluster->nodes[i].priority = 0;
    /* A short pause shows that health alone keeps leadership away from the victim. A narrow or lossy link may be good
       enough for a follower, so it gets the usual pause. Mild throttling may go unnoticed for a while. Its pause is just
       long enough that a suspended priority outlasts the fault. */
    bool may_go_unnoticed = check->pattern == SLOW_THROTTLED && !is_very_slow(check);
    if (check->fault.part <= SIM_SLOW_DELAY)
        cluster->config.member.priority_pause = (may_go_unnoticed ? 5 : 1) * TIME_NS_PER_S;
    cluster->config.member.steady_time = TIME_NS_PER_S;
    if (random_chance(random, 500) && !cluster->nodes[check->victim].witness)
        cluster->nodes[check->victim].priority = 100;
}

static void slow_check_begin(struct slow_check *check)
{
    struct sim_cluster *cluster = check->cluster;
    struct sim_workload *workload = check->workload;
    struct sim_world *world = cluster->world;
    slow_check_start_nodes(check);
    slow_check_run_until(check, QUIET_TIME);
    if (check->pattern == SLOW_STEADY && random_chance(&check->random, 200)) slow_down_each_leader(check);

    bool keeps_sessions = check->pattern <= SLOW_THROTTLED || all_links_lose_packets(check);
    check->session_count = keeps_sessions ? SESSION_COUNT : 0;
    for (unsigned i = 0; i < check->session_count; i++) {
        sim_session_init(&check->sessions[i], cluster->network, &cluster->checker,
                         SIM_NODES_MAX + workload->options.client_count + i, workload->endpoints,
                         workload->endpoint_count, i % 2 == 0);
    }
    unsigned process = SIM_NODES_MAX + workload->options.client_count + SESSION_COUNT;
    poller_init(&check->pinned_poller, cluster->network, process,
                &workload->endpoints[check->victim % workload->endpoint_count], 1);
    sim_workload_run(workload);
    slow_check_run_until(check, world->now + QUIET_TIME / 2 + sim_up_to(&check->random, TIME_NS_PER_S));

    struct replog_status status = {0};
    sim_cluster_status(cluster, 0, &status);
    check->first_term = status.raft.term;
    check->began_at = check->minority_shed_at = world->now;
    check->nemesis->counts[SIM_FAULT_SLOW_ONLY]++;
    static const char *const patterns[] = {"steady", "in bursts", "throttled", "wandering", "all alike"};
    sim_world_note(world, SIM_NO_PROCESS, "fault: %s (%s)", sim_fault_text(SIM_FAULT_SLOW_ONLY),
                   patterns[check->pattern]);
    sim_slowness_begin(&check->nemesis->slowness, &check->fault, FAULT_TIME);
}

void sim_slow_check_run(struct sim_nemesis *nemesis)
{
    struct slow_check check = {.nemesis = nemesis, .cluster = nemesis->cluster, .workload = nemesis->workload};
    struct sim_world *world = check.cluster->world;
    sim_world_random(world, "slow check", 0, &check.random);
    slow_check_draw(&check);
    slow_check_begin(&check);

    time_ns end = check.began_at + FAULT_TIME;
    while (check.pattern == SLOW_WANDERING && world->now < end && !slow_check_has_failed(&check)) {
        slow_check_run_until(&check, world->now + WANDER_INTERVAL);
        check.fault.nodes = 1u << random_below(&check.random, check.cluster->node_count);
        sim_slowness_begin(&nemesis->slowness, &check.fault, WANDER_INTERVAL);
    }
    slow_check_run_until(&check, end);

    const struct sim_workload_options *options = &check.workload->options;
    bool is_hidden = check.pattern == SLOW_STEADY || (check.pattern == SLOW_THROTTLED && is_very_slow(&check));
    if (is_hidden && !slow_check_has_failed(&check)) {
        slow_check_latency(&check, options->go_clients & ~options->pinned_clients, "the Go");
        slow_check_latency(&check, ~options->go_clients & ~options->pinned_clients, "Coracle's");
        slow_check_watches(&check);
        slow_check_poller(&check);
    }
    if (all_links_lose_packets(&check) && !slow_check_has_failed(&check)) slow_check_watches(&check);
    if (check.session_count > 0 && !slow_check_has_failed(&check)) slow_check_pinned_clients(&check);
    for (unsigned i = 0; i < check.session_count; i++) sim_session_free(&check.sessions[i]);
    if (check.pattern == SLOW_WANDERING && !slow_check_has_failed(&check)) slow_check_stalled_election(&check);
    poller_free(&check.pinned_poller);
    if (is_hidden && is_very_slow(&check) && check.workload->endpoint_count > 2 && !slow_check_has_failed(&check))
        slow_check_last_handover(&check);
}
