#include "dump/file_tree.h"

#include <dirent.h>
#include <errno.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/shell_word.h"
#include "dump/key_paths.h"
#include "os/file.h"

/* Up to this many entries are fsynced one by one. For more, one syncfs is faster, although it also waits for the data
   of other programs. */
#define FSYNC_ENTRIES_MAX 256u
#define MODE_BITS 07777u

/* Returns `good`, and keeps `errno` unless only the close fails. */
static bool close_after(int fd, bool good)
{
    int number = errno;
    if (close(fd) != 0 && good) return false;
    errno = number;
    return good;
}

/* ---- directories ---- */

int file_tree_open_directory(int parent_fd, const char *name)
{
    return openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

mode_t file_tree_directory_mode(mode_t file_mode)
{
    return S_IRWXU | file_mode | (file_mode & (S_IRGRP | S_IROTH)) >> 2;
}

/* The set-group-ID bit is kept, so that new files still get the directory's group. */
static bool set_directory_mode(int parent_fd, const char *name, mode_t file_mode)
{
    struct stat status;
    if (fstatat(parent_fd, name, &status, AT_SYMLINK_NOFOLLOW) != 0) return false;
    mode_t mode = file_tree_directory_mode(file_mode) | (status.st_mode & S_ISGID);
    return (status.st_mode & MODE_BITS) == mode || fchmodat(parent_fd, name, mode, 0) == 0;
}

bool file_tree_create_directory(int parent_fd, const char *name, mode_t file_mode)
{
    return mkdirat(parent_fd, name, file_tree_directory_mode(file_mode)) == 0 &&
           set_directory_mode(parent_fd, name, file_mode);
}

bool file_tree_restrict_directory(int parent_fd, const char *name, mode_t file_mode)
{
    struct stat status;
    if (fstatat(parent_fd, name, &status, AT_SYMLINK_NOFOLLOW) != 0) return false;
    mode_t excess = status.st_mode & (S_IRWXG | S_IRWXO) & ~file_tree_directory_mode(file_mode);
    return !S_ISDIR(status.st_mode) || excess == 0 ||
           fchmodat(parent_fd, name, status.st_mode & MODE_BITS & ~excess, 0) == 0;
}

bool file_tree_list(int directory_fd, bool (*visit)(void *user, const char *name), void *user)
{
    int fd = file_tree_open_directory(directory_fd, ".");
    if (fd < 0) return false;
    DIR *directory = fdopendir(fd);
    if (directory == NULL) return close_after(fd, false);

    bool good = true;
    while (good) {
        errno = 0;
        const struct dirent *entry = readdir(directory);
        good = errno == 0;
        if (entry == NULL) break;
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) good = visit(user, entry->d_name);
    }
    int number = errno;
    closedir(directory);
    errno = number;
    return good;
}

bool file_tree_lock(int directory_fd, const char *path, struct buffer *problem)
{
    if (flock(directory_fd, LOCK_EX | LOCK_NB) == 0) return true;
    if (errno != EWOULDBLOCK) return buffer_fail(problem, "can't lock %s: %s", path, strerror(errno));
    return buffer_fail(problem, "%s is in use by another export; stop that one, or choose another directory", path);
}

static bool note_unexpected_entry(void *user, const char *name)
{
    if (strcmp(name, "lost+found") == 0) return true;
    buffer_append_quoted(user, bytes_of_string(name));
    return false;
}

bool file_tree_check_empty(int directory_fd, const char *path, struct buffer *problem)
{
    struct buffer found = {0};
    if (file_tree_list(directory_fd, note_unexpected_entry, &found)) return true;
    if (found.size == 0) return buffer_fail(problem, "can't read %s: %s", path, strerror(errno));

    buffer_fail(problem, "%s isn't empty: it has %s; choose a directory that is missing or empty", path,
                buffer_string(&found));
    buffer_free(&found);
    return false;
}

