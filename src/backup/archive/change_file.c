#include "backup/archive/change_file.h"

#include <sys/param.h>
#include <zstd.h>

#include "base/calendar.h"
#include "base/check.h"
#include "base/digest.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"

#define FILE_MAGIC 0x43524143u   /* "CARC" */
#define PACK_MAGIC 0x5a524143u   /* "CARZ" */
#define MARKER_MAGIC 0x4d524143u /* "CARM" */
#define VERSION 2u
#define TIME_MS_MAX ((uint64_t)CALENDAR_SECONDS_MAX * 1000)
/* etcd's maximum lease TTL. */
#define LEASE_TTL_S_MAX UINT64_C(9000000000)

const char change_file_unknown_format[] = "its format is too new for this version of Coracle; upgrade Coracle";

enum { RECORD_TIMES = 1, RECORD_EVENT = 2, RECORD_LEASE = 3, RECORD_NONCE = 4 };

/* Describes a u64 field of a struct, and its maximum valid value. The tables below list the fields in file order. */
struct number {
    size_t offset;
    uint64_t max;
};
#define HEADER(field) offsetof(struct change_header, field)
static const struct number header_numbers[] = {
    {HEADER(chain), ARCHIVE_NUMBER_MAX},
    {HEADER(cause), CHAIN_CAUSE_COUNT - 1},
    {HEADER(is_last), 1},
    {HEADER(revision_before), ARCHIVE_REVISION_MAX},
    {HEADER(position.cluster_id), UINT64_MAX},
    {HEADER(position.revision), ARCHIVE_REVISION_MAX},
    {HEADER(position.digest), UINT32_MAX},
    {HEADER(position.users), UINT64_MAX},
    {HEADER(position.complete_until_ms), TIME_MS_MAX},
    {HEADER(position.cutoff_ms), TIME_MS_MAX},
    {HEADER(archive_id), UINT64_MAX},
    {HEADER(timeline), ARCHIVE_NUMBER_MAX},
    {HEADER(uptime_ms), TIME_MS_MAX},
    {HEADER(interval_ms), ARCHIVE_INTERVAL_MS_MAX},
    {HEADER(heartbeat_ms), ARCHIVE_INTERVAL_MS_MAX},
};
#define BACKUP(field) offsetof(struct base_backup, field)
static const struct number backup_numbers[] = {
    {BACKUP(id), UINT64_MAX},
    {BACKUP(chain), ARCHIVE_NUMBER_MAX},
    {BACKUP(first_file), ARCHIVE_NUMBER_MAX},
    {BACKUP(revision), ARCHIVE_REVISION_MAX},
    {BACKUP(users), UINT64_MAX},
    {BACKUP(size_bytes), INT64_MAX},
    {BACKUP(started_at_ms), TIME_MS_MAX},
    {BACKUP(finished_ms), TIME_MS_MAX},
    {BACKUP(listed_ms), TIME_MS_MAX},
    {BACKUP(listed_revision), ARCHIVE_REVISION_MAX},
    {BACKUP(plain_bytes), INT64_MAX},
    {BACKUP(timeline), ARCHIVE_NUMBER_MAX},
    {BACKUP(cluster_id), UINT64_MAX},
    {BACKUP(listed_uptime_ms), TIME_MS_MAX},
    {BACKUP(kept_from), ARCHIVE_NUMBER_MAX},
    {BACKUP(kept_to), ARCHIVE_NUMBER_MAX},
    {BACKUP(until_ms), TIME_MS_MAX},
    {BACKUP(until_revision), ARCHIVE_REVISION_MAX},
    {BACKUP(ends_with_clock_step), 1},
};

const char *chain_cause_text(enum chain_cause cause)
{
    static const char *const texts[CHAIN_CAUSE_COUNT] = {
        [CHAIN_FIRST] = "the archive was empty",
        [CHAIN_COMPACTED] = "the history was compacted before an archiver had read it",
        [CHAIN_OTHER_CLUSTER] = "a new timeline began: the cluster was restored or replaced",
        [CHAIN_CORRUPTION] = "the newest change file was corrupt or missing",
        [CHAIN_CLOCK] = "the archiver's clock was stepped, so the timestamps before or after the step are wrong",
        [CHAIN_DOWNTIME] = "no archiver was running, or the clock was stepped during a restart",
        [CHAIN_TOO_LARGE] = "a change was too large for the archiver, or etcd failed while it sent the backlog",
    };
    return texts[cause];
}

