/*
 * directory.c - the storage backend for a directory, on a local disk or on NFS.
 *
 * A file is written under a temporary name, fsynced, and then atomically renamed; the rename fails if the name exists.
 * Temporary files left by a crash are removed when a writer opens the directory at least an hour later.
 *
 * The directory may share its disk with the cluster, so writes leave a reserve (free_space.h).
 */
#include "backup/storage/storage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup/storage/free_space.h"
#include "base/check.h"
#include "base/mem.h"
#include "os/disk.h"
#include "os/file.h"

#define ABANDONED_AFTER_S 3600

struct directory {
    struct storage storage;
    char path[PATH_MAX - TARGET_NAME_BYTES];
    int pinned_fd; /* -1 unless the directory is pinned */
};

/* Opens the pinned directory, if there is one (see target_pin). Otherwise resolves the path again, in case a file
   system was mounted there. The caller closes *fd. */
static enum error open_directory(struct storage *storage, int *fd, char *text)
{
    const struct directory *directory = CONTAINER_OF(storage, struct directory, storage);
    int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;
    *fd = directory->pinned_fd >= 0 ? openat(directory->pinned_fd, ".", flags) : open(directory->path, flags);
    if (*fd >= 0) return ERR_OK;
    return errno == ENOENT ? error_format(text, ERR_IO, "the directory no longer exists; mount it, or create it again")
                           : storage_fail_system(text, "opendir");
}

static enum error directory_pin(struct storage *storage, char *text)
{
    struct directory *directory = CONTAINER_OF(storage, struct directory, storage);
    CHECK(directory->pinned_fd < 0);
    return open_directory(storage, &directory->pinned_fd, text);
}

static void directory_unpin(struct storage *storage)
{
    struct directory *directory = CONTAINER_OF(storage, struct directory, storage);
    if (directory->pinned_fd >= 0) close(directory->pinned_fd);
    directory->pinned_fd = -1;
}

/* Call this after following `name` has failed. The archiver creates no symbolic links, so one that leads nowhere must
   not fail the listing. Preserves errno. */
