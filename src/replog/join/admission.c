#include "replog/join/admission.h"

#include "base/check.h"

static struct admission_decision admitted(enum admission_credential credential, const struct configured_member *entry)
{
    return (struct admission_decision){.credential = credential, .member = entry != NULL ? entry->id : 0};
}

static bool is_proven_key(const struct public_key *proven, const struct public_key *wanted)
{
    return !public_key_is_none(wanted) && public_key_equal(proven, wanted);
}

/* Returns the public key of the cluster secret in effect: the one in the replicated configuration, or else the one in
   this node's settings. A node without a log always uses its settings. */
static const struct public_key *secret_in_effect(const struct admission_rules *rules)
{
    bool is_replicated = rules->has_log && !public_key_is_none(&rules->latest->secret_key);
    return is_replicated ? &rules->latest->secret_key : &rules->own_secret_key;
}

static enum admission_policy policy_in_effect(const struct admission_rules *rules)
{
    if (rules->has_users || !public_key_is_none(secret_in_effect(rules))) return ADMISSION_CREDENTIALS;
    if (!rules->has_log) return rules->join_token_member_count > 0 ? ADMISSION_CREDENTIALS : ADMISSION_ADDRESSES;
    return rules->latest->policy == ADMISSION_ADDRESSES ? ADMISSION_ADDRESSES : ADMISSION_CREDENTIALS;
}

/* Returns true if a peer that holds a credential for the member `entry` is allowed to use the identity in `claim`.
   Normally the two member IDs must be equal. A peer that isn't in a cluster yet is exempt, because it still has a
   random ID. The peer keeps that ID until it finds its entry in the configuration, or until it is added as the
   replacement of a member with the same name. */
static bool claim_fits(const struct admission_rules *rules, const struct configured_member *entry,
                       const struct admission_claim *claim)
{
    if (claim == NULL || claim->member == entry->id) return true;
    if (claim->is_in_cluster || configuration_find(rules->latest, claim->member) != NULL) return false;
    return !configured_member_has_started(entry) || strcmp(entry->node_id, claim->node_id) == 0;
}

/* Returns the member for which `key` is the public key in the configuration, provided that the peer may claim to be
   that member (claim_fits). Otherwise returns NULL. */
static const struct configured_member *find_member_by_key(const struct admission_rules *rules,
                                                          const struct public_key *key,
                                                          const struct admission_claim *claim)
{
    const struct configuration *both[] = {rules->latest, rules->committed};
    for (size_t i = 0; i < ARRAY_COUNT(both); i++) {
        for (uint32_t j = 0; j < both[i]->count; j++) {
            const struct configured_member *entry = &both[i]->items[j];
            /* entry->key is the member's own public key only once the member has started and registered its name. Until
               then, it is the public key of a join token. An expiry of 0 doesn't tell the two apart, because a join
               token that never expires also has 0. */
            bool is_pinned = entry->join_token_expiry_s == 0 && configured_member_has_started(entry);
            if (is_pinned && is_proven_key(key, &entry->key) && claim_fits(rules, entry, claim)) return entry;
        }
    }
    return NULL;
}

static const struct configured_member *find_member_by_common_name(const struct admission_rules *rules,
                                                                  const char *common_name,
                                                                  const struct admission_claim *claim)
{
    if (common_name[0] == 0 || (claim != NULL && strcmp(claim->node_id, common_name) != 0)) return NULL;
    for (uint32_t i = 0; i < rules->latest->count; i++) {
        const struct configured_member *entry = &rules->latest->items[i];
        if (strcmp(entry->node_id, common_name) == 0 && claim_fits(rules, entry, claim)) return entry;
    }
    return NULL;
}

static bool is_listed_in_token(const struct admission_rules *rules, const struct public_key *key)
{
    for (uint32_t i = 0; i < rules->join_token_member_count; i++) {
        if (key_id_matches(&rules->join_token_members[i], key)) return true;
    }
    return false;
}

/* ---- vouchers ---- */

static bool is_of_own_fork(const struct admission_rules *rules, const struct voucher_claim *voucher)
{
    return voucher->fork_id == rules->committed->fork_id || voucher->fork_id == rules->latest->fork_id;
}

/* Returns the voucher that makes `key` a voter's, if one counts and is from before the log index `before`. */
static const struct voucher_claim *find_voucher(const struct admission_rules *rules,
                                                const struct admission_evidence *evidence, const struct public_key *key,
                                                raft_index before)
{
    for (uint32_t i = 0; i < evidence->voucher_count && rules->has_log; i++) {
        const struct voucher_claim *voucher = &evidence->vouchers[i];
        raft_index index = voucher->index;
        if (!public_key_equal(&voucher->key, key) || index <= rules->committed->index || index >= before ||
            !is_of_own_fork(rules, voucher) || configuration_has_removed(rules->committed, voucher->member))
            continue;
        const struct configured_member *entry = find_member_by_key(rules, &voucher->issuer, NULL);
        struct admission_decision issuer = admitted(entry != NULL ? ADMITTED_BY_KEY : NOT_ADMITTED, entry);
        if (admission_is_voter(rules, &issuer) || find_voucher(rules, evidence, &voucher->issuer, index) != NULL)
            return voucher;
    }
    return NULL;
}

