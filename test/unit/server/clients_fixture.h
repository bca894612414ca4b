/*
 * clients_fixture.h - runs server/connections.c over the log of a cluster with one member, and sockets that accept as
 * many bytes as a test allows.
 */
#ifndef CORACLE_TEST_CLIENTS_FIXTURE_H
#define CORACLE_TEST_CLIENTS_FIXTURE_H

#include "../api/fixture.h"
#include "server/connections.h"

#define CLIENTS_SOCKETS_MAX 1024u
#define CLIENTS_REQUESTS_MAX 4096u

/* A client's connection, as the client sees it. */
struct client_socket {
    struct clients_fixture *fixture;
    const struct net_stream_handler *handler;
    void *user;
    const char *common_name; /* in the client's certificate; NULL if there is none */
    size_t window_bytes;     /* bytes that the client's system still accepts from the server; SIZE_MAX: no limit */
    struct buffer queue;
    struct buffer received; /* by the client */
    struct buffer taken;    /* the last result of socket_take */
    size_t received_bytes;  /* total */
    bool discards;          /* received bytes are counted, but not kept */
    bool open;              /* the server has this connection */
    bool closing;           /* the server closed the connection, but queued bytes are still sent */
    bool ended;             /* all queued bytes were sent after `closing` */
    bool reset;             /* the server aborted the connection */
    bool paused;
    size_t kernel_bytes; /* the result of net_kernel_bytes */
};

struct clients_fixture {
    struct fixture node; /* its replog and host; `error` is the result of proposals and reads */
    struct server_config config;
    struct server_ports ports;
    struct net net;
    struct loop loop;
    time_ns now;
    struct connections *clients;
    struct authenticator *authenticator;
    const struct net_listener_handler *listener;
    void *listener_user;
    struct client_socket sockets[CLIENTS_SOCKETS_MAX];
    uint32_t socket_count, send_count;
    struct {
        uint64_t request;
        time_ns deadline;
        struct entry *command; /* NULL if the request isn't a command, for example a read */
    } requests[CLIENTS_REQUESTS_MAX];
    uint32_t request_count;

    const char *peer_address; /* of the next connections */
    /* If not NULL, this is called with each request that the server submits. */
    void (*observe)(const struct awaited_request *request);
};

/* `memory_max` is the setting connection_memory_max. */
void clients_open(struct clients_fixture *fixture, uint64_t memory_max);
void clients_close(struct clients_fixture *fixture);

/* Connects a client. Its socket accepts all bytes until socket_read sets a limit. */
struct client_socket *clients_connect(struct clients_fixture *fixture);
/* Sends bytes from the client to the server. */
void socket_send(struct client_socket *socket, struct bytes bytes);
void socket_say_text(struct client_socket *socket, const char *text);
/* Lets the client read up to `bytes` bytes that are queued or arrive later. SIZE_MAX removes the limit. */
void socket_read(struct client_socket *socket, size_t bytes);
/* Returns all received bytes as text, and clears them. The text is borrowed until the next call. */
const char *socket_take(struct client_socket *socket);

/* Removes the client's end and all its state. Only the client that connected last may leave. */
void socket_leave(struct client_socket *socket);

/* Ends one loop iteration: completes pending requests, notifies watchers and sends the responses. Returns true if
   another iteration should follow at once. */
bool clients_run_iteration(struct clients_fixture *fixture);
/* Runs iterations until there is nothing left to do. */
void clients_settle(struct clients_fixture *fixture);
/* Lets time pass in steps of one second. */
void clients_wait(struct clients_fixture *fixture, unsigned seconds);

/* clients_memory returns the bytes that the process has allocated. clients_memory_peak returns the highest value since
   its last call, including values within a loop iteration. */
size_t clients_memory(void);
size_t clients_memory_peak(void);

#endif
