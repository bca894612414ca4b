#include "backup/archive/archiver.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "backup/archive/archiver_monitor.h"
#include "base/mem.h"
#include "base/shell_word.h"

/* The background jobs prefetch less than a restore does, to save memory. */
#define JOB_READ_AHEAD_BYTES (4u << 20)
/* A change file that another archiver should have written counts as overdue once it is this late. */
#define OVERDUE_MS 2000u
/* A slow target delays a takeover by at most this long. */
#define SLOW_TARGET_MS_MAX 60000u
/* If the cluster is at least this many revisions ahead of its archive, assume that it was restored from a backup with
   --bump-revision. etcd's documentation suggests a bump of one billion. This heuristic works even if the cluster
   doesn't report its Raft log index. */
#define REVISION_BUMP_MIN 500000000u
#define CLOCK_WARNING_MS 3600000u
/* If no archiver ran for longer than this, the gap in the timestamps can't be distinguished from a forward step of the
   clock. */
#define DOWNTIME_MS_MAX 300000u
/* How long an archiver without a key waits for the cluster's record, which may show that the archive isn't a new one. */
#define RECORD_WAIT_MS 5000u

/* ---- an empty target ---- */

static void track_target_past(struct archiver *archiver, const struct feed_status *feed)
{
    if (feed->target_record == TARGET_RECORD_HAS_ARCHIVE) {
        archiver->target_past = PAST_ARCHIVE_RECORDED;
    } else if (archiver->target_past == PAST_ARCHIVE_RECORDED) {
        archiver->target_past = PAST_UNKNOWN; /* the operator has run `coracle archive forget` */
    } else if (archiver->archive->newest.number != 0) {
        archiver->target_past = PAST_ARCHIVE_SEEN;
    }
}

static void await_archive(struct archiver *archiver)
{
    char *text = archiver->archive->text, remedy[sizeof(struct shell_word) + 32] = "restart the archiver";
    if (archiver->target_past == PAST_ARCHIVE_RECORDED)
        snprintf(remedy, sizeof remedy, "run `coracle archive forget %s`",
                 shell_word_of(archiver->options->recorded_name).text);
    snprintf(text, ERROR_TEXT_BYTES,
             "the target had an archive, but is empty or missing; mount it, or put the files back. To start a new "
             "archive there, %.640s",
             remedy);

    archiver->status.awaits_archive = true;
    archiver->status.size_bytes = 0; /* or the next report would bring back a record that the operator has removed */
    archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
    archiver_record_target_failure(archiver, "waiting for the archive", ERR_IO);
}

/* Returns true if a new archive may begin in the target, which is empty or missing. Otherwise the archiver waits, or
   has failed. */
static bool may_begin_archive(struct archiver *archiver, const struct feed_status *feed)
{
    const struct archiver_options *options = archiver->options;
    if (archiver->target_past != PAST_UNKNOWN) {
        await_archive(archiver);
        return false;
    }

    bool has_record = feed->target_record != TARGET_RECORD_UNKNOWN;
    if (options->needs_key && (has_record || archiver->uptime_ms >= RECORD_WAIT_MS)) {
        archiver_fail(archiver,
                      "%.200s has no archive yet, and a new archive in S3 needs a key. Create one with `(umask 077; "
                      "openssl rand -hex 32 >archive.key)`, keep a copy elsewhere, and pass --key-file=archive.key. To "
                      "let everyone who can read the bucket read all data, pass --no-encryption",
                      options->location);
        return false;
    }
    if (!has_record) return false;

    struct archive *archive = archiver->archive;
    if (target_is_in_memory(archive->target)) {
        archiver_fail(archiver,
                      "%.200s is on tmpfs or ramfs, so a reboot would lose a new archive there. Choose a directory on "
                      "a disk, or mount one there. For a drill, try one in /var/tmp",
                      options->location);
        return false;
    }
    if (target_lacks_directory(archive->target) && target_create_directory(archive->target, archive->text) != ERR_OK) {
        archiver_fail(archiver, "%s", archive->text);
        return false;
    }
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
                "starting a new chain, which needs a base backup", "reason=\"%s\"", chain_cause_text(cause));
    archiver_state_change(&archiver->status.state, ARCHIVER_NEW_CHAIN);
    archiver->cause = cause;
    if (cause == CHAIN_CLOCK) archiver->clock_warning_until_ms = archiver->now.monotonic_ms + CLOCK_WARNING_MS;
    archiver->backup_slot.retry.at_ms = 0;

    position.complete_until_ms = position.cutoff_ms = 0;
    bool skips =
        cause == CHAIN_FIRST || cause == CHAIN_COMPACTED || cause == CHAIN_TOO_LARGE || cause == CHAIN_OTHER_CLUSTER;
    archiver_reset_feed(archiver, skips ? FEED_SKIP : FEED_RESUME, &position);
}

