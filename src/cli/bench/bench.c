/*
 * bench.c - `coracle bench`: flags, leader discovery, the report and cleanup. The load generator is in
 * bench_generator.c.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "cli/bench/bench_generator.h"
#include "cli/cluster/node_view.h"
#include "cli/remote.h"
#include "codec/json.h"
#include "os/net/tls.h"

struct bench_options {
    struct remote_options remote;
    const char *operation;
    const char *target;
    uint64_t connections, outstanding, keys, value_bytes, count, duration_s, rate, watchers, read_percent, seed;
    bool grpc, serializable, fill, verify, quiet, keep;
    const char *token; /* the auth token, or NULL */
};

/* Keys deleted per transaction: etcd's default limit on operations. */
#define CLEAN_KEYS_MAX 128u

/* A node's resource usage, from its metrics. A negative value means unknown. */
struct process_usage {
    double cpu_s, resident_bytes;
};

/* The cluster's nodes. The first one is the target of the load. */
struct bench_nodes {
    const struct remote_options *remote; /* for requests to the nodes */
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    char names[CLIENT_ENDPOINTS_MAX][NODE_ID_BYTES_MAX + 1];
    uint32_t count;
    struct process_usage before[CLIENT_ENDPOINTS_MAX], after[CLIENT_ENDPOINTS_MAX];
    double watchers_bytes[CLIENT_ENDPOINTS_MAX]; /* growth of each node's memory while watchers were created */
};

static const char *const operation_names[] = {
    [BENCH_PUT] = "put",       [BENCH_GET] = "get", [BENCH_MIXED] = "mixed", [BENCH_FILL] = "fill",
    [BENCH_VERIFY] = "verify", [BENCH_TXN] = "txn", [BENCH_LEASE] = "lease", [BENCH_WATCH] = "watch",
};

/* ---- the nodes ---- */

static void add_node(struct bench_nodes *nodes, const char *name, const char *address)
{
    struct buffer ignored = {0};
    struct client_endpoint parsed[CLIENT_ENDPOINTS_MAX];
    if (nodes->count < CLIENT_ENDPOINTS_MAX &&
        client_endpoints_parse(address, CLIENT_PORT_DEFAULT, parsed, &ignored) == 1) {
        nodes->endpoints[nodes->count] = parsed[0];
        snprintf(nodes->names[nodes->count], sizeof nodes->names[0], "%.*s", NODE_ID_BYTES_MAX, name);
        nodes->count++;
    }
    buffer_free(&ignored);
}

/* Uses --endpoints as given, without discovering the leader. */
static int use_given_endpoints(const struct bench_options *options, struct bench_nodes *out)
{
    out->count = remote_endpoints(&options->remote, out->endpoints);
    for (uint32_t i = 0; i < out->count; i++) {
        const struct client_endpoint endpoint = out->endpoints[i];
        snprintf(out->names[i], sizeof out->names[i], "%.56s:%u", endpoint.host, endpoint.port);
    }
    return out->count > 0 ? CLI_OK : CLI_USAGE;
}

/* Finds the members. The leader comes first, and the others after it. */
static int find_nodes(const struct bench_options *options, struct bench_nodes *out)
{
    struct session *session = remote_connect(&options->remote, false);
    if (session == NULL) return CLI_USAGE;
    const char *response = node_view_query(session), *endpoint = session_endpoint(session);
    struct node_view view;
    int exit_code = CLI_OK;
    if (response == NULL || !node_view_read(response, &view)) {
        exit_code = remote_fail(session, NULL);
    } else {
        for (uint32_t i = 0; i < view.member_count; i++) {
            const struct member_view *member = &view.members[i];
            /* Prefer the address that just worked to the one that the member advertises. */
            bool responded = strcmp(member->node_id, view.node_id) == 0;
            if (!member->leads || member->is_witness || !(responded || node_view_may_query(&options->remote, member)))
                continue;
            add_node(out, member->node_id, responded ? endpoint : member->api_address);
        }
        if (out->count == 0) exit_code = cli_fail(CLI_FAILED, "%s reports no leader", endpoint);
        for (uint32_t i = 0; i < view.member_count; i++) {
            const struct member_view *member = &view.members[i];
            if (member->leads || member->is_witness || !node_view_may_query(&options->remote, member)) continue;
            add_node(out, member->node_id, member->api_address);
        }
    }
    session_free(session);
    return exit_code;
}

