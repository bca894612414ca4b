#include "cli/backup/archive_check_command.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "backup/archive/archive.h"
#include "backup/timestamp.h"
#include "cli/backup/archive_load.h"
#include "cli/cli.h"
#include "codec/json.h"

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
        "{'files':%lu,'size_bytes':%lu,'full_copies':%zu,'timeline':%lu,'stopped':%hhd,'stray_files':%lu,'spans':[",
        check->file_count, check->size_bytes, archive->catalog.count, archive->newest.timeline,
        (bool)archive->newest.is_last, archive->stray_count);
    append_spans(&check->spans, &out);
    json_append_format(&out, "],'untimed':[");
    append_spans(&check->untimed, &out);
    json_append_format(&out, "],'gap_after':%s,'damage':", check->gap_after);
    json_append_lines(&out, buffer_bytes(&check->corruption));
    buffer_append_string(&out, "}\n");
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
                printf("; kept until the archiver gets --expire-timeline=%" PRIu64, span->timeline);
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
    printf("%s: %" PRIu64 " intact file%s, %.1f MB, %zu full cop%s\n", archive->location, check->file_count,
           cli_plural(check->file_count), (double)check->size_bytes / 1e6, archive->catalog.count,
           archive->catalog.count == 1 ? "y" : "ies");
    puts(check->spans.count > 0 ? "These points in time can be restored:"
                                : "Nothing can be restored: no full copy is intact.");
    print_spans(archive, &check->spans);
    if (check->gap_after != NULL) printf("    gap: %s, and no intact full copy follows\n", check->gap_after);
    if (check->untimed.count > 0) puts("These only by revision, since their times aren't known:");
    print_spans(archive, &check->untimed);

    char last[CALENDAR_TEXT_BYTES];
    uint64_t now_ms = (uint64_t)time(NULL) * 1000;
    timestamp_format((int64_t)(newest->position.cutoff_ms / 1000), last);
    if (newest->position.cutoff_ms > now_ms + ARCHIVE_HEARTBEAT_MS) {
        printf("The newest file is from the future, %s: the archiver's clock is wrong, or this machine's.\n", last);
    } else if (newest->is_last) {
        printf("The archiver was stopped at %s.\n", last);
    } else if (now_ms > newest->position.cutoff_ms + newest->heartbeat_ms + ARCHIVE_HEARTBEAT_MS) {
        printf("No file is newer than %s: the archiver was killed or cut off, or newer files were removed.\n", last);
    }

    if (check->corrupt_count == 0) return;
    if (check->corrupt_count > ARCHIVE_CORRUPT_FILES_MAX) printf("At least ");
    printf("%" PRIu64 " file%s corrupt or missing:\n%.*s", check->corrupt_count,
           check->corrupt_count == 1 ? " is" : "s are", (int)check->corruption.size,
           (const char *)check->corruption.data);
}

int archive_check_command(const char *place, const char *key_file, bool json)
{
    struct archive *archive = cli_archive_open(place, key_file);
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
