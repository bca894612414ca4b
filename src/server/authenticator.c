#include "server/authenticator.h"

#include <inttypes.h>

#include "api/etcd/etcd.h"
#include "api/routes.h"
#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/digest.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/timer.h"
#include "base/work.h"
#include "server/jwt.h"

/* An auth token's signature is truncated to this many bytes, and written in hexadecimal. */
#define SIGNATURE_BYTES 16u
#define TOKEN_BYTES_MAX 128u
/* The credential cache is set-associative, with CACHE_WAYS slots per set. CACHE_ENTRIES is a power of two. */
#define CACHE_ENTRIES 65536u
#define CACHE_WAYS 4u
/* How long the cache isn't used after a wrong password. */
#define GUESS_PAUSE (10 * TIME_NS_PER_S)
/* flow.password after an accepted password was followed by another one, as on a proxy's connection. Digests are odd. */
#define SEVERAL_PASSWORDS 2u

/* Recently verified credentials. All zero if the slot is free. */
struct cached_credential {
    uint64_t cache_key; /* part of an HMAC of the credentials, so clients can't choose their slot */
    uint64_t user;
    time_ns used;
    /* For a JWT, its revision claim. For a built-in token, users.revision when its signature was last valid. */
    uint64_t revision;
    uint64_t not_before_s, expires_s; /* only for JWTs */
    /* The keyed_digest of a password, or of an entire built-in token that this member has issued. Otherwise 0. */
    uint64_t digest;
    struct timer guess_pause; /* only for passwords, whose cache_key stands for the user */
};

struct authenticator {
    const struct api *api;
    struct loop *loop;
    struct signer *signer; /* NULL if there is none */
    struct hmac *hmac;
    time_ns token_ttl;
    uint8_t digest_key[SHA256_BYTES]; /* random, and never replicated; zero until it is first needed */
    struct cached_credential *seen;   /* the cache, indexed by cache_key */
    struct buffer decoded;            /* the decoded user name and password of HTTP Basic */
};

struct authenticator *authenticator_new(const struct api *api, struct loop *loop, struct signer *signer,
                                        time_ns token_ttl)
{
    struct authenticator *authenticator = mem_alloc_zero(sizeof *authenticator);
    authenticator->api = api;
    authenticator->loop = loop;
    authenticator->signer = signer;
    authenticator->hmac = hmac_new();
    authenticator->token_ttl = token_ttl;
    return authenticator;
}

void authenticator_free(struct authenticator *authenticator)
{
    if (authenticator == NULL) return;
    hmac_free(authenticator->hmac);
    mem_free(authenticator->seen);
    buffer_free(&authenticator->decoded);
    mem_free(authenticator);
}

/* ---- signatures ---- */

/* Computes the HMAC of a text with the replicated secret that signs auth tokens. The input includes the cluster ID, so
   that no other cluster accepts them. Until the secret exists, the result is used only as a cache key. */
static void sign_with_token_secret(const struct authenticator *authenticator, const char *what, struct bytes text,
                                   uint8_t out[SIGNATURE_BYTES])
{
    const struct users *users = kv_users(authenticator->api->kv);
    uint64_t cluster = replog_settings(authenticator->api->replog)->cluster_id;

    struct bytes parts[] = {bytes_of(&cluster, sizeof cluster), bytes_of_string(what), text};
    uint8_t mac[SHA256_BYTES];
    hmac_compute(authenticator->hmac, buffer_bytes(&users->secret), parts, ARRAY_COUNT(parts), mac);
    memcpy(out, mac, SIGNATURE_BYTES);
}

static uint64_t cache_key_of(const uint8_t signature[SIGNATURE_BYTES])
{
    return get_u64(signature) | 1; /* never 0, because 0 denotes a free cache slot */
}

/* ---- credential cache ---- */

/* Returns an odd digest that only this process can compute. So a client can't search for a collision offline. */
static uint64_t keyed_digest(struct authenticator *authenticator, struct bytes credentials)
{
    struct bytes key = bytes_of(authenticator->digest_key, sizeof authenticator->digest_key);
    if (get_u64(key.data) == 0) loop_entropy(authenticator->loop, authenticator->digest_key, key.size);

    uint8_t mac[SHA256_BYTES];
    hmac_compute(authenticator->hmac, key, &credentials, 1, mac);
    return cache_key_of(mac);
}

