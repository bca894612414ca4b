/*
 * storage.h - what each kind of target implements: a directory, and a bucket. Contents pass through in pieces.
 *
 * The operations keep the promises of target.h. Their `text` has the cause and the remedy; target.c puts the target and
 * the file in front.
 */
#ifndef CORACLE_BACKUP_STORAGE_STORAGE_H
#define CORACLE_BACKUP_STORAGE_STORAGE_H

#include "backup/storage/target_listing.h"
#include "base/bytes.h"
#include "base/error.h"

#define STORAGE_PIECE_BYTES 65536u

/* The content of a new file. Any range can be read, and read again with the same result. */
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

/* Takes a file's content, in order. An error ends the reading, which returns that error. */
struct storage_sink {
    enum error (*write)(struct storage_sink *sink, struct bytes piece, char *text);
};

struct storage {
    /* Calls storage_add_file for at least the files that target_list asks for, in any order. */
    enum error (*list)(struct storage *storage, const char *prefix, const char *after, struct target_listing *out,
                       char *text);
    enum error (*read)(struct storage *storage, const char *name, struct storage_sink *sink, char *text);
    enum error (*create)(struct storage *storage, const char *name, struct storage_source *source, char *text);
    enum error (*remove)(struct storage *storage, const char *name, char *text);
    void (*close)(struct storage *storage);
    /* Both are NULL if the storage can't be swapped. */
    enum error (*pin)(struct storage *storage, char *text);
    void (*unpin)(struct storage *storage);
    /* If this is true, several threads may call `read` and `list` at once. */
    bool allows_concurrent_reads;
};

/* Returns true if this is a valid name, begins with `prefix` and sorts after `after`. */
bool storage_name_matches(const char *name, const char *prefix, const char *after);
/* The name must be valid. */
void storage_add_file(struct target_listing *listing, const char *name, uint64_t size_bytes);

/* Writes `text` and returns `error`. */
enum error storage_fail(char *text, enum error error, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Does the same for `errno`, after the system call `what`. */
enum error storage_fail_system(char *text, const char *what);

/* Returns false and sets `errno` if not all bytes can be written. */
bool storage_write_at(int fd, uint64_t offset, struct bytes bytes);

int64_t storage_monotonic_ms(void);

/* Adds NAME=VALUE to a query or form, which stays a string. Escapes the value as Signature Version 4 does. */
void storage_add_parameter(struct buffer *query, const char *name, const char *value);

#endif
