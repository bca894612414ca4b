/*
 * cert_print.h - certificates as text and as JSON.
 */
#ifndef CORACLE_CLI_RUN_CERT_PRINT_H
#define CORACLE_CLI_RUN_CERT_PRINT_H

#include "os/certificate.h"

/* Returns "node (server and client)", "client", …, as static text. A server can't use a certificate that covers no
   host. */
const char *cert_print_uses(const struct certificate *certificate);

/* Appends the hosts, such as "node-1, 10.0.0.1". */
void cert_print_hosts(const struct certificate *certificate, struct buffer *out);

/* Appends the JSON fields "subject", "issuer", "common_name", "hosts": […], "uses": ["server", …], "not_before",
   "not_after" and "days_left", without braces. */
void cert_print_json(const struct certificate *certificate, int64_t now_s, struct buffer *out);

/* Returns the number of whole days until the certificate ends. The number is negative after the end. */
int64_t cert_print_days_left(const struct certificate *certificate, int64_t now_s);

#endif
