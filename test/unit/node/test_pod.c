/* The rules of pod.h, for all sizes, ordinals and volumes, and all results of a round of queries. */
#include "node/pod.h"

#include "../unit.h"

#define RESULT_COUNT (PEER_QUERY_IN_CLUSTER + 1)

/* Advances to the next combination of results. Returns false after the last one. */
static bool next_results(struct pod_facts *facts)
{
    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        facts->pods[i] = (enum peer_query_result)((facts->pods[i] + 1) % RESULT_COUNT);
        if (facts->pods[i] != PEER_QUERY_PENDING) return true;
    }
    return false;
}

static bool other_pod_is_member(const struct pod_facts *facts)
{
    for (uint32_t i = 0; i < VOTERS_MAX; i++) {
        if (i != facts->ordinal && facts->pods[i] == PEER_QUERY_IN_CLUSTER) return true;
    }
    return false;
}

TEST(test_pod_0_bootstraps_only_if_no_pod_can_have_data)
{
    for (uint32_t size = 1; size <= VOTERS_MAX; size++) {
        struct pod_facts facts = {.size = size, .volume = POD_VOLUME_EMPTY};
        unsigned bootstrap_count = 0;
        do {
            struct pod_decision decision = pod_decide(&facts);
            if (decision.action != POD_BOOTSTRAP) {
                assert_int_equal(decision.action, other_pod_is_member(&facts) ? POD_JOIN : POD_WAIT);
                if (decision.action == POD_WAIT) assert_int_not_equal(facts.pods[decision.ordinal], PEER_QUERY_EMPTY);
                continue;
            }
            bootstrap_count++;
            assert_true(facts.pods[0] == PEER_QUERY_EMPTY || facts.pods[0] == PEER_QUERY_NOT_LISTENING);
            for (uint32_t i = 1; i < VOTERS_MAX; i++)
                assert_true(facts.pods[i] == PEER_QUERY_EMPTY || (i >= size && facts.pods[i] == PEER_QUERY_NO_ADDRESS));
        } while (next_results(&facts));

        /* It doesn't wait needlessly: two results are harmless for pod 0, and two for each pod beyond the size. */
        assert_int_equal(bootstrap_count, 2u << (VOTERS_MAX - size));
    }
}

TEST(test_after_a_loss_of_all_data_only_consent_lets_pod_0_bootstrap)
{
    struct pod_facts fresh = {.size = 3, .volume = POD_VOLUME_EMPTY};
    do {
        struct pod_facts lost = fresh;
        lost.had_data = true;
        enum pod_action action = pod_decide(&fresh).action;
        assert_int_equal(pod_decide(&lost).action, action == POD_BOOTSTRAP ? POD_AWAIT_CONSENT : action);

        /* Consent gives up only data that is gone. It doesn't overrule a pod that has data, or may have some. */
        lost.has_consent = true;
        assert_int_equal(pod_decide(&lost).action, action);
    } while (next_results(&fresh));
}

static void check_volumes(struct pod_facts facts)
{
    bool is_included = facts.ordinal < facts.size;
    facts.volume = POD_VOLUME_MEMBER;
    assert_int_equal(pod_decide(&facts).action, POD_RESUME);
    facts.volume = POD_VOLUME_PARTIAL;
    assert_int_equal(pod_decide(&facts).action, POD_RESUME);

    facts.volume = POD_VOLUME_EMPTY;
    if (facts.ordinal > 0) assert_int_equal(pod_decide(&facts).action, is_included ? POD_JOIN : POD_STAND_BY);

    facts.volume = POD_VOLUME_REMOVED;
    bool may_rejoin = is_included && other_pod_is_member(&facts);
    assert_int_equal(pod_decide(&facts).action, may_rejoin ? POD_SET_ASIDE : POD_STAND_BY);
    facts.awaits_deletion = true;
    assert_int_equal(pod_decide(&facts).action, POD_STAND_BY);
    assert_non_null(pod_decide(&facts).reason);
}

TEST(test_a_recover_command_changes_only_what_a_removed_member_does)
{
    struct pod_facts facts = {.size = 3, .ordinal = 1, .has_recover_command = true, .volume = POD_VOLUME_MEMBER};
    assert_int_equal(pod_decide(&facts).action, POD_RESUME);
    facts.volume = POD_VOLUME_EMPTY;
    assert_int_equal(pod_decide(&facts).action, POD_JOIN);

    /* Whatever the other pods say, the files aren't set aside under the running command. */
    facts.volume = POD_VOLUME_REMOVED;
    do {
        assert_int_equal(pod_decide(&facts).action, POD_AWAIT_RECOVERY);
    } while (next_results(&facts));
    facts.size = 1;
    facts.awaits_deletion = true;
    assert_int_equal(pod_decide(&facts).action, POD_AWAIT_RECOVERY);
}

/* One pod has any result, and all others share another one. */
TEST(test_every_other_pod_resumes_joins_or_stands_by)
{
    struct pod_facts facts = {0};
    for (facts.size = 1; facts.size <= VOTERS_MAX; facts.size++) {
        for (facts.ordinal = 0; facts.ordinal <= MEMBERS_MAX; facts.ordinal++) {
            for (uint32_t n = 0; n < RESULT_COUNT * RESULT_COUNT * VOTERS_MAX; n++) {
                for (uint32_t i = 0; i < VOTERS_MAX; i++) facts.pods[i] = (enum peer_query_result)(n % RESULT_COUNT);
                facts.pods[n / RESULT_COUNT / RESULT_COUNT] = (enum peer_query_result)(n / RESULT_COUNT % RESULT_COUNT);
                facts.had_data = false;
                check_volumes(facts);
                facts.had_data = true;
                check_volumes(facts);
            }
        }
    }
}