/* ---- addresses ---- */

static bool is_found_at(const struct admission_rules *rules, const struct admission_evidence *evidence,
                        const struct configured_member *entry)
{
    if (member_urls_find_common(&entry->peer_urls, &evidence->found_at) != NULL) return true;
    const struct configured_member *listed =
        configured_member_has_started(entry) ? configuration_find_name(rules->settings, entry->node_id) : NULL;
    return listed != NULL && member_urls_find_common(&listed->peer_urls, &evidence->found_at) != NULL;
}

/* Returns true if the member has no public key yet, and the first key found at its address is to be trusted (trust on
   first use). This applies under every admission policy. Exception: if there is a cluster secret, returns false for a
   member that was restored from a backup, which is recognized by having a name but no key. That member must prove that
   it knows the secret. */
static bool awaits_first_key(const struct admission_rules *rules, const struct configured_member *entry)
{
    if (!rules->has_log || !public_key_is_none(&entry->key)) return false;
    return !configured_member_has_started(entry) || public_key_is_none(secret_in_effect(rules));
}

static bool is_expected_node(const struct admission_rules *rules, const struct admission_evidence *evidence,
                             const struct admission_claim *claim)
{
    for (uint32_t i = 0; rules->expected_nodes != NULL && i < rules->expected_nodes->count; i++) {
        const struct configured_member *node = &rules->expected_nodes->items[i];
        if (member_urls_find_common(&node->peer_urls, &evidence->found_at) == NULL) continue;
        if (claim == NULL) return true;
        if (strcmp(node->node_id, claim->node_id) == 0 && configuration_find(rules->latest, claim->member) == NULL)
            return true;
    }
    return false;
}

static struct admission_decision decide_by_address(const struct admission_rules *rules,
                                                   const struct admission_evidence *evidence,
                                                   const struct admission_claim *claim)
{
    bool trusts_addresses = policy_in_effect(rules) == ADMISSION_ADDRESSES, is_at_listed_address = false;
    for (uint32_t i = 0; i < rules->latest->count; i++) {
        const struct configured_member *entry = &rules->latest->items[i];
        if (!is_found_at(rules, evidence, entry)) continue;
        is_at_listed_address = true;
        if ((trusts_addresses || awaits_first_key(rules, entry)) && claim_fits(rules, entry, claim))
            return admitted(ADMITTED_BY_ADDRESS, entry);
    }
    if (!trusts_addresses) return admitted(NOT_ADMITTED, NULL);

    /* Admit a peer that the configuration doesn't list in two more cases. First, the peer is at a listed member's
       address, and so might have replaced that member. Second, this node has no log yet, so it knows its peers only by
       address. In both cases, the peer must not claim to be a member that is listed at another address. */
    bool may_be_unknown_member =
        claim == NULL || (claim->is_in_cluster && configuration_find(rules->latest, claim->member) == NULL);
    bool is_caller = rules->follows_callers && evidence->lists_this_node;
    bool is_contact = !rules->has_log && (evidence->found_at.count > 0 || is_caller);
    bool is_listed =
        (may_be_unknown_member && (is_at_listed_address || is_contact)) || is_expected_node(rules, evidence, claim);
    return admitted(is_listed ? ADMITTED_BY_ADDRESS : NOT_ADMITTED, NULL);
}

/* ---- the decision ---- */

/* Returns the ID of the removed member that had this key, or 0. */
static member_id admission_find_removed(const struct configuration *committed, const struct public_key *key)
{
    for (uint32_t i = 0; i < committed->removed_count; i++) {
        if (key_id_matches(&committed->removed_keys[i], key)) return committed->removed[i];
    }
    return 0;
}

static struct admission_decision decide_by_credentials(const struct admission_rules *rules,
                                                       const struct admission_evidence *evidence,
                                                       const struct admission_claim *claim)
{
    const struct configured_member *entry = find_member_by_key(rules, &evidence->key, claim);
    if (entry != NULL) return admitted(ADMITTED_BY_KEY, entry);

    /* A fork has just started when its old members dial it. They must get their notice at the first attempt. */
    member_id removed = rules->has_log ? admission_find_removed(rules->committed, &evidence->key) : 0;
    if (rules->only_pinned_keys) {
        return (struct admission_decision){.member = removed,
                                           .error = removed != 0 ? ERR_REMOVED : ERR_PEER_UNAUTHENTICATED};
    }

    const struct voucher_claim *voucher = find_voucher(rules, evidence, &evidence->key, UINT64_MAX);
    if (voucher != NULL && (claim == NULL || (claim->is_in_cluster && claim->member == voucher->member)))
        return (struct admission_decision){.credential = ADMITTED_BY_VOUCHER, .member = voucher->member};

    struct join_token_check token =
        join_token_verify(&evidence->join_token_key, rules->latest, rules->committed, rules->now_s);
    if (token.member != NULL && !token.has_expired && !rules->stale && claim_fits(rules, token.member, claim))
        return admitted(ADMITTED_BY_JOIN_TOKEN, token.member);
    bool is_contact = !rules->has_log && evidence->found_at.count > 0;
    if (is_contact && is_listed_in_token(rules, &evidence->key)) return admitted(ADMITTED_BY_JOIN_TOKEN, NULL);

    if (is_proven_key(&evidence->secret_key, secret_in_effect(rules))) return admitted(ADMITTED_BY_SECRET, NULL);

    entry = find_member_by_common_name(rules, evidence->common_name, claim);
    if (entry != NULL || evidence->has_node_certificate) return admitted(ADMITTED_BY_CERTIFICATE, entry);

    if (removed != 0) return (struct admission_decision){.member = removed, .error = ERR_REMOVED};

    if (!rules->stale && !rules->distrusts_addresses && !token.has_expired) {
        struct admission_decision decision = decide_by_address(rules, evidence, claim);
        if (decision.credential != NOT_ADMITTED) return decision;
    }
    return (struct admission_decision){.error = token.has_expired ? ERR_JOIN_TOKEN_EXPIRED : ERR_PEER_UNAUTHENTICATED};
}

