/*
 * wal_fixture.h - for tests of `struct wal`: a WAL on a disk fixture, generated entries, and a model of the log.
 *
 * The model holds the log as last acknowledged, and the log as it will be after the write in flight.
 */
#ifndef CORACLE_TEST_REPLOG_WAL_FIXTURE_H
#define CORACLE_TEST_REPLOG_WAL_FIXTURE_H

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

struct wal_fixture {
    struct disk_fixture disk_fixture;
    struct wal *manager;
    uint64_t segment_bytes;
    bool compresses;    /* takes effect at the next restart */
    bool is_sole_voter; /* an uncertain WAL is then only inspected, as at a start that fails */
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
    uint64_t written_bytes;  /* as reported for the last write */
    uint64_t replayed_bytes; /* as reported for the last recovery */
    char failed_text[ERROR_TEXT_BYTES];

    /* The last read: */
    unsigned read_count;
    uint64_t read_token;
    uint32_t read_entries;
    raft_index read_first;
};

void wal_fixture_init(struct wal_fixture *fixture, uint64_t seed, uint64_t segment_bytes);
void wal_fixture_free(struct wal_fixture *fixture);
/* Frees the WAL, simulates a power loss if `power_loss` is true, and creates a new WAL. */
void wal_fixture_restart(struct wal_fixture *fixture, bool power_loss);
/* Recovers the log into `found`, without comparing it with the model. */
enum error wal_fixture_recover(struct wal_fixture *fixture);
/* Recovers the log, checks that all acknowledged entries are there, and copies the recovered log into the model. */
void wal_fixture_recover_ok(struct wal_fixture *fixture, enum wal_outcome outcome);

/* Begins to write `count` entries of `payload_bytes` payload bytes each, after the entry `previous`. */
void wal_fixture_begin_write(struct wal_fixture *fixture, raft_index previous, unsigned count, size_t payload_bytes);
/* Writes the entries, and runs until the write is complete. */
void wal_fixture_write(struct wal_fixture *fixture, raft_index previous, unsigned count, size_t payload_bytes);
void wal_fixture_append(struct wal_fixture *fixture, unsigned count, size_t payload_bytes);
/* Sets the snapshot's index, from which the next recovery starts. */
void wal_fixture_snapshot(struct wal_fixture *fixture, raft_index index);
/* Begins to reset the log, because the snapshot of another log is installed at this index. */
void wal_fixture_begin_reset(struct wal_fixture *fixture, raft_index index);
/* Reads entries back, checks them, and returns their number. */
uint32_t wal_fixture_read(struct wal_fixture *fixture, raft_index first, raft_index last, uint64_t bytes_max);
/* Only begins the read. The test must set bench.read_first. */
void wal_fixture_begin_read(struct wal_fixture *fixture, raft_index first, raft_index last);
/* Returns the path of a segment, which is valid until the next call. */
const char *wal_fixture_segment(uint64_t number);

#endif