/* Returns the CACHE_WAYS slots in which the entry for `cache_key` may be stored. */
static struct cached_credential *cache_set_of(struct authenticator *authenticator, uint64_t cache_key)
{
    if (authenticator->seen == NULL)
        authenticator->seen = mem_alloc_zero(CACHE_ENTRIES * sizeof authenticator->seen[0]);
    return &authenticator->seen[(cache_key >> 1) % (CACHE_ENTRIES / CACHE_WAYS) * CACHE_WAYS];
}

/* Returns NULL if the credentials aren't cached, or weren't used within the TTL. */
static struct cached_credential *auth_cache_find(struct authenticator *authenticator, uint64_t cache_key)
{
    struct cached_credential *set = cache_set_of(authenticator, cache_key);
    for (size_t i = 0; i < CACHE_WAYS; i++) {
        bool is_old = loop_now(authenticator->loop) - set[i].used >= authenticator->token_ttl;
        if (set[i].cache_key == cache_key) return is_old ? NULL : &set[i];
    }
    return NULL;
}

/* Returns how many slots of the set belong to this user. */
static unsigned count_user_slots(const struct cached_credential *set, uint64_t user)
{
    unsigned count = 0;
    for (size_t i = 0; i < CACHE_WAYS; i++) count += set[i].user == user;
    return count;
}

/* Caches the credentials. Reuses their slot if they are already cached, or else takes a free or expired slot. If the
   set is full, evicts the least recently used entry of the user who has the most entries in the set. The new entry is
   included in that count. */
static void auth_cache_insert(struct authenticator *authenticator, const struct cached_credential *new)
{
    struct cached_credential *set = cache_set_of(authenticator, new->cache_key), *victim = NULL;
    unsigned most = 0;
    for (size_t i = 0; i < CACHE_WAYS; i++) {
        bool is_free = set[i].cache_key == 0 || new->used - set[i].used >= authenticator->token_ttl;
        unsigned count = is_free ? CACHE_WAYS + 1 : count_user_slots(set, set[i].user) + (set[i].user == new->user);
        if (set[i].cache_key == new->cache_key) count = CACHE_WAYS + 2;
        if (count < most || (count == most && set[i].used >= victim->used)) continue;
        most = count;
        victim = &set[i];
    }
    *victim = *new;
}

/* ---- built-in auth tokens ---- */

static time_ns wall_clock_s(const struct authenticator *authenticator)
{
    return loop_wall_clock(authenticator->loop) / TIME_NS_PER_S;
}

static bool issue_jwt(struct authenticator *authenticator, uint64_t number, struct buffer *out)
{
    const struct users *users = kv_users(authenticator->api->kv);
    const struct user *user = users_find_id(users, number);
    uint64_t now_s = (uint64_t)wall_clock_s(authenticator);
    return jwt_issue(authenticator->signer, buffer_bytes(&user->name), users->revision, now_s, out);
}

/* `digest` is 0 unless this member has issued the token. */
static void cache_token(struct authenticator *authenticator, uint64_t cache_key, uint64_t user, uint64_t digest)
{
    struct cached_credential entry = {.cache_key = cache_key,
                                      .user = user,
                                      .used = loop_now(authenticator->loop),
                                      .revision = kv_users(authenticator->api->kv)->revision,
                                      .digest = digest};
    auth_cache_insert(authenticator, &entry);
}

/* A built-in token looks like "5.66a1b2c3.9f86d081884c7d65.0123456789abcdef0123456789abcdef": the user's number, the
   Unix time in seconds, a nonce, and the signature of these. */
bool authenticator_issue_token(struct authenticator *authenticator, uint64_t number, struct buffer *out)
{
    if (authenticator->signer != NULL) return issue_jwt(authenticator, number, out);
    size_t begin = out->size;
    uint64_t nonce; /* without it, whoever has a revoked secret could compute a token that is in the cache */
    loop_entropy(authenticator->loop, &nonce, sizeof nonce);
    buffer_append_format(out, "%" PRIx64 ".%" PRIx64 ".%016" PRIx64, number, (uint64_t)wall_clock_s(authenticator),
                         nonce);

    uint8_t signature[SIGNATURE_BYTES];
    sign_with_token_secret(authenticator, "token ", bytes_of(out->data + begin, out->size - begin), signature);
    char hex[HEX_TEXT_BYTES(SIGNATURE_BYTES)];
    hex_encode(bytes_of(signature, sizeof signature), hex);
    buffer_append_format(out, ".%s", hex);

    struct bytes token = bytes_of(out->data + begin, out->size - begin);
    cache_token(authenticator, cache_key_of(signature), number, keyed_digest(authenticator, token));
    return true;
}

