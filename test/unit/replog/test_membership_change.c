/* Changes of members: the rejected ones, the results of the others, and requests as entries. */
#include "replog/core/membership_change.h"

#include <stdio.h>

#include "../harness/requests.h"
#include "../unit.h"
#include "base/random.h"

#define LEARNERS_MAX 1

static struct configuration members;

static struct configured_member member_at(member_id id, unsigned host)
{
    char address[16];
    snprintf(address, sizeof address, "10.0.0.%u", host);
    struct configured_member member = {.id = id, .role = MEMBER_JOINING, .peer_urls = member_urls_of(address, 6666)};
    snprintf(member.node_id, sizeof member.node_id, "node-%u", (unsigned)id);
    return member;
}

/* Creates the voters 1, 2, … with the addresses 10.0.0.1, 10.0.0.2, … */
static void begin(uint32_t voters)
{
    members = (struct configuration){.index = 5, .count = voters};
    for (uint32_t i = 0; i < voters; i++) {
        members.items[i] = member_at(i + 1, i + 1);
        members.items[i].role = MEMBER_VOTER;
    }
}

static enum error apply(enum member_change_kind kind, const struct configured_member *member)
{
    struct member_change change = {.kind = kind, .member = *member};
    struct configuration next = members;
    enum error error = member_change_apply(&change, LEARNERS_MAX, &next);
    if (error == ERR_OK) members = next; /* as the leader does */
    return error;
}

static enum error add(member_id id, enum member_role role, member_id replaces, unsigned host)
{
    struct configured_member joiner = member_at(id, host);
    joiner.role = role;
    joiner.replaces = replaces;
    return apply(MEMBER_ADD, &joiner);
}

static enum error change(enum member_change_kind kind, member_id id)
{
    return apply(kind, &(struct configured_member){.id = id});
}

/* ---- the rules ---- */

TEST(test_a_member_comes_votes_and_goes)
{
    begin(3);
    assert_int_equal(add(4, MEMBER_JOINING, 0, 4), ERR_OK);
    assert_false(configuration_is_voter(&members, 4));
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_OK);
    assert_true(configuration_is_voter(&members, 4));
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_NOT_A_LEARNER);
    assert_int_equal(change(MEMBER_REMOVE, 4), ERR_OK);
    assert_int_equal(members.count, 3);
    assert_int_equal(change(MEMBER_REMOVE, 4), ERR_NO_MEMBER);
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_NO_MEMBER);
    assert_int_equal(change(MEMBER_UPDATE, 4), ERR_NO_MEMBER);
}

/* A member that was added by its address has no name until it has started. */
TEST(test_a_member_without_a_name_cannot_vote)
{
    begin(3);
    struct configured_member joiner = member_at(4, 4);
    joiner.node_id[0] = '\0';
    assert_int_equal(apply(MEMBER_ADD, &joiner), ERR_OK);
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_LEARNER_BEHIND);
    struct configured_member named = member_at(4, 4);
    assert_int_equal(apply(MEMBER_UPDATE, &named), ERR_OK);
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_OK);
}

TEST(test_members_that_cannot_be_added)
{
    begin(3);
    assert_int_equal(add(3, MEMBER_JOINING, 0, 4), ERR_MEMBER_EXISTS);
    assert_int_equal(add(4, MEMBER_JOINING, 0, 3), ERR_URL_IN_USE);
    assert_int_equal(add(4, MEMBER_JOINING, 9, 4), ERR_NO_MEMBER);
    assert_int_equal(add(4, MEMBER_VOTER, 0, 4), ERR_BAD_REQUEST); /* it would vote with an empty log */
    struct configured_member nowhere = {.id = 4, .role = MEMBER_JOINING};
    assert_int_equal(apply(MEMBER_ADD, &nowhere), ERR_BAD_REQUEST);
    /* A delayed request from the node that has since become member 3. */
    struct configured_member late = member_at(4, 3);
    late.replaces = 3;
    late.key = members.items[2].key = (struct public_key){{7}};
    assert_int_equal(apply(MEMBER_ADD, &late), ERR_MEMBER_EXISTS);
    assert_int_equal(members.count, 3);
}

