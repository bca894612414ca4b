/* wal_format.c - encodes and verifies segment headers, blocks, batches, file names and the WAL metadata. */
#include "replog/log/wal_format.h"

#include <lz4.h>
#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "replog/files/fixed_text.h"

#define SEGMENT_MAGIC 0x47534c43u /* "CLSG" */
#define CRC_OFFSET 4u
#define END_MARKER_OFFSET 510u

#define HEADER_UNCERTAIN 1u
#define HEADER_EXTENT_UNKNOWN 2u

#define METADATA_LISTS_NO_SPARE 1u

_Static_assert(WAL_BLOCK_CONTENT_OFFSET + WAL_BLOCK_CONTENT_BYTES == END_MARKER_OFFSET, "the content fills a block");

#define NAME_PREFIX "log-"
#define NAME_SUFFIX ".seg"
#define NAME_NUMBER_BYTES (sizeof NAME_PREFIX - 1 + FILE_NAME_DIGITS)
_Static_assert(NAME_NUMBER_BYTES + 1 + FILE_NAME_DIGITS + sizeof NAME_SUFFIX == WAL_SEGMENT_NAME_BYTES, "fits exactly");

#define BATCH_COUNT_OFFSET 16u
#define BATCH_SIZE_OFFSET 20u
#define BATCH_COMPRESSED 0x80000000u /* a flag in the entry count */
#define COMPRESSED_HEADER_BYTES (WAL_BATCH_HEADER_BYTES + 4u)
/* Smaller records are no reason to compress a batch: they cost little I/O, and their rate is limited by the CPU. */
#define COMPRESSIBLE_RECORD_BYTES_MIN 1024u
/* Long records of ordinary text shrink to about half, which isn't worth a quarter of the CPU time of their puts. Similar
   values, in neighboring records or in a transaction, shrink far more, and much faster. A sample tells them apart. */
#define LONG_RECORD_BYTES (16u * 1024)
#define SAMPLE_BYTES (4u * 1024)
#define SAMPLE_GAIN_MIN 4u
#define LZ4_WINDOW_BYTES (64u * 1024)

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
        return "corrupt";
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

/* ---- Encoding batches ---- */

static size_t batch_block_count(size_t record_bytes)
{
    return (WAL_BATCH_HEADER_BYTES + record_bytes + WAL_BLOCK_CONTENT_BYTES - 1) / WAL_BLOCK_CONTENT_BYTES;
}

size_t wal_batch_file_bytes(size_t record_bytes)
{
    size_t bytes = batch_block_count(record_bytes) * WAL_BLOCK_BYTES;
    return (bytes + WAL_BATCH_ALIGNMENT - 1) / WAL_BATCH_ALIGNMENT * WAL_BATCH_ALIGNMENT;
}

/* Spreads bytes over the content areas of consecutive blocks. */
struct content_writer {
    uint8_t *content; /* content area of the current block */
    size_t filled;
};

static void content_write(struct content_writer *writer, const uint8_t *data, size_t size)
{
    while (size > 0) {
        if (writer->filled == WAL_BLOCK_CONTENT_BYTES) {
            writer->content += WAL_BLOCK_BYTES;
            writer->filled = 0;
        }
        size_t part = min_u64(WAL_BLOCK_CONTENT_BYTES - writer->filled, size);
        memcpy(writer->content + writer->filled, data, part);
        writer->filled += part;
        data += part;
        size -= part;
    }
}

/* Writes the batch header. `size` is the number of bytes that will follow it. */
static struct content_writer content_begin(uint8_t *out, raft_index first_index, raft_index commit,
                                           uint32_t count_and_flag, size_t size)
{
    uint8_t *header = out + WAL_BLOCK_CONTENT_OFFSET;
    put_u64(header, first_index);
    put_u64(header + 8, commit);
    put_u32(header + BATCH_COUNT_OFFSET, count_and_flag);
    put_u32(header + BATCH_SIZE_OFFSET, (uint32_t)size);
    return (struct content_writer){.content = header, .filled = WAL_BATCH_HEADER_BYTES};
}

