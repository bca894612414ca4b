#include "cli/users/provision_file.h"

#include "base/options.h"
#include "codec/json.h"

#define POSITION_BYTES 64u

struct provision_parser {
    struct arena *arena;
    struct buffer *problem;
    char position[POSITION_BYTES]; /* of the object that is being read: "users[2]: " */
};

static bool reject_declaration(struct provision_parser *parser, const char *text)
{
    return buffer_fail(parser->problem, "%s%s", parser->position, text);
}

/* Returns true if the value is an object that has no fields but `names`, which end with NULL. */
static bool check_declared_fields(struct provision_parser *parser, json_t *value, const char *const *names)
{
    if (!json_is_object(value)) return reject_declaration(parser, "expected a JSON object");

    const char *name;
    json_t *field;
    json_object_foreach (value, name, field) {
        size_t known = 0;
        while (names[known] != NULL && strcmp(names[known], name) != 0) known++;
        if (names[known] != NULL) continue;

        reject_declaration(parser, "unknown field ");
        buffer_append_quoted(parser->problem, bytes_of_string(name));
        for (size_t i = 0; names[i] != NULL; i++)
            buffer_append_format(parser->problem, "%s%s", i == 0 ? "; the fields are " : ", ", names[i]);
        return false;
    }
    return true;
}

/* A list that is missing or null is empty. */
static bool check_declared_list(struct provision_parser *parser, const json_t *object, const char *name, uint32_t most)
{
    const json_t *list = json_object_get(object, name);
    if (list == NULL || json_is_null(list) || (json_is_array(list) && json_array_size(list) <= most)) return true;
    return buffer_fail(parser->problem, "%s\"%s\" must be a list of at most %u objects", parser->position, name, most);
}

/* ---- users ---- */

static bool parse_permission(struct provision_parser *parser, json_t *value, struct permission *out)
{
    static const char *const types[] = {
        [PERMISSION_READ] = "read", [PERMISSION_WRITE] = "write", [PERMISSION_READ_WRITE] = "readwrite"};
    if (!check_declared_fields(parser, value, (const char *const[]){"prefix", "access", NULL})) return false;

    size_t type = 0;
    while (type < ARRAY_COUNT(types) && strcmp(types[type], json_get_text(value, "access")) != 0) type++;
    if (type == ARRAY_COUNT(types)) return reject_declaration(parser, "\"access\" must be read, write or readwrite");
    struct bytes prefix = json_bytes(json_object_get(value, "prefix"));
    if (prefix.data == NULL || prefix.size > STORE_KEY_BYTES_MAX)
        return reject_declaration(parser, "\"prefix\" must be a string that is no longer than a key; \"\" is all keys");

    struct buffer end = {0};
    range_append_prefix_end(prefix, &end);
    *out = (struct permission){.type = (enum permission_type)type,
                               .key = prefix.size > 0 ? prefix : bytes_of("", 1),
                               .range_end = bytes_of(arena_copy(parser->arena, end.data, end.size), end.size)};
    buffer_free(&end);
    return true;
}

/* A colon would end the name in HTTP Basic authentication (RFC 7617 §2) and in --user. */
static bool is_valid_user_name(const char *name)
{
    for (const char *at = name; *at != '\0'; at++) {
        if ((uint8_t)*at < ' ' || *at == ':') return false;
    }
    return name[0] != '\0' && strlen(name) <= PROVISION_NAME_BYTES_MAX;
}

/* A user without a password says so, so that a forgotten "password_file" isn't taken for that. */
static bool parse_password_file(struct provision_parser *parser, const json_t *user, const char **out)
{
    const json_t *no_password = json_object_get(user, "no_password");
    if (no_password != NULL && !json_is_boolean(no_password))
        return reject_declaration(parser, "\"no_password\" must be true or false");

    if (json_is_true(no_password)) {
        *out = NULL;
        return json_object_get(user, "password_file") == NULL ||
               reject_declaration(parser, "\"no_password\": true and \"password_file\" are mutually exclusive");
    }
    *out = json_get_text(user, "password_file");
    return (*out)[0] != '\0' ||
           reject_declaration(parser, "\"password_file\" must be a path; for a user who has only a certificate, write "
                                      "\"no_password\": true instead");
}

