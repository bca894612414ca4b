/* Users: the effects and errors of each change, and permissions, also with random roles. Users survive a snapshot, and
   permissions are checked again when a command is applied. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/work.h"
#include "kv/permissions.h"
#include "kv/users.h"

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

static enum error change(struct users *users, enum users_change_kind kind, const char *name, const char *role)
{
    struct users_change change = {.kind = kind, .name = text(name), .role = text(role), .secret = text("hash")};
    return users_change(users, &change);
}

static enum error grant(struct users *users, const char *role, enum permission_type type, struct bytes key,
                        struct bytes range_end)
{
    struct users_change change = {
        .kind = ROLE_GRANT, .name = text(role), .permission = {.type = type, .key = key, .range_end = range_end}};
    return users_change(users, &change);
}

static struct caller caller_of(const struct users *users, const char *name)
{
    const struct user *user = users_find(users, text(name));
    assert_non_null(user);
    return (struct caller){.user = user->id};
}

static enum error may_read(struct users *users, const char *name, const char *key, const char *range_end)
{
    struct caller caller = caller_of(users, name);
    return permissions_check_read(users, &caller, text(key), text(range_end));
}

/* Returns users with authentication on, and a user "ann" who has the role "staff". */
static struct users *with_ann(void)
{
    struct users *users = users_new();
    assert_int_equal(change(users, USER_ADD, "root", ""), ERR_OK);
    assert_int_equal(change(users, USER_GRANT, "root", "root"), ERR_OK);
    assert_int_equal(change(users, ROLE_ADD, "staff", ""), ERR_OK);
    assert_int_equal(change(users, USER_ADD, "ann", ""), ERR_OK);
    assert_int_equal(change(users, USER_GRANT, "ann", "staff"), ERR_OK);
    assert_int_equal(change(users, USERS_ENABLE, "", ""), ERR_OK);
    return users;
}

TEST(test_revoking_tokens_makes_way_for_a_new_secret_and_keeps_authentication_on)
{
    struct users *users = users_new();
    struct users_change stolen = {USERS_SECRET, .secret = text("the thief has these 32 bytes....")}, fresh = stolen;
    fresh.secret = text("the thief lacks these 32 bytes..");
    assert_int_equal(users_change(users, &(struct users_change){USERS_ENABLE_WITH_ROOT, .secret = text("hash")}),
                     ERR_OK);
    assert_int_equal(users_change(users, &stolen), ERR_OK);
    uint64_t revision = users->revision;

    assert_int_equal(users_change(users, &(struct users_change){.kind = USERS_REVOKE_TOKENS}), ERR_OK);
    assert_true(users->enabled && users->revision > revision);
    assert_false(users_has_secret(users, 0));
    assert_int_equal(users_change(users, &fresh), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&users->secret), fresh.secret));
    users_free(users);
}

TEST(test_one_change_enables_with_a_root_password)
{
    struct users_change first = {USERS_ENABLE_WITH_ROOT, .secret = text("first")}, second = first;
    second.secret = text("second");
    for (int has_root = 0; has_root <= 1; has_root++) {
        struct users *users = users_new();
        struct users_change add = {USER_ADD, .name = text("root"), .no_password = true};
        if (has_root) assert_int_equal(users_change(users, &add), ERR_OK);
        assert_int_equal(users_change(users, &first), ERR_OK);
        assert_true(users->enabled);
        struct caller root = caller_of(users, "root");
        assert_int_equal(permissions_check_admin(users, &root), ERR_OK);

        assert_int_equal(users_change(users, &second), ERR_OK);
        assert_true(bytes_equal(user_password_hash(users_find_id(users, root.user)), first.secret));

        /* While authentication is off, anybody may have set root's password. So it is replaced. */
        assert_int_equal(change(users, USERS_DISABLE, "", ""), ERR_OK);
        assert_int_equal(users_change(users, &second), ERR_OK);
        assert_int_equal(permissions_check_admin(users, &root), ERR_BAD_AUTH_TOKEN);
        assert_true(bytes_equal(user_password_hash(users_find(users, text("root"))), second.secret));

        struct buffer encoded = {0};
        struct users *decoded;
        users_encode(users, &encoded);
        assert_int_equal(users_decode(buffer_bytes(&encoded), &decoded), ERR_OK);
        users_free(decoded);
        buffer_free(&encoded);
        users_free(users);
    }
}

