/* permissions.c - the permissions of a user's roles are merged into sorted lists of ranges, and cached. */
#include "kv/permissions.h"

#include <sys/param.h>

#include "base/mem.h"
#include "base/sort.h"
#include "base/work.h"
#include "kv/command.h"
#include "store/store_leases.h"
#include "store/store_request.h"

/* ---- bounds ---- */

static size_t bound_size(const struct permissions_bound *bound)
{
    return bound->key.size + bound->after; /* the key after "a" is "a\0" */
}

static uint8_t bound_byte_at(const struct permissions_bound *bound, size_t at)
{
    return at < bound->key.size ? bound->key.data[at] : 0;
}

static int compare_bounds(const struct permissions_bound *a, const struct permissions_bound *b)
{
    if (a->infinite || b->infinite) return (int)a->infinite - (int)b->infinite;
    size_t common = MIN(a->key.size, b->key.size);
    int order = common > 0 ? memcmp(a->key.data, b->key.data, common) : 0;
    /* If `order` is still 0, one key is a prefix of the other. After that prefix, the shorter bound has at most one
       more byte (the zero byte that `after` stands for), so this loop ends quickly. */
    for (size_t at = common; order == 0; at++) {
        if (at >= bound_size(a) || at >= bound_size(b)) return (int)(at < bound_size(a)) - (int)(at < bound_size(b));
        order = (int)bound_byte_at(a, at) - (int)bound_byte_at(b, at);
    }
    return order;
}

static struct permissions_range permissions_range_of(struct bytes key, struct bytes range_end)
{
    struct permissions_range range = {.begin = {.key = key}, .end = {.key = range_end}};
    if (range_end.size == 0) range.end = (struct permissions_bound){.key = key, .after = true};
    if (range_is_endless(range_end)) range.end = (struct permissions_bound){.infinite = true};
    return range;
}

/* ---- a user's effective permissions ---- */

static int compare_permission_keys(const void *a, const void *b, const void *user)
{
    (void)user;
    work_add(WORK_COMPARE);
    return bytes_compare(((const struct permission *)a)->key, ((const struct permission *)b)->key);
}

/* Joins the ranges that touch or overlap. The list must be sorted by their beginnings, in any order of equal ones. */
static void permissions_coalesce(struct permissions *permissions)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < permissions->count; i++) {
        struct permissions_range *last = count > 0 ? &permissions->items[count - 1] : NULL;
        const struct permissions_range *next = &permissions->items[i];
        if (last == NULL || compare_bounds(&last->end, &next->begin) < 0) {
            permissions->items[count++] = *next;
        } else if (compare_bounds(&last->end, &next->end) < 0) {
            last->end = next->end;
        }
    }
    permissions->count = count;
}

static void permissions_build(const struct users *users, const struct user *user, enum permission_type needed,
                              struct permissions *permissions)
{
    const void **granted = NULL;
    uint32_t count = 0, capacity = 0;
    for (uint32_t i = 0; i < user->roles.count; i++) {
        const struct role *role = users_find_role(users, buffer_bytes(user->roles.items[i]));
        for (uint32_t j = 0; role != NULL && j < role->count; j++) {
            const struct permission *permission = &role->permissions[j];
            work_add_key_visits(1);
            if (permission->type == PERMISSION_READ_WRITE || permission->type == needed)
                MEM_APPEND(granted, count, capacity, permission);
        }
    }
    /* The permissions of one role are already sorted. */
    if (user->roles.count > 1) sort_pointers(granted, count, compare_permission_keys, NULL);

    permissions->items = mem_realloc(permissions->items, (count + (size_t)1) * sizeof permissions->items[0]);
    permissions->count = count;
    for (uint32_t i = 0; i < count; i++) {
        const struct permission *permission = granted[i];
        permissions->items[i] = permissions_range_of(permission->key, permission->range_end);
    }
    mem_free(granted);
    permissions_coalesce(permissions);
}

static bool permissions_cover(const struct permissions *permissions, struct bytes key, struct bytes range_end)
{
    struct permissions_range range = permissions_range_of(key, range_end);
    /* Finds the last range that begins at `key` or before it. */
    uint32_t low = 0, high = permissions->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (compare_bounds(&permissions->items[middle].begin, &range.begin) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == 0) return false;
    const struct permissions_range *found = &permissions->items[low - 1];
    return compare_bounds(&range.begin, &found->end) < 0 && compare_bounds(&range.end, &found->end) <= 0;
}

