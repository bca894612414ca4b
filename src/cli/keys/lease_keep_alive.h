/*
 * lease_keep_alive.h - keeps a lease alive while a command uses its session.
 *
 * A renewal counts from the time when it was requested, since the server can't have renewed the lease earlier. So a
 * holder that stops at LEASE_LOSING never uses what another holder may already have, if all clocks run equally fast.
 */
#ifndef CORACLE_CLI_KEYS_LEASE_KEEP_ALIVE_H
#define CORACLE_CLI_KEYS_LEASE_KEEP_ALIVE_H

#include "cli/remote.h"

struct keep_alive;

enum keep_alive_state {
    LEASE_KEPT,
    LEASE_LOSING, /* three quarters of the TTL have passed without a renewal */
    LEASE_LOST,   /* it has ended */
};

/* Grants a lease of `ttl_s` seconds or a little more. Returns NULL if that failed, or took until `until`; remote_fail
   says why. */
struct keep_alive *keep_alive_new(struct session *session, uint64_t ttl_s, time_ns until);
int64_t keep_alive_lease_id(const struct keep_alive *keep_alive);
/* Returns the lease's state. The session wakes when the state changes, and a waiting call is abandoned. The session
   also wakes when the lease was renewed. */
enum keep_alive_state keep_alive_state(const struct keep_alive *keep_alive);
/* The times at which the holder must begin to end its work, and must have ended it, unless the lease is renewed
   before. */
time_ns keep_alive_stop_at(const struct keep_alive *keep_alive);
time_ns keep_alive_kill_at(const struct keep_alive *keep_alive);
/* Revokes the lease, which deletes its keys. Returns false if that failed; then the lease ends by itself. */
bool keep_alive_free(struct keep_alive *keep_alive);

#endif
