/*
 * recover_node.h - `coracle recover --run` on a surviving node: hands a request to the node through its data directory
 * (replog/recovery/recover_mailbox.h), and confirms it until the node has decided. The node does all checks itself, so
 * this needs no password, and little memory.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_NODE_H
#define CORACLE_CLI_BACKUP_RECOVER_NODE_H

#include "node/config.h"

#define RECOVER_PACKAGE_SETTINGS "/etc/coracle/coracle.json"
#define RECOVER_PACKAGE_DATA "/var/lib/coracle"

/* Loads the settings of a node from one flag, such as "config-file" or "data-dir", and appends their errors to `problems`. The
   caller frees `config`, also after a failure. */
bool recover_load_settings(const char *flag, struct bytes value, struct config *config, struct buffer *problems);

/* The arguments are the values of the flags, or NULL. Returns the exit code. */
int recover_node_run(const char *state_file, const char *data_dir, const char *config_file, const char *gone,
                     bool json);

/* Returns true if an environment variable tells recover_node_run where the node's files are. */
bool recover_environment_names_node(void);

#endif