/* Completes the blocks at `out`, whose content is written, and pads them. `size` is as for content_begin. */
static void content_finish(const struct content_writer *writer, const struct wal_batch_location *location,
                           const struct entry *last, size_t size, uint8_t *out)
{
    size_t count = batch_block_count(size);
    CHECK(location->offset % WAL_BATCH_ALIGNMENT == 0 && location->offset >= WAL_SEGMENT_HEADER_BYTES);
    CHECK(writer->content == out + (count - 1) * WAL_BLOCK_BYTES + WAL_BLOCK_CONTENT_OFFSET);
    memset(writer->content + writer->filled, 0, WAL_BLOCK_CONTENT_BYTES - writer->filled);

    for (size_t i = 0; i < count; i++) {
        uint8_t *block = out + i * WAL_BLOCK_BYTES;
        block[1] = (uint8_t)(i >> 16 | count >> 16 << 4);
        put_u16(block + 2, (uint16_t)(i + 1 == count ? writer->filled : WAL_BLOCK_CONTENT_BYTES));
        put_u32(block + 8, (uint32_t)location->batch_number);
        put_u16(block + 12, (uint16_t)i);
        put_u16(block + 14, (uint16_t)count);
        put_u64(block + 16, entry_index(last));
        put_u64(block + 24, entry_term(last));
    }
    wal_blocks_seal(location, out, count);
    memset(out + count * WAL_BLOCK_BYTES, 0, wal_batch_file_bytes(size) - count * WAL_BLOCK_BYTES);
}

/* Returns the total size of the records, which must have consecutive indexes. */
static size_t batch_record_bytes(struct entry *const *entries, uint32_t entry_count)
{
    CHECK(entry_count > 0);
    size_t record_bytes = 0;
    for (uint32_t i = 0; i < entry_count; i++) {
        CHECK(entry_index(entries[i]) == entry_index(entries[0]) + i);
        record_bytes += entries[i]->record_bytes;
    }
    return record_bytes;
}

void wal_batch_encode(const struct wal_batch_location *location, raft_index commit, struct entry *const *entries,
                      uint32_t entry_count, uint8_t *out)
{
    size_t record_bytes = batch_record_bytes(entries, entry_count);
    CHECK(record_bytes <= WAL_BATCH_RECORD_BYTES_MAX);

    struct content_writer writer = content_begin(out, entry_index(entries[0]), commit, entry_count, record_bytes);
    for (uint32_t i = 0; i < entry_count; i++) content_write(&writer, entries[i]->record, entries[i]->record_bytes);
    content_finish(&writer, location, entries[entry_count - 1], record_bytes, out);
}

bool wal_batch_looks_compressible(struct entry *const *entries, uint32_t entry_count)
{
    size_t record_bytes = 0, promising_bytes = 0;
    for (uint32_t i = 0; i < entry_count; i++) {
        size_t size = entries[i]->record_bytes;
        record_bytes += size;
        if (size >= COMPRESSIBLE_RECORD_BYTES_MIN && !bytes_look_random(entry_payload_bytes(entries[i])))
            promising_bytes += size;
    }

    bool can_shrink = wal_batch_file_bytes(record_bytes) > WAL_BATCH_ALIGNMENT;
    return can_shrink && record_bytes <= WAL_BATCH_RECORD_BYTES_TARGET && promising_bytes >= record_bytes / 2;
}

/* Compresses a sample with the bytes before it as the dictionary, so that it shrinks as it would within the batch. The
   sample is from the last quarter, because the first of several similar values has nothing to refer to. */
static bool records_are_repetitive(const char *records, size_t record_bytes)
{
    size_t offset = record_bytes / 4 * 3, window_bytes = min_u64(offset, LZ4_WINDOW_BYTES);
    CHECK(offset + SAMPLE_BYTES <= record_bytes);

    LZ4_stream_t stream;
    LZ4_initStream(&stream, sizeof stream);
    LZ4_loadDict(&stream, records + offset - window_bytes, (int)window_bytes);
    char block[SAMPLE_BYTES / SAMPLE_GAIN_MIN];
    return LZ4_compress_fast_continue(&stream, records + offset, block, SAMPLE_BYTES, sizeof block, 1) > 0;
}

/* Compresses the records into `out`, and returns the size of the LZ4 block. Returns 0 unless the batch would be at
   least WAL_BATCH_ALIGNMENT smaller on disk, or if its records are long and not repetitive. Both buffers hold
   `record_bytes`. */
