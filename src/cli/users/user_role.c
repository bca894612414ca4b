/*
 * user_role.c - `coracle user` and `coracle role`: users, passwords, and roles, which are named sets of permissions.
 */
#include "cli/call.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/credentials.h"
#include "cli/keys/key_requests.h"
#include "cli/terminal.h"
#include "client/blocking/rejection.h"
#include "store/store_request.h"

/* ---- printing permissions ---- */

/* Indexed by the values of etcd's protobuf enum. */
static const char *const permission_types[] = {"read", "write", "readwrite"};

/* The root role permits everything, although it has no explicit permissions. */
static bool permits_all(const char *role, const Etcdserverpb__AuthRoleGetResponse *response)
{
    return strcmp(role, "root") == 0 && response->n_perm == 0;
}

/* Appends a line for each permission, with `indent` before it. */
static void permission_text(const char *role, const Etcdserverpb__AuthRoleGetResponse *response, const char *indent,
                            struct buffer *out)
{
    if (permits_all(role, response)) buffer_append_format(out, "%sreadwrite  all keys\n", indent);
    for (size_t i = 0; i < response->n_perm; i++) {
        const Authpb__Permission *permission = response->perm[i];
        unsigned type = (unsigned)permission->permtype;
        buffer_append_format(out, "%s%-9s  ", indent,
                             type < ARRAY_COUNT(permission_types) ? permission_types[type] : "unknown");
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

/* Appends the permissions in etcdctl's format: the readable ranges, then the writable ones. */
static void permission_text_of_etcdctl(const char *role, const Etcdserverpb__AuthRoleGetResponse *response,
                                       struct buffer *out)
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
    while (type < ARRAY_COUNT(permission_types) && strcasecmp(run->arguments[1], permission_types[type]) != 0) type++;
    if (type == ARRAY_COUNT(permission_types)) {
        call_reject(run, CTL_BAD_ARGUMENTS, "unknown permission type \"%s\"; use read, write or readwrite",
                    run->arguments[1]);
        return;
    }
    if (!run->as_etcdctl && range.from_key && run->arguments[2][0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS, "KEY is empty; is a shell variable unset? For all keys, use \"\" --prefix");
        return;
    }
    request->perm = arena_alloc(&run->arena, sizeof *request->perm);
    authpb__permission__init(request->perm);
    request->perm->permtype = (Authpb__Permission__Type)type;
    range.as_etcdctl = run->as_etcdctl;
    range_read(&range, run->arguments + 2, run->argument_count - 2, &run->arena, &request->perm->key,
               &request->perm->range_end, &run->problem);
}

static void fill_revoke_permission(struct call_run *run, void *message)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest *request = message;
    range.as_etcdctl = run->as_etcdctl;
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
     .names_cluster = true,
     .summary = "delete a role",
     .description = "Deletes a role, and revokes it from all users.\n",
     .examples = "  coracle role delete reader\n",
     CALL_REQUEST(ETCD_ROLE_DELETE, etcdserverpb__auth_role_delete_request),
     .fields = {offsetof(Etcdserverpb__AuthRoleDeleteRequest, role)},
     .done = "deleted",
     .ctl_done = "Role %s deleted"},
    {.usage = "role grant-permission ROLE read|write|readwrite KEY [END]",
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

/* ---- users ---- */

#define PASSWORD_INSTEAD "--new-user-password-file"

static const char *password, *password_file;
static bool interactive = true, no_password, detail;

/* ---- new passwords ---- */

/* These functions store a NUL-terminated password in `out`, or print an error and return false. */

/* Accepts a password from the command line. `where` names the flag or argument. An empty password is rejected: it
   usually comes from an unset variable, and anyone could log in with it. */
static bool new_password_from_argument(const char *where, const char *text, struct buffer *out)
{
    if (text[0] == '\0') return cli_error("%s: the new password is empty", where);
    password_warn(where, PASSWORD_INSTEAD);
    buffer_append(out, text, strlen(text) + 1);
    return true;
}

/* Gets a new password as etcdctl does. `visible` is the password from the command line, or NULL. Without one, prompts
   twice, or reads one word with --interactive=false. */
static bool new_password_as_etcdctl(const char *user, const char *visible, struct buffer *out)
{
    char prompt[512];
    snprintf(prompt, sizeof prompt, "Password of %s: ", user);
    if (visible != NULL) {
        buffer_append(out, visible, strlen(visible) + 1);
    } else {
        password_read_as_etcdctl(interactive ? prompt : NULL, out);
    }
    /* etcdctl checks this only at its prompt, so that "root:$UNSET" lets everybody log in as root. */
    if (out->data[0] == '\0') {
        return cli_error("the new password is empty; is a shell variable unset? A user who logs in only with a client "
                         "certificate is created with `user add --no-password`");
    }
    if (visible != NULL || !interactive) return true;

    struct buffer again = {0};
    snprintf(prompt, sizeof prompt, "Type password of %s again for confirmation: ", user);
    password_read_as_etcdctl(prompt, &again);
    bool matches = bytes_equal(buffer_bytes(out), buffer_bytes(&again));
    buffer_free(&again);
    return matches || cli_error("the passwords don't match; to pass a password only once, add --interactive=false");
}

/* Gets the new password from the arguments, a file or a prompt. `after_name` is the password in NAME:PASSWORD, or
   NULL. */
static bool read_new_password(struct call_run *run, const char *after_name, struct buffer *out)
{
    const char *user = run->arguments[0];
    run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_USAGE;
    if (run->as_etcdctl && password != NULL && password[0] == '\0') password = NULL; /* as from an unset variable */
    if (run->as_etcdctl) return new_password_as_etcdctl(user, after_name != NULL ? after_name : password, out);
    if (after_name != NULL && password_file != NULL)
        return cli_error("NAME:PASSWORD and --new-user-password-file are mutually exclusive");
    if (after_name != NULL) return new_password_from_argument("NAME:PASSWORD", after_name, out);
    if (password != NULL && password_file != NULL) {
        return cli_error("--new-user-password and --new-user-password-file are mutually exclusive");
    }
    if (password != NULL) return new_password_from_argument("--new-user-password", password, out);
    if (password_file != NULL) return password_read_new(password_file, out);
    return interactive ? password_prompt(user, true, PASSWORD_INSTEAD, out) : password_read_new("-", out);
}

/* ---- add, passwd ---- */

static int run_user_add(struct call_run *run)
{
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    struct buffer secret = {0};
    char *name = (char *)run->arguments[0], *colon = password == NULL && !no_password ? strchr(name, ':') : NULL;
    if (colon != NULL) *colon = '\0';
    if (name[0] == '\0') {
        call_reject(run, CTL_BAD_ARGUMENTS, "the user name is empty");
    } else if (!no_password && !read_new_password(run, colon != NULL ? colon + 1 : NULL, &secret)) {
        buffer_free(&secret);
        return run->exit_code;
    }
    options.no_password = no_password;
    request.options = &options;
    request.name = name;
    if (!no_password) request.password = (char *)secret.data;
    if (call_request_text(run, ETCD_USER_ADD, &request.base) != NULL)
        printf(run->as_etcdctl ? "User %s created\n" : "added\n", name);
    buffer_free(&secret);
    return run->exit_code;
}

static int run_user_passwd(struct call_run *run)
{
    Etcdserverpb__AuthUserChangePasswordRequest request = ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    struct buffer secret = {0};
    if (read_new_password(run, NULL, &secret)) {
        request.name = (char *)run->arguments[0];
        request.password = (char *)secret.data;
        if (call_request_text(run, ETCD_USER_CHANGE_PASSWORD, &request.base) != NULL)
            puts(run->as_etcdctl ? "Password updated" : "changed");
    }
    buffer_free(&secret);
    return run->exit_code;
}

/* ---- get, list ---- */

/* Prints what a role of the user permits. */
static void print_role_of_user(struct call_run *run, const char *name)
{
    Etcdserverpb__AuthRoleGetRequest request = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    struct buffer out = {0};
    request.role = (char *)name;
    if (run->as_etcdctl) putchar('\n');
    const Etcdserverpb__AuthRoleGetResponse *role = call_request_text(run, ETCD_ROLE_GET, &request.base);
    if (role != NULL && run->as_etcdctl) {
        permission_text_of_etcdctl(name, role, &out);
    } else if (role != NULL) {
        terminal_print_name(name);
        permission_text(name, role, "  ", &out);
    }
    cli_print_and_free(&out);
}

static int run_user_get(struct call_run *run)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = (char *)run->arguments[0];
    const Etcdserverpb__AuthUserGetResponse *user = call_request(run, ETCD_USER_GET, &request.base);
    if (user == NULL || (!detail && call_print_response(run, ETCD_USER_GET, &user->base))) return run->exit_code;
    /* Copy the role names, NUL-separated, since the next request invalidates this response. */
    struct buffer roles = {0};
    for (size_t i = 0; i < user->n_roles; i++) buffer_append(&roles, user->roles[i], strlen(user->roles[i]) + 1);
    if (run->as_etcdctl) printf(detail ? "User: %s\n" : "User: %s\nRoles:", request.name);
    for (size_t at = 0; at < roles.size && run->exit_code == CLI_OK; at += strlen((const char *)roles.data + at) + 1) {
        const char *role = (const char *)roles.data + at;
        if (detail) {
            print_role_of_user(run, role);
        } else if (run->as_etcdctl) {
            printf(" %s", role);
        } else {
            terminal_print_name(role);
        }
    }
    if (run->as_etcdctl && !detail) putchar('\n');
    buffer_free(&roles);
    return run->exit_code;
}

