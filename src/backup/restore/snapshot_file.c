#include "backup/restore/snapshot_file.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/etcd_import/etcd_data.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "base/mem.h"
#include "kv/kv_snapshot.h"
#include "kv/prefix_quota.h"
#include "kv/revision_times.h"
#include "os/disk.h"
#include "replog/files/disk_tools.h"

#define READ_BLOCK_BYTES (1024u * 1024)

bool snapshot_count_keys(uint64_t *count, struct bytes payload)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    reader.keeps_compressed = true; /* the reader still validates each block */
    struct snapshot_item item;
    while (snapshot_item_next(&reader, &item)) *count += snapshot_item_exists(&item);
    return snapshot_item_reader_close(&reader);
}

struct snapshot_file_reader {
    const char *path;
    snapshot_chunk_consumer *consume;
    void *user;
    const struct observer *observer;
    const char *phase;
    struct snapshot_reader *reader;
    struct snapshot_summary *summary;
    uint64_t size_bytes;          /* of the file */
    bool ended;                   /* the end chunk was read; in a backup, a trailer follows */
    struct digest *sha;           /* of a backup's bytes before its trailing SHA-256 */
    bool is_backup;               /* the file's size shows that it ends with a backup's trailer */
    const uint32_t *verified_crc; /* see snapshot_file_check; if it is set, `crc` is computed instead of `sha` */
    uint32_t crc;
    struct revision_times times;
    char *text;
};

static enum error fail_as_corrupt_at(struct snapshot_file_reader *reading, uint64_t offset, const char *what)
{
    return error_format(reading->text, ERR_CORRUPT_FILE, "%.500s: offset %" PRIu64 ": %s", reading->path, offset, what);
}

static enum error consume_file_chunks(struct snapshot_file_reader *reading)
{
    struct snapshot_chunk chunk;
    enum error error;
    while ((error = snapshot_reader_next(reading->reader, &chunk)) == ERR_OK) {
        const struct snapshot_header *header = snapshot_reader_header(reading->reader);
        reading->summary->chunk_count++;
        if (chunk.type == SNAPSHOT_CHUNK_HEADER) reading->summary->header = *header;
        if (kv_chunk_marks_missing_users(&chunk)) reading->summary->lacks_users = true;
        if (chunk.type == KV_CHUNK_KEYS && !snapshot_count_keys(&reading->summary->key_count, chunk.payload)) {
            return fail_as_corrupt_at(reading, chunk.offset, "the keys can't be read");
        }
        if (chunk.type == KV_CHUNK_TIMES && revision_times_decode(&reading->times, chunk.payload) == ERR_OK)
            reading->summary->last_write_s = revision_times_last_second(&reading->times);
        if (reading->consume != NULL && !reading->consume(reading->user, header, &chunk)) return ERR_IO;
        reading->ended = chunk.type == SNAPSHOT_CHUNK_END;
        if (reading->ended) return ERR_OK;
    }
    if (error == ERR_NOT_READY) return ERR_OK;
    if (error == ERR_CORRUPT_FILE && reading->summary->chunk_count == 0) {
        return fail_as_corrupt_at(reading, 0,
                                  "this is neither a snapshot nor an etcd backup, or its header is corrupt");
    }
    fail_as_corrupt_at(reading, snapshot_reader_offset(reading->reader), snapshot_reader_corruption(reading->reader));
    return error;
}

/* Checks the bytes after the end chunk. A node's snapshot file must have none. A backup file has zero padding, and then
   the SHA-256 of all preceding bytes. */
static enum error check_backup_trailer(struct snapshot_file_reader *reading, uint64_t offset, struct bytes block)
{
    uint64_t end = snapshot_reader_offset(reading->reader), sha_at = reading->size_bytes - SHA256_BYTES;
    if (end == reading->size_bytes) return ERR_OK;
    uint64_t aligned = (end + SNAPSHOT_COPY_ALIGNMENT - 1) / SNAPSHOT_COPY_ALIGNMENT * SNAPSHOT_COPY_ALIGNMENT;
    if (!reading->is_backup || sha_at != aligned)
        return fail_as_corrupt_at(reading, end, "unexpected data after the end of the snapshot");
    uint8_t digest[SHA256_BYTES];
    digest_get(reading->sha, digest, sizeof digest);
    for (size_t i = 0; i < block.size; i++) {
        uint64_t at = offset + i;
        if (at < end || (at >= sha_at && reading->verified_crc != NULL)) continue;
        if (block.data[i] == (at < sha_at ? 0 : digest[at - sha_at])) continue;
        return fail_as_corrupt_at(
            reading, at, at < sha_at ? "unexpected data after the end of the snapshot" : "the SHA-256 doesn't match");
    }
    return ERR_OK;
}

