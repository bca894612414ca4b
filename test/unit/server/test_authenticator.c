/* Identifying the caller by auth tokens, passwords and certificates, and when these expire. */
#include "server/authenticator.h"

#include "../api/fixture.h"
#include "../unit.h"
#include "base/crc32c.h"
#include "codec/base64.h"
#include "server/jwt.h"

#define TTL (300 * TIME_NS_PER_S)

static struct fixture fixture;
static struct authenticator *authenticator;
static time_ns now;
static struct buffer token;
static struct login login;
/* The last awaited request that authenticator_identify returned. */
static struct awaited_request awaited_request;

static time_ns on_now(struct loop *loop)
{
    (void)loop;
    return now;
}

static void on_entropy(struct loop *loop, void *data, size_t size)
{
    (void)loop;
    memset(data, 1, size);
}

static const struct loop_operations loop_operations = {.now = on_now, .wall_clock = on_now, .entropy = on_entropy};
static struct authenticator *issuer; /* another member's, so that a new token isn't in the cache */
static struct loop loop = {.operations = &loop_operations};

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

static struct users *users(void)
{
    return kv_users(fixture.kv);
}

static void change(enum users_change_kind kind, const char *name, const char *role, const char *secret)
{
    struct users_change change = {.kind = kind, .name = text(name), .role = text(role), .secret = text(secret)};
    assert_int_equal(users_change(users(), &change), ERR_OK);
}

static uint64_t number_of(const char *name)
{
    return users_find(users(), text(name))->id;
}

static int begin_with(struct signer *signer)
{
    fixture_open(&fixture);
    now = 1000 * TIME_NS_PER_S;
    change(USER_ADD, "root", "", "hash of root's");
    change(USER_ADD, "ann", "", "hash of ann's");
    change(ROLE_ADD, "root", "", "");
    change(USER_GRANT, "root", "root", "");
    change(USERS_ENABLE, "", "", "");
    change(USERS_SECRET, "", "", "the cluster's secret");
    authenticator = authenticator_new(&fixture.api, &loop, signer, TTL);
    issuer = authenticator_new(&fixture.api, &loop, signer, TTL);
    return 0;
}

static int begin(void **state)
{
    (void)state;
    return begin_with(NULL);
}

static int finish(void **state)
{
    (void)state;
    authenticator_free(authenticator);
    authenticator_free(issuer);
    fixture_close(&fixture);
    buffer_free(&token);
    return 0;
}

static struct caller identify_by_token(void)
{
    struct credentials credentials = {.kind = CREDENTIALS_TOKEN, .text = buffer_bytes(&token)};
    struct caller caller;
    awaited_request = (struct awaited_request){0};
    if (!authenticator_identify(authenticator, &credentials, NULL, NULL, &login, &caller, &awaited_request)) {
        assert_int_equal(awaited_request.wait, API_READ);
        struct kv_result result = {.error = ERR_OK};
        assert_true(
            authenticator_identify(authenticator, &credentials, NULL, &result, &login, &caller, &awaited_request));
    }
    return caller;
}

static void make_token(const char *name)
{
    buffer_clear(&token);
    assert_true(authenticator_issue_token(issuer, number_of(name), &token));
}

TEST_WITH(a_token_identifies_its_user, begin, finish)
{
    make_token("ann");
    assert_int_equal(identify_by_token().user, number_of("ann"));
    assert_int_equal(awaited_request.wait, 0); /* identified without an awaited request */
    for (size_t i = 0; i < token.size; i++) {
        uint8_t was = token.data[i];
        token.data[i] = was == '1' ? '2' : '1';
        assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
        token.data[i] = was;
    }
    token.size--;
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
}

/* Changes the nonce, but not the token's CRC. A CRC is linear, so among 33 changes,
   some cancel each other out. Gaussian elimination finds them. */
