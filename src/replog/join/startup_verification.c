#include "replog/join/startup_verification.h"

void startup_verification_begin(struct startup_verification *verification, time_ns deadline)
{
    if (verification->phase == VERIFICATION_IDLE)
        *verification = (struct startup_verification){.phase = VERIFICATION_COLLECTING, .deadline = deadline};
}

bool startup_verification_applies(const struct startup_verification *verification, const struct peer_identity *peer,
                                  bool has_log)
{
    if (verification->phase == VERIFICATION_DONE) return false;
    return has_log || (peer->hello.cluster_state == PEER_IN_CLUSTER && peer->admitted.credential != ADMITTED_BY_SECRET);
}

/* Returns true if a member with the configuration `reported` would reject the peer. */
static bool would_reject_peer(const struct configuration *reported, const struct peer_identity *peer,
                              const struct admission_rules *own)
{
    if (own->has_log && reported->index <= own->committed->index) return false;
    struct admission_rules rules = *own;
    rules.latest = rules.committed = reported;
    rules.has_log = true;
    rules.stale = rules.only_pinned_keys = false;
    struct admission_claim claim = peer_claim_of(&peer->hello);
    return configuration_has_removed(reported, claim.member) ||
           admission_decide(&rules, peer->evidence, &claim).error != ERR_OK;
}

/* Returns true if `peer` would be rejected under a configuration that some other peer has reported. A single such
   report is enough. If a majority were required, two peers with revoked keys could outvote an up-to-date member. */
static bool is_disputed(const struct peer_survey *survey, const struct peer_identity *peer,
                        const struct admission_rules *rules)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct peer_identity *other = survey->items[i].identity;
        if (other != NULL && other != peer && other->members != NULL && would_reject_peer(other->members, peer, rules))
            return true;
    }
    return false;
}

/* Returns true if the peer at `position` has sent its configuration, and was found at an address that this node
   dialed. Each address counts only once: the result is false if an earlier element of `survey` was found at the same
   address. */
static bool reports_from_new_address(const struct peer_survey *survey, uint32_t position)
{
    const struct peer_identity *peer = survey->items[position].identity;
    if (peer == NULL || peer->members == NULL || peer->evidence->found_at.count == 0) return false;
    for (uint32_t i = 0; i < position; i++) {
        const struct peer_identity *other = survey->items[i].identity;
        if (other != NULL && member_urls_find_common(&other->evidence->found_at, &peer->evidence->found_at) != NULL)
            return false;
    }
    return true;
}

static bool is_mostly_rejected(const struct peer_survey *survey)
{
    uint32_t accepting = 0, rejecting = 0;
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct surveyed_peer *peer = &survey->items[i];
        accepting += reports_from_new_address(survey, i);
        rejecting += peer->identity == NULL && peer->last_dial == DIAL_WAS_REJECTED;
    }
    return rejecting > 0 && rejecting >= accepting;
}

bool startup_verification_blocks(const struct startup_verification *verification, const struct peer_survey *survey,
                                 const struct peer_identity *peer, const struct admission_rules *rules)
{
    return verification->phase != VERIFICATION_CHECKING || is_disputed(survey, peer, rules) ||
           (!rules->has_log && is_mostly_rejected(survey));
}

/* Returns true if the peer is connected, and has either sent its configuration or isn't in a cluster yet. */
static bool has_reported(const struct surveyed_peer *peer)
{
    return peer->identity != NULL &&
           (peer->identity->members != NULL || peer->identity->hello.cluster_state != PEER_IN_CLUSTER);
}

static bool is_report_pending(const struct surveyed_peer *peer)
{
    if (peer->identity != NULL) return !has_reported(peer);
    return peer->last_dial != DIAL_FOUND_NOTHING && peer->last_dial != DIAL_FOUND_OTHER;
}

bool startup_verification_advance(struct startup_verification *verification, const struct peer_survey *survey,
                                  const struct admission_rules *rules, time_ns now)
{
    bool awaits_any = false, has_dispute = false;
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct surveyed_peer *peer = &survey->items[i];
        awaits_any |= is_report_pending(peer);
        has_dispute |= peer->identity != NULL && is_disputed(survey, peer->identity, rules);
    }
    if (verification->phase == VERIFICATION_COLLECTING && (!awaits_any || now >= verification->deadline)) {
        verification->phase = VERIFICATION_CHECKING;
    } else if (verification->phase == VERIFICATION_CHECKING && rules->has_log && !has_dispute) {
        verification->phase = VERIFICATION_DONE;
    } else {
        return false;
    }
    return true;
}

bool startup_verification_has_queried_all(const struct startup_verification *verification,
                                          const struct peer_survey *survey, const struct configuration *members,
                                          member_id self)
{
    if (verification->phase == VERIFICATION_COLLECTING || verification->phase == VERIFICATION_CHECKING) return false;
    member_set queried = configuration_set_of(members, self);
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct surveyed_peer *peer = &survey->items[i];
        if (has_reported(peer) || (peer->identity == NULL && peer->last_dial == DIAL_FOUND_OTHER))
            queried |= configuration_set_of(members, peer->id);
    }
    return configuration_count_voters(members, queried) == configuration_count_voters(members, MEMBERS_ALL);
}