/* A request to join may arrive long after the member was removed. The request must not add it again. */
TEST(test_a_removed_member_cannot_be_added_again)
{
    begin(3);
    assert_int_equal(change(MEMBER_REMOVE, 3), ERR_OK);
    assert_int_equal(add(3, MEMBER_JOINING, 0, 3), ERR_REMOVED);
    assert_int_equal(add(4, MEMBER_JOINING, 0, 3), ERR_OK); /* its address is free again */
}

TEST(test_there_are_seven_voters_and_few_learners)
{
    begin(VOTERS_MAX - 1);
    assert_int_equal(add(10, MEMBER_LEARNER, 0, 10), ERR_OK);
    assert_int_equal(add(11, MEMBER_LEARNER, 0, 11), ERR_TOO_MANY_LEARNERS);
    assert_int_equal(add(12, MEMBER_JOINING, 0, 12), ERR_OK); /* it will vote, so it already counts as a voter */
    assert_int_equal(add(13, MEMBER_JOINING, 0, 13), ERR_TOO_MANY_MEMBERS);
    assert_int_equal(change(MEMBER_PROMOTE, 10), ERR_TOO_MANY_MEMBERS);
    assert_int_equal(change(MEMBER_PROMOTE, 12), ERR_OK);
    /* A replacement doesn't count as an additional voter. */
    assert_int_equal(add(13, MEMBER_JOINING, 1, 13), ERR_OK);
    assert_int_equal(change(MEMBER_PROMOTE, 13), ERR_OK);
}

/* max_learners may differ between nodes. Too many learners don't prevent new voters. */
TEST(test_too_many_learners_are_no_matter_for_voters)
{
    begin(3);
    for (uint32_t i = 0; i < LEARNERS_MAX + 1; i++) {
        members.items[members.count] = member_at(10 + i, 10 + i);
        members.items[members.count++].role = MEMBER_LEARNER;
    }
    assert_int_equal(add(4, MEMBER_JOINING, 0, 4), ERR_OK);
    assert_int_equal(change(MEMBER_PROMOTE, 4), ERR_OK);
    assert_int_equal(change(MEMBER_PROMOTE, 10), ERR_OK);
}

TEST(test_there_is_one_witness_and_it_votes)
{
    begin(3);
    struct configured_member witness = member_at(4, 4);
    witness.witness = true;
    witness.role = MEMBER_LEARNER;
    assert_int_equal(apply(MEMBER_ADD, &witness), ERR_BAD_REQUEST);
    witness.role = MEMBER_JOINING;
    members.items[2].witness = true;
    assert_int_equal(apply(MEMBER_ADD, &witness), ERR_TOO_MANY_WITNESSES);
    witness.replaces = 3;
    assert_int_equal(apply(MEMBER_ADD, &witness), ERR_OK);
}

/* Successors count toward no other limit. */
TEST(test_successors_do_not_overfill_the_configuration)
{
    begin(VOTERS_MAX);
    unsigned old = 1;
    for (; members.count < MEMBERS_MAX; old++) assert_int_equal(add(20 + old, MEMBER_JOINING, old, old), ERR_OK);
    assert_int_equal(add(20 + old, MEMBER_JOINING, old, old), ERR_TOO_MANY_MEMBERS);
}

/* ---- replacing a member ---- */

TEST(test_a_successor_may_have_the_same_address)
{
    begin(3);
    assert_int_equal(add(4, MEMBER_JOINING, 3, 3), ERR_OK);
    assert_int_equal(configuration_find(&members, 4)->replaces, 3);
    assert_int_equal(members.count, 4); /* the old member votes until the new one does */
    /* Both may announce the address again, as members do when they start. */
    struct configured_member successor = member_at(4, 3), old = member_at(3, 3);
    assert_int_equal(apply(MEMBER_UPDATE, &successor), ERR_OK);
    assert_int_equal(apply(MEMBER_UPDATE, &old), ERR_OK);
    assert_int_equal(configuration_find(&members, 4)->replaces, 3);
    /* No other member may use the address. */
    struct configured_member other = member_at(2, 3);
    assert_int_equal(apply(MEMBER_UPDATE, &other), ERR_URL_IN_USE);
}

