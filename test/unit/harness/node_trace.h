/* node_trace.h - the state of a node script (node_script.h), and the functions that write its trace. */
#ifndef CORACLE_TEST_NODE_TRACE_H
#define CORACLE_TEST_NODE_TRACE_H

#include "replog/host/member_internal.h"
#include "test/sim/ports/sim_disk.h"
#include "test/sim/ports/sim_loop.h"
#include "test/sim/ports/sim_net.h"

#define NODE_HOSTS "abcdxy"
#define NODE_HOST_COUNT (sizeof NODE_HOSTS - 1)
#define NODE_CONNECTIONS_MAX 1024u
#define NODE_INCARNATIONS_MAX 64u
#define NODE_FORKS_MAX 8u

struct script_node {
    char host[2];
    struct sim_loop loop;
    struct sim_disk disk;
    struct sim_disk_queue queue;
    struct net *net;
    struct logger logger;
    struct member_config config;
    struct member *member;                /* NULL while the node is down */
    char data[16];                        /* its state machine: the letters of the applied writes */
    char saved_data[16], loaded_data[16]; /* of the snapshots that are being written and read */

    enum handshake_state states[NODE_CONNECTIONS_MAX]; /* by connection, as last traced */
    char other_ends[NODE_CONNECTIONS_MAX];             /* by connection, the host */
};

struct node_trace {
    struct buffer text;
    bool is_quiet;
    char shown[256];                   /* the command `show`; "" shows everything */
    char between[2 * NODE_HOST_COUNT]; /* "" for all hosts */

    uint8_t exporters[NODE_CONNECTIONS_MAX][NET_EXPORTER_BYTES]; /* both ends of a connection have the same */
    unsigned numbers[NODE_CONNECTIONS_MAX];                      /* given when a connection is first shown */
    unsigned connection_count, last_number;
    struct {
        uint64_t number;
        char name[8];
    } incarnations[NODE_INCARNATIONS_MAX];
    unsigned incarnation_count;
    uint16_t fork_ids[NODE_FORKS_MAX]; /* in the order in which they were first shown */
};

/* Does nothing unless the stream belongs to this node. */
void node_trace_write(struct node_trace *trace, struct script_node *node, const struct net_stream *stream,
                      struct bytes frames);
/* Call it after each event of the node. */
void node_trace_states(struct node_trace *trace, struct script_node *node);
void node_trace_log(struct node_trace *trace, const struct script_node *node, enum logger_level level,
                    const char *event, const char *fields);
void node_trace_status(struct node_trace *trace, const struct script_node *node);

#endif
