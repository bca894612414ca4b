/*
 * import.c - `coracle import`: reads a directory or a dump, prints how the keys differ from it, asks for confirmation,
 * and writes the difference.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/config/import_print.h"
#include "cli/config/import_source.h"
#include "cli/confirm.h"
#include "cli/keys/undo_quota.h"
#include "cli/progress.h"
#include "dump/ignored_keys.h"
#include "dump/import_since.h"
#include "dump/import_write.h"
#include "dump/settings.h"
#include "plan/kubernetes_keys.h"
#include "store/store_record.h"

#define UNCHANGED "nothing was changed"
/* With --in-batches, a larger change isn't tried as one request. This is the default of --max-request-bytes. */
#define REQUEST_BYTES_DEFAULT (1536u * 1024)

static struct {
    const char *from;
    uint64_t unchanged_since; /* 0 without the flag */
    bool deletes, allows_all_keys, all_files, expands, in_batches, diff, dry_run, yes;
} flags;

struct import_command {
    struct call_run *run;
    bool reads_stdin, shows_values;
    struct dump source;
    struct import_plan plan;
};

/* Prints an error about one key, and returns its exit code. */
static int import_reject_key(const struct import_command *import, enum error error, const char *before,
                             struct bytes key, const char *after)
{
    struct buffer name = {0};
    buffer_append_quoted(&name, key);
    int exit_code =
        cli_fail_with(import->run->remote.json, error, UNCHANGED ": %s%s%s", before, buffer_string(&name), after);
    buffer_free(&name);
    return exit_code;
}

/* ---- the source ---- */

/* The prefix of all keys counts, too. */
static bool ends_with_slash(const char *text)
{
    return text[0] == '\0' || strchr(text, '\0')[-1] == '/';
}

static void import_check_arguments(struct import_command *import)
{
    struct call_run *run = import->run;
    size_t source_count = run->argument_count - 1, dump_count = 0;
    for (size_t i = 0; i < source_count; i++) {
        bool is_stdin = strcmp(run->arguments[i], "-") == 0;
        if (is_stdin && import->reads_stdin) call_reject(run, CTL_BAD_ARGUMENTS, "only one SOURCE can be stdin");
        import->reads_stdin |= is_stdin;
        dump_count += import_source_kind_of(run->arguments[i], flags.expands) == IMPORT_SOURCE_DUMP;
        call_check_path(run, "SOURCE", run->arguments[i]);
    }

    const char *prefix = run->arguments[source_count];
    call_check_prefix(run, prefix, flags.allows_all_keys);
    if (!ends_with_slash(prefix) && dump_count < source_count) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "PREFIX must end in /, since the names of files or settings are appended to it");
    } else if (!ends_with_slash(prefix) && flags.deletes) {
        call_reject(run, CTL_BAD_ARGUMENTS, "with --delete, PREFIX must end in /, or app would also cover app2/");
    } else if (flags.from != NULL && dump_count == 0) {
        call_reject(run, CTL_BAD_ARGUMENTS,
                    "--from is for the keys of a dump. To import a part of a directory, give "
                    "its subdirectory as SOURCE");
    } else if (flags.from != NULL && ends_with_slash(flags.from) != ends_with_slash(prefix)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "either both --from and PREFIX must end in /, or neither");
    }
}

/* Returns an exit code, and prints its error. */
static int import_read_source(struct import_command *import)
{
    struct import_source_options options = {.paths = import->run->arguments,
                                            .path_count = import->run->argument_count - 1,
                                            .prefix = import->plan.changes.prefix,
                                            .from = flags.from,
                                            .deletes = flags.deletes,
                                            .takes_all_files = flags.all_files,
                                            .expands = flags.expands};
    struct buffer problem = {0};
    bool good = import_source_read(&options, &import->source, &problem);
    if (!good) cli_fail_with(import->run->remote.json, ERR_BAD_REQUEST, "%s", buffer_string(&problem));
    buffer_free(&problem);
    return good ? CLI_OK : CLI_USAGE;
}

/* ---- writing. Each of these functions returns an exit code, and prints its error. ---- */

