/* Which files of the WAL are in use (SEGMENTS IN USE in wal.h). Whatever happens to a spare costs nothing, and the same
   harm to a segment in use is reported. */
#include "wal_steps.h"

#include <stdio.h>

#define SEGMENT_BYTES (64 * KIB)

static struct disk_fixture *const files = &fixture.disk_fixture;
static struct sim_disk *const sim = &fixture.disk_fixture.disk;

struct path {
    char text[128];
};

static void match_segment(void *user, const char *name)
{
    struct wal_file *wanted = user, file;
    if (wal_segment_name_parse(name, &file) && file.number == wanted->number) *wanted = file;
}

/* Unlike wal_fixture_segment, this also finds a recycled file. */
static struct path path_of(uint64_t number)
{
    struct wal_file file = {number, number};
    assert_int_equal(disk_list(&sim->disk, LOG_DIRECTORY, match_segment, &file), ERR_OK);
    char name[WAL_SEGMENT_NAME_BYTES];
    wal_segment_name(file, name);
    struct path path;
    snprintf(path.text, sizeof path.text, LOG_DIRECTORY "/%s", name);
    return path;
}

static void create_file(const char *path, const uint8_t *data, size_t size)
{
    struct disk_file *file;
    assert_int_equal(disk_open(&sim->disk, path, DISK_WRITE | DISK_CREATE, &file), ERR_OK);
    assert_int_equal(disk_write(&sim->disk, file, 0, data, size), ERR_OK);
    disk_close(&sim->disk, file);
    sim_disk_sync_all(sim);
}

static void fill_segments(uint64_t count)
{
    uint64_t last = metadata().last_segment + count;
    while (metadata().last_segment < last) wal_fixture_append(&fixture, 1, 9000);
}

/* Returns the number of the current segment, which has one batch. It has a predecessor, and a spare follows it. */
static uint64_t start_with_spare(bool is_recycled)
{
    start(SEGMENT_BYTES);
    fill_segments(5);
    if (is_recycled) {
        wal_fixture_snapshot(&fixture, fixture.log.last_index);
        wal_remove_before(fixture.manager, fixture.log.last_index, 0);
        fill_segments(2);
    }
    uint64_t current = metadata().last_segment;
    assert_int_equal(disk_fixture_exists(files, wal_fixture_segment(current + 1)), !is_recycled);
    return current;
}

enum harm { DELETED, EMPTIED, SHORTENED, ZEROED, HEADER_ZEROED, GARBAGE, BIT_FLIPPED, OTHER_SEGMENT, HARM_COUNT };

static void harm_file(uint64_t number, enum harm harm)
{
    static uint8_t data[SEGMENT_BYTES];
    struct path path = path_of(number);
    memset(data, harm == GARBAGE ? 0x5a : 0, sizeof data);
    if (harm == OTHER_SEGMENT) disk_fixture_read(files, path_of(number - 1).text, 0, data, sizeof data);

    if (harm == DELETED) {
        disk_fixture_remove(files, path.text);
    } else if (harm == EMPTIED || harm == SHORTENED) {
        disk_fixture_truncate(files, path.text, harm == EMPTIED ? 0 : SEGMENT_BYTES / 2 + 100);
    } else if (harm == BIT_FLIPPED) {
        disk_fixture_flip(files, path.text, WAL_SEGMENT_HEADER_BYTES + WAL_BLOCK_BYTES - 1, 4);
    } else {
        disk_fixture_write(files, path.text, 0, data, harm == HEADER_ZEROED ? WAL_BLOCK_BYTES : sizeof data);
    }
}

