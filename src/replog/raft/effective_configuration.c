/*
 * effective_configuration.c - the effective configuration (dissertation §4.1).
 *
 * A configuration takes effect as soon as it is appended, and is rolled back if its entry is truncated. So Raft keeps
 * the latest committed configuration and all later ones.
 *
 * `peers` has a progress record for every other member, and for non-members: members of a configuration that this log
 * doesn't have yet, or no longer has. A non-member may be the leader and may request votes, but its own votes and
 * acknowledgments don't count here.
 */
#include <inttypes.h>

#include "base/probe.h"
#include "replog/raft/raft_internal.h"

const struct configuration *raft_members(const struct raft *raft)
{
    return raft->configurations[raft->configuration_count - 1];
}

const struct configuration *raft_committed_members(const struct raft *raft)
{
    return raft->configurations[0];
}

bool raft_may_change_members(const struct raft *raft)
{
    return raft->role == RAFT_LEADER && raft->transfer_target == 0 && raft_members(raft)->index <= raft->commit &&
           raft->commit >= raft->term_first_index;
}

bool raft_must_transfer(const struct raft *raft)
{
    if (raft->role != RAFT_LEADER || raft->transfer_target != 0 || raft->commit < raft->term_first_index) return false;
    return !configuration_may_lead(raft_committed_members(raft), raft->config.self) &&
           !configuration_may_lead(raft_members(raft), raft->config.self);
}

/* ---- a log that has diverged from the committed configuration ---- */

/* Ignores all URLs but the first peer URL, since the copy in the Raft state file lacks them. */
static bool is_same_member(const struct configured_member *first, const struct configured_member *second)
{
    return first->id == second->id && first->role == second->role && strcmp(first->node_id, second->node_id) == 0 &&
           public_key_equal(&first->key, &second->key) &&
           member_url_is_same_address(&first->peer_urls.items[0], &second->peer_urls.items[0]);
}

static bool is_same_configuration(const struct configuration *first, const struct configuration *second)
{
    if (first->index != second->index || first->release != second->release || first->count != second->count ||
        first->policy != second->policy || !public_key_equal(&first->secret_key, &second->secret_key))
        return false;
    for (uint32_t i = 0; i < first->count; i++) {
        if (!is_same_member(&first->items[i], &second->items[i])) return false;
    }
    return true;
}

bool raft_members_are_obsolete(const struct raft *raft)
{
    const struct configuration *committed = raft_committed_members(raft);
    if (raft->configuration_count == 1 || committed->index <= raft->commit) return false;

    /* The log's later configurations build on the committed one only if the log has that one, too. */
    return !is_same_configuration(raft->configurations[1], committed);
}

/* ---- the records of the other members ---- */

static struct progress *raft_add_peer(struct raft *raft, member_id id, uint32_t number)
{
    struct progress *peer = NULL;
    if (raft->peer_count < RAFT_PEERS_MAX) {
        peer = &raft->peers[raft->peer_count++];
    } else {
        for (uint32_t i = 0; i < raft->peer_count; i++) {
            if (!progress_is_member(&raft->peers[i])) peer = &raft->peers[i];
        }
    }
    CHECK(peer != NULL); /* members take at most half of the slots */
    *peer = (struct progress){.id = id, .number = number, .connected_since = TIME_NS_NEVER};
    if (progress_is_member(peer)) progress_begin(raft, peer);
    return peer;
}

struct progress *raft_add_non_member(struct raft *raft, member_id id)
{
    return raft_add_peer(raft, id, MEMBERS_MAX);
}

static void raft_activate_configuration(struct raft *raft)
{
    const struct configuration *members = raft_members(raft);
    raft->members_version++;
    raft->number = configuration_slot(members, raft->config.self);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct progress *peer = &raft->peers[i];
        bool was_member = progress_is_member(peer);
        peer->number = configuration_slot(members, peer->id);
        if (was_member && !progress_is_member(peer)) peer->removal_index = members->index;
        if (!progress_is_member(peer) && !peer->connected) continue;
        if (progress_is_member(peer) && !was_member) progress_begin(raft, peer);
        if (kept < i) raft->peers[kept] = *peer;
        kept++;
    }
    raft->peer_count = kept;
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        if (id != raft->config.self && raft_peer(raft, id) == NULL) raft_add_peer(raft, id, i);
    }
}

