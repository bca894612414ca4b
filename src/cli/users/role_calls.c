/*
 * role_calls.c - roles, which are named sets of permissions, and authentication as a whole.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "cli/cli.h"
#include "cli/keys/key_requests.h"
#include "cli/terminal.h"
#include "cli/users/permission_text.h"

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

/* Reads the keys from the arguments, beginning with number `first`. */
static void parse_permission_range(struct call_run *run, size_t first, ProtobufCBinaryData *key,
                                   ProtobufCBinaryData *end)
{
    range_read(&range, run->arguments + first, run->argument_count - first, &run->arena, key, end, &run->problem);
}

static void fill_grant_permission(struct call_run *run, void *message)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest *request = message;
    size_t type = 0;
    while (type < PERMISSION_TYPE_COUNT && strcasecmp(run->arguments[1], permission_types[type]) != 0) type++;
    if (type == PERMISSION_TYPE_COUNT) {
        call_reject(run, CTL_BAD_ARGUMENTS, "\"%s\" isn't a permission; give read, write or readwrite",
                    run->arguments[1]);
        return;
    }
    request->perm = arena_alloc(&run->arena, sizeof *request->perm);
    authpb__permission__init(request->perm);
    request->perm->permtype = (Authpb__Permission__Type)type;
    parse_permission_range(run, 2, &request->perm->key, &request->perm->range_end);
}

static void fill_revoke_permission(struct call_run *run, void *message)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest *request = message;
    parse_permission_range(run, 1, &request->key, &request->range_end);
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

/* ---- authentication ---- */

/* Returns true if the cluster has several members and no secret. Returns false if the server doesn't say, as etcd. */
static bool lacks_cluster_secret(struct call_run *run)
{
    const json_t *root = session_call_json(run->session, "GET", "/v1/cluster/members", "", "admission", &run->arena);
    if (root == NULL) return false;
    bool has_several = json_array_size(json_object_get(root, "members")) > 1;
    return has_several && !json_get_flag(json_object_get(root, "admission"), "secret");
}

/* Turns authentication on. Gives the user root its role first, if only that is missing. */
static int run_auth_enable(struct call_run *run)
{
    static char root[] = "root";
    Etcdserverpb__AuthEnableRequest request = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    Etcdserverpb__AuthRoleAddRequest role = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthUserGrantRoleRequest grant = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    role.name = grant.user = grant.role = root;
    if (!call_connect(run, false)) return run->exit_code;
    bool lacks_secret = lacks_cluster_secret(run); /* afterwards, only a user may ask */
    const void *response = call_try_request(run, ETCD_AUTH_ENABLE, &request.base);
    if (response == NULL && strstr(session_error_text(run->session), "does not have root role") != NULL) {
        bool good =
            call_try_request(run, ETCD_ROLE_ADD, &role.base) != NULL || session_error(run->session) == ERR_ROLE_EXISTS;
        good = good && call_try_request(run, ETCD_USER_GRANT_ROLE, &grant.base) != NULL;
        if (good) response = call_try_request(run, ETCD_AUTH_ENABLE, &request.base);
    }
    bool lacks_root = response == NULL && strstr(session_error_text(run->session), "root user does not exist") != NULL;
    if (lacks_root && !run->as_etcdctl) {
        return remote_fail_with(run->session, ERR_USER_NOT_FOUND,
                                "there is no user root yet; add it with `coracle user add root`");
    }
    if (response == NULL) return call_fail(run);
    run->format = CALL_SIMPLE; /* etcdctl has no other format for this answer */
    if (!call_print_response(run, ETCD_AUTH_ENABLE, response))
        puts(run->as_etcdctl ? "Authentication Enabled" : "authentication is on");
    if (lacks_secret) {
        fputs(
            "warning: the cluster has no secret, so a member that loses its disk now needs a join token from `coracle "
            "member replace`, unless its peer certificate admits it. To avoid that, restart the nodes one by one with "
            "the same --cluster-secret-file\n",
            stderr);
    }
    return run->exit_code;
}

static void fill_auth_disable(struct call_run *run, void *message)
{
    (void)message;
    run->format = CALL_SIMPLE; /* as above */
}

