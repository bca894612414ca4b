#include "replog/join/startup_verification.h"

#include "base/check.h"
#include "base/mem.h"

struct voter_report {
    struct peer_hello hello;
    struct admission_evidence evidence;
    struct configuration members;
};

void startup_verification_begin(struct startup_verification *verification, time_ns deadline)
{
    if (verification->phase != VERIFICATION_IDLE) return;
    verification->phase = VERIFICATION_COLLECTING;
    timer_set(&verification->timeout, deadline);
}

void startup_verification_free(struct startup_verification *verification)
{
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        mem_free(verification->reports[i]);
        verification->reports[i] = NULL;
    }
}

bool startup_verification_applies(const struct startup_verification *verification, const struct peer_identity *peer,
                                  bool has_log)
{
    if (verification->phase == VERIFICATION_DONE) return false;
    return has_log || (peer->hello.cluster_state == PEER_IN_CLUSTER && peer->admitted.credential != ADMITTED_BY_SECRET);
}

/* Returns true if a member with the configuration `reported` would reject the peer that has sent this. */
static bool would_reject_peer(const struct configuration *reported, const struct peer_hello *hello,
                              const struct admission_evidence *evidence, const struct admission_rules *own)
{
    struct admission_rules rules = *own;
    rules.latest = rules.committed = reported;
    rules.has_log = true;
    rules.stale = rules.only_pinned_keys = false;
    struct admission_claim claim = peer_claim_of(hello);
    return configuration_has_removed(reported, claim.member) ||
           admission_decide(&rules, evidence, &claim).error != ERR_OK;
}

/* ---- a node with a log ---- */

/* Returns true if the report is newer than this node's configuration, in which its sender's key is still a voter's. */
static bool is_news(const struct voter_report *report, const struct admission_rules *rules)
{
    if (report == NULL || report->members.index <= rules->committed->index) return false;
    struct admission_decision sender = admission_decide(rules, &report->evidence, NULL);
    return admission_is_voter(rules, &sender);
}

void startup_verification_record(struct startup_verification *verification, const struct peer_identity *peer,
                                 const struct admission_rules *rules)
{
    if (!rules->has_log || peer->members == NULL || !admission_is_voter(rules, &peer->admitted)) return;
    struct voter_report **slot = NULL;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        struct voter_report **other = &verification->reports[i];
        bool is_same_voter = *other != NULL && (*other)->hello.member == peer->hello.member;
        if (is_same_voter || (slot == NULL && !is_news(*other, rules))) slot = other;
    }
    if (slot == NULL) return;
    if (*slot == NULL) *slot = mem_alloc(sizeof **slot);
    **slot = (struct voter_report){peer->hello, *peer->evidence, *peer->members};
}

/* Returns true if another voter's report rejects the peer. A single one is enough. No majority overrules it,
   because any number of this node's voters may have been removed since. */
static bool is_disputed_by_voter(const struct startup_verification *verification, const struct peer_hello *hello,
                                 const struct admission_evidence *evidence, const struct admission_rules *rules)
{
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        const struct voter_report *report = verification->reports[i];
        if (is_news(report, rules) && report->hello.member != hello->member &&
            would_reject_peer(&report->members, hello, evidence, rules))
            return true;
    }
    return false;
}

bool startup_verification_take_news(struct startup_verification *verification, const struct admission_rules *rules,
                                    struct configuration *out)
{
    for (uint32_t i = 0; i < MEMBERS_MAX && verification->phase == VERIFICATION_CHECKING; i++) {
        struct voter_report *report = verification->reports[i];
        if (!is_news(report, rules) || is_disputed_by_voter(verification, &report->hello, &report->evidence, rules))
            continue;
        CHECK(rules->has_log && report->members.index > rules->committed->index);
        *out = report->members;
        mem_free(report);
        verification->reports[i] = NULL;
        return true;
    }
    return false;
}

/* ---- a node without a log ---- */

/* Returns true if `peer` would be rejected under a configuration that some other connected peer has reported. Such a
   node can't tell which configuration is newer, so it must not keep the report of an outdated member. */
static bool is_disputed_by_peer(const struct peer_survey *survey, const struct peer_identity *peer,
                                const struct admission_rules *rules)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct peer_identity *other = survey->items[i].identity;
        if (other != NULL && other != peer && other->members != NULL &&
            would_reject_peer(other->members, &peer->hello, peer->evidence, rules))
            return true;
    }
    return false;
}

/* ---- the phases ---- */

bool startup_verification_blocks(const struct startup_verification *verification, const struct peer_survey *survey,
                                 const struct peer_identity *peer, const struct admission_rules *rules)
{
    CHECK(verification->phase != VERIFICATION_DONE);
    if (verification->phase != VERIFICATION_CHECKING) return true;
    if (rules->has_log) return is_disputed_by_voter(verification, &peer->hello, peer->evidence, rules);
    return is_disputed_by_peer(survey, peer, rules);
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
    bool awaits_any = false, has_news = false;
    for (uint32_t i = 0; i < survey->count; i++) awaits_any |= is_report_pending(&survey->items[i]);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) has_news |= is_news(verification->reports[i], rules);
    verification->disputed = verification->phase == VERIFICATION_CHECKING && has_news;

    if (verification->phase == VERIFICATION_COLLECTING &&
        (!awaits_any || timer_has_expired(verification->timeout, now))) {
        verification->phase = VERIFICATION_CHECKING;
    } else if (verification->phase == VERIFICATION_CHECKING && rules->has_log && !has_news) {
        verification->phase = VERIFICATION_DONE;
        startup_verification_free(verification);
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
        const struct configured_member *listed = configuration_find(members, peer->id);
        bool awaits_first_key = listed != NULL && public_key_is_none(&listed->key);
        if (has_reported(peer) || (awaits_first_key && peer->identity == NULL && peer->last_dial == DIAL_FOUND_OTHER))
            queried |= configuration_set_of(members, peer->id);
    }
    return configuration_count_voters(members, queried) == configuration_count_voters(members, MEMBERS_ALL);
}
