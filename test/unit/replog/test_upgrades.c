/* A cluster of an older release runs a newer binary, and its leader finishes the upgrade. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"

enum { OLD = 3, NEW = 4 };
#define WAIT (10 * TIME_NS_PER_S)

static struct harness *begin(time_ns upgrade_wait)
{
    struct harness_options options = {.count = 3, .seed = 31};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= options.count; id++) {
        harness->members[id].initial_members.release = OLD;
        harness->members[id].config.release = NEW;
        harness->members[id].config.upgrade_wait = upgrade_wait;
    }
    return harness;
}

static void assert_release(struct harness *harness, uint32_t expected)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        assert_int_equal(replog_members(harness->members[id].replog)->release, expected);
    }
}

TEST(test_it_finishes_by_itself)
{
    struct harness *harness = begin(WAIT);
    harness_elect(harness);
    harness_run(harness, WAIT / 2);
    assert_release(harness, OLD);
    /* A brief absence of a member doesn't restart the waiting period. */
    harness_isolate(harness, harness_follower(harness));
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    harness_heal(harness);
    harness_run(harness, WAIT / 2);
    assert_release(harness, NEW);
    requests_end(harness);
}

TEST(test_it_waits_for_a_member_that_is_away)
{
    struct harness *harness = begin(WAIT);
    harness_elect(harness);
    harness_isolate(harness, harness_follower(harness));
    harness_run(harness, 2 * WAIT);
    assert_release(harness, OLD);
    harness_heal(harness);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_release(harness, NEW);
    requests_end(harness);
}

TEST(test_it_waits_for_a_member_of_the_old_release)
{
    struct harness *harness = begin(WAIT);
    harness->members[2].config.release = OLD;
    harness_elect(harness);
    harness_run(harness, 2 * WAIT);
    assert_release(harness, OLD);
    harness_crash(harness, 2, false);
    harness->members[2].config.release = NEW;
    harness_start(harness, 2);
    harness_run(harness, WAIT / 2);
    assert_release(harness, OLD);
    harness_run(harness, WAIT);
    assert_release(harness, NEW);
    requests_end(harness);
}

/* The host carries the elapsed waiting time over to the next start. Downgrading a member resets it. */
TEST(test_it_resumes_after_restarts)
{
    for (int goes_back = 0; goes_back <= 1; goes_back++) {
        struct harness *harness = begin(WAIT);
        harness_elect(harness);
        harness_run(harness, WAIT / 10 * 7);
        for (member_id id = 1; id <= 3; id++) {
            harness->members[id].config.upgrade_waited = replog_upgrade_waited(harness->members[id].replog);
            harness_crash(harness, id, false);
        }
        if (goes_back) harness->members[2].config.release = OLD;
        for (member_id id = 1; id <= 3; id++) harness_start(harness, id);
        harness_elect(harness);
        harness_crash(harness, 2, false);
        harness->members[2].config.release = NEW;
        if (goes_back) harness->members[2].config.upgrade_waited = 0;
        harness_start(harness, 2);
        harness_run(harness, WAIT / 10 * 6);
        assert_release(harness, goes_back ? OLD : NEW);
        requests_end(harness);
    }
}

TEST(test_it_waits_for_an_operator)
{
    struct harness *harness = begin(0);
    harness_elect(harness);
    harness_run(harness, 3 * WAIT);
    assert_release(harness, OLD);
    requests_end(harness);
}
