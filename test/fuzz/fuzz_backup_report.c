/*
 * The input is a sequence of archivers' reports. Each is preceded by one byte for its length and one for the seconds
 * since the previous report. An accepted report must be a valid command, and must leave a registry that survives a
 * snapshot and can be diagnosed.
 */
#include "api/status/backup_status.h"
#include "base/check.h"
#include "base/protobuf_wire.h"
#include "kv/command.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_report(struct backup_registry *registry, struct safe_points *points, struct bytes request,
                        struct backup_clock now)
{
    struct backup_report report;
    if (backup_report_decode(request, &report) != ERR_OK) return;
    struct command command = {COMMAND_BACKUP_EVENT,
                              .backup_event = backup_event_of(&(struct backup_registry){0}, &report, now)};
    safe_points_note(points, registry, &command.backup_event, now);
    if (!backup_event_is_due(registry, &command.backup_event)) return;

    struct entry *entry = command_encode(&command);
    CHECK(command_decode(entry, NULL, &command) == ERR_OK);
    backup_registry_apply(registry, &command.backup_event);
    entry_unref(entry);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct backup_registry registry, loaded;
    struct safe_points points = {0};
    struct backup_clock now = {0};
    struct buffer first = {0}, second = {0};
    if (backup_registry_decode(&registry, bytes_of(data, size)) != ERR_OK) memset(&registry, 0, sizeof registry);
    read_report(&registry, &points, bytes_of(data, size), now);
    backup_response_decode(bytes_of(data, size));

    struct reader reader = reader_of(bytes_of(data, size));
    while (reader_left(&reader) >= 2 && !reader.failed) {
        uint8_t length = reader_u8(&reader);
        now.wall = now.monotonic += reader_u8(&reader) * TIME_NS_PER_S;
        buffer_clear(&first);
        protobuf_append_bytes(&first, 1003, reader_bytes(&reader, length));
        read_report(&registry, &points, buffer_bytes(&first), now);
    }

    buffer_clear(&first);
    backup_registry_encode(&registry, &first);
    CHECK(backup_registry_decode(&loaded, buffer_bytes(&first)) == ERR_OK);
    backup_registry_encode(&loaded, &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);

    struct member_report report = {0};
    struct backup_status status;
    safe_points_report(&points, now, &report);
    backup_status_compute(&loaded, &report, 1, now.wall, &status);
    return 0;
}
