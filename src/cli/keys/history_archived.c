#include "cli/keys/history_archived.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <time.h>

#include "base/calendar.h"
#include "base/mem.h"
#include "base/shell_word.h"
#include "cli/terminal.h"
#include "codec/base64.h"
#include "codec/json.h"

static void page_release(void *page)
{
    json_decref(page);
}

/* Returns a last page without changes, which belongs to `arena`. */
static json_t *page_new(struct arena *arena)
{
    json_t *page = json_pack("{s:[]}", "changes");
    arena_adopt(arena, page, page_release);
    return page;
}

/* Returns a change without a time. */
static json_t *change_new(struct bytes key, int64_t revision, bool is_deletion, int64_t version, size_t value_bytes,
                          int64_t lease)
{
    json_t *change = json_object();
    if (json_string_bytes(key) > 0 && key.size > 0 && memchr(key.data, '\0', key.size) == NULL) {
        json_object_set_new(change, "k", json_stringn((const char *)key.data, key.size));
    } else {
        struct buffer encoded = {0};
        base64_encode(key, &encoded);
        json_object_set_new(change, "k_base64", json_string(buffer_string(&encoded)));
        buffer_free(&encoded);
    }
    json_object_set_new(change, "revision", json_integer(revision));
    json_object_set_new(change, "op", json_string(is_deletion ? "delete" : version == 1 ? "create" : "change"));
    if (!is_deletion) json_object_set_new(change, "size", json_integer((json_int_t)value_bytes));
    if (lease != 0) json_object_set_new(change, "lease", json_sprintf("%" PRId64, lease));
    return change;
}

void history_append_archive_check(const struct history_archive *archive, struct buffer *out)
{
    buffer_append_string(out, "`coracle archive check ");
    shell_append_word(out, archive->location);
    if (archive->key_file != NULL) {
        buffer_append_string(out, " --key-file=");
        shell_append_word(out, archive->key_file);
    }
    buffer_append_byte(out, '`');
}

static void change_set_time(json_t *change, const char *name, uint64_t time_ms)
{
    char text[CALENDAR_TEXT_BYTES];
    json_object_set_new(change, name, json_string(calendar_format((int64_t)(time_ms / 1000), text)));
}

static json_t *change_from_archive(const struct archive_change *archived)
{
    json_t *change = change_new(archived->key, (int64_t)archived->revision, archived->is_deletion,
                                (int64_t)archived->version, archived->value.size, (int64_t)archived->lease);
    if (archived->seen_ms - archived->after_ms <= ARCHIVE_EXACT_MS) {
        change_set_time(change, "time", archived->seen_ms);
    } else {
        change_set_time(change, "made_after", archived->after_ms);
        change_set_time(change, "made_before", archived->seen_ms);
    }
    return change;
}

/* Appends the matching changes of the current change file, newest first. Returns false if there are none. */
static bool append_changes_of_file(struct archived_changes *query, json_t *changes)
{
    struct reader reader = reader_of(query->archive->file.records);
    struct archive_change change = {0}, *found = NULL;
    size_t count = 0, capacity = 0;
    while (change_next(&reader, &change) && change.seen_ms < query->before_ms) {
        query->has_reached_since |= change.seen_ms < query->since_ms;
        if (change.seen_ms < query->since_ms) continue;
        if (!(query->is_prefix ? bytes_has_prefix : bytes_equal)(change.key, query->key)) continue;
        MEM_APPEND(found, count, capacity, change);
    }
    for (size_t i = count; i > 0; i--) json_array_append_new(changes, change_from_archive(&found[i - 1]));
    mem_free(found);
    return count > 0;
}

