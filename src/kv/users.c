#include "kv/users.h"

#include "base/mem.h"
#include "base/work.h"
#include "store/store_request.h"

/* The size that each user, role, permission and role grant adds toward USERS_BYTES_MAX, on top of its strings. This is
   a constant and not a sizeof, because members of all releases must compute the same total. */
#define ITEM_BYTES 128u

/* A user's role. It is in user->roles, and in either the role's grants or users->unbound_grants. */
struct grant {
    struct buffer role_name;
    struct user *user;
    LIST_ENTRY(grant) in_role;
};

/* ---- sizes, for users->accounted_bytes ---- */

static size_t grant_accounted_bytes(struct bytes role)
{
    return ITEM_BYTES + role.size;
}

static size_t permission_accounted_bytes(const struct permission *permission)
{
    return ITEM_BYTES + permission->key.size + permission->range_end.size;
}

static size_t user_accounted_bytes(const struct user *user)
{
    size_t bytes = ITEM_BYTES + user->name.size + user->password.size;
    work_add_key_visits(1 + user->roles.count);
    for (uint32_t i = 0; i < user->roles.count; i++) bytes += grant_accounted_bytes(buffer_bytes(user->roles.items[i]));
    return bytes;
}

static size_t role_accounted_bytes(const struct role *role)
{
    size_t bytes = ITEM_BYTES + role->name.size;
    work_add_key_visits(1 + role->count);
    for (uint32_t i = 0; i < role->count; i++) bytes += permission_accounted_bytes(&role->permissions[i]);
    return bytes;
}

/* ---- names ---- */

