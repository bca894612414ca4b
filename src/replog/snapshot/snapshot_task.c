#include "base/check.h"
#include "base/mem.h"
#include "replog/snapshot/snapshot_store_internal.h"

void snapshot_task_begin(struct snapshot_task *task, struct snapshot_store *store,
                         void (*done)(struct snapshot_store *store), uint64_t epoch)
{
    CHECK(!task->active && task->file == NULL);
    snapshot_task_end(task);
    task->store = store;
    task->done = done;
    task->path = snapshot_path(store, epoch);
    task->directory = store->config.directory;
}

void snapshot_task_end(struct snapshot_task *task)
{
    if (task->file != NULL) disk_close(task->store->config.disk, task->file);
    mem_free(task->path);
    mem_free(task->slice);
    mem_free(task->quarantined);
    buffer_free(&task->data);
    *task = (struct snapshot_task){0};
}

/* Writes the slice and empties it. A full slice is written past the page cache. */
static enum error flush_snapshot_buffer(struct snapshot_task *task, struct disk *disk)
{
    enum error error = disk_write(disk, task->file, task->slice_offset, task->slice, task->slice_bytes);
    task->slice_offset += task->slice_bytes;
    task->unsynced_bytes += task->slice_bytes;
    task->slice_bytes = 0;
    return error;
}

static enum error sync_snapshot_file(struct snapshot_task *task, struct disk *disk)
{
    task->unsynced_bytes = 0;
    return disk_sync(disk, task->file);
}

/* Writes the data except for a last partial slice, which waits for more data or for the seal. */
static enum error write_snapshot_data(struct snapshot_task *task, struct disk *disk)
{
    enum error error = ERR_OK;
    if (task->file == NULL) {
        error = disk_check_free_space(disk, task->directory, task->space_needed, "the snapshot");
        if (error != ERR_OK) return error;
        error = disk_open(disk, task->path, DISK_WRITE | DISK_CREATE | DISK_UNCACHED, &task->file);
        if (error != ERR_OK) {
            task->file = NULL;
            return error;
        }
        error = disk_truncate(disk, task->file, 0);
    }
    struct bytes left = buffer_bytes(&task->data);
    while (error == ERR_OK && left.size > 0) {
        size_t space = SNAPSHOT_IO_BYTES - task->slice_bytes, size = left.size < space ? left.size : space;
        memcpy(task->slice + task->slice_bytes, left.data, size);
        task->slice_bytes += size;
        left = bytes_of(left.data + size, left.size - size);
        if (size == space) error = flush_snapshot_buffer(task, disk);
    }
    return error == ERR_OK && task->unsynced_bytes >= DISK_UNSYNCED_BYTES_MAX ? sync_snapshot_file(task, disk) : error;
}

static void close_snapshot_file(struct snapshot_task *task, struct disk *disk)
{
    if (task->file != NULL) disk_close(disk, task->file);
    task->file = NULL;
}

static enum error seal_snapshot_file(struct snapshot_task *task, struct disk *disk)
{
    enum error error = flush_snapshot_buffer(task, disk);
    if (error == ERR_OK) error = sync_snapshot_file(task, disk);
    close_snapshot_file(task, disk);
    return error == ERR_OK ? disk_sync_directory(disk, task->directory) : error;
}

static enum error read_snapshot_buffer(struct snapshot_task *task, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, task->path, DISK_READ | DISK_UNCACHED, &file);
    if (error != ERR_OK) return error;
    error = disk_read(disk, file, task->offset, task->slice, SNAPSHOT_IO_BYTES, &task->slice_bytes);
    disk_close(disk, file);
    return error;
}

static enum error discard_snapshot_file(struct snapshot_task *task, struct disk *disk)
{
    close_snapshot_file(task, disk);
    enum error error = task->corrupt ? disk_quarantine(disk, task->path, "damaged", &task->quarantined)
                                     : disk_remove(disk, task->path);
    if (error == ERR_NO_FILE) return ERR_OK; /* the file may not exist, because the disk was full */
    return error == ERR_OK ? disk_sync_directory(disk, task->directory) : error;
}

static void snapshot_task_run(struct disk_job *job, struct disk *disk)
{
    struct snapshot_task *task = CONTAINER_OF(job, struct snapshot_task, job);
    enum error error = ERR_OK;
    switch (task->action) {
    case SNAPSHOT_WRITE:
        error = write_snapshot_data(task, disk);
        break;
    case SNAPSHOT_SEAL:
        error = seal_snapshot_file(task, disk);
        break;
    case SNAPSHOT_READ:
        error = read_snapshot_buffer(task, disk);
        break;
    case SNAPSHOT_SAVE_METADATA:
        error = slot_save_run(&task->save, disk);
        break;
    case SNAPSHOT_DISCARD:
        error = discard_snapshot_file(task, disk);
        break;
    }
    disk_outcome_set(&task->outcome, error, disk);
}

static void snapshot_task_done(struct disk_job *job)
{
    struct snapshot_task *task = CONTAINER_OF(job, struct snapshot_task, job);
    task->active = false;
    if (!task->store->failed) task->done(task->store);
}

void snapshot_task_submit(struct snapshot_task *task, enum snapshot_action action)
{
    CHECK(!task->active);
    task->action = action;
    if (task->slice == NULL) task->slice = mem_alloc_aligned(DISK_ALIGNMENT, SNAPSHOT_IO_BYTES);
    task->active = true;
    task->job = (struct disk_job){.run = snapshot_task_run, .done = snapshot_task_done};
    disk_submit(task->store->config.queue, &task->job);
}

void snapshot_task_save_metadata(struct snapshot_task *task, const struct snapshot_metadata *metadata)
{
    uint64_t generation = slot_file_begin(&task->store->metadata_file, &task->save);
    snapshot_metadata_encode(metadata, generation, task->save.slot);
    snapshot_task_submit(task, SNAPSHOT_SAVE_METADATA);
}
