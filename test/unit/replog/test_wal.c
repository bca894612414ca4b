/* The WAL: appending, new segments, reading, removing, and a full disk. test_wal_repair.c tests corruption, and
   test_wal_faults.c tests crashes and failures at every operation. */
#include "wal_steps.h"

TEST(test_appends_and_recovers)
{
    start(64 * MIB);
    assert_int_equal(fixture.result.last_index, 0);
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(1)));
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(1)), WAL_FIRST_SEGMENT_BYTES);
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 1);
    for (unsigned i = 0; i < 5; i++) {
        fixture.commit = fixture.log.last_index;
        wal_fixture_append(&fixture, 1 + i, 100 * i);
    }
    assert_int_equal(fixture.log.last_index, 15);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 15);
    assert_int_equal(fixture.found_commit, 10);
    /* The log continues at its old end. */
    wal_fixture_append(&fixture, 2, 10);
    assert_int_equal(fixture.written_bytes, WAL_BATCH_ALIGNMENT);
    restart(WAL_CLEAN);
    restart(WAL_CLEAN); /* no write since the last start */
    assert_int_equal(fixture.result.last_index, 17);
    wal_fixture_free(&fixture);
}

/* Each batch takes one write call and one sync. A new segment adds its header and the two slots of the metadata. */
TEST(test_one_write_and_one_sync)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 60; i++) {
        disk_fixture_run(&fixture.disk_fixture);
        uint64_t segment = metadata().last_segment;
        wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 3000);
        uint64_t writes = fixture.disk_fixture.disk.counters.writes, syncs = fixture.disk_fixture.disk.counters.syncs;
        while (fixture.written_count == i) assert_true(disk_fixture_run_one(&fixture.disk_fixture));

        unsigned expected = metadata().last_segment == segment ? 1 : 2 + SLOT_COUNT;
        assert_int_equal(fixture.disk_fixture.disk.counters.writes, writes + expected);
        assert_int_equal(fixture.disk_fixture.disk.counters.syncs, syncs + expected);
    }
    assert_true(metadata().last_segment >= 4);
    wal_fixture_free(&fixture);
}

TEST(test_segments_grow)
{
    start(64 * MIB);
    wal_fixture_append(&fixture, 1, 10);
    /* The spare is large enough for the usual maximum size of a batch. */
    uint64_t second = disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(2));
    assert_true(second >= WAL_SEGMENT_HEADER_BYTES + wal_batch_file_bytes(WAL_BATCH_RECORD_BYTES_TARGET));
    assert_true(second >= 4 * WAL_FIRST_SEGMENT_BYTES);
    assert_int_equal(metadata().last_segment, 1);
    assert_int_equal(wal_bytes(fixture.manager), WAL_FIRST_SEGMENT_BYTES);
    while (metadata().last_segment < 3) wal_fixture_append(&fixture, 1, 1000 * KIB);
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(3)), 4 * second);
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(4)), 64 * MIB);
    assert_int_equal(wal_bytes(fixture.manager), WAL_FIRST_SEGMENT_BYTES + 5 * second);
    restart(WAL_CLEAN);
    assert_int_equal(wal_bytes(fixture.manager), WAL_FIRST_SEGMENT_BYTES + 5 * second);
    wal_fixture_append(&fixture, 1, 10);
    wal_fixture_free(&fixture);
}

/* A batch can be written between two steps of filling a spare. */
TEST(test_an_append_does_not_wait_for_a_spare)
{
    start(64 * MIB);
    wal_fixture_begin_write(&fixture, 0, 1, 10);
    while (fixture.written_count == 0) assert_true(disk_fixture_run_one(&fixture.disk_fixture));
    unsigned between = 0;
    while (disk_fixture_waiting(&fixture.disk_fixture) > 0) {
        assert_int_equal(disk_fixture_waiting(&fixture.disk_fixture), 1); /* one step of filling the spare */
        wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 10);
        unsigned before = fixture.written_count;
        assert_true(disk_fixture_run_one(&fixture.disk_fixture));
        assert_int_equal(fixture.written_count, before + 1);
        assert_true(disk_fixture_run_one(&fixture.disk_fixture));
        between++;
    }
    assert_true(between >= 4);
    wal_fixture_free(&fixture);
}

