#include "kv/backup_registry.h"

#include <stddef.h>

#include "base/types.h"

/* ---- strings ---- */

static bool backup_text_is_valid(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < ' ' || text.data[i] > '~') return false;
    }
    return text.size < BACKUP_TEXT_BYTES;
}

static void backup_text_copy(char out[static BACKUP_TEXT_BYTES], struct bytes text)
{
    if (text.size > 0) memcpy(out, text.data, text.size);
    out[text.size] = '\0';
}

/* ---- events ---- */

/* Returns the index of the record for the archive named `target`, or registry->count if there is none. */
static uint32_t backup_target_position(const struct backup_registry *registry, struct bytes target)
{
    uint32_t at = 0;
    while (at < registry->count && !bytes_equal(bytes_of_string(registry->records[at].target), target)) at++;
    return at;
}

const struct archive_record *backup_registry_find(const struct backup_registry *registry, struct bytes target)
{
    uint32_t at = backup_target_position(registry, target);
    return at < registry->count ? &registry->records[at] : NULL;
}

static enum error backup_forget_target(struct backup_registry *registry, struct bytes target)
{
    uint32_t at = backup_target_position(registry, target);
    if (at == registry->count) return ERR_NOT_FOUND;

    registry->count--;
    memmove(&registry->records[at], &registry->records[at + 1], (registry->count - at) * sizeof registry->records[0]);
    registry->has_overflowed = false;
    return ERR_OK;
}

static void backup_apply_writer_event(struct archive_record *record, const struct backup_event *event)
{
    record->reported_s = event->time_s;
    if (event->size_bytes > 0) record->size_bytes = event->size_bytes;

    /* An archiver that is still verifying its archive may report new problems, but can't clear existing ones. */
    if (event->kind == BACKUP_EVENT_VERIFYING) {
        if (event->problem.size > 0) backup_text_copy(record->problem, event->problem);
        if (event->error_count > record->error_count) record->error_count = event->error_count;
        return;
    }

    bool is_safe = event->kind == BACKUP_EVENT_SAFE;
    record->state = is_safe ? ARCHIVE_SAFE : ARCHIVE_UNRESTORABLE;
    record->safe_s = is_safe ? event->safe_s : 0;
    record->safe_revision = is_safe ? event->revision : 0;
    record->interval_s = event->interval_s;
    record->error_count = event->error_count;
    backup_text_copy(record->problem, event->problem);
    if (is_safe && backup_seconds_between(event->time_s, record->standby_s) >= BACKUP_STANDBY_PROBLEM_S) {
        record->standby_problem[0] = '\0';
    }
}

static enum error backup_apply_report(struct backup_registry *registry, const struct backup_event *event)
{
    bool is_drill = event->kind == BACKUP_EVENT_DRILL_PASSED || event->kind == BACKUP_EVENT_DRILL_FAILED;
    const struct archive_record *known = backup_registry_find(registry, event->target);
    bool is_first = !is_drill && (known == NULL || known->state == ARCHIVE_ONLY_DRILLED);
    struct bytes unnamed = bytes_of_string(BACKUP_UNNAMED_TARGET);
    if ((is_first || event->kind == BACKUP_EVENT_VERIFYING) && !bytes_equal(event->target, unnamed)) {
        backup_forget_target(registry, unnamed);
    }

    uint32_t at = backup_target_position(registry, event->target);
    if (at == BACKUP_REGISTRY_TARGETS_MAX) {
        registry->has_overflowed = true;
        return ERR_QUOTA;
    }
    struct archive_record *record = &registry->records[at];
    if (at == registry->count) {
        *record = (struct archive_record){.state = ARCHIVE_ONLY_DRILLED};
        backup_text_copy(record->target, event->target);
        registry->count++;
    }
    if (is_first) {
        record->state = ARCHIVE_UNVERIFIED;
        record->first_s = record->reported_s = event->time_s;
    }

    if (is_drill) {
        record->drill_s = event->time_s;
        record->drill_failed = event->kind == BACKUP_EVENT_DRILL_FAILED;
        backup_text_copy(record->drill_problem, event->problem);
    } else if (event->kind != BACKUP_EVENT_STANDBY) {
        backup_apply_writer_event(record, event);
        if (event->kind != BACKUP_EVENT_VERIFYING) record->version = ++registry->last_version;
    } else if (event->problem.size > 0) {
        record->standby_s = event->time_s;
        backup_text_copy(record->standby_problem, event->problem);
    }
    return ERR_OK;
}

enum error backup_registry_apply(struct backup_registry *registry, const struct backup_event *event)
{
    switch (event->kind) {
    case BACKUP_EVENT_BACKUP_MADE:
        registry->backup_s = event->time_s;
        return ERR_OK;
    case BACKUP_EVENT_FORGET_BACKUP:
        if (registry->backup_s == 0) return ERR_NOT_FOUND;
        registry->backup_s = 0;
        return ERR_OK;
    case BACKUP_EVENT_FORGET_TARGET:
        return backup_forget_target(registry, event->target);
    default:
        return backup_apply_report(registry, event);
    }
}

