/*
 * context.h - one node process: creates the real disk, network and event loop from the settings, and runs the server on
 * them.
 *
 * The components start in dependency order (lifecycle.h): resource limits, event loop and signals, disk, disk queue,
 * network, server. They stop in reverse order.
 *
 * SIGTERM and SIGINT shut the node down gracefully, which includes transferring leadership. A second one makes the
 * process exit immediately. SIGHUP shuts down a node that runs in a terminal; a service ignores it.
 */
#ifndef CORACLE_NODE_CONTEXT_H
#define CORACLE_NODE_CONTEXT_H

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

/* What follows a node in its process. A confined process can't execute a binary, so it restarts its node by itself. */
enum node_successor {
    NODE_SUCCESSOR_NONE,
    NODE_SUCCESSOR_PLAIN,
    NODE_SUCCESSOR_FORK, /* the node has accepted `coracle recover --run` */
};

/* Call it before context_start. With a `pod`, which is borrowed until context_destroy, the node follows the rules of
   pod.h. Otherwise `outlives_removal` makes the process stay up after its member is removed: the node stops, and the
   next one only reports the removal. `kind` is the context_successor of the previous node, if there was one. */
struct pod;
void context_set_process(struct context *context, struct pod *pod, bool outlives_removal, enum node_successor kind);
/* Returns which node the process must run after context_run. */
enum node_successor context_successor(const struct context *context);

/* Confines the process for good (os/confinement.h), unless the settings say otherwise, and logs the result. Call it
   once, before the first context_start and after context_set_process. */
void context_confine(struct context *context);

/* Recovers the data, and starts serving. Returns false if a component failed. In that case nothing is left running, and
   all failures are logged and added to `error`. */
bool context_start(struct context *context, struct lifecycle_error *error);

/* Serves until the node stops. Returns an enum node_exit. */
int context_run(struct context *context);

/* Stops the components that are still running, and frees the context. Returns false if one failed to stop. */
bool context_destroy(struct context *context, struct lifecycle_error *error);

/* Fills in the effective server configuration. Public for tests. */
void context_server_config(const struct config *config, const struct configuration *cluster,
                           const struct join_listen *listen, const char *version, struct server_config *out);

#endif
