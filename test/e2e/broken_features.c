/*
 * broken_features.c - a library for LD_PRELOAD that makes one optional feature fail with $BROKEN_ERRNO, in ways that a
 * seccomp filter can't imitate. $BROKEN_FEATURE is one of:
 *
 *      ring       an io_uring can be created, but not polled
 *      open       files can't be opened with O_DIRECT
 *      transfer   they can be opened, but neither read nor written
 *      sector     a sector of each snapshot can be read $BROKEN_READS times, and never again
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

/* Returns true, and sets errno, if this is the broken feature. */
static bool fails(const char *feature)
{
    if (strcmp(getenv("BROKEN_FEATURE"), feature) != 0) return false;
    fprintf(stderr, "broken: %s\n", feature);
    errno = atoi(getenv("BROKEN_ERRNO"));
    return true;
}

static bool is_direct(int fd)
{
    return (fcntl(fd, F_GETFL) & O_DIRECT) != 0;
}

int epoll_ctl(int poller, int operation, int fd, struct epoll_event *event)
{
    char link[32], target[64] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    bool is_ring = readlink(link, target, sizeof target - 1) > 0 && strstr(target, "[io_uring]") != NULL;
    return is_ring && fails("ring") ? -1 : REAL(epoll_ctl)(poller, operation, fd, event);
}

int open64(const char *path, int flags, ...)
{
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = flags & O_CREAT ? va_arg(arguments, mode_t) : 0;
    va_end(arguments);
    return flags & O_DIRECT && fails("open") ? -1 : REAL(open64)(path, flags, mode);
}

#define WEAK_SECTOR_OFFSET 1500000

static bool is_worn_out(int fd, size_t size, off64_t offset)
{
    static int read_count;
    char link[32], target[512] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    bool is_snapshot = readlink(link, target, sizeof target - 1) > 0 && strstr(target, "/snapshot/snapshot-") != NULL;
    bool has_sector = offset <= WEAK_SECTOR_OFFSET && WEAK_SECTOR_OFFSET < offset + (off64_t)size;
    const char *good_reads = getenv("BROKEN_READS");
    return is_snapshot && has_sector && good_reads != NULL && ++read_count > atoi(good_reads);
}

ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
    if (is_worn_out(fd, size, offset) && fails("sector")) return -1;
    return is_direct(fd) && fails("transfer") ? -1 : REAL(pread64)(fd, data, size, offset);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
    return is_direct(fd) && fails("transfer") ? -1 : REAL(pwrite64)(fd, data, size, offset);
}

ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    return is_direct(fd) && fails("transfer") ? -1 : REAL(pwritev64v2)(fd, parts, count, offset, flags);
}
