#include "cli/backup/recover_node.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/release.h"
#include "cli/cli.h"
#include "codec/json.h"
#include "node/offline_member.h"
#include "os/disk.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/recovery/recover_mailbox.h"

#define POLLS_PER_S (1000 / RECOVER_POLL_INTERVAL_MS)
/* How long a running node has to take the request. It looks twice a second. */
#define TAKE_TIMEOUT_S 15
/* A node counts as stopped once its lock has been free for this long. One that starts over releases it briefly. */
#define STOPPED_AFTER_S 2

/* The node whose files were found, and the dialog with it. */
struct surviving_node {
    struct os_disk disk;
    struct config config;
    const char *state_file, *lock_file; /* relative to the directory of the Raft state file */
    int origin;                         /* the directory in which the command began, for the paths in `config` */
    struct raft_state state;
    struct os_loop *loop;
    struct offline_member *offline; /* NULL unless the member runs in this process */
    struct recover_message request, response;
    uint32_t polls, untaken_polls, unlocked_s;
    bool was_taken, was_interrupted;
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

/* Returns false if the file is unusable. A running node doesn't need it. */
static bool read_state(struct surviving_node *node)
{
    uint8_t *file = mem_alloc(SLOT_COUNT * SLOT_BYTES);
    size_t size = 0;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    enum error error = disk_read_file(&node->disk.port, node->state_file, 0, file, SLOT_COUNT * SLOT_BYTES, &size);
    if (error == ERR_OK) error = raft_state_decode(bytes_of(file, size), &node->state, &generation, corruption);
    if (error != ERR_OK) node->state = (struct raft_state){.node_id = "The node"};
    mem_free(file);
    return error == ERR_OK;
}

/* Continues as the owner of the files, so that the node can use what this creates, and can't abuse root's permissions.
   That user may be unable to reach a container's volume by its path, so the directory is opened first. */
static bool open_node(struct surviving_node *node)
{
    const char *path = node->config.raft_state_file, *slash = strrchr(path, '/');
    size_t directory_bytes = slash != NULL ? (size_t)(slash + 1 - path) : 0;
    node->state_file = path + directory_bytes;
    node->lock_file = node->config.lock_file + directory_bytes;

    struct stat about;
    char *directory = path_directory(path);
    bool good = chdir(directory) == 0 && lstat(node->state_file, &about) == 0;
    if (good && geteuid() == 0 && about.st_uid != 0)
        good = setgroups(0, NULL) == 0 && setegid(about.st_gid) == 0 && seteuid(about.st_uid) == 0;
    mem_free(directory);
    if (!good) return cli_error("can't use %s: %s", path, strerror(errno));

    bool is_empty = read_state(node) && node->state.cluster_id == 0;
    return !is_empty || cli_error("%s has no data; run this command on a member that has", path);
}

/* A node holds its lock while it runs. If the file system has no locks, the node is assumed to run. */
static bool is_node_running(const struct surviving_node *node)
{
    int fd = open(node->lock_file, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_running = fd >= 0 ? flock(fd, LOCK_SH | LOCK_NB) != 0 : errno != ENOENT;
    if (fd >= 0) close(fd);
    return is_running;
}

/* Ends the dialog without the node's decision. */
__attribute__((format(printf, 3, 4))) static void conclude(struct surviving_node *node, enum recover_state state,
                                                           const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    text_vformat(node->response.text, sizeof node->response.text, format, arguments);
    va_end(arguments);
    node->response.state = state;
    loop_stop(os_loop_port(node->loop));
}

static void handle_stopped_node(struct surviving_node *node)
{
    const char *name = node->state.node_id;
    char text[ERROR_TEXT_BYTES] = "the current directory isn't accessible";
    if (node->response.state == RECOVER_CONFIRMING) {
        conclude(node, RECOVER_INVALID, "%s has stopped. Start it; its log says whether it has recovered.\n", name);
        return;
    }
    if (!read_state(node) || !node->state.removed) {
        conclude(node, RECOVER_INVALID,
                 "%s isn't running, so nothing was changed.\nStart it with its usual settings, and run this command "
                 "again.\n",
                 name);
        return;
    }

    fprintf(stderr, "%s was removed, and has stopped. This command works on its files.\n", name);
    if (node->config.raft_state_file[0] == '/' || fchdir(node->origin) == 0) {
        node->state_file = node->config.raft_state_file;
        node->offline = offline_member_start(&node->config, &node->state, version_string(), node->loop, text);
    }
    if (node->offline == NULL) conclude(node, RECOVER_INVALID, "Nothing was changed: %s.\n", text);
}

static void dialog_poll(void *user)
{
    struct surviving_node *node = user;
    const char *name = node->state.node_id;
    if (node->response.state >= RECOVER_DONE) return;

    struct recover_message latest = {0};
    enum error error = recover_mailbox_exchange(&node->disk.port, node->state_file, &node->request, &latest);
    bool is_taken = latest.id == node->request.id;
    if (is_taken) node->response = latest;
    if (is_taken && !node->was_taken)
        fprintf(stderr,
                "%s is checking the other members, and copying its files.\nWrites that no survivor has will be lost. "
                "Ctrl-C withdraws the request.\n",
                name);
    node->was_taken |= is_taken;
    node->untaken_polls = is_taken ? 0 : node->untaken_polls + 1;

    if (node->response.state >= RECOVER_DONE) {
        loop_stop(os_loop_port(node->loop));
    } else if (error != ERR_OK && node->response.state == RECOVER_CONFIRMING) {
        conclude(node, RECOVER_INVALID, "%s.\nThe node's log says whether it has recovered.\n",
                 node->disk.port.error_text);
    } else if (error != ERR_OK) {
        conclude(node, RECOVER_INVALID, "Nothing was changed: %s.\n", node->disk.port.error_text);
    } else if (node->untaken_polls > TAKE_TIMEOUT_S * POLLS_PER_S && node->was_taken) {
        conclude(node, RECOVER_INVALID, "%s has restarted. Its log says whether it has recovered.\n", name);
    } else if (node->untaken_polls > TAKE_TIMEOUT_S * POLLS_PER_S) {
        conclude(node, RECOVER_HAS_QUORUM,
                 "%s didn't take the request, so nothing was changed.\nEither it has a leader, and there is nothing to "
                 "recover, or it is still starting, or runs another release.\n",
                 name);
    } else if (node->polls++ % POLLS_PER_S == 0 && node->offline == NULL) {
        node->unlocked_s = is_node_running(node) ? 0 : node->unlocked_s + 1;
        if (node->unlocked_s > STOPPED_AFTER_S) handle_stopped_node(node);
    }
}

static void dialog_on_signal(void *user, int signal_number)
{
    struct surviving_node *node = user;
    if (node->was_interrupted) _exit(128 + signal_number);
    node->was_interrupted = true;
    if (node->response.state == RECOVER_CHECKING) {
        conclude(node, RECOVER_INVALID, "The request is withdrawn. Nothing was changed.\n");
    } else {
        fprintf(stderr, "It is too late to withdraw the request. Interrupt again to stop waiting for the result.\n");
    }
}

/* Leaves the outcome in node->response. */
static void dialog_run(struct surviving_node *node)
{
    node->loop = os_loop_new(dialog_on_signal, node);
    struct os_ticker *ticker = os_ticker_new(node->loop, RECOVER_POLL_INTERVAL_MS, dialog_poll, node);
    os_loop_run(node->loop);
    os_ticker_free(ticker);
    if (node->response.state < RECOVER_DONE)
        conclude(node, RECOVER_INVALID, "The recovery failed: %s.\n", offline_member_failure(node->offline));

    recover_mailbox_write(&node->disk.port, node->state_file, RECOVER_REQUEST, NULL);
    offline_member_stop(node->offline);
    os_loop_free(node->loop);
}

static void print_response_json(const struct surviving_node *node)
{
    static const char *const verdicts[] = {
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
                       state == RECOVER_DONE ? node->state.node_id : NULL, (bool)(state == RECOVER_DONE));
    json_append_lines(&out, bytes_of_string(node->response.text));
    json_append_format(&out, ",'members':[],'steps':[]}\n");
    cli_print_and_free(&out);
}

static int request_recovery(struct surviving_node *node, const char *gone, bool json)
{
    for (size_t i = 0; gone[i] != '\0'; i++) {
        if (gone[i] <= ' ' || gone[i] > '~' || i + 1 == sizeof node->request.text)
            return cli_fail(CLI_USAGE, "--gone takes names or IDs of members, separated by commas");
        node->request.text[i] = gone[i];
    }
    os_random(&node->request.id, sizeof node->request.id);

    /* Two commands would keep replacing each other's request. The lock is held until this process exits. */
    char *path = mem_format("%s" RECOVER_MAILBOX_SUFFIX, node->state_file);
    int mailbox = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    mem_free(path);
    if (mailbox >= 0 && flock(mailbox, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
        return cli_fail_with(json, ERR_LOCKED, "another `coracle recover --run` is working on this node");

    dialog_run(node);
    if (json) {
        print_response_json(node);
    } else {
        fputs(node->response.text, stdout);
        if (node->unlocked_s > STOPPED_AFTER_S && node->response.state == RECOVER_DONE)
            puts("Now start the node with its usual settings. A pod starts it by itself.");
    }
    return node->response.state == RECOVER_DONE ? CLI_OK : CLI_FAILED;
}

int recover_node_run(const char *state_file, const char *data_dir, const char *config_file, const char *gone, bool json)
{
    struct surviving_node *node = mem_alloc_zero(sizeof *node);
    int exit_code = CLI_USAGE;
    if (find_node(state_file, data_dir, config_file, &node->config)) {
        os_disk_init(&node->disk);
        char *snapshots = realpath(node->config.snapshot_directory, NULL);
        node->disk.ballast_directory = snapshots;
        node->origin = open(".", O_PATH | O_CLOEXEC);
        exit_code = open_node(node) ? request_recovery(node, gone != NULL ? gone : "", json) : CLI_FAILED;
        close(node->origin);
        free(snapshots);
        os_disk_destroy(&node->disk);
        config_free(&node->config);
    }
    mem_free(node);
    return exit_code;
}