static void forge_token_with_same_crc(void)
{
    enum { CRC_BITS = 32, NONCE_DIGITS = 16, SIGNATURE_DIGITS = 32 };
    uint8_t *nonce = token.data + token.size - SIGNATURE_DIGITS - 1 - NONCE_DIGITS;
    uint32_t original = crc32c(0, token.data, token.size), differences[CRC_BITS] = {0};
    uint64_t causes[CRC_BITS], flips;

    /* The digits of this test's nonce are 0 and 1, so they remain digits if any of their three low bits flips. */
    for (unsigned flip = 0;; flip++) {
        nonce[flip / 3] ^= (uint8_t)(1u << flip % 3);
        uint32_t difference = crc32c(0, token.data, token.size) ^ original;
        nonce[flip / 3] ^= (uint8_t)(1u << flip % 3);

        flips = UINT64_C(1) << flip;
        while (difference != 0 && differences[__builtin_ctz(difference)] != 0) {
            flips ^= causes[__builtin_ctz(difference)];
            difference ^= differences[__builtin_ctz(difference)];
        }
        if (difference == 0) break;
        differences[__builtin_ctz(difference)] = difference;
        causes[__builtin_ctz(difference)] = flips;
    }

    for (unsigned flip = 0; flip <= CRC_BITS; flip++) nonce[flip / 3] ^= (uint8_t)((flips >> flip & 1) << flip % 3);
    assert_int_equal(crc32c(0, token.data, token.size), original);
}

TEST_WITH(without_the_secret_the_issuer_accepts_only_the_exact_token, begin, finish)
{
    assert_true(authenticator_issue_token(authenticator, number_of("ann"), &token));
    buffer_clear(&users()->secret);
    assert_int_equal(identify_by_token().user, number_of("ann"));
    assert_int_equal(identify_by_token().user, number_of("ann"));

    forge_token_with_same_crc();
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
}

TEST_WITH(an_unused_token_expires, begin, finish)
{
    make_token("ann");
    for (unsigned i = 0; i < 10; i++) {
        now += TTL - TIME_NS_PER_S;
        assert_int_equal(identify_by_token().user, number_of("ann"));
    }
    now += TTL + TIME_NS_PER_S;
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
}

/* One user has more tokens than the cache holds. */
TEST_WITH(many_tokens_evict_no_other_users_token, begin, finish)
{
    make_token("ann");
    struct buffer anns = token;
    token = (struct buffer){0};
    now += TTL / 2;
    for (unsigned i = 0; i < 240000; i++) {
        /* There is a new token each second. These come from a member whose clock is ahead. */
        now += i * TIME_NS_PER_S;
        make_token("root");
        now -= i * TIME_NS_PER_S;
        assert_int_equal(identify_by_token().user, number_of("root"));
        if (i > 0) continue;
        buffer_free(&token);
        token = anns;
        assert_int_equal(identify_by_token().user, number_of("ann"));
        token = (struct buffer){0};
    }
    buffer_free(&token);
    token = anns;
    now += TTL / 2 + TIME_NS_PER_S;
    assert_int_equal(identify_by_token().user, number_of("ann"));
}

TEST_WITH(a_token_is_invalid_after_its_user_changes, begin, finish)
{
    make_token("ann");
    change(USER_PASSWORD, "ann", "", "another hash");
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    make_token("ann");
    assert_int_equal(identify_by_token().user, number_of("ann"));
    change(USERS_DISABLE, "", "", "");
    assert_int_equal(identify_by_token().problem, ERR_OK); /* without authentication, any caller is accepted */
    assert_int_equal(awaited_request.wait, API_READ); /* after confirming that authentication is off cluster-wide */
    change(USERS_ENABLE, "", "", "");
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    assert_int_equal(awaited_request.wait, API_READ); /* this member may have missed the secret */
    make_token("ann");                                /* without a secret, anyone could sign this */
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    change(USERS_SECRET, "", "", "another secret");
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    make_token("ann");
    change(USER_DELETE, "ann", "", "");
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
}

TEST_WITH(a_token_from_the_future_needs_a_read_barrier, begin, finish)
{
    buffer_clear(&token);
    buffer_append_string(&token, "ffff.3e8.1.00000000000000000000000000000000");
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    assert_int_equal(awaited_request.wait, API_READ);
}

static uint64_t *connection_password;

/* Returns false if a hash must be computed. Also completes the preceding read barrier. */
static bool identify_by_password(const char *both, const struct kv_result *requested, struct caller *caller)
{
    struct buffer encoded = {0};
    base64_encode(text(both), &encoded);
    struct credentials credentials = {
        .kind = CREDENTIALS_PASSWORD, .text = buffer_bytes(&encoded), .connection_password = connection_password};
    bool known = authenticator_identify(authenticator, &credentials, NULL, requested, &login, caller, &awaited_request);
    if (!known && requested == NULL) {
        const struct kv_result confirmed = {.error = ERR_OK};
        assert_int_equal(awaited_request.wait, API_READ);
        known = authenticator_identify(authenticator, &credentials, NULL, &confirmed, &login, caller, &awaited_request);
    }
    buffer_free(&encoded);
    return known;
}

