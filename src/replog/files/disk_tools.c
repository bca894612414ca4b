#include "replog/files/disk_tools.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/mem.h"

/* The maximum number of quarantined copies of one file. Beyond that, an operator must clean up. */
#define QUARANTINED_FILES_MAX 1000u

char *path_join(const char *directory, const char *name)
{
    size_t size = strlen(directory);
    while (size > 1 && directory[size - 1] == '/') size--;
    bool needs_slash = size > 0 && directory[size - 1] != '/';
    return mem_format("%.*s%s%s", (int)size, directory, needs_slash ? "/" : "", name);
}

char *path_directory(const char *path)
{
    const char *slash = strrchr(path, '/');
    if (slash == NULL) return mem_copy_string(".");
    if (slash == path) return mem_copy_string("/");
    return mem_format("%.*s", (int)(slash - path), path);
}

void disk_text_copy(char out[static ERROR_TEXT_BYTES], const char *text)
{
    size_t size = strlen(text);
    if (size >= ERROR_TEXT_BYTES) size = ERROR_TEXT_BYTES - 1;
    memmove(out, text, size);
    out[size] = 0;
}

void disk_text_format(char out[static ERROR_TEXT_BYTES], const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out, ERROR_TEXT_BYTES, format, arguments);
    va_end(arguments);
}

enum error disk_outcome_set(struct disk_outcome *outcome, enum error error, const struct disk *disk)
{
    outcome->error = error;
    if (error != ERR_OK) disk_text_copy(outcome->text, disk->error_text);
    return error;
}

enum error disk_check_free_space(struct disk *disk, const char *directory, uint64_t bytes, const char *what_for)
{
    if (bytes == 0) return ERR_OK;
    uint64_t free_bytes;
    enum error error = disk_free_space(disk, directory, &free_bytes);
    if (error != ERR_OK || free_bytes >= bytes) return error;
    return error_format(disk->error_text, ERR_NO_SPACE,
                        "%s: %" PRIu64 " bytes are needed for %s, but only %" PRIu64 " are free", directory, bytes,
                        what_for, free_bytes);
}

enum error disk_read_file(struct disk *disk, const char *path, uint64_t offset, void *data, size_t size, size_t *got)
{
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ, &file);
    if (error != ERR_OK) return error;
    error = disk_read(disk, file, offset, data, size, got);
    disk_close(disk, file);
    return error;
}

/* The byte value with which disk_read_tolerant fills unreadable sectors in its output. It is chosen so that the
   filled data fails validation: a WAL block looks corrupt rather than unwritten, and a length field exceeds every
   size limit. */
#define UNREADABLE_FILL 0xDB

enum error disk_read_tolerant(struct disk *disk, struct disk_file *file, uint64_t offset, uint8_t *data, size_t size,
                              size_t *got, struct disk_unreadable *unreadable)
{
    enum error error = disk_read(disk, file, offset, data, size, got);
    if (error != ERR_IO) return error;
    uint64_t file_bytes;
    error = disk_size(disk, file, &file_bytes);
    if (error != ERR_OK) return error;
    if (size > file_bytes - offset) size = offset < file_bytes ? (size_t)(file_bytes - offset) : 0;
    for (size_t at = 0; at < size; at += DISK_ALIGNMENT) {
        size_t piece_got, piece = size - at < DISK_ALIGNMENT ? size - at : DISK_ALIGNMENT;
        error = disk_read(disk, file, offset + at, data + at, DISK_ALIGNMENT, &piece_got);
        if (error == ERR_OK && piece_got >= piece) continue;
        if (error != ERR_OK && error != ERR_IO) return error;
        if (unreadable->bytes == 0) {
            unreadable->first_offset = offset + at;
            disk_text_copy(unreadable->text, error != ERR_OK ? disk->error_text : "short read");
        }
        unreadable->bytes += piece;
        memset(data + at, UNREADABLE_FILL, piece);
    }
    *got = size;
    return ERR_OK;
}

