#include "os/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/types.h"
#include "os/disk_copies.h"
#include "os/limits.h"
#include "os/read_ahead.h"

#define FILE_MODE 0600
#define DIRECTORY_MODE 0700
#define ZEROS_BYTES (128u * 1024) /* written at a time if fallocate(2) is unsupported */
#define FILES_WAIT_MS 100
#define FILES_WARN_ROUNDS 100 /* a warning every 10 s */

struct disk_file {
    int fd;
    int direct_fd; /* with O_DIRECT, for uncached reads and writes; -1 if not used */
    bool uncached;
    bool obeys_dsync;  /* a write with RWF_DSYNC is durable when it returns */
    uint64_t read_end; /* where the last complete uncached read ended; used to detect sequential reads */
    char path[];
};

struct disk_lock {
    int fd;
    int name_fd; /* the socket that serves as the lock if flock is unsupported; otherwise -1 */
};

static enum error error_of_path(int number)
{
    switch (number) {
    case ENOENT:
    case ENOTDIR:
        return ERR_NO_FILE;
    case EEXIST:
        return ERR_EXISTS;
    case EACCES:
    case EPERM:
    case EROFS:
        return ERR_NO_PERMISSION;
    case ENOSPC:
    case EDQUOT:
        return ERR_NO_SPACE;
    default:
        return ERR_IO;
    }
}

/* Maps the errno of an operation on an open file, where path errors no longer apply. */
static enum error error_of_file(int number)
{
    return number == ENOSPC || number == EDQUOT ? ERR_NO_SPACE : ERR_IO;
}

/* Returns true if the errno says that the kernel, the file system or a sandbox doesn't offer the feature. */
static bool is_unsupported(int number)
{
    return number == EINVAL || number == EOPNOTSUPP || number == ENOSYS || number == EPERM || number == EACCES;
}

static void format_disk_error(char text[static ERROR_TEXT_BYTES], const char *operation, const char *path, int number)
{
    char cause[128];
    snprintf(text, ERROR_TEXT_BYTES, "%s %s: %s", operation, path, strerror_r(number, cause, sizeof cause));
}

/* A file system that allocates inodes on demand, such as btrfs, reports that it has none at all. */
static bool posix_lacks_inodes(struct disk *disk, const char *path)
{
    (void)disk;
    struct statvfs status;
    return statvfs(path, &status) == 0 && status.f_files > 0 && status.f_favail == 0;
}

enum error os_disk_fail(struct disk *disk, const char *operation, const char *path)
{
    int number = errno;
    format_disk_error(disk->error_text, operation, path, number);
    if (number == ENOSPC) {
        char *copy = mem_copy_string(path);
        if (posix_lacks_inodes(disk, dirname(copy)))
            snprintf(disk->error_text, ERROR_TEXT_BYTES, "%s %s: the file system has run out of inodes", operation,
                     path);
        mem_free(copy);
    }
    return error_of_path(number);
}

static enum error file_failed(struct disk *disk, const char *operation, const struct disk_file *file)
{
    int number = errno;
    format_disk_error(disk->error_text, operation, file->path, number);
    return error_of_file(number);
}

static struct {
    bool is_set;
    uid_t user;
    gid_t group;
} new_files_owner;

void os_disk_set_owner(uid_t user, gid_t group)
{
    new_files_owner.is_set = true;
    new_files_owner.user = user;
    new_files_owner.group = group;
}

static int open_retrying(const char *path, int flags)
{
    /* The owner can write to the directory. A link there must not make root hand over the file that it points to. */
    bool changes_owner = new_files_owner.is_set && (flags & O_CREAT) != 0;
    int fd = (int)TEMP_FAILURE_RETRY(open(path, flags | O_CLOEXEC | (changes_owner ? O_NOFOLLOW : 0), FILE_MODE));
    if (fd < 0 || !changes_owner || fchown(fd, new_files_owner.user, new_files_owner.group) == 0) return fd;

    int failure = errno;
    close(fd);
    errno = failure;
    return -1;
}

/* Opens a file. If descriptors have run out and `waits_for_files` is set, waits for a free one, so that the node
   doesn't exit because of a temporary shortage. */
