/*
 * recover.c - `coracle recover`: hands a request to a running node through its data directory
 * (replog/recovery/recover_mailbox.h), and confirms it until the node has decided. The node does all checks itself, so
 * this needs no password, and little memory.
 */
#include "cli/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "cli/terminal.h"
#include "codec/json.h"
#include "node/config.h"
#include "node/data_dir.h"
#include "os/disk.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"
#include "replog/recovery/recover_mailbox.h"

#define PACKAGE_SETTINGS "/etc/coracle/coracle.json"
#define PACKAGE_DATA "/var/lib/coracle"

#define POLLS_PER_S (1000 / RECOVER_POLL_INTERVAL_MS)
/* How long a running node has for each response. A pod that stands by must first load its data. */
#define RESPONSE_TIMEOUT_S 60
/* A node counts as stopped once its lock has been free for this long. One that restarts releases it briefly. */
#define STOPPED_AFTER_S 5

/* The node whose files were found, and the dialog with it. */
struct surviving_node {
    struct os_disk disk;
    struct config config;
    const char *state_file, *lock_file; /* relative to the directory of the Raft state file */
    char name[NODE_ID_BYTES_MAX + 1];
    uint32_t fork_id; /* before the request */
    struct os_loop *loop;
    struct recover_message request, response;
    uint32_t polls, silent_polls, unlocked_s;
    bool was_interrupted, has_ended;
    enum error error; /* ERR_OK if the dialog has ended with the node's decision */
    char error_text[ERROR_TEXT_BYTES];
};

