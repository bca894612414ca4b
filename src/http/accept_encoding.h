/* accept_encoding.h - chooses between gzip and no content coding, by a request's Accept-Encoding (RFC 9110 §12.5.3). */
#ifndef CORACLE_HTTP_ACCEPT_ENCODING_H
#define CORACLE_HTTP_ACCEPT_ENCODING_H

#include "http/http1.h"

/* Returns true if the client accepts gzip, and doesn't prefer `identity`. Returns false without the header: the RFC
   allows any coding then, but clients such as curl decode none. An element with a malformed weight is ignored. */
bool http_prefers_gzip(const struct http1_header *headers, size_t count);

#endif