/* `state` is VERIFYING or TAKING_OVER. */
static void begin_verifying(struct archiver *archiver, enum archiver_state state)
{
    archiver_state_change(&archiver->status.state, state);
    archiver_reset_feed(archiver, FEED_RESUME, &archiver->archive->newest.position);
}

static void yield_to_other_archiver(struct archiver *archiver)
{
    logger_info(archiver->logger, "another archiver is writing; standing by", "target=%s", archiver->options->location);
    archiver->status.is_writer = archiver->has_backup = archiver->may_expire = false;
    archiver->missing_count = 0;
    archiver->backup_slot.generation = 0; /* discard a base backup that is in progress */

    /* A failed base backup is now the other archiver's problem. But the pause between attempts stays, or two archivers
       that fail in turn would request one snapshot after another. */
    archiver->backup_slot.retry =
        (struct retry){.at_ms = archiver->backup_slot.retry.at_ms, .pause_ms = archiver->backup_slot.retry.pause_ms};
    buffer_free(&archiver->write.pack);
    begin_verifying(archiver, ARCHIVER_VERIFYING);
}

/* Called when the change file that this archiver just wrote has been read back as the archive's newest file. */
static void record_written_file(struct archiver *archiver)
{
    const struct change_header *head = &archiver->write.head;
    const struct base_backup *backup = catalog_newest(&archiver->archive->catalog);
    if (!archiver->status.is_writer) {
        logger_info(archiver->logger, "writing the archive", "timeline=%" PRIu64 " file=%" PRIu64 " revision=%" PRIu64,
                    head->timeline, head->number, head->position.revision);
    }
    if (head->chain == head->number && (head->cause == CHAIN_COMPACTED || head->cause == CHAIN_TOO_LARGE)) {
        logger_warn(archiver->logger, "the archive has a gap; `coracle archive check` lists what can be restored",
                    "continues_at_revision=%" PRIu64 " reason=\"%s\"", head->revision_before,
                    chain_cause_text((enum chain_cause)head->cause));
    }
    if (archiver->write.lists_backup) {
        logger_info(archiver->logger, "base backup completed", "revision=%" PRIu64 " bytes=%" PRIu64, backup->revision,
                    backup->size_bytes);
    }
    if (!archiver->status.is_writer || archiver->write.lists_backup || archiver->write.expires)
        archiver->audit_at_ms = 0;
    archiver->status.size_bytes += archiver->write.pack.size;
    archiver->status.is_writer = true;
    archiver->write.lists_backup = archiver->write.expires = false;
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

/*
 * Returns true if a newly started archiver should write immediately instead of standing by. Usually it should, because
 * the previous archiver might have crashed.
 *
 * It stands by if its local clock disagrees with the timestamps of the newest change file. The local clock might be the
 * wrong one, so this archiver must not displace an active archiver. Even then, it writes immediately if the previous
 * archiver has stopped, or if that archiver's --interval is so long that waiting for an overdue file would be slow.
 */
static bool takes_over_at_once(const struct archiver *archiver)
{
    const struct change_header *head = &archiver->archive->newest;
    return head->is_last || head->interval_ms > ARCHIVE_HEARTBEAT_MS ||
           !(is_clock_behind_head(archiver) || is_clock_far_after_head(archiver));
}

/* Returns true if the target has an archive, or may get a new one. */
static bool scan_target(struct archiver *archiver, const struct feed_status *feed)
{
    /* Without the cluster's record, another scan of an empty target would decide nothing. */
    if (archiver->has_found_empty_target && feed->target_record == TARGET_RECORD_UNKNOWN)
        return may_begin_archive(archiver, feed);

    struct archive *archive = archiver->archive;
    enum error error = archive_scan(archive);
    if (error == ERR_CORRUPT_FILE) error = ERR_CONFIG;
    if (error != ERR_OK) archive->newest.number = 0;
    archiver->has_found_empty_target =
        error == ERR_OK ? archive->newest.number == 0 : target_lacks_directory(archive->target);
    if (archiver->has_found_empty_target) return may_begin_archive(archiver, feed) && error == ERR_OK;

    if (archiver->generation == 0 && archiver_error_is_permanent(error)) {
        archiver_fail(archiver, "%s", archive->text);
    } else if (error != ERR_OK) {
        archiver_record_target_failure(archiver, "the archive can't be read", error);
    }
    return error == ERR_OK;
}

static void step_opening(struct archiver *archiver, const struct feed_status *feed)
{
    struct archive *archive = archiver->archive;
    const struct change_header before = archiver->verified;
    const struct retention *retention = &archiver->options->retention;
    uint64_t started_ms = archiver->now.monotonic_ms;
    archiver->intact_backup = archiver->broken_backup = archiver->own_backup.first_file = archiver->boundary = 0;
    archiver->has_backup = archiver->may_expire = false;
    archiver_clear_safe_point(archiver, BACKUP_REPORT_VERIFYING);

    if (!scan_target(archiver, feed)) return;
    if (archiver->status.awaits_archive && archive->newest.number != 0)
        logger_info(archiver->logger, "the archive is back", "target=%s", archiver->options->location);
    archiver->status.awaits_archive = false;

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
                    "files have disappeared from the archive; the target was emptied, replaced or mounted over",
                    "target=%s", archiver->options->location);
        archiver_clear_safe_point(archiver, BACKUP_REPORT_UNRESTORABLE);
    }

    bool is_first = archiver->generation++ == 0;
    if (archive->newest.number == 0) {
        begin_chain(archiver, CHAIN_FIRST);
    } else if (archiver_wrote_head(archiver)) {
        record_written_file(archiver);
        begin_verifying(archiver, ARCHIVER_TAKING_OVER);
    } else if (is_first || !is_same || archive->newest.number <= before.number) {
        archiver->status.is_writer = false;
        bool takes_over = !is_first || takes_over_at_once(archiver);
        begin_verifying(archiver, takes_over ? ARCHIVER_TAKING_OVER : ARCHIVER_VERIFYING);
    } else {
        yield_to_other_archiver(archiver);
    }
}

