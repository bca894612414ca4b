/*
 * exposure.h - what a node demands of other hosts: the rules that keep `coracle serve` closed on a network.
 *
 * A node is *closed* unless the operator has set trusted_network, or it runs as `coracle etcd`, whose flags have etcd's
 * meaning. On loopback, a closed node behaves like any other. Beyond it, there are three rules:
 *
 *      rule                                                       enforced
 *      The client port has TLS.                                   here, before the start
 *      A remote client has a certificate, or logs in.             for each request (server/remote_clients.c)
 *      No node is admitted by its address alone.                  in each handshake (replog/join/admission.h)
 *
 * The second rule can't be checked at the start, because whether authentication is on is replicated state. The third
 * one stops only a node that would need its address to get into a cluster. Members know each other's keys, so a cluster
 * without a secret goes on serving.
 *
 * A witness has no keys and serves no clients, so only the third rule applies to it.
 */
#ifndef CORACLE_NODE_EXPOSURE_H
#define CORACLE_NODE_EXPOSURE_H

#include "node/join.h"
#include "node/tls_config.h"

/* Adds a problem for each rule that the node would break, with both ways out. `cluster` is from join_resolve. Reads the
   node's Raft state, and changes no file. */
void exposure_check(const struct config *config, const struct configuration *cluster, const struct join_listen *listen,
                    struct buffer *problems);

/* Sets the fields with which the server enforces the rules. `server` must have its members and listen addresses. */
void exposure_apply(const struct config *config, struct server_config *server);

/* Fills in is_exposed and is_unguarded of both ports, for the status and `coracle doctor`. */
void exposure_report(const struct config *config, const struct server_config *server,
                     struct api_encryption ports[static API_PORT_COUNT]);

/* Logs the gaps that a valid configuration still has: those of etcd's flags, and of a migration to peer certificates. */
void exposure_log_gaps(const struct config *config, const struct server_config *server, struct logger *logger);

#endif