/* Returns -1 if the metric is missing. */
static double bench_parse_metric(const struct node_response *response, const char *line_begin)
{
    const char *at = response->error == ERR_OK ? strstr(response->text, line_begin) : NULL;
    return at != NULL ? strtod(at + strlen(line_begin), NULL) : -1;
}

static void read_usage(const struct bench_nodes *nodes, struct process_usage *out)
{
    struct buffer endpoints = {0};
    for (uint32_t i = 0; i < nodes->count; i++) {
        char endpoint[CLIENT_ENDPOINT_TEXT_BYTES];
        client_endpoint_text(&nodes->endpoints[i], endpoint);
        buffer_append_format(&endpoints, "%s%s", i > 0 ? "," : "", endpoint);
    }
    struct remote_options remote = *nodes->remote;
    remote.endpoints = buffer_string(&endpoints);
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    uint32_t count = query_nodes(&remote, "/metrics", responses);
    for (uint32_t i = 0; i < count; i++) {
        out[i].cpu_s = bench_parse_metric(&responses[i], "\nprocess_cpu_seconds_total ");
        out[i].resident_bytes = bench_parse_metric(&responses[i], "\nprocess_resident_memory_bytes ");
    }
    node_responses_free(responses, count);
    buffer_free(&endpoints);
}

/* ---- the report ---- */

/* Returns node i's CPU time per successful request in microseconds, or -1 if it is unknown. */
static double node_cpu_us(const struct bench_nodes *nodes, uint32_t i, const struct bench_generator_result *result)
{
    double before = nodes->before[i].cpu_s, after = nodes->after[i].cpu_s;
    return before < 0 || after < before || result->good == 0 ? -1 : (after - before) * 1e6 / (double)result->good;
}

static double per_second(uint64_t count, const struct bench_generator_result *result)
{
    return result->elapsed > 0 ? (double)count * 1e9 / (double)result->elapsed : 0;
}

static double percentile_us(const struct bench_generator_result *result, uint32_t per_million)
{
    return (double)histogram_percentile(&result->latency, per_million) / 1e3;
}

static void print_watchers(const struct bench_options *options, const struct bench_nodes *nodes,
                           const struct bench_generator_result *result)
{
    printf("  %.0f puts/s   %" PRIu64 " watcher%s, created after %.3f s", per_second(result->puts, result),
           options->watchers, cli_plural(options->watchers), (double)result->watchers_made / 1e9);
    if (result->past_seen > 0) printf(", caught up after %.3f s", (double)result->past_seen / 1e9);
    printf("\n  memory in MB for watchers:");
    for (uint32_t i = 0; i < nodes->count; i++) printf(" %s %.1f  ", nodes->names[i], nodes->watchers_bytes[i] / 1e6);
    printf("\n");
}

static void bench_print_text(const struct bench_options *options, enum bench_operation operation,
                             const struct bench_nodes *nodes, const struct bench_generator_result *result)
{
    printf("%s: %" PRIu64 " in %.2f s on %" PRIu64 " x %" PRIu64 " connections to %s%s\n", operation_names[operation],
           result->good, (double)result->elapsed / 1e9, options->connections, options->outstanding, nodes->names[0],
           strcmp(options->target, "all") == 0 && nodes->count > 1 ? " and others" : "");
    printf("  %.0f/s   missing %" PRIu64 "   failed %" PRIu64 "   broken %" PRIu64 "\n",
           per_second(result->good, result), result->missing, result->failed, result->broken);
    if (operation == BENCH_WATCH) print_watchers(options, nodes, result);
    if (result->failed > 0) printf("  the first failed request had status %d\n", result->first_failed_status);
    printf("  latency in ms: p50 %.3f   p90 %.3f   p99 %.3f   p99.9 %.3f   max %.3f\n",
           percentile_us(result, 500000) / 1e3, percentile_us(result, 900000) / 1e3,
           percentile_us(result, 990000) / 1e3, percentile_us(result, 999000) / 1e3,
           (double)result->latency.max_ns / 1e6);
    printf("  CPU in us per request:");
    for (uint32_t i = 0; i < nodes->count; i++) {
        double us = node_cpu_us(nodes, i, result);
        if (us >= 0) printf(" %s %.1f  ", nodes->names[i], us);
    }
    printf(" client %.1f\n", result->good > 0 ? (double)result->cpu / 1e3 / (double)result->good : 0);
    if (operation == BENCH_VERIFY) {
        char key[BENCH_KEY_BYTES + 1] = "";
        printf("  contents: %" PRIu64 " bad\n", result->bad);
        for (uint64_t i = 0; i < result->bad && i < BENCH_BAD_SHOWN; i++) {
            bench_key(result->bad_shown[i].number, key);
            printf("    %s: %s\n", key, bench_verdict_name(result->bad_shown[i].verdict));
        }
    }
}

