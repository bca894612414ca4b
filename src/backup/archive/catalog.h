/*
 * The catalog lists the base backups, each with the range of change files that is retained for it.
 *
 * Backups are in the order in which they were added, which is the order of first_file. Within a timeline, that is also
 * the order of their revisions. Timestamps are Unix times in milliseconds from the clock of the backup's chain. They
 * must not be used for ordering.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_CATALOG_H
#define CORACLE_BACKUP_ARCHIVE_CATALOG_H

#include "backup/archive/layout.h"
#include "base/bytes.h"

#define ARCHIVE_CHECKSUM_BYTES 32u
/* A full catalog blocks new base backups; it never causes a deletion. See retention_backup_spacing_ms. */
#define CATALOG_BACKUPS_MAX 4096u

struct base_backup {
    uint64_t id;
    uint64_t chain;
    uint64_t first_file; /* the backup includes the changes of all earlier files */
    uint64_t revision;
    uint64_t users;                      /* see struct archive_position */
    uint64_t size_bytes;                 /* as stored */
    uint64_t started_at_ms, finished_ms; /* the snapshot was taken between these times */
    uint64_t listed_ms, listed_revision; /* from the first change file whose catalog has the backup */

    uint64_t plain_bytes; /* uncompressed size; 0 for release 0.4, which didn't compress */
    uint64_t timeline;
    uint64_t cluster_id;               /* 0 if release 0.4 didn't record it */
    uint64_t listed_uptime_ms;         /* see struct change_header */
    uint64_t kept_from, kept_to;       /* retained change files; kept_from is 0 once they have expired */
    uint64_t until_ms, until_revision; /* the end of its chain; both 0 while the chain is open */
    uint64_t ends_with_clock_step;     /* if set, the chain's timestamps may be wrong */

    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES]; /* SHA-256 of the stored object */
};

/* A zeroed struct is an empty catalog. */
struct catalog {
    struct base_backup *backups; /* owned */
    size_t count, capacity;
};

void catalog_free(struct catalog *catalog);
/* Replaces the content of `to`. */
void catalog_assign(struct catalog *to, const struct catalog *from);

/* Returns NULL if the catalog is empty. */
const struct base_backup *catalog_newest(const struct catalog *catalog);
/* Returns NULL if no base backup has this first_file. */
const struct base_backup *catalog_find(const struct catalog *catalog, uint64_t first_file);

/* Appends a base backup, and updates the retained ranges. Its first_file must be the highest in the catalog. */
void catalog_add(struct catalog *catalog, const struct base_backup *backup);
/* Records the end of the newest chain in each of its base backups. */
void catalog_end_chain(struct catalog *catalog, uint64_t chain, uint64_t until_ms, uint64_t until_revision,
                       bool by_clock_step);

/* Return the first retained change file at or after `number`, and the last one at or before `number` (0 if there is
   none). */
uint64_t catalog_next_kept(const struct catalog *catalog, uint64_t number);
uint64_t catalog_previous_kept(const struct catalog *catalog, uint64_t number);

/*
 * Returns true if no reader needs the object once a change file with this catalog exists. Later files can't change that
 * result, so an archiver that resumes after a pause deletes nothing that is needed. A base backup that isn't in the
 * catalog is obsolete only if the catalog has a later one: until then, its upload may be in flight.
 */
bool catalog_is_obsolete(const struct catalog *catalog, struct archive_object object);

static inline struct archive_object base_backup_object(const struct base_backup *backup)
{
    return (struct archive_object){OBJECT_BASE_BACKUP, backup->first_file, backup->first_file, backup->id};
}

#endif
