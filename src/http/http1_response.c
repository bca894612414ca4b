#include "http/http1.h"

#include "base/check.h"

const char *http1_reason(int status)
{
    switch (status) {
    case 100:
        return "Continue";
    case 200:
        return "OK";
    case 201:
        return "Created";
    case 204:
        return "No Content";
    case 304:
        return "Not Modified";
    case 400:
        return "Bad Request";
    case 401:
        return "Unauthorized";
    case 403:
        return "Forbidden";
    case 404:
        return "Not Found";
    case 405:
        return "Method Not Allowed";
    case 408:
        return "Request Timeout";
    case 409:
        return "Conflict";
    case 410:
        return "Gone";
    case 411:
        return "Length Required";
    case 412:
        return "Precondition Failed";
    case 413:
        return "Content Too Large";
    case 414:
        return "URI Too Long";
    case 415:
        return "Unsupported Media Type";
    case 417:
        return "Expectation Failed";
    case 421:
        return "Misdirected Request";
    case 429:
        return "Too Many Requests";
    case 431:
        return "Request Header Fields Too Large";
    case 500:
        return "Internal Server Error";
    case 501:
        return "Not Implemented";
    case 502:
        return "Bad Gateway";
    case 503:
        return "Service Unavailable";
    case 504:
        return "Gateway Timeout";
    case 505:
        return "HTTP Version Not Supported";
    case 507:
        return "Insufficient Storage";
    default:
        return "Unknown";
    }
}

static void append_status_and_type(struct buffer *out, int status, const char *content_type)
{
    CHECK(status >= 100 && status <= 999);
    buffer_reserve(out, 192);
    buffer_append_string(out, "HTTP/1.1 ");
    buffer_append_decimal(out, (uint64_t)status);
    buffer_append_byte(out, ' ');
    buffer_append_string(out, http1_reason(status));
    buffer_append_string(out, "\r\nContent-Type: ");
    buffer_append_string(out, content_type);
}

static void append_text(struct buffer *out, const char *before, const char *text)
{
    buffer_append_string(out, before);
    buffer_append_string(out, text);
}

static void append_number(struct buffer *out, const char *before, uint64_t number, const char *after)
{
    buffer_append_string(out, before);
    buffer_append_decimal(out, number);
    buffer_append_string(out, after);
}

void http1_response_head(struct buffer *out, const struct http_answer *answer)
{
    append_status_and_type(out, answer->status, answer->content_type);
    append_number(out, "\r\nContent-Length: ", answer->body_bytes, "");
    if (answer->allow != NULL) append_text(out, "\r\nAllow: ", answer->allow);
    if (answer->etag != 0) append_number(out, "\r\nETag: \"", answer->etag, "\"");
    if (answer->no_store) buffer_append_string(out, "\r\nCache-Control: no-store");
    if (answer->no_sniff) buffer_append_string(out, "\r\nX-Content-Type-Options: nosniff");
    if (answer->retry_after_s != 0) append_number(out, "\r\nRetry-After: ", answer->retry_after_s, "");
    if (answer->asks_for != NULL) append_text(out, "\r\nWWW-Authenticate: ", answer->asks_for);
    if (answer->location != NULL) append_text(out, "\r\nLocation: ", answer->location);
    if (answer->content_encoding != NULL) append_text(out, "\r\nContent-Encoding: ", answer->content_encoding);
    if (answer->security_policy != NULL) append_text(out, "\r\nContent-Security-Policy: ", answer->security_policy);
    buffer_append_string(out, answer->closes ? "\r\nConnection: close\r\n\r\n" : "\r\n\r\n");
}

void http1_response_head_open(struct buffer *out, int status, const char *content_type, bool chunks, bool keep_alive)
{
    append_status_and_type(out, status, content_type);
    buffer_append_string(out, "\r\nCache-Control: no-store\r\nX-Accel-Buffering: no");
    buffer_append_string(out, chunks ? "\r\nTransfer-Encoding: chunked\r\n" : "\r\n");
    buffer_append_string(out, chunks && keep_alive ? "\r\n" : "Connection: close\r\n\r\n");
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
