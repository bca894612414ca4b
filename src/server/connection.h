/*
 * connection.h - one accepted client connection, and the state that all of them share. Private to these files:
 *
 *     connections.c        listeners, network events, flushing, timeouts
 *     connection_http1.c   HTTP/1.1: one call at a time
 *     connection_http2.c   HTTP/2: input, output, pings and shutdown
 *     http2_call.c         the concurrent gRPC calls and plain requests of an HTTP/2 connection
 *     http_call.c          a plain (non-gRPC) request and its response, over either protocol
 *     host_header_check.c  the Host header check against DNS rebinding
 *     call_failover.c      which gRPC calls are rejected so that the client repeats them elsewhere
 *     connection_shedding.c  sends the clients of a slow member to the others
 *     connection_load.c    whose load a call is, and the log of slow requests
 *     connection_limits.c  a connection's state, and limits on the number and CPU time of connections
 *     connection_usage.c   whether a connection is a guest, and roughly how much memory it holds
 *     connection_memory.c  closes connections if they use too much memory
 *     connection_uploads.c makes large requests wait at the client
 */
#ifndef CORACLE_SERVER_CONNECTION_H
#define CORACLE_SERVER_CONNECTION_H

#include <sys/queue.h>

#include "api/audit/audit.h"
#include "base/calendar.h"
#include "base/hash_table.h"
#include "base/mem.h"
#include "base/shares.h"
#include "base/timer.h"
#include "http/grpc.h"
#include "server/authenticator.h"
#include "server/awaited_requests.h"
#include "server/call_state.h"
#include "server/failover_check.h"
#include "server/server_config.h"
#include "server/wait_for_ready.h"

struct client_connection;
struct http_call;

/* A large request body, or a large message of a stream, from its first bytes until its result (connection_uploads.c).
   Zero-initialize it. */
struct upload {
    enum upload_phase {
        UPLOAD_NONE,
        UPLOAD_WAITING,  /* for admission */
        UPLOAD_ARRIVING, /* it is admitted, and counts */
        UPLOAD_STALLED,  /* it is admitted, but no longer counts */
        UPLOAD_COMPLETE, /* it has arrived, and counts */
    } phase;
    bool has_overtaken; /* it was admitted ahead of its turn */
    size_t bytes;
    time_ns
        judged_from; /* its admission, or its last wait for the scheduler; an earlier slow interval isn't its fault */
    struct client_connection *client;
    void (*on_admitted)(struct upload *upload); /* lets the client continue */
    TAILQ_ENTRY(upload) in_client;              /* in client->waiting_uploads or ->arriving_uploads, in those phases */
};

TAILQ_HEAD(upload_queue, upload);

/* The parts of handling a plain (non-gRPC) request that differ between HTTP/1.1 and HTTP/2. */
struct http_call_functions {
    /* Returns the buffer for a non-streamed response. */
    struct buffer *(*out)(struct http_call *call);
    /* Sends the complete response in `out`. */
    void (*response)(struct http_call *call, struct buffer *out);
    /* Starts a streamed response, which is sent through the transport functions in call->api.transport. */
    void (*open_stream)(struct http_call *call);
    void (*submit)(struct http_call *call, const struct awaited_request *request);
    /* Saves the request in call->held. */
    void (*hold)(struct http_call *call, const struct http1_request *request);
    /* Receives the large body of a call that began with a head, and then calls http_call_add_body. */
    void (*receive_body)(struct http_call *call, size_t bytes);
};

/* A plain (non-gRPC) HTTP request and its response: REST, the JSON gateway, or a health check. */
struct http_call {
    const struct http_call_functions *functions;
    struct client_connection *client;
    enum call_state state;
    struct api_call api;
    struct http1_request *held; /* the request, while the call is deferred or waits for its authentication */
    struct login login;
    time_ns began;
    struct load_call load;
};

