/*
 * Searches for expensive requests. Whatever clients send, each loop iteration must stay short, and small requests must
 * be served promptly.
 *
 * Requests are generated from a string of choices: from the message types of all etcd methods, and with special code
 * for REST. The store contains expensive data: long and similar values, keys with many versions, and a lease with many
 * keys. The search keeps the choices that caused the most work per byte sent, and mutates them further. Work is counted
 * in the units of base/work.h.
 *
 *     COSTS_CASES=100000 COSTS_SEED=7 build/debug/test/unit/test_server_costs      searches longer, with another seed
 *     COSTS_SHOW=1 …                                                              shows what was most expensive
 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "../etcd_messages.h"
#include "../http/http2_frames.h"
#include "../quick.h"
#include "../unit.h"
#include "api/etcd/etcd.h"
#include "base/protobuf_wire.h"
#include "base/random.h"
#include "clients_fixture.h"
#include "codec/transcode.h"
#include "http/grpc.h"

/* The most work in one iteration, in units of about a nanosecond. Other clients may have to wait for a few such
   iterations. */
#define ITERATION_WORK_LIMIT 30000000u
/* The most iterations that a small request may wait for its response. */
#define LIGHT_ITERATIONS_LIMIT 4u
/* After this number of iterations, the case is no longer measured. */
#define CASE_ITERATIONS_MAX 300u

#define CHOICES 256u
#define BEST_COUNT 16u
#define CASES_DEFAULT 120u
/* The store is recreated after this number of cases, because they change it. */
#define CASES_IN_STORE 60u
/* The size of one read from the network. */
#define BYTES_AT_ONCE 65536u

#define LONG_VALUES 40u
#define LONG_VALUE_BYTES 200000u
#define SHORT_KEYS 5000u
#define VERSIONS 5000u
#define LEASE 77u

static struct clients_fixture fixture;

/* There is no snapshot. test_snapshot_download.c checks the steps of a download. */
static struct snapshot_download *open_snapshot(void *host, struct api_snapshot_kind kind)
{
    (void)host, (void)kind;
    return NULL;
}

static enum error fail_snapshot(struct snapshot_download *download, struct api_snapshot_chunk *out)
{
    (void)download, (void)out;
    return ERR_NOT_READY;
}

static const struct api_snapshots snapshots = {.open = open_snapshot, .next = fail_snapshot};

/* ---- the store ---- */

static void put(const char *key, struct bytes value, uint64_t lease)
{
    store_put(fixture_store(&fixture.node), bytes_of_string(key), value, lease, NULL);
}

static void fill_store(void)
{
    struct store *store = fixture_store(&fixture.node);
    static uint8_t value[LONG_VALUE_BYTES];
    char key[32];
    memset(value, 'v', sizeof value);
    assert_int_equal(store_lease_grant(store, LEASE, 3600), ERR_OK);
    for (uint32_t i = 0; i < LONG_VALUES; i++) {
        value[LONG_VALUE_BYTES - 1] = (uint8_t)(i * 7919 % LONG_VALUES);
        snprintf(key, sizeof key, "a/%05u", i);
        store_begin(store);
        put(key, bytes_of(value, sizeof value), 0);
        store_end(store);
    }
    for (uint32_t i = 0; i < SHORT_KEYS; i++) {
        snprintf(key, sizeof key, "b/%05u", i * 7919 % SHORT_KEYS);
        store_begin(store);
        put(key, bytes_of_string("v"), LEASE);
        store_end(store);
    }
    for (uint32_t i = 0; i < VERSIONS; i++) {
        store_begin(store);
        put("c", bytes_of_string("v"), 0);
        store_end(store);
    }
}

/* ---- requests ---- */

struct choices {
    uint8_t bytes[CHOICES];
    size_t at;
};

static uint32_t choose(struct choices *choices, uint32_t count)
{
    uint32_t number = choices->bytes[choices->at % CHOICES];
    choices->at++;
    if (count > 256) {
        number = number << 8 | choices->bytes[choices->at % CHOICES];
        choices->at++;
    }
    return number % count;
}

static void append_key(struct choices *choices, struct buffer *out, uint32_t field)
{
    static const char *const keys[] = {"a", "a/", "a/00007", "a0", "b/", "b0", "b/00100", "c", "d", ""};
    uint32_t chosen = choose(choices, 12);
    struct bytes key = chosen < 10 ? bytes_of_string(keys[chosen]) : bytes_of("\0", 1);
    protobuf_append_bytes(out, field, key);
}

static uint64_t choose_number(struct choices *choices)
{
    static const uint64_t numbers[] = {0, 1, 1, 2, 3, 50, 1000, LEASE, 5000, 9000, INT64_MAX, UINT64_MAX};
    return numbers[choose(choices, sizeof numbers / sizeof numbers[0])];
}

