#include "dump/current_link.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "dump/key_paths.h"
#include "os/file.h"

#define PREFIX_NAME "prefix"
#define CREATED_NAME "created"
#define RELOADED_NAME "reloaded"
#define VERSION_NAME_BEGIN "version-"
#define VERSION_NUMBER_MAX (INT64_MAX / 2)
/* Linux's limit for an argument, which a prefix is. */
#define PREFIX_BYTES_MAX (128u * 1024)
#define MANIFEST_BYTES_MAX (16ull * 1024 * 1024 * 1024)

struct current_link {
    struct current_link_options options;
    char *absolute_path;
    int directory_fd, state_fd;
    int64_t last_number; /* no reader has seen a higher one */
    /* Versions that stay; each is 0 if there is none. `current` is what the link should point to. */
    int64_t current, previous, reloaded;
};

/* The names of a version. Numbers begin at 1, and 0 stands for no version. */
struct version {
    int64_t number;
    char directory[32], manifest[24], leased[32];
};

static struct version version_of(int64_t number)
{
    struct version version = {.number = number};
    snprintf(version.directory, sizeof version.directory, VERSION_NAME_BEGIN "%" PRId64, number);
    snprintf(version.manifest, sizeof version.manifest, "%" PRId64, number);
    snprintf(version.leased, sizeof version.leased, "%" PRId64 ".leased", number);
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

static char *version_path(const struct current_link *link, const struct version *version)
{
    return mem_format("%s/%s", link->absolute_path, version->directory);
}

char *current_link_version_path(const struct current_link *link)
{
    struct version current = current_link_read(link);
    return version_path(link, &current);
}

bool current_link_is_lost(const struct current_link *link)
{
    if (!entry_exists(link->state_fd, PREFIX_NAME) && errno == ENOENT) return true;

    struct stat opened, found;
    if (stat(link->options.path, &found) != 0) return errno == ENOENT || errno == ENOTDIR;
    return fstat(link->directory_fd, &opened) == 0 && (found.st_dev != opened.st_dev || found.st_ino != opened.st_ino);
}

/* Returns the owner that a version's files should have. By default, that is the owner of its manifest, which the same
   process has created on the same file system. */
static struct file_owner expected_owner(const struct current_link *link, const struct version *version)
{
    struct stat manifest = {.st_uid = geteuid(), .st_gid = getegid()};
    fstatat(link->state_fd, version->manifest, &manifest, AT_SYMLINK_NOFOLLOW);
    struct file_owner owner = link->options.owner;
    if (owner.user == FILE_OWNER_UNCHANGED) owner.user = manifest.st_uid;
    if (owner.group == FILE_OWNER_UNCHANGED) owner.group = manifest.st_gid;
    return owner;
}

static bool has_other_owner(const struct current_link *link)
{
    return link->options.owner.user != FILE_OWNER_UNCHANGED || link->options.owner.group != FILE_OWNER_UNCHANGED;
}

static bool write_state_file(const struct current_link *link, const char *name, struct bytes content)
{
    struct os_file file = {.directory_fd = link->state_fd,
                           .path = name,
                           .mode = FILE_TREE_PRIVATE,
                           .flags = OS_FILE_DURABLE | OS_FILE_EXACT_MODE};
    return os_file_begin(&file) && os_file_end(&file, os_write_all(file.fd, content));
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
        observer_warn(link->options.observer, "%s/%s stays, because it has files that the export didn't write",
                      link->options.path, name);
    }
    unlinkat(link->state_fd, version->leased, 0);
    return unlinkat(link->state_fd, version->manifest, 0) == 0;
}

/* After a failure, the manifest stays, so the next switch tries again. */
static void remove_version(const struct current_link *link, const struct version *version)
{
    struct buffer manifest = {0};
    if (!read_state_file(link, version->manifest, MANIFEST_BYTES_MAX, &manifest) ||
        !remove_version_files(link, version, buffer_bytes(&manifest)))
        observer_warn(link->options.observer, "can't remove %s of %s: %s", version->directory, link->options.path,
                      strerror(errno));
    buffer_free(&manifest);
}

