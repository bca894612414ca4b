/*
 * local_cluster.h - the files and node processes of a cluster on this host.
 *
 *      DIR/cluster.json           the members (join mode static)
 *      DIR/cluster.secret         the cluster secret, which admits new and wiped nodes
 *      DIR/certs/                 with --secure: certificates of the nodes and the root user (cert_files.h)
 *      DIR/<node>/config.json     the node's settings
 *      DIR/<node>/data/           its data; delete it to simulate a wiped disk
 *      DIR/<node>/server.log      its log messages
 *      DIR/<node>/pid             the PID of the running process
 *      DIR/<node>/cut             created by the node while it is partitioned (node/context_partitions.h)
 *
 * Commands use ./local-cluster without being told to, and others may be able to write to the current directory. So that
 * cluster is rejected unless its directory and cluster.json belong to the user, nobody else may change them, and all
 * client addresses are loopback. A directory that the user names, by flag or variable, is trusted like --endpoints.
 */
#ifndef CORACLE_CLI_RUN_LOCAL_CLUSTER_H
#define CORACLE_CLI_RUN_LOCAL_CLUSTER_H

#include <sys/types.h>

#include "node/join.h"

struct local_node {
    /* Owned. The path is absolute, because is_node_process recognizes the node's process by this path in its command
       line. */
    char *config_file;
    char *log_file;
    char *pid_file;
    char *cut_file;
    char *data;    /* the node's data directory */
    pid_t pid;     /* 0 if the node isn't running */
    bool is_child; /* started by this process */
    bool is_cut;   /* running, but partitioned from the others */
    bool rejoins;  /* this process has healed the node's partition */
};

struct local_cluster {
    char *directory; /* an absolute path */
    struct configuration members;
    struct local_node nodes[MEMBERS_MAX]; /* in the order of `members` */
    /* The TLS files with which commands connect. NULL if the cluster doesn't use TLS. */
    char *ca_file, *certificate, *key;
};

/* Returns true if the cluster uses mutual TLS on all ports, judging by the first member's first client URL. */
bool local_cluster_is_secure(const struct configuration *members);

/* Reads DIR/cluster.json. Pass the result of local_cluster_default_directory itself, not a copy, unless the user has
   named a directory. On failure, appends lines to `problems` and returns false; there is then nothing to close. */
bool local_cluster_read(const char *directory, struct local_cluster *out, struct buffer *problems);
/* Calls local_cluster_read and local_cluster_find_running. Returns false after printing the reason. */
bool local_cluster_open(const char *directory, struct local_cluster *out);
void local_cluster_close(struct local_cluster *cluster);

/* Creates the directories and files of a new cluster, including certificates if it is secure. Fails if a cluster exists
   there. On failure, prints the error and returns false. */
bool local_cluster_create(const char *directory, const struct configuration *members);

/* Rewrites cluster.json after the caller has changed the members' ports. The cluster must be stopped. On failure,
   prints the error and returns false. */
bool local_cluster_write_ports(const struct local_cluster *cluster);

/* Returns true if the ports of all stopped nodes are free. Otherwise prints the conflicts. */
bool local_cluster_ports_are_free(const struct local_cluster *cluster);

/* Prints the path and content of each file that local_cluster_create would write. On failure, prints the error and
   returns false. */
bool local_cluster_print(const char *directory, const struct configuration *members);

/* Updates `pid` and `is_cut` of each node. A node is running if its PID file names a process whose command line has the
   node's config file. */
void local_cluster_find_running(struct local_cluster *cluster);
/* Detects nodes that have exited, children of this process or not, and removes their PID files. */
void local_cluster_reap(struct local_cluster *cluster);
uint32_t local_cluster_running_count(const struct local_cluster *cluster);
/* Returns the number of nodes that are running and not partitioned. */
uint32_t local_cluster_connected_count(const struct local_cluster *cluster);

/* Starts node i in a new session (setsid), so that terminal signals don't reach it. With `bound`, the node gets SIGTERM
   when this process exits. On failure, prints the error and returns false. */
bool local_cluster_start_node(struct local_cluster *cluster, uint32_t i, bool bound);

/* Sends SIGKILL to node i, and waits for it to exit. On failure, prints the error and returns false. */
bool local_cluster_kill_node(struct local_cluster *cluster, uint32_t i);

/* Partitions running node i from the others, or heals the partition, and waits for the node to confirm. On failure,
   prints the error and returns false. */
bool local_cluster_set_cut(struct local_cluster *cluster, uint32_t i, bool cut);

/* Sends SIGTERM to all running nodes, and waits for them to exit. Returns false if SIGKILL was needed after `grace_ms`,
   or if a node couldn't be signaled, which it prints. */
bool local_cluster_stop(struct local_cluster *cluster, uint64_t grace_ms);

/* Returns CORACLE_CLUSTER_DIR, or else "local-cluster". */
const char *local_cluster_default_directory(void);
/* Returns true if CORACLE_CLUSTER_DIR is set, or if ./local-cluster/cluster.json exists. */
bool local_cluster_is_selected(void);

/* Appends the nodes' client addresses in the format of --endpoints, in the order of `members`. */
void local_cluster_append_endpoints(const struct local_cluster *cluster, bool with_witness, struct buffer *out);

/* Returns "DIR/FIRST/SECOND", owned by the caller. `second` may be NULL. */
char *local_cluster_path(const char *directory, const char *first, const char *second);

#endif
