/* The log manager: appending, new segments, reading, removing, a full disk, and damage. test_wal_faults.c tests crashes
   and failures at every operation. */
#include "wal_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "replog/log/wal_format.h"

#define KIB 1024u
#define MIB (1024u * 1024)

static struct bench bench;

static struct wal_metadata metadata(void)
{
    uint8_t file[SLOT_BYTES * SLOT_COUNT];
    rig_read(&bench.rig, LOG_METADATA, 0, file, sizeof file);
    struct wal_metadata out;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    assert_int_equal(wal_metadata_decode(bytes_of(file, sizeof file), &out, &generation, corruption), ERR_OK);
    assert_memory_equal(file, file + SLOT_BYTES, SLOT_BYTES);
    assert_int_equal(out.log_id, LOG_ID);
    return out;
}

static void start(uint64_t segment_bytes)
{
    bench_init(&bench, 1, segment_bytes);
    bench_recover_ok(&bench, WAL_CLEAN);
}

static void restart(enum wal_outcome outcome)
{
    bench_restart(&bench, true);
    bench_recover_ok(&bench, outcome);
    assert_int_equal(bench.result.outcome, outcome);
}

static void test_appends_and_recovers(void **state)
{
    (void)state;
    start(64 * MIB);
    assert_int_equal(bench.result.last_index, 0);
    assert_true(rig_exists(&bench.rig, bench_segment(1)));
    assert_int_equal(rig_size(&bench.rig, bench_segment(1)), WAL_FIRST_SEGMENT_BYTES);
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 1);
    for (unsigned i = 0; i < 5; i++) {
        bench.commit = bench.log.last_index;
        bench_append(&bench, 1 + i, 100 * i);
    }
    assert_int_equal(bench.log.last_index, 15);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 15);
    assert_int_equal(bench.found_commit, 10);
    /* The log continues at its old end. */
    bench_append(&bench, 2, 10);
    assert_int_equal(bench.written_bytes, WAL_BATCH_ALIGNMENT);
    restart(WAL_CLEAN);
    restart(WAL_CLEAN); /* no write since the last start */
    assert_int_equal(bench.result.last_index, 17);
    bench_free(&bench);
}

/* Each batch takes one write call and one sync, even if it begins a segment. */
static void test_one_write_and_one_sync(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 60; i++) {
        rig_run(&bench.rig);
        bench_begin_write(&bench, bench.log.last_index, 1, 3000);
        uint64_t writes = bench.rig.disk.counters.writes, syncs = bench.rig.disk.counters.syncs;
        assert_true(rig_run_one(&bench.rig));
        assert_int_equal(bench.written_count, i + 1);
        assert_int_equal(bench.rig.disk.counters.writes, writes + 1);
        assert_int_equal(bench.rig.disk.counters.syncs, syncs + 1);
    }
    assert_true(metadata().last_segment >= 4);
    bench_free(&bench);
}

static void test_segments_grow(void **state)
{
    (void)state;
    start(64 * MIB);
    bench_append(&bench, 1, 10);
    /* The spare is large enough for the usual maximum size of a batch. */
    uint64_t second = rig_size(&bench.rig, bench_segment(2));
    assert_true(second >= WAL_SEGMENT_HEADER_BYTES + wal_batch_file_bytes(WAL_BATCH_RECORD_BYTES_TARGET));
    assert_true(second >= 4 * WAL_FIRST_SEGMENT_BYTES);
    assert_int_equal(metadata().last_segment, 2);
    assert_int_equal(wal_bytes(bench.manager), WAL_FIRST_SEGMENT_BYTES);
    while (metadata().last_segment < 4) bench_append(&bench, 1, 1000 * KIB);
    assert_int_equal(rig_size(&bench.rig, bench_segment(3)), 4 * second);
    assert_int_equal(rig_size(&bench.rig, bench_segment(4)), 64 * MIB);
    assert_int_equal(wal_bytes(bench.manager), WAL_FIRST_SEGMENT_BYTES + 5 * second);
    restart(WAL_CLEAN);
    assert_int_equal(wal_bytes(bench.manager), WAL_FIRST_SEGMENT_BYTES + 5 * second);
    bench_append(&bench, 1, 10);
    bench_free(&bench);
}

/* A batch can be written between two slices of a spare that is being filled. */
static void test_an_append_does_not_wait_for_a_spare(void **state)
{
    (void)state;
    start(64 * MIB);
    bench_begin_write(&bench, 0, 1, 10);
    assert_true(rig_run_one(&bench.rig));
    assert_int_equal(bench.written_count, 1);
    unsigned between = 0;
    while (metadata().last_segment < 2) {
        assert_int_equal(rig_waiting(&bench.rig), 1); /* a slice of the spare */
        bench_begin_write(&bench, bench.log.last_index, 1, 10);
        unsigned before = bench.written_count;
        assert_true(rig_run_one(&bench.rig));
        assert_int_equal(bench.written_count, before + 1);
        assert_true(rig_run_one(&bench.rig));
        between++;
    }
    assert_true(between >= 4);
    bench_free(&bench);
}

