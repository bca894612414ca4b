#include "http/http1.h"

#include "../unit.h"

static void assert_response(struct http_response response, const char *body, const char *expected)
{
    struct buffer out = {0};
    response.content_type = "text/x";
    http1_response_head(&out, &response);
    buffer_append_string(&out, body);
    if (!bytes_equal(buffer_bytes(&out), bytes_of_string(expected))) {
        fail_msg("%.*s is not %s", (int)out.size, (const char *)out.data, expected);
    }
    buffer_free(&out);
}

TEST(test_write)
{
    assert_response((struct http_response){.status = 200, .body_bytes = 5}, "hello",
                    "HTTP/1.1 200 OK\r\nContent-Type: text/x\r\nContent-Length: 5\r\n\r\nhello");
    assert_response((struct http_response){.status = 404}, "",
                    "HTTP/1.1 404 Not Found\r\nContent-Type: text/x\r\nContent-Length: 0\r\n\r\n");
    assert_response((struct http_response){.status = 503, .body_bytes = 1, .retry_after_s = 1, .closes = true}, "x",
                    "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/x\r\nContent-Length: 1\r\n"
                    "Retry-After: 1\r\nConnection: close\r\n\r\nx");
    /* For HEAD, Content-Length is the length of the body that isn't sent. */
    assert_response(
        (struct http_response){
            .status = 200, .body_bytes = 5, .allow = "GET, HEAD", .etag = 7, .no_store = true, .no_sniff = true},
        "",
        "HTTP/1.1 200 OK\r\nContent-Type: text/x\r\nContent-Length: 5\r\nAllow: GET, HEAD\r\nETag: \"7\"\r\n"
        "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n\r\n");
}

/* The headers tell proxies to pass events on at once. */
TEST(test_write_open)
{
    struct buffer out = {0};
    http1_response_head_open(&out, &(struct http_response){.status = 200, .content_type = "text/x"}, true);
    buffer_append_byte(&out, 0);
    assert_string_equal((const char *)out.data, "HTTP/1.1 200 OK\r\nContent-Type: text/x\r\nCache-Control: no-store\r\n"
                                                "X-Accel-Buffering: no\r\nTransfer-Encoding: chunked\r\n\r\n");
    buffer_free(&out);
}

TEST(test_reason)
{
    assert_string_equal(http1_reason(404), "Not Found");
    assert_string_equal(http1_reason(302), "Found");
    for (int status = -1; status < 1000; status++) assert_non_null(http1_reason(status));
    /* Every status that an error can have has a reason phrase. */
    for (int error = 0; error < ERROR_COUNT; error++) {
        assert_string_not_equal(http1_reason(error_http_status((enum error)error)), "Unknown");
    }
}
