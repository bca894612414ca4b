/*
 * bench_generator.h - the load generator of `coracle bench`: many concurrent requests on many connections, in one epoll
 * loop.
 *
 * It doesn't use src/client, because its own overhead must be negligible: two system calls per connection and loop
 * iteration, and a few microseconds per request.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_GENERATOR_H
#define CORACLE_CLI_BENCH_BENCH_GENERATOR_H

#include "cli/bench/bench_content.h"
#include "cli/bench/histogram.h"
#include "client/client.h"
#include "client/generator_calls.h"
#include "os/net/socket.h"

enum bench_operation {
    BENCH_PUT,    /* puts random keys */
    BENCH_GET,    /* gets random keys */
    BENCH_MIXED,  /* gets and puts */
    BENCH_FILL,   /* puts each key once, in order */
    BENCH_VERIFY, /* gets each key once, and checks its value */
    BENCH_TXN,   /* gRPC: a transaction puts a random key if its revision is the one last seen, and otherwise gets it */
    BENCH_LEASE, /* gRPC: each lane (a sequential client) has a lease, and renews it */
    BENCH_WATCH, /* gRPC: puts random keys; a put is done when all watchers of the key have its event */
};

struct bench_generator_options {
    enum bench_operation operation;
    const struct client_endpoint *endpoints;
    uint32_t endpoint_count;
    bool spread; /* spread the connections over all endpoints; otherwise all use the first one, as long as it is
                          up */
    const struct bench_protocol *protocol; /* &bench_grpc or &bench_http1 */
    bool serializable;                     /* gRPC: gets are served from the node's local state */
    const char *token;                     /* the auth token, or NULL */
    struct connection_security *security;  /* NULL without TLS */
    uint32_t connection_count;
    /* The number of requests in flight per connection; 1 for REST. Except for BENCH_WATCH, connection_count * lanes
       must not exceed the number of keys. */
    uint32_t lanes;
    uint64_t count;        /* number of requests; 0 means no limit. Ignored by fill and verify */
    time_ns duration;      /* 0 means no limit */
    uint64_t rate;         /* requests per second, evenly spaced; 0 means as many as possible */
    uint32_t read_percent; /* the share of gets, for BENCH_MIXED */
    /*
     * For BENCH_WATCH: the number of watchers. Each watches one key, assigned round-robin, and a connection's watchers
     * share one stream. If BENCH_FILL ran before, the watchers first receive the events of its puts. The measured puts
     * begin after all those events have arrived.
     */
    uint64_t watchers;
    /* Called when all connections are open and all watchers exist. The measurement begins now. */
    void (*prepared)(void *user);
    void *user;
    uint64_t seed;
    bool progress; /* print a line every second to stderr */
    struct bench_content *content;
};

#define BENCH_BAD_SHOWN 5u

struct bench_generator_result {
    /* Latencies of successful requests; with a rate limit, measured from when a request was due. */
    struct histogram latency;
    uint64_t good;    /* successful responses (2xx, or 404 for a get); for BENCH_WATCH, events received */
    uint64_t missing; /* gets that found no key */
    uint64_t failed;  /* error responses */
    uint64_t broken;  /* requests in flight when their connection broke */
    int first_failed_status;
    time_ns elapsed;
    time_ns cpu; /* CPU time of this process */
    /* For BENCH_WATCH: the number of puts for which the response and all watch events have arrived. */
    uint64_t puts;
    /* The time from the start until all watchers were created, and until they had received all events of BENCH_FILL. */
    time_ns watchers_made, past_seen;
    /* For BENCH_VERIFY: the number of keys that failed verification, and the first few of them. */
    uint64_t bad;
    struct {
        uint64_t number;
        enum bench_verdict verdict;
    } bad_shown[BENCH_BAD_SHOWN];
};

/* Runs until all requests are done. Returns false if a host can't be resolved, no request succeeds for 30 s, a watcher
   is lost, or SIGINT arrives. */
bool bench_generator_run(const struct bench_generator_options *options, struct bench_generator_result *out);

/* ==== between the engine and the protocols ==== */

/*
 * bench_generator.c schedules requests, owns the sockets and counts responses. A struct bench_protocol encodes requests
 * and decodes responses.
 *
 * A lane is a sequential client: it has one request in flight at a time. Each key belongs to one lane, except in
 * BENCH_WATCH, where lanes share keys.
 */