static bool is_broken_link(int directory_fd, const char *name)
{
    int number = errno;
    struct stat status;
    bool is_link = fstatat(directory_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(status.st_mode);
    errno = number;
    return is_link;
}

static enum error directory_list(struct storage *storage, const char *prefix, const char *after,
                                 struct target_listing *out, char *text)
{
    int directory_fd;
    enum error error = open_directory(storage, &directory_fd, text);
    if (error != ERR_OK) return error;
    DIR *entries = fdopendir(directory_fd);
    if (entries == NULL) {
        error = storage_fail_system(text, "opendir");
        close(directory_fd);
        return error;
    }

    while (error == ERR_OK) {
        errno = 0;
        struct dirent *entry = readdir(entries);
        if (entry == NULL) {
            if (errno != 0) error = storage_fail_system(text, "readdir");
            break;
        }
        if (!storage_name_matches(entry->d_name, prefix, after)) continue;
        struct stat status;
        if (fstatat(dirfd(entries), entry->d_name, &status, 0) != 0) {
            if (errno != ENOENT && !is_broken_link(dirfd(entries), entry->d_name))
                error = storage_fail_system(text, entry->d_name);
        } else if (S_ISREG(status.st_mode)) {
            storage_add_file(out, entry->d_name, (uint64_t)status.st_size);
        }
    }
    closedir(entries);
    return error;
}

static enum error directory_read(struct storage *storage, const char *name, struct storage_sink *sink, char *text)
{
    int directory_fd;
    enum error error = open_directory(storage, &directory_fd, text);
    if (error != ERR_OK) return error;
    int fd = openat(directory_fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) error = errno == ENOENT ? ERR_NO_FILE : storage_fail_system(text, "open");
    close(directory_fd);
    if (error != ERR_OK) return error;

    uint8_t piece[STORAGE_PIECE_BYTES];
    struct stat status; /* treat anything but a regular file as missing, as listings do; a device may never reach EOF */
    if (fstat(fd, &status) == 0 && !S_ISREG(status.st_mode)) error = ERR_NO_FILE;
    for (ssize_t count; error == ERR_OK && (count = read(fd, piece, sizeof piece)) != 0;) {
        if (count > 0) error = sink->write(sink, bytes_of(piece, (size_t)count), text);
        if (count < 0 && errno != EINTR) error = storage_fail_system(text, "read");
    }
    close(fd);
    return error;
}

static enum error write_content(int fd, struct storage_source *source, char *text)
{
    struct space_writer writer = {
        .fd = fd, .expected_bytes = source->size_bytes, .may_use_half_reserve = true, .bypasses_cache = true};
    uint8_t piece[STORAGE_PIECE_BYTES];
    enum error error = ERR_OK;
    while (error == ERR_OK && writer.offset < source->size_bytes) {
        size_t size = MIN(sizeof piece, source->size_bytes - writer.offset);
        error = source->read(source, writer.offset, piece, size, text);
        if (error == ERR_OK) error = space_writer_write(&writer, bytes_of(piece, size), text);
    }
    return error;
}

static enum error create_in(int directory_fd, const char *name, struct storage_source *source, char *text)
{
    struct os_file file = {
        .directory_fd = directory_fd, .path = name, .mode = 0600, .flags = OS_FILE_DURABLE | OS_FILE_EXCLUSIVE};
    if (!os_file_begin(&file)) return storage_fail_system(text, "open");
    enum error error = write_content(file.fd, source, text);
    if (os_file_end(&file, error == ERR_OK) || error != ERR_OK) return error;
    return errno == EEXIST ? ERR_EXISTS : storage_fail_system(text, "fsync and rename");
}

static enum error directory_create(struct storage *storage, const char *name, struct storage_source *source, char *text)
{
    int directory_fd;
    enum error error = open_directory(storage, &directory_fd, text);
    if (error != ERR_OK) return error;
    error = create_in(directory_fd, name, source, text);
    close(directory_fd);
    return error;
}

static enum error directory_remove(struct storage *storage, const char *name, char *text)
{
    int directory_fd;
    enum error error = open_directory(storage, &directory_fd, text);
    if (error != ERR_OK) return error;
    if (unlinkat(directory_fd, name, 0) != 0 && errno != ENOENT) error = storage_fail_system(text, "unlink");
    close(directory_fd);
    return error;
}

static void directory_close(struct storage *storage)
{
    directory_unpin(storage);
    mem_free(storage);
}

static void remove_if_abandoned(void *directory, const char *name)
{
    char path[PATH_MAX];
    struct stat status;
    if (!os_file_is_temporary_name(name)) return;
    snprintf(path, sizeof path, "%s/%.127s", ((struct directory *)directory)->path, name);
    bool is_file = lstat(path, &status) == 0 && S_ISREG(status.st_mode);
    if (is_file && status.st_mtime < time(NULL) - ABANDONED_AFTER_S) unlink(path);
}

static enum error prepare_for_writes(struct directory *directory, char *text)
{
    struct os_disk disk;
    os_disk_init(&disk);
    enum error error = disk_make_directories(&disk.port, directory->path);
    if (error == ERR_OK) error = disk_list(&disk.port, directory->path, remove_if_abandoned, directory);
    if (error != ERR_OK)
        error_format(text, error, "%s; specify a directory that this user can write to", disk.port.error_text);
    os_disk_destroy(&disk);
    return error;
}

enum error directory_open(const char *path, bool writes, bool defers_creation, struct storage **out, char *text)
{
    struct directory directory = {.storage = {.list = directory_list,
                                              .read = directory_read,
                                              .create = directory_create,
                                              .remove = directory_remove,
                                              .close = directory_close,
                                              .pin = directory_pin,
                                              .unpin = directory_unpin,
                                              .allows_concurrent_reads = true},
                                  .pinned_fd = -1};
    if (strlen(path) >= sizeof directory.path) return error_format(text, ERR_CONFIG, "the path is too long");
    strcpy(directory.path, path);
    struct stat status;
    if (stat(path, &status) != 0) {
        if (errno != ENOENT) return storage_fail_system(text, "stat");
        if (!writes) return error_format(text, ERR_NO_FILE, "there is no such directory; check the path");
        if (defers_creation) writes = false;
    } else if (!S_ISDIR(status.st_mode)) {
        return error_format(text, ERR_CONFIG, "this isn't a directory; specify a directory or s3://BUCKET/PREFIX");
    }
    enum error error = writes ? prepare_for_writes(&directory, text) : ERR_OK;
    if (error == ERR_OK) *out = memcpy(mem_alloc(sizeof directory), &directory, sizeof directory);
    return error;
}
