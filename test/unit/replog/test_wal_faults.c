/*
 * The WAL, with a power loss or a failure at every operation. All acknowledged entries are there after the next start,
 * and a crash alone never makes the log uncertain.
 */
#include "wal_fixture.h"

#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"

#define KIB 1024u

static struct wal_fixture fixture;
static unsigned crash_count, torn_count, lost_write_count,
    kept_write_count; /* these counts show that the tests reach their cases */

static bool alive(void)
{
    return !fixture.disk_fixture.disk.dead && fixture.failed_count == 0;
}

/* Runs jobs until the write is complete, and then perhaps a few more. */
static void run_write(unsigned before)
{
    while (alive() && fixture.written_count == before && disk_fixture_run_one(&fixture.disk_fixture)) continue;
    /* Only a full disk can delay a write. */
    if (alive() && fixture.written_count == before) {
        assert_true(fixture.full_count > fixture.not_full_count);
        wal_tick(fixture.manager);
        while (alive() && fixture.written_count == before && disk_fixture_run_one(&fixture.disk_fixture)) continue;
        if (alive()) assert_int_equal(fixture.written_count, before + 1);
    }
    uint64_t more = random_below(&fixture.random, 4);
    for (uint64_t i = 0; alive() && i < more; i++) disk_fixture_run_one(&fixture.disk_fixture);
}

static void step(void)
{
    struct random *random = &fixture.random;
    raft_index last = fixture.log.last_index;
    unsigned before = fixture.written_count;
    uint64_t choice = random_below(random, 100);
    if (choice < 60) {
        wal_fixture_begin_write(&fixture, last, 1 + (unsigned)random_below(random, 4),
                                (size_t)random_below(random, 5000));
        run_write(before);
    } else if (choice < 64) {
        wal_fixture_begin_write(&fixture, last, 1, 40 * KIB + (size_t)random_below(random, 60 * KIB));
        run_write(before);
    } else if (choice < 74) {
        fixture.term++;
        raft_index previous = random_between(random, fixture.commit, last);
        wal_fixture_begin_write(&fixture, previous, 1 + (unsigned)random_below(random, 3),
                                (size_t)random_below(random, 3000));
        run_write(before);
    } else if (choice < 84) {
        fixture.commit = random_between(random, fixture.commit, last);
        wal_fixture_snapshot(&fixture, random_between(random, fixture.log.base_index, fixture.commit));
        wal_remove_before(fixture.manager, fixture.log.base_index, random_chance(random, 300) ? 100 * KIB : 0);
    } else if (choice < 87) {
        unsigned resets = fixture.reset_count;
        wal_fixture_begin_reset(&fixture, fixture.commit + 1 + random_below(random, 20));
        while (alive() && fixture.reset_count == resets && disk_fixture_run_one(&fixture.disk_fixture)) continue;
        if (alive() && fixture.reset_count == resets) {
            assert_true(fixture.full_count > fixture.not_full_count);
            wal_tick(fixture.manager);
        }
        while (alive() && fixture.reset_count == resets && disk_fixture_run_one(&fixture.disk_fixture)) continue;
        if (alive()) assert_int_equal(fixture.reset_count, resets + 1);
    } else if (choice < 92) {
        wal_tick(fixture.manager);
    } else if (choice < 96) {
        disk_fixture_run(&fixture.disk_fixture);
    } else if (last > fixture.log.base_index) {
        fixture.commit = random_between(random, fixture.commit, last);
        raft_index first = random_between(random, fixture.log.base_index + 1, last);
        uint32_t count = wal_fixture_read(&fixture, first, last, UINT64_MAX);
        if (alive()) assert_int_equal(count, last - first + 1);
    }
}

static void live(unsigned steps)
{
    for (unsigned i = 0; i < steps && alive(); i++) step();
}

/* Starts with the configured fault, and again without it if the fault occurred. */
static void start_again(bool power_loss)
{
    fixture.compresses = !fixture.compresses; /* so the log has both kinds of batches */
    wal_fixture_restart(&fixture, power_loss);
    fixture.term++; /* an election has increased the term */
    raft_index acknowledged = fixture.log.last_index;
    bool begun = fixture.log.entries[acknowledged].chain != fixture.next.entries[fixture.next.last_index].chain;
    wal_fixture_recover_ok(&fixture, WAL_TORN);
    if (fixture.result.outcome == WAL_TORN) torn_count++;
    if (begun && fixture.log.last_index == acknowledged) lost_write_count++;
    if (begun && fixture.log.last_index != acknowledged) kept_write_count++;
}

/* Recovers the log, while the power may fail any number of times. */
static void start_through_crashes(void)
{
    wal_fixture_restart(&fixture, true);
    while (random_chance(&fixture.random, 600)) {
        fixture.disk_fixture.disk.crash_at =
            fixture.disk_fixture.disk.counters.operations + 1 + random_below(&fixture.random, 6);
        enum error error = wal_fixture_recover(&fixture);
        if (error != ERR_OK) {
            assert_true(fixture.disk_fixture.disk.dead);
            crash_count++;
        }
        wal_fixture_restart(&fixture, true);
    }
    start_again(true);
}

