/*
 * history.c - `coracle history`: the versions of a key, or the changes under a prefix, newest first.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>

#include "base/utf8.h"
#include "cli/keys/history_archived.h"
#include "cli/keys/history_writers.h"
#include "cli/remote.h"
#include "codec/base64.h"
#include "codec/json.h"

static struct history_archive archive;
static bool is_prefix;
#define LIMIT_DEFAULT 50u

static uint64_t limit = UINT64_MAX; /* unless --limit is given */
static const char *at, *since;
static const char *audit_files;

/* As in the node's JSON, any other key is shown in base64. */
static bool is_text_key(struct bytes key)
{
    return key.size > 0 && memchr(key.data, '\0', key.size) == NULL && utf8_valid(key);
}

static void append_history_json(const Coracle__HistoryChange *change, const struct writer *writer, struct buffer *out)
{
    struct bytes key = proto_bytes(change->key);
    if (is_text_key(key)) {
        json_append_format(out, "{'k':");
        json_append_terminal_safe(out, key);
    } else {
        json_append_format(out, "{'k_base64':");
        json_append_base64(out, key);
    }
    history_change_append_json(change, out);
    if (writer != NULL) buffer_append_format(out, ",\"who\":%s", writer->json);
    buffer_append_byte(out, '}');
}

/* A key that needs escapes is printed as a JSON string, so that each change takes one line. */
static void append_history_key(struct bytes key, struct buffer *out)
{
    if (!is_text_key(key)) {
        base64_encode(key, out);
        buffer_append_string(out, " (base64)");
        return;
    }

    size_t begin = out->size;
    json_append_terminal_safe(out, key);
    if (memchr(out->data + begin, '\\', out->size - begin) != NULL) return;
    buffer_truncate(out, begin);
    buffer_append(out, key.data, key.size);
}

/* Neighboring changes mostly have the same time, and converting it costs more than the rest of a row. */
static const char *history_row_time(int64_t time_s)
{
    static int64_t converted_s;
    static char local[CALENDAR_TEXT_BYTES];
    if (time_s == 0) return "unknown";
    if (time_s != converted_s) timestamp_format(time_s, local);
    converted_s = time_s;
    return local;
}

/* The widths of the cells. As for printf, a negative one aligns to the left. */
enum { REVISION_CELL = 9, TIME_CELL = -25, OP_CELL = -6, SIZE_CELL = 8, LEASE_CELL = -16, WHO_CELL = -24 };

/* Pads what was appended after `begin`, and adds the gap to the next column. printf would double the cost of a row. */
static void end_history_cell(struct buffer *out, size_t begin, int width)
{
    size_t size = out->size - begin, full = MAX(size, (size_t)abs(width)), before = width > 0 ? full - size : 0;
    size_t with_gap = full + 2;
    buffer_reserve(out, with_gap - size);
    uint8_t *cell = out->data + begin;
    memmove(cell + before, cell, size);
    memset(cell, ' ', before);
    memset(cell + before + size, ' ', with_gap - before - size);
    out->size = begin + with_gap;
}

static void append_text_cell(struct buffer *out, const char *text, int width)
{
    size_t begin = out->size;
    buffer_append_string(out, text);
    end_history_cell(out, begin, width);
}

static void append_number_cell(struct buffer *out, int64_t number, int width)
{
    size_t begin = out->size;
    buffer_append_decimal(out, (uint64_t)number);
    end_history_cell(out, begin, width);
}

static void append_history_heading(bool has_who, struct buffer *out)
{
    append_text_cell(out, "REVISION", REVISION_CELL);
    append_text_cell(out, "TIME", TIME_CELL);
    append_text_cell(out, "CHANGE", OP_CELL);
    append_text_cell(out, "BYTES", SIZE_CELL);
    append_text_cell(out, "LEASE", LEASE_CELL);
    if (has_who) append_text_cell(out, "WHO", WHO_CELL);
    buffer_append_string(out, "KEY\n");
}

/* `who` is NULL if the table has no WHO column. */
static void append_history_row(const Coracle__HistoryChange *change, const char *who, struct buffer *out)
{
    append_number_cell(out, change->revision, REVISION_CELL);
    append_text_cell(out, history_row_time(change->time_s), TIME_CELL);
    append_text_cell(out, history_change_op_name(change), OP_CELL);
    if (change->op == CORACLE__HISTORY_CHANGE__OP__DELETE) {
        append_text_cell(out, "", SIZE_CELL);
    } else {
        append_number_cell(out, change->size, SIZE_CELL);
    }

    char lease[24] = "";
    if (change->lease != 0) snprintf(lease, sizeof lease, "%016" PRIx64, (uint64_t)change->lease);
    append_text_cell(out, lease, LEASE_CELL);
    if (who != NULL) append_text_cell(out, who, WHO_CELL);
    append_history_key(proto_bytes(change->key), out);
}

