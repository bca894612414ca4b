#include "test/sim/clients/sim_writer.h"

#define INTERVAL (250 * TIME_NS_PER_MS)
#define TIMEOUT (3 * TIME_NS_PER_S)

static void writer_on_response(void *user, const struct sim_rest_response *response)
{
    struct sim_writer *writer = user;
    writer->is_acknowledged |= response->error == ERR_OK;
    sim_world_note(writer->cluster->world, writer->loop.process, "put %s: %s (%s)", writer->key,
                   error_code(response->error), response->endpoint->host);
}

static void writer_put(struct sim_event *event)
{
    struct sim_writer *writer = CONTAINER_OF(event, struct sim_writer, next);
    struct sim_world *world = writer->cluster->world;
    sim_world_schedule(world, event, world->now + INTERVAL);
    if (writer->rest.done != NULL) return;

    char path[64];
    text_format(path, sizeof path, "/v1/data/%s", writer->key);
    sim_rest_send(&writer->rest, "PUT", bytes_of_string(path), bytes_of_string(""), TIMEOUT, writer_on_response,
                  writer);
}

static void writer_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void writer_iteration_end(void *user)
{
    struct sim_writer *writer = user;
    if (sim_event_scheduled(&writer->next)) loop_set_timer(&writer->loop.loop, sim_rest_process(&writer->rest));
}

void sim_writer_init(struct sim_writer *writer, struct sim_cluster *cluster, unsigned process)
{
    static const struct loop_handler handler = {.timer = writer_timer, .iteration_end = writer_iteration_end};
    *writer = (struct sim_writer){.cluster = cluster, .net = sim_net_host(cluster->network, process, "writer")};
    writer->next = (struct sim_event){.run = writer_put, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    sim_loop_init(&writer->loop, cluster->world, process);
    loop_attach(&writer->loop.loop, &handler, writer);
}

void sim_writer_free(struct sim_writer *writer)
{
    sim_writer_stop(writer);
    sim_loop_detach(&writer->loop);
}

void sim_writer_start(struct sim_writer *writer, const char *key, const struct sim_node *nodes, uint32_t through)
{
    struct sim_cluster *cluster = writer->cluster;
    struct client_endpoint endpoints[SIM_NODES_MAX];
    uint32_t count = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (through >> i & 1) endpoints[count++] = sim_node_endpoint(&nodes[i]);
    }

    sim_writer_stop(writer);
    sim_rest_init(&writer->rest, writer->net, &writer->loop.loop, endpoints, count, 0);
    if (cluster->root_password != NULL) sim_rest_set_user(&writer->rest, "root", cluster->root_password);
    text_format(writer->key, sizeof writer->key, SIM_WRITER_PREFIX "%s", key);
    writer->is_acknowledged = false;
    sim_world_schedule(cluster->world, &writer->next, cluster->world->now);
}

void sim_writer_stop(struct sim_writer *writer)
{
    if (!sim_event_scheduled(&writer->next)) return;
    sim_world_cancel(writer->cluster->world, &writer->next);
    sim_rest_free(&writer->rest);
}

bool sim_writer_has_reached(const struct sim_writer *writer, const struct sim_node *node)
{
    const struct store *store = sim_node_store(node);
    struct bytes key = bytes_of_string(writer->key), key_and_nul = bytes_of(key.data, key.size + 1);
    return store != NULL && key.size > 0 && store_count(store, key, key_and_nul) > 0;
}
