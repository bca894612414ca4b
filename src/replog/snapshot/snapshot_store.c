/* snapshot_store.c - tracks the current snapshot, deletes superseded ones, and does the file I/O for new ones. */
#include <inttypes.h>

#include "base/check.h"
#include "base/mem.h"
#include "replog/snapshot/snapshot_store_internal.h"

/* A large snapshot file is deleted by truncating it in steps of this many bytes. Deleting it at once would block WAL
   appends, because a file system takes about half a second to free a gigabyte. */
#define REMOVE_BYTES (64ull * 1024 * 1024)

char *snapshot_path(const struct snapshot_store *store, uint64_t epoch)
{
    char name[SNAPSHOT_NAME_BYTES];
    snapshot_name(epoch, name);
    return path_join(store->config.directory, name);
}

void snapshot_fail(struct snapshot_store *store, const char *text)
{
    if (store->failed) return;
    store->failed = true;
    store->callbacks.failed(store->user, text);
}

const struct snapshot_metadata *snapshot_store_current(const struct snapshot_store *store)
{
    return &store->current;
}

const struct slot_file *snapshot_store_metadata_file(const struct snapshot_store *store)
{
    return &store->metadata_file;
}

char *snapshot_store_current_path(const struct snapshot_store *store)
{
    return snapshot_path(store, store->current.epoch);
}

bool snapshot_store_has_superseded(const struct snapshot_store *store)
{
    return store->old_count > 0;
}

static void add_superseded_snapshot(struct snapshot_store *store, struct snapshot_old old)
{
    MEM_GROW(store->olds, store->old_count, store->old_capacity);
    store->olds[store->old_count++] = old;
}

/* Shortens a large file by REMOVE_BYTES. Deleting it in such steps lets WAL appends run in between. */
static enum error shrink_old_snapshot(struct snapshot_removal *removal, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, removal->path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = disk_truncate(disk, file, removal->size_bytes - REMOVE_BYTES);
    disk_close(disk, file);
    if (error == ERR_OK) removal->size_bytes -= REMOVE_BYTES;
    return error;
}

static void snapshot_removal_run(struct disk_job *job, struct disk *disk)
{
    struct snapshot_removal *removal = CONTAINER_OF(job, struct snapshot_removal, job);
    enum error error;
    if (removal->size_bytes > REMOVE_BYTES && !removal->corrupt) {
        error = shrink_old_snapshot(removal, disk);
        if (disk_outcome_set(&removal->outcome, error, disk) != ERR_NO_FILE) return;
    }
    if (removal->corrupt) {
        char *quarantined;
        error = disk_quarantine(disk, removal->path, "damaged", &quarantined);
        mem_free(quarantined);
    } else {
        error = disk_remove(disk, removal->path);
    }
    removal->size_bytes = 0;
    if (error == ERR_OK || error == ERR_NO_FILE) error = disk_sync_directory(disk, removal->directory);
    if (error == ERR_NO_FILE) error = ERR_OK; /* the directory is gone, too */
    disk_outcome_set(&removal->outcome, error, disk);
}

static void snapshot_removal_done(struct disk_job *job)
{
    struct snapshot_store *store = CONTAINER_OF(job, struct snapshot_store, removal.job);
    struct snapshot_removal *removal = &store->removal;
    if (removal->outcome.error == ERR_OK && removal->size_bytes > 0 && !store->failed) {
        disk_submit(store->config.queue, &removal->job);
        return;
    }
    removal->active = false;
    mem_free(removal->path);
    removal->path = NULL;
    if (removal->outcome.error != ERR_OK) {
        snapshot_fail(store, removal->outcome.text);
        return;
    }
    snapshot_remove_old(store);
}

static bool is_being_sent(const struct snapshot_store *store, uint64_t epoch)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct snapshot_sender *sender = &store->senders[i];
        if ((sender->active || sender->reading) && sender->snapshot.epoch == epoch) return true;
    }
    return false;
}