enum page_end {
    PAGE_COMPLETE,
    PAGE_AT_LIMIT, /* there are older changes, but --limit is reached */
    PAGE_AT_START, /* the older changes are before --since */
};

/* Prints the changes of a page that are after the revision `start`, up to --limit. */
static enum page_end print_history_page(const Coracle__HistoryPage *page, store_revision start, bool json,
                                        struct writers *writers, uint64_t *printed)
{
    /* A page of the cluster may be empty, if other keys have had many changes. */
    enum page_end end = start > 0 && page->revision <= start ? PAGE_AT_START : PAGE_COMPLETE;
    struct buffer out = {0};
    bool has_who = writers_look_up(writers, page);
    for (size_t i = 0; i < page->n_changes; i++, ++*printed) {
        const Coracle__HistoryChange *change = page->changes[i];
        if (limit > 0 && *printed == limit) end = PAGE_AT_LIMIT;
        if (start > 0 && change->revision <= start) end = PAGE_AT_START;
        if (end != PAGE_COMPLETE) break;

        const struct writer *writer = writers_find(writers, change->revision);
        if (json) {
            append_history_json(change, writer, &out);
        } else {
            if (*printed == 0) append_history_heading(has_who, &out);
            append_history_row(change, writer != NULL ? writer->text : has_who ? "unknown" : NULL, &out);
        }
        buffer_append_byte(&out, '\n');
    }
    cli_print_and_free(&out);
    return end;
}

/* Parses --since, which may also be a duration: 1h means -1h. Returns it in the syntax of --at, and sets *out_s.
   Records a usage error in `run` if it is invalid. */
static const char *parse_since(struct call_run *run, int64_t *out_s)
{
    char relative[32];
    uint64_t age_s;
    const char *text = since;
    if (duration_parse(since, DURATION_S, &age_s)) {
        snprintf(relative, sizeof relative, "-%" PRIu64 "s", age_s);
        text = arena_copy(&run->arena, relative, strlen(relative));
    }

    int64_t now_s = time(NULL), at_s;
    if (run->problem.size > 0 || !timestamp_parse(text, now_s, out_s, &run->problem)) return text;
    if (history_archive_is_snapshot(&archive)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--since needs times, which a snapshot doesn't have; use --limit");
    } else if (at != NULL && timestamp_parse(at, now_s, &at_s, &run->problem) && at_s <= *out_s) {
        call_reject(run, CTL_BAD_ARGUMENTS, "--since must be earlier than --at");
    }
    return text;
}

