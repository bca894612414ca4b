/*
 * provision.c - `coracle provision` makes a cluster's users and quotas match a file.
 *
 * A *pass* reads the cluster's state and changes what differs. After a transient error, the next pass starts from the
 * beginning, so it doesn't matter whether the failed request took effect. Each pass first checks for what would stop it
 * halfway, however often it is repeated.
 *
 * The command deletes only what it has created. It records that in the *inventory*: a role that no user has, with one
 * permission for each user, role and quota. A role is replicated and backed up together with them, and clients that
 * list keys don't see it. An entry is added before what it records, and removed after it, so a crash leaves nothing
 * unrecorded.
 *
 * Each entry names its cluster. A restored cluster has another ID, and often another file, which must not delete what
 * came with the data. So it leaves the old cluster's entries alone, until its own file declares them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hex.h"
#include "cli/call.h"
#include "cli/users/provision_file.h"

#define INVENTORY_ROLE "coracle-provision"
/* Followed by a user's name, this is the role with the user's declared permissions. */
#define USER_ROLE INVENTORY_ROLE "/"

/* An entry's key is "coracle-provision/CLUSTER_ID/", one of these kinds, and a user's name or a quota's prefix. */
#define ENTRY_PREFIX_BYTES (sizeof INVENTORY_ROLE "/0123456789abcdef/" - 1)
#define USER_ENTRY "user/"
#define ROLE_ENTRY "role/"
#define QUOTA_ENTRY "quota/"
/* This kind records that the command has left a user without a usable password. While authentication is off, etcd's API
   can't tell that. It is added after that state is reached, and removed before a password is set. */
#define NO_PASSWORD_ENTRY "no-password/"

#define RANDOM_PASSWORD_BYTES 24u
#define PASS_PAUSE (500 * TIME_NS_PER_MS)
#define WAIT_MAX_S (24u * 3600)

static const char *provision_wait = "4m";
static bool prunes, keeps_others, is_dry_run;

/* How the cluster's user compares with its declaration. etcd's API tells that only in response to a login. */
enum login_state {
    LOGIN_UNKNOWN, /* authentication is off, so nobody can log in */
    LOGIN_NO_USER,
    LOGIN_AS_DECLARED,
    LOGIN_OTHER_PASSWORD,
    LOGIN_OTHER_KIND, /* the user has a password and is declared without one, or the reverse */
};

struct provision {
    struct session *session;
    struct provision_file file;
    const char **passwords; /* of file.users; NULL for a user without one */
    bool prints_json;
    struct buffer changes;                     /* a line for each change so far */
    char entry_prefix[ENTRY_PREFIX_BYTES + 1]; /* of this cluster's entries */

    struct arena arena;       /* for one pass */
    enum login_state *logins; /* of file.users, before the pass has changed anything */
    const char *awaited;      /* what the pass has stopped to wait for; NULL if a request has failed instead */
    const char *obstacle;     /* why no pass can complete; NULL if there is no such reason */
};

/* ---- helpers for a pass; a function that returns NULL or false has ended it ---- */

static char *join_names(struct provision *provision, const char *first, const char *second)
{
    size_t size = strlen(first) + strlen(second) + 1;
    char *text = arena_alloc(&provision->arena, size);
    snprintf(text, size, "%s%s", first, second);
    return text;
}

