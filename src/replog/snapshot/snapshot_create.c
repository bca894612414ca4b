/* snapshot_create.c - creates a snapshot of the local state: write, sync, read back and verify, save the metadata. */
#include <inttypes.h>

#include "base/check.h"
#include "replog/snapshot/snapshot_store_internal.h"

static void release_state_pin(struct snapshot_create *create)
{
    if (create->pinned) replog_snapshot_end(create->replog);
    create->pinned = false;
}

static void finish_create(struct snapshot_store *store)
{
    struct snapshot_create *create = &store->create;
    release_state_pin(create);
    snapshot_reader_free(create->reader);
    create->reader = NULL;
    snapshot_task_end(&create->task);
    create->state = CREATE_IDLE;
}

/* Serializes the next few chunks and submits them for writing. */
static void write_next_chunks(struct snapshot_store *store)
{
    struct snapshot_create *create = &store->create;
    struct buffer *data = &create->task.data;
    buffer_clear(data);
    if (create->writer.chunk_count == 0) snapshot_write_header(&create->writer, &create->header, data);
    replog_snapshot_next(create->replog, &create->writer, data, &create->produced);
    if (create->produced) {
        snapshot_write_end(&create->writer, data);
        release_state_pin(create);
    }
    create->state = CREATE_WRITING;
    snapshot_task_submit(&create->task, SNAPSHOT_WRITE);
}

static void abort_create(struct snapshot_store *store, bool corrupt, const char *text)
{
    struct snapshot_create *create = &store->create;
    disk_text_copy(create->text, text);
    create->is_full = create->task.outcome.error == ERR_NO_SPACE || replog_current(create->replog)->disk_full;
    release_state_pin(create);
    create->task.corrupt = corrupt;
    create->state = CREATE_DISCARDING;
    snapshot_task_submit(&create->task, SNAPSHOT_DISCARD);
}

/* Verifies the buffer that was read back. Then reads the next one or, at the end of the file, saves the metadata. */
static void verify_read_back(struct snapshot_store *store)
{
    struct snapshot_create *create = &store->create;
    struct snapshot_task *task = &create->task;
    task->offset += task->slice_bytes;
    snapshot_reader_feed(create->reader, bytes_of(task->slice, task->slice_bytes));
    struct snapshot_chunk chunk;
    enum error error;
    do {
        error = snapshot_reader_next(create->reader, &chunk);
    } while (error == ERR_OK);

    char text[ERROR_TEXT_BYTES];
    if (error == ERR_NOT_READY && task->slice_bytes == SNAPSHOT_IO_BYTES) {
        snapshot_task_submit(task, SNAPSHOT_READ);
    } else if (error == ERR_NOT_READY && snapshot_reader_complete(create->reader) &&
               task->offset == create->metadata.size_bytes) {
        create->state = CREATE_SAVING;
        snapshot_task_save_metadata(task, &create->metadata);
    } else {
        const char *what =
            error == ERR_NOT_READY ? "unexpected end of file" : snapshot_reader_corruption(create->reader);
        disk_text_format(text, "%s: offset %" PRIu64 ": verification after writing failed: %s", task->path,
                         snapshot_reader_offset(create->reader), what);
        logger_error(store->config.logger, "snapshot is corrupt", "cause=\"%s\"", text);
        abort_create(store, true, text);
    }
}

/* A member applies committed entries without waiting for its own disk, so the WAL may end before the snapshot. Sealing
   waits for the WAL. On a full disk, the WAL may in turn be waiting for the space that this file takes. */
void snapshot_create_await_log(struct snapshot_store *store)
{
    struct snapshot_create *create = &store->create;
    if (create->state != CREATE_AWAITING_LOG || store->failed) return;
    if (create->aborted) {
        abort_create(store, false, "the snapshot was aborted");
    } else if (replog_consensus(create->replog).durable_index >= create->header.index) {
        create->state = CREATE_SEALING;
        snapshot_task_submit(&create->task, SNAPSHOT_SEAL);
    } else if (replog_current(create->replog)->disk_full) {
        abort_create(store, false, "the disk is out of space or inodes");
    }
}

