#include "base/calendar.h"

#include <openssl/crypto.h>
#include <sys/param.h>
#include <time.h>

#include "base/check.h"

#define MINUTE_S 60
#define HOUR_S 3600
#define DAY_S 86400

/* This file uses OpenSSL's date arithmetic instead of gmtime_r and timegm. Those functions count leap seconds if the
   host's time zone file lists them (TZ=right/UTC), so two hosts could parse the same text as different times. */
static const struct tm epoch = {.tm_year = 70, .tm_mday = 1};

static void format_unix_time(int64_t seconds, const char *format, char out[static CALENDAR_TEXT_BYTES])
{
    struct tm fields = epoch;
    CHECK(OPENSSL_gmtime_adj(&fields, 0, MAX(0, MIN(seconds, CALENDAR_SECONDS_MAX))) == 1);
    CHECK(strftime(out, CALENDAR_TEXT_BYTES, format, &fields) > 0);
}

const char *calendar_format(int64_t seconds, char out[static CALENDAR_TEXT_BYTES])
{
    format_unix_time(seconds, "%Y-%m-%dT%H:%M:%SZ", out);
    return out;
}

const char *calendar_format_http(int64_t seconds, char out[static CALENDAR_TEXT_BYTES])
{
    /* OPENSSL_gmtime_adj doesn't set the weekday, and strftime's names depend on the locale. */
    static const char weekdays[] = "ThuFriSatSunMonTueWed", months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    seconds = MAX(0, MIN(seconds, CALENDAR_SECONDS_MAX));
    format_unix_time(seconds, "..., %d .%m %Y %H:%M:%S GMT", out);

    size_t month = (size_t)(out[9] - '0') * 10 + (size_t)(out[10] - '0');
    memcpy(out, weekdays + seconds / 86400 % 7 * 3, 3);
    memcpy(out + 8, months + (month - 1) * 3, 3);
    return out;
}

/* ---- parsing ---- */

/* Consumes and returns the next byte if it is one of `choices`. Otherwise returns 0. */
static uint8_t accept_char(struct reader *reader, const char *choices)
{
    if (reader_left(reader) == 0 || *reader->at == 0 || strchr(choices, *reader->at) == NULL) return 0;
    return *reader->at++;
}

static uint8_t accept_digit(struct reader *reader)
{
    return accept_char(reader, "0123456789");
}

/* Parses `size` bytes with a strptime format, and returns the result in seconds. strptime is too lenient: it accepts
   spaces, missing leading zeros and February 30. To reject those, this function formats the result again and compares
   it with the input. */
static int64_t parse_time_fields(struct reader *reader, const char *format, size_t size)
{
    char text[CALENDAR_TEXT_BYTES] = "", again[CALENDAR_TEXT_BYTES];
    struct bytes given = reader_bytes(reader, size);
    if (reader->failed) return 0;
    memcpy(text, given.data, size);

    struct tm fields = epoch;
    int days = 0, rest_s = 0;
    bool is_valid =
        strptime(text, format, &fields) != NULL && OPENSSL_gmtime_diff(&days, &rest_s, &epoch, &fields) == 1;
    int64_t seconds = (int64_t)days * DAY_S + rest_s;
    format_unix_time(seconds, format, again);
    reader->failed = !is_valid || !bytes_equal(given, bytes_of_string(again));
    return seconds;
}

/* If the text is malformed, returns -1 or sets reader->failed. */
static int64_t parse_rfc_3339(struct reader *reader)
{
    int64_t seconds = parse_time_fields(reader, "%Y-%m-%d", strlen("2026-12-25"));
    if (accept_char(reader, "Tt ") == 0) return -1;
    seconds += parse_time_fields(reader, "%H:%M:", strlen("14:02:"));
    if (accept_char(reader, "6") != 0) { /* a leap second */
        if (accept_char(reader, "0") == 0) return -1;
        seconds += MINUTE_S;
    } else {
        seconds += parse_time_fields(reader, "%S", strlen("17"));
    }
    if (accept_char(reader, ".") != 0) {
        if (accept_digit(reader) == 0) return -1;
        while (accept_digit(reader) != 0) {}
    }
    if (accept_char(reader, "Zz") != 0) return seconds;

    /* Accept a space as a plus sign, because an unencoded '+' in a URL query is decoded as a space. */
    uint8_t sign = accept_char(reader, "+ -");
    if (sign == 0) return -1;
    int64_t offset_s = parse_time_fields(reader, "%H", strlen("01"));
    accept_char(reader, ":"); /* strftime's %z writes no colon */
    offset_s += parse_time_fields(reader, "%M", strlen("00"));
    return sign == '-' ? seconds + offset_s : seconds - offset_s;
}

static int64_t parse_relative_time(struct reader *reader)
{
    int64_t seconds = 0;
    do {
        const uint8_t *begin = reader->at;
        int64_t number = 0;
        for (uint8_t digit; number <= INT32_MAX && (digit = accept_digit(reader)) != 0;) {
            number = number * 10 + (digit - '0');
        }
        uint8_t unit = reader->at != begin ? accept_char(reader, "smhd") : 0;
        if (unit == 0) reader->failed = true;
        seconds += number * (unit == 'd' ? DAY_S : unit == 'h' ? HOUR_S : unit == 'm' ? MINUTE_S : 1);
    } while (!reader->failed && reader_left(reader) > 0 && seconds <= CALENDAR_SECONDS_MAX);
    return seconds;
}

bool calendar_parse(struct bytes text, int64_t now_s, int64_t *out)
{
    struct reader reader = reader_of(text);
    *out = accept_char(&reader, "-") != 0 ? now_s - parse_relative_time(&reader) : parse_rfc_3339(&reader);
    return !reader.failed && reader_left(&reader) == 0 && *out >= 0 && *out <= CALENDAR_SECONDS_MAX;
}
