/*
 * connections.h - the server side of all client connections: accepts them, runs their requests, and enforces limits.
 *
 * Output. Responses are buffered until connections_flush, which writes once per connection and loop iteration, or
 * earlier if GATHERED_BYTES_MAX have accumulated. Watch events get only SENDS_PER_ITERATION_MAX writes. Further
 * connections wait in line, and newer events wait for that line, so that they share a message and a write.
 *
 * Timeouts. Reading from a client pauses while it is slow to read its responses. A request gets status 408 if its headers
 * arrive too slowly, or its body stops arriving. An idle connection is closed. A connection is reset if its send queue makes no progress.
 *
 * Guests. A new connection is a *guest*. It becomes *established* with its first request that has valid credentials, or that
 * needs none because authentication is off. Health checks don't count. Established connections get 15/16 of the slots
 * (connections_max), and further ones stay guests. Guests are served too, so probes and `doctor` reach a full node. But they
 * give way first. If no slot is free, a new connection evicts an old guest of the host that has the most. If that guest has
 * valid credentials, it takes the slot of an established connection that has long been silent instead.
 *
 * Memory. Nothing is reserved for a connection. If clients use too much memory (api/client_memory.h), connections are
 * closed until they don't (connection_memory.c). Large requests wait at the client (connection_uploads.c).
 */
#ifndef CORACLE_SERVER_CONNECTIONS_H
#define CORACLE_SERVER_CONNECTIONS_H

#include "server/authenticator.h"
#include "server/awaited_requests.h"
#include "server/server_config.h"

/* During shutdown, an idle HTTP/1.1 connection stays open this long, because closing it immediately would lose a
   request that is already in transit. The response to such a request has "Connection: close". HTTP/2 needs no such
   delay, because it has GOAWAY. */
#define CLIENTS_STOP_IDLE_TIME (1 * TIME_NS_PER_S)
/* During shutdown, the server checks this often whether the send queues are empty. It must poll, because the network
   layer has no event for an empty queue. */
#define CLIENTS_STOP_INTERVAL (10 * TIME_NS_PER_MS)

struct connections;

/* The pointer arguments are borrowed. */
struct connections *connections_new(const struct server_config *config, const struct server_ports *ports,
                                    struct api *api, struct authenticator *authenticator,
                                    awaited_requests_handler submit, void *user);
void connections_free(struct connections *clients);

enum error connections_start(struct connections *clients);
/* Logs a line for each client address that the node listens on, with the same text as etcd. */
void connections_log_addresses(const struct connections *clients);

/*
 * Passes the deferred requests that the node can now serve to the scheduler, so that the work budget and the backstop
 * apply to them. Called when the API gets its replog, when the node has caught up, and when it has loaded a snapshot
 * from the leader.
 *
 * Until then, requests are deferred for as long as they would wait for a leader, and are then rejected
 * (api_check_state). Deferring is better than rejecting at once, because catching up usually takes one round trip, and
 * etcd's clients don't retry a rejected write. While there is no replog, HTTP/2 connections don't even get the server
 * preface, as in etcd, so their clients try other members or wait.
 */
void connections_serve(struct connections *clients);

/* See awaited_requests_complete_password. */
void connections_deliver_password_result(struct connections *clients, const struct password_result *result);
/* Delivers the results of awaited requests, and may take ownership of their outcomes. Results of canceled calls are
   dropped. */
void connections_deliver_results(struct connections *clients, const struct kv_results *results);
/* Runs etcd_watch_pump, and returns its result. */
bool connections_pump_events(struct connections *clients);
void connections_flush(struct connections *clients);
/* Resumes postponed work as far as the budget allows. Call it at the end of a loop iteration, before executing the
   replog's effects. */
void connections_resume_postponed(struct connections *clients);
/* Charges the replog's work (base/work.h) to the budget of this loop iteration. */
void connections_charge_work(struct connections *clients, uint64_t work);
/* Returns the work for connections in this loop iteration so far. */
uint64_t connections_iteration_work(const struct connections *clients);
/* Call it last in a loop iteration. Returns true if work is left, so that the next iteration must start immediately. */
bool connections_iteration_end(struct connections *clients);

/* Starts shutdown: closes the listeners and aborts unbounded streams. Connections close after their next response, or
   after a short idle time. */
void connections_stop(struct connections *clients);
/* Aborts all open connections. New ones are still accepted. */
void connections_drop_all(struct connections *clients);
/* Returns true if all connections are closed and freed. */
bool connections_idle(const struct connections *clients);

void connections_tick(struct connections *clients, time_ns now);
time_ns connections_deadline(const struct connections *clients);
void connections_report(const struct connections *clients, struct api_host *host);
/* Aborts unless each connection is in a legal state. For tests, which call it between loop iterations. */
void connections_check_invariants(const struct connections *clients);

#endif
