#include "backup/archive/change_file.h"

#include <inttypes.h>
#include <nettle/sha2.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/calendar.h"

#define MAGIC 0x43524143u /* "CARC" */
#define VERSION 1u
#define NAME_DIGITS 12
#define FILE_NUMBER_MAX UINT64_C(999999999999)
#define TIME_MS_MAX ((uint64_t)CALENDAR_SECONDS_MAX * 1000)
/* Leaves room for the leap of a restore. */
#define REVISION_MAX ((uint64_t)1 << 62)
/* The longest that etcd grants. */
#define LEASE_TTL_S_MAX UINT64_C(9000000000)

const char change_file_unknown[] = "this version of Coracle doesn't know its format; use a newer one";

enum { RECORD_TIMES = 1, RECORD_EVENT = 2, RECORD_LEASE = 3 };

/* The numbers of a struct in the order of the file, each with its largest value. */
struct number {
    size_t offset;
    uint64_t max;
};
#define HEAD(field) offsetof(struct change_head, field)
static const struct number head_numbers[] = {
    {HEAD(number), FILE_NUMBER_MAX},
    {HEAD(oldest), FILE_NUMBER_MAX},
    {HEAD(line), FILE_NUMBER_MAX},
    {HEAD(cause), LINE_CAUSE_COUNT - 1},
    {HEAD(is_last), 1},
    {HEAD(revision_before), REVISION_MAX},
    {HEAD(position.cluster_id), UINT64_MAX},
    {HEAD(position.revision), REVISION_MAX},
    {HEAD(position.digest), UINT32_MAX},
    {HEAD(position.users), UINT64_MAX},
    {HEAD(position.good_ms), TIME_MS_MAX},
    {HEAD(position.cut_ms), TIME_MS_MAX},
};
#define COPY(field) offsetof(struct archive_copy, field)
static const struct number copy_numbers[] = {
    {COPY(id), UINT64_MAX},
    {COPY(line), FILE_NUMBER_MAX},
    {COPY(first_file), FILE_NUMBER_MAX},
    {COPY(revision), REVISION_MAX},
    {COPY(users), UINT64_MAX},
    {COPY(size_bytes), UINT64_MAX},
    {COPY(began_ms), TIME_MS_MAX},
    {COPY(made_ms), TIME_MS_MAX},
    {COPY(listed_ms), TIME_MS_MAX},
    {COPY(listed_revision), REVISION_MAX},
};
#define NUMBERS(table) (table), sizeof(table) / sizeof(table)[0]

/* ---- names ---- */

const char *archive_name(const char *kind, uint64_t number, char out[static TARGET_NAME_BYTES])
{
    snprintf(out, TARGET_NAME_BYTES, "%s%0*" PRIu64, kind, NAME_DIGITS, number);
    return out;
}

const char *archive_copy_name(const struct archive_copy *copy, char out[static TARGET_NAME_BYTES])
{
    snprintf(out, TARGET_NAME_BYTES, ARCHIVE_COPY "%0*" PRIu64 "-%016" PRIx64, NAME_DIGITS, copy->first_file, copy->id);
    return out;
}

uint64_t archive_name_number(const char *kind, const char *name)
{
    if (strncmp(name, kind, strlen(kind)) != 0) return 0;
    const char *digits = name + strlen(kind), *rest = digits + strspn(digits, "0123456789");
    if (rest - digits != NAME_DIGITS) return 0;
    bool has_id = rest[0] == '-' && strlen(rest) == 17 && strspn(rest + 1, "0123456789abcdef") == 16;
    return (strcmp(kind, ARCHIVE_COPY) == 0 ? has_id : rest[0] == '\0') ? strtoull(digits, NULL, 10) : 0;
}

