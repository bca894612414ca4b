#include "backup/archive/archiver_monitor.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define RETRY_PAUSE_MS 200u
#define RETRY_PAUSE_MS_MAX 2000u
/* After this many rescans of the target without a successful read-back of a change file, each further rescan counts as
   a failure. */
#define REOPENS_MAX 4u
/* If the wall clock shifts by more than this relative to the monotonic clock, it was stepped. */
#define CLOCK_STEP_MS ((int64_t)ARCHIVE_EXACT_MS)
/* If two consecutive clock readings are further apart than this, the gap isn't counted as uptime, because the wall
   clock and the monotonic clock might both have jumped. */
#define UPTIME_STEP_MS_MAX 60000u
/* Audits (which list the archive) become less frequent as the number of objects grows. Scrubs (which read the objects)
   become less frequent as their size grows. This keeps the storage traffic constant. */
#define AUDIT_OBJECTS_PER_PERIOD 250u
#define AUDIT_PERIOD_MS_MAX 300000u
/* If audits of the archive keep failing for this long, no revision is reported as restorable. */
#define AUDIT_FAILURE_MS_MAX 10000u
#define SCRUB_BYTES_PER_INTERVAL 16384u
#define SCRUB_PERIOD_MS_MAX 86400000u
/* After a base backup, the next one waits for a minimum pause plus a multiple of the backup's duration. Otherwise,
   frequent changes to users and roles, each of which triggers a base backup, would cause a constant load. */
#define BACKUP_PAUSE_MS_MIN 1000u
#define BACKUP_PAUSE_FACTOR 4u
#define JOB_RETRY_MS_MAX 60000u
/* While the newest changes can't be restored without a base backup, the pause between attempts grows only to this,
   unless the downloads themselves take long. */
#define URGENT_RETRY_MS_MAX 10000u
/* A snapshot that can't be stored keeps its scratch space for this long. After that, a newer one is downloaded. */
#define UNSTORED_BACKUP_MS_MAX 3600000u

/* ---- time ---- */

void archiver_read_clocks(struct archiver *archiver)
{
    struct archiver_clocks before = archiver->now, now = archiver->now = archiver->port->read_clocks(archiver->port);
    int64_t offset_ms = (int64_t)now.wall_ms - (int64_t)now.monotonic_ms;
    int64_t step_ms = offset_ms - ((int64_t)before.wall_ms - (int64_t)before.monotonic_ms);
    if (before.monotonic_ms != 0 && llabs(step_ms) > CLOCK_STEP_MS) {
        logger_warn(archiver->logger, "the system clock was stepped; retention isn't affected", "seconds=%+" PRId64,
                    step_ms / 1000);
        archiver->has_clock_step =
            archiver_state_writes(archiver->status.state) || archiver_state_verifies(archiver->status.state);
    } else if (before.monotonic_ms != 0 && now.monotonic_ms - before.monotonic_ms <= UPTIME_STEP_MS_MAX) {
        archiver->uptime_ms += now.monotonic_ms - before.monotonic_ms;
    }
    if (archiver->has_clock_step || offset_ms == archiver->clock_offset_ms) return;
    archiver->clock_offset_ms = offset_ms;
    archiver->port->set_clock_offset(archiver->port, offset_ms);
}

uint64_t archiver_archive_uptime_ms(const struct archiver *archiver)
{
    return archiver->archive->newest.uptime_ms + (archiver->uptime_ms - archiver->head_seen_uptime_ms);
}

void archiver_reset_feed(struct archiver *archiver, enum feed_mode mode, const struct archive_position *position)
{
    archiver->port->reset_feed(archiver->port, FEED_IDLE, NULL);
    archiver->has_clock_step = false;
    archiver->clock_offset_ms = (int64_t)archiver->now.wall_ms - (int64_t)archiver->now.monotonic_ms;
    archiver->port->set_clock_offset(archiver->port, archiver->clock_offset_ms);
    if (mode != FEED_IDLE) archiver->port->reset_feed(archiver->port, mode, position);
}

/* ---- failures ---- */

void archiver_clear_safe_point(struct archiver *archiver, enum backup_report_kind safety)
{
    struct archiver_status *status = &archiver->status;
    if (status->safety != BACKUP_REPORT_UNRESTORABLE) status->safety = safety;
    status->safe_revision = status->safe_timeline = status->backup_ms = 0;
    status->safe_monotonic_ms = 0;
}