/* ---- the caller ---- */

/* Returns true if users or roles have changed since the caller's JSON Web Token was issued. */
static bool users_has_stale_token(const struct users *users, const struct caller *caller)
{
    return users->enabled && caller->token_revision != 0 && caller->token_revision < users->revision;
}

enum error permissions_error_for(const struct caller *caller, enum error error)
{
    return error == ERR_ANONYMOUS && caller->unchecked ? ERR_NOT_READY : error;
}

/* Finds the caller's user. While authentication is disabled, sets *out to NULL. */
static enum error caller_find_user(const struct users *users, const struct caller *caller, const struct user **out)
{
    *out = NULL;
    if (!users->enabled) return caller->needs_login ? ERR_CLOSED : ERR_OK;
    if (caller->problem != ERR_OK) return caller->problem;
    if (caller->user == 0) return permissions_error_for(caller, ERR_ANONYMOUS);
    *out = users_find_id(users, caller->user);
    return *out != NULL ? ERR_OK : ERR_BAD_AUTH_TOKEN;
}

void permissions_note_user(const struct users *users, const struct caller *caller, struct buffer *name)
{
    const struct user *user = caller->user != 0 ? users_find_id(users, caller->user) : NULL;
    if (user != NULL) buffer_set(name, buffer_bytes(&user->name));
}

void permissions_follow_user(const struct users *users, struct bytes name, struct caller *caller)
{
    const struct user *user = name.size > 0 ? users_find(users, name) : NULL;
    if (user != NULL) caller->user = user->id;
}

static bool user_is_admin(const struct user *user)
{
    return user_has_role(user, bytes_of_string(USERS_ROOT));
}

static struct denial *record_denial(struct users *users, const struct caller *caller)
{
    struct denial *denial = &users->denial;
    denial->count++;
    denial->user = caller->user;
    denial->needs_root = true;
    buffer_clear(&denial->key);
    buffer_clear(&denial->range_end);
    return denial;
}

static void record_denied_range(struct users *users, const struct caller *caller, struct bytes key,
                                struct bytes range_end, enum permission_type needed)
{
    struct denial *denial = record_denial(users, caller);
    denial->needs_root = false;
    denial->needed = needed;
    buffer_append(&denial->key, key.data, key.size);
    if (range_end.size > 0) buffer_append(&denial->range_end, range_end.data, range_end.size);
}

enum error permissions_identify(const struct users *users, const struct caller *caller)
{
    const struct user *user;
    return caller_find_user(users, caller, &user);
}

bool permissions_lacks_certified_user(const struct users *users, const struct caller *caller)
{
    return caller->common_name != NULL && users_find(users, bytes_of_string(caller->common_name)) == NULL;
}

enum error permissions_check_admin(struct users *users, const struct caller *caller)
{
    const struct user *user;
    enum error error = caller_find_user(users, caller, &user);
    if (error != ERR_OK || user == NULL || user_is_admin(user)) return error;
    if (!caller->quiet) record_denial(users, caller);
    return ERR_DENIED;
}

/* Sets *out to the ranges in which the caller has the `needed` permission, or to NULL if the caller is unrestricted. */
static enum error permissions_of(struct users *users, const struct caller *caller, enum permission_type needed,
                                 const struct permissions **out)
{
    const struct user *found;
    *out = NULL;
    if (users_has_stale_token(users, caller)) return ERR_STALE_AUTH_TOKEN;
    enum error error = caller_find_user(users, caller, &found);
    if (error != ERR_OK || found == NULL || user_is_admin(found)) return error;
    struct user *user = (struct user *)found; /* casting away const is safe: only the cache changes */
    if (user->permissions_revision != users->revision) {
        permissions_build(users, user, PERMISSION_READ, &user->reads);
        permissions_build(users, user, PERMISSION_WRITE, &user->writes);
        user->permissions_revision = users->revision;
    }
    *out = needed == PERMISSION_READ ? &user->reads : &user->writes;
    return ERR_OK;
}

static enum error authorize_range(struct users *users, const struct caller *caller, struct bytes key,
                                  struct bytes range_end, enum permission_type needed)
{
    const struct permissions *permissions;
    enum error error = permissions_of(users, caller, needed, &permissions);
    if (error != ERR_OK || permissions == NULL || permissions_cover(permissions, key, range_end)) return error;
    if (!caller->quiet) record_denied_range(users, caller, key, range_end, needed);
    return ERR_DENIED;
}

