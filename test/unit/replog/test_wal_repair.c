/* The WAL with corrupt, unreadable or missing files: what it reports, and how it becomes clean again.
   test_wal_corruption.c tests the scan that finds corruption at a start. */
#include "wal_steps.h"

#include "base/crc32c.h"

/* Returns the offset of a batch, in a segment where each batch takes one unit. */
static uint64_t batch_offset(unsigned number)
{
    return WAL_SEGMENT_HEADER_BYTES + number * WAL_BATCH_ALIGNMENT;
}

/* Maybe no descriptor was free. The segment's contents are still good. */
TEST(test_a_segment_that_cannot_be_opened_is_not_corrupt)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 8; i++) wal_fixture_append(&fixture, 1, 100);
    fixture.disk_fixture.disk.fail_read_at = fixture.disk_fixture.disk.counters.reads + 1;
    assert_int_equal(wal_fixture_read(&fixture, 1, 8, UINT64_MAX), 0);
    assert_true(disk_fixture_logged(&fixture.disk_fixture, "cannot open WAL segment"));
    assert_int_equal(fixture.corrupt_count, 0);
    assert_int_equal(wal_fixture_read(&fixture, 1, 8, UINT64_MAX), 8);
    wal_fixture_free(&fixture);
}

TEST(test_a_corrupt_batch)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 8; i++) wal_fixture_append(&fixture, 1, 100);
    disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(1), batch_offset(5) + 60, 4);
    /* A read ends before the corruption, and logs its position. */
    assert_int_equal(wal_fixture_read(&fixture, 1, 8, UINT64_MAX), 5);
    assert_true(disk_fixture_logged(&fixture.disk_fixture, wal_fixture_segment(1)));
    assert_true(disk_fixture_logged(&fixture.disk_fixture, "offset=24576"));
    assert_int_equal(wal_fixture_read(&fixture, 6, 8, UINT64_MAX), 0);
    assert_int_equal(wal_fixture_read(&fixture, 7, 8, UINT64_MAX), 2);

    wal_fixture_restart(&fixture, true);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_int_equal(fixture.result.last_index, 5);
    assert_int_equal(fixture.result.known_last_index, 8);
    assert_int_equal(fixture.result.known_last_term, 1);
    assert_true(fixture.result.extent_known);
    /* The file and the offset are in a log line of their own, and in the recovery's result. */
    char place[200];
    snprintf(place, sizeof place, "WAL segment is corrupt: file=%s offset=24576", wal_fixture_segment(1));
    assert_true(disk_fixture_logged(&fixture.disk_fixture, place));
    snprintf(place, sizeof place, "%s at offset 24576: ", wal_fixture_segment(1));
    assert_ptr_equal(strstr(fixture.result.corruption, place), fixture.result.corruption);
    fixture.log = fixture.found;
    fixture.next = fixture.found;

    /* The log stays uncertain, both before any repair and in the middle of one. */
    disk_fixture_run(&fixture.disk_fixture);
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    restart(WAL_UNCERTAIN);
    assert_int_equal(fixture.result.known_last_index, 8);
    wal_fixture_append(&fixture, 1, 100);
    assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(2)));
    restart(WAL_UNCERTAIN);
    assert_int_equal(fixture.result.last_index, 6);
    assert_int_equal(fixture.result.known_last_index, 8);
    wal_fixture_append(&fixture, 1, 100);

    /* After wal_clear_uncertainty, new segments record that the log is certain. */
    wal_clear_uncertainty(fixture.manager);
    wal_fixture_append(&fixture, 1, 100);
    uint64_t last = metadata().last_segment;
    assert_int_equal(last, 5);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 8);
    assert_int_equal(wal_fixture_read(&fixture, 1, 8, UINT64_MAX), 8);

    /* The corrupt segment is set aside instead of deleted. */
    wal_fixture_snapshot(&fixture, 8);
    wal_remove_before(fixture.manager, 8, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, "0001.seg.damaged-1"), 1);
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".damaged-"), 1);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

static void recover_uncertain(void)
{
    wal_fixture_restart(&fixture, true);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_false(fixture.result.extent_known);
    fixture.log = fixture.found;
    fixture.next = fixture.found;
}

/* wal_clear_uncertainty is called while a header that marks the log as uncertain is being written. The next segment's
   header doesn't have the mark. */
