/*
 * disk_fixture.h - for tests of modules that own files: the simulated disk, and a queue whose jobs run only when the test
 * runs them.
 *
 * The simulated disk causes the faults: rig.disk.crash_at and fail_at give the number of an operation. After a crash,
 * no job runs and no callback is called until rig_restart.
 */
#ifndef CORACLE_TEST_SERVER_DISK_RIG_H
#define CORACLE_TEST_SERVER_DISK_RIG_H

#include "base/logger.h"
#include "test/sim/ports/sim_disk.h"

#define RIG_BAD_FILES 8

struct rig {
    struct sim_world world;
    struct sim_disk disk;
    struct disk_queue queue;
    struct disk_jobs urgent, normal; /* waiting, in order */
    uint64_t jobs_run;
    struct logger logger; /* keeps log messages of level warn and above */
    struct buffer said;
    /* State of rig_unreadable. */
    struct disk_operations operations; /* the simulated disk's operations, with open, close and read replaced */
    const struct disk_operations *real_operations;
    char *bad_path;
    uint64_t bad_offset, bad_bytes;
    struct disk_file *bad_files[RIG_BAD_FILES]; /* open files of bad_path */
};

void rig_init(struct rig *rig, uint64_t seed);
void rig_free(struct rig *rig);

/* Runs the next job and its `done` callback. Returns false if no job waits. */
bool rig_run_one(struct rig *rig);
/* Runs jobs until none waits. */
void rig_run(struct rig *rig);
/* Returns the number of waiting jobs. */
unsigned rig_waiting(const struct rig *rig);

/* rig_drop drops the waiting jobs. Before rig_restart, the test must free the owners of files. */
void rig_drop(struct rig *rig);
void rig_restart(struct rig *rig, bool power_loss);

/* Returns true if a logged line contains the text. */
bool rig_said(const struct rig *rig, const char *text);

bool rig_exists(struct rig *rig, const char *path);
/* Counts the files in the directory whose names contain `part`. */
unsigned rig_count(struct rig *rig, const char *directory, const char *part);
uint64_t rig_size(struct rig *rig, const char *path);
void rig_read(struct rig *rig, const char *path, uint64_t offset, void *data, size_t size);
/* These functions change a file durably. */
void rig_write(struct rig *rig, const char *path, uint64_t offset, const void *data, size_t size);
void rig_flip(struct rig *rig, const char *path, uint64_t offset, uint8_t mask);
void rig_remove(struct rig *rig, const char *path);
/* Makes reads of these bytes fail with ERR_IO, in files that are opened after this call. */
void rig_unreadable(struct rig *rig, const char *path, uint64_t offset, uint64_t size);
/* Makes all reads succeed again. */
void rig_readable(struct rig *rig);

#endif
