/*
 * server.h - one running node: connects the replog, the key-value store and the clients to the ports. The simulator
 * runs the same code.
 *
 *     server_config.h          settings and ports
 *     replog/host/member.h  this node's cluster member: WAL, snapshots and peer connections
 *     connections.h            client connections and their requests
 *     authenticator.h          authentication
 *     awaited_requests.h       requests in flight to the replog, and their authorization
 *     scheduler.h              fair division of each loop iteration among clients
 *     snapshot_download.h      snapshot downloads
 *
 * Everything runs on the core thread, except the `run` functions of disk jobs. During a loop iteration, callbacks step
 * the replog. At its end, the server flushes the replog, executes its effects, sends the buffered responses and sets
 * the timer.
 */
#ifndef CORACLE_SERVER_SERVER_H
#define CORACLE_SERVER_SERVER_H

#include "replog/host/member.h"
#include "server/server_config.h"

struct server;

struct server_handler {
    /* Called when the node has stopped; no further callbacks follow. `exit_code` is 0 after server_stop. After a
       failure, `text` has the cause, which was also logged. Free the server only after this callback has returned. */
    void (*ended)(void *user, int exit_code, const char *text);
    /* Called once, when the node begins to serve clients. May be NULL. */
    void (*ready)(void *user);
    /* Called at most once, before `ready`, if the node is stuck waiting for other members. May be NULL. */
    void (*waits)(void *user);
};

/* All arguments are borrowed for the server's lifetime. The config is copied, but its strings are not. */
struct server *server_new(const struct server_config *config, const struct server_ports *ports,
                          const struct server_handler *handler, void *user);

/* Loads the node's state from disk, and starts listening. If this fails, nothing is left running, and `text` says what
   happened, where, and what to do. Errors: ERR_LOCKED, ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO, ERR_NO_PERMISSION,
   ERR_ADDRESS_IN_USE, … */
enum error server_start(struct server *server, char text[static ERROR_TEXT_BYTES]);

/* Starts a graceful shutdown: transfers leadership, finishes the requests in flight, notifies the peers, syncs the
   disk, and finally calls `ended`. */
void server_stop(struct server *server);

/* Returns true if the node stops by itself, because its member was removed. */
bool server_was_removed(const struct server *server);
/* Likewise, because it must be started again with member_config.fork_requested. */
bool server_wants_fork(const struct server *server);

/* Frees the server at any time, like a crash: nothing is synced. None of its disk jobs may be running. */
void server_free(struct server *server);

/* Read-only access to the node's state. */
const struct replog *server_replog(const struct server *server);
const struct kv *server_kv(const struct server *server);
void server_get_obstacle(const struct server *server, struct obstacle *out);
/* Aborts unless the node is in a legal state. For tests, which call it between loop iterations. */
void server_check_invariants(const struct server *server);

#endif