TEST(test_enabling_needs_root)
{
    struct users *users = users_new();
    assert_int_equal(change(users, USERS_ENABLE, "", ""), ERR_NO_ROOT_USER);
    change(users, USER_ADD, "root", "");
    assert_int_equal(change(users, USERS_ENABLE, "", ""), ERR_NO_ROOT_ROLE);
    /* The role root exists without being added. */
    assert_int_equal(change(users, USER_GRANT, "root", "root"), ERR_OK);
    assert_int_equal(change(users, USERS_ENABLE, "", ""), ERR_OK);
    assert_int_equal(change(users, USER_DELETE, "root", ""), ERR_INVALID_AUTH_CHANGE);
    assert_int_equal(change(users, USER_REVOKE, "root", "root"), ERR_INVALID_AUTH_CHANGE);
    assert_int_equal(change(users, ROLE_DELETE, "root", ""), ERR_INVALID_AUTH_CHANGE);
    uint64_t revision = users->revision;
    assert_int_equal(change(users, USERS_DISABLE, "", ""), ERR_OK);
    assert_int_equal(users->revision, revision + 1);
    assert_int_equal(change(users, USER_DELETE, "root", ""), ERR_OK);
    users_free(users);
}

TEST(test_invalid_changes_return_specific_errors)
{
    struct users *users = with_ann();
    uint64_t revision = users->revision;
    assert_int_equal(change(users, USER_ADD, "", ""), ERR_NO_USER_NAME);
    assert_int_equal(change(users, USER_ADD, "ann", ""), ERR_USER_EXISTS);
    assert_int_equal(change(users, USER_DELETE, "bob", ""), ERR_USER_NOT_FOUND);
    assert_int_equal(change(users, USER_PASSWORD, "bob", ""), ERR_USER_NOT_FOUND);
    assert_int_equal(change(users, USER_GRANT, "ann", "guests"), ERR_ROLE_NOT_FOUND);
    assert_int_equal(change(users, USER_REVOKE, "ann", "root"), ERR_ROLE_NOT_GRANTED);
    assert_int_equal(change(users, ROLE_ADD, "", ""), ERR_NO_ROLE_NAME);
    assert_int_equal(change(users, ROLE_ADD, "staff", ""), ERR_ROLE_EXISTS);
    assert_int_equal(grant(users, "guests", PERMISSION_READ, text("a"), text("")), ERR_ROLE_NOT_FOUND);
    assert_int_equal(grant(users, "staff", PERMISSION_READ, text("b"), text("a")), ERR_INVALID_AUTH_CHANGE);
    assert_int_equal(change(users, ROLE_REVOKE, "staff", ""), ERR_PERMISSION_NOT_GRANTED);
    assert_int_equal(change(users, USER_GRANT, "ann", "staff"), ERR_OK); /* a second time, which changes nothing */
    assert_int_equal(users->revision, revision);
    users_free(users);
}

TEST(test_a_new_password_makes_another_user_of_it)
{
    struct users *users = with_ann();
    grant(users, "staff", PERMISSION_READ, text("a"), text(""));
    struct caller before = caller_of(users, "ann");
    assert_int_equal(permissions_check_read(users, &before, text("a"), text("")), ERR_OK);
    assert_int_equal(change(users, USER_PASSWORD, "ann", ""), ERR_OK);
    assert_int_equal(permissions_check_read(users, &before, text("a"), text("")), ERR_BAD_AUTH_TOKEN);
    assert_int_equal(may_read(users, "ann", "a", ""), ERR_OK);
    users_free(users);
}

TEST(test_permissions_unite)
{
    struct users *users = with_ann();
    change(users, ROLE_ADD, "guests", "");
    change(users, USER_GRANT, "ann", "guests");
    grant(users, "staff", PERMISSION_READ, text("a"), text("c"));
    grant(users, "guests", PERMISSION_READ_WRITE, text("c"), text("e"));
    assert_int_equal(may_read(users, "ann", "a", "e"), ERR_OK);
    assert_int_equal(may_read(users, "ann", "a", "f"), ERR_DENIED);
    assert_int_equal(may_read(users, "ann", "b", ""), ERR_OK);
    struct caller ann = caller_of(users, "ann");
    assert_int_equal(permissions_check_write(users, &ann, text("b"), text("")), ERR_DENIED);
    assert_int_equal(permissions_check_write(users, &ann, text("d"), text("")), ERR_OK);
    /* A permission for one key doesn't include the following keys. */
    grant(users, "staff", PERMISSION_READ, text("x"), text(""));
    assert_int_equal(may_read(users, "ann", "x", ""), ERR_OK);
    assert_int_equal(permissions_check_read(users, &ann, text("x"), bytes_of("", 1)), ERR_DENIED);
    assert_int_equal(change(users, ROLE_DELETE, "guests", ""), ERR_OK);
    assert_int_equal(may_read(users, "ann", "c", ""), ERR_DENIED);
    users_free(users);
}

