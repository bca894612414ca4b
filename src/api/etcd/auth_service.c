/*
 * auth_service.c - the Auth service: users, roles, permissions and auth tokens.
 *
 * A plaintext password never enters the log. The server hashes or verifies it first, off the core thread
 * (API_HASH_PASSWORD, API_CHECK_PASSWORD).
 */
#include "api/credentials.h"
#include "api/etcd/etcd.h"
#include "api/status/cluster_status.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/coracle.pb-c.h"
#include "proto/etcd/rpc.pb-c.h"

_Static_assert((int)PERMISSION_READ_WRITE == (int)AUTHPB__PERMISSION__TYPE__READWRITE, "the numbers are etcd's");

/* Copies the password, because the unpacked request is freed while the call waits. Returns the copy. */
static struct bytes keep_password(struct etcd_call *call, struct bytes password)
{
    buffer_clear(&call->password);
    buffer_reserve(&call->password, password.size + 1); /* keeps the pointer non-NULL for an empty password */
    buffer_append(&call->password, password.data, password.size);
    return buffer_bytes(&call->password);
}

/* ---- changing users and roles ---- */

static bool read_permission(const Authpb__Permission *permission, struct permission *out)
{
    if (permission == NULL) return false;
    *out = (struct permission){.type = (enum permission_type)permission->permtype,
                               .key = proto_bytes(permission->key),
                               .range_end = proto_bytes(permission->range_end)};
    return (unsigned)permission->permtype <= PERMISSION_READ_WRITE;
}

/* Reads the change to users or roles that the request asks for. Sets *password if the request has a password, which
   must be hashed before proposing. Returns false if a request to grant a permission has no valid permission. */
static bool auth_read_change(const ProtobufCMessage *message, struct users_change *out, struct bytes *password)
{
    const ProtobufCMessageDescriptor *type = message->descriptor;
    *out = (struct users_change){.kind = USERS_DISABLE};
    *password = bytes_of(NULL, 0);
    if (type == &etcdserverpb__auth_enable_request__descriptor) {
        out->kind = USERS_ENABLE;
    } else if (type == &etcdserverpb__auth_user_add_request__descriptor) {
        const Etcdserverpb__AuthUserAddRequest *request = (const Etcdserverpb__AuthUserAddRequest *)message;
        out->kind = USER_ADD;
        out->name = bytes_of_string(request->name);
        out->no_password = request->options != NULL && request->options->no_password;
        if (!out->no_password) *password = bytes_of_string(request->password);
    } else if (type == &etcdserverpb__auth_user_delete_request__descriptor) {
        out->kind = USER_DELETE;
        out->name = bytes_of_string(((const Etcdserverpb__AuthUserDeleteRequest *)message)->name);
    } else if (type == &etcdserverpb__auth_user_change_password_request__descriptor) {
        const Etcdserverpb__AuthUserChangePasswordRequest *request =
            (const Etcdserverpb__AuthUserChangePasswordRequest *)message;
        out->kind = USER_PASSWORD;
        out->name = bytes_of_string(request->name);
        if (request->password[0] != 0) *password = bytes_of_string(request->password);
    } else if (type == &etcdserverpb__auth_user_grant_role_request__descriptor) {
        const Etcdserverpb__AuthUserGrantRoleRequest *request = (const Etcdserverpb__AuthUserGrantRoleRequest *)message;
        *out = (struct users_change){USER_GRANT, .name = bytes_of_string(request->user),
                                     .role = bytes_of_string(request->role)};
    } else if (type == &etcdserverpb__auth_user_revoke_role_request__descriptor) {
        const Etcdserverpb__AuthUserRevokeRoleRequest *request =
            (const Etcdserverpb__AuthUserRevokeRoleRequest *)message;
        *out = (struct users_change){USER_REVOKE, .name = bytes_of_string(request->name),
                                     .role = bytes_of_string(request->role)};
    } else if (type == &etcdserverpb__auth_role_add_request__descriptor) {
        out->kind = ROLE_ADD;
        out->name = bytes_of_string(((const Etcdserverpb__AuthRoleAddRequest *)message)->name);
    } else if (type == &etcdserverpb__auth_role_delete_request__descriptor) {
        out->kind = ROLE_DELETE;
        out->name = bytes_of_string(((const Etcdserverpb__AuthRoleDeleteRequest *)message)->role);
    } else if (type == &etcdserverpb__auth_role_grant_permission_request__descriptor) {
        const Etcdserverpb__AuthRoleGrantPermissionRequest *request =
            (const Etcdserverpb__AuthRoleGrantPermissionRequest *)message;
        out->kind = ROLE_GRANT;
        out->name = bytes_of_string(request->name);
        return read_permission(request->perm, &out->permission);
    } else if (type == &etcdserverpb__auth_role_revoke_permission_request__descriptor) {
        const Etcdserverpb__AuthRoleRevokePermissionRequest *request =
            (const Etcdserverpb__AuthRoleRevokePermissionRequest *)message;
        out->kind = ROLE_REVOKE;
        out->name = bytes_of_string(request->role);
        out->permission.key = proto_bytes(request->key);
        out->permission.range_end = proto_bytes(request->range_end);
    }
    return true;
}