TEST(test_a_crash_at_every_operation)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        bool crashed = true;
        for (uint64_t at = 1; crashed; at += quick_step(5)) {
            wal_fixture_init(&fixture, seed, 64 * KIB);
            fixture.compresses = seed == 2;
            wal_fixture_restart(&fixture, false);
            fixture.disk_fixture.disk.crash_at = at;
            if (wal_fixture_recover(&fixture) == ERR_OK) live(70);
            crashed = fixture.disk_fixture.disk.dead;
            crash_count += crashed;
            start_again(true);
            live(8);
            disk_fixture_run(&fixture.disk_fixture);
            start_again(true);
            wal_fixture_free(&fixture);
        }
    }
    unsigned step = (unsigned)quick_step(5);
    assert_true(crash_count > 200 / step);
    assert_true(torn_count > 15 / step);
    assert_true(lost_write_count > 15 / step);
    assert_true(kept_write_count > 15 / step);
}

/* Each crash interrupts the recovery from the previous one. */
TEST(test_many_crashes)
{
    for (uint64_t seed = 1; seed <= 200; seed += quick_step(3)) {
        /* The larger segments need several steps to fill. */
        wal_fixture_init(&fixture, seed, seed % 10 == 0 ? 2500 * KIB : 64 * KIB);
        wal_fixture_recover_ok(&fixture, WAL_CLEAN);
        for (unsigned round = 0; round < 8; round++) {
            fixture.disk_fixture.disk.crash_at =
                fixture.disk_fixture.disk.counters.operations + 1 + random_below(&fixture.random, 80);
            live(50);
            crash_count += fixture.disk_fixture.disk.dead;
            start_through_crashes();
        }
        wal_fixture_free(&fixture);
    }
}

/* The process is killed, but the host keeps running. */
TEST(test_killed_processes)
{
    for (uint64_t seed = 1; seed <= 60; seed += quick_step(3)) {
        wal_fixture_init(&fixture, seed, 64 * KIB);
        wal_fixture_recover_ok(&fixture, WAL_CLEAN);
        for (unsigned round = 0; round < 6; round++) {
            fixture.disk_fixture.disk.crash_at =
                fixture.disk_fixture.disk.counters.operations + 1 + random_below(&fixture.random, 80);
            live(50);
            start_again(random_chance(&fixture.random, 300));
        }
        wal_fixture_free(&fixture);
    }
}

static void fail_everywhere(enum error error)
{
    unsigned failed_count = 0, full_count = 0, rejected_count = 0;
    for (uint64_t seed = 1; seed <= 2; seed++) {
        bool failed = true;
        for (uint64_t at = 1; failed; at += quick_step(5)) {
            wal_fixture_init(&fixture, seed, 64 * KIB);
            fixture.disk_fixture.disk.fail_at = at;
            fixture.disk_fixture.disk.fail_with = error;
            enum error start = wal_fixture_recover(&fixture);
            if (start == ERR_OK) live(70);
            failed = fixture.disk_fixture.disk.counters.failures > 0;
            if (start != ERR_OK) {
                assert_int_equal(start, error);
                rejected_count++;
            } else if (failed && error == ERR_NO_SPACE && fixture.failed_count == 0) {
                full_count += fixture.full_count >= 1; /* or files kept for reuse were deleted, which freed space */
            } else if (failed) {
                /* A failure is final, is reported once, and names the file. Waiting writes are never done. */
                assert_int_equal(fixture.failed_count, 1);
                assert_non_null(strstr(fixture.failed_text, LOG_DIRECTORY));
                disk_fixture_run(&fixture.disk_fixture);
                uint64_t operations = fixture.disk_fixture.disk.counters.operations;
                unsigned written = fixture.written_count;
                struct model_log next = fixture.next;
                wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 10);
                fixture.next = next;
                wal_remove_before(fixture.manager, fixture.log.base_index, 0);
                wal_tick(fixture.manager);
                disk_fixture_run(&fixture.disk_fixture);
                assert_int_equal(fixture.disk_fixture.disk.counters.operations, operations);
                assert_int_equal(fixture.written_count, written);
                assert_int_equal(fixture.failed_count, 1);
                assert_true(wal_idle(fixture.manager));
                failed_count++;
            }
            start_again(at % 2 == 0);
            live(8);
            disk_fixture_run(&fixture.disk_fixture);
            start_again(true);
            wal_fixture_free(&fixture);
        }
    }
    unsigned step = (unsigned)quick_step(5);
    assert_true(rejected_count > 3 / step);
    assert_true(failed_count > 70 / step);
    if (error == ERR_NO_SPACE) assert_true(full_count > 14 / step);
}

TEST(test_a_failure_at_every_operation)
{
    fail_everywhere(ERR_IO);
}

TEST(test_disk_full_at_every_operation)
{
    fail_everywhere(ERR_NO_SPACE);
}

/* Recovery can't know which of two files with one segment number is the right one, so it must not choose. */
TEST(test_a_duplicate_segment_number)
{
    wal_fixture_init(&fixture, 1, 64 * KIB);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    for (unsigned i = 0; i < 10; i++) wal_fixture_append(&fixture, 1, 20 * KIB);
    wal_fixture_restart(&fixture, false);
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(2)));

    char name[WAL_SEGMENT_NAME_BYTES], path[128];
    wal_segment_name((struct wal_file){.number = 2, .created_as = 1}, name);
    snprintf(path, sizeof path, LOG_DIRECTORY "/%s", name);
    struct disk *disk = &fixture.disk_fixture.disk.disk;
    struct disk_file *file;
    assert_int_equal(disk_open(disk, path, DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    disk_close(disk, file);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_IO);
    assert_non_null(strstr(fixture.text, "another file has the same segment number"));

    /* The operator removes the duplicate, and no entry is lost. */
    disk_fixture_remove(&fixture.disk_fixture, path);
    wal_fixture_restart(&fixture, false);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    assert_int_equal(fixture.found.last_index, 10);
    wal_fixture_free(&fixture);
}
