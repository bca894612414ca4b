/*
 * server.h - one running node. The server carries out the replog's effects on the ports. The simulator runs the same
 * code.
 *
 *     server_config.h           settings, and the ports
 *     replog/running_member.h   this node's part in the cluster: its log, its snapshots, the connections to its peers
 *     clients.h                 connections of clients, and their requests (APIServer)
 *     client.h                  one connection, over HTTP/1.1 or HTTP/2
 *     awaited_requests.h            requests to the replog, until calls have their results
 *     scheduler.h               divides each turn of the loop fairly among clients
 *     snapshot_copies.h         copies of snapshots, for clients
 *
 * Everything runs on the core thread, except for the `run` functions of disk jobs. During a turn, callbacks step the
 * replog. At its end, the server steps the flush, carries out the effects, sends the answers that were collected, and
 * sets the timer.
 */
#ifndef CORACLE_SERVER_SERVER_H
#define CORACLE_SERVER_SERVER_H

#include "server/server_config.h"

struct server;

struct server_handler {
    /* The node has ended. The exit code is 0 after server_stop. Otherwise the reason was logged, and is in `text`. The
       server makes no more calls. Free it after this function has returned, not within it. */
    void (*ended)(void *user, int exit_code, const char *text);
    /* Called once, when the node begins to serve clients. May be NULL. */
    void (*ready)(void *user);
    /* Called at most once, before `ready`: the node runs, and needs other members that don't. May be NULL. */
    void (*waits)(void *user);
};

/* All arguments are borrowed for the server's lifetime. The config is copied, but its strings are not. */
struct server *server_new(const struct server_config *config, const struct server_ports *ports,
                          const struct server_handler *handler, void *user);

/* Recovers the node and starts listening. If this fails, nothing is left running, and `text` says what happened, where,
   and what to do. Errors: ERR_LOCKED, ERR_CORRUPT_FILE, ERR_BAD_VERSION, ERR_IO, ERR_NO_PERMISSION, ERR_ADDRESS_IN_USE, … */
enum error server_start(struct server *server, char text[static ERROR_TEXT_BYTES]);

/* Stops the node in order: hands over leadership, answers the requests under way, says goodbye to the other members,
   syncs, and calls `ended`. */
void server_stop(struct server *server);

/* Frees the server at any time, like a crash: nothing is synced. None of its disk jobs may be running. */
void server_free(struct server *server);

/* For reading only. */
const struct replog *server_replog(const struct server *server);
const struct kv *server_kv(const struct server *server);

#endif