static enum api_wait propose_users_change(struct etcd_call *call, const struct users_change *change)
{
    struct command command = {COMMAND_USERS, .users = *change};
    if (change->name.size > STORE_KEY_BYTES_MAX) return etcd_fail(call, ETCD_ERROR_NAME_TOO_LARGE);
    if (command_bytes(&command) > api_command_bytes_max(call->api->host))
        return etcd_fail(call, ETCD_ERROR_REQUEST_TOO_LARGE);
    return api_propose(&call->awaited_request, &command);
}

static enum api_wait propose_revocation(struct etcd_call *call)
{
    /* The leader checks this too, but a leader of the previous release would only call the command malformed. */
    if (replog_members(call->api->replog)->release < USERS_REVOKE_TOKENS_RELEASE) {
        return etcd_fail_with(call, GRPC_FAILED_PRECONDITION,
                              "coracle: auth tokens can't be revoked before the upgrade to 0.12 is finished; upgrade "
                              "all members, and run `coracle upgrade finish`");
    }
    return propose_users_change(call, &(struct users_change){.kind = USERS_REVOKE_TOKENS});
}

/* Starts a change to users or roles. The request is in call->message. */
static enum api_wait begin_change(struct etcd_call *call)
{
    void *unpacked;
    struct users_change change;
    struct bytes password;
    if (!etcd_unpack(call, buffer_bytes(&call->message), &unpacked)) return API_DONE;
    if (strcmp(call->method->path, "/coracle.Tokens/Revoke") == 0) return propose_revocation(call);
    if (!auth_read_change(unpacked, &change, &password)) return etcd_fail(call, ETCD_ERROR_PERMISSION_NOT_GIVEN);
    if (change.kind == USERS_DISABLE && api_any_member_requires_auth(call->api)) {
        return etcd_fail_with(call, GRPC_FAILED_PRECONDITION,
                              "coracle: authentication can't be disabled while a member has a root_password_file; "
                              "restart the members without that setting first");
    }
    bool disables = change.kind == USERS_DISABLE && kv_users(call->api->kv)->enabled;
    if (disables && api_members_that_need_login(call->api) != API_NO_MEMBER) {
        return etcd_fail_with(call, GRPC_FAILED_PRECONDITION,
                              "coracle: without authentication, the members would reject their remote clients; first "
                              "restart them with required client certificates and no trusted_proxies, or with "
                              "CORACLE_TRUSTED_NETWORK=true");
    }
    if (password.data == NULL) return propose_users_change(call, &change);
    if (password.size > USERS_PASSWORD_BYTES_MAX) {
        return etcd_fail_with(call, GRPC_UNKNOWN, "bcrypt: password length exceeds 72 bytes");
    }
    call->awaited_request.hash_password.password = keep_password(call, password);
    call->awaited_request.hash_password.hash_out = &call->password_hash;
    return API_HASH_PASSWORD;
}

static enum error check_change(const struct etcd_call *call, bool finally)
{
    struct caller caller = call->awaited_request.caller;
    caller.quiet = !finally;
    return permissions_check_admin(kv_users(call->api->kv), &caller);
}

static enum api_wait change_begin(struct etcd_call *call)
{
    etcd_keep_message(call);
    /* This node's copy of the users and roles may be stale. So if the caller was denied, wait for a read barrier and
       check again. */
    call->users_change.rechecks_caller = check_change(call, false) != ERR_OK;
    return call->users_change.rechecks_caller ? API_READ : begin_change(call);
}

