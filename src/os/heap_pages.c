#define _GNU_SOURCE 1
#include "os/heap_pages.h"

#include <errno.h>
#include <limits.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/thread.h"

#define TUNABLES "GLIBC_TUNABLES"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

/* The minimum heap growth while prefaulting. */
#define STEP_BYTES (32 * 1024 * 1024)
#define HUGE_PAGE_BYTES ((uintptr_t)2 * 1024 * 1024)
#define PAUSE_NS 200000

/* By default, malloc raises its thresholds when it frees a large buffer. Setting any of them disables that, so set both
   to the values that malloc would reach. */
#define MMAP_THRESHOLD_BYTES (4 * 1024 * 1024)
#define TRIM_THRESHOLD_BYTES (2 * MMAP_THRESHOLD_BYTES)
#define TOP_PAD_BYTES_DEFAULT (128 * 1024)
#define SMALL_THRESHOLD_BYTES (256 * 1024)

void os_prefer_huge_pages(char **arguments)
{
    /* The dynamic loader removes the variable for setuid and other privileged binaries, which would then re-execute
       forever. */
    if (getauxval(AT_SECURE) != 0 || getenv(TUNABLES) != NULL) return;
    char program[PATH_MAX];
    ssize_t length = readlink("/proc/self/exe", program, sizeof program - 1);
    if (length <= 0) return;
    program[length] = 0;
    if (setenv(TUNABLES, "glibc.malloc.hugetlb=1", 1) != 0) return;
    execv(program, arguments);
    unsetenv(TUNABLES);
}

void os_keep_heap_small(void)
{
    prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    mallopt(M_ARENA_MAX, 1);
    mallopt(M_MMAP_THRESHOLD, SMALL_THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, 2 * SMALL_THRESHOLD_BYTES);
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
        /* This call doesn't change the contents of the pages, and does nothing if the heap has shrunk. EINVAL means
           that the kernel is too old. */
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
    prefault->from = heap_end() + STEP_BYTES; /* a small heap doesn't need this */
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
