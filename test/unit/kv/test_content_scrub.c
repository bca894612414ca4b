/* The content scrub detects corruption in a member's memory, and bars that member, within a bounded number of
   entries. */

#include "../harness/harness.h"
#include "../unit.h"
#include "base/mem.h"
#include "kv/kv_internal.h"
#include "kv/kv_snapshot.h"

#define INTERVAL 16u
#define KEYS_MAX 4u
/* The number of applied entries within which every key is read, from any position of the scrub (content_scrub.h). */
#define ROUND (INTERVAL * (HARNESS_KEYS / KEYS_MAX + 1))

static const struct content_scrub_limits limits = {.interval = INTERVAL, .keys_max = KEYS_MAX, .bytes_max = 1 << 20};

/* Returns a cluster with a leader, in which every key was put. */
static struct harness *new_harness(const struct harness_options *given, member_id *leader)
{
    struct harness_options options = *given;
    options.seed = 11;
    if (options.content_scrub.interval == 0) options.content_scrub = limits;
    struct harness *harness = harness_new(&options);
    *leader = harness_elect(harness);
    for (uint32_t key = 0; key < HARNESS_KEYS; key++) harness_put(harness, *leader, key);
    harness_stabilize(harness);
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    return harness;
}

static void end(struct harness *harness)
{
    assert_string_equal(harness->violation, "");
    harness_free(harness);
}

static struct store_record *record_of(const struct harness *harness, member_id id, uint32_t key)
{
    char text[12];
    const struct store_record *record;
    harness_key_text(key, text);
    assert_int_equal(store_get(kv_store(harness->members[id].kv), bytes_of_string(text), 0, &record), ERR_OK);
    return (struct store_record *)record;
}

static bool diverged(const struct harness *harness, member_id id)
{
    struct replog_status status = replog_status(harness->members[id].replog);
    return status.diverged;
}

static raft_index applied(const struct harness *harness, member_id id)
{
    return replog_current(harness->members[id].replog)->applied;
}

/* Puts key 0 repeatedly through the other members, until the corrupt member is barred. Returns the number of
   entries that this took. */
static raft_index entries_until_barred(struct harness *harness, member_id odd, raft_index at_most)
{
    raft_index begin = applied(harness, odd);
    while (!diverged(harness, odd) && applied(harness, odd) < begin + at_most) {
        for (member_id id = 1; id <= harness->options.count; id++) {
            if (id != odd) assert_false(diverged(harness, id));
        }
        harness_put(harness, odd % harness->options.count + 1, 0);
        harness_run(harness, HARNESS_HEARTBEAT);
    }
    assert_true(diverged(harness, odd));
    return applied(harness, odd) - begin;
}

static void assert_others_serve(struct harness *harness, member_id odd)
{
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    for (member_id id = 1; id <= harness->options.count; id++) {
        if (id == odd) continue;
        assert_false(diverged(harness, id));
        uint64_t write = harness_put(harness, id, 1);
        harness_run(harness, HARNESS_HEARTBEAT);
        uint64_t read = harness_read(harness, id, 2);
        harness_run(harness, HARNESS_HEARTBEAT);
        assert_int_equal(harness_request(harness, write)->error, ERR_OK);
        assert_int_equal(harness_request(harness, read)->error, ERR_OK);
    }
    uint64_t read = harness_read(harness, odd, 2);
    harness_run(harness, HARNESS_HEARTBEAT);
    assert_int_equal(harness_request(harness, read)->error, ERR_DIVERGED);
}

enum flip { FLIP_KEY, FLIP_VALUE, FLIP_VERSION, FLIP_CREATED, FLIP_LEASE, FLIP_COUNT };

static void flip(struct harness *harness, member_id id, uint32_t key, enum flip what)
{
    struct store_record *record = record_of(harness, id, key);
    uint8_t *numbers = record->tail, *name = numbers + 4 * record->number_words;
    harness->members[id].tampered = true;
    switch (what) {
    case FLIP_KEY:
        name[record->key_bytes - 1] ^= 64;
        break;
    case FLIP_VALUE:
        name[record->key_bytes + record->value_bytes - 1] ^= 4;
        break;
    case FLIP_VERSION:
        assert_true(record->has_origin);
        numbers[0] ^= 2;
        break;
    case FLIP_CREATED:
        assert_true(record->has_origin);
        numbers[4] ^= 1;
        break;
    default:
        record->has_lease ^= 1; /* other bytes are then read as the lease */
        break;
    }
}

