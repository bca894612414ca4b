/* wal_append.c - appends batches to the WAL, with one write and one fsync each. */
#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "replog/log/wal_internal.h"

/* Batches up to this size are encoded on the core thread, so that they can be submitted to the kernel without the
   writer thread. */
#define SMALL_BATCH_BYTES (64u * 1024)

static struct wal_segment *current_segment(struct wal *wal)
{
    if (wal->segment_count == 0 || wal->roll) return NULL; /* WAL rules 2 and 3 */
    return &wal->segments[wal->segment_count - 1];
}

static void release_written_entries(struct wal_write *write)
{
    for (uint32_t i = 0; i < write->entry_count; i++) entry_unref(write->entries[i]);
    write->entry_count = 0;
}

void wal_write_free(struct wal *wal)
{
    struct wal_write *write = &wal->write;
    if (write->target.file != NULL) disk_close(wal->config.disk, write->target.file);
    release_written_entries(write);
    mem_free(write->entries);
    mem_free(write->path);
    mem_free(write->buffer);
}

/* Allocates the write buffer. This runs on the core thread rather than the writer thread, because malloc has per-thread
   arenas: memory allocated by the writer thread wouldn't be reused for other threads after it is freed. */
static void reserve_buffer(struct wal_write *write)
{
    size_t needed = write->batch_bytes * (write->compresses ? 2 : 1);
    if (write->buffer_bytes < needed) {
        mem_free(write->buffer);
        write->buffer_bytes = needed > 2 * write->buffer_bytes ? needed : 2 * write->buffer_bytes;
        write->buffer = mem_alloc_aligned(DISK_ALIGNMENT, write->buffer_bytes);
    }
    POISON(write->buffer, write->buffer_bytes);
    UNPOISON(write->buffer, needed);
}

static void encode_batch(struct wal_write *write)
{
    uint8_t *batch = write->buffer;
    struct entry *const *entries = write->entries + write->batch_begin;
    uint32_t count = write->batch_end - write->batch_begin;
    if (write->compresses) {
        write->stored_bytes = wal_batch_encode_compressed(&write->location, write->commit, entries, count,
                                                          batch + write->batch_bytes, batch);
    } else {
        wal_batch_encode(&write->location, write->commit, entries, count, batch);
        write->stored_bytes = write->batch_bytes;
    }

    write->target.offset = write->location.offset;
    write->target.data = batch;
    write->target.size = write->stored_bytes;
}

static enum error open_segment(struct wal_write *write, struct disk *disk)
{
    if (write->target.file != NULL) disk_close(disk, write->target.file);
    write->target.file = NULL;
    enum error error = disk_open(disk, write->path, DISK_WRITE | DISK_UNCACHED, &write->target.file);
    /* Not earlier, because overlayfs copies a file when it is opened for writing. */
    if (error == ERR_OK) write->file_identity = disk_identity(disk, write->path);
    return error;
}

static void wal_append_run(struct disk_job *job, struct disk *disk)
{
    struct wal_write *write = CONTAINER_OF(job, struct wal_write, job);
    struct disk_write *target = &write->target;
    enum error error = write->path == NULL ? ERR_OK : open_segment(write, disk);
    if (job->write == NULL) encode_batch(write);
    if (error == ERR_OK) error = disk_write_through(disk, target->file, target->offset, target->data, target->size);
    disk_outcome_set(&target->outcome, error, disk);
}

static void select_next_batch(struct wal_write *write)
{
    size_t record_bytes = 0;
    write->batch_begin = write->batch_end;
    while (write->batch_end < write->entry_count) {
        size_t more = write->entries[write->batch_end]->record_bytes;
        if (write->batch_end > write->batch_begin && record_bytes + more > WAL_BATCH_RECORD_BYTES_TARGET) break;
        record_bytes += more;
        write->batch_end++;
    }
    write->batch_bytes = wal_batch_file_bytes(record_bytes);
}

