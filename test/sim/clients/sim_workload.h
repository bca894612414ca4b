/*
 * sim_workload.h - simulated clients that put, get and delete through all nodes, and record a history.
 *
 * Each client is a process on its own host, and uses REST or the etcd API (sim_kv_client.h). Clients of the etcd API
 * also send conditional puts, which compare the key's last known mod revision. All clients share a small, moving window
 * of keys, so that they conflict while each key's history stays short. Sometimes an old key is reused. Every value is
 * unique: it contains its number, and padding that is derived from the number.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_WORKLOAD_H
#define CORACLE_SIM_CLIENTS_SIM_WORKLOAD_H

#include "test/sim/clients/sim_kv_client.h"
#include "test/sim/ports/sim_loop.h"
#include "test/sim/ports/sim_net.h"

#define SIM_CLIENTS_MAX (SIM_CLIENTS_END - SIM_NODES_MAX)

struct sim_workload_options {
    unsigned client_count;
    uint32_t rate; /* operations a second of all clients together, if they can keep up; 0: no operations */
    unsigned put_weight, get_weight, delete_weight;
    uint32_t window_keys; /* number of keys in use at a time */
    uint32_t operations_per_key;
    uint32_t value_bytes_max;
    unsigned large_per_mille; /* share of values of up to value_bytes_large */
    uint32_t value_bytes_large;
    time_ns timeout;                /* of an operation */
    unsigned etcd_per_mille;        /* share of clients that use the etcd interface */
    unsigned conditional_per_mille; /* share of these clients' puts */
    /* These have one bit for each client, and hold until the reading phase. */
    uint32_t go_clients;       /* behave as etcd's Go client does; not with root_password */
    uint32_t pinned_clients;   /* know only one endpoint: the one with their number, modulo the number of endpoints */
    uint32_t staying_clients;  /* never move to another node unless they have to */
    uint32_t neighbor_clients; /* share one address */
    const char *root_password; /* all clients log in as root with it; NULL if there are no users */
};

enum sim_workload_phase { SIM_WORKLOAD_IDLE, SIM_WORKLOAD_RUNNING, SIM_WORKLOAD_READING, SIM_WORKLOAD_WRITING };

struct sim_workload;

struct sim_client {
    struct sim_workload *workload;
    unsigned number;
    struct sim_loop loop;
    struct net *net;
    struct sim_kv_client *kv_client;
    enum sim_client_kind kind;
    struct sim_event next; /* starts the next operation */
    time_ns due;           /* when the next operation should start, however long the last one takes */
    struct random random;
    bool busy;
    uint32_t operation; /* its number in the history */
    uint32_t key;
    unsigned node; /* the node through which the client writes, in the writing phase */
};

struct sim_workload {
    struct sim_world *world;
    struct sim_workload_options options;
    struct client_endpoint endpoints[SIM_NODES_MAX];
    uint32_t endpoint_count;
    struct sim_client clients[SIM_CLIENTS_MAX];
    struct sim_history history;
    store_revision revision_before_fork; /* the highest that a client saw in the previous history, or 0 */
    enum sim_workload_phase phase;
    uint64_t operations;
    uint32_t key_count; /* the keys 0 to key_count - 1 were used */
    uint64_t last_value;
    store_revision *last_writes; /* by key: the last mod revision that any client saw */
    uint32_t last_write_capacity;
    uint32_t read_next, read_left;           /* in the reading phase */
    uint32_t write_through, written_through; /* in the writing phase: bit masks of nodes */
    uint64_t puts_done, gets_done, deletes_done, unknown, rejected, cancelled, conditions_failed;
    bool violated;
    char text[512];
};

void sim_workload_init(struct sim_workload *workload, struct sim_world *world, struct sim_net *network,
                       const struct sim_workload_options *options, const struct client_endpoint *endpoints,
                       uint32_t endpoint_count);
void sim_workload_free(struct sim_workload *workload);

void sim_workload_run(struct sim_workload *workload);
/* The client abandons its current request, and closes its connection in the middle of it. */
void sim_workload_cancel(struct sim_workload *workload, unsigned client);
/* Makes the running clients abandon their requests, and use only these endpoints, which are copied. */
void sim_workload_set_endpoints(struct sim_workload *workload, const struct client_endpoint *endpoints,
                                uint32_t endpoint_count);
/* Starts no new operations. Operations that are in flight can finish. */
void sim_workload_quiet(struct sim_workload *workload);
bool sim_workload_is_quiet(const struct sim_workload *workload);
/* Replaces the history by that of a fork, which is moved. The clients must be quiet. From now on, it is a violation if
   a response has a revision that isn't above all that the clients have seen so far. */
void sim_workload_follow_fork(struct sim_workload *workload, struct sim_history *history);
/* Reads every key that was used. Repeats failed reads until each key was read. */
void sim_workload_read_all(struct sim_workload *workload);
bool sim_workload_has_read_all(const struct sim_workload *workload);
/* Writes through each of these nodes (one bit each). Repeats failed writes until each node acknowledged one. */
void sim_workload_write_through(struct sim_workload *workload, uint32_t nodes);
bool sim_workload_has_written_through(const struct sim_workload *workload);

/* Appends a key as the clients write it. */
void sim_workload_write_key(struct buffer *out, uint32_t key);
/* Appends a value as the clients write it: its number, then `padding` more bytes. */
void sim_workload_write_value(struct buffer *out, uint64_t number, size_t padding);
/* Reads the number of a key or a value. Returns false if the clients can't have written it. */
bool sim_workload_read_key(struct bytes key, uint32_t *number);
bool sim_workload_read_value(struct bytes value, uint64_t *number);

#endif