static void append_message(struct choices *choices, const ProtobufCMessageDescriptor *type, unsigned depth,
                           struct buffer *out);

static void append_field(struct choices *choices, const ProtobufCFieldDescriptor *field, unsigned depth,
                         struct buffer *out)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_MESSAGE: {
        struct buffer inner = {0};
        append_message(choices, field->descriptor, depth + 1, &inner);
        protobuf_append_bytes_present(out, field->id, buffer_bytes(&inner));
        buffer_free(&inner);
        break;
    }
    case PROTOBUF_C_TYPE_ENUM: {
        const ProtobufCEnumDescriptor *values = field->descriptor;
        protobuf_append_number(out, field->id, (uint64_t)values->values[choose(choices, values->n_values)].value);
        break;
    }
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_STRING:
        append_key(choices, out, field->id);
        break;
    case PROTOBUF_C_TYPE_BOOL:
        protobuf_append_number(out, field->id, choose(choices, 2));
        break;
    default:
        protobuf_append_number(out, field->id, choose_number(choices));
    }
}

/* Appends a list of up to 128 equal elements, which is the maximum for transactions, or of a few different ones. */
static void append_list(struct choices *choices, const ProtobufCFieldDescriptor *field, unsigned depth,
                        struct buffer *out)
{
    static const uint8_t counts[] = {0, 1, 1, 2, 3, 20, 60, 128};
    uint32_t count = counts[choose(choices, sizeof counts)];
    size_t begin = out->size;
    bool differ = choose(choices, 4) == 0;
    if (count > 0) append_field(choices, field, depth, out);
    size_t size = out->size - begin;
    for (uint32_t i = 1; i < count; i++) {
        if (differ && depth < 2) {
            append_field(choices, field, depth, out);
        } else {
            buffer_reserve(out, size);
            if (size > 0) buffer_append(out, out->data + begin, size);
        }
    }
}

static void append_message(struct choices *choices, const ProtobufCMessageDescriptor *type, unsigned depth,
                           struct buffer *out)
{
    if (depth > 4 || out->size > BYTES_AT_ONCE) return;
    uint32_t chosen_one = choose(choices, 8); /* selects the field of a oneof group */
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        bool is_in_group = (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
        if (is_in_group ? chosen_one % 4 != i % 4 : choose(choices, 3) == 0) continue;
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            append_list(choices, field, depth, out);
        } else {
            append_field(choices, field, depth, out);
        }
    }
}

static const ProtobufCMethodDescriptor *choose_method(struct choices *choices, struct buffer *path)
{
    /* Mostly the first three services: keys, watches and leases. */
    uint32_t number = choose(choices, 2 * (uint32_t)ETCD_SERVICE_COUNT);
    const ProtobufCServiceDescriptor *service = etcd_services[number < ETCD_SERVICE_COUNT ? number : number % 3];
    const ProtobufCMethodDescriptor *method = &service->methods[choose(choices, service->n_methods)];
    buffer_append_format(path, "/%s/%s", service->name, method->name);
    buffer_append_byte(path, 0);
    return method;
}

/* Appends the same call many times, for one connection. */
static void append_calls(struct choices *choices, struct buffer *out)
{
    static const uint16_t counts[] = {1, 1, 10, 100, 500};
    struct buffer path = {0}, message = {0};
    append_message(choices, choose_method(choices, &path)->input, 0, &message);
    uint32_t count = counts[choose(choices, sizeof counts / sizeof counts[0])];
    frame_append_preface(out);
    frame_append_setting(out, 4, INT32_MAX);
    frame_append_window_update(out, 0, INT32_MAX - 65535);
    for (uint32_t i = 0; i < count && out->size < 4 * BYTES_AT_ONCE; i++) {
        frame_append_call(out, 2 * i + 1, (const char *)path.data, NULL);
        frame_append_message(out, 2 * i + 1, buffer_bytes(&message), choose(choices, 4) != 0);
    }
    buffer_free(&path);
    buffer_free(&message);
}

static void append_rest(struct choices *choices, struct buffer *out)
{
    static const char *const lines[] = {"GET /v1/data?prefix=a/&limit=10000",
                                        "GET /v1/data?prefix=b/&limit=10000&keys_only=true",
                                        "GET /v1/data?revision=41",
                                        "GET /v1/data?prefix=b/0&separator=0&limit=10000",
                                        "GET /v1/data?separator=/&revision=5060",
                                        "GET /v1/data?prefix=b/&separator=9",
                                        "GET /v1/data/c?revision=5060",
                                        "GET /v1/data/a/00007",
                                        "GET /v1/usage?limit=1000&separator=",
                                        "GET /metrics",
                                        "GET /v1/cluster",
                                        "GET /health",
                                        "GET /v1/watch?prefix=&from_revision=2"};
    static const uint16_t counts[] = {1, 10, 100, 1000};
    const char *line = lines[choose(choices, sizeof lines / sizeof lines[0])];
    uint32_t count = counts[choose(choices, sizeof counts / sizeof counts[0])];
    for (uint32_t i = 0; i < count; i++) buffer_append_format(out, "%s HTTP/1.1\r\nHost: h\r\n\r\n", line);
}

