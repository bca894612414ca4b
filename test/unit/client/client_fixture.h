/*
 * client_fixture.h - the client on a fake network, with servers that use http/grpc.h. All events go into one trace.
 *
 * A server echoes each message, and finishes the call when the client half-closes. It never responds to /wait, and
 * rejects calls if the test has set a rejection. Logins get the auth tokens T1, T2 and so on. A plain request gets the
 * server's name.
 */
#ifndef CORACLE_TEST_CLIENT_FIXTURE_H
#define CORACLE_TEST_CLIENT_FIXTURE_H

#include "client/client.h"
#include "http/grpc.h"
#include "script_net.h"

#define CALLS_MAX 16

/* The server's end of a stream. */
struct server {
    struct client_fixture *fixture;
    struct net_stream *stream;
    struct http2 *grpc; /* set when the connection is accepted */
    struct buffer in;
    bool hangs; /* no bytes pass, and neither side is notified */
};

struct rejection {
    enum grpc_status status;
    const char *text;
};

struct client_fixture {
    struct script_net script;                  /* must be first, because streams point to it */
    struct server servers[SCRIPT_STREAMS_MAX]; /* indexed by the number of their stream */
    struct rejection rejections['z'];          /* indexed by the endpoint's name */
    struct rejection login_rejection;          /* for login requests */
    unsigned token_count;
    struct client *client;
    struct client_call *calls[CALLS_MAX]; /* indexed by their letter, from 'A' on */
    const char *next;                     /* the next `closed` callback opens this call */
    struct buffer written;                /* all bytes that the client has sent */
    time_ns wanted;                       /* the deadline that client_process last returned */
    bool in_call;                         /* no callback may come while this is set */
    bool over;                            /* the test has ended, so server events aren't traced */
};

struct client_fixture *client_fixture_new(uint32_t endpoint_count);
void client_fixture_free(struct client_fixture *fixture);
struct server *server_at(struct client_fixture *fixture, const char *host);

/* Runs the client and delivers all bytes, until nothing changes. */
void settle(struct client_fixture *fixture);

void advance_time(struct client_fixture *fixture, time_ns duration);
void accept_connection(struct client_fixture *fixture, const char *host);
void close_connection(struct client_fixture *fixture, const char *host, enum net_close_reason reason);

/* Opens a call and sends its letter. Only /open calls may send further messages; they also need a leader. */
struct client_call *open_call(struct client_fixture *fixture, char letter, const char *path, time_ns timeout,
                              bool idempotent);

void write_call(struct client_fixture *fixture, char letter, const char *path);
void read_call(struct client_fixture *fixture, char letter, const char *path);
void plain_request(struct client_fixture *fixture, char letter, const char *method, const char *path, bool once);
void expect_trace(struct client_fixture *fixture, const char *expected);

#endif
