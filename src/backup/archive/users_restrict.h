/*
 * users_restrict.h - combines two states of a cluster's users into one that allows only what both allow. No I/O.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_USERS_RESTRICT_H
#define CORACLE_BACKUP_ARCHIVE_USERS_RESTRICT_H

#include "base/bytes.h"

/*
 * Replaces *payload, the earlier state, with the users, roles, grants and permissions that it shares with the later one.
 * Passwords are the later ones. Authentication is on if it is on in either. If it was turned on in between, the result is
 * the later state, since everything was allowed before.
 *
 * Both are payloads of KV_CHUNK_USERS, or empty if the users were never changed. Returns false, and changes nothing, if
 * one is malformed.
 */
bool users_restrict(struct buffer *payload, struct bytes later_payload);

#endif
