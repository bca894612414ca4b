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
    HANDSHAKE_CONNECTING,
    HANDSHAKE_AUTHENTICATING,
    HANDSHAKE_AWAITING_HELLO,
    HANDSHAKE_WAITING,       /* the peer isn't a member yet, or this node doesn't know the members yet */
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
};

#endif
