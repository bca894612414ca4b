#include "backup/archive/retention.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"

#define COUNT_DIGITS_MAX 6u
#define DURATION_MAX_S (UINT64_C(999999) * 7 * 24 * 3600) /* the longest span */
#define MINUTE_MS UINT64_C(60000)
#define HOUR_MS (60 * MINUTE_MS)
/*
 * The catalog's capacity is divided into four equal shares:
 *
 * - base backups that may be taken at any rate (UNSPACED);
 * - further ones, which are rate-limited (SPACED);
 * - those that the second and later durations of --keep retain (SPAN);
 * - those of earlier timelines.
 */
#define UNSPACED_BACKUPS_MAX (CATALOG_BACKUPS_MAX / 4)
#define SPACED_BACKUPS_MAX (CATALOG_BACKUPS_MAX / 4)
#define SPAN_BACKUPS_MAX (CATALOG_BACKUPS_MAX / 4)

/* Parses one duration, such as "4w". Returns a pointer to the text after it, or NULL if it is malformed. */
static const char *parse_span(const char *text, struct retention_span *out)
{
    static const char units[] = "smhdw";
    static const uint64_t unit_ms[] = {1000, MINUTE_MS, HOUR_MS, 24 * HOUR_MS, 7 * 24 * HOUR_MS};
    size_t digits = strspn(text, "0123456789");
    const char *unit = memchr(units, text[digits], sizeof units - 1);
    if (digits == 0 || digits > COUNT_DIGITS_MAX || unit == NULL) return NULL;

    *out = (struct retention_span){.count = strtoull(text, NULL, 10), .unit_ms = unit_ms[unit - units]};
    return out->count > 0 ? text + digits + 1 : NULL;
}

static uint64_t span_ms(const struct retention_span *span)
{
    return span->count * span->unit_ms;
}

uint64_t retention_parse_duration_ms(const char *text)
{
    uint64_t seconds;
    return duration_parse(text, DURATION_S, &seconds) && seconds <= DURATION_MAX_S ? seconds * 1000 : 0;
}

static const char *parse_retention_spans(const char *text, uint64_t copy_interval_ms, struct retention *out)
{
    uint64_t backup_count = 0;
    for (out->span_count = 0; out->span_count < RETENTION_SPANS_MAX; text++) {
        struct retention_span *span = &out->spans[out->span_count++];
        text = parse_span(text, span);
        if (text == NULL || (text[0] != ',' && text[0] != '\0')) break;

        if (span->unit_ms == MINUTE_MS && copy_interval_ms >= HOUR_MS) {
            return "has the unit m, which means minutes, but base backups are hours apart; for six months, write 26w";
        }
        if (out->span_count > 1 && span_ms(span) <= span_ms(span - 1)) {
            return "has a duration that isn't longer than the previous one, and so would retain nothing. The first "
                   "duration retains every change; put the shortest first, as in 7d,4w";
        }
        if (out->span_count > 1 && (backup_count += span->count) > SPAN_BACKUPS_MAX) {
            return "would retain more than 1024 base backups; use a larger unit";
        }
        if (text[0] == '\0') return NULL;
    }
    return "isn't a list of up to four durations with the units s, m, h, d or w, such as 7d,4w";
}

bool retention_parse(const char *text, uint64_t copy_interval_ms, struct retention *out,
                     char problem[static ERROR_TEXT_BYTES])
{
    const char *found = parse_retention_spans(text, copy_interval_ms, out);
    if (found != NULL) snprintf(problem, ERROR_TEXT_BYTES, "\"%.100s\" %s", text, found);
    return found == NULL;
}

static bool is_older_than(const struct base_backup *backup, uint64_t uptime_ms, uint64_t age_ms)
{
    return backup->listed_uptime_ms + age_ms <= uptime_ms;
}

static bool is_exempt_from_retention(const struct retention *retention, const struct catalog *catalog,
                                     const struct base_backup *backup)
{
    return backup->timeline != catalog_newest(catalog)->timeline && backup->timeline > retention->released_timeline;
}

const struct base_backup *retention_boundary(const struct retention *retention, const struct catalog *catalog,
                                             uint64_t uptime_ms, uint64_t below_file)
{
    const struct base_backup *boundary = NULL;
    bool has_earlier_changes = false;
    for (size_t i = 0; i < catalog->count && catalog->backups[i].first_file < below_file; i++) {
        const struct base_backup *backup = &catalog->backups[i];
        if (backup->kept_from == 0 || is_exempt_from_retention(retention, catalog, backup)) continue;
        if (!is_older_than(backup, uptime_ms, span_ms(&retention->spans[0]))) break;

        if (has_earlier_changes) boundary = backup;
        has_earlier_changes = true;
    }
    return boundary;
}

/* Returns true if the second or a later duration of --keep retains this base backup. Such a duration retains one backup
   per unit of time: 4w retains the first backup of each week. Every backup written by release 0.4 counts as the first
   of its unit, because that release had already thinned out its backups. */
static bool represents_unit(const struct retention *retention, const struct base_backup *backup,
                            const struct base_backup *previous, uint64_t uptime_ms)
{
    for (uint32_t i = 1; i < retention->span_count; i++) {
        const struct retention_span *span = &retention->spans[i];
        bool is_first = previous == NULL || previous->timeline != backup->timeline || backup->plain_bytes == 0 ||
                        previous->listed_uptime_ms / span->unit_ms != backup->listed_uptime_ms / span->unit_ms;
        if (is_first && !is_older_than(backup, uptime_ms, span_ms(span))) return true;
    }
    return false;
}

bool retention_apply(const struct retention *retention, uint64_t uptime_ms, uint64_t boundary, struct catalog *catalog)
{
    bool has_changed = false;
    size_t kept = 0;
    for (size_t i = 0; i < catalog->count; i++) {
        struct base_backup backup = catalog->backups[i];
        if (i + 1 < catalog->count && !is_exempt_from_retention(retention, catalog, &backup)) {
            if (backup.kept_from != 0 && backup.first_file < boundary) {
                backup.kept_from = 0;
                has_changed = true;
            }
            const struct base_backup *previous = kept > 0 ? &catalog->backups[kept - 1] : NULL;
            bool is_expired = backup.kept_from == 0 && is_older_than(&backup, uptime_ms, span_ms(&retention->spans[0]));
            if (is_expired && !represents_unit(retention, &backup, previous, uptime_ms)) continue;
        }
        catalog->backups[kept++] = backup;
    }
    has_changed |= kept < catalog->count;
    catalog->count = kept;
    return has_changed;
}

uint64_t retention_backup_spacing_ms(const struct retention *retention, const struct catalog *catalog)
{
    return catalog->count < UNSPACED_BACKUPS_MAX ? 0 : span_ms(&retention->spans[0]) / SPACED_BACKUPS_MAX;
}
