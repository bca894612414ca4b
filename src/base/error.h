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
#define ERROR_TABLE(X) \
    /* name                       code                       text                                                                  HTTP gRPC retry scope */ \
    X(ERR_OK,                     "ok",                      "no error",                                                            200,  0, false, SCOPE_REQUEST) \
    /* requests */ \
    X(ERR_BAD_REQUEST,            "bad_request",             "the request is malformed",                                            400,  3, false, SCOPE_REQUEST) \
    X(ERR_BAD_JSON,               "bad_json",                "the body is not valid JSON",                                          400,  3, false, SCOPE_REQUEST) \
    X(ERR_EMPTY_KEY,              "empty_key",               "the key is missing or empty",                                         400,  3, false, SCOPE_REQUEST) \
    X(ERR_KEY_TOO_LARGE,          "key_too_large",           "the key is longer than 65536 bytes",                                  400,  3, false, SCOPE_REQUEST) \
    X(ERR_TOO_LARGE,              "request_too_large",       "the request is larger than max-request-bytes",                        413,  3, false, SCOPE_REQUEST) \
    X(ERR_HEADERS_TOO_LARGE,      "headers_too_large",       "the request headers exceed the size limit",                           431,  3, false, SCOPE_CONNECTION) \
    X(ERR_URI_TOO_LONG,           "uri_too_long",            "the request line exceeds the size limit",                             414,  3, false, SCOPE_CONNECTION) \
    X(ERR_BAD_HTTP_VERSION,       "bad_http_version",        "unsupported HTTP version",                                            505, 12, false, SCOPE_CONNECTION) \
    X(ERR_NOT_FOUND,              "not_found",               "key not found",                                                       404,  5, false, SCOPE_REQUEST) \
    X(ERR_NO_ROUTE,               "no_route",                "unknown API path",                                                    404, 12, false, SCOPE_REQUEST) \
    X(ERR_BAD_METHOD,             "method_not_allowed",      "method not allowed for this path",                                    405, 12, false, SCOPE_REQUEST) \
    X(ERR_UNSUPPORTED,            "not_supported",           "operation not supported",                                             501, 12, false, SCOPE_REQUEST) \
    X(ERR_SLOW_CLIENT,            "request_timeout",         "timed out while receiving the request",                               408,  4, false, SCOPE_CONNECTION) \
    X(ERR_OVERLOADED,             "too_many_requests",       "the server is overloaded; retry later",                               429,  8, true,  SCOPE_REQUEST) \
    X(ERR_COMPACTED,              "compacted",               "the revision has been compacted; request a later one",                410, 11, false, SCOPE_REQUEST) \
    X(ERR_FUTURE_REVISION,        "future_revision",         "the revision is in the future; request an earlier one",               400, 11, false, SCOPE_REQUEST) \
    X(ERR_INTERNAL,               "internal",                "internal error",                                                      500, 13, false, SCOPE_REQUEST) \
    /* the cluster */ \
    X(ERR_NO_LEADER,              "no_leader",               "no leader is known; retry later",                                     503, 14, true,  SCOPE_REQUEST) \
    X(ERR_LEADER_CHANGED,         "leader_changed",          "the leader changed; the outcome is unknown",                          503, 14, false, SCOPE_REQUEST) \
    X(ERR_TIMEOUT,                "timeout",                 "the request timed out; its outcome is unknown",                       504, 14, false, SCOPE_REQUEST) \
    X(ERR_SHUTTING_DOWN,          "shutting_down",           "the node is shutting down",                                           503, 14, true,  SCOPE_REQUEST) \
    X(ERR_NO_SPACE,               "no_space",                "the disk is out of space or inodes; writes are rejected",             507,  8, true,  SCOPE_REQUEST) \
    X(ERR_DIVERGED,               "corrupt",                 "this node's data has diverged from its peers",                        500, 15, false, SCOPE_NODE) \
    X(ERR_NOT_READY,              "not_ready",               "not ready: waiting for the other members",                            503, 14, true,  SCOPE_REQUEST) \
    /* peers */ \
    X(ERR_BAD_FRAME,              "bad_frame",               "received a malformed frame from a peer",                              400, 13, false, SCOPE_CONNECTION) \
    X(ERR_BAD_PROTOCOL,           "bad_protocol",            "the peer uses an incompatible protocol or version",                   400, 13, false, SCOPE_CONNECTION) \
    X(ERR_WRONG_CLUSTER,          "wrong_cluster",           "the peer belongs to another cluster",                                 400, 13, false, SCOPE_CONNECTION) \
    X(ERR_UNKNOWN_MEMBER,         "unknown_member",          "the peer is not a member of this cluster",                            400, 13, false, SCOPE_CONNECTION) \
    /* files and the operating system */ \
    X(ERR_CORRUPT_FILE,           "corrupt_file",            "a file is corrupt",                                                   500, 15, false, SCOPE_NODE) \
    X(ERR_BAD_VERSION,            "bad_version",             "a file has an incompatible format version",                           500,  9, false, SCOPE_NODE) \
    X(ERR_IO,                     "io",                      "file I/O error",                                                      500, 15, false, SCOPE_NODE) \
    X(ERR_NO_FILE,                "no_file",                 "file not found",                                                      500,  5, false, SCOPE_NODE) \
    X(ERR_EXISTS,                 "exists",                  "the file already exists",                                             500,  6, false, SCOPE_NODE) \
    X(ERR_LOCKED,                 "locked",                  "the data directory is locked by another process",                     500,  9, false, SCOPE_NODE) \
    X(ERR_NO_PERMISSION,          "no_permission",           "permission denied",                                                   500,  7, false, SCOPE_NODE) \
    X(ERR_NETWORK,                "network",                 "a network operation failed",                                          500, 14, true,  SCOPE_CONNECTION) \
    X(ERR_ADDRESS_IN_USE,         "address_in_use",          "the address is in use by another process",                            500,  9, false, SCOPE_NODE) \
    X(ERR_CONFIG,                 "config",                  "the configuration is invalid",                                        500,  9, false, SCOPE_NODE) \
    /* transactions and leases */ \
    X(ERR_KEY_MISSING,            "key_missing",             "cannot keep the value or lease of a key that doesn't exist",          400,  3, false, SCOPE_REQUEST) \
    X(ERR_LEASE_NOT_FOUND,        "lease_not_found",         "lease not found",                                                     404,  5, false, SCOPE_REQUEST) \
    X(ERR_LEASE_EXISTS,           "lease_exists",            "a lease with this id already exists",                                 409,  9, false, SCOPE_REQUEST) \
    X(ERR_PRECONDITION,           "precondition_failed",     "the key doesn't meet the request's condition",                        412,  9, false, SCOPE_REQUEST) \
    /* members */ \
    X(ERR_NO_MEMBER,              "member_not_found",        "member not found",                                                    404,  5, false, SCOPE_REQUEST) \
    X(ERR_MEMBER_EXISTS,          "member_exists",           "a member with this id already exists",                                409,  9, false, SCOPE_REQUEST) \
    X(ERR_NAME_IN_USE,            "name_taken",              "the name is in use by a running member",                              409,  9, false, SCOPE_REQUEST) \
    X(ERR_URL_IN_USE,             "url_taken",               "the peer URL is in use by another member",                            409,  9, false, SCOPE_REQUEST) \
    X(ERR_SUCCESSOR_EXISTS,       "successor_exists",        "a replacement for this member is already pending; remove the replacement first if it will never start", 409,  9, false, SCOPE_REQUEST) \
    X(ERR_NOT_A_LEARNER,          "not_a_learner",           "the member is already a voter",                                       409,  9, false, SCOPE_REQUEST) \
    X(ERR_LEARNER_BEHIND,         "learner_behind",          "the learner hasn't caught up with the leader yet",                    409,  9, true,  SCOPE_REQUEST) \
    X(ERR_TOO_MANY_LEARNERS,      "too_many_learners",       "too many learners; see --max-learners",                               409,  9, false, SCOPE_REQUEST) \
    X(ERR_TOO_MANY_MEMBERS,       "too_many_members",        "a cluster can have at most seven voters",                             409,  9, false, SCOPE_REQUEST) \
    X(ERR_LAST_VOTER,             "last_voter",              "this change would remove the last voter that stores data",            409,  9, false, SCOPE_REQUEST) \
    X(ERR_UNHEALTHY,              "unhealthy_cluster",       "too few of the remaining members have been connected for 5 s, and have disk space; retry in a few seconds, start the members that are down, or free their disks", 503, 14, true,  SCOPE_REQUEST) \
    X(ERR_LEARNER,                "is_a_learner",            "a learner cannot serve this request; send it to a voter",             409,  9, true,  SCOPE_REQUEST) \
    X(ERR_REMOVED,                "member_removed",          "this node was removed from the cluster",                              410,  9, false, SCOPE_NODE) \
    /* browsers */ \
    X(ERR_CROSS_ORIGIN,           "cross_origin",            "cross-origin requests are not allowed",                               403,  7, false, SCOPE_REQUEST) \
    /* alarms */ \
    X(ERR_QUOTA,                  "quota_exceeded",          "the storage quota is exceeded; puts are rejected",                    507,  8, false, SCOPE_REQUEST) \
    /* releases */ \
    X(ERR_OLD_MEMBERS,            "old_members",             "a member is unreachable or runs an older release",                       409,  9, false, SCOPE_REQUEST) \
    /* users */ \
    X(ERR_ANONYMOUS,              "no_user",                 "authentication is enabled, but the request has no credentials",       401,  3, false, SCOPE_REQUEST) \
    X(ERR_BAD_AUTH_TOKEN,         "bad_token",               "the auth token is invalid or has expired",                            401, 16, false, SCOPE_REQUEST) \
    X(ERR_STALE_AUTH_TOKEN,       "old_token",               "the auth token is stale because users or roles have changed; log in again", 401,  3, false, SCOPE_REQUEST) \
    X(ERR_BAD_PASSWORD,           "bad_password",            "invalid user name or password",                                       401,  3, false, SCOPE_REQUEST) \
    X(ERR_DENIED,                 "permission_denied",       "permission denied for this user",                                     403,  7, false, SCOPE_REQUEST) \
    X(ERR_AUTH_DISABLED,          "authentication_is_off",   "authentication is not enabled",                                       409,  9, false, SCOPE_REQUEST) \
    X(ERR_NO_ROOT_USER,           "no_root_user",            "create the user root before enabling authentication",                 409,  9, false, SCOPE_REQUEST) \
    X(ERR_NO_ROOT_ROLE,           "no_root_role",            "grant the role root to the user root before enabling authentication", 409,  9, false, SCOPE_REQUEST) \
    X(ERR_INVALID_AUTH_CHANGE,    "bad_permission_change",   "invalid change: root would lose its permissions, or the key range is empty", 400,  3, false, SCOPE_REQUEST) \
    X(ERR_NO_USER_NAME,           "no_user_name",            "the user name is missing",                                            400,  3, false, SCOPE_REQUEST) \
    X(ERR_USER_EXISTS,            "user_exists",             "the user already exists",                                             409,  9, false, SCOPE_REQUEST) \
    X(ERR_USER_NOT_FOUND,         "user_not_found",          "user not found",                                                      404,  9, false, SCOPE_REQUEST) \
    X(ERR_NO_ROLE_NAME,           "no_role_name",            "the role name is missing",                                            400,  3, false, SCOPE_REQUEST) \
    X(ERR_ROLE_EXISTS,            "role_exists",             "the role already exists",                                             409,  9, false, SCOPE_REQUEST) \
    X(ERR_ROLE_NOT_FOUND,         "role_not_found",          "role not found",                                                      404,  9, false, SCOPE_REQUEST) \
    X(ERR_ROLE_NOT_GRANTED,       "role_not_granted",        "the user doesn't have this role",                                     409,  9, false, SCOPE_REQUEST) \
    X(ERR_PERMISSION_NOT_GRANTED, "permission_not_granted",  "the role has no permission for exactly this range",                   409,  9, false, SCOPE_REQUEST) \
    /* certificates */ \
    X(ERR_UNTRUSTED,              "untrusted",               "a TLS certificate was rejected",                                      403,  7, false, SCOPE_CONNECTION) \
    X(ERR_PEER_UNAUTHENTICATED,   "peer_unauthenticated",    "the node failed to authenticate as a cluster member",                 403,  7, false, SCOPE_CONNECTION) \
    /* budgets */ \
    X(ERR_TOO_MANY_LEASES,        "too_many_leases",         "this client has reached its limit of leases; revoke some",            507,  8, false, SCOPE_REQUEST) \
    /* witnesses */ \
    X(ERR_WITNESS,                "is_a_witness",            "a witness stores no data and serves no clients; use another member",  409,  9, true,  SCOPE_REQUEST) \
    X(ERR_TOO_MANY_WITNESSES,     "too_many_witnesses",      "the cluster already has a witness; replace or remove it",             409,  9, false, SCOPE_REQUEST) \
    /* DNS rebinding */ \
    X(ERR_HOST_NOT_ALLOWED,       "host_not_allowed",        "the Host header is not allowed; see --host-whitelist",                421,  7, false, SCOPE_REQUEST) \
    /* admission */ \
    X(ERR_JOIN_TOKEN_EXPIRED,     "join_token_expired",      "the join token has expired",                                          403,  7, false, SCOPE_CONNECTION) \
    /* quotas by prefix */ \
    X(ERR_PREFIX_QUOTA,           "prefix_quota_exceeded",   "prefix quota exceeded",                                               507,  8, false, SCOPE_REQUEST) \
    X(ERR_TOO_MANY_QUOTAS,        "too_many_quotas",         "a cluster can have at most 256 quotas; remove one, or use a wildcard", 409,  9, false, SCOPE_REQUEST) \
    /* memory */ \
    X(ERR_NO_MEMORY,              "no_memory",               "memory is full; delete keys, or give the members more memory",        507,  8, false, SCOPE_REQUEST) \
    /* clones */ \
    X(ERR_WRONG_ADDRESS,          "wrong_address",           "the node wasn't found at the member's address",                       403,  7, false, SCOPE_CONNECTION) \
    /* closed nodes */ \
    X(ERR_CLOSED,                 "closed",                  "this node rejects remote clients, also through a proxy, until authentication is enabled on its host (`coracle auth enable`), after which each client needs a user; or restart it with --trusted-network, which lets everybody who reaches the node or its proxy read and change all data", 503, 14, true, SCOPE_REQUEST) \
    /* deleted files */ \
    X(ERR_FILES_DELETED,          "files_deleted",           "a member's files were deleted; writes are rejected",                  503, 14, true,  SCOPE_REQUEST) \
    /* locks */ \
    X(ERR_LOCK_HELD,              "lock_held",               "another lease holds the lock",                                        409, 10, false, SCOPE_REQUEST) \
    /* empty passwords */ \
    X(ERR_EMPTY_PASSWORD,         "empty_password",          "an empty password works only on a node's own host, and not through a proxy; set a password there, as with `coracle user passwd root --user=root:`", 401,  3, false, SCOPE_REQUEST) \
    /* content codings */ \
    X(ERR_CONTENT_ENCODING,       "unsupported_encoding",    "a value is stored as it is sent; send it uncompressed, and without Content-Encoding", 415,  3, false, SCOPE_REQUEST)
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

/* Why a watch is canceled if its client has no auth token that could be invalid. */
#define ERROR_USER_DELETED_TEXT "coracle: the user whom the client certificate names was deleted"

#endif
