/*
 * client.h - one client's connection, and the state that all connections share. Only the files client*.c use it.
 *
 *     clients.c            all connections: events of the network, turns, time limits
 *     client_http1.c       HTTP/1.1: one call at a time
 *     client_http2.c       HTTP/2: many calls at a time, gRPC's and plain requests
 *     http_call.c          a plain request with its answer, over either protocol
 *     client_host_check.c  which Host headers are allowed
 *     client_limits.c      the number of connections, and their memory
 *     client_listeners.c   the addresses where clients connect
 */
#ifndef CORACLE_SERVER_CLIENT_H
#define CORACLE_SERVER_CLIENT_H

#include <sys/queue.h>

#include "api/audit/audit.h"
#include "base/shares.h"
#include "http/grpc.h"
#include "server/awaited_requests.h"
#include "server/identities.h"
#include "server/server_config.h"

/* If more bytes than this wait for a slow reader, no further requests of the connection are read. */
#define CLIENT_QUEUE_BYTES_MAX (256u * 1024)
_Static_assert(CLIENT_QUEUE_BYTES_MAX > NET_DRAINED_BYTES_MIN, "a paused connection hears when its queue is empty");

struct client_connection;
struct http_call;

/* How HTTP/1.1 and HTTP/2 send the answer to a plain request, and how the call waits. */
struct http_call_functions {
    /* Returns the buffer for a whole answer. */
    struct buffer *(*out)(struct http_call *call);
    /* The whole answer is in `out`. */
    void (*response)(struct http_call *call, struct buffer *out);
    /* The answer comes in pieces, through call->api.carrier. */
    void (*open_stream)(struct http_call *call);
    void (*submit)(struct http_call *call, const struct awaited_request *request);
    /* Sets call->held. Returns false if too much waits already. */
    bool (*hold)(struct http_call *call, const struct http1_request *request);
};

/* A request over HTTP/1.1, or a plain one over HTTP/2, with its answer: REST, JSON, or a probe. */
struct http_call {
    const struct http_call_functions *functions;
    struct client_connection *client;
    struct api_call api;
    struct http1_request *held; /* waits until the node can serve it, or until its user is known */
    bool waits_for_node;
    time_ns began;
};

/* The state of a connection that speaks HTTP/1.1. */
struct client_http1 {
    struct pending pending;        /* for the call in flight */
    struct request_group requests; /* for an answer that comes in pieces */
    struct http1_parser *parser;
    struct http_call call;
    bool takes_chunks; /* the client of the last request accepts chunks */
    struct {
        bool in_progress; /* the answer comes in pieces (api_carrier); the other fields are for that */
        bool begun;
        bool finished;
        struct buffer piece;
        bool wants_drain;
        size_t low_water_bytes;
        size_t kept_bytes; /* memory that the method holds */
    } body;
};

/* The state of a connection that speaks HTTP/2. */
struct client_http2 {
    struct http2 *grpc;
    LIST_HEAD(, client_call) listed; /* calls that are checked regularly, because they may go on for long */
    bool had_request;
    bool preface_sent; /* the client may be sent something (connections_serve) */
    bool shutting_down;
    uint64_t stopped_at;  /* http2_full_count when all streams were last stopped */
    size_t waiting_bytes; /* memory of requests that wait */
    size_t kept_bytes;    /* memory that streams hold */
    size_t calls_bytes;   /* memory of the calls themselves */
};

struct client_connection {
    struct flow flow;
    struct pending resume; /* continues with what the client sent, when the budget allows it */
    struct buffer held;    /* HTTP/2 bytes that wait for that */
    struct connections *clients;
    LIST_ENTRY(client_connection) in_all;
    TAILQ_ENTRY(client_connection) in_queue; /* in clients->guests, or with an owner in ->owned, until it is dead */
    uint64_t owner;                          /* flow.owner, as clients->owners has counted it */
    struct net_stream *stream;
    const struct client_listener *listener;
    bool is_on_loopback;
    char *address;                      /* the client's, for the audit log; NULL if there is none */
    uint8_t first[HTTP2_PREFACE_BYTES]; /* the first bytes, while they may still be HTTP/2's preface */
    uint8_t first_bytes;
    struct client_http1 *http1; /* one of these two, once the protocol is known */
    struct client_http2 *http2;
    struct buffer out;
    bool only_checks; /* see api_call */
    bool dead;        /* the stream is gone; the client is freed at the flush */
    bool closing;     /* the connection ends after its answers were sent */
    bool dirty;       /* in clients->dirty, because there is something to send or to free */
    bool paused;
    bool ended;                          /* the client sends nothing more, but may still read */
    size_t memory_bytes;                 /* the client's part of clients->memory_bytes */
    uint64_t written_bytes, taken_bytes; /* given to the network; and taken by the system until taken_at */
    time_ns taken_at;
    uint64_t quantum_end;   /* other clients come again when scheduler_work() reaches this */
    uint64_t iteration;     /* the turn in which the client was last sent something */
    size_t iteration_bytes; /* sent to the client in that turn */
    time_ns active;         /* when the last request began or ended */
    bool receiving;         /* a request has begun to arrive */
};