/* The disk has no space beyond what the log had before. Only a running node needs more, to keep what may be a segment. */
TEST(test_a_harmed_spare_costs_nothing)
{
    enum { RECYCLED = 1, WHILE_RUNNING = 2, CASES = 4 };
    for (unsigned how = 0; how < CASES; how++) {
        for (enum harm harm = 0; harm < HARM_COUNT; harm++) {
            uint64_t current = start_with_spare(how & RECYCLED);
            if (harm != OTHER_SEGMENT || !(how & WHILE_RUNNING)) sim->capacity_bytes = sim_disk_used_bytes(sim);
            harm_file(current + 1, harm);
            if (!(how & WHILE_RUNNING)) restart(WAL_CLEAN);

            fill_segments(1);
            assert_int_equal(metadata().last_segment, current + 1);
            restart(WAL_CLEAN);
            assert_int_equal(fixture.result.corrupt_blocks, 0);
            wal_fixture_free(&fixture);
        }
    }
}

/* A full disk can leave an empty file in place of the spare. If a start took it for a ready spare, the next failure to
   fill it would delete it. Entries could then go to a new file whose name isn't durable yet. */
TEST(test_a_start_discards_an_empty_spare)
{
    uint64_t current = start_with_spare(false);
    harm_file(current + 1, EMPTIED);

    wal_fixture_restart(&fixture, true);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_false(disk_fixture_exists(files, wal_fixture_segment(current + 1)));
    wal_fixture_free(&fixture);
}

TEST(test_a_harmed_segment_is_reported_with_or_without_a_spare)
{
    enum { RECYCLED = 1, LACKS_SPARE = 2, CASES = 4 };
    for (unsigned how = 0; how < CASES; how++) {
        for (enum harm harm = 0; harm < HARM_COUNT; harm++) {
            uint64_t current = start_with_spare(how & RECYCLED);
            harm_file(current, harm);
            if (how & LACKS_SPARE) harm_file(current + 1, DELETED);

            for (unsigned starts = 0; starts < 3; starts++) {
                wal_fixture_restart(&fixture, true);
                assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
                assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
                wal_tick(fixture.manager);
                disk_fixture_run(files);
            }
            wal_fixture_free(&fixture);
        }
    }
}

