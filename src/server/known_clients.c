#include "server/known_clients.h"

#include "http/grpc.h"

/* A request has the traits of all rows that it matches. docs/reference/etcd.md has this table for users. */
static const struct known_client {
    const char *header;
    const char *value_prefix;
    client_traits traits;
} known_clients[] = {
    /* Coracle's commands, archiver and mirror. */
    {"user-agent", "coracle/", CLIENT_RETRIES | CLIENT_TAKES_PROGRESS | CLIENT_IS_OWN},
    {GRPC_FAILOVER_HEADER, "", CLIENT_HAS_ALTERNATIVE},

    /* go.etcd.io/etcd/client/v3 3.7.3, and so etcdctl and Kubernetes 1.37.3. Its user agent is that of any Go program. */
    {"client-api-version", "", CLIENT_RETRIES | CLIENT_TAKES_PROGRESS | CLIENT_IS_GO},

    /* jetcd 0.8.5 sends "grpc-java-netty/1.70.0", and Node's etcd3 1.1.2 sends "grpc-node-js/1.14.7". Neither adds its
       own name, so these rows also match other programs that use the same gRPC libraries. */
    {"user-agent", "grpc-java-netty/", CLIENT_RETRIES | CLIENT_TAKES_PROGRESS},
    {"user-agent", "grpc-node-js/", CLIENT_RETRIES | CLIENT_TAKES_PROGRESS},

    /* Patroni 4.1.6 divides its time among the members, and demotes PostgreSQL early if one responds sooner. After its
       watch has ended, it lists serializably. If that were served, it would stay here until its next write. */
    {"user-agent", "Patroni/", CLIENT_RETRIES | CLIENT_EXPECTS_TIMEOUT},

    /* APISIX, with lua-resty-http 0.16.1; tested with an imitation of its code. It pauses between attempts by itself.
       It throws or reloads on a progress notification that it hasn't asked for. */
    {"user-agent", "lua-resty-http/", CLIENT_RETRIES},

    /* Python's etcd3gw, as used by tooz 9.2.0. Its watch ends silently at a chunk that isn't a complete message. */
    {"user-agent", "python-requests/", CLIENT_NEEDS_WHOLE_CHUNKS},

    /* Any client that requires a leader, over gRPC or the JSON gateway. */
    {"hasleader", "true", CLIENT_RETRIES},
    {"grpc-metadata-hasleader", "true", CLIENT_RETRIES},
};

client_traits known_client_traits(const struct http1_header *headers, size_t count)
{
    client_traits traits = 0;
    for (const struct http1_header *header = headers; header < headers + count; header++) {
        struct bytes name = header->name, value = header->value;
        /* This runs for every call. Unrolled, the rows become comparisons with constants. */
#pragma GCC unroll 32
        for (size_t i = 0; i < ARRAY_COUNT(known_clients); i++) {
            const struct known_client *row = &known_clients[i];
            if (!http1_equals(name, row->header)) continue;
            if (bytes_has_prefix(value, bytes_of_string(row->value_prefix))) traits |= row->traits;
        }
    }
    return traits;
}

void known_client_describe(client_traits traits, struct caller *caller)
{
    caller->waits_for_ready = !(traits & CLIENT_RETRIES);
    caller->takes_progress = traits & CLIENT_TAKES_PROGRESS;
    caller->needs_whole_chunks = traits & CLIENT_NEEDS_WHOLE_CHUNKS;
}
