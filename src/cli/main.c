/*
 * main.c - the table of commands. Dispatches on the executable's name (coracle, etcd, etcdctl, etcdutl) and on the
 * first argument.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/options.h"
#include "base/release.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/completion.h" /* generated from the scripts in completion/ */
#include "cli/terminal.h"
#include "codec/json.h"
#include "os/heap.h"
#include "os/limits.h"
#include "os/loop.h"
#include "os/manual.h"
#include "os/net/tls.h"

static int completion_command(int argument_count, char **arguments)
{
    const struct option_table table = {
        .usage = "coracle completion bash|zsh|fish",
        .description = "Prints a shell completion script for commands and flags. The packages already install it.\n",
        .examples = "  source <(coracle completion bash)    # in ~/.bashrc\n"
                    "  source <(coracle completion zsh)     # in ~/.zshrc, after compinit\n"
                    "  coracle completion fish | source     # in ~/.config/fish/config.fish\n",
        .positional_min = 1,
        .positional_max = 1,
    };
    const char *shell;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &shell, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (cli_print_completion(shell, COMPLETION_BASH, COMPLETION_ZSH, COMPLETION_FISH)) return CLI_OK;
    return cli_fail(CLI_USAGE, "completion: unsupported shell \"%s\"; use bash, zsh or fish", shell);
}

static int version_command(int argument_count, char **arguments);
static int help_command(int argument_count, char **arguments);

static const char rarely_needed[] = "Rarely needed";
/* The top-level commands. An entry with an empty name is a group heading in the help. The last group is shown only by
   `coracle help --all`. An entry that has only a name is a client command, such as `put`, which is looked up in
   cli/call_table.c. */
static const struct cli_subcommand commands[] = {
    {"", NULL, "Run"},
    {"serve", serve_command, "run one node (the default if there are only flags)"},
    {"cluster", cluster_command, "create and run a local cluster: init, up, kill, cut, start, down, status"},
    {"cert", cert_command, "create and inspect TLS certificates: init, node, client, show"},
    {"etcd", etcd_command, "run one node with etcd's flags, as a drop-in replacement for etcd"},
    {"", NULL, "Keys"},
    {.name = "put"},
    {.name = "get"},
    {.name = "del"},
    {.name = "txn"},
    {.name = "watch"},
    {.name = "lease"},
    {.name = "lock"},
    {.name = "elect"},
    {"", NULL, "Configuration"},
    {.name = "import"},
    {.name = "export"},
    {.name = "env"},
    {.name = "edit"},
    {.name = "register"},
    {"", NULL, "History"},
    {.name = "history"},
    {.name = "undo"},
    {"", NULL, "Cluster"},
    {.name = "status"},
    {.name = "doctor"},
    {.name = "top"},
    {.name = "usage"},
    {.name = "quota"},
    {.name = "member"},
    {.name = "alarm"},
    {"", NULL, "Users"},
    {.name = "user"},
    {.name = "role"},
    {.name = "auth"},
    {.name = "provision"},
    {"", NULL, "Backups"},
    {.name = "backup"},
    {"archive", archive_command, "back up continuously to a directory or S3, and check such an archive"},
    {"restore", restore_command, "restore a node from a backup, an archive or etcd's data"},
    {"recover", recover_command, "continue with one member's data after the quorum is lost"},
    {.name = "mirror"},
    {.name = "compare"},
    {"", NULL, "Tools"},
    {"bench", bench_command, "measure throughput and latency"},
    {"", NULL, rarely_needed},
    {.name = "compact"},
    {.name = "move-leader"},
    {.name = "hashkv"},
    {.name = "upgrade"},
    {"k8s", k8s_command, "the Helm chart's steps: scale, restore, prepare, chown"},
    {"debug", debug_command, "dump a WAL segment, a snapshot or a state file as text"},
    {"etcdctl", etcdctl_command, "run etcdctl's commands, for existing scripts"},
    {"etcdutl", etcdutl_command, "run etcdutl's commands, for existing scripts"},
    {"connection", connection_command, "describe the connection flags: endpoints, authentication and TLS"},
    {"completion", completion_command, "print a shell completion script"},
    {"version", version_command, "print the version"},
    {"help", help_command, "show the list of commands, or a command's help: help COMMAND"},
};

