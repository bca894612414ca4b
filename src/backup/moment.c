#define _GNU_SOURCE 1 /* for strptime */
#include "backup/moment.h"

#include <time.h>

#include "base/types.h"
#include "kv/revision_times.h"

#define DAY_S (24 * 3600)

/* Returns -1 if there is no such time, like 30 February, or the hour that is skipped when summer time begins. */
static int64_t seconds_of(struct tm wanted)
{
    struct tm made = wanted;
    made.tm_isdst = -1;
    time_t seconds = mktime(&made);
    return made.tm_mday == wanted.tm_mday && made.tm_hour == wanted.tm_hour ? seconds : -1;
}

/* Reads a local time. Without a date, it is on the same day as `day`. Returns -1 if the format does not fit. */
static int64_t read_local(const char *text, const char *format, time_t day)
{
    struct tm parts;
    localtime_r(&day, &parts);
    parts.tm_hour = parts.tm_min = parts.tm_sec = 0;
    const char *rest = strptime(text, format, &parts);
    return rest != NULL && rest[0] == '\0' ? seconds_of(parts) : -1;
}

bool moment_read(const char *text, int64_t now_s, int64_t *out, struct buffer *problem)
{
    static const char *const formats[] = {"%H:%M",          "%H:%M:%S",          "%Y-%m-%d",         "%Y-%m-%d %H:%M",
                                          "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S"};
    if (calendar_read(bytes_of_string(text), now_s, out)) return true;
    tzset();
    for (size_t i = 0; i < ARRAY_COUNT(formats); i++) {
        int64_t today = *out = read_local(text, formats[i], now_s);
        /* The leader's clock may be a little ahead of this one, and so may the times that `history` shows. */
        if (today > now_s + REVISION_TIMES_SLACK_S) *out = read_local(text, formats[i], now_s - DAY_S);
        if (*out != today && *out >= 0 && *out < now_s - DAY_S / 2) {
            char yesterday[CALENDAR_TEXT_BYTES];
            buffer_append_format(problem,
                                 "%s is still to come today in this machine's time zone; for yesterday, write '%s'",
                                 text, moment_format(*out, yesterday));
            return false;
        }
        if (*out >= 0 && *out <= CALENDAR_SECONDS_MAX) return true;
    }
    buffer_append_format(problem, "\"%s\" isn't a time; write it like " MOMENT_EXAMPLES, text);
    return false;
}

const char *moment_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES])
{
    struct tm parts;
    tzset();
    strftime(out, CALENDAR_TEXT_BYTES, "%Y-%m-%d %H:%M:%S", localtime_r(&(time_t){seconds}, &parts));
    return out;
}
