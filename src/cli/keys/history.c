/*
 * history.c - `coracle history`: the versions of a key, or the changes under a prefix, newest first.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>

#include "backup/storage/free_space.h"
#include "base/calendar.h"
#include "base/mem.h"
#include "cli/cluster/node_view.h"
#include "cli/keys/history.h"
#include "cli/remote.h"
#include "cli/terminal.h"
#include "codec/base64.h"
#include "codec/json.h"
#include "kv/retention.h"
#include "os/overflow.h"

/* ==== queries that get and undo share ==== */

/* The longest URL path that is sent. The path is an HTTP/2 header, and a node accepts 64 KiB of headers; the remaining
   4 KiB are for query parameters and other headers. */
#define PATH_BYTES_MAX (60u * 1024)
/* A key of this size fits into a path even if every byte is percent-encoded. */
#define KEY_BYTES_THAT_FIT (16u * 1024)
#define PAGE_CHANGES 1000u

/* Appends the URL path that requests the first page of changes to a key or a prefix. If `at` isn't NULL, only changes
   before that time are requested. Records a usage error in `run` if the time is invalid or the key is too long. */
static void history_append_path(struct call_run *run, struct bytes key, bool is_prefix, const char *at,
                                struct buffer *path)
{
    char text[CALENDAR_TEXT_BYTES];
    int64_t second;
    buffer_append_string(path, is_prefix ? "/v1/history?prefix=" : "/v1/history?key=");
    buffer_append_for_url(path, key);
    if (path->size > PATH_BYTES_MAX) {
        call_reject(run, CTL_BAD_ARGUMENTS, "KEY is too long for this command; use a prefix of it with --prefix");
    }
    if (at == NULL || run->problem.size > 0 || !timestamp_parse(at, time(NULL), &second, &run->problem)) return;
    /* Send a relative time such as -10m as it is, so that the cluster resolves it by its own clock, which might differ
       from the local one. */
    buffer_append_format(path, "&at=%s", at[0] == '-' ? at : calendar_format(second, text));
}

/* Connects if necessary, and fetches a page of GET /v1/history, allocated in `arena`. On failure, prints the error and
   returns NULL. */
static const json_t *history_query(struct call_run *run, struct bytes path, struct arena *arena)
{
    if (!call_connect(run, false)) return NULL;
    const char *terminated = arena_copy(arena, path.data, path.size);
    const json_t *page = session_call_json(run->session, "GET", terminated, "", "changes", arena);
    if (page == NULL) {
        call_fail(run);
        if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
            fputs("To read older history from an archive, add --archive=TARGET.\n", stderr);
        } else if (session_error(run->session) == ERR_INTERNAL && !run->remote.json) {
            fputs("If this is an etcd, only its archive knows the times of changes: add --archive=TARGET.\n"
                  "Without an archive, run `etcdctl snapshot save FILE` now, and add --archive=FILE.\n",
                  stderr);
        }
        return NULL;
    }

    /* Reject a page whose "next" link points to itself, which would loop forever. */
    if (json_get_integer(page, "revision") > 0 && strcmp(json_get_text(page, "next"), terminated) != 0) return page;
    run->exit_code = cli_fail(CLI_FAILED, "invalid response from %s", session_endpoint(run->session));
    return NULL;
}

const json_t *history_query_at(struct call_run *run, struct bytes key, const char *at)
{
    struct buffer path = {0};
    /* Truncate a long key so that it fits into the URL. The revision that the caller wants doesn't depend on the key,
       which is sent only for the permission check. */
    if (key.size > KEY_BYTES_THAT_FIT) key.size = KEY_BYTES_THAT_FIT;
    history_append_path(run, key, false, at, &path);
    buffer_append_string(&path, "&limit=1");
    const json_t *page = history_query(run, buffer_bytes(&path), &run->arena);
    buffer_free(&path);
    return page;
}

