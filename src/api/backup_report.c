#include "api/backup_report.h"

#include "codec/protobuf_message.h"
#include "kv/backup_registry.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"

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

static enum error decode_legacy_backup_report(const Coracle__AuthStatusExtension *extension, struct backup_report *out)
{
    uint64_t age = extension->old_age;
    if (age == 0) return ERR_NOT_FOUND;
    uint64_t age_s = age == 1 ? 0 : age - 2;
    *out = (struct backup_report){.kind = age == 1 ? BACKUP_REPORT_VERIFYING : BACKUP_REPORT_SAFE,
                                  .target = BACKUP_UNNAMED_TARGET,
                                  .is_writer = true,
                                  .safe_age_ms = age_s <= UINT64_MAX / 1000 ? age_s * 1000 : UINT64_MAX,
                                  .size_bytes = extension->old_size_bytes,
                                  .error_count = extension->old_error_count};
    return ERR_OK;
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
    if (protobuf_unpack(&coracle__auth_status_extension__descriptor, request, PROTOBUF_MEMORY_BYTES_MAX, &arena,
                        &unpacked, NULL) == PROTOBUF_GOOD) {
        const Coracle__AuthStatusExtension *extension = (const Coracle__AuthStatusExtension *)unpacked;
        error = extension->report != NULL ? decode_backup_report(extension->report, out)
                                          : decode_legacy_backup_report(extension, out);
    }
    arena_free(&arena);
    return error;
}
