/*
 * local_cluster.h - a cluster on this machine: its files, and the processes of its nodes.
 *
 *     DIR/cluster.json           the members (join mode static)
 *     DIR/cluster.secret         the cluster secret, which admits new and wiped nodes
 *     DIR/certs/                 if it is secure: certificates of the nodes, and of the user root (cert_files.h)
 *     DIR/<node>/config.json     the node's settings
 *     DIR/<node>/data/           its data; delete it to simulate a wiped disk
 *     DIR/<node>/server.log      its log messages
 *     DIR/<node>/pid             the id of the running process
 *     DIR/<node>/cut             the node has made it if it is cut off from the others (node/context.h)
 */
#ifndef CORACLE_CLI_RUN_LOCAL_CLUSTER_H
#define CORACLE_CLI_RUN_LOCAL_CLUSTER_H

#include <sys/types.h>

#include "node/join.h"

struct local_node {
    char *config_file; /* owned; absolute, since it also identifies the node's process */
    char *log_file;
    char *pid_file;
    char *cut_file;
    char *data;    /* the node's data directory */
    pid_t pid;     /* 0 if the node isn't running */
    bool is_child; /* local_cluster_start_node started it, in this process */
    bool is_cut;   /* it runs, and is cut off from the others */
    bool rejoins;  /* this process has ended its cut */
};

struct local_cluster {
    char *directory; /* absolute */
    struct configuration members;
    struct local_node nodes[MEMBERS_MAX]; /* in the order of `members` */
    /* The files that this machine's user needs to connect. NULL if the cluster isn't secure. */
    char *ca_file, *certificate, *key;
};

/* Returns true if both ports of all nodes are encrypted and need certificates. This follows from the first member's
   first client URL. */
bool local_cluster_is_secure(const struct configuration *members);

/* Reads DIR/cluster.json and the pid files. Returns false after printing the reason. */
bool local_cluster_open(const char *directory, struct local_cluster *out);
void local_cluster_close(struct local_cluster *cluster);

/* Makes the directories and files of a new cluster, and certificates if it is to be secure. Returns false after
   printing the reason. An existing cluster isn't changed. */
bool local_cluster_create(const char *directory, const struct configuration *members);

/* Writes the ports of the cluster's members, which the caller has changed, to its files. The cluster must not run.
   Returns false after printing the reason. */
bool local_cluster_write_ports(const struct local_cluster *cluster);

/* Returns true if the ports of the nodes that don't run are free. Otherwise prints which node has no port, and what to
   do. */
bool local_cluster_ports_are_free(const struct local_cluster *cluster);

/* Prints the path and content of each file that local_cluster_create would make. Returns false after printing the
   reason. */
bool local_cluster_print(const char *directory, const struct configuration *members);

/* Finds the nodes that run now. A node runs if the process in its pid file is a node with its configuration. */
void local_cluster_find_running(struct local_cluster *cluster);
/* Notices the nodes that have ended since, whether they are children of this process or not, and removes their pid
   files. */
void local_cluster_reap(struct local_cluster *cluster);
uint32_t local_cluster_running_count(const struct local_cluster *cluster);
/* Returns the number of nodes that run and aren't cut off. */
uint32_t local_cluster_connected_count(const struct local_cluster *cluster);

/* Starts node i in a session of its own, so that a terminal's signals don't reach it. With `bound`, the node is stopped
   (SIGTERM) when this process ends. Returns false after printing the reason. */
bool local_cluster_start_node(struct local_cluster *cluster, uint32_t i, bool bound);

/* Sends SIGKILL to node i, and waits until it has ended. Returns false after printing the reason. */
bool local_cluster_kill_node(struct local_cluster *cluster, uint32_t i);

/* Cuts running node i off from the others, or joins it again, and waits until it has done so. Returns false after
   printing the reason. */
bool local_cluster_set_cut(struct local_cluster *cluster, uint32_t i, bool cut);

/* Sends SIGTERM to all running nodes and waits. Sends SIGKILL after `grace_ms`, and then returns false. Also returns
   false after printing which node belongs to another user and still runs. */
bool local_cluster_stop(struct local_cluster *cluster, uint64_t grace_ms);

/* Returns CORACLE_CLUSTER_DIR, or else "local-cluster". */
const char *local_cluster_default_directory(void);

/* Returns "DIR/FIRST/SECOND", owned by the caller. `second` may be NULL. */
char *local_cluster_path(const char *directory, const char *first, const char *second);

#endif
