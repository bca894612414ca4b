/*
 * lone_store.h - `coracle serve --init`, and the rule that a lone node needs it.
 *
 * To a node, a volume that isn't mounted looks like its first start. A member of a cluster learns the truth from its
 * peers. A *lone* node, whose settings name no other node, can't. If it created a store by itself, it would serve no
 * keys, with authentication off. So its store is created on purpose, as with PostgreSQL's initdb.
 *
 * --single-node and `coracle cluster` are exempt, because they are for experiments. So is `coracle etcd`, whose installers
 * give no such signal, and a pod, which has its own rule (node/pod.h).
 */
#ifndef CORACLE_CLI_RUN_LONE_STORE_H
#define CORACLE_CLI_RUN_LONE_STORE_H

#include "node/config.h"
#include "replog/configuration/configuration.h"

/* Adds a problem if the node is lone and has no store. The problem says how to create, restore or join.
   Returns false if it has added one. */
bool lone_store_check(const struct config *config, const struct configuration *cluster, struct buffer *problems);

/* Creates the store of a cluster of one, unless the node has any files or they would be in memory,
   and prints the result. It opens no port.
   `config` must be valid, and `cluster` is from join_resolve. Returns an enum node_exit. */
int lone_store_create(const struct config *config, const struct configuration *cluster);

#endif
