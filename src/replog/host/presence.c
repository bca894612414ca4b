/*
 * presence.c - what a member without a leader knows about each other member: whether it runs, and which data it has.
 * The advice of member_obstacle.c and the checks of quorum_recovery.c both follow from this, so they agree.
 */
#include <inttypes.h>

#include "replog/host/member_internal.h"

/* A longer name is replaced by the ID, so that the names of all members fit into one command. */
#define COMMAND_NAME_BYTES_MAX 63u

static bool is_key_of_any_member(const struct configuration *members, const struct public_key *key)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (public_key_equal(&members->items[i].key, key)) return true;
    }
    return false;
}

/* Returns the member's sighting. If it has none, takes over the slot of a former member. */
static struct sighting *sighting_slot(struct member *member, member_id id)
{
    struct sighting *unused = NULL;
    for (struct sighting *slot = member->sightings; slot < member->sightings + MEMBERS_MAX; slot++) {
        if (slot->id == id) return slot;
        if (configuration_find(replog_members(member->replog), slot->id) == NULL) unused = slot;
    }
    *unused = (struct sighting){.id = id};
    return unused;
}

void presence_record(struct member *member, const struct admission_evidence *evidence)
{
    if (member->replog == NULL) return;

    /* Under the policy ADDRESSES, an address is a credential, although a stale member doesn't connect to it yet. */
    struct admission_rules rules = membership_rules(&member->membership);
    rules.stale = false;
    if (admission_decide(&rules, evidence, NULL).error != ERR_OK) return;

    const struct configuration *members = replog_members(member->replog);
    bool is_unknown = !is_key_of_any_member(members, &evidence->key);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *other = &members->items[i];
        bool is_in_its_place = is_unknown && member_urls_find_common(&other->peer_urls, &evidence->found_at) != NULL;
        if (!is_in_its_place && !public_key_equal(&other->key, &evidence->key)) continue;

        struct sighting *sighting = sighting_slot(member, other->id);
        sighting->at = member_now(member);
        sighting->presence = !evidence->has_log ? PRESENCE_EMPTY : is_unknown ? PRESENCE_REPLACED : PRESENCE_KEPT_OUT;
    }
}

void presence_lose(struct member *member, member_id id)
{
    for (struct sighting *seen = member->sightings; seen < member->sightings + MEMBERS_MAX; seen++) {
        if (seen->id == id && seen->presence == PRESENCE_EMPTY) *seen = (struct sighting){0};
    }
}

/* Returns true if a connected node without data has this member's name or address, or its successor has its address. */
static bool has_empty_stand_in(const struct configuration *members, const struct configured_member *other,
                               const struct peer_survey *survey)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct peer_identity *peer = survey->items[i].identity;
        if (peer == NULL || peer->hello.cluster_state == PEER_IN_CLUSTER) continue;
        if (strcmp(peer->hello.node_id, other->node_id) == 0 || member_urls_contain(&other->peer_urls, &peer->found_at))
            return true;
    }
    const struct configured_member *successor = configuration_successor(members, other->id);
    return successor != NULL && configured_member_has_started(successor) &&
           member_urls_find_common(&successor->peer_urls, &other->peer_urls) != NULL;
}

/* Returns true if the member's successor is connected, and was found at the member's address. */
static bool is_successor_in_its_place(const struct configuration *members, const struct configured_member *other,
                                      const struct peer_survey *survey)
{
    const struct configured_member *successor = configuration_successor(members, other->id);
    const struct peer_identity *peer = successor != NULL ? peer_survey_find(survey, successor->id) : NULL;
    return peer != NULL && member_urls_contain(&other->peer_urls, &peer->found_at);
}

static enum presence presence_of(const struct member *member, const struct configured_member *other,
                                 const struct peer_survey *survey, time_ns since, struct peer_log *log)
{
    if (other->id == member->state.member) {
        *log = member_own_log(member);
        return PRESENCE_CONNECTED;
    }
    const struct peer_identity *peer = peer_survey_find(survey, other->id);
    if (peer != NULL) {
        if (peer->hello.cluster_state != PEER_IN_CLUSTER) return PRESENCE_EMPTY;
        if (!peer->log.is_known) return PRESENCE_CONNECTING;
        *log = peer->log;
        return log->last_index == 0 && !log->is_corrupt ? PRESENCE_EMPTY : PRESENCE_CONNECTED;
    }

    /* An empty node may have had a failed mount, and may return with its data. So that sighting expires, too. */
    const struct configuration *members = replog_members(member->replog);
    for (const struct sighting *seen = member->sightings; seen < member->sightings + MEMBERS_MAX; seen++) {
        if (seen->id != other->id || seen->at < since) continue;
        /* A successor's key is unknown until it is pinned, but its data is accounted for under its own entry. */
        bool is_successor = seen->presence == PRESENCE_REPLACED && is_successor_in_its_place(members, other, survey);
        return is_successor ? PRESENCE_EMPTY : seen->presence;
    }
    return has_empty_stand_in(members, other, survey) ? PRESENCE_EMPTY : PRESENCE_SILENT;
}

