#include "etcd_files/etcd_wal.h"

#include <sys/param.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"

#define RECORD_HEADER_BYTES 8u
#define SECTOR_BYTES 512u
/* A record's header, type and checksum, and the size of its data, lie within this many bytes. */
#define RECORD_BEGINNING_BYTES 24u

enum record_type { NO_RECORD = 0, METADATA = 1, ENTRY = 2, HARD_STATE = 3, CHECKSUM = 4, SNAPSHOT = 5 };

static enum error etcd_wal_set_corrupt(size_t offset, const char *what, char *text)
{
    return error_format(text, ERR_CORRUPT_FILE, "offset %zu: %s", offset, what);
}

const void *etcd_record_unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena)
{
    ProtobufCMessage *unpacked;
    size_t memory_bytes_max = PROTOBUF_MEMORY_BYTES_MAX + message.size;
    return protobuf_unpack(type, message, memory_bytes_max, arena, &unpacked, NULL) == PROTOBUF_OK ? unpacked : NULL;
}

static enum error etcd_wal_add_entry(struct etcd_wal *wal, const EtcdFiles__Entry *message, size_t offset, char *text)
{
    if (message == NULL) return etcd_wal_set_corrupt(offset, "invalid entry", text);
    const char *data = arena_copy(&wal->data, message->data.data, message->data.len);
    struct etcd_wal_entry entry = {.type = message->type,
                                   .index = message->index,
                                   .term = message->term,
                                   .data = bytes_of(data, message->data.len)};

    while (wal->count > 0 && wal->entries[wal->count - 1].index >= entry.index) wal->count--;
    if (wal->count > 0 && entry.index != wal->entries[wal->count - 1].index + 1) {
        return etcd_wal_set_corrupt(offset, "gap in the log before this entry", text);
    }
    MEM_APPEND(wal->entries, wal->count, wal->capacity, entry);
    return ERR_OK;
}

/* Handles a snapshot record. etcd writes such a record both for a local snapshot and for one received from the leader.
   A snapshot that the log doesn't contain replaces the entire log (Raft dissertation §5.1). That includes entries with
   a higher index, which a deposed leader may have appended. */
static enum error etcd_wal_add_snapshot(struct etcd_wal *wal, const EtcdFiles__Snapshot *message, size_t offset,
                                        char *text)
{
    if (message == NULL) return etcd_wal_set_corrupt(offset, "invalid snapshot record", text);
    uint64_t index = message->index;
    if (index <= wal->snapshot_index) return ERR_OK;

    wal->snapshot_index = index;
    wal->snapshot_term = message->term;
    if (wal->count == 0 || index < wal->entries[0].index) return ERR_OK;

    uint64_t at = index - wal->entries[0].index;
    if (at >= wal->count || wal->entries[at].term != message->term) wal->count = 0;
    return ERR_OK;
}

static enum error etcd_wal_set_metadata(struct etcd_wal *wal, const EtcdFiles__Metadata *message, size_t offset,
                                        char *text)
{
    if (message == NULL) return etcd_wal_set_corrupt(offset, "invalid metadata record", text);
    wal->cluster_id = message->clusterid;
    return ERR_OK;
}

/* What the header of a record says. The header has no checksum, and `end` may lie beyond the file. */
struct record_frame {
    uint64_t message_bytes;
    uint64_t end; /* the offset of the next record */
};

static struct record_frame etcd_wal_frame_at(struct bytes file, size_t begin)
{
    uint64_t header = get_u64(file.data + begin);
    uint64_t bytes = header & (UINT64_MAX >> 8), padding = header >> 63 != 0 ? header >> 56 & 7 : 0;
    return (struct record_frame){.message_bytes = bytes, .end = begin + RECORD_HEADER_BYTES + bytes + padding};
}

/* Returns true if the file has only zeros from `begin` to `end`. Each byte is compared with the next one. */
static bool etcd_wal_is_zeroed(struct bytes file, size_t begin, size_t end)
{
    const uint8_t *first = file.data + begin;
    return begin == end || (first[0] == 0 && memcmp(first, first + 1, end - begin - 1) == 0);
}

/* Returns true if a record with data begins at `begin`, and its header has the right size. The message states its size
   a second time, as that of its last field, so this also works if the rest of the record is missing. */
