/*
 * identities.h - finds the user that a token, a password or a certificate stands for.
 *
 * A token has the user's number and the time when it was made, signed with a secret that all members have from the log
 * (kv/users.h). So each member can check a token by itself, and tokens aren't stored anywhere. A token ends when the
 * user gets another password, or when authentication is disabled. A member also refuses a token that it hasn't seen for
 * the time to live, like etcd's simple tokens.
 *
 * Tokens and passwords are remembered after their last use. So a token stays valid while it is in use, and a password
 * that comes with each request (HTTP Basic) is checked once in that time. Passwords are checked outside the core
 * thread. There is room for some thousand. If there isn't enough, the user with the most loses some, so that one user's
 * logins don't end the sessions of others.
 */
#ifndef CORACLE_SERVER_IDENTITIES_H
#define CORACLE_SERVER_IDENTITIES_H

#include "api/api.h"
#include "api/credentials.h"
#include "port/crypto.h"
#include "port/loop.h"
#include "server/scheduler.h"

#define AUTH_TOKEN_TTL_DEFAULT (300 * TIME_NS_PER_S)

struct authenticator;

/* All arguments are borrowed. With a signer, tokens are JSON Web Tokens (api/jwt.h), which have their own expiry time.
   After a change of users or roles, requests for keys with an older token are refused, as in etcd. */
struct authenticator *authenticator_new(const struct api *api, struct loop *loop, struct signer *signer,
                                        time_ns token_ttl);
void authenticator_free(struct authenticator *authenticator);

/*
 * Finds the user that a request comes from. Returns true if *out has the user, or the reason why the user isn't known.
 * Returns false if *awaited_request has to be submitted first. Then call this again with its `result`, and with the
 * same *out. `result` is NULL in the first call. The request's views are valid as long as `credentials`, or until the
 * next call of any function here. `common_name` is that of a certificate, or NULL, and is used only if there are no
 * credentials.
 */
bool authenticator_identify(struct authenticator *authenticator, const struct credentials *credentials,
                            const char *common_name, const struct kv_result *result, struct caller *out,
                            struct awaited_request *awaited_request);

/* Does the same for an HTTP request. Anybody may ask for a check (api_is_check), so no user is looked for then. If
   the member knows no leader, the password of a status request (api_is_status) is checked without a read barrier. */
bool authenticator_identify_http(struct authenticator *authenticator, const struct http1_request *request,
                                 const char *common_name, const struct kv_result *result, struct caller *out,
                                 struct awaited_request *awaited_request);
/* Notes that the flow's connection belongs to the caller (flow.owner), unless authentication is on and the caller has
   no valid credentials. */
void authenticator_set_owner(const struct authenticator *authenticator, const struct caller *caller, struct flow *flow);
/* Does this for a request whose body is still arriving, if its user can be found at once. */
void authenticator_set_owner_early(struct authenticator *authenticator, const struct http1_request *head,
                                   const char *common_name, struct flow *flow);

/* Returns the result to pass to authenticator_identify: `result` itself, or ERR_OVERLOADED if the awaited request `took` as
   long as `limit`. The check of a password may take so long that nobody waits for the request any more. Then the
   request mustn't change anything. */
const struct kv_result *authenticator_check_deadline(const struct kv_result *result, time_ns took, time_ns limit);

/* Appends a new token. There must be a secret. Returns false if the signer can only check tokens. */
bool authenticator_issue_token(struct authenticator *authenticator, uint64_t number, struct buffer *out);

#endif
