#include "test/sim/ports/sim_corruption.h"

#include "base/check.h"
#include "test/sim/ports/sim_inode.h"

static struct sim_inode *inode_at(const struct sim_disk *disk, const char *path)
{
    return sim_disk_find(disk, path);
}

uint64_t sim_corruption_sectors(const struct sim_disk *disk, const char *path)
{
    const struct sim_inode *inode = inode_at(disk, path);
    return inode == NULL ? 0 : (inode->size + SIM_SECTOR_BYTES - 1) / SIM_SECTOR_BYTES;
}

uint64_t sim_corruption_used_sectors(const struct sim_disk *disk, const char *path)
{
    const struct sim_inode *inode = inode_at(disk, path);
    uint64_t count = sim_corruption_sectors(disk, path);
    while (count > 0) {
        uint8_t content[SIM_SECTOR_BYTES];
        uint64_t page = (count - 1) / SIM_PAGE_SECTORS;
        if (page >= inode->page_count || inode->pages[page] == NULL) {
            count = page * SIM_PAGE_SECTORS;
            continue;
        }
        sim_inode_device_read(inode, count - 1, content);
        if (!sim_bytes_are_zero(content, sizeof content)) break;
        count--;
    }
    return count;
}

bool sim_corruption_read(const struct sim_disk *disk, const char *path, uint64_t sector, uint8_t *out)
{
    if (sector >= sim_corruption_sectors(disk, path)) return false;
    sim_inode_device_read(inode_at(disk, path), sector, out);
    return true;
}

bool sim_corruption_read_cached(const struct sim_disk *disk, const char *path, uint64_t sector, uint8_t *out)
{
    if (sector >= sim_corruption_sectors(disk, path)) return false;
    sim_inode_read(inode_at(disk, path), false, sector * SIM_SECTOR_BYTES, out, SIM_SECTOR_BYTES);
    return true;
}

void sim_corruption_write(struct sim_disk *disk, const char *path, uint64_t sector, const uint8_t *content, bool cached)
{
    CHECK(sector < sim_corruption_sectors(disk, path));
    uint8_t bytes[SIM_SECTOR_BYTES];
    struct sim_inode *inode = inode_at(disk, path);
    memcpy(bytes, content, sizeof bytes);
    /* Bytes beyond the end of the file must be zero: they would appear when the file grows. */
    uint64_t left = inode->size - sector * SIM_SECTOR_BYTES;
    if (left < sizeof bytes) memset(bytes + left, 0, sizeof bytes - (size_t)left);
    sim_inode_device_write(disk, inode, sector, bytes, cached);
}

void sim_corruption_make_unreadable(struct sim_disk *disk, const char *path, uint64_t sector)
{
    CHECK(sector < sim_corruption_sectors(disk, path));
    sim_inode_set_unreadable(inode_at(disk, path), sector);
}

bool sim_corruption_is_unreadable(const struct sim_disk *disk, const char *path, uint64_t sector)
{
    const struct sim_inode *inode = inode_at(disk, path);
    return inode != NULL && sim_inode_is_unreadable(inode, sector * SIM_SECTOR_BYTES, SIM_SECTOR_BYTES);
}

bool sim_corruption_is_unsynced(const struct sim_disk *disk, const char *path, uint64_t sector)
{
    const struct sim_inode *inode = inode_at(disk, path);
    return inode != NULL && sim_inode_is_dirty(inode, sector);
}

void sim_corruption_lose(struct sim_disk *disk, const char *path, uint64_t sector)
{
    sim_inode_lose(inode_at(disk, path), sector);
}
