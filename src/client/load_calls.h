/*
 * load_calls.h - cheap calls of the etcd interface for a load generator, which reports every failure.
 *
 * There is one connection, whose bytes the owner sends and receives. Nothing is sent again, there is no failover and no
 * timeout, and responses with keys are read in place, so that the generator takes little CPU from the servers that it
 * measures. All other users should use client.h.
 */
#ifndef CORACLE_CLIENT_LOAD_CALLS_H
#define CORACLE_CLIENT_LOAD_CALLS_H

#include "base/bytes.h"
#include "base/types.h"
#include "client/methods.h"

struct load_calls; /* one connection */

/* A caller, which has one call at a time. The struct is part of a struct of the owner's. All zero is a valid, new
   caller, also after its connection was freed. */
struct load_caller {
    void *call;                /* the current call, or the stream that renews the lease */
    enum client_method method; /* of that call */
    uint64_t lease;            /* the caller's lease; 0 before it was granted */
};

/* An answer, or only the status of an error. */
struct load_response {
    int status; /* gRPC's status; 0 if the call succeeded */
    /* The value of a get, with NULL data if there is no such key; or the value of a watch's event. A view until the
       callback returns */
    struct bytes value;
    uint64_t revision; /* for a put or update: the key's current revision */
    bool updated;      /* for an update: the key had the expected revision */
    bool created;      /* for a watch: a watcher was created, and this isn't an event */
};

/* Called in load_calls_feed and load_calls_out. The callback may begin the caller's next call. */
typedef void load_response_callback(void *user, struct load_caller *caller, const struct load_response *response);

/* Reads one response to the caller's method, and calls `answered` once, or once for each event of a watch. This is the
   part of load_calls_feed that test/fuzz/fuzz_kv_responses.c compares with protobuf-c. */
void load_caller_handle_response(struct load_caller *caller, struct bytes message, load_response_callback *on_response,
                                 void *user);

/* `secured` is as in http2_client_new. `token` identifies the user, and is borrowed. NULL means no user. */
struct load_calls *load_calls_new(const char *authority, bool secured, const char *token,
                                  load_response_callback *on_response, void *user);
/* Current calls get no answer. */
void load_calls_free(struct load_calls *calls);
/* Returns false if the connection must be closed. */
bool load_calls_feed(struct load_calls *calls, struct bytes bytes);
/* Returns true if no further call may begin, because the server is stopping. The connection is then closed soon. */
bool load_calls_is_draining(const struct load_calls *calls);
/* Appends the bytes to send. */
void load_calls_out(struct load_calls *calls, struct buffer *out);

void load_call_put(struct load_calls *calls, struct load_caller *caller, struct bytes key, struct bytes value);
void load_call_get(struct load_calls *calls, struct load_caller *caller, struct bytes key, bool serializable);
/* Updates a key as Kubernetes does: puts the value if the key has the expected revision (0 if the key must not exist),
   or else gets the key. */
void load_call_update(struct load_calls *calls, struct load_caller *caller, struct bytes key, struct bytes value,
                      uint64_t expected_revision);
/* Grants a lease on the first call. Later calls renew it, on a stream. */
void load_call_lease(struct load_calls *calls, struct load_caller *caller, uint64_t ttl_s);
/* Adds a watcher of a key to the caller's stream, from a revision on; 0 means now. Each created watcher and each event
   is an answer. */
void load_call_watch(struct load_calls *calls, struct load_caller *caller, struct bytes key, uint64_t from_revision);

#endif
