/*
 * ---- member names (--id, etcd's --name) ----
 *
 * Names end up in logs, terminals, URLs, file names and suggested shell commands, so validate every name where it
 * enters the process. A data directory written by release 0.4 may still contain an invalid name, so output is escaped
 * as well.
 */
#ifndef CORACLE_BASE_NODE_ID_H
#define CORACLE_BASE_NODE_ID_H

#include "base/bytes.h"

/* Returns true if `name` has 1 to NODE_ID_BYTES_MAX bytes, all of them ASCII letters, digits, '-', '_' or '.', and
   starts with a letter or a digit. The empty name of a member that hasn't started yet is not valid. */
bool node_id_is_valid(struct bytes name);

#endif