static bool etcd_wal_has_intact_frame(struct bytes file, size_t begin)
{
    const uint8_t *message = file.data + begin + RECORD_HEADER_BYTES;
    struct protobuf_reader reader = protobuf_reader_of(bytes_of(message, file.size - begin - RECORD_HEADER_BYTES));
    struct protobuf_field type, crc;
    uint64_t tag, data_bytes;
    return protobuf_next(&reader, &type) && type.tag == PROTOBUF_TAG(1, PROTOBUF_VARINT) &&
           protobuf_next(&reader, &crc) && crc.tag == PROTOBUF_TAG(2, PROTOBUF_VARINT) &&
           protobuf_next_packed(&reader, &tag) && tag == PROTOBUF_TAG(3, PROTOBUF_BYTES) &&
           protobuf_next_packed(&reader, &data_bytes) &&
           (uint64_t)(reader.at - message) + data_bytes == etcd_wal_frame_at(file, begin).message_bytes;
}

static bool etcd_wal_has_record_after(struct bytes file, size_t begin)
{
    for (size_t at = begin + RECORD_HEADER_BYTES; file.size - at >= RECORD_HEADER_BYTES; at += RECORD_HEADER_BYTES) {
        if (etcd_wal_has_intact_frame(file, at)) return true;
    }
    return false;
}

/* Returns the offset of the record's first part that was never written, or `end` if there is none. Sector writes are
   atomic, so such a part is zero up to the end of its sector, or is a sector by which the file hasn't grown yet. */
static uint64_t etcd_wal_find_unwritten(struct bytes file, size_t begin, uint64_t end)
{
    size_t at = begin;
    for (; at < end && at < file.size; at = (at / SECTOR_BYTES + 1) * SECTOR_BYTES) {
        size_t sector_end = (at / SECTOR_BYTES + 1) * SECTOR_BYTES;
        if (etcd_wal_is_zeroed(file, at, MIN(sector_end, file.size))) return at;
    }
    return at == file.size && at < end ? at : end;
}

/* Returns true if the invalid record at `begin` is a torn write: a part of it was never written, and nothing follows
   it. Anything else is corruption. */
static bool etcd_wal_is_torn(struct bytes file, size_t begin)
{
    uint64_t end = etcd_wal_frame_at(file, begin).end, unwritten = etcd_wal_find_unwritten(file, begin, end);
    if (unwritten == end) return false;

    /* A corrupt header can make a record in the middle seem to reach into the zeros at the end, or beyond the file. All
       later records would then be dropped as a part of it. So `end` counts only if the message confirms it. */
    if (unwritten < begin + RECORD_BEGINNING_BYTES) return !etcd_wal_has_record_after(file, begin);
    return etcd_wal_has_intact_frame(file, begin) && etcd_wal_is_zeroed(file, MIN(end, file.size), file.size);
}

/* Returns true if there is another record. The preallocated space after the last record is zero. */
static bool etcd_wal_has_record(struct bytes file, size_t offset)
{
    return file.size - offset >= RECORD_HEADER_BYTES && !etcd_wal_is_zeroed(file, offset, file.size);
}

/* Ends the log before an invalid record, if it is torn. That is safe, since etcd never acknowledged it. */
static enum error etcd_wal_end_at_invalid(struct etcd_wal *wal, struct bytes file, size_t begin, const char *what,
                                          char *text)
{
    wal->torn = etcd_wal_is_torn(file, begin);
    wal->ends_inside_record = wal->torn && etcd_wal_frame_at(file, begin).end > file.size;
    return wal->torn ? ERR_OK : etcd_wal_set_corrupt(begin, what, text);
}

/*
 * Returns the type that a record must have. The checksum doesn't cover the type field. If an entry were taken for a
 * hard state, for example, an acknowledged write would be skipped.
 *
 * A file begins with a checksum, which has no data, and the metadata. The other records differ in their fields:
 *
 *                  1                       3                       4
 *      entry       type                    index                   data; an entry without any has the type 0
 *      hard state  term, which isn't 0     commit index
 *      snapshot    index                   a message, or nothing
 */
