/*
 * client.h - the cluster client: gRPC calls to the etcd API and plain REST requests, both over HTTP/2. It uses only the
 * network and loop ports, so the CLI and the simulator share it.
 *
 * The client keeps one connection to one of its endpoints, and multiplexes all calls on it, including streams.
 * client_process sends the calls and messages of a loop iteration in one write. Callbacks run from client_process or
 * from network events, never from another function of this header.
 *
 * The retry policy:
 *
 *     which     Requests that certainly weren't executed: no server read them, or the error is retryable
 *               (base/error.h). `idempotent` requests are also retried if their outcome is unknown. Nothing is
 *               retried after the first response message, since only the owner knows how to resume.
 *     where     On the next endpoint. After all endpoints have failed, the client backs off, with growing delays.
 *     how long  Until the timeout; with `once`, until each endpoint has failed once. If a certificate or the
 *               password is rejected, the request fails: immediately if the credentials have never worked,
 *               otherwise after CLIENT_CREDENTIALS_GRACE, since a rotation might be in progress.
 *
 * The owner receives the result and endpoint of the last attempt. If an earlier attempt might have been executed, the
 * outcome is reported as unknown.
 *
 * If an endpoint is slow to connect, the next ones are dialed beside it, and the first that sends its HTTP/2 preface
 * wins. No call is sent before that. A hung server still accepts connections and data, and a TLS port that is dialed
 * without TLS would get the password in clear text.
 *
 * An endpoint that sends GOAWAY or reports that it is unavailable gets no new calls, but its open calls continue.
 * Silent connections are pinged.
 *
 * If there are several endpoints, each gRPC call says so. A slow member then rejects it, and ends the watches and
 * keep-alive streams, so that the client moves on.
 *
 * If a user is set, the client obtains an auth token before its first call. If a server rejects the token, the client
 * obtains a new one and retries, up to five times. REST requests carry the password instead, since a node without a
 * leader can't issue tokens.
 */
#ifndef CORACLE_CLIENT_CLIENT_H
#define CORACLE_CLIENT_CLIENT_H

#include "base/error.h"
#include "client/endpoints.h"
#include "client/login.h"
#include "http/grpc.h"
#include "http/http1.h"
#include "port/loop.h"
#include "port/net.h"

/* No node accepts a request with a longer path, since that is one of its headers. */
#define CLIENT_PATH_BYTES_MAX HTTP1_HEADERS_BYTES_MAX

/* The maximum size of a response message. */
#define CLIENT_MESSAGE_BYTES_MAX (1024u * 1024 * 1024)
/* If the server is silent for CLIENT_KEEPALIVE_TIME while calls are open, it is pinged, and must respond within
   CLIENT_KEEPALIVE_TIMEOUT. etcd allows one ping every 5 s. */
#define CLIENT_KEEPALIVE_TIME (6 * TIME_NS_PER_S)
#define CLIENT_KEEPALIVE_TIMEOUT (3 * TIME_NS_PER_S)
/* If a server rejects credentials that have worked before, the client retries for this long before it fails the waiting
   calls. */
#define CLIENT_CREDENTIALS_GRACE (15 * TIME_NS_PER_S)

/* After all endpoints have failed in turn, the client accepts a slow one for this long. */
#define CLIENT_STAY_TIME (5 * TIME_NS_PER_S)

struct client;
struct client_call; /* valid from client_open until `closed` returns or the call is canceled */

/* The result of a call. */
struct client_outcome {
    /* ERR_NETWORK: no endpoint was reachable, and nothing was executed. ERR_TIMEOUT: the outcome is unknown. Other
       errors come from the server. */
    enum error error;
    /* The gRPC status from the server, or one that the client has generated. GRPC_UNAUTHENTICATED together with
       ERR_NETWORK means that a TLS certificate was rejected. */
    enum grpc_status status;
    /* A human-readable message, valid until `closed` returns. With ERR_NETWORK, it lists each endpoint's failure. */
    struct bytes text;
    /* The endpoint to which the call was last sent, or else the last one tried. Valid as long as the client. */
    const struct client_endpoint *endpoint;
};

struct client_handler {
    /* A message has arrived. The view is valid until the callback returns. */
    void (*message)(void *user, struct bytes message);
    /* The final callback of an RPC. It may open a new RPC. */
    void (*closed)(void *user, const struct client_outcome *outcome);
};

