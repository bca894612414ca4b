/*
 * sim_rest.h - a simulated client of REST over HTTP/1.1. The client that ships speaks HTTP/2 (client/client.h), and this
 * one makes the simulator test the server's other protocol.
 *
 * There is one request at a time. The connection is kept for the next one. While it is certain that nothing was done,
 * the request goes to the next endpoint, until its timeout. If the connection breaks after the request was sent, the
 * outcome is unknown.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_REST_H
#define CORACLE_SIM_CLIENTS_SIM_REST_H

#include "client/endpoints.h"
#include "port/loop.h"

struct sim_rest_response {
    enum error error; /* ERR_NETWORK: nothing was done. ERR_TIMEOUT: the outcome is unknown */
    int status;       /* 0 if there is no answer */
    struct bytes body;
    const struct client_endpoint *endpoint; /* the one that was tried last */
};

/* The callback may send the next request. */
typedef void sim_rest_done(void *user, const struct sim_rest_response *response);

struct sim_rest {
    struct net *net;
    struct loop *loop;
    struct client_endpoints endpoints;
    struct buffer authorization; /* a header line; empty if there is no user */
    struct net_stream *stream;   /* NULL if there is no connection */
    bool connected;
    bool sent;
    struct buffer request, received;
    time_ns deadline;
    time_ns next_at;     /* when another connection is tried, unless this one is connected by then */
    sim_rest_done *done; /* NULL if no request is under way */
    void *user;
};

/* `net` and `loop` are borrowed. The endpoints are copied; `first` is the index of the first one to try. */
void sim_rest_init(struct sim_rest *rest, struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                   uint32_t endpoint_count, uint32_t first);
/* A request that is under way gets no answer. */
void sim_rest_free(struct sim_rest *rest);
/* Sets the user of all later requests. Both texts are copied. */
void sim_rest_set_user(struct sim_rest *rest, const char *name, const char *password);
/* All texts are copied. `path` is percent-encoded. */
void sim_rest_send(struct sim_rest *rest, const char *method, struct bytes path, struct bytes body, time_ns timeout,
                   sim_rest_done *done, void *user);
/* Must be called at the end of each turn of the loop. Returns the time of the next call at the latest. */
time_ns sim_rest_process(struct sim_rest *rest);

#endif
