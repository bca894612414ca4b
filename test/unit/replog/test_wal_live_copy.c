/* Logs whose files were copied one after the other while the log was being written. A sole voter can start from such a
   copy, and has every entry that was acknowledged before the copy began (wal.h). */
#include "wal_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"

#define KIB 1024u
#define FILES_MAX 64
#define FIRST_BATCH WAL_SEGMENT_HEADER_BYTES
#define BATCH WAL_BATCH_ALIGNMENT /* the size of a small batch */

static struct wal_fixture fixture;
static struct sim_disk copy;
static char *paths[FILES_MAX]; /* the files that existed when the copy began */
static unsigned path_count;
static raft_index acknowledged; /* when the copy began */

static void note_path(void *user, const char *path)
{
    (void)user;
    assert_true(path_count < FILES_MAX);
    paths[path_count++] = mem_copy_string(path);
}

static void begin_copy(void)
{
    sim_disk_init(&copy, &fixture.disk_fixture.world, 1);
    fixture.disk_fixture.disk.copied = true;
    sim_disk_each_file(&fixture.disk_fixture.disk, "/data/", note_path, NULL);
    acknowledged = fixture.log.last_index;
}

static void begin(uint64_t seed, unsigned batches)
{
    wal_fixture_init(&fixture, seed, 128 * KIB);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    for (unsigned i = 0; i < batches; i++) wal_fixture_append(&fixture, 1, 100);
    begin_copy();
}

static void copy_file(const char *path)
{
    sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, path, 0, UINT64_MAX);
}

static void copy_the_rest(void)
{
    for (unsigned i = 0; i < path_count; i++) {
        if (sim_disk_find(&copy, paths[i]) == NULL) copy_file(paths[i]);
    }
}

/* Starts a member from the copy, without the original. */
static enum error start_copy(bool alone)
{
    wal_fixture_restart(&fixture, false);
    fixture.disk_fixture.disk.copied = false;
    sim_disk_copy(&fixture.disk_fixture.disk, &copy, false);
    fixture.is_sole_voter = alone;
    if (alone) wal_expect_gap(fixture.manager);
    return wal_fixture_recover(&fixture);
}

/* Checks that the copy has all required entries, and that its log can be continued, also after a crash. */
static void check_copy(void)
{
    assert_int_not_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_true(fixture.found.last_index >= acknowledged);
    for (raft_index i = fixture.found.base_index; i <= fixture.found.last_index; i++) {
        assert_int_equal(fixture.found.entries[i].chain, fixture.log.entries[i].chain);
    }
    fixture.log = fixture.next = fixture.found;
    for (unsigned i = 0; i < 3; i++) {
        wal_fixture_restart(&fixture, true);
        wal_fixture_recover_ok(&fixture, WAL_TORN);
        wal_fixture_append(&fixture, 1 + i, 3000);
    }
}

static void end(void)
{
    while (path_count > 0) mem_free(paths[--path_count]);
    sim_disk_free(&copy);
    wal_fixture_free(&fixture);
}

static unsigned files_aside(void)
{
    return disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".incomplete-");
}

/* The spare existed when the copy began, so the segment before it was already written. */
TEST(test_copying_does_not_explain_an_emptied_segment)
{
    begin(1, 3);
    disk_fixture_truncate(&fixture.disk_fixture, wal_fixture_segment(1), 0);
    copy_the_rest();
    assert_int_equal(start_copy(true), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    end();
}

/* The next batch's offset is copied before the batch is written, and the offsets after it are copied later. */
TEST(test_a_batch_is_missing)
{
    for (unsigned alone = 0; alone < 2; alone++) {
        begin(1, 3);
        char segment[64];
        snprintf(segment, sizeof segment, "%s", wal_fixture_segment(1));
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, 0, FIRST_BATCH + 4 * BATCH);
        for (unsigned i = 0; i < 4; i++) wal_fixture_append(&fixture, 1, 100);
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, FIRST_BATCH + 4 * BATCH, UINT64_MAX);
        copy_the_rest();
        assert_int_equal(start_copy(alone), ERR_OK);
        assert_int_equal(fixture.result.last_index, 3);
        if (alone) {
            assert_int_equal(fixture.result.gap.segment_number, 1);
            assert_int_equal(fixture.result.gap.offset, FIRST_BATCH + 3 * BATCH);
            assert_int_equal(files_aside(), 1);
            check_copy();
        } else { /* the other members have what is missing */
            assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
            assert_int_equal(fixture.result.known_last_index, 7);
            assert_int_equal(files_aside(), 0);
        }
        end();
    }
}

