/*
 * key.h - the Ed25519 key pair (RFC 8032) with which a node authenticates. port/crypto.h signs and verifies.
 */
#ifndef CORACLE_BASE_KEY_H
#define CORACLE_BASE_KEY_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define KEY_BYTES 32u
#define KEY_SIGNATURE_BYTES 64u

/* 32 secret random bytes. */
struct private_key {
    uint8_t bytes[KEY_BYTES];
};
/* All bytes are 0 if there is no key. */
struct public_key {
    uint8_t bytes[KEY_BYTES];
};

struct key_pair {
    struct private_key private;
    struct public_key public;
};

static inline bool public_key_equal(const struct public_key *a, const struct public_key *b)
{
    return memcmp(a->bytes, b->bytes, KEY_BYTES) == 0;
}

static inline bool public_key_is_none(const struct public_key *key)
{
    static const struct public_key none;
    return public_key_equal(key, &none);
}

/* What a voucher states: since the log entry `index`, `key` is the key of the voter `member`. */
struct voucher_claim {
    uint64_t member;
    uint64_t index;   /* below 2^52 */
    uint16_t fork_id; /* of the history that has this entry (replog/recovery/fork.h); below 2^12 */
    struct public_key key;
    struct public_key issuer; /* of the leader that appended that entry, and signed the voucher */
};

/* A signed voucher_claim: an X.509 certificate in DER. */
#define VOUCHER_BYTES_MAX 320u
struct voucher {
    uint16_t size;
    uint8_t der[VOUCHER_BYTES_MAX];
};

#define VOUCHERS_MAX 8u
struct vouchers {
    uint32_t count;
    struct voucher items[VOUCHERS_MAX];
};

/* A short identifier of a key pair: the first half of its public key. Finding another key pair with the same id is as
   hard as breaking Ed25519 (128 bits). An id whose bytes are all 0 means "no key". */
#define KEY_ID_BYTES 16u
struct key_id {
    uint8_t bytes[KEY_ID_BYTES];
};

static inline struct key_id key_id_of(const struct public_key *key)
{
    struct key_id id;
    memcpy(id.bytes, key->bytes, KEY_ID_BYTES);
    return id;
}

/* Returns true if `id` identifies `key`. An all-zero id matches no key. */
static inline bool key_id_matches(const struct key_id *id, const struct public_key *key)
{
    static const struct key_id none;
    return memcmp(id, &none, sizeof none) != 0 && memcmp(id->bytes, key->bytes, KEY_ID_BYTES) == 0;
}

#endif
