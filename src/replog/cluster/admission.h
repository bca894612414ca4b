/*
 * admission.h - decides who a peer is, and whether it may take part. This is the only place that does. Pure.
 *
 * A member's identity is its key, which is pinned in the replicated configuration. The handshake (peers/handshake.h)
 * collects evidence about the other end of a connection; everything in it has been verified. A peer whose key isn't
 * pinned, because it is new or lost its disk, needs one of these instead:
 *
 *     credential     admits                                                       policy
 *     join token     the member for which the token was made, until it expires    both
 *     secret         any node                                                     CREDENTIALS
 *     certificate    the member named by its common name; any node if only        both
 *                    nodes have certificates
 *     address        a member that has no key yet (`etcdctl member add`)          both
 *     address        any listed member or pod                                     ADDRESSES
 *
 * "Address" means that this node connected to the listed address itself, and found that key there.
 *
 * No decision needs a leader, so pinning can't deadlock: the key of an admitted node is pinned as soon as there is one.
 * The policy and the secret's public half are part of the configuration. A node's own settings and its applied state can
 * only make the policy stricter, until the leader has replicated that (admission_next_policy).
 *
 * A node that has just started may have missed a change of the policy, or the use of a token. While it is `stale`
 * (startup_verification.h), it accepts neither tokens nor addresses.
 *
 * A node without a log has no replicated configuration, and has to authenticate the cluster by its settings: by the
 * secret, or by finding one of its token's keys at an address that it was given. If it has neither, it trusts the addresses that it was given.
 */
#ifndef CORACLE_REPLOG_CLUSTER_ADMISSION_H
#define CORACLE_REPLOG_CLUSTER_ADMISSION_H

#include "replog/cluster/join_token.h"
#include "replog/cluster/membership_change.h"

/* What the other end of a connection has proven. Keys that it hasn't proven are none. */
struct admission_evidence {
    struct public_key key, secret_key, join_token_key;
    char common_name[NODE_ID_BYTES_MAX + 1]; /* of a certificate that the operator's CA issued; "" if there is none */
    bool has_node_certificate;               /* one that only nodes have */
    struct member_urls found_at;             /* this node has recently connected to these, and found `key` there */
};

/* Who the peer says it is. */
struct admission_claim {
    member_id member;
    const char *node_id;
    bool is_in_cluster; /* false while it bootstraps or joins */
};

/* What this node knows. All pointers are borrowed. */
struct admission_rules {
    /* The newest configuration in the log, and the newest committed one. Without a log, both are the members that this
       node was given or told. */
    const struct configuration *latest, *committed;
    const struct configuration *settings;       /* may list further addresses of members, by name */
    const struct configuration *expected_nodes; /* see member_config; may be NULL */
    struct public_key own_secret_key;           /* of the secret in this node's settings; may be none */
    const struct key_id *join_token_members;    /* from this node's join token */
    uint32_t join_token_member_count;
    bool has_log;
    bool has_users;
    bool stale;
    bool only_pinned_keys; /* while a restarted member asks the others what it has missed (startup_verification.h) */
    uint64_t now_s;        /* since 1970 */
};

enum admission_credential {
    NOT_ADMITTED,
    ADMITTED_BY_KEY,
    ADMITTED_BY_JOIN_TOKEN,
    ADMITTED_BY_SECRET,
    ADMITTED_BY_CERTIFICATE,
    ADMITTED_BY_ADDRESS,
};

struct admission_decision {
    enum admission_credential credential;
    /* The member that the credential belongs to, or that was removed. 0 if it belongs to no particular one. */
    member_id member;
    /* ERR_OK if the peer is admitted. Otherwise ERR_REMOVED, ERR_JOIN_TOKEN_EXPIRED or ERR_PEER_UNAUTHENTICATED. */
    enum error error;
};

/* Decides whether the evidence supports the claim. If `claim` is NULL, decides whether it supports any claim. */
struct admission_decision admission_decide(const struct admission_rules *rules,
                                           const struct admission_evidence *evidence,
                                           const struct admission_claim *claim);

/*
 * For a leader that has applied everything that was committed before its term. Returns true, and the change in `out`,
 * if the configuration's policy or secret is out of date. `secret_keys` has the secret that each member of
 * rules->latest has proven, by position, and `connected` says which of them are known, including the leader's own.
 *
 * A cluster without a secret takes the first one that a member has. It replaces its secret once no connected member has it
 * any more, and either a quorum has the same new one, or all members are connected. It drops the secret only in the second
 * case. So a rolling restart rotates it exactly once, also if a minority is lost.
 */
bool admission_next_policy(const struct admission_rules *rules, const struct public_key secret_keys[static MEMBERS_MAX],
                           member_set connected, struct member_change *out);

#endif
