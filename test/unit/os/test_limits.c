#include "os/limits.h"
#include "os/usage.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../unit.h"
#include "base/mem.h"

static char root[200];

static int make_root(void **state)
{
    (void)state;
    const char *parent = getenv("TMPDIR");
    snprintf(root, sizeof root, "%s/coracle-limits-XXXXXX", parent != NULL ? parent : P_tmpdir);
    return mkdtemp(root) != NULL ? 0 : -1;
}

static int remove_root(void **state)
{
    (void)state;
    char command[256];
    snprintf(command, sizeof command, "rm -r '%s'", root);
    return system(command);
}

/* Creates a file below the root, and its directories. */
static void make_file(const char *name, const char *text)
{
    char path[400];
    snprintf(path, sizeof path, "%s/%s", root, name);
    for (char *at = path + strlen(root) + 1; *at != 0; at++) {
        if (*at != '/') continue;
        *at = 0;
        mkdir(path, 0700);
        *at = '/';
    }
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static uint64_t limit_of(const char *case_name, const char *membership)
{
    char path[400], directory[400], name[100];
    snprintf(name, sizeof name, "%s/membership", case_name);
    make_file(name, membership);
    snprintf(path, sizeof path, "%s/%s/membership", root, case_name);
    snprintf(directory, sizeof directory, "%s/%s", root, case_name);
    return os_memory_limit_at(path, directory);
}

TEST(version_2_uses_the_lowest_limit_of_all_ancestors)
{
    make_file("v2/a/b/memory.max", "max\n");
    make_file("v2/a/memory.max", "2000000\n");
    make_file("v2/memory.max", "5000000\n");
    assert_int_equal(limit_of("v2", "0::/a/b\n"), 2000000);
    assert_int_equal(limit_of("v2", "0::/a\n"), 2000000);
    assert_int_equal(limit_of("v2", "0::/\n"), 5000000);
    /* The path comes from the host's view, while the files are the container's. */
    assert_int_equal(limit_of("v2", "0::/kubepods/pod1/x\n"), 5000000);
    assert_int_equal(limit_of("v2", "0::/a/../a/b/c/d"), 2000000);
}

TEST(throttling_limits_like_killing)
{
    make_file("high/memory.max", "5000000\n");
    make_file("high/memory.high", "max\n");
    make_file("high/a/memory.max", "4000000\n");
    make_file("high/a/memory.high", "3000000\n");
    assert_int_equal(limit_of("high", "0::/\n"), 5000000);
    assert_int_equal(limit_of("high", "0::/a\n"), 3000000);
}

TEST(the_limit_never_exceeds_physical_memory)
{
    uint64_t machine_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    assert_in_range(os_memory_limit(), 1024 * 1024, machine_bytes);
}

TEST(version_1_reads_the_memory_hierarchy)
{
    make_file("v1/memory/docker/1/memory.limit_in_bytes", "300000000\n");
    make_file("v1/memory/memory.limit_in_bytes", "9223372036854771712\n");
    make_file("v1/docker/1/memory.max", "1\n");
    assert_int_equal(limit_of("v1", "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n1:name=systemd:/docker/1\n"),
                     300000000);
    assert_int_equal(limit_of("v1", "4:hugetlb,memory:/docker/1\n"), 300000000);
    assert_int_equal(limit_of("v1", "4:memory:/\n"), OS_NO_LIMIT);
    assert_int_equal(limit_of("v1", "4:memoryx,xmemory:/docker/1\n"), OS_NO_LIMIT);
    /* If both versions have a limit, the smaller one applies. */
    assert_int_equal(limit_of("v1", "4:memory:/docker/1\n0::/docker/1\n"), 1);
}

TEST(a_container_of_version_1_finds_the_limit_of_a_parent_that_it_cannot_see)
{
    make_file("pod/memory/memory.limit_in_bytes", "9223372036854771712\n");
    make_file("pod/memory/memory.stat", "cache 4096\nrss 8192\nhierarchical_memory_limit 536870912\n"
                                        "hierarchical_memsw_limit 9223372036854771712\ntotal_cache 4096\n");
    assert_int_equal(limit_of("pod", "4:memory:/kubepods/pod1/container\n"), 536870912);
}

TEST(invalid_files_mean_no_limit)
{
    make_file("none/memory.max", "max\n");
    make_file("none/empty/memory.max", "");
    make_file("none/text/memory.max", "abc\n");
    make_file("none/huge/memory.max", "99999999999999999999999\n");
    make_file("none/zero/memory.max", "0\n");
    assert_int_equal(limit_of("none", "0::/\n"), OS_NO_LIMIT);
    assert_int_equal(limit_of("none", "0::/empty\n"), OS_NO_LIMIT);
    assert_int_equal(limit_of("none", "0::/text\n"), OS_NO_LIMIT);
    assert_int_equal(limit_of("none", "0::/huge\n"), OS_NO_LIMIT);
    assert_int_equal(limit_of("none", "0::/zero\n"), 0);
    assert_int_equal(limit_of("none", ""), OS_NO_LIMIT);
    assert_int_equal(limit_of("none", "nonsense\n:\n::\n0:\n"), OS_NO_LIMIT);
    assert_int_equal(os_memory_limit_at("/dev/null/none", root), OS_NO_LIMIT);
    /* A line that is longer than any path. */
    char *line = mem_alloc_zero(9000);
    memset(line, '/', 8999);
    memcpy(line, "0::", 3);
    assert_int_equal(limit_of("none", line), OS_NO_LIMIT);
    mem_free(line);
}

TEST(open_files_limit_is_raised_to_the_hard_one)
{
    struct rlimit before, lowered, after;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    lowered = before;
    lowered.rlim_cur = 64;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &lowered), 0);
    uint64_t limit = os_raise_open_files_limit();
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &after), 0);
    assert_int_equal(after.rlim_cur, before.rlim_max);
    assert_int_equal(limit, before.rlim_max == RLIM_INFINITY ? OS_NO_LIMIT : before.rlim_max);
    assert_int_equal(os_raise_open_files_limit(), limit);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
}

