/* The scrub: the order and times of its reads. The scrub must find all corruption, and report nothing else. */
#include "snapshot_fixture.h"

#include "../quick.h"
#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption_repair.h"

#define STATE "/data/state"
#define LOG "/data/log"
#define LOG_METADATA "/data/log/metadata"
#define SNAPSHOT_METADATA DIRECTORY "/metadata"
#define INTERVAL (1000 * TIME_NS_PER_S)
#define RATE MIB

static struct node n; /* all parts use its disk fixture */
static struct state_file *state_file;
static struct raft_state state;
static struct wal *manager;
static struct scrub *scrub;
static time_ns now;
static raft_index last_index;
static uint32_t last_chain;
static unsigned slots_found[3][SLOT_COUNT], segments_found, snapshots_found;
static uint64_t found_number, found_offset, found_epoch;
static char found_text[ERROR_TEXT_BYTES];

/* ---- the parts ---- */

static void written(void *user, uint64_t number, uint64_t file_bytes)
{
    (void)user;
    (void)number;
    (void)file_bytes;
}

static void full(void *user, bool is_full)
{
    (void)user;
    (void)is_full;
}

static void failed(void *user, const char *text)
{
    (void)user;
    fail_msg("%s", text);
}

static void nothing(void *user)
{
    (void)user;
}

static void saved(void *user, uint64_t number)
{
    (void)user;
    (void)number;
}

static void bad_slot(void *user, enum corrupt_file file, unsigned slot, const char *text)
{
    assert_ptr_equal(user, &n);
    assert_in_range(file, CORRUPT_RAFT_STATE, CORRUPT_SNAPSHOT_METADATA);
    slots_found[file][slot]++;
    snprintf(found_text, sizeof found_text, "%s", text);
}

static void bad_segment(void *user, uint64_t number, uint64_t offset, const char *text)
{
    assert_ptr_equal(user, &n);
    segments_found++;
    found_number = number;
    found_offset = offset;
    snprintf(found_text, sizeof found_text, "%s", text);
}

static void bad_snapshot(void *user, uint64_t epoch, const char *text)
{
    assert_ptr_equal(user, &n);
    snapshots_found++;
    found_epoch = epoch;
    snprintf(found_text, sizeof found_text, "%s", text);
}

static const struct scrub_handler scrub_handler = {
    .bad_slot = bad_slot, .bad_segment = bad_segment, .bad_snapshot = bad_snapshot};

static void on_entry(void *user, struct entry *entry)
{
    (void)user;
    entry_unref(entry);
}

static void on_commit(void *user, raft_index commit, uint64_t file_bytes)
{
    (void)user;
    (void)commit;
    (void)file_bytes;
}

static void append(size_t payload_bytes)
{
    struct raft_write write = {
        .number = 1, .first_index = last_index + 1, .previous_term = 1, .previous_chain = last_chain, .entry_count = 1};
    struct entry *entry = entry_new(ENTRY_COMMAND, payload_bytes);
    memset(entry_payload(entry), 'p', payload_bytes);
    entry_seal(entry, last_index + 1, 1, last_chain);
    uint32_t chain = entry_chain(entry);
    write.entries = &entry;
    wal_append(manager, &write);
    last_index++;
    last_chain = chain;
    disk_fixture_run(&n.disk_fixture);
}

static void save(uint64_t term)
{
    state.term = term;
    state_file_save(state_file, &state, term);
    disk_fixture_run(&n.disk_fixture);
}

static unsigned found_count(void)
{
    unsigned count = segments_found + snapshots_found;
    for (size_t i = 0; i < 3; i++) count += slots_found[i][0] + slots_found[i][1];
    return count;
}

static void forget_found(void)
{
    memset(slots_found, 0, sizeof slots_found);
    segments_found = 0;
    snapshots_found = 0;
}

