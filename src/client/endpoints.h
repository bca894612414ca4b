/*
 * endpoints.h - a client's endpoint list: parsing, failover order, backoff, and diagnostics for failed connections.
 */
#ifndef CORACLE_CLIENT_ENDPOINTS_H
#define CORACLE_CLIENT_ENDPOINTS_H

#include "base/bytes.h"
#include "base/types.h"
#include "port/net.h"

#define CLIENT_ENDPOINTS_MAX 16u
#define CLIENT_PORT_DEFAULT 7777u
/* The initial backoff after a round in which every endpoint failed. */
#define CLIENT_RETRY_PAUSE (20 * TIME_NS_PER_MS)
/* The maximum backoff. Streaming calls may retry indefinitely, so the backoff grows while all endpoints keep failing,
   to reduce the load on a struggling cluster. */
#define CLIENT_RETRY_PAUSE_MAX (500 * TIME_NS_PER_MS)
#define CLIENT_UNTRUSTED_BYTES 400u /* buffer size for a TLS error message */
/* An endpoint's head start, after which the next one is dialed beside it (RFC 8305 §5). It includes DNS, TLS and the
   HTTP/2 preface, and is long enough for a name's second address to connect. */
#define CLIENT_DIAL_DELAY (250 * TIME_NS_PER_MS)
/* If there are several endpoints, one has failed unless it sends its HTTP/2 preface within this time. DNS and TLS may
   be slow for all endpoints. So the time doubles after each round of timeouts, up to CLIENT_CONNECT_DOUBLINGS_MAX times. */
#define CLIENT_CONNECT_TIMEOUT (1 * TIME_NS_PER_S)
#define CLIENT_CONNECT_DOUBLINGS_MAX 6u

struct client_endpoint {
    char host[ADDRESS_BYTES_MAX + 1]; /* a path of a Unix socket if it contains a slash; the port is then 0 */
    uint16_t port;
};

#define CLIENT_ENDPOINT_TEXT_BYTES ADDRESS_TEXT_BYTES
/* Writes the endpoint as client_endpoints_parse reads it. */
static inline void client_endpoint_text(const struct client_endpoint *endpoint, char text[CLIENT_ENDPOINT_TEXT_BYTES])
{
    static const char scheme[] = "unix://";
    size_t size = endpoint->port == 0 ? strlen(scheme) : 0;
    memcpy(text, scheme, size);
    address_format(text + size, CLIENT_ENDPOINT_TEXT_BYTES - size, endpoint->host, endpoint->port);
}

/* Formats the endpoint for the :authority header. A Unix socket becomes "localhost". */
static inline void client_endpoint_authority(const struct client_endpoint *endpoint,
                                             char text[CLIENT_ENDPOINT_TEXT_BYTES])
{
    static const struct client_endpoint local = {.host = "localhost", .port = 80};
    client_endpoint_text(endpoint->port == 0 ? &local : endpoint, text);
}

/* Consumes the next endpoint of a comma-separated list, and trims whitespace. Returns false at the end of the list. */
bool client_endpoints_split_next(const char **list, struct bytes *out);

/* Returns true if an endpoint in the list begins with `scheme`, for example "https://". */
bool client_endpoints_have_scheme(const char *text, const char *scheme);

/* Why an endpoint failed. Each cause has a different remedy, so error messages distinguish them. */
enum client_failure {
    CLIENT_UNTRIED,
    CLIENT_NO_ADDRESS,         /* DNS resolution failed */
    CLIENT_CONNECTION_REFUSED, /* nothing listens on the port */
    CLIENT_UNREACHABLE,        /* no connection in time, or no route */
    CLIENT_SILENT,             /* accepts connections, but doesn't respond */
    CLIENT_CLOSED_BY_PEER,     /* closed the connection without responding */
    CLIENT_PEER_PORT,          /* speaks the peer protocol */
    CLIENT_UNKNOWN_PROTOCOL,   /* some other service is listening */
    CLIENT_TLS_REQUIRED,       /* accepts only TLS */
    CLIENT_OTHER_CLUSTER,      /* isn't a pod of client_credentials.stateful_set */
    /* The next two are TLS failures, whose error message is in client_endpoints.untrusted. */
    CLIENT_UNSECURED, /* closed during the handshake, or doesn't support TLS */
    CLIENT_UNTRUSTED, /* one side rejected the other's certificate */
};