static void wal_append_done(struct disk_job *job)
{
    struct wal *wal = CONTAINER_OF(job, struct wal, write.job);
    struct wal_write *write = &wal->write;
    write->submitted = false;
    mem_free(write->path);
    write->path = NULL;
    if (wal->failed) return;
    if (write->target.outcome.error != ERR_OK) {
        wal_fail(wal, write->target.outcome.text);
        return;
    }

    raft_index first_index = entry_index(write->entries[write->batch_begin]);
    const struct entry *last = write->entries[write->batch_end - 1];
    struct wal_segment *segment = &wal->segments[wal->segment_count - 1];
    if (first_index <= wal->last_index) wal_index_truncate(wal, first_index);
    wal_index_add(segment, first_index, write->location.offset, write->stored_bytes);
    segment->used_bytes = write->location.offset + write->stored_bytes;
    segment->identity = write->file_identity;
    CHECK(segment->used_bytes <= segment->size_bytes);
    if (write->stored_bytes < write->batch_bytes) PROBE(LOG_BATCH_COMPRESSED);
    wal->written_bytes += write->stored_bytes;
    wal->next_batch_number++;
    wal->last_index = entry_index(last);
    wal->last_term = entry_term(last);
    wal->last_chain = entry_chain(last);
    write->uncompressed_bytes += write->batch_bytes;

    if (write->batch_end < write->entry_count) {
        write->previous_term = entry_term(last);
        write->previous_chain = entry_chain(last);
        select_next_batch(write);
        wal_submit_batch(wal);
        wal_schedule_maintenance(wal);
        return;
    }
    release_written_entries(write);
    write->active = false;
    wal_schedule_maintenance(wal);
    wal->callbacks.written(wal->user, write->number, write->uncompressed_bytes);
}

void wal_submit_batch(struct wal *wal)
{
    struct wal_write *write = &wal->write;
    CHECK(!write->submitted); /* the previous batch is synced (WAL rule 1 in wal_scan.h) */
    struct wal_segment *segment = current_segment(wal);
    write->waiting = segment == NULL || segment->used_bytes + write->batch_bytes > segment->size_bytes;
    if (write->waiting) {
        wal_schedule_maintenance(wal); /* switches segments, and then calls wal_submit_batch again */
        return;
    }

    struct wal_file file = segment->file;
    CHECK(file.number == wal->metadata.last_segment); /* WAL rule 5 */
    write->location = (struct wal_batch_location){
        .log_id = wal->log_id, .file = file, .offset = segment->used_bytes, .batch_number = wal->next_batch_number};
    if (write->file_number != file.number) write->path = wal_segment_path(wal, file);
    write->file_number = file.number;
    write->submitted = true;
    write->job = (struct disk_job){.run = wal_append_run, .done = wal_append_done, .urgent = true};
    write->compresses = wal->config.compresses && wal_batch_looks_compressible(write->entries + write->batch_begin,
                                                                               write->batch_end - write->batch_begin);
    reserve_buffer(write);
    if (write->path == NULL && write->batch_bytes <= SMALL_BATCH_BYTES) {
        encode_batch(write);
        write->job.write = &write->target;
    }
    disk_submit(wal->config.queue, &write->job);
}

void wal_append(struct wal *wal, struct raft_write *from)
{
    struct wal_write *write = &wal->write;
    /* Write nothing after a failure (durability rule 7 in raft.h); the caller keeps the entries. */
    if (wal->failed) return;
    CHECK(!write->active && !wal->resetting);
    CHECK(from->entry_count > 0 && from->first_index <= wal->last_index + 1);
    CHECK(entry_index(from->entries[0]) == from->first_index);

    if (write->entry_capacity < from->entry_count) {
        write->entries = mem_realloc(write->entries, from->entry_count * sizeof(struct entry *));
        write->entry_capacity = from->entry_count;
    }
    memcpy(write->entries, from->entries, from->entry_count * sizeof(struct entry *));
    memset(from->entries, 0, from->entry_count * sizeof(struct entry *));
    write->entry_count = from->entry_count;
    from->entry_count = 0;

    write->active = true;
    write->number = from->number;
    write->commit = from->commit;
    write->previous_term = from->previous_term;
    write->previous_chain = from->previous_chain;
    write->uncompressed_bytes = 0;
    write->batch_end = 0;
    select_next_batch(write);
    wal_submit_batch(wal);
}

uint64_t wal_written_bytes(const struct wal *wal)
{
    return wal->written_bytes;
}

bool wal_is_uncertain(const struct wal *wal)
{
    return wal->uncertain || wal->clearing;
}

void wal_clear_uncertainty(struct wal *wal)
{
    if (!wal->uncertain) return;
    wal->uncertain = false;
    wal->clearing = wal->roll = true; /* WAL rule 3 */
    wal_schedule_maintenance(wal);
}
