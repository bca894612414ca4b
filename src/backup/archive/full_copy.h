/*
 * full_copy.h - stores and fetches an archive's full copies. An object copy-… is the response of Maintenance.Snapshot as
 * one zstd frame (RFC 8878), so `zstd -d` turns it into an ordinary backup. Errors are as in archive.h.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_FULL_COPY_H
#define CORACLE_BACKUP_ARCHIVE_FULL_COPY_H

#include "backup/archive/archive.h"
#include "replog/snapshot/snapshot.h"

/* A file without a name, in $TMPDIR or /var/tmp, so that no crash leaves it behind. The caller closes `fd`. */
struct scratch_file {
    int fd;
    uint64_t size_bytes;
    char path[32]; /* opens the file again, in this process */
};
/* Both return ERR_IO after a failure. */
enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES]);
enum error scratch_file_append(struct scratch_file *file, struct bytes data, char text[static ERROR_TEXT_BYTES]);

/* Compresses the snapshot, uploads it, and reads it back. Needs copy->first_file, and sets the id, the sizes and the
   checksum. */
enum error full_copy_store(struct archive *archive, const struct scratch_file *snapshot, struct archive_copy *copy);

/* Reads the whole object, and compares its checksum with the catalog's. Needs no scratch space. */
enum error full_copy_verify(struct archive *archive, const struct archive_copy *copy);

/* Does that, validates the snapshot, and passes its chunks to `take`, unless that is NULL. If `take` returns false, the
   copy counts as corrupt. Reports progress. */
enum error full_copy_load(struct archive *archive, const struct archive_copy *copy, snapshot_taker *take, void *user);

#endif
