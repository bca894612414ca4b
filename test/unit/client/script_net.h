/*
 * script_net.h - a fake network and clock for tests of clients. A test decides every event, and compares the trace of
 * the client's actions.
 */
#ifndef CORACLE_TEST_SCRIPT_NET_H
#define CORACLE_TEST_SCRIPT_NET_H

#include "port/loop.h"
#include "port/net.h"

#define SCRIPT_STREAMS_MAX 64

struct net_stream {
    struct script_net *script;
    unsigned number;
    char host[8];
    const struct net_stream_handler *handler;
    void *user;
    struct net_lookup lookup;
    bool open;
    bool paused;
};

struct script_net {
    struct net net;
    struct loop loop;
    time_ns now;
    struct net_stream streams[SCRIPT_STREAMS_MAX];
    unsigned stream_count;
    struct buffer trace; /* "connect 0 host:port", "abort 0", and lines that the test adds */
    void (*written)(struct net_stream *stream, const struct bytes *parts, size_t part_count);
};

void script_net_init(struct script_net *script,
                     void (*written)(struct net_stream *stream, const struct bytes *parts, size_t part_count));
/* Frees the script. All streams must be closed. */
void script_net_free(struct script_net *script);

/* Returns the stream that was opened last. If `host` isn't NULL, returns the last one to that host. */
struct net_stream *script_net_last(struct script_net *script, const char *host);
/* Closes the stream from the network's side, and notifies the client. */
void script_net_end(struct net_stream *stream, enum net_close_reason reason);

/* Compares the trace since the last call with `expected`. */
void script_net_expect(struct script_net *script, const char *expected);

#endif
