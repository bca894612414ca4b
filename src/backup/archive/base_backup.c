#include "backup/archive/base_backup.h"

#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include <zstd.h>

#include "backup/restore/snapshot_file.h"
#include "backup/storage/storage.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "etcd_files/bolt.h"
#include "etcd_files/etcd_db.h"

/* ---- etcd's snapshots ---- */

static bool is_etcd_snapshot(const struct scratch_file *snapshot)
{
    uint8_t beginning[BOLT_META_BYTES];
    ssize_t size = pread(snapshot->writer.fd, beginning, sizeof beginning, 0);
    return size > 0 && bolt_has_magic(bytes_of(beginning, (size_t)size));
}

/* A mapping takes no memory except for the pages that are read, and the kernel may evict those. */
static enum error map_snapshot(const struct scratch_file *snapshot, struct bytes *out, char *text)
{
    void *data = mmap(NULL, snapshot->writer.offset, PROT_READ, MAP_SHARED, snapshot->writer.fd, 0);
    *out = bytes_of(data, snapshot->writer.offset);
    return data != MAP_FAILED ? ERR_OK : error_format(text, ERR_IO, "can't map a temporary file: %s", strerror(errno));
}

static void unmap_snapshot(struct bytes mapped)
{
    munmap((void *)mapped.data, mapped.size);
}

/* ---- fetching ---- */

struct backup_download {
    struct storage_sink sink;
    struct archive *archive;
    const struct base_backup *backup;
    struct scratch_file *snapshot; /* NULL if the content is only hashed */
    ZSTD_DCtx *decompressor;       /* NULL if nothing is decompressed */
    struct digest *sha;
    uint64_t size_bytes;
};

static enum error decompress_piece(struct backup_download *download, struct bytes piece, char *text)
{
    uint8_t plain[STORAGE_PIECE_BYTES];
    ZSTD_inBuffer in = {piece.data, piece.size, 0};
    for (bool is_full = false; in.pos < in.size || is_full;) {
        ZSTD_outBuffer out = {plain, sizeof plain, 0};
        if (ZSTD_isError(ZSTD_decompressStream(download->decompressor, &out, &in)) ||
            out.pos > download->backup->plain_bytes - download->snapshot->writer.offset) {
            return error_format(text, ERR_CORRUPT_FILE, "it is corrupt, and can't be decompressed");
        }
        enum error error = scratch_file_append(download->snapshot, bytes_of(plain, out.pos), text);
        if (error != ERR_OK) return error;
        is_full = out.pos == out.size;
    }
    return ERR_OK;
}

static enum error download_piece(struct storage_sink *sink, struct bytes piece, char *text)
{
    struct backup_download *download = CONTAINER_OF(sink, struct backup_download, sink);
    if (piece.size == 0) return ERR_OK;
    digest_add(download->sha, piece);
    download->size_bytes += piece.size;
    observer_progress(download->archive->observer, "downloading", PROGRESS_BYTES, download->size_bytes,
                      download->backup->size_bytes);
    if (download->snapshot == NULL) return ERR_OK;
    return download->decompressor != NULL ? decompress_piece(download, piece, text)
                                          : scratch_file_append(download->snapshot, piece, text);
}

static enum error download_base_backup(struct archive *archive, const struct base_backup *backup,
                                       struct scratch_file *snapshot)
{
    struct backup_download download = {
        .sink = {download_piece}, .archive = archive, .backup = backup, .snapshot = snapshot};
    struct archive_object object = base_backup_object(backup);
    char name[TARGET_NAME_BYTES];
    download.sha = digest_new_sha256();
    if (snapshot != NULL && backup->plain_bytes != 0) {
        download.decompressor = ZSTD_createDCtx();
        CHECK(download.decompressor != NULL);
    }
    archive->missing = (struct archive_object){0};
    enum error error = target_read_to_sink(archive->target, archive_object_name(object, name), backup->size_bytes,
                                           &download.sink, archive->text);
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES];
    digest_get(download.sha, checksum, sizeof checksum);
    digest_free(download.sha);
    ZSTD_freeDCtx(download.decompressor);

    error = archive_interpret_denial(archive, name, error);
    archive->read_bytes += download.size_bytes;
    archive->has_changed |= error == ERR_NO_FILE;
    if (error != ERR_OK) return error == ERR_NO_FILE ? archive_fail_missing(archive, object) : error;

    if (memcmp(checksum, backup->checksum, sizeof checksum) == 0) return ERR_OK;
    return archive_fail_object(archive, object,
                               download.size_bytes < backup->size_bytes ? "it is truncated"
                                                                        : "it is corrupt: its SHA-256 doesn't match");
}