static void test_large_batches(void **state)
{
    (void)state;
    start(128 * KIB);
    bench_append(&bench, 1, 10);
    assert_int_equal(rig_size(&bench.rig, bench_segment(2)), 128 * KIB);
    /* Neither the rest of the first segment nor the spare is large enough, so the spare grows. */
    bench_append(&bench, 3, 300 * KIB);
    assert_true(rig_size(&bench.rig, bench_segment(2)) > 900 * KIB);
    bench_append(&bench, 1, ENTRY_PAYLOAD_BYTES_MAX);
    /* Entries that exceed the size of a batch are split into several. */
    bench_append(&bench, 5, 2048 * KIB);
    assert_true(5ull * 2048 * KIB > WAL_BATCH_RECORD_BYTES_TARGET);
    assert_true(bench.written_bytes > 5ull * 2048 * KIB);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 10);
    bench_append(&bench, 1, 10);
    assert_int_equal(bench_read(&bench, 1, 11, UINT64_MAX), 11);
    restart(WAL_CLEAN);
    bench_free(&bench);
}

static void test_conflicts(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 30; i++) bench_append(&bench, 3, 500);
    bench.term++;
    bench_write(&bench, 40, 2, 100);
    assert_int_equal(bench.log.last_index, 42);
    assert_int_equal(bench_read(&bench, 1, 90, UINT64_MAX), 42);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 42);
    assert_int_equal(bench_read(&bench, 39, 42, UINT64_MAX), 4);
    bench.term++;
    bench_write(&bench, 0, 1, 100); /* replaces the whole log */
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 1);
    assert_int_equal(bench_read(&bench, 1, 42, UINT64_MAX), 1);
    bench_append(&bench, 4, 10);
    restart(WAL_CLEAN);
    bench_free(&bench);
}

static void test_reads_back(void **state)
{
    (void)state;
    start(64 * KIB);
    assert_int_equal(bench_read(&bench, 1, 10, 1000), 0); /* there are no such entries */
    for (unsigned i = 0; i < 40; i++) bench_append(&bench, 1 + i % 4, 200 + 50 * i);
    raft_index last = bench.log.last_index;
    for (raft_index first = 1; first <= last; first++) {
        assert_int_equal(bench_read(&bench, first, last, UINT64_MAX), last - first + 1);
        assert_int_equal(bench_read(&bench, first, first, UINT64_MAX), 1);
        assert_int_equal(bench_read(&bench, first, last, 1), 1); /* returns at least one entry */
        uint32_t some = bench_read(&bench, first, last, 20000);
        assert_true(some >= 1 && some < 100);
    }
    assert_int_equal(bench_read(&bench, last + 1, last + 5, UINT64_MAX), 0);
    assert_int_equal(bench_read(&bench, last, last + 5, UINT64_MAX), 1);
    restart(WAL_CLEAN);
    assert_int_equal(bench_read(&bench, 1, last, UINT64_MAX), last);

    /* Two reads wait while their entries are replaced. The reads return the entries that the log then has. The write
       goes first. */
    unsigned before = bench.read_count;
    bench.read_first = 5;
    bench_begin_read(&bench, 5, last);
    bench_begin_read(&bench, 5, last);
    assert_false(wal_idle(bench.manager));
    bench.term++;
    bench_begin_write(&bench, 20, 1, 10);
    rig_run(&bench.rig);
    assert_int_equal(bench.log.last_index, 21);
    assert_int_equal(bench.read_count, before + 2);
    assert_in_range(bench.read_entries, 1, 16);

    /* The same while the entries are removed. */
    bench_append(&bench, 30, 3000);
    bench_append(&bench, 1, 10);
    bench_snapshot(&bench, bench.log.last_index);
    bench_begin_read(&bench, 5, last);
    wal_remove_before(bench.manager, bench.log.base_index, 0);
    rig_run(&bench.rig);
    assert_int_equal(bench.read_count, before + 3);
    assert_int_equal(bench.read_entries, 0);
    bench_free(&bench);
}

static void test_removes_what_a_snapshot_covers(void **state)
{
    (void)state;
    start(64 * KIB);
    assert_int_equal(wal_remove_before(bench.manager, 0, 0), 1);
    while (metadata().last_segment < 6) bench_append(&bench, 2, 2000);
    raft_index last = bench.log.last_index;
    assert_int_equal(wal_bytes(bench.manager), 5 * 64 * KIB);

    /* The tail is kept, although a snapshot covers it. */
    bench_snapshot(&bench, last);
    assert_int_equal(wal_remove_before(bench.manager, last, UINT64_MAX), 1);
    assert_int_equal(wal_remove_before(bench.manager, 0, 0), 1);
    raft_index first = wal_remove_before(bench.manager, last, 130 * KIB);
    assert_in_range(first, 2, last);
    assert_true(rig_exists(&bench.rig, bench_segment(1))); /* only removed after the metadata are saved */
    rig_run(&bench.rig);
    uint64_t kept = metadata().first_segment;
    assert_in_range(kept, 2, 4);
    assert_true(rig_exists(&bench.rig, bench_segment(kept - 1))); /* its file may be reused */
    assert_true(rig_exists(&bench.rig, bench_segment(kept)));
    assert_int_equal(bench_read(&bench, first - 1, last, UINT64_MAX), 0);
    assert_int_equal(bench_read(&bench, first, last, UINT64_MAX), last - first + 1);

    /* The segment that is being written stays. */
    first = wal_remove_before(bench.manager, last, 0);
    rig_run(&bench.rig);
    assert_int_equal(metadata().first_segment, 5);
    /* The current segment, the spare, and the files from the second removal. The file that was kept earlier is
       deleted. */
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 2 + 5 - (unsigned)kept);
    assert_false(rig_exists(&bench.rig, bench_segment(kept - 1)));
    assert_true(first <= last);
    bench_append(&bench, 1, 10);
    restart(WAL_CLEAN);
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 2);
    assert_int_equal(bench.result.last_index, last + 1);
    bench_free(&bench);
}

