#include "backup/archive/archiver.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "backup/archive/jobs.h"
#include "base/mem.h"

#define RETRY_PAUSE_MS 200u
#define RETRY_PAUSE_MS_MAX 2000u
/* Further consecutive rescans, with no file read back in between, count as failures. */
#define REOPENS_MAX 4u
/* A change file is written early once this many bytes of changes are buffered. */
#define EARLY_WRITE_BYTES (16u << 20)
/* Another archiver's next file is overdue this long after its announced time. */
#define OVERDUE_MS 2000u
/* A cluster that is this far ahead of its archive was restored with a revision bump, even if it doesn't report its log
   index. etcd's documentation suggests a bump of one billion. */
#define REVISION_BUMP_MIN 500000000u

/* If the wall clock shifts by more than this relative to the monotonic clock, it was stepped. */
#define CLOCK_STEP_MS ((int64_t)ARCHIVE_EXACT_MS)
#define CLOCK_WARNING_MS 3600000u
/* A longer gap between two clock readings may be a jump of both clocks, so it isn't counted as uptime. */
#define UPTIME_STEP_MS_MAX 60000u
/* A longer downtime is indistinguishable from a forward step of the clock. */
#define DOWNTIME_MS_MAX 300000u

/* These periods are multiples of --interval, so that a longer interval reduces all request rates. */
#define END_MARKER_INTERVALS 10u
#define AUDIT_INTERVALS 10u
#define READ_BACK_INTERVALS 15u
/* Audits and scrubs run less often on a larger archive, which keeps their traffic constant. */
#define AUDIT_OBJECTS_PER_PERIOD 250u
#define AUDIT_PERIOD_MS_MAX 300000u
/* If audits keep failing for this long, no revision is reported as safe. */
#define AUDIT_FAILURE_MS_MAX 10000u
#define SCRUB_BYTES_PER_INTERVAL 16384u
#define SCRUB_PERIOD_MS_MAX 86400000u

/* The pause after a base backup is a multiple of the backup's duration, so that frequent changes of users can't cause a
   constant load. */
#define BACKUP_PAUSE_MS_MIN 1000u
#define BACKUP_PAUSE_FACTOR 4u
#define JOB_RETRY_MS_MAX 60000u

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
        bool has_records, lists_backup, expires;
    } write;
    uint64_t changed_ms, end_marker_ms;

    struct job_slot backup_slot, maintenance_slot;
    bool has_backup; /* a finished base backup is waiting to be added to the catalog */
    uint64_t audit_at_ms, scrub_at_ms;
    uint64_t audit_failing_since_ms; /* 0 if the last audit was conclusive */
    bool may_expire;                 /* maintenance has found the archive intact */
    uint64_t boundary, missing_count;
};

static bool header_has_checksum(const struct change_header *head, const uint8_t *checksum)
{
    return memcmp(head->checksum, checksum, ARCHIVE_CHECKSUM_BYTES) == 0;
}

static bool archiver_wrote_head(const struct archiver *archiver)
{
    return archiver->write.head.number != 0 &&
           header_has_checksum(&archiver->archive->newest, archiver->write.head.checksum);
}

static uint64_t archiver_intervals_ms(const struct archiver *archiver, uint64_t count)
{
    return count * archiver->options->interval_ms;
}

/* ---- time ---- */

static void archiver_read_clocks(struct archiver *archiver)
{
    struct archiver_clocks before = archiver->now, now = archiver->now = archiver->port->read_clocks(archiver->port);
    int64_t offset_ms = (int64_t)now.wall_ms - (int64_t)now.monotonic_ms;
    int64_t step_ms = offset_ms - ((int64_t)before.wall_ms - (int64_t)before.monotonic_ms);
    if (before.monotonic_ms != 0 && llabs(step_ms) > CLOCK_STEP_MS) {
        logger_warn(archiver->logger, "the clock was stepped; nothing expires because of that", "seconds=%+" PRId64,
                    step_ms / 1000);
        archiver->has_clock_step =
            archiver->status.state == ARCHIVER_WRITING || archiver->status.state == ARCHIVER_VERIFYING;
    } else if (before.monotonic_ms != 0 && now.monotonic_ms - before.monotonic_ms <= UPTIME_STEP_MS_MAX) {
        archiver->uptime_ms += now.monotonic_ms - before.monotonic_ms;
    }
    if (archiver->has_clock_step || offset_ms == archiver->clock_offset_ms) return;
    archiver->clock_offset_ms = offset_ms;
    archiver->port->set_clock_offset(archiver->port, offset_ms);
}

/* Returns the archive's uptime (see struct change_header). Time before this process saw the head isn't counted. */
static uint64_t archiver_archive_uptime_ms(const struct archiver *archiver)
{
    return archiver->archive->newest.uptime_ms + (archiver->uptime_ms - archiver->head_seen_uptime_ms);
}

/* Drops the feed's buffered records, applies the current clock offset, and restarts the feed in `mode`. */
static void archiver_reset_feed(struct archiver *archiver, enum feed_mode mode, const struct archive_position *position)
{
    archiver->port->reset_feed(archiver->port, FEED_IDLE, NULL);
    archiver->has_clock_step = false;
    archiver->clock_offset_ms = (int64_t)archiver->now.wall_ms - (int64_t)archiver->now.monotonic_ms;
    archiver->port->set_clock_offset(archiver->port, archiver->clock_offset_ms);
    if (mode != FEED_IDLE) archiver->port->reset_feed(archiver->port, mode, position);
}

/* ---- failures ---- */

static void archiver_clear_safe_point(struct archiver *archiver, enum backup_report_kind safety)
{
    struct archiver_status *status = &archiver->status;
    if (status->safety != BACKUP_REPORT_UNRESTORABLE) status->safety = safety;
    status->safe_revision = status->safe_timeline = status->backup_ms = 0;
    status->safe_monotonic_ms = 0;
}

__attribute__((format(printf, 2, 3))) static void archiver_fail(struct archiver *archiver, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(archiver->status.problem, sizeof archiver->status.problem, format, arguments);
    va_end(arguments);
    archiver->status.state = ARCHIVER_FAILED;
    archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
}

