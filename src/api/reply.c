#include "api/handlers.h"

#include "api/audit/audit.h"
#include "codec/json.h"

#define LINK_PREFIX_BYTES_MAX 256u

void api_reply_head(const struct api_call *call, const struct http_response *response)
{
    struct http_response head = *response;
    if (!call->head && head.status != 304)
        load_count(call->awaited_request.caller.load, LOAD_BYTES_SENT, head.body_bytes);
    head.date = call->date;
    if (!call->keep_alive) head.closes = true;
    if (call->response != NULL) {
        *call->response = head;
    } else {
        http1_response_head(call->out, &head);
    }
}

enum api_wait api_reply(const struct api_call *call, const struct http_response *response, struct bytes body)
{
    struct http_response whole = *response;
    whole.body_bytes = body.size;
    api_reply_head(call, &whole);
    if (!call->head) buffer_append(call->out, body.data, body.size);
    return API_DONE;
}

enum api_wait api_reply_buffer(const struct api_call *call, const struct http_response *response, struct buffer *body)
{
    api_reply(call, response, buffer_bytes(body));
    buffer_free(body);
    return API_DONE;
}

enum api_wait api_reply_json(const struct api_call *call, struct buffer *body)
{
    buffer_append_byte(body, '\n');
    return api_reply_buffer(call, &(struct http_response){.status = 200, .content_type = API_JSON}, body);
}

/* Returns false unless the prefix is a path. Two leading slashes, or a backslash, would make it a link to another host. */
static bool is_link_prefix(struct bytes prefix)
{
    if (prefix.size == 0 || prefix.size > LINK_PREFIX_BYTES_MAX) return false;
    if (prefix.data[0] != '/' || bytes_has_prefix(prefix, bytes_of_string("//"))) return false;
    for (size_t i = 0; i < prefix.size; i++) {
        uint8_t byte = prefix.data[i], letter = byte | 0x20;
        bool is_alphanumeric = (letter >= 'a' && letter <= 'z') || (byte >= '0' && byte <= '9');
        if (!is_alphanumeric && (byte == 0 || strchr("/-._~%:@+", byte) == NULL)) return false;
    }
    return true;
}

void api_begin_link(struct api_call *call, const struct http1_request *request)
{
    struct bytes prefix = http1_request_header(request, "x-forwarded-prefix");
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == '/') prefix.size--;
    buffer_clear(&call->link);
    if (is_link_prefix(prefix)) buffer_append(&call->link, prefix.data, prefix.size);
}

/* Returns advice for the client, to be appended to error_text. */
static const char *advice_of(enum error error)
{
    static const char *const advice[ERROR_COUNT] = {
        [ERR_BAD_REQUEST] = "; see RFC 9112 for the syntax of an HTTP/1.1 request",
        [ERR_HEADERS_TOO_LARGE] = ": 65536 bytes, 100 fields",
        [ERR_TOO_LARGE] = ": a value is limited by --max-request-bytes (default 1572864)",
        [ERR_URI_TOO_LONG] = ": 212992 bytes",
        [ERR_BAD_HTTP_VERSION] = "; use HTTP/1.0 or HTTP/1.1",
        [ERR_UNSUPPORTED] = "; the only supported transfer coding is chunked",
        [ERR_NOT_READY] = "; see the node's log for details",
        [ERR_OVERLOADED] = " (this node's queue of requests that wait for the cluster is full)",
        [ERR_NO_LEADER] = ", or try another node",
        [ERR_SHUTTING_DOWN] = "; try another node",
        [ERR_TIMEOUT] = "; read the key to check whether the write was applied",
        [ERR_LEADER_CHANGED] = "; read the key to check whether the write was applied",
        [ERR_QUOTA] = ": delete keys, or raise the storage quota on all nodes; then run `coracle alarm disarm`",
        [ERR_LEASE_NOT_FOUND] = ": it has expired or was revoked, or its ID isn't in decimal; grant a new one",
        [ERR_ANONYMOUS] = "; send a user name and password (HTTP Basic), or an auth token (Bearer)",
        [ERR_DENIED] =
            "; `coracle user get` and `coracle role get` show the user's permissions, and root can grant more",
        [ERR_CROSS_ORIGIN] = ", not even reads; serve the page and the API from one origin, as in "
                             "docs/guides/reverse-proxy.md",
    };
    return advice[error] != NULL ? advice[error] : "";
}

void api_append_error(enum error error, struct bytes message, struct buffer *body)
{
    json_append_format(body, "{'error':{'code':%s,'message':%.*s}}\n", error_code(error), JSON_BYTES(message));
}

