#include "api/status/backup_status.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"

/* A timestamp that is up to this far in the future counts as the present. */
#define CLOCK_SKEW_S 30u
/* An archiver may word its problem differently in every report, so the text is written to the replicated log at most
   this often. The interval is half of the time after which a standby archiver's problem expires, so a lasting problem
   stays visible. */
#define PROBLEM_REPEAT_S (BACKUP_STANDBY_PROBLEM_S / 2)
/* If an archive's active archiver hasn't reported for this long, a SAFE report from a standby archiver is treated as if
   it came from the active one. */
#define WRITER_SILENCE_S (BACKUP_HEARTBEAT_S + 10)
/* Caps the interval that an archiver reports. A longer interval is a mistake, and would disable the warning about a
   lagging archive. */
#define INTERVAL_S_MAX 86400u

_Static_assert(BACKUP_TARGET_BYTES <= BACKUP_TEXT_BYTES && BACKUP_PROBLEM_BYTES <= BACKUP_TEXT_BYTES,
               "the texts of a report fit into a record");

static uint64_t seconds_of(time_ns time)
{
    return time > 0 ? (uint64_t)(time / TIME_NS_PER_S) : 0;
}

/* ---- receiving reports ---- */

struct backup_event backup_event_of(const struct backup_registry *registry, const struct backup_report *report,
                                    struct backup_clock now)
{
    static const enum backup_event_kind kinds[] = {
        [BACKUP_REPORT_VERIFYING] = BACKUP_EVENT_VERIFYING,
        [BACKUP_REPORT_SAFE] = BACKUP_EVENT_SAFE,
        [BACKUP_REPORT_UNRESTORABLE] = BACKUP_EVENT_UNRESTORABLE,
        [BACKUP_REPORT_DRILL_PASSED] = BACKUP_EVENT_DRILL_PASSED,
        [BACKUP_REPORT_DRILL_FAILED] = BACKUP_EVENT_DRILL_FAILED,
        [BACKUP_REPORT_BACKUP_SAVED] = BACKUP_EVENT_BACKUP_MADE,
    };
    uint64_t now_s = seconds_of(now.wall), age_s = report->safe_age_ms / 1000, interval_s = report->interval_ms / 1000;
    struct backup_event event = {.kind = kinds[report->kind],
                                 .target = bytes_of_string(report->target),
                                 .problem = bytes_of_string(report->problem),
                                 .time_s = now_s > 0 ? now_s : 1,
                                 .safe_s = age_s < now_s ? now_s - age_s : 0,
                                 .revision = report->safe_revision,
                                 .interval_s = interval_s < INTERVAL_S_MAX ? interval_s : INTERVAL_S_MAX,
                                 .size_bytes = report->size_bytes,
                                 .error_count = report->error_count};

    bool is_drill = report->kind == BACKUP_REPORT_DRILL_PASSED || report->kind == BACKUP_REPORT_DRILL_FAILED;
    if (is_drill || report->kind == BACKUP_REPORT_BACKUP_SAVED || report->is_writer) return event;

    /* This report is from a standby archiver. Archivers on two hosts can have different names for one shared directory,
       so the registry might have no active archiver under the name that the standby uses. In that case, the standby's
       SAFE report is treated as if it came from the active archiver. */
    const struct archive_record *record = backup_registry_find(registry, event.target);
    bool has_writer = record != NULL && record->version != 0 &&
                      backup_seconds_between(event.time_s, record->reported_s) < WRITER_SILENCE_S;
    if (report->kind == BACKUP_REPORT_SAFE && !has_writer) return event;

    event.kind = BACKUP_EVENT_STANDBY;
    if (report->kind == BACKUP_REPORT_UNRESTORABLE && event.problem.size == 0) {
        event.problem = bytes_of_string("a standby archiver can't restore from this archive");
    }
    return event;
}

static bool is_problem_due(const char *recorded, uint64_t recorded_s, const struct backup_event *event)
{
    if (event->problem.size == 0) return false;
    return recorded[0] == '\0' || backup_seconds_between(event->time_s, recorded_s) >= PROBLEM_REPEAT_S;
}

static bool is_writer_event_due(const struct archive_record *record, const struct backup_event *event)
{
    if (backup_seconds_between(event->time_s, record->reported_s) >= BACKUP_HEARTBEAT_S) return true;
    if ((event->error_count > 0 && record->error_count == 0) || (event->size_bytes > 0 && record->size_bytes == 0)) {
        return true;
    }
    bool is_same_problem = bytes_equal(event->problem, bytes_of_string(record->problem));
    if (!is_same_problem && is_problem_due(record->problem, record->reported_s, event)) return true;
    if (event->kind == BACKUP_EVENT_VERIFYING) return false;

    if (!is_same_problem && event->problem.size == 0) return true;
    if (event->kind == BACKUP_EVENT_UNRESTORABLE) return record->state != ARCHIVE_UNRESTORABLE;

    bool ends_standby_problem = record->standby_problem[0] != '\0' &&
                                backup_seconds_between(event->time_s, record->standby_s) >= BACKUP_STANDBY_PROBLEM_S;
    return record->state != ARCHIVE_SAFE || ends_standby_problem || event->interval_s != record->interval_s ||
           backup_seconds_between(event->safe_s, record->safe_s) >= BACKUP_HEARTBEAT_S;
}

