#include "client/response_error.h"

#include "codec/json.h"

#define NO_SPACE_TEXT "etcdserver: mvcc: database space exceeded"

struct known_text {
    const char *text;
    enum error error;
};

/* Details or a remedy follow these, and may differ between releases. */
static const struct known_text beginnings[] = {
    {"coracle: prefix quota exceeded", ERR_PREFIX_QUOTA},
    {"coracle: this node rejects remote clients", ERR_CLOSED},
    {"coracle: an empty password works only on a node's own host", ERR_EMPTY_PASSWORD},
};

static const struct known_text texts[] = {
    {"etcdserver: key is not provided", ERR_EMPTY_KEY},
    {"etcdserver: key not found", ERR_KEY_MISSING},
    {"election: no leader", ERR_KEY_MISSING}, /* the election has no candidate */
    {"etcdserver: request is too large", ERR_TOO_LARGE},
    {"coracle: the key is longer than 65536 bytes", ERR_KEY_TOO_LARGE},
    {"coracle: the name of the user or role is longer than 65536 bytes", ERR_TOO_LARGE},
    {"bcrypt: password length exceeds 72 bytes", ERR_BAD_REQUEST},
    {"coracle: users and roles have reached their limit of 16 MiB; delete some", ERR_QUOTA},
    {"coracle: this client has reached its limit of leases; revoke some", ERR_TOO_MANY_LEASES},
    {"etcdserver: mvcc: required revision has been compacted", ERR_COMPACTED},
    {"etcdserver: mvcc: required revision is a future revision", ERR_FUTURE_REVISION},
    {NO_SPACE_TEXT, ERR_QUOTA},
    {"etcdserver: requested lease not found", ERR_LEASE_NOT_FOUND},
    {"etcdserver: lease already exists", ERR_LEASE_EXISTS},
    {"etcdserver: too many requests", ERR_OVERLOADED},
    {"etcdserver: no leader", ERR_NO_LEADER},
    {"etcdserver: not capable", ERR_OLD_MEMBERS},
    {"etcdserver: not leader", ERR_NO_LEADER}, /* not executed; another member might be the leader */
    {"etcdserver: leader changed", ERR_LEADER_CHANGED},
    /* The status would identify the next three, but the services for locks and elections always send UNKNOWN. */
    {"etcdserver: request timed out", ERR_TIMEOUT},
    {"etcdserver: server stopped", ERR_TIMEOUT},
    {"etcdserver: corrupt cluster", ERR_DIVERGED},
    {"etcdserver: rpc not supported for learner", ERR_LEARNER}, /* a voting member can serve the call */
    {"coracle: the node serves no data until authentication is on; retry", ERR_NOT_READY},
    {"there is no connection available", ERR_NOT_READY},
    {"coracle: a witness serves no clients", ERR_WITNESS},
    {"coracle: the cluster's memory is full; delete keys, or give the members more memory", ERR_NO_MEMORY},
    {"coracle: a member's files were deleted; writes are rejected", ERR_FILES_DELETED},
    /* Sent to an anonymous caller, and also when adding a user without a name. */
    {"etcdserver: user name is empty", ERR_ANONYMOUS},
    {"etcdserver: invalid auth token", ERR_BAD_AUTH_TOKEN},
    {"etcdserver: revision of auth store is old", ERR_STALE_AUTH_TOKEN},
    {"etcdserver: authentication failed, invalid user ID or password", ERR_BAD_PASSWORD},
    {"etcdserver: permission denied", ERR_DENIED},
    {ERROR_USER_DELETED_TEXT, ERR_DENIED},
    {"auth: permission denied", ERR_DENIED}, /* etcd 3.4 sends this text when it denies a Snapshot RPC */
    {"etcdserver: authentication is not enabled", ERR_AUTH_DISABLED},
    {"etcdserver: invalid auth management", ERR_INVALID_AUTH_CHANGE},
    {"etcdserver: user name already exists", ERR_USER_EXISTS},
    {"etcdserver: user name not found", ERR_USER_NOT_FOUND},
    {"etcdserver: role name already exists", ERR_ROLE_EXISTS},
    {"etcdserver: role name not found", ERR_ROLE_NOT_FOUND},
    {"etcdserver: role is not granted to the user", ERR_ROLE_NOT_GRANTED},
    {"etcdserver: permission is not granted to the role", ERR_PERMISSION_NOT_GRANTED},
};

enum error client_call_error(enum grpc_status status, struct bytes text)
{
    /* Servers send NO_SPACE_TEXT both for an exceeded quota and for a full disk. The status UNAVAILABLE means a full
       disk (api/etcd/etcd_error.h). */
    if (status == GRPC_UNAVAILABLE && bytes_equal(text, bytes_of_string(NO_SPACE_TEXT))) return ERR_NO_SPACE;
    for (size_t i = 0; i < ARRAY_COUNT(beginnings); i++) {
        if (bytes_has_prefix(text, bytes_of_string(beginnings[i].text))) return beginnings[i].error;
    }
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (bytes_equal(text, bytes_of_string(texts[i].text))) return texts[i].error;
    }
    switch (status) {
    case GRPC_OK:
        return ERR_OK;
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
    case GRPC_OUT_OF_RANGE:
        return ERR_BAD_REQUEST;
    case GRPC_NOT_FOUND:
        return ERR_NOT_FOUND;
    case GRPC_ALREADY_EXISTS:
        return ERR_EXISTS;
    case GRPC_PERMISSION_DENIED:
    case GRPC_UNAUTHENTICATED:
        return ERR_NO_PERMISSION;
    case GRPC_RESOURCE_EXHAUSTED:
        return ERR_TOO_LARGE; /* a message was too large; "too many requests" is matched by its text instead */
    case GRPC_UNIMPLEMENTED:
        return ERR_UNSUPPORTED;
    case GRPC_UNAVAILABLE: /* outcome unknown: etcd might send 'server stopped' after it has proposed the request */
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_CANCELLED:
        return ERR_TIMEOUT;
    case GRPC_DATA_LOSS:
        return ERR_DIVERGED;
    default:
        return ERR_INTERNAL;
    }
}

/* Reads {"error":{"code":…,"message":…}}. */
enum error client_rest_error(struct bytes body, struct buffer *message)
{
    struct arena arena = {0};
    const json_t *response = json_object_get(json_parse(body, &arena, NULL), "error");
    const char *code = json_get_text(response, "code"), *text = json_get_text(response, "message");
    enum error found = ERR_INTERNAL;
    for (unsigned i = 0; i < ERROR_COUNT; i++) {
        if (strcmp(error_code((enum error)i), code) == 0) found = (enum error)i;
    }
    if (text[0] == '\0') text = "unrecognized response; another service may be listening there, so check the port";
    buffer_append_string(message, text);
    arena_free(&arena);
    return found;
}

struct bytes client_cancel_reason(const char *cancel_reason)
{
    static const char before[] = " desc = ";
    const char *description = strstr(cancel_reason, before);
    return bytes_of_string(description != NULL ? description + strlen(before) : cancel_reason);
}

bool client_needs_auth_token(struct bytes text)
{
    enum error error = client_call_error(GRPC_UNKNOWN, text);
    return error == ERR_ANONYMOUS || error == ERR_BAD_AUTH_TOKEN || error == ERR_STALE_AUTH_TOKEN;
}
