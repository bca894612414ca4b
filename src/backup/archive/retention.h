/*
 * retention.h - the archive's retention policy. --keep is a list of durations, called spans, such as 7d,4w. No I/O.
 *
 * Retention uses neither clocks nor timestamps. The age of a base backup is the time for which archivers have been
 * running since the backup entered the catalog (change_header.uptime_ms). This never exceeds the real age, so wrong
 * clocks and downtime can only extend retention.
 *
 * The *boundary* is the newest base backup that is older than the first span. Every point in that span can be restored
 * from the boundary or a later backup, so the change files of earlier backups expire. Those backups expire too, unless
 * another span retains them. Backups of an earlier timeline don't expire until the operator passes --expire-timeline.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_RETENTION_H
#define CORACLE_BACKUP_ARCHIVE_RETENTION_H

#include "backup/archive/layout.h"
#include "base/error.h"

#define RETENTION_SPANS_MAX 4u

/* A duration as a count and a unit, such as "4w". */
struct retention_span {
    uint64_t count, unit_ms;
};

/* The parsed --keep list. Within the first span, every point in time stays restorable. Each later span retains one base
   backup per unit; for example, 4w retains one per week for four weeks. */
struct retention {
    struct retention_span spans[RETENTION_SPANS_MAX];
    uint32_t span_count;
    uint64_t released_timeline; /* --expire-timeline: backups of this and earlier timelines may expire; 0 for none */
};

/* Parses a duration of whole seconds, such as "6h" (base/duration.h). Returns 0 for anything else. */
uint64_t retention_parse_duration_ms(const char *text);
/* Parses a list such as "7d,4w". Returns false, with the reason in `problem`, if it is malformed or is probably a
   mistake. */
bool retention_parse(const char *text, uint64_t copy_interval_ms, struct retention *out,
                     char problem[static ERROR_TEXT_BYTES]);

/*
 * Returns the retention boundary: the newest base backup that is older than the first duration of --keep. Change files
 * before it may expire. Returns NULL if there is no such backup, or if no change files would expire.
 *
 * Only backups whose first_file is below `below_file` are considered. The caller must verify the result. If it is
 * corrupt, the caller passes its first_file as `below_file` to get an earlier one.
 */
const struct base_backup *retention_boundary(const struct retention *retention, const struct catalog *catalog,
                                             uint64_t uptime_ms, uint64_t below_file);

/* Applies the retention policy to the catalog. `boundary` is the first_file of a base backup, or 0; the change files
   before that backup expire. A base backup expires if no duration of --keep retains it, but the newest backup never
   expires. Returns true if the catalog changed. */
bool retention_apply(const struct retention *retention, uint64_t uptime_ms, uint64_t boundary, struct catalog *catalog);

/* Returns the minimum time between optional base backups, which keeps the catalog from filling up. It is 0 unless the
   catalog is at least a quarter full. */
uint64_t retention_backup_spacing_ms(const struct retention *retention, const struct catalog *catalog);

#endif