static int open_waiting_for_fds(struct disk *port, const char *path, int flags)
{
    struct os_disk *disk = CONTAINER_OF(port, struct os_disk, port);
    int fd = open_retrying(path, flags);
    for (unsigned i = 0; fd < 0 && disk->waits_for_files && (errno == EMFILE || errno == ENFILE); i++) {
        if (i % FILES_WARN_ROUNDS == 0) {
            logger_warn(disk->logger, "too many open files, writes are blocked", "path=%s limit_of=%s remedy=\"%s\"",
                        path, errno == EMFILE ? "process" : "system",
                        errno == EMFILE ? OS_OPEN_FILES_REMEDY : "raise fs.file-max with sysctl");
        }
        nanosleep(&(struct timespec){.tv_nsec = FILES_WAIT_MS * TIME_NS_PER_MS}, NULL);
        fd = open_retrying(path, flags);
    }
    return fd;
}

/* Returns true if a write with RWF_DSYNC is durable when it returns. Some file systems, such as FUSE, ignore the flag,
   so only those known to honor it qualify. */
static bool obeys_dsync(int fd)
{
    struct statfs status;
    return fstatfs(fd, &status) == 0 && (status.f_type == EXT4_SUPER_MAGIC || status.f_type == XFS_SUPER_MAGIC);
}

/* Without the sticky bit, whoever can add a file can replace all others, too. There the owner proves nothing, and some
   file systems don't keep it. */
static bool is_planted(int fd, const char *path)
{
    struct stat file, directory;
    if (fstat(fd, &file) != 0) return true;
    if (file.st_uid == geteuid() || file.st_uid == 0) return false;
    const char *slash = strrchr(path, '/');
    char *parent = mem_format("%.*s.", slash != NULL ? (int)(slash + 1 - path) : 0, path);
    bool is_shared = stat(parent, &directory) != 0 || (directory.st_mode & S_ISVTX) != 0;
    mem_free(parent);
    return is_shared;
}

static enum error posix_open(struct disk *disk, const char *path, unsigned flags, struct disk_file **out)
{
    CHECK(flags & (DISK_READ | DISK_WRITE));
    int access = flags & DISK_WRITE ? (flags & DISK_READ ? O_RDWR : O_WRONLY) : O_RDONLY;
    if (flags & DISK_CREATE) access |= O_CREAT;
    if (flags & DISK_EXCLUSIVE) access |= O_EXCL;
    if (flags & DISK_TRUSTED) access |= O_NOFOLLOW | O_NONBLOCK; /* a FIFO would block */
    bool uncached = flags & DISK_UNCACHED;

    int fd = open_waiting_for_fds(disk, path, access);
    if (fd < 0) return os_disk_fail(disk, "open", path);
    if ((flags & DISK_TRUSTED) && is_planted(fd, path)) {
        close(fd);
        return error_format(disk->error_text, ERR_NO_PERMISSION, "%s belongs to another user; remove it", path);
    }
    /* Open a second descriptor with O_DIRECT. The first one is still needed for writes that aren't aligned. */
    int direct_fd = -1;
    if (uncached && !CONTAINER_OF(disk, struct os_disk, port)->avoid_direct) {
        direct_fd = open_waiting_for_fds(disk, path, (access & O_ACCMODE) | O_DIRECT);
        if (direct_fd < 0 && !is_unsupported(errno)) {
            enum error error = os_disk_fail(disk, "open", path);
            close(fd);
            return error;
        }
    }

    size_t path_size = strlen(path) + 1;
    struct disk_file *file = mem_alloc(sizeof *file + path_size);
    *file = (struct disk_file){.fd = fd, .direct_fd = direct_fd, .uncached = uncached};
    if (direct_fd >= 0 && flags & DISK_WRITE) file->obeys_dsync = obeys_dsync(fd);
    memcpy(file->path, path, path_size);
    *out = file;
    return ERR_OK;
}

/* Discards prefetched data, which would be stale after a file is truncated or closed. */
static void drop_read_ahead(struct disk *disk)
{
    struct read_ahead *ahead = CONTAINER_OF(disk, struct os_disk, port)->ahead;
    if (ahead != NULL) read_ahead_drop(ahead);
}

