/* The raft state's file: every save that was reported can be loaded, whatever happens. */
#include "replog/files/raft_state_file.h"

#include <stdlib.h>

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "disk_fixture.h"
#include "replog/files/slot_file.h"

#define PATH "/data/state/raft"

static struct disk_fixture fixture;
static struct state_file *file;
static uint64_t saved_number; /* the last save that was reported */
static unsigned saved_count, failed_count, repaired_count;
static char failed_text[ERROR_TEXT_BYTES];

static void on_saved(void *user, uint64_t number)
{
    assert_ptr_equal(user, &fixture);
    assert_int_equal(failed_count, 0);
    saved_number = number;
    saved_count++;
}

static void on_failed(void *user, const char *text)
{
    assert_ptr_equal(user, &fixture);
    failed_count++;
    snprintf(failed_text, sizeof failed_text, "%s", text);
}

static void on_repaired(void *user)
{
    assert_ptr_equal(user, &fixture);
    repaired_count++;
}

static const struct state_file_handler handler = {.saved = on_saved, .failed = on_failed, .repaired = on_repaired};

static void open_state(void)
{
    file = state_file_new(PATH, &fixture.disk.disk, &fixture.queue, &fixture.logger, &handler, &fixture);
    saved_number = 0;
    saved_count = 0;
    failed_count = 0;
    repaired_count = 0;
}

static void restart(bool power_loss)
{
    state_file_free(file);
    disk_fixture_restart(&fixture, power_loss);
    open_state();
}

static void set_up(uint64_t seed)
{
    disk_fixture_init(&fixture, seed);
    open_state();
}

static void tear_down(void)
{
    state_file_free(file);
    disk_fixture_free(&fixture);
}

/* Every field identifies its save, so that a mix of two is noticed. */
static struct raft_state state_of(uint64_t number)
{
    struct raft_state state = {
        .cluster_id = number * 3,
        .member = 77,
        .bootstrap_nonce = number * 5,
        .log_id = number * 7,
        .term = number,
        .vote = number * 11,
        .incarnation = number * 13,
        .no_vote_before_term = number * 17,
        .recovering = number % 2 == 1,
    };
    snprintf(state.node_id, sizeof state.node_id, "node-%llu", (unsigned long long)number);
    /* The state fills several sectors, so that a crash can leave a part of it. */
    state.other_count = RAFT_STATE_OTHERS_MAX;
    for (uint32_t i = 0; i < state.other_count; i++) {
        state.others[i] =
            (struct peer_incarnation){.member = 100 + i, .record = {.incarnation = number, .term = number}};
    }
    return state;
}

static void assert_state(const struct raft_state *state, uint64_t number)
{
    struct raft_state expected = state_of(number);
    assert_int_equal(state->term, number);
    assert_int_equal(state->cluster_id, expected.cluster_id);
    assert_int_equal(state->member, expected.member);
    assert_int_equal(state->bootstrap_nonce, expected.bootstrap_nonce);
    assert_int_equal(state->log_id, expected.log_id);
    assert_int_equal(state->vote, expected.vote);
    assert_int_equal(state->incarnation, expected.incarnation);
    assert_int_equal(state->no_vote_before_term, expected.no_vote_before_term);
    assert_int_equal(state->recovering, expected.recovering);
    assert_string_equal(state->node_id, expected.node_id);
    assert_memory_equal(state->others, expected.others, sizeof expected.others);
}

static uint64_t load(void)
{
    struct raft_state state;
    char text[ERROR_TEXT_BYTES] = "";
    enum error error = state_file_load(file, &state, text);
    if (error == ERR_NO_FILE) return 0;
    if (error != ERR_OK) print_message("load: %s\n", text);
    assert_int_equal(error, ERR_OK);
    assert_state(&state, state.term);
    return state.term;
}

