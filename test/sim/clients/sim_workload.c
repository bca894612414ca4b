#include "test/sim/clients/sim_workload.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"

/* How often a client moves to another node, and how often it uses a random old key. */
#define MOVE_PER_MILLE 30
/* How far a client catches up after a delay. It skips operations that were due earlier, for example while all nodes
   were down. */
#define CATCH_UP (200 * TIME_NS_PER_MS)
#define OLD_KEY_PER_MILLE 50
/* The pause before a failed operation is repeated in the last phase. */
#define RETRY_PAUSE (50 * TIME_NS_PER_MS)

static void start_operation(struct sim_client *client);
static void go_to_node(struct sim_client *client, unsigned node);

__attribute__((format(printf, 2, 3))) static void violated(struct sim_workload *workload, const char *format, ...)
{
    if (workload->violated) return;
    workload->violated = true;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(workload->text, sizeof workload->text, format, arguments);
    va_end(arguments);
}

/* ---- values: "NUMBER" or "NUMBER:PADDING" ---- */

/* The padding's letters follow from the number. The letters repeat after this many bytes. */
#define PADDING_PERIOD (26u * 26u)

static const uint8_t *padding_of(uint64_t number)
{
    static uint8_t paddings[26][PADDING_PERIOD];
    uint8_t *padding = paddings[number % 26];
    for (size_t i = 0; padding[0] == 0 && i < PADDING_PERIOD; i++) {
        size_t at = PADDING_PERIOD - 1 - i; /* fill backward: a nonzero first byte marks the padding as complete */
        padding[at] = (uint8_t)('a' + (number % 26 * 7 + at * 11 + at / 26) % 26);
    }
    return padding;
}

static size_t next_part(size_t left)
{
    return left < PADDING_PERIOD ? left : PADDING_PERIOD;
}

void sim_workload_write_value(struct buffer *out, uint64_t number, size_t padding)
{
    buffer_append_decimal(out, number);
    if (padding == 0) return;
    buffer_append_byte(out, ':');
    for (size_t at = 0; at < padding; at += PADDING_PERIOD)
        buffer_append(out, padding_of(number), next_part(padding - at));
}

/* Returns false if sim_workload_write_value can't have made the value. */
bool sim_workload_read_value(struct bytes value, uint64_t *number)
{
    size_t at = 0;
    *number = 0;
    while (at < value.size && value.data[at] >= '0' && value.data[at] <= '9' && at < 19) {
        *number = *number * 10 + (uint64_t)(value.data[at++] - '0');
    }
    if (at == 0 || *number == 0) return false;
    if (at == value.size) return true;
    if (value.data[at++] != ':') return false;
    for (; at < value.size; at += PADDING_PERIOD) {
        if (memcmp(value.data + at, padding_of(*number), next_part(value.size - at)) != 0) return false;
    }
    return true;
}

/* Some keys contain a slash, or bytes that must be escaped. */
void sim_workload_write_key(struct buffer *out, uint32_t key)
{
    switch (key % 4) {
    case 0:
        buffer_append_format(out, "key-%u", key);
        break;
    case 1:
        buffer_append_format(out, "dir/%u", key);
        break;
    case 2:
        buffer_append_format(out, "a b/%u%%", key);
        break;
    default:
        buffer_append_format(out, "k\"%u", key);
        break;
    }
}

bool sim_workload_read_key(struct bytes key, uint32_t *number)
{
    /* The only digits in a key are its number. The key is written again and compared, because other keys may contain
       the number too. */
    size_t at = 0;
    *number = 0;
    while (at < key.size && (key.data[at] < '0' || key.data[at] > '9')) at++;
    for (; at < key.size && key.data[at] >= '0' && key.data[at] <= '9'; at++) {
        *number = *number * 10 + (uint32_t)(key.data[at] - '0');
    }
    struct buffer again = {0};
    sim_workload_write_key(&again, *number);
    bool same = bytes_equal(buffer_bytes(&again), key);
    buffer_free(&again);
    return same;
}

/* ---- responses ---- */

