#include "test/sim/faults/sim_crowd.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/clients/sim_caller.h"

#define CLIENTS_MAX 250u
#define ANNOUNCERS 5u /* the first clients put NEWS_KEY */
#define NEWS_KEY "news"
#define PASSWORD "the crowd's"
#define TTL_S 600
#define CALL_TIMEOUT (30 * TIME_NS_PER_S)
#define RETRY_INTERVAL (500 * TIME_NS_PER_MS)
#define SERVED_WITHIN (120 * TIME_NS_PER_S)

#define BACKLOG_BYTES (16u * 1024)
#define SMALL_VALUE_BYTES 200u
#define LARGE_VALUE_BYTES 4096u
/* Copies may add BACKLOG_BYTES, and entries half as much. Both may be exceeded by a command, and records have headers. */
#define GROWTH_BYTES_MAX (3 * BACKLOG_BYTES)
#define GREEDY_BURSTS 25u
#define GREEDY_COPIES 20u

enum crowd_step { STEP_GRANT, STEP_PUT, STEP_READ, STEP_RENEW, STEP_DONE };

/* It knows one endpoint, and makes each call once, so that it sees every error. */
struct crowd_client {
    struct crowd *crowd;
    struct client *client;
    enum crowd_step step;
    bool is_calling, is_watching;
    int64_t lease;
    int64_t version; /* of NEWS_KEY, as far as its watch has come */
    store_revision revision;
};

/* A process with several connections. */
struct crowd_host {
    struct sim_loop loop;
    struct sim_event next;
    struct crowd_client clients[CLIENTS_MAX];
    unsigned count;
};

/* What a leader had appended, and the size of its store at that time. */
struct backlog_sample {
    raft_term term;
    raft_index last_index;
    uint64_t store_bytes;
};

struct crowd {
    struct sim_world *world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct random random;
    struct crowd_host fleet, greedy;
    unsigned burst_count;
    bool has_crashed;
    struct backlog_sample samples[SIM_NODES_MAX];
    struct arena arena;
};

static const uint8_t zeros[LARGE_VALUE_BYTES];

static void crowd_send(struct crowd_client *one, enum client_method method, const ProtobufCMessage *message,
                       const struct client_handler *handler, time_ns timeout)
{
    const struct client_request request = {
        .path = client_method_row(method)->path, .handler = handler, .user = one, .timeout = timeout, .once = true};
    struct buffer packed = {0};
    protobuf_pack(message, &packed);
    struct client_call *call = client_open(one->client, &request);
    client_send(call, buffer_bytes(&packed));
    if (method != ETCD_WATCH) client_end(call);
    buffer_free(&packed);
}

static const void *crowd_unpack(struct crowd *crowd, enum client_method method, struct bytes message)
{
    arena_reset(&crowd->arena);
    const void *response = client_unpack(client_method_row(method)->response, message, &crowd->arena);
    CHECK(response != NULL);
    return response;
}

static void crowd_check_failure(struct crowd *crowd, const struct client_outcome *outcome)
{
    if (crowd->has_crashed && (outcome->status == GRPC_UNAVAILABLE || outcome->error == ERR_TIMEOUT)) return;
    sim_checker_failed(&crowd->cluster.checker, SIM_FAILURE_OUTAGE, "%s failed a client of the crowd: %s: %.*s",
                       outcome->endpoint->host, error_code(outcome->error), (int)outcome->text.size,
                       (const char *)outcome->text.data);
}

/* ---- the crowd ---- */

static void crowd_call(struct crowd_client *one);

static void crowd_on_response(void *user, struct bytes message)
{
    struct crowd_client *one = user;
    if (one->step == STEP_GRANT) {
        const Etcdserverpb__LeaseGrantResponse *response = crowd_unpack(one->crowd, ETCD_LEASE_GRANT, message);
        one->lease = response->id;
    } else if (one->step == STEP_RENEW) {
        const Etcdserverpb__LeaseKeepAliveResponse *response = crowd_unpack(one->crowd, ETCD_LEASE_KEEP_ALIVE, message);
        if (response->ttl != TTL_S) sim_checker_violated(&one->crowd->cluster.checker, "the crowd has lost a lease");
    }
}

