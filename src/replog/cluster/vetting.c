#include "replog/cluster/vetting.h"

void vetting_begin(struct vetting *vetting, time_ns deadline)
{
    if (vetting->phase == VETTING_IDLE) *vetting = (struct vetting){.phase = VETTING_COLLECTING, .deadline = deadline};
}

/* A node with a log admits by address only once it isn't stale, so for it only removals matter. */
static bool disowns(const struct configuration *reported, const struct peer_identity *peer, bool has_log)
{
    if (configuration_has_removed(reported, peer->hello.member)) return true;
    if (has_log || reported->policy != ADMISSION_CREDENTIALS) return false;
    const struct configured_member *entry = configuration_find(reported, peer->hello.member);
    return entry == NULL || !(public_key_is_none(&entry->key) || public_key_is(&entry->key, &peer->key));
}

static bool is_disowned(const struct peer_survey *survey, const struct peer_identity *peer, bool has_log)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct peer_identity *other = survey->items[i].identity;
        if (other != NULL && other != peer && other->members != NULL && disowns(other->members, peer, has_log))
            return true;
    }
    return false;
}

bool vetting_holds(const struct vetting *vetting, const struct peer_survey *survey, const struct peer_identity *peer,
                   bool has_log)
{
    if (vetting->phase == VETTING_DONE || peer->hello.standing != PEER_IN_CLUSTER) return false;
    if (!has_log && peer->admitted.credential != ADMITTED_BY_ADDRESS) return false;
    return vetting->phase != VETTING_CHECKING || is_disowned(survey, peer, has_log);
}

/* Returns true if the peer is connected, and has sent its configuration or has none. */
static bool has_reported(const struct surveyed_peer *peer)
{
    return peer->identity != NULL &&
           (peer->identity->members != NULL || peer->identity->hello.standing != PEER_IN_CLUSTER);
}

static bool is_awaited(const struct surveyed_peer *peer)
{
    if (peer->identity != NULL) return !has_reported(peer);
    return peer->last_dial == DIAL_NOT_FINISHED || peer->last_dial == DIAL_FOUND_PEER;
}

bool vetting_advance(struct vetting *vetting, const struct peer_survey *survey, bool has_log, time_ns now)
{
    bool awaits_any = false, has_dispute = false;
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct surveyed_peer *peer = &survey->items[i];
        awaits_any |= is_awaited(peer);
        has_dispute |= peer->identity != NULL && is_disowned(survey, peer->identity, has_log);
    }
    if (vetting->phase == VETTING_COLLECTING && (!awaits_any || now >= vetting->deadline)) {
        vetting->phase = VETTING_CHECKING;
    } else if (vetting->phase == VETTING_CHECKING && has_log && !has_dispute) {
        vetting->phase = VETTING_DONE;
    } else {
        return false;
    }
    return true;
}

bool vetting_has_asked_all(const struct vetting *vetting, const struct peer_survey *survey,
                           const struct configuration *members, member_id self)
{
    if (vetting->phase == VETTING_COLLECTING || vetting->phase == VETTING_CHECKING) return false;
    member_set asked = configuration_set_of(members, self);
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct surveyed_peer *peer = &survey->items[i];
        if (has_reported(peer) || (peer->identity == NULL && peer->last_dial == DIAL_FOUND_OTHER))
            asked |= configuration_set_of(members, peer->id);
    }
    return configuration_votes(members, asked) == configuration_votes(members, MEMBERS_ALL);
}