bool change_header_continues_revisions(const struct change_header *head)
{
    return head->cause == CHAIN_CLOCK || head->cause == CHAIN_DOWNTIME;
}

/* ---- records ---- */

bool change_read_event(struct bytes event, struct archive_change *out)
{
    struct bytes pair = protobuf_bytes_in(event, 2);
    uint64_t type = protobuf_number_in(event, 1);
    *out = (struct archive_change){.is_deletion = type == 1, .after_ms = out->after_ms, .seen_ms = out->seen_ms};
    struct protobuf_reader reader = protobuf_reader_of(pair);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        if (field.tag == PROTOBUF_TAG(1, PROTOBUF_BYTES)) out->key = field.bytes;
        if (field.tag == PROTOBUF_TAG(2, PROTOBUF_VARINT)) out->create_revision = field.value;
        if (field.tag == PROTOBUF_TAG(3, PROTOBUF_VARINT)) out->revision = field.value;
        if (field.tag == PROTOBUF_TAG(4, PROTOBUF_VARINT)) out->version = field.value;
        if (field.tag == PROTOBUF_TAG(5, PROTOBUF_BYTES)) out->value = field.bytes;
        if (field.tag == PROTOBUF_TAG(6, PROTOBUF_VARINT)) out->lease = field.value;
    }
    return !reader.failed && protobuf_is_valid(event) && type <= 1 && out->key.size > 0;
}

static void append_record_pair(struct buffer *records, uint32_t record, uint64_t first, uint64_t second)
{
    protobuf_append_message_header(records, record, protobuf_size_number(1, first) + protobuf_size_number(2, second));
    protobuf_append_number(records, 1, first);
    protobuf_append_number(records, 2, second);
}

void change_append_times(struct buffer *records, uint64_t after_ms, uint64_t seen_ms)
{
    append_record_pair(records, RECORD_TIMES, after_ms, seen_ms);
}

void change_append_event(struct buffer *records, struct bytes event)
{
    protobuf_append_bytes(records, RECORD_EVENT, event);
}

void change_append_lease(struct buffer *records, uint64_t id, uint64_t ttl_s)
{
    append_record_pair(records, RECORD_LEASE, id, ttl_s);
}

void change_append_nonce(struct buffer *records, uint64_t nonce)
{
    protobuf_append_number(records, RECORD_NONCE, nonce);
}

static bool next_change_record(struct reader *records, struct protobuf_field *out)
{
    struct protobuf_reader fields = {.at = records->at, .end = records->end};
    bool found = protobuf_next(&fields, out);
    records->at = fields.at;
    records->failed |= fields.failed;
    return found;
}

bool change_next(struct reader *records, struct archive_change *change)
{
    struct protobuf_field field;
    while (next_change_record(records, &field)) {
        if (field.tag == PROTOBUF_TAG(RECORD_TIMES, PROTOBUF_BYTES)) {
            change->after_ms = protobuf_number_in(field.bytes, 1);
            change->seen_ms = protobuf_number_in(field.bytes, 2);
        } else if (field.tag == PROTOBUF_TAG(RECORD_EVENT, PROTOBUF_BYTES)) {
            records->failed = !change_read_event(field.bytes, change);
            return !records->failed;
        }
    }
    return false;
}

bool change_next_lease(struct reader *records, uint64_t *id, uint64_t *ttl_s)
{
    struct protobuf_field field;
    while (next_change_record(records, &field)) {
        if (field.tag != PROTOBUF_TAG(RECORD_LEASE, PROTOBUF_BYTES)) continue;
        *id = protobuf_number_in(field.bytes, 1);
        *ttl_s = protobuf_number_in(field.bytes, 2);
        if (*id != 0 && *ttl_s > 0 && *ttl_s <= LEASE_TTL_S_MAX) return true;
    }
    return false;
}

/* ---- files ---- */

/* Appends the SHA-256 of the bytes from offset `start`. */
static void append_checksum(struct buffer *out, size_t start)
{
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES];
    digest_sha256(bytes_of(out->data + start, out->size - start), checksum);
    buffer_append(out, checksum, sizeof checksum);
}