static int import_check_values(const struct import_command *import)
{
    const struct key_step *unfit = import_plan_find_unfit_step(&import->plan, import->run->session);
    if (unfit == NULL) return CLI_OK;
    if (unfit->key.size > STORE_KEY_BYTES_MAX)
        return import_reject_key(import, ERR_KEY_TOO_LARGE, "the key ", unfit->key, " is longer than 64 KiB");
    return import_reject_key(import, ERR_TOO_LARGE, "the value of ", unfit->key,
                             " doesn't fit into a request, even with --in-batches. Remove it from the source, or "
                             "raise the server's --max-request-bytes, which is 1.5 MiB by default");
}

static int import_reject_size(const struct import_command *import)
{
    const struct import_plan *plan = &import->plan;
    const struct session *session = import->run->session;
    char size[CLI_SIZE_TEXT_BYTES], reason[ERROR_TEXT_BYTES];
    text_format(reason, sizeof reason, "%s",
                session_error(session) != ERR_OK ? session_error_text(session) : "no cluster accepts more than 64 MiB");
    int exit_code = import_check_values(import);
    if (exit_code != CLI_OK) return exit_code;

    return cli_fail_with(import->run->remote.json, ERR_TOO_LARGE,
                         UNCHANGED ": this change of %zu key%s and %s doesn't fit into one request (%s). Add "
                                   "--in-batches to write it as several revisions. The server's --max-request-bytes "
                                   "allows 1.5 MiB by default; docs/reference/limits.md has the limits on keys",
                         plan->changes.count, cli_plural(plan->changes.count),
                         cli_size((int64_t)import_plan_bytes(plan), size), reason);
}

static int import_fail_other_cluster(const struct import_command *import)
{
    return cli_fail_with(import->run->remote.json, ERR_WRONG_CLUSTER,
                         "%s belongs to another cluster than the plan was made for, and may now have some of the keys. "
                         "Give --endpoints the addresses of only one cluster",
                         session_endpoint(import->run->session));
}

static void import_print_result(struct import_command *import)
{
    if (!import->run->remote.json) {
        import_print_outcome(&import->plan);
        return;
    }
    key_plan_sort_by_key(&import->plan.changes);
    import_print_json(&import->plan, import->shows_values);
}

static int import_write_batches(struct import_command *import)
{
    struct call_run *run = import->run;
    struct key_plan *changes = &import->plan.changes;
    key_plan_sort_for_writing(changes);
    bool is_permitted = key_plan_run(changes, run->session, true);
    bool good = is_permitted && key_plan_run(changes, run->session, false);
    if (good || (is_permitted && !run->remote.json)) import_print_result(import);

    if (!good && changes->stop == UNDO_STOP_OTHER_CLUSTER) return import_fail_other_cluster(import);
    if (!good) return remote_fail(run->session, is_permitted ? "the import isn't finished; run it again" : UNCHANGED);
    if (key_plan_change_count(changes) == changes->count) return CLI_OK;
    return cli_fail(changes->has_conflict ? CLI_CONFLICT : CLI_FAILED,
                    "some keys were skipped, so they differ from the source");
}

/* Prints the result, and what is known about changes just before it. */
static int import_report_write(struct import_command *import, enum import_outcome outcome)
{
    struct import_plan *plan = &import->plan;
    plan->changes.done = plan->changes.count;
    import_print_result(import);

    if (outcome == IMPORT_UNVERIFIED) {
        char why[SESSION_EXPLANATION_BYTES];
        fprintf(stderr, "Warning: can't check whether another client changed a key just before the import: %s.\n",
                session_explain_error(import->run->session, NULL, why));
    }
    if (outcome != IMPORT_OVERTAKEN) return CLI_OK;

    struct buffer name = {0};
    buffer_append_quoted(&name, plan->conflict_key);
    cli_fail(CLI_CONFLICT,
             "the import was written, but another client had just %s %s. `coracle get --rev=%" PRId64
             "` shows the keys before the import, and --dry-run shows how they differ from the source now",
             plan->conflict_is_deletion ? "deleted" : "written", buffer_string(&name), plan->written_revision - 1);
    buffer_free(&name);
    return CLI_CONFLICT;
}

