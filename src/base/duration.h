/*
 * duration.h - parses the durations that users type, such as 500ms, 5m or 1h30m.
 *
 * A duration is a sequence of integers, each followed by a unit: ms, s, m, h, d or w. The imitations of etcd's tools
 * read Go's durations instead (settings_parse_duration).
 */
#ifndef CORACLE_BASE_DURATION_H
#define CORACLE_BASE_DURATION_H

#include <stdbool.h>
#include <stdint.h>

/* Each value is the unit's length in milliseconds. */
enum duration_unit {
    DURATION_MS = 1,
    DURATION_S = 1000,
    DURATION_DAYS = 24 * 3600 * 1000,
};

/* Parses a duration into a count of `unit`. Returns false if the text is malformed, exceeds 64 bits of milliseconds, or
   would have to be rounded, as 1500ms would for seconds. */
bool duration_parse(const char *text, enum duration_unit unit, uint64_t *out);
/* Like that, but also accepts a plain number, as a count of `unit`. */
bool duration_parse_or_number(const char *text, enum duration_unit unit, uint64_t *out);

/* For help texts and errors: the plural, such as "seconds", and a typical duration for this unit, such as "5m". */
const char *duration_unit_name(enum duration_unit unit);
const char *duration_example(enum duration_unit unit);

#endif