/* ---- writing ---- */

struct tree_writer {
    struct file_tree *tree;
    int root_fd;
    struct buffer last; /* the path of the last file */
    uint64_t entry_count;
};

/* Adds an entry to the manifest. Returns its path as a string, which is valid until the next entry, or NULL. */
static const char *tree_writer_list(struct tree_writer *writer, struct bytes path)
{
    struct file_tree *tree = writer->tree;
    size_t at = tree->manifest.size;
    buffer_append(&tree->manifest, path.data, path.size);
    buffer_append_byte(&tree->manifest, 0);
    writer->entry_count++;

    struct bytes entry = bytes_of(tree->manifest.data + at, path.size + 1);
    return tree->manifest_fd < 0 || os_write_all(tree->manifest_fd, entry) ? (const char *)entry.data : NULL;
}

/* `name` is "" for the descriptor itself. */
static bool tree_writer_set_owner(const struct tree_writer *writer, int fd, const char *name)
{
    const struct file_owner *owner = writer->tree->owner;
    return owner == NULL || fchownat(fd, name, owner->user, owner->group, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) == 0;
}

/* Returns true if the base has an equal file, which the new tree now shares. The base's owner may change it at any time,
   so what counts is the file behind the new link, which only this process can reach. */
static bool tree_writer_link(const struct tree_writer *writer, const char *name, struct bytes content)
{
    const struct file_tree_base *base = writer->tree->base;
    if (base == NULL || linkat(base->root_fd, name, writer->root_fd, name, 0) != 0) return false;

    struct file_tree_base linked = *base;
    linked.root_fd = writer->root_fd;
    if (file_tree_has_file(&linked, bytes_of_string(name), content)) return true;
    unlinkat(writer->root_fd, name, 0);
    return false;
}

