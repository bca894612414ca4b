#include "codec/json_string.h"

#include "base/utf8.h"

#define EACH_BYTE 0x0101010101010101u
#define HIGH_BITS 0x8080808080808080u
#define UNICODE_ESCAPE_BYTES 6u /* \u0000 */
#define ESCAPE_SPARE_BYTES 128u
#define REPLACEMENT "\xef\xbf\xbd" /* U+FFFD */
#define REPLACEMENT_BYTES (sizeof REPLACEMENT - 1)

/* Returns the high bit of each byte that isn't ASCII or must be escaped. A borrow may also set it in later bytes, so only
   the first hit counts. */
static inline uint64_t special_bytes_of(uint64_t word)
{
    uint64_t quote = word ^ EACH_BYTE * '"', backslash = word ^ EACH_BYTE * '\\';
    return ((word - EACH_BYTE * 0x20) | (quote - EACH_BYTE) | (backslash - EACH_BYTE) | word) & HIGH_BITS;
}

static inline size_t verbatim_bytes(const uint8_t *begin, const uint8_t *end)
{
    const uint8_t *at = begin;
    while (at < end) {
        if (*at >= 0x80) {
            size_t size = utf8_character_bytes(bytes_of(at, (size_t)(end - at)));
            if (size == 0) break;
            at += size;
        } else if (*at < 0x20 || *at == '"' || *at == '\\') {
            break;
        } else if (end - at < 8) {
            at++;
        } else {
            uint64_t hits;
            while ((hits = special_bytes_of(get_u64(at))) == 0 && end - at >= 16) at += 8;
            at += hits == 0 ? 8 : __builtin_ctzll(hits) / 8;
        }
    }
    return (size_t)(at - begin);
}

/* Copies the verbatim bytes at `from`, and returns their number. `to` must have space for all bytes up to `end`, because
   whole words are written. In JSON within JSON, a run has only a few bytes, and a call of memcpy would cost more. */
static inline size_t copy_verbatim(uint8_t *to, const uint8_t *from, const uint8_t *end)
{
    size_t size = 0;
    for (; end - (from + size) >= 8; size += 8) {
        uint64_t word = get_u64(from + size), hits = special_bytes_of(word);
        put_u64(to + size, word);
        if (hits == 0) continue;
        size += (size_t)__builtin_ctzll(hits) / 8;
        if (from[size] < 0x80) return size;
        break;
    }
    size_t rest = verbatim_bytes(from + size, end);
    memcpy(to + size, from + size, rest);
    return size + rest;
}

size_t json_verbatim_bytes(struct bytes text)
{
    return text.size > 0 ? verbatim_bytes(text.data, text.data + text.size) : 0;
}

/* ---- writing ---- */

/* Returns the letter after the backslash, or 0 if the ASCII character has no short escape. */
static char short_escape(uint8_t byte)
{
    static const char letters[128] = {
        ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};
    return letters[byte];
}

size_t json_string_bytes(struct bytes text)
{
    size_t bytes = text.size + 2;
    for (size_t at = 0; at < text.size; at++) {
        at += verbatim_bytes(text.data + at, text.data + text.size);
        if (at == text.size) break;
        if (text.data[at] >= 0x80) return 0;
        bytes += short_escape(text.data[at]) != 0 ? 1 : UNICODE_ESCAPE_BYTES - 1;
    }
    return bytes;
}

/* Writes the escape of an ASCII character, and returns its size. */
static inline size_t write_escape(uint8_t *to, uint8_t byte)
{
    static const char hex[] = "0123456789abcdef";
    if (short_escape(byte) == 0) {
        memcpy(to, (char[]){'\\', 'u', '0', '0', hex[byte >> 4], hex[byte & 15]}, UNICODE_ESCAPE_BYTES);
        return UNICODE_ESCAPE_BYTES;
    }
    to[0] = '\\';
    to[1] = (uint8_t)short_escape(byte);
    return 2;
}

