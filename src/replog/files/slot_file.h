/*
 * slot_file.h - a file of two slots (replog/files/slots.h) on the disk port. Used for the raft state and for the
 * metadata of log and snapshots.
 *
 * The first save writes both slots to PATH.tmp, syncs, renames the file and syncs the directory. So the file either has
 * two good slots or doesn't exist, and a file without a good slot is damaged, not left by a crash. Each later save
 * writes the slots in place, one after the other, each with its sync. The slot that the load did NOT choose is written
 * first. So the content that this process relies on stays readable whatever happens to the save, even if a crash had
 * left two different slots.
 *
 * The content that a load finds may not be durable: an earlier process may have ended between a write or a rename and
 * its sync, or its sync failed. So the first save of a process also syncs the directory, and syncs the file before it
 * writes. Otherwise a loss of power could damage both slots at once. A caller that relies on the loaded content without
 * saving it must call slot_file_make_durable.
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
    uint64_t generation; /* of the last save that was loaded or begun */
    bool exists;
    bool name_is_durable; /* true once this process has made the name durable */
    unsigned first_slot;  /* the slot that the next save writes first */
    bool slots_differ;    /* one slot was damaged or older when the file was loaded */
    bool slot_corrupt;    /* that slot was damaged, not older */
};

void slot_file_init(struct slot_file *file, const char *path, uint32_t magic, uint32_t version);
void slot_file_free(struct slot_file *file);

/* Returns aligned memory for slot_file_load. */
uint8_t *slot_file_buffer(void);
/*
 * Reads the file past the page cache into `data` (slot_file_buffer) and notes which slot is good. *content is the bytes
 * that were read, for the decoder. A slot that the device can't read counts as damaged. Errors: ERR_NO_FILE if there is
 * no such file; ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO with text.
 */
enum error slot_file_load(struct slot_file *file, struct disk *disk, uint8_t *data, struct bytes *content,
                          char text[static ERROR_TEXT_BYTES]);

/* Syncs the loaded content and the file's name. On an error (ERR_IO, …), disk->error_text describes it. */
enum error slot_file_make_durable(struct slot_file *file, struct disk *disk);

/* Logs a warning with file and offset if the slots differed in the last load, which must have succeeded. */
void slot_file_warn(const struct slot_file *file, struct logger *logger, const char *event);

/* A save that doesn't depend on its owner, so that a job's run can carry it out. */
struct slot_save {
    const char *path; /* borrowed, as is directory */
    const char *directory;
    unsigned first_slot;
    bool create, sync_directory;
    /* The bytes for both slots, which the owner encodes with the generation of slot_file_begin. */
    uint8_t slot[SLOT_BYTES];
};

/* Prepares `save` except for its slot. Returns the generation to encode. Only one save may be running. */
uint64_t slot_file_begin(struct slot_file *file, struct slot_save *save);
/* Writes the save, on the writer or at the start. On an error (ERR_NO_SPACE, ERR_IO, …), disk->error_text describes
   it. */
enum error slot_save_run(const struct slot_save *save, struct disk *disk);
/* Notes that the save is durable. */
void slot_file_saved(struct slot_file *file);

#endif
