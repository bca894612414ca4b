/*
 * authenticator.h - authentication: maps an auth token, a password or a client certificate to a user.
 *
 * A built-in auth token contains the user's number and the time of issue, signed with a replicated secret (kv/users.h).
 * So any member can verify it locally, and no list of issued tokens exists. A token becomes invalid when the user's
 * password changes, authentication is disabled, or root revokes all tokens. As with etcd's simple tokens, a member also
 * rejects a token that is older than the TTL, unless the member has seen it in use within the TTL. JSON Web Tokens are
 * verified by jwt.h instead.
 *
 * Removing a member revokes the secret, and with it all signatures. Not every client logs in again by itself, so the
 * member that issued a token still accepts it, until users or roles change. That is safe because a token has a
 * random nonce, which isn't replicated.
 *
 * Verified tokens and passwords are cached for one TTL after their last use. So a token stays valid while it is in use,
 * and a password that comes with every request (HTTP Basic) is hashed only once. Hashing runs off the core thread. When
 * the cache is full, the user with the most entries loses one, so that one user's logins can't evict the entries of
 * others.
 *
 * The cache must not let a client test guesses for free. So a password that differs from the user's cached one counts
 * as a failed login at once, and for the next seconds, that user's requests queue for the hasher, right or wrong. Only
 * connections that have sent the right password, and never another one since, still use the cache then.
 *
 * The hasher has a cache, too (os/crypto/bcrypt.h), and neither can replace the other. This one spares a request the
 * read barrier and the queue. That one is behind the queue, so it also helps a crowd whose logins are already waiting,
 * and the requests that bypass this one after a guess.
 */
#ifndef CORACLE_SERVER_AUTHENTICATOR_H
#define CORACLE_SERVER_AUTHENTICATOR_H

#include "api/api.h"
#include "api/credentials.h"
#include "port/crypto.h"
#include "port/loop.h"
#include "server/scheduler.h"

#define AUTH_TOKEN_TTL_DEFAULT (300 * TIME_NS_PER_S)

struct authenticator;

/* How far the check of a request's password has got. The caller only provides the memory. */
struct login {
    enum login_step { LOGIN_BEGINS, LOGIN_AWAITS_BARRIER, LOGIN_AWAITS_HASH, LOGIN_AWAITS_LOCAL_HASH } step;
    bool is_counted;       /* the cache has another password, so the metrics already count a failed login */
    uint64_t claimed_user; /* whose hash the password is compared with; 0 if there is no such user */
};

/* All arguments are borrowed. If `signer` isn't NULL, auth tokens are JSON Web Tokens (jwt.h) with their own expiration
   time. As in etcd, any change of users or roles makes earlier JWTs invalid for requests that read or write keys.
   A user's new password makes that user's JWTs invalid for all requests. */
struct authenticator *authenticator_new(const struct api *api, struct loop *loop, struct signer *signer,
                                        time_ns token_ttl);
void authenticator_free(struct authenticator *authenticator);

/*
 * Authenticates a request. `common_name` comes from the client's certificate, or is NULL; it is used only if there are
 * no credentials. Pass NULL as `result` the first time.
 *
 * Returns true when done: *out then has the user, or the error in out->problem. Returns false if *awaited_request must
 * be submitted first; then call this function again with that request's `result` and the same *login and *out. The
 * password and hash in *awaited_request are borrowed. They are valid only until `credentials` is freed, or until any
 * function of this module is called again.
 */
bool authenticator_identify(struct authenticator *authenticator, const struct credentials *credentials,
                            const char *common_name, const struct kv_result *result, struct login *login,
                            struct caller *out, struct awaited_request *awaited_request);

/* Like authenticator_identify, for an HTTP request. Health checks (api_is_check) aren't authenticated. If there is no
   leader, the password of a status request (api_is_status) is verified without a read barrier. `is_remote` is as in
   struct caller. */
bool authenticator_identify_http(struct authenticator *authenticator, const struct http1_request *request,
                                 const char *common_name, bool is_remote, struct flow *flow,
                                 const struct kv_result *result, struct login *login, struct caller *out,
                                 struct awaited_request *awaited_request);
/* Sets flow->owner, which says whose share of the CPU time the connection uses: the caller's user, or the
   client's host if there is no user. Does nothing if authentication is on and the caller has no valid credentials. */
void authenticator_set_owner(const struct authenticator *authenticator, const struct caller *caller, struct flow *flow);

/* Returns the result to pass to authenticator_identify: `result`, or ERR_OVERLOADED if the elapsed time `took` has
   reached `limit`. Password hashing might take longer than the client waits, and a request must not start after its
   client has timed out. */
const struct kv_result *authenticator_check_deadline(const struct kv_result *result, time_ns took, time_ns limit);

/* Appends a new auth token for the user with this number. The replicated secret must exist. Returns false if the signer
   has only a verification key. */
bool authenticator_issue_token(struct authenticator *authenticator, uint64_t number, struct buffer *out);

#endif
