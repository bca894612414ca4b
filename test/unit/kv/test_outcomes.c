/* Commands whose responses contain more than numbers, on three members: the client's response is correct, and all members
   agree. */

#include "../harness/requests.h"
#include "../txn_maker.h"
#include "../unit.h"
#include "base/mem.h"
#include "store/store.h"

#define MS TIME_NS_PER_MS
#define TEXT(text) bytes_of_string(text)
#define ZERO bytes_of("\0", 1)

static struct harness *new_harness(uint64_t seed)
{
    struct harness_options options = {.count = 3, .seed = seed, .any_commands = true};
    return harness_new(&options);
}

static const struct store *store_of(const struct harness *harness, member_id id)
{
    return kv_store(harness->members[id].kv);
}

/* Returns a digest of all live keys and of the leases, without history. */
static uint64_t digest_of(const struct store *store)
{
    struct buffer next_key = {.data = NULL};
    uint64_t digest = store_digest(store, &next_key, UINT32_MAX, UINT64_MAX);
    buffer_free(&next_key);
    for (size_t slot = 0; slot < store_lease_count(store); slot++) {
        const struct lease *lease = store_lease_at(store, slot);
        uint64_t one = random_mix(lease->id) ^ (uint64_t)lease->ttl_s << 20 ^ (uint64_t)lease->remaining_s;
        digest += random_mix(one); /* the order doesn't matter */
    }
    return digest;
}

/* Checks that all members are up, have applied the same index, and hold the same state. */
static void end(struct harness *harness)
{
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    for (member_id id = 2; id <= 3; id++) {
        assert_int_equal(store_current_revision(store_of(harness, id)), store_current_revision(store_of(harness, 1)));
        assert_true(digest_of(store_of(harness, id)) == digest_of(store_of(harness, 1)));
    }
    requests_end(harness);
}

/* Sends a command through a member, and returns the completed request. */
static const struct harness_request *command(struct harness *harness, member_id id, struct entry *entry,
                                             enum error error)
{
    uint64_t number = harness_command(harness, id, entry);
    harness_stabilize(harness);
    requests_assert_done(harness, number, error);
    const struct harness_request *request = harness_request(harness, number);
    if (error != ERR_OK) assert_null(request->outcome);
    return request;
}

static const struct harness_request *put(struct harness *harness, member_id id, struct put_request request)
{
    return command(harness, id, command_put_request(&request), ERR_OK);
}

static void assert_record(const struct store_record *record, const char *key, const char *value)
{
    assert_true(bytes_equal(store_record_key(record), TEXT(key)));
    assert_int_equal(store_record_compare_value(record, TEXT(value)), 0);
}

/* ---- puts and deletes ---- */

TEST(test_put_with_previous)
{
    struct harness *harness = new_harness(1);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    for (int i = 0; i < 2; i++) {
        member_id id = i == 0 ? leader : follower;
        const char *key = i == 0 ? "a" : "b";
        const struct harness_request *request =
            put(harness, id, (struct put_request){.key = TEXT(key), .value = TEXT("old"), .want_previous = true});
        assert_int_equal(request->outcome->response.kind, TXN_PUT);
        assert_int_equal(request->outcome->response.record_count, 0);
        assert_int_equal(request->count, 0);
        request = put(harness, id, (struct put_request){.key = TEXT(key), .value = TEXT("new"), .want_previous = true});
        assert_int_equal(request->outcome->response.record_count, 1);
        assert_record(request->outcome->response.records[0], key, "old");
        assert_int_equal(request->outcome->response.revision, request->revision);
        assert_int_equal(request->count, 1);
        /* No outcome was requested. */
        request = put(harness, id, (struct put_request){.key = TEXT(key), .value = TEXT("newer")});
        assert_null(request->outcome);
        assert_int_equal(request->count, 1);
    }
    end(harness);
}

