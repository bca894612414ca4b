#include "api/etcd/etcd_error.h"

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

static const enum etcd_error etcd_errors[] = {
    [ERR_EMPTY_KEY] = ETCD_ERROR_EMPTY_KEY,
    [ERR_KEY_MISSING] = ETCD_ERROR_KEY_NOT_FOUND,
    [ERR_COMPACTED] = ETCD_ERROR_COMPACTED,
    [ERR_FUTURE_REVISION] = ETCD_ERROR_FUTURE_REVISION,
    [ERR_LEASE_NOT_FOUND] = ETCD_ERROR_LEASE_NOT_FOUND,
    [ERR_LEASE_EXISTS] = ETCD_ERROR_LEASE_EXISTS,
    [ERR_NO_MEMBER] = ETCD_ERROR_MEMBER_NOT_FOUND,
    [ERR_MEMBER_EXISTS] = ETCD_ERROR_MEMBER_EXISTS,
    [ERR_SUCCESSOR_EXISTS] = ETCD_ERROR_MEMBER_EXISTS,
    [ERR_URL_IN_USE] = ETCD_ERROR_PEER_URL_EXISTS,
    [ERR_NOT_A_LEARNER] = ETCD_ERROR_NOT_A_LEARNER,
    [ERR_LEARNER_BEHIND] = ETCD_ERROR_LEARNER_BEHIND,
    [ERR_TOO_MANY_LEARNERS] = ETCD_ERROR_TOO_MANY_LEARNERS,
    [ERR_TOO_MANY_MEMBERS] = ETCD_ERROR_TOO_MANY_LEARNERS,
    [ERR_LAST_VOTER] = ETCD_ERROR_NOT_ENOUGH_STARTED,
    [ERR_UNHEALTHY] = ETCD_ERROR_UNHEALTHY,
    [ERR_TOO_LARGE] = ETCD_ERROR_REQUEST_TOO_LARGE,
    [ERR_KEY_TOO_LARGE] = ETCD_ERROR_KEY_TOO_LARGE,
    [ERR_OVERLOADED] = ETCD_ERROR_TOO_MANY_REQUESTS,
    [ERR_NO_MEMORY] = ETCD_ERROR_NO_MEMORY,
    [ERR_FILES_DELETED] = ETCD_ERROR_FILES_DELETED,
    [ERR_NO_SPACE] = ETCD_ERROR_DISK_FULL,
    [ERR_TOO_MANY_LEASES] = ETCD_ERROR_TOO_MANY_LEASES,
    [ERR_QUOTA] = ETCD_ERROR_NO_SPACE,
    [ERR_PREFIX_QUOTA] = ETCD_ERROR_PREFIX_QUOTA,
    [ERR_NO_LEADER] = ETCD_ERROR_NO_LEADER,
    /* Like ERR_NO_LEADER, this tells the client that the request had no effect. */
    [ERR_NOT_READY] = ETCD_ERROR_NO_LEADER,
    [ERR_LEADER_CHANGED] = ETCD_ERROR_LEADER_CHANGED,
    [ERR_DIVERGED] = ETCD_ERROR_CORRUPT,
    [ERR_CORRUPT_FILE] = ETCD_ERROR_CORRUPT,
    [ERR_SHUTTING_DOWN] = ETCD_ERROR_STOPPED,
    [ERR_OLD_MEMBERS] = ETCD_ERROR_NOT_CAPABLE,
    [ERR_CLOSED] = ETCD_ERROR_CLOSED,
    [ERR_ANONYMOUS] = ETCD_ERROR_USER_EMPTY,
    [ERR_NO_USER_NAME] = ETCD_ERROR_USER_EMPTY,
    [ERR_BAD_AUTH_TOKEN] = ETCD_ERROR_INVALID_TOKEN,
    [ERR_STALE_AUTH_TOKEN] = ETCD_ERROR_OLD_AUTH_REVISION,
    [ERR_BAD_PASSWORD] = ETCD_ERROR_AUTH_FAILED,
    [ERR_EMPTY_PASSWORD] = ETCD_ERROR_EMPTY_PASSWORD,
    [ERR_DENIED] = ETCD_ERROR_PERMISSION_DENIED,
    [ERR_AUTH_DISABLED] = ETCD_ERROR_AUTH_NOT_ENABLED,
    [ERR_NO_ROOT_USER] = ETCD_ERROR_ROOT_USER_MISSING,
    [ERR_NO_ROOT_ROLE] = ETCD_ERROR_ROOT_ROLE_MISSING,
    [ERR_INVALID_AUTH_CHANGE] = ETCD_ERROR_INVALID_AUTH_MANAGEMENT,
    [ERR_USER_EXISTS] = ETCD_ERROR_USER_EXISTS,
    [ERR_USER_NOT_FOUND] = ETCD_ERROR_USER_NOT_FOUND,
    [ERR_NO_ROLE_NAME] = ETCD_ERROR_ROLE_EMPTY,
    [ERR_ROLE_EXISTS] = ETCD_ERROR_ROLE_EXISTS,
    [ERR_ROLE_NOT_FOUND] = ETCD_ERROR_ROLE_NOT_FOUND,
    [ERR_ROLE_NOT_GRANTED] = ETCD_ERROR_ROLE_NOT_GRANTED,
    [ERR_PERMISSION_NOT_GRANTED] = ETCD_ERROR_PERMISSION_NOT_GRANTED,
};

enum etcd_error etcd_error_of(enum error error)
{
    if (error == ERR_OK) return ETCD_ERROR_NONE;
    bool is_mapped = (size_t)error < ARRAY_COUNT(etcd_errors) && etcd_errors[error] != ETCD_ERROR_NONE;
    return is_mapped ? etcd_errors[error] : ETCD_ERROR_TIMEOUT;
}

int etcd_error_http_status(enum grpc_status status)
{
    static const int http_statuses[] = {
        [GRPC_OK] = 200,
        [GRPC_CANCELLED] = 499,
        [GRPC_INVALID_ARGUMENT] = 400,
        [GRPC_FAILED_PRECONDITION] = 400,
        [GRPC_OUT_OF_RANGE] = 400,
        [GRPC_DEADLINE_EXCEEDED] = 504,
        [GRPC_NOT_FOUND] = 404,
        [GRPC_ALREADY_EXISTS] = 409,
        [GRPC_ABORTED] = 409,
        [GRPC_PERMISSION_DENIED] = 403,
        [GRPC_UNAUTHENTICATED] = 401,
        [GRPC_RESOURCE_EXHAUSTED] = 429,
        [GRPC_UNIMPLEMENTED] = 501,
        [GRPC_UNAVAILABLE] = 503,
        [GRPC_UNKNOWN] = 500,
        [GRPC_INTERNAL] = 500,
        [GRPC_DATA_LOSS] = 500,
    };
    return (size_t)status < ARRAY_COUNT(http_statuses) ? http_statuses[status] : 500;
}

void etcd_error_write_json(enum grpc_status status, struct bytes text, struct buffer *out)
{
    json_append_format(out, "{'code':%d,'message':%.*s}", (int)status, JSON_BYTES(text));
}
