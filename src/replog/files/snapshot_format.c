#include "replog/files/snapshot_format.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "replog/files/fixed_text.h"

#define END_PAYLOAD_BYTES 8u
#define METADATA_PAYLOAD_BYTES 40u

#define NAME_PREFIX "snapshot-"
#define NAME_SUFFIX ".snap"
_Static_assert(sizeof NAME_PREFIX + FILE_NAME_DIGITS + sizeof NAME_SUFFIX - 1 == SNAPSHOT_NAME_BYTES, "fits exactly");

static uint32_t chunk_crc(uint64_t snapshot_id, const uint8_t *chunk, size_t payload_bytes)
{
    uint8_t id[8];
    put_u64(id, snapshot_id);
    return crc32c(crc32c(0, id, sizeof id), chunk + 4, SNAPSHOT_CHUNK_HEADER_BYTES - 4 + payload_bytes);
}

/* ---- Writing ---- */

static void encode_snapshot_chunk(struct snapshot_writer *writer, uint8_t type, uint64_t check_id, struct bytes payload,
                                  struct buffer *out)
{
    CHECK(payload.size <= SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX);
    buffer_reserve(out, SNAPSHOT_CHUNK_HEADER_BYTES + payload.size);
    uint8_t *chunk = out->data + out->size;
    memset(chunk, 0, SNAPSHOT_CHUNK_HEADER_BYTES);
    put_u32(chunk + 4, (uint32_t)payload.size);
    put_u32(chunk + 8, writer->chunk_count);
    chunk[12] = (uint8_t)type;
    if (payload.size > 0) memcpy(chunk + SNAPSHOT_CHUNK_HEADER_BYTES, payload.data, payload.size);
    put_u32(chunk, chunk_crc(check_id, chunk, payload.size));
    out->size += SNAPSHOT_CHUNK_HEADER_BYTES + payload.size;
    writer->digest = crc32c(writer->digest, chunk, 4);
    writer->chunk_count++;
}

void snapshot_write_header(struct snapshot_writer *writer, const struct snapshot_header *header, struct buffer *out)
{
    CHECK(writer->chunk_count == 0 && writer->snapshot_id == header->snapshot_id && header->snapshot_id != 0);
    struct buffer payload = {0};
    buffer_append_u32(&payload, SNAPSHOT_MAGIC);
    buffer_append_u32(&payload, SNAPSHOT_VERSION);
    buffer_append_u64(&payload, header->snapshot_id);
    buffer_append_u64(&payload, header->cluster_id);
    buffer_append_u64(&payload, header->index);
    buffer_append_u64(&payload, header->term);
    buffer_append_u32(&payload, header->chain);
    buffer_append_u32(&payload, 0);
    buffer_append_u64(&payload, (uint64_t)header->position);
    buffer_append_u64(&payload, (uint64_t)header->floor);
    buffer_append_u64(&payload, header->apply_hash);
    configuration_append(&header->members, &payload);
    encode_snapshot_chunk(writer, SNAPSHOT_CHUNK_HEADER, 0, buffer_bytes(&payload), out);
    buffer_free(&payload);
}

void snapshot_write_chunk(struct snapshot_writer *writer, uint8_t type, struct bytes payload, struct buffer *out)
{
    CHECK(writer->chunk_count > 0 && type != SNAPSHOT_CHUNK_HEADER && type != SNAPSHOT_CHUNK_END);
    encode_snapshot_chunk(writer, type, writer->snapshot_id, payload, out);
}

void snapshot_write_end(struct snapshot_writer *writer, struct buffer *out)
{
    CHECK(writer->chunk_count > 0);
    uint8_t payload[END_PAYLOAD_BYTES];
    put_u32(payload, writer->chunk_count);
    put_u32(payload + 4, writer->digest);
    encode_snapshot_chunk(writer, SNAPSHOT_CHUNK_END, writer->snapshot_id, bytes_of(payload, sizeof payload), out);
}

/* ---- Reading ---- */

struct snapshot_reader {
    struct buffer kept; /* assembles a chunk that spans several calls of snapshot_reader_feed */
    bool kept_done;     /* the chunk in `kept` has been returned */
    struct bytes fed;   /* borrowed input that follows `kept` */
    uint64_t offset;    /* file offset of the next chunk */
    uint32_t chunk_count;
    uint32_t digest;
    uint8_t last_type;
    bool header_read;
    bool ended;
    enum error error;
    struct snapshot_header header;
    char corruption[256];
};

struct snapshot_reader *snapshot_reader_new(void)
{
    return mem_alloc_zero(sizeof(struct snapshot_reader));
}

void snapshot_reader_free(struct snapshot_reader *reader)
{
    if (reader == NULL) return;
    buffer_free(&reader->kept);
    mem_free(reader);
}