enum error permissions_check_read(struct users *users, const struct caller *caller, struct bytes key,
                                  struct bytes range_end)
{
    return authorize_range(users, caller, key, range_end, PERMISSION_READ);
}

enum error permissions_check_read_all(struct users *users, const struct caller *caller)
{
    struct caller with_fresh_token = *caller;
    with_fresh_token.token_revision = 0;
    struct bytes zero = bytes_of("", 1);
    return permissions_check_read(users, &with_fresh_token, zero, zero);
}

enum error permissions_check_write(struct users *users, const struct caller *caller, struct bytes key,
                                   struct bytes range_end)
{
    return authorize_range(users, caller, key, range_end, PERMISSION_WRITE);
}

/* ---- leases ---- */

static uint32_t lease_keys_in(const struct lease *lease, const struct permissions_range *range)
{
    struct buffer begin = {0}, end = {0};
    buffer_append(&begin, range->begin.key.data, range->begin.key.size);
    if (range->begin.after) buffer_append_byte(&begin, 0);
    if (!range->end.infinite) buffer_append(&end, range->end.key.data, range->end.key.size);
    if (!range->end.infinite && range->end.after) buffer_append_byte(&end, 0);
    uint32_t count = lease_keys_between(lease, buffer_bytes(&begin), buffer_bytes(&end));
    buffer_free(&begin);
    buffer_free(&end);
    return count;
}

/* Returns true if the permissions cover all keys of the lease. The ranges are disjoint, so the numbers of keys in each
   must add up. */
static bool lease_is_covered_by_counts(const struct lease *lease, const struct permissions *permissions)
{
    uint32_t covered = 0;
    for (uint32_t i = 0; i < permissions->count && covered < lease->key_count; i++) {
        covered += lease_keys_in(lease, &permissions->items[i]);
    }
    work_add_key_visits(permissions->count);
    return covered == lease->key_count;
}

/* Returns the lease's first key that the permissions don't cover, or NULL. */
static const struct store_record *lease_find_denied_key(const struct lease *lease,
                                                        const struct permissions *permissions)
{
    const struct store_record **keys = mem_alloc(lease->key_count * sizeof keys[0]);
    lease_first_keys(lease, lease->key_count, keys);
    const struct store_record *denied = NULL;
    for (uint32_t i = 0; i < lease->key_count && denied == NULL; i++) {
        if (!permissions_cover(permissions, store_record_key(keys[i]), bytes_of(NULL, 0))) denied = keys[i];
    }
    work_add_key_visits(lease->key_count);
    mem_free(keys);
    return denied;
}

/* Checks that the caller has the `needed` permission for every key of the lease. A lease can have many keys, and a user
   many ranges, so this walks whichever are fewer. */
static enum error authorize_lease(struct users *users, const struct caller *caller, const struct lease *lease,
                                  enum permission_type needed)
{
    const struct user *user;
    const struct permissions *permissions;
    enum error error = caller_find_user(users, caller, &user);
    bool is_unrestricted = user == NULL || user_is_admin(user) || lease == NULL || lease->key_count == 0;
    if (error == ERR_OK && !is_unrestricted) error = permissions_of(users, caller, needed, &permissions);
    if (error != ERR_OK || is_unrestricted) return error;

    if (permissions->count < lease->key_count) {
        if (lease_is_covered_by_counts(lease, permissions)) return ERR_OK;
        if (caller->quiet) return ERR_DENIED;
    }
    const struct store_record *denied = lease_find_denied_key(lease, permissions);
    if (denied == NULL) return ERR_OK;
    if (!caller->quiet) record_denied_range(users, caller, store_record_key(denied), bytes_of(NULL, 0), needed);
    return ERR_DENIED;
}

enum error permissions_check_lease_write(struct users *users, const struct caller *caller, const struct lease *lease)
{
    return authorize_lease(users, caller, lease, PERMISSION_WRITE);
}

enum error permissions_check_lease_read(struct users *users, const struct caller *caller, const struct lease *lease)
{
    return authorize_lease(users, caller, lease, PERMISSION_READ);
}

/* ---- commands ---- */