TEST(test_large_batches)
{
    start(128 * KIB);
    wal_fixture_append(&fixture, 1, 10);
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(2)), 128 * KIB);
    /* Neither the rest of the first segment nor the spare is large enough, so the spare grows. */
    wal_fixture_append(&fixture, 3, 300 * KIB);
    assert_true(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(2)) > 900 * KIB);
    wal_fixture_append(&fixture, 1, ENTRY_PAYLOAD_BYTES_MAX);
    /* Entries that exceed the size of a batch are split into several. */
    wal_fixture_append(&fixture, 5, 2048 * KIB);
    assert_true(5ull * 2048 * KIB > WAL_BATCH_RECORD_BYTES_TARGET);
    assert_true(fixture.written_bytes > 5ull * 2048 * KIB);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 10);
    wal_fixture_append(&fixture, 1, 10);
    assert_int_equal(wal_fixture_read(&fixture, 1, 11, UINT64_MAX), 11);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

TEST(test_conflicts)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 30; i++) wal_fixture_append(&fixture, 3, 500);
    fixture.term++;
    wal_fixture_write(&fixture, 40, 2, 100);
    assert_int_equal(fixture.log.last_index, 42);
    assert_int_equal(wal_fixture_read(&fixture, 1, 90, UINT64_MAX), 42);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 42);
    assert_int_equal(wal_fixture_read(&fixture, 39, 42, UINT64_MAX), 4);
    fixture.term++;
    wal_fixture_write(&fixture, 0, 1, 100); /* replaces the whole log */
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 1);
    assert_int_equal(wal_fixture_read(&fixture, 1, 42, UINT64_MAX), 1);
    wal_fixture_append(&fixture, 4, 10);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

TEST(test_reads_back)
{
    start(64 * KIB);
    assert_int_equal(wal_fixture_read(&fixture, 1, 10, 1000), 0); /* there are no such entries */
    for (unsigned i = 0; i < 40; i++) wal_fixture_append(&fixture, 1 + i % 4, 200 + 50 * i);
    raft_index last = fixture.log.last_index;
    for (raft_index first = 1; first <= last; first++) {
        assert_int_equal(wal_fixture_read(&fixture, first, last, UINT64_MAX), last - first + 1);
        assert_int_equal(wal_fixture_read(&fixture, first, first, UINT64_MAX), 1);
        assert_int_equal(wal_fixture_read(&fixture, first, last, 1), 1); /* returns at least one entry */
        uint32_t some = wal_fixture_read(&fixture, first, last, 20000);
        assert_true(some >= 1 && some < 100);
    }
    assert_int_equal(wal_fixture_read(&fixture, last + 1, last + 5, UINT64_MAX), 0);
    assert_int_equal(wal_fixture_read(&fixture, last, last + 5, UINT64_MAX), 1);
    restart(WAL_CLEAN);
    assert_int_equal(wal_fixture_read(&fixture, 1, last, UINT64_MAX), last);

    /* Two reads wait while their entries are replaced. The reads return the entries that the log then has. The write
       goes first. */
    unsigned before = fixture.read_count;
    fixture.read_first = 5;
    wal_fixture_begin_read(&fixture, 5, last);
    wal_fixture_begin_read(&fixture, 5, last);
    assert_false(wal_idle(fixture.manager));
    fixture.term++;
    wal_fixture_begin_write(&fixture, 20, 1, 10);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.log.last_index, 21);
    assert_int_equal(fixture.read_count, before + 2);
    assert_in_range(fixture.read_entries, 1, 16);

    /* The same while the entries are removed. */
    wal_fixture_append(&fixture, 30, 3000);
    wal_fixture_append(&fixture, 1, 10);
    wal_fixture_snapshot(&fixture, fixture.log.last_index);
    wal_fixture_begin_read(&fixture, 5, last);
    wal_remove_before(fixture.manager, fixture.log.base_index, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.read_count, before + 3);
    assert_int_equal(fixture.read_entries, 0);
    wal_fixture_free(&fixture);
}

static void count_read_bytes(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size)
{
    (void)node, (void)path, (void)offset, (void)data;
    *(uint64_t *)user += size;
}

TEST(test_small_reads_of_large_batches_read_each_byte_once)
{
    start(64 * MIB);
    uint64_t stored_bytes = wal_written_bytes(fixture.manager), read_bytes = 0;
    for (unsigned i = 0; i < 3; i++) wal_fixture_append(&fixture, 50, 4000);
    stored_bytes = wal_written_bytes(fixture.manager) - stored_bytes;
    fixture.disk_fixture.disk.hooks = &(struct sim_disk_hooks){.reading = count_read_bytes};
    fixture.disk_fixture.disk.hooks_user = &read_bytes;

    for (raft_index next = 1; next <= 150; next += fixture.read_entries)
        assert_in_range(wal_fixture_read(&fixture, next, 150, 30000), 1, 7);
    assert_int_equal(read_bytes, stored_bytes);
    wal_fixture_free(&fixture);
}

