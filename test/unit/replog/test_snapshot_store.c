/* The snapshot store: creating and loading snapshots. test_snapshot_transfer.c tests sending and receiving. */
#include "snapshot_fixture.h"

#include "../quick.h"

/* ---- creating and loading ---- */

static struct node a;

TEST(test_makes_and_loads)
{
    start(&a, LEADER, 1);
    assert_int_equal(applied(&a), 0);
    assert_int_equal(snapshot_store_current(a.handler)->index, 0);
    static const size_t sizes[] = {0, 1, 100, 200 * KIB, 200 * KIB + 1, 3 * MIB, 256 * KIB - 100, 10};
    for (raft_index i = 0; i < ARRAY_COUNT(sizes); i++) {
        make(&a, 10 + i, sizes[i]);
        /* The older snapshot is deleted, and no other files are left. */
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ""), 2);
        assert_int_equal(disk_fixture_size(&a.disk_fixture, current_path(&a)),
                         snapshot_store_current(a.handler)->size_bytes);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_OK);
        assert_int_equal(applied(&a), 10 + i);
        assert_int_equal(a.machine.state.size, sizes[i]);
    }
    node_free(&a);
}

/* A file whose size is a multiple of the read size must end correctly. */
TEST(test_every_size_around_the_read_size)
{
    start(&a, LEADER, 1);
    make(&a, 1, 1000);
    size_t overhead = (size_t)snapshot_store_current(a.handler)->size_bytes - 1000;
    a.machine.chunk_bytes = 2 * MIB;
    for (raft_index i = 0; i < 3; i++) {
        make(&a, 10 + 2 * i, 256 * KIB - overhead - 1 + i);
        assert_int_equal(snapshot_store_current(a.handler)->size_bytes, 256 * KIB - 1 + i);
        make(&a, 11 + 2 * i, MIB - overhead - 1 + i);
        assert_int_equal(snapshot_store_current(a.handler)->size_bytes, MIB - 1 + i);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_OK);
        assert_int_equal(applied(&a), 11 + 2 * i);
        a.machine.chunk_bytes = 2 * MIB;
    }
    node_free(&a);
}

TEST(test_one_at_a_time_in_steps)
{
    start(&a, LEADER, 1);
    begin_make(&a, 5, 5 * MIB);
    unsigned slices = 0;
    uint64_t unsynced = 0; /* writes since the last sync; syncing many at once would delay the log */
    while (a.machine.pinned) {
        assert_int_equal(disk_fixture_waiting(&a.disk_fixture), 1);
        assert_true(STAILQ_EMPTY(&a.disk_fixture.urgent)); /* log writes have priority */
        uint64_t writes = a.disk_fixture.disk.counters.writes, syncs = a.disk_fixture.disk.counters.syncs;
        snapshot_store_create(a.handler, a.replog); /* has no effect */
        assert_int_equal(disk_fixture_waiting(&a.disk_fixture), 1);
        assert_true(disk_fixture_run_one(&a.disk_fixture));
        writes = a.disk_fixture.disk.counters.writes - writes;
        assert_in_range(writes, 0, 1);
        unsynced = a.disk_fixture.disk.counters.syncs > syncs ? 0 : unsynced + writes;
        assert_true(unsynced < 8);
        slices++;
    }
    assert_true(slices >= 20);
    assert_int_equal(a.made_count, 0);
    /* The state changes meanwhile. The file contains the pinned state. */
    set_state(&a, 9, 100);
    disk_fixture_run(&a.disk_fixture);
    assert_int_equal(a.made_count, 1);
    assert_int_equal(a.made_index, 5);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(a.machine.state.size, 5 * MIB);
    /* Nothing has changed since the last snapshot. */
    snapshot_store_create(a.handler, a.replog);
    assert_false(snapshot_store_is_creating(a.handler));
    node_free(&a);
}

TEST(test_giving_up)
{
    for (unsigned jobs = 0; jobs < 40; jobs++) {
        start(&a, LEADER, jobs);
        make(&a, 5, 1000);
        begin_make(&a, 6, MIB);
        for (unsigned i = 0; i < jobs; i++) disk_fixture_run_one(&a.disk_fixture);
        snapshot_store_abort_create(a.handler);
        assert_false(a.machine.pinned);
        disk_fixture_run(&a.disk_fixture);
        assert_int_equal(a.made_count + a.not_made_count, 2);
        assert_false(snapshot_store_is_creating(a.handler));
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ""), 2);
        make(&a, 7, 1000);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_OK);
        assert_int_equal(applied(&a), 7);
        node_free(&a);
    }
}

