/*
 * handshake.h - what happens on a connection between two nodes before Raft's messages may pass.
 *
 * Every connection is TLS 1.3, which the network port provides (port/net.h). TLS alone says little about the other end,
 * since its certificate may be self-signed. So each end first proves its keys by signing the TLS exporter
 * (handshake_codec.h), and cluster/admission.h decides who that is. handshake_codec.h has the messages.
 *
 *     client (dials)                                       server (accepts)
 *        │ ── Authenticate: member key, secret, token ─────▶ │  admitted?
 *        │ ◀─ Authenticate: member key; secret, token if so ─│
 *        │ ◀─ Hello, or Reject ───────────────────────────── │
 *        │ ── Hello, or Reject ────────────────────────────▶ │
 *        │ ◀────────── Members, History, as they change ───▶ │  only from nodes that are in a cluster
 *        │ ◀────────── Addresses, Status, Raft ────────────▶ │
 *
 * Each end has a state for the connection:
 *
 *     CONNECTING ──TLS──▶ AUTHENTICATING ──Authenticate──▶ AWAITING_HELLO
 *                                                               │ Hello
 *                          ┌────────────────────────────────────┼──────────────────────────┐
 *                          ▼                                    ▼                          ▼
 *                       WAITING ──Members, History; added──▶ BOOTSTRAPPING ──both have──▶ COMPARING
 *                                                                             a log        │     ▲ Hello with a
 *     any state ──Reject, invalid or unexpected message, timeout──▶ CLOSED         History ▼     │ new incarnation
 *                                                                                        ESTABLISHED
 *
 * An end that sends a Reject stays in CLOSING for a moment, so that the peer can read it.
 *
 * From the first Hello on, the state is a function of what both ends have said (peers_handler.judge). It is computed
 * again, and admission is decided again, with each handshake message and each change of this node's configuration.
 *
 * Why this is safe:
 *
 *   - The only message that is read from an unauthenticated peer is one Authenticate, which has no field but proofs and
 *     the protocol version. Such a peer is told this node's public key, as a certificate would, and that it is rejected.
 *     A peer at an address that this node dials also gets the proofs of secret and token, which are of no use elsewhere.
 *   - A Hello counts only if the peer's credential supports the identity in it. Nothing else is read before that, except
 *     a Reject.
 *   - A node that has just started compares what its peers say before it uses any of it (cluster/startup_verification.h).
 *   - Raft's messages pass only when both ends have durably recorded each other's incarnation, and have compared their
 *     files with what the other end remembers (replog/recovery/stale_disk.h).
 *
 * A node that rejects an unknown key dials the listed addresses that it has no connection with, since it may find that
 * key at one of them. The peer can't choose these addresses, and the attempts are rate limited.
 *
 * If two processes claim to be the same member, the first one stays as long as it is connected, unless only the second
 * one has the pinned key, or only the second one is in a cluster.
 */
#ifndef CORACLE_REPLOG_PEERS_HANDSHAKE_H
#define CORACLE_REPLOG_PEERS_HANDSHAKE_H

#include "replog/peers/peer_identity.h"

/* The size limit of a frame from an unauthenticated peer, with headroom for later releases. */
#define HANDSHAKE_UNAUTHENTICATED_FRAME_BYTES_MAX 1024u

struct peer_connection;

/* Call it when the TLS handshake is done. */
void handshake_begin(struct peer_connection *connection);
void handshake_receive(struct peer_connection *connection, const struct peer_frame *frame);
/* Judges an authenticated peer again, and tells it what is new. */
void handshake_refresh(struct peer_connection *connection);
/* For an identified connection. */
void handshake_send_status(struct peer_connection *connection);

#endif