static size_t compress_records(struct entry *const *entries, uint32_t entry_count, size_t record_bytes,
                               uint8_t *scratch, uint8_t *out)
{
    size_t blocks_max = (wal_batch_file_bytes(record_bytes) - WAL_BATCH_ALIGNMENT) / WAL_BLOCK_BYTES;
    if (blocks_max == 0) return 0;

    uint8_t *at = scratch;
    for (uint32_t i = 0; i < entry_count; i++) {
        memcpy(at, entries[i]->record, entries[i]->record_bytes);
        at += entries[i]->record_bytes;
    }
    bool are_long = record_bytes / entry_count >= LONG_RECORD_BYTES;
    if (are_long && !records_are_repetitive((const char *)scratch, record_bytes)) return 0;

    size_t capacity = blocks_max * WAL_BLOCK_CONTENT_BYTES - COMPRESSED_HEADER_BYTES;
    return (size_t)LZ4_compress_default((const char *)scratch, (char *)out, (int)record_bytes, (int)capacity);
}

size_t wal_batch_encode_compressed(const struct wal_batch_location *location, raft_index commit,
                                   struct entry *const *entries, uint32_t entry_count, uint8_t *scratch, uint8_t *out)
{
    size_t record_bytes = batch_record_bytes(entries, entry_count);
    CHECK(record_bytes <= WAL_BATCH_RECORD_BYTES_TARGET);

    /* `out` isn't needed yet, so the records are concatenated there. */
    size_t lz4_bytes = compress_records(entries, entry_count, record_bytes, out, scratch + sizeof(uint32_t));
    if (lz4_bytes == 0) {
        wal_batch_encode(location, commit, entries, entry_count, out);
        return wal_batch_file_bytes(record_bytes);
    }
    put_u32(scratch, (uint32_t)record_bytes);
    size_t size = sizeof(uint32_t) + lz4_bytes;

    struct content_writer writer =
        content_begin(out, entry_index(entries[0]), commit, entry_count | BATCH_COMPRESSED, size);
    content_write(&writer, scratch, size);
    content_finish(&writer, location, entries[entry_count - 1], size, out);
    return wal_batch_file_bytes(size);
}

/* ---- Decompressing batches ---- */

bool wal_content_is_compressed(struct bytes content)
{
    return content.size >= WAL_BATCH_HEADER_BYTES &&
           (get_u32(content.data + BATCH_COUNT_OFFSET) & BATCH_COMPRESSED) != 0;
}

/* Starts the uncompressed form of a compressed batch in `out`: writes its header, and appends uninitialized space for
   the records. Returns the size of that space, or 0 if the batch states none that is valid. */
static size_t decompression_begin(struct bytes content, struct buffer *out)
{
    if (content.size < COMPRESSED_HEADER_BYTES) return 0;
    uint32_t record_bytes = get_u32(content.data + WAL_BATCH_HEADER_BYTES);
    if (record_bytes == 0 || record_bytes > WAL_BATCH_RECORD_BYTES_TARGET) return 0;

    buffer_reserve(out, WAL_BATCH_HEADER_BYTES + record_bytes);
    out->size = WAL_BATCH_HEADER_BYTES + record_bytes;
    uint8_t *header = out->data;
    memcpy(header, content.data, BATCH_COUNT_OFFSET);
    put_u32(header + BATCH_COUNT_OFFSET, get_u32(content.data + BATCH_COUNT_OFFSET) & ~BATCH_COMPRESSED);
    put_u32(header + BATCH_SIZE_OFFSET, record_bytes);
    return record_bytes;
}

/* Fills `out` with the uncompressed form of a compressed batch. Returns NULL, or the reason why it is invalid. */
static const char *decompress_content(struct bytes content, struct buffer *out)
{
    if (get_u32(content.data + BATCH_SIZE_OFFSET) != content.size - WAL_BATCH_HEADER_BYTES)
        return "the compressed size in the batch header is wrong";
    size_t record_bytes = decompression_begin(content, out);
    if (record_bytes == 0) return "the uncompressed size is invalid";

    int size = LZ4_decompress_safe((const char *)content.data + COMPRESSED_HEADER_BYTES,
                                   (char *)out->data + WAL_BATCH_HEADER_BYTES,
                                   (int)(content.size - COMPRESSED_HEADER_BYTES), (int)record_bytes);
    return size == (int)record_bytes ? NULL : "the compressed records are malformed";
}