TEST(test_uncertainty_is_cleared_during_a_write)
{
    for (int reset = 0; reset <= 1; reset++) {
        start(64 * KIB);
        wal_fixture_append(&fixture, 1, 3000);
        wal_fixture_append(&fixture, 1, 3000);
        disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(1), batch_offset(2) + WAL_BLOCK_BYTES - 1, 4);
        recover_uncertain();
        wal_tick(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
        if (reset) {
            wal_fixture_begin_reset(&fixture, 10);
            assert_int_equal(disk_fixture_waiting(&fixture.disk_fixture), 1);
        } else {
            wal_fixture_begin_write(&fixture, 2, 1, 100);
        }
        wal_clear_uncertainty(fixture.manager);
        assert_true(wal_is_uncertain(fixture.manager));
        disk_fixture_run(&fixture.disk_fixture);
        assert_false(wal_is_uncertain(fixture.manager));
        restart(WAL_CLEAN);

        disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(metadata().last_segment));
        recover_uncertain();
        wal_tick(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
        if (reset) {
            wal_fixture_begin_reset(&fixture, 20);
        } else {
            wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 100);
        }
        wal_clear_uncertainty(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
        wal_fixture_append(&fixture, 1, 100);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

TEST(test_an_append_to_a_deleted_segment_fails)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 3, 100);
    restart(WAL_CLEAN);
    disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(1));

    wal_fixture_begin_write(&fixture, 3, 2, 100);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(fixture.log.last_index, 3);
    assert_non_null(strstr(fixture.failed_text, wal_fixture_segment(1)));
    wal_fixture_free(&fixture);
}

/* An append arrives while an idle WAL is replacing its corrupt segment. */
TEST(test_an_append_waits_for_a_switch_in_flight)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 3, 100);
    wal_mark_corrupt(fixture.manager, 1, 0, "unreadable");
    assert_int_equal(disk_fixture_waiting(&fixture.disk_fixture), 1);

    wal_fixture_append(&fixture, 2, 100);
    restart(WAL_CLEAN);
    assert_int_equal(wal_fixture_read(&fixture, 4, 5, UINT64_MAX), 2);
    assert_int_equal(metadata().last_segment, 2);
    wal_fixture_free(&fixture);
}

/* The power may fail before the member has saved that it is recovering. */
TEST(test_a_start_keeps_the_evidence_of_missing_segments)
{
    for (uint64_t count = 2; count <= 4; count++) {
        for (unsigned missing = 1; missing < 1u << count; missing++) {
            if (missing == 1u << (count - 1)) continue; /* only the spare */
            start(64 * KIB);
            do wal_fixture_append(&fixture, 1, 3000);
            while (metadata().last_segment < count - 1);
            raft_index last = fixture.log.last_index;
            for (uint64_t i = 0; i < count; i++) {
                if (missing >> i & 1) disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(i + 1));
            }

            for (unsigned starts = 0; starts < 3; starts++) {
                wal_fixture_restart(&fixture, true);
                assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
                assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
                if (fixture.result.extent_known) assert_int_equal(fixture.result.known_last_index, last);
            }
            wal_fixture_free(&fixture);
        }
    }
}

/* A running member doesn't report the deletion of an obsolete segment. But while its directory is being copied, the
   metadata keeps listing such segments, so a start must do without them. */
TEST(test_a_start_needs_no_segment_that_the_snapshot_covers)
{
    for (uint64_t missing = 1; missing <= 3; missing++) {
        start(64 * KIB);
        while (metadata().last_segment < 4) wal_fixture_append(&fixture, 1, 3000);
        wal_fixture_snapshot(&fixture, fixture.log.last_index);
        wal_fixture_append(&fixture, 1, 10);
        raft_index last = fixture.log.last_index;
        assert_int_equal(metadata().first_segment, 1);

        disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(missing));
        restart(WAL_CLEAN);
        assert_int_equal(fixture.result.last_index, last);

        wal_fixture_append(&fixture, 1, 10);
        restart(WAL_CLEAN);
        assert_int_equal(fixture.result.last_index, last + 1);
        wal_fixture_free(&fixture);
    }
}