static enum error save_now(uint64_t number)
{
    struct raft_state state = state_of(number);
    char text[ERROR_TEXT_BYTES] = "";
    enum error error = state_file_save_now(file, &state, text);
    assert_int_equal(error != ERR_OK, text[0] != 0);
    return error;
}

static void save(uint64_t number)
{
    struct raft_state state = state_of(number);
    state_file_save(file, &state, number);
}

TEST(test_saves_and_loads)
{
    set_up(1);
    assert_int_equal(load(), 0);
    assert_int_equal(save_now(1), ERR_OK);
    restart(true);
    assert_int_equal(load(), 1);
    save(2);
    assert_false(state_file_idle(file));
    assert_int_equal(saved_count, 0); /* not before the job ran */
    disk_fixture_run(&fixture);
    assert_true(state_file_idle(file));
    assert_int_equal(saved_number, 2);
    save(3);
    disk_fixture_run(&fixture);
    assert_int_equal(saved_count, 2);
    restart(true);
    assert_int_equal(load(), 3);
    assert_false(disk_fixture_exists(&fixture, PATH ".tmp"));
    assert_int_equal(disk_fixture_size(&fixture, PATH), SLOT_BYTES * SLOT_COUNT);
    tear_down();
}

/* Bootstraps a member, and saves five times, with a restart before the last one. Returns the last number that was
   reported. */
static uint64_t live(uint64_t *begun)
{
    uint64_t promised = 0;
    *begun = 0;
    char text[ERROR_TEXT_BYTES];
    struct raft_state state;
    if (state_file_load(file, &state, text) == ERR_OK) {
        promised = state.term;
        *begun = state.term;
    }
    for (uint64_t number = *begun + 1, end = number + 4; number < end; number++) {
        *begun = number;
        if (number == 1) {
            if (save_now(number) != ERR_OK) return promised;
            promised = number;
            continue;
        }
        save(number);
        disk_fixture_run(&fixture);
        if (saved_number != number) return promised;
        promised = number;
    }
    return promised;
}

TEST(test_a_crash_at_every_operation)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        bool crashed = true;
        for (uint64_t at = 1; crashed; at++) {
            set_up(seed * 1000 + at);
            fixture.disk.crash_at = at;
            uint64_t begun;
            uint64_t promised = live(&begun);
            crashed = fixture.disk.dead;
            restart(true);
            uint64_t first = load();
            assert_in_range(first, promised, begun);

            /* Runs again with a file whose slots may differ. The loaded state must now survive. */
            for (uint64_t again = 1; again <= 8; again += 3) {
                fixture.disk.crash_at = fixture.disk.counters.operations + again;
                uint64_t second_promised = live(&begun);
                assert_true(second_promised >= first);
                restart(true);
                first = load();
                assert_in_range(first, second_promised, begun);
            }
            tear_down();
        }
    }
}

TEST(test_a_failure_at_every_operation)
{
    bool failed = true;
    for (uint64_t at = 1; failed; at++) {
        set_up(at);
        fixture.disk.fail_at = at;
        uint64_t begun;
        uint64_t promised = live(&begun);
        failed = fixture.disk.counters.failures > 0;
        if (failed && promised > 0) {
            assert_int_equal(failed_count, 1);
            assert_non_null(strstr(failed_text, "/data/state/raft"));
            /* The failure is final. */
            uint64_t operations = fixture.disk.counters.operations;
            save(begun + 1);
            disk_fixture_run(&fixture);
            assert_int_equal(fixture.disk.counters.operations, operations);
            assert_int_equal(failed_count, 1);
            assert_true(state_file_idle(file));
        }
        restart(at % 2 == 0);
        assert_in_range(load(), promised, begun);
        tear_down();
    }
}

