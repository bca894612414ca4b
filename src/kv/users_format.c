#include "base/mem.h"
#include "kv/users_internal.h"

enum { NO_PASSWORD = 1 };

static void append_text(struct buffer *out, struct bytes text)
{
    buffer_append_u32(out, (uint32_t)text.size);
    if (text.size > 0) buffer_append(out, text.data, text.size);
}

static struct bytes read_text(struct reader *reader)
{
    uint32_t size = reader_u32(reader);
    return reader_bytes(reader, size);
}

/* Reads a text into `out`, which must be empty. */
static void read_into(struct reader *reader, struct buffer *out)
{
    struct bytes text = read_text(reader);
    if (text.size > 0) buffer_append(out, text.data, text.size);
}

/* ---- a change ---- */

void users_change_encode(const struct users_change *change, struct buffer *out)
{
    buffer_append_u8(out, change->no_password ? NO_PASSWORD : 0);
    buffer_append_u8(out, (uint8_t)change->permission.type);
    append_text(out, change->role);
    append_text(out, change->secret);
    append_text(out, change->permission.key);
    append_text(out, change->permission.range_end);
}

enum error users_change_decode(struct bytes payload, struct users_change *out)
{
    struct reader reader = reader_of(payload);
    uint8_t flags = reader_u8(&reader), type = reader_u8(&reader);
    out->no_password = flags & NO_PASSWORD;
    out->permission.type = (enum permission_type)type;
    out->role = read_text(&reader);
    out->secret = read_text(&reader);
    out->permission.key = read_text(&reader);
    out->permission.range_end = read_text(&reader);
    bool good = !reader.failed && reader_left(&reader) == 0 && flags <= NO_PASSWORD && type <= PERMISSION_READ_WRITE;
    return good ? ERR_OK : ERR_CORRUPT_FILE;
}

/* ---- the state ---- */

void users_encode(const struct users *users, struct buffer *out)
{
    buffer_append_u8(out, users->enabled);
    buffer_append_u64(out, users->revision);
    buffer_append_u32(out, users->users.count);
    for (uint32_t i = 0; i < users->users.count; i++) {
        const struct user *user = CONTAINER_OF(users->users.items[i], struct user, name);
        append_text(out, buffer_bytes(&user->name));
        buffer_append_u64(out, user->number);
        buffer_append_u8(out, user->no_password ? NO_PASSWORD : 0);
        append_text(out, buffer_bytes(&user->password));
        buffer_append_u32(out, user->roles.count);
        for (uint32_t j = 0; j < user->roles.count; j++) append_text(out, buffer_bytes(user->roles.items[j]));
    }
    buffer_append_u32(out, users->roles.count);
    for (uint32_t i = 0; i < users->roles.count; i++) {
        const struct role *role = CONTAINER_OF(users->roles.items[i], struct role, name);
        append_text(out, buffer_bytes(&role->name));
        buffer_append_u32(out, role->count);
        for (uint32_t j = 0; j < role->count; j++) {
            buffer_append_u8(out, (uint8_t)role->permissions[j].type);
            append_text(out, role->permissions[j].key);
            append_text(out, role->permissions[j].range_end);
        }
    }
}

/* Returns true if the name sorts after the last one in the list. So each name can be there only once. */
static bool is_next(const struct users_names *names, struct bytes name)
{
    return name.size > 0 &&
           (names->count == 0 || bytes_compare(buffer_bytes(names->items[names->count - 1]), name) < 0);
}

static bool read_user(struct reader *reader, struct users *users)
{
    struct user *user = mem_alloc_zero(sizeof *user);
    read_into(reader, &user->name);
    user->number = reader_u64(reader);
    uint8_t flags = reader_u8(reader);
    user->no_password = flags & NO_PASSWORD;
    read_into(reader, &user->password);
    bool good = true;
    for (uint32_t left = reader_u32(reader); good && left > 0; left--) {
        struct bytes role = read_text(reader);
        good = !reader->failed && is_next(&user->roles, role);
        if (good) users_insert_name(&user->roles, users_copy_name(role));
    }
    good = good && !reader->failed && flags <= NO_PASSWORD && is_next(&users->users, buffer_bytes(&user->name)) &&
           user->number > 1 && user->number <= users->revision && users_find_number(users, user->number) == NULL;
    if (good) {
        users_insert_user(users, user);
    } else {
        users_free_user(user);
    }
    return good;
}

static bool read_role(struct reader *reader, struct users *users)
{
    struct role *role = mem_alloc_zero(sizeof *role);
    read_into(reader, &role->name);
    bool good = true;
    for (uint32_t left = reader_u32(reader); good && left > 0; left--) {
        struct permission permission = {.type = (enum permission_type)reader_u8(reader)};
        permission.key = read_text(reader);
        permission.range_end = read_text(reader);
        good = !reader->failed && permission.type <= PERMISSION_READ_WRITE &&
               users_is_range(permission.key, permission.range_end) &&
               (role->count == 0 || bytes_compare(role->permissions[role->count - 1].key, permission.key) <= 0);
        if (good) users_insert_permission(role, &permission);
    }
    good = good && !reader->failed && is_next(&users->roles, buffer_bytes(&role->name));
    if (good) {
        users_insert_name(&users->roles, &role->name);
    } else {
        users_free_role(role);
    }
    return good;
}

enum error users_decode(struct bytes payload, struct users **out)
{
    struct reader reader = reader_of(payload);
    struct users *users = users_new();
    uint8_t enabled = reader_u8(&reader);
    users->enabled = enabled == 1;
    users->revision = reader_u64(&reader);
    bool good = !reader.failed && enabled <= 1 && users->revision > 0;
    for (uint32_t left = good ? reader_u32(&reader) : 0; good && left > 0; left--) good = read_user(&reader, users);
    for (uint32_t left = good ? reader_u32(&reader) : 0; good && left > 0; left--) good = read_role(&reader, users);
    if (!good || reader.failed || reader_left(&reader) > 0) {
        users_free(users);
        return ERR_CORRUPT_FILE;
    }
    *out = users;
    return ERR_OK;
}