static void crowd_on_call_closed(void *user, const struct client_outcome *outcome)
{
    struct crowd_client *one = user;
    one->is_calling = false;
    if (outcome->error != ERR_OK) {
        crowd_check_failure(one->crowd, outcome);
        return;
    }
    one->step++;
    crowd_call(one);
}

static void crowd_call(struct crowd_client *one)
{
    static const struct client_handler handler = {.message = crowd_on_response, .closed = crowd_on_call_closed};
    bool announces = one < one->crowd->fleet.clients + ANNOUNCERS;
    ProtobufCBinaryData key = proto_binary(bytes_of_string(announces ? NEWS_KEY : "status"));
    one->is_calling = one->step != STEP_DONE;
    if (one->step == STEP_GRANT) {
        Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        request.ttl = TTL_S;
        crowd_send(one, ETCD_LEASE_GRANT, &request.base, &handler, CALL_TIMEOUT);
    } else if (one->step == STEP_PUT) {
        Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
        request.key = key;
        request.value = proto_binary(bytes_of(zeros, SMALL_VALUE_BYTES));
        request.lease = one->lease;
        crowd_send(one, ETCD_PUT, &request.base, &handler, CALL_TIMEOUT);
    } else if (one->step == STEP_READ) {
        Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
        request.key = key;
        crowd_send(one, ETCD_RANGE, &request.base, &handler, CALL_TIMEOUT);
    } else if (one->step == STEP_RENEW) {
        Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
        request.id = one->lease;
        crowd_send(one, ETCD_LEASE_KEEP_ALIVE, &request.base, &handler, CALL_TIMEOUT);
    }
}

static void crowd_on_events(void *user, struct bytes message)
{
    struct crowd_client *one = user;
    struct sim_checker *checker = &one->crowd->cluster.checker;
    const Etcdserverpb__WatchResponse *response = crowd_unpack(one->crowd, ETCD_WATCH, message);
    if (response->canceled) sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "a watch of the crowd was canceled");
    for (size_t i = 0; i < response->n_events; i++) {
        if (response->events[i]->kv->version != ++one->version)
            sim_checker_violated(checker, "a watch of the crowd has skipped or repeated an event");
        one->revision = response->events[i]->kv->mod_revision;
    }
}

static void crowd_on_watch_closed(void *user, const struct client_outcome *outcome)
{
    struct crowd_client *one = user;
    one->is_watching = false;
    crowd_check_failure(one->crowd, outcome);
}

static void crowd_watch(struct crowd_client *one)
{
    static const struct client_handler handler = {.message = crowd_on_events, .closed = crowd_on_watch_closed};
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = proto_binary(bytes_of_string(NEWS_KEY));
    create.start_revision = one->revision + 1;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    one->is_watching = true;
    crowd_send(one, ETCD_WATCH, &request.base, &handler, TIME_NS_NEVER);
}

/* All clients that have something to do or to retry do so at the same time. */
static void crowd_arrive(struct sim_event *event)
{
    struct crowd *crowd = CONTAINER_OF(event, struct crowd, fleet.next);
    for (unsigned i = 0; i < crowd->fleet.count; i++) {
        struct crowd_client *one = &crowd->fleet.clients[i];
        if (!one->is_watching) crowd_watch(one);
        if (!one->is_calling) crowd_call(one);
    }
    sim_world_schedule(crowd->world, event, crowd->world->now + RETRY_INTERVAL);
}

/* ---- the greedy client ---- */

static void greedy_on_response(void *user, struct bytes message)
{
    (void)user;
    (void)message;
}

static void greedy_on_closed(void *user, const struct client_outcome *outcome)
{
    (void)user;
    (void)outcome;
}

static void greedy_burst(struct sim_event *event)
{
    static const struct client_handler handler = {.message = greedy_on_response, .closed = greedy_on_closed};
    struct crowd *crowd = CONTAINER_OF(event, struct crowd, greedy.next);
    struct crowd_client *one = &crowd->greedy.clients[random_below(&crowd->random, crowd->greedy.count)];
    char key[32];
    text_format(key, sizeof key, "greedy/%u", crowd->burst_count++);
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string(key));
    request.value = proto_binary(bytes_of(zeros, LARGE_VALUE_BYTES));
    crowd_send(one, ETCD_PUT, &request.base, &handler, CALL_TIMEOUT);

    request.value.len = 0;
    request.ignore_value = true;
    for (unsigned i = 0; i < GREEDY_COPIES; i++)
        crowd_send(one, ETCD_PUT, &request.base, &handler, (1 + (time_ns)i) * TIME_NS_PER_MS);
    if (crowd->burst_count % GREEDY_BURSTS != 0)
        sim_world_schedule(crowd->world, event, crowd->world->now + sim_up_to(&crowd->random, TIME_NS_PER_S));
}

