/*
 * retention.h - what an archive keeps (--keep). Pure.
 *
 * Retention reads no clock and no timestamp. The age of a full copy is the archive's uptime since the copy was listed
 * (struct change_header), which is never more than its true age. So wrong clocks and downtime only make an archive keep
 * more.
 *
 * The *boundary* is the newest copy that is older than the first span. Every point of that span can be restored from the
 * boundary or a later copy, so the change files of earlier copies expire. These copies expire too, unless a further span
 * keeps them. The copies of a timeline that has ended are exempt, until the operator releases it.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_RETENTION_H
#define CORACLE_BACKUP_ARCHIVE_RETENTION_H

#include "backup/archive/catalog.h"
#include "base/error.h"

#define RETENTION_SPANS_MAX 4u

/* A duration such as "4w": four times a week. */
struct retention_span {
    uint64_t count, unit_ms;
};

/* Every point of the first span is kept. For each further span, one full copy of each of its units is kept. */
struct retention {
    struct retention_span spans[RETENTION_SPANS_MAX];
    uint32_t span_count;
    uint64_t released_timeline; /* this timeline and earlier ones expire like the current one; 0 for none */
};

/* Parses a duration such as "6h", with one of the units s, m, h, d and w. Returns 0 for anything else. */
uint64_t retention_parse_duration_ms(const char *text);
/* Parses a list such as "7d,4w". Returns false, with the reason in `problem`, if it is malformed or can't be meant. */
bool retention_parse(const char *text, uint64_t copy_interval_ms, struct retention *out,
                     char problem[static ERROR_TEXT_BYTES]);

/* Returns the boundary among the copies whose first_file is below `below_file`. Returns NULL if there is none, or if no
   change files would expire. The caller verifies that the copy is intact, and otherwise asks for an earlier one. */
const struct base_backup *retention_boundary(const struct retention *retention, const struct catalog *catalog,
                                             uint64_t uptime_ms, uint64_t below_file);

/* Expires what precedes the copy with first_file `boundary` (0 for none), and copies that no span keeps any more. The
   newest copy always stays. Returns true if the catalog has changed. */
bool retention_apply(const struct retention *retention, uint64_t uptime_ms, uint64_t boundary, struct catalog *catalog);

/* Returns the uptime that must pass between optional copies, so that the catalog doesn't fill up. Usually 0. */
uint64_t retention_backup_spacing_ms(const struct retention *retention, const struct catalog *catalog);

#endif
