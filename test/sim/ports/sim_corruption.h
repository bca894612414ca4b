/*
 * sim_corruption.h - corrupts device sectors below the file system: bit rot, misdirected and lost writes, and
 * unreadable sectors.
 *
 * Files are identified by their current paths. Corruption affects the device, so the page cache may show the old
 * content until a power loss or an uncached read. sim_fault_budget.h decides whether corruption is allowed.
 */
#ifndef CORACLE_SIM_PORTS_SIM_CORRUPTION_H
#define CORACLE_SIM_PORTS_SIM_CORRUPTION_H

#include "test/sim/ports/sim_disk.h"

/* Returns the number of sectors that the file has, including a partial one, or 0 if there is no such file. */
uint64_t sim_corruption_sectors(const struct sim_disk *disk, const char *path);
/* Returns the number of sectors up to the last one that isn't all zero on the device. */
uint64_t sim_corruption_used_sectors(const struct sim_disk *disk, const char *path);
/* Reads SIM_SECTOR_BYTES from the device. Returns false if there is no such sector. */
bool sim_corruption_read(const struct sim_disk *disk, const char *path, uint64_t sector, uint8_t *out);
/* Reads the sector from the cache. */
bool sim_corruption_read_cached(const struct sim_disk *disk, const char *path, uint64_t sector, uint8_t *out);
/* Overwrites the sector on the device. If `cached` is set, the cache still shows the old bytes. */
void sim_corruption_write(struct sim_disk *disk, const char *path, uint64_t sector, const uint8_t *content,
                          bool cached);
/* Makes all reads of the sector fail until it is written. */
void sim_corruption_make_unreadable(struct sim_disk *disk, const char *path, uint64_t sector);
bool sim_corruption_is_unreadable(const struct sim_disk *disk, const char *path, uint64_t sector);
/* Returns true if a later sync will write the sector. */
bool sim_corruption_is_unsynced(const struct sim_disk *disk, const char *path, uint64_t sector);
/* Makes the next sync skip this sector but return success: the device keeps its old content. The sector must be
   unsynced. */
void sim_corruption_lose(struct sim_disk *disk, const char *path, uint64_t sector);

#endif
