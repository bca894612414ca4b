/*
 * context.h - one node from its configuration: makes the ports, and drives the replog on them. (Context, NewContext,
 * Start, Destroy)
 *
 * The parts start in the order of their dependencies (lifecycle.h): limits, event loop, signals, disk, disk queue,
 * network, server; and stop in reverse.
 *
 * SIGTERM, SIGINT and SIGHUP stop the node in order, which hands leadership over. A second SIGTERM or SIGINT ends the
 * process at once.
 */
#ifndef CORACLE_NODE_CONTEXT_H
#define CORACLE_NODE_CONTEXT_H

#include <signal.h>

#include "node/config.h"
#include "node/join.h"
#include "node/lifecycle.h"
#include "server/server_config.h"

/* The exit codes of the process. */
enum node_exit { NODE_EXIT_OK = 0, NODE_EXIT_FAILED = 1, NODE_EXIT_CONFIG = 2 };

struct context;

/* `config` must be valid, and is borrowed until context_destroy. `cluster` must be valid, and is copied. `version` is
   static. */
struct context *context_new(const struct config *config, const struct configuration *cluster,
                            const struct join_listen *listen, const char *version);

/* Recovers the data and starts to serve. Returns false if a part failed: then nothing is left running, and the log and
   `error` say everything that went wrong. */
bool context_start(struct context *context, struct lifecycle_error *error);

/* Serves until the node ends; returns the exit code of enum node_exit. */
int context_run(struct context *context);

/* Stops what is still running, and frees the context. Returns false if a part failed to stop. */
bool context_destroy(struct context *context, struct lifecycle_error *error);

/* Fills in the effective server configuration, for tests. */
void context_server_config(const struct config *config, const struct configuration *cluster,
                           const struct join_listen *listen, const char *version, struct server_config *out);

/*
 * context.h - how `coracle cluster cut` cuts a node off from the other members, without the rights of root.
 *
 * Only a node that has the variable PARTITION_FILE_VARIABLE listens to the two signals. The variable names a file. The node
 * makes the file when it is cut off, and removes it when it is joined again, so that the sender can wait for that.
 * A process ignores both signals by default. So they can't end a node that isn't listening yet, and can be repeated.
 */

#define PARTITION_FILE_VARIABLE "CORACLE_CUT_FILE"
#define PARTITION_SIGNAL SIGURG
#define PARTITION_HEAL_SIGNAL SIGWINCH

#endif
