/*
 * drill_budget.h - how much memory and temporary space a restore drill needs, and how much it may take from a machine
 * on which a node may run.
 *
 * The drill can't see the nodes of its machine, nor where their data are. So it always leaves a reserve in memory and on
 * the temporary directory's file system: an eighth of the capacity, up to DRILL_RESERVE_BYTES_MAX, but at least the size
 * of the data, which a node needs to receive or write a snapshot.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_BUDGET_H
#define CORACLE_BACKUP_RESTORE_DRILL_BUDGET_H

#include "base/error.h"
#include "port/disk.h"

#define DRILL_RESERVE_BYTES_MAX (1000ull * 1000 * 1000)

/* Both numbers are OS_NO_LIMIT if there is no limit. */
struct drill_pool {
    uint64_t capacity_bytes, free_bytes;
};

struct drill_resources {
    struct drill_pool machine, cgroup; /* memory; reclaimable page cache counts as free */
    uint64_t process_free_bytes;       /* until RLIMIT_DATA or RLIMIT_AS is reached */
    const char *directory;             /* for temporary files; borrowed */
    struct drill_pool disk;            /* its file system */
    bool is_disk_in_memory;            /* that is a tmpfs */
};

struct drill_budget {
    uint64_t memory_needed_bytes; /* an estimate */
    uint64_t heap_max_bytes;      /* what the process may allocate beyond what it has now */
    uint64_t file_max_bytes;
};

/* Returns false with `text` if the directory can't be examined. */
bool drill_resources_measure(const char *directory, struct drill_resources *out, char text[static ERROR_TEXT_BYTES]);

/* `input_bytes` is archive_state_input_bytes. Returns false with `text` if the drill doesn't fit; memory_needed_bytes is
   set in both cases. Deterministic. */
bool drill_budget_plan(const struct drill_resources *resources, uint64_t input_bytes, struct drill_budget *out,
                       char text[static ERROR_TEXT_BYTES]);

/* Returns "memory" or "temporary disk space" if half of its reserve is gone, whoever took it. Then a running drill must
   stop. Otherwise returns NULL. Deterministic. */
const char *drill_resources_shortage(const struct drill_resources *resources);

#endif
