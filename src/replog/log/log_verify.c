#include "replog/log/log_verify.h"

#include "base/check.h"

void log_verify_begin(struct log_verify *verify, uint64_t log_id, struct log_file file, bool headless)
{
    *verify = (struct log_verify){.log_id = log_id, .file = file, .headless = headless};
}

static bool header_is_good(const struct log_verify *verify, const uint8_t *block)
{
    struct log_segment_header header;
    switch (log_segment_header_decode(block, &header)) {
    case ERR_OK:
        if (log_segment_header_is_old(&header, verify->log_id, verify->file)) return verify->headless;
        return header.log_id == verify->log_id && header.file.number == verify->file.number &&
               header.file.made_as == verify->file.made_as;
    case ERR_NO_FILE:
        return verify->headless;
    default:
        return verify->headless && log_block_is_cut(verify->file.number, block);
    }
}

static bool is_corrupt(const struct log_verify *verify, uint32_t number, const uint8_t *block)
{
    struct log_segment_header header;
    struct log_block_header batch;
    if (number > 0) return log_block_read(verify->log_id, verify->file, number, block, &batch) == LOG_BLOCK_CORRUPT;
    return log_segment_header_decode(block, &header) == ERR_CORRUPT_FILE &&
           !log_block_is_cut(verify->file.number, block);
}

static bool block_is_good(struct log_verify *verify, const uint8_t *block)
{
    uint32_t number = (uint32_t)(verify->offset / LOG_BLOCK_BYTES);
    if (verify->apart) return !is_corrupt(verify, number, block);
    if (number == 0) return header_is_good(verify, block);
    bool begins = verify->offset % LOG_BATCH_ALIGNMENT == 0 && verify->offset >= LOG_SEGMENT_HEADER_BYTES;
    struct log_block_header header;
    enum log_block_state state = log_block_read(verify->log_id, verify->file, number, block, &header);
    /* A crash may have cut the padding of a complete batch. The block then still has the old end of an earlier use. */
    bool cut_padding = state == LOG_BLOCK_CUT && block[LOG_BLOCK_BYTES - 1] != 0;
    if (verify->left == 0 && !begins) return state == LOG_BLOCK_UNTOUCHED || cut_padding;
    if (state != LOG_BLOCK_GOOD) return false;
    if (verify->left == 0) {
        if (header.number != 0) return false;
        verify->batch = header;
        verify->left = header.count - 1u;
        return true;
    }
    const struct log_block_header *batch = &verify->batch;
    bool fits = header.batch_number == batch->batch_number && header.count == batch->count &&
                header.number == batch->count - verify->left && header.last_index == batch->last_index &&
                header.last_term == batch->last_term;
    verify->left--;
    return fits;
}

enum error log_verify_feed(struct log_verify *verify, const uint8_t *data, size_t size, uint64_t *bad_offset)
{
    CHECK(size % LOG_BATCH_ALIGNMENT == 0);
    for (size_t at = 0; at < size; at += LOG_BLOCK_BYTES, verify->offset += LOG_BLOCK_BYTES) {
        if (block_is_good(verify, data + at)) continue;
        *bad_offset = verify->offset;
        return ERR_CORRUPT_FILE;
    }
    return ERR_OK;
}

enum error log_verify_end(const struct log_verify *verify, uint64_t *bad_offset)
{
    *bad_offset = verify->offset;
    return verify->left == 0 ? ERR_OK : ERR_CORRUPT_FILE;
}

bool log_verify_reusable(uint64_t log_id, struct log_file file, uint64_t offset, const uint8_t *data, size_t size)
{
    struct log_segment_header header;
    struct log_block_header block;
    for (size_t at = 0; at < size; at += LOG_BLOCK_BYTES) {
        uint32_t number = (uint32_t)((offset + at) / LOG_BLOCK_BYTES);
        enum log_block_state state = log_block_read(log_id, file, number, data + at, &block);
        bool good = number == 0 ? log_segment_header_decode(data, &header) == ERR_OK
                                : state == LOG_BLOCK_GOOD || state == LOG_BLOCK_UNTOUCHED;
        if (!good) return false;
    }
    return true;
}