static int import_reject_conflict(const struct import_command *import, const char *rest)
{
    const struct import_plan *plan = &import->plan;
    import_reject_key(import, ERR_PRECONDITION,
                      plan->conflict_is_deletion ? "another client has deleted " : "another client has written ",
                      plan->conflict_key, rest);
    return CLI_CONFLICT;
}

static int import_write(struct import_command *import)
{
    struct call_run *run = import->run;
    struct import_plan *plan = &import->plan;
    bool skips_attempt = flags.in_batches && import_plan_bytes(plan) > REQUEST_BYTES_DEFAULT;
    enum import_outcome outcome = skips_attempt ? IMPORT_TOO_LARGE : import_plan_write(plan, run->session);
    if (outcome == IMPORT_TOO_LARGE && flags.in_batches && import_plan_is_current(plan, run->session, &outcome))
        return import_write_batches(import);

    switch (outcome) {
    case IMPORT_WRITTEN:
    case IMPORT_OVERTAKEN:
    case IMPORT_UNVERIFIED:
        return import_report_write(import, outcome);
    case IMPORT_TOO_LARGE:
        return import_reject_size(import);
    case IMPORT_CONFLICT:
        return import_reject_conflict(import, " since the plan was made. Run the command again to get a new plan");
    case IMPORT_BUSY:
        return cli_fail_with(run->remote.json, ERR_PRECONDITION,
                             UNCHANGED ": other clients keep writing keys with a lease below PREFIX. Run the command "
                                       "again, or choose a prefix without those keys");
    case IMPORT_UNKNOWN:
        return cli_fail_with(run->remote.json, ERR_TIMEOUT,
                             "a response was lost, so the change was written either completely or not at all. Run the "
                             "command again: its plan shows what still differs");
    case IMPORT_OTHER_CLUSTER:
        return import_fail_other_cluster(import);
    case IMPORT_REQUEST_FAILED:
        break;
    }
    return remote_fail(run->session, UNCHANGED);
}

/* ---- the plan ---- */

static int import_check_keys(const struct import_command *import)
{
    const struct import_plan *plan = &import->plan;
    if (plan->kubernetes_key.size > 0) {
        return import_reject_key(import, ERR_BAD_REQUEST, "", plan->kubernetes_key,
                                 " belongs to Kubernetes, whose objects only its API server may write. Use kubectl, or "
                                 "`coracle undo` to bring back deleted objects. Kubernetes is recognized by its "
                                 "object in a key that ends with /" KUBERNETES_SYSTEM_NAMESPACE
                                 "; if that is your own copy, use `coracle txn`");
    }
    for (size_t i = 0; i < plan->changes.count; i++) {
        if (plan->changes.steps[i].action != UNDO_LEASE_HELD) continue;
        return import_reject_key(import, ERR_PRECONDITION, "the source has the key ", plan->changes.steps[i].key,
                                 ", but in the cluster it has a lease, so it belongs to a running program. Remove it "
                                 "from the source, or delete it from the cluster");
    }
    return CLI_OK;
}

static int import_check_ignored_files(const struct import_command *import)
{
    const struct key_plan *changes = &import->plan.changes;
    struct dump deleted = {0};
    for (size_t i = 0; i < changes->count && import->source.omission_count > 0; i++) {
        if (changes->steps[i].action == UNDO_DELETE) dump_add(&deleted, changes->steps[i].key, bytes_of(NULL, 0));
    }

    int exit_code = CLI_OK;
    struct buffer path = {0}, rest = {0};
    const struct dump_entry *entry = ignored_keys_find(&import->source, &deleted, flags.expands, &path);
    if (entry != NULL) {
        buffer_append_string(&rest, ", which belongs to ");
        buffer_append_quoted(&rest, buffer_bytes(&path));
        buffer_append_string(&rest, ". That exists, but Git ignores it. To import such files, add --all-files. If the "
                                    "key should go, remove it with `coracle del`");
        exit_code =
            import_reject_key(import, ERR_BAD_REQUEST, "--delete would remove ", entry->key, buffer_string(&rest));
    }
    buffer_free(&path);
    buffer_free(&rest);
    dump_free(&deleted);
    return exit_code;
}

