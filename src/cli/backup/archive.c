/*
 * archive.c - `coracle archive`, and its subcommands `check`, `list` and `forget`. The archiver itself is in
 * src/backup/archive.
 */
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "backup/archive/archive.h"
#include "backup/archive/archiver_service.h"
#include "backup/restore/drill.h"
#include "backup/storage/target.h"
#include "backup/timestamp.h"
#include "base/arena.h"
#include "base/mem.h"
#include "cli/backup/archive.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/progress.h"
#include "cli/remote.h"
#include "codec/json.h"
#include "os/log_output.h"

struct archive *cli_archive_open(const char *location, const char *key_file)
{
    char text[ERROR_TEXT_BYTES];
    struct archive *archive = archive_open_to_read(location, key_file, cli_observer(), text);
    if (archive == NULL) cli_fail(CLI_FAILED, "%s", text);
    return archive;
}

struct archive_state *cli_archive_load(const char *location, const char *key_file, struct recovery_target point)
{
    struct archive *archive = cli_archive_open(location, key_file);
    if (archive == NULL) return NULL;

    struct buffer problem = {0};
    struct archive_state *state = archive_state_load(archive, point, &problem);
    if (state == NULL) cli_print_error(buffer_bytes(&problem));
    buffer_free(&problem);
    archive_close(archive);
    return state;
}

/* ==== archive check ==== */

static void append_spans(const struct archive_spans *spans, struct buffer *out)
{
    for (size_t i = 0; i < spans->count; i++) {
        const struct archive_span *span = &spans->items[i];
        char from[CALENDAR_TEXT_BYTES], to[CALENDAR_TEXT_BYTES], cluster[17];
        snprintf(cluster, sizeof cluster, "%016" PRIx64, span->cluster_id);
        json_append_format(out,
                           ",{'timeline':%lu,'cluster_id':%s,'from':%s,'to':%s,'first_revision':%lu,'last_revision':%"
                           "lu,'gap_before':%s}",
                           span->timeline, span->cluster_id != 0 ? cluster : NULL,
                           calendar_format((int64_t)(span->from_ms / 1000), from),
                           calendar_format((int64_t)(span->to_ms / 1000), to), span->first_revision,
                           span->last_revision, span->gap);
    }
}

static void print_check_json(const struct archive *archive, const struct archive_check *check)
{
    struct buffer out = {0};
    json_append_format(
        &out,
        "{'files':%lu,'size_bytes':%lu,'base_backups':%zu,'timeline':%lu,'stopped':%hhd,'stray_files':%lu,'spans':[",
        check->file_count, check->size_bytes, archive->catalog.count, archive->newest.timeline,
        (bool)archive->newest.is_last, archive->stray_count);
    append_spans(&check->spans, &out);
    json_append_format(&out, "],'untimed':[");
    append_spans(&check->untimed, &out);
    json_append_format(&out, "],'gap_after':%s,'corruption':", check->gap_after);
    json_append_lines(&out, buffer_bytes(&check->corruption));
    json_append_format(&out, "}\n");
    cli_print_and_free(&out);
}

static void print_spans(const struct archive *archive, const struct archive_spans *spans)
{
    for (size_t i = 0; i < spans->count; i++) {
        const struct archive_span *span = &spans->items[i];
        char from[CALENDAR_TEXT_BYTES], to[CALENDAR_TEXT_BYTES];
        if (archive->newest.timeline > 1 && (i == 0 || span[-1].timeline != span->timeline)) {
            printf(" timeline %" PRIu64, span->timeline);
            if (span->cluster_id != 0) printf(", of cluster %016" PRIx64, span->cluster_id);
            if (span->timeline != archive->newest.timeline)
                printf("; kept until the archiver is run with --expire-timeline=%" PRIu64, span->timeline);
            putchar('\n');
        } else if (span->gap != NULL) {
            printf("    gap: %s\n", span->gap);
        }
        printf("  %s to %s   revisions %" PRIu64 " to %" PRIu64 "\n",
               timestamp_format((int64_t)(span->from_ms / 1000), from),
               timestamp_format((int64_t)(span->to_ms / 1000), to), span->first_revision, span->last_revision);
    }
}