/* Verifies the trailing checksum, and returns a reader for the bytes before it. */
static const char *verify_checksum(struct bytes data, struct reader *out)
{
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES];
    if (data.size < sizeof checksum) return "it is truncated";
    data.size -= sizeof checksum;
    digest_sha256(data, checksum);
    *out = reader_of(data);
    bool matches = memcmp(checksum, data.data + data.size, sizeof checksum) == 0;
    return matches ? NULL : "it is truncated or corrupt: its SHA-256 doesn't match";
}

static void encode_u64_fields(const struct number *numbers, size_t count, const void *from, const uint8_t *checksum,
                              struct buffer *out)
{
    for (size_t i = 0; i < count; i++) buffer_append(out, (const uint8_t *)from + numbers[i].offset, sizeof(uint64_t));
    buffer_append(out, checksum, ARCHIVE_CHECKSUM_BYTES);
}

static void decode_u64_fields(const struct number *numbers, size_t count, void *to, uint8_t *checksum,
                              struct reader *reader)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t value = reader_u64(reader);
        if (value > numbers[i].max) reader->failed = true;
        put_u64((uint8_t *)to + numbers[i].offset, value);
    }
    struct bytes sum = reader_bytes(reader, ARCHIVE_CHECKSUM_BYTES);
    if (!reader->failed) memcpy(checksum, sum.data, sum.size);
}

void change_file_encode(struct change_header *head, const struct catalog *catalog, struct bytes records,
                        struct buffer *out)
{
    buffer_append_u32(out, 0);
    size_t start = out->size;
    buffer_append_u32(out, FILE_MAGIC);
    buffer_append_u32(out, VERSION);
    buffer_append_u64(out, head->number);
    encode_u64_fields(header_numbers, ARRAY_COUNT(header_numbers), head, head->previous, out);
    buffer_append_u32(out, (uint32_t)catalog->count);
    for (size_t i = 0; i < catalog->count; i++) {
        encode_u64_fields(backup_numbers, ARRAY_COUNT(backup_numbers), &catalog->backups[i],
                          catalog->backups[i].checksum, out);
    }
    buffer_append(out, records.data, records.size);
    append_checksum(out, start);

    put_u32(out->data + start - sizeof(uint32_t), (uint32_t)(out->size - start));
    memcpy(head->checksum, out->data + out->size - ARCHIVE_CHECKSUM_BYTES, ARCHIVE_CHECKSUM_BYTES);
}

void change_file_append(const struct change_file *file, struct buffer *out)
{
    buffer_append_u32(out, (uint32_t)file->all.size);
    buffer_append(out, file->all.data, file->all.size);
}

static const char *check_records(const struct change_header *head, struct bytes records)
{
    struct reader reader = reader_of(records);
    struct archive_change change = {0};
    uint64_t revision = head->revision_before;
    while (change_next(&reader, &change)) {
        bool continues = change.revision == revision && revision > head->revision_before;
        if (!continues && change.revision != revision + 1) return "its revisions aren't consecutive";
        if (change.after_ms > change.seen_ms || change.seen_ms > TIME_MS_MAX) return "its timestamps are invalid";
        revision = change.revision;
    }
    return reader.failed || revision != head->position.revision ? "its records are malformed or incomplete" : NULL;
}

/* Reads past the catalog. Returns false if it violates the invariants that readers of the catalog rely on. */
static bool check_catalog(struct reader *reader, struct change_file *file)
{
    uint32_t count = reader_u32(reader);
    const uint8_t *start = reader->at;
    struct base_backup backup = {0}, previous = {0};
    for (uint32_t i = 0; i < count && !reader->failed; i++, previous = backup) {
        decode_u64_fields(backup_numbers, ARRAY_COUNT(backup_numbers), &backup, backup.checksum, reader);
        if (backup.first_file <= previous.first_file || backup.first_file > file->head.number) return false;
        if (backup.chain == 0 || backup.chain > backup.first_file) return false;
        if (backup.first_file <= previous.kept_to || backup.kept_from > backup.first_file) return false;
        if (backup.kept_to < backup.first_file) return false;
    }
    if (!reader->failed) file->catalog = bytes_of(start, (size_t)(reader->at - start));
    bool keeps_newest = count == 0 || (backup.kept_from != 0 && backup.kept_to == ARCHIVE_NUMBER_MAX);
    return !reader->failed && count <= CATALOG_BACKUPS_MAX && keeps_newest;
}

