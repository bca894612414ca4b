#define _GNU_SOURCE 1
#include "backup/restore/drill_directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "replog/files/disk_tools.h"

/* Directories with this prefix are removed automatically, so it must be one that no user would choose. */
#define NAME_PREFIX ".coracle-drill-"
#define NAME_TEMPLATE NAME_PREFIX "XXXXXX"
/* Another drill's sweep may remove a new directory before it is locked. */
#define CREATE_ATTEMPTS 3
#define WALK_DESCRIPTORS_MAX 8

const char *drill_directory_parent(void)
{
    const char *directory = getenv("TMPDIR");
    return directory != NULL && directory[0] != '\0' ? directory : "/var/tmp";
}

/* Returns a descriptor that holds the lock, or -1 if the directory is in use, missing, or owned by another user. */
static int lock_own_directory(const char *path)
{
    struct stat status;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) return -1;
    bool is_own = fstat(fd, &status) == 0 && status.st_uid == geteuid();
    if (is_own && flock(fd, LOCK_EX | LOCK_NB) == 0 && access(path, F_OK) == 0) return fd;
    close(fd);
    return -1;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *position)
{
    (void)status, (void)kind, (void)position;
    remove(path);
    return 0;
}

static void remove_and_unlock(const char *path, int lock_fd)
{
    nftw(path, remove_entry, WALK_DESCRIPTORS_MAX, FTW_DEPTH | FTW_PHYS);
    close(lock_fd);
}

/* Creates and unlinks a file, since not every file system supports O_TMPFILE. Returns -1 and sets errno on failure. */
static int open_unnamed_file(const char *directory)
{
    char *path = path_join(directory, "snapshot");
    int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0) unlink(path);
    mem_free(path);
    return fd;
}

bool drill_directory_create(struct drill_directory *out, char text[static ERROR_TEXT_BYTES])
{
    *out = (struct drill_directory){.lock_fd = -1, .snapshot_fd = -1};
    for (int attempt = 0; attempt < CREATE_ATTEMPTS && out->lock_fd < 0; attempt++) {
        mem_free(out->path);
        out->path = path_join(drill_directory_parent(), NAME_TEMPLATE);
        if (mkdtemp(out->path) == NULL) break;
        out->lock_fd = lock_own_directory(out->path);
        if (out->lock_fd < 0) rmdir(out->path);
    }
    if (out->lock_fd >= 0) out->snapshot_fd = open_unnamed_file(out->path);
    if (out->snapshot_fd >= 0) {
        snprintf(out->snapshot_path, sizeof out->snapshot_path, "/proc/self/fd/%d", out->snapshot_fd);
        return true;
    }

    disk_text_format(text, "can't create a directory in %s: %s; set TMPDIR to another one", drill_directory_parent(),
                     strerror(errno));
    drill_directory_remove(out);
    return false;
}

void drill_directory_remove(struct drill_directory *directory)
{
    if (directory->snapshot_fd >= 0) close(directory->snapshot_fd);
    if (directory->lock_fd >= 0) remove_and_unlock(directory->path, directory->lock_fd);
    mem_free(directory->path);
    *directory = (struct drill_directory){.lock_fd = -1, .snapshot_fd = -1};
}

void drill_directory_sweep(void)
{
    DIR *parent = opendir(drill_directory_parent());
    if (parent == NULL) return;
    for (const struct dirent *entry; (entry = readdir(parent)) != NULL;) {
        bool is_of_a_drill = strlen(entry->d_name) == strlen(NAME_TEMPLATE) &&
                             strncmp(entry->d_name, NAME_PREFIX, strlen(NAME_PREFIX)) == 0;
        if (!is_of_a_drill) continue;

        char *path = path_join(drill_directory_parent(), entry->d_name);
        int lock_fd = lock_own_directory(path);
        if (lock_fd >= 0) remove_and_unlock(path, lock_fd);
        mem_free(path);
    }
    closedir(parent);
}
