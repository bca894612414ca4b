/* Proofs of keys, with real signatures. */
#include <stdio.h>

#include "../unit.h"
#include "base/types.h"
#include "os/crypto/crypto.h"
#include "replog/peers/handshake_codec.h"

static const struct private_key own = {"the key of a node"}, other = {"the key of another node"};
static const struct proof_binding binding = {.exporter = {1, 2, 3}, .signer_is_client = true};

static struct proof prove(enum proof_purpose purpose)
{
    struct key_pair pair = {.private = own, .public = os_keys.public_of(&own)};
    return proof_sign(&os_keys, &pair, purpose, &binding);
}

static bool holds(const struct proof *proof, const struct proof_binding *where)
{
    return proof_verify(&os_keys, proof, PROOF_OF_MEMBER_KEY, where);
}

/* Other releases have to sign the same bytes. */
TEST(test_the_signed_content_is_as_documented)
{
    static const char context[] = "Coracle peer, client, cluster secret";
    uint8_t content[64 + sizeof context + NET_EXPORTER_BYTES];
    memset(content, ' ', 64);
    memcpy(content + 64, context, sizeof context);
    memcpy(content + 64 + sizeof context, binding.exporter, NET_EXPORTER_BYTES);
    struct public_key key = os_keys.public_of(&own);
    struct proof proof = prove(PROOF_OF_CLUSTER_SECRET);
    assert_true(public_key_equal(&proof.key, &key));
    assert_true(os_keys.verify(&key, bytes_of(content, sizeof content), proof.signature));
}

TEST(test_a_proof_is_for_one_connection_and_one_role)
{
    struct proof proof = prove(PROOF_OF_MEMBER_KEY);
    assert_true(holds(&proof, &binding));
    for (size_t i = 0; i < NET_EXPORTER_BYTES; i++) {
        struct proof_binding another = binding;
        another.exporter[i] ^= 1;
        assert_false(holds(&proof, &another));
    }
    struct proof_binding reflected = binding;
    reflected.signer_is_client = false;
    assert_false(holds(&proof, &reflected));
}

TEST(test_a_proof_is_for_one_purpose)
{
    for (enum proof_purpose made = 0; made < PROOF_PURPOSE_COUNT; made++) {
        struct proof proof = prove(made);
        for (enum proof_purpose used = 0; used < PROOF_PURPOSE_COUNT; used++)
            assert_int_equal(proof_verify(&os_keys, &proof, used, &binding), made == used);
    }
}

TEST(test_a_proof_is_for_one_key)
{
    struct proof proof = prove(PROOF_OF_MEMBER_KEY);
    proof.key = os_keys.public_of(&other);
    assert_false(holds(&proof, &binding));
    assert_false(holds(&(struct proof){0}, &binding));
}

/* S + L satisfies the same equation as S (RFC 8032 §8.4). */
TEST(test_a_signature_must_be_canonical)
{
    static const uint8_t order[32] = {0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58,       0xd6,
                                      0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, [31] = 0x10};
    struct proof proof = prove(PROOF_OF_MEMBER_KEY);
    for (unsigned i = 0, sum = 0; i < sizeof order; i++, sum >>= 8) {
        sum += proof.signature[32 + i] + order[i];
        proof.signature[32 + i] = (uint8_t)sum;
    }
    assert_false(holds(&proof, &binding));
}

/* Such a key has no private half: for one in at most eight messages, R = 1 and S = 0 is a correct signature. */
TEST(test_a_key_of_small_order_proves_nothing)
{
    static const char *const y_coordinates[] = {
        "0100000000000000000000000000000000000000000000000000000000000000", /* order 1 */
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f", /* order 2 */
        "0000000000000000000000000000000000000000000000000000000000000000", /* order 4 */
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05", /* order 8, as is the next */
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f", /* 0 and 1, not reduced */
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    };
    for (size_t i = 0; i < 2 * ARRAY_COUNT(y_coordinates); i++) {
        struct proof forged = {.signature = {1}};
        for (size_t j = 0; j < KEY_BYTES; j++)
            assert_int_equal(sscanf(y_coordinates[i / 2] + 2 * j, "%2hhx", &forged.key.bytes[j]), 1);
        if (i % 2 == 1) forged.key.bytes[KEY_BYTES - 1] |= 0x80; /* the sign of x */
        for (uint8_t attempt = 0; attempt < 64; attempt++) {
            if (holds(&forged, &(struct proof_binding){.exporter = {attempt}})) fail_msg("key %zu", i);
        }
    }
}