bool history_archive_is_snapshot(const struct history_archive *archive)
{
    struct stat status;
    return archive->location != NULL && stat(archive->location, &status) == 0 && S_ISREG(status.st_mode);
}

struct archive_state *history_load_archive(struct call_run *run, const struct history_archive *archive, const char *at,
                                           store_revision revision)
{
    struct recovery_target point = {.revision = revision, .timeline = archive->timeline, .allows_old_users = true};
    point.has_time =
        at != NULL && run->problem.size == 0 && timestamp_parse(at, time(NULL), &point.time_s, &run->problem);
    if (!call_connect(run, false)) return NULL;
    os_overflow_enable(&(struct os_overflow_config){.strict_reserve_bytes = free_space_reserve_bytes});

    struct archive_state *state;
    if (history_archive_is_snapshot(archive)) {
        struct buffer problem = {0};
        state = archive_state_load_snapshot(archive->location, point, &problem);
        if (state == NULL) cli_print_error(buffer_bytes(&problem));
        buffer_free(&problem);
    } else {
        state = cli_archive_load(archive->location, archive->key_file, point);
    }
    if (state == NULL) run->exit_code = CLI_FAILED;
    return state;
}

/* Formats the timestamp field `name` of `object` for display. Returns `out`, or NULL if the field is missing. */
static const char *history_time_text(const json_t *object, const char *name, char out[static CALENDAR_TEXT_BYTES])
{
    int64_t second;
    return calendar_parse(bytes_of_string(json_get_text(object, name)), 0, &second) ? timestamp_format(second, out)
                                                                                    : NULL;
}

void history_append_extent(const json_t *page, struct buffer *out)
{
    char text[CALENDAR_TEXT_BYTES];
    int64_t oldest = json_get_integer(page, "oldest_revision");
    const char *since = history_time_text(page, "oldest_time", text);
    if (oldest > 1) {
        buffer_append_format(out, "The history goes back to revision %" PRId64 "%s%s. " RETENTION_ADVICE ".\n", oldest,
                             since != NULL ? ", with timestamps since " : "", since != NULL ? since : "");
    } else {
        buffer_append_format(out, "The history goes back to the first change%s%s.\n",
                             since != NULL ? ", with timestamps since " : "", since != NULL ? since : "");
    }
}

/* ==== changes from an archive ==== */

/*
 * With --archive, changes come from the archive's change files, converted to the page format of GET /v1/history.
 */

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

/* Appends the command that lists what the archive contains. */
static void append_archive_check(const struct history_archive *archive, struct buffer *out)
{
    buffer_append_string(out, "`coracle archive check ");
    terminal_append_shell_word(out, archive->location);
    if (archive->key_file != NULL) {
        buffer_append_string(out, " --key-file=");
        terminal_append_shell_word(out, archive->key_file);
    }
    buffer_append_byte(out, '`');
}

/* An iterator over the changes in an archive or a snapshot. The caller sets the first four fields, and zeroes the rest. */
struct archived_changes {
    const struct history_archive *from;
    struct bytes key;
    bool is_prefix;
    const char *at; /* only changes before this time; or NULL */

    struct archive *archive; /* the caller closes it */
    uint64_t before_ms;
    uint64_t number; /* the number of the next change file to read; 0 if there is none */
    uint32_t corrupt_count;
    bool has_reached_time; /* a change file with data from before `at` has been read */

