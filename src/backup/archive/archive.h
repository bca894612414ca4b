/*
 * archive.h - locates, reads and verifies the change files of an archive (layout.h). Restores, checks and the archiver
 * all use these functions, so the archiver reads back exactly what a restore would read.
 *
 * An archiver may merge and expire files concurrently. If an object is missing, the read lists the target again and
 * retries.
 *
 * On failure, archive->text has the error message. ERR_CORRUPT_FILE means that an object is missing, corrupt or from
 * another archive; the message names the object. The other errors are ERR_BAD_VERSION and those of target.h. An archive
 * isn't thread-safe.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVE_H

#include "backup/archive/change_file.h"
#include "client/blocking/observer.h"

/* Limits for a restore by time. If the archiver had no contact with the cluster just before the requested time, changes
   from that gap may be missing. A gap of up to ARCHIVE_EXACT_MS is ignored. A gap of up to ARCHIVE_UNOBSERVED_MS_MAX,
   such as an election, causes a warning. A longer gap fails the restore. */
#define ARCHIVE_EXACT_MS 2000u
#define ARCHIVE_UNOBSERVED_MS_MAX 10000u

/* Readers stop after this many corrupt files. */
#define ARCHIVE_CORRUPT_FILES_MAX 1000u

struct listed_object {
    struct archive_object object;
    uint64_t size_bytes;
};

/* Callers may read these fields. They may set only read_ahead_to and read_ahead_bytes. */
struct archive {
    const char *location;            /* borrowed */
    const struct observer *observer; /* borrowed; may be NULL */
    struct target *target;

    /* Set by archive_scan, and partly by archive_follow. */
    struct archive_marker identity; /* all zero if the archive is empty, or was written only by release 0.4 */
    enum { ID_MARKER_MISSING, ID_MARKER_CORRUPT, ID_MARKER_UNREADABLE, ID_MARKER_INTACT } id_marker;
    struct change_header newest; /* the newest intact change file; all zero if the archive is empty */
    struct catalog catalog;      /* from the newest change file */
    uint64_t last_number; /* the highest file number; above newest.number if the last files are corrupt or missing */
    uint64_t end_marker;  /* the N of the highest authentic end-N marker; 0 if there is none */
    uint64_t stray_count; /* objects that are named like archive objects, but don't belong to this archive */

    struct listed_object *listing; /* sorted by name */
    size_t listing_count;
    bool lists_id_marker; /* the listing also had the archive-id object */
    bool has_changed;     /* an object has been removed or replaced since the scan */

    uint64_t read_ahead_to;    /* archive_read prefetches files up to this number in parallel; 0 for none */
    uint64_t read_ahead_bytes; /* the limit for the total size of the prefetched objects */
    uint64_t read_bytes;       /* stored bytes fetched since the scan */
    uint64_t read_count;       /* objects fetched since the scan */
    struct change_file file;   /* the change file that was read last; valid until another one is read */

    /* After ERR_CORRUPT_FILE, the object that is missing. Its kind is OBJECT_UNKNOWN if the object exists but is
       corrupt. */
    struct archive_object missing;
    char text[ERROR_TEXT_BYTES];

    struct archive_cache *cache;
};

/* Returns true if the archive-id object is missing or corrupt, so that the archiver must write it. */
static inline bool archive_lacks_id_marker(const struct archive *archive)
{
    return archive->id_marker == ID_MARKER_MISSING || archive->id_marker == ID_MARKER_CORRUPT;
}

bool archive_is_in_bucket(const char *location);
/* Returns true if `location` is an S3 URL, or a directory that contains archive objects. */
bool archive_exists_at(const char *location);

/* Takes ownership of `target`, and borrows the other arguments. Does no I/O. */
struct archive *archive_new(const char *location, struct target *target, const struct observer *observer);
/* Opens the target and scans it. `key_file` may be NULL. Returns NULL, with the reason in `text`, on failure or if the
   archive is empty. */
struct archive *archive_open_to_read(const char *location, const char *key_file, const struct observer *observer,
                                     char text[static ERROR_TEXT_BYTES]);