static bool archived_changes_open(struct call_run *run, struct archived_changes *query)
{
    int64_t second = CALENDAR_SECONDS_MAX;
    if (query->at != NULL && run->problem.size == 0) timestamp_parse(query->at, time(NULL), &second, &run->problem);
    if (!call_connect(run, false)) return false;
    query->before_ms = (uint64_t)second * 1000;
    query->archive = cli_archive_open(query->from->location, query->from->key_file);
    if (query->archive == NULL) run->exit_code = CLI_FAILED;
    if (query->archive == NULL) return false;

    /* Find the newest change file of the selected timeline: it is the one just before the first change file of the next
       timeline. An archive starts a new timeline when a restored cluster begins to write to it. */
    const struct catalog *catalog = &query->archive->catalog;
    uint64_t timeline = query->from->timeline;
    if (timeline > query->archive->newest.timeline) {
        run->exit_code = cli_fail(CLI_FAILED, "%s has no timeline %" PRIu64 "; the newest one is %" PRIu64,
                                  query->from->location, timeline, query->archive->newest.timeline);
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
    json_t *page = page_new(arena), *changes = json_object_get(page, "changes");
    for (bool found = false; !found && query->number != 0;) {
        enum error error = archive_read(archive, query->number, NULL);
        query->number = catalog_previous_kept(&archive->catalog, query->number - 1);
        if (error == ERR_CORRUPT_FILE && query->corrupt_count == 0 && archive_has_expired(archive)) {
            query->number = 0;
            break;
        }
        if (error != ERR_OK) run->exit_code = cli_fail(CLI_FAILED, "%s", archive->text);
        if (error != ERR_OK && (error != ERR_CORRUPT_FILE || ++query->corrupt_count > ARCHIVE_CORRUPT_FILES_MAX))
            return NULL;
        if (error != ERR_OK) continue;

        /* Skip the files of timelines after the selected one. A timeline holds the changes of one cluster, and a
           restored cluster can reuse revision numbers, so the changes of a later timeline could be mistaken for those
           of the selected one. */
        const struct change_header *head = &archive->file.head;
        if (query->from->timeline != 0 && head->timeline > query->from->timeline) continue;
        found = append_changes_of_file(query, changes);
        query->has_reached_time |= found || head->position.cutoff_ms < query->before_ms;
        query->has_reached_since |= head->position.cutoff_ms < query->since_ms;
        if (query->has_reached_since) query->number = 0;
        query->has_reached_since |= query->number == 0 && head->revision_before <= 1; /* the store was still empty */
        if (head->chain != head->number || !query->has_reached_time || query->number == 0) continue;
        if (head->cause == CHAIN_OTHER_CLUSTER) query->number = 0;
        if (!change_header_continues_revisions(head)) {
            observer_warn(archive->observer, "changes up to revision %" PRIu64 " %s (%s)", head->revision_before,
                          query->number == 0 ? "aren't shown; use --timeline to list them" : "may be missing",
                          chain_cause_text((enum chain_cause)head->cause));
        }
    }
    if (query->number != 0) json_object_set_new(page, "next", json_string("more"));
    return page;
}

/* ==== changes from a snapshot ==== */

/* Returns the next older change that matches the query, or NULL if there is none. As in GET /v1/history, the versions
   of a single key end with the one that it had at the compacted revision, however old that is. */
static const struct store_record *snapshot_changes_take(struct archived_changes *query)
{
    const struct store *store = archive_state_store(query->snapshot);
    for (;;) {
        const struct store_record *record =
            query->is_prefix ? store_history_before(store, query->position) : query->version;
        if (record == NULL) return NULL;

        bool is_oldest = record->mod_revision <= store_compacted_revision(store);
        if (query->is_prefix) {
            query->position--;
        } else {
            query->version = is_oldest ? NULL : store_record_previous(record);
        }
        /* A deletion at the compacted revision can't be undone, and may be a placeholder (store_snapshot.h). */
        if (is_oldest && store_record_is_tombstone(record)) continue;
        if (bytes_has_prefix(store_record_key(record), query->key)) return record;
    }
}

const json_t *snapshot_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena)
{
    if (query->snapshot == NULL) {
        query->snapshot = history_load_archive(run, query->from, query->at, 0, query->key);
        if (query->snapshot == NULL) return NULL;
        const struct store *store = archive_state_store(query->snapshot);
        query->position = store_history_end(store, store_current_revision(store));
        if (!query->is_prefix) query->version = store_last_change(store, query->key, store_current_revision(store));
    }

    json_t *page = page_new(arena), *changes = json_object_get(page, "changes");
    const struct store_record *record = NULL;
    for (uint32_t count = 0; count < HISTORY_PAGE_CHANGES && (record = snapshot_changes_take(query)) != NULL; count++) {
        json_array_append_new(changes, change_new(store_record_key(record), record->mod_revision,
                                                  store_record_is_tombstone(record), store_record_version(record),
                                                  record->value_bytes, (int64_t)store_record_lease(record)));
    }
    if (record != NULL) json_object_set_new(page, "next", json_string("more"));
    return page;
}