    struct archive_state *snapshot;     /* the caller frees it */
    uint64_t position;                  /* for a prefix: the position in the snapshot's history to continue from */
    const struct store_record *version; /* for a key: its next older version, or NULL */
};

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
static bool append_changes_of_file(const struct archived_changes *query, json_t *changes)
{
    struct reader reader = reader_of(query->archive->file.records);
    struct archive_change change = {0}, *found = NULL;
    size_t count = 0, capacity = 0;
    while (change_next(&reader, &change) && change.seen_ms < query->before_ms) {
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

/* Returns the next page of changes, newest first, allocated in `arena`. On failure, prints the error and returns NULL.
   If a change was archived too late for its exact time to be known, it has the fields "made_after" and "made_before"
   instead of "time". A corrupt file is reported and skipped, and sets the exit code to 1. */
static const json_t *archived_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena)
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

/* Like archived_changes_next, for a snapshot. Its changes have no times. */
static const json_t *snapshot_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena)
{
    if (query->snapshot == NULL) {
        query->snapshot = history_load_archive(run, query->from, query->at, 0);
        if (query->snapshot == NULL) return NULL;
        const struct store *store = archive_state_store(query->snapshot);
        query->position = store_history_end(store, store_current_revision(store));
        if (!query->is_prefix) query->version = store_last_change(store, query->key, store_current_revision(store));
    }

    json_t *page = page_new(arena), *changes = json_object_get(page, "changes");
    const struct store_record *record = NULL;
    for (uint32_t count = 0; count < PAGE_CHANGES && (record = snapshot_changes_take(query)) != NULL; count++) {
        json_array_append_new(changes, change_new(store_record_key(record), record->mod_revision,
                                                  store_record_is_tombstone(record), store_record_version(record),
                                                  record->value_bytes, (int64_t)store_record_lease(record)));
    }
    if (record != NULL) json_object_set_new(page, "next", json_string("more"));
    return page;
}

/* ==== who made a change ==== */

/*
 * Finds the user who made each change. A member knows only the requests that it received itself, so all members are
 * queried (GET /v1/audit). Changes that the members no longer have in memory are looked up in the files given with
 * --audit-log.
 */

struct writer {
    store_revision revision;
    int64_t second; /* Unix time of the change; 0 if unknown */
    char *text;     /* for display: "alice@10.0.0.7"; NULL if unknown */
    char *json;     /* a JSON object with the audit fields that identify the change's author */
};

/* The timeout for querying the members' audit records. A member that times out isn't queried again. */
#define MEMBERS_TIMEOUT_MS 2000u
/* Longer than any line of an audit log. */
#define LINE_BYTES_MAX 65536
/* An audit record is ignored if its timestamp differs from that of the change by more than this. Such a record has the
   same revision only by coincidence: it is from another cluster, or from before a restore. */
#define TIME_DIFFERENCE_MAX_S 600

#define REVISION_FIELD ",\"revision\":"

struct writers {
    struct call_run *run;
    bool queries_members;
    FILE **files;
    uint32_t file_count, file_capacity;
    struct writer *items; /* one per revision in the current page of changes, newest first */
    uint32_t count, capacity;

    bool has_view;
    struct node_view view;
    bool skipped[MEMBERS_MAX];              /* members that aren't queried again; indexed like view.members */
    bool is_denied, has_log;                /* the user lacks permission; some member has an audit log */
    struct buffer without_log, unreachable; /* comma-separated member names */
    bool lacks_some;
};

static void writers_clear_page(struct writers *writers)
{
    for (uint32_t i = 0; i < writers->count; i++) {
        mem_free(writers->items[i].text);
        mem_free(writers->items[i].json);
    }
    writers->count = 0;
}

static void writers_free(struct writers *writers)
{
    writers_clear_page(writers);
    for (uint32_t i = 0; i < writers->file_count; i++) fclose(writers->files[i]);
    mem_free(writers->files);
    mem_free(writers->items);
    buffer_free(&writers->without_log);
    buffer_free(&writers->unreachable);
    mem_free(writers);
}

