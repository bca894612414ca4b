/*
 * serve.c - `coracle serve`, which is also the default if the command line has only flags.
 */
#include "cli/commands.h"

#include "cli/cli.h"
#include "node/config.h"

#include <stdio.h>
#include <unistd.h>

#include "base/release.h"
#include "node/context.h"
#include "node/pod.h"
#include "os/limits.h"

static const char usage[] =
    "Usage: coracle serve --id=NAME [flags]     (or: coracle --id=NAME [flags])\n\n"
    "Runs one node until it gets SIGTERM or SIGINT, or its terminal closes. The node then transfers\n"
    "leadership and shuts down gracefully; a second signal stops it at once. A service ignores SIGHUP.\n"
    "Exit code 0: it was stopped; 1: it failed, and the log on stderr says why; 2: the configuration is\n"
    "invalid, and all errors were printed.\n\n"
    "Each setting is taken from its flag, else from its environment variable (CORACLE_API_PORT for\n"
    "--api-port), else from the --config-file, else from its default. The variables NODE_ID,\n"
    "CLUSTER_CONFIG_PATH and RUNNING_IN_K8S_ENV are also supported.\n\n"
    "Flags:\n";

static const char examples[] =
    "\n"
    "Examples:\n"
    "  coracle --id=one    # a single node, with its data in ./one.coracle\n"
    "  coracle serve --id=node-1 --cluster-config-path=cluster.json --data-dir=/var/lib/coracle\n"
    "  coracle serve --config-file=/etc/coracle/coracle.json --check\n";

static int print_serve_help(void)
{
    struct buffer text = {0};
    buffer_append_string(&text, usage);
    config_help(&text);
    buffer_append_string(&text, examples);
    cli_print_and_free(&text);
    return NODE_EXIT_OK;
}

static int print_config(const struct config *config)
{
    struct buffer text = {0};
    config_print(config, &text);
    cli_print_and_free(&text);
    return NODE_EXIT_OK;
}

/* Sets *continues if the process needs another node after this one. `pod` may be NULL. */
static int serve_one_node(const struct config *config, const struct configuration *cluster,
                          const struct join_listen *listen, struct pod *pod, bool outlives_removal, bool *continues)
{
    struct lifecycle_error error = {0};
    struct context *context = context_new(config, cluster, listen, version_string());
    int exit_code = NODE_EXIT_FAILED;
    context_set_pod(context, pod);
    if (outlives_removal && pod == NULL) context_outlive_removal(context);
    if (context_start(context, &error)) exit_code = context_run(context);
    *continues = context_continues(context);
    enum error code = lifecycle_error_code(&error);
    /* NODE_EXIT_CONFIG tells a service manager that a restart wouldn't help. */
    if (code == ERR_REMOVED || code == ERR_CONFIG) exit_code = NODE_EXIT_CONFIG;
    bool stopped = context_destroy(context, &error);
    return !stopped && exit_code == NODE_EXIT_OK ? NODE_EXIT_FAILED : exit_code;
}

int serve_run(const struct config *config, const struct configuration *cluster, const struct join_listen *listen,
              bool outlives_removal)
{
    os_allow_core_dumps(config_number(config, SETTING_CORE_DUMPS) != 0);
    struct pod *pod = pod_new(config, cluster);
    int exit_code = NODE_EXIT_OK;
    for (bool continues = true; continues && exit_code == NODE_EXIT_OK;)
        exit_code = serve_one_node(config, cluster, listen, pod, outlives_removal, &continues);
    pod_free(pod);
    return exit_code;
}

int serve_command(int argument_count, char **arguments)
{
    struct config config;
    struct configuration cluster;
    struct buffer problems = {0};
    char listen_host[ADDRESS_BYTES_MAX + 1];
    int exit_code;

    config_load(&config, argument_count, arguments, environ, &problems);
    if (config.help) {
        exit_code = print_serve_help();
    } else if (config.version) {
        printf("coracle %s\n", version_string());
        exit_code = NODE_EXIT_OK;
    } else {
        join_resolve(&config, &cluster, listen_host, &problems);
        config_check_paths(&config, &problems);
        if (config.check) join_check_listen_host(&config, &problems);
        if (problems.size > 0) {
            cli_print_error(buffer_bytes(&problems));
            exit_code = NODE_EXIT_CONFIG;
        } else if (config.print_config) {
            exit_code = print_config(&config);
        } else if (config.check) {
            cli_print_error(buffer_bytes(&config.warnings));
            puts("ok");
            exit_code = NODE_EXIT_OK;
        } else {
            struct join_listen listen = join_listen_on(&config, listen_host);
            exit_code = serve_run(&config, &cluster, &listen, true);
        }
    }
    buffer_free(&problems);
    config_free(&config);
    return exit_code;
}
