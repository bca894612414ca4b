/*
 * past.h - finds the revision of a time, for commands that read the past. The etcd interface has no times, so this asks
 * GET /v1/history, or reads an archive.
 */
#ifndef CORACLE_CLI_KEYS_PAST_H
#define CORACLE_CLI_KEYS_PAST_H

#include "backup/timestamp.h"
#include "cli/backup/archive_load.h"
#include "cli/call.h"
#include "codec/json.h"

/* Appends the path of the first page of changes: of a key, or below a prefix; up to the time `at` if that isn't NULL. Notes
   a problem in `run` if the time can't be read. */
void history_append_path(struct call_run *run, struct bytes key, bool is_prefix, const char *at, struct buffer *path);
/* Opens the session if necessary, and returns the page, which is in `arena`. Returns NULL after printing why there is
   none. */
const json_t *history_query(struct call_run *run, struct bytes path, struct arena *arena);
/* Does the same for a short page, whose "revision" is that at the time `at`. The user must be allowed to read `key`. */
const json_t *history_query_at(struct call_run *run, struct bytes key, const char *at);

/* The flags for a past that the cluster has forgotten. */
struct history_archive {
    const char *place, *key_file; /* NULL if the flag isn't given */
    uint64_t timeline;            /* 0 if it isn't given */
};
#define HISTORY_ARCHIVE_ROWS(archive)                                                                                  \
    OPT_TEXT("archive", &(archive)->place, "TARGET",                                                                   \
             "Read the past from what `coracle archive TARGET` has kept, and not from the cluster."),                  \
        OPT_NUMBER("timeline", &(archive)->timeline, "N",                                                              \
                   "Read this timeline of the archive; `coracle archive check` lists them.", .low = 1,                 \
                   .high = ARCHIVE_NUMBER_MAX),                                                                        \
        ARCHIVE_KEY_ROW(&(archive)->key_file)
/* Opens the session, which uses no network yet. Returns the archive's state at the time `at` if that isn't NULL, else at
   the revision if that isn't 0, else its newest one. Returns NULL after printing why there is none. */
struct archive_state *history_load_archive(struct call_run *run, const struct history_archive *archive, const char *at,
                                           store_revision revision);

/* Writes the time that has this name in `object` as people read it, and returns it. Returns NULL if there is none. */
const char *history_time_text(const json_t *object, const char *name, char out[static CALENDAR_TEXT_BYTES]);
/* Appends a line that says how far back the history reaches, and which settings keep more. */
void history_append_extent(const json_t *page, struct buffer *out);

#endif