static void print_check_text(const struct archive *archive, const struct archive_check *check)
{
    const struct change_header *newest = &archive->newest;
    printf("%s: %" PRIu64 " intact file%s, %.1f MB, %zu base backup%s\n", archive->location, check->file_count,
           cli_plural(check->file_count), (double)check->size_bytes / 1e6, archive->catalog.count,
           archive->catalog.count == 1 ? "" : "s");
    puts(check->spans.count > 0 ? "These points in time can be restored:"
                                : "Nothing can be restored: no base backup is intact.");
    print_spans(archive, &check->spans);
    if (check->gap_after != NULL) printf("    gap: %s, and no intact base backup follows\n", check->gap_after);
    if (check->untimed.count > 0) puts("These can be restored only by revision, since their times are unknown:");
    print_spans(archive, &check->untimed);

    const struct base_backup *backup = catalog_newest(&archive->catalog);
    if (backup != NULL && backup->users != 0 && backup->users != newest->position.users) {
        printf("Users, roles or quotas changed after revision %" PRIu64
               ". Until the next base backup, a later point may need --allow-old-users.\n",
               backup->revision);
    }

    char last[CALENDAR_TEXT_BYTES];
    uint64_t now_ms = (uint64_t)time(NULL) * 1000;
    timestamp_format((int64_t)(newest->position.cutoff_ms / 1000), last);
    if (newest->position.cutoff_ms > now_ms + ARCHIVE_HEARTBEAT_MS) {
        printf("The newest file is dated in the future, %s: the archiver's clock or the local clock is wrong.\n", last);
    } else if (newest->is_last) {
        printf("The archiver was stopped at %s.\n", last);
    } else if (now_ms > newest->position.cutoff_ms + newest->heartbeat_ms + ARCHIVE_HEARTBEAT_MS) {
        printf("No file is newer than %s: the archiver was killed or disconnected, or newer files were removed.\n",
               last);
    }

    if (check->corrupt_count == 0) return;
    if (check->corrupt_count > ARCHIVE_CORRUPT_FILES_MAX) printf("At least ");
    printf("%" PRIu64 " file%s corrupt or missing:\n%.*s", check->corrupt_count,
           check->corrupt_count == 1 ? " is" : "s are", (int)check->corruption.size,
           (const char *)check->corruption.data);
}

/* Reads every file of the archive, and prints what can be restored. Returns CLI_OK if no file is corrupt and something
   can be restored. */
static int archive_check_command(const char *location, const char *key_file, bool json)
{
    struct archive *archive = cli_archive_open(location, key_file);
    if (archive == NULL) return CLI_FAILED;

    struct archive_check check;
    enum error error = archive_check_run(archive, &check);
    if (error == ERR_OK) {
        (json ? print_check_json : print_check_text)(archive, &check);
    } else {
        cli_fail_with(json, error, "%s", archive->text);
    }
    bool is_good = error == ERR_OK && check.corrupt_count == 0 && check.spans.count > 0;
    archive_check_free(&check);
    archive_close(archive);
    return is_good ? CLI_OK : CLI_FAILED;
}

/* ==== archive check --restore ==== */

#define ARCHIVE_DRILL_HELP                                                                                             \
    "With --restore, the command runs a restore drill instead of reading every file. The drill restores\n"             \
    "the newest state in $TMPDIR or /var/tmp, and compares every key with the live cluster at that\n"                  \
    "revision. The drill starts only if enough memory and disk space would remain for a node on the same\n"            \
    "host. `coracle doctor` and the metrics show the result. The command exits with 1 if the drill failed\n"           \
    "or couldn't run, and with 4 if the cluster didn't respond.\n\n"                                                   \
    "This command also accepts the flags of `coracle archive`, so you can pass the same settings to both.\n"

