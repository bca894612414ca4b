/* Credentials in request headers, and JSON Web Tokens. */
#include "api/credentials.h"

#include "../unit.h"
#include "codec/base64.h"
#include "server/jwt.h"

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

static void expect_header(const char *header, enum credentials_kind kind, const char *rest)
{
    struct credentials credentials = credentials_of(text(header));
    assert_int_equal(credentials.kind, kind);
    if (kind != CREDENTIALS_NONE) assert_true(bytes_equal(credentials.text, text(rest)));
}

TEST(headers_name_a_scheme_or_none)
{
    expect_header("", CREDENTIALS_NONE, "");
    expect_header("Basic YW5uOng=", CREDENTIALS_PASSWORD, "YW5uOng=");
    expect_header("bAsIc YW5uOng=", CREDENTIALS_PASSWORD, "YW5uOng=");
    expect_header("Bearer 1.2.3", CREDENTIALS_TOKEN, "1.2.3");
    expect_header("1.2.3", CREDENTIALS_TOKEN, "1.2.3"); /* as etcd's clients send it */
    expect_header("Basic", CREDENTIALS_TOKEN, "Basic");
    expect_header("Digest username=ann", CREDENTIALS_TOKEN, "Digest username=ann");
}

TEST(a_name_ends_at_the_first_colon)
{
    struct bytes name, password;
    struct buffer out = {0};
    assert_true(credentials_decode(text("YW5uOmE6Yg=="), &out, &name, &password)); /* ann:a:b */
    assert_true(bytes_equal(name, text("ann")) && bytes_equal(password, text("a:b")));
    buffer_clear(&out);
    assert_true(credentials_decode(text("Og=="), &out, &name, &password));
    assert_true(name.size == 0 && password.size == 0);
    buffer_clear(&out);
    assert_false(credentials_decode(text("YW5u"), &out, &name, &password)); /* ann */
    buffer_clear(&out);
    assert_false(credentials_decode(text("***"), &out, &name, &password));
    buffer_clear(&out);
    assert_false(credentials_decode(text(""), &out, &name, &password));
    buffer_free(&out);
}

TEST(jwts_survive_a_round_trip)
{
    struct buffer token = {0};
    struct jwt jwt;
    jwt_write("RS256", text("ann \"the\" \xc3\xa4?"), 77, 1800000000, &token);
    size_t signed_bytes = token.size;
    jwt_write_signature(bytes_of("\xff\xfe\xfd", 3), &token);
    for (size_t i = 0; i < token.size; i++) assert_null(memchr("+/=", token.data[i], 3)); /* safe in a URL */
    assert_true(jwt_read(buffer_bytes(&token), "RS256", &jwt));
    assert_int_equal(jwt.signed_part.size, signed_bytes);
    assert_true(bytes_equal(buffer_bytes(&jwt.signature), bytes_of("\xff\xfe\xfd", 3)));
    assert_true(bytes_equal(buffer_bytes(&jwt.user), text("ann \"the\" \xc3\xa4?")));
    assert_int_equal(jwt.revision, 77);
    assert_int_equal(jwt.expires_s, 1800000000);
    jwt_free(&jwt);

    /* RFC 8725 §3.1: the key determines the algorithm, not the token. */
    assert_false(jwt_read(buffer_bytes(&token), "HS256", &jwt));
    jwt_free(&jwt);
    buffer_free(&token);
}

/* Reads a token that is made of a JSON header, JSON claims and any text as the signature. */
static bool is_read(const char *header, const char *claims, struct jwt *jwt)
{
    struct buffer token = {0};
    base64_encode(text(header), &token);
    buffer_append_byte(&token, '.');
    base64_encode(text(claims), &token);
    buffer_append_string(&token, ".YWJj");
    bool good = jwt_read(buffer_bytes(&token), "ES256", jwt);
    buffer_free(&token);
    return good;
}

TEST(jwts_of_other_issuers_are_read)
{
    struct jwt jwt;
    const char *header = "{\"typ\":\"JWT\",\"alg\":\"ES256\",\"kid\":\"7\"}";
    assert_true(is_read(header, "{\"iss\":{\"a\":[1]},\"username\":\"ann\",\"revision\":3}", &jwt));
    assert_true(jwt.revision == 3 && jwt.expires_s == UINT64_MAX);
    jwt_free(&jwt);
    assert_true(is_read(header, "{\"username\":\"ann\",\"revision\":3,\"nbf\":10.5,\"exp\":20.5}", &jwt));
    assert_true(jwt.not_before_s == 11 && jwt.expires_s == 20);
    jwt_free(&jwt);
}

TEST(an_incomplete_jwt_is_rejected)
{
    static const struct {
        const char *header, *claims;
    } bad[] = {
        {"{}", "{\"username\":\"ann\",\"revision\":3}"},
        {"{\"alg\":\"none\"}", "{\"username\":\"ann\",\"revision\":3}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\"}"},
        {"{\"alg\":\"ES256\"}", "{\"revision\":3}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":7,\"revision\":3}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":-3}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3} and more"},
        {"{\"alg\":\"ES256\"}", "[\"username\",\"ann\"]"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":\"20\"}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":null}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":[20]}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":{}}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":true}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":-1}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":1e400}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"nbf\":\"20\"}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"nbf\":null}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"nbf\":1e400}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"nbf\":18446744073709551615.5}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"exp\":1,\"exp\":2}"},
        {"{\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3,\"username\":\"root\"}"},
        {"{\"alg\":\"ES256\",\"crit\":[\"b64\"]}", "{\"username\":\"ann\",\"revision\":3}"},
        {"{\"alg\":\"none\",\"alg\":\"ES256\"}", "{\"username\":\"ann\",\"revision\":3}"},
        {"", ""},
    };
    struct jwt jwt;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(is_read(bad[i].header, bad[i].claims, &jwt));
        jwt_free(&jwt);
    }
    static const char *const texts[] = {"", ".", "..", "a.b", "a.b.c", "e30.e30", "e30.e30.e30.e30"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_false(jwt_read(text(texts[i]), "ES256", &jwt));
        jwt_free(&jwt);
    }
}