/* Reads the change files that were added since the last read. Returns false after a failure, or if the target must be
   rescanned. */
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

static void take_over(struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct change_header *head = &archive->newest;
    if (archive->last_number != head->number) {
        begin_chain(archiver, CHAIN_CORRUPTION);
    } else if (is_clock_behind_head(archiver) || archiver->has_clock_step) {
        begin_chain(archiver, CHAIN_CLOCK);
    } else if (is_clock_far_after_head(archiver)) {
        begin_chain(archiver, CHAIN_DOWNTIME);
    } else {
        archiver_state_change(&archiver->status.state, ARCHIVER_WRITING);
    }
}

static void step_verifying(struct archiver *archiver, const struct feed_status *feed)
{
    const struct change_header *head = &archiver->archive->newest;
    if (feed_state_has_ended(feed->state)) archiver_state_change(&archiver->status.state, ARCHIVER_DIVERGED);
    if (feed->state != FEED_FOLLOWING) return;

    archiver_mark_verified(archiver);
    archiver->verified_ms = archiver->now.monotonic_ms;
    if (archiver->options->new_timeline > head->timeline && !archiver->has_unused_timeline) {
        archiver->has_unused_timeline = true;
        logger_warn(archiver->logger,
                    "--new-timeline is ignored, since the archive already belongs to this cluster; remove the flag",
                    "timeline=%" PRIu64, head->timeline);
    }
    if (archiver->status.state == ARCHIVER_TAKING_OVER) {
        take_over(archiver);
    } else {
        archiver_state_change(&archiver->status.state, ARCHIVER_STANDBY);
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
                      "); give this cluster its own target, or stop that archiver first",
                      archiver->options->location, head->position.cluster_id);
    } else {
        archiver_fail(archiver,
                      "%.200s is the archive of cluster %016" PRIx64
                      ", %s. Give this cluster its own target. If it permanently replaces "
                      "that cluster, continue the archive with --new-timeline=%" PRIu64
                      "; the old timeline stays restorable",
                      archiver->options->location, head->position.cluster_id, other, head->timeline + 1);
    }
}

