#include "cli/backup/recover_node.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "codec/json.h"
#include "os/disk.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/recovery/recover_request.h"

#define POLLS_PER_S 10
/* How long a running node has to take the request. It looks twice a second, and then syncs two files. */
#define TAKE_TIMEOUT_S 15
/* How long a request waits for a stopped node. Later, the operator may have found a better way. */
#define REQUEST_LIFETIME_S 3600
/* The same for a running node, so that an interrupted command leaves no request that acts much later. */
#define RUNNING_REQUEST_LIFETIME_S (2 * TAKE_TIMEOUT_S)

/* The node whose files were found. The paths are relative to the directory of its Raft state file. */
struct surviving_node {
    struct os_disk disk;
    struct config config;
    const char *state_file, *lock_file;
    struct raft_state state;
    struct recover_response response;
};

bool recover_load_settings(const char *flag, struct bytes value, struct config *config, struct buffer *problems)
{
    char any[] = "--id=any", *no_environment[] = {NULL};
    char *arguments[] = {mem_format("--%s=%.*s", flag, (int)value.size, (const char *)value.data), any};
    bool good = config_load(config, strcmp(flag, "config-file") == 0 ? 1 : 2, arguments, no_environment, problems);
    mem_free(arguments[0]);
    return good;
}

bool recover_environment_names_node(void)
{
    return getenv("CORACLE_DATA_DIR") != NULL || getenv("CORACLE_CONFIG_FILE") != NULL ||
           getenv("ETCD_DATA_DIR") != NULL;
}

/* Loads the settings of the node that the flags name. Without flags, takes the first place that has a node's files. */
static bool find_node(const char *state_file, const char *data_dir, const char *config_file, struct config *config)
{
    const struct {
        const char *flag, *value;
    } places[] = {
        {"raft-state-path", state_file},
        {"data-dir", data_dir},
        {"config-file", config_file},
        {"data-dir", getenv("CORACLE_DATA_DIR")},
        {"config-file", getenv("CORACLE_CONFIG_FILE")},
        {"data-dir", getenv("ETCD_DATA_DIR")},
        {"config-file", RECOVER_PACKAGE_SETTINGS},
        {"data-dir", RECOVER_PACKAGE_DATA},
        {"data-dir", RECOVER_PACKAGE_DATA "/data"}, /* in a container */
    };
    bool is_given = state_file != NULL || data_dir != NULL || config_file != NULL, found = false;
    for (size_t i = 0; i < ARRAY_COUNT(places) && !found; i++) {
        if (places[i].value == NULL) continue;
        struct buffer problems = {0};
        bool is_valid = recover_load_settings(places[i].flag, bytes_of_string(places[i].value), config, &problems);
        found = is_valid && (is_given || access(config->raft_state_file, F_OK) == 0);
        if (is_given) cli_print_error(buffer_bytes(&problems));
        buffer_free(&problems);
        if (!found) config_free(config);
        if (is_given) return found;
    }
    return found || cli_error("no node's files were found. Run this command where a surviving node runs, as root or as "
                              "the node's user, and name its --data-dir");
}

static enum error read_state(struct surviving_node *node, struct raft_state *out)
{
    uint8_t *file = mem_alloc(SLOT_COUNT * SLOT_BYTES);
    size_t size = 0;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    enum error error = disk_read_file(&node->disk.port, node->state_file, 0, file, SLOT_COUNT * SLOT_BYTES, &size);
    if (error == ERR_OK) error = raft_state_decode(bytes_of(file, size), out, &generation, corruption);
    mem_free(file);
    return error;
}

/* Continues as the owner of the files, so that the node can read the request, and can't abuse root's permissions. */
static bool open_node(struct surviving_node *node)
{
    const char *path = node->config.raft_state_file, *slash = strrchr(path, '/');
    size_t directory_bytes = slash != NULL ? (size_t)(slash + 1 - path) : 0;
    node->state_file = path + directory_bytes;
    node->lock_file = node->config.lock_file + directory_bytes;

    struct stat about;
    char *directory = path_directory(path);
    bool good = chdir(directory) == 0 && lstat(node->state_file, &about) == 0 &&
                (geteuid() != 0 || about.st_uid == 0 || (setegid(about.st_gid) == 0 && seteuid(about.st_uid) == 0));
    mem_free(directory);
    if (!good) return cli_error("can't use %s: %s", path, strerror(errno));

    enum error error = read_state(node, &node->state);
    if (error != ERR_OK) return cli_error("can't read %s: %s", path, error_text(error));
    return node->state.cluster_id != 0 || cli_error("%s has no data; run this command on a member that has", path);
}

