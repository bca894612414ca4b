/* Which users a restore gets if it can't tell whether its target was before or after a change. */

#include "../unit.h"
#include "backup/archive/users_restrict.h"
#include "kv/users.h"

static struct users *earlier, *later, *result;

static void change(struct users *users, enum users_change_kind kind, const char *name, const char *more)
{
    struct users_change request = {.kind = kind, .name = bytes_of_string(name)};
    *(kind == USER_GRANT || kind == USER_REVOKE ? &request.role : &request.secret) = bytes_of_string(more);
    assert_int_equal(users_change(users, &request), ERR_OK);
}

static void permit(struct users *users, const char *key, enum permission_type type)
{
    struct users_change request = {
        .kind = ROLE_GRANT, .name = bytes_of_string("app"), .permission = {.type = type, .key = bytes_of_string(key)}};
    assert_int_equal(users_change(users, &request), ERR_OK);
}

static struct users *cluster_with_ann(void)
{
    struct users *users = users_new();
    change(users, USERS_ENABLE_WITH_ROOT, "", "hash of root");
    change(users, ROLE_ADD, "app", "");
    change(users, USER_ADD, "ann", "old hash");
    change(users, USER_GRANT, "ann", "app");
    return users;
}

static int begin_alike(void **state)
{
    (void)state;
    users_free(earlier);
    users_free(later);
    earlier = cluster_with_ann();
    later = cluster_with_ann();
    return 0;
}

static void combine(void)
{
    struct buffer payload = {0}, later_payload = {0};
    users_encode(earlier, &payload);
    users_encode(later, &later_payload);
    assert_true(users_restrict(&payload, buffer_bytes(&later_payload)));

    users_free(result);
    assert_int_equal(users_decode(buffer_bytes(&payload), &result), ERR_OK);
    buffer_free(&payload);
    buffer_free(&later_payload);
}

static const struct user *user(const char *name)
{
    return users_find(result, bytes_of_string(name));
}

static bool has_password(const char *name, const char *hash)
{
    return bytes_equal(user_password_hash(user(name)), bytes_of_string(hash));
}

/* Returns -1 if the role "app" has no permission for the key. */
static int permitted(const char *key)
{
    const struct role *role = users_find_role(result, bytes_of_string("app"));
    const struct permission *found = role_find_permission(role, &(struct permission){.key = bytes_of_string(key)});
    return found != NULL ? (int)found->type : -1;
}

TEST_WITH(only_users_and_roles_of_both_remain_with_the_later_password, begin_alike, NULL)
{
    change(earlier, USER_ADD, "deleted", "hash");
    change(earlier, ROLE_ADD, "deleted", "");
    change(later, USER_ADD, "added", "hash");
    change(later, ROLE_ADD, "added", "");
    change(later, USER_PASSWORD, "ann", "new hash");
    combine();

    assert_int_equal(result->users.count, 2);
    assert_int_equal(result->roles.count, 2);
    assert_true(result->enabled && has_password("ann", "new hash") && has_password("root", "hash of root"));
    assert_true(user_has_role(user("ann"), bytes_of_string("app")));
}

TEST_WITH(a_role_that_was_granted_or_revoked_is_not_held, begin_alike, NULL)
{
    change(later, USER_REVOKE, "ann", "app");
    change(later, USER_GRANT, "ann", "root");
    combine();
    assert_int_equal(user("ann")->roles.count, 0);
}

TEST_WITH(a_permission_allows_what_both_allow, begin_alike, NULL)
{
    const enum permission_type read = PERMISSION_READ, write = PERMISSION_WRITE, both = PERMISSION_READ_WRITE;
    permit(earlier, "revoked", both);
    permit(later, "granted", both);
    const struct {
        const char *key;
        enum permission_type earlier, later;
        int expected;
    } rows[] = {{"same", both, both, both},
                {"narrowed", both, read, read},
                {"widened", write, both, write},
                {"swapped", read, write, -1}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        permit(earlier, rows[i].key, rows[i].earlier);
        permit(later, rows[i].key, rows[i].later);
    }
    combine();

    assert_int_equal(permitted("revoked"), -1);
    assert_int_equal(permitted("granted"), -1);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        assert_int_equal(permitted(rows[i].key), rows[i].expected);
}

TEST_WITH(authentication_that_was_turned_on_comes_with_its_users, begin_alike, NULL)
{
    users_free(earlier);
    earlier = users_new();
    combine();
    assert_true(result->enabled && has_password("ann", "old hash"));
}

TEST_WITH(authentication_that_was_turned_off_stays_on_even_if_root_was_deleted, begin_alike, NULL)
{
    change(later, USERS_DISABLE, "", "");
    change(later, USER_DELETE, "root", "");
    combine();
    assert_true(result->enabled && has_password("root", "hash of root"));
}

TEST(malformed_users_change_nothing)
{
    struct buffer payload = {0};
    assert_false(users_restrict(&payload, bytes_of_string("malformed")));
    assert_int_equal(payload.size, 0);
}
