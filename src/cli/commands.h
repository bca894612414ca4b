/*
 * commands.h - the program's commands. Each is a row of the table in main.c and a function in a file of its own.
 */
#ifndef CORACLE_CLI_COMMANDS_H
#define CORACLE_CLI_COMMANDS_H

/* `arguments` begins after the command's name. All return the exit code. */
int serve_command(int argument_count, char **arguments);
int etcd_command(int argument_count, char **arguments);
int etcdctl_command(int argument_count, char **arguments);
int cluster_command(int argument_count, char **arguments);
int cert_command(int argument_count, char **arguments);
int bench_command(int argument_count, char **arguments);
int archive_command(int argument_count, char **arguments);
int restore_command(int argument_count, char **arguments);
int etcdutl_command(int argument_count, char **arguments);
/* `coracle restore` with etcd's flags. */
int etcd_restore_command(int argument_count, char **arguments);
int debug_command(int argument_count, char **arguments);
int completion_command(int argument_count, char **arguments);
int connection_command(int argument_count, char **arguments);

#endif
