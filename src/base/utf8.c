#include "base/utf8.h"

#include <openssl/asn1.h>

#include "base/check.h"

#define HIGH_BITS 0x8080808080808080u
#define CHARACTER_BYTES_MAX 4

bool utf8_valid(struct bytes text)
{
    size_t at = 0;
    while (at < text.size) {
        if (text.size - at >= 8 && (get_u64(text.data + at) & HIGH_BITS) == 0) {
            at += 8;
            continue;
        }
        size_t size = utf8_character_bytes(bytes_of(text.data + at, text.size - at));
        if (size == 0) return false;
        at += size;
    }
    return true;
}

void utf8_append(uint32_t point, struct buffer *out)
{
    buffer_reserve(out, CHARACTER_BYTES_MAX);
    int size = UTF8_putc(out->data + out->size, CHARACTER_BYTES_MAX, point);
    CHECK(size > 0);
    out->size += (size_t)size;
}

void utf8_sanitize(char *text)
{
    for (size_t left = strlen(text), size; left > 0; text += size, left -= size) {
        const uint8_t *at = (const uint8_t *)text;
        size = utf8_character_bytes(bytes_of(at, left));
        if (size == 0 || at[0] < ' ' || at[0] == 0x7f || (at[0] == 0xc2 && at[1] < 0xa0)) {
            text[0] = '?';
            size = 1;
        }
    }
}