/* `files` is a comma-separated list of paths, or NULL. If a file can't be read, prints the error and returns NULL. */
static struct writers *writers_new(struct call_run *run, const char *files, bool queries_members)
{
    struct writers *writers = mem_alloc_zero(sizeof *writers);
    writers->run = run;
    writers->queries_members = queries_members;
    char *paths = mem_copy_string(files != NULL ? files : ""), *rest = NULL;
    for (char *path = strtok_r(paths, ",", &rest); path != NULL; path = strtok_r(NULL, ",", &rest)) {
        FILE *file = fopen(path, "re");
        int first = file != NULL ? getc(file) : EOF;
        if (file == NULL || ferror(file)) {
            run->exit_code = cli_fail(CLI_USAGE, "--audit-log: can't read %s: %s", path, strerror(errno));
            if (file != NULL) fclose(file);
            writers_free(writers);
            writers = NULL;
            break;
        }
        ungetc(first, file);
        MEM_APPEND(writers->files, writers->file_count, writers->file_capacity, file);
    }
    mem_free(paths);
    return writers;
}

/* ---- the page ---- */

static int compare_with_revision(const void *wanted, const void *item)
{
    store_revision a = *(const store_revision *)wanted, b = ((const struct writer *)item)->revision;
    return (a < b) - (a > b);
}

static struct writer *writers_search_page(const struct writers *writers, store_revision revision)
{
    if (writers->count == 0) return NULL;
    return bsearch(&revision, writers->items, writers->count, sizeof writers->items[0], compare_with_revision);
}

/* Returns the oldest revision at or after `from` whose author is still unknown, or 0. */
static store_revision oldest_unknown(const struct writers *writers, store_revision from)
{
    for (uint32_t i = writers->count; i-- > 0;) {
        if (writers->items[i].revision >= from && writers->items[i].text == NULL) return writers->items[i].revision;
    }
    return 0;
}

static int64_t record_time_s(const json_t *object)
{
    int64_t second;
    return calendar_parse(bytes_of_string(json_get_text(object, "time")), 0, &second) ? second : 0;
}

/* Appends a JSON string in escaped form, so that it can't control the terminal. */
static void append_escaped(struct buffer *out, const json_t *value)
{
    if (json_text(value) == NULL) return;
    struct buffer quoted = {0};
    json_append_value(&quoted, value, "");
    buffer_append(out, quoted.data + 1, quoted.size - 2);
    buffer_free(&quoted);
}

static char *describe_writer(const json_t *line)
{
    struct buffer text = {0};
    const json_t *name = json_object_get(line, "user"), *address = json_object_get(line, "address");
    if (name == NULL) name = json_object_get(line, "user_base64");
    if (name == NULL) name = json_object_get(line, "certificate");
    if (address == NULL) {
        bool expired = strcmp(json_get_text(line, "action"), "lease_expire") == 0;
        buffer_append_string(&text, expired ? "(lease expired)" : "(lease revoked or expired)");
    }
    append_escaped(&text, name);
    if (name != NULL) buffer_append_byte(&text, '@');
    size_t begin = text.size;
    append_escaped(&text, address);
    size_t end = text.size;
    while (end > begin && text.data[end - 1] != ':') end--;
    if (end > begin) text.size = end - 1; /* drops the ephemeral port */
    buffer_append_byte(&text, 0);
    return (char *)text.data;
}

/* Fills in `writer`, the author of a change, from an audit log record or an item of GET /v1/audit. Does nothing if
   `writer` is NULL or already filled in. */
static void writer_set_from_record(struct writer *writer, const json_t *line)
{
    static const char *const names[] = {"user", "user_base64", "certificate", "address", "method", "action"};
    if (writer == NULL || writer->text != NULL) return;
    struct buffer json = {0};
    json_append_format(&json, "{");
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        const json_t *value = json_object_get(line, names[i]);
        if (value == NULL || (strcmp(names[i], "action") == 0 && json.size > 1)) continue;
        json_append_format(&json, ",%s:", names[i]);
        json_append_value(&json, value, "");
    }
    buffer_append(&json, "}", 2);
    writer->json = (char *)json.data;
    writer->text = describe_writer(line);
}

/* ---- members ---- */

