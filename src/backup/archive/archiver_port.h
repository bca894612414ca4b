/*
 * archiver_port.h - everything that the archiver's core needs from outside, apart from the target.
 * archiver_service.c implements it with threads and a real cluster, and the simulator with a model.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_PORT_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_PORT_H

#include "backup/archive/base_backup.h"
#include "backup/archive/change_feed.h"
#include "backup/archive/retention.h"

struct archive_job;

struct archiver_options {
    const char *location; /* for messages */
    struct retention retention;
    uint64_t copy_interval_ms;
    uint64_t interval_ms;      /* from 1 s to ARCHIVE_INTERVAL_MS_MAX */
    uint64_t new_timeline;     /* the one timeline that this archiver may begin; 0 for none */
    uint32_t merge_file_count; /* from 2 to ARCHIVE_MERGED_FILES_MAX */
};

/* Both at the same instant. */
struct archiver_clocks {
    uint64_t wall_ms;      /* since 1970; may be wrong, and may jump */
    uint64_t monotonic_ms; /* above 0, and never goes back */
};

struct archiver_port {
    /* These two are also called by jobs, and so from other threads. */
    struct archiver_clocks (*read_clocks)(struct archiver_port *port);
    /* Appends a snapshot of this cluster with all acknowledged writes. Fails if a node of another cluster responds.
       Returns ERR_NO_PERMISSION if retrying won't help. */
    enum error (*download_snapshot)(struct archiver_port *port, uint64_t cluster_id, struct scratch_file *out,
                                    char text[static ERROR_TEXT_BYTES]);

    uint64_t (*random)(struct archiver_port *port);

    /* change_feed_reset, change_feed_set_clock_offset and change_feed_take, on a feed that the port keeps supplied. */
    void (*reset_feed)(struct archiver_port *port, enum feed_mode mode, const struct archive_position *position);
    void (*set_clock_offset)(struct archiver_port *port, int64_t offset_ms);
    struct feed_status (*read_feed)(struct archiver_port *port, struct buffer *records);

    /* Has archive_job_run called once, concurrently with the core. Returns false if that isn't possible now. */
    bool (*start_job)(struct archiver_port *port, struct archive_job *job);
};

#endif