/* After a restart with a stricter mode or another owner, an old version mustn't show what the current one hides. */
static void restrict_version(const struct current_link *link, const struct version *version)
{
    const char *name = version->directory;
    struct stat status;
    if (fstatat(link->directory_fd, name, &status, AT_SYMLINK_NOFOLLOW) != 0) return;

    struct file_owner owner = expected_owner(link, version);
    bool has_owner = status.st_uid == owner.user && status.st_gid == owner.group;
    if (!file_tree_restrict_directory(link->directory_fd, name, link->options.file_mode) ||
        (!has_owner && fchownat(link->directory_fd, name, owner.user, owner.group, AT_SYMLINK_NOFOLLOW) != 0))
        observer_warn(link->options.observer, "can't change the mode or owner of %s/%s: %s", link->options.path, name,
                      strerror(errno));
}

/* The time is on disk, so that an export that is restarted often still removes its versions. A time that is far ahead
   is from before the clock was set back. */
static bool may_have_readers(const struct current_link *link, const struct version *version)
{
    struct stat manifest;
    return version->number < link->current &&
           fstatat(link->state_fd, version->manifest, &manifest, AT_SYMLINK_NOFOLLOW) == 0 &&
           llabs((long long)(time(NULL) - manifest.st_mtime)) <= CURRENT_LINK_KEEP_S;
}

struct pruning {
    const struct current_link *link;
    bool restricts;
};

static bool prune_state_entry(void *user, const char *name)
{
    const struct pruning *pruning = user;
    const struct current_link *link = pruning->link;
    if (os_file_is_temporary_name(name)) unlinkat(link->state_fd, name, 0);
    struct version version = version_of(version_parse_number(name));
    if (version.number == 0 || version.number == link->current) return true;

    /* Until the link has moved on from a version of its own, any older one may be the previous one. */
    bool is_previous = link->previous != 0 ? version.number == link->previous : version.number < link->current;
    if (!is_previous && version.number != link->reloaded && !may_have_readers(link, &version)) {
        remove_version(link, &version);
    } else if (pruning->restricts) {
        restrict_version(link, &version);
    }
    return true;
}

static void prune_versions(const struct current_link *link, bool restricts)
{
    if (!file_tree_list(link->state_fd, prune_state_entry, &(struct pruning){.link = link, .restricts = restricts}))
        observer_warn(link->options.observer, "can't read %s/" CURRENT_LINK_STATE_NAME ": %s", link->options.path,
                      strerror(errno));
}

void current_link_mark_reloaded(struct current_link *link)
{
    if (link->reloaded == link->current) return;
    link->reloaded = link->current;
    struct version version = version_of(link->reloaded);
    if (!write_state_file(link, RELOADED_NAME, bytes_of_string(version.manifest)))
        observer_warn(link->options.observer, "can't write %s: %s", link->options.path, strerror(errno));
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
        buffer_append_format(problem, "%s has the export of another prefix, ", link->options.path);
        buffer_append_quoted(problem, buffer_bytes(&owner));
        buffer_append_string(problem, "; choose a directory that is missing or empty");
    } else if (!good) {
        good = write_state_file(link, PREFIX_NAME, prefix);
        if (!good) buffer_fail(problem, "can't write %s: %s", link->options.path, strerror(errno));
    }
    buffer_free(&owner);
    return good;
}

/* A directory that the operator has created keeps its mode. The export's own lets through whoever may read the files. */
static bool current_link_apply_mode(const struct current_link *link)
{
    struct stat status;
    if (!entry_exists(link->state_fd, CREATED_NAME)) return true;
    if (fstat(link->directory_fd, &status) != 0) return false;

    mode_t mode = file_tree_directory_mode(link->options.file_mode) | (has_other_owner(link) ? S_IXGRP | S_IXOTH : 0);
    return (status.st_mode & ACCESSPERMS) == mode || fchmod(link->directory_fd, mode | (status.st_mode & S_ISGID)) == 0;
}