/* The last write of the first process isn't durable when the second one saves, and then the power fails. */
TEST(test_a_process_exit_followed_by_a_power_loss)
{
    for (uint64_t seed = 0; seed < 800; seed += quick_step(4)) {
        set_up(seed);
        assert_int_equal(save_now(1), ERR_OK);
        fixture.disk.fail_at = fixture.disk.counters.operations + 1 + seed % 4;
        save(2);
        disk_fixture_run(&fixture);
        restart(false);
        uint64_t loaded = load();
        fixture.disk.crash_at = fixture.disk.counters.operations + 1 + seed / 4 % 4;
        save(loaded + 1);
        disk_fixture_run(&fixture);
        restart(true);
        assert_in_range(load(), 1, loaded + 1);
        tear_down();
    }
}

/* One good slot is enough to continue. The next save repairs the corrupt one, even if it is interrupted. */
TEST(test_a_corrupt_slot)
{
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        /* Torn sectors are rare, so this needs many seeds. */
        for (uint64_t seed = 1; seed <= 3000; seed += quick_step(3)) {
            set_up(seed);
            assert_int_equal(save_now(1), ERR_OK);
            save(2);
            disk_fixture_run(&fixture);
            disk_fixture_flip(&fixture, PATH, slot * SLOT_BYTES + 50, 0x10);
            restart(false);
            assert_int_equal(load(), 2);
            assert_true(disk_fixture_logged(&fixture, PATH));
            fixture.disk.crash_at = fixture.disk.counters.operations + 1 + seed % 2;
            save(3);
            disk_fixture_run(&fixture);
            assert_true(fixture.disk.dead);
            restart(true);
            assert_in_range(load(), 2, 3);
            save(4);
            disk_fixture_run(&fixture);
            assert_int_equal(saved_number, 4);
            disk_fixture_flip(&fixture, PATH, (1 - slot) * SLOT_BYTES + 50, 0x10);
            restart(false);
            assert_int_equal(load(), 4);
            tear_down();
        }
    }
}

/* A process that is killed between the two writes of a save leaves an outdated slot, which is no cause for alarm. */
TEST(test_an_outdated_slot)
{
    uint8_t outdated[SLOT_BYTES];
    set_up(1);
    assert_int_equal(save_now(1), ERR_OK);
    disk_fixture_read(&fixture, PATH, SLOT_BYTES, outdated, sizeof outdated);
    assert_int_equal(save_now(2), ERR_OK);
    disk_fixture_write(&fixture, PATH, SLOT_BYTES, outdated, sizeof outdated);
    restart(false);

    fixture.logger.level = LOGGER_LEVEL_INFO;
    assert_int_equal(load(), 2);
    assert_true(disk_fixture_logged(&fixture, "the last save of a file was interrupted"));
    assert_false(disk_fixture_logged(&fixture, "corrupt"));
    tear_down();
}

TEST(test_what_cannot_be_loaded)
{
    struct raft_state state;
    char text[ERROR_TEXT_BYTES];
    set_up(1);
    assert_int_equal(save_now(1), ERR_OK);
    disk_fixture_flip(&fixture, PATH, 30, 1);
    disk_fixture_flip(&fixture, PATH, SLOT_BYTES + 30, 1);
    restart(false);
    assert_int_equal(state_file_load(file, &state, text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, PATH));

    /* All zeros count as corruption, too, because the file never existed without a record. */
    uint8_t zeros[SLOT_BYTES * SLOT_COUNT] = {0};
    disk_fixture_write(&fixture, PATH, 0, zeros, sizeof zeros);
    assert_int_equal(state_file_load(file, &state, text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, PATH));

    uint8_t slot[SLOT_BYTES];
    slot_encode(RAFT_STATE_MAGIC, RAFT_STATE_VERSION + 1, 5, bytes_of("later", 5), slot);
    disk_fixture_write(&fixture, PATH, 0, slot, sizeof slot);
    disk_fixture_write(&fixture, PATH, SLOT_BYTES, slot, sizeof slot);
    assert_int_equal(state_file_load(file, &state, text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, PATH));

    slot_encode(LOGGER_LEVEL_INFO, RAFT_STATE_VERSION, 5, bytes_of("other", 5), slot);
    disk_fixture_write(&fixture, PATH, 0, slot, sizeof slot);
    disk_fixture_write(&fixture, PATH, SLOT_BYTES, slot, sizeof slot);
    assert_int_equal(state_file_load(file, &state, text), ERR_CORRUPT_FILE);
    tear_down();
}