TEST(test_a_missing_segment)
{
    for (uint64_t missing = 1; missing <= 4; missing++) {
        start(64 * KIB);
        while (metadata().last_segment < 4) wal_fixture_append(&fixture, 1, 3000);
        raft_index last = fixture.log.last_index;
        disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(missing));
        wal_fixture_restart(&fixture, true);
        assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
        assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        assert_true(fixture.result.last_index < last);
        /* If the last segment is missing, the end of the log is unknown. */
        if (missing == 4) assert_false(fixture.result.extent_known);
        fixture.log = fixture.found;
        fixture.next = fixture.found;
        wal_tick(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
        restart(WAL_UNCERTAIN);
        wal_fixture_append(&fixture, 1, 10);
        restart(WAL_UNCERTAIN);
        wal_clear_uncertainty(fixture.manager);
        wal_fixture_append(&fixture, 1, 10);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

/* The loss is reported at each start, until the member has fetched its entries again. */
static void assert_uncertain_until_cleared(void)
{
    for (unsigned starts = 0; starts < 3; starts++) {
        recover_uncertain();
        wal_tick(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
    }
    wal_fixture_append(&fixture, 1, 10);
    recover_uncertain();
    wal_clear_uncertainty(fixture.manager);
    wal_fixture_append(&fixture, 1, 10);
    restart(WAL_CLEAN);
}

TEST(test_an_erased_segment_is_not_taken_for_a_spare)
{
    for (uint64_t current = 1; current <= 3; current++) {
        for (int keeps_size = 0; keeps_size <= 1; keeps_size++) {
            start(64 * KIB);
            while (metadata().last_segment < current) wal_fixture_append(&fixture, 1, 3000);
            disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(current), 0);
            if (keeps_size) disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(current), 64 * KIB);

            assert_uncertain_until_cleared();
            wal_fixture_free(&fixture);
        }
    }
}

/* What remains of the header looks like a torn write, but no crash makes a listed file that small. */
TEST(test_a_segment_is_truncated_within_its_header)
{
    for (uint64_t size = 1; size < WAL_BLOCK_BYTES; size += 85) {
        start(64 * KIB);
        while (metadata().last_segment < 2) wal_fixture_append(&fixture, 1, 3000);
        disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(2), size);

        assert_uncertain_until_cleared();
        wal_fixture_free(&fixture);
    }
}

/* A flipped bit in a spare looks like a torn first write. Neither says anything about the segment before it. */
TEST(test_a_spare_with_a_bad_block_does_not_hide_a_missing_segment)
{
    const uint64_t offsets[] = {0, WAL_BLOCK_BYTES, batch_offset(0), batch_offset(3)};
    for (uint64_t current = 1; current <= 3; current++) {
        for (unsigned i = 0; i < ARRAY_COUNT(offsets); i++) {
            start(64 * KIB);
            while (metadata().last_segment < current) wal_fixture_append(&fixture, 1, 3000);
            disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(current));
            disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(current + 1), offsets[i] + 60, 4);

            assert_uncertain_until_cleared();
            wal_fixture_free(&fixture);
        }
    }
}

/* The disk is so full that there is no spare, and somebody empties the current segment to free space. */
TEST(test_the_last_listed_segment_is_emptied)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 1, 10);
    fixture.disk_fixture.disk.capacity_bytes = sim_disk_used_bytes(&fixture.disk_fixture.disk);
    while (fixture.full_count == 0) wal_fixture_append(&fixture, 1, 3000);
    assert_int_equal(metadata().last_segment, 2);
    disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(2), 0);
    fixture.disk_fixture.disk.capacity_bytes = 0;

    assert_uncertain_until_cleared();
    wal_fixture_free(&fixture);
}

static void lose_metadata(bool corruption)
{
    if (corruption) {
        disk_fixture_flip(&fixture.disk_fixture, LOG_METADATA, 100, 1);
        disk_fixture_flip(&fixture.disk_fixture, LOG_METADATA, SLOT_BYTES + 30, 1);
    } else {
        disk_fixture_remove(&fixture.disk_fixture, LOG_METADATA);
    }
}

TEST(test_lost_metadata)
{
    for (int corruption = 0; corruption <= 1; corruption++) {
        /* A later segment may be missing, or the blank file may have been one. Restarts don't change this. */
        start(64 * KIB);
        for (unsigned i = 0; i < 60; i++) wal_fixture_append(&fixture, 1, 3000);
        lose_metadata(corruption);
        recover_uncertain();
        assert_true(disk_fixture_logged(&fixture.disk_fixture, "WAL metadata is missing or corrupt"));
        assert_non_null(strstr(fixture.result.corruption, LOG_METADATA));
        assert_int_equal(fixture.result.last_index, 60);
        wal_tick(fixture.manager);
        disk_fixture_run(&fixture.disk_fixture);
        recover_uncertain();
        wal_fixture_append(&fixture, 1, 10);
        recover_uncertain();
        assert_int_equal(fixture.result.last_index, 61);
        wal_clear_uncertainty(fixture.manager);
        wal_fixture_append(&fixture, 1, 10);
        restart(WAL_CLEAN);

        /* No files are left. */
        lose_metadata(corruption);
        for (uint64_t number = 1; number < 30; number++) {
            if (disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(number)))
                disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(number));
        }
        recover_uncertain();
        assert_int_equal(fixture.result.last_index, 0);
        recover_uncertain();
        wal_fixture_free(&fixture);
    }
}