TEST(test_a_flip_is_found)
{
    raft_index latest = 0;
    for (int of_leader = 0; of_leader <= 1; of_leader++) {
        for (int what = 0; what < FLIP_COUNT; what++) {
            member_id leader;
            struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
            member_id odd = of_leader == 1 ? leader : harness_follower(harness);
            /* Different keys, so that the scrub doesn't always begin at the corrupt one. */
            uint32_t key = 5 + 4 * (uint32_t)what;
            harness_put(harness, leader, key); /* a second version, with its own version number */
            harness_stabilize(harness);
            flip(harness, odd, key, (enum flip)what);
            raft_index took = entries_until_barred(harness, odd, ROUND + 2);
            if (took > latest) latest = took;
            assert_others_serve(harness, odd);
            if (of_leader == 1) assert_int_not_equal(harness_leader(harness), odd);
            end(harness);
        }
    }
    /* At least once, the scrub needed more than its first steps. */
    assert_true(latest > 2 * INTERVAL);
}

/* Any key is found from any position of the scrub. */
TEST(test_a_flip_of_any_key)
{
    for (uint32_t key = 1; key < HARNESS_KEYS; key += 3) {
        member_id leader;
        struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
        for (uint32_t i = 0; i < key * 7; i++) harness_put(harness, leader, 0);
        harness_stabilize(harness);
        member_id odd = harness_follower(harness);
        flip(harness, odd, key, FLIP_VALUE);
        entries_until_barred(harness, odd, ROUND + 2);
        end(harness);
    }
}

/* The log's record of all members' requests (replog/core/dedup.h) isn't part of any key, but is compared as
   well. */
TEST(test_a_flip_beside_the_keys)
{
    member_id leader;
    struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
    member_id odd = harness_follower(harness);
    struct replog *log = harness->members[odd].replog;
    harness->members[odd].tampered = true;
    replog_set_machine_number(log, replog_machine_number(log) ^ 1);
    entries_until_barred(harness, odd, INTERVAL + 2);
    end(harness);
}

/* A difference that is overwritten before the scrub reads it has no effect. */
TEST(test_overwritten_in_time)
{
    member_id leader;
    struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
    member_id odd = harness_follower(harness);
    while (applied(harness, leader) % INTERVAL != 0) {
        harness_put(harness, leader, 0);
        harness_stabilize(harness);
    }
    flip(harness, odd, 7, FLIP_VALUE);
    harness_put(harness, leader, 7);
    harness_stabilize(harness);
    for (uint32_t i = 0; i < ROUND; i++) {
        harness_put(harness, leader, 0);
        harness_run(harness, HARNESS_HEARTBEAT / 4);
    }
    for (member_id id = 1; id <= 3; id++) assert_false(diverged(harness, id));
    end(harness);
}

/* ---- the cursor is replicated state ---- */

static struct bytes cursor_of(const struct harness *harness, member_id id)
{
    return buffer_bytes(&harness->members[id].kv->scrub.next_key);
}

/* Runs until the scrub's cursor is in the middle of the keys, halfway between two steps. */
static void run_to_mid_scrub(struct harness *harness, member_id leader)
{
    do {
        harness_put(harness, leader, 0);
        harness_run(harness, HARNESS_HEARTBEAT);
    } while (cursor_of(harness, leader).size == 0 || applied(harness, leader) % INTERVAL != INTERVAL / 2);
}

