/*
 * bench_load_internal.h - the types and functions that the two protocols use. Internal to `coracle bench`.
 *
 *     bench_load.c    lanes choose requests, connections have sockets, answers are counted
 *     bench_http1.c   REST: a connection has one lane
 *     bench_grpc.c    etcd's interface: a connection has as many lanes as one likes
 *
 * A lane has one request under way at a time. Each key belongs to one lane, except in BENCH_WATCH, where lanes share
 * keys.
 */
#ifndef CORACLE_CLI_BENCH_BENCH_LOAD_INTERNAL_H
#define CORACLE_CLI_BENCH_BENCH_LOAD_INTERNAL_H

#include "cli/bench/bench_load.h"
#include "client/load_calls.h"
#include "os/socket.h"

enum lane_state { LANE_WAITING, LANE_BACKING_OFF, LANE_FREE, LANE_DONE };

struct lane {
    struct bench_connection *connection;
    uint32_t number;
    enum lane_state state;
    time_ns resume_at;      /* for LANE_BACKING_OFF */
    struct lane *next_free; /* for LANE_FREE: the next lane in the list of lanes that wait until a request is due */
    time_ns started;        /* when the request under way began, or when it was due */
    bool is_put;
    bool again;        /* the next request is for the same key */
    uint64_t key;      /* the key of the request under way */
    uint64_t next_key; /* the next key, for fill and verify */
    /* gRPC */
    struct load_caller caller;
    uint64_t revision; /* for txn: the revision of last_key, as the lane last saw it */
    uint64_t last_key;
    /* For watch. `put` is the number of the put under way, which its value contains. Modulo the number of lanes, it is
       the lane's number. `unseen` counts the answer and the events that are still to come. */
    uint32_t put;
    uint64_t unseen;
};

struct bench_connection {
    struct os_connection link;
    bool connecting; /* the socket isn't open yet, or a handshake is under way */
    bool secured;    /* the handshake has begun */
    bool ready;      /* the server has finished the handshake too, as far as the protocol tells */
    uint32_t endpoint;
    time_ns retry_at; /* when to connect again, if there is no socket */
    struct lane *lanes;
    struct buffer out; /* requests; the first `sent` bytes are sent */
    size_t sent;
    bool waits_to_send;
    struct buffer put; /* HTTP/1.1: a whole request, whose key and value are replaced each time; gRPC: a value */
    /* HTTP/1.1 */
    struct buffer get; /* the same for gets */
    struct buffer received;
    /* gRPC */
    struct bench_load *load;
    struct load_calls *calls;
    struct load_caller watching; /* receives the watchers' stream */
    uint64_t first_watcher, end_watcher;
};

struct bench_load;

struct bench_protocol {
    bool
        server_sends_first; /* the server sends something before the first answer, so the client can tell when it is ready */
    /* Called when the socket is open. */
    void (*open)(struct bench_load *load, struct bench_connection *connection);
    /* Called when the connection is gone. bench_load.c informs the lanes. */
    void (*close)(struct bench_connection *connection);
    /* Begins the lane's request, as lane->is_put and lane->key say. */
    void (*request)(struct bench_load *load, struct lane *lane);
    /* Takes bytes that arrived. Returns false if they aren't valid answers, or if the connection is to be closed. */
    bool (*receive)(struct bench_load *load, struct bench_connection *connection, struct bytes bytes);
    /* Moves the bytes to send into connection->out. NULL if they are there already. */
    void (*gather)(struct bench_connection *connection);
};

const struct bench_load_options *load_options(const struct bench_load *load);

/* bench_on_response: the lane's request got 2xx or OK, and the lane begins its next one. `value` is what a get found; its
   data is NULL if the key wasn't there. bench_on_rejection: the request was refused with `status`, and the lane rests. */
void bench_on_response(struct bench_load *load, struct lane *lane, struct bytes value);
void bench_on_rejection(struct bench_load *load, struct lane *lane, int status);

/* For watch: a watcher was created; a watcher received an event; a watcher was lost, which ends the run. */
void bench_watcher_created(struct bench_load *load);
void bench_event(struct bench_load *load, struct bytes value);
void bench_watcher_lost(struct bench_load *load);

#endif