static int run_history(struct call_run *run)
{
    if (limit == UINT64_MAX) limit = since != NULL ? 0 : LIMIT_DEFAULT;
    struct bytes key = bytes_of_string(run->arguments[0]);
    /* With --archive, don't ask the members who made the changes: the cluster might be gone, or might have reused those
       revision numbers. */
    struct writers *writers = writers_new(run, audit_files, archive.location == NULL);
    if (writers == NULL) return run->exit_code;
    struct buffer path = {0}, note = {0};
    struct arena arena = {0};
    if (key.size == 0 && !is_prefix) call_reject(run, CTL_BAD_ARGUMENTS, "KEY is empty; for all keys, add --prefix");
    history_append_path(run, key, is_prefix, at, &path);
    buffer_append_format(&path, "&limit=%" PRIu64,
                         limit > 0 && limit < HISTORY_PAGE_CHANGES ? limit + 1 : HISTORY_PAGE_CHANGES);
    uint64_t printed = 0;
    bool is_snapshot = history_archive_is_snapshot(&archive);
    struct archived_changes archived = {.from = &archive, .key = key, .is_prefix = is_prefix, .at = at};

    store_revision start = 0;
    if (since != NULL) {
        int64_t since_s = 0;
        const char *since_text = parse_since(run, &since_s);
        archived.since_ms = (uint64_t)since_s * 1000;
        if (archive.location == NULL) history_find_start(run, key, is_prefix, since_text, &start);
    }

    const Coracle__HistoryPage *page = NULL;
    enum page_end end = PAGE_COMPLETE;
    for (bool has_more = run->exit_code == CLI_OK; has_more; has_more = path.size > 0 && end == PAGE_COMPLETE) {
        arena_reset(&arena);
        if (archive.location != NULL) {
            const json_t *object =
                (is_snapshot ? snapshot_changes_next : archived_changes_next)(run, &archived, &arena);
            page = object != NULL ? history_page_of_json(object, &arena) : NULL;
        } else {
            page = history_query(run, buffer_bytes(&path), &arena);
        }
        if (page != NULL) end = print_history_page(page, start, run->remote.json, writers, &printed);
        buffer_set(&path, bytes_of_string(page != NULL ? page->next : ""));
    }

    /* Without this error, a list that lacks its oldest changes would pass for all that has happened. */
    bool is_cut = end == PAGE_AT_LIMIT, covers_since = since == NULL || start > 0 || archived.has_reached_since;
    if (page != NULL && !is_cut && !covers_since) {
        run->exit_code =
            cli_fail(CLI_FAILED, "the %s doesn't go back to the time of --since, so changes may be missing",
                     archive.location != NULL ? "archive" : "history");
    }
    if (page != NULL && printed == 0 && run->exit_code == CLI_OK) run->exit_code = CLI_NOT_FOUND;
    if (page != NULL && !run->remote.json && cli_flush()) {
        if (printed == 0 && since != NULL && !is_prefix)
            buffer_append_string(&note, "No changes of this key since then; to search by prefix, add --prefix. ");
        else if (printed == 0)
            buffer_append_string(&note, is_prefix ? "No changes under this prefix. "
                                                  : "No versions of this key; to search by prefix, add --prefix. ");
        if (is_cut) buffer_append_string(&note, "There are older changes; --limit=0 prints all. ");
        if (is_snapshot) {
            const struct store *store = archive_state_store(archived.snapshot);
            buffer_append_format(&note, "The snapshot has revisions %" PRId64 " to %" PRId64 ", and no times.\n",
                                 MAX(store_compacted_revision(store), 1), store_current_revision(store));
        } else if (archive.location != NULL) {
            history_append_archive_check(&archive, &note);
            buffer_append_string(&note, " shows how far back the archive goes.\n");
        } else {
            history_append_extent(page, &note);
        }
        writers_append_note(writers, &note);
        fwrite(note.data, 1, note.size, stderr);
    }
    writers_free(writers);
    buffer_free(&note);
    buffer_free(&path);
    arena_free(&arena);
    archive_close(archived.archive);
    archive_state_free(archived.snapshot);
    return run->exit_code;
}

static const struct option_row history_flags[] = {
    OPT_SWITCH("prefix", &is_prefix, "Show the changes of all keys that begin with KEY."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_NUMBER("limit", &limit, "N", "Print at most N changes. 0 means no limit. The default is 50, or 0 with --since.",
               .high = INT64_MAX),
    OPT_TEXT("at", &at, "TIME", "Start with the last change before this time: " TIMESTAMP_EXAMPLES "."),
    OPT_TEXT("since", &since, "TIME",
             "Show only the changes from this time on. TIME is as for --at, or a duration such as 1h. If the "
             "history doesn't go back that far, the command prints the changes that it has, and exits with 1."),
    OPT_TEXT("audit-log", &audit_files, "FILE,…", "Also search these audit log files for who made each change."),
};

const struct call history_calls[] = {
    {.usage = "history KEY",
     .summary = "show when keys were changed, and by whom",
     .description =
         "Prints the versions of a key, or with --prefix the changes under a prefix, newest first. Times come\n"
         "from the leader's clock and are shown in the local time zone; a time is \"unknown\" if that clock was\n"
         "wrong.\n"
         "`coracle get KEY --rev=N` prints a version, and `coracle undo` reverts changes. --json prints one\n"
         "line per change.\n\n"
         "If the nodes run with an audit log, the output also shows who made each change. With authentication,\n"
         "only users with the root role see the authors. Each node remembers the authors of up to 65536 recent\n"
         "changes, and reads them back from its audit log's file after a restart. For older changes, pass the\n"
         "nodes' audit log files as --audit-log.\n",
     .examples = "  coracle history app/color\n"
                 "  coracle history app/ --prefix --since=10m\n"
                 "  coracle history app/ --prefix --archive=snapshot.db\n"
                 "  coracle history \"\" --prefix --at=14:03 --limit=10\n",
     .flags = CALL_FLAGS(history_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_history},
    {0},
};