/* The new node's disk was wiped as well, before the node could vote. */
TEST(test_a_successor_can_be_replaced)
{
    begin(3);
    assert_int_equal(add(4, MEMBER_JOINING, 3, 3), ERR_OK);
    assert_int_equal(add(5, MEMBER_JOINING, 4, 3), ERR_OK);
    assert_null(configuration_find(&members, 4));
    assert_true(configuration_has_removed(&members, 4));
    assert_int_equal(configuration_find(&members, 5)->replaces, 3);
    assert_true(configuration_is_voter(&members, 3));
}

/* ---- updates ---- */

TEST(test_an_update_leaves_alone_what_it_does_not_name)
{
    begin(3);
    const struct configured_member *second = &members.items[1];
    struct configured_member moved = member_at(2, 22);
    assert_int_equal(apply(MEMBER_UPDATE, &moved), ERR_OK);
    assert_string_equal(second->peer_urls.items[0].host, "10.0.0.22");
    assert_string_equal(second->node_id, "node-2");
    assert_int_equal(second->role, MEMBER_VOTER);
    struct configured_member started = {.id = 2, .node_id = "new", .client_urls = member_urls_of("c", 7777)};
    assert_int_equal(apply(MEMBER_UPDATE, &started), ERR_OK);
    assert_string_equal(second->peer_urls.items[0].host, "10.0.0.22");
    assert_string_equal(second->node_id, "new");
    assert_string_equal(second->client_urls.items[0].host, "c");
}

/* ---- the admission policy ---- */

static enum error set_policy(enum admission_policy policy, uint8_t secret)
{
    struct member_change sent = {.kind = MEMBERS_SET_POLICY, .policy = policy, .secret_key = {{secret}}}, received;
    struct entry *entry = member_change_entry(&sent);
    bool is_valid = member_change_read(entry, &received);
    entry_unref(entry);
    return is_valid ? member_change_apply(&received, LEARNERS_MAX, &members) : ERR_BAD_REQUEST;
}

TEST(test_the_policy_only_gets_stricter)
{
    begin(3);
    assert_int_equal(set_policy(ADMISSION_UNDECIDED, 0), ERR_BAD_REQUEST);
    assert_int_equal(set_policy(ADMISSION_ADDRESSES, 7), ERR_BAD_REQUEST);
    assert_int_equal(set_policy(ADMISSION_ADDRESSES, 0), ERR_OK);
    assert_int_equal(set_policy(ADMISSION_CREDENTIALS, 7), ERR_OK);
    assert_int_equal(members.secret_key.bytes[0], 7);
    assert_int_equal(set_policy(ADMISSION_CREDENTIALS, 0), ERR_OK);
    assert_true(public_key_is_none(&members.secret_key));
    assert_int_equal(set_policy(ADMISSION_ADDRESSES, 0), ERR_BAD_REQUEST);
    assert_int_equal(members.policy, ADMISSION_CREDENTIALS);
    assert_int_equal(members.count, 3);
}

TEST(test_no_other_request_carries_a_policy)
{
    struct member_change sent = {.kind = MEMBER_ADD, .member = member_at(4, 4), .policy = ADMISSION_ADDRESSES};
    struct entry *entry = member_change_entry(&sent);
    assert_false(member_change_read(entry, &sent));
    entry_unref(entry);
}

/* ---- what the leader checks ---- */

static struct harness *begin_cluster(enum admission_policy policy)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 1, .any_commands = true});
    for (member_id id = 1; id <= 3; id++) harness->members[id].initial_members.policy = policy;
    harness_elect(harness);
    return harness;
}

/* A follower forwards the request. */
static void assert_leader_responds(struct harness *harness, const struct member_change *request, enum error expected)
{
    uint64_t number = harness_command(harness, harness_follower(harness), member_change_entry(request));
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, number, expected);
}

/* Nothing would keep a second copy from taking effect. */
TEST(test_a_request_is_not_retransmitted)
{
    struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
    member_id leader = harness_leader(harness), follower = harness_follower(harness);
    struct member_change request = {.kind = MEMBER_ADD, .member = member_at(4, 4)};
    uint64_t number = harness_command(harness, follower, member_change_entry(&request));
    harness_flush(harness, follower);
    harness_connect(harness, follower, leader); /* messages in transit are lost */
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    requests_assert_done(harness, number, ERR_TIMEOUT);
    requests_end(harness);
}

