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

/* A simulated voucher is the claim's struct, followed by a signature. */
static struct voucher vouch(const struct key_pair *issuer, const struct voucher_claim *claim)
{
    struct voucher voucher = {.size = sizeof *claim + KEY_SIGNATURE_BYTES};
    struct voucher_claim signed_claim = *claim;
    signed_claim.issuer = issuer->public;
    memcpy(voucher.der, &signed_claim, sizeof signed_claim);
    sign(issuer, bytes_of(voucher.der, sizeof signed_claim), voucher.der + sizeof signed_claim);
    return voucher;
}

static bool verify_voucher(const struct voucher *voucher, struct voucher_claim *out)
{
    memcpy(out, voucher->der, sizeof *out);
    return voucher->size == sizeof *out + KEY_SIGNATURE_BYTES &&
           verify(&out->issuer, bytes_of(voucher->der, sizeof *out), voucher->der + sizeof *out);
}

const struct keys sim_keys = {
    .public_of = public_of, .sign = sign, .verify = verify, .vouch = vouch, .verify_voucher = verify_voucher};
