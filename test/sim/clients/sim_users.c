#include "test/sim/clients/sim_users.h"

#include <stdio.h>
#include <string.h>

#define TIMEOUT (2 * TIME_NS_PER_S)
#define RETRY_IN (20 * TIME_NS_PER_MS)
#define PAUSE_MAX_MS 1500u
#define VISIT_PAUSE_MAX_MS 150u
/* Number of rounds after which the visitor gets another password. */
#define ROUNDS_FOR_A_PASSWORD 4u

/* The administrator's steps: the ones up to ENABLE once, the others in each round. */
enum step {
    ADD_ROOT,
    GRANT_ROOT,
    ADD_VISITOR,
    ADD_HOLDER,
    GRANT_HOLDER,
    ENABLE,
    ADD_ROLE,
    GRANT_PERMISSION,
    GRANT_ROLE,
    DELETE_ROLE, /* repeated until the role is known to be deleted */
    WRITE,       /* the visitor must not receive this change */
    RESET_HOLDER,
    CHANGE_PASSWORD,
    STEP_COUNT,
};

static void set_permissions(struct sim_users *users, enum sim_permissions permissions)
{
    users->permissions = permissions;
    users->changes++;
}

/* ---- the administrator ---- */

static void write_password(const struct sim_users *users, char out[static 24])
{
    snprintf(out, 24, "visitor's %u", users->password);
}

static bool is_text(const struct client_outcome *outcome, const char *text)
{
    return bytes_equal(outcome->text, bytes_of_string(text));
}

/* Returns true if the step has taken effect, by this attempt or an earlier one. */
static bool is_reached(enum step step, const struct client_outcome *outcome)
{
    if (outcome->error == ERR_OK) return true;
    if (step == ADD_ROOT || step == ADD_VISITOR || step == ADD_HOLDER)
        return is_text(outcome, "etcdserver: user name already exists");
    return step == DELETE_ROLE && is_text(outcome, "etcdserver: role name not found");
}

static void new_password(struct sim_users *users)
{
    /* If possible, make the next request use the old auth token, which must now be rejected. */
    struct buffer token = {0};
    struct bytes old = client_auth_token(users->visitor.client);
    if (old.size > 0 && !users->visiting) {
        buffer_append(&token, old.data, old.size);
        buffer_append_byte(&token, 0);
        client_set_auth_token(users->visitor.client, (const char *)token.data);
        users->has_old_token = true;
        buffer_free(&token);
        return;
    }
    char password[24];
    write_password(users, password);
    users->has_old_token = false; /* a request in flight may be retried with the new password */
    client_set_user(users->visitor.client, "visitor", password);
}

static store_revision revision_of(const ProtobufCMessage *response)
{
    return ((const Etcdserverpb__AuthRoleDeleteResponse *)response)->header->revision;
}

/* Pauses the administrator. The visitor sends a request immediately, before all members have applied the change. */
static void pause_administrator(struct sim_users *users)
{
    time_ns pause = (time_ns)random_below(&users->root.random, PAUSE_MAX_MS) * TIME_NS_PER_MS;
    sim_caller_schedule(&users->root, RETRY_IN + pause);
    sim_caller_schedule(&users->visitor, 0);
}