TEST(test_an_emptied_segment_is_noticed_without_metadata)
{
    enum { EMPTIED, ZEROED, EMPTIED_WITHOUT_SPARE, CASES };
    for (unsigned loss = 0; loss < CASES; loss++) {
        start(64 * KIB);
        while (metadata().last_segment < 2) wal_fixture_append(&fixture, 1, 3000);
        disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(2), 0);
        if (loss == ZEROED) disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(2), 64 * KIB);
        if (loss == EMPTIED_WITHOUT_SPARE) disk_fixture_remove(&fixture.disk_fixture, wal_fixture_segment(3));
        lose_metadata(false);

        assert_uncertain_until_cleared();
        wal_fixture_free(&fixture);
    }
}

TEST(test_other_files)
{
    start(64 * KIB);
    wal_fixture_append(&fixture, 2, 10);

    /* One corrupt slot of the metadata does no harm, and is repaired. */
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        disk_fixture_flip(&fixture.disk_fixture, LOG_METADATA, slot * SLOT_BYTES + 40, 1);
        restart(WAL_CLEAN);
        assert_true(disk_fixture_logged(&fixture.disk_fixture,
                                        slot == 0 ? "two slots is corrupt: file=" LOG_METADATA " offset=0 "
                                                  : "two slots is corrupt: file=" LOG_METADATA " offset=8192 "));
        assert_int_equal(metadata().last_segment, 1);
    }
    /* Files of an incomplete removal are deleted. Foreign files are kept. */
    struct disk_file *file;
    assert_int_equal(
        disk_open(&fixture.disk_fixture.disk.disk, LOG_DIRECTORY "/notes.txt", DISK_WRITE | DISK_CREATE, &file),
        ERR_OK);
    disk_close(&fixture.disk_fixture.disk.disk, file);
    for (unsigned i = 0; i < 40; i++) wal_fixture_append(&fixture, 1, 3000);
    wal_fixture_snapshot(&fixture, fixture.log.last_index);
    wal_remove_before(fixture.manager, fixture.log.base_index, 0);
    disk_fixture_run(&fixture.disk_fixture);
    assert_int_equal(
        disk_open(&fixture.disk_fixture.disk.disk, wal_fixture_segment(1), DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    disk_close(&fixture.disk_fixture.disk.disk, file);
    sim_disk_sync_all(&fixture.disk_fixture.disk);
    restart(WAL_CLEAN);
    assert_false(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(1)));
    assert_true(disk_fixture_exists(&fixture.disk_fixture, LOG_DIRECTORY "/notes.txt"));

    /* A log of a newer version is rejected, and not changed. */
    uint8_t block[WAL_BLOCK_BYTES];
    uint64_t number = metadata().first_segment;
    disk_fixture_read(&fixture.disk_fixture, wal_fixture_segment(number), 0, block, sizeof block);
    put_u32(block + 12, WAL_VERSION + 1);
    put_u32(block + 4, crc32c(crc32c(0, block, 4), block + 8, sizeof block - 8));
    disk_fixture_write(&fixture.disk_fixture, wal_fixture_segment(number), 0, block, sizeof block);
    wal_fixture_restart(&fixture, true);
    uint64_t operations = fixture.disk_fixture.disk.counters.operations;
    assert_int_equal(wal_fixture_recover(&fixture), ERR_BAD_VERSION);
    assert_int_equal(fixture.disk_fixture.disk.counters.operations, operations);
    assert_non_null(strstr(fixture.text, ".seg"));
    wal_fixture_free(&fixture);
}