/* Returns the rest of `text` after `prefix`, or NULL if it doesn't begin with it. */
static const char *name_after(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static void report_change(struct provision *provision, const char *what, const char *name)
{
    size_t begin = provision->changes.size;
    buffer_append_format(&provision->changes, "%s%s%s", is_dry_run ? "would have " : "", what, name != NULL ? " " : "");
    if (name != NULL) buffer_append_quoted(&provision->changes, bytes_of_string(name));
    buffer_append_byte(&provision->changes, '\n');
    if (!provision->prints_json) cli_print(bytes_of(provision->changes.data + begin, provision->changes.size - begin));
}

static bool request_change(struct provision *provision, enum client_method method, const ProtobufCMessage *request)
{
    return is_dry_run || session_call(provision->session, method, request, 0) != NULL;
}

/* Returns a response that is valid until the end of the pass. */
static void *request_state(struct provision *provision, enum client_method method, const ProtobufCMessage *request)
{
    const ProtobufCMessage *response = session_call(provision->session, method, request, 0);
    if (response == NULL) return NULL;
    struct buffer packed = {0};
    protobuf_pack(response, &packed);
    void *copy = client_unpack(response->descriptor, buffer_bytes(&packed), &provision->arena);
    buffer_free(&packed);
    return copy;
}

/* ---- roles, and the inventory ---- */

/* A role that doesn't exist has no permissions. */
static const Etcdserverpb__AuthRoleGetResponse *read_role(struct provision *provision, const char *role)
{
    static const Etcdserverpb__AuthRoleGetResponse empty = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    Etcdserverpb__AuthRoleGetRequest request = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    request.role = (char *)role;
    const Etcdserverpb__AuthRoleGetResponse *response = request_state(provision, ETCD_ROLE_GET, &request.base);
    return response == NULL && session_error(provision->session) == ERR_ROLE_NOT_FOUND ? &empty : response;
}

static bool add_role_if_missing(struct provision *provision, const char *role)
{
    Etcdserverpb__AuthRoleAddRequest request = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    request.name = (char *)role;
    return request_change(provision, ETCD_ROLE_ADD, &request.base) ||
           session_error(provision->session) == ERR_ROLE_EXISTS;
}

static bool grant_permission(struct provision *provision, const char *role, const struct permission *permission)
{
    Authpb__Permission granted = AUTHPB__PERMISSION__INIT;
    granted.permtype = (Authpb__Permission__Type)permission->type;
    granted.key = proto_binary(permission->key);
    granted.range_end = proto_binary(permission->range_end);
    Etcdserverpb__AuthRoleGrantPermissionRequest request = ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    request.name = (char *)role;
    request.perm = &granted;
    return request_change(provision, ETCD_ROLE_GRANT_PERMISSION, &request.base);
}

static bool revoke_permission(struct provision *provision, const char *role, const Authpb__Permission *permission)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest request = ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    request.role = (char *)role;
    request.key = permission->key;
    request.range_end = permission->range_end;
    return request_change(provision, ETCD_ROLE_REVOKE_PERMISSION, &request.base);
}

static bool add_to_inventory(struct provision *provision, const char *kind, const char *name)
{
    const char *key = join_names(provision, provision->entry_prefix, join_names(provision, kind, name));
    const struct permission entry = {PERMISSION_READ, .key = bytes_of_string(key)};
    return add_role_if_missing(provision, INVENTORY_ROLE) && grant_permission(provision, INVENTORY_ROLE, &entry);
}

/* Returns true if the inventory has this cluster's entry of this kind and name. */
static bool inventory_has(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory,
                          const char *kind, const char *name)
{
    const char *key = join_names(provision, provision->entry_prefix, join_names(provision, kind, name));
    for (size_t i = 0; i < inventory->n_perm; i++) {
        if (bytes_equal(proto_bytes(inventory->perm[i]->key), bytes_of_string(key))) return true;
    }
    return false;
}

/* ---- users ---- */

static bool is_same_range(const Authpb__Permission *granted, const struct permission *declared)
{
    return bytes_equal(proto_bytes(granted->key), declared->key) &&
           bytes_equal(proto_bytes(granted->range_end), declared->range_end);
}

/* Grants before it revokes, so that a user whose prefix becomes shorter never loses access. */
static bool provision_permissions(struct provision *provision, const struct provision_user *user, const char *role)
{
    const Etcdserverpb__AuthRoleGetResponse *current = read_role(provision, role);
    if (current == NULL) return false;

    bool changed = false;
    for (uint32_t i = 0; i < user->permission_count; i++) {
        const struct permission *declared = &user->permissions[i];
        size_t at = 0;
        while (at < current->n_perm && !is_same_range(current->perm[at], declared)) at++;
        if (at < current->n_perm && (int)current->perm[at]->permtype == (int)declared->type) continue;
        if (!grant_permission(provision, role, declared)) return false;
        changed = true;
    }
    for (size_t i = 0; i < current->n_perm; i++) {
        uint32_t at = 0;
        while (at < user->permission_count && !is_same_range(current->perm[i], &user->permissions[at])) at++;
        if (at < user->permission_count) continue;
        if (!revoke_permission(provision, role, current->perm[i])) return false;
        changed = true;
    }
    if (changed) report_change(provision, "set the permissions of user", user->name);
    return true;
}

/* Returns a password that nobody knows. */
static char *random_password(struct provision *provision)
{
    uint8_t bytes[RANDOM_PASSWORD_BYTES];
    CHECK(getentropy(bytes, sizeof bytes) == 0);
    char *text = arena_alloc(&provision->arena, HEX_TEXT_BYTES(sizeof bytes));
    hex_encode(bytes_of(bytes, sizeof bytes), text);
    return text;
}

/* Returns NULL if there is no such user, too. The error is then ERR_USER_NOT_FOUND. */
static const Etcdserverpb__AuthUserGetResponse *read_user(struct provision *provision, const char *name)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = (char *)name;
    return request_state(provision, ETCD_USER_GET, &request.base);
}

