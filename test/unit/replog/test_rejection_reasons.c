/* The debug log gives the reason for each denied vote, rejected append and rejected promotion. */
#include <stdio.h>
#include <string.h>

#include "../harness/requests.h"
#include "../unit.h"
#include "base/probe.h"
#include "replog/core/membership_change.h"

static char logged[4096];

static void record_line(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger;
    size_t used = strlen(logged);
    if (level == LOGGER_LEVEL_DEBUG) snprintf(logged + used, sizeof logged - used, "%s: %s\n", event, fields);
}

/* Checks that exactly one line was logged since the last call, and that it begins with `expected`. */
static void assert_logged(const char *expected)
{
    if (strncmp(logged, expected, strlen(expected)) != 0 || strchr(logged, '\n') != logged + strlen(logged) - 1)
        fail_msg("expected \"%s\", but the log has \"%s\"", expected, logged);
    logged[0] = '\0';
}

/* ---- votes and appends ---- */

/* Member 1 of three, in term 5. Its last entry has index 10 and term 4. */
struct follower {
    struct raft *raft;
    struct raft_effects effects;
};

static void follower_step(struct follower *follower, struct raft_event event)
{
    raft_step(follower->raft, 10 * HARNESS_ELECTION_TIMEOUT, &event, &follower->effects);
}

static struct follower follower_start(time_ns listen_time, raft_term no_vote_before_term)
{
    static struct logger logger = {.level = LOGGER_LEVEL_DEBUG, .write = record_line};
    static const struct configuration members = {
        .count = 3,
        .items = {{.id = 1, .role = MEMBER_VOTER}, {.id = 2, .role = MEMBER_VOTER}, {.id = 3, .role = MEMBER_VOTER}}};
    struct raft_config config = {.self = 1,
                                 .members = &members,
                                 .election_timeout = HARNESS_ELECTION_TIMEOUT,
                                 .heartbeat_interval = HARNESS_HEARTBEAT,
                                 .listen_time = listen_time};
    struct raft_boot boot = {
        .term = 5, .snapshot_index = 9, .snapshot_term = 4, .no_vote_before_term = no_vote_before_term};
    struct follower follower = {.raft = raft_new(&config, &boot, &logger)};
    struct entry *entry = entry_new(ENTRY_EMPTY, 0);
    entry_seal(entry, 10, 4, 0);
    raft_recover_entry(follower.raft, entry);
    follower_step(&follower, (struct raft_event){.type = RAFT_TICK});
    logged[0] = '\0';
    return follower;
}

static void follower_free(struct follower *follower)
{
    raft_effects_free(&follower->effects);
    raft_free(follower->raft);
}

static void receive(struct follower *follower, enum peer_message_type type, member_id from, raft_term term,
                    raft_index index, raft_term log_term)
{
    struct peer_message message = {.type = type, .from = from, .to = 1, .term = term};
    if (type == PEER_APPEND) {
        message.append = (struct peer_append){.previous_index = index, .previous_term = log_term};
    } else {
        message.vote = (struct peer_vote){.last_index = index, .last_term = log_term};
    }
    follower_step(follower, (struct raft_event){RAFT_MESSAGE, .message = &message});
}

/* Requests a pre-vote, and then a vote, from member 2. Both must be denied for this reason. */
static void assert_both_denied(struct follower *follower, raft_term term, raft_index last_index, const char *reason)
{
    char expected[100];
    receive(follower, PEER_PREVOTE, 2, term, last_index, 4);
    snprintf(expected, sizeof expected, "denied a pre-vote: reason=%s ", reason);
    assert_logged(expected);

    uint64_t probed = probe_count(PROBE_VOTE_DENIED_OLDER_LOG);
    receive(follower, PEER_VOTE, 2, term, last_index, 4);
    snprintf(expected, sizeof expected, "denied a vote: reason=%s ", reason);
    assert_logged(expected);
    bool is_probed = probe_is_built() && strcmp(reason, "candidate_log_behind") == 0;
    assert_int_equal(probe_count(PROBE_VOTE_DENIED_OLDER_LOG), probed + is_probed);
}

