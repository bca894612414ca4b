/*
 * archived_changes.h - lists the changes that an archive has, in the form of GET /v1/history.
 */
#ifndef CORACLE_CLI_KEYS_ARCHIVED_CHANGES_H
#define CORACLE_CLI_KEYS_ARCHIVED_CHANGES_H

#include "cli/keys/past.h"

/* The caller sets the first four fields, and the others begin as zero. */
struct archived_changes {
    const struct history_archive *from;
    struct bytes key;
    bool is_prefix;
    const char *at; /* only changes before this time; or NULL */

    struct archive *archive; /* the caller closes it */
    uint64_t before_ms;
    uint64_t number; /* of the next file; 0 at the end */
    uint32_t corrupt_count;
    bool has_reached_time; /* a file from before `at` was read */
};

/* Returns the next page, newest first, which is in `arena`. Returns NULL after printing why there is none. A change that
   the archiver has caught up on has "made_after" and "made_before" in place of "time". A corrupt file is named and left
   out, and the command's exit code is then 1. */
const json_t *archived_changes_next(struct call_run *run, struct archived_changes *query, struct arena *arena);

#endif