/* `count` says whether the key existed, whatever else was requested. */
TEST(test_put_that_keeps)
{
    struct harness *harness = new_harness(2);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    command(harness, leader, command_lease_grant(5, 600), ERR_OK);
    const struct harness_request *request =
        put(harness, follower, (struct put_request){.key = TEXT("a"), .value = TEXT("one"), .lease = 5});
    assert_int_equal(request->count, 0);
    request = put(harness, follower, (struct put_request){.key = TEXT("a"), .value = TEXT("two"), .keep_lease = true});
    assert_int_equal(request->count, 1);
    assert_null(request->outcome);
    const struct store_record *record;
    for (member_id id = 1; id <= 3; id++) {
        harness_run(harness, HARNESS_HEARTBEAT);
        assert_int_equal(store_get(store_of(harness, id), TEXT("a"), 0, &record), ERR_OK);
        assert_int_equal(store_record_lease(record), 5);
        assert_record(record, "a", "two");
    }
    request = put(harness, leader, (struct put_request){.key = TEXT("a"), .keep_value = true});
    assert_int_equal(request->count, 1);
    assert_int_equal(store_get(store_of(harness, leader), TEXT("a"), 0, &record), ERR_OK);
    assert_int_equal(store_record_lease(record), 0);
    assert_record(record, "a", "two");

    store_revision before = record->mod_revision;
    struct put_request rejected = {.key = TEXT("none"), .keep_value = true, .want_previous = true};
    request = command(harness, follower, command_put_request(&rejected), ERR_KEY_MISSING);
    assert_int_equal(request->count, 0);
    rejected = (struct put_request){.key = TEXT("a"), .lease = 6, .want_previous = true};
    request = command(harness, follower, command_put_request(&rejected), ERR_LEASE_NOT_FOUND);
    assert_int_equal(request->count, 0);
    assert_int_equal(store_current_revision(store_of(harness, leader)), before);
    end(harness);
}

TEST(test_delete_of_a_range)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    static const char *const keys[] = {"d", "b", "a", "c"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        put(harness, leader, (struct put_request){.key = TEXT(keys[i]), .value = TEXT(keys[i])});
    }
    struct delete_request delete = {.key = TEXT("b"), .range_end = TEXT("d"), .want_previous = true};
    const struct harness_request *request = command(harness, follower, command_delete_request(&delete), ERR_OK);
    assert_int_equal(request->count, 2);
    assert_int_equal(request->outcome->response.count, 2);
    assert_int_equal(request->outcome->response.record_count, 2);
    assert_record(request->outcome->response.records[0], "b", "b");
    assert_record(request->outcome->response.records[1], "c", "c");
    assert_int_equal(request->outcome->response.revision, 6);
    request = command(harness, follower, command_delete_request(&delete), ERR_OK);
    assert_int_equal(request->count, 0);
    assert_int_equal(request->outcome->response.record_count, 0);
    assert_int_equal(request->revision, 6);
    delete = (struct delete_request){.key = ZERO, .range_end = ZERO};
    request = command(harness, leader, command_delete_request(&delete), ERR_OK);
    assert_int_equal(request->count, 2);
    assert_null(request->outcome);
    end(harness);
}

/* ---- transactions ---- */

static struct entry *update(const char *key, store_revision mod_revision, const char *value)
{
    struct txn_compare compare = {.target = COMPARE_MOD, .key = TEXT(key), .number = mod_revision};
    struct txn_op success[] = {
        {.kind = TXN_PUT, .put = {.key = TEXT(key), .value = TEXT(value), .want_previous = true}},
        {.kind = TXN_NESTED},
        {.kind = TXN_DELETE, .delete = {.key = TEXT("marker"), .want_previous = true}},
    };
    struct txn_op failure = {.kind = TXN_RANGE, .range = {.key = TEXT(key)}};
    struct txn txn = {.compares = &compare,
                      .success = success,
                      .failure = &failure,
                      .compare_count = 1,
                      .success_count = 3,
                      .failure_count = 1};
    return command_txn(&txn);
}