static void create_task_done(struct snapshot_store *store)
{
    struct snapshot_create *create = &store->create;
    struct snapshot_task *task = &create->task;
    enum error error = task->outcome.error;
    enum snapshot_create_state state = create->state;

    /* Running out of disk space while creating a file only aborts the snapshot, and isn't fatal. That applies to the
       snapshot file, and to the first save of the metadata file. Later saves overwrite the metadata in place and need
       no new space. */
    bool may_run_out_of_space =
        state == CREATE_WRITING || state == CREATE_SEALING || (state == CREATE_SAVING && task->save.create);
    if (error == ERR_NO_SPACE && may_run_out_of_space) {
        abort_create(store, false, task->outcome.text);
        return;
    }
    /* Somebody has deleted files, and the check for that will miss the current snapshot, too (host/deleted_files.c). An
       exit would lose what only the memory has. */
    if (error == ERR_NO_FILE && store->current.epoch != 0 && state != CREATE_DISCARDING) {
        abort_create(store, false, task->outcome.text);
        return;
    }
    if (error != ERR_OK && state == CREATE_VERIFYING) {
        logger_error(store->config.logger, "cannot read the snapshot back for verification", "cause=\"%s\"",
                     task->outcome.text);
        abort_create(store, true, task->outcome.text);
        return;
    }
    if (error != ERR_OK) {
        snapshot_fail(store, task->outcome.text);
        return;
    }
    if (create->aborted && state != CREATE_SAVING && state != CREATE_DISCARDING) {
        abort_create(store, false, "the snapshot was aborted");
        return;
    }

    switch (state) {
    case CREATE_WRITING:
        if (!create->produced) {
            write_next_chunks(store);
            break;
        }
        create->metadata.size_bytes = task->slice_offset + task->slice_bytes;
        create->state = CREATE_AWAITING_LOG;
        snapshot_create_await_log(store);
        break;
    case CREATE_SEALING:
        buffer_free(&task->data);
        create->reader = snapshot_reader_new();
        create->state = CREATE_VERIFYING;
        task->offset = 0;
        snapshot_task_submit(task, SNAPSHOT_READ);
        break;
    case CREATE_VERIFYING:
        verify_read_back(store);
        break;
    case CREATE_SAVING: {
        struct snapshot_metadata metadata = create->metadata;
        slot_file_saved(&store->metadata_file);
        finish_create(store);
        snapshot_set_current(store, &metadata);
        store->callbacks.made(store->user, metadata.index, metadata.size_bytes, create->began_at);
        store->create_finished(store);
        break;
    }
    case CREATE_DISCARDING:
        if (task->quarantined != NULL)
            logger_error(store->config.logger, "quarantined corrupt snapshot", "file=%s", task->quarantined);
        finish_create(store);
        store->callbacks.not_made(store->user, create->is_full, create->text);
        store->create_finished(store);
        break;
    case CREATE_IDLE:
    case CREATE_AWAITING_LOG:
        CHECK(false);
    }
}

void snapshot_store_create(struct snapshot_store *store, struct replog *replog)
{
    struct snapshot_create *create = &store->create;
    /* Don't create a local snapshot while a snapshot from the leader is being installed. A snapshot that is still being
       received is no obstacle, because the leader might never finish sending it. */
    bool installing = store->receive.state != RECEIVE_IDLE && store->receive.state != RECEIVE_RECEIVING;
    if (store->failed || create->state != CREATE_IDLE || installing) return;

    uint64_t snapshot_id = store->callbacks.entropy(store->user);
    if (replog_snapshot_begin(replog, snapshot_id, &create->header) != ERR_OK) return;
    uint64_t epoch = store->next_epoch++;
    create->replog = replog;
    create->began_at = replog_current(replog)->now;
    create->pinned = true;
    create->produced = false;
    create->aborted = false;
    create->writer = (struct snapshot_writer){.snapshot_id = snapshot_id};
    create->metadata = (struct snapshot_metadata){
        .epoch = epoch, .index = create->header.index, .term = create->header.term, .snapshot_id = snapshot_id};

    snapshot_task_begin(&create->task, store, create_task_done, epoch);
    logger_info(store->config.logger, "creating snapshot", "file=%s index=%" PRIu64, create->task.path,
                create->header.index);
    write_next_chunks(store);
}

void snapshot_store_abort_create(struct snapshot_store *store)
{
    if (store->create.state == CREATE_IDLE) return;
    store->create.aborted = true;
    release_state_pin(&store->create);
    snapshot_create_await_log(store);
}

bool snapshot_store_is_creating(const struct snapshot_store *store)
{
    return store->create.state != CREATE_IDLE;
}

bool snapshot_store_is_replacing(const struct snapshot_store *store)
{
    return snapshot_store_is_creating(store) || store->removal.active;
}

void snapshot_create_free(struct snapshot_store *store)
{
    /* Clear `pinned` so that finish_create doesn't call replog_snapshot_end: the replog might already have been
       freed. */
    store->create.pinned = false;
    finish_create(store);
}
