/* wal_segments.c - the WAL's segments: their list and batch index, preallocation, recycling, removal and reset. */
#include <inttypes.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/log/wal_format.h"
#include "replog/log/wal_internal.h"
#include "replog/log/wal_survey.h"

char *wal_segment_path(const struct wal *wal, struct wal_file file)
{
    char name[WAL_SEGMENT_NAME_BYTES];
    wal_segment_name(file, name);
    return path_join(wal->config.directory, name);
}

struct wal_segment *wal_add_segment(struct wal *wal, struct wal_file file)
{
    MEM_GROW(wal->segments, wal->segment_count, wal->segment_capacity);
    struct wal_segment *segment = &wal->segments[wal->segment_count++];
    *segment = (struct wal_segment){.file = file};
    return segment;
}

void wal_activate_spare(struct wal *wal)
{
    struct wal_segment *segment = wal_add_segment(wal, wal->spare.file);
    segment->tags = wal->spare.tags;
    segment->size_bytes = wal->spare.filled_bytes;
    segment->used_bytes = WAL_SEGMENT_HEADER_BYTES;
    wal->spare = (struct wal_spare){0};
}

void wal_index_add(struct wal_segment *segment, raft_index first_index, uint64_t offset, uint64_t file_bytes)
{
    CHECK(segment->batch_count == 0 || segment->batches[segment->batch_count - 1].first_index < first_index);
    MEM_GROW(segment->batches, segment->batch_count, segment->batch_capacity);
    segment->batches[segment->batch_count++] =
        (struct wal_batch_ref){.first_index = first_index,
                               .offset_units = (uint32_t)(offset / WAL_BATCH_ALIGNMENT),
                               .size_units = (uint32_t)(file_bytes / WAL_BATCH_ALIGNMENT)};
}

void wal_index_truncate(struct wal *wal, raft_index first_index)
{
    for (uint32_t i = wal->segment_count; i-- > 0;) {
        struct wal_segment *segment = &wal->segments[i];
        while (segment->batch_count > 0 && segment->batches[segment->batch_count - 1].first_index >= first_index) {
            segment->batch_count--;
        }
        if (segment->batch_count > 0) break;
    }
}

/* Returns the first entry index stored in wal->segments[segment] or a later segment, or last_index + 1 if they are all
   empty. */
static raft_index wal_index_first(const struct wal *wal, uint32_t segment)
{
    for (uint32_t i = segment; i < wal->segment_count; i++) {
        if (wal->segments[i].batch_count > 0) return wal->segments[i].batches[0].first_index;
    }
    return wal->last_index + 1;
}

bool wal_next_segment(const struct wal *wal, uint64_t after, struct wal_segment_view *out)
{
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        const struct wal_segment *segment = &wal->segments[i];
        if (segment->file.number <= after) continue;
        *out = (struct wal_segment_view){.log_id = wal->log_id,
                                         .file = segment->file,
                                         .size_bytes = segment->size_bytes,
                                         .used_bytes = segment->used_bytes,
                                         .identity = segment->identity,
                                         .next_index = i + 1 < wal->segment_count ? wal_index_first(wal, i + 1) : 0,
                                         .corrupt = segment->corrupt,
                                         .headless = segment->headless,
                                         .unread = segment->unread};
        if (segment->unread) out->used_bytes = segment->size_bytes / WAL_BATCH_ALIGNMENT * WAL_BATCH_ALIGNMENT;
        return true;
    }
    return false;
}

uint32_t wal_segment_count(const struct wal *wal)
{
    return wal->segment_count;
}

uint64_t wal_bytes(const struct wal *wal)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < wal->segment_count; i++) bytes += wal->segments[i].size_bytes;
    return bytes;
}

uint64_t wal_complete_segment_bytes(const struct wal *wal)
{
    return wal->segment_count == 0 ? 0 : wal_bytes(wal) - wal->segments[wal->segment_count - 1].size_bytes;
}

uint64_t wal_unused_bytes(const struct wal *wal)
{
    uint64_t bytes = wal->spare.ready ? wal->spare.filled_bytes : 0;
    if (wal->segment_count == 0 || wal->roll) return bytes;
    const struct wal_segment *current = &wal->segments[wal->segment_count - 1];
    return bytes + current->size_bytes - MIN(current->size_bytes, current->used_bytes);
}

/* ---- Background maintenance ---- */

/* Bytes to read per step when a file is verified before recycling. */
#define VERIFY_STEP_BYTES (512u * 1024)

void wal_copy_identity(const struct wal *wal, struct wal_metadata *metadata)
{
    if (wal->config.identity != NULL) metadata->identity = *wal->config.identity;
}

