/*
 * archiver.h - the archiver's state machine. It decides when to write a change file, take over from another archiver,
 * take a base backup and expire old files, and which revision is safe. layout.h defines the terms.
 *
 * This core is deterministic. Time, randomness and the cluster are reached through struct archiver_port, and storage
 * through target.h. archiver_service.h connects the core to a real cluster; the simulator runs the same code.
 *
 * States
 *
 *   OPENING    scans the target, and discards all earlier knowledge of the archive
 *   VERIFYING  waits for the change feed to compare the cluster's history with the newest change file (the head)
 *   DIVERGED   the cluster can't continue the head: its history differs, or it has compacted the next revision
 *   WRITING    appends change files, until another archiver creates the next file first
 *   STANDBY    follows the archive, and takes over when a change file is overdue
 *   STOPPED, FAILED
 *
 *   OPENING --> VERIFYING <--> WRITING <-- DIVERGED --> FAILED
 *                ^     |                      ^
 *                |     +----------------------+
 *                v
 *              STANDBY
 *
 * An empty target leads from OPENING directly to WRITING. Any unexpected content in the target leads back to OPENING.
 *
 * A revision is safe, which means restorable, if all of these hold:
 *
 *   1. The change file that contains it appeared in a listing of the target, and was read back.
 *   2. The cluster has confirmed that file's position as part of its own history.
 *   3. Since the last OPENING, a base backup of the same chain and every later change file have been read, and the
 *      periodic audits and scrubs (jobs.h) have found nothing missing or corrupt.
 *   4. Its age is known: one of this archiver's own probes has found the cluster at that revision or a lower one.
 *
 * The archiver never writes to an archive that it hasn't verified. It pins the target, rereads the previous change
 * file, and only then creates the next one.
 *
 * An archive belongs to the cluster of its newest timeline. An archiver of any other cluster fails, unless
 * options.new_timeline names the next timeline and no archiver is writing the current one. The option takes a timeline
 * number so that it is harmless if it is left in a service file.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_H

#include "api/backup_status.h"
#include "backup/archive/base_backup.h"
#include "backup/archive/change_feed.h"
#include "backup/archive/retention.h"
#include "base/logger.h"

/* ---- the port ---- */

/*
 * The port provides everything that the core needs except storage. archiver_service.c implements it with threads and a
 * real cluster, and the simulator with a model.
 */

struct archive_job;

struct archiver_options {
    const char *location; /* for messages */
    struct retention retention;
    uint64_t copy_interval_ms;
    uint64_t interval_ms;      /* from 1 s to ARCHIVE_INTERVAL_MS_MAX */
    uint64_t new_timeline;     /* the only timeline that this archiver may start; 0 for none */
    uint32_t merge_file_count; /* from 2 to ARCHIVE_MERGED_FILES_MAX */
};

/* Readings of both clocks, taken at the same instant. */
struct archiver_clocks {
    uint64_t wall_ms;      /* Unix time; may be wrong, and may jump */
    uint64_t monotonic_ms; /* positive, and never decreases */
};

struct archiver_port {
    /* Jobs call these two functions too, so they must be thread-safe. */
    struct archiver_clocks (*read_clocks)(struct archiver_port *port);
    /* Appends a snapshot with all acknowledged writes to `out`. Fails if the responding node isn't in cluster
       `cluster_id`. Returns ERR_NO_PERMISSION for a permanent error. */
    enum error (*download_snapshot)(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                    char text[static ERROR_TEXT_BYTES]);

    uint64_t (*random)(struct archiver_port *port);

    /* These call change_feed_reset, change_feed_set_clock_offset and change_feed_take on the port's change feed. */
    void (*reset_feed)(struct archiver_port *port, enum feed_mode mode, const struct archive_position *position);
    void (*set_clock_offset)(struct archiver_port *port, int64_t offset_ms);
    struct feed_status (*read_feed)(struct archiver_port *port, struct buffer *records);

    /* Runs archive_job_run once, concurrently with the core. Returns false if the job can't be started now. */
    bool (*start_job)(struct archiver_port *port, struct archive_job *job);
};

/* ---- the core ---- */

/* The archiver exits after a permanent error has lasted this long. The delay allows for a rotation of credentials. */
#define ARCHIVER_PERMANENT_ERROR_MS 15000u

/* A standby archiver verifies the archive after this many intervals. */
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

    /* The newest safe point; all 0 if there is none. These fields keep their values while a new chain waits for its
       base backup. */
    uint64_t safe_revision, safe_timeline;
    int64_t safe_monotonic_ms; /* every change from before this time is safe */
    uint64_t backup_ms;        /* Unix time of the safe point's base backup */

    uint64_t size_bytes, error_count;
    char problem[ERROR_TEXT_BYTES]; /* a warning for the operator, or the reason for a failure; or "" */
};

/* Three handles to the same location, one for each thread. */
struct archiver_targets {
    struct target *changes, *backups, *maintenance;
};

/* Takes ownership of the targets, and borrows the other arguments. Does no I/O. */
struct archiver *archiver_new(const struct archiver_options *options, struct archiver_targets targets,
                              struct archiver_port *port, struct logger *logger);
/* No job may be running or queued. */
void archiver_free(struct archiver *archiver);

/* Performs the work that is due, with a bounded number of blocking calls to the target. Call it many times per second.
   The returned status is valid until the next call. */
const struct archiver_status *archiver_step(struct archiver *archiver);
/* Requests a shutdown: the next steps write a final change file, and enter ARCHIVER_STOPPED. */
void archiver_stop(struct archiver *archiver);

#endif
