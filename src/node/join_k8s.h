/*
 * join_k8s.h - join mode `k8s`: the members follow from files that the downward API puts into a directory:
 *
 *     labels    lines key="value", among them
 *                   raft-cluster/id="…"       names the cluster and its StatefulSet
 *                   raft-cluster/size="3"     number of members
 *                   raft-cluster/svcName="…"  the headless service
 *     k8s-ns    the namespace
 *
 * Member i, from 0 to size - 1, is the pod `<id>-<i>`, at `<id>-<i>.<svcName>`. All members use the same ports as this
 * node.
 */
#ifndef CORACLE_NODE_JOIN_K8S_H
#define CORACLE_NODE_JOIN_K8S_H

#include "replog/cluster/configuration.h"

/*
 * `labels` and `name_space` are the contents of the two files. The data is NULL if a file couldn't be read; this
 * function doesn't report that. Problems are the same as for join_static_parse.
 */
bool join_k8s_parse(struct bytes labels, struct bytes name_space, uint16_t rpc_port, uint16_t api_port,
                    struct configuration *out, struct buffer *problems);

/* Reads both files of a directory. `path` is the directory, or a file in it such as `labels`. */
bool join_k8s_read(const char *path, uint16_t rpc_port, uint16_t api_port, struct configuration *out,
                   struct buffer *problems);

/* Fills in the name and the addresses of the pod `name`, from those of pod 0. */
void join_k8s_describe_pod(const struct configured_member *first, const char *name, struct configured_member *out);
/* Lists the pods 0 to MEMBERS_MAX - 1, which are all that a StatefulSet can have as members at once. */
void join_k8s_list_pods(const struct configured_member *first, struct configuration *out);

#endif
