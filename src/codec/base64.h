/*
 * base64.h - RFC 4648 §4: the standard alphabet, padded. OpenSSL converts; this module makes it strict.
 *
 * Decoding is strict, so that each byte string has exactly one text: no white space, padding required, and the bits
 * that the last character doesn't use must be zero. base64_decode_any also accepts what other encoders write.
 */
#ifndef CORACLE_CODEC_BASE64_H
#define CORACLE_CODEC_BASE64_H

#include "base/bytes.h"

static inline size_t base64_encoded_bytes(size_t size)
{
    return (size + 2) / 3 * 4;
}

void base64_encode(struct bytes bytes, struct buffer *out);

/* Returns how many bytes `text` decodes to, judging by its length and padding. Returns SIZE_MAX if these can't be
   right. */
size_t base64_decoded_bytes(struct bytes text);

/* Writes base64_decoded_bytes(text) bytes, which must not be SIZE_MAX, to `out`. Returns false if the text is invalid;
   the bytes in `out` then have no meaning. */
bool base64_decode(struct bytes text, uint8_t *out);

/*
 * Decodes like protojson, and appends to `out`. This is slower than base64_decode. The alphabet is the URL-safe one if
 * the text has a '-' or '_'. If the length isn't a multiple of four, there must be no padding. Line ends are skipped,
 * and the unused bits of the last character may be anything. Returns false if the text is invalid; `out` is then
 * unchanged.
 */
bool base64_decode_any(struct bytes text, struct buffer *out);

#endif