TEST(test_transaction)
{
    struct harness *harness = new_harness(4);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    put(harness, leader, (struct put_request){.key = TEXT("a"), .value = TEXT("one")});
    put(harness, leader, (struct put_request){.key = TEXT("marker"), .value = TEXT("m")});
    const struct harness_request *request = command(harness, follower, update("a", 2, "two"), ERR_OK);
    const struct txn_response *response = &request->outcome->response;
    assert_true(response->succeeded);
    assert_int_equal(response->revision, 4);
    assert_int_equal(request->revision, 4);
    assert_int_equal(response->response_count, 3);
    assert_record(response->responses[0].records[0], "a", "one");
    assert_int_equal(response->responses[1].kind, TXN_NESTED);
    assert_record(response->responses[2].records[0], "marker", "m");

    const struct harness_request *late = command(harness, leader, update("a", 2, "three"), ERR_OK);
    response = &late->outcome->response;
    assert_false(response->succeeded);
    assert_int_equal(response->revision, 4);
    assert_int_equal(response->response_count, 1);
    assert_record(response->responses[0].records[0], "a", "two");

    /* A response stays valid when its keys change. */
    for (int i = 0; i < 20; i++) put(harness, leader, (struct put_request){.key = TEXT("a"), .value = TEXT("later")});
    command(harness, leader, command_compact(store_current_revision(store_of(harness, leader))), ERR_OK);
    harness_run(harness, 10 * HARNESS_HEARTBEAT);
    assert_record(late->outcome->response.responses[0].records[0], "a", "two");
    end(harness);
}

TEST(test_rejected_transaction)
{
    struct harness *harness = new_harness(5);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    put(harness, leader, (struct put_request){.key = TEXT("a"), .value = TEXT("one")});
    struct txn_op ops[] = {{.kind = TXN_PUT, .put = {.key = TEXT("b")}},
                           {.kind = TXN_RANGE, .range = {.key = TEXT("a"), .revision = 99}}};
    struct txn txn = {.success = ops, .success_count = 2};
    for (int i = 0; i < 2; i++) {
        member_id id = i == 0 ? leader : follower;
        const struct harness_request *request = command(harness, id, command_txn(&txn), ERR_FUTURE_REVISION);
        assert_int_equal(request->revision, 2);
    }
    command(harness, leader, command_compact(2), ERR_OK);
    ops[1].range.revision = 1;
    command(harness, follower, command_txn(&txn), ERR_COMPACTED);
    assert_int_equal(store_key_count(store_of(harness, leader)), 1);
    end(harness);
}

/* ---- outcomes only for waiting clients ---- */

/* The command times out here, and is applied later. No client waits for its outcome, so none is kept. Otherwise it
   would leak. */
TEST(test_applied_after_its_timeout)
{
    struct harness *harness = new_harness(7);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    put(harness, leader, (struct put_request){.key = TEXT("a"), .value = TEXT("one")});
    uint64_t number = harness_command(harness, follower, update("a", 2, "two"));
    harness_flush_all(harness);
    harness_complete_write(harness, leader, true);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    harness_isolate(harness, follower);
    harness_run(harness, 3000 * MS);
    requests_assert_done(harness, number, ERR_TIMEOUT);
    assert_null(harness_request(harness, number)->outcome);
    harness_heal(harness);
    harness_run(harness, 3000 * MS);
    const struct store_record *record;
    for (member_id id = 1; id <= 3; id++) {
        assert_int_equal(store_get(store_of(harness, id), TEXT("a"), 0, &record), ERR_OK);
        assert_record(record, "a", "two");
    }
    end(harness);
}

