#include "base/hex.h"

#include <openssl/crypto.h>

#include "base/check.h"

#define LOWERCASE_BIT 0x20 /* set in ASCII's lowercase letters, and in its digits */

char *hex_encode(struct bytes data, char *out)
{
    CHECK(OPENSSL_buf2hexstr_ex(out, HEX_TEXT_BYTES(data.size), NULL, data.data, data.size, '\0') == 1);
    for (; *out != '\0'; out++) *out |= LOWERCASE_BIT;
    return out;
}

void hex_encode_number(uint64_t number, char out[static HEX_NUMBER_DIGITS])
{
    uint64_t big_endian = __builtin_bswap64(number);
    char text[HEX_TEXT_BYTES(sizeof big_endian)];
    hex_encode(bytes_of(&big_endian, sizeof big_endian), text);
    memcpy(out, text, HEX_NUMBER_DIGITS);
}

/* OpenSSL's hex string decoder needs a NUL terminator, accepts uppercase, and leaves errors in the OpenSSL error queue,
   which the TLS code reads. Decode one digit at a time instead. */
bool hex_decode_number(struct bytes text, uint64_t *out)
{
    if (text.size == 0 || text.size > HEX_NUMBER_DIGITS) return false;

    uint64_t number = 0;
    for (size_t i = 0; i < text.size; i++) {
        int digit = OPENSSL_hexchar2int(text.data[i]);
        if (digit < 0 || (text.data[i] & LOWERCASE_BIT) == 0) return false;
        number = number << 4 | (uint64_t)digit;
    }
    *out = number;
    return true;
}

bool hex_decode(struct bytes text, uint8_t *out, size_t out_bytes)
{
    if (text.size != 2 * out_bytes) return false;

    for (size_t i = 0; i < out_bytes; i++) {
        uint64_t byte;
        if (!hex_decode_number(bytes_of(text.data + 2 * i, 2), &byte)) return false;
        out[i] = (uint8_t)byte;
    }
    return true;
}