static void writers_skip_member(struct writers *writers, uint32_t member, struct buffer *names)
{
    writers->skipped[member] = true;
    buffer_append_format(names, "%s%s", names->size > 0 ? ", " : "", writers->view.members[member].node_id);
}

/* Processes a member's response to GET /v1/audit; `text` is NULL if it didn't respond. If the member has more records,
   lowers *next to the revision of the first of them. */
static void writers_handle_response(struct writers *writers, uint32_t member, const char *text, store_revision *next)
{
    struct arena arena = {0};
    const json_t *response = text != NULL ? json_parse(bytes_of_string(text), &arena, NULL) : NULL;
    const json_t *changes = json_object_get(response, "changes");
    /* Check the cluster ID. If the cluster is reached through a tunnel, a member's advertised address might lead to
       another cluster. */
    if (changes == NULL || strcmp(json_get_text(response, "cluster_id"), writers->view.cluster_id) != 0) {
        writers_skip_member(writers, member, &writers->unreachable);
    } else if (!json_get_flag(response, "enabled")) {
        writers_skip_member(writers, member, &writers->without_log);
    } else {
        writers->has_log = true;
        size_t index;
        const json_t *change;
        json_array_foreach (changes, index, change) {
            writer_set_from_record(writers_search_page(writers, json_get_integer(change, "revision")), change);
        }
        store_revision more = json_get_integer(response, "next_revision");
        if (more > 0 && more < *next) *next = more;
    }
    arena_free(&arena);
}

/* Queries each member once for audit records. If a member has more records than its response holds, returns the
   revision at which the next round of queries must start. Otherwise returns INT64_MAX. */
static store_revision writers_query_members_once(struct writers *writers, const char *path)
{
    struct session *session = writers->run->session;
    const struct node_view *view = &writers->view;
    store_revision next = INT64_MAX;
    struct buffer endpoints = {0};
    uint32_t members[MEMBERS_MAX], count = 0;
    for (uint32_t i = 0; i < view->member_count; i++) {
        const struct member_view *member = &view->members[i];
        if (writers->skipped[i] || member->is_witness || member->node_id[0] == '\0') continue;
        if (strcmp(member->node_id, view->node_id) == 0) {
            const char *text = session_call_rest(session, "GET", path, "");
            writers->is_denied = text == NULL && session_error(session) == ERR_DENIED;
            writers_handle_response(writers, i, text, &next);
        } else if (member->reachable && node_view_may_query(&writers->run->remote, member)) {
            buffer_append_format(&endpoints, "%s%s", count > 0 ? "," : "", member->api_address);
            members[count++] = i;
        } else {
            writers_skip_member(writers, i, &writers->unreachable);
        }
    }
    struct remote_options options = writers->run->remote;
    remote_keep_scheme(&options);
    options.endpoints = buffer_string(&endpoints);
    if (options.timeout_ms > MEMBERS_TIMEOUT_MS) options.timeout_ms = MEMBERS_TIMEOUT_MS;
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    count = count > 0 && !writers->is_denied ? query_nodes(&options, path, responses) : 0;
    for (uint32_t i = 0; i < count; i++) {
        writers_handle_response(writers, members[i], responses[i].error == ERR_OK ? responses[i].text : NULL, &next);
    }
    node_responses_free(responses, count);
    buffer_free(&endpoints);
    return next;
}

static void writers_search_members(struct writers *writers)
{
    if (!writers->has_view) {
        const char *text = node_view_query(writers->run->session);
        writers->has_view = text != NULL && node_view_read(text, &writers->view);
    }
    store_revision from = oldest_unknown(writers, 0);
    while (from != 0 && writers->has_view && !writers->is_denied) {
        char path[96];
        snprintf(path, sizeof path, "/v1/audit?from_revision=%" PRId64 "&to_revision=%" PRId64, from,
                 writers->items[0].revision);
        store_revision next = writers_query_members_once(writers, path);
        from = next > from && next < INT64_MAX ? oldest_unknown(writers, next) : 0;
    }
}