void archiver_fail(struct archiver *archiver, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(archiver->status.problem, sizeof archiver->status.problem, format, arguments);
    va_end(arguments);
    archiver_state_change(&archiver->status.state, ARCHIVER_FAILED);
    archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
}

bool archiver_error_is_permanent(enum error error)
{
    return error == ERR_CONFIG || error == ERR_NO_PERMISSION || error == ERR_BAD_VERSION;
}

static void schedule_retry(struct archiver *archiver, struct retry *retry, uint64_t pause_ms_max, enum error error,
                           const char *text)
{
    uint64_t now_ms = archiver->now.monotonic_ms;
    archiver->status.error_count++;
    retry->pause_ms = MIN(retry->pause_ms == 0 ? RETRY_PAUSE_MS : 2 * retry->pause_ms, pause_ms_max);
    retry->at_ms = now_ms + retry->pause_ms;
    retry->error = error;
    snprintf(retry->text, sizeof retry->text, "%s", text);
    if (!archiver_error_is_permanent(error)) retry->permanent_since_ms = 0;
    if (archiver_error_is_permanent(error) && retry->permanent_since_ms == 0) retry->permanent_since_ms = now_ms;
}

static void archiver_record_failure(struct archiver *archiver, struct retry *retry, uint64_t pause_ms_max,
                                    const char *event, enum error error, const char *text)
{
    logger_warn(archiver->logger, event, "reason=\"%s\"", text);
    schedule_retry(archiver, retry, pause_ms_max, error, text);
}

static void fail_if_permanent(struct archiver *archiver, const struct retry *retry)
{
    uint64_t since_ms = retry->permanent_since_ms;
    if (since_ms != 0 && archiver->now.monotonic_ms - since_ms >= ARCHIVER_PERMANENT_ERROR_MS) {
        archiver_fail(archiver, "%s", retry->text);
    }
}

void archiver_record_target_failure(struct archiver *archiver, const char *event, enum error error)
{
    archiver_read_clocks(archiver);
    archiver_record_failure(archiver, &archiver->retry, RETRY_PAUSE_MS_MAX, event, error, archiver->archive->text);
    fail_if_permanent(archiver, &archiver->retry);
}

void archiver_reset_retry(struct retry *retry)
{
    retry->error = ERR_OK;
    retry->pause_ms = retry->permanent_since_ms = 0;
}

void archiver_record_target_success(struct archiver *archiver)
{
    if (archiver->retry.error != ERR_OK) archiver->maintenance_slot.retry.at_ms = 0;
    archiver_reset_retry(&archiver->retry);
}

/* ---- the safe point ---- */

bool archive_position_covers(const struct archive_position *position, uint64_t revision, uint64_t users)
{
    return position->revision >= revision && position->users >= users;
}

void archiver_record_poll(struct archiver *archiver, const struct feed_status *feed, uint64_t spacing_ms)
{
    if (feed->state == FEED_OTHER_HISTORY) return;
    struct poll_result poll = {feed->cluster.monotonic_ms, feed->cluster.id, feed->cluster.revision};
    struct poll_result *last = &archiver->polls[(archiver->poll_count - 1) % POLLS_MAX];
    if (poll.monotonic_ms > last->monotonic_ms && poll.revision < last->revision) {
        /* The cluster's revision has decreased, so the cluster was restored or wiped. It may reach the archive's
           revision again with different changes, so stop assuming that the archive matches its history. */
        archiver->verified = (struct change_header){0};
        memset(archiver->polls, 0, sizeof archiver->polls);
        *last = poll;
    } else if (last->cluster_id == poll.cluster_id && last->revision == poll.revision) {
        *last = poll;
    } else if (poll.monotonic_ms >= last->monotonic_ms + spacing_ms) {
        archiver->polls[archiver->poll_count++ % POLLS_MAX] = poll;
    }
}

void archiver_mark_verified(struct archiver *archiver)
{
    const struct archive_position *position = &archiver->archive->newest.position;
    archiver->verified = archiver->archive->newest;
    archiver->complete_ms = 0;
    for (const struct poll_result *poll = archiver->polls; poll < archiver->polls + POLLS_MAX; poll++) {
        if (poll->cluster_id == position->cluster_id && poll->revision <= position->revision)
            archiver->complete_ms = MAX(archiver->complete_ms, poll->monotonic_ms);
    }
}

