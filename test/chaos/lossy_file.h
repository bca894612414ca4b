/*
 * lossy_file.h - the contents of one file of lossyfs: its durable part, and the part that a power loss removes.
 *
 * Durable data is in a separate file, the backing file. Unsynced data is in memory, in sectors of 512 bytes. Each of
 * them is
 *   dirty  written since the last sync. The next sync makes it durable;
 *   lying  left from a failed sync. Cached reads show it, but it isn't on the disk, and no later sync writes it. (Linux
 *          does the same: a page whose write-back failed is clean afterwards.) An O_DIRECT read shows the data on the
 *          disk.
 * A new file size is also pending until a sync.
 *
 * If the backing file can't be read or written, this is a real error and not a simulated one. Such an error is
 * fatal.
 */
#ifndef CORACLE_CHAOS_LOSSY_FILE_H
#define CORACLE_CHAOS_LOSSY_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/random.h"

#define LOSSY_SECTOR_BYTES 512u
#define LOSSY_PAGE_BYTES 4096u

struct lossy_page;

struct lossy_file {
    int backing;            /* descriptor; owned */
    uint64_t durable_bytes; /* its size */
    uint64_t shown_bytes;   /* the visible part; less than durable_bytes after the file was truncated */
    uint64_t bytes;         /* the current size for readers */
    struct lossy_page **pages;
    size_t page_count;
};

/* The effects of power losses. */
struct lossy_losses {
    uint64_t dropped_sectors; /* unsynced and lost */
    uint64_t kept_sectors;    /* unsynced but kept */
    uint64_t torn_sectors;    /* kept only in part */
    uint64_t dropped_changes; /* lost creations, renames and removals */
    uint64_t kept_changes;
};

/* Takes ownership of the open backing file. All of its data is durable. */
void lossy_file_init(struct lossy_file *file, int backing);
/* Closes the backing file and frees everything else. */
void lossy_file_destroy(struct lossy_file *file);

/* Returns the number of bytes read. `direct` bypasses the cache, so lying sectors aren't visible. */
size_t lossy_file_read(const struct lossy_file *file, bool direct, uint64_t offset, void *data, size_t size);
void lossy_file_write(struct lossy_file *file, uint64_t offset, const void *data, size_t size);
void lossy_file_resize(struct lossy_file *file, uint64_t bytes);

/* Makes all written data durable, except lying sectors. */
void lossy_file_sync(struct lossy_file *file);
/* Simulates a failed sync: some sectors may become durable, and the others never will. */
void lossy_file_fail_sync(struct lossy_file *file, struct random *luck);
/* Makes some sectors durable before any sync, as an operating system does at times. */
void lossy_file_write_back(struct lossy_file *file, struct random *luck);
/* Simulates a power loss. If `luck` is NULL, all unsynced data is lost. Otherwise a random part survives, and sectors
   may be torn. */
void lossy_file_lose(struct lossy_file *file, struct random *luck, struct lossy_losses *losses);
/* Returns the number of unsynced sectors that aren't lying. */
uint64_t lossy_file_dirty_sectors(const struct lossy_file *file);
/* Flips one bit, on the disk and in unsynced data. Returns false if it is beyond the end of the file. */
bool lossy_file_flip(struct lossy_file *file, uint64_t offset, unsigned bit);

/* Exits with this message and the text of errno. */
_Noreturn void lossy_die(const char *what);

#endif
