#include "cli/keys/archived_changes.h"

#include <inttypes.h>
#include <time.h>

#include "base/mem.h"
#include "cli/backup/archive_load.h"
#include "codec/json.h"

static void append_archived_change(const struct archive_change *change, struct buffer *out)
{
    char after[CALENDAR_TEXT_BYTES], seen[CALENDAR_TEXT_BYTES];
    calendar_format((int64_t)(change->after_ms / 1000), after);
    calendar_format((int64_t)(change->seen_ms / 1000), seen);
    json_append_format(out, ",{");
    key_print_field("k", change->key, out);
    json_append_format(out, ",'revision':%lu", change->revision);
    if (change->seen_ms - change->after_ms <= ARCHIVE_EXACT_MS) {
        json_append_format(out, ",'time':%s", seen);
    } else {
        json_append_format(out, ",'made_after':%s,'made_before':%s", after, seen);
    }
    json_append_format(out, ",'op':%s", change->is_deletion ? "delete" : change->version == 1 ? "create" : "change");
    if (!change->is_deletion) json_append_format(out, ",'size':%zu", change->value.size);
    if (change->lease != 0) json_append_format(out, ",'lease':'%ld'", (int64_t)change->lease);
    buffer_append_byte(out, '}');
}

/* Appends the changes of the file that was read last. Returns false if it has none. */
static bool append_changes_of_file(const struct archived_changes *query, struct buffer *out)
{
    struct reader reader = reader_of(query->archive->file.records);
    struct archive_change change = {0}, *found = NULL;
    size_t count = 0, capacity = 0;
    while (change_next(&reader, &change) && change.seen_ms < query->before_ms) {
        struct bytes compared = change.key;
        if (query->is_prefix && compared.size > query->key.size) compared.size = query->key.size;
        if (!bytes_equal(compared, query->key)) continue;
        MEM_GROW(found, count, capacity);
        found[count++] = change;
    }
    for (size_t i = count; i > 0; i--) append_archived_change(&found[i - 1], out);
    mem_free(found);
    return count > 0;
}

static bool archived_changes_open(struct call_run *run, struct archived_changes *query)
{
    int64_t second = CALENDAR_SECONDS_MAX;
    if (query->at != NULL && run->problem.size == 0) timestamp_parse(query->at, time(NULL), &second, &run->problem);
    if (!call_connect(run, false)) return false;
    query->before_ms = (uint64_t)second * 1000;
    query->archive = cli_archive_open(query->from->place, query->from->key_file);
    if (query->archive == NULL) run->exit_code = CLI_FAILED;
    if (query->archive == NULL) return false;

    /* A timeline's files end where the next one's first line begins. */
    const struct catalog *catalog = &query->archive->catalog;
    uint64_t timeline = query->from->timeline;
    if (timeline > query->archive->newest.timeline) {
        run->exit_code = cli_fail(CLI_FAILED, "%s has no timeline %" PRIu64 "; `coracle archive check` lists them",
                                  query->from->place, timeline);
        return false;
    }
    query->number = query->archive->last_number;
    for (size_t i = catalog->count; timeline != 0 && i > 0 && catalog->backups[i - 1].timeline > timeline; i--) {
        query->number = catalog_previous_kept(catalog, catalog->backups[i - 1].chain - 1);
    }
    return true;
}

const json_t *archived_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena)
{
    if (query->archive == NULL && !archived_changes_open(run, query)) return NULL;
    struct archive *archive = query->archive;
    struct buffer out = {0};
    json_append_format(&out, "{'changes':[");
    for (bool found = false; !found && query->number != 0;) {
        enum error error = archive_read(archive, query->number, NULL);
        query->number = catalog_previous_kept(&archive->catalog, query->number - 1);
        if (error == ERR_CORRUPT_FILE && query->corrupt_count == 0 && archive_has_expired(archive)) {
            query->number = 0;
            break;
        }
        if (error != ERR_OK) run->exit_code = cli_fail(CLI_FAILED, "%s", archive->text);
        if (error != ERR_OK && (error != ERR_CORRUPT_FILE || ++query->corrupt_count > ARCHIVE_CORRUPT_FILES_MAX)) {
            buffer_free(&out);
            return NULL;
        }
        if (error != ERR_OK) continue;

        /* Revisions of different timelines would be mixed up, so only one is listed. */
        const struct change_header *head = &archive->file.head;
        if (query->from->timeline != 0 && head->timeline > query->from->timeline) continue;
        found = append_changes_of_file(query, &out);
        query->has_reached_time |= found || head->position.cutoff_ms < query->before_ms;
        if (head->chain != head->number || !query->has_reached_time || query->number == 0) continue;
        if (head->cause == CHAIN_OTHER_CLUSTER) query->number = 0;
        if (!change_header_continues_revisions(head)) {
            observer_warn(archive->observer, "changes up to revision %" PRIu64 " %s: %s", head->revision_before,
                          query->number == 0 ? "are listed only with --timeline" : "may be missing",
                          chain_cause_text((enum chain_cause)head->cause));
        }
    }
    json_append_format(&out, "],'archive':%s,'next':%s}", archive->location, query->number != 0 ? "more" : "");
    const json_t *page = json_parse(buffer_bytes(&out), arena, NULL);
    buffer_free(&out);
    return page;
}
