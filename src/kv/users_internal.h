/*
 * users_internal.h - functions that users.c, permissions.c and users_format.c share. Other files don't use them.
 */
#ifndef CORACLE_KV_USERS_INTERNAL_H
#define CORACLE_KV_USERS_INTERNAL_H

#include "kv/users.h"

/* The item is moved. Its name must not be in the list yet. */
void users_insert_name(struct users_names *names, struct buffer *item);
void users_insert_user(struct users *users, struct user *user);
/* The permission's keys are copied. */
void users_insert_permission(struct role *role, const struct permission *permission);
struct buffer *users_copy_name(struct bytes name);
void users_free_user(struct user *user);
void users_free_role(struct role *role);

/* Returns true if a permission may have this range: there is a key, and the range isn't empty. */
bool users_is_range(struct bytes key, struct bytes range_end);

#endif
