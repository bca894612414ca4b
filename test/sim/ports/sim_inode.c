#include "test/sim/ports/sim_inode.h"

#include "base/check.h"
#include "base/mem.h"

/* How many older unsynced contents are remembered for one sector. */
#define VERSIONS_PER_SECTOR_MAX 4u

/* ---- pages ---- */

/* Returns a page. The caller must set its content. */
static struct sim_page *page_new(struct sim_disk *disk)
{
    struct sim_page *page = disk->free_pages;
    if (page != NULL) {
        disk->free_pages = page->next_free;
    } else {
        page = mem_alloc(sizeof *page);
    }
    page->shadow = NULL;
    return page;
}

static void page_free(struct sim_disk *disk, struct sim_page *page)
{
    if (page == NULL) return;
    page->next_free = disk->free_pages;
    disk->free_pages = page;
}

static void versions_free(struct sim_disk *disk, struct sim_shadow *shadow)
{
    while (shadow->versions != NULL) {
        struct sim_version *version = shadow->versions;
        shadow->versions = version->next;
        version->next = disk->free_versions;
        disk->free_versions = version;
    }
}

static void shadow_free(struct sim_disk *disk, struct sim_shadow *shadow)
{
    versions_free(disk, shadow);
    page_free(disk, shadow->durable);
    LIST_INSERT_HEAD(&disk->free_shadows, shadow, in_list);
}

const uint8_t *sim_page_durable(const struct sim_page *page)
{
    static const uint8_t zeros[SIM_PAGE_BYTES];
    if (page->shadow == NULL) return page->data;
    return page->shadow->durable == NULL ? zeros : page->shadow->durable->data;
}

/* Returns the same bytes for writing. The page must have a shadow. */
static uint8_t *durable_of(struct sim_disk *disk, struct sim_shadow *shadow)
{
    if (shadow->durable == NULL) {
        shadow->durable = page_new(disk);
        memset(shadow->durable->data, 0, SIM_PAGE_BYTES);
    }
    return shadow->durable->data;
}

/* Gives the page a shadow: the old content stays on the device, and `page` replaces it in the cache. */
static void shadow_new(struct sim_disk *disk, struct sim_inode *inode, uint64_t number, struct sim_page *page)
{
    struct sim_shadow *shadow = LIST_FIRST(&disk->free_shadows);
    if (shadow != NULL) {
        LIST_REMOVE(shadow, in_list);
    } else {
        shadow = mem_alloc(sizeof *shadow);
    }
    *shadow = (struct sim_shadow){.durable = inode->pages[number], .page_number = number};
    LIST_INSERT_HEAD(&inode->shadows, shadow, in_list);
    page->shadow = shadow;
    inode->pages[number] = page;
}

static void remember_version(struct sim_disk *disk, struct sim_shadow *shadow, const struct sim_page *page,
                             uint32_t sector)
{
    uint32_t count = 0;
    for (const struct sim_version *version = shadow->versions; version != NULL; version = version->next) {
        if (version->sector == sector) count++;
    }
    if (count >= VERSIONS_PER_SECTOR_MAX) return;
    struct sim_version *version = disk->free_versions;
    if (version != NULL) {
        disk->free_versions = version->next;
    } else {
        version = mem_alloc(sizeof *version);
    }
    memcpy(version->data, page->data + sector * SIM_SECTOR_BYTES, SIM_SECTOR_BYTES);
    version->sector = sector;
    version->next = shadow->versions;
    shadow->versions = version;
}

/* Returns a page with a shadow, and creates both if necessary. If `whole` is set, the caller will overwrite all of its
   content. */
