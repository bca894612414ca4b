/*
 * srv.h - asks the resolver for the hosts that offer a service (RFC 2782).
 */
#ifndef CORACLE_OS_SRV_H
#define CORACLE_OS_SRV_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

struct os_srv {
    uint16_t port;
    char host[ADDRESS_BYTES_MAX + 1]; /* without the dot at its end */
};

/* Asks for "_service._tcp.domain". Blocks until the answer comes, which takes seconds if there is none. Stores up to
   `max` targets, and returns their number. If it returns 0, `text` has the reason. */
size_t os_srv_lookup(const char *name, struct os_srv *out, size_t max, char text[static ERROR_TEXT_BYTES]);

/* Reads a DNS message. Skips records that aren't SRV records, and targets whose name is too long. Returns false if the
   message is malformed. */
bool os_srv_parse(struct bytes message, struct os_srv *out, size_t max, size_t *count);

#endif
