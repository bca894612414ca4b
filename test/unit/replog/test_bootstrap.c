/* When a cluster may be bootstrapped, based on the Hello messages of three members. */
#include <stdio.h>

#include "../unit.h"
#include "replog/join/bootstrap.h"

#define OTHER_CLUSTER 77

static struct configuration members;
static struct raft_state state;
static struct bootstrap bootstrap;

/* This member is node-1, has an empty disk, and hasn't connected to the others yet. */
static void begin(void)
{
    members = (struct configuration){.count = 3};
    bootstrap = (struct bootstrap){.count = 0};
    for (uint32_t i = 0; i < 3; i++) {
        char node_id[16];
        snprintf(node_id, sizeof node_id, "node-%u", i + 1);
        configured_member_set_name(&members.items[i], node_id);
    }
    state = (struct raft_state){.member = name_hash("node-1"), .bootstrap_nonce = 1};
}

static void meet(uint32_t number, uint64_t nonce, uint64_t cluster_id)
{
    struct peer_hello hello = {.member = members.items[number - 1].id, .bootstrap = {.nonce = nonce}};
    if (cluster_id != 0) {
        hello.cluster_state = PEER_IN_CLUSTER;
        hello.cluster.nonce = nonce;
        hello.cluster.id = cluster_id;
    }
    bootstrap_peer_connected(&bootstrap, &(struct peer_identity){.hello = hello});
}

static uint64_t id_of(uint64_t first, uint64_t second, uint64_t third)
{
    struct initial_member initial_members[] = {
        {name_hash("node-3"), third}, {name_hash("node-1"), first}, {name_hash("node-2"), second}};
    return configuration_cluster_id(initial_members, 3);
}

static void assert_decides(uint64_t cluster_id, bool wiped)
{
    struct bootstrap_decision decision = bootstrap_decide(&bootstrap, &members, &state);
    assert_true(decision.cluster_id == cluster_id);
    assert_int_equal(decision.wiped, wiped);
}

static void assert_missing(const char *expected)
{
    struct buffer missing = {0};
    member_set set = bootstrap_missing(&bootstrap, &members, &state);
    for (uint32_t i = 0; i < members.count; i++) {
        if (set >> i & 1) buffer_append_format(&missing, "%s%s", missing.size > 0 ? "," : "", members.items[i].node_id);
    }
    buffer_append_byte(&missing, 0);
    assert_string_equal((const char *)missing.data, expected);
    buffer_free(&missing);
}

/* The absent member may have bootstrapped the cluster with node-3's previous disk. With the new disk, it would be
   another cluster. */
TEST(test_no_bootstrap_while_a_member_is_absent)
{
    begin();
    meet(2, 2, 0);
    bootstrap_peer_lost(&bootstrap, members.items[1].id);
    meet(3, 33, 0);
    assert_decides(0, false);
    assert_missing("node-2");
    meet(2, 2, id_of(1, 2, 3));
    assert_decides(id_of(1, 2, 3), true);
}

TEST(test_all_must_meet)
{
    begin();
    assert_decides(0, false);
    assert_missing("node-2,node-3");
    meet(2, 2, 0);
    assert_decides(0, false); /* otherwise two of three could bootstrap a second cluster */
    assert_missing("node-3");
    meet(3, 3, 0);
    assert_decides(id_of(1, 2, 3), false);
    assert_missing("");
}

/* Members of the older release must be able to read everything. */
TEST(test_the_oldest_release_counts)
{
    static const struct {
        const char *second, *third;
        uint32_t release;
    } cases[] = {{"0.4.0", "0.5.1", 4}, {"0.4.0", "0.3.2", 3}, {"0.5.0", "0.6.0", 5}, {"0.5.0", "embedded", 0}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        begin();
        struct peer_identity second = {.hello.member = members.items[1].id},
                             third = {.hello.member = members.items[2].id};
        snprintf(second.hello.version, sizeof second.hello.version, "%s", cases[i].second);
        snprintf(third.hello.version, sizeof third.hello.version, "%s", cases[i].third);
        bootstrap_peer_connected(&bootstrap, &second);
        bootstrap_peer_connected(&bootstrap, &third);
        assert_int_equal(bootstrap_release(&bootstrap, &members, 5), cases[i].release);
    }
}

/* Some members got further before they crashed. All compute the same cluster ID. */
TEST(test_members_that_bootstrapped_earlier)
{
    begin();
    meet(2, 2, id_of(1, 2, 3));
    assert_decides(0, false);
    meet(3, 3, 0);
    assert_decides(id_of(1, 2, 3), false);
}

TEST(test_a_wiped_disk)
{
    begin();
    state.bootstrap_nonce = 9; /* this was 1 when the cluster was bootstrapped */
    meet(2, 2, id_of(1, 2, 3));
    assert_decides(0, false); /* node-3 may be in the same state */
    meet(3, 3, id_of(1, 2, 3));
    assert_decides(id_of(1, 2, 3), true);
}

/* The member has lost its raft state and its log, and so its cluster's identity. Such a member may join a cluster, but
   not bootstrap one. */
TEST(test_nothing_is_known)
{
    begin();
    state.bootstrap_nonce = 0;
    meet(2, 2, 0);
    meet(3, 3, 0);
    assert_decides(0, false);
    assert_missing("node-2,node-3");
    meet(2, 2, OTHER_CLUSTER);
    assert_decides(0, false);
    meet(3, 3, OTHER_CLUSTER);
    assert_decides(OTHER_CLUSTER, true);
    begin();
    meet(2, 0, 0);
    meet(3, 3, 0);
    assert_decides(0, false);
    assert_missing("node-2");
}

TEST(test_two_clusters)
{
    begin();
    meet(2, 2, OTHER_CLUSTER);
    meet(3, 3, OTHER_CLUSTER + 1);
    assert_decides(0, false);
}
