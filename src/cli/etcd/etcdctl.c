/*
 * etcdctl.c - `coracle etcdctl`, or the binary invoked as `etcdctl`: a drop-in replacement for etcdctl 3.7. This file
 * dispatches to the commands shared with `coracle` (cli/call.h) and to those that only etcdctl has.
 *
 * Flags, ETCDCTL_ variables, exit codes and stdout match etcdctl's byte for byte; test/compat/etcd/test_etcdctl.py
 * compares the two. Messages on stderr are Coracle's own, except for those from servers.
 */
#include <stdio.h>

#include "cli/call.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/completion.h" /* generated from the scripts in completion/ */
#include "cli/etcd/etcdctl_common.h"

static const struct call own_commands[];

static const struct {
    const char *title; /* NULL continues the previous group */
    const struct call *commands;
} groups[] = {
    {"Keys", get_calls},
    {NULL, put_calls},
    {NULL, del_calls},
    {NULL, compact_calls},
    {NULL, txn_calls},
    {NULL, watch_calls},
    {"Cluster", ctl_node_calls},
    {NULL, ctl_member_calls},
    {NULL, alarm_calls},
    {"Leases, locks and elections", lease_calls},
    {NULL, lock_calls},
    {"Users", user_calls},
    {NULL, role_calls},
    {NULL, auth_calls},
    {"Others", ctl_mirror_calls},
    {NULL, own_commands},
};

static bool ctl_has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* ---- finding the command ---- */

/* Finds a command whose name begins with `path` (the words matched so far, such as "lease "), followed by `word`.
   Unless `whole` is set, `word` may be an abbreviation. Returns NULL if there is no match, or if the abbreviation is
   ambiguous. */
static const struct call *ctl_find_command(const char *path, const char *word, bool whole)
{
    const struct call *found = NULL;
    size_t at = strlen(path), size = 0;
    for (size_t i = 0; i < ARRAY_COUNT(groups); i++) {
        for (const struct call *command = groups[i].commands; command->usage != NULL; command++) {
            const char *name = call_usage(command, true);
            if (!ctl_has_prefix(name, path) || !ctl_has_prefix(name + at, word)) continue;
            size_t own_size = strcspn(name + at, " ");
            if (strlen(word) > own_size || (whole && strlen(word) < own_size)) continue;
            bool same =
                found == NULL || (own_size == size && memcmp(call_usage(found, true) + at, name + at, size) == 0);
            if (!same) return NULL;
            found = command;
            size = own_size;
        }
    }
    return found;
}

/* Prints all commands whose names begin with `path`. */
static int ctl_print_help(const char *path)
{
    struct buffer out = {0};
    buffer_append_format(
        &out,
        "Usage: etcdctl %sCOMMAND [arguments] [flags]     (or: coracle etcdctl …)\n\n"
        "The commands of etcdctl 3.7, with the same flags, output and exit codes, for existing scripts.\n"
        "`coracle help` lists Coracle's own commands, whose output is easier to read.\n",
        path);
    for (size_t i = 0; i < ARRAY_COUNT(groups); i++) {
        bool first = true;
        for (const struct call *command = groups[i].commands; command->usage != NULL; command++) {
            const char *name = call_usage(command, true);
            if (!ctl_has_prefix(name, path) || name[0] == '_') continue;
            if (first && groups[i].title != NULL) buffer_append_format(&out, "\n%s:\n", groups[i].title);
            buffer_append_format(&out, "  %-22.*s %s\n", (int)call_name_bytes(name), name, command->summary);
            first = false;
        }
    }
    if (path[0] == '\0') {
        buffer_append_string(
            &out, "\nGlobal flags. Each has an environment variable, such as ETCDCTL_WRITE_OUT for --write-out:\n");
        options_describe(ctl_common_flags().rows, ctl_common_flags().count, &out);
        buffer_append_string(&out, "\nExamples:\n"
                                   "  etcdctl endpoint health --cluster\n"
                                   "  etcdctl endpoint status --cluster -w table\n"
                                   "  etcdctl get --prefix config/ --keys-only\n"
                                   "  etcdctl snapshot save monday.snap\n");
    }
    buffer_append_string(&out,
                         "\n"
                         "Exit codes: 0 success; 1 failure; 2 a lease command failed, or the password is wrong; 3 bad\n"
                         "input; 4 unknown format or flag value; 5 interrupted; 128 usage error.\n");
    buffer_append_format(&out, "\nDetails: etcdctl %sCOMMAND --help\n", path);
    cli_print_and_free(&out);
    return CTL_OK;
}

/* ---- version and completion ---- */

static int ctl_version(struct call_run *run)
{
    (void)run;
    printf("etcdctl version: %s\nAPI version: %.*s\n", ETCD_VERSION, (int)strcspn(ETCD_VERSION, ".") + 2, ETCD_VERSION);
    return CTL_OK;
}

/* Prints a shell completion script, which calls `etcdctl __complete` for its candidates. */
static int ctl_completion(struct call_run *run)
{
    const char *shell = run->arguments[0];
    if (cli_print_completion(shell, COMPLETION_ETCDCTL_BASH, COMPLETION_ETCDCTL_ZSH, COMPLETION_ETCDCTL_FISH))
        return CTL_OK;
    return cli_fail(CTL_FAILED, "unsupported shell \"%s\"; use bash, zsh or fish", shell);
}

static void print_flags(struct call_flags flags)
{
    for (size_t i = 0; i < flags.count; i++) {
        const struct option_row *row = &flags.rows[i];
        if (row->help != NULL) printf("--%s%s\n", row->name, row->kind == OPTION_SWITCH ? "" : "=");
    }
}

