#include "backup/restore/drill_budget.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/vfs.h>

#include "backup/storage/free_space.h"
#include "os/disk.h"
#include "os/limits.h"
#include "replog/files/snapshot_format.h"

/* The drill's memory use is estimated as this multiple of the base backup's size. The keys alone take 1.0 to 1.3 times
   that size, measured with values of 16 bytes to 1 MB (memory_peak_bytes of `coracle archive check --restore --json`).
   The rest is for leases and replayed changes. */
#define MEMORY_FACTOR 2u
/* node_data_read's read-ahead buffer holds up to four snapshot chunks of the maximum size. The buffer grows by
   doubling, so the estimate counts it twice. */
#define READ_AHEAD_BYTES_MAX (4ull * SNAPSHOT_CHUNK_PAYLOAD_BYTES_MAX)
#define MEMORY_BASE_BYTES (64ull * 1000 * 1000)
/* The drill needs disk space for two copies of the data: the downloaded base backup, and the restored snapshot. */
#define DISK_FACTOR 2u
/* Keeps the arithmetic from overflowing if a corrupt archive names an absurd size. */
#define INPUT_BYTES_MAX (1ull << 56)

bool drill_resources_measure(const char *directory, struct drill_resources *out, char text[static ERROR_TEXT_BYTES])
{
    struct statfs disk;
    if (statfs(directory, &disk) != 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%.400s: %s; set TMPDIR to a directory for temporary files", directory,
                 strerror(errno));
        return false;
    }

    struct os_free_memory memory = os_free_memory();
    *out = (struct drill_resources){
        .machine = {memory.machine_bytes, memory.machine_free_bytes},
        .cgroup = {memory.cgroup_bytes, memory.cgroup_free_bytes},
        .process_free_bytes = memory.process_free_bytes,
        .directory = directory,
        .disk = {(uint64_t)disk.f_blocks * (uint64_t)disk.f_frsize, (uint64_t)disk.f_bavail * (uint64_t)disk.f_frsize},
        .is_disk_in_memory = os_disk_is_in_memory(directory),
    };
    if (disk.f_blocks == 0) out->disk = (struct drill_pool){OS_NO_LIMIT, OS_NO_LIMIT}; /* a ramfs reports no size */
    return true;
}

static uint64_t pool_reserve_bytes(struct drill_pool pool, uint64_t input_bytes)
{
    return MAX(free_space_reserve_bytes(pool.capacity_bytes), input_bytes);
}

static uint64_t pool_usable_bytes(struct drill_pool pool, uint64_t input_bytes)
{
    return pool.free_bytes - MIN(pool.free_bytes, pool_reserve_bytes(pool, input_bytes));
}

static bool pool_is_low(struct drill_pool pool)
{
    return pool.free_bytes < pool_reserve_bytes(pool, 0) / 2;
}

static uint64_t megabytes(uint64_t bytes)
{
    return bytes / 1000000 + (bytes % 1000000 != 0);
}

bool drill_budget_plan(const struct drill_resources *resources, uint64_t input_bytes, struct drill_budget *out,
                       char text[static ERROR_TEXT_BYTES])
{
    input_bytes = MIN(input_bytes, INPUT_BYTES_MAX);
    uint64_t heap_needed = MEMORY_BASE_BYTES + MEMORY_FACTOR * input_bytes + 2 * MIN(input_bytes, READ_AHEAD_BYTES_MAX);
    uint64_t disk_needed = DISK_FACTOR * input_bytes;
    uint64_t files_in_memory = resources->is_disk_in_memory ? disk_needed : 0;
    *out = (struct drill_budget){.memory_needed_bytes = heap_needed + files_in_memory};

    uint64_t of_machine = pool_usable_bytes(resources->machine, input_bytes);
    uint64_t of_cgroup = pool_usable_bytes(resources->cgroup, input_bytes);
    uint64_t memory_usable = MIN(of_machine, of_cgroup);
    if (out->memory_needed_bytes > memory_usable) {
        struct drill_pool pool = of_cgroup < of_machine ? resources->cgroup : resources->machine;
        snprintf(text, ERROR_TEXT_BYTES,
                 "not enough memory: the drill needs about %" PRIu64 " MB%s, and reserves %" PRIu64
                 " MB for a node, but %s has %" PRIu64 " MB available; run it on another host",
                 megabytes(out->memory_needed_bytes), files_in_memory > 0 ? " with its files in a tmpfs (TMPDIR)" : "",
                 megabytes(pool_reserve_bytes(pool, input_bytes)), of_cgroup < of_machine ? "its cgroup" : "the host",
                 megabytes(pool.free_bytes));
        return false;
    }
    if (heap_needed > resources->process_free_bytes) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "not enough memory: the drill needs about %" PRIu64 " MB, but ulimit -d or -v allows only %" PRIu64
                 " MB",
                 megabytes(heap_needed), megabytes(resources->process_free_bytes));
        return false;
    }

    out->heap_max_bytes = MIN(memory_usable - files_in_memory, resources->process_free_bytes);
    out->file_max_bytes = pool_usable_bytes(resources->disk, input_bytes);
    if (disk_needed <= out->file_max_bytes && out->file_max_bytes > 0) return true;
    snprintf(text, ERROR_TEXT_BYTES,
             "not enough disk space: the drill needs about %" PRIu64 " MB, and reserves %" PRIu64
             " MB for a node, but %.200s has %" PRIu64 " MB free; set TMPDIR to another directory",
             megabytes(disk_needed), megabytes(pool_reserve_bytes(resources->disk, input_bytes)), resources->directory,
             megabytes(resources->disk.free_bytes));
    return false;
}

const char *drill_resources_shortage(const struct drill_resources *resources)
{
    if (pool_is_low(resources->machine) || pool_is_low(resources->cgroup)) return "memory";
    return pool_is_low(resources->disk) ? "temporary disk space" : NULL;
}