static bool is_permanent_target_error(enum error error)
{
    return error == ERR_CONFIG || error == ERR_NO_PERMISSION || error == ERR_BAD_VERSION;
}

static void archiver_record_failure(struct archiver *archiver, struct retry *retry, uint64_t pause_ms_max,
                                    const char *event, enum error error, const char *text)
{
    uint64_t now_ms = archiver->now.monotonic_ms;
    archiver->status.error_count++;
    logger_warn(archiver->logger, event, "reason=\"%s\"", text);
    retry->pause_ms = MIN(retry->error == ERR_OK ? RETRY_PAUSE_MS : 2 * retry->pause_ms, pause_ms_max);
    retry->at_ms = now_ms + retry->pause_ms;
    retry->error = error;
    snprintf(retry->text, sizeof retry->text, "%s", text);
    if (!is_permanent_target_error(error)) retry->permanent_since_ms = 0;
    if (is_permanent_target_error(error) && retry->permanent_since_ms == 0) retry->permanent_since_ms = now_ms;
}

static void fail_if_permanent(struct archiver *archiver, const struct retry *retry)
{
    uint64_t since_ms = retry->permanent_since_ms;
    if (since_ms != 0 && archiver->now.monotonic_ms - since_ms >= ARCHIVER_PERMANENT_ERROR_MS) {
        archiver_fail(archiver, "%s", retry->text);
    }
}

static void archiver_record_target_failure(struct archiver *archiver, const char *event, enum error error)
{
    archiver_read_clocks(archiver);
    archiver_record_failure(archiver, &archiver->retry, RETRY_PAUSE_MS_MAX, event, error, archiver->archive->text);
    fail_if_permanent(archiver, &archiver->retry);
}

static void archiver_reset_retry(struct retry *retry)
{
    retry->error = ERR_OK;
    retry->permanent_since_ms = 0;
}

/* After an outage, the safe point may depend on a successful audit, so the audit's backoff is canceled. */
static void archiver_record_target_success(struct archiver *archiver)
{
    if (archiver->retry.error != ERR_OK) archiver->maintenance_slot.retry.at_ms = 0;
    archiver_reset_retry(&archiver->retry);
}

/* ---- the safe point ---- */

/* Returns true if the position includes this revision and this version of the users. */
static bool position_covers(const struct archive_position *position, uint64_t revision, uint64_t users)
{
    return position->revision >= revision && (position->users == users || users == 0);
}

/* Stores the feed's latest probe, unless the previous one is less than `spacing_ms` older. */
static void archiver_record_probe(struct archiver *archiver, const struct feed_status *feed, uint64_t spacing_ms)
{
    if (feed->state == FEED_OTHER_HISTORY) return;
    struct cluster_probe probe = {feed->cluster.monotonic_ms, feed->cluster.id, feed->cluster.revision};
    struct cluster_probe *last = &archiver->probes[(archiver->probe_count - 1) % PROBES_MAX];
    if (probe.monotonic_ms > last->monotonic_ms && probe.revision < last->revision) {
        /* The cluster was restored or wiped, and may reach the verified revision again with other changes. */
        archiver->verified = (struct change_header){0};
        memset(archiver->probes, 0, sizeof archiver->probes);
        *last = probe;
    } else if (last->cluster_id == probe.cluster_id && last->revision == probe.revision) {
        *last = probe;
    } else if (probe.monotonic_ms >= last->monotonic_ms + spacing_ms) {
        archiver->probes[archiver->probe_count++ % PROBES_MAX] = probe;
    }
}

/* Records that the cluster has confirmed the head. The head's age is derived from this process's probes, since its
   timestamps may come from another clock. */
static void archiver_mark_verified(struct archiver *archiver)
{
    const struct archive_position *position = &archiver->archive->newest.position;
    archiver->verified = archiver->archive->newest;
    archiver->complete_ms = 0;
    for (const struct cluster_probe *probe = archiver->probes; probe < archiver->probes + PROBES_MAX; probe++) {
        if (probe->cluster_id == position->cluster_id && probe->revision <= position->revision)
            archiver->complete_ms = MAX(archiver->complete_ms, probe->monotonic_ms);
    }
}

static void archiver_update_safe_point(struct archiver *archiver, const struct feed_status *feed)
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

    /* While the cluster is idle, each probe advances the safe time. */
    int64_t safe_ms = (int64_t)archiver->complete_ms;
    bool is_current = feed->cluster.id == verified->position.cluster_id &&
                      feed->cluster.revision == verified->position.revision &&
                      position_covers(&verified->position, feed->cluster.revision, feed->cluster.users);
    uint64_t trusted_until_ms =
        archiver->read_back_ms + archiver_intervals_ms(archiver, READ_BACK_INTERVALS + ARCHIVER_STANDBY_INTERVALS);
    if (is_current) safe_ms = MAX(safe_ms, (int64_t)MIN(feed->cluster.monotonic_ms, trusted_until_ms));
    if (safe_ms == 0) return;

    if (status->safe_timeline != verified->timeline || safe_ms > status->safe_monotonic_ms)
        status->safe_monotonic_ms = safe_ms;
    status->safety = BACKUP_REPORT_SAFE;
    status->safe_revision = verified->position.revision;
    status->safe_timeline = verified->timeline;
    status->backup_ms = backup->finished_ms;
}

