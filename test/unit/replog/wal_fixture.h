/*
 * wal_fixture.h - for tests of the log manager: one manager on a rig, generated entries, and a model of the log.
 *
 * The model holds the log as last acknowledged, and the log as it will be after the write in progress.
 */
#ifndef CORACLE_TEST_SERVER_LOG_BENCH_H
#define CORACLE_TEST_SERVER_LOG_BENCH_H

#include "disk_fixture.h"
#include "replog/log/wal.h"

#define LOG_DIRECTORY "/data/log"
#define LOG_METADATA "/data/log/metadata"
#define LOG_ID 0x1234567890abcdefull
#define MODEL_ENTRIES_MAX 4096u

struct model_entry {
    raft_term term;
    uint32_t chain;
};

/* The entries from base_index + 1 to last_index. Entry i is at entries[i]. */
struct model_log {
    raft_index base_index;
    raft_index last_index;
    struct model_entry entries[MODEL_ENTRIES_MAX];
};

struct bench {
    struct rig rig;
    struct wal *manager;
    uint64_t segment_bytes;
    struct random random;

    struct model_log log;   /* acknowledged */
    struct model_log next;  /* after the write in progress */
    struct model_log found; /* entries that recovery passed to the sink */
    raft_index commit;      /* the highest acknowledged index that is committed */
    raft_index found_commit;
    raft_term term;
    struct wal_scan_result result;
    char text[ERROR_TEXT_BYTES];

    uint64_t write_number;
    unsigned written_count, full_count, not_full_count, failed_count, reset_count, corrupt_count;
    uint64_t written_bytes;
    char failed_text[ERROR_TEXT_BYTES];

    /* The last read: */
    unsigned read_count;
    uint64_t read_token;
    uint32_t read_entries;
    raft_index read_first;
};

void bench_init(struct bench *bench, uint64_t seed, uint64_t segment_bytes);
void bench_free(struct bench *bench);
/* Frees the manager, simulates a power loss if `power_loss` is true, and creates a new manager. */
void bench_restart(struct bench *bench, bool power_loss);
/* Recovers the log into `found`, without comparing it with the model. */
enum error bench_recover(struct bench *bench);
/* Recovers the log, checks that all acknowledged entries are there, and copies the recovered log into the model. */
void bench_recover_ok(struct bench *bench, enum wal_outcome outcome);

/* Begins to write `count` entries of `payload_bytes` payload bytes each, after the entry `previous`. */
void bench_begin_write(struct bench *bench, raft_index previous, unsigned count, size_t payload_bytes);
/* Writes the entries, and runs until the write is complete. */
void bench_write(struct bench *bench, raft_index previous, unsigned count, size_t payload_bytes);
void bench_append(struct bench *bench, unsigned count, size_t payload_bytes);
/* Sets the snapshot's index, from which the next recovery starts. */
void bench_snapshot(struct bench *bench, raft_index index);
/* Begins to reset the log, because the snapshot of another log is installed at this index. */
void bench_begin_reset(struct bench *bench, raft_index index);
/* Reads entries back, checks them, and returns their number. */
uint32_t bench_read(struct bench *bench, raft_index first, raft_index last, uint64_t bytes_max);
/* Only begins the read. The test must set bench.read_first. */
void bench_begin_read(struct bench *bench, raft_index first, raft_index last);
/* Returns the path of a segment, which is valid until the next call. */
const char *bench_segment(uint64_t number);

#endif