/* The member crashes between the response and the end of the loop iteration. The uncollected outcome is freed. */
TEST(test_uncollected_outcome_is_freed)
{
    struct harness *harness = new_harness(8);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    put(harness, leader, (struct put_request){.key = TEXT("a"), .value = TEXT("one")});
    harness_command(harness, leader, update("a", 2, "two"));
    harness_flush(harness, leader);
    harness_complete_write(harness, leader, true);
    harness_flush(harness, leader);
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    harness_complete_write(harness, follower, true);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_APPEND_REPLY, follower, leader);
    kv_drain_results(harness->members[leader].kv, &harness->members[leader].responses);
    assert_int_equal(harness->members[leader].responses.count, 1);
    assert_non_null(harness->members[leader].responses.items[0].outcome);
    harness_crash(harness, leader, true);
    harness_run(harness, 3000 * MS);
    harness_start(harness, leader);
    harness_run(harness, 1000 * MS);
    const struct store_record *record;
    assert_int_equal(store_get(store_of(harness, leader), TEXT("a"), 0, &record), ERR_OK);
    assert_record(record, "a", "two");
    end(harness);
}

/* ---- leases ---- */

TEST(test_leases)
{
    struct harness *harness = new_harness(9);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    command(harness, follower, command_lease_grant(5, 600), ERR_OK);
    command(harness, leader, command_lease_grant(5, 700), ERR_LEASE_EXISTS);
    command(harness, leader, command_lease_grant(UINT64_MAX, 600), ERR_OK);
    for (int i = 0; i < 30; i++) {
        char key[] = {(char)('a' + i % 26), (char)('a' + i), 0};
        put(harness, leader, (struct put_request){.key = TEXT(key), .lease = i % 3 == 0 ? UINT64_MAX : 5});
    }
    struct buffer items = {.data = NULL};
    buffer_append_u64(&items, 5);
    buffer_append_u64(&items, 77);
    buffer_append_u64(&items, 6); /* this lease doesn't exist */
    buffer_append_u64(&items, 88);
    command(harness, leader, command_lease_checkpoint(buffer_bytes(&items)), ERR_OK);
    buffer_free(&items);
    store_revision before = store_current_revision(store_of(harness, leader));
    command(harness, follower, command_lease_revoke(6), ERR_LEASE_NOT_FOUND);
    const struct harness_request *request = command(harness, follower, command_lease_revoke(UINT64_MAX), ERR_OK);
    assert_int_equal(request->count, 10);
    assert_int_equal(request->revision, before + 1);
    harness_run(harness, HARNESS_HEARTBEAT);
    for (member_id id = 1; id <= 3; id++) {
        assert_int_equal(store_lease_count(store_of(harness, id)), 1);
        const struct lease *lease = store_lease_find(store_of(harness, id), 5);
        assert_int_equal(lease->ttl_s, 600);
        assert_int_equal(lease->remaining_s, 77);
        assert_int_equal(lease->key_count, 20);
    }
    end(harness);
}

static struct entry *random_change_of_a_key(struct random *random)
{
    const char key[] = {(char)random_between(random, 'a', 'd'), 0};
    uint64_t lease = random_below(random, 3);
    if (random_chance(random, 300)) return command_delete(TEXT(key));
    return command_put(TEXT(key), TEXT("v"), lease);
}

/* A lease that exists only for its keys is revoked when the last of them is deleted. Other leases aren't. This holds on
   all members, however they got the lease, and with or without deadlines. */
