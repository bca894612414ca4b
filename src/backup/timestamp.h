/*
 * timestamp.h - parses and formats the timestamps that users type and read. Times are Unix times in seconds. The state
 * "at 14:02:17" has all changes from before the start of that second.
 *
 * Ambiguous input is rejected. Output includes the UTC offset, so it parses to the same time in any time zone.
 */
#ifndef CORACLE_BACKUP_TIMESTAMP_H
#define CORACLE_BACKUP_TIMESTAMP_H

#include "base/calendar.h"

/* For the help text of flags. */
#define TIMESTAMP_EXAMPLES "14:02, 14:02:17, '2026-12-24 14:02', -10m, or 2026-12-24T14:02:00+01:00"

/*
 * Parses a timestamp like those in TIMESTAMP_EXAMPLES, or a date, which means the start of that day. A time of day may
 * end with an offset: +01:00, +0100, Z or UTC. Without one, it is in the local time zone. A time without a date means
 * today. If that is more than a minute in the future, it means yesterday, but only within the last twelve hours: a typo
 * must not undo an entire day.
 *
 * Returns false, and appends a message to `problem`, if the text is malformed, or is a local time that the zone skips
 * or repeats. All local times are rejected if the zone is unknown or misleading (TZ=UTC+2).
 */
bool timestamp_parse(const char *text, int64_t now_s, int64_t *out, struct buffer *problem);

/* Formats the time in the local time zone as one shell word, "2026-12-24T14:02:17+01:00". Returns `out`. */
const char *timestamp_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES]);

#endif
