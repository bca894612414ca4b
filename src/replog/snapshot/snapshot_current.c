/* snapshot_current.c - the snapshot that counts, and the removal of those that it replaced. */
#include "base/mem.h"
#include "replog/snapshot/snapshot_handler_internal.h"

/* The most bytes to free at a time. A file system needs half a second to free a gigabyte, and log writes wait for
   it. */
#define REMOVE_BYTES (64ull * 1024 * 1024)

char *snapshot_path(const struct snapshot_handler *handler, uint64_t epoch)
{
    char name[SNAPSHOT_NAME_BYTES];
    snapshot_name(epoch, name);
    return path_join(handler->config.directory, name);
}

void snapshot_fail(struct snapshot_handler *handler, const char *text)
{
    if (handler->failed) return;
    handler->failed = true;
    handler->handler.failed(handler->user, text);
}

const struct snapshot_metadata *snapshot_handler_current(const struct snapshot_handler *handler)
{
    return &handler->current;
}

const struct slot_file *snapshot_handler_metadata_file(const struct snapshot_handler *handler)
{
    return &handler->metadata_file;
}

char *snapshot_handler_current_path(const struct snapshot_handler *handler)
{
    return snapshot_path(handler, handler->current.epoch);
}

static void add_old(struct snapshot_handler *handler, struct snapshot_old old)
{
    MEM_GROW(handler->olds, handler->old_count, handler->old_capacity);
    handler->olds[handler->old_count++] = old;
}

/* Cuts a part off the end of a large file, so that log writes can run in between. */
static enum error shorten(struct snapshot_removal *removal, struct disk *disk)
{
    struct disk_file *file;
    enum error error = disk_open(disk, removal->path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = disk_truncate(disk, file, removal->size_bytes - REMOVE_BYTES);
    disk_close(disk, file);
    if (error == ERR_OK) removal->size_bytes -= REMOVE_BYTES;
    return error;
}

static void remove_run(struct disk_job *job, struct disk *disk)
{
    struct snapshot_removal *removal = CONTAINER_OF(job, struct snapshot_removal, job);
    enum error error;
    if (removal->size_bytes > REMOVE_BYTES && !removal->corrupt) {
        error = shorten(removal, disk);
        if (disk_outcome_take(&removal->outcome, error, disk) != ERR_NO_FILE) return;
    }
    if (removal->corrupt) {
        char *aside;
        error = disk_set_aside(disk, removal->path, "damaged", &aside);
        mem_free(aside);
    } else {
        error = disk_remove(disk, removal->path);
    }
    removal->size_bytes = 0;
    if (error == ERR_OK || error == ERR_NO_FILE) error = disk_sync_directory(disk, removal->directory);
    disk_outcome_take(&removal->outcome, error, disk);
}

static void remove_done(struct disk_job *job)
{
    struct snapshot_handler *handler = CONTAINER_OF(job, struct snapshot_handler, removal.job);
    struct snapshot_removal *removal = &handler->removal;
    if (removal->outcome.error == ERR_OK && removal->size_bytes > 0 && !handler->failed) {
        disk_submit(handler->config.queue, &removal->job);
        return;
    }
    removal->active = false;
    mem_free(removal->path);
    removal->path = NULL;
    if (removal->outcome.error != ERR_OK) {
        snapshot_fail(handler, removal->outcome.text);
        return;
    }
    snapshot_remove_old(handler);
}

static bool is_being_sent(const struct snapshot_handler *handler, uint64_t epoch)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct snapshot_sender *sender = &handler->senders[i];
        if ((sender->active || sender->reading) && sender->snapshot.epoch == epoch) return true;
    }
    return false;
}

static bool is_pinned(const struct snapshot_handler *handler, uint64_t epoch)
{
    const struct snapshot_pin *pin;
    LIST_FOREACH (pin, &handler->pins, in_handler) {
        if (pin->snapshot.epoch == epoch) return true;
    }
    return false;
}

enum error snapshot_handler_pin(struct snapshot_handler *handler, struct snapshot_pin *pin)
{
    if (handler->failed || handler->corrupt || handler->current.epoch == 0) return ERR_NOT_READY;
    pin->snapshot = handler->current;
    LIST_INSERT_HEAD(&handler->pins, pin, in_handler);
    return ERR_OK;
}

void snapshot_handler_unpin(struct snapshot_handler *handler, struct snapshot_pin *pin)
{
    LIST_REMOVE(pin, in_handler);
    snapshot_remove_old(handler);
}

void snapshot_remove_old(struct snapshot_handler *handler)
{
    struct snapshot_removal *removal = &handler->removal;
    if (removal->active || handler->failed || handler->old_count == 0) return;
    if (disk_is_being_copied(handler->config.disk, handler->config.directory)) return;
    uint32_t at = 0;
    while (at < handler->old_count &&
           (is_being_sent(handler, handler->olds[at].epoch) || is_pinned(handler, handler->olds[at].epoch))) {
        at++;
    }
    if (at == handler->old_count) return;
    struct snapshot_old old = handler->olds[at];
    handler->olds[at] = handler->olds[--handler->old_count];
    *removal = (struct snapshot_removal){.job = {.run = remove_run, .done = remove_done},
                                         .active = true,
                                         .directory = handler->config.directory,
                                         .path = snapshot_path(handler, old.epoch),
                                         .size_bytes = old.size_bytes,
                                         .corrupt = old.corrupt};
    if (old.corrupt) logger_error(handler->config.logger, "snapshot is set aside", "file=%s", removal->path);
    disk_submit(handler->config.queue, &removal->job);
}

void snapshot_handler_tick(struct snapshot_handler *handler)
{
    snapshot_remove_old(handler);
}

void snapshot_set_current(struct snapshot_handler *handler, const struct snapshot_metadata *metadata)
{
    const struct snapshot_metadata *old = &handler->current;
    if (old->epoch != 0) {
        add_old(handler,
                (struct snapshot_old){.epoch = old->epoch, .size_bytes = old->size_bytes, .corrupt = handler->corrupt});
    }
    handler->current = *metadata;
    handler->renewing = false;
    handler->corrupt = false;
    logger_info(handler->config.logger, "snapshot counts", "epoch=%llu index=%llu bytes=%llu",
                (unsigned long long)metadata->epoch, (unsigned long long)metadata->index,
                (unsigned long long)metadata->size_bytes);
    /* A received snapshot replaces the log only after this. Until the owner has finished, the older snapshot is
       kept. */
    if (handler->receive.state != RECEIVE_RECEIVED) snapshot_remove_old(handler);
}