TEST(test_what_cannot_be_read)
{
    struct raft_state state;
    char text[ERROR_TEXT_BYTES];
    set_up(1);
    assert_int_equal(save_now(1), ERR_OK);
    for (uint64_t number = 2; number <= 5; number++) {
        disk_fixture_unreadable(&fixture, PATH, number % 2 * SLOT_BYTES + 77, 1);
        restart(true);
        assert_int_equal(load(), number - 1);
        assert_true(disk_fixture_logged(&fixture, PATH));
        save(number);
        disk_fixture_run(&fixture);
        assert_int_equal(saved_number, number);
    }
    disk_fixture_unreadable(&fixture, PATH, SLOT_BYTES - 1, 2);
    restart(true);
    assert_int_equal(state_file_load(file, &state, text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, PATH));
    assert_non_null(strstr(text, "Input/output error"));
    disk_fixture_readable(&fixture);
    restart(true);
    assert_int_equal(load(), 5);
    tear_down();
}

/* If a slot turns out to be corrupt on a running node, it is written first. So a crash during the repair leaves the
   good one. */
TEST(test_a_slot_is_repaired)
{
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        for (uint64_t at = 0; at <= 4; at++) {
            set_up(at);
            assert_int_equal(save_now(1), ERR_OK);
            save(2);
            disk_fixture_run(&fixture);
            disk_fixture_flip(&fixture, PATH, slot * SLOT_BYTES + 50, 0x10);
            if (at > 0) fixture.disk.crash_at = fixture.disk.counters.operations + at;
            state_file_repair(file, slot);
            state_file_repair(file, slot); /* has no effect */
            assert_false(state_file_idle(file));
            disk_fixture_run(&fixture);
            if (at == 0) {
                assert_int_equal(repaired_count, 1);
                assert_int_equal(saved_count, 1); /* the repair isn't reported as a save */
                uint8_t slots[SLOT_BYTES * SLOT_COUNT];
                disk_fixture_read(&fixture, PATH, 0, slots, sizeof slots);
                assert_memory_equal(slots, slots + SLOT_BYTES, SLOT_BYTES);
            }
            restart(true);
            assert_int_equal(load(), 2);
            tear_down();
        }
    }
}

/* Saves that are requested during a repair wait, or also do the repair. */
TEST(test_a_save_during_a_repair)
{
    set_up(1);
    assert_int_equal(save_now(1), ERR_OK);
    state_file_repair(file, 1);
    save(2);
    assert_int_equal(saved_count, 0);
    assert_true(disk_fixture_run_one(&fixture));
    assert_int_equal(repaired_count, 1);
    assert_int_equal(saved_count, 0); /* the repair wrote the previous state */
    disk_fixture_run(&fixture);
    assert_int_equal(saved_number, 2);
    save(3);
    state_file_repair(file, 0);
    disk_fixture_run(&fixture);
    assert_int_equal(saved_number, 3);
    assert_int_equal(repaired_count, 2);
    assert_true(state_file_idle(file));
    save(4);
    disk_fixture_run(&fixture);
    assert_int_equal(repaired_count, 2);
    restart(true);
    assert_int_equal(load(), 4);
    /* A failure is final. */
    save(5);
    disk_fixture_run(&fixture);
    fixture.disk.fail_at = fixture.disk.counters.operations + 1;
    state_file_repair(file, 0);
    save(6);
    disk_fixture_run(&fixture);
    assert_int_equal(failed_count, 1);
    state_file_repair(file, 0);
    assert_int_equal(disk_fixture_waiting(&fixture), 0);
    assert_int_equal(saved_number, 5);
    tear_down();
}