static enum error consume_file_block(struct snapshot_file_reader *reading, uint64_t offset, struct bytes block)
{
    if (reading->verified_crc != NULL) {
        reading->crc = crc32c(reading->crc, block.data, block.size);
    } else if (reading->is_backup) {
        uint64_t left = reading->size_bytes - SHA256_BYTES > offset ? reading->size_bytes - SHA256_BYTES - offset : 0;
        digest_add(reading->sha, bytes_of(block.data, left < block.size ? (size_t)left : block.size));
    }
    enum error error = ERR_OK;
    if (!reading->ended) {
        snapshot_reader_feed(reading->reader, block);
        error = consume_file_chunks(reading);
    }
    return error == ERR_OK && reading->ended ? check_backup_trailer(reading, offset, block) : error;
}

static enum error read_file_blocks(struct snapshot_file_reader *reading, struct disk *disk, struct disk_file *file)
{
    /* On some processors, the kernel copies several times slower to a block that begins just after a page boundary, as a
       large one from malloc does. */
    uint8_t *block = mem_alloc_aligned(DISK_ALIGNMENT, READ_BLOCK_BYTES);
    uint64_t offset = 0;
    size_t got = READ_BLOCK_BYTES;
    enum error error = disk_size(disk, file, &reading->size_bytes);
    if (error != ERR_OK) snprintf(reading->text, ERROR_TEXT_BYTES, "%s", disk->error_text);
    reading->is_backup = reading->size_bytes % SNAPSHOT_COPY_ALIGNMENT == SHA256_BYTES;
    reading->sha = digest_new_sha256();
    while (error == ERR_OK && got == READ_BLOCK_BYTES) {
        observer_progress(reading->observer, reading->phase, PROGRESS_BYTES, offset, reading->size_bytes);
        error = disk_read(disk, file, offset, block, READ_BLOCK_BYTES, &got);
        if (error != ERR_OK) {
            snprintf(reading->text, ERROR_TEXT_BYTES, "%s", disk->error_text);
            break;
        }
        error = consume_file_block(reading, offset, bytes_of(block, got));
        offset += got;
    }
    reading->summary->size_bytes = offset;
    reading->summary->snapshot_bytes = snapshot_reader_offset(reading->reader);
    if (error == ERR_OK && !reading->ended) error = fail_as_corrupt_at(reading, offset, "the file is truncated");
    if (error == ERR_OK && reading->verified_crc != NULL && reading->crc != *reading->verified_crc)
        error = fail_as_corrupt_at(reading, 0, "the file differs from what was written");
    digest_free(reading->sha);
    mem_free(block);
    return error;
}

static bool consume_etcd_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct snapshot_file_reader *reading = user;
    struct snapshot_summary *summary = reading->summary;
    summary->header = *header;
    summary->chunk_count++;
    if (chunk->type == KV_CHUNK_KEYS) snapshot_count_keys(&summary->key_count, chunk->payload);
    observer_progress(reading->observer, reading->phase, PROGRESS_KEYS, summary->key_count, 0);
    return reading->consume == NULL || reading->consume(reading->user, header, chunk);
}

static enum error read_any_format(struct snapshot_file_reader *reading)
{
    const char *path = reading->path;
    struct snapshot_summary *out = reading->summary;
    char *text = reading->text;
    *out = (struct snapshot_summary){0};
    text[0] = '\0';
    if (snapshot_file_check_path(path, text) != ERR_OK) return ERR_CONFIG;

    char *etcd = etcd_data_find(path);
    if (etcd != NULL) {
        out->is_etcd = true;
        out->lacks_log = etcd_data_lacks_log(etcd);
        observer_progress(reading->observer, reading->phase, PROGRESS_KEYS, 0, 0);
        struct etcd_db_options options = {.omits_values = reading->consume == NULL,
                                          .verified_crc = reading->verified_crc};
        enum error error =
            etcd_data_read(etcd, &options, consume_etcd_chunk, reading, &out->size_bytes, &out->rejected_count, text);
        observer_progress_end(reading->observer);
        mem_free(etcd);
        return error;
    }
    struct os_disk disk;
    struct disk_file *file;
    os_disk_init(&disk);
    enum error error = disk_open(&disk.port, path, DISK_READ, &file);
    if (error == ERR_OK) {
        reading->reader = snapshot_reader_new();
        error = read_file_blocks(reading, &disk.port, file);
        observer_progress_end(reading->observer);
        snapshot_reader_free(reading->reader);
        buffer_free(&reading->times.markers);
        disk_close(&disk.port, file);
    } else {
        disk_text_copy(text, disk.port.error_text);
    }
    os_disk_destroy(&disk);
    return error;
}