/* Reads hexadecimal digits up to a dot. Returns false if there is no such number. */
static bool parse_token_number(struct reader *reader, uint64_t *out)
{
    const uint8_t *dot = reader_left(reader) > 0 ? memchr(reader->at, '.', reader_left(reader)) : NULL;
    if (dot == NULL) return false;
    struct bytes digits = bytes_of(reader->at, (size_t)(dot - reader->at));
    reader->at = dot + 1;
    return hex_decode_number(digits, out);
}

/* Returns true if `given` is the signature of the text, made with a secret that isn't revoked. */
static bool verify_token_signature(const struct authenticator *authenticator, struct bytes text,
                                   const uint8_t given[SIGNATURE_BYTES])
{
    const struct api *api = authenticator->api;
    if (!users_has_secret(kv_users(api->kv), replog_revocation_count(api->replog))) return false;

    uint8_t signature[SIGNATURE_BYTES];
    sign_with_token_secret(authenticator, "token ", text, signature);
    return hmac_equal(signature, given, SIGNATURE_BYTES);
}

static bool authenticate_token(struct authenticator *authenticator, struct bytes token, const struct kv_result *result,
                               struct caller *out, struct awaited_request *awaited_request)
{
    const struct users *users = kv_users(authenticator->api->kv);
    struct reader reader = reader_of(token);
    uint64_t number, made_s, nonce;
    out->problem = ERR_BAD_AUTH_TOKEN;
    if (token.size > TOKEN_BYTES_MAX || !parse_token_number(&reader, &number) || !parse_token_number(&reader, &made_s))
        return true;
    if (!parse_token_number(&reader, &nonce)) return true;
    uint8_t signature[SIGNATURE_BYTES];
    if (!hex_decode(bytes_of(reader.at, reader_left(&reader)), signature, sizeof signature)) return true;

    struct bytes text = bytes_of(token.data, token.size - reader_left(&reader) - 1);
    uint64_t cache_key = cache_key_of(signature);
    const struct cached_credential *seen = auth_cache_find(authenticator, cache_key);
    bool is_in_use = seen != NULL && seen->user == number;
    uint64_t issued_digest = is_in_use ? seen->digest : 0;

    /* After the secret was revoked, only the member that has issued the token can still recognize it. */
    bool is_genuine = verify_token_signature(authenticator, text, signature);
    if (!is_genuine && issued_digest != 0 && seen->revision == users->revision)
        is_genuine = issued_digest == keyed_digest(authenticator, token);

    /* The token might refer to a user, password or secret that the issuing member has applied, but this member hasn't
       yet. In that case, wait for a read barrier, and verify the token again. */
    if ((!is_genuine || number > users->revision) && result == NULL) {
        awaited_request->wait = API_READ;
        return false;
    }
    bool is_new = wall_clock_s(authenticator) <= (time_ns)made_s + authenticator->token_ttl / TIME_NS_PER_S;
    if (!is_genuine || !(is_new || is_in_use) || users_find_id(users, number) == NULL) return true;

    cache_token(authenticator, cache_key, number, issued_digest);
    *out = (struct caller){.user = number};
    return true;
}

/* ---- JSON Web Tokens ---- */

/* Gets a JWT's claims from the cache, or else from jwt_verify. Returns false if the token is invalid, expired or not
   valid yet. */