/* Appends a JSON object with one value per node. A negative value becomes null. */
static void append_node_stats(const struct bench_nodes *nodes, const double stats[], struct buffer *out)
{
    json_append_format(out, "{");
    for (uint32_t i = 0; i < nodes->count; i++) {
        json_append_format(out, ", %s: ", nodes->names[i]);
        buffer_append_format(out, stats[i] >= 0 ? "%.9g" : "null", stats[i]);
    }
    json_append_format(out, "}");
}

static void bench_print_json(const struct bench_options *options, enum bench_operation operation,
                             const struct bench_nodes *nodes, const struct bench_generator_result *result)
{
    struct buffer out = {0};
    double cpu_us[CLIENT_ENDPOINTS_MAX];
    for (uint32_t i = 0; i < nodes->count; i++) cpu_us[i] = node_cpu_us(nodes, i, result);
    double count = result->latency.count > 0 ? (double)result->latency.count : 1;
    json_append_format(&out,
                       "{'operation': %s, 'connections': %" PRIu64 ", 'outstanding': %" PRIu64 ", 'keys': %" PRIu64
                       ", 'value_bytes': %" PRIu64 ", 'seconds': %.9g, 'count': %" PRIu64
                       ", 'per_second': %.9g, 'missing': %" PRIu64 ", 'failed': %" PRIu64 ", 'broken': %" PRIu64,
                       operation_names[operation], options->connections, options->outstanding, options->keys,
                       options->value_bytes, (double)result->elapsed / 1e9, result->good,
                       per_second(result->good, result), result->missing, result->failed, result->broken);
    json_append_format(&out,
                       ", 'latency_us': {'mean': %.9g, 'p50': %.9g, 'p90': %.9g, 'p99': %.9g, "
                       "'p99_9': %.9g, 'max': %.9g}, 'client_cpu_us': %.9g, 'node_cpu_us': ",
                       (double)result->latency.sum_ns / 1e3 / count, percentile_us(result, 500000),
                       percentile_us(result, 900000), percentile_us(result, 990000), percentile_us(result, 999000),
                       (double)result->latency.max_ns / 1e3,
                       result->good > 0 ? (double)result->cpu / 1e3 / (double)result->good : 0.0);
    append_node_stats(nodes, cpu_us, &out);
    if (operation == BENCH_VERIFY) json_append_format(&out, ", 'bad': %" PRIu64, result->bad);
    if (operation == BENCH_WATCH) {
        json_append_format(&out,
                           ", 'watchers': {'count': %" PRIu64 ", 'puts_per_second': %.9g, 'made_seconds': %.9g, "
                           "'past_seconds': %.9g, 'node_bytes': ",
                           options->watchers, per_second(result->puts, result), (double)result->watchers_made / 1e9,
                           (double)result->past_seen / 1e9);
        append_node_stats(nodes, nodes->watchers_bytes, &out);
        json_append_format(&out, "}");
    }
    json_append_format(&out, "}\n");
    cli_print_and_free(&out);
}

/* ---- running ---- */

/* Called when all connections and watchers are ready. Attributes each node's memory growth so far to the watchers. Then
   takes the current CPU time and memory usage as the baseline for the measurement. */
static void bench_on_prepared(void *user)
{
    struct bench_nodes *nodes = user;
    struct process_usage now[CLIENT_ENDPOINTS_MAX];
    read_usage(nodes, now);
    for (uint32_t i = 0; i < nodes->count; i++) {
        nodes->watchers_bytes[i] = now[i].resident_bytes - nodes->before[i].resident_bytes;
        nodes->before[i] = now[i];
    }
}

