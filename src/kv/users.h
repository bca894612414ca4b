/*
 * users.h - users, roles and permissions, as in etcd's Auth API. They are replicated state. users.c maintains and
 * encodes them, and permissions.h has the authorization checks.
 *
 * Auth tokens, streams and commands refer to a user by ID. Changing the password assigns a new ID, which invalidates
 * all of them. IDs are never reused.
 */
#ifndef CORACLE_KV_USERS_H
#define CORACLE_KV_USERS_H

#include <sys/queue.h>

#include "base/bytes.h"
#include "base/error.h"
#include "store/store.h"

struct users;

/* The name of the superuser, and of the role that allows everything. While authentication is enabled, this user always
   has this role. */
#define USERS_ROOT "root"
/* Limit on the total size of users and roles. Once it is reached, additions fail with ERR_QUOTA. */
#define USERS_BYTES_MAX (16u * 1024 * 1024)

/* bcrypt uses only this many bytes of a password, so longer passwords are rejected. */
#define USERS_PASSWORD_BYTES_MAX 72u

/* etcd's error for a login of a user who has no password. Coracle sends it only to root, since it reveals the user. */
#define USERS_NO_PASSWORD_TEXT "auth: authentication failed, password was given for no password user"

/* How each message ends that says that a certificate or a token has no user. */
#define USERS_MISSING_TEXT "who was deleted or never created"

/* An editor doesn't show a space at the end of a line, so nobody can tell whether it was meant. Such a password is never
   stored from a file, but logging in with one works. */
#define USERS_AMBIGUOUS_PASSWORD_TEXT "the password ends with a space or a tab, which may not be meant; remove it"
static inline bool users_password_is_ambiguous(const char *password)
{
    size_t size = strlen(password);
    return size > 0 && (password[size - 1] == ' ' || password[size - 1] == '\t');
}

/*
 * Auth tokens are signed with a random secret. A login proposes one if there is none, as after turning authentication
 * on or restoring a backup, or if the secret is revoked.
 *
 * Every member has the secret in its files, so it is revoked whenever a machine loses its membership. For that, its
 * random bytes are followed by its *generation*: configuration.revocation_count when it was proposed, as a u32 that is
 * omitted if it is 0. A member stops using the secret as soon as it knows of a committed configuration with a higher
 * count. Nothing has to be written for that, so no crash or change of leader can delay it.
 */
#define USERS_SECRET_BYTES 32u
#define USERS_SECRET_BYTES_MAX (USERS_SECRET_BYTES + 4u)
/* Encodes a secret into `out`, whose first USERS_SECRET_BYTES are random. The result points into `out`. */
struct bytes users_secret_of(uint8_t out[static USERS_SECRET_BYTES_MAX], uint32_t generation);
/* Returns false if the secret is malformed, or would survive the next revocation. */
bool users_is_valid_secret(struct bytes secret, uint32_t revocation_count);
/* Returns true if a secret is set, and is of this generation or a later one. */
bool users_has_secret(const struct users *users, uint32_t generation);

/* The values are those of etcd's Permission.Type. */
enum permission_type { PERMISSION_READ = 0, PERMISSION_WRITE = 1, PERMISSION_READ_WRITE = 2 };

/* The range has the form that store/store_request.h describes. */
struct permission {
    enum permission_type type;
    struct bytes key, range_end;
};

/* Returns true if the type is known, and neither the key nor the range is empty. */
bool permission_is_valid(const struct permission *permission);

/* These values are part of the log format. */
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
    USERS_SECRET = 12, /* sets the secret that signs auth tokens, unless there is one of that generation or later */
    /* If authentication is off: creates root or replaces its password, grants it the root role, and enables
       authentication. It is one change, so no client can act in between. Ignored if authentication is on. */
    USERS_ENABLE_WITH_ROOT = 13,
    /* Discards the secret that signs auth tokens, so that the next login proposes a new one. It counts as a change of
       users, because the member that has issued a token would otherwise still accept it (server/authenticator.h). */
    USERS_REVOKE_TOKENS = 14,
};

/* The first release that knows USERS_REVOKE_TOKENS (base/release.h). */
#define USERS_REVOKE_TOKENS_RELEASE 12u

/* A change to users or roles. It doesn't own the bytes that it points to. */
struct users_change {
    enum users_change_kind kind;
    bool no_password;             /* USER_ADD: the user has no password, and can't log in with one */
    struct bytes name;            /* the user's name; for ROLE_… the role's name */
    struct bytes role;            /* USER_GRANT, USER_REVOKE: the role's name */
    struct bytes secret;          /* USERS_SECRET: the signing secret; otherwise the password hash, if there is one */
    struct permission permission; /* ROLE_GRANT, ROLE_REVOKE; a revoke ignores the type */
};

