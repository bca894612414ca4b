/*
 * archive_command.c - the flags and the help of `coracle archive` and `coracle archive check`.
 */
#include <unistd.h>

#include "backup/archive/archiver_service.h"
#include "base/mem.h"
#include "cli/backup/archive_check_command.h"
#include "cli/backup/archive_drill.h"
#include "cli/backup/archive_load.h"
#include "cli/backup/archive_registry.h"
#include "cli/commands.h"
#include "cli/remote.h"
#include "os/log_output.h"

/* Returns `rows`, and after them those of `unlisted` with other names, which --help doesn't show. The caller frees the
   result. */
static struct option_row *join_rows(const struct option_row *rows, size_t *count, const struct option_row *unlisted,
                                    size_t unlisted_count)
{
    struct option_row *joined = mem_alloc((*count + unlisted_count) * sizeof *joined);
    memcpy(joined, rows, *count * sizeof *joined);
    for (size_t i = 0; i < unlisted_count; i++) {
        size_t at = 0;
        while (at < *count && strcmp(joined[at].name, unlisted[i].name) != 0) at++;
        if (at < *count) continue;
        joined[(*count)++] = unlisted[i];
        joined[at].help = NULL;
    }
    return joined;
}

/* The archiver's flags are accepted and ignored: its service and the drill's share one list of flags. */
static int parse_archive_check(int argument_count, char **arguments, const struct option_row *archiver_rows,
                               size_t archiver_row_count)
{
    const char *place = NULL, *key_file = NULL;
    bool is_drill = false;
    struct remote_options remote = remote_options_default();
    const struct option_row own_rows[] = {
        OPT_SWITCH("restore", &is_drill, "Restore the newest state, and compare it with the live cluster."),
        ARCHIVE_KEY_ROW(&key_file),
        REMOTE_JSON_ROW(&remote),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
    };
    size_t row_count = ARRAY_COUNT(own_rows);
    struct option_row *rows = join_rows(own_rows, &row_count, archiver_rows, archiver_row_count);
    const struct option_table table = {
        .usage = "coracle archive check TARGET [flags]",
        .description =
            "Reads every file of an archive, and says from when to when it can be restored. Names each gap,\n"
            "and each file that is corrupt or missing. Exit code 1: there is such a file, or nothing\n"
            "can be restored.\n\n" ARCHIVE_DRILL_HELP,
        .examples = "  coracle archive check /backup/coracle\n"
                    "  coracle archive check s3://backups/coracle --restore --endpoints=10.0.0.1:7777\n",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 1,
        .environment = TARGET_HELP "\n" REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &place, NULL);
    mem_free(rows);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    return is_drill ? archive_drill(place, key_file, &remote) : archive_check_command(place, key_file, remote.json);
}

static int run_archiver(struct archiver_service_options *options, const struct remote_options *remote)
{
    struct session_options cluster;
    if (!remote_resolve(remote, &cluster)) return CLI_USAGE;

    struct archiver_outcome outcome;
    options->cluster = &cluster;
    options->logger = os_logger_new(&(struct os_logger_options){.level = LOGGER_LEVEL_INFO, .fd = STDERR_FILENO});
    archiver_service_run(options, &outcome);
    if (!outcome.must_exit) os_logger_free(options->logger);
    int exit_code = outcome.has_failed ? cli_fail(CLI_FAILED, "%s", outcome.text) : CLI_OK;
    if (outcome.must_exit) _exit(exit_code);
    return exit_code;
}

