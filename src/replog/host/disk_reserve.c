#include "replog/host/disk_reserve.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/files/disk_tools.h"

/* Between two measurements, the WAL takes up to two more segments, and the state grows by one. */
#define MARGIN_SEGMENTS 3u
/* The WAL also grows while a snapshot is written, by an assumed 1/4 of its size. */
#define MARGIN_DIVISOR 4u
/* A snapshot must free at least 1/32 of its own size, and 1/8 of the ballast's. */
#define GAIN_DIVISOR 32u
#define GAIN_BALLAST_DIVISOR 8u
/* The last 1/32 of the ballast's size, in the WAL, is kept for elections: 64 of them by default. */
#define ELECTIONS_DIVISOR 32u
/* The wait after a failed snapshot doubles, up to 2^6 times WAL_SPACE_RETRY. */
#define FAILED_COUNT_MAX 6u

static uint64_t full_ballast_bytes(const struct member_config *config)
{
    return MIN(config->segment_bytes, DISK_RESERVE_BALLAST_BYTES_MAX) / DISK_ALIGNMENT * DISK_ALIGNMENT;
}

/* Returns the free space below which the disk is tight. */
static uint64_t disk_reserve_needed_bytes(const struct member_config *config, const struct replog *replog)
{
    uint64_t snapshot_bytes = replog_snapshot_estimate(replog).bytes;
    return snapshot_bytes + snapshot_bytes / MARGIN_DIVISOR + MARGIN_SEGMENTS * config->segment_bytes;
}

/* ---- the job. It ignores errors: a disk that fails is noticed by the writes that matter. ---- */

static uint64_t measure_free_bytes(struct disk *disk, const char *directory)
{
    uint64_t bytes;
    if (disk_free_space(disk, directory, &bytes) != ERR_OK) bytes = DISK_SPACE_UNKNOWN;
    return MIN(bytes, DISK_SPACE_UNKNOWN / 2); /* so that sums don't overflow */
}

/* Returns the size that the ballast has afterward. */
static uint64_t adjust_ballast(const struct member_config *config, const struct disk_reserve_job *job,
                               struct disk *disk)
{
    char *path = path_join(config->snapshot_directory, DISK_BALLAST_FILE);
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE | DISK_CREATE | DISK_UNCACHED | DISK_TRUSTED, &file);
    mem_free(path);
    if (error != ERR_OK) return 0;

    uint64_t bytes = 0, full_bytes = full_ballast_bytes(config);
    disk_size(disk, file, &bytes);
    bool releases = job->releases;
    if (bytes < full_bytes && measure_free_bytes(disk, config->snapshot_directory) >= job->fills_from_bytes) {
        for (; bytes < full_bytes && !releases; bytes += DISK_BALLAST_STEP_BYTES)
            releases = disk_allocate(disk, file, bytes, MIN(full_bytes - bytes, DISK_BALLAST_STEP_BYTES)) != ERR_OK;
        bytes = full_bytes;
    }
    if (releases) disk_truncate(disk, file, 0);
    disk_close(disk, file);
    return releases ? 0 : bytes;
}

static void reserve_job_run(struct disk_job *disk_job, struct disk *disk)
{
    struct disk_reserve *reserve = CONTAINER_OF(disk_job, struct disk_reserve, job.job);
    struct disk_reserve_job *job = &reserve->job;
    job->ballast_bytes = adjust_ballast(reserve->config, job, disk);
    job->log_free_bytes = measure_free_bytes(disk, reserve->config->log_directory);
    job->snapshot_free_bytes = measure_free_bytes(disk, reserve->config->snapshot_directory);
}

static void reserve_job_done(struct disk_job *disk_job)
{
    struct disk_reserve *reserve = CONTAINER_OF(disk_job, struct disk_reserve, job.job);
    reserve->ballast_bytes = reserve->job.ballast_bytes;
    reserve->log_free_bytes = reserve->job.log_free_bytes;
    reserve->snapshot_free_bytes = reserve->job.snapshot_free_bytes;
    reserve->state = reserve->job.releases ? RESERVE_IDLE : RESERVE_MEASURED;
    if (reserve->job.releases && wal_is_blocked(reserve->wal)) wal_tick(reserve->wal);
}

