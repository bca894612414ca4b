/*
 * user.c - `coracle user`: manages users, their passwords and their roles.
 */
#include "cli/call.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cli/cli.h"
#include "cli/credentials.h"
#include "cli/terminal.h"
#include "cli/users/role.h"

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
   if stdin is a terminal and --interactive is on. Otherwise reads one line of stdin, and no more, since other input may
   follow. With --interactive=false, only that line's first word is used. The password may be empty. */
static bool new_password_as_etcdctl(const char *user, const char *visible, struct buffer *out)
{
    char *line = NULL;
    size_t capacity = 0;
    if (visible == NULL && interactive && isatty(STDIN_FILENO))
        return password_prompt(user, true, "--interactive=false", out);
    if (visible != NULL) {
        buffer_append_string(out, visible);
    } else if (getline(&line, &capacity, stdin) > 0) {
        buffer_append(out, line, strcspn(line, interactive ? "\r\n" : " \t\r\n"));
    }
    buffer_append_byte(out, '\0');
    free(line);
    return true;
}

/* Gets the new password from the arguments, a file or a prompt. `after_name` is the password in NAME:PASSWORD, or
   NULL. */
static bool read_new_password(struct call_run *run, const char *after_name, struct buffer *out)
{
    const char *user = run->arguments[0];
    run->exit_code = run->as_etcdctl ? CTL_BAD_ARGUMENTS : CLI_USAGE;
    if (run->as_etcdctl) return new_password_as_etcdctl(user, after_name != NULL ? after_name : password, out);
    if (after_name != NULL) return new_password_from_argument("NAME:PASSWORD", after_name, out);
    if (password != NULL && password_file != NULL) {
        return cli_error("--new-user-password and --new-user-password-file are mutually exclusive");
    }
    if (password != NULL) return new_password_from_argument("--new-user-password", password, out);
    if (password_file != NULL) return password_read(password_file, out);
    return interactive ? password_prompt(user, true, PASSWORD_INSTEAD, out) : password_read("-", out);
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
             "The new password. It is visible to others in the process list.")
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