void snapshot_reader_feed(struct snapshot_reader *reader, struct bytes bytes)
{
    if (reader->error != ERR_OK) return;
    CHECK(reader->fed.size == 0);
    reader->fed = bytes;
}

static struct bytes consume_input(struct snapshot_reader *reader, size_t size)
{
    struct bytes taken = bytes_of(reader->fed.data, size);
    reader->fed = bytes_of(reader->fed.data + size, reader->fed.size - size);
    return taken;
}

/* Returns the next `size` bytes without consuming them, or NULL if more input is needed. The bytes are copied only if
   they span several calls of snapshot_reader_feed. */
static const uint8_t *peek_input(struct snapshot_reader *reader, size_t size)
{
    if (reader->kept.size == 0 && reader->fed.size >= size) return reader->fed.data;
    if (reader->kept.size < size && reader->fed.size > 0) {
        size_t missing = size - reader->kept.size;
        struct bytes more = consume_input(reader, missing < reader->fed.size ? missing : reader->fed.size);
        buffer_append(&reader->kept, more.data, more.size);
    }
    return reader->kept.size >= size ? reader->kept.data : NULL;
}

static enum error snapshot_reader_fail(struct snapshot_reader *reader, enum error error, const char *what)
{
    reader->error = error;
    text_format(reader->corruption, sizeof reader->corruption, "%s", what);
    return error;
}

static enum error decode_snapshot_header(struct bytes payload, struct snapshot_header *header, const char **corruption)
{
    struct reader reader = reader_of(payload);
    *corruption = "not a snapshot file";
    if (reader_u32(&reader) != SNAPSHOT_MAGIC) return ERR_CORRUPT_FILE;
    uint32_t version = reader_u32(&reader);
    *corruption = "the header is malformed";
    if (reader.failed || version == 0) return ERR_CORRUPT_FILE;
    *corruption = "unsupported snapshot format version";
    if (version != SNAPSHOT_VERSION) return ERR_BAD_VERSION;
    *corruption = "the header is malformed";
    header->snapshot_id = reader_u64(&reader);
    header->cluster_id = reader_u64(&reader);
    header->index = reader_u64(&reader);
    header->term = reader_u64(&reader);
    header->chain = reader_u32(&reader);
    reader_u32(&reader);
    header->position = (int64_t)reader_u64(&reader);
    header->floor = (int64_t)reader_u64(&reader);
    header->apply_hash = reader_u64(&reader);
    bool good = configuration_read(&reader, &header->members) && header->snapshot_id != 0;
    return good && reader_left(&reader) == 0 ? ERR_OK : ERR_CORRUPT_FILE;
}

enum error snapshot_reader_next(struct snapshot_reader *reader, struct snapshot_chunk *out)
{
    if (reader->error != ERR_OK) return reader->error;
    if (reader->kept_done) buffer_clear(&reader->kept);
    reader->kept_done = false;
    if (reader->ended) {
        return reader->fed.size == 0
                   ? ERR_NOT_READY
                   : snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "trailing bytes after the end chunk");
    }
    const uint8_t *chunk = peek_input(reader, SNAPSHOT_CHUNK_HEADER_BYTES);
    if (chunk == NULL) return ERR_NOT_READY;
    /* Validate the chunk header before waiting for the payload, so that a corrupt length can't cause unbounded
       buffering. */
    uint32_t payload_bytes = get_u32(chunk + 4);
    if (payload_bytes > SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX)
        return snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "the chunk is too long");
    if (get_u32(chunk + 8) != reader->chunk_count)
        return snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "unexpected chunk number");
    size_t chunk_bytes = SNAPSHOT_CHUNK_HEADER_BYTES + payload_bytes;
    chunk = peek_input(reader, chunk_bytes);
    if (chunk == NULL) return ERR_NOT_READY;
    uint64_t check_id = reader->header_read ? reader->header.snapshot_id : 0;
    if (get_u32(chunk) != chunk_crc(check_id, chunk, payload_bytes)) {
        return snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "chunk checksum mismatch");
    }

    uint8_t type = chunk[12];
    struct bytes payload = bytes_of(chunk + SNAPSHOT_CHUNK_HEADER_BYTES, payload_bytes);
    if ((type == SNAPSHOT_CHUNK_HEADER) == reader->header_read || type < reader->last_type) {
        return snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "the chunk is out of order");
    }
    if (type == SNAPSHOT_CHUNK_HEADER) {
        const char *corruption;
        enum error error = decode_snapshot_header(payload, &reader->header, &corruption);
        if (error != ERR_OK) return snapshot_reader_fail(reader, error, corruption);
        reader->header_read = true;
    } else if (type == SNAPSHOT_CHUNK_END) {
        if (payload.size != END_PAYLOAD_BYTES || get_u32(payload.data) != reader->chunk_count ||
            get_u32(payload.data + 4) != reader->digest) {
            return snapshot_reader_fail(reader, ERR_CORRUPT_FILE, "the end chunk doesn't match the preceding chunks");
        }
        reader->ended = true;
    }
    reader->last_type = type;
    reader->digest = crc32c(reader->digest, chunk, 4);
    reader->chunk_count++;
    *out = (struct snapshot_chunk){
        .type = type,
        .payload = payload,
        .offset = reader->offset,
    };
    reader->kept_done = reader->kept.size > 0;
    if (!reader->kept_done) consume_input(reader, chunk_bytes);
    reader->offset += chunk_bytes;
    return ERR_OK;
}

