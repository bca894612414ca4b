/*
 * storage.h - the interface of storage backends (directory, S3 bucket, encryption), and their shared helpers. File
 * contents are streamed.
 *
 * Backends must provide the guarantees of target.h. Their error messages state the cause and the remedy; target.c adds
 * the location and the file name.
 */
#ifndef CORACLE_BACKUP_STORAGE_STORAGE_H
#define CORACLE_BACKUP_STORAGE_STORAGE_H

#include "base/bytes.h"
#include "base/error.h"

#define STORAGE_PIECE_BYTES 65536u
#define TARGET_NAME_BYTES 128u

struct target_file {
    char name[TARGET_NAME_BYTES];
    /* The size of the content. If an encryption key is configured, the encryption overhead is subtracted, even if this
       file isn't encrypted. */
    uint64_t size_bytes;
};

/* The caller frees `files` with mem_free. */
struct target_listing {
    struct target_file *files;
    size_t count, capacity;
};

/* The content of a new file. Any range can be read repeatedly, with the same result. */
struct storage_source {
    uint64_t size_bytes;
    enum error (*read)(struct storage_source *source, uint64_t offset, uint8_t *data, size_t size, char *text);
};

/* A source that borrows its bytes. */
struct storage_memory {
    struct storage_source source;
    const uint8_t *data;
};
struct storage_memory storage_memory_of(struct bytes content);

/* Receives a file's content in order. An error aborts the read, which returns that error. */
struct storage_sink {
    enum error (*write)(struct storage_sink *sink, struct bytes piece, char *text);
};

/* How a backend treats a request that fails for a transient reason. Only S3 retries. */
struct storage_retries {
    /* How long to retry. With 0, a request gets a few quick attempts, which suits a caller that retries by itself. */
    int64_t duration_ms;
    /* May be NULL. While requests keep failing, this gets a line of progress every few seconds, and NULL when the
       retries have ended. It may run on a thread of target_read_all, but calls for one target never overlap. */
    void (*report)(void *user, const char *text);
    void *user;
};

struct storage {
    /* Calls storage_add_file for each matching file, in any order. It may add other files too; target_list filters
       them. */
    enum error (*list)(struct storage *storage, const char *prefix, const char *after, struct target_listing *out,
                       char *text);
    enum error (*read)(struct storage *storage, const char *name, struct storage_sink *sink, char *text);
    enum error (*create)(struct storage *storage, const char *name, struct storage_source *source, char *text);
    enum error (*remove)(struct storage *storage, const char *name, char *text);
    void (*close)(struct storage *storage);
    /* See target_pin. Both are NULL if the backend doesn't support pinning. */
    enum error (*pin)(struct storage *storage, char *text);
    void (*unpin)(struct storage *storage);
    /* If this is true, several threads may call `read` and `list` at once. */
    bool allows_concurrent_reads;
};

/* Returns true if this is a valid name, begins with `prefix` and sorts after `after`. */
bool storage_name_matches(const char *name, const char *prefix, const char *after);
/* The name must be valid. */
void storage_add_file(struct target_listing *listing, const char *name, uint64_t size_bytes);

/* Maps `errno` to an error and a message, after the system call `what` has failed. */
enum error storage_fail_system(char *text, const char *what);

int64_t storage_monotonic_ms(void);

/* Appends NAME=VALUE to a NUL-terminated query or form. Escapes the value as Signature Version 4 requires. */
void storage_add_parameter(struct buffer *query, const char *name, const char *value);

/* ---- the backends ---- */

/* Opens the directory backend (directory.c). `writes` and `defers_creation` are those of struct target_options. */
enum error directory_open(const char *path, bool writes, bool defers_creation, struct storage **out, char *text);

/* Opens the S3 backend (bucket.c). `path` is the part after "s3://". */
enum error bucket_open(const char *path, struct storage_retries retries, struct storage **out, char *text);

#define ENCRYPTED_MAGIC "CORAENC1"
#define ENCRYPTED_MAGIC_BYTES 8u

/* Wraps *storage in an encrypting backend (encrypted.c), which takes ownership of it. Changes nothing on failure. */
enum error encrypted_open(const char *key_file, struct storage **storage, char *text);

#endif
