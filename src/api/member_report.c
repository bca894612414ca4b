#include "api/member_report.h"

#include <stddef.h>

#include "base/protobuf.h"

/* The fields in the message. All are uint64_t. The numbers 14 and 25 to 28 were used before. */
static const struct {
    uint32_t number;
    size_t offset;
} fields[] = {
    {1, offsetof(struct member_report, clock_ms)},           {2, offsetof(struct member_report, machine)},
    {3, offsetof(struct member_report, log_sync_us)},        {4, offsetof(struct member_report, data_bytes)},
    {5, offsetof(struct member_report, quota_bytes)},        {6, offsetof(struct member_report, quota_used_bytes)},
    {7, offsetof(struct member_report, disk_needed_bytes)},  {8, offsetof(struct member_report, disk_free_bytes)},
    {9, offsetof(struct member_report, open_files)},         {10, offsetof(struct member_report, open_files_max)},
    {11, offsetof(struct member_report, certificate_days)},  {12, offsetof(struct member_report, exposed_ports)},
    {13, offsetof(struct member_report, early_compactions)}, {15, offsetof(struct member_report, is_recovering)},
    {16, offsetof(struct member_report, is_disk_full)},      {17, offsetof(struct member_report, durable_index)},
    {19, offsetof(struct member_report, unguarded_ports)},   {24, offsetof(struct member_report, audit_lines_missing)},
    {20, offsetof(struct member_report, thread_room)},       {40, offsetof(struct member_report, priority)},
    {41, offsetof(struct member_report, serves_as_learner)}, {42, offsetof(struct member_report, has_other_secret)},
    {50, offsetof(struct member_report, audit_gap_count)},   {51, offsetof(struct member_report, audit_level)},
};
#define FIELD_COUNT (sizeof fields / sizeof fields[0])
/* A repeated message with the fields of struct member_progress, numbered from 1. */
#define PROGRESS_FIELD 18
/* A repeated number: the version of a struct archive_lag in its upper half, and the age in its lower half. */
#define LAG_FIELD 29

static void encode_progress(const struct member_progress *progress, struct buffer *out)
{
    struct buffer message = {0};
    protobuf_append_number(&message, 1, progress->id);
    protobuf_append_number(&message, 2, progress->entries_behind);
    protobuf_append_number(&message, 3, progress->round_trip_us);
    protobuf_append_bytes(out, PROGRESS_FIELD, buffer_bytes(&message));
    buffer_free(&message);
}

static bool decode_progress(struct bytes data, struct member_progress *out)
{
    struct protobuf_reader reader = protobuf_reader_of(data);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        if (field.tag == PROTOBUF_TAG(1, PROTOBUF_VARINT)) out->id = field.value;
        if (field.tag == PROTOBUF_TAG(2, PROTOBUF_VARINT)) out->entries_behind = field.value;
        if (field.tag == PROTOBUF_TAG(3, PROTOBUF_VARINT)) out->round_trip_us = field.value;
    }
    return !reader.failed;
}

void member_report_encode(const struct member_report *report, struct buffer *out)
{
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        uint64_t value;
        memcpy(&value, (const char *)report + fields[i].offset, sizeof value);
        protobuf_append_number(out, fields[i].number, value);
    }
    for (size_t i = 0; i < MEMBER_REPORT_LAGS_MAX; i++) {
        const struct archive_lag *lag = &report->lags[i];
        if (lag->version != 0) protobuf_append_number(out, LAG_FIELD, (uint64_t)lag->version << 32 | lag->age_s);
    }
    for (size_t i = 0; i < MEMBERS_MAX && report->progress[i].id != 0; i++) encode_progress(&report->progress[i], out);
}

bool member_report_decode(struct bytes data, struct member_report *out)
{
    struct protobuf_reader reader = protobuf_reader_of(data);
    struct protobuf_field field;
    size_t progress_count = 0, lag_count = 0;
    *out = (struct member_report){0};
    while (protobuf_next(&reader, &field)) {
        if (field.tag == PROTOBUF_TAG(PROGRESS_FIELD, PROTOBUF_BYTES) && progress_count < MEMBERS_MAX) {
            if (!decode_progress(field.bytes, &out->progress[progress_count++])) return false;
        }
        if (field.tag == PROTOBUF_TAG(LAG_FIELD, PROTOBUF_VARINT) && lag_count < MEMBER_REPORT_LAGS_MAX) {
            out->lags[lag_count++] = (struct archive_lag){(uint32_t)(field.value >> 32), (uint32_t)field.value};
        }
        for (size_t i = 0; i < FIELD_COUNT; i++) {
            if (field.tag != PROTOBUF_TAG(fields[i].number, PROTOBUF_VARINT)) continue;
            memcpy((char *)out + fields[i].offset, &field.value, sizeof field.value);
        }
    }
    return !reader.failed;
}
