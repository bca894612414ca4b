/* wal_codec.c - encodes and decodes WAL batches, segment file names and the WAL metadata (wal_format.h). */
#include "replog/log/wal_format.h"

#include "base/check.h"
#include "base/mem.h"
#include "replog/files/fixed_text.h"

#define NAME_PREFIX "log-"
#define NAME_SUFFIX ".seg"
#define NAME_NUMBER_BYTES (sizeof NAME_PREFIX - 1 + FILE_NAME_DIGITS)
_Static_assert(NAME_NUMBER_BYTES + 1 + FILE_NAME_DIGITS + sizeof NAME_SUFFIX == WAL_SEGMENT_NAME_BYTES, "fits exactly");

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

void wal_batch_encode(const struct wal_batch_location *location, raft_index commit, struct entry *const *entries,
                      uint32_t entry_count, uint8_t *out)
{
    CHECK(entry_count > 0);
    CHECK(location->offset % WAL_BATCH_ALIGNMENT == 0 && location->offset >= WAL_SEGMENT_HEADER_BYTES);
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
    for (size_t i = 0; i < count; i++) {
        uint8_t *block = out + i * WAL_BLOCK_BYTES;
        block[1] = (uint8_t)(i >> 16 | count >> 16 << 4);
        put_u16(block + 2, (uint16_t)(i + 1 == count ? writer.filled : WAL_BLOCK_CONTENT_BYTES));
        put_u32(block + 8, (uint32_t)location->batch_number);
        put_u16(block + 12, (uint16_t)i);
        put_u16(block + 14, (uint16_t)count);
        put_u64(block + 16, entry_index(last));
        put_u64(block + 24, entry_term(last));
    }
    wal_blocks_seal(location, out, count);
    memset(out + count * WAL_BLOCK_BYTES, 0, wal_batch_file_bytes(record_bytes) - count * WAL_BLOCK_BYTES);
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
    *reason = parse_batch_content(batch, content, header);
    if (*reason == NULL) return ERR_OK;
    wal_batch_clear(batch);
    return ERR_CORRUPT_FILE;
}

enum error wal_batch_decode(const struct wal_batch_location *location, const uint8_t *data, size_t size,
                            struct entry ***entries, uint32_t *entry_count, uint64_t *bad_offset)
{
    struct buffer content = {0};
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
    buffer_free(&payload);
}

enum error wal_metadata_decode(struct bytes file, struct wal_metadata *out, uint64_t *generation, char *corruption)
{
    struct slot_content content;
    enum error error = slot_choose(WAL_METADATA_MAGIC, WAL_METADATA_VERSION, file, &content, corruption);
    if (error != ERR_OK) return error;
    struct reader reader = reader_of(content.payload);
    *out = (struct wal_metadata){0};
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
