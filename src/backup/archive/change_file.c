#include "backup/archive/change_file.h"

#include <sys/param.h>
#include <zstd.h>

#include "base/calendar.h"
#include "base/check.h"
#include "base/digest.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "etcd_files/key_value.h"

#define FILE_MAGIC 0x43524143u   /* "CARC" */
#define PACK_MAGIC 0x5a524143u   /* "CARZ" */
#define MARKER_MAGIC 0x4d524143u /* "CARM" */
#define VERSION 2u
#define VERSION_0_4 1u
/* Retention measures a base backup's age by the archivers' uptime, which release 0.4 didn't record. So for a base
   backup of that release, the age is the lower of two estimates: the difference of the timestamps, and the number of
   later change files times FILE_MS_MIN_0_4. The second estimate is conservative, since release 0.4 rarely wrote files
   less than 900 ms apart. UPTIME_MS_0_4 is the uptime that is assumed for a change file of release 0.4. */
#define UPTIME_MS_0_4 (UINT64_C(1) << 40)
#define FILE_MS_MIN_0_4 500u
#define TIME_MS_MAX ((uint64_t)CALENDAR_SECONDS_MAX * 1000)
/* etcd's maximum lease TTL. */
#define LEASE_TTL_S_MAX UINT64_C(9000000000)

const char change_file_unknown_format[] = "its format is too new for this version of Coracle; upgrade Coracle";

enum { RECORD_TIMES = 1, RECORD_EVENT = 2, RECORD_LEASE = 3, RECORD_NONCE = 4, RECORD_USERS = 5 };

/* Describes a u64 field of a struct, and its maximum valid value. The tables below list the fields in file order. Files
   written by release 0.4 have only the first NUMBER_COUNT_0_4 fields of each table. */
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
/* Files written by release 0.4 have only this many fields of header_numbers and of backup_numbers. */
#define NUMBER_COUNT_0_4 10u
#define NUMBERS(table, is_0_4) (table), (is_0_4) ? NUMBER_COUNT_0_4 : sizeof(table) / sizeof(table)[0]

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
    return head->archive_id != 0 && (head->cause == CHAIN_CLOCK || head->cause == CHAIN_DOWNTIME);
}

/* ---- records ---- */