static void reserve_job_submit(struct disk_reserve *reserve, bool releases, uint64_t fills_from_bytes)
{
    CHECK(reserve->state != RESERVE_RUNNING); /* the writer thread would still own the job */
    reserve->state = RESERVE_RUNNING;
    reserve->job = (struct disk_reserve_job){.job = {.run = reserve_job_run, .done = reserve_job_done},
                                             .releases = releases,
                                             .fills_from_bytes = fills_from_bytes};
    disk_submit(reserve->queue, &reserve->job.job);
}

static void release_ballast(struct disk_reserve *reserve)
{
    PROBE(BALLAST_RELEASED);
    reserve_job_submit(reserve, true, UINT64_MAX);
}

/* ---- decisions ---- */

static uint64_t snapshot_space_bytes(const struct disk_reserve *reserve)
{
    return reserve->snapshot_free_bytes + reserve->ballast_bytes;
}

/* Returns true if the WAL has clearly less space than the snapshots, so it must be on another file system. */
static bool wal_has_smaller_disk(const struct disk_reserve *reserve)
{
    return reserve->log_free_bytes + reserve->config->segment_bytes < reserve->snapshot_free_bytes;
}

/* Solves disk_reserve_needed_bytes for the size of the snapshot, when the disk has only the last one and one segment. */
static void update_state_bytes_max(struct disk_reserve *reserve)
{
    uint64_t segment_bytes = reserve->config->segment_bytes;
    uint64_t capacity_bytes = snapshot_space_bytes(reserve) + snapshot_store_current(reserve->snapshots)->size_bytes;
    bool has_larger_disk = reserve->log_free_bytes > reserve->snapshot_free_bytes + segment_bytes;
    if (!wal_has_smaller_disk(reserve) && !has_larger_disk) capacity_bytes += wal_bytes(reserve->wal);
    capacity_bytes -= MIN(capacity_bytes, (MARGIN_SEGMENTS + 1) * segment_bytes);
    uint64_t bytes = MAX(capacity_bytes / (2 * MARGIN_DIVISOR + 1) * MARGIN_DIVISOR, 1);

    /* Files that are about to go are missing from that sum. They must not make the state machine discard history. */
    bool is_too_low =
        wal_has_obsolete_files(reserve->wal) || wal_segment_count(reserve->wal) < reserve->segment_count ||
        snapshot_store_is_replacing(reserve->snapshots) || snapshot_store_has_superseded(reserve->snapshots);
    reserve->state_bytes_max = is_too_low ? MAX(reserve->state_bytes_max, bytes) : bytes;
}

static void measure_if_due(struct disk_reserve *reserve, const struct replog *replog, time_ns now)
{
    uint32_t segment_count = wal_segment_count(reserve->wal);
    uint64_t epoch = snapshot_store_current(reserve->snapshots)->epoch;
    uint64_t unused_steps = wal_unused_bytes(reserve->wal) / DISK_BALLAST_STEP_BYTES;
    bool has_changed =
        segment_count != reserve->segment_count || epoch != reserve->epoch || unused_steps < reserve->unused_steps;
    reserve->unused_steps = unused_steps;
    bool is_watched = reserve->is_tight || wal_is_full(reserve->wal);
    if (!has_changed && (!is_watched || timer_is_running(reserve->measure, now))) return;
    /* While there are two snapshots, the free space says nothing about the next one. */
    if (snapshot_store_is_replacing(reserve->snapshots)) return;

    reserve->segment_count = segment_count;
    reserve->epoch = epoch;
    timer_set(&reserve->measure, now + WAL_SPACE_RETRY);
    /* The ballast must not take the space of the next segment or the next snapshot. */
    const struct member_config *config = reserve->config;
    uint64_t from_bytes = full_ballast_bytes(config) + config->segment_bytes + replog_snapshot_estimate(replog).bytes;
    reserve_job_submit(reserve, false, from_bytes);
}

