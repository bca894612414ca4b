/*
 * wal_survey.h - finds out what a segment file holds, without decoding its entries.
 *
 * Startup recovery and `coracle backup --damaged` use this for files that the WAL metadata doesn't list. Such a file is
 * a spare, unless the WAL has written to it (SEGMENTS IN USE in wal.h). This module has no I/O.
 */
#ifndef CORACLE_REPLOG_LOG_WAL_SURVEY_H
#define CORACLE_REPLOG_LOG_WAL_SURVEY_H

#include "replog/log/wal_format.h"

/* What a file holds. If several values apply to its blocks, the file has the last of them. wal_scan.h explains the
   states of a block. */
enum wal_content {
    WAL_CONTENT_BLANK,   /* only unwritten blocks */
    WAL_CONTENT_TORN,    /* a partial block */
    WAL_CONTENT_FOREIGN, /* a corrupt block, or data of another file */
    WAL_CONTENT_WRITTEN, /* a header or a block that this WAL wrote for this segment, as its checksum proves */
};

/* Start with a zeroed struct, which describes an empty file. */
struct wal_survey {
    uint64_t size_bytes; /* fed so far */
    enum wal_content content;
    bool has_header; /* the first block is neither unwritten nor partial; it may be corrupt */
};

/* Feeds the file's next bytes. `size` must be a multiple of WAL_BLOCK_BYTES, except at the end of the file. */
void wal_survey_feed(struct wal_survey *survey, uint64_t log_id, struct wal_file file, const uint8_t *data,
                     size_t size);

#endif
