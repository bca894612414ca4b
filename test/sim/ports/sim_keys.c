#include "test/sim/ports/sim_keys.h"

#include "base/random.h"

static struct public_key public_of(const struct private_key *key)
{
    struct public_key public;
    for (unsigned i = 0; i < KEY_BYTES; i++) public.bytes[i] = key->bytes[i] ^ 0x55;
    return public;
}

static void sign_as(const struct public_key *key, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    uint64_t hash = 0;
    for (unsigned i = 0; i < KEY_BYTES; i++) hash = random_mix(hash ^ key->bytes[i]);
    for (size_t i = 0; i < text.size; i++) hash = random_mix(hash ^ text.data[i]);
    for (unsigned i = 0; i < KEY_SIGNATURE_BYTES; i += sizeof hash) put_u64(signature + i, hash = random_mix(hash));
}

static void sign(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    sign_as(&keys->public, text, signature);
}

static bool verify(const struct public_key *key, struct bytes text, const uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    uint8_t expected[KEY_SIGNATURE_BYTES];
    sign_as(key, text, expected);
    return memcmp(expected, signature, KEY_SIGNATURE_BYTES) == 0;
}

/* A simulated voucher is this struct, followed by a signature. */
struct signed_claim {
    uint64_t member;
    uint64_t index : 52, fork_id : 12;
    struct public_key key, issuer;
};

static struct voucher vouch(const struct key_pair *issuer, const struct voucher_claim *claim)
{
    struct signed_claim text = {claim->member, claim->index % (UINT64_C(1) << 52), claim->fork_id % 4096u, claim->key,
                                issuer->public};
    struct voucher voucher = {.size = sizeof text + KEY_SIGNATURE_BYTES};
    memcpy(voucher.der, &text, sizeof text);
    sign(issuer, bytes_of(voucher.der, sizeof text), voucher.der + sizeof text);
    return voucher;
}

static bool verify_voucher(const struct voucher *voucher, struct voucher_claim *out)
{
    struct signed_claim text;
    memcpy(&text, voucher->der, sizeof text);
    *out = (struct voucher_claim){
        .member = text.member, .index = text.index, .fork_id = text.fork_id, .key = text.key, .issuer = text.issuer};
    return voucher->size == sizeof text + KEY_SIGNATURE_BYTES &&
           verify(&out->issuer, bytes_of(voucher->der, sizeof text), voucher->der + sizeof text);
}

const struct keys sim_keys = {
    .public_of = public_of, .sign = sign, .verify = verify, .vouch = vouch, .verify_voucher = verify_voucher};
