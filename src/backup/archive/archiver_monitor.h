/*
 * archiver_monitor.h - the archiver's bookkeeping, private to archiver.c. It tracks the clocks and failures, schedules
 * background jobs, and derives the safe point (the newest restorable revision) from their results. archiver.c has the
 * state machine, and writes change files.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_MONITOR_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_MONITOR_H

#include "backup/archive/archiver_internal.h"

void archiver_read_clocks(struct archiver *archiver);

/* Returns the total time that archivers have been running on this archive: uptime_ms of the newest change file, plus
   the time since this process first saw that file. */
uint64_t archiver_archive_uptime_ms(const struct archiver *archiver);

/* Drops the feed's buffered records, applies the current clock offset, and restarts the feed in `mode`. */
void archiver_reset_feed(struct archiver *archiver, enum feed_mode mode, const struct archive_position *position);

void archiver_clear_safe_point(struct archiver *archiver, enum backup_report_kind safety);

__attribute__((format(printf, 2, 3))) void archiver_fail(struct archiver *archiver, const char *format, ...);

bool archiver_error_is_permanent(enum error error);

void archiver_record_target_failure(struct archiver *archiver, const char *event, enum error error);

void archiver_reset_retry(struct retry *retry);

/* Records a successful storage request. If this ends an outage, cancels the maintenance job's backoff. That job is
   urgent then, because no revision is reported as restorable until the job has audited the archive. */
void archiver_record_target_success(struct archiver *archiver);

/* Returns true if `position` is at or after `revision`, and likewise for the version of the users and roles, which
   is 0 if it is unknown. An archiver of an etcd may know an older version than another one for a minute. */
bool archive_position_covers(const struct archive_position *position, uint64_t revision, uint64_t users);

/* Remembers the result of the latest poll, which is a periodic read of the cluster's revision. If the poll found a
   new revision, but was sent less than `spacing_ms` after the last remembered poll, its result is dropped. */
void archiver_record_poll(struct archiver *archiver, const struct feed_status *feed, uint64_t spacing_ms);

/* Records that the newest change file matches the cluster's history, and computes the time up to which the archive is
   complete. That time comes from this process's own reads of the cluster's revision, because the file's timestamps may
   come from another host's clock. */
void archiver_mark_verified(struct archiver *archiver);

void archiver_update_safe_point(struct archiver *archiver, const struct feed_status *feed);

void archiver_update_problem(struct archiver *archiver);

bool archiver_needs_base_backup(const struct archiver *archiver);

void archiver_start_due_jobs(struct archiver *archiver);

void archiver_reopen(struct archiver *archiver);

/* Processes the results of jobs that have finished. */
void archiver_reap_jobs(struct archiver *archiver);

#endif
