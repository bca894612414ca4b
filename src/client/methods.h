/*
 * methods.h - the methods and messages of the etcd v3 API, for users of client/client.h.
 *
 * Messages are protobuf-c structs. Initialize a request with its …__INIT macro, fill it in, and call protobuf_pack.
 */
#ifndef CORACLE_CLIENT_METHODS_H
#define CORACLE_CLIENT_METHODS_H

#include "base/arena.h"
#include "base/bytes.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

enum {
    CALL_IDEMPOTENT = 1, /* safe to execute twice; includes Lock and Campaign, where the lease id identifies a retry */
    CALL_NEEDS_LEADER = 2,
    CALL_STREAM = 4, /* the client may send more than one message */
};

/* X(NAME, path, response type, flags). The …_SERIALIZABLE methods are for reads that need no leader. */
#define ETCD_METHODS(X)                                                                                                \
    X(RANGE, "/etcdserverpb.KV/Range", etcdserverpb__range_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)              \
    X(RANGE_SERIALIZABLE, "/etcdserverpb.KV/Range", etcdserverpb__range_response, CALL_IDEMPOTENT)                     \
    X(PUT, "/etcdserverpb.KV/Put", etcdserverpb__put_response, CALL_NEEDS_LEADER)                                      \
    X(DELETE, "/etcdserverpb.KV/DeleteRange", etcdserverpb__delete_range_response, CALL_NEEDS_LEADER)                  \
    X(TXN, "/etcdserverpb.KV/Txn", etcdserverpb__txn_response, CALL_NEEDS_LEADER)                                      \
    X(COMPACT, "/etcdserverpb.KV/Compact", etcdserverpb__compaction_response, CALL_NEEDS_LEADER)                       \
    X(WATCH, "/etcdserverpb.Watch/Watch", etcdserverpb__watch_response,                                                \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER | CALL_STREAM)                                                               \
    X(LEASE_GRANT, "/etcdserverpb.Lease/LeaseGrant", etcdserverpb__lease_grant_response, CALL_NEEDS_LEADER)            \
    X(LEASE_REVOKE, "/etcdserverpb.Lease/LeaseRevoke", etcdserverpb__lease_revoke_response, CALL_NEEDS_LEADER)         \
    X(LEASE_KEEP_ALIVE, "/etcdserverpb.Lease/LeaseKeepAlive", etcdserverpb__lease_keep_alive_response,                 \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER | CALL_STREAM)                                                               \
    X(LEASE_TIME_TO_LIVE, "/etcdserverpb.Lease/LeaseTimeToLive", etcdserverpb__lease_time_to_live_response,            \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(LEASE_LEASES, "/etcdserverpb.Lease/LeaseLeases", etcdserverpb__lease_leases_response,                            \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(MEMBER_LIST, "/etcdserverpb.Cluster/MemberList", etcdserverpb__member_list_response,                             \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(MEMBER_LIST_SERIALIZABLE, "/etcdserverpb.Cluster/MemberList", etcdserverpb__member_list_response,                \
      CALL_IDEMPOTENT)                                                                                                 \
    X(MEMBER_ADD, "/etcdserverpb.Cluster/MemberAdd", etcdserverpb__member_add_response, CALL_NEEDS_LEADER)             \
    X(MEMBER_REMOVE, "/etcdserverpb.Cluster/MemberRemove", etcdserverpb__member_remove_response, CALL_NEEDS_LEADER)    \
    X(MEMBER_UPDATE, "/etcdserverpb.Cluster/MemberUpdate", etcdserverpb__member_update_response,                       \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(MEMBER_PROMOTE, "/etcdserverpb.Cluster/MemberPromote", etcdserverpb__member_promote_response, CALL_NEEDS_LEADER) \
    X(MOVE_LEADER, "/etcdserverpb.Maintenance/MoveLeader", etcdserverpb__move_leader_response,                         \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(ALARM, "/etcdserverpb.Maintenance/Alarm", etcdserverpb__alarm_response, CALL_IDEMPOTENT)                         \
    X(STATUS, "/etcdserverpb.Maintenance/Status", etcdserverpb__status_response, CALL_IDEMPOTENT)                      \
    X(DEFRAGMENT, "/etcdserverpb.Maintenance/Defragment", etcdserverpb__defragment_response, CALL_IDEMPOTENT)          \
    X(DOWNGRADE, "/etcdserverpb.Maintenance/Downgrade", etcdserverpb__downgrade_response, CALL_NEEDS_LEADER)           \
    X(HASH_KV, "/etcdserverpb.Maintenance/HashKV", etcdserverpb__hash_kvresponse, CALL_IDEMPOTENT)                     \
    X(SNAPSHOT, "/etcdserverpb.Maintenance/Snapshot", etcdserverpb__snapshot_response, CALL_IDEMPOTENT)                \
    X(AUTHENTICATE, "/etcdserverpb.Auth/Authenticate", etcdserverpb__authenticate_response,                            \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(AUTH_ENABLE, "/etcdserverpb.Auth/AuthEnable", etcdserverpb__auth_enable_response,                                \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(AUTH_DISABLE, "/etcdserverpb.Auth/AuthDisable", etcdserverpb__auth_disable_response, CALL_NEEDS_LEADER)          \
    X(AUTH_STATUS, "/etcdserverpb.Auth/AuthStatus", etcdserverpb__auth_status_response,                                \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(USER_ADD, "/etcdserverpb.Auth/UserAdd", etcdserverpb__auth_user_add_response, CALL_NEEDS_LEADER)                 \
    X(USER_GET, "/etcdserverpb.Auth/UserGet", etcdserverpb__auth_user_get_response,                                    \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(USER_LIST, "/etcdserverpb.Auth/UserList", etcdserverpb__auth_user_list_response,                                 \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(USER_DELETE, "/etcdserverpb.Auth/UserDelete", etcdserverpb__auth_user_delete_response, CALL_NEEDS_LEADER)        \
    X(USER_CHANGE_PASSWORD, "/etcdserverpb.Auth/UserChangePassword", etcdserverpb__auth_user_change_password_response, \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(USER_GRANT_ROLE, "/etcdserverpb.Auth/UserGrantRole", etcdserverpb__auth_user_grant_role_response,                \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(USER_REVOKE_ROLE, "/etcdserverpb.Auth/UserRevokeRole", etcdserverpb__auth_user_revoke_role_response,             \
      CALL_NEEDS_LEADER)                                                                                               \
    X(ROLE_ADD, "/etcdserverpb.Auth/RoleAdd", etcdserverpb__auth_role_add_response, CALL_NEEDS_LEADER)                 \
    X(ROLE_GET, "/etcdserverpb.Auth/RoleGet", etcdserverpb__auth_role_get_response,                                    \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(ROLE_LIST, "/etcdserverpb.Auth/RoleList", etcdserverpb__auth_role_list_response,                                 \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(ROLE_DELETE, "/etcdserverpb.Auth/RoleDelete", etcdserverpb__auth_role_delete_response, CALL_NEEDS_LEADER)        \
    X(ROLE_GRANT_PERMISSION, "/etcdserverpb.Auth/RoleGrantPermission",                                                 \
      etcdserverpb__auth_role_grant_permission_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                          \
    X(ROLE_REVOKE_PERMISSION, "/etcdserverpb.Auth/RoleRevokePermission",                                               \
      etcdserverpb__auth_role_revoke_permission_response, CALL_NEEDS_LEADER)                                           \
    X(REVOKE_TOKENS, "/coracle.Tokens/Revoke", etcdserverpb__auth_enable_response, CALL_NEEDS_LEADER)                  \
    X(LOCK, "/v3lockpb.Lock/Lock", v3lockpb__lock_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                       \
    X(CAMPAIGN, "/v3electionpb.Election/Campaign", v3electionpb__campaign_response,                                    \
      CALL_IDEMPOTENT | CALL_NEEDS_LEADER)                                                                             \
    X(LEADER, "/v3electionpb.Election/Leader", v3electionpb__leader_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)     \
    X(OBSERVE, "/v3electionpb.Election/Observe", v3electionpb__leader_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)   \
    X(BACKUP_REPORT, "/coracle.Backups/Report", etcdserverpb__auth_status_response, CALL_IDEMPOTENT | CALL_NEEDS_LEADER)

#define ETCD_METHOD_ENUM(name, path, response, traits) ETCD_##name,
enum client_method { ETCD_METHODS(ETCD_METHOD_ENUM) ETCD_METHOD_COUNT };
#undef ETCD_METHOD_ENUM

struct client_method_row {
    const char *path;
    const ProtobufCMessageDescriptor *response;
    unsigned traits;
};
/* Returns static data. */
const struct client_method_row *client_method_row(enum client_method method);

/* Returns a struct of `type`, which is entirely in `arena`. Returns NULL if the bytes are malformed. */
ProtobufCMessage *client_unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena);

/* Wraps `create` in a WatchRequest, which borrows it. */
Etcdserverpb__WatchRequest client_watch_request(Etcdserverpb__WatchCreateRequest *create);
/*
 * Returns the revision from which to resume a watch if its stream closes after `response`, so that no event is missed
 * or repeated. `start_revision` is the watch's current start revision; 0 means now. Watches with `fragment` aren't
 * supported. Callers can't simply use the revision in the response header: that is the store's current revision, which
 * a lagging watch hasn't reached.
 */
int64_t client_watch_next(int64_t start_revision, const Etcdserverpb__WatchResponse *response);

#endif
