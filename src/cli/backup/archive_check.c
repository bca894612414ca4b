#include "cli/backup/archive_check.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/archive/archive.h"
#include "backup/archive/archiver.h"
#include "base/mem.h"
#include "cli/backup/archive_load.h"
#include "cli/cli.h"
#include "json/json.h"

#define ATTEMPTS_MAX 8u

/* Moments that can be restored: a whole copy, and the whole files after it. */
struct span {
    uint64_t first_revision, last_revision;
    uint64_t from_ms, to_ms;
    const char *gap; /* why the moments between the span before and this one can't be restored */
};

struct check {
    struct archive *archive;
    struct span spans[ARCHIVE_COPIES_MAX];
    uint32_t span_count;
    uint32_t next_copy;   /* the first one that wasn't read yet */
    bool is_open;         /* the next file may add to the last span */
    const char *gap;      /* why the last span ended */
    struct span *untimed; /* changes that were caught up on */
    size_t untimed_count, untimed_capacity;
    uint64_t file_count, size_bytes;
    struct buffer damage; /* a line for each file */
    uint64_t damage_count;
};

/* Returns the error, unless it is damage. Returns ERR_COMPACTED if the check must begin again. */
static enum error note(struct check *check, enum error error)
{
    if (error != ERR_DAMAGED) return error;
    if (check->damage_count == 0 && archive_has_expired(check->archive)) return ERR_COMPACTED;
    if (check->damage_count++ < ARCHIVE_DAMAGE_MAX) buffer_append_format(&check->damage, "%s\n", check->archive->text);
    return ERR_OK;
}

static void end_span(struct check *check, const char *gap)
{
    if (check->is_open) check->gap = gap;
    check->is_open = false;
}

/* Reads the copies whose changes begin with this file, or before it. */
static enum error check_copies(struct check *check, uint64_t number)
{
    const struct change_head *newest = &check->archive->newest;
    for (; check->next_copy < newest->copy_count; check->next_copy++) {
        const struct archive_copy *copy = &newest->copies[check->next_copy];
        if (copy->first_file > number) break;
        enum error error = archive_read_copy(check->archive, copy, NULL, NULL);
        if (error != ERR_OK) {
            if ((error = note(check, error)) != ERR_OK) return error;
            continue;
        }
        check->file_count++;
        check->size_bytes += copy->size_bytes;
        if (check->is_open) continue;
        uint64_t from_ms = (copy->made_ms / 1000 + 1) * 1000;
        check->spans[check->span_count++] = (struct span){copy->revision, copy->revision, from_ms, from_ms, check->gap};
        check->is_open = true;
        if (copy->first_file < number) end_span(check, "the changes are older than --keep says");
    }
    return ERR_OK;
}

static void find_untimed(struct check *check)
{
    struct protobuf_reader reader = protobuf_reader_of(check->archive->records);
    for (struct archive_change change = {0}; change_next(&reader, &change);) {
        if (change.seen_ms - change.after_ms <= ARCHIVE_UNSEEN_MS_MAX) continue;
        if (check->untimed_count == 0 || check->untimed[check->untimed_count - 1].to_ms < change.after_ms) {
            MEM_GROW(check->untimed, check->untimed_count, check->untimed_capacity);
            check->untimed[check->untimed_count++] =
                (struct span){.first_revision = change.revision, .from_ms = change.after_ms};
        }
        check->untimed[check->untimed_count - 1].last_revision = change.revision;
        check->untimed[check->untimed_count - 1].to_ms = change.seen_ms;
    }
}

static enum error check_files(struct check *check)
{
    struct archive *archive = check->archive;
    const struct change_head *head = &archive->head;
    uint8_t previous[ARCHIVE_CHECKSUM_BYTES];
    bool has_previous = false;
    for (uint64_t number = archive->newest.oldest; number <= archive->last_number; number++) {
        enum error error = check_copies(check, number);
        if (error == ERR_OK) error = archive_read(archive, number, has_previous ? previous : NULL);
        has_previous = error == ERR_OK;
        if ((error = note(check, error)) != ERR_OK) return error;
        if (!has_previous) {
            end_span(check, "a file is damaged or missing");
            if (check->damage_count <= ARCHIVE_DAMAGE_MAX) continue;
            /* Nothing can be restored before the next copy. */
            if (check->next_copy == archive->newest.copy_count) break;
            number = archive->newest.copies[check->next_copy].first_file - 1;
            continue;
        }
        memcpy(previous, head->checksum, sizeof previous);
        check->file_count++;
        check->size_bytes += archive->content.size;
        if (head->line == number) end_span(check, line_cause_text((enum line_cause)head->cause));
        if (!check->is_open) continue;
        find_untimed(check);
        struct span *span = &check->spans[check->span_count - 1];
        if (head->position.revision > span->last_revision) span->last_revision = head->position.revision;
        if (head->position.good_ms > span->to_ms) span->to_ms = head->position.good_ms;
    }
    return ERR_OK;
}