/* Each client takes an equal share of the rate, with random gaps of up to twice the mean. */
static void schedule_next(struct sim_client *client)
{
    struct sim_workload *workload = client->workload;
    struct sim_world *world = workload->world;
    const struct sim_workload_options *options = &workload->options;
    if (options->rate == 0) return;
    time_ns gap = (time_ns)options->client_count * TIME_NS_PER_S / options->rate;
    client->due += (time_ns)random_below(&client->random, 2 * (uint64_t)gap + 1);
    if (client->due < world->now - CATCH_UP) client->due = world->now - CATCH_UP;
    sim_world_schedule(world, &client->next, client->due);
}

/* Returns the mod revision of a key, for conditional puts. This revision is a guess, because other clients write at the
   same time. */
static store_revision *last_write_of(struct sim_workload *workload, uint32_t key)
{
    if (key >= workload->last_write_capacity) {
        uint32_t capacity = 2 * (key + 32);
        size_t old_bytes = workload->last_write_capacity * sizeof *workload->last_writes;
        workload->last_writes = mem_realloc(workload->last_writes, capacity * sizeof *workload->last_writes);
        memset((char *)workload->last_writes + old_bytes, 0, capacity * sizeof *workload->last_writes - old_bytes);
        workload->last_write_capacity = capacity;
    }
    return &workload->last_writes[key];
}

/* Copies the server's response about a key to the history. */
static void record_get(struct sim_workload *workload, struct sim_operation *operation,
                       const struct sim_response *response)
{
    workload->gets_done++;
    operation->value = 0;
    operation->revision = response->revision;
    operation->mod_revision = response->mod_revision;
    operation->create_revision = response->create_revision;
    operation->version = response->version;
    if (response->existed && !sim_workload_read_value(response->value, &operation->value)) {
        violated(workload, "key %u has a value that no client wrote: %.*s", operation->key,
                 (int)(response->value.size < 200 ? response->value.size : 200), (const char *)response->value.data);
    }
    if (response->revision != 0) *last_write_of(workload, operation->key) = response->mod_revision;
}

static void record_success(struct sim_workload *workload, struct sim_operation *operation,
                           const struct sim_response *response)
{
    if (response->revision != 0 && response->revision <= workload->revision_before_fork) {
        violated(workload, "client-%u got revision %lld after a fork, and clients had seen revision %lld before it",
                 operation->client + 1, (long long)response->revision, (long long)workload->revision_before_fork);
    }
    if (response->condition_failed) {
        if (response->mod_revision == operation->expected) {
            violated(workload, "a conditional put of key %u failed although its mod revision was the expected %lld",
                     operation->key, (long long)operation->expected);
        }
        operation->kind = SIM_GET;
        operation->conditional = false;
        workload->conditions_failed++;
    }
    if (operation->kind == SIM_GET) {
        record_get(workload, operation, response);
        return;
    }
    operation->revision = response->revision;
    operation->existed = response->existed;
    if (operation->kind == SIM_PUT) {
        workload->puts_done++;
    } else {
        workload->deletes_done++;
    }
    *last_write_of(workload, operation->key) = operation->kind == SIM_PUT ? response->revision : 0;
}

static void on_response(void *user, const struct sim_response *response)
{
    struct sim_client *client = user;
    struct sim_workload *workload = client->workload;
    struct sim_world *world = workload->world;
    client->busy = false;
    struct sim_operation *operation = &workload->history.operations[client->operation];
    enum sim_operation_outcome outcome = response->outcome;
    if (response->problem != NULL) violated(workload, "%s", response->problem);
    if (response->error == ERR_NO_MEMORY && operation->kind != SIM_PUT)
        violated(workload, "%s", "a read or a delete was rejected for lack of memory");
    sim_world_fold(world, (uint64_t)outcome << 32 | (uint64_t)response->status);
    if (outcome != SIM_UNKNOWN) {
        operation = sim_history_respond(&workload->history, client->operation, outcome, world->now);
    } else {
        workload->unknown++;
    }
    if (outcome == SIM_REJECTED) workload->rejected++;
    if (outcome == SIM_DONE) record_success(workload, operation, response);
    static const char *const kinds[] = {"put", "get", "delete"};
    static const char *const outcomes[] = {"unknown", "done", "rejected"};
    sim_world_note(world, SIM_NODES_MAX + client->number, "%s key %u value %llu: %s, revision %lld%s%s (%s, %d, %s)",
                   kinds[operation->kind], operation->key, (unsigned long long)operation->value, outcomes[outcome],
                   (long long)operation->revision, operation->existed ? " existed" : "",
                   response->condition_failed ? " instead of a put" : "", response->endpoint->host, response->status,
                   error_code(response->error));
    if (workload->phase == SIM_WORKLOAD_RUNNING) {
        schedule_next(client);
    } else if (workload->phase == SIM_WORKLOAD_READING) {
        if (outcome == SIM_DONE) workload->read_left--;
        sim_world_schedule(world, &client->next, world->now + (outcome == SIM_DONE ? 0 : RETRY_PAUSE));
        if (outcome == SIM_DONE) client->key = UINT32_MAX;
    } else if (workload->phase == SIM_WORKLOAD_WRITING) {
        if (outcome == SIM_DONE) workload->written_through |= 1u << client->node;
        sim_world_schedule(world, &client->next, world->now + (outcome == SIM_DONE ? 0 : RETRY_PAUSE));
    }
}