TEST(test_disk_full)
{
    start(&a, LEADER, 1);
    a.disk_fixture.disk.capacity_bytes = 700 * KIB;
    make(&a, 5, 100 * KIB);
    begin_make(&a, 6, MIB);
    disk_fixture_run(&a.disk_fixture);
    assert_int_equal(a.not_made_count, 1);
    assert_int_equal(a.failed_count, 0);
    assert_non_null(strstr(a.text, ".snap"));
    assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ""), 2);
    assert_false(a.machine.pinned);
    a.disk_fixture.disk.capacity_bytes = 0;
    make(&a, 7, MIB);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 7);
    node_free(&a);
}

/* Creates up to three snapshots, and stops if the disk fails. */
static void live(struct node *node)
{
    for (raft_index index = applied(node) + 1, end = index + 3; index < end; index++) {
        begin_make(node, index, 300 * KIB);
        if (node->failed_count > 0) return;
        disk_fixture_run(&node->disk_fixture);
        if (node->made_index != index) return;
    }
}

TEST(test_a_crash_at_every_operation)
{
    unsigned crash_count = 0, newer_count = 0;
    for (uint64_t seed = 1; seed <= 5; seed++) {
        bool crashed = true;
        for (uint64_t at = 1; crashed; at += quick_step(3)) {
            node_init(&a, LEADER, seed * 1000 + at);
            a.disk_fixture.disk.crash_at = at;
            if (recover(&a) == ERR_OK) live(&a);
            crashed = a.disk_fixture.disk.dead;
            crash_count += crashed;
            for (unsigned again = 0; again < 3; again++) {
                raft_index made = a.made_index;
                node_restart(&a, true);
                if (again > 0) {
                    a.disk_fixture.disk.crash_at =
                        a.disk_fixture.disk.counters.operations + 1 + random_below(&a.random, 25);
                    if (recover(&a) == ERR_OK) {
                        made = applied(&a) > made ? applied(&a) : made;
                        live(&a);
                        if (a.made_index > made) made = a.made_index;
                    }
                    node_restart(&a, true);
                }
                assert_int_equal(recover(&a), ERR_OK);
                assert_in_range(applied(&a), made, made + 1);
                newer_count += applied(&a) > made;
                a.made_index = applied(&a);
                /* The first snapshot's file may exist although it never became the current one. */
                assert_in_range(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), applied(&a) > 0, 1);
                assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, "damaged"), 0);
            }
            node_free(&a);
        }
    }
    assert_true(crash_count > 75 / quick_step(3));
    assert_true(newer_count > 2 / quick_step(3)); /* saved, but not reported before the crash */
}

TEST(test_a_failure_at_every_operation)
{
    unsigned failed_count = 0, rejected_count = 0;
    bool failed = true;
    for (uint64_t at = 1; failed; at++) {
        node_init(&a, LEADER, at);
        a.disk_fixture.disk.fail_at = at;
        enum error error = recover(&a);
        if (error == ERR_OK) live(&a);
        failed = a.disk_fixture.disk.counters.failures > 0;
        if (error != ERR_OK) {
            assert_int_equal(error, ERR_IO);
            rejected_count++;
        } else if (failed) {
            assert_int_equal(a.failed_count, 1);
            assert_non_null(strstr(a.text, DIRECTORY));
            uint64_t operations = a.disk_fixture.disk.counters.operations;
            unsigned made = a.made_count;
            snapshot_store_create(a.handler, a.replog);
            disk_fixture_run(&a.disk_fixture);
            assert_int_equal(a.disk_fixture.disk.counters.operations, operations);
            assert_int_equal(a.made_count, made);
            assert_int_equal(a.failed_count, 1);
            failed_count++;
        }
        raft_index made = a.made_index;
        node_restart(&a, at % 2 == 0);
        assert_int_equal(recover(&a), ERR_OK);
        assert_in_range(applied(&a), made, made + 1);
        node_free(&a);
    }
    assert_true(failed_count > 15);
    assert_true(rejected_count > 0);
}

/* ---- corruption ---- */