void archiver_update_safe_point(struct archiver *archiver, const struct feed_status *feed)
{
    struct archiver_status *status = &archiver->status;
    const struct change_header *verified = &archiver->verified;
    const struct archive *archive = archiver->archive;
    const struct base_backup *backup = catalog_find(&archive->catalog, archiver->intact_backup);
    if (backup == NULL || backup->kept_from == 0 || backup->chain != verified->chain ||
        backup->chain != archive->newest.chain || backup->revision > verified->position.revision ||
        archive->last_number != archive->newest.number) {
        if (status->safety == BACKUP_REPORT_SAFE) status->safety = BACKUP_REPORT_VERIFYING;
        return;
    }

    /* While the cluster is idle, each poll (a periodic read of its revision) advances the time up to which the archive
       is restorable. */
    int64_t safe_ms = (int64_t)archiver->complete_ms;
    bool is_current = feed->cluster.id == verified->position.cluster_id &&
                      feed->cluster.revision == verified->position.revision &&
                      archive_position_covers(&verified->position, feed->cluster.revision, feed->cluster.users);
    uint64_t trusted_until_ms =
        archiver->read_back_ms + archiver_intervals_ms(archiver, READ_BACK_INTERVALS + ARCHIVER_STANDBY_INTERVALS);
    if (is_current) safe_ms = MAX(safe_ms, (int64_t)MIN(feed->cluster.monotonic_ms, trusted_until_ms));

    /* After a change of the users, only the time up to the last base backup can be restored, until there is a new one. */
    uint64_t safe_revision = verified->position.revision;
    if (backup->users != verified->position.users) {
        bool is_own = backup->first_file == archiver->own_backup.first_file;
        safe_ms = is_own ? MIN(safe_ms, (int64_t)archiver->own_backup.started_ms) : 0;
        safe_revision = backup->revision;
        if (status->safety == BACKUP_REPORT_SAFE && safe_revision < status->safe_revision) return;
    }
    if (safe_ms == 0) return;

    if (status->safe_timeline != verified->timeline || safe_ms > status->safe_monotonic_ms)
        status->safe_monotonic_ms = safe_ms;
    status->safety = BACKUP_REPORT_SAFE;
    status->safe_revision = safe_revision;
    status->safe_timeline = verified->timeline;
    status->backup_ms = backup->finished_ms;
}

void archiver_update_problem(struct archiver *archiver)
{
    char *problem = archiver->status.problem;
    const struct retry *retries[] = {&archiver->retry, &archiver->reopen_retry, &archiver->backup_slot.retry,
                                     &archiver->maintenance_slot.retry};
    for (size_t i = 0; i < ARRAY_COUNT(retries); i++) {
        /* Report only errors that have repeated until the retry pause reached RETRY_PAUSE_MS_MAX. An isolated failure
           shouldn't raise an alert. */
        if (retries[i]->error == ERR_OK || retries[i]->pause_ms < RETRY_PAUSE_MS_MAX) continue;
        snprintf(problem, ERROR_TEXT_BYTES, "%s", retries[i]->text);
        return;
    }

    const char *text = "";
    if (archiver->archive->catalog.count == CATALOG_BACKUPS_MAX) {
        text = "the catalog is full, so base backups are suspended; release old timelines with --expire-timeline, "
               "or lower --keep";
    } else if (archiver->missing_count > 0) {
        text = "older files are missing; `coracle archive check` lists what can still be restored";
    } else if (archiver->now.monotonic_ms < archiver->clock_warning_until_ms) {
        text = "the archiver's clock was stepped within the last hour, or is behind the archive's timestamps; "
               "check the clock. Retention isn't affected";
    }
    snprintf(problem, ERROR_TEXT_BYTES, "%s", text);
}

/* ---- scheduling jobs ---- */

/* Returns true if the newest changes can't be restored until a base backup is taken. */
static bool lacks_base_backup(const struct archiver *archiver)
{
    const struct base_backup *backup = catalog_newest(&archiver->archive->catalog);
    return backup == NULL || backup->chain != archiver->archive->newest.chain ||
           backup->first_file == archiver->broken_backup;
}

bool archiver_needs_base_backup(const struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct base_backup *backup = catalog_newest(&archive->catalog);
    if (archive->catalog.count == CATALOG_BACKUPS_MAX) return false;
    if (lacks_base_backup(archiver)) return true;

    uint64_t uptime_ms = archiver_archive_uptime_ms(archiver),
             age_ms = uptime_ms - MIN(uptime_ms, backup->listed_uptime_ms);
    return age_ms >= retention_backup_spacing_ms(&archiver->options->retention, &archive->catalog) &&
           (backup->users != archive->newest.position.users || age_ms >= archiver->options->copy_interval_ms);
}

