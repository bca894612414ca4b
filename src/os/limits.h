/*
 * limits.h - the resources that this process may use, and those that it uses; for warnings and metrics.
 */
#ifndef CORACLE_OS_LIMITS_H
#define CORACLE_OS_LIMITS_H

#include "base/types.h"

#define OS_NO_LIMIT UINT64_MAX

/* For log messages about a low limit of open files. */
#define OS_OPEN_FILES_REMEDY "raise LimitNOFILE= of the systemd service, or ulimit -n"

/* Raises the limit of open files from the soft to the hard limit (RLIMIT_NOFILE). Returns the new limit,
   or OS_NO_LIMIT if the system doesn't tell. */
uint64_t os_raise_open_files_limit(void);

/* Returns the memory that this process may use, in bytes: the machine's, or less if a cgroup limits it. Returns
   OS_NO_LIMIT if the system doesn't tell. */
uint64_t os_memory_limit(void);

/*
 * Returns the lowest memory limit that cgroups (v2 or v1) set for a process, or OS_NO_LIMIT. A process that exceeds the
 * limit is killed or throttled. `membership` replaces /proc/self/cgroup, and `root` replaces /sys/fs/cgroup. A
 * container often sees its cgroup at the root, even if its membership names another path. So the limits of all levels
 * from the root to the group count.
 */
uint64_t os_memory_limit_at(const char *membership, const char *root);
/* Returns how many more threads cgroups let the process start, or OS_NO_LIMIT. The parameters are the same. */
uint64_t os_threads_left_at(const char *membership, const char *root);

/* Each number is OS_NO_LIMIT if there is no such limit. Page cache that the kernel can reclaim counts as free, swap doesn't. */
struct os_free_memory {
    uint64_t machine_bytes, machine_free_bytes; /* MemTotal and MemAvailable */
    uint64_t cgroup_bytes, cgroup_free_bytes;
    uint64_t process_free_bytes; /* until RLIMIT_DATA or RLIMIT_AS is reached */
};
struct os_free_memory os_free_memory(void);
/* Returns cgroup_free_bytes. The parameters are those of os_memory_limit_at. */
uint64_t os_cgroup_free_memory_at(const char *membership, const char *root);

/* From now on, allocations fail once the process has grown by `heap_bytes`, and writes fail beyond `file_bytes` of a file.
   Never raises a limit. Returns false with errno. */
bool os_limit_growth(uint64_t heap_bytes, uint64_t file_bytes);

/* Makes the process give way to all others, as far as the system permits: it gets a low priority for CPU and I/O, is the
   OOM killer's first choice, and writes no core dump. Call it before starting threads. */
void os_lower_priority(void);

struct os_usage {
    uint64_t resident_bytes, virtual_bytes;
    uint64_t open_files;
    uint64_t threads_left; /* by cgroups and RLIMIT_NPROC; OS_NO_LIMIT if neither sets a limit */
    uint64_t machine; /* a number that all processes of this machine find, also in containers, until it starts again */
    time_ns cpu_time; /* user and system time of all threads since the start */
};

/* Values that the system doesn't provide are 0. */
struct os_usage os_usage(void);

#endif
