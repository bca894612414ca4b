/*
 * permissions.h - authorization: whether a caller may read or write keys, use a lease, or run a command. users.h has
 * the users and roles that decide it.
 *
 * A request is authorized when it arrives, and its command again when it is applied, so revoking a permission also
 * affects requests in flight. While authentication is disabled, every request is allowed, except those
 * of a client that needs a login.
 *
 * Authorization comes before any look at the keys, even one that only estimates a cost (api_store_if_permitted in
 * api/api.h says why). The exception is a lease: as in etcd, its keys decide which permissions a request needs.
 */
#ifndef CORACLE_KV_PERMISSIONS_H
#define CORACLE_KV_PERMISSIONS_H

#include "kv/users.h"

struct audit_call;
struct command;
struct lease;

/* This bit is set in the ID of every client host (caller.origin) and in no user ID, so one field can hold either kind
   of ID. */
#define CALLER_ORIGIN_BIT (1ull << 63)

/* The identity behind a request. Without credentials, all fields but `origin` are zero. */
struct caller {
    uint64_t user;      /* the user's ID */
    uint64_t origin;    /* an ID of the client's host; 0 if unknown */
    enum error problem; /* if not ERR_OK: why authentication failed */
    /* For a JSON Web Token: the value of users.revision when the token was issued. If users or roles have changed
       since, requests that access store keys are rejected. 0 for all other credentials. */
    uint64_t token_revision;
    bool quiet; /* don't record this caller's denials for logging */
    /* The request's credentials weren't verified, because authentication was disabled on this member when the request
       arrived. If authentication is enabled by the time that permissions are checked, the request fails with
       ERR_NOT_READY, so that the client retries. */
    bool unchecked;
    bool needs_login; /* the client gets nothing while authentication is disabled (server/remote_clients.c) */
    bool is_remote;   /* the client is on another host, or a proxy has forwarded it from there */
    bool has_ignored_certificate; /* it would name the user, but the request is forwarded; only for messages */
    /* How to treat the client; see server/known_clients.h. */
    bool waits_for_ready;    /* an unavailable member keeps its streams open, and lets its requests wait */
    bool takes_progress;     /* a watch that is ended gets a progress notification first */
    bool needs_whole_chunks; /* the JSON gateway doesn't split a watch response to save memory */
    /* The name in the client's certificate, if that has identified the caller, or failed to. Otherwise NULL. It is only
       for messages, and borrowed until the RPC completes. */
    const char *common_name;
    /* The audit record of the RPC (api/audit/audit.h), or NULL. Borrowed until the RPC completes. */
    struct audit_call *audit;
    struct load_call *load; /* its record for `coracle top` (api/status/load.h), or NULL; borrowed likewise */
};

/* Returns the ID to which the caller's resource use is charged (base/shares.h): the user's ID, or that of the client's
   host if there is no user. */
static inline uint64_t caller_owner(const struct caller *caller)
{
    return caller->user != 0 ? caller->user : caller->origin;
}

/*
 * A request that cleans up after a call may be sent after the user has got another password, and so another ID.
 * permissions_note_user stores the name of the caller's user, if it has one. permissions_follow_user makes the caller
 * the user that has this name now, if there is one, whose permissions then apply. Use it only for a command that the
 * server has built while the caller's credentials were valid.
 */
void permissions_note_user(const struct users *users, const struct caller *caller, struct buffer *name);
void permissions_follow_user(const struct users *users, struct bytes name, struct caller *caller);

/*
 * While authentication is disabled, permissions_identify and the permissions_check functions return ERR_CLOSED if the
 * caller needs a login, and ERR_OK if not. While it is enabled, their errors are: caller->problem if it is set; ERR_ANONYMOUS without credentials; ERR_BAD_AUTH_TOKEN if the user no
 * longer exists; ERR_STALE_AUTH_TOKEN if keys are accessed with a stale JSON Web Token; ERR_DENIED if the user lacks
 * the permission.
 */
enum error permissions_identify(const struct users *users, const struct caller *caller);
/* Converts ERR_ANONYMOUS to ERR_NOT_READY if the caller's credentials weren't verified (caller->unchecked). Returns
   other errors unchanged. */
enum error permissions_error_for(const struct caller *caller, enum error error);
/* Returns true if the caller has only a certificate, whose name isn't that of a user, or no longer. */
bool permissions_lacks_certified_user(const struct users *users, const struct caller *caller);
enum error permissions_check_admin(struct users *users, const struct caller *caller);
enum error permissions_check_read(struct users *users, const struct caller *caller, struct bytes key,
                                  struct bytes range_end);
/* Checks read permission for the entire key space, which backups and store hashes require. Unlike
   permissions_check_read, it accepts a JSON Web Token that was issued before users or roles last changed. */
enum error permissions_check_read_all(struct users *users, const struct caller *caller);
enum error permissions_check_write(struct users *users, const struct caller *caller, struct bytes key,
                                   struct bytes range_end);
/* These functions check the caller's permission for all keys attached to the lease. If `lease` is NULL, they only check
   that the caller is a valid user. */
enum error permissions_check_lease_write(struct users *users, const struct caller *caller, const struct lease *lease);
enum error permissions_check_lease_read(struct users *users, const struct caller *caller, const struct lease *lease);

/* Authorizes a command. A transaction needs permission for all its compares and for the operations of both branches. */
enum error permissions_check_command(struct users *users, const struct store *store, const struct caller *caller,
                                     const struct command *command);

#endif