/* The fixture compares each entry that is read with its model of the log. */
TEST(test_a_partly_read_batch_yields_no_replaced_entries)
{
    start(64 * MIB);
    wal_fixture_append(&fixture, 20, 1000);
    assert_int_equal(wal_fixture_read(&fixture, 1, 20, 1), 1);
    fixture.term++;
    wal_fixture_write(&fixture, 10, 5, 1000);
    assert_int_equal(wal_fixture_read(&fixture, 2, 20, UINT64_MAX), 14);

    assert_int_equal(wal_fixture_read(&fixture, 1, 20, 1), 1);
    fixture.term++;
    wal_fixture_write(&fixture, 0, 20, 1000);
    assert_int_equal(wal_fixture_read(&fixture, 2, 20, UINT64_MAX), 19);
    wal_fixture_free(&fixture);
}

TEST(test_removes_what_a_snapshot_covers)
{
    start(64 * KIB);
    assert_int_equal(wal_remove_before(fixture.manager, 0, 0), 1);
    while (metadata().last_segment < 5) wal_fixture_append(&fixture, 2, 2000);
    raft_index last = fixture.log.last_index;
    assert_int_equal(wal_bytes(fixture.manager), 5 * 64 * KIB);

    /* The tail is kept, although a snapshot covers it. */
    wal_fixture_snapshot(&fixture, last);
    assert_int_equal(wal_remove_before(fixture.manager, last, UINT64_MAX), 1);
    assert_int_equal(wal_remove_before(fixture.manager, 0, 0), 1);
    raft_index first = wal_remove_before(fixture.manager, last, 130 * KIB);
    assert_in_range(first, 2, last);
    assert_true(disk_fixture_exists(&fixture.disk_fixture,
                                    wal_fixture_segment(1))); /* only removed after the metadata are saved */
    disk_fixture_run(&fixture.disk_fixture);
    uint64_t kept = metadata().first_segment;
    assert_in_range(kept, 2, 4);
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(kept - 1))); /* its file may be reused */
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(kept)));
    assert_int_equal(wal_fixture_read(&fixture, first - 1, last, UINT64_MAX), 0);
    assert_int_equal(wal_fixture_read(&fixture, first, last, UINT64_MAX), last - first + 1);

    /* The segment that is being written stays. */
    first = wal_remove_before(fixture.manager, last, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(metadata().first_segment, 5);
    /* The current segment, the spare, and the files from the second removal. The file that was kept earlier is
       deleted. */
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 2 + 5 - (unsigned)kept);
    assert_false(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(kept - 1)));
    assert_true(first <= last);
    wal_fixture_append(&fixture, 1, 10);
    restart(WAL_CLEAN);
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 2);
    assert_int_equal(fixture.result.last_index, last + 1);
    wal_fixture_free(&fixture);
}

/* A start doesn't read entries that a snapshot covers, whether they are corrupt or not. If that snapshot is lost, the
   entries are read. */
TEST(test_reads_only_what_no_snapshot_covers)
{
    start(64 * KIB);
    while (metadata().last_segment < 5) wal_fixture_append(&fixture, 2, 2000);
    raft_index last = fixture.log.last_index;
    struct model_log whole = fixture.log;
    wal_fixture_snapshot(&fixture, last - 1);
    disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(2), WAL_SEGMENT_HEADER_BYTES + 100, 1);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.corrupt_blocks, 0);
    assert_int_equal(fixture.result.last_index, last);
    assert_int_equal(metadata().first_segment, 1);

    disk_fixture_unreadable(&fixture.disk_fixture, wal_fixture_segment(1), 0, 64 * KIB);
    restart(WAL_CLEAN);
    disk_fixture_readable(&fixture.disk_fixture);
    wal_fixture_append(&fixture, 3, 100);
    restart(WAL_CLEAN);

    fixture.log = whole;
    wal_fixture_restart(&fixture, false);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_in_range(fixture.result.last_index, 1, last - 1);
    assert_true(disk_fixture_logged(&fixture.disk_fixture, "WAL segment is corrupt"));
    wal_fixture_free(&fixture);
}

/* With a steady load and regular snapshots, almost no new files are created. After a restart, the log is clean, and
   files from before aren't reused. */