/* ---- operations ---- */

static void send_operation(struct sim_client *client, enum sim_operation_kind kind, uint32_t key)
{
    struct sim_workload *workload = client->workload;
    struct buffer key_text = {0}, value = {0};
    uint64_t number = kind == SIM_PUT ? ++workload->last_value : 0;
    sim_workload_write_key(&key_text, key);
    struct sim_request request = {.kind = kind, .timeout = workload->options.timeout};
    if (kind == SIM_PUT) {
        const struct sim_workload_options *options = &workload->options;
        uint32_t limit = random_chance(&client->random, options->large_per_mille) ? options->value_bytes_large
                                                                                  : options->value_bytes_max;
        sim_workload_write_value(&value, number, (size_t)random_below(&client->random, (uint64_t)limit + 1));
        request.conditional = client->kind != SIM_CLIENT_REST && workload->phase == SIM_WORKLOAD_RUNNING &&
                              random_chance(&client->random, options->conditional_per_mille);
        if (request.conditional) request.expected = *last_write_of(workload, key);
    }
    request.key = buffer_bytes(&key_text);
    request.value = buffer_bytes(&value);
    client->operation = sim_history_send(&workload->history, kind, client->number, key, number, workload->world->now);
    struct sim_operation *operation = &workload->history.operations[client->operation];
    operation->conditional = request.conditional;
    operation->expected = request.expected;
    client->busy = true;
    sim_kv_client_send(client->kv_client, &request, on_response, client);
    buffer_free(&key_text);
    buffer_free(&value);
}

static uint32_t choose_key(struct sim_client *client)
{
    struct sim_workload *workload = client->workload;
    if (workload->key_count > 0 && random_chance(&client->random, OLD_KEY_PER_MILLE)) {
        return (uint32_t)random_below(&client->random, workload->key_count);
    }
    uint32_t base = (uint32_t)(workload->operations / workload->options.operations_per_key);
    uint32_t key = base + (uint32_t)random_below(&client->random, workload->options.window_keys);
    if (key >= workload->key_count) workload->key_count = key + 1;
    return key;
}

static void connect_client(struct sim_client *client, const struct client_endpoint *endpoints, uint32_t endpoint_count,
                           uint32_t first)
{
    if (client->workload->options.pinned_clients >> client->number & 1) {
        endpoints += client->number % endpoint_count;
        endpoint_count = 1;
        first = 0;
    }
    client->kv_client =
        sim_kv_client_new(client->net, &client->loop.loop, endpoints, endpoint_count, first, client->kind);
    const char *password = client->workload->options.root_password;
    if (password != NULL) sim_kv_client_set_user(client->kv_client, "root", password);
}

/* Closes the connection and opens another one. */
static void switch_node(struct sim_client *client)
{
    struct sim_workload *workload = client->workload;
    sim_kv_client_free(client->kv_client);
    uint32_t first = (uint32_t)random_below(&client->random, workload->endpoint_count);
    connect_client(client, workload->endpoints, workload->endpoint_count, first);
}

