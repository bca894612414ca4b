/*
 * file_scrub.h - slowly reads the node's files again and again, so that damage is found while memory and the other
 * members still have what is lost, and not only at the next start.
 *
 * A pass checks every byte on which recovery would rely, past the page cache:
 *
 *   - the two slots of the raft state, of the log's metadata and of the snapshot's metadata. Both must be good, equal,
 *     and not older than the last save (an older one is a write that the device lost).
 *   - the log's segments, oldest first. The bytes that are written and synced are checked (replog/log/log_verify.h), or
 *     the whole segment if the start didn't read it.
 *   - the current snapshot: every chunk and its end. A snapshot that is being written isn't checked.
 *
 * A pass begins every `interval`, the first one soon after the start. The scrub reads slices of
 * SCRUB_READ_BYTES, each in a disk job that isn't urgent, and pauses after each slice to keep to `bytes_per_second`.
 * Between passes nothing happens and no timer is set. With interval 0 there are no passes, but a suspected snapshot is
 * still checked.
 *
 * The scrub only finds damage; the owner repairs it (damage_repair.h). Missing files and unreadable parts (ERR_IO)
 * count as damaged. A file that can't be opened for another reason is skipped, and this is logged. Everything runs on
 * the core thread except the `run` of the job, which reads and checks a slice.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FILE_SCRUB_H
#define CORACLE_REPLOG_RECOVERY_FILE_SCRUB_H

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption.h"
#include "replog/snapshot/snapshot_store.h"

#define SCRUB_READ_BYTES (256u * 1024)
/* The first pass begins after `interval` divided by this, but no later than the limit. No file remembers the last pass,
   so a node that restarts often would otherwise never scrub. */
#define SCRUB_FIRST_PASS_DIVISOR 24
#define SCRUB_FIRST_PASS_DELAY_MAX (120 * TIME_NS_PER_S)
/* The minimum time between two checks of a suspected snapshot. */
#define SCRUB_ON_DEMAND_INTERVAL (30 * TIME_NS_PER_S)

struct scrub_config {
    time_ns interval; /* 0 switches the passes off */
    uint64_t bytes_per_second;
    struct disk_queue *queue; /* borrowed, like all pointers below, as long as the scrub lives */
    struct logger *logger;
    const struct state_file *state_file;
    const struct wal *wal;
    const struct snapshot_store *snapshots;
};

struct scrub_handler {
    /* A slot of one of the first three files is bad. `text` says what is wrong, with the file's path. */
    void (*bad_slot)(void *user, enum corrupt_file file, unsigned slot, const char *text);
    void (*bad_segment)(void *user, uint64_t number, uint64_t offset, const char *text);
    void (*bad_snapshot)(void *user, uint64_t epoch, const char *text);
};

struct scrub_status {
    uint64_t passes, bytes; /* finished passes; bytes read */
    time_ns last_pass;      /* when the last pass ended, in the loop's time; 0 if none has */
    bool running;
};

struct scrub;

struct scrub *scrub_new(const struct scrub_config *config, const struct scrub_handler *handler, void *user);
/* No job may be running (scrub_idle), unless the writer has ended. */
void scrub_free(struct scrub *scrub);

/* Starts the timer of the passes, since the node serves now. */
void scrub_start(struct scrub *scrub, time_ns now);
/* Ends the scrub: no further job begins. */
void scrub_stop(struct scrub *scrub);
/* Checks the current snapshot at once and without pauses, also during a pass. */
void scrub_suspect_snapshot(struct scrub *scrub, time_ns now);

void scrub_tick(struct scrub *scrub, time_ns now);
/* Returns when scrub_tick must be called; TIME_NS_NEVER while a job is running. */
time_ns scrub_deadline(const struct scrub *scrub);
bool scrub_idle(const struct scrub *scrub);
void scrub_status(const struct scrub *scrub, struct scrub_status *out);

#endif