enum error snapshot_file_read(const char *path, snapshot_chunk_consumer *consume, void *user,
                              struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES])
{
    return snapshot_file_read_observed(path, consume, user, NULL, NULL, out, text);
}

enum error snapshot_file_read_observed(const char *path, snapshot_chunk_consumer *consume, void *user,
                                       const struct observer *observer, const char *phase, struct snapshot_summary *out,
                                       char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_file_reader reading = {.path = path,
                                           .consume = consume,
                                           .user = user,
                                           .observer = observer,
                                           .phase = phase,
                                           .summary = out,
                                           .text = text};
    return read_any_format(&reading);
}

enum error snapshot_file_check(const char *path, const uint32_t *verified_crc, const struct observer *observer,
                               struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_file_reader reading = {.path = path,
                                           .observer = observer,
                                           .phase = "checking",
                                           .summary = out,
                                           .verified_crc = verified_crc,
                                           .text = text};
    return read_any_format(&reading);
}

void snapshot_file_report_rejected(const struct snapshot_summary *summary, const struct observer *observer)
{
    if (summary->rejected_count == 0) return;
    observer_warn(observer,
                  "as a restarted etcd would, the conversion skips %" PRIu64
                  " of the last requests in its WAL, for reasons "
                  "such as a missing lease or permission. That is normal",
                  summary->rejected_count);
}

struct origin_reader {
    bool is_read, has_quotas;
};

static bool stop_after_quotas(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    struct origin_reader *reader = user;
    if (chunk->type == KV_CHUNK_PREFIX_QUOTAS) {
        struct prefix_quotas quotas = {0};
        reader->has_quotas = prefix_quotas_decode(&quotas, chunk->payload) != ERR_OK || quotas.count > 0;
        prefix_quotas_free(&quotas);
    }
    reader->is_read = chunk->type >= KV_CHUNK_PREFIX_QUOTAS;
    return !reader->is_read;
}

uint64_t snapshot_cluster_id(const struct snapshot_header *header)
{
    /* An offline log needs a cluster ID, and is given 1 if the files have none. */
    return header->cluster_id > 1 ? header->cluster_id : 0;
}

bool snapshot_file_read_origin(const char *path, struct snapshot_origin *out)
{
    struct snapshot_summary summary = {0};
    char text[ERROR_TEXT_BYTES], *database = etcd_data_find(path);
    struct origin_reader reader = {0};
    if (database != NULL) {
        reader.is_read = etcd_data_read_origin(database, &summary.header, text) == ERR_OK;
    } else {
        snapshot_file_read(path, stop_after_quotas, &reader, &summary, text);
    }

    const struct snapshot_header *header = &summary.header;
    *out = (struct snapshot_origin){.cluster_id = snapshot_cluster_id(header),
                                    .fork_id = header->members.fork_id,
                                    .revision = header->position,
                                    .index = header->index,
                                    .is_etcd = database != NULL,
                                    .lacks_users = summary.lacks_users,
                                    .has_quotas = reader.has_quotas};
    mem_free(database);
    return reader.is_read;
}

enum error snapshot_file_check_path(const char *path, char text[static ERROR_TEXT_BYTES])
{
    size_t scheme_bytes = strcspn(path, ":/");
    if (strncmp(path + scheme_bytes, "://", 3) != 0) return ERR_OK;
    return error_format(text, ERR_CONFIG,
                        "%.500s is a URL, but a backup is a local file; copy it with another tool, or keep an archive "
                        "in S3 with `coracle archive`",
                        path);
}

enum error snapshot_file_reject_database(const char *path, char text[static ERROR_TEXT_BYTES])
{
    return error_format(text, ERR_CORRUPT_FILE,
                        "%.300s has no checksum, so it is a truncated backup, or an etcd member's database, which may "
                        "lack the newest writes. Use a backup or the member's data directory; `coracle restore "
                        "--skip-hash-check` accepts this file anyway",
                        path);
}