/* Unreadable sectors count as corruption at any position. All readable data around them are used. */
TEST(test_what_cannot_be_read)
{
    for (uint64_t offset = 0; offset < batch_offset(10); offset += WAL_BATCH_ALIGNMENT) {
        start(64 * KIB);
        for (unsigned i = 0; i < 8; i++) wal_fixture_append(&fixture, 1, 100);
        disk_fixture_unreadable(&fixture.disk_fixture, wal_fixture_segment(1), offset + 700, 1);
        wal_fixture_restart(&fixture, true);
        assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
        assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        assert_true(disk_fixture_logged(&fixture.disk_fixture, wal_fixture_segment(1)));
        assert_true(disk_fixture_logged(&fixture.disk_fixture, "Input/output error"));
        raft_index good = offset < batch_offset(0) ? 8 : (offset - batch_offset(0)) / WAL_BATCH_ALIGNMENT;
        assert_int_equal(fixture.result.last_index, good < 8 ? good : 8);
        if (good < 7) assert_int_equal(fixture.result.known_last_index, 8);
        assert_int_equal(fixture.result.extent_known, good < 7);
        fixture.log = fixture.found;
        fixture.next = fixture.found;
        wal_fixture_append(&fixture, 1, 100);
        wal_clear_uncertainty(fixture.manager);
        wal_fixture_append(&fixture, 1, 100);
        disk_fixture_readable(&fixture.disk_fixture);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
    /* For the metadata, one readable slot is enough. */
    start(64 * KIB);
    wal_fixture_append(&fixture, 1, 100);
    disk_fixture_unreadable(&fixture.disk_fixture, LOG_METADATA, SLOT_BYTES, 1);
    restart(WAL_CLEAN);
    disk_fixture_unreadable(&fixture.disk_fixture, LOG_METADATA, 0, 2 * SLOT_BYTES);
    restart(WAL_UNCERTAIN);
    assert_true(disk_fixture_logged(&fixture.disk_fixture, "WAL metadata is missing or corrupt"));
    wal_fixture_free(&fixture);
}

/* ---- corruption that is found on a running node ---- */

/* The corruption is in a full segment, or in the current one. In both cases, the segment is removed as soon as a snapshot
   covers it. */
TEST(test_corruption_found_while_serving)
{
    for (int current = 0; current <= 1; current++) {
        for (int idle = 0; idle <= 1; idle++) {
            start(64 * KIB);
            while (metadata().last_segment < 3) wal_fixture_append(&fixture, 1, 3000);
            raft_index last = fixture.log.last_index, until;
            uint64_t number = current ? 3 : 2;
            assert_int_equal(wal_corrupt_segments(fixture.manager, &until), 0);
            disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(number), batch_offset(0) + 60, 4);
            wal_mark_corrupt(fixture.manager, number, batch_offset(0), "the test says so");
            wal_mark_corrupt(fixture.manager, number, batch_offset(0), "once only");
            wal_mark_corrupt(fixture.manager, 77, 0, "never was");
            assert_int_equal(fixture.corrupt_count, 1);
            assert_true(disk_fixture_logged(&fixture.disk_fixture, wal_fixture_segment(number)));
            assert_int_equal(wal_corrupt_segments(fixture.manager, &until), 1);
            assert_int_equal(until == last, current);
            assert_true(until <= last && until > 0);

            if (!idle) wal_fixture_append(&fixture, 3, 10);
            disk_fixture_run(&fixture.disk_fixture);
            if (idle) wal_fixture_append(&fixture, 3, 10);
            /* Later entries are in another segment. */
            assert_int_equal(wal_corrupt_segments(fixture.manager, &until), 1);
            assert_true(until <= last);
            assert_int_equal(wal_fixture_read(&fixture, last + 1, last + 3, UINT64_MAX), 3);

            /* No snapshot covers the corrupt segment yet, so it stays. */
            wal_remove_before(fixture.manager, until - 1, UINT64_MAX);
            disk_fixture_run(&fixture.disk_fixture);
            assert_true(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(number)));
            wal_fixture_snapshot(&fixture, until);
            assert_int_equal(wal_remove_before(fixture.manager, until, UINT64_MAX), until + 1);
            disk_fixture_run(&fixture.disk_fixture);
            assert_int_equal(wal_corrupt_segments(fixture.manager, &until), 0);
            assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".damaged-1"), 1);
            assert_false(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(number)));
            assert_false(disk_fixture_exists(&fixture.disk_fixture,
                                             /* Removed together with the corrupt segment after it. */
                                             wal_fixture_segment(1)));
            restart(WAL_CLEAN);
            assert_int_equal(fixture.result.last_index, last + 3);
            wal_fixture_append(&fixture, 1, 10);
            restart(WAL_CLEAN);
            wal_fixture_free(&fixture);
        }
    }
}

