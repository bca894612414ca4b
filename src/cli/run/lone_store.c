#include "cli/run/lone_store.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/release.h"
#include "cli/cli.h"
#include "node/context.h"
#include "node/context_partitions.h"
#include "node/data_dir.h"
#include "os/disk.h"
#include "os/file.h"

bool lone_store_check(const struct config *config, const struct configuration *cluster, struct buffer *problems)
{
    bool is_experiment = config->single_node || getenv(PARTITION_FILE_VARIABLE) != NULL;
    char text[ERROR_TEXT_BYTES];
    /* The start reports any other rejection. */
    if (data_dir_decide(config, cluster, is_experiment ? REQUEST_START_OR_CREATE : REQUEST_START, text) !=
        REJECT_NO_STORE)
        return true;

    /* The default path depends on the working directory, or on systemd, so the operator's shell may have another. */
    char *directory = os_absolute_path(config->data_dir);
    config_add_problem(problems,
                       "data_dir: %s has no store. If this node has run before, its volume may be missing, or the path "
                       "may be wrong. To create a new store, run `coracle serve --init` once, with this --data-dir and "
                       "the node's other settings. To restore a backup, run `coracle restore`. To join a cluster, give "
                       "--join%s. See 'The data directory has no store' in docs/guides/troubleshooting.md",
                       directory,
                       config->cluster_config_path != NULL ? ", and remove the setting cluster_config_path" : "");
    mem_free(directory);
    return false;
}

/* Starts and stops a node, so that the files are exactly those of a first start. */
static bool run_node_offline(const struct config *config, const struct configuration *cluster)
{
    /* A shallow copy, without the settings that would create other files, or log a start that serves nobody. */
    struct config offline = *config;
    offline.client_tls = (struct tls_port_config){0};
    offline.audit_log = NULL;
    offline.log_level = LOGGER_LEVEL_ERROR;

    struct lifecycle_error error = {0};
    struct context *context = context_new(&offline, cluster, &(struct join_listen){0}, version_string());
    bool has_started = context_start(context, &error);
    return context_destroy(context, &error) && has_started;
}

int lone_store_create(const struct config *config, const struct configuration *cluster)
{
    char text[ERROR_TEXT_BYTES];
    enum start_decision decision = data_dir_decide(config, cluster, REQUEST_INIT, text);
    if (decision == REJECT_INIT_WITH_OTHERS) {
        return cli_fail(NODE_EXIT_CONFIG, "--init is only for a single-node cluster. A node whose settings name other "
                                          "members gets its store together with them, so start it without --init");
    }
    char *directory = os_absolute_path(config->data_dir);
    int exit_code = NODE_EXIT_FAILED;

    struct stat about;
    if (geteuid() == 0 && stat(directory, &about) == 0 && about.st_uid != 0)
        os_disk_set_owner(about.st_uid, about.st_gid);
    if (decision == REJECT_HAS_FILES) {
        cli_error("this node already has files in %s, so nothing was changed. Start it without --init. To create a new "
                  "store, first move those files away",
                  directory);
    } else if (decision == REJECT_IN_MEMORY) {
        cli_error("files of the store in %s would be on tmpfs or ramfs, and lost at a reboot. Choose a --data-dir on a "
                  "disk. For an experiment, start the node with --single-node, and without --init or a list of members",
                  directory);
    } else if (decision != START_CREATE) {
        cli_error("%s", text);
    } else if (run_node_offline(config, cluster)) {
        printf("created an empty store in %s; start the node with the same settings, without --init\n", directory);
        exit_code = NODE_EXIT_OK;
    }
    mem_free(directory);
    return exit_code;
}
