/*
 * peer_identity.h - the result of the handshake (handshake.h): who a peer is, and how far its connection has come.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_IDENTITY_H
#define CORACLE_REPLOG_PEERS_PEER_IDENTITY_H

#include "replog/cluster/admission.h"
#include "replog/peers/handshake_codec.h"

/* In the order of progress. */
enum handshake_state {
    HANDSHAKE_CLOSED,
    HANDSHAKE_CLOSING, /* the peer was rejected, and has some time to read why */
    HANDSHAKE_CONNECTING,
    HANDSHAKE_AUTHENTICATING,
    HANDSHAKE_AWAITING_HELLO,
    HANDSHAKE_WAITING,       /* the peer isn't a member yet, or this node doesn't know or trust the members yet */
    HANDSHAKE_BOOTSTRAPPING, /* the two belong together, but at least one has no log yet */
    HANDSHAKE_COMPARING,     /* each is yet to record the other's incarnation */
    HANDSHAKE_ESTABLISHED,
};

/* An authenticated peer, as the rest of the member sees it: a member, or a joiner with a credential. */
struct peer_identity {
    struct admission_decision admitted; /* by which credential, and for which member */
    struct public_key key;              /* its own */
    struct peer_hello hello;            /* the last one; all 0 before the first */
    bool has_history;                   /* one has come since that Hello */
    struct peer_history history;
    const struct configuration *members; /* the last one that it has sent; NULL if there is none */
    const struct admission_evidence
        *evidence; /* for deciding again under other rules (cluster/startup_verification.h) */
};

static inline struct admission_claim peer_claim_of(const struct peer_hello *hello)
{
    return (struct admission_claim){
        .member = hello->member, .node_id = hello->node_id, .is_in_cluster = hello->cluster_state == PEER_IN_CLUSTER};
}

/* The limit for guests: authenticated nodes that aren't in the list of members. */
#define PEERS_GUESTS_MAX 8u

/* What the last attempt to connect to a member's address found there. */
enum dial_result {
    DIAL_NOT_FINISHED,
    DIAL_FOUND_NOTHING,
    DIAL_FOUND_OTHER,  /* a node that wasn't admitted, or another member */
    DIAL_WAS_REJECTED, /* an admitted node that doesn't know this node's key, or whose slot others have taken */
    DIAL_FOUND_PEER,   /* an admitted node, whose connection has ended since */
};

/* All members and guests at one moment. It is valid until the next event of a connection. */
struct peer_survey {
    struct surveyed_peer {
        member_id id;
        const struct peer_identity *identity; /* NULL unless a connection is at HANDSHAKE_WAITING or beyond */
        enum dial_result last_dial;
    } items[MEMBERS_MAX + PEERS_GUESTS_MAX];
    uint32_t count;
};

#endif
