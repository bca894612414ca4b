/*
 * context_state.h - the state of a node process. Only context.c and the context_*.c files include it.
 */
#ifndef CORACLE_NODE_CONTEXT_STATE_H
#define CORACLE_NODE_CONTEXT_STATE_H

#include "node/config.h"
#include "node/credentials.h"
#include "node/data_dir.h"
#include "node/lifecycle.h"
#include "os/disk.h"
#include "server/server.h"

struct context {
    const struct config *config;
    struct server_config server_config;
    struct lifecycle lifecycle;
    struct platform platform;

    struct logger *logger;
    struct os_loop *loop;
    struct os_disk bootstrap_disk; /* used by the core thread during startup */
    struct os_disk writer_disk;
    struct os_disk_queue *disk_queue;
    struct data_dir_marks marks; /* held while the disk queue exists */
    const char *path_in_memory;  /* one of the node's paths that is on tmpfs or ramfs, or NULL */
    struct os_net *net;
    struct net *member_net;
    const char *partition_file;                       /* a file that exists during a simulated network partition */
    struct os_signal *partition_signal, *heal_signal; /* NULL unless simulated partitions are enabled */
    bool is_partitioned;
    struct os_tls *client_tls; /* NULL if the port isn't encrypted */
    struct os_tls *member_tls;
    struct os_passwords *passwords;
    struct os_signer *signer; /* signs JWTs; NULL for simple auth tokens */
    struct node_credentials credentials;
    struct configuration pods; /* in join mode k8s, all pods that could become members */
    struct audit_sink *audit;  /* NULL if there is no audit log */
    struct server *server;

    struct pod *pod;              /* NULL unless the rules of pod.h apply */
    struct os_ticker *pod_ticker; /* NULL once the node has a log */
    bool continues;               /* the process must run another node after this one */
    char *recover_flag;           /* for member_config */

    bool stop_requested; /* SIGTERM or SIGINT was received */
    bool has_exited, was_removed, wants_fork;
    int exit_code;
};

static inline bool context_is_witness(const struct context *context)
{
    return member_config_self(&context->server_config.member)->witness;
}

#endif
