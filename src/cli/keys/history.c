/*
 * history.c - `coracle history`: the versions of a key, or the changes below a prefix, newest first.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cli/keys/archived_changes.h"
#include "cli/keys/past.h"
#include "cli/keys/writers.h"

#define PAGE_CHANGES 1000u

static struct history_archive archive;
static bool is_prefix;
static uint64_t limit = 50;
static const char *at;
static const char *audit_files;

/* A key with escapes stays a JSON string, so that each change takes one line. */
static void append_history_key(const json_t *change, struct buffer *out)
{
    const json_t *key = json_object_get(change, "k");
    if (json_text(key) == NULL) {
        buffer_append_format(out, "%s (base64)", json_get_text(change, "k_base64"));
        return;
    }

    struct buffer quoted = {0};
    json_append_value(&quoted, key, "");
    struct bytes shown = memchr(quoted.data, '\\', quoted.size) == NULL ? json_bytes(key) : buffer_bytes(&quoted);
    buffer_append(out, shown.data, shown.size);
    buffer_free(&quoted);
}

#define COLUMNS "%9s  %-25s  %-6s  %8s  %-16s  "

#define WHO_COLUMN "%-24s  "

/* `who` is NULL if there is no such column. */
static void append_history_row(const json_t *change, const char *who, struct buffer *out)
{
    char revision[24], time[CALENDAR_TEXT_BYTES], size[24] = "", lease[24] = "";
    snprintf(revision, sizeof revision, "%" PRId64, json_get_integer(change, "revision"));
    if (json_object_get(change, "size") != NULL)
        snprintf(size, sizeof size, "%" PRId64, json_get_integer(change, "size"));
    if (json_object_get(change, "lease") != NULL) {
        snprintf(lease, sizeof lease, "%016llx", strtoull(json_get_text(change, "lease"), NULL, 10));
    }
    const char *when = history_time_text(change, "time", time);
    buffer_append_format(out, COLUMNS, revision, when != NULL ? when : "unknown", json_get_text(change, "op"), size,
                         lease);
    if (who != NULL) buffer_append_format(out, WHO_COLUMN, who);
    append_history_key(change, out);
}

/* Prints the changes of a page, as far as the limit allows. Returns true if some are left. */
static bool print_history_page(const json_t *page, bool json, struct writers *writers, uint64_t *printed)
{
    struct buffer out = {0};
    const json_t *changes = json_object_get(page, "changes"), *change;
    bool has_who = writers_look_up(writers, changes);
    for (size_t i = 0; (change = json_array_get(changes, i)) != NULL && (limit == 0 || *printed < limit);
         i++, ++*printed) {
        const struct writer *writer = writers_find(writers, json_get_integer(change, "revision"));
        if (json) {
            json_append_value(&out, change, "");
            out.size--; /* the brace */
            if (writer != NULL) buffer_append_format(&out, ",\"who\":%s", writer->json);
            buffer_append_byte(&out, '}');
        } else {
            if (*printed == 0) {
                buffer_append_format(&out, COLUMNS, "REVISION", "TIME", "CHANGE", "BYTES", "LEASE");
                if (has_who) buffer_append_format(&out, WHO_COLUMN, "WHO");
                buffer_append_string(&out, "KEY\n");
            }
            append_history_row(change, writer != NULL ? writer->text : has_who ? "unknown" : NULL, &out);
        }
        buffer_append_byte(&out, '\n');
    }
    cli_print_and_free(&out);
    return change != NULL;
}

static int run_history(struct call_run *run)
{
    struct bytes key = bytes_of_string(run->arguments[0]);
    /* The cluster may be gone, or have other changes with the revisions of an archive. */
    struct writers *writers = writers_new(run, audit_files, archive.place == NULL);
    if (writers == NULL) return run->exit_code;
    struct buffer path = {0}, note = {0};
    struct arena arena = {0};
    if (key.size == 0 && !is_prefix) call_reject(run, CTL_BAD_ARGUMENTS, "KEY is empty; for all keys, add --prefix");
    history_append_path(run, key, is_prefix, at, &path);
    buffer_append_format(&path, "&limit=%" PRIu64, limit > 0 && limit < PAGE_CHANGES ? limit + 1 : PAGE_CHANGES);
    uint64_t printed = 0;
    bool is_cut = false;
    struct archived_changes archived = {.from = &archive, .key = key, .is_prefix = is_prefix, .at = at};
    const json_t *page;
    do {
        arena_reset(&arena);
        page = archive.place != NULL ? archived_changes_next(run, &archived, &arena)
                                     : history_query(run, buffer_bytes(&path), &arena);
        if (page != NULL) is_cut = print_history_page(page, run->remote.json, writers, &printed);
        buffer_clear(&path);
        buffer_append_string(&path, json_get_text(page, "next"));
    } while (path.size > 0 && !is_cut);
    if (page != NULL && printed == 0 && run->exit_code == CLI_OK) run->exit_code = CLI_NOT_FOUND;
    if (page != NULL && !run->remote.json && cli_flush()) {
        if (printed == 0)
            buffer_append_string(&note, is_prefix ? "There are no changes below this prefix. "
                                                  : "There is no version of this key; for a folder, add --prefix. ");
        if (is_cut) buffer_append_string(&note, "There are older changes; --limit=0 prints all. ");
        history_append_extent(page, &note);
        writers_append_note(writers, &note);
        fwrite(note.data, 1, note.size, stderr);
    }
    writers_free(writers);
    buffer_free(&note);
    buffer_free(&path);
    arena_free(&arena);
    archive_close(archived.archive);
    return run->exit_code;
}

static const struct option_row history_flags[] = {
    OPT_SWITCH("prefix", &is_prefix, "Show the changes of all keys that begin with KEY."),
    HISTORY_ARCHIVE_ROWS(&archive),
    OPT_NUMBER("limit", &limit, "N", "Print at most N changes. 0 means no limit.", .high = INT64_MAX),
    OPT_TEXT("at", &at, "TIME", "Begin with the last change before this time: " TIMESTAMP_EXAMPLES "."),
    OPT_TEXT("audit-log", &audit_files, "FILE,…",
             "Also look in these files of the nodes' audit logs for who made a change."),
};

const struct call history_calls[] = {
    {.usage = "history KEY",
     .summary = "show when keys were changed, and by whom",
     .description =
         "Prints the versions of a key, or with --prefix the changes below a prefix, newest first. Times are those\n"
         "of the leader's clock, in this machine's time zone, and unknown where that clock was wrong.\n"
         "`coracle get KEY --rev=N` prints a version, and `coracle undo` takes changes back. --json prints a line\n"
         "for each change.\n"
         "\n"
         "If the nodes have an audit log, root also sees who made each change. A node remembers that for up to\n"
         "65536 changes since its start. For older ones, give --audit-log.\n",
     .examples = "  coracle history app/colour\n"
                 "  coracle history app/ --prefix\n"
                 "  coracle history \"\" --prefix --at=14:03 --limit=10\n",
     .flags = CALL_FLAGS(history_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_history},
    {0},
};
