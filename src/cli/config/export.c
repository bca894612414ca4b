/* export.c - `coracle export`: writes the keys below a prefix as JSON, or as files. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "cli/call.h"
#include "cli/cli.h"
#include "cli/config/export_watch.h"
#include "cli/keys/history_query.h"
#include "cli/keys/key_requests.h"
#include "cli/progress.h"
#include "dump/export_json.h"
#include "dump/file_tree.h"
#include "dump/new_directory.h"
#include "os/accounts.h"

static const char *at_time, *mode_text, *owner_text, *check_command;
static uint64_t revision;
static bool watches, includes_leased, allows_all_keys;
static struct history_archive archive;

static mode_t read_file_mode(struct call_run *run, struct file_owner owner)
{
    bool is_for_group = owner.user == FILE_OWNER_UNCHANGED && owner.group != FILE_OWNER_UNCHANGED;
    if (mode_text == NULL) return FILE_TREE_PRIVATE | (is_for_group ? S_IRGRP : 0);
    unsigned long mode = strtoul(mode_text, NULL, 8);
    if (mode_text[strspn(mode_text, "01234567")] != '\0' || mode > ACCESSPERMS || (mode & S_IRUSR) == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--mode: invalid mode \"%s\"; use an octal mode from 0400 to 0777, such as 0644", mode_text);
    }
    if (is_for_group && (mode & S_IRGRP) == 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "with --mode=%s, the group of --owner can't read the files; use 0640",
                    mode_text);
    return (mode_t)mode;
}

static struct file_owner read_owner(struct call_run *run)
{
    struct file_owner owner = {FILE_OWNER_UNCHANGED, FILE_OWNER_UNCHANGED};
    struct buffer problem = {0};
    if (owner_text != NULL && !os_accounts_parse_owner(owner_text, &owner.user, &owner.group, &problem))
        call_reject(run, CTL_BAD_ARGUMENTS, "--owner: %s", buffer_string(&problem));
    buffer_free(&problem);
    return owner;
}

static void check_export_flags(struct call_run *run, const char *prefix, const char *directory)
{
    call_check_prefix(run, prefix, allows_all_keys);
    if (directory != NULL) call_check_path(run, "DIRECTORY", directory);
    if (at_time != NULL && revision != 0) call_reject(run, CTL_BAD_ARGUMENTS, "--at and --rev are mutually exclusive");
    if (archive.location == NULL && archive.timeline != 0)
        call_reject(run, CTL_BAD_ARGUMENTS, "--timeline needs --archive");
    if (!call_prints_text(run))
        call_reject(run, CTL_BAD_ARGUMENTS, "an export has its own JSON format; omit --write-out");
    if (run->child != NULL && !watches) {
        call_reject(run, CTL_BAD_ARGUMENTS, "unexpected argument \"%s\"; a COMMAND needs --watch", run->child[0]);
    }
    if (watches && (at_time != NULL || revision != 0 || archive.location != NULL))
        call_reject(run, CTL_BAD_ARGUMENTS, "--watch follows the cluster, so omit --rev, --at and --archive");
    if (!watches && (owner_text != NULL || check_command != NULL))
        call_reject(run, CTL_BAD_ARGUMENTS, "--%s needs --watch", owner_text != NULL ? "owner" : "check-command");
    if (!watches && includes_leased)
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--leased needs --watch; to list such keys once, use `coracle get --prefix`");
    if (directory == NULL && watches) call_reject(run, CTL_BAD_ARGUMENTS, "--watch needs a DIRECTORY");
    if (directory == NULL && mode_text != NULL) call_reject(run, CTL_BAD_ARGUMENTS, "--mode needs a DIRECTORY");
    const char *extension = directory != NULL ? strrchr(directory, '.') : NULL;
    if (extension != NULL && strcmp(extension, ".json") == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "the second argument is a DIRECTORY. To save JSON, redirect the output with >. If you do want a "
                    "directory with this name, end it with a slash");
    }
    if (directory != NULL && prefix[0] != '\0' && prefix[strlen(prefix) - 1] != '/') {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "with a DIRECTORY, PREFIX must end in \"/\", since the rest of each key becomes a path");
    }
}

/* Sets the source's archive and revision from the flags. On failure, prints the error and returns false. */
static bool choose_export_state(struct call_run *run, struct export_source *source, struct archive_state **state)
{
    source->revision = (store_revision)revision;
    if (archive.location != NULL) {
        *state = history_load_archive(run, &archive, at_time, source->revision, source->prefix);
        if (*state == NULL) return false;
        source->archived = archive_state_keys(*state);
        source->revision = archive_state_point(*state).revision;
        os_loop_catch_signals(session_loop(run->session)); /* no request will run the loop */
    } else if (at_time != NULL) {
        const Coracle__HistoryPage *page =
            history_query_at(run, source->prefix.size > 0 ? source->prefix : bytes_of("", 1), at_time);
        if (page == NULL) return false;
        source->revision = page->revision;
    }
    return true;
}

static int fail_export(struct call_run *run, enum export_outcome outcome, struct export_result *result)
{
    if (outcome == EXPORT_READ_FAILED) return call_fail(run);
    if (outcome == EXPORT_EMPTY || run->remote.json) {
        enum error error = outcome == EXPORT_EMPTY          ? ERR_NOT_FOUND
                           : outcome == EXPORT_WRITE_FAILED ? ERR_IO
                                                            : ERR_PRECONDITION;
        return cli_print_failure(run->remote.json, error, NULL, buffer_string(&result->problem));
    }
    buffer_append_byte(&result->problem, '\n');
    cli_print_error(buffer_bytes(&result->problem));
    return CLI_FAILED;
}