/* Fills logins[index]. Authentication must be on. */
static bool read_login_state(struct provision *provision, uint32_t index)
{
    const char *name = provision->file.users[index].name, *password = provision->passwords[index];
    enum login_state *state = &provision->logins[index];
    *state = LOGIN_NO_USER;
    if (read_user(provision, name) == NULL) return session_error(provision->session) == ERR_USER_NOT_FOUND;

    Etcdserverpb__AuthenticateRequest login = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    login.name = (char *)name;
    login.password = password != NULL ? (char *)password : random_password(provision);
    if (session_call(provision->session, ETCD_AUTHENTICATE, &login.base, 0) != NULL) {
        *state = LOGIN_AS_DECLARED;
    } else if (strcmp(session_error_text(provision->session), USERS_NO_PASSWORD_TEXT) == 0) {
        *state = password == NULL ? LOGIN_AS_DECLARED : LOGIN_OTHER_KIND;
    } else if (session_error(provision->session) == ERR_BAD_PASSWORD) {
        *state = password == NULL ? LOGIN_OTHER_KIND : LOGIN_OTHER_PASSWORD;
    }
    return *state != LOGIN_NO_USER;
}

/* While authentication is off, a user who is declared without a password might have one. It must not work once
   authentication is on, so a random one replaces it. A user who has none stays without. */
static bool set_password(struct provision *provision, const char *name, const char *password)
{
    Etcdserverpb__AuthUserChangePasswordRequest change = ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    change.name = (char *)name;
    change.password = password != NULL ? (char *)password : random_password(provision);
    if (!request_change(provision, ETCD_USER_CHANGE_PASSWORD, &change.base)) return false;
    report_change(provision, password != NULL ? "set the password of user" : "discarded any password of user", name);
    return true;
}

static bool prune_user(struct provision *provision, const char *name)
{
    Etcdserverpb__AuthUserDeleteRequest request = ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;
    request.name = (char *)name;
    if (!request_change(provision, ETCD_USER_DELETE, &request.base))
        return session_error(provision->session) == ERR_USER_NOT_FOUND;
    report_change(provision, "deleted user", name);
    return true;
}

static bool create_user(struct provision *provision, const char *name, const char *password)
{
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    options.no_password = password == NULL;
    request.name = (char *)name;
    request.options = &options;
    if (password != NULL) request.password = (char *)password;
    if (!add_to_inventory(provision, USER_ENTRY, name) || !request_change(provision, ETCD_USER_ADD, &request.base))
        return false;
    report_change(provision, "created user", name);
    return true;
}

/* A user that existed before it was declared may have more permissions than the file shows. */
static void warn_about_other_roles(const char *name, const Etcdserverpb__AuthUserGetResponse *user,
                                   const char *own_role)
{
    for (size_t i = 0; i < user->n_roles; i++) {
        if (strcmp(user->roles[i], own_role) == 0) continue;
        struct buffer text = {0};
        buffer_append_string(&text, "warning: user ");
        buffer_append_quoted(&text, bytes_of_string(name));
        buffer_append_string(&text, " also has the role ");
        buffer_append_quoted(&text, bytes_of_string(user->roles[i]));
        buffer_append_string(&text, ", which isn't declared; `coracle user revoke-role` removes it\n");
        cli_print_error(buffer_bytes(&text));
        buffer_free(&text);
    }
}

/* Setting a password invalidates the user's auth tokens, even if it is the same, so only a wrong one is set. etcd's API
   can neither add a password to a user nor remove one, so a user of the other kind is created again. */