int archive_command(int argument_count, char **arguments)
{
    if (argument_count > 0 && strcmp(arguments[0], "list") == 0)
        return archive_list_command(argument_count - 1, arguments + 1);
    if (argument_count > 0 && strcmp(arguments[0], "forget") == 0)
        return archive_forget_command(argument_count - 1, arguments + 1);

    struct archiver_service_options options = {.archiver.merge_file_count = ARCHIVE_MERGED_FILES_MAX};
    struct archiver_options *archiver = &options.archiver;
    struct remote_options remote = remote_options_default();
    const char *keep = "7d,4w", *copy_every = "1d", *interval = "1s";
    const struct option_row rows[] = {
        OPT_TEXT(
            "keep", &keep, "TIME,…",
            "Keep every point in time of the first span. For each further one, keep one full copy per unit: 4w is one "
            "for each of four weeks. The units are s, m, h, d and w. Only time in which an archiver runs counts, and "
            "the newest full copy always stays."),
        OPT_TEXT("copy-every", &copy_every, "TIME",
                 "Make a full copy this often. A restore reads all changes since the last one."),
        OPT_TEXT(
            "interval", &interval, "TIME",
            "Write changes this often, from 1s to 1h. That much can be lost; all requests to the target become rarer "
            "by the same factor."),
        OPT_NUMBER(
            "new-timeline", &archiver->new_timeline, "N",
            "Let a restored cluster continue the archive of the cluster that it replaces, as timeline N. The archiver "
            "names N when it rejects the cluster.",
            .low = 2, .high = ARCHIVE_NUMBER_MAX),
        OPT_NUMBER("expire-timeline", &archiver->retention.released_timeline, "N",
                   "Let --keep apply to timelines up to N. Without this, a timeline that has ended is kept for ever.",
                   .low = 1, .high = ARCHIVE_NUMBER_MAX),
        ARCHIVE_KEY_ROW(&options.key_file),
        OPT_TEXT("metrics-file", &options.metrics_file, "PATH",
                 "Write metrics to this file each second, for the textfile collector of Prometheus's node exporter."),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
    };
    if (argument_count > 0 && strcmp(arguments[0], "check") == 0)
        return parse_archive_check(argument_count - 1, arguments + 1, rows, ARRAY_COUNT(rows));
    const struct option_table table = {
        .usage = "coracle archive TARGET [flags]",
        .description =
            "Keeps a backup that loses seconds: a full copy each day, and each second the changes since.\n"
            "TARGET is a directory or s3://BUCKET/PREFIX. The cluster may also be an etcd.\n\n"
            "Runs until it is stopped, and goes on where it was after any crash. If several archivers have\n"
            "the same TARGET, one writes and the others stand by. An archive belongs to one cluster; another\n"
            "one is rejected. After an error that retrying can't fix, the exit code is 1. With authentication,\n"
            "the user needs the role root. A full copy passes through $TMPDIR or /var/tmp.\n\n"
            "To encrypt a new archive, make a key with `(umask 077; openssl rand -hex 32 >archive.key)`, and\n"
            "give --key-file=archive.key. Keep a copy of the key elsewhere: without it, nothing can be restored.\n\n"
            "`coracle restore TARGET` restores it. Further commands, each with its own --help:\n"
            "  check   say what can be restored, or rehearse a restore\n"
            "  list    show the archives and backups that the cluster remembers\n"
            "  forget  end the alarms about one of them\n",
        .examples = "  coracle archive /backup/coracle\n"
                    "  coracle archive s3://backups/coracle --keep=2d,14d,8w --endpoints=10.0.0.1:7777,10.0.0.2:7777\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 1,
        .positional_max = 1,
        .environment = TARGET_HELP "\n" REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &archiver->location, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);

    char problem[ERROR_TEXT_BYTES];
    archiver->copy_interval_ms = retention_parse_duration_ms(copy_every);
    archiver->interval_ms = retention_parse_duration_ms(interval);
    if (archiver->copy_interval_ms == 0)
        return cli_fail(CLI_USAGE, "--copy-every: \"%s\" isn't a time such as 6h or 1d", copy_every);
    if (archiver->interval_ms == 0 || archiver->interval_ms > ARCHIVE_INTERVAL_MS_MAX) {
        return cli_fail(CLI_USAGE, "--interval: \"%s\" isn't a time from 1s to 1h, such as 10s", interval);
    }
    if (!retention_parse(keep, archiver->copy_interval_ms, &archiver->retention, problem))
        return cli_fail(CLI_USAGE, "--keep: %s", problem);
    return run_archiver(&options, &remote);
}
