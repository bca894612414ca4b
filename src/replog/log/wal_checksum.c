/* wal_checksum.c - computes and verifies the checksums of WAL segment headers and batches (wal_format.h). A batch is
   checksummed block by block: see wal_block_verify. */
#include "replog/log/wal_format.h"

#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"

#define SEGMENT_MAGIC 0x47534c43u /* "CLSG" */
#define CRC_OFFSET 4u
#define END_MARKER_OFFSET 510u

#define HEADER_UNCERTAIN 1u
#define HEADER_EXTENT_UNKNOWN 2u

_Static_assert(WAL_BLOCK_CONTENT_OFFSET + WAL_BLOCK_CONTENT_BYTES == END_MARKER_OFFSET, "the content fills a block");

/* ---- Tags and end markers ---- */

/* Returns the block tag (wal_format.h) with ordinal `slot`, which is in [0, WAL_TAGS). Multiples of 8 are skipped,
   because the end marker derived from such a tag would contain a zero byte. */
static uint8_t tag_at(uint32_t slot)
{
    return (uint8_t)(1 + slot + slot / 7);
}

static uint8_t tag_of(uint64_t segment_number)
{
    return tag_at((uint32_t)(segment_number % WAL_TAGS));
}

/* Returns the two-byte marker that ends each block with this tag. The marker is the tag's codeword in the 16-bit
   first-order Reed-Muller code. */
static uint16_t end_marker(uint8_t tag)
{
    static const uint16_t rows[] = {0xaaaa, 0xcccc, 0xf0f0, 0xff00, 0xffff};
    uint16_t marker = 0;
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        if ((tag >> i & 1) != 0) marker ^= rows[i];
    }
    return marker;
}

bool wal_block_is_partial(uint64_t segment_number, const uint8_t *block)
{
    uint8_t tag = tag_of(segment_number);
    uint16_t marker = get_u16(block + END_MARKER_OFFSET), own = end_marker(tag);
    /* The end marker occupies the block's last two bytes. `half` detects a write that stopped between them. The first
       of the two bytes is then new: it matches this segment's marker, or is zero if the block is padding. */
    bool half = (marker & 0xff) == (own & 0xff) || (block[0] == 0 && (marker & 0xff) == 0);
    if (marker == 0 || (half && marker >> 8 == 0)) return true;
    if (marker == own || (block[0] != tag && block[0] != 0)) return false;
    for (uint32_t i = 0; i < WAL_TAGS; i++) {
        uint16_t before = end_marker(tag_at(i));
        if (marker == before || (half && marker >> 8 == before >> 8)) return true;
    }
    return false;
}

bool wal_block_is_zero(const uint8_t *block)
{
    /* Fast path: a block that was written always has a nonzero byte among its first 8 or its last 8 bytes. */
    if (get_u64(block) != 0 || get_u64(block + WAL_BLOCK_BYTES - 8) != 0) return false;
    /* The first 8 bytes are zero, so the block is zero if each byte equals the one 8 bytes earlier. */
    return memcmp(block, block + 8, WAL_BLOCK_BYTES - 8) == 0;
}

bool wal_block_has_end_marker(const uint8_t *block)
{
    return block[0] != 0 && get_u16(block + END_MARKER_OFFSET) == end_marker(block[0]);
}

/* Returns the checksum of a block, which covers all bytes except the four that hold it. */
static uint32_t block_crc(uint32_t seed, const uint8_t *block)
{
    size_t after = CRC_OFFSET + sizeof(uint32_t);
    return crc32c(crc32c(seed, block, CRC_OFFSET), block + after, WAL_BLOCK_BYTES - after);
}

/* ---- Segment headers ---- */

void wal_segment_header_encode(const struct wal_segment_header *header, uint8_t *block)
{
    memset(block, 0, WAL_BLOCK_BYTES);
    block[0] = tag_of(header->file.number);
    put_u32(block + 8, SEGMENT_MAGIC);
    put_u32(block + 12, WAL_VERSION);
    put_u64(block + 16, header->log_id);
    put_u64(block + 24, header->file.number);
    put_u64(block + 32, header->size_bytes);
    put_u64(block + 40, header->first_index);
    put_u64(block + 48, header->previous_term);
    put_u32(block + 56, header->previous_chain);
    put_u64(block + 64, header->first_batch_number);
    if (header->uncertain) {
        put_u64(block + 72, header->known_last_index);
        put_u64(block + 80, header->known_last_term);
        block[88] = (uint8_t)(HEADER_UNCERTAIN | (header->extent_known ? 0 : HEADER_EXTENT_UNKNOWN));
    }
    put_u64(block + 96, header->file.created_as);
    put_u16(block + END_MARKER_OFFSET, end_marker(block[0]));
    put_u32(block + CRC_OFFSET, block_crc(0, block));
}