enum error base_backup_verify(struct archive *archive, const struct base_backup *backup)
{
    return download_base_backup(archive, backup, NULL);
}

struct backup_load {
    const struct observer *observer;
    snapshot_chunk_consumer *consume;
    void *user;
    uint64_t done_bytes, total_bytes;
};

static bool forward_backup_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct backup_load *load = user;
    load->done_bytes = MIN(load->done_bytes + chunk->payload.size, load->total_bytes);
    observer_progress(load->observer, "loading", PROGRESS_BYTES, load->done_bytes, load->total_bytes);
    return load->consume == NULL || load->consume(load->user, header, chunk);
}

/* Returns ERR_CORRUPT_FILE, with the cause in `cause` if it is known, or ERR_IO with a message in archive->text. */
static enum error read_snapshot(struct archive *archive, const struct scratch_file *snapshot, struct backup_load *load,
                                char cause[static ERROR_TEXT_BYTES])
{
    enum error error;
    if (is_etcd_snapshot(snapshot)) {
        struct bytes mapped;
        if (map_snapshot(snapshot, &mapped, archive->text) != ERR_OK) return ERR_IO;
        error = etcd_db_read(mapped, forward_backup_chunk, load, cause);
        unmap_snapshot(mapped);
    } else {
        struct snapshot_summary summary;
        error = snapshot_file_read(snapshot->path, forward_backup_chunk, load, &summary, cause);
    }
    return error == ERR_OK ? ERR_OK : ERR_CORRUPT_FILE;
}

enum error base_backup_load(struct archive *archive, const struct base_backup *backup, snapshot_chunk_consumer *consume,
                            void *user)
{
    struct scratch_file snapshot;
    enum error error = scratch_file_open(&snapshot, archive->text);
    if (error != ERR_OK) return error;

    error = scratch_file_expect(&snapshot, backup->plain_bytes != 0 ? backup->plain_bytes : backup->size_bytes,
                                archive->text);
    if (error == ERR_OK) error = download_base_backup(archive, backup, &snapshot);
    if (error == ERR_OK) {
        struct backup_load load = {archive->observer, consume, user, 0, snapshot.writer.offset};
        char cause[ERROR_TEXT_BYTES];
        error = read_snapshot(archive, &snapshot, &load, cause);
        if (error == ERR_CORRUPT_FILE) {
            archive_fail_object(archive, base_backup_object(backup),
                                cause[0] != '\0' ? cause : "its keys or leases can't be loaded");
        }
    }
    scratch_file_close(&snapshot);
    return error;
}

/* ---- storing ---- */

enum error base_backup_inspect(const struct scratch_file *snapshot, struct base_backup *backup, bool *lacks_users,
                               char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_summary summary = {0};
    char cause[ERROR_TEXT_BYTES];
    enum error error;
    if (is_etcd_snapshot(snapshot)) {
        struct bytes mapped;
        if (map_snapshot(snapshot, &mapped, text) != ERR_OK) return ERR_IO;
        error = etcd_db_read_revision(mapped, &summary.header.position, cause);
        unmap_snapshot(mapped);
    } else {
        error = snapshot_file_read(snapshot->path, NULL, NULL, &summary, cause);
    }
    backup->revision = (uint64_t)summary.header.position;
    *lacks_users = summary.lacks_users;
    return error == ERR_OK ? ERR_OK : error_format(text, ERR_IO, "the node's snapshot can't be read: %.600s", cause);
}