/* ---- files ---- */

static void writers_search_file(struct writers *writers, FILE *file)
{
    char *text = mem_alloc(LINE_BYTES_MAX);
    struct arena arena = {0};
    while (fgets(text, LINE_BYTES_MAX, file) != NULL) {
        /* To save time, parse a line only if its revision is in the current page. The text search for REVISION_FIELD
           can't match inside a logged key, because quotes in keys are escaped. */
        const char *field = strstr(text, REVISION_FIELD), *begin = strchr(text, '{'); /* skips a syslog prefix */
        struct writer *writer =
            field != NULL ? writers_search_page(writers, strtoll(field + strlen(REVISION_FIELD), NULL, 10)) : NULL;
        if (writer == NULL || begin == NULL) continue;
        arena_reset(&arena);
        const json_t *line = json_parse(bytes_of_string(begin), &arena, NULL);
        bool fits = writer->second == 0 || llabs(record_time_s(line) - writer->second) <= TIME_DIFFERENCE_MAX_S;
        if (fits && json_get_integer(line, "revision") == writer->revision) writer_set_from_record(writer, line);
    }
    rewind(file); /* for the next page */
    arena_free(&arena);
    mem_free(text);
}

/* ---- all sources ---- */

/* Looks up who made each change in a page (newest first), and discards the previous page's results. The session must be
   open. Returns false if there is no audit log to consult. */
static bool writers_look_up(struct writers *writers, const json_t *changes)
{
    /* Keep the author of the previous page's last revision, since one revision can span several pages. */
    struct writer last = writers->count > 0 ? writers->items[--writers->count] : (struct writer){0};
    writers_clear_page(writers);
    MEM_APPEND(writers->items, writers->count, writers->capacity, last);
    if (json_array_size(changes) == 0 || json_get_integer(json_array_get(changes, 0), "revision") != last.revision)
        writers_clear_page(writers);
    size_t index;
    const json_t *change;
    json_array_foreach (changes, index, change) {
        store_revision revision = json_get_integer(change, "revision");
        if (writers->count > 0 && writers->items[writers->count - 1].revision <= revision) continue;
        MEM_GROW(writers->items, writers->count, writers->capacity);
        writers->items[writers->count++] = (struct writer){.revision = revision, .second = record_time_s(change)};
    }
    if (writers->queries_members) writers_search_members(writers);
    for (uint32_t i = 0; i < writers->file_count && oldest_unknown(writers, 0) != 0; i++) {
        writers_search_file(writers, writers->files[i]);
    }
    return writers->has_log || writers->file_count > 0;
}

/* Returns the author of the revision, or NULL if unknown. The result is valid until the next writers_look_up. */
static const struct writer *writers_find(struct writers *writers, store_revision revision)
{
    const struct writer *writer = writers_search_page(writers, revision);
    if (writer != NULL && writer->text != NULL) return writer;
    writers->lacks_some = true;
    return NULL;
}

/* If writers_find has returned NULL, appends an explanation of why the authors of some changes are unknown. */
static void writers_append_note(const struct writers *writers, struct buffer *out)
{
    if (!writers->lacks_some) return;
    const struct buffer *without = &writers->without_log, *unreachable = &writers->unreachable;
    if (writers->is_denied) {
        buffer_append_string(out, "Only root may see who made a change.\n");
    } else if (!writers->has_log && without->size > 0 && unreachable->size == 0) {
        buffer_append_string(out, "The nodes don't record who made a change, because they keep no audit log.\n");
    } else if (writers->queries_members) { /* an archive or a snapshot may be from an etcd, which has no audit log */
        if (without->size > 0)
            buffer_append_format(out, "Members without an audit log: %.*s. ", (int)without->size, without->data);
        if (unreachable->size > 0)
            buffer_append_format(out, "Members that didn't respond: %.*s. ", (int)unreachable->size, unreachable->data);
        buffer_append_string(out, "Nodes keep the authors of only their recent changes in memory; for older changes, "
                                  "pass all nodes' audit logs as --audit-log=FILE,FILE.\n");
    }
    if (writers->file_count > 0) buffer_append_string(out, "Some of these changes aren't in the given audit logs.\n");
}

