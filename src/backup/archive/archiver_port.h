/*
 * archiver_port.h - the interface between the archiver's state machine (archiver.h) and the code that runs it: options,
 * port and status.
 *
 * The port provides everything that the state machine needs except storage. archiver_service.c implements it with
 * threads and a real cluster, and the simulator with a model.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_PORT_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_PORT_H

#include "api/status/backup_status.h"
#include "backup/archive/archiver_state.h"
#include "backup/archive/base_backup.h"
#include "backup/archive/change_feed.h"
#include "backup/archive/retention.h"

struct archive_job;

struct archiver_options {
    const char *location;                    /* the target's path or URL, for messages */
    char recorded_name[BACKUP_TARGET_BYTES]; /* the target's name in the cluster's records (backup_target_name) */
    bool needs_key; /* a new archive must be encrypted, but there is no key; an existing one may go on */
    struct retention retention;
    uint64_t copy_interval_ms;
    uint64_t interval_ms; /* from 1 s to ARCHIVE_INTERVAL_MS_MAX */
    /* --new-timeline: the number of the timeline (layout.h) that this archiver may start for a restored or replaced
       cluster; 0 for none */
    uint64_t new_timeline;
    uint32_t merge_file_count; /* from 2 to ARCHIVE_MERGED_FILES_MAX */
};

/* Readings of both clocks, taken at the same instant. */
struct archiver_clocks {
    uint64_t wall_ms;      /* Unix time; may be wrong, and may jump */
    uint64_t monotonic_ms; /* positive, and never decreases */
};

struct archiver_port {
    /* Background jobs also call read_clocks and download_snapshot, so these two must be thread-safe. */
    struct archiver_clocks (*read_clocks)(struct archiver_port *port);
    /* Downloads a snapshot of the cluster that includes all acknowledged writes, and appends it to `out`. Fails if the
       responding node isn't in cluster `cluster_id`. Any permanent error is returned as ERR_NO_PERMISSION. */
    enum error (*download_snapshot)(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                    char text[static ERROR_TEXT_BYTES]);

    uint64_t (*random)(struct archiver_port *port);

    /* Access to the change feed (change_feed.h): reset_feed calls change_feed_reset, set_clock_offset sets the feed's
       clock_offset_ms, and read_feed calls change_feed_take. */
    void (*reset_feed)(struct archiver_port *port, enum feed_mode mode, const struct archive_position *position);
    void (*set_clock_offset)(struct archiver_port *port, int64_t offset_ms);
    struct feed_status (*read_feed)(struct archiver_port *port, struct buffer *records);

    /* Runs archive_job_run once, concurrently with the archiver's state machine. Returns false if the job can't be
       started now. */
    bool (*start_job)(struct archiver_port *port, struct archive_job *job);
};

/* ---- the status ---- */

/* The archiver exits after a permanent error has lasted this long. The delay allows for a rotation of credentials. */
#define ARCHIVER_PERMANENT_ERROR_MS 15000u

/* A standby archiver verifies the archive periodically. The period is this multiple of --interval. */
#define ARCHIVER_STANDBY_INTERVALS 5u

struct archiver_status {
    enum archiver_state state;
    enum backup_report_kind safety; /* VERIFYING, SAFE or UNRESTORABLE */
    bool is_writer;
    bool awaits_archive; /* the target is empty, although it has held an archive */

    /* The safe point: the newest revision that is known to be restorable, and its timeline (layout.h). Both are 0 if
       there is none. After a gap in the archive, they keep their old values until the next base backup is complete. */
    uint64_t safe_revision, safe_timeline;
    int64_t safe_monotonic_ms; /* every change from before this time can be restored */
    uint64_t backup_ms;        /* Unix time of the base backup that a restore of safe_revision would use */

    uint64_t size_bytes, error_count;
    char problem[ERROR_TEXT_BYTES]; /* a warning for the operator, or the reason for a failure; or "" */
};

#endif
