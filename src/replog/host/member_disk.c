/*
 * member_disk.c - handles the events of the WAL, the Raft state file and the scrub.
 */
#include "base/check.h"
#include "base/probe.h"
#include "replog/host/member.h"
#include "replog/host/member_internal.h"

static void member_on_log_written(void *user, uint64_t number, uint64_t uncompressed_bytes)
{
    struct member *member = user;
    time_ns duration = member_now(member) - member->write_began;
    duration_histogram_add(&member->stats.log_sync, duration);
    recent_durations_add(&member->stats.recent_log_syncs, member_now(member), duration);
    member_warn_if_slow(member, "the disk is slow", "writing and syncing the log", duration);
    CHECK(number == member->write_number);
    member->write_number = 0;
    if (member->failed) return;
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_LOG_WRITTEN, .number = number},
                                 .written_bytes = uncompressed_bytes};
    member_step(member, &event);
    if (member->install_waits) member_continue_install(member);
}

/* Deleting keys or enlarging the disk doesn't help if inodes are what has run out. */
static void member_log_full_disk(const struct member *member)
{
    struct logger *logger = member->ports.logger;
    const char *path = wal_is_full(member->wal) ? member->config->log_directory : member->config->snapshot_directory;
    if (disk_lacks_inodes(member->ports.disk, path)) {
        logger_error(
            logger,
            "the file system has run out of inodes; this member cannot accept writes as leader until some are freed",
            "path=%s remedy=\"remove files outside of the data directory\"", path);
    } else {
        logger_error(logger, "the disk is full; this member cannot accept writes as leader until space is freed",
                     "path=%s remedy=\"enlarge the disk, or see 'A disk is full' in docs/guides/troubleshooting.md\"",
                     path);
    }
}

void member_report_space(struct member *member)
{
    if (member->replog == NULL) return;
    const struct replog_current *current = replog_current(member->replog);
    bool full = disk_reserve_is_full(&member->reserve), exhausted = disk_reserve_is_exhausted(&member->reserve);
    uint64_t state_bytes_max = member->reserve.state_bytes_max;
    if (full == current->disk_full && exhausted == current->disk_exhausted &&
        state_bytes_max == current->disk_state_bytes_max)
        return;

    struct logger *logger = member->ports.logger;
    if (full && !current->disk_full) {
        PROBE(DISK_FULL);
        member_log_full_disk(member);
    } else if (!full && current->disk_full) {
        PROBE(DISK_SPACE_RECOVERED);
        logger_info(logger, "the disk has free space again", "path=%s", member->config->log_directory);
    }
    member_step(member, &(struct replog_event){.type = REPLOG_DISK_FULL,
                                               .full = full,
                                               .exhausted = exhausted,
                                               .state_bytes_max = state_bytes_max});
}

static void member_on_log_full(void *user, bool full)
{
    (void)full;
    member_report_space(user);
}

static void member_on_segment_corrupt(void *user)
{
    struct member *member = user;
    repair_segment_corrupt(&member->repair);
}

static void member_on_log_missing(void *user)
{
    struct member *member = user;
    if (!member->closing) deleted_files_check(member);
}

const struct wal_callbacks member_log_handler = {.written = member_on_log_written,
                                                 .full = member_on_log_full,
                                                 .failed = member_on_failed,
                                                 .corrupt = member_on_segment_corrupt,
                                                 .missing = member_on_log_missing};

static void member_on_state_saved(void *user, uint64_t number)
{
    struct member *member = user;
    time_ns duration = member_now(member) - member->save_began;
    duration_histogram_add(&member->stats.state_sync, duration);
    member_warn_if_slow(member, "the disk is slow", "saving term and vote", duration);
    if (member->failed || member->replog == NULL || number == SAVE_OF_STOP) return;
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_STATE_SAVED, .number = number},
                                 .saved_incarnation = member->state.incarnation};
    member_step(member, &event);
    peers_refresh(member->peers); /* sends the saved membership and incarnation to the peers */
}

static void member_on_state_repaired(void *user)
{
    struct member *member = user;
    repair_state_saved(&member->repair);
}

const struct state_file_handler member_state_handler = {
    .saved = member_on_state_saved, .failed = member_on_failed, .repaired = member_on_state_repaired};

void member_on_log_read(void *user, uint64_t peer, struct entry *const *entries, uint32_t count)
{
    struct member *member = user;
    if (member->failed) return;
    struct replog_event event = {
        REPLOG_RAFT, .raft = {RAFT_LOG_READ, .log_read = {.peer = peer, .entries = entries, .entry_count = count}}};
    member_step(member, &event);
}

static void member_on_bad_slot(void *user, enum corrupt_file file, unsigned slot, const char *text)
{
    struct member *member = user;
    if (!member->failed) repair_bad_slot(&member->repair, member->replog, file, slot, text);
}

static void member_on_bad_segment(void *user, uint64_t number, uint64_t offset, const char *text)
{
    struct member *member = user;
    wal_mark_corrupt(member->wal, number, offset, text);
}

static void member_on_bad_snapshot(void *user, uint64_t epoch, const char *text)
{
    struct member *member = user;
    if (!member->failed) repair_bad_snapshot(&member->repair, member->replog, epoch, text);
}

const struct scrub_handler member_scrub_handler = {
    .bad_slot = member_on_bad_slot, .bad_segment = member_on_bad_segment, .bad_snapshot = member_on_bad_snapshot};
