/*
 * join_k8s.h - join mode `k8s`: derives the members from the files that Kubernetes writes to a directory.
 *
 *      labels    key="value" lines, including
 *                    raft-cluster/id="…"       the name of the cluster and its StatefulSet
 *                    raft-cluster/size="3"     the number of initial members
 *                    raft-cluster/svcName="…"  the headless service
 *      k8s-ns    the namespace
 *      size      optional: the StatefulSet's size, which may change while the pod runs. It replaces the label
 *                raft-cluster/size, and makes the pod follow the rules of pod.h
 *      pod-uid   the pod's UID; required with `size`
 *      had-data  optional: exists if a pod of this StatefulSet has ever been ready
 *      consent   optional: the pod's annotation with which an operator gives up lost data (pod.h)
 *
 * Member i, from 0 to size - 1, is the pod `<id>-<i>`, at `<id>-<i>.<svcName>`. All members use the same ports as this
 * node.
 */
#ifndef CORACLE_NODE_JOIN_K8S_H
#define CORACLE_NODE_JOIN_K8S_H

#include "replog/configuration/configuration.h"

/*
 * `labels` and `name_space` are the contents of these files. If a file couldn't be read, its data pointer is NULL,
 * and the caller reports that. Other problems are reported as by join_static_parse. `size` is 0 to use the label.
 */
bool join_k8s_parse(struct bytes labels, struct bytes name_space, uint32_t size, uint16_t rpc_port, uint16_t api_port,
                    struct configuration *out, struct buffer *problems);

/* Parses the content of the file `size`. Returns 0 unless it is a number from 1 to VOTERS_MAX. */
uint32_t join_k8s_parse_size(struct bytes text);

/* Reads and parses the files. `path` is their directory, or a file in it such as `labels`. With the file `size`,
   out->joins is set. */
bool join_k8s_read(const char *path, uint16_t rpc_port, uint16_t api_port, struct configuration *out,
                   struct buffer *problems);

/* In these functions, `path` is as for join_k8s_read. */
bool join_k8s_has_size(const char *path);
/* Returns 0 if the file `size` is missing or invalid. */
uint32_t join_k8s_read_size(const char *path);
/* Writes "" if the file `pod-uid` is missing or too long. */
#define JOIN_K8S_UID_BYTES 128u
void join_k8s_read_uid(const char *path, char out[static JOIN_K8S_UID_BYTES]);
bool join_k8s_had_data(const char *path);
/* Returns true if the file `consent` has this code. */
bool join_k8s_has_consent(const char *path, const char *code);
/* Reads the pod's namespace. Writes "" if the file is missing or invalid. */
void join_k8s_read_namespace(const char *path, char *out, size_t size);

/* Fills in the name and URLs of the pod `name`, derived from those of pod 0. */
void join_k8s_describe_pod(const struct configured_member *first, const char *name, struct configured_member *out);
/* Lists the pods 0 to MEMBERS_MAX - 1: all pods of the StatefulSet that could become members. */
void join_k8s_list_pods(const struct configured_member *first, struct configuration *out);

#endif
