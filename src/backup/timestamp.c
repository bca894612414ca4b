#include "backup/timestamp.h"

#include <limits.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/check.h"
#include "kv/revision_times.h"
#include "os/file.h"

#define MINUTE_S 60
#define HOUR_S 3600
#define DAY_S (24 * HOUR_S)
/* No time zone is further from UTC than this (POSIX, "Other Environment Variables"). */
#define OFFSET_MAX_S (25 * HOUR_S)
#define SYSTEM_ZONE "/etc/localtime"

static bool matches_regex(const char *pattern, const char *text, size_t group_count, regmatch_t *groups)
{
    regex_t regex;
    CHECK(regcomp(&regex, pattern, REG_EXTENDED) == 0);
    bool found = regexec(&regex, text, group_count, groups, 0) == 0;
    regfree(&regex);
    return found;
}

/* ---- the local time zone ---- */

static int64_t utc_offset_at(int64_t seconds)
{
    struct tm parts;
    return localtime_r(&(time_t){seconds}, &parts) != NULL ? parts.tm_gmtoff : 0;
}

/* Returns true if the file that tzset(3) would read has the magic number of RFC 8536 §3.1. */
static bool has_zone_file(const char *name)
{
    char path[PATH_MAX], magic[sizeof "TZif"];
    const char *directory = getenv("TZDIR");
    if (directory == NULL || directory[0] == '\0') directory = "/usr/share/zoneinfo";
    snprintf(path, sizeof path, "%s/%s", name[0] == '/' ? "" : directory, name);
    return os_file_read_text(path, magic, sizeof magic) && strcmp(magic, "TZif") == 0;
}

#define TZ_NAME "([A-Za-z]{3,}|<[A-Za-z0-9+-]{3,}>)"
#define TZ_OFFSET "[+-]?([01]?[0-9]|2[0-4])(:[0-5][0-9]){0,2}"
#define TZ_RULE ",(J?[0-9]{1,3}|M([1-9]|1[0-2])\\.[1-5]\\.[0-6])(/[+-]?[0-9]{1,3}(:[0-5][0-9]){0,2})?"

/* Returns false if the C library would silently misinterpret the local time zone. It treats an unknown zone as UTC, and
   applies US rules to a TZ value that names a daylight saving time without giving its rules. */
static bool check_zone(struct buffer *problem)
{
    struct stat link;
    const char *zone = getenv("TZ");
    if (zone == NULL) {
        if (lstat(SYSTEM_ZONE, &link) != 0 || has_zone_file(SYSTEM_ZONE)) return true;
        buffer_append_string(problem, "the local time zone can't be read from " SYSTEM_ZONE);
    } else {
        const char *name = zone + (zone[0] == ':');
        if (has_zone_file(name) || matches_regex("^((Etc/)?(UTC|GMT))?$", name, 0, NULL)) return true;
        if (matches_regex("^(UTC|GMT)[+-]?[0:]*[1-9][0-9:]*$", name, 0, NULL)) {
            buffer_append_format(problem, "TZ=%s is ambiguous, since POSIX counts offsets west of Greenwich", zone);
        } else if (matches_regex("^" TZ_NAME TZ_OFFSET "(" TZ_NAME "(" TZ_OFFSET ")?" TZ_RULE TZ_RULE ")?$", name, 0,
                                 NULL)) {
            return true;
        } else {
            buffer_append_format(problem, "unknown time zone TZ=%s (is tzdata installed?)", zone);
        }
    }
    return buffer_fail(problem, "; set TZ to a zone such as Europe/Berlin, or give an offset, as in 14:02+01:00");
}

/* ---- parsing ---- */

struct typed_time {
    bool has_date, has_offset;
    int64_t wall_s; /* date and time of day as if they were in UTC; without a date, on the first day of 1970 */
    int64_t offset_s;
};

#define TIME_PATTERN                                                                                                   \
    "^(([0-9]{4}-[0-9]{2}-[0-9]{2})([Tt ]|$))?"                                                                        \
    "(([0-9]{1,2}):([0-9]{2})(:([0-9]{2})(\\.[0-9]+)?)?( ?([Zz]|UTC|([+-])([01][0-9]|2[0-3]):?([0-5][0-9])))?)?$"
/* The capture groups of TIME_PATTERN. */
enum { DATE = 2, HOUR = 5, MINUTE = 6, SECOND = 8, OFFSET = 11, SIGN, OFFSET_HOURS, OFFSET_MINUTES, GROUP_COUNT };

/* Returns 0 for a group that is absent. */
static int parse_match_digits(const char *text, regmatch_t group)
{
    int number = 0;
    for (regoff_t at = group.rm_so; at < group.rm_eo; at++) number = number * 10 + (text[at] - '0');
    return number;
}