/* ---- the state; only the functions below change it ---- */

/* A sorted list of names. In the two lists of struct users, each item points to the `name` field of a struct user or
   struct role. */
struct users_names {
    struct buffer **items;
    uint32_t count, capacity;
};

/* One end of a half-open key range. `key` points into a role's permission. */
struct permissions_bound {
    struct bytes key;
    bool after;    /* the bound is the immediate successor of `key` */
    bool infinite; /* the bound is above all keys */
};
struct permissions_range {
    struct permissions_bound begin, end;
};
/* A sorted list of key ranges that neither touch nor overlap. */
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
    /* A cache of the ranges that the user's roles allow, valid if permissions_revision equals users.revision. */
    uint64_t permissions_revision;
    struct permissions reads, writes;
};

/* The grants of one role to users. users.c defines struct grant. */
LIST_HEAD(grants, grant);

struct role {
    struct buffer name;
    struct grants grants;           /* so that deleting the role needn't visit every user */
    struct permission *permissions; /* sorted by key; the role owns the keys */
    uint32_t count, capacity;
};

/* The most recent request that was denied for lack of permission, kept for logging. */
struct denial {
    uint64_t count; /* denials since the last log message */
    uint64_t user;
    bool needs_root; /* the root role was required; if false, the fields below give the missing permission */
    enum permission_type needed;
    struct buffer key, range_end;
};

struct users {
    bool enabled;
    uint64_t revision;    /* incremented by each change to users or roles; starts at 1 */
    struct buffer secret; /* signs auth tokens; empty if there is none */
    struct users_names users, roles;
    struct grants unbound_grants; /* those whose role doesn't exist, which the root role needn't */
    struct user **by_id;
    uint32_t by_id_capacity;
    size_t accounted_bytes; /* what counts toward USERS_BYTES_MAX */
    struct denial denial;
};

struct users *users_new(void);
void users_free(struct users *users); /* may be NULL */

/*
 * Applies a change. Errors, which leave the state unchanged:
 *
 * - ERR_NO_ROOT_USER, ERR_NO_ROOT_ROLE when enabling authentication;
 * - ERR_USER_EXISTS, ERR_USER_NOT_FOUND, ERR_ROLE_EXISTS, ERR_ROLE_NOT_FOUND, ERR_ROLE_NOT_GRANTED,
 *   ERR_PERMISSION_NOT_GRANTED, ERR_NO_USER_NAME, ERR_NO_ROLE_NAME;
 * - ERR_INVALID_AUTH_CHANGE if root would lose its permissions, or if a permission's range is empty;
 * - ERR_QUOTA at USERS_BYTES_MAX.
 */
enum error users_change(struct users *users, const struct users_change *change);

/* These functions return NULL if the user or role doesn't exist. The result is valid until users or roles change. */
const struct user *users_find(const struct users *users, struct bytes name);
const struct user *users_find_id(const struct users *users, uint64_t id);
const struct role *users_find_role(const struct users *users, struct bytes name);
/* Returns the role's permission for exactly this range, of whichever type, or NULL. */
const struct permission *role_find_permission(const struct role *role, const struct permission *range);
bool user_has_role(const struct user *user, struct bytes role);
/* Returns the hash to compare a password with. If the user is NULL or has no password, this is "*", which no password
   matches. The comparison then takes as long as for a real hash (port/crypto.h), so its time doesn't reveal which
   users exist. */
struct bytes user_password_hash(const struct user *user);
/* Returns the ID of the root user, or 0 if there is none. */
uint64_t users_root(const struct users *users);

/* ---- encoding ---- */

/*
 * A change in the log, after the command's name field: u8 flags (1: no_password), u8 permission type, then role,
 * secret, key and range_end, each as a u32 length and bytes. Decoding returns ERR_CORRUPT_FILE if the payload is
 * malformed.
 */
void users_change_encode(const struct users_change *change, struct buffer *out);
enum error users_change_decode(struct bytes payload, struct users_change *out);

/*
 * The payload of KV_CHUNK_USERS, which is omitted if the users were never changed:
 *
 *     u8 enabled, u64 revision
 *     u32 user count; each user: name, u64 ID, u8 no_password, password hash, u32 role count, role names
 *     u32 role count; each role: name, u32 permission count; each permission: u8 type, key, range_end
 *
 * Strings are a u32 length and bytes. Users, roles and role names are sorted.
 */
void users_encode(const struct users *users, struct buffer *out);
/* Decodes a payload into a new *out, which the caller frees. Returns ERR_CORRUPT_FILE if it is malformed. */
enum error users_decode(struct bytes payload, struct users **out);

#endif