static bool provision_user(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory,
                           uint32_t index)
{
    const struct provision_user *user = &provision->file.users[index];
    const char *password = provision->passwords[index];
    enum login_state login = provision->logins[index];
    Etcdserverpb__AuthUserGrantRoleRequest grant = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    grant.user = (char *)user->name;
    grant.role = join_names(provision, USER_ROLE, user->name);

    const Etcdserverpb__AuthUserGetResponse *current = read_user(provision, user->name);
    if (current == NULL && session_error(provision->session) != ERR_USER_NOT_FOUND) return false;
    if (current != NULL && login == LOGIN_OTHER_KIND) {
        if (!prune_user(provision, user->name)) return false;
        current = NULL;
    }

    /* A user without its role may have been deleted, and created again by hand. */
    bool has_role = current != NULL &&
                    text_find(grant.role, (const char *const *)current->roles, current->n_roles) < current->n_roles;
    bool lacks_record = password == NULL && !inventory_has(provision, inventory, NO_PASSWORD_ENTRY, user->name);
    if (login == LOGIN_UNKNOWN && password == NULL && !lacks_record && has_role) login = LOGIN_AS_DECLARED;

    if (current == NULL && !create_user(provision, user->name, password)) return false;
    if (current != NULL && login != LOGIN_AS_DECLARED && !set_password(provision, user->name, password)) return false;
    if (lacks_record && !add_to_inventory(provision, NO_PASSWORD_ENTRY, user->name)) return false;
    if (current != NULL) warn_about_other_roles(user->name, current, grant.role);

    if (!has_role) {
        if (!add_to_inventory(provision, ROLE_ENTRY, user->name) || !add_role_if_missing(provision, grant.role) ||
            !request_change(provision, ETCD_USER_GRANT_ROLE, &grant.base))
            return false;
        report_change(provision, "granted role", grant.role);
    }
    return provision_permissions(provision, user, grant.role);
}

/* ---- quotas ---- */

/* A quota without a limit is removed. */
static bool request_quota(struct provision *provision, const struct prefix_quota *quota)
{
    struct buffer path = {0};
    if (is_dry_run) return true;
    buffer_append_string(&path, "/v1/quotas?prefix=");
    buffer_append_for_url(&path, quota->pattern);
    if (quota->limit.keys != 0) buffer_append_format(&path, "&keys=%" PRIu64, quota->limit.keys);
    if (quota->limit.bytes != 0) buffer_append_format(&path, "&bytes=%" PRIu64, quota->limit.bytes);
    const char *method = prefix_quota_has_limit(quota) ? "PUT" : "DELETE";
    bool good = session_call_rest(provision->session, method, buffer_string(&path), "") != NULL;
    buffer_free(&path);
    return good;
}

static bool provision_quotas(struct provision *provision)
{
    if (provision->file.quota_count == 0) return true;
    const json_t *list = session_call_json(provision->session, "GET", "/v1/quotas", "", "quotas", &provision->arena);
    if (list == NULL) return false;

    for (uint32_t i = 0; i < provision->file.quota_count; i++) {
        const struct prefix_quota *quota = &provision->file.quotas[i];
        const char *prefix = (const char *)quota->pattern.data;
        const json_t *item, *current = NULL;
        size_t index;
        json_array_foreach (json_object_get(list, "quotas"), index, item) {
            if (strcmp(json_get_text(item, "k"), prefix) == 0) current = json_object_get(item, "quota");
        }
        if ((uint64_t)json_get_integer(current, "keys") == quota->limit.keys &&
            (uint64_t)json_get_integer(current, "bytes") == quota->limit.bytes) {
            continue;
        }

        if (current == NULL && !add_to_inventory(provision, QUOTA_ENTRY, prefix)) return false;
        if (!request_quota(provision, quota)) return false;
        report_change(provision, "set the quota of", prefix);
    }
    return true;
}

/* ---- what is no longer declared ---- */

static bool declares_user(const struct provision_file *file, const char *name)
{
    for (uint32_t i = 0; i < file->user_count; i++) {
        if (strcmp(file->users[i].name, name) == 0) return true;
    }
    return false;
}

static bool declares_quota(const struct provision_file *file, const char *prefix)
{
    for (uint32_t i = 0; i < file->quota_count; i++) {
        if (bytes_equal(file->quotas[i].pattern, bytes_of_string(prefix))) return true;
    }
    return false;
}

static bool prune_quota(struct provision *provision, const char *prefix)
{
    if (!request_quota(provision, &(struct prefix_quota){.pattern = bytes_of_string(prefix)}))
        return session_error(provision->session) == ERR_NOT_FOUND;
    report_change(provision, "removed the quota of", prefix);
    return true;
}

static bool prune_role(struct provision *provision, const char *user)
{
    Etcdserverpb__AuthRoleDeleteRequest request = ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;
    request.role = join_names(provision, USER_ROLE, user);
    if (!request_change(provision, ETCD_ROLE_DELETE, &request.base))
        return session_error(provision->session) == ERR_ROLE_NOT_FOUND;
    report_change(provision, "deleted role", request.role);
    return true;
}

/* A restore may bring back a user that the file has dropped since the backup. */
static bool warn_about_restored_user(struct provision *provision, const char *name)
{
    if (read_user(provision, name) == NULL) return session_error(provision->session) == ERR_USER_NOT_FOUND;

    struct buffer text = {0};
    buffer_append_string(&text, "warning: user ");
    buffer_append_quoted(&text, bytes_of_string(name));
    buffer_append_string(&text, " isn't declared, but came with restored data; `coracle user delete` removes it\n");
    cli_print_error(buffer_bytes(&text));
    buffer_free(&text);
    return true;
}

