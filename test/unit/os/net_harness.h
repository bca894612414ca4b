/*
 * net_harness.h - a network with a listener, and ends of streams that check and record their callbacks.
 *
 * Clients and servers live in one loop and one network; a plain socket plays a peer that must misbehave. Tests
 * without plain sockets run once more over TLS.
 */
#ifndef CORACLE_TEST_OS_NET_HARNESS_H
#define CORACLE_TEST_OS_NET_HARNESS_H

#include <stdio.h>

#include "../unit.h"
#include "base/logger.h"
#include "os/net/net.h"
#include "os/net/tls.h"

#define STREAMS_MAX 5000

/* One end of a stream, as its user sees it. */
struct end {
    struct net_stream *stream; /* NULL once it is gone */
    struct buffer received;
    bool keep; /* keep the received bytes */
    size_t received_count;
    bool connected;
    int drained;
    bool ended;
    bool closed;
    enum net_close_reason reason;
    void (*on_connected)(struct end *end);
    void (*on_received)(struct end *end, struct bytes bytes);
    void (*on_drained)(struct end *end);
    void (*on_closed)(struct end *end);
};

extern struct test {
    struct os_loop *loop;
    struct os_net *os_net;
    struct os_tls *tls; /* NULL if streams don't use TLS */
    struct net *net;
    struct net_listener *listener;
    uint16_t port;
    bool within_call; /* no callback may come while this is set */
    bool in_loop;
    bool halves; /* accepted streams are notified when the peer half-closes */

    struct end clients[STREAMS_MAX];
    size_t client_count;
    struct end servers[STREAMS_MAX];
    size_t server_count;
    char peer[80];
    void (*on_accepted)(struct end *end); /* called after the stream was attached */
    enum { ATTACH, CLOSE_WHEN_ACCEPTED, ABORT_WHEN_ACCEPTED, STOP_WHEN_ACCEPTED } accepting;

    bool (*until)(void);
    void (*on_iteration_end)(void);
    int iterations;
    int received_at_iteration; /* the value of `iterations` when bytes last arrived */

    struct logger logger;
    int warnings;
    char warning[256];
} test;

extern const struct net_listener_handler listener_handler;

/* The loop's handler, for tests that replace it for a while. Its user is `test`. */
extern const struct loop_handler loop_handler;

/* Set up and tear down `test` for each test. A test that hangs is killed. */
int net_test_begin(void **state);
int net_test_finish(void **state);

/* Set up and tear down a group of tests in which all streams use TLS. */
int net_test_use_tls(void **state);
int net_test_use_peer_tls(void **state);
int net_test_forget_tls(void **state);

/* These functions check that no callback comes during the call. */
void write_bytes(struct end *end, const void *data, size_t size);
void write_text(struct end *end, const char *text);
void close_end(struct end *end);
void abort_end(struct end *end);

/* Runs the loop until the condition is true at the end of a loop iteration. Checks the condition at least every 2
   ms. */
void run_until(bool (*until)(void));

/* Does the same as run_until, but only the network wakes the loop. */
void run_events_until(bool (*until)(void));
void run_iterations(int count);

/* Connects the next free end of test.clients. */
struct end *connect_to(const char *host, uint16_t port);
struct end *connect_end(void);

/* Connects a plain, blocking socket, with which the test plays the peer. */
int connect_plain(void);
void reset_plain(int fd);

/* Conditions for run_until, on the first client and the first server end. */
bool one_accepted(void);
bool client_connected(void);
bool client_closed(void);
bool server_closed(void);
bool pair_is_up(void);
bool nothing_is_open(void);

/* Counts the open streams of both ends, including closing ones. */
size_t open_count(void);

/* Callbacks for an end. */
void keep_all(struct end *end);
void close_now(struct end *end);

/* Returns a new array whose contents depend only on the seed. The caller frees it with mem_free. */
uint8_t *random_bytes(size_t size, uint64_t seed);

/* Reads until the end of the stream or an error, and runs the loop meanwhile. Stores recv's last result in *last. */
size_t read_plain(int fd, uint8_t *out, size_t size_max, ssize_t *last);

#endif
