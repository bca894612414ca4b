#include "cli/keys/past.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "cli/backup/archive_load.h"
#include "cli/terminal.h"
#include "kv/retention.h"

/* The path is a header of HTTP/2, and a node takes 64 KiB of headers. The rest is for parameters and other headers. */
#define PATH_BYTES_MAX (60u * 1024)
/* A key of this size fits into a path, even if each of its bytes takes three. */
#define KEY_BYTES_THAT_FIT (16u * 1024)

void history_append_path(struct call_run *run, struct bytes key, bool is_prefix, const char *at, struct buffer *path)
{
    char text[CALENDAR_TEXT_BYTES];
    int64_t second;
    buffer_append_string(path, is_prefix ? "/v1/history?prefix=" : "/v1/history?key=");
    buffer_append_for_url(path, key);
    if (path->size > PATH_BYTES_MAX) {
        call_reject(run, CTL_BAD_ARGUMENTS, "KEY is too long for this command; give its beginning, and add --prefix");
    }
    if (at == NULL || run->problem.size > 0 || !timestamp_parse(at, time(NULL), &second, &run->problem)) return;
    /* "Ten minutes ago" goes by the cluster's clock, which may differ from that of this machine. */
    buffer_append_format(path, "&at=%s", at[0] == '-' ? at : calendar_format(second, text));
}

const json_t *history_query(struct call_run *run, struct bytes path, struct arena *arena)
{
    if (!call_connect(run, false)) return NULL;
    char *terminated = memcpy(arena_alloc(arena, path.size + 1), path.data, path.size);
    terminated[path.size] = '\0';
    const json_t *page = session_call_json(run->session, "GET", terminated, "", "changes", arena);
    if (page == NULL) {
        call_fail(run);
        if (session_error(run->session) == ERR_COMPACTED && !run->remote.json) {
            fputs("If there is an archive, add --archive=TARGET.\n", stderr);
        }
        return NULL;
    }

    /* A page that names itself as the next one would be asked for forever. */
    if (json_get_integer(page, "revision") > 0 && strcmp(json_get_text(page, "next"), terminated) != 0) return page;
    run->exit_code = cli_fail(CLI_FAILED, "the answer of %s can't be read", session_endpoint(run->session));
    return NULL;
}

const json_t *history_query_at(struct call_run *run, struct bytes key, const char *at)
{
    struct buffer path = {0};
    if (key.size > KEY_BYTES_THAT_FIT) key.size = KEY_BYTES_THAT_FIT; /* the key matters only for the caller's rights */
    history_append_path(run, key, false, at, &path);
    buffer_append_string(&path, "&limit=1");
    const json_t *page = history_query(run, buffer_bytes(&path), &run->arena);
    buffer_free(&path);
    return page;
}

struct archive_state *history_load_archive(struct call_run *run, const struct history_archive *archive, const char *at,
                                           store_revision revision)
{
    struct recovery_target moment = {.revision = revision, .timeline = archive->timeline};
    if (at != NULL && run->problem.size == 0 && timestamp_parse(at, time(NULL), &moment.time_s, &run->problem)) {
        moment.has_time = true;
    }
    if (!call_connect(run, false)) return NULL;
    struct archive_state *state = cli_archive_load(archive->place, archive->key_file, moment);
    if (state == NULL) run->exit_code = CLI_FAILED;
    return state;
}

const char *history_time_text(const json_t *object, const char *name, char out[static CALENDAR_TEXT_BYTES])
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
    if (json_object_get(page, "archive") != NULL) {
        buffer_append_string(out, "`coracle archive check ");
        terminal_append_shell_word(out, json_get_text(page, "archive"));
        buffer_append_string(out, "` says how far back the archive reaches.\n");
    } else if (oldest > 1) {
        buffer_append_format(out, "The history reaches back to revision %" PRId64 "%s%s. " RETENTION_ADVICE ".\n",
                             oldest, since != NULL ? ", and by time to " : "", since != NULL ? since : "");
    } else {
        buffer_append_format(out, "The history reaches back to the first change%s%s.\n",
                             since != NULL ? ", and by time to " : "", since != NULL ? since : "");
    }
}