static struct sim_page *page_at(struct sim_disk *disk, struct sim_inode *inode, uint64_t number, bool whole)
{
    if (number >= inode->page_count) {
        uint64_t count = inode->page_count * 2 > number + 1 ? inode->page_count * 2 : number + 1;
        inode->pages = mem_realloc(inode->pages, count * sizeof *inode->pages);
        memset(inode->pages + inode->page_count, 0, (count - inode->page_count) * sizeof *inode->pages);
        inode->page_count = count;
    }
    const struct sim_page *old = inode->pages[number];
    if (old != NULL && old->shadow != NULL) return inode->pages[number];
    struct sim_page *page = page_new(disk);
    if (!whole && old != NULL) memcpy(page->data, old->data, SIM_PAGE_BYTES);
    if (!whole && old == NULL) memset(page->data, 0, SIM_PAGE_BYTES);
    shadow_new(disk, inode, number, page);
    return page;
}

bool sim_bytes_are_zero(const uint8_t *data, size_t size)
{
    return size == 0 || (data[0] == 0 && memcmp(data, data + 1, size - 1) == 0);
}

/* Makes the sectors readable again, because they were written. */
static void clear_unreadable(struct sim_inode *inode, uint64_t offset, uint64_t size)
{
    for (uint32_t i = 0; i < inode->unreadable_count;) {
        uint64_t begin = inode->unreadable[i] * SIM_SECTOR_BYTES;
        if (begin + SIM_SECTOR_BYTES <= offset || begin >= offset + size) {
            i++;
        } else {
            inode->unreadable[i] = inode->unreadable[--inode->unreadable_count];
        }
    }
}

/* Writes bytes to the cache, within one page. Writes zeros if `data` is NULL. */
static void page_write(struct sim_disk *disk, struct sim_inode *inode, uint64_t number, size_t offset,
                       const uint8_t *data, size_t size)
{
    bool zero = data == NULL || sim_bytes_are_zero(data, size);
    if (zero && (number >= inode->page_count || inode->pages[number] == NULL)) {
        clear_unreadable(inode, number * SIM_PAGE_BYTES + offset, size);
        return; /* a missing page is zero, on the device too */
    }
    struct sim_page *page = page_at(disk, inode, number, size == SIM_PAGE_BYTES);
    struct sim_shadow *shadow = page->shadow;
    shadow->uncached = false;
    uint32_t last = (uint32_t)((offset + size - 1) / SIM_SECTOR_BYTES);
    for (uint32_t sector = (uint32_t)(offset / SIM_SECTOR_BYTES); sector <= last; sector++) {
        if (shadow->dirty & 1u << sector) remember_version(disk, shadow, page, sector);
        shadow->dirty |= (uint8_t)(1u << sector);
        shadow->forgotten &= (uint8_t) ~(1u << sector);
    }
    if (data == NULL) {
        memset(page->data + offset, 0, size);
    } else {
        memcpy(page->data + offset, data, size);
    }
}

void sim_inode_write(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, const uint8_t *data,
                     uint64_t size)
{
    uint64_t at = 0;
    while (at < size) {
        size_t in_page = (size_t)((offset + at) % SIM_PAGE_BYTES);
        size_t part = SIM_PAGE_BYTES - in_page < size - at ? SIM_PAGE_BYTES - in_page : (size_t)(size - at);
        page_write(disk, inode, (offset + at) / SIM_PAGE_BYTES, in_page, data == NULL ? NULL : data + at, part);
        at += part;
    }
}