bool json_string_escape(struct buffer *out, struct bytes text, bool is_lossy)
{
    buffer_append_byte(out, '"');
    for (size_t at = 0; at < text.size;) {
        /* The spare bytes last for several escapes, so that the inner loop needn't touch the buffer. */
        size_t spare_bytes = ESCAPE_SPARE_BYTES;
        buffer_reserve(out, text.size - at + spare_bytes);
        uint8_t *to = out->data + out->size;
        while (spare_bytes >= UNICODE_ESCAPE_BYTES) {
            size_t run = copy_verbatim(to, text.data + at, text.data + text.size);
            to += run;
            at += run;
            if (at == text.size) break;

            uint8_t byte = text.data[at++];
            if (byte >= 0x80 && !is_lossy) return false;
            size_t size = byte < 0x80 ? write_escape(to, byte) : REPLACEMENT_BYTES;
            if (byte >= 0x80) memcpy(to, REPLACEMENT, REPLACEMENT_BYTES);
            to += size;
            spare_bytes -= size - 1;
        }
        out->size = (size_t)(to - out->data);
    }
    buffer_append_byte(out, '"');
    return true;
}

/* ---- reading ---- */

size_t json_string_end(struct bytes text)
{
    for (size_t at = 0; at < text.size; at++) {
        const uint8_t *quote = memchr(text.data + at, '"', text.size - at);
        if (quote == NULL) break;
        at = (size_t)(quote - text.data);
        size_t backslashes = 0;
        while (backslashes < at && text.data[at - backslashes - 1] == '\\') backslashes++;
        if (backslashes % 2 == 0) return at;
    }
    return text.size;
}

/* Reads an escape such as \u00e9. Returns -1 if there is none at `at`. */
static int32_t read_code_unit(const uint8_t *at, const uint8_t *end)
{
    if ((size_t)(end - at) < UNICODE_ESCAPE_BYTES || at[0] != '\\' || at[1] != 'u') return -1;
    int32_t unit = 0;
    for (size_t i = 2; i < UNICODE_ESCAPE_BYTES; i++) {
        int letter = at[i] | 0x20;
        bool is_decimal = at[i] >= '0' && at[i] <= '9';
        if (!is_decimal && (letter < 'a' || letter > 'f')) return -1;
        unit = 16 * unit + (is_decimal ? at[i] - '0' : letter - 'a' + 10);
    }
    return unit;
}

/* Appends the character of one such escape, or of a surrogate pair. Returns the size that it has read, or 0. */
static size_t unescape_character(struct buffer *out, const uint8_t *at, const uint8_t *end)
{
    int32_t first = read_code_unit(at, end);
    if (first < 0) return 0;
    if (first < 0xd800 || first > 0xdfff) {
        utf8_append((uint32_t)first, out);
        return UNICODE_ESCAPE_BYTES;
    }
    int32_t second = read_code_unit(at + UNICODE_ESCAPE_BYTES, end);
    if (first > 0xdbff || second < 0xdc00 || second > 0xdfff) return 0;
    utf8_append((uint32_t)(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)), out);
    return (size_t)2 * UNICODE_ESCAPE_BYTES;
}

bool json_string_unescape(struct buffer *out, struct bytes escaped)
{
    static const uint8_t meanings[256] = {
        ['"'] = '"', ['\\'] = '\\', ['/'] = '/', ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t'};
    if (escaped.size == 0) return true;
    buffer_reserve(out, escaped.size); /* an escape is longer than its character */
    for (const uint8_t *at = escaped.data, *end = at + escaped.size;;) {
        size_t run = copy_verbatim(out->data + out->size, at, end);
        out->size += run;
        at += run;
        if (at == end) return true;

        if (at[0] != '\\' || end - at < 2) return false;
        size_t size = 2;
        if (meanings[at[1]] != 0) {
            out->data[out->size++] = meanings[at[1]];
        } else if ((size = unescape_character(out, at, end)) == 0) {
            return false;
        }
        at += size;
    }
}
