/*
 * dump_directory.c - reads a tree of files.
 *
 * The tree is often a checkout of a branch that is still under review. A link in it mustn't bring the importing user's
 * files into the store, or into the diff of a CI log. That includes .git, whose configuration may hold an auth token.
 */
#include "dump/dump.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "os/file.h"

/* What an entry counts for beside its name and content, so that links to directories can't multiply a tree forever. */
#define ENTRY_COST_BYTES 256u

struct tree_reader {
    struct dump *dump;
    struct buffer *problem;
    char root[PATH_MAX]; /* without links; ends with a slash */
    size_t prefix_bytes;
    struct buffer key; /* the prefix, and the relative path of the current entry */
    struct buffer value;
    size_t total_bytes;
};

/* A directory that is being read, and those above it. */
struct open_directory {
    const struct open_directory *parent;
    struct stat status;
};

static const char *relative_path(struct tree_reader *reader)
{
    return buffer_string(&reader->key) + reader->prefix_bytes;
}

static bool fail_at_entry(struct tree_reader *reader, const char *why)
{
    if (reader->key.size == reader->prefix_bytes) return buffer_fail(reader->problem, "%s", why);
    buffer_append_quoted(reader->problem, bytes_of_string(relative_path(reader)));
    return buffer_fail(reader->problem, ": %s", why);
}

/* Sets `target` to where the current entry, a link, leads. */
static bool resolve_link(struct tree_reader *reader, char target[static PATH_MAX])
{
    struct buffer path = {0};
    buffer_append_format(&path, "%s%s", reader->root, relative_path(reader));
    int error = realpath(buffer_string(&path), target) != NULL ? 0 : errno;
    if (error == 0) {
        buffer_clear(&path);
        buffer_append_format(&path, "%s/", target);
    }
    bool is_inside = bytes_has_prefix(buffer_bytes(&path), bytes_of_string(reader->root));
    bool is_git = is_inside && strstr(buffer_string(&path) + strlen(reader->root) - 1, "/.git/") != NULL;
    buffer_free(&path);

    if (error != 0) return fail_at_entry(reader, error == ENOENT ? "the link's target is missing" : strerror(error));
    if (!is_inside) return fail_at_entry(reader, "the link leads out of the directory; replace it with a copy");
    return !is_git || fail_at_entry(reader, "the link leads into .git, which isn't imported");
}

static bool read_file(struct tree_reader *reader, int fd, const struct stat *status)
{
    buffer_clear(&reader->value);
    if ((uint64_t)status->st_size > DUMP_FILE_BYTES_MAX)
        return fail_at_entry(reader, "the file is larger than 64 MiB, which no value can be");
    if (!os_read_all(fd, DUMP_FILE_BYTES_MAX, &reader->value)) return fail_at_entry(reader, strerror(errno));

    reader->total_bytes += reader->value.size;
    dump_add(reader->dump, buffer_bytes(&reader->key), buffer_bytes(&reader->value));
    return true;
}

static bool read_entry(struct tree_reader *reader, int directory_fd, const char *name,
                       const struct open_directory *parent);

/* Closes `fd`. */
static bool read_directory(struct tree_reader *reader, int fd, const struct open_directory *self)
{
    DIR *directory = fdopendir(fd);
    if (directory == NULL) {
        fail_at_entry(reader, strerror(errno));
        close(fd);
        return false;
    }

    bool good = true;
    size_t key_bytes = reader->key.size;
    while (good) {
        errno = 0;
        const struct dirent *entry = readdir(directory);
        if (entry == NULL) {
            good = errno == 0 || fail_at_entry(reader, strerror(errno));
            break;
        }

        const char *name = entry->d_name;
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, ".git") == 0) continue;
        if (self->parent != NULL) buffer_append_byte(&reader->key, '/');
        buffer_append_string(&reader->key, name);
        good = read_entry(reader, fd, name, self);
        buffer_truncate(&reader->key, key_bytes);
    }
    closedir(directory);
    return good;
}

static bool read_entry(struct tree_reader *reader, int directory_fd, const char *name,
                       const struct open_directory *parent)
{
    reader->total_bytes += reader->key.size + ENTRY_COST_BYTES;
    if (reader->total_bytes > DUMP_BYTES_MAX) return buffer_fail(reader->problem, "it holds more than 2 GiB");

    struct open_directory self = {.parent = parent};
    if (fstatat(directory_fd, name, &self.status, AT_SYMLINK_NOFOLLOW) != 0)
        return fail_at_entry(reader, strerror(errno));
    if (S_ISLNK(self.status.st_mode)) {
        char target[PATH_MAX];
        return resolve_link(reader, target) && read_entry(reader, AT_FDCWD, target, parent);
    }
    if (!S_ISREG(self.status.st_mode) && !S_ISDIR(self.status.st_mode))
        return fail_at_entry(reader, "it is neither a file nor a directory");
    for (const struct open_directory *above = parent; above != NULL; above = above->parent) {
        if (above->status.st_dev == self.status.st_dev && above->status.st_ino == self.status.st_ino)
            return fail_at_entry(reader, "the link leads to a directory that contains it");
    }

    int fd = openat(directory_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0) return fail_at_entry(reader, strerror(errno));
    if (S_ISDIR(self.status.st_mode)) return read_directory(reader, fd, &self);

    bool good = read_file(reader, fd, &self.status);
    close(fd);
    return good;
}

bool dump_read_directory(const char *path, struct bytes prefix, struct dump *dump, struct buffer *problem)
{
    struct tree_reader reader = {.dump = dump, .problem = problem, .prefix_bytes = prefix.size};
    if (realpath(path, reader.root) == NULL) return buffer_fail(problem, "%s", strerror(errno));
    size_t root_bytes = strlen(reader.root);
    if (root_bytes + 1 >= sizeof reader.root) return buffer_fail(problem, "%s", strerror(ENAMETOOLONG));
    if (root_bytes > 1) memcpy(reader.root + root_bytes, "/", 2);

    buffer_set(&reader.key, prefix);
    bool good = read_entry(&reader, AT_FDCWD, reader.root, NULL);
    buffer_free(&reader.key);
    buffer_free(&reader.value);
    return good && dump_sort(dump, problem);
}