TEST(test_resumes_after_a_restart_from_a_snapshot)
{
    member_id leader;
    struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
    member_id other = harness_follower(harness);
    run_to_mid_scrub(harness, leader);
    struct bytes at_begin = cursor_of(harness, other);
    struct buffer kept = {0};
    buffer_append(&kept, at_begin.data, at_begin.size);
    assert_int_equal(harness_snapshot_begin(harness, other), ERR_OK);
    raft_index index = applied(harness, other);
    /* The scrub continues before the file is written. The file must hold the cursor of the snapshot's index. */
    for (uint32_t i = 0; i < 2 * INTERVAL; i++) harness_put(harness, leader, 0);
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    assert_false(bytes_equal(cursor_of(harness, other), buffer_bytes(&kept)));
    while (!harness_snapshot_step(harness, other)) {}

    struct kv *kv = harness_kv(&harness->members[other]);
    struct replog *loaded = replog_new(&harness->members[other].config, &kv_machine, kv, &logger_none);
    assert_int_equal(harness_load(loaded, buffer_bytes(&harness->members[other].disk.snapshot)), ERR_OK);
    assert_int_equal(replog_load_finish(loaded), ERR_OK);
    assert_int_equal(replog_current(loaded)->applied, index);
    assert_true(bytes_equal(buffer_bytes(&kv->scrub.next_key), buffer_bytes(&kept)));
    assert_memory_equal(&kv->scrub.limits, &limits, sizeof limits);
    replog_free(loaded);
    kv_free(kv);

    harness_crash(harness, other, true);
    harness_start(harness, other);
    for (uint32_t i = 0; i < ROUND; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT / 4);
    }
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    assert_true(bytes_equal(cursor_of(harness, other), cursor_of(harness, leader)));
    for (member_id id = 1; id <= 3; id++) assert_false(diverged(harness, id));
    harness_check_end(harness);
    buffer_free(&kept);
    end(harness);
}

TEST(test_resumes_after_a_snapshot_is_installed)
{
    member_id leader;
    struct harness *harness = new_harness(&(struct harness_options){.count = 3}, &leader);
    member_id away = harness_follower(harness);
    harness_crash(harness, away, true);
    run_to_mid_scrub(harness, leader);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) {}
    harness_start(harness, away);
    harness_run(harness, 5 * HARNESS_HEARTBEAT);
    assert_int_equal(harness->members[away].snapshots_installed, 1);
    assert_true(cursor_of(harness, away).size > 0);
    assert_true(bytes_equal(cursor_of(harness, away), cursor_of(harness, leader)));
    /* Later corruption on this member is found as on any other. */
    flip(harness, away, 9, FLIP_VALUE);
    entries_until_barred(harness, away, ROUND + 2);
    end(harness);
}

/* One member frees compacted records at once, one is blocked by a snapshot that never finishes, and one restarts
   repeatedly. */
TEST(test_when_members_free_makes_no_difference)
{
    struct harness_options options = {.count = 3, .history_bytes_budget = 2000};
    options.content_scrub = (struct content_scrub_limits){.interval = 2, .keys_max = 3, .bytes_max = 30};
    member_id leader;
    struct harness *harness = new_harness(&options, &leader);
    member_id slow = leader % 3 + 1, restless = slow % 3 + 1;
    assert_int_equal(harness_snapshot_begin(harness, slow), ERR_OK);
    store_revision compacted = store_compacted_revision(kv_store(harness->members[leader].kv));
    for (uint32_t i = 0; i < 600; i++) {
        if (i % 3 == 0) {
            harness_put(harness, leader, i * 7 % HARNESS_KEYS);
        } else {
            harness_delete(harness, leader, i * 5 % HARNESS_KEYS);
        }
        harness_run(harness, HARNESS_HEARTBEAT / 4);
        if (i % 50 == 49) {
            assert_int_equal(harness_snapshot_begin(harness, restless), ERR_OK);
            while (!harness_snapshot_step(harness, restless)) {}
            harness_crash(harness, restless, true);
            harness_start(harness, restless);
        }
    }
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    /* Confirms that the blocked member still holds dead records that the others have freed. */
    assert_true(store_compacted_revision(kv_store(harness->members[leader].kv)) > compacted);
    assert_true(store_logical_bytes(kv_store(harness->members[slow].kv)) >
                store_logical_bytes(kv_store(harness->members[leader].kv)) + 10000);
    while (!harness_snapshot_step(harness, slow)) {}
    for (member_id id = 1; id <= 3; id++) assert_false(diverged(harness, id));
    harness_check_end(harness);
    end(harness);
}