bool disk_reserve_step(struct disk_reserve *reserve, const struct replog *replog, time_ns now)
{
    uint64_t snapshot_bytes = replog_snapshot_estimate(replog).bytes;
    if (reserve->state == RESERVE_RUNNING || snapshot_bytes == 0) return false;
    if (reserve->state == RESERVE_IDLE) {
        if (reserve->ballast_bytes > 0 && wal_is_blocked(reserve->wal)) {
            release_ballast(reserve);
        } else {
            measure_if_due(reserve, replog, now);
        }
        return false;
    }

    reserve->state = RESERVE_IDLE;
    update_state_bytes_max(reserve);
    reserve->is_tight = wal_is_full(reserve->wal) ||
                        snapshot_space_bytes(reserve) < disk_reserve_needed_bytes(reserve->config, replog) ||
                        reserve->log_free_bytes < MARGIN_SEGMENTS * reserve->config->segment_bytes;
    if (snapshot_space_bytes(reserve) >= snapshot_bytes) reserve->lacks_snapshot_space = false;
    return reserve->is_tight;
}

/* Returns true if a new snapshot would free enough space to be worth writing. */
static bool snapshot_frees_space(const struct disk_reserve *reserve, const struct replog *replog)
{
    uint64_t new_bytes = replog_snapshot_estimate(replog).bytes;
    uint64_t gain_bytes = MAX(new_bytes / GAIN_DIVISOR, full_ballast_bytes(reserve->config) / GAIN_BALLAST_DIVISOR);
    uint64_t log_bytes = wal_complete_segment_bytes(reserve->wal);
    if (wal_has_smaller_disk(reserve) && log_bytes > 0) return true;
    return log_bytes + replog_last_snapshot_estimate(replog).bytes >= new_bytes + gain_bytes;
}

void disk_reserve_reclaim(struct disk_reserve *reserve, struct replog *replog, time_ns now)
{
    /* Files that are about to be deleted may free enough, so wait for the next measurement. */
    if (wal_has_obsolete_files(reserve->wal) || wal_segment_count(reserve->wal) < reserve->segment_count) return;
    uint64_t snapshot_bytes = replog_snapshot_estimate(replog).bytes;
    bool fits = snapshot_space_bytes(reserve) >= snapshot_bytes;
    reserve->lacks_snapshot_space = !fits && !snapshot_store_has_superseded(reserve->snapshots);
    if (!fits || timer_is_running(reserve->backoff, now) || !snapshot_frees_space(reserve, replog)) return;
    if (!replog_can_begin_snapshot(replog) || snapshot_store_is_replacing(reserve->snapshots)) return;

    /* Both jobs are ordinary ones, so the ballast is empty before the snapshot's first write. */
    bool needs_ballast = reserve->snapshot_free_bytes < snapshot_bytes + full_ballast_bytes(reserve->config);
    if (needs_ballast && reserve->ballast_bytes > 0) release_ballast(reserve);
    PROBE(SNAPSHOT_FOR_SPACE);
    snapshot_store_create(reserve->snapshots, replog);
}

void disk_reserve_snapshot_ended(struct disk_reserve *reserve, bool is_saved, time_ns now)
{
    timer_set(&reserve->backoff, is_saved ? now : now + (WAL_SPACE_RETRY << reserve->failed_count));
    reserve->failed_count = is_saved ? 0 : MIN(reserve->failed_count + 1, FAILED_COUNT_MAX);
}

bool disk_reserve_is_full(const struct disk_reserve *reserve)
{
    uint64_t full_bytes = full_ballast_bytes(reserve->config);
    bool is_partial = reserve->ballast_bytes > 0 && reserve->ballast_bytes < full_bytes;
    if (is_partial && reserve->snapshot_free_bytes < full_bytes) return true;
    return wal_is_full(reserve->wal) || reserve->lacks_snapshot_space;
}

bool disk_reserve_is_exhausted(const struct disk_reserve *reserve)
{
    uint64_t ballast_bytes = wal_has_smaller_disk(reserve) ? 0 : reserve->ballast_bytes;
    uint64_t small_segment_bytes = MIN(reserve->config->segment_bytes, WAL_FIRST_SEGMENT_BYTES);
    if (!wal_is_full(reserve->wal) || reserve->log_free_bytes + ballast_bytes >= small_segment_bytes) return false;
    return wal_unused_bytes(reserve->wal) <= full_ballast_bytes(reserve->config) / ELECTIONS_DIVISOR;
}

bool disk_reserve_idle(const struct disk_reserve *reserve)
{
    return reserve->state != RESERVE_RUNNING;
}
