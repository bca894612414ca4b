/*
 * archiver.h - the archiver's decisions: when to write, to take over, to copy and to expire, and what to call safe.
 *
 * The core is deterministic. Time, randomness and the cluster come through archiver_port.h, and storage through
 * target.h. archiver_service.h runs it for real, and the simulator runs the same code. layout.h has the terms.
 *
 * States
 *
 *   OPENING      scans the target. Whatever the archiver knew before counts for nothing
 *   VERIFYING    waits until the feed has compared the cluster's history with the archive's newest file
 *   CONTESTED    the cluster can't continue that file: it is another one, or has compacted the next revision
 *   WRITING      appends change files, until another archiver takes the next number first
 *   STANDING_BY  follows the archive, and takes over when a file is overdue
 *   STOPPED, FAILED
 *
 * Anything unexpected in the target leads back to OPENING.
 *
 * A revision is safe if all of this holds:
 *
 *   1. A change file with it was found by listing the target, and was read back.
 *   2. The cluster has confirmed that file's position as part of its own history.
 *   3. Since the last OPENING, a full copy of the same line and every change file after it have been read, and the
 *      regular audits and scrubs (jobs.h) have found nothing missing or corrupt.
 *   4. Its age is known: one of this archiver's own probes has found the cluster at that revision or a lower one.
 *
 * The archiver never writes into an archive that it doesn't know: with the target pinned, it reads the previous file,
 * and only then creates the next one.
 *
 * An archive belongs to the cluster of its newest timeline. Any other cluster fails, unless options.new_timeline names
 * the next timeline and no archiver is writing the current one. The option names a number, so that it has no effect if it
 * is left in a service file.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_H

#include "api/backup_report.h"
#include "backup/archive/archiver_port.h"
#include "base/logger.h"

/* An error that retrying can't fix ends the archiver after this time, which covers a rotation of credentials. */
#define ARCHIVER_PERMANENT_ERROR_MS 15000u

/* An archiver that stands by verifies the archive after this many intervals. */
#define ARCHIVER_STANDBY_INTERVALS 5u

enum archiver_state {
    ARCHIVER_OPENING,
    ARCHIVER_VERIFYING,
    ARCHIVER_DIVERGED,
    ARCHIVER_WRITING,
    ARCHIVER_STANDBY,
    ARCHIVER_STOPPED,
    ARCHIVER_FAILED,
};

struct archiver_status {
    enum archiver_state state;
    enum backup_report_kind safety; /* VERIFYING, SAFE or UNRESTORABLE */
    bool is_writer;

    /* The newest point that was found safe; all 0 if there is none any more. While a new line waits for its full copy,
       they stay as they were. */
    uint64_t safe_revision, safe_timeline;
    int64_t safe_monotonic_ms; /* every change from before this time is safe */
    uint64_t backup_ms;        /* when the full copy for it was made, since 1970 */

    uint64_t size_bytes, error_count;
    char problem[ERROR_TEXT_BYTES]; /* what an operator should look at, or why the archiver has failed; or "" */
};

/* One target each, all of the same place. */
struct archiver_targets {
    struct target *changes, *backups, *maintenance;
};

/* Takes ownership of the targets, and borrows the other arguments. Does no I/O. */
struct archiver *archiver_new(const struct archiver_options *options, struct archiver_targets targets,
                              struct archiver_port *port, struct logger *logger);
/* No job may be running, or run later. */
void archiver_free(struct archiver *archiver);

/* Does what is due, with a bounded number of blocking calls to the target. Call it many times a second. The result is
   valid until the next call. */
const struct archiver_status *archiver_step(struct archiver *archiver);
/* The next steps write a last file, and lead to ARCHIVER_STOPPED. */
void archiver_stop(struct archiver *archiver);

#endif
