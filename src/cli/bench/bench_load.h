/*
 * bench_load.h - many requests under way on many connections, on one epoll: the engine of `coracle bench`.
 *
 * The engine doesn't use the clients of src/client, since the measurement itself must cost next to nothing: two system
 * calls for each connection and turn, and a few microseconds for each request.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_LOAD_H
#define CORACLE_CLI_BENCH_BENCH_LOAD_H

#include "cli/bench/bench_content.h"
#include "cli/bench/histogram.h"
#include "client/client.h"

enum bench_operation {
    BENCH_PUT,    /* random keys */
    BENCH_GET,    /* random keys */
    BENCH_MIXED,  /* gets and puts */
    BENCH_FILL,   /* puts each key once, in order */
    BENCH_VERIFY, /* gets each key once, and checks its value */
    BENCH_TXN,    /* gRPC: puts a random key if it is unchanged since the lane last saw it; otherwise gets it */
    BENCH_LEASE,  /* gRPC: each lane has a lease, and renews it */
    BENCH_WATCH,  /* gRPC: puts random keys; a put is done when all watchers of the key have its event */
};

struct bench_load_options {
    enum bench_operation operation;
    const struct client_endpoint *endpoints;
    uint32_t endpoint_count;
    bool spread; /* spread the connections over all endpoints; otherwise all use the first one, as long as it is
                          up */
    const struct bench_protocol *protocol; /* &bench_grpc or &bench_http1 */
    bool serializable;                     /* gRPC: the node that is asked answers gets from its own state */
    const char *token;                     /* the user's token; NULL if there is none */
    struct connection_security *security;  /* NULL without TLS */
    uint32_t connection_count;
    uint32_t lanes;   /* requests under way on each connection, 1 for REST. Only watch may have more lanes than keys */
    uint64_t count;   /* number of requests; 0 means no limit. Ignored by fill and verify */
    time_ns duration; /* 0 means no limit */
    uint64_t rate;    /* requests per second, evenly spaced; 0 means as many as possible */
    uint32_t read_percent; /* the share of gets, for BENCH_MIXED */
    /*
     * For watch: the number of watchers. Each one watches one key, all keys in turn, and each connection has one stream
     * for its watchers. If this run filled in the keys, the watchers begin with those events, and no key is put until
     * all of them have arrived.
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

struct bench_load_result {
    struct histogram latency; /* of good answers, from the start of the request or, with a rate, from when it was due */
    uint64_t good;            /* 2xx, and 404 for a get; for watch, the events */
    uint64_t missing;         /* answers with 404 */
    uint64_t failed;          /* all other answers */
    uint64_t broken;          /* connections that broke */
    int first_failed_status;
    time_ns elapsed;
    time_ns cpu; /* CPU time of this process */
    /* For watch. */
    uint64_t puts;
    time_ns watchers_made, past_seen; /* time from the start of the run until all watchers existed, and until they had
                                         the past events */
    /* For verify. */
    uint64_t bad;
    struct {
        uint64_t number;
        enum bench_verdict verdict;
    } bad_shown[BENCH_BAD_SHOWN];
};

/* Runs until all requests are done. Returns false if a host wasn't found, no good answer came for 30 s, a watcher was
   lost, or SIGINT came. */
bool bench_load_run(const struct bench_load_options *options, struct bench_load_result *out);

#endif