/* Zeroes a small batch of the first segment. `number` counts from 1. */
static void zero_batch_in_copy(unsigned number)
{
    static const uint8_t zeros[BATCH];
    struct disk_file *file;
    assert_int_equal(disk_open(&copy.disk, wal_fixture_segment(1), DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_write(&copy.disk, file, FIRST_BATCH + (number - 1) * BATCH, zeros, BATCH), ERR_OK);
    disk_close(&copy.disk, file);
}

/* A member has found a hole, and is copied while it refetches the lost entries. The copy must keep the refetched ones,
   and still know that it lacks the others. */
TEST(test_a_hole_that_is_being_repaired_is_not_a_gap)
{
    begin(1, 8);
    copy_the_rest();
    zero_batch_in_copy(2);
    assert_int_equal(start_copy(false), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    fixture.log = fixture.next = fixture.found;
    for (unsigned i = 0; i < 3; i++) wal_fixture_append(&fixture, 1, 100);

    sim_disk_copy(&copy, &fixture.disk_fixture.disk, false);
    assert_int_equal(disk_remove(&copy.disk, wal_fixture_segment(3)), ERR_OK); /* the spare came after the listing */
    assert_int_equal(start_copy(true), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_int_equal(fixture.result.last_index, 4);
    assert_int_equal(fixture.result.known_last_index, 8);
    assert_int_equal(files_aside(), 0);
    end();
}

/* The disk has zeroed a batch that the snapshot covers. That looks like a gap, but the log continues after it, with or
   without a real gap at its end. The zeroed batch is the snapshot's last one, or an earlier one. */
TEST(test_a_hole_below_the_snapshot_is_not_a_gap)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        bool has_gap = variant & 1;
        unsigned zeroed = variant & 2 ? 4 : 2;
        begin(1, 8);
        wal_fixture_snapshot(&fixture, 4);
        char segment[64];
        snprintf(segment, sizeof segment, "%s", wal_fixture_segment(1));
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, 0, FIRST_BATCH + 9 * BATCH);
        for (unsigned i = 0; has_gap && i < 4; i++) wal_fixture_append(&fixture, 1, 100);
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, FIRST_BATCH + 9 * BATCH, UINT64_MAX);
        copy_the_rest();

        zero_batch_in_copy(zeroed);

        assert_int_equal(start_copy(true), ERR_OK);
        assert_int_equal(fixture.result.last_index, 8);
        assert_int_equal(fixture.result.gap.offset, has_gap ? FIRST_BATCH + 8 * BATCH : 0);
        assert_int_equal(files_aside(), has_gap);
        check_copy();
        end();
    }
}