static bool parse_time(const char *text, struct typed_time *out)
{
    regmatch_t groups[GROUP_COUNT];
    if (!matches_regex(TIME_PATTERN, text, GROUP_COUNT, groups)) return false;
    *out = (struct typed_time){.has_date = groups[DATE].rm_so >= 0, .has_offset = groups[OFFSET].rm_so >= 0};
    if (groups[HOUR].rm_so < 0 && groups[DATE].rm_eo != (regoff_t)strlen(text)) return false;

    out->offset_s = parse_match_digits(text, groups[OFFSET_HOURS]) * HOUR_S +
                    parse_match_digits(text, groups[OFFSET_MINUTES]) * MINUTE_S;
    if (groups[SIGN].rm_so >= 0 && text[groups[SIGN].rm_so] == '-') out->offset_s = -out->offset_s;

    char as_utc[64];
    snprintf(as_utc, sizeof as_utc, "%.10sT%02d:%02d:%02dZ", out->has_date ? text : "1970-01-01",
             parse_match_digits(text, groups[HOUR]), parse_match_digits(text, groups[MINUTE]),
             parse_match_digits(text, groups[SECOND]));
    return calendar_parse(bytes_of_string(as_utc), 0, &out->wall_s);
}

/* ---- resolving local times ---- */

/* The Unix times that match a local time: none if clocks were set forward, two if they were set back, otherwise one. */
struct candidates {
    int64_t seconds[2]; /* in order */
    uint32_t count;
};

/* Finds the Unix times that match the typed time, by trying each UTC offset that the zone uses around then. mktime(3)
   would silently pick one of two matches, and tm_isdst doesn't cover zones that change their standard time. */
static struct candidates find_candidates(const struct typed_time *typed)
{
    if (typed->has_offset) return (struct candidates){{typed->wall_s - typed->offset_s}, 1};
    struct candidates found = {.count = 0};
    for (int64_t sample_s = typed->wall_s - OFFSET_MAX_S; sample_s <= typed->wall_s + OFFSET_MAX_S;
         sample_s += HOUR_S) {
        int64_t offset_s = utc_offset_at(sample_s), seconds = typed->wall_s - offset_s;
        bool is_new = found.count == 0 || (found.count == 1 && found.seconds[0] != seconds);
        if (is_new && utc_offset_at(seconds) == offset_s) found.seconds[found.count++] = seconds;
    }
    return found;
}

/* Adds today's date to a time of day, or yesterday's if the result would be in the future. Returns true for
   yesterday. */
static bool choose_day(struct typed_time *typed, int64_t now_s)
{
    int64_t offset_s = typed->has_offset ? typed->offset_s : utc_offset_at(now_s);
    typed->wall_s += (now_s + offset_s) / DAY_S * DAY_S;
    struct candidates today = find_candidates(typed);
    /* A time slightly in the future still means today. The user may have copied it from `coracle history`, which shows
       times from the leader's clock, and that clock may be ahead of the local one. */
    if ((today.count > 0 ? today.seconds[0] : typed->wall_s - offset_s) <= now_s + REVISION_TIMES_SLACK_S) return false;
    typed->wall_s -= DAY_S;
    return true;
}

static bool reject_timestamp(const char *text, struct buffer *problem)
{
    return buffer_fail(problem, "\"%s\" isn't a valid time; examples: " TIMESTAMP_EXAMPLES, text);
}

bool timestamp_parse(const char *text, int64_t now_s, int64_t *out, struct buffer *problem)
{
    struct typed_time typed;
    if (text[0] == '-') return calendar_parse(bytes_of_string(text), now_s, out) || reject_timestamp(text, problem);
    if (!parse_time(text, &typed)) return reject_timestamp(text, problem);
    if (!typed.has_offset && !check_zone(problem)) return false;

    tzset();
    bool is_yesterday = !typed.has_date && choose_day(&typed, now_s);
    struct candidates found = find_candidates(&typed);
    if (found.count == 0) {
        return buffer_fail(problem,
                           "%s doesn't exist in the local time zone, because clocks were set forward; give "
                           "another time, or an offset, as in 14:02+01:00",
                           text);
    }
    int64_t first = found.seconds[0], last = found.seconds[found.count - 1];
    if (first < 0 || last > CALENDAR_SECONDS_MAX) return reject_timestamp(text, problem);

    char one[CALENDAR_TEXT_BYTES], other[CALENDAR_TEXT_BYTES];
    if (found.count > 1) {
        return buffer_fail(problem,
                           "%s is ambiguous: it occurs twice in the local time zone, because clocks were set back; "
                           "write %s for the first, or %s for the second",
                           text, timestamp_format(first, one), timestamp_format(last, other));
    }
    if (is_yesterday && first < now_s - DAY_S / 2) {
        return buffer_fail(problem, "%s is in the future today; for yesterday, write %s", text,
                           timestamp_format(first, one));
    }
    *out = first;
    return true;
}

const char *timestamp_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES])
{
    tzset();
    int64_t offset_s = utc_offset_at(seconds), wall_s = seconds + offset_s, minutes = llabs(offset_s) / MINUTE_S;
    bool fits_rfc_3339 =
        offset_s % MINUTE_S == 0 && llabs(offset_s) < DAY_S && wall_s >= 0 && wall_s <= CALENDAR_SECONDS_MAX;
    if (!fits_rfc_3339) return calendar_format(seconds, out);

    size_t zone_at = strlen(calendar_format(wall_s, out)) - strlen("Z");
    snprintf(out + zone_at, CALENDAR_TEXT_BYTES - zone_at, "%c%02d:%02d", offset_s < 0 ? '-' : '+', (int)(minutes / 60),
             (int)(minutes % 60));
    return out;
}