TEST(test_leases_that_end_with_their_keys)
{
    struct harness *harness = new_harness(12);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    struct random random;
    random_seed(&random, 12);
    command(harness, leader, command_lease_grant(2, 600), ERR_OK);
    unsigned changes = 0;
    for (int round = 0; round < 20; round++) {
        struct command grant = {COMMAND_LEASE_GRANT, .grant = {1, 600, .key_bound = true}};
        command(harness, follower, command_encode(&grant), ERR_OK);
        assert_int_equal(store_lease_count(store_of(harness, leader)), 2); /* the lease waits for its first key */
        command(harness, leader, command_put(TEXT("a"), TEXT("v"), 1), ERR_OK);
        if (round == 10) {
            assert_int_equal(harness_snapshot_begin(harness, follower), ERR_OK);
            while (!harness_snapshot_step(harness, follower)) continue;
            harness_crash(harness, follower, true);
            harness_start(harness, follower);
            harness_run(harness, 2000 * MS);
        }
        for (const struct lease *lease; (lease = store_lease_find(store_of(harness, leader), 1)) != NULL; changes++) {
            assert_true(lease->key_count > 0);
            harness_command(harness, leader, random_change_of_a_key(&random));
            harness_stabilize(harness);
        }
        harness_run(harness, HARNESS_HEARTBEAT);
        for (member_id id = 1; id <= 3; id++) assert_int_equal(store_lease_count(store_of(harness, id)), 1);
    }
    assert_true(changes > 40);
    end(harness);
}

/* A snapshot with more leases than one chunk holds, while leases are granted, checkpointed and revoked. A member that
   loads it, and continues from its index, must end with the same state as the others. */
TEST(test_snapshot_among_changes)
{
    struct harness_options options = {.count = 3, .seed = 10, .any_commands = true, .log_tail = 1};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), away = harness_follower(harness);
    harness_crash(harness, away, true);
    enum { LEASES = 12000 };
    for (uint64_t id = 1; id <= LEASES; id++) {
        harness_command(harness, leader, command_lease_grant(id, 1000000));
        if (id % 500 == 0) harness_stabilize(harness);
    }
    for (uint64_t id = 1; id <= 20; id++) {
        char key[] = {(char)('a' + id), 0};
        put(harness, leader, (struct put_request){.key = TEXT(key), .lease = id});
    }
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    uint64_t id = 1, slices = 0;
    do {
        command(harness, leader, command_lease_revoke(id++), ERR_OK);
        command(harness, leader, command_lease_revoke(LEASES - id), ERR_OK);
        command(harness, leader, command_lease_grant(LEASES + id, 600), ERR_OK);
        slices++;
    } while (!harness_snapshot_step(harness, leader));
    assert_true(slices >= 3);
    harness_start(harness, away);
    harness_run(harness, 2000 * MS);
    assert_int_equal(harness->members[away].snapshots_installed, 1);
    assert_int_equal(store_lease_count(store_of(harness, away)), LEASES - slices);
    end(harness);
}

/* ---- the apply hash ---- */

/* If a command gives another result on one member, that member's hash differs at once, even if the command changed
   nothing there. */
TEST(test_the_hash_sees_errors)
{
    struct harness_options options = {.count = 3,
                                      .seed = 11,
                                      .any_commands = true,
                                      .content_scrub = {.interval = 1u << 30, .keys_max = 1, .bytes_max = 1}};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), odd = harness_follower(harness);
    put(harness, leader, (struct put_request){.key = TEXT("a")});
    harness_run(harness, HARNESS_HEARTBEAT);
    harness->members[odd].tampered = true;
    struct store *store = (struct store *)store_of(harness, odd);
    assert_int_equal(store_lease_grant(store, 5, 600), ERR_OK);
    assert_true(harness->members[odd].status.apply_hash == harness->members[leader].status.apply_hash);
    command(harness, leader, command_lease_grant(5, 600), ERR_OK);
    for (int i = 0; i < 10 && harness->members[odd].status.raft.applied < harness->members[leader].status.raft.applied;
         i++) {
        harness_run(harness, HARNESS_HEARTBEAT);
    }
    assert_true(digest_of(store_of(harness, odd)) == digest_of(store_of(harness, leader)));
    assert_true(harness->members[odd].status.apply_hash != harness->members[leader].status.apply_hash);
    harness_free(harness);
}

/* ---- random runs ---- */

struct mixed_run {
    struct harness *harness;
    struct random random;
    struct arena arena;
    unsigned outcomes, errors;
};

