/*
 * role.c - `coracle role`: manages roles, which are named sets of permissions.
 */
#include <strings.h>

#include "cli/call.h"
#include "cli/keys/key_requests.h"
#include "cli/terminal.h"
#include "cli/users/role.h"
#include "client/blocking/rejection.h"
#include "store/store_request.h"

const char *const permission_types[] = {"read", "write", "readwrite"};

/* The root role permits everything, although it has no explicit permissions. */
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

/* Appends the permissions that include `right`, which is READ or WRITE. */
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

static struct range_options range;

/* ---- roles ---- */

static void print_role_get(struct call_run *run, const void *response, struct buffer *out)
{
    if (run->as_etcdctl) {
        permission_text_of_etcdctl(run->arguments[0], response, out);
    } else {
        permission_text(run->arguments[0], response, "", out);
    }
}

static void print_role_list(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__AuthRoleListResponse *list = response;
    (void)run;
    for (size_t i = 0; i < list->n_roles; i++) {
        terminal_append_name(out, bytes_of_string(list->roles[i]));
        buffer_append_byte(out, '\n');
    }
}

/* ---- permissions ---- */

static void fill_grant_permission(struct call_run *run, void *message)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest *request = message;
    size_t type = 0;
    while (type < PERMISSION_TYPE_COUNT && strcasecmp(run->arguments[1], permission_types[type]) != 0) type++;
    if (type == PERMISSION_TYPE_COUNT) {
        call_reject(run, CTL_BAD_ARGUMENTS, "unknown permission type \"%s\"; use read, write or readwrite",
                    run->arguments[1]);
        return;
    }
    request->perm = arena_alloc(&run->arena, sizeof *request->perm);
    authpb__permission__init(request->perm);
    request->perm->permtype = (Authpb__Permission__Type)type;
    range_read(&range, run->arguments + 2, run->argument_count - 2, &run->arena, &request->perm->key,
               &request->perm->range_end, &run->problem);
}

static void fill_revoke_permission(struct call_run *run, void *message)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest *request = message;
    range_read(&range, run->arguments + 1, run->argument_count - 1, &run->arena, &request->key, &request->range_end,
               &run->problem);
}

static void print_revoke_permission(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *request = run->request;
    const char *key = run->arguments[1], *end = (const char *)request->range_end.data;
    (void)response;
    if (!run->as_etcdctl) {
        buffer_append_string(out, "revoked\n");
        return;
    }
    if (request->range_end.len == 0) {
        buffer_append_format(out, "Permission of key %s", key);
    } else if (end[0] == '\0') {
        buffer_append_format(out, "Permission of range [%s, <open ended>", key);
    } else {
        buffer_append_format(out, "Permission of range [%s, %.*s)", key, (int)request->range_end.len, end);
    }
    buffer_append_format(out, " is revoked from role %s\n", request->role);
}

/* ---- flags and help ---- */

#define RANGE_TEXT "KEY alone is a single key; KEY END is the range from KEY up to END, excluding END.\n"

static const struct option_row range_flags[] = {PREFIX_ROWS(&range)};
static const struct option_row own_range_flags[] = {RANGE_ROW(&range)};

const struct call role_calls[] = {
    {.usage = "role add NAME",
     .summary = "add a role",
     .description = "Adds a role without any permissions.\n",
     .examples = "  coracle role add reader\n"
                 "  coracle role grant-permission reader read config/ --prefix\n"
                 "  coracle user grant-role alice reader\n",
     CALL_REQUEST(ETCD_ROLE_ADD, etcdserverpb__auth_role_add_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleAddRequest, name)},
     .done = "added",
     .ctl_done = "Role %s created"},
    {.usage = "role get NAME",
     .summary = "show a role's permissions",
     .description = "Prints the keys that a role may read and write.\n",
     .examples = "  coracle role get reader\n",
     CALL_REQUEST(ETCD_ROLE_GET, etcdserverpb__auth_role_get_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleGetRequest, role)},
     .print = print_role_get},
    {.usage = "role list",
     .summary = "list all roles",
     .description = "Prints the names of all roles.\n",
     CALL_REQUEST(ETCD_ROLE_LIST, etcdserverpb__auth_role_list_request),
     .print = print_role_list},
    {.usage = "role delete NAME",
     .summary = "delete a role",
     .description = "Deletes a role, and revokes it from all users.\n",
     .examples = "  coracle role delete reader\n",
     CALL_REQUEST(ETCD_ROLE_DELETE, etcdserverpb__auth_role_delete_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleDeleteRequest, role)},
     .done = "deleted",
     .ctl_done = "Role %s deleted"},
    {.usage = "role grant-permission ROLE read|write|readwrite KEY [END]",
     .ignores_more = true,
     .summary = "grant a role read or write access to keys",
     .description = "Grants a role read or write access to keys.\n" RANGE_TEXT
                    "To read a range, a user's permissions must together cover all of it.\n",
     .examples = "  coracle role grant-permission reader read config/ --prefix\n"
                 "  coracle role grant-permission writer readwrite \"\" --prefix    # all keys\n",
     .flags = CALL_FLAGS(range_flags),
     .own_flags = CALL_FLAGS(own_range_flags),
     CALL_REQUEST(ETCD_ROLE_GRANT_PERMISSION, etcdserverpb__auth_role_grant_permission_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleGrantPermissionRequest, name)},
     .fill = fill_grant_permission,
     .done = "granted",
     .ctl_done = "Role %s updated"},
    {.usage = "role revoke-permission ROLE KEY [END]",
     .ignores_more = true,
     .summary = "revoke a permission from a role",
     .description =
         "Revokes a permission from a role. Specify exactly the range that was granted: part of a range can't\n"
         "be revoked.\n",
     .examples = "  coracle role revoke-permission reader config/ --prefix\n",
     .flags = CALL_FLAGS(range_flags),
     .own_flags = CALL_FLAGS(own_range_flags),
     CALL_REQUEST(ETCD_ROLE_REVOKE_PERMISSION, etcdserverpb__auth_role_revoke_permission_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleRevokePermissionRequest, role)},
     .fill = fill_revoke_permission,
     .print = print_revoke_permission},
    {0},
};
