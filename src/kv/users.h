/*
 * users.h - users, roles and permissions, as in etcd's Auth: replicated state, the same on every member.
 *
 * A request is checked when it arrives, and its command again when it is applied. So revoking a right also affects
 * requests that are under way. While authentication is off, everybody may do everything.
 *
 * A user is known by a number. A new password gives the user a new number, which ends the tokens, streams and commands
 * of the old one. No number is used twice.
 *
 *     users.c           the state, and its changes
 *     permissions.c          checks which keys a user may read and write (for whole commands: quota.h)
 *     users.c    the state in a snapshot, and a change in the log
 */
#ifndef CORACLE_KV_USERS_H
#define CORACLE_KV_USERS_H

#include "base/bytes.h"
#include "base/error.h"
#include "store/store.h"

struct audit_call;
struct command;
struct lease;

/* The name of a user and of a role. While authentication is on, this user always has this role, which may do
   everything. */
#define USERS_ROOT "root"
/* Limit for all names, password hashes and permissions together. Changes above it fail with ERR_QUOTA. */
#define USERS_BYTES_MAX (16u * 1024 * 1024)

/* The size of the random secret that signs tokens. After authentication was enabled, or the cluster was restored from a
   backup, there is no secret until the next login brings one. */
#define USERS_SECRET_BYTES 32u

/* The numbers are those of etcd's Permission. */
enum permission_type { PERMISSION_READ = 0, PERMISSION_WRITE = 1, PERMISSION_READ_WRITE = 2 };

/* The range has the form that store/store_request.h describes. */
struct permission {
    enum permission_type type;
    struct bytes key, range_end;
};

/* The numbers are those in the log. */
enum users_change_kind {
    USERS_ENABLE = 1,
    USERS_DISABLE = 2,
    USER_ADD = 3,
    USER_DELETE = 4,
    USER_PASSWORD = 5,
    USER_GRANT = 6,
    USER_REVOKE = 7,
    ROLE_ADD = 8,
    ROLE_DELETE = 9,
    ROLE_GRANT = 10,
    ROLE_REVOKE = 11,
    USERS_SECRET = 12, /* has no effect if there is a secret already */
};

/* All views are borrowed. */
struct users_change {
    enum users_change_kind kind;
    bool no_password;             /* USER_ADD: the user has no password, and can't log in with one */
    struct bytes name;            /* the user's name; for ROLE_… the role's name */
    struct bytes role;            /* USER_GRANT, USER_REVOKE */
    struct bytes secret;          /* USER_ADD, USER_PASSWORD: a password's hash; USERS_SECRET: signs tokens */
    struct permission permission; /* ROLE_GRANT, ROLE_REVOKE; a revoke ignores the type */
};

/* ---- the state; only the functions below change it ---- */

/* Sorted by name. In struct users, each item is the `name` of a struct user or struct role. */
struct users_names {
    struct buffer **items;
    uint32_t count, capacity;
};

/* The keys from `begin` up to, but not including, `end`. The bounds' keys are views into permissions of roles. */
struct permissions_bound {
    struct bytes key;
    bool after;    /* means the first key after this one */
    bool infinite; /* means the end of all keys */
};
struct permissions_range {
    struct permissions_bound begin, end;
};
/* Sorted. The ranges neither touch nor overlap. */
struct permissions {
    struct permissions_range *items;
    uint32_t count;
};

struct user {
    struct buffer name;
    uint64_t id;
    bool no_password;
    struct buffer password; /* the password's hash */
    struct users_names roles;
    /* All rights that the roles grant, as of this revision of the users. Updated when they are needed. */
    uint64_t permissions_revision;
    struct permissions reads, writes;
};

struct role {
    struct buffer name;
    struct permission *permissions; /* sorted by key; the role owns the keys */
    uint32_t count, capacity;
};

/* The last denial, for the log. */
struct denial {
    uint64_t count; /* denials since the last line in the log */
    uint64_t user;
    bool needs_root; /* the caller needed the role root; else this permission for this range: */
    enum permission_type needed;
    struct buffer key, range_end;
};

struct users {
    bool enabled;
    uint64_t revision;    /* counts the changes; starts at 1 */
    struct buffer secret; /* signs tokens; empty if there is none */
    struct users_names users, roles;
    struct user **by_id;
    uint32_t by_id_capacity;
    struct denial denial;
};

struct users *users_new(void);
void users_free(struct users *users); /* may be NULL */

/*
 * Changes the state. Returns one of these errors if the change isn't possible:
 *
 * ERR_NO_ROOT_USER, ERR_NO_ROOT_ROLE (enable); ERR_USER_EXISTS, ERR_USER_NOT_FOUND, ERR_ROLE_EXISTS,
 * ERR_ROLE_NOT_FOUND, ERR_ROLE_NOT_GRANTED, ERR_PERMISSION_NOT_GRANTED; ERR_NO_USER_NAME, ERR_NO_ROLE_NAME;
 * ERR_INVALID_AUTH_CHANGE if root would lose its rights, or if the permission's range is empty; ERR_QUOTA.
 */
