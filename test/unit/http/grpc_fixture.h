/*
 * grpc_fixture.h - a gRPC connection for tests of http/grpc.h. Its handler records every event, and does little else.
 *
 * The path selects the handler's reaction:
 *     /t/Echo     echoes each message, and finishes with OK when the client half-closes
 *     /t/Unary    echoes the first message, and finishes with OK at once
 *     /t/Fail     fails at once with code 5 and "no: 100% über"
 *     /t/Silent   does nothing by itself
 *     /t/Hold     holds the call from the beginning
 *     /t/Stream   begins the response at once, and nothing else
 *     any plain path responds with 200 and "body=N query=…"; /wait never responds
 */
#ifndef CORACLE_TEST_GRPC_FIXTURE_H
#define CORACLE_TEST_GRPC_FIXTURE_H

#include "http/grpc.h"
#include "http/http2_internal.h"
#include "http2_frames.h"

struct grpc_fixture {
    struct http2 *grpc;
    struct frame_reader reader;
    struct buffer in;     /* bytes that the test will send next */
    struct buffer events; /* events that the handler received, one per line */
    struct buffer sent;   /* frames that the server sent, one per line */
    time_ns now;
    size_t piece;     /* bytes per call when feeding; 0: all at once */
    size_t out_max;   /* the size limit for http2_out */
    size_t out_bytes; /* total bytes that the server sent */
    uint32_t drained_count;
    size_t refill; /* when the call has drained, send a message of this many bytes, and set the low-water mark again */
    bool quiet;    /* record no lines for messages and similar events */
};

void grpc_fixture_init(struct grpc_fixture *fixture, const struct http2_limits *limits);
/* Sends the client's connection preface, and discards the server's. */
void exchange_prefaces(struct grpc_fixture *fixture);
void grpc_fixture_free(struct grpc_fixture *fixture);

/* Feeds `in` to the connection, and clears it. */
void feed_server(struct grpc_fixture *fixture);
/* Feeds `in`, and collects all of the server's output. */
void run_server(struct grpc_fixture *fixture);

/* These functions compare the record with `expected`, and clear it. Each line of `expected` ends with \n. */
void expect_events(struct grpc_fixture *fixture, const char *expected);
void expect_sent(struct grpc_fixture *fixture, const char *expected);
/* Returns true if a line of `sent` begins with `beginning`. Doesn't clear `sent`. */
bool was_sent(const struct grpc_fixture *fixture, const char *beginning);
/* Newer versions of nghttp2 close the connection where older ones reset a stream, as RFC 9113 §5.4.1 allows. */
#define STREAM_ERRORS_MAY_BE_FATAL (nghttp2_version(0)->version_num > 0x014000)
void clear_records(struct grpc_fixture *fixture);

#endif
