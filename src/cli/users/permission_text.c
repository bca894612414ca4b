#include "cli/users/permission_text.h"

#include "base/types.h"
#include "session/rejection.h"
#include "store/store_request.h"

const char *const permission_types[] = {"read", "write", "readwrite"};

/* The role root permits everything, though it has no permissions of its own. */
static bool permits_all(const char *role, const Etcdserverpb__AuthRoleGetResponse *response)
{
    return strcmp(role, "root") == 0 && response->n_perm == 0;
}

void permission_text(const char *role, const Etcdserverpb__AuthRoleGetResponse *response, const char *indent,
                     struct buffer *out)
{
    if (permits_all(role, response)) buffer_append_format(out, "%sreadwrite  all keys\n", indent);
    for (size_t i = 0; i < response->n_perm; i++) {
        const Authpb__Permission *permission = response->perm[i];
        unsigned type = (unsigned)permission->permtype;
        buffer_append_format(out, "%s%-9s  ", indent,
                             type < PERMISSION_TYPE_COUNT ? permission_types[type] : "unknown");
        rejection_append_range(proto_bytes(permission->key), proto_bytes(permission->range_end), out);
        buffer_append_byte(out, '\n');
    }
}

/* Appends the permissions for `right`, READ or WRITE. */
static void append_permissions_of_type(const Etcdserverpb__AuthRoleGetResponse *response,
                                       Authpb__Permission__Type right, struct buffer *out)
{
    for (size_t i = 0; i < response->n_perm; i++) {
        const Authpb__Permission *permission = response->perm[i];
        struct bytes key = proto_bytes(permission->key), end = proto_bytes(permission->range_end);
        if (permission->permtype != right && permission->permtype != AUTHPB__PERMISSION__TYPE__READWRITE) continue;
        struct buffer after_prefix = {0};
        range_append_prefix_end(key, &after_prefix);
        buffer_append_string(out, end.size > 0 ? "\t[" : "\t");
        buffer_append(out, key.data, key.size);
        if (bytes_equal(end, bytes_of("", 1))) {
            buffer_append_string(out, ", <open ended>");
        } else if (end.size > 0) {
            buffer_append_format(out, ", %.*s)", (int)end.size, (const char *)end.data);
        }
        if (end.size > 0 && key.size > 0 && bytes_equal(end, buffer_bytes(&after_prefix))) {
            buffer_append_format(out, " (prefix %.*s)", (int)key.size, (const char *)key.data);
        }
        buffer_append_byte(out, '\n');
        buffer_free(&after_prefix);
    }
}

void permission_text_of_etcdctl(const char *role, const Etcdserverpb__AuthRoleGetResponse *response, struct buffer *out)
{
    const char *all = permits_all(role, response) ? "\t[, <open ended>\n" : "";
    buffer_append_format(out, "Role %s\nKV Read:\n%s", role, all);
    append_permissions_of_type(response, AUTHPB__PERMISSION__TYPE__READ, out);
    buffer_append_format(out, "KV Write:\n%s", all);
    append_permissions_of_type(response, AUTHPB__PERMISSION__TYPE__WRITE, out);
}
