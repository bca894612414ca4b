/*
 * ---- Scrubbing a segment ----
 *
 * Verifies that the used part of a segment is still as it was written: the header, then a sequence of batches, each
 * made of good blocks followed by unwritten padding. A torn tail is beyond the used part and must not be fed. Entries
 * and chain values aren't decoded, because a block's checksum already covers its offset, its file and its WAL.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_VERIFY_H
#define CORACLE_REPLOG_LOG_LOG_VERIFY_H

#include "replog/log/wal_format.h"

struct wal_scrub {
    uint64_t log_id;
    struct wal_file file;
    bool headless;   /* tolerate a header that a crash left unwritten or partial */
    bool blockwise;  /* only check for corrupt blocks, as the used size is unknown; set after wal_scrub_begin */
    uint64_t offset; /* file offset of the next byte to be fed */
    struct wal_block_header batch;
    uint32_t left; /* blocks of `batch` that are still expected */
};

/* Starts verifying a segment at offset 0. */
void wal_scrub_begin(struct wal_scrub *verify, uint64_t log_id, struct wal_file file, bool headless);

/* Verifies the next `size` bytes, a multiple of WAL_BATCH_ALIGNMENT. On a bad block, returns ERR_CORRUPT_FILE and sets
   *bad_offset; nothing more may be fed after that. */
enum error wal_scrub_feed(struct wal_scrub *verify, const uint8_t *data, size_t size, uint64_t *bad_offset);

/* Returns true if none of these blocks, read from file offset `offset`, is corrupt or partial. */
bool wal_blocks_are_recyclable(uint64_t log_id, struct wal_file file, uint64_t offset, const uint8_t *data,
                               size_t size);

/* Call it after all used bytes were fed. Returns ERR_CORRUPT_FILE if the last batch is incomplete. */
enum error wal_scrub_end(const struct wal_scrub *verify, uint64_t *bad_offset);

#endif
