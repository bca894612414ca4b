#include "api/audit/audit_fields.h"

#include <inttypes.h>

#include "api/etcd/kv_codec.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"
#include "replog/host/member.h"

#define KEYS_ROOT "/v1/data/"
#define LOCKS_ROOT "/v1/locks/"

void audit_append_text(struct buffer *out, const char *name, struct bytes text)
{
    struct bytes shown = text;
    if (text.size > AUDIT_TEXT_BYTES_MAX) {
        shown.size = AUDIT_TEXT_BYTES_MAX;
        /* Don't truncate in the middle of a UTF-8 character. */
        for (int i = 0; i < 3 && (text.data[shown.size] & 0xc0) == 0x80; i++) shown.size--;
    }
    json_append_data(out, name, shown);
    if (shown.size == text.size) return;
    json_append_name(out, name, "_bytes");
    buffer_append_decimal(out, text.size);
}

void audit_append_range(struct buffer *out, struct bytes key, struct bytes range_end)
{
    audit_append_text(out, "key", key);
    if (range_end.size > 0) audit_append_text(out, "range_end", range_end);
}

void audit_append_number(struct buffer *out, const char *name, uint64_t number)
{
    json_append_name(out, name, "");
    buffer_append_decimal(out, number);
}

void audit_append_id(struct buffer *out, const char *name, uint64_t id)
{
    if (id == 0) return;
    json_append_name(out, name, "");
    json_append_format(out, "'%016" PRIx64 "'", id);
}

/* ---- requests ---- */

static void audit_append_encoded(struct buffer *out, const char *name, struct bytes encoded, bool plus_is_space)
{
    struct buffer text = {0}, decoded = {0};
    if (encoded.data == NULL) return;
    buffer_append(&text, encoded.data, encoded.size);
    for (size_t i = 0; plus_is_space && i < text.size; i++) {
        if (text.data[i] == '+') text.data[i] = ' ';
    }
    bool good = http1_percent_decode(buffer_bytes(&text), &decoded);
    audit_append_text(out, name, good ? buffer_bytes(&decoded) : encoded);
    buffer_free(&text);
    buffer_free(&decoded);
}

/* Returns true if a request to this path covers all keys unless it names a key or prefix. */
static bool defaults_to_all_keys(const struct http1_request *request)
{
    static const char *const paths[] = {"/v1/data", "/v1/history", "/v1/usage", "/v1/watch"};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if (bytes_equal(request->path, bytes_of_string(paths[i]))) return request->method != HTTP1_POST;
    }
    return false;
}

void audit_append_http(struct buffer *method, struct buffer *subject, const struct http1_request *request)
{
    static const char *const names[] = {[HTTP1_GET] = "GET ",
                                        [HTTP1_HEAD] = "HEAD ",
                                        [HTTP1_POST] = "POST ",
                                        [HTTP1_PUT] = "PUT ",
                                        [HTTP1_DELETE] = "DELETE "};
    struct bytes path = request->path;
    size_t root = strlen(KEYS_ROOT);
    if (path.size >= root && memcmp(path.data, KEYS_ROOT, root) == 0) {
        audit_append_encoded(subject, "key", bytes_of(path.data + root, path.size - root), false);
        path.size = root - 1;
    } else if (bytes_has_prefix(path, bytes_of_string(LOCKS_ROOT))) {
        root = strlen(LOCKS_ROOT);
        audit_append_encoded(subject, "name", bytes_of(path.data + root, path.size - root), false);
        path.size = root - 1;
        /* Log the "key" and "prefix" query parameters only for routes that use them. Otherwise the audit line could
           name a key that the request never accessed. */
    } else if (defaults_to_all_keys(request)) {
        audit_append_encoded(subject, "key", http1_query_parameter(request->query, "key"), true);
        audit_append_encoded(subject, "prefix", http1_query_parameter(request->query, "prefix"), true);
        if (subject->size == 0) audit_append_text(subject, "prefix", bytes_of("", 0));
    }
    struct buffer text = {0};
    bool is_known = (size_t)request->method < ARRAY_COUNT(names) && names[request->method] != NULL;
    buffer_append_string(&text, is_known ? names[request->method] : "? ");
    buffer_append(&text, path.data, path.size);
    audit_append_text(method, "method", buffer_bytes(&text));
    buffer_free(&text);
}

static bool audit_begins_with(const ProtobufCMessageDescriptor *type, const char *field_name)
{
    return type->n_fields > 0 && strcmp(type->fields[0].name, field_name) == 0;
}

/* `field` is a string or bytes. */
static struct bytes audit_text_of(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field)
{
    const void *at = (const char *)message + field->offset;
    if (field->type == PROTOBUF_C_TYPE_STRING) return bytes_of_string(*(char *const *)at);
    return proto_bytes(*(const ProtobufCBinaryData *)at);
}

/* Appends the key, name or lease that a request refers to, for request types that the server unpacks with
   protobuf-c. */
