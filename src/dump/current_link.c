#include "dump/current_link.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "dump/file_tree.h"
#include "dump/key_paths.h"
#include "os/file.h"

#define PREFIX_NAME "prefix"
#define VERSION_NAME_BEGIN "version-"
#define VERSION_NUMBER_MAX (INT64_MAX / 2)
/* Linux's limit for an argument, which a prefix is. */
#define PREFIX_BYTES_MAX (128u * 1024)
#define MANIFEST_BYTES_MAX (16ull * 1024 * 1024 * 1024)

struct current_link {
    const char *path;
    mode_t file_mode;
    const struct observer *observer;
    int directory_fd, state_fd;
    int64_t last_number; /* no reader has seen a higher one */
};

/* The names of a version. Numbers begin at 1, and 0 stands for no version. */
struct version {
    int64_t number;
    char directory[32], manifest[24];
};

static struct version version_of(int64_t number)
{
    struct version version = {.number = number};
    snprintf(version.directory, sizeof version.directory, VERSION_NAME_BEGIN "%" PRId64, number);
    snprintf(version.manifest, sizeof version.manifest, "%" PRId64, number);
    return version;
}

static int64_t version_parse_number(const char *text)
{
    int64_t number;
    return text[0] != '0' && bytes_parse_decimal(bytes_of_string(text), VERSION_NUMBER_MAX, &number) ? number : 0;
}