static int run_export(struct call_run *run)
{
    const char *prefix = run->arguments[0];
    const char *directory = run->argument_count > 1 && strcmp(run->arguments[1], "-") != 0 ? run->arguments[1] : NULL;
    struct file_owner owner = read_owner(run);
    mode_t file_mode = read_file_mode(run, owner);
    struct export_watch_options watch_options = {
        .directory = directory, .file_mode = file_mode, .owner = owner, .check_command = check_command};
    check_export_flags(run, prefix, directory);
    /* An interrupted export to a directory removes its files before it exits. */
    if (!call_connect(run, directory != NULL)) return run->exit_code;

    struct export_source source = {.session = run->session,
                                   .prefix = bytes_of_string(prefix),
                                   .includes_leased = includes_leased,
                                   .observer = cli_observer()};
    if (watches) return export_watch_run(run, &source, &watch_options);
    struct archive_state *state = NULL;
    if (!choose_export_state(run, &source, &state)) return run->exit_code;

    struct export_result result = {0};
    enum export_outcome outcome = directory != NULL ? new_directory_export(directory, file_mode, &source, &result)
                                                    : export_json(&source, cli_print, &result);
    int exit_code = CLI_OK;
    if (outcome != EXPORT_OK) {
        exit_code = fail_export(run, outcome, &result);
    } else if (directory != NULL) {
        export_print_summary(run, directory, &result);
    } else if (result.leased_count > 0) {
        fprintf(stderr, "left out %" PRIu64 " key%s with a lease\n", result.leased_count,
                cli_plural(result.leased_count));
    }
    buffer_free(&result.problem);
    archive_state_free(state);
    return exit_code;
}

static const struct option_row export_flags[] = {
    OPT_SWITCH("watch", &watches, "Keep DIRECTORY/current up to date, and run COMMAND for each new state."),
    OPT_SWITCH("leased", &includes_leased,
               "With --watch, include keys with a lease, such as those of `coracle register`. A version without any "
               "never replaces one that has some."),
    OPT_TEXT("mode", &mode_text, "MODE",
             "The files' mode in octal, whatever the umask is. The default is 0600. Directories get the matching mode, "
             "such as 0755 for 0644. A DIRECTORY that the export hasn't created keeps its own mode."),
    OPT_TEXT("owner", &owner_text, "USER:GROUP",
             "With --watch, give the files to this user and group, by name or number. Either may be left out. With "
             "only a group, the default mode is 0640. DIRECTORY keeps its owner, and must let them enter."),
    OPT_TEXT("check-command", &check_command, "COMMAND",
             "With --watch, test each version with this shell command first. One that fails never becomes current."),
    REVISION_ROW("rev", &revision, "Export the state at this revision. 0 means now."),
    OPT_TEXT("at", &at_time, "TIME", "Export the state as of the start of this second: " TIMESTAMP_EXAMPLES "."),
    HISTORY_ARCHIVE_ROWS(&archive),
    CALL_ALL_KEYS_ROW(&allows_all_keys),
};

const struct call export_calls[] = {
    {.usage = "export PREFIX [DIRECTORY]",
     .child = "[-- COMMAND [ARGUMENT]...]",
     .summary = "write the keys below a prefix as JSON or as files, or keep such files up to date",
     .description =
         "Exports the keys that begin with PREFIX, all at one revision. Keys with a lease are left out,\n"
         "because they belong to a running program; the command reports how many it has left out. If there is\n"
         "no key to export, the command fails.\n\n"
         "Without DIRECTORY, prints one JSON document, with one key on each line. With DIRECTORY, which must\n"
         "be missing or empty, writes each value to a file whose path is the rest of the key. PREFIX must then\n"
         "end in \"/\". If a key can't be a path, or anything else fails, nothing is written. `coracle import`\n"
         "reads both forms.\n\n"
         "With --watch, the command keeps the files up to date until Ctrl-C. It writes each version of the\n"
         "files to a new subdirectory of DIRECTORY, and then switches the symbolic link DIRECTORY/current to\n"
         "that subdirectory, at most once a second. So a reader that resolves the link once never sees half a\n"
         "change. An old version stays for a minute. The previous one, and the last one for which COMMAND has\n"
         "succeeded, always stay. The export deletes only files that it wrote, and restores those that others\n"
         "remove. The link doesn't switch while the cluster is down, if the new version is empty, or if a key\n"
         "can't be a file. The export fails if writing fails for a minute, or if DIRECTORY is replaced. You\n"
         "can restart it with the same DIRECTORY.\n\n"
         "With --watch, COMMAND runs at the start, and after each switch of DIRECTORY/current. It should\n"
         "reload a program and exit, because the next switch waits for COMMAND. That switch then includes all\n"
         "changes made meanwhile. If COMMAND or the check fails, it is retried after 1 to 30 seconds. Both\n"
         "find their version's directory in $" EXPORT_VERSION_VARIABLE ", and neither inherits Coracle's\n"
         "credentials.\n",
     .examples = "  coracle export app/ > app.json\n"
                 "  coracle export app/ ./config\n"
                 "  coracle export app/ ./before --at=-10m\n"
                 "  coracle export app/ /run/app --watch --owner=app:app -- systemctl reload app\n",
     .own_flags = CALL_FLAGS(export_flags),
     .own_json = true,
     .takes_empty_prefix = true,
     .run = run_export},
    {0},
};
