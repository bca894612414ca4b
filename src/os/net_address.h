/*
 * ---- parsing, resolving and formatting socket addresses ----
 */
#ifndef CORACLE_OS_NET_ADDRESS_H
#define CORACLE_OS_NET_ADDRESS_H

#include <netdb.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

#define NET_ADDRESSES_MAX 16 /* maximum number of addresses tried per host name */

/* Fits the longest address: IPv6 with a zone, in brackets, and a port. */
#define NET_ADDRESS_TEXT_BYTES 80

struct os_addresses {
    size_t count;
    struct sockaddr_storage at[NET_ADDRESSES_MAX];
};

/*
 * Parses a host that needs no DNS lookup: an IPv4 or IPv6 address, optionally in brackets, or "localhost", which yields
 * both loopback addresses (RFC 6761 §6.3). A host that contains a slash is the path of a Unix socket. Returns false for
 * any other host.
 */
bool os_addresses_numeric(const char *host, uint16_t port, struct os_addresses *out);

/* Resolves the addresses to listen on. May block on DNS. Returns 0, or getaddrinfo's error code. */
int os_addresses_to_listen(const char *host, uint16_t port, struct os_addresses *out);

/* Copies the addresses that the resolver found, without duplicates, as many as fit. */
void os_addresses_resolved(const struct addrinfo *found, uint16_t port, struct os_addresses *out);

socklen_t os_address_size(const struct sockaddr_storage *address);
uint16_t os_address_port(const struct sockaddr_storage *address);

/* Formats an address as "127.0.0.1:80" or "[::1]:80". An IPv4-mapped address is written as IPv4, and a Unix socket as
   "unix". */
void os_address_format(const struct sockaddr_storage *address, char out[NET_ADDRESS_TEXT_BYTES]);

#endif