static bool entry_exists(int directory_fd, const char *name)
{
    struct stat status;
    return fstatat(directory_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0;
}

/* Returns the version that the link points to. */
static struct version current_link_read(const struct current_link *link)
{
    char target[64] = "";
    bool is_ours = readlinkat(link->directory_fd, CURRENT_LINK_NAME, target, sizeof target - 1) > 0 &&
                   bytes_has_prefix(bytes_of_string(target), bytes_of_string(VERSION_NAME_BEGIN));
    return version_of(is_ours ? version_parse_number(target + strlen(VERSION_NAME_BEGIN)) : 0);
}

bool current_link_has_version(const struct current_link *link)
{
    struct version current = current_link_read(link);
    return current.number != 0 && entry_exists(link->directory_fd, current.directory);
}

bool current_link_is_deleted(const struct current_link *link)
{
    return !entry_exists(link->state_fd, PREFIX_NAME) && errno == ENOENT;
}

static bool read_state_file(const struct current_link *link, const char *name, size_t bytes_max, struct buffer *out)
{
    int fd = openat(link->state_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return false;
    bool good = os_read_all(fd, bytes_max, out);
    close(fd);
    return good;
}

/* ---- removing versions ---- */

/* Returns false, and sets `errno`, if the version's files or its manifest remain. */
static bool remove_version_files(const struct current_link *link, const struct version *version, struct bytes manifest)
{
    const char *name = version->directory;
    if (!entry_exists(link->state_fd, name) && renameat(link->directory_fd, name, link->state_fd, name) != 0 &&
        errno != ENOENT)
        return false;

    if (!file_tree_remove(link->state_fd, name, manifest)) {
        if (errno != ENOTEMPTY || renameat(link->state_fd, name, link->directory_fd, name) != 0) return false;
        observer_warn(link->observer, "%s/%s stays, because it has files that the export didn't write", link->path,
                      name);
    }
    return unlinkat(link->state_fd, version->manifest, 0) == 0;
}

/* After a failure, the manifest stays, so the next switch tries again. */
static void remove_version(const struct current_link *link, const struct version *version)
{
    struct buffer manifest = {0};
    if (!read_state_file(link, version->manifest, MANIFEST_BYTES_MAX, &manifest) ||
        !remove_version_files(link, version, buffer_bytes(&manifest)))
        observer_warn(link->observer, "can't remove %s of %s: %s", version->directory, link->path, strerror(errno));
    buffer_free(&manifest);
}

/* After a restart with a stricter mode, an old version mustn't show what the current one hides. */
static void restrict_version(const struct current_link *link, const struct version *version)
{
    if (!file_tree_restrict_directory(link->directory_fd, version->directory, link->file_mode) && errno != ENOENT)
        observer_warn(link->observer, "can't change the mode of %s/%s: %s", link->path, version->directory,
                      strerror(errno));
}

struct pruning {
    const struct current_link *link;
    int64_t current, previous;
    bool keeps_older; /* than `current` */
};

static bool prune_state_entry(void *user, const char *name)
{
    const struct pruning *pruning = user;
    struct version version = version_of(version_parse_number(name));
    bool is_kept = version.number == pruning->current || version.number == pruning->previous ||
                   (pruning->keeps_older && version.number < pruning->current);
    if (version.number != 0 && !is_kept) remove_version(pruning->link, &version);
    if (version.number != 0 && is_kept && version.number != pruning->current) restrict_version(pruning->link, &version);
    if (os_file_is_temporary_name(name)) unlinkat(pruning->link->state_fd, name, 0);
    return true;
}

static void prune_versions(struct pruning pruning)
{
    if (!file_tree_list(pruning.link->state_fd, prune_state_entry, &pruning))
        observer_warn(pruning.link->observer, "can't read %s/" CURRENT_LINK_STATE_NAME ": %s", pruning.link->path,
                      strerror(errno));
}

/* ---- opening ---- */

static bool note_last_number(void *user, const char *name)
{
    struct current_link *link = user;
    int64_t number = version_parse_number(name);
    if (number > link->last_number) link->last_number = number;
    return true;
}

/* While the cluster is down, the files of another prefix would pass for this one's. */
static bool current_link_claim(const struct current_link *link, struct bytes prefix, struct buffer *problem)
{
    struct buffer owner = {0};
    bool has_owner = read_state_file(link, PREFIX_NAME, PREFIX_BYTES_MAX, &owner);
    bool good = has_owner && bytes_equal(buffer_bytes(&owner), prefix);
    if (!good && has_owner && entry_exists(link->directory_fd, CURRENT_LINK_NAME)) {
        buffer_append_format(problem, "%s has the export of another prefix, ", link->path);
        buffer_append_quoted(problem, buffer_bytes(&owner));
        buffer_append_string(problem, "; choose a directory that is missing or empty");
    } else if (!good) {
        struct os_file file = {.directory_fd = link->state_fd,
                               .path = PREFIX_NAME,
                               .mode = FILE_TREE_PRIVATE,
                               .flags = OS_FILE_DURABLE | OS_FILE_EXACT_MODE};
        good = os_file_begin(&file) && os_file_end(&file, os_write_all(file.fd, prefix));
        if (!good) buffer_fail(problem, "can't write %s: %s", link->path, strerror(errno));
    }
    buffer_free(&owner);
    return good;
}

static bool current_link_open_directories(struct current_link *link, struct buffer *problem)
{
    if (!file_tree_create_directory(AT_FDCWD, link->path, link->file_mode) && errno != EEXIST)
        return buffer_fail(problem, "can't create %s: %s", link->path, strerror(errno));
    int fd = link->directory_fd = open(link->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return buffer_fail(problem, "can't open %s: %s", link->path, strerror(errno));
    if (!file_tree_lock(fd, link->path, problem)) return false;

    if (!entry_exists(fd, CURRENT_LINK_STATE_NAME)) {
        if (!file_tree_check_empty(fd, link->path, problem)) return false;
        if (!file_tree_create_directory(fd, CURRENT_LINK_STATE_NAME, FILE_TREE_PRIVATE))
            return buffer_fail(problem, "can't write %s: %s", link->path, strerror(errno));
    }
    link->state_fd = file_tree_open_directory(fd, CURRENT_LINK_STATE_NAME);
    return (link->state_fd >= 0 && file_tree_list(link->state_fd, note_last_number, link)) ||
           buffer_fail(problem, "can't read %s/" CURRENT_LINK_STATE_NAME ": %s", link->path, strerror(errno));
}

struct current_link *current_link_open(const char *path, struct bytes prefix, mode_t file_mode,
                                       const struct observer *observer, struct buffer *problem)
{
    struct current_link *link = mem_alloc(sizeof *link);
    *link = (struct current_link){
        .path = path, .file_mode = file_mode, .observer = observer, .directory_fd = -1, .state_fd = -1};
    if (!current_link_open_directories(link, problem) || !current_link_claim(link, prefix, problem)) {
        current_link_close(link);
        return NULL;
    }

    /* A crash may have left a version that the link never pointed to. If somebody has changed or removed the link, any
       version may be in use, so all stay until the link has moved on from a version of its own. */
    int64_t current = current_link_read(link).number;
    if (current != 0) prune_versions((struct pruning){.link = link, .current = current, .keeps_older = true});
    return link;
}

void current_link_close(struct current_link *link)
{
    if (link->state_fd >= 0) close(link->state_fd);
    if (link->directory_fd >= 0) close(link->directory_fd);
    mem_free(link);
}

/* ---- comparing ---- */

struct comparison {
    int root_fd;
    mode_t file_mode;
    bool is_equal;
};

static bool compare_file(void *user, struct bytes path, struct bytes content, struct export_result *result)
{
    (void)result;
    struct comparison *comparison = user;
    if (comparison->is_equal)
        comparison->is_equal = file_tree_has_file(comparison->root_fd, path, content, comparison->file_mode);
    return true;
}

/* Reads the files themselves, so that a restart also repairs one that was edited, or has another mode. */
static enum export_outcome compare_version(const struct current_link *link, const struct version *version,
                                           const struct export_source *source, struct export_result *result,
                                           bool *is_equal)
{
    struct buffer manifest = {0};
    struct comparison comparison = {.root_fd = file_tree_open_directory(link->directory_fd, version->directory),
                                    .file_mode = link->file_mode};
    comparison.is_equal =
        comparison.root_fd >= 0 && read_state_file(link, version->manifest, MANIFEST_BYTES_MAX, &manifest);
    uint64_t file_count = file_tree_count_files(buffer_bytes(&manifest));
    buffer_free(&manifest);

    enum export_outcome outcome = export_read_files(source, "checking", compare_file, &comparison, result);
    if (comparison.root_fd >= 0) close(comparison.root_fd);
    *is_equal = comparison.is_equal && file_count == result->key_count;
    return outcome;
}

/* ---- writing a version ---- */

static enum export_outcome current_link_fail(const struct current_link *link, struct export_result *result)
{
    buffer_fail(&result->problem, "can't write %s: %s", link->path, strerror(errno));
    return EXPORT_WRITE_FAILED;
}

/* Returns the next version whose names are free. */
static struct version choose_next_version(const struct current_link *link)
{
    struct version next = version_of(link->last_number + 1);
    while (entry_exists(link->directory_fd, next.directory) || entry_exists(link->state_fd, next.directory) ||
           entry_exists(link->state_fd, next.manifest))
        next = version_of(next.number + 1);
    return next;
}

/* Moves a complete version into the directory, and points the link to it. */
static bool switch_to_version(const struct current_link *link, const struct version *version)
{
    const char *name = version->directory;
    unlinkat(link->state_fd, CURRENT_LINK_NAME, 0); /* left by a crash */
    return symlinkat(name, link->state_fd, CURRENT_LINK_NAME) == 0 && fsync(link->state_fd) == 0 &&
           renameat(link->state_fd, name, link->directory_fd, name) == 0 && fsync(link->directory_fd) == 0 &&
           renameat(link->state_fd, CURRENT_LINK_NAME, link->directory_fd, CURRENT_LINK_NAME) == 0;
}

static enum export_outcome write_version(const struct current_link *link, const struct version *version,
                                         const struct export_source *source, struct export_result *result)
{
    struct file_tree tree = {
        .parent_fd = link->state_fd,
        .name = version->directory,
        .destination = link->path,
        .file_mode = link->file_mode,
        .manifest_fd =
            openat(link->state_fd, version->manifest, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, FILE_TREE_PRIVATE),
    };
    if (tree.manifest_fd < 0) return current_link_fail(link, result);

    enum export_outcome outcome = file_tree_write(&tree, source, result);
    close(tree.manifest_fd);
    buffer_free(&tree.manifest);
    if (outcome == EXPORT_OK && !switch_to_version(link, version)) outcome = current_link_fail(link, result);
    if (outcome != EXPORT_OK) remove_version(link, version);
    return outcome;
}

enum export_outcome current_link_update(struct current_link *link, const struct export_source *source,
                                        struct export_result *result, bool *has_switched)
{
    *has_switched = false;
    bool is_equal;
    struct version previous = current_link_read(link);
    enum export_outcome outcome = compare_version(link, &previous, source, result, &is_equal);
    if (outcome != EXPORT_OK || is_equal) return outcome;

    if (current_link_read(link).number == 0 && entry_exists(link->directory_fd, CURRENT_LINK_NAME)) {
        buffer_fail(&result->problem, "%s/" CURRENT_LINK_NAME " isn't the export's link; move it away", link->path);
        return EXPORT_WRITE_FAILED;
    }

    struct export_source checked = *source;
    checked.revision = result->revision;
    struct version next = choose_next_version(link);
    outcome = write_version(link, &next, &checked, result);
    if (outcome != EXPORT_OK) return outcome;

    *has_switched = true;
    link->last_number = next.number;
    /* After a power cut, the link must not point to a version that is removed now. */
    if (fsync(link->directory_fd) == 0) {
        prune_versions((struct pruning){
            .link = link, .current = next.number, .previous = previous.number, .keeps_older = previous.number == 0});
    } else {
        observer_warn(link->observer, "can't fsync %s, so old versions stay: %s", link->path, strerror(errno));
    }
    return EXPORT_OK;
}
