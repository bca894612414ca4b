/*
 * archive_command.c - the flags and the help of `coracle archive` and `coracle archive check`.
 */
#include "backup/archive/archive.h"
#include "backup/archive/archiver.h"
#include "base/mem.h"
#include "cli/backup/archive_check.h"
#include "cli/backup/archive_drill.h"
#include "cli/commands.h"
#include "cli/online/remote.h"
#include <unistd.h>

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
static int check_command(int argument_count, char **arguments, const struct option_row *archiver_rows,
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
            "and each file that was cut, changed or removed. Exit code 1: there is such a file, or nothing\n"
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
    return is_drill ? archive_drill(place, key_file, &remote) : archive_check(place, key_file, remote.json);
}

int archive_command(int argument_count, char **arguments)
{
    struct archiver_options options = {0};
    struct remote_options remote = remote_options_default();
    const char *keep = "7d,4w", *copy_every = "1d";
    const struct option_row rows[] = {
        OPT_TEXT("keep", &keep, "TIME,…",
                 "Keep every moment of the first time. For each further one, keep one full copy of each unit: 4w is "
                 "one of each of four weeks. The units are s, m, h, d and w. The newest full copy always stays."),
        OPT_TEXT("copy-every", &copy_every, "TIME",
                 "Make a full copy this often. A restore reads all changes since the last one."),
        ARCHIVE_KEY_ROW(&options.key_file),
        OPT_TEXT("metrics-file", &options.metrics_file, "PATH",
                 "Write metrics to this file each second, for the textfile collector of Prometheus's node exporter."),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
    };
    if (argument_count > 0 && strcmp(arguments[0], "check") == 0)
        return check_command(argument_count - 1, arguments + 1, rows, ARRAY_COUNT(rows));
    const struct option_table table = {
        .usage = "coracle archive TARGET [flags]",
        .description =
            "Keeps a backup that loses seconds: a full copy each day, and each second the changes since.\n"
            "TARGET is a directory or s3://BUCKET/PREFIX. The cluster may also be an etcd.\n\n"
            "Runs until it is stopped, and goes on where it was after any crash. If several archivers have\n"
            "the same TARGET, one writes and the others stand by. With authentication, the user needs the\n"
            "role root. A full copy passes through $TMPDIR or /var/tmp.\n\n"
            "To encrypt a new archive, make a key with `(umask 077; openssl rand -hex 32 >archive.key)`, and\n"
            "give --key-file=archive.key. Keep a copy of the key elsewhere: without it, nothing can be restored.\n\n"
            "`coracle archive check TARGET` says what can be restored, and `coracle restore TARGET` does it.\n",
        .examples = "  coracle archive /backup/coracle\n"
                    "  coracle archive s3://backups/coracle --keep=2d,14d,8w --endpoints=10.0.0.1:7777,10.0.0.2:7777\n",
        .rows = rows,
        .row_count = ARRAY_COUNT(rows),
        .positional_min = 1,
        .positional_max = 1,
        .environment = TARGET_HELP "\n" REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &options.place, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    struct keep interval;
    if (!keep_read(keep, &options.keep)) {
        return cli_fail(CLI_USAGE, "--keep: \"%s\" isn't a list of up to four times, such as 7d,4w", keep);
    }
    if (!keep_read(copy_every, &interval) || interval.span_count != 1) {
        return cli_fail(CLI_USAGE, "--copy-every: \"%s\" isn't a time such as 6h or 1d", copy_every);
    }
    options.copy_interval_ms = interval.spans[0].count * interval.spans[0].unit_ms;
    struct session *session = remote_connect(&remote, true);
    struct session *copy_session = session != NULL ? remote_connect(&remote, false) : NULL;
    char text[ERROR_TEXT_BYTES];
    bool must_exit = false;
    int exit_code = CLI_USAGE;
    if (copy_session != NULL) {
        bool good = archiver_run(&options, session, copy_session, &must_exit, text);
        exit_code = good ? CLI_OK : cli_fail(CLI_FAILED, "%s", text);
    }
    if (must_exit) _exit(exit_code);
    session_free(copy_session);
    session_free(session);
    return exit_code;
}