static int run_operation(const struct bench_options *options, enum bench_operation operation, struct bench_nodes *nodes,
                         struct bench_content *content)
{
    static struct bench_generator_result result;
    struct bench_generator_options generator = {
        .operation = operation,
        .endpoints = nodes->endpoints,
        .endpoint_count = nodes->count,
        .spread = strcmp(options->target, "all") == 0,
        .protocol = options->grpc ? &bench_grpc : &bench_http1,
        .serializable = options->serializable,
        .token = options->token,
        .connection_count = (uint32_t)options->connections,
        .lanes = (uint32_t)options->outstanding,
        .count = options->count,
        .duration = options->count > 0 ? 0 : (time_ns)options->duration_s * TIME_NS_PER_S,
        .rate = options->rate,
        .read_percent = (uint32_t)options->read_percent,
        .watchers = operation == BENCH_WATCH ? options->watchers : 0,
        .prepared = bench_on_prepared,
        .user = nodes,
        .seed = options->seed + (uint64_t)operation,
        .progress = !options->quiet && isatty(STDERR_FILENO),
        .content = content,
    };
    if (operation == BENCH_FILL || operation == BENCH_VERIFY) generator.duration = 0, generator.rate = 0;
    struct os_tls *tls;
    if (!remote_tls_new(&options->remote, options->grpc ? "h2" : "http/1.1", &tls)) return CLI_USAGE;
    if (tls != NULL) generator.security = os_tls_security(tls);
    read_usage(nodes, nodes->before);
    bool done = bench_generator_run(&generator, &result);
    os_tls_free(tls);
    read_usage(nodes, nodes->after);
    if (options->remote.json) {
        bench_print_json(options, operation, nodes, &result);
    } else {
        bench_print_text(options, operation, nodes, &result);
    }
    fflush(stdout);
    if (!done)
        return cli_fail(CLI_FAILED, "the run was interrupted, a watcher was lost, or no request succeeded for 30 s");
    enum cli_exit failure = result.failed > 0 ? CLI_FAILED : CLI_UNAVAILABLE;
    if (result.good == 0) return cli_fail(failure, "%s: no request succeeded", nodes->names[0]);
    return result.bad > 0 ? CLI_FAILED : CLI_OK;
}

/* ---- cleaning up ---- */

/* Deletes the next batch of keys that this run has written, starting at *number. Returns false on failure. */
static bool delete_keys(struct session *session, const struct bench_content *content, uint64_t *number)
{
    static char keys[CLEAN_KEYS_MAX][BENCH_KEY_BYTES];
    Etcdserverpb__DeleteRangeRequest deletes[CLEAN_KEYS_MAX];
    Etcdserverpb__RequestOp ops[CLEAN_KEYS_MAX], *success[CLEAN_KEYS_MAX];
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    for (; *number < content->key_count && request.n_success < CLEAN_KEYS_MAX; ++*number) {
        size_t i = request.n_success;
        if (content->generations[*number] == 0) continue; /* this run hasn't tried to put the key */
        bench_key(*number, keys[i]);
        etcdserverpb__delete_range_request__init(&deletes[i]);
        deletes[i].key = proto_binary(bytes_of(keys[i], BENCH_KEY_BYTES));
        etcdserverpb__request_op__init(&ops[i]);
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        ops[i].request_delete_range = &deletes[i];
        success[i] = &ops[i];
        request.n_success++;
    }
    request.success = success;
    return request.n_success == 0 || session_call(session, ETCD_TXN, &request.base, 0) != NULL;
}

/* Deletes the keys that this run has put, and no others, and revokes its leases. */
static int bench_clean_up(const struct bench_options *options, const struct bench_content *content)
{
    struct remote_options remote = options->remote;
    remote.json = false; /* stdout is for the report */
    struct session *session = remote_connect(&remote, false);
    if (session == NULL) return CLI_USAGE;
    bool good = true;
    for (uint64_t number = 0; good && number < content->key_count;) good = delete_keys(session, content, &number);
    for (size_t at = 0; good && at < content->leases.size; at += sizeof(uint64_t)) {
        Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        memcpy(&revoke.id, content->leases.data + at, sizeof revoke.id);
        good = session_call(session, ETCD_LEASE_REVOKE, &revoke.base, 0) != NULL ||
               session_error(session) == ERR_LEASE_NOT_FOUND;
    }
    int exit_code = good ? CLI_OK : remote_fail(session, "can't delete all of this run's keys and leases");
    session_free(session);
    return exit_code;
}

