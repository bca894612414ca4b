/*
 * sim_caller.h - lets simulated clients call the etcd API with the production client (client/client.h).
 *
 * A sim_call is one unary call at a time, with protobuf structs for the request and the response. A sim_caller is a
 * client process in addition to those of sim_workload.h: a loop, a host, a connection, and an event for its next
 * action.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_CALLER_H
#define CORACLE_SIM_CLIENTS_SIM_CALLER_H

#include "client/client.h"
#include "client/methods.h"
#include "test/sim/clients/sim_go_client.h"
#include "test/sim/ports/sim_loop.h"
#include "test/sim/ports/sim_net.h"

/* `response` has the method's response type, and is valid until the callback returns. `response` is NULL if the call
   failed, or if the response can't be decoded (then the outcome is ERR_OK). The callback may start the next call. */
typedef void sim_call_done(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome);

/* All zeros before the first call. */
struct sim_call {
    struct sim_go_client *go; /* borrowed; if the owner sets it, calls use it instead of the production client */
    enum client_method method;
    struct buffer message;
    struct arena arena;
    sim_call_done *done;
    void *user;
};

/* Copies the request. No call may be in flight. */
void sim_call_send(struct sim_call *call, struct client *client, enum client_method method,
                   const ProtobufCMessage *request, time_ns timeout, sim_call_done *done, void *user);
/* No call may be in flight, unless its client has been freed. */
void sim_call_free(struct sim_call *call);

struct sim_caller {
    struct sim_world *world;
    unsigned process;
    struct sim_loop loop;
    struct net *net;
    struct client *client;
    struct sim_call call;
    struct random random;
    struct sim_event plan;
    void (*due)(struct sim_caller *caller); /* called at the scheduled time */
    /* If the owner sets it, it replaces the production client at the end of each loop iteration. Returns the deadline for
       the next call. */
    time_ns (*poll)(struct sim_caller *caller);
};

/* The struct must not move until it is freed. No other process may have the number `process`. */
void sim_caller_init(struct sim_caller *caller, struct sim_world *world, struct sim_net *network, unsigned process,
                     const struct client_endpoint *endpoints, uint32_t endpoint_count,
                     void (*due)(struct sim_caller *caller));
void sim_caller_free(struct sim_caller *caller);
void sim_caller_schedule(struct sim_caller *caller, time_ns in);

#endif