/* The state of a connection that speaks HTTP/1.1. */
struct client_http1 {
    struct pending pending;        /* the operation that the current call waits for */
    struct request_group requests; /* the operations that a streamed response waits for */
    struct http1_parser *parser;
    struct http_call call;
    bool accepts_chunked; /* the last request allows a chunked response */
    /* What happens to the large body of the current request. */
    enum large_body {
        LARGE_BODY_NONE,
        LARGE_BODY_UNDECIDED, /* the call has begun with the head, and waits for the node or for its login */
        LARGE_BODY_WANTED,    /* `upload` has the details */
        LARGE_BODY_DISCARDED, /* the call was rejected */
    } large_body;
    size_t large_body_bytes; /* how large it may become */
    struct buffer rejection; /* the response, until the discarded body has ended */
    struct upload upload;
    time_ns upload_wait; /* from the request's first byte until the upload's admission */
    struct {
        bool in_progress; /* a response is being streamed; the other fields describe it */
        bool begun;
        bool finished;
        struct buffer piece;
        bool wants_drain;
        size_t low_water_bytes;
    } body;
};

/* Since when a Go client is being kept away from this member (connection_shedding.c). */
struct absence {
    time_ns since;
    bool is_checked; /* the failover check has found that it has another endpoint */
};

/* The state of a connection that speaks HTTP/2. */
struct client_http2 {
    struct http2 *grpc;
    LIST_HEAD(, http2_call) listed; /* long-running calls, which connection_http2_sweep checks periodically */
    bool had_request;
    /* The node no longer holds back this connection's output, which begins with the HTTP/2 server preface (see
       connections_serve). */
    bool preface_sent;
    bool shutting_down;
    time_ns received_at;
    struct timer keepalive_timeout; /* set while a keepalive ping has had no response */
    /* For call_failover.c and connection_shedding.c. */
    struct failover_check failover;
    uint32_t stream_round_count; /* how often its streams were ended, although its endpoints are unknown */
    bool is_go_client, is_sent_away;
    struct timer parked; /* set while the connection is parked */
    struct absence absence;
    /* The value of http2_full_count when backpressure last paused all streams. While the count is unchanged, the
       streams needn't be paused again. */
    uint64_t stopped_at;
    size_t request_bytes; /* the requests of all open calls, which may have kept copies of them */
};

/* Estimates of the memory of a connection. They rank connections, and may miss anything. */
struct connection_usage {
    size_t held_bytes;     /* everything */
    size_t buffered_bytes; /* the part of it that is requests and responses */
    size_t kernel_bytes;   /* in socket buffers, as of the last connection_update_kernel_usage */
};

/* The life cycle of a connection. It may skip states, but never returns to an earlier one. */
enum connection_state {
    CONNECTION_OPEN,
    /* The client has finished sending, but might still read. The requests that have arrived are still executed. */
    CONNECTION_HALF_CLOSED,
    /* Further requests are ignored. The socket is closed once the responses are sent. */
    CONNECTION_CLOSING,
    /* The socket is closed, and `stream` is NULL. Functions further up the call stack might still use the struct, so only
       a flush frees it. */
    CONNECTION_DEAD,
};

struct client_connection {
    enum connection_state state; /* only connection_limits.c changes it */
    struct flow flow;
    struct pending resume; /* resumes processing input once the work budget allows it */
    struct buffer held;    /* HTTP/2 input that is buffered until the work budget allows processing it */
    struct connections *clients;
    LIST_ENTRY(client_connection) in_all;
    TAILQ_ENTRY(client_connection) in_queue; /* in clients->guests or ->established, until the socket is closed */
    bool is_established;
    TAILQ_ENTRY(client_connection) in_events;
    bool has_events; /* in clients->with_events */
    struct net_stream *stream;
    const struct client_listener *listener;
    bool is_on_loopback;
    bool is_on_this_host;               /* the client runs on the node's own host */
    bool is_trusted_proxy;              /* each request may name another client */
    char *address;                      /* the remote address */
    struct load_client *identity;       /* who sent the last request; before the first, only the host is known */
    bool is_counted;                    /* a request has said who the client is, and has paid for the connection */
    time_ns handshake_cpu_time;         /* not yet counted */
    uint64_t sender_hash;               /* of that request's user agent and forwarded address; 0 before the first */
    uint8_t first[HTTP2_PREFACE_BYTES]; /* the first bytes received, while they match the HTTP/2 preface */
    uint8_t first_bytes;
    struct client_http1 *http1; /* once the protocol is known, exactly one of http1 and http2 is set */
    struct client_http2 *http2;
    struct buffer out;
    bool only_checks; /* serves only health checks and metrics */
    bool dirty;       /* in clients->dirty, because there is something to send or to free */
    /* Backpressure: the socket isn't read. This is independent of `state`, and changes any number of times. */
    bool is_reading_paused;
    struct connection_usage usage;  /* its part of the sums in api->memory and struct connections */
    size_t stream_bytes;            /* see api_transport.count_memory */
    uint64_t kernel_asked_at_bytes; /* written_bytes when usage.kernel_bytes was updated */
    struct upload_queue waiting_uploads, arriving_uploads; /* each the oldest first */
    TAILQ_ENTRY(client_connection) in_uploaders;           /* in uploads.waiting_uploaders while an upload waits */
    size_t upload_bytes;                                   /* of its uploads that count */
    /* For detecting a stalled client. written_bytes counts all bytes passed to net_write. taken_bytes counts those that
       the kernel had accepted at time taken_at. */
    uint64_t written_bytes, taken_bytes;
    time_ns taken_at;
    bool is_stalled;        /* the kernel has accepted none of the queued bytes between the last two sweeps */
    uint64_t quantum_end;   /* yield to other connections when scheduler_work() reaches this */
    uint64_t iteration;     /* the last loop iteration that sent data to the client */
    size_t iteration_bytes; /* bytes sent in that iteration */
    time_ns used_at;        /* of connection_touch */
    time_ns active;         /* when the last request started or finished */
    /* The next request has begun to arrive, so `active` starts its timeout instead of the idle timeout. This is
       independent of `state`, too. It has no meaning once the connection speaks HTTP/2. */
    bool has_partial_request;
};

