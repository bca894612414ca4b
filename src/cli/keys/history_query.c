#include "cli/keys/history_query.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

#include "backup/storage/free_space.h"
#include "base/calendar.h"
#include "kv/retention.h"
#include "os/overflow.h"

/* The longest URL path that is sent. The path is an HTTP/2 header, and a node accepts 64 KiB of headers; the remaining
   4 KiB are for query parameters and other headers. */
#define PATH_BYTES_MAX (60u * 1024)
/* A key of this size fits into a path even if every byte is percent-encoded. */
#define KEY_BYTES_THAT_FIT (16u * 1024)

void history_append_path(struct call_run *run, struct bytes key, bool is_prefix, const char *at, struct buffer *path)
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

static void report_history_failure(struct call_run *run)
{
    call_fail(run);
    if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
        fputs("To read older history from an archive, add --archive=TARGET.\n", stderr);
    } else if (session_error(run->session) == ERR_INTERNAL && !run->remote.json) {
        fputs("If this is an etcd, only its archive knows the times of changes: add --archive=TARGET.\n"
              "Without an archive, run `etcdctl snapshot save FILE` now, and add --archive=FILE.\n",
              stderr);
    }
}

/* Returns NULL if the request failed, or if the response isn't a page. The session then has the error. */
static const Coracle__HistoryPage *fetch_history_page(struct session *session, const char *path, struct arena *arena)
{
    struct bytes body = session_get_accepting(session, path, HISTORY_PAGE_PROTOBUF);
    if (body.data == NULL) return NULL;

    const Coracle__HistoryPage *page = history_page_unpack(body, arena);
    if (page == NULL) session_record_undecodable(session);
    return page;
}

/* Returns the page that was received for `path`. If it is NULL or invalid, prints the error and returns NULL. */
static const Coracle__HistoryPage *check_history_page(struct call_run *run, const char *path,
                                                      const Coracle__HistoryPage *page)
{
    if (page == NULL) {
        report_history_failure(run);
        return NULL;
    }

    /* Reject a page whose "next" link points to itself, which would loop forever. */
    if (page->revision > 0 && strcmp(page->next, path) != 0) return page;
    run->exit_code = cli_fail(CLI_FAILED, "invalid response from %s", session_endpoint(run->session));
    return NULL;
}

const Coracle__HistoryPage *history_query(struct call_run *run, struct bytes path, struct arena *arena)
{
    if (!call_connect(run, false)) return NULL;
    const char *terminated = arena_copy(arena, path.data, path.size);
    return check_history_page(run, terminated, fetch_history_page(run->session, terminated, arena));
}

bool history_find_start(struct call_run *run, struct bytes key, bool is_prefix, const char *since, store_revision *out)
{
    struct buffer path = {0};
    history_append_path(run, key, is_prefix, since, &path);
    buffer_append_string(&path, "&limit=1");

    *out = 0;
    if (call_connect(run, false)) {
        const Coracle__HistoryPage *page = fetch_history_page(run->session, buffer_string(&path), &run->arena);
        if (page != NULL || session_error(run->session) != ERR_COMPACTED)
            page = check_history_page(run, buffer_string(&path), page);
        if (page != NULL) *out = page->revision;
    }
    buffer_free(&path);
    return run->exit_code == CLI_OK;
}

const Coracle__HistoryPage *history_query_at(struct call_run *run, struct bytes key, const char *at)
{
    struct buffer path = {0};
    /* Truncate a long key so that it fits into the URL. The revision that the caller wants doesn't depend on the key,
       which is sent only for the permission check. */
    if (key.size > KEY_BYTES_THAT_FIT) key.size = KEY_BYTES_THAT_FIT;
    history_append_path(run, key, false, at, &path);
    buffer_append_string(&path, "&limit=1");
    const Coracle__HistoryPage *page = history_query(run, buffer_bytes(&path), &run->arena);
    buffer_free(&path);
    return page;
}

bool history_archive_is_snapshot(const struct history_archive *archive)
{
    struct stat status;
    return archive->location != NULL && stat(archive->location, &status) == 0 && S_ISREG(status.st_mode);
}

struct archive_state *history_load_archive(struct call_run *run, const struct history_archive *archive, const char *at,
                                           store_revision revision, struct bytes value_prefix)
{
    struct recovery_target point = {
        .revision = revision, .timeline = archive->timeline, .allows_old_users = true, .value_prefix = value_prefix};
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

void history_append_extent(const Coracle__HistoryPage *page, struct buffer *out)
{
    char text[CALENDAR_TEXT_BYTES];
    int64_t oldest = page->oldest_revision;
    const char *since = page->oldest_time_s != 0 ? timestamp_format(page->oldest_time_s, text) : NULL;
    if (oldest > 1) {
        buffer_append_format(out, "The history goes back to revision %" PRId64 "%s%s. %s.\n", oldest,
                             since != NULL ? ", with timestamps since " : "", since != NULL ? since : "",
                             page->begins_at_jump ? RETENTION_JUMP_ADVICE : RETENTION_ADVICE);
    } else {
        buffer_append_format(out, "The history goes back to the first change%s%s.\n",
                             since != NULL ? ", with timestamps since " : "", since != NULL ? since : "");
    }
}