TEST_WITH(a_password_is_checked_once_in_a_while, begin, finish)
{
    const struct kv_result good = {.error = ERR_OK}, bad = {.error = ERR_BAD_PASSWORD};
    struct caller caller;
    assert_false(identify_by_password("ann:ann's", NULL, &caller));
    assert_int_equal(awaited_request.wait, API_CHECK_PASSWORD);
    assert_true(bytes_equal(awaited_request.check_password.password, text("ann's")));
    assert_true(bytes_equal(awaited_request.check_password.hash, text("hash of ann's")));
    assert_int_equal(caller.user, 0); /* not before the password is verified */
    assert_true(identify_by_password("ann:ann's", &good, &caller));
    assert_int_equal(caller.user, number_of("ann"));
    assert_true(identify_by_password("ann:ann's", NULL, &caller)); /* the password is cached */
    assert_int_equal(caller.user, number_of("ann"));

    assert_false(identify_by_password("ann:wrong", NULL, &caller));
    assert_true(identify_by_password("ann:wrong", &bad, &caller));
    assert_int_equal(caller.problem, ERR_BAD_PASSWORD);
    assert_false(identify_by_password("ann:wrong", NULL, &caller));

    now += TTL;
    assert_false(identify_by_password("ann:ann's", NULL, &caller));
    assert_true(identify_by_password("ann:ann's", &good, &caller));
    change(USER_PASSWORD, "ann", "", "another hash");
    assert_false(identify_by_password("ann:ann's", NULL, &caller));
}

static bool is_cached_for(uint64_t *connection, const char *both)
{
    struct caller caller;
    connection_password = connection;
    bool is_cached = identify_by_password(both, NULL, &caller);
    connection_password = NULL;
    return is_cached;
}

TEST_WITH(the_cache_tests_no_guesses, begin, finish)
{
    const struct kv_result good = {.error = ERR_OK};
    uint64_t honest = 0, proxy = 0, guesser = 0;
    struct caller caller;
    assert_false(identify_by_password("ann:ann's", NULL, &caller));
    assert_true(identify_by_password("ann:ann's", &good, &caller));
    assert_true(is_cached_for(&honest, "ann:ann's"));
    assert_true(is_cached_for(&proxy, "ann:ann's"));

    assert_false(is_cached_for(&guesser, "ann:first guess"));
    assert_true(awaited_request.check_password.is_counted);
    assert_int_equal(fixture.api.host->logins_failed, 1);
    assert_true(is_cached_for(&honest, "ann:ann's"));
    assert_false(is_cached_for(&guesser, "ann:ann's"));

    assert_false(is_cached_for(&proxy, "ann:second guess"));
    assert_false(awaited_request.check_password.is_counted);
    assert_false(is_cached_for(&proxy, "ann:ann's"));

    now += 10 * TIME_NS_PER_S;
    assert_true(is_cached_for(&proxy, "ann:ann's"));
}

TEST_WITH(an_unknown_name_takes_as_long, begin, finish)
{
    const struct kv_result bad = {.error = ERR_BAD_PASSWORD}, good = {.error = ERR_OK};
    struct caller caller;
    assert_false(identify_by_password("bob:bob's", NULL, &caller));
    assert_int_equal(awaited_request.wait, API_CHECK_PASSWORD);
    assert_true(awaited_request.check_password.hash.size > 0);
    assert_true(identify_by_password("bob:bob's", &bad, &caller));
    assert_int_equal(caller.problem, ERR_BAD_PASSWORD);
    /* The user has no password, so even a matching hash must not help. */
    assert_false(identify_by_password("bob:bob's", NULL, &caller));
    assert_true(identify_by_password("bob:bob's", &good, &caller));
    assert_int_equal(caller.problem, ERR_BAD_PASSWORD);
}

TEST_WITH(a_certificate_counts_without_credentials, begin, finish)
{
    struct credentials none = {.kind = CREDENTIALS_NONE};
    struct caller caller;
    assert_true(authenticator_identify(authenticator, &none, "ann", NULL, &login, &caller, &awaited_request));
    assert_int_equal(caller.user, number_of("ann"));
    assert_false(authenticator_identify(authenticator, &none, "bob", NULL, &login, &caller,
                                        &awaited_request)); /* the user may be new */
    assert_int_equal(awaited_request.wait, API_READ);
    assert_true(authenticator_identify(authenticator, &none, "bob", &(struct kv_result){.error = ERR_OK}, &login,
                                       &caller, &awaited_request));
    assert_int_equal(caller.problem, ERR_DENIED);
    assert_true(authenticator_identify(authenticator, &none, NULL, NULL, &login, &caller, &awaited_request));
    assert_true(caller.user == 0 && caller.problem == ERR_OK);
    make_token("root");
    struct credentials credentials = {.kind = CREDENTIALS_TOKEN, .text = buffer_bytes(&token)};
    assert_true(authenticator_identify(authenticator, &credentials, "ann", NULL, &login, &caller, &awaited_request));
    assert_int_equal(caller.user, number_of("root"));
}

