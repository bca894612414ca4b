#include "backup/archive/users_restrict.h"

#include "base/types.h"
#include "kv/users.h"

/* Returns NULL if the payload is malformed. */
static struct users *decode_or_create(struct bytes payload)
{
    struct users *users;
    if (payload.size == 0) return users_new();
    return users_decode(payload, &users) == ERR_OK ? users : NULL;
}

/* The functions below read `earlier` and `later`, and change `result`, which begins as a copy of `later`. */

static void restrict_permission(struct users *result, const struct role *earlier, const struct permission *later)
{
    const struct permission *before = role_find_permission(earlier, later);
    if (before != NULL && (before->type == later->type || before->type == PERMISSION_READ_WRITE)) return;

    struct users_change change = {.kind = ROLE_REVOKE, .name = buffer_bytes(&earlier->name), .permission = *later};
    users_change(result, &change);
    if (before != NULL && later->type == PERMISSION_READ_WRITE) {
        change.kind = ROLE_GRANT;
        change.permission = *before;
        users_change(result, &change);
    }
}

static void restrict_roles(struct users *result, const struct users *earlier, const struct users *later)
{
    for (uint32_t i = 0; i < later->roles.count; i++) {
        struct bytes name = buffer_bytes(later->roles.items[i]);
        const struct role *before = users_find_role(earlier, name), *role = users_find_role(later, name);
        if (before != NULL) {
            for (uint32_t j = 0; j < role->count; j++) restrict_permission(result, before, &role->permissions[j]);
        } else if (!bytes_equal(name, bytes_of_string(USERS_ROOT))) { /* that one can be granted without existing */
            users_change(result, &(struct users_change){.kind = ROLE_DELETE, .name = name});
        }
    }
}

static void restrict_users(struct users *result, const struct users *earlier, const struct users *later)
{
    for (uint32_t i = 0; i < later->users.count; i++) {
        struct bytes name = buffer_bytes(later->users.items[i]);
        const struct user *before = users_find(earlier, name), *user = users_find(later, name);
        if (before == NULL) users_change(result, &(struct users_change){.kind = USER_DELETE, .name = name});

        for (uint32_t j = 0; before != NULL && j < user->roles.count; j++) {
            struct bytes role = buffer_bytes(user->roles.items[j]);
            if (!user_has_role(before, role))
                users_change(result, &(struct users_change){.kind = USER_REVOKE, .name = name, .role = role});
        }
    }
}

/* Turns authentication on. Root may have been deleted while it was off. */
static void keep_authentication(struct users *result, const struct users *earlier)
{
    if (users_change(result, &(struct users_change){.kind = USERS_ENABLE}) == ERR_OK) return;

    struct bytes name = bytes_of_string(USERS_ROOT);
    struct buffer hash = {0};
    buffer_set(&hash, user_password_hash(users_find(users_find(result, name) != NULL ? result : earlier, name)));
    users_change(result, &(struct users_change){.kind = USERS_ENABLE_WITH_ROOT, .secret = buffer_bytes(&hash)});
    buffer_free(&hash);
}

bool users_restrict(struct buffer *payload, struct bytes later_payload)
{
    struct users *earlier = decode_or_create(buffer_bytes(payload));
    struct users *later = decode_or_create(later_payload), *result = decode_or_create(later_payload);
    bool is_valid = earlier != NULL && later != NULL;
    if (is_valid && (earlier->enabled || !later->enabled)) {
        restrict_users(result, earlier, later);
        restrict_roles(result, earlier, later);
        if (earlier->enabled) keep_authentication(result, earlier);
    }
    if (is_valid) {
        buffer_clear(payload);
        if (result->revision > 1) users_encode(result, payload);
    }
    users_free(earlier);
    users_free(later);
    users_free(result);
    return is_valid;
}