/* Accepts NULL. */
void archive_close(struct archive *archive);

/* Frees the objects that were read or prefetched, and with them archive->file. */
void archive_drop_cache(struct archive *archive);

/* Lists the target, and finds the newest change file. Warns about stray objects. Returns ERR_CORRUPT_FILE if the target
   has objects but no intact change file, or if it mixes the files of two archives. */
enum error archive_scan(struct archive *archive);
/* An incremental archive_scan that needs only two or three small requests: reads each new change file, and checks that
   it follows its predecessor. Doesn't update the listing. Returns ERR_PRECONDITION if a full scan is needed. */
enum error archive_follow(struct archive *archive);
/* Rereads the newest change file. Returns ERR_PRECONDITION if it is missing or has changed. */
enum error archive_confirm(struct archive *archive);

/* Reads change file `number` into archive->file. If `previous` isn't NULL, it is the expected checksum of the preceding
   file. */
enum error archive_read(struct archive *archive, uint64_t number, const uint8_t *previous);
/* Reads and validates one OBJECT_CHANGES or OBJECT_MERGED object. Sets archive->file to its last change file. */
enum error archive_read_object(struct archive *archive, struct archive_object object);
/* These functions report a corrupt or missing object: they set archive->text and archive->missing, and return
   ERR_CORRUPT_FILE. */
enum error archive_fail_object(struct archive *archive, struct archive_object object, const char *problem);
enum error archive_fail_missing(struct archive *archive, struct archive_object object);
/* Call this with the result of reading the object `name`. Returns ERR_NO_FILE if access was denied, but a listing shows
   that there is no such object; otherwise returns `error`. Some versions of Ceph deny access to a missing object if the
   permission to list is limited to a prefix. */
enum error archive_interpret_denial(struct archive *archive, const char *name, enum error error);
/* Call this after ERR_CORRUPT_FILE. Returns true if archive->missing was removed by the retention policy since the
   scan, and so isn't corruption. Each call rescans the whole archive, so avoid calling it for many files. */
bool archive_has_expired(const struct archive *archive);

/* Refreshes archive->listing without rescanning the archive. */
enum error archive_relist(struct archive *archive);
/* Returns the index of the first listed object that doesn't sort before this kind and number. */
size_t archive_listed_from(const struct archive *archive, enum object_kind kind, uint64_t number);
/* Returns the listed object in which archive_read would first search for this change file, or NULL. */
const struct listed_object *archive_locate(const struct archive *archive, uint64_t number);
/* Returns the total stored size of the listed objects that contain change files `first` to `last`. */
uint64_t archive_listed_bytes(const struct archive *archive, uint64_t first, uint64_t last);

/* ---- checking an entire archive ---- */

/*
 * `coracle archive check` (archive_check.c) reads every retained object, and reports which ranges can be restored.
 */

struct archive_span {
    uint64_t timeline, cluster_id; /* cluster_id is 0 if release 0.4 didn't record it */
    uint64_t first_revision, last_revision;
    uint64_t from_ms, to_ms;
    const char *gap; /* static text: why there is a gap before this span; NULL if there is none */
};

struct archive_spans {
    struct archive_span *items;
    size_t count, capacity;
};

struct archive_check {
    /* Restorable ranges: each is an intact base backup plus the intact change files after it. */
    struct archive_spans spans;
    struct archive_spans untimed; /* ranges that can be restored by revision, but not by time */
    const char *gap_after; /* static text: why the last restorable range stops before the archive's end; or NULL */
    uint64_t file_count, size_bytes;
    struct buffer corruption; /* one line for each corrupt object, up to ARCHIVE_CORRUPT_FILES_MAX */
    uint64_t corrupt_count;
};

/* Checks a scanned archive, and reports progress. Corruption is reported in `out`, not as an error. Returns the errors
   of target.h, or ERR_COMPACTED if files keep expiring before they are read; archive->text has the message. The caller
   frees `out`, also after an error. */
enum error archive_check_run(struct archive *archive, struct archive_check *out);
void archive_check_free(struct archive_check *check);

#endif
