/*
 * peer_evidence.h - what the handshake (handshake.h) passes to admission (join/admission.h), and what it gets back.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_EVIDENCE_H
#define CORACLE_REPLOG_PEERS_PEER_EVIDENCE_H

#include "replog/configuration/configuration.h"

/* What the handshake has verified about the peer. Each of the three public keys is set only if the peer has shown, with
   a signature, that it holds the matching private key. Otherwise that public key is all zero ("none"). */
struct admission_evidence {
    struct public_key key, secret_key, join_token_key;
    char common_name[NODE_ID_BYTES_MAX + 1]; /* from a certificate issued by the operator's CA; "" if none */
    bool has_node_certificate;               /* the peer's certificate is of a kind that is issued only to nodes */
    bool has_log;                            /* the peer's own word; it admits nothing */
    /* Also the peer's own word: it is a member with a log, and has dialed this node for a member that may be this one. */
    bool lists_this_node;
    bool names_this_node; /* likewise, and it has said this node's name, which a member that never started lacks */
    const struct member_url *remote; /* for messages: the connection's other end; borrowed, and may be NULL */
    /* Addresses that this node dialed recently, and at which the holder of `key` responded. */
    struct member_urls found_at;
    struct voucher_claim vouchers[VOUCHERS_MAX]; /* each has the signature of its issuer, whoever that is */
    uint32_t voucher_count;
};

static inline const char *admission_evidence_host(const struct admission_evidence *evidence)
{
    return evidence != NULL && evidence->remote != NULL ? evidence->remote->host : "unknown";
}

/* The identity that the peer claims in the Hello message of the handshake. */
struct admission_claim {
    member_id member;
    const char *node_id;
    bool is_in_cluster; /* false while the peer is bootstrapping or joining */
};

enum admission_credential {
    NOT_ADMITTED,
    ADMITTED_BY_KEY,
    ADMITTED_BY_JOIN_TOKEN,
    ADMITTED_BY_SECRET,
    ADMITTED_BY_CERTIFICATE,
    ADMITTED_BY_ADDRESS,
    ADMITTED_BY_VOUCHER,
};

struct admission_decision {
    enum admission_credential credential;
    /* The member that the peer's credential belongs to, or 0 if the credential isn't tied to one member. If `error` is
       ERR_REMOVED, this is the ID that the peer had before it was removed. */
    member_id member;
    /* ERR_OK if the peer is admitted. Otherwise ERR_REMOVED, ERR_JOIN_TOKEN_EXPIRED or ERR_PEER_UNAUTHENTICATED. */
    enum error error;
    /* Set by the host if vouchers could help, because this node has no leader. Verifying them for every
       unauthenticated peer would be a costly favor to a flood. */
    bool wants_vouchers;
};

#endif