/* Fills users[index]. */
static bool parse_user(struct provision_parser *parser, json_t *value, struct provision_user *users, uint32_t index)
{
    static const char *const fields[] = {"name", "password_file", "no_password", "permissions", NULL};
    text_format(parser->position, POSITION_BYTES, "users[%u]: ", index);
    if (!check_declared_fields(parser, value, fields) ||
        !check_declared_list(parser, value, "permissions", PROVISION_PERMISSIONS_MAX)) {
        return false;
    }

    struct provision_user *user = &users[index];
    user->name = json_get_text(value, "name");
    if (!is_valid_user_name(user->name)) {
        return buffer_fail(parser->problem, "%s\"name\" must have 1 to %u bytes, and no colon or control character",
                           parser->position, PROVISION_NAME_BYTES_MAX);
    }
    if (strcmp(user->name, USERS_ROOT) == 0)
        return reject_declaration(parser, "root can't be declared; see --root-password-file in `coracle help serve`");
    if (!parse_password_file(parser, value, &user->password_file)) return false;
    for (uint32_t i = 0; i < index; i++) {
        if (strcmp(users[i].name, user->name) == 0) return reject_declaration(parser, "the name is declared twice");
    }

    const json_t *list = json_object_get(value, "permissions");
    user->permission_count = (uint32_t)json_array_size(list);
    user->permissions = arena_alloc(parser->arena, user->permission_count * sizeof user->permissions[0]);
    for (uint32_t i = 0; i < user->permission_count; i++) {
        text_format(parser->position, POSITION_BYTES, "users[%u].permissions[%u]: ", index, i);
        if (!parse_permission(parser, json_array_get(list, i), &user->permissions[i])) return false;
        for (uint32_t j = 0; j < i; j++) {
            if (bytes_equal(user->permissions[j].key, user->permissions[i].key))
                return reject_declaration(parser, "the prefix is declared twice");
        }
    }
    return true;
}

/* ---- quotas ---- */

/* Reads a limit, which is 0 if it is missing. A size may have a unit, also as Kubernetes spells it: "2Gi". */
static bool parse_quota_limit(const json_t *value, bool is_size, uint64_t *out)
{
    *out = 0;
    if (value == NULL) return true;
    if (json_is_integer(value)) {
        *out = (uint64_t)json_integer_value(value);
        return *out <= PREFIX_QUOTA_LIMIT_MAX;
    }

    struct bytes given = json_bytes(value);
    char text[32];
    if (!is_size || given.size == 0 || given.size + 2 > sizeof text) return false;
    text_format(text, sizeof text, "%s%s", json_text(value), given.data[given.size - 1] == 'i' ? "B" : "");
    return options_parse_size(text, out) && *out <= PREFIX_QUOTA_LIMIT_MAX;
}

/* Fills quotas[index]. */
static bool parse_quota(struct provision_parser *parser, json_t *value, struct prefix_quota *quotas, uint32_t index)
{
    text_format(parser->position, POSITION_BYTES, "quotas[%u]: ", index);
    if (!check_declared_fields(parser, value, (const char *const[]){"prefix", "bytes", "keys", NULL})) return false;

    struct prefix_quota *quota = &quotas[index];
    quota->pattern = bytes_of_string(json_get_text(value, "prefix"));
    if (!parse_quota_limit(json_object_get(value, "bytes"), true, &quota->limit.bytes))
        return reject_declaration(parser, "\"bytes\" must be a number up to 2^53, or a size in KiB, MiB or GiB");
    if (!parse_quota_limit(json_object_get(value, "keys"), false, &quota->limit.keys))
        return reject_declaration(parser, "\"keys\" must be a number up to 2^53");
    if (!prefix_quota_has_limit(quota)) return reject_declaration(parser, "a quota needs \"bytes\", \"keys\" or both");
    if (!prefix_quota_is_valid(quota)) {
        return buffer_fail(parser->problem,
                           "%s\"prefix\" must have 1 to %u bytes, and * only as its last component, before a slash",
                           parser->position, PREFIX_QUOTA_PATTERN_BYTES_MAX);
    }
    for (uint32_t i = 0; i < index; i++) {
        if (bytes_equal(quotas[i].pattern, quota->pattern))
            return reject_declaration(parser, "the prefix is declared twice");
    }
    return true;
}

bool provision_file_parse(struct bytes text, struct arena *arena, struct provision_file *out, struct buffer *problem)
{
    struct provision_parser parser = {.arena = arena, .problem = problem};
    *out = (struct provision_file){.auth = PROVISION_AUTH_ANY};
    json_t *root = json_parse(text, arena, problem);
    if (root == NULL || !check_declared_fields(&parser, root, (const char *const[]){"auth", "users", "quotas", NULL}) ||
        !check_declared_list(&parser, root, "users", PROVISION_USERS_MAX) ||
        !check_declared_list(&parser, root, "quotas", PREFIX_QUOTAS_MAX)) {
        return false;
    }

    if (strcmp(json_get_text(root, "auth"), "on") == 0) out->auth = PROVISION_AUTH_ON;
    if (strcmp(json_get_text(root, "auth"), "off") == 0) out->auth = PROVISION_AUTH_OFF;
    if (out->auth == PROVISION_AUTH_ANY && json_object_get(root, "auth") != NULL)
        return reject_declaration(&parser, "\"auth\" must be \"on\" or \"off\"");

    const json_t *users = json_object_get(root, "users"), *quotas = json_object_get(root, "quotas");
    out->user_count = (uint32_t)json_array_size(users);
    out->users = arena_alloc(arena, out->user_count * sizeof out->users[0]);
    for (uint32_t i = 0; i < out->user_count; i++) {
        if (!parse_user(&parser, json_array_get(users, i), out->users, i)) return false;
    }

    out->quota_count = (uint32_t)json_array_size(quotas);
    out->quotas = arena_alloc(arena, out->quota_count * sizeof out->quotas[0]);
    for (uint32_t i = 0; i < out->quota_count; i++) {
        if (!parse_quota(&parser, json_array_get(quotas, i), out->quotas, i)) return false;
    }
    return true;
}
