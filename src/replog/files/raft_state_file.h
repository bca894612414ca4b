/*
 * raft_state_file.h - the file of the raft state, which is loaded once and then saved as a whole, in two slots.
 * (RaftStatePersistence)
 *
 * Each save writes and syncs slot 0, then slot 1 (replog/files/slots.h); the save counts once both are durable. A
 * failure is final.
 */
#ifndef CORACLE_REPLOG_FILES_RAFT_STATE_FILE_H
#define CORACLE_REPLOG_FILES_RAFT_STATE_FILE_H

#include "base/logger.h"
#include "port/disk.h"
#include "replog/files/raft_state.h"
#include "replog/files/slot_file.h"

struct state_file;

struct state_file_handler {
    void (*saved)(void *user, uint64_t number);
    void (*failed)(void *user, const char *text);
    void (*repaired)(void *user); /* may be NULL if state_file_repair isn't called */
};

struct state_file *state_file_new(const char *path, struct disk *disk, struct disk_queue *queue, struct logger *logger,
                                  const struct state_file_handler *handler, void *user);
void state_file_free(struct state_file *file);

/* Loads the state at the start, synchronously and past the page cache. Errors: ERR_NO_FILE if it was never saved;
   ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO with `text`, which names file and offset. If one slot is damaged, this is logged
   and the next save repairs it. */
enum error state_file_load(struct state_file *file, struct raft_state *out, char text[static ERROR_TEXT_BYTES]);
/* Saves the state at the start, synchronously. Creates the file and its directory if they don't exist. The state is
   durable on return. */
enum error state_file_save_now(struct state_file *file, const struct raft_state *state,
                               char text[static ERROR_TEXT_BYTES]);
/* Begins a save, and calls `saved(number)` once it is durable. Only one save may be running, not counting repairs.
   Number 0 is reserved for state_file_repair. */
void state_file_save(struct state_file *file, const struct raft_state *state, uint64_t number);
/* Repairs a slot that was found bad while the member serves: saves the last state again, the bad slot first. If a save
   is running, that save does it. Calls `repaired` once both slots are durable. A save that begins meanwhile waits. */
void state_file_repair(struct state_file *file, unsigned bad_slot);
/* Returns the durable state: the one of the last save that counts. */
const struct raft_state *state_file_saved(const struct state_file *file);
const struct slot_file *state_file_slots(const struct state_file *file);
bool state_file_idle(const struct state_file *file);

#endif