/* Returns true if the cluster was restored with `etcdutl snapshot restore --bump-revision --mark-compacted`. Such a
   cluster keeps its id, and appears to have been compacted. The difference is that its Raft log is too short to have
   produced the revisions that the archive lacks. */
static bool is_revision_bump(const struct archiver *archiver, const struct feed_status *feed)
{
    const struct archive_position *position = &archiver->archive->newest.position;
    uint64_t missed = feed->cluster.revision - MIN(feed->cluster.revision, position->revision);
    return feed->log_start_revision > position->revision || missed >= REVISION_BUMP_MIN;
}

/* Handles a cluster whose changes can't be appended to the archive, because its history differs from the archived one,
   was compacted, or is too large. In each case, the archive might really belong to another running cluster with the
   same id, which has an archiver of its own. To avoid displacing that archiver, this one starts a new chain of change
   files only if no other archiver is writing. */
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
            yield_to_other_archiver(archiver);
        } else {
            reject_cluster(archiver, feed, true);
        }
    } else if (!is_allowed) {
        reject_cluster(archiver, feed, false);
    } else if (is_idle) {
        enum chain_cause gap = feed->state == FEED_TOO_LARGE ? CHAIN_TOO_LARGE : CHAIN_COMPACTED;
        begin_chain(archiver, is_other ? CHAIN_OTHER_CLUSTER : gap);
    } else {
        if (now_ms < archiver->head_seen_ms + head->interval_ms) {
            logger_info(archiver->logger, "waiting to see whether another archiver is still writing",
                        "seconds=%" PRIu64, (head->heartbeat_ms + OVERDUE_MS) / 1000);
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
                        !archive_position_covers(&head->position, feed->cluster.revision, feed->cluster.users) ||
                        archiver_needs_base_backup(archiver) || archive->last_number != head->number ||
                        now_ms - archiver->head_seen_ms > head->heartbeat_ms;
    if (!is_write_due) archiver->due_since_ms = now_ms;
    if (now_ms - archiver->read_back_ms < (is_write_due ? head->interval_ms : period_ms) || !follow_archive(archiver))
        return;
    archiver_record_target_success(archiver);

    /* The target is probably as slow for the writer as it was for this archiver. Without this allowance, two archivers on
       a slow target would displace each other forever, and each takeover would download a new base backup in vain. */
    uint64_t slowness_ms = MIN(2 * archiver->last_write_ms, SLOW_TARGET_MS_MAX);
    bool is_overdue = now_ms >= archiver->due_since_ms + head->interval_ms + OVERDUE_MS + slowness_ms;
    bool sees_cluster = feed->cluster.monotonic_ms + OVERDUE_MS > now_ms;
    if (sees_cluster && (head->is_last || is_overdue)) {
        begin_verifying(archiver, ARCHIVER_TAKING_OVER);
    } else if (archiver->verified.number != head->number && now_ms - archiver->verified_ms >= period_ms) {
        begin_verifying(archiver, ARCHIVER_VERIFYING);
    }
}

/* ---- writing ---- */

/* Returns true if `duration_ms` has almost elapsed since `since_ms`. The margin, a tenth of --interval, leaves time to
   write the change file. */
static bool is_almost_elapsed(const struct archiver *archiver, uint64_t since_ms, uint64_t duration_ms)
{
    return archiver->now.monotonic_ms - since_ms + archiver->options->interval_ms / 10 >= duration_ms;
}

static bool must_end_chain(const struct archiver *archiver, const struct feed_status *feed)
{
    return feed_state_has_ended(feed->state) || archiver->has_clock_step;
}

static bool is_file_due(const struct archiver *archiver, const struct feed_status *feed)
{
    const struct change_header *head = &archiver->archive->newest;
    const struct archive_position *position = &feed->position;
    if (archiver->status.state == ARCHIVER_NEW_CHAIN) return feed->state == FEED_FOLLOWING && !archiver->has_clock_step;

    bool has_changes = !archive_position_covers(&head->position, position->revision, position->users);
    bool has_progress = has_changes || position->complete_until_ms > head->position.complete_until_ms;
    if (must_end_chain(archiver, feed))
        return has_progress || (feed->state == FEED_OTHER_HISTORY && archiver->status.is_writer && !head->is_last);
    if (archiver->is_stopping) return archiver->status.is_writer && !head->is_last;
    if (archiver->has_backup && position->revision >= archiver->backup_slot.job.backup.revision) return true;
    /* An archiver that can't reach the cluster writes no files, which lets a standby archiver take over. */
    if (!has_progress) return false;
    if (!archiver->status.is_writer || feed->is_full) return true;

    /* During a base backup, write a change file in every interval, so that standby archivers see that this archiver is
       active. */
    bool is_busy = has_changes || archiver->backup_slot.is_running;
    return is_almost_elapsed(archiver, archiver->head_seen_ms,
                             is_busy ? archiver->options->interval_ms : head->heartbeat_ms);
}

/* Adds the finished base backup to the catalog, once the archived changes have reached the backup's revision. Discards
   the backup if it is outdated or the catalog is full. */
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

static void append_users_span(const struct archiver *archiver, struct users_span span, struct buffer *records)
{
    span.from_ms = (uint64_t)MAX((int64_t)span.from_ms + archiver->clock_offset_ms, 0);
    span.until_ms = (uint64_t)MAX((int64_t)span.until_ms + archiver->clock_offset_ms, 0);
    change_append_users(records, span);
}

static void build_change_file(struct archiver *archiver)
{
    const struct archive *archive = archiver->archive;
    const struct change_header *previous = &archive->newest;
    struct buffer records = {0}, content = {0};
    struct feed_status feed = archiver->port->read_feed(archiver->port, &records);
    archiver_record_poll(archiver, &feed, 0);
    archiver_read_clocks(archiver);
    uint64_t now_ms = archiver->now.monotonic_ms, interval_ms = archiver->options->interval_ms;
    if (records.size > 0 || archiver->has_backup || !archiver->status.is_writer) archiver->changed_ms = now_ms;

    bool begins_chain = archiver->status.state == ARCHIVER_NEW_CHAIN;
    struct change_header *head = &archiver->write.head;
    *head = (struct change_header){
        .number = archive->last_number + 1,
        .chain = begins_chain ? archive->last_number + 1 : previous->chain,
        .cause = begins_chain ? archiver->cause : previous->cause,
        .is_last = archiver->is_stopping || feed.state == FEED_OTHER_HISTORY,
        .revision_before = feed.revision_before,
        .position = feed.position,
        .archive_id = archive->identity.archive_id,
        .timeline = MAX(previous->timeline, 1) + (begins_chain && archiver->cause == CHAIN_OTHER_CLUSTER),
        .uptime_ms = archiver_archive_uptime_ms(archiver),
        .interval_ms = interval_ms,
        /* While the cluster is idle, files are written less often: the heartbeat interval grows with the time since the
           last change. */
        .heartbeat_ms = MAX(interval_ms, MIN(now_ms - archiver->changed_ms, ARCHIVE_HEARTBEAT_MS)),
    };
    if (previous->number == archive->last_number) memcpy(head->previous, previous->checksum, sizeof head->previous);

    struct catalog catalog = {0};
    catalog_assign(&catalog, &archive->catalog);
    if (begins_chain) {
        catalog_end_chain(&catalog, previous->chain, MAX(previous->position.complete_until_ms, 1),
                          previous->position.revision, archiver->cause == CHAIN_CLOCK);
    }
    archiver->write.expires = archiver->may_expire && retention_apply(&archiver->options->retention, head->uptime_ms,
                                                                      archiver->boundary, &catalog);
    /* If the cluster's history has diverged, discard the pending base backup. It may have been downloaded from a
       restored cluster with the same id. */
    if (feed.state == FEED_OTHER_HISTORY) archiver->has_backup = false;
    archiver->write.lists_backup = add_backup_to_catalog(archiver, head, &catalog);
    archiver->write.built_ms = now_ms;
    archiver->write.built_uptime_ms = archiver->uptime_ms;

    append_users_span(archiver, feed.previous_users, &records);
    append_users_span(archiver, feed.users, &records);

    /* Without a nonce, two archivers could build identical files, and each would conclude that it had won the race to
       create the file. */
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

/* Prepares a write: pins the storage directory (see target_pin), and checks that it still holds the expected archive.
   Returns ERR_PRECONDITION if the newest known change file is now missing or different. */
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

/* Writes the archive-id marker. A new archive, or one from release 0.4, gets a new id. If the marker was lost, it is
   rewritten with the known id. */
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
        archiver_record_target_failure(archiver, "can't write a change file; retrying", error);
    }
}

