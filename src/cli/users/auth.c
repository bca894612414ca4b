/* auth.c - `coracle auth enable`, `disable` and `status`. */
#include <inttypes.h>
#include <stdio.h>

#include "cli/call.h"
#include "cli/cli.h"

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
    bool lacks_secret = lacks_cluster_secret(run); /* checked first, since it needs credentials afterwards */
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
    run->format = CALL_SIMPLE; /* etcdctl ignores -w for this response */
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
