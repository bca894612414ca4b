#include "base/calendar.h"

#include <stdio.h>

#define MINUTE_S 60
#define HOUR_S 3600
#define DAY_S 86400

static int days_of_month(int year, int month)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool is_leap_year = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return days[month - 1] + (month == 2 && is_leap_year);
}

/* Returns the days from 1970 to the begin of the year. */
static int64_t days_before(int year)
{
    int last = year - 1;
    return (int64_t)last * 365 + last / 4 - last / 100 + last / 400 - 719162;
}

/* ---- reading ---- */

/* Takes the next byte if it is one of `choices`, and returns it. Otherwise returns 0. */
static uint8_t take(struct reader *reader, const char *choices)
{
    if (reader_left(reader) == 0 || *reader->at == 0 || strchr(choices, *reader->at) == NULL) return 0;
    return *reader->at++;
}

static uint8_t take_digit(struct reader *reader)
{
    return take(reader, "0123456789");
}

/* Reads a number with exactly this many digits, after one of the bytes in `before`, if there are any. */
static int read_field(struct reader *reader, const char *before, int digits, int low, int high)
{
    int value = 0;
    if (before[0] != '\0' && take(reader, before) == 0) reader->failed = true;
    for (int i = 0; i < digits; i++) {
        uint8_t digit = take_digit(reader);
        if (digit == 0) reader->failed = true;
        value = value * 10 + (digit - '0');
    }
    if (value < low || value > high) reader->failed = true;
    return reader->failed ? low : value;
}

static int64_t read_rfc_3339(struct reader *reader)
{
    int year = read_field(reader, "", 4, 1970, 9999);
    int month = read_field(reader, "-", 2, 1, 12);
    int64_t days = days_before(year) + read_field(reader, "-", 2, 1, days_of_month(year, month)) - 1;
    while (--month > 0) days += days_of_month(year, month);
    int64_t seconds = days * DAY_S + read_field(reader, "Tt ", 2, 0, 23) * HOUR_S;
    seconds += read_field(reader, ":", 2, 0, 59) * MINUTE_S;
    seconds += read_field(reader, ":", 2, 0, 60);
    if (take(reader, ".") != 0) {
        read_field(reader, "", 1, 0, 9);
        while (take_digit(reader) != 0) {}
    }
    if (take(reader, "Zz") != 0) return seconds;
    int sign = take(reader, "-") != 0 ? -1 : 1;
    /* A '+' in a query that wasn't encoded arrives as a space. */
    int offset = read_field(reader, sign > 0 ? "+ " : "", 2, 0, 23) * HOUR_S;
    offset += read_field(reader, ":", 2, 0, 59) * MINUTE_S;
    return seconds - sign * offset;
}

static int64_t read_duration(struct reader *reader)
{
    int64_t seconds = 0;
    do {
        int64_t number = read_field(reader, "", 1, 0, 9);
        for (uint8_t digit; number <= INT32_MAX && (digit = take_digit(reader)) != 0;) {
            number = number * 10 + (digit - '0');
        }
        uint8_t unit = take(reader, "smhd");
        if (unit == 0) reader->failed = true;
        seconds += number * (unit == 'd' ? DAY_S : unit == 'h' ? HOUR_S : unit == 'm' ? MINUTE_S : 1);
    } while (!reader->failed && reader_left(reader) > 0 && seconds <= CALENDAR_SECONDS_MAX);
    return seconds;
}

bool calendar_read(struct bytes text, int64_t now_s, int64_t *out)
{
    struct reader reader = reader_of(text);
    *out = take(&reader, "-") != 0 ? now_s - read_duration(&reader) : read_rfc_3339(&reader);
    return !reader.failed && reader_left(&reader) == 0 && *out >= 0 && *out <= CALENDAR_SECONDS_MAX;
}

/* ---- writing ---- */

const char *calendar_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES])
{
    int64_t days = seconds / DAY_S;
    unsigned rest = (unsigned)(seconds % DAY_S);
    int year = 1970 + (int)(days / 366), month = 1;
    while (days_before(year + 1) <= days) year++;
    for (days -= days_before(year); days >= days_of_month(year, month); month++) days -= days_of_month(year, month);
    snprintf(out, CALENDAR_TEXT_BYTES, "%04u-%02u-%02uT%02u:%02u:%02uZ", (uint16_t)year, (uint8_t)month,
             (uint8_t)(days + 1), (uint8_t)(rest / HOUR_S), rest / MINUTE_S % 60, rest % 60);
    return out;
}