/* The log is idle, and the snapshot covers everything. The corrupt segment is removed, and the log begins again with
   only a header. */
TEST(test_corruption_in_an_idle_log)
{
    start(64 * KIB);
    for (unsigned i = 0; i < 5; i++) wal_fixture_append(&fixture, 1, 100);
    disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(1), batch_offset(4) + 60,
                      4); /* the last batch of all */
    assert_int_equal(wal_fixture_read(&fixture, 5, 5, UINT64_MAX), 0);
    assert_int_equal(fixture.corrupt_count, 1);
    disk_fixture_run(&fixture.disk_fixture);
    wal_fixture_snapshot(&fixture, 5);
    assert_int_equal(wal_remove_before(fixture.manager, 5, UINT64_MAX), 6);
    disk_fixture_run(&fixture.disk_fixture);
    raft_index until;
    assert_int_equal(wal_corrupt_segments(fixture.manager, &until), 0);
    restart(WAL_CLEAN);
    wal_fixture_append(&fixture, 2, 100);
    restart(WAL_CLEAN);
    assert_int_equal(fixture.result.last_index, 7);
    wal_fixture_free(&fixture);
}

/* After a crash at any point, all acknowledged entries are there, or the log is uncertain. */
TEST(test_a_crash_while_corruption_is_repaired)
{
    for (int write = 0; write <= 1; write++) {
        bool crashed = true;
        unsigned certain = 0, uncertain = 0;
        for (uint64_t at = 1; crashed; at++) {
            wal_fixture_init(&fixture, at, 64 * KIB);
            wal_fixture_recover_ok(&fixture, WAL_CLEAN);
            while (metadata().last_segment < 3) wal_fixture_append(&fixture, 1, 3000);
            raft_index last = fixture.log.last_index, until;
            disk_fixture_flip(&fixture.disk_fixture, wal_fixture_segment(3), batch_offset(0) + 60, 4);
            fixture.disk_fixture.disk.crash_at = fixture.disk_fixture.disk.counters.operations + at;
            wal_mark_corrupt(fixture.manager, 3, batch_offset(0), "the test says so");
            if (write) wal_fixture_begin_write(&fixture, last, 2, 100);
            disk_fixture_run(&fixture.disk_fixture);
            if (!fixture.disk_fixture.disk.dead) {
                fixture.log = fixture.next;
                wal_corrupt_segments(fixture.manager, &until);
                wal_fixture_snapshot(&fixture, until);
                wal_remove_before(fixture.manager, until, UINT64_MAX);
                disk_fixture_run(&fixture.disk_fixture);
            }
            crashed = fixture.disk_fixture.disk.dead;
            wal_fixture_restart(&fixture, true);
            assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
            if (fixture.result.outcome == WAL_UNCERTAIN) {
                uncertain++;
                assert_true(crashed);
                assert_true(fixture.result.last_index < last);
                assert_true(fixture.result.known_last_index >= last);
            } else {
                certain++;
                assert_true(fixture.result.last_index >= fixture.log.last_index);
            }
            wal_fixture_free(&fixture);
        }
        assert_true(uncertain > 1 && certain > 1);
    }
}

TEST(test_the_metadata_are_saved_again)
{
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        for (uint64_t at = 0; at < 4; at++) {
            start(64 * KIB);
            wal_fixture_append(&fixture, 1, 100);
            disk_fixture_flip(&fixture.disk_fixture, LOG_METADATA, slot * SLOT_BYTES + 40, 1);
            if (at > 0) fixture.disk_fixture.disk.crash_at = fixture.disk_fixture.disk.counters.operations + at;
            wal_resave_metadata(fixture.manager, slot);
            assert_true(wal_resaving_metadata(fixture.manager));
            disk_fixture_run(&fixture.disk_fixture);
            if (at == 0) {
                assert_false(wal_resaving_metadata(fixture.manager));
                assert_int_equal(metadata().last_segment, 1); /* both slots are equal */
            }
            disk_fixture_drop(&fixture.disk_fixture);
            restart(WAL_CLEAN);
            assert_false(disk_fixture_logged(&fixture.disk_fixture, "WAL metadata is missing or corrupt"));
            wal_fixture_append(&fixture, 1, 100);
            wal_fixture_free(&fixture);
        }
    }
}