/* Compresses one piece of the input, and appends the output to `out`. */
static void compress_piece(ZSTD_CCtx *compressor, struct bytes piece, bool is_last, struct buffer *out)
{
    ZSTD_inBuffer in = {piece.data, piece.size, 0};
    for (size_t unflushed = 1; is_last ? unflushed > 0 : in.pos < in.size;) {
        uint8_t packed[STORAGE_PIECE_BYTES];
        ZSTD_outBuffer output = {packed, sizeof packed, 0};
        unflushed = ZSTD_compressStream2(compressor, &output, &in, is_last ? ZSTD_e_end : ZSTD_e_continue);
        CHECK(!ZSTD_isError(unflushed));
        buffer_append(out, packed, output.pos);
    }
}

enum error base_backup_compress(struct scratch_file *snapshot, uint64_t archive_id, struct base_backup *backup,
                                char text[static ERROR_TEXT_BYTES])
{
    struct space_writer *writer = &snapshot->writer;
    backup->plain_bytes = writer->offset;
    uint32_t written_crc = snapshot->crc, read_crc = 0;
    writer->offset = writer->expected_bytes = snapshot->crc = 0;

    ZSTD_CCtx *compressor = ZSTD_createCCtx();
    CHECK(compressor != NULL);
    ZSTD_CCtx_setPledgedSrcSize(compressor, backup->plain_bytes);
    struct digest *sha = digest_new_sha256();
    struct buffer unwritten = {0};

    enum error error = ERR_OK;
    for (uint64_t read_bytes = 0; error == ERR_OK && read_bytes < backup->plain_bytes;) {
        uint8_t plain[STORAGE_PIECE_BYTES];
        ssize_t size = pread(writer->fd, plain, MIN(sizeof plain, backup->plain_bytes - read_bytes), (off_t)read_bytes);
        if (size <= 0) {
            error = error_format(text, ERR_IO, "can't read a temporary file; check the disk of %.300s",
                                 scratch_directory());
            break;
        }
        read_bytes += (uint64_t)size;
        read_crc = crc32c(read_crc, plain, (size_t)size);
        bool is_last = read_bytes == backup->plain_bytes;
        compress_piece(compressor, bytes_of(plain, (size_t)size), is_last, &unwritten);

        /* Random data grows by a few bytes per block. The excess waits, since it would overwrite unread input. */
        struct bytes packed = buffer_bytes(&unwritten);
        if (!is_last) packed.size = MIN(packed.size, read_bytes - writer->offset);
        if (packed.size == 0) continue;
        digest_add(sha, packed);
        error = scratch_file_append(snapshot, packed, text);
        buffer_consume(&unwritten, packed.size);
    }
    if (error == ERR_OK && read_crc != written_crc)
        error =
            error_format(text, ERR_IO, "a temporary file is corrupt; check the disk of %.300s", scratch_directory());
    if (error == ERR_OK && ftruncate(writer->fd, (off_t)writer->offset) != 0)
        error = error_format(text, ERR_IO, "can't truncate a temporary file: %s", strerror(errno));

    digest_get(sha, backup->checksum, ARCHIVE_CHECKSUM_BYTES);
    backup->id = base_backup_id(archive_id, get_u32(backup->checksum));
    backup->size_bytes = writer->offset;
    buffer_free(&unwritten);
    digest_free(sha);
    ZSTD_freeCCtx(compressor);
    return error;
}

enum error base_backup_upload(struct archive *archive, const struct scratch_file *compressed,
                              const struct base_backup *backup)
{
    char name[TARGET_NAME_BYTES];
    archive_object_name(base_backup_object(backup), name);
    enum error error = target_create_from_fd(archive->target, name, compressed->writer.fd, archive->text);
    return error == ERR_EXISTS ? ERR_OK : error;
}

enum error base_backup_confirm_upload(struct archive *archive, const struct base_backup *backup)
{
    enum error error = base_backup_verify(archive, backup);
    if (error != ERR_CORRUPT_FILE) return error;

    /* Objects can't be overwritten, so this one would block a retry that has the same content, and so the same name. */
    char name[TARGET_NAME_BYTES], ignored[ERROR_TEXT_BYTES];
    target_remove(archive->target, archive_object_name(base_backup_object(backup), name), ignored);
    return error;
}
