#include "cli/backup/new_file.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/cli.h"
#include "os/disk.h"
#include "replog/files/disk_tools.h"

bool new_file_is_stdout(const char *path)
{
    return strcmp(path, "-") == 0;
}

static enum error new_file_fail(struct disk *disk, enum error error, const char *path, const char *what)
{
    snprintf(disk->error_text, sizeof disk->error_text, "%.400s: %s", path, what);
    return error;
}

/* Resolves symbolic links in the destination path. The caller frees *out, even after an error. */
static enum error resolve_final_path(struct disk *disk, const char *path, char **out)
{
    struct stat status;
    if (lstat(path, &status) != 0 && errno == ENOENT) {
        *out = mem_copy_string(path);
        return ERR_OK;
    }
    char *resolved = realpath(path, NULL);
    if (resolved == NULL || stat(resolved, &status) != 0) {
        free(resolved);
        return new_file_fail(disk, ERR_IO, path, strerror(errno));
    }
    *out = mem_copy_string(resolved);
    free(resolved);
    if (S_ISREG(status.st_mode)) return ERR_OK;
    return new_file_fail(disk, ERR_EXISTS, path, "exists, but isn't a regular file; use \"-\" to write to stdout");
}

static char *volatile unfinished; /* the path of the temporary file, for new_file_interrupted */

static void new_file_interrupted(int signal_number)
{
    unlink(unfinished);
    signal(signal_number, SIG_DFL);
    raise(signal_number); /* terminates the process when this handler returns */
}

/* For SIGINT, SIGTERM and SIGHUP: if the signal's current handler is `old`, replaces it with `new`. A signal that is
   ignored, or that the client session handles for a graceful exit, therefore keeps its handler. */
static void replace_handler(void (*old)(int signal_number), void (*new)(int signal_number))
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) {
        struct sigaction action;
        if (sigaction(signals[i], NULL, &action) == 0 && action.sa_handler == old) signal(signals[i], new);
    }
}

/* Opens a temporary file next to `final_path`. The temporary name is random, because another process may be creating
   `final_path` at the same time. */
static enum error open_temporary(struct new_file *file, const char *final_path)
{
    uint32_t number = 0;
    if (getrandom(&number, sizeof number, 0) != sizeof number) number = (uint32_t)getpid();
    unfinished = mem_format("%s.%08x.tmp", final_path, number);
    replace_handler(SIG_DFL, new_file_interrupted);
    return disk_open(file->disk, unfinished, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &file->file);
}

static enum error new_file_commit(struct new_file *file, const char *final_path)
{
    if (final_path == NULL)
        return fflush(stdout) == 0 ? ERR_OK : new_file_fail(file->disk, ERR_IO, "stdout", strerror(errno));
    char *directory = path_directory(final_path);
    enum error error = disk_sync(file->disk, file->file);
    if (error == ERR_OK) error = disk_rename(file->disk, unfinished, final_path);
    if (error == ERR_OK) error = disk_sync_directory(file->disk, directory);
    mem_free(directory);
    return error;
}

int new_file_create(const char *path, bool json, new_file_writer *write, void *user)
{
    struct os_disk disk;
    struct new_file file = {.disk = &disk.port, .json = json};
    char *final_path = NULL;
    os_disk_init(&disk);
    enum error error = new_file_is_stdout(path) ? ERR_OK : resolve_final_path(&disk.port, path, &final_path);
    if (error == ERR_OK && final_path != NULL) error = open_temporary(&file, final_path);
    int exit_code = error == ERR_OK ? write(user, &file) : CLI_OK;
    if (error == ERR_OK && exit_code == CLI_OK) error = new_file_commit(&file, final_path);
    if (error != ERR_OK) exit_code = cli_fail_with(json, error, "%s", disk.port.error_text);
    if (file.file != NULL) {
        disk_close(&disk.port, file.file);
        if (exit_code != CLI_OK) disk_remove(&disk.port, unfinished);
    }
    replace_handler(new_file_interrupted, SIG_DFL);
    mem_free(unfinished);
    unfinished = NULL;
    mem_free(final_path);
    os_disk_destroy(&disk);
    return exit_code;
}

bool new_file_append(struct new_file *file, struct bytes bytes)
{
    enum error error = ERR_OK;
    if (file->file != NULL) {
        error = disk_write(file->disk, file->file, file->size_bytes, bytes.data, bytes.size);
    } else if (fwrite(bytes.data, 1, bytes.size, stdout) != bytes.size) {
        error = new_file_fail(file->disk, ERR_IO, "stdout", strerror(errno));
    }
    if (error != ERR_OK) cli_fail_with(file->json, error, "%s", file->disk->error_text);
    file->size_bytes += bytes.size;
    return error == ERR_OK;
}