void wal_fail(struct wal *wal, const char *text)
{
    if (wal->failed) return;
    wal->failed = true;
    wal->callbacks.failed(wal->user, text);
}

static void free_maintenance_buffers(struct wal_maintenance *task)
{
    mem_free(task->path);
    mem_free(task->new_path);
    mem_free(task->data);
    task->path = task->new_path = NULL;
    task->data = NULL;
}

void wal_maintenance_free(struct wal *wal)
{
    free_maintenance_buffers(&wal->task);
    mem_free(wal->retired);
}

uint64_t wal_spare_size(const struct wal *wal)
{
    uint64_t limit = wal->config.segment_bytes / WAL_BATCH_ALIGNMENT * WAL_BATCH_ALIGNMENT;
    if (limit < WAL_SEGMENT_BYTES_MIN) limit = WAL_SEGMENT_BYTES_MIN;
    uint64_t size = WAL_FIRST_SEGMENT_BYTES;
    if (wal->segment_count > 0) {
        uint64_t largest = WAL_SEGMENT_HEADER_BYTES + wal_batch_file_bytes(WAL_BATCH_RECORD_BYTES_TARGET);
        size = wal->segments[wal->segment_count - 1].size_bytes * 4;
        if (size < largest) size = largest;
    }
    return size < limit ? size : limit;
}

static void wal_set_full(struct wal *wal, bool full)
{
    if (wal->full == full) return;
    wal->full = full;
    wal->callbacks.full(wal->user, full);
}

bool wal_is_full(const struct wal *wal)
{
    return wal->full;
}

/* Returns the minimum size of the next segment: enough for the waiting batch, if there is one. */
static uint64_t spare_bytes_needed(const struct wal *wal)
{
    return wal->write.waiting ? WAL_SEGMENT_HEADER_BYTES + wal->write.batch_bytes : WAL_SEGMENT_BYTES_MIN;
}

/* Returns true if the spare is ready and, if an append is waiting for it, large enough for that append's next batch. */
static bool spare_suffices(const struct wal *wal)
{
    return wal->spare.ready && wal->spare.filled_bytes >= spare_bytes_needed(wal);
}

bool wal_is_blocked(const struct wal *wal)
{
    return wal->full && (wal->write.waiting || wal->resetting) && !spare_suffices(wal);
}

static enum error preallocate_step(struct wal_maintenance *task, struct disk *disk)
{
    enum error error = disk_check_free_space(disk, task->directory, task->space_needed, "the WAL");
    if (error != ERR_OK) return error;
    struct disk_file *file;
    error = disk_open(disk, task->path, DISK_WRITE | DISK_UNCACHED | (task->begins ? DISK_CREATE : 0), &file);
    task->gone = error == ERR_NO_FILE && !task->begins;
    if (error != ERR_OK) return task->gone ? ERR_OK : error;
    /* Empty the file first: an earlier process may have left a file of this name, with arbitrary content. */
    if (task->begins) error = disk_truncate(disk, file, 0);
    if (error == ERR_OK) {
        error = task->data != NULL ? disk_write(disk, file, task->offset, task->data, task->bytes)
                                   : disk_allocate(disk, file, task->offset, task->bytes);
    }
    if (error == ERR_OK && task->syncs) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error;
}

/* Frees the disk space of a spare segment whose preallocation failed. Errors are ignored, because they only waste
   space: nothing depends on a spare, and a file that can't be truncated is still usable. */
static void undo_preallocation(struct wal_maintenance *task, struct disk *disk)
{
    if (task->ready_bytes == 0) {
        disk_remove(disk, task->path);
        return;
    }
    struct disk_file *file;
    if (disk_open(disk, task->path, DISK_WRITE, &file) != ERR_OK) return;
    disk_truncate(disk, file, task->ready_bytes);
    disk_close(disk, file);
}

static enum error remove_retired(struct wal_maintenance *task, struct disk *disk)
{
    enum error error;
    if (task->corrupt) {
        char *quarantined;
        error = disk_quarantine(disk, task->path, "damaged", &quarantined);
        mem_free(quarantined);
    } else {
        error = disk_remove(disk, task->path);
    }
    if (error == ERR_NO_FILE) error = ERR_OK;
    return error == ERR_OK ? disk_sync_directory(disk, task->directory) : error;
}

/* Verifies the next part of a file that is about to be recycled. A file with a corrupt block must not be reused,
   because recovery would mistake that block for lost entries of the new segment (WAL rule 7). */
static void verify_retired_step(struct wal_maintenance *task, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, task->path, DISK_READ | DISK_UNCACHED, &file);
    task->gone = error != ERR_OK;
    task->bad = true;
    if (error != ERR_OK) return;
    size_t got;
    error = disk_read(disk, file, task->offset, task->data, task->bytes, &got);
    task->bad = error != ERR_OK || got < task->bytes ||
                !wal_blocks_are_recyclable(task->log_id, task->checked_file, task->offset, task->data, got);
    disk_close(disk, file);
}