static bool verify_jwt_cached(struct authenticator *authenticator, struct bytes token, struct cached_credential *out)
{
    const struct users *users = kv_users(authenticator->api->kv);
    uint8_t signature[SIGNATURE_BYTES];
    work_add(token.size * WORK_JSON_BYTE); /* hashing costs about as much as parsing */
    sign_with_token_secret(authenticator, "jwt ", token, signature);
    uint64_t cache_key = cache_key_of(signature);
    struct cached_credential *seen = auth_cache_find(authenticator, cache_key);
    /* Verify the token if it isn't cached, or if the cached user ID no longer exists. The ID also disappears when the
       user's password changes, because the user then gets a new ID. */
    if (seen == NULL || users_find_id(users, seen->user) == NULL) {
        struct jwt jwt;
        bool good = jwt_verify(authenticator->signer, token, &jwt);
        const struct user *user = good ? users_find(users, buffer_bytes(&jwt.user)) : NULL;
        *out = (struct cached_credential){.cache_key = cache_key,
                                          .revision = jwt.revision,
                                          .not_before_s = jwt.not_before_s,
                                          .expires_s = jwt.expires_s};
        out->used = loop_now(authenticator->loop);
        if (user != NULL) out->user = user->id;
        jwt_free(&jwt);
        if (!good) return false;
        /* Don't cache a token whose user is unknown, because this node might apply the user's creation later. */
        if (out->user != 0) auth_cache_insert(authenticator, out);
    } else {
        seen->used = loop_now(authenticator->loop);
        *out = *seen;
    }
    return jwt_is_valid_at(out->not_before_s, out->expires_s, (uint64_t)wall_clock_s(authenticator));
}

static bool authenticate_jwt(struct authenticator *authenticator, struct bytes token, const struct kv_result *result,
                             struct caller *out, struct awaited_request *awaited_request)
{
    const struct users *users = kv_users(authenticator->api->kv);
    struct cached_credential claims;
    out->problem = ERR_BAD_AUTH_TOKEN;
    if (token.size > JWT_BYTES_MAX || !verify_jwt_cached(authenticator, token, &claims)) return true;
    if (claims.revision > users->revision && result == NULL) {
        awaited_request->wait = API_READ;
        return false;
    }
    *out = claims.user != 0 ? (struct caller){.user = claims.user} : (struct caller){.problem = ERR_DENIED};
    /* A user's ID is the auth revision at which it got its password. So an older token was issued for a previous
       password, or to a deleted user of the same name. */
    if (claims.revision < claims.user) *out = (struct caller){.problem = ERR_BAD_AUTH_TOKEN};
    out->token_revision = claims.revision;
    return true;
}

/* ---- passwords ---- */

/* Sets *user to the user whom the credentials name, or to NULL. Returns false if they are malformed. */
static bool decode_password(struct authenticator *authenticator, struct bytes text, const struct user **user,
                            struct bytes *password)
{
    struct bytes name;
    buffer_clear(&authenticator->decoded);
    if (!credentials_decode(text, &authenticator->decoded, &name, password)) return false;
    *user = users_find(kv_users(authenticator->api->kv), name);
    return true;
}

/* Returns true, and sets *out, if the client may not use this password. Call it before the cache is asked, since a local
   client may have put the password there. */
static bool reject_empty_password(struct authenticator *authenticator, const struct credentials *credentials,
                                  struct caller *out)
{
    const struct user *user;
    struct bytes password;
    if (!decode_password(authenticator, credentials->text, &user, &password)) return false;
    if (credentials_permit_password(password, credentials->is_remote)) return false;

    authenticator->api->host->logins_failed++;
    *out = (struct caller){.problem = ERR_EMPTY_PASSWORD};
    return true;
}

/* Prepares a request to verify the password against the named user's hash. Returns false if the credentials are
   malformed. */
static bool begin_password_check(struct authenticator *authenticator, struct bytes text, struct login *login,
                                 struct awaited_request *awaited_request)
{
    const struct user *user;
    struct bytes password;
    if (!decode_password(authenticator, text, &user, &password)) return false;
    login->claimed_user = user != NULL ? user->id : 0;
    awaited_request->wait = API_CHECK_PASSWORD;
    awaited_request->check_password.password = password;
    awaited_request->check_password.hash = user_password_hash(user);
    awaited_request->check_password.is_counted = login->is_counted;
    return true;
}

/* Returns the entry that the cache has if this is the user's password. */
static struct cached_credential password_entry_of(struct authenticator *authenticator, uint64_t user, struct bytes text)
{
    uint64_t digest = keyed_digest(authenticator, text);
    struct bytes key = bytes_of(authenticator->digest_key, sizeof authenticator->digest_key);
    return (struct cached_credential){
        .cache_key = bytes_hash(key, user) | 1, .user = user, .used = loop_now(authenticator->loop), .digest = digest};
}

