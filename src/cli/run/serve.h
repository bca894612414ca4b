/*
 * serve.h - runs one node, for each command that can do so.
 */
#ifndef CORACLE_CLI_RUN_SERVE_H
#define CORACLE_CLI_RUN_SERVE_H

#include "node/config.h"
#include "node/join.h"

/* Runs the node until a signal stops it, or until it can't continue. Returns the process's exit code. */
int serve_run(const struct config *config, const struct configuration *cluster, const struct join_listen *listen);

#endif
