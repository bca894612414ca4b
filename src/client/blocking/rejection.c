#include "client/blocking/rejection.h"

#include "base/types.h"
#include "kv/users.h"
#include "store/store_request.h"

static void print_quoted(const char *before, struct bytes key, struct buffer *out)
{
    buffer_append_format(out, "%s\"", before);
    for (size_t i = 0; i < key.size; i++) {
        bool control = key.data[i] < ' ' || key.data[i] == 0x7f;
        buffer_append_format(out, control ? "\\x%02x" : "%c", key.data[i]);
    }
    buffer_append_byte(out, '"');
}

void rejection_append_range(struct bytes key, struct bytes end, struct buffer *out)
{
    struct bytes zero = bytes_of("", 1);
    struct buffer after_prefix = {0};
    range_append_prefix_end(key, &after_prefix);
    if (end.size == 0) {
        print_quoted("", key, out);
    } else if (bytes_equal(end, zero) && (key.size == 0 || bytes_equal(key, zero))) {
        buffer_append_string(out, "all keys");
    } else if (bytes_equal(end, buffer_bytes(&after_prefix))) {
        print_quoted("keys with prefix ", key, out);
    } else {
        print_quoted("keys from ", key, out);
        if (!bytes_equal(end, zero)) print_quoted(" up to ", end, out);
        buffer_append_string(out, bytes_equal(end, zero) ? " onward" : " (exclusive)");
    }
    buffer_free(&after_prefix);
}

/* ---- describing the denied operation ---- */

/* Appends the access that a lock or an election requires: reading and writing the prefix "NAME/", under which each
   waiting client creates a key. */
static void append_lock_prefix(ProtobufCBinaryData name, struct buffer *out)
{
    struct buffer key = {0}, end = {0};
    buffer_append(&key, name.data, name.len);
    buffer_append_byte(&key, '/');
    range_append_prefix_end(buffer_bytes(&key), &end);
    buffer_append_string(out, "read and write ");
    rejection_append_range(buffer_bytes(&key), buffer_bytes(&end), out);
    buffer_free(&key);
    buffer_free(&end);
}

/* Appends the operation that was denied. Returns false if the request isn't about keys. */
static bool append_operation(enum client_method method, const ProtobufCMessage *request, struct buffer *out)
{
    const void *message = request;
    if (method == ETCD_SNAPSHOT || method == ETCD_HASH_KV) {
        buffer_append_string(out, "read all keys (etcd requires the root role for this request)");
        return true;
    }
    if (message == NULL) return false;
    switch (method) {
    case ETCD_RANGE:
    case ETCD_RANGE_SERIALIZABLE: {
        const Etcdserverpb__RangeRequest *range = message;
        buffer_append_string(out, "read ");
        rejection_append_range(proto_bytes(range->key), proto_bytes(range->range_end), out);
        return true;
    }
    case ETCD_PUT: {
        const Etcdserverpb__PutRequest *put = message;
        buffer_append_string(out, put->prev_kv ? "read and write " : "write ");
        rejection_append_range(proto_bytes(put->key), bytes_of("", 0), out);
        return true;
    }
    case ETCD_DELETE: {
        const Etcdserverpb__DeleteRangeRequest *range = message;
        buffer_append_string(out, range->prev_kv ? "read and delete " : "delete ");
        rejection_append_range(proto_bytes(range->key), proto_bytes(range->range_end), out);
        return true;
    }
    case ETCD_WATCH: {
        const Etcdserverpb__WatchRequest *watch = message;
        buffer_append_string(out, "watch ");
        rejection_append_range(proto_bytes(watch->create_request->key), proto_bytes(watch->create_request->range_end),
                               out);
        return true;
    }
    case ETCD_TXN:
        buffer_append_string(out, "perform all operations of this transaction");
        return true;
    case ETCD_LEASE_REVOKE:
        buffer_append_string(out, "write all keys of this lease, which revoking it would delete");
        return true;
    case ETCD_LEASE_TIME_TO_LIVE:
        buffer_append_string(out, "read all keys of this lease");
        return true;
    case ETCD_LOCK:
        append_lock_prefix(((const V3lockpb__LockRequest *)message)->name, out);
        return true;
    case ETCD_CAMPAIGN:
        append_lock_prefix(((const V3electionpb__CampaignRequest *)message)->name, out);
        return true;
    default:
        return false;
    }
}

