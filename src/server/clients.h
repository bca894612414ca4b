/*
 * clients.h - the connections of clients to api_port, and their requests under way. (APIServer's connections)
 *
 * Answers are collected until clients_flush, which does one write for each connection in a turn. A client that reads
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

struct clients;

/* `api` and `identities` are borrowed. */
struct clients *clients_new(const struct server_config *config, const struct server_ports *ports, struct api *api,
                            struct identities *identities, awaited_requests_handler submit, void *user);
void clients_free(struct clients *clients);

enum error clients_start(struct clients *clients);
/* Logs a line for each address, in etcd's form. */
void clients_log_addresses(const struct clients *clients);

/*
 * Begins the held requests that the node can serve now. Called when the API gets a replog, and when it has caught up.
 *
 * Until then, requests wait as long as they would wait for a leader, and are then rejected (api_check_state). Catching up
 * usually takes one round trip, and etcd's clients don't retry a write that was rejected. Without a replog, connections
 * that speak HTTP/2 aren't even greeted, as in etcd: their clients ask other members meanwhile, or wait.
 */
void clients_serve(struct clients *clients);

/* Passes on the results of awaited requests. The outcomes may be taken. If a call is gone, its result is dropped. */
void clients_answer(struct clients *clients, const struct kv_results *results);
void clients_flush(struct clients *clients);
/* Called at the end of a turn, before its effects are carried out. Continues the work that had to wait, as far as
   the budget allows. */
void clients_go_on(struct clients *clients);
/* Counts the replog's work as a part of the turn. */
void clients_worked(struct clients *clients, uint64_t work);
/* Called last in a turn. Returns true if the next turn should come at once, because some clients have more work than
   fits into one turn. */
bool clients_turn_end(struct clients *clients);

/* Refuses new connections. The others close after their next answer, or after a short idle time. Answers that don't end
   by themselves are ended. */
void clients_stop(struct clients *clients);
/* Returns true if no request is under way, and the system has taken all answers. */
bool clients_idle(const struct clients *clients);

void clients_tick(struct clients *clients, time_ns now);
time_ns clients_deadline(const struct clients *clients);
void clients_report(const struct clients *clients, struct api_host *host);

#endif
