/*
 * crypto.h - the ports for cryptography: Ed25519 signatures, JWT signatures and password hashing.
 */
#ifndef CORACLE_PORT_CRYPTO_H
#define CORACLE_PORT_CRYPTO_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/key.h"
#include "base/types.h"

/* Ed25519 signatures (RFC 8032), with which peers authenticate each other. Implementations: os/crypto/crypto.c (OpenSSL);
   test/sim/ports/sim_keys.c (simulated: fast, but not secure). */

struct keys {
    struct public_key (*public_of)(const struct private_key *key);
    void (*sign)(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES]);
    bool (*verify)(const struct public_key *key, struct bytes text,
                   const uint8_t signature[static KEY_SIGNATURE_BYTES]);
    /* Signs the claim; claim->issuer is ignored. The same arguments give the same bytes. */
    struct voucher (*vouch)(const struct key_pair *issuer, const struct voucher_claim *claim);
    /* Accepts any bytes. Returns false unless they are a voucher that out->issuer has signed. */
    bool (*verify_voucher)(const struct voucher *voucher, struct voucher_claim *out);
};

/* ---- JWT signatures ---- */

/*
 * Signs and verifies JWTs with keys from files, so that other services can verify or issue auth tokens. Implemented by
 * os/crypto/jwt_signature.c (OpenSSL). Without a signer, the cluster signs auth tokens with its replicated secret.
 *
 * A signature takes from microseconds to milliseconds, by algorithm and key, and anybody can send forged tokens. So both
 * operations add the CPU time that they measure to the caller's work (base/work.h).
 */

struct signer {
    const struct signer_operations *operations;
    const char *algorithm; /* a JWS "alg" value (RFC 7518 §3.1), such as "RS256" */
    time_ns token_ttl;
};

struct signer_operations {
    /* Appends the signature. Returns false if only a public key is configured. */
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
 * Password hashing is asynchronous, because a hash deliberately takes tens of milliseconds. Implementations:
 * os/crypto/bcrypt.c (bcrypt, on worker threads); test/sim/ports/sim_passwords.c (simulated).
 */

#define PASSWORD_HASH_BYTES 128u /* including the terminating NUL */

struct passwords {
    const struct passwords_operations *operations;
};

/* Called once per request, on the core thread (the one that runs the event loop). `hash` is the newly computed hash or,
   for a verification, the hash that was submitted. Errors: ERR_BAD_PASSWORD if the password doesn't match; ERR_INTERNAL
   if the hash format is unknown. `cpu_time` is what the request took on its thread. */
typedef void (*passwords_done)(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time);

/* Hashes the password if `hash` is empty, and otherwise verifies it against `hash`. The hash "*" matches no password,
   but verifying against it takes as long as computing a new hash. */
struct password_request {
    struct bytes password, hash; /* copied by `submit` */
    uint64_t origin;             /* Identifies the client's host. Hosts that send wrong passwords wait longer. */
    passwords_done done;
    void *user;
    uint64_t number;
};

struct passwords_operations {
    /* Queues the request. The queue has no limit, so cancel what nobody waits for. Returns ERR_INTERNAL, and never calls
       `done`, if the hash is too long. */
    enum error (*submit)(struct passwords *passwords, const struct password_request *request);
    /* Drops the request with this number without calling `done`. Returns false if it no longer waits. May be NULL. */
    bool (*cancel)(struct passwords *passwords, uint64_t number);
};

static inline enum error passwords_submit(struct passwords *passwords, const struct password_request *request)
{
    return passwords->operations->submit(passwords, request);
}
static inline bool passwords_cancel(struct passwords *passwords, uint64_t number)
{
    return passwords->operations->cancel != NULL && passwords->operations->cancel(passwords, number);
}

#endif