struct client_request {
    /* The HTTP method of a REST request, such as "GET" (a static string), or NULL for a gRPC call. For a REST request,
       the message passed to client_send becomes the body, and the body of a successful response is delivered as a
       single message. */
    const char *method;
    const char *accept; /* the Accept header of a REST request (a static string), or NULL */
    /* For gRPC, must be a static string, such as "/etcdserverpb.KV/Put". For REST, the client copies it. */
    const char *path;
    const struct client_handler *handler;
    void *user;
    time_ns timeout; /* for the whole call, retries included; above 0; TIME_NS_NEVER if there is none */
    /* A larger gRPC response fails the call with ERR_TOO_LARGE before it is read. 0 means CLIENT_MESSAGE_BYTES_MAX. */
    size_t response_bytes_max;
    bool once;       /* try each endpoint only once, instead of retrying until the timeout */
    bool idempotent; /* safe to execute twice */
    bool has_leader; /* tells the server to fail the call, instead of queuing it, while the server has no leader */
};

/* `net` and `loop` are borrowed. The endpoints (1 to CLIENT_ENDPOINTS_MAX) are copied. `first` is the index of the
   endpoint to try first. */
struct client *client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                          uint32_t endpoint_count, uint32_t first);
/* Can be called at any time outside of callbacks. Cancels all calls. */
void client_free(struct client *client);

/*
 * Sets the credentials for all later calls. Both strings are copied. If authentication is disabled or unsupported,
 * calls carry no auth token. If the password is wrong, waiting calls fail with the server's error.
 */
void client_set_user(struct client *client, const char *name, const char *password);

/* A user and password, or an auth token. All pointers are borrowed. */
struct client_credentials {
    const char *user, *password; /* both NULL if there is no user */
    const char *password_file;   /* a file whose first line is the password; reread for each login; may be NULL */
    const char *token;           /* an auth token; NULL if there is none */
    /* The user whom the client's certificate names, if there is neither `user` nor `token`. Only for messages; a session
       fills it in. */
    const char *certified_user;
    const char *stateful_set; /* whom they are for: see client_expect_stateful_set; NULL for any server */
};

/*
 * Makes the client ask each server who it is, before it sends anything else over that connection. Unless the server is
 * a pod of `name`, which is "NAMESPACE/STATEFULSET" and borrowed, the endpoint has failed. Pods reuse each other's IP
 * addresses, so a stale DNS record may lead to another cluster. This prevents accidents; only TLS stops a liar.
 */
void client_expect_stateful_set(struct client *client, const char *name);

/* Callbacks that let the application rotate credentials while the client runs. */
struct client_credential_source {
    /* Called before each connection attempt, so that the application can reload its TLS certificates. */
    void (*before_connect)(void *user);
    /* Called before each use of the password. Returns the current password, which the client copies, or NULL if the
       password never changes. */
    const char *(*password)(void *user);
};
/* `source` isn't copied, and must have static lifetime. */
void client_set_credential_source(struct client *client, const struct client_credential_source *source, void *user);

/* Uses an existing auth token, which is copied. The client can't renew it. */
void client_set_auth_token(struct client *client, const char *token);
/* Returns the current auth token, or an empty view. The view is valid until the next loop iteration. */
struct bytes client_auth_token(const struct client *client);
/* Makes the client obtain a new auth token before the next call. Use it when a message within a stream reports that the
   token was rejected. */
void client_renew_auth_token(struct client *client);

/*
 * Does all pending work: connects, sends, and fails RPCs that have timed out. Call it at the end of each loop
 * iteration, and after opening RPCs outside the loop. Returns the time by which it must be called again, or
 * TIME_NS_NEVER.
 */
time_ns client_process(struct client *client);

/* Returns the number of connection attempts so far. As long as this number stays the same, all new calls go to the same
   server process. */
uint64_t client_connection_number(const struct client *client);

/* Fails over: later calls go to the next endpoint. Use it when an expected response is overdue. */
void client_next_endpoint(struct client *client);

/* Pauses or resumes reading from the network. While the client is paused, no messages are delivered, and backpressure
   soon stops the server from sending. */
void client_pause(struct client *client, bool paused);

struct client_call *client_open(struct client *client, const struct client_request *request);
/* Sends a copy of the message. Another copy is kept for retries until the first response arrives. */
void client_send(struct client_call *call, struct bytes message);
/* Half-closes the call: no further message follows. A unary call is client_open, client_send, client_end. */
void client_end(struct client_call *call);
/* Pauses or resumes one call that has received a message. Unlike client_pause, it lets other calls continue. Messages
   that the server was already allowed to send, up to 1 MiB, still arrive. */
void client_pause_call(struct client_call *call, bool paused);
/* Returns true if the call failed because a response was too large for this client, the server or a proxy. Rate limits
   have the same gRPC status, but another text. */
bool client_outcome_is_oversized(const struct client_outcome *outcome);
/* Cancels the call and resets its stream. No more callbacks follow. */
void client_cancel(struct client_call *call);

#endif