enum error wal_segment_header_decode(const uint8_t *block, struct wal_segment_header *out)
{
    if (wal_block_is_zero(block)) return ERR_NO_FILE;
    if (!wal_block_has_end_marker(block) || get_u32(block + CRC_OFFSET) != block_crc(0, block)) return ERR_CORRUPT_FILE;
    if (get_u32(block + 8) != SEGMENT_MAGIC) return ERR_CORRUPT_FILE;
    uint32_t version = get_u32(block + 12);
    if (version == 0) return ERR_CORRUPT_FILE;
    if (version != WAL_VERSION) return ERR_BAD_VERSION;
    uint8_t flags = block[88];
    *out = (struct wal_segment_header){
        .log_id = get_u64(block + 16),
        .file = {.number = get_u64(block + 24), .created_as = get_u64(block + 96)},
        .size_bytes = get_u64(block + 32),
        .first_index = get_u64(block + 40),
        .previous_term = get_u64(block + 48),
        .previous_chain = get_u32(block + 56),
        .first_batch_number = get_u64(block + 64),
        .uncertain = flags != 0,
        .extent_known = flags == HEADER_UNCERTAIN,
        .known_last_index = get_u64(block + 72),
        .known_last_term = get_u64(block + 80),
    };
    bool possible = out->first_index > 0 && out->file.number > 0 && block[0] == tag_of(out->file.number);
    return possible ? ERR_OK : ERR_CORRUPT_FILE;
}

bool wal_segment_header_is_stale(const struct wal_segment_header *header, uint64_t log_id, struct wal_file file)
{
    return header->log_id == log_id && header->file.created_as == file.created_as && header->file.number < file.number;
}

/* ---- Blocks ---- */

/* Returns the CRC of the log ID and the file's identity, which seeds the checksum of every block in the file. */
static uint32_t file_seed(uint64_t log_id, struct wal_file file)
{
    uint8_t front[16];
    put_u64(front, log_id);
    put_u64(front + 8, file.created_as);
    return crc32c(0, front, sizeof front);
}

static uint32_t located_block_crc(uint32_t seed, uint32_t block_number, const uint8_t *block)
{
    uint8_t number[4];
    put_u32(number, block_number);
    return block_crc(crc32c(seed, number, sizeof number), block);
}

void wal_blocks_seal(const struct wal_batch_location *location, uint8_t *blocks, size_t count)
{
    uint32_t seed = file_seed(location->log_id, location->file);
    uint8_t tag = tag_of(location->file.number);
    uint16_t marker = end_marker(tag);
    uint32_t first_block = (uint32_t)(location->offset / WAL_BLOCK_BYTES);
    for (size_t i = 0; i < count; i++) {
        uint8_t *block = blocks + i * WAL_BLOCK_BYTES;
        block[0] = tag;
        put_u16(block + END_MARKER_OFFSET, marker);
        put_u32(block + CRC_OFFSET, located_block_crc(seed, first_block + (uint32_t)i, block));
    }
}

void wal_block_header_decode(const uint8_t *block, struct wal_block_header *out)
{
    *out = (struct wal_block_header){
        .batch_number = get_u32(block + 8),
        .number = get_u16(block + 12) | (uint32_t)(block[1] & 0xf) << 16,
        .count = get_u16(block + 14) | (uint32_t)(block[1] >> 4) << 16,
        .used_bytes = get_u16(block + 2),
        .last_index = get_u64(block + 16),
        .last_term = get_u64(block + 24),
    };
}

enum wal_block_state wal_block_verify(uint64_t log_id, struct wal_file file, uint32_t block_number,
                                      const uint8_t *block, struct wal_block_header *out)
{
    if (wal_block_is_zero(block)) return WAL_BLOCK_UNWRITTEN;
    if (wal_block_is_partial(file.number, block)) return WAL_BLOCK_PARTIAL;
    if (!wal_block_has_end_marker(block)) return WAL_BLOCK_CORRUPT;
    if (get_u32(block + CRC_OFFSET) != located_block_crc(file_seed(log_id, file), block_number, block)) {
        return WAL_BLOCK_CORRUPT;
    }
    if (block[0] != tag_of(file.number)) return WAL_BLOCK_UNWRITTEN;
    wal_block_header_decode(block, out);
    /* Check that a writer could have produced this header. All blocks of a batch except the last are full. */
    bool last = out->number + 1 == out->count;
    bool possible = out->number < out->count && out->count <= WAL_BATCH_BLOCKS_MAX && out->number <= block_number &&
                    out->used_bytes >= 1 && out->used_bytes <= WAL_BLOCK_CONTENT_BYTES &&
                    (last || out->used_bytes == WAL_BLOCK_CONTENT_BYTES) && out->last_index > 0;
    return possible ? WAL_BLOCK_GOOD : WAL_BLOCK_CORRUPT;
}

const char *wal_block_state_name(enum wal_block_state state)
{
    switch (state) {
    case WAL_BLOCK_GOOD:
        return "good";
    case WAL_BLOCK_UNWRITTEN:
        return "untouched";
    case WAL_BLOCK_PARTIAL:
        return "cut";
    case WAL_BLOCK_CORRUPT:
        return "damaged";
    }
    return "unknown";
}

/* ---- Scrubbing a segment ---- */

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
    /* Tolerate a partially written padding block. A crash can interrupt a write after the batch but inside its padding.
       If the file was recycled, that block then still has its old end marker. */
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
