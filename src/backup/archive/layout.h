/*
 * layout.h - the objects of an archive, their names, and the catalog of base backups. No I/O. Read this file first.
 *
 * An archive supports point-in-time recovery in the manner of PostgreSQL's continuous archiving: a restore loads a base
 * backup, and replays the changes after it up to a revision or a time. The changes come from a watch of all keys
 * instead of the WAL, so the cluster can also be an etcd.
 *
 * Terms
 *
 *   target       the directory or S3 prefix that stores the archive (storage/target.h)
 *   base backup  a snapshot of the cluster, compressed with zstd (base_backup.h)
 *   change file  the watch events of zero or more complete revisions, usually one second's worth (change_file.h)
 *   catalog      the list of base backups. Every change file contains it, so the newest one describes the archive
 *   chain        consecutive change files with no missing revision, whose timestamps come from one clock that wasn't
 *                stepped. Each chain needs its own base backup
 *   timeline     the chains of one cluster. As in PostgreSQL, a restored cluster continues on a new timeline
 *
 * Objects. Each one is created only if its name is unused, and is never modified.
 *
 *   archive-id   a marker with the archive's random id, which every other object repeats
 *   changes-N    change file N. Numbers are consecutive, and each file contains the SHA-256 of its predecessor
 *   merged-N-M   change files N to M, byte for byte. This object replaces the individual ones after a few minutes
 *   copy-N-ID    a base backup; replay starts at change file N. ID starts with half of the archive's id
 *   end-N        a marker that records that change file N exists, so that readers detect a truncated archive
 *
 *   change files   1 ----- 41 ------- 90 | 91 ------- 150 | 151 -------
 *   base backups   copy-2  copy-41       | copy-92        | copy-152
 *   chain          1                     | 91             | 151
 *   timeline       1                                      | 2
 *
 * There is no lock. Creating changes-N is the compare-and-swap that elects the writer. It is also the commit point: a
 * new base backup or an expiry takes effect once the catalog in a change file records it.
 *
 * Names aren't trusted, since anyone with write access to the target can create one. Readers and the archiver act only
 * on contents whose checksum matches and, if the archive is encrypted, whose authentication tag is valid.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_LAYOUT_H
#define CORACLE_BACKUP_ARCHIVE_LAYOUT_H

#include <stdbool.h>

#include "backup/storage/target.h"

#define ARCHIVE_NUMBER_MAX UINT64_C(999999999999)
#define ARCHIVE_MERGED_FILES_MAX 128u

#define ARCHIVE_ID_NAME "archive-id"
#define ARCHIVE_CHANGES_PREFIX "changes-"
#define ARCHIVE_MERGED_PREFIX "merged-"
#define ARCHIVE_END_PREFIX "end-"

/* In the sort order of the object names. */
enum object_kind { OBJECT_UNKNOWN, OBJECT_CHANGES, OBJECT_BASE_BACKUP, OBJECT_END, OBJECT_MERGED };

/* A parsed object name. */
struct archive_object {
    enum object_kind kind;
    uint64_t first, last; /* change file numbers; they differ only for OBJECT_MERGED */
    uint64_t backup_id;   /* only for OBJECT_BASE_BACKUP */
};

/* Formats the object's name. Returns `out`. */
const char *archive_object_name(struct archive_object object, char out[static TARGET_NAME_BYTES]);
/* Returns OBJECT_UNKNOWN for every name that archive_object_name can't produce. */
struct archive_object archive_object_parse(const char *name);

static inline struct archive_object archive_object_of(enum object_kind kind, uint64_t number)
{
    return (struct archive_object){.kind = kind, .first = number, .last = number};
}

/* Builds a base backup's id from the low half of the archive id and 32 bits of the backup's checksum. */
static inline uint64_t base_backup_id(uint64_t archive_id, uint32_t checksum)
{
    return archive_id << 32 | checksum;
}

static inline bool archive_owns_backup_id(uint64_t archive_id, uint64_t backup_id)
{
    return backup_id == base_backup_id(archive_id, (uint32_t)backup_id);
}

/* ---- the catalog ---- */

/*
 * The catalog lists the base backups, each with the range of change files that is retained for it.
 *
 * Backups are in the order in which they were added, which is the order of first_file. Within a timeline, that is also
 * the order of their revisions. Timestamps are Unix times in milliseconds from the clock of the backup's chain. They
 * must not be used for ordering.
 */

#define ARCHIVE_CHECKSUM_BYTES 32u
/* When the catalog is full, no new base backups are taken; old ones are never deleted to free a slot.
   retention_backup_spacing_ms keeps the catalog from filling up. */
#define CATALOG_BACKUPS_MAX 4096u

struct base_backup {
    uint64_t id;
    uint64_t chain;
    uint64_t first_file; /* the first change file to replay; the backup includes the changes of all earlier files */
    uint64_t revision;
    uint64_t users;                      /* the version of the users and roles; see struct archive_position */
    uint64_t size_bytes;                 /* the size of the stored object */
    uint64_t started_at_ms, finished_ms; /* the snapshot was taken between these times */
    /* The time and revision of the first change file whose catalog lists this backup. */
    uint64_t listed_ms, listed_revision;

    uint64_t plain_bytes; /* uncompressed size; 0 for release 0.4, which didn't compress */
    uint64_t timeline;
    uint64_t cluster_id;       /* 0 if release 0.4 didn't record it */
    uint64_t listed_uptime_ms; /* change_header.uptime_ms of the first change file whose catalog lists this backup */
    /* The range of change files retained for this backup; kept_from is 0 once they have expired. */
    uint64_t kept_from, kept_to;
    /* Where the backup's chain of change files ends; both 0 while the chain is still being written. */
    uint64_t until_ms, until_revision;
    uint64_t ends_with_clock_step; /* if set, the timestamps of the backup's chain might be wrong */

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
/* Records in each base backup of `chain`, which must be the newest chain, the time and revision at which its change
   files end. */
void catalog_end_chain(struct catalog *catalog, uint64_t chain, uint64_t until_ms, uint64_t until_revision,
                       bool by_clock_step);

/* catalog_next_kept returns the first retained change file at or after `number`. catalog_previous_kept returns the last
   one at or before `number`, or 0 if there is none. */
uint64_t catalog_next_kept(const struct catalog *catalog, uint64_t number);
uint64_t catalog_previous_kept(const struct catalog *catalog, uint64_t number);

/*
 * Returns true if no reader needs the object. The catalog must come from a change file that has been written.
 *
 * An obsolete object stays obsolete, so an archiver that resumes with an old catalog deletes nothing that is needed. A
 * base backup that isn't in the catalog might still be added later, so such a backup becomes obsolete only once the
 * catalog has a newer one.
 */
bool catalog_is_obsolete(const struct catalog *catalog, struct archive_object object);

static inline struct archive_object base_backup_object(const struct base_backup *backup)
{
    return (struct archive_object){OBJECT_BASE_BACKUP, backup->first_file, backup->first_file, backup->id};
}

#endif