/* ---- random permissions, compared with a model that checks each key ---- */

/* All keys of up to three of these letters, and one number for all keys after them. */
static const uint8_t letters[] = {0, 'a', 'b'};
#define MODEL_KEYS (3 + 9 + 27)
#define BEHIND_ALL MODEL_KEYS

static void make_key(uint32_t number, struct buffer *out)
{
    buffer_clear(out);
    uint32_t size = number < 3 ? 1 : number < 12 ? 2 : 3;
    number -= size == 1 ? 0 : size == 2 ? 3 : 12;
    for (uint32_t i = 0; i < size; i++, number /= 3) buffer_append_byte(out, letters[number % 3]);
}

static bool is_in(uint32_t number, struct bytes key, struct bytes range_end)
{
    bool open = range_end.size == 1 && range_end.data[0] == 0;
    if (number == BEHIND_ALL) return open;
    struct buffer candidate = {0};
    make_key(number, &candidate);
    struct bytes bytes = buffer_bytes(&candidate);
    bool in = range_end.size == 0 ? bytes_equal(bytes, key)
                                  : bytes_compare(bytes, key) >= 0 && (open || bytes_compare(bytes, range_end) < 0);
    buffer_free(&candidate);
    return in;
}

/* Chooses a key of one or two letters, so that the model has a key on each side of it, and a range end or none. */
static void choose_range(struct random *random, struct buffer *key, struct buffer *range_end)
{
    make_key((uint32_t)random_below(random, 12), key);
    buffer_clear(range_end);
    uint64_t kind = random_below(random, 4);
    if (kind == 0) buffer_append_byte(range_end, 0);
    if (kind > 1) make_key((uint32_t)random_below(random, 12), range_end);
}

TEST(test_ranges_by_chance)
{
    struct random random = {0};
    random_seed(&random, 7);
    struct buffer key = {0}, range_end = {0};
    uint32_t allowed = 0, denied = 0;
    for (uint32_t round = 0; round < 400; round++) {
        struct users *users = with_ann();
        bool model[MODEL_KEYS + 1] = {false};
        for (uint64_t count = random_below(&random, 6); count > 0; count--) {
            choose_range(&random, &key, &range_end);
            if (grant(users, "staff", PERMISSION_READ, buffer_bytes(&key), buffer_bytes(&range_end)) != ERR_OK)
                continue;
            for (uint32_t i = 0; i <= BEHIND_ALL; i++) {
                model[i] |= is_in(i, buffer_bytes(&key), buffer_bytes(&range_end));
            }
        }
        for (uint32_t ask = 0; ask < 50; ask++) {
            choose_range(&random, &key, &range_end);
            bool expected = true, any = false;
            for (uint32_t i = 0; i <= BEHIND_ALL; i++) {
                bool in = is_in(i, buffer_bytes(&key), buffer_bytes(&range_end));
                any |= in;
                expected &= !in || model[i];
            }
            if (!any) continue; /* the range contains no possible key */
            struct caller ann = caller_of(users, "ann");
            enum error error = permissions_check_read(users, &ann, buffer_bytes(&key), buffer_bytes(&range_end));
            assert_int_equal(error, expected ? ERR_OK : ERR_DENIED);
            allowed += expected;
            denied += !expected;
        }
        users_free(users);
    }
    assert_true(allowed > 500 && denied > 500);
    buffer_free(&key);
    buffer_free(&range_end);
}

/* ---- in a snapshot ---- */