/* Returns what a GET of this path reads, or NULL if permissions for keys don't decide about it. */
static const char *rest_read_operation(const char *path)
{
    static const struct {
        const char *path, *operation;
    } reads[] = {
        {"/v1/quotas", "read all keys, which listing the quotas requires"},
        {"/v1/usage", "read all keys with this prefix"},
        {"/v1/history", "read the requested keys"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(reads); i++) {
        if (strncmp(path, reads[i].path, strlen(reads[i].path)) == 0) return reads[i].operation;
    }
    return NULL;
}

static struct suggestion suggest(const char *command, const char *argument, const char *effect)
{
    struct suggestion suggestion = {.command = command, .effect = effect};
    if (strlen(argument) >= sizeof suggestion.argument)
        return (struct suggestion){0}; /* it would name something else */
    text_format(suggestion.argument, sizeof suggestion.argument, "%s", argument);
    return suggestion;
}

/* `operation` is NULL if only the root role permits the request. */
static void append_denial(const struct client_credentials *who, const char *operation, struct buffer *out,
                          struct suggestion *suggestion)
{
    if (who->user != NULL) {
        buffer_append_format(out, "user \"%s\" may not ", who->user);
    } else if (who->certified_user != NULL) {
        buffer_append_format(out, "user \"%s\" of the client certificate may not ", who->certified_user);
    } else {
        buffer_append_string(out, who->token != NULL ? "the user of this token may not " : "this client may not ");
    }
    buffer_append_string(out, operation != NULL ? operation : "do this; it requires the root role");
    const char *user = who->user != NULL ? who->user : who->certified_user;
    if (operation != NULL && user != NULL) {
        *suggestion = suggest("user get", user, "shows the user's permissions");
        suggestion->flag = "--detail";
    }
}

void rejection_append_missing_user(const struct client_credentials *who, struct buffer *out)
{
    buffer_append_format(out, "the client certificate names the user \"%s\", " USERS_MISSING_TEXT, who->certified_user);
}

/* ---- users and roles ---- */

/* Returns the request's string field `name`, or the field `other` if there is no such field, or "". */
static const char *request_string_field(const ProtobufCMessage *request, const char *name, const char *other)
{
    if (request == NULL) return "";
    const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field_by_name(request->descriptor, name);
    if (field == NULL) field = protobuf_c_message_descriptor_get_field_by_name(request->descriptor, other);
    if (field == NULL || field->type != PROTOBUF_C_TYPE_STRING) return "";
    return *(char *const *)((const char *)request + field->offset);
}

bool rejection_explain(enum error error, const struct client_credentials *who, enum client_method method,
                       const ProtobufCMessage *request, struct buffer *out, struct suggestion *suggestion)
{
    *suggestion = (struct suggestion){0};
    const char *user = request_string_field(request, "user", "name"),
               *role = request_string_field(request, "role", "name");
    switch (error) {
    case ERR_DENIED: {
        struct buffer operation = {0};
        append_denial(who, append_operation(method, request, &operation) ? buffer_string(&operation) : NULL, out,
                      suggestion);
        buffer_free(&operation);
        return true;
    }
    case ERR_ANONYMOUS:
        buffer_append_string(out, "authentication is on, and no user was given; add --user=NAME");
        return true;
    case ERR_BAD_PASSWORD:
        buffer_append_format(out, "the password of \"%s\" is wrong, or there is no such user",
                             who->user != NULL ? who->user : "");
        return true;
    case ERR_BAD_AUTH_TOKEN:
        if (who->certified_user != NULL) {
            buffer_append_format(out, "user \"%s\" was deleted, or has got another password, since the request began",
                                 who->certified_user);
        } else {
            buffer_append_string(out, "the auth token is invalid or has expired; request a new one");
        }
        return true;
    case ERR_STALE_AUTH_TOKEN:
        buffer_append_string(out, "users or roles have changed since the auth token was issued; request a new one");
        return true;
    case ERR_USER_NOT_FOUND:
        buffer_append_format(out, "user \"%s\" not found", user);
        *suggestion = suggest("user list", "", NULL);
        return true;
    case ERR_ROLE_NOT_FOUND:
        buffer_append_format(out, "role \"%s\" not found", role);
        *suggestion = suggest("role list", "", NULL);
        return true;
    case ERR_USER_EXISTS:
        buffer_append_format(out, "user \"%s\" already exists", user);
        *suggestion = suggest("user passwd", user, "changes the password");
        return true;
    case ERR_ROLE_EXISTS:
        buffer_append_format(out, "role \"%s\" already exists", role);
        return true;
    case ERR_ROLE_NOT_GRANTED:
        buffer_append_format(out, "user \"%s\" doesn't have the role \"%s\"", user, role);
        *suggestion = suggest("user get", user, "lists the user's roles");
        return true;
    case ERR_PERMISSION_NOT_GRANTED:
        buffer_append_format(out, "role \"%s\" has no permission for exactly these keys", role);
        *suggestion = suggest("role get", role, "lists its permissions");
        return true;
    case ERR_INVALID_AUTH_CHANGE:
        if (method == ETCD_ROLE_GRANT_PERMISSION) {
            buffer_append_string(out, "the key range is empty; its end must sort after its first key");
            return true;
        }
        buffer_append_string(out, "the root user and its role are required while authentication is on");
        *suggestion = suggest("auth disable", "", "turns it off");
        return true;
    case ERR_UNHEALTHY:
        buffer_append_string(
            out, "too few members have been connected for at least 5 s; if they have just started, retry in "
                 "a few seconds, otherwise start the members that are down");
        return true;
    case ERR_OLD_MEMBERS:
        *suggestion = suggest("status", "", NULL);
        return false;
    default:
        return false;
    }
}

bool rejection_explain_rest(enum error error, const struct client_credentials *who, const char *method,
                            const char *path, struct buffer *out, struct suggestion *suggestion)
{
    *suggestion = (struct suggestion){0};
    if (error == ERR_DENIED) {
        append_denial(who, strcmp(method, "GET") == 0 ? rest_read_operation(path) : NULL, out, suggestion);
    } else if (error == ERR_NOT_FOUND && bytes_has_prefix(bytes_of_string(path), bytes_of_string("/v1/quotas"))) {
        buffer_append_string(out, "no quota has exactly this prefix");
        *suggestion = suggest("quota list", "", NULL);
    } else if (error == ERR_NOT_FOUND && bytes_has_prefix(bytes_of_string(path), bytes_of_string("/v1/backups"))) {
        buffer_append_string(out, "no such archive or backup is registered");
        *suggestion = suggest("archive list", "", NULL);
    } else {
        return rejection_explain(error, who, ETCD_METHOD_COUNT, NULL, out, suggestion);
    }
    return true;
}