static int import_check_unchanged(struct import_command *import)
{
    struct call_run *run = import->run;
    store_revision since = (store_revision)flags.unchanged_since;
    if (since == 0) return CLI_OK;

    enum import_since result = import_since_check(&import->plan, run->session, since);
    if (result == IMPORT_SINCE_UNCHANGED) return CLI_OK;
    if (result == IMPORT_SINCE_FAILED) return remote_fail(run->session, UNCHANGED);

    const char *advice = "Review the plan again, and give its revision to --if-unchanged-since";
    if (result == IMPORT_SINCE_CHANGED) {
        char rest[ERROR_TEXT_BYTES];
        text_format(rest, sizeof rest, " since revision %" PRId64 ". %s", since, advice);
        return import_reject_conflict(import, rest);
    }
    cli_fail_with(run->remote.json, ERR_PRECONDITION, UNCHANGED ": revision %" PRId64 " %s. %s", since,
                  result == IMPORT_SINCE_COMPACTED
                      ? "has been compacted, so the changes since then are unknown"
                      : "is in the future, so it is from another cluster, or from before a restore",
                  advice);
    return CLI_CONFLICT;
}

/* One transaction is rejected as a whole if it exceeds a limit. A preview and batches must find that out beforehand. */
static int import_check_limits(const struct import_command *import)
{
    struct call_run *run = import->run;
    if (!flags.dry_run && !flags.in_batches) return CLI_OK;

    int exit_code = undo_check_quotas(run, &import->plan.changes, UNCHANGED);
    if (exit_code != CLI_OK) return exit_code;
    if (flags.in_batches) return import_check_values(import);

    enum import_outcome outcome = import_plan_rehearse(&import->plan, run->session);
    if (outcome == IMPORT_REQUEST_FAILED) return remote_fail(run->session, UNCHANGED);
    return outcome == IMPORT_TOO_LARGE ? import_reject_size(import) : CLI_OK;
}

static int import_confirm(const struct import_command *import)
{
    const struct remote_options *remote = &import->run->remote;
    if (flags.yes) return CLI_OK;
    if (remote->json) return cli_confirm(remote, NULL, UNCHANGED);
    if (!import->reads_stdin) return cli_confirm(remote, stdin, UNCHANGED);

    FILE *terminal = isatty(STDERR_FILENO) ? fopen("/dev/tty", "re") : NULL;
    int exit_code = cli_confirm(remote, terminal, UNCHANGED);
    if (terminal != NULL) fclose(terminal);
    return exit_code;
}

static int import_plan_and_write(struct import_command *import)
{
    struct call_run *run = import->run;
    struct import_plan *plan = &import->plan;
    if (!import_plan_build(plan, run->session, 0)) return remote_fail(run->session, UNCHANGED);
    int exit_code = import_check_keys(import);
    if (exit_code == CLI_OK) exit_code = import_check_ignored_files(import);
    if (exit_code != CLI_OK) return exit_code;

    if (!run->remote.json) {
        import_print_plan(plan, import->shows_values);
        remote_print_cluster(&run->remote);
    }
    bool differs = plan->changes.count > 0;
    if (differs && (exit_code = import_check_unchanged(import)) != CLI_OK) return exit_code;
    if (differs && (exit_code = import_check_limits(import)) != CLI_OK) return exit_code;
    if (differs && !flags.dry_run && (exit_code = import_confirm(import)) == CLI_OK) return import_write(import);

    if (run->remote.json) import_print_json(plan, import->shows_values);
    return exit_code;
}

static int run_import(struct call_run *run)
{
    bool shows_values = flags.diff || (!run->remote.json && isatty(STDOUT_FILENO));
    struct import_command import = {
        .run = run,
        .shows_values = shows_values,
        .plan = {.changes = {.prefix = bytes_of_string(run->arguments[run->argument_count - 1]),
                             .observer = cli_observer(),
                             .keeps_present_values = shows_values},
                 .source = &import.source,
                 .deletes = flags.deletes},
    };

    import_check_arguments(&import);
    if (call_connect(run, false) && (run->exit_code = import_read_source(&import)) == CLI_OK)
        run->exit_code = import_plan_and_write(&import);

    import_plan_free(&import.plan);
    dump_free(&import.source);
    return run->exit_code;
}

