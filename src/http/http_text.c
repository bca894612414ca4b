#include "http/http_text.h"

#include "base/types.h"

struct bytes http_skip(struct bytes text, size_t count)
{
    return count > 0 ? bytes_of(text.data + count, text.size - count) : text; /* avoid arithmetic on NULL */
}

struct bytes http_split(struct bytes *text, uint8_t separator)
{
    const uint8_t *at = text->size > 0 ? memchr(text->data, separator, text->size) : NULL;
    struct bytes before = at != NULL ? bytes_of(text->data, (size_t)(at - text->data)) : *text;
    *text = at != NULL ? http_skip(*text, before.size + 1) : bytes_of(NULL, 0);
    return before;
}

bool http1_equals(struct bytes text, const char *lower)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i] >= 'A' && text.data[i] <= 'Z' ? text.data[i] | 0x20 : text.data[i];
        if (lower[i] == 0 || byte != (uint8_t)lower[i]) return false;
    }
    return lower[text.size] == 0;
}

enum http1_method http_method_of(struct bytes name)
{
    static const struct {
        const char *name;
        enum http1_method method;
    } methods[] = {
        {"GET", HTTP1_GET}, {"POST", HTTP1_POST}, {"DELETE", HTTP1_DELETE},
        {"PUT", HTTP1_PUT}, {"HEAD", HTTP1_HEAD}, {"OPTIONS", HTTP1_OPTIONS},
    };
    for (size_t i = 0; i < ARRAY_COUNT(methods); i++) {
        if (bytes_equal(name, bytes_of_string(methods[i].name))) return methods[i].method;
    }
    return HTTP1_OTHER;
}

bool http_length_of(struct bytes digits, uint64_t *out)
{
    uint64_t length = 0;
    for (size_t i = 0; i < digits.size; i++) {
        uint8_t digit = (uint8_t)(digits.data[i] - '0');
        if (digit > 9) return false;
        length = length > (UINT64_MAX - digit) / 10 ? UINT64_MAX : length * 10 + digit;
    }
    *out = length;
    return digits.size > 0;
}

int http_hex_value(uint8_t digit)
{
    if (digit >= '0' && digit <= '9') return digit - '0';
    if (digit >= 'a' && digit <= 'f') return digit - 'a' + 10;
    if (digit >= 'A' && digit <= 'F') return digit - 'A' + 10;
    return -1;
}

struct bytes http1_request_header(const struct http1_request *request, const char *lower_case_name)
{
    for (size_t i = 0; i < request->header_count; i++) {
        if (http1_equals(request->headers[i].name, lower_case_name)) return request->headers[i].value;
    }
    return bytes_of(NULL, 0);
}

bool http1_percent_decode(struct bytes encoded, struct buffer *out)
{
    buffer_reserve(out, encoded.size);
    for (;;) {
        struct bytes plain = http_split(&encoded, '%');
        buffer_append(out, plain.data, plain.size);
        if (encoded.data == NULL) return true;
        if (encoded.size < 2) return false;
        int high = http_hex_value(encoded.data[0]);
        int low = http_hex_value(encoded.data[1]);
        if (high < 0 || low < 0) return false;
        buffer_append_byte(out, (uint8_t)(high << 4 | low));
        encoded = http_skip(encoded, 2);
    }
}

struct bytes http1_query_parameter(struct bytes query, const char *name)
{
    while (query.size > 0) {
        struct bytes value = http_split(&query, '&');
        struct bytes found = http_split(&value, '=');
        if (bytes_equal(found, bytes_of_string(name))) return value.data != NULL ? value : http_skip(found, found.size);
    }
    return bytes_of(NULL, 0);
}