/* Returns the name's index in the sorted list, or its insertion point. */
static uint32_t users_name_position(const struct users_names *names, struct bytes name)
{
    uint32_t low = 0, high = names->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        work_add(WORK_COMPARE);
        if (bytes_compare(buffer_bytes(names->items[middle]), name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct buffer *users_find_name(const struct users_names *names, struct bytes name)
{
    uint32_t position = users_name_position(names, name);
    bool found = position < names->count && bytes_equal(buffer_bytes(names->items[position]), name);
    return found ? names->items[position] : NULL;
}

static struct user *users_lookup_user(const struct users *users, struct bytes name)
{
    struct buffer *found = users_find_name(&users->users, name);
    return found != NULL ? CONTAINER_OF(found, struct user, name) : NULL;
}

static struct role *users_lookup_role(const struct users *users, struct bytes name)
{
    struct buffer *found = users_find_name(&users->roles, name);
    return found != NULL ? CONTAINER_OF(found, struct role, name) : NULL;
}

/* Inserts the item without copying it. Its name must not be in the list yet. */
static void users_insert_name(struct users_names *names, struct buffer *item)
{
    MEM_GROW(names->items, names->count, names->capacity);
    uint32_t position = users_name_position(names, buffer_bytes(item));
    memmove(names->items + position + 1, names->items + position, (names->count - position) * sizeof names->items[0]);
    names->items[position] = item;
    names->count++;
}

static void users_remove_name(struct users_names *names, const struct buffer *item)
{
    uint32_t position = users_name_position(names, buffer_bytes(item));
    names->count--;
    memmove(names->items + position, names->items + position + 1, (names->count - position) * sizeof names->items[0]);
}

/* ---- users ---- */

/* Returns the index of the ID in users->by_id, or its insertion point. */
static uint32_t users_id_position(const struct users *users, uint64_t id)
{
    uint32_t low = 0, high = users->users.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (users->by_id[middle]->id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void users_remove_id(struct users *users, const struct user *user)
{
    uint32_t position = users_id_position(users, user->id);
    memmove(users->by_id + position, users->by_id + position + 1,
            (users->users.count - position - 1) * sizeof users->by_id[0]);
}

static void users_insert_user(struct users *users, struct user *user)
{
    MEM_GROW(users->by_id, users->users.count, users->by_id_capacity);
    uint32_t position = users_id_position(users, user->id);
    memmove(users->by_id + position + 1, users->by_id + position,
            (users->users.count - position) * sizeof users->by_id[0]);
    users->by_id[position] = user;
    users_insert_name(&users->users, &user->name);
    users->accounted_bytes += user_accounted_bytes(user);
}

static void users_link_grant(struct users *users, struct grant *grant)
{
    struct role *role = users_lookup_role(users, buffer_bytes(&grant->role_name));
    struct grants *grants = role != NULL ? &role->grants : &users->unbound_grants;
    LIST_INSERT_HEAD(grants, grant, in_role);
}

static void users_insert_grant(struct users *users, struct user *user, struct bytes role)
{
    struct grant *grant = mem_alloc_zero(sizeof *grant);
    buffer_set(&grant->role_name, role);
    grant->user = user;
    users_insert_name(&user->roles, &grant->role_name);
    users_link_grant(users, grant);
}

/* Call this after adding roles, which users may have been granted already. */
static void users_bind_grants(struct users *users)
{
    for (struct grant *grant = LIST_FIRST(&users->unbound_grants), *next; grant != NULL; grant = next) {
        next = LIST_NEXT(grant, in_role);
        LIST_REMOVE(grant, in_role);
        users_link_grant(users, grant);
    }
}

static void free_role_name(struct user *user, struct buffer *name)
{
    struct grant *grant = CONTAINER_OF(name, struct grant, role_name);
    LIST_REMOVE(grant, in_role);
    users_remove_name(&user->roles, name);
    buffer_free(name);
    mem_free(grant);
}

static void users_remove_grant(struct users *users, struct user *user, struct buffer *role)
{
    users->accounted_bytes -= grant_accounted_bytes(buffer_bytes(role));
    free_role_name(user, role);
}

static void users_free_user(struct user *user)
{
    while (user->roles.count > 0) free_role_name(user, user->roles.items[user->roles.count - 1]);
    mem_free(user->roles.items);
    mem_free(user->reads.items);
    mem_free(user->writes.items);
    buffer_free(&user->name);
    buffer_free(&user->password);
    mem_free(user);
}

/* ---- roles ---- */

static struct bytes permission_copy_bytes(struct bytes bytes)
{
    if (bytes.size == 0) return bytes_of(NULL, 0);
    uint8_t *copy = mem_alloc(bytes.size);
    memcpy(copy, bytes.data, bytes.size);
    return bytes_of(copy, bytes.size);
}

static void free_permission(const struct permission *permission)
{
    mem_free((void *)permission->key.data);
    mem_free((void *)permission->range_end.data);
}

static void users_insert_role(struct users *users, struct role *role)
{
    users_insert_name(&users->roles, &role->name);
    users->accounted_bytes += role_accounted_bytes(role);
}

static void users_free_role(struct role *role)
{
    for (uint32_t i = 0; i < role->count; i++) free_permission(&role->permissions[i]);
    mem_free(role->permissions);
    buffer_free(&role->name);
    mem_free(role);
}

/* Returns the index of the role's first permission whose key is above `key`. */
static uint32_t role_position_above(const struct role *role, struct bytes key)
{
    uint32_t low = 0, high = role->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        work_add(WORK_COMPARE);
        if (bytes_compare(role->permissions[middle].key, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the index of the role's first permission for exactly this range, or role->count if there is none. */
static uint32_t find_permission(const struct role *role, const struct permission *permission)
{
    uint32_t found = role->count;
    for (uint32_t i = role_position_above(role, permission->key);
         i > 0 && bytes_equal(role->permissions[i - 1].key, permission->key); i--) {
        work_add(WORK_COMPARE);
        if (bytes_equal(role->permissions[i - 1].range_end, permission->range_end)) found = i - 1;
    }
    return found;
}

const struct permission *role_find_permission(const struct role *role, const struct permission *range)
{
    uint32_t position = find_permission(role, range);
    return position < role->count ? &role->permissions[position] : NULL;
}

bool permission_is_valid(const struct permission *permission)
{
    struct bytes key = permission->key, range_end = permission->range_end;
    if ((unsigned)permission->type > PERMISSION_READ_WRITE || key.size == 0) return false;
    return range_end.size == 0 || range_is_endless(range_end) || bytes_compare(key, range_end) < 0;
}

/* Inserts a copy of the permission. */
static void users_insert_permission(struct role *role, const struct permission *permission)
{
    MEM_GROW(role->permissions, role->count, role->capacity);
    uint32_t position = role_position_above(role, permission->key);
    memmove(role->permissions + position + 1, role->permissions + position,
            (role->count - position) * sizeof role->permissions[0]);
    role->permissions[position] = (struct permission){.type = permission->type,
                                                      .key = permission_copy_bytes(permission->key),
                                                      .range_end = permission_copy_bytes(permission->range_end)};
    role->count++;
}

/* ---- creation and lookup ---- */

struct users *users_new(void)
{
    struct users *users = mem_alloc_zero(sizeof *users);
    users->revision = 1;
    return users;
}

void users_free(struct users *users)
{
    if (users == NULL) return;
    buffer_free(&users->denial.key);
    buffer_free(&users->denial.range_end);
    for (uint32_t i = 0; i < users->users.count; i++)
        users_free_user(CONTAINER_OF(users->users.items[i], struct user, name));
    for (uint32_t i = 0; i < users->roles.count; i++)
        users_free_role(CONTAINER_OF(users->roles.items[i], struct role, name));
    mem_free(users->users.items);
    mem_free(users->roles.items);
    mem_free(users->by_id);
    buffer_free(&users->secret);
    mem_free(users);
}

const struct user *users_find(const struct users *users, struct bytes name)
{
    return users_lookup_user(users, name);
}

const struct role *users_find_role(const struct users *users, struct bytes name)
{
    return users_lookup_role(users, name);
}

const struct user *users_find_id(const struct users *users, uint64_t id)
{
    uint32_t position = users_id_position(users, id);
    bool found = position < users->users.count && users->by_id[position]->id == id;
    return found ? users->by_id[position] : NULL;
}

bool user_has_role(const struct user *user, struct bytes role)
{
    return users_find_name(&user->roles, role) != NULL;
}

struct bytes user_password_hash(const struct user *user)
{
    bool has_one = user != NULL && !user->no_password && user->password.size > 0;
    return has_one ? buffer_bytes(&user->password) : bytes_of_string("*");
}

uint64_t users_root(const struct users *users)
{
    const struct user *root = users_find(users, bytes_of_string(USERS_ROOT));
    return root != NULL ? root->id : 0;
}

/* ---- the secret that signs auth tokens ---- */

struct bytes users_secret_of(uint8_t out[static USERS_SECRET_BYTES_MAX], uint32_t generation)
{
    put_u32(out + USERS_SECRET_BYTES, generation);
    return bytes_of(out, generation > 0 ? USERS_SECRET_BYTES_MAX : USERS_SECRET_BYTES);
}

static uint32_t secret_generation(struct bytes secret)
{
    return secret.size == USERS_SECRET_BYTES_MAX ? get_u32(secret.data + USERS_SECRET_BYTES) : 0;
}

bool users_is_valid_secret(struct bytes secret, uint32_t revocation_count)
{
    bool has_valid_size = secret.size == USERS_SECRET_BYTES || secret.size == USERS_SECRET_BYTES_MAX;
    return has_valid_size && secret_generation(secret) <= revocation_count;
}

bool users_has_secret(const struct users *users, uint32_t generation)
{
    return users->secret.size > 0 && secret_generation(buffer_bytes(&users->secret)) >= generation;
}

/* ---- changes ---- */

static bool name_is_root(struct bytes name)
{
    return bytes_equal(name, bytes_of_string(USERS_ROOT));
}

static bool users_change_grows(enum users_change_kind kind)
{
    return kind == USER_ADD || kind == USER_GRANT || kind == ROLE_ADD || kind == ROLE_GRANT;
}

static enum error users_enable(struct users *users)
{
    const struct user *root = users_find(users, bytes_of_string(USERS_ROOT));
    if (users->enabled) return ERR_OK;
    if (root == NULL) return ERR_NO_ROOT_USER;
    if (!user_has_role(root, bytes_of_string(USERS_ROOT))) return ERR_NO_ROOT_ROLE;
    users->enabled = true;
    buffer_clear(&users->secret);
    return ERR_OK;
}

static enum error users_disable(struct users *users)
{
    if (!users->enabled) return ERR_OK;
    users->enabled = false;
    users->revision++;
    return ERR_OK;
}

static enum error users_add_user(struct users *users, const struct users_change *change)
{
    if (change->name.size == 0) return ERR_NO_USER_NAME;
    if (users_find(users, change->name) != NULL) return ERR_USER_EXISTS;
    struct user *user = mem_alloc_zero(sizeof *user);
    user->id = users->revision + 1;
    user->no_password = change->no_password;
    buffer_set(&user->name, change->name);
    buffer_set(&user->password, change->secret);
    users_insert_user(users, user);
    return ERR_OK;
}

static enum error users_delete_user(struct users *users, struct user *user)
{
    if (users->enabled && name_is_root(buffer_bytes(&user->name))) return ERR_INVALID_AUTH_CHANGE;
    users_remove_id(users, user);
    users_remove_name(&users->users, &user->name);
    users->accounted_bytes -= user_accounted_bytes(user);
    users_free_user(user);
    return ERR_OK;
}

static enum error users_change_password(struct users *users, struct user *user, struct bytes hash)
{
    users_remove_id(users, user);
    user->id = users->revision + 1;
    users->by_id[users->users.count - 1] = user;
    if (user->no_password) return ERR_OK;
    users->accounted_bytes += hash.size - user->password.size;
    buffer_set(&user->password, hash);
    return ERR_OK;
}

/* Grants a role to the user. The role must exist, except for the root role. *changed is false if the user already has
   the role. */
static enum error users_grant_role(struct users *users, struct user *user, struct bytes role, bool *changed)
{
    if (!name_is_root(role) && users_find_role(users, role) == NULL) return ERR_ROLE_NOT_FOUND;
    *changed = !user_has_role(user, role);
    if (!*changed) return ERR_OK;
    users_insert_grant(users, user, role);
    users->accounted_bytes += grant_accounted_bytes(role);
    return ERR_OK;
}

static enum error users_revoke_role(struct users *users, struct user *user, struct bytes role)
{
    if (users->enabled && name_is_root(buffer_bytes(&user->name)) && name_is_root(role)) return ERR_INVALID_AUTH_CHANGE;
    struct buffer *name = users_find_name(&user->roles, role);
    if (name == NULL) return ERR_ROLE_NOT_GRANTED;
    users_remove_grant(users, user, name);
    return ERR_OK;
}

static enum error users_add_role(struct users *users, struct bytes name)
{
    if (name.size == 0) return ERR_NO_ROLE_NAME;
    if (users_find_role(users, name) != NULL) return ERR_ROLE_EXISTS;
    struct role *role = mem_alloc_zero(sizeof *role);
    buffer_set(&role->name, name);
    users_insert_role(users, role);
    users_bind_grants(users);
    return ERR_OK;
}

static enum error users_delete_role(struct users *users, struct role *role)
{
    for (struct grant *grant = LIST_FIRST(&role->grants), *next; grant != NULL; grant = next) {
        next = LIST_NEXT(grant, in_role);
        users_remove_grant(users, grant->user, &grant->role_name);
    }
    users_remove_name(&users->roles, &role->name);
    users->accounted_bytes -= role_accounted_bytes(role);
    users_free_role(role);
    return ERR_OK;
}

static enum error users_grant_permission(struct users *users, struct role *role, const struct permission *permission)
{
    uint32_t position = find_permission(role, permission);
    if (position < role->count) {
        role->permissions[position].type = permission->type;
    } else {
        users_insert_permission(role, permission);
        users->accounted_bytes += permission_accounted_bytes(permission);
    }
    return ERR_OK;
}

static enum error users_revoke_permission(struct users *users, struct role *role, const struct permission *permission)
{
    uint32_t position = find_permission(role, permission);
    if (position == role->count) return ERR_PERMISSION_NOT_GRANTED;
    users->accounted_bytes -= permission_accounted_bytes(permission);
    free_permission(&role->permissions[position]);
    role->count--;
    memmove(role->permissions + position, role->permissions + position + 1,
            (role->count - position) * sizeof role->permissions[0]);
    return ERR_OK;
}

static enum error users_change_user(struct users *users, const struct users_change *change, bool *changed)
{
    struct user *user = users_lookup_user(users, change->name);
    if (user == NULL) return ERR_USER_NOT_FOUND;
    if (change->kind == USER_DELETE) return users_delete_user(users, user);
    if (change->kind == USER_PASSWORD) return users_change_password(users, user, change->secret);
    if (change->kind == USER_GRANT) return users_grant_role(users, user, change->role, changed);
    return users_revoke_role(users, user, change->role);
}

static enum error users_change_role(struct users *users, const struct users_change *change)
{
    const struct permission *permission = &change->permission;
    if (change->kind == ROLE_GRANT && !permission_is_valid(permission)) return ERR_INVALID_AUTH_CHANGE;
    if (change->kind == ROLE_DELETE && users->enabled && name_is_root(change->name)) return ERR_INVALID_AUTH_CHANGE;
    struct role *role = users_lookup_role(users, change->name);
    if (role == NULL) return ERR_ROLE_NOT_FOUND;
    if (change->kind == ROLE_DELETE) return users_delete_role(users, role);
    return change->kind == ROLE_GRANT ? users_grant_permission(users, role, permission)
                                      : users_revoke_permission(users, role, permission);
}

static enum error users_enable_with_root(struct users *users, struct bytes hash)
{
    if (users->enabled) return ERR_OK;

    /* The user, the role and the grant may each exist already. */
    struct bytes name = bytes_of_string(USERS_ROOT);
    users_add_user(users, &(struct users_change){.name = name});
    users_add_role(users, name);
    struct user *root = users_lookup_user(users, name);
    bool changed;
    users_grant_role(users, root, name, &changed);

    root->no_password = false;
    users_change_password(users, root, hash);
    users->revision++;
    return users_enable(users);
}

enum error users_change(struct users *users, const struct users_change *change)
{
    if (users_change_grows(change->kind) && users->accounted_bytes >= USERS_BYTES_MAX) return ERR_QUOTA;
    bool changed = true;
    enum error error;
    switch (change->kind) {
    case USERS_ENABLE:
        return users_enable(users);
    case USERS_ENABLE_WITH_ROOT:
        return users_enable_with_root(users, change->secret);
    case USERS_DISABLE:
        return users_disable(users);
    case USERS_SECRET:
        if (!users_has_secret(users, secret_generation(change->secret))) buffer_set(&users->secret, change->secret);
        return ERR_OK;
    case USERS_REVOKE_TOKENS:
        buffer_clear(&users->secret);
        error = ERR_OK;
        break;
    case USER_ADD:
        error = users_add_user(users, change);
        break;
    case ROLE_ADD:
        error = users_add_role(users, change->name);
        break;
    case ROLE_DELETE:
    case ROLE_GRANT:
    case ROLE_REVOKE:
        error = users_change_role(users, change);
        break;
    default:
        error = users_change_user(users, change, &changed);
        break;
    }
    if (error == ERR_OK && changed) users->revision++;
    return error;
}

/* ---- encoding ---- */

enum { NO_PASSWORD = 1 };

static void users_append_text(struct buffer *out, struct bytes text)
{
    buffer_append_u32(out, (uint32_t)text.size);
    if (text.size > 0) buffer_append(out, text.data, text.size);
}

static struct bytes users_read_text(struct reader *reader)
{
    uint32_t size = reader_u32(reader);
    return reader_bytes(reader, size);
}

void users_change_encode(const struct users_change *change, struct buffer *out)
{
    buffer_append_byte(out, change->no_password ? NO_PASSWORD : 0);
    buffer_append_byte(out, (uint8_t)change->permission.type);
    users_append_text(out, change->role);
    users_append_text(out, change->secret);
    users_append_text(out, change->permission.key);
    users_append_text(out, change->permission.range_end);
}

enum error users_change_decode(struct bytes payload, struct users_change *out)
{
    struct reader reader = reader_of(payload);
    uint8_t flags = reader_u8(&reader), type = reader_u8(&reader);
    out->no_password = flags & NO_PASSWORD;
    out->permission.type = (enum permission_type)type;
    out->role = users_read_text(&reader);
    out->secret = users_read_text(&reader);
    out->permission.key = users_read_text(&reader);
    out->permission.range_end = users_read_text(&reader);
    bool valid = !reader.failed && reader_left(&reader) == 0 && flags <= NO_PASSWORD && type <= PERMISSION_READ_WRITE;
    return valid ? ERR_OK : ERR_CORRUPT_FILE;
}

void users_encode(const struct users *users, struct buffer *out)
{
    buffer_append_byte(out, users->enabled);
    buffer_append_u64(out, users->revision);
    buffer_append_u32(out, users->users.count);
    for (uint32_t i = 0; i < users->users.count; i++) {
        const struct user *user = CONTAINER_OF(users->users.items[i], struct user, name);
        users_append_text(out, buffer_bytes(&user->name));
        buffer_append_u64(out, user->id);
        buffer_append_byte(out, user->no_password ? NO_PASSWORD : 0);
        users_append_text(out, buffer_bytes(&user->password));
        buffer_append_u32(out, user->roles.count);
        for (uint32_t j = 0; j < user->roles.count; j++) users_append_text(out, buffer_bytes(user->roles.items[j]));
    }
    buffer_append_u32(out, users->roles.count);
    for (uint32_t i = 0; i < users->roles.count; i++) {
        const struct role *role = CONTAINER_OF(users->roles.items[i], struct role, name);
        users_append_text(out, buffer_bytes(&role->name));
        buffer_append_u32(out, role->count);
        for (uint32_t j = 0; j < role->count; j++) {
            buffer_append_byte(out, (uint8_t)role->permissions[j].type);
            users_append_text(out, role->permissions[j].key);
            users_append_text(out, role->permissions[j].range_end);
        }
    }
}

/* Returns true if the name is nonempty and sorts after the list's last name, which also rules out duplicates. */
static bool users_name_is_next(const struct users_names *names, struct bytes name)
{
    return name.size > 0 &&
           (names->count == 0 || bytes_compare(buffer_bytes(names->items[names->count - 1]), name) < 0);
}

static bool users_decode_user(struct reader *reader, struct users *users)
{
    struct user *user = mem_alloc_zero(sizeof *user);
    buffer_set(&user->name, users_read_text(reader));
    user->id = reader_u64(reader);
    uint8_t flags = reader_u8(reader);
    user->no_password = flags & NO_PASSWORD;
    buffer_set(&user->password, users_read_text(reader));
    bool valid = true;
    for (uint32_t left = reader_u32(reader); valid && left > 0; left--) {
        struct bytes role = users_read_text(reader);
        valid = !reader->failed && users_name_is_next(&user->roles, role);
        if (valid) users_insert_grant(users, user, role);
    }
    valid = valid && !reader->failed && flags <= NO_PASSWORD &&
            users_name_is_next(&users->users, buffer_bytes(&user->name)) && user->id > 1 &&
            user->id <= users->revision && users_find_id(users, user->id) == NULL;
    if (valid) {
        users_insert_user(users, user);
    } else {
        users_free_user(user);
    }
    return valid;
}

static bool users_decode_role(struct reader *reader, struct users *users)
{
    struct role *role = mem_alloc_zero(sizeof *role);
    buffer_set(&role->name, users_read_text(reader));
    bool valid = true;
    for (uint32_t left = reader_u32(reader); valid && left > 0; left--) {
        struct permission permission = {.type = (enum permission_type)reader_u8(reader)};
        permission.key = users_read_text(reader);
        permission.range_end = users_read_text(reader);
        valid = !reader->failed && permission_is_valid(&permission) &&
                (role->count == 0 || bytes_compare(role->permissions[role->count - 1].key, permission.key) <= 0);
        if (valid) users_insert_permission(role, &permission);
    }
    valid = valid && !reader->failed && users_name_is_next(&users->roles, buffer_bytes(&role->name));
    if (valid) {
        users_insert_role(users, role);
    } else {
        users_free_role(role);
    }
    return valid;
}

enum error users_decode(struct bytes payload, struct users **out)
{
    struct reader reader = reader_of(payload);
    struct users *users = users_new();
    uint8_t enabled = reader_u8(&reader);
    users->enabled = enabled == 1;
    users->revision = reader_u64(&reader);
    bool valid = !reader.failed && enabled <= 1 && users->revision > 0;
    for (uint32_t left = valid ? reader_u32(&reader) : 0; valid && left > 0; left--)
        valid = users_decode_user(&reader, users);
    for (uint32_t left = valid ? reader_u32(&reader) : 0; valid && left > 0; left--)
        valid = users_decode_role(&reader, users);
    if (!valid || reader.failed || reader_left(&reader) > 0) {
        users_free(users);
        return ERR_CORRUPT_FILE;
    }
    users_bind_grants(users);
    *out = users;
    return ERR_OK;
}
