#include "client/generator_http1.h"

#include <string.h>

#include "base/types.h"
#include "http/http1.h"

#define HEAD_END "\r\n\r\n"
#define STATUS_DIGIT_COUNT 3u

/* Parses a line such as "HTTP/1.1 200 OK" (RFC 9112 §4). */
static bool parse_status_line(struct bytes line, int *status)
{
    if (!bytes_equal(http_split(&line, ' '), bytes_of_string("HTTP/1.1"))) return false;

    struct bytes digits = http_split(&line, ' ');
    uint64_t number;
    if (digits.size != STATUS_DIGIT_COUNT || !http_length_of(digits, &number)) return false;
    *status = (int)number;
    return true;
}

enum error generator_http1_parse(struct bytes input, struct generator_http1_response *out)
{
    size_t searched_bytes = min_u64(input.size, GENERATOR_HTTP1_HEAD_BYTES_MAX);
    const uint8_t *end = input.size > 0 ? memmem(input.data, searched_bytes, HEAD_END, strlen(HEAD_END)) : NULL;
    if (end == NULL) return input.size < GENERATOR_HTTP1_HEAD_BYTES_MAX ? ERR_NOT_READY : ERR_TOO_LARGE;
    struct bytes head = bytes_of(input.data, (size_t)(end - input.data));
    struct bytes rest = http_skip(input, head.size + strlen(HEAD_END));

    *out = (struct generator_http1_response){0};
    if (!parse_status_line(http_split(&head, '\n'), &out->status)) return ERR_BAD_PROTOCOL;

    uint64_t body_bytes = 0;
    while (head.size > 0) {
        struct bytes line = http_split(&head, '\n');
        struct bytes name = http_split(&line, ':');
        struct bytes value = bytes_trim(line, " \t\r");
        if (http1_equals(name, "content-length") && !http_length_of(value, &body_bytes)) return ERR_BAD_PROTOCOL;
        if (http1_equals(name, "connection") && http1_equals(value, "close")) out->closes = true;
    }

    if (body_bytes > GENERATOR_HTTP1_BODY_BYTES_MAX) return ERR_TOO_LARGE;
    if (body_bytes > rest.size) return ERR_NOT_READY;
    out->body = bytes_of(rest.data, body_bytes);
    return ERR_OK;
}
