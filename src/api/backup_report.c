#include "api/backup_report.h"

#include "base/protobuf.h"

/* Release 0.4 used the fields 1000 to 1002 of the request. */
enum { REQUEST_REPORT = 1003 };
enum {
    REPORT_KIND = 1,
    REPORT_TARGET,
    REPORT_PROBLEM,
    REPORT_IS_WRITER,
    REPORT_SAFE_AGE,
    REPORT_SAFE_REVISION,
    REPORT_INTERVAL,
    REPORT_SIZE,
    REPORT_ERROR_COUNT,
};

void backup_report_encode(const struct backup_report *report, struct buffer *request)
{
    struct buffer fields = {0};
    protobuf_append_number(&fields, REPORT_KIND, report->kind);
    protobuf_append_bytes(&fields, REPORT_TARGET, bytes_of_string(report->target));
    protobuf_append_bytes(&fields, REPORT_PROBLEM, bytes_of_string(report->problem));
    protobuf_append_number(&fields, REPORT_IS_WRITER, report->is_writer);
    protobuf_append_number(&fields, REPORT_SAFE_AGE, report->safe_age_ms);
    protobuf_append_number(&fields, REPORT_SAFE_REVISION, report->safe_revision);
    protobuf_append_number(&fields, REPORT_INTERVAL, report->interval_ms);
    protobuf_append_number(&fields, REPORT_SIZE, report->size_bytes);
    protobuf_append_number(&fields, REPORT_ERROR_COUNT, report->error_count);
    protobuf_append_bytes(request, REQUEST_REPORT, buffer_bytes(&fields));
    buffer_free(&fields);
}
