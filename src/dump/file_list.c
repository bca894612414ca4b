#include "dump/file_list.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "dump/current_link.h"
#include "dump/file_tree.h"
#include "dump/git_files.h"
#include "dump/key_paths.h"
#include "os/file.h"

/*
 * The kubelet writes each version of a ConfigMap or Secret to a directory such as ..2026_01_01_12_00_00.1, and then
 * switches the link ..data to it. Each visible name is a link through ..data.
 */
#define VOLUME_LINK "..data"

struct listed_volume {
    struct listed_volume *next;
    const char *link, *target; /* absolute */
};

struct tree_walk {
    struct file_list *list;
    const struct dump_directory_options *options;
    struct buffer *problem;
    struct git_files git;
    struct buffer name; /* of the current entry; empty for the root */
    size_t total_bytes, directory_link_count;
};

/* A directory that is being listed, and those above it. */
struct tree_level {
    const struct tree_level *parent;
    const char *path; /* absolute, without links */
};

static bool fail_at_entry(struct tree_walk *walk, const char *why)
{
    if (walk->name.size == 0) return buffer_fail(walk->problem, "%s", why);
    buffer_append_quoted(walk->problem, buffer_bytes(&walk->name));
    return buffer_fail(walk->problem, ": %s", why);
}

/* `path` is the root, or is below it. */
static const char *relative_path(const struct file_list *list, const char *path)
{
    const char *rest = path + strlen(list->root);
    return rest[0] != '\0' ? rest + 1 : ".";
}

static bool count_bytes(struct tree_walk *walk, size_t bytes)
{
    walk->total_bytes += bytes;
    return walk->total_bytes <= DUMP_BYTES_MAX || buffer_fail(walk->problem, "it holds more than 2 GiB");
}

/* ---- links ---- */

static bool resolve_link(struct tree_walk *walk, const char *path, char target[static PATH_MAX])
{
    if (realpath(path, target) == NULL)
        return fail_at_entry(walk, errno == ENOENT ? "the link's target is missing" : strerror(errno));
    if (strcmp(target, "/") == 0) target[0] = '\0';

    size_t root_bytes = strlen(walk->list->root);
    if (strncmp(target, walk->list->root, root_bytes) != 0 || (target[root_bytes] != '/' && target[root_bytes] != '\0'))
        return fail_at_entry(walk, "the link leads out of the directory; replace it with a copy");

    for (const char *at = target + root_bytes; (at = strstr(at, "/.git")) != NULL; at++) {
        char next = at[strlen("/.git")];
        if (next == '/' || next == '\0') return fail_at_entry(walk, "the link leads into .git, which isn't imported");
    }
    return true;
}

/* A link skips the directories above its target, each of which may be ignored, or be another work tree. */
static bool find_ignored_target(struct tree_walk *walk, char *target, bool *is_ignored)
{
    bool good = true;
    for (char *end = target + strlen(walk->list->root); good && *end != '\0' && !*is_ignored;) {
        end = strchrnul(end + 1, '/');
        *is_ignored = git_files_is_ignored(&walk->git, bytes_of(target, (size_t)(end - target)));
        if (*is_ignored || *end == '\0') break;

        *end = '\0';
        good = git_files_enter(&walk->git, target, walk->problem);
        *end = '/';
    }
    return good;
}

/* ---- entries ---- */

static bool walk_directory(struct tree_walk *walk, const char *path, const struct tree_level *parent);

static void add_listed_file(struct tree_walk *walk, const char *path, enum litter_kind litter)
{
    struct file_list *list = walk->list;
    struct listed_file file = {.name = arena_copy(&list->arena, walk->name.data, walk->name.size), .litter = litter};
    if (path != NULL) {
        const char *real = relative_path(list, path);
        file.real_name = strcmp(real, file.name) == 0 ? file.name : arena_copy(&list->arena, real, strlen(real));
    }
    MEM_APPEND(list->files, list->count, list->capacity, file);
}

static bool leave_out_entry(struct tree_walk *walk, const struct stat *status, enum litter_kind litter)
{
    if (S_ISDIR(status->st_mode)) buffer_append_byte(&walk->name, '/');
    add_listed_file(walk, NULL, litter);
    return true;
}

