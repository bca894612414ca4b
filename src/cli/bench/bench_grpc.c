#include "cli/bench/bench_generator.h"

#include <string.h>

#include "base/types.h"

#define LEASE_TTL_S 600u
/* RFC 9113 §4.1 */
#define FRAME_HEADER_BYTES 9u

static void bench_grpc_on_request(struct bench_generator *generator, struct lane *lane)
{
    const struct bench_generator_options *options = generator_options(generator);
    struct bench_connection *connection = lane->connection;
    struct generator_calls *calls = connection->calls;
    /* Send nothing on a connection that is closing. The lane (a sequential client) resumes after the reconnect. */
    if (generator_calls_is_draining(calls)) return;
    if (options->operation == BENCH_LEASE) {
        generator_call_lease(calls, &lane->caller, LEASE_TTL_S);
        return;
    }
    char text[BENCH_KEY_BYTES + 1];
    bench_key(lane->key, text);
    struct bytes key = bytes_of(text, BENCH_KEY_BYTES);
    if (!lane->is_put) {
        generator_call_get(calls, &lane->caller, key, options->serializable);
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
        generator_call_update(calls, &lane->caller, key, value, lane->last_key == lane->key ? lane->revision : 0);
    } else {
        generator_call_put(calls, &lane->caller, key, value);
    }
}

static void on_watched(struct bench_generator *generator, const struct generator_response *response)
{
    if (response->status != 0) {
        bench_watcher_lost(generator);
    } else if (response->created) {
        bench_watcher_created(generator);
    } else {
        bench_event(generator, response->value);
    }
}

static void bench_grpc_on_response(void *user, struct generator_caller *caller,
                                   const struct generator_response *response)
{
    struct bench_connection *connection = user;
    struct bench_generator *generator = connection->generator;
    if (caller == &connection->watching) {
        on_watched(generator, response);
        return;
    }
    struct lane *lane = CONTAINER_OF(caller, struct lane, caller);
    if (response->status != 0) {
        if (lane->state == LANE_WAITING) bench_on_rejection(generator, lane, response->status);
        return;
    }
    if (generator_options(generator)->operation == BENCH_TXN) {
        lane->revision = response->revision;
        lane->last_key = lane->key;
        if (!response->updated) { /* the compare failed; retry with the key's actual revision */
            lane->again = true;
            bench_content_unknown(generator_options(generator)->content, lane->key);
        }
    }
    if (generator_options(generator)->operation == BENCH_FILL) {
        uint64_t *first = &generator_options(generator)->content->first_revision;
        if (*first == 0 || response->revision < *first) *first = response->revision;
    }
    /* A lease response has no value. Pass an empty one, because a NULL value would count as a missing key. */
    bench_on_response(generator, lane, caller->lease != 0 ? bytes_of("", 0) : response->value);
}

static void bench_grpc_on_open(struct bench_generator *generator, struct bench_connection *connection)
{
    const struct client_endpoint *endpoint = &generator_options(generator)->endpoints[connection->endpoint];
    char host_port[CLIENT_ENDPOINT_TEXT_BYTES];
    client_endpoint_authority(endpoint, host_port);
    connection->calls = generator_calls_new(host_port, generator_options(generator)->security != NULL,
                                            generator_options(generator)->token, bench_grpc_on_response, connection);
}

static void bench_grpc_create_watchers(struct bench_generator *generator, struct bench_connection *connection)
{
    const struct bench_content *content = generator_options(generator)->content;
    for (uint64_t i = connection->first_watcher; i < connection->end_watcher; i++) {
        char key[BENCH_KEY_BYTES];
        bench_key(i % content->key_count, key);
        generator_call_watch(connection->calls, &connection->watching, bytes_of(key, sizeof key),
                             content->first_revision);
    }
}

static void bench_grpc_on_close(struct bench_connection *connection)
{
    generator_calls_free(connection->calls);
    connection->calls = NULL;
    buffer_clear(&connection->received);
}

/* An HTTP/2 server begins with a SETTINGS frame (RFC 9113 §3.4): after the length, type 4, no flags, and stream 0. */
static bool is_server_preface(const uint8_t header[static FRAME_HEADER_BYTES])
{
    return memcmp(header + 3, "\4\0\0\0\0\0", FRAME_HEADER_BYTES - 3) == 0;
}

static bool bench_grpc_on_receive(struct bench_generator *generator, struct bench_connection *connection,
                                  struct bytes bytes)
{
    if (!generator_calls_feed(connection->calls, bytes)) return false;
    if (connection->ready) return true;

    struct buffer *first = &connection->received;
    buffer_append(first, bytes.data, min_u64(bytes.size, FRAME_HEADER_BYTES - first->size));
    if (first->size < FRAME_HEADER_BYTES) return true;
    if (!is_server_preface(first->data)) return false;
    bench_on_ready(generator, connection);
    bench_grpc_create_watchers(generator, connection);
    return true;
}

static void bench_grpc_on_gather(struct bench_connection *connection)
{
    generator_calls_out(connection->calls, &connection->out);
}

const struct bench_protocol bench_grpc = {.open = bench_grpc_on_open,
                                          .close = bench_grpc_on_close,
                                          .request = bench_grpc_on_request,
                                          .receive = bench_grpc_on_receive,
                                          .gather = bench_grpc_on_gather};
