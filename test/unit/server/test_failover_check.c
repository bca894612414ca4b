/* How the server finds out whether a Go client has another endpoint (server/failover_check.h). */

#include "../unit.h"
#include "server/failover_check.h"

#define MS TIME_NS_PER_MS

static const struct call_fingerprint original = {.hash = 1, .timeout = 5000 * MS},
                                     repeated = {.hash = 1, .timeout = 4975 * MS};

/* Runs a round in which the client acknowledges both pings, and doesn't repeat the call. */
static void let_call_go(struct failover_check *check, bool is_stream)
{
    failover_check_begin(check, original, is_stream);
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

    failover_check_begin(&check, original, false); /* the client's round robin brings this one back */
    assert_true(failover_check_match(&check, repeated));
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
        failover_check_begin(&check, original, false);
        assert_false(failover_check_wants_call(&check));
        assert_true(failover_check_match(&check, repeated));
    }
    assert_int_equal(rejected_count, 8);
    assert_int_equal(check.verdict, FAILOVER_NONE);
}

TEST(no_call_is_gone_while_the_link_or_the_server_stalls)
{
    struct failover_check check = {0};
    failover_check_begin(&check, original, false);
    assert_false(failover_check_poll(&check, true, 60000 * MS));
    assert_false(failover_check_poll(&check, false, 60000 * MS)); /* only now has the client got the rejection */
    assert_false(failover_check_poll(&check, false, 60100 * MS));
    assert_true(failover_check_poll(&check, false, 90000 * MS));
    assert_false(failover_check_poll(&check, true, 120000 * MS));
    assert_true(failover_check_match(&check, repeated));
    assert_int_equal(check.gone_count, 0);
}

TEST(a_client_that_polls_without_a_deadline_stays)
{
    const struct call_fingerprint poll = {.hash = 1, .timeout = TIME_NS_NEVER};
    struct failover_check check = {0};
    while (failover_check_wants_call(&check)) {
        failover_check_begin(&check, poll, false);
        assert_false(failover_check_poll(&check, false, MS));
        assert_false(failover_check_poll(&check, false, 100 * MS));
        assert_true(failover_check_match(&check, poll));
    }
    assert_int_equal(check.verdict, FAILOVER_NONE);
}

TEST(a_new_call_that_looks_the_same_is_no_repetition)
{
    struct failover_check check = {0};
    failover_check_begin(&check, original, false);
    assert_false(failover_check_match(&check, original));
    assert_false(failover_check_match(&check, (struct call_fingerprint){.hash = 3, .timeout = repeated.timeout}));

    /* Without a deadline, the two can't be told apart. */
    const struct call_fingerprint endless = {.hash = 1, .timeout = TIME_NS_NEVER};
    check = (struct failover_check){0};
    failover_check_begin(&check, endless, false);
    assert_true(failover_check_match(&check, endless));
}
