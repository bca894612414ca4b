/*
 * etcd_error.h - the errors of the etcd v3 API, with exactly the codes and texts that clients expect.
 *
 * etcd exits when its disk is full, so it has no error for that. DISK_FULL borrows the text of etcd's quota error. Its
 * code is UNAVAILABLE, which clients retry, because a member with free space will soon become the leader.
 *
 * ELSEWHERE says that a call had no effect, and that another member may serve it. Its text is the only one with which
 * etcd's Go client repeats a write whatever its number of endpoints (isSafeRetryMutableRPC in its retry.go).
 */
#ifndef CORACLE_API_ETCD_ETCD_ERROR_H
#define CORACLE_API_ETCD_ETCD_ERROR_H

#include "base/error.h"
#include "http/grpc.h"

/* X(NAME, gRPC code, "text") */
#define ETCD_ERRORS(X)                                                                                                 \
    X(MALFORMED, 13, "grpc: error unmarshalling request: the message is malformed")                                    \
    X(EMPTY_KEY, 3, "etcdserver: key is not provided")                                                                 \
    X(KEY_NOT_FOUND, 3, "etcdserver: key not found")                                                                   \
    X(VALUE_PROVIDED, 3, "etcdserver: value is provided")                                                              \
    X(LEASE_PROVIDED, 3, "etcdserver: lease is provided")                                                              \
    X(TOO_MANY_OPS, 3, "etcdserver: too many operations in txn request")                                               \
    X(DUPLICATE_KEY, 3, "etcdserver: duplicate key given in txn request")                                              \
    X(INVALID_SORT_OPTION, 3, "etcdserver: invalid sort option")                                                       \
    X(COMPACTED, 11, "etcdserver: mvcc: required revision has been compacted")                                         \
    X(FUTURE_REVISION, 11, "etcdserver: mvcc: required revision is a future revision")                                 \
    X(NO_SPACE, 8, "etcdserver: mvcc: database space exceeded")                                                        \
    X(DISK_FULL, 14, "etcdserver: mvcc: database space exceeded")                                                      \
    X(LEASE_NOT_FOUND, 5, "etcdserver: requested lease not found")                                                     \
    X(LEASE_EXISTS, 9, "etcdserver: lease already exists")                                                             \
    X(LEASE_TTL_TOO_LARGE, 11, "etcdserver: too large lease TTL")                                                      \
    X(WATCH_CANCELED, 1, "etcdserver: watch canceled")                                                                 \
    X(MEMBER_NOT_FOUND, 5, "etcdserver: member not found")                                                             \
    X(MEMBER_EXISTS, 9, "etcdserver: member ID already exist")                                                         \
    X(PEER_URL_EXISTS, 9, "etcdserver: Peer URLs already exists")                                                      \
    X(NOT_ENOUGH_STARTED, 9, "etcdserver: re-configuration failed due to not enough started members")                  \
    X(BAD_MEMBER_URLS, 3, "etcdserver: given member URLs are invalid")                                                 \
    X(NOT_A_LEARNER, 9, "etcdserver: can only promote a learner member")                                               \
    X(LEARNER_BEHIND, 9, "etcdserver: can only promote a learner member which is in sync with leader")                 \
    X(TOO_MANY_LEARNERS, 9, "etcdserver: too many learner members in cluster")                                         \
    X(LEARNER, 9, "etcdserver: rpc not supported for learner")                                                         \
    X(WITNESS, 9, "coracle: a witness serves no clients")                                                              \
    X(REQUEST_TOO_LARGE, 3, "etcdserver: request is too large")                                                        \
    X(KEY_TOO_LARGE, 3, "coracle: the key is longer than 65536 bytes")                                                 \
    X(NAME_TOO_LARGE, 3, "coracle: the name of the user or role is longer than 65536 bytes")                           \
    X(USERS_FULL, 8, "coracle: users and roles have reached their limit of 16 MiB; delete some")                       \
    X(TOO_MANY_REQUESTS, 8, "etcdserver: too many requests")                                                           \
    X(AUTH_NOT_ENABLED, 9, "etcdserver: authentication is not enabled")                                                \
    X(ROOT_USER_MISSING, 9, "etcdserver: root user does not exist")                                                    \
    X(ROOT_ROLE_MISSING, 9, "etcdserver: root user does not have root role")                                           \
    X(USER_EXISTS, 9, "etcdserver: user name already exists")                                                          \
    X(USER_EMPTY, 3, "etcdserver: user name is empty")                                                                 \
    X(USER_NOT_FOUND, 9, "etcdserver: user name not found")                                                            \
    X(ROLE_EXISTS, 9, "etcdserver: role name already exists")                                                          \
    X(ROLE_NOT_FOUND, 9, "etcdserver: role name not found")                                                            \
    X(ROLE_EMPTY, 3, "etcdserver: role name is empty")                                                                 \
    X(AUTH_FAILED, 3, "etcdserver: authentication failed, invalid user ID or password")                                \
    X(PERMISSION_NOT_GIVEN, 3, "etcdserver: permission not given")                                                     \
    X(PERMISSION_DENIED, 7, "etcdserver: permission denied")                                                           \
    X(ROLE_NOT_GRANTED, 9, "etcdserver: role is not granted to the user")                                              \
    X(PERMISSION_NOT_GRANTED, 9, "etcdserver: permission is not granted to the role")                                  \
    X(INVALID_TOKEN, 16, "etcdserver: invalid auth token")                                                             \
    X(INVALID_AUTH_MANAGEMENT, 3, "etcdserver: invalid auth management")                                               \
    X(OLD_AUTH_REVISION, 3, "etcdserver: revision of auth store is old")                                               \
    X(NO_LEADER, 14, "etcdserver: no leader")                                                                          \
    X(NOT_LEADER, 9, "etcdserver: not leader")                                                                         \
    X(LEADER_CHANGED, 14, "etcdserver: leader changed")                                                                \
    X(NOT_CAPABLE, 9, "etcdserver: not capable")                                                                       \
    X(STOPPED, 14, "etcdserver: server stopped")                                                                       \
    X(TIMEOUT, 14, "etcdserver: request timed out")                                                                    \
    X(UNHEALTHY, 14, "etcdserver: unhealthy cluster")                                                                  \
    X(CORRUPT, 15, "etcdserver: corrupt cluster")                                                                      \
    X(BAD_TRANSFEREE, 9, "etcdserver: bad leader transferee")                                                          \
    X(BAD_DOWNGRADE_FORMAT, 3, "etcdserver: wrong downgrade target version format")                                    \
    X(BAD_DOWNGRADE_TARGET, 3, "etcdserver: invalid downgrade target version")                                         \
    X(ELSEWHERE, 14, "there is no connection available")                                                               \
    X(AWAITS_AUTH, 14, "coracle: the node serves no data until authentication is on; retry")                           \
    X(CLOSED, 14,                                                                                                      \
      "coracle: this node rejects remote clients, also through a proxy, until authentication is enabled on its host "  \
      "(`coracle auth enable`), after which each client needs a user; or restart it with --trusted-network, which "    \
      "lets everybody who reaches the node or its proxy read and change all data")                                     \
    X(EMPTY_PASSWORD, 3,                                                                                               \
      "coracle: an empty password works only on a node's own host, and not through a proxy; set a password there, "    \
      "as with `coracle user passwd root --user=root:`")                                                               \
    X(PREFIX_QUOTA, 8, "coracle: prefix quota exceeded")                                                               \
    X(NO_MEMORY, 8, "coracle: the cluster's memory is full; delete keys, or give the members more memory")             \
    X(FILES_DELETED, 14, "coracle: a member's files were deleted; writes are rejected")                                \
    X(TOO_MANY_LEASES, 8, "coracle: this client has reached its limit of leases; revoke some")

#define ETCD_ERROR_ENUM(name, code, text) ETCD_ERROR_##name,
enum etcd_error { ETCD_ERROR_NONE, ETCD_ERRORS(ETCD_ERROR_ENUM) ETCD_ERROR_COUNT };
#undef ETCD_ERROR_ENUM

enum grpc_status etcd_error_status(enum etcd_error error);
/* Returns a static string. */
const char *etcd_error_text(enum etcd_error error);

/* Maps an error of the replog or the server to an etcd error. */
enum etcd_error etcd_error_of(enum error error);

/* Appends {"code":…,"message":…}. */
void etcd_error_write_json(enum grpc_status status, struct bytes text, struct buffer *out);
/* Returns the HTTP status for a gRPC code: 400 for INVALID_ARGUMENT, and so on. */
int etcd_error_http_status(enum grpc_status status);

#endif