static void on_admin_response(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    struct sim_users *users = user;
    enum step step = (enum step)users->step;
    users->in_flight = false;
    bool reached = is_reached(step, outcome);
    sim_world_note(users->root.world, users->root.process, "users, step %u of round %u: %s", step, users->round,
                   error_code(outcome->error));
    if (reached) {
        users->step++;
        if (step == ENABLE) users->is_enabled = true;
        if (step == GRANT_ROLE) set_permissions(users, SIM_PERMISSIONS_HELD);
        if (step == GRANT_ROLE) users->granted++;
        if (step == GRANT_ROLE || step == DELETE_ROLE) pause_administrator(users);
        if (step == DELETE_ROLE && outcome->error == ERR_OK && response != NULL) {
            users->revoked_at = revision_of(response);
            set_permissions(users, SIM_PERMISSIONS_REVOKED);
        }
        if (step == CHANGE_PASSWORD) new_password(users);
    } else if (step >= ADD_ROLE && step < DELETE_ROLE) {
        users->step = DELETE_ROLE; /* the step may have taken effect, or may do so later: the role must be deleted */
    }
    if (users->step == ADD_HOLDER && !users->has_holder) users->step = ENABLE;
    if (users->step == RESET_HOLDER && !users->has_holder) users->step = CHANGE_PASSWORD;
    if (users->step == CHANGE_PASSWORD && users->round % ROUNDS_FOR_A_PASSWORD != 0) users->step = STEP_COUNT;
    if (users->step < STEP_COUNT) return;
    users->step = ADD_ROLE;
    users->round++;
}

static void send_admin_request(struct sim_users *users, enum client_method method, const ProtobufCMessage *request)
{
    users->in_flight = true;
    sim_call_send(&users->root.call, users->root.client, method, request, TIMEOUT, on_admin_response, users);
}

static void add_user(struct sim_users *users, const char *name, const char *password)
{
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    request.name = (char *)name;
    request.password = (char *)password;
    send_admin_request(users, ETCD_USER_ADD, &request.base);
}

static void grant_role(struct sim_users *users, const char *name, const char *role)
{
    Etcdserverpb__AuthUserGrantRoleRequest request = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    request.user = (char *)name;
    request.role = (char *)role;
    send_admin_request(users, ETCD_USER_GRANT_ROLE, &request.base);
}

static void grant_permission(struct sim_users *users, const char *role)
{
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    permission.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
    permission.key = proto_binary(bytes_of_string(SIM_USERS_PREFIX));
    permission.range_end = proto_binary(bytes_of_string("users0"));
    Etcdserverpb__AuthRoleGrantPermissionRequest request = ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    request.name = (char *)role;
    request.perm = &permission;
    send_admin_request(users, ETCD_ROLE_GRANT_PERMISSION, &request.base);
}

static void send_put(struct sim_users *users, struct sim_caller *caller, const char *key, sim_call_done *done)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string(key));
    request.value = proto_binary(bytes_of_string("1"));
    sim_call_send(&caller->call, caller->client, ETCD_PUT, &request.base, TIMEOUT, done, users);
}

static void change_password(struct sim_users *users, const char *name, const char *password)
{
    Etcdserverpb__AuthUserChangePasswordRequest request = ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    request.name = (char *)name;
    request.password = (char *)password;
    send_admin_request(users, ETCD_USER_CHANGE_PASSWORD, &request.base);
}

static void take_step(struct sim_users *users)
{
    char role[24], password[24];
    snprintf(role, sizeof role, "role-%u", users->round);
    write_password(users, password);
    Etcdserverpb__AuthRoleAddRequest add = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleDeleteRequest delete = ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;
    Etcdserverpb__AuthEnableRequest enable = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    add.name = delete.role = role;
    switch ((enum step)users->step) {
    case ADD_ROOT:
        add_user(users, "root", SIM_USERS_ROOT_PASSWORD);
        break;
    case GRANT_ROOT:
        grant_role(users, "root", "root");
        break;
    case ADD_VISITOR:
        add_user(users, "visitor", password);
        break;
    case ADD_HOLDER:
        add_user(users, SIM_USERS_HOLDER, SIM_USERS_HOLDER_PASSWORD);
        break;
    case GRANT_HOLDER:
        grant_role(users, SIM_USERS_HOLDER, "root");
        break;
    case ENABLE:
        send_admin_request(users, ETCD_AUTH_ENABLE, &enable.base);
        break;
    case ADD_ROLE:
        send_admin_request(users, ETCD_ROLE_ADD, &add.base);
        break;
    case GRANT_PERMISSION:
        grant_permission(users, role);
        break;
    case GRANT_ROLE:
        set_permissions(users, SIM_PERMISSIONS_UNKNOWN);
        grant_role(users, "visitor", role);
        break;
    case DELETE_ROLE:
        set_permissions(users, SIM_PERMISSIONS_UNKNOWN);
        send_admin_request(users, ETCD_ROLE_DELETE, &delete.base);
        break;
    case WRITE:
        users->in_flight = true;
        send_put(users, &users->root, SIM_USERS_PREFIX "root", on_admin_response);
        break;
    case RESET_HOLDER:
        change_password(users, SIM_USERS_HOLDER, SIM_USERS_HOLDER_PASSWORD);
        break;
    case CHANGE_PASSWORD:
        users->password++;
        write_password(users, password);
        change_password(users, "visitor", password);
        break;
    case STEP_COUNT:
        break;
    }
}

