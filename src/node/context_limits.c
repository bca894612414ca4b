/*
 * context_limits.c - fits the node into the process's limits of memory and open files.
 */
#include "node/context_limits.h"

#include <inttypes.h>

#include "base/mem.h"
#include "base/setting_names.h"
#include "node/memory_budget.h"
#include "os/heap.h"
#include "os/limits.h"
#include "os/net/tls.h"
#include "os/net/tls_handshakes.h"
#include "os/overflow.h"

/* A warning is logged if the open files limit allows fewer connections than this, unless max_connections is set. */
#define CONNECTIONS_ADVISED_COUNT 10000u

/* About what a gRPC connection with TLS takes, so a crowd that fits can also queue. A queued handshake takes an eighth
   of this, mostly in the kernel. */
#define LIMIT_BYTES_PER_HANDSHAKE (48u * 1024)

/* The overflow leaves disk space for this many segments of the log. */
#define OVERFLOW_SPARED_SEGMENTS 4u

static enum error apply_open_files_limit(struct context *context, char text[static ERROR_TEXT_BYTES])
{
    struct server_config *server = &context->server_config;
    bool chosen = !config_is_default(context->config, &context->config->server.connections_max);
    /* Connections must hit max_connections before the process hits its open files limit, because only at
       max_connections can the server close idle connections to accept new ones. So reserve descriptors for the node's
       other files: to be safe, twice as many as they need. */
    uint64_t limit = os_raise_open_files_limit(), reserve = 2 * OTHER_FILES_COUNT;
    if (limit < OTHER_FILES_COUNT) {
        return error_format(text, ERR_CONFIG, "the open files limit must be at least %u, but is %u; %s",
                            OTHER_FILES_COUNT, (unsigned)limit, OS_OPEN_FILES_REMEDY);
    }
    if (limit >= server->connections_max + reserve) return ERR_OK;
    uint64_t capacity = limit > 2 * reserve ? limit - reserve : limit / 4;
    uint64_t wanted = chosen ? server->connections_max : CONNECTIONS_ADVISED_COUNT;
    server->connections_max = (uint32_t)capacity;
    if (capacity < wanted) {
        logger_warn(context->logger, "the open files limit is low",
                    "limit=%" PRIu64 " wanted=%" PRIu64 " connections=%" PRIu64 " remedy=\"%s; or lower %s\"", limit,
                    (wanted + reserve), capacity, OS_OPEN_FILES_REMEDY,
                    setting_name(NAME_OF_MAX_CONNECTIONS, context->config->runs_as_etcd));
    }
    return ERR_OK;
}

bool context_has_low_limit(const struct context *context)
{
    uint64_t limit_bytes = context->server_config.memory_limit_bytes;
    return limit_bytes > 0 && limit_bytes < HEAP_TUNING_LIMIT_BYTES_MIN;
}

enum error context_start_limits(void *user, char text[static ERROR_TEXT_BYTES])
{
    struct context *context = user;
    if (context_is_witness(context)) os_keep_heap_small();
    os_overflow_enable(&(struct os_overflow_config){
        .directory = context->config->snapshot_directory,
        .limit_bytes = context->server_config.memory_limit_bytes,
        .disk_reserve_bytes = OVERFLOW_SPARED_SEGMENTS * context->server_config.member.segment_bytes,
        .logger = context->logger,
    });
    memory_budget_apply(context->config, os_memory_limit(), &context->server_config, context->logger);
    if (context_has_low_limit(context)) os_disable_huge_pages();
    return apply_open_files_limit(context, text);
}

/* A limit of 0 is none. */
void context_limit_handshakes(struct context *context, uint64_t limit_bytes)
{
    size_t count_max = limit_bytes > 0 ? limit_bytes / LIMIT_BYTES_PER_HANDSHAKE : SIZE_MAX;
    os_tls_security(context->member_tls)->handshakes_max = count_max;
    if (context->client_tls != NULL) os_tls_security(context->client_tls)->handshakes_max = count_max;
}

struct memory_measurement context_measure_memory(void *user)
{
    struct os_overflow_status status = os_overflow_status();
    if (status.limit_bytes > 0) context_limit_handshakes(user, status.limit_bytes);
    return (struct memory_measurement){status.limit_bytes, status.overflow_bytes};
}

/* Handshakes have limits of their own, and closing connections doesn't end them. If they counted, anybody could get the
   users' connections closed with a flood of them. */
uint64_t context_allocated_bytes(void *user)
{
    (void)user;
    uint64_t used_bytes = mem_used_bytes();
    return used_bytes - min_u64(handshakes_memory_bytes(), used_bytes);
}

void context_release_memory(void *user)
{
    (void)user;
    os_release_free_memory();
}