void sim_inode_sync(struct sim_disk *disk, struct sim_inode *inode, uint64_t offset, uint64_t end, bool failed)
{
    for (struct sim_shadow *shadow = LIST_FIRST(&inode->shadows), *next; shadow != NULL; shadow = next) {
        next = LIST_NEXT(shadow, in_list);
        uint64_t begin = shadow->page_number * SIM_PAGE_BYTES;
        if (begin + SIM_PAGE_BYTES <= offset || begin >= end) continue;
        struct sim_page *page = inode->pages[shadow->page_number];
        uint8_t settled = shadow->dirty;
        for (uint32_t sector = 0; failed && sector < SIM_PAGE_SECTORS; sector++) {
            uint8_t bit = (uint8_t)(1u << sector);
            if ((shadow->dirty & bit) && random_chance(&disk->random, 500)) settled &= (uint8_t)~bit;
        }
        shadow->forgotten |= shadow->dirty & (uint8_t)~settled;
        for (uint32_t sector = 0; settled != 0 && sector < SIM_PAGE_SECTORS; sector++) {
            if (!(settled & 1u << sector)) continue;
            size_t within = (size_t)sector * SIM_SECTOR_BYTES;
            if (shadow->forgotten != 0)
                memcpy(durable_of(disk, shadow) + within, page->data + within, SIM_SECTOR_BYTES);
            clear_unreadable(inode, begin + within, SIM_SECTOR_BYTES);
        }
        shadow->dirty = 0;
        versions_free(disk, shadow);
        if (shadow->forgotten == 0) {
            page->shadow = NULL;
            LIST_REMOVE(shadow, in_list);
            shadow_free(disk, shadow);
        }
    }
    if (failed && !random_chance(&disk->random, 500)) return;
    if (end >= inode->size) {
        inode->durable_size = inode->size;
    } else if (end > inode->durable_size) {
        inode->durable_size = end;
    }
}

static bool overlaps(const struct sim_shadow *shadow, uint64_t offset, uint64_t size)
{
    uint64_t begin = shadow->page_number * SIM_PAGE_BYTES;
    return begin + SIM_PAGE_BYTES > offset && begin < offset + size;
}

static void drop_forgotten(struct sim_inode *inode, struct sim_shadow *shadow)
{
    struct sim_page *page = inode->pages[shadow->page_number];
    for (uint32_t sector = 0; sector < SIM_PAGE_SECTORS; sector++) {
        if (!(shadow->forgotten & 1u << sector)) continue;
        size_t at = (size_t)sector * SIM_SECTOR_BYTES;
        memcpy(page->data + at, sim_page_durable(page) + at, SIM_SECTOR_BYTES);
    }
    shadow->forgotten = 0; /* the same as on the device now; the next sync frees the shadow */
}

void sim_inode_drop_forgotten(struct sim_inode *inode, uint64_t offset, uint64_t size)
{
    struct sim_shadow *shadow;
    LIST_FOREACH (shadow, &inode->shadows, in_list) {
        if (shadow->forgotten != 0 && overlaps(shadow, offset, size)) drop_forgotten(inode, shadow);
    }
}

void sim_inode_mark_uncached(struct sim_inode *inode, uint64_t offset, uint64_t size)
{
    for (uint64_t number = offset / SIM_PAGE_BYTES; number * SIM_PAGE_BYTES < offset + size; number++) {
        struct sim_page *page = number < inode->page_count ? inode->pages[number] : NULL;
        if (page != NULL && page->shadow != NULL) page->shadow->uncached = true;
    }
}

void sim_inode_drop_uncached(struct sim_inode *inode, uint64_t offset, uint64_t size)
{
    struct sim_shadow *shadow;
    LIST_FOREACH (shadow, &inode->shadows, in_list) {
        if (shadow->forgotten != 0 && shadow->uncached && overlaps(shadow, offset, size)) drop_forgotten(inode, shadow);
    }
}

/* ---- inodes ---- */

struct sim_inode *sim_inode_new(struct sim_disk *disk)
{
    struct sim_inode *inode = mem_alloc_zero(sizeof *inode);
    inode->identity = (uint64_t)(disk->node + 1) << 40 | ++disk->inode_count;
    LIST_INSERT_HEAD(&disk->inodes, inode, in_disk);
    return inode;
}

void sim_inode_ref(struct sim_inode *inode, bool link)
{
    inode->references++;
    if (link) inode->links++;
}

