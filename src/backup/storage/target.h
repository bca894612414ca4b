/*
 * target.h - the place where an archive keeps its files: a directory, or s3://BUCKET/PREFIX.
 *
 * A target is a flat set of named files, and knows nothing of what is in them. A file is created once and never
 * changes. With a key, files are encrypted on their way there; callers only see the plain contents.
 *
 * All calls block, for a bounded time. One thread at a time may use a target, and any thread may. For work in parallel,
 * open the target twice. Several processes may use the same place.
 *
 * A name has at most TARGET_NAME_BYTES - 1 letters, digits, '-', '_' and '.', and doesn't begin with '.'. Files with
 * other names aren't listed.
 *
 * A call that fails writes a sentence to `text`, with the target, the file, the cause and the remedy. Every call may
 * return these errors:
 *   ERR_NETWORK, ERR_IO, ERR_NO_SPACE   a later attempt may succeed
 *   ERR_NO_PERMISSION, ERR_CONFIG       an operator must act: permissions, credentials, the bucket, the key
 */
#ifndef CORACLE_BACKUP_STORAGE_TARGET_H
#define CORACLE_BACKUP_STORAGE_TARGET_H

#include "backup/storage/target_listing.h"
#include "base/bytes.h"
#include "base/error.h"

/* A paragraph for --help. */
#define TARGET_HELP                                                                                                    \
    "For s3://BUCKET/PREFIX, credentials are found as by the AWS CLI: AWS_ACCESS_KEY_ID and\n"                         \
    "AWS_SECRET_ACCESS_KEY, a web identity, AWS_PROFILE in ~/.aws (keys or credential_process), or the\n"              \
    "container endpoint. An EC2 instance's role needs AWS_EC2_METADATA_DISABLED=false. The profile or\n"               \
    "AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE and AWS_S3_ADDRESSING_STYLE describe the server.\n"

struct storage;
struct storage_sink;
struct target;

struct target_options {
    const char *key_file; /* NULL if the files aren't encrypted */
    bool writes;          /* the caller creates files: a missing directory is made */
};

/* Borrows the arguments for the call. Uses no network. The caller closes `out`. ERR_NO_FILE if the directory is missing
   and the caller doesn't write. */
enum error target_open(const char *location, const struct target_options *options, struct target **out,
                       char text[static ERROR_TEXT_BYTES]);
/* Makes a target of another kind of storage, which it then owns. The simulator uses this. */
struct target *target_of_storage(const char *location, struct storage *storage);
/* Accepts NULL. */
void target_close(struct target *target);

/* Usually each call resolves a directory's path again, and so sees a new mount. Between these two calls, all calls use
   the directory that the path led to at first. So a caller can check whose archive it is, and then change it. Pins
   don't nest; target_unpin is harmless without a pin. ERR_CONFIG if the key file has been overwritten. */
enum error target_pin(struct target *target, char text[static ERROR_TEXT_BYTES]);
void target_unpin(struct target *target);

/* Lists the files whose names begin with `prefix` and sort after `after`, in the order of strcmp. Both may be "".
   Overwrites `out`, which is empty after an error. */
enum error target_list(struct target *target, const char *prefix, const char *after, struct target_listing *out,
                       char text[static ERROR_TEXT_BYTES]);

/*
 * Appends a file's content to `out`, which is unchanged after an error.
 *   ERR_NO_FILE   there is no such file
 *   ERR_CORRUPT_FILE   it is larger than `bytes_max`; or, with a key, it was cut, changed, renamed or replaced
 *   ERR_CONFIG    the key is missing or wrong, or there is a key and the archive isn't encrypted
 * With a key, a file that is plain or has another key is ERR_CORRUPT_FILE if the key fits other files of the target, and
 * ERR_CONFIG otherwise. An empty file is always ERR_CORRUPT_FILE. Without a key, any encrypted file is ERR_CONFIG.
 */
enum error target_read(struct target *target, const char *name, size_t bytes_max, struct buffer *out,
                       char text[static ERROR_TEXT_BYTES]);
/* Does the same for a file of any size, which goes to `sink` (storage.h) piece by piece. After an error, the pieces
   mean nothing. */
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
/* Does a target_read for each of the files, up to 16 at once. A target of target_of_storage reads them in order, on
   the calling thread. After an ERR_NETWORK, the reads that haven't begun get that error too, instead of each waiting
   for its timeouts. */
void target_read_all(struct target *target, struct target_read *reads, size_t count);

/*
 * Creates a file if no file has this name; otherwise returns ERR_EXISTS. If callers race with different contents,
 * at most one succeeds. Nobody ever sees a part of the file, and it is durable when the call returns ERR_OK.
 *
 * After another error, the file may exist all the same, or appear later. A new call then returns ERR_EXISTS, and the
 * caller can read the file to see whose it is.
 *
 * Don't count on reusing the name of a removed file: in a versioned bucket, versitygw still returns ERR_EXISTS for it.
 */
enum error target_create(struct target *target, const char *name, struct bytes content,
                         char text[static ERROR_TEXT_BYTES]);
/* Does the same with the whole content of the regular file `fd`, which must not change during the call. Leaves its
   offset alone. */
enum error target_create_from_fd(struct target *target, const char *name, int fd, char text[static ERROR_TEXT_BYTES]);

/* Succeeds also if there is no such file. */
enum error target_remove(struct target *target, const char *name, char text[static ERROR_TEXT_BYTES]);

#endif