/* Writes an end marker (end-N) if one is due. It records that change file N exists, so that readers can detect removal
   of the newest files. A failure isn't fatal. */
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
    logger_warn(archiver->logger, "can't write the archive's end marker", "reason=\"%s\"", archive->text);
}

/* Uploads the change file that was built last. A failed upload may still have created the file, so every attempt sends
   the same bytes. Reading the file back then shows which archiver created it. */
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
        /* If the storage error differs from the previous one, run the maintenance job now. That job might free space,
           and it checks that the archive is still readable. */
        if (error != ERR_NETWORK && archiver->retry.error != error) archiver->audit_at_ms = 0;
        archiver_record_target_failure(archiver, "can't write a change file; retrying", error);
        return;
    }

    if (!follow_archive(archiver)) return;
    if (archive->newest.number < archiver->write.head.number) {
        /* The upload succeeded, but the listing lacks the new file. Listings can lag, so read the file directly: it is
           lost only if that read doesn't find it either. */
        error = archive_read_object(archive, archive_object_of(OBJECT_CHANGES, archiver->write.head.number));
        bool is_lost = error == ERR_CORRUPT_FILE && archive->missing.kind != OBJECT_UNKNOWN;
        snprintf(archive->text, sizeof archive->text, "%.200s has accepted %s, but %s", archive->location, name,
                 is_lost ? "doesn't have that file; remove any other entry with that name, or use a new target"
                         : "doesn't list it");
        archiver_record_target_failure(archiver, "can't write a change file; retrying", is_lost ? ERR_CONFIG : ERR_IO);
        return;
    }
    archiver_record_target_success(archiver);
    /* Also if another archiver was faster. On a slow target, two of them may overtake each other at every write. */
    archiver->last_write_ms = archiver->now.monotonic_ms - archiver->write.built_ms;
    if (!archiver_wrote_head(archiver)) {
        yield_to_other_archiver(archiver);
        return;
    }
    if (archiver->write.lists_backup) {
        archiver->intact_backup = archiver->backup_slot.job.backup.first_file;
        archiver->has_backup = false;
        archiver->own_backup.first_file = archiver->intact_backup;
        archiver->own_backup.started_ms = archiver->backup_slot.started_ms;
    }
    archiver_mark_verified(archiver);
    record_written_file(archiver);
    if (archiver->status.state == ARCHIVER_NEW_CHAIN) archiver_state_change(&archiver->status.state, ARCHIVER_WRITING);
}