/* `index` is the last entry that a snapshot covers. */
static void start_log(bool fresh, raft_index index, raft_term term, uint32_t chain)
{
    static const struct wal_callbacks log_handler = {
        .written = written, .full = full, .failed = failed, .corrupt = nothing};
    struct wal_config log = {.directory = LOG,
                             .fill_bytes = 1024 * 1024,
                             .buffer_bytes = WAL_BUFFER_BYTES_MAX,
                             .metadata_file = LOG_METADATA,
                             .identity = &state,
                             .segment_bytes = 512 * KIB,
                             .disk = &n.disk_fixture.disk.disk,
                             .queue = &n.disk_fixture.queue,
                             .logger = &n.disk_fixture.logger};
    manager = wal_new(&log, &log_handler, NULL);
    struct wal_replay_sink sink = {.entry = on_entry, .commit = on_commit};
    struct wal_scan_result result;
    char text[ERROR_TEXT_BYTES];
    struct wal_recovery *recovery;
    struct log_position base = {index, term, chain};
    assert_int_equal(wal_inspect(manager, 3, fresh, base, &sink, NULL, &result, &recovery, text), ERR_OK);
    assert_int_equal(wal_recover(recovery, &result, text), ERR_OK);
    wal_recovery_free(recovery);
    assert_int_equal(result.outcome, WAL_CLEAN);
}

static void begin_scrub(time_ns interval)
{
    struct scrub_config config = {.interval = interval,
                                  .bytes_per_second = RATE,
                                  .queue = &n.disk_fixture.queue,
                                  .logger = &n.disk_fixture.logger,
                                  .state_file = state_file,
                                  .wal = manager,
                                  .snapshots = n.handler};
    scrub = scrub_new(&config, &scrub_handler, &n);
    now = 77 * TIME_NS_PER_S;
    forget_found();
    scrub_start(scrub, now);
}

/* Creates a node with a raft state, three segments, of which the last is in use, and a snapshot that takes several
   reads. */
static void set_up(time_ns interval)
{
    static const struct state_file_handler state_handler = {.saved = saved, .failed = failed, .repaired = nothing};
    char text[ERROR_TEXT_BYTES];
    start(&n, LEADER, 1);
    struct disk *disk = &n.disk_fixture.disk.disk;
    state_file = state_file_new(STATE, disk, &n.disk_fixture.queue, &n.disk_fixture.logger, &state_handler, NULL);
    state = (struct raft_state){.cluster_id = 1, .member = 2, .log_id = 3, .node_id = "n"};
    assert_int_equal(state_file_save_now(state_file, &state, text), ERR_OK);
    save(1);
    start_log(true, 0, 0, 0);
    last_index = 0;
    last_chain = 0;
    for (unsigned i = 0; i < 11; i++) append(120 * KIB);
    append(100);
    make(&n, 5, MIB);
    begin_scrub(interval);
}

static void tear_down(void)
{
    scrub_free(scrub);
    wal_free(manager);
    state_file_free(state_file);
    node_free(&n);
}

static struct scrub_status status(void)
{
    struct scrub_status out = scrub_status(scrub);
    return out;
}

/* Moves the time to the scrub's deadline, and ticks it. */
static void next_tick(void)
{
    time_ns deadline = scrub_deadline(scrub);
    assert_true(deadline < TIME_NS_NEVER);
    if (deadline > now) now = deadline;
    scrub_tick(scrub, now);
}

static void one_pass(void)
{
    uint64_t passes = status().passes;
    for (unsigned i = 0; status().passes == passes; i++) {
        assert_true(i < 1000);
        next_tick();
        disk_fixture_run(&n.disk_fixture);
    }
}

static uint64_t log_bytes(void)
{
    uint64_t bytes = 0;
    struct wal_segment_view view = {0};
    while (wal_next_segment(manager, view.file.number, &view)) bytes += view.used_bytes;
    return bytes;
}

/* ---- times ---- */

TEST(test_a_node_that_restarts_often_still_scrubs)
{
    set_up(90 * 86400 * TIME_NS_PER_S);
    assert_int_equal(scrub_deadline(scrub), now + SCRUB_FIRST_PASS_DELAY_MAX);
    tear_down();
}

