/*
 * moment.h - times as people type and read them, in the time zone of this machine. A time is a number of seconds since
 * 1970. The state "at 14:02:17" has all changes that were made before this second began.
 */
#ifndef CORACLE_BACKUP_MOMENT_H
#define CORACLE_BACKUP_MOMENT_H

#include "base/calendar.h"

/* For the help of flags. */
#define MOMENT_EXAMPLES "14:02, 14:02:17, '2026-12-24 14:02', -10m, or 2026-12-24T13:02:00Z"

/* Reads one of MOMENT_EXAMPLES, or a date, which means the begin of that day. A time without a date is today's. If it is
   more than a minute ahead, it is yesterday's, but only within the last twelve hours: a slip must not undo a whole day.
   Returns false, and appends a sentence to `problem`, if the text is none of these. */
bool moment_read(const char *text, int64_t now_s, int64_t *out, struct buffer *problem);

/* Writes "2026-12-24 14:02:17", which moment_read reads. Returns `out`. */
const char *moment_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES]);

#endif