static void start_job(struct archiver *archiver, struct job_slot *slot)
{
    struct archive_job *job = &slot->job;
    bool resumes = job->stage != BACKUP_STAGE_NONE;
    if (!resumes) {
        job->identity = archiver->archive->identity;
        job->head = archiver->archive->newest;
        catalog_assign(&job->catalog, &archiver->archive->catalog);
        job->clock_offset_ms = archiver->clock_offset_ms;
        slot->generation = archiver->generation;
        slot->started_ms = archiver->now.monotonic_ms;
    }
    job->is_done = false;
    slot->is_running = archiver->port->start_job(archiver->port, job);
    if (!slot->is_running) {
        archiver_record_failure(archiver, &slot->retry, JOB_RETRY_MS_MAX, "a background job can't be started",
                                ERR_OVERLOADED, "can't create a thread; raise TasksMax= or the container's pids limit");
    }
}

static void start_base_backup_if_due(struct archiver *archiver)
{
    struct job_slot *slot = &archiver->backup_slot;
    uint64_t now_ms = archiver->now.monotonic_ms;
    if (archiver->status.state != ARCHIVER_WRITING || !archiver->status.is_writer || archiver->has_clock_step) return;
    if (slot->is_running || archiver->has_backup || !archiver_needs_base_backup(archiver)) return;

    bool may_skip_pause = lacks_base_backup(archiver) || slot->job.stage != BACKUP_STAGE_NONE;
    if (now_ms >= slot->retry.at_ms && (may_skip_pause || now_ms >= archiver->backup_pause_until_ms))
        start_job(archiver, slot);
}

void archiver_start_due_jobs(struct archiver *archiver)
{
    uint64_t now_ms = archiver->now.monotonic_ms;
    const struct archive *archive = archiver->archive;
    bool is_writing = archiver_state_writes(archiver->status.state);
    if (archiver->status.state == ARCHIVER_OPENING || archive->newest.number == 0 || archiver->is_stopping) return;

    struct job_slot *backup_slot = &archiver->backup_slot, *maintenance_slot = &archiver->maintenance_slot;
    start_base_backup_if_due(archiver);

    /* Maintenance must run even before the archiver has written a file, so that it can free space on a full target. */
    const struct base_backup *backup = catalog_newest(&archive->catalog);
    bool is_unread = backup != NULL && backup->first_file != archiver->intact_backup &&
                     backup->first_file != archiver->broken_backup;
    if (maintenance_slot->is_running || now_ms < maintenance_slot->retry.at_ms ||
        (now_ms < archiver->audit_at_ms && !is_unread))
        return;
    if (maintenance_slot->generation != archiver->generation) {
        maintenance_slot->job.maintenance.boundary = maintenance_slot->job.maintenance.corrupt_backup_count = 0;
    }
    bool frees_space = is_writing && archiver->retry.error == ERR_NO_SPACE;
    maintenance_slot->job.maintenance.scrubs =
        backup != NULL && (backup->first_file != archiver->intact_backup || now_ms >= archiver->scrub_at_ms);
    maintenance_slot->job.maintenance.frees_space = frees_space;
    maintenance_slot->job.maintenance.is_writer = frees_space || (is_writing && archiver->status.is_writer);
    /* Tell the job which uploaded base backups can never enter the catalog; it may remove those. An archiver adds a
       backup to the catalog only if it has written every change file since that backup started. So if this archiver
       wrote the newest change file, no other archiver can still add a backup that started before that file. */
    bool has_pending_backup =
        backup_slot->is_running || backup_slot->job.stage != BACKUP_STAGE_NONE || archiver->has_backup;
    maintenance_slot->job.maintenance.first_pending_backup =
        !archiver_wrote_head(archiver)
            ? 0
            : MIN(has_pending_backup ? backup_slot->job.head.number : UINT64_MAX, archive->newest.number) + 1;
    maintenance_slot->job.maintenance.uptime_ms = archiver_archive_uptime_ms(archiver);
    archiver->audit_at_ms = UINT64_MAX;
    start_job(archiver, maintenance_slot);
    if (!maintenance_slot->is_running) archiver->audit_at_ms = 0;
}

