/*
 * commands.h - the entry points of the commands. main.c has the table that maps names to them.
 *
 * The directories run/, keys/, config/, cluster/, users/, backup/ and bench/ follow the groups of `coracle help`; etcd/ has the
 * replacements for etcd, etcdctl and etcdutl. Files are named after their commands.
 */
#ifndef CORACLE_CLI_COMMANDS_H
#define CORACLE_CLI_COMMANDS_H

#include "node/config.h"
#include "node/join.h"

/* `arguments` begins after the command's name. All return the exit code. */
int serve_command(int argument_count, char **arguments);
int etcd_command(int argument_count, char **arguments);
int etcdctl_command(int argument_count, char **arguments);
int cluster_command(int argument_count, char **arguments);
int cert_command(int argument_count, char **arguments);
int bench_command(int argument_count, char **arguments);
int archive_command(int argument_count, char **arguments);
int restore_command(int argument_count, char **arguments);
int recover_command(int argument_count, char **arguments);
int k8s_command(int argument_count, char **arguments);
int k8s_prepare_command(int argument_count, char **arguments);
int k8s_restore_command(int argument_count, char **arguments);
int etcdutl_command(int argument_count, char **arguments);
/* `etcdutl snapshot restore`: a restore with etcd's flags. */
int etcd_restore_command(int argument_count, char **arguments);
int debug_command(int argument_count, char **arguments);
int connection_command(int argument_count, char **arguments);

/* Runs `coracle COMMAND …`, where COMMAND is a client command (call.h) such as "put", or a group of them such as
   "lease". Returns the exit code. */
int call_command(const char *command, int argument_count, char **arguments);
/* Returns the one-line summary of a client command or command group, which must exist. */
const char *call_summary(const char *command);

/* Runs a node until a signal stops it or it fails. Shared by `serve` and `etcd`. Returns the exit code. */
int serve_run(const struct config *config, const struct configuration *cluster, const struct join_listen *listen,
              bool outlives_removal);

/* Restores a node, for `coracle restore` and `etcdutl snapshot restore`. Prints the result, and returns the exit code. */
struct restore_request;
int restore_node(const struct restore_request *request);

#endif
