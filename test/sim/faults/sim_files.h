/*
 * sim_files.h - reads a node's files from the device, and tells what corrupting one of their sectors would do.
 *
 * The fault budget decides by this. Rule numbers are those of sim_fault_budget.h.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_FILES_H
#define CORACLE_SIM_FAULTS_SIM_FILES_H

#include "replog/files/raft_state.h"
#include "test/sim/ports/sim_disk.h"

#define SIM_LOG_DIRECTORY "/data/log/"
#define SIM_STATE_FILE "/data/state"
#define SIM_SLOT_SECTORS (SLOT_BYTES / SIM_SECTOR_BYTES)

struct sim_location {
    char path[SIM_PATH_BYTES];
    uint64_t sector;
};

enum sim_file_kind { SIM_FILE_OTHER, SIM_FILE_LOG, SIM_FILE_SLOTS, SIM_FILE_SNAPSHOT };

enum sim_file_kind sim_files_kind(const char *path);
/* Returns false if the raft state is missing or corrupt. */
bool sim_files_read_state(const struct sim_disk *disk, struct raft_state *out);
/* Returns true if the files were copied from a member that hadn't stopped cleanly, and no node has started on them. */
bool sim_files_are_unused_live_copy(const struct sim_disk *disk);
/* Returns the generation of a slot, or 0 if the slot is corrupt. */
uint64_t sim_files_slot_generation(const struct sim_disk *disk, const char *path, unsigned slot);
/* Returns true if the next start needs this segment or snapshot, but it doesn't exist. A start needs each file that the
   metadata lists, except for the segments that the snapshot covers. */
bool sim_files_is_missing(const struct sim_disk *disk, const char *path);
/* Returns true if the file is a spare: the log's metadata doesn't list it yet, and it has no header. */
bool sim_files_is_spare(const struct sim_disk *disk, const char *path);
/* Returns true if the file is a WAL segment, and neither retired nor a spare. */
bool sim_files_segment_is_in_use(const struct sim_disk *disk, const char *path);

/* Returns true if the sector is in a WAL segment that recovery skips, so that only lagging peers need it. */
bool sim_files_sector_is_covered(const struct sim_disk *disk, const struct sim_location *location);
/* Rule 2: returns true if recovery could tell a sector with this content from a torn write. */
bool sim_files_leaves_evidence(const struct sim_disk *disk, const struct sim_location *location,
                               const uint8_t *content);
/* Rule 3: returns false if the sector is in a slot that must not be corrupted or replaced by an older one. */
bool sim_files_other_slot_suffices(struct sim_disk *disk, const struct sim_location *location);

#endif
