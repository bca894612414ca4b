#include "os/file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"

#include "base/hex.h"

#define READ_BYTES 65536u
/* A random number follows, since another process may be creating the same file. */
#define TEMPORARY_PREFIX ".unfinished-"

bool os_read_all(int fd, size_t bytes_max, struct buffer *out)
{
    while (out->size <= bytes_max) {
        size_t size = MIN(bytes_max - out->size, READ_BYTES - 1) + 1;
        buffer_reserve(out, size);
        ssize_t count = TEMP_FAILURE_RETRY(read(fd, out->data + out->size, size));
        buffer_truncate(out, out->size + (size_t)MAX(count, 0));
        if (count <= 0) return count == 0;
    }
    errno = EFBIG;
    return false;
}

bool os_file_read(const char *path, int open_flags, size_t bytes_max, struct buffer *out)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | open_flags);
    bool good = fd >= 0 && os_read_all(fd, bytes_max, out);
    if (fd >= 0) close(fd);
    return good;
}

bool os_file_read_text(const char *path, char *text, size_t capacity)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    ssize_t size = fd >= 0 ? read(fd, text, capacity - 1) : -1;
    if (fd >= 0) close(fd);
    text[MAX(size, 0)] = '\0';
    return size >= 0;
}

char *os_absolute_path(const char *path)
{
    char here[PATH_MAX];
    if (path[0] == '/' || getcwd(here, sizeof here) == NULL) return mem_copy_string(path);
    return mem_format("%s/%s", strcmp(here, "/") == 0 ? "" : here, path);
}

bool os_write_all(int fd, struct bytes bytes)
{
    for (size_t written = 0; written < bytes.size;) {
        ssize_t count = write(fd, bytes.data + written, bytes.size - written);
        if (count < 0 && errno != EINTR) return false;
        if (count > 0) written += (size_t)count;
    }
    return true;
}

/* Writes the path of `name` in the directory that contains `path`. */
static bool sibling_path(const char *path, const char *name, char out[static PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    if (snprintf(out, PATH_MAX, "%.*s%s", slash != NULL ? (int)(slash + 1 - path) : 0, path, name) < PATH_MAX)
        return true;
    errno = ENAMETOOLONG;
    return false;
}

bool os_sync_parent(int directory_fd, const char *path)
{
    char parent[PATH_MAX];
    int fd = sibling_path(path, ".", parent) ? openat(directory_fd, parent, O_RDONLY | O_CLOEXEC) : -1;
    bool good = fd >= 0 && TEMP_FAILURE_RETRY(fsync(fd)) == 0;
    if (fd >= 0) close(fd);
    return good;
}

bool os_file_begin(struct os_file *file)
{
    uint64_t number;
    char name[sizeof TEMPORARY_PREFIX + 2 * sizeof number];
    if (getrandom(&number, sizeof number, 0) != sizeof number) number = (uint64_t)getpid();
    snprintf(name, sizeof name, TEMPORARY_PREFIX "%016" PRIx64, number);
    if (!sibling_path(file->path, name, file->temporary)) return false;
    file->fd = openat(file->directory_fd, file->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, file->mode);
    return file->fd >= 0;
}

bool os_file_is_temporary_name(const char *name)
{
    uint64_t number;
    if (strncmp(name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) != 0) return false;
    struct bytes digits = bytes_of_string(name + strlen(TEMPORARY_PREFIX));
    return digits.size == 2 * sizeof number && hex_decode_number(digits, &number);
}

static bool file_publish(const struct os_file *file)
{
    int at = file->directory_fd;
    if (!(file->flags & OS_FILE_EXCLUSIVE)) return renameat(at, file->temporary, at, file->path) == 0;

    /* Neither way works everywhere: NFS lacks RENAME_NOREPLACE, and some other file systems have no hard links. */
    if (renameat2(at, file->temporary, at, file->path, RENAME_NOREPLACE) == 0) return true;
    if (errno == EEXIST || linkat(at, file->temporary, at, file->path, 0) != 0) return false;
    unlinkat(at, file->temporary, 0);
    return true;
}

bool os_file_end(struct os_file *file, bool is_complete)
{
    bool good = is_complete, is_durable = file->flags & OS_FILE_DURABLE;
    if (good && (file->flags & OS_FILE_EXACT_MODE)) good = fchmod(file->fd, file->mode) == 0;
    if (good && is_durable) good = TEMP_FAILURE_RETRY(fsync(file->fd)) == 0;
    good = close(file->fd) == 0 && good;
    if (good && file_publish(file)) return !is_durable || os_sync_parent(file->directory_fd, file->path);

    int number = errno;
    unlinkat(file->directory_fd, file->temporary, 0);
    errno = number;
    return false;
}

bool os_file_write(const char *path, struct bytes content, mode_t mode, unsigned flags)
{
    struct os_file file = {.directory_fd = AT_FDCWD, .path = path, .mode = mode, .flags = flags};
    return os_file_begin(&file) && os_file_end(&file, os_write_all(file.fd, content));
}