static void append_spans(const struct span *spans, size_t count, struct buffer *out)
{
    char from[CALENDAR_TEXT_BYTES], to[CALENDAR_TEXT_BYTES];
    for (const struct span *span = spans; count > 0; span++, count--) {
        json_append_format(out, ",{'from':%s,'to':%s,'first_revision':%lu,'last_revision':%lu,'gap_before':%s}",
                           calendar_format((int64_t)(span->from_ms / 1000), from),
                           calendar_format((int64_t)(span->to_ms / 1000), to), span->first_revision,
                           span->last_revision, span->gap);
    }
}

static void print_spans(const struct span *spans, size_t count)
{
    char from[CALENDAR_TEXT_BYTES], to[CALENDAR_TEXT_BYTES];
    for (const struct span *span = spans; count > 0; span++, count--) {
        if (span->gap != NULL) printf("    gap: %s\n", span->gap);
        printf("  %s to %s   revisions %" PRIu64 " to %" PRIu64 "\n", archive_time(span->from_ms, from),
               archive_time(span->to_ms, to), span->first_revision, span->last_revision);
    }
}

static void print_json(const struct check *check)
{
    struct buffer out = {0};
    json_append_format(&out, "{'files':%lu,'size_bytes':%lu,'full_copies':%u,'stopped':%hhd,'spans':[",
                       check->file_count, check->size_bytes, check->archive->newest.copy_count,
                       (bool)check->archive->newest.is_last);
    append_spans(check->spans, check->span_count, &out);
    json_append_format(&out, "],'untimed':[");
    append_spans(check->untimed, check->untimed_count, &out);
    json_append_format(&out, "],'gap_after':%s,'damage':", check->is_open ? NULL : check->gap);
    json_append_lines(&out, buffer_bytes(&check->damage));
    buffer_append_string(&out, "}\n");
    cli_print_and_free(&out);
}

static void print_text(const struct check *check)
{
    const struct change_head *newest = &check->archive->newest;
    char to[CALENDAR_TEXT_BYTES];
    printf("%s: %" PRIu64 " whole file%s, %.1f MB, %u full cop%s\n", check->archive->place, check->file_count,
           cli_plural(check->file_count), (double)check->size_bytes / 1e6, newest->copy_count,
           newest->copy_count == 1 ? "y" : "ies");
    puts(check->span_count > 0 ? "These moments can be restored:" : "Nothing can be restored: no full copy is whole.");
    print_spans(check->spans, check->span_count);
    if (!check->is_open && check->gap != NULL) printf("    gap: %s, and no whole full copy follows\n", check->gap);
    if (check->untimed_count > 0) puts("These only by revision, since no archiver saw the cluster then:");
    print_spans(check->untimed, check->untimed_count);
    archive_time(newest->position.cut_ms, to);
    if (newest->is_last) {
        printf("The archiver was stopped at %s.\n", to);
    } else if (archive_now_ms() > newest->position.cut_ms + 2 * ARCHIVER_IDLE_MS) {
        printf("No file is newer than %s: the archiver was killed or cut off, or newer files were removed.\n", to);
    }
    if (check->damage_count == 0) return;
    if (check->damage_count > ARCHIVE_DAMAGE_MAX) printf("At least ");
    printf("%" PRIu64 " file%s damaged or missing:\n%.*s", check->damage_count,
           check->damage_count == 1 ? " is" : "s are", (int)check->damage.size, (const char *)check->damage.data);
}

int archive_check(const char *place, const char *key_file, bool json)
{
    struct check check = {.archive = cli_archive_open(place, key_file)};
    if (check.archive == NULL) return CLI_FAILED;
    enum error error = check_files(&check);
    for (uint32_t attempt = 1; error == ERR_COMPACTED && attempt < ATTEMPTS_MAX; attempt++) {
        mem_free(check.untimed);
        buffer_free(&check.damage);
        check = (struct check){.archive = check.archive};
        error = archive_find_newest(check.archive);
        if (error == ERR_OK) error = check_files(&check);
    }
    if (error == ERR_COMPACTED) {
        cli_fail_with(json, error, "%s: the archiver removes files before they are checked; let --keep keep more",
                      place);
    } else if (error != ERR_OK) {
        cli_fail_with(json, error, "%s", check.archive->text);
    } else {
        (json ? print_json : print_text)(&check);
    }
    mem_free(check.untimed);
    buffer_free(&check.damage);
    archive_close(check.archive);
    return error == ERR_OK && check.damage_count == 0 && check.span_count > 0 ? CLI_OK : CLI_FAILED;
}
