/* Hundreds of thousands of leases: the work per loop iteration is bounded, and the log gets few entries. */
#include <stdio.h>

#include "../harness/requests.h"
#include "../unit.h"
#include "kv/kv_internal.h"
#include "kv/lessor.h"

#define S TIME_NS_PER_S
#define MANY 100000u

/* A single member, and the size of its writes. */
struct single_node {
    struct harness *harness;
    struct harness_member *member;
    const struct store *store;
    uint32_t entries_max; /* the most in one loop iteration */
    uint64_t entries, bytes, iterations;
};

/* Reports the completed writes, and runs one loop iteration. */
static void single_node_iterate(struct single_node *single_node)
{
    harness_complete_save(single_node->harness, 1, true);
    harness_complete_write(single_node->harness, 1, true);
    harness_tick(single_node->harness, 1);
    harness_flush(single_node->harness, 1);
    const struct raft_write *write = &single_node->member->write;
    for (uint32_t i = 0; i < write->entry_count; i++) single_node->bytes += write->entries[i]->record_bytes;
    if (write->entry_count > single_node->entries_max) single_node->entries_max = write->entry_count;
    single_node->entries += write->entry_count;
    single_node->iterations++;
}

static void alone_start(struct single_node *single_node)
{
    struct harness_options options = {
        .count = 1, .requests_max = REPLOG_REQUESTS_LIMIT, .unapplied_bytes_max = 64 << 20, .any_commands = true};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    *single_node = (struct single_node){
        .harness = harness, .member = &harness->members[1], .store = kv_store(harness->members[1].kv)};
}

static void alone_grant(struct single_node *single_node, uint32_t count, int64_t ttl_s)
{
    for (uint64_t id = 1; id <= count; id++) {
        harness_command(single_node->harness, 1, command_lease_grant(id * 0x9e3779b97f4a7c15u, ttl_s));
        if (id % 4000 == 0 || id == count) single_node_iterate(single_node);
    }
    single_node_iterate(single_node);
    assert_int_equal(store_lease_count(single_node->store), count);
}

/* Checks that the member has no immediate work left. */
static void assert_rests(const struct single_node *single_node)
{
    assert_true(replog_deadline(single_node->member->replog) > single_node->harness->now);
}

/* Ends no loop iteration. Without the ticks, the member would take the time for a pause. */
static void pass_time(struct single_node *single_node, time_ns duration)
{
    struct harness *harness = single_node->harness;
    time_ns end = harness->now + duration, step = single_node->member->config.raft.heartbeat_interval;
    for (harness->now += step; harness->now < end; harness->now += step)
        harness_step(harness, 1, &(struct replog_event){.type = REPLOG_TICK});
    harness->now = end;
}

TEST(test_many_expire)
{
    struct single_node single_node;
    alone_start(&single_node);
    alone_grant(&single_node, MANY, 5);
    pass_time(&single_node, 5 * S - 1);
    single_node_iterate(&single_node);
    assert_int_equal(store_lease_count(single_node.store), MANY);
    pass_time(&single_node, 1);
    single_node.entries_max = 0;
    single_node.iterations = 0;
    uint64_t left = MANY;
    while (left > 0) {
        /* The member requests another loop iteration as long as it has work that isn't in flight yet. */
        single_node_iterate(&single_node);
        assert_true(store_lease_count(single_node.store) + LESSOR_ITERATION_REVOKES_MAX >= left);
        assert_true(store_lease_count(single_node.store) < left || single_node.iterations <= 3);
        left = store_lease_count(single_node.store);
    }
    assert_int_equal(single_node.entries_max, LESSOR_ITERATION_REVOKES_MAX);
    struct kv_status leases = kv_status(single_node.member->kv);
    assert_int_equal(leases.leases_expired, MANY);
    struct replog_status status = replog_status(single_node.member->replog);
    assert_int_equal(status.proposals_pending, 0);
    assert_rests(&single_node);
    requests_end(single_node.harness);
}