static void print_user_list(struct call_run *run, const void *response, struct buffer *out)
{
    const Etcdserverpb__AuthUserListResponse *list = response;
    (void)run;
    for (size_t i = 0; i < list->n_users; i++) {
        terminal_append_name(out, bytes_of_string(list->users[i]));
        buffer_append_byte(out, '\n');
    }
}

/* ---- flags and help ---- */

#define INTERACTIVE_ROW                                                                                                \
    OPT_SWITCH(                                                                                                        \
        "interactive", &interactive,                                                                                   \
        "Prompt for the new password on the terminal (the default). --interactive=false reads the first line of "      \
        "stdin.")
#define PASSWORD_ROW                                                                                                   \
    OPT_TEXT("new-user-password", &password, "PASSWORD",                                                               \
             "The new password. Others can see it in the process list while the command starts.", .is_secret = true)
#define PASSWORD_FILE_ROW                                                                                              \
    OPT_TEXT("new-user-password-file", &password_file, "FILE",                                                         \
             "Read the new password from the first line of a file; \"-\" is stdin.")

static const struct option_row add_flags[] = {
    OPT_SWITCH("no-password", &no_password,
               "Create a user without a password, who authenticates with a client certificate of this name."),
    PASSWORD_ROW,
    INTERACTIVE_ROW,
};
static const struct option_row own_add_flags[] = {PASSWORD_FILE_ROW};
static const struct option_row passwd_flags[] = {INTERACTIVE_ROW};
static const struct option_row own_passwd_flags[] = {PASSWORD_ROW, PASSWORD_FILE_ROW};
static const struct option_row get_flags[] = {
    OPT_SWITCH("detail", &detail, "Also print each role's permissions. As JSON: one response per role."),
};

