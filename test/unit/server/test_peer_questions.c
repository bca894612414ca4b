/* Calls that wait for the responses of the other members (server/peer_questions.h). */

#include "../unit.h"
#include "server/peer_questions.h"

static uint32_t ask_two_and_three(void *user, uint64_t number, struct bytes question, member_id *asked)
{
    (void)number;
    assert_true(bytes_equal(question, bytes_of_string("who?")));
    ++*(unsigned *)user;
    asked[0] = 2;
    asked[1] = 3;
    return 2;
}

static bool has_response(const struct kv_result *result, member_id member, const char *expected)
{
    struct bytes response;
    return api_peer_response(result, member, &response) && bytes_equal(response, bytes_of_string(expected));
}

TEST(a_question_ends_with_the_first_response_of_each_member_that_was_asked)
{
    unsigned sent_count = 0;
    struct peer_questions questions = {.send = ask_two_and_three, .user = &sent_count};
    struct kv_result result;
    peer_questions_add(&questions, 7, bytes_of_string("who?"), 0);
    assert_false(peer_questions_poll(&questions, 0, &result));

    peer_questions_receive(&questions, 7, 3, bytes_of_string("three"));
    peer_questions_receive(&questions, 7, 3, bytes_of_string("again"));
    peer_questions_receive(&questions, 7, 4, bytes_of_string("unasked"));
    peer_questions_receive(&questions, 6, 2, bytes_of_string("late"));
    assert_false(peer_questions_poll(&questions, 1, &result));
    peer_questions_receive(&questions, 7, 2, bytes_of_string(""));
    assert_true(peer_questions_poll(&questions, 2, &result));

    assert_int_equal(result.request, 7);
    assert_true(has_response(&result, 2, "") && has_response(&result, 3, "three"));
    assert_false(has_response(&result, 4, "unasked"));
    assert_int_equal(sent_count, 1);
    assert_int_equal(peer_questions_deadline(&questions), TIME_NS_NEVER);
    kv_outcome_free(result.outcome);
    peer_questions_free(&questions);
}

TEST(any_number_of_questions_wait_for_a_frozen_member_together)
{
    unsigned sent_count = 0;
    struct peer_questions questions = {.send = ask_two_and_three, .user = &sent_count};
    struct kv_result result;
    for (unsigned i = 0; i < 100; i++) {
        peer_questions_add(&questions, i, bytes_of_string("who?"), 0);
        assert_false(peer_questions_poll(&questions, 0, &result));
        assert_int_equal(sent_count, i + 1);
        peer_questions_receive(&questions, i, 2, bytes_of_string("two"));
    }

    assert_int_equal(peer_questions_deadline(&questions), PEER_QUESTIONS_TIMEOUT);
    for (unsigned i = 0; i < 100; i++) {
        assert_true(peer_questions_poll(&questions, PEER_QUESTIONS_TIMEOUT, &result));
        assert_int_equal(result.error, ERR_OK);
        assert_true(has_response(&result, 2, "two"));
        assert_false(has_response(&result, 3, ""));
        kv_outcome_free(result.outcome);
    }
    peer_questions_free(&questions);
}
