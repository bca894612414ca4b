/*
 * join.h - finds the first members, and the addresses that this node listens on. The modes: join.h, join_k8s.h.
 */
#ifndef CORACLE_NODE_JOIN_H
#define CORACLE_NODE_JOIN_H

#include "node/config.h"
#include "replog/cluster/configuration.h"

/*
 * Finds the members by the configured mode. Without a cluster_config_path, this node is alone. Ports that have their
 * defaults are taken from the entry of this node. Fills `listen_host` (ADDRESS_BYTES_MAX + 1 bytes): loopback, unless
 * the cluster names this node by another address. `config` went through config_load. Invalid settings are skipped;
 * everything else is still checked. Adds to `problems` and to the config's warnings. Returns false if it added a
 * problem.
 */
bool join_resolve(struct config *config, struct configuration *out, char *listen_host, struct buffer *problems);

/* Adds a problem if this machine doesn't have the address of listen_host now. Only for --check: a node that starts must
   not give up for good because DNS is down. Looking up a name may take a while. */
void join_check_listen_host(const struct config *config, struct buffer *problems);

/* The addresses on which a node accepts connections. */
struct join_listen {
    struct member_urls peers, clients;
    struct member_urls metrics; /* for health and metrics only */
};
/* Reads the addresses of listen_metrics_urls. Returns false if it added a problem. */
bool join_parse_metrics_urls(const struct config *config, struct member_urls *out, struct buffer *problems);
/* Returns the addresses with one host for both ports. */
struct join_listen join_listen_on(const struct config *config, const char *listen_host);

/* Returns true for localhost, 127.0.0.0/8, ::1 or the path of a Unix socket. */
bool join_host_is_loopback(const char *host);

/*
 * join.h - join mode `static`, also called `cluster-file`: the members come from a JSON file,
 *
 *     [{"node_id": "node-1", "rpc_url": "localhost:6666", "api_url": "localhost:7777"}, …]
 *
 * The file gives the members for the first start of the cluster. Parsing is separate from reading, so that it can be
 * tested with text alone.
 */

/* Adds one line, "cluster_config_path: …", for each problem. Returns false if there is one; *out then has what could be
   read, with empty texts for the rest. `name` is the file's name for these lines. `text` may be anything. */
bool join_static_parse(struct bytes text, const char *name, struct configuration *out, struct buffer *problems);

/* Reads the file at `path` and parses it. */
bool join_static_read(const char *path, struct configuration *out, struct buffer *problems);

#endif
