/*
 * handshake.h - how two nodes authenticate each other and agree on their state, before any Raft message is exchanged.
 *
 * TERMS
 *
 *      member key     a node's Ed25519 key pair, which is its identity
 *      pinned key     a member key that is recorded in the replicated configuration
 *      credential     what admits a node whose key isn't pinned, such as a join token or the cluster secret
 *      proof          a signature over the connection's TLS exporter, which proves possession of a private key
 *      incarnation    one run of a member's process (configuration/incarnation.h)
 *
 * Every connection uses TLS 1.3, which the network port provides (port/net.h). TLS alone doesn't identify the peer,
 * whose certificate may be self-signed. So each side first sends proofs of its keys, and join/admission.h decides
 * which member that makes it.
 *
 * MESSAGES (handshake_codec.h)
 *
 *      client (dials)                                             server (accepts)
 *         │ ── Authenticate: member key and credentials ──────────▶ │  decides admission
 *         │ ◀─ Authenticate: member key; credentials if admitted ── │
 *         │ ◀─ Hello, or Reject ─────────────────────────────────── │
 *         │ ── Hello, or Reject ──────────────────────────────────▶ │
 *         │ ── Located: I have found you at your address ─────────▶ │  dials back
 *         │ ◀─ Located, or Reject ───────────────────────────────── │
 *         │ ◀─────────── Members, LastSeen, on every change ──────▶ │  only from nodes that are in a cluster
 *         │ ◀──────────── Status, Raft messages ──────────────────▶ │
 *
 * Hello claims an identity: member id, name, incarnation, and whether the sender is bootstrapping, joining or in a
 * cluster. Located says that the sender has found this very process at its address, so that it is no clone
 * (join/address_rule.h). Members carries the sender's committed configuration. LastSeen carries the sender's durable
 * record of the receiver, from which the receiver detects that its own disk was rolled back.
 *
 * STATES (peer_identity.h)
 *
 * Each side keeps its own state for the connection. peer_connection_set_state has the table of transitions.
 *
 *      CONNECTING ──TLS──▶ AUTHENTICATING ──Authenticate──▶ AWAITING_HELLO ──Hello──▶ LOCATING
 *                                                                                        │ found; Located
 *      ┌─ identified: any of these may follow any other ─────────────────────────────────▼───────────────┐
 *      │ WAITING ──Members, LastSeen──▶ BOOTSTRAPPING ──both have──▶ COMPARING ──LastSeen──▶ ESTABLISHED │
 *      │           or it is added                       a log            ▲──── new incarnation ───┘      │
 *      └─────────────────────────────────────────────────────────────────────────────────────────────────┘
 *
 *      any state ──Reject, invalid or unexpected message, timeout──▶ CLOSED
 *
 * A side that sends a Reject hands its stream to a new connection in the state CLOSING, so that the peer can read the
 * reason.
 *
 * The arrows in the box are only the usual order. There, the state is a function of what both sides have sent, which
 * member_evaluate_peer computes (host/member_peers.c). Both the state and the admission decision are recomputed after
 * each Hello, Members or LastSeen, and whenever this node's configuration changes. Revoking a key or a credential
 * therefore also closes the connections that relied on it.
 *
 * WHY THIS IS SAFE
 *
 * - A proof is bound to one TLS connection and one direction, so it can't be replayed, relayed or reflected
 *   (peer_proofs.h).
 * - The only message read from an unauthenticated peer is a single Authenticate, which holds nothing but proofs,
 *   vouchers, protocol versions and the hash of a name. Such a peer learns only this node's public key, as it would from
 *   a certificate, and that it was rejected. A peer at an address that this node dials also receives the vouchers, the
 *   hash of the name that is listed there, and the credential proofs, which are useless on any other connection.
 * - A Hello is accepted only if the peer's credential supports the identity that it claims. Until then, no message but
 *   Reject is processed.
 * - Until both sides have found each other, neither records or reveals anything but its Hello.
 * - A node that has just started cross-checks its peers before it acts on their messages
 *   (join/startup_verification.h).
 * - Raft messages pass only after both sides have persisted each other's incarnation, and have checked their disks
 *   against the other side's LastSeen. So no vote or acknowledgment is counted from a member whose disk is known to be
 *   stale.
 *
 * SPECIAL CASES
 *
 * A node that rejects an unknown key connects to the listed addresses that it has no connection with,
 * since finding the key at one of them may admit the peer. The peer can't choose these addresses, and the attempts are
 * rate limited.
 *
 * If two processes are found as the same member, for example at its old and its new address, the first one is kept for
 * as long as it is connected. The second one wins only if it alone has the pinned key, or it alone is in a cluster.
 *
 * test/unit/replog/node_scripts has transcripts; begin with bootstrap.txt.
 *
 * Sources: RFC 8446 (TLS 1.3), RFC 9266 (channel binding), RFC 9261 (exported authenticators).
 */
#ifndef CORACLE_REPLOG_PEERS_HANDSHAKE_H
#define CORACLE_REPLOG_PEERS_HANDSHAKE_H

#include "replog/peers/peer_identity.h"

/* The maximum frame size for an unauthenticated peer, with headroom for later releases. */
#define HANDSHAKE_UNAUTHENTICATED_FRAME_BYTES_MAX 4096u

struct peer_connection;

/* Call this when the TLS handshake is complete. */
void handshake_begin(struct peer_connection *connection);
void handshake_receive(struct peer_connection *connection, const struct peer_frame *frame);
/* Reevaluates an authenticated peer, and sends it whatever has changed on this side. */
void handshake_refresh(struct peer_connection *connection);
/* Call this periodically after the peer's Hello has arrived. Sends a Status message, which serves as a keep-alive. */
void handshake_tick(struct peer_connection *connection);
/* Closes a connection whose peer is silent, or wasn't found at its address in time. */
void handshake_give_up(struct peer_connection *connection);

#endif
