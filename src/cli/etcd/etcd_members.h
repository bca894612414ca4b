/*
 * etcd_members.h - the initial members and the listen addresses that etcd's flags describe.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_MEMBERS_H
#define CORACLE_CLI_ETCD_ETCD_MEMBERS_H

#include "cli/etcd/etcd_given.h"
#include "node/join.h"

void etcd_cluster_read(struct etcd_given *given, struct configuration *members, struct join_listen *listen);
/* Returns true if the node has entered a cluster. It then reads the member list from its Raft state file instead of
   the flags. A check of the flags also counts etcd's data, which a move is about to convert. */
bool etcd_ignores_bootstrap_flags(const struct etcd_given *given);
/* Returns the flag that names the members. */
enum etcd_flag_number etcd_members_flag(const struct etcd_given *given);

#endif
