/* ---- Decoding batches ---- */
#ifndef CORACLE_REPLOG_LOG_LOG_BATCH_H
#define CORACLE_REPLOG_LOG_LOG_BATCH_H

#include "replog/log/wal_format.h"

struct wal_batch {
    raft_index first_index;
    raft_index last_index;
    raft_term last_term;
    raft_index commit;
    struct entry **entries;
    uint32_t entry_count;
    uint32_t entry_capacity;
};

/*
 * Parses `content`, the concatenated content areas of a batch's blocks, into `batch`. The entry array is reused and
 * grows as needed. The caller owns the entries.
 *
 * Validates the batch in isolation: sizes, consecutive indexes, non-decreasing terms, the chain values after the first
 * record, and that the last record matches `header`. The caller checks how the first record connects to the log. On
 * failure, returns ERR_CORRUPT_FILE, sets *reason to a static string, and leaves `batch` empty.
 */
enum error wal_batch_parse(struct wal_batch *batch, struct bytes content, const struct wal_block_header *header,
                           const char **reason);

/* Releases the entries, but keeps the array for reuse. */
void wal_batch_clear(struct wal_batch *batch);
void wal_batch_free(struct wal_batch *batch);

/*
 * Verifies and decodes the batch at a known location. `data` holds `size` bytes of the file from that location on. The
 * caller owns the returned entries and their array (mem_free). On failure, returns ERR_CORRUPT_FILE and sets
 * *bad_offset to the file offset of the first bad block.
 */
enum error wal_batch_decode(const struct wal_batch_location *location, const uint8_t *data, size_t size,
                            struct entry ***entries, uint32_t *entry_count, uint64_t *bad_offset);

#endif