size_t wal_content_decompress_start(struct bytes start, struct buffer *out)
{
    size_t record_bytes = decompression_begin(start, out);
    if (record_bytes == 0) return 0;

    /* LZ4 rejects a block that is cut off in the middle of a length field. So cut off more until it accepts one. */
    size_t lz4_bytes = start.size - COMPRESSED_HEADER_BYTES;
    uint8_t *records = out->data + WAL_BATCH_HEADER_BYTES;
    int size = -1;
    for (size_t cut = 0; size < 0 && cut < lz4_bytes; cut += 1 + cut / 8) {
        size = LZ4_decompress_safe_partial((const char *)start.data + COMPRESSED_HEADER_BYTES, (char *)records,
                                           (int)(lz4_bytes - cut), (int)record_bytes, (int)record_bytes);
    }
    size_t decoded_bytes = size < 0 ? 0 : (size_t)size;
    memset(records + decoded_bytes, 0, record_bytes - decoded_bytes);
    return WAL_BATCH_HEADER_BYTES + decoded_bytes;
}

/* ---- Decoding batches ---- */

void wal_batch_clear(struct wal_batch *batch)
{
    for (uint32_t i = 0; i < batch->entry_count; i++) entry_unref(batch->entries[i]);
    batch->entry_count = 0;
}

void wal_batch_free(struct wal_batch *batch)
{
    wal_batch_clear(batch);
    mem_free(batch->entries);
    *batch = (struct wal_batch){0};
}

static const char *parse_batch_content(struct wal_batch *batch, struct bytes content,
                                       const struct wal_block_header *header)
{
    struct reader reader = reader_of(content);
    batch->first_index = reader_u64(&reader);
    batch->commit = reader_u64(&reader);
    uint32_t count = reader_u32(&reader);
    uint32_t record_bytes = reader_u32(&reader);
    if (reader.failed || record_bytes != reader_left(&reader)) return "the record size in the batch header is wrong";
    /* Reject a count that can't fit in record_bytes, so that a corrupt count can't cause a huge allocation below. */
    if (count == 0 || count > record_bytes / ENTRY_HEADER_BYTES) return "the entry count is invalid";
    if (batch->first_index == 0 || batch->first_index > UINT64_MAX - count) return "the first index is invalid";

    if (count > batch->entry_capacity) {
        batch->entries = mem_realloc(batch->entries, count * sizeof(struct entry *));
        batch->entry_capacity = count;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct entry *entry;
        if (entry_read(&reader, &entry) != ERR_OK) return "a record is malformed";
        batch->entries[batch->entry_count++] = entry;
        if (entry_index(entry) != batch->first_index + i) return "a record's index is out of order";
        if (i == 0) continue;
        if (entry_term(entry) < entry_term(batch->entries[i - 1])) return "a record's term is out of order";
        if (!entry_follows(entry, entry_chain(batch->entries[i - 1]))) return "an entry's chain checksum doesn't match";
    }
    if (reader_left(&reader) != 0) return "trailing bytes after the last record";
    batch->record_bytes = record_bytes;
    batch->last_index = batch->first_index + count - 1;
    batch->last_term = entry_term(batch->entries[count - 1]);
    if (batch->last_index != header->last_index || batch->last_term != header->last_term) {
        return "the last record doesn't match the block headers";
    }
    return NULL;
}

enum error wal_batch_parse(struct wal_batch *batch, struct bytes content, const struct wal_block_header *header,
                           const char **reason)
{
    batch->entry_count = 0;
    if (wal_content_is_compressed(content)) {
        struct buffer uncompressed = {0};
        *reason = decompress_content(content, &uncompressed);
        if (*reason == NULL) *reason = parse_batch_content(batch, buffer_bytes(&uncompressed), header);
        buffer_free(&uncompressed);
    } else {
        *reason = parse_batch_content(batch, content, header);
    }
    if (*reason == NULL) return ERR_OK;
    wal_batch_clear(batch);
    return ERR_CORRUPT_FILE;
}