TAILQ_HEAD(client_queue, client_connection);

/* An address where clients connect. */
struct client_listener {
    struct connections *clients;
    struct net *net;
    struct net_listener *net_listener; /* NULL if it is closed */
    const struct member_url *url;
    bool only_checks; /* see api_call */
};

struct connections {
    const struct server_config *config;
    const struct server_ports *ports;
    struct api *api;
    struct authenticator *authenticator;
    struct awaited_requests awaited_requests;
    struct client_listener listeners[2 * MEMBER_URLS_MAX]; /* the addresses in config->listen come first */
    LIST_HEAD(, client_connection) all;                    /* the newest first */
    /* Both queues begin with the client whose last request, or else whose arrival, is longest ago. */
    struct client_queue guests, owned;
    struct shares owners; /* the number of connections of each owner */
    struct client_connection **dirty;
    uint32_t dirty_count, dirty_capacity;
    uint32_t open_count;
    size_t memory_bytes;
    size_t flushed_bytes; /* memory_bytes after the last flush */
    uint64_t iteration;
    uint64_t flush_left; /* what is left of CLIENTS_FLUSH_WORK_MAX */
    time_ns leader_seen;
    bool leader_is_away; /* there has been no leader for so long that calls which need one are refused */
    bool leader_is_lost; /* there has been no leader for so long that calls which need one are ended */
    time_ns next_sweep;
    time_ns idle_until; /* after the stop: when idle connections are closed */
    bool stopped;
    bool full_logged;
    uint64_t bytes_sent, bytes_received, requests_total, failed;
    /* For client_http2.c: */
    struct buffer scratch;
    LIST_HEAD(, client_call) spares;       /* finished calls, whose memory is used again */
    uint32_t spare_count, spare_low_water; /* and the lowest count since the last trim */
    time_ns slow_logged;                   /* when a slow call was last logged */
    uint64_t slow_unlogged;
};

static inline time_ns connection_now(const struct client_connection *client)
{
    return loop_now(client->clients->ports->loop);
}

/* Returns the user name in the client's certificate, or NULL if there is none. */
static inline const char *connection_common_name(const struct client_connection *client)
{
    const struct connections *clients = client->clients;
    bool has_name = clients->config->certificates_name_users && !client->dead;
    return has_name ? net_common_name(clients->ports->net, client->stream) : NULL;
}

/* Describes the client for the audit log. The result is borrowed from the client and from `authorization`. */
static inline struct audit_client connection_for_audit(const struct client_connection *client,
                                                       struct bytes authorization)
{
    const char *name = client->dead ? NULL : net_common_name(client->clients->ports->net, client->stream);
    return (struct audit_client){client->address, name, credentials_of(authorization)};
}

/* Logs a request that was rejected before it could be read. */
static inline void connection_audit_unreadable(const struct client_connection *client, enum error error)
{
    struct audit *audit = client->clients->api->audit;
    if (audit == NULL || client->only_checks) return;
    struct audit_client from = connection_for_audit(client, bytes_of(NULL, 0));
    audit_unreadable(audit, &from, client->flow.origin, error);
}

/* Returns true if a request over HTTP/1.1 waits for its answer, or for the rest of it. */
static inline bool connection_http1_is_waiting(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    return http1->pending.number != 0 || http1->body.in_progress || http1->call.held != NULL;
}

/* ---- client_limits.c ---- */
/* Makes the next flush handle the client. */
void connection_mark_dirty(struct client_connection *client);
/* Notes that the client makes a request, or was answered a moment ago. */
void connection_touch(struct client_connection *client);
/* Call this when client->flow.owner may have changed. If owners have too many connections now, ends one of them, which
   may be this one. */
