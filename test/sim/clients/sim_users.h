/*
 * sim_users.h - simulates a user whose permissions change while faults happen, and checks which requests succeed.
 *
 * There are two simulated processes. The *administrator* (root) enables authentication. Then, again and again, it
 * creates a role for the keys from SIM_USERS_PREFIX on, grants it to the *visitor*, and deletes it. At times, the
 * visitor gets another password. All other clients log in as root, except for holders that queue for locks
 * (sim_holders.h). Their user has the root role, and its password is set again in each round, which invalidates the
 * requests in flight. These rules are checked:
 *
 *   - a request that starts after a permission was granted, and ends before it is removed, isn't denied;
 *   - a request that starts after the permission was removed, and ends before the next one is granted, is denied;
 *   - a request for a range beyond the visitor's keys is always denied;
 *   - a watch sends no change that was written after the permission was removed;
 *   - a token from before a change of the password is rejected.
 *
 * A step of unknown outcome may take effect late. So no role is granted twice: each round has its own role.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_USERS_H
#define CORACLE_SIM_CLIENTS_SIM_USERS_H

#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"

/* The prefix of all keys that the two write. */
#define SIM_USERS_PREFIX "users/"
#define SIM_USERS_ROOT_PASSWORD "root's"
#define SIM_USERS_HOLDER "holder"
#define SIM_USERS_HOLDER_PASSWORD "holder's"

enum sim_permissions { SIM_PERMISSIONS_UNKNOWN, SIM_PERMISSIONS_HELD, SIM_PERMISSIONS_REVOKED };

struct sim_users {
    struct sim_caller root, visitor;
    struct sim_checker *checker; /* receives violations; NULL if there are no users */
    bool active;
    bool has_holder; /* set it before sim_users_run if there is to be a user SIM_USERS_HOLDER */
    bool is_enabled; /* `auth enable` was acknowledged */
    unsigned step;   /* of the administrator's current round */
    unsigned round;  /* the round's number, which its role has too */
    bool in_flight;
    unsigned password; /* number in the visitor's current password */

    enum sim_permissions permissions; /* the visitor's permissions, as far as the administrator knows */
    uint64_t changes;                 /* number of changes to `permissions` */
    store_revision revoked_at;        /* the store's revision when the permission was removed */

    bool visiting;      /* the visitor waits for a response */
    uint64_t began_at;  /* value of `changes` when the visitor sent its request */
    bool exceeds_range; /* the request exceeds the range that the visitor may ever read */
    bool has_old_token; /* the request uses the auth token of the previous password */
    struct client_call *watch;
    struct arena arena;
    uint64_t allowed, denied, granted; /* numbers of responses and of rounds */
};

/* Their processes have the numbers `process` and `process` + 1. */
void sim_users_init(struct sim_users *users, struct sim_world *world, struct sim_net *network,
                    struct sim_checker *checker, unsigned process, const struct client_endpoint *endpoints,
                    uint32_t endpoint_count);
void sim_users_free(struct sim_users *users);
void sim_users_run(struct sim_users *users);
/* Makes no more changes. */
void sim_users_quiet(struct sim_users *users);
bool sim_users_are_settled(const struct sim_users *users);

#endif