enum error users_change(struct users *users, const struct users_change *change);

/* These functions return NULL if there is none. The result is borrowed until the next change. */
const struct user *users_find(const struct users *users, struct bytes name);
const struct user *users_find_id(const struct users *users, uint64_t id);
const struct role *users_find_role(const struct users *users, struct bytes name);
/* Returns true if the user has the role. */
bool user_has_role(const struct user *user, struct bytes role);
/* Returns the hash to compare a password with. If the user is NULL or has no password, this is "*", which no password
   matches. The comparison then takes as long as for a real hash (port/crypto.h), so its time doesn't reveal which
   users exist. */
struct bytes user_password_hash(const struct user *user);
/* Returns the number of the user root, or 0 if there is none. */
uint64_t users_root(const struct users *users);

/* ---- permissions ---- */

/* Every machine's number has this bit, and no user's number has it. */
#define CALLER_ORIGIN_BIT (1ull << 63)

/* The user that a request comes from. Without credentials, all fields but `origin` are zero. */
struct caller {
    uint64_t user;      /* the user's number */
    uint64_t origin;    /* the machine that the request comes from, as a number; 0 if unknown */
    enum error problem; /* if not ERR_OK: why the credentials don't name a user */
    /* For a JSON Web Token: the revision of the users when it was made. If the users have changed since, requests for
       keys are refused. 0 for all other credentials. */
    uint64_t token_revision;
    bool quiet; /* denials of this caller aren't noted for the log */
    /* The request had credentials, but this member believed that authentication was off, and may have missed a change.
       If so, the request is refused with ERR_NOT_READY, and is tried again. */
    bool unchecked;
    /* The call's part in the audit log (api/audit/audit.h), or NULL. Borrowed while the call lasts. */
    struct audit_call *audit;
};

/* Returns the owner of what the caller's requests take up (base/shares.h): the user, or the machine if there is no
   user. */
static inline uint64_t caller_owner(const struct caller *caller)
{
    return caller->user != 0 ? caller->user : caller->origin;
}

/*
 * All of these functions return ERR_OK while authentication is off. Else they return caller->problem if it is set,
 * ERR_ANONYMOUS if the request had no credentials, ERR_BAD_AUTH_TOKEN if the user no longer exists, and ERR_DENIED if the
 * user lacks the permission.
 */
enum error users_identify(const struct users *users, const struct caller *caller);
/* Returns true if the users have changed since the caller's JSON Web Token was made. */
bool users_has_stale_token(const struct users *users, const struct caller *caller);
/* Returns the error to tell this caller, where `error` comes from a check that knew only the user's number. */
enum error users_error_for(const struct caller *caller, enum error error);
enum error users_check_admin(struct users *users, const struct caller *caller);
enum error users_check_read(struct users *users, const struct caller *caller, struct bytes key, struct bytes range_end);
/* For all keys, whenever they are written: backups, and hashes of the whole store. The token may be old. */
enum error users_check_read_all(struct users *users, const struct caller *caller);
enum error users_check_write(struct users *users, const struct caller *caller, struct bytes key,
                             struct bytes range_end);
/* The caller needs the permission for all keys of the lease. Returns ERR_OK if `lease` is NULL. */
enum error users_check_lease_write(struct users *users, const struct caller *caller, const struct lease *lease);
enum error users_check_lease_read(struct users *users, const struct caller *caller, const struct lease *lease);

/* Returns errors like users_check_read. A transaction needs the permissions for all of its conditions and operations,
   whichever of them are executed. */
enum error users_check(struct users *users, const struct store *store, const struct caller *caller,
                       const struct command *command);

/* ---- encoding ---- */

/*
 * A change in the log follows the name: u8 (1: no_password), u8 type, then role, secret, key and range_end, each as u32
 * size and bytes. Decoding returns ERR_CORRUPT_FILE if the payload is malformed.
 */
void users_change_encode(const struct users_change *change, struct buffer *out);
enum error users_change_decode(struct bytes payload, struct users_change *out);

/*
 * The payload of KV_CHUNK_USERS, which is left out if the users were never changed: u8 enabled, u64 revision; u32
 * users, each: name, u64 number, u8 no_password, password, u32 roles, their names; u32 roles, each: name, u32
 * permissions, each: u8 type, key, range_end. Texts are u32 size and bytes; users, roles and names are sorted.
 */
void users_encode(const struct users *users, struct buffer *out);
/* *out is the caller's to free. Returns ERR_CORRUPT_FILE if the payload is malformed. */
enum error users_decode(struct bytes payload, struct users **out);

#endif