/* A member that has loaded a snapshot must reach the limit at the same change as one that has applied all changes. */
TEST(test_the_running_size_equals_that_of_a_decoded_copy)
{
    static const enum users_change_kind kinds[] = {
        USER_ADD,    USER_DELETE, USER_PASSWORD, USER_GRANT,  USER_GRANT,    USER_REVOKE,           ROLE_ADD,
        ROLE_DELETE, ROLE_GRANT,  ROLE_GRANT,    ROLE_REVOKE, USERS_DISABLE, USERS_ENABLE_WITH_ROOT};
    static const char *const words[] = {"a", "bb", "ccc", "root"};
    struct random random;
    random_seed(&random, 1);
    struct users *users = users_new();
    for (int i = 0; i < 5000; i++) {
        struct bytes chosen[5];
        for (size_t j = 0; j < ARRAY_COUNT(chosen); j++) chosen[j] = text(words[random_below(&random, 4)]);
        struct users_change next = {.kind = kinds[random_below(&random, ARRAY_COUNT(kinds))],
                                    .no_password = random_chance(&random, 200),
                                    .name = chosen[0],
                                    .role = chosen[1],
                                    .secret = chosen[2],
                                    .permission = {.key = chosen[3], .range_end = chosen[4]}};
        users_change(users, &next);

        struct buffer encoded = {0};
        struct users *copy;
        users_encode(users, &encoded);
        assert_int_equal(users_decode(buffer_bytes(&encoded), &copy), ERR_OK);
        assert_int_equal(users->accounted_bytes, copy->accounted_bytes);
        users_free(copy);
        buffer_free(&encoded);
    }
    users_free(users);
}

TEST(test_additions_end_at_the_size_limit)
{
    struct users *users = users_new();
    static char name[1024 * 1024 - 128 + 1];
    memset(name, 'n', sizeof name - 1);
    for (int i = 0; i <= 16; i++) {
        name[0] = (char)('a' + i);
        assert_int_equal(change(users, ROLE_ADD, name, ""), i < 16 ? ERR_OK : ERR_QUOTA);
    }
    name[0] = 'a';
    assert_int_equal(change(users, ROLE_DELETE, name, ""), ERR_OK);
    assert_int_equal(change(users, USER_ADD, "ann", ""), ERR_OK);
    users_free(users);
}

/* Adds users with a role each, and gives all of these roles to ann. Returns the work for that, and for her first read. */
static uint64_t work_for_users(int count)
{
    struct users *users = with_ann();
    uint64_t begun = work_done();
    char name[16];
    for (int i = 0; i < count; i++) {
        snprintf(name, sizeof name, "%d", i * 7919 % count);
        assert_int_equal(change(users, USER_ADD, name, ""), ERR_OK);
        assert_int_equal(change(users, ROLE_ADD, name, ""), ERR_OK);
        assert_int_equal(grant(users, name, PERMISSION_READ, text(name), text("")), ERR_OK);
        assert_int_equal(grant(users, "staff", PERMISSION_WRITE, text(name), text("")), ERR_OK);
        assert_int_equal(change(users, USER_GRANT, name, name), ERR_OK);
        assert_int_equal(change(users, USER_GRANT, "ann", name), ERR_OK);
    }
    assert_int_equal(may_read(users, "ann", name, ""), ERR_OK);
    assert_int_equal(may_read(users, "ann", "other", ""), ERR_DENIED);
    users_free(users);
    return work_done() - begun;
}

TEST(test_ten_times_the_users_and_roles_cost_about_ten_times_the_work)
{
    uint64_t few = work_for_users(500);
    assert_in_range(work_for_users(5000), 10 * few, 15 * few);
}

/* Adds users with a role each. Returns the work for deleting all of these roles. */
static uint64_t work_for_deleting_roles(int count)
{
    struct users *users = with_ann();
    char name[16];
    for (int i = 0; i < count; i++) {
        snprintf(name, sizeof name, "%d", i);
        assert_int_equal(change(users, USER_ADD, name, ""), ERR_OK);
        assert_int_equal(change(users, ROLE_ADD, name, ""), ERR_OK);
        assert_int_equal(change(users, USER_GRANT, name, name), ERR_OK);
    }

    uint64_t begun = work_done();
    for (int i = 0; i < count; i++) {
        snprintf(name, sizeof name, "%d", i);
        assert_int_equal(change(users, ROLE_DELETE, name, ""), ERR_OK);
        assert_int_equal(users_find(users, text(name))->roles.count, 0);
    }
    uint64_t work = work_done() - begun;
    users_free(users);
    return work;
}

