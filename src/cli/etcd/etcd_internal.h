/*
 * etcd_internal.h - what etcd.c does for `etcdutl snapshot restore` (etcd_restore.c).
 */
#ifndef CORACLE_CLI_ETCD_ETCD_INTERNAL_H
#define CORACLE_CLI_ETCD_ETCD_INTERNAL_H

#include "cli/etcd/etcd_given.h"

#define BUMP_NOT_GIVEN UINT64_MAX

/* The arguments of `etcdutl snapshot restore` that etcd itself doesn't have. */
struct etcdutl_restore {
    const char *file, *root_password_file;
    uint64_t bump; /* 0 keeps the revisions. Unlike in etcd, that isn't the default, since it would reuse them */
    bool skips_hash_check, without_users;
};

/* Runs the node or, if `backup` isn't NULL, only restores its data directory. With given->only_checks, makes the same
   checks as for a start, except those of the data directory. */
int etcd_run_or_restore(struct etcd_given *given, const struct etcdutl_restore *backup);

#endif
