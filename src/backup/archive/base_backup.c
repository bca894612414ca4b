#include "backup/archive/base_backup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include <zstd.h>

#include "backup/restore/snapshot_file.h"
#include "backup/storage/storage.h"
#include "base/check.h"
#include "base/digest.h"
#include "os/file.h"

#define SCRATCH_ADVICE "set TMPDIR to a directory with enough free space for a base backup"

enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES])
{
    char name[4096];
    const char *directory = getenv("TMPDIR");
    if (directory == NULL || directory[0] == '\0') directory = "/var/tmp";
    snprintf(name, sizeof name, "%s/coracle-copy-XXXXXX", directory);
    *file = (struct scratch_file){.fd = mkostemp(name, O_CLOEXEC)};
    if (file->fd < 0) return error_format(text, ERR_IO, "%.300s: %s; " SCRATCH_ADVICE, directory, strerror(errno));

    unlink(name);
    snprintf(file->path, sizeof file->path, "/proc/self/fd/%d", file->fd);
    if (access(file->path, R_OK | W_OK) == 0) return ERR_OK;
    error_format(text, ERR_IO, "%s: %s; base backups need /proc to be mounted", file->path, strerror(errno));
    close(file->fd);
    return ERR_IO;
}

enum error scratch_file_append(struct scratch_file *file, struct bytes data, char text[static ERROR_TEXT_BYTES])
{
    if (!os_write_all(file->fd, data)) {
        return error_format(text, ERR_IO, "can't write a temporary file: %s; " SCRATCH_ADVICE, strerror(errno));
    }
    file->size_bytes += data.size;
    return ERR_OK;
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
            out.pos > download->backup->plain_bytes - download->snapshot->size_bytes) {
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

enum error base_backup_load(struct archive *archive, const struct base_backup *backup, snapshot_chunk_consumer *consume,
                            void *user)
{
    struct scratch_file snapshot;
    enum error error = scratch_file_open(&snapshot, archive->text);
    if (error != ERR_OK) return error;

    error = download_base_backup(archive, backup, &snapshot);
    struct backup_load load = {archive->observer, consume, user, 0, snapshot.size_bytes};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    if (error == ERR_OK && snapshot_file_read(snapshot.path, forward_backup_chunk, &load, &summary, text) != ERR_OK) {
        error = archive_fail_object(archive, base_backup_object(backup),
                                    text[0] != '\0' ? text : "its keys or leases can't be loaded");
    }
    close(snapshot.fd);
    return error;
}

/* ---- storing ---- */

static enum error compress_snapshot(const struct scratch_file *snapshot, struct scratch_file *compressed,
                                    uint8_t checksum[static ARCHIVE_CHECKSUM_BYTES], char *text)
{
    ZSTD_CCtx *compressor = ZSTD_createCCtx();
    CHECK(compressor != NULL);
    ZSTD_CCtx_setPledgedSrcSize(compressor, snapshot->size_bytes);
    struct digest *sha = digest_new_sha256();

    enum error error = ERR_OK;
    for (uint64_t offset = 0; error == ERR_OK && offset < snapshot->size_bytes;) {
        uint8_t plain[STORAGE_PIECE_BYTES], packed[STORAGE_PIECE_BYTES];
        ssize_t size = pread(snapshot->fd, plain, MIN(sizeof plain, snapshot->size_bytes - offset), (off_t)offset);
        if (size <= 0) {
            error = error_format(text, ERR_IO, "can't read a temporary file; check the disk of $TMPDIR or /var/tmp");
            break;
        }
        offset += (uint64_t)size;
        ZSTD_inBuffer in = {plain, (size_t)size, 0};
        ZSTD_EndDirective directive = offset == snapshot->size_bytes ? ZSTD_e_end : ZSTD_e_continue;
        for (size_t unflushed = 1; error == ERR_OK && (directive == ZSTD_e_end ? unflushed > 0 : in.pos < in.size);) {
            ZSTD_outBuffer out = {packed, sizeof packed, 0};
            unflushed = ZSTD_compressStream2(compressor, &out, &in, directive);
            CHECK(!ZSTD_isError(unflushed));
            digest_add(sha, bytes_of(packed, out.pos));
            error = scratch_file_append(compressed, bytes_of(packed, out.pos), text);
        }
    }
    digest_get(sha, checksum, ARCHIVE_CHECKSUM_BYTES);
    digest_free(sha);
    ZSTD_freeCCtx(compressor);
    return error;
}

enum error base_backup_store(struct archive *archive, const struct scratch_file *snapshot, struct base_backup *backup)
{
    struct scratch_file compressed;
    enum error error = scratch_file_open(&compressed, archive->text);
    if (error != ERR_OK) return error;

    error = compress_snapshot(snapshot, &compressed, backup->checksum, archive->text);
    backup->id = base_backup_id(archive->identity.archive_id, get_u32(backup->checksum));
    backup->plain_bytes = snapshot->size_bytes;
    backup->size_bytes = compressed.size_bytes;
    char name[TARGET_NAME_BYTES], ignored[ERROR_TEXT_BYTES];
    archive_object_name(base_backup_object(backup), name);
    if (error == ERR_OK) error = target_create_from_fd(archive->target, name, compressed.fd, archive->text);
    close(compressed.fd);
    if (error != ERR_OK && error != ERR_EXISTS) return error;

    /* Read the upload back, and remove it if it is corrupt. Objects can't be overwritten, so it would block a retry
       that produces the same content and therefore the same name. */
    error = base_backup_verify(archive, backup);
    if (error == ERR_CORRUPT_FILE) target_remove(archive->target, name, ignored);
    return error;
}
