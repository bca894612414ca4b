/*
 * etcd_settings.h - the settings that etcd's flags stand for.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_SETTINGS_H
#define CORACLE_CLI_ETCD_ETCD_SETTINGS_H

#include "cli/etcd/etcd_given.h"
#include "node/config.h"
#include "node/join.h"

struct serve_arguments {
    char *items[ETCD_FLAG_COUNT + 4];
    int count;
};

void etcd_build_serve_arguments(struct etcd_given *given, const struct join_listen *listen,
                                struct serve_arguments *out);
/* Makes the startup log list the settings under the etcd names that the operator used. */
void etcd_list_given(const struct etcd_given *given, struct config *config);
/* Appends the etcd flag, variable or config file key that was forwarded to this flag of `coracle serve`, if any. */
void etcd_append_forwarded_origin(const void *given, const char *serve_flag, struct buffer *out);

#endif