/* The member that proposes the joiner may have missed a change of the policy. */
TEST(test_the_leader_adds_by_address_only_if_the_policy_allows_it)
{
    for (enum admission_policy policy = ADMISSION_UNDECIDED; policy <= ADMISSION_CREDENTIALS; policy++) {
        struct harness *harness = begin_cluster(policy);
        struct member_change request = {.kind = MEMBER_ADD, .member = member_at(4, 4)};
        request.member.role = MEMBER_LEARNER;
        harness->requester = REPLOG_ANONYMOUS;
        assert_leader_responds(harness, &request, policy == ADMISSION_ADDRESSES ? ERR_OK : ERR_PEER_UNAUTHENTICATED);
        harness->requester = 0;
        if (policy != ADMISSION_ADDRESSES) assert_leader_responds(harness, &request, ERR_OK);
        requests_end(harness);
    }
}

TEST(test_the_leader_rejects_invalid_names_and_urls)
{
    struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
    for (unsigned adds = 0; adds < 2; adds++) {
        struct member_change valid = {.kind = adds ? MEMBER_ADD : MEMBER_UPDATE,
                                      .member = member_at(3 + adds, 9 + adds)};
        struct member_change name = valid, peer_url = valid, client_url = valid;
        strcpy(name.member.node_id, "a;b");
        peer_url.member.peer_urls = member_urls_of("h\n", 1);
        client_url.member.client_urls = member_urls_of("h", 0);
        assert_leader_responds(harness, &name, ERR_BAD_REQUEST);
        assert_leader_responds(harness, &peer_url, ERR_BAD_REQUEST);
        assert_leader_responds(harness, &client_url, ERR_BAD_REQUEST);
        assert_leader_responds(harness, &valid, ERR_OK);
    }
    requests_end(harness);
}

TEST(test_a_policy_is_replicated_and_outlives_other_changes)
{
    struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
    struct member_change strict = {.kind = MEMBERS_SET_POLICY, .policy = ADMISSION_CREDENTIALS, .secret_key = {{7}}};
    struct member_change loose = {.kind = MEMBERS_SET_POLICY, .policy = ADMISSION_ADDRESSES, .forced = true};
    assert_leader_responds(harness, &strict, ERR_OK);
    assert_leader_responds(harness, &loose, ERR_BAD_REQUEST);
    assert_leader_responds(harness, &(struct member_change){.kind = MEMBER_UPDATE, .member = member_at(3, 9)}, ERR_OK);
    for (member_id id = 1; id <= 3; id++) {
        harness_crash(harness, id, true);
        harness_start(harness, id);
        const struct configuration *recovered = replog_members(harness->members[id].replog);
        assert_int_equal(recovered->policy, ADMISSION_CREDENTIALS);
        assert_true(public_key_equal(&recovered->secret_key, &strict.secret_key));
    }
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    requests_end(harness);
}

/* Not even by force, since a witness would be left alone. */
TEST(test_the_last_data_member_stays)
{
    struct harness *harness =
        harness_new(&(struct harness_options){.count = 2, .witness = 2, .seed = 1, .any_commands = true});
    assert_int_equal(harness_elect(harness), 1);
    struct member_change removal = {.kind = MEMBER_REMOVE, .forced = true, .member.id = 1};
    assert_leader_responds(harness, &removal, ERR_LAST_VOTER);
    requests_end(harness);
}

/* An operator may replace a member that is down, although adding one would need all three. */
TEST(test_a_member_that_is_down_is_replaced)
{
    struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
    member_id down = harness_follower(harness);
    harness_crash(harness, down, true);
    harness_run(harness, 10 * HARNESS_ELECTION_TIMEOUT);
    struct member_change request = {.kind = MEMBER_ADD, .member = member_at(4, 4)};
    request.member.node_id[0] = '\0';
    assert_leader_responds(harness, &request, ERR_UNHEALTHY);
    request.member.replaces = down;
    assert_leader_responds(harness, &request, ERR_OK);
    requests_end(harness);
}