TEST(test_passes_and_pauses)
{
    set_up(INTERVAL);
    time_ns start_time = now;
    assert_int_equal(scrub_deadline(scrub), now + INTERVAL / SCRUB_FIRST_PASS_DIVISOR);
    scrub_tick(scrub, scrub_deadline(scrub) - 1); /* too early */
    assert_int_equal(disk_fixture_waiting(&n.disk_fixture), 0);
    next_tick();
    time_ns began = now;
    uint64_t reads_before = n.disk_fixture.disk.counters.writes + n.disk_fixture.disk.counters.syncs;
    while (status().passes == 0) {
        assert_true(status().running);
        if (disk_fixture_waiting(&n.disk_fixture) > 0) {
            assert_int_equal(disk_fixture_waiting(&n.disk_fixture), 1);
            assert_true(STAILQ_EMPTY(&n.disk_fixture.urgent));
            assert_false(scrub_idle(scrub));
            assert_int_equal(scrub_deadline(scrub), TIME_NS_NEVER); /* it needs no wake-up during this time */
            uint64_t bytes = status().bytes;
            assert_true(disk_fixture_run_one(&n.disk_fixture));
            bytes = status().bytes - bytes;
            assert_in_range(bytes, 1, SCRUB_READ_BYTES);
            assert_int_equal(scrub_deadline(scrub), now + (time_ns)(bytes * TIME_NS_PER_S / RATE));
        }
        next_tick();
    }
    /* Everything was read once, and nothing was written. */
    uint64_t all = 3 * SLOT_COUNT * SLOT_BYTES + log_bytes() + snapshot_store_current(n.handler)->size_bytes;
    assert_int_equal(status().bytes, all);
    assert_int_equal(n.disk_fixture.disk.counters.writes + n.disk_fixture.disk.counters.syncs, reads_before);
    assert_int_equal(found_count(), 0);
    assert_int_equal(status().last_pass, now);
    assert_false(status().running);
    assert_true(now - began >= (time_ns)((all - SCRUB_READ_BYTES) * TIME_NS_PER_S / RATE));
    /* Then the scrub waits until the next pass is due. */
    assert_int_equal(scrub_deadline(scrub), began + INTERVAL);
    assert_true(began > start_time);
    one_pass();
    assert_int_equal(status().bytes, 2 * all);
    assert_int_equal(found_count(), 0);
    scrub_stop(scrub);
    assert_int_equal(scrub_deadline(scrub), TIME_NS_NEVER);
    scrub_tick(scrub, now + 10 * INTERVAL);
    assert_int_equal(disk_fixture_waiting(&n.disk_fixture), 0);
    tear_down();
}

TEST(test_off)
{
    set_up(0);
    assert_int_equal(scrub_deadline(scrub), TIME_NS_NEVER);
    scrub_tick(scrub, now + 1000 * INTERVAL);
    assert_int_equal(disk_fixture_waiting(&n.disk_fixture), 0);
    tear_down();
}

/* ---- files ---- */

TEST(test_every_slot)
{
    static const char *const paths[] = {STATE, LOG_METADATA, SNAPSHOT_METADATA};
    set_up(INTERVAL);
    for (unsigned file = 0; file < 3; file++) {
        for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
            for (unsigned at = 0; at < SLOT_BYTES; at += 511) {
                disk_fixture_flip(&n.disk_fixture, paths[file], slot * SLOT_BYTES + at, 4);
                forget_found();
                one_pass();
                assert_int_equal(found_count(), 1);
                assert_int_equal(slots_found[file][slot], 1);
                assert_non_null(strstr(found_text, paths[file]));
                disk_fixture_flip(&n.disk_fixture, paths[file], slot * SLOT_BYTES + at, 4);
            }
        }
        /* If both slots are corrupt, one is reported, and a save repairs both. */
        disk_fixture_flip(&n.disk_fixture, paths[file], 50, 4);
        disk_fixture_flip(&n.disk_fixture, paths[file], SLOT_BYTES + 50, 4);
        forget_found();
        one_pass();
        assert_int_equal(found_count(), 1);
        disk_fixture_flip(&n.disk_fixture, paths[file], 50, 4);
        disk_fixture_flip(&n.disk_fixture, paths[file], SLOT_BYTES + 50, 4);
    }
    tear_down();
}

/* Slots that are valid, but aren't the last save, because the device lost the writes. */
TEST(test_lost_writes)
{
    uint8_t older[SLOT_COUNT * SLOT_BYTES];
    for (unsigned lost = 1; lost <= 3; lost++) {
        set_up(INTERVAL);
        disk_fixture_read(&n.disk_fixture, STATE, 0, older, sizeof older);
        save(9);
        if (lost & 1) disk_fixture_write(&n.disk_fixture, STATE, 0, older, SLOT_BYTES);
        if (lost & 2) disk_fixture_write(&n.disk_fixture, STATE, SLOT_BYTES, older + SLOT_BYTES, SLOT_BYTES);
        one_pass();
        assert_int_equal(found_count(), 1);
        assert_int_equal(slots_found[CORRUPT_RAFT_STATE][lost == 2], 1);
        tear_down();
    }
}

