/*
 * peer_proofs.h - proves possession of a private key to the other end of one TLS connection. Pure, apart from the port
 * for signatures.
 *
 * This is the construction of RFC 9261 §5.2.2 and RFC 8446 §4.4.3: an Ed25519 signature over
 *
 *     64 spaces
 *     a context string with the signer's role and the key's purpose, such as "Coracle peer, client, member key"
 *     a zero byte
 *     the connection's TLS exporter (RFC 9266)
 *
 * The exporter differs for each TLS connection, and neither end can choose it. So a proof can't be replayed, nor relayed
 * to another connection. The role keeps it from being reflected on the same one.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_PROOFS_H
#define CORACLE_REPLOG_PEERS_PEER_PROOFS_H

#include "port/keys.h"
#include "port/net.h"

enum proof_purpose { PROOF_OF_MEMBER_KEY, PROOF_OF_CLUSTER_SECRET, PROOF_OF_JOIN_TOKEN, PROOF_PURPOSE_COUNT };

struct proof {
    struct public_key key; /* none if there is no proof */
    uint8_t signature[KEY_SIGNATURE_BYTES];
};

/* What a proof is bound to. */
struct proof_binding {
    uint8_t exporter[NET_EXPORTER_BYTES];
    bool signer_is_client; /* the signer dialed */
};

struct proof proof_sign(const struct keys *keys, const struct key_pair *pair, enum proof_purpose purpose,
                        const struct proof_binding *binding);
/* Returns false if the signature is wrong, or if there is no proof. */
bool proof_verify(const struct keys *keys, const struct proof *proof, enum proof_purpose purpose,
                  const struct proof_binding *binding);

#endif