/* Appends nothing unless the error is about the caller's user. A wrong password identifies no user, so it reveals none. */
static void describe_denied_user(const struct api_call *call, enum error error, struct buffer *why)
{
    const struct caller *caller = &call->awaited_request.caller;
    if (error == ERR_ANONYMOUS && caller->has_ignored_certificate) {
        buffer_append_format(why,
                             "the client certificate doesn't count, because the request has a forwarding header "
                             "(Forwarded, X-Forwarded-For or X-Real-IP)%s. A client that isn't a proxy can omit that "
                             "header instead",
                             advice_of(error));
    }
    if ((error != ERR_DENIED && error != ERR_BAD_AUTH_TOKEN) || call->api->kv == NULL) return;

    const struct users *users = kv_users(call->api->kv);
    const struct user *user = caller->user != 0 ? users_find_id(users, caller->user) : NULL;
    if (permissions_lacks_certified_user(users, caller)) {
        buffer_append_string(why, "the client certificate names the user ");
        buffer_append_quoted(why, bytes_of_string(caller->common_name));
        buffer_append_string(why, ", " USERS_MISSING_TEXT);
    } else if (caller->problem == ERR_DENIED && caller->common_name == NULL) {
        buffer_append_string(why, "the auth token names a user " USERS_MISSING_TEXT);
    } else if (error == ERR_BAD_AUTH_TOKEN && caller->user != 0) {
        buffer_append_string(why, API_LOST_USER_TEXT);
    } else if (error == ERR_DENIED && user != NULL) {
        buffer_append_string(why, "permission denied for user ");
        buffer_append_quoted(why, buffer_bytes(&user->name));
        if (caller->common_name != NULL) buffer_append_string(why, " of the client certificate");
        buffer_append_string(why, advice_of(error));
    }
}

void api_describe_error(const struct api_call *call, enum error error, struct buffer *why, struct buffer *body)
{
    struct buffer text = {0};
    if (why == NULL) why = &text;
    if (why->size == 0) describe_denied_user(call, error, why);
    if (why->size == 0) {
        bool is_login = error == ERR_OVERLOADED && call->awaited_request.caller.problem == error;
        buffer_append_string(why, error_text(error));
        buffer_append_string(why, is_login ? ": too many passwords are waiting to be checked" : advice_of(error));
    }
    api_append_error(error, buffer_bytes(why), body);
    buffer_free(why);

    /* In etcd's interface, a missing key and a failed condition are successes. So is a missing lease that is only
       renewed or shown. */
    enum api_wait wait = call->awaited_request.wait;
    bool misses_lease = error == ERR_LEASE_NOT_FOUND && (wait == API_LEASE_RENEW || wait == API_LEASE_TIME);
    audit_rejected(call->awaited_request.caller.audit, misses_lease ? ERR_NOT_FOUND : error);
    if (error != ERR_NOT_FOUND && error != ERR_PRECONDITION && error != ERR_LOCK_HELD && !misses_lease)
        load_count_error(call->awaited_request.caller.load, error_code(error));
}

static enum api_wait write_error_response(const struct api_call *call, enum error error, const char *allow,
                                          struct buffer *why)
{
    int status = error_http_status(error);
    struct http_response response = {
        .status = status,
        .content_type = API_JSON,
        .allow = allow,
        .accept_encoding = error == ERR_CONTENT_ENCODING ? "identity" : NULL,
        .closes = error_scope_of(error) == SCOPE_CONNECTION,
        .retry_after_s = api_retry_after_s(status),
        .challenge = status != 401          ? NULL
                     : call->is_from_script ? HTTP_CHALLENGE_BEARER
                                            : HTTP_CHALLENGE_BASIC,
    };
    struct buffer body = {0};
    api_describe_error(call, error, why, &body);
    return api_reply_buffer(call, &response, &body);
}

enum api_wait api_fail_uncounted(const struct api_call *call, enum error error, struct buffer *why)
{
    return write_error_response(call, error, NULL, why);
}

enum api_wait api_fail(const struct api_call *call, enum error error, struct buffer *why)
{
    if (error == ERR_TOO_LARGE || error == ERR_KEY_TOO_LARGE)
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_REQUEST_SIZE);
    return api_fail_uncounted(call, error, why);
}

enum api_wait api_fail_write(const struct api_call *call, const struct kv_result *result)
{
    struct buffer why = {0};
    if (result->outcome != NULL) buffer_set(&why, result->outcome->text);
    return api_fail(call, result->error, &why);
}

enum api_wait api_fail_method(const struct api_call *call, const char *allow)
{
    struct buffer why = {0};
    buffer_append_format(&why, "method not allowed; this path supports %s", allow);
    return write_error_response(call, ERR_BAD_METHOD, allow, &why);
}

/* ---- keys and values ---- */

void api_begin_key_object(struct buffer *out, struct bytes key)
{
    if (key.size > 0 && memchr(key.data, 0, key.size) != NULL) {
        json_append_format(out, ",{'k_base64':");
        json_append_base64(out, key);
    } else {
        json_append_format(out, ",{");
        json_append_data(out, "k", key);
    }
}
