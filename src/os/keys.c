#include "os/keys.h"

#include <nettle/base16.h>
#include <nettle/eddsa.h>
#include <nettle/pbkdf2.h>
#include <stdio.h>
#include <uv.h>

#include "base/check.h"
#include "base/types.h"

#define KEY_OF_TEXT_ROUNDS 100000u

static struct public_key public_of(const struct private_key *key)
{
    struct public_key public;
    ed25519_sha512_public_key(public.bytes, key->bytes);
    return public;
}

static void sign(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    ed25519_sha512_sign(keys->public.bytes, keys->private.bytes, text.size, text.data, signature);
}

/* Anybody can sign for a point of small order, and Nettle accepts them. These are their y coordinates, without the sign
   of x. Nettle rejects coordinates that aren't reduced. */
static bool has_small_order(const struct public_key *key)
{
    static const char *const points[] = {
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0100000000000000000000000000000000000000000000000000000000000000",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
    };
    struct public_key y = *key;
    y.bytes[KEY_BYTES - 1] &= 0x7f;
    char hex[2 * KEY_BYTES];
    base16_encode_update(hex, KEY_BYTES, y.bytes);
    for (size_t i = 0; i < ARRAY_COUNT(points); i++) {
        if (memcmp(hex, points[i], sizeof hex) == 0) return true;
    }
    return false;
}

static bool verify(const struct public_key *key, struct bytes text, const uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    return !has_small_order(key) && ed25519_sha512_verify(key->bytes, text.size, text.data, signature) == 1;
}

const struct keys os_keys = {.public_of = public_of, .sign = sign, .verify = verify};

struct private_key os_key_of_text(struct bytes text)
{
    static const uint8_t salt[] = "coracle";
    struct private_key key;
    nettle_pbkdf2_hmac_sha256(text.size, text.data, KEY_OF_TEXT_ROUNDS, sizeof salt, salt, sizeof key.bytes, key.bytes);
    return key;
}

struct private_key os_key_make(void)
{
    struct private_key key;
    CHECK(uv_random(NULL, NULL, key.bytes, sizeof key.bytes, 0, NULL) == 0);
    return key;
}

void os_key_make_text(char text[static KEY_TEXT_BYTES])
{
    uint8_t random[KEY_TEXT_BYTES / 2];
    CHECK(uv_random(NULL, NULL, random, sizeof random, 0, NULL) == 0);
    for (size_t i = 0; i < sizeof random; i++) snprintf(text + 2 * i, 3, "%02x", random[i]);
}