static bool is_no_password_entry_outdated(const struct provision_file *file, const char *name)
{
    for (uint32_t i = 0; i < file->user_count; i++) {
        if (strcmp(file->users[i].name, name) == 0) return file->users[i].password_file != NULL;
    }
    return prunes;
}

/* With --prune, deletes what an entry of this cluster records, unless it is declared. Adopts another cluster's entry if it is. */
static bool prune_entry(struct provision *provision, const Authpb__Permission *entry)
{
    static const struct {
        const char *kind;
        bool (*declares)(const struct provision_file *file, const char *name);
        bool (*prune)(struct provision *provision, const char *name);
    } kinds[] = {
        {USER_ENTRY, declares_user, prune_user},
        {ROLE_ENTRY, declares_user, prune_role},
        {QUOTA_ENTRY, declares_quota, prune_quota},
    };
    const char *key = arena_copy(&provision->arena, entry->key.data, entry->key.len);
    if (strlen(key) < ENTRY_PREFIX_BYTES) return true;
    bool is_own = name_after(key, provision->entry_prefix) != NULL;
    const char *user = name_after(key + ENTRY_PREFIX_BYTES, NO_PASSWORD_ENTRY);
    if (user != NULL && is_no_password_entry_outdated(&provision->file, user))
        return revoke_permission(provision, INVENTORY_ROLE, entry);

    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        const char *name = name_after(key + ENTRY_PREFIX_BYTES, kinds[i].kind);
        if (name == NULL) continue;

        bool is_declared = kinds[i].declares(&provision->file, name);
        if (is_own && !is_declared && prunes)
            return kinds[i].prune(provision, name) && revoke_permission(provision, INVENTORY_ROLE, entry);
        if (!is_own && is_declared)
            return add_to_inventory(provision, kinds[i].kind, name) &&
                   revoke_permission(provision, INVENTORY_ROLE, entry);
        if (!is_own && kinds[i].prune == prune_user) return warn_about_restored_user(provision, name);
    }
    return true;
}

/* ---- checks before the first change ---- */

static void append_undeclared(const char *what, const char *name, struct buffer *out)
{
    buffer_append_format(out, "%s %s ", out->size > 0 ? "," : "", what);
    buffer_append_quoted(out, bytes_of_string(name));
}

/* A second file lacks what the first has created, and so does a file from which something was removed on purpose. */
static bool check_undeclared(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory)
{
    struct buffer names = {0};
    for (size_t i = 0; !prunes && !keeps_others && i < inventory->n_perm; i++) {
        const char *key = arena_copy(&provision->arena, inventory->perm[i]->key.data, inventory->perm[i]->key.len);
        const char *entry = name_after(key, provision->entry_prefix);
        if (entry == NULL) continue;

        const char *user = name_after(entry, USER_ENTRY), *role = name_after(entry, ROLE_ENTRY);
        const char *quota = name_after(entry, QUOTA_ENTRY);
        if (user != NULL && !declares_user(&provision->file, user)) {
            append_undeclared("the user", user, &names);
        } else if (role != NULL && !declares_user(&provision->file, role)) {
            append_undeclared("the permissions of", role, &names);
        } else if (quota != NULL && !declares_quota(&provision->file, quota)) {
            append_undeclared("the quota of", quota, &names);
        }
    }
    if (names.size > 0) {
        provision->obstacle =
            join_names(provision,
                       "nothing was changed, because the file lacks what an earlier run has created. Add "
                       "--prune to delete that, or --keep-others to keep it:",
                       buffer_string(&names));
    }
    buffer_free(&names);
    return provision->obstacle == NULL;
}

/* An ambiguous password is accepted only if the user has it already. */
static bool check_ambiguous_passwords(struct provision *provision)
{
    for (uint32_t i = 0; i < provision->file.user_count; i++) {
        const char *password = provision->passwords[i];
        if (password == NULL || !users_password_is_ambiguous(password) || provision->logins[i] == LOGIN_AS_DECLARED)
            continue;

        provision->obstacle =
            join_names(provision, provision->file.users[i].password_file, ": " USERS_AMBIGUOUS_PASSWORD_TEXT);
        return false;
    }
    return true;
}

/* Creating a user again interrupts its clients, so it takes --prune. It would also lose the roles that were granted by
   hand. */
