/*
 * clients.h - the connections of clients to api_port, and their requests under way. (APIServer's connections)
 *
 * Answers are collected until connections_flush, which does one write for each connection in a turn. A client that reads
 * slowly is paused. A request that arrives too slowly is answered with 408. An idle connection is closed. A connection
 * is reset if the client's system takes none of the bytes that wait for it.
 *
 * The memory of a connection is counted whenever it may have grown by much, and at each flush. Each connection is
 * limited by its protocol (client_http1.c, client_http2.c), and by CLIENT_QUEUE_BYTES_MAX; a single larger answer is
 * allowed. All connections together may have config.connection_memory_max. If a turn makes many answers, they are flushed before its
 * end, so that they don't pile up (GATHERED_BYTES_MAX).
 *
 * There are at most connections_max connections. If there are too many, or if they use too much memory, one is reset,
 * and others must not suffer from a greedy client. So each connection has an owner: the user whose credentials it has
 * shown, or its machine if authentication is off. It is a guest, without an owner, until the headers of its first
 * request with valid credentials have arrived. Health checks don't count:
 *
 *     number   A new connection ends the guest whose last request, or arrival, is longest ago. Owners may have all but a
 *              sixteenth of the connections. Above that, the owner with the most loses one, preferably an idle one. If
 *              the new connection is of this owner, and all others are busy, the new one is reset.
 *     memory   If guests use more than a sixteenth, the largest guest is reset. Otherwise it is the largest connection
 *              of the owner who uses the most.
 */
#ifndef CORACLE_SERVER_CLIENTS_H
#define CORACLE_SERVER_CLIENTS_H

#include "server/awaited_requests.h"
#include "server/identities.h"
#include "server/server_config.h"

/* After the stop, an idle connection with HTTP/1.1 may still send a request for this time. The answer says that it is
   the last one. If the connection were closed at once, a request that is already on its way would get no answer. HTTP/2
   has a message for this purpose. */
#define CLIENTS_STOP_IDLE_TIME (1 * TIME_NS_PER_S)
/* After the stop, how often the server checks whether a client's last bytes were sent. No event tells this. */
#define CLIENTS_STOP_INTERVAL (10 * TIME_NS_PER_MS)

struct connections;

/* `api` and `identities` are borrowed. */
struct connections *connections_new(const struct server_config *config, const struct server_ports *ports,
                                    struct api *api, struct authenticator *authenticator,
                                    awaited_requests_handler submit, void *user);
void connections_free(struct connections *clients);

enum error connections_start(struct connections *clients);
/* Logs a line for each address, in etcd's form. */
void connections_log_addresses(const struct connections *clients);

/*
 * Begins the held requests that the node can serve now. Called when the API gets a replog, and when it has caught up.
 *
 * Until then, requests wait as long as they would wait for a leader, and are then rejected (api_check_state). Catching up
 * usually takes one round trip, and etcd's clients don't retry a write that was rejected. Without a replog, connections
 * that speak HTTP/2 aren't even greeted, as in etcd: their clients ask other members meanwhile, or wait.
 */
void connections_serve(struct connections *clients);

/* Passes on the results of awaited requests. The outcomes may be taken. If a call is gone, its result is dropped. */
void connections_deliver_results(struct connections *clients, const struct kv_results *results);
void connections_flush(struct connections *clients);
/* Called at the end of a turn, before its effects are carried out. Continues the work that had to wait, as far as
   the budget allows. */
void connections_resume_postponed(struct connections *clients);
/* Counts the replog's work as a part of the turn. */
void connections_charge_work(struct connections *clients, uint64_t work);
/* Called last in a turn. Returns true if the next turn should come at once, because some clients have more work than
   fits into one turn. */
bool connections_iteration_end(struct connections *clients);

/* Refuses new connections. The others close after their next answer, or after a short idle time. Answers that don't end
   by themselves are ended. */
void connections_stop(struct connections *clients);
/* Returns true if no request is under way, and the system has taken all answers. */
bool connections_idle(const struct connections *clients);

void connections_tick(struct connections *clients, time_ns now);
time_ns connections_deadline(const struct connections *clients);
void connections_report(const struct connections *clients, struct api_host *host);

#endif
