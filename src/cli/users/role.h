/*
 * role.h - formats a role's permissions, for `role get` and `user get --detail`.
 */
#ifndef CORACLE_CLI_USERS_ROLE_H
#define CORACLE_CLI_USERS_ROLE_H

#include "client/methods.h"

/* Indexed by the values of etcd's protobuf enum. */
#define PERMISSION_TYPE_COUNT 3u
extern const char *const permission_types[PERMISSION_TYPE_COUNT];

/* Appends a line for each permission, with `indent` before it. */
void permission_text(const char *role, const Etcdserverpb__AuthRoleGetResponse *response, const char *indent,
                     struct buffer *out);
/* Appends the permissions in etcdctl's format: the readable ranges, then the writable ones. */
void permission_text_of_etcdctl(const char *role, const Etcdserverpb__AuthRoleGetResponse *response,
                                struct buffer *out);

#endif