/* The second request may come from a dead process on the same host, through a connection that is half-open. */
TEST(test_a_new_member_gets_time_to_connect_before_a_namesake_replaces_it)
{
    for (unsigned is_successor = 0; is_successor < 2; is_successor++) {
        struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
        struct member_change first = {.kind = MEMBER_ADD, .member = member_at(4, 4)};
        if (is_successor) {
            struct member_change naming = {.kind = MEMBER_UPDATE, .member = {.node_id = "node-4"}};
            naming.member.id = harness_follower(harness);
            assert_leader_responds(harness, &naming, ERR_OK);
            harness_crash(harness, naming.member.id, true);
            harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
        }
        struct member_change second = first;
        second.member.id = 5;
        assert_leader_responds(harness, &first, ERR_OK);
        assert_leader_responds(harness, &second, ERR_NAME_IN_USE);

        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        assert_leader_responds(harness, &second, ERR_OK);
        assert_null(configuration_find(replog_members(harness->members[harness_leader(harness)].replog), 4));
        requests_end(harness);
    }
}

/* Member 3 is connected, but may hang, or may have lost its data. Without the other follower, it would be needed. */
TEST(test_a_new_leader_does_not_count_on_a_member_that_has_not_responded)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 1, .any_commands = true});
    harness_start_all(harness);
    harness_isolate(harness, 3);
    while (harness_leader(harness) == 0) harness_run(harness, HARNESS_HEARTBEAT);
    member_id leader = harness_leader(harness);

    struct member_change removal = {.kind = MEMBER_REMOVE, .member.id = leader == 1 ? 2 : 1};
    uint64_t number = harness_command(harness, leader, member_change_entry(&removal));
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, number, ERR_UNHEALTHY);
    harness_free(harness);
}

static void set_recovery_unsaved(struct harness *harness, member_id id, bool is_unsaved)
{
    replog_set_recovery_unsaved(harness->members[id].replog, is_unsaved);
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
}

static enum member_role role_of(const struct harness *harness, member_id id)
{
    return configuration_find(replog_members(harness->members[1].replog), id)->role;
}

/* Member 1 is the only voter. If it promoted member 2, and that one crashed, neither could ever serve again. */
static struct harness *begin_with_unsaved_recovery(enum member_role role, bool is_witness)
{
    struct harness *harness = harness_new(
        &(struct harness_options){.count = 2, .witness = is_witness ? 2 : 0, .seed = 1, .any_commands = true});
    for (member_id id = 1; id <= 2; id++) {
        struct configured_member *second = &harness->members[id].initial_members.items[1];
        second->role = role;
        strcpy(second->node_id, "node-2");
    }
    harness_start_all(harness);
    set_recovery_unsaved(harness, 2, true);
    harness_run(harness, 10 * HARNESS_ELECTION_TIMEOUT);
    struct raft_peer_status peers[MEMBERS_MAX];
    assert_true(replog_peers(harness->members[1].replog, peers) == 1 && peers[0].caught_up);
    return harness;
}

TEST(test_a_joining_member_is_promoted_once_its_recovery_is_saved)
{
    for (unsigned is_witness = 0; is_witness < 2; is_witness++) {
        struct harness *harness = begin_with_unsaved_recovery(MEMBER_JOINING, is_witness);
        assert_int_equal(role_of(harness, 2), MEMBER_JOINING);
        set_recovery_unsaved(harness, 2, false);
        assert_int_equal(role_of(harness, 2), MEMBER_VOTER);
        requests_end(harness);
    }
}

TEST(test_not_even_force_promotes_a_learner_whose_recovery_is_unsaved)
{
    struct harness *harness = begin_with_unsaved_recovery(MEMBER_LEARNER, false);
    struct member_change promotion = {.kind = MEMBER_PROMOTE, .forced = true, .member.id = 2};
    assert_leader_responds(harness, &promotion, ERR_LEARNER_BEHIND);
    set_recovery_unsaved(harness, 2, false);
    assert_leader_responds(harness, &promotion, ERR_OK);
    requests_end(harness);
}