struct admission_decision admission_decide(const struct admission_rules *rules,
                                           const struct admission_evidence *evidence,
                                           const struct admission_claim *claim)
{
    struct admission_decision decision = decide_by_credentials(rules, evidence, claim);
    enum admission_credential credential = decision.credential;
    CHECK((credential == NOT_ADMITTED) == (decision.error != ERR_OK));
    if (rules->only_pinned_keys) CHECK(credential == NOT_ADMITTED || credential == ADMITTED_BY_KEY);
    if (rules->distrusts_addresses) CHECK(credential != ADMITTED_BY_ADDRESS);

    /* A node that may have missed a change of the policy, or the use of a join token, trusts neither. */
    if (rules->stale) CHECK(credential != ADMITTED_BY_ADDRESS);
    if (rules->stale && rules->has_log) CHECK(credential != ADMITTED_BY_JOIN_TOKEN);

    /* A node without a log knows no history. So it can't judge a voucher or a removal, and has no entry that awaits its
       first key. */
    if (!rules->has_log) {
        CHECK(credential != ADMITTED_BY_VOUCHER && decision.error != ERR_REMOVED);
        if (credential == ADMITTED_BY_ADDRESS) CHECK(policy_in_effect(rules) == ADMISSION_ADDRESSES);
    }
    return decision;
}

bool admission_is_credible(const struct admission_rules *rules, const struct admission_evidence *evidence)
{
    const struct public_key *secret = secret_in_effect(rules);
    if (!public_key_is_none(secret)) return is_proven_key(&evidence->secret_key, secret);
    if (evidence->common_name[0] != 0 || evidence->has_node_certificate) return true;
    return policy_in_effect(rules) == ADMISSION_ADDRESSES && !rules->distrusts_addresses;
}

bool admission_is_voter(const struct admission_rules *rules, const struct admission_decision *decision)
{
    if (decision->credential == ADMITTED_BY_VOUCHER) return true;
    return decision->credential == ADMITTED_BY_KEY && (configuration_is_voter(rules->latest, decision->member) ||
                                                       configuration_is_voter(rules->committed, decision->member));
}

bool admission_next_policy(const struct admission_rules *rules, const struct public_key secret_keys[static MEMBERS_MAX],
                           member_set connected, struct member_change *out)
{
    const struct configuration *members = rules->latest;
    bool has_secret = !public_key_is_none(&members->secret_key), is_in_use = false, all_are_known = true;
    struct public_key first = {{0}}, of_quorum = {{0}};
    for (uint32_t i = 0; i < members->count; i++) {
        all_are_known &= connected >> i & 1;
        if (!(connected >> i & 1) || public_key_is_none(&secret_keys[i])) continue;
        is_in_use |= public_key_equal(&secret_keys[i], &members->secret_key);
        if (public_key_is_none(&first)) first = secret_keys[i];

        member_set holders = 0;
        for (uint32_t j = 0; j < members->count; j++)
            holders |= (member_set)public_key_equal(&secret_keys[i], &secret_keys[j]) << j;
        if (configuration_is_quorum(members, holders & connected)) of_quorum = secret_keys[i];
    }

    *out = (struct member_change){.kind = MEMBERS_SET_POLICY, .secret_key = members->secret_key};
    if (!is_in_use && !public_key_is_none(&of_quorum)) {
        out->secret_key = of_quorum;
    } else if (!is_in_use && (all_are_known || !has_secret)) {
        out->secret_key = first;
    }
    bool needs_credentials =
        members->policy == ADMISSION_CREDENTIALS || rules->has_users || !public_key_is_none(&out->secret_key);
    out->policy = needs_credentials ? ADMISSION_CREDENTIALS : ADMISSION_ADDRESSES;

    /* A member that is only down may still have the secret, so it is dropped only if all have spoken. */
    if (has_secret && public_key_is_none(&out->secret_key)) CHECK(all_are_known && !is_in_use);
    return out->policy != members->policy || !public_key_equal(&out->secret_key, &members->secret_key);
}
