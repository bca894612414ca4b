/*
 * generator_calls.h - a minimal etcd API client for the load generator.
 *
 * It has one connection, whose I/O the owner performs. There are no retries, failover or timeouts, so every failure is
 * reported. Responses are parsed in place, so that the generator takes little CPU away from the servers that it
 * measures. All other code should use client.h.
 */
#ifndef CORACLE_CLIENT_GENERATOR_CALLS_H
#define CORACLE_CLIENT_GENERATOR_CALLS_H

#include "base/bytes.h"
#include "client/methods.h"

struct generator_calls; /* one connection */

/* One simulated client, with at most one RPC in flight. The load generator embeds it in its own struct. A zeroed struct
   is a valid new caller. To reuse it after its connection is freed, zero it again. */
struct generator_caller {
    void *call;                /* the current call, or the stream that renews the lease */
    enum client_method method; /* the method of `call` */
    uint64_t lease;            /* the caller's lease; 0 before it was granted */
};

/* A response. After an error, only `status` is set. */
struct generator_response {
    int status; /* gRPC's status; 0 if the call succeeded */
    /* The value from a get (NULL data if the key doesn't exist) or from a watch event. Valid until the callback
       returns. */
    struct bytes value;
    uint64_t revision; /* for a put or update: the key's current revision */
    bool updated;      /* for an update: the key had the expected revision */
    bool created;      /* for a watch: a watcher was created, and this isn't an event */
};

/* Called in generator_calls_feed and generator_calls_out. The callback may begin the caller's next call. */
typedef void generator_response_callback(void *user, struct generator_caller *caller,
                                         const struct generator_response *response);

/* Parses one response, and calls `on_response` once, or once per watch event. Exported so that
   test/fuzz/fuzz_kv_responses.c can compare this parser with protobuf-c. */
void generator_caller_handle_response(struct generator_caller *caller, struct bytes message,
                                      generator_response_callback *on_response, void *user);

/* `secured` is true if the connection uses TLS. `token` is a borrowed auth token, or NULL. */
struct generator_calls *generator_calls_new(const char *authority, bool secured, const char *token,
                                            generator_response_callback *on_response, void *user);
/* Frees the connection. RPCs in flight get no callback. */
void generator_calls_free(struct generator_calls *calls);
/* Returns false if the connection must be closed. */
bool generator_calls_feed(struct generator_calls *calls, struct bytes bytes);
/* Returns true if no further call may begin, because the server is stopping. The connection is then closed soon. */
bool generator_calls_is_draining(const struct generator_calls *calls);
/* Appends the bytes to send. */
void generator_calls_out(struct generator_calls *calls, struct buffer *out);

void generator_call_put(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                        struct bytes value);
void generator_call_get(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                        bool serializable);
/* Updates a key as Kubernetes does: puts the value if the key has the expected revision (0 if the key must not exist),
   or else gets the key. */
void generator_call_update(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                           struct bytes value, uint64_t expected_revision);
/* Grants a lease if the caller has none yet. Otherwise renews the caller's lease on a keep-alive stream. */
void generator_call_lease(struct generator_calls *calls, struct generator_caller *caller, uint64_t ttl_s);
/* Adds a watcher for `key` to the caller's stream, starting at `from_revision` (0 means now). The callback runs for the
   watcher's creation and for each event. */
void generator_call_watch(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                          uint64_t from_revision);

#endif
