/*
 * overflow.h - lets allocations overflow into a scratch file when memory is short (base/mem.h, 'The overflow').
 *
 * The file has no name, and is mapped shared, so the kernel can evict its pages even without swap space. It is never
 * synced, and vanishes with the process.
 *
 * While the file is in use, a disk that hangs can stop any thread: in a page fault, in mem_alloc, which waits for
 * writeback, or behind the mutex under which the file grows and shrinks.
 *
 * The process's *capacity* is its anonymous memory, plus what it could still get. That is the least of what its own
 * limit, its cgroups and its host have left, so other processes count. Page cache counts as free.
 *
 *      share of the capacity                       what goes into the file
 *      80 %, counting what is in the file          new bulk data: the store's keys and values
 *      88 %, without that                          all new allocations, except aligned ones
 *
 * A capacity below 128 MiB counts as that much, unless the limit is lower. So on a crowded host, a small process
 * overflows once less than 26 MiB are free. These measurements decide nothing else. Memory that is already allocated
 * doesn't move, so a process is still killed if its limit falls below that.
 */
#ifndef CORACLE_OS_OVERFLOW_H
#define CORACLE_OS_OVERFLOW_H

#include "base/logger.h"
#include "base/types.h"

struct os_overflow_config {
    /* The file is created in this directory, or in its closest parent that exists. NULL means $TMPDIR or /var/tmp. */
    const char *directory;
    uint64_t limit_bytes;        /* a limit on the process besides the system's; 0 for none */
    uint64_t disk_reserve_bytes; /* the file doesn't grow into this much free space */
    /* For a process on somebody else's disk: returns how much of a file system of this size must stay free, even if the
       process is then killed for lack of memory. If set, it replaces disk_reserve_bytes. */
    uint64_t (*strict_reserve_bytes)(uint64_t capacity_bytes);
    struct logger *logger; /* borrowed until the process exits; used only by os_overflow_status */
};

/* Turns the overflow on for the rest of the process. A forked child shares the file, and must not allocate or free. The
   directory is copied. Call it before starting threads. A later call only changes the settings. */
void os_overflow_enable(const struct os_overflow_config *config);

struct os_overflow_status {
    uint64_t limit_bytes;    /* the lower of the configured limit and os_memory_limit, as it is now */
    uint64_t overflow_bytes; /* allocated in the file */
};
/* Reads the limit again, and logs what has changed since the last call. Takes about 100 microseconds. */
struct os_overflow_status os_overflow_status(void);

#endif
