#include "codec/base64.h"

#include <limits.h>
#include <openssl/evp.h>

#include "base/check.h"

void base64_encode(struct bytes bytes, struct buffer *out)
{
    size_t size = base64_encoded_bytes(bytes.size);
    CHECK(size < INT_MAX);
    buffer_reserve(out, size + 1); /* OpenSSL adds a zero byte */
    out->size += (size_t)EVP_EncodeBlock(out->data + out->size, bytes.data, (int)bytes.size);
}

size_t base64_decoded_bytes(struct bytes text)
{
    if (text.size % 4 != 0 || text.size > INT_MAX) return SIZE_MAX;
    if (text.size == 0 || text.data[text.size - 1] != '=') return text.size / 4 * 3;
    return text.size / 4 * 3 - (text.data[text.size - 2] == '=' ? 2 : 1);
}

/* Decodes groups of four base64 digits. OpenSSL accepts '=' anywhere, and skips whitespace at both ends. Reject the
   first by searching for it, and the second by checking the decoded length. */
static bool decode_groups(const uint8_t *digits, size_t count, uint8_t *out)
{
    if (count == 0) return true;
    return memchr(digits, '=', count) == NULL && EVP_DecodeBlock(out, digits, (int)count) == (int)(count / 4 * 3);
}

static bool decode_padded(struct bytes text, bool allows_unused_bits, uint8_t *out)
{
    size_t size = base64_decoded_bytes(text), groups = size / 3, rest = size % 3;
    CHECK(size != SIZE_MAX);
    if (!decode_groups(text.data, groups * 4, out)) return false;
    if (rest == 0) return true;

    /* OpenSSL always writes three bytes per group, so decode the short last group into a temporary buffer. */
    uint8_t digits[4] = {'A', 'A', 'A', 'A'}, last[3];
    memcpy(digits, text.data + groups * 4, rest + 1);
    if (!decode_groups(digits, sizeof digits, last)) return false;
    memcpy(out + groups * 3, last, rest);
    return allows_unused_bits || last[rest] == 0;
}

bool base64_decode(struct bytes text, uint8_t *out)
{
    return decode_padded(text, false, out);
}

/* Decodes the standard alphabet with padding. */
static bool append_decoded(struct bytes text, struct buffer *out)
{
    size_t size = base64_decoded_bytes(text);
    if (size == SIZE_MAX) return false;
    buffer_reserve(out, text.size + 1);
    bool good = decode_padded(text, true, out->data + out->size);
    buffer_truncate(out, out->size + (good ? size : 0));
    return good;
}

static bool contains(struct bytes text, char character)
{
    return text.size > 0 && memchr(text.data, character, text.size) != NULL;
}

bool base64_decode_any(struct bytes text, struct buffer *out)
{
    bool is_standard = text.size % 4 == 0 && !contains(text, '-') && !contains(text, '_') && !contains(text, '\r') &&
                       !contains(text, '\n');
    if (is_standard) return append_decoded(text, out);

    struct buffer standard = {0};
    bool is_padded = text.size % 4 == 0, has_standard = false, has_url_safe = false, has_padding = false;
    buffer_reserve(&standard, text.size + 3);
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        has_standard |= c == '+' || c == '/';
        has_url_safe |= c == '-' || c == '_';
        has_padding |= c == '=';
        if (c != '\r' && c != '\n') standard.data[standard.size++] = c == '-' ? '+' : c == '_' ? '/' : c;
    }
    while (!is_padded && standard.size % 4 != 0) standard.data[standard.size++] = '=';

    bool good =
        !(has_standard && has_url_safe) && (is_padded || !has_padding) && append_decoded(buffer_bytes(&standard), out);
    buffer_free(&standard);
    return good;
}