static void change_finish(struct etcd_call *call, const struct kv_result *result)
{
    if (call->users_change.rechecks_caller) {
        if (etcd_fail_if(call, check_change(call, true))) return;
        call->users_change.rechecks_caller = false;
        call->next = begin_change(call);
        return;
    }
    if (call->awaited_request.wait != API_HASH_PASSWORD) {
        etcd_append_header_at(call, result->revision);
        return;
    }
    void *unpacked;
    struct users_change change;
    struct bytes password;
    if (!etcd_unpack(call, buffer_bytes(&call->message), &unpacked)) return;
    auth_read_change(unpacked, &change, &password);
    change.secret = buffer_bytes(&call->password_hash);
    call->next = propose_users_change(call, &change);
}

/* ---- Authenticate ---- */

static bool is_login_by_admin(const struct etcd_call *call)
{
    struct caller caller = call->awaited_request.caller;
    caller.quiet = true;
    return permissions_check_admin(kv_users(call->api->kv), &caller) == ERR_OK;
}

static void check_password(struct etcd_call *call)
{
    void *unpacked;
    if (!etcd_unpack(call, buffer_bytes(&call->message), &unpacked)) return;
    const Etcdserverpb__AuthenticateRequest *request = unpacked;

    const struct users *users = kv_users(call->api->kv);
    const struct user *user = users_find(users, bytes_of_string(request->name));
    struct bytes password = bytes_of_string(request->password);
    if (!users->enabled) {
        etcd_fail(call, ETCD_ERROR_AUTH_NOT_ENABLED);
    } else if (!credentials_permit_password(password, call->awaited_request.caller.is_remote)) {
        call->api->host->logins_failed++;
        etcd_fail(call, ETCD_ERROR_EMPTY_PASSWORD);
    } else if (user != NULL && user->no_password && is_login_by_admin(call)) {
        etcd_fail_with(call, GRPC_UNKNOWN, USERS_NO_PASSWORD_TEXT);
    } else {
        call->authenticate.user_id = user != NULL ? user->id : 0;
        call->awaited_request.check_password.password = keep_password(call, password);
        call->awaited_request.check_password.hash = user_password_hash(user);
        call->next = API_CHECK_PASSWORD;
    }
}

static enum api_wait propose_secret(struct etcd_call *call)
{
    uint8_t bytes[USERS_SECRET_BYTES_MAX];
    call->api->entropy(call->api->user, bytes, USERS_SECRET_BYTES);
    struct bytes secret = users_secret_of(bytes, replog_revocation_count(call->api->replog));
    return propose_users_change(call, &(struct users_change){.kind = USERS_SECRET, .secret = secret});
}

static void authenticate_finish(struct etcd_call *call, const struct kv_result *result)
{
    struct api *api = call->api;
    (void)result;
    if (call->awaited_request.wait == API_READ) {
        check_password(call);
        return;
    }
    const struct user *user = users_find_id(kv_users(api->kv), call->authenticate.user_id);
    if (user == NULL) { /* the password changed during the check, which gave the user a new ID; start over */
        call->next = API_READ;
        return;
    }
    if (!users_has_secret(kv_users(api->kv), replog_revocation_count(api->replog))) {
        call->next = propose_secret(call);
        return;
    }
    struct buffer token = {0};
    if (!api->issue_auth_token(api->user, user->id, &token)) {
        buffer_free(&token);
        etcd_fail_with(call, GRPC_UNKNOWN, "auth: token signing attempted with verify-only key");
        return;
    }
    Etcdserverpb__AuthenticateResponse response = ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    response.token = (char *)buffer_string(&token);
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
    buffer_free(&token);
}

/* ---- reading ---- */

/*
 * Records the backup report in the request, if it has one (backup_status.h). Runs after the read barrier, and again
 * after the proposal, if any. Returns false if the call has failed or awaits a proposal.
 *
 * An archiver repeats its report, and needs a response even if the cluster can't accept writes. A restore drill reports
 * only once, so its call succeeds only if the report is committed.
 */