static void step_writing(struct archiver *archiver, const struct feed_status *feed)
{
    const struct archive *archive = archiver->archive;
    if (archiver->write.pack.size == 0 && is_file_due(archiver, feed)) {
        if (archive_lacks_id_marker(archive)) create_identity(archiver);
        if (archive_lacks_id_marker(archive) || !archiver_state_writes(archiver->status.state)) return;
        build_change_file(archiver);
    }

    if (archiver->write.pack.size > 0) {
        write_change_file(archiver);
    } else if (archiver->is_stopping) {
        archiver_state_change(&archiver->status.state, ARCHIVER_STOPPED);
    } else if (must_end_chain(archiver, feed) && archive->newest.number == 0) {
        begin_chain(archiver, CHAIN_FIRST);
    } else if (feed_state_has_ended(feed->state)) {
        archiver_state_change(&archiver->status.state, ARCHIVER_DIVERGED);
    } else if (archiver->has_clock_step) {
        begin_chain(archiver, archiver->status.state == ARCHIVER_NEW_CHAIN ? archiver->cause : CHAIN_CLOCK);
    } else if (archive->newest.number != 0 && archiver->now.monotonic_ms - archiver->read_back_ms >=
                                                  archiver_intervals_ms(archiver, READ_BACK_INTERVALS)) {
        uint64_t number = archive->newest.number;
        if (!follow_archive(archiver)) return;
        archiver_record_target_success(archiver);
        if (archive->newest.number != number) yield_to_other_archiver(archiver);
    }
}

