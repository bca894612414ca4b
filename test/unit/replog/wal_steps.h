/* wal_steps.h - the fixture of test_wal.c and test_wal_repair.c, and the steps that both take on it. */
#ifndef CORACLE_TEST_REPLOG_WAL_STEPS_H
#define CORACLE_TEST_REPLOG_WAL_STEPS_H

#include "../unit.h"
#include "replog/log/wal_format.h"
#include "wal_fixture.h"

#define KIB 1024u
#define MIB (1024u * 1024)

static struct wal_fixture fixture;

static inline struct wal_metadata metadata(void)
{
    uint8_t file[SLOT_BYTES * SLOT_COUNT];
    disk_fixture_read(&fixture.disk_fixture, LOG_METADATA, 0, file, sizeof file);
    struct wal_metadata out;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_OK);
    assert_memory_equal(file, file + SLOT_BYTES, SLOT_BYTES);
    assert_int_equal(out.log_id, LOG_ID);
    return out;
}

static inline void start(uint64_t segment_bytes)
{
    wal_fixture_init(&fixture, 1, segment_bytes);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
}

static inline void restart(enum wal_outcome outcome)
{
    wal_fixture_restart(&fixture, true);
    wal_fixture_recover_ok(&fixture, outcome);
    assert_int_equal(fixture.result.outcome, outcome);
}

#endif
