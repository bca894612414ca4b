/*
 * fuzz_api.c - sends any bytes from a client to a complete node: the server that ships, with log and store, on
 * simulated ports.
 *
 * The first byte selects the meaning of the rest. The second byte decides how the network splits it into pieces:
 *
 *     0   the bytes of a connection: HTTP/1.1, or complete HTTP/2
 *     1   the bytes after HTTP/2's preface
 *     2   gRPC calls in correct frames: see next_call
 *     3   the bodies of POST requests, to the gateway and to the REST interface
 *
 * The node must continue to serve. Then its power fails, and it must start again from its log, with the same state. No
 * input may put anything into the log that a member can't apply.
 */
#include <stdio.h>

#include "base/check.h"
#include "client/methods.h"
#include "test/sim/sweeps/sim_script.h"
#include "test/unit/http/http2_frames.h"

#define SERVE_TIME (300 * TIME_NS_PER_MS)
#define SETTLE_TIME_MAX (30 * TIME_NS_PER_S)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum input_kind { INPUT_BYTES, INPUT_HTTP2, INPUT_CALLS, INPUT_BODIES, INPUT_KINDS };

/* ---- what is sent ---- */

/* A call has one byte for the method, two for the size of the message, and then the message. */
static bool next_call(struct bytes *input, uint8_t *method, struct bytes *message)
{
    if (input->size < 3) return false;
    *method = input->data[0];
    size_t size = input->data[1] | (size_t)input->data[2] << 8;
    if (size > input->size - 3) size = input->size - 3;
    *message = bytes_of(input->data + 3, size);
    *input = bytes_of(input->data + 3 + size, input->size - 3 - size);
    return true;
}

static void append_calls(struct bytes input, struct buffer *out)
{
    uint8_t method;
    struct bytes message;
    frame_append_preface(out);
    for (uint32_t stream = 1; next_call(&input, &method, &message); stream += 2) {
        frame_append_call(out, stream, client_method_row(method % ETCD_METHOD_COUNT)->path, NULL);
        frame_append_message(out, stream, message, true);
    }
}

static void append_bodies(struct bytes input, struct buffer *out)
{
    static const char *const paths[] = {
        "/v3/kv/range",
        "/v3/kv/put",
        "/v3/kv/deleterange",
        "/v3/kv/txn",
        "/v3/kv/compaction",
        "/v3/lease/grant",
        "/v3/lease/revoke",
        "/v3/lease/timetolive",
        "/v3/lock/lock",
        "/v3/lock/unlock",
        "/v3/election/campaign",
        "/v3/election/proclaim",
        "/v3/election/resign",
        "/v3/lease/keepalive",
        "/v3/watch",
        "/v3/maintenance/hashkv",
        "/v1/data",
        "/v1/txn",
        "/v3/maintenance/alarm",
        "/v3/auth/user/add",
    };
    uint8_t path;
    struct bytes body;
    while (next_call(&input, &path, &body)) {
        buffer_append_format(out, "POST %s HTTP/1.1\r\nHost: h\r\nContent-Length: %zu\r\n\r\n",
                             paths[path % ARRAY_COUNT(paths)], body.size);
        if (body.size > 0) buffer_append(out, body.data, body.size);
    }
}

static void append_input(enum input_kind kind, struct bytes input, struct buffer *out)
{
    if (kind == INPUT_CALLS) {
        append_calls(input, out);
    } else if (kind == INPUT_BODIES) {
        append_bodies(input, out);
    } else {
        if (kind == INPUT_HTTP2) frame_append_preface(out);
        if (input.size > 0) buffer_append(out, input.data, input.size);
    }
}

/* ---- the client ---- */

struct fuzz_client {
    struct net_stream *stream; /* NULL if closed */
};

static void on_connected(void *user)
{
    (void)user;
}

static void on_received(void *user, struct bytes bytes)
{
    (void)user;
    CHECK(bytes.size > 0);
}

static void on_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    ((struct fuzz_client *)user)->stream = NULL;
}

static const struct net_stream_handler client_handler = {
    .connected = on_connected, .received = on_received, .drained = on_connected, .closed = on_closed};

/* ---- the node ---- */

static void check_serves(struct sim_script *script, const char *when)
{
    const struct sim_checker *checker = &script->cluster.checker;
    if (sim_script_settle(script, true, SETTLE_TIME_MAX) && !checker->violated && script->ended[0] == 0) return;
    fprintf(stderr, "%s: the node doesn't serve: %s %s %s\n", when, script->text,
            checker->violated ? checker->text : "", script->end_text[0]);
    CHECK(false);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    struct server_config config;
    sim_script_config(&config);
    struct sim_script script;
    sim_script_begin(&script, data[1], &config, 1);
    sim_script_start_all(&script);
    CHECK(sim_script_settle(&script, true, SETTLE_TIME_MAX));

    struct buffer out = {0};
    append_input(data[0] % INPUT_KINDS, bytes_of(data + 2, size - 2), &out);
    struct fuzz_client client;
    client.stream = net_connect(script.net, "node-1", SIM_API_PORT, &client_handler, &client);
    struct bytes bytes = buffer_bytes(&out);
    net_write(script.net, client.stream, &bytes, 1);
    sim_script_run(&script, SERVE_TIME);
    check_serves(&script, "after the input");
    if (client.stream != NULL) net_abort(script.net, client.stream);

    sim_cluster_crash(&script.cluster, 0, true, TIME_NS_PER_MS);
    sim_script_run(&script, 10 * TIME_NS_PER_MS);
    check_serves(&script, "after a restart");
    sim_script_end(&script);
    buffer_free(&out);
    return 0;
}
