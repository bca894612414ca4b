/*
 * wal_survey.h - finds out what a segment file holds, without decoding its entries.
 *
 * Startup recovery and `coracle backup --allow-corrupt` use this for files that the WAL metadata doesn't list. Such a
 * file is a spare, unless the WAL has written to it (SEGMENTS IN USE in wal.h). This module has no I/O.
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
    /* If the file has the header of another segment of this log, that segment's number, and otherwise 0. Somebody has
       then copied or renamed that segment, so the file may have the only copy of its entries. */
    uint64_t misplaced_number;
};

/* Feeds the file's next bytes. `size` must be a multiple of WAL_BLOCK_BYTES, except at the end of the file. */
void wal_survey_feed(struct wal_survey *survey, uint64_t log_id, struct wal_file file, const uint8_t *data,
                     size_t size);

/* Sums up the files that follow the segments in use. Start with a zeroed struct. */
struct wal_spares {
    uint64_t newest_number, oldest_blank_number, misplaced_number_max;
};

void wal_spares_add(struct wal_spares *spares, uint64_t number, const struct wal_survey *survey);

/*
 * Returns the number of a segment after `last_used` that these files show to have been in use, or 0. The metadata is then
 * outdated, and that segment is lost or misplaced. There are two kinds of evidence: a header of such a segment, and a
 * later file while the expected spare is gone. A spare is created only once its predecessor is in use.
 */
uint64_t wal_spares_find_lost_segment(const struct wal_spares *spares, uint64_t last_used);

#endif
