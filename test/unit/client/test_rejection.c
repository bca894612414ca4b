/*
 * Messages for rejected requests: the missing permission, and how to grant it.
 */

#include "../unit.h"
#include "base/types.h"

#include "client/blocking/rejection.h"
#include "client/blocking/session.h"

TEST(ranges_are_named_as_people_mean_them)
{
    static const struct {
        struct bytes key, end;
        const char *text;
    } cases[] = {
        {{(const uint8_t *)"motto", 5}, {NULL, 0}, "\"motto\""},
        {{(const uint8_t *)"a\nb", 3}, {NULL, 0}, "\"a\\x0ab\""},
        {{(const uint8_t *)"config/", 7}, {(const uint8_t *)"config0", 7}, "keys with prefix \"config/\""},
        {{(const uint8_t *)"a", 1}, {(const uint8_t *)"c", 1}, "keys from \"a\" up to \"c\" (exclusive)"},
        {{(const uint8_t *)"a", 1}, {(const uint8_t *)"", 1}, "keys from \"a\" onward"},
        {{(const uint8_t *)"", 1}, {(const uint8_t *)"", 1}, "all keys"},
        {{NULL, 0}, {(const uint8_t *)"", 1}, "all keys"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer text = {0};
        rejection_append_range(cases[i].key, cases[i].end, &text);
        buffer_append_byte(&text, '\0');
        assert_string_equal((const char *)text.data, cases[i].text);
        buffer_free(&text);
    }
}

/* `expected` is NULL if the server's message should be shown unchanged. A suggested command follows after " | ". */
static void expect(const struct client_credentials *who, enum client_method method, const ProtobufCMessage *request,
                   enum error error, const char *expected)
{
    struct buffer said = {0};
    struct suggestion suggestion;
    bool known = rejection_explain(error, who, method, request, &said, &suggestion);
    if (suggestion.command != NULL) buffer_append_format(&said, " | %s(%s)", suggestion.command, suggestion.argument);
    buffer_append_byte(&said, '\0');
    assert_int_equal(known, expected != NULL);
    assert_string_equal((const char *)said.data, expected != NULL ? expected : "");
    buffer_free(&said);
}

TEST(a_denial_names_the_user_and_the_permission)
{
    struct client_credentials alice = {.user = "alice", .password = ""}, token = {.token = "T"}, anonymous = {0};
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = proto_binary(bytes_of_string("a"));
    expect(&alice, ETCD_RANGE, &range.base, ERR_DENIED, "user \"alice\" may not read \"a\" | user get(alice)");
    expect(&token, ETCD_RANGE, &range.base, ERR_DENIED, "the user of this token may not read \"a\"");
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = range.key;
    put.prev_kv = true;
    expect(&anonymous, ETCD_PUT, &put.base, ERR_DENIED, "this client may not read and write \"a\"");
    V3lockpb__LockRequest lock = V3LOCKPB__LOCK_REQUEST__INIT;
    lock.name = range.key;
    expect(&token, ETCD_LOCK, &lock.base, ERR_DENIED,
           "the user of this token may not read and write keys with prefix \"a/\"");
    /* All other requests need the role root. */
    expect(&alice, ETCD_SNAPSHOT, NULL, ERR_DENIED,
           "user \"alice\" may not read all keys (etcd requires the root role for this request) | user get(alice)");
    expect(&alice, ETCD_MEMBER_ADD, NULL, ERR_DENIED, "user \"alice\" may not do this; it requires the root role");
}

TEST(users_and_roles_are_named)
{
    struct client_credentials root = {.user = "root", .password = ""};
    Etcdserverpb__AuthUserGrantRoleRequest grant = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    grant.user = (char *)"alice";
    grant.role = (char *)"reader";
    expect(&root, ETCD_USER_GRANT_ROLE, &grant.base, ERR_USER_NOT_FOUND, "user \"alice\" not found | user list()");
    expect(&root, ETCD_USER_GRANT_ROLE, &grant.base, ERR_ROLE_NOT_FOUND, "role \"reader\" not found | role list()");
    /* For a request about a single object, the message contains its name. */
    Etcdserverpb__AuthRoleAddRequest add = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    add.name = (char *)"reader";
    expect(&root, ETCD_ROLE_ADD, &add.base, ERR_ROLE_EXISTS, "role \"reader\" already exists");
    expect(&root, ETCD_ROLE_ADD, &add.base, ERR_BAD_PASSWORD,
           "the password of \"root\" is wrong, or there is no such user");
    expect(&root, ETCD_ROLE_ADD, &add.base, ERR_TOO_LARGE, NULL);
}
