#include "test/sim/sim_draw.h"

#include "test/sim/clients/sim_users.h"

/* Share of the seeds that are wide, unless the options decide. */
#define WIDE_PER_MILLE 100u

enum sim_draw sim_draw_resolve(const struct sim_run_options *options)
{
    if (options->draw != SIM_DRAW_EITHER) return options->draw;

    struct random random;
    sim_world_random(&(struct sim_world){.seed = options->seed}, "width", 0, &random);
    return random_chance(&random, WIDE_PER_MILLE) ? SIM_DRAW_WIDE : SIM_DRAW_NARROW;
}

/* Draws the options that the caller left open. Uses a separate generator, so that fixing an option doesn't change other
   draws. */
void sim_draw_options(const struct sim_world *world, struct sim_run_options *options)
{
    struct random random;
    sim_world_random(world, "options", 0, &random);
    unsigned node_count = (unsigned)SIM_PICK(&random, 1, 3, 3, 3, 3, 3, 5, 5, 5, 3);
    /* A few runs have no load, or very little. */
    uint32_t load = (uint32_t)random_between(&random, 0, SIM_LOAD_DRAWN_MAX);
    if (random_chance(&random, 100)) load /= 20;
    uint64_t tenths = random_between(&random, 0, 20);
    bool has_witness = random_below(&random, 3) == 0;
    options->draw = sim_draw_resolve(options);
    if (options->draw == SIM_DRAW_NARROW) load = (uint32_t)sim_log_uniform(&random, 1, SIM_LOAD_DRAWN_MAX);
    if (options->witness == SIM_WITNESS_YES && node_count == 1) node_count = 3;
    if (options->node_count == 0) options->node_count = node_count;
    if (options->witness == SIM_WITNESS_DRAWN && has_witness && options->node_count >= 3)
        options->witness = SIM_WITNESS_YES;
    if (options->node_count == 1) options->witness = SIM_WITNESS_NO;
    if (options->load == SIM_LOAD_DRAWN) options->load = load;
    if (options->duration_is_mean) options->duration = options->duration / 10 * (time_ns)tenths;
}

/* The shortest fault phase of a narrow seed is this many times shorter than the longest. */
#define LENGTH_RATIO 16u

void sim_draw_length(const struct sim_world *world, struct sim_run_options *options)
{
    if (options->draw != SIM_DRAW_NARROW || options->duration_is_mean || options->writes_max != 0) return;

    uint64_t longest_s = (uint64_t)(options->duration / TIME_NS_PER_S);
    if (longest_s == 0) return;

    struct random random;
    sim_world_random(world, "length", 0, &random);
    uint64_t shortest_s = (longest_s + LENGTH_RATIO - 1) / LENGTH_RATIO;
    options->duration = (time_ns)sim_log_uniform(&random, shortest_s, longest_s) * TIME_NS_PER_S;
}

/* Share of the seeds that run sim_slow_check.h, among those that are long enough and have no given load. */
#define SLOW_ONLY_PER_MILLE 60u
#define SLOW_ONLY_DURATION_MIN (15 * TIME_NS_PER_S)

bool sim_draw_slow_only(const struct sim_world *world, const struct sim_run_options *given,
                        struct sim_run_options *options)
{
    struct random random;
    sim_world_random(world, "slow only", 0, &random);
    bool is_required = options->faults == (sim_fault_set)1 << SIM_FAULT_SLOW_ONLY;
    bool is_possible = sim_faults_have(options->faults, SIM_FAULT_SLOW_ONLY) && given->load == SIM_LOAD_DRAWN &&
                       options->writes_max == 0 && options->duration >= SLOW_ONLY_DURATION_MIN;
    if (is_required && given->node_count == 0 && options->node_count == 1) options->node_count = 3;
    if (options->node_count < 3 || !(is_required || (is_possible && random_chance(&random, SLOW_ONLY_PER_MILLE))))
        return false;
    options->faults = 0;
    options->defaults = true;
    return true;
}