static void archiver_update_problem(struct archiver *archiver)
{
    char *problem = archiver->status.problem;
    const struct retry *retries[] = {&archiver->retry, &archiver->reopen_retry, &archiver->backup_slot.retry,
                                     &archiver->maintenance_slot.retry};
    for (size_t i = 0; i < ARRAY_COUNT(retries); i++) {
        /* An isolated failure is only logged, and shouldn't raise an alert. */
        if (retries[i]->error == ERR_OK || retries[i]->pause_ms < RETRY_PAUSE_MS_MAX) continue;
        snprintf(problem, ERROR_TEXT_BYTES, "%s", retries[i]->text);
        return;
    }

    const char *text = "";
    if (archiver->archive->catalog.count == CATALOG_BACKUPS_MAX) {
        text = "the catalog is full, so no full copy is made; release old timelines with --expire-timeline, or lower "
               "--keep";
    } else if (archiver->missing_count > 0) {
        text = "older files are missing; `coracle archive check` lists what can still be restored";
    } else if (archiver->now.monotonic_ms < archiver->clock_warning_until_ms) {
        text = "its clock was stepped within the last hour, or is behind the archive's times; check it. Nothing "
               "expires because of that";
    }
    snprintf(problem, ERROR_TEXT_BYTES, "%s", text);
}

/* ---- scheduling jobs ---- */

static bool archiver_needs_base_backup(const struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct base_backup *backup = catalog_newest(&archive->catalog);
    if (archive->catalog.count == CATALOG_BACKUPS_MAX) return false;
    if (backup == NULL || backup->chain != archive->newest.chain || backup->first_file == archiver->broken_backup)
        return true;

    uint64_t uptime_ms = archiver_archive_uptime_ms(archiver),
             age_ms = uptime_ms - MIN(uptime_ms, backup->listed_uptime_ms);
    return age_ms >= retention_backup_spacing_ms(&archiver->options->retention, &archive->catalog) &&
           (backup->users != archive->newest.position.users || age_ms >= archiver->options->copy_interval_ms);
}

static void start_job(struct archiver *archiver, struct job_slot *slot)
{
    struct archive_job *job = &slot->job;
    job->identity = archiver->archive->identity;
    job->head = archiver->archive->newest;
    catalog_assign(&job->catalog, &archiver->archive->catalog);
    job->clock_offset_ms = archiver->clock_offset_ms;
    job->is_done = false;
    slot->generation = archiver->generation;
    slot->started_ms = archiver->now.monotonic_ms;
    slot->is_running = archiver->port->start_job(archiver->port, job);
    if (!slot->is_running) {
        archiver_record_failure(archiver, &slot->retry, JOB_RETRY_MS_MAX, "a background job can't be started",
                                ERR_OVERLOADED,
                                "the system refuses a thread; raise TasksMax= or the container's limit of pids");
    }
}

static void archiver_start_due_jobs(struct archiver *archiver)
{
    uint64_t now_ms = archiver->now.monotonic_ms;
    const struct archive *archive = archiver->archive;
    bool is_writing = archiver->status.state == ARCHIVER_WRITING;
    if (archiver->status.state == ARCHIVER_OPENING || archive->newest.number == 0 || archiver->is_stopping) return;

    struct job_slot *backup_slot = &archiver->backup_slot, *maintenance_slot = &archiver->maintenance_slot;
    if (is_writing && archiver->status.is_writer && !archiver->begins_chain && !archiver->has_clock_step &&
        !backup_slot->is_running && !archiver->has_backup && now_ms >= backup_slot->retry.at_ms &&
        archiver_needs_base_backup(archiver)) {
        start_job(archiver, backup_slot);
    }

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
    /* Only an archiver that has written every file since a base backup started may add that backup to the catalog. */
    bool has_pending_backup = backup_slot->is_running || archiver->has_backup;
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
    uint64_t now_ms = archiver->now.monotonic_ms;
    if (slot->job.error == ERR_OK) {
        archiver_reset_retry(&slot->retry);
        archiver->has_backup = slot->generation == archiver->generation;
        slot->retry.at_ms = 0;
    } else {
        archiver_record_failure(archiver, &slot->retry, JOB_RETRY_MS_MAX, "a full copy failed, and is tried again",
                                slot->job.error, slot->job.archive->text);
        fail_if_permanent(archiver, &slot->retry);
        if (slot->job.error == ERR_NO_SPACE) archiver->audit_at_ms = 0;
    }
    slot->retry.at_ms =
        MAX(slot->retry.at_ms,
            now_ms + BACKUP_PAUSE_MS_MIN + BACKUP_PAUSE_FACTOR * MIN(now_ms - slot->started_ms, JOB_RETRY_MS_MAX));
}

static void archiver_reopen(struct archiver *archiver)
{
    archiver->status.state = ARCHIVER_OPENING;
    buffer_free(&archiver->write.pack);
    archiver_reset_feed(archiver, FEED_IDLE, NULL);
    if (++archiver->reopen_count <= REOPENS_MAX) return;

    snprintf(archiver->archive->text, ERROR_TEXT_BYTES,
             "%.200s doesn't show what is written to it, or rejects the names of removed files; "
             "give the archiver a new target",
             archiver->options->location);
    archiver_record_failure(archiver, &archiver->reopen_retry, JOB_RETRY_MS_MAX, "changes can't be written, and wait",
                            ERR_IO, archiver->archive->text);
    archiver->retry.at_ms = archiver->reopen_retry.at_ms;
}