enum error wal_batch_decode(const struct wal_batch_location *location, const uint8_t *data, size_t size,
                            struct entry ***entries, uint32_t *entry_count, uint64_t *bad_offset)
{
    struct buffer content = {0};
    buffer_reserve(&content, size);
    struct wal_block_header first = {.count = 1};
    enum error error = ERR_OK;
    for (uint32_t i = 0; i < first.count && error == ERR_OK; i++) {
        *bad_offset = location->offset + (uint64_t)i * WAL_BLOCK_BYTES;
        if (size < WAL_BLOCK_BYTES) {
            error = ERR_CORRUPT_FILE;
            break;
        }
        struct wal_block_header header;
        uint32_t block_number = (uint32_t)(*bad_offset / WAL_BLOCK_BYTES);
        if (wal_block_verify(location->log_id, location->file, block_number, data, &header) != WAL_BLOCK_GOOD) {
            error = ERR_CORRUPT_FILE;
            break;
        }
        if (i == 0) first = header;
        if (header.number != i || header.count != first.count || header.batch_number != first.batch_number ||
            header.batch_number != (uint32_t)location->batch_number || header.last_index != first.last_index ||
            header.last_term != first.last_term) {
            error = ERR_CORRUPT_FILE;
            break;
        }
        buffer_append(&content, data + WAL_BLOCK_CONTENT_OFFSET, header.used_bytes);
        data += WAL_BLOCK_BYTES;
        size -= WAL_BLOCK_BYTES;
    }
    if (error == ERR_OK) {
        struct wal_batch batch = {0};
        const char *reason;
        *bad_offset = location->offset;
        error = wal_batch_parse(&batch, buffer_bytes(&content), &first, &reason);
        if (error == ERR_OK) {
            *entries = batch.entries;
            *entry_count = batch.entry_count;
        } else {
            wal_batch_free(&batch);
        }
    }
    buffer_free(&content);
    return error;
}

/* ---- File names ---- */

void wal_segment_name(struct wal_file file, char *out)
{
    if (file.created_as == file.number) {
        file_name_encode(NAME_PREFIX, file.number, NAME_SUFFIX, out);
    } else {
        file_name_encode(NAME_PREFIX, file.number, "", out);
        file_name_encode("-", file.created_as, NAME_SUFFIX, out + NAME_NUMBER_BYTES);
    }
}

bool wal_segment_name_parse(const char *name, struct wal_file *out)
{
    uint64_t number, created_as;
    if (file_name_parse(NAME_PREFIX, NAME_SUFFIX, name, &number)) {
        created_as = number;
    } else {
        char front[NAME_NUMBER_BYTES + 1] = "";
        if (strlen(name) != WAL_SEGMENT_NAME_BYTES - 1) return false;
        memcpy(front, name, NAME_NUMBER_BYTES);
        if (!file_name_parse(NAME_PREFIX, "", front, &number) ||
            !file_name_parse("-", NAME_SUFFIX, name + NAME_NUMBER_BYTES, &created_as) || created_as >= number)
            return false;
    }
    if (created_as == 0) return false;
    *out = (struct wal_file){.number = number, .created_as = created_as};
    return true;
}

/* ---- WAL metadata ---- */

void wal_metadata_encode(const struct wal_metadata *metadata, uint64_t generation, uint8_t *slot)
{
    struct buffer payload = {0};
    buffer_append_u64(&payload, metadata->log_id);
    buffer_append_u64(&payload, metadata->first_segment);
    buffer_append_u64(&payload, metadata->last_segment);
    if (metadata->identity.member != 0) raft_state_append_payload(&metadata->identity, &payload);
    slot_encode(WAL_METADATA_MAGIC, WAL_METADATA_VERSION, generation, buffer_bytes(&payload), slot);
    if (!metadata->may_list_spare) slot_set_flags(slot, METADATA_LISTS_NO_SPARE);
    buffer_free(&payload);
}

enum error wal_metadata_decode(struct bytes file, struct wal_metadata *out, uint64_t *generation, char *corruption)
{
    struct slot_content content;
    enum error error = slot_choose(WAL_METADATA_MAGIC, WAL_METADATA_VERSION, file, &content, corruption);
    if (error != ERR_OK) return error;
    struct reader reader = reader_of(content.payload);
    *out = (struct wal_metadata){.may_list_spare = (content.flags & METADATA_LISTS_NO_SPARE) == 0};
    out->log_id = reader_u64(&reader);
    out->first_segment = reader_u64(&reader);
    out->last_segment = reader_u64(&reader);
    struct bytes identity = reader_bytes(&reader, reader_left(&reader));
    if (reader.failed || (identity.size > 0 && !raft_state_decode_payload(identity, &out->identity))) {
        text_format(corruption, SLOT_CORRUPTION_BYTES, "malformed WAL metadata at offset %zu",
                    (size_t)(content.payload.data - file.data));
        return ERR_CORRUPT_FILE;
    }
    *generation = content.generation;
    return ERR_OK;
}