/* Share of the seeds that end with each of the faults that need a new cluster. */
#define EPILOGUE_PER_MILLE 50u

bool sim_draw_epilogue(const struct sim_world *world, const struct sim_run_options *options, enum sim_fault fault)
{
    char part[32];
    text_format(part, sizeof part, "has %s", sim_fault_name(fault));
    struct random random;
    sim_world_random(world, part, 0, &random);
    if (options->faults == (sim_fault_set)1 << fault) return true;
    return sim_faults_have(options->faults, fault) && random_chance(&random, EPILOGUE_PER_MILLE);
}

/* The average log size of an operation, and its size in the file if it is alone in a block. */
#define OPERATION_LOG_BYTES 100u
#define OPERATION_FILE_BYTES 4096u
/* Upper limits for the operations in the kept log, and for the size of a segment. With more, a run would spend most of
   its time on recovery. */
#define OPERATIONS_KEPT_MAX 5000u
#define SEGMENT_BYTES_MAX (4u << 20)

/* Returns the expected number of client operations. The limits of the log are derived from it, so that every run has
   some segments and snapshots, but not too many. */
static uint64_t operations_of(uint32_t load, uint64_t seconds)
{
    uint64_t count = (20 + (uint64_t)load) * seconds;
    return count < OPERATIONS_KEPT_MAX ? count : OPERATIONS_KEPT_MAX;
}

void sim_draw_config(struct random *random, uint32_t load, struct server_config *config)
{
    server_config_defaults(config);
    config->member.election_timeout = (time_ns)SIM_PICK(random, 100, 200, 300, 500, 1000) * TIME_NS_PER_MS;
    config->member.heartbeat_interval = config->member.election_timeout / (time_ns)random_between(random, 4, 10);
    config->member.rpc_timeout = config->member.election_timeout * (time_ns)random_between(random, 1, 3);
    config->api_timeout = (time_ns)SIM_PICK(random, 500, 1000, 2000) * TIME_NS_PER_MS;
    config->member.forward_timeout = config->api_timeout * 3 / 4;
    config->member.segment_bytes = operations_of(load, SIM_PICK(random, 1, 2, 4, 8, 16)) * OPERATION_FILE_BYTES;
    if (config->member.segment_bytes > SEGMENT_BYTES_MAX) config->member.segment_bytes = SEGMENT_BYTES_MAX;
    config->member.snapshot_log_bytes_min =
        operations_of(load, SIM_PICK(random, 1, 2, 3, 5, 8, 13, 21, 1000)) * OPERATION_FILE_BYTES;
    config->member.snapshot_state_percent = (uint32_t)SIM_PICK(random, 0, 50, 200);
    config->member.cache_bytes_max = SIM_PICK(random, 1, 16, 256, 8192) * 1024;
    config->member.unapplied_bytes_max = config->member.cache_bytes_max * 64;
    config->member.log_tail_bytes = operations_of(load, SIM_PICK(random, 0, 1, 2, 5, 10, 1000)) * OPERATION_LOG_BYTES;
    config->member.memory_budget = operations_of(load, SIM_PICK(random, 1, 2, 5, 10, 20, 1000)) * OPERATION_LOG_BYTES;
    config->member.scrub_interval = (time_ns)SIM_PICK(random, 0, 1, 2, 5) * TIME_NS_PER_S;
    config->member.scrub_bytes_per_second = SIM_PICK(random, 1, 4, 64) * 1024 * 1024;
    /* With few entries per message, one message's entries become durable while the next message is in flight. */
    config->member.append_bytes_max = SIM_PICK(random, 1, 1, 500, 4096, 512 * 1024, 512 * 1024);
    config->member.inflight_bytes_max = SIM_PICK(random, 1, 4096, 64 * 1024, 4096 * 1024, 4096 * 1024, 4096 * 1024);
    /* Make even small snapshots take several loop iterations, so that entries are applied in between. */
    config->snapshot_step_bytes = SIM_PICK(random, 2, 16, 256) * 1024;
}