static bool check_changed_kinds(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory)
{
    for (uint32_t i = 0; i < provision->file.user_count; i++) {
        if (provision->logins[i] != LOGIN_OTHER_KIND) continue;
        const char *name = provision->file.users[i].name;
        const Etcdserverpb__AuthUserGetResponse *user = read_user(provision, name);
        if (user == NULL) return false;

        const char *role = join_names(provision, USER_ROLE, name);
        bool has_other_roles = user->n_roles > 1 || (user->n_roles == 1 && strcmp(user->roles[0], role) != 0);
        bool is_own = inventory_has(provision, inventory, USER_ENTRY, name) && !has_other_roles;
        if (is_own && prunes) continue;

        struct buffer text = {0};
        buffer_append_string(&text, "nothing was changed, because user ");
        buffer_append_quoted(&text, bytes_of_string(name));
        buffer_append_format(&text, " %s, which takes deleting the user and creating it again. %s",
                             provision->passwords[i] != NULL ? "would get its first password"
                                                             : "would lose its password",
                             is_own ? "Add --prune to do that"
                                    : "It was created by hand, or has other roles, so delete it with `coracle user "
                                      "delete`, and run this command again");
        provision->obstacle = arena_copy(&provision->arena, text.data, text.size);
        buffer_free(&text);
        return false;
    }
    return true;
}

/* Also fails if the cluster has no quotas at all, as an etcd. */
static bool check_quota_count(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory)
{
    size_t count = provision->file.quota_count, index;
    if (count == 0) return true;
    const json_t *item;
    const json_t *list = session_call_json(provision->session, "GET", "/v1/quotas", "", "quotas", &provision->arena);
    json_array_foreach (json_object_get(list, "quotas"), index, item) {
        const char *prefix = json_get_text(item, "k");
        count += !declares_quota(&provision->file, prefix) &&
                 !(prunes && inventory_has(provision, inventory, QUOTA_ENTRY, prefix));
    }
    if (count > PREFIX_QUOTAS_MAX) provision->obstacle = error_text(ERR_TOO_MANY_QUOTAS);
    return list != NULL && provision->obstacle == NULL;
}

/* The command would lock itself out if it deleted its own user, or changed that user's password. */
static bool check_own_user(struct provision *provision, const Etcdserverpb__AuthRoleGetResponse *inventory)
{
    const char *name = session_options_of(provision->session)->credentials.user;
    if (name == NULL) return true;

    bool locks_out = prunes && inventory_has(provision, inventory, USER_ENTRY, name);
    for (uint32_t i = 0; i < provision->file.user_count; i++) {
        if (strcmp(provision->file.users[i].name, name) == 0) locks_out = provision->logins[i] != LOGIN_AS_DECLARED;
    }
    if (locks_out)
        provision->obstacle = "the file deletes the user of --user, or changes its password; use --user=root";
    return !locks_out;
}

/* ---- the command ---- */

/* A member with a root password would enable authentication again. One that is down might have one, too. */
static bool disable_auth(struct provision *provision)
{
    const json_t *cluster =
        session_call_json(provision->session, "GET", "/v1/cluster", "", "members", &provision->arena);
    if (cluster == NULL) return false;
    const json_t *member;
    size_t index;
    json_array_foreach (json_object_get(cluster, "members"), index, member) {
        if (json_is_false(json_object_get(member, "requires_auth"))) continue;
        provision->awaited = "authentication can't be disabled until all members run without --root-password-file";
        return false;
    }

    Etcdserverpb__AuthDisableRequest request = ETCDSERVERPB__AUTH_DISABLE_REQUEST__INIT;
    if (!request_change(provision, ETCD_AUTH_DISABLE, &request.base)) return false;
    report_change(provision, "disabled authentication", NULL);
    return true;
}