static void drill_print_json(const struct drill_result *result, bool is_reported)
{
    static const char *const outcomes[] = {
        [DRILL_INCOMPLETE] = "incomplete", [DRILL_FAILED] = "failed", [DRILL_PASSED] = "passed"};
    const struct drill_stats *tally = &result->tally;
    struct buffer out = {0};
    json_append_format(&out, "{'result': %s", outcomes[result->outcome]);
    if (result->outcome != DRILL_PASSED) {
        json_append_format(&out, ", 'error': {'code': %s, 'message': %s}", error_code(result->error), result->problem);
    }
    if (result->time_ms > 0) {
        char time[CALENDAR_TEXT_BYTES];
        json_append_format(&out, ", 'time': %s", calendar_format((int64_t)(result->time_ms / 1000), time));
    }
    json_append_format(&out,
                       ", 'revision': %" PRId64 ", 'cluster_revision': %" PRId64 ", 'keys': %" PRIu64
                       ", 'skipped_keys': %" PRIu64 ", 'leases': %" PRIu64 ", 'differences': %" PRIu64
                       ", 'examples': [",
                       result->revision, result->cluster_revision, tally->key_count, tally->skipped_count,
                       tally->lease_count, tally->difference_count);
    for (uint64_t i = 0; i < MIN(tally->difference_count, DRILL_EXAMPLES_MAX); i++) {
        json_append_format(&out, ",%s", tally->examples[i]);
    }
    json_append_format(&out,
                       "], 'memory_estimate_bytes': %" PRIu64 ", 'memory_peak_bytes': %" PRIu64 ", 'reported': %hhd}\n",
                       result->memory_estimate_bytes, result->memory_peak_bytes, (bool)is_reported);
    cli_print_and_free(&out);
}

static void drill_print_pass(const struct drill_result *result)
{
    const struct drill_stats *tally = &result->tally;
    uint64_t equal_count = tally->key_count - tally->skipped_count;
    char time[CALENDAR_TEXT_BYTES], size[CLI_SIZE_TEXT_BYTES];
    printf("restore drill passed: revision %" PRId64 ", with all changes from before %s\n", result->revision,
           timestamp_format((int64_t)(result->time_ms / 1000), time));
    printf("  matching the cluster: %" PRIu64 " key%s, %" PRIu64 " lease%s\n", equal_count, cli_plural(equal_count),
           tally->lease_count, cli_plural(tally->lease_count));
    if (tally->skipped_count > 0) {
        printf("  not compared: %" PRIu64
               " key%s that changed since, because the cluster has compacted that revision\n",
               tally->skipped_count, cli_plural(tally->skipped_count));
    }
    if (result->cluster_revision > result->revision) {
        uint64_t count = (uint64_t)(result->cluster_revision - result->revision);
        printf("  not in the archive yet: %" PRIu64 " newer revision%s\n", count, cli_plural(count));
    }
    printf("  peak memory: %s\n", cli_size((int64_t)result->memory_peak_bytes, size));
}

static void drill_print_failure(const struct drill_result *result)
{
    const struct drill_stats *tally = &result->tally;
    for (uint64_t i = 0; i < MIN(tally->difference_count, DRILL_EXAMPLES_MAX); i++)
        printf("key %s\n", tally->examples[i]);
    cli_flush();
    cli_fail(CLI_FAILED, "the restore drill %s: %s", result->outcome == DRILL_FAILED ? "failed" : "couldn't run",
             result->problem);
}

/* Runs the restore drill (backup/restore/drill.h), prints the result, and reports it to the cluster. `key_file` may be
   NULL. Returns CLI_OK only if the drill passed. */
static int archive_drill(const char *location, const char *key_file, const struct remote_options *remote)
{
    struct session_options cluster;
    if (!remote_resolve(remote, &cluster)) return CLI_USAGE;

    const struct drill_options options = {
        .location = location, .key_file = key_file, .cluster = &cluster, .observer = cli_observer()};
    struct drill_result result;
    drill_run(&options, &result);

    char text[SESSION_EXPLANATION_BYTES];
    enum error report_error = drill_report(&options, &result, text);
    if (remote->json) {
        drill_print_json(&result, report_error == ERR_OK);
    } else if (result.outcome == DRILL_PASSED) {
        drill_print_pass(&result);
    } else {
        drill_print_failure(&result);
    }
    if (report_error != ERR_OK && report_error != ERR_UNSUPPORTED) {
        observer_warn(cli_observer(), "can't report the result to the cluster, so `coracle doctor` won't show it: %s",
                      text);
    }

    if (result.outcome == DRILL_PASSED) return CLI_OK;
    return result.error == ERR_CONFIG ? CLI_USAGE : (int)cli_exit_of(result.error);
}

/* ==== archive list and archive forget ==== */

/*
 * The cluster keeps a record of its archives and its last backup (/v1/backups).
 */

#define BACKUPS_PATH "/v1/backups"

