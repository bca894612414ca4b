#include "os/limits.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/file.h"
#include "os/thread.h"

#define PATH_BYTES 4096
#define MEMBERSHIP "/proc/self/cgroup"
#define CGROUPS "/sys/fs/cgroup"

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

/* Reads the first line of the file that begins with `label` into `line`. Returns false if there is none. */
static bool read_line(const char *directory, const char *name, const char *label, char *line, size_t capacity)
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
    return read_line(directory, name, label, line, sizeof line) ? parse_cgroup_limit(line + strlen(label))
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

/* Returns the number after `label` in a file with lines such as "MemTotal:  4028 kB", in bytes, or `otherwise`. */
static uint64_t read_labeled_bytes(const char *directory, const char *name, const char *label, uint64_t otherwise)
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

static uint64_t remaining_of(uint64_t limit, uint64_t used)
{
    return limit == OS_NO_LIMIT ? OS_NO_LIMIT : limit - min_u64(limit, used);
}

/* Returns a cgroup's free memory, counting its page cache as free. `usage` is OS_NO_LIMIT if it is unknown. */
static uint64_t free_in_group(uint64_t limit, uint64_t usage, uint64_t cache)
{
    return remaining_of(limit, usage == OS_NO_LIMIT ? 0 : remaining_of(usage, cache));
}

static uint64_t read_free_memory_v2(const char *directory)
{
    if (read_memory_v2(directory) == OS_NO_LIMIT) return OS_NO_LIMIT; /* memory.stat is slow in a large hierarchy */
    uint64_t cache = read_labeled_bytes(directory, "memory.stat", "active_file ", 0) +
                     read_labeled_bytes(directory, "memory.stat", "inactive_file ", 0) +
                     read_labeled_bytes(directory, "memory.stat", "slab_reclaimable ", 0);
    return free_in_group(read_memory_v2(directory), read_cgroup_limit(directory, "memory.current"), cache);
}

static uint64_t read_free_memory_v1(const char *directory)
{
    if (read_memory_v1(directory) == OS_NO_LIMIT) return OS_NO_LIMIT;
    uint64_t cache = read_labeled_bytes(directory, "memory.stat", "total_active_file ", 0) +
                     read_labeled_bytes(directory, "memory.stat", "total_inactive_file ", 0);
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
    return remaining_of(limit.rlim_cur, read_labeled_bytes("/proc/self", "status", label, 0));
}

