/*
 * error.h - the table of all errors.
 *
 * Each row has a name, the code that clients see in JSON, a message, the HTTP status, the gRPC code, whether a client
 * may safely retry the request, and the scope: whether the error is fatal to the request, the connection or the node.
 * src/os maps each `errno` to a row, so higher layers never see an errno. Append new rows at the end: members that run
 * other releases identify an error by its number.
 */
#ifndef CORACLE_BASE_ERROR_H
#define CORACLE_BASE_ERROR_H

#include <stdbool.h>

/* The size of every buffer for a human-readable error message. Declare parameters as text[static ERROR_TEXT_BYTES], so
   that the compiler rejects a shorter array. */
#define ERROR_TEXT_BYTES 768u

/* clang-format off */
#define ERROR_TABLE(X)                                                                                                                                         \
    /* name                       code                      text                                                 HTTP gRPC retry scope */                      \
    X(ERR_OK,                     "ok",                     "no error",                                           200,  0, false, SCOPE_REQUEST)               \
    /* requests */                                                                                                                                             \
    X(ERR_BAD_REQUEST,            "bad_request",            "the request is malformed",                           400,  3, false, SCOPE_REQUEST)               \
    X(ERR_BAD_JSON,               "bad_json",               "the body is not valid JSON",                         400,  3, false, SCOPE_REQUEST)               \
    X(ERR_EMPTY_KEY,              "empty_key",              "the key is missing or empty",                        400,  3, false, SCOPE_REQUEST)               \
    X(ERR_KEY_TOO_LARGE,          "key_too_large",          "the key is longer than 65536 bytes",                 400,  3, false, SCOPE_REQUEST)               \
    X(ERR_TOO_LARGE,              "request_too_large",      "the request is larger than max-request-bytes",       413,  3, false, SCOPE_REQUEST)               \
    X(ERR_HEADERS_TOO_LARGE,      "headers_too_large",      "the request's headers are larger than the limit",    431,  3, false, SCOPE_CONNECTION)            \
    X(ERR_URI_TOO_LONG,           "uri_too_long",           "the request line is longer than the limit",          414,  3, false, SCOPE_CONNECTION)            \
    X(ERR_BAD_HTTP_VERSION,       "bad_http_version",       "the server does not speak this version of HTTP",     505, 12, false, SCOPE_CONNECTION)            \
    X(ERR_NOT_FOUND,              "not_found",              "there is no such key",                               404,  5, false, SCOPE_REQUEST)               \
    X(ERR_NO_ROUTE,               "no_route",               "there is nothing at this path",                      404, 12, false, SCOPE_REQUEST)               \
    X(ERR_BAD_METHOD,             "method_not_allowed",     "this path does not support this method",             405, 12, false, SCOPE_REQUEST)               \
    X(ERR_UNSUPPORTED,            "not_supported",          "the server does not support this",                   501, 12, false, SCOPE_REQUEST)               \
    X(ERR_SLOW_CLIENT,            "request_timeout",        "the request did not arrive in time",                 408,  4, false, SCOPE_CONNECTION)            \
    X(ERR_OVERLOADED,             "too_many_requests",      "the node has too much work in hand",                 429,  8, true,  SCOPE_REQUEST)               \
    X(ERR_COMPACTED,              "compacted",              "the revision has been compacted; ask for a later one", 410, 11, false, SCOPE_REQUEST)             \
    X(ERR_FUTURE_REVISION,        "future_revision",        "the revision is in the future; ask for an earlier one", 400, 11, false, SCOPE_REQUEST)            \
    X(ERR_INTERNAL,               "internal",               "the server failed in an unforeseen way",             500, 13, false, SCOPE_REQUEST)               \
    /* the cluster */                                                                                                                                          \
    X(ERR_NO_LEADER,              "no_leader",              "this node knows no leader at the moment",            503, 14, true,  SCOPE_REQUEST)               \
    X(ERR_LEADER_CHANGED,         "leader_changed",         "the leader changed; the outcome is unknown",         503, 14, false, SCOPE_REQUEST)               \
    X(ERR_TIMEOUT,                "timeout",                "the request timed out; its outcome is unknown",      504, 14, false, SCOPE_REQUEST)               \
    X(ERR_SHUTTING_DOWN,          "shutting_down",          "the node is shutting down",                          503, 14, true,  SCOPE_REQUEST)               \
    X(ERR_NO_SPACE,               "no_space",               "the disk is full; writes are refused",               507,  8, true,  SCOPE_REQUEST)               \
    X(ERR_DIVERGED,               "corrupt",                "this node's data differs from its peers'",           500, 15, false, SCOPE_NODE)                  \
    X(ERR_NOT_READY,              "not_ready",              "not ready: this node waits for the other members",   503, 14, true,  SCOPE_REQUEST)               \
    /* peers */                                                                                                                                                \
    X(ERR_BAD_FRAME,              "bad_frame",              "a frame from a peer is malformed",                   400, 13, false, SCOPE_CONNECTION)            \
    X(ERR_BAD_PROTOCOL,           "bad_protocol",           "the peer speaks another protocol or version",        400, 13, false, SCOPE_CONNECTION)            \
    X(ERR_WRONG_CLUSTER,          "wrong_cluster",          "the peer belongs to another cluster",                400, 13, false, SCOPE_CONNECTION)            \
    X(ERR_UNKNOWN_MEMBER,         "unknown_member",         "the peer is not a member of this cluster",           400, 13, false, SCOPE_CONNECTION)            \
    /* files and the operating system */                                                                                                                       \
    X(ERR_CORRUPT_FILE,           "damaged",                "a file is damaged",                                  500, 15, false, SCOPE_NODE)                  \
    X(ERR_BAD_VERSION,            "bad_version",            "a file was written by another version",              500,  9, false, SCOPE_NODE)                  \
    X(ERR_IO,                     "io",                     "reading or writing a file failed",                   500, 15, false, SCOPE_NODE)                  \
    X(ERR_NO_FILE,                "no_file",                "there is no such file",                              500,  5, false, SCOPE_NODE)                  \
    X(ERR_EXISTS,                 "exists",                 "the file exists already",                            500,  6, false, SCOPE_NODE)                  \
    X(ERR_LOCKED,                 "locked",                 "another process uses this data",                     500,  9, false, SCOPE_NODE)                  \
    X(ERR_NO_PERMISSION,          "no_permission",          "permission denied",                                  500,  7, false, SCOPE_NODE)                  \
    X(ERR_NETWORK,                "network",                "a network operation failed",                         500, 14, true,  SCOPE_CONNECTION)            \
    X(ERR_ADDRESS_IN_USE,         "address_in_use",         "the address is in use by another process",           500,  9, false, SCOPE_NODE)                  \
    X(ERR_CONFIG,                 "config",                 "the configuration is invalid",                       500,  9, false, SCOPE_NODE)                  \
    /* transactions and leases */                                                                                                                              \
    X(ERR_KEY_MISSING,            "key_missing",            "the put keeps a value or a lease, but the key doesn't exist", 400,  3, false, SCOPE_REQUEST)      \
    X(ERR_LEASE_NOT_FOUND,        "lease_not_found",        "there is no such lease",                             404,  5, false, SCOPE_REQUEST)               \
    X(ERR_LEASE_EXISTS,           "lease_exists",           "there is a lease of that id already",                409,  9, false, SCOPE_REQUEST)               \
    X(ERR_PRECONDITION,           "precondition_failed",    "the key doesn't meet the request's condition",       412,  9, false, SCOPE_REQUEST)               \
    /* members */                                                                                                                                              \
    X(ERR_NO_MEMBER,              "member_not_found",       "there is no such member",                            404,  5, false, SCOPE_REQUEST)               \
    X(ERR_MEMBER_EXISTS,          "member_exists",          "there is a member of that id already",               409,  9, false, SCOPE_REQUEST)               \
    X(ERR_NAME_IN_USE,            "name_taken",             "a member that runs has that name already",           409,  9, false, SCOPE_REQUEST)               \
    X(ERR_URL_IN_USE,             "url_taken",              "another member has that peer URL already",           409,  9, false, SCOPE_REQUEST)               \
    X(ERR_SUCCESSOR_EXISTS,       "successor_exists",       "another new member is already set to replace that member; remove the new one first if it will never start", 409,  9, false, SCOPE_REQUEST) \
    X(ERR_NOT_A_LEARNER,          "not_a_learner",          "the member votes already",                           409,  9, false, SCOPE_REQUEST)               \
    X(ERR_LEARNER_BEHIND,         "learner_behind",         "the learner hasn't caught up with the leader yet",   409,  9, true,  SCOPE_REQUEST)               \
    X(ERR_TOO_MANY_LEARNERS,      "too_many_learners",      "the cluster has as many learners as max-learners allows", 409,  9, false, SCOPE_REQUEST)          \
    X(ERR_TOO_MANY_MEMBERS,       "too_many_members",       "a cluster has at most seven members that vote",      409,  9, false, SCOPE_REQUEST)               \
    X(ERR_LAST_VOTER,             "last_voter",             "no other member with data votes; the cluster would end",       409,  9, false, SCOPE_REQUEST)     \
    X(ERR_UNHEALTHY,              "unhealthy_cluster",      "too few of the remaining members have been connected for 5 s; try again in a few seconds, or start the members that are down", 503, 14, true,  SCOPE_REQUEST) \
    X(ERR_LEARNER,                "is_a_learner",           "a learner doesn't serve this; ask a member that votes", 409,  9, true,  SCOPE_REQUEST)            \
    X(ERR_REMOVED,                "member_removed",         "this node was removed from the cluster",             410,  9, false, SCOPE_NODE)                  \
    /* browsers */                                                                                                                                             \
    X(ERR_CROSS_ORIGIN,           "cross_origin",           "pages of other origins may not change anything",     403,  7, false, SCOPE_REQUEST)               \
    /* alarms */                                                                                                                                               \
    X(ERR_QUOTA,                  "quota_exceeded",         "the quota was exceeded; puts are refused",           507,  8, false, SCOPE_REQUEST)               \
    /* releases */                                                                                                                                             \
    X(ERR_OLD_MEMBERS,            "old_members",            "a member is away, or runs an older release: see `coracle status`", 409,  9, false, SCOPE_REQUEST) \
    /* users */                                                                                                                                                \
    X(ERR_ANONYMOUS,              "no_user",                "authentication is on, but the request names no user", 401,  3, false, SCOPE_REQUEST)              \
    X(ERR_BAD_AUTH_TOKEN,         "bad_token",              "the token is invalid, or no longer valid",           401, 16, false, SCOPE_REQUEST)               \
    X(ERR_STALE_AUTH_TOKEN,       "old_token",              "users or roles changed after the token was made",    401,  3, false, SCOPE_REQUEST)               \
    X(ERR_BAD_PASSWORD,           "bad_password",           "the user doesn't exist, or the password is wrong",   401,  3, false, SCOPE_REQUEST)               \
    X(ERR_DENIED,                 "permission_denied",      "the user may not do this",                           403,  7, false, SCOPE_REQUEST)               \
    X(ERR_AUTH_DISABLED,          "authentication_is_off",  "authentication isn't on",                            409,  9, false, SCOPE_REQUEST)               \
    X(ERR_NO_ROOT_USER,           "no_root_user",           "authentication needs a user with the name root",     409,  9, false, SCOPE_REQUEST)               \
    X(ERR_NO_ROOT_ROLE,           "no_root_role",           "authentication needs the role root for the user root", 409,  9, false, SCOPE_REQUEST)             \
    X(ERR_INVALID_AUTH_CHANGE,    "bad_change_of_rights",   "root would lose its rights, or the permission has no keys", 400,  3, false, SCOPE_REQUEST)        \
    X(ERR_NO_USER_NAME,           "no_user_name",           "the user's name is missing",                         400,  3, false, SCOPE_REQUEST)               \
    X(ERR_USER_EXISTS,            "user_exists",            "there is a user of that name already",               409,  9, false, SCOPE_REQUEST)               \
    X(ERR_USER_NOT_FOUND,         "user_not_found",         "there is no such user",                              404,  9, false, SCOPE_REQUEST)               \
    X(ERR_NO_ROLE_NAME,           "no_role_name",           "the role's name is missing",                         400,  3, false, SCOPE_REQUEST)               \
    X(ERR_ROLE_EXISTS,            "role_exists",            "there is a role of that name already",               409,  9, false, SCOPE_REQUEST)               \
    X(ERR_ROLE_NOT_FOUND,         "role_not_found",         "there is no such role",                              404,  9, false, SCOPE_REQUEST)               \
    X(ERR_ROLE_NOT_GRANTED,       "role_not_granted",       "the user doesn't have this role",                    409,  9, false, SCOPE_REQUEST)               \
    X(ERR_PERMISSION_NOT_GRANTED, "permission_not_granted", "the role has no permission for exactly this range",  409,  9, false, SCOPE_REQUEST)               \
    /* certificates */                                                                                                                                         \
    X(ERR_UNTRUSTED,              "untrusted",              "the peer's certificate isn't for its address",       403,  7, false, SCOPE_CONNECTION)            \
    X(ERR_PEER_UNAUTHENTICATED,   "unproven",               "the node hasn't proven that it belongs to the cluster", 403, 7, false, SCOPE_CONNECTION)          \
    /* budgets */                                                                                                                                              \
    X(ERR_TOO_MANY_LEASES,        "too_many_leases",        "this client has used up its share of the cluster's leases; revoke some", 507,  8, false, SCOPE_REQUEST) \
    /* witnesses */                                                                                                                                            \
    X(ERR_WITNESS,                "is_a_witness",           "a witness has no data, and serves no clients; ask another member", 409,  9, true,  SCOPE_REQUEST) \
    X(ERR_TOO_MANY_WITNESSES,     "too_many_witnesses",     "the cluster has a witness already; replace or remove that one", 409,  9, false, SCOPE_REQUEST)    \
    /* DNS rebinding */                                                                                                                                        \
    X(ERR_HOST_NOT_ALLOWED,       "host_not_allowed",       "the Host header is not allowed; see --host-whitelist", 421,  7, false, SCOPE_REQUEST)             \
    /* admission */ \
    X(ERR_JOIN_TOKEN_EXPIRED,     "join_token_expired",     "the join token has expired",                         403,  7, false, SCOPE_CONNECTION)
/* clang-format on */

enum error_scope { SCOPE_REQUEST, SCOPE_CONNECTION, SCOPE_NODE };

#define ERROR_ENUM(name, code, text, http, grpc, retry, scope) name,
enum error { ERROR_TABLE(ERROR_ENUM) ERROR_COUNT };
#undef ERROR_ENUM

/* These functions return static data. */
const char *error_code(enum error error);
const char *error_text(enum error error);
int error_http_status(enum error error);
int error_grpc_code(enum error error);
bool error_may_retry(enum error error);
enum error_scope error_scope_of(enum error error);

/* Formats a message into `text`, truncating it if necessary, and returns `error`. */
enum error error_format(char text[static ERROR_TEXT_BYTES], enum error error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

#endif
