/*
 * fuzz_credentials.c - reads any bytes as credentials: a header, a name with its password, a token.
 *
 * If a JSON Web Token is accepted and written again, the new one must have the same claims.
 */
#include "api/credentials.h"
#include "base/check.h"
#include "server/jwt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_header(struct bytes header)
{
    struct credentials credentials = credentials_of(header);
    if (credentials.kind != CREDENTIALS_PASSWORD) return;
    struct buffer out = {0};
    struct bytes name, password;
    if (credentials_decode(credentials.text, &out, &name, &password)) {
        CHECK(name.size + 1 + password.size == out.size && memchr(name.data, ':', name.size) == NULL);
    }
    buffer_free(&out);
}

static void read_token(struct bytes token)
{
    struct jwt jwt, again;
    struct buffer out = {0};
    if (jwt_read(token, "RS256", &jwt)) {
        CHECK(jwt.signed_part.size < token.size);
        jwt_write("RS256", buffer_bytes(&jwt.user), jwt.revision, jwt.expires_s, &out);
        jwt_write_signature(buffer_bytes(&jwt.signature), &out);
        /* Escapes may make the new token longer than the limit. */
        bool good = jwt_read(buffer_bytes(&out), "RS256", &again);
        CHECK(good || out.size > JWT_BYTES_MAX);
        CHECK(!good || (bytes_equal(buffer_bytes(&jwt.user), buffer_bytes(&again.user)) &&
                        bytes_equal(buffer_bytes(&jwt.signature), buffer_bytes(&again.signature)) &&
                        jwt.revision == again.revision && jwt.expires_s == again.expires_s));
        jwt_free(&again);
    }
    jwt_free(&jwt);
    buffer_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_header(bytes_of(data, size));
    read_token(bytes_of(data, size));
    return 0;
}
