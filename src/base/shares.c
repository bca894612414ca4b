#include "base/shares.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

#define CAPACITY_MIN 16u

void shares_free(struct shares *shares)
{
    mem_free(shares->items);
    *shares = (struct shares){.taken = 0};
}

/* Returns the owner's slot, or the free slot where it would be inserted (linear probing). */
static struct share *shares_find_slot(const struct shares *shares, uint64_t owner)
{
    uint64_t at = random_mix(owner);
    while (true) {
        struct share *share = &shares->items[at++ & (shares->capacity - 1)];
        if (share->owner == owner || share->owner == 0) return share;
    }
}

/* Rebuilds the table, dropping owners whose usage is zero. */
static void shares_rehash(struct shares *shares)
{
    struct share *before = shares->items;
    uint32_t before_capacity = shares->capacity, count = 0;
    for (uint32_t i = 0; i < before_capacity; i++) count += before[i].taken > 0;
    shares->capacity = CAPACITY_MIN;
    while (shares->capacity < 4 * (count + 1)) shares->capacity *= 2;
    shares->items = mem_alloc_zero(shares->capacity * sizeof shares->items[0]);
    shares->count = count;
    for (uint32_t i = 0; i < before_capacity; i++) {
        if (before[i].taken > 0) *shares_find_slot(shares, before[i].owner) = before[i];
    }
    mem_free(before);
}

uint64_t shares_of(const struct shares *shares, uint64_t owner)
{
    return owner == 0 || shares->count == 0 ? 0 : shares_find_slot(shares, owner)->taken;
}

bool shares_allow(const struct shares *shares, uint64_t owner, uint64_t amount, uint64_t max)
{
    uint64_t own = shares_of(shares, owner), all = shares->taken + amount;
    if (owner == 0) return all <= max;
    return own == 0 || (all <= max && (own + amount + 6) / 7 <= max - all);
}

void shares_charge(struct shares *shares, uint64_t owner, uint64_t amount)
{
    shares->taken += amount;
    if (owner == 0 || amount == 0) return;
    if (2 * shares->count >= shares->capacity) shares_rehash(shares);
    struct share *share = shares_find_slot(shares, owner);
    if (share->owner == 0) shares->count++;
    share->owner = owner;
    share->taken += amount;
}

void shares_release(struct shares *shares, uint64_t owner, uint64_t amount)
{
    CHECK(amount <= shares->taken);
    shares->taken -= amount;
    if (owner == 0 || amount == 0) return;
    struct share *share = shares_find_slot(shares, owner);
    CHECK(amount <= share->taken);
    share->taken -= amount;
}
