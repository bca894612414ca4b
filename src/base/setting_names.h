/*
 * setting_names.h - the names by which a node's messages refer to its settings.
 *
 * `coracle etcd` rejects the flags of `coracle serve` that etcd doesn't have. Such a setting has another flag there, or
 * only its environment variable. A message that tells the operator to change one must therefore take its name from
 * here, or describe it in words. test/e2e/test_hints.py checks that.
 */
#ifndef CORACLE_BASE_SETTING_NAMES_H
#define CORACLE_BASE_SETTING_NAMES_H

#include <stdbool.h>

enum named_setting {
    NAME_OF_NO_SETTING, /* "" */
    NAME_OF_AUDIT_LOG,
    NAME_OF_AUDIT_READS,
    NAME_OF_CLUSTER_SECRET,
    NAME_OF_CONNECTION_MEMORY,
    NAME_OF_HISTORY,
    NAME_OF_MAX_CONNECTIONS,
    NAME_OF_MEMORY_LIMIT,
    NAME_OF_PEER_TLS_OPTIONAL,
    NAME_OF_QUOTA,
};

/* Returns the flag or variable, a static string. `as_etcd` says whether the node runs as `coracle etcd`. */
const char *setting_name(enum named_setting setting, bool as_etcd);

#endif