/* ---- adding and removing configurations ---- */

static void configurations_push(struct raft *raft, const struct configuration *members)
{
    MEM_GROW(raft->configurations, raft->configuration_count, raft->configuration_capacity);
    struct configuration *copy = mem_alloc(sizeof *copy);
    *copy = *members;
    raft->configurations[raft->configuration_count++] = copy;
}

/* Removes the first `count` configurations. */
static void configurations_shift(struct raft *raft, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) mem_free(raft->configurations[i]);
    raft->configuration_count -= count;
    memmove(raft->configurations, raft->configurations + count,
            raft->configuration_count * sizeof raft->configurations[0]);
}

void raft_members_init(struct raft *raft, const struct configuration *members)
{
    configurations_push(raft, members);
    raft_activate_configuration(raft);
}

void raft_members_free(struct raft *raft)
{
    configurations_shift(raft, raft->configuration_count);
    mem_free(raft->configurations);
}

void raft_members_append(struct raft *raft, const struct entry *entry)
{
    /* Skip entries that are older than the committed configuration. The entry at that configuration's own index isn't
       skipped: the copy in memory may have come from the Raft state file, which lacks most URLs. */
    if (entry_type_of(entry) != ENTRY_MEMBERSHIP || entry_index(entry) < raft_committed_members(raft)->index) return;
    struct configuration *members = mem_alloc(sizeof *members);
    if (configuration_of_entry(entry, members)) {
        configurations_push(raft, members);
        raft_activate_configuration(raft);
    } else {
        logger_error(raft->logger, "skipping a configuration entry that cannot be decoded; all members skip it",
                     "index=%" PRIu64, entry_index(entry));
    }
    mem_free(members);
}

void raft_members_truncate(struct raft *raft, raft_index index)
{
    uint32_t count = raft->configuration_count;
    while (count > 1 && raft->configurations[count - 1]->index >= index) mem_free(raft->configurations[--count]);
    if (count == raft->configuration_count) return;
    PROBE(CONFIGURATION_ROLLED_BACK);
    raft->configuration_count = count;
    raft_activate_configuration(raft);
}

void raft_members_commit(struct raft *raft, raft_index index)
{
    uint32_t newest = 0;
    while (newest + 1 < raft->configuration_count && raft->configurations[newest + 1]->index <= index) newest++;
    if (newest == 0) return;
    configurations_shift(raft, newest);
    raft->members_version++;
}

void raft_learn_members(struct raft *raft, const struct configuration *members)
{
    if (members->index < raft_committed_members(raft)->index) return;
    uint32_t older = 0;
    while (older < raft->configuration_count && raft->configurations[older]->index <= members->index) older++;
    /* If the log has this configuration, keep a second copy as evidence for raft_members_are_obsolete. */
    if (older > 1 && is_same_configuration(raft->configurations[older - 1], members)) {
        older--;
        *raft->configurations[older] = *members;
    }
    configurations_push(raft, members);
    struct configuration *learned = raft->configurations[raft->configuration_count - 1];
    memmove(raft->configurations + 1, raft->configurations,
            (raft->configuration_count - 1) * sizeof raft->configurations[0]);
    raft->configurations[0] = learned;
    /* The learned configuration is now first in the array. Drop the configurations that it supersedes, which are in
       slots 1 to `older`. */
    for (uint32_t i = 1; i <= older; i++) mem_free(raft->configurations[i]);
    raft->configuration_count -= older;
    memmove(raft->configurations + 1, raft->configurations + 1 + older,
            (raft->configuration_count - 1) * sizeof raft->configurations[0]);
    raft_activate_configuration(raft);
}