/* Nothing is compacted in these runs, so the store's size shows what the entries have added. */
static void crowd_check_backlog(void *user, unsigned node)
{
    struct crowd *crowd = user;
    struct replog_status status;
    const struct store *store = sim_node_store(&crowd->cluster.nodes[node]);
    if (store == NULL || !sim_cluster_status(&crowd->cluster, node, &status) || !status.raft.may_serve) return;

    struct backlog_sample *sample = &crowd->samples[node];
    uint64_t store_bytes = store_logical_bytes(store);
    bool is_same_term = sample->term == status.raft.term;
    if (is_same_term && status.raft.applied <= sample->last_index &&
        store_bytes > sample->store_bytes + GROWTH_BYTES_MAX) {
        sim_checker_failed(&crowd->cluster.checker, SIM_FAILURE_OUTAGE,
                           "node-%u had a backlog that added %llu bytes to the store", node + 1,
                           (unsigned long long)(store_bytes - sample->store_bytes));
    }
    if (!is_same_term || status.raft.applied >= sample->last_index || store_bytes == sample->store_bytes)
        *sample = (struct backlog_sample){status.raft.term, status.raft.last_index, store_bytes};
}

/* ---- hosts ---- */

static void crowd_host_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void crowd_host_iteration_end(void *user)
{
    struct crowd_host *host = user;
    time_ns earliest = TIME_NS_NEVER;
    for (unsigned i = 0; i < host->count; i++) {
        time_ns due = client_process(host->clients[i].client);
        earliest = MIN(earliest, due);
    }
    loop_set_timer(&host->loop.loop, earliest);
}

static void crowd_host_init(struct crowd *crowd, struct crowd_host *host, unsigned count)
{
    static const struct loop_handler handler = {.timer = crowd_host_timer, .iteration_end = crowd_host_iteration_end};
    bool is_greedy = host == &crowd->greedy;
    uint16_t process = (uint16_t)(SIM_NODES_MAX + is_greedy);
    struct net *net = sim_net_host(&crowd->network, process, is_greedy ? "greedy" : "crowd");
    sim_loop_init(&host->loop, crowd->world, process);
    host->next = (struct sim_event){
        .run = is_greedy ? greedy_burst : crowd_arrive, .kind = SIM_EVENT_CLIENT, .process = process};
    host->count = count;
    for (unsigned i = 0; i < count; i++) {
        struct client_endpoint endpoint = sim_node_endpoint(&crowd->cluster.nodes[i % crowd->cluster.node_count]);
        host->clients[i] = (struct crowd_client){crowd, .client = client_new(net, &host->loop.loop, &endpoint, 1, 0)};
        if (crowd->cluster.root_password != NULL) client_set_user(host->clients[i].client, "root", PASSWORD);
    }
    loop_attach(&host->loop.loop, &handler, host);
}

static void crowd_host_free(struct crowd *crowd, struct crowd_host *host)
{
    sim_world_cancel(crowd->world, &host->next);
    sim_loop_detach(&host->loop);
    for (unsigned i = 0; i < host->count; i++) client_free(host->clients[i].client);
}

/* ---- the run ---- */

static void crowd_pass(struct crowd *crowd, time_ns duration)
{
    time_ns until = crowd->world->now + duration;
    while (!crowd->cluster.checker.violated && sim_world_step(crowd->world, until)) continue;
}

static bool crowd_is_served(const struct crowd *crowd)
{
    unsigned leader = sim_cluster_leader(&crowd->cluster);
    if (leader >= crowd->cluster.node_count || sim_event_scheduled(&crowd->greedy.next)) return false;
    const struct store_record *news;
    if (store_get(sim_node_store(&crowd->cluster.nodes[leader]), bytes_of_string(NEWS_KEY), 0, &news) != ERR_OK)
        return false;
    for (unsigned i = 0; i < crowd->fleet.count; i++) {
        const struct crowd_client *one = &crowd->fleet.clients[i];
        if (one->step != STEP_DONE || one->revision != news->mod_revision) return false;
    }
    return true;
}

