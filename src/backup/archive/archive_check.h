/*
 * archive_check.h - reads every object that an archive keeps, and finds out what can be restored.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVE_CHECK_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVE_CHECK_H

#include "backup/archive/archive.h"

struct archive_span {
    uint64_t timeline, cluster_id; /* the id is 0 if release 0.4 didn't record it */
    uint64_t first_revision, last_revision;
    uint64_t from_ms, to_ms;
    const char *gap; /* static; why the points between the previous span and this one are missing, or NULL */
};

struct archive_spans {
    struct archive_span *items;
    size_t count, capacity;
};

struct archive_check {
    struct archive_spans spans;   /* each is an intact full copy, and the intact change files after it */
    struct archive_spans untimed; /* revisions that can be restored, but whose times aren't known */
    const char *gap_after;        /* static; why the last span doesn't reach the archive's end, or NULL */
    uint64_t file_count, size_bytes;
    struct buffer corruption; /* a line for each object, up to ARCHIVE_CORRUPT_FILES_MAX */
    uint64_t corrupt_count;
};

/* The archive must have been scanned. Corruption is a result, not an error. Errors are those of the target, and
   ERR_COMPACTED if files keep expiring before they are read; archive->text has the reason. Reports progress. The caller
   frees `out` in any case. */
enum error archive_check_run(struct archive *archive, struct archive_check *out);
void archive_check_free(struct archive_check *check);

#endif
