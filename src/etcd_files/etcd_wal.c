#include "etcd_files/etcd_wal.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"

#define RECORD_HEADER_BYTES 8u
#define SECTOR_BYTES 512u

enum record_type { METADATA = 1, ENTRY = 2, CHECKSUM = 4, SNAPSHOT = 5 }; /* other types are ignored */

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

/* Returns the message of the record at *offset, and advances past it. Returns false if the record extends beyond the
   file. */
static bool etcd_wal_next_record(struct bytes file, size_t *offset, struct bytes *message)
{
    uint64_t header = get_u64(file.data + *offset);
    uint64_t bytes = header & (UINT64_MAX >> 8), padding = header >> 63 != 0 ? header >> 56 & 7 : 0;
    uint64_t left = file.size - *offset - RECORD_HEADER_BYTES;
    if (bytes > left || padding > left - bytes) return false;
    *message = bytes_of(file.data + *offset + RECORD_HEADER_BYTES, (size_t)bytes);
    *offset += RECORD_HEADER_BYTES + (size_t)(bytes + padding);
    return true;
}

static bool etcd_wal_is_zeroed(struct bytes bytes)
{
    size_t i = 0;
    while (i < bytes.size && bytes.data[i] == 0) i++;
    return i == bytes.size;
}

/* Returns true if the invalid record from `begin` to `end` is a torn write: nothing follows it, and one of its sectors
   is still zero. Sector writes are atomic, so anything else is corruption. */
static bool etcd_wal_is_torn(struct bytes file, size_t begin, size_t end)
{
    if (!etcd_wal_is_zeroed(bytes_of(file.data + end, file.size - end))) return false;
    for (size_t at = begin + RECORD_HEADER_BYTES; at < end;) {
        size_t sector_end = (at / SECTOR_BYTES + 1) * SECTOR_BYTES, part_end = sector_end < end ? sector_end : end;
        if (etcd_wal_is_zeroed(bytes_of(file.data + at, part_end - at))) return true;
        at = part_end;
    }
    return false;
}

/* Returns true if there is another record. The preallocated space after the last record is zero. */
static bool etcd_wal_has_record(struct bytes file, size_t offset)
{
    return file.size - offset >= RECORD_HEADER_BYTES && get_u64(file.data + offset) != 0;
}

/* Processes the record at *offset, and advances past it. Messages are unpacked into `scratch`. */
static enum error etcd_wal_read_record(struct etcd_wal *wal, struct bytes file, size_t *offset, struct arena *scratch,
                                       char *text)
{
    size_t begin = *offset;
    struct bytes message;
    if (!etcd_wal_next_record(file, offset, &message))
        return etcd_wal_set_corrupt(begin, "the record extends beyond the end of the file", text);

    const EtcdFiles__Record *record = etcd_record_unpack(&etcd_files__record__descriptor, message, scratch);
    if (record != NULL && record->type == CHECKSUM) {
        bool follows = wal->checksum == 0 || record->crc == wal->checksum;
        if (!follows) return etcd_wal_set_corrupt(begin, "checksum mismatch with the previous WAL file", text);
        wal->checksum = record->crc;
        return ERR_OK;
    }
    if (record != NULL) wal->checksum = crc32c(wal->checksum, record->data.data, record->data.len);
    if (record == NULL || wal->checksum != record->crc) {
        /* Ignoring a torn record is safe: etcd never acknowledged it. */
        wal->torn = etcd_wal_is_torn(file, begin, *offset);
        return wal->torn ? ERR_OK : etcd_wal_set_corrupt(begin, "corrupt record", text);
    }

    struct bytes data = proto_bytes(record->data);
    if (record->type == ENTRY)
        return etcd_wal_add_entry(wal, etcd_record_unpack(&etcd_files__entry__descriptor, data, scratch), begin, text);
    if (record->type == METADATA)
        return etcd_wal_set_metadata(wal, etcd_record_unpack(&etcd_files__metadata__descriptor, data, scratch), begin,
                                     text);
    if (record->type != SNAPSHOT) return ERR_OK;
    return etcd_wal_add_snapshot(wal, etcd_record_unpack(&etcd_files__snapshot__descriptor, data, scratch), begin,
                                 text);
}

enum error etcd_wal_read(struct etcd_wal *wal, struct bytes file, char text[static ERROR_TEXT_BYTES])
{
    if (wal->torn) return etcd_wal_set_corrupt(0, "the previous WAL file ends with a torn record", text);
    struct arena scratch = {0};
    enum error error = ERR_OK;
    for (size_t offset = 0; error == ERR_OK && !wal->torn && etcd_wal_has_record(file, offset); arena_reset(&scratch)) {
        error = etcd_wal_read_record(wal, file, &offset, &scratch, text);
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