enum error disk_sync_parent(struct disk *disk, const char *path)
{
    char *parent = path_directory(path);
    enum error error = disk_sync_directory(disk, parent);
    mem_free(parent);
    return error;
}

enum error disk_sync_path(struct disk *disk, const char *path)
{
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = disk_sync(disk, file);
    disk_close(disk, file);
    return error;
}

enum error disk_make_directory(struct disk *disk, const char *path)
{
    if (disk_is_directory(disk, path)) return ERR_OK;
    enum error error = disk_make_directories(disk, path);
    return error == ERR_OK ? disk_sync_parent(disk, path) : error;
}

enum error disk_check_exists(struct disk *disk, const char *path)
{
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_READ, &file);
    if (error == ERR_OK) disk_close(disk, file);
    return error;
}

/* Finds the first unused name among path.<what>-1, path.<what>-2, … The caller owns *out. */
static enum error find_quarantine_name(struct disk *disk, const char *path, const char *what, char **out)
{
    *out = NULL;
    for (unsigned number = 1; number <= QUARANTINED_FILES_MAX; number++) {
        char *candidate = mem_format("%s.%s-%u", path, what, number);
        enum error error = disk_check_exists(disk, candidate);
        if (error == ERR_NO_FILE) {
            *out = candidate;
            return ERR_OK;
        }
        mem_free(candidate);
        if (error != ERR_OK) return error;
    }
    return error_format(disk->error_text, ERR_EXISTS,
                        "cannot quarantine %s: %u files with the suffix .%s-N already exist; remove some", path,
                        QUARANTINED_FILES_MAX, what);
}

enum error disk_quarantine(struct disk *disk, const char *path, const char *what, char **new_path)
{
    enum error error = find_quarantine_name(disk, path, what, new_path);
    if (error == ERR_OK) error = disk_rename(disk, path, *new_path);
    if (error != ERR_OK) {
        mem_free(*new_path);
        *new_path = NULL;
    }
    return error;
}

#define COPY_BUFFER_BYTES (1024u * 1024)

/* Copies and syncs a file. Unreadable sectors are filled as by disk_read_tolerant. */
static enum error copy_readable_bytes(struct disk *disk, struct disk_file *from, struct disk_file *to)
{
    uint8_t *block = mem_alloc_aligned(DISK_ALIGNMENT, COPY_BUFFER_BYTES);
    struct disk_unreadable unreadable = {0};
    enum error error = ERR_OK;
    size_t got = COPY_BUFFER_BYTES;
    for (uint64_t offset = 0; error == ERR_OK && got == COPY_BUFFER_BYTES; offset += got) {
        error = disk_read_tolerant(disk, from, offset, block, COPY_BUFFER_BYTES, &got, &unreadable);
        if (error == ERR_OK) error = disk_write(disk, to, offset, block, got);
    }
    mem_free(block);
    return error == ERR_OK ? disk_sync(disk, to) : error;
}

/* Durably copies a file. Unreadable sectors are filled as by disk_read_tolerant. */
static enum error disk_copy_file(struct disk *disk, const char *path, const char *copy)
{
    struct disk_file *from, *to;
    enum error error = disk_open(disk, path, DISK_READ | DISK_UNCACHED, &from);
    if (error != ERR_OK) return error;
    error = disk_open(disk, copy, DISK_WRITE | DISK_CREATE, &to);
    if (error == ERR_OK) {
        error = copy_readable_bytes(disk, from, to);
        disk_close(disk, to);
    }
    disk_close(disk, from);
    if (error != ERR_OK) return error;
    return disk_sync_parent(disk, copy);
}

enum error disk_quarantine_copy(struct disk *disk, const char *path, const char *what, char **new_path)
{
    enum error error = find_quarantine_name(disk, path, what, new_path);
    if (error == ERR_OK) error = disk_copy_file(disk, path, *new_path);
    if (error != ERR_OK) {
        mem_free(*new_path);
        *new_path = NULL;
    }
    return error;
}
