/*
 * log_verify.h - checks, for the background scrub, that a written part of a segment is still as it was written.
 *
 * Checks only what recovery relies on: the header, and then batch after batch, each made of good blocks of one batch
 * and then untouched padding. Blocks of a write that a crash interrupted lie beyond the bytes in use and aren't fed.
 * The check needs no entries and no chain: a block's checksum covers its place, its segment and its log.
 */
#ifndef CORACLE_REPLOG_LOG_LOG_VERIFY_H
#define CORACLE_REPLOG_LOG_LOG_VERIFY_H

#include "replog/log/wal_format.h"

struct wal_scrub {
    uint64_t log_id;
    struct wal_file file;
    bool headless;   /* a crash left the header untouched or cut, and only the batch is checked */
    bool blockwise;  /* checks each block by itself, since the bytes in use aren't known; set after wal_scrub_begin */
    uint64_t offset; /* of the bytes that are fed next */
    struct wal_block_header batch;
    uint32_t left; /* number of blocks of `batch` that must follow */
};

/* Begins at offset 0 of a segment. */
void wal_scrub_begin(struct wal_scrub *verify, uint64_t log_id, struct wal_file file, bool headless);

/* Checks the next bytes in use, a multiple of WAL_BATCH_ALIGNMENT. Returns ERR_CORRUPT_FILE if the block at *bad_offset
   isn't as it was written; no more may be fed then. */
enum error wal_scrub_feed(struct wal_scrub *verify, const uint8_t *data, size_t size, uint64_t *bad_offset);

/* Returns true if this part of the file (whole blocks) doesn't prevent its reuse: no block is damaged or cut. */
bool wal_blocks_are_recyclable(uint64_t log_id, struct wal_file file, uint64_t offset, const uint8_t *data,
                               size_t size);

/* Ends the check after all bytes in use were fed. Returns ERR_CORRUPT_FILE if a batch is incomplete. */
enum error wal_scrub_end(const struct wal_scrub *verify, uint64_t *bad_offset);

#endif