static void cache_password(struct authenticator *authenticator, struct cached_credential entry, uint64_t *of_connection)
{
    const struct cached_credential *seen = auth_cache_find(authenticator, entry.cache_key);
    if (seen != NULL) entry.guess_pause = seen->guess_pause;
    auth_cache_insert(authenticator, &entry);
    if (of_connection != NULL && *of_connection == 0) *of_connection = entry.digest;
}

/* Returns the user's ID if the cache confirms the password, and otherwise 0. */
static uint64_t find_cached_password(struct authenticator *authenticator, const struct credentials *credentials,
                                     struct login *login)
{
    const struct user *user;
    struct bytes password;
    if (!decode_password(authenticator, credentials->text, &user, &password)) return 0;

    struct cached_credential entry = password_entry_of(authenticator, user != NULL ? user->id : 0, credentials->text);
    uint64_t *of_connection = credentials->connection_password;
    bool is_proven = of_connection != NULL && *of_connection == entry.digest;
    if (of_connection != NULL && *of_connection != 0 && !is_proven) *of_connection = SEVERAL_PASSWORDS;

    struct cached_credential *seen = auth_cache_find(authenticator, entry.cache_key);
    if (seen == NULL || seen->user != entry.user) return 0;
    if (!is_proven && timer_is_running(seen->guess_pause, entry.used)) return 0;
    if (seen->digest != entry.digest) {
        timer_set(&seen->guess_pause, entry.used + GUESS_PAUSE);
        authenticator->api->host->logins_failed++;
        login->is_counted = true;
        return 0;
    }
    cache_password(authenticator, entry, of_connection);
    return entry.user;
}

/* Authenticates in two steps: a read barrier brings this node's copy of the users up to date, and then the password is
   hashed. The function is called again after each step that has succeeded. */
static bool authenticate_password(struct authenticator *authenticator, const struct credentials *credentials,
                                  struct login *login, struct caller *out, struct awaited_request *awaited_request)
{
    *out = (struct caller){.problem = ERR_BAD_PASSWORD};
    if (login->step == LOGIN_BEGINS) {
        if (reject_empty_password(authenticator, credentials, out)) return true;
        uint64_t user = find_cached_password(authenticator, credentials, login);
        if (user != 0) {
            *out = (struct caller){.user = user};
            return true;
        }
        login->step = LOGIN_AWAITS_BARRIER;
        awaited_request->wait = API_READ;
        return false;
    }

    if (login->step == LOGIN_AWAITS_BARRIER) {
        login->step = LOGIN_AWAITS_HASH;
        return !begin_password_check(authenticator, credentials->text, login, awaited_request);
    }

    /* The ID is gone if the user was deleted during the hash, or got another password. */
    CHECK(login->step == LOGIN_AWAITS_HASH);
    uint64_t user = login->claimed_user;
    if (user == 0 || users_find_id(kv_users(authenticator->api->kv), user) == NULL) return true;
    cache_password(authenticator, password_entry_of(authenticator, user, credentials->text),
                   credentials->connection_password);
    *out = (struct caller){.user = user};
    return true;
}

/* Checks the password of a status request without a read barrier, which is impossible while there is no leader. This
   node's copy of the passwords might be stale. So a match isn't cached, and a mismatch is reported as ERR_NO_LEADER. */
static bool authenticate_password_locally(struct authenticator *authenticator, const struct credentials *credentials,
                                          const struct kv_result *result, struct login *login, struct caller *out,
                                          struct awaited_request *awaited_request)
{
    uint64_t user;
    if (result == NULL) {
        if (reject_empty_password(authenticator, credentials, out)) return true;
        *login = (struct login){.step = LOGIN_AWAITS_LOCAL_HASH};
        user = find_cached_password(authenticator, credentials, login);
    } else {
        user = result->error == ERR_OK ? login->claimed_user : 0;
    }

    *out = user != 0 ? (struct caller){.user = user} : (struct caller){.problem = ERR_NO_LEADER};
    if (user != 0 || result != NULL) return true;
    return !begin_password_check(authenticator, credentials->text, login, awaited_request);
}

/* ---- all credentials ---- */

