/*
 * passwords.h - hashes passwords with bcrypt (libcrypt), on its own threads.
 *
 * A client that guesses passwords doesn't delay other clients:
 *
 * - There are few threads, and they have a low priority. So other requests aren't delayed.
 * - The next password to be hashed is the one whose user and machine together had the fewest hashed lately. So guesses
 *   at other users don't delay a login, and the guesses of one machine don't delay the logins of another.
 * - A correct password is remembered, as a digest whose key only this process has. The next time, it is answered at
 *   once, and so are the same passwords that are already waiting. The digest includes the hash that the password was
 *   compared with, so it ends when the user's password changes. The last PASSWORDS_REMEMBERED correct passwords are
 *   kept. A wrong password always takes as long as its hash.
 */
#ifndef CORACLE_OS_PASSWORDS_H
#define CORACLE_OS_PASSWORDS_H

#include "os/loop.h"
#include "port/crypto.h"

#define PASSWORDS_THREADS 2u
/* If more passwords wait, one of them ends with ERR_OVERLOADED. */
#define PASSWORDS_WAITING_MAX 1024u
#define PASSWORDS_REMEMBERED 1024u
/* bcrypt's cost, the binary logarithm of its rounds. Each step doubles the time. */
#define PASSWORDS_COST_MIN 4u
#define PASSWORDS_COST_MAX 31u
#define PASSWORDS_COST_DEFAULT 10u

struct os_passwords;

/* Starts the threads. Returns NULL if the system refuses them. `loop` is borrowed. */
struct os_passwords *os_passwords_new(struct os_loop *loop, unsigned cost);
/* Returns the port, which lives until os_passwords_free. */
struct passwords *os_passwords_port(struct os_passwords *passwords);
/* Waits for the passwords that are being hashed. `done` isn't called any more. */
void os_passwords_free(struct os_passwords *passwords);

#endif