static void posix_close(struct disk *disk, struct disk_file *file)
{
    drop_read_ahead(disk);
    close(file->fd);
    if (file->direct_fd >= 0) close(file->direct_fd);
    mem_free(file);
}

static enum error posix_size(struct disk *disk, struct disk_file *file, uint64_t *out)
{
    struct stat status;
    if (fstat(file->fd, &status) != 0) return file_failed(disk, "fstat", file);
    *out = (uint64_t)status.st_size;
    return ERR_OK;
}

static int sync_retrying(int fd)
{
    /* EINTR means that fdatasync was interrupted, not that writeback failed, so retrying is safe. */
    return (int)TEMP_FAILURE_RETRY(fdatasync(fd));
}

/* Drops the range from the page cache. Dirty pages can't be dropped, so they are written back first. */
static enum error drop_cached(struct disk *disk, struct disk_file *file, uint64_t offset, size_t size)
{
    if (sync_retrying(file->fd) != 0) return file_failed(disk, "fdatasync", file);
    int number = posix_fadvise(file->fd, (off_t)offset, (off_t)size, POSIX_FADV_DONTNEED);
    if (number == 0 || is_unsupported(number)) return ERR_OK;
    format_disk_error(disk->error_text, "posix_fadvise", file->path, number);
    return ERR_IO;
}

static void begin_read_ahead(struct disk *disk, struct disk_file *file, uint64_t offset, size_t size)
{
    struct os_disk *os_disk = CONTAINER_OF(disk, struct os_disk, port);
    bool follows = file->read_end == offset - size;
    file->read_end = offset;
    if (!follows || size < READ_AHEAD_BYTES_MIN || os_disk->avoid_read_ahead) return;
    if (os_disk->ahead == NULL) os_disk->ahead = read_ahead_new();
    if (os_disk->ahead != NULL) read_ahead_begin(os_disk->ahead, file->direct_fd, offset, size);
}

/* Copies the range from the read-ahead buffers, and returns true if all of it was there. If this function returns
   false, the caller reads the range synchronously. It also returns false if the prefetch read fewer than `size` bytes,
   because a short prefetch doesn't prove that the file ends there. */
static bool use_read_ahead(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t size,
                           size_t *got)
{
    struct read_ahead *ahead = CONTAINER_OF(disk, struct os_disk, port)->ahead;
    if (ahead == NULL || read_ahead_take(ahead, file->direct_fd, offset, data, size) != (int64_t)size) return false;
    *got = size;
    begin_read_ahead(disk, file, offset + size, size);
    return true;
}

static enum error posix_read(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t size,
                             size_t *got)
{
    CHECK(offset <= INT64_MAX && size <= INT64_MAX - offset);
    *got = 0;
    if (file->uncached) {
        CHECK(offset % DISK_ALIGNMENT == 0 && size % DISK_ALIGNMENT == 0);
        CHECK((uintptr_t)data % DISK_ALIGNMENT == 0);
        if (file->direct_fd < 0 && size > 0) {
            enum error error = drop_cached(disk, file, offset, size);
            if (error != ERR_OK) return error;
        }
    }
    bool direct = file->direct_fd >= 0;
    if (direct && use_read_ahead(disk, file, offset, data, size, got)) return ERR_OK;
    while (*got < size) {
        ssize_t count =
            pread(direct ? file->direct_fd : file->fd, (uint8_t *)data + *got, size - *got, (off_t)(offset + *got));
        if (count < 0 && errno == EINTR) continue;
        if (count < 0 && direct && is_unsupported(errno)) {
            /* Some file systems allow O_DIRECT when a file is opened, but not when it is read. */
            close(file->direct_fd);
            file->direct_fd = -1;
            return posix_read(disk, file, offset, data, size, got);
        }
        if (count < 0) return file_failed(disk, "read", file);
        *got += (size_t)count;
        /* A direct read that stops at an unaligned offset has reached EOF, and can't be continued from there. */
        if (count == 0 || (direct && *got % DISK_ALIGNMENT != 0)) break;
    }
    if (direct && *got == size) begin_read_ahead(disk, file, offset + size, size);
    return ERR_OK;
}