static bool run_provision_pass(struct provision *provision)
{
    const struct provision_file *file = &provision->file;
    arena_reset(&provision->arena);
    provision->awaited = NULL;
    if (is_dry_run) buffer_clear(&provision->changes);

    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    const Etcdserverpb__AuthStatusResponse *auth = request_state(provision, ETCD_AUTH_STATUS, &request.base);
    if (auth == NULL) return false;
    if (file->auth == PROVISION_AUTH_ON && !auth->enabled) {
        provision->awaited = "authentication is off; start the nodes with --root-password-file";
        return false;
    }

    snprintf(provision->entry_prefix, sizeof provision->entry_prefix, INVENTORY_ROLE "/%016" PRIx64 "/",
             auth->header != NULL ? auth->header->cluster_id : 0);

    const Etcdserverpb__AuthRoleGetResponse *inventory = read_role(provision, INVENTORY_ROLE);
    if (inventory == NULL || !check_undeclared(provision, inventory) || !check_quota_count(provision, inventory))
        return false;

    provision->logins = arena_alloc(&provision->arena, file->user_count * sizeof provision->logins[0]);
    for (uint32_t i = 0; i < file->user_count; i++) {
        provision->logins[i] = LOGIN_UNKNOWN;
        if (auth->enabled && !read_login_state(provision, i)) return false;
    }
    if (auth->enabled && !check_own_user(provision, inventory)) return false;
    if (!check_ambiguous_passwords(provision) || !check_changed_kinds(provision, inventory)) return false;

    /* Delete first, so that a quota can replace another at PREFIX_QUOTAS_MAX. */
    for (size_t i = 0; i < inventory->n_perm; i++) {
        if (!prune_entry(provision, inventory->perm[i])) return false;
    }
    if (!provision_quotas(provision)) return false;
    for (uint32_t i = 0; i < file->user_count; i++) {
        if (!provision_user(provision, inventory, i)) return false;
    }
    if (file->auth == PROVISION_AUTH_OFF && auth->enabled && !disable_auth(provision)) return false;

    if (file->user_count > 0 && (!auth->enabled || file->auth == PROVISION_AUTH_OFF))
        cli_error("warning: authentication is off, so no permission is enforced; see `coracle auth enable --help`");
    return true;
}

static bool may_next_pass_succeed(const struct provision *provision)
{
    if (provision->obstacle != NULL) return false;

    /* A request that timed out in an earlier pass may take effect between this pass's read and its change. */
    enum error error = session_error(provision->session);
    bool is_conflict = error == ERR_USER_EXISTS || cli_exit_of(error) == CLI_NOT_FOUND;
    return provision->awaited != NULL || is_conflict || cli_exit_of(error) == CLI_UNAVAILABLE || error == ERR_LEARNER;
}

static int fail_provision(const struct provision *provision)
{
    if (provision->obstacle != NULL)
        return cli_print_failure(provision->prints_json, ERR_PRECONDITION, NULL, provision->obstacle);
    if (provision->awaited != NULL)
        return cli_print_failure(provision->prints_json, ERR_TIMEOUT, NULL, provision->awaited);
    if (session_error(provision->session) != ERR_BAD_PASSWORD) return remote_fail(provision->session, NULL);

    const char *user = session_options_of(provision->session)->credentials.user;
    return cli_fail_with(provision->prints_json, ERR_BAD_PASSWORD,
                         "the password of \"%s\" is wrong. Restored data keeps its passwords, and a new "
                         "--root-password-file doesn't change one. Use the password that the data already has, and "
                         "change it with `coracle user passwd`; or restore again with --without-users",
                         user != NULL ? user : "");
}

/* Runs passes until one succeeds. Returns the exit code. */
static int run_provision_passes(struct provision *provision, time_ns wait)
{
    struct session *session = provision->session;
    time_ns deadline = session_now(session) + wait;
    char reason[SESSION_EXPLANATION_BYTES], printed[SESSION_EXPLANATION_BYTES] = "";
    while (!run_provision_pass(provision)) {
        if (session_signal(session) != 0) return 128 + session_signal(session);
        if (!may_next_pass_succeed(provision) || session_now(session) >= deadline) return fail_provision(provision);

        const char *why =
            provision->awaited != NULL ? provision->awaited : session_explain_error(session, NULL, reason);
        if (strcmp(why, printed) != 0) fprintf(stderr, "coracle: waiting: %s\n", why);
        snprintf(printed, sizeof printed, "%s", why);

        session_use_next_node(session);
        time_ns until = session_now(session) + PASS_PAUSE;
        while (session_now(session) < until && session_signal(session) == 0) session_wait(session, until);
    }

    struct buffer out = {0};
    if (provision->prints_json) {
        json_append_format(&out, "{'changes':");
        json_append_lines(&out, buffer_bytes(&provision->changes));
        json_append_format(&out, "}\n");
    } else if (provision->changes.size == 0) {
        buffer_append_string(&out, "nothing to change\n");
    }
    cli_print_and_free(&out);
    return CLI_OK;
}

