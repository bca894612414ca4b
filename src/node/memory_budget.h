/*
 * memory_budget.h - how the process's memory limit (os/limits.h) is divided:
 *
 *      the store          three quarters, with its history (kv/memory_policy.h)
 *      clients            what the store leaves of that (api/client_memory.h)
 *      unapplied entries  at most a thirty-second
 *      entries in flight  at most 1/128 for each follower
 *      the log cache      at most a sixty-fourth, unless configured
 *      the rest           compacted versions that a snapshot retains, and allocator overhead
 *
 * The log's budgets are set at startup. If the limit falls later, or if they are exceeded, the excess overflows to the disk
 * (os/overflow.h).
 *
 * A witness has neither a store nor clients. It always gets small limits, regardless of the available memory.
 */
#ifndef CORACLE_NODE_MEMORY_BUDGET_H
#define CORACLE_NODE_MEMORY_BUDGET_H

#include "node/config.h"

struct logger;
struct server_config;

/* Sets server->memory_limit_bytes to the system's `limit_bytes`, unless a lower one is configured, and lowers the
   budgets in `server`, which was filled in from `config`, to fit. Logs a warning if the limit is too low for a typical
   load. */
void memory_budget_apply(const struct config *config, uint64_t limit_bytes, struct server_config *server,
                         struct logger *logger);

#endif
