#include "base/duration.h"

#include "base/bytes.h"
#include "base/types.h"

/* Consumes the unit at *at, and returns its length in milliseconds. Returns 0 if there is none. */
static uint64_t take_duration_unit(const char **at)
{
    /* "ms" must come before its prefix "m". */
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"ms", DURATION_MS},      {"s", DURATION_S},    {"m", 60 * DURATION_S},
                 {"h", 3600 * DURATION_S}, {"d", DURATION_DAYS}, {"w", 7 * DURATION_DAYS}};
    for (size_t i = 0; i < ARRAY_COUNT(units); i++) {
        size_t size = strlen(units[i].name);
        if (strncmp(*at, units[i].name, size) != 0) continue;
        *at += size;
        return units[i].ms;
    }
    return 0;
}

bool duration_parse(const char *text, enum duration_unit unit, uint64_t *out)
{
    uint64_t total_ms = 0;
    do {
        struct bytes digits = bytes_of(text, 0);
        for (; *text >= '0' && *text <= '9'; text++) digits.size++;

        int64_t count;
        uint64_t ms = take_duration_unit(&text);
        if (ms == 0 || digits.size == 0 || !bytes_parse_decimal(digits, INT64_MAX, &count)) return false;
        if (__builtin_mul_overflow(ms, count, &ms) || __builtin_add_overflow(total_ms, ms, &total_ms)) return false;
    } while (*text != '\0');

    if (total_ms % unit != 0) return false;
    *out = total_ms / unit;
    return true;
}

bool duration_parse_or_number(const char *text, enum duration_unit unit, uint64_t *out)
{
    int64_t number;
    if (!bytes_parse_decimal(bytes_of_string(text), INT64_MAX, &number)) return duration_parse(text, unit, out);
    *out = (uint64_t)number;
    return true;
}

const char *duration_unit_name(enum duration_unit unit)
{
    return unit == DURATION_MS ? "milliseconds" : unit == DURATION_S ? "seconds" : "days";
}

const char *duration_example(enum duration_unit unit)
{
    return unit == DURATION_MS ? "5s" : unit == DURATION_S ? "5m" : "4w";
}
