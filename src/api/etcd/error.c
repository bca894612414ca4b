#include "api/etcd/error.h"

#include "base/check.h"
#include "codec/json.h"

struct etcd_error_row {
    enum grpc_status status;
    const char *text;
};

#define ROW(name, code, text) [ETCD_ERROR_##name] = {(enum grpc_status)(code), text},
static const struct etcd_error_row rows[ETCD_ERROR_COUNT] = {[ETCD_ERROR_NONE] = {GRPC_OK, ""}, ETCD_ERRORS(ROW)};
#undef ROW

enum grpc_status etcd_error_status(enum etcd_error error)
{
    CHECK((unsigned)error < ETCD_ERROR_COUNT);
    return rows[error].status;
}

const char *etcd_error_text(enum etcd_error error)
{
    CHECK((unsigned)error < ETCD_ERROR_COUNT);
    return rows[error].text;
}

enum etcd_error etcd_error_of(enum error error)
{
    switch (error) {
    case ERR_OK:
        return ETCD_ERROR_NONE;
    case ERR_EMPTY_KEY:
        return ETCD_ERROR_EMPTY_KEY;
    case ERR_KEY_MISSING:
        return ETCD_ERROR_KEY_NOT_FOUND;
    case ERR_COMPACTED:
        return ETCD_ERROR_COMPACTED;
    case ERR_FUTURE_REVISION:
        return ETCD_ERROR_FUTURE_REVISION;
    case ERR_LEASE_NOT_FOUND:
        return ETCD_ERROR_LEASE_NOT_FOUND;
    case ERR_LEASE_EXISTS:
        return ETCD_ERROR_LEASE_EXISTS;
    case ERR_NO_MEMBER:
        return ETCD_ERROR_MEMBER_NOT_FOUND;
    case ERR_MEMBER_EXISTS:
    case ERR_SUCCESSOR_EXISTS:
        return ETCD_ERROR_MEMBER_EXISTS;
    case ERR_URL_TAKEN:
        return ETCD_ERROR_PEER_URL_EXISTS;
    case ERR_NOT_A_LEARNER:
        return ETCD_ERROR_NOT_A_LEARNER;
    case ERR_LEARNER_BEHIND:
        return ETCD_ERROR_LEARNER_BEHIND;
    case ERR_TOO_MANY_LEARNERS:
    case ERR_TOO_MANY_MEMBERS:
        return ETCD_ERROR_TOO_MANY_LEARNERS;
    case ERR_LAST_VOTER:
        return ETCD_ERROR_NOT_ENOUGH_STARTED;
    case ERR_UNHEALTHY:
        return ETCD_ERROR_UNHEALTHY;
    case ERR_TOO_LARGE:
    case ERR_KEY_TOO_LARGE:
        return ETCD_ERROR_REQUEST_TOO_LARGE;
    case ERR_OVERLOADED:
        return ETCD_ERROR_TOO_MANY_REQUESTS;
    case ERR_NO_SPACE:
        return ETCD_ERROR_DISK_FULL;
    case ERR_TOO_MANY_LEASES:
        return ETCD_ERROR_TOO_MANY_LEASES;
    case ERR_QUOTA:
        return ETCD_ERROR_NO_SPACE;
    case ERR_NO_LEADER:
    case ERR_NOT_READY: /* "no leader" also tells the client that the request had no effect */
        return ETCD_ERROR_NO_LEADER;
    case ERR_LEADER_CHANGED:
        return ETCD_ERROR_LEADER_CHANGED;
    case ERR_DIVERGED:
    case ERR_CORRUPT_FILE:
        return ETCD_ERROR_CORRUPT;
    case ERR_SHUTTING_DOWN:
        return ETCD_ERROR_STOPPED;
    case ERR_OLD_MEMBERS:
        return ETCD_ERROR_NOT_CAPABLE;
    case ERR_ANONYMOUS:
    case ERR_NO_USER_NAME:
        return ETCD_ERROR_USER_EMPTY;
    case ERR_BAD_TOKEN:
        return ETCD_ERROR_INVALID_TOKEN;
    case ERR_OLD_TOKEN:
        return ETCD_ERROR_OLD_AUTH_REVISION;
    case ERR_BAD_PASSWORD:
        return ETCD_ERROR_AUTH_FAILED;
    case ERR_DENIED:
        return ETCD_ERROR_PERMISSION_DENIED;
    case ERR_AUTH_IS_OFF:
        return ETCD_ERROR_AUTH_NOT_ENABLED;
    case ERR_NO_ROOT_USER:
        return ETCD_ERROR_ROOT_USER_MISSING;
    case ERR_NO_ROOT_ROLE:
        return ETCD_ERROR_ROOT_ROLE_MISSING;
    case ERR_BAD_PERMISSIONS:
        return ETCD_ERROR_INVALID_AUTH_MANAGEMENT;
    case ERR_USER_EXISTS:
        return ETCD_ERROR_USER_EXISTS;
    case ERR_USER_NOT_FOUND:
        return ETCD_ERROR_USER_NOT_FOUND;
    case ERR_NO_ROLE_NAME:
        return ETCD_ERROR_ROLE_EMPTY;
    case ERR_ROLE_EXISTS:
        return ETCD_ERROR_ROLE_EXISTS;
    case ERR_ROLE_NOT_FOUND:
        return ETCD_ERROR_ROLE_NOT_FOUND;
    case ERR_ROLE_NOT_GRANTED:
        return ETCD_ERROR_ROLE_NOT_GRANTED;
    case ERR_PERMISSION_NOT_GRANTED:
        return ETCD_ERROR_PERMISSION_NOT_GRANTED;
    default:
        return ETCD_ERROR_TIMEOUT;
    }
}

int etcd_error_http_status(enum grpc_status status)
{
    switch (status) {
    case GRPC_OK:
        return 200;
    case GRPC_CANCELLED:
        return 499;
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
    case GRPC_OUT_OF_RANGE:
        return 400;
    case GRPC_DEADLINE_EXCEEDED:
        return 504;
    case GRPC_NOT_FOUND:
        return 404;
    case GRPC_ALREADY_EXISTS:
    case GRPC_ABORTED:
        return 409;
    case GRPC_PERMISSION_DENIED:
        return 403;
    case GRPC_UNAUTHENTICATED:
        return 401;
    case GRPC_RESOURCE_EXHAUSTED:
        return 429;
    case GRPC_UNIMPLEMENTED:
        return 501;
    case GRPC_UNAVAILABLE:
        return 503;
    case GRPC_UNKNOWN:
    case GRPC_INTERNAL:
    case GRPC_DATA_LOSS:
        break;
    }
    return 500;
}

void etcd_error_write_json(enum grpc_status status, struct bytes text, struct buffer *out)
{
    buffer_append_format(out, "{\"code\":%d,\"message\":", (int)status);
    json_write_string(out, text);
    buffer_append_string(out, "}");
}