enum error wal_write_segment_header(struct disk *disk, const char *path, const struct wal_segment_header *header)
{
    uint8_t block[WAL_BLOCK_BYTES];
    wal_segment_header_encode(header, block);

    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = disk_write(disk, file, 0, block, WAL_BLOCK_BYTES);
    if (error == ERR_OK) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error;
}

/* Sets task->gone if somebody has deleted, truncated or overwritten the spare since it was prepared. An append is
   usually waiting, so only the start of the file is read. A segment that has got the spare's name is quarantined. */
static enum error check_spare(struct wal_maintenance *task, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, task->path, DISK_READ | DISK_UNCACHED, &file);
    task->gone = error == ERR_NO_FILE;
    if (error != ERR_OK) return task->gone ? ERR_OK : error;

    uint64_t size_bytes;
    size_t got;
    struct wal_survey survey = {0};
    error = disk_size(disk, file, &size_bytes);
    if (error == ERR_OK) error = disk_read(disk, file, 0, task->data, WAL_SEGMENT_BYTES_MIN, &got);
    if (error == ERR_OK) wal_survey_feed(&survey, task->header.log_id, task->header.file, task->data, got);
    disk_close(disk, file);

    task->gone = error != ERR_OK || size_bytes != task->header.size_bytes || survey.content != WAL_CONTENT_BLANK;
    if (!task->gone) return ERR_OK;
    if (survey.misplaced_number == 0) return disk_remove(disk, task->path);

    char *quarantined;
    error = disk_quarantine(disk, task->path, "incomplete", &quarantined);
    mem_free(quarantined);
    return error;
}

/* Takes the first two steps of a switch of segments (SEGMENTS IN USE in wal.h), unless the spare is gone. */
static enum error start_segment(struct wal_maintenance *task, struct disk *disk)
{
    enum error error = check_spare(task, disk);
    if (error != ERR_OK) return error;
    /* The replacement may get another name. After a crash, its number must not have two files. */
    if (task->gone) return disk_sync_directory(disk, task->directory);

    error = wal_write_segment_header(disk, task->path, &task->header);
    return error == ERR_OK ? slot_save_run(&task->save, disk) : error; /* WAL rule 5 */
}

static void maintenance_run(struct disk_job *job, struct disk *disk)
{
    struct wal_maintenance *task = CONTAINER_OF(job, struct wal_maintenance, job);
    task->out_of_space = task->gone = false;
    enum error error = ERR_OK;
    switch (task->kind) {
    case WAL_PREALLOCATE:
        if (disk_outcome_set(&task->outcome, preallocate_step(task, disk), disk) == ERR_NO_SPACE) {
            task->out_of_space = true;
            undo_preallocation(task, disk);
        }
        if (task->outcome.error != ERR_OK) return;
        if (task->ends) error = disk_sync_directory(disk, task->directory);
        break;
    case WAL_VERIFY_RETIRED:
        verify_retired_step(task, disk);
        break;
    case WAL_RECYCLE: /* the new name is durable before the spare is ready for a write (WAL rule 7) */
        error = disk_rename(disk, task->path, task->new_path);
        task->gone = error == ERR_NO_FILE;
        if (task->gone) error = ERR_OK;
        if (error == ERR_OK && !task->gone) error = disk_sync_directory(disk, task->directory);
        break;
    case WAL_CLEAN_UP:
        if (task->saves) error = slot_save_run(&task->save, disk);
        if (error == ERR_OK && task->removes) error = remove_retired(task, disk);
        break;
    case WAL_SWITCH_SEGMENT:
    case WAL_RESET:
        error = start_segment(task, disk);
        break;
    }
    disk_outcome_set(&task->outcome, error, disk);
}

/* Stops keeping obsolete segment files for recycling, so that a later maintenance job deletes them. Returns true if any
   file was being kept. */
static bool drop_kept_files(struct wal *wal)
{
    bool any = false;
    for (uint32_t i = 0; i < wal->retired_count; i++) {
        any |= wal->retired[i].kept;
        wal->retired[i].kept = false;
    }
    return any;
}

/* Removes the first `count` segments from the WAL. If `keep` is set, their files are kept for recycling where possible.
   All other obsolete files are scheduled for deletion, including files that were kept when earlier segments were
   removed. */