static const struct option_row import_flag_rows[] = {
    OPT_SWITCH("delete", &flags.deletes, "Also delete the keys below PREFIX that no SOURCE has."),
    OPT_SWITCH("expand", &flags.expands,
               "Make a key of each setting in the files whose names end in " SETTINGS_ENDINGS_TEXT "."),
    OPT_SWITCH("all-files", &flags.all_files,
               "Also import the files that Git ignores, Git's own files except .git, and those of editors and file "
               "managers."),
    OPT_TEXT("from", &flags.from, "OLD", "In the keys of a JSON SOURCE, replace the prefix OLD with PREFIX."),
    CALL_ALL_KEYS_ROW(&flags.allows_all_keys),
    OPT_SWITCH("diff", &flags.diff, "Show how the values change, even if the output isn't a terminal."),
    OPT_SWITCH(
        "in-batches", &flags.in_batches,
        "If the change doesn't fit into one request, write it as several revisions. Readers may then see a partial "
        "import. A key that another client writes meanwhile is skipped. After an interruption, run the command "
        "again."),
    OPT_NUMBER("if-unchanged-since", &flags.unchanged_since, "REVISION",
               "Write nothing, and exit with 5, if a key without a lease below PREFIX was put or deleted after this "
               "revision, which a plan shows. An import that has nothing to change succeeds anyway.",
               .low = 1, .high = INT64_MAX),
    OPT_SWITCH("dry-run", &flags.dry_run, "Only print what would change, and check that it fits."),
    OPT_SWITCH("yes", &flags.yes, "Don't prompt for confirmation."),
};

const struct call import_calls[] = {
    {.usage = "import SOURCE... PREFIX",
     .most = SIZE_MAX,
     .summary = "write directories or files below a prefix, as one revision",
     .description =
         "Prints how the keys below PREFIX differ from SOURCE, and writes the difference after confirmation.\n"
         "The whole change is one revision. If another client has put or deleted a key below PREFIX since the\n"
         "comparison, nothing is written, and the exit code is 5. The command also works with an etcd.\n\n"
         "SOURCE is a directory, a JSON file, or - for JSON on stdin. Each file of a directory becomes a\n"
         "value, and its path is appended to PREFIX. The JSON comes from `coracle export`,\n"
         "`etcdctl get -w json` or `consul kv export`, and its keys must begin with PREFIX.\n\n"
         "With --expand, each setting of a .env, JSON, YAML or .properties file becomes a key, so that\n"
         "`db: {host: x}` gives db/host. The settings of a file that is SOURCE go directly below PREFIX. In a\n"
         "directory, they go below the file's path without its extension. Scalars keep their text, and a list\n"
         "becomes JSON. Nothing is interpolated: ${HOST} is stored as it is written.\n"
         "A SOURCE such as .env.local is a .env file, too. In a directory, such a file stays whole.\n\n"
         "Several sources are layers: if two have the same key, the later one wins. Each must have a key.\n"
         "A layer can't remove settings, and must spell a name like the layers before it, with dots or nested.\n\n"
         "The command leaves out untracked files that Git ignores, unless SOURCE itself is ignored. It also\n"
         "leaves out Git's own files, and what Vim, Emacs, Finder and Explorer leave behind. The plan names\n"
         "them. In a work tree, the command runs `git`, and rejects a submodule that isn't checked out.\n\n"
         "On a terminal, the command prints a diff of the values. Elsewhere it prints only the keys, so that\n"
         "no secret gets into a log.\n\n"
         "Keys with a lease belong to a running program, and are never copied, overwritten or deleted. The\n"
         "command rejects an import that would change Kubernetes objects, because only the API server may\n"
         "write them.\n",
     .examples = "  coracle import ./config app/ --delete\n"
                 "  coracle import ./config app/ --delete --dry-run\n"
                 "  coracle import ./config app/ --delete --if-unchanged-since=42 --yes\n"
                 "  coracle import .env app/ --expand\n"
                 "  coracle import defaults prod shop/ --delete\n"
                 "  coracle export app/ | coracle import - copy/ --from=app/\n"
                 "  consul kv export app/ | coracle import - app/ --yes\n",
     .flags = CALL_FLAGS(import_flag_rows),
     .takes_empty_prefix = true,
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_import},
    {0},
};
