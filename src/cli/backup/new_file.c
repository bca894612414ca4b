#include "cli/backup/new_file.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "cli/cli.h"
#include "os/disk.h"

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

static enum error new_file_fail_write(const struct new_file *file)
{
    if (file->file == NULL) return new_file_fail(file->disk, ERR_IO, "stdout", strerror(errno));
    return os_disk_fail(file->disk, "write", file->file->path);
}

int new_file_create(const char *path, bool json, new_file_writer *write, void *user)
{
    struct os_disk disk;
    struct new_file file = {.disk = &disk.port, .json = json};
    char *final_path = NULL;
    os_disk_init(&disk);
    enum error error = new_file_is_stdout(path) ? ERR_OK : resolve_final_path(&disk.port, path, &final_path);
    struct os_file target = {.directory_fd = AT_FDCWD, .path = final_path, .mode = 0600, .flags = OS_FILE_DURABLE};
    unfinished = target.temporary;
    replace_handler(SIG_DFL, new_file_interrupted);
    if (error == ERR_OK && final_path != NULL) {
        file.file = os_file_begin(&target) ? &target : NULL;
        if (file.file == NULL) error = os_disk_fail(file.disk, "open", final_path);
    }

    int exit_code = error == ERR_OK ? write(user, &file) : CLI_FAILED;
    bool is_written = file.file != NULL ? os_file_end(&target, exit_code == CLI_OK) : fflush(stdout) == 0;
    if (exit_code == CLI_OK && !is_written) error = new_file_fail_write(&file);
    if (error != ERR_OK) exit_code = cli_fail_with(json, error, "%s", disk.port.error_text);

    replace_handler(new_file_interrupted, SIG_DFL);
    unfinished = NULL;
    mem_free(final_path);
    os_disk_destroy(&disk);
    return exit_code;
}

bool new_file_append(struct new_file *file, struct bytes bytes)
{
    bool good = file->file != NULL ? os_write_all(file->file->fd, bytes)
                                   : fwrite(bytes.data, 1, bytes.size, stdout) == bytes.size;
    if (!good) cli_fail_with(file->json, new_file_fail_write(file), "%s", file->disk->error_text);
    file->size_bytes += bytes.size;
    if (file->computes_crc) file->crc = crc32c(file->crc, bytes.data, bytes.size);
    return good;
}