/* A start doesn't read entries that a snapshot covers, whether they are damaged or not. If that snapshot is lost, the
   entries are read. */
static void test_reads_only_what_no_snapshot_covers(void **state)
{
    (void)state;
    start(64 * KIB);
    while (metadata().last_segment < 6) bench_append(&bench, 2, 2000);
    raft_index last = bench.log.last_index;
    struct model_log whole = bench.log;
    bench_snapshot(&bench, last - 1);
    rig_flip(&bench.rig, bench_segment(2), WAL_SEGMENT_HEADER_BYTES + 100, 1);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.corrupt_blocks, 0);
    assert_int_equal(bench.result.last_index, last);
    assert_int_equal(metadata().first_segment, 1);

    rig_unreadable(&bench.rig, bench_segment(1), 0, 64 * KIB);
    restart(WAL_CLEAN);
    rig_readable(&bench.rig);
    bench_append(&bench, 3, 100);
    restart(WAL_CLEAN);

    bench.log = whole;
    bench_restart(&bench, false);
    assert_int_equal(bench_recover(&bench), ERR_OK);
    assert_int_equal(bench.result.outcome, WAL_UNCERTAIN);
    assert_in_range(bench.result.last_index, 1, last - 1);
    assert_true(rig_said(&bench.rig, "log segment is damaged"));
    bench_free(&bench);
}

/* With a steady load and regular snapshots, almost no new files are created. After a restart, the log is clean, and
   files from before aren't reused. */
static void test_files_are_used_again(void **state)
{
    (void)state;
    unsigned made[2] = {0, 0};
    for (unsigned restarts = 0; restarts < 2; restarts++) {
        start(64 * KIB);
        uint64_t last = metadata().last_segment;
        for (unsigned round = 0; round < 50; round++) {
            for (uint64_t until = last + 4; last < until;) {
                bench_append(&bench, 1, 3000);
                if (metadata().last_segment == last) continue;
                last = metadata().last_segment;
                made[restarts] += rig_exists(&bench.rig, bench_segment(last));
            }
            bench_snapshot(&bench, bench.log.last_index);
            wal_remove_before(bench.manager, bench.log.last_index, 70 * KIB);
            rig_run(&bench.rig);
            assert_in_range(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 3, 8);
            if (restarts == 1 && round % 2 == 0) restart(WAL_CLEAN);
        }
        restart(WAL_CLEAN);
        bench_free(&bench);
    }
    print_message("%u %u\n", made[0], made[1]);
    assert_in_range(made[0], 1, 20); /* instead of 200 */
    assert_true(made[1] > made[0]);
}

static void test_begins_anew_after_an_installed_snapshot(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 40; i++) bench_append(&bench, 1, 3000);
    bench_begin_reset(&bench, 1000);
    assert_int_equal(bench.reset_count, 0);
    rig_run(&bench.rig);
    assert_int_equal(bench.reset_count, 1);
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 2);
    assert_int_equal(bench_read(&bench, 1, 1000, UINT64_MAX), 0);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 1000);
    bench_append(&bench, 3, 100);
    assert_int_equal(bench_read(&bench, 1001, 1003, UINT64_MAX), 3);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 1003);

    /* First a snapshot that contradicts the log, then one reset after the other. */
    bench_begin_reset(&bench, 1002);
    rig_run(&bench.rig);
    bench_append(&bench, 1, 100);
    bench_begin_reset(&bench, 1500);
    rig_run(&bench.rig);
    bench_append(&bench, 1, 100);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 1501);
    assert_int_equal(bench.reset_count, 3);
    bench_free(&bench);
}

/* ---- a full disk ---- */

