#include "server/snapshot_copies.h"

#include "base/check.h"
#include "base/digest.h"
#include "base/mem.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_snapshot.h"
#include "replog/files/disk_tools.h"

#include <sys/queue.h>

struct snapshot_copies {
    struct snapshot_handler *snapshots;
    struct disk_queue *queue;
    struct logger *logger;
    LIST_HEAD(, snapshot_copy) open;
};

struct snapshot_copy {
    struct disk_job job;
    struct snapshot_copies *copies;
    LIST_ENTRY(snapshot_copy) in_copies;
    struct snapshot_pin pin; /* keeps the file on the disk */
    api_snapshot_reader read;
    void *user;
    bool reading; /* the job is under way */
    bool closed;
    /* Used by the job's `run`: */
    char *path;
    uint64_t offset, size_bytes;    /* of the copy */
    struct etcd_db_writer *etcd_db; /* makes the copy; NULL if the copy is the file itself, followed by zeros */
    bool has_users;
    struct buffer data;   /* the next part of the copy */
    uint64_t file_offset; /* how far the file was read */
    struct buffer slice;
    struct snapshot_reader *reader;
    struct snapshot_writer writer;
    struct digest *sha;
    struct disk_outcome outcome;
};

static void copy_free(struct snapshot_copy *copy)
{
    LIST_REMOVE(copy, in_copies);
    snapshot_handler_unpin(copy->copies->snapshots, &copy->pin);
    snapshot_reader_free(copy->reader);
    mem_free(copy->path);
    buffer_free(&copy->data);
    buffer_free(&copy->slice);
    etcd_db_writer_free(copy->etcd_db);
    digest_free(copy->sha);
    mem_free(copy);
}

static enum error corrupt(struct snapshot_copy *copy, const char *what)
{
    disk_text_format(copy->outcome.text, "%s: offset %llu: %s", copy->path, (unsigned long long)copy->file_offset,
                     what);
    return ERR_CORRUPT_FILE;
}

/* Sets the size of a copy of the file, where `bytes` follow what was copied so far. */
static void set_size(struct snapshot_copy *copy, uint64_t bytes)
{
    bytes += copy->offset + copy->data.size;
    copy->size_bytes = (bytes + SNAPSHOT_COPY_ALIGNMENT - 1) / SNAPSHOT_COPY_ALIGNMENT * SNAPSHOT_COPY_ALIGNMENT;
}

/* Reads the next slice of the file. Copies the chunks that are complete now, and the zeros after the last one. */
static enum error read_file(struct snapshot_copy *copy, struct disk *disk)
{
    uint64_t left = copy->pin.snapshot.size_bytes - copy->file_offset;
    size_t size = left < SNAPSHOT_COPY_SLICE_BYTES ? (size_t)left : SNAPSHOT_COPY_SLICE_BYTES;
    size_t got = 0;
    buffer_reserve(&copy->slice, SNAPSHOT_COPY_SLICE_BYTES);
    enum error error = disk_read_file(disk, copy->path, copy->file_offset, copy->slice.data, size, &got);
    if (error != ERR_OK) return disk_outcome_take(&copy->outcome, error, disk);
    if (got != size) return corrupt(copy, "it ends early");
    snapshot_reader_feed(copy->reader, bytes_of(copy->slice.data, size));
    struct snapshot_chunk chunk;
    while ((error = snapshot_reader_next(copy->reader, &chunk)) == ERR_OK) {
        kv_snapshot_write_backup_chunk(&copy->writer, snapshot_reader_header(copy->reader), &chunk, copy->has_users,
                                       &copy->data);
        set_size(copy, copy->pin.snapshot.size_bytes - snapshot_reader_offset(copy->reader));
    }
    if (error != ERR_NOT_READY) return corrupt(copy, snapshot_reader_corruption(copy->reader));
    copy->file_offset += size;
    if (size < left) return ERR_OK;
    if (!snapshot_reader_complete(copy->reader)) return corrupt(copy, "it ends early");
    while (copy->offset + copy->data.size < copy->size_bytes) buffer_append_byte(&copy->data, 0);
    return ERR_OK;
}

