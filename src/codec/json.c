#include "codec/json.h"

#include "base/check.h"
#include "codec/utf8.h"

#define EACH_BYTE 0x0101010101010101u
#define HIGH_BITS 0x8080808080808080u

/* Returns the length of the prefix that needs no escaping in a JSON string: ASCII other than control characters, quotes
   and backslashes. */
static size_t plain_bytes(const uint8_t *at, size_t size)
{
    size_t i = 0;
    for (; size - i >= 8; i += 8) {
        uint64_t word = get_u64(at + i);
        uint64_t quote = word ^ EACH_BYTE * '"';
        uint64_t backslash = word ^ EACH_BYTE * '\\';
        /* Each subtraction sets the high bit of a byte that underflows. A borrow only affects bytes after the first
           hit. */
        uint64_t hits = ((word - EACH_BYTE * 0x20) | (quote - EACH_BYTE) | (backslash - EACH_BYTE) | word) & HIGH_BITS;
        if (hits != 0) return i + (size_t)__builtin_ctzll(hits) / 8;
    }
    for (; i < size; i++) {
        if (at[i] < 0x20 || at[i] >= 0x80 || at[i] == '"' || at[i] == '\\') break;
    }
    return i;
}

/* Returns the letter after the backslash, or 0 if the byte has no short escape. */
static char short_escape(uint8_t byte)
{
    static const char letters[128] = {
        ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};
    return letters[byte];
}

size_t json_string_bytes(struct bytes text)
{
    size_t bytes = 2;
    size_t at = 0;
    while (at < text.size) {
        size_t run = plain_bytes(text.data + at, text.size - at);
        bytes += run;
        at += run;
        if (at == text.size) break;
        if (text.data[at] >= 0x80) {
            size_t size = utf8_character_bytes(bytes_of(text.data + at, text.size - at));
            if (size == 0) return 0;
            bytes += size;
            at += size;
        } else {
            bytes += short_escape(text.data[at]) != 0 ? 2 : 6;
            at++;
        }
    }
    return bytes;
}

void json_write_string(struct buffer *out, struct bytes text)
{
    static const char hex[] = "0123456789abcdef";
    buffer_reserve(out, text.size + 2);
    buffer_append_byte(out, '"');
    size_t at = 0;
    while (at < text.size) {
        size_t run = plain_bytes(text.data + at, text.size - at);
        buffer_append(out, text.data + at, run);
        at += run;
        if (at == text.size) break;
        uint8_t byte = text.data[at];
        if (byte >= 0x80) {
            size_t size = utf8_character_bytes(bytes_of(text.data + at, text.size - at));
            if (size > 0) {
                buffer_append(out, text.data + at, size);
            } else {
                buffer_append_string(out, "\xef\xbf\xbd");
                size = 1;
            }
            at += size;
            continue;
        }
        char escape = short_escape(byte);
        if (escape != 0) {
            char two[2] = {'\\', escape};
            buffer_append(out, two, sizeof two);
        } else {
            char six[6] = {'\\', 'u', '0', '0', hex[byte >> 4], hex[byte & 15]};
            buffer_append(out, six, sizeof six);
        }
        at++;
    }
    buffer_append_byte(out, '"');
}

void json_append_format(struct buffer *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    uint8_t last = out->size > 0 ? out->data[out->size - 1] : '[';
    if (*format == ',' && (last == '[' || last == '{')) format += strspn(format, ", ");
    for (;;) {
        size_t plain = strcspn(format, "%'");
        buffer_append(out, format, plain);
        format += plain;
        if (*format == '\0') break;
        if (*format == '\'') {
            buffer_append_byte(out, '"');
            format++;
            continue;
        }
        char one[16] = "";
        size_t size = strcspn(format, "sdugx") + 1;
        CHECK(size < sizeof one);
        memcpy(one, format, size);
        format += size;
        if (strcmp(one, "%s") == 0) {
            const char *text = va_arg(arguments, const char *);
            if (text != NULL) json_write_string(out, bytes_of_string(text));
            if (text == NULL) buffer_append_string(out, "null");
        } else if (strcmp(one, "%hhd") == 0) {
            buffer_append_string(out, va_arg(arguments, int) != 0 ? "true" : "false");
        } else if (one[size - 1] == 'g') {
            buffer_append_format(out, one, va_arg(arguments, double));
        } else if (strpbrk(one, "lz") != NULL) {
            buffer_append_format(out, one, va_arg(arguments, long));
        } else {
            buffer_append_format(out, one, va_arg(arguments, int));
        }
    }
    va_end(arguments);
}

void json_append_lines(struct buffer *out, struct bytes lines)
{
    buffer_append_byte(out, '[');
    for (const uint8_t *at = lines.data, *end = at + lines.size, *next; at < end; at = next + 1) {
        next = memchr(at, '\n', (size_t)(end - at));
        json_append_format(out, ", ");
        json_write_string(out, bytes_of(at, (size_t)(next - at)));
    }
    buffer_append_byte(out, ']');
}