TEST(test_a_corrupt_snapshot)
{
    static const uint64_t offsets[] = {0, 5, 20, 60, 400, 150 * KIB, 300 * KIB};
    for (size_t i = 0; i < ARRAY_COUNT(offsets) + 1; i++) {
        start(&a, LEADER, i);
        make(&a, 5, 400 * KIB);
        uint64_t size = snapshot_store_current(a.handler)->size_bytes;
        char path[64];
        snprintf(path, sizeof path, "%s", current_path(&a));
        disk_fixture_flip(&a.disk_fixture, path, i < ARRAY_COUNT(offsets) ? offsets[i] : size - 1, 0x20);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_CORRUPT_FILE);
        assert_non_null(strstr(a.text, path));
        assert_non_null(strstr(a.text, "offset"));
        assert_false(a.machine.loading);
        assert_int_equal(applied(&a), 0);
        /* The snapshot is set aside, and still reported as missing. */
        assert_false(disk_fixture_exists(&a.disk_fixture, path));
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".damaged-1"), 1);
        assert_true(disk_fixture_logged(&a.disk_fixture, path));
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_CORRUPT_FILE);
        /* The owner continues without it. The next snapshot gets its own number. */
        make(&a, 9, 1000);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_OK);
        assert_int_equal(applied(&a), 9);
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".damaged-1"), 1);
        node_free(&a);
    }
}

static void misread_once(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size)
{
    (void)node, (void)offset;
    bool *done = user;
    if (*done || strstr(path, ".snap") == NULL || size < 5000) return;
    data[5000 - 1] ^= 1;
    *done = true;
}

TEST(test_a_snapshot_that_is_read_wrongly_once)
{
    static const struct sim_disk_hooks hooks = {.reading = misread_once};
    bool done = false;
    start(&a, LEADER, 1);
    make(&a, 5, 400 * KIB);
    node_restart(&a, true);
    a.disk_fixture.disk.hooks = &hooks;
    a.disk_fixture.disk.hooks_user = &done;
    assert_int_equal(recover(&a), ERR_OK);
    assert_true(done);
    assert_int_equal(applied(&a), 5);
    assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".damaged-1"), 0);
    node_free(&a);
}

TEST(test_a_snapshot_that_cannot_be_read)
{
    for (uint64_t offset = 0; offset < 400 * KIB; offset += 50 * KIB + 1) {
        start(&a, LEADER, offset);
        make(&a, 5, 400 * KIB);
        char path[64];
        snprintf(path, sizeof path, "%s", current_path(&a));
        disk_fixture_unreadable(&a.disk_fixture, path, offset, 1);
        node_restart(&a, true);
        assert_int_equal(recover(&a), ERR_CORRUPT_FILE);
        assert_non_null(strstr(a.text, path));
        assert_non_null(strstr(a.text, "Input/output error"));
        char where[40];
        snprintf(where, sizeof where, "offset %llu ", (unsigned long long)offset / 4096 * 4096);
        assert_non_null(strstr(a.text, where));
        assert_int_equal(applied(&a), 0);
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".damaged-1"), 1);
        make(&a, 9, 1000);
        node_free(&a);
    }
}

TEST(test_a_short_snapshot)
{
    start(&a, LEADER, 1);
    make(&a, 5, 400 * KIB);
    struct disk_file *file;
    assert_int_equal(disk_open(&a.disk_fixture.disk.disk, current_path(&a), DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_truncate(&a.disk_fixture.disk.disk, file, 300 * KIB), ERR_OK);
    disk_close(&a.disk_fixture.disk.disk, file);
    sim_disk_sync_all(&a.disk_fixture.disk);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_CORRUPT_FILE);
    node_free(&a);
}

TEST(test_corrupt_metadata)
{
    start(&a, LEADER, 1);
    make(&a, 5, 1000);
    /* One slot is corrupt. */
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", 30, 1);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 5);
    assert_true(disk_fixture_logged(&a.disk_fixture,
                                    "one of a file's two slots is corrupt: file=" DIRECTORY "/metadata offset=0 "));
    /* The slot is repaired at once, so the other one may then be lost. */
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", SLOT_BYTES + 30, 1);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 5);
    assert_false(disk_fixture_logged(&a.disk_fixture, "snapshot metadata is corrupt: "));
    make(&a, 6, 1000);
    /* If both slots are corrupt, a valid snapshot is still used. */
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", 30, 1);
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", SLOT_BYTES + 30, 1);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 6);
    assert_true(disk_fixture_logged(&a.disk_fixture, DIRECTORY "/metadata"));
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 6);
    disk_fixture_remove(&a.disk_fixture, DIRECTORY "/metadata");
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 6);
    assert_true(disk_fixture_logged(&a.disk_fixture, "snapshot metadata is missing"));
    /* Both slots are corrupt, and there is no valid snapshot. The metadata prove that there was one. */
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", 30, 1);
    disk_fixture_flip(&a.disk_fixture, DIRECTORY "/metadata", SLOT_BYTES + 30, 1);
    disk_fixture_remove(&a.disk_fixture, current_path(&a));
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_CORRUPT_FILE);
    assert_non_null(strstr(a.text, DIRECTORY "/metadata"));
    node_free(&a);
}

