/* A member's record of its own incarnations, and the detection of a stale disk. */
#include "../harness/harness.h"
#include "../harness/requests.h"
#include "replog/recovery/stale_disk.h"

#include "../unit.h"

static const struct incarnation_record nothing = {.incarnation = UINT64_MAX};

TEST(starts_from_the_same_files_get_different_incarnations)
{
    struct raft_state original = {.incarnation = incarnation_next(0, 1000, 7)}, copy = original;
    stale_disk_begin_incarnation(&original, 1000, UINT64_C(1) << 60);
    stale_disk_begin_incarnation(&copy, 1000, UINT64_C(2) << 60);
    assert_true(original.incarnation != copy.incarnation);
    assert_true(original.incarnation > original.past_incarnations[0]);
    /* If the clock was set back, the new incarnation is still higher. */
    uint64_t before = copy.incarnation;
    stale_disk_begin_incarnation(&copy, 3, 0);
    assert_true(copy.incarnation > before);
}

TEST(a_stale_disk_lacks_an_incarnation)
{
    struct raft_state disk = {.incarnation = incarnation_next(0, 1000, 7)}, old = disk;
    stale_disk_begin_incarnation(&disk, 1001, 8);
    struct incarnation_record known = {.incarnation = disk.incarnation};
    /* However often the stale disk is started, it has no record of the missing incarnation. */
    for (uint64_t i = 0; i < 5; i++) {
        stale_disk_begin_incarnation(&old, 2000 + i, i << 40);
        assert_non_null(stale_disk_detect(&old, &nothing, &known));
        stale_disk_begin_incarnation(&disk, 2000 + i, i << 40);
        assert_null(stale_disk_detect(&disk, &nothing, &known));
    }
    stale_disk_mark_handled(&old, known.incarnation);
    assert_null(stale_disk_detect(&old, &nothing, &known));
    known.incarnation--; /* a peer with a stale disk may still remember an earlier incarnation */
    assert_null(stale_disk_detect(&old, &nothing, &known));
}

TEST(the_newest_incarnations_are_remembered)
{
    struct raft_state state = {.incarnation = 0};
    uint64_t past_incarnations[2 * RAFT_STATE_INCARNATIONS_MAX];
    for (uint64_t i = 0; i < ARRAY_COUNT(past_incarnations); i++) {
        stale_disk_begin_incarnation(&state, 1000 + 2 * i, 0);
        past_incarnations[i] = state.incarnation;
    }
    for (uint64_t i = 0; i < ARRAY_COUNT(past_incarnations); i++)
        assert_true(stale_disk_knows_incarnation(&state, past_incarnations[i]));
    assert_false(stale_disk_knows_incarnation(&state, past_incarnations[ARRAY_COUNT(past_incarnations) - 2] + 1));
    assert_int_equal(state.past_incarnation_count, RAFT_STATE_INCARNATIONS_MAX);
    for (uint32_t i = 1; i < state.past_incarnation_count; i++)
        assert_true(state.past_incarnations[i - 1] > state.past_incarnations[i]);
}

/* The files record the latest incarnation, but were copied while it was still running. */
TEST(a_stale_disk_lacks_terms_and_entries)
{
    struct raft_state state = {.incarnation = 5};
    stale_disk_switch_incarnation(&state, 6);
    struct incarnation_record files = {.incarnation = 6, .term = 3, .last_term = 3, .last_index = 10};
    struct incarnation_record known = {.incarnation = 5, .term = 3, .last_term = 3, .last_index = 10};
    assert_null(stale_disk_detect(&state, &files, &known));
    known.last_index = 11;
    assert_non_null(stale_disk_detect(&state, &files, &known));
    /* The files have a later term, so another leader may have removed the entry. */
    files.term = 4;
    assert_null(stale_disk_detect(&state, &files, &known));
    known.last_index = 9;
    known.term = 5;
    assert_non_null(stale_disk_detect(&state, &files, &known));
    /* The process has switched to another incarnation since it started. */
    stale_disk_switch_incarnation(&state, 7);
    known.incarnation = 6;
    assert_null(stale_disk_detect(&state, &files, &known));
}

/* Later leaders may replace an acknowledged entry. So the acknowledgment is remembered only for the term in which it
   was sent. */
TEST(an_acknowledged_entry_belongs_to_its_term)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 5});
    member_id leader = harness_elect(harness), next = harness_follower(harness), third = requests_third(leader, next);
    harness_put(harness, leader, 1);
    harness_stabilize(harness);
    const struct replog *log = harness->members[leader].replog;
    struct incarnation_record before = replog_peer_incarnation_record(log, third);
    assert_int_equal(before.last_term, before.term);
    assert_true(before.last_index > 0);
    harness_move_leader(harness, leader, next);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_leader(harness), next);
    struct incarnation_record after = replog_peer_incarnation_record(log, next);
    assert_true(after.term > before.term);
    assert_int_equal(after.last_index, 0);
    requests_end(harness);
}
