/*
 * log_fixture.h - in-memory WAL segments for tests of the format and the scan, and a simple model of their contents.
 *
 * Segments are written like a member's. For each batch, the fixture records its position and the entire log as it was
 * after the batch. A test can therefore corrupt any bytes, and check which of these logs recovery found.
 */
#ifndef CORACLE_TEST_STORAGE_LOG_FIXTURE_H
#define CORACLE_TEST_STORAGE_LOG_FIXTURE_H

#include "base/random.h"
#include "replog/log/wal_scan.h"

#define FIXTURE_SEGMENTS_MAX 256
#define FIXTURE_BATCHES_MAX 512
#define FIXTURE_LOG_ID 0x1c0ffee15badf00du

struct fixture_segment {
    struct wal_file file;
    uint64_t size;
    uint8_t *data;
    uint8_t *before; /* the file's contents before the segment began: zeros, or batches of an earlier use */
    bool missing;    /* the scan doesn't get this segment */
};

/* A log that holds a reference to each entry, for the indexes 1 to count. */
struct fixture_log {
    struct entry **entries;
    uint32_t count;
};

struct fixture_batch {
    uint32_t segment; /* index in fixture.segments */
    uint64_t offset;
    uint64_t file_bytes;
    uint32_t blocks;
    uint64_t number;
    raft_index first_index;
    raft_index last_index;
    raft_term last_term;
    bool begins_segment;
    struct fixture_log after;
};

/* If true, segments after the first one reuse old files. */
extern bool fixture_reuses;

struct fixture {
    struct random random;
    struct fixture_segment segments[FIXTURE_SEGMENTS_MAX];
    uint32_t segment_count;
    struct fixture_batch batches[FIXTURE_BATCHES_MAX];
    uint32_t batch_count;
    struct fixture_log log;
    raft_term term;
    raft_index commit;
    uint64_t next_number;
    uint64_t end_offset;                   /* in the last segment */
    struct wal_segment_header uncertainty; /* what new segments record of missing entries */
};

void fixture_init(struct fixture *fixture, uint64_t seed);
void fixture_free(struct fixture *fixture);

/* Adds an empty segment after the last one. Its header is written with the first batch. */
struct fixture_segment *fixture_add_segment(struct fixture *fixture, uint64_t size);
/* Writes a header that continues the log at its current end. */
void fixture_write_header(struct fixture *fixture);
/* Appends one batch, with entries from first_index on and payloads of up to payload_max bytes. Existing entries from
   first_index on are truncated. The segment's first batch also writes the header. */
struct fixture_batch *fixture_write_batch(struct fixture *fixture, raft_index first_index, uint32_t count,
                                          size_t payload_max);
/* Does the same with the given entries, which are moved. */
struct fixture_batch *fixture_write_entries(struct fixture *fixture, struct entry **entries, uint32_t count);
/* Writes several segments of batches with various sizes. Some batches replace entries of earlier ones. */
void fixture_write_many(struct fixture *fixture, uint32_t segments, uint64_t segment_bytes, size_t payload_max);

/* Restores the contents that the blocks had before the segment began, as if their write had been lost. */
void fixture_unwrite(const struct fixture_segment *segment, const uint8_t *first, uint32_t blocks);
/* Return the bytes of a block of a batch, and of a segment's header. */
uint8_t *fixture_block(struct fixture *fixture, const struct fixture_batch *batch, uint32_t block);
uint8_t *fixture_header(struct fixture *fixture, uint32_t segment);
/* Corrects the checksum of a block that the test changed. */
void fixture_reseal(const struct fixture_segment *segment, uint64_t log_id, uint32_t block);

struct fixture_log fixture_log_copy(const struct fixture_log *log, uint32_t count);
void fixture_log_free(struct fixture_log *log);
/* Return the entry's term and its chain. Both are 0 for index 0. */
raft_term fixture_term(const struct fixture_log *log, raft_index index);
uint32_t fixture_chain(const struct fixture_log *log, raft_index index);

struct fixture_base {
    raft_index index;
    raft_term term;
    uint32_t chain;
};

/* The result of a scan, with the entries after the base. */
struct fixture_found {
    struct wal_scan_result result;
    raft_index base;
    struct fixture_log log;    /* its first entry has index base + 1 */
    uint64_t *segment_numbers; /* the segment number of each entry */
    raft_index commit;         /* the highest commit index in its batches */
    uint32_t batches;
    uint32_t start; /* the last segment that a scan may begin with (wal.h) */
};

/* Scans all segments that aren't missing, in pieces of random sizes. Fails the test if the entries aren't contiguous,
   if the result doesn't name the last of them, or if a scan that begins at the last segment that wal.h allows gives
   another result. */
struct fixture_found fixture_scan(struct fixture *fixture, struct fixture_base base, uint64_t expected_last_segment);
struct fixture_base fixture_base_at(const struct fixture_log *log, raft_index index);
bool fixture_found_is(const struct fixture_found *found, const struct fixture_log *log);
void fixture_found_free(struct fixture_found *found);
/* Scans the whole log, and checks the outcome and the entries. */
struct wal_scan_result fixture_expect(struct fixture *fixture, enum wal_outcome outcome, const struct fixture_log *log);
/* Returns the log as it was before its last batch. */
const struct fixture_log *fixture_before_last(const struct fixture *fixture);

#endif
