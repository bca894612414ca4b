#include "test/sim/clients/sim_intruder.h"

#include <string.h>

#define TIMEOUT (500 * TIME_NS_PER_MS)
#define INTERVAL (10 * TIME_NS_PER_MS)
#define ATTEMPTS_PER_START 12u

static const struct attempt {
    const char *method; /* NULL for gRPC */
    const char *path;
    const char *body;
} attempts[] = {
    {"GET", "/v1/data?serializable=true&limit=1", NULL},
    {"GET", "/v1/cluster/members", NULL},
    {"GET", "/v1/audit", NULL},
    {"POST", "/v3/kv/range", "{\"key\":\"YQ==\",\"serializable\":true}"},
    {NULL, "/etcdserverpb.KV/Range", "\x0a\x01k\x38\x01"}, /* key: "k", serializable: true */
    {NULL, "/etcdserverpb.Cluster/MemberList", ""},
    {NULL, "/etcdserverpb.Maintenance/HashKV", ""},
};

static void sim_intruder_on_message(void *user, struct bytes message)
{
    (void)user, (void)message; /* only the outcome matters */
}

static void sim_intruder_on_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_intruder *intruder = user;
    const char *host = intruder->endpoints[intruder->target].host;
    sim_world_note(intruder->caller.world, intruder->caller.process, "the intruder: %s at %s: %s", intruder->path, host,
                   error_code(outcome->error));
    if (outcome->error == ERR_OK) {
        sim_checker_failed(&intruder->cluster->checker, SIM_FAILURE_SECURITY,
                           "%s started after authentication was enabled, and served %s without credentials", host,
                           intruder->path);
    }
    intruder->path = NULL;
}

static void attack(struct sim_intruder *intruder, unsigned node)
{
    static const struct client_handler handler = {.message = sim_intruder_on_message, .closed = sim_intruder_on_closed};
    struct sim_caller *caller = &intruder->caller;
    const struct attempt *attempt = &attempts[random_below(&caller->random, ARRAY_COUNT(attempts))];
    intruder->attempts_left[node]--;
    intruder->target = node;
    intruder->path = attempt->path;

    /* A client that knew other endpoints would fail over to them. */
    client_free(caller->client);
    caller->client = client_new(caller->net, &caller->loop.loop, &intruder->endpoints[node], 1, 0);
    struct client_call *call = client_open(caller->client, &(struct client_request){.method = attempt->method,
                                                                                    .path = attempt->path,
                                                                                    .handler = &handler,
                                                                                    .user = intruder,
                                                                                    .timeout = TIMEOUT,
                                                                                    .once = true});
    if (attempt->body != NULL) client_send(call, bytes_of_string(attempt->body));
    client_end(call);
}

/* A start only counts if the previous call of this function already knew that authentication was enabled. */
static void note_starts(struct sim_intruder *intruder)
{
    for (unsigned i = 0; i < intruder->endpoint_count; i++) {
        const struct sim_node *node = &intruder->cluster->nodes[i];
        if (intruder->is_armed && node->starts != intruder->starts_seen[i])
            intruder->attempts_left[i] = ATTEMPTS_PER_START;
        intruder->starts_seen[i] = node->starts;
    }
    intruder->is_armed = intruder->users->is_enabled;
}

static void sim_intruder_due(struct sim_caller *caller)
{
    struct sim_intruder *intruder = CONTAINER_OF(caller, struct sim_intruder, caller);
    if (!intruder->users->active) return;
    note_starts(intruder);

    uint64_t first = random_below(&caller->random, intruder->endpoint_count);
    for (unsigned i = 0; i < intruder->endpoint_count && intruder->path == NULL; i++) {
        unsigned node = (unsigned)((first + i) % intruder->endpoint_count);
        const struct sim_node *target = &intruder->cluster->nodes[node];
        /* A witness doesn't know the users, and has no data. */
        if (intruder->attempts_left[node] > 0 && target->state == SIM_NODE_UP && !target->witness)
            attack(intruder, node);
    }
    sim_caller_schedule(caller, INTERVAL);
}

void sim_intruder_init(struct sim_intruder *intruder, struct sim_cluster *cluster, const struct sim_users *users,
                       unsigned process, const struct client_endpoint *endpoints, uint32_t endpoint_count)
{
    *intruder = (struct sim_intruder){.cluster = cluster, .users = users, .endpoint_count = endpoint_count};
    memcpy(intruder->endpoints, endpoints, endpoint_count * sizeof endpoints[0]);
    sim_caller_init(&intruder->caller, cluster->world, cluster->network, process, endpoints, endpoint_count,
                    sim_intruder_due);
}

void sim_intruder_free(struct sim_intruder *intruder)
{
    if (intruder->cluster != NULL) sim_caller_free(&intruder->caller);
}

void sim_intruder_run(struct sim_intruder *intruder)
{
    if (intruder->cluster != NULL) sim_caller_schedule(&intruder->caller, 0);
}
