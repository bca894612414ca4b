#include "os/limits.h"
#include "os/limits_internal.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PATH_BYTES 4096

/* A limit of at least this size counts as no limit, because cgroup v1 reports "no limit" as a huge number. */
#define UNLIMITED_BYTES ((uint64_t)1 << 60)

uint64_t os_raise_open_files_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return OS_NO_LIMIT;
    if (limit.rlim_cur < limit.rlim_max) {
        struct rlimit raised = {.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
        if (setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
    }
    return limit.rlim_cur == RLIM_INFINITY ? OS_NO_LIMIT : (uint64_t)limit.rlim_cur;
}

bool limits_read_line(const char *directory, const char *name, const char *label, char *line, size_t capacity)
{
    char path[PATH_BYTES];
    int size = snprintf(path, sizeof path, "%s/%s", directory, name);
    if (size < 0 || (size_t)size >= sizeof path) return false;
    FILE *file = fopen(path, "re");
    if (file == NULL) return false;
    bool good = false;
    while (!good && fgets(line, (int)capacity, file) != NULL) good = strncmp(line, label, strlen(label)) == 0;
    fclose(file);
    return good;
}

/* Returns the number, or OS_NO_LIMIT if the text is none, such as "max". */
static uint64_t parse_cgroup_limit(const char *text)
{
    char *end;
    errno = 0;
    unsigned long long number = strtoull(text, &end, 10);
    if (end == text || errno != 0 || number >= UNLIMITED_BYTES) return OS_NO_LIMIT;
    return number;
}

/* Returns the limit in the first line that begins with `label`, or OS_NO_LIMIT if there is no such file or line. */
static uint64_t read_labeled_limit(const char *directory, const char *name, const char *label)
{
    char line[64];
    return limits_read_line(directory, name, label, line, sizeof line) ? parse_cgroup_limit(line + strlen(label))
                                                                       : OS_NO_LIMIT;
}

static uint64_t read_cgroup_limit(const char *directory, const char *name)
{
    return read_labeled_limit(directory, name, "");
}

/* memory.high counts as a limit too: without swap, the kernel throttles a process above it almost to a halt. */
static uint64_t read_memory_v2(const char *directory)
{
    return min_u64(read_cgroup_limit(directory, "memory.max"), read_cgroup_limit(directory, "memory.high"));
}

/* A container sees only its own cgroup, but memory.stat has the lowest limit of the ancestors, such as a pod's. */
static uint64_t read_memory_v1(const char *directory)
{
    return min_u64(read_cgroup_limit(directory, "memory.limit_in_bytes"),
                   read_labeled_limit(directory, "memory.stat", "hierarchical_memory_limit "));
}

/* Returns how many more threads a cgroup allows. cgroup v1 and v2 use the same file names for this limit. */
static uint64_t read_threads_left(const char *directory)
{
    uint64_t limit = read_cgroup_limit(directory, "pids.max");
    return limit == OS_NO_LIMIT ? OS_NO_LIMIT : limit - min_u64(limit, read_cgroup_limit(directory, "pids.current"));
}

typedef uint64_t group_reader(const char *directory);

/* Returns the lowest limit on the path from the cgroup to the root of its hierarchy. Modifies `group`. */
static uint64_t lowest_limit_to_root(const char *root, const char *hierarchy, char *group, group_reader *read)
{
    uint64_t found = OS_NO_LIMIT;
    for (;;) {
        char path[PATH_BYTES];
        int size = snprintf(path, sizeof path, "%s%s%s%s", root, hierarchy[0] != 0 ? "/" : "", hierarchy, group);
        if (size > 0 && (size_t)size < sizeof path) {
            found = min_u64(found, read(path));
        }
        char *slash = strrchr(group, '/');
        if (slash == NULL) return found;
        *slash = 0;
    }
}

/* Returns true if `name` is in the list `controllers`, such as "cpu,memory". */
static bool lists_controller(const char *controllers, size_t size, const char *name)
{
    while (size > 0) {
        const char *comma = memchr(controllers, ',', size);
        size_t length = comma != NULL ? (size_t)(comma - controllers) : size;
        if (length == strlen(name) && memcmp(controllers, name, length) == 0) return true;
        if (comma == NULL) return false;
        controllers += length + 1;
        size -= length + 1;
    }
    return false;
}

/* Returns the lowest limit among the process's cgroups for this controller, including their ancestors. read_v2 and
   read_v1 read one cgroup's limit, for the respective cgroup version. */
static uint64_t lowest_cgroup_limit(const char *membership, const char *root, const char *controller,
                                    group_reader *read_v2, group_reader *read_v1)
{
    FILE *file = fopen(membership, "re");
    if (file == NULL) return OS_NO_LIMIT;
    uint64_t found = OS_NO_LIMIT;
    char line[PATH_BYTES];
    /* A line is "<hierarchy>:<controllers>:<group>". Version 2 has hierarchy 0 and no controllers (cgroups(7)). */
    while (fgets(line, sizeof line, file) != NULL) {
        line[strcspn(line, "\n")] = 0;
        char *controllers = strchr(line, ':');
        char *group = controllers != NULL ? strchr(controllers + 1, ':') : NULL;
        if (group == NULL) continue;
        controllers++;
        size_t controllers_size = (size_t)(group - controllers);
        group++;
        size_t group_size = strlen(group);
        if (group_size > 0 && group[group_size - 1] == '/') group[group_size - 1] = 0;

        uint64_t limit = OS_NO_LIMIT;
        if (controllers_size == 0 && line[0] == '0') {
            limit = lowest_limit_to_root(root, "", group, read_v2);
        } else if (lists_controller(controllers, controllers_size, controller)) {
            limit = lowest_limit_to_root(root, controller, group, read_v1);
        }
        found = min_u64(found, limit);
    }
    fclose(file);
    return found;
}

uint64_t os_memory_limit_at(const char *membership, const char *root)
{
    return lowest_cgroup_limit(membership, root, "memory", read_memory_v2, read_memory_v1);
}

uint64_t os_threads_left_at(const char *membership, const char *root)
{
    return lowest_cgroup_limit(membership, root, "pids", read_threads_left, read_threads_left);
}

static uint64_t machine_memory(void)
{
    long pages = sysconf(_SC_PHYS_PAGES), page_bytes = sysconf(_SC_PAGESIZE);
    return pages > 0 && page_bytes > 0 ? (uint64_t)pages * (uint64_t)page_bytes : OS_NO_LIMIT;
}

uint64_t os_memory_limit(void)
{
    return min_u64(os_memory_limit_at(MEMBERSHIP, CGROUPS), machine_memory());
}

/* ---- free memory ---- */

uint64_t limits_read_labeled_bytes(const char *directory, const char *name, const char *label, uint64_t otherwise)
{
    char path[PATH_BYTES], line[256];
    int size = snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *file = size > 0 && (size_t)size < sizeof path ? fopen(path, "re") : NULL;
    if (file == NULL) return otherwise;

    uint64_t found = otherwise;
    while (fgets(line, sizeof line, file) != NULL) {
        if (strncmp(line, label, strlen(label)) != 0) continue;
        found = strtoull(line + strlen(label), NULL, 10) * (strstr(line, " kB") != NULL ? 1024 : 1);
        break;
    }
    fclose(file);
    return found;
}

uint64_t limits_remaining_of(uint64_t limit, uint64_t used)
{
    return limit == OS_NO_LIMIT ? OS_NO_LIMIT : limit - min_u64(limit, used);
}

/* Returns a cgroup's free memory, counting its page cache as free. `usage` is OS_NO_LIMIT if it is unknown. */
static uint64_t free_in_group(uint64_t limit, uint64_t usage, uint64_t cache)
{
    return limits_remaining_of(limit, usage == OS_NO_LIMIT ? 0 : limits_remaining_of(usage, cache));
}

static uint64_t read_free_memory_v2(const char *directory)
{
    if (read_memory_v2(directory) == OS_NO_LIMIT) return OS_NO_LIMIT; /* memory.stat is slow in a large hierarchy */
    uint64_t cache = limits_read_labeled_bytes(directory, "memory.stat", "active_file ", 0) +
                     limits_read_labeled_bytes(directory, "memory.stat", "inactive_file ", 0) +
                     limits_read_labeled_bytes(directory, "memory.stat", "slab_reclaimable ", 0);
    return free_in_group(read_memory_v2(directory), read_cgroup_limit(directory, "memory.current"), cache);
}

static uint64_t read_free_memory_v1(const char *directory)
{
    if (read_memory_v1(directory) == OS_NO_LIMIT) return OS_NO_LIMIT;
    uint64_t cache = limits_read_labeled_bytes(directory, "memory.stat", "total_active_file ", 0) +
                     limits_read_labeled_bytes(directory, "memory.stat", "total_inactive_file ", 0);
    return free_in_group(read_memory_v1(directory), read_cgroup_limit(directory, "memory.usage_in_bytes"), cache);
}

uint64_t os_cgroup_free_memory_at(const char *membership, const char *root)
{
    return lowest_cgroup_limit(membership, root, "memory", read_free_memory_v2, read_free_memory_v1);
}

/* Returns how many more bytes the rlimit `resource` allows. `label` names the line of /proc/self/status that has the
   current usage. */
static uint64_t left_until_rlimit(int resource, const char *label)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return OS_NO_LIMIT;
    return limits_remaining_of(limit.rlim_cur, limits_read_labeled_bytes("/proc/self", "status", label, 0));
}