static void test_a_full_disk(void **state)
{
    (void)state;
    start(64 * KIB);
    bench_append(&bench, 1, 10);
    bench.rig.disk.capacity_bytes = sim_disk_used_bytes(&bench.rig.disk) + 20 * KIB;
    assert_int_equal(metadata().last_segment, 2);
    /* Writes until the first segment and the spare are full. */
    unsigned written = 0;
    while (bench.full_count == 0) {
        bench_append(&bench, 1, 3000);
        assert_true(++written < 100);
    }
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".seg"), 2); /* incomplete spares don't use up the rest */
    for (unsigned i = 0; i < 14; i++) bench_append(&bench, 1, 3000);
    /* The next batch fits nowhere, so it waits. */
    unsigned before = bench.written_count;
    bench_begin_write(&bench, bench.log.last_index, 1, 3000);
    rig_run(&bench.rig);
    wal_tick(bench.manager);
    rig_run(&bench.rig);
    assert_int_equal(bench.written_count, before);
    assert_true(wal_idle(bench.manager));
    assert_int_equal(bench.full_count, 1); /* reported only once */
    assert_int_equal(bench.not_full_count, 0);
    assert_int_equal(bench.failed_count, 0);

    bench.rig.disk.capacity_bytes = 0;
    rig_run(&bench.rig);
    assert_int_equal(bench.written_count, before); /* the manager hasn't checked the disk yet */
    wal_tick(bench.manager);
    rig_run(&bench.rig);
    assert_int_equal(bench.written_count, before + 1);
    assert_int_equal(bench.not_full_count, 1);
    bench_append(&bench, 5, 3000);
    restart(WAL_CLEAN);
    bench_free(&bench);
}

/* Removing old segments frees the space. */
static void test_room_by_removal(void **state)
{
    (void)state;
    start(64 * KIB);
    bench.rig.disk.capacity_bytes = 64 * KIB * 3 + 8 * KIB;
    while (bench.full_count == 0) bench_append(&bench, 1, 3000);
    bench_snapshot(&bench, bench.log.last_index);
    wal_remove_before(bench.manager, bench.log.base_index, 0);
    rig_run(&bench.rig);
    wal_tick(bench.manager);
    rig_run(&bench.rig);
    assert_int_equal(bench.not_full_count, 1);

    /* The same for a reset without a spare. */
    while (bench.full_count == 1) bench_append(&bench, 1, 3000);
    bench_begin_reset(&bench, 2000);
    /* The reset isn't complete yet, so the log doesn't report the new beginning. */
    assert_int_equal(wal_remove_before(bench.manager, 2000, 0), 0);
    rig_run(&bench.rig);
    wal_tick(bench.manager);
    rig_run(&bench.rig);
    assert_int_equal(bench.reset_count, 1);
    assert_int_equal(wal_remove_before(bench.manager, 2000, 0), 2001);
    bench_append(&bench, 1, 10);
    restart(WAL_CLEAN);
    bench_free(&bench);
}

static void test_no_room_to_begin_with(void **state)
{
    (void)state;
    bench_init(&bench, 1, 64 * KIB);
    bench.rig.disk.capacity_bytes = 40 * KIB;
    assert_int_equal(bench_recover(&bench), ERR_NO_SPACE);
    assert_non_null(strstr(bench.text, LOG_DIRECTORY));
    bench_restart(&bench, true);
    bench.rig.disk.capacity_bytes = 0;
    bench_recover_ok(&bench, WAL_CLEAN);
    bench_append(&bench, 1, 10);
    bench_free(&bench);
}

/* If a spare is too small for a batch and can't grow, it can still be used for smaller ones. */
static void test_a_spare_that_cannot_grow(void **state)
{
    (void)state;
    start(64 * KIB);
    bench_append(&bench, 1, 10);
    bench.rig.disk.capacity_bytes = sim_disk_used_bytes(&bench.rig.disk) + 20 * KIB;
    bench_begin_write(&bench, 1, 1, 100 * KIB);
    rig_run(&bench.rig);
    assert_int_equal(bench.full_count, 1);
    assert_int_equal(rig_size(&bench.rig, bench_segment(2)), 64 * KIB);
    bench_restart(&bench, true);
    bench_recover_ok(&bench, WAL_CLEAN);
    for (unsigned i = 0; i < 20; i++) bench_append(&bench, 1, 3000);
    assert_int_equal(rig_size(&bench.rig, bench_segment(2)), 64 * KIB);
    bench_free(&bench);
}

/* ---- damage ---- */

/* Returns the offset of a batch, in a segment where each batch takes one unit. */
static uint64_t batch_offset(unsigned number)
{
    return WAL_SEGMENT_HEADER_BYTES + number * WAL_BATCH_ALIGNMENT;
}

/* Maybe no descriptor was free. The segment's contents are still good. */
static void test_a_segment_that_cannot_be_opened_is_not_corrupt(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 8; i++) bench_append(&bench, 1, 100);
    bench.rig.disk.fail_look_at = bench.rig.disk.counters.looks + 1;
    assert_int_equal(bench_read(&bench, 1, 8, UINT64_MAX), 0);
    assert_true(rig_said(&bench.rig, "log segment can't be opened"));
    assert_int_equal(bench.corrupt_count, 0);
    assert_int_equal(bench_read(&bench, 1, 8, UINT64_MAX), 8);
    bench_free(&bench);
}