static bool walk_real_entry(struct tree_walk *walk, const char *path, const struct stat *status,
                            const struct tree_level *parent)
{
    if (S_ISDIR(status->st_mode)) return walk_directory(walk, path, parent);
    if (!S_ISREG(status->st_mode)) return fail_at_entry(walk, DUMP_SPECIAL_FILE_TEXT);
    if ((uint64_t)status->st_size > DUMP_FILE_BYTES_MAX)
        return fail_at_entry(walk, "the file is larger than 64 MiB, which no value can be");

    add_listed_file(walk, path, LITTER_NONE);
    return count_bytes(walk, (size_t)status->st_size);
}

static bool walk_link_target(struct tree_walk *walk, char *target, const struct tree_level *parent)
{
    struct stat status;
    bool is_ignored = false;
    if (lstat(target[0] != '\0' ? target : "/", &status) != 0) return fail_at_entry(walk, strerror(errno));
    if (!find_ignored_target(walk, target, &is_ignored)) return false;
    if (is_ignored) return leave_out_entry(walk, &status, LITTER_IGNORED);

    if (S_ISDIR(status.st_mode) && ++walk->directory_link_count > FILE_LIST_DIRECTORY_LINKS_MAX) {
        return buffer_fail(walk->problem, "its links lead to directories more than %u times; replace them with copies",
                           FILE_LIST_DIRECTORY_LINKS_MAX);
    }
    return walk_real_entry(walk, target, &status, parent);
}

static bool check_name(struct tree_walk *walk, const char *name)
{
    if (bytes_has_prefix(bytes_of_string(name), bytes_of_string(NEW_DIRECTORY_INCOMPLETE)))
        return fail_at_entry(walk, "this is left from an export that was interrupted, so files may be missing");
    return strcmp(name, CURRENT_LINK_STATE_NAME) != 0 ||
           fail_at_entry(walk, "this belongs to `coracle export --watch`; import its link " CURRENT_LINK_NAME);
}

static bool walk_entry(struct tree_walk *walk, const char *path, const struct tree_level *parent)
{
    const char *name = strrchr(path, '/') + 1;
    if (!count_bytes(walk, walk->options->prefix.size + walk->name.size + DUMP_ENTRY_COST_BYTES)) return false;

    /* An editor may remove its file at any time, so litter needn't exist anymore. */
    struct stat status = {0};
    int error = fstatat(walk->list->root_fd, relative_path(walk->list, path), &status, AT_SYMLINK_NOFOLLOW) ? errno : 0;
    if (git_files_is_ignored(&walk->git, bytes_of_string(path))) return leave_out_entry(walk, &status, LITTER_IGNORED);
    bool may_be_litter = !walk->options->takes_all_files || (S_ISLNK(status.st_mode) && litter_is_lock(name));
    enum litter_kind litter = may_be_litter ? litter_kind_of(name) : LITTER_NONE;
    if (litter != LITTER_NONE) return leave_out_entry(walk, &status, litter);

    if (error != 0) return fail_at_entry(walk, strerror(error));
    if (!check_name(walk, name)) return false;
    if (!S_ISLNK(status.st_mode)) return walk_real_entry(walk, path, &status, parent);

    char *target = mem_alloc(PATH_MAX); /* not on the stack, since a tree may be deep */
    bool good = resolve_link(walk, path, target) && walk_link_target(walk, target, parent);
    mem_free(target);
    return good;
}

/* ---- directories ---- */

struct directory_names {
    struct buffer names; /* each with a zero byte after it */
    bool is_volume;
};

static bool append_name(void *user, const char *name)
{
    struct directory_names *found = user;
    found->is_volume |= strcmp(name, VOLUME_LINK) == 0;
    if (strcmp(name, ".git") != 0) buffer_append(&found->names, name, strlen(name) + 1);
    return true;
}

/* A directory is closed before its entries are listed, since a tree may be deeper than the limit of open files. */
static bool list_names(struct tree_walk *walk, const char *path, struct directory_names *found)
{
    int fd = file_tree_open_directory(walk->list->root_fd, relative_path(walk->list, path));
    bool good = (fd >= 0 && file_tree_list(fd, append_name, found)) || fail_at_entry(walk, strerror(errno));
    if (fd >= 0) close(fd);
    return good;
}

/* Returns false for a file that somebody else has put, or mounted, beside those of the kubelet. */
static bool belongs_to_volume(const char *directory, const char *name)
{
    struct stat status;
    char target[sizeof VOLUME_LINK];
    char *path = mem_format("%s/%s", directory, name), *inner = mem_format("%s/" VOLUME_LINK "/%s", directory, name);
    bool is_its_link =
        readlink(path, target, sizeof target) == sizeof target && memcmp(target, VOLUME_LINK "/", sizeof target) == 0;
    bool belongs = strncmp(name, "..", 2) == 0 || is_its_link || lstat(inner, &status) == 0;
    mem_free(path);
    mem_free(inner);
    return belongs;
}

