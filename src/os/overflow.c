#include "os/overflow.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/overflow_heap.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/limits.h"
#include "os/loop.h"
#include "os/usage.h"

#define MIB (UINT64_C(1) << 20)

/* The table in overflow.h. */
#define SHORT_FREE_PERCENT 20u
#define EXHAUSTED_FREE_PERCENT 12u
#define CAPACITY_BYTES_MIN (128 * MIB)

#define MEASURE_INTERVAL (200 * TIME_NS_PER_MS)
/* A step of the file that fails isn't tried again for this long. Meanwhile, allocations use the heap. */
#define RETRY_INTERVAL TIME_NS_PER_S
/* Returning the heap's free pages may take this share of the time. */
#define RELEASE_TIME_SHARE 100
/* The most address space for the mapping. Less is taken if the system doesn't have that. */
#define RANGE_BYTES_MAX ((size_t)1 << 40)
#define WRITEBACK_BYTES (4 * MIB)

/* The mutex protects all of this. Nothing that is called with it held may use mem_alloc. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct {
    struct os_overflow_config config;
    char directory[PATH_MAX];

    struct os_memory memory; /* the last measurement, adjusted by the configured limit */
    enum mem_shortage shortage;
    uint64_t bulk_bytes_max;   /* more than this can't fit */
    uint64_t credit_bytes;     /* may be allocated before the next measurement */
    uint64_t unmeasured_bytes; /* allocated since the last one */
    time_ns measure_at, release_at;

    int file;
    struct overflow_heap *heap; /* NULL until the file is needed */
    uint64_t unwritten_bytes;   /* allocated since writeback was last started */
    const char *problem;        /* why the file last couldn't grow, or NULL */
    time_ns retry_at;
    bool has_warned;

    bool was_in_use; /* as of the last os_overflow_status, like logged_problem */
    const char *logged_problem;
} state;
static struct mem_overflow port;

/* ---- measuring ---- */

/* Measures as if `pending_bytes` were already allocated. */
static void overflow_measure(uint64_t pending_bytes)
{
    struct os_memory memory;
    /* Without a free file descriptor, nothing can be read. Then assume that all allocations so far have stayed. */
    if (!os_memory(&memory)) {
        memory = state.memory;
        memory.free_bytes -= MIN(memory.free_bytes, state.unmeasured_bytes);
    }
    uint64_t limit_bytes = state.config.limit_bytes;
    if (limit_bytes != 0 && limit_bytes < memory.limit_bytes) {
        memory.limit_bytes = limit_bytes;
        memory.free_bytes = MIN(memory.free_bytes, limit_bytes - MIN(limit_bytes, memory.anonymous_bytes));
    }
    state.memory = memory;
    state.unmeasured_bytes = pending_bytes;

    uint64_t capacity = MAX(memory.anonymous_bytes + memory.free_bytes, MIN(memory.limit_bytes, CAPACITY_BYTES_MIN));
    uint64_t short_bytes = capacity / 100 * SHORT_FREE_PERCENT,
             exhausted_bytes = capacity / 100 * EXHAUSTED_FREE_PERCENT;
    uint64_t free_bytes = memory.free_bytes - MIN(memory.free_bytes, pending_bytes);
    state.bulk_bytes_max = capacity - short_bytes;

    /* What has overflowed needs the free memory as its cache. */
    short_bytes += state.heap != NULL ? overflow_heap_used_bytes(state.heap) : 0;
    if (state.shortage != MEM_EXHAUSTED && free_bytes <= exhausted_bytes) state.retry_at = 0; /* see overflow_commit */
    state.shortage = free_bytes > short_bytes ? MEM_PLENTY : free_bytes > exhausted_bytes ? MEM_SHORT : MEM_EXHAUSTED;
    uint64_t next_bytes = state.shortage == MEM_PLENTY ? short_bytes : MIN(exhausted_bytes, free_bytes);
    state.credit_bytes = MAX((free_bytes - next_bytes) / 2, capacity / 128);
}

static enum mem_shortage overflow_check(size_t allocated_bytes, uint64_t expected_bytes)
{
    pthread_mutex_lock(&mutex);
    time_ns now = clock_now();
    if (state.unmeasured_bytes + allocated_bytes < state.credit_bytes && now < state.measure_at) {
        state.unmeasured_bytes += allocated_bytes;
    } else {
        state.measure_at = now + MEASURE_INTERVAL;
        overflow_measure(allocated_bytes);
        if (state.shortage != MEM_PLENTY && now >= state.release_at) {
            os_release_free_memory();
            state.release_at = now + MAX(TIME_NS_PER_S, RELEASE_TIME_SHARE * (clock_now() - now));
            overflow_measure(allocated_bytes);
        }
    }
    enum mem_shortage shortage = MAX(state.shortage, expected_bytes > state.bulk_bytes_max ? MEM_SHORT : MEM_PLENTY);
    pthread_mutex_unlock(&mutex);
    return shortage;
}

