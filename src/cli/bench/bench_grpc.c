#include "cli/bench/bench_load.h"

#define LEASE_TTL_S 600u

static void bench_grpc_on_request(struct bench_load *load, struct lane *lane)
{
    const struct bench_load_options *options = load_options(load);
    struct bench_connection *connection = lane->connection;
    struct load_calls *calls = connection->calls;
    /* Send nothing on a connection that is closing. The lane (a sequential client) resumes after the reconnect. */
    if (load_calls_is_draining(calls)) return;
    if (options->operation == BENCH_LEASE) {
        load_call_lease(calls, &lane->caller, LEASE_TTL_S);
        return;
    }
    char text[BENCH_KEY_BYTES + 1];
    bench_key(lane->key, text);
    struct bytes key = bytes_of(text, BENCH_KEY_BYTES);
    if (!lane->is_put) {
        load_call_get(calls, &lane->caller, key, options->serializable);
        return;
    }
    buffer_clear(&connection->put);
    buffer_reserve(&connection->put, options->content->value_bytes);
    if (options->operation == BENCH_WATCH) {
        bench_content_shared_value(options->content, lane->key, lane->put, (char *)connection->put.data);
    } else {
        bench_content_next_value(options->content, lane->key, (char *)connection->put.data);
    }
    struct bytes value = bytes_of(connection->put.data, options->content->value_bytes);
    if (options->operation == BENCH_TXN) {
        load_call_update(calls, &lane->caller, key, value, lane->last_key == lane->key ? lane->revision : 0);
    } else {
        load_call_put(calls, &lane->caller, key, value);
    }
}

static void on_watched(struct bench_load *load, const struct load_response *response)
{
    if (response->status != 0) {
        bench_watcher_lost(load);
    } else if (response->created) {
        bench_watcher_created(load);
    } else {
        bench_event(load, response->value);
    }
}

static void bench_grpc_on_response(void *user, struct load_caller *caller, const struct load_response *response)
{
    struct bench_connection *connection = user;
    struct bench_load *load = connection->load;
    if (caller == &connection->watching) {
        on_watched(load, response);
        return;
    }
    struct lane *lane = CONTAINER_OF(caller, struct lane, caller);
    if (response->status != 0) {
        if (lane->state == LANE_WAITING) bench_on_rejection(load, lane, response->status);
        return;
    }
    if (load_options(load)->operation == BENCH_TXN) {
        lane->revision = response->revision;
        lane->last_key = lane->key;
        if (!response->updated) { /* the compare failed; retry with the key's actual revision */
            lane->again = true;
            bench_content_unknown(load_options(load)->content, lane->key);
        }
    }
    if (load_options(load)->operation == BENCH_FILL) {
        uint64_t *first = &load_options(load)->content->first_revision;
        if (*first == 0 || response->revision < *first) *first = response->revision;
    }
    /* A lease response has no value. Pass an empty one, because a NULL value would count as a missing key. */
    bench_on_response(load, lane, caller->lease != 0 ? bytes_of("", 0) : response->value);
}

static void bench_grpc_on_open(struct bench_load *load, struct bench_connection *connection)
{
    const struct client_endpoint *endpoint = &load_options(load)->endpoints[connection->endpoint];
    char host_port[CLIENT_ENDPOINT_TEXT_BYTES];
    client_endpoint_authority(endpoint, host_port);
    connection->calls = load_calls_new(host_port, load_options(load)->security != NULL, load_options(load)->token,
                                       bench_grpc_on_response, connection);
    const struct bench_content *content = load_options(load)->content;
    for (uint64_t i = connection->first_watcher; i < connection->end_watcher; i++) {
        char key[BENCH_KEY_BYTES];
        bench_key(i % content->key_count, key);
        load_call_watch(connection->calls, &connection->watching, bytes_of(key, sizeof key), content->first_revision);
    }
}

static void bench_grpc_on_close(struct bench_connection *connection)
{
    load_calls_free(connection->calls);
    connection->calls = NULL;
}

static bool bench_grpc_on_receive(struct bench_load *load, struct bench_connection *connection, struct bytes bytes)
{
    (void)load;
    return load_calls_feed(connection->calls, bytes);
}

static void bench_grpc_on_gather(struct bench_connection *connection)
{
    load_calls_out(connection->calls, &connection->out);
}

const struct bench_protocol bench_grpc = {.server_sends_first = true,
                                          .open = bench_grpc_on_open,
                                          .close = bench_grpc_on_close,
                                          .request = bench_grpc_on_request,
                                          .receive = bench_grpc_on_receive,
                                          .gather = bench_grpc_on_gather};
