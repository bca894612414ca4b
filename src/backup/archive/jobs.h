/*
 * jobs.h - the archiver's long work, which runs beside the writing of changes: making a full copy, and maintenance.
 *
 * Maintenance has these steps. Each runs only if those before it have succeeded, and only the first two for an archiver
 * that stands by.
 *
 *   audit    Scan the archive as a restore does. Check that the newest full copy and every later change file are listed.
 *   scrub    Read them, and verify their checksums. Done when the core asks, or when the audit has missed something.
 *   expire   Find the boundary of retention, and read it: nothing expires in favor of a corrupt copy.
 *   sweep    Remove what the catalog doesn't keep. An object that can't be removed fails the job, but stops no step.
 *   merge    Replace runs of single change files by merged objects, which are read back before the files are removed.
 *
 * A job pins its target, and first checks that the archive there is the core's. It may be killed at any point.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_JOBS_H
#define CORACLE_BACKUP_ARCHIVE_JOBS_H

#include <stdatomic.h>

#include "backup/archive/archiver_port.h"
#include "base/logger.h"

#define JOB_CORRUPT_BACKUPS_MAX 16u

enum job_kind { JOB_BASE_BACKUP, JOB_MAINTENANCE };

enum audit_result {
    AUDIT_INCONCLUSIVE, /* the target failed, or files expired meanwhile */
    AUDIT_OTHER_STATE,  /* the archive isn't as the core knows it: it was swapped, rolled back or truncated */
    AUDIT_UNREADABLE,   /* the scan has worked, but the newest full copy or a change file after it can't be read */
    AUDIT_LISTED,
    AUDIT_INTACT, /* scrubbed */
    AUDIT_BROKEN, /* the newest full copy, or a change file after it, is missing or corrupt */
};

/* The core owns all fields, except from start_job until is_done is set. */
struct archive_job {
    enum job_kind kind;
    const struct archiver_options *options;
    struct archiver_port *port;
    struct logger *logger;
    struct archive *archive; /* the job's own */
    atomic_bool is_done;

    /* The archive as the core knew it when the job started. */
    struct archive_marker identity;
    struct change_header head;
    struct catalog catalog;
    int64_t clock_offset_ms;

    enum error error; /* the first failure, with the reason in archive->text */

    struct base_backup backup; /* the result of JOB_BASE_BACKUP */

    struct {
        bool scrubs, is_writer;
        bool frees_space; /* the target is full, so expired objects are removed before a change file says so */
        uint64_t uptime_ms;
        /* No copy with a lower first_file will ever be listed, unless it is already. 0 if that isn't known. */
        uint64_t first_pending_backup;

        enum audit_result audit;
        uint64_t size_bytes, object_count;
        uint64_t missing_count; /* objects before the newest copy that should be there */
        uint64_t scrub_bytes, scrub_object_count;
        bool has_more_work;
        struct {
            uint32_t failed_count;
            enum error error; /* of the first failure */
            char text[ERROR_TEXT_BYTES];
        } removal;
        struct archive_object last_failed_removal; /* the next sweep begins after it */

        /* These last from run to run, until the core clears them. Copies are named by their first_file. */
        uint64_t boundary; /* verified; 0 if there is none */
        uint64_t corrupt_backups[JOB_CORRUPT_BACKUPS_MAX];
        uint32_t corrupt_backup_count;
    } maintenance;
};

/* Blocks until the work is done, and then sets is_done. */
void archive_job_run(struct archive_job *job);

#endif
