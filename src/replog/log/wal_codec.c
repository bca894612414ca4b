#include "replog/log/wal_format.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "replog/files/file_name.h"

#define SEGMENT_MAGIC 0x47534c43u /* "CLSG" */
#define CRC_OFFSET 4u
#define END_MARKER_OFFSET 510u

#define HEADER_UNCERTAIN 1u
#define HEADER_EXTENT_UNKNOWN 2u

_Static_assert(WAL_BLOCK_CONTENT_OFFSET + WAL_BLOCK_CONTENT_BYTES == END_MARKER_OFFSET, "the content fills a block");

#define NAME_PREFIX "log-"
#define NAME_SUFFIX ".seg"
#define NAME_NUMBER_BYTES (sizeof NAME_PREFIX - 1 + FILE_NAME_DIGITS)
_Static_assert(NAME_NUMBER_BYTES + 1 + FILE_NAME_DIGITS + sizeof NAME_SUFFIX == WAL_SEGMENT_NAME_BYTES, "fits exactly");

/* Returns the tag for a slot in [0, WAL_TAGS). Multiples of 8 are skipped, because their end markers contain a zero
   byte. */
static uint8_t tag_at(uint32_t slot)
{
    return (uint8_t)(1 + slot + slot / 7);
}

static uint8_t tag_of(uint64_t segment_number)
{
    return tag_at((uint32_t)(segment_number % WAL_TAGS));
}

/* Returns the tag's codeword in the 16-bit first-order Reed-Muller code. */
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
    /* A write that stopped one byte short leaves the first byte of the new marker, or a zero if the block is
       padding. */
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
    /* Fast path: every used block has a nonzero byte among its first or last 8. */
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

/* ---- Batches ---- */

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
        size_t part = WAL_BLOCK_CONTENT_BYTES - writer->filled;
        if (part > size) part = size;
        memcpy(writer->content + writer->filled, data, part);
        writer->filled += part;
        data += part;
        size -= part;
    }
}

void wal_batch_encode(const struct wal_batch_location *slot, raft_index commit, struct entry *const *entries,
                      uint32_t entry_count, uint8_t *out)
{
    CHECK(entry_count > 0);
    CHECK(slot->offset % WAL_BATCH_ALIGNMENT == 0 && slot->offset >= WAL_SEGMENT_HEADER_BYTES);
    size_t record_bytes = 0;
    for (uint32_t i = 0; i < entry_count; i++) {
        CHECK(entry_index(entries[i]) == entry_index(entries[0]) + i);
        record_bytes += entries[i]->record_bytes;
    }
    CHECK(record_bytes <= WAL_BATCH_RECORD_BYTES_MAX);

    size_t count = batch_block_count(record_bytes);
    uint8_t header[WAL_BATCH_HEADER_BYTES];
    put_u64(header, entry_index(entries[0]));
    put_u64(header + 8, commit);
    put_u32(header + 16, entry_count);
    put_u32(header + 20, (uint32_t)record_bytes);

    struct content_writer writer = {.content = out + WAL_BLOCK_CONTENT_OFFSET};
    content_write(&writer, header, sizeof header);
    for (uint32_t i = 0; i < entry_count; i++) content_write(&writer, entries[i]->record, entries[i]->record_bytes);
    CHECK(writer.content == out + (count - 1) * WAL_BLOCK_BYTES + WAL_BLOCK_CONTENT_OFFSET);
    memset(writer.content + writer.filled, 0, WAL_BLOCK_CONTENT_BYTES - writer.filled);

    const struct entry *last = entries[entry_count - 1];
    uint32_t seed = file_seed(slot->log_id, slot->file);
    uint8_t tag = tag_of(slot->file.number);
    uint16_t marker = end_marker(tag);
    uint32_t first_block = (uint32_t)(slot->offset / WAL_BLOCK_BYTES);
    for (size_t i = 0; i < count; i++) {
        uint8_t *block = out + i * WAL_BLOCK_BYTES;
        block[0] = tag;
        block[1] = (uint8_t)(i >> 16 | count >> 16 << 4);
        put_u16(block + 2, (uint16_t)(i + 1 == count ? writer.filled : WAL_BLOCK_CONTENT_BYTES));
        put_u32(block + 8, (uint32_t)slot->batch_number);
        put_u16(block + 12, (uint16_t)i);
        put_u16(block + 14, (uint16_t)count);
        put_u64(block + 16, entry_index(last));
        put_u64(block + 24, entry_term(last));
        put_u16(block + END_MARKER_OFFSET, marker);
        put_u32(block + CRC_OFFSET, located_block_crc(seed, first_block + (uint32_t)i, block));
    }
    memset(out + count * WAL_BLOCK_BYTES, 0, wal_batch_file_bytes(record_bytes) - count * WAL_BLOCK_BYTES);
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
