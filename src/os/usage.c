/*
 * usage.c - measures the memory, files, threads and CPU time of this process.
 */
#include "os/usage.h"

#include <dirent.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "os/file.h"
#include "os/limits.h"
#include "os/limits_internal.h"
#include "os/thread.h"

/* Returns how many more threads RLIMIT_NPROC allows. The result might be too high: the limit covers the threads of all
   of the user's processes, but this function counts only those of this process. The limit doesn't apply to root. */
static uint64_t threads_left_to_user(void)
{
    struct rlimit limit;
    struct stat tasks;
    if (getuid() == 0 || getrlimit(RLIMIT_NPROC, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return OS_NO_LIMIT;
    /* Count this process's threads: each is a subdirectory of /proc/self/task, and adds one to its link count. */
    if (stat("/proc/self/task", &tasks) != 0 || tasks.st_nlink < 2) return OS_NO_LIMIT;
    return limit.rlim_cur - min_u64(limit.rlim_cur, tasks.st_nlink - 2);
}

static void read_process_memory(struct os_usage *usage)
{
    char text[64];
    unsigned long long total_pages, resident_pages;
    os_file_read_text("/proc/self/statm", text, sizeof text);
    if (sscanf(text, "%llu %llu", &total_pages, &resident_pages) != 2) return;
    usage->virtual_bytes = total_pages * (uint64_t)sysconf(_SC_PAGESIZE);
    usage->resident_bytes = resident_pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static uint64_t count_open_files(void)
{
    struct stat status; /* since Linux 6.2; listing 20,000 descriptors takes milliseconds */
    if (stat("/proc/self/fd", &status) == 0 && status.st_size > 0) return (uint64_t)status.st_size;

    DIR *directory = opendir("/proc/self/fd");
    if (directory == NULL) return 0;
    uint64_t count = 0;
    while (readdir(directory) != NULL) count++;
    closedir(directory);
    /* Don't count ".", ".." and the descriptor that was used to list the directory. */
    return count >= 3 ? count - 3 : 0;
}

/* Linux generates a random boot_id at each boot. Containers see their host's id. */
static uint64_t host_boot_hash(void)
{
    char id[37] = "";
    os_file_read_text("/proc/sys/kernel/random/boot_id", id, sizeof id);
    return id[0] != '\0' ? name_hash(id) : 0;
}

struct os_usage os_usage(void)
{
    struct os_usage usage = {.open_files = count_open_files(), .machine = host_boot_hash()};
    usage.threads_left = min_u64(os_threads_left_at(MEMBERSHIP, CGROUPS), threads_left_to_user());
    read_process_memory(&usage);
    usage.cpu_time = os_process_cpu_time();
    return usage;
}

bool os_memory(struct os_memory *out)
{
    /* Reading a cgroup takes two file descriptors, and a limit that can't be read would look like none. */
    int pair[2];
    if (pipe(pair) != 0) return false;
    close(pair[0]);
    close(pair[1]);

    out->anonymous_bytes = limits_read_labeled_bytes("/proc/self", "status", "RssAnon:", OS_NO_LIMIT);
    if (out->anonymous_bytes == OS_NO_LIMIT) { /* gVisor has only this */
        out->anonymous_bytes = limits_read_labeled_bytes("/proc/self", "status", "VmRSS:", OS_NO_LIMIT);
    }
    out->limit_bytes = os_memory_limit();
    uint64_t machine_free_bytes = limits_read_labeled_bytes("/proc", "meminfo", "MemAvailable:", OS_NO_LIMIT);
    out->free_bytes = min_u64(min_u64(machine_free_bytes, os_cgroup_free_memory_at(MEMBERSHIP, CGROUPS)),
                              limits_remaining_of(out->limit_bytes, out->anonymous_bytes));
    return out->anonymous_bytes != OS_NO_LIMIT && out->limit_bytes != OS_NO_LIMIT;
}
