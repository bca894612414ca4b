/*
 * shares.h - fair sharing of a budget, so that one owner can't starve the others.
 *
 * One owner may be a whole fleet, so it may take 7/8 of what the others leave free. The rest is kept for the next one. An
 * owner with no usage is always allowed one request, however large.
 *
 * Owners are identified by arbitrary numbers. Owner 0 means "no owner", and may use all of the free budget.
 */
#ifndef CORACLE_BASE_SHARES_H
#define CORACLE_BASE_SHARES_H

#include <stdbool.h>
#include <stdint.h>

struct share {
    uint64_t owner, taken;
};

/* A zeroed struct is valid and has no usage. */
struct shares {
    uint64_t taken;      /* total usage of all owners */
    struct share *items; /* hash table keyed by owner; a free slot has owner 0 */
    uint32_t count, capacity;
};

void shares_free(struct shares *shares);
/* Returns true if the owner is allowed to increase its usage by `amount`, given a total budget of `max`. */
bool shares_allow(const struct shares *shares, uint64_t owner, uint64_t amount, uint64_t max);
/* Adds `amount` to the owner's usage, without checking shares_allow. */
void shares_charge(struct shares *shares, uint64_t owner, uint64_t amount);
/* Subtracts `amount`, which must have been charged to this owner before. */
void shares_release(struct shares *shares, uint64_t owner, uint64_t amount);
/* Returns the owner's usage. Always 0 for owner 0. */
uint64_t shares_of(const struct shares *shares, uint64_t owner);

#endif