static bool tree_writer_create(struct tree_writer *writer, struct bytes path, struct bytes content)
{
    /* Paths ascend, so a directory exists exactly if the last path is in it. */
    mode_t mode = writer->tree->file_mode;
    for (size_t i = key_path_shared_bytes(buffer_bytes(&writer->last), path); i < path.size; i++) {
        if (path.data[i] != '/') continue;
        const char *name = tree_writer_list(writer, bytes_of(path.data, i + 1));
        if (name == NULL || !file_tree_create_directory(writer->root_fd, name, mode) ||
            !tree_writer_set_owner(writer, writer->root_fd, name))
            return false;
    }
    buffer_set(&writer->last, path);

    const char *name = tree_writer_list(writer, path);
    if (name == NULL) return false;
    if (tree_writer_link(writer, name, content)) return true;
    int fd = openat(writer->root_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    return fd >= 0 &&
           close_after(fd, fchmod(fd, mode) == 0 && os_write_all(fd, content) && tree_writer_set_owner(writer, fd, ""));
}

/* Describes `errno` after a failed write. */
static const char *describe_write_error(const struct file_tree *tree)
{
    bool lacks_privilege = errno == EPERM && tree->owner != NULL;
    return lacks_privilege ? "Operation not permitted; --owner needs root or CAP_CHOWN" : strerror(errno);
}

static bool tree_writer_visit(void *user, struct bytes path, struct bytes content, struct export_result *result)
{
    struct tree_writer *writer = user;
    if (tree_writer_create(writer, path, content)) return true;

    const char *reason = describe_write_error(writer->tree);
    buffer_append_string(&result->problem, "can't write ");
    buffer_append_quoted(&result->problem, path);
    return buffer_fail(&result->problem, " for %s: %s", writer->tree->destination, reason);
}

static bool tree_writer_finish(const struct tree_writer *writer)
{
    const struct file_tree *tree = writer->tree;
    if (writer->entry_count > FSYNC_ENTRIES_MAX) {
        if (syncfs(writer->root_fd) != 0) return false;
    } else {
        const char *manifest = (const char *)tree->manifest.data;
        for (size_t at = 0; at < tree->manifest.size; at += strlen(manifest + at) + 1) {
            int fd = openat(writer->root_fd, manifest + at, O_RDONLY | O_CLOEXEC);
            if (fd < 0 || !close_after(fd, fsync(fd) == 0)) return false;
        }
    }
    if (tree->manifest_fd >= 0 && fsync(tree->manifest_fd) != 0) return false;
    return set_directory_mode(tree->parent_fd, tree->name, tree->file_mode) &&
           tree_writer_set_owner(writer, writer->root_fd, "") && fsync(writer->root_fd) == 0;
}

static enum export_outcome file_tree_fail(const struct file_tree *tree, struct export_result *result)
{
    buffer_fail(&result->problem, "can't write %s: %s", tree->destination, describe_write_error(tree));
    return EXPORT_WRITE_FAILED;
}

enum export_outcome file_tree_write(struct file_tree *tree, const struct export_source *source,
                                    struct export_result *result)
{
    if (!file_tree_create_directory(tree->parent_fd, tree->name, FILE_TREE_PRIVATE))
        return file_tree_fail(tree, result);
    struct tree_writer writer = {.tree = tree, .root_fd = file_tree_open_directory(tree->parent_fd, tree->name)};
    if (writer.root_fd < 0) return file_tree_fail(tree, result);

    enum export_outcome outcome = export_read_files(source, "exporting", tree_writer_visit, &writer, result);
    if (outcome == EXPORT_OK && !tree_writer_finish(&writer)) outcome = file_tree_fail(tree, result);
    close(writer.root_fd);
    buffer_free(&writer.last);
    return outcome;
}

/* ---- comparing ---- */

uint64_t file_tree_count_files(struct bytes manifest)
{
    uint64_t count = 0;
    for (size_t i = 1; i < manifest.size; i++) count += manifest.data[i] == 0 && manifest.data[i - 1] != '/';
    return count;
}

bool file_tree_has_file(const struct file_tree_base *base, struct bytes path, struct bytes content)
{
    char name[KEY_PATH_BYTES_MAX + 1];
    text_format(name, sizeof name, "%.*s", (int)path.size, (const char *)path.data);
    int fd = openat(base->root_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return false;

    struct stat status;
    struct buffer found = {0};
    bool is_equal = fstat(fd, &status) == 0 && status.st_mode == (S_IFREG | base->file_mode) &&
                    status.st_uid == base->owner.user && status.st_gid == base->owner.group &&
                    os_read_all(fd, content.size, &found) && bytes_equal(buffer_bytes(&found), content);
    buffer_free(&found);
    return close_after(fd, is_equal);
}

bool file_tree_has_entries(int root_fd, struct bytes manifest)
{
    for (const uint8_t *end; manifest.size > 0 && (end = memchr(manifest.data, 0, manifest.size)) != NULL;) {
        struct stat status;
        if (fstatat(root_fd, (const char *)manifest.data, &status, AT_SYMLINK_NOFOLLOW) != 0) return false;
        manifest = bytes_of(end + 1, manifest.size - (size_t)(end + 1 - manifest.data));
    }
    return true;
}

/* ---- removing ---- */

struct tree_remover {
    int root_fd;
    /* The directory of the last entry, which the next one usually shares. */
    struct bytes parent;
    int parent_fd; /* -1 if it isn't open */
};

/* Opens the directories of `parent` one by one. If somebody has replaced one of them with a link, a path through it
   would lead to files that aren't ours. */
static bool tree_remover_enter(struct tree_remover *remover, struct bytes parent)
{
    if (remover->parent_fd >= 0 && bytes_equal(remover->parent, parent)) return true;
    if (remover->parent_fd >= 0) close(remover->parent_fd);

    char names[KEY_PATH_BYTES_MAX + 1], *rest = NULL;
    text_format(names, sizeof names, "%.*s", (int)parent.size, (const char *)parent.data);
    int fd = file_tree_open_directory(remover->root_fd, ".");
    for (char *name = strtok_r(names, "/", &rest); name != NULL && fd >= 0; name = strtok_r(NULL, "/", &rest)) {
        int inner_fd = file_tree_open_directory(fd, name);
        close_after(fd, false);
        fd = inner_fd;
    }
    remover->parent = parent;
    remover->parent_fd = fd;
    return fd >= 0;
}

/* Returns true if a removal has failed only because the entry is gone, was replaced, or has other people's files. */
static bool is_not_ours(int error_number)
{
    return error_number == ENOENT || error_number == ENOTEMPTY || error_number == EEXIST || error_number == EISDIR ||
           error_number == ENOTDIR || error_number == ELOOP;
}

/* A zero byte follows `entry`. */
static bool tree_remover_remove(struct tree_remover *remover, struct bytes entry)
{
    bool is_directory = entry.size > 0 && entry.data[entry.size - 1] == '/';
    struct bytes path = bytes_of(entry.data, entry.size - is_directory);
    if (key_path_problem(path) != NULL) return true;

    const uint8_t *slash = memrchr(path.data, '/', path.size);
    size_t parent_bytes = slash != NULL ? (size_t)(slash - path.data) + 1 : 0;
    const char *name = (const char *)path.data + parent_bytes;
    return (tree_remover_enter(remover, bytes_of(path.data, parent_bytes)) &&
            unlinkat(remover->parent_fd, name, is_directory ? AT_REMOVEDIR : 0) == 0) ||
           is_not_ours(errno);
}

bool file_tree_remove(int parent_fd, const char *name, struct bytes manifest)
{
    struct tree_remover remover = {.root_fd = file_tree_open_directory(parent_fd, name), .parent_fd = -1};
    bool good = remover.root_fd >= 0 || is_not_ours(errno);
    if (remover.root_fd >= 0) {
        /* Go backward, so that directories are empty when they are reached. A crash may have cut off the last entry. */
        const uint8_t *end = manifest.size > 0 ? memrchr(manifest.data, 0, manifest.size) : NULL;
        while (good && end != NULL) {
            const uint8_t *before = memrchr(manifest.data, 0, (size_t)(end - manifest.data));
            const uint8_t *begin = before != NULL ? before + 1 : manifest.data;
            good = tree_remover_remove(&remover, bytes_of(begin, (size_t)(end - begin)));
            end = before;
        }
        if (remover.parent_fd >= 0) close_after(remover.parent_fd, false);
        close_after(remover.root_fd, false);
    }
    if (!good) return false;

    if (unlinkat(parent_fd, name, AT_REMOVEDIR) == 0 || errno == ENOENT) return true;
    if (is_not_ours(errno)) errno = ENOTEMPTY;
    return false;
}

bool file_tree_check_access(int directory_fd, const char *path, struct file_owner owner, struct buffer *problem)
{
    struct stat status;
    if (owner.user == FILE_OWNER_UNCHANGED && owner.group == FILE_OWNER_UNCHANGED) return true;
    if (fstat(directory_fd, &status) != 0) return buffer_fail(problem, "can't read %s: %s", path, strerror(errno));
    if (owner.user == 0 || owner.user == status.st_uid || (status.st_mode & S_IXOTH) != 0) return true;

    bool has_acl = fgetxattr(directory_fd, "system.posix_acl_access", NULL, 0) > 0;
    return ((status.st_mode & S_IXGRP) != 0 && (owner.group == status.st_gid || has_acl)) ||
           buffer_fail(problem,
                       "%s has mode %04o, which keeps --owner out; run `chmod go+x %s`, or let the directory's group "
                       "enter it, and name that group in --owner",
                       path, (unsigned)(status.st_mode & ACCESSPERMS), shell_word_of(path).text);
}