struct peer_log member_own_log(const struct member *member)
{
    if (member->replog == NULL) return (struct peer_log){0};
    struct raft_status status = replog_consensus(member->replog);
    bool lost_entries = wal_is_uncertain(member->wal) || snapshot_store_lost(member->snapshots)->any;
    return (struct peer_log){
        .is_known = true,
        .last_term = status.last_term,
        .last_index = status.last_index,
        .is_recovering = status.recovering,
        .is_removed = member->removed,
        .has_leader = status.leader != 0 && replog_current(member->replog)->applied_term == status.term,
        .is_corrupt = (status.recovering && lost_entries) || replog_current(member->replog)->diverged,
        .is_diverged = replog_current(member->replog)->diverged,
        .lacks_state = member->is_witness && status.first_index > snapshot_store_current(member->snapshots)->index + 1,
        .is_split = member->state.is_split,
        .has_served = member->served_at != 0,
        .has_recover_request = member->recovery.phase != RECOVERY_IDLE};
}

void presence_survey(const struct member *member, time_ns since, struct presences *out)
{
    const struct configuration *members = replog_members(member->replog);
    struct peer_survey survey = peers_survey(member->peers);

    *out = (struct presences){0};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *other = &members->items[i];
        struct peer_log *log = &out->logs[i];
        enum presence presence = presence_of(member, other, &survey, since, log);
        out->sets[presence] |= 1u << i;
        if (presence != PRESENCE_CONNECTED) continue;

        if (!log->is_recovering) out->intact |= 1u << i;
        if (log->is_removed) out->removed |= 1u << i;
    }
}

void presence_assess(const struct member *member, const struct presences *presences, struct presence_assessment *out)
{
    struct configuration *members = &out->members;
    member_id self = member->state.member;
    *members = *replog_members(member->replog);
    if (configuration_find(members, self) == NULL) {
        if (members->count == MEMBERS_MAX) configuration_remove(members, members->items[MEMBERS_MAX - 1].id);
        configuration_forget_removal(members, self);
        struct configured_member *own = &members->items[members->count++];
        *own = *member_config_self(member->config);
        own->id = self;
        own->role = MEMBER_LEARNER;
    }

    struct peer_survey survey = peers_survey(member->peers);
    struct survivor survivors[MEMBERS_MAX];
    for (uint32_t i = 0; i < members->count; i++) {
        member_id id = members->items[i].id;
        const struct peer_identity *peer = peer_survey_find(&survey, id);
        const struct configuration *known = id == self ? &member->state.members : peer != NULL ? peer->members : NULL;
        struct peer_log log = id == self ? member_own_log(member) : presences->logs[i];
        survivors[i] = (struct survivor){.last_term = log.last_term,
                                         .last_index = log.last_index,
                                         .members_index = known != NULL ? known->index : 0,
                                         .is_recovering = log.is_recovering,
                                         .is_corrupt = log.is_corrupt,
                                         .is_diverged = log.is_diverged,
                                         .is_removed = log.is_removed,
                                         .lacks_state = log.lacks_state};
    }
    out->self = configuration_set_of(members, self);
    out->result = survivors_assess(members, survivors, out->self);
    /* If the last change was never committed, the others may have served with another quorum. */
    out->result.loses_nothing &= members->index == replog_status(member->replog).members->index;
}

bool member_has_working_leader(const struct member *member)
{
    struct raft_status status = replog_consensus(member->replog);
    if (status.leader == 0 || replog_current(member->replog)->applied_term == status.term) return status.leader != 0;

    /* Recovering members can elect a leader, but it commits nothing with them. */
    struct presences presences;
    presence_survey(member, member_now(member), &presences);
    return presences.intact == presences.sets[PRESENCE_CONNECTED] ||
           configuration_is_quorum(replog_members(member->replog),
                                   presences.intact | presences.sets[PRESENCE_CONNECTING]);
}

/* Returns true if the name identifies the member, and needs no quotes in a shell. */
static bool has_usable_name(const struct configuration *members, const struct configured_member *one)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (&members->items[i] != one && strcmp(members->items[i].node_id, one->node_id) == 0) return false;
    }
    return node_id_is_valid(bytes_of_string(one->node_id)) && strlen(one->node_id) <= COMMAND_NAME_BYTES_MAX;
}

void member_set_names(const struct configuration *members, member_set set, char out[static OBSTACLE_NAMES_BYTES])
{
    struct buffer names = {0};
    for (int uses_ids = 0; uses_ids <= 1 && (uses_ids == 0 || names.size >= OBSTACLE_NAMES_BYTES); uses_ids++) {
        buffer_clear(&names);
        for (uint32_t i = 0; i < members->count; i++) {
            const struct configured_member *one = &members->items[i];
            if (!(set >> i & 1)) continue;
            if (names.size > 0) buffer_append_byte(&names, ',');
            if (!uses_ids && has_usable_name(members, one)) {
                buffer_append_string(&names, one->node_id);
            } else {
                buffer_append_format(&names, "%016" PRIx64, one->id);
            }
        }
    }
    text_format(out, OBSTACLE_NAMES_BYTES, "%s", buffer_string(&names));
    buffer_free(&names);
}