void backup_event_encode(const struct backup_event *event, struct buffer *out)
{
    const uint64_t numbers[] = {event->time_s,     event->safe_s,     event->revision,
                                event->interval_s, event->size_bytes, event->error_count};
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) buffer_append_u64(out, numbers[i]);
    if (event->problem.size > 0) buffer_append(out, event->problem.data, event->problem.size);
}

enum error backup_event_decode(uint64_t kind, struct bytes target, struct bytes value, struct backup_event *out)
{
    if (kind < BACKUP_EVENT_VERIFYING || kind > BACKUP_EVENT_FORGET_BACKUP) return ERR_CORRUPT_FILE;
    *out = (struct backup_event){.kind = (enum backup_event_kind)kind, .target = target};

    struct reader reader = reader_of(value);
    uint64_t *const numbers[] = {&out->time_s,     &out->safe_s,     &out->revision,
                                 &out->interval_s, &out->size_bytes, &out->error_count};
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) *numbers[i] = reader_u64(&reader);
    if (reader.failed) return ERR_CORRUPT_FILE;
    out->problem = reader_bytes(&reader, reader_left(&reader));

    bool has_target = kind != BACKUP_EVENT_BACKUP_MADE && kind != BACKUP_EVENT_FORGET_BACKUP;
    bool is_valid = out->time_s > 0 && (target.size > 0) == has_target && backup_text_is_valid(target) &&
                    backup_text_is_valid(out->problem);
    return is_valid ? ERR_OK : ERR_CORRUPT_FILE;
}

/* ---- snapshots ---- */

#define AT(field) offsetof(struct archive_record, field)
static const size_t number_offsets[] = {AT(first_s),       AT(reported_s), AT(safe_s),
                                        AT(safe_revision), AT(interval_s), AT(size_bytes),
                                        AT(error_count),   AT(standby_s),  AT(drill_s)};
static const size_t text_offsets[] = {AT(target), AT(problem), AT(standby_problem), AT(drill_problem)};

static void backup_encode_record(const struct archive_record *record, struct buffer *out)
{
    buffer_append_byte(out, (uint8_t)record->state);
    buffer_append_byte(out, record->drill_failed);
    buffer_append_u32(out, record->version);
    for (size_t i = 0; i < ARRAY_COUNT(number_offsets); i++) {
        uint64_t number;
        memcpy(&number, (const char *)record + number_offsets[i], sizeof number);
        buffer_append_u64(out, number);
    }
    for (size_t i = 0; i < ARRAY_COUNT(text_offsets); i++) {
        const char *text = (const char *)record + text_offsets[i];
        buffer_append_byte(out, (uint8_t)strlen(text));
        buffer_append_string(out, text);
    }
}

static bool backup_decode_record(struct reader *reader, struct archive_record *out)
{
    uint8_t state = reader_u8(reader), drill_failed = reader_u8(reader);
    if (state > ARCHIVE_UNRESTORABLE || drill_failed > 1) return false;
    out->state = (enum archive_record_state)state;
    out->drill_failed = drill_failed == 1;
    out->version = reader_u32(reader);
    for (size_t i = 0; i < ARRAY_COUNT(number_offsets); i++) {
        uint64_t number = reader_u64(reader);
        memcpy((char *)out + number_offsets[i], &number, sizeof number);
    }
    for (size_t i = 0; i < ARRAY_COUNT(text_offsets); i++) {
        struct bytes text = reader_bytes(reader, reader_u8(reader));
        if (reader->failed || !backup_text_is_valid(text)) return false;
        backup_text_copy((char *)out + text_offsets[i], text);
    }
    return out->target[0] != '\0';
}

void backup_registry_encode(const struct backup_registry *registry, struct buffer *out)
{
    if (registry->count == 0 && registry->backup_s == 0 && registry->last_version == 0 && !registry->has_overflowed) {
        return;
    }
    buffer_append_u64(out, registry->backup_s);
    buffer_append_u32(out, registry->last_version);
    buffer_append_byte(out, registry->has_overflowed);
    for (uint32_t i = 0; i < registry->count; i++) backup_encode_record(&registry->records[i], out);
}

enum error backup_registry_decode(struct backup_registry *registry, struct bytes payload)
{
    memset(registry, 0, sizeof *registry);
    if (payload.size == 0) return ERR_OK;

    struct reader reader = reader_of(payload);
    registry->backup_s = reader_u64(&reader);
    registry->last_version = reader_u32(&reader);
    uint8_t has_overflowed = reader_u8(&reader);
    if (reader.failed || has_overflowed > 1) return ERR_CORRUPT_FILE;
    registry->has_overflowed = has_overflowed == 1;

    while (reader_left(&reader) > 0) {
        if (registry->count == BACKUP_REGISTRY_TARGETS_MAX) return ERR_CORRUPT_FILE;
        struct archive_record *record = &registry->records[registry->count];
        if (!backup_decode_record(&reader, record)) return ERR_CORRUPT_FILE;
        if (backup_registry_find(registry, bytes_of_string(record->target)) != NULL) return ERR_CORRUPT_FILE;
        registry->count++;
    }
    return ERR_OK;
}