/* Logs in once, and appends the auth token to `out`. All connections share this token, since each login costs the
   cluster a password hash. */
static int fetch_auth_token(const struct bench_options *options, struct buffer *out)
{
    struct session *session = remote_connect(&options->remote, false);
    if (session == NULL) return CLI_USAGE;
    int exit_code = session_can_serve(session) ? CLI_OK : remote_fail(session, NULL);
    struct bytes token = session_token(session);
    buffer_append(out, token.data, token.size);
    buffer_append_byte(out, '\0');
    session_free(session);
    return exit_code;
}

static int bench_run_phases(struct bench_options *options, enum bench_operation operation)
{
    struct buffer token = {0};
    struct bench_nodes nodes = {.remote = &options->remote};
    struct bench_content content;
    uint32_t run = 0;
    bool leader = strcmp(options->target, "leader") == 0;
    int exit_code = leader ? find_nodes(options, &nodes) : use_given_endpoints(options, &nodes);
    if (exit_code == CLI_OK) exit_code = fetch_auth_token(options, &token);
    if (exit_code != CLI_OK) {
        buffer_free(&token);
        return exit_code;
    }
    if (token.size > 1) options->token = (const char *)token.data;
    if (getrandom(&run, sizeof run, 0) != sizeof run) run = (uint32_t)getpid();
    bench_content_init(&content, options->keys, (uint32_t)options->value_bytes, run);
    if (options->fill) exit_code = run_operation(options, BENCH_FILL, &nodes, &content);
    if (exit_code == CLI_OK) exit_code = run_operation(options, operation, &nodes, &content);
    if (exit_code == CLI_OK && options->verify) exit_code = run_operation(options, BENCH_VERIFY, &nodes, &content);
    int cleaned = options->keep ? CLI_OK : bench_clean_up(options, &content);
    if (exit_code == CLI_OK) exit_code = cleaned;
    bench_content_free(&content);
    buffer_free(&token);
    return exit_code;
}

