/*
 * node_data.h - the salvage (salvage.h) on the real disk, for the files that a node's settings name.
 */
#ifndef CORACLE_BACKUP_SALVAGE_NODE_DATA_H
#define CORACLE_BACKUP_SALVAGE_NODE_DATA_H

#include "backup/salvage/salvage.h"
#include "node/config.h"

/* Like salvage_read. */
enum error node_data_read(const struct config *config, snapshot_chunk_consumer *consume, void *user,
                          const struct observer *observer, struct salvage_report *report,
                          char text[static ERROR_TEXT_BYTES]);

/* Like salvage_log_end, but returns ERR_LOCKED if the node is running. */
enum error node_data_log_end(const struct config *config, struct log_end *out, struct configuration *members,
                             char text[static ERROR_TEXT_BYTES]);

#endif