TEST(test_every_offset_of_the_log)
{
    set_up(INTERVAL);
    struct wal_segment_view view = {0};
    unsigned segments = 0;
    while (wal_next_segment(manager, view.file.number, &view)) {
        char *path = wal_segment_path(manager, view.file);
        uint64_t size = disk_fixture_size(&n.disk_fixture, path);
        assert_true(view.used_bytes > 0 && view.used_bytes < size);
        segments++;
        for (uint64_t at = 3; at < size; at += 13 * 1024 + 5) {
            disk_fixture_flip(&n.disk_fixture, path, at, 1);
            forget_found();
            one_pass();
            bool in_use = at < view.used_bytes;
            assert_int_equal(found_count(), in_use);
            if (in_use) {
                assert_int_equal(segments_found, 1);
                assert_int_equal(found_number, view.file.number);
                assert_int_equal(found_offset, at / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES);
            }
            disk_fixture_flip(&n.disk_fixture, path, at, 1);
        }
        /* A batch that never reached the device. */
        uint8_t zeros[WAL_BATCH_ALIGNMENT] = {0}, kept[WAL_BATCH_ALIGNMENT];
        uint64_t last = view.used_bytes - WAL_BATCH_ALIGNMENT;
        disk_fixture_read(&n.disk_fixture, path, last, kept, sizeof kept);
        disk_fixture_write(&n.disk_fixture, path, last, zeros, sizeof zeros);
        forget_found();
        one_pass();
        assert_int_equal(segments_found, 1);
        disk_fixture_write(&n.disk_fixture, path, last, kept, sizeof kept);
        mem_free(path);
    }
    assert_true(segments >= 3);
    /* Known corruption isn't reported again. */
    wal_mark_corrupt(manager, 1, 0, "known");
    disk_fixture_run(&n.disk_fixture);
    char *path = wal_segment_path(manager, (struct wal_file){1, 1});
    disk_fixture_flip(&n.disk_fixture, path, 5000, 1);
    forget_found();
    one_pass();
    assert_int_equal(found_count(), 0);
    mem_free(path);
    tear_down();
}

/* Startup skipped this segment, but it may still be needed. */
TEST(test_a_segment_that_the_start_left_out)
{
    set_up(INTERVAL);
    scrub_free(scrub);
    wal_free(manager);
    start_log(false, last_index, 1, last_chain);
    begin_scrub(INTERVAL);
    one_pass();
    assert_int_equal(found_count(), 0);

    struct wal_segment_view view;
    assert_true(wal_next_segment(manager, 0, &view) && view.unread);
    char *path = wal_segment_path(manager, view.file);
    assert_int_equal(view.used_bytes, disk_fixture_size(&n.disk_fixture, path));
    for (uint64_t at = 3; at < 390 * KIB; at += 13 * 1024 + 5) {
        disk_fixture_flip(&n.disk_fixture, path, at, 1);
        forget_found();
        one_pass();
        assert_int_equal(segments_found, 1);
        assert_int_equal(found_offset, at / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES);
        disk_fixture_flip(&n.disk_fixture, path, at, 1);
    }
    mem_free(path);
    tear_down();
}

