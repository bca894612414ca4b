/*
 * lossy_disk.h - the disk under lossyfs: its faults, its state, and the commands that a test program sends.
 *
 * One lock protects everything. File system calls and commands hold it while they work, but not while a slow sync
 * sleeps.
 *
 * Commands have one line each. The response is a line `ok …` or `error …`:
 *   sync                     makes everything durable
 *   drop [SEED]              simulates a power loss: data that isn't durable is lost, or with a seed, a random part of
 *                            it survives. All processes that used the files must have exited. Also ends `cut`. The
 *                            response lists what was dropped and kept.
 *   cut                      cuts the power: from now on every call fails with EIO, also a sync that is in progress
 *   fail CALL COUNT [PART]   makes the next COUNT calls fail on files whose path contains PART. CALL is one of read,
 *                            write, sync (of files), syncdir, name (create, rename, remove), which fail with EIO, or
 *                            short, which makes a write write only half of its data. A write to a .lock file never fails
 *   heal                     cancels all `fail` commands
 *   limit BYTES              sets the disk's size. Growing beyond it fails with ENOSPC. 0 means no limit
 *   slow MILLISECONDS        makes each sync take this long; 0 disables the delay
 *   writeback PER_MILLE      with this probability, a write makes some unsynced sectors of its file durable at once
 *   flip PATH OFFSET BIT     flips a bit of a file
 *   pending                  returns how many sectors and directory changes a power loss could discard now
 *   stats                    returns counters as a JSON object
 */
#ifndef CORACLE_CHAOS_LOSSY_DISK_H
#define CORACLE_CHAOS_LOSSY_DISK_H

#include <pthread.h>
#include <stdio.h>

#include "test/chaos/lossy_tree.h"

/* Kinds of calls that can be made to fail. */
#define LOSSY_CALLS(X)                                                                                                 \
    X(READ, "read")                                                                                                    \
    X(WRITE, "write")                                                                                                  \
    X(SHORT, "short")                                                                                                  \
    X(SYNC, "sync")                                                                                                    \
    X(SYNC_DIRECTORY, "syncdir")                                                                                       \
    X(NAME, "name")

enum lossy_call {
#define X(name, text) LOSSY_CALL_##name,
    LOSSY_CALLS(X)
#undef X
        LOSSY_CALL_COUNT
};

struct lossy_fault {
    uint64_t left;
    char part[64]; /* substring of the path; empty matches all files */
};

struct lossy_disk {
    pthread_mutex_t lock;
    pthread_cond_t changed; /* signaled when `cuts` changes, to interrupt slow syncs */
    struct lossy_tree tree;
    struct random luck; /* for faults; a `drop` command has its own seed */
    struct lossy_fault faults[LOSSY_CALL_COUNT];
    uint64_t limit_bytes;
    unsigned slow_ms, write_back_per_mille;
    bool is_cut;
    uint64_t cuts;

    struct lossy_losses losses;
    uint64_t drops, syncs, writes, failed[LOSSY_CALL_COUNT], rejected_for_space;
    FILE *trace; /* NULL if there is none; owned, like the name */
    char *trace_name;
    uint64_t trace_bytes;
};

/* `trace` names a file that gets a line for each call that changes something. NULL: no trace. */
void lossy_disk_init(struct lossy_disk *disk, const char *backing, uint64_t seed, const char *trace);
void lossy_disk_destroy(struct lossy_disk *disk);

/* Returns true if this call must fail, and counts the failure. */
bool lossy_disk_fails(struct lossy_disk *disk, enum lossy_call call, const char *path);
/* Waits as long as a sync takes. Returns false if the power was cut meanwhile. */
bool lossy_disk_wait_for_sync(struct lossy_disk *disk);
void lossy_disk_trace(struct lossy_disk *disk, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Accepts commands on a Unix socket with this name, in a separate thread, until the process exits. */
void lossy_disk_listen(struct lossy_disk *disk, const char *socket_name);

#endif
