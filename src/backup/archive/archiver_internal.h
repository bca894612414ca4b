/*
 * archiver_internal.h - the definition of struct archiver. Private to archiver.c and archiver_monitor.c.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_INTERNAL_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_INTERNAL_H

#include <string.h>

#include "backup/archive/archiver_port.h"
#include "backup/archive/jobs.h"

/* These periods are multiples of --interval, so that a longer interval reduces all request rates. */
#define END_MARKER_INTERVALS 10u
#define AUDIT_INTERVALS 10u
#define READ_BACK_INTERVALS 15u
/* How many results of polls (periodic reads of the cluster's revision) are remembered. Up to three are stored per
   --interval. */
#define POLLS_MAX 64u

/* The result of a poll, which is a linearizable read: at `monotonic_ms`, the cluster's revision was at most
   `revision`. */
struct poll_result {
    uint64_t monotonic_ms, cluster_id, revision;
};

/* The backoff state of one kind of operation. */
struct retry {
    uint64_t at_ms, pause_ms;
    uint64_t permanent_since_ms; /* when the current series of permanent errors began; 0 if there is none */
    enum error error;            /* ERR_OK after a success */
    char text[ERROR_TEXT_BYTES];
};

struct job_slot {
    struct archive_job job;
    bool is_running;
    uint64_t generation; /* archiver->generation when the job started */
    uint64_t started_ms;
    struct retry retry;
};

/* Times are monotonic, unless they come from a change file. In field names, "head" means the newest change file. */
struct archiver {
    const struct archiver_options *options;
    struct archiver_port *port;
    struct logger *logger;
    struct observer observer;
    struct archive *archive; /* archive->newest is the newest change file */
    struct archiver_status status;
    bool is_stopping;
    struct retry retry;
    struct retry reopen_retry;
    uint32_t reopen_count; /* rescans of the target since a change file was last read back */

    /* What is known about the target's past; see may_begin_archive. */
    enum { PAST_UNKNOWN, PAST_ARCHIVE_SEEN, PAST_ARCHIVE_RECORDED } target_past;
    bool has_found_empty_target; /* by the last scan */

    struct archiver_clocks now;
    int64_t clock_offset_ms; /* wall time minus monotonic time; the change feed uses it for timestamps */
    bool has_clock_step;     /* the wall clock was stepped, so the current chain of change files must end */
    uint64_t uptime_ms;      /* how long this process has been running */
    uint64_t clock_warning_until_ms;

    struct poll_result polls[POLLS_MAX]; /* a ring buffer */
    uint64_t poll_count;

    /* What this archiver knows about the newest change file. */
    /* Incremented by each scan of the target; results of jobs from an earlier generation are ignored. */
    uint64_t generation;
    uint64_t head_seen_ms, head_seen_uptime_ms;
    uint64_t read_back_ms;
    struct change_header verified; /* the newest change file that is known to match the cluster's history */
    uint64_t verified_ms;
    /* The change files up to `verified` contain every change from before this time; 0 if unknown. */
    uint64_t complete_ms;
    /* The base backup that the maintenance job last found restorable, and the one that it last found broken. Each is
       identified by its first_file; 0 for none. */
    uint64_t intact_backup, broken_backup;
    /* The last base backup that this archiver has added to the catalog. */
    struct {
        uint64_t first_file, started_ms;
    } own_backup;

    /* Used while the archiver doesn't write. */
    uint64_t due_since_ms;
    uint64_t last_write_ms;   /* how long its last change file took to be written and read back */
    bool has_unused_timeline; /* --new-timeline wasn't needed, and is ignored from now on */

    /* Used in NEW_CHAIN and WRITING. */
    enum chain_cause cause; /* why the archiver is in NEW_CHAIN */
    struct {
        struct change_header head;
        struct buffer pack; /* the encoded change file; empty if no upload is in progress */
        uint64_t built_ms, built_uptime_ms;
        bool lists_backup, expires;
    } write;
    uint64_t changed_ms, end_marker_ms;

    struct job_slot backup_slot, maintenance_slot;
    uint64_t backup_pause_until_ms; /* no base backup starts before this time, unless nothing is restorable */
    bool has_backup;                /* a finished base backup is waiting to be added to the catalog */
    uint64_t audit_at_ms, scrub_at_ms;
    uint64_t audit_failing_since_ms; /* when the current series of failed audits began; 0 if there is none */
    bool may_expire;                 /* old files may expire, because maintenance has found the archive intact */
    uint64_t boundary, missing_count;
};

static inline bool archiver_wrote_head(const struct archiver *archiver)
{
    return archiver->write.head.number != 0 &&
           memcmp(archiver->archive->newest.checksum, archiver->write.head.checksum, ARCHIVE_CHECKSUM_BYTES) == 0;
}

static inline uint64_t archiver_intervals_ms(const struct archiver *archiver, uint64_t count)
{
    return count * archiver->options->interval_ms;
}

#endif
