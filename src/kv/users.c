#include "kv/users.h"

#include "base/mem.h"
#include "kv/users_internal.h"
#include "store/store_request.h"

static void set_text(struct buffer *text, struct bytes bytes)
{
    buffer_clear(text);
    if (bytes.size > 0) buffer_append(text, bytes.data, bytes.size);
}

/* ---- names ---- */

/* Returns the place of the name in the sorted list, or the place where it belongs. */
static uint32_t place_of(const struct users_names *names, struct bytes name)
{
    uint32_t low = 0, high = names->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (bytes_compare(buffer_bytes(names->items[middle]), name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct buffer *find_name(const struct users_names *names, struct bytes name)
{
    uint32_t place = place_of(names, name);
    bool found = place < names->count && bytes_equal(buffer_bytes(names->items[place]), name);
    return found ? names->items[place] : NULL;
}

static struct user *find_user(const struct users *users, struct bytes name)
{
    struct buffer *found = find_name(&users->users, name);
    return found != NULL ? CONTAINER_OF(found, struct user, name) : NULL;
}

static struct role *find_role(const struct users *users, struct bytes name)
{
    struct buffer *found = find_name(&users->roles, name);
    return found != NULL ? CONTAINER_OF(found, struct role, name) : NULL;
}

void users_insert_name(struct users_names *names, struct buffer *item)
{
    MEM_GROW(names->items, names->count, names->capacity);
    uint32_t place = place_of(names, buffer_bytes(item));
    memmove(names->items + place + 1, names->items + place, (names->count - place) * sizeof names->items[0]);
    names->items[place] = item;
    names->count++;
}

static void remove_name(struct users_names *names, const struct buffer *item)
{
    uint32_t place = place_of(names, buffer_bytes(item));
    names->count--;
    memmove(names->items + place, names->items + place + 1, (names->count - place) * sizeof names->items[0]);
}

/* ---- users ---- */

/* Returns the place of the user with this number, or the place where it belongs. Numbers grow, so a new user is the
   last. */
static uint32_t place_of_number(const struct users *users, uint64_t number)
{
    uint32_t low = 0, high = users->users.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (users->by_number[middle]->number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void remove_number(struct users *users, const struct user *user)
{
    uint32_t place = place_of_number(users, user->number);
    memmove(users->by_number + place, users->by_number + place + 1,
            (users->users.count - place - 1) * sizeof users->by_number[0]);
}

void users_insert_user(struct users *users, struct user *user)
{
    MEM_GROW(users->by_number, users->users.count, users->by_number_capacity);
    uint32_t place = place_of_number(users, user->number);
    memmove(users->by_number + place + 1, users->by_number + place,
            (users->users.count - place) * sizeof users->by_number[0]);
    users->by_number[place] = user;
    users_insert_name(&users->users, &user->name);
}

struct buffer *users_copy_name(struct bytes name)
{
    struct buffer *copy = mem_alloc_zero(sizeof *copy);
    set_text(copy, name);
    return copy;
}

static void free_role_name(struct user *user, struct buffer *name)
{
    remove_name(&user->roles, name);
    buffer_free(name);
    mem_free(name);
}

void users_free_user(struct user *user)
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

static struct bytes copy_bytes(struct bytes bytes)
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

void users_free_role(struct role *role)
{
    for (uint32_t i = 0; i < role->count; i++) free_permission(&role->permissions[i]);
    mem_free(role->permissions);
    buffer_free(&role->name);
    mem_free(role);
}

/* Returns role->count if the role has no permission for just this range. */
static uint32_t find_permission(const struct role *role, const struct permission *permission)
{
    uint32_t i = 0;
    while (i < role->count && !(bytes_equal(role->permissions[i].key, permission->key) &&
                                bytes_equal(role->permissions[i].range_end, permission->range_end))) {
        i++;
    }
    return i;
}

bool users_is_range(struct bytes key, struct bytes range_end)
{
    return key.size > 0 && (range_end.size == 0 || range_is_endless(range_end) || bytes_compare(key, range_end) < 0);
}

void users_insert_permission(struct role *role, const struct permission *permission)
{
    MEM_GROW(role->permissions, role->count, role->capacity);
    uint32_t place = role->count;
    while (place > 0 && bytes_compare(role->permissions[place - 1].key, permission->key) > 0) place--;
    memmove(role->permissions + place + 1, role->permissions + place,
            (role->count - place) * sizeof role->permissions[0]);
    role->permissions[place] = (struct permission){
        .type = permission->type, .key = copy_bytes(permission->key), .range_end = copy_bytes(permission->range_end)};
    role->count++;
}

/* ---- creation, and finding ---- */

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
    mem_free(users->by_number);
    buffer_free(&users->secret);
    mem_free(users);
}

const struct user *users_find(const struct users *users, struct bytes name)
{
    return find_user(users, name);
}

const struct role *users_find_role(const struct users *users, struct bytes name)
{
    return find_role(users, name);
}

const struct user *users_find_number(const struct users *users, uint64_t number)
{
    uint32_t place = place_of_number(users, number);
    bool found = place < users->users.count && users->by_number[place]->number == number;
    return found ? users->by_number[place] : NULL;
}

bool user_has_role(const struct user *user, struct bytes role)
{
    return find_name(&user->roles, role) != NULL;
}

struct bytes user_password_hash(const struct user *user)
{
    bool has_one = user != NULL && !user->no_password && user->password.size > 0;
    return has_one ? buffer_bytes(&user->password) : bytes_of_string("*");
}

uint64_t users_root(const struct users *users)
{
    const struct user *root = users_find(users, bytes_of_string(USERS_ROOT));
    return root != NULL ? root->number : 0;
}

/* ---- changes ---- */

static bool is_root(struct bytes name)
{
    return bytes_equal(name, bytes_of_string(USERS_ROOT));
}

/* Each user, role, permission and grant counts as this many bytes, plus its texts. The number is fixed, because members
   of different releases must reach the same result. */
#define ITEM_BYTES 128u

/* Counts the memory anew for each change, because changes are rare. */
static size_t memory_bytes(const struct users *users)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < users->users.count; i++) {
        const struct user *user = CONTAINER_OF(users->users.items[i], struct user, name);
        bytes += ITEM_BYTES + user->name.size + user->password.size;
        for (uint32_t j = 0; j < user->roles.count; j++) bytes += ITEM_BYTES + user->roles.items[j]->size;
    }
    for (uint32_t i = 0; i < users->roles.count; i++) {
        const struct role *role = CONTAINER_OF(users->roles.items[i], struct role, name);
        bytes += ITEM_BYTES + role->name.size;
        for (uint32_t j = 0; j < role->count; j++) {
            bytes += ITEM_BYTES + role->permissions[j].key.size + role->permissions[j].range_end.size;
        }
    }
    return bytes;
}

static bool adds(enum users_change_kind kind)
{
    return kind == USER_ADD || kind == USER_GRANT || kind == ROLE_ADD || kind == ROLE_GRANT;
}

static enum error enable(struct users *users)
{
    const struct user *root = users_find(users, bytes_of_string(USERS_ROOT));
    if (users->enabled) return ERR_OK;
    if (root == NULL) return ERR_NO_ROOT_USER;
    if (!user_has_role(root, bytes_of_string(USERS_ROOT))) return ERR_NO_ROOT_ROLE;
    users->enabled = true;
    buffer_clear(&users->secret);
    return ERR_OK;
}

static enum error disable(struct users *users)
{
    if (!users->enabled) return ERR_OK;
    users->enabled = false;
    users->revision++;
    return ERR_OK;
}

static enum error add_user(struct users *users, const struct users_change *change)
{
    if (change->name.size == 0) return ERR_NO_USER_NAME;
    if (users_find(users, change->name) != NULL) return ERR_USER_EXISTS;
    struct user *user = mem_alloc_zero(sizeof *user);
    user->number = users->revision + 1;
    user->no_password = change->no_password;
    set_text(&user->name, change->name);
    set_text(&user->password, change->secret);
    users_insert_user(users, user);
    return ERR_OK;
}

static enum error delete_user(struct users *users, struct user *user)
{
    if (users->enabled && is_root(buffer_bytes(&user->name))) return ERR_BAD_PERMISSIONS;
    remove_number(users, user);
    remove_name(&users->users, &user->name);
    users_free_user(user);
    return ERR_OK;
}

static enum error change_password(struct users *users, struct user *user, struct bytes hash)
{
    remove_number(users, user);
    user->number = users->revision + 1;
    users->by_number[users->users.count - 1] = user;
    if (!user->no_password) set_text(&user->password, hash);
    return ERR_OK;
}

/* The role root needn't exist. *changed is false if the user already has the role. */
static enum error grant_role(const struct users *users, struct user *user, struct bytes role, bool *changed)
{
    if (!is_root(role) && users_find_role(users, role) == NULL) return ERR_ROLE_NOT_FOUND;
    *changed = !user_has_role(user, role);
    if (*changed) users_insert_name(&user->roles, users_copy_name(role));
    return ERR_OK;
}

static enum error revoke_role(const struct users *users, struct user *user, struct bytes role)
{
    if (users->enabled && is_root(buffer_bytes(&user->name)) && is_root(role)) return ERR_BAD_PERMISSIONS;
    struct buffer *name = find_name(&user->roles, role);
    if (name == NULL) return ERR_ROLE_NOT_GRANTED;
    free_role_name(user, name);
    return ERR_OK;
}

static enum error add_role(struct users *users, struct bytes name)
{
    if (name.size == 0) return ERR_NO_ROLE_NAME;
    if (users_find_role(users, name) != NULL) return ERR_ROLE_EXISTS;
    struct role *role = mem_alloc_zero(sizeof *role);
    set_text(&role->name, name);
    users_insert_name(&users->roles, &role->name);
    return ERR_OK;
}

static enum error delete_role(struct users *users, struct role *role)
{
    struct bytes name = buffer_bytes(&role->name);
    for (uint32_t i = 0; i < users->users.count; i++) {
        struct user *user = CONTAINER_OF(users->users.items[i], struct user, name);
        struct buffer *granted = find_name(&user->roles, name);
        if (granted != NULL) free_role_name(user, granted);
    }
    remove_name(&users->roles, &role->name);
    users_free_role(role);
    return ERR_OK;
}

static enum error grant_permission(struct role *role, const struct permission *permission)
{
    uint32_t place = find_permission(role, permission);
    if (place < role->count) {
        role->permissions[place].type = permission->type;
    } else {
        users_insert_permission(role, permission);
    }
    return ERR_OK;
}

static enum error revoke_permission(struct role *role, const struct permission *permission)
{
    uint32_t place = find_permission(role, permission);
    if (place == role->count) return ERR_PERMISSION_NOT_GRANTED;
    free_permission(&role->permissions[place]);
    role->count--;
    memmove(role->permissions + place, role->permissions + place + 1,
            (role->count - place) * sizeof role->permissions[0]);
    return ERR_OK;
}

static enum error change_user(struct users *users, const struct users_change *change, bool *changed)
{
    struct user *user = find_user(users, change->name);
    if (user == NULL) return ERR_USER_NOT_FOUND;
    if (change->kind == USER_DELETE) return delete_user(users, user);
    if (change->kind == USER_PASSWORD) return change_password(users, user, change->secret);
    if (change->kind == USER_GRANT) return grant_role(users, user, change->role, changed);
    return revoke_role(users, user, change->role);
}

static enum error change_role(struct users *users, const struct users_change *change)
{
    const struct permission *permission = &change->permission;
    if (change->kind == ROLE_GRANT && !users_is_range(permission->key, permission->range_end))
        return ERR_BAD_PERMISSIONS;
    if (change->kind == ROLE_DELETE && users->enabled && is_root(change->name)) return ERR_BAD_PERMISSIONS;
    struct role *role = find_role(users, change->name);
    if (role == NULL) return ERR_ROLE_NOT_FOUND;
    if (change->kind == ROLE_DELETE) return delete_role(users, role);
    return change->kind == ROLE_GRANT ? grant_permission(role, permission) : revoke_permission(role, permission);
}

enum error users_change(struct users *users, const struct users_change *change)
{
    if (adds(change->kind) && memory_bytes(users) >= USERS_BYTES_MAX) return ERR_QUOTA;
    bool changed = true;
    enum error error;
    switch (change->kind) {
    case USERS_ENABLE:
        return enable(users);
    case USERS_DISABLE:
        return disable(users);
    case USERS_SECRET:
        if (users->secret.size == 0) set_text(&users->secret, change->secret);
        return ERR_OK;
    case USER_ADD:
        error = add_user(users, change);
        break;
    case ROLE_ADD:
        error = add_role(users, change->name);
        break;
    case ROLE_DELETE:
    case ROLE_GRANT:
    case ROLE_REVOKE:
        error = change_role(users, change);
        break;
    default:
        error = change_user(users, change, &changed);
        break;
    }
    if (error == ERR_OK && changed) users->revision++;
    return error;
}