static void sim_users_root_due(struct sim_caller *caller)
{
    struct sim_users *users = CONTAINER_OF(caller, struct sim_users, root);
    if (!users->in_flight && users->active) take_step(users);
    if (users->active) sim_caller_schedule(caller, RETRY_IN);
}

/* ---- the visitor ---- */

static bool is_denied(const struct client_outcome *outcome)
{
    return is_text(outcome, "etcdserver: permission denied");
}

static void check_authorization(struct sim_users *users, const struct client_outcome *outcome)
{
    bool known = users->began_at == users->changes;
    if (outcome->error == ERR_OK) {
        users->allowed++;
        if (users->exceeds_range) {
            sim_checker_failed(users->checker, SIM_FAILURE_SECURITY, "a user read a range that exceeds its permission");
        } else if (known && users->permissions == SIM_PERMISSIONS_REVOKED) {
            sim_checker_failed(users->checker, SIM_FAILURE_SECURITY,
                               "a user's request succeeded after its permission was revoked");
        }
    } else if (is_denied(outcome)) {
        users->denied++;
        if (known && users->permissions == SIM_PERMISSIONS_HELD && !users->exceeds_range) {
            sim_checker_failed(users->checker, SIM_FAILURE_OUTAGE,
                               "a user's request was denied although it had permission");
        }
    }
}

static void on_visitor_response(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    struct sim_users *users = user;
    (void)response;
    users->visiting = false;
    sim_world_note(users->visitor.world, users->visitor.process, "the visitor: %s %.*s", error_code(outcome->error),
                   (int)outcome->text.size, (const char *)outcome->text.data);
    if (!users->has_old_token) {
        check_authorization(users, outcome);
        return;
    }
    /* "Permission denied" would mean that the auth token was accepted. */
    if (outcome->error == ERR_OK || is_denied(outcome)) {
        sim_checker_failed(users->checker, SIM_FAILURE_SECURITY, "an auth token for an old password was accepted");
    }
    if (!is_text(outcome, "etcdserver: invalid auth token")) return; /* no node has checked the token yet */
    char password[24];
    write_password(users, password);
    users->has_old_token = false;
    client_set_user(users->visitor.client, "visitor", password);
}

static void send_range(struct sim_users *users, const char *range_end)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(bytes_of_string(SIM_USERS_PREFIX));
    request.range_end = proto_binary(bytes_of_string(range_end));
    sim_call_send(&users->visitor.call, users->visitor.client, ETCD_RANGE, &request.base, TIMEOUT, on_visitor_response,
                  users);
}

/* The watch must not send changes from after the revision at which the permission was removed. */
static void sim_users_watch_message(void *user, struct bytes message)
{
    struct sim_users *users = user;
    arena_reset(&users->arena);
    const Etcdserverpb__WatchResponse *response = (const Etcdserverpb__WatchResponse *)client_unpack(
        client_method_row(ETCD_WATCH)->response, message, &users->arena);
    for (size_t i = 0; response != NULL && i < response->n_events; i++) {
        if (users->permissions != SIM_PERMISSIONS_REVOKED || response->events[i]->kv->mod_revision <= users->revoked_at)
            continue;
        sim_checker_failed(users->checker, SIM_FAILURE_SECURITY,
                           "a user received revision %lld, but its permission to watch was revoked at %lld",
                           (long long)response->events[i]->kv->mod_revision, (long long)users->revoked_at);
    }
}