/* Reads and checks the file and all passwords, before anything is changed. Prints what is wrong. */
static bool load_provision_file(const char *path, struct arena *arena, struct provision *provision)
{
    struct buffer text = {0}, problem = {0};
    bool good = cli_read_text(path, PROVISION_FILE_BYTES_MAX, &text);
    if (good && !provision_file_parse(buffer_bytes(&text), arena, &provision->file, &problem))
        good = cli_error("%s: %s", path, buffer_string(&problem));

    if (good) provision->passwords = arena_alloc(arena, provision->file.user_count * sizeof provision->passwords[0]);
    for (uint32_t i = 0; good && i < provision->file.user_count; i++) {
        const char *password_file = provision->file.users[i].password_file;
        provision->passwords[i] = NULL;
        if (password_file == NULL) continue;

        good = password_read(password_file, &text);
        if (good && text.size - 1 > USERS_PASSWORD_BYTES_MAX)
            good = cli_error("%s: the password is longer than %u bytes", password_file, USERS_PASSWORD_BYTES_MAX);
        if (good) provision->passwords[i] = arena_copy(arena, text.data, text.size);
    }
    buffer_free(&text);
    buffer_free(&problem);
    return good;
}

static int run_provision(struct call_run *run)
{
    struct provision provision = {.prints_json = run->remote.json};
    uint64_t wait_s;
    if (!duration_parse(provision_wait, DURATION_S, &wait_s) || wait_s == 0 || wait_s > WAIT_MAX_S)
        return cli_fail(CLI_USAGE, "--wait: invalid duration \"%s\"; use one from 1s to 1d, such as 10m",
                        provision_wait);
    if (prunes && keeps_others) return cli_fail(CLI_USAGE, "--prune and --keep-others are mutually exclusive");
    if (!load_provision_file(run->arguments[0], &run->arena, &provision)) return CLI_USAGE;
    if (!call_connect(run, true)) return run->exit_code;

    if (is_dry_run && !provision.prints_json) remote_print_cluster(&run->remote);
    if (!is_dry_run) remote_announce_cluster(&run->remote);

    provision.session = run->session;
    int exit_code = run_provision_passes(&provision, (time_ns)wait_s * TIME_NS_PER_S);
    if (exit_code != CLI_OK && provision.changes.size > 0 && !is_dry_run)
        cli_error("the file was applied only in part; to finish, run the same command again");
    arena_free(&provision.arena);
    buffer_free(&provision.changes);
    return exit_code;
}

static const struct option_row provision_flags[] = {
    OPT_SWITCH("prune", &prunes, "Delete the users and quotas that an earlier run has created, but FILE lacks."),
    OPT_SWITCH("keep-others", &keeps_others,
               "Keep the users and quotas that --prune would delete, as when several files describe one cluster."),
    OPT_SWITCH("dry-run", &is_dry_run, "Only print what would change."),
    OPT_TEXT("wait", &provision_wait, "TIME", "Keep retrying for this long while the cluster isn't ready."),
};

const struct call provision_calls[] = {
    {.usage = "provision FILE",
     .summary = "make users and quotas match a file",
     .description =
         "Creates and changes users and quotas until they match FILE, and prints each change. It waits for the\n"
         "cluster, and is safe to repeat. With authentication, it needs the root role. FILE is JSON:\n\n"
         "  {\"auth\": \"on\",\n"
         "   \"users\": [{\"name\": \"app\", \"password_file\": \"/etc/coracle/app.password\",\n"
         "              \"permissions\": [{\"prefix\": \"/app/\", \"access\": \"readwrite\"}]}],\n"
         "   \"quotas\": [{\"prefix\": \"/app/\", \"bytes\": \"2GiB\", \"keys\": 100000}]}\n\n"
         "\"access\" is read, write or readwrite, and the prefix \"\" is all keys. A user who has only a\n"
         "certificate has \"no_password\": true instead of \"password_file\". To change a user from one kind to\n"
         "the other, the command must delete it and create it again, which it does only with --prune.\n\n"
         "With \"auth\": \"on\", the command waits until authentication is on before it changes anything. With\n"
         "\"auth\": \"off\", it disables authentication as its last step, once all members run without\n"
         "--root-password-file. Without \"auth\", it neither waits for authentication nor disables it. While\n"
         "it is off, no permission is enforced, and no password can be checked, so each run sets them again.\n\n"
         "The command records the users and quotas that it has created. If FILE no longer lists one of them,\n"
         "the command changes nothing and fails. Pass --prune to delete such users and quotas, or\n"
         "--keep-others to keep them. In a cluster that was restored from a backup, the backup's users and\n"
         "quotas are kept even with --prune, unless a run since the restore has listed them in its FILE.\n\n"
         "The command stores its record in the role " INVENTORY_ROLE ", and each user's permissions in a role\n"
         "named " USER_ROLE "USER.\n",
     .examples = "  coracle provision access.json --user=root --password-file=root.password\n",
     .flags = CALL_FLAGS(provision_flags),
     .rest_timeout_ms = REMOTE_TIMEOUT_MS,
     .run = run_provision},
    {0},
};