/* The log's writes don't complete. The work in progress is limited, and the member doesn't spin. */
TEST(test_work_in_flight_is_bounded)
{
    static const struct {
        int64_t ttl_s, passed_s;
        uint64_t in_flight;
    } samples[] = {{5, 6, LESSOR_REVOKES_IN_FLIGHT_MAX}, {480, 61, 1}};
    for (size_t sample = 0; sample < ARRAY_COUNT(samples); sample++) {
        struct single_node single_node;
        alone_start(&single_node);
        alone_grant(&single_node, 3 * LESSOR_BATCH_LEASES_MAX, samples[sample].ttl_s);
        single_node_iterate(&single_node);
        pass_time(&single_node, samples[sample].passed_s * S);
        for (int i = 0; i < 20; i++) {
            harness_tick(single_node.harness, 1);
            harness_flush(single_node.harness, 1);
        }
        struct replog_status status = replog_status(single_node.member->replog);
        assert_int_equal(status.raft.last_index - status.raft.commit, samples[sample].in_flight);
        assert_rests(&single_node);
        for (int i = 0; i < 50; i++) single_node_iterate(&single_node);
        if (sample == 0) assert_int_equal(store_lease_count(single_node.store), 0);
        assert_rests(&single_node);
        requests_end(single_node.harness);
    }
}

TEST(test_many_checkpoints)
{
    struct single_node single_node;
    alone_start(&single_node);
    alone_grant(&single_node, MANY, 480);
    single_node_iterate(&single_node);
    single_node.entries = single_node.bytes = 0;
    single_node.entries_max = 0;
    for (int second = 0; second < 130; second++) {
        pass_time(&single_node, 1 * S);
        for (int i = 0; i < 3 || replog_deadline(single_node.member->replog) <= single_node.harness->now; i++)
            single_node_iterate(&single_node);
        for (int i = 0; i < 3; i++) single_node_iterate(&single_node);
    }
    /* Each lease was checkpointed twice, in batches. */
    assert_in_range(single_node.entries, 2 * MANY / LESSOR_BATCH_LEASES_MAX, 2 * MANY / LESSOR_BATCH_LEASES_MAX + 4);
    assert_true(single_node.bytes < 2ull * MANY * 17);
    assert_int_equal(single_node.entries_max, 1);
    const struct store *store = single_node.store;
    for (size_t slot = 0; slot < store_lease_count(store); slot++) {
        assert_in_range(store_lease_at(store, slot)->remaining_s, 358, 361);
    }
    requests_end(single_node.harness);
}

/* The client that revokes the lease waits until all keys are deleted. Other clients don't wait. */
TEST(test_many_keys)
{
    struct single_node single_node;
    alone_start(&single_node);
    alone_grant(&single_node, 1, 60);
    const struct store *store = single_node.store;
    uint64_t lease = store_lease_at(store, 0)->id;
    for (uint32_t i = 0; i < MANY; i++) {
        char key[16];
        snprintf(key, sizeof key, "%05u", i);
        harness_command(single_node.harness, 1, command_put(bytes_of_string(key), bytes_of_string("v"), lease));
        if (i % 4000 == 0) single_node_iterate(&single_node);
    }
    while (store_key_count(store) < MANY) single_node_iterate(&single_node);
    single_node_iterate(&single_node);
    uint64_t revoke = harness_command(single_node.harness, 1, command_lease_revoke(lease)), left = MANY;
    for (int iterations = 0; !requests_done(single_node.harness, revoke); iterations++) {
        assert_true(iterations < 50);
        single_node_iterate(&single_node);
        assert_true(store_key_count(store) + 2 * LEASE_REVOKED_KEYS_MAX >= left);
        left = store_key_count(store);
        assert_int_equal(requests_done(single_node.harness, revoke), left == 0 && store_lease_count(store) == 0);
    }
    requests_assert_done(single_node.harness, revoke, ERR_OK);
    single_node_iterate(&single_node);
    single_node_iterate(&single_node);
    struct replog_status status = replog_status(single_node.member->replog);
    assert_int_equal(status.proposals_pending, 0);
    assert_rests(&single_node);
    requests_end(single_node.harness);
}