bool backup_event_is_due(const struct backup_registry *registry, const struct backup_event *event)
{
    if (event->kind == BACKUP_EVENT_DRILL_PASSED || event->kind == BACKUP_EVENT_DRILL_FAILED) return true;
    if (event->kind == BACKUP_EVENT_BACKUP_MADE) return true;

    const struct archive_record *record = backup_registry_find(registry, event->target);
    if (record == NULL) return !registry->has_overflowed;
    if (record->state == ARCHIVE_ONLY_DRILLED) return true;
    if (event->kind == BACKUP_EVENT_STANDBY) return is_problem_due(record->standby_problem, record->standby_s, event);
    return is_writer_event_due(record, event);
}

static bool has_version(const struct backup_registry *registry, uint32_t version)
{
    for (uint32_t i = 0; i < registry->count; i++) {
        if (registry->records[i].version == version) return version != 0;
    }
    return false;
}

void safe_points_note(struct safe_points *points, const struct backup_registry *registry,
                      const struct backup_event *event, struct backup_clock now)
{
    const struct archive_record *record = backup_registry_find(registry, event->target);
    if (event->kind != BACKUP_EVENT_SAFE || record == NULL || record->state != ARCHIVE_SAFE) return;

    struct safe_point *slot = NULL;
    for (struct safe_point *point = points->items; point < points->items + ARRAY_COUNT(points->items); point++) {
        if (!has_version(registry, point->version)) point->version = 0;
        if (point->version == record->version || (point->version == 0 && slot == NULL)) slot = point;
    }
    /* If there is no free slot, the archive's status is computed from the periodic reports in the replicated log
       alone. */
    if (slot != NULL) *slot = (struct safe_point){record->version, event->time_s - event->safe_s, now};
}

void safe_points_report(const struct safe_points *points, struct backup_clock now, struct member_report *out)
{
    for (size_t i = 0; i < ARRAY_COUNT(points->items); i++) {
        const struct safe_point *point = &points->items[i];
        if (point->version == 0) continue;
        /* Measure the elapsed time with both clocks, and use the larger value: the wall clock may be set back, and the
           monotonic clock pauses while the host is suspended. */
        time_ns wall = now.wall - point->heard.wall, monotonic = now.monotonic - point->heard.monotonic;
        uint64_t age_s = point->age_s + seconds_of(wall > monotonic ? wall : monotonic);
        out->lags[i] = (struct archive_lag){point->version, age_s < UINT32_MAX ? (uint32_t)age_s : UINT32_MAX};
    }
}

/* ---- computing the status ---- */

static uint64_t age_of(uint64_t timestamp_s, uint64_t now_s)
{
    if (timestamp_s <= now_s) return now_s - timestamp_s;
    return timestamp_s - now_s <= CLOCK_SKEW_S ? 0 : BACKUP_AGE_UNKNOWN;
}

static uint64_t safe_age_of(const struct archive_record *record, const struct member_report *reports,
                            uint32_t report_count, uint64_t now_s)
{
    uint64_t age_s = BACKUP_AGE_UNKNOWN;
    for (uint32_t i = 0; i < report_count; i++) {
        for (size_t j = 0; j < MEMBER_REPORT_LAGS_MAX; j++) {
            const struct archive_lag *lag = &reports[i].lags[j];
            if (lag->version != 0 && lag->version == record->version && lag->age_s < age_s) age_s = lag->age_s;
        }
    }
    return age_s != BACKUP_AGE_UNKNOWN ? age_s : age_of(record->safe_s, now_s);
}

void backup_status_compute(const struct backup_registry *registry, const struct member_report *reports,
                           uint32_t report_count, time_ns wall_clock, struct backup_status *out)
{
    uint64_t now_s = seconds_of(wall_clock);
    *out = (struct backup_status){.registry = registry, .backup_age_s = age_of(registry->backup_s, now_s)};
    for (uint32_t i = 0; i < registry->count; i++) {
        const struct archive_record *record = &registry->records[i];
        struct archive_status *archive = &out->archives[i];
        *archive = (struct archive_status){
            .record = record,
            .drill_age_s = age_of(record->drill_s, now_s),
            .is_silent = age_of(record->reported_s, now_s) >= ARCHIVE_BEHIND_S,
            .problem = record->problem[0] != '\0' ? record->problem : record->standby_problem,
        };

        if (record->state == ARCHIVE_SAFE) {
            archive->safe_age_s = safe_age_of(record, reports, report_count, now_s);
            archive->is_behind = archive->safe_age_s >= ARCHIVE_BEHIND_S + record->interval_s;
        } else if (record->state == ARCHIVE_UNVERIFIED) {
            archive->is_behind = archive->is_silent || record->error_count > 0 ||
                                 age_of(record->first_s, now_s) >= ARCHIVE_FIRST_BASE_BACKUP_S;
        }
    }
}