static enum record_type etcd_wal_expected_type(enum record_type previous, struct bytes data)
{
    if (previous == NO_RECORD && data.size == 0) return CHECKSUM;
    if (previous == CHECKSUM) return METADATA;

    bool has_index = false;
    struct protobuf_field field;
    for (struct protobuf_reader reader = protobuf_reader_of(data); protobuf_next(&reader, &field);) {
        if (field.tag == PROTOBUF_TAG(4, PROTOBUF_BYTES)) return ENTRY;
        has_index |= field.tag == PROTOBUF_TAG(3, PROTOBUF_VARINT);
    }
    if (!has_index) return SNAPSHOT;
    return protobuf_number_in(data, 1) == 0 ? ENTRY : HARD_STATE;
}

/* Processes the record at *offset, and advances past it. *type is the type of the file's previous record, and becomes
   that of this one. Messages are unpacked into `scratch`. */
static enum error etcd_wal_read_record(struct etcd_wal *wal, struct bytes file, size_t *offset, enum record_type *type,
                                       struct arena *scratch, char *text)
{
    size_t begin = *offset;
    struct record_frame frame = etcd_wal_frame_at(file, begin);
    if (frame.message_bytes == 0) return etcd_wal_end_at_invalid(wal, file, begin, "corrupt record", text);
    if (frame.end > file.size)
        return etcd_wal_end_at_invalid(wal, file, begin, "the record extends beyond the end of the file", text);
    *offset = (size_t)frame.end;

    struct bytes message = bytes_of(file.data + begin + RECORD_HEADER_BYTES, (size_t)frame.message_bytes);
    const EtcdFiles__Record *record = etcd_record_unpack(&etcd_files__record__descriptor, message, scratch);
    if (record != NULL) *type = etcd_wal_expected_type(*type, proto_bytes(record->data));
    if (record != NULL && record->type == CHECKSUM && *type == CHECKSUM) {
        bool follows = wal->checksum == 0 || record->crc == wal->checksum;
        if (!follows) return etcd_wal_set_corrupt(begin, "checksum mismatch with the previous WAL file", text);
        wal->checksum = record->crc;
        return ERR_OK;
    }
    if (record != NULL) wal->checksum = crc32c(wal->checksum, record->data.data, record->data.len);
    if (record == NULL || wal->checksum != record->crc)
        return etcd_wal_end_at_invalid(wal, file, begin, "corrupt record", text);

    struct bytes data = proto_bytes(record->data);
    if (record->type != *type) return etcd_wal_set_corrupt(begin, "a record's type doesn't match its content", text);
    if (record->type == ENTRY)
        return etcd_wal_add_entry(wal, etcd_record_unpack(&etcd_files__entry__descriptor, data, scratch), begin, text);
    if (record->type == METADATA)
        return etcd_wal_set_metadata(wal, etcd_record_unpack(&etcd_files__metadata__descriptor, data, scratch), begin,
                                     text);
    if (record->type == HARD_STATE) return ERR_OK;
    return etcd_wal_add_snapshot(wal, etcd_record_unpack(&etcd_files__snapshot__descriptor, data, scratch), begin,
                                 text);
}

enum error etcd_wal_read(struct etcd_wal *wal, struct bytes file, char text[static ERROR_TEXT_BYTES])
{
    if (wal->torn) return etcd_wal_set_corrupt(0, "the previous WAL file ends with a torn record", text);
    struct arena scratch = {0};
    enum error error = ERR_OK;
    enum record_type type = NO_RECORD;
    for (size_t offset = 0; error == ERR_OK && !wal->torn && etcd_wal_has_record(file, offset); arena_reset(&scratch)) {
        error = etcd_wal_read_record(wal, file, &offset, &type, &scratch, text);
    }
    arena_free(&scratch);
    return error;
}

struct etcd_wal_entry etcd_wal_last(const struct etcd_wal *wal)
{
    if (wal->count > 0 && wal->entries[wal->count - 1].index >= wal->snapshot_index)
        return wal->entries[wal->count - 1];
    return (struct etcd_wal_entry){.index = wal->snapshot_index, .term = wal->snapshot_term};
}

void etcd_wal_free(struct etcd_wal *wal)
{
    mem_free(wal->entries);
    arena_free(&wal->data);
}