/* A snapshot that can't be read back as it was written is never used. */
TEST(test_corruption_found_by_reading_back)
{
    start(&a, LEADER, 1);
    make(&a, 5, 1000);
    begin_make(&a, 6, 400 * KIB);
    const char *path = DIRECTORY "/snapshot-0000000000000002.snap";
    while (!disk_fixture_exists(&a.disk_fixture, path) || disk_fixture_size(&a.disk_fixture, path) < 400 * KIB)
        assert_true(disk_fixture_run_one(&a.disk_fixture));
    disk_fixture_flip(&a.disk_fixture, path, 200 * KIB, 1);
    disk_fixture_run(&a.disk_fixture);
    assert_int_equal(a.made_count, 1);
    assert_int_equal(a.not_made_count, 1);
    assert_int_equal(a.failed_count, 0);
    assert_true(disk_fixture_logged(&a.disk_fixture, path));
    assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, "0002.snap.damaged-1"), 1);
    make(&a, 7, 1000);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 7);
    node_free(&a);
}

/* ---- corruption that is found on a running node ---- */

/* A new snapshot of the same index replaces the corrupt one. Until then, the corrupt one isn't sent to peers, and
   afterward it is set aside. */
TEST(test_a_corrupt_snapshot_is_renewed)
{
    unsigned renewed = 0, missed = 0;
    bool crashed = true;
    for (uint64_t at = 0; crashed || at <= 1; at++) {
        start(&a, LEADER, at + 1);
        make(&a, 5, 400 * KIB);
        uint64_t epoch = snapshot_store_current(a.handler)->epoch;
        disk_fixture_flip(&a.disk_fixture, current_path(&a), 150 * KIB, 1);
        snapshot_store_mark_bad(a.handler, epoch + 1, true); /* not the current snapshot */
        assert_false(snapshot_store_needs_replacement(a.handler));
        snapshot_store_mark_bad(a.handler, epoch, true);
        assert_true(snapshot_store_needs_replacement(a.handler));
        snapshot_store_send(a.handler, 2, 3);
        assert_int_equal(disk_fixture_waiting(&a.disk_fixture), 0); /* the corrupt one isn't sent */
        if (at > 0) a.disk_fixture.disk.crash_at = a.disk_fixture.disk.counters.operations + at;
        begin_make(&a, 5, 400 * KIB);
        disk_fixture_run(&a.disk_fixture);
        crashed = a.disk_fixture.disk.dead;
        if (!crashed) {
            assert_int_equal(a.made_count, 2);
            assert_false(snapshot_store_needs_replacement(a.handler));
            assert_true(snapshot_store_current(a.handler)->epoch > epoch);
            assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap.damaged-1"), 1);
            assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), 2);
            snapshot_store_send(a.handler, 2, 3);
            assert_int_equal(disk_fixture_waiting(&a.disk_fixture), 1);
        }
        node_restart(&a, true);
        enum error error = recover(&a);
        renewed += error == ERR_OK;
        missed += error == ERR_CORRUPT_FILE;
        assert_true(error == ERR_CORRUPT_FILE ? crashed : applied(&a) == 5);
        node_free(&a);
    }
    assert_true(renewed > 3 && missed > 3);
}

/* A transfer in progress is aborted, and requested again. If only the metadata are corrupt, they are rewritten, and the
   file stays. */
TEST(test_a_renewal_ends_transfers)
{
    for (int corrupt = 0; corrupt <= 1; corrupt++) {
        start(&a, LEADER, 1);
        make(&a, 5, MIB);
        snapshot_store_send(a.handler, 2, 3);
        assert_true(disk_fixture_run_one(&a.disk_fixture));
        snapshot_store_mark_bad(a.handler, snapshot_store_current(a.handler)->epoch, corrupt == 1);
        assert_int_equal(a.rejected_count, corrupt);
        begin_make(&a, 6, MIB);
        disk_fixture_run(&a.disk_fixture);
        assert_int_equal(a.made_count, 2);
        assert_false(snapshot_store_needs_replacement(a.handler));
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".damaged-1"), corrupt);
        node_free(&a);
    }
}