static void finish_base_backup(struct archiver *archiver)
{
    struct job_slot *slot = &archiver->backup_slot;
    const struct archive_job *job = &slot->job;
    uint64_t now_ms = archiver->now.monotonic_ms, duration_ms = MIN(now_ms - slot->started_ms, JOB_RETRY_MS_MAX);
    archiver->backup_pause_until_ms = now_ms + BACKUP_PAUSE_MS_MIN + BACKUP_PAUSE_FACTOR * duration_ms;
    if (job->error == ERR_OK) {
        archiver_reset_retry(&slot->retry);
        archiver->has_backup = slot->generation == archiver->generation;
        slot->retry.at_ms = now_ms + BACKUP_PAUSE_MS_MIN + duration_ms; /* also if the next one is urgent */
        return;
    }

    /* A new download that keeps failing must not occupy the cluster all the time, even if it is urgent. */
    bool keeps_download = job->stage != BACKUP_STAGE_NONE, is_urgent = lacks_base_backup(archiver);
    uint64_t urgent_ms_max =
        keeps_download ? URGENT_RETRY_MS_MAX : MAX(URGENT_RETRY_MS_MAX, BACKUP_PAUSE_FACTOR * duration_ms);
    schedule_retry(archiver, &slot->retry, is_urgent ? urgent_ms_max : JOB_RETRY_MS_MAX, job->error,
                   job->archive->text);
    slot->retry.at_ms = MAX(slot->retry.at_ms, now_ms + BACKUP_PAUSE_MS_MIN);

    uint64_t next_ms = MAX(slot->retry.at_ms, is_urgent || keeps_download ? 0 : archiver->backup_pause_until_ms);
    logger_warn(archiver->logger,
                keeps_download ? "base backup failed; retrying with the same snapshot" : "base backup failed; retrying",
                "retry_in_seconds=%" PRIu64 " reason=\"%s\"", howmany(next_ms - now_ms, 1000), job->archive->text);
    /* A restarted archiver would download the snapshot again. If the target rejects change files, too, that ends it. */
    if (!keeps_download) fail_if_permanent(archiver, &slot->retry);
    if (job->error == ERR_NO_SPACE) archiver->audit_at_ms = 0;
}

/* Drops an unfinished base backup that could no longer enter the catalog, or that is too old. */
static void discard_outdated_backup(struct archiver *archiver)
{
    struct job_slot *slot = &archiver->backup_slot;
    if (slot->is_running) return;

    bool is_current = archiver->status.state == ARCHIVER_WRITING && slot->generation == archiver->generation &&
                      slot->job.head.chain == archiver->archive->newest.chain &&
                      archiver->now.monotonic_ms - slot->started_ms < UNSTORED_BACKUP_MS_MAX;
    if (!is_current || !archiver_needs_base_backup(archiver)) archive_job_discard_backup(&slot->job);
}

void archiver_reopen(struct archiver *archiver)
{
    archiver_state_change(&archiver->status.state, ARCHIVER_OPENING);
    buffer_free(&archiver->write.pack);
    archiver_reset_feed(archiver, FEED_IDLE, NULL);
    if (++archiver->reopen_count <= REOPENS_MAX) return;

    snprintf(archiver->archive->text, ERROR_TEXT_BYTES,
             "%.200s doesn't list the files written to it, or rejects the names of removed files; "
             "give the archiver a new target",
             archiver->options->location);
    archiver_record_failure(archiver, &archiver->reopen_retry, JOB_RETRY_MS_MAX, "can't write a change file; retrying",
                            ERR_IO, archiver->archive->text);
    archiver->retry.at_ms = archiver->reopen_retry.at_ms;
}