/* ---- the file ---- */

static bool overflow_fail(const char *problem)
{
    /* The process may be killed before os_overflow_status can log, and the logger might allocate. */
    static const char text[] =
        "coracle: memory is exhausted, and the disk can't take the overflow; add memory, or free disk space\n";
    if (state.shortage == MEM_EXHAUSTED && !state.has_warned)
        state.has_warned = write(STDERR_FILENO, text, sizeof text - 1) > 0;

    state.problem = problem;
    state.retry_at = clock_now() + RETRY_INTERVAL;
    return false;
}

static void overflow_discard(size_t offset, size_t size_bytes)
{
    /* If the file system can't punch holes, the file keeps its largest size. */
    fallocate(state.file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)offset, (off_t)size_bytes);
}

/* Once memory is exhausted, only this part of the log's reserve is kept. It is of no use to a process that is killed. */
#define LAST_RESERVE_DIVISOR 16u

/* The blocks are allocated beforehand, because a write to a mapping can't fail with ENOSPC. */
static bool overflow_commit(size_t offset, size_t size_bytes)
{
    if (clock_now() < state.retry_at) return false;
    struct statfs disk;
    bool has_size = fstatfs(state.file, &disk) == 0 && disk.f_blocks > 0;
    uint64_t reserve_bytes =
        state.config.disk_reserve_bytes / (state.shortage == MEM_EXHAUSTED ? LAST_RESERVE_DIVISOR : 1);
    if (has_size && state.config.strict_reserve_bytes != NULL)
        reserve_bytes = state.config.strict_reserve_bytes(disk.f_blocks * (uint64_t)disk.f_bsize);
    if (has_size && disk.f_bavail * (uint64_t)disk.f_bsize < reserve_bytes + size_bytes)
        return overflow_fail("the disk is nearly full");

    int error = posix_fallocate(state.file, (off_t)offset, (off_t)size_bytes);
    if (error != 0) {
        overflow_discard(offset, size_bytes);
        return overflow_fail(strerror(error));
    }
    state.problem = NULL;
    return true;
}

/* Creates a file without a name. */
static bool overflow_create_file(void)
{
    char path[PATH_MAX + sizeof "/.overflow-XXXXXX"];
    strcpy(path, state.directory);
    for (struct stat status; (stat(path, &status) != 0 || !S_ISDIR(status.st_mode)) && strcmp(path, ".") != 0;) {
        char *slash = strrchr(path, '/');
        strcpy(slash != NULL ? slash + (slash == path) : path, slash != NULL ? "" : ".");
    }
    if (os_disk_is_in_memory(path)) return overflow_fail("the directory is itself in memory");

    state.file = open(path, O_TMPFILE | O_RDWR | O_EXCL | O_CLOEXEC, 0600);
    if (state.file >= 0) return true;

    state.file = mkostemp(strcat(path, "/.overflow-XXXXXX"), O_CLOEXEC);
    if (state.file < 0) return overflow_fail(strerror(errno));
    unlink(path);
    return true;
}

static void overflow_on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    static const char text[] =
        "coracle: the disk has failed, or is full, while it holds data that doesn't fit into memory\n";
    uintptr_t address = (uintptr_t)info->si_addr;
    if (address >= port.begin && address < port.end) _exit(write(STDERR_FILENO, text, sizeof text - 1) != 0);
    raise(number);
}

static bool overflow_map_file(void)
{
    struct overflow_range range = {MAP_FAILED, 2 * RANGE_BYTES_MAX, overflow_commit, overflow_discard};
    while (range.begin == MAP_FAILED && (range.size_bytes /= 2) >= CAPACITY_BYTES_MIN)
        range.begin = mmap(NULL, range.size_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, state.file, 0);
    if (range.begin == MAP_FAILED) return overflow_fail(strerror(errno));
    state.heap = overflow_heap_new(&range);
    if (state.heap == NULL) {
        munmap(range.begin, range.size_bytes);
        return overflow_fail(strerror(ENOMEM));
    }

    /* Reading ahead would push out the few pages that fit. */
    madvise(range.begin, range.size_bytes, MADV_RANDOM);
    madvise(range.begin, range.size_bytes, MADV_DONTDUMP);
    port.begin = (uintptr_t)range.begin;
    port.end = port.begin + range.size_bytes;
    sigaction(SIGBUS, &(struct sigaction){.sa_sigaction = overflow_on_bus_error, .sa_flags = SA_SIGINFO | SA_RESETHAND},
              NULL);
    return true;
}

