/* Hundreds of thousands of leases: the work per turn is limited, and the log gets few entries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "../harness/requests.h"
#include "kv/kv_internal.h"
#include "kv/lessor.h"

#define S TIME_NS_PER_S
#define MANY 100000u

/* A single member, and the size of its writes. */
struct alone {
    struct harness *harness;
    struct harness_member *member;
    const struct store *store;
    uint32_t entries_max; /* the most in one turn */
    uint64_t entries, bytes, turns;
};

/* Reports the completed writes, and runs one turn. */
static void alone_turn(struct alone *alone)
{
    harness_complete_save(alone->harness, 1, true);
    harness_complete_write(alone->harness, 1, true);
    harness_tick(alone->harness, 1);
    harness_flush(alone->harness, 1);
    const struct raft_write *write = &alone->member->write;
    for (uint32_t i = 0; i < write->entry_count; i++) alone->bytes += write->entries[i]->record_bytes;
    if (write->entry_count > alone->entries_max) alone->entries_max = write->entry_count;
    alone->entries += write->entry_count;
    alone->turns++;
}

static void alone_start(struct alone *alone)
{
    struct harness_options options = {
        .count = 1, .requests_max = REPLOG_REQUESTS_LIMIT, .unapplied_bytes_max = 64 << 20, .any_commands = true};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    *alone =
        (struct alone){.harness = harness, .member = &harness->members[1], .store = kv_store(harness->members[1].kv)};
}

static void alone_grant(struct alone *alone, uint32_t count, int64_t ttl_s)
{
    for (uint64_t id = 1; id <= count; id++) {
        harness_command(alone->harness, 1, command_lease_grant(id * 0x9e3779b97f4a7c15u, ttl_s));
        if (id % 4000 == 0 || id == count) alone_turn(alone);
    }
    alone_turn(alone);
    assert_int_equal(store_lease_count(alone->store), count);
}

/* Checks that the member has nothing left to do at once. */
static void assert_rests(const struct alone *alone)
{
    assert_true(replog_deadline(alone->member->replog) > alone->harness->now);
}

static void test_many_expire(void **state)
{
    (void)state;
    struct alone alone;
    alone_start(&alone);
    alone_grant(&alone, MANY, 5);
    alone.harness->now += 5 * S - 1;
    alone_turn(&alone);
    assert_int_equal(store_lease_count(alone.store), MANY);
    alone.harness->now += 1;
    alone.entries_max = 0;
    alone.turns = 0;
    uint64_t left = MANY;
    while (left > 0) {
        /* The member asks for another turn while there is more to do that isn't in progress. */
        alone_turn(&alone);
        assert_true(store_lease_count(alone.store) + LESSOR_ITERATION_REVOKES_MAX >= left);
        assert_true(store_lease_count(alone.store) < left || alone.turns <= 3);
        left = store_lease_count(alone.store);
    }
    assert_int_equal(alone.entries_max, LESSOR_ITERATION_REVOKES_MAX);
    struct kv_status leases = kv_status(alone.member->kv);
    assert_int_equal(leases.leases_expired, MANY);
    struct replog_status status = replog_status(alone.member->replog);
    assert_int_equal(status.proposals_pending, 0);
    assert_rests(&alone);
    requests_end(alone.harness);
}

/* The log's writes don't complete. The work in progress is limited, and the member doesn't spin. */
static void test_under_way_is_bounded(void **state)
{
    (void)state;
    static const struct {
        int64_t ttl_s, passed_s;
        uint64_t under_way;
    } samples[] = {{5, 6, LESSOR_REVOKES_IN_FLIGHT_MAX}, {480, 61, 1}};
    for (size_t sample = 0; sample < ARRAY_COUNT(samples); sample++) {
        struct alone alone;
        alone_start(&alone);
        alone_grant(&alone, 3 * LESSOR_BATCH_LEASES_MAX, samples[sample].ttl_s);
        alone_turn(&alone);
        alone.harness->now += samples[sample].passed_s * S;
        for (int i = 0; i < 20; i++) {
            harness_tick(alone.harness, 1);
            harness_flush(alone.harness, 1);
        }
        struct replog_status status = replog_status(alone.member->replog);
        assert_int_equal(status.raft.last_index - status.raft.commit, samples[sample].under_way);
        assert_rests(&alone);
        for (int i = 0; i < 50; i++) alone_turn(&alone);
        if (sample == 0) assert_int_equal(store_lease_count(alone.store), 0);
        assert_rests(&alone);
        requests_end(alone.harness);
    }
}

static void test_many_checkpoints(void **state)
{
    (void)state;
    struct alone alone;
    alone_start(&alone);
    alone_grant(&alone, MANY, 480);
    alone_turn(&alone);
    alone.entries = alone.bytes = 0;
    alone.entries_max = 0;
    for (int second = 0; second < 130; second++) {
        alone.harness->now += 1 * S;
        for (int i = 0; i < 3 || replog_deadline(alone.member->replog) <= alone.harness->now; i++) alone_turn(&alone);
        for (int i = 0; i < 3; i++) alone_turn(&alone);
    }
    /* Each lease was checkpointed twice, in batches. */
    assert_in_range(alone.entries, 2 * MANY / LESSOR_BATCH_LEASES_MAX, 2 * MANY / LESSOR_BATCH_LEASES_MAX + 4);
    assert_true(alone.bytes < 2ull * MANY * 17);
    assert_int_equal(alone.entries_max, 1);
    const struct store *store = alone.store;
    for (size_t place = 0; place < store_lease_count(store); place++) {
        assert_in_range(store_lease_at(store, place)->remaining_s, 358, 361);
    }
    requests_end(alone.harness);
}

/* The client that revokes the lease waits until all keys are deleted. Other clients don't wait. */
static void test_many_keys(void **state)
{
    (void)state;
    struct alone alone;
    alone_start(&alone);
    alone_grant(&alone, 1, 60);
    const struct store *store = alone.store;
    uint64_t lease = store_lease_at(store, 0)->id;
    for (uint32_t i = 0; i < MANY; i++) {
        char key[16];
        snprintf(key, sizeof key, "%05u", i);
        harness_command(alone.harness, 1, command_put(bytes_of_string(key), bytes_of_string("v"), lease));
        if (i % 4000 == 0) alone_turn(&alone);
    }
    while (store_key_count(store) < MANY) alone_turn(&alone);
    alone_turn(&alone);
    uint64_t revoke = harness_command(alone.harness, 1, command_lease_revoke(lease)), left = MANY;
    for (int turns = 0; !requests_done(alone.harness, revoke); turns++) {
        assert_true(turns < 50);
        alone_turn(&alone);
        assert_true(store_key_count(store) + 2 * LEASE_REVOKED_KEYS_MAX >= left);
        left = store_key_count(store);
        assert_int_equal(requests_done(alone.harness, revoke), left == 0 && store_lease_count(store) == 0);
    }
    requests_assert_done(alone.harness, revoke, ERR_OK);
    alone_turn(&alone);
    alone_turn(&alone);
    struct replog_status status = replog_status(alone.member->replog);
    assert_int_equal(status.proposals_pending, 0);
    assert_rests(&alone);
    requests_end(alone.harness);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_many_expire),
        cmocka_unit_test(test_under_way_is_bounded),
        cmocka_unit_test(test_many_checkpoints),
        cmocka_unit_test(test_many_keys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