static bool walk_volume(struct tree_walk *walk, const struct tree_level *self)
{
    struct file_list *list = walk->list;
    char *link = mem_format("%s/" VOLUME_LINK, self->path), *target = mem_alloc(PATH_MAX);
    bool good = resolve_link(walk, link, target);
    if (good) {
        struct listed_volume *volume = arena_alloc(&list->arena, sizeof *volume);
        *volume = (struct listed_volume){list->volumes, arena_copy(&list->arena, link, strlen(link)),
                                         arena_copy(&list->arena, target, strlen(target))};
        list->volumes = volume;
        good = walk_link_target(walk, target, self);
    }
    mem_free(link);
    mem_free(target);
    return good;
}

static bool walk_names(struct tree_walk *walk, const struct directory_names *found, const struct tree_level *self)
{
    size_t name_bytes = walk->name.size;
    bool good = !found->is_volume || walk_volume(walk, self);
    for (size_t at = 0; good && at < found->names.size;) {
        const char *name = (const char *)found->names.data + at;
        at += strlen(name) + 1;
        if (found->is_volume && belongs_to_volume(self->path, name)) continue;

        buffer_truncate(&walk->name, name_bytes);
        if (name_bytes > 0) buffer_append_byte(&walk->name, '/');
        buffer_append_string(&walk->name, name);
        char *path = mem_format("%s/%s", self->path, name);
        good = walk_entry(walk, path, self);
        mem_free(path);
    }
    return good;
}

static bool walk_directory(struct tree_walk *walk, const char *path, const struct tree_level *parent)
{
    for (const struct tree_level *above = parent; above != NULL; above = above->parent) {
        if (strcmp(above->path, path) == 0)
            return fail_at_entry(walk, "the link leads to a directory that contains it");
    }

    struct buffer why = {0};
    struct directory_names found = {0};
    bool good = (git_files_enter(&walk->git, path, &why) || fail_at_entry(walk, buffer_string(&why))) &&
                list_names(walk, path, &found);
    if (good && found.names.size == 0 && walk->git.has_unknown_submodules) {
        good =
            fail_at_entry(walk, "the directory is empty, like a submodule that isn't checked out, and git is missing "
                                "or has failed. Check it out, or remove the directory");
    }
    good = good && walk_names(walk, &found, &(struct tree_level){parent, path});
    buffer_free(&found.names);
    buffer_free(&why);
    return good;
}

bool file_list_build(struct file_list *list, const char *path, const struct dump_directory_options *options,
                     struct buffer *problem)
{
    char root[PATH_MAX];
    *list = (struct file_list){.root_fd = -1};
    if (realpath(path, root) == NULL || (list->root_fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0)
        return buffer_fail(problem, "%s", strerror(errno));
    list->root = arena_copy(&list->arena, root, strcmp(root, "/") != 0 ? strlen(root) : 0);

    struct tree_walk walk = {
        .list = list,
        .options = options,
        .problem = problem,
        .git = {.secret_variables = options->secret_variables, .ignores_nothing = options->takes_all_files},
    };
    bool good = git_files_begin(&walk.git, list->root, problem) && walk_directory(&walk, list->root, NULL);
    git_files_free(&walk.git);
    buffer_free(&walk.name);
    return good;
}

/* The kubelet and `export --watch` remove the files of an old version, and a removed directory reads as empty. */
bool file_list_check_current(const struct file_list *list, struct buffer *problem)
{
    char target[PATH_MAX];
    for (const struct listed_volume *volume = list->volumes; volume != NULL; volume = volume->next) {
        if (realpath(volume->link, target) == NULL || strcmp(target, volume->target) != 0)
            return buffer_fail(problem, "Kubernetes updated the volume while it was being read; try again");
    }

    struct stat opened, named;
    bool is_same = fstat(list->root_fd, &opened) == 0 && stat(list->root[0] != '\0' ? list->root : "/", &named) == 0 &&
                   opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
    return is_same || buffer_fail(problem, "it was moved or removed while it was being read; try again");
}

void file_list_free(struct file_list *list)
{
    if (list->root_fd >= 0) close(list->root_fd);
    mem_free(list->files);
    arena_free(&list->arena);
}
