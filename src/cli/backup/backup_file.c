#include "cli/backup/backup_file.h"

#include <errno.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "cli/progress.h"

/* These leave space for the rest of a kept file's name within NAME_MAX. */
#define KEPT_STEM_BYTES_MAX 200
#define KEPT_EXTENSION_BYTES_MAX 16u

static int check_backup(const char *path, const uint32_t *verified_crc, bool json, struct snapshot_summary *out)
{
    char text[ERROR_TEXT_BYTES];
    enum error error = snapshot_file_check(path, verified_crc, cli_observer(), out, text);
    if (error == ERR_OK && out->lacks_log) error = snapshot_file_reject_database(path, text);
    return error == ERR_OK ? CLI_OK : cli_fail_with(json, error, "%s", text);
}

int backup_file_check(const char *path, bool json, struct snapshot_summary *out)
{
    return check_backup(path, NULL, json, out);
}

/* ---- keeping the old file ---- */

/* Each log entry adds at most one revision, except for a jump (store_jump). A cluster that has lost writes, and starts
   from copied files or from the same backup again, keeps its ID. Its jump then gives older data the higher revision. */
static bool has_jump_between(const struct snapshot_origin *old, const struct snapshot_origin *new)
{
    return old->index > new->index || (uint64_t)(new->revision - old->revision) > new->index - old->index;
}

/* Returns why the old file must be kept, or NULL if the new one supersedes it. */
static const char *reason_to_keep(const char *old_path, const char *new_path, const struct backup_file *backup)
{
    struct snapshot_origin old, new;
    if (!snapshot_file_read_origin(old_path, &old)) return "it can't be read as a backup";
    if (!snapshot_file_read_origin(new_path, &new) || old.cluster_id == 0 || new.cluster_id == 0)
        return "it may be from another cluster";
    if (old.cluster_id != new.cluster_id || old.fork_id != new.fork_id) return "it is from another cluster";
    if (old.revision > new.revision) return "it has a higher revision";
    if (old.revision == new.revision && old.index > new.index) return "it is newer";
    if (backup->has_jumped) return "the new backup may be of an earlier time";
    if (!backup->is_from_archive && has_jump_between(&old, &new))
        return "the cluster has started from older files since, and may have lost writes";
    if (backup->losses != NULL && backup->losses->size > 0) return "the new backup lacks data that was corrupt";
    if (new.lacks_users && !old.lacks_users) return "the new backup has no users and roles";
    if (new.is_etcd && old.has_quotas) return "etcd's format has no prefix quotas";
    return NULL;
}

/* The name keeps its extension, so that jobs which collect `*.snap` get the file, too. The caller frees the result. */
static char *kept_path(const char *path, time_t written_s, unsigned attempt)
{
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    const char *extension = strrchr(name, '.');
    if (extension == NULL || extension == name || strlen(extension) > KEPT_EXTENSION_BYTES_MAX)
        extension = name + strlen(name);

    char time[32] = "", number[16] = "";
    struct tm utc;
    if (gmtime_r(&written_s, &utc) != NULL) strftime(time, sizeof time, "%Y%m%dT%H%M%SZ", &utc);
    if (attempt > 1) snprintf(number, sizeof number, "-%u", attempt);
    int prefix_bytes = (int)(name - path) + (int)MIN(extension - name, KEPT_STEM_BYTES_MAX);
    return mem_format("%.*s.kept-%s%s%s", prefix_bytes, path, time, number, extension);
}

/* Gives the file the name `kept`. Returns false with errno, which is EEXIST if that name is taken. */
static bool add_name(const char *path, const char *kept)
{
    /* With a link, there is always a backup at `path`. */
    if (link(path, kept) == 0) return true;
    if (errno == EEXIST) return false;

    /* Some file systems have no links, and Linux may deny one to another user's file. Reserve the name, since a rename
       would replace whatever has it. */
    int fd = open(kept, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return false;
    close(fd);
    if (rename(path, kept) == 0) return true;

    int number = errno;
    unlink(kept);
    errno = number;
    return false;
}

static int keep_better_file(const struct backup_file *backup, const struct os_file *file)
{
    struct stat status = {0};
    bool is_absent = stat(file->path, &status) == 0 ? status.st_size == 0 : errno == ENOENT;
    const char *reason = is_absent ? NULL : reason_to_keep(file->path, file->temporary, backup);
    if (reason == NULL) return CLI_OK;

    char *kept = NULL;
    bool is_kept;
    unsigned attempt = 1;
    do {
        mem_free(kept);
        kept = kept_path(file->path, status.st_mtime, attempt++);
        is_kept = add_name(file->path, kept);
    } while (!is_kept && errno == EEXIST);

    int exit_code = CLI_OK;
    if (is_kept && os_sync_parent(AT_FDCWD, kept)) {
        fprintf(stderr, "coracle: the previous %s is kept as %s, because %s\n", backup->path, kept, reason);
    } else {
        exit_code = cli_fail_with(backup->json, ERR_IO,
                                  "%s must not be replaced, because %s, and it can't be kept as %s: %s; choose "
                                  "another file name",
                                  backup->path, reason, kept, strerror(errno));
    }
    mem_free(kept);
    return exit_code;
}

/* ---- saving ---- */

static int write_and_keep(void *user, struct new_file *file)
{
    const struct backup_file *backup = user;
    file->computes_crc = backup->summary != NULL && file->file != NULL;
    int exit_code = backup->write(backup->user, file);
    if (exit_code != CLI_OK || file->file == NULL) return exit_code;

    const uint32_t *verified_crc = file->has_verified_digest ? &file->crc : NULL;
    if (backup->summary != NULL)
        exit_code = check_backup(file->file->temporary, verified_crc, backup->json, backup->summary);
    return exit_code == CLI_OK ? keep_better_file(backup, file->file) : exit_code;
}

int backup_file_save(const struct backup_file *backup)
{
    char text[ERROR_TEXT_BYTES];
    if (snapshot_file_check_path(backup->path, text) != ERR_OK) return cli_fail(CLI_USAGE, "%s", text);
    return new_file_create(backup->path, backup->json, write_and_keep, (void *)backup);
}
