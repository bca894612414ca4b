/*
 * dns_srv.h - DNS SRV lookups (RFC 2782).
 */
#ifndef CORACLE_OS_NET_DNS_SRV_H
#define CORACLE_OS_NET_DNS_SRV_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

struct os_srv {
    uint16_t port;
    char host[ADDRESS_BYTES_MAX + 1]; /* without the trailing dot */
};

/* Looks up the SRV records of `name`, which has the form "_service._tcp.domain". Blocks, and may take seconds if the
   DNS server doesn't respond. Stores up to `max` records in `out`, and returns the number found, which may exceed
   `max`. If it returns 0, `text` has the reason. */
size_t os_srv_lookup(const char *name, struct os_srv *out, size_t max, char text[static ERROR_TEXT_BYTES]);

/* Reads a DNS message. Skips records that aren't SRV records, and targets whose name is too long. Returns false if the
   message is malformed. */
bool os_srv_parse(struct bytes message, struct os_srv *out, size_t max, size_t *count);

#endif
