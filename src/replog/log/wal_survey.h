/*
 * wal_survey.h - tells the WAL's segments in use from its spare files, without decoding any entries.
 *
 * A file that the WAL metadata doesn't list is a spare, unless the WAL has written to it (SEGMENTS IN USE in wal.h).
 * This module has no I/O: the caller reads the files.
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

/* The segment files in a WAL's directory, in ascending order of their numbers. All pointers are borrowed. */
struct wal_listing {
    const struct wal_metadata *metadata;
    bool is_metadata_lost; /* `metadata` is only a guess from the names of the files */
    bool is_live_copy;     /* see LIVE COPIES in wal.h */
    uint32_t file_count;
    uint64_t (*number_of)(void *user, uint32_t index);
    /* Surveys a complete file. It is called only for the newest files, possibly more than once for each. */
    enum error (*survey)(void *user, uint32_t index, struct wal_survey *out);
    void *user;
};

struct wal_segments_in_use {
    uint32_t file_count;  /* this many of the first files are obsolete or in use, and the others are spares */
    uint64_t last_listed; /* this segment must exist, with its header; 0 if there is none */
};

/* Finds out where the spares begin. On success, each spare has been surveyed. Errors: those of listing->survey, after
   which *out is undefined. */
enum error wal_find_segments_in_use(const struct wal_listing *listing, struct wal_segments_in_use *out);

#endif
