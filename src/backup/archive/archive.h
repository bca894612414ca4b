/*
 * archive.h - finds and reads the change files of an archive (layout.h). Restores, checks and the archiver all look at an
 * archive through these functions, so what the archiver reads back is what a restore finds.
 *
 * An archiver may merge and expire files meanwhile. A read that misses an object lists the target again.
 *
 * A call that fails writes a sentence to archive->text. ERR_CORRUPT_FILE means that an object is missing, corrupt or from
 * another archive, and the sentence names it. All other errors are those of the target (target.h), and ERR_BAD_VERSION.
 * One thread at a time may use an archive.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVE_H

#include "backup/archive/change_file.h"
#include "backup/observer.h"
#include "backup/storage/target.h"

/* If the archiver didn't hear from the cluster for some time before a point, changes of that time may be missing. Up
   to the first limit, the point counts as exact. Up to the second one, as in an election, it comes with a warning. */
#define ARCHIVE_EXACT_MS 2000u
#define ARCHIVE_UNOBSERVED_MS_MAX 10000u

/* Readers give up after this many corrupt files. */
#define ARCHIVE_CORRUPT_FILES_MAX 1000u

struct listed_object {
    struct archive_object object;
    uint64_t size_bytes;
};

/* Everybody may read these fields. Only read_ahead_to is set from outside. */
struct archive {
    const char *location;            /* borrowed */
    const struct observer *observer; /* borrowed; may be NULL */
    struct target *target;

    /* Set by archive_scan, and partly by archive_follow. */
    struct archive_marker identity; /* all zero if the archive is empty, or only release 0.4 has written it */
    enum { ID_MARKER_MISSING, ID_MARKER_CORRUPT, ID_MARKER_UNREADABLE, ID_MARKER_INTACT } id_marker;
    struct change_header newest; /* the newest intact change file; all zero if the archive is empty */
    struct catalog catalog;      /* of that file */
    uint64_t last_number;        /* above newest.number if later files are known to be corrupt or missing */
    uint64_t end_marker;         /* the highest authentic one; 0 if there is none */
    uint64_t stray_count;        /* objects that have the names of an archive, but are no part of this one */

    struct listed_object *listing; /* in the order of the names */
    size_t listing_count;
    bool has_changed; /* since the scan, an object has disappeared or was found elsewhere */

    uint64_t read_ahead_to;  /* archive_read fetches the files up to this number in parallel; 0 for none */
    uint64_t read_bytes;     /* fetched since the scan, as stored */
    uint64_t read_count;     /* the same in objects */
    struct change_file file; /* set by archive_read, and valid until the next call */

    struct archive_object missing; /* of the last ERR_CORRUPT_FILE; OBJECT_UNKNOWN if the object was there */
    char text[ERROR_TEXT_BYTES];

    struct archive_cache *cache;
};

/* Returns true if the archiver must write ARCHIVE_ID_NAME. */
static inline bool archive_lacks_id_marker(const struct archive *archive)
{
    return archive->id_marker == ID_MARKER_MISSING || archive->id_marker == ID_MARKER_CORRUPT;
}

/* Returns true if `place` is in S3, or is a directory with objects of an archive. */
bool archive_exists_at(const char *location);

/* Takes ownership of the target. */
struct archive *archive_new(const char *location, struct target *target, const struct observer *observer);
/* Opens the target and scans it. `key_file` may be NULL. Returns NULL with the reason in `text`, also if the archive is
   empty. */
struct archive *archive_open_to_read(const char *location, const char *key_file, const struct observer *observer,
                                     char text[static ERROR_TEXT_BYTES]);
/* Accepts NULL. */
void archive_close(struct archive *archive);

/* Lists the target, and finds the newest change file. Warns about stray objects. Returns ERR_CORRUPT_FILE if the target isn't
   empty but has no intact change file, or if it can't be told which of two archives it holds. */
enum error archive_scan(struct archive *archive);
/* Does the same with two or three small requests, if the archive has only grown since: reads each new file, and checks
   that it continues the chain. Leaves the listing as it is. Returns ERR_PRECONDITION if it takes a scan to tell. */
enum error archive_follow(struct archive *archive);
/* Reads the newest change file again. Returns ERR_PRECONDITION if it isn't there any more, or has changed. */
enum error archive_confirm(struct archive *archive);

/* Reads a change file into archive->file. If `previous` isn't NULL, the file must follow the one with that checksum. */
enum error archive_read(struct archive *archive, uint64_t number, const uint8_t *previous);
/* Reads and validates exactly this object, of OBJECT_CHANGES or OBJECT_MERGED. archive->file is its last file. */
enum error archive_read_object(struct archive *archive, struct archive_object object);
/* Sets archive->text and archive->missing for an object that isn't there or isn't intact, and returns ERR_CORRUPT_FILE. */
enum error archive_fail_object(struct archive *archive, struct archive_object object, const char *problem);
enum error archive_fail_missing(struct archive *archive, struct archive_object object);
/* After ERR_CORRUPT_FILE: returns true if that is no corruption, because the object has expired meanwhile. This scans the
   target, so don't ask for each of many files. */
bool archive_has_expired(const struct archive *archive);

/* Lists the target again, and changes nothing else. */
enum error archive_relist(struct archive *archive);
/* Returns the index of the first listed object that doesn't sort before this kind and number. */
size_t archive_listed_from(const struct archive *archive, enum object_kind kind, uint64_t number);
/* Returns the listed object from which archive_read would first try to read this file, or NULL. */
const struct listed_object *archive_locate(const struct archive *archive, uint64_t number);
/* Returns the stored size of the listed objects with these change files. */
uint64_t archive_listed_bytes(const struct archive *archive, uint64_t first, uint64_t last);

#endif
