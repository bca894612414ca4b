/*
 * lease_steps.h - steps that the tests of leases share.
 */
#ifndef CORACLE_TEST_KV_LEASE_STEPS_H
#define CORACLE_TEST_KV_LEASE_STEPS_H

#include "../harness/requests.h"

struct harness *lease_harness(uint32_t count);
void lease_grant(struct harness *harness, member_id id, uint64_t lease, int64_t ttl_s);
void lease_put(struct harness *harness, member_id id, uint32_t key, uint64_t lease);
/* Runs until the request has a response, and checks its error. No time passes. */
const struct harness_request *lease_await(struct harness *harness, uint64_t number, enum error error);
const struct lease *lease_at(const struct harness *harness, member_id id, uint64_t lease);
bool lease_is_there(const struct harness *harness, uint64_t lease);
raft_index lease_last_index(const struct harness *harness, member_id id);
void lease_set_disk_full(struct harness *harness, member_id id, bool full);
/* Fills the disk of another member. A leader with a full disk then stays the leader, because no quorum has free
   space. */
void lease_keep_leadership(struct harness *harness, member_id other);

#endif