/* ---- as bytes ---- */

TEST(test_encode_decode)
{
    struct content_scrub scrub, loaded;
    struct buffer out = {0};
    content_scrub_init(&scrub, &limits);
    content_scrub_init(&loaded, &(struct content_scrub_limits){.interval = 0});
    for (size_t size = 0; size <= STORE_KEY_BYTES_MAX; size = size * 5 + 1) {
        buffer_clear(&scrub.next_key);
        for (size_t i = 0; i < size; i++) buffer_append_byte(&scrub.next_key, (uint8_t)(i * 7));
        buffer_clear(&out);
        content_scrub_encode(&scrub, &out);
        assert_int_equal(out.size, 16 + size);
        assert_int_equal(content_scrub_decode(&loaded, buffer_bytes(&out)), ERR_OK);
        assert_memory_equal(&loaded.limits, &limits, sizeof limits);
        assert_true(bytes_equal(buffer_bytes(&loaded.next_key), buffer_bytes(&scrub.next_key)));
    }
    buffer_clear(&scrub.next_key);
    buffer_append_string(&scrub.next_key, "key");
    buffer_clear(&out);
    content_scrub_encode(&scrub, &out);
    for (size_t size = 0; size < 16; size++) {
        uint8_t *exact = mem_alloc(size + 1);
        memcpy(exact, out.data, size);
        assert_int_equal(content_scrub_decode(&loaded, bytes_of(exact, size)), ERR_CORRUPT_FILE);
        mem_free(exact);
    }
    static const uint32_t versions[] = {0, 2, UINT32_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(versions); i++) {
        put_u32(out.data, versions[i]);
        assert_int_equal(content_scrub_decode(&loaded, buffer_bytes(&out)), ERR_BAD_VERSION);
    }
    put_u32(out.data, 1);
    /* With steps of size 0, the scrub would never finish a round. */
    for (size_t at = 8; at <= 12; at += 4) {
        uint32_t value = get_u32(out.data + at);
        put_u32(out.data + at, 0);
        assert_int_equal(content_scrub_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
        put_u32(out.data + at, value);
    }
    assert_int_equal(content_scrub_decode(&loaded, buffer_bytes(&out)), ERR_OK);
    buffer_clear(&out);
    content_scrub_encode(&scrub, &out);
    while (out.size < 16 + STORE_KEY_BYTES_MAX + 1) buffer_append_byte(&out, 'k');
    assert_int_equal(content_scrub_decode(&loaded, buffer_bytes(&out)), ERR_CORRUPT_FILE);
    assert_int_equal(loaded.next_key.size, 3); /* unchanged */
    content_scrub_free(&scrub);
    content_scrub_free(&loaded);
    buffer_free(&out);
}

/* A snapshot of a version without the scrub switches it off, also in later snapshots. */
TEST(test_a_snapshot_from_before)
{
    member_id leader;
    struct harness *harness = new_harness(&(struct harness_options){.count = 1}, &leader);
    run_to_mid_scrub(harness, leader);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) {}
    struct bytes file = buffer_bytes(&harness->members[leader].disk.snapshot);
    for (unsigned cursors = 0; cursors <= 2; cursors++) {
        struct buffer copy = {0};
        harness_copy_snapshot(file, KV_CHUNK_CONTENT_SCRUB, NULL, cursors, &copy);
        struct kv *kv = harness_kv(&harness->members[leader]);
        struct replog *loaded = replog_new(&harness->members[leader].config, &kv_machine, kv, &logger_none);
        assert_int_equal(harness_load(loaded, buffer_bytes(&copy)), cursors == 2 ? ERR_CORRUPT_FILE : ERR_OK);
        if (cursors < 2) {
            assert_int_equal(replog_load_finish(loaded), ERR_OK);
            assert_int_equal(kv->scrub.limits.interval, cursors == 0 ? 0 : INTERVAL);
            for (raft_index index = 1; index <= 1000; index++) {
                assert_int_equal(content_scrub_is_due(&kv->scrub, index), cursors == 1 && index % INTERVAL == 0);
            }
        }
        replog_free(loaded);
        kv_free(kv);
        buffer_free(&copy);
    }
    end(harness);
}
