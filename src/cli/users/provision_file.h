/*
 * provision_file.h - parses the JSON file of `coracle provision`, which declares users, quotas and whether
 * authentication is on. It opens no files. `coracle provision --help` describes the format.
 */
#ifndef CORACLE_CLI_USERS_PROVISION_FILE_H
#define CORACLE_CLI_USERS_PROVISION_FILE_H

#include "base/arena.h"
#include "kv/prefix_quota.h"
#include "kv/users.h"

#define PROVISION_FILE_BYTES_MAX (1024u * 1024)
#define PROVISION_USERS_MAX 1000u
#define PROVISION_PERMISSIONS_MAX 1000u /* of one user */
#define PROVISION_NAME_BYTES_MAX 128u

enum provision_auth { PROVISION_AUTH_ANY, PROVISION_AUTH_ON, PROVISION_AUTH_OFF };

struct provision_user {
    const char *name;               /* unique, and not root */
    const char *password_file;      /* NULL for a user who has only a certificate */
    struct permission *permissions; /* their ranges differ */
    uint32_t permission_count;
};

struct provision_file {
    enum provision_auth auth;
    struct provision_user *users;
    uint32_t user_count;
    struct prefix_quota *quotas; /* valid, with a limit; their patterns differ, and are followed by a NUL */
    uint32_t quota_count;
};

/* Fills *out, whose memory belongs to `arena`. If the text is invalid, returns false and appends the first problem and
   its position to `problem`. An unknown field is a problem, because ignoring a misspelled "users" would delete them. */
bool provision_file_parse(struct bytes text, struct arena *arena, struct provision_file *out, struct buffer *problem);

#endif
