#include "node/memory_budget.h"

#include <inttypes.h>
#include <sys/param.h>

#include "base/setting_names.h"
#include "os/limits.h"
#include "server/server_config.h"

/* With a memory limit below this, the process risks being OOM-killed under a typical load. */
#define LIMIT_BYTES_ADVISED (128u * 1024 * 1024)

#define KIB 1024u
#define MIB (1024u * KIB)

#define UNAPPLIED_SHARE 32u
#define INFLIGHT_SHARE 128u
#define CACHE_SHARE 64u
#define LOG_BUFFER_SHARE 256u
#define LOG_BUFFER_UNIT_BYTES (256u * KIB)

static void apply_witness_budgets(const struct config *config, struct server_config *server)
{
    struct member_config *member = &server->member;
    if (config_is_default(config, &config->server.member.segment_bytes)) member->segment_bytes = 4 * MIB;
    if (config_is_default(config, &config->server.member.cache_bytes_max)) member->cache_bytes_max = 256 * KIB;
    if (config_is_default(config, &config->server.member.log_tail_bytes)) member->log_tail_bytes = 0;
    member->inflight_bytes_max = member->unapplied_bytes_max = MIB;
    /* A witness needs few client connections, since it serves only health checks and rejects other requests. */
    if (config_is_default(config, &config->server.connections_max)) server->connections_max = 256;
    if (config_is_default(config, &config->server.connection_memory_max)) server->connection_memory_max = 4 * MIB;
    server->quota_bytes = server->memory_limit_bytes = 0;
}

void memory_budget_apply(const struct config *config, uint64_t limit_bytes, struct server_config *server,
                         struct logger *logger)
{
    if (member_config_self(&server->member)->witness) {
        apply_witness_budgets(config, server);
        return;
    }
    bool is_configured = server->memory_limit_bytes > 0 && server->memory_limit_bytes < limit_bytes;
    if (is_configured) limit_bytes = server->memory_limit_bytes;
    if (limit_bytes == OS_NO_LIMIT) return;
    server->memory_limit_bytes = limit_bytes;
    if (limit_bytes < LIMIT_BYTES_ADVISED) {
        logger_warn(logger, "the memory limit is low",
                    "limit_bytes=%" PRIu64 " advised_bytes=%" PRIu64
                    " remedy=\"%s%s; all keys and values are kept in memory\"",
                    limit_bytes, (uint64_t)LIMIT_BYTES_ADVISED,
                    is_configured ? "raise " : "give the machine or container more memory",
                    is_configured ? setting_name(NAME_OF_MEMORY_LIMIT, config->runs_as_etcd) : "");
    }

    struct member_config *member = &server->member;
    member->unapplied_bytes_max =
        MIN(member->unapplied_bytes_max, MAX(limit_bytes / UNAPPLIED_SHARE, 2 * server->value_bytes_max));
    member->inflight_bytes_max = MIN(member->inflight_bytes_max, MAX(limit_bytes / INFLIGHT_SHARE, MIB));
    uint64_t buffer_bytes = roundup(limit_bytes / LOG_BUFFER_SHARE, LOG_BUFFER_UNIT_BYTES);
    member->log_buffer_bytes = MIN(member->log_buffer_bytes, buffer_bytes);
    if (config_is_default(config, &config->server.member.cache_bytes_max))
        member->cache_bytes_max = MIN(member->cache_bytes_max, limit_bytes / CACHE_SHARE);
}
