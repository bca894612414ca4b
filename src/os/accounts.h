/*
 * accounts.h - looks up this machine's users and groups.
 *
 * Only /etc/passwd and /etc/group are read, because a static binary can't load the modules of the name service switch.
 */
#ifndef CORACLE_OS_ACCOUNTS_H
#define CORACLE_OS_ACCOUNTS_H

#include <sys/types.h>

#include "base/bytes.h"

/* Parses USER:GROUP, USER or :GROUP, each a name or a number, as chown(1) does. Sets only what the text has. On failure,
   appends the reason to `problem`, and returns false. */
bool os_accounts_parse_owner(const char *text, uid_t *user, gid_t *group, struct buffer *problem);

#endif