TEST(test_files_are_used_again)
{
    unsigned made[2] = {0, 0};
    for (unsigned restarts = 0; restarts < 2; restarts++) {
        start(64 * KIB);
        uint64_t last = metadata().last_segment;
        for (unsigned round = 0; round < 50; round++) {
            for (uint64_t until = last + 4; last < until;) {
                wal_fixture_append(&fixture, 1, 3000);
                if (metadata().last_segment == last) continue;
                last = metadata().last_segment;
                made[restarts] += disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(last + 1));
            }
            wal_fixture_snapshot(&fixture, fixture.log.last_index);
            wal_remove_before(fixture.manager, fixture.log.last_index, 70 * KIB);
            disk_fixture_run(&fixture.disk_fixture);
            assert_in_range(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 3, 8);
            if (restarts == 1 && round % 2 == 0) restart(WAL_CLEAN);
        }
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
    print_message("%u %u\n", made[0], made[1]);
    assert_in_range(made[0], 1, 20); /* instead of 200 */
    assert_true(made[1] > made[0]);
}

TEST(test_resets_after_an_installed_snapshot)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 40; i++) wal_fixture_append(&fixture, 1, 3000);
    wal_fixture_begin_reset(&fixture, 1000);
    assert_int_equal(fixture.reset_count, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.reset_count, 1);
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 2);
    assert_int_equal(wal_fixture_read(&fixture, 1, 1000, UINT64_MAX), 0);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 1000);
    wal_fixture_append(&fixture, 3, 100);
    assert_int_equal(wal_fixture_read(&fixture, 1001, 1003, UINT64_MAX), 3);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 1003);

    /* First a snapshot that contradicts the log, then one reset after the other. */
    wal_fixture_begin_reset(&fixture, 1002);
    disk_fixture_run(&fixture.disk_fixture);
    wal_fixture_append(&fixture, 1, 100);
    wal_fixture_begin_reset(&fixture, 1500);
    disk_fixture_run(&fixture.disk_fixture);
    wal_fixture_append(&fixture, 1, 100);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 1501);
    assert_int_equal(fixture.reset_count, 3);
    wal_fixture_free(&fixture);
}

/* Appends 8 MiB in batches of this size, and returns the number of writes beyond those of the batches. */
static uint64_t extra_writes(unsigned batch_bytes)
{
    const uint64_t *writes = &fixture.disk_fixture.disk.counters.writes;
    uint64_t before = *writes;
    for (unsigned i = 0; i < 8 * MIB / batch_bytes; i++) wal_fixture_append(&fixture, 1, batch_bytes);
    return *writes - before - 8 * MIB / batch_bytes;
}

TEST(test_only_segments_for_small_batches_are_written_twice)
{
    start(1 * MIB);
    uint64_t for_small = extra_writes(32 * KIB);
    extra_writes(128 * KIB);
    uint64_t for_large = extra_writes(128 * KIB);
    assert_true(for_large <= 10 * (1 + SLOT_COUNT)); /* header and metadata of each of at most ten segments */
    assert_true(for_small > for_large + 4);
    assert_true(extra_writes(32 * KIB) > for_large + 4);

    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, fixture.log.last_index);
    wal_fixture_free(&fixture);
}

/* ---- a full disk ---- */

TEST(test_a_blocked_append_gets_a_small_segment)
{
    struct sim_disk *disk = &fixture.disk_fixture.disk;
    start(2 * MIB);
    wal_fixture_append(&fixture, 1, 10);
    disk->capacity_bytes = sim_disk_used_bytes(disk) + WAL_FIRST_SEGMENT_BYTES;
    while (!wal_is_full(fixture.manager) || wal_unused_bytes(fixture.manager) > 300 * KIB)
        wal_fixture_append(&fixture, 1, 200 * KIB);

    unsigned before = fixture.written_count;
    wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 400 * KIB);
    assert_true(wal_is_blocked(fixture.manager));
    wal_tick(fixture.manager);
    while (wal_is_blocked(fixture.manager)) assert_true(disk_fixture_run_one(&fixture.disk_fixture));
    assert_int_equal(wal_segment_count(fixture.manager), 2); /* the switch is still to come, but needs no space */
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.written_count, before + 1);
    assert_int_equal(fixture.not_full_count, 0);

    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, fixture.log.last_index);
    wal_fixture_free(&fixture);
}