static void test_a_corrupt_batch(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 8; i++) bench_append(&bench, 1, 100);
    rig_flip(&bench.rig, bench_segment(1), batch_offset(5) + 60, 4);
    /* A read ends before the damage, and logs its position. */
    assert_int_equal(bench_read(&bench, 1, 8, UINT64_MAX), 5);
    assert_true(rig_said(&bench.rig, bench_segment(1)));
    assert_true(rig_said(&bench.rig, "offset=24576"));
    assert_int_equal(bench_read(&bench, 6, 8, UINT64_MAX), 0);
    assert_int_equal(bench_read(&bench, 7, 8, UINT64_MAX), 2);

    bench_restart(&bench, true);
    assert_int_equal(bench_recover(&bench), ERR_OK);
    assert_int_equal(bench.result.outcome, WAL_UNCERTAIN);
    assert_int_equal(bench.result.last_index, 5);
    assert_int_equal(bench.result.known_last_index, 8);
    assert_int_equal(bench.result.known_last_term, 1);
    assert_true(bench.result.extent_known);
    /* The file and the offset are in a log line of their own, and in the recovery's result. */
    char place[200];
    snprintf(place, sizeof place, "log segment is damaged: file=%s offset=24576", bench_segment(1));
    assert_true(rig_said(&bench.rig, place));
    snprintf(place, sizeof place, "%s at offset 24576: ", bench_segment(1));
    assert_ptr_equal(strstr(bench.result.corruption, place), bench.result.corruption);
    bench.log = bench.found;
    bench.next = bench.found;

    /* The log stays uncertain, both before any repair and in the middle of one. */
    rig_run(&bench.rig);
    wal_tick(bench.manager);
    rig_run(&bench.rig);
    restart(WAL_UNCERTAIN);
    assert_int_equal(bench.result.known_last_index, 8);
    bench_append(&bench, 1, 100);
    assert_true(rig_exists(&bench.rig, bench_segment(2)));
    restart(WAL_UNCERTAIN);
    assert_int_equal(bench.result.last_index, 6);
    assert_int_equal(bench.result.known_last_index, 8);
    bench_append(&bench, 1, 100);

    /* After wal_clear_uncertainty, new segments record that the log is certain. */
    wal_clear_uncertainty(bench.manager);
    bench_append(&bench, 1, 100);
    uint64_t last = metadata().last_segment;
    assert_int_equal(last, 6);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 8);
    assert_int_equal(bench_read(&bench, 1, 8, UINT64_MAX), 8);

    /* The damaged segment is set aside instead of deleted. */
    bench_snapshot(&bench, 8);
    wal_remove_before(bench.manager, 8, 0);
    rig_run(&bench.rig);
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, "0001.seg.damaged-1"), 1);
    assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".damaged-"), 1);
    restart(WAL_CLEAN);
    bench_free(&bench);
}

static void recover_uncertain(void)
{
    bench_restart(&bench, true);
    assert_int_equal(bench_recover(&bench), ERR_OK);
    assert_int_equal(bench.result.outcome, WAL_UNCERTAIN);
    assert_false(bench.result.extent_known);
    bench.log = bench.found;
    bench.next = bench.found;
}

/* wal_clear_uncertainty is called while a header is being written that says the log is uncertain. The next
   segment's header doesn't. */
static void test_certain_in_the_midst_of_it(void **state)
{
    (void)state;
    for (int reset = 0; reset <= 1; reset++) {
        start(64 * KIB);
        bench_append(&bench, 1, 3000);
        bench_append(&bench, 1, 3000);
        rig_remove(&bench.rig, bench_segment(2)); /* this was the spare, but recovery can't know */
        recover_uncertain();
        wal_tick(bench.manager);
        rig_run(&bench.rig);
        if (reset) {
            bench_begin_reset(&bench, 10);
            assert_int_equal(rig_waiting(&bench.rig), 1);
        } else {
            bench_begin_write(&bench, 2, 1, 100);
        }
        wal_clear_uncertainty(bench.manager);
        rig_run(&bench.rig);
        recover_uncertain();
        wal_clear_uncertainty(bench.manager);
        bench_append(&bench, 1, 100);
        restart(WAL_CLEAN);

        rig_remove(&bench.rig, bench_segment(metadata().last_segment));
        recover_uncertain();
        wal_tick(bench.manager);
        rig_run(&bench.rig);
        if (reset) {
            bench_begin_reset(&bench, 20);
        } else {
            bench_begin_write(&bench, bench.log.last_index, 1, 100);
        }
        wal_clear_uncertainty(bench.manager);
        rig_run(&bench.rig);
        bench_append(&bench, 1, 100);
        restart(WAL_CLEAN);
        bench_free(&bench);
    }
}