TAILQ_HEAD(client_queue, client_connection);

/* A listening socket for clients. */
struct client_listener {
    struct connections *clients;
    struct net *net;
    struct net_listener *net_listener; /* NULL if it is closed */
    const struct member_url *url;
    bool only_checks; /* serves only health checks and metrics */
};

/* The state of connection_uploads.c for all connections together. */
struct upload_admission {
    size_t counted_bytes;    /* the sum of client_connection.upload_bytes */
    size_t overtaking_bytes; /* the part of it that was admitted ahead of its turn */
    struct client_queue waiting_uploaders;
    size_t waiting_bytes_min; /* no waiting upload is smaller */
    bool is_turn_of_newest;
    /* How fast the admitted uploads arrive. */
    time_ns interval_began;      /* an interval lasts a second or longer */
    size_t received_bytes;       /* in the current interval */
    time_ns slow_interval_began; /* the last interval in which too little arrived */
};

struct connections {
    const struct server_config *config;
    const struct server_ports *ports;
    struct api *api;
    struct authenticator *authenticator;
    struct awaited_requests awaited_requests;
    struct client_listener listeners[2 * MEMBER_URLS_MAX]; /* the addresses in config->listen come first */
    LIST_HEAD(, client_connection) all;                    /* the newest first */
    /* LRU queues. A connection counts as used when it is accepted, and at each request. */
    struct client_queue guests, established;
    struct shares guest_hosts; /* the number of guests of each host */
    struct client_connection **dirty;
    uint32_t dirty_count, dirty_capacity;
    /* Connections that have only watch events to send. They are flushed in order, as the budget allows. */
    struct client_queue with_events;
    uint32_t event_send_count, freed_stream_count; /* in this iteration */
    bool is_pumping;                               /* inside connections_pump_events */
    uint32_t open_count;
    size_t guest_bytes;   /* the guests' part of api->memory.held_bytes */
    size_t kernel_bytes;  /* the sum of connection_usage.kernel_bytes */
    size_t flushed_bytes; /* api->memory.buffered_bytes after the last flush */
    size_t peak_bytes;    /* the most that clients have held since memory was last returned to the system */
    struct upload_admission uploads;
    uint64_t iteration;
    uint64_t flush_left; /* what is left of FLUSH_WORK_MAX in this iteration */
    time_ns leader_seen;
    bool leader_is_away; /* no leader for one election timeout: new calls that require a leader are rejected */
    bool leader_is_lost; /* no leader for three election timeouts: open streams that require a leader are aborted */
    bool is_impaired;    /* at the last tick, this member was shedding clients, or was unavailable */
    struct hash_table shed_rounds; /* by address */
    struct staying_clients staying;
    struct timer staying_log;          /* set while this member sheds */
    struct timer sweep;                /* set while connections are open */
    struct client_connection *unswept; /* in `all`, where the sweep in progress continues; NULL if there is none */
    struct timer idle_grace;           /* during shutdown: idle connections are closed once it expires */
    bool stopped;
    uint64_t bytes_sent, bytes_received, requests_total, failed;
    struct timer forwarded_log_pause;
    struct timer slow_log_pause;
    uint64_t slow_unlogged;
    char date[CALENDAR_TEXT_BYTES]; /* see connection_date */
    time_ns date_expires_at;
    /* `scratch` and the following fields are used only by http2_call.c. */
    struct buffer scratch;
    struct free_list spares; /* of struct http2_call */
    /* The length of `spares`, and its minimum length since the last http2_calls_trim. */
    uint32_t spare_count, spare_low_water;
};

