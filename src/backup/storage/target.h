/*
 * target.h - the storage target of an archive: a directory, or s3://BUCKET/PREFIX.
 *
 * A target is a flat set of named files with opaque contents. A file is created once, and is never modified. If an
 * encryption key is configured, files are encrypted and decrypted transparently.
 *
 * All calls block, for a bounded time. A target may be used from any thread, but by only one at a time; open it again
 * for parallel work. Several processes may use the same location.
 *
 * A valid name has at most TARGET_NAME_BYTES - 1 letters, digits, '-', '_' and '.', and doesn't start with '.'. Files
 * with other names aren't listed.
 *
 * On failure, `text` has a message with the location, the file, the cause and the remedy. Every call may return these
 * errors:
 *   ERR_NETWORK, ERR_IO, ERR_NO_SPACE   transient: a retry may succeed
 *   ERR_NO_PERMISSION, ERR_CONFIG       permanent: an operator must fix the permissions, credentials, bucket or key
 */
#ifndef CORACLE_BACKUP_STORAGE_TARGET_H
#define CORACLE_BACKUP_STORAGE_TARGET_H

#include <stddef.h>
#include <stdint.h>

#include "api/status/backup_status.h"
#include "backup/storage/storage.h"
#include "base/bytes.h"
#include "base/error.h"
#include "client/blocking/observer.h"

/* A paragraph for --help. */
#define TARGET_HELP                                                                                                    \
    "For s3://BUCKET/PREFIX, credentials are found as by the AWS CLI: AWS_ACCESS_KEY_ID and\n"                         \
    "AWS_SECRET_ACCESS_KEY, a web identity, AWS_PROFILE in ~/.aws (keys or credential_process), or the\n"              \
    "container endpoint. To use an EC2 instance's role, set AWS_EC2_METADATA_DISABLED=false. Configure\n"              \
    "the S3 server in the AWS profile, or with AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE and\n"                      \
    "AWS_S3_ADDRESSING_STYLE.\n"

struct target;

struct target_options {
    const char *key_file; /* the file with the encryption key; NULL if the archive isn't encrypted */
    bool writes; /* the caller will write to the target, so target_open creates the directory if it is missing */
    bool defers_creation; /* with `writes`: a missing directory is accepted, and left to target_create_directory */
    struct storage_retries retries;
};

/* Returns the retries for a command, which would otherwise have to start over. They last for minutes, and their
   progress goes to the observer's `warn`. The observer may be NULL, and must outlive the target. */
struct storage_retries target_command_retries(const struct observer *observer);

/* Opens a target without using the network. Borrows the arguments for the call. The caller closes *out. Returns
   ERR_NO_FILE if the directory is missing and options->writes isn't set. */
enum error target_open(const char *location, const struct target_options *options, struct target **out,
                       char text[static ERROR_TEXT_BYTES]);
/* Creates a target on a custom backend, such as the simulator's. Takes ownership of `storage`. */
struct target *target_of_storage(const char *location, struct storage *storage);
/* Accepts NULL. */
void target_close(struct target *target);

/* Returns true if the target is a directory that doesn't exist. */
bool target_lacks_directory(const struct target *target);
/* Creates that directory, and its parents. */
enum error target_create_directory(struct target *target, char text[static ERROR_TEXT_BYTES]);
/* Returns true if the target is a directory on tmpfs or ramfs, or would be created there. */
bool target_is_in_memory(const struct target *target);

/*
 * Pins the archive's directory: until target_unpin, all operations use the same directory, even if another file system
 * is mounted at its path. Without a pin, each operation resolves the path again. A pin lets a caller verify an archive
 * and then modify it without a race.
 *
 * Pins don't nest, and target_unpin without a pin does nothing. Returns ERR_CONFIG if the encryption key in the key
 * file has changed since target_open.
 */
enum error target_pin(struct target *target, char text[static ERROR_TEXT_BYTES]);
void target_unpin(struct target *target);

/* Lists the files whose names begin with `prefix` and sort after `after`, in the order of strcmp. Both may be "".
   Overwrites `out`, which is empty after an error. */
enum error target_list(struct target *target, const char *prefix, const char *after, struct target_listing *out,
                       char text[static ERROR_TEXT_BYTES]);

/*
 * Appends a file's content to `out`, which is unchanged after an error.
 *   ERR_NO_FILE        there is no such file
 *   ERR_CORRUPT_FILE   the file is larger than `bytes_max`, or was encrypted and later truncated, modified or renamed
 *   ERR_CONFIG         the encryption key is missing or wrong, or was given for an archive that isn't encrypted
 *
 * If the file isn't encrypted with the configured key, the key is tested on other files of the target. If it matches
 * one, this file was replaced (ERR_CORRUPT_FILE); otherwise the key is wrong (ERR_CONFIG). If a key is configured, an
 * empty file always causes ERR_CORRUPT_FILE. If no key is configured, any encrypted file causes ERR_CONFIG.
 */
enum error target_read(struct target *target, const char *name, size_t bytes_max, struct buffer *out,
                       char text[static ERROR_TEXT_BYTES]);
/* Like target_read, but streams the content to `sink` (storage.h). After an error, the caller must discard what the
   sink received. */
enum error target_read_to_sink(struct target *target, const char *name, uint64_t bytes_max, struct storage_sink *sink,
                               char text[static ERROR_TEXT_BYTES]);

/* One file of target_read_all. The caller sets the first two fields, and frees `content`. */
struct target_read {
    char name[TARGET_NAME_BYTES];
    size_t bytes_max;
    struct buffer content;
    enum error error;
    char text[ERROR_TEXT_BYTES];
};
/* Calls target_read for each file, up to 16 in parallel. If the backend doesn't allow concurrent reads, they run in
   order on the calling thread. After an ERR_NETWORK, reads that haven't started fail with the same error instead of
   waiting for their own timeouts. */
void target_read_all(struct target *target, struct target_read *reads, size_t count);

/*
 * Creates a file, or returns ERR_EXISTS if the name is in use. Creation is atomic: at most one of several racing
 * callers succeeds, and readers never see a partial file. The file is durable when the call returns ERR_OK.
 *
 * After any other error, the file might have been created anyway, or might appear later. A retry then returns
 * ERR_EXISTS, and the caller can read the file to find out who created it.
 *
 * Don't rely on reusing the name of a removed file: in a versioned bucket, the S3 server versitygw still returns
 * ERR_EXISTS for that name.
 */
enum error target_create(struct target *target, const char *name, struct bytes content,
                         char text[static ERROR_TEXT_BYTES]);
/* Like target_create, with the entire content of the regular file `fd`, which must not change during the call. Doesn't
   move the file offset. */
enum error target_create_from_fd(struct target *target, const char *name, int fd, char text[static ERROR_TEXT_BYTES]);

/* Removes a file. A missing file isn't an error. */
enum error target_remove(struct target *target, const char *name, char text[static ERROR_TEXT_BYTES]);

#define BACKUP_TARGET_SERVER_SEPARATOR '@'

/*
 * Writes the name by which status reports to the cluster identify this archive, and returns `out`. For a bucket, the
 * name is "s3://BUCKET/PREFIX", plus "@HOST:PORT" with a custom endpoint. For a directory, it is "HOST:/absolute/path".
 *
 * The host is included because the same bucket or path on two hosts may hold two archives. In a container, a
 * directory's host name is omitted, since it changes with each start. Symbolic links aren't resolved, so the name
 * doesn't depend on what is mounted.
 */
const char *backup_target_name(const char *location, char out[static BACKUP_TARGET_BYTES]);

#endif