TEST(test_deleting_ten_times_the_roles_costs_about_ten_times_the_work)
{
    uint64_t few = work_for_deleting_roles(200);
    assert_in_range(work_for_deleting_roles(2000), 10 * few, 15 * few);
}

TEST(test_deleting_a_role_revokes_grants_from_a_snapshot_and_from_before_the_role)
{
    struct users *users = with_ann(), *copy = NULL;
    struct buffer encoded = {0};
    assert_int_equal(change(users, USERS_DISABLE, "", ""), ERR_OK);
    assert_int_equal(change(users, USER_GRANT, "ann", "root"), ERR_OK);
    assert_int_equal(change(users, USER_ADD, "bob", ""), ERR_OK);
    assert_int_equal(change(users, USER_GRANT, "bob", "staff"), ERR_OK);
    users_encode(users, &encoded);
    assert_int_equal(users_decode(buffer_bytes(&encoded), &copy), ERR_OK);

    struct users *both[] = {users, copy};
    for (size_t i = 0; i < ARRAY_COUNT(both); i++) {
        assert_int_equal(change(both[i], USER_DELETE, "bob", ""), ERR_OK);
        assert_int_equal(change(both[i], ROLE_DELETE, "staff", ""), ERR_OK);
        assert_int_equal(users_find(both[i], text("ann"))->roles.count, 1);

        assert_int_equal(change(both[i], ROLE_ADD, "root", ""), ERR_OK);
        assert_int_equal(change(both[i], ROLE_DELETE, "root", ""), ERR_OK);
        assert_int_equal(users_find(both[i], text("ann"))->roles.count, 0);
        assert_int_equal(users_find(both[i], text("root"))->roles.count, 0);
        users_free(both[i]);
    }
    buffer_free(&encoded);
}

TEST(test_encoding)
{
    struct users *users = with_ann(), *copy = NULL;
    grant(users, "staff", PERMISSION_READ, text("a"), text("c"));
    grant(users, "staff", PERMISSION_WRITE, text("x"), bytes_of("", 1));
    struct buffer bytes = {0}, again = {0};
    users_encode(users, &bytes);
    assert_int_equal(users_decode(buffer_bytes(&bytes), &copy), ERR_OK);
    assert_int_equal(may_read(copy, "ann", "b", ""), ERR_OK);
    users_encode(copy, &again);
    assert_true(bytes_equal(buffer_bytes(&bytes), buffer_bytes(&again)));
    /* Missing or extra bytes make the encoding invalid. */
    for (size_t size = 0; size < bytes.size; size++) {
        struct users *none = NULL;
        assert_int_equal(users_decode(bytes_of(bytes.data, size), &none), ERR_CORRUPT_FILE);
    }
    buffer_append_byte(&bytes, 0);
    struct users *none = NULL;
    assert_int_equal(users_decode(buffer_bytes(&bytes), &none), ERR_CORRUPT_FILE);
    buffer_free(&bytes);
    buffer_free(&again);
    users_free(copy);
    users_free(users);
}

/* ---- in the log ---- */

static enum error apply(struct harness *harness, const struct command *command)
{
    uint64_t number = harness_command(harness, harness_leader(harness), command_encode(command));
    harness_stabilize(harness);
    assert_true(requests_done(harness, number));
    return harness_request(harness, number)->error;
}

static enum error apply_change(struct harness *harness, uint64_t user, enum users_change_kind kind, const char *name,
                               const char *role)
{
    struct users_change change = {.kind = kind,
                                  .name = text(name),
                                  .role = text(role),
                                  .secret = text("a hash, or a secret of 32 bytes."),
                                  .permission = {.type = PERMISSION_READ_WRITE, .key = text("a")}};
    return apply(harness, &(struct command){COMMAND_USERS, .user = user, .users = change});
}

