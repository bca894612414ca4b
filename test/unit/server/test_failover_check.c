/* How the server finds out whether a Go client has another endpoint (server/failover_check.h). */

#include "../unit.h"
#include "server/failover_check.h"

#define MS TIME_NS_PER_MS

static const struct call_fingerprint original = {.hash = 1, .timeout = 5000 * MS},
                                     repeated = {.hash = 1, .timeout = 4975 * MS};

/* Runs a round in which the client acknowledges both pings, and doesn't repeat the call. */
static void let_call_go(struct failover_check *check, bool is_stream)
{
    failover_check_begin(check, original, is_stream, 0);
    assert_false(failover_check_poll(check, false, 0));
    assert_true(failover_check_poll(check, false, 2000 * MS));
    assert_false(failover_check_poll(check, false, 2001 * MS));
}

TEST(two_calls_in_a_row_that_are_gone_show_another_endpoint)
{
    struct failover_check check = {0};
    for (int i = 0; i < 5; i++) let_call_go(&check, true);
    let_call_go(&check, false);
    assert_int_equal(check.verdict, FAILOVER_UNKNOWN);

    failover_check_begin(&check, original, false, 0); /* the client's round robin brings this one back */
    assert_true(failover_check_match(&check, repeated, 25 * MS));
    let_call_go(&check, false);
    assert_int_equal(check.verdict, FAILOVER_UNKNOWN);
    let_call_go(&check, false);
    assert_int_equal(check.verdict, FAILOVER_OTHERS);

    check = (struct failover_check){.is_local = true};
    for (int i = 0; i < 5; i++) {
        assert_int_equal(check.verdict, FAILOVER_UNKNOWN);
        let_call_go(&check, false);
    }
    assert_int_equal(check.verdict, FAILOVER_OTHERS);
}

TEST(a_client_that_always_returns_is_left_alone)
{
    struct failover_check check = {0};
    int rejected_count = 0;
    for (; failover_check_wants_call(&check); rejected_count++) {
        failover_check_begin(&check, original, false, 0);
        assert_false(failover_check_wants_call(&check));
        assert_true(failover_check_match(&check, repeated, 25 * MS));
    }
    assert_int_equal(rejected_count, 8);
    assert_int_equal(check.verdict, FAILOVER_NONE);
}

TEST(no_call_is_gone_while_the_link_or_the_server_stalls)
{
    struct failover_check check = {0};
    failover_check_begin(&check, original, false, 0);
    assert_false(failover_check_poll(&check, true, 60000 * MS));
    assert_false(failover_check_poll(&check, false, 60000 * MS)); /* only now has the client got the rejection */
    assert_false(failover_check_poll(&check, false, 60100 * MS));
    assert_true(failover_check_poll(&check, false, 90000 * MS));
    assert_false(failover_check_poll(&check, true, 120000 * MS));
    assert_true(failover_check_match(&check, repeated, 25 * MS));
    assert_int_equal(check.gone_eighths, 0);
}

TEST(a_new_call_that_looks_the_same_is_no_repetition)
{
    struct failover_check check = {0};
    failover_check_begin(&check, original, false, 0);
    assert_false(failover_check_match(&check, original, 25 * MS));
    assert_false(
        failover_check_match(&check, (struct call_fingerprint){.hash = 3, .timeout = repeated.timeout}, 25 * MS));
}

struct poller {
    time_ns delay, tenth_delay; /* after which the rejected call seems to return, usually and in each tenth round */
    bool is_server_paused;      /* for that time */
    bool varies;                /* each round has another request */
};

/* Rejects calls without a deadline until there is a verdict. */
static enum failover_verdict check_poller(struct poller poller)
{
    struct failover_check check = {0};
    for (uint64_t round = 1; round < 100 && check.verdict == FAILOVER_UNKNOWN; round++) {
        struct call_fingerprint call = {.hash = poller.varies ? round : 1, .timeout = TIME_NS_NEVER};
        time_ns delay = round % 10 == 0 && poller.tenth_delay != 0 ? poller.tenth_delay : poller.delay;
        failover_check_begin(&check, call, false, 0);
        for (time_ns now = 0; now < (poller.is_server_paused ? MS : delay); now += MS)
            failover_check_poll(&check, false, now);
        failover_check_match(&check, call, delay);
        while (check.phase != FAILOVER_IDLE) failover_check_poll(&check, false, 2000 * MS);
    }
    return check.verdict;
}

TEST(without_a_deadline_the_timing_tells_a_repetition_from_the_next_call)
{
    assert_int_equal(check_poller((struct poller){.delay = 23 * MS}), FAILOVER_NONE);
    assert_int_equal(check_poller((struct poller){.delay = 28 * MS}), FAILOVER_NONE);
    assert_int_equal(check_poller((struct poller){.delay = 100 * MS}), FAILOVER_OTHERS);
    assert_int_equal(check_poller((struct poller){.delay = 2 * MS}), FAILOVER_OTHERS);
}

TEST(a_busy_client_a_paused_server_or_a_longer_backoff_is_no_other_endpoint)
{
    assert_int_equal(check_poller((struct poller){.delay = 100 * MS, .tenth_delay = 25 * MS}), FAILOVER_UNKNOWN);
    assert_int_equal(check_poller((struct poller){.delay = 450 * MS, .is_server_paused = true}), FAILOVER_NONE);
    assert_int_equal(check_poller((struct poller){.delay = 100 * MS, .varies = true}), FAILOVER_NONE);
}
