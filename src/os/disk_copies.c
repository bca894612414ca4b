/*
 * disk_copies.c - detects a file-level backup of the data directory.
 */
#include "os/disk_copies.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/types.h"
#include "os/loop.h"

/* When another process lists the data directory, it may be a backup tool, so assume for COPY_TIME that it is copying
   the files. Further listings extend that period, up to COPY_TIME_MAX in total: a process that lists the directory for
   longer is more likely a monitoring tool. */
#define COPY_TIME (10 * 60 * TIME_NS_PER_S)
#define COPY_TIME_MAX (3 * COPY_TIME)

/* Drains the inotify events. Returns true if another process has listed the directory or a subdirectory. */
static bool was_listed(int listings)
{
    _Alignas(struct inotify_event) char events[16 * (sizeof(struct inotify_event) + NAME_MAX + 1)];
    bool listed = false;
    ssize_t size;
    while ((size = read(listings, events, sizeof events)) > 0) {
        for (const char *at = events; at < events + size;) {
            const struct inotify_event *event = (const void *)at;
            /* An event without IN_ISDIR is a file read, not a directory listing. */
            listed |= (event->mask & (IN_ISDIR | IN_Q_OVERFLOW)) != 0;
            at += sizeof *event + event->len;
        }
    }
    return listed;
}

static bool is_nearly_full(const char *path)
{
    struct statvfs status;
    return statvfs(path, &status) == 0 && status.f_bavail < status.f_blocks / DISK_NEARLY_FULL_DIVISOR;
}

bool os_disk_is_copied(struct disk *port, const char *path)
{
    struct os_disk *disk = CONTAINER_OF(port, struct os_disk, port);
    if (disk->listings < 0) return false;
    time_ns now = clock_now();
    if (was_listed(disk->listings)) {
        disk->listed_at = now;
        if (disk->copied_since == 0) disk->copied_since = now;
    }
    if (now >= disk->listed_at + COPY_TIME || now >= disk->copied_since + COPY_TIME_MAX) disk->copied_since = 0;
    return disk->copied_since != 0 && !is_nearly_full(path);
}

void os_disk_watch_for_copies(struct os_disk *disk, const char *directory)
{
    disk->listings = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (disk->listings >= 0 && inotify_add_watch(disk->listings, directory, IN_ACCESS) >= 0) return;
    logger_info(disk->logger,
                "cannot detect file-level backups; files may be deleted while another process copies them",
                "cause=\"inotify: %s\"", strerror(errno));
}
