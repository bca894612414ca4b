/*
 * calendar.h - parses and formats wall-clock timestamps (Unix time in seconds, UTC). Deterministic.
 */
#ifndef CORACLE_BASE_CALENDAR_H
#define CORACLE_BASE_CALENDAR_H

#include "base/bytes.h"

/* The end of the year 9999. */
#define CALENDAR_SECONDS_MAX INT64_C(253402300799)

/*
 * Parses an RFC 3339 §5.6 timestamp, such as "2026-12-25T14:02:17Z" or "2026-12-25 15:02:17+01:00". Fractional seconds
 * are dropped, and an offset may lack its colon. Also accepts a time relative to `now_s`, such as "-10m" (ten minutes
 * ago) or "-1h30m", with the units s, m, h and d. Returns false for any other text, and for times before 1970.
 */
bool calendar_parse(struct bytes text, int64_t now_s, int64_t *out);

/* Writes a time as "2026-12-25T14:02:17Z", clamped to 0 … CALENDAR_SECONDS_MAX. Returns `out`. */
#define CALENDAR_TEXT_BYTES 32
const char *calendar_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES]);
/* The same in HTTP's format: "Fri, 25 Dec 2026 14:02:17 GMT" (RFC 9110 §5.6.7). */
const char *calendar_format_http(int64_t seconds, char out[static CALENDAR_TEXT_BYTES]);

#endif
