#include "replog/recovery/survivors.h"

#include "replog/configuration/incarnation.h"

bool survivor_is_newer(const struct survivor *a, const struct survivor *b)
{
    return incarnation_log_is_newer(a->last_term, a->last_index, b->last_term, b->last_index);
}

static bool survivor_is_intact(const struct survivor *one)
{
    return one->last_index > 0 && !one->is_recovering && !one->is_corrupt && !one->is_diverged;
}

static bool survivor_can_vote(const struct configured_member *entry, const struct survivor *one)
{
    return entry->role == MEMBER_VOTER && survivor_is_intact(one) && !one->is_gone && !one->is_removed;
}

/* Returns the set of the one data member that a witness would bring up to date, or 0 if there is none. */
static member_set find_witness_partner(const struct configuration *members, const struct survivor *survivors)
{
    const struct survivor *best = NULL;
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].witness || !survivor_can_vote(&members->items[i], &survivors[i])) continue;
        if (best == NULL || survivor_is_newer(&survivors[i], best)) best = &survivors[i];
    }
    return best != NULL ? 1u << (best - survivors) : 0;
}

static enum recovery_way survivor_way(const struct configured_member *entry, const struct survivor *one,
                                      member_set partner)
{
    if (one->last_index == 0 || one->is_diverged) return RECOVERY_NEEDS_BACKUP;
    if (!entry->witness) return one->is_corrupt || one->is_gone ? RECOVERY_RESTORES : RECOVERY_CONTINUES;
    if (partner != 0 && survivor_can_vote(entry, one)) return RECOVERY_CONTINUES;
    return one->lacks_state ? RECOVERY_NEEDS_BACKUP : RECOVERY_RESTORES;
}

struct assessment survivors_assess(const struct configuration *members, const struct survivor *survivors,
                                   member_set preferred)
{
    struct assessment result = {.way = RECOVERY_NEEDS_BACKUP};
    const struct survivor *source = &(struct survivor){0};
    member_set partner = find_witness_partner(members, survivors);
    unsigned best_rank = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct survivor *one = &survivors[i];
        bool is_witness = members->items[i].witness;
        enum recovery_way way = survivor_way(&members->items[i], one, partner);
        if (way == RECOVERY_NEEDS_BACKUP || survivor_is_newer(source, one)) continue;

        /* The rank decides between equal logs. */
        unsigned rank = 8 * way + 4 * !one->is_corrupt + 2 * !is_witness + (preferred >> i & 1);
        if (!survivor_is_newer(one, source) && rank <= best_rank) continue;
        result = (struct assessment){.way = way, .source = i, .voters = 1u << i | (is_witness ? partner : 0)};
        source = one;
        best_rank = rank;
    }
    if (result.way == RECOVERY_NEEDS_BACKUP) return result;

    member_set covered = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct survivor *one = &survivors[i];
        bool knows_more = members->items[i].role == MEMBER_VOTER && one->members_index > source->last_index;
        if (one != source && (knows_more || survivor_is_newer(one, source))) {
            result.ahead |= 1u << i;
        } else if (survivor_is_intact(one)) {
            covered |= 1u << i;
        }
    }
    result.loses_nothing = !source->is_corrupt && !configuration_is_quorum(members, ~covered);
    return result;
}