const char *line_cause_text(enum line_cause cause)
{
    static const char *const texts[LINE_CAUSE_COUNT] = {
        [LINE_FIRST] = "the archive was empty",
        [LINE_COMPACTED] = "the history was compacted before an archiver had read it",
        [LINE_OTHER_CLUSTER] = "the cluster was restored, or is another one",
        [LINE_DAMAGE] = "the newest file of the archive was damaged or missing",
        [LINE_CLOCK] = "the archiver's clock went back, so earlier times may be wrong",
    };
    return texts[cause];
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

static void append_pair(struct buffer *records, uint32_t record, uint64_t first, uint64_t second)
{
    protobuf_append_message_head(records, record, protobuf_size_number(1, first) + protobuf_size_number(2, second));
    protobuf_append_number(records, 1, first);
    protobuf_append_number(records, 2, second);
}

void change_append_times(struct buffer *records, uint64_t after_ms, uint64_t seen_ms)
{
    append_pair(records, RECORD_TIMES, after_ms, seen_ms);
}

void change_append_event(struct buffer *records, struct bytes event)
{
    protobuf_append_bytes(records, RECORD_EVENT, event);
}

void change_append_lease(struct buffer *records, uint64_t id, uint64_t ttl_s)
{
    append_pair(records, RECORD_LEASE, id, ttl_s);
}

bool change_next(struct protobuf_reader *records, struct archive_change *change)
{
    struct protobuf_field field;
    while (protobuf_next(records, &field)) {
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

bool change_next_lease(struct protobuf_reader *records, uint64_t *id, uint64_t *ttl_s)
{
    struct protobuf_field field;
    while (protobuf_next(records, &field)) {
        if (field.tag != PROTOBUF_TAG(RECORD_LEASE, PROTOBUF_BYTES)) continue;
        *id = protobuf_number_in(field.bytes, 1);
        *ttl_s = protobuf_number_in(field.bytes, 2);
        if (*id != 0 && *ttl_s > 0 && *ttl_s <= LEASE_TTL_S_MAX) return true;
    }
    return false;
}

/* ---- files ---- */

static void sum_up(struct bytes bytes, uint8_t out[static ARCHIVE_CHECKSUM_BYTES])
{
    struct sha256_ctx sha;
    sha256_init(&sha);
    sha256_update(&sha, bytes.size, bytes.data);
    sha256_digest(&sha, ARCHIVE_CHECKSUM_BYTES, out);
}

static void write_numbers(const struct number *numbers, size_t count, const void *from, const uint8_t *checksum,
                          struct buffer *out)
{
    for (size_t i = 0; i < count; i++) buffer_append(out, (const uint8_t *)from + numbers[i].offset, sizeof(uint64_t));
    buffer_append(out, checksum, ARCHIVE_CHECKSUM_BYTES);
}

static void read_numbers(const struct number *numbers, size_t count, void *to, uint8_t *checksum, struct reader *reader)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t value = reader_u64(reader);
        if (value > numbers[i].max) reader->failed = true;
        put_u64((uint8_t *)to + numbers[i].offset, value);
    }
    struct bytes sum = reader_bytes(reader, ARCHIVE_CHECKSUM_BYTES);
    if (!reader->failed) memcpy(checksum, sum.data, sum.size);
}

void change_file_encode(struct change_head *head, struct bytes records, struct buffer *out)
{
    buffer_clear(out);
    buffer_append_u32(out, MAGIC);
    buffer_append_u32(out, VERSION);
    write_numbers(NUMBERS(head_numbers), head, head->previous, out);
    buffer_append_u32(out, head->copy_count);
    for (uint32_t i = 0; i < head->copy_count; i++) {
        write_numbers(NUMBERS(copy_numbers), &head->copies[i], head->copies[i].checksum, out);
    }
    buffer_append(out, records.data, records.size);
    sum_up(buffer_bytes(out), head->checksum);
    buffer_append(out, head->checksum, ARCHIVE_CHECKSUM_BYTES);
}

static const char *check_records(const struct change_head *head, struct bytes records)
{
    struct protobuf_reader reader = protobuf_reader_of(records);
    struct archive_change change = {0};
    uint64_t revision = head->revision_before;
    while (change_next(&reader, &change)) {
        bool continues = change.revision == revision && revision > head->revision_before;
        if (!continues && change.revision != revision + 1) return "its revisions aren't consecutive";
        if (change.after_ms > change.seen_ms || change.seen_ms > TIME_MS_MAX) return "its times make no sense";
        revision = change.revision;
    }
    return reader.failed || revision != head->position.revision ? "its changes can't be read" : NULL;
}

const char *change_file_decode(struct bytes file, struct change_head *head, struct bytes *records)
{
    if (file.size < ARCHIVE_CHECKSUM_BYTES) return "it was cut";
    file.size -= ARCHIVE_CHECKSUM_BYTES;
    sum_up(file, head->checksum);
    if (memcmp(head->checksum, file.data + file.size, ARCHIVE_CHECKSUM_BYTES) != 0) {
        return "it was cut or changed: its SHA-256 doesn't match";
    }
    struct reader reader = reader_of(file);
    if (reader_u32(&reader) != MAGIC || reader_u32(&reader) != VERSION) return change_file_unknown;
    read_numbers(NUMBERS(head_numbers), head, head->previous, &reader);
    head->copy_count = reader_u32(&reader);
    bool good = head->copy_count <= ARCHIVE_COPIES_MAX && head->oldest > 0 && head->oldest <= head->number &&
                head->line > 0 && head->line <= head->number;
    for (uint32_t i = 0; good && i < head->copy_count; i++) {
        struct archive_copy *copy = &head->copies[i];
        read_numbers(NUMBERS(copy_numbers), copy, copy->checksum, &reader);
        good = copy->first_file > 0 && copy->first_file <= head->number;
    }
    if (!good || reader.failed) return "its head can't be read";
    *records = reader_bytes(&reader, reader_left(&reader));
    return check_records(head, *records);
}
