/*
 * client.h - the client of a cluster: calls of the etcd interface, and plain requests for REST, both over HTTP/2. It uses
 * the ports of network and time, so commands and the simulator share it.
 *
 * The client has a list of endpoints, and keeps one connection to the endpoint that it uses. This connection carries
 * any number of calls, including streams. client_process sends all calls and messages of one turn of the loop in one
 * write. Callbacks are called by client_process or by the network, never within another function here.
 *
 * One rule decides when a request is sent again:
 *
 *     which     one that surely did nothing: no server has read it, or the server's error says so (base/error.h,
 *               'retry'). An `idempotent` request also if its outcome is unknown. After the first message of the
 *               answer, only the owner knows how to go on
 *     where     at the next endpoint. If all have failed in turn, the client first pauses, longer each time
 *     how long  until its timeout; with `once`, until each endpoint has failed once. If the client's certificate or
 *               password is rejected, or it doesn't trust the servers, the request ends: at once if the credentials
 *               have never worked, otherwise after CLIENT_CREDENTIALS_GRACE, since they may be in the middle of a rotation
 *
 * An owner learns how the last attempt ended, and at which endpoint. If an earlier attempt may have done something, the
 * outcome stays unknown.
 *
 * If an endpoint says goodbye, or that it can't serve, it gets no new calls, and its current calls stay there until
 * they end. A server that hangs still accepts connections and bytes. So calls are sent only after the server's
 * greeting, except for a GET, and a connection on which nothing arrives is pinged.
 *
 * If there is a user, the client asks for a token before it sends any call. If a server no longer accepts the token, the
 * client asks for another one and sends the call again, up to five times. A plain request has the password itself, since
 * a node without a leader can't make tokens.
 */
#ifndef CORACLE_CLIENT_CLIENT_H
#define CORACLE_CLIENT_CLIENT_H

#include "base/error.h"
#include "client/endpoints.h"
#include "http/grpc.h"
#include "port/loop.h"
#include "port/net.h"

/* The largest answer. */
#define CLIENT_MESSAGE_BYTES_MAX (1024u * 1024 * 1024)
/* If the server sends nothing for CLIENT_KEEPALIVE_TIME while calls wait for it, it is pinged, and must answer
   within CLIENT_KEEPALIVE_TIMEOUT. etcd allows a ping every 5 s. */
#define CLIENT_KEEPALIVE_TIME (6 * TIME_NS_PER_S)
#define CLIENT_KEEPALIVE_TIMEOUT (3 * TIME_NS_PER_S)
/* How long credentials that have worked before may be rejected until waiting calls end. */
#define CLIENT_CREDENTIALS_GRACE (15 * TIME_NS_PER_S)

struct client;
struct client_call; /* lives from client_open until `closed` returns, or until it is cancelled */

/* The end of a call. */
struct client_outcome {
    enum error error; /* ERR_OK. ERR_NETWORK: no endpoint could be reached, and nothing was done. ERR_TIMEOUT: it is
                         unknown whether anything was done. Any other error is the server's */
    /* The server's, or else that of this client. GRPC_UNAUTHENTICATED after ERR_NETWORK: certificates are rejected */
    enum grpc_status status;
    /* For people; lives until `closed` returns. After ERR_NETWORK, it says what is wrong with each endpoint */
    struct bytes text;
    /* The endpoint to which the call was last sent, or else the one that was last tried. Lives as long as the client */
    const struct client_endpoint *endpoint;
};

struct client_handler {
    /* A message has arrived. The view lives until this callback returns. */
    void (*message)(void *user, struct bytes message);
    /* The last callback of this call. The callback may open the next call. */
    void (*closed)(void *user, const struct client_outcome *outcome);
};

struct client_request {
    /* The method of a plain request, such as "GET"; static. The body is the message that is sent, if there is one. The body of a
       good answer is its only message. NULL for a call of the etcd interface */
    const char *method;
    const char *path; /* for example "/etcdserverpb.KV/Put", which must be static. That of a plain request is copied */
    const struct client_handler *handler;
    void *user;
    time_ns timeout; /* for the whole call, retries included; above 0; TIME_NS_NEVER if there is none */
    bool once;       /* ends when each endpoint has failed once, and doesn't wait until one of them works again */
    bool idempotent; /* may be carried out twice */
    bool has_leader; /* a member that knows no leader refuses or ends the call instead of letting it wait */
};

/* `net` and `loop` are borrowed. The endpoints (1 to CLIENT_ENDPOINTS_MAX) are copied. `first` is the one that is tried
   first. */
struct client *client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                          uint32_t endpoint_count, uint32_t first);
/* Can be called at any time outside of callbacks. Cancels all calls. */
void client_free(struct client *client);

/*
 * Sets the user of all later calls. Both texts are copied. If the cluster has no authentication, or if it is off, calls
 * have no token. If the password is wrong, the waiting calls end with the server's error.
 */
void client_set_user(struct client *client, const char *name, const char *password);

/* Lets the owner rotate credentials while the client runs. */
struct client_credential_source {
    /* Called before each connection, so that the network's certificates can be reloaded. */
    void (*before_connect)(void *user);
    /* Called before each use of the password. Returns the current one, which the client copies, or NULL if it can't
       change. */
    const char *(*password)(void *user);
};
/* `source` is static. */
void client_set_credential_source(struct client *client, const struct client_credential_source *source, void *user);

/* Appends the value of the header "authorization" that names the user of a plain request (RFC 7617). */
void client_write_basic(const char *name, const char *password, struct buffer *out);
/* Sets a token that the owner already has. The client can't replace this token with a new one. */
void client_set_auth_token(struct client *client, const char *token);
/* Returns the token that calls have now, or an empty view if they have none. The view lives until the next turn. */
struct bytes client_auth_token(const struct client *client);
/* Makes the client ask for a new token before the next call. For a stream whose messages say that the server no longer
   accepts the old one. */
void client_renew_auth_token(struct client *client);

/*
 * Does everything that is due: connects, sends, and ends calls that have timed out. The owner calls it at the end of
 * each turn of the loop, and after it has opened calls outside of a turn. Returns the latest time of the next call of
 * this function, or TIME_NS_NEVER.
 */
time_ns client_process(struct client *client);

/* Returns how many connections the client has begun. While it stays the same, all new calls go to one server process. */
uint64_t client_connection_number(const struct client *client);

/* For an owner that misses an answer: later calls go to the next endpoint. */
void client_next_endpoint(struct client *client);

/* While `hold` is true, nothing is delivered, and the server soon has to stop sending. For an owner that is busy with
   earlier messages. */
void client_pause(struct client *client, bool paused);

struct client_call *client_open(struct client *client, const struct client_request *request);
/* Sends a copy of the message. Another copy is kept until the first answer, in case the call is sent again. */
void client_send(struct client_call *call, struct bytes message);
/* Ends our side: no further message follows. A unary call is client_open, client_send, client_end. */
void client_end(struct client_call *call);
/* Cancels the call and tells the server. There are no more callbacks. */
void client_cancel(struct client_call *call);

#endif