TEST(test_every_offset_of_the_snapshot)
{
    set_up(INTERVAL);
    char path[64];
    snprintf(path, sizeof path, "%s", current_path(&n));
    uint64_t size = snapshot_store_current(n.handler)->size_bytes;
    for (uint64_t at = 0; at < size; at += at + 5003 < size ? 5003 : size - at - (at + 1 < size)) {
        disk_fixture_flip(&n.disk_fixture, path, at, 0x40);
        forget_found();
        one_pass();
        assert_int_equal(found_count(), 1);
        assert_int_equal(snapshots_found, 1);
        assert_int_equal(found_epoch, snapshot_store_current(n.handler)->epoch);
        assert_non_null(strstr(found_text, path));
        disk_fixture_flip(&n.disk_fixture, path, at, 0x40);
        if (at + 1 >= size) break;
    }
    /* A file that is one byte too short, and a missing one. */
    struct disk *disk = &n.disk_fixture.disk.disk;
    struct disk_file *file;
    assert_int_equal(disk_open(disk, path, DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_truncate(disk, file, size - 1), ERR_OK);
    disk_close(disk, file);
    sim_disk_sync_all(&n.disk_fixture.disk);
    forget_found();
    one_pass();
    assert_int_equal(snapshots_found, 1);
    disk_fixture_remove(&n.disk_fixture, path);
    forget_found();
    one_pass();
    assert_int_equal(found_count(), 0);
    scrub_suspect_snapshot(scrub, now);
    one_pass();
    assert_int_equal(snapshots_found, 1);
    tear_down();
}

TEST(test_what_cannot_be_read)
{
    set_up(INTERVAL);
    char *segment = wal_segment_path(manager, (struct wal_file){1, 1});
    disk_fixture_unreadable(&n.disk_fixture, segment, 70000, 1);
    one_pass();
    assert_int_equal(found_count(), 1);
    assert_int_equal(found_number, 1);
    assert_int_equal(found_offset, 70000 / 4096 * 4096);
    assert_non_null(strstr(found_text, "Input/output error"));
    disk_fixture_unreadable(&n.disk_fixture, STATE, SLOT_BYTES + 9, 1);
    forget_found();
    one_pass();
    assert_int_equal(slots_found[CORRUPT_RAFT_STATE][1], 1);
    disk_fixture_unreadable(&n.disk_fixture, current_path(&n), 300 * KIB, 1);
    forget_found();
    one_pass();
    assert_int_equal(snapshots_found, 1);
    disk_fixture_readable(&n.disk_fixture);
    forget_found();
    one_pass();
    assert_int_equal(found_count(), 0);
    mem_free(segment);
    tear_down();
}

/* ---- while files change ---- */

/* Writes, removals, saves and snapshots at every point of a pass. None of them may be reported as corruption. */
TEST(test_files_that_change)
{
    for (unsigned change = 0; change < 4; change++) {
        for (unsigned at = 0; at < 16; at += quick_step(3)) {
            set_up(INTERVAL);
            for (unsigned i = 0; i < at && status().passes == 0; i++) {
                next_tick();
                if (i + 1 < at)
                    disk_fixture_run(&n.disk_fixture); /* the last read is still in flight when the files change */
            }
            switch (change) {
            case 0:
                for (unsigned i = 0; i < 6; i++) append(120 * KIB);
                break;
            case 1:
                wal_remove_before(manager, last_index, 0);
                break;
            case 2:
                begin_make(&n, 9, 300 * KIB);
                break;
            default:
                save(5);
                break;
            }
            disk_fixture_run(&n.disk_fixture);
            one_pass();
            one_pass();
            assert_int_equal(found_count(), 0);
            tear_down();
        }
    }
}

TEST(test_a_suspected_snapshot)
{
    for (int off = 0; off <= 1; off++) {
        for (unsigned at = 0; at < (off ? 1u : 14u); at++) {
            set_up(off ? 0 : INTERVAL);
            for (unsigned i = 0; i < at && status().passes == 0; i++) {
                next_tick();
                disk_fixture_run(&n.disk_fixture);
            }
            uint64_t passes = status().passes;
            disk_fixture_flip(&n.disk_fixture, current_path(&n), 900 * KIB, 1);
            forget_found();
            time_ns requested_at = now;
            scrub_suspect_snapshot(scrub, now);
            while (snapshots_found == 0) {
                next_tick();
                disk_fixture_run(&n.disk_fixture);
            }
            assert_int_equal(now, requested_at); /* without pauses */
            assert_int_equal(found_count(), 1);
            disk_fixture_flip(&n.disk_fixture, current_path(&n), 900 * KIB, 1);
            /* Reporting the snapshot as suspect again soon afterward has no effect. */
            uint64_t bytes = status().bytes;
            scrub_suspect_snapshot(scrub, now);
            scrub_tick(scrub, now);
            if (off) {
                disk_fixture_run(&n.disk_fixture);
                assert_int_equal(status().bytes, bytes);
                assert_int_equal(scrub_deadline(scrub), TIME_NS_NEVER);
                now += SCRUB_ON_DEMAND_INTERVAL;
                scrub_suspect_snapshot(scrub, now);
                next_tick();
                disk_fixture_run(&n.disk_fixture);
                assert_true(status().bytes > bytes);
            } else {
                /* The pass continues to its end. */
                disk_fixture_run(&n.disk_fixture);
                while (status().passes == passes) {
                    next_tick();
                    disk_fixture_run(&n.disk_fixture);
                }
                assert_int_equal(found_count(), 1);
            }
            tear_down();
        }
    }
}