static inline bool connection_is_dead(const struct client_connection *client)
{
    return client->state == CONNECTION_DEAD;
}

/* Returns true if the connection still executes requests: it is neither closing nor dead. */
static inline bool connection_takes_requests(const struct client_connection *client)
{
    return client->state == CONNECTION_OPEN || client->state == CONNECTION_HALF_CLOSED;
}

static inline time_ns connection_now(const struct client_connection *client)
{
    return loop_now(client->clients->ports->loop);
}

/* Returns the header Date for a response (RFC 9110 §6.6.1). The text is formatted once a second, and always has the same
   address. */
static inline const char *connection_date(const struct client_connection *client)
{
    struct connections *clients = client->clients;
    time_ns now = connection_now(client);
    if (now < clients->date_expires_at) return clients->date;

    time_ns wall_clock = loop_wall_clock(clients->ports->loop);
    clients->date_expires_at = now + TIME_NS_PER_S - wall_clock % TIME_NS_PER_S;
    return calendar_format_http(wall_clock / TIME_NS_PER_S, clients->date);
}

static inline struct client_queue *connection_queue(struct client_connection *client)
{
    return client->is_established ? &client->clients->established : &client->clients->guests;
}

/* Reading from a connection pauses while more than this many bytes are queued for it. */
static inline size_t connection_window_bytes(const struct client_connection *client)
{
    return client_memory_window_bytes(&client->clients->api->memory);
}

/* Returns the common name of the client's certificate, or NULL if there is none or certificates don't identify
   users. */
static inline const char *connection_common_name(const struct client_connection *client)
{
    const struct connections *clients = client->clients;
    bool has_name = clients->config->certificates_name_users && !connection_is_dead(client);
    return has_name ? net_common_name(clients->ports->net, client->stream) : NULL;
}

/* Returns the client that the headers of a request name. Only a trusted proxy can name one. */
static inline struct forwarded_client connection_forwarded_client(const struct client_connection *client,
                                                                  const struct http1_header *headers, size_t count)
{
    if (!client->is_trusted_proxy) return (struct forwarded_client){0};
    return trusted_proxies_find_client(&client->clients->config->trusted_proxies, headers, count);
}

/* Returns the host that a request comes from, as in struct caller. */
static inline uint64_t connection_origin(const struct client_connection *client,
                                         const struct forwarded_client *forwarded)
{
    return forwarded->address[0] != '\0' ? forwarded->origin | CALLER_ORIGIN_BIT : client->flow.origin;
}

/* Describes a request's client for the audit log. The result is borrowed from the arguments. */
static inline struct audit_client connection_for_audit(const struct client_connection *client,
                                                       const struct forwarded_client *forwarded,
                                                       struct bytes authorization)
{
    bool is_forwarded = forwarded->address[0] != '\0';
    return (struct audit_client){
        .address = is_forwarded ? forwarded->address : client->address,
        .proxy = is_forwarded ? client->address : NULL,
        .common_name = connection_is_dead(client) ? NULL : net_common_name(client->clients->ports->net, client->stream),
        .credentials = credentials_of(authorization),
    };
}

/* Writes an audit line for a request that was rejected before it could be parsed. */
static inline void connection_audit_unreadable(const struct client_connection *client,
                                               const struct forwarded_client *forwarded, enum error error)
{
    struct audit *audit = client->clients->api->audit;
    if (audit == NULL || client->only_checks) return;
    struct audit_client from = connection_for_audit(client, forwarded, bytes_of(NULL, 0));
    audit_unreadable(audit, &from, connection_origin(client, forwarded), error);
}

