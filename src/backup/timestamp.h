/*
 * timestamp.h - times as people type and read them. A time is a number of seconds since 1970. The state "at 14:02:17" has all
 * changes that were made before this second began.
 *
 * A time is unambiguous or rejected. What is printed has its UTC offset, and reads back as the same time in any zone.
 */
#ifndef CORACLE_BACKUP_TIMESTAMP_H
#define CORACLE_BACKUP_TIMESTAMP_H

#include "base/calendar.h"

/* For the help of flags. */
#define TIMESTAMP_EXAMPLES "14:02, 14:02:17, '2026-12-24 14:02', -10m, or 2026-12-24T14:02:00+01:00"

/*
 * Reads one of TIMESTAMP_EXAMPLES, or a date, which means the begin of that day. Each time of day may end with an offset:
 * +01:00, +0100, Z or UTC. Without one, it is in this machine's zone. A time without a date is today's. If it is more than
 * a minute ahead, it is yesterday's, but only within the last twelve hours: a slip must not undo a whole day.
 *
 * Returns false, and appends a sentence to `problem`, if the text is none of these. So it does for a local time that the
 * zone skips or has twice, and for any local time if the zone is unknown or isn't what it seems to be (TZ=UTC+2).
 */
bool timestamp_parse(const char *text, int64_t now_s, int64_t *out, struct buffer *problem);

/* Writes the time in this machine's zone as one shell word, "2026-12-24T14:02:17+01:00". Returns `out`. */
const char *timestamp_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES]);

#endif
