/*
 * membership_quarantine.c - sets aside the snapshots that a node had before it entered its cluster.
 */
#include "base/mem.h"
#include "replog/files/disk_tools.h"
#include "replog/files/snapshot_format.h"
#include "replog/join/membership.h"
#include "replog/join/membership_internal.h"

struct leftover_snapshots {
    char **paths;
    size_t count, capacity;
    const char *directory;
};

static void collect_leftover_snapshot(void *user, const char *name)
{
    struct leftover_snapshots *found = user;
    uint64_t epoch;
    if (!snapshot_name_parse(name, &epoch) && strcmp(name, "metadata") != 0) return;
    MEM_APPEND(found->paths, found->count, found->capacity, path_join(found->directory, name));
}

/*
 * A node that enters a cluster starts a new log, and must not build it on a snapshot that it had before. That snapshot
 * may be from the other side of a fork, which has the same cluster ID. The node would then serve the other side's data,
 * and confirm all entries up to the snapshot's index without having them.
 */
enum error membership_quarantine_leftover_snapshots(const struct membership *membership,
                                                    char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = membership->ports->disk;
    struct leftover_snapshots found = {.directory = membership->config->snapshot_directory};
    enum error error = disk_list(disk, found.directory, collect_leftover_snapshot, &found);
    for (size_t i = 0; i < found.count; i++) {
        char *quarantined = NULL;
        if (error == ERR_OK) error = disk_quarantine(disk, found.paths[i], "incomplete", &quarantined);
        if (error == ERR_OK) {
            logger_warn(membership->ports->logger,
                        "quarantined a snapshot file from before this node lost its identity", "file=%s", quarantined);
        }
        mem_free(quarantined);
        mem_free(found.paths[i]);
    }
    mem_free(found.paths);

    if (error == ERR_OK) error = disk_sync_directory(disk, found.directory);
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", disk->error_text);
}
