#include "base/shares.h"

#include "../unit.h"

#define BUDGET 1200u

/* Acquires as much as the owner may have, in small steps. Returns the owner's total. */
static uint64_t acquire_all(struct shares *shares, uint64_t owner)
{
    while (shares_allow(shares, owner, 1, BUDGET)) shares_charge(shares, owner, 1);
    return shares_of(shares, owner);
}

TEST(greedy_owners_leave_something)
{
    struct shares shares = {.taken = 0};
    assert_int_equal(acquire_all(&shares, 7), BUDGET * 7 / 8);
    for (uint64_t owner = 8; owner < 11; owner++) {
        uint64_t left = BUDGET - shares.taken;
        assert_int_equal(acquire_all(&shares, owner), left * 7 / 8);
    }
    /* The first owner releases its share, and can't get all of it back. */
    shares_release(&shares, 7, BUDGET * 7 / 8);
    assert_int_equal(shares_of(&shares, 7), 0);
    assert_in_range(acquire_all(&shares, 7), BUDGET * 3 / 4, BUDGET * 4 / 5);
    shares_free(&shares);
}

/* A request that exceeds the remaining budget is granted if the owner holds nothing else. */
TEST(an_owners_first_request_always_fits)
{
    struct shares shares = {.taken = 0};
    shares_charge(&shares, 1, BUDGET / 2);
    assert_true(shares_allow(&shares, 2, BUDGET, BUDGET));
    shares_charge(&shares, 2, BUDGET);
    assert_false(shares_allow(&shares, 2, 1, BUDGET));
    assert_false(shares_allow(&shares, 1, 1, BUDGET));
    assert_true(shares_allow(&shares, 3, 1, BUDGET));
    shares_free(&shares);
}

TEST(the_anonymous_owner_may_use_everything)
{
    struct shares shares = {.taken = 0};
    assert_true(shares_allow(&shares, 0, BUDGET, BUDGET));
    shares_charge(&shares, 0, BUDGET);
    assert_false(shares_allow(&shares, 0, 1, BUDGET));
    assert_int_equal(shares_of(&shares, 0), 0);
    shares_release(&shares, 0, BUDGET);
    assert_int_equal(shares.taken, 0);
    shares_free(&shares);
}

/* The table tracks only the owners that hold part of the budget, and removes the others. */
TEST(owners_come_and_go)
{
    struct shares shares = {.taken = 0};
    for (uint64_t owner = 1; owner <= 100000; owner++) {
        shares_charge(&shares, owner, owner);
        if (owner > 100) shares_release(&shares, owner - 100, owner - 100);
    }
    for (uint64_t owner = 99901; owner <= 100000; owner++) assert_int_equal(shares_of(&shares, owner), owner);
    assert_int_equal(shares_of(&shares, 99900), 0);
    assert_in_range(shares.capacity, 200, 2000);
    shares_free(&shares);
}