/* Returns true if an HTTP/1.1 request is in progress, so that its response isn't complete yet. */
static inline bool connection_http1_is_waiting(const struct client_connection *client)
{
    enum call_state state = client->http1->call.state;
    return state == CALL_DEFERRED || call_state_is_pending(state) || state == CALL_STREAMING;
}

/* Returns true if a large body mustn't be read yet, because it waits for the check of its credentials or for admission. */
static inline bool connection_http1_defers_body(const struct client_connection *client)
{
    return client->http1->large_body == LARGE_BODY_UNDECIDED || client->http1->upload.phase == UPLOAD_WAITING;
}

/* ---- connection_limits.c ---- */
/* Schedules the connection for the next flush. */
void connection_mark_dirty(struct client_connection *client);
/* Moves the connection to the most recently used end of its LRU queue. */
void connection_touch(struct client_connection *client);
/* Each of these three functions moves the connection to a later state. It does nothing if the connection has already
   reached or passed that state, because the client, a timeout and a failed write can end a connection in any order.
   After connection_mark_closing, it takes a flush to close the socket. Call connection_mark_dead once it is closed. */
void connection_mark_half_closed(struct client_connection *client);
void connection_mark_closing(struct client_connection *client);
void connection_mark_dead(struct client_connection *client);
/* Resets the connection, and marks the client as dead. */
void connection_drop(struct client_connection *client);
/* Call this when there might be new output. */
void connection_notify_output(struct client_connection *client);
/* The same for a message of a stream. A small watch event only queues the connection in clients->with_events. */
void connection_notify_message(struct client_connection *client);
/* Returns the least recently used guest of the host that has the most, or NULL if there are no guests. */
struct client_connection *connections_find_oldest_guest(const struct connections *clients);
/* Returns true if the connection has no request in progress. A partially received request doesn't count. */
bool connection_is_idle(const struct client_connection *client);
/* Evicts a connection to free a slot for a new one. Returns false if the new connection must be rejected instead. */
bool connections_evict_one(struct connections *clients);

/* Stops or resumes reading from the client. */
void connection_pause(struct client_connection *client, bool paused);
/* Returns how much work (base/work.h) may be spent on the connection's input now. If there is no budget, calls
   connection_yield and returns 0. */
uint64_t connection_budget(struct client_connection *client);
/* Returns true if the connection has buffered a large request, which might be incomplete. */
bool connection_has_large_input(const struct client_connection *client);
/* Yields to other connections. The scheduler calls client->resume.on_result later. */
void connection_yield(struct client_connection *client);

/* ---- connection_usage.c ---- */
/* Establishes a guest if that is possible now, or makes a connection a guest again if client->flow.owner is 0. */
void connection_update_guest_status(struct client_connection *client);
/* Recomputes client->usage in O(1). A dead connection has none. */
void connection_update_usage(struct client_connection *client);
/* Does that, and also asks the kernel what it keeps for the socket. */
void connection_update_kernel_usage(struct client_connection *client);
/* Implements api_transport.count_memory. */
void connection_count_stream_memory(struct client_connection *client, int64_t change_bytes);

/* ---- connection_memory.c ---- */
/* Frees nearly all memory of a dead connection. The struct itself stays until a flush. */
void connection_release(struct client_connection *client);
/* Measures the memory, and closes connections if far too much is in use. That frees their calls, and their `http1` and
   `http2`. So call it only where no function of a call or of a protocol is running. */
void connections_enforce_memory(struct connections *clients);
/* Adapts the budget to the memory limit and the store, and also closes connections for a small excess. Call it before each
   sweep, under the same condition. */
void connections_review_memory(struct connections *clients);

/* ---- connection_uploads.c ---- */
/* A request up to this size needs no admission. */
#define SMALL_REQUEST_BYTES_MAX HTTP2_STREAM_WINDOW_BYTES_DEFAULT
/* Once a large HTTP/1.1 body has had to wait, or was discarded, the kernel buffers only about this much for its socket, as it does for a new
   one. It would otherwise take all of the connection's next uploads, and they wouldn't wait at the client. */