void sim_inode_unref(struct sim_disk *disk, struct sim_inode *inode, bool link)
{
    CHECK(inode->references > 0 && (!link || inode->links > 0));
    if (link) inode->links--;
    if (--inode->references > 0) return;
    for (uint64_t i = 0; i < inode->page_count; i++) {
        if (inode->pages[i] != NULL) page_free(disk, inode->pages[i]);
    }
    while (!LIST_EMPTY(&inode->shadows)) {
        struct sim_shadow *shadow = LIST_FIRST(&inode->shadows);
        LIST_REMOVE(shadow, in_list);
        shadow_free(disk, shadow);
    }
    mem_free(inode->pages);
    mem_free(inode->unreadable);
    LIST_REMOVE(inode, in_disk);
    mem_free(inode);
}

void sim_inode_power_loss(struct sim_disk *disk, struct sim_inode *inode, unsigned survival)
{
    struct sim_disk_counters *counters = &disk->counters;
    while (!LIST_EMPTY(&inode->shadows)) {
        struct sim_shadow *shadow = LIST_FIRST(&inode->shadows);
        LIST_REMOVE(shadow, in_list);
        struct sim_page *page = inode->pages[shadow->page_number];
        for (uint32_t sector = 0; sector < SIM_PAGE_SECTORS; sector++) {
            uint8_t *cached = page->data + sector * SIM_SECTOR_BYTES;
            const uint8_t *durable = sim_page_durable(page) + sector * SIM_SECTOR_BYTES;
            if (!((shadow->dirty | shadow->forgotten) & 1u << sector)) continue;
            bool kept = (shadow->dirty & 1u << sector) && random_chance(&disk->random, survival);
            if (kept && !random_chance(&disk->random, 20)) {
                counters->sectors_kept++;
                continue;
            }
            if (kept) { /* torn: the device was writing this sector */
                size_t cut = (size_t)random_below(&disk->random, SIM_SECTOR_BYTES);
                memcpy(cached + cut, durable + cut, SIM_SECTOR_BYTES - cut);
                counters->sectors_cut++;
                continue;
            }
            const struct sim_version *older = NULL;
            for (const struct sim_version *version = shadow->versions; version != NULL; version = version->next) {
                if (version->sector == sector && random_chance(&disk->random, 400)) older = version;
            }
            memcpy(cached, older == NULL ? durable : older->data, SIM_SECTOR_BYTES);
            if (older == NULL) {
                counters->sectors_lost++;
            } else {
                counters->sectors_older++;
            }
        }
        page->shadow = NULL;
        shadow_free(disk, shadow);
    }
    if (inode->size != inode->durable_size) {
        uint64_t low = inode->size < inode->durable_size ? inode->size : inode->durable_size;
        uint64_t high = inode->size < inode->durable_size ? inode->durable_size : inode->size;
        uint64_t size = inode->size;
        if (!random_chance(&disk->random, survival)) {
            size = random_chance(&disk->random, 700) ? inode->durable_size : random_between(&disk->random, low, high);
            counters->sizes_lost++;
        }
        inode->size = size;
        inode->durable_size = size;
        for (uint64_t number = size / SIM_PAGE_BYTES; number < inode->page_count; number++) {
            struct sim_page *page = inode->pages[number];
            if (page == NULL) continue;
            size_t begin = number == size / SIM_PAGE_BYTES ? (size_t)(size % SIM_PAGE_BYTES) : 0;
            memset(page->data + begin, 0, SIM_PAGE_BYTES - begin);
        }
    }
}

/* ---- reading ---- */

void sim_inode_read(const struct sim_inode *inode, bool uncached, uint64_t offset, uint8_t *data, size_t size)
{
    size_t at = 0;
    while (at < size) {
        uint64_t number = (offset + at) / SIM_PAGE_BYTES;
        size_t in_page = (size_t)((offset + at) % SIM_PAGE_BYTES);
        size_t part = SIM_PAGE_BYTES - in_page < size - at ? SIM_PAGE_BYTES - in_page : size - at;
        const struct sim_page *page = number < inode->page_count ? inode->pages[number] : NULL;
        if (page == NULL) {
            memset(data + at, 0, part);
        } else {
            memcpy(data + at, page->data + in_page, part);
        }
        const struct sim_shadow *shadow = page == NULL ? NULL : page->shadow;
        for (uint32_t sector = 0; uncached && shadow != NULL && sector < SIM_PAGE_SECTORS; sector++) {
            size_t begin = (size_t)sector * SIM_SECTOR_BYTES;
            if (!(shadow->forgotten & 1u << sector) || begin >= part) continue; /* in_page is 0 here */
            size_t bytes = SIM_SECTOR_BYTES < part - begin ? SIM_SECTOR_BYTES : part - begin;
            memcpy(data + at + begin, sim_page_durable(page) + begin, bytes);
        }
        at += part;
    }
}