static void handle_audit_result(struct archiver *archiver, const struct archive_job *job)
{
    const struct base_backup *backup = catalog_newest(&job->catalog);
    uint64_t now_ms = archiver->now.monotonic_ms;
    enum audit_result audit = job->maintenance.audit;

    /* If the audit can't read the archive, a restore would fail too, even if new files can still be written. */
    bool has_failed = job->error != ERR_OK && (audit == AUDIT_INCONCLUSIVE || audit == AUDIT_UNREADABLE);
    if (!has_failed) archiver->audit_failing_since_ms = 0;
    if (has_failed && archiver->audit_failing_since_ms == 0) archiver->audit_failing_since_ms = now_ms;
    bool keeps_failing = has_failed && now_ms - archiver->audit_failing_since_ms >= AUDIT_FAILURE_MS_MAX;
    if (audit == AUDIT_UNREADABLE && !keeps_failing) return;

    switch (audit) {
    case AUDIT_INCONCLUSIVE:
        if (!keeps_failing) return;
        archiver->intact_backup = 0;
        archiver->may_expire = false;
        archiver_clear_safe_point(archiver, BACKUP_REPORT_VERIFYING);
        return;
    case AUDIT_OTHER_STATE:
        archiver_reopen(archiver);
        return;
    case AUDIT_UNREADABLE:
    case AUDIT_BROKEN:
        if (archiver->broken_backup != backup->first_file) {
            archiver->status.error_count++;
            logger_warn(archiver->logger, "the archive can't be restored; a new base backup is needed", "reason=\"%s\"",
                        job->archive->text);
        }
        archiver->broken_backup = backup->first_file;
        archiver->may_expire = false;
        if (archiver->intact_backup > backup->first_file) return;
        archiver->intact_backup = 0;
        archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
        return;
    case AUDIT_INTACT: {
        uint64_t cost = job->maintenance.scrub_bytes / SCRUB_BYTES_PER_INTERVAL + job->maintenance.scrub_object_count;
        archiver->scrub_at_ms = now_ms + MIN(archiver_intervals_ms(archiver, cost), SCRUB_PERIOD_MS_MAX);
        archiver->intact_backup = MAX(archiver->intact_backup, backup->first_file);
        archiver->broken_backup = 0;
        break;
    }
    case AUDIT_LISTED:
        break;
    }

    /* On the writing archiver, a successful audit counts as the periodic read-back of the newest change file. On a
       standby archiver it doesn't: there, the read-back must also pick up the files that the writing archiver has
       added, and an audit doesn't do that. */
    if (job->maintenance.is_writer)
        archiver->read_back_ms = MAX(archiver->read_back_ms, archiver->maintenance_slot.started_ms);
    archiver->status.size_bytes = job->maintenance.size_bytes;
    if (!job->maintenance.is_writer) return;
    if (job->maintenance.missing_count > archiver->missing_count) {
        logger_warn(archiver->logger, "older archive files are missing", "count=%" PRIu64,
                    job->maintenance.missing_count);
    }
    archiver->missing_count = job->maintenance.missing_count;
    archiver->boundary = job->maintenance.boundary;
    archiver->may_expire = true;
}

static void finish_maintenance(struct archiver *archiver)
{
    struct job_slot *slot = &archiver->maintenance_slot;
    const struct archive_job *job = &slot->job;
    uint64_t now_ms = archiver->now.monotonic_ms, period_ms = archiver_intervals_ms(archiver, AUDIT_INTERVALS);
    if (slot->generation != archiver->generation || archiver->status.state == ARCHIVER_OPENING) return;

    /* Operators often withhold the permission to delete objects, so a permanent error in maintenance isn't fatal. */
    if (job->error != ERR_OK) {
        archiver_record_failure(archiver, &slot->retry, AUDIT_PERIOD_MS_MAX / 10,
                                "archive maintenance failed; retrying", job->error, job->archive->text);
    } else {
        archiver_reset_retry(&slot->retry);
        slot->retry.at_ms = now_ms + RETRY_PAUSE_MS;
    }
    uint64_t scaled_ms = period_ms + period_ms * job->maintenance.object_count / AUDIT_OBJECTS_PER_PERIOD;
    period_ms = MIN(scaled_ms, AUDIT_PERIOD_MS_MAX);
    if (job->maintenance.frees_space) period_ms = MIN(period_ms, RETRY_PAUSE_MS_MAX + period_ms / 10);
    bool is_unfinished = job->maintenance.has_more_work || job->maintenance.audit == AUDIT_INCONCLUSIVE ||
                         job->maintenance.audit == AUDIT_UNREADABLE;
    archiver->audit_at_ms = MIN(archiver->audit_at_ms, is_unfinished ? 0 : now_ms + period_ms);
    handle_audit_result(archiver, job);
}

static bool reap_job(struct job_slot *slot)
{
    if (!slot->is_running || !slot->job.is_done) return false;
    slot->is_running = false;
    return true;
}

void archiver_reap_jobs(struct archiver *archiver)
{
    if (reap_job(&archiver->maintenance_slot)) finish_maintenance(archiver);
    if (reap_job(&archiver->backup_slot)) finish_base_backup(archiver);
    discard_outdated_backup(archiver);
}
