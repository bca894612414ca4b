/*
 * base_backup.h - stores and fetches an archive's full copies. An object copy-… is the response of Maintenance.Snapshot as
 * one zstd frame (RFC 8878), so `zstd -d` turns it into an ordinary backup. Errors are as in archive.h.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_BASE_BACKUP_H
#define CORACLE_BACKUP_ARCHIVE_BASE_BACKUP_H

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
enum error base_backup_store(struct archive *archive, const struct scratch_file *snapshot, struct base_backup *backup);

/* Reads the whole object, and compares its checksum with the catalog's. Needs no scratch space. */
enum error base_backup_verify(struct archive *archive, const struct base_backup *backup);

/* Does that, validates the snapshot, and passes its chunks to `take`, unless that is NULL. If `take` returns false, the
   copy counts as corrupt. Reports progress. */
enum error base_backup_load(struct archive *archive, const struct base_backup *backup, snapshot_taker *consume,
                            void *user);

#endif
