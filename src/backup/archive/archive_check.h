/*
 * `coracle archive check` (archive_check.c) reads every retained object, and reports which ranges can be restored.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVE_CHECK_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVE_CHECK_H

#include "backup/archive/archive.h"

struct archive_span {
    uint64_t timeline, cluster_id; /* the id is 0 if release 0.4 didn't record it */
    uint64_t first_revision, last_revision;
    uint64_t from_ms, to_ms;
    const char *gap; /* static text: why there is a gap before this span; NULL if there is none */
};

struct archive_spans {
    struct archive_span *items;
    size_t count, capacity;
};

struct archive_check {
    struct archive_spans spans;   /* each is an intact base backup plus the intact change files after it */
    struct archive_spans untimed; /* revisions that can be restored, but have no known times */
    const char *gap_after;        /* static text: why the last span stops before the archive's end; or NULL */
    uint64_t file_count, size_bytes;
    struct buffer corruption; /* one line for each corrupt object, up to ARCHIVE_CORRUPT_FILES_MAX */
    uint64_t corrupt_count;
};

/* Checks a scanned archive, and reports progress. Corruption is reported in `out`, not as an error. Returns the errors
   of target.h, or ERR_COMPACTED if files keep expiring before they are read; archive->text has the message. The caller
   frees `out`, also after an error. */
enum error archive_check_run(struct archive *archive, struct archive_check *out);
void archive_check_free(struct archive_check *check);

#endif