/* ==== the command ==== */

static struct history_archive archive;
static bool is_prefix;
static uint64_t limit = 50;
static const char *at;
static const char *audit_files;

/* A key that needs escapes is printed as a JSON string, so that each change takes one line. */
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

/* `who` is NULL if the table has no WHO column. */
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

/* Prints a page of changes, up to --limit. Returns true if the limit truncated the page. */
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
            out.size--; /* reopens the object by dropping its closing brace */
            if (writer != NULL) buffer_append_format(&out, ",\"who\":%s", writer->json);
            json_append_format(&out, "}");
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
    /* With --archive, don't ask the members who made the changes: the cluster might be gone, or might have reused those
       revision numbers. */
    struct writers *writers = writers_new(run, audit_files, archive.location == NULL);
    if (writers == NULL) return run->exit_code;
    struct buffer path = {0}, note = {0};
    struct arena arena = {0};
    if (key.size == 0 && !is_prefix) call_reject(run, CTL_BAD_ARGUMENTS, "KEY is empty; for all keys, add --prefix");
    history_append_path(run, key, is_prefix, at, &path);
    buffer_append_format(&path, "&limit=%" PRIu64, limit > 0 && limit < PAGE_CHANGES ? limit + 1 : PAGE_CHANGES);
    uint64_t printed = 0;
    bool is_cut = false, is_snapshot = history_archive_is_snapshot(&archive);
    struct archived_changes archived = {.from = &archive, .key = key, .is_prefix = is_prefix, .at = at};
    const json_t *page;
    do {
        arena_reset(&arena);
        if (is_snapshot) {
            page = snapshot_changes_next(run, &archived, &arena);
        } else if (archive.location != NULL) {
            page = archived_changes_next(run, &archived, &arena);
        } else {
            page = history_query(run, buffer_bytes(&path), &arena);
        }
        if (page != NULL) is_cut = print_history_page(page, run->remote.json, writers, &printed);
        buffer_set(&path, bytes_of_string(json_get_text(page, "next")));
    } while (path.size > 0 && !is_cut);
    if (page != NULL && printed == 0 && run->exit_code == CLI_OK) run->exit_code = CLI_NOT_FOUND;
    if (page != NULL && !run->remote.json && cli_flush()) {
        if (printed == 0)
            buffer_append_string(&note, is_prefix ? "No changes under this prefix. "
                                                  : "No versions of this key; to search by prefix, add --prefix. ");
        if (is_cut) buffer_append_string(&note, "There are older changes; --limit=0 prints all. ");
        if (is_snapshot) {
            const struct store *store = archive_state_store(archived.snapshot);
            buffer_append_format(&note, "The snapshot has revisions %" PRId64 " to %" PRId64 ", and no times.\n",
                                 MAX(store_compacted_revision(store), 1), store_current_revision(store));
        } else if (archive.location != NULL) {
            append_archive_check(&archive, &note);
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
    OPT_NUMBER("limit", &limit, "N", "Print at most N changes. 0 means no limit.", .high = INT64_MAX),
    OPT_TEXT("at", &at, "TIME", "Start with the last change before this time: " TIMESTAMP_EXAMPLES "."),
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
         "changes, until it restarts. For older changes, pass the nodes' audit log files as --audit-log.\n",
     .examples = "  coracle history app/color\n"
                 "  coracle history app/ --prefix\n"
                 "  coracle history app/ --prefix --archive=snapshot.db\n"
                 "  coracle history \"\" --prefix --at=14:03 --limit=10\n",
     .flags = CALL_FLAGS(history_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_history},
    {0},
};