static void retire_segments(struct wal *wal, uint32_t count, bool keep)
{
    drop_kept_files(wal);
    for (uint32_t i = 0; i < count; i++) {
        const struct wal_segment *segment = &wal->segments[i];
        /* The files kept for recycling must have consecutive segment numbers (see submit_spare). A corrupt segment's
           file is never kept, which leaves a hole in those numbers. So stop keeping the files that precede the hole. */
        if (segment->corrupt) drop_kept_files(wal);
        MEM_GROW(wal->retired, wal->retired_count, wal->retired_capacity);
        wal->retired[wal->retired_count++] = (struct wal_retired){
            .file = segment->file,
            .tags = segment->tags,
            .size_bytes = segment->size_bytes,
            .corrupt = segment->corrupt,
            .kept =
                keep && segment->tags != 0 && !segment->corrupt && !wal->full && count - i <= WAL_RECYCLED_FILES_MAX,
        };
        mem_free(segment->batches);
    }
    wal->segment_count -= count;
    memmove(wal->segments, wal->segments + count, wal->segment_count * sizeof *wal->segments);
}

/* Starts over with a new file for the spare, after its file turned out to be missing or unusable. */
static void replace_spare(struct wal *wal)
{
    uint64_t number = wal->spare.file.number;
    logger_info(wal->config.logger, "replacing an unused WAL file that is missing or was changed", "number=%" PRIu64,
                number);
    wal->spare = (struct wal_spare){.file = {.number = number, .created_as = number}};
    wal->retry = true;
}

static void segment_switch_done(struct wal *wal)
{
    const struct wal_segment_header *header = &wal->task.header;
    wal_activate_spare(wal);
    /* If the member finished recovering while the header was written, another segment must record that (WAL rule 3). */
    wal->clearing = wal->roll = header->uncertain && !wal->uncertain;
    logger_info(wal->config.logger, "started a new WAL segment",
                "number=%" PRIu64 " first_index=%" PRIu64 " bytes=%" PRIu64, header->file.number, header->first_index,
                header->size_bytes);
    if (wal->task.kind != WAL_RESET) return;

    retire_segments(wal, wal->segment_count - 1, false);
    wal->resetting = false;
    wal->reset_done(wal->reset_user);
}

static void spare_done(struct wal *wal)
{
    wal->spare.ready = true;
    if (wal->spare.target_bytes < wal_spare_size(wal) && wal->full) {
        wal->retry = true; /* a small segment doesn't show that the disk has space again */
        return;
    }
    if (wal->full) logger_info(wal->config.logger, "disk space is available for the WAL again", "");
    wal_set_full(wal, false);
}

static void verify_retired_done(struct wal *wal)
{
    const struct wal_maintenance *task = &wal->task;
    if (wal->retired_count == 0 || wal->retired[0].file.number != task->checked_file.number) return;
    struct wal_retired *retired = &wal->retired[0];
    retired->checked_bytes += task->bytes;
    if (!task->bad) return;
    retired->kept = false;
    retired->corrupt = !task->gone;
}

static void preallocate_done(struct wal *wal)
{
    struct wal_maintenance *task = &wal->task;
    struct wal_spare *spare = &wal->spare;
    if (task->out_of_space) {
        if (!spare->ready) spare->filled_bytes = 0;
        spare->target_bytes = 0;
        if (drop_kept_files(wal)) {
            wal->retry = true; /* retry after the kept files have been deleted */
            return;
        }
        if (!wal->full)
            logger_warn(wal->config.logger, "no disk space for the next WAL segment", "cause=\"%s\"",
                        task->outcome.text);
        wal_set_full(wal, true);
        return;
    }
    spare->filled_bytes = task->offset + task->bytes;
    if (!task->ends) {
        wal->retry = true; /* space is available, so don't wait for the next tick */
        return;
    }
    spare_done(wal);
}

/* Returns true if the job has failed only because somebody deleted files, and can be repeated if they come back. It has
   then done no more than before a crash. An empty WAL has nothing to keep in memory, and a renamed file has left it. */
static bool maintenance_may_wait_for_files(const struct wal *wal)
{
    return wal->task.outcome.error == ERR_NO_FILE && wal->task.kind != WAL_RECYCLE && wal->segment_count > 0 &&
           wal->callbacks.missing != NULL;
}

