#include "replog/log/log_verify.h"

#include "base/check.h"

void wal_scrub_begin(struct wal_scrub *scrub, uint64_t log_id, struct wal_file file, bool headless)
{
    *scrub = (struct wal_scrub){.log_id = log_id, .file = file, .headless = headless};
}

static bool scrub_header_is_valid(const struct wal_scrub *scrub, const uint8_t *block)
{
    struct wal_segment_header header;
    switch (wal_segment_header_decode(block, &header)) {
    case ERR_OK:
        if (wal_segment_header_is_stale(&header, scrub->log_id, scrub->file)) return scrub->headless;
        return header.log_id == scrub->log_id && header.file.number == scrub->file.number &&
               header.file.created_as == scrub->file.created_as;
    case ERR_NO_FILE:
        return scrub->headless;
    default:
        return scrub->headless && wal_block_is_partial(scrub->file.number, block);
    }
}

static bool scrub_block_is_corrupt(const struct wal_scrub *scrub, uint32_t number, const uint8_t *block)
{
    struct wal_segment_header header;
    struct wal_block_header batch;
    if (number > 0) return wal_block_verify(scrub->log_id, scrub->file, number, block, &batch) == WAL_BLOCK_CORRUPT;
    return wal_segment_header_decode(block, &header) == ERR_CORRUPT_FILE &&
           !wal_block_is_partial(scrub->file.number, block);
}

static bool scrub_block_is_valid(struct wal_scrub *scrub, const uint8_t *block)
{
    uint32_t number = (uint32_t)(scrub->offset / WAL_BLOCK_BYTES);
    if (scrub->blockwise) return !scrub_block_is_corrupt(scrub, number, block);
    if (number == 0) return scrub_header_is_valid(scrub, block);
    bool begins = scrub->offset % WAL_BATCH_ALIGNMENT == 0 && scrub->offset >= WAL_SEGMENT_HEADER_BYTES;
    struct wal_block_header header;
    enum wal_block_state state = wal_block_verify(scrub->log_id, scrub->file, number, block, &header);
    /* A crash may have interrupted the padding of a complete batch, leaving an end marker from the file's earlier
       use. */
    bool partial_padding = state == WAL_BLOCK_PARTIAL && block[WAL_BLOCK_BYTES - 1] != 0;
    if (scrub->left == 0 && !begins) return state == WAL_BLOCK_UNWRITTEN || partial_padding;
    if (state != WAL_BLOCK_GOOD) return false;
    if (scrub->left == 0) {
        if (header.number != 0) return false;
        scrub->batch = header;
        scrub->left = header.count - 1u;
        return true;
    }
    const struct wal_block_header *batch = &scrub->batch;
    bool fits = header.batch_number == batch->batch_number && header.count == batch->count &&
                header.number == batch->count - scrub->left && header.last_index == batch->last_index &&
                header.last_term == batch->last_term;
    scrub->left--;
    return fits;
}

enum error wal_scrub_feed(struct wal_scrub *scrub, const uint8_t *data, size_t size, uint64_t *bad_offset)
{
    CHECK(size % WAL_BATCH_ALIGNMENT == 0);
    for (size_t at = 0; at < size; at += WAL_BLOCK_BYTES, scrub->offset += WAL_BLOCK_BYTES) {
        if (scrub_block_is_valid(scrub, data + at)) continue;
        *bad_offset = scrub->offset;
        return ERR_CORRUPT_FILE;
    }
    return ERR_OK;
}

enum error wal_scrub_end(const struct wal_scrub *scrub, uint64_t *bad_offset)
{
    *bad_offset = scrub->offset;
    return scrub->left == 0 ? ERR_OK : ERR_CORRUPT_FILE;
}

bool wal_blocks_are_recyclable(uint64_t log_id, struct wal_file file, uint64_t offset, const uint8_t *data, size_t size)
{
    struct wal_segment_header header;
    struct wal_block_header block;
    for (size_t at = 0; at < size; at += WAL_BLOCK_BYTES) {
        uint32_t number = (uint32_t)((offset + at) / WAL_BLOCK_BYTES);
        enum wal_block_state state = wal_block_verify(log_id, file, number, data + at, &block);
        bool good = number == 0 ? wal_segment_header_decode(data, &header) == ERR_OK
                                : state == WAL_BLOCK_GOOD || state == WAL_BLOCK_UNWRITTEN;
        if (!good) return false;
    }
    return true;
}
