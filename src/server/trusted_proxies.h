/*
 * trusted_proxies.h - finds the client of a request that came through reverse proxies.
 *
 * Each proxy appends the address of its own client to a header. The entries to the left of that came from the client,
 * and may be forged. So the header is read from the right, and the client is the first address that isn't a trusted
 * proxy. Nothing to the left of it is parsed.
 *
 * Only one kind of header is read, because a proxy that maintains one passes the other on as the client wrote it.
 *
 * Whether a request was forwarded at all is a separate question (forwarding_of). Its result can only take privileges
 * away, so a forged header gains nothing. It therefore needs no trusted proxy, and reads all entries of all headers.
 */
#ifndef CORACLE_SERVER_TRUSTED_PROXIES_H
#define CORACLE_SERVER_TRUSTED_PROXIES_H

#include <netinet/in.h>

#include "http/http1.h"

#define TRUSTED_PROXIES_MAX 64u
/* At most this many entries of a header are read. */
#define FORWARDED_HOPS_MAX 16u

enum proxy_header {
    PROXY_HEADER_X_FORWARDED_FOR,
    PROXY_HEADER_FORWARDED, /* RFC 7239 */
};

/* An IPv4-mapped IPv6 address is stored as the IPv4 address. */
struct ip_address {
    uint8_t size_bytes; /* 4 or 16 */
    uint8_t bytes[16];
};

/* A zeroed struct trusts nobody. */
struct trusted_proxies {
    enum proxy_header header;
    uint32_t count;
    struct ip_range {
        struct ip_address first;
        uint8_t prefix_bits;
    } ranges[TRUSTED_PROXIES_MAX];
};

/* Parses a list of addresses and CIDR ranges, separated by commas, and sets out->ranges. Returns NULL, or else a static
   text that says what is wrong with the list; *out then trusts nobody. */
const char *trusted_proxies_parse(const char *list, struct trusted_proxies *out);

/* Returns true if a connection from `peer_address`, "host:port" as the network port reports it, is a proxy's. */
bool trusted_proxies_contain(const struct trusted_proxies *proxies, const char *peer_address);

/* The client that a proxy has named. If it has named none, `origin` and `address` are zero. */
struct forwarded_client {
    uint64_t origin;                /* as from address_origin, for a direct connection of that client */
    char address[INET6_ADDRSTRLEN]; /* canonical, without a port */
};

/* Returns the client of a request that a trusted proxy has sent. If the entries end, exceed FORWARDED_HOPS_MAX, or
   aren't addresses before a client is found, returns the last proxy that was read, if any. */
struct forwarded_client trusted_proxies_find_client(const struct trusted_proxies *proxies,
                                                    const struct http1_header *headers, size_t header_count);

/* What the headers Forwarded, X-Forwarded-For and X-Real-IP of a request say. */
enum forwarding {
    FORWARDING_NONE,      /* there is no such header */
    FORWARDING_OWN_HOST,  /* each entry is a loopback address, or that of the connection's peer */
    FORWARDING_ELSEWHERE, /* some entry isn't: it has another address, or hides it, or is empty or malformed */
};

/* `peer_address` is as for trusted_proxies_contain. */
enum forwarding forwarding_of(const char *peer_address, const struct http1_header *headers, size_t header_count);

#endif
