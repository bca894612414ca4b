/*
 * cert.c - `coracle cert init`, `node`, `client`: makes certificates for the nodes and clients of a cluster.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/mem.h"
#include "cli/run/cert_files.h"
#include "cli/run/cert_print.h"
#include "cli/run/cert_show.h"
#include "codec/json.h"
#include "node/join.h"

#define DEFAULT_DIRECTORY "certs"
#define DEFAULT_DAYS 365

struct cert_options {
    struct cert_files files;
    struct buffer results; /* with --json; without brackets */
};

static struct cert_options cert_options_default(void)
{
    return (struct cert_options){.files = {.directory = DEFAULT_DIRECTORY, .days = DEFAULT_DAYS, .now_s = time(NULL)}};
}

#define CERT_ROWS(options)                                                                                             \
    OPT_TEXT("cert-dir", &(options)->files.directory, "DIR", "Where the authority and its certificates are."),         \
        OPT_NUMBER("days", &(options)->files.days, "N",                                                                \
                   "How long a new certificate is valid; at most as long as the authority.", .low = 1,                 \
                   .high = CERTIFICATE_DAYS_MAX),                                                                      \
        OPT_SWITCH(                                                                                                    \
            "renew", &(options)->files.renew,                                                                          \
            "Replace certificates that are there. Their keys and hosts stay, so only the .crt files have to be "       \
            "copied."),                                                                                                \
        OPT_SWITCH("json", &(options)->files.json, "Print JSON, for programs.")

/* ---- results ---- */

/* Prints the outcome for a certificate, or keeps it for end_results. Frees `result`. */
static void cert_add_result(void *user, struct cert_result *result)
{
    struct cert_options *options = user;
    static const char *const outcomes[] = {[CERT_KEPT] = "kept", [CERT_MADE] = "made", [CERT_RENEWED] = "renewed"};
    const char *outcome = outcomes[result->outcome];
    if (options->files.json) {
        struct buffer *out = &options->results;
        json_append_format(out, ", {");
        cert_print_json(result->certificate, options->files.now_s, out);
        json_append_format(out, ", 'file': %s, 'outcome': %s}", result->path, outcome);
    } else {
        char date[CERTIFICATE_DATE_BYTES];
        struct buffer hosts = {0};
        certificate_format_date(result->certificate->end_s, date);
        if (result->certificate->host_count > 0) buffer_append_string(&hosts, "; covers ");
        cert_print_hosts(result->certificate, &hosts);
        printf("%-7s  %s: %s, until %s%.*s\n", outcome, result->path, cert_print_uses(result->certificate), date,
               (int)hosts.size, hosts.data != NULL ? (const char *)hosts.data : "");
        buffer_free(&hosts);
    }
    cert_result_free(result);
}

/* Prints the JSON results. After a failure only the failure is printed, so that there is one JSON value. */
static int cert_finish_output(struct cert_options *options, int exit_code)
{
    if (options->files.json && exit_code == CLI_OK) {
        printf("[%.*s]\n", (int)options->results.size, (const char *)options->results.data);
    }
    buffer_free(&options->results);
    cert_files_close(&options->files);
    return exit_code;
}

static void print_node_use(const char *directory, const char *name)
{
    printf("\nA node needs its own two files and ca.crt. For %s, on its machine:\n"
           "  coracle serve … --cert-file=%s/%s.crt --key-file=%s/%s.key --trusted-ca-file=%s/ca.crt \\\n"
           "    --client-cert-auth --peer-cert-file=%s/%s.crt --peer-key-file=%s/%s.key "
           "--peer-trusted-ca-file=%s/ca.crt \\\n"
           "    --peer-cert-allowed-hostname=localhost\n"
           "The last flag keeps clients from passing as nodes: only a node's certificate covers a host.\n",
           name, directory, name, directory, name, directory, directory, name, directory, name, directory);
}

static void print_client_use(const char *directory, const char *name)
{
    printf("\nUse it with commands as follows:\n"
           "  coracle status --endpoints=https://HOST:PORT --cacert=%s/ca.crt --cert=%s/%s.crt --key=%s/%s.key\n",
           directory, directory, name, directory, name);
}

/* ---- init ---- */

/* Adds nodes, each given as "NAME" or "NAME=HOST,HOST". With `only_checks`, makes nothing. */
static int cert_add_nodes(struct cert_options *options, char *const *nodes, size_t count, bool only_checks)
{
    int exit_code = CLI_OK;
    for (size_t i = 0; exit_code == CLI_OK && i < count; i++) {
        struct cert_result result;
        char *name = mem_copy_string(nodes[i]), *equals = strchr(name, '=');
        const char *hosts = equals != NULL ? equals + 1 : "";
        if (equals != NULL) *equals = '\0';
        exit_code = only_checks ? cert_files_check_node(name, hosts)
                                : cert_files_add_node(&options->files, name, hosts, &result);
        if (exit_code == CLI_OK && !only_checks) cert_add_result(options, &result);
        mem_free(name);
    }
    return exit_code;
}

/* Returns "NAME=HOST,HOST", with the hosts of the member's addresses; owned by the caller. */
static char *describe_member(const struct configured_member *member)
{
    struct buffer text = {0};
    const struct member_urls *const lists[] = {&member->peer_urls, &member->client_urls};
    buffer_append_format(&text, "%s=", member->node_id);
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (uint32_t j = 0; j < lists[i]->count; j++) buffer_append_format(&text, "%s,", lists[i]->items[j].host);
    }
    text.data[text.size - 1] = '\0'; /* replaces the last comma */
    return (char *)text.data;
}