void connection_update_owner(struct client_connection *client);
/* Marks the client as dead, because its stream is gone. The next flush frees it, since callbacks may be on the
   stack. */
void connection_mark_dead(struct client_connection *client);
/* Resets the connection, and marks the client as dead. */
void connection_drop(struct client_connection *client);
/* Updates the client's part of the memory, in O(1). Any client may be dead afterwards. */
void connection_count_memory(struct client_connection *client);
/* Tells that there may be something to send to the client. The memory of a small answer is counted at the flush. */
void connection_notify_output(struct client_connection *client);
/* Ends a connection to make room for a new one that comes from `origin`. Returns false if the new one has to go. */
bool connections_evict_one(struct connections *clients, uint64_t origin);

/* Stops or resumes reading from the client. */
void connection_pause(struct client_connection *client, bool paused);
/* Returns how much work may be done now for what the client sent. If other clients come first, returns 0, and calls
   connection_yield. */
uint64_t connection_budget(struct client_connection *client);
/* Returns true if the connection has buffered a large request, which may be incomplete. */
bool connection_has_large_input(const struct client_connection *client);
/* Lets other clients come first. client->resume.answered is called later. */
void connection_yield(struct client_connection *client);

/* ---- client_listeners.c ---- */
/* Opens all addresses. `handler` gets the struct client_listener. */
enum error connection_listeners_open(struct connections *clients, const struct net_listener_handler *handler);
void connection_listeners_close(struct connections *clients);

/* ---- client_host_check.c ---- */
/* Returns true if the connection from `peer_address` came in through a listener on a loopback address. */
bool host_check_is_loopback_listener(const struct client_listener *listener, const char *peer_address);
/* Returns false if the request's Host may be the domain of a web page. docs/OPERATIONS.md, "Browsers", has the rules. */
bool host_check_allows(const struct client_connection *client, const struct http1_request *request);

/* ---- http_call.c ---- */
/* Begins a call. `request` is borrowed until the function returns. */
void http_call_begin(struct http_call *call, const struct http1_request *request);
/* Continues a call that waited for the result of an awaited request. */
void http_call_continue(struct http_call *call, const struct kv_result *result);
/* Returns true if the call is held until the node can serve it (connections_serve), and shouldn't be held any longer. */
bool http_call_wait_is_over(const struct http_call *call, time_ns now);
/* Begins a call that is held in this way, if it is. */
void http_call_resume_held(struct http_call *call);
void http_call_free(struct http_call *call);

/* ---- client_http1.c ---- */
void connection_http1_open(struct client_connection *client);
void connection_http1_free(struct client_connection *client);
/* Takes requests from the parser until one has to wait. */
void connection_http1_process(struct client_connection *client);
/* Returns true if an answer is under way that may never end. */
bool connection_http1_is_endless(const struct client_connection *client);
/* Called at each flush. Continues an answer that comes in pieces. */
void connection_http1_flush(struct client_connection *client);
/* Returns true if such an answer can be continued at once. */
bool connection_http1_is_drained(const struct client_connection *client);
/* Called about once a second. Ends waits that take too long. */
void connection_http1_sweep(struct client_connection *client, time_ns now);
/* The node stops: the answer under way is the last one. An answer that doesn't end by itself is ended. */
void connection_http1_stop(struct client_connection *client);
/* Answers with an error. The connection ends after that. */
void connection_http1_reject(struct client_connection *client, enum error error);

/* ---- client_http2.c ---- */
void connection_http2_open(struct client_connection *client);
void connection_http2_free(struct client_connection *client);
/* Processes bytes until work_done() reaches `work_end`. Returns the number of bytes that it took. */
size_t connection_http2_receive(struct client_connection *client, struct bytes bytes, uint64_t work_end);
/* Called at each flush. Adds what there is to send to client->out. */
void connection_http2_flush(struct client_connection *client);
/* Called about once a second. Ends calls that take too long. */
void connection_http2_sweep(struct client_connection *client, time_ns now);
/* Begins the calls that were held until the node could serve them, if their wait is over. */
void connection_http2_resume_held(struct client_connection *client);
/* Refuses new calls. Streams that don't end by themselves are ended, and all other calls are answered. */
void connection_http2_stop(struct client_connection *client);
/* Called about once a second. Frees the memory of finished calls that wasn't needed since the last time. */
void connection_http2_trim(struct connections *clients);
void connection_http2_free_spares(struct connections *clients);

#endif