static void sim_users_watch_closed(void *user, const struct client_outcome *outcome)
{
    (void)outcome;
    ((struct sim_users *)user)->watch = NULL;
}

static void watch(struct sim_users *users)
{
    static const struct client_handler handler = {.message = sim_users_watch_message, .closed = sim_users_watch_closed};
    if (users->watch != NULL) client_cancel(users->watch);
    users->watch =
        client_open(users->visitor.client, &(struct client_request){.path = client_method_row(ETCD_WATCH)->path,
                                                                    .handler = &handler,
                                                                    .user = users,
                                                                    .timeout = TIME_NS_NEVER,
                                                                    .idempotent = true});
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = proto_binary(bytes_of_string(SIM_USERS_PREFIX));
    create.range_end = proto_binary(bytes_of_string("users0"));
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    struct buffer packed = {0};
    protobuf_pack(&request.base, &packed);
    client_send(users->watch, buffer_bytes(&packed));
    buffer_free(&packed);
}

static void send_visitor_request(struct sim_users *users)
{
    struct random *random = &users->visitor.random;
    if (random_chance(random, 200)) client_next_endpoint(users->visitor.client); /* continues through another node */
    users->visiting = true;
    users->began_at = users->changes;
    users->exceeds_range = !users->has_old_token && random_chance(random, 200);
    if (users->exceeds_range) {
        send_range(users, "v");
    } else if (users->has_old_token || random_chance(random, 500)) {
        send_range(users, "users0");
    } else {
        send_put(users, &users->visitor, SIM_USERS_PREFIX "visitor", on_visitor_response);
    }
    if (users->permissions == SIM_PERMISSIONS_HELD && !users->has_old_token && random_chance(random, 100)) watch(users);
}

static void sim_users_visitor_due(struct sim_caller *caller)
{
    struct sim_users *users = CONTAINER_OF(caller, struct sim_users, visitor);
    if (!users->visiting && users->active && users->step > ENABLE) send_visitor_request(users);
    time_ns pause = (time_ns)random_below(&caller->random, VISIT_PAUSE_MAX_MS) * TIME_NS_PER_MS;
    if (users->active) sim_caller_schedule(caller, pause + TIME_NS_PER_MS);
}

/* ---- lifecycle ---- */

void sim_users_init(struct sim_users *users, struct sim_world *world, struct sim_net *network,
                    struct sim_checker *checker, unsigned process, const struct client_endpoint *endpoints,
                    uint32_t endpoint_count)
{
    *users = (struct sim_users){.checker = checker, .round = 1};
    sim_caller_init(&users->root, world, network, process, endpoints, endpoint_count, sim_users_root_due);
    sim_caller_init(&users->visitor, world, network, process + 1, endpoints, endpoint_count, sim_users_visitor_due);
    client_set_user(users->root.client, "root", SIM_USERS_ROOT_PASSWORD);
    char password[24];
    write_password(users, password);
    client_set_user(users->visitor.client, "visitor", password);
}

void sim_users_free(struct sim_users *users)
{
    if (users->checker == NULL) return;
    sim_caller_free(&users->root);
    sim_caller_free(&users->visitor);
    arena_free(&users->arena);
}

void sim_users_run(struct sim_users *users)
{
    if (users->checker == NULL) return;
    users->active = true;
    sim_caller_schedule(&users->root, 0);
    sim_caller_schedule(&users->visitor, TIME_NS_PER_MS);
}

void sim_users_quiet(struct sim_users *users)
{
    users->active = false;
    if (users->watch != NULL) client_cancel(users->watch);
    users->watch = NULL;
}

bool sim_users_are_settled(const struct sim_users *users)
{
    return !users->in_flight && !users->visiting;
}
