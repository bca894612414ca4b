#include "base/mem.h"
#include "replog/log/wal_format.h"
#include "replog/log/wal_internal.h"

/* The position of a batch in the in-memory index. */
struct batch_position {
    uint32_t segment, batch;
};

/* Finds the batch that contains the entry. Returns false if the WAL doesn't have the entry. */
static bool find_batch(const struct wal *wal, raft_index index, struct batch_position *out)
{
    if (index > wal->last_index) return false;
    for (uint32_t i = wal->segment_count; i-- > 0;) {
        const struct wal_segment *segment = &wal->segments[i];
        if (segment->batch_count == 0 || segment->batches[0].first_index > index) continue;
        uint32_t low = 0, high = segment->batch_count; /* invariant: batches[low] starts at or before `index` */
        while (high - low > 1) {
            uint32_t middle = low + (high - low) / 2;
            if (segment->batches[middle].first_index <= index) {
                low = middle;
            } else {
                high = middle;
            }
        }
        *out = (struct batch_position){i, low};
        return true;
    }
    return false;
}

static bool advance_to_next_batch(const struct wal *wal, struct batch_position *position)
{
    if (++position->batch < wal->segments[position->segment].batch_count) return true;
    position->batch = 0;
    while (++position->segment < wal->segment_count) {
        if (wal->segments[position->segment].batch_count > 0) return true;
    }
    return false;
}

static const struct wal_batch_ref *batch_at(const struct wal *wal, struct batch_position position)
{
    return &wal->segments[position.segment].batches[position.batch];
}

/* Returns the index of the batch's last entry that is still part of the log. If the batch has entries after that one, a
   later batch has replaced them. */
static raft_index batch_last(const struct wal *wal, struct batch_position position)
{
    return advance_to_next_batch(wal, &position) ? batch_at(wal, position)->first_index - 1 : wal->last_index;
}

struct read_batch {
    struct wal_file file;
    uint64_t offset;
    size_t bytes;
    char *path;
    /* Results, set by the writer thread, unless `decoded` comes from wal->kept: */
    struct wal_batch decoded;
    enum error error;
    /* The file couldn't be opened. That doesn't imply corruption: the process may be out of file descriptors. */
    bool unopened;
    uint64_t bad_offset;
};

struct wal_read {
    struct disk_job job;
    struct wal *wal;
    LIST_ENTRY(wal_read) in_wal;
    uint64_t log_id;
    raft_index first_index, last_index;
    uint64_t bytes_max;
    void (*done)(void *user, uint64_t request_id, struct entry *const *entries, uint32_t count);
    void *user;
    uint64_t request_id;
    struct read_batch *batches;
    uint32_t batch_count;
    struct disk_outcome outcome; /* the I/O error, if any */
};

static void wal_read_free(struct wal_read *read)
{
    for (uint32_t i = 0; i < read->batch_count; i++) {
        wal_batch_free(&read->batches[i].decoded);
        mem_free(read->batches[i].path);
    }
    mem_free(read->batches);
    mem_free(read);
}

static enum error read_batch(struct wal_read *read, struct read_batch *batch, struct disk *disk)
{
    batch->bad_offset = batch->offset;
    struct disk_file *file;
    enum error error = disk_open(disk, batch->path, DISK_READ, &file);
    batch->unopened = error != ERR_OK && error != ERR_NO_FILE;
    if (error != ERR_OK) return error;
    uint8_t *data = mem_alloc(batch->bytes);
    size_t got;
    error = disk_read(disk, file, batch->offset, data, batch->bytes, &got);
    disk_close(disk, file);
    struct wal_block_header first;
    if (error == ERR_OK && (got < WAL_BLOCK_BYTES ||
                            wal_block_verify(read->log_id, batch->file, (uint32_t)(batch->offset / WAL_BLOCK_BYTES),
                                             data, &first) != WAL_BLOCK_GOOD)) {
        error = ERR_CORRUPT_FILE;
    }
    if (error == ERR_OK) {
        struct wal_batch_location location = {
            .log_id = read->log_id, .file = batch->file, .offset = batch->offset, .batch_number = first.batch_number};
        error = wal_batch_decode(&location, data, got, &batch->decoded.entries, &batch->decoded.entry_count,
                                 &batch->bad_offset);
    }
    mem_free(data);
    return error;
}

static void wal_read_run(struct disk_job *job, struct disk *disk)
{
    struct wal_read *read = CONTAINER_OF(job, struct wal_read, job);
    /* The batches were chosen by their size on disk. If they are compressed, bytes_max may be reached much earlier. */
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < read->batch_count && (bytes == 0 || bytes < read->bytes_max); i++) {
        struct read_batch *batch = &read->batches[i];
        if (batch->decoded.entry_count == 0) batch->error = read_batch(read, batch, disk);
        if (batch->error != ERR_OK) {
            if (batch->error != ERR_CORRUPT_FILE) disk_outcome_set(&read->outcome, batch->error, disk);
            return;
        }
        for (uint32_t j = 0; j < batch->decoded.entry_count; j++) {
            const struct entry *entry = batch->decoded.entries[j];
            if (entry_index(entry) >= read->first_index) bytes += entry->record_bytes;
        }
    }
}