static bool is_aligned(const void *data, uint64_t offset, size_t size)
{
    return ((uintptr_t)data | offset | size) % DISK_ALIGNMENT == 0;
}

/* Frees a part of the ballast for a write that ends at `end`, unless it extends the file. Preserves errno. */
static bool shrink_ballast(struct disk *disk, const struct disk_file *file, uint64_t end)
{
    const char *directory = CONTAINER_OF(disk, struct os_disk, port)->ballast_directory;
    if (directory == NULL) return false;
    int number = errno;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/" DISK_BALLAST_FILE, directory);

    struct stat status;
    bool overwrites = fstat(file->fd, &status) == 0 && end <= (uint64_t)status.st_size;
    int fd =
        overwrites ? open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC) : -1; /* a confined process has no truncate(2) */
    bool has_ballast = fd >= 0 && fstat(fd, &status) == 0 && status.st_size > 0;
    bool has_shrunk = has_ballast && ftruncate(fd, status.st_size - MIN(status.st_size, DISK_BALLAST_STEP_BYTES)) == 0;
    if (fd >= 0) close(fd);
    errno = number;
    return has_shrunk;
}

/* `flags` are those of pwritev2(2). */
static enum error pwrite_all(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data, size_t size,
                             int flags)
{
    CHECK(offset <= INT64_MAX && size <= INT64_MAX - offset);
    struct read_ahead *ahead = CONTAINER_OF(disk, struct os_disk, port)->ahead;
    if (ahead != NULL) read_ahead_end(ahead); /* read-ahead is only for startup, which is over by the first write */
    const uint8_t *at = data;
    while (size > 0) {
        bool direct = file->direct_fd >= 0 && is_aligned(at, offset, size);
        int fd = direct ? file->direct_fd : file->fd;
        struct iovec part = {.iov_base = (void *)at, .iov_len = size};
        ssize_t count = flags != 0 ? pwritev2(fd, &part, 1, (off_t)offset, flags) : pwrite(fd, at, size, (off_t)offset);
        if (count < 0 && errno == EINTR) continue;
        /* pwritev2 is unavailable: old kernels, gVisor, old Docker */
        if (count < 0 && flags != 0 && is_unsupported(errno)) {
            file->obeys_dsync = false;
            flags = 0;
            continue;
        }
        if (count < 0 && direct && is_unsupported(errno)) {
            close(file->direct_fd);
            file->direct_fd = -1;
            continue;
        }
        /* Unlike a failed sync, this loses nothing: the same bytes are written again. */
        if (count < 0 && error_of_file(errno) == ERR_NO_SPACE && shrink_ballast(disk, file, offset + size)) continue;
        if (count < 0) return file_failed(disk, "write", file);
        if (count == 0) {
            errno = EIO;
            return file_failed(disk, "write", file);
        }
        /* After a short write, continue with the rest. If an error caused it, the next write reports that error. */
        at += count;
        offset += (uint64_t)count;
        size -= (size_t)count;
    }
    return ERR_OK;
}

static enum error posix_write(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data, size_t size)
{
    return pwrite_all(disk, file, offset, data, size, 0);
}

static enum error posix_sync(struct disk *disk, struct disk_file *file)
{
    return sync_retrying(file->fd) == 0 ? ERR_OK : file_failed(disk, "fdatasync", file);
}

/* Writes durably. If possible, uses a single write with RWF_DSYNC, which also avoids flushing the device's cache if the
   device supports FUA (force unit access). Otherwise uses write and fdatasync. */
static enum error posix_write_through(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data,
                                      size_t size)
{
    bool through = file->direct_fd >= 0 && file->obeys_dsync && is_aligned(data, offset, size);
    enum error error = pwrite_all(disk, file, offset, data, size, through ? RWF_DSYNC : 0);
    if (error != ERR_OK || (through && file->obeys_dsync)) return error;
    return posix_sync(disk, file);
}

int os_disk_background_fd(const struct disk_write *write)
{
    const struct disk_file *file = write->file;
    bool possible = file->direct_fd >= 0 && file->obeys_dsync && is_aligned(write->data, write->offset, write->size);
    return possible ? file->direct_fd : -1;
}