void backup_report_encode(const struct backup_report *report, struct buffer *request)
{
    Coracle__BackupReport message = CORACLE__BACKUP_REPORT__INIT;
    message.kind = report->kind;
    message.target = proto_binary(bytes_of_string(report->target));
    message.problem = proto_binary(bytes_of_string(report->problem));
    message.is_writer = report->is_writer;
    message.safe_age_ms = report->safe_age_ms;
    message.safe_revision = report->safe_revision;
    message.interval_ms = report->interval_ms;
    message.size_bytes = report->size_bytes;
    message.error_count = report->error_count;

    Coracle__AuthStatusExtension extension = CORACLE__AUTH_STATUS_EXTENSION__INIT;
    extension.report = &message;
    protobuf_pack(&extension.base, request);
}

_Static_assert(BACKUP_PROBLEM_BYTES == BACKUP_TARGET_BYTES, "one function escapes both");

void backup_report_escape(struct bytes text, char out[static BACKUP_TARGET_BYTES])
{
    struct buffer escaped = {0};
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];
        bool is_printable = byte >= ' ' && byte <= '~';
        if (escaped.size + (is_printable ? 1 : 3) >= BACKUP_TARGET_BYTES) break;
        buffer_append_format(&escaped, is_printable ? "%c" : "%%%02X", byte);
    }
    buffer_append_byte(&escaped, '\0');
    memcpy(out, escaped.data, escaped.size);
    buffer_free(&escaped);
}

static enum error decode_backup_report(const Coracle__BackupReport *message, struct backup_report *out)
{
    uint64_t kind = message->kind;
    if (kind > BACKUP_REPORT_BACKUP_SAVED) return ERR_NOT_FOUND;
    *out = (struct backup_report){.kind = (enum backup_report_kind)kind,
                                  .is_writer = message->is_writer,
                                  .safe_age_ms = message->safe_age_ms,
                                  .safe_revision = message->safe_revision,
                                  .interval_ms = message->interval_ms,
                                  .size_bytes = message->size_bytes,
                                  .error_count = message->error_count};
    backup_report_escape(proto_bytes(message->target), out->target);
    backup_report_escape(proto_bytes(message->problem), out->problem);
    return kind != 0 && (out->target[0] == '\0') == (kind == BACKUP_REPORT_BACKUP_SAVED) ? ERR_OK : ERR_BAD_REQUEST;
}

enum error backup_report_decode(struct bytes request, struct backup_report *out)
{
    struct arena arena = {0};
    ProtobufCMessage *unpacked;
    enum error error = ERR_BAD_REQUEST;
    if (protobuf_unpack(&coracle__auth_status_extension__descriptor, request, PROTOBUF_REQUEST_BYTES_MAX, &arena,
                        &unpacked, NULL) == PROTOBUF_OK) {
        const Coracle__AuthStatusExtension *extension = (const Coracle__AuthStatusExtension *)unpacked;
        error = extension->report != NULL ? decode_backup_report(extension->report, out) : ERR_NOT_FOUND;
    }
    arena_free(&arena);
    return error;
}

void backup_response_encode(struct backup_response fields, struct buffer *response)
{
    Coracle__AuthStatusResponseExtension extension = CORACLE__AUTH_STATUS_RESPONSE_EXTENSION__INIT;
    extension.quota_revision = fields.quota_revision;
    extension.has_archive = fields.has_archive;
    if (fields.quota_revision != 0 || fields.has_archive) protobuf_pack(&extension.base, response);
}

struct backup_response backup_response_decode(struct bytes response)
{
    struct arena arena = {0};
    ProtobufCMessage *unpacked;
    struct backup_response fields = {0};
    if (protobuf_unpack(&coracle__auth_status_response_extension__descriptor, response, PROTOBUF_MEMORY_BYTES_MAX,
                        &arena, &unpacked, NULL) == PROTOBUF_OK) {
        const Coracle__AuthStatusResponseExtension *extension = (const Coracle__AuthStatusResponseExtension *)unpacked;
        fields = (struct backup_response){extension->quota_revision, extension->has_archive != 0};
    }
    arena_free(&arena);
    return fields;
}

bool backup_registry_has_archive(const struct backup_registry *registry, const char *target)
{
    const struct archive_record *record = backup_registry_find(registry, bytes_of_string(target));
    return record != NULL && record->size_bytes > 0;
}