static void append_unpacked(struct buffer *out, const ProtobufCMessageDescriptor *type, struct bytes message)
{
    bool is_lease = type == &etcdserverpb__lease_time_to_live_request__descriptor; /* its response may list keys */
    bool has_key = audit_begins_with(type, "key");
    bool has_name =
        audit_begins_with(type, "name") || audit_begins_with(type, "user") || audit_begins_with(type, "role");
    if (!is_lease && !has_key && !has_name) return;

    struct arena arena = {0};
    ProtobufCMessage *request;
    if (protobuf_unpack(type, message, PROTOBUF_REQUEST_BYTES_MAX + message.size, &arena, &request, NULL) ==
        PROTOBUF_OK) {
        if (is_lease) {
            audit_append_id(out, "lease", (uint64_t)((const Etcdserverpb__LeaseTimeToLiveRequest *)request)->id);
        } else {
            audit_append_text(out, has_key ? "key" : "name", audit_text_of(request, &type->fields[0]));
        }
    }
    arena_free(&arena);
}

/* Uses the same parser and limits as the code that executes the request. Otherwise a client could hide a key from the
   audit log, in a message that only one of the two parsers accepts. */
void audit_append_message(struct buffer *out, const ProtobufCMessageDescriptor *type, struct bytes message)
{
    if (type == &etcdserverpb__range_request__descriptor) {
        struct range_request range;
        etcd_read_range(message, &range);
        audit_append_range(out, range.key, range.range_end);
    } else if (type == &etcdserverpb__put_request__descriptor) {
        struct put_request put;
        etcd_read_put(message, &put);
        audit_append_text(out, "key", put.key);
    } else if (type == &etcdserverpb__delete_range_request__descriptor) {
        struct delete_request delete;
        etcd_read_delete(message, &delete);
        audit_append_range(out, delete.key, delete.range_end);
    } else {
        append_unpacked(out, type, message);
    }
}

/* ---- commands ---- */

const char *audit_action_of(const struct command *command)
{
    static const char *const of_users[] = {
        [USERS_ENABLE] = "auth_enable",
        [USERS_DISABLE] = "auth_disable",
        [USER_ADD] = "user_add",
        [USER_DELETE] = "user_delete",
        [USER_PASSWORD] = "user_password",
        [USER_GRANT] = "user_grant_role",
        [USER_REVOKE] = "user_revoke_role",
        [ROLE_ADD] = "role_add",
        [ROLE_DELETE] = "role_delete",
        [ROLE_GRANT] = "role_grant_permission",
        [ROLE_REVOKE] = "role_revoke_permission",
        [USERS_ENABLE_WITH_ROOT] = "auth_enable",
        [USERS_REVOKE_TOKENS] = "auth_revoke_tokens",
    };
    switch (command->kind) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
    case COMMAND_TXN:
    case COMMAND_COMPACT:
    case COMMAND_LEASE_GRANT:
    case COMMAND_LEASE_REVOKE:
        return command_kind_name(command->kind);
    case COMMAND_OWN_COMPACT:
        return command_kind_name(COMMAND_COMPACT);
    case COMMAND_ALARM:
        return command->alarm_change.raised ? "alarm_raise" : "alarm_disarm";
    case COMMAND_BACKUP_EVENT:
        return backup_event_forgets(&command->backup_event) ? "backup_forget" : NULL;
    case COMMAND_PREFIX_QUOTA:
        return prefix_quota_has_limit(&command->prefix_quota) ? "quota_set" : "quota_remove";
    case COMMAND_USERS:
        return (size_t)command->users.kind < ARRAY_COUNT(of_users) ? of_users[command->users.kind] : NULL;
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_JUMP:
    case COMMAND_LEASE_CHECKPOINT:
        break;
    }
    return NULL;
}

static void append_users_change(struct buffer *out, const struct users_change *change)
{
    if (change->name.size > 0) audit_append_text(out, "name", change->name);
    if (change->role.size > 0) audit_append_text(out, "role", change->role);
    if (change->kind == ROLE_GRANT) {
        enum permission_type type = change->permission.type;
        const char *name = type == PERMISSION_READ ? "read" : type == PERMISSION_WRITE ? "write" : "readwrite";
        audit_append_text(out, "permission", bytes_of_string(name));
    }
    if (change->kind == ROLE_GRANT || change->kind == ROLE_REVOKE) {
        audit_append_range(out, change->permission.key, change->permission.range_end);
    }
}