bool os_disk_background_ended(struct disk_write *write, int64_t result)
{
    write->outcome.error = ERR_OK;
    if (result >= 0) return (uint64_t)result == write->size;
    int number = (int)-result;
    /* With these errors nothing was written, so the write can be redone. ECANCELED means that the kernel couldn't start
       an io_uring worker thread. */
    if (number == EAGAIN || number == EINTR || number == ECANCELED || is_unsupported(number)) return false;
    if (error_of_file(number) == ERR_NO_SPACE) return false; /* the ballast may help */
    write->outcome.error = error_of_file(number);
    format_disk_error(write->outcome.text, "write", write->file->path, number);
    return true;
}

static enum error posix_truncate(struct disk *disk, struct disk_file *file, uint64_t size)
{
    CHECK(size <= INT64_MAX);
    drop_read_ahead(disk);
    int result = (int)TEMP_FAILURE_RETRY(ftruncate(file->fd, (off_t)size));
    return result == 0 ? ERR_OK : file_failed(disk, "ftruncate", file);
}

static enum error posix_allocate(struct disk *disk, struct disk_file *file, uint64_t offset, uint64_t size)
{
    CHECK(offset <= INT64_MAX && size <= INT64_MAX - offset);
    int result = (int)TEMP_FAILURE_RETRY(fallocate(file->fd, 0, (off_t)offset, (off_t)size));
    if (result == 0) return ERR_OK;
    if (!is_unsupported(errno)) return file_failed(disk, "fallocate", file);

    uint8_t *zeros = memset(mem_alloc_aligned(DISK_ALIGNMENT, ZEROS_BYTES), 0, ZEROS_BYTES);
    enum error error = ERR_OK;
    for (uint64_t done = 0; done < size && error == ERR_OK; done += ZEROS_BYTES)
        error = posix_write(disk, file, offset + done, zeros, MIN(size - done, ZEROS_BYTES));
    mem_free(zeros);
    return error;
}

static enum error posix_sync_directory(struct disk *disk, const char *path)
{
    int fd = open_waiting_for_fds(disk, path, O_RDONLY | O_DIRECTORY);
    if (fd < 0) return os_disk_fail(disk, "open", path);
    int result = (int)TEMP_FAILURE_RETRY(fsync(fd));
    enum error error = result == 0 ? ERR_OK : os_disk_fail(disk, "fsync", path);
    close(fd);
    return error;
}

static enum error posix_rename(struct disk *disk, const char *from, const char *to)
{
    if (rename(from, to) == 0) return ERR_OK;
    int number = errno;
    char cause[128];
    return error_format(disk->error_text, error_of_path(number), "rename %s to %s: %s", from, to,
                        strerror_r(number, cause, sizeof cause));
}

static enum error posix_remove(struct disk *disk, const char *path)
{
    return unlink(path) == 0 ? ERR_OK : os_disk_fail(disk, "remove", path);
}