static bool record_backup_report(struct etcd_call *call, enum error proposal_error, bool *has_archive)
{
    struct api *api = call->api;
    struct backup_report report;
    enum error error = backup_report_decode(buffer_bytes(&call->message), &report);
    if (error == ERR_NOT_FOUND) return true;
    if (error != ERR_OK) {
        etcd_fail_with(call, GRPC_INVALID_ARGUMENT, "coracle: the backup report is malformed");
        return false;
    }

    /* Also for a caller that may not report. An archiver that lacks its permissions for a while would otherwise conclude
       that the record was removed. */
    *has_archive = backup_registry_has_archive(kv_backups(api->kv), report.target);

    bool is_drill = report.kind == BACKUP_REPORT_DRILL_PASSED || report.kind == BACKUP_REPORT_DRILL_FAILED;
    struct caller caller = call->awaited_request.caller;
    caller.quiet = !is_drill;
    error = permissions_check_read_all(kv_users(api->kv), &caller);
    if (error != ERR_OK && !is_drill) return true;
    if (error == ERR_OK && is_drill) error = proposal_error;
    if (error == ERR_QUOTA) {
        etcd_fail_with(call, GRPC_RESOURCE_EXHAUSTED,
                       "coracle: too many archives are registered; see `coracle archive forget --help`");
    } else if (error != ERR_OK) {
        etcd_fail(call, etcd_error_of(error));
    }
    if (error != ERR_OK) return false;

    struct backup_clock now = api_backup_clock(api);
    struct backup_event event = backup_event_of(kv_backups(api->kv), &report, now);
    safe_points_note(&api->host->safe_points, kv_backups(api->kv), &event, now);
    if (call->awaited_request.wait == API_PROPOSE || !backup_event_is_due(kv_backups(api->kv), &event)) return true;
    call->next = api_propose(&call->awaited_request, &(struct command){COMMAND_BACKUP_EVENT, .backup_event = event});
    call->ignores_error = true;
    return false;
}

static void respond_with_auth_status(struct etcd_call *call, bool has_archive)
{
    const struct users *users = kv_users(call->api->kv);
    Etcdserverpb__AuthStatusResponse response = ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    response.enabled = users->enabled;
    response.authrevision = users->revision;
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
    backup_response_encode((struct backup_response){kv_prefix_quotas(call->api->kv)->revision, has_archive}, call->out);
}

static void auth_status_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    /* Anonymous callers are allowed, but invalid credentials aren't. */
    if (!etcd_fail_if(call, call->awaited_request.caller.problem)) respond_with_auth_status(call, false);
}

/* The response is that of AuthStatus, from which an archiver learns that users or quotas have changed. */
static void backup_report_finish(struct etcd_call *call, const struct kv_result *result)
{
    if (etcd_fail_if(call, call->awaited_request.caller.problem)) return;
    bool has_archive = false;
    if (record_backup_report(call, result->error, &has_archive)) respond_with_auth_status(call, has_archive);
}

static void respond_with_names(struct etcd_call *call, const struct users_names *names)
{
    Coracle__NameList list = CORACLE__NAME_LIST__INIT;
    list.n_names = names->count;
    list.names = arena_alloc(&call->arena, names->count * sizeof list.names[0]);
    for (uint32_t i = 0; i < names->count; i++) list.names[i] = proto_binary(buffer_bytes(names->items[i]));
    etcd_append_header_now(call);
    protobuf_pack(&list.base, call->out);
}

/* Responds with the names of all users or all roles. Only root may list them. */
static void auth_list_names(struct etcd_call *call, const struct users_names *names)
{
    enum error rejected = permissions_check_admin(kv_users(call->api->kv), &call->awaited_request.caller);
    if (!etcd_fail_if(call, rejected)) respond_with_names(call, names);
}

static void user_list_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    auth_list_names(call, &kv_users(call->api->kv)->users);
}

static void role_list_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    auth_list_names(call, &kv_users(call->api->kv)->roles);
}

/* Returns true if the caller may see the user or role `name`: a user may see itself and its own roles, and root may see
   all. Otherwise fails the call and returns false. */
static bool may_see(const struct api *api, struct etcd_call *call, struct bytes name, bool is_role)
{
    struct users *users = kv_users(api->kv);
    const struct caller *caller = &call->awaited_request.caller;
    const struct user *self = users->enabled ? users_find_id(users, caller->user) : NULL;
    bool own = self != NULL && (is_role ? user_has_role(self, name) : bytes_equal(buffer_bytes(&self->name), name));
    enum error error = own ? permissions_identify(users, caller) : permissions_check_admin(users, caller);
    return !etcd_fail_if(call, error);
}

static void user_get_finish(struct etcd_call *call, const struct kv_result *result)
{
    struct api *api = call->api;
    (void)result;
    void *request;
    if (!etcd_unpack(call, buffer_bytes(&call->message), &request)) return;
    struct bytes name = bytes_of_string(((const Etcdserverpb__AuthUserGetRequest *)request)->name);
    if (!may_see(api, call, name, false)) return;
    const struct user *user = users_find(kv_users(api->kv), name);
    if (user == NULL) {
        etcd_fail(call, ETCD_ERROR_USER_NOT_FOUND);
    } else {
        respond_with_names(call, &user->roles);
    }
}