static void test_a_missing_segment(void **state)
{
    (void)state;
    for (uint64_t missing = 1; missing <= 5; missing++) {
        start(64 * KIB);
        while (metadata().last_segment < 5) bench_append(&bench, 1, 3000);
        raft_index last = bench.log.last_index;
        rig_remove(&bench.rig, bench_segment(missing));
        bench_restart(&bench, true);
        assert_int_equal(bench_recover(&bench), ERR_OK);
        assert_int_equal(bench.result.outcome, WAL_UNCERTAIN);
        /* The fifth segment is the spare. Without it, recovery can't know this. */
        assert_int_equal(bench.result.last_index < last, missing < 5);
        /* If the last used segment or the spare is missing, the end of the log is unknown. */
        if (missing >= 4) assert_false(bench.result.extent_known);
        bench.log = bench.found;
        bench.next = bench.found;
        wal_tick(bench.manager);
        rig_run(&bench.rig);
        restart(WAL_UNCERTAIN);
        bench_append(&bench, 1, 10);
        restart(WAL_UNCERTAIN);
        wal_clear_uncertainty(bench.manager);
        bench_append(&bench, 1, 10);
        restart(WAL_CLEAN);
        bench_free(&bench);
    }
}

static void lose_metadata(bool corruption)
{
    if (corruption) {
        rig_flip(&bench.rig, LOG_METADATA, 100, 1);
        rig_flip(&bench.rig, LOG_METADATA, SLOT_BYTES + 30, 1);
    } else {
        rig_remove(&bench.rig, LOG_METADATA);
    }
}

static void test_lost_metadata(void **state)
{
    (void)state;
    for (int corruption = 0; corruption <= 1; corruption++) {
        /* An unused spare after the last segment shows that the log is complete. */
        start(64 * KIB);
        for (unsigned i = 0; i < 30; i++) bench_append(&bench, 1, 3000);
        lose_metadata(corruption);
        restart(WAL_CLEAN);
        assert_true(rig_said(&bench.rig, "log metadata are lost"));
        assert_true(rig_said(&bench.rig, LOG_METADATA));
        for (unsigned i = 0; i < 30; i++) bench_append(&bench, 1, 3000);
        restart(WAL_CLEAN);

        /* Without a spare, a later segment may be missing. Restarts don't change this. */
        uint64_t spare = metadata().last_segment;
        lose_metadata(corruption);
        rig_remove(&bench.rig, bench_segment(spare));
        recover_uncertain();
        assert_int_equal(bench.result.last_index, 60);
        wal_tick(bench.manager);
        rig_run(&bench.rig);
        recover_uncertain();
        bench_append(&bench, 1, 10);
        recover_uncertain();
        assert_int_equal(bench.result.last_index, 61);
        wal_clear_uncertainty(bench.manager);
        bench_append(&bench, 1, 10);
        restart(WAL_CLEAN);

        /* No files are left. */
        lose_metadata(corruption);
        for (uint64_t number = 1; number < 30; number++) {
            if (rig_exists(&bench.rig, bench_segment(number))) rig_remove(&bench.rig, bench_segment(number));
        }
        recover_uncertain();
        assert_int_equal(bench.result.last_index, 0);
        recover_uncertain();
        bench_free(&bench);
    }
}