static bool authenticate_common_name(const struct users *users, const char *name, const struct kv_result *result,
                                     struct caller *out, struct awaited_request *awaited_request)
{
    const struct user *user = users_find(users, bytes_of_string(name));
    if (user == NULL && result == NULL) { /* this node might not have applied the user's creation yet */
        awaited_request->wait = API_READ;
        return false;
    }
    *out = user != NULL ? (struct caller){.user = user->id} : (struct caller){.problem = ERR_DENIED};
    out->common_name = name;
    return true;
}

const struct kv_result *authenticator_check_deadline(const struct kv_result *result, time_ns took, time_ns limit)
{
    static const struct kv_result too_late = {.error = ERR_OVERLOADED};
    return took < limit ? result : &too_late;
}

bool authenticator_identify(struct authenticator *authenticator, const struct credentials *credentials,
                            const char *common_name, const struct kv_result *result, struct login *login,
                            struct caller *out, struct awaited_request *awaited_request)
{
    if (result == NULL) *out = (struct caller){.user = 0};
    const struct kv *kv = authenticator->api->kv;
    if (kv == NULL || !kv_users(kv)->enabled) {
        *out = (struct caller){.unchecked = credentials->kind != CREDENTIALS_NONE || common_name != NULL};
        /* The request has an auth token, although authentication is off on this node. Tokens are issued only while it
           is on, so this node might not have applied `auth enable` yet. Wait for a read barrier, and check again. */
        bool is_behind = kv != NULL && result == NULL && credentials->kind == CREDENTIALS_TOKEN;
        if (is_behind) awaited_request->wait = API_READ;
        return !is_behind;
    }
    if (result != NULL && result->error != ERR_OK) {
        *out = (struct caller){.problem = result->error};
        return true;
    }
    switch (credentials->kind) {
    case CREDENTIALS_TOKEN:
        if (authenticator->signer != NULL)
            return authenticate_jwt(authenticator, credentials->text, result, out, awaited_request);
        return authenticate_token(authenticator, credentials->text, result, out, awaited_request);
    case CREDENTIALS_PASSWORD:
        if (result == NULL) *login = (struct login){.step = LOGIN_BEGINS};
        return authenticate_password(authenticator, credentials, login, out, awaited_request);
    case CREDENTIALS_NONE:
        break;
    }
    return common_name == NULL || authenticate_common_name(kv_users(kv), common_name, result, out, awaited_request);
}

static bool is_status_without_quorum(const struct api *api, const struct http1_request *request)
{
    if (api->kv == NULL || !kv_users(api->kv)->enabled) return false;
    return replog_current(api->replog)->leader == 0 && api_is_status(request);
}

bool authenticator_identify_http(struct authenticator *authenticator, const struct http1_request *request,
                                 const char *common_name, bool is_remote, struct flow *flow,
                                 const struct kv_result *result, struct login *login, struct caller *out,
                                 struct awaited_request *awaited_request)
{
    if (api_is_check(request->path) && !api_wants_prefix_metrics(request)) {
        *out = (struct caller){.user = 0};
        return true;
    }

    const struct api *api = authenticator->api;
    enum error rejection = api->caught_up ? ERR_OK : api_check_state(api, api_needs_of(request));
    if (rejection != ERR_OK) { /* skip authentication: api_begin will reject the request anyway */
        *out = (struct caller){.problem = rejection};
        return true;
    }

    struct credentials credentials = credentials_of(http1_request_header(request, "authorization"));
    credentials.connection_password = &flow->password;
    credentials.is_remote = is_remote;
    if (credentials.kind == CREDENTIALS_PASSWORD &&
        (result == NULL ? is_status_without_quorum(api, request) : login->step == LOGIN_AWAITS_LOCAL_HASH)) {
        return authenticate_password_locally(authenticator, &credentials, result, login, out, awaited_request);
    }
    /* Ignore the client certificate for the JSON gateway, as etcd does. There, the gateway is a proxy that connects
       with its own certificate. */
    if (etcd_is_json_path(request->path)) common_name = NULL;
    return authenticator_identify(authenticator, &credentials, common_name, result, login, out, awaited_request);
}

void authenticator_set_owner(const struct authenticator *authenticator, const struct caller *caller, struct flow *flow)
{
    const struct kv *kv = authenticator->api->kv;
    uint64_t owner = caller_owner(caller);
    if (flow->owner == owner || kv == NULL) return;
    if (permissions_identify(kv_users(kv), caller) == ERR_OK) flow->owner = owner;
}