const struct snapshot_header *snapshot_reader_header(const struct snapshot_reader *reader)
{
    return reader->header_read ? &reader->header : NULL;
}

bool snapshot_reader_complete(const struct snapshot_reader *reader)
{
    return reader->error == ERR_OK && reader->ended && reader->fed.size == 0;
}

uint64_t snapshot_reader_offset(const struct snapshot_reader *reader)
{
    return reader->offset;
}

const char *snapshot_reader_corruption(const struct snapshot_reader *reader)
{
    return reader->corruption;
}

/* ---- Salvaging a corrupt snapshot ---- */

bool snapshot_has_magic(struct bytes file)
{
    return file.size >= SNAPSHOT_CHUNK_HEADER_BYTES + 4 &&
           get_u32(file.data + SNAPSHOT_CHUNK_HEADER_BYTES) == SNAPSHOT_MAGIC;
}

bool snapshot_header_decode(struct bytes payload, struct snapshot_header *out)
{
    const char *corruption;
    return decode_snapshot_header(payload, out, &corruption) == ERR_OK;
}

bool snapshot_find_chunk(struct bytes bytes, uint64_t snapshot_id, uint32_t number_min, struct snapshot_chunk *out,
                         uint32_t *number, size_t *offset)
{
    for (size_t at = 0; at + SNAPSHOT_CHUNK_HEADER_BYTES <= bytes.size; at++) {
        const uint8_t *chunk = bytes.data + at;
        uint32_t payload_bytes = get_u32(chunk + 4);
        bool is_chunk = chunk[12] != 0 && chunk[13] == 0 && chunk[14] == 0 && chunk[15] == 0 &&
                        get_u32(chunk + 8) >= number_min && payload_bytes <= SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX &&
                        payload_bytes <= bytes.size - at - SNAPSHOT_CHUNK_HEADER_BYTES;
        if (!is_chunk || get_u32(chunk) != chunk_crc(snapshot_id, chunk, payload_bytes)) continue;
        *out = (struct snapshot_chunk){.type = chunk[12],
                                       .payload = bytes_of(chunk + SNAPSHOT_CHUNK_HEADER_BYTES, payload_bytes)};
        *number = get_u32(chunk + 8);
        *offset = at;
        return true;
    }
    return false;
}

/* ---- Names and metadata ---- */

void snapshot_name(uint64_t epoch, char *out)
{
    file_name_encode(NAME_PREFIX, epoch, NAME_SUFFIX, out);
}

bool snapshot_name_parse(const char *name, uint64_t *epoch)
{
    return file_name_parse(NAME_PREFIX, NAME_SUFFIX, name, epoch);
}

void snapshot_metadata_encode(const struct snapshot_metadata *metadata, uint64_t generation, uint8_t *slot)
{
    uint8_t payload[METADATA_PAYLOAD_BYTES];
    put_u64(payload, metadata->epoch);
    put_u64(payload + 8, metadata->index);
    put_u64(payload + 16, metadata->term);
    put_u64(payload + 24, metadata->size_bytes);
    put_u64(payload + 32, metadata->snapshot_id);
    slot_encode(SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION, generation, bytes_of(payload, sizeof payload),
                slot);
}

enum error snapshot_metadata_decode(struct bytes file, struct snapshot_metadata *out, uint64_t *generation,
                                    char *corruption)
{
    struct slot_content content;
    enum error error = slot_choose(SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION, file, &content, corruption);
    if (error != ERR_OK) return error;
    struct reader reader = reader_of(content.payload);
    out->epoch = reader_u64(&reader);
    out->index = reader_u64(&reader);
    out->term = reader_u64(&reader);
    out->size_bytes = reader_u64(&reader);
    out->snapshot_id = reader_u64(&reader);
    if (reader.failed || reader_left(&reader) != 0) {
        text_format(corruption, SLOT_CORRUPTION_BYTES, "malformed snapshot metadata at offset %zu",
                    (size_t)(content.payload.data - file.data));
        return ERR_CORRUPT_FILE;
    }
    *generation = content.generation;
    return ERR_OK;
}
