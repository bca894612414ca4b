/*
 * base_backup.h - uploads, verifies and loads an archive's base backups. An object copy-… is the output of
 * Maintenance.Snapshot as one zstd frame (RFC 8878), so `zstd -d` turns it into an ordinary backup. Errors are as in
 * archive.h.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_BASE_BACKUP_H
#define CORACLE_BACKUP_ARCHIVE_BASE_BACKUP_H

#include "backup/archive/archive.h"
#include "backup/archive/scratch_file.h"
#include "replog/files/snapshot_format.h"

/*
 * A base backup is stored in the following steps. None of them needs memory in proportion to the data, or a second
 * temporary file. An etcd's snapshot is stored as it came, and is converted only by base_backup_load.
 */

/* Finds the revision of a downloaded snapshot, whose SHA-256 has been verified. Sets *lacks_users if the archiver's user
   wasn't allowed to read the users and roles. Returns ERR_IO if the snapshot can't be read. */
enum error base_backup_inspect(const struct scratch_file *snapshot, struct base_backup *backup, bool *lacks_users,
                               char text[static ERROR_TEXT_BYTES]);
/* Compresses the snapshot in place, and sets the backup's id, sizes and checksum. After an error, the file is useless. */
enum error base_backup_compress(struct scratch_file *snapshot, uint64_t archive_id, struct base_backup *backup,
                                char text[static ERROR_TEXT_BYTES]);
/* Uploads the compressed snapshot. May be repeated after an error. */
enum error base_backup_upload(struct archive *archive, const struct scratch_file *compressed,
                              const struct base_backup *backup);
/* Reads the upload back. If it is corrupt, removes it, and returns ERR_CORRUPT_FILE. May be repeated after other errors. */
enum error base_backup_confirm_upload(struct archive *archive, const struct base_backup *backup);

/* Downloads the base backup, and compares its checksum with the one in the catalog. Needs no temporary disk space. */
enum error base_backup_verify(struct archive *archive, const struct base_backup *backup);

/* Downloads and verifies the object, validates the snapshot, and passes its chunks to `consume`, which may be NULL.
   Otherwise, `consume` must validate the keys by loading them into a store. If it returns false, the backup is treated
   as corrupt. Needs a scratch file for the uncompressed snapshot. Reports progress. */
enum error base_backup_load(struct archive *archive, const struct base_backup *backup, snapshot_chunk_consumer *consume,
                            void *user);

#endif