static void snapshot_copies_read_run(struct disk_job *job, struct disk *disk)
{
    struct snapshot_copy *copy = CONTAINER_OF(job, struct snapshot_copy, job);
    buffer_clear(&copy->data);
    if (copy->size_bytes > 0 && copy->offset == copy->size_bytes) {
        uint8_t digest[SHA256_BYTES];
        digest_get(copy->sha, digest, sizeof digest);
        buffer_append(&copy->data, digest, sizeof digest);
        return;
    }
    if (copy->etcd_db != NULL) {
        copy->outcome.error = etcd_db_writer_step(copy->etcd_db, disk, &copy->data, copy->outcome.text);
        copy->size_bytes = etcd_db_writer_file_bytes(copy->etcd_db);
    } else {
        copy->outcome.error = read_file(copy, disk);
    }
    digest_add(copy->sha, buffer_bytes(&copy->data));
    copy->offset += copy->data.size;
}

static void read_next(struct snapshot_copy *copy)
{
    CHECK(!copy->reading && !copy->closed && copy->outcome.error == ERR_OK);
    copy->reading = true;
    disk_submit(copy->copies->queue, &copy->job);
}

static void snapshot_copies_read_done(struct disk_job *job)
{
    struct snapshot_copy *copy = CONTAINER_OF(job, struct snapshot_copy, job);
    copy->reading = false;
    if (copy->closed) {
        copy_free(copy);
        return;
    }
    enum error error = copy->outcome.error;
    if (error == ERR_OK && copy->data.size == 0) { /* no part is complete yet */
        read_next(copy);
        return;
    }
    if (error != ERR_OK) {
        logger_error(copy->copies->logger, "snapshot can't be read for a client", "cause=\"%s\"", copy->outcome.text);
        snapshot_handler_suspect(copy->copies->snapshots, copy->pin.snapshot.epoch);
    }
    copy->read(copy->user, error, error == ERR_OK ? buffer_bytes(&copy->data) : bytes_of(NULL, 0),
               copy->size_bytes - copy->offset);
}

static enum error open_copy(void *host, struct api_snapshot_kind kind, api_snapshot_reader read, void *user,
                            struct snapshot_copy **out)
{
    struct snapshot_copies *copies = host;
    uint32_t count = 0, etcd_count = kind.own_format ? 0 : 1;
    struct snapshot_copy *copy;
    LIST_FOREACH (copy, &copies->open, in_copies) {
        count++;
        if (copy->etcd_db != NULL) etcd_count++;
    }
    copy = mem_alloc_zero(sizeof *copy);
    enum error error = snapshot_handler_pin(copies->snapshots, &copy->pin);
    if (error == ERR_OK && (count >= SNAPSHOT_COPIES_MAX || etcd_count > SNAPSHOT_ETCD_COPIES_MAX)) {
        snapshot_handler_unpin(copies->snapshots, &copy->pin);
        error = ERR_OVERLOADED;
    }
    if (error != ERR_OK) {
        mem_free(copy);
        return error;
    }
    copy->job = (struct disk_job){.run = snapshot_copies_read_run, .done = snapshot_copies_read_done};
    copy->copies = copies;
    copy->read = read;
    copy->user = user;
    copy->path = snapshot_handler_current_path(copies->snapshots);
    copy->has_users = kind.has_users;
    if (kind.own_format) {
        set_size(copy, copy->pin.snapshot.size_bytes);
        copy->reader = snapshot_reader_new();
    } else {
        copy->etcd_db = etcd_db_writer_new(copy->path, kind.has_users);
    }
    copy->sha = digest_new_sha256();
    LIST_INSERT_HEAD(&copies->open, copy, in_copies);
    *out = copy;
    return ERR_OK;
}

static void close_copy(struct snapshot_copy *copy)
{
    copy->closed = true;
    if (!copy->reading) copy_free(copy); /* else the end of the job frees it */
}

const struct api_snapshots snapshot_copies_functions = {.open = open_copy, .next = read_next, .close = close_copy};

struct snapshot_copies *snapshot_copies_new(struct snapshot_handler *snapshots, struct disk_queue *queue,
                                            struct logger *logger)
{
    struct snapshot_copies *copies = mem_alloc_zero(sizeof *copies);
    *copies = (struct snapshot_copies){.snapshots = snapshots, .queue = queue, .logger = logger};
    return copies;
}

void snapshot_copies_free(struct snapshot_copies *copies)
{
    if (copies == NULL) return;
    while (!LIST_EMPTY(&copies->open)) copy_free(LIST_FIRST(&copies->open));
    mem_free(copies);
}

bool snapshot_copies_idle(const struct snapshot_copies *copies)
{
    const struct snapshot_copy *copy;
    LIST_FOREACH (copy, &copies->open, in_copies) {
        if (copy->reading) return false;
    }
    return true;
}
