/*
 * limits.h - the resource limits (cgroups, rlimits) of this process.
 */
#ifndef CORACLE_OS_LIMITS_H
#define CORACLE_OS_LIMITS_H

#include "base/types.h"

#define OS_NO_LIMIT UINT64_MAX

/* The remedy that log messages suggest when the open file limit is too low. */
#define OS_OPEN_FILES_REMEDY "raise LimitNOFILE= of the systemd service, or ulimit -n"

/* Raises the soft RLIMIT_NOFILE to the hard limit. Returns the new limit, or OS_NO_LIMIT if it is unknown or
   infinite. */
uint64_t os_raise_open_files_limit(void);

/* Returns the memory available to this process in bytes: physical memory, or the cgroup limit if that is lower. Returns
   OS_NO_LIMIT if both are unknown. */
uint64_t os_memory_limit(void);

/*
 * Returns the lowest cgroup (v2 or v1) memory limit of a process, or OS_NO_LIMIT. A process that exceeds it is killed
 * or throttled. `membership` and `root` are normally /proc/self/cgroup and /sys/fs/cgroup. Every directory from `root`
 * down to the process's cgroup is checked, because a container often has its own cgroup mounted at `root`, whatever
 * path `membership` names.
 */
uint64_t os_memory_limit_at(const char *membership, const char *root);
/* Returns how many more threads the cgroups allow, or OS_NO_LIMIT. The parameters are those of os_memory_limit_at. */
uint64_t os_threads_left_at(const char *membership, const char *root);

/* Each number is OS_NO_LIMIT if there is no such limit. Page cache that the kernel can reclaim counts as free memory.
   Swap space doesn't. */
struct os_free_memory {
    uint64_t machine_bytes, machine_free_bytes; /* MemTotal and MemAvailable */
    uint64_t cgroup_bytes, cgroup_free_bytes;
    uint64_t process_free_bytes; /* how much the process can allocate before reaching RLIMIT_DATA or RLIMIT_AS */
};
struct os_free_memory os_free_memory(void);
/* Returns the free memory within the process's cgroup limits, or OS_NO_LIMIT. The parameters are those of
   os_memory_limit_at. */
uint64_t os_cgroup_free_memory_at(const char *membership, const char *root);

/* Limits further heap growth to `heap_bytes` (RLIMIT_DATA) and file sizes to `file_bytes` (RLIMIT_FSIZE). Never raises
   a limit. Returns false with errno on failure. */
bool os_limit_growth(uint64_t heap_bytes, uint64_t file_bytes);

/* Disables core dumps, which would contain passwords and keys, or allows them up to the hard limit of RLIMIT_CORE.
   Child processes inherit this. */
void os_allow_core_dumps(bool allowed);
/* Restores the limit that the process had before os_allow_core_dumps. Call it between fork and exec. */
void os_restore_core_dumps(void);

/* Lowers the process's CPU and I/O priority, makes it the OOM killer's first choice, and disables core dumps, all on a
   best-effort basis. Call it before starting threads. */
void os_lower_priority(void);

#endif