static void crowd_begin_wave(struct crowd *crowd, enum crowd_step first)
{
    for (unsigned i = 0; i < crowd->fleet.count; i++) crowd->fleet.clients[i].step = first;
    sim_world_schedule(crowd->world, &crowd->fleet.next, crowd->world->now);
    sim_world_schedule(crowd->world, &crowd->greedy.next, crowd->world->now);
}

static bool crowd_await_served(struct crowd *crowd)
{
    struct sim_checker *checker = &crowd->cluster.checker;
    time_ns end = crowd->world->now + SERVED_WITHIN;
    while (!checker->violated && !crowd_is_served(crowd)) {
        if (crowd->world->now >= end)
            sim_checker_failed(checker, SIM_FAILURE_OUTAGE, "a client of the crowd still waits");
        crowd_pass(crowd, RETRY_INTERVAL);
    }
    return !checker->violated;
}

static void crowd_run_waves(struct crowd *crowd)
{
    struct sim_cluster *cluster = &crowd->cluster;
    for (unsigned i = 0; i < cluster->node_count; i++) sim_cluster_start(cluster, i);
    crowd_pass(crowd, 15 * TIME_NS_PER_S);
    crowd_begin_wave(crowd, STEP_GRANT);
    if (!crowd_await_served(crowd)) return;

    crowd_begin_wave(crowd, STEP_PUT);
    crowd_pass(crowd, sim_up_to(&crowd->random, 100 * TIME_NS_PER_MS));
    crowd->has_crashed = true;
    unsigned leader = sim_cluster_leader(cluster);
    bool kills_all = random_chance(&crowd->random, 500);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (kills_all || i == leader)
            sim_cluster_crash(cluster, i, false, sim_up_to(&crowd->random, 3 * TIME_NS_PER_S));
    }
    crowd_await_served(crowd);
}

static void crowd_init_cluster(struct crowd *crowd, unsigned node_count, struct sim_log_counts *logged)
{
    static const struct private_key secret = {"the secret of the crowd's nodes"};
    static const struct sim_cluster_hooks hooks = {.iteration_ended = crowd_check_backlog};
    struct server_config config;
    server_config_defaults(&config);
    config.member.secret = &secret;
    config.member.unapplied_bytes_max = BACKLOG_BYTES;
    config.member.segment_bytes = 1u << 20;
    if (random_chance(&crowd->random, 500)) config.root_password = PASSWORD;

    sim_net_init(&crowd->network, crowd->world);
    crowd->network.peer_port = SIM_RPC_PORT;
    sim_cluster_init(&crowd->cluster, crowd->world, &crowd->network, &config, node_count, logged);
    crowd->cluster.root_password = config.root_password;
    crowd->cluster.hooks = &hooks;
    crowd->cluster.hooks_user = crowd;
    time_ns latency = (time_ns)random_between(&crowd->random, 1, 20) * TIME_NS_PER_MS;
    for (unsigned i = 0; i < node_count; i++) crowd->cluster.nodes[i].queue.latency_max = latency;
}

bool sim_crowd_run(struct sim_world *world, unsigned node_count, struct sim_log_counts *logged,
                   enum sim_failure_class *failure_class, char *text, size_t text_bytes)
{
    struct crowd *crowd = mem_alloc_zero(sizeof *crowd);
    crowd->world = world;
    sim_world_random(world, "crowd", 0, &crowd->random);
    crowd_init_cluster(crowd, node_count, logged);
    crowd_host_init(crowd, &crowd->fleet, (unsigned)random_between(&crowd->random, CLIENTS_MAX / 4, CLIENTS_MAX));
    crowd_host_init(crowd, &crowd->greedy, node_count);

    crowd_run_waves(crowd);
    world->trace = NULL;
    bool is_clean = !crowd->cluster.checker.violated;
    *failure_class = crowd->cluster.checker.failure_class;
    if (!is_clean) text_format(text, text_bytes, "%s", crowd->cluster.checker.text);

    sim_cluster_free(&crowd->cluster);
    crowd_host_free(crowd, &crowd->fleet);
    crowd_host_free(crowd, &crowd->greedy);
    sim_net_free(&crowd->network);
    arena_free(&crowd->arena);
    mem_free(crowd);
    return is_clean;
}
