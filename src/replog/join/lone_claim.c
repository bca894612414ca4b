#include "replog/join/lone_claim.h"

bool lone_claim_is_made(const struct admission_rules *rules, const struct raft_state *state)
{
    return rules->has_log && configuration_is_sole_voter(rules->latest, state->member);
}

bool lone_claim_is_contradicted(const struct admission_rules *rules, const struct raft_state *state,
                                const struct peer_hello *hello)
{
    if (!lone_claim_is_made(rules, state) || peer_hello_cluster_id(hello) != state->cluster_id) return false;
    return hello->cluster.fork_id == rules->latest->fork_id && hello->cluster.members_index > rules->latest->index &&
           !configuration_has_removed(rules->committed, hello->member);
}

bool lone_claim_is_refuted_by_peer(const struct admission_rules *rules, const struct raft_state *state,
                                   const struct peer_identity *peer)
{
    /* An address is no proof, and a join token belongs to a node that has yet to become a member. */
    enum admission_credential credential = peer->admitted.credential;
    if (credential == ADMITTED_BY_ADDRESS || credential == ADMITTED_BY_JOIN_TOKEN) return false;
    return lone_claim_is_contradicted(rules, state, &peer->hello);
}

bool lone_claim_is_refuted_by_caller(const struct admission_rules *rules, const struct raft_state *state,
                                     const struct admission_evidence *evidence)
{
    bool never_grew = rules->latest->count == 1 && rules->latest->removed_count == 0;
    return lone_claim_is_made(rules, state) && state->began_empty && never_grew && evidence->names_this_node &&
           admission_is_credible(rules, evidence);
}