static bool posix_is_directory(struct disk *disk, const char *path)
{
    (void)disk;
    struct stat status;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

/* Creates one directory, and fsyncs its existing parent. */
static enum error posix_make_directory(struct disk *disk, char *path)
{
    if (mkdir(path, DIRECTORY_MODE) != 0) {
        if (errno == EEXIST && posix_is_directory(disk, path)) return ERR_OK;
        return os_disk_fail(disk, "mkdir", path);
    }
    if (new_files_owner.is_set && lchown(path, new_files_owner.user, new_files_owner.group) != 0)
        return os_disk_fail(disk, "chown", path);
    char *slash = strrchr(path, '/');
    if (slash == NULL) return posix_sync_directory(disk, ".");
    if (slash == path) return posix_sync_directory(disk, "/");
    *slash = 0;
    enum error error = posix_sync_directory(disk, path);
    *slash = '/';
    return error;
}

static enum error posix_make_directories(struct disk *disk, const char *path)
{
    if (posix_is_directory(disk, path)) return ERR_OK;
    char *copy = mem_copy_string(path);
    size_t size = strlen(copy);
    while (size > 1 && copy[size - 1] == '/') copy[--size] = 0;

    enum error error = ERR_OK;
    for (char *at = copy + 1; size > 0 && error == ERR_OK && *at != 0; at++) {
        if (*at != '/') continue;
        *at = 0;
        if (!posix_is_directory(disk, copy)) error = posix_make_directory(disk, copy);
        *at = '/';
    }
    if (error == ERR_OK) error = posix_make_directory(disk, copy);
    mem_free(copy);
    return error;
}

static int compare_directory_entries(const void *a, const void *b)
{
    /* strcmp compares unsigned bytes in every locale. */
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static enum error posix_list(struct disk *disk, const char *path, void (*visit)(void *user, const char *name),
                             void *user)
{
    DIR *directory = opendir(path);
    if (directory == NULL) return os_disk_fail(disk, "open", path);

    char **names = NULL;
    size_t count = 0, capacity = 0;
    enum error error = ERR_OK;
    for (;;) {
        errno = 0;
        struct dirent *entry = readdir(directory);
        if (entry == NULL) {
            if (errno != 0) error = os_disk_fail(disk, "readdir", path);
            break;
        }
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        MEM_APPEND(names, count, capacity, mem_copy_string(entry->d_name));
    }
    closedir(directory);

    if (count > 0) qsort(names, count, sizeof *names, compare_directory_entries);
    for (size_t i = 0; i < count; i++) {
        if (error == ERR_OK) visit(user, names[i]);
        mem_free(names[i]);
    }
    mem_free(names);
    return error;
}

/* Sets an error message that names the lock holder's process id, if the file contains one. */
static enum error lock_is_held(struct disk *disk, const char *path, int fd)
{
    char text[24] = {0};
    ssize_t size = pread(fd, text, sizeof text - 1, 0);
    long holder = size > 0 ? strtol(text, NULL, 10) : 0;
    if (holder > 0) {
        snprintf(disk->error_text, sizeof disk->error_text, "lock %s: held by process %ld", path, holder);
    } else {
        snprintf(disk->error_text, sizeof disk->error_text, "lock %s: held by another process", path);
    }
    return ERR_LOCKED;
}

/* Opens a lock file. Its contents will be overwritten, so symbolic links, devices and pipes are rejected. */
static enum error open_lock(struct disk *disk, const char *path, int *out)
{
    struct stat status;
    int fd = open_retrying(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0 && errno != ELOOP && errno != ENXIO) return os_disk_fail(disk, "open", path);
    if (fd >= 0 && fstat(fd, &status) == 0 && S_ISREG(status.st_mode)) {
        *out = fd;
        return ERR_OK;
    }
    if (fd >= 0) close(fd);
    return error_format(disk->error_text, ERR_EXISTS, "lock %s: it is a symbolic link or not a regular file; remove it",
                        path);
}

/* Binds an abstract Unix socket named after the file's inode, which acts as a lock within this network namespace.
   Returns -1 with errno if the name is in use. */
static int bind_lock_socket(int fd)
{
    struct stat status;
    struct sockaddr_un address = {.sun_family = AF_UNIX}; /* a leading NUL selects the abstract namespace (unix(7)) */
    if (fstat(fd, &status) != 0) return -1;
    snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "coracle-lock-%llx-%llx",
             (unsigned long long)status.st_dev, (unsigned long long)status.st_ino);
    int name_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (name_fd < 0 || bind(name_fd, (struct sockaddr *)&address, sizeof address) == 0) return name_fd;
    int number = errno;
    close(name_fd);
    errno = number;
    return -1;
}

static enum error posix_lock(struct disk *disk, const char *path, struct disk_lock **out)
{
    int fd = -1;
    enum error opened = open_lock(disk, path, &fd);
    if (opened != ERR_OK) return opened;
    int name_fd = -1;
    int result = (int)TEMP_FAILURE_RETRY(flock(fd, LOCK_EX | LOCK_NB));
    if (result != 0 && errno != EWOULDBLOCK) {
        result = name_fd = bind_lock_socket(fd);
        struct logger *logger = CONTAINER_OF(disk, struct os_disk, port)->logger;
        if (name_fd >= 0 && logger != NULL) {
            logger_warn(logger,
                        "the file system doesn't support locks; never use this data directory from another host",
                        "path=%s", path);
        }
    }
    if (result < 0) {
        bool is_held = errno == EWOULDBLOCK || errno == EADDRINUSE;
        enum error error = is_held ? lock_is_held(disk, path, fd) : os_disk_fail(disk, "flock", path);
        close(fd);
        return error;
    }

    /* Write this process's id to the lock file, where other processes read it for their error messages. Ignore write
       errors, so that locking works on a full disk. */
    char text[24];
    int size = snprintf(text, sizeof text, "%ld\n", (long)getpid());
    if (ftruncate(fd, 0) == 0) {
        ssize_t written = pwrite(fd, text, (size_t)size, 0);
        (void)written;
    }
    *out = mem_alloc(sizeof **out);
    **out = (struct disk_lock){.fd = fd, .name_fd = name_fd};
    return ERR_OK;
}

bool os_disk_is_locked(int fd)
{
    if (TEMP_FAILURE_RETRY(flock(fd, LOCK_SH | LOCK_NB)) == 0) return false;
    if (errno == EWOULDBLOCK) return true;

    int name_fd = bind_lock_socket(fd);
    if (name_fd < 0) return errno == EADDRINUSE;
    close(name_fd);
    return false;
}

static void posix_unlock(struct disk *disk, struct disk_lock *lock)
{
    (void)disk;
    close(lock->fd);
    if (lock->name_fd >= 0) close(lock->name_fd);
    mem_free(lock);
}

static enum error posix_free_space(struct disk *disk, const char *path, uint64_t *out)
{
    struct statvfs status;
    int result = (int)TEMP_FAILURE_RETRY(statvfs(path, &status));
    if (result != 0 && !is_unsupported(errno)) return os_disk_fail(disk, "statvfs", path);
    bool has_size = result == 0 && status.f_blocks > 0 && status.f_frsize > 0;
    *out = has_size ? (uint64_t)status.f_bavail * status.f_frsize : DISK_SPACE_UNKNOWN;
    return ERR_OK;
}

bool os_disk_is_in_memory(const char *path)
{
    char copy[PATH_MAX], *existing = copy;
    snprintf(copy, sizeof copy, "%s", path);
    while (access(existing, F_OK) != 0 && strcmp(existing, ".") != 0 && strcmp(existing, "/") != 0)
        existing = dirname(existing);
    struct statfs status = {0};
    statfs(existing, &status);
    return (uint32_t)status.f_type == TMPFS_MAGIC || (uint32_t)status.f_type == RAMFS_MAGIC;
}

/* Returns a hash of the file's inode number and creation time, or 0 if either is unavailable. The inode number alone
   doesn't identify a file: numbers are reused, and some file systems synthesize them. */
static uint64_t posix_identity(struct disk *disk, const char *path)
{
    (void)disk;
    struct statx status;
    if (statx(AT_FDCWD, path, 0, STATX_INO | STATX_BTIME, &status) != 0) return 0;
    if ((status.stx_mask & STATX_INO) == 0 || (status.stx_mask & STATX_BTIME) == 0) return 0;
    uint64_t born = (uint64_t)status.stx_btime.tv_sec * 1000000000 + status.stx_btime.tv_nsec;
    return random_mix(status.stx_ino ^ random_mix(born)) | 1;
}

static const struct disk_operations operations = {
    .open = posix_open,
    .close = posix_close,
    .size = posix_size,
    .read = posix_read,
    .write = posix_write,
    .sync = posix_sync,
    .write_through = posix_write_through,
    .truncate = posix_truncate,
    .allocate = posix_allocate,
    .sync_directory = posix_sync_directory,
    .rename = posix_rename,
    .remove = posix_remove,
    .make_directories = posix_make_directories,
    .list = posix_list,
    .is_directory = posix_is_directory,
    .lock = posix_lock,
    .unlock = posix_unlock,
    .free_space = posix_free_space,
    .lacks_inodes = posix_lacks_inodes,
    .identity = posix_identity,
    .is_being_copied = os_disk_is_copied,
};

void os_disk_init(struct os_disk *disk)
{
    *disk = (struct os_disk){.port = {.operations = &operations}, .listings = -1};
}

void os_disk_destroy(struct os_disk *disk)
{
    read_ahead_free(disk->ahead);
    disk->ahead = NULL;
    if (disk->listings >= 0) close(disk->listings);
    disk->listings = -1;
}
