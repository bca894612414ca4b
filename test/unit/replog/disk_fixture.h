/*
 * disk_fixture.h - for tests of modules that own files: the simulated disk, and a job queue that the test runs
 * manually.
 *
 * The simulated disk injects the faults: disk.crash_at and disk.fail_at give the number of an operation. After a crash,
 * no job runs and no callback is called until disk_fixture_restart.
 */
#ifndef CORACLE_TEST_REPLOG_DISK_FIXTURE_H
#define CORACLE_TEST_REPLOG_DISK_FIXTURE_H

#include "base/logger.h"
#include "test/sim/ports/sim_disk.h"

#define DISK_FIXTURE_BAD_FILES 8

struct disk_fixture {
    struct sim_world world;
    struct sim_disk disk;
    struct disk_queue queue;
    struct disk_jobs urgent, normal; /* waiting, in order */
    uint64_t jobs_run;
    struct logger logger; /* keeps log messages of level warn and above */
    struct buffer logged;
    /* State of disk_fixture_unreadable. */
    struct disk_operations operations; /* the simulated disk's operations, with open, close and read replaced */
    const struct disk_operations *real_operations;
    char *bad_path;
    uint64_t bad_offset, bad_bytes;
    struct disk_file *bad_files[DISK_FIXTURE_BAD_FILES]; /* open files of bad_path */
};

void disk_fixture_init(struct disk_fixture *fixture, uint64_t seed);
void disk_fixture_free(struct disk_fixture *fixture);

/* Runs the next job and its `done` callback. Returns false if no job waits. */
bool disk_fixture_run_one(struct disk_fixture *fixture);
/* Runs jobs until none waits. */
void disk_fixture_run(struct disk_fixture *fixture);
/* Returns the number of waiting jobs. */
unsigned disk_fixture_waiting(const struct disk_fixture *fixture);

/* disk_fixture_drop drops the waiting jobs. Before disk_fixture_restart, the test must free the owners of files. */
void disk_fixture_drop(struct disk_fixture *fixture);
void disk_fixture_restart(struct disk_fixture *fixture, bool power_loss);

/* Returns true if a logged line contains the text. */
bool disk_fixture_logged(const struct disk_fixture *fixture, const char *text);

bool disk_fixture_exists(struct disk_fixture *fixture, const char *path);
/* Counts the files in the directory whose names contain `part`. */
unsigned disk_fixture_count(struct disk_fixture *fixture, const char *directory, const char *part);
uint64_t disk_fixture_size(struct disk_fixture *fixture, const char *path);
void disk_fixture_read(struct disk_fixture *fixture, const char *path, uint64_t offset, void *data, size_t size);
/* These functions change a file durably. */
void disk_fixture_write(struct disk_fixture *fixture, const char *path, uint64_t offset, const void *data, size_t size);
void disk_fixture_flip(struct disk_fixture *fixture, const char *path, uint64_t offset, uint8_t mask);
void disk_fixture_truncate(struct disk_fixture *fixture, const char *path, uint64_t size);
void disk_fixture_remove(struct disk_fixture *fixture, const char *path);
/* Makes reads of these bytes fail with ERR_IO, in files that are opened after this call. */
void disk_fixture_unreadable(struct disk_fixture *fixture, const char *path, uint64_t offset, uint64_t size);
/* Makes all reads succeed again. */
void disk_fixture_readable(struct disk_fixture *fixture);

#endif