/* Prints the completion candidates that can follow the given words. */
static int ctl_complete(struct call_run *run)
{
    char path[32] = "";
    const struct call *command = NULL;
    for (char **word = run->child; word != NULL && *word != NULL && command == NULL; word++) {
        const struct call *found = (*word)[0] != '-' ? ctl_find_command(path, *word, true) : NULL;
        if (found == NULL) continue;
        size_t size = strlen(path) + strlen(*word);
        if (size == call_name_bytes(call_usage(found, true))) command = found;
        snprintf(path, sizeof path, "%.*s ", (int)size, call_usage(found, true));
    }
    size_t last_size = 0;
    const char *last = "";
    for (size_t i = 0; i < ARRAY_COUNT(groups) && command == NULL; i++) {
        for (const struct call *next = groups[i].commands; next->usage != NULL; next++) {
            const char *name = call_usage(next, true), *word = name + strlen(path);
            if (!ctl_has_prefix(name, path) || name[0] == '_') continue;
            size_t size = strcspn(word, " ");
            if (size != last_size || strncmp(word, last, size) != 0) printf("%.*s\n", (int)size, word);
            last = word;
            last_size = size;
        }
    }
    if (command != NULL) print_flags(command->flags);
    if (command != NULL) print_flags(command->ctl_flags);
    print_flags(ctl_common_flags());
    return CTL_OK;
}

static const struct call own_commands[] = {
    {.usage = "completion bash|zsh|fish", .summary = "print a shell completion script", .run = ctl_completion},
    {.usage = "__complete", .child = "[WORD]...", .summary = "print the completion candidates", .run = ctl_complete},
    {.usage = "version",
     .summary = "print the etcdctl version that this binary is compatible with",
     .run = ctl_version,
     .ignores_more = true},
    {0},
};

/* ---- arguments ---- */

static int ctl_run_command(struct call_run *run, const struct call *command, int count, char **words)
{
    if (!call_read_arguments(run, command, ctl_common_flags(), count, words)) return run->exit_code;
    int exit_code = ctl_apply_flags(run);
    return exit_code == CTL_OK ? call_execute(run) : exit_code;
}

/* Returns true if the flag's value is the next argument. The command isn't known yet, so every flag is assumed to take
   a value. The exceptions are the global boolean flags, and --cluster, which may precede a subcommand of `endpoint`. */
static bool flag_consumes_next(const char *flag)
{
    if (strchr(flag, '=') != NULL || strcmp(flag, "--help") == 0 || strcmp(flag, "-h") == 0) return false;
    if (strcmp(flag, "--cluster") == 0) return false;
    if (flag[1] != '-') return flag[2] == '\0'; /* "-w json" consumes the next argument, but "-wjson" doesn't */
    struct call_flags flags = ctl_common_flags();
    for (size_t i = 0; i < flags.count; i++) {
        const struct option_row *row = &flags.rows[i];
        bool is_meant =
            strcmp(flag + 2, row->name) == 0 || (row->second_name != NULL && strcmp(flag + 2, row->second_name) == 0);
        if (is_meant) return row->kind != OPTION_SWITCH;
    }
    return true;
}

/* Removes and returns the first argument that is neither a flag nor a flag's value. Returns NULL if there is none. */
static const char *ctl_extract_word(int *count, char **words)
{
    for (int i = 0; i < *count && strcmp(words[i], "--") != 0; i++) {
        if (words[i][0] == '-') {
            i += flag_consumes_next(words[i]);
            continue;
        }
        const char *word = words[i];
        memmove(&words[i], &words[i + 1], (size_t)(*count - i) * sizeof *words); /* including the NULL at the end */
        --*count;
        return word;
    }
    return NULL;
}

/* Finds and runs the command that the arguments name. Flags may appear before the command's name, and between the words
   of that name. */
static int find_and_run(struct call_run *run, int count, char **words)
{
    char path[32] = "", help_flag[] = "--help", *only_help[] = {help_flag, NULL};
    const char *word = ctl_extract_word(&count, words);
    bool wants_help = word != NULL && strcmp(word, "help") == 0;
    if (wants_help) word = ctl_extract_word(&count, words);
    for (; word != NULL; word = ctl_extract_word(&count, words)) {
        const struct call *command = ctl_find_command(path, word, true);
        if (command == NULL) command = ctl_find_command(path, word, false);
        if (command == NULL) {
            const char *instead = strcmp(path, "snapshot ") == 0
                                      ? "it moved to etcdutl in 3.6; see also `coracle backup` and `coracle restore`"
                                  : strcmp(word, "check") == 0 ? "use `coracle bench`"
                                                               : "see `etcdctl --help`";
            return cli_fail(CTL_FAILED, "unknown command \"%s%s\"; %s", path, word, instead);
        }
        const char *name = call_usage(command, true);
        size_t size = strlen(path) + strcspn(name + strlen(path), " ");
        if (size == call_name_bytes(name)) {
            return wants_help ? ctl_run_command(run, command, 1, only_help)
                              : ctl_run_command(run, command, count, words);
        }
        snprintf(path, sizeof path, "%.*s ", (int)size, name);
    }
    return ctl_print_help(path);
}

int etcdctl_command(int argument_count, char **arguments)
{
    struct call_run run = {.as_etcdctl = true};
    cli_fail_as_etcd();
    options_use_go_syntax();
    char **words = ctl_with_variables(&run.arena, &argument_count, arguments);
    run.exit_code = find_and_run(&run, argument_count, words);
    return call_finish(&run);
}
