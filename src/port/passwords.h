/*
 * passwords.h - the port to password hashing. A hash takes tens of milliseconds on purpose.
 *
 * Real: os/passwords.c (bcrypt, on threads of its own). Simulated: test/sim/ports/sim_passwords.c.
 */
#ifndef CORACLE_PORT_PASSWORDS_H
#define CORACLE_PORT_PASSWORDS_H

#include "base/bytes.h"
#include "base/error.h"

#define PASSWORD_HASH_BYTES 128u /* with the terminating zero */

struct passwords {
    const struct passwords_operations *operations;
};

/* Called once for each question, on the core thread. `hash` is the new hash, or the one that was given.
   ERR_BAD_PASSWORD: the password doesn't match the hash. ERR_INTERNAL: the kind of hash is unknown. ERR_OVERLOADED: too
   many others had to be hashed first. */
typedef void (*passwords_done)(void *user, uint64_t number, enum error error, const char *hash);

/* Hashes the password if `hash` is empty, or else compares the password with `hash`. "*" is a hash that no password
   matches; comparing with it takes as long as making a new hash. */
struct password_request {
    struct bytes password, hash; /* copied */
    uint64_t origin;             /* the machine that asks; the more is hashed for it, the longer it waits */
    passwords_done done;
    void *user;
    uint64_t number;
};

struct passwords_operations {
    /* Returns ERR_OVERLOADED if too many questions are waiting. `done` isn't called then. */
    enum error (*submit)(struct passwords *passwords, const struct password_request *request);
};

static inline enum error passwords_submit(struct passwords *passwords, const struct password_request *request)
{
    return passwords->operations->submit(passwords, request);
}

#endif
