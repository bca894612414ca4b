#include "server/server_config.h"

#include "api/etcd/kv_codec.h"
#include "api/etcd/watch_service.h"
#include "http/http2.h"
#include "kv/kv.h"
#include "server/authenticator.h"

/* The default for the quota, the history and clients: so high that real memory is the limit (kv/memory_policy.h,
   api/client_memory.h). */
#define UNLIMITED_BYTES (1024ull * 1024 * 1024 * 1024)

void server_config_defaults(struct server_config *config)
{
    *config = (struct server_config){
        .listen = member_urls_of("127.0.0.1", 7777),
        .api_timeout = 7000 * TIME_NS_PER_MS,
        .value_bytes_max = API_VALUE_BYTES_MAX_DEFAULT,
        .txn_ops_max = ETCD_TXN_OPS_MAX_DEFAULT,
        .streams_max = HTTP2_STREAMS_MAX_DEFAULT,
        .quota_bytes = UNLIMITED_BYTES,
        .content_scrub = CONTENT_SCRUB_LIMITS_DEFAULT,
        .snapshot_step_bytes = SNAPSHOT_CHUNK_PAYLOAD_BYTES_TARGET,
        .connections_max = 1000000,
        .connection_memory_max = UNLIMITED_BYTES,
        .idle_timeout = 600 * TIME_NS_PER_S,
        .watch_progress_interval = ETCD_WATCH_PROGRESS_INTERVAL_DEFAULT,
        .slow_call = 300 * TIME_NS_PER_MS, /* these three as in etcd */
        .keepalive_interval = 7200 * TIME_NS_PER_S,
        .keepalive_timeout = 20 * TIME_NS_PER_S,
        .token_ttl = AUTH_TOKEN_TTL_DEFAULT,
    };
    member_config_defaults(&config->member);
    config->member.apply_work_max = KV_APPLY_VISITS_MAX;
    config->member.memory_budget = UNLIMITED_BYTES;
}

bool server_config_is_shared(const struct member_urls *urls, const struct member_url *url)
{
    for (uint32_t i = 0; i < urls->count && !url->https; i++) {
        const struct member_url *other = &urls->items[i];
        if (other->https && other->port == url->port && strcmp(other->host, url->host) == 0) return true;
    }
    return false;
}

bool server_config_shares_address(const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (server_config_is_shared(urls, &urls->items[i])) return true;
    }
    return false;
}
