#include "lease_steps.h"

#include "../unit.h"

struct harness *lease_harness(uint32_t count)
{
    struct harness_options options = {.count = count, .seed = 17};
    return harness_new(&options);
}

void lease_grant(struct harness *harness, member_id id, uint64_t lease, int64_t ttl_s)
{
    uint64_t number = harness_grant(harness, id, lease, ttl_s);
    harness_stabilize(harness);
    requests_assert_done(harness, number, ERR_OK);
}

void lease_put(struct harness *harness, member_id id, uint32_t key, uint64_t lease)
{
    uint64_t number = harness_put_leased(harness, id, key, lease);
    harness_stabilize(harness);
    requests_assert_done(harness, number, ERR_OK);
}

const struct harness_request *lease_await(struct harness *harness, uint64_t number, enum error error)
{
    harness_stabilize(harness);
    requests_assert_done(harness, number, error);
    return harness_request(harness, number);
}

const struct lease *lease_at(const struct harness *harness, member_id id, uint64_t lease)
{
    return store_lease_find(kv_store(harness->members[id].kv), lease);
}

bool lease_is_there(const struct harness *harness, uint64_t lease)
{
    return harness->leases[lease - 1].there;
}

raft_index lease_last_index(const struct harness *harness, member_id id)
{
    return harness->members[id].status.raft.last_index;
}
void lease_set_disk_full(struct harness *harness, member_id id, bool full)
{
    struct replog_event event = {.type = REPLOG_DISK_FULL, .full = full, .exhausted = full};
    harness_step(harness, id, &event);
    harness_stabilize(harness);
}

void lease_keep_leadership(struct harness *harness, member_id other)
{
    lease_set_disk_full(harness, other, true);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
}