static const struct cli_subcommand *find_top_level_command(const char *name)
{
    for (size_t i = 0; i < ARRAY_COUNT(commands); i++) {
        if (commands[i].name[0] != '\0' && strcmp(commands[i].name, name) == 0) return &commands[i];
    }
    return NULL;
}

/* Hints for etcdctl commands that `coracle` has under another name, or doesn't need. */
static const struct {
    const char *name, *instead;
} elsewhere[] = {
    {"endpoint", "use `coracle status`, or `coracle etcdctl endpoint`"},
    {"make-mirror", "use `coracle mirror`, or `coracle etcdctl make-mirror`"},
    {"compaction", "use `coracle compact`"},
    {"defrag", "Coracle needs no defragmentation"},
    {"snapshot", "use `coracle backup` to save or check a backup, and `coracle restore` to restore it"},
};

static int fail_unknown_command(const char *name)
{
    for (size_t i = 0; i < ARRAY_COUNT(elsewhere); i++) {
        if (strcmp(elsewhere[i].name, name) != 0) continue;
        return cli_fail(CLI_USAGE, "unknown command \"%s\"; %s", name, elsewhere[i].instead);
    }
    struct nearest nearest = nearest_to(name, strlen(name));
    for (size_t i = 0; i < ARRAY_COUNT(commands); i++) {
        if (commands[i].name[0] != '\0') nearest_consider(&nearest, commands[i].name, commands[i].name);
    }
    if (nearest.best != NULL) {
        return cli_fail(CLI_USAGE, "unknown command \"%s\"; did you mean \"%s\"?", name, nearest.best);
    }
    return cli_fail(CLI_USAGE, "unknown command \"%s\"; see `coracle help`", name);
}

