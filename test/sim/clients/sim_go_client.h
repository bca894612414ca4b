/*
 * sim_go_client.h - a client that behaves as etcd's Go client does, on grpc-go's round-robin balancer.
 *
 * - It keeps a connection to each endpoint, and spreads its calls over those that have received the server's preface.
 * - After a GOAWAY, or if a connection that was ready breaks, it reconnects at once. Otherwise it waits for a second.
 * - It repeats a read after any UNAVAILABLE, and a write only if the text is "there is no connection available". It
 *   waits for 25 ms after each quorum of attempts. A stream isn't repeated: its owner opens another one.
 *
 * It doesn't log in, and sends no pings. Requests, handlers and outcomes are those of client/client.h.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_GO_CLIENT_H
#define CORACLE_SIM_CLIENTS_SIM_GO_CLIENT_H

#include "client/client.h"

struct sim_go_client;
struct sim_go_call; /* valid until its `closed` callback returns */

/* `net` and `loop` are borrowed. The endpoints are copied; `first` is the index of the one for the first call. */
struct sim_go_client *sim_go_client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                                        uint32_t endpoint_count, uint32_t first);
/* Calls in flight get no callback. Accepts NULL. */
void sim_go_client_free(struct sim_go_client *client);
/* Like client_process. */
time_ns sim_go_client_process(struct sim_go_client *client);
/* Returns true if the connection to this endpoint is ready for calls. A parked one isn't. */
bool sim_go_client_is_connected(const struct sim_go_client *client, uint32_t endpoint);

/* Opens a unary call or, if it has no timeout, a stream. Copies its first message. */
struct sim_go_call *sim_go_call_open(struct sim_go_client *client, const struct client_request *request,
                                     struct bytes message);
/* Sends another message on a stream. It is dropped if the stream still waits for a connection. */
void sim_go_call_send(struct sim_go_call *call, struct bytes message);

#endif