bool change_read_event(struct bytes event, struct archive_change *out)
{
    struct etcd_key_value kv;
    bool is_valid = etcd_key_value_read(protobuf_bytes_in(event, 2), &kv);
    uint64_t type = protobuf_number_in(event, 1);
    *out = (struct archive_change){.key = kv.key,
                                   .value = kv.value,
                                   .is_deletion = type == 1,
                                   .revision = kv.mod_revision,
                                   .create_revision = kv.create_revision,
                                   .version = kv.version,
                                   .lease = kv.lease,
                                   .after_ms = out->after_ms,
                                   .seen_ms = out->seen_ms};
    return is_valid && protobuf_is_valid(event) && type <= 1 && kv.key.size > 0;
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

void change_append_users(struct buffer *records, struct users_span span)
{
    struct buffer fields = {0};
    protobuf_append_number(&fields, 1, span.version);
    protobuf_append_number(&fields, 2, span.from_ms);
    protobuf_append_number(&fields, 3, span.until_ms);
    protobuf_append_message_header(records, RECORD_USERS, fields.size);
    buffer_append(records, fields.data, fields.size);
    buffer_free(&fields);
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

bool change_next_users(struct reader *records, struct users_span *span)
{
    struct protobuf_field field;
    while (next_change_record(records, &field)) {
        if (field.tag != PROTOBUF_TAG(RECORD_USERS, PROTOBUF_BYTES)) continue;
        *span = (struct users_span){protobuf_number_in(field.bytes, 1), protobuf_number_in(field.bytes, 2),
                                    protobuf_number_in(field.bytes, 3)};
        if (span->from_ms <= TIME_MS_MAX && span->until_ms <= TIME_MS_MAX) return true;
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
    encode_u64_fields(NUMBERS(header_numbers, false), head, head->previous, out);
    buffer_append_u32(out, (uint32_t)catalog->count);
    for (size_t i = 0; i < catalog->count; i++) {
        encode_u64_fields(NUMBERS(backup_numbers, false), &catalog->backups[i], catalog->backups[i].checksum, out);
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
    bool is_0_4 = file->oldest_0_4 != 0;
    uint32_t count = reader_u32(reader);
    const uint8_t *start = reader->at;
    struct base_backup backup = {0}, previous = {0};
    for (uint32_t i = 0; i < count && !reader->failed; i++, previous = backup) {
        decode_u64_fields(NUMBERS(backup_numbers, is_0_4), &backup, backup.checksum, reader);
        if (backup.first_file <= previous.first_file || backup.first_file > file->head.number) return false;
        if (backup.chain == 0 || backup.chain > backup.first_file) return false;
        if (is_0_4) continue;
        if (backup.first_file <= previous.kept_to || backup.kept_from > backup.first_file) return false;
        if (backup.kept_to < backup.first_file) return false;
    }
    if (!reader->failed) file->catalog = bytes_of(start, (size_t)(reader->at - start));
    bool keeps_newest = is_0_4 || count == 0 || (backup.kept_from != 0 && backup.kept_to == ARCHIVE_NUMBER_MAX);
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
    bool is_0_4 = version == VERSION_0_4;
    if (magic != FILE_MAGIC) return "it isn't a change file";
    if (version != VERSION && !is_0_4) return change_file_unknown_format;

    memcpy(head->checksum, reader.end, ARCHIVE_CHECKSUM_BYTES);
    head->number = reader_u64(&reader);
    if (is_0_4) out->oldest_0_4 = reader_u64(&reader);
    decode_u64_fields(NUMBERS(header_numbers, is_0_4), head, head->previous, &reader);
    if (is_0_4) {
        head->timeline = head->cause == CHAIN_OTHER_CLUSTER ? 2 : 1;
        head->uptime_ms = UPTIME_MS_0_4;
        head->interval_ms = 1000;
        head->heartbeat_ms = ARCHIVE_HEARTBEAT_MS;
    }
    bool is_valid = head->number <= ARCHIVE_NUMBER_MAX && head->chain > 0 && head->chain <= head->number &&
                    head->timeline > 0 && head->position.revision > 0 &&
                    (is_0_4 ? out->oldest_0_4 > 0 && out->oldest_0_4 <= head->number : head->archive_id != 0);
    if (!is_valid || !check_catalog(&reader, out)) return "its header is invalid";

    out->records = reader_bytes(&reader, reader_left(&reader));
    return check_records(head, out->records);
}

/* Derives the catalog fields that release 0.4 didn't record. Each chain of change files is assumed to end at the time
   that the next one starts. */
static void complete_catalog_0_4(const struct change_file *file, struct catalog *catalog)
{
    const struct change_header *head = &file->head;
    for (size_t i = catalog->count; i > 0; i--) {
        struct base_backup *backup = &catalog->backups[i - 1];
        const struct base_backup *next = i < catalog->count ? backup + 1 : NULL;
        bool is_current = backup->chain == head->chain;
        backup->timeline = is_current ? head->timeline : 1;
        backup->cluster_id = is_current ? head->position.cluster_id : 0;
        backup->kept_from = next == NULL || backup->first_file >= file->oldest_0_4 ? backup->first_file : 0;
        backup->kept_to = next == NULL ? ARCHIVE_NUMBER_MAX : next->first_file - 1;
        uint64_t age_ms = MIN(head->position.cutoff_ms - MIN(head->position.cutoff_ms, backup->listed_ms),
                              (head->number - backup->first_file) * FILE_MS_MIN_0_4);
        backup->listed_uptime_ms = UPTIME_MS_0_4 - MIN(age_ms, UPTIME_MS_0_4);
        if (is_current) continue;

        bool ends_chain = next == NULL || next->chain != backup->chain;
        uint64_t next_ms = next == NULL ? head->position.cutoff_ms : next->started_at_ms;
        backup->until_ms = ends_chain ? MAX(next_ms, backup->listed_ms) : next->until_ms;
        backup->until_revision = ARCHIVE_REVISION_MAX;
    }
}

void change_file_read_catalog(const struct change_file *file, struct catalog *out)
{
    bool is_0_4 = file->oldest_0_4 != 0;
    struct reader reader = reader_of(file->catalog);
    for (out->count = 0; reader_left(&reader) > 0; out->count++) {
        MEM_GROW(out->backups, out->count, out->capacity);
        struct base_backup *backup = &out->backups[out->count];
        *backup = (struct base_backup){0};
        decode_u64_fields(NUMBERS(backup_numbers, is_0_4), backup, backup->checksum, &reader);
    }
    if (is_0_4) complete_catalog_0_4(file, out);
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
    if (pack.size >= sizeof(uint32_t) && get_u32(pack.data) == FILE_MAGIC) {
        change_file_append(&(struct change_file){.all = pack}, content);
        return NULL;
    }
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
    buffer_append_u64(out, marker->has_0_4_files);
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
    out->has_0_4_files = reader_u64(&reader);
    return reader.failed || out->archive_id == 0 ? "it isn't a marker" : NULL;
}
