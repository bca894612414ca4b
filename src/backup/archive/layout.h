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
 *   copy-N-ID    a base backup, which change files N and later continue. ID starts with half of the archive's id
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

#include "backup/storage/target_listing.h"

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

/* Returns the id of the base backup with this checksum. */
static inline uint64_t base_backup_id(uint64_t archive_id, uint32_t checksum)
{
    return archive_id << 32 | checksum;
}

static inline bool archive_owns_backup_id(uint64_t archive_id, uint64_t backup_id)
{
    return backup_id == base_backup_id(archive_id, (uint32_t)backup_id);
}

#endif