/* Fills the segment in use, so that the spare becomes the next one. */
static void fill_segment(void)
{
    unsigned before = disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg");
    while (disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg") == before)
        wal_fixture_append(&fixture, 1, 10 * KIB);
}

TEST(test_the_next_segment_is_copied_later)
{
    begin(2, 3);
    copy_file(wal_fixture_segment(1));
    fill_segment();
    wal_fixture_append(&fixture, 1, 100);
    copy_the_rest();
    assert_int_equal(start_copy(true), ERR_OK);
    assert_int_equal(fixture.result.last_index, 3);
    assert_int_equal(fixture.result.gap.segment_number, 2);
    assert_int_equal(fixture.result.gap.offset, 0);
    assert_int_equal(files_aside(), 1);
    check_copy();
    end();
}

/* Power fails at each step of the copy's first append. No later recovery may miss the segment that was quarantined. */
TEST(test_a_crash_after_a_segment_was_quarantined)
{
    for (unsigned steps = 0, run = 0; run + 1 >= steps; steps++) {
        begin(2, 3);
        copy_file(wal_fixture_segment(1));
        fill_segment();
        wal_fixture_append(&fixture, 1, 100);
        copy_the_rest();
        assert_int_equal(start_copy(true), ERR_OK);
        assert_int_equal(files_aside(), 1);

        fixture.log = fixture.next = fixture.found;
        wal_fixture_begin_write(&fixture, fixture.log.last_index, 1, 100);
        for (run = 0; run < steps && disk_fixture_run_one(&fixture.disk_fixture);) run++;
        wal_fixture_restart(&fixture, true);
        wal_fixture_recover_ok(&fixture, WAL_TORN);
        end();
    }
}

/* The header of the spare is read before the spare is used, and the rest later. */
TEST(test_a_segment_without_its_header)
{
    begin(3, 3);
    char segment[64];
    snprintf(segment, sizeof segment, "%s", wal_fixture_segment(2));
    sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, 0, WAL_SEGMENT_HEADER_BYTES);
    fill_segment();
    raft_index first_of_next = fixture.log.last_index;
    wal_fixture_append(&fixture, 1, 100);
    wal_fixture_append(&fixture, 1, 100);
    sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, segment, WAL_SEGMENT_HEADER_BYTES, UINT64_MAX);
    copy_the_rest();
    assert_int_equal(start_copy(true), ERR_OK);
    assert_int_equal(fixture.result.last_index, first_of_next - 1);
    assert_int_equal(files_aside(), 1);
    check_copy();
    end();
}

/* Segment 2 has a gap, since its beginning was copied too early. That must not hide that segment 1 wasn't copied. */
TEST(test_a_gap_does_not_explain_a_missing_segment)
{
    for (unsigned is_compacted = 0; is_compacted < 2; is_compacted++) {
        begin(3, 3);
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, wal_fixture_segment(2), 0, FIRST_BATCH + BATCH);
        fill_segment();
        for (unsigned i = 0; i < 2; i++) wal_fixture_append(&fixture, 1, 100);
        sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, wal_fixture_segment(2), FIRST_BATCH + BATCH, UINT64_MAX);
        if (is_compacted) { /* the metadata no longer lists segment 1, and the copy lacks the snapshot */
            wal_remove_before(fixture.manager, fixture.log.last_index, 0);
            disk_fixture_run(&fixture.disk_fixture);
        }
        copy_file(LOG_METADATA);

        assert_int_equal(start_copy(true), ERR_OK);
        assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        assert_int_equal(files_aside(), 0); /* so the next start finds the same */
        end();
    }
}