/* The two that would be left need each other. */
TEST(test_no_removal_counts_on_a_member_that_a_restart_would_cost_its_vote)
{
    for (unsigned round = 0; round < 3; round++) {
        struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
        member_id leader = harness_leader(harness), leaving = harness_follower(harness);
        member_id fragile = round == 0 ? leader : requests_third(leader, leaving);
        struct replog_event files = {REPLOG_RAFT, .raft = {RAFT_FILES_CHECKED, .lacks_files = round == 2}};
        harness_step(harness, fragile, &files);
        set_recovery_unsaved(harness, fragile, round != 2);

        struct member_change removal = {.kind = MEMBER_REMOVE, .member.id = leaving};
        assert_leader_responds(harness, &removal, ERR_UNHEALTHY);

        files.raft.lacks_files = false;
        harness_step(harness, fragile, &files);
        set_recovery_unsaved(harness, fragile, false);
        uint64_t number = harness_command(harness, leader, member_change_entry(&removal));
        harness_run(harness, 3 * HARNESS_HEARTBEAT);
        requests_assert_done(harness, number, ERR_OK);
        harness_free(harness);
    }
}

/* Peers of configurations that a member doesn't know displace each other, and never a member. */
TEST(test_many_non_members)
{
    struct harness *harness = begin_cluster(ADMISSION_ADDRESSES);
    for (member_id non_member = 100; non_member < 100 + 3 * MEMBERS_MAX; non_member++) {
        struct replog_event event = {REPLOG_RAFT,
                                     .raft = {RAFT_PEER_CONNECTED, .connected = {non_member, .incarnation = 1}}};
        harness_step(harness, harness_follower(harness), &event);
    }
    assert_leader_responds(harness, &(struct member_change){.kind = MEMBER_ADD, .member = member_at(4, 4)}, ERR_OK);
    requests_end(harness);
}

/* ---- random changes ---- */

/* Each change adds or removes at most one vote. So any majority before a change and any majority after it have a member
   in common. */
TEST(test_no_change_moves_more_than_one_vote)
{
    struct random random;
    random_seed(&random, 1);
    unsigned made = 0;
    begin(3);
    for (unsigned i = 0; i < 20000; i++) {
        struct configuration before = members;
        struct configured_member member =
            member_at(random_between(&random, 1, 40), (unsigned)random_below(&random, 12));
        member.role = random_chance(&random, 300) ? MEMBER_LEARNER : MEMBER_JOINING;
        if (random_chance(&random, 500)) member.replaces = random_between(&random, 1, 40);
        if (apply((enum member_change_kind)random_between(&random, MEMBER_ADD, MEMBER_PROMOTE), &member) != ERR_OK)
            continue;
        made++;
        uint32_t differences = 0;
        for (member_id id = 1; id <= 40; id++)
            differences += configuration_is_voter(&before, id) != configuration_is_voter(&members, id);
        assert_true(differences <= 1);
        assert_true(configuration_count_voters(&members, UINT32_MAX) <=
                    VOTERS_MAX + 1);                                         /* one member will leave soon */
        if (configuration_count_voters(&members, UINT32_MAX) == 0) begin(3); /* the leader rejects that */
    }
    assert_true(made > 1000);
}

/* ---- as entries ---- */

TEST(test_a_request_travels)
{
    for (unsigned kind = MEMBER_ADD; kind <= MEMBER_PROMOTE; kind++) {
        struct member_change sent = {
            .kind = (enum member_change_kind)kind, .forced = kind % 2 == 0, .member = member_at(7, 8)};
        sent.member.replaces = 3;
        struct entry *entry = member_change_entry(&sent);
        struct member_change received;
        struct configuration none;
        assert_int_equal(entry_type_of(entry), ENTRY_MEMBERSHIP);
        assert_true(member_change_read(entry, &received));
        assert_int_equal(received.kind, sent.kind);
        assert_int_equal(received.forced, sent.forced);
        assert_memory_equal(&received.member, &sent.member, sizeof sent.member);
        assert_int_equal(received.release, sent.release);
        assert_false(configuration_of_entry(entry, &none));
        entry_unref(entry);
    }
}

TEST(test_the_release_only_rises)
{
    begin(3);
    const struct member_change raise = {.kind = MEMBERS_RAISE_RELEASE, .release = 3};
    struct entry *entry = member_change_entry(&raise);
    struct member_change read;
    assert_true(member_change_read(entry, &read));
    entry_unref(entry);
    assert_int_equal(member_change_apply(&read, 1, &members), ERR_OK);
    assert_int_equal(members.release, 3);
    assert_int_equal(members.count, 3);
    read.release = 2;
    assert_int_equal(member_change_apply(&read, 1, &members), ERR_OK);
    assert_int_equal(members.release, 3);
}

