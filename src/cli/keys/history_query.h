/*
 * history_query.h - queries the history, and maps a time to a revision, for history, get --at and undo. The etcd v3 API has no timestamps, so this
 * uses GET /v1/history or an archive.
 */
#ifndef CORACLE_CLI_KEYS_HISTORY_QUERY_H
#define CORACLE_CLI_KEYS_HISTORY_QUERY_H

#include "api/rest/history_page.h"
#include "backup/timestamp.h"
#include "cli/backup/archive.h"
#include "cli/call.h"

#define HISTORY_PAGE_CHANGES 1000u

/* Appends the URL path that requests the first page of changes to a key or a prefix. If `at` isn't NULL, only changes
   before that time are requested. Records a usage error in `run` if the time is invalid or the key is too long. */
void history_append_path(struct call_run *run, struct bytes key, bool is_prefix, const char *at, struct buffer *path);
/* Connects if necessary, and fetches a page of GET /v1/history, allocated in `arena`. On failure, prints the error and
   returns NULL. */
const Coracle__HistoryPage *history_query(struct call_run *run, struct bytes path, struct arena *arena);

/* Fetches a one-item page of GET /v1/history, whose field "revision" is the store's revision at the time `at`. Needs
   read permission for `key`. */
const Coracle__HistoryPage *history_query_at(struct call_run *run, struct bytes key, const char *at);

/* Sets *out to the store's revision at the time `since`, or to 0 if the history doesn't go back that far. On failure,
   prints the error and returns false. */
bool history_find_start(struct call_run *run, struct bytes key, bool is_prefix, const char *since, store_revision *out);

/* The flags for reading from an archive or a snapshot instead of the cluster. */
struct history_archive {
    const char *location, *key_file; /* NULL if the flag isn't given */
    uint64_t timeline;               /* 0 if it isn't given */
};
#define HISTORY_ARCHIVE_ROWS(archive)                                                                                  \
    OPT_TEXT("archive", &(archive)->location, "TARGET",                                                                \
             "Read from this archive (see `coracle archive`) instead of the cluster. TARGET may also be a file from "  \
             "`etcdctl snapshot save` or `coracle backup`. Such a file has no timestamps, so give `coracle get` and "  \
             "`coracle undo` a revision (--rev) instead of a time."),                                                  \
        OPT_NUMBER("timeline", &(archive)->timeline, "N",                                                              \
                   "Read this timeline of the archive; `coracle archive check` lists them.", .low = 1,                 \
                   .high = ARCHIVE_NUMBER_MAX),                                                                        \
        ARCHIVE_KEY_ROW(&(archive)->key_file)
/* Returns true if --archive names a file, which is read as a snapshot. Doesn't open the file. */
bool history_archive_is_snapshot(const struct history_archive *archive);
/* Loads the archive's state at the time `at` if that isn't NULL, else at `revision` if that isn't 0, else the newest
   state. A snapshot has no times, so it fails with `at`. Only the keys that begin with `value_prefix` get their
   values. Also creates the session, without connecting. The caller frees the state. On failure, prints the error and
   returns NULL. */
struct archive_state *history_load_archive(struct call_run *run, const struct history_archive *archive, const char *at,
                                           store_revision revision, struct bytes value_prefix);

/* Appends a line that says how far back the history goes, and which settings retain more. */
void history_append_extent(const Coracle__HistoryPage *page, struct buffer *out);

#endif