TEST(test_permissions_count_when_a_command_is_applied)
{
    struct harness_options options = {.count = 3, .seed = 12, .any_commands = true};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    assert_int_equal(apply_change(harness, 0, USER_ADD, "root", ""), ERR_OK);
    assert_int_equal(apply_change(harness, 0, USER_GRANT, "root", "root"), ERR_OK);
    assert_int_equal(apply_change(harness, 0, ROLE_ADD, "staff", ""), ERR_OK);
    assert_int_equal(apply_change(harness, 0, ROLE_GRANT, "staff", ""), ERR_OK);
    assert_int_equal(apply_change(harness, 0, USER_ADD, "ann", ""), ERR_OK);
    assert_int_equal(apply_change(harness, 0, USER_GRANT, "ann", "staff"), ERR_OK);
    assert_int_equal(apply_change(harness, 0, USERS_ENABLE, "", ""), ERR_OK);
    assert_int_equal(apply_change(harness, 0, USERS_SECRET, "", ""), ERR_OK); /* for a user who logs in */
    uint8_t forged[USERS_SECRET_BYTES_MAX] = {1};                             /* no removal would revoke it */
    struct users_change lasting = {.kind = USERS_SECRET, .secret = users_secret_of(forged, UINT32_MAX)};
    assert_int_equal(apply(harness, &(struct command){COMMAND_USERS, .users = lasting}), ERR_BAD_REQUEST);
    const uint64_t root = 2, ann = 6; /* the users' numbers are the revisions that added them */
    struct command put = {COMMAND_PUT, .put = {.key = text("a"), .value = text("1")}};
    assert_int_equal(apply(harness, &put), ERR_ANONYMOUS);
    put.user = ann;
    assert_int_equal(apply(harness, &put), ERR_OK);
    assert_int_equal(apply_change(harness, ann, USER_ADD, "bob", ""), ERR_DENIED);
    /* The same command after the permission was revoked. */
    assert_int_equal(apply_change(harness, root, USER_REVOKE, "ann", "staff"), ERR_OK);
    assert_int_equal(apply(harness, &put), ERR_DENIED);
    harness_free(harness);
}

TEST(test_the_first_secret_stays)
{
    struct users *users = with_ann();
    assert_int_equal(users->secret.size, 0);
    struct users_change first = {.kind = USERS_SECRET, .secret = text("first")}, second = first;
    second.secret = text("second");
    assert_int_equal(users_change(users, &first), ERR_OK);
    assert_int_equal(users_change(users, &second), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&users->secret), text("first")));
    /* After authentication was off, a new secret is accepted. */
    assert_int_equal(change(users, USERS_DISABLE, "", ""), ERR_OK);
    assert_int_equal(change(users, USERS_ENABLE, "", ""), ERR_OK);
    assert_int_equal(users_change(users, &second), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&users->secret), text("second")));
    users_free(users);
}

TEST(test_only_a_later_generation_replaces_the_secret)
{
    struct users *users = with_ann();
    const struct {
        uint8_t proposed;
        uint32_t generation;
        uint8_t kept;
    } logins[] = {{'a', 0, 'a'}, {'b', 2, 'b'}, {'c', 2, 'b'}, {'d', 1, 'b'}, {'e', 0, 'b'}, {'f', 3, 'f'}};
    for (size_t i = 0; i < ARRAY_COUNT(logins); i++) {
        uint8_t bytes[USERS_SECRET_BYTES_MAX] = {logins[i].proposed};
        struct users_change proposal = {.kind = USERS_SECRET, .secret = users_secret_of(bytes, logins[i].generation)};
        assert_int_equal(users_change(users, &proposal), ERR_OK);
        assert_int_equal(users->secret.data[0], logins[i].kept);
    }
    assert_true(users_has_secret(users, 3));
    assert_false(users_has_secret(users, 4));
    users_free(users);
}

TEST(test_denials_are_noted_down)
{
    struct users *users = with_ann();
    struct caller ann = caller_of(users, "ann");
    struct denial *denial = &users->denial;
    denial->count = 0;
    assert_int_equal(permissions_check_write(users, &ann, text("x"), text("z")), ERR_DENIED);
    assert_true(denial->count == 1 && denial->user == ann.user && !denial->needs_root);
    assert_int_equal(denial->needed, PERMISSION_WRITE);
    assert_true(bytes_equal(buffer_bytes(&denial->key), text("x")));
    assert_true(bytes_equal(buffer_bytes(&denial->range_end), text("z")));
    assert_int_equal(permissions_check_admin(users, &ann), ERR_DENIED);
    assert_true(denial->count == 2 && denial->needs_root);
    ann.quiet = true;
    assert_int_equal(permissions_check_read(users, &ann, text("x"), text("")), ERR_DENIED);
    assert_int_equal(permissions_check_admin(users, &ann), ERR_DENIED);
    assert_int_equal(denial->count, 2);
    users_free(users);
}
