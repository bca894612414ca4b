#include "server/jwt.h"

#include <inttypes.h>

#include "base/work.h"
#include "codec/base64.h"
#include "codec/json.h"

/* Appends base64 with the URL-safe alphabet and without padding (RFC 7515 §2). */
static void append_base64url(struct bytes bytes, struct buffer *out)
{
    size_t begin = out->size;
    base64_encode(bytes, out);
    while (out->size > begin && out->data[out->size - 1] == '=') buffer_truncate(out, out->size - 1);
    for (size_t i = begin; i < out->size; i++) {
        if (out->data[i] == '+') out->data[i] = '-';
        if (out->data[i] == '/') out->data[i] = '_';
    }
}

void jwt_write(const char *algorithm, struct bytes user, uint64_t revision, uint64_t expires_s, struct buffer *out)
{
    struct buffer json = {0};
    json_append_format(&json, "{'alg':%s,'typ':'JWT'}", algorithm);
    append_base64url(buffer_bytes(&json), out);
    buffer_clear(&json);
    json_append_format(&json, "{'username':%.*s", JSON_BYTES(user));
    json_append_format(&json, ",'revision':%" PRIu64 ",'exp':%" PRIu64 "}", revision, expires_s);
    buffer_append_byte(out, '.');
    append_base64url(buffer_bytes(&json), out);
    buffer_free(&json);
}

void jwt_write_signature(struct bytes signature, struct buffer *out)
{
    buffer_append_byte(out, '.');
    append_base64url(signature, out);
}

/* ---- reading ---- */

/* Splits off the part before the next dot. Returns false if there is no dot. */
static bool next_part(struct bytes *rest, struct bytes *part)
{
    const uint8_t *dot = rest->size > 0 ? memchr(rest->data, '.', rest->size) : NULL;
    if (dot == NULL) return false;
    *part = bytes_of(rest->data, (size_t)(dot - rest->data));
    *rest = bytes_of(dot + 1, rest->size - part->size - 1);
    return true;
}

/* Returns the JSON object in a part of the token, or NULL. Duplicate names make it invalid (RFC 7519 §4). */
static const json_t *read_object(struct bytes part, struct arena *arena)
{
    struct buffer json = {0};
    const json_t *object = base64_decode_any(part, &json) ? json_parse(buffer_bytes(&json), arena, NULL) : NULL;
    buffer_free(&json);
    return json_is_object(object) ? object : NULL;
}

/* Returns false unless the value is a nonnegative integer. */
static bool read_count(const json_t *value, uint64_t *out)
{
    if (json_is_integer(value)) {
        *out = (uint64_t)json_integer_value(value);
        return json_integer_value(value) >= 0;
    }
    bool negative;
    const char *spelling = json_number_text(value);
    return spelling != NULL && json_integer_of_text(bytes_of_string(spelling), &negative, out) && !negative;
}

/* Reads an optional NumericDate (RFC 7519 §2). If the number has a fractional part, it is rounded down, and then
   `rounding_s` is added. */
static bool jwt_read_time(const json_t *value, uint64_t rounding_s, uint64_t *out_s)
{
    if (value == NULL || read_count(value, out_s)) return true;
    const char *spelling = json_number_text(value);
    if (spelling == NULL || strpbrk(spelling, "-eE") != NULL) return false;

    bool negative;
    struct bytes whole = bytes_of(spelling, strcspn(spelling, "."));
    return json_integer_of_text(whole, &negative, out_s) && !__builtin_add_overflow(*out_s, rounding_s, out_s);
}

static bool read_claims(const json_t *claims, struct jwt *out)
{
    const char *user = json_text(json_object_get(claims, "username"));
    if (user == NULL) return false;
    buffer_append_string(&out->user, user);
    return read_count(json_object_get(claims, "revision"), &out->revision) &&
           jwt_read_time(json_object_get(claims, "exp"), 0, &out->expires_s) &&
           jwt_read_time(json_object_get(claims, "nbf"), 1, &out->not_before_s);
}

bool jwt_read(struct bytes token, const char *algorithm, struct jwt *out)
{
    *out = (struct jwt){.expires_s = UINT64_MAX};
    struct bytes rest = token, header_part, claims_part;
    if (token.size > JWT_BYTES_MAX || !next_part(&rest, &header_part) || !next_part(&rest, &claims_part)) return false;
    work_add(token.size * WORK_JSON_BYTE);
    out->signed_part = bytes_of(token.data, header_part.size + 1 + claims_part.size);

    /* Reject a token with a "crit" header. It lists extensions that the verifier must understand (RFC 7515 §4.1.11),
       and Coracle supports none. */
    struct arena arena = {0};
    const json_t *header = read_object(header_part, &arena);
    bool good = strcmp(json_get_text(header, "alg"), algorithm) == 0 && json_object_get(header, "crit") == NULL &&
                read_claims(read_object(claims_part, &arena), out) && base64_decode_any(rest, &out->signature);
    arena_free(&arena);
    return good;
}

bool jwt_issue(struct signer *signer, struct bytes user, uint64_t revision, uint64_t now_s, struct buffer *out)
{
    struct buffer signature = {0};
    jwt_write(signer->algorithm, user, revision, now_s + (uint64_t)(signer->token_ttl / TIME_NS_PER_S), out);
    bool good = signer_sign(signer, buffer_bytes(out), &signature);
    if (good) jwt_write_signature(buffer_bytes(&signature), out);
    buffer_free(&signature);
    return good;
}

bool jwt_verify(struct signer *signer, struct bytes token, struct jwt *out)
{
    return jwt_read(token, signer->algorithm, out) &&
           signer_verify(signer, out->signed_part, buffer_bytes(&out->signature));
}

bool jwt_is_valid_at(uint64_t not_before_s, uint64_t expires_s, uint64_t now_s)
{
    return not_before_s <= now_s && now_s < expires_s;
}

void jwt_free(struct jwt *jwt)
{
    buffer_free(&jwt->signature);
    buffer_free(&jwt->user);
}