static void maintenance_done(struct disk_job *job)
{
    struct wal *wal = CONTAINER_OF(job, struct wal, task.job);
    struct wal_maintenance *task = &wal->task;
    task->active = false;
    if (wal->failed) return;
    if (maintenance_may_wait_for_files(wal)) {
        free_maintenance_buffers(task);
        wal->resave |= task->saves; /* the generation was incremented, as below */
        wal->is_stalled = true;
        wal->callbacks.missing(wal->user);
        return;
    }
    if (task->outcome.error != ERR_OK && !task->out_of_space) {
        wal_fail(wal, task->outcome.text);
        return;
    }
    free_maintenance_buffers(task);
    if (task->saves && task->gone) {
        /* The job stopped before it wrote the metadata, but the metadata's generation number was already incremented in
           memory. Schedule another save. Otherwise the scrub would find an older generation on disk, and report a lost
           write. */
        wal->resave = true;
    } else if (task->saves) {
        slot_file_saved(&wal->metadata_file);
        wal->metadata = task->metadata;
    }

    if (task->kind == WAL_VERIFY_RETIRED) {
        verify_retired_done(wal);
    } else if (task->gone) {
        replace_spare(wal);
    } else if (task->kind == WAL_PREALLOCATE) {
        preallocate_done(wal);
    } else if (task->kind == WAL_RECYCLE) {
        spare_done(wal);
    } else if (task->kind != WAL_CLEAN_UP) {
        segment_switch_done(wal);
    }

    /* Resume an append that is waiting for a segment. Check `failed` again, because the callbacks above may have
       started an append or failed the WAL. */
    if (!wal->failed && wal->write.waiting) wal->begin_batch(wal);
    wal_schedule_maintenance(wal);
}

static void submit_maintenance(struct wal *wal, enum wal_maintenance_kind kind)
{
    struct wal_maintenance *task = &wal->task;
    task->kind = kind;
    task->active = true;
    task->directory = wal->config.directory;
    if (task->saves) {
        wal_copy_identity(wal, &task->metadata);
        uint64_t generation = slot_file_begin(&wal->metadata_file, &task->save);
        wal_metadata_encode(&task->metadata, generation, task->save.slot);
    }
    /* Maintenance has low priority unless an append or a reset is waiting for it. */
    bool urgent = wal->write.waiting || wal->resetting;
    task->job = (struct disk_job){.run = maintenance_run, .done = maintenance_done, .urgent = urgent};
    disk_submit(wal->config.queue, &task->job);
}

/* Returns the index of the first retired file that isn't kept for recycling, or retired_count if there is none. */
static uint32_t first_removable_file(const struct wal *wal)
{
    uint32_t i = 0;
    while (i < wal->retired_count && wal->retired[i].kept) i++;
    return i;
}

static struct wal_retired pop_retired(struct wal *wal, uint32_t at)
{
    struct wal_retired retired = wal->retired[at];
    wal->retired_count--;
    memmove(wal->retired + at, wal->retired + at + 1, (wal->retired_count - at) * sizeof retired);
    return retired;
}

/* Returns true if obsolete files must stay because another process may be copying the directory ('Live copies' in
   wal.h). A full disk overrides this. */
static bool must_keep_files(const struct wal *wal)
{
    return !wal->full && disk_is_being_copied(wal->config.disk, wal->config.directory);
}

/* Submits a job that saves the metadata if necessary. If `outdated` is set, the job also deletes one obsolete file.
   Files are deleted one at a time, because appends have to wait for the job. */
static void submit_clean_up(struct wal *wal, bool outdated)
{
    struct wal_maintenance *task = &wal->task;
    uint32_t next = first_removable_file(wal);
    task->removes = outdated && next < wal->retired_count;
    if (task->removes) {
        struct wal_retired retired = pop_retired(wal, next);
        task->path = wal_segment_path(wal, retired.file);
        task->corrupt = retired.corrupt;
        logger_info(wal->config.logger,
                    retired.corrupt ? "quarantining corrupt WAL segment" : "removing obsolete WAL segment", "file=%s",
                    task->path);
    }
    CHECK(wal->segment_count > 0);
    task->metadata = wal->metadata;
    if (outdated) task->metadata.first_segment = wal->segments[0].file.number;
    task->saves = wal->resave || task->metadata.first_segment != wal->metadata.first_segment;
    wal->resave = false;
    submit_maintenance(wal, WAL_CLEAN_UP);
}

/* Returns the number of bytes to preallocate or verify per step while an append is waiting. Each step needs a buffer of
   that size. A small configured segment size, as on a witness, suggests a host with little memory, so a smaller step is
   used in that case. */
static size_t urgent_step_bytes(const struct wal *wal)
{
    size_t bytes = wal->config.buffer_bytes;
    return wal->config.segment_bytes <= WAL_BUFFER_BYTES_MAX && bytes > VERIFY_STEP_BYTES ? VERIFY_STEP_BYTES : bytes;
}