/* Scrub steps are small because few keys are live at a time, and frequent because runs are short. */
void sim_draw_content_scrub(struct random *random, struct content_scrub_limits *limits)
{
    limits->interval = (uint32_t)SIM_PICK(random, 3, 10, 30, 100);
    limits->keys_max = (uint32_t)SIM_PICK(random, 1, 2, 5, 64);
    limits->bytes_max = (uint32_t)SIM_PICK(random, 1, 1000, 64 * 1024);
}

/* Operations a second that one client can always complete, even in a slow cluster. */
#define CLIENT_RATE 30u

void sim_draw_workload(struct random *random, uint32_t load, struct sim_workload_options *options)
{
    unsigned clients = (unsigned)random_between(random, 4, 16);
    if (clients < load / CLIENT_RATE)
        clients = load / CLIENT_RATE < SIM_CLIENTS_MAX ? load / CLIENT_RATE : SIM_CLIENTS_MAX;
    *options = (struct sim_workload_options){
        .client_count = clients,
        .rate = load,
        .put_weight = (unsigned)random_between(random, 4, 10),
        .get_weight = (unsigned)random_between(random, 0, 6),
        .delete_weight = (unsigned)random_between(random, 0, 2),
        .window_keys = (uint32_t)random_between(random, 2, 12),
        .operations_per_key = (uint32_t)random_between(random, 10, 50),
        .value_bytes_max = (uint32_t)SIM_PICK(random, 0, 16, 256, 2000),
        .large_per_mille = (unsigned)SIM_PICK(random, 0, 0, 2, 10),
        .value_bytes_large = (uint32_t)SIM_PICK(random, 10000, 100000, 600000),
        .timeout = (time_ns)random_between(random, 1, 6) * TIME_NS_PER_S,
    };
}

/* Share of seeds whose clients use the etcd interface. These seeds take longer than others. */
#define ETCD_SEEDS_PER_MILLE 130u

/* Uses a separate generator, so that it doesn't disturb the other draws. */
void sim_draw_etcd(const struct sim_world *world, struct sim_workload_options *options)
{
    struct random random;
    sim_world_random(world, "etcd", 0, &random);
    if (!random_chance(&random, ETCD_SEEDS_PER_MILLE)) return;
    options->etcd_per_mille = (unsigned)SIM_PICK(&random, 300, 300, 1000);
    options->conditional_per_mille = (unsigned)SIM_PICK(&random, 100, 300, 700);
}

/* Share of these seeds that have users (sim_users.h). */
#define USERS_PER_MILLE 400u

bool sim_draw_users(const struct sim_world *world, struct sim_workload_options *options)
{
    struct random random;
    sim_world_random(world, "users", 0, &random);
    bool any = options->etcd_per_mille > 0 && random_chance(&random, USERS_PER_MILLE);
    if (any) options->root_password = SIM_USERS_ROOT_PASSWORD;
    return any;
}

/* Share of the seeds without users in which some clients behave as etcd's Go client does. */
#define GO_CLIENTS_PER_MILLE 200u

void sim_draw_go_clients(const struct sim_world *world, struct sim_workload_options *options)
{
    struct random random;
    sim_world_random(world, "go clients", 0, &random);
    if (options->root_password != NULL || !random_chance(&random, GO_CLIENTS_PER_MILLE)) return;
    options->go_clients = options->staying_clients = (uint32_t)random_u64(&random);
    options->neighbor_clients = (uint32_t)random_u64(&random);
    for (unsigned i = 0; i < options->client_count; i++)
        options->pinned_clients |= (uint32_t)random_chance(&random, 250) << i & options->go_clients;
}

/* Uses a separate generator. With the smallest budget, each loop iteration applies one entry. */
void sim_draw_apply_budget(const struct sim_world *world, struct server_config *config)
{
    struct random random;
    sim_world_random(world, "turns", 0, &random);
    uint64_t apply_work_max = SIM_PICK(&random, 0, 0, 0, 1, 40, 1000);
    if (apply_work_max > 0) config->member.apply_work_max = apply_work_max;
}

