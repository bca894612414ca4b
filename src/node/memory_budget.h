/*
 * memory_budget.h - divides the memory that the process may use (os/limits.h) among its largest users.
 *
 *     the store          at most a third. While a leader's snapshot is installed there are two stores: the old one
 *                        serves until the new one is complete. So two thirds are reserved.
 *     its history        a quarter, unless it is set. This is part of the store's third: the history gets the room
 *                        that the live keys leave.
 *     clients            at most an eighth, unless it is set
 *     all the rest       the log's cache, entries that aren't applied yet, the allocator
 *
 * A witness has neither a store nor clients. It gets small limits, whatever its machine has.
 */
#ifndef CORACLE_NODE_MEMORY_BUDGET_H
#define CORACLE_NODE_MEMORY_BUDGET_H

#include "node/config.h"
#include "server/server_config.h"

/* Lowers the limits in `server` that don't fit into `limit_bytes`. `server` was filled in from `config`. Logs a warning
   if it lowers a quota that was set, or if `limit_bytes` is too low for an ordinary load. */
void memory_budget_apply(const struct config *config, uint64_t limit_bytes, struct server_config *server,
                         struct logger *logger);

#endif