static void submit_verify_retired(struct wal *wal)
{
    struct wal_maintenance *task = &wal->task;
    const struct wal_retired *retired = &wal->retired[0];
    uint64_t left = retired->size_bytes - retired->checked_bytes;
    size_t step_bytes = wal->write.waiting ? urgent_step_bytes(wal) : VERIFY_STEP_BYTES;
    task->path = wal_segment_path(wal, retired->file);
    task->checked_file = retired->file;
    task->log_id = wal->log_id;
    task->offset = retired->checked_bytes;
    task->bytes = left < step_bytes ? (size_t)left : step_bytes;
    task->data = mem_alloc_aligned(DISK_ALIGNMENT, task->bytes);
    task->saves = false;
    submit_maintenance(wal, WAL_VERIFY_RETIRED);
}

static void submit_recycle(struct wal *wal)
{
    struct wal_maintenance *task = &wal->task;
    struct wal_retired retired = pop_retired(wal, 0);
    uint64_t number = wal->next_number++;
    PROBE(LOG_FILE_RECYCLED);
    wal->spare = (struct wal_spare){.file = {.number = number, .created_as = retired.file.created_as},
                                    .tags = retired.tags | wal_tag_bit(number),
                                    .filled_bytes = retired.size_bytes,
                                    .target_bytes = retired.size_bytes};
    task->path = wal_segment_path(wal, retired.file);
    task->new_path = wal_segment_path(wal, wal->spare.file);
    logger_info(wal->config.logger, "recycling WAL segment file", "file=%s", task->new_path);
    task->saves = false;
    submit_maintenance(wal, WAL_RECYCLE);
}

/* Returns true if the batches of the last complete segment were so large that zero-filling doesn't pay (PREALLOCATION
   in wal.h). */
static bool has_large_batches(const struct wal *wal)
{
    if (wal->segment_count < 2) return false;
    const struct wal_segment *segment = &wal->segments[wal->segment_count - 2];
    return segment->batch_count > 0 && segment->used_bytes / segment->batch_count >= WAL_LARGE_BATCH_BYTES;
}

static void submit_preallocate(struct wal *wal)
{
    struct wal_maintenance *task = &wal->task;
    struct wal_spare *spare = &wal->spare;
    uint64_t needed = spare_bytes_needed(wal);
    bool check_space = spare->target_bytes == 0 || spare->filled_bytes == 0 || wal->full;
    if (spare->file.number == 0) {
        spare->file = (struct wal_file){wal->next_number, wal->next_number};
        wal->next_number++;
    }
    if (spare->filled_bytes == 0) spare->tags = wal_tag_bit(spare->file.number);
    if (spare->target_bytes == 0) {
        bool tries_small = wal_is_blocked(wal) || (wal->full && wal->clearing);
        spare->target_bytes = MIN(wal_spare_size(wal), tries_small ? WAL_FIRST_SEGMENT_BYTES : UINT64_MAX);
    }
    if (spare->target_bytes < needed) {
        spare->target_bytes = needed;
        check_space = true;
    }
    uint64_t left = spare->target_bytes - spare->filled_bytes;
    task->path = wal_segment_path(wal, spare->file);
    task->offset = spare->filled_bytes;
    /* Use small steps so that appends can run in between, unless an append is waiting for this very segment. */
    size_t step_bytes = wal->write.waiting ? urgent_step_bytes(wal) : wal->config.fill_bytes;
    task->bytes = left < step_bytes ? (size_t)left : step_bytes;
    if (!has_large_batches(wal)) task->data = memset(mem_alloc_aligned(DISK_ALIGNMENT, task->bytes), 0, task->bytes);
    task->begins = task->offset == 0;
    task->ends = task->bytes == left;
    uint64_t end = task->offset + task->bytes;
    /* Sync after the last step. If the spare is already usable and is only being enlarged, sync after every step, because
       an append may start using it after any of them. A sync after every DISK_UNSYNCED_BYTES_MAX keeps the appends' own
       syncs short, but would only delay an append that waits for the spare. */
    bool has_many_unsynced = task->offset / DISK_UNSYNCED_BYTES_MAX != end / DISK_UNSYNCED_BYTES_MAX;
    task->syncs = task->ends || spare->ready || (has_many_unsynced && !wal->write.waiting);
    task->space_needed = check_space ? left : 0;
    task->ready_bytes = spare->ready ? spare->filled_bytes : 0;
    task->saves = false;
    wal->retry = false;
    submit_maintenance(wal, WAL_PREALLOCATE);
}

/* Prepares the next spare segment, if possible by recycling an obsolete file. Only the oldest kept file is considered,
   so that the remaining files and the WAL's segments keep consecutive numbers. If that file is unsuitable, it is
   deleted first to free its space. A file that has had the new segment's tag is unsuitable (WAL rule 7). */