struct authorization {
    struct users *users;
    const struct store *store;
    const struct caller *caller;
    uint64_t lease; /* the last lease checked, to avoid rechecking it for each put of a transaction */
};

/* A put with a lease also needs write permission for the lease's other keys. Otherwise a user could attach a key to
   a lease that they aren't allowed to revoke. */
static enum error authorize_put(struct authorization *check, const struct put_request *put)
{
    struct bytes none = bytes_of(NULL, 0);
    enum error error = permissions_check_write(check->users, check->caller, put->key, none);
    if (error == ERR_OK && put->lease != 0 && put->lease != check->lease) {
        error = permissions_check_lease_write(check->users, check->caller, store_lease_find(check->store, put->lease));
        check->lease = put->lease;
    }
    if (error == ERR_OK && put->want_previous)
        error = permissions_check_read(check->users, check->caller, put->key, none);
    return error;
}

static enum error authorize_delete(struct authorization *check, const struct delete_request *delete)
{
    enum error error = permissions_check_write(check->users, check->caller, delete->key, delete->range_end);
    if (error != ERR_OK || !delete->want_previous) return error;
    return permissions_check_read(check->users, check->caller, delete->key, delete->range_end);
}

static enum error authorize_txn(struct authorization *check, const struct txn *txn);

static enum error authorize_ops(struct authorization *check, const struct txn_op *ops, uint32_t count)
{
    enum error error = ERR_OK;
    for (uint32_t i = 0; error == ERR_OK && i < count; i++) {
        const struct txn_op *op = &ops[i];
        switch (op->kind) {
        case TXN_RANGE:
            error = permissions_check_read(check->users, check->caller, op->range.key, op->range.range_end);
            break;
        case TXN_PUT:
            error = authorize_put(check, &op->put);
            break;
        case TXN_DELETE:
            error = authorize_delete(check, &op->delete);
            break;
        case TXN_NESTED:
            error = authorize_txn(check, &op->nested);
            break;
        }
    }
    return error;
}

static enum error authorize_txn(struct authorization *check, const struct txn *txn)
{
    enum error error = ERR_OK;
    for (uint32_t i = 0; error == ERR_OK && i < txn->compare_count; i++) {
        error = permissions_check_read(check->users, check->caller, txn->compares[i].key, txn->compares[i].range_end);
    }
    if (error == ERR_OK) error = authorize_ops(check, txn->success, txn->success_count);
    if (error == ERR_OK) error = authorize_ops(check, txn->failure, txn->failure_count);
    return error;
}

enum error permissions_check_command(struct users *users, const struct store *store, const struct caller *caller,
                                     const struct command *command)
{
    if (!users->enabled) return permissions_identify(users, caller);
    struct authorization check = {.users = users, .store = store, .caller = caller};
    switch (command->kind) {
    case COMMAND_PUT:
        return authorize_put(&check, &command->put);
    case COMMAND_DELETE:
        return authorize_delete(&check, &command->delete);
    case COMMAND_TXN: /* an empty transaction needs no user, but invalid credentials are rejected */
        if (users_has_stale_token(users, caller)) return ERR_STALE_AUTH_TOKEN;
        return caller->problem != ERR_OK ? caller->problem : authorize_txn(&check, &command->txn);
    case COMMAND_LEASE_GRANT:
        return permissions_identify(users, caller);
    case COMMAND_LEASE_REVOKE:
        return permissions_check_lease_write(users, caller, store_lease_find(store, command->revoke));
    case COMMAND_COMPACT:
    case COMMAND_OWN_COMPACT:
    case COMMAND_ALARM:
    case COMMAND_PREFIX_QUOTA:
        return permissions_check_admin(users, caller);
    case COMMAND_BACKUP_EVENT: /* a user who may take a backup may also report backup events */
        return backup_event_forgets(&command->backup_event) ? permissions_check_admin(users, caller)
                                                            : permissions_check_read_all(users, caller);
    case COMMAND_USERS: /* any user's login may propose the secret that signs auth tokens */
        return command->users.kind == USERS_SECRET ? ERR_OK : permissions_check_admin(users, caller);
    case COMMAND_HISTORY_BUDGET:
    case COMMAND_CLOCK:
    case COMMAND_JUMP:
    case COMMAND_LEASE_CHECKPOINT:
        break;
    }
    return ERR_OK;
}
