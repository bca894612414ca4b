/*
 * archiver_monitor.h - the lower half of the archiver, private to archiver.c. It tracks the clocks and failures,
 * schedules jobs, and derives the safe point from their results. archiver.c has the states, and writes change files.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_MONITOR_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_MONITOR_H

#include <string.h>

#include "backup/archive/archiver_port.h"
#include "backup/archive/jobs.h"

/* These periods are multiples of --interval, so that a longer interval reduces all request rates. */
#define END_MARKER_INTERVALS 10u
#define AUDIT_INTERVALS 10u
#define READ_BACK_INTERVALS 15u
/* Up to three probes are stored for each --interval. */
#define PROBES_MAX 64u

/* The result of a probe: at this time, the cluster's revision was at most `revision`. */
struct cluster_probe {
    uint64_t monotonic_ms, cluster_id, revision;
};

/* The backoff state of one kind of operation. */
struct retry {
    uint64_t at_ms, pause_ms;
    uint64_t permanent_since_ms; /* 0 unless the latest errors were permanent */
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

/* Times are monotonic, unless they come from a change file. The "head" is the newest change file. */
struct archiver {
    const struct archiver_options *options;
    struct archiver_port *port;
    struct logger *logger;
    struct observer observer;
    struct archive *archive; /* archive->newest is the head */
    struct archiver_status status;
    bool is_stopping;
    struct retry retry;
    struct retry reopen_retry;
    uint32_t reopen_count; /* rescans since a file was last read back */

    struct archiver_clocks now;
    int64_t clock_offset_ms; /* wall minus monotonic time, as set in the feed */
    bool has_clock_step;     /* the offset is out of date, so the chain must end */
    uint64_t uptime_ms;      /* of this process */
    uint64_t clock_warning_until_ms;

    struct cluster_probe probes[PROBES_MAX]; /* a ring buffer */
    uint64_t probe_count;

    /* The state of the head. */
    uint64_t generation; /* counts scans; the results of jobs from an earlier generation are ignored */
    uint64_t head_seen_ms, head_seen_uptime_ms;
    uint64_t read_back_ms;
    struct change_header verified; /* the newest head that the cluster has confirmed */
    uint64_t verified_ms;
    uint64_t complete_ms;                  /* `verified` has every change from before this time; 0 if unknown */
    uint64_t intact_backup, broken_backup; /* first_file of the base backup, by the scrub's result; 0 for none */

    /* Used in VERIFYING, DIVERGED and STANDBY. */
    bool takes_over; /* VERIFYING leads to WRITING */
    uint64_t due_since_ms;
    bool has_unused_timeline; /* --new-timeline wasn't needed, and is ignored from now on */

    /* Used in WRITING. */
    bool begins_chain; /* the next file starts a chain, for the reason in `cause` */
    enum chain_cause cause;
    struct {
        struct change_header head;
        struct buffer pack; /* empty if no write is in progress */
        uint64_t built_ms, built_uptime_ms;
        bool lists_backup, expires;
    } write;
    uint64_t changed_ms, end_marker_ms;

    struct job_slot backup_slot, maintenance_slot;
    bool has_backup; /* a finished base backup is waiting to be added to the catalog */
    uint64_t audit_at_ms, scrub_at_ms;
    uint64_t audit_failing_since_ms; /* 0 if the last audit was conclusive */
    bool may_expire;                 /* maintenance has found the archive intact */
    uint64_t boundary, missing_count;
};

static inline bool header_has_checksum(const struct change_header *head, const uint8_t *checksum)
{
    return memcmp(head->checksum, checksum, ARCHIVE_CHECKSUM_BYTES) == 0;
}

static inline bool archiver_wrote_head(const struct archiver *archiver)
{
    return archiver->write.head.number != 0 &&
           header_has_checksum(&archiver->archive->newest, archiver->write.head.checksum);
}

static inline uint64_t archiver_intervals_ms(const struct archiver *archiver, uint64_t count)
{
    return count * archiver->options->interval_ms;
}

void archiver_read_clocks(struct archiver *archiver);

/* Returns the archive's uptime (see struct change_header). Time before this process saw the head isn't counted. */
uint64_t archiver_archive_uptime_ms(const struct archiver *archiver);

/* Drops the feed's buffered records, applies the current clock offset, and restarts the feed in `mode`. */
void archiver_reset_feed(struct archiver *archiver, enum feed_mode mode, const struct archive_position *position);

void archiver_clear_safe_point(struct archiver *archiver, enum backup_report_kind safety);

__attribute__((format(printf, 2, 3))) void archiver_fail(struct archiver *archiver, const char *format, ...);

bool archiver_error_is_permanent(enum error error);

void archiver_record_target_failure(struct archiver *archiver, const char *event, enum error error);

void archiver_reset_retry(struct retry *retry);

/* After an outage, the safe point may depend on a successful audit, so the audit's backoff is canceled. */
void archiver_record_target_success(struct archiver *archiver);

/* Returns true if the position includes this revision and this version of the users. */
bool archive_position_covers(const struct archive_position *position, uint64_t revision, uint64_t users);

/* Stores the feed's latest probe, unless the previous one is less than `spacing_ms` older. */
void archiver_record_probe(struct archiver *archiver, const struct feed_status *feed, uint64_t spacing_ms);

/* Records that the cluster has confirmed the head. The head's age is derived from this process's probes, since its
   timestamps may come from another clock. */
void archiver_mark_verified(struct archiver *archiver);

void archiver_update_safe_point(struct archiver *archiver, const struct feed_status *feed);

void archiver_update_problem(struct archiver *archiver);

bool archiver_needs_base_backup(const struct archiver *archiver);

void archiver_start_due_jobs(struct archiver *archiver);

void archiver_reopen(struct archiver *archiver);

/* Processes the results of jobs that have finished. */
void archiver_reap_jobs(struct archiver *archiver);

#endif