static void submit_spare(struct wal *wal)
{
    struct wal_retired *oldest = wal->retired_count > 0 && wal->retired[0].kept ? &wal->retired[0] : NULL;
    if (oldest == NULL || wal->spare.file.number != 0 || must_keep_files(wal)) {
        submit_preallocate(wal);
        return;
    }
    uint64_t needed = spare_bytes_needed(wal), usual = wal_spare_size(wal);
    bool fits = oldest->size_bytes >= (needed > usual ? needed : usual);
    if (!fits || (oldest->tags & wal_tag_bit(wal->next_number)) != 0) {
        oldest->kept = false;
        submit_clean_up(wal, true);
    } else if (oldest->checked_bytes < oldest->size_bytes) {
        submit_verify_retired(wal);
    } else {
        submit_recycle(wal);
    }
}

/* Returns the header for the spare. The new segment starts with the waiting batch, which may replace entries. If there
   is none, it starts after the WAL's last entry. So does a segment that records the end of a recovery, because only
   there does the scan believe a header whose first batch is missing (WAL rule 3). */
static struct wal_segment_header next_header(const struct wal *wal)
{
    const struct wal_write *write = &wal->write;
    bool has_batch = write->waiting && !wal->clearing;
    return (struct wal_segment_header){
        .log_id = wal->log_id,
        .file = wal->spare.file,
        .size_bytes = wal->spare.filled_bytes,
        .first_index = has_batch ? entry_index(write->entries[write->batch_begin]) : wal->last_index + 1,
        .previous_term = has_batch ? write->previous_term : wal->last_term,
        .previous_chain = has_batch ? write->previous_chain : wal->last_chain,
        .first_batch_number = wal->next_batch_number,
        .uncertain = wal->uncertain, /* WAL rule 3 in wal_scan.h */
        .extent_known = wal->uncertain && wal->extent_known,
        .known_last_index = wal->uncertain ? wal->known_last_index : 0,
        .known_last_term = wal->uncertain ? wal->known_last_term : 0,
    };
}

static void submit_segment_switch(struct wal *wal)
{
    struct wal_maintenance *task = &wal->task;
    uint64_t number = wal->spare.file.number;
    CHECK(!wal->write.submitted && number > wal->metadata.last_segment);

    task->path = wal_segment_path(wal, wal->spare.file);
    task->data = mem_alloc_aligned(DISK_ALIGNMENT, WAL_SEGMENT_BYTES_MIN);
    task->header = next_header(wal);
    task->metadata = (struct wal_metadata){.log_id = wal->log_id,
                                           .first_segment = wal->resetting ? number : wal->metadata.first_segment,
                                           .last_segment = number};
    task->saves = true;
    submit_maintenance(wal, wal->resetting ? WAL_RESET : WAL_SWITCH_SEGMENT);
}

/* Returns true if an append or a reset is waiting for a new segment. An idle WAL needs one if its current segment is
   corrupt, so that this segment can be removed. It also needs one to record the end of a recovery (WAL rule 3). */
static bool needs_new_segment(const struct wal *wal)
{
    bool corrupt = wal->segment_count > 0 && wal->segments[wal->segment_count - 1].corrupt;
    return wal->write.waiting || wal->resetting || ((corrupt || wal->clearing) && !wal->write.active);
}

/* Returns true if a file is waiting to be deleted, or if the metadata still lists a retired segment. */
static bool has_outdated_files(const struct wal *wal)
{
    if (first_removable_file(wal) < wal->retired_count) return true;
    return wal->segment_count > 0 && wal->segments[0].file.number != wal->metadata.first_segment;
}

void wal_schedule_maintenance(struct wal *wal)
{
    if (wal->failed || wal->task.active || wal->is_stalled) return;
    if (wal->is_paused && !wal->write.waiting && !wal->resetting) return;

    /* Free space for the spare that a reset needs. The last segment stays until its replacement is listed. */
    if (wal->resetting && !wal->spare.ready && wal->segment_count > 1)
        retire_segments(wal, wal->segment_count - 1, false);

    bool outdated = has_outdated_files(wal) && !must_keep_files(wal);
    if (needs_new_segment(wal) && spare_suffices(wal)) {
        submit_segment_switch(wal);
    } else if (outdated || (wal->resave && wal->segment_count > 0)) {
        submit_clean_up(wal, outdated); /* raises the first segment before a file is recycled (WAL rule 7) */
    } else if (!spare_suffices(wal) && (!wal->full || wal->retry)) {
        submit_spare(wal);
    }
}

void wal_release_space(struct wal *wal)
{
    if (drop_kept_files(wal)) wal_schedule_maintenance(wal);
}

bool wal_has_obsolete_files(const struct wal *wal)
{
    return wal->retired_count > 0 || (wal->task.active && wal->task.kind == WAL_CLEAN_UP);
}

void wal_tick(struct wal *wal)
{
    wal->retry = true;
    wal_schedule_maintenance(wal);
}