/* ---- public functions ---- */

const struct archiver_status *archiver_step(struct archiver *archiver)
{
    struct archiver_status *status = &archiver->status;
    if (archiver_state_is_final(status->state)) return status;
    archiver_read_clocks(archiver);
    archiver_reap_jobs(archiver);
    /* Before the writing archiver stops, it must find out whether its last change file was stored. */
    bool has_work = archiver_state_writes(status->state) || (status->is_writer && status->state != ARCHIVER_DIVERGED);
    if (archiver->is_stopping && (!has_work || status->awaits_archive) && !archiver_state_is_final(status->state))
        archiver_state_change(&status->state, ARCHIVER_STOPPED);

    struct feed_status feed = archiver->port->read_feed(archiver->port, NULL);
    archiver_record_poll(archiver, &feed, archiver->options->interval_ms / 2);
    track_target_past(archiver, &feed);

    /* A directory that has vanished is treated like an empty one. */
    bool is_open = status->state != ARCHIVER_OPENING && !archiver_state_is_final(status->state);
    if (is_open && archiver->retry.error != ERR_OK && target_lacks_directory(archiver->archive->target))
        archiver_reopen(archiver);

    if (archiver->now.monotonic_ms >= archiver->retry.at_ms) {
        switch (status->state) {
        case ARCHIVER_OPENING:
            step_opening(archiver, &feed);
            break;
        case ARCHIVER_VERIFYING:
        case ARCHIVER_TAKING_OVER:
            step_verifying(archiver, &feed);
            break;
        case ARCHIVER_DIVERGED:
            step_diverged(archiver, &feed);
            break;
        case ARCHIVER_NEW_CHAIN:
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
    if (!archiver_state_is_final(status->state)) archiver_start_due_jobs(archiver);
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
        jobs[kind]->archive->read_ahead_bytes = JOB_READ_AHEAD_BYTES;
    }
    return archiver;
}

void archiver_free(struct archiver *archiver)
{
    archive_job_discard_backup(&archiver->backup_slot.job);
    archive_close(archiver->archive);
    archive_close(archiver->backup_slot.job.archive);
    archive_close(archiver->maintenance_slot.job.archive);
    catalog_free(&archiver->backup_slot.job.catalog);
    catalog_free(&archiver->maintenance_slot.job.catalog);
    buffer_free(&archiver->write.pack);
    mem_free(archiver);
}
