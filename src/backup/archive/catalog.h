/*
 * catalog.h - the list of an archive's full copies, each with the change files that are kept for it. Pure.
 *
 * Copies are in the order in which they were listed, which is that of first_file. Within a timeline, that is also the
 * order of their revisions. Timestamps are milliseconds since 1970 by the clock of the copy's line, and order nothing.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CATALOG_H
#define CORACLE_BACKUP_ARCHIVE_CATALOG_H

#include "backup/archive/layout.h"
#include "base/bytes.h"

#define ARCHIVE_CHECKSUM_BYTES 32u
/* A full catalog stops new copies; it never causes a deletion. See retention_backup_spacing_ms. */
#define CATALOG_BACKUPS_MAX 4096u

struct base_backup {
    uint64_t id;
    uint64_t chain;
    uint64_t first_file; /* no earlier file has changes that the copy lacks */
    uint64_t revision;
    uint64_t users;                      /* see struct archive_position */
    uint64_t size_bytes;                 /* as stored */
    uint64_t started_at_ms, finished_ms; /* the copy shows a point between these times */
    uint64_t listed_ms, listed_revision; /* of the first change file that lists the copy */

    uint64_t plain_bytes; /* uncompressed; 0 for a copy of release 0.4, which isn't compressed */
    uint64_t timeline;
    uint64_t cluster_id;               /* 0 if release 0.4 didn't record it */
    uint64_t listed_uptime_ms;         /* see struct change_header */
    uint64_t kept_from, kept_to;       /* its change files; kept_from is 0 once they have expired */
    uint64_t until_ms, until_revision; /* where its line ends; both 0 while the line goes on */
    uint64_t ends_with_clock_step;     /* so the line's times may be wrong */

    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES]; /* SHA-256 of the stored object */
};

/* All zero is an empty catalog. */
struct catalog {
    struct base_backup *backups; /* owned */
    size_t count, capacity;
};

void catalog_free(struct catalog *catalog);
/* Replaces the content of `to`. */
void catalog_assign(struct catalog *to, const struct catalog *from);

/* Returns NULL if the catalog is empty. */
const struct base_backup *catalog_newest(const struct catalog *catalog);
/* Returns NULL if no copy has this first_file. */
const struct base_backup *catalog_find(const struct catalog *catalog, uint64_t first_file);

/* Appends a copy whose first_file is above all others, and sets the kept ranges. */
void catalog_add(struct catalog *catalog, const struct base_backup *backup);
/* Records where the newest line ends. */
void catalog_end_chain(struct catalog *catalog, uint64_t chain, uint64_t until_ms, uint64_t until_revision,
                       bool by_clock_step);

/* Return the first kept change file from `number` on, and the last one up to `number` (0 if there is none). */
uint64_t catalog_next_kept(const struct catalog *catalog, uint64_t number);
uint64_t catalog_previous_kept(const struct catalog *catalog, uint64_t number);

/*
 * Returns true if no reader needs the object once a change file with this catalog exists. That stays true whatever is
 * written later, so an archiver that was paused removes nothing of value. A copy that isn't listed is obsolete only if a
 * later one is: until then, its upload may be in flight.
 */
bool catalog_is_obsolete(const struct catalog *catalog, struct archive_object object);

static inline struct archive_object base_backup_object(const struct base_backup *backup)
{
    return (struct archive_object){OBJECT_BASE_BACKUP, backup->first_file, backup->first_file, backup->id};
}

#endif