static void apply_ok(struct member_change change)
{
    assert_int_equal(member_change_apply(&change, 1, &members), ERR_OK);
}

TEST(test_revocations_are_counted)
{
    begin(4);
    apply_ok((struct member_change){MEMBER_REMOVE, .member.id = members.items[3].id});
    assert_int_equal(members.revocation_count, 1);
    apply_ok((struct member_change){MEMBERS_RAISE_RELEASE, .release = 7});
    assert_int_equal(members.revocation_count, 1);

    /* Pinning the first key revokes nothing, and neither does repeating it. */
    struct member_change pin = {MEMBER_UPDATE, .member = {.id = members.items[0].id, .key = {{1}}}};
    members.items[0].key = (struct public_key){{0}};
    apply_ok(pin);
    apply_ok(pin);
    assert_int_equal(members.revocation_count, 1);
    pin.member.key = (struct public_key){{2}};
    apply_ok(pin);
    assert_int_equal(members.revocation_count, 2);

    apply_ok((struct member_change){MEMBER_REMOVE, .member.id = members.items[2].id});
    assert_int_equal(members.revocation_count, 3);
}

TEST(test_each_fork_gets_another_id)
{
    begin(3);
    members.revocation_count = 5;
    for (uint64_t random = 0; random < 50000; random++) {
        uint16_t before = members.fork_id;
        configuration_fork(&members, random);
        configuration_decode_fork_and_revocations(configuration_encode_fork_and_revocations(&members), &members);
        assert_true(members.fork_id != 0 && members.fork_id != before && members.revocation_count == 5);
    }
}

TEST(test_a_configuration_has_its_entrys_index)
{
    begin(3);
    struct entry *entry = configuration_entry(&members);
    struct configuration read;
    struct member_change none;
    put_u64(entry->record + 8, 77);
    assert_true(configuration_of_entry(entry, &read));
    assert_int_equal(read.index, 77);
    read.index = members.index;
    assert_memory_equal(&read, &members, sizeof read);
    assert_false(member_change_read(entry, &none));
    entry_unref(entry);

    members.count = 0; /* a cluster without members */
    entry = configuration_entry(&members);
    assert_false(configuration_of_entry(entry, &read));
    entry_unref(entry);
}

/* Returns an entry with the first `size` bytes of another entry's payload. If there are fewer, zeros follow. */
static struct entry *cut(const struct entry *from, size_t size, enum entry_type type)
{
    struct bytes payload = entry_payload_bytes(from);
    struct entry *entry = entry_new(type, size);
    memset(entry_payload(entry), 0, size);
    memcpy(entry_payload(entry), payload.data, size < payload.size ? size : payload.size);
    return entry;
}

TEST(test_other_entries_are_rejected)
{
    begin(3);
    struct member_change request = {.kind = MEMBER_ADD, .member = member_at(7, 8)}, received;
    struct configuration read;
    struct entry *sources[] = {member_change_entry(&request), configuration_entry(&members)};
    for (size_t i = 0; i < ARRAY_COUNT(sources); i++) {
        size_t whole = entry_payload_bytes(sources[i]).size;
        for (size_t size = 0; size <= whole + 1; size++) {
            struct entry *entry = cut(sources[i], size, ENTRY_MEMBERSHIP);
            assert_int_equal(member_change_read(entry, &received), i == 0 && size == whole);
            assert_int_equal(configuration_of_entry(entry, &read), i == 1 && size == whole);
            entry_unref(entry);
        }
        struct entry *command = cut(sources[i], whole, ENTRY_COMMAND);
        assert_false(member_change_read(command, &received) || configuration_of_entry(command, &read));
        entry_unref(command);
    }
    uint8_t *kind = entry_payload(sources[0]) + ENTRY_IDENTITY_BYTES;
    *kind = MEMBERS_SET_POLICY + 1;
    assert_false(member_change_read(sources[0], &received));
    *kind = MEMBER_ADD;
    kind[1] = 2; /* forced */
    assert_false(member_change_read(sources[0], &received));
    for (size_t i = 0; i < ARRAY_COUNT(sources); i++) entry_unref(sources[i]);
}
