/*
 * gzip.h - decompresses one gzip member (RFC 1952) that is completely in memory.
 *
 * Its trailer declares the original size, and the result never exceeds that. So a caller can apply its limits before it
 * spends any time or memory.
 */
#ifndef CORACLE_HTTP_GZIP_H
#define CORACLE_HTTP_GZIP_H

#include "base/bytes.h"

/* Returns the declared size, or 0 if `compressed` is too short to have one. */
size_t gzip_declared_bytes(struct bytes compressed);
/* Appends the original to `out`. Returns false if `compressed` is corrupt, or has anything after its first member. */
bool gzip_decompress(struct bytes compressed, struct buffer *out);

#endif
