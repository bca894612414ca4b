/*
 * sim_inode.h - the contents of one simulated file: what the cache holds, what the device holds, and how the two may
 * differ.
 *
 * A page of the cache has a shadow if the device differs from it, or may differ. A sector of such a page is *dirty* if
 * the next sync writes it. The sector is *forgotten* if the cache and the device differ and only a new write can change
 * that. A failed sync, a lost write, and corruption under a cached page all leave forgotten sectors.
 *
 * For sim_disk.c and sim_corruption.c. For the disk as a whole, see sim_disk.h.
 */
#ifndef CORACLE_SIM_PORTS_SIM_INODE_H
#define CORACLE_SIM_PORTS_SIM_INODE_H

#include "test/sim/ports/sim_disk.h"

/* 4096 bytes of the cache. A missing page is all zero, in the cache and on the device. */
struct sim_page {
    uint8_t data[SIM_PAGE_BYTES];
    struct sim_shadow *shadow; /* NULL if the device holds the same */
    struct sim_page *next_free;
};

/* The device's bytes of a page where the cache differs, or may differ. */
struct sim_shadow {
    struct sim_page *durable;     /* the device's data; NULL if all zero */
    struct sim_version *versions; /* newest first */
    uint64_t page_number;
    uint8_t dirty;                  /* bit mask of sectors that the next sync writes */
    uint8_t forgotten;              /* bit mask of sectors that differ on the device, which no sync will change */
    bool uncached;                  /* the last write to the page bypassed the cache */
    LIST_ENTRY(sim_shadow) in_list; /* in inode->shadows, or in disk->free_shadows */
};

/* An unsynced content of a sector that was overwritten in the cache. */
struct sim_version {
    uint8_t data[SIM_SECTOR_BYTES];
    uint32_t sector;
    struct sim_version *next;
};

struct sim_inode {
    struct sim_page **pages;
    uint64_t page_count;
    uint64_t size, durable_size;
    LIST_HEAD(, sim_shadow) shadows;
    uint64_t *unreadable; /* sectors that can't be read until they are written */
    uint32_t unreadable_count, unreadable_capacity;
    uint32_t references; /* from names, durable names, open files and changes */
    uint32_t links;      /* from names and open files; a file with links takes up space */
    uint64_t identity;   /* unique over all disks */
    LIST_ENTRY(sim_inode) in_disk;
};

/* Returns the page's SIM_PAGE_BYTES bytes on the device. */
const uint8_t *sim_page_durable(const struct sim_page *page);

bool sim_bytes_are_zero(const uint8_t *data, size_t size);

struct sim_inode *sim_inode_new(struct sim_disk *disk);
void sim_inode_ref(struct sim_inode *inode, bool link);
/* Drops a reference. Frees the inode with the last one. */
void sim_inode_unref(struct sim_disk *disk, struct sim_inode *inode, bool link);

/* Writes bytes to the cache, or zeros if `data` is NULL. The caller updates the size of the file. */
void sim_inode_write(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, const uint8_t *data,
                     uint64_t size);
/* Reads from the cache. If `uncached` is set, forgotten sectors are read from the device instead. The range must be
   within the size of the file. */
void sim_inode_read(const struct sim_inode *inode, bool uncached, uint64_t offset, uint8_t *data, size_t size);
/* Syncs [offset, end). If `failed` is set, each sector is written or forgotten by chance. */
void sim_inode_sync(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end, bool failed);
/* Evicts forgotten sectors from the cache, as an uncached write does. The cache then matches the device. */
void sim_inode_drop_forgotten(struct sim_inode *inode, uint64_t offset, uint64_t size);
/* Records that the pages of this range were just written with DISK_UNCACHED. */
void sim_inode_mark_uncached(struct sim_inode *inode, uint64_t offset, uint64_t size);
/* Like sim_inode_drop_forgotten, but only for pages that were written with DISK_UNCACHED. */
void sim_inode_drop_uncached(struct sim_inode *inode, uint64_t offset, uint64_t size);
/* Simulates a power loss. `survival` is the chance, per mille, that an unsynced sector survives. */
void sim_inode_power_loss(struct sim_disk *disk, struct sim_inode *inode, unsigned survival);

/* Returns true if a part of the range can't be read. */
bool sim_inode_is_unreadable(const struct sim_inode *inode, uint64_t offset, uint64_t size);
void sim_inode_set_unreadable(struct sim_inode *inode, uint64_t sector);

/* Reads SIM_SECTOR_BYTES from the device, synced or not. */
void sim_inode_device_read(const struct sim_inode *inode, uint64_t sector, uint8_t *out);
/* Overwrites a sector on the device, bypassing the file system. If `cached` is set, a clean cached page keeps the old
   content. */
void sim_inode_device_write(struct sim_disk *disk, struct sim_inode *inode, uint64_t sector, const uint8_t *content,
                            bool cached);
bool sim_inode_is_dirty(const struct sim_inode *inode, uint64_t sector);
/* Loses the write of this dirty sector: the next sync returns success without writing it. */
void sim_inode_lose(struct sim_inode *inode, uint64_t sector);

#endif
