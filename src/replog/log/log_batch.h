/* log_batch.h - decodes one batch into entries. */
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
 * Parses `content`, joined from the batch's blocks, into `batch`. The array of entries is reused and grows as needed; the
 * entries belong to the caller. Checks everything that the batch can show by itself: sizes, consecutive indexes, terms
 * that don't fall, the chain from the first record on, and that the last record is the one that `header` names. Doesn't
 * check what the first record follows. Returns ERR_CORRUPT_FILE, with *reason (static), if a check fails; `batch` then has no
 * entries.
 */
enum error wal_batch_parse(struct wal_batch *batch, struct bytes content, const struct wal_block_header *header,
                           const char **reason);

/* Drops the entries; keeps the array. */
void wal_batch_clear(struct wal_batch *batch);
void wal_batch_free(struct wal_batch *batch);

/*
 * Decodes one batch at a known place, for reading entries back for a peer. `data` holds the `size` bytes that the batch
 * takes in the file. The entries (out) and their array (mem_free) are owned by the caller. Errors: ERR_CORRUPT_FILE, with the
 * offset in the file of the first bad block in *bad_offset.
 */
enum error wal_batch_decode(const struct wal_batch_location *location, const uint8_t *data, size_t size,
                            struct entry ***entries, uint32_t *entry_count, uint64_t *bad_offset);

#endif
