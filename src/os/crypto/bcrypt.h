/*
 * bcrypt.h - hashes and verifies passwords with bcrypt (libcrypt) on dedicated threads.
 *
 * A client that guesses passwords doesn't delay other clients:
 *
 * - Wrong passwords get a quarter of one core. While they are over that budget, jobs wait if their user or their host has
 *   had repeated failures. The threads have the usual priority: a lower one would also yield to other programs, so that
 *   an honest login took seconds on a busy machine.
 * - Jobs whose user and client host have had the fewest recent failures go first. So guesses against other users, or
 *   from other hosts, don't delay a login.
 * - Among those, the oldest and the newest job take turns. So nobody starves, an operator passes a crowd, and if the
 *   queue is longer than the clients' timeout, some clients are still served in time.
 * - Verified passwords are cached, as HMACs under a per-process key. The HMAC covers the stored hash, so a password
 *   change invalidates the entry. A job consults the cache only when it is its turn, and can't be canceled from then on.
 *   So whoever learns that a password is wrong has paid for a full hash, and `done` reports it.
 */
#ifndef CORACLE_OS_CRYPTO_BCRYPT_H
#define CORACLE_OS_CRYPTO_BCRYPT_H

#include "os/loop.h"
#include "port/crypto.h"

#define PASSWORDS_THREADS 2u
/* The range of bcrypt's cost, the base-2 logarithm of its rounds. Raising the cost by one doubles the hashing time. */
#define PASSWORDS_COST_MIN 4u
#define PASSWORDS_COST_MAX 31u

#define PASSWORDS_SALT_BYTES 16u

/* Hashes a password on the calling thread, with a salt of the caller's choice. Returns ERR_INTERNAL if libcrypt fails. */
enum error os_password_hash(const char *password, unsigned cost, const uint8_t salt[static PASSWORDS_SALT_BYTES],
                            char out[static PASSWORD_HASH_BYTES]);

struct os_passwords;

/* Starts the threads. Returns NULL if they can't be created. `loop` is borrowed. */
struct os_passwords *os_passwords_new(struct os_loop *loop, unsigned cost);
/* Returns the password hashing interface, which is valid until os_passwords_free. */
struct passwords *os_passwords_port(struct os_passwords *passwords);
/* Waits for the hashes in progress, and frees the hasher. No more `done` callbacks run. */
void os_passwords_free(struct os_passwords *passwords);

#endif