/* The spare is copied before its preallocation, and the metadata once the spare has become a segment. */
TEST(test_an_empty_spare_is_listed)
{
    begin(1, 3);
    fill_segment();
    copy_the_rest();
    struct disk_file *file;
    assert_int_equal(disk_open(&copy.disk, wal_fixture_segment(2), DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_truncate(&copy.disk, file, 0), ERR_OK);
    disk_close(&copy.disk, file);

    assert_int_equal(start_copy(true), ERR_OK);
    check_copy();
    end();
}

/* The metadata name segments that didn't exist yet when the directory was listed. */
TEST(test_new_segments_are_missing)
{
    begin(4, 3);
    copy_file(wal_fixture_segment(1));
    copy_file(wal_fixture_segment(2));
    for (unsigned i = 0; i < 3; i++) fill_segment();
    copy_the_rest();
    assert_int_equal(start_copy(true), ERR_OK);
    assert_int_equal(fixture.result.last_index, 3);
    assert_int_equal(files_aside(), 0);
    check_copy();
    end();
}

/* A copy doesn't explain any of these. The start fails, and no file changes. */
TEST(test_corruption_that_a_copy_cannot_explain)
{
    enum { CORRUPT, TWO_SEGMENTS_LATER, USED_AGAIN, CASES };
    for (unsigned wrong = 0; wrong < CASES; wrong++) {
        begin(5, 3);
        uint8_t later[BATCH];
        char segment[64];
        snprintf(segment, sizeof segment, "%s", wal_fixture_segment(1));
        if (wrong == TWO_SEGMENTS_LATER) copy_file(segment);
        for (unsigned i = 0; i < 2; i++) fill_segment();
        copy_file(wal_fixture_segment(2));
        copy_file(wal_fixture_segment(3));
        copy_the_rest();
        if (wrong == CORRUPT) {
            struct disk_file *file;
            assert_int_equal(disk_open(&copy.disk, segment, DISK_READ | DISK_WRITE, &file), ERR_OK);
            uint8_t byte = 0x55;
            assert_int_equal(disk_write(&copy.disk, file, FIRST_BATCH + BATCH + 100, &byte, 1), ERR_OK);
            disk_close(&copy.disk, file);
        } else if (wrong == USED_AGAIN) {
            /* A batch of a later segment replaces the second batch. Its tag isn't the one of the first segment. */
            struct entry *entry = entry_new(ENTRY_EMPTY, 0);
            entry_seal(entry, 1000, 1, 0);
            struct wal_batch_location location = {
                .log_id = LOG_ID, .file = {4, 1}, .offset = FIRST_BATCH + BATCH, .batch_number = 1000};
            wal_batch_encode(&location, 0, &entry, 1, later);
            entry_unref(entry);
            struct disk_file *file;
            assert_int_equal(disk_open(&copy.disk, segment, DISK_WRITE, &file), ERR_OK);
            assert_int_equal(disk_write(&copy.disk, file, location.offset, later, sizeof later), ERR_OK);
            disk_close(&copy.disk, file);
        }
        sim_disk_sync_all(&copy);
        assert_int_equal(start_copy(true), ERR_OK);
        assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        static const char *const causes[] = {"the block is corrupt", "preceding entries are missing", "recycled"};
        assert_non_null(strstr(fixture.result.corruption, causes[wrong]));
        /* The scan goes on. A member with peers needs the extent, and a batch number that is unused. */
        assert_int_equal(fixture.result.known_last_index, fixture.log.last_index);
        assert_int_equal(files_aside(), 0);
        end();
    }
}

/* Makes a snapshot that the copy doesn't get, and removes all segments but the last, as on a nearly full disk. */
static void free_space(void)
{
    raft_index base = fixture.log.base_index;
    fixture.disk_fixture.disk.copied = false;
    wal_fixture_snapshot(&fixture, fixture.log.last_index);
    wal_remove_before(fixture.manager, fixture.log.last_index, 0);
    wal_release_space(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    fixture.log.base_index = base;
}

/* `cp` succeeds: it has read the segment before its removal, and reads the metadata after it. */
TEST(test_a_segment_is_removed_after_it_was_copied)
{
    for (unsigned spare_is_late = 0; spare_is_late < 2; spare_is_late++) {
        begin(7, 3);
        copy_file(wal_fixture_segment(1));
        if (!spare_is_late) copy_file(wal_fixture_segment(2));
        fill_segment();
        free_space();
        assert_false(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(1)));
        copy_the_rest();
        assert_int_equal(start_copy(true), ERR_OK);
        check_copy();
        end();
    }
}

/* `cp` fails, and an operator uses the copy anyway. It lacks acknowledged entries, so the member must not start. */
TEST(test_a_segment_is_removed_before_it_was_copied)
{
    enum { EARLY_METADATA = 1, EARLY_SPARE = 2, HAS_OLDER_SEGMENT = 4, CASES = 8 };
    for (unsigned order = 0; order < CASES; order++) {
        wal_fixture_init(&fixture, 8, 128 * KIB);
        wal_fixture_recover_ok(&fixture, WAL_CLEAN);
        wal_fixture_append(&fixture, 1, 100);
        fill_segment();
        wal_fixture_snapshot(&fixture, fixture.log.last_index);
        wal_fixture_append(&fixture, 1, 100);
        begin_copy(); /* segment 2 is in use, and 3 is the spare */
        if (order & EARLY_METADATA) copy_file(LOG_METADATA);
        if (order & EARLY_SPARE) copy_file(wal_fixture_segment(3));
        if (order & HAS_OLDER_SEGMENT) copy_file(wal_fixture_segment(1));
        fill_segment();
        free_space();
        assert_false(disk_fixture_exists(&fixture.disk_fixture, wal_fixture_segment(2)));
        copy_the_rest();
        assert_int_equal(start_copy(true), ERR_OK);
        assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        assert_non_null(strstr(fixture.result.corruption, "missing"));
        assert_int_equal(files_aside(), 0);
        end();
    }
}

/* No file is removed while a copy may be in progress. */
TEST(test_files_stay)
{
    begin(6, 3);
    for (unsigned i = 0; i < 4; i++) {
        fill_segment();
        wal_fixture_snapshot(&fixture, fixture.log.last_index);
        wal_remove_before(fixture.manager, fixture.log.last_index, 0);
        disk_fixture_run(&fixture.disk_fixture);
    }
    for (unsigned i = 0; i < path_count; i++) assert_true(disk_fixture_exists(&fixture.disk_fixture, paths[i]));
    assert_int_equal(disk_fixture_count(&fixture.disk_fixture, LOG_DIRECTORY, ".seg"), 6);
    fixture.disk_fixture.disk.copied = false;
    wal_tick(fixture.manager);
    disk_fixture_run(&fixture.disk_fixture);
    assert_false(disk_fixture_exists(&fixture.disk_fixture, paths[0]));
    wal_fixture_restart(&fixture, true);
    wal_fixture_recover_ok(&fixture, WAL_CLEAN);
    end();
}

/* Copies all files in a random order, in parts of random sizes, while the log is written and snapshots are made. */
static void copy_while_writing(void)
{
    struct random *random = &fixture.random;
    while (path_count > 0) {
        char **path = &paths[random_below(random, path_count)];
        uint64_t offset = 0, size;
        do {
            size = (1 + random_below(random, random_chance(random, 500) ? 8 : 256)) * SIM_SECTOR_BYTES;
            unsigned writes = (unsigned)random_below(random, 3);
            for (unsigned i = 0; i < writes && fixture.log.last_index < MODEL_ENTRIES_MAX / 2; i++)
                wal_fixture_append(&fixture, 1, random_below(random, 8000));
            if (random_chance(random, 20)) {
                wal_fixture_snapshot(&fixture, fixture.log.last_index - random_below(random, 3));
                wal_remove_before(fixture.manager, fixture.log.base_index, 0);
                disk_fixture_run(&fixture.disk_fixture);
            }
            offset += size;
        } while (sim_disk_copy_part(&copy, &fixture.disk_fixture.disk, *path, offset - size, size));
        mem_free(*path);
        *path = paths[--path_count];
    }
    sim_disk_sync_all(&copy);
}

TEST(test_random_copies)
{
    unsigned rounds = 0, gaps = 0;
    for (uint64_t seed = 1; seed <= 2000; seed += quick_step(9), rounds++) {
        begin(seed, 1 + (unsigned)seed % 40);
        raft_index base = fixture.log.base_index;
        copy_while_writing();
        /* The copy has this snapshot, or the one that was there when it began. */
        if (seed % 2 == 0) fixture.log.base_index = base;
        fixture.commit = 0;
        unsigned crash_at = (unsigned)random_below(&fixture.random, 60);
        wal_fixture_restart(&fixture, false);
        fixture.disk_fixture.disk.copied = false;
        sim_disk_copy(&fixture.disk_fixture.disk, &copy, false);
        wal_expect_gap(fixture.manager);
        fixture.disk_fixture.disk.crash_at = fixture.disk_fixture.disk.counters.operations + crash_at;
        if (wal_fixture_recover(&fixture) != ERR_OK) { /* the power fails during the first start */
            wal_fixture_restart(&fixture, true);
            wal_expect_gap(fixture.manager);
            assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
        }
        fixture.disk_fixture.disk.crash_at = 0;
        gaps += files_aside() > 0;
        check_copy();
        end();
    }
    assert_true(gaps > rounds / 10);
}