bool sim_inode_is_unreadable(const struct sim_inode *inode, uint64_t offset, uint64_t size)
{
    for (uint32_t i = 0; i < inode->unreadable_count; i++) {
        uint64_t begin = inode->unreadable[i] * SIM_SECTOR_BYTES;
        bool within = begin + SIM_SECTOR_BYTES > offset && begin < offset + size;
        if (within && !sim_inode_is_dirty(inode, inode->unreadable[i])) return true;
    }
    return false;
}

void sim_inode_set_unreadable(struct sim_inode *inode, uint64_t sector)
{
    MEM_GROW(inode->unreadable, inode->unreadable_count, inode->unreadable_capacity);
    inode->unreadable[inode->unreadable_count++] = sector;
}

/* ---- device access that bypasses the file system ---- */

static struct sim_page *page_of(const struct sim_inode *inode, uint64_t sector)
{
    uint64_t number = sector / SIM_PAGE_SECTORS;
    return number < inode->page_count ? inode->pages[number] : NULL;
}

void sim_inode_device_read(const struct sim_inode *inode, uint64_t sector, uint8_t *out)
{
    const struct sim_page *page = page_of(inode, sector);
    size_t offset = (size_t)(sector % SIM_PAGE_SECTORS) * SIM_SECTOR_BYTES;
    if (page == NULL) {
        memset(out, 0, SIM_SECTOR_BYTES);
    } else {
        memcpy(out, sim_page_durable(page) + offset, SIM_SECTOR_BYTES);
    }
}

void sim_inode_device_write(struct sim_disk *disk, struct sim_inode *inode, uint64_t sector, const uint8_t *content,
                            bool cached)
{
    uint64_t number = sector / SIM_PAGE_SECTORS;
    size_t offset = (size_t)(sector % SIM_PAGE_SECTORS) * SIM_SECTOR_BYTES;
    uint8_t bit = (uint8_t)(1u << sector % SIM_PAGE_SECTORS);
    struct sim_page *page = page_at(disk, inode, number, false);
    struct sim_shadow *shadow = page->shadow;
    memcpy(durable_of(disk, shadow) + offset, content, SIM_SECTOR_BYTES);
    if (!(shadow->dirty & bit)) {
        shadow->forgotten |= bit;
        if (!cached) {
            memcpy(page->data + offset, content, SIM_SECTOR_BYTES);
            shadow->forgotten &= (uint8_t)~bit;
        }
    }
    if ((shadow->dirty | shadow->forgotten) != 0) return;
    LIST_REMOVE(shadow, in_list);
    page->shadow = NULL;
    shadow_free(disk, shadow);
}

bool sim_inode_is_dirty(const struct sim_inode *inode, uint64_t sector)
{
    const struct sim_page *page = page_of(inode, sector);
    return page != NULL && page->shadow != NULL && (page->shadow->dirty & 1u << sector % SIM_PAGE_SECTORS);
}

void sim_inode_lose(struct sim_inode *inode, uint64_t sector)
{
    CHECK(sim_inode_is_dirty(inode, sector));
    struct sim_shadow *shadow = page_of(inode, sector)->shadow;
    uint8_t bit = (uint8_t)(1u << sector % SIM_PAGE_SECTORS);
    shadow->dirty &= (uint8_t)~bit;
    shadow->forgotten |= bit;
}
