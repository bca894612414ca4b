/*
 * crypto.h - the port to signatures with private keys (Ed25519, RFC 8032).
 *
 * Real: os/crypto.c (OpenSSL). Simulated: test/sim/ports/sim_keys.c, whose signatures cost nothing and prove nothing.
 */
#ifndef CORACLE_PORT_CRYPTO_H
#define CORACLE_PORT_CRYPTO_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/key.h"
#include "base/types.h"

struct keys {
    struct public_key (*public_of)(const struct private_key *key);
    void (*sign)(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES]);
    bool (*verify)(const struct public_key *key, struct bytes text,
                   const uint8_t signature[static KEY_SIGNATURE_BYTES]);
};

/* ---- JWT signatures ---- */

/*
 * jwt_signature.h - the port that signs tokens with a key from a file, so that other programs can check or make tokens.
 *
 * Real: os/jwt_signature.c (OpenSSL). Without a signer, the cluster signs tokens with its own secret (kv/users.h).
 */

struct signer {
    const struct signer_operations *operations;
    const char *algorithm; /* a name of RFC 7518 §3.1, such as "RS256" */
    time_ns token_ttl;
};

struct signer_operations {
    /* Appends the signature. Returns false if there is only a key for checking signatures. */
    bool (*sign)(struct signer *signer, struct bytes text, struct buffer *signature);
    bool (*verify)(struct signer *signer, struct bytes text, struct bytes signature);
};

static inline bool signer_sign(struct signer *signer, struct bytes text, struct buffer *signature)
{
    return signer->operations->sign(signer, text, signature);
}
static inline bool signer_verify(struct signer *signer, struct bytes text, struct bytes signature)
{
    return signer->operations->verify(signer, text, signature);
}

/* ---- password hashing ---- */

/*
 * bcrypt.h - the port to password hashing. A hash takes tens of milliseconds on purpose.
 *
 * Real: os/bcrypt.c (bcrypt, on threads of its own). Simulated: test/sim/ports/sim_passwords.c.
 */

#define PASSWORD_HASH_BYTES 128u /* with the terminating zero */

struct passwords {
    const struct passwords_operations *operations;
};

/* Called once for each question, on the core thread. `hash` is the new hash, or the one that was given.
   ERR_BAD_PASSWORD: the password doesn't match the hash. ERR_INTERNAL: the kind of hash is unknown. ERR_OVERLOADED: too
   many others had to be hashed first. */
typedef void (*passwords_done)(void *user, uint64_t number, enum error error, const char *hash);

/* Hashes the password if `hash` is empty, or else compares the password with `hash`. "*" is a hash that no password
   matches; comparing with it takes as long as making a new hash. */
struct password_request {
    struct bytes password, hash; /* copied */
    uint64_t origin;             /* the machine that asks; the more is hashed for it, the longer it waits */
    passwords_done done;
    void *user;
    uint64_t number;
};

struct passwords_operations {
    /* Returns ERR_OVERLOADED if too many questions are waiting. `done` isn't called then. */
    enum error (*submit)(struct passwords *passwords, const struct password_request *request);
};

static inline enum error passwords_submit(struct passwords *passwords, const struct password_request *request)
{
    return passwords->operations->submit(passwords, request);
}

#endif
