#include "test/sim/clients/sim_tenant.h"

#define INTERVAL (40 * TIME_NS_PER_MS)
#define TIMEOUT (2 * TIME_NS_PER_S)
#define DELETES_PER_MILLE 300u

#define PREFIX_COUNT 2u
#define KEYS_PER_PREFIX 6u
#define KEYS_MAX 3u
#define SET_QUOTA_PATH "/v1/quotas?prefix=" SIM_TENANT_PREFIX "*/&keys=3"
#define REJECTION_TEXT "is limited to 3 keys and has 3;"

static void tenant_check_nodes(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        if (node->state != SIM_NODE_UP || node->server == NULL || server_replog(node->server) == NULL) continue;
        for (unsigned prefix = 0; prefix < PREFIX_COUNT; prefix++) {
            char first[16], end[16];
            text_format(first, sizeof first, SIM_TENANT_PREFIX "%u/", prefix);
            text_format(end, sizeof end, SIM_TENANT_PREFIX "%u0", prefix);
            const struct store *store = kv_store(server_kv(node->server));
            if (store_count(store, bytes_of_string(first), bytes_of_string(end)) <= KEYS_MAX) continue;
            sim_checker_violated(&cluster->checker, "node-%u has more keys below %s than its quota allows", i + 1,
                                 first);
        }
    }
}

static void tenant_on_response(void *user, const struct sim_rest_response *response)
{
    struct sim_tenant *tenant = user;
    tenant->has_quota |= response->error == ERR_OK;
    if (response->error != ERR_PREFIX_QUOTA) return;

    struct bytes body = response->body;
    if (tenant->is_deleting || memmem(body.data, body.size, REJECTION_TEXT, strlen(REJECTION_TEXT)) == NULL) {
        sim_checker_failed(&tenant->cluster->checker, SIM_FAILURE_OUTAGE, "a quota has wrongly rejected a %s: %.*s",
                           tenant->is_deleting ? "delete" : "put", (int)body.size, (const char *)body.data);
    }
}

static void tenant_act(struct sim_event *event)
{
    struct sim_tenant *tenant = CONTAINER_OF(event, struct sim_tenant, next);
    struct sim_world *world = tenant->cluster->world;
    if (tenant->is_quiet) return;
    sim_world_schedule(world, event, world->now + INTERVAL);
    if (tenant->rest.done != NULL) return;
    tenant_check_nodes(tenant->cluster);

    char path[64] = SET_QUOTA_PATH;
    if (tenant->has_quota) {
        unsigned key = (unsigned)random_below(&tenant->random, (uint64_t)PREFIX_COUNT * KEYS_PER_PREFIX);
        text_format(path, sizeof path, "/v1/data/" SIM_TENANT_PREFIX "%u/%u", key % PREFIX_COUNT, key);
        tenant->is_deleting = random_chance(&tenant->random, DELETES_PER_MILLE);
    }
    sim_rest_send(&tenant->rest, tenant->is_deleting ? "DELETE" : "PUT", bytes_of_string(path), bytes_of_string(""),
                  TIMEOUT, tenant_on_response, tenant);
}

static void tenant_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void tenant_iteration_end(void *user)
{
    struct sim_tenant *tenant = user;
    loop_set_timer(&tenant->loop.loop, sim_rest_process(&tenant->rest));
}

void sim_tenant_init(struct sim_tenant *tenant, struct sim_cluster *cluster, unsigned process,
                     const struct client_endpoint *endpoints, uint32_t endpoint_count)
{
    static const struct loop_handler handler = {.timer = tenant_timer, .iteration_end = tenant_iteration_end};
    *tenant = (struct sim_tenant){.cluster = cluster};
    sim_world_random(cluster->world, "tenant's requests", 0, &tenant->random);
    sim_loop_init(&tenant->loop, cluster->world, process);
    struct net *net = sim_net_host(cluster->network, process, "tenant");
    sim_rest_init(&tenant->rest, net, &tenant->loop.loop, endpoints, endpoint_count, 0);
    loop_attach(&tenant->loop.loop, &handler, tenant);

    tenant->next = (struct sim_event){.run = tenant_act, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    sim_world_schedule(cluster->world, &tenant->next, cluster->world->now + INTERVAL);
}

void sim_tenant_free(struct sim_tenant *tenant)
{
    if (tenant->cluster == NULL) return;
    sim_world_cancel(tenant->cluster->world, &tenant->next);
    sim_loop_detach(&tenant->loop);
    sim_rest_free(&tenant->rest);
}
