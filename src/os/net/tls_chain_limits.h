/*
 * tls_chain_limits.h - finds the certificates that would take OpenSSL long to parse or to verify, in linear time.
 *
 * OpenSSL decodes each certificate and its key before any check. With a curve of the sender's own design, 300 bytes
 * take almost half a second. This module only bounds the cost; whether a chain is valid is still up to OpenSSL.
 */
#ifndef CORACLE_OS_NET_TLS_CHAIN_LIMITS_H
#define CORACLE_OS_NET_TLS_CHAIN_LIMITS_H

#include "base/bytes.h"

/* Accepts any bytes as the body of a Certificate message (RFC 5246 §7.4.2, RFC 8446 §4.4.2). Returns NULL, or a static
   text that says what is wrong. */
const char *tls_chain_limits_check(struct bytes message, bool is_tls_1_3);

#endif
