/*
 * hex.h - lowercase hexadecimal encoding (RFC 4648 §8), using OpenSSL.
 *
 * Decoding is strict, so that each value has exactly one encoding: no uppercase, prefix, sign or whitespace. All
 * arguments are borrowed.
 */
#ifndef CORACLE_BASE_HEX_H
#define CORACLE_BASE_HEX_H

#include "base/bytes.h"

/* The size of the text for `size` bytes, with its terminating NUL. */
#define HEX_TEXT_BYTES(size) (2 * (size) + 1)
#define HEX_NUMBER_DIGITS 16u

/* Writes HEX_TEXT_BYTES(data.size) bytes. Returns the address of the NUL. */
char *hex_encode(struct bytes data, char *out);

/* Writes the number with leading zeros, and no NUL. */
void hex_encode_number(uint64_t number, char out[static HEX_NUMBER_DIGITS]);

/* Returns false unless the text is exactly 2 * out_bytes digits. `out` may then be partly written. */
bool hex_decode(struct bytes text, uint8_t *out, size_t out_bytes);

/* Returns false, and leaves *out unchanged, unless the text is 1 to 16 digits. */
bool hex_decode_number(struct bytes text, uint64_t *out);

#endif
