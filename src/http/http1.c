#include "http/http1.h"

#include "base/check.h"
#include "base/types.h"

/* ---- syntax elements ---- */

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
        if (__builtin_mul_overflow(length, 10u, &length) || __builtin_add_overflow(length, digit, &length))
            length = UINT64_MAX;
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

/* ---- responses ---- */

/* The statuses that Coracle sends. (RFC 9110 §15) */
static const struct {
    int status;
    const char *phrase;
} reasons[] = {
    {200, "OK"},
    {302, "Found"},
    {307, "Temporary Redirect"},
    {304, "Not Modified"},
    {400, "Bad Request"},
    {401, "Unauthorized"},
    {403, "Forbidden"},
    {404, "Not Found"},
    {405, "Method Not Allowed"},
    {408, "Request Timeout"},
    {409, "Conflict"},
    {410, "Gone"},
    {412, "Precondition Failed"},
    {413, "Content Too Large"},
    {414, "URI Too Long"},
    {415, "Unsupported Media Type"},
    {421, "Misdirected Request"},
    {429, "Too Many Requests"},
    {431, "Request Header Fields Too Large"},
    {500, "Internal Server Error"},
    {501, "Not Implemented"},
    {503, "Service Unavailable"},
    {504, "Gateway Timeout"},
    {505, "HTTP Version Not Supported"},
    {507, "Insufficient Storage"},
};

const char *http1_reason(int status)
{
    for (size_t i = 0; i < ARRAY_COUNT(reasons); i++) {
        if (reasons[i].status == status) return reasons[i].phrase;
    }
    return "Unknown";
}

static void append_header_text(struct buffer *out, const char *before, const char *text)
{
    buffer_append_string(out, before);
    buffer_append_string(out, text);
}

static void append_header_number(struct buffer *out, const char *before, uint64_t number, const char *after)
{
    buffer_append_string(out, before);
    buffer_append_decimal(out, number);
    buffer_append_string(out, after);
}

static void append_common_head(struct buffer *out, const struct http_response *response)
{
    int status = response->status;
    CHECK(status >= 100 && status <= 999);
    buffer_reserve(out, 192);
    append_header_number(out, "HTTP/1.1 ", (uint64_t)status, " ");
    buffer_append_string(out, http1_reason(status));
    if (response->date != NULL) append_header_text(out, "\r\nDate: ", response->date);
    append_header_text(out, "\r\nContent-Type: ", response->content_type);
}

void http1_response_head(struct buffer *out, const struct http_response *response)
{
    append_common_head(out, response);
    append_header_number(out, "\r\nContent-Length: ", response->body_bytes, "");
    if (response->allow != NULL) append_header_text(out, "\r\nAllow: ", response->allow);
    if (response->etag != 0) append_header_number(out, "\r\nETag: \"", response->etag, "\"");
    if (response->no_store) buffer_append_string(out, "\r\nCache-Control: no-store");
    if (response->no_sniff) buffer_append_string(out, "\r\nX-Content-Type-Options: nosniff");
    if (response->retry_after_s != 0) append_header_number(out, "\r\nRetry-After: ", response->retry_after_s, "");
    if (response->challenge != NULL) append_header_text(out, "\r\nWWW-Authenticate: ", response->challenge);
    if (response->location != NULL) append_header_text(out, "\r\nLocation: ", response->location);
    if (response->content_encoding != NULL)
        append_header_text(out, "\r\nContent-Encoding: ", response->content_encoding);
    if (response->accept_encoding != NULL) append_header_text(out, "\r\nAccept-Encoding: ", response->accept_encoding);
    if (response->vary != NULL) append_header_text(out, "\r\nVary: ", response->vary);
    if (response->security_policy != NULL)
        append_header_text(out, "\r\nContent-Security-Policy: ", response->security_policy);
    buffer_append_string(out, response->closes ? "\r\nConnection: close\r\n\r\n" : "\r\n\r\n");
}

void http1_response_head_open(struct buffer *out, const struct http_response *response, bool chunks)
{
    append_common_head(out, response);
    buffer_append_string(out, "\r\nCache-Control: no-store\r\nX-Accel-Buffering: no");
    buffer_append_string(out, chunks ? "\r\nTransfer-Encoding: chunked\r\n" : "\r\n");
    buffer_append_string(out, chunks && !response->closes ? "\r\n" : "Connection: close\r\n\r\n");
}

void http1_chunk(struct buffer *out, struct bytes data)
{
    if (data.size == 0) return;
    buffer_append_format(out, "%zx\r\n", data.size);
    buffer_append(out, data.data, data.size);
    buffer_append_string(out, "\r\n");
}

void http1_last_chunk(struct buffer *out)
{
    buffer_append_string(out, "0\r\n\r\n");
}