TEST(usage_follows_what_the_process_does)
{
    struct os_usage before = os_usage();
    assert_true(before.resident_bytes > 64 * 1024);
    assert_true(before.open_files >= 1);

    enum { SIZE = 32 * 1024 * 1024 };
    char *memory = mem_alloc(SIZE);
    memset(memory, 1, SIZE);
    int fds[10];
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) fds[i] = open("/dev/null", O_RDONLY);
    volatile uint64_t sum = 0;
    struct os_usage after;
    do {
        for (int i = 0; i < SIZE; i += 64) sum += (uint64_t)memory[i];
        after = os_usage();
    } while (after.cpu_time < before.cpu_time + 10 * TIME_NS_PER_MS);
    assert_true(after.resident_bytes >= before.resident_bytes + SIZE / 2);
    assert_int_equal(after.open_files, before.open_files + ARRAY_COUNT(fds));
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) close(fds[i]);
    assert_int_equal(os_usage().open_files, before.open_files);
    assert_true(sum > 0);
    mem_free(memory);
}

TEST(the_group_with_the_least_headroom_limits_threads)
{
    char membership[400], directory[400];
    snprintf(membership, sizeof membership, "%s/pids/membership", root);
    snprintf(directory, sizeof directory, "%s/pids", root);
    make_file("pids/membership", "0::/a/b\n");
    make_file("pids/a/b/pids.max", "max\n");
    assert_int_equal(os_threads_left_at(membership, directory), OS_NO_LIMIT);
    make_file("pids/a/b/pids.max", "50\n");
    make_file("pids/a/b/pids.current", "8\n");
    assert_int_equal(os_threads_left_at(membership, directory), 42);
    make_file("pids/a/pids.max", "1000\n");
    make_file("pids/a/pids.current", "997\n");
    assert_int_equal(os_threads_left_at(membership, directory), 3);
    /* Version 1, with a limit that was lowered below the number of threads. */
    make_file("pids/membership", "4:pids:/c\n");
    make_file("pids/pids/c/pids.max", "5\n");
    make_file("pids/pids/c/pids.current", "8\n");
    assert_int_equal(os_threads_left_at(membership, directory), 0);
}

TEST(page_cache_counts_as_free_in_the_tightest_group)
{
    char membership[400], directory[400];
    snprintf(membership, sizeof membership, "%s/free/membership", root);
    snprintf(directory, sizeof directory, "%s/free", root);
    make_file("free/membership", "0::/a/b\n");
    assert_int_equal(os_cgroup_free_memory_at(membership, directory), OS_NO_LIMIT);
    make_file("free/a/b/memory.max", "5000\n");
    make_file("free/a/b/memory.current", "1000\n");
    assert_int_equal(os_cgroup_free_memory_at(membership, directory), 4000);
    make_file("free/a/memory.max", "9000\n");
    make_file("free/a/memory.current", "8000\n");
    make_file("free/a/memory.stat", "anon 7000\nfile 1000\nshmem 700\ninactive_file 100\nactive_file 200\n");
    assert_int_equal(os_cgroup_free_memory_at(membership, directory), 1300);

    make_file("free/membership", "4:memory:/c\n");
    make_file("free/memory/c/memory.limit_in_bytes", "5000\n");
    make_file("free/memory/c/memory.usage_in_bytes", "4000\n");
    make_file("free/memory/c/memory.stat", "inactive_file 1\ntotal_inactive_file 20\ntotal_active_file 300\n");
    assert_int_equal(os_cgroup_free_memory_at(membership, directory), 1320);
}

int main(void)
{
    return unit_run(make_root, remove_root);
}
