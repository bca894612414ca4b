/*
 * remote_options.h - the connection settings of a client command. remote.h fills them in, and connects with them.
 */
#ifndef CORACLE_CLI_REMOTE_OPTIONS_H
#define CORACLE_CLI_REMOTE_OPTIONS_H

#include "cli/credentials.h"

struct client_context;

/* Paths are NULL if they weren't given. */
struct remote_tls {
    const char *ca_file; /* CA certificates for verifying the nodes */
    const char *certificate, *key;
    bool skips_verification;
    bool allows_weak_keys; /* for etcdctl, which must reach whatever `coracle etcd` serves (os_tls_settings) */
};

/* Where the endpoints come from. */
enum remote_origin {
    REMOTE_FROM_ARGUMENT,
    REMOTE_FROM_VARIABLE,
    REMOTE_FROM_CONTEXT,
    REMOTE_FROM_UNUSABLE_CONTEXT, /* there are no endpoints; remote_endpoints prints why */
    REMOTE_FROM_LOCAL_CLUSTER,
    REMOTE_FROM_UNUSABLE_CLUSTER, /* there are no endpoints; remote_endpoints prints why */
    REMOTE_FROM_DEFAULT,
};

/* The flags of every command that talks to nodes. */
struct remote_options {
    struct remote_tls tls;
    bool secured; /* use TLS even if neither `endpoints` nor `tls` requires it */
    const char *endpoints;
    enum remote_origin origin;
    const char *context_flag;             /* the value of --context, or NULL */
    const struct client_context *context; /* the context in use, or NULL; it lasts as long as the command */
    const char *stateful_set;             /* if not NULL, only its pods are used (client_expect_stateful_set) */
    struct credentials_options credentials;
    uint64_t timeout_ms;
    bool json;
    /* For commands that use the etcd v3 API. */
    const char *write_out; /* NULL, or a value of etcdctl's -w */
    bool own_json;         /* --json prints the command's own JSON format, instead of etcd's as with -w json */
};

/* Returns true if connections use TLS: an endpoint begins with https://, or a TLS flag is set and no endpoint begins
   with http:// or unix://. */
bool remote_is_secured(const struct remote_options *options);

#endif