struct os_free_memory os_free_memory(void)
{
    uint64_t without_cache = (uint64_t)sysconf(_SC_AVPHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    return (struct os_free_memory){
        .machine_bytes = machine_memory(),
        .machine_free_bytes = limits_read_labeled_bytes("/proc", "meminfo", "MemAvailable:", without_cache),
        .cgroup_bytes = os_memory_limit_at(MEMBERSHIP, CGROUPS),
        .cgroup_free_bytes = os_cgroup_free_memory_at(MEMBERSHIP, CGROUPS),
        .process_free_bytes =
            min_u64(left_until_rlimit(RLIMIT_DATA, "VmData:"), left_until_rlimit(RLIMIT_AS, "VmSize:")),
    };
}

/* ---- limiting this process ---- */

static bool lower_rlimit(int resource, uint64_t value)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) != 0) return false;
    limit.rlim_cur = min_u64(limit.rlim_cur, value);
    return setrlimit(resource, &limit) == 0;
}

bool os_limit_growth(uint64_t heap_bytes, uint64_t file_bytes)
{
    /* RLIMIT_DATA limits the total of all private writable mappings (since Linux 4.7), so add their current size to the
       allowed growth. */
    uint64_t used = limits_read_labeled_bytes("/proc/self", "status", "VmData:", 0);
    signal(SIGXFSZ, SIG_IGN);
    return lower_rlimit(RLIMIT_DATA, used + min_u64(heap_bytes, UNLIMITED_BYTES)) &&
           lower_rlimit(RLIMIT_FSIZE, file_bytes);
}

