/*
 * join.h - determines a node's initial list of members and its listen addresses from the settings: from a cluster file
 * (below), from Kubernetes (join_k8s.h), or from --join.
 */
#ifndef CORACLE_NODE_JOIN_H
#define CORACLE_NODE_JOIN_H

#include "node/config.h"
#include "replog/configuration/configuration.h"

/*
 * Determines the members according to the join mode. Without cluster_config_path or join, this node is the only member.
 * Ports left at their defaults are taken from this node's entry. Fills in `listen_host` (ADDRESS_BYTES_MAX + 1 bytes),
 * which is loopback unless this node's entry has another address.
 *
 * `config` must have been loaded by config_load. Invalid settings are skipped, and everything else is still checked.
 * Adds to `problems` and to the config's warnings. Returns false if it added a problem.
 */
bool join_resolve(struct config *config, struct configuration *out, char *listen_host, struct buffer *problems);

/* Adds a problem if listen_host isn't currently an address of this host. May block on DNS. Call it only for --check,
   not at a normal startup, where a temporary DNS outage must not be treated as a configuration error. */
void join_check_listen_host(const struct config *config, struct buffer *problems);

/* The addresses on which a node accepts connections. */
struct join_listen {
    struct member_urls peers, clients;
    struct member_urls metrics; /* additional listeners that serve only health checks and metrics */
};
/* Makes both 0.0.0.0 and :: stand for all addresses of this host, with IPv6 or without, as they do in Go programs. A
   wildcard stays as it is if another URL has its port at an IPv6 address, since both couldn't be bound. May block on
   DNS. */
void join_widen_wildcards(struct join_listen *listen);

/* Returns the addresses to listen on: `listen_host` with the client port and with the peer port, plus
   listen_metrics_urls. */
struct join_listen join_listen_on(const struct config *config, const char *listen_host);

/* Returns true for localhost, 127.0.0.0/8, ::1 or the path of a Unix socket. */
bool join_host_is_loopback(const char *host);

/*
 * In join mode `static`, also called `cluster-file`, the initial members come from a JSON file:
 *
 *      [{"node_id": "node-1", "rpc_url": "localhost:6666", "api_url": "localhost:7777"}, …]
 */

/* Parses the content of a cluster file, which may be untrusted. If it has errors, appends one line
   ("cluster_config_path: …") to `problems` for each, and returns false. *out then still holds the valid parts, with
   empty strings for the rest. `name` is the file name to show in those lines. */
bool join_static_parse(struct bytes text, const char *name, struct configuration *out, struct buffer *problems);

/* Reads the file at `path` and parses it. */
bool join_static_read(const char *path, struct configuration *out, struct buffer *problems);

#endif
