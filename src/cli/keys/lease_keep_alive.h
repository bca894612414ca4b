/*
 * lease_keep_alive.h - keeps a lease alive while a command uses its session.
 *
 * A renewal counts from the time when it was requested, since the server can't have renewed the lease earlier. So a
 * holder that stops at LEASE_LOSING never uses what another holder may already have, if all clocks run equally fast.
 */
#ifndef CORACLE_CLI_KEYS_LEASE_KEEP_ALIVE_H
#define CORACLE_CLI_KEYS_LEASE_KEEP_ALIVE_H

#include "cli/remote.h"

struct lease_keeper;

enum lease_state {
    LEASE_KEPT,
    LEASE_LOSING, /* three quarters of the TTL have passed without a renewal */
    LEASE_LOST,   /* it has ended */
};

/* Grants a lease of `ttl_s` seconds or a little more. Returns NULL if that failed, or took until `until`; remote_fail
   says why. */
struct lease_keeper *lease_keeper_new(struct session *session, uint64_t ttl_s, time_ns until);
int64_t lease_keeper_id(const struct lease_keeper *keeper);
/* Returns the lease's state. The session wakes when the state changes, and a waiting call is abandoned. The session
   also wakes when the lease was renewed. */
enum lease_state lease_keeper_state(const struct lease_keeper *keeper);
/* The times at which the holder must begin to end its work, and must have ended it, unless the lease is renewed
   before. */
time_ns lease_keeper_stop_at(const struct lease_keeper *keeper);
time_ns lease_keeper_kill_at(const struct lease_keeper *keeper);
/* Revokes the lease, which deletes its keys. Returns false if that failed; then the lease ends by itself. */
bool lease_keeper_free(struct lease_keeper *keeper);

#endif
