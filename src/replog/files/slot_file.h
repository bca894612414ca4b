/*
 * slot_file.h - crash-safe I/O for a two-slot file (slots.h). The raft state, the WAL metadata and the snapshot
 * metadata are such files.
 *
 * The first save writes both slots to PATH.tmp, syncs, renames the file, and syncs the directory. So the file is
 * created atomically, and a file without a good slot is corrupt rather than the result of a crash. Later saves
 * overwrite the slots in place, one after the other, with an fsync after each. The slot that the load did not choose is
 * written first. The content that this process relies on therefore survives an interrupted save, even if an earlier
 * crash left the slots different.
 *
 * Loaded content isn't necessarily durable: the previous process may have died before its fsync, or the fsync may have
 * failed. The first save of each process therefore syncs the file before writing, and the directory afterward.
 * Otherwise a power loss could corrupt both slots at once. A caller that relies on the loaded content without saving it
 * must call slot_file_make_durable.
 */
#ifndef CORACLE_REPLOG_FILES_SLOT_FILE_H
#define CORACLE_REPLOG_FILES_SLOT_FILE_H

#include "base/logger.h"
#include "replog/files/disk_tools.h"
#include "replog/files/slots.h"

struct slot_file {
    char *path;
    char *directory;
    uint32_t magic;
    uint32_t version;
    uint64_t generation; /* generation of the last save that was loaded or started */
    bool exists;
    bool name_is_durable; /* this process has synced the file's directory entry */
    unsigned first_slot;  /* the slot that the next save writes first */
    bool slots_differ;    /* one slot was corrupt or outdated when the file was loaded */
    bool slot_corrupt;    /* one slot was corrupt, not merely outdated, when the file was loaded */
};

void slot_file_init(struct slot_file *file, const char *path, uint32_t magic, uint32_t version);
void slot_file_free(struct slot_file *file);

/* Allocates an aligned buffer for slot_file_load. The caller frees it with mem_free. */
uint8_t *slot_file_buffer(void);
/*
 * Reads the file into `data` (from slot_file_buffer), bypassing the page cache, and records which slot is good. Sets
 * *content to the bytes read, for the caller to decode. An unreadable slot counts as corrupt. Errors: ERR_NO_FILE if
 * the file doesn't exist; ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_IO, described in `text`.
 */
enum error slot_file_load(struct slot_file *file, struct disk *disk, uint8_t *data, struct bytes *content,
                          char text[static ERROR_TEXT_BYTES]);

/* Syncs the file and its directory. Errors are described in disk->error_text. */
enum error slot_file_make_durable(struct slot_file *file, struct disk *disk);

/* Logs a warning if slot_file_load found one slot corrupt. An outdated slot is normal after a crash, and is logged at
   the level INFO. Call it only after slot_file_load has succeeded. */
void slot_file_report(const struct slot_file *file, struct logger *logger);

/* A self-contained save request, which the writer thread can execute without accessing the slot_file. */
struct slot_save {
    const char *path; /* path and directory are borrowed */
    const char *directory;
    unsigned first_slot;
    bool create, sync_directory;
    /* The content for both slots. The caller encodes it with the generation that slot_file_begin returns. */
    uint8_t slot[SLOT_BYTES];
};

/* Prepares `save` for slot_save_run, and returns the new generation number. The caller must then encode the content,
   with that generation, into save->slot. Only one save may be in flight. */
uint64_t slot_file_begin(struct slot_file *file, struct slot_save *save);
/* Writes and syncs both slots. It blocks, so call it on the writer thread or at startup. Errors, such as ERR_NO_SPACE
   and ERR_IO, are described in disk->error_text. */
enum error slot_save_run(const struct slot_save *save, struct disk *disk);
/* Records that a save is durable. Call it after slot_save_run has succeeded. */
void slot_file_saved(struct slot_file *file);

#endif
