/*
 * endpoints.h - the nodes that a client may ask, and which one is next.
 */
#ifndef CORACLE_CLIENT_ENDPOINTS_H
#define CORACLE_CLIENT_ENDPOINTS_H

#include "base/bytes.h"
#include "base/types.h"
#include "port/net.h"

#define CLIENT_ENDPOINTS_MAX 16u
#define CLIENT_PORT_DEFAULT 7777u
/* The pause between two rounds through all endpoints, if each of them failed. */
#define CLIENT_RETRY_PAUSE (20 * TIME_NS_PER_MS)
/* The longest pause of a stream. Streams may wait for any time, and must not burden a cluster that has problems. So
   their pause grows with the number of rounds that failed. */
#define CLIENT_RETRY_PAUSE_MAX (500 * TIME_NS_PER_MS)
#define CLIENT_UNTRUSTED_BYTES 400u /* size of the text that explains why there is no encrypted connection */
/* The time in which an endpoint must connect and show that it is alive, if there are others. */
#define CLIENT_CONNECT_TIMEOUT (1 * TIME_NS_PER_S)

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

/* Writes the endpoint as HTTP's authority. For a Unix socket, this is "localhost". */
static inline void client_endpoint_authority(const struct client_endpoint *endpoint,
                                             char text[CLIENT_ENDPOINT_TEXT_BYTES])
{
    static const struct client_endpoint local = {.host = "localhost", .port = 80};
    client_endpoint_text(endpoint->port == 0 ? &local : endpoint, text);
}

/* Takes the next endpoint from the beginning of a list, without the space around it. Returns false if there is none. */
bool client_endpoints_split_next(const char **list, struct bytes *out);

/* Returns true if an endpoint in the list begins with `scheme`, for example "https://". */
bool client_endpoints_have_scheme(const char *text, const char *scheme);

/* Why an endpoint failed. Each reason needs another remedy, so people are told the reason. */
enum client_failure {
    CLIENT_UNTRIED,
    CLIENT_NO_ADDRESS,         /* the name has no address */
    CLIENT_CONNECTION_REFUSED, /* nothing listens on the port */
    CLIENT_UNREACHABLE,        /* no connection in time, or no route */
    CLIENT_SILENT,             /* it accepts connections, but doesn't answer */
    CLIENT_CLOSED_BY_PEER,     /* it ended the connection without an answer */
    CLIENT_PEER_PORT,          /* it uses the protocol between members */
    CLIENT_UNKNOWN_PROTOCOL,   /* another program answers */
    CLIENT_TLS_REQUIRED,       /* it answers only clients that use TLS */
    /* There is no encrypted connection, and client_endpoints.untrusted has the reason: */
    CLIENT_UNSECURED, /* it hung up, or has no TLS */
    CLIENT_UNTRUSTED, /* one end refuses the other's certificate */
};

/*
 * Reads a list "host:port,host:port,…". "http://" or "https://" before an endpoint and a '/' after it are allowed, and
 * so are spaces, and a comma at the end. "unix://PATH" is a node on this machine. An endpoint without a port gets the
 * default port. If that is 0, such an endpoint is invalid. Stores up to CLIENT_ENDPOINTS_MAX endpoints in `out`, and
 * returns their number. Returns 0 and appends a sentence to `problem` if the list is invalid.
 */
uint32_t client_endpoints_parse(const char *text, uint16_t default_port, struct client_endpoint *out,
                                struct buffer *problem);

struct client_endpoints {
    struct client_endpoint list[CLIENT_ENDPOINTS_MAX];
    uint32_t count;
    uint32_t current;
    uint32_t failures;                                       /* in a row; the owner sets it to 0 after a success */
    enum client_failure last_failures[CLIENT_ENDPOINTS_MAX]; /* the last one of each endpoint; the owner notes them */
    char untrusted[CLIENT_ENDPOINTS_MAX][CLIENT_UNTRUSTED_BYTES];
    bool responded; /* one of them has ever answered; set by the owner */
};

/* `count` is 1 to CLIENT_ENDPOINTS_MAX. `first` is taken modulo `count`. */
struct client_endpoints client_endpoints_of(const struct client_endpoint *list, uint32_t count, uint32_t first);
void client_endpoints_next(struct client_endpoints *endpoints);
/* Counts a failure of the current endpoint. Returns true if all others have also failed in this round. The owner then
   pauses before the next round, or gives up. */
bool client_endpoints_count_failure(struct client_endpoints *endpoints);
/* Returns true if it is useless to try again: certificates are refused at each endpoint, and no endpoint has ever
   answered. A client that was answered before goes on, since its certificate may be accepted again. */
bool client_endpoints_never_trusted(const struct client_endpoints *endpoints);
/* Returns true if a certificate is rejected at more than half of the endpoints. A member that is down must not hide
   that a certificate has expired. */
bool client_endpoints_are_mostly_untrusted(const struct client_endpoints *endpoints);
/* Returns the pause before the next round, which grows by CLIENT_RETRY_PAUSE after every eighth round that failed, so
   that a short outage is hardly prolonged. */
time_ns client_endpoints_backoff(const struct client_endpoints *endpoints);

/* Returns the reason for which an endpoint that didn't answer has failed, by the way in which its stream ended. */
enum client_failure client_failure_of_close(enum net_close_reason reason);
/* Notes why the endpoint with this number has failed. If the endpoint gave a reason, silence doesn't replace it. */
void client_endpoints_record_failure(struct client_endpoints *endpoints, uint32_t number, enum client_failure failure);
/* Does the same for the end of a stream. `net` is the port that had the stream. */
void client_endpoints_record_close(struct client_endpoints *endpoints, uint32_t number, enum net_close_reason reason,
                                   const struct net *net);
/* Returns which kind of program answers on the port, by the first bytes that it sent. */
enum client_failure client_failure_of_bytes(struct bytes first);
/* Appends a text for people: for each endpoint that has failed, the reason and what to check. */
void client_endpoints_explain(const struct client_endpoints *endpoints, struct buffer *out);

#endif