static int version_command(int argument_count, char **arguments)
{
    bool json = false;
    const struct option_row rows[] = {
        OPT_SWITCH("json", &json, "Print the output as JSON."),
    };
    const struct option_table table = {
        .usage = "coracle version [flags]",
        .description =
            "Prints Coracle's version, and two earlier releases: the oldest from which a rolling upgrade works,\n"
            "and the oldest from which you can upgrade with all nodes stopped. `coracle --version` prints only\n"
            "the first line.\n",
        OPTION_ROWS(rows),
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    struct buffer out = {0};
    (json ? json_append_format : buffer_append_format)(
        &out,
        json ? "{'coracle': %s, 'oldest_rolling_upgrade': %s, 'oldest_upgrade': %s}\n"
             : "coracle %s\nrolling upgrade from: %s or later\nupgrade with all nodes stopped from: %s or later\n",
        version_string(), version_oldest_rolling_release(), RELEASE_OLDEST_STORED);
    cli_print_and_free(&out);
    return CLI_OK;
}

/* Runs the command words[0], with the remaining words as its arguments. */
static int run_top_level_command(int word_count, char **words)
{
    const struct cli_subcommand *command = find_top_level_command(words[0]);
    if (command == NULL) return fail_unknown_command(words[0]);
    if (command->run == NULL) return call_command(command->name, word_count - 1, words + 1);
    return command->run(word_count - 1, words + 1);
}

static int help_command(int argument_count, char **arguments)
{
    char help_flag[] = "--help";
    if (argument_count > 0 && arguments[0][0] != '-') {
        bool has_parts = argument_count > 1 && arguments[1][0] != '-';
        char *words[] = {arguments[0], has_parts ? arguments[1] : help_flag, help_flag};
        return run_top_level_command(has_parts ? 3 : 2, words);
    }
    bool all = argument_count > 0 && strcmp(arguments[0], "--all") == 0;
    puts("Usage: coracle COMMAND [arguments]\n\n"
         "Coracle is a replicated, strongly consistent key-value store for data that fits into memory.");
    for (size_t i = 0; i < ARRAY_COUNT(commands) && (all || commands[i].summary != rarely_needed); i++) {
        if (commands[i].name[0] != '\0') {
            const char *summary = commands[i].run != NULL ? commands[i].summary : call_summary(commands[i].name);
            printf("  %-13s%s\n", commands[i].name, summary);
        } else {
            printf("\n%s:\n", commands[i].summary);
        }
    }
    printf("\nDetails: coracle COMMAND --help%s\n\n", all ? "" : "; rarely needed commands: coracle help --all");
    puts(CLI_EXIT_TEXT "\n"
                       "The manual is the directory docs/ in /usr/share/doc/coracle (package, image), in\n"
                       "/usr/local/share/doc/coracle (meson install), in the tar file, and in the source.\n\n"
                       "Quick start:\n"
                       "  coracle cluster init && coracle cluster up --detach\n"
                       "  coracle put message hello\n"
                       "  coracle cluster kill leader\n"
                       "  coracle get message\n"
                       "  coracle cluster down");
    return CLI_OK;
}

/* Returns the command's name if the user put it after flags, as etcdctl allows; otherwise NULL. A word that follows a
   flag without "=" isn't considered, since it might be that flag's value. */
static const char *find_late_command(int argument_count, char **arguments)
{
    for (int i = 2; i < argument_count && strcmp(arguments[i], "--") != 0; i++) {
        bool may_be_value = arguments[i - 1][0] == '-' && strchr(arguments[i - 1], '=') == NULL;
        if (!may_be_value && find_top_level_command(arguments[i]) != NULL) return arguments[i];
    }
    return NULL;
}

static int dispatch_arguments(int argument_count, char **arguments)
{
    const char *slash = strrchr(arguments[0], '/'), *name = slash != NULL ? slash + 1 : arguments[0];
    if (strcmp(name, "etcdctl") == 0) return etcdctl_command(argument_count - 1, arguments + 1);
    if (strcmp(name, "etcdutl") == 0) return etcdutl_command(argument_count - 1, arguments + 1);
    if (strcmp(name, "etcd") == 0) {
        os_prefer_huge_pages(arguments);
        return etcd_command(argument_count - 1, arguments + 1);
    }
    if (argument_count < 2) {
        help_command(0, NULL);
        return CLI_USAGE;
    }
    const char *first = arguments[1];
    if (strcmp(first, "--help") == 0 || strcmp(first, "-h") == 0) return help_command(0, NULL);
    if (strcmp(first, "--version") == 0) {
        printf("coracle %s\n", version_string());
        return CLI_OK;
    }
    const char *late = first[0] == '-' ? find_late_command(argument_count, arguments) : NULL;
    if (late != NULL) {
        return cli_fail(CLI_USAGE, "the command must come before its flags: coracle %s … %.*s%s", late,
                        (int)strcspn(first, "="), first, strchr(first, '=') != NULL ? "=…" : " …");
    }
    bool serves = strncmp(first, "--", 2) == 0 || strcmp(first, "serve") == 0 || strcmp(first, "etcd") == 0;
    if (serves) os_prefer_huge_pages(arguments);
    if (strncmp(first, "--", 2) == 0) return serve_command(argument_count - 1, arguments + 1);
    return run_top_level_command(argument_count - 1, arguments + 1);
}

int main(int argument_count, char **arguments)
{
    /* Open /dev/null for each of stdin, stdout and stderr that is closed. Otherwise a file or socket opened later would
       get that descriptor, and output would be written into it. */
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) != fd) _exit(CLI_FAILED);
    }
    terminal_protect();
    char *executable = cli_executable_path();
    os_manual_locate(executable);
    mem_free(executable);
    /* Most commands hold a password or a key. A node decides again, once it has read its settings. */
    const char *core_dumps = getenv("CORACLE_CORE_DUMPS");
    os_allow_core_dumps(core_dumps != NULL && strcmp(core_dumps, "true") == 0);
    uint32_t seed;
    /* With seed 0, the JSON library (jansson) seeds itself from /dev/urandom. */
    if (getrandom(&seed, sizeof seed, GRND_NONBLOCK) != sizeof seed) seed = 0;
    json_parse_init(seed);
    os_tls_prepare();
    int exit_code = dispatch_arguments(argument_count, options_copy_command_line(argument_count, arguments));
    if (!cli_flush() && exit_code == CLI_OK) exit_code = CLI_FAILED;
    terminal_locate_pages();
    if (os_loop_has_abandoned_work()) _exit(exit_code); /* a lookup can hang for minutes */
    return exit_code;
}