int bench_command(int argument_count, char **arguments)
{
    struct bench_options options = {
        .remote = remote_options_default(),
        .operation = "put",
        .target = "leader",
        .connections = 64,
        .outstanding = 1,
        .keys = 1000000,
        .value_bytes = 256,
        .duration_s = 10,
        .watchers = 1000,
        .read_percent = 90,
        .seed = 1,
    };
    const struct option_row rows[] = {
        OPT_TEXT("op", &options.operation, "put|get|mixed|fill|verify|txn|lease|watch",
                 "The operation to measure. fill puts each key once, in order; verify reads each key once and checks "
                 "its value; txn puts a key if it is unchanged, and gets it otherwise; lease renews one lease per "
                 "request in "
                 "flight; watch puts watched keys, and counts events. The last three need --grpc."),
        OPT_SWITCH("grpc", &options.grpc,
                   "Use the etcd v3 API instead of REST. With --target=first, this can also measure etcd."),
        OPT_SWITCH("serializable", &options.serializable,
                   "With --grpc: serve gets from the node's local state, which may be stale."),
        OPT_NUMBER("connections", &options.connections, "N", "Number of connections.", .low = 1, .high = 20000),
        OPT_NUMBER("outstanding", &options.outstanding, "N",
                   "Requests in flight per connection. More than one needs --grpc.", .low = 1, .high = 100000),
        OPT_NUMBER("keys", &options.keys, "N", "Number of keys. Each key is 16 bytes long.", .low = 1,
                   .high = 1000000000),
        OPT_SIZE("value-size", &options.value_bytes, "BYTES",
                 "Size of each value. Values are random printable characters.", .low = BENCH_VALUE_BYTES_MIN,
                 .high = 16 * 1024 * 1024),
        OPT_DURATION("duration", &options.duration_s, "SECONDS", "Duration of the measurement. Ignored with --count.",
                     .unit = DURATION_S, .low = 1, .high = 1000000),
        OPT_NUMBER("count", &options.count, "N", "Number of requests. 0 means as many as fit into --duration."),
        OPT_NUMBER("rate", &options.rate, "N",
                   "Requests per second, evenly spaced. 0 means unlimited. With a rate, latency is measured from when "
                   "a request was due.",
                   .high = 1000000000),
        OPT_NUMBER("watchers", &options.watchers, "N",
                   "Number of watchers for --op=watch. They are assigned to the --keys round-robin, so with --keys=1 "
                   "every watcher sees every put. Latency is measured from the start of a put to each of its events. "
                   "With --fill, the watchers first receive the fill's events.",
                   .low = 1, .high = 10000000),
        OPT_NUMBER("read-percent", &options.read_percent, "PERCENT", "Percentage of gets for --op=mixed.", .low = 0,
                   .high = 100),
        OPT_TEXT("target", &options.target, "leader|first|all",
                 "Connect to the leader, to the first endpoint, or to all endpoints round-robin."),
        OPT_SWITCH("fill", &options.fill, "Put each key once before the measurement."),
        OPT_SWITCH("verify", &options.verify, "Read each key afterwards, and check it."),
        OPT_SWITCH("keep", &options.keep, "Don't delete this run's keys at the end, so that a later run can use them."),
        OPT_NUMBER("seed", &options.seed, "N", "Seed for the order of keys. Values differ in each run."),
        OPT_SWITCH("quiet", &options.quiet, "No progress on stderr."),
        REMOTE_ENDPOINTS_ROW(&options.remote),
        REMOTE_TIMEOUT_ROW(&options.remote),
        REMOTE_JSON_ROW(&options.remote),
    };
    const struct option_table table = {
        .usage = "coracle bench [flags]",
        .description =
            "Measures a cluster's throughput, latency, and CPU time per request on each node. The benchmark's\n"
            "keys have 16 hexadecimal digits, and are the same in each run. At the end, the command deletes the\n"
            "keys that it has written, and revokes its leases. If --verify or --op=verify finds a key with a\n"
            "wrong value, the exit code is 1.\n",
        .examples = "  coracle bench\n"
                    "  coracle bench --fill --op=get --connections=16 --duration=30\n"
                    "  coracle bench --grpc --connections=16 --outstanding=64\n"
                    "  coracle bench --grpc --op=watch --watchers=10000 --rate=500\n"
                    "  coracle bench --fill --op=mixed --count=1000000 --verify --json\n",
        .environment = REMOTE_ENVIRONMENT_TEXT,
        OPTION_ROWS(rows),
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    enum bench_operation operation = text_find(options.operation, operation_names, ARRAY_COUNT(operation_names));
    if (operation == ARRAY_COUNT(operation_names)) {
        return cli_fail(CLI_USAGE,
                        "--op: unknown operation \"%s\"; use put, get, mixed, fill, verify, txn, lease or watch",
                        options.operation);
    }
    if (strcmp(options.target, "leader") != 0 && strcmp(options.target, "first") != 0 &&
        strcmp(options.target, "all") != 0) {
        return cli_fail(CLI_USAGE, "--target: unknown value \"%s\"; use leader, first or all", options.target);
    }
    bool only_grpc = operation == BENCH_TXN || operation == BENCH_LEASE || operation == BENCH_WATCH ||
                     options.outstanding > 1 || options.serializable;
    if (only_grpc && !options.grpc) {
        return cli_fail(CLI_USAGE, "--op=txn, --op=lease, --op=watch, --outstanding and --serializable need --grpc");
    }
    /* BENCH_WATCH writes only watched keys, so it uses no more keys than watchers. Unlike the other operations, it
       doesn't need a separate key for each request in flight. */
    if (operation == BENCH_WATCH && options.keys > options.watchers) options.keys = options.watchers;
    if (operation != BENCH_WATCH && options.connections * options.outstanding > options.keys) {
        return cli_fail(CLI_USAGE, "--connections times --outstanding must not exceed --keys, since each request "
                                   "in flight needs its own key");
    }
    remote_choose_endpoints(&options.remote);
    remote_keep_scheme(&options.remote);
    return bench_run_phases(&options, operation);
}
