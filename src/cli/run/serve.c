/*
 * serve.c - `coracle serve`, which is also the default if the command line has only flags.
 */
#include "cli/commands.h"

#include "cli/cli.h"
#include "node/config.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/release.h"
#include "cli/run/local_cluster.h"
#include "cli/run/lone_store.h"
#include "client/endpoints.h"
#include "kv/users.h"
#include "node/context.h"
#include "node/credentials.h"
#include "node/exposure.h"
#include "node/pod.h"
#include "os/limits.h"

static const char usage[] =
    "Usage: coracle serve --id=NAME [flags]     (or: coracle --id=NAME [flags])\n\n"
    "Runs one node until it gets SIGTERM or SIGINT, or its terminal closes. The node then transfers\n"
    "leadership and shuts down gracefully. A second SIGTERM or SIGINT stops the node at once. A node that\n"
    "runs under systemd, or without a terminal, ignores SIGHUP.\n"
    "Exit code 0: it was stopped; 1: it failed, and the log on stderr says why; 2: the configuration is\n"
    "invalid, and all errors were printed.\n\n"
    "Unless you set --trusted-network, a node that listens beyond loopback needs three things: TLS,\n"
    "credentials for its clients, and either a cluster secret or peer certificates.\n\n"
    "If the settings name no other member, the node doesn't start on an empty data directory. Create its\n"
    "store first, with --init.\n\n"
    "Each setting is taken from its flag, else from its environment variable (CORACLE_API_PORT for\n"
    "--api-port), else from the --config-file, else from its default. The variables NODE_ID,\n"
    "CLUSTER_CONFIG_PATH and RUNNING_IN_K8S_ENV are also supported.\n\n"
    "Flags:\n";

static const char examples[] =
    "\n"
    "Examples:\n"
    "  coracle serve --single-node    # keeps its data in ./one.coracle\n"
    "  coracle serve --id=node-1 --cluster-config-path=cluster.json --data-dir=/var/lib/coracle\n"
    "  coracle serve --id=one --data-dir=/var/lib/coracle --init    # once, for a single-node cluster\n"
    "  coracle serve --config-file=/etc/coracle/coracle.json --check\n";

/* For --single-node. `url` is the address at which a client on this host reaches the node. */
static void print_next_steps(const struct config *config, const struct member_url *url)
{
    char address[ADDRESS_TEXT_BYTES];
    const char *host = strcmp(url->host, "localhost") == 0 ? "127.0.0.1" : url->host;
    address_format(address, sizeof address, host, url->port);
    char *base = mem_format("%s://%s", url->https ? "https" : "http", address);
    bool is_default = !url->https && strcmp(host, "127.0.0.1") == 0 && url->port == CLIENT_PORT_DEFAULT &&
                      !local_cluster_is_selected();
    char *endpoints = is_default ? mem_copy_string("") : mem_format(" --endpoints=%s", base);

    printf("\nA single node listens at %s, and keeps its data in %s. Ctrl-C stops it.\n", base, config->data_dir);
    printf("Try this in another terminal%s:\n", url->https ? ", with --cacert for the node's CA" : "");
    printf("  coracle put message hello%s\n", endpoints);
    printf("  coracle get message%s\n", endpoints);
    printf("  curl %s/v1/data/message\n", base);
    if (config->server.has_console) printf("Web console: %s/console/\n", base);
    putchar('\n');
    fflush(stdout);

    mem_free(endpoints);
    mem_free(base);
}

/* *successor is NODE_SUCCESSOR_NONE for the first node, and is set to what must follow this one. `pod` may be NULL. */
static int serve_one_node(const struct config *config, const struct configuration *cluster,
                          const struct join_listen *listen, struct pod *pod, bool outlives_removal,
                          enum node_successor *successor)
{
    struct lifecycle_error error = {0};
    struct context *context = context_new(config, cluster, listen, version_string());
    int exit_code = NODE_EXIT_FAILED;
    context_set_process(context, pod, outlives_removal, *successor);
    if (*successor == NODE_SUCCESSOR_NONE) context_confine(context);
    if (context_start(context, &error)) {
        if (config->single_node) print_next_steps(config, &cluster->items[0].client_urls.items[0]);
        exit_code = context_run(context);
    }
    *successor = context_successor(context);
    enum error code = lifecycle_error_code(&error);
    /* NODE_EXIT_CONFIG tells a service manager that a restart wouldn't help. */
    if (code == ERR_REMOVED || code == ERR_CONFIG) exit_code = NODE_EXIT_CONFIG;
    bool stopped = context_destroy(context, &error);
    return !stopped && exit_code == NODE_EXIT_OK ? NODE_EXIT_FAILED : exit_code;
}

int serve_run(const struct config *config, const struct configuration *cluster, const struct join_listen *listen,
              bool outlives_removal)
{
    os_allow_core_dumps(config->core_dumps);
    struct pod *pod = pod_new(config, cluster);
    int exit_code;
    enum node_successor successor = NODE_SUCCESSOR_NONE;
    do exit_code = serve_one_node(config, cluster, listen, pod, outlives_removal, &successor);
    while (successor != NODE_SUCCESSOR_NONE && exit_code == NODE_EXIT_OK);
    pod_free(pod);
    return exit_code;
}

/* Only a warning, because a cluster that has authentication already starts with such a password. */
static void check_root_password(struct config *config)
{
    struct node_credentials credentials;
    char text[ERROR_TEXT_BYTES];
    if (credentials_load(config, &credentials, text) == ERR_OK &&
        users_password_is_ambiguous(credentials.root_password))
        config_add_problem(&config->warnings,
                           "root_password_file: a new cluster won't serve, because " USERS_AMBIGUOUS_PASSWORD_TEXT);
}

int serve_command(int argument_count, char **arguments)
{
    struct config config;
    struct configuration cluster;
    struct buffer problems = {0}, out = {0};
    char listen_host[ADDRESS_BYTES_MAX + 1];
    int exit_code = NODE_EXIT_OK;

    config_load(&config, argument_count, arguments, environ, &problems);
    if (config.help) {
        buffer_append_string(&out, usage);
        config_help(&out);
        buffer_append_string(&out, examples);
    } else if (config.version) {
        printf("coracle %s\n", version_string());
    } else {
        join_resolve(&config, &cluster, listen_host, &problems);
        config_check_paths(&config, &problems);
        struct join_listen listen = join_listen_on(&config, listen_host);
        bool is_startable = problems.size == 0 && !config.print_config;
        if (is_startable) exposure_check(&config, &cluster, &listen, &problems);
        /* Settings are checked before --init, too, so a missing store doesn't fail --check. */
        bool lacks_store = is_startable && !config.init &&
                           !lone_store_check(&config, &cluster, config.check ? &config.warnings : &problems);
        if (config.check) join_check_listen_host(&config, &problems);
        if (config.check) check_root_password(&config);
        if (problems.size > 0) {
            cli_print_error(buffer_bytes(&problems));
            exit_code = NODE_EXIT_CONFIG;
        } else if (config.print_config) {
            config_print(&config, &out);
        } else if (config.check) {
            cli_print_error(buffer_bytes(&config.warnings));
            puts(lacks_store ? "the settings are ok, but the node won't start until it has a store" : "ok");
        } else if (config.init) {
            exit_code = lone_store_create(&config, &cluster);
        } else {
            exit_code = serve_run(&config, &cluster, &listen, true);
        }
    }
    cli_print_and_free(&out);
    buffer_free(&problems);
    config_free(&config);
    return exit_code;
}