#define WAITING_UPLOAD_BYTES_MAX (64u * 1024)
/* Begins an upload whose call has valid credentials, or needs none. `on_admitted` is called at once, or after a wait. */
void upload_begin(struct upload *upload, struct client_connection *client, size_t bytes,
                  void (*on_admitted)(struct upload *upload));
/* Returns the counter to which the arriving bytes of an admitted upload must be added, or NULL if they don't count. */
size_t *upload_progress_counter(const struct upload *upload);
/* Call it when all has arrived. Does nothing if the upload hasn't begun. */
void upload_complete(struct upload *upload);
/* Call it when the call has its result, or is freed. Does nothing if the upload hasn't begun. */
void upload_end(struct upload *upload);
/* Ends the uploads that haven't arrived yet. */
void connection_cancel_uploads(struct client_connection *client);
/* Call it at each sweep. Stops counting the uploads that have stalled. */
void connection_review_uploads(struct client_connection *client, time_ns now);
/* Call it before each sweep. Finds out whether the admitted uploads have stalled. */
void connections_review_uploads(struct connections *clients, time_ns now);
/* Admits the waiting uploads that fit now. */
void connections_admit_uploads(struct connections *clients);
/* Returns true if it is the turn of a waiting upload that fits now. */
bool connections_can_admit_upload(const struct connections *clients);

/* ---- connection_shedding.c; for HTTP/2 connections ---- */
/* Returns true if this member sheds clients. */
bool connections_shed(const struct connections *clients);
/* Call it with each new connection. */
void connection_park_if_shed(struct client_connection *client);
/* Frees the rounds that no longer matter at this time; all of them at TIME_NS_NEVER. */
void connections_forget_shed_rounds(struct connections *clients, time_ns now);
/* Call it when a Go client's keep-alive stream ends because this member can no longer serve. */
void connection_divert_renewals(struct client_connection *client);
/* Continues the failover check, and acts on its verdict. Call it after input, and at each sweep. */
void connection_review_shedding(struct client_connection *client);
/* Counts the clients that aren't shed, and logs why. Call it after each sweep. */
void connections_count_staying(struct connections *clients, time_ns now);

/* ---- connection_load.c ---- */
/* Sets the identity of a new connection. */
void connection_identify_host(struct client_connection *client);
/* Drops the identity of a connection that is freed. */
void connection_forget_identity(struct client_connection *client);
/* For net_listener_handler.handshake_failed. `user` is the struct client_listener. */
void connections_count_failed_handshake(void *user, const char *address, time_ns cpu_time);
/* Closes the periods of the load that have ended. */
void connections_advance_load(struct connections *clients, time_ns now);
/* Returns a reference to the sender of a request with these headers. Its user is that of the previous request. */
struct load_client *connection_identify_program(struct client_connection *client,
                                                const struct forwarded_client *forwarded,
                                                const struct http1_header *headers, size_t count);
/* Corrects that user once the call is authenticated. `user_id` is 0 if there is none. */
void connection_identify_user(struct client_connection *client, struct load_call *call, uint64_t user_id);
/* Counts a rejection that has no call, or the connection's eviction. */
void connection_count_rejection(const struct client_connection *client, enum limit limit);
/* Ends the record, if it is in use, and logs the call if it was slow. */
void connection_end_load(const struct client_connection *client, struct load_call *call);

/* Counts a response, or a part of one. */
static inline void connection_count_sent(const struct client_connection *client, struct load_call *call, size_t bytes)
{
    load_count(call, LOAD_BYTES_SENT, bytes);
    if (call->phase != LOAD_IN_SENDING) load_enter_phase(call, LOAD_IN_SENDING, connection_now(client));
}

/* ---- host_header_check.c ---- */
/* Returns true if the connection from `peer_address` came in through a listener on a loopback address. */
bool host_check_is_loopback_listener(const struct client_listener *listener, const char *peer_address);
/* Returns false if the Host header suggests a DNS rebinding attack. docs/guides/reverse-proxy.md, "Browsers", has the
   rules. */
bool host_check_allows(const struct client_connection *client, const struct http1_request *request);

/* ---- remote_clients.c ---- */
enum request_source {
    REQUEST_LOCAL,     /* from a client on the node's own host */
    REQUEST_REMOTE,    /* from a client on another host, over its own connection */
    REQUEST_FORWARDED, /* from a proxy, on behalf of a client that may be on another host */
};
/* Returns where a request with these headers comes from. */
enum request_source remote_client_source(const struct client_connection *client, const struct http1_header *headers,
                                         size_t count);
