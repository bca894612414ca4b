/*
 * registration.h - keeps one key in the cluster, attached to a lease, for as long as the caller wants it there.
 *
 * No function blocks, and no failure is final. After each failure, and each change of the key, the key is read again, and
 * the next request follows from what it is. So a failover, an expired lease, a deletion and a restore are all handled alike.
 *
 *     the key                      the registration
 *     is missing                   puts it
 *     has its own lease            puts it if the value differs
 *     has no lease                 waits
 *     has another lease            waits, unless the value is equal and it has never had the key
 *
 * The exception lets a restarted instance take over from its crashed predecessor at once. It applies only once, so two
 * instances with the same key and value don't take it from each other forever.
 *
 * Each put is conditional on the revision that was read. The key is removed only by revoking the lease, which can't delete
 * somebody else's key, and also stops a put that is still on its way. The lease's ID is drawn here, once: a restored
 * cluster could give an ID of its own choice to a second client.
 */
#ifndef CORACLE_CLI_DISCOVERY_REGISTRATION_H
#define CORACLE_CLI_DISCOVERY_REGISTRATION_H

#include "client/blocking/session.h"

struct registration;

/* All arguments are borrowed until registration_free. The key isn't wanted at first. */
struct registration *registration_new(struct session *session, const char *key, const char *value, int64_t ttl_s);
/* Leaves the lease to expire, unless it was revoked. */
void registration_free(struct registration *registration);

void registration_want(struct registration *registration, bool is_wanted);
/* Handles responses, sends requests, and prints what the user should know. Call it after each session_wait. Returns the
   time by which it must be called again. */
time_ns registration_step(struct registration *registration);

/* Returns since when the key has certainly been gone: 0 if it never was there, and TIME_NS_NEVER if it may be there. */
time_ns registration_removed_at(const struct registration *registration);
/* Returns true if the key never was there, and a request has failed in a way that a retry can't fix. That was printed. */
bool registration_is_rejected(const struct registration *registration);

#endif