/* A member that has just started knows no users until it has applied its log. */
TEST_WITH(credentials_are_rechecked_if_authentication_turns_out_to_be_on, begin, finish)
{
    struct credentials credentials = {.kind = CREDENTIALS_PASSWORD, .text = text("YW5uOmFubidz")};
    struct credentials none = {.kind = CREDENTIALS_NONE};
    struct caller with_password, with_certificate, anonymous;
    change(USERS_DISABLE, "", "", "");
    assert_true(
        authenticator_identify(authenticator, &credentials, NULL, NULL, &login, &with_password, &awaited_request));
    assert_true(authenticator_identify(authenticator, &none, "ann", NULL, &login, &with_certificate, &awaited_request));
    assert_true(authenticator_identify(authenticator, &none, NULL, NULL, &login, &anonymous, &awaited_request));
    assert_int_equal(permissions_identify(users(), &with_password), ERR_OK);
    change(USERS_ENABLE, "", "", "");
    assert_int_equal(permissions_identify(users(), &with_password), ERR_NOT_READY);
    assert_int_equal(permissions_identify(users(), &with_certificate), ERR_NOT_READY);
    assert_int_equal(permissions_identify(users(), &anonymous), ERR_ANONYMOUS);
}

/* ---- tokens signed with a key ---- */

/* The fake signature is the length of the text. If `forged` is true, no signature is valid. */
static bool forged;

static bool on_sign(struct signer *signer, struct bytes signed_text, struct buffer *signature)
{
    (void)signer;
    buffer_append_u64(signature, signed_text.size);
    return true;
}

static bool on_verify(struct signer *signer, struct bytes signed_text, struct bytes signature)
{
    (void)signer;
    return !forged && signature.size == 8 && get_u64(signature.data) == signed_text.size;
}

static const struct signer_operations signer_operations = {.sign = on_sign, .verify = on_verify};
static struct signer signer = {.operations = &signer_operations, .algorithm = "HS256", .token_ttl = TTL};

static int begin_with_signer(void **state)
{
    (void)state;
    forged = false;
    return begin_with(&signer);
}

TEST_WITH(a_signed_token_expires, begin_with_signer, finish)
{
    make_token("ann");
    assert_int_equal(identify_by_token().user, number_of("ann"));
    now += TTL - TIME_NS_PER_S;
    assert_int_equal(identify_by_token().user, number_of("ann"));
    now += TIME_NS_PER_S; /* even if the token was used */
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
    make_token("ann");
    forged = true;
    assert_int_equal(identify_by_token().problem, ERR_BAD_AUTH_TOKEN);
}

TEST_WITH(any_change_invalidates_a_signed_token_for_keys, begin_with_signer, finish)
{
    make_token("ann");
    assert_int_equal(identify_by_token().user, number_of("ann"));
    struct caller caller = identify_by_token();
    assert_int_equal(permissions_check_read(users(), &caller, text("a"), text("")), ERR_DENIED);
    change(ROLE_ADD, "staff", "", "");
    assert_int_equal(identify_by_token().problem, ERR_OK);
    assert_int_equal(permissions_identify(users(), &caller), ERR_OK);
    assert_int_equal(permissions_check_read(users(), &caller, text("a"), text("")), ERR_STALE_AUTH_TOKEN);
}

TEST_WITH(a_signed_token_must_name_a_user, begin_with_signer, finish)
{
    buffer_clear(&token);
    struct buffer signature = {0};
    jwt_write("HS256", text("bob"), users()->revision, 5000, &token);
    on_sign(&signer, buffer_bytes(&token), &signature);
    jwt_write_signature(buffer_bytes(&signature), &token);
    buffer_free(&signature);
    assert_int_equal(identify_by_token().problem, ERR_DENIED);
    change(USER_ADD, "bob", "", "hash");
    struct caller caller = identify_by_token();
    assert_int_equal(permissions_check_read(users(), &caller, text("a"), text("")), ERR_STALE_AUTH_TOKEN);
}