/* Share of seeds in which members join and leave. */
#define MEMBERS_PER_MILLE 250u

unsigned sim_draw_members(const struct sim_world *world, const struct sim_run_options *options)
{
    struct random random;
    sim_world_random(world, "members", 0, &random);
    bool any = random_chance(&random, MEMBERS_PER_MILLE) && sim_faults_have(options->faults, SIM_FAULT_MEMBERS);
    unsigned free_slots = VOTERS_MAX - options->node_count;
    if (free_slots > 2 && random_chance(&random, 500)) free_slots = 2; /* each member of a small cluster matters more */
    return any && free_slots > 0 ? (unsigned)random_between(&random, 1, free_slots) : 0;
}

/* Share of the seeds with the etcd interface in which a learner serves clients until the faults end. */
#define SECOND_SITE_PER_MILLE 300u

bool sim_draw_second_site(const struct sim_world *world, const struct sim_run_options *options,
                          const struct sim_workload_options *load)
{
    struct random random;
    sim_world_random(world, "second site", 0, &random);
    bool can_join = sim_faults_have(options->faults, SIM_FAULT_MEMBERS) && options->node_count < VOTERS_MAX;
    return can_join && load->etcd_per_mille > 0 && random_chance(&random, SECOND_SITE_PER_MILLE);
}

/* Share of seeds in which nodes have leader priorities. The pause between leadership transfers is short, because runs
   are short. */
#define PRIORITIES_PER_MILLE 200u

void sim_draw_priorities(struct sim_cluster *cluster, bool is_slow_only)
{
    struct random random;
    sim_world_random(cluster->world, "priorities", 0, &random);
    if (!random_chance(&random, PRIORITIES_PER_MILLE)) return;
    cluster->config.member.priority_pause = (time_ns)SIM_PICK(&random, 300, 1000, 5000) * TIME_NS_PER_MS;
    /* The check of stable leadership counts terms, so it needs a pause that is closer to the product's minute. */
    if (is_slow_only) cluster->config.member.priority_pause = 5 * TIME_NS_PER_S;
    cluster->config.member.steady_time = (time_ns)SIM_PICK(&random, 0, 100, 1000) * TIME_NS_PER_MS;
    for (unsigned i = 0; i < cluster->node_count; i++)
        cluster->nodes[i].priority = (uint32_t)SIM_PICK(&random, 0, 1, 50, 100);
}

/* Share of the seeds whose nodes listen first, as on a network. The others start at once, as on loopback, which leaves
   more time for faults. */
#define LISTENING_PER_MILLE 100u

void sim_draw_listening(struct sim_cluster *cluster, bool may_listen)
{
    struct member_config *config = &cluster->config.member;
    if (config->expected_nodes != NULL) return; /* pods have their own rule */

    struct random random;
    sim_world_random(cluster->world, "listening", 0, &random);
    config->heeds_callers = true;
    config->listens_first = may_listen && random_chance(&random, LISTENING_PER_MILLE);
}

/* Share of the seeds with a witness that have small segments and frequent snapshots. */
#define SHORT_LOG_PER_MILLE 500u

/* The witness's log limit is usually small, so that even a short outage of a data member exceeds it. */
void sim_draw_witness(struct sim_cluster *cluster, const struct sim_run_options *options, bool is_last)
{
    struct random random;
    sim_world_random(cluster->world, "witness", 0, &random);
    unsigned node = (unsigned)random_below(&random, options->node_count);
    sim_cluster_set_witness(cluster, is_last ? options->node_count - 1 : node);
    if (options->defaults) return;
    struct member_config *config = &cluster->config.member;
    if (random_chance(&random, SHORT_LOG_PER_MILLE)) {
        config->segment_bytes = operations_of(options->load, 1) * OPERATION_FILE_BYTES / SIM_PICK(&random, 1, 2, 4);
        config->snapshot_log_bytes_min = config->segment_bytes * random_between(&random, 1, 4);
    }
    config->witness_log_bytes_max = config->segment_bytes * SIM_PICK(&random, 0, 0, 1, 2, 1000);
}
