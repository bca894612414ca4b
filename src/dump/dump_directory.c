/*
 * dump_directory.c - reads a tree of files.
 *
 * The tree is often a checkout of a branch that is still under review. A link in it mustn't bring the importing user's
 * files into the store, or into the diff of a CI log. That includes .git, whose configuration may hold an auth token.
 */
#include "dump/dump.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "dump/current_link.h"
#include "dump/file_tree.h"
#include "dump/key_paths.h"
#include "os/file.h"

/* What an entry counts for beside its name and content, so that links to directories can't multiply a tree forever. */
#define ENTRY_COST_BYTES 256u
#define SPECIAL_FILE_TEXT "it is neither a file nor a directory"

struct tree_reader {
    struct dump *dump;
    struct buffer *problem;
    char root[PATH_MAX + 1]; /* without links; ends with a slash */
    int root_fd;
    size_t prefix_bytes;
    struct buffer key; /* the prefix, and the relative path of the current entry */
    struct buffer value;
    size_t total_bytes;
};

/* A directory that is being read, and those above it. */
struct tree_level {
    const struct tree_level *parent;
    struct stat status;
};

static const char *relative_path(struct tree_reader *reader)
{
    return reader->key.size > reader->prefix_bytes ? buffer_string(&reader->key) + reader->prefix_bytes : ".";
}

static bool fail_at_entry(struct tree_reader *reader, const char *why)
{
    if (reader->key.size == reader->prefix_bytes) return buffer_fail(reader->problem, "%s", why);
    buffer_append_quoted(reader->problem, bytes_of_string(relative_path(reader)));
    return buffer_fail(reader->problem, ": %s", why);
}

/* Checks where the current entry, a link, leads. */
static bool check_link(struct tree_reader *reader)
{
    char target[PATH_MAX];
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

static bool append_name(void *names, const char *name)
{
    if (strcmp(name, ".git") != 0) buffer_append(names, name, strlen(name) + 1);
    return true;
}

static bool list_names(struct tree_reader *reader, int fd, const struct tree_level *self, struct buffer *names)
{
    if (!S_ISDIR(self->status.st_mode)) return fail_at_entry(reader, SPECIAL_FILE_TEXT);
    for (const struct tree_level *above = self->parent; above != NULL; above = above->parent) {
        if (above->status.st_dev == self->status.st_dev && above->status.st_ino == self->status.st_ino)
            return fail_at_entry(reader, "the link leads to a directory that contains it");
    }
    return file_tree_list(fd, append_name, names) || fail_at_entry(reader, strerror(errno));
}

static bool check_name(struct tree_reader *reader, const char *name)
{
    if (bytes_has_prefix(bytes_of_string(name), bytes_of_string(NEW_DIRECTORY_INCOMPLETE)))
        return fail_at_entry(reader, "this is left from an export that was interrupted, so files may be missing");
    return strcmp(name, CURRENT_LINK_STATE_NAME) != 0 ||
           fail_at_entry(reader, "this belongs to `coracle export --watch`; import its link " CURRENT_LINK_NAME);
}

static bool read_entry(struct tree_reader *reader, const struct tree_level *parent);

/* `names` has a zero byte after each name. */
static bool read_names(struct tree_reader *reader, struct bytes names, const struct tree_level *self)
{
    bool good = true;
    size_t key_bytes = reader->key.size;
    for (size_t at = 0; good && at < names.size; at += strlen((const char *)names.data + at) + 1) {
        const char *name = (const char *)names.data + at;
        if (self->parent != NULL) buffer_append_byte(&reader->key, '/');
        buffer_append_string(&reader->key, name);
        good = check_name(reader, name) && read_entry(reader, self);
        buffer_truncate(&reader->key, key_bytes);
    }
    return good;
}

static bool read_entry(struct tree_reader *reader, const struct tree_level *parent)
{
    reader->total_bytes += reader->key.size + ENTRY_COST_BYTES;
    if (reader->total_bytes > DUMP_BYTES_MAX) return buffer_fail(reader->problem, "it holds more than 2 GiB");

    const int open_flags = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY;
    int fd = openat(reader->root_fd, relative_path(reader), open_flags | O_NOFOLLOW);
    if (fd < 0 && errno == ELOOP) {
        if (!check_link(reader)) return false;
        fd = openat(reader->root_fd, relative_path(reader), open_flags);
    }
    if (fd < 0) return fail_at_entry(reader, errno == ENXIO ? SPECIAL_FILE_TEXT : strerror(errno));

    /* A directory is closed before its entries are read, since a tree may be deeper than the limit of open files. */
    struct buffer names = {0};
    struct tree_level self = {.parent = parent};
    bool good =
        (fstat(fd, &self.status) == 0 || fail_at_entry(reader, strerror(errno))) &&
        (S_ISREG(self.status.st_mode) ? read_file(reader, fd, &self.status) : list_names(reader, fd, &self, &names));
    close(fd);
    good = good && read_names(reader, buffer_bytes(&names), &self);
    buffer_free(&names);
    return good;
}

/* `export --watch` renames an old version before it removes the files. The descriptor outlasts that, and a removed
   directory reads as empty. */
static bool check_root_is_in_place(struct tree_reader *reader)
{
    struct stat opened, named;
    bool is_same = fstat(reader->root_fd, &opened) == 0 && stat(reader->root, &named) == 0 &&
                   opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
    return is_same || buffer_fail(reader->problem, "it was moved or removed while it was being read; try again");
}

bool dump_read_directory(const char *path, struct bytes prefix, struct dump *dump, struct buffer *problem)
{
    struct tree_reader reader = {.dump = dump, .problem = problem, .prefix_bytes = prefix.size};
    if (realpath(path, reader.root) == NULL) return buffer_fail(problem, "%s", strerror(errno));
    reader.root_fd = open(reader.root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (reader.root_fd < 0) return buffer_fail(problem, "%s", strerror(errno));
    if (strcmp(reader.root, "/") != 0) memcpy(strchr(reader.root, '\0'), "/", 2);

    buffer_set(&reader.key, prefix);
    bool good = read_entry(&reader, NULL) && check_root_is_in_place(&reader);
    close(reader.root_fd);
    buffer_free(&reader.key);
    buffer_free(&reader.value);
    return good && dump_sort(dump, problem);
}
