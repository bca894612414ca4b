/*
 * file_scrub.h - detects disk corruption while the node is serving. corruption_repair.h repairs it, and
 * startup_recovery.h covers corruption that is found at startup.
 *
 * The scrub periodically rereads the node's files, so that latent corruption is found while memory and the peers still
 * have the data. A pass bypasses the page cache, and verifies every byte that holds data:
 *
 * - Both slots of the raft state, the WAL metadata and the snapshot metadata. They must be good, identical, and at
 *   least as new as the last save; an older slot means that the device lost a write.
 * - The WAL segments, oldest first: the synced part, or the whole file if recovery skipped it.
 * - Every chunk of the current snapshot. A snapshot that is still being written is skipped.
 *
 * It doesn't read the unused rest of a segment, or the spare segment. Recovery does, because it doesn't know where the
 * log ends. So a start can find corruption that no pass has reported, and must then assume that entries are lost.
 *
 * A pass starts every `interval`, and the first one soon after startup. Each low-priority disk job reads
 * SCRUB_READ_BYTES, and pauses between jobs enforce `bytes_per_second`. An interval of 0 disables the passes, but not
 * on-demand scrubs of the snapshot.
 *
 * Unreadable sectors (ERR_IO) count as corrupt. So does a missing snapshot that a peer needs. Other missing files are
 * left to host/deleted_files.c, because a repair that fails would end the member. A file that can't be opened for
 * another reason is skipped with a warning. Reading and verifying run on the writer thread, and everything else on the
 * core thread.
 */
#ifndef CORACLE_REPLOG_RECOVERY_FILE_SCRUB_H
#define CORACLE_REPLOG_RECOVERY_FILE_SCRUB_H

#include <stdint.h>

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/snapshot/snapshot_store.h"

enum corrupt_file {
    CORRUPT_RAFT_STATE,
    CORRUPT_LOG_METADATA,
    CORRUPT_SNAPSHOT_METADATA,
    CORRUPT_LOG,
    CORRUPT_SNAPSHOT,
    CORRUPT_FILE_COUNT,
};

#define SCRUB_READ_BYTES (256u * 1024)
/* The delay from startup to the first scrub pass is the scrub interval divided by this number, but at most
   SCRUB_FIRST_PASS_DELAY_MAX. The time of the last pass isn't persisted. If the first pass waited for a full interval,
   a node that restarts often would never scrub. */
#define SCRUB_FIRST_PASS_DIVISOR 24
#define SCRUB_FIRST_PASS_DELAY_MAX (120 * TIME_NS_PER_S)
/* The minimum time between two on-demand scrubs of the snapshot. */
#define SCRUB_ON_DEMAND_INTERVAL (30 * TIME_NS_PER_S)

struct scrub_config {
    time_ns interval; /* 0 disables periodic passes */
    uint64_t bytes_per_second;
    struct disk_queue *queue; /* borrowed for the lifetime of the scrub, like every pointer in this struct */
    struct logger *logger;
    const struct state_file *state_file;
    const struct wal *wal;
    const struct snapshot_store *snapshots;
};

struct scrub_handler {
    /* A slot of the raft state or of a metadata file is bad. `text` describes the problem and includes the path. */
    void (*bad_slot)(void *user, enum corrupt_file file, unsigned slot, const char *text);
    void (*bad_segment)(void *user, uint64_t number, uint64_t offset, const char *text);
    void (*bad_snapshot)(void *user, uint64_t epoch, const char *text);
};

struct scrub_status {
    uint64_t passes, bytes; /* finished passes; bytes read */
    time_ns last_pass;      /* loop time at which the last pass finished; 0 if none has */
    bool running;
};

struct scrub;

struct scrub *scrub_new(const struct scrub_config *config, const struct scrub_handler *handler, void *user);
/* No job may be in flight (scrub_idle), unless the writer thread has exited. */
void scrub_free(struct scrub *scrub);

/* Schedules the first pass. Call it when the node starts serving. */
void scrub_start(struct scrub *scrub, time_ns now);
/* Stops the scrub. No further job is submitted. */
void scrub_stop(struct scrub *scrub);
/* Requests an immediate scrub of the current snapshot, without a rate limit. A periodic pass is interrupted if
   necessary. The request is ignored if the last accepted request was less than SCRUB_ON_DEMAND_INTERVAL ago. */
void scrub_suspect_snapshot(struct scrub *scrub, time_ns now);

void scrub_tick(struct scrub *scrub, time_ns now);
/* Returns when scrub_tick must be called next, or TIME_NS_NEVER while a job is in flight. */
time_ns scrub_deadline(const struct scrub *scrub);
bool scrub_idle(const struct scrub *scrub);
struct scrub_status scrub_status(const struct scrub *scrub);

#endif