/* Returns true if entry `index` is still stored in this batch. The batch may have been replaced or removed while the
   read was in flight. */
static bool batch_is_unmoved(const struct wal *wal, const struct read_batch *batch, raft_index index,
                             struct batch_position *position)
{
    return find_batch(wal, index, position) && wal->segments[position->segment].file.number == batch->file.number &&
           (uint64_t)batch_at(wal, *position)->offset_units * WAL_BATCH_ALIGNMENT == batch->offset;
}

/* Moves the batch's entries to wal->kept. */
static void keep_batch(struct wal *wal, struct read_batch *batch)
{
    wal_batch_free(&wal->kept.decoded);
    wal->kept =
        (struct wal_kept_batch){.file_number = batch->file.number, .offset = batch->offset, .decoded = batch->decoded};
    batch->decoded = (struct wal_batch){0};
}

/* Moves the entries of wal->kept to the batch, if they are its entries. */
static void take_kept_batch(struct wal *wal, struct read_batch *batch)
{
    if (wal->kept.file_number != batch->file.number || wal->kept.offset != batch->offset) return;
    batch->decoded = wal->kept.decoded;
    wal->kept = (struct wal_kept_batch){0};
}

static void wal_read_done(struct disk_job *job)
{
    struct wal_read *read = CONTAINER_OF(job, struct wal_read, job);
    struct wal *wal = read->wal;
    LIST_REMOVE(read, in_wal);

    uint32_t capacity = 0;
    for (uint32_t i = 0; i < read->batch_count; i++) capacity += read->batches[i].decoded.entry_count;
    struct entry **entries = mem_alloc(((size_t)capacity + 1) * sizeof *entries);
    uint32_t count = 0;
    uint64_t bytes = 0;
    raft_index index = read->first_index;
    struct read_batch *unfinished = NULL;
    for (uint32_t i = 0; i < read->batch_count; i++) {
        struct read_batch *batch = &read->batches[i];
        struct batch_position position;
        if (!batch_is_unmoved(wal, batch, index, &position)) break;
        if (batch->unopened) {
            logger_warn(wal->config.logger, "cannot open WAL segment", "cause=\"%s\"", read->outcome.text);
            break;
        }
        if (batch->error != ERR_OK) {
            wal_segment_mark_corrupt(wal, &wal->segments[position.segment], batch->bad_offset,
                                     batch->error == ERR_CORRUPT_FILE ? "the block is corrupt" : read->outcome.text);
            break;
        }
        raft_index last = min_u64(batch_last(wal, position), read->last_index);
        for (uint32_t j = 0; j < batch->decoded.entry_count && index <= last; j++) {
            struct entry *entry = batch->decoded.entries[j];
            if (entry_index(entry) != index) continue;
            if (count > 0 && bytes + entry->record_bytes > read->bytes_max) {
                unfinished = batch;
                last = 0; /* bytes_max is reached */
                break;
            }
            bytes += entry->record_bytes;
            entries[count++] = entry;
            index++;
        }
        if (index <= last || last == 0) break;
    }
    read->done(read->user, read->request_id, entries, count);
    if (unfinished != NULL) keep_batch(wal, unfinished);
    mem_free(entries);
    wal_read_free(read);
}

void wal_read(struct wal *wal, raft_index first_index, raft_index last_index, uint64_t bytes_max,
              void (*done)(void *user, uint64_t request_id, struct entry *const *entries, uint32_t count), void *user,
              uint64_t request_id)
{
    struct wal_read *read = mem_alloc_zero(sizeof *read);
    read->wal = wal;
    read->log_id = wal->log_id;
    read->first_index = first_index;
    read->last_index = last_index;
    read->bytes_max = bytes_max;
    read->done = done;
    read->user = user;
    read->request_id = request_id;

    struct batch_position position;
    uint32_t capacity = 0;
    uint64_t bytes = 0;
    bool more = find_batch(wal, first_index, &position);
    while (more && batch_at(wal, position)->first_index <= last_index && (bytes == 0 || bytes < bytes_max)) {
        const struct wal_batch_ref *ref = batch_at(wal, position);
        MEM_GROW(read->batches, read->batch_count, capacity);
        struct read_batch *batch = &read->batches[read->batch_count++];
        *batch = (struct read_batch){
            .file = wal->segments[position.segment].file,
            .offset = (uint64_t)ref->offset_units * WAL_BATCH_ALIGNMENT,
            .bytes = (size_t)ref->size_units * WAL_BATCH_ALIGNMENT,
        };
        batch->path = wal_segment_path(wal, batch->file);
        take_kept_batch(wal, batch);
        bytes += batch->bytes;
        more = advance_to_next_batch(wal, &position);
    }

    LIST_INSERT_HEAD(&wal->reads, read, in_wal);
    read->job = (struct disk_job){.run = wal_read_run, .done = wal_read_done};
    disk_submit(wal->config.queue, &read->job);
}

void wal_reads_free(struct wal *wal)
{
    struct wal_read *read;
    while ((read = LIST_FIRST(&wal->reads)) != NULL) {
        LIST_REMOVE(read, in_wal);
        wal_read_free(read);
    }
    wal_batch_free(&wal->kept.decoded);
}
