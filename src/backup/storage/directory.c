#define _GNU_SOURCE 1
#include "backup/storage/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/disk.h"

#define TEMPORARY_PREFIX ".unfinished-"
#define ABANDONED_AFTER_S 3600

/* Each call goes by the path, so that a disk that was mounted anew is found. */
struct directory {
    struct storage storage;
    char path[PATH_MAX - TARGET_NAME_BYTES];
};

static const char *path_of(struct storage *storage, const char *name, char path[static PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%.127s", ((struct directory *)storage)->path, name);
    return path;
}

static enum error directory_list(struct storage *storage, const char *prefix, const char *after,
                                 struct target_listing *out, char *text)
{
    DIR *entries = opendir(((struct directory *)storage)->path);
    if (entries == NULL) return storage_fail_system(text, "opendir");
    enum error error = ERR_OK;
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
            if (errno != ENOENT) error = storage_fail_system(text, entry->d_name);
        } else if (S_ISREG(status.st_mode)) {
            storage_add_file(out, entry->d_name, (uint64_t)status.st_size);
        }
    }
    closedir(entries);
    return error;
}

static enum error directory_read(struct storage *storage, const char *name, struct storage_sink *sink, char *text)
{
    char path[PATH_MAX];
    int fd = open(path_of(storage, name, path), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) return errno == ENOENT ? ERR_NO_FILE : storage_fail_system(text, "open");
    uint8_t piece[STORAGE_PIECE_BYTES];
    struct stat status; /* a device may never end, and isn't listed either */
    enum error error = fstat(fd, &status) == 0 && !S_ISREG(status.st_mode) ? ERR_NO_FILE : ERR_OK;
    for (ssize_t count; error == ERR_OK && (count = read(fd, piece, sizeof piece)) != 0;) {
        if (count > 0) error = sink->write(sink, bytes_of(piece, (size_t)count), text);
        if (count < 0 && errno != EINTR) error = storage_fail_system(text, "read");
    }
    close(fd);
    return error;
}

static enum error write_content(int fd, struct storage_source *source, char *text)
{
    uint8_t piece[STORAGE_PIECE_BYTES];
    for (uint64_t offset = 0; offset < source->size_bytes; offset += sizeof piece) {
        size_t size = MIN(sizeof piece, source->size_bytes - offset);
        enum error error = source->read(source, offset, piece, size, text);
        if (error != ERR_OK) return error;
        if (!storage_write_at(fd, offset, bytes_of(piece, size))) return storage_fail_system(text, "write");
    }
    return fsync(fd) == 0 ? ERR_OK : storage_fail_system(text, "fsync");
}

static enum error give_name(const char *temporary, const char *path, char *text)
{
    /* NFS can't rename on a condition, and some other file systems have no links. */
    if (renameat2(AT_FDCWD, temporary, AT_FDCWD, path, RENAME_NOREPLACE) == 0) return ERR_OK;
    if (errno != EEXIST && link(temporary, path) == 0) {
        unlink(temporary);
        return ERR_OK;
    }
    return errno == EEXIST ? ERR_EXISTS : storage_fail_system(text, "link");
}

static enum error sync_entries(struct storage *storage, char *text)
{
    int fd = open(((struct directory *)storage)->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    enum error error = fd >= 0 && fsync(fd) == 0 ? ERR_OK : storage_fail_system(text, "fsync of the directory");
    if (fd >= 0) close(fd);
    return error;
}

static enum error directory_create(struct storage *storage, const char *name, struct storage_source *source, char *text)
{
    char temporary[PATH_MAX], path[PATH_MAX];
    path_of(storage, TEMPORARY_PREFIX "XXXXXX", temporary);
    int fd = mkostemp(temporary, O_CLOEXEC);
    if (fd < 0) return storage_fail_system(text, "open");
    enum error error = write_content(fd, source, text);
    close(fd);
    if (error == ERR_OK) error = give_name(temporary, path_of(storage, name, path), text);
    if (error != ERR_OK) unlink(temporary);
    return error == ERR_OK ? sync_entries(storage, text) : error;
}

static enum error directory_remove(struct storage *storage, const char *name, char *text)
{
    char path[PATH_MAX];
    return unlink(path_of(storage, name, path)) == 0 || errno == ENOENT ? ERR_OK : storage_fail_system(text, "unlink");
}

static void directory_close(struct storage *storage)
{
    mem_free(storage);
}

static void remove_if_abandoned(void *storage, const char *name)
{
    char path[PATH_MAX];
    struct stat status;
    if (strncmp(name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) != 0) return;
    if (lstat(path_of(storage, name, path), &status) == 0 && status.st_mtime < time(NULL) - ABANDONED_AFTER_S) {
        unlink(path);
    }
}

static enum error prepare_for_writes(struct directory *directory, char *text)
{
    struct os_disk disk;
    os_disk_init(&disk);
    enum error error = disk_make_directories(&disk.port, directory->path);
    if (error == ERR_OK) error = disk_list(&disk.port, directory->path, remove_if_abandoned, directory);
    if (error != ERR_OK)
        storage_fail(text, error, "%s; name a directory that this user may write", disk.port.error_text);
    os_disk_destroy(&disk);
    return error;
}

enum error directory_open(const char *path, bool writes, struct storage **out, char *text)
{
    struct directory directory = {.storage = {.list = directory_list,
                                              .read = directory_read,
                                              .create = directory_create,
                                              .remove = directory_remove,
                                              .close = directory_close}};
    if (strlen(path) >= sizeof directory.path) return storage_fail(text, ERR_CONFIG, "the path is too long");
    strcpy(directory.path, path);
    struct stat status;
    if (stat(path, &status) != 0) {
        if (errno != ENOENT) return storage_fail_system(text, "stat");
        if (!writes) return storage_fail(text, ERR_NO_FILE, "there is no such directory; check the path");
    } else if (!S_ISDIR(status.st_mode)) {
        return storage_fail(text, ERR_CONFIG, "this isn't a directory; name a directory or s3://BUCKET/PREFIX");
    }
    enum error error = writes ? prepare_for_writes(&directory, text) : ERR_OK;
    if (error == ERR_OK) *out = memcpy(mem_alloc(sizeof directory), &directory, sizeof directory);
    return error;
}
