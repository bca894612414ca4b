#include "dump/new_directory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "dump/file_tree.h"
#include "dump/key_paths.h"

/* Like renameat, but doesn't replace what somebody has created meanwhile, if the file system can tell. NFS can't. */
static bool rename_to_new_name(int from_fd, const char *from, int to_fd, const char *to)
{
    if (renameat2(from_fd, from, to_fd, to, RENAME_NOREPLACE) == 0) return true;
    return errno == EINVAL && renameat(from_fd, from, to_fd, to) == 0;
}

/* Moves the top-level entries among the first `size` bytes of the manifest. Returns the offset of the entry that
   couldn't be moved, or `size`. */
static size_t move_top_entries(const struct file_tree *tree, size_t size, int from_fd, int to_fd)
{
    const char *manifest = (const char *)tree->manifest.data;
    size_t at = 0;
    for (; at < size; at += strlen(manifest + at) + 1) {
        const char *entry = manifest + at, *slash = strchr(entry, '/');
        if ((slash == NULL || slash[1] == '\0') && !rename_to_new_name(from_fd, entry, to_fd, entry)) break;
    }
    return at;
}

/* Moves the tree's entries into its parent. If that fails, moves them back. */
static bool move_tree_up(const struct file_tree *tree)
{
    int root_fd = file_tree_open_directory(tree->parent_fd, tree->name);
    if (root_fd < 0) return false;

    size_t moved_bytes = move_top_entries(tree, tree->manifest.size, root_fd, tree->parent_fd);
    bool good = moved_bytes == tree->manifest.size && fsync(tree->parent_fd) == 0 &&
                unlinkat(tree->parent_fd, tree->name, AT_REMOVEDIR) == 0;
    int number = errno;
    if (!good) move_top_entries(tree, moved_bytes, tree->parent_fd, root_fd);
    close(root_fd);
    errno = number;
    return good;
}

/* Writes a temporary tree in `parent_fd`. Then renames it to `name`, or moves its entries up if that is NULL. */
static enum export_outcome write_and_publish(int parent_fd, const char *name, const char *path, mode_t file_mode,
                                             const struct export_source *source, struct export_result *result)
{
    uint64_t number;
    char temporary[sizeof NEW_DIRECTORY_INCOMPLETE + 16];
    CHECK(getrandom(&number, sizeof number, 0) == sizeof number);
    snprintf(temporary, sizeof temporary, NEW_DIRECTORY_INCOMPLETE "%016" PRIx64, number);

    struct file_tree tree = {
        .parent_fd = parent_fd, .name = temporary, .destination = path, .file_mode = file_mode, .manifest_fd = -1};
    enum export_outcome outcome = file_tree_write(&tree, source, result);
    if (outcome == EXPORT_OK) {
        bool is_published =
            name != NULL ? rename_to_new_name(parent_fd, temporary, parent_fd, name) : move_tree_up(&tree);
        if (!is_published || fsync(parent_fd) != 0) {
            buffer_fail(&result->problem, "can't write %s: %s", path, strerror(errno));
            outcome = EXPORT_WRITE_FAILED;
        }
    }

    if (outcome != EXPORT_OK && !file_tree_remove(parent_fd, temporary, buffer_bytes(&tree.manifest))) {
        observer_warn(source->observer, "can't remove the temporary directory %s %s %s: %s", temporary,
                      name != NULL ? "beside" : "in", path, strerror(errno));
    }
    buffer_free(&tree.manifest);
    return outcome;
}

static enum export_outcome export_to_missing_directory(const char *path, mode_t file_mode,
                                                       const struct export_source *source, struct export_result *result)
{
    enum export_outcome outcome = EXPORT_WRITE_FAILED;
    char *for_parent = mem_copy_string(path), *for_name = mem_copy_string(path);
    const char *parent = dirname(for_parent);
    int parent_fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (parent_fd >= 0) {
        outcome = write_and_publish(parent_fd, basename(for_name), path, file_mode, source, result);
        close(parent_fd);
    } else {
        buffer_fail(&result->problem, "can't create %s: %s: %s", path, parent, strerror(errno));
    }
    mem_free(for_parent);
    mem_free(for_name);
    return outcome;
}

enum export_outcome new_directory_export(const char *path, mode_t file_mode, const struct export_source *source,
                                         struct export_result *result)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) return export_to_missing_directory(path, file_mode, source, result);
    if (fd < 0) {
        buffer_fail(&result->problem, "can't open %s: %s", path, strerror(errno));
        return EXPORT_WRITE_FAILED;
    }

    enum export_outcome outcome = EXPORT_WRITE_FAILED;
    if (file_tree_lock(fd, path, &result->problem) && file_tree_check_empty(fd, path, &result->problem))
        outcome = write_and_publish(fd, NULL, path, file_mode, source, result);
    close(fd);
    return outcome;
}
