#include "replog/recovery/survivors.h"

#include "../unit.h"

enum { A, B, C, D, WITNESS };

#define ASSESS(preferred, ...) assess(preferred, (struct survivor[MEMBERS_MAX]){__VA_ARGS__})
#define LOG(term, index) .last_term = (term), .last_index = (index)

static struct assessment assess(unsigned preferred, const struct survivor *survivors)
{
    static struct configuration members = {.count = 5, .items[WITNESS].witness = true};
    for (uint32_t i = 0; i < members.count; i++) members.items[i].id = i + 1;
    return survivors_assess(&members, survivors, 1u << preferred);
}

TEST(test_a_later_term_beats_a_longer_log_and_the_preference)
{
    struct assessment result = ASSESS(A, [A] = {LOG(1, 90)}, [B] = {LOG(2, 10)});
    assert_true(result.way == RECOVERY_CONTINUES && result.source == B && result.voters == 1u << B);
    assert_true(result.ahead == 0 && !result.loses_nothing);
}

TEST(test_among_equal_logs_the_preferred_data_member_continues)
{
    assert_int_equal(ASSESS(B, [A] = {LOG(1, 9)}, [B] = {LOG(1, 9)}).source, B);
    assert_int_equal(ASSESS(B, [A] = {LOG(1, 9)}, [B] = {LOG(1, 9), .is_corrupt = true}).source, A);
    assert_int_equal(ASSESS(WITNESS, [A] = {LOG(1, 9)}, [WITNESS] = {LOG(1, 9)}).source, A);
}

TEST(test_a_newer_witness_continues_with_the_best_intact_data_member)
{
    struct assessment result = ASSESS(A, [A] = {LOG(1, 5)}, [B] = {LOG(1, 6)}, [C] = {LOG(1, 7), .is_recovering = true},
                                      [WITNESS] = {LOG(1, 9), .lacks_state = true});
    assert_true(result.way == RECOVERY_CONTINUES && result.source == WITNESS && result.loses_nothing);
    assert_int_equal(result.voters, 1u << WITNESS | 1u << B);
}

TEST(test_newer_files_that_cannot_continue_are_restored)
{
    const struct assessment results[] = {
        ASSESS(A, [A] = {LOG(1, 5)}, [B] = {LOG(1, 9), .is_gone = true}),
        ASSESS(A, [A] = {LOG(1, 5)}, [B] = {LOG(1, 9), .is_corrupt = true}),
        ASSESS(A, [A] = {LOG(1, 5), .is_recovering = true}, [WITNESS] = {LOG(1, 9)}),
    };
    for (size_t i = 0; i < ARRAY_COUNT(results); i++)
        assert_true(results[i].way == RECOVERY_RESTORES && results[i].source != A);
}

TEST(test_newer_data_that_cannot_be_used_is_named)
{
    struct assessment result = ASSESS(
        A, [A] = {LOG(1, 5), .is_recovering = true}, [B] = {LOG(1, 9), .is_diverged = true},
        [C] = {LOG(1, 4), .is_recovering = true, .members_index = 6}, [WITNESS] = {LOG(1, 9), .lacks_state = true});
    assert_true(result.way == RECOVERY_CONTINUES && result.source == A && !result.loses_nothing);
    assert_int_equal(result.ahead, 1u << B | 1u << C | 1u << WITNESS);
    assert_int_equal(ASSESS(A, [WITNESS] = {LOG(1, 9), .lacks_state = true}).way, RECOVERY_NEEDS_BACKUP);
}
