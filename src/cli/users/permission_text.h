/*
 * permission_text.h - what a role permits, as text.
 */
#ifndef CORACLE_CLI_USERS_PERMISSION_TEXT_H
#define CORACLE_CLI_USERS_PERMISSION_TEXT_H

#include "client/methods.h"

/* In the order of etcd's numbers. */
#define PERMISSION_TYPE_COUNT 3u
extern const char *const permission_types[PERMISSION_TYPE_COUNT];

/* Appends a line for each permission, with `indent` before it. */
void permission_text(const char *role, const Etcdserverpb__AuthRoleGetResponse *response, const char *indent,
                     struct buffer *out);
/* Appends the same as etcdctl prints it: what the role may read, and then what it may write. */
void permission_text_of_etcdctl(const char *role, const Etcdserverpb__AuthRoleGetResponse *response,
                                struct buffer *out);

#endif