/* Loads a node's settings from one flag, such as "data-dir". The caller frees `config`, also after a failure. */
static bool recover_load_settings(const char *flag, const char *value, struct config *config, struct buffer *problems)
{
    char any[] = "--id=any", *no_environment[] = {NULL};
    char *arguments[] = {mem_format("--%s=%s", flag, value), any};
    bool good = config_load(config, strcmp(flag, "config-file") == 0 ? 1 : 2, arguments, no_environment, problems);
    mem_free(arguments[0]);
    return good;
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
        {"config-file", PACKAGE_SETTINGS},
        {"data-dir", PACKAGE_DATA},
        {"data-dir", PACKAGE_DATA "/data"}, /* in a container */
    };
    bool is_given = state_file != NULL || data_dir != NULL || config_file != NULL, found = false;
    for (size_t i = 0; i < ARRAY_COUNT(places) && !found; i++) {
        if (places[i].value == NULL) continue;
        struct buffer problems = {0};
        bool is_valid = recover_load_settings(places[i].flag, places[i].value, config, &problems);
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
static bool read_state(struct surviving_node *node, struct raft_state *out)
{
    enum error error = data_dir_read_state(&node->disk.port, node->state_file, out);
    if (error != ERR_OK) *out = (struct raft_state){.node_id = "the node"};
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
    if (!good)
        return cli_error("can't use %s: %s. Run this command where the node runs, as root or as its user", path,
                         strerror(errno));

    struct raft_state state;
    bool is_empty = read_state(node, &state) && state.cluster_id == 0;
    memcpy(node->name, state.node_id, sizeof node->name);
    node->fork_id = state.members.fork_id;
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

/* ---- the dialog ---- */

static void dialog_end(struct surviving_node *node)
{
    node->has_ended = true;
    loop_stop(os_loop_port(node->loop));
}

/* Ends the dialog without the node's decision. */
static void dialog_fail(struct surviving_node *node, enum error error, const char *problem)
{
    bool was_confirmed = node->response.state != RECOVER_CHECKING;
    node->error = error_format(node->error_text, error, "%s: %s. %s", node->name, problem,
                               was_confirmed ? "Its log says whether it has forked" : "Nothing was changed");
    dialog_end(node);
}

static bool dialog_has_forked(struct surviving_node *node)
{
    struct raft_state state;
    return read_state(node, &state) && state.members.fork_id != node->fork_id;
}

/* Ends the dialog with a node that has restarted. Only its files show whether it has forked. */
static void dialog_check_fork(struct surviving_node *node)
{
    if (dialog_has_forked(node)) {
        node->response.state = RECOVER_FORKING;
        dialog_end(node);
    } else {
        dialog_fail(node, ERR_INTERNAL, "it has dropped the request, or couldn't fork");
    }
}

static void dialog_take_response(struct surviving_node *node, const struct recover_message *response)
{
    if (node->response.id == 0 && !node->request.is_dry_run)
        fprintf(stderr, "%s is checking the other members. Ctrl-C withdraws the request.\n", node->name);
    if (response->state == RECOVER_FORKING && node->response.state != RECOVER_FORKING)
        fprintf(stderr, "%s is restarting as a fork.\n", node->name);

    if (response->challenge != node->response.challenge) node->silent_polls = 0;
    node->response = *response;
    if (recover_state_is_final(response->state) && response->state != RECOVER_FORKING) dialog_end(node);
}

static void dialog_poll(void *user)
{
    struct surviving_node *node = user;
    if (node->has_ended) return;

    /* A confirmed request isn't written again, or the restarted node would take it for a new one. */
    struct disk *disk = &node->disk.port;
    struct recover_message latest = node->response;
    bool is_confirmed = node->response.state != RECOVER_CHECKING;
    if (is_confirmed) {
        recover_mailbox_read(disk, node->state_file, RECOVER_RESPONSE, &latest);
    } else if (recover_mailbox_exchange(disk, node->state_file, &node->request, &latest) != ERR_OK) {
        dialog_fail(node, ERR_IO, disk->error_text);
        return;
    }

    /* A node empties the mailbox once it has restarted. If that write fails, the node takes the request for a new one.
       If its responses fail, too, it falls silent. */
    bool is_silent = ++node->silent_polls > RESPONSE_TIMEOUT_S * POLLS_PER_S;
    bool has_restarted = is_confirmed && (latest.id != node->request.id || latest.state == RECOVER_CHECKING ||
                                          (is_silent && dialog_has_forked(node)));

    if (node->polls++ % POLLS_PER_S == 0) node->unlocked_s = is_node_running(node) ? 0 : node->unlocked_s + 1;
    if (node->unlocked_s > STOPPED_AFTER_S) {
        dialog_fail(node, ERR_NOT_READY,
                    "it isn't running. Start it with its usual settings, and run this command again. If it exits "
                    "because it was removed, see 'A node isn't admitted' in docs/guides/troubleshooting.md");
    } else if (has_restarted) {
        dialog_check_fork(node);
    } else if (is_silent && node->response.state != RECOVER_FORKING) {
        dialog_fail(node, ERR_NOT_READY,
                    "it doesn't respond, because it is still starting, hangs, or runs another release");
    } else if (latest.id == node->request.id) {
        dialog_take_response(node, &latest);
    }
}

static void dialog_on_signal(void *user, int signal_number)
{
    struct surviving_node *node = user;
    if (node->was_interrupted) _exit(128 + signal_number);
    node->was_interrupted = true;
    if (node->response.state == RECOVER_CHECKING) {
        dialog_fail(node, ERR_INTERNAL, "the request is withdrawn");
    } else {
        fprintf(stderr, "It is too late to withdraw the request. Interrupt again to stop waiting for the result.\n");
    }
}

static void dialog_run(struct surviving_node *node)
{
    node->loop = os_loop_new(dialog_on_signal, node);
    struct os_ticker *ticker = os_ticker_new(node->loop, RECOVER_POLL_INTERVAL_MS, dialog_poll, node);
    os_loop_run(node->loop);
    os_ticker_free(ticker);
    recover_mailbox_write(&node->disk.port, node->state_file, RECOVER_REQUEST, NULL);
    os_loop_free(node->loop);
}

/* Returns false if another command runs. The two would keep replacing each other's request. The lock is held until this
   process exits. */
static bool lock_mailbox(const struct surviving_node *node)
{
    char *path = mem_format("%s" RECOVER_MAILBOX_SUFFIX, node->state_file);
    int mailbox = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    mem_free(path);

    /* A shared lock fails only beside another command. The exclusive one may have to wait briefly, because a pod
       that stands by also takes a shared lock, to see whether this command runs (node/pod.h). */
    if (mailbox >= 0 && flock(mailbox, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) return false;
    if (mailbox >= 0) flock(mailbox, LOCK_EX);
    return true;
}

/* ---- the command ---- */

static const char after_fork[] =
    " has forked, and is now the cluster's only member. Writes that never reached it are lost.\n"
    "The revision has jumped and the history is compacted, so watching clients start over.\n"
    "An archiver stops until it is started with the --new-timeline that it names.\n"
    "Stop the other old members, since they don't always stop serving by themselves, but keep their files.\n"
    "Take a backup now, and continue with step 4 of docs/guides/lost-quorum.md.\n"
    "If a majority was only cut off, follow 'If you have recovered the wrong member' there instead.\n";

static int print_decision(const struct surviving_node *node, bool json)
{
    enum recover_state state = node->response.state;
    bool has_forked = state == RECOVER_FORKING;
    char *text = has_forked ? mem_format("%s%s%s", node->response.text, node->name, after_fork)
                            : mem_format("%sNothing was changed.\n", node->response.text);
    struct buffer out = {0};
    if (json) {
        json_append_format(&out, "{'verdict':%s,'has_run':%hhd,'sentences':", recover_state_name(state), has_forked);
        json_append_lines(&out, bytes_of_string(text));
        json_append_format(&out, "}\n");
    } else {
        buffer_append_string(&out, text);
        terminal_note_pages(bytes_of_string(text));
    }
    cli_print_and_free(&out);
    mem_free(text);

    bool needs_nothing = state == RECOVER_HAS_QUORUM && node->request.is_dry_run;
    return has_forked || state == RECOVER_POSSIBLE || needs_nothing ? CLI_OK : CLI_FAILED;
}

static int request_recovery(struct surviving_node *node, const char *gone, bool json)
{
    for (size_t i = 0; gone[i] != '\0'; i++) {
        if (gone[i] <= ' ' || gone[i] > '~' || i + 1 == sizeof node->request.text)
            return cli_fail(CLI_USAGE, "--gone takes names or IDs of members, separated by commas");
        node->request.text[i] = gone[i];
    }
    os_random(&node->request.id, sizeof node->request.id);
    if (!lock_mailbox(node))
        return cli_fail_with(json, ERR_LOCKED, "another `coracle recover` is working on this node");

    dialog_run(node);
    return node->error == ERR_OK ? print_decision(node, json)
                                 : cli_fail_with(json, node->error, "%s", node->error_text);
}

static const char recover_description[] =
    "Brings a cluster back after a majority of its members was lost for good, or has moved to other\n"
    "addresses. Run it on a surviving node's machine, as root or as the node's user. It needs no\n"
    "password.\n\n"
    "A node can't tell lost members from members that a network partition has cut off. If the missing\n"
    "members are in fact still serving, a recovery stops them, and drops their newer writes. So follow\n"
    "docs/guides/lost-quorum.md.\n\n"
    "Without --run, nothing is changed. The command prints the last log term and index of this node and\n"
    "its peers, names the survivor to recover from, and lists the members that --gone must name.\n\n"
    "With --run, the node restarts as a fork: a cluster of one with its own data. Before you use --run,\n"
    "copy the node's data directory. Also stop the other old members, since they may keep serving. After\n"
    "the fork, add the other nodes with empty data directories.\n\n"
    "To protect your data, the node rejects --run if the cluster has a leader, or if a connected member\n"
    "has newer data. An unreachable member may have newer data, too, so you must list each such member in\n"
    "--gone to give up its data.\n\n"
    "Exit code 0: the node has forked or, without --run, a fork is possible or unnecessary; 1: the node\n"
    "rejects the request; 4: the node isn't running.\n";

int recover_command(int argument_count, char **arguments)
{
    const char *gone = NULL, *data_dir = NULL, *config_file = NULL, *state_file = NULL;
    bool run = false, json = false;
    const struct option_row rows[] = {
        OPT_SWITCH("run", &run, "Restart the node as a cluster of one. Without this flag, nothing is changed."),
        OPT_TEXT("gone", &gone, "NODE,…", "Give up the data of these members, which may be newer than this node's.",
                 .may_be_empty = true),
        OPT_TEXT("data-dir", &data_dir, "DIR", "The node's data directory."),
        OPT_TEXT("config-file", &config_file, "PATH",
                 "The node's config file, which says where its data is. The default is " PACKAGE_SETTINGS "."),
        OPT_TEXT("raft-state-path", &state_file, "PATH",
                 "The node's setting of this name, if it keeps its state outside its data directory."),
        OPT_SWITCH("json", &json, "Print the result as JSON."),
    };
    const struct option_table table = {.usage = "coracle recover [flags]",
                                       .description = recover_description,
                                       .examples =
                                           "  coracle recover --data-dir=/var/lib/coracle\n"
                                           "  coracle recover --run --gone=NAME,NAME --data-dir=/var/lib/coracle\n",
                                       OPTION_ROWS(rows)};
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    struct surviving_node *node = mem_alloc_zero(sizeof *node);
    node->request.is_dry_run = !run;
    int exit_code = CLI_USAGE;
    if (find_node(state_file, data_dir, config_file, &node->config)) {
        os_disk_init(&node->disk);
        char *snapshots = realpath(node->config.snapshot_directory, NULL);
        node->disk.ballast_directory = snapshots;
        exit_code = open_node(node) ? request_recovery(node, gone != NULL ? gone : "", json) : CLI_FAILED;
        free(snapshots);
        os_disk_destroy(&node->disk);
        config_free(&node->config);
    }
    mem_free(node);
    return exit_code;
}
