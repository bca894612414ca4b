/*
 * layout.h - what an archive consists of, and the names of its objects.
 *
 * Terms
 *
 *   full copy    a snapshot of the cluster (the base backup), compressed with zstd
 *   change file  the watch events of one or more complete revisions, usually one second's worth (change_file.h)
 *   catalog      the list of full copies (catalog.h). Every change file has it, so the newest one describes the archive
 *   line         a run of change files that has every revision, and timestamps from one clock that wasn't stepped.
 *                A line needs a full copy of its own
 *   timeline     the lines of one cluster. As in PostgreSQL, a restored cluster continues an archive as a new timeline
 *
 * Objects. Each is created once, if its name is free, and never changes.
 *
 *   archive-id          a marker with the archive's random id, which every other object repeats
 *   changes-N           change file N. Numbers are consecutive, and each file has the SHA-256 of its predecessor
 *   merged-N-M          change files N to M, byte for byte. They replace the single objects after a few minutes
 *   copy-N-ID           a full copy; change files from N on continue it. ID begins with half of the archive's id
 *   end-N               a marker that says that change file N exists, so that readers notice a truncated archive
 *
 * There is no lock. Creating changes-N is the compare-and-swap that elects the writer, and the commit point of every
 * decision: a full copy or an expiry counts once a change file's catalog has it.
 *
 * A name alone proves nothing, since anybody who can write to the target can make one. Readers and the archiver act only
 * on contents that have passed their checksum, and the encryption's authentication if there is a key.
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

/* In the order of their names. */
enum object_kind { OBJECT_UNKNOWN, OBJECT_CHANGES, OBJECT_BASE_BACKUP, OBJECT_END, OBJECT_MERGED };

/* A parsed name. */
struct archive_object {
    enum object_kind kind;
    uint64_t first, last; /* numbers of change files; they differ only for OBJECT_MERGED */
    uint64_t backup_id;   /* only for OBJECT_BASE_BACKUP */
};

/* Returns `out`. */
const char *archive_object_name(struct archive_object object, char out[static TARGET_NAME_BYTES]);
/* Returns OBJECT_UNKNOWN for every name that archive_object_name can't produce. */
struct archive_object archive_object_parse(const char *name);

static inline struct archive_object archive_object_of(enum object_kind kind, uint64_t number)
{
    return (struct archive_object){.kind = kind, .first = number, .last = number};
}

/* Returns the id of a full copy with this checksum. */
static inline uint64_t base_backup_id(uint64_t archive_id, uint32_t checksum)
{
    return archive_id << 32 | checksum;
}

static inline bool archive_owns_backup_id(uint64_t archive_id, uint64_t backup_id)
{
    return backup_id == base_backup_id(archive_id, (uint32_t)backup_id);
}

#endif