static bool overflow_open(void)
{
    if (clock_now() < state.retry_at || !overflow_create_file()) return false;
    /* Without this flag, btrfs needs new space whenever a page is rewritten. */
    int flags = FS_NOCOW_FL;
    struct statfs disk;
    if (fstatfs(state.file, &disk) == 0 && (uint32_t)disk.f_type == BTRFS_SUPER_MAGIC)
        ioctl(state.file, FS_IOC_SETFLAGS, &flags);
    if (overflow_map_file()) return true;
    close(state.file);
    return false;
}

/* ---- allocating ---- */

/* The kernel can evict only clean pages, and cgroup v1 doesn't slow down a process that dirties them faster than the
   disk takes them. Returns true if it is time to wait for the last writeback, and to start the next. */
static bool overflow_count_dirty(uint64_t dirtied_bytes)
{
    state.unwritten_bytes += dirtied_bytes;
    if (state.unwritten_bytes < MAX(WRITEBACK_BYTES, state.memory.free_bytes / 8)) return false;
    state.unwritten_bytes = 0;
    return true;
}

static void *overflow_alloc(size_t size_bytes)
{
    pthread_mutex_lock(&mutex);
    void *block = state.heap != NULL || overflow_open() ? overflow_heap_alloc(state.heap, size_bytes) : NULL;
    bool writes_back = block != NULL && overflow_count_dirty(size_bytes);
    pthread_mutex_unlock(&mutex);

    /* Only this thread waits. The descriptor never changes once there is a block. */
    if (writes_back) sync_file_range(state.file, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
    return block;
}

static void overflow_free(void *block)
{
    pthread_mutex_lock(&mutex);
    overflow_heap_free(state.heap, block);
    pthread_mutex_unlock(&mutex);
}

static size_t overflow_block_bytes(const void *block)
{
    pthread_mutex_lock(&mutex);
    size_t size_bytes = overflow_heap_block_bytes(state.heap, block);
    pthread_mutex_unlock(&mutex);
    return size_bytes;
}

static void overflow_read_ahead(const void *block, size_t size_bytes)
{
    size_t skipped_bytes = (uintptr_t)block % (size_t)getpagesize();
    madvise((void *)((uintptr_t)block - skipped_bytes), skipped_bytes + size_bytes, MADV_WILLNEED);
}

/* ---- public functions ---- */

void os_overflow_enable(const struct os_overflow_config *config)
{
    pthread_mutex_lock(&mutex);
    state.config = *config;
    const char *directory = config->directory != NULL ? config->directory : getenv("TMPDIR");
    snprintf(state.directory, sizeof state.directory, "%s", directory != NULL ? directory : "/var/tmp");
    if (port.check == NULL) {
        state.memory = (struct os_memory){.limit_bytes = os_memory_limit(), .free_bytes = os_memory_limit()};
        port = (struct mem_overflow){
            overflow_check, overflow_alloc, overflow_free, overflow_block_bytes, overflow_read_ahead, UINTPTR_MAX, 0};
        mem_set_overflow(&port);
    }
    pthread_mutex_unlock(&mutex);
}

struct os_overflow_status os_overflow_status(void)
{
    pthread_mutex_lock(&mutex);
    overflow_measure(0);
    struct os_memory memory = state.memory;
    uint64_t overflow_bytes = state.heap != NULL ? overflow_heap_used_bytes(state.heap) / MIB * MIB : 0;
    const char *problem = state.shortage != MEM_PLENTY ? state.problem : NULL;
    pthread_mutex_unlock(&mutex);

    if (problem != NULL && state.logged_problem == NULL) {
        logger_error(state.config.logger, "memory is short, and can't overflow to the disk; the process may be killed",
                     "directory=\"%s\" cause=\"%s\" remedy=\"give it more memory, or more disk space\"",
                     state.directory, problem);
    }
    if (overflow_bytes > 0 && !state.was_in_use) {
        logger_warn(state.config.logger, "memory is short; new data overflows to the disk, which is much slower",
                    "limit_bytes=%" PRIu64 " own_bytes=%" PRIu64 " free_bytes=%" PRIu64
                    " remedy=\"give it more memory, delete keys, or stop other processes\"",
                    memory.limit_bytes, memory.anonymous_bytes / MIB * MIB, memory.free_bytes / MIB * MIB);
    }
    if (overflow_bytes == 0 && state.was_in_use) logger_info(state.config.logger, "all data is in memory again", "");
    state.logged_problem = problem;
    state.was_in_use = overflow_bytes > 0;
    return (struct os_overflow_status){memory.limit_bytes, overflow_bytes};
}
