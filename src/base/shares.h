/*
 * shares.h - divides a budget among its owners, so that nobody uses up what others need.
 *
 * An owner may take more as long as it then has no more than what is left for others. So one greedy owner gets half of
 * the budget, two get a third each, and there is always something left for the next one. An owner that has nothing may
 * always take one thing, however large.
 *
 * An owner is any number. Owner 0 is nobody in particular, and may take everything that is left.
 */
#ifndef CORACLE_BASE_SHARES_H
#define CORACLE_BASE_SHARES_H

#include <stdbool.h>
#include <stdint.h>

struct share {
    uint64_t owner, taken;
};

/* All zero if nothing is taken. */
struct shares {
    uint64_t taken;      /* by all owners together */
    struct share *items; /* a hash table by owner; a free place has owner 0 */
    uint32_t count, capacity;
};

void shares_free(struct shares *shares);
/* Returns true if the owner may take this amount out of a budget of `max`. */
bool shares_allow(const struct shares *shares, uint64_t owner, uint64_t amount, uint64_t max);
/* Counts the amount, whether it is allowed or not. */
void shares_charge(struct shares *shares, uint64_t owner, uint64_t amount);
/* The owner must have taken the amount before. */
void shares_release(struct shares *shares, uint64_t owner, uint64_t amount);
/* Returns the amount that the owner has taken. Always 0 for owner 0. */
uint64_t shares_of(const struct shares *shares, uint64_t owner);
/* Returns the owner that has taken the most, or 0 if there is none. O(n). */
uint64_t shares_largest_owner(const struct shares *shares);

#endif