static bool current_link_open_directories(struct current_link *link, struct buffer *problem)
{
    bool is_created = file_tree_create_directory(AT_FDCWD, link->options.path, link->options.file_mode);
    if (!is_created && errno != EEXIST)
        return buffer_fail(problem, "can't create %s: %s", link->options.path, strerror(errno));
    int fd = link->directory_fd = open(link->options.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return buffer_fail(problem, "can't open %s: %s", link->options.path, strerror(errno));
    if (!file_tree_lock(fd, link->options.path, problem)) return false;

    if (!entry_exists(fd, CURRENT_LINK_STATE_NAME)) {
        if (!file_tree_check_empty(fd, link->options.path, problem)) return false;
        if (!file_tree_create_directory(fd, CURRENT_LINK_STATE_NAME, FILE_TREE_PRIVATE))
            return buffer_fail(problem, "can't write %s: %s", link->options.path, strerror(errno));
    }
    link->state_fd = file_tree_open_directory(fd, CURRENT_LINK_STATE_NAME);
    if (link->state_fd < 0 || !file_tree_list(link->state_fd, note_last_number, link))
        return buffer_fail(problem, "can't read %s/" CURRENT_LINK_STATE_NAME ": %s", link->options.path,
                           strerror(errno));
    return !is_created || write_state_file(link, CREATED_NAME, bytes_of("", 0)) ||
           buffer_fail(problem, "can't write %s: %s", link->options.path, strerror(errno));
}

struct current_link *current_link_open(const struct current_link_options *options, struct buffer *problem)
{
    struct current_link *link = mem_alloc(sizeof *link);
    *link = (struct current_link){
        .options = *options, .absolute_path = os_absolute_path(options->path), .directory_fd = -1, .state_fd = -1};
    size_t size = strlen(link->absolute_path);
    while (size > 0 && link->absolute_path[size - 1] == '/') link->absolute_path[--size] = '\0';

    bool good = current_link_open_directories(link, problem) && current_link_claim(link, options->prefix, problem) &&
                (current_link_apply_mode(link) ||
                 buffer_fail(problem, "can't change the mode of %s: %s", options->path, strerror(errno))) &&
                file_tree_check_access(link->directory_fd, options->path, options->owner, problem);
    if (!good) {
        current_link_close(link);
        return NULL;
    }

    struct buffer reloaded = {0};
    if (read_state_file(link, RELOADED_NAME, sizeof version_of(0).manifest, &reloaded))
        link->reloaded = version_parse_number(buffer_string(&reloaded));
    buffer_free(&reloaded);

    /* A crash may have left a version that the link never pointed to. If somebody has changed or removed the link, any
       version may be in use, so all stay. */
    link->current = current_link_read(link).number;
    if (link->current != 0) prune_versions(link, true);
    return link;
}

void current_link_close(struct current_link *link)
{
    if (link->state_fd >= 0) close(link->state_fd);
    if (link->directory_fd >= 0) close(link->directory_fd);
    mem_free(link->absolute_path);
    mem_free(link);
}

/* ---- comparing ---- */

struct comparison {
    const struct file_tree_base *base;
    bool is_equal;
};

static bool compare_file(void *user, struct bytes path, struct bytes content, struct export_result *result)
{
    (void)result;
    struct comparison *comparison = user;
    if (comparison->is_equal) comparison->is_equal = file_tree_has_file(comparison->base, path, content);
    return true;
}

/* Reads the files themselves, so that a restart also repairs one that was edited, or has another mode or owner. */
static enum export_outcome compare_version(const struct current_link *link, const struct version *version,
                                           const struct file_tree_base *base, const struct export_source *source,
                                           struct export_result *result, bool *is_equal)
{
    struct buffer manifest = {0};
    struct comparison comparison = {
        .base = base,
        .is_equal = base->root_fd >= 0 && read_state_file(link, version->manifest, MANIFEST_BYTES_MAX, &manifest)};
    uint64_t file_count = file_tree_count_files(buffer_bytes(&manifest));
    buffer_free(&manifest);

    enum export_outcome outcome = export_read_files(source, "checking", compare_file, &comparison, result);
    *is_equal = comparison.is_equal && file_count == result->key_count;
    return outcome;
}

/* ---- writing a version ---- */

static enum export_outcome current_link_fail(const struct current_link *link, struct export_result *result)
{
    buffer_fail(&result->problem, "can't write %s: %s", link->options.path, strerror(errno));
    return EXPORT_WRITE_FAILED;
}

static bool record_leases(const struct current_link *link, const struct version *version, bool has_leased)
{
    if (has_leased == entry_exists(link->state_fd, version->leased)) return true;
    return has_leased ? write_state_file(link, version->leased, bytes_of("", 0))
                      : unlinkat(link->state_fd, version->leased, 0) == 0;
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

static bool point_link_to(const struct current_link *link, const struct version *version)
{
    unlinkat(link->state_fd, CURRENT_LINK_NAME, 0); /* left by a crash */
    return symlinkat(version->directory, link->state_fd, CURRENT_LINK_NAME) == 0 && fsync(link->state_fd) == 0 &&
           renameat(link->state_fd, CURRENT_LINK_NAME, link->directory_fd, CURRENT_LINK_NAME) == 0;
}

/* Moves a complete version into the directory, has it checked there, and points the link to it. */
static enum export_outcome publish_version(const struct current_link *link, const struct version *version,
                                           struct export_result *result)
{
    const char *name = version->directory;
    if (!record_leases(link, version, result->has_leased) || fsync(link->state_fd) != 0 ||
        renameat(link->state_fd, name, link->directory_fd, name) != 0 || fsync(link->directory_fd) != 0)
        return current_link_fail(link, result);

    char *path = version_path(link, version);
    bool is_accepted = link->options.check == NULL || link->options.check(link->options.user, path, &result->problem);
    mem_free(path);
    if (!is_accepted) return EXPORT_CHECK_FAILED;

    struct version previous = current_link_read(link);
    if (previous.number != 0) utimensat(link->state_fd, previous.manifest, NULL, AT_SYMLINK_NOFOLLOW);
    return point_link_to(link, version) ? EXPORT_OK : current_link_fail(link, result);
}

static enum export_outcome write_version(const struct current_link *link, const struct version *version,
                                         const struct file_tree_base *base, const struct export_source *source,
                                         struct export_result *result)
{
    struct file_tree tree = {
        .parent_fd = link->state_fd,
        .name = version->directory,
        .destination = link->options.path,
        .file_mode = link->options.file_mode,
        .manifest_fd =
            openat(link->state_fd, version->manifest, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, FILE_TREE_PRIVATE),
        .owner = has_other_owner(link) ? &link->options.owner : NULL,
    };
    if (tree.manifest_fd < 0) return current_link_fail(link, result);

    /* If an earlier run had another user, its files aren't what this one would write. */
    struct file_tree_base shared = *base;
    shared.owner = expected_owner(link, version);
    if (shared.root_fd >= 0) tree.base = &shared;

    enum export_outcome outcome = file_tree_write(&tree, source, result);
    close(tree.manifest_fd);
    buffer_free(&tree.manifest);
    if (outcome == EXPORT_OK) outcome = publish_version(link, version, result);
    if (outcome != EXPORT_OK) remove_version(link, version);
    bool is_littered = outcome == EXPORT_CHECK_FAILED && entry_exists(link->directory_fd, version->directory);
    return is_littered ? EXPORT_CHECK_LITTERED : outcome;
}

static enum export_outcome replace_version(struct current_link *link, const struct version *previous,
                                           const struct file_tree_base *base, const struct export_source *source,
                                           struct export_result *result)
{
    if (current_link_read(link).number == 0 && entry_exists(link->directory_fd, CURRENT_LINK_NAME)) {
        buffer_fail(&result->problem, "%s/" CURRENT_LINK_NAME " isn't the export's link; move it away",
                    link->options.path);
        return EXPORT_WRITE_FAILED;
    }

    struct export_source checked = *source;
    checked.revision = result->revision;
    struct version next = choose_next_version(link);
    enum export_outcome outcome = write_version(link, &next, base, &checked, result);
    if (outcome != EXPORT_OK) return outcome;

    link->last_number = link->current = next.number;
    link->previous = previous->number;
    /* After a power cut, the link must not point to a version that is removed now. */
    if (fsync(link->directory_fd) == 0) {
        prune_versions(link, true);
    } else {
        observer_warn(link->options.observer, "can't fsync %s, so old versions stay: %s", link->options.path,
                      strerror(errno));
        link->previous = 0;
    }
    return EXPORT_OK;
}

static enum export_outcome reject_loss_of_leases(const struct export_source *source, struct export_result *result)
{
    buffer_clear(&result->problem);
    buffer_append_string(&result->problem, "no key with a lease is left below ");
    buffer_append_quoted(&result->problem, source->prefix);
    buffer_append_string(&result->problem, ", but the instances may only be cut off from the cluster. If they are gone "
                                           "for good, restart the export without --leased. An export is never empty, "
                                           "so if no other key is left there, first put one as a placeholder");
    return EXPORT_EMPTY;
}

enum export_outcome current_link_update(struct current_link *link, const struct export_source *source,
                                        struct export_result *result, bool *has_switched)
{
    struct version previous = current_link_read(link);
    struct file_tree_base base = {.root_fd = file_tree_open_directory(link->directory_fd, previous.directory),
                                  .file_mode = link->options.file_mode,
                                  .owner = expected_owner(link, &previous)};
    bool is_equal;
    enum export_outcome outcome = compare_version(link, &previous, &base, source, result, &is_equal);
    bool loses_leases = source->includes_leased && !result->has_leased && base.root_fd >= 0 &&
                        entry_exists(link->state_fd, previous.leased);
    if (loses_leases && (outcome == EXPORT_EMPTY || (outcome == EXPORT_OK && !is_equal)))
        outcome = reject_loss_of_leases(source, result);
    if (outcome == EXPORT_OK && is_equal && !record_leases(link, &previous, result->has_leased))
        outcome = current_link_fail(link, result);
    if (outcome == EXPORT_OK && !is_equal) outcome = replace_version(link, &previous, &base, source, result);
    if (base.root_fd >= 0) close(base.root_fd);
    if (outcome == EXPORT_OK && is_equal) link->current = previous.number;
    *has_switched = outcome == EXPORT_OK && !is_equal;
    return outcome;
}

/* ---- repairing ---- */

bool current_link_maintain(struct current_link *link)
{
    if (link->current == 0) return true;
    struct version current = version_of(link->current);
    if (!entry_exists(link->directory_fd, CURRENT_LINK_NAME) && entry_exists(link->directory_fd, current.directory) &&
        point_link_to(link, &current))
        observer_warn(link->options.observer, "restored the link %s/" CURRENT_LINK_NAME, link->options.path);
    if (current_link_read(link).number != current.number) return false;
    prune_versions(link, false);

    struct buffer manifest = {0};
    int root_fd = file_tree_open_directory(link->directory_fd, current.directory);
    bool is_complete = root_fd >= 0 && read_state_file(link, current.manifest, MANIFEST_BYTES_MAX, &manifest) &&
                       file_tree_has_entries(root_fd, buffer_bytes(&manifest));
    if (root_fd >= 0) close(root_fd);
    buffer_free(&manifest);
    return is_complete;
}
