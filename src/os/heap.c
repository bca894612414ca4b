/*
 * heap.c - tunes glibc's malloc and the use of huge pages.
 */
#include "os/heap.h"

#include <errno.h>
#include <limits.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/limits_internal.h"
#include "os/thread.h"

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
    if (!limits_read_line("/proc/self", "stat", "", line, sizeof line)) return 0;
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
