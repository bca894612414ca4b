/*
 * drill_budget.h - how much memory and temporary space a restore drill needs, and how much it may use on a host that
 * may also run a node.
 *
 * The drill doesn't know whether nodes run on its host, or where their data is. So it always leaves a reserve of memory
 * and of space in the temporary directory. The reserve is that of storage/free_space.h, but never less than the size of
 * the data, because a node needs that much to receive or write a snapshot.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_BUDGET_H
#define CORACLE_BACKUP_RESTORE_DRILL_BUDGET_H

#include "base/error.h"
#include "port/disk.h"

/* An amount of memory or disk space. Both fields are OS_NO_LIMIT if it is unlimited. */
struct drill_pool {
    uint64_t capacity_bytes, free_bytes;
};

struct drill_resources {
    struct drill_pool machine, cgroup; /* memory; reclaimable page cache counts as free */
    uint64_t process_free_bytes; /* how much the process may allocate before it reaches RLIMIT_DATA or RLIMIT_AS */
    const char *directory;       /* for temporary files; borrowed */
    struct drill_pool disk;      /* the file system of `directory` */
    bool is_disk_in_memory;      /* that file system is a tmpfs or ramfs */
};

struct drill_budget {
    uint64_t memory_needed_bytes; /* an estimate */
    uint64_t heap_max_bytes;      /* how much more the process may allocate */
    uint64_t file_max_bytes;
};

/* Returns false, with a message in `text`, if statfs fails on the directory. */
bool drill_resources_measure(const char *directory, struct drill_resources *out, char text[static ERROR_TEXT_BYTES]);

/* Computes the budget for a state of `input_bytes` (archive_state_input_bytes). Returns false, with a message in
   `text`, if resources are insufficient. Sets memory_needed_bytes in both cases. Deterministic. */
bool drill_budget_plan(const struct drill_resources *resources, uint64_t input_bytes, struct drill_budget *out,
                       char text[static ERROR_TEXT_BYTES]);

/* Returns "memory" or "temporary disk space" if the free amount of that resource is below half of the reserve left
   for nodes. A running drill must then stop, even if it didn't cause the shortage. Otherwise returns NULL.
   Deterministic. */
const char *drill_resources_shortage(const struct drill_resources *resources);

#endif