static void start_operation(struct sim_client *client)
{
    struct sim_workload *workload = client->workload;
    const struct sim_workload_options *options = &workload->options;
    if (workload->phase == SIM_WORKLOAD_WRITING) {
        if (workload->written_through & 1u << client->node) {
            go_to_node(client, client->node + workload->options.client_count);
        } else {
            send_operation(client, SIM_PUT, choose_key(client));
        }
        return;
    }
    bool stays = options->staying_clients >> client->number & 1;
    if (!stays && random_chance(&client->random, MOVE_PER_MILLE)) switch_node(client);
    if (workload->phase == SIM_WORKLOAD_READING) {
        if (client->key == UINT32_MAX) {
            if (workload->read_next == workload->key_count) return;
            client->key = workload->read_next++;
        }
        send_operation(client, SIM_GET, client->key);
        return;
    }
    unsigned weights = options->put_weight + options->get_weight + options->delete_weight;
    unsigned choice = (unsigned)random_below(&client->random, weights);
    enum sim_operation_kind kind = SIM_DELETE;
    if (choice < options->put_weight) {
        kind = SIM_PUT;
    } else if (choice < options->put_weight + options->get_weight) {
        kind = SIM_GET;
    }
    workload->operations++;
    send_operation(client, kind, choose_key(client));
}

static void sim_workload_next_event(struct sim_event *event)
{
    struct sim_client *client = CONTAINER_OF(event, struct sim_client, next);
    if (client->workload->phase != SIM_WORKLOAD_IDLE && !client->busy) start_operation(client);
}

static void sim_workload_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void sim_workload_iteration_end(void *user)
{
    struct sim_client *client = user;
    loop_set_timer(&client->loop.loop, sim_kv_client_process(client->kv_client));
}

static const struct loop_handler loop_handler = {.timer = sim_workload_timer,
                                                 .iteration_end = sim_workload_iteration_end};

