/*
 * admission.h - decides which member a peer's keys and credentials make it. No other module judges credentials. Pure.
 *
 * An admitted peer may still be rejected: for its address (address_rule.h), for its cluster or settings
 * (membership_evaluate_peer), or for its name, its certificate, or as a second process (peers/handshake.c).
 *
 * A member's identity is its public key, which is pinned in the replicated configuration. The handshake
 * (peers/handshake.h) collects verified evidence about the other side of a connection. A peer whose key isn't pinned,
 * because it is new or has lost its disk, needs one of these credentials instead:
 *
 *      credential       admits                                                     under the policy
 *      voucher          a voter whose promotion this node has missed               any
 *      join token       the member it was issued for, until it expires             any
 *      cluster secret   any node                                                   CREDENTIALS
 *      certificate      the member named by its common name; or any node, if       any
 *                       only nodes are issued certificates
 *      address          a member that has no key yet (`etcdctl member add`)        any
 *      address          any listed member or pod                                   ADDRESSES
 *
 * "Address" means that this node dialed the listed address itself, and found the peer's key there. Join tokens are
 * verified in join_token.c. A node whose settings distrust addresses admits nobody by the last two rows. That isn't
 * replicated, so the operator can take it back.
 *
 * Whenever a key becomes a voter's, the leader signs a *voucher* for it, and stores that in the configuration. Nodes
 * send all their vouchers in the handshake. A voucher counts if it is newer than this node's configuration, and if its
 * issuer is a voter there, or has an earlier voucher that counts. So there is a chain for each voter that this node has
 * missed, and a majority can elect a leader without the members that this node knows. A key that this node knows to be
 * revoked gains nothing: its voucher is older than the configuration that revokes it.
 *
 * A fork (recovery/fork.h) signs with the same keys, so a voucher must also have this node's fork ID.
 *
 * No decision needs a leader, so admission can't deadlock: an admitted node's key is pinned as soon as there is a
 * leader. The policy and the cluster secret's public key are part of the configuration. Until the leader has replicated
 * a change (admission_next_policy), a node's own settings and applied state can only make the policy stricter.
 *
 * A node that has just started may have missed a policy change, or the use of a join token. While it is `stale`
 * (startup_verification.h), it accepts neither join tokens nor addresses.
 *
 * A node without a log has no replicated configuration, so it authenticates the cluster by its settings: by the cluster
 * secret, or by finding a member key from its join token at a configured address. If it has neither credential, it
 * trusts the configured addresses. A lone first member has none, and trusts the callers that list it instead.
 */
#ifndef CORACLE_REPLOG_JOIN_ADMISSION_H
#define CORACLE_REPLOG_JOIN_ADMISSION_H

#include "replog/core/membership_change.h"
#include "replog/join/join_token.h"
#include "replog/peers/peer_evidence.h"

/* This node's inputs to an admission decision. All pointers are borrowed. */
struct admission_rules {
    /* The latest configuration in the log, and the latest committed one. Without a log, both are the members from this
       node's settings, or those received from a peer. */
    const struct configuration *latest, *committed;
    /* The members that this node's settings list. If one of them has the same name as a cluster member, its address is
       also accepted as an address of that cluster member. */
    const struct configuration *settings;
    const struct configuration *expected_nodes; /* see member_config; may be NULL */
    struct public_key own_secret_key;           /* derived from this node's cluster secret; all zero if there is none */
    const struct key_id *join_token_members;    /* the member keys listed in this node's join token */
    uint32_t join_token_member_count;
    bool has_log;
    bool has_users;
    bool distrusts_addresses; /* see member_config */
    bool follows_callers;     /* this node has no log, and a cluster has called it (membership.h, 'Listening first') */
    bool stale;
    /* Admit only public keys that the configuration records; set during startup verification
       (startup_verification.h). */
    bool only_pinned_keys;
    uint64_t now_s; /* Unix time */
};

/* Decides whether the evidence proves that the peer is who it claims to be. If `claim` is NULL, decides whether the
   peer could be admitted under any identity. */
struct admission_decision admission_decide(const struct admission_rules *rules,
                                           const struct admission_evidence *evidence,
                                           const struct admission_claim *claim);

/* Returns true if the peer has what this node demands of a peer that it doesn't know: the cluster secret if there is one,
   and otherwise a certificate, or nothing as long as addresses are trusted. That admits nobody (lone_claim.h). */
bool admission_is_credible(const struct admission_rules *rules, const struct admission_evidence *evidence);

/* Returns true if the peer was admitted as a voter. Only such a peer's word on the membership counts. */
bool admission_is_voter(const struct admission_rules *rules, const struct admission_decision *decision);

/*
 * Returns true, and the change in `out`, if the configuration's admission policy or cluster secret is out of date. Call
 * it on a leader that has applied all entries from earlier terms. secret_keys[N] is the public key of the cluster
 * secret that the member rules->latest->items[N] holds, as verified in the handshake. `connected` is the set of members
 * whose element of secret_keys is known, including the leader.
 *
 * A cluster without a secret adopts the first one that any member has. The secret is replaced once no connected member
 * has it, and either a quorum shares a new one or all members are connected. It is removed only if all members are
 * connected. A rolling restart therefore rotates the secret exactly once, even if a minority of the members is down.
 */
bool admission_next_policy(const struct admission_rules *rules, const struct public_key secret_keys[static MEMBERS_MAX],
                           member_set connected, struct member_change *out);

#endif
