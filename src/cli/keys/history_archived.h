/*
 * history_archived.h - reads the changes in an archive or a snapshot, in the page format of GET /v1/history.
 */
#ifndef CORACLE_CLI_KEYS_HISTORY_ARCHIVED_H
#define CORACLE_CLI_KEYS_HISTORY_ARCHIVED_H

#include "cli/keys/history_query.h"

/* An iterator over the changes in an archive or a snapshot. The caller sets the first five fields, and zeroes the rest. */
struct archived_changes {
    const struct history_archive *from;
    struct bytes key;
    bool is_prefix;
    const char *at;    /* only changes before this time; or NULL */
    uint64_t since_ms; /* only changes that the archiver saw at this time or later; 0 for all */

    struct archive *archive; /* the caller closes it */
    uint64_t before_ms;
    uint64_t number; /* the number of the next change file to read; 0 if there is none */
    uint32_t corrupt_count;
    bool has_reached_time;  /* a change file with data from before `at` has been read */
    bool has_reached_since; /* the files that have been read have all changes since `since_ms` */

    struct archive_state *snapshot;     /* the caller frees it */
    uint64_t position;                  /* for a prefix: the position in the snapshot's history to continue from */
    const struct store_record *version; /* for a key: its next older version, or NULL */
};

/* Returns the next page of changes, newest first, allocated in `arena`. On failure, prints the error and returns NULL.
   If a change was archived too late for its exact time to be known, it has the fields "made_after" and "made_before"
   instead of "time". A corrupt file is reported and skipped, and sets the exit code to 1. */
const json_t *archived_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena);
/* Like archived_changes_next, for a snapshot. Its changes have no times. */
const json_t *snapshot_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena);
/* Appends the command that lists what the archive contains. */
void history_append_archive_check(const struct history_archive *archive, struct buffer *out);

#endif