struct os_free_memory os_free_memory(void)
{
    uint64_t without_cache = (uint64_t)sysconf(_SC_AVPHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    return (struct os_free_memory){
        .machine_bytes = machine_memory(),
        .machine_free_bytes = read_labeled_bytes("/proc", "meminfo", "MemAvailable:", without_cache),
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
    uint64_t used = read_labeled_bytes("/proc/self", "status", "VmData:", 0);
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

/* ---- usage ---- */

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

    out->anonymous_bytes = read_labeled_bytes("/proc/self", "status", "RssAnon:", OS_NO_LIMIT);
    if (out->anonymous_bytes == OS_NO_LIMIT) { /* gVisor has only this */
        out->anonymous_bytes = read_labeled_bytes("/proc/self", "status", "VmRSS:", OS_NO_LIMIT);
    }
    out->limit_bytes = os_memory_limit();
    uint64_t machine_free_bytes = read_labeled_bytes("/proc", "meminfo", "MemAvailable:", OS_NO_LIMIT);
    out->free_bytes = min_u64(min_u64(machine_free_bytes, os_cgroup_free_memory_at(MEMBERSHIP, CGROUPS)),
                              remaining_of(out->limit_bytes, out->anonymous_bytes));
    return out->anonymous_bytes != OS_NO_LIMIT && out->limit_bytes != OS_NO_LIMIT;
}

/* ---- heap tuning ---- */

#define TUNABLES "GLIBC_TUNABLES"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

/* While pages are being prefaulted, malloc grows the heap by at least this much at a time. */
#define STEP_BYTES (32 * 1024 * 1024)
#define HUGE_PAGE_BYTES ((uintptr_t)2 * 1024 * 1024)
#define PAUSE_NS 200000

/* See proc_pid_stat(5). */
#define STAT_LINE_BYTES 2048
#define STAT_FIELD_START_BRK 47u

/* By default, malloc raises its mmap and trim thresholds when it frees a large buffer. Calling mallopt turns that
   adjustment off, so heap_prefault_begin sets both thresholds to the values that malloc would have reached. */
#define MMAP_THRESHOLD_BYTES (4 * 1024 * 1024)
#define TRIM_THRESHOLD_BYTES (2 * MMAP_THRESHOLD_BYTES)
#define TOP_PAD_BYTES_DEFAULT (128 * 1024)
#define SMALL_THRESHOLD_BYTES (256 * 1024)

void os_prefer_huge_pages(char **arguments)
{
    /* The re-executed process finds GLIBC_TUNABLES set, and so doesn't exec again. For setuid and other privileged
       binaries (AT_SECURE), the dynamic loader removes that variable, and they would re-execute forever. So don't
       re-execute those at all. */
    if (getauxval(AT_SECURE) != 0 || getenv(TUNABLES) != NULL) return;
    char program[PATH_MAX];
    ssize_t length = readlink("/proc/self/exe", program, sizeof program - 1);
    if (length <= 0) return;
    program[length] = 0;
    if (setenv(TUNABLES, "glibc.malloc.hugetlb=1", 1) != 0) return;
    execv(program, arguments);
    unsetenv(TUNABLES);
}

void os_disable_huge_pages(void)
{
    prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
}

void os_keep_heap_small(void)
{
    os_disable_huge_pages();
    mallopt(M_ARENA_MAX, 1);
    mallopt(M_MMAP_THRESHOLD, SMALL_THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, 2 * SMALL_THRESHOLD_BYTES);
    malloc_trim(0);
}

/* Returns the address at which the heap begins, or 0 if it is unknown. */
static uintptr_t heap_start(void)
{
    char line[STAT_LINE_BYTES];
    if (!read_line("/proc/self", "stat", "", line, sizeof line)) return 0;
    const char *at = strrchr(line, ')'); /* the end of field 2, which may contain spaces */
    for (unsigned field = 2; at != NULL && field < STAT_FIELD_START_BRK; field++) at = strchr(at + 1, ' ');
    return at != NULL ? (uintptr_t)strtoull(at, NULL, 10) : 0;
}

void os_release_free_memory(void)
{
    /* Otherwise khugepaged takes the pages back: it turns each 2 MiB with a single used page into a huge page. Existing
       huge pages stay, and the heap still grows by new ones. */
    uintptr_t start = heap_start(), end = (uintptr_t)sbrk(0);
    if (start != 0 && start < end) madvise((void *)start, end - start, MADV_NOHUGEPAGE);
    malloc_trim(0);
}

struct heap_prefault {
    pthread_t thread;
    bool started; /* false if the thread couldn't be created, which only slows startup */
    uintptr_t from;
    atomic_bool ended;
};

/* Returns the end of the heap, rounded down to a huge page. */
static uintptr_t heap_end(void)
{
    return (uintptr_t)sbrk(0) & ~(HUGE_PAGE_BYTES - 1);
}

static void *prefault_thread_main(void *user)
{
    struct heap_prefault *prefault = user;
    uintptr_t done = prefault->from;
    while (!atomic_load(&prefault->ended)) {
        if (done >= heap_end()) {
            nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
            continue;
        }
        /* Prefaulting is safe while other threads use the heap: madvise doesn't change the pages' contents, and does
           nothing if the heap has shrunk. EINVAL means that the kernel is too old. */
        if (madvise((void *)done, HUGE_PAGE_BYTES, MADV_POPULATE_WRITE) != 0 && errno == EINVAL) break;
        done += HUGE_PAGE_BYTES;
    }
    return NULL;
}

struct heap_prefault *heap_prefault_begin(void)
{
    mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES);
    mallopt(M_TOP_PAD, STEP_BYTES);
    struct heap_prefault *prefault = mem_alloc_zero(sizeof *prefault);
    prefault->from = heap_end() + STEP_BYTES; /* skip the first STEP_BYTES, since a small heap needs no prefaulting */
    prefault->started = os_thread_start("heap", prefault_thread_main, prefault, &prefault->thread);
    return prefault;
}

void heap_prefault_end(struct heap_prefault *prefault)
{
    atomic_store(&prefault->ended, true);
    if (prefault->started) CHECK(pthread_join(prefault->thread, NULL) == 0);
    mem_free(prefault);
    mallopt(M_TOP_PAD, TOP_PAD_BYTES_DEFAULT);
    malloc_trim(TOP_PAD_BYTES_DEFAULT);
}