static void respond_with_permissions(struct etcd_call *call, const struct permission *permissions, uint32_t count)
{
    Etcdserverpb__AuthRoleGetResponse response = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    response.n_perm = count;
    response.perm = arena_alloc(&call->arena, count * sizeof response.perm[0]);
    for (uint32_t i = 0; i < count; i++) {
        Authpb__Permission *permission = response.perm[i] = arena_alloc(&call->arena, sizeof *permission);
        authpb__permission__init(permission);
        permission->permtype = (Authpb__Permission__Type)permissions[i].type;
        permission->key = proto_binary(permissions[i].key);
        permission->range_end = proto_binary(permissions[i].range_end);
    }
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
}

static void role_get_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    void *request;
    if (!etcd_unpack(call, buffer_bytes(&call->message), &request)) return;
    struct bytes name = bytes_of_string(((const Etcdserverpb__AuthRoleGetRequest *)request)->role);
    if (!may_see(call->api, call, name, true)) return;
    const struct role *role = users_find_role(kv_users(call->api->kv), name);
    if (role == NULL) {
        etcd_fail(call, ETCD_ERROR_ROLE_NOT_FOUND);
    } else if (bytes_equal(name, bytes_of_string(USERS_ROOT))) {
        struct permission everything = {.type = PERMISSION_READ_WRITE, .range_end = bytes_of("", 1)};
        respond_with_permissions(call, &everything, 1);
    } else {
        respond_with_permissions(call, role->permissions, role->count);
    }
}

/* ---- the service ---- */

/* Declares a method that changes users or roles. A denied caller is authorized again after a read barrier, so that a
   caller who has just become root is accepted by every member. */
#define CHANGE(rpc, json, name)                                                                                        \
    {                                                                                                                  \
        ETCD_METHOD(etcdserverpb, "Auth/" rpc, "auth/" json, name), .decodes_by_hand = true, .begin = change_begin,    \
                                                                    .finish = change_finish                            \
    }
#define READ(rpc, json, name, finished)                                                                                \
    {                                                                                                                  \
        ETCD_METHOD(etcdserverpb, "Auth/" rpc, "auth/" json, name), .begin = etcd_begin_read, .finish = finished       \
    }

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "Auth/Authenticate", "auth/authenticate", authenticate), .begin = etcd_begin_read,
     .finish = authenticate_finish},
    READ("AuthStatus", "status", auth_status, auth_status_finish),
    {.path = "/coracle.Backups/Report",
     ETCD_MESSAGES(etcdserverpb, auth_status),
     .begin = etcd_begin_read,
     .finish = backup_report_finish},
    READ("UserGet", "user/get", auth_user_get, user_get_finish),
    READ("UserList", "user/list", auth_user_list, user_list_finish),
    READ("RoleGet", "role/get", auth_role_get, role_get_finish),
    READ("RoleList", "role/list", auth_role_list, role_list_finish),
    CHANGE("AuthEnable", "enable", auth_enable),
    CHANGE("AuthDisable", "disable", auth_disable),
    CHANGE("UserAdd", "user/add", auth_user_add),
    CHANGE("UserDelete", "user/delete", auth_user_delete),
    CHANGE("UserChangePassword", "user/changepw", auth_user_change_password),
    CHANGE("UserGrantRole", "user/grant", auth_user_grant_role),
    CHANGE("UserRevokeRole", "user/revoke", auth_user_revoke_role),
    CHANGE("RoleAdd", "role/add", auth_role_add),
    CHANGE("RoleDelete", "role/delete", auth_role_delete),
    CHANGE("RoleGrantPermission", "role/grant", auth_role_grant_permission),
    CHANGE("RoleRevokePermission", "role/revoke", auth_role_revoke_permission),
    /* Coracle's own method. It borrows the messages of AuthEnable: an empty request, and a response with a header. */
    {.path = "/coracle.Tokens/Revoke",
     ETCD_MESSAGES(etcdserverpb, auth_enable),
     .decodes_by_hand = true,
     .begin = change_begin,
     .finish = change_finish},
};
const struct etcd_service etcd_auth_service = {methods, ARRAY_COUNT(methods), .is_sheddable = false};