static void append_relative_time(struct buffer *out, const json_t *age)
{
    int64_t seconds = json_integer_value(age);
    if (!json_is_integer(age)) {
        buffer_append_string(out, "at a time in the future; check the members' clocks");
    } else if (seconds < 120) {
        buffer_append_format(out, "%" PRId64 " s ago", seconds);
    } else if (seconds < 2 * 3600) {
        buffer_append_format(out, "%" PRId64 " min ago", seconds / 60);
    } else if (seconds < 2 * 86400) {
        buffer_append_format(out, "%" PRId64 " hours ago", seconds / 3600);
    } else {
        buffer_append_format(out, "%" PRId64 " days ago", seconds / 86400);
    }
}

static void append_problem_suffix(struct buffer *out, const json_t *object)
{
    const char *problem = json_get_text(object, "problem");
    buffer_append_format(out, "%s%s\n", problem[0] != '\0' ? ": " : "", problem);
}

static void append_archive_status(struct buffer *out, const json_t *archive)
{
    buffer_append_format(out, "%s\n  state  %s", json_get_text(archive, "target"), json_get_text(archive, "state"));
    const json_t *age = json_object_get(archive, "safe_age_seconds"), *drill = json_object_get(archive, "drill");
    if (age != NULL) {
        buffer_append_string(out, ", last up to date ");
        append_relative_time(out, age);
    }
    append_problem_suffix(out, archive);

    if (drill == NULL) return;
    buffer_append_format(out, "  drill  %s ", json_get_flag(drill, "passed") ? "passed" : "failed");
    append_relative_time(out, json_object_get(drill, "age_seconds"));
    append_problem_suffix(out, drill);
}

static void print_backups(const json_t *root, bool json)
{
    struct buffer out = {0};
    const json_t *archives = json_object_get(root, "archives"), *backup = json_object_get(root, "last_backup");
    if (json) {
        json_append_value(&out, root, " ");
    } else {
        if (json_array_size(archives) == 0) buffer_append_string(&out, "archives: none\n");
        for (size_t i = 0; i < json_array_size(archives); i++) append_archive_status(&out, json_array_get(archives, i));
        buffer_append_string(&out, backup != NULL ? "last backup: " : "last backup: none");
        if (backup != NULL) append_relative_time(&out, json_object_get(backup, "age_seconds"));
    }
    buffer_append_byte(&out, '\n');
    cli_print_and_free(&out);
}

/* Prints the response or the error, and frees the session and the arena. Returns the exit code. */
static int print_backups_and_disconnect(struct session *session, struct arena *arena, const json_t *root, bool json)
{
    int exit_code = root != NULL ? CLI_OK : remote_fail(session, NULL);
    if (root != NULL) print_backups(root, json);
    arena_free(arena);
    session_free(session);
    return exit_code;
}