TEST(test_a_candidate_with_a_stale_term_or_log)
{
    struct follower follower = follower_start(0, 0);
    assert_both_denied(&follower, 4, 10, "stale_term");
    assert_both_denied(&follower, 6, 9, "candidate_log_behind");
    follower_free(&follower);
}

TEST(test_a_second_candidate_in_one_term)
{
    struct follower follower = follower_start(0, 0);
    receive(&follower, PEER_VOTE, 3, 6, 10, 4);
    assert_string_equal(logged, "");
    receive(&follower, PEER_VOTE, 2, 6, 10, 4);
    assert_logged("denied a vote: reason=already_voted candidate=0000000000000002 term=6 ");
    follower_free(&follower);
}

TEST(test_a_candidate_while_the_leader_is_active)
{
    struct follower follower = follower_start(0, 0);
    receive(&follower, PEER_APPEND, 3, 5, 10, 4);
    assert_both_denied(&follower, 6, 10, "leader_active");
    receive(&follower, PEER_VOTE, 2, 5, 10, 4);
    assert_logged("denied a vote: reason=leader_active ");
    follower_free(&follower);
}

TEST(test_a_member_that_has_just_started)
{
    struct follower follower = follower_start(HARNESS_ELECTION_TIMEOUT, 0);
    assert_both_denied(&follower, 6, 10, "just_started");
    follower_free(&follower);
}

TEST(test_a_member_that_lost_entries)
{
    struct follower follower = follower_start(0, 0);
    raft_set_recovering(follower.raft, &(struct raft_uncertainty){.extent_known = false});
    assert_both_denied(&follower, 6, 10, "recovering");
    follower_free(&follower);
}

TEST(test_a_member_that_lost_its_votes)
{
    struct follower follower = follower_start(0, 7);
    assert_both_denied(&follower, 6, 10, "may_have_voted");
    follower_free(&follower);
}

TEST(test_rejected_appends)
{
    struct follower follower = follower_start(0, 0);
    receive(&follower, PEER_APPEND, 3, 4, 10, 4);
    assert_logged("rejected an append: reason=stale_term ");
    receive(&follower, PEER_APPEND, 3, 5, 11, 5);
    assert_logged("rejected an append: reason=missing_entry ");
    receive(&follower, PEER_APPEND, 3, 5, 10, 5);
    assert_logged("rejected an append: reason=term_mismatch ");
    receive(&follower, PEER_APPEND, 3, 5, 10, 4);
    assert_string_equal(logged, "");
    follower_free(&follower);
}

/* ---- promotions ---- */

static void assert_promotion_rejected(struct harness *harness, member_id leader, member_id learner, const char *reason)
{
    struct logger *logger = &harness->members[leader].logger.base, saved = *logger;
    *logger = (struct logger){.level = LOGGER_LEVEL_DEBUG, .write = record_line};
    logged[0] = '\0';
    struct member_change change = {.kind = MEMBER_PROMOTE, .member.id = learner};
    harness_command(harness, leader, member_change_entry(&change));
    *logger = saved;

    char expected[100];
    snprintf(expected, sizeof expected, "rejected a promotion: reason=%s ", reason);
    assert_logged(expected);
}

TEST(test_promotions_in_a_cluster_with_a_learner)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .learners = 1, .any_commands = true});
    member_id leader = harness_elect(harness), follower = requests_third(leader, 3);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_promotion_rejected(harness, leader, follower, "invalid_request");

    harness_crash(harness, 3, true);
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    assert_promotion_rejected(harness, leader, 3, "not_caught_up");

    harness_start(harness, 3);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    harness_disconnect(harness, leader, 3);
    harness_disconnect(harness, leader, follower);
    assert_promotion_rejected(harness, leader, 3, "quorum_unhealthy");
    harness_free(harness);
}

TEST(test_the_promotion_of_a_member_that_was_just_added)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .any_commands = true});
    member_id leader = harness_elect(harness);
    struct member_change add = {.kind = MEMBER_ADD,
                                .forced = true,
                                .member = {.id = 4, .role = MEMBER_LEARNER, .peer_urls = member_urls_of("host-4", 1)}};
    harness_command(harness, leader, member_change_entry(&add));
    assert_promotion_rejected(harness, leader, 4, "change_pending");
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    assert_promotion_rejected(harness, leader, 4, "never_started");
    harness_free(harness);
}