static void test_other_files(void **state)
{
    (void)state;
    start(64 * KIB);
    bench_append(&bench, 2, 10);

    /* One damaged slot of the metadata does no harm, and is repaired. */
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        rig_flip(&bench.rig, LOG_METADATA, slot * SLOT_BYTES + 40, 1);
        restart(WAL_CLEAN);
        assert_true(rig_said(&bench.rig, slot == 0 ? "log metadata slot is damaged or older: file=" LOG_METADATA
                                                     " offset=0 "
                                                   : "damaged or older: file=" LOG_METADATA " offset=8192 "));
        assert_int_equal(metadata().last_segment, 2);
    }
    /* Files of an incomplete removal are deleted. Foreign files are kept. */
    struct disk_file *file;
    assert_int_equal(disk_open(&bench.rig.disk.disk, LOG_DIRECTORY "/notes.txt", DISK_WRITE | DISK_CREATE, &file),
                     ERR_OK);
    disk_close(&bench.rig.disk.disk, file);
    for (unsigned i = 0; i < 40; i++) bench_append(&bench, 1, 3000);
    bench_snapshot(&bench, bench.log.last_index);
    wal_remove_before(bench.manager, bench.log.base_index, 0);
    rig_run(&bench.rig);
    assert_int_equal(disk_open(&bench.rig.disk.disk, bench_segment(1), DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    disk_close(&bench.rig.disk.disk, file);
    sim_disk_sync_all(&bench.rig.disk);
    restart(WAL_CLEAN);
    assert_false(rig_exists(&bench.rig, bench_segment(1)));
    assert_true(rig_exists(&bench.rig, LOG_DIRECTORY "/notes.txt"));

    /* A log of a newer version is refused, and not changed. */
    uint8_t block[WAL_BLOCK_BYTES];
    uint64_t number = metadata().first_segment;
    rig_read(&bench.rig, bench_segment(number), 0, block, sizeof block);
    put_u32(block + 12, WAL_VERSION + 1);
    put_u32(block + 4, crc32c(crc32c(0, block, 4), block + 8, sizeof block - 8));
    rig_write(&bench.rig, bench_segment(number), 0, block, sizeof block);
    bench_restart(&bench, true);
    uint64_t operations = bench.rig.disk.counters.operations;
    assert_int_equal(bench_recover(&bench), ERR_BAD_VERSION);
    assert_int_equal(bench.rig.disk.counters.operations, operations);
    assert_non_null(strstr(bench.text, ".seg"));
    bench_free(&bench);
}

/* Unreadable sectors count as damage at any position. All readable data around them are used. */
static void test_what_cannot_be_read(void **state)
{
    (void)state;
    for (uint64_t offset = 0; offset < batch_offset(10); offset += WAL_BATCH_ALIGNMENT) {
        start(64 * KIB);
        for (unsigned i = 0; i < 8; i++) bench_append(&bench, 1, 100);
        rig_unreadable(&bench.rig, bench_segment(1), offset + 700, 1);
        bench_restart(&bench, true);
        assert_int_equal(bench_recover(&bench), ERR_OK);
        assert_int_equal(bench.result.outcome, WAL_UNCERTAIN);
        assert_true(rig_said(&bench.rig, bench_segment(1)));
        assert_true(rig_said(&bench.rig, "Input/output error"));
        raft_index good = offset < batch_offset(0) ? 8 : (offset - batch_offset(0)) / WAL_BATCH_ALIGNMENT;
        assert_int_equal(bench.result.last_index, good < 8 ? good : 8);
        if (good < 7) assert_int_equal(bench.result.known_last_index, 8);
        assert_int_equal(bench.result.extent_known, good < 7);
        bench.log = bench.found;
        bench.next = bench.found;
        bench_append(&bench, 1, 100);
        wal_clear_uncertainty(bench.manager);
        bench_append(&bench, 1, 100);
        rig_readable(&bench.rig);
        restart(WAL_CLEAN);
        bench_free(&bench);
    }
    /* For the metadata, one readable slot is enough. */
    start(64 * KIB);
    bench_append(&bench, 1, 100);
    rig_unreadable(&bench.rig, LOG_METADATA, SLOT_BYTES, 1);
    restart(WAL_CLEAN);
    rig_unreadable(&bench.rig, LOG_METADATA, 0, 2 * SLOT_BYTES);
    restart(WAL_CLEAN);
    assert_true(rig_said(&bench.rig, "log metadata are lost"));
    bench_free(&bench);
}

/* ---- damage that is found on a running node ---- */

/* The damage is in a full segment, or in the current one. In both cases, the segment is removed as soon as a snapshot
   covers it. */
static void test_corruption_found_while_serving(void **state)
{
    (void)state;
    for (int current = 0; current <= 1; current++) {
        for (int idle = 0; idle <= 1; idle++) {
            start(64 * KIB);
            while (metadata().last_segment < 4) bench_append(&bench, 1, 3000);
            raft_index last = bench.log.last_index, until;
            uint64_t number = current ? 3 : 2;
            assert_int_equal(wal_corrupt_segments(bench.manager, &until), 0);
            rig_flip(&bench.rig, bench_segment(number), batch_offset(0) + 60, 4);
            wal_mark_corrupt(bench.manager, number, batch_offset(0), "the test says so");
            wal_mark_corrupt(bench.manager, number, batch_offset(0), "once only");
            wal_mark_corrupt(bench.manager, 77, 0, "never was");
            assert_int_equal(bench.corrupt_count, 1);
            assert_true(rig_said(&bench.rig, bench_segment(number)));
            assert_int_equal(wal_corrupt_segments(bench.manager, &until), 1);
            assert_int_equal(until == last, current);
            assert_true(until <= last && until > 0);

            if (!idle) bench_append(&bench, 3, 10);
            rig_run(&bench.rig);
            if (idle) bench_append(&bench, 3, 10);
            /* Later entries are in another segment. */
            assert_int_equal(wal_corrupt_segments(bench.manager, &until), 1);
            assert_true(until <= last);
            assert_int_equal(bench_read(&bench, last + 1, last + 3, UINT64_MAX), 3);

            /* No snapshot covers the damaged segment yet, so it stays. */
            wal_remove_before(bench.manager, until - 1, UINT64_MAX);
            rig_run(&bench.rig);
            assert_true(rig_exists(&bench.rig, bench_segment(number)));
            bench_snapshot(&bench, until);
            assert_int_equal(wal_remove_before(bench.manager, until, UINT64_MAX), until + 1);
            rig_run(&bench.rig);
            assert_int_equal(wal_corrupt_segments(bench.manager, &until), 0);
            assert_int_equal(rig_count(&bench.rig, LOG_DIRECTORY, ".damaged-1"), 1);
            assert_false(rig_exists(&bench.rig, bench_segment(number)));
            assert_false(rig_exists(&bench.rig, bench_segment(1))); /* gone with the damaged one after it */
            restart(WAL_CLEAN);
            assert_int_equal(bench.result.last_index, last + 3);
            bench_append(&bench, 1, 10);
            restart(WAL_CLEAN);
            bench_free(&bench);
        }
    }
}

/* The log is idle, and the snapshot covers everything. The damaged segment is removed, and the log begins again with
   only a header. */
static void test_corruption_in_an_idle_log(void **state)
{
    (void)state;
    start(64 * KIB);
    for (unsigned i = 0; i < 5; i++) bench_append(&bench, 1, 100);
    rig_flip(&bench.rig, bench_segment(1), batch_offset(4) + 60, 4); /* the last batch of all */
    assert_int_equal(bench_read(&bench, 5, 5, UINT64_MAX), 0);
    assert_int_equal(bench.corrupt_count, 1);
    rig_run(&bench.rig);
    bench_snapshot(&bench, 5);
    assert_int_equal(wal_remove_before(bench.manager, 5, UINT64_MAX), 6);
    rig_run(&bench.rig);
    raft_index until;
    assert_int_equal(wal_corrupt_segments(bench.manager, &until), 0);
    restart(WAL_CLEAN);
    bench_append(&bench, 2, 100);
    restart(WAL_CLEAN);
    assert_int_equal(bench.result.last_index, 7);
    bench_free(&bench);
}

/* After a crash at any point, all acknowledged entries are there, or the log is uncertain. */
static void test_a_crash_while_corruption_is_repaired(void **state)
{
    (void)state;
    for (int write = 0; write <= 1; write++) {
        bool crashed = true;
        unsigned certain = 0, uncertain = 0;
        for (uint64_t at = 1; crashed; at++) {
            bench_init(&bench, at, 64 * KIB);
            bench_recover_ok(&bench, WAL_CLEAN);
            while (metadata().last_segment < 4) bench_append(&bench, 1, 3000);
            raft_index last = bench.log.last_index, until;
            rig_flip(&bench.rig, bench_segment(3), batch_offset(0) + 60, 4);
            bench.rig.disk.crash_at = bench.rig.disk.counters.operations + at;
            wal_mark_corrupt(bench.manager, 3, batch_offset(0), "the test says so");
            if (write) bench_begin_write(&bench, last, 2, 100);
            rig_run(&bench.rig);
            if (!bench.rig.disk.dead) {
                bench.log = bench.next;
                wal_corrupt_segments(bench.manager, &until);
                bench_snapshot(&bench, until);
                wal_remove_before(bench.manager, until, UINT64_MAX);
                rig_run(&bench.rig);
            }
            crashed = bench.rig.disk.dead;
            bench_restart(&bench, true);
            assert_int_equal(bench_recover(&bench), ERR_OK);
            if (bench.result.outcome == WAL_UNCERTAIN) {
                uncertain++;
                assert_true(crashed);
                assert_true(bench.result.last_index < last);
                assert_true(bench.result.known_last_index >= last);
            } else {
                certain++;
                assert_true(bench.result.last_index >= bench.log.last_index);
            }
            bench_free(&bench);
        }
        assert_true(uncertain > 1 && certain > 1);
    }
}

static void test_the_metadata_are_saved_again(void **state)
{
    (void)state;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        for (uint64_t at = 0; at < 4; at++) {
            start(64 * KIB);
            bench_append(&bench, 1, 100);
            rig_flip(&bench.rig, LOG_METADATA, slot * SLOT_BYTES + 40, 1);
            if (at > 0) bench.rig.disk.crash_at = bench.rig.disk.counters.operations + at;
            wal_resave_metadata(bench.manager, slot);
            assert_true(wal_resaving_metadata(bench.manager));
            rig_run(&bench.rig);
            if (at == 0) {
                assert_false(wal_resaving_metadata(bench.manager));
                assert_int_equal(metadata().last_segment, 2); /* both slots are equal */
            }
            rig_drop(&bench.rig);
            restart(WAL_CLEAN);
            assert_false(rig_said(&bench.rig, "log metadata are lost"));
            bench_append(&bench, 1, 100);
            bench_free(&bench);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_appends_and_recovers),
        cmocka_unit_test(test_one_write_and_one_sync),
        cmocka_unit_test(test_segments_grow),
        cmocka_unit_test(test_an_append_does_not_wait_for_a_spare),
        cmocka_unit_test(test_large_batches),
        cmocka_unit_test(test_conflicts),
        cmocka_unit_test(test_reads_back),
        cmocka_unit_test(test_removes_what_a_snapshot_covers),
        cmocka_unit_test(test_reads_only_what_no_snapshot_covers),
        cmocka_unit_test(test_files_are_used_again),
        cmocka_unit_test(test_begins_anew_after_an_installed_snapshot),
        cmocka_unit_test(test_a_full_disk),
        cmocka_unit_test(test_room_by_removal),
        cmocka_unit_test(test_no_room_to_begin_with),
        cmocka_unit_test(test_a_spare_that_cannot_grow),
        cmocka_unit_test(test_a_segment_that_cannot_be_opened_is_not_corrupt),
        cmocka_unit_test(test_a_corrupt_batch),
        cmocka_unit_test(test_certain_in_the_midst_of_it),
        cmocka_unit_test(test_a_missing_segment),
        cmocka_unit_test(test_lost_metadata),
        cmocka_unit_test(test_other_files),
        cmocka_unit_test(test_what_cannot_be_read),
        cmocka_unit_test(test_corruption_found_while_serving),
        cmocka_unit_test(test_corruption_in_an_idle_log),
        cmocka_unit_test(test_a_crash_while_corruption_is_repaired),
        cmocka_unit_test(test_the_metadata_are_saved_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
