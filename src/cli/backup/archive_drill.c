#include "cli/backup/archive_drill.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "backup/restore/drill.h"
#include "backup/timestamp.h"
#include "cli/progress.h"
#include "codec/json.h"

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
    printf("  equal to the cluster: %" PRIu64 " key%s, %" PRIu64 " lease%s\n", equal_count, cli_plural(equal_count),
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

int archive_drill(const char *place, const char *key_file, const struct remote_options *remote)
{
    struct session_options cluster;
    if (!remote_resolve(remote, &cluster)) return CLI_USAGE;

    const struct drill_options options = {
        .location = place, .key_file = key_file, .cluster = &cluster, .observer = cli_observer()};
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
        observer_warn(cli_observer(), "`coracle doctor` won't know this result: %s", text);
    }

    if (result.outcome == DRILL_PASSED) return CLI_OK;
    return result.error == ERR_CONFIG ? CLI_USAGE : (int)cli_exit_of(result.error);
}