void wal_set_paused(struct wal *wal, bool is_paused)
{
    wal->is_paused = is_paused;
    wal->is_stalled &= is_paused;
    wal_schedule_maintenance(wal);
}

void wal_reset(struct wal *wal, raft_index index, raft_term term, uint32_t chain, void (*done)(void *user), void *user)
{
    if (wal->failed) return;
    CHECK(!wal->write.active && !wal->resetting);
    logger_info(wal->config.logger, "resetting the WAL after a snapshot", "after_index=%" PRIu64, index);
    wal_index_truncate(wal, 0);
    wal->last_index = index;
    wal->last_term = term;
    wal->last_chain = chain;
    wal->roll = true;
    wal->resetting = true;
    wal->reset_done = done;
    wal->reset_user = user;
    wal_schedule_maintenance(wal);
}

/* Returns true if recovery found that entries may be missing, and no new segment header records that yet. Until a
   header does, the old segments are the only evidence of the loss, and must not be removed. */
static bool uncertainty_is_unrecorded(const struct wal *wal)
{
    return wal->uncertain && wal->roll;
}

raft_index wal_oldest_segment_end(const struct wal *wal)
{
    if (wal->resetting || wal->segment_count < 2 || uncertainty_is_unrecorded(wal)) return 0;
    raft_index next = wal_index_first(wal, 1);
    return next > 1 ? next - 1 : 1;
}

raft_index wal_remove_before(struct wal *wal, raft_index index, uint64_t tail_bytes)
{
    if (wal->resetting) return 0;
    wal_batch_free(&wal->kept.decoded); /* its reader may never ask for the rest */

    uint64_t used = 0;
    for (uint32_t i = 0; i < wal->segment_count; i++) used += wal->segments[i].used_bytes;
    uint32_t count = 0;
    for (uint32_t next = 1; next < wal->segment_count && !uncertainty_is_unrecorded(wal); next++) {
        used -= wal->segments[next - 1].used_bytes;
        /* The index has only valid batches, so a torn one after a good header doesn't count (WAL rule 4). */
        if (wal_index_first(wal, next) > index + 1) break;
        if (used >= tail_bytes || wal->segments[next - 1].corrupt) count = next;
    }
    if (count > 0 && !wal->failed) {
        retire_segments(wal, count, true);
        wal_schedule_maintenance(wal);
    }
    return wal_index_first(wal, 0);
}

void wal_resave_metadata(struct wal *wal, unsigned bad_slot)
{
    wal->metadata_file.first_slot = bad_slot;
    wal->resave = true;
    wal_schedule_maintenance(wal);
}

void wal_save_identity(struct wal *wal)
{
    wal->resave = true;
    wal_schedule_maintenance(wal);
}

bool wal_resaving_metadata(const struct wal *wal)
{
    return wal->resave || (wal->task.active && wal->task.saves);
}

const struct slot_file *wal_metadata_file(const struct wal *wal)
{
    return &wal->metadata_file;
}

/* ---- Corruption found at run time ---- */

uint32_t wal_corrupt_segments(const struct wal *wal, raft_index *until)
{
    uint32_t count = 0;
    *until = 0;
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        if (!wal->segments[i].corrupt) continue;
        count++;
        *until = wal_index_first(wal, i + 1) - 1;
    }
    return count;
}

bool wal_is_quarantining(const struct wal *wal)
{
    for (uint32_t i = 0; i < wal->retired_count; i++) {
        if (wal->retired[i].corrupt && !must_keep_files(wal)) return true;
    }
    const struct wal_maintenance *task = &wal->task;
    return task->active && task->kind == WAL_CLEAN_UP && task->removes && task->corrupt;
}

void wal_segment_mark_corrupt(struct wal *wal, struct wal_segment *segment, uint64_t offset, const char *why)
{
    if (segment->corrupt || wal->failed) return;
    segment->corrupt = true;
    char *path = wal_segment_path(wal, segment->file);
    logger_error(wal->config.logger, "WAL segment is corrupt", "file=%s offset=%" PRIu64 " cause=\"%s\"", path, offset,
                 why);
    mem_free(path);
    /* Direct later appends to a new segment. An append that is in flight still goes to the corrupt one. */
    if (segment == &wal->segments[wal->segment_count - 1] && !wal->resetting) wal->roll = true;
    wal->callbacks.corrupt(wal->user);
    wal_schedule_maintenance(wal);
}

void wal_mark_corrupt(struct wal *wal, uint64_t number, uint64_t offset, const char *why)
{
    for (uint32_t i = 0; i < wal->segment_count; i++) {
        if (wal->segments[i].file.number != number) continue;
        wal_segment_mark_corrupt(wal, &wal->segments[i], offset, why);
        return;
    }
}
