/* connection_load.c - tells api/status/load.h whose call begins and ends, and logs slow requests. */
#include <inttypes.h>

#include "server/connection.h"

/* The shortest time between two log lines about slow requests. An overloaded node might have very many of them. */
#define SLOW_INTERVAL (1 * TIME_NS_PER_S)

void connection_identify_host(struct client_connection *client)
{
    client->identity = load_client_new(address_host(client->address), bytes_of(NULL, 0));
    client->handshake_cpu_time = net_handshake_cpu_time(client->clients->ports->net, client->stream);
}

/* A handshake counts for the sender of the connection's first request, or for the host if there was none. */
static void count_handshake(struct client_connection *client, struct load_client *identity)
{
    load_count_cpu(client->clients->api->load, identity, LOAD_HANDSHAKE, client->handshake_cpu_time);
    client->handshake_cpu_time = 0;
}

void connection_forget_identity(struct client_connection *client)
{
    count_handshake(client, client->identity);
    load_client_unref(client->identity);
}

void connections_count_failed_handshake(void *user, const char *address, time_ns cpu_time)
{
    const struct client_listener *listener = user;
    struct load_client *host = load_client_new(address_host(address), bytes_of(NULL, 0));
    load_count_cpu(listener->clients->api->load, host, LOAD_HANDSHAKE, cpu_time);
    load_client_unref(host);
}

void connections_advance_load(struct connections *clients, time_ns now)
{
    struct load *load = clients->api->load;
    if (load_is_due(load, now)) load_advance(load, now, loop_cpu_time(clients->ports->loop));
}

struct load_client *connection_identify_program(struct client_connection *client,
                                                const struct forwarded_client *forwarded,
                                                const struct http1_header *headers, size_t count)
{
    /* A direct connection has one program. Only a proxy mixes the requests of several. */
    if (client->sender_hash != 0 && !client->is_trusted_proxy) return load_client_ref(client->identity);

    struct bytes program = {0}, host = bytes_of_string(forwarded->address);
    for (size_t i = 0; i < count; i++) {
        if (http1_equals(headers[i].name, "user-agent")) program = headers[i].value;
    }
    program.size = min_u64(program.size, LOAD_NAME_BYTES);
    uint64_t sender_hash = bytes_hash(program, bytes_hash(host, 0)) | 1; /* 0 means "no request yet" */
    if (sender_hash != client->sender_hash) {
        load_client_unref(client->identity);
        client->identity = load_client_new(host.size > 0 ? host : address_host(client->address), program);
        client->sender_hash = sender_hash;
    }
    return load_client_ref(client->identity);
}

static void change_user(struct client_connection *client, struct load_call *call, uint64_t user_id)
{
    const struct user *user = user_id != 0 ? users_find_id(kv_users(client->clients->api->kv), user_id) : NULL;
    struct load_client *identity =
        load_client_with_user(call->client, user_id, user != NULL ? buffer_bytes(&user->name) : bytes_of(NULL, 0));
    if (client->identity == call->client) {
        load_client_unref(client->identity);
        client->identity = load_client_ref(identity);
    }
    load_client_unref(call->client);
    call->client = identity;
}

void connection_identify_user(struct client_connection *client, struct load_call *call, uint64_t user_id)
{
    if (call->client->user_id != user_id) change_user(client, call, user_id);
    if (client->is_counted) return;

    client->is_counted = true;
    load_count(call, LOAD_CONNECTIONS, 1);
    count_handshake(client, call->client);
}

static double milliseconds_of(uint64_t duration_ns)
{
    return (double)duration_ns / (double)TIME_NS_PER_MS;
}

/* The keys come last, because the support bundle cuts the line there. */
static void log_slow_request(const struct client_connection *client, const struct load_slow_request *slow,
                             const char *method, const char *status)
{
    struct connections *clients = client->clients;
    if (timer_is_running(clients->slow_log_pause, connection_now(client))) {
        clients->slow_unlogged++;
        return;
    }
    const struct load_client *from = &slow->row.client;
    const uint64_t *counts = slow->row.counts, *phase_ns = slow->phase_ns;
    logger_warn(clients->ports->logger, "request stats",
                "method=%s time_spent_ms=%.3f queue_ms=%.3f consensus_ms=%.3f work_ms=%.3f sending_ms=%.3f status=%s "
                "user=\"%s\" address=%s program=\"%s\" keys_visited=%" PRIu64 " keys_returned=%" PRIu64
                " request_bytes=%" PRIu64 " response_bytes=%" PRIu64 " others=%" PRIu64 " key=\"%s\" range_end=\"%s\"",
                method, milliseconds_of(slow->duration_ns), milliseconds_of(phase_ns[LOAD_IN_QUEUE]),
                milliseconds_of(phase_ns[LOAD_IN_CONSENSUS]), milliseconds_of(phase_ns[LOAD_IN_WORK]),
                milliseconds_of(phase_ns[LOAD_IN_SENDING]), status, from->user,
                client->is_trusted_proxy ? from->host : client->address, from->program, counts[LOAD_KEYS_VISITED],
                counts[LOAD_KEYS_RETURNED], counts[LOAD_BYTES_RECEIVED], counts[LOAD_BYTES_SENT],
                clients->slow_unlogged, slow->key, slow->range_end);
    timer_set(&clients->slow_log_pause, connection_now(client) + SLOW_INTERVAL);
    clients->slow_unlogged = 0;
}

void connection_end_load(const struct client_connection *client, struct load_call *call)
{
    if (call->client == NULL) return;
    /* A duration is rounded up to whole milliseconds before it is compared with the threshold. */
    time_ns threshold = client->clients->config->slow_call;
    const struct load_slow_request *slow =
        load_call_end(call, connection_now(client), threshold > 0 ? threshold - TIME_NS_PER_MS : TIME_NS_NEVER);
    if (slow != NULL) log_slow_request(client, slow, call->method, call->error != NULL ? call->error : "OK");
}

void connection_count_rejection(const struct client_connection *client, enum limit limit)
{
    struct load_call call = {0};
    load_call_begin(&call, client->clients->api->load, load_client_ref(client->identity), connection_now(client));
    load_set_method(&call, "(rejected at a limit)", true);
    load_count(&call, LOAD_ERRORS, 1);
    api_count_rejection(client->clients->api, &call, limit);
    connection_end_load(client, &call);
}