/* Returns caller.needs_login for a request on this connection. */
bool remote_client_needs_login(const struct client_connection *client, enum request_source source);
/* Warns, at intervals, if the request is about to be rejected because a proxy that the settings don't list has
   forwarded it. Don't call it for health checks, which are served. */
void remote_client_log_if_closed(const struct client_connection *client, enum request_source source);
/* Returns true if the connection's certificate, if any, isn't that of the request's sender. */
bool remote_client_ignores_certificate(const struct client_connection *client, enum request_source source);
/* Like connection_common_name, but returns NULL in that case. */
const char *remote_client_common_name(const struct client_connection *client, enum request_source source);

/* ---- http_call.c ---- */
/* Begins a call. `request` is borrowed until the function returns. It may be only the head of a request with a large body. */
void http_call_begin(struct http_call *call, const struct http1_request *request);
/* Continues a call that began with a head, and has had no response. `request` is borrowed, and is now complete. */
void http_call_add_body(struct http_call *call, const struct http1_request *request);
/* Continues a call with the result of its awaited request. */
void http_call_continue(struct http_call *call, const struct kv_result *result);
/* If the call was deferred until the node is ready (connections_serve), and its wait is over, asks the scheduler for a
   turn in which to start it. */
void http_call_resume_held(struct http_call *call);
void http_call_free(struct http_call *call);

/* ---- connection_http1.c ---- */
void connection_http1_open(struct client_connection *client);
/* Frees client->http1, if there is one, and sets it to NULL. */
void connection_http1_free(struct client_connection *client);
/* Executes buffered requests until one has to wait. */
void connection_http1_process(struct client_connection *client);
/* Returns true if the response in progress is an unbounded stream, such as a watch. */
bool connection_http1_is_endless(const struct client_connection *client);
/* Called at each flush. Continues a streamed response. */
void connection_http1_flush(struct client_connection *client);
/* Returns true if a streamed response has requested a `drained` event, and the queued output is now short enough. */
bool connection_http1_is_drained(const struct client_connection *client);
/* Called about once a second. Enforces timeouts. */
void connection_http1_sweep(struct client_connection *client, time_ns now);
/* Starts shutdown: disables keep-alive, and aborts an unbounded streamed response. */
void connection_http1_stop(struct client_connection *client);
/* Responds with an error, and then closes the connection. */
void connection_http1_reject(struct client_connection *client, enum error error);

/* ---- connection_http2.c ---- */
void connection_http2_open(struct client_connection *client);
/* Frees client->http2, if there is one, and sets it to NULL. */
void connection_http2_free(struct client_connection *client);
/* Processes input until work_done() reaches `work_end`. Returns the number of bytes consumed. */
size_t connection_http2_receive(struct client_connection *client, struct bytes bytes, uint64_t work_end);
/* Called at each flush. Appends pending frames to client->out. */
void connection_http2_flush(struct client_connection *client);
/* Called about once a second. Enforces the timeouts of the connection and its calls. */
void connection_http2_sweep(struct client_connection *client, time_ns now);
/* Starts shutdown: rejects new calls and aborts unbounded streams. Other calls run to completion. */
void connection_http2_stop(struct client_connection *client);

/* ---- http2_call.c ---- */
/* Creates, runs and frees the calls. Its user pointer is the struct client_connection. */
extern const struct grpc_handler http2_calls_handler;
/* Call it at each sweep. Enforces the deadlines of the connection's calls, and gives each stream its tick. */
void http2_calls_sweep(struct client_connection *client, time_ns now);
/* Call it at each sweep while this member sheds clients. Ends the streams that should resume at another member. */
void http2_calls_shed_streams(struct client_connection *client, time_ns now);
/* Like http_call_resume_held, for all calls of the connection. */
void http2_calls_resume_held(struct client_connection *client);
/* Aborts the connection's unbounded streams, at shutdown. */
void http2_calls_stop(struct client_connection *client);
/* Called about once a second. Frees the pooled http2_call structs that have stayed unused since this function last
   ran. */
void http2_calls_trim(struct connections *clients);
void http2_calls_free_spares(struct connections *clients);

#endif
