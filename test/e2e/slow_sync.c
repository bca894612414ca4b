/* slow_sync.c - a library for LD_PRELOAD that delays each sync by the milliseconds in the file $SLOW_SYNC_FILE. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

/* Sleeps, and returns the real function of this name. */
static void *delayed(const char *name)
{
    char text[16] = "";
    FILE *file = fopen(getenv("SLOW_SYNC_FILE"), "re");
    if (file != NULL) {
        if (fgets(text, sizeof text, file) != NULL) usleep(1000 * (useconds_t)strtoul(text, NULL, 10));
        fclose(file);
    }
    return dlsym(RTLD_NEXT, name);
}

int fsync(int fd)
{
    return ((int (*)(int))delayed("fsync"))(fd);
}

int fdatasync(int fd)
{
    return ((int (*)(int))delayed("fdatasync"))(fd);
}

ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    void *real = flags & RWF_DSYNC ? delayed("pwritev64v2") : dlsym(RTLD_NEXT, "pwritev64v2");
    return ((ssize_t(*)(int, const struct iovec *, int, off64_t, int))real)(fd, parts, count, offset, flags);
}

/* Writes through io_uring couldn't be delayed. */
int io_uring_queue_init(unsigned entries, void *ring, unsigned flags)
{
    (void)entries, (void)ring, (void)flags;
    return -EPERM;
}
