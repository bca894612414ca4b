/*
 * raft_state_file.h - loads the raft state (raft_state.h) at startup, and persists every change of it.
 *
 * Each save rewrites the whole state, first in one slot and then in the other (slot_file.h). It is complete once both
 * are durable. After a failed save, nothing more is written.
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

/* Loads the state synchronously at startup, bypassing the page cache. If one slot is corrupt, logs a warning; the next
   save repairs it. Errors: ERR_NO_FILE if the state was never saved; ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_IO,
   described in `text`. */
enum error state_file_load(struct state_file *file, struct raft_state *out, char text[static ERROR_TEXT_BYTES]);
/* Saves the state synchronously, for use at startup. Creates the file and its directory if necessary. The state is
   durable on success. */
enum error state_file_save_now(struct state_file *file, const struct raft_state *state,
                               char text[static ERROR_TEXT_BYTES]);
/* Starts saving a copy of `state`, and calls the handler's `saved` with `number` once the copy is durable. The previous
   save must have completed, but a repair may be in flight. `number` must not be 0, which is reserved for
   state_file_repair. */
void state_file_save(struct state_file *file, const struct raft_state *state, uint64_t number);
/* Repairs a corrupt slot of the file by saving the last state again, starting with `bad_slot`. If a save is already in
   flight, that save serves as the repair. Calls the handler's `repaired` once both slots are durable. A save that is
   requested during the repair is queued. */
void state_file_repair(struct state_file *file, unsigned bad_slot);
/* Returns the last durable state. */
const struct raft_state *state_file_saved(const struct state_file *file);
/* Returns true once a save has failed. No other may follow. */
bool state_file_has_failed(const struct state_file *file);
const struct slot_file *state_file_slots(const struct state_file *file);
bool state_file_idle(const struct state_file *file);

#endif
