/*
 * base64.h - base64 with the standard alphabet and padding (RFC 4648 §4), using OpenSSL.
 *
 * base64_decode is strict, so that each byte string has exactly one encoding: whitespace is rejected, padding is
 * required, and unused trailing bits must be zero. base64_decode_any is lenient.
 */
#ifndef CORACLE_CODEC_BASE64_H
#define CORACLE_CODEC_BASE64_H

#include "base/bytes.h"

static inline size_t base64_encoded_bytes(size_t size)
{
    return (size + 2) / 3 * 4;
}

void base64_encode(struct bytes bytes, struct buffer *out);

/* Returns the decoded size of `text`, computed from its length and padding, or SIZE_MAX if the length is invalid. */
size_t base64_decoded_bytes(struct bytes text);

/* Decodes `text` into `out`. The caller must first check that base64_decoded_bytes(text), the output size, isn't
   SIZE_MAX. Returns false if the text is invalid; the contents of `out` are then undefined. */
bool base64_decode(struct bytes text, uint8_t *out);

/*
 * Decodes like protojson, and appends to `out`. This is slower than base64_decode. The alphabet is the URL-safe one if
 * the text has a '-' or '_'. If the length isn't a multiple of four, there must be no padding. Line ends are skipped,
 * and the unused bits of the last character may be anything. Returns false if the text is invalid; `out` is then
 * unchanged.
 */
bool base64_decode_any(struct bytes text, struct buffer *out);

#endif