static struct entry *random_command(struct mixed_run *run)
{
    static const struct bytes keys[] = {{(const uint8_t *)"\0", 1}, {(const uint8_t *)"a", 1},
                                        {(const uint8_t *)"ab", 2}, {(const uint8_t *)"b", 1},
                                        {(const uint8_t *)"c", 1},  {(const uint8_t *)"ca", 2},
                                        {(const uint8_t *)"d", 1},  {(const uint8_t *)"\xff", 1}};
    struct random *random = &run->random;
    uint64_t lease = random_between(random, 1, 5);
    struct txn_maker maker = {.random = random,
                              .arena = &run->arena,
                              .keys = keys,
                              .key_count = ARRAY_COUNT(keys),
                              .revision_max = 200,
                              .lease_max = 5,
                              .list_max = 3,
                              .depth_max = 3};
    uint64_t kind = random_below(random, 100);
    if (kind < 12) return command_lease_grant(lease, 1000);
    if (kind < 15) return command_lease_revoke(lease);
    if (kind < 20) {
        uint8_t item[COMMAND_CHECKPOINT_ITEM_BYTES];
        put_u64(item, lease);
        put_u64(item + 8, random_between(random, 1, 900));
        return command_lease_checkpoint(bytes_of(item, sizeof item));
    }
    if (kind < 24) return command_compact((store_revision)random_between(random, 1, 150));
    struct txn txn = {.compares = NULL};
    while (txn.success_count == 0) txn = txn_maker_txn(&maker);
    if (kind < 60 && txn.success[0].kind == TXN_PUT) return command_put_request(&txn.success[0].put);
    if (kind < 60 && txn.success[0].kind == TXN_DELETE) return command_delete_request(&txn.success[0].delete);
    return command_txn(&txn);
}

static void maybe_restart(struct mixed_run *run)
{
    struct harness *harness = run->harness;
    member_id id = 1 + random_below(&run->random, 3);
    if (harness->members[id].replog == NULL) {
        harness_start(harness, id);
    } else if (random_chance(&run->random, 300)) {
        for (member_id other = 1; other <= 3; other++) {
            if (harness->members[other].replog == NULL) return; /* only one member is down at a time */
        }
        harness_crash(harness, id, random_chance(&run->random, 500));
    }
}

static void count_outcomes(struct mixed_run *run)
{
    for (uint64_t number = 1; number <= run->harness->request_count; number++) {
        const struct harness_request *request = harness_request(run->harness, number);
        run->outcomes += request->outcome != NULL;
        run->errors += request->done && request->error == ERR_KEY_MISSING;
        run->errors += request->done && request->error == ERR_LEASE_NOT_FOUND;
        if (request->outcome != NULL) assert_int_equal(request->error, ERR_OK);
    }
}

TEST(test_random_runs)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct harness_options options = {
            .count = 3, .seed = seed, .any_commands = true, .snapshot_log_bytes_min = 20000, .make_snapshots = true};
        struct mixed_run run = {.harness = harness_new(&options)};
        struct harness *harness = run.harness;
        random_seed(&run.random, seed);
        harness_elect(harness);
        for (unsigned step = 0; step < 600; step++) {
            member_id id = 1 + random_below(&run.random, 3);
            arena_reset(&run.arena);
            if (harness->members[id].replog != NULL) harness_command(harness, id, random_command(&run));
            if (random_chance(&run.random, 300)) harness_flush_all(harness);
            if (random_chance(&run.random, 300)) harness_run(harness, 20 * MS);
            if (random_chance(&run.random, 30)) maybe_restart(&run);
            assert_string_equal(harness->violation, "");
        }
        harness_start_all(harness);
        harness_run(harness, 4000 * MS);
        count_outcomes(&run);
        uint64_t made = 0;
        for (member_id id = 1; id <= 3; id++) made += harness->members[id].snapshots_made;
        assert_true(run.outcomes > 50 && run.errors > 20 && made > 0);
        arena_free(&run.arena);
        end(harness);
    }
}
