/*
 * usage.h - the resources that this process uses.
 */
#ifndef CORACLE_OS_USAGE_H
#define CORACLE_OS_USAGE_H

#include "base/types.h"
#include "os/limits.h"

struct os_usage {
    uint64_t resident_bytes, virtual_bytes;
    uint64_t open_files;
    uint64_t threads_left; /* additional threads allowed by cgroups and RLIMIT_NPROC; OS_NO_LIMIT if unlimited */
    uint64_t machine;      /* hash of the boot id: the same for all processes and containers on a host */
    time_ns cpu_time;      /* user and system time of all threads since the start */
};

/* Values that the system doesn't provide are 0. */
struct os_usage os_usage(void);

struct os_memory {
    uint64_t limit_bytes;     /* os_memory_limit */
    uint64_t anonymous_bytes; /* the process's resident memory that no file backs */
    uint64_t free_bytes;      /* the least that the machine and the cgroups have left, as in struct os_free_memory */
};
/* Returns false if the system doesn't say, or if no file can be opened. Takes about 100 microseconds. */
bool os_memory(struct os_memory *out);

#endif