static void handle_audit_result(struct archiver *archiver, const struct archive_job *job)
{
    const struct base_backup *backup = catalog_newest(&job->catalog);
    uint64_t now_ms = archiver->now.monotonic_ms;
    enum audit_result audit = job->maintenance.audit;

    /* A restore would fail like the audit did, even if new files can still be written. */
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
            logger_warn(archiver->logger, "the archive can't be restored as it is; a new full copy is needed",
                        "reason=\"%s\"", job->archive->text);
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

    /* An audit doesn't update the head, so it replaces the periodic read-back only for the writer. */
    if (job->maintenance.is_writer)
        archiver->read_back_ms = MAX(archiver->read_back_ms, archiver->maintenance_slot.started_ms);
    archiver->status.size_bytes = job->maintenance.size_bytes;
    if (!job->maintenance.is_writer) return;
    if (job->maintenance.missing_count > archiver->missing_count) {
        logger_warn(archiver->logger, "older files are missing", "count=%" PRIu64, job->maintenance.missing_count);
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

    /* Credentials without delete permission are a common precaution, so a permanent error here isn't fatal. */
    if (job->error != ERR_OK) {
        archiver_record_failure(archiver, &slot->retry, AUDIT_PERIOD_MS_MAX / 10,
                                "the archive's maintenance failed, and is tried again", job->error, job->archive->text);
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

/* ---- opening and verifying ---- */

static void record_new_head(struct archiver *archiver)
{
    archiver_read_clocks(archiver);
    bool is_own = archiver_wrote_head(archiver);
    archiver->head_seen_ms = is_own ? archiver->write.built_ms : archiver->now.monotonic_ms;
    archiver->head_seen_uptime_ms = is_own ? archiver->write.built_uptime_ms : archiver->uptime_ms;
    archiver->due_since_ms = archiver->now.monotonic_ms;
}

static void begin_chain(struct archiver *archiver, enum chain_cause cause)
{
    const struct change_header *head = &archiver->archive->newest;
    struct archive_position position = cause == CHAIN_OTHER_CLUSTER ? (struct archive_position){0} : head->position;
    logger_line(archiver->logger, cause == CHAIN_FIRST ? LOGGER_LEVEL_INFO : LOGGER_LEVEL_WARN,
                "the archive restarts with a full copy", "reason=\"%s\"", chain_cause_text(cause));
    archiver->status.state = ARCHIVER_WRITING;
    archiver->begins_chain = true;
    archiver->cause = cause;
    if (cause == CHAIN_CLOCK) archiver->clock_warning_until_ms = archiver->now.monotonic_ms + CLOCK_WARNING_MS;
    archiver->backup_slot.retry.at_ms = 0;

    position.complete_until_ms = position.cutoff_ms = 0;
    bool skips = cause == CHAIN_FIRST || cause == CHAIN_COMPACTED || cause == CHAIN_OTHER_CLUSTER;
    archiver_reset_feed(archiver, skips ? FEED_SKIP : FEED_RESUME, &position);
}

static void enter_verifying(struct archiver *archiver, bool takes_over)
{
    archiver->status.state = ARCHIVER_VERIFYING;
    archiver->takes_over = takes_over;
    archiver_reset_feed(archiver, FEED_RESUME, &archiver->archive->newest.position);
}

static void enter_standby(struct archiver *archiver)
{
    logger_info(archiver->logger, "another archiver writes; standing by", "target=%s", archiver->options->location);
    archiver->status.is_writer = archiver->has_backup = archiver->may_expire = false;
    archiver->missing_count = 0;
    archiver->backup_slot.generation = 0; /* discard a base backup that is in progress */
    archiver_reset_retry(&archiver->backup_slot.retry);
    buffer_free(&archiver->write.pack);
    enter_verifying(archiver, false);
}

/* Called once the file that was built last has been read back as the head. */
static void record_written_file(struct archiver *archiver)
{
    const struct change_header *head = &archiver->write.head;
    const struct base_backup *backup = catalog_newest(&archiver->archive->catalog);
    if (!archiver->status.is_writer) {
        logger_info(archiver->logger, "writing the archive", "timeline=%" PRIu64 " file=%" PRIu64 " revision=%" PRIu64,
                    head->timeline, head->number, head->position.revision);
    }
    if (archiver->write.lists_backup) {
        logger_info(archiver->logger, "made a full copy", "revision=%" PRIu64 " bytes=%" PRIu64, backup->revision,
                    backup->size_bytes);
    }
    if (!archiver->status.is_writer || archiver->write.lists_backup || archiver->write.expires)
        archiver->audit_at_ms = 0;
    archiver->status.size_bytes += archiver->write.pack.size;
    archiver->status.is_writer = true;
    archiver->write.lists_backup = archiver->write.expires = archiver->begins_chain = false;
    buffer_free(&archiver->write.pack);
}

static bool is_clock_behind_head(const struct archiver *archiver)
{
    return archiver->now.wall_ms + ARCHIVE_UNOBSERVED_MS_MAX < archiver->archive->newest.position.cutoff_ms;
}

static bool is_clock_far_after_head(const struct archiver *archiver)
{
    const struct change_header *head = &archiver->archive->newest;
    return archiver->now.wall_ms > head->position.cutoff_ms + head->heartbeat_ms + DOWNTIME_MS_MAX;
}

/* A starting archiver usually takes over at once, since its predecessor may have crashed. But if its clock is wrong, it
   would spoil the timestamps of an active archiver. So if its clock disagrees with the head, it starts as a standby,
   unless the wait could be long. */
static bool takes_over_at_once(const struct archiver *archiver)
{
    const struct change_header *head = &archiver->archive->newest;
    return head->is_last || head->interval_ms > ARCHIVE_HEARTBEAT_MS ||
           !(is_clock_behind_head(archiver) || is_clock_far_after_head(archiver));
}

static void step_opening(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    const struct change_header before = archiver->verified;
    const struct retention *retention = &archiver->options->retention;
    uint64_t started_ms = archiver->now.monotonic_ms;
    archiver->intact_backup = archiver->broken_backup = archiver->boundary = 0;
    archiver->has_backup = archiver->may_expire = archiver->begins_chain = false;
    archiver_clear_safe_point(archiver, BACKUP_REPORT_VERIFYING);

    enum error error = archive_scan(archive);
    if (error == ERR_CORRUPT_FILE) error = ERR_CONFIG;
    if (error != ERR_OK) {
        archive->newest.number = 0;
        if (archiver->generation == 0 && is_permanent_target_error(error)) {
            archiver_fail(archiver, "%s", archive->text);
        } else {
            archiver_record_target_failure(archiver, "the archive can't be read", error);
        }
        return;
    }
    if (retention->released_timeline >= MAX(MAX(archive->newest.timeline, 1), archiver->options->new_timeline) &&
        archiver->generation == 0) {
        archiver_fail(archiver,
                      "--expire-timeline=%" PRIu64
                      " must name a timeline that has ended; `coracle archive check` lists them",
                      retention->released_timeline);
        return;
    }

    archiver_record_target_success(archiver);
    record_new_head(archiver);
    archiver->read_back_ms = started_ms;
    archiver->audit_at_ms = archiver->maintenance_slot.retry.at_ms = 0;
    archiver->verified = (struct change_header){0};
    bool is_same = before.archive_id == 0 || before.archive_id == archive->identity.archive_id;
    if (!is_same || archive->newest.number < before.number) {
        archiver->status.error_count++;
        logger_warn(archiver->logger,
                    "files that were in the archive are gone; the target was emptied, replaced or mounted over",
                    "target=%s", archiver->options->location);
        archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
    }

    bool is_first = archiver->generation++ == 0;
    if (archive->newest.number == 0) {
        begin_chain(archiver, CHAIN_FIRST);
    } else if (archiver_wrote_head(archiver)) {
        record_written_file(archiver);
        enter_verifying(archiver, true);
    } else if (is_first || !is_same || archive->newest.number <= before.number) {
        archiver->status.is_writer = false;
        enter_verifying(archiver, !is_first || takes_over_at_once(archiver));
    } else {
        enter_standby(archiver);
    }
}

/* Reads the change files that were added since the head. Returns false after a failure, or if a rescan is needed. */
static bool follow_archive(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    uint64_t number = archive->newest.number, started_ms = archiver->now.monotonic_ms;
    enum error error = archive_follow(archive);
    if (archive->newest.number != number) record_new_head(archiver);
    if (error == ERR_OK) {
        archiver->read_back_ms = started_ms;
        archiver->reopen_count = 0;
        archiver_reset_retry(&archiver->reopen_retry);
    } else if (error == ERR_PRECONDITION) {
        archiver_reopen(archiver);
    } else {
        archiver_record_target_failure(archiver, "the archive can't be read", error);
    }
    return error == ERR_OK;
}

static void enter_writing(struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct change_header *head = &archive->newest;
    archiver->status.state = ARCHIVER_WRITING;
    archiver->begins_chain = false;
    if (archive->last_number != head->number) {
        begin_chain(archiver, CHAIN_CORRUPTION);
    } else if (is_clock_behind_head(archiver) || archiver->has_clock_step) {
        begin_chain(archiver, CHAIN_CLOCK);
    } else if (is_clock_far_after_head(archiver)) {
        begin_chain(archiver, CHAIN_DOWNTIME);
    }
}

static void step_verifying(struct archiver *archiver, const struct feed_status *feed)
{
    const struct change_header *head = &archiver->archive->newest;
    if (feed->state == FEED_COMPACTED || feed->state == FEED_OTHER_HISTORY) archiver->status.state = ARCHIVER_DIVERGED;
    if (feed->state != FEED_FOLLOWING) return;

    archiver_mark_verified(archiver);
    archiver->verified_ms = archiver->now.monotonic_ms;
    if (archiver->options->new_timeline > head->timeline && !archiver->has_unused_timeline) {
        archiver->has_unused_timeline = true;
        logger_warn(archiver->logger, "--new-timeline is ignored, since the archive is this cluster's; remove the flag",
                    "timeline=%" PRIu64, head->timeline);
    }
    if (archiver->takes_over) {
        enter_writing(archiver);
    } else {
        archiver->status.state = ARCHIVER_STANDBY;
        archiver_reset_feed(archiver, FEED_IDLE, NULL);
    }
}

static void reject_cluster(struct archiver *archiver, const struct feed_status *feed, bool is_being_written)
{
    const struct change_header *head = &archiver->archive->newest;
    char other[80] = "which was restored or wiped since";
    if (feed->cluster.id != head->position.cluster_id)
        snprintf(other, sizeof other, "but the endpoints are cluster %016" PRIx64, feed->cluster.id);
    if (is_being_written) {
        archiver_fail(archiver,
                      "%.200s is being written by an archiver of another cluster (%016" PRIx64
                      "); give this cluster a target of its own, or stop that archiver first",
                      archiver->options->location, head->position.cluster_id);
    } else {
        archiver_fail(archiver,
                      "%.200s is the archive of cluster %016" PRIx64
                      ", %s. Give this cluster a target of its own. If it replaces that "
                      "cluster for good, continue the archive with --new-timeline=%" PRIu64
                      "; the old timeline stays restorable",
                      archiver->options->location, head->position.cluster_id, other, head->timeline + 1);
    }
}

/* `etcdutl snapshot restore --bump-revision --mark-compacted` keeps the cluster id, and resembles a compaction. The
   difference is that the restored cluster's log is too short to have produced the missing revisions. */
static bool is_revision_bump(const struct archiver *archiver, const struct feed_status *feed)
{
    const struct archive_position *position = &archiver->archive->newest.position;
    uint64_t missed = feed->cluster.revision - MIN(feed->cluster.revision, position->revision);
    return feed->log_start_revision > position->revision || missed >= REVISION_BUMP_MIN;
}

/* Two live clusters may have the same id. So even after a compaction, a new chain starts only if no other archiver is
   continuing the archive. */
static void step_diverged(struct archiver *archiver, const struct feed_status *feed)
{
    const struct change_header *head = &archiver->archive->newest;
    uint64_t number = head->number, timeline = head->timeline, now_ms = archiver->now.monotonic_ms;
    bool is_other = feed->state == FEED_OTHER_HISTORY || is_revision_bump(archiver, feed);
    archiver->verified = (struct change_header){0};
    if (feed->awaits_log_start || !follow_archive(archiver)) return;
    archiver_record_target_success(archiver);

    bool is_allowed = !is_other || (archiver->options->new_timeline == timeline + 1 && !archiver->has_unused_timeline);
    bool is_idle = head->is_last || archiver_wrote_head(archiver) ||
                   now_ms >= archiver->head_seen_ms + head->heartbeat_ms + OVERDUE_MS;
    if (head->number != number) {
        bool may_fit = !is_other || head->timeline != timeline || head->is_last;
        if (may_fit) {
            enter_standby(archiver);
        } else {
            reject_cluster(archiver, feed, true);
        }
    } else if (!is_allowed) {
        reject_cluster(archiver, feed, false);
    } else if (is_idle) {
        begin_chain(archiver, is_other ? CHAIN_OTHER_CLUSTER : CHAIN_COMPACTED);
    } else {
        if (now_ms < archiver->head_seen_ms + head->interval_ms) {
            logger_info(archiver->logger, "waiting to see whether another archiver still writes", "seconds=%" PRIu64,
                        (head->heartbeat_ms + OVERDUE_MS) / 1000);
        }
        archiver->retry.at_ms = now_ms + head->interval_ms;
    }
}

/* ---- standby ---- */

static void step_standby(struct archiver *archiver, const struct feed_status *feed)
{
    const struct archive *archive = archiver->archive;
    const struct change_header *head = &archive->newest;
    uint64_t now_ms = archiver->now.monotonic_ms,
             period_ms = archiver_intervals_ms(archiver, ARCHIVER_STANDBY_INTERVALS);
    bool is_write_due = head->is_last || feed->cluster.id != head->position.cluster_id ||
                        feed->cluster.revision != head->position.revision ||
                        !position_covers(&head->position, feed->cluster.revision, feed->cluster.users) ||
                        archiver_needs_base_backup(archiver) || archive->last_number != head->number ||
                        now_ms - archiver->head_seen_ms > head->heartbeat_ms;
    if (!is_write_due) archiver->due_since_ms = now_ms;
    if (now_ms - archiver->read_back_ms < (is_write_due ? head->interval_ms : period_ms) || !follow_archive(archiver))
        return;
    archiver_record_target_success(archiver);

    bool sees_cluster = feed->cluster.monotonic_ms + OVERDUE_MS > now_ms;
    if (sees_cluster && (head->is_last || now_ms >= archiver->due_since_ms + head->interval_ms + OVERDUE_MS)) {
        enter_verifying(archiver, true);
    } else if (archiver->verified.number != head->number && now_ms - archiver->verified_ms >= period_ms) {
        enter_verifying(archiver, false);
    }
}

/* ---- writing ---- */

/* Returns true a tenth of an interval before the duration has elapsed, which leaves time for the write. */
static bool is_almost_elapsed(const struct archiver *archiver, uint64_t since_ms, uint64_t duration_ms)
{
    return archiver->now.monotonic_ms - since_ms + archiver->options->interval_ms / 10 >= duration_ms;
}

static bool must_end_chain(const struct archiver *archiver, const struct feed_status *feed)
{
    return feed->state == FEED_COMPACTED || feed->state == FEED_OTHER_HISTORY || archiver->has_clock_step;
}

static bool is_file_due(const struct archiver *archiver, const struct feed_status *feed)
{
    const struct change_header *head = &archiver->archive->newest;
    const struct archive_position *position = &feed->position;
    if (archiver->begins_chain) return feed->state == FEED_FOLLOWING && !archiver->has_clock_step;

    bool has_changes = !position_covers(&head->position, position->revision, position->users);
    bool has_progress = has_changes || position->complete_until_ms > head->position.complete_until_ms;
    if (must_end_chain(archiver, feed))
        return has_progress || (feed->state == FEED_OTHER_HISTORY && archiver->status.is_writer && !head->is_last);
    if (archiver->is_stopping) return archiver->status.is_writer && !head->is_last;
    if (archiver->has_backup && position->revision >= archiver->backup_slot.job.backup.revision) return true;
    /* An archiver that can't reach the cluster writes nothing, so that a standby takes over. */
    if (!has_progress) return false;
    if (!archiver->status.is_writer || feed->record_bytes >= EARLY_WRITE_BYTES) return true;

    /* During a base backup, regular files show standbys that this archiver is active. */
    bool is_busy = has_changes || archiver->backup_slot.is_running;
    return is_almost_elapsed(archiver, archiver->head_seen_ms,
                             is_busy ? archiver->options->interval_ms : head->heartbeat_ms);
}

/* Adds the finished base backup to the catalog once the changes have reached its revision. Discards a backup that is
   outdated or doesn't fit. */
static bool add_backup_to_catalog(struct archiver *archiver, const struct change_header *head, struct catalog *catalog)
{
    if (!archiver->has_backup) return false;
    struct base_backup *backup = &archiver->backup_slot.job.backup;
    const struct base_backup *newest = catalog_newest(catalog);
    archiver->has_backup = backup->chain == head->chain && catalog->count < CATALOG_BACKUPS_MAX &&
                           (newest == NULL || newest->first_file < backup->first_file);
    if (!archiver->has_backup || head->position.revision < backup->revision) return false;

    backup->listed_ms = head->position.cutoff_ms;
    backup->listed_revision = head->position.revision;
    backup->listed_uptime_ms = head->uptime_ms;
    catalog_add(catalog, backup);
    return true;
}

static void build_change_file(struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct change_header *previous = &archive->newest;
    struct buffer records = {0}, content = {0};
    struct feed_status feed = archiver->port->read_feed(archiver->port, &records);
    archiver_record_probe(archiver, &feed, 0);
    archiver_read_clocks(archiver);
    uint64_t now_ms = archiver->now.monotonic_ms, interval_ms = archiver->options->interval_ms;
    if (records.size > 0 || archiver->has_backup || !archiver->status.is_writer) archiver->changed_ms = now_ms;

    struct change_header *head = &archiver->write.head;
    *head = (struct change_header){
        .number = archive->last_number + 1,
        .chain = archiver->begins_chain ? archive->last_number + 1 : previous->chain,
        .cause = archiver->begins_chain ? archiver->cause : previous->cause,
        .is_last = archiver->is_stopping || feed.state == FEED_OTHER_HISTORY,
        .revision_before = feed.revision_before,
        .position = feed.position,
        .archive_id = archive->identity.archive_id,
        .timeline = MAX(previous->timeline, 1) + (archiver->begins_chain && archiver->cause == CHAIN_OTHER_CLUSTER),
        .uptime_ms = archiver_archive_uptime_ms(archiver),
        .interval_ms = interval_ms,
        /* The heartbeat interval grows with the time since the last change. */
        .heartbeat_ms = MAX(interval_ms, MIN(now_ms - archiver->changed_ms, ARCHIVE_HEARTBEAT_MS)),
    };
    if (previous->number == archive->last_number) memcpy(head->previous, previous->checksum, sizeof head->previous);

    struct catalog catalog = {0};
    catalog_assign(&catalog, &archive->catalog);
    if (archiver->begins_chain) {
        catalog_end_chain(&catalog, previous->chain, MAX(previous->position.complete_until_ms, 1),
                          previous->position.revision, archiver->cause == CHAIN_CLOCK);
    }
    archiver->write.expires = archiver->may_expire && retention_apply(&archiver->options->retention, head->uptime_ms,
                                                                      archiver->boundary, &catalog);
    /* The snapshot may have come from a restored cluster with the same id. */
    if (feed.state == FEED_OTHER_HISTORY) archiver->has_backup = false;
    archiver->write.lists_backup = add_backup_to_catalog(archiver, head, &catalog);
    archiver->write.has_records = records.size > 0;
    archiver->write.built_ms = now_ms;
    archiver->write.built_uptime_ms = archiver->uptime_ms;

    /* Without a nonce, two archivers could build identical bytes, and each would conclude that it had won. */
    change_append_nonce(&records, archiver->port->random(archiver->port));
    change_file_encode(head, &catalog, buffer_bytes(&records), &content);
    buffer_free(&records);
    change_pack_encode(buffer_bytes(&content), &archiver->write.pack);
    buffer_free(&content);
    catalog_free(&catalog);
}

static enum error create_marker(struct archive *archive, const char *name, struct archive_marker marker)
{
    struct buffer content = {0};
    archive_marker_encode(&marker, &content);
    enum error error = target_create(archive->target, name, buffer_bytes(&content), archive->text);
    buffer_free(&content);
    return error;
}

/* Pins the target. Returns ERR_PRECONDITION if the head there isn't the one that was read last. */
static enum error pin_known_archive(struct archive *archive)
{
    enum error error = target_pin(archive->target, archive->text);
    if (error != ERR_OK) return error;
    if (archive->newest.number != 0) return archive_confirm(archive);

    uint64_t archive_id = archive->identity.archive_id;
    error = archive_scan(archive);
    if (error == ERR_OK && archive->newest.number == 0 && archive->identity.archive_id == archive_id) return ERR_OK;
    return ERR_PRECONDITION;
}

/* Writes the id marker: with a new id for a new archive or one from release 0.4, or with the known id if the marker was
   lost. */
static void create_identity(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    struct archive_marker identity = archive->identity;
    if (identity.archive_id == 0) {
        identity = (struct archive_marker){archiver->port->random(archiver->port) | 1, 0, archive->newest.number != 0};
    }
    enum error error = pin_known_archive(archive);
    if (error == ERR_OK && archive->id_marker == ID_MARKER_CORRUPT)
        error = target_remove(archive->target, ARCHIVE_ID_NAME, archive->text);
    if (error == ERR_OK) error = create_marker(archive, ARCHIVE_ID_NAME, identity);
    target_unpin(archive->target);

    if (error == ERR_OK) {
        archive->identity = identity;
        archive->id_marker = ID_MARKER_INTACT;
    } else if (error == ERR_EXISTS || error == ERR_PRECONDITION) {
        archiver_reopen(archiver);
    } else {
        archiver_record_target_failure(archiver, "changes can't be written, and wait", error);
    }
}

/* Writes an end marker if one is due, so that readers can detect removal of the newest files. A failure isn't fatal. */
static void write_end_marker(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    const struct change_header *head = &archiver->write.head;
    bool is_due =
        head->is_last ||
        archiver->now.monotonic_ms - archiver->end_marker_ms >= archiver_intervals_ms(archiver, END_MARKER_INTERVALS) ||
        head->heartbeat_ms >= archiver_intervals_ms(archiver, 2);
    if (!is_due) return;

    char name[TARGET_NAME_BYTES];
    archiver->end_marker_ms = archiver->now.monotonic_ms;
    archive_object_name(archive_object_of(OBJECT_END, head->number), name);
    enum error error = create_marker(archive, name, (struct archive_marker){head->archive_id, head->number, false});
    if (error == ERR_OK || error == ERR_EXISTS) return;
    archiver->status.error_count++;
    logger_warn(archiver->logger, "the end of the archive can't be marked", "reason=\"%s\"", archive->text);
}

/* A failed request may still have created the file. So every attempt sends the same bytes, and the read-back determines
   which archiver's file was stored. */
static void write_change_file(struct archiver *archiver)
{
    struct archive *archive = archiver->archive;
    char name[TARGET_NAME_BYTES];
    archive_object_name(archive_object_of(OBJECT_CHANGES, archiver->write.head.number), name);
    enum error error = pin_known_archive(archive);
    if (error == ERR_OK)
        error = target_create(archive->target, name, buffer_bytes(&archiver->write.pack), archive->text);
    if (error == ERR_OK) write_end_marker(archiver);
    target_unpin(archive->target);
    if (error == ERR_PRECONDITION) {
        archiver_reopen(archiver);
        return;
    }
    if (error != ERR_OK && error != ERR_EXISTS) {
        /* Run maintenance now: it frees space, and shows whether a restore would fail too. */
        if (error != ERR_NETWORK && archiver->retry.error != error) archiver->audit_at_ms = 0;
        archiver_record_target_failure(archiver, "changes can't be written, and wait", error);
        return;
    }

    if (!follow_archive(archiver)) return;
    if (archive->newest.number < archiver->write.head.number) {
        /* A listing may be temporarily stale. But if the file can't be read either, it is lost. */
        error = archive_read_object(archive, archive_object_of(OBJECT_CHANGES, archiver->write.head.number));
        bool is_lost = error == ERR_CORRUPT_FILE && archive->missing.kind != OBJECT_UNKNOWN;
        snprintf(archive->text, sizeof archive->text, "%.200s has accepted %s, but %s", archive->location, name,
                 is_lost ? "has no such file; remove whatever else has that name, or use a new target"
                         : "doesn't list it");
        archiver_record_target_failure(archiver, "changes can't be written, and wait", is_lost ? ERR_CONFIG : ERR_IO);
        return;
    }
    archiver_record_target_success(archiver);
    if (!archiver_wrote_head(archiver)) {
        enter_standby(archiver);
        return;
    }
    if (archiver->write.lists_backup) {
        archiver->intact_backup = archiver->backup_slot.job.backup.first_file;
        archiver->has_backup = false;
    }
    archiver_mark_verified(archiver);
    record_written_file(archiver);
}

static void step_writing(struct archiver *archiver, const struct feed_status *feed)
{
    const struct archive *archive = archiver->archive;
    if (archiver->write.pack.size == 0 && is_file_due(archiver, feed)) {
        if (archive_lacks_id_marker(archive)) create_identity(archiver);
        if (archive_lacks_id_marker(archive) || archiver->status.state != ARCHIVER_WRITING) return;
        build_change_file(archiver);
    }

    if (archiver->write.pack.size > 0) {
        write_change_file(archiver);
    } else if (archiver->is_stopping) {
        archiver->status.state = ARCHIVER_STOPPED;
    } else if (must_end_chain(archiver, feed) && archive->newest.number == 0) {
        begin_chain(archiver, CHAIN_FIRST);
    } else if (feed->state == FEED_COMPACTED || feed->state == FEED_OTHER_HISTORY) {
        archiver->status.state = ARCHIVER_DIVERGED;
    } else if (archiver->has_clock_step) {
        begin_chain(archiver, archiver->begins_chain ? archiver->cause : CHAIN_CLOCK);
    } else if (archive->newest.number != 0 && archiver->now.monotonic_ms - archiver->read_back_ms >=
                                                  archiver_intervals_ms(archiver, READ_BACK_INTERVALS)) {
        uint64_t number = archive->newest.number;
        if (!follow_archive(archiver)) return;
        archiver_record_target_success(archiver);
        if (archive->newest.number != number) enter_standby(archiver);
    }
}

/* ---- public functions ---- */

static bool archiver_has_exited(const struct archiver *archiver)
{
    return archiver->status.state == ARCHIVER_STOPPED || archiver->status.state == ARCHIVER_FAILED;
}

const struct archiver_status *archiver_step(struct archiver *archiver)
{
    struct archiver_status *status = &archiver->status;
    if (archiver_has_exited(archiver)) return status;
    archiver_read_clocks(archiver);
    if (reap_job(&archiver->maintenance_slot)) finish_maintenance(archiver);
    if (reap_job(&archiver->backup_slot)) finish_base_backup(archiver);
    /* Before it stops, a writer must find out whether its last file was stored. */
    bool has_work = status->state == ARCHIVER_WRITING || (status->is_writer && status->state != ARCHIVER_DIVERGED);
    if (archiver->is_stopping && !has_work && !archiver_has_exited(archiver)) status->state = ARCHIVER_STOPPED;

    struct feed_status feed = archiver->port->read_feed(archiver->port, NULL);
    archiver_record_probe(archiver, &feed, archiver->options->interval_ms / 2);
    if (archiver->now.monotonic_ms >= archiver->retry.at_ms) {
        switch (status->state) {
        case ARCHIVER_OPENING:
            step_opening(archiver);
            break;
        case ARCHIVER_VERIFYING:
            step_verifying(archiver, &feed);
            break;
        case ARCHIVER_DIVERGED:
            step_diverged(archiver, &feed);
            break;
        case ARCHIVER_WRITING:
            step_writing(archiver, &feed);
            break;
        case ARCHIVER_STANDBY:
            step_standby(archiver, &feed);
            break;
        case ARCHIVER_STOPPED:
        case ARCHIVER_FAILED:
            break;
        }
    }
    if (status->state == ARCHIVER_FAILED) return status;

    if (status->state == ARCHIVER_OPENING) {
        archiver_clear_safe_point(archiver, BACKUP_REPORT_VERIFYING);
    } else if (feed.state == FEED_OTHER_HISTORY) {
        archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
    } else {
        archiver_update_safe_point(archiver, &feed);
    }
    archiver_update_problem(archiver);
    if (!archiver_has_exited(archiver)) archiver_start_due_jobs(archiver);
    return status;
}

void archiver_stop(struct archiver *archiver)
{
    archiver->is_stopping = true;
}

static void log_archive_warning(void *logger, const char *text)
{
    logger_warn(logger, "the target has unexpected files", "reason=\"%s\"", text);
}

struct archiver *archiver_new(const struct archiver_options *options, struct archiver_targets targets,
                              struct archiver_port *port, struct logger *logger)
{
    struct archiver *archiver = mem_alloc_zero(sizeof *archiver);
    archiver->options = options;
    archiver->port = port;
    archiver->logger = logger;
    archiver->observer = (struct observer){.warn = log_archive_warning, .user = logger};
    archiver->archive = archive_new(options->location, targets.changes, &archiver->observer);
    archiver->status.safety = BACKUP_REPORT_VERIFYING;

    struct archive_job *jobs[] = {
        [JOB_BASE_BACKUP] = &archiver->backup_slot.job, [JOB_MAINTENANCE] = &archiver->maintenance_slot.job};
    for (enum job_kind kind = JOB_BASE_BACKUP; kind <= JOB_MAINTENANCE; kind++) {
        jobs[kind]->kind = kind;
        jobs[kind]->options = options;
        jobs[kind]->port = port;
        jobs[kind]->logger = logger;
        jobs[kind]->archive =
            archive_new(options->location, kind == JOB_BASE_BACKUP ? targets.backups : targets.maintenance, NULL);
    }
    return archiver;
}

void archiver_free(struct archiver *archiver)
{
    archive_close(archiver->archive);
    archive_close(archiver->backup_slot.job.archive);
    archive_close(archiver->maintenance_slot.job.archive);
    catalog_free(&archiver->backup_slot.job.catalog);
    catalog_free(&archiver->maintenance_slot.job.catalog);
    buffer_free(&archiver->write.pack);
    mem_free(archiver);
}