void audit_append_command(struct buffer *out, const struct command *command)
{
    switch (command->kind) {
    case COMMAND_PUT:
        audit_append_text(out, "key", command->put.key);
        audit_append_id(out, "lease", command->put.lease);
        break;
    case COMMAND_DELETE:
        audit_append_range(out, command->delete.key, command->delete.range_end);
        break;
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
        audit_append_number(out, "to_revision", (uint64_t)command->compact);
        break;
    case COMMAND_LEASE_GRANT:
        audit_append_id(out, "lease", command->grant.id);
        audit_append_number(out, "ttl", (uint64_t)command->grant.ttl_s);
        break;
    case COMMAND_LEASE_REVOKE:
        audit_append_id(out, "lease", command->revoke);
        break;
    case COMMAND_ALARM: {
        struct alarm alarm = command->alarm_change.alarm;
        const char *type = alarm.type == ALARM_NO_SPACE ? "NOSPACE" : alarm.type == ALARM_CORRUPT ? "CORRUPT" : "NONE";
        audit_append_text(out, "alarm", bytes_of_string(type));
        audit_append_id(out, "member", alarm.member);
        break;
    }
    case COMMAND_BACKUP_EVENT:
        if (command->backup_event.target.size > 0) audit_append_text(out, "name", command->backup_event.target);
        break;
    case COMMAND_PREFIX_QUOTA: {
        const struct prefix_quota *quota = &command->prefix_quota;
        audit_append_text(out, "name", quota->pattern);
        if (quota->limit.keys != 0) audit_append_number(out, "max_keys", quota->limit.keys);
        if (quota->limit.bytes != 0) audit_append_number(out, "max_bytes", quota->limit.bytes);
        break;
    }
    case COMMAND_USERS:
        append_users_change(out, &command->users);
        break;
    case COMMAND_TXN: /* audit_append_txn lists its keys */
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_JUMP:
    case COMMAND_LEASE_CHECKPOINT:
        break;
    }
}

/* ---- lists of keys ---- */

struct key_list {
    struct buffer *out;
    const char *name;
    const struct audit_line_breaker *breaker; /* may be NULL */
    bool is_empty;                            /* the list has no item on the current line yet */
    bool is_truncated;
};

static void list_begin(struct key_list *list)
{
    json_append_name(list->out, list->name, "");
    json_append_format(list->out, "[");
    list->is_empty = true;
}

static void list_add(struct key_list *list, const char *action, struct bytes key, struct bytes range_end)
{
    struct buffer *out = list->out;
    if (!list->is_empty && out->size >= AUDIT_LIST_BYTES_MAX) {
        json_append_format(out, "],'more':true");
        list->is_truncated = list->breaker == NULL;
        if (list->is_truncated) return;
        list->breaker->next_line(list->breaker->user);
        list_begin(list);
    }

    json_append_format(out, ",{");
    list->is_empty = false;
    audit_append_text(out, "action", bytes_of_string(action));
    audit_append_range(out, key, range_end);
    json_append_format(out, "}");
}

/* Returns true if the list is complete. */
static bool list_end(const struct key_list *list)
{
    if (!list->is_truncated) json_append_format(list->out, "]");
    return !list->is_truncated;
}

static void list_txn(struct key_list *list, const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count && !list->is_truncated; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == TXN_RANGE) list_add(list, "read", op->range.key, op->range.range_end);
        if (op->kind == TXN_PUT) list_add(list, "put", op->put.key, bytes_of(NULL, 0));
        if (op->kind == TXN_DELETE) list_add(list, "delete", op->delete.key, op->delete.range_end);
        if (op->kind == TXN_NESTED) list_txn(list, &op->nested);
    }
    for (uint32_t i = 0; i < txn->compare_count && !list->is_truncated; i++) {
        list_add(list, "compare", txn->compares[i].key, txn->compares[i].range_end);
    }
}

bool audit_append_txn(struct buffer *out, const struct txn *txn, const struct audit_line_breaker *breaker)
{
    struct key_list list = {.out = out, .name = "keys", .breaker = breaker};
    list_begin(&list);
    list_txn(&list, txn);
    return list_end(&list);
}

bool audit_append_changes(struct buffer *out, const struct store *store, store_revision after,
                          const struct audit_line_breaker *breaker)
{
    struct key_list list = {.out = out, .name = "changes", .breaker = breaker};
    list_begin(&list);
    const struct store_record *record;
    uint64_t position = 0;
    while (!list.is_truncated && store_history_next(store, after, &position, &record, 1) == 1) {
        list_add(&list, store_record_is_tombstone(record) ? "delete" : "put", store_record_key(record),
                 bytes_of(NULL, 0));
    }
    return list_end(&list);
}

void audit_append_member_change(struct buffer *out, const struct entry *entry)
{
    static const char *const actions[] = {[MEMBER_ADD] = "member_add",
                                          [MEMBER_REMOVE] = "member_remove",
                                          [MEMBER_UPDATE] = "member_update",
                                          [MEMBER_PROMOTE] = "member_promote",
                                          [MEMBERS_RAISE_RELEASE] = "upgrade"};
    struct member_change change;
    if (!member_change_read(entry, &change)) return;
    audit_append_text(out, "action", bytes_of_string(actions[change.kind]));
    audit_append_id(out, "member", change.member.id);
    if (change.member.node_id[0] != '\0') audit_append_text(out, "name", bytes_of_string(change.member.node_id));
    if (change.member.peer_urls.count > 0) {
        char address[ADDRESS_TEXT_BYTES];
        const struct member_url *url = &change.member.peer_urls.items[0];
        address_format(address, sizeof address, url->host, url->port);
        audit_append_text(out, "peer", bytes_of_string(address));
    }
    if (!change.forced) return;
    json_append_name(out, "forced", "");
    json_append_format(out, "true");
}