TEST(test_a_full_disk)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 1, 10);
    fixture.disk_fixture.disk.capacity_bytes = sim_disk_used_bytes(&fixture.disk_fixture.disk) + 20 * KIB;
    assert_int_equal(metadata().last_segment, 1);
    /* Writes until the first segment and the spare are full. */
    unsigned written = 0;
    while (fixture.full_count == 0) {
        wal_fixture_append(&fixture, 1, 3000);
        assert_true(++written < 100);
    }
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"),
                     2); /* incomplete spares don't use up the rest */
    for (unsigned i = 0; i < 14; i++) wal_fixture_append(&fixture, 1, 3000);
    /* The next batch fits nowhere, so it waits. */
    unsigned before = fixture.written_count;
    wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 3000);
    disk_fixture_run(&fixture.disk_fixture);
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.written_count, before);
    assert_true(wal_idle(fixture.manager));
    assert_int_equal(fixture.full_count, 1); /* reported only once */
    assert_int_equal(fixture.not_full_count, 0);
    assert_int_equal(fixture.failed_count, 0);

    fixture.disk_fixture.disk.capacity_bytes = 0;
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.written_count, before); /* the WAL hasn't checked the disk yet */
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.written_count, before + 1);
    assert_int_equal(fixture.not_full_count, 1);
    wal_fixture_append(&fixture, 5, 3000);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

/* Removing old segments frees the space. */
TEST(test_removal_frees_space)
{
    start(64 * KIB);
    fixture.disk_fixture.disk.capacity_bytes = 64 * KIB * 3 + 8 * KIB;
    while (fixture.full_count == 0) wal_fixture_append(&fixture, 1, 3000);
    wal_fixture_snapshot(&fixture, fixture.log.last_index);
    wal_remove_before(fixture.manager, fixture.log.base_index, 0);
    disk_fixture_run(&fixture.disk_fixture);
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.not_full_count, 1);

    /* The same for a reset without a spare. */
    while (fixture.full_count == 1) wal_fixture_append(&fixture, 1, 3000);
    wal_fixture_begin_reset(&fixture, 2000);
    /* The reset isn't complete yet, so the log doesn't report the new beginning. */
    assert_int_equal(wal_remove_before(fixture.manager, 2000, 0), 0);
    disk_fixture_run(&fixture.disk_fixture);
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.reset_count, 1);
    assert_int_equal(wal_remove_before(fixture.manager, 2000, 0), 2001);
    wal_fixture_append(&fixture, 1, 10);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

TEST(test_disk_full_from_the_start)
{
    wal_fixture_init(&fixture, 1, 64 * KIB);
    fixture.disk_fixture.disk.capacity_bytes = 40 * KIB;
    assert_int_equal(wal_fixture_recover(&fixture), ERR_NO_SPACE);
    assert_non_null(strstr(fixture.text, LOG_DIRECTORY));
    wal_fixture_restart(&fixture, true);
    fixture.disk_fixture.disk.capacity_bytes = 0;
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    wal_fixture_append(&fixture, 1, 10);
    wal_fixture_free(&fixture);
}

/* If a spare is too small for a batch and can't grow, it can still be used for smaller ones. */
TEST(test_a_spare_that_cannot_grow)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 1, 10);
    fixture.disk_fixture.disk.capacity_bytes = sim_disk_used_bytes(&fixture.disk_fixture.disk) + 20 * KIB;
    wal_fixture_begin_write(&fixture, 1, 1, 100 * KIB);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.full_count, 1);
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(2)), 64 * KIB);
    wal_fixture_restart(&fixture, true);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    for (unsigned i = 0; i < 20; i++) wal_fixture_append(&fixture, 1, 3000);
    assert_int_equal(disk_fixture_size(&fixture.disk_fixture, wal_fixture_segment(2)), 64 * KIB);
    wal_fixture_free(&fixture);
}

/* ---- files that are kept for recycling ---- */

/* Returns with an empty queue, and with segment 1 as the oldest of the files that a snapshot has made obsolete. */
static void keep_files(void)
{
    start(64 * KIB);
    while (metadata().last_segment < 5) wal_fixture_append(&fixture, 1, 3000);
    wal_fixture_snapshot(&fixture, fixture.log.last_index);
    wal_remove_before(fixture.manager, fixture.log.last_index, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(1)));
}

/* Somebody deletes the file before, while, or after it is verified. */
TEST(test_a_kept_file_is_deleted)
{
    for (unsigned jobs = 0; jobs < 4; jobs++) {
        keep_files();
        wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 55000); /* it begins the next segment */
        for (unsigned i = 0; i < jobs; i++) assert_true(disk_fixture_run_one(&fixture.disk_fixture));
        disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(1));
        disk_fixture_run(&fixture.disk_fixture);
        for (unsigned i = 0; i < 3; i++) wal_fixture_append(&fixture, 1, 55000);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

/* The spare must grow for a large batch, and only the kept files have the space. */
TEST(test_kept_files_give_way_on_a_full_disk)
{
    keep_files();
    fixture.disk_fixture.disk.capacity_bytes = sim_disk_used_bytes(&fixture.disk_fixture.disk);
    wal_fixture_append(&fixture, 1, 100 * KIB);
    assert_int_equal(fixture.full_count, 0);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}
