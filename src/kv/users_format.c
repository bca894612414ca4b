#include "base/mem.h"
#include "kv/users_internal.h"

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

/* Reads a text into `out`, which must be empty. */
static void users_read_buffer(struct reader *reader, struct buffer *out)
{
    struct bytes text = users_read_text(reader);
    if (text.size > 0) buffer_append(out, text.data, text.size);
}

/* ---- a change ---- */

void users_change_encode(const struct users_change *change, struct buffer *out)
{
    buffer_append_u8(out, change->no_password ? NO_PASSWORD : 0);
    buffer_append_u8(out, (uint8_t)change->permission.type);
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

/* ---- the state ---- */

void users_encode(const struct users *users, struct buffer *out)
{
    buffer_append_u8(out, users->enabled);
    buffer_append_u64(out, users->revision);
    buffer_append_u32(out, users->users.count);
    for (uint32_t i = 0; i < users->users.count; i++) {
        const struct user *user = CONTAINER_OF(users->users.items[i], struct user, name);
        users_append_text(out, buffer_bytes(&user->name));
        buffer_append_u64(out, user->id);
        buffer_append_u8(out, user->no_password ? NO_PASSWORD : 0);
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
            buffer_append_u8(out, (uint8_t)role->permissions[j].type);
            users_append_text(out, role->permissions[j].key);
            users_append_text(out, role->permissions[j].range_end);
        }
    }
}

/* Returns true if the name sorts after the last one in the list. So each name can be there only once. */
static bool users_name_is_next(const struct users_names *names, struct bytes name)
{
    return name.size > 0 &&
           (names->count == 0 || bytes_compare(buffer_bytes(names->items[names->count - 1]), name) < 0);
}

static bool users_decode_user(struct reader *reader, struct users *users)
{
    struct user *user = mem_alloc_zero(sizeof *user);
    users_read_buffer(reader, &user->name);
    user->id = reader_u64(reader);
    uint8_t flags = reader_u8(reader);
    user->no_password = flags & NO_PASSWORD;
    users_read_buffer(reader, &user->password);
    bool valid = true;
    for (uint32_t left = reader_u32(reader); valid && left > 0; left--) {
        struct bytes role = users_read_text(reader);
        valid = !reader->failed && users_name_is_next(&user->roles, role);
        if (valid) users_insert_name(&user->roles, users_copy_name(role));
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
    users_read_buffer(reader, &role->name);
    bool valid = true;
    for (uint32_t left = reader_u32(reader); valid && left > 0; left--) {
        struct permission permission = {.type = (enum permission_type)reader_u8(reader)};
        permission.key = users_read_text(reader);
        permission.range_end = users_read_text(reader);
        valid = !reader->failed && permission.type <= PERMISSION_READ_WRITE &&
                users_is_range(permission.key, permission.range_end) &&
                (role->count == 0 || bytes_compare(role->permissions[role->count - 1].key, permission.key) <= 0);
        if (valid) users_insert_permission(role, &permission);
    }
    valid = valid && !reader->failed && users_name_is_next(&users->roles, buffer_bytes(&role->name));
    if (valid) {
        users_insert_name(&users->roles, &role->name);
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
    *out = users;
    return ERR_OK;
}