static struct rlimit inherited_core_limit;
static bool has_changed_core_limit;

/*
 * If core_pattern is a pipe, Linux ignores RLIMIT_CORE unless it is exactly 1 (fs/coredump.c). That is also too small
 * for a file. PR_SET_DUMPABLE is only the last resort, because it also keeps the process's own user from using ss(8),
 * lsof(8), perf(1) and debuggers on it.
 */
void os_allow_core_dumps(bool allowed)
{
    if (!has_changed_core_limit) has_changed_core_limit = getrlimit(RLIMIT_CORE, &inherited_core_limit) == 0;

    struct rlimit limit = inherited_core_limit;
    limit.rlim_cur = allowed ? limit.rlim_max : 1;
    bool is_set = has_changed_core_limit && setrlimit(RLIMIT_CORE, &limit) == 0;
    if (!is_set) prctl(PR_SET_DUMPABLE, allowed, 0, 0, 0);
}

void os_restore_core_dumps(void)
{
    if (has_changed_core_limit) setrlimit(RLIMIT_CORE, &inherited_core_limit);
}

void os_lower_priority(void)
{
    /* Use the lowest I/O priority of the best-effort class (ioprio_set(2)). The idle class is lower still, but it could
       starve the process of I/O. */
    enum { NICE = 10, WHO_PROCESS = 1, LOWEST_BEST_EFFORT = 2 << 13 | 7 };
    if (getpriority(PRIO_PROCESS, 0) < NICE) setpriority(PRIO_PROCESS, 0, NICE);
    syscall(SYS_ioprio_set, WHO_PROCESS, 0, LOWEST_BEST_EFFORT);

    FILE *file = fopen("/proc/self/oom_score_adj", "we");
    if (file != NULL) {
        fputs("1000", file);
        fclose(file);
    }
    os_allow_core_dumps(false);
}