static int archive_list_command(int argument_count, char **arguments)
{
    struct remote_options remote = remote_options_default();
    const struct option_row rows[] = {REMOTE_ENDPOINTS_ROW(&remote), REMOTE_TIMEOUT_ROW(&remote),
                                      REMOTE_JSON_ROW(&remote)};
    const struct option_table table = {
        .usage = "coracle archive list [flags]",
        .description =
            "Lists the archives of this cluster, each with its state and the result of its last restore drill.\n"
            "Also shows the last `coracle backup`. This information comes from the cluster; no archive is read.\n",
        .examples = "  coracle archive list\n",
        OPTION_ROWS(rows),
        .environment = REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    remote_choose_endpoints(&remote);
    struct session *session = remote_connect(&remote, false);
    if (session == NULL) return CLI_USAGE;

    struct arena arena = {0};
    return print_backups_and_disconnect(
        session, &arena, session_call_json(session, "GET", BACKUPS_PATH, "", "archives", &arena), remote.json);
}

/* Asks the cluster to delete its record of an archive. `target` is either a name that `archive list` prints, or the
   TARGET argument of an archiver on this host. A listed name can end with "@HOST:PORT", the S3 server. `target` may
   omit that suffix if only one listed name matches. */
static const json_t *request_forget_target(struct session *session, struct arena *arena, const char *target)
{
    const json_t *root = session_call_json(session, "GET", BACKUPS_PATH, "", "archives", arena);
    if (root == NULL) return NULL;
    char local[BACKUP_TARGET_BYTES];
    backup_target_name(target, local);
    const char *exact = NULL, *with_server = NULL;
    size_t size = strlen(target), server_count = 0;
    size_t index;
    const json_t *item;
    json_array_foreach (json_object_get(root, "archives"), index, item) {
        const char *listed = json_get_text(item, "target");
        if (strncmp(listed, target, size) != 0) continue;
        if (listed[size] == '\0') exact = listed;
        if (listed[size] == BACKUP_TARGET_SERVER_SEPARATOR && server_count++ == 0) with_server = listed;
    }
    const char *name = exact != NULL ? exact : server_count == 1 ? with_server : local;

    struct buffer path = {0};
    buffer_append_string(&path, BACKUPS_PATH "?target=");
    buffer_append_for_url(&path, bytes_of_string(name));
    root = session_call_json(session, "DELETE", buffer_string(&path), "", "archives", arena);
    buffer_free(&path);
    return root;
}

static int archive_forget_command(int argument_count, char **arguments)
{
    struct remote_options remote = remote_options_default();
    const char *target = NULL;
    bool is_last_backup = false;
    const struct option_row rows[] = {
        OPT_SWITCH("last-backup", &is_last_backup, "Forget the last backup instead of an archive."),
        REMOTE_ENDPOINTS_ROW(&remote),
        REMOTE_TIMEOUT_ROW(&remote),
        REMOTE_JSON_ROW(&remote),
    };
    const struct option_table table = {
        .usage = "coracle archive forget [TARGET] [flags]",
        .description =
            "Removes the cluster's record of an archive that is no longer in use, which stops its warnings and\n"
            "alerts. No file is deleted. TARGET is a name from `coracle archive list`, or a local directory. Stop\n"
            "the archiver first, or it will register the archive again. With authentication, this needs the root\n"
            "role. Prints the remaining records.\n\n"
            "Use this command also to start over after an archive's files were lost. As long as the cluster has a\n"
            "record of the archive, the archiver waits for the files to return. In this case, you needn't stop\n"
            "the archiver: it starts a new archive as soon as the record is removed.\n",
        .examples = "  coracle archive forget s3://backups/coracle\n"
                    "  coracle archive forget --last-backup\n",
        OPTION_ROWS(rows),
        .positional_max = 1,
        .environment = REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &target, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if ((target != NULL) == is_last_backup || (target != NULL && target[0] == '\0')) {
        return cli_fail(CLI_USAGE, "specify either a TARGET from `coracle archive list`, or --last-backup");
    }
    remote_choose_endpoints(&remote);
    struct session *session = remote_connect(&remote, false);
    if (session == NULL) return CLI_USAGE;

    struct arena arena = {0};
    const json_t *root =
        is_last_backup ? session_call_json(session, "DELETE", BACKUPS_PATH "?last_backup=true", "", "archives", &arena)
                       : request_forget_target(session, &arena, target);
    return print_backups_and_disconnect(session, &arena, root, remote.json);
}

/* ==== the command ==== */

/* Returns a copy of `rows`, extended with each flag of `unlisted` that `rows` lacks. The added flags are hidden from
   --help. The caller frees the result. */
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

/* Parses and runs `archive check`. The archiver's flags are accepted and ignored, so that the systemd units of the
   archiver and the restore drill can share one flag list. */
static int parse_archive_check(int argument_count, char **arguments, const struct option_row *archiver_rows,
                               size_t archiver_row_count)
{
    const char *location = NULL, *key_file = NULL;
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
            "Reads every file of an archive, and prints the time ranges that can be restored, the gaps, and\n"
            "the files that are corrupt or missing. Exit code 1: a file is corrupt or missing, or nothing\n"
            "can be restored.\n\n" ARCHIVE_DRILL_HELP,
        .examples = "  coracle archive check /backup/coracle\n"
                    "  coracle archive check s3://backups/coracle --restore --endpoints=10.0.0.1:7777\n",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 1,
        .environment = TARGET_HELP "\n" REMOTE_FLAGS_TEXT,
    };
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &location, NULL);
    mem_free(rows);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    remote_choose_endpoints(&remote);
    return is_drill ? archive_drill(location, key_file, &remote)
                    : archive_check_command(location, key_file, remote.json);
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
    bool is_unencrypted = false;
    const char *keep = "7d,4w", *copy_every = "1d", *interval = "1s";
    const struct option_row rows[] = {
        OPT_TEXT(
            "keep", &keep, "TIME,…",
            "Retention, as a list of periods. Within the first period, any point in time can be restored. Each "
            "further period keeps one base backup per unit: 4w keeps one per week for four weeks. The units are s, "
            "m, h, d and w. Time during which no archiver runs doesn't count toward these periods. The newest base "
            "backup is always kept."),
        OPT_TEXT("copy-every", &copy_every, "TIME",
                 "Take a base backup this often. A restore replays all changes since the last one."),
        OPT_TEXT("interval", &interval, "TIME",
                 "Write changes this often, from 1s to 1h. The interval bounds how much data a restore can lose. A "
                 "longer interval means proportionally fewer requests to the archive's storage."),
        OPT_NUMBER(
            "new-timeline", &archiver->new_timeline, "N",
            "After a restore, let the new cluster continue the old cluster's archive, as timeline N. A timeline is "
            "the part of an archive that one cluster wrote. Without this flag, the archiver rejects the new cluster, "
            "and prints the N to use.",
            .low = 2, .high = ARCHIVE_NUMBER_MAX),
        OPT_NUMBER(
            "expire-timeline", &archiver->retention.released_timeline, "N",
            "By default, --keep expires only the backups of the newest timeline. With this flag, it also expires "
            "those of timelines 1 to N.",
            .low = 1, .high = ARCHIVE_NUMBER_MAX),
        ARCHIVE_KEY_ROW(&options.key_file),
        OPT_SWITCH("no-encryption", &is_unencrypted,
                   "Allow a new archive in S3 without a key. Everyone who can read the bucket can then read all data."),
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
            "Backs up a cluster continuously: a base backup every day, and the changes every second.\n"
            "TARGET is a directory or s3://BUCKET/PREFIX. The cluster may also be etcd. A new archive can't\n"
            "be on tmpfs.\n\n"
            "Runs until it is stopped, and resumes after a crash. If several archivers share a TARGET, one writes\n"
            "and the others stand by. An archive belongs to one cluster, and the archiver rejects any other\n"
            "cluster. After an error that retrying can't fix, the exit code is 1. With authentication, the user\n"
            "needs the root role. Base backups are staged in $TMPDIR or /var/tmp.\n\n"
            "To encrypt a new archive, create a key with `(umask 077; openssl rand -hex 32 >archive.key)`, and\n"
            "pass --key-file=archive.key. Keep a copy of the key elsewhere: without it, nothing can be restored.\n"
            "A new archive in S3 needs either a key or --no-encryption.\n\n"
            "If TARGET once had an archive but is now empty, as when a network share isn't mounted, the archiver\n"
            "waits for the files to return. To start a new archive there instead, run `coracle archive forget`.\n\n"
            "`coracle restore TARGET` restores an archive. Subcommands, each with its own --help:\n"
            "  check   show what can be restored, or run a restore drill\n"
            "  list    show the archives and the last backup that the cluster has recorded\n"
            "  forget  remove one of these records, which stops its alerts\n",
        .examples = "  coracle archive /backup/coracle --keep=2d,14d,8w\n"
                    "  coracle archive s3://backups/coracle --key-file=archive.key --endpoints=10.0.0.1:7777\n",
        OPTION_ROWS(rows),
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
        return cli_fail(CLI_USAGE, "--copy-every: invalid duration \"%s\"; use one such as 6h or 1d", copy_every);
    if (archiver->interval_ms == 0 || archiver->interval_ms > ARCHIVE_INTERVAL_MS_MAX) {
        return cli_fail(CLI_USAGE, "--interval: invalid duration \"%s\"; use one from 1s to 1h, such as 10s", interval);
    }
    if (!retention_parse(keep, archiver->copy_interval_ms, &archiver->retention, problem))
        return cli_fail(CLI_USAGE, "--keep: %s", problem);
    if (is_unencrypted && options.key_file != NULL)
        return cli_fail(CLI_USAGE, "--key-file and --no-encryption are mutually exclusive");

    archiver->needs_key = archive_is_in_bucket(archiver->location) && options.key_file == NULL && !is_unencrypted;
    backup_target_name(archiver->location, archiver->recorded_name);
    remote_choose_endpoints(&remote);
    return run_archiver(&options, &remote);
}