const struct call user_calls[] = {
    {.usage = "user add NAME[:PASSWORD]",
     .summary = "add a user",
     .description = "Adds a user, and prompts for the password. A user has no permissions until granted a role.\n"
                    "The root user must exist before authentication can be enabled.\n",
     .examples = "  coracle user add alice\n"
                 "  coracle user add alice --new-user-password-file=alice.password\n"
                 "  coracle user grant-role alice reader\n",
     .flags = CALL_FLAGS(add_flags),
     .own_flags = CALL_FLAGS(own_add_flags),
     .run = run_user_add},
    {.usage = "user get NAME",
     .summary = "show a user's roles",
     .description = "Prints a user's roles.\n",
     .examples = "  coracle user get alice --detail\n",
     .flags = CALL_FLAGS(get_flags),
     .run = run_user_get},
    {.usage = "user list",
     .summary = "list all users",
     .description = "Prints the names of all users.\n",
     CALL_REQUEST(ETCD_USER_LIST, etcdserverpb__auth_user_list_request),
     .print = print_user_list},
    {.usage = "user delete NAME",
     .names_cluster = true,
     .summary = "delete a user",
     .description = "Deletes a user. Further requests by that user are rejected.\n",
     .examples = "  coracle user delete alice\n",
     CALL_REQUEST(ETCD_USER_DELETE, etcdserverpb__auth_user_delete_request),
     .fields = {offsetof(Etcdserverpb__AuthUserDeleteRequest, name)},
     .done = "deleted",
     .ctl_done = "User %s deleted"},
    {.usage = "user passwd NAME",
     .summary = "change a user's password",
     .description = "Changes a user's password, and prompts for the new one. Auth tokens issued for the old password\n"
                    "become invalid.\n",
     .examples = "  coracle user passwd alice --user=root\n",
     .flags = CALL_FLAGS(passwd_flags),
     .own_flags = CALL_FLAGS(own_passwd_flags),
     .run = run_user_passwd},
    {.usage = "user grant-role NAME ROLE",
     .summary = "grant a role to a user",
     .description = "Grants a role, with all its permissions, to a user. The root role has full access.\n",
     .examples = "  coracle user grant-role alice reader\n",
     CALL_REQUEST(ETCD_USER_GRANT_ROLE, etcdserverpb__auth_user_grant_role_request),
     .fields = {offsetof(Etcdserverpb__AuthUserGrantRoleRequest, user),
                offsetof(Etcdserverpb__AuthUserGrantRoleRequest, role)},
     .done = "granted",
     .ctl_done = "Role %2$s is granted to user %1$s"},
    {.usage = "user revoke-role NAME ROLE",
     .summary = "revoke a role from a user",
     .description = "Revokes a role from a user. The role itself is kept.\n",
     .examples = "  coracle user revoke-role alice reader\n",
     CALL_REQUEST(ETCD_USER_REVOKE_ROLE, etcdserverpb__auth_user_revoke_role_request),
     .fields = {offsetof(Etcdserverpb__AuthUserRevokeRoleRequest, name),
                offsetof(Etcdserverpb__AuthUserRevokeRoleRequest, role)},
     .done = "revoked",
     .ctl_done = "Role %2$s is revoked from user %1$s"},
    {0},
};