/* A node holds its lock while it runs. If the file system has no locks, the node is assumed to run. */
static bool is_node_running(const struct surviving_node *node)
{
    int fd = open(node->lock_file, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_running = fd >= 0 ? flock(fd, LOCK_SH | LOCK_NB) != 0 : errno != ENOENT;
    if (fd >= 0) close(fd);
    return is_running;
}

/* Returns true if the node has restarted after it removed the request. It will then never respond. */
static bool has_restarted(struct surviving_node *node)
{
    struct raft_state *now = mem_alloc(sizeof *now);
    bool is_new = read_state(node, now) == ERR_OK && now->incarnation > node->state.incarnation;
    mem_free(now);
    return is_new && !recover_request_exists(&node->disk.port, node->state_file);
}

#define SAY(node, ...) text_format((node)->response.text, sizeof(node)->response.text, __VA_ARGS__)

/* Leaves the outcome in node->response, whose state is RECOVER_CHECKING if the node hasn't decided. */
static void await_response(struct surviving_node *node, uint64_t id)
{
    struct disk *disk = &node->disk.port;
    const char *name = node->state.node_id;
    bool is_taken = false;
    for (uint64_t polls = 0;; polls++) {
        bool has_stopped = polls % POLLS_PER_S == 0 && (!is_node_running(node) || (is_taken && has_restarted(node)));
        if (recover_response_read(disk, node->state_file, &node->response) == ERR_OK && node->response.id == id) {
            if (node->response.state != RECOVER_CHECKING) return;
            if (!is_taken) fprintf(stderr, "%s is checking the other members, and copying its files.\n", name);
            if (!is_taken) read_state(node, &node->state); /* it may have been starting */
            is_taken = true;
        }
        node->response.state = RECOVER_CHECKING;
        if (has_stopped && polls == 0 && recover_request_exists(disk, node->state_file)) {
            SAY(node,
                "%s isn't running. Start it within an hour, with its usual settings.\nIt then checks the other "
                "members, and recovers. Its log has the result.\n",
                name);
            return;
        }
        bool is_late = !is_taken && polls >= TAKE_TIMEOUT_S * POLLS_PER_S;
        if (has_stopped || is_late) {
            recover_request_remove(disk, node->state_file);
            node->response.state = has_stopped ? RECOVER_INVALID : RECOVER_HAS_QUORUM;
            SAY(node,
                has_stopped ? "%s has stopped. Its log says how far it got.\n"
                            : "%s didn't take the request, so nothing was changed.\nEither it has a leader, and "
                              "there is nothing to recover, or it is still starting.\n",
                name);
            return;
        }
        nanosleep(&(struct timespec){.tv_nsec = TIME_NS_PER_S / POLLS_PER_S}, NULL);
    }
}

static void print_response_json(const struct surviving_node *node)
{
    static const char *const verdicts[] = {
        [RECOVER_CHECKING] = "plan",
        [RECOVER_DONE] = "plan",
        [RECOVER_INVALID] = "not_all_seen",
        [RECOVER_HAS_QUORUM] = "has_quorum",
        [RECOVER_RESPONDS] = "can_come_back",
        [RECOVER_UNACCOUNTED] = "not_all_seen",
        [RECOVER_NEWER_DATA] = "newer_data",
        [RECOVER_ELSEWHERE] = "recovered_elsewhere",
        [RECOVER_NEEDS_RESTORE] = "needs_backup",
    };
    enum recover_state state = node->response.state;
    struct buffer out = {0};
    json_append_format(&out, "{'verdict':%s,'source':%s,'has_run':%hhd,'sentences':", verdicts[state],
                       state <= RECOVER_DONE ? node->state.node_id : NULL, (bool)(state == RECOVER_DONE));
    json_append_lines(&out, bytes_of_string(node->response.text));
    json_append_format(&out, ",'members':[],'steps':[]}\n");
    cli_print_and_free(&out);
}

static int request_recovery(struct surviving_node *node, const char *gone, bool json)
{
    uint64_t lifetime_s = is_node_running(node) ? RUNNING_REQUEST_LIFETIME_S : REQUEST_LIFETIME_S;
    struct recover_request request = {.cluster_id = node->state.cluster_id,
                                      .incarnation = node->state.incarnation,
                                      .expires_s = (uint64_t)time(NULL) + lifetime_s};
    for (size_t i = 0; gone[i] != '\0'; i++) {
        if (gone[i] <= ' ' || gone[i] > '~' || i == RECOVER_GONE_BYTES_MAX)
            return cli_fail(CLI_USAGE, "--gone takes names or IDs of members, separated by commas");
        request.gone[i] = gone[i];
    }
    os_random(&request.id, sizeof request.id);
    enum error error = recover_request_write(&node->disk.port, node->state_file, &request);
    if (error != ERR_OK) return cli_fail_with(json, error, "%s", node->disk.port.error_text);

    await_response(node, request.id);
    if (json) {
        print_response_json(node);
    } else {
        fputs(node->response.text, stdout);
    }
    return node->response.state <= RECOVER_DONE ? CLI_OK : CLI_FAILED;
}

int recover_node_run(const char *state_file, const char *data_dir, const char *config_file, const char *gone, bool json)
{
    struct surviving_node *node = mem_alloc_zero(sizeof *node);
    int exit_code = CLI_USAGE;
    if (find_node(state_file, data_dir, config_file, &node->config)) {
        os_disk_init(&node->disk);
        exit_code = open_node(node) ? request_recovery(node, gone != NULL ? gone : "", json) : CLI_FAILED;
        os_disk_destroy(&node->disk);
        config_free(&node->config);
    }
    mem_free(node);
    return exit_code;
}