TEST(test_a_spare_is_deleted_while_it_is_filled)
{
    start(SEGMENT_BYTES);
    wal_fixture_begin_write(&fixture, 0, 1, 10);
    while (!disk_fixture_exists(files, wal_fixture_segment(2))) assert_true(disk_fixture_run_one(files));
    assert_true(disk_fixture_size(files, wal_fixture_segment(2)) < SEGMENT_BYTES);
    harm_file(2, DELETED);

    disk_fixture_run(files);
    assert_int_equal(disk_fixture_size(files, wal_fixture_segment(2)), SEGMENT_BYTES);
    fill_segments(1);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

/* Somebody puts back the file as it was before it became the current segment. */
TEST(test_a_recycled_segment_is_rolled_back)
{
    static uint8_t spare[SEGMENT_BYTES];
    struct path path = path_of(start_with_spare(true) + 1);
    disk_fixture_read(files, path.text, 0, spare, sizeof spare);
    fill_segments(1);
    disk_fixture_write(files, path.text, 0, spare, sizeof spare);

    wal_fixture_restart(&fixture, true);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    wal_fixture_free(&fixture);
}

TEST(test_a_segment_that_was_swapped_with_the_spare_is_not_deleted)
{
    uint64_t current = start_with_spare(false);
    harm_file(current + 1, OTHER_SEGMENT);
    harm_file(current, ZEROED);

    wal_fixture_restart(&fixture, true);
    assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
    assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
    assert_int_equal(disk_fixture_count(files, LOG_DIRECTORY, ".incomplete-"), 1);
    wal_fixture_free(&fixture);
}

TEST(test_stray_files_after_the_last_segment_cost_nothing)
{
    static uint8_t garbage[8 * KIB];
    memset(garbage, 0x5a, sizeof garbage);
    assert_int_equal(start_with_spare(false), 5);
    create_file(LOG_DIRECTORY "/log-0000000000000006-0000000000000002.seg", garbage, sizeof garbage);
    create_file(wal_fixture_segment(7), garbage, 0);
    create_file(wal_fixture_segment(99), garbage, sizeof garbage);

    restart(WAL_CLEAN);
    assert_int_equal(disk_fixture_count(files, LOG_DIRECTORY, "63.seg.incomplete-1"), 1);
    fill_segments(2);
    assert_int_equal(metadata().last_segment, 7);
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}

TEST(test_a_running_node_keeps_a_segment_that_has_the_name_of_the_spare)
{
    harm_file(start_with_spare(false) + 1, OTHER_SEGMENT);
    fill_segments(1);
    assert_int_equal(disk_fixture_count(files, LOG_DIRECTORY, ".incomplete-"), 1);
    wal_fixture_free(&fixture);
}

/* Only the spare shows that the segment was in use. In the last case, the two files were swapped. */
TEST(test_outdated_metadata_hides_no_harm_to_the_last_segment)
{
    static const enum harm harms[] = {DELETED, EMPTIED, GARBAGE, ZEROED};
    for (size_t i = 0; i < ARRAY_COUNT(harms); i++) {
        uint8_t old[SLOT_COUNT * SLOT_BYTES];
        uint64_t current = start_with_spare(false) + 1;
        disk_fixture_read(files, LOG_METADATA, 0, old, sizeof old);
        fill_segments(1);
        disk_fixture_write(files, LOG_METADATA, 0, old, sizeof old);
        if (harms[i] == ZEROED) harm_file(current + 1, OTHER_SEGMENT);
        harm_file(current, harms[i]);

        for (unsigned starts = 0; starts < 2; starts++) {
            wal_fixture_restart(&fixture, true);
            assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
            assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        }
        wal_fixture_free(&fixture);
    }
}

TEST(test_outdated_metadata_hides_no_segment)
{
    for (int lacks_header = 0; lacks_header <= 1; lacks_header++) {
        uint8_t old[SLOT_COUNT * SLOT_BYTES];
        uint64_t current = start_with_spare(false) + 2;
        disk_fixture_read(files, LOG_METADATA, 0, old, sizeof old);
        fill_segments(2);
        disk_fixture_write(files, LOG_METADATA, 0, old, sizeof old);
        if (lacks_header) harm_file(current, HEADER_ZEROED);

        restart(lacks_header ? WAL_UNCERTAIN : WAL_CLEAN);
        assert_int_equal(metadata().last_segment, current);
        wal_fixture_free(&fixture);
    }
}

/* The restart keeps the spare, and the switch overwrites only space that the log has. */
TEST(test_a_switch_needs_no_free_space)
{
    for (int is_recycled = 0; is_recycled <= 1; is_recycled++) {
        start_with_spare(is_recycled);
        sim->capacity_bytes = 1;
        restart(WAL_CLEAN);

        fill_segments(1);
        assert_int_equal(fixture.failed_count, 0);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

/* After the crash, the new file is either listed, or can be deleted without a loss. */
TEST(test_a_crash_at_each_operation_of_a_switch)
{
    enum { RECYCLED = 1, REPLACES_ENTRIES = 2, LOSES_POWER = 4, SPARE_IS_GARBAGE = 8, CASES = 16 };
    for (unsigned how = 0; how < CASES; how++) {
        bool crashed = true;
        for (uint64_t at = 1; crashed; at++) {
            uint64_t current = start_with_spare(how & RECYCLED);
            if (how & SPARE_IS_GARBAGE) harm_file(current + 1, GARBAGE);
            sim->crash_at = sim->counters.operations + at;
            fixture.term++;
            wal_fixture_begin_write(&fixture, fixture.log.last_index - ((how & REPLACES_ENTRIES) != 0), 1, 50 * KIB);
            disk_fixture_run(files);
            crashed = sim->dead;

            wal_fixture_restart(&fixture, how & LOSES_POWER);
            wal_fixture_recover_ok(&fixture, WAL_TORN);
            struct path spare = path_of(metadata().last_segment + 1);
            if (disk_fixture_exists(files, spare.text)) disk_fixture_remove(files, spare.text);
            wal_fixture_restart(&fixture, true);
            wal_fixture_recover_ok(&fixture, WAL_TORN);

            fill_segments(1);
            restart(WAL_CLEAN);
            wal_fixture_free(&fixture);
        }
    }
}

/* ---- files of release 0.8 ---- */

static void list_as_release_0_8(uint64_t last_segment)
{
    struct wal_metadata old = metadata();
    old.last_segment = last_segment;
    old.may_list_spare = true;
    uint8_t slot[SLOT_BYTES];
    wal_metadata_encode(&old, 1000, slot);
    assert_int_equal(slot[SLOT_BYTES - 1], 0);
    for (unsigned i = 0; i < SLOT_COUNT; i++)
        disk_fixture_write(files, LOG_METADATA, i * SLOT_BYTES, slot, sizeof slot);
}

TEST(test_the_first_start_takes_the_spare_of_release_0_8_off_the_list)
{
    for (int is_recycled = 0; is_recycled <= 1; is_recycled++) {
        uint64_t current = start_with_spare(is_recycled);
        list_as_release_0_8(current + 1);
        restart(WAL_CLEAN);
        assert_int_equal(metadata().last_segment, current);
        assert_false(metadata().may_list_spare);

        harm_file(current + 1, DELETED);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

/* A crash lost the header, but not the first batch. Release 0.8 may have acknowledged that batch after its restart. */
TEST(test_a_segment_of_release_0_8_without_a_header_keeps_its_batch)
{
    for (unsigned lists_spare = 0; lists_spare <= 1; lists_spare++) {
        uint64_t current = start_with_spare(false);
        harm_file(current, HEADER_ZEROED);
        list_as_release_0_8(current + lists_spare);
        restart(WAL_TORN);
        restart(WAL_TORN);

        wal_fixture_append(&fixture, 1, 10);
        assert_false(metadata().may_list_spare);
        restart(WAL_CLEAN);
        wal_fixture_free(&fixture);
    }
}

TEST(test_the_spare_of_release_0_8_hides_no_loss)
{
    for (enum harm harm = 0; harm < HARM_COUNT; harm++) {
        if (harm == HEADER_ZEROED) continue; /* see the previous test */
        uint64_t current = start_with_spare(false);
        list_as_release_0_8(current + 1);
        harm_file(current, harm);

        for (unsigned starts = 0; starts < 2; starts++) {
            wal_fixture_restart(&fixture, true);
            assert_int_equal(wal_fixture_recover(&fixture), ERR_OK);
            assert_int_equal(fixture.result.outcome, WAL_UNCERTAIN);
        }
        wal_fixture_free(&fixture);
    }
}

static void count_syncs_of_third(void *user, unsigned node, const char *path)
{
    (void)node;
    *(unsigned *)user += strcmp(path, wal_fixture_segment(3)) == 0;
}

/* On a slow disk that is always busy, the spare isn't ready in time, and clients then wait for each of its syncs. */
TEST(test_an_append_waits_for_one_sync_of_its_spare)
{
    static const struct sim_disk_hooks hooks = {.syncing = count_syncs_of_third};
    unsigned sync_count = 0;
    start(16 * 1024 * KIB);
    wal_fixture_append(&fixture, 1, 10);
    sim->hooks = &hooks;
    sim->hooks_user = &sync_count;

    /* Each entry is a batch, and the second segment has space for only one. */
    wal_fixture_append(&fixture, 2, 3 * 1024 * KIB);
    assert_int_equal(metadata().last_segment, 3);
    assert_int_equal(sync_count, 3); /* the zeros, the header, and the batch */
    sim->hooks = NULL;
    restart(WAL_CLEAN);
    wal_fixture_free(&fixture);
}
