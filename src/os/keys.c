#include "os/keys.h"

#include <nettle/eddsa.h>
#include <nettle/pbkdf2.h>
#include <stdio.h>
#include <uv.h>

#include "base/check.h"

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

static bool verify(const struct public_key *key, struct bytes text, const uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    return ed25519_sha512_verify(key->bytes, text.size, text.data, signature) == 1;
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