static void print_auth_status(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__AuthStatusResponse *status = response;
    if (run->as_etcdctl) {
        buffer_append_format(out, "Authentication Status: %s\nAuthRevision: %" PRIu64 "\n",
                             status->enabled ? "true" : "false", status->authrevision);
    } else {
        buffer_append_format(out, "authentication is %s\nrevision %" PRIu64 "\n", status->enabled ? "on" : "off",
                             status->authrevision);
    }
}

/* ---- the rows ---- */

#define RANGE_TEXT "KEY alone means this one key; with END, all keys from KEY up to END, without END itself.\n"

static const struct option_row range_flags[] = {PREFIX_ROWS(&range)};
static const struct option_row own_range_flags[] = {RANGE_ROW(&range)};

const struct call role_calls[] = {
    {.usage = "role add NAME",
     .summary = "add a role",
     .description = "Adds a role, which permits nothing yet.\n",
     .examples = "  coracle role add reader\n"
                 "  coracle role grant-permission reader read config/ --prefix\n"
                 "  coracle user grant-role alice reader\n",
     CALL_REQUEST(ETCD_ROLE_ADD, etcdserverpb__auth_role_add_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleAddRequest, name)},
     .done = "added",
     .ctl_done = "Role %s created"},
    {.usage = "role get NAME",
     .summary = "show what a role permits",
     .examples = "  coracle role get reader\n",
     CALL_REQUEST(ETCD_ROLE_GET, etcdserverpb__auth_role_get_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleGetRequest, role)},
     .print = print_role_get},
    {.usage = "role list",
     .summary = "list all roles",
     CALL_REQUEST(ETCD_ROLE_LIST, etcdserverpb__auth_role_list_request),
     .print = print_role_list},
    {.usage = "role delete NAME",
     .summary = "delete a role",
     .description = "Deletes a role, and takes it from all users who have it.\n",
     .examples = "  coracle role delete reader\n",
     CALL_REQUEST(ETCD_ROLE_DELETE, etcdserverpb__auth_role_delete_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleDeleteRequest, role)},
     .done = "deleted",
     .ctl_done = "Role %s deleted"},
    {.usage = "role grant-permission ROLE read|write|readwrite KEY [END]",
     .ignores_more = true,
     .summary = "let a role read or write keys",
     .description = "Lets a role read or write keys.\n" RANGE_TEXT
                    "To read a range of keys, a user needs permissions that cover all of it together.\n",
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
     .summary = "take a permission from a role",
     .description =
         "Takes a permission from a role. Give the same keys as when it was granted: a part of them can't be\n"
         "taken away.\n",
     .examples = "  coracle role revoke-permission reader config/ --prefix\n",
     .flags = CALL_FLAGS(range_flags),
     .own_flags = CALL_FLAGS(own_range_flags),
     CALL_REQUEST(ETCD_ROLE_REVOKE_PERMISSION, etcdserverpb__auth_role_revoke_permission_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleRevokePermissionRequest, role)},
     .fill = fill_revoke_permission,
     .print = print_revoke_permission},
    {.usage = "auth enable",
     .summary = "turn authentication on",
     .description =
         "Turns authentication on. From then on each request needs a user, and is refused if none of the\n"
         "user's roles permits it. There has to be a user root, who gets the role root and may do everything.\n"
         "Give your programs their users first: those without one are refused at once.\n",
     .examples = "  coracle user add root\n"
                 "  coracle auth enable\n"
                 "  coracle get greeting --user=root\n",
     .run = run_auth_enable},
    {.usage = "auth disable",
     .summary = "turn authentication off",
     .description = "Turns authentication off: then everybody who reaches the cluster may do everything. Users and\n"
                    "roles stay, for the next time.\n",
     .examples = "  coracle auth disable --user=root\n",
     CALL_REQUEST(ETCD_AUTH_DISABLE, etcdserverpb__auth_disable_request),
     .fill = fill_auth_disable,
     .done = "authentication is off",
     .ctl_done = "Authentication Disabled"},
    {.usage = "auth status",
     .summary = "show whether it is on",
     .description = "Prints whether authentication is on, and the revision of the users and roles, which grows with\n"
                    "each change.\n",
     CALL_REQUEST(ETCD_AUTH_STATUS, etcdserverpb__auth_status_request),
     .print = print_auth_status},
    {0},
};
