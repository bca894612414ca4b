/* auth.c - `coracle auth enable`, `disable`, `status` and `revoke-tokens`. */
#include <inttypes.h>
#include <stdio.h>

#include "cli/call.h"

/* Returns true if the cluster has several members but no cluster secret. Returns false if the server doesn't report
   this, as with etcd. */
static bool lacks_cluster_secret(struct call_run *run)
{
    const json_t *root = session_call_json(run->session, "GET", "/v1/cluster/members", "", "admission", &run->arena);
    if (root == NULL) return false;
    bool has_several = json_array_size(json_object_get(root, "members")) > 1;
    return has_several && !json_get_flag(json_object_get(root, "admission"), "secret");
}

/* Enables authentication. If the root user lacks the root role, grants it first. */
static int run_auth_enable(struct call_run *run)
{
    static char root[] = "root";
    Etcdserverpb__AuthEnableRequest request = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    Etcdserverpb__AuthRoleAddRequest role = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthUserGrantRoleRequest grant = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    role.name = grant.user = grant.role = root;
    if (!call_connect(run, false)) return run->exit_code;
    /* Check for a cluster secret now. After authentication has been enabled below, that request would need
       credentials. */
    bool lacks_secret = lacks_cluster_secret(run);
    const void *response = call_try_request(run, ETCD_AUTH_ENABLE, &request.base);
    if (response == NULL && strstr(session_error_text(run->session), "does not have root role") != NULL) {
        bool good =
            call_try_request(run, ETCD_ROLE_ADD, &role.base) != NULL || session_error(run->session) == ERR_ROLE_EXISTS;
        good = good && call_try_request(run, ETCD_USER_GRANT_ROLE, &grant.base) != NULL;
        if (good) response = call_try_request(run, ETCD_AUTH_ENABLE, &request.base);
    }
    bool lacks_root = response == NULL && strstr(session_error_text(run->session), "root user does not exist") != NULL;
    if (lacks_root && !run->as_etcdctl) {
        const struct suggestion add_root = {.command = "user add root", .effect = "creates it"};
        return remote_print_failure(&run->remote, ERR_USER_NOT_FOUND, session_endpoint(run->session),
                                    "the root user doesn't exist", &add_root);
    }
    if (response == NULL) return call_fail(run);
    run->format = CALL_SIMPLE; /* etcdctl ignores -w for this response */
    if (!call_print_response(run, ETCD_AUTH_ENABLE, response))
        puts(run->as_etcdctl ? "Authentication Enabled" : "authentication is on");
    if (lacks_secret) {
        fputs("warning: no cluster secret is configured, so a member that loses its disk now needs a join token from "
              "`coracle member replace`, unless its peer certificate admits it. To avoid that, restart the nodes one "
              "at a time with the same cluster secret (docs/guides/members.md)\n",
              stderr);
    }
    return run->exit_code;
}

static void fill_auth_disable(struct call_run *run, void *message)
{
    (void)message;
    run->format = CALL_SIMPLE; /* etcdctl ignores -w for this response */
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

const struct call auth_calls[] = {
    {.usage = "auth enable",
     .names_cluster = true,
     .summary = "enable authentication",
     .description = "Enables authentication. Every request then needs a user, and is denied unless one of the user's\n"
                    "roles permits it. The root user must exist; it is granted the root role, which has full access.\n"
                    "Configure credentials in your clients first: those without any are rejected immediately.\n",
     .examples = "  coracle user add root\n"
                 "  coracle auth enable\n"
                 "  coracle get message --user=root\n",
     .run = run_auth_enable},
    {.usage = "auth disable",
     .names_cluster = true,
     .summary = "disable authentication",
     .description = "Disables authentication: every client that can connect then has full access. Users and roles\n"
                    "are kept.\n",
     .examples = "  coracle auth disable --user=root\n",
     CALL_REQUEST(ETCD_AUTH_DISABLE, etcdserverpb__auth_disable_request),
     .fill = fill_auth_disable,
     .done = "authentication is off",
     .ctl_done = "Authentication Disabled"},
    {.usage = "auth status",
     .summary = "show whether authentication is enabled",
     .description =
         "Prints whether authentication is enabled, and the auth revision, which increases with each change\n"
         "to users and roles.\n",
     CALL_REQUEST(ETCD_AUTH_STATUS, etcdserverpb__auth_status_request),
     .print = print_auth_status},
    {0},
};

/* etcdctl doesn't have these. */
const struct call own_auth_calls[] = {
    {.usage = "auth revoke-tokens",
     .names_cluster = true,
     .summary = "replace the secret that signs auth tokens",
     .description =
         "Replaces the secret that signs auth tokens, as after a data directory was stolen. Authentication\n"
         "stays on, and all clients must log in again. Needs the root role. It doesn't replace the key of\n"
         "JSON Web Tokens, or end open streams. See 'If a data directory was stolen' in docs/guides/backup.md.\n",
     .examples = "  coracle auth revoke-tokens --user=root\n",
     CALL_REQUEST(ETCD_REVOKE_TOKENS, etcdserverpb__auth_enable_request),
     .prints_only_text = true,
     .done = "revoked all auth tokens, except JSON Web Tokens"},
    {0},
};