void snapshot_remove_old(struct snapshot_store *store)
{
    struct snapshot_removal *removal = &store->removal;
    if (removal->active || store->failed || store->old_count == 0) return;
    if (disk_is_being_copied(store->config.disk, store->config.directory)) return;
    uint32_t at = 0;
    while (at < store->old_count && is_being_sent(store, store->olds[at].epoch)) at++;
    if (at == store->old_count) return;
    struct snapshot_old old = store->olds[at];
    store->olds[at] = store->olds[--store->old_count];
    *removal = (struct snapshot_removal){.job = {.run = snapshot_removal_run, .done = snapshot_removal_done},
                                         .active = true,
                                         .directory = store->config.directory,
                                         .path = snapshot_path(store, old.epoch),
                                         .size_bytes = old.size_bytes,
                                         .corrupt = old.corrupt};
    if (old.corrupt) logger_error(store->config.logger, "quarantining corrupt snapshot", "file=%s", removal->path);
    disk_submit(store->config.queue, &removal->job);
}

void snapshot_store_tick(struct snapshot_store *store)
{
    struct snapshot_receive *receive = &store->receive;
    if (receive->state == RECEIVE_NEEDS_SPACE && !store->failed) {
        receive->state = RECEIVE_SAVING;
        snapshot_task_save_metadata(&receive->task, &receive->metadata);
    }
    snapshot_remove_old(store);
}

void snapshot_set_current(struct snapshot_store *store, const struct snapshot_metadata *metadata)
{
    const struct snapshot_metadata *old = &store->current;
    if (old->epoch != 0) {
        add_superseded_snapshot(
            store,
            (struct snapshot_old){.epoch = old->epoch, .size_bytes = old->size_bytes, .corrupt = store->corrupt});
    }
    store->current = *metadata;
    store->needs_replacement = false;
    store->corrupt = false;
    logger_info(store->config.logger, "snapshot saved", "epoch=%" PRIu64 " index=%" PRIu64 " bytes=%" PRIu64,
                metadata->epoch, metadata->index, metadata->size_bytes);
    /* Delete the superseded snapshot now, unless the new one came from the leader. In that case,
       snapshot_store_installed deletes it later, once the WAL has been reset. */
    if (store->receive.state != RECEIVE_RECEIVED) snapshot_remove_old(store);
}

/* ---- File I/O for a new snapshot ---- */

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

/* Writes the I/O buffer (task->slice) to the file, and empties it. Writing a full buffer bypasses the page cache. */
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

/* Writes task->data to the file through the I/O buffer. Bytes that don't fill the buffer stay in it until more data
   arrives or SNAPSHOT_SEAL finishes the file. */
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
    if (error == ERR_NO_FILE) return ERR_OK; /* a full disk might have prevented creating the file */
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
    case SNAPSHOT_YIELD:
        break;
    }
    disk_outcome_set(&task->outcome, error, disk);
}

static void snapshot_task_done(struct disk_job *job)
{
    struct snapshot_task *task = CONTAINER_OF(job, struct snapshot_task, job);
    struct snapshot_store *store = task->store;
    task->active = false;
    if (store->failed) return;

    if (task->action == SNAPSHOT_SEAL && task->outcome.error == ERR_OK) {
        bool is_created = task == &store->create.task;
        duration_histogram_add(is_created ? &store->stats.created_syncs : &store->stats.received_syncs,
                               store->callbacks.now(store->user) - task->submitted_at);
    }
    task->done(store);
}

void snapshot_task_submit(struct snapshot_task *task, enum snapshot_action action)
{
    CHECK(!task->active);
    task->action = action;
    if (task->slice == NULL) task->slice = mem_alloc_aligned(DISK_ALIGNMENT, SNAPSHOT_IO_BYTES);
    task->active = true;
    task->submitted_at = task->store->callbacks.now(task->store->user);
    task->job = (struct disk_job){.run = snapshot_task_run, .done = snapshot_task_done};
    disk_submit(task->store->config.queue, &task->job);
}

void snapshot_task_save_metadata(struct snapshot_task *task, const struct snapshot_metadata *metadata)
{
    uint64_t generation = slot_file_begin(&task->store->metadata_file, &task->save);
    snapshot_metadata_encode(metadata, generation, task->save.slot);
    snapshot_task_submit(task, SNAPSHOT_SAVE_METADATA);
}