void sim_workload_init(struct sim_workload *workload, struct sim_world *world, struct sim_net *network,
                       const struct sim_workload_options *options, const struct client_endpoint *endpoints,
                       uint32_t endpoint_count)
{
    CHECK(options->client_count >= 1 && options->client_count <= SIM_CLIENTS_MAX && endpoint_count <= SIM_NODES_MAX);
    memset(workload, 0, sizeof *workload);
    workload->world = world;
    workload->options = *options;
    memcpy(workload->endpoints, endpoints, endpoint_count * sizeof *endpoints);
    workload->endpoint_count = endpoint_count;
    struct random protocol_random;
    sim_world_random(world, "speech", 0, &protocol_random);
    for (unsigned i = 0; i < options->client_count; i++) {
        struct sim_client *client = &workload->clients[i];
        unsigned process = SIM_NODES_MAX + i;
        char name[32];
        snprintf(name, sizeof name, "client-%u", i + 1);
        client->workload = workload;
        client->number = i;
        client->net = sim_net_host(network, process, options->neighbor_clients >> i & 1 ? "neighbors" : name);
        sim_loop_init(&client->loop, world, process);
        sim_world_random(world, "client", i, &client->random);
        client->next =
            (struct sim_event){.run = sim_workload_next_event, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
        client->kind = random_chance(&protocol_random, options->etcd_per_mille) ? SIM_CLIENT_CORACLE : SIM_CLIENT_REST;
        if (options->go_clients >> i & 1) client->kind = SIM_CLIENT_GO;
        connect_client(client, workload->endpoints, endpoint_count, i);
        loop_attach(&client->loop.loop, &loop_handler, client);
    }
}

void sim_workload_free(struct sim_workload *workload)
{
    for (unsigned i = 0; i < workload->options.client_count; i++) {
        sim_world_cancel(workload->world, &workload->clients[i].next);
        sim_loop_detach(&workload->clients[i].loop);
        sim_kv_client_free(workload->clients[i].kv_client);
    }
    mem_free(workload->last_writes);
    sim_history_free(&workload->history);
}

void sim_workload_run(struct sim_workload *workload)
{
    workload->phase = SIM_WORKLOAD_RUNNING;
    for (unsigned i = 0; i < workload->options.client_count; i++) {
        struct sim_client *client = &workload->clients[i];
        if (client->busy) continue;
        client->due = workload->world->now;
        schedule_next(client);
    }
}

void sim_workload_cancel(struct sim_workload *workload, unsigned number)
{
    struct sim_client *client = &workload->clients[number];
    CHECK(number < workload->options.client_count);
    if (!client->busy || workload->phase != SIM_WORKLOAD_RUNNING) return;
    sim_world_note(workload->world, SIM_NODES_MAX + number, "abandons its request");
    client->busy = false; /* the operation stays in the history without a response */
    workload->unknown++;
    workload->cancelled++;
    switch_node(client);
    sim_world_schedule(workload->world, &client->next, workload->world->now);
}

void sim_workload_set_endpoints(struct sim_workload *workload, const struct client_endpoint *endpoints,
                                uint32_t endpoint_count)
{
    CHECK(workload->phase == SIM_WORKLOAD_RUNNING && endpoint_count <= SIM_NODES_MAX);
    memcpy(workload->endpoints, endpoints, endpoint_count * sizeof *endpoints);
    workload->endpoint_count = endpoint_count;
    for (unsigned i = 0; i < workload->options.client_count; i++) {
        if (workload->clients[i].busy) {
            sim_workload_cancel(workload, i);
        } else {
            switch_node(&workload->clients[i]);
        }
    }
}

void sim_workload_quiet(struct sim_workload *workload)
{
    workload->phase = SIM_WORKLOAD_IDLE;
}

bool sim_workload_is_quiet(const struct sim_workload *workload)
{
    for (unsigned i = 0; i < workload->options.client_count; i++) {
        if (workload->clients[i].busy) return false;
    }
    return true;
}

void sim_workload_follow_fork(struct sim_workload *workload, struct sim_history *history)
{
    CHECK(sim_workload_is_quiet(workload));
    for (uint32_t i = 0; i < workload->history.count; i++) {
        const struct sim_operation *operation = &workload->history.operations[i];
        if (operation->outcome != SIM_DONE) continue;
        store_revision seen = MAX(operation->revision, operation->mod_revision);
        workload->revision_before_fork = MAX(workload->revision_before_fork, seen);
    }
    sim_history_free(&workload->history);
    workload->history = *history;
    *history = (struct sim_history){0};

    /* The writing phase has left clients with only one endpoint. */
    for (unsigned i = 0; i < workload->options.client_count && workload->write_through != 0; i++)
        switch_node(&workload->clients[i]);
}

void sim_workload_read_all(struct sim_workload *workload)
{
    CHECK(sim_workload_is_quiet(workload));
    workload->phase = SIM_WORKLOAD_READING;
    workload->read_next = 0;
    workload->read_left = workload->key_count;

    /* Some nodes may stay down or cut off, so from now on, each client must be able to leave any node. */
    uint32_t replaced = workload->options.go_clients | workload->options.pinned_clients;
    workload->options.go_clients = workload->options.pinned_clients = workload->options.staying_clients = 0;
    for (unsigned i = 0; i < workload->options.client_count; i++) {
        if (replaced >> i & 1) {
            workload->clients[i].kind = SIM_CLIENT_CORACLE;
            switch_node(&workload->clients[i]);
        }
        workload->clients[i].key = UINT32_MAX;
        sim_world_schedule(workload->world, &workload->clients[i].next, workload->world->now);
    }
}

bool sim_workload_has_read_all(const struct sim_workload *workload)
{
    return workload->phase == SIM_WORKLOAD_READING && workload->read_left == 0;
}

/* Moves the client to the next of its nodes. Each client has every client_count-th node. */
static void go_to_node(struct sim_client *client, unsigned node)
{
    struct sim_workload *workload = client->workload;
    while (node < workload->endpoint_count && !(workload->write_through & 1u << node)) {
        node += workload->options.client_count;
    }
    if (node >= workload->endpoint_count) return;
    client->node = node;
    sim_kv_client_free(client->kv_client);
    connect_client(client, &workload->endpoints[node], 1, 0);
    sim_world_schedule(workload->world, &client->next, workload->world->now);
}

void sim_workload_write_through(struct sim_workload *workload, uint32_t nodes)
{
    CHECK(sim_workload_is_quiet(workload));
    workload->phase = SIM_WORKLOAD_WRITING;
    workload->write_through = nodes;
    workload->written_through = 0;
    for (unsigned i = 0; i < workload->options.client_count; i++) go_to_node(&workload->clients[i], i);
}

bool sim_workload_has_written_through(const struct sim_workload *workload)
{
    /* Clients that have no more nodes of their own write through any node. */
    return workload->phase == SIM_WORKLOAD_WRITING && !(workload->write_through & ~workload->written_through);
}