/* `node` is "NAME" or "NAME=HOST", or "" if no node was named. */
static void print_first_use(const char *directory, const char *node)
{
    char name[CERTIFICATE_NAME_CHARACTERS_MAX + 1];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(node, "="), node);
    if (name[0] != '\0') {
        print_node_use(directory, name);
    } else {
        printf("\nNo node was named. For each: coracle cert node NAME --host=HOST --cert-dir=%s\n", directory);
    }
    print_client_use(directory, CERT_FILES_ADMINISTRATOR);
}

static int cert_init_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *named[MEMBERS_MAX], *cluster_file = NULL;
    char *nodes[2 * MEMBERS_MAX];
    size_t named_count, node_count = 0;
    const struct option_row rows[] = {
        OPT_TEXT("cluster-config-path", &cluster_file, "FILE",
                 "Also make certificates for the members in this file, which `coracle serve` takes too."),
        CERT_ROWS(&options),
    };
    const struct option_table table = {
        .usage = "coracle cert init [NODE[=HOST,HOST…]…] [flags]",
        .description =
            "Makes a certificate authority, a certificate for each node, and one for the first administrator, the\n"
            "user root. A node's certificate covers its name, the DNS names and IP addresses by which others\n"
            "reach it, and localhost. Existing files are kept, so the command can be repeated, also with more\n"
            "nodes. `--renew` without a node renews all nodes.\n\n"
            "Anybody who has ca.key can make certificates that the cluster accepts. No node needs this file: keep\n"
            "it where only you can read it.\n",
        .examples = "  coracle cert init node-1=10.0.0.1 node-2=10.0.0.2 node-3=10.0.0.3,db3.example.org\n"
                    "  coracle cert init --cluster-config-path=cluster.json\n"
                    "  coracle cert init --renew\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_max = MEMBERS_MAX,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, named, &named_count);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    struct configuration members = {0};
    if (cluster_file != NULL) {
        struct buffer problems = {0};
        bool good = join_static_read(cluster_file, &members, &problems);
        cli_print_error(buffer_bytes(&problems));
        buffer_free(&problems);
        if (!good) return CLI_USAGE;
    }
    for (size_t i = 0; i < named_count; i++) nodes[node_count++] = mem_copy_string(named[i]);
    for (uint32_t i = 0; i < members.count; i++) nodes[node_count++] = describe_member(&members.items[i]);
    struct cert_result result;
    int exit_code = cert_add_nodes(&options, nodes, node_count, true);
    if (exit_code == CLI_OK) exit_code = cert_files_create(&options.files, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK) exit_code = cert_add_nodes(&options, nodes, node_count, false);
    if (exit_code == CLI_OK && options.files.renew && node_count == 0) {
        exit_code = cert_files_renew_nodes(&options.files, cert_add_result, &options);
    }
    if (exit_code == CLI_OK) exit_code = cert_files_add_client(&options.files, CERT_FILES_ADMINISTRATOR, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew) {
        print_first_use(options.files.directory, node_count > 0 ? nodes[0] : "");
    }
    for (size_t i = 0; i < node_count; i++) mem_free(nodes[i]);
    return cert_finish_output(&options, exit_code);
}

/* ---- node and client ---- */

static int cert_node_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *name, *hosts = "";
    const struct option_row rows[] = {
        OPT_TEXT("host", &hosts, "HOST,HOST",
                 "The DNS names and IP addresses by which clients and other nodes reach it, besides its name. "
                 "\"*.example.org\" stands for every name with one more label."),
        CERT_ROWS(&options),
    };
    const struct option_table table = {
        .usage = "coracle cert node NAME [flags]",
        .description =
            "Makes a certificate and a key for one more node, signed by the authority of `coracle cert init`.\n"
            "The node shows it to its clients and to the other nodes.\n",
        .examples = "  coracle cert node node-4 --host=10.0.0.4,db4.example.org\n"
                    "  coracle cert node node-4 --renew\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    struct cert_result result;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &name, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    int exit_code = cert_files_open(&options.files);
    if (exit_code == CLI_OK) exit_code = cert_files_add_node(&options.files, name, hosts, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew)
        print_node_use(options.files.directory, name);
    return cert_finish_output(&options, exit_code);
}

static int cert_client_command(int argument_count, char **arguments)
{
    struct cert_options options = cert_options_default();
    const char *name;
    const struct option_row rows[] = {CERT_ROWS(&options)};
    const struct option_table table = {
        .usage = "coracle cert client NAME [flags]",
        .description =
            "Makes a certificate and a key for a client, signed by the authority of `coracle cert init`.\n"
            "NAME is the user whose rights it has, if the cluster has users: see `coracle user add --help`.\n",
        .examples = "  coracle cert client alice\n"
                    "  coracle cert client backup --days=30\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 1,
        .positional_max = 1,
    };
    struct cert_result result;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &name, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    int exit_code = cert_files_open(&options.files);
    if (exit_code == CLI_OK) exit_code = cert_files_add_client(&options.files, name, &result);
    if (exit_code == CLI_OK) cert_add_result(&options, &result);
    if (exit_code == CLI_OK && !options.files.json && !options.files.renew)
        print_client_use(options.files.directory, name);
    return cert_finish_output(&options, exit_code);
}

int cert_command(int argument_count, char **arguments)
{
    static const struct cli_subcommand commands[] = {
        {"init", cert_init_command, "make an authority, and certificates for the nodes and the first administrator"},
        {"node", cert_node_command, "make a certificate for one more node"},
        {"client", cert_client_command, "make a certificate for a client"},
        {"show", cert_show_command, "print what certificate files can be used for, and when they end"},
    };
    return cli_run_subcommand("cert", "Certificates, by which nodes and clients recognize one another.\n", commands,
                              ARRAY_COUNT(commands), argument_count, arguments);
}