const char *change_file_decode(struct reader *content, struct change_file *out)
{
    struct reader reader;
    struct change_header *head = &out->head;
    uint32_t size = reader_u32(content);
    *out = (struct change_file){.all = reader_bytes(content, size)};
    const char *problem = verify_checksum(out->all, &reader);
    if (problem != NULL) return problem;

    uint32_t magic = reader_u32(&reader), version = reader_u32(&reader);
    if (magic != FILE_MAGIC) return "it isn't a change file";
    if (version != VERSION) return change_file_unknown_format;

    memcpy(head->checksum, reader.end, ARCHIVE_CHECKSUM_BYTES);
    head->number = reader_u64(&reader);
    decode_u64_fields(header_numbers, ARRAY_COUNT(header_numbers), head, head->previous, &reader);
    bool is_valid = head->number <= ARCHIVE_NUMBER_MAX && head->chain > 0 && head->chain <= head->number &&
                    head->timeline > 0 && head->position.revision > 0 && head->archive_id != 0;
    if (!is_valid || !check_catalog(&reader, out)) return "its header is invalid";

    out->records = reader_bytes(&reader, reader_left(&reader));
    return check_records(head, out->records);
}

void change_file_read_catalog(const struct change_file *file, struct catalog *out)
{
    struct reader reader = reader_of(file->catalog);
    for (out->count = 0; reader_left(&reader) > 0; out->count++) {
        MEM_GROW(out->backups, out->count, out->capacity);
        struct base_backup *backup = &out->backups[out->count];
        *backup = (struct base_backup){0};
        decode_u64_fields(backup_numbers, ARRAY_COUNT(backup_numbers), backup, backup->checksum, &reader);
    }
}

/* ---- packs and markers ---- */

void change_pack_encode(struct bytes content, struct buffer *out)
{
    size_t start = out->size, bound = ZSTD_compressBound(content.size);
    buffer_append_u32(out, PACK_MAGIC);
    buffer_append_u32(out, VERSION);
    buffer_reserve(out, bound + ARCHIVE_CHECKSUM_BYTES);
    size_t size = ZSTD_compress(out->data + out->size, bound, content.data, content.size, ZSTD_CLEVEL_DEFAULT);
    CHECK(!ZSTD_isError(size));
    out->size += size;
    append_checksum(out, start);
}

const char *change_pack_decode(struct bytes pack, size_t bytes_max, struct buffer *content)
{
    struct reader reader;
    buffer_clear(content);
    const char *problem = verify_checksum(pack, &reader);
    if (problem != NULL) return problem;
    if (reader_u32(&reader) != PACK_MAGIC) return "it isn't a change file";
    if (reader_u32(&reader) != VERSION) return change_file_unknown_format;

    /* If zstd can't determine the size, it returns ZSTD_CONTENTSIZE_UNKNOWN or ZSTD_CONTENTSIZE_ERROR. Both exceed any
       `bytes_max`, so the size check rejects them too. */
    struct bytes frame = reader_bytes(&reader, reader_left(&reader));
    unsigned long long size = ZSTD_getFrameContentSize(frame.data, frame.size);
    if (size == 0 || size > bytes_max) return "its uncompressed size is invalid";
    buffer_reserve(content, (size_t)size);
    if (ZSTD_decompress(content->data, (size_t)size, frame.data, frame.size) != size) return "it can't be decompressed";
    content->size = (size_t)size;
    return NULL;
}

void archive_marker_encode(const struct archive_marker *marker, struct buffer *out)
{
    size_t start = out->size;
    buffer_append_u32(out, MARKER_MAGIC);
    buffer_append_u32(out, VERSION);
    buffer_append_u64(out, marker->archive_id);
    buffer_append_u64(out, marker->number);
    buffer_append_u64(out, 0);
    append_checksum(out, start);
}

const char *archive_marker_decode(struct bytes data, struct archive_marker *out)
{
    struct reader reader;
    const char *problem = verify_checksum(data, &reader);
    if (problem != NULL) return problem;
    if (reader_u32(&reader) != MARKER_MAGIC) return "it isn't a marker";
    if (reader_u32(&reader) != VERSION) return change_file_unknown_format;

    out->archive_id = reader_u64(&reader);
    out->number = reader_u64(&reader);
    reader_u64(&reader); /* unused */
    return reader.failed || out->archive_id == 0 ? "it isn't a marker" : NULL;
}