enum lane_state { LANE_WAITING, LANE_BACKING_OFF, LANE_FREE, LANE_DONE };

struct lane {
    struct bench_connection *connection;
    uint32_t number;
    enum lane_state state;
    time_ns resume_at;      /* for LANE_BACKING_OFF */
    struct lane *next_free; /* for LANE_FREE: the next lane waiting for a request to become due */
    time_ns started;        /* when the request in flight started, or was due */
    bool is_put;
    bool again;        /* the next request is for the same key */
    uint64_t key;      /* the key of the request in flight */
    uint64_t next_key; /* the next key, for fill and verify */
    /* gRPC */
    struct generator_caller caller;
    uint64_t revision; /* for BENCH_TXN: the revision of last_key in the latest response */
    uint64_t last_key;
    /* For BENCH_WATCH. `put` identifies the put in flight, and is embedded in the written value as its generation
       number. `put` modulo the lane count is the lane's number, so a watch event can be traced to its lane. `unseen` is
       the number of messages still expected for that put: its response and its watch events. */
    uint32_t put;
    uint64_t unseen;
};

struct bench_connection {
    struct os_connection link;
    bool connecting; /* the TCP or TLS handshake is in progress */
    bool secured;    /* the TLS handshake has started */
    bool ready;      /* open, and the protocol has called bench_on_ready */
    uint32_t endpoint;
    time_ns retry_at; /* when to connect again, if there is no socket */
    struct lane *lanes;
    struct buffer out; /* encoded requests, of which the first `sent` bytes have been sent */
    size_t sent;
    bool waits_to_send;
    /* For HTTP/1.1, the request template for puts, patched with each key and value; for gRPC, the value to put. */
    struct buffer put;
    struct buffer received; /* HTTP/1.1: the response so far; gRPC: the server's first frame header */
    /* HTTP/1.1 */
    struct buffer get; /* the request template for gets */
    /* gRPC */
    struct bench_generator *generator;
    struct generator_calls *calls;
    struct generator_caller watching; /* receives the responses for all of this connection's watchers */
    uint64_t first_watcher, end_watcher;
};

struct bench_generator;

struct bench_protocol {
    /* Called when the socket is open. Leads to bench_on_ready, at once or in `receive`. */
    void (*open)(struct bench_generator *generator, struct bench_connection *connection);
    /* Called when the connection is closed. The protocol needn't fail the requests in flight: bench_generator.c does
       that. */
    void (*close)(struct bench_connection *connection);
    /* Queues the lane's request, according to lane->is_put and lane->key. */
    void (*request)(struct bench_generator *generator, struct lane *lane);
    /* Consumes received bytes. Returns false if they are malformed, or if the connection must be closed. */
    bool (*receive)(struct bench_generator *generator, struct bench_connection *connection, struct bytes bytes);
    /* Moves pending output into connection->out. NULL if `request` writes there directly. */
    void (*gather)(struct bench_connection *connection);
};

const struct bench_generator_options *generator_options(const struct bench_generator *generator);

/* Lets the connection's lanes send requests. Without TLS, nothing may carry the auth token before the server has shown
   that it speaks plain HTTP: the address may come from the list of members, and be that of a TLS port. */
void bench_on_ready(struct bench_generator *generator, struct bench_connection *connection);

/* bench_on_response: the request succeeded, and the lane starts its next one. `value` is the result of a get; its data
   is NULL if the key was missing. bench_on_rejection: the request failed with `status`, and the lane backs off. */
void bench_on_response(struct bench_generator *generator, struct lane *lane, struct bytes value);
void bench_on_rejection(struct bench_generator *generator, struct lane *lane, int status);

/* Callbacks for BENCH_WATCH. They report that a watcher was created, received an event, or was lost. A lost watcher
   aborts the run. */
void bench_watcher_created(struct bench_generator *generator);
void bench_event(struct bench_generator *generator, struct bytes value);
void bench_watcher_lost(struct bench_generator *generator);

/*
 * The etcd v3 API, with many lanes per connection. It also works against etcd.
 */

extern const struct bench_protocol bench_grpc;

/*
 * The REST API over HTTP/1.1, with keep-alive and without pipelining: one lane per connection.
 */

extern const struct bench_protocol bench_http1;

#endif