/* Appends a call through the JSON gateway, or a body that is only long or deeply nested. */
static void append_json(struct choices *choices, struct buffer *out)
{
    struct buffer path = {0}, message = {0}, body = {0}, problem = {0};
    const ProtobufCMethodDescriptor *method = choose_method(choices, &path);
    const struct etcd_method *known = etcd_method_of(bytes_of(path.data, path.size - 1));
    append_message(choices, method->input, 0, &message);
    uint32_t filler = choose(choices, 8);
    if (filler == 0) {
        for (uint32_t i = 0; i < BYTES_AT_ONCE; i++) buffer_append(&body, &"[{\" 1,:"[choose(choices, 7)], 1);
    } else if (!transcode_to_json(method->input, buffer_bytes(&message), &body, &problem)) {
        buffer_clear(&body);
    }
    const char *target = known != NULL && known->json_path != NULL ? known->json_path : "/v1/txn";
    buffer_append_format(out, "POST %s HTTP/1.1\r\nHost: h\r\nContent-Length: %zu\r\n\r\n", target, body.size);
    if (body.size > 0) buffer_append(out, body.data, body.size);
    buffer_free(&path);
    buffer_free(&message);
    buffer_free(&body);
    buffer_free(&problem);
}

static void append_requests(struct choices *choices, struct buffer *out)
{
    choices->at = 0;
    uint32_t variant = choose(choices, 8);
    if (variant == 0) {
        append_rest(choices, out);
    } else if (variant == 1) {
        append_json(choices, out);
    } else {
        append_calls(choices, out);
    }
}

/* ---- measuring ---- */

struct cost {
    uint64_t work;           /* total */
    uint64_t iteration_work; /* in the most expensive iteration */
    uint64_t iteration_ns;   /* only printed, to compare the units with real time */
    size_t bytes;
    uint32_t light_iterations; /* the most iterations that another client waited */
};

static uint64_t cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static uint64_t more_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Sends the requests, and measures their cost. The light client sends its next request as soon as it has a response. */
static struct cost measure(struct bytes requests, struct client_socket *light)
{
    struct cost cost = {.bytes = requests.size};
    struct client_socket *socket = clients_connect(&fixture);
    socket->discards = true;
    size_t said = 0;
    uint32_t waited = 0;
    bool more = true;
    for (uint32_t iteration = 0; iteration < CASE_ITERATIONS_MAX && (more || said < requests.size); iteration++) {
        uint64_t begun = work_done(), begun_ns = cpu_ns();
        size_t left = requests.size - said, size = left < BYTES_AT_ONCE ? left : BYTES_AT_ONCE;
        if (size > 0 && socket->open && !socket->paused) {
            socket_send(socket, bytes_of(requests.data + said, size));
            said += size;
        }
        if (!socket->open) said = requests.size;
        if (waited == 0) socket_say_text(light, "GET /v1/data/polite HTTP/1.1\r\nHost: h\r\n\r\n");
        waited++;
        more = clients_run_iteration(&fixture);
        uint64_t work = work_done() - begun;
        cost.work += work;
        cost.iteration_work = more_of(cost.iteration_work, work);
        cost.iteration_ns = more_of(cost.iteration_ns, cpu_ns() - begun_ns);
        cost.light_iterations = (uint32_t)more_of(cost.light_iterations, waited);
        if (light->received.size == 0) continue;
        buffer_clear(&light->received);
        waited = 0;
    }
    socket_leave(socket);
    for (uint32_t iteration = 0; waited > 0 && iteration < 100 && light->received.size == 0; iteration++)
        clients_run_iteration(&fixture);
    buffer_clear(&light->received);
    return cost;
}

/* ---- the search ---- */

struct found {
    struct choices choices;
    uint64_t work_for_byte;
};

static void change(struct choices *choices, struct random *random)
{
    uint32_t count = 1 + (uint32_t)random_below(random, 6);
    for (uint32_t i = 0; i < count; i++) {
        size_t reach = random_chance(random, 500) ? 24 : CHOICES; /* the first choices have the most effect */
        choices->bytes[random_below(random, reach)] = (uint8_t)random_u64(random);
    }
}

static uint64_t setting(const char *name, uint64_t otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : otherwise;
}

