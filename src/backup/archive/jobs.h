/*
 * jobs.h - the archiver's background jobs, which run while change files are being written: base backups and
 * maintenance.
 *
 * Maintenance has the following phases. The last three run only if the first two have succeeded, and never on a standby
 * archiver. If one of them fails, the job fails, but the later ones still run.
 *
 *   audit    Scan the archive as a restore does. Check that the newest base backup and all later change files exist.
 *   scrub    Read those objects, and verify their checksums. Runs on request, or if the audit missed an object.
 *   expire   Find the retention boundary, and verify it: a corrupt base backup never lets older ones expire.
 *   sweep    Remove objects that the catalog doesn't retain.
 *   merge    Combine consecutive change files into merged objects. Read those back before removing the originals.
 *
 * A job pins its target, and first checks that the target still contains the expected archive. Killing a job is safe
 * at any point.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_JOBS_H
#define CORACLE_BACKUP_ARCHIVE_JOBS_H

#include <stdatomic.h>

#include "backup/archive/archiver_port.h"
#include "base/logger.h"

#define JOB_CORRUPT_BACKUPS_MAX 16u

enum job_kind { JOB_BASE_BACKUP, JOB_MAINTENANCE };

/* How far a base backup has come. If the target fails, the next run of the job continues from there, so that the
   cluster doesn't have to send its snapshot again. */
enum backup_stage {
    BACKUP_STAGE_NONE,
    BACKUP_STAGE_DOWNLOADED, /* the compressed snapshot is in the scratch file */
    BACKUP_STAGE_UPLOADED,   /* but not read back yet; the scratch file is closed */
};

enum audit_result {
    AUDIT_INCONCLUSIVE, /* a storage request failed, or files expired during the audit */
    AUDIT_OTHER_STATE,  /* the archive isn't as the archiver expects: it was replaced, rolled back or truncated */
    AUDIT_UNREADABLE,   /* the scan succeeded, but the newest base backup or a later change file can't be read */
    AUDIT_LISTED,
    AUDIT_INTACT, /* the scrub verified all checksums */
    AUDIT_BROKEN, /* the newest base backup or a later change file is missing or corrupt */
};

/* The job's thread owns this struct from start_job until is_done is set. At all other times, the archiver's state
   machine owns it. */
struct archive_job {
    enum job_kind kind;
    const struct archiver_options *options;
    struct archiver_port *port;
    struct logger *logger;
    struct archive *archive; /* a separate handle for this job */
    atomic_bool is_done;

    /* The archiver's view of the archive when the job started. */
    struct archive_marker identity;
    struct change_header head;
    struct catalog catalog;
    int64_t clock_offset_ms;

    enum error error; /* the first failure, with the reason in archive->text */

    struct base_backup backup; /* the result of JOB_BASE_BACKUP */
    enum backup_stage stage;
    struct scratch_file snapshot;

    struct {
        bool scrubs, is_writer;
        /* The storage is full. Remove expired objects immediately, instead of first recording their expiry in a change
           file. */
        bool frees_space;
        uint64_t uptime_ms;
        /* An uploaded base backup that isn't in the catalog may be removed if its first_file is below this number,
           because no archiver can still add it. 0 if unknown. */
        uint64_t first_pending_backup;

        enum audit_result audit;
        uint64_t size_bytes, object_count;
        uint64_t missing_count; /* missing objects that precede the newest base backup */
        uint64_t scrub_bytes, scrub_object_count;
        bool has_more_work;
        struct {
            uint32_t failed_count;
            enum error error; /* the error of the first failed removal */
            char text[ERROR_TEXT_BYTES];
        } removal;
        struct archive_object last_failed_removal; /* the next sweep starts after this object */

        /* These fields persist across runs of the job, until the archiver clears them. They identify base backups by
           first_file. */
        /* The retention boundary (retention.h): a verified base backup. Change files that precede it are allowed to
           expire. 0 if there is none. */
        uint64_t boundary;
        uint64_t corrupt_backups[JOB_CORRUPT_BACKUPS_MAX];
        uint32_t corrupt_backup_count;
    } maintenance;
};

/* Blocks until the work is done, and then sets is_done. */
void archive_job_run(struct archive_job *job);
/* Drops an unfinished base backup, so that the next run starts with a new download. */
void archive_job_discard_backup(struct archive_job *job);

#endif
