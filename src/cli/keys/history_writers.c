#include "cli/keys/history_writers.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/calendar.h"
#include "base/mem.h"
#include "cli/cluster/node_view.h"
#include "cli/remote.h"
#include "cli/terminal.h"
#include "codec/json.h"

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

void writers_free(struct writers *writers)
{
    writers_clear_page(writers);
    for (uint32_t i = 0; i < writers->file_count; i++) fclose(writers->files[i]);
    mem_free(writers->files);
    mem_free(writers->items);
    buffer_free(&writers->without_log);
    buffer_free(&writers->unreachable);
    mem_free(writers);
}

struct writers *writers_new(struct call_run *run, const char *files, bool queries_members)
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

bool writers_look_up(struct writers *writers, const Coracle__HistoryPage *page)
{
    /* Keep the author of the previous page's last revision, since one revision can span several pages. */
    struct writer last = writers->count > 0 ? writers->items[--writers->count] : (struct writer){0};
    writers_clear_page(writers);
    MEM_APPEND(writers->items, writers->count, writers->capacity, last);
    if (page->n_changes == 0 || page->changes[0]->revision != last.revision) writers_clear_page(writers);
    for (size_t i = 0; i < page->n_changes; i++) {
        store_revision revision = page->changes[i]->revision;
        if (writers->count > 0 && writers->items[writers->count - 1].revision <= revision) continue;
        MEM_GROW(writers->items, writers->count, writers->capacity);
        writers->items[writers->count++] = (struct writer){.revision = revision, .second = page->changes[i]->time_s};
    }
    if (writers->queries_members) writers_search_members(writers);
    for (uint32_t i = 0; i < writers->file_count && oldest_unknown(writers, 0) != 0; i++) {
        writers_search_file(writers, writers->files[i]);
    }
    return writers->has_log || writers->file_count > 0;
}

const struct writer *writers_find(struct writers *writers, store_revision revision)
{
    const struct writer *writer = writers_search_page(writers, revision);
    if (writer != NULL && writer->text != NULL) return writer;
    writers->lacks_some = true;
    return NULL;
}

void writers_append_note(const struct writers *writers, struct buffer *out)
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