static void show(const struct cost *cost, struct choices choices)
{
    struct buffer requests = {0};
    append_requests(&choices, &requests);
    printf("%8llu units per byte, iteration %9llu units %9llu ns, light client %u, %zu bytes: ",
           (unsigned long long)(cost->work / (cost->bytes + 1)), (unsigned long long)cost->iteration_work,
           (unsigned long long)cost->iteration_ns, cost->light_iterations, cost->bytes);
    for (size_t i = 0; i < requests.size && i < 400; i++) {
        uint8_t byte = requests.data[i];
        if (byte >= ' ' && byte < 127) putchar(byte);
    }
    putchar('\n');
    fflush(stdout);
    buffer_free(&requests);
}

TEST(no_request_keeps_others_waiting)
{
    static struct found best[BEST_COUNT];
    struct random random;
    random_seed(&random, setting("COSTS_SEED", 1));
    uint64_t cases = setting("COSTS_CASES", CASES_DEFAULT / quick_step(6)), shown_ns = 0;
    struct client_socket *light = NULL;
    for (uint64_t i = 0; i < cases; i++) {
        if (i % CASES_IN_STORE == 0) {
            if (i > 0) clients_close(&fixture);
            clients_open(&fixture, 1024u * 1024 * 1024);
            fixture.node.api.snapshots = &snapshots;
            fill_store();
            light = clients_connect(&fixture);
        }
        struct found *found = &best[random_below(&random, BEST_COUNT)];
        struct choices choices = found->choices;
        if (found->work_for_byte == 0 || random_chance(&random, 300)) {
            for (size_t j = 0; j < CHOICES; j++) choices.bytes[j] = (uint8_t)random_u64(&random);
        } else {
            change(&choices, &random);
        }
        struct buffer requests = {0};
        append_requests(&choices, &requests);
        struct cost cost = measure(buffer_bytes(&requests), light);
        buffer_free(&requests);
        bool is_bad = cost.iteration_work > ITERATION_WORK_LIMIT || cost.light_iterations > LIGHT_ITERATIONS_LIMIT;
        bool is_slow = cost.iteration_ns > shown_ns && getenv("COSTS_SHOW") != NULL;
        if (is_bad || is_slow) show(&cost, choices);
        if (is_slow) shown_ns = cost.iteration_ns;
        if (getenv("COSTS_SHOW") == NULL) assert_false(is_bad);
        uint64_t work_for_byte = cost.work / (cost.bytes + 1);
        if (work_for_byte > found->work_for_byte) *found = (struct found){choices, work_for_byte};
    }
    clients_close(&fixture);
}

/* Sends as much of a POST with a JSON string of `string_bytes` as the server reads. Returns the bytes that it
   didn't. */
static size_t post_large_string(struct client_socket *socket, size_t string_bytes)
{
    struct buffer request = {0};
    buffer_append_format(&request, "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: %zu\r\n\r\n{\"x\":\"",
                         string_bytes + 8);
    for (size_t i = 0; i < string_bytes; i++) buffer_append_byte(&request, 'a');
    buffer_append_string(&request, "\"}");
    size_t left = request.size;
    while (left > 0 && !socket->paused) {
        size_t size = left < BYTES_AT_ONCE ? left : BYTES_AT_ONCE;
        socket_send(socket, bytes_of(request.data + request.size - left, size));
        left -= size;
    }
    buffer_free(&request);
    return left;
}

/* Together, the bodies take many loop iterations. Each comes on a new connection, which has had no work yet. */
TEST(large_bodies_of_new_connections_are_not_preferred)
{
    clients_open(&fixture, 1024u * 1024 * 1024);
    post_large_string(clients_connect(&fixture), 1500000); /* uses up this iteration's budgets */
    for (uint32_t i = 0; i < 200; i++) assert_int_equal(post_large_string(clients_connect(&fixture), 60000), 0);

    struct client_socket *light = clients_connect(&fixture);
    socket_say_text(light, "GET /version HTTP/1.1\r\nHost: h\r\n\r\n");
    uint32_t iterations = 0;
    for (; light->received.size == 0; iterations++) clients_run_iteration(&fixture);
    assert_in_range(iterations, 1, 2);
    clients_close(&fixture);
}

/* Until its header is parsed, a request counts as unauthenticated, and the largest such request is dropped when memory
   is short. */
TEST(a_body_is_not_buffered_while_its_head_waits)
{
    clients_open(&fixture, 1024u * 1024 * 1024);
    post_large_string(clients_connect(&fixture), 1500000);
    struct client_socket *socket = clients_connect(&fixture);
    assert_true(post_large_string(socket, 1500000) > 1400000);
    clients_settle(&fixture);
    assert_false(socket->paused);
    clients_close(&fixture);
}