/*
 * Parses a list "host:port,host:port,…". Allows an "http://" or "https://" prefix, a trailing '/', spaces, and a
 * trailing comma. "unix://PATH" is a Unix socket. An endpoint without a port gets `default_port`, or is invalid if that
 * is 0. Stores up to CLIENT_ENDPOINTS_MAX endpoints in `out`, and returns their number. If the list is invalid, returns
 * 0 and appends a message to `problem`.
 */
uint32_t client_endpoints_parse(const char *text, uint16_t default_port, struct client_endpoint *out,
                                struct buffer *problem);

struct client_endpoints {
    struct client_endpoint list[CLIENT_ENDPOINTS_MAX];
    uint32_t count;
    uint32_t current;  /* the one in use, or else the one that was dialed last, or is dialed next */
    uint32_t failures; /* consecutive failures; the caller resets this on success */
    enum client_failure last_failures[CLIENT_ENDPOINTS_MAX]; /* per endpoint; recorded by the caller */
    char untrusted[CLIENT_ENDPOINTS_MAX][CLIENT_UNTRUSTED_BYTES];
    char tried[CLIENT_ENDPOINTS_MAX][NET_TRIED_TEXT_BYTES]; /* the addresses of its name, if it wasn't connected */
    bool responded; /* some endpoint has responded at least once; set by the caller */
};

/* `count` is 1 to CLIENT_ENDPOINTS_MAX. `first` is taken modulo `count`. */
struct client_endpoints client_endpoints_of(const struct client_endpoint *list, uint32_t count, uint32_t first);
void client_endpoints_next(struct client_endpoints *endpoints);
/* Counts a failure of the current endpoint. Returns true if this completes a round, in which every endpoint has failed
   once. The caller then backs off or aborts. */
bool client_endpoints_count_failure(struct client_endpoints *endpoints);
/* Returns how many endpoints haven't failed in this round. */
uint32_t client_endpoints_left_in_round(const struct client_endpoints *endpoints);
/* Returns true if retrying is useless: certificate verification failed at every endpoint, and none has ever responded.
   A client that has connected before keeps retrying, since its certificate might be accepted again. */
bool client_endpoints_never_trusted(const struct client_endpoints *endpoints);
/* Returns true if certificate verification failed at more than half of the endpoints. It doesn't require all of them,
   so that an expired certificate is reported even while some member is down. */
bool client_endpoints_are_mostly_untrusted(const struct client_endpoints *endpoints);
/* Returns the delay before all endpoints are tried again. The delay grows slowly, so that the client reconnects quickly
   after a short outage: it increases by CLIENT_RETRY_PAUSE after every endpoint has failed eight more times. */
time_ns client_endpoints_backoff(const struct client_endpoints *endpoints);

/* Classifies the failure of an endpoint whose stream closed before it responded. */
enum client_failure client_failure_of_close(enum net_close_reason reason);
/* Records why endpoint `number` failed. A timeout doesn't overwrite an earlier TLS error. */
void client_endpoints_record_failure(struct client_endpoints *endpoints, uint32_t number, enum client_failure failure);
/* Records why endpoint `number` failed, given the reason for which its connection closed. For a TLS failure, also
   copies net->error_text. */
void client_endpoints_record_close(struct client_endpoints *endpoints, uint32_t number, enum net_close_reason reason,
                                   const struct net *net);
/* Records why a connection to endpoint `number` has failed, or hasn't succeeded so far, given its stream's net_lookup. */
void client_endpoints_record_dial(struct client_endpoints *endpoints, uint32_t number, const struct net_lookup *dial,
                                  const struct net *net);
/* Classifies a server that doesn't speak HTTP/2 by the first bytes that it sent. */
enum client_failure client_failure_of_bytes(struct bytes first);
/* Appends a human-readable cause and remedy for each failed endpoint. */
void client_endpoints_explain(const struct client_endpoints *endpoints, struct buffer *out);

#endif