/* Only a new snapshot rewrites the metadata, so corrupt metadata need one even if there has never been any. */
TEST(test_corrupt_metadata_need_a_first_snapshot)
{
    start(&a, LEADER, 1);
    snapshot_store_mark_bad(a.handler, snapshot_store_current(a.handler)->epoch, false);
    assert_true(snapshot_store_needs_replacement(a.handler));
    make(&a, 5, 1000);
    assert_false(snapshot_store_needs_replacement(a.handler));
    node_free(&a);
}

/* After a downgrade, a snapshot in a newer format isn't corrupt. It stays in place for the release that can read it. */
TEST(test_a_snapshot_of_a_newer_version_is_kept)
{
    start(&a, LEADER, 1);
    make(&a, 5, 1000);
    char path[64];
    snprintf(path, sizeof path, "%s", current_path(&a));
    set_format_version(&a, path, SNAPSHOT_VERSION + 1);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_BAD_VERSION);
    assert_non_null(strstr(a.text, path));
    assert_int_equal(applied(&a), 0);

    set_format_version(&a, path, SNAPSHOT_VERSION);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_int_equal(applied(&a), 5);
    node_free(&a);
}

/* Applies an entry of member 2 that isn't in this member's WAL yet. */
static void apply_ahead_of_the_wal(struct replog_effects *effects)
{
    struct entry *entry = entry_new(ENTRY_EMPTY, 0);
    entry_seal(entry, 1, ENTRY_TERM, 0);
    struct peer_message append = {.type = PEER_APPEND,
                                  .from = 2,
                                  .term = ENTRY_TERM,
                                  .append = {.entries = &entry, .entry_count = 1, .commit = 1}};
    replog_step(a.replog, &(struct replog_event){REPLOG_RAFT, .raft = {RAFT_PEER_CONNECTED, .connected = {2}}},
                effects);
    replog_step(a.replog, &(struct replog_event){REPLOG_MESSAGE, .message = &append}, effects);
    entry_unref(entry);
    buffer_append_string(&a.machine.state, "state");
}

/* On a full disk, the WAL may in turn wait for the snapshot's space. A shutdown doesn't wait either. */
TEST(test_a_snapshot_stops_waiting_for_the_wal)
{
    for (int is_full = 0; is_full <= 1; is_full++) {
        struct replog_effects effects = {0};
        start(&a, LEADER, 1);
        apply_ahead_of_the_wal(&effects);
        snapshot_store_create(a.handler, a.replog);
        disk_fixture_run(&a.disk_fixture);
        assert_true(snapshot_store_is_creating(a.handler));

        if (is_full) {
            replog_step(a.replog, &(struct replog_event){REPLOG_DISK_FULL, .full = true}, &effects);
        } else {
            snapshot_store_abort_create(a.handler);
        }
        snapshot_create_await_log(a.handler);
        disk_fixture_run(&a.disk_fixture);
        assert_int_equal(a.not_made_count, 1);
        assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ""), 0);
        replog_effects_free(&effects);
        node_free(&a);
    }
}

/* ---- deleting the previous snapshot ---- */

/* Returns when the new snapshot is current, and the job that deletes the previous one hasn't run yet. */
static void supersede(raft_index index)
{
    begin_make(&a, index, 1000);
    while (a.made_index != index) assert_true(disk_fixture_run_one(&a.disk_fixture));
}

/* Deleting a large file at once would delay the WAL's writes. */
TEST(test_a_large_snapshot_is_deleted_in_steps)
{
    start(&a, LEADER, 1);
    make(&a, 5, 65 * MIB);
    supersede(6);
    assert_true(disk_fixture_run_one(&a.disk_fixture));
    assert_in_range(disk_fixture_size(&a.disk_fixture, DIRECTORY "/snapshot-0000000000000001.snap"), MIB, 2 * MIB);
    disk_fixture_run(&a.disk_fixture);
    assert_int_equal(disk_fixture_count(&a.disk_fixture, DIRECTORY, ".snap"), 1);
    node_restart(&a, true);
    assert_int_equal(recover(&a), ERR_OK);
    assert_state(&a, 6);
    node_free(&a);
}
